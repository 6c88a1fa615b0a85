/* Relates keys and extracted trees to the lines of their file. */
#include "base/yaml/position.h"

#include "base/utf8.h"

uint32_t yaml_line_of_key(const struct yaml_node *node, struct str key)
{
    for (size_t i = 0; node->kind == YAML_MAPPING && i < node->n; i++)
        if (str_eq(node->pairs[i].key->text, key))
            return node->pairs[i].key->line;
    return node->line;
}

static void advance(struct buf *out, uint32_t *line, const struct yaml_node *node)
{
    if (node->line > *line) {
        buf_fill(out, '\n', node->line - *line);
        *line = node->line;
    }
}

static void write_node(struct buf *out, uint32_t *line, const struct yaml_node *node)
{
    if (out->n > YAML_BYTES_MAX)
        return;

    advance(out, line, node);
    if (node->kind == YAML_MAPPING) {
        buf_byte(out, '{');
        for (size_t i = 0; i < node->n; i++) {
            /* A merged pair is written as a merge, because another pair may repeat its key. */
            const struct yaml_pair *pair = &node->pairs[i];
            buf_c(out, pair->group ? "<<: {" : "");
            write_node(out, line, pair->key);
            buf_c(out, ": ");
            write_node(out, line, pair->value);
            buf_c(out, pair->group ? "}, " : ", ");
        }
        buf_byte(out, '}');
    } else if (node->kind == YAML_SEQUENCE) {
        buf_byte(out, '[');
        for (size_t i = 0; i < node->n; i++) {
            write_node(out, line, node->items[i]);
            buf_c(out, ", ");
        }
        buf_byte(out, ']');
    } else if (node->kind == YAML_STRING || node->kind == YAML_TIMESTAMP) {
        go_quote(out, node->text); /* YAML has all of Go's escapes. */
    } else {
        buf_str(out, node->kind == YAML_NULL ? STR("null") : node->text);
    }
}

void yaml_write_at_lines(struct buf *out, const struct yaml_node *root)
{
    uint32_t line = 1;
    write_node(out, &line, root);
}
