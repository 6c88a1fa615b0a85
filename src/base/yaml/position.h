/* Functions that keep error messages at the right line of a YAML file. They may be called on any
 * thread and cannot fail. */
#ifndef TOCSIN_BASE_YAML_POSITION_H
#define TOCSIN_BASE_YAML_POSITION_H

#include "base/buf.h"
#include "base/yaml/doc.h"

/* Returns the line of a key of a mapping, or that of the node itself if it has no such key. */
uint32_t yaml_line_of_key(const struct yaml_node *node, struct str key);

/* Appends a tree as a document in flow style that parses to the same values. Each node stays at its
 * line, except for one that an alias refers to or whose line is 0. The output is cut off soon after
 * YAML_BYTES_MAX, which the parser rejects. */
void yaml_write_at_lines(struct buf *out, const struct yaml_node *root);

#endif
