/* Caches selector results during one evaluation of a rule group. Implements the select cache as a
 * storage that wraps another one. A cache entry is a list of series with their decoded float
 * samples. All operations except selection are delegated. */
#include "rules/select_cache.h"

/* A cached series with its samples. */
struct cached_series {
    struct series base;
    struct cached_series *next;
    size_t n;
    struct cached_sample {
        int64_t t;
        double v;
    } v[];
};
struct rule_select_entry {
    struct rule_select_entry *next;
    uint64_t key;
    struct matchers matchers;
    struct querier *querier; /* Owns the label strings until the evaluation ends. */
    struct cached_series *first;
    bool dropped;
};
struct cached_set {
    struct series_set base;
    struct cached_series *next;
};
struct shared_querier {
    struct querier base;
    struct rule_select_cache *reads;
    struct querier *inner;
};

/* ---- Reading cached series ---- */

static bool cached_series_read(struct series *base, int64_t mint, int64_t maxt, struct columns *out,
                               struct err *err)
{
    const struct cached_series *s = container_of(base, struct cached_series, base);
    (void)err;
    columns_reserve(out, s->n);
    size_t n = out->n;
    for (const struct cached_sample *k = s->v; k < s->v + s->n && k->t <= maxt; k++) {
        out->t[n] = k->t;
        out->v[n] = k->v;
        n += k->t >= mint;
    }
    out->n = n;
    return true;
}

static bool cached_series_chunks(struct series *s, int64_t mint, int64_t maxt, chunk_visit *visit,
                                 void *arg, struct err *err)
{
    (void)s, (void)mint, (void)maxt, (void)visit, (void)arg;
    return err_set(err, ERR_UNAVAILABLE, "cached rule selections do not provide chunks");
}

static const struct series_ops kept_ops = { .read = cached_series_read,
                                            .chunks = cached_series_chunks };

static bool cached_set_next(struct series_set *base, struct series **s, struct err *err)
{
    struct cached_set *set = container_of(base, struct cached_set, base);
    (void)err;
    *s = set->next ? &set->next->base : NULL;
    set->next = set->next ? set->next->next : NULL;
    return true;
}
static const struct series_set_ops kept_set_ops = { .next = cached_set_next };

static void open_entry(struct querier *q, const struct rule_select_entry *read,
                       struct series_set **out)
{
    struct cached_set *set = ARENA_NEW(q->arena, struct cached_set);
    *set = (struct cached_set){ .base = { .ops = &kept_set_ops }, .next = read->first };
    *out = &set->base;
}

/* ---- Filling the cache ---- */

/* The time range of one selector. One querier serves all selectors of a query, and a storage only
 * has to return the range in each selector's hints. */
struct selector_range {
    int64_t mint, maxt;
};

static struct selector_range selected_range(const struct querier *q,
                                            const struct select_hints *hints)
{
    return hints && (hints->mint || hints->maxt)
               ? (struct selector_range){ hints->mint, hints->maxt }
               : (struct selector_range){ q->mint, q->maxt };
}

/* Reads a selection into a cache entry. Returns false if reading fails or the data cannot be cached
 * because it has histograms or start timestamps or is too large. The caller then queries the
 * underlying storage. */
static bool fill_entry(struct rule_select_cache *r, struct shared_querier *q,
                       const struct matchers *ms, const struct select_hints *hints,
                       struct rule_select_entry *read)
{
    struct columns c = { 0 };
    struct err ignored;
    struct series_set *set;
    struct series *s;
    struct cached_series **end = &read->first;
    const struct selector_range range = selected_range(&q->base, hints);

    if (!storage_querier(r->inner, &r->arena, q->base.mint, q->base.maxt, &read->querier, &ignored))
        return false;

    bool ok = querier_select(read->querier, ms, hints, &set, &ignored);
    if (ok)
        set->may_reuse = true;
    while (ok && (ok = series_set_next(set, &s, &ignored)) && s) {
        columns_reset(&c);
        ok = series_read(s, range.mint, range.maxt, &c, &ignored) && c.hn == 0 && !c.st &&
             r->arena.used_bytes + c.n * (sizeof *c.t + sizeof *c.v) < r->bytes_max;
        if (!ok || c.n == 0)
            continue;

        struct label *labels = arena_alloc_array(&r->arena, s->labels.n, sizeof *labels);
        for (size_t i = 0; i < s->labels.n; i++)
            labels[i] = s->labels.v[i];
        struct cached_series *kept = arena_alloc(&r->arena, sizeof *kept + c.n * sizeof *kept->v);
        *kept = (struct cached_series){ .base = { &kept_ops, { labels, s->labels.n } }, .n = c.n };
        for (size_t i = 0; i < c.n; i++)
            kept->v[i] = (struct cached_sample){ c.t[i], c.v[i] };
        *end = kept;
        end = &kept->next;
    }

    columns_deinit(&c);
    if (!ok)
        querier_close(read->querier);
    return ok;
}

/* Hashes the matchers and the time range relative to the evaluation timestamp. */
static uint64_t key_of(struct rule_select_cache *r, const struct querier *q,
                       const struct matchers *ms, const struct select_hints *hints)
{
    const struct selector_range range = selected_range(q, hints);
    buf_reset(&r->scratch);
    buf_i64(&r->scratch, r->at_ms - range.mint);
    buf_byte(&r->scratch, hints && hints->newest ? 'n' : ' ');
    buf_i64(&r->scratch, r->at_ms - range.maxt);
    matchers_write(&r->scratch, ms);
    return str_hash(buf_view(&r->scratch), 0);
}

static size_t count_of(const struct map64 *m, uint64_t key)
{
    return (size_t)(uintptr_t)map64_get(m, key);
}

static bool shared_select(struct querier *base, const struct matchers *ms,
                          const struct select_hints *hints, struct series_set **out,
                          struct err *err)
{
    struct shared_querier *q = container_of(base, struct shared_querier, base);
    struct rule_select_cache *r = q->reads;

    /* Bypass the cache for limited selections and for those with a step, for which a storage may
     * return aggregates specific to the function. */
    if (hints && (hints->limit || hints->step_ms))
        return querier_select(q->inner, ms, hints, out, err);

    uint64_t key = key_of(r, base, ms, hints);
    map64_put(&r->now, key, (void *)(uintptr_t)(count_of(&r->now, key) + 1));

    for (const struct rule_select_entry *read = r->first; read; read = read->next) {
        if (read->key != key || read->dropped || !matchers_eq(&read->matchers, ms))
            continue;
        r->served++;
        open_entry(base, read, out);
        return true;
    }

    /* Cache a selection only if the previous evaluation requested it more than once. */
    if (count_of(&r->before, key) < 2 || r->arena.used_bytes >= r->bytes_max)
        return querier_select(q->inner, ms, hints, out, err);
    struct rule_select_entry *read = ARENA_NEW(&r->arena, struct rule_select_entry);
    if (!fill_entry(r, q, ms, hints, read))
        return querier_select(q->inner, ms, hints, out, err);

    read->key = key;
    read->matchers = matchers_dup(ms);
    read->next = r->first;
    r->first = read;
    open_entry(base, read, out);
    return true;
}

/* ---- Delegated operations. Queries never need exemplars or metadata. ---- */

static struct querier *inner_of(struct querier *q)
{
    return container_of(q, struct shared_querier, base)->inner;
}
static bool shared_label_values(struct querier *q, struct str name, const struct matchers *ms,
                                size_t limit, struct strs *out, struct err *err)
{
    return querier_label_values(inner_of(q), name, ms, limit, out, err);
}
static bool shared_label_names(struct querier *q, const struct matchers *ms, size_t limit,
                               struct strs *out, struct err *err)
{
    return querier_label_names(inner_of(q), ms, limit, out, err);
}
static void shared_close(struct querier *q)
{
    querier_close(inner_of(q));
}
static const struct querier_ops querier_ops = {
    .select = shared_select,
    .label_values = shared_label_values,
    .label_names = shared_label_names,
    .close = shared_close,
};

static struct rule_select_cache *reads_of(struct storage *st)
{
    return container_of(st, struct rule_select_cache, storage);
}
static bool shared_querier(struct storage *st, struct arena *a, int64_t mint, int64_t maxt,
                           struct querier **out, struct err *err)
{
    struct shared_querier *q = ARENA_NEW(a, struct shared_querier);
    q->reads = reads_of(st);
    q->base = (struct querier){ .ops = &querier_ops, .arena = a, .mint = mint, .maxt = maxt };
    *out = &q->base;
    return storage_querier(q->reads->inner, a, mint, maxt, &q->inner, err);
}
static bool shared_appender(struct storage *st, const struct append_options *o, struct appender **a,
                            struct err *err)
{
    return storage_appender(reads_of(st)->inner, o, a, err);
}
static bool shared_start_time(struct storage *st, int64_t *t)
{
    return storage_start_time(reads_of(st)->inner, t);
}
static const struct storage_ops storage_ops = { .querier = shared_querier,
                                                .appender = shared_appender,
                                                .start_time = shared_start_time };

/* ---- Evaluations ---- */

void rule_select_cache_init(struct rule_select_cache *r)
{
    *r = (struct rule_select_cache){ .storage = { &storage_ops },
                                     .bytes_max = SELECT_CACHE_BYTES_MAX };
    arena_init_recycled(&r->arena, ARENA_NO_LIMIT);
}

void rule_select_cache_begin(struct rule_select_cache *r, struct storage *inner, int64_t at_ms)
{
    struct map64 before = r->before;
    ASSERT(!r->first); /* The previous evaluation must have ended. */
    r->before = r->now;
    r->now = before;
    map64_reset(&r->now);
    r->inner = inner;
    r->at_ms = at_ms;
}

void rule_select_cache_invalidate(struct rule_select_cache *r, struct str name)
{
    for (struct rule_select_entry *read = r->first; read; read = read->next) {
        bool selects = true;
        for (size_t i = 0; selects && i < read->matchers.n; i++)
            if (str_eq(read->matchers.v[i].name, STR("__name__")))
                selects = matcher_matches_value(&read->matchers.v[i], name);
        read->dropped = read->dropped || selects;
    }
}

void rule_select_cache_end(struct rule_select_cache *r)
{
    for (struct rule_select_entry *read = r->first; read; read = read->next) {
        querier_close(read->querier);
        matchers_free(&read->matchers);
    }
    r->first = NULL;
    arena_deinit(&r->arena); /* The arena can be used again after this. */
}

void rule_select_cache_deinit(struct rule_select_cache *r)
{
    rule_select_cache_end(r);
    map64_deinit(&r->before);
    map64_deinit(&r->now);
    buf_deinit(&r->scratch);
}
