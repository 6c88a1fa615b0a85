/* Converts YAML to JSON, for configuration values that are passed on to other programs. */
#ifndef TOCSIN_BASE_YAML_TO_JSON_H
#define TOCSIN_BASE_YAML_TO_JSON_H

#include "base/json/writer.h"
#include "base/yaml/doc.h"

/* Writes a node as one JSON value. Keys, timestamps and numbers that are not finite become strings.
 * May be called on any thread. */
void yaml_write_json(struct json_writer *writer, const struct yaml_node *node);

#endif
