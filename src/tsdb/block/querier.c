/* Implements the querier interface for a block. Postings are iterated lazily in reference order,
 * which is also label order. Chunks are decoded only when a series is read.
 *
 * - Q1: Unless the caller allows reuse, each series takes space for its labels and chunk references
 *   in the query's arena. The strings stay in the mapping. Chunk pages behind a scan are evicted,
 *   so resident memory does not grow with the amount of data read.
 * - Q2: A series is omitted if all its chunks in the time range are completely deleted. */
#include "tsdb/block/block.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "resource/query_context.h"
#include "tsdb/block/chunkenc/chunk.h"
#include "tsdb/block/counter_cache.h"
#include "tsdb/block/rechunk.h"

/* A query over a short range touches few blocks and is usually repeated soon. It keeps more pages
 * resident to avoid faulting them in every time. */
#define SHORT_QUERY_MS          (2 * 3600 * 1000)
#define SHORT_QUERY_TRAIL_BYTES (8u << 20)

struct block_querier {
    struct querier base;
    struct block *block;
    struct shared_tombstones *tombstones;
    struct index_series scratch;
    struct segments_scan scan;
    struct counter_cache *counters; /* May be NULL. */
    bool reuses_labels;
    struct label *label_buffer;
    size_t label_buffer_capacity;
};
struct block_series {
    struct series base;
    struct block_querier *querier;
    const struct intervals *deleted;
    size_t chunks_count;
    bool has_earlier_chunks; /* The block has chunks of this series before the querier's range. */

    /* The labels follow the chunks unless the querier reuses one array. */
    struct index_chunk chunks[];
};
struct block_set {
    struct series_set base;
    struct block_querier *querier;
    struct postings *postings;
    size_t left; /* The number of series that the limit still allows. */

    /* The next series. Its first chunk is prefetched while the caller reads the current one. */
    struct series *ahead;
    struct series_buffer {
        void *p;
        size_t bytes;
    } buffers[2];
    unsigned current_buffer;
};

/* Adds the block's name to the error, and marks the block if it is corrupt. Returns false. */
static bool read_failed(const struct block_querier *querier, struct err *err)
{
    if (err->code == ERR_CORRUPT)
        atomic_store(&querier->block->corrupt, true);
    return err_wrap(err, "block %s", querier->block->meta.ulid.text);
}

/* ---- Series ---- */

static bool series_columns(struct series *base, int64_t mint, int64_t maxt, struct columns *out,
                           struct err *err)
{
    struct block_series *series = container_of(base, struct block_series, base);
    size_t first_float = out->n, first_histogram = out->hn;
    mint = max_i64(mint, series->querier->base.mint);
    maxt = min_i64(maxt, series->querier->base.maxt);

    for (size_t i = 0; i < series->chunks_count; i++) {
        const struct index_chunk *chunk = &series->chunks[i];
        struct chunk_bytes data;
        if (chunk->maxt < mint || chunk->mint > maxt ||
            !time_windows_overlap(&out->needed, chunk->mint, chunk->maxt) ||
            intervals_contain(series->deleted, chunk->mint, chunk->maxt))
            continue;

        if (i + 1 < series->chunks_count)
            segments_prefetch(&series->querier->block->chunks, chunk[1].ref);
        if (!segments_chunk(&series->querier->block->chunks, chunk->ref, &data, err) ||
            !chunk_decode(data.encoding, data.bytes, mint, maxt, out, err))
            return read_failed(series->querier, err);
        segments_scan_at(&series->querier->block->chunks, &series->querier->scan, chunk->ref);
    }

    rechunk_drop_deleted(out, first_float, first_histogram, series->deleted);
    return true;
}

static bool series_counter(struct series *base, int64_t mint, int64_t maxt, struct columns *out,
                           size_t *omitted, struct err *err)
{
    struct block_series *series = container_of(base, struct block_series, base);
    struct block_querier *querier = series->querier;
    const struct index_chunk *first = series->chunks, *end = first + series->chunks_count;
    mint = max_i64(mint, querier->base.mint);
    maxt = min_i64(maxt, querier->base.maxt);
    if (!querier->counters || (series->deleted && series->deleted->n > 0) || end[-1].maxt > maxt)
        return series_columns(base, mint, maxt, out, err);

    /* If the range starts within the series, a summary would lack the range's first sample. Decode
     * chunks until that sample has been read. */
    if (series->has_earlier_chunks || first->mint < mint) {
        for (const size_t before = out->n + out->hn; first < end && out->n + out->hn == before;
             first++)
            if (first->maxt >= mint && !series_columns(base, mint, first->maxt, out, err))
                return false;
    }

    const struct counter_chunks rest = { &querier->block->meta.ulid, first, (size_t)(end - first) };
    if (rest.n == 0 || counter_cache_get(querier->counters, rest, out, omitted))
        return true;

    const size_t first_float = out->n, first_histogram = out->hn;
    if (!series_columns(base, first->mint, maxt, out, err))
        return false;
    counter_cache_put(querier->counters, rest, out, first_float, first_histogram);
    return true;
}

static bool series_encoded(struct series *base, int64_t mint, int64_t maxt, chunk_visit *visit,
                           void *arg, struct err *err)
{
    struct block_series *series = container_of(base, struct block_series, base);
    for (size_t i = 0; i < series->chunks_count; i++) {
        const struct index_chunk *chunk = &series->chunks[i];
        struct chunk_bytes data;
        if (chunk->maxt < mint || chunk->mint > maxt ||
            intervals_contain(series->deleted, chunk->mint, chunk->maxt))
            continue;

        if (!segments_chunk(&series->querier->block->chunks, chunk->ref, &data, err))
            return read_failed(series->querier, err);
        segments_prefetch(&series->querier->block->chunks,
                          chunk->ref + segments_chunk_bytes(&data));

        struct encoded_chunk encoded = { chunk->mint, chunk->maxt, data.encoding, data.bytes };
        bool ok = intervals_overlap(series->deleted, chunk->mint, chunk->maxt)
                      ? chunk_without(&encoded, series->deleted, visit, arg, err)
                      : visit(arg, &encoded, err);
        if (!ok)
            return false;
    }
    return true;
}

static const struct series_ops series_ops = { .read = series_columns,
                                              .chunks = series_encoded,
                                              .read_counter = series_counter };

/* ---- Series sets ---- */

static bool out_of_memory(struct err *err)
{
    return err_set(err, ERR_LIMIT, "too many series: the query's memory is full");
}

/* Finds the chunks of querier->scratch that overlap the query range. Returns their number, or 0 if
 * all of them are deleted (Q2). */
static size_t chunks_in_range(const struct block_querier *querier, const struct intervals *deleted,
                              const struct index_chunk **first)
{
    const struct index_chunk *from = querier->scratch.chunks,
                             *to = from + querier->scratch.chunks_count;
    while (from < to && from->maxt < querier->base.mint)
        from++;
    while (to > from && to[-1].mint > querier->base.maxt)
        to--;

    *first = from;
    for (const struct index_chunk *chunk = from; chunk < to; chunk++)
        if (!intervals_contain(deleted, chunk->mint, chunk->maxt))
            return (size_t)(to - from);
    return 0;
}

/* Returns memory for one series, or NULL if the arena is full. If the caller allows reuse, two
 * buffers alternate. */
static struct block_series *alloc_series(struct block_set *set, size_t bytes)
{
    set->current_buffer ^= 1;
    struct series_buffer *buffer = &set->buffers[set->current_buffer];
    if (!set->base.may_reuse || bytes > buffer->bytes)
        *buffer = (struct series_buffer){ arena_try_alloc(set->querier->base.arena, bytes), bytes };
    if (!buffer->p)
        buffer->bytes = 0;
    return buffer->p;
}

/* Sets *out to the next series with data in the range, or to NULL at the end. */
static bool find_series(struct block_set *set, struct series **out, struct err *err)
{
    struct block_querier *querier = set->querier;
    const struct index_chunk *chunks = NULL;
    const struct intervals *deleted = NULL;
    size_t chunks_count = 0;
    *out = NULL;

    while (chunks_count == 0) {
        if (!set->left || !postings_next(set->postings)) {
            set->left = 0;
            return true;
        }

        if (!index_series_read(&querier->block->index, set->postings->at, &querier->scratch, err))
            return read_failed(querier, err);
        deleted = tombstones_get(&querier->tombstones->set, set->postings->at);
        chunks_count = chunks_in_range(querier, deleted, &chunks);
    }

    segments_prefetch(&querier->block->chunks, chunks->ref);
    const size_t labels_count = querier->scratch.labels_count;
    const size_t labels_bytes = labels_count * sizeof(struct label);
    struct block_series *series =
        alloc_series(set, sizeof *series + chunks_count * sizeof *chunks +
                              (querier->reuses_labels ? 0 : labels_bytes));
    if (!series)
        return out_of_memory(err);

    if (querier->reuses_labels)
        MEM_RESERVE(querier->label_buffer, querier->label_buffer_capacity, labels_count + 1);
    struct label *labels = querier->reuses_labels ? querier->label_buffer
                                                  : (struct label *)(series->chunks + chunks_count);
    *series =
        (struct block_series){ .base = { .ops = &series_ops, .labels = { labels, labels_count } },
                               .querier = querier,
                               .deleted = deleted,
                               .chunks_count = chunks_count,
                               .has_earlier_chunks = chunks != querier->scratch.chunks };
    memcpy(series->chunks, chunks, chunks_count * sizeof *chunks);

    set->left--;
    *out = &series->base;
    return index_series_labels(&querier->block->index, &querier->scratch, labels, err);
}

static bool set_next(struct series_set *base, struct series **out, struct err *err)
{
    struct block_set *set = container_of(base, struct block_set, base);
    *out = set->ahead;
    if (!*out && !find_series(set, out, err))
        return false;
    /* Reading ahead would overwrite a label array that is reused. */
    return set->querier->reuses_labels || find_series(set, &set->ahead, err);
}

static const struct series_set_ops set_ops = { .next = set_next };

static struct block_querier *querier_of(struct querier *q)
{
    return container_of(q, struct block_querier, base);
}

static bool block_select(struct querier *base, const struct matchers *matchers,
                         const struct select_hints *hints, struct series_set **out, struct err *err)
{
    struct block_querier *querier = querier_of(base);
    struct postings *postings =
        postings_for_matchers(&querier->block->index.source, base->arena, matchers, err);
    if (!postings)
        return read_failed(querier, err);

    struct block_set *set = ARENA_NEW(base->arena, struct block_set);
    *set = (struct block_set){
        .base = { .ops = &set_ops }, .querier = querier, .postings = postings, .left = SIZE_MAX
    };
    if (hints && hints->limit)
        set->left = hints->limit;
    *out = &set->base;
    return true;
}

/* ---- Label names and values ---- */

struct values_walk {
    struct block_querier *querier;
    const struct matchers *matchers; /* Those that apply to `name` are tested against each value. */
    struct str name;
    const uint32_t *refs; /* The series that satisfy the matchers, or NULL for all series. */
    size_t refs_count, limit, capacity;
    struct strs *out;
    struct err err;
};

static bool strs_push(struct arena *arena, struct strs *s, size_t *capacity, struct str v,
                      struct err *err)
{
    if (s->n == *capacity) {
        size_t more = *capacity ? *capacity * 2 : 64;
        struct str *grown = arena_try_alloc_array(arena, more, sizeof *grown);
        if (!grown)
            return err_set(err, ERR_LIMIT, "too many label values: the query's memory is full");
        if (s->n)
            memcpy(grown, s->v, s->n * sizeof *grown);
        s->v = grown;
        *capacity = more;
    }
    s->v[s->n++] = v;
    return true;
}

/* Collects a value if it satisfies the matchers and belongs to a matching series. */
static bool values_visit(void *arg, struct str value, uint64_t list_at)
{
    struct values_walk *walk = arg;
    struct block_querier *querier = walk->querier;
    for (size_t i = 0; i < walk->matchers->n; i++) {
        if (!query_context_check(&walk->err))
            return false;
        if (str_eq(walk->matchers->v[i].name, walk->name) &&
            !matcher_matches_value(&walk->matchers->v[i], value))
            return true;
    }

    /* Skip the value unless its postings include one of the matching series. */
    if (walk->refs) {
        const uint8_t *list;
        size_t n;
        if (!index_list(&querier->block->index, list_at, &list, &n, &walk->err))
            return false;
        struct arena *arena = querier->base.arena;
        struct postings **pair = arena_alloc_array(arena, 2, sizeof(struct postings *));
        pair[0] = postings_be(arena, list, n);
        pair[1] = postings_list(arena, walk->refs, walk->refs_count);
        if (!postings_next(postings_and(arena, pair, 2)))
            return true;
    }

    return strs_push(querier->base.arena, walk->out, &walk->capacity, value, &walk->err) &&
           (walk->limit == 0 || walk->out->n < walk->limit);
}

/* Collects the references of all matching series in the query's arena. */
static bool matching_refs(struct block_querier *querier, const struct matchers *matchers,
                          uint32_t **refs, size_t *n, struct err *err)
{
    struct postings *postings =
        postings_for_matchers(&querier->block->index.source, querier->base.arena, matchers, err);
    if (!postings)
        return false;

    *refs = arena_try_alloc_array(querier->base.arena, postings->estimate + 1, sizeof **refs);
    if (!*refs)
        return out_of_memory(err);
    *n = 0;
    while (postings_next(postings))
        (*refs)[(*n)++] = postings->at;
    return true;
}

static bool block_label_values(struct querier *base, struct str name,
                               const struct matchers *matchers, size_t limit, struct strs *out,
                               struct err *err)
{
    static const struct matchers none = { 0 };
    struct block_querier *querier = querier_of(base);
    struct values_walk walk = { .querier = querier,
                                .matchers = matchers ? matchers : &none,
                                .name = name,
                                .limit = limit,
                                .out = out };
    uint32_t *refs = NULL;
    bool matches_other_labels = false;
    *out = (struct strs){ 0 };

    for (size_t i = 0; i < walk.matchers->n; i++)
        matches_other_labels |= !str_eq(walk.matchers->v[i].name, name);
    if (matches_other_labels) {
        if (!matching_refs(querier, walk.matchers, &refs, &walk.refs_count, err))
            return false;
        if (walk.refs_count == 0)
            return true;
        walk.refs = refs;
    }

    if (!index_values(&querier->block->index, name, STR_EMPTY, values_visit, &walk, err))
        return false;
    return walk.err.code == ERR_NONE || err_copy(err, &walk.err);
}

/* Collects the sorted label names of the matching series. */
static bool names_of_series(struct block_querier *querier, const struct matchers *matchers,
                            struct strs *out, struct err *err)
{
    const struct index_reader *index = &querier->block->index;
    struct postings *postings =
        postings_for_matchers(&querier->block->index.source, querier->base.arena, matchers, err);
    size_t seen_bits = (size_t)index->symbols_count + 1;
    size_t capacity = 0;
    bool ok = postings != NULL;
    uint64_t *seen = mem_alloc_array(seen_bits / 64 + 1, sizeof *seen);

    while (ok && postings_next(postings)) {
        ok = index_series_read(index, postings->at, &querier->scratch, err);
        for (size_t i = 0; ok && i < querier->scratch.labels_count; i++) {
            uint32_t symbol = querier->scratch.symbols[2 * i];
            struct str text;
            if (symbol < seen_bits && seen[symbol / 64] >> (symbol % 64) & 1)
                continue;
            if (symbol < seen_bits)
                seen[symbol / 64] |= UINT64_C(1) << (symbol % 64);
            ok = index_symbol(index, symbol, &text, err) &&
                 strs_push(querier->base.arena, out, &capacity, text, err);
        }
    }

    mem_free(seen);
    /* In index version 1, symbols are offsets that the bitmap may not cover, so duplicates can
     * remain. */
    out->n = ok ? str_sort_unique(out->v, out->n, /*limit=*/0) : 0;
    return ok;
}

static bool block_label_names(struct querier *base, const struct matchers *matchers, size_t limit,
                              struct strs *out, struct err *err)
{
    struct block_querier *querier = querier_of(base);
    const struct index_reader *index = &querier->block->index;
    *out = (struct strs){ 0 };

    if (matchers && matchers->n) {
        if (!names_of_series(querier, matchers, out, err))
            return false;
    } else {
        out->v = arena_try_alloc_array(base->arena, index->names_count, sizeof *out->v);
        if (!out->v)
            return out_of_memory(err);
        for (size_t i = 0; i < index->names_count; i++)
            out->v[out->n++] = index->names[i].name;
    }

    if (limit && out->n > limit)
        out->n = limit;
    return true;
}

static void block_querier_close(struct querier *base)
{
    struct block_querier *querier = querier_of(base);
    segments_scan_end(&querier->block->chunks, &querier->scan);
    index_series_deinit(&querier->scratch);
    mem_free(querier->label_buffer);
    block_tombstones_release(querier->tombstones);
    block_release(querier->block);
}

static const struct querier_ops querier_ops = {
    .select = block_select,
    .label_values = block_label_values,
    .label_names = block_label_names,
    .close = block_querier_close,
};

struct querier *block_querier(struct block *block, struct arena *arena, int64_t mint, int64_t maxt)
{
    struct block_querier *querier = ARENA_NEW(arena, struct block_querier);
    *querier = (struct block_querier){
        .base = { .ops = &querier_ops, .arena = arena, .mint = mint, .maxt = maxt },
        .block = block_retain(block),
        .tombstones = block_tombstones(block),
        .scan.trail_bytes = maxt >= mint && (uint64_t)maxt - (uint64_t)mint <= SHORT_QUERY_MS
                                ? SHORT_QUERY_TRAIL_BYTES
                                : 0,
    };
    return &querier->base;
}

void block_querier_reuse_labels(struct querier *base)
{
    querier_of(base)->reuses_labels = true;
}

void block_querier_cache_counters(struct querier *base, struct counter_cache *cache)
{
    querier_of(base)->counters = cache;
}
