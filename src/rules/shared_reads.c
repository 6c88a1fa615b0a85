#include "rules/shared_reads.h"


/* A series with its samples, as they were read. */
struct kept_series {
    struct series base;
    const int64_t *t;
    const double *v;
    size_t n;
};
struct shared_read {
    struct shared_read *next;
    uint64_t key;
    struct matchers matchers;
    struct kept_series *v;
    size_t n, capacity;
    bool dropped;
};
struct kept_set {
    struct series_set base;
    const struct shared_read *read;
    size_t at;
};
struct shared_querier {
    struct querier base;
    struct shared_reads *reads;
    struct querier *inner;
};

/* ---- reading what is kept ---- */

static size_t first_from(const struct kept_series *s, int64_t t)
{
    size_t lo = 0, hi = s->n;
    while (lo < hi) {
        size_t mid = lo + (hi - lo) / 2;
        if (s->t[mid] < t)
            lo = mid + 1;
        else
            hi = mid;
    }
    return lo;
}

static bool kept_read(struct series *base, int64_t mint, int64_t maxt, struct columns *out, struct err *err)
{
    const struct kept_series *s = container_of(base, struct kept_series, base);
    size_t from = mint <= s->t[0] ? 0 : first_from(s, mint), to = maxt >= s->t[s->n - 1] ? s->n : first_from(s, maxt + 1);
    (void)err;
    if (to <= from)
        return true;
    columns_reserve(out, to - from);
    memcpy(out->t + out->n, s->t + from, (to - from) * sizeof *s->t);
    memcpy(out->v + out->n, s->v + from, (to - from) * sizeof *s->v);
    out->n += to - from;
    return true;
}

static bool kept_chunks(struct series *s, int64_t mint, int64_t maxt, chunk_visit *visit, void *arg, struct err *err)
{
    (void)s, (void)mint, (void)maxt, (void)visit, (void)arg;
    return err_set(err, ERR_UNAVAILABLE, "samples that rules share have no chunks");
}

static const struct series_ops kept_ops = { .read = kept_read, .chunks = kept_chunks };

static bool kept_next(struct series_set *base, struct series **s, struct err *err)
{
    struct kept_set *set = container_of(base, struct kept_set, base);
    (void)err;
    *s = set->at < set->read->n ? &set->read->v[set->at++].base : NULL;
    return true;
}
static const struct series_set_ops kept_set_ops = { .next = kept_next };

static void give(struct querier *q, const struct shared_read *read, struct series_set **out)
{
    struct kept_set *set = ARENA_NEW(q->arena, struct kept_set);
    *set = (struct kept_set){ .base = { &kept_set_ops }, .read = read };
    *out = &set->base;
}

/* ---- keeping ---- */

static struct kept_series *add_series(struct arena *a, struct shared_read *read)
{
    if (read->n == read->capacity) {
        size_t capacity = read->capacity * 2 + 16;
        struct kept_series *grown = arena_alloc_array(a, capacity, sizeof *grown);
        if (read->n)
            memcpy(grown, read->v, read->n * sizeof *grown);
        read->v = grown;
        read->capacity = capacity;
    }
    return &read->v[read->n++];
}

static struct str keep_text(struct arena *a, struct str text, struct str before, struct str its_copy)
{
    return text.p == before.p && text.n == before.n ? its_copy : arena_str(a, text);
}

/* Neighbours have most of their texts in common, and a store hands out the same bytes for them: those are copied once. */
static struct labels keep_labels(struct arena *a, struct labels ls, struct labels before, struct labels its_copy)
{
    if (ls.n != before.n)
        return labels_copy(a, ls);
    struct label *v = arena_alloc_array(a, ls.n, sizeof *v);
    for (size_t i = 0; i < ls.n; i++) {
        v[i].name = keep_text(a, ls.v[i].name, before.v[i].name, its_copy.v[i].name);
        v[i].value = keep_text(a, ls.v[i].value, before.v[i].value, its_copy.v[i].value);
    }
    return (struct labels){ v, ls.n };
}

/* False: these are not for keeping (histograms, start times, too many), or reading failed: they are read as ever. */
static bool keep_all(struct shared_reads *r, struct shared_querier *q, const struct matchers *ms, const struct select_hints *hints,
                     struct shared_read *read)
{
    struct columns c = { 0 };
    struct err ignored;
    struct series_set *set;
    struct series *s = NULL;
    struct labels before = { 0 }, copy = { 0 };
    bool ok = querier_select(q->inner, ms, hints, &set, &ignored);
    while (ok && (ok = series_set_next(set, &s, &ignored)) && s) {
        columns_reset(&c);
        ok = series_read(s, q->base.mint, q->base.maxt, &c, &ignored) && c.hn == 0 && !c.st &&
             r->arena.used_bytes + c.n * (sizeof *c.t + sizeof *c.v) < SHARED_BYTES_MAX;
        if (!ok || c.n == 0)
            continue;
        int64_t *t = arena_alloc_array(&r->arena, c.n, sizeof *t);
        double *v = arena_alloc_array(&r->arena, c.n, sizeof *v);
        memcpy(t, c.t, c.n * sizeof *t);
        memcpy(v, c.v, c.n * sizeof *v);
        copy = keep_labels(&r->arena, s->labels, before, copy);
        before = s->labels;
        *add_series(&r->arena, read) = (struct kept_series){ .base = { &kept_ops, copy }, .t = t, .v = v, .n = c.n };
    }
    columns_deinit(&c);
    return ok;
}

static uint64_t key_of(struct shared_reads *r, const struct querier *q, const struct matchers *ms, bool newest)
{
    buf_reset(&r->scratch);
    buf_i64(&r->scratch, r->at_ms - q->mint);
    buf_byte(&r->scratch, newest ? 'n' : ' ');
    buf_i64(&r->scratch, r->at_ms - q->maxt);
    matchers_write(&r->scratch, ms);
    return str_hash(buf_view(&r->scratch), 0) | 1;
}

static size_t count_of(const struct map64 *m, uint64_t key)
{
    return (size_t)(uintptr_t)map64_get(m, key);
}

static bool shared_select(struct querier *base, const struct matchers *ms, const struct select_hints *hints,
                          struct series_set **out, struct err *err)
{
    struct shared_querier *q = container_of(base, struct shared_querier, base);
    struct shared_reads *r = q->reads;
    if (hints && hints->limit)
        return querier_select(q->inner, ms, hints, out, err);
    uint64_t key = key_of(r, base, ms, hints && hints->newest);
    map64_put(&r->now, key, (void *)(uintptr_t)(count_of(&r->now, key) + 1));
    for (const struct shared_read *read = r->first; read; read = read->next) {
        if (read->key != key || read->dropped || !matchers_eq(&read->matchers, ms))
            continue;
        r->served++;
        give(base, read, out);
        return true;
    }
    if (count_of(&r->before, key) < 2)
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

/* ---- the rest is the other storage's ---- */

static struct querier *inner_of(struct querier *q)
{
    return container_of(q, struct shared_querier, base)->inner;
}
static bool shared_label_values(struct querier *q, struct str name, const struct matchers *ms, size_t limit, struct strs *out,
                                struct err *err)
{
    return querier_label_values(inner_of(q), name, ms, limit, out, err);
}
static bool shared_label_names(struct querier *q, const struct matchers *ms, size_t limit, struct strs *out, struct err *err)
{
    return querier_label_names(inner_of(q), ms, limit, out, err);
}
static bool shared_exemplars(struct querier *q, const struct matchers *sets, size_t sets_count, struct exemplar_series **out,
                             size_t *n, struct err *err)
{
    return querier_exemplars(inner_of(q), sets, sets_count, out, n, err);
}
static bool shared_metadata(struct querier *q, struct labels series, struct series_metadata *out)
{
    return querier_metadata(inner_of(q), series, out);
}
static void shared_close(struct querier *q)
{
    querier_close(inner_of(q));
}
static const struct querier_ops querier_ops = {
    .select = shared_select, .label_values = shared_label_values, .label_names = shared_label_names,
    .exemplars = shared_exemplars, .metadata = shared_metadata, .close = shared_close,
};

static struct shared_reads *reads_of(struct storage *st)
{
    return container_of(st, struct shared_reads, storage);
}
static bool shared_querier(struct storage *st, struct arena *a, int64_t mint, int64_t maxt, struct querier **out, struct err *err)
{
    struct shared_querier *q = ARENA_NEW(a, struct shared_querier);
    q->reads = reads_of(st);
    q->base = (struct querier){ .ops = &querier_ops, .arena = a, .mint = mint, .maxt = maxt };
    *out = &q->base;
    return storage_querier(q->reads->inner, a, mint, maxt, &q->inner, err);
}
static bool shared_appender(struct storage *st, const struct append_options *o, struct appender **a, struct err *err)
{
    return storage_appender(reads_of(st)->inner, o, a, err);
}
static bool shared_start_time(struct storage *st, int64_t *t)
{
    return storage_start_time(reads_of(st)->inner, t);
}
static const struct storage_ops storage_ops = { .querier = shared_querier, .appender = shared_appender,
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
    for (struct shared_read *read = r->first; read; read = read->next)
        matchers_free(&read->matchers);
    r->first = NULL;
    arena_deinit(&r->arena);
    arena_init_recycled(&r->arena, ARENA_NO_LIMIT);
}

void shared_reads_deinit(struct shared_reads *r)
{
    shared_reads_end(r);
    arena_deinit(&r->arena);
    map64_deinit(&r->before);
    map64_deinit(&r->now);
    buf_deinit(&r->scratch);
}
