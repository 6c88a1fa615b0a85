/* A selection opens the blocks that it needs, because only its hints say how coarse they may be. They are closed with the querier.
 *
 * Counters in downsampled blocks are read by their greatest values: those go on into the samples that are here, where sums of what was counted
 * over resets would not. */
#include "server/prometheus/bucket_storage.h"

#include "base/mem.h"
#include "longterm/block/thanos_meta.h"
#include "longterm/querier/dedup.h"
#include "model/storage/merge.h"

#define HOLE_MS (30 * INT64_C(60000)) /* less between two blocks is no block that is missing */

struct bucket_reading {
    struct storage base;
    struct tsdb *db;
    struct storage *local;
    struct store_source bucket;
    struct reload *reload;
};

struct opened { /* the blocks of one question */
    struct opened *next;
    struct querier *querier;
};
struct old_querier {
    struct querier base;
    struct bucket_reading *from;
    struct labels external;
    struct opened *opened;
};

/* ---- series: samples out of chunks of any resolution ---- */

struct old_series {
    struct series base;
    struct series *inner;
    const struct old_set *set;
};
struct old_set {
    struct series_set base;
    struct series_set *inner;
    struct querier *q; /* what is beyond its range is here, whatever chunks have */
    enum view_wish wish;
    bool spreads; /* points of an hour, for a selector that looks back for minutes */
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

/* Each point is there every five minutes of the hour that it ends. */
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

static bool read_old(struct series *base, int64_t mint, int64_t maxt, struct columns *out,
                     struct err *err)
{
    const struct old_series *s = container_of(base, struct old_series, base);
    const struct querier *q = s->set->q;
    struct gathering g = { 0 };
    mint = mint > q->mint ? mint : q->mint;
    maxt = maxt < q->maxt ? maxt : q->maxt;
    arena_init(&g.arena, ARENA_NO_LIMIT);
    bool ok = series_chunks(s->inner, mint, maxt, gather, &g, err);
    const struct view_series v = {
        .v = g.v, .n = g.n, .wish = s->set->wish, .mint = mint, .maxt = maxt
    };
    ok = ok && (g.n == 0 || (s->set->spreads ? read_spread(v, out, err)
                                             : view_series_read(&v, mint, maxt, out, err)));
    mem_free(g.v);
    arena_deinit(&g.arena);
    return ok;
}

static bool chunks_of_old(struct series *base, int64_t mint, int64_t maxt, chunk_visit *visit,
                          void *arg, struct err *err)
{
    return series_chunks(container_of(base, struct old_series, base)->inner, mint, maxt, visit, arg,
                         err);
}
static const struct series_ops series_ops = { .read = read_old, .chunks = chunks_of_old };

static bool next_old(struct series_set *base, struct series **out, struct err *err)
{
    struct old_set *set = container_of(base, struct old_set, base);
    struct series *inner;
    *out = NULL;
    if (!series_set_next(set->inner, &inner, err))
        return false;
    if (!inner)
        return true;
    struct old_series *s = ARENA_NEW(set->q->arena, struct old_series);
    *s = (struct old_series){ .base = { &series_ops, inner->labels }, .inner = inner, .set = set };
    *out = &s->base;
    return true;
}
static const struct series_set_ops set_ops = { .next = next_old };

/* ---- blocks ---- */

static struct old_querier *querier_of(struct querier *q)
{
    return container_of(q, struct old_querier, base);
}

/* Whether a block's labels say nothing but what this server's do: blocks of a pair that were merged have lost the replica's. */
static bool is_own(struct labels block, struct labels external)
{
    for (size_t i = 0; i < block.n; i++)
        if (!str_eq(labels_get(external, block.v[i].name), block.v[i].value))
            return false;
    return true;
}

static bool open_blocks(struct old_querier *q, enum store_question kind, int64_t resolution_ms,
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
    /* Blocks of others are not even opened: the bucket may have those of hundreds. */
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

/* Nobody has asked for aggregates here: they are read only where they give about what the samples would. */
static int64_t coarsest_for(const struct select_hints *h)
{
    static const char *const content[] = {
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
    for (size_t i = 0; i < ARRAY_LEN(content); i++)
        if (str_eq(h->function, str_c(content[i])))
            return by_step < by_range ? by_step : by_range;
    return RESOLUTION_RAW;
}

static bool select_old(struct querier *base, const struct matchers *ms,
                       const struct select_hints *hints, struct series_set **set, struct err *err)
{
    struct old_querier *q = querier_of(base);
    const struct select_hints none = { .function = STR_EMPTY }, *h = hints ? hints : &none;
    enum view_wish wish = view_wish_of(h->function);
    struct store_part *v;
    size_t n;
    if (!open_blocks(q, STORE_ASKS_SERIES, coarsest_for(h), &v, &n, err))
        return false;
    struct series_set **sets = arena_alloc_array(base->arena, n, sizeof(struct series_set *));
    for (size_t i = 0; i < n; i++) {
        struct old_set *one = ARENA_NEW(base->arena, struct old_set);
        *one =
            (struct old_set){ .base = { .ops = &set_ops },
                              .q = base,
                              .wish = wish == WISH_COUNTER ? WISH_MAX : wish,
                              .spreads = h->range_ms == 0 && v[i].resolution_ms == RESOLUTION_1H };
        if (!querier_select(v[i].querier, ms, hints, &one->inner, err))
            return false;
        sets[i] = &one->base;
    }
    *set = merge_series_sets(base->arena, sets, n);
    return true;
}

/* Names and values of all blocks, sorted into one list by the merging querier, which closes nothing: its sources are closed with ours. */
static bool merge_texts(struct old_querier *q, struct str *name, const struct matchers *ms,
                        size_t limit, struct strs *out, struct err *err)
{
    struct store_part *v;
    size_t n;
    *out = (struct strs){ 0 };
    if (!open_blocks(q, STORE_ASKS_NAMES, 0, &v, &n, err))
        return false;
    struct merge_source *sources = arena_alloc_array(q->base.arena, n, sizeof *sources);
    for (size_t i = 0; i < n; i++)
        sources[i] = (struct merge_source){ .querier = v[i].querier };
    struct querier *all = merge_querier(q->base.arena, sources, n, q->base.mint, q->base.maxt);
    return name ? querier_label_values(all, *name, ms, limit, out, err)
                : querier_label_names(all, ms, limit, out, err);
}

static bool old_values(struct querier *q, struct str name, const struct matchers *ms, size_t limit,
                       struct strs *out, struct err *err)
{
    return merge_texts(querier_of(q), &name, ms, limit, out, err);
}

static bool old_names(struct querier *q, const struct matchers *ms, size_t limit, struct strs *out,
                      struct err *err)
{
    return merge_texts(querier_of(q), NULL, ms, limit, out, err);
}

static void close_old(struct querier *base)
{
    for (struct opened *o = querier_of(base)->opened; o; o = o->next)
        querier_close(o->querier);
}
static const struct querier_ops querier_ops = {
    .select = select_old, .label_values = old_values, .label_names = old_names, .close = close_old
};

/* ---- the storage ---- */

static struct bucket_reading *reading_of(struct storage *st)
{
    return container_of(st, struct bucket_reading, base);
}

static bool open_querier(struct storage *st, struct arena *a, int64_t mint, int64_t maxt,
                         struct querier **out, struct err *err)
{
    struct bucket_reading *b = reading_of(st);
    size_t holes_count, n = 0;
    if (!storage_querier(b->local, a, mint, maxt, out, err))
        return false;
    const struct tsdb_hole *holes = tsdb_holes(b->db, HOLE_MS, a, &holes_count);
    struct merge_source *sources = arena_alloc_array(a, holes_count + 1, sizeof *sources);
    sources[n++] = (struct merge_source){ .querier = *out };
    for (size_t i = 0; i < holes_count; i++) {
        const int64_t from = holes[i].mint > mint ? holes[i].mint : mint,
                      upto = holes[i].maxt < maxt ? holes[i].maxt : maxt;
        struct labels external;
        if (from > upto || !reload_external_labels(b->reload, a, &external))
            continue;
        struct old_querier *q = ARENA_NEW(a, struct old_querier);
        *q = (struct old_querier){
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
    return storage_appender(reading_of(st)->local, o, out, err);
}

static bool start_time(struct storage *st, int64_t *t)
{
    return storage_start_time(reading_of(st)->local, t);
}
static const struct storage_ops storage_ops = { .querier = open_querier,
                                                .appender = open_appender,
                                                .start_time = start_time };

struct storage *bucket_reading_storage(struct arena *a, struct tsdb *db,
                                       const struct store_source *bucket, struct reload *reload)
{
    struct bucket_reading *b = ARENA_NEW(a, struct bucket_reading);
    *b = (struct bucket_reading){ .base = { &storage_ops },
                                  .db = db,
                                  .local = tsdb_storage(db),
                                  .bucket = *bucket,
                                  .reload = reload };
    return &b->base;
}
