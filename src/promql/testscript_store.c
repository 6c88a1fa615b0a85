/* The in-memory storage of the test script runner. Series are kept in an array that is sorted on
 * demand.
 *
 * Each appended histogram gets the counter reset hint that the TSDB would return. A gauge stays a
 * gauge. The first histogram of a run without resets is `unknown`, and the others are `not_reset`.
 */
#include "promql/testscript_int.h"

#include "base/map.h"
#include "base/mem.h"
#include "model/storage/memory.h"

#include <stdlib.h>

struct script_series {
    struct labels labels;
    struct columns c;
    int64_t *st, *hst;
    size_t st_capacity, hst_capacity;
    int64_t last_t;
    bool any, last_is_run; /* last_is_run: the last sample can start or extend a run. */
    bool has_starts;
};

struct script_store {
    struct storage base;
    struct arena arena;
    struct map by_key;
    struct script_series **v;
    size_t n, capacity;
    bool sorted;
};

struct script_view { /* A series as a querier returns it. */
    struct series base;
    struct script_series *s;
};

struct script_set {
    struct series_set base;
    struct script_view *v;
    size_t n, at;
};

struct script_querier {
    struct querier base;
    struct script_store *st;
};

struct script_series *script_store_series(struct script_store *st, struct labels ls)
{
    struct buf b = { 0 };
    labels_write_prometheus(&b, ls);
    struct str key = arena_str_take(&st->arena, &b);
    struct script_series *s = map_get(&st->by_key, key);
    if (s)
        return s;

    s = ARENA_NEW(&st->arena, struct script_series);
    s->labels = labels_copy(&st->arena, ls);
    map_put(&st->by_key, key, s);
    MEM_RESERVE(st->v, st->capacity, st->n + 1);
    st->v[st->n++] = s;
    st->sorted = false;
    return s;
}

static void push_start(int64_t **v, size_t *capacity, size_t n, int64_t start)
{
    MEM_RESERVE(*v, *capacity, n);
    (*v)[n - 1] = start;
}

bool script_series_add(struct script_store *st, struct script_series *s, int64_t t, double v,
                       const struct float_histogram *h, int64_t start, struct err *err)
{
    if (s->any && t <= s->last_t)
        return err_set(err, ERR_INVALID, "out of order sample");

    s->any = true;
    s->last_t = t;
    s->has_starts |= start != 0;
    if (!h) {
        columns_push(&s->c, t, v);
        push_start(&s->st, &s->st_capacity, s->c.n, start);
        s->last_is_run = false;
        return true;
    }

    struct arena *a = columns_arena(&s->c);
    struct float_histogram *copy = ARENA_NEW(a, struct float_histogram);
    float_histogram_copy(a, h, copy);
    copy->hint = stored_histogram_hint(&st->arena, h, s->last_is_run ? s->c.h[s->c.hn - 1] : NULL);
    columns_push_histogram(&s->c, t, copy);
    push_start(&s->hst, &s->hst_capacity, s->c.hn, start);
    s->last_is_run = copy->hint != RESET_GAUGE && !is_stale_nan(h->sum);
    return true;
}

/* ---- Storage interface ---- */

static bool view_read(struct series *base, int64_t mint, int64_t maxt, struct columns *out,
                      struct err *err)
{
    (void)err;
    struct script_series *s = container_of(base, struct script_view, base)->s;
    size_t n0 = out->n, h0 = out->hn;
    int64_t *st = NULL, *hst = NULL;
    if (s->has_starts) {
        st = arena_alloc_array(columns_arena(out), n0 + s->c.n + 1, sizeof *st);
        hst = arena_alloc_array(columns_arena(out), h0 + s->c.hn + 1, sizeof *hst);
    }

    for (size_t i = 0; i < s->c.n; i++) {
        if (s->c.t[i] < mint || s->c.t[i] > maxt)
            continue;
        if (st)
            st[out->n] = s->st[i];
        columns_push(out, s->c.t[i], s->c.v[i]);
    }

    for (size_t i = 0; i < s->c.hn; i++) {
        if (s->c.ht[i] < mint || s->c.ht[i] > maxt)
            continue;
        if (hst)
            hst[out->hn] = s->hst[i];
        columns_push_histogram(out, s->c.ht[i], s->c.h[i]);
    }

    out->st = st;
    out->hst = hst;
    return true;
}

static bool view_chunks(struct series *s, int64_t mint, int64_t maxt, chunk_visit *visit, void *arg,
                        struct err *err)
{
    (void)s;
    (void)mint;
    (void)maxt;
    (void)visit;
    (void)arg;
    return err_set(err, ERR_UNAVAILABLE, "a test script's store has no chunks");
}
static const struct series_ops view_ops = { view_read, view_chunks };

static bool set_next(struct series_set *base, struct series **s, struct err *err)
{
    (void)err;
    struct script_set *set = container_of(base, struct script_set, base);
    *s = set->at < set->n ? &set->v[set->at++].base : NULL;
    return true;
}
static const struct series_set_ops set_ops = { set_next };

static int series_order(const void *a, const void *b)
{
    const struct script_series *const *x = a, *const *y = b;
    return labels_cmp_prometheus((*x)->labels, (*y)->labels);
}

static bool q_select(struct querier *base, const struct matchers *ms,
                     const struct select_hints *hints, struct series_set **out, struct err *err)
{
    (void)hints;
    (void)err;
    struct script_store *st = container_of(base, struct script_querier, base)->st;
    if (!st->sorted && st->n)
        qsort(st->v, st->n, sizeof(struct script_series *), series_order);
    st->sorted = true;

    struct script_set *set = ARENA_NEW(base->arena, struct script_set);
    set->base.ops = &set_ops;
    set->v = arena_alloc_array(base->arena, st->n + 1, sizeof *set->v);
    for (size_t i = 0; i < st->n; i++)
        if (matchers_match(ms, st->v[i]->labels))
            set->v[set->n++] =
                (struct script_view){ .base = { &view_ops, st->v[i]->labels }, .s = st->v[i] };
    *out = &set->base;
    return true;
}

static bool q_values(struct querier *q, struct str name, const struct matchers *ms, size_t limit,
                     struct strs *out, struct err *err)
{
    (void)q;
    (void)name;
    (void)ms;
    (void)limit;
    (void)err;
    *out = (struct strs){ 0 };
    return true;
}

static bool q_names(struct querier *q, const struct matchers *ms, size_t limit, struct strs *out,
                    struct err *err)
{
    return q_values(q, STR_EMPTY, ms, limit, out, err);
}

static void q_close(struct querier *q)
{
    (void)q;
}

static const struct querier_ops q_ops = {
    .select = q_select, .label_values = q_values, .label_names = q_names, .close = q_close
};

static bool store_querier(struct storage *base, struct arena *a, int64_t mint, int64_t maxt,
                          struct querier **out, struct err *err)
{
    (void)err;
    struct script_querier *q = ARENA_NEW(a, struct script_querier);
    q->base = (struct querier){ .ops = &q_ops, .arena = a, .mint = mint, .maxt = maxt };
    q->st = container_of(base, struct script_store, base);
    *out = &q->base;
    return true;
}

static bool store_appender(struct storage *st, const struct append_options *o, struct appender **a,
                           struct err *err)
{
    (void)st;
    (void)o;
    (void)a;
    return err_set(err, ERR_UNAVAILABLE,
                   "a test script's store accepts samples only from its script");
}

static bool store_start(struct storage *st, int64_t *t)
{
    (void)st;
    (void)t;
    return false;
}

static const struct storage_ops store_ops = { .querier = store_querier,
                                              .appender = store_appender,
                                              .start_time = store_start };

struct script_store *script_store_new(void)
{
    struct script_store *st = MEM_NEW(struct script_store);
    st->base.ops = &store_ops;
    arena_init(&st->arena, ARENA_NO_LIMIT);
    return st;
}

void script_store_free(struct script_store *st)
{
    if (!st)
        return;
    for (size_t i = 0; i < st->n; i++) {
        columns_deinit(&st->v[i]->c);
        mem_free(st->v[i]->st);
        mem_free(st->v[i]->hst);
    }
    mem_free(st->v);
    map_deinit(&st->by_key);
    arena_deinit(&st->arena);
    mem_free(st);
}

struct storage *script_store_storage(struct script_store *st)
{
    return &st->base;
}
