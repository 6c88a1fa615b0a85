/* Lets queries and rules read the blocks in the object storage bucket. Each select opens the blocks
 * that it needs, because only its hints determine the acceptable resolution. The blocks are closed
 * with the querier.
 *
 * Counters in downsampled blocks are read from the max aggregate. Its values continue into the
 * local samples, whereas the counter aggregate, which accumulates across resets, would not. */
#include "server/prometheus/bucket_storage.h"

#include "base/mem.h"
#include "longterm/block/thanos_meta.h"
#include "longterm/querier/dedup.h"
#include "model/storage/merge.h"

/* A shorter gap between two local blocks does not indicate a missing block. */
#define GAP_MIN_MS (30 * INT64_C(60000))

struct bucket_storage {
    struct storage base;
    struct tsdb *db;
    struct storage *local;
    struct store_source bucket;
    struct reload *reload;
};

struct opened { /* A list of the block queriers to close. */
    struct opened *next;
    struct querier *querier;
};
struct bucket_querier {
    struct querier base;
    struct bucket_storage *from;
    struct labels external;
    struct opened *opened;
};

/* ---- series: decoding chunks of any resolution ---- */

struct bucket_series_view {
    struct series base;
    struct series *inner;
    const struct bucket_series_set *set;
};
struct bucket_series_set {
    struct series_set base;
    struct series_set *inner;
    struct bucket_series_view current; /* Holds the series if the caller allows reuse. */

    /* Limits the time range, because chunks may extend into the range of local storage. */
    struct querier *q;
    enum view_aggregate aggregate;

    /* Repeat hourly points, because an instant selector looks back only a few minutes. */
    bool spreads;
};
struct gathering {
    struct store_chunk *v;
    size_t n, capacity;
    struct arena arena;
};

static bool gather(void *arg, const struct encoded_chunk *e, struct err *err)
{
    struct gathering *g = arg;
    struct store_chunk c = { .mint = e->mint, .maxt = e->maxt };
    struct aggr_chunk aggr = { 0 };
    if (e->encoding != CHUNK_AGGR)
        c.parts[STORE_RAW] = (struct aggr_part){ e->encoding, arena_str(&g->arena, e->bytes) };
    else if (!aggr_chunk_decode(arena_str(&g->arena, e->bytes), &aggr, err))
        return false;
    for (size_t i = 0; i < AGGREGATES && e->encoding == CHUNK_AGGR; i++)
        c.parts[1 + i] = aggr.parts[i];

    MEM_RESERVE(g->v, g->capacity, g->n + 1);
    g->v[g->n++] = c;
    return true;
}

static int64_t spread_from(const int64_t *times, size_t i, int64_t mint)
{
    int64_t t = times[i] - times[i] % RESOLUTION_1H / RESOLUTION_5M * RESOLUTION_5M;
    while (t < mint || (i && t <= times[i - 1]))
        t += RESOLUTION_5M;
    return t;
}

/* Reads hourly points and repeats each one every five minutes of the hour that it ends. */
static bool read_spread(struct view_series v, struct columns *out, struct err *err)
{
    struct columns hours = { 0 };
    const int64_t maxt = v.maxt;
    v.maxt = INT64_MAX - RESOLUTION_5M;
    const bool ok = view_series_read(&v, v.mint, v.maxt, &hours, err);

    for (size_t i = 0; ok && i < hours.n; i++)
        for (int64_t t = spread_from(hours.t, i, v.mint); t <= hours.t[i] && t <= maxt;
             t += RESOLUTION_5M)
            columns_push(out, t, hours.v[i]);
    for (size_t i = 0; ok && i < hours.hn; i++) {
        for (int64_t t = spread_from(hours.ht, i, v.mint); t <= hours.ht[i] && t <= maxt;
             t += RESOLUTION_5M) {
            struct float_histogram *h = ARENA_NEW(columns_arena(out), struct float_histogram);
            float_histogram_copy(columns_arena(out), hours.h[i], h);
            columns_push_histogram(out, t, h);
        }
    }

    columns_deinit(&hours);
    return ok;
}

static bool bucket_series_read(struct series *base, int64_t mint, int64_t maxt, struct columns *out,
                               struct err *err)
{
    const struct bucket_series_view *s = container_of(base, struct bucket_series_view, base);
    const struct querier *q = s->set->q;
    struct gathering g = { 0 };
    mint = mint > q->mint ? mint : q->mint;
    maxt = maxt < q->maxt ? maxt : q->maxt;

    arena_init(&g.arena, ARENA_NO_LIMIT);
    bool ok = series_chunks(s->inner, mint, maxt, gather, &g, err);
    const struct view_series v = { .chunks = g.v,
                                   .chunks_count = g.n,
                                   .aggregate = s->set->aggregate,
                                   .mint = mint,
                                   .maxt = maxt };
    ok = ok && (g.n == 0 || (s->set->spreads ? read_spread(v, out, err)
                                             : view_series_read(&v, mint, maxt, out, err)));

    mem_free(g.v);
    arena_deinit(&g.arena);
    return ok;
}

static bool bucket_series_chunks(struct series *base, int64_t mint, int64_t maxt,
                                 chunk_visit *visit, void *arg, struct err *err)
{
    return series_chunks(container_of(base, struct bucket_series_view, base)->inner, mint, maxt,
                         visit, arg, err);
}
static const struct series_ops series_ops = { .read = bucket_series_read,
                                              .chunks = bucket_series_chunks };

static bool bucket_set_next(struct series_set *base, struct series **out, struct err *err)
{
    struct bucket_series_set *set = container_of(base, struct bucket_series_set, base);
    struct series *inner;
    *out = NULL;

    set->inner->may_reuse = base->may_reuse;
    if (!series_set_next(set->inner, &inner, err))
        return false;
    if (!inner)
        return true;

    struct bucket_series_view *s =
        base->may_reuse ? &set->current : ARENA_NEW(set->q->arena, struct bucket_series_view);
    *s = (struct bucket_series_view){ .base = { &series_ops, inner->labels },
                                      .inner = inner,
                                      .set = set };
    *out = &s->base;
    return true;
}
static const struct series_set_ops set_ops = { .next = bucket_set_next };

/* ---- blocks ---- */

static struct bucket_querier *querier_of(struct querier *q)
{
    return container_of(q, struct bucket_querier, base);
}

/* Returns whether every label of a block is an external label of this server. A subset suffices,
 * because merged blocks of an HA pair lack the replica label. */
static bool is_own(struct labels block, struct labels external)
{
    for (size_t i = 0; i < block.n; i++)
        if (!str_eq(labels_get(external, block.v[i].name), block.v[i].value))
            return false;
    return true;
}

static bool open_blocks(struct bucket_querier *q, enum store_method kind, int64_t resolution_ms,
                        struct store_part **v, size_t *n, struct err *err)
{
    struct store_request r = { .kind = kind,
                               .mint = q->base.mint,
                               .maxt = q->base.maxt,
                               .resolution_ms = resolution_ms,
                               .abort = true };
    struct strs warnings = { 0 };
    size_t all = 0;
    *n = 0;

    /* The matchers avoid opening other servers' blocks, of which there may be very many. */
    r.matchers.v = arena_alloc_array(q->base.arena, q->external.n, sizeof *r.matchers.v);
    for (size_t i = 0; i < q->external.n; i++)
        r.matchers.v[r.matchers.n++] = (struct matcher){ .op = MATCH_EQ,
                                                         .name = q->external.v[i].name,
                                                         .value = q->external.v[i].value };

    bool ok = q->from->bucket.open(q->from->bucket.arg, q->base.arena, &r, v, &all, &warnings, err);
    for (size_t i = 0; i < all; i++) {
        if (!ok || !is_own((*v)[i].external, q->external)) {
            querier_close((*v)[i].querier);
            continue;
        }
        (*v)[(*n)++] = (*v)[i];
        struct opened *o = ARENA_NEW(q->base.arena, struct opened);
        *o = (struct opened){ q->opened, (*v)[i].querier };
        q->opened = o;
    }
    return ok;
}

/* Returns the coarsest acceptable resolution in milliseconds. The user has not requested
 * downsampled data, so it is used only where it gives about the same result as raw samples. */
static int64_t coarsest_for(const struct select_hints *h)
{
    static const char *const aggregate_functions[] = {
        "rate",           "increase",          "delta",
        "deriv",          "predict_linear",    "avg_over_time",
        "min_over_time",  "max_over_time",     "sum_over_time",
        "last_over_time", "present_over_time", "absent_over_time"
    };
    const int64_t by_step = h->step_ms / 5, by_range = h->range_ms / 2;

    if (str_eq(h->function, STR("series")))
        return RESOLUTION_1H;
    if (h->range_ms == 0)
        return str_eq(h->function, STR("count_values")) ? RESOLUTION_RAW : by_step;
    for (size_t i = 0; i < ARRAY_LEN(aggregate_functions); i++)
        if (str_eq(h->function, str_c(aggregate_functions[i])))
            return by_step < by_range ? by_step : by_range;
    return RESOLUTION_RAW;
}

static bool bucket_select(struct querier *base, const struct matchers *ms,
                          const struct select_hints *hints, struct series_set **set,
                          struct err *err)
{
    struct bucket_querier *q = querier_of(base);
    const struct select_hints none = { .function = STR_EMPTY }, *h = hints ? hints : &none;
    enum view_aggregate aggregate = view_aggregate_for(h->function);
    struct store_part *v;
    size_t n;

    if (!open_blocks(q, STORE_METHOD_SERIES, coarsest_for(h), &v, &n, err))
        return false;

    struct series_set **sets = arena_alloc_array(base->arena, n, sizeof(struct series_set *));
    for (size_t i = 0; i < n; i++) {
        struct bucket_series_set *one = ARENA_NEW(base->arena, struct bucket_series_set);
        *one = (struct bucket_series_set){
            .base = { .ops = &set_ops },
            .q = base,
            .aggregate = aggregate == VIEW_AGGREGATE_COUNTER ? VIEW_AGGREGATE_MAX : aggregate,
            .spreads = h->range_ms == 0 && v[i].resolution_ms == RESOLUTION_1H
        };
        if (!querier_select(v[i].querier, ms, hints, &one->inner, err))
            return false;
        sets[i] = &one->base;
    }

    *set = merge_series_sets(base->arena, sets, n);
    return true;
}

/* Returns the values of label *name, or all label names if name is NULL. The merge querier is not
 * closed here, because its sources are closed with q. */
static bool merge_label_strings(struct bucket_querier *q, struct str *name,
                                const struct matchers *ms, size_t limit, struct strs *out,
                                struct err *err)
{
    struct store_part *v;
    size_t n;
    *out = (struct strs){ 0 };
    if (!open_blocks(q, STORE_METHOD_LABEL_NAMES, 0, &v, &n, err))
        return false;

    struct merge_source *sources = arena_alloc_array(q->base.arena, n, sizeof *sources);
    for (size_t i = 0; i < n; i++)
        sources[i] = (struct merge_source){ .querier = v[i].querier };
    struct querier *all = merge_querier(q->base.arena, sources, n, q->base.mint, q->base.maxt);
    return name ? querier_label_values(all, *name, ms, limit, out, err)
                : querier_label_names(all, ms, limit, out, err);
}

static bool bucket_label_values(struct querier *q, struct str name, const struct matchers *ms,
                                size_t limit, struct strs *out, struct err *err)
{
    return merge_label_strings(querier_of(q), &name, ms, limit, out, err);
}

static bool bucket_label_names(struct querier *q, const struct matchers *ms, size_t limit,
                               struct strs *out, struct err *err)
{
    return merge_label_strings(querier_of(q), NULL, ms, limit, out, err);
}

static void bucket_close(struct querier *base)
{
    for (struct opened *o = querier_of(base)->opened; o; o = o->next)
        querier_close(o->querier);
}
static const struct querier_ops querier_ops = { .select = bucket_select,
                                                .label_values = bucket_label_values,
                                                .label_names = bucket_label_names,
                                                .close = bucket_close };

/* ---- the storage ---- */

static struct bucket_storage *bucket_storage_of(struct storage *st)
{
    return container_of(st, struct bucket_storage, base);
}

static bool open_querier(struct storage *st, struct arena *a, int64_t mint, int64_t maxt,
                         struct querier **out, struct err *err)
{
    struct bucket_storage *b = bucket_storage_of(st);
    size_t gaps_count, n = 0;
    if (!storage_querier(b->local, a, mint, maxt, out, err))
        return false;

    const struct tsdb_gap *gaps = tsdb_find_gaps(b->db, GAP_MIN_MS, a, &gaps_count);
    struct merge_source *sources = arena_alloc_array(a, gaps_count + 1, sizeof *sources);
    sources[n++] = (struct merge_source){ .querier = *out };
    for (size_t i = 0; i < gaps_count; i++) {
        const int64_t from = gaps[i].mint > mint ? gaps[i].mint : mint,
                      upto = gaps[i].maxt < maxt ? gaps[i].maxt : maxt;
        struct labels external;
        if (from > upto || !reload_external_labels(b->reload, a, &external))
            continue;
        struct bucket_querier *q = ARENA_NEW(a, struct bucket_querier);
        *q = (struct bucket_querier){
            .base = { .ops = &querier_ops, .arena = a, .mint = from, .maxt = upto },
            .from = b,
            .external = external
        };
        sources[n++] = (struct merge_source){ .querier = &q->base, .optional = true };
    }

    *out = merge_querier(a, sources, n, mint, maxt);
    return true;
}

static bool open_appender(struct storage *st, const struct append_options *o, struct appender **out,
                          struct err *err)
{
    return storage_appender(bucket_storage_of(st)->local, o, out, err);
}

static bool start_time(struct storage *st, int64_t *t)
{
    return storage_start_time(bucket_storage_of(st)->local, t);
}
static const struct storage_ops storage_ops = { .querier = open_querier,
                                                .appender = open_appender,
                                                .start_time = start_time };

struct storage *bucket_storage_new(struct arena *a, struct tsdb *db,
                                   const struct store_source *bucket, struct reload *reload)
{
    struct bucket_storage *b = ARENA_NEW(a, struct bucket_storage);
    *b = (struct bucket_storage){ .base = { &storage_ops },
                                  .db = db,
                                  .local = tsdb_storage(db),
                                  .bucket = *bucket,
                                  .reload = reload };
    return &b->base;
}
