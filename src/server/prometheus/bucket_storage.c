/* Lets API queries read the blocks in the object storage bucket. Each select opens the blocks
 * that it needs, because only its hints determine the acceptable resolution. The blocks are closed
 * with the querier.
 *
 * Counters in downsampled blocks are read from the max aggregate. Its values continue into the
 * local samples, whereas the counter aggregate, which accumulates across resets, would not. */
#include "server/prometheus/bucket_storage.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "longterm/block/bucketblocks.h"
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

struct open_block { /* A list of the block queriers to close. */
    struct open_block *next;
    struct querier *querier;
};
struct bucket_querier {
    struct querier base;
    struct bucket_storage *storage;
    struct labels external;
    struct open_block *opened;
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
    struct querier *querier;
    enum view_aggregate aggregate;

    /* Repeat hourly points, because an instant selector looks back only a few minutes. */
    bool repeats_points;
};

/* Copies of the chunks of one series. */
struct chunk_list {
    struct store_chunk *v;
    size_t n, capacity;
    struct arena arena;
    struct time_windows needed;
};

static bool collect_chunk(void *arg, const struct encoded_chunk *encoded, struct err *err)
{
    struct chunk_list *chunks = arg;
    struct store_chunk chunk = { .mint = encoded->mint, .maxt = encoded->maxt };
    struct aggr_chunk aggr = { 0 };
    if (!time_windows_overlap(&chunks->needed, encoded->mint, encoded->maxt))
        return true;
    if (encoded->encoding != CHUNK_AGGR)
        chunk.parts[STORE_RAW] =
            (struct aggr_part){ encoded->encoding, arena_str(&chunks->arena, encoded->bytes) };
    else if (!aggr_chunk_decode(arena_str(&chunks->arena, encoded->bytes), &aggr, err))
        return false;
    for (size_t i = 0; i < AGGREGATES && encoded->encoding == CHUNK_AGGR; i++)
        chunk.parts[1 + i] = aggr.parts[i]; /* The aggregates follow STORE_RAW. */

    MEM_RESERVE(chunks->v, chunks->capacity, chunks->n + 1);
    chunks->v[chunks->n++] = chunk;
    return true;
}

/* Returns the first time at which the hourly point i is repeated. It lies in the same hour,
 * after the previous point and not before mint. */
static int64_t first_repeat_time(const int64_t *times, size_t i, int64_t mint)
{
    /* Go back by as many whole five-minute steps as fit into the point's hour. */
    int64_t t = times[i] - times[i] % RESOLUTION_1H / RESOLUTION_5M * RESOLUTION_5M;
    while (t < mint || (i && t <= times[i - 1]))
        t += RESOLUTION_5M;
    return t;
}

/* Reads hourly points and repeats each one every five minutes of the hour that it ends. */
static bool read_repeated(struct view_series view, struct columns *out, struct err *err)
{
    struct columns hours = { .account = out->account };
    const int64_t maxt = view.maxt;

    /* A point after maxt can still have repeats before it. The margin keeps the loops below from
     * overflowing. */
    view.maxt = INT64_MAX - RESOLUTION_5M;
    bool ok = view_series_read(&view, view.mint, view.maxt, &hours, err);

    for (size_t i = 0; ok && i < hours.n; i++)
        for (int64_t t = first_repeat_time(hours.t, i, view.mint); t <= hours.t[i] && t <= maxt;
             t += RESOLUTION_5M)
            columns_push(out, t, hours.v[i]);
    for (size_t i = 0; ok && i < hours.hn; i++) {
        for (int64_t t = first_repeat_time(hours.ht, i, view.mint); t <= hours.ht[i] && t <= maxt;
             t += RESOLUTION_5M)
            columns_copy_histogram(out, t, hours.h[i]);
        ok = columns_charge(out, err);
    }

    columns_deinit(&hours);
    return ok;
}

static bool bucket_series_read(struct series *base, int64_t mint, int64_t maxt, struct columns *out,
                               struct err *err)
{
    const struct bucket_series_view *series = container_of(base, struct bucket_series_view, base);
    const struct querier *querier = series->set->querier;
    struct chunk_list chunks = { 0 };
    mint = max_i64(mint, querier->mint);
    maxt = min_i64(maxt, querier->maxt);

    /* An hourly point is also repeated before the start of its chunk. */
    int64_t chunks_maxt = maxt;
    if (series->set->repeats_points)
        chunks_maxt = min_i64(maxt, querier->maxt - RESOLUTION_1H) + RESOLUTION_1H;
    else
        chunks.needed = out->needed;

    arena_init(&chunks.arena, ARENA_NO_LIMIT);
    bool ok = series_chunks(series->inner, mint, chunks_maxt, collect_chunk, &chunks, err);
    const struct view_series view = { .chunks = chunks.v,
                                      .chunks_count = chunks.n,
                                      .aggregate = series->set->aggregate,
                                      .mint = mint,
                                      .maxt = maxt };
    if (ok && chunks.n > 0)
        ok = series->set->repeats_points ? read_repeated(view, out, err)
                                         : view_series_read(&view, mint, maxt, out, err);

    mem_free(chunks.v);
    arena_deinit(&chunks.arena);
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

    struct bucket_series_view *series =
        base->may_reuse ? &set->current : ARENA_NEW(set->querier->arena, struct bucket_series_view);
    *series = (struct bucket_series_view){ .base = { &series_ops, inner->labels },
                                           .inner = inner,
                                           .set = set };
    *out = &series->base;
    return true;
}
static const struct series_set_ops set_ops = { .next = bucket_set_next };

/* ---- blocks ---- */

static struct bucket_querier *querier_of(struct querier *querier)
{
    return container_of(querier, struct bucket_querier, base);
}

/* Opens this server's blocks in the range of the querier, which closes them later. */
static bool open_blocks(struct bucket_querier *querier, enum store_method kind,
                        int64_t resolution_ms, struct store_part **parts, size_t *parts_count,
                        struct err *err)
{
    struct store_request request = { .kind = kind,
                                     .mint = querier->base.mint,
                                     .maxt = querier->base.maxt,
                                     .resolution_ms = resolution_ms,
                                     .abort = true };
    struct strs warnings = { 0 };
    size_t opened_count = 0;
    *parts_count = 0;

    /* After the external labels have changed, the store has other blocks until its next sync. */
    bool ok = querier->storage->bucket.open(querier->storage->bucket.arg, querier->base.arena,
                                            &request, parts, &opened_count, &warnings, err);
    for (size_t i = 0; i < opened_count; i++) {
        if (!ok || !block_belongs_to((*parts)[i].external, querier->external)) {
            querier_close((*parts)[i].querier);
            continue;
        }
        (*parts)[(*parts_count)++] = (*parts)[i];
        struct open_block *block = ARENA_NEW(querier->base.arena, struct open_block);
        *block = (struct open_block){ querier->opened, (*parts)[i].querier };
        querier->opened = block;
    }
    return ok;
}

/* Returns the coarsest acceptable resolution in milliseconds. The user has not requested
 * downsampled data, so it is used only where it gives about the same result as raw samples. */
static int64_t coarsest_resolution(const struct select_hints *hints)
{
    static const char *const aggregate_functions[] = {
        "rate",           "increase",          "delta",
        "deriv",          "predict_linear",    "avg_over_time",
        "min_over_time",  "max_over_time",     "sum_over_time",
        "last_over_time", "present_over_time", "absent_over_time"
    };

    /* A step should contain five points, and a range needs two. */
    const int64_t by_step = hints->step_ms / 5, by_range = hints->range_ms / 2;

    /* "series" marks a request for label sets without samples, which any resolution can serve. */
    if (str_eq(hints->function, STR("series")))
        return RESOLUTION_1H;

    /* This is an instant selector. count_values turns values into labels, so it needs exact
     * ones. */
    if (hints->range_ms == 0)
        return str_eq(hints->function, STR("count_values")) ? RESOLUTION_RAW : by_step;
    for (size_t i = 0; i < ARRAY_LEN(aggregate_functions); i++)
        if (str_eq(hints->function, str_c(aggregate_functions[i])))
            return min_i64(by_step, by_range);
    return RESOLUTION_RAW;
}

/* Selects series in each block of a suitable resolution, and merges the results. */
static bool bucket_select(struct querier *base, const struct matchers *matchers,
                          const struct select_hints *hints, struct series_set **set,
                          struct err *err)
{
    struct bucket_querier *querier = querier_of(base);
    const struct select_hints none = { .function = STR_EMPTY };
    const struct select_hints *used_hints = hints ? hints : &none;
    enum view_aggregate aggregate = view_aggregate_for(used_hints->function);
    struct store_part *parts;
    size_t parts_count;

    if (!open_blocks(querier, STORE_METHOD_SERIES, coarsest_resolution(used_hints), &parts,
                     &parts_count, err))
        return false;

    struct series_set **sets =
        arena_alloc_array(base->arena, parts_count, sizeof(struct series_set *));
    for (size_t i = 0; i < parts_count; i++) {
        struct bucket_series_set *block_set = ARENA_NEW(base->arena, struct bucket_series_set);
        *block_set = (struct bucket_series_set){
            .base = { .ops = &set_ops },
            .querier = base,
            .aggregate = aggregate == VIEW_AGGREGATE_COUNTER ? VIEW_AGGREGATE_MAX : aggregate,
            .repeats_points = used_hints->range_ms == 0 && parts[i].resolution_ms == RESOLUTION_1H
        };
        if (!querier_select(parts[i].querier, matchers, hints, &block_set->inner, err))
            return false;
        sets[i] = &block_set->base;
    }

    *set = merge_series_sets(base->arena, sets, parts_count);
    return true;
}

/* Returns the values of label *name, or all label names if name is NULL. The merge querier is not
 * closed here, because its sources are closed with querier. */
static bool merge_label_strings(struct bucket_querier *querier, struct str *name,
                                const struct matchers *matchers, size_t limit, struct strs *out,
                                struct err *err)
{
    struct store_part *parts;
    size_t parts_count;
    *out = (struct strs){ 0 };
    if (!open_blocks(querier, STORE_METHOD_LABEL_NAMES, /*resolution_ms=*/0, &parts, &parts_count,
                     err))
        return false;

    struct merge_source *sources =
        arena_alloc_array(querier->base.arena, parts_count, sizeof *sources);
    for (size_t i = 0; i < parts_count; i++)
        sources[i] = (struct merge_source){ .querier = parts[i].querier };
    struct querier *all = merge_querier(querier->base.arena, sources, parts_count,
                                        querier->base.mint, querier->base.maxt);
    return name ? querier_label_values(all, *name, matchers, limit, out, err)
                : querier_label_names(all, matchers, limit, out, err);
}

static bool bucket_label_values(struct querier *querier, struct str name,
                                const struct matchers *matchers, size_t limit, struct strs *out,
                                struct err *err)
{
    return merge_label_strings(querier_of(querier), &name, matchers, limit, out, err);
}

static bool bucket_label_names(struct querier *querier, const struct matchers *matchers,
                               size_t limit, struct strs *out, struct err *err)
{
    return merge_label_strings(querier_of(querier), /*name=*/NULL, matchers, limit, out, err);
}

static void bucket_close(struct querier *base)
{
    for (struct open_block *block = querier_of(base)->opened; block; block = block->next)
        querier_close(block->querier);
}
static const struct querier_ops querier_ops = { .select = bucket_select,
                                                .label_values = bucket_label_values,
                                                .label_names = bucket_label_names,
                                                .close = bucket_close };

/* ---- the storage ---- */

static struct bucket_storage *bucket_storage_of(struct storage *storage)
{
    return container_of(storage, struct bucket_storage, base);
}

/* Merges the local querier with one bucket querier for each gap in the local data. */
static bool open_querier(struct storage *storage, struct arena *a, int64_t mint, int64_t maxt,
                         struct querier **out, struct err *err)
{
    struct bucket_storage *bucket_storage = bucket_storage_of(storage);
    size_t gaps_count, sources_count = 0;
    if (!storage_querier(bucket_storage->local, a, mint, maxt, out, err))
        return false;

    const struct tsdb_gap *gaps = tsdb_find_gaps(bucket_storage->db, GAP_MIN_MS, a, &gaps_count);
    struct merge_source *sources = arena_alloc_array(a, gaps_count + 1, sizeof *sources);
    sources[sources_count++] = (struct merge_source){ .querier = *out };
    for (size_t i = 0; i < gaps_count; i++) {
        const int64_t gap_mint = max_i64(gaps[i].mint, mint);
        const int64_t gap_maxt = min_i64(gaps[i].maxt, maxt);
        struct labels external;
        if (gap_mint > gap_maxt || !reload_external_labels(bucket_storage->reload, a, &external))
            continue;
        struct bucket_querier *querier = ARENA_NEW(a, struct bucket_querier);
        *querier = (struct bucket_querier){
            .base = { .ops = &querier_ops, .arena = a, .mint = gap_mint, .maxt = gap_maxt },
            .storage = bucket_storage,
            .external = external
        };
        sources[sources_count++] =
            (struct merge_source){ .querier = &querier->base, .optional = true };
    }

    *out = merge_querier(a, sources, sources_count, mint, maxt);
    return true;
}

static bool open_appender(struct storage *storage, const struct append_options *options,
                          struct appender **out, struct err *err)
{
    return storage_appender(bucket_storage_of(storage)->local, options, out, err);
}

static bool start_time(struct storage *storage, int64_t *t)
{
    return storage_start_time(bucket_storage_of(storage)->local, t);
}
static const struct storage_ops storage_ops = { .querier = open_querier,
                                                .appender = open_appender,
                                                .start_time = start_time };

struct storage *bucket_storage_new(struct arena *a, struct tsdb *db,
                                   const struct store_source *bucket, struct reload *reload)
{
    struct bucket_storage *bucket_storage = ARENA_NEW(a, struct bucket_storage);
    *bucket_storage = (struct bucket_storage){ .base = { &storage_ops },
                                               .db = db,
                                               .local = tsdb_storage(db),
                                               .bucket = *bucket,
                                               .reload = reload };
    return &bucket_storage->base;
}
