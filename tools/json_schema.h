/* Converts the binding tables of a YAML file to a JSON Schema, for gen_docs. */
#ifndef TOCSIN_TOOLS_JSON_SCHEMA_H
#define TOCSIN_TOOLS_JSON_SCHEMA_H

#include "base/yaml/bind.h"

#include <jansson.h>

/* Returns a JSON Schema (draft 7) for the documents that `type` decodes. The caller owns the
 * reference. The function keeps no state and does not fail. */
json_t *json_schema_new(const char *title, const struct bind_type *type);

#endif
