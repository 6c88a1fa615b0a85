/* The copy-and-decode rule: a YAML tree of the configuration becomes JSON, with its strings rendered as templates. A
 * rendered string that YAML 1.1 takes for something else than a string (a number, a boolean, null, a list, a map) is
 * replaced by that; it is not rendered again. Keys are rendered, never decoded. As Go's maps do it, entries are written
 * sorted and a later equal key wins.
 *
 * Bounds: the configuration's own tree and the YAML parser's limits; depth of both by YAML_DEPTH_MAX. */
#include "dispatch/notify/send.h"

#include "base/num.h"

#include <stdlib.h>

struct entry {
    struct str key;
    const struct yaml_node *value;
    size_t order;
};

/* `rendered`: its texts are templates. Those of what a text decodes to are not. */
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

/* Entries with keys that are strings. */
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

/* Go's maps take no list or map as a key: "[prod]: disk full" does not decode, and stays a text. */
static bool decodes(const struct yaml_node *n)
{
    for (size_t i = 0; n->kind == YAML_SEQUENCE && i < n->n; i++)
        if (!decodes(n->items[i]))
            return false;
    for (size_t i = 0; n->kind == YAML_MAPPING && i < n->n; i++) {
        const struct yaml_node *key = n->pairs[i].key;
        if (key->kind == YAML_SEQUENCE || key->kind == YAML_MAPPING || !decodes(n->pairs[i].value))
            return false;
    }
    return true;
}

static bool write_rendered(struct send_render *r, struct str text, struct json_writer *w,
                           struct err *err)
{
    struct str s = send_text(r, text);
    if (r->failed)
        return false;
    struct yaml_doc doc = { 0 };
    struct err ignored = { 0 };
    bool ok = true;
    if (!yaml_parse(&doc, s, &ignored) || (doc.root && (is_text(doc.root) || !decodes(doc.root))))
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
