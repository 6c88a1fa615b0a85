/* Converts a custom payload from the YAML configuration to JSON, rendering its strings as
 * templates.
 *
 * If a rendered string parses in YAML 1.1 as a number, boolean, null, list or map, that value
 * replaces it and is not rendered again. A JSON string, as toJson writes it, loses its quotes.
 * Keys are rendered but never parsed. As with Go maps, keys
 * are written in sorted order and the last duplicate wins. YAML_DEPTH_MAX bounds the recursion. */
#include "notify/send.h"

#include "base/json/tree.h"

#include <stdlib.h>

struct entry {
    struct str key;
    const struct yaml_node *value;
    size_t order;
};

/* Writes node as JSON. If is_template is true, its strings are treated as templates. */
static bool write_value(struct send_render *render, const struct yaml_node *node, bool is_template,
                        struct json_writer *writer, struct err *err);

static bool is_text(const struct yaml_node *node)
{
    return node->kind == YAML_STRING || node->kind == YAML_TIMESTAMP;
}

static int entry_order(const void *a, const void *b)
{
    const struct entry *x = a, *y = b;
    int order = str_cmp(x->key, y->key);
    if (order != 0)
        return order;
    return x->order < y->order ? -1 : x->order > y->order;
}

/* Writes a mapping, omitting entries whose key is not a string. */
static bool write_map(struct send_render *render, const struct yaml_node *node, bool is_template,
                      struct json_writer *writer, struct err *err)
{
    struct entry *entries = arena_alloc_array(render->attempt->arena, node->n, sizeof *entries);
    size_t count = 0;
    for (size_t i = 0; i < node->n; i++) {
        const struct yaml_node *key = node->pairs[i].key;
        if (is_text(key))
            entries[count++] =
                (struct entry){ is_template ? send_text(render, key->text) : key->text,
                                node->pairs[i].value, i };
        if (render->failed)
            return false;
    }

    qsort(entries, count, sizeof *entries, entry_order);
    jw_object(writer);
    for (size_t i = 0; i < count; i++) {
        if (i + 1 < count && str_eq(entries[i].key, entries[i + 1].key))
            continue;
        jw_key(writer, entries[i].key);
        if (!write_value(render, entries[i].value, is_template, writer, err))
            return false;
    }
    jw_object_end(writer);
    return true;
}

/* Returns false if node uses a list or map as a key, which Go cannot decode. Text such as "[prod]:
 * disk full" therefore stays a string. */
static bool is_decodable(const struct yaml_node *node)
{
    for (size_t i = 0; node->kind == YAML_SEQUENCE && i < node->n; i++)
        if (!is_decodable(node->items[i]))
            return false;
    for (size_t i = 0; node->kind == YAML_MAPPING && i < node->n; i++) {
        const struct yaml_node *key = node->pairs[i].key;
        if (key->kind == YAML_SEQUENCE || key->kind == YAML_MAPPING ||
            !is_decodable(node->pairs[i].value))
            return false;
    }
    return true;
}

static bool is_json_string(struct str text)
{
    if (!str_starts(str_trim(text), STR("\"")))
        return false;
    json_t *value = js_parse(text, &(struct err){ 0 });
    const bool is_string = json_is_string(value);
    json_decref(value);
    return is_string;
}

/* Renders text and writes it as a string or as the YAML value that it represents. */
static bool write_rendered(struct send_render *render, struct str text, struct json_writer *writer,
                           struct err *err)
{
    struct str s = send_text(render, text);
    if (render->failed)
        return false;

    struct yaml_doc doc = { 0 };
    struct err ignored = { 0 };
    bool ok = true;
    if (!yaml_parse(&doc, s, &ignored) ||
        (doc.root && ((is_text(doc.root) && !is_json_string(s)) || !is_decodable(doc.root))))
        jw_str(writer, s);
    else
        ok = write_value(render, doc.root, /*is_template=*/false, writer, err);

    yaml_doc_deinit(&doc);
    return ok;
}

static bool write_value(struct send_render *render, const struct yaml_node *node, bool is_template,
                        struct json_writer *writer, struct err *err)
{
    switch (node ? node->kind : YAML_NULL) {
    case YAML_NULL:
        jw_null(writer);
        break;
    case YAML_BOOL:
        jw_bool(writer, node->b);
        break;
    case YAML_INT:
        if (node->is_u64)
            jw_u64(writer, node->u);
        else
            jw_i64(writer, node->i);
        break;
    case YAML_FLOAT:
        return jw_f64_checked(writer, node->f, err);
    case YAML_TIMESTAMP:
    case YAML_STRING:
        if (is_template)
            return write_rendered(render, node->text, writer, err);
        jw_str(writer, node->text);
        break;
    case YAML_SEQUENCE:
        jw_array(writer);
        for (size_t i = 0; i < node->n; i++)
            if (!write_value(render, node->items[i], is_template, writer, err))
                return false;
        jw_array_end(writer);
        break;
    case YAML_MAPPING:
        return write_map(render, node, is_template, writer, err);
    }
    return true;
}

bool send_tree_json(struct send_render *render, const struct yaml_node *tree,
                    struct json_writer *writer, struct err *err)
{
    bool ok = write_value(render, tree, /*is_template=*/true, writer, err);
    if (!ok && render->failed)
        *err = render->err;
    return ok;
}
