/* Decodes a lane, which is a sequence of chunks that is read as the samples of one replica. Each
 * chunk is decoded to the end of the output arrays and then trimmed in place, so a series without
 * overlapping chunks needs no intermediate copy. */
#include "longterm/querier/lane_int.h"

#include "base/mem.h"
#include "tsdb/block/chunkenc/chunk.h"

#include <string.h>

static const enum aggregate aggregate_of[] = {
    [VIEW_AGGREGATE_COUNT] = AGGR_COUNT,     [VIEW_AGGREGATE_SUM] = AGGR_SUM,
    [VIEW_AGGREGATE_MIN] = AGGR_MIN,         [VIEW_AGGREGATE_MAX] = AGGR_MAX,
    [VIEW_AGGREGATE_COUNTER] = AGGR_COUNTER,
};

unsigned view_aggregates(enum view_aggregate w)
{
    if (w == VIEW_AGGREGATE_AVERAGE)
        return view_aggregates(VIEW_AGGREGATE_COUNT) | view_aggregates(VIEW_AGGREGATE_SUM);
    return 1u << (1 + aggregate_of[w]);
}

static const struct aggr_part *part_of(const struct store_chunk *chunk, enum view_aggregate w)
{
    return &chunk->parts[1 + aggregate_of[w]];
}

/* Appends the samples of a part, which may be absent, in ascending order. */
static bool decode_part(const struct aggr_part *part, struct columns *out, struct err *err)
{
    return part->encoding == CHUNK_NONE ||
           chunk_decode(part->encoding, part->bytes, INT64_MIN, INT64_MAX, out, err);
}

/* Appends the quotients of the sums and the counts. A sum without a count is dropped. */
static bool decode_averages(const struct store_chunk *chunk, struct columns *out, struct err *err)
{
    size_t n = out->n, hn = out->hn;
    struct columns counts = { 0 };
    const bool ok = decode_part(part_of(chunk, VIEW_AGGREGATE_COUNT), &counts, err) &&
                    decode_part(part_of(chunk, VIEW_AGGREGATE_SUM), out, err);

    for (size_t i = 0; ok && i < counts.n && n < out->n; i++)
        out->v[n++] /= counts.v[i];
    for (size_t i = 0; ok && i < counts.n && hn < out->hn; i++)
        float_histogram_div(out->h[hn++], counts.v[i]);
    out->n = n;
    out->hn = hn;

    columns_deinit(&counts);
    return ok;
}

static bool decode(struct view_lane_reader *r, const struct store_chunk *chunk, struct columns *out,
                   struct err *err)
{
    const struct aggr_part *part = &chunk->parts[STORE_RAW];
    if (part->encoding == CHUNK_NONE) {
        if (r->aggregate == VIEW_AGGREGATE_AVERAGE)
            return decode_averages(chunk, out, err);
        part = part_of(chunk, r->aggregate);
    }
    if (!r->remove_resets)
        return decode_part(part, out, err);

    /* A counter aggregate repeats its last timestamp, and the replay needs both of these points. */
    const size_t first = out->n;
    if (!aggr_part_read(part, out, err))
        return false;
    counter_replay_columns(&r->replay, out, first);
    return true;
}

/* Trims one pair of timestamp and value arrays from the index `first` on, and returns the new
 * count. */
static size_t trim(int64_t *t, void *values, size_t value_bytes, size_t first, size_t count,
                   int64_t mint, int64_t maxt)
{
    size_t from = first;
    while (count > first && t[count - 1] > maxt)
        count--;
    while (from < count && t[from] < mint)
        from++;

    if (from > first) {
        char *v = values;
        memmove(t + first, t + from, (count - from) * sizeof *t);
        memmove(v + first * value_bytes, v + from * value_bytes, (count - from) * value_bytes);
    }
    return first + count - from;
}

void view_lane_trim(struct columns *c, size_t n, size_t hn, int64_t mint, int64_t maxt)
{
    c->n = trim(c->t, c->v, sizeof *c->v, n, c->n, mint, maxt);
    c->hn = trim(c->ht, c->h, sizeof(struct float_histogram *), hn, c->hn, mint, maxt);
}

bool view_lane_reader_append(struct view_lane_reader *r, const struct store_chunk *chunk,
                             struct columns *out, struct err *err)
{
    const size_t n = out->n, hn = out->hn;
    if (r->exhausted)
        return true;
    if (!decode(r, chunk, out, err))
        return false;
    view_lane_trim(out, n, hn, r->mint, r->maxt);

    /* A chunk holds either floats or histograms. */
    if (out->n > n || out->hn > hn) {
        const int64_t latest = out->n > n ? out->t[out->n - 1] : out->ht[out->hn - 1];
        r->exhausted = latest == r->maxt;
        if (!r->exhausted)
            r->mint = latest + 1;
    }
    return true;
}

void view_lane_index(struct view_lane *lane)
{
    struct columns *c = &lane->samples;
    if (c->hn == 0)
        return;

    size_t floats = c->n, histograms = c->hn;
    columns_reserve(c, histograms);
    c->n += histograms;
    lane->histograms = mem_alloc_array(c->n, sizeof(struct float_histogram *));

    /* Merging from the back moves each float before its slot is overwritten. */
    while (histograms > 0) {
        const size_t to = floats + histograms - 1;
        if (floats > 0 && c->t[floats - 1] > c->ht[histograms - 1]) {
            floats--;
            c->t[to] = c->t[floats];
            c->v[to] = c->v[floats];
        } else {
            histograms--;
            lane->histograms[to] = c->h[histograms];
            c->t[to] = c->ht[histograms];
            c->v[to] = float_histogram_is_stale(c->h[histograms]) ? stale_nan() : (double)NAN;
        }
    }
}

void view_lane_copy_histogram(const struct view_lane *lane, size_t index, struct columns *out)
{
    struct float_histogram *copy = ARENA_NEW(columns_arena(out), struct float_histogram);
    float_histogram_copy(columns_arena(out), lane->histograms[index], copy);
    columns_push_histogram(out, lane->samples.t[index], copy);
}

void view_lane_deinit(struct view_lane *lane)
{
    columns_deinit(&lane->samples);
    mem_free(lane->histograms);
}
