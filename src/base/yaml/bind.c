/* Decodes a YAML tree into structs in one pass, driven by the descriptor tables.
 *
 * An object is zeroed, receives its defaults, receives its keys in document order, and is then
 * validated. A nested object goes through all these steps while its key is read, so inner objects
 * are validated first. If a merge repeats the key, the object receives the further keys and is
 * validated again.
 *
 * An error is recorded and decoding continues, but the objects that contain it are not validated.
 * Nothing is freed on failure, because the caller discards the arena.
 *
 * The parser has already limited the depth of the tree and its size with aliases expanded. Decoding
 * time is proportional to that size times the number of descriptors in a table. */
#include "base/yaml/bind.h"

#include "base/go_duration.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/spelling.h"
#include "base/utf8.h"
#include "base/yaml/bind_int.h"

#include <math.h>
#include <stdio.h>

/* The maximum number of fields in an object, including inlined ones. */
#define FIELDS_MAX 160

/* How often merges may repeat a key in one object. Each repetition copies the existing value. */
#define REPEATS_MAX    100
#define HINT_EDITS_MAX 2

#define DUPLICATE_KEY "the key is already set"

/* ---- Decoding state ---- */

/* Extends the key path of errors until leave(). *step must live that long. */
static void enter(struct binding *b, struct bind_step *step)
{
    step->parent = b->path;
    b->path = step;
}

static void leave(struct binding *b)
{
    b->path = b->path->parent;
}

/* Returns BIND_FAIL if errors were recorded since b->errors.total was errors_before. */
static enum bind_result result_since(const struct binding *b, size_t errors_before)
{
    return b->errors.total == errors_before ? BIND_OK : BIND_FAIL;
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

enum bind_result bind_read_str(struct binding *b, const struct yaml_node *node, struct str *out)
{
    if (is_collection(node)) {
        bind_type_error(b, node, "a string");
        return BIND_FAIL;
    }
    *out = bind_is_null(node) ? STR_EMPTY : node->text;
    return BIND_OK;
}

enum bind_result bind_read_strs(struct binding *b, const struct yaml_node *node,
                                struct str_list *out)
{
    *out = (struct str_list){ 0 };
    if (bind_is_null(node))
        return BIND_OK;
    if (node->kind != YAML_SEQUENCE)
        return bind_type_error(b, node, "a list of strings");

    struct str *strings = arena_alloc_array(b->arena, node->n, sizeof *strings);
    size_t count = 0;
    for (size_t i = 0; i < node->n; i++) {
        enter(b, &(struct bind_step){ .index = i });
        if (bind_read_str(b, node->items[i], &strings[count]) == BIND_OK)
            count++;
        leave(b);
    }
    *out = (struct str_list){ strings, count };
    return count == node->n ? BIND_OK : BIND_FAIL;
}

static enum bind_result read_bool(struct binding *b, const struct yaml_node *node, bool *out)
{
    if (node->kind != YAML_BOOL)
        return bind_type_error(b, node, "true or false");
    *out = node->b;
    return BIND_OK;
}

static bool is_number(const struct yaml_node *node)
{
    return node->kind == YAML_INT || node->kind == YAML_FLOAT;
}

/* The integer readers truncate a fraction, as Prometheus does. */
static enum bind_result read_i64(struct binding *b, const struct yaml_node *node, int64_t *out)
{
    if (!is_number(node))
        return bind_type_error(b, node, "an integer");

    if (node->kind == YAML_INT && !node->is_u64)
        *out = node->i;
    else if (node->kind == YAML_FLOAT && node->f >= -0x1p63 && node->f < 0x1p63)
        *out = (int64_t)node->f;
    else
        return bind_fail(b, node, "expected an integer from -2^63 to 2^63 - 1");
    return BIND_OK;
}

static enum bind_result read_u64(struct binding *b, const struct yaml_node *node, uint64_t *out)
{
    if (!is_number(node))
        return bind_type_error(b, node, "an integer");

    if (node->kind == YAML_INT && node->is_u64)
        *out = node->u;
    else if (node->kind == YAML_INT && node->i >= 0)
        *out = (uint64_t)node->i;
    else if (node->kind == YAML_FLOAT && node->f >= 0 && node->f < 0x1p64)
        *out = (uint64_t)node->f;
    else
        return bind_fail(b, node, "expected an integer from 0 to 2^64 - 1");
    return BIND_OK;
}

static enum bind_result read_f64(struct binding *b, const struct yaml_node *node, double *out)
{
    if (!is_number(node))
        return bind_type_error(b, node, "a number");
    *out = node->f;
    return BIND_OK;
}

static enum bind_result read_go_ns(struct binding *b, const struct yaml_node *node, int64_t *out)
{
    if (is_number(node))
        return read_i64(b, node, out);
    if (node->kind == YAML_STRING &&
        go_duration_read(node->text, false, out, &(struct str){ 0 }) == GO_DURATION_OK)
        return BIND_OK;
    return bind_fail(b, node, "expected a duration such as 30s or 1h30m");
}

static enum bind_result read_enum(struct binding *b, const struct bind *f,
                                  const struct yaml_node *node, int *out)
{
    struct str text;
    if (bind_read_str(b, node, &text) != BIND_OK)
        return BIND_FAIL;

    const int first = f->names[0][0] ? 0 : 1; /* An empty first name stands for "not set". */
    for (int i = first; f->names[i]; i++)
        if (str_eq(str_c(f->names[i]), text)) {
            *out = i;
            return BIND_OK;
        }

    struct buf choices = { 0 };
    for (int i = first; f->names[i]; i++)
        buf_printf(&choices, "%s%s", i > first ? ", " : "", f->names[i]);
    bind_fail(b, node, "%s%.*s; expected one of %.*s", f->invalid_message, STR_ARG(text),
              STR_ARG(buf_view(&choices)));
    buf_deinit(&choices);
    return BIND_FAIL;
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

/* Reads the key of a pair. Records an error and returns false if it is not a scalar. */
static bool read_key(struct binding *b, const struct yaml_node *node, struct str *key)
{
    if (is_collection(node)) {
        bind_type_error(b, node, "a string as the key");
        return false;
    }
    *key = bind_is_null(node) ? STR("") : node->text;
    return true;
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
        if (!read_key(b, pair->key, &w->key))
            continue;
        w->value = pair->value;
        return true;
    }
    return false;
}

/* Returns true if the current key is new, and otherwise records an error. */
static bool map_walk_accept(struct binding *b, struct map_walk *w)
{
    if (!map_put(&w->seen, w->key, w))
        return true;
    bind_fail(b, w->node->pairs[w->at - 1].key, DUPLICATE_KEY);
    return false;
}

enum bind_result bind_read_str_map(struct binding *b, const struct yaml_node *node,
                                   struct str_map *out)
{
    const size_t errors_before = b->errors.total;
    if (node->kind != YAML_MAPPING)
        return bind_type_error(b, node, "a mapping");

    size_t count = out->n;
    struct map_walk w = { .node = node };
    struct str_pair *pairs = map_walk_begin(b, &w, out->v, count, sizeof *pairs);
    while (map_walk_next(b, &w)) {
        struct str value;
        enter(b, &(struct bind_step){ .key = w.key });
        if (map_walk_accept(b, &w) && bind_read_str(b, w.value, &value) == BIND_OK)
            pairs[count++] = (struct str_pair){ w.key, value };
        leave(b);
    }

    map_deinit(&w.seen);
    str_map_sort(pairs, count);
    *out = (struct str_map){ pairs, count };
    return result_since(b, errors_before);
}

static enum bind_result read_str_lists(struct binding *b, const struct yaml_node *node,
                                       struct str_lists *out)
{
    const size_t errors_before = b->errors.total;
    if (node->kind != YAML_MAPPING)
        return bind_type_error(b, node, "a mapping");

    size_t count = out->n;
    struct map_walk w = { .node = node };
    struct str_lists_entry *entries = map_walk_begin(b, &w, out->v, count, sizeof *entries);
    while (map_walk_next(b, &w)) {
        struct str_list values;
        enter(b, &(struct bind_step){ .key = w.key });
        if (map_walk_accept(b, &w) && bind_read_strs(b, w.value, &values) == BIND_OK)
            entries[count++] = (struct str_lists_entry){ w.key, values };
        leave(b);
    }

    map_deinit(&w.seen);
    sort_entries(entries, count, sizeof *entries);
    *out = (struct str_lists){ entries, count };
    return result_since(b, errors_before);
}

/* ---- Trees ---- */

/* Returns a text that is equal for equal scalar keys: 1 and 0x1 are the same key, but "1" is not. */
static struct str key_identity(struct arena *arena, const struct yaml_node *key)
{
    if (key->kind == YAML_NULL)
        return STR("null");
    if (key->kind == YAML_BOOL)
        return key->b ? STR("true") : STR("false");
    if (key->kind == YAML_FLOAT)
        return arena_printf(arena, "%.17g", key->f);
    if (key->kind == YAML_INT && key->is_u64)
        return arena_printf(arena, "%llu", (unsigned long long)key->u);
    if (key->kind == YAML_INT)
        return arena_printf(arena, "%lld", (long long)key->i);
    return go_quote_in(arena, key->text);
}

/* Checks an untyped value for duplicate keys and for keys that are not scalars. */
static enum bind_result check_tree(struct binding *b, const struct yaml_node *node)
{
    const size_t errors_before = b->errors.total;
    for (size_t i = 0; node->kind == YAML_SEQUENCE && i < node->n; i++) {
        enter(b, &(struct bind_step){ .index = i });
        check_tree(b, node->items[i]);
        leave(b);
    }

    struct map seen = { 0 };
    for (size_t i = 0; node->kind == YAML_MAPPING && i < node->n; i++) {
        const struct yaml_pair *pair = &node->pairs[i];
        struct bind_step step = { 0 };
        if (!read_key(b, pair->key, &step.key))
            continue;

        enter(b, &step);
        if (map_put(&seen, key_identity(b->arena, pair->key), &seen))
            bind_fail(b, pair->key, DUPLICATE_KEY);
        check_tree(b, pair->value);
        leave(b);
    }
    map_deinit(&seen);
    return result_since(b, errors_before);
}

/* Borrows an untyped value. */
static enum bind_result read_tree(struct binding *b, const struct bind *f,
                                  const struct yaml_node *node, const struct yaml_node **out)
{
    const size_t errors_before = b->errors.total;
    if (!f->is_mapping) {
        *out = node;
        return check_tree(b, node);
    }
    if (node->kind != YAML_MAPPING)
        return bind_type_error(b, node, "a mapping");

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
        if (read_key(b, node->pairs[i].key, &key->text))
            pairs[all->n++] = (struct yaml_pair){ key, node->pairs[i].value, node->pairs[i].group };
    }

    all->pairs = pairs;
    *out = all;
    check_tree(b, all);
    return result_since(b, errors_before);
}

/* ---- Scalars with hooks ---- */

static enum bind_result read_scalar(struct binding *b, const struct bind_scalar *scalar,
                                    const struct yaml_node *node, void *out)
{
    if (bind_is_null(node)) {
        memset(out, 0, scalar->size);
        return BIND_OK;
    }
    if (scalar->parse_node)
        return scalar->parse_node(b, node, out);
    if (is_collection(node))
        return bind_type_error(b, node, scalar->expected ? scalar->expected : "a string");

    struct err err = { 0 };
    if (scalar->parse(b, node->text, out, &err))
        return BIND_OK;
    if (scalar->expected)
        return bind_fail(b, node, "%s; expected %s", err.text, scalar->expected);
    return bind_fail(b, node, "%s", err.text);
}

static enum bind_result read_scalars(struct binding *b, const struct bind *f,
                                     const struct yaml_node *node, void *object)
{
    if (node->kind != YAML_SEQUENCE)
        return bind_type_error(b, node, "a list");

    char *elements = arena_alloc_array(b->arena, node->n, f->scalar->size);
    size_t count = 0;
    for (size_t i = 0; i < node->n; i++) {
        enter(b, &(struct bind_step){ .index = i });
        if (read_scalar(b, f->scalar, node->items[i], elements + count * f->scalar->size) ==
            BIND_OK)
            count++;
        leave(b);
    }
    bind_pointer_set(f, object, elements);
    *bind_count_at(f, object) = count;
    return count == node->n ? BIND_OK : BIND_FAIL;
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
    const size_t errors_before = b->errors.total;
    if (node->kind != YAML_SEQUENCE)
        return bind_type_error(b, node, "a list");

    char *elements = arena_alloc_array(b->arena, node->n, f->type->size);
    bind_pointer_set(f, object, elements);
    *bind_count_at(f, object) = node->n;
    for (size_t i = 0; i < node->n; i++) {
        enter(b, &(struct bind_step){ .index = i });
        bind_read_object(b, f->type, node->items[i], elements + i * f->type->size);
        leave(b);
    }
    return result_since(b, errors_before);
}

static enum bind_result read_map(struct binding *b, const struct bind *f,
                                 const struct yaml_node *node, void *object)
{
    if (node->kind != YAML_MAPPING)
        return bind_type_error(b, node, "a mapping");

    char *entries = arena_alloc_array(b->arena, node->n, f->type->size);
    size_t count = 0;
    struct map_walk w = { .node = node };
    while (map_walk_next(b, &w)) {
        void *entry = entries + count * f->type->size;
        enter(b, &(struct bind_step){ .key = w.key });
        if (map_walk_accept(b, &w) && bind_read_object(b, f->type, w.value, entry) == BIND_OK) {
            memcpy(entry, &w.key, sizeof w.key);
            count++;
        }
        leave(b);
    }

    map_deinit(&w.seen);
    sort_entries(entries, count, f->type->size);
    bind_pointer_set(f, object, entries);
    *bind_count_at(f, object) = count;
    return count == node->n ? BIND_OK : BIND_FAIL;
}

/* Decodes a node into one field of the object. */
static enum bind_result read_field(struct binding *b, const struct bind *f,
                                   const struct yaml_node *node, void *object)
{
    void *at = bind_at(f, object);
    if (f->kind == BIND_KIND_OBJECT && (f->replaces || bind_is_null(node)))
        return bind_read_object(b, f->type, node, at);
    if (f->kind == BIND_KIND_OBJECT)
        return read_into(b, f->type, node, at);

    /* Lists replace a merged value instead of extending it. */
    if (f->replaces || f->count_offset || bind_is_null(node))
        set_zero(f, object);
    if (bind_is_null(node))
        return BIND_OK;

    switch (f->kind) {
    case BIND_KIND_BOOL:
        return read_bool(b, node, at);
    case BIND_KIND_TRISTATE: {
        bool value = false;
        const enum bind_result result = read_bool(b, node, &value);
        *(enum tristate *)at = value ? TRISTATE_TRUE : TRISTATE_FALSE;
        return result;
    }
    case BIND_KIND_I64:
        return read_i64(b, node, at);
    case BIND_KIND_OPT_I64: {
        struct opt_i64 *opt = at;
        opt->set = true;
        return read_i64(b, node, &opt->v);
    }
    case BIND_KIND_U64:
        return read_u64(b, node, at);
    case BIND_KIND_F64:
        return read_f64(b, node, at);
    case BIND_KIND_STR:
        return bind_read_str(b, node, at);
    case BIND_KIND_GO_NS:
        return read_go_ns(b, node, at);
    case BIND_KIND_ENUM:
        return read_enum(b, f, node, at);
    case BIND_KIND_STRS:
        return bind_read_strs(b, node, at);
    case BIND_KIND_STR_MAP:
        return bind_read_str_map(b, node, at);
    case BIND_KIND_STR_LISTS:
        return read_str_lists(b, node, at);
    case BIND_KIND_SCALAR:
        return read_scalar(b, f->scalar, node, at);
    case BIND_KIND_SCALARS:
        return read_scalars(b, f, node, object);
    case BIND_KIND_TREE:
        return read_tree(b, f, node, at);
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

/* Records an unknown key, and suggests a similar known key if there is one. */
static void unknown_key(struct binding *b, const struct bind_type *type,
                        const struct yaml_node *key)
{
    if (b->ignores_unknown)
        return;

    struct spelling s = { .word = key->text, .edits_max = HINT_EDITS_MAX };
    if (b->errors.count < BIND_ERRORS_MAX)
        consider_fields(type, &s);

    if (s.best.n)
        bind_fail(b, key, "unknown key; did you mean %.*s?", STR_ARG(s.best));
    else
        bind_fail(b, key, "unknown key");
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

/* Decodes one pair of a mapping into the field with that key. */
static void read_pair(struct binding *b, const struct bind_type *type, const struct yaml_pair *pair,
                      struct seen *seen, void *object)
{
    size_t ordinal = 0;
    const struct bind *f = find_field(type, pair->key->text, &object, &ordinal);
    if (!f) {
        unknown_key(b, type, pair->key);
    } else if (seen_before(seen, ordinal, pair->group)) {
        bind_fail(b, pair->key, DUPLICATE_KEY);
    } else if (seen->times[ordinal] == REPEATS_MAX) {
        bind_fail(b, pair->key, "the key is merged more than %d times", REPEATS_MAX);
    } else {
        seen->times[ordinal]++;
        if (f->inactive)
            notice_add(b->notices, NOTICE_INACTIVE, pair->key->line, NULL, 0, "%s: %s", f->key,
                       f->inactive);
        read_field(b, f, pair->value, object);
    }
}

static void read_pairs(struct binding *b, const struct bind_type *type,
                       const struct yaml_node *node, void *object)
{
    if (node->kind != YAML_MAPPING) {
        bind_type_error(b, node, "a mapping");
        return;
    }

    struct seen seen = { 0 };
    for (size_t i = 0; i < node->n; i++) {
        struct bind_step step = { 0 };
        if (!read_key(b, node->pairs[i].key, &step.key))
            continue;
        enter(b, &step);
        read_pair(b, type, &node->pairs[i], &seen, object);
        leave(b);
    }
    map64_deinit(&seen.merged);
}

static void check_required(struct binding *b, const struct bind_type *type,
                           const struct yaml_node *node, const void *object)
{
    for (size_t i = 0; i < type->fields_count; i++) {
        const struct bind *f = &type->fields[i];
        if (f->kind == BIND_KIND_INLINE)
            check_required(b, f->type, node, bind_at_const(f, object));
        if (f->required && bind_field_is_zero(f, object))
            bind_fail(b, node, "%s", f->required);
    }
}

/* Checks an object whose keys were read without an error. The hook may rely on the required keys. */
static enum bind_result validate(struct binding *b, const struct bind_type *type,
                                 const struct yaml_node *node, void *object)
{
    const size_t errors_before = b->errors.total;
    check_required(b, type, node, object);

    struct err err = { 0 };
    if (b->errors.total == errors_before && type->check && !type->check(b, object, &err)) {
        const struct yaml_node position = { .line = err.line ? err.line : node->line };
        bind_fail(b, &position, "%s", err.text);
    }
    return result_since(b, errors_before);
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

    const size_t errors_before = b->errors.total;
    bool handled = false;
    if (type->parse_short && type->parse_short(b, node, object, &handled) != BIND_OK)
        return bind_mark_failed(b, object);
    if (!handled)
        read_pairs(b, type, node, object);

    /* The values of an earlier merge may already have left the object incomplete. */
    if (bind_failed(b, object))
        return BIND_FAIL;
    if (b->errors.total != errors_before || validate(b, type, node, object) != BIND_OK)
        return bind_mark_failed(b, object);
    return BIND_OK;
}

void bind_read_document(struct binding *b, const struct bind_type *type,
                        const struct yaml_node *root, void *object)
{
    b->failures = NULL;
    if (!root || bind_is_null(root))
        bind_defaults(b, type, object);
    else
        bind_read_object(b, type, root, object);
}

bool bind_document(struct binding *b, const struct bind_type *type, const struct yaml_node *root,
                   void *object, struct err *err)
{
    bind_read_document(b, type, root, object);
    return bind_errors_check(&b->errors, err);
}
