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

unsigned view_aggregates(enum view_aggregate aggregate)
{
    if (aggregate == VIEW_AGGREGATE_AVERAGE)
        return view_aggregates(VIEW_AGGREGATE_COUNT) | view_aggregates(VIEW_AGGREGATE_SUM);
    /* Bit 0 requests the raw samples, and the aggregates follow it. */
    return 1u << (1 + aggregate_of[aggregate]);
}

/* Returns an aggregate of the chunk. The aggregates follow the raw part, which has index 0. */
static const struct aggr_part *part_of(const struct store_chunk *chunk,
                                       enum view_aggregate aggregate)
{
    return &chunk->parts[1 + aggregate_of[aggregate]];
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
    size_t floats_end = out->n, histograms_end = out->hn;
    struct columns counts = { 0 };
    const bool ok = decode_part(part_of(chunk, VIEW_AGGREGATE_COUNT), &counts, err) &&
                    decode_part(part_of(chunk, VIEW_AGGREGATE_SUM), out, err);

    for (size_t i = 0; ok && i < counts.n && floats_end < out->n; i++)
        out->v[floats_end++] /= counts.v[i];
    for (size_t i = 0; ok && i < counts.n && histograms_end < out->hn; i++)
        float_histogram_div(out->h[histograms_end++], counts.v[i]);
    out->n = floats_end;
    out->hn = histograms_end;

    columns_deinit(&counts);
    return ok;
}

/* Appends the raw samples of the chunk or, if it is downsampled, the reader's aggregate. */
static bool decode_chunk(struct view_lane_reader *reader, const struct store_chunk *chunk,
                         struct columns *out, struct err *err)
{
    const struct aggr_part *part = &chunk->parts[STORE_RAW];
    if (part->encoding == CHUNK_NONE) {
        if (reader->aggregate == VIEW_AGGREGATE_AVERAGE)
            return decode_averages(chunk, out, err);
        part = part_of(chunk, reader->aggregate);
        if (reader->aggregate == VIEW_AGGREGATE_COUNTER && part->encoding == CHUNK_FLOAT_HISTOGRAM)
            return view_histogram_counter_read(chunk, out, err);
        if (reader->aggregate == VIEW_AGGREGATE_COUNTER && !reader->remove_resets)
            return view_float_counter_read(chunk, out, err);
    }
    if (!reader->remove_resets)
        return decode_part(part, out, err);

    /* A counter aggregate repeats its last timestamp, and the replay needs both of these points. */
    const size_t first = out->n;
    if (!aggr_part_read(part, out, err))
        return false;
    counter_replay_columns(&reader->replay, out, first);
    return true;
}

/* Trims one pair of timestamp and value arrays from the index `first` on, and returns the new
 * count. */
static size_t trim_arrays(int64_t *times, void *values, size_t value_bytes, size_t first,
                          size_t count, int64_t mint, int64_t maxt)
{
    size_t from = first;
    while (count > first && times[count - 1] > maxt)
        count--;
    while (from < count && times[from] < mint)
        from++;

    if (from > first) {
        char *bytes = values;
        memmove(times + first, times + from, (count - from) * sizeof *times);
        memmove(bytes + first * value_bytes, bytes + from * value_bytes,
                (count - from) * value_bytes);
    }
    return first + count - from;
}

void view_lane_trim(struct columns *samples, size_t first_float, size_t first_histogram,
                    int64_t mint, int64_t maxt)
{
    samples->n = trim_arrays(samples->t, samples->v, sizeof *samples->v, first_float, samples->n,
                             mint, maxt);
    samples->hn = trim_arrays(samples->ht, samples->h, sizeof(struct float_histogram *),
                              first_histogram, samples->hn, mint, maxt);
}

bool view_lane_reader_append(struct view_lane_reader *reader, const struct store_chunk *chunk,
                             struct columns *out, struct err *err)
{
    const size_t first_float = out->n, first_histogram = out->hn;
    if (reader->exhausted)
        return true;
    if (!decode_chunk(reader, chunk, out, err) || !columns_charge(out, err))
        return false;
    view_lane_trim(out, first_float, first_histogram, reader->mint, reader->maxt);

    /* A chunk holds either floats or histograms. */
    if (out->n > first_float || out->hn > first_histogram) {
        const int64_t latest = out->n > first_float ? out->t[out->n - 1] : out->ht[out->hn - 1];
        reader->exhausted = latest == reader->maxt;
        if (!reader->exhausted)
            reader->mint = latest + 1;
    }
    return true;
}

void view_lane_index(struct view_lane *lane)
{
    struct columns *samples = &lane->samples;
    if (samples->hn == 0)
        return;

    size_t floats = samples->n, histograms = samples->hn;
    columns_reserve(samples, histograms);
    samples->n += histograms;
    lane->histograms = mem_alloc_array(samples->n, sizeof(struct float_histogram *));

    /* Merging from the back moves each float before its slot is overwritten. */
    while (histograms > 0) {
        const size_t to = floats + histograms - 1;
        if (floats > 0 && samples->t[floats - 1] > samples->ht[histograms - 1]) {
            floats--;
            samples->t[to] = samples->t[floats];
            samples->v[to] = samples->v[floats];
        } else {
            histograms--;
            lane->histograms[to] = samples->h[histograms];
            samples->t[to] = samples->ht[histograms];
            samples->v[to] =
                float_histogram_is_stale(samples->h[histograms]) ? stale_nan() : (double)NAN;
        }
    }
}

void view_lane_copy_histogram(const struct view_lane *lane, size_t index, struct columns *out)
{
    columns_copy_histogram(out, lane->samples.t[index], lane->histograms[index]);
}

void view_lane_deinit(struct view_lane *lane)
{
    columns_deinit(&lane->samples);
    mem_free(lane->histograms);
}
