/* Relates error messages and extracted trees to the lines of their file. */
#include "base/yaml/position.h"

#include "base/utf8.h"

/* ---- The subject of a message ---- */

static bool is_word_byte(struct str text, size_t at)
{
    return at < text.n && (ascii_is_alnum(text.p[at]) || text.p[at] == '_');
}

/* Returns the offset at which the message has the key as a whole word, or STR_NPOS. */
static size_t find_key(struct str message, struct str key)
{
    for (size_t at = 0; key.n > 0 && at + key.n <= message.n; at++) {
        if ((at > 0 && is_word_byte(message, at - 1)) || is_word_byte(message, at + key.n))
            continue;
        const char *word = message.p + at;
        size_t equal = 0;
        while (equal < key.n &&
               (word[equal] == key.p[equal] || (word[equal] == ' ' && key.p[equal] == '_')))
            equal++;
        if (equal == key.n)
            return at;
    }
    return STR_NPOS;
}

static bool quotes(struct str message, const struct yaml_node *node)
{
    return node->text.n > 0 && str_contains(message, str_c(go_quoted(node->text).text));
}

uint32_t yaml_line_of_subject(const struct yaml_node *node, struct str message)
{
    uint32_t line = node->line;
    size_t earliest = STR_NPOS;
    for (size_t i = 0; node->kind == YAML_MAPPING && i < node->n; i++) {
        const struct yaml_node *key = node->pairs[i].key, *value = node->pairs[i].value;
        const size_t at = find_key(message, key->text);
        bool is_quoted = quotes(message, value);
        for (size_t k = 0; k < value->n && !is_quoted; k++)
            is_quoted = quotes(message,
                               value->kind == YAML_MAPPING ? value->pairs[k].key : value->items[k]);

        if (at < earliest || (earliest == STR_NPOS && is_quoted)) {
            earliest = at;
            line = key->line;
        }
    }
    return line;
}

/* ---- Writing ---- */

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
