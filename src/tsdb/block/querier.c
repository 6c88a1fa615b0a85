/* Implements the querier interface for a block. Postings are iterated lazily in reference order,
 * which is also label order. Chunks are decoded only when a series is read.
 *
 * - Q1: Unless the caller allows reuse, each series takes space for its labels and chunk references
 *   in the query's arena. The strings stay in the mapping. Chunk pages behind a scan are evicted,
 *   so resident memory does not grow with the amount of data read.
 * - Q2: A series is omitted if all its chunks in the time range are completely deleted. */
#include "tsdb/block/block.h"

#include "base/mem.h"
#include "model/storage/interrupt.h"
#include "tsdb/block/chunkenc/chunk.h"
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
    bool reuses_labels;
    struct label *label_buffer;
    size_t label_buffer_capacity;
};
struct block_series {
    struct series base;
    struct block_querier *q;
    const struct intervals *gone;
    size_t chunks_count;

    /* The labels follow the chunks unless the querier reuses one array. */
    struct index_chunk chunks[];
};
struct block_set {
    struct series_set base;
    struct block_querier *q;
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
static bool read_failed(const struct block_querier *q, struct err *err)
{
    if (err->code == ERR_CORRUPT)
        atomic_store(&q->block->corrupt, true);
    return err_wrap(err, "block %s", q->block->meta.ulid.text);
}

/* ---- Series ---- */

static bool series_columns(struct series *base, int64_t mint, int64_t maxt, struct columns *out,
                           struct err *err)
{
    struct block_series *s = container_of(base, struct block_series, base);
    size_t n0 = out->n, hn0 = out->hn;
    mint = mint > s->q->base.mint ? mint : s->q->base.mint;
    maxt = maxt < s->q->base.maxt ? maxt : s->q->base.maxt;

    for (size_t i = 0; i < s->chunks_count; i++) {
        const struct index_chunk *c = &s->chunks[i];
        struct chunk_bytes data;
        if (c->maxt < mint || c->mint > maxt || intervals_contain(s->gone, c->mint, c->maxt))
            continue;

        if (i + 1 < s->chunks_count)
            segments_prefetch(&s->q->block->chunks, c[1].ref);
        if (!segments_chunk(&s->q->block->chunks, c->ref, &data, err) ||
            !chunk_decode(data.encoding, data.bytes, mint, maxt, out, err))
            return read_failed(s->q, err);
        segments_scan_at(&s->q->block->chunks, &s->q->scan, c->ref);
    }

    columns_drop_intervals(out, n0, hn0, s->gone);
    return true;
}

static bool series_encoded(struct series *base, int64_t mint, int64_t maxt, chunk_visit *visit,
                           void *arg, struct err *err)
{
    struct block_series *s = container_of(base, struct block_series, base);
    for (size_t i = 0; i < s->chunks_count; i++) {
        const struct index_chunk *c = &s->chunks[i];
        struct chunk_bytes data;
        if (c->maxt < mint || c->mint > maxt || intervals_contain(s->gone, c->mint, c->maxt))
            continue;

        if (!segments_chunk(&s->q->block->chunks, c->ref, &data, err))
            return read_failed(s->q, err);
        segments_prefetch(&s->q->block->chunks, c->ref + segments_chunk_bytes(&data));

        struct encoded_chunk e = { c->mint, c->maxt, data.encoding, data.bytes };
        bool ok = intervals_overlap(s->gone, c->mint, c->maxt)
                      ? chunk_without(&e, s->gone, visit, arg, err)
                      : visit(arg, &e, err);
        if (!ok)
            return false;
    }
    return true;
}

static const struct series_ops series_ops = { .read = series_columns, .chunks = series_encoded };

/* ---- Series sets ---- */

static bool out_of_memory(struct err *err)
{
    return err_set(err, ERR_LIMIT, "too many series: the query's memory is full");
}

/* Finds the chunks of q->scratch that overlap the query range. Returns their number, or 0 if all of
 * them are deleted (Q2). */
static size_t chunks_in_range(const struct block_querier *q, const struct intervals *gone,
                              const struct index_chunk **first)
{
    const struct index_chunk *from = q->scratch.chunks, *to = from + q->scratch.chunks_count;
    while (from < to && from->maxt < q->base.mint)
        from++;
    while (to > from && to[-1].mint > q->base.maxt)
        to--;

    *first = from;
    for (const struct index_chunk *c = from; c < to; c++)
        if (!intervals_contain(gone, c->mint, c->maxt))
            return (size_t)(to - from);
    return 0;
}

/* Returns memory for one series, or NULL if the arena is full. If the caller allows reuse, two
 * buffers alternate. */
static struct block_series *alloc_series(struct block_set *set, size_t bytes)
{
    struct series_buffer *r = &set->buffers[set->current_buffer ^= 1];
    if (!set->base.may_reuse || bytes > r->bytes)
        *r = (struct series_buffer){ arena_try_alloc(set->q->base.arena, bytes), bytes };
    r->bytes = r->p ? r->bytes : 0;
    return r->p;
}

/* Sets *out to the next series with data in the range, or to NULL at the end. */
static bool find_series(struct block_set *set, struct series **out, struct err *err)
{
    struct block_querier *q = set->q;
    const struct index_chunk *chunks = NULL;
    const struct intervals *gone = NULL;
    size_t n = 0;
    *out = NULL;

    while (n == 0) {
        if (!set->left || !postings_next(set->postings)) {
            set->left = 0;
            return true;
        }

        if (!index_series_read(&q->block->index, set->postings->at, &q->scratch, err))
            return read_failed(q, err);
        gone = tombstones_get(&q->tombstones->t, set->postings->at);
        n = chunks_in_range(q, gone, &chunks);
    }

    segments_prefetch(&q->block->chunks, chunks->ref);
    const size_t labels = q->scratch.labels_count, labels_bytes = labels * sizeof(struct label);
    struct block_series *s =
        alloc_series(set, sizeof *s + n * sizeof *chunks + (q->reuses_labels ? 0 : labels_bytes));
    if (!s)
        return out_of_memory(err);

    if (q->reuses_labels)
        MEM_RESERVE(q->label_buffer, q->label_buffer_capacity, labels + 1);
    struct label *v = q->reuses_labels ? q->label_buffer : (struct label *)(s->chunks + n);
    *s = (struct block_series){ .base = { .ops = &series_ops, .labels = { v, labels } },
                                .q = q,
                                .gone = gone,
                                .chunks_count = n };
    memcpy(s->chunks, chunks, n * sizeof *chunks);

    set->left--;
    *out = &s->base;
    return index_series_labels(&q->block->index, &q->scratch, v, err);
}

static bool set_next(struct series_set *base, struct series **out, struct err *err)
{
    struct block_set *set = container_of(base, struct block_set, base);
    *out = set->ahead;
    if (!*out && !find_series(set, out, err))
        return false;
    return set->q->reuses_labels || find_series(set, &set->ahead, err);
}

static const struct series_set_ops set_ops = { .next = set_next };

static struct block_querier *querier_of(struct querier *q)
{
    return container_of(q, struct block_querier, base);
}

static bool block_select(struct querier *base, const struct matchers *ms,
                         const struct select_hints *hints, struct series_set **out, struct err *err)
{
    struct block_querier *q = querier_of(base);
    struct postings *p = postings_for_matchers(&q->block->index.source, base->arena, ms, err);
    if (!p)
        return read_failed(q, err);

    struct block_set *set = ARENA_NEW(base->arena, struct block_set);
    *set =
        (struct block_set){ .base = { .ops = &set_ops }, .q = q, .postings = p, .left = SIZE_MAX };
    if (hints && hints->limit)
        set->left = hints->limit;
    *out = &set->base;
    return true;
}

/* ---- Label names and values ---- */

struct values_walk {
    struct block_querier *q;
    const struct matchers *ms; /* Those that apply to `name` are tested against each value. */
    struct str name;
    const uint32_t *refs; /* The series that satisfy the matchers, or NULL for all series. */
    size_t refs_count, limit, capacity;
    struct strs *out;
    struct err err;
};

static bool strs_push(struct arena *a, struct strs *s, size_t *capacity, struct str v,
                      struct err *err)
{
    if (s->n == *capacity) {
        size_t more = *capacity ? *capacity * 2 : 64;
        struct str *grown = arena_try_alloc_array(a, more, sizeof *grown);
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
    struct values_walk *w = arg;
    struct block_querier *q = w->q;
    for (size_t i = 0; i < w->ms->n; i++) {
        if (!storage_may_continue(&w->err))
            return false;
        if (str_eq(w->ms->v[i].name, w->name) && !matcher_matches_value(&w->ms->v[i], value))
            return true;
    }

    if (w->refs) {
        const uint8_t *list;
        size_t n;
        if (!index_list(&q->block->index, list_at, &list, &n, &w->err))
            return false;
        struct arena *a = q->base.arena;
        struct postings **pair = arena_alloc_array(a, 2, sizeof(struct postings *));
        pair[0] = postings_be(a, list, n);
        pair[1] = postings_list(a, w->refs, w->refs_count);
        if (!postings_next(postings_and(a, pair, 2)))
            return true;
    }

    return strs_push(q->base.arena, w->out, &w->capacity, value, &w->err) &&
           (w->limit == 0 || w->out->n < w->limit);
}

/* Collects the references of all matching series in the query's arena. */
static bool matching_refs(struct block_querier *q, const struct matchers *ms, uint32_t **refs,
                          size_t *n, struct err *err)
{
    struct postings *p = postings_for_matchers(&q->block->index.source, q->base.arena, ms, err);
    if (!p)
        return false;

    *refs = arena_try_alloc_array(q->base.arena, p->estimate + 1, sizeof **refs);
    if (!*refs)
        return out_of_memory(err);
    *n = 0;
    while (postings_next(p))
        (*refs)[(*n)++] = p->at;
    return true;
}

static bool block_label_values(struct querier *base, struct str name, const struct matchers *ms,
                               size_t limit, struct strs *out, struct err *err)
{
    static const struct matchers none = { 0 };
    struct block_querier *q = querier_of(base);
    struct values_walk w = {
        .q = q, .ms = ms ? ms : &none, .name = name, .limit = limit, .out = out
    };
    uint32_t *refs = NULL;
    bool others = false;
    *out = (struct strs){ 0 };

    for (size_t i = 0; i < w.ms->n; i++)
        others |= !str_eq(w.ms->v[i].name, name);
    if (others) {
        if (!matching_refs(q, w.ms, &refs, &w.refs_count, err))
            return false;
        if (w.refs_count == 0)
            return true;
        w.refs = refs;
    }

    if (!index_values(&q->block->index, name, STR_EMPTY, values_visit, &w, err))
        return false;
    return w.err.code == ERR_NONE || err_copy(err, &w.err);
}

/* Collects the sorted label names of the matching series. */
static bool names_of_series(struct block_querier *q, const struct matchers *ms, struct strs *out,
                            struct err *err)
{
    const struct index_reader *ix = &q->block->index;
    struct postings *p = postings_for_matchers(&q->block->index.source, q->base.arena, ms, err);
    size_t seen_bits = (size_t)ix->symbols_count + 1, capacity = 0;
    bool ok = p != NULL;
    uint64_t *seen = mem_alloc_array(seen_bits / 64 + 1, sizeof *seen);

    while (ok && postings_next(p)) {
        ok = index_series_read(ix, p->at, &q->scratch, err);
        for (size_t i = 0; ok && i < q->scratch.labels_count; i++) {
            uint32_t symbol = q->scratch.symbols[2 * i];
            struct str text;
            if (symbol < seen_bits && seen[symbol / 64] >> (symbol % 64) & 1)
                continue;
            if (symbol < seen_bits)
                seen[symbol / 64] |= UINT64_C(1) << (symbol % 64);
            ok = index_symbol(ix, symbol, &text, err) &&
                 strs_push(q->base.arena, out, &capacity, text, err);
        }
    }

    mem_free(seen);
    out->n = ok ? str_sort_unique(out->v, out->n, 0)
                /* In index version 1, symbols are offsets that the bitmap may not cover, so
                 * duplicates can remain. */
                : 0;
    return ok;
}

static bool block_label_names(struct querier *base, const struct matchers *ms, size_t limit,
                              struct strs *out, struct err *err)
{
    struct block_querier *q = querier_of(base);
    const struct index_reader *ix = &q->block->index;
    *out = (struct strs){ 0 };

    if (ms && ms->n) {
        if (!names_of_series(q, ms, out, err))
            return false;
    } else {
        out->v = arena_try_alloc_array(base->arena, ix->names_count, sizeof *out->v);
        if (!out->v)
            return out_of_memory(err);
        for (size_t i = 0; i < ix->names_count; i++)
            out->v[out->n++] = ix->names[i].name;
    }

    if (limit && out->n > limit)
        out->n = limit;
    return true;
}

static void block_querier_close(struct querier *base)
{
    struct block_querier *q = querier_of(base);
    segments_scan_end(&q->block->chunks, &q->scan);
    index_series_deinit(&q->scratch);
    mem_free(q->label_buffer);
    tombstones_release(q->tombstones);
    block_release(q->block);
}

static const struct querier_ops querier_ops = {
    .select = block_select,
    .label_values = block_label_values,
    .label_names = block_label_names,
    .close = block_querier_close,
};

struct querier *block_querier(struct block *b, struct arena *a, int64_t mint, int64_t maxt)
{
    struct block_querier *q = ARENA_NEW(a, struct block_querier);
    *q = (struct block_querier){
        .base = { .ops = &querier_ops, .arena = a, .mint = mint, .maxt = maxt },
        .block = block_retain(b),
        .tombstones = block_tombstones(b),
        .scan.trail_bytes = maxt >= mint && (uint64_t)maxt - (uint64_t)mint <= SHORT_QUERY_MS
                                ? SHORT_QUERY_TRAIL_BYTES
                                : 0,
    };
    return &q->base;
}

void block_querier_reuse_labels(struct querier *base)
{
    querier_of(base)->reuses_labels = true;
}
