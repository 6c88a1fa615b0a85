#include "rules/select_cache.h"

/* A series with its samples, as they were read. */
struct kept_series {
    struct series base;
    struct kept_series *next;
    size_t n;
    struct kept_sample {
        int64_t t;
        double v;
    } v[];
};
struct shared_read {
    struct shared_read *next;
    uint64_t key;
    struct matchers matchers;
    struct querier *querier; /* open to the end of the turn: the labels are its own */
    struct kept_series *first;
    bool dropped;
};
struct kept_set {
    struct series_set base;
    struct kept_series *next;
};
struct shared_querier {
    struct querier base;
    struct shared_reads *reads;
    struct querier *inner;
};

/* ---- reading what is kept ---- */

static bool kept_read(struct series *base, int64_t mint, int64_t maxt, struct columns *out,
                      struct err *err)
{
    const struct kept_series *s = container_of(base, struct kept_series, base);
    (void)err;
    columns_reserve(out, s->n);
    size_t n = out->n;
    for (const struct kept_sample *k = s->v; k < s->v + s->n && k->t <= maxt; k++) {
        out->t[n] = k->t;
        out->v[n] = k->v;
        n += k->t >= mint;
    }
    out->n = n;
    return true;
}

static bool kept_chunks(struct series *s, int64_t mint, int64_t maxt, chunk_visit *visit, void *arg,
                        struct err *err)
{
    (void)s, (void)mint, (void)maxt, (void)visit, (void)arg;
    return err_set(err, ERR_UNAVAILABLE, "samples that rules share have no chunks");
}

static const struct series_ops kept_ops = { .read = kept_read, .chunks = kept_chunks };

static bool kept_next(struct series_set *base, struct series **s, struct err *err)
{
    struct kept_set *set = container_of(base, struct kept_set, base);
    (void)err;
    *s = set->next ? &set->next->base : NULL;
    set->next = set->next ? set->next->next : NULL;
    return true;
}
static const struct series_set_ops kept_set_ops = { .next = kept_next };

static void give(struct querier *q, const struct shared_read *read, struct series_set **out)
{
    struct kept_set *set = ARENA_NEW(q->arena, struct kept_set);
    *set = (struct kept_set){ .base = { .ops = &kept_set_ops }, .next = read->first };
    *out = &set->base;
}

/* ---- keeping ---- */

/* What a selector reads. One querier serves all selectors of a query, and a store need not give more than each one's hints name. */
struct part {
    int64_t mint, maxt;
};

static struct part part_of(const struct querier *q, const struct select_hints *hints)
{
    return hints && (hints->mint || hints->maxt) ? (struct part){ hints->mint, hints->maxt }
                                                 : (struct part){ q->mint, q->maxt };
}

/* False: these are not for keeping (histograms, start times, too many), or reading failed: they are read as ever. */
static bool keep_all(struct shared_reads *r, struct shared_querier *q, const struct matchers *ms,
                     const struct select_hints *hints, struct shared_read *read)
{
    struct columns c = { 0 };
    struct err ignored;
    struct series_set *set;
    struct series *s;
    struct kept_series **end = &read->first;
    const struct part part = part_of(&q->base, hints);
    if (!storage_querier(r->inner, &r->arena, q->base.mint, q->base.maxt, &read->querier, &ignored))
        return false;
    bool ok = querier_select(read->querier, ms, hints, &set, &ignored);
    while (ok && (ok = series_set_next(set, &s, &ignored)) && s) {
        columns_reset(&c);
        ok = series_read(s, part.mint, part.maxt, &c, &ignored) && c.hn == 0 && !c.st &&
             r->arena.used_bytes + c.n * (sizeof *c.t + sizeof *c.v) < SHARED_BYTES_MAX;
        if (!ok || c.n == 0)
            continue;
        struct kept_series *kept = arena_alloc(&r->arena, sizeof *kept + c.n * sizeof *kept->v);
        *kept = (struct kept_series){ .base = { &kept_ops, s->labels }, .n = c.n };
        for (size_t i = 0; i < c.n; i++)
            kept->v[i] = (struct kept_sample){ c.t[i], c.v[i] };
        *end = kept;
        end = &kept->next;
    }
    columns_deinit(&c);
    if (!ok)
        querier_close(read->querier);
    return ok;
}

static uint64_t key_of(struct shared_reads *r, const struct querier *q, const struct matchers *ms,
                       const struct select_hints *hints)
{
    const struct part part = part_of(q, hints);
    buf_reset(&r->scratch);
    buf_i64(&r->scratch, r->at_ms - part.mint);
    buf_byte(&r->scratch, hints && hints->newest ? 'n' : ' ');
    buf_i64(&r->scratch, r->at_ms - part.maxt);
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
    struct shared_reads *r = q->reads;
    if (hints &&
        (hints->limit ||
         hints->step_ms)) /* with a step, a store may give the aggregates that suit the function */
        return querier_select(q->inner, ms, hints, out, err);
    uint64_t key = key_of(r, base, ms, hints);
    map64_put(&r->now, key, (void *)(uintptr_t)(count_of(&r->now, key) + 1));
    for (const struct shared_read *read = r->first; read; read = read->next) {
        if (read->key != key || read->dropped || !matchers_eq(&read->matchers, ms))
            continue;
        r->served++;
        give(base, read, out);
        return true;
    }
    if (count_of(&r->before, key) < 2 || r->arena.used_bytes >= SHARED_BYTES_MAX)
        return querier_select(q->inner, ms, hints, out, err);
    struct shared_read *read = ARENA_NEW(&r->arena, struct shared_read);
    if (!keep_all(r, q, ms, hints, read))
        return querier_select(q->inner, ms, hints, out, err);
    read->key = key;
    read->matchers = matchers_dup(ms);
    read->next = r->first;
    r->first = read;
    give(base, read, out);
    return true;
}

/* ---- the rest is the other storage's; no query asks for exemplars or metadata ---- */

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

static struct shared_reads *reads_of(struct storage *st)
{
    return container_of(st, struct shared_reads, storage);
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

/* ---- turns ---- */

void shared_reads_init(struct shared_reads *r)
{
    *r = (struct shared_reads){ .storage = { &storage_ops } };
    arena_init_recycled(&r->arena, ARENA_NO_LIMIT);
}

void shared_reads_begin(struct shared_reads *r, struct storage *inner, int64_t at_ms)
{
    struct map64 before = r->before;
    ASSERT(!r->first); /* the turn before has ended */
    r->before = r->now;
    r->now = before;
    map64_reset(&r->now);
    r->inner = inner;
    r->at_ms = at_ms;
}

void shared_reads_wrote(struct shared_reads *r, struct str name)
{
    for (struct shared_read *read = r->first; read; read = read->next) {
        bool selects = true;
        for (size_t i = 0; selects && i < read->matchers.n; i++)
            if (str_eq(read->matchers.v[i].name, STR("__name__")))
                selects = matcher_matches_value(&read->matchers.v[i], name);
        read->dropped = read->dropped || selects;
    }
}

void shared_reads_end(struct shared_reads *r)
{
    for (struct shared_read *read = r->first; read; read = read->next) {
        querier_close(read->querier);
        matchers_free(&read->matchers);
    }
    r->first = NULL;
    arena_deinit(&r->arena); /* it stays usable */
}

void shared_reads_deinit(struct shared_reads *r)
{
    shared_reads_end(r);
    map64_deinit(&r->before);
    map64_deinit(&r->now);
    buf_deinit(&r->scratch);
}
