/* Operations on columns and label sets. Arrays that can be large are allocated with eval_alloc(),
 * which enforces the memory limits. */
#include "promql/eval_int.h"

#include "base/mem.h"

struct column *column_new(struct eval *ev, size_t steps)
{
    struct column *column =
        eval_alloc(ev, sizeof *column + steps * (sizeof *column->v + sizeof *column->kind), 1);
    if (!column)
        return NULL;
    column->v = (double *)(column + 1);
    column->kind = (uint8_t *)(column->v + steps);
    return column;
}

void column_clear(struct column *column, size_t steps)
{
    /* An instant query clears one cell per series, for which a call of memset() would dominate the
     * cost. */
    if (steps == 1)
        column->kind[0] = CELL_NONE;
    else
        memset(column->kind, CELL_NONE, steps);
    column->drop_name = false;
    column->h = NULL;
}

size_t column_cells(const struct column *column, size_t steps)
{
    size_t cells = 0;
    for (size_t i = 0; i < steps; i++)
        if (column->kind[i] != CELL_NONE)
            cells++;
    return cells;
}

struct step_range column_extent(const struct column *column, size_t steps)
{
    /* A short-lived series leaves most cells empty, so they are skipped many at a time. */
    static const uint8_t empty[32] = { CELL_NONE };
    size_t begin = 0, end = steps;
    while (end - begin >= sizeof empty && memcmp(column->kind + begin, empty, sizeof empty) == 0)
        begin += sizeof empty;
    while (end - begin >= sizeof empty &&
           memcmp(column->kind + end - sizeof empty, empty, sizeof empty) == 0)
        end -= sizeof empty;

    while (begin < end && column->kind[begin] == CELL_NONE)
        begin++;
    while (begin < end && column->kind[end - 1] == CELL_NONE)
        end--;
    return (struct step_range){ begin, end };
}

size_t column_cost(const struct column *column, size_t steps)
{
    enum { TIMESTAMP_BYTES = 8, FLOAT_SAMPLE_BYTES = 16 };
    size_t cost = 0;
    if (!column->h)
        return column_cells(column, steps);
    for (size_t i = 0; i < steps; i++) {
        if (column->kind[i] == CELL_FLOAT)
            cost++;
        else if (column->kind[i] == CELL_HISTOGRAM)
            cost += (float_histogram_size(column->h[i]) + TIMESTAMP_BYTES) / FLOAT_SAMPLE_BYTES;
    }
    return cost;
}

bool column_set_histogram(struct eval *ev, struct column *column, size_t steps, size_t i,
                          const struct float_histogram *h)
{
    if (!column->h) {
        if (!column->h_buffer) {
            column->h_buffer = eval_alloc(ev, steps, sizeof *column->h);
            if (!column->h_buffer)
                return false;
        }
        column->h = column->h_buffer;
    }
    column->kind[i] = CELL_HISTOGRAM;
    column->h[i] = h;
    return true;
}

struct column *column_copy(struct eval *ev, const struct column *column, size_t steps)
{
    struct column *copy = column_new(ev, steps);
    if (!copy)
        return NULL;

    copy->labels = eval_labels_copy_array(ev, column->labels);
    copy->drop_name = column->drop_name;
    memcpy(copy->kind, column->kind, steps * sizeof *copy->kind);
    memcpy(copy->v, column->v, steps * sizeof *copy->v);
    if (!column->h)
        return copy;
    copy->h = eval_alloc(ev, steps, sizeof *copy->h);
    if (!copy->h)
        return NULL;

    /* Consecutive steps often select the same sample, which is copied only once. */
    const size_t used_before = ev->arena->used_bytes;
    for (size_t i = 0; i < steps; i++) {
        if (column->kind[i] != CELL_HISTOGRAM)
            continue;
        const bool repeats =
            i > 0 && column->kind[i - 1] == CELL_HISTOGRAM && column->h[i - 1] == column->h[i];
        copy->h[i] = repeats ? copy->h[i - 1] : eval_clone_histogram(ev->arena, column->h[i]);
    }
    return slice_count_bytes(ev, ev->arena->used_bytes - used_before) ? copy : NULL;
}

bool eval_vector_add(struct eval *ev, struct vector *vec, struct column *column)
{
    if (!column)
        return false;
    vec->v = eval_grow(ev, vec->v, vec->n, &vec->capacity, sizeof(struct column *));
    if (!vec->v)
        return false;
    vec->v[vec->n++] = column;
    return true;
}

bool eval_vector_count(struct eval *ev, size_t steps, const struct vector *vec)
{
    for (size_t k = 0; k < vec->n; k++)
        if (!eval_count(ev, column_cost(vec->v[k], steps)))
            return false;
    return true;
}

/* ---- Label sets ---- */

/* Appends the name and value, each followed by 0xff, which cannot occur in UTF-8. */
static void append_label_key(struct buf *b, struct label l)
{
    size_t n = l.name.n + l.value.n + 2;
    buf_reserve(b, n);
    char *p = b->p + b->n;
    memcpy(p, l.name.p, l.name.n);
    p[l.name.n] = '\xff';
    memcpy(p + l.name.n + 1, l.value.p, l.value.n);
    p[n - 1] = '\xff';
    p[n] = 0;
    b->n += n;
}

struct str eval_labels_key(struct eval *ev, struct labels ls)
{
    size_t n = 0;
    for (size_t i = 0; i < ls.n; i++)
        n += ls.v[i].name.n + ls.v[i].value.n + 2;

    char *p = arena_alloc(ev->arena, n + 1);
    char *at = p;
    for (size_t i = 0; i < ls.n; i++) {
        memcpy(at, ls.v[i].name.p, ls.v[i].name.n);
        at += ls.v[i].name.n;
        *at++ = '\xff';
        memcpy(at, ls.v[i].value.p, ls.v[i].value.n);
        at += ls.v[i].value.n;
        *at++ = '\xff';
    }
    return str_of(p, n);
}

bool eval_is_name_type_or_unit(struct str name)
{
    return name.n > 4 && name.p[0] == '_' && name.p[1] == '_' &&
           (str_eq(name, STR("__name__")) || str_eq(name, STR("__type__")) ||
            str_eq(name, STR("__unit__")));
}

struct labels eval_labels_without_name(struct eval *ev, struct labels ls)
{
    size_t removed_count = 0, removed_at = 0;

    /* Labels are sorted, so the search can stop after the names that begin with an underscore. */
    for (size_t i = 0; i < ls.n && (ls.v[i].name.n == 0 || (uint8_t)ls.v[i].name.p[0] <= '_');
         i++) {
        if (eval_is_name_type_or_unit(ls.v[i].name)) {
            removed_count++;
            removed_at = i;
        }
    }

    if (removed_count == 0)
        return ls;
    /* Usually only the first label is removed, which needs no copy. */
    if (removed_count == 1 && removed_at == 0)
        return (struct labels){ ls.v + 1, ls.n - 1 };

    struct label *v = arena_alloc_array(eval_scratch(ev), ls.n - removed_count + 1, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < ls.n; i++)
        if (!eval_is_name_type_or_unit(ls.v[i].name))
            v[n++] = ls.v[i];
    return (struct labels){ v, n };
}

struct labels eval_labels_set(struct eval *ev, struct labels ls, struct str name, struct str value)
{
    size_t at = 0;
    while (at < ls.n && str_cmp(ls.v[at].name, name) < 0)
        at++;
    bool exists = at < ls.n && str_eq(ls.v[at].name, name);
    if (!exists && value.n == 0)
        return ls;

    size_t n = ls.n - (exists ? 1 : 0) + (value.n ? 1 : 0);
    struct label *v = arena_alloc_array(eval_scratch(ev), n + 1, sizeof *v);
    if (at)
        memcpy(v, ls.v, at * sizeof *v);
    size_t k = at;
    if (value.n)
        v[k++] = (struct label){ name, value };
    size_t from = at + (exists ? 1 : 0);
    if (from < ls.n)
        memcpy(v + k, ls.v + from, (ls.n - from) * sizeof *v);
    return (struct labels){ v, n };
}

struct labels eval_labels_copy_array(struct eval *ev, struct labels ls)
{
    struct label *v = arena_alloc_array(ev->arena, ls.n, sizeof *v);
    if (ls.n)
        memcpy(v, ls.v, ls.n * sizeof *v);
    return (struct labels){ v, ls.n };
}

struct labels eval_labels_drop(struct eval *ev, struct labels ls, struct str name)
{
    return eval_labels_set(ev, ls, name, STR_EMPTY);
}

bool eval_label_is_projected(struct str name, const struct str_list *names, bool keep)
{
    for (size_t k = 0; k < names->n; k++)
        if (str_eq(names->v[k], name))
            return keep;
    return !keep && !eval_is_name_type_or_unit(name);
}

struct labels eval_labels_project(struct eval *ev, struct labels ls, const struct str_list *names,
                                  bool keep)
{
    struct label *v = arena_alloc_array(eval_scratch(ev), ls.n + 1, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < ls.n; i++)
        if (eval_label_is_projected(ls.v[i].name, names, keep))
            v[n++] = ls.v[i];
    return (struct labels){ v, n };
}

struct str eval_projected_key(struct buf *b, struct labels ls, const struct str_list *names,
                              bool keep)
{
    buf_reset(b);
    for (size_t i = 0; i < ls.n; i++)
        if (eval_label_is_projected(ls.v[i].name, names, keep))
            append_label_key(b, ls.v[i]);
    return buf_view(b);
}

void column_drop_name(struct eval *ev, struct column *column)
{
    if (ev->delays_name_removal)
        column->drop_name = true;
    else
        column->labels = eval_labels_without_name(ev, column->labels);
}

/* ---- Columns with equal labels ---- */

static inline bool same_address(struct str a, struct str b)
{
    return a.p == b.p && a.n == b.n;
}

/* Combines a hash with those of the label values. They are hashed independently, so that the CPU
 * can overlap their cache misses. */
static uint64_t hash_values(uint64_t hash, struct labels ls)
{
    for (size_t i = 0; i < ls.n; i++)
        hash = hash * 31 + str_hash(ls.v[i].value, i);
    return hash;
}

static struct label_entry *find_entry(struct eval *ev, struct label_index *index, uint64_t hash,
                                      struct labels ls, const void *scope, bool add)
{
    struct label_entry *first = map64_get(&index->by_hash, hash);
    for (struct label_entry *e = first; e; e = e->next)
        if (e->scope == scope && labels_eq(e->labels, ls))
            return e;
    if (!add)
        return NULL;

    struct label_entry *added = ARENA_NEW(ev->arena, struct label_entry);
    *added = (struct label_entry){ .labels = ls, .scope = scope, .next = first };
    map64_put(&index->by_hash, hash, added);
    return added;
}

struct label_entry *label_index_get(struct eval *ev, struct label_index *index, struct labels ls,
                                    const void *scope)
{
    uint64_t hash = (uintptr_t)scope;
    for (size_t i = 0; i < ls.n; i++)
        hash = str_hash(ls.v[i].name, hash);
    return find_entry(ev, index, hash_values(hash, ls), ls, scope, /*add=*/true);
}

/* Remembers the label names of ls, and which of them the filter keeps. */
static void filter_learn_names(struct eval *ev, struct label_filter *filter, struct labels ls)
{
    if (ls.n > filter->capacity) {
        filter->capacity = mem_grow(filter->capacity, ls.n);
        filter->names = arena_alloc_array(ev->arena, filter->capacity, sizeof *filter->names);
        filter->kept = arena_alloc_array(ev->arena, filter->capacity, sizeof *filter->kept);
        filter->out = arena_alloc_array(ev->arena, filter->capacity, sizeof *filter->out);
    }

    filter->names_count = ls.n;
    filter->kept_count = 0;
    filter->kept_hash = 0;
    for (size_t i = 0; i < ls.n; i++) {
        filter->names[i] = ls.v[i].name;
        if (!filter->keeps(filter->arg, ls.v[i].name))
            continue;
        filter->kept[filter->kept_count++] = i;
        filter->kept_hash = str_hash(ls.v[i].name, filter->kept_hash);
    }
}

struct labels label_filter_apply(struct eval *ev, struct label_filter *filter, struct labels ls)
{
    bool same_names = ls.n == filter->names_count;
    for (size_t i = 0; same_names && i < ls.n; i++)
        same_names = same_address(ls.v[i].name, filter->names[i]);
    if (!same_names)
        filter_learn_names(ev, filter, ls);

    for (size_t i = 0; i < filter->kept_count; i++)
        filter->out[i] = ls.v[filter->kept[i]];
    return (struct labels){ filter->out, filter->kept_count };
}

struct label_entry *label_filter_lookup(struct eval *ev, struct label_filter *filter,
                                        struct label_index *index, struct labels ls, bool add)
{
    const struct labels kept = label_filter_apply(ev, filter, ls);
    struct label_entry *entry =
        find_entry(ev, index, hash_values(filter->kept_hash, kept), kept, NULL, add);
    /* A new entry still borrows the filter's array, which the next lookup overwrites. */
    if (entry && entry->labels.v == filter->out)
        entry->labels = eval_labels_copy_array(ev, kept);
    return entry;
}

void label_index_deinit(struct label_index *index)
{
    map64_deinit(&index->by_hash);
}

bool eval_collision(struct eval *ev)
{
    return eval_fail(ev, "vector cannot contain metrics with the same labelset");
}

bool eval_vector_merge(struct eval *ev, size_t steps, struct vector *vec)
{
    struct map seen = { 0 };
    size_t kept = 0;
    bool ok = true;
    for (size_t k = 0; k < vec->n && ok; k++) {
        struct column *column = vec->v[k], *first;
        ok = eval_poll(ev);
        if (!ok)
            break;

        struct str key = eval_labels_key(ev, column->labels);
        first = map_get(&seen, key);
        if (!first) {
            map_put(&seen, key, column);
            vec->v[kept++] = column;
            continue;
        }

        for (size_t i = 0; i < steps && ok; i++) {
            if (column->kind[i] == CELL_NONE)
                continue;
            if (first->kind[i] != CELL_NONE)
                ok = eval_collision(ev);
            else if (column->kind[i] == CELL_HISTOGRAM)
                ok = column_set_histogram(ev, first, steps, i, column->h[i]);
            else
                column_set(first, i, column->v[i]);
        }
    }

    map_deinit(&seen);
    vec->n = kept;
    return ok;
}

bool uniqueness_check(struct eval *ev, struct uniqueness *unique, const struct column *column,
                      size_t steps)
{
    if (!unique->may_collide)
        return true;

    /* For each label set, `seen` records the steps at which earlier columns had a sample. */
    struct str key = eval_labels_key(ev, column->labels);
    uint8_t *cells = map_get(&unique->seen, key);
    if (!cells) {
        cells = eval_alloc(ev, steps, 1);
        if (!cells)
            return false;
        memcpy(cells, column->kind, steps);
        map_put(&unique->seen, key, cells);
        return true;
    }

    for (size_t i = 0; i < steps; i++) {
        if (column->kind[i] == CELL_NONE)
            continue;
        if (cells[i] != CELL_NONE)
            return eval_collision(ev);
        cells[i] = column->kind[i];
    }
    return true;
}

void uniqueness_deinit(struct uniqueness *unique)
{
    map_deinit(&unique->seen);
}
