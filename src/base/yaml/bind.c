/* Decodes a YAML tree into structs in one pass, driven by the descriptor tables.
 *
 * An object is zeroed, receives its defaults, receives its keys in document order, and is then
 * validated. A nested object goes through all these steps while its key is read, so inner objects
 * are validated first. If a merge repeats the key, the object receives the further keys and is
 * validated again.
 *
 * A type error is recorded and decoding continues, but the objects that contain it are not
 * validated. BIND_FAIL unwinds immediately, and bind_document() then reports only b->err. Nothing
 * is freed on failure, because the caller discards the arena.
 *
 * The parser has already limited the depth of the tree and its size with aliases expanded. Decoding
 * time is proportional to that size times the number of descriptors in a table. */
#include "base/yaml/bind.h"

#include "base/go_duration.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/spelling.h"
#include "base/utf8.h"
#include "base/yaml/bind_int.h"

#include <math.h>
#include <stdarg.h>
#include <stdio.h>

/* The maximum number of fields in an object, including inlined ones. */
#define FIELDS_MAX 160

/* How often merges may repeat a key in one object. Each repetition copies the existing value. */
#define REPEATS_MAX    100
#define HINT_EDITS_MAX 2

/* ---- Errors ---- */

static void PRINTF_LIKE(2, 3) record_type_error(struct binding *b, const char *fmt, ...)
{
    if (b->type_errors_count == BIND_TYPE_ERRORS_MAX) {
        b->type_errors_dropped++;
        return;
    }

    if (!b->type_errors)
        b->type_errors = arena_alloc_array(b->arena, BIND_TYPE_ERRORS_MAX, sizeof *b->type_errors);
    va_list ap;
    va_start(ap, fmt);
    b->type_errors[b->type_errors_count++] = arena_vprintf(b->arena, fmt, ap);
    va_end(ap);
}

static size_t type_error_count(const struct binding *b)
{
    return b->type_errors_count + b->type_errors_dropped;
}

enum bind_result bind_type_error(struct binding *b, const struct yaml_node *node,
                                 const char *go_type)
{
    struct str tag = node->tag.n ? node->tag : str_c(yaml_kind_name(node->kind));
    if (node->kind == YAML_SEQUENCE || node->kind == YAML_MAPPING)
        record_type_error(b, "line %u: cannot unmarshal %.*s into %s", node->line, STR_ARG(tag),
                          go_type);
    else if (node->text.n > 10)
        record_type_error(b, "line %u: cannot unmarshal %.*s `%.*s...` into %s", node->line,
                          STR_ARG(tag), 7, node->text.p, go_type);
    else
        record_type_error(b, "line %u: cannot unmarshal %.*s `%.*s` into %s", node->line,
                          STR_ARG(tag), STR_ARG(node->text), go_type);
    return BIND_TYPE_ERROR;
}

enum bind_result bind_fail(struct binding *b, const struct yaml_node *node, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    err_vset(&b->err, ERR_INVALID, fmt, ap);
    va_end(ap);
    b->err.line = node ? node->line : 0;
    b->err.column = node ? node->column : 0;
    return BIND_FAIL;
}

/* Completes the error that a hook stored in b->err with the position of the node. */
static enum bind_result fail_at(struct binding *b, const struct yaml_node *node)
{
    if (b->err.line == 0) {
        b->err.line = node->line;
        b->err.column = node->column;
    }
    return BIND_FAIL;
}

struct bind_quoted bind_quote(struct str s)
{
    struct bind_quoted q;
    snprintf(q.text, sizeof q.text, "%.*s", BIND_QUOTE_MAX - 1,
             go_quoted(str_sub(s, 0, BIND_QUOTE_MAX)).text);
    return q;
}

void bind_cleanup_add(struct binding *b, void (*release)(void *resource), void *resource)
{
    struct bind_cleanup *c = ARENA_NEW(b->arena, struct bind_cleanup);
    *c = (struct bind_cleanup){ release, resource, b->cleanups };
    b->cleanups = c;
}

void bind_cleanups_run(struct bind_cleanup *first)
{
    for (struct bind_cleanup *c = first; c; c = c->next)
        c->release(c->resource);
}

/* ---- Small values ---- */

struct str str_map_get(const struct str_map *m, struct str key)
{
    for (size_t i = 0; i < m->n; i++)
        if (str_eq(m->v[i].key, key))
            return m->v[i].value;
    return STR_EMPTY;
}

bool str_map_has(const struct str_map *m, struct str key)
{
    for (size_t i = 0; i < m->n; i++)
        if (str_eq(m->v[i].key, key))
            return true;
    return false;
}

bool bind_is_null(const struct yaml_node *node)
{
    return node->kind == YAML_NULL;
}

static bool is_collection(const struct yaml_node *node)
{
    return node->kind == YAML_SEQUENCE || node->kind == YAML_MAPPING;
}

static enum bind_result read_text(struct binding *b, const struct yaml_node *node,
                                  const char *go_type, struct str *out)
{
    if (is_collection(node))
        return bind_type_error(b, node, go_type);
    *out = bind_is_null(node) ? STR_EMPTY : node->text;
    return BIND_OK;
}

enum bind_result bind_read_str(struct binding *b, const struct yaml_node *node, struct str *out)
{
    return read_text(b, node, "string", out);
}

static enum bind_result read_strs(struct binding *b, const struct yaml_node *node,
                                  const char *go_type, struct str_list *out)
{
    if (bind_is_null(node)) {
        *out = (struct str_list){ 0 };
        return BIND_OK;
    }
    if (node->kind != YAML_SEQUENCE)
        return bind_type_error(b, node, go_type);

    struct str *v = arena_alloc_array(b->arena, node->n, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < node->n; i++)
        if (bind_read_str(b, node->items[i], &v[n]) == BIND_OK)
            n++;
    *out = (struct str_list){ v, n };
    return n == node->n ? BIND_OK : BIND_TYPE_ERROR;
}

enum bind_result bind_read_strs(struct binding *b, const struct yaml_node *node,
                                struct str_list *out)
{
    return read_strs(b, node, "[]string", out);
}

static enum bind_result read_bool(struct binding *b, const struct yaml_node *node, bool *out)
{
    if (node->kind != YAML_BOOL)
        return bind_type_error(b, node, "bool");
    *out = node->b;
    return BIND_OK;
}

static enum bind_result read_i64(struct binding *b, const struct yaml_node *node,
                                 const char *go_type, int64_t *out)
{
    if (node->kind == YAML_INT && !node->is_u64)
        *out = node->i;
    else if (node->kind == YAML_FLOAT && node->f < 9223372036854775808.0 &&
             node->f >= -9223372036854775808.0)
        *out = (int64_t)node->f;
    else
        return bind_type_error(b, node, go_type);
    return BIND_OK;
}

static enum bind_result read_u64(struct binding *b, const struct yaml_node *node,
                                 const char *go_type, uint64_t *out)
{
    if (node->kind == YAML_INT && node->is_u64)
        *out = node->u;
    else if (node->kind == YAML_INT && node->i >= 0)
        *out = (uint64_t)node->i;
    else if (node->kind == YAML_FLOAT && node->f >= 0 && node->f < 18446744073709551616.0)
        *out = (uint64_t)node->f;
    else
        return bind_type_error(b, node, go_type);
    return BIND_OK;
}

static enum bind_result read_f64(struct binding *b, const struct yaml_node *node,
                                 const char *go_type, double *out)
{
    if (node->kind != YAML_INT && node->kind != YAML_FLOAT)
        return bind_type_error(b, node, go_type);
    *out = node->f;
    return BIND_OK;
}

static enum bind_result read_go_ns(struct binding *b, const struct yaml_node *node, int64_t *out)
{
    if (node->kind == YAML_STRING)
        return go_duration_read(node->text, false, out, &(struct str){ 0 }) == GO_DURATION_OK
                   ? BIND_OK
                   : bind_type_error(b, node, "time.Duration");
    return read_i64(b, node, "time.Duration", out);
}

static enum bind_result read_enum(struct binding *b, const struct bind *f,
                                  const struct yaml_node *node, int *out)
{
    struct str text = STR_EMPTY;
    enum bind_result r = read_text(b, node, f->go_type ? f->go_type : "string", &text);
    if (r != BIND_OK)
        return r;

    for (int i = f->names[0][0] ? 0 : 1; f->names[i]; i++)
        if (str_eq(str_c(f->names[i]), text)) {
            *out = i;
            return BIND_OK;
        }
    return bind_fail(b, node, "%s%.*s", f->invalid_message, STR_ARG(text));
}

/* ---- Maps ---- */

/* Compares map entries of any type. Each starts with its key. */
static int entry_cmp(const void *a, const void *b)
{
    return str_cmp(*(const struct str *)a, *(const struct str *)b);
}

static void sort_entries(void *v, size_t n, size_t size)
{
    mem_sort(v, n, size, entry_cmp);
}

void str_map_sort(struct str_pair *v, size_t n)
{
    sort_entries(v, n, sizeof *v);
}

/* Iterates over a mapping with scalar keys and detects duplicate keys. */
struct map_walk {
    const struct yaml_node *node;
    struct map seen;
    size_t at;
    struct str key;
    const struct yaml_node *value;
};

/* Returns a copy of the n existing entries with room for those of the mapping, and marks their keys
 * as seen. */
static void *map_walk_begin(struct binding *b, struct map_walk *w, const void *entries, size_t n,
                            size_t size)
{
    char *v = arena_alloc_array(b->arena, n + w->node->n, size);
    if (n)
        memcpy(v, entries, n * size);
    for (size_t i = 0; i < n; i++)
        map_put(&w->seen, *(const struct str *)(void *)(v + i * size), w);
    return v;
}

static bool map_walk_next(struct binding *b, struct map_walk *w)
{
    while (w->at < w->node->n) {
        const struct yaml_pair *pair = &w->node->pairs[w->at++];
        if (bind_read_str(b, pair->key, &w->key) != BIND_OK)
            continue;
        w->value = pair->value;
        return true;
    }
    return false;
}

/* Returns true if the current key is new, and otherwise records an error. Call it after reading the
 * value, so that errors appear in the same order as upstream. */
static bool map_walk_accept(struct binding *b, struct map_walk *w)
{
    if (!map_put(&w->seen, w->key, w))
        return true;
    record_type_error(b, "line %u: key %s already set in map", w->value->line,
                      go_quoted(w->key).text);
    return false;
}

enum bind_result bind_read_str_map(struct binding *b, const struct yaml_node *node,
                                   const char *go_type, struct str_map *out)
{
    size_t previous = type_error_count(b);
    if (node->kind != YAML_MAPPING)
        return bind_type_error(b, node, go_type);

    size_t n = out->n;
    struct map_walk w = { .node = node };
    struct str_pair *v = map_walk_begin(b, &w, out->v, n, sizeof *v);
    while (map_walk_next(b, &w)) {
        struct str value;
        if (bind_read_str(b, w.value, &value) == BIND_OK && map_walk_accept(b, &w))
            v[n++] = (struct str_pair){ w.key, value };
    }

    map_deinit(&w.seen);
    str_map_sort(v, n);
    *out = (struct str_map){ v, n };
    return type_error_count(b) == previous ? BIND_OK : BIND_TYPE_ERROR;
}

static enum bind_result read_str_lists(struct binding *b, const struct yaml_node *node,
                                       const struct bind *f, struct str_lists *out)
{
    if (node->kind != YAML_MAPPING)
        return bind_type_error(b, node, f->go_type ? f->go_type : "map[string][]string");

    size_t n = out->n;
    struct map_walk w = { .node = node };
    struct str_lists_entry *v = map_walk_begin(b, &w, out->v, n, sizeof *v);
    while (map_walk_next(b, &w)) {
        struct str_list values;
        if (read_strs(b, w.value, f->secret ? "[]config.Secret" : "[]string", &values) == BIND_OK &&
            map_walk_accept(b, &w))
            v[n++] = (struct str_lists_entry){ w.key, values };
    }

    map_deinit(&w.seen);
    sort_entries(v, n, sizeof *v);
    *out = (struct str_lists){ v, n };
    return BIND_OK;
}

/* ---- Trees ---- */

static enum bind_result check_tree_map(struct binding *b, const struct yaml_node *node);

/* Checks an untyped value for duplicate keys and for keys that are not scalars. */
static enum bind_result check_tree(struct binding *b, const struct yaml_node *node)
{
    if (node->kind == YAML_MAPPING)
        return check_tree_map(b, node);
    for (size_t i = 0; node->kind == YAML_SEQUENCE && i < node->n; i++)
        if (check_tree(b, node->items[i]) == BIND_FAIL)
            return BIND_FAIL;
    return BIND_OK;
}

/* Appends a value in the syntax of Go's %#v, up to a limited length. The text is used in error
 * messages and to compare keys. */
static void write_go_value(struct buf *out, const struct yaml_node *v)
{
    if (out->n > ERR_TEXT_MAX)
        return;
    switch (v->kind) {
    case YAML_NULL:
        buf_c(out, "interface {}(nil)");
        return;
    case YAML_BOOL:
        buf_c(out, v->b ? "true" : "false");
        return;
    case YAML_INT:
        if (v->is_u64)
            buf_printf(out, "0x%llx", (unsigned long long)v->u);
        else
            buf_i64(out, v->i);
        return;
    case YAML_FLOAT:
        num_write_f64(out, v->f, 'g', -1);
        return;
    case YAML_TIMESTAMP:
    case YAML_STRING:
        go_quote(out, v->text);
        return;
    case YAML_SEQUENCE:
    case YAML_MAPPING:
        break;
    }

    bool map = v->kind == YAML_MAPPING;
    buf_c(out, map ? "map[interface {}]interface {}{" : "[]interface {}{");
    for (size_t i = 0; i < v->n; i++) {
        if (i)
            buf_c(out, ", ");
        if (map) {
            write_go_value(out, v->pairs[i].key);
            buf_byte(out, ':');
        }
        write_go_value(out, map ? v->pairs[i].value : v->items[i]);
    }
    buf_byte(out, '}');
}

static enum bind_result check_tree_map(struct binding *b, const struct yaml_node *node)
{
    struct map seen = { 0 };
    enum bind_result r = BIND_OK;
    for (size_t i = 0; r != BIND_FAIL && i < node->n; i++) {
        const struct yaml_pair *pair = &node->pairs[i];
        struct buf key = { 0 };
        r = check_tree(b, pair->key);
        if (bind_is_null(pair->key))
            buf_c(&key, "<nil>");
        else
            write_go_value(&key, pair->key);
        struct str text = arena_str_take(b->arena, &key);

        if (r != BIND_FAIL && is_collection(pair->key))
            r = bind_fail(b, pair->key, "yaml: invalid map key: %.*s", STR_ARG(text));
        if (r != BIND_FAIL)
            r = check_tree(b, pair->value);
        if (r != BIND_FAIL && map_put(&seen, text, &seen))
            record_type_error(b, "line %u: key %.*s already set in map", pair->value->line,
                              STR_ARG(text));
    }
    map_deinit(&seen);
    return r;
}

enum bind_result bind_read_tree(struct binding *b, const struct yaml_node *node,
                                const char *go_type, const struct yaml_node **out)
{
    if (!go_type) {
        *out = node;
        return check_tree(b, node);
    }
    if (node->kind != YAML_MAPPING)
        return bind_type_error(b, node, go_type);

    /* Append the new pairs to those from an earlier merge, with all keys converted to strings. */
    struct yaml_node *all = ARENA_NEW(b->arena, struct yaml_node);
    *all = *node;
    all->n = *out ? (*out)->n : 0;
    struct yaml_pair *pairs = arena_alloc_array(b->arena, all->n + node->n, sizeof *pairs);
    if (all->n)
        memcpy(pairs, (*out)->pairs, all->n * sizeof *pairs);

    for (size_t i = 0; i < node->n; i++) {
        struct yaml_node *key = ARENA_NEW(b->arena, struct yaml_node);
        *key = (struct yaml_node){ .kind = YAML_STRING, .line = node->pairs[i].key->line };
        if (bind_read_str(b, node->pairs[i].key, &key->text) == BIND_OK)
            pairs[all->n++] = (struct yaml_pair){ key, node->pairs[i].value, node->pairs[i].group };
    }

    all->pairs = pairs;
    *out = all;
    return check_tree(b, all);
}

/* ---- Scalars with hooks ---- */

static enum bind_result read_scalar(struct binding *b, const struct bind *f,
                                    const struct yaml_node *node, void *out)
{
    const struct bind_scalar *s = f->scalar;
    if (bind_is_null(node)) {
        memset(out, 0, s->size);
        return BIND_OK;
    }
    if (s->parse_node)
        return s->parse_node(b, node, out);

    struct str text;
    enum bind_result r = read_text(b, node,
                                   f->go_type   ? f->go_type
                                   : s->go_type ? s->go_type
                                                : "string",
                                   &text);
    if (r != BIND_OK)
        return r;
    return s->parse(b, text, out, &b->err) ? BIND_OK : fail_at(b, node);
}

static enum bind_result read_scalars(struct binding *b, const struct bind *f,
                                     const struct yaml_node *node, void *object)
{
    if (node->kind != YAML_SEQUENCE)
        return bind_type_error(b, node, f->go_type ? f->go_type : "[]string");

    char *v = arena_alloc_array(b->arena, node->n, f->scalar->size);
    bind_pointer_set(f, object, v);
    for (size_t i = 0; i < node->n; i++) {
        struct bind element = { .scalar = f->scalar };
        enum bind_result r = read_scalar(b, &element, node->items[i],
                                         v + f->scalar->size * *bind_count_at(f, object));
        if (r == BIND_FAIL)
            return r;
        if (r == BIND_OK)
            ++*bind_count_at(f, object);
    }
    return BIND_OK;
}

/* ---- Fields ---- */

static void set_zero(const struct bind *f, void *object)
{
    static const size_t sizes[BIND_KIND_KINDS] = {
        [BIND_KIND_BOOL] = sizeof(bool),
        [BIND_KIND_TRISTATE] = sizeof(enum tristate),
        [BIND_KIND_I64] = sizeof(int64_t),
        [BIND_KIND_OPT_I64] = sizeof(struct opt_i64),
        [BIND_KIND_U64] = sizeof(uint64_t),
        [BIND_KIND_F64] = sizeof(double),
        [BIND_KIND_STR] = sizeof(struct str),
        [BIND_KIND_GO_NS] = sizeof(int64_t),
        [BIND_KIND_ENUM] = sizeof(int),
        [BIND_KIND_STRS] = sizeof(struct str_list),
        [BIND_KIND_STR_MAP] = sizeof(struct str_map),
        [BIND_KIND_STR_LISTS] = sizeof(struct str_lists),
        [BIND_KIND_SCALARS] = sizeof(void *),
        [BIND_KIND_TREE] = sizeof(void *),
        [BIND_KIND_POINTER] = sizeof(void *),
        [BIND_KIND_LIST] = sizeof(void *),
        [BIND_KIND_MAP] = sizeof(void *),
    };

    size_t size = f->kind == BIND_KIND_SCALAR ? f->scalar->size : sizes[f->kind];
    ASSERT(size != 0);
    memset(bind_at(f, object), 0, size);
    if (f->count_offset)
        *bind_count_at(f, object) = 0;
}

static enum bind_result read_into(struct binding *b, const struct bind_type *type,
                                  const struct yaml_node *node, void *object);

static enum bind_result read_pointer(struct binding *b, const struct bind *f,
                                     const struct yaml_node *node, void *object)
{
    void *p = bind_pointer_of(f, object);
    if (p)
        return read_into(b, f->type, node, p);
    p = arena_alloc(b->arena, f->type->size);
    bind_pointer_set(f, object, p);
    return bind_read_object(b, f->type, node, p);
}

static enum bind_result read_list(struct binding *b, const struct bind *f,
                                  const struct yaml_node *node, void *object)
{
    if (node->kind != YAML_SEQUENCE)
        return bind_type_error(b, node, f->go_type ? f->go_type : "[]config.plain");

    char *v = arena_alloc_array(b->arena, node->n, f->type->size);
    bind_pointer_set(f, object, v);
    *bind_count_at(f, object) = node->n;
    for (size_t i = 0; i < node->n; i++)
        if (bind_read_object(b, f->type, node->items[i], v + i * f->type->size) == BIND_FAIL) {
            b->field =
                arena_printf(b->arena, "[%zu]%s%.*s", i, b->field.n ? "." : "", STR_ARG(b->field));
            return BIND_FAIL;
        }
    return BIND_OK;
}

static enum bind_result read_map(struct binding *b, const struct bind *f,
                                 const struct yaml_node *node, void *object)
{
    if (node->kind != YAML_MAPPING)
        return bind_type_error(b, node, f->go_type ? f->go_type : "map[string]config.plain");

    char *v = arena_alloc_array(b->arena, node->n, f->type->size);
    size_t n = 0;
    struct map_walk w = { .node = node };
    enum bind_result r = BIND_OK;
    while (r != BIND_FAIL && map_walk_next(b, &w)) {
        void *entry = v + n * f->type->size;
        r = bind_read_object(b, f->type, w.value, entry);
        if (r == BIND_OK && map_walk_accept(b, &w)) {
            memcpy(entry, &w.key, sizeof w.key);
            n++;
        }
    }

    map_deinit(&w.seen);
    sort_entries(v, n, f->type->size);
    bind_pointer_set(f, object, v);
    *bind_count_at(f, object) = n;
    return r == BIND_FAIL ? r : BIND_OK;
}

static const char *go_type_of(const struct bind *f, const char *usual)
{
    return f->go_type ? f->go_type : f->secret ? "config.plain" : usual;
}

/* Decodes a node into one field of the object. */
static enum bind_result read_field(struct binding *b, const struct bind *f,
                                   const struct yaml_node *node, void *object)
{
    void *at = bind_at(f, object);
    if (f->kind == BIND_KIND_OBJECT)
        return (f->replaces || bind_is_null(node) ? bind_read_object : read_into)(b, f->type, node,
                                                                                  at);

    /* Lists replace a merged value instead of extending it. */
    if (f->replaces || f->count_offset || bind_is_null(node))
        set_zero(f, object);
    if (bind_is_null(node))
        return BIND_OK;

    switch (f->kind) {
    case BIND_KIND_BOOL:
        return read_bool(b, node, at);
    case BIND_KIND_TRISTATE: {
        bool v = false;
        enum bind_result r = read_bool(b, node, &v);
        *(enum tristate *)at = r != BIND_OK ? TRISTATE_ABSENT : v ? TRISTATE_TRUE : TRISTATE_FALSE;
        return r;
    }
    case BIND_KIND_I64:
        return read_i64(b, node, go_type_of(f, "int"), at);
    case BIND_KIND_OPT_I64: {
        struct opt_i64 *opt = at;
        opt->set = true;
        return read_i64(b, node, go_type_of(f, "int"), &opt->v);
    }
    case BIND_KIND_U64:
        return read_u64(b, node, go_type_of(f, "uint64"), at);
    case BIND_KIND_F64:
        return read_f64(b, node, go_type_of(f, "float64"), at);
    case BIND_KIND_STR:
        return read_text(b, node, go_type_of(f, "string"), at);
    case BIND_KIND_GO_NS:
        return read_go_ns(b, node, at);
    case BIND_KIND_ENUM:
        return read_enum(b, f, node, at);
    case BIND_KIND_STRS:
        return read_strs(b, node,
                         f->go_type  ? f->go_type
                         : f->secret ? "[]config.Secret"
                                     : "[]string",
                         at);
    case BIND_KIND_STR_MAP:
        return bind_read_str_map(b, node, f->go_type ? f->go_type : "map[string]string", at);
    case BIND_KIND_STR_LISTS:
        return read_str_lists(b, node, f, at);
    case BIND_KIND_SCALAR:
        return read_scalar(b, f, node, at);
    case BIND_KIND_SCALARS:
        return read_scalars(b, f, node, object);
    case BIND_KIND_TREE:
        return bind_read_tree(b, node, f->go_type, at);
    case BIND_KIND_POINTER:
        return read_pointer(b, f, node, object);
    case BIND_KIND_LIST:
        return read_list(b, f, node, object);
    case BIND_KIND_MAP:
        return read_map(b, f, node, object);
    case BIND_KIND_OBJECT:
    case BIND_KIND_INLINE:
    case BIND_KIND_KINDS:
        break;
    }
    ASSERT(false);
    return BIND_FAIL;
}

/* ---- Objects ---- */

static void apply_default(struct binding *b, const struct bind *f, void *object)
{
    struct yaml_node node = { .text = str_c(f->fallback), .line = 0 };
    if (f->kind == BIND_KIND_STR || f->kind == BIND_KIND_SCALAR)
        node.kind = YAML_STRING;
    else
        yaml_resolve(node.text, &node);
    enum bind_result r = read_field(b, f, &node, object);
    ASSERT(r == BIND_OK); /* Defaults are constants in the tables, so a failure is a bug. */
}

void bind_defaults(struct binding *b, const struct bind_type *type, void *object)
{
    if (type->init)
        type->init(object);
    for (size_t i = 0; i < type->fields_count; i++) {
        const struct bind *f = &type->fields[i];
        if (f->kind == BIND_KIND_OBJECT || f->kind == BIND_KIND_INLINE)
            bind_defaults(b, f->type, bind_at(f, object));
        else if (f->fallback)
            apply_default(b, f, object);
    }
}

/* Returns the descriptor for key, or NULL. Sets *object to the possibly inlined struct that
 * contains the field, and advances *ordinal to the field's index among all descriptors. */
static const struct bind *find_field(const struct bind_type *type, struct str key, void **object,
                                     size_t *ordinal)
{
    for (size_t i = 0; i < type->fields_count; i++) {
        const struct bind *f = &type->fields[i];
        if (f->kind == BIND_KIND_INLINE) {
            void *inner = bind_at(f, *object);
            const struct bind *found = find_field(f->type, key, &inner, ordinal);
            if (found) {
                *object = inner;
                return found;
            }
            continue;
        }
        if (str_eq(str_c(f->key), key))
            return f;
        ++*ordinal;
    }
    return NULL;
}

static void consider_fields(const struct bind_type *type, struct spelling *s)
{
    for (size_t i = 0; i < type->fields_count; i++) {
        const struct bind *f = &type->fields[i];
        if (f->kind == BIND_KIND_INLINE)
            consider_fields(f->type, s);
        else
            spelling_consider(s, str_c(f->key));
    }
}

/* Records an unknown key, and suggests a similar known key if there is one. The suggestion is a
 * notice if the caller collects notices, and otherwise part of the error. */
static void unknown_key(struct binding *b, const struct bind_type *type,
                        const struct yaml_node *key)
{
    if (b->ignores_unknown)
        return;

    struct spelling s = { .word = key->text, .edits_max = HINT_EDITS_MAX };
    consider_fields(type, &s);

    struct str suffix = STR("");
    if (s.best.n && b->notices)
        notice_add(b->notices, NOTICE_HINT, key->line, NULL, 0, "field %.*s: did you mean %.*s?",
                   STR_ARG(key->text), STR_ARG(s.best));
    else if (s.best.n)
        suffix = arena_printf(b->arena, " (did you mean %.*s?)", STR_ARG(s.best));
    record_type_error(b, "line %u: field %.*s not found in type %s%.*s", key->line,
                      STR_ARG(key->text), type->name, STR_ARG(suffix));
}

/* Tracks which fields were set, by the mapping itself and by each merge group. */
struct seen {
    bool here[FIELDS_MAX];
    uint8_t times[FIELDS_MAX];
    struct map64 merged;
};

static bool seen_before(struct seen *s, size_t ordinal, uint32_t group)
{
    ASSERT(ordinal < FIELDS_MAX);
    if (group == 0) {
        bool previous = s->here[ordinal];
        s->here[ordinal] = true;
        return previous;
    }
    return map64_put(&s->merged, (uint64_t)group * FIELDS_MAX + ordinal, s) != NULL;
}

/* Prepends a key to the path of the failed field. The path is built while the failure unwinds. */
static void prepend_field_path(struct binding *b, const char *key)
{
    const char *between = b->field.n && b->field.p[0] != '[' ? "." : "";
    b->field = arena_printf(b->arena, "%s%s%.*s", key, between, STR_ARG(b->field));
}

/* Decodes each pair of a mapping into the field with that key. */
static enum bind_result read_pairs(struct binding *b, const struct bind_type *type,
                                   const struct yaml_node *node, void *object)
{
    struct seen seen = { 0 };
    enum bind_result r = BIND_OK;
    for (size_t i = 0; r != BIND_FAIL && i < node->n; i++) {
        const struct yaml_pair *pair = &node->pairs[i];
        struct str key;
        if (bind_read_str(b, pair->key, &key) != BIND_OK)
            continue;

        void *owner = object;
        size_t ordinal = 0;
        const struct bind *f = find_field(type, key, &owner, &ordinal);
        if (!f) {
            unknown_key(b, type, pair->key);
        } else if (seen_before(&seen, ordinal, pair->group)) {
            record_type_error(b, "line %u: field %s already set in type %s", pair->key->line,
                              f->key, type->name);
        } else if (++seen.times[ordinal] > REPEATS_MAX) {
            r = bind_fail(b, pair->key, "field %s is merged more than %d times", f->key,
                          REPEATS_MAX);
        } else {
            if (f->inactive)
                notice_add(b->notices, NOTICE_INACTIVE, pair->key->line, NULL, 0, "%s: %s", f->key,
                           f->inactive);
            r = read_field(b, f, pair->value, owner);
            if (r == BIND_FAIL)
                prepend_field_path(b, f->key);
        }
    }
    map64_deinit(&seen.merged);
    return r == BIND_FAIL ? r : BIND_OK;
}

static bool check_required(struct binding *b, const struct bind_type *type, const void *object)
{
    for (size_t i = 0; i < type->fields_count; i++) {
        const struct bind *f = &type->fields[i];
        if (f->kind == BIND_KIND_INLINE && !check_required(b, f->type, bind_at_const(f, object)))
            return false;
        if (f->required && bind_field_is_zero(f, object))
            return err_set(&b->err, ERR_INVALID, "%s", f->required);
    }
    return true;
}

enum bind_result bind_read_object(struct binding *b, const struct bind_type *type,
                                  const struct yaml_node *node, void *object)
{
    memset(object, 0, type->size);
    if (!bind_is_null(node) || type->null_defaults)
        bind_defaults(b, type, object);
    return read_into(b, type, node, object);
}

/* Reads a node into an object that already holds defaults or merged values, and validates it. */
static enum bind_result read_into(struct binding *b, const struct bind_type *type,
                                  const struct yaml_node *node, void *object)
{
    if (type->line_offset)
        *(uint32_t *)(void *)((char *)object + type->line_offset) = node->line;
    if (type->null_offset)
        *((bool *)object + type->null_offset) = bind_is_null(node);
    if (bind_is_null(node))
        return BIND_OK;

    size_t previous = type_error_count(b);
    bool handled = false;
    enum bind_result r = type->parse_short ? type->parse_short(b, node, object, &handled) : BIND_OK;
    if (r != BIND_OK)
        return r;

    if (!handled && node->kind != YAML_MAPPING)
        return bind_type_error(b, node, type->name);
    if (!handled && read_pairs(b, type, node, object) == BIND_FAIL)
        return BIND_FAIL;

    if (type_error_count(b) != previous)
        return BIND_TYPE_ERROR;
    if (!check_required(b, type, object) || (type->check && !type->check(b, object, &b->err)))
        return fail_at(b, node);
    return BIND_OK;
}

bool bind_document(struct binding *b, const struct bind_type *type, const struct yaml_node *root,
                   void *object, struct err *err)
{
    b->err = (struct err){ 0 };
    b->field = STR_EMPTY;
    b->type_errors_count = b->type_errors_dropped = 0;

    if (!root || bind_is_null(root)) {
        bind_defaults(b, type, object);
        return true;
    }

    if (bind_read_object(b, type, root, object) == BIND_FAIL) {
        ASSERT(b->err.code != ERR_NONE);
        return err_copy(err, &b->err);
    }
    if (type_error_count(b) == 0)
        return true;

    err_set(err, ERR_INVALID, "yaml: unmarshal errors:");
    for (size_t i = 0; i < b->type_errors_count; i++)
        err_set(err, ERR_INVALID, "%s\n  %.*s", err->text, STR_ARG(b->type_errors[i]));
    return false;
}
