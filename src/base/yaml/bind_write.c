/* The output side of the descriptor tables: tests for zero values, the YAML dump of an object, and
 * the traversal that documentation generators use. */
#include "base/yaml/bind.h"

#include "base/go_duration.h"
#include "base/mem.h"
#include "base/yaml/bind_int.h"

#include <stdlib.h>

#define WALK_DEPTH_MAX 24

static bool scalar_is_zero(const struct bind_scalar *scalar, const void *value)
{
    return scalar->is_zero ? scalar->is_zero(value) : ((const struct str *)value)->n == 0;
}

static void emit_scalar(struct yaml_emitter *emitter, const struct bind_scalar *scalar,
                        const void *value)
{
    if (scalar->emit)
        scalar->emit(emitter, value);
    else
        yaml_emit_str(emitter, *(const struct str *)value);
}

bool bind_field_is_zero(const struct bind *field, const void *object)
{
    const void *value = bind_at_const(field, object);
    switch (field->kind) {
    case BIND_KIND_BOOL:
        return !*(const bool *)value;
    case BIND_KIND_TRISTATE:
        return *(const enum tristate *)value == TRISTATE_ABSENT;
    case BIND_KIND_I64:
    case BIND_KIND_GO_NS:
        return *(const int64_t *)value == 0;
    case BIND_KIND_U64:
        return *(const uint64_t *)value == 0;
    case BIND_KIND_F64:
        return *(const double *)value == 0;
    case BIND_KIND_STR:
        return ((const struct str *)value)->n == 0;
    case BIND_KIND_ENUM:
        return *(const int *)value == 0;
    case BIND_KIND_STRS:
        return ((const struct str_list *)value)->n == 0;
    case BIND_KIND_STR_MAP:
        return ((const struct str_map *)value)->n == 0;
    case BIND_KIND_STR_LISTS:
        return ((const struct str_lists *)value)->n == 0;
    case BIND_KIND_SCALAR:
        return scalar_is_zero(field->scalar, value);
    case BIND_KIND_TREE: {
        const struct yaml_node *tree = bind_pointer_of(field, object);
        return !tree || (field->is_mapping && tree->n == 0);
    }
    case BIND_KIND_POINTER:
    case BIND_KIND_MAP:
        return bind_pointer_of(field, object) == NULL;
    case BIND_KIND_SCALARS:
        return bind_count_of(field, object) == 0;
    case BIND_KIND_LIST:
        /* An empty list replaces an inherited one, so it differs from an absent list. */
        return field->inherit ? bind_pointer_of(field, object) == NULL
                              : bind_count_of(field, object) == 0;
    case BIND_KIND_OBJECT:
    case BIND_KIND_INLINE:
        return bind_is_zero(field->type, value);
    case BIND_KIND_KINDS:
        break;
    }
    ASSERT(false);
    return true;
}

bool bind_is_zero(const struct bind_type *type, const void *object)
{
    for (size_t i = 0; i < type->fields_count; i++)
        if (!bind_field_is_zero(&type->fields[i], object))
            return false;
    return true;
}

static void emit_text(struct yaml_emitter *emitter, const struct bind *field, struct str s)
{
    if (field->secret && s.n == 0)
        yaml_emit_null(emitter);
    else
        yaml_emit_str(emitter, field->secret ? STR(BIND_SECRET_TEXT) : s);
}

static void emit_strs(struct yaml_emitter *emitter, const struct bind *field,
                      const struct str_list *list)
{
    yaml_emit_list(emitter, field->flow || list->n == 0);
    for (size_t i = 0; i < list->n; i++)
        emit_text(emitter, field, list->v[i]);
    yaml_emit_list_end(emitter);
}

/* Compares map entries of any type. Each starts with its key. */
static int entry_cmp(const void *a, const void *b)
{
    return yaml_key_cmp(*(const struct str *)a, *(const struct str *)b);
}

/* Returns a copy of the entries in natural key order. The caller frees it. */
static void *in_key_order(const void *entries, size_t n, size_t size)
{
    void *sorted = mem_dup(entries, n * size);
    qsort(sorted, n, size, entry_cmp);
    return sorted;
}

static void emit_str_map(struct yaml_emitter *emitter, const struct bind *field,
                         const struct str_map *map)
{
    struct str_pair *sorted = in_key_order(map->v, map->n, sizeof *sorted);
    yaml_emit_map(emitter);
    for (size_t i = 0; i < map->n; i++) {
        yaml_emit_str(emitter, sorted[i].key);
        emit_text(emitter, field, sorted[i].value);
    }
    yaml_emit_map_end(emitter);
    mem_free(sorted);
}

void bind_emit_str_map(struct yaml_emitter *emitter, const struct str_map *map)
{
    static const struct bind plain = { .kind = BIND_KIND_STR_MAP };
    emit_str_map(emitter, &plain, map);
}

static void emit_str_lists(struct yaml_emitter *emitter, const struct bind *field,
                           const struct str_lists *m)
{
    struct str_lists_entry *sorted = in_key_order(m->v, m->n, sizeof *sorted);
    yaml_emit_map(emitter);
    for (size_t i = 0; i < m->n; i++) {
        yaml_emit_str(emitter, sorted[i].key);
        emit_strs(emitter, field, &sorted[i].values);
    }
    yaml_emit_map_end(emitter);
    mem_free(sorted);
}

static void emit_entries(struct yaml_emitter *emitter, const struct bind *field, const void *object)
{
    size_t n = bind_count_of(field, object), size = field->type->size;
    char *sorted = in_key_order(bind_pointer_of(field, object), n, size);
    yaml_emit_map(emitter);
    for (size_t i = 0; i < n; i++) {
        const void *entry = sorted + i * size;
        yaml_emit_str(emitter, *(const struct str *)entry);
        bind_emit(emitter, field->type, entry);
    }
    yaml_emit_map_end(emitter);
    mem_free(sorted);
}

static void emit_elements(struct yaml_emitter *emitter, const struct bind *field,
                          const void *object)
{
    const char *elements = bind_pointer_of(field, object);
    size_t n = bind_count_of(field, object);
    yaml_emit_list(emitter, field->flow || n == 0);
    for (size_t i = 0; i < n; i++) {
        if (field->kind == BIND_KIND_SCALARS)
            emit_scalar(emitter, field->scalar, elements + i * field->scalar->size);
        else
            bind_emit(emitter, field->type, elements + i * field->type->size);
    }
    yaml_emit_list_end(emitter);
}

static void emit_go_ns(struct yaml_emitter *emitter, int64_t ns)
{
    struct buf b = { 0 };
    go_duration_write(&b, ns);
    yaml_emit_str(emitter, buf_view(&b));
    buf_deinit(&b);
}

static void emit_value(struct yaml_emitter *emitter, const struct bind *field, const void *object)
{
    const void *value = bind_at_const(field, object);
    switch (field->kind) {
    case BIND_KIND_BOOL:
        yaml_emit_bool(emitter, *(const bool *)value);
        return;
    case BIND_KIND_TRISTATE:
        yaml_emit_bool(emitter, *(const enum tristate *)value == TRISTATE_TRUE);
        return;
    case BIND_KIND_I64:
        yaml_emit_i64(emitter, *(const int64_t *)value);
        return;
    case BIND_KIND_U64:
        yaml_emit_u64(emitter, *(const uint64_t *)value);
        return;
    case BIND_KIND_F64:
        yaml_emit_f64(emitter, *(const double *)value);
        return;
    case BIND_KIND_STR:
        emit_text(emitter, field, *(const struct str *)value);
        return;
    case BIND_KIND_GO_NS:
        emit_go_ns(emitter, *(const int64_t *)value);
        return;
    case BIND_KIND_ENUM:
        yaml_emit_str(emitter, str_c(field->names[*(const int *)value]));
        return;
    case BIND_KIND_STRS:
        emit_strs(emitter, field, value);
        return;
    case BIND_KIND_STR_MAP:
        emit_str_map(emitter, field, value);
        return;
    case BIND_KIND_STR_LISTS:
        emit_str_lists(emitter, field, value);
        return;
    case BIND_KIND_SCALAR:
        if (field->secret && !scalar_is_zero(field->scalar, value))
            yaml_emit_str(emitter, STR(BIND_SECRET_TEXT));
        else
            emit_scalar(emitter, field->scalar, value);
        return;
    case BIND_KIND_TREE:
        yaml_emit_tree(emitter, bind_pointer_of(field, object));
        return;
    case BIND_KIND_OBJECT:
        bind_emit(emitter, field->type, value);
        return;
    case BIND_KIND_POINTER:
        bind_emit(emitter, field->type, bind_pointer_of(field, object));
        return;
    case BIND_KIND_SCALARS:
    case BIND_KIND_LIST:
        emit_elements(emitter, field, object);
        return;
    case BIND_KIND_MAP:
        emit_entries(emitter, field, object);
        return;
    case BIND_KIND_INLINE:
    case BIND_KIND_KINDS:
        break;
    }
    ASSERT(false);
}

/* Returns true for an unset field that is a pointer or interface upstream. Such a field is printed
 * as null if it is printed at all. */
static bool prints_as_null(const struct bind *field, const void *object)
{
    return (field->kind == BIND_KIND_TREE || field->kind == BIND_KIND_POINTER ||
            field->kind == BIND_KIND_TRISTATE) &&
           bind_field_is_zero(field, object);
}

static void emit_fields(struct yaml_emitter *emitter, const struct bind_type *type,
                        const void *object)
{
    for (size_t i = 0; i < type->fields_count; i++) {
        const struct bind *field = &type->fields[i];
        if (field->kind == BIND_KIND_INLINE) {
            emit_fields(emitter, field->type, bind_at_const(field, object));
            continue;
        }

        if (field->never || (!field->always && bind_field_is_zero(field, object)))
            continue;
        yaml_emit_str(emitter, str_c(field->key));
        if (prints_as_null(field, object))
            yaml_emit_null(emitter);
        else
            emit_value(emitter, field, object);
    }
}

void bind_emit(struct yaml_emitter *emitter, const struct bind_type *type, const void *object)
{
    if (type->emit_short && type->emit_short(emitter, object))
        return;
    yaml_emit_map(emitter);
    emit_fields(emitter, type, object);
    yaml_emit_map_end(emitter);
}

void bind_write(struct buf *out, const struct bind_type *type, const void *object)
{
    struct yaml_emitter *emitter = yaml_emitter_new(out);
    bind_emit(emitter, type, object);
    yaml_emit_finish(emitter);
    yaml_emitter_free(emitter);
}

/* ---- Traversal for documentation generators ---- */

struct walk {
    bind_visit *visit;
    void *arg;
    struct buf path;
    const struct bind_type *stack[WALK_DEPTH_MAX];
    size_t depth;
};

static void walk_type(struct walk *walk, const struct bind_type *type);

static void walk_field(struct walk *walk, const struct bind_type *type, const struct bind *field)
{
    if (field->kind == BIND_KIND_INLINE) {
        walk_type(walk, field->type);
        return;
    }

    size_t mark = walk->path.n;
    if (mark)
        buf_byte(&walk->path, '.');
    buf_c(&walk->path, field->key);

    walk->visit(walk->arg, buf_view(&walk->path), type, field);
    if (field->type)
        walk_type(walk, field->type);
    buf_truncate(&walk->path, mark);
}

static void walk_type(struct walk *walk, const struct bind_type *type)
{
    for (size_t i = 0; i < walk->depth; i++)
        if (walk->stack[i] == type)
            return;

    ASSERT(walk->depth < WALK_DEPTH_MAX);
    walk->stack[walk->depth++] = type;
    for (size_t i = 0; i < type->fields_count; i++)
        walk_field(walk, type, &type->fields[i]);
    walk->depth--;
}

void bind_walk(const struct bind_type *type, bind_visit *visit, void *arg)
{
    struct walk walk = { .visit = visit, .arg = arg };
    walk_type(&walk, type);
    buf_deinit(&walk.path);
}
