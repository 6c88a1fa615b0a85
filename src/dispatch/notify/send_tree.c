/* Converts a custom payload from the YAML configuration to JSON, rendering its strings as
 * templates.
 *
 * If a rendered string parses in YAML 1.1 as a number, boolean, null, list or map, that value
 * replaces it and is not rendered again. Keys are rendered but never parsed. As with Go maps, keys
 * are written in sorted order and the last duplicate wins. YAML_DEPTH_MAX bounds the recursion. */
#include "dispatch/notify/send.h"

#include "base/num.h"

#include <stdlib.h>

struct entry {
    struct str key;
    const struct yaml_node *value;
    size_t order;
};

/* Writes n as JSON. If `rendered` is true, its strings are treated as templates. */
static bool write_value(struct send_render *r, const struct yaml_node *n, bool rendered,
                        struct json_writer *w, struct err *err);

static bool is_text(const struct yaml_node *n)
{
    return n->kind == YAML_STRING || n->kind == YAML_TIMESTAMP;
}

static int entry_order(const void *a, const void *b)
{
    const struct entry *x = a, *y = b;
    int order = str_cmp(x->key, y->key);
    return order != 0 ? order : x->order < y->order ? -1 : x->order > y->order;
}

/* Writes a mapping, omitting entries whose key is not a string. */
static bool write_map(struct send_render *r, const struct yaml_node *n, bool rendered,
                      struct json_writer *w, struct err *err)
{
    struct entry *v = arena_alloc_array(r->at->arena, n->n, sizeof *v);
    size_t count = 0;
    for (size_t i = 0; i < n->n; i++) {
        const struct yaml_node *key = n->pairs[i].key;
        if (is_text(key))
            v[count++] = (struct entry){ rendered ? send_text(r, key->text) : key->text,
                                         n->pairs[i].value, i };
        if (r->failed)
            return false;
    }

    qsort(v, count, sizeof *v, entry_order);
    jw_object(w);
    for (size_t i = 0; i < count; i++) {
        if (i + 1 < count && str_eq(v[i].key, v[i + 1].key))
            continue;
        jw_key(w, v[i].key);
        if (!write_value(r, v[i].value, rendered, w, err))
            return false;
    }
    jw_object_end(w);
    return true;
}

/* Returns false if n uses a list or map as a key, which Go cannot decode. Text such as "[prod]:
 * disk full" therefore stays a string. */
static bool is_decodable(const struct yaml_node *n)
{
    for (size_t i = 0; n->kind == YAML_SEQUENCE && i < n->n; i++)
        if (!is_decodable(n->items[i]))
            return false;
    for (size_t i = 0; n->kind == YAML_MAPPING && i < n->n; i++) {
        const struct yaml_node *key = n->pairs[i].key;
        if (key->kind == YAML_SEQUENCE || key->kind == YAML_MAPPING ||
            !is_decodable(n->pairs[i].value))
            return false;
    }
    return true;
}

/* Renders text and writes it as a string or as the YAML value that it represents. */
static bool write_rendered(struct send_render *r, struct str text, struct json_writer *w,
                           struct err *err)
{
    struct str s = send_text(r, text);
    if (r->failed)
        return false;

    struct yaml_doc doc = { 0 };
    struct err ignored = { 0 };
    bool ok = true;
    if (!yaml_parse(&doc, s, &ignored) ||
        (doc.root && (is_text(doc.root) || !is_decodable(doc.root))))
        jw_str(w, s);
    else
        ok = write_value(r, doc.root, false, w, err);

    yaml_doc_deinit(&doc);
    return ok;
}

static bool write_value(struct send_render *r, const struct yaml_node *n, bool rendered,
                        struct json_writer *w, struct err *err)
{
    switch (n ? n->kind : YAML_NULL) {
    case YAML_NULL:
        jw_null(w);
        break;
    case YAML_BOOL:
        jw_bool(w, n->b);
        break;
    case YAML_INT:
        if (n->is_u64)
            jw_u64(w, n->u);
        else
            jw_i64(w, n->i);
        break;
    case YAML_FLOAT:
        return jw_f64_checked(w, n->f, err);
    case YAML_TIMESTAMP:
    case YAML_STRING:
        if (rendered)
            return write_rendered(r, n->text, w, err);
        jw_str(w, n->text);
        break;
    case YAML_SEQUENCE:
        jw_array(w);
        for (size_t i = 0; i < n->n; i++)
            if (!write_value(r, n->items[i], rendered, w, err))
                return false;
        jw_array_end(w);
        break;
    case YAML_MAPPING:
        return write_map(r, n, rendered, w, err);
    }
    return true;
}

bool send_tree_json(struct send_render *r, const struct yaml_node *tree, struct json_writer *w,
                    struct err *err)
{
    bool ok = write_value(r, tree, true, w, err);
    if (!ok && r->failed)
        *err = r->err;
    return ok;
}
