/* Lets API queries read the blocks in the object storage bucket. Each select opens the blocks
 * that it needs, because only its hints determine the acceptable resolution. The blocks are closed
 * with the querier.
 *
 * Where a series exists at several resolutions, the finest is used. A point of a downsampled block
 * between finer samples would be counted twice, or look like a counter reset. */
#include "server/prometheus/bucket_storage.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "longterm/block/bucketblocks.h"
#include "longterm/querier/dedup.h"
#include "longterm/querier/fill.h"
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
    struct str *warning; /* NULL unless a select had to read a resolution that is too coarse. */
};

/* ---- series: decoding chunks of any resolution ---- */

struct period {
    int64_t mint, maxt; /* Both are inclusive. */
};

struct bucket_series_view {
    struct series base;
    struct series *inner;
    const struct bucket_series_set *set;

    /* The windows in which finer data has the series, in ascending order. */
    struct period *hidden;
    size_t hidden_count, hidden_capacity;
};
struct bucket_series_set { /* The series of blocks with one resolution. */
    struct series_set base;
    struct series_set *inner;
    struct bucket_series_view current; /* Holds the series if the caller allows reuse. */

    /* Limits the time range, because chunks may extend into the range of local storage. */
    struct bucket_querier *querier;
    enum view_aggregate aggregate;
    struct view_fill fill;
    bool is_too_coarse;

    /* The finer data within `overlap`, and its current series. The set is NULL at its end. */
    struct period overlap;
    struct series_set *finer;
    struct series *finer_series;
};

/* Copies of the chunks of one series. */
struct chunk_copies {
    struct store_chunks list;
    struct arena arena;
    struct time_windows needed;
};

static bool collect_chunk(void *arg, const struct encoded_chunk *encoded, struct err *err)
{
    struct chunk_copies *chunks = arg;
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

    store_chunks_add(&chunks->list, &chunk);
    return true;
}

/* Appends the points of `view` in [mint, maxt] that are not hidden, and those that fill them. */
static bool read_visible(const struct bucket_series_view *series, const struct view_series *view,
                         const struct store_chunks *chunks, int64_t mint, int64_t maxt,
                         struct columns *out, struct err *err)
{
    const struct view_fill *fill = &series->set->fill;
    struct columns points = { .account = out->account };
    bool ok = view_series_read(view, view->mint, view->maxt, &points, err);

    for (size_t i = 0; ok && i < series->hidden_count && mint <= maxt; i++) {
        const struct period hidden = series->hidden[i];
        if (mint < hidden.mint)
            ok = view_fill_points(fill, chunks, &points, mint, min_i64(hidden.mint - 1, maxt), out,
                                  err);
        mint = max_i64(hidden.maxt + 1, mint);
    }
    ok = ok && (mint > maxt || view_fill_points(fill, chunks, &points, mint, maxt, out, err));
    columns_deinit(&points);
    return ok;
}

static bool bucket_series_read(struct series *base, int64_t mint, int64_t maxt, struct columns *out,
                               struct err *err)
{
    const struct bucket_series_view *series = container_of(base, struct bucket_series_view, base);
    const struct bucket_series_set *set = series->set;
    const bool is_filled = view_fill_applies(&set->fill, set->fill.resolution_ms);
    mint = max_i64(mint, set->querier->base.mint);
    maxt = min_i64(maxt, set->querier->base.maxt);

    struct chunk_copies chunks = { 0 };
    struct view_series view = {
        .aggregate = set->aggregate, .mint = mint, .maxt = maxt, .keeps_resets = true
    };
    if (is_filled)
        view_fill_widen(&view.mint, &view.maxt);
    else
        chunks.needed = out->needed;

    arena_init(&chunks.arena, ARENA_NO_LIMIT);
    bool ok = series_chunks(series->inner, view.mint, view.maxt, collect_chunk, &chunks, err);
    view.chunks = chunks.list.v;
    view.chunks_count = chunks.list.n;
    if (ok && (is_filled || series->hidden_count > 0))
        ok = read_visible(series, &view, &chunks.list, mint, maxt, out, err);
    else if (ok)
        ok = view_series_read(&view, mint, maxt, out, err);

    mem_free(chunks.list.v);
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

/* Hides the windows that a chunk of finer data touches. The chunks arrive by start time. */
static bool hide_windows(void *arg, const struct encoded_chunk *chunk, struct err *err)
{
    struct bucket_series_view *series = arg;
    const int64_t width = series->set->fill.resolution_ms;
    const int64_t last = min_i64(chunk->maxt, INT64_MAX - 2 * width);
    const struct period windows = { chunk->mint - chunk->mint % width,
                                    last - last % width + width - 1 };
    (void)err;

    struct period *previous =
        series->hidden_count > 0 ? &series->hidden[series->hidden_count - 1] : nullptr;
    if (previous && windows.mint <= previous->maxt + 1) {
        previous->maxt = max_i64(windows.maxt, previous->maxt);
        return true;
    }
    ARENA_RESERVE(series->set->querier->base.arena, series->hidden, series->hidden_capacity,
                  series->hidden_count + 1);
    series->hidden[series->hidden_count++] = windows;
    return true;
}

/* Advances the finer data to a series, and hides the windows in which it has samples. */
static bool hide_finer(struct bucket_series_set *set, struct bucket_series_view *series,
                       struct err *err)
{
    while (set->finer) {
        const int order = set->finer_series ? labels_cmp_prometheus(set->finer_series->labels,
                                                                    series->base.labels)
                                            : -1;
        if (order >= 0)
            return order > 0 || series_chunks(set->finer_series, set->overlap.mint,
                                              set->overlap.maxt, hide_windows, series, err);
        if (!series_set_next(set->finer, &set->finer_series, err))
            return false;
        if (!set->finer_series)
            set->finer = nullptr;
    }
    return true;
}

static bool bucket_set_next(struct series_set *base, struct series **out, struct err *err)
{
    struct bucket_series_set *set = container_of(base, struct bucket_series_set, base);
    struct arena *arena = set->querier->base.arena;
    struct series *inner;
    *out = NULL;

    set->inner->may_reuse = base->may_reuse;
    if (!series_set_next(set->inner, &inner, err))
        return false;
    if (!inner)
        return true;

    struct bucket_series_view *series =
        base->may_reuse ? &set->current : ARENA_NEW(arena, struct bucket_series_view);
    *series = (struct bucket_series_view){ .base = { &series_ops, inner->labels },
                                           .inner = inner,
                                           .set = set };
    if (!hide_finer(set, series, err))
        return false;

    if (set->is_too_coarse && !set->querier->warning) {
        set->querier->warning = ARENA_NEW(arena, struct str);
        *set->querier->warning = view_resolution_warning(set->fill.resolution_ms);
    }
    *out = &series->base;
    return true;
}
static const struct series_set_ops set_ops = { .next = bucket_set_next };

/* ---- blocks ---- */

static struct bucket_querier *querier_of(struct querier *querier)
{
    return container_of(querier, struct bucket_querier, base);
}

static void close_later(struct bucket_querier *querier, struct querier *source)
{
    struct open_block *block = ARENA_NEW(querier->base.arena, struct open_block);
    *block = (struct open_block){ querier->opened, source };
    querier->opened = block;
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
                                     .aggregates = view_aggregates(VIEW_AGGREGATE_AVERAGE),
                                     .abort = true };
    struct strs warnings = { 0 };
    size_t opened_count = 0;
    *parts_count = 0;
    if (resolution_ms >= RESOLUTION_5M)
        view_fill_widen(&request.mint, &request.maxt);

    /* After the external labels have changed, the store has other blocks until its next sync. */
    bool ok = querier->storage->bucket.open(querier->storage->bucket.arg, querier->base.arena,
                                            &request, parts, &opened_count, &warnings, err);
    for (size_t i = 0; i < opened_count; i++) {
        if (!ok || !block_belongs_to((*parts)[i].external, querier->external)) {
            querier_close((*parts)[i].querier);
            continue;
        }
        (*parts)[(*parts_count)++] = (*parts)[i];
        close_later(querier, (*parts)[i].querier);
    }
    return ok;
}

/* The blocks and the arguments of one select. */
struct selection {
    struct bucket_querier *querier;
    const struct matchers *matchers;
    struct select_hints hints;
    int64_t preferred_ms; /* The coarsest resolution to read if a finer one exists. */
    struct store_part *parts;
    size_t parts_count;
};

/* Returns whether a block overlaps one of the given resolution. */
static bool overlaps_resolution(const struct selection *selection, const struct store_part *part,
                                int64_t resolution_ms)
{
    for (size_t i = 0; i < selection->parts_count; i++) {
        const struct store_part *other = &selection->parts[i];
        if (other->resolution_ms == resolution_ms && other->mint <= part->maxt &&
            part->mint <= other->maxt)
            return true;
    }
    return false;
}

/* Selects the series that can hide those of a downsampled set: in finer blocks that overlap its
 * own, and in local storage, which may have imported blocks or start within a window. */
static bool select_finer(const struct selection *selection, struct bucket_series_set *set,
                         struct err *err)
{
    struct bucket_querier *querier = selection->querier;
    struct arena *arena = querier->base.arena;
    const int64_t resolution_ms = set->fill.resolution_ms;
    struct series_set **sets =
        arena_alloc_array(arena, selection->parts_count + 1, sizeof(struct series_set *));
    size_t n = 0;

    struct period around = { querier->base.mint, querier->base.maxt };
    view_fill_widen(&around.mint, &around.maxt);
    set->overlap.mint = max_i64(set->overlap.mint, around.mint);
    set->overlap.maxt = min_i64(set->overlap.maxt, around.maxt);

    struct querier *local;
    if (!storage_querier(querier->storage->local, arena, set->overlap.mint, set->overlap.maxt,
                         &local, err))
        return false;
    close_later(querier, local);
    if (!querier_select(local, selection->matchers, /*hints=*/nullptr, &sets[n++], err))
        return false;

    for (size_t i = 0; i < selection->parts_count; i++) {
        const struct store_part *part = &selection->parts[i];
        if (part->resolution_ms < resolution_ms &&
            overlaps_resolution(selection, part, resolution_ms) &&
            !querier_select(part->querier, selection->matchers, /*hints=*/nullptr, &sets[n++], err))
            return false;
    }
    set->finer = merge_series_sets(arena, sets, n);
    return true;
}

/* Creates the set for the blocks [first, end), which have the same resolution. */
static bool select_blocks(const struct selection *selection, size_t first, size_t end,
                          struct series_set **out, struct err *err)
{
    const struct select_hints *hints = &selection->hints;
    struct arena *arena = selection->querier->base.arena;
    const int64_t resolution_ms = selection->parts[first].resolution_ms;
    struct bucket_series_set *set = ARENA_NEW(arena, struct bucket_series_set);
    *set = (struct bucket_series_set){
        .base = { .ops = &set_ops },
        .querier = selection->querier,
        .aggregate = view_aggregate_for(hints->function),
        .fill = view_fill_for(hints, selection->preferred_ms),
        .is_too_coarse = resolution_ms > view_adequate_resolution(hints),
        .overlap = { INT64_MAX, INT64_MIN },
    };
    set->fill.resolution_ms = resolution_ms;

    /* An instant selector looks back only a few minutes. The points of a counter are irregular
     * around a reset, which PromQL would extrapolate too little. */
    if (hints->range_ms == 0 || set->fill.kind == VIEW_FILL_COUNTER)
        set->fill.above_ms = RESOLUTION_RAW;

    struct series_set **sets = arena_alloc_array(arena, end - first, sizeof(struct series_set *));
    for (size_t i = first; i < end; i++) {
        const struct store_part *part = &selection->parts[i];
        set->overlap.mint = min_i64(part->mint, set->overlap.mint);
        set->overlap.maxt = max_i64(part->maxt, set->overlap.maxt);
        if (!querier_select(part->querier, selection->matchers, hints, &sets[i - first], err))
            return false;
    }
    set->inner = merge_series_sets(arena, sets, end - first);
    *out = &set->base;
    return resolution_ms <= RESOLUTION_RAW || str_eq(hints->function, STR("series")) ||
           select_finer(selection, set, err);
}

static int compare_parts(const void *x, const void *y)
{
    const struct store_part *a = x, *b = y;
    if (a->resolution_ms != b->resolution_ms)
        return a->resolution_ms < b->resolution_ms ? -1 : 1;
    return a->mint < b->mint ? -1 : a->mint > b->mint;
}

/* Selects series in the blocks of a suitable resolution, and merges the results. */
static bool bucket_select(struct querier *base, const struct matchers *matchers,
                          const struct select_hints *hints, struct series_set **set,
                          struct err *err)
{
    struct selection selection = { .querier = querier_of(base), .matchers = matchers };
    if (hints)
        selection.hints = *hints;
    selection.hints.unsorted = false;

    /* The user has not requested downsampled data, so it is preferred only where it gives about
     * the same result as raw samples. A step should contain five points. "series" marks a request
     * for label sets without samples, which any resolution can serve. */
    selection.preferred_ms =
        str_eq(selection.hints.function, STR("series"))
            ? RESOLUTION_1H
            : min_i64(selection.hints.step_ms / 5, view_adequate_resolution(&selection.hints));
    if (!open_blocks(selection.querier, STORE_METHOD_SERIES, selection.preferred_ms,
                     &selection.parts, &selection.parts_count, err))
        return false;
    mem_sort(selection.parts, selection.parts_count, sizeof *selection.parts, compare_parts);

    struct series_set **sets =
        arena_alloc_array(base->arena, selection.parts_count, sizeof(struct series_set *));
    size_t sets_count = 0;
    for (size_t first = 0, end; first < selection.parts_count; first = end) {
        /* Downsampled blocks are read together, so that the points between them are filled too.
         * Raw ones may overlap, and are merged sample by sample. */
        const int64_t resolution_ms = selection.parts[first].resolution_ms;
        end = first + 1;
        while (resolution_ms > RESOLUTION_RAW && end < selection.parts_count &&
               selection.parts[end].resolution_ms == resolution_ms)
            end++;
        if (!select_blocks(&selection, first, end, &sets[sets_count++], err))
            return false;
    }

    *set = merge_series_sets(base->arena, sets, sets_count);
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

static struct strs bucket_warnings(const struct querier *base)
{
    struct str *warning = querier_of(discard_const(base))->warning;
    return (struct strs){ warning, warning ? 1 : 0 };
}

static void bucket_close(struct querier *base)
{
    for (struct open_block *block = querier_of(base)->opened; block; block = block->next)
        querier_close(block->querier);
}
static const struct querier_ops querier_ops = { .select = bucket_select,
                                                .label_values = bucket_label_values,
                                                .label_names = bucket_label_names,
                                                .warnings = bucket_warnings,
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
