/* Downsamples a series to a lower resolution. Divides one series into batches, each of which
 * becomes one downsampled chunk. floats.c and histograms.c compute the aggregates of a batch.
 *
 * The chunks of the series are first split into runs that hold only floats or only histograms. A
 * run is then divided into batches of about equal size. A batch of raw samples ends at the end of a
 * window, and a batch of aggregates consists of whole input chunks.
 *
 * The borders of the batches affect the stored counter values and thus the results of queries. They
 * are therefore placed exactly where Thanos places them. */
#include "longterm/downsample/downsample_int.h"

#include "base/bytes.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "tsdb/block/chunkenc/chunk.h"

#include <math.h>

/* The number of windows that a chunk should not exceed. */
#define WINDOWS_TARGET 140
/* The distance that raw samples are assumed to have. */
#define RAW_INTERVAL_MS 60000
/* The hard limit. It leaves room for partial windows at both ends and a counter's two raw
 * points. */
#define WINDOWS_MAX (XOR_SAMPLES_MAX - 5)

static uint64_t distance_ms(int64_t mint, int64_t maxt)
{
    return maxt > mint ? (uint64_t)maxt - (uint64_t)mint : 0;
}

/* Returns the number of batches for a run of `samples` points from mint to maxt. The number of
 * windows is estimated from the duration, and is reduced in proportion if points are missing. */
static size_t batches_count(const struct downsampler *downsampler, int64_t mint, int64_t maxt,
                            size_t samples)
{
    const uint64_t duration_ms = distance_ms(mint, maxt);
    const uint64_t windows = duration_ms / (uint64_t)downsampler->to_ms;
    const double samples_if_dense =
        (double)duration_ms /
        (double)(downsampler->from_ms ? downsampler->from_ms : RAW_INTERVAL_MS);
    const double density =
        (double)samples < samples_if_dense ? (double)samples / samples_if_dense : 1;

    const size_t expected = (size_t)((double)windows * density) + 1;
    return expected / (WINDOWS_TARGET + 1) + 1;
}

bool downsample_check_room(int64_t mint, int64_t maxt, size_t n, int64_t resolution_ms,
                           struct err *err)
{
    if (n <= WINDOWS_MAX || distance_ms(mint, maxt) / (uint64_t)resolution_ms <= WINDOWS_MAX)
        return true;
    return err_set(err, ERR_LIMIT, "%zu samples are too far apart for one chunk", n);
}

bool downsample_add_chunk(struct downsampler *downsampler, const struct aggr_chunk *aggregates,
                          int64_t mint, int64_t maxt, struct chunk_list *out, struct err *err)
{
    buf_reset(&downsampler->encoded);
    aggr_chunk_encode(aggregates, &downsampler->encoded);
    const struct encoded_chunk chunk = { mint, maxt, CHUNK_AGGR, buf_view(&downsampler->encoded) };
    return chunk_list_add(out, &chunk, err);
}

/* Consecutive input chunks of one sample type. */
struct run {
    const struct encoded_chunk *chunks;
    const struct aggr_chunk *aggregates; /* the same chunks, parsed; NULL for raw input */
    size_t count;
    bool histograms;
};

/* ---- raw input ---- */

/* Returns the value that decides whether a sample is NaN or a staleness marker. */
static double scalar_of(const struct raw_sample *s)
{
    if (s->h)
        return s->h->sum;
    return s->fh ? s->fh->sum : f64_from_bits(s->v);
}

/* Decodes the run into downsampler->samples, without staleness markers. Histograms are stored in
 * `arena`. */
static bool decode_run(struct downsampler *downsampler, const struct run *run, struct arena *arena,
                       struct err *err)
{
    struct raw_samples *samples = &downsampler->samples;
    samples->n = 0;
    for (size_t i = 0; i < run->count; i++) {
        const size_t first = samples->n;
        if (!raw_decode(&run->chunks[i], INT64_MIN, INT64_MAX, /*deleted=*/NULL, arena, samples,
                        err))
            return false;

        size_t kept = first;
        for (size_t k = first; k < samples->n; k++)
            if (!is_stale_nan(scalar_of(&samples->v[k])))
                samples->v[kept++] = samples->v[k];
        samples->n = kept;

        /* The samples within a chunk are in order, so only the border between chunks is checked. */
        if (first > 0 && kept > first &&
            !check_order(samples->v[first - 1].t, samples->v[first].t, err))
            return false;
    }
    return true;
}

/* Writes one batch. Its NaN samples have counted toward its size, and are now removed in place. */
static bool write_raw_batch(struct downsampler *downsampler, const struct run *run,
                            struct raw_sample *samples, size_t count, struct chunk_list *out,
                            struct err *err)
{
    size_t n = 0;
    for (size_t i = 0; i < count; i++)
        if (!isnan(scalar_of(&samples[i])))
            samples[n++] = samples[i];
    if (n == 0)
        return true;

    if (!downsample_check_room(samples[0].t, samples[n - 1].t, n, downsampler->to_ms, err))
        return false;
    return run->histograms ? downsample_raw_histograms(downsampler, samples, n, out, err)
                           : downsample_raw_floats(downsampler, samples, n, out, err);
}

static bool downsample_raw(struct downsampler *downsampler, const struct run *run,
                           struct chunk_list *out, struct err *err)
{
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    bool ok = decode_run(downsampler, run, &arena, err);

    struct raw_sample *samples = downsampler->samples.v;
    const size_t n = ok ? downsampler->samples.n : 0;
    const size_t batch_size =
        n > 0 ? n / batches_count(downsampler, samples[0].t, samples[n - 1].t, n) + 1 : 0;
    for (size_t first = 0, end; ok && first < n; first = end) {
        end = first + min_size(batch_size, n - first);
        /* Extend the batch to the end of its last window, so that no window spans two chunks. */
        const int64_t last_window = window_end(samples[end - 1].t, downsampler->to_ms);
        while (end < n && samples[end].t <= last_window)
            end++;
        ok = write_raw_batch(downsampler, run, samples + first, end - first, out, err);
    }

    arena_deinit(&arena);
    return ok;
}

/* ---- aggregated input ---- */

static bool is_histogram_encoding(uint8_t encoding)
{
    return encoding != CHUNK_NONE && !chunk_encoding_is_float(encoding);
}

/* Parses a chunk of a downsampled block. The counter determines its sample type. The sum must have
 * the same type and the other aggregates must be floats, unless they are absent. */
static bool parse_aggregates(const struct encoded_chunk *chunk, struct aggr_chunk *parsed,
                             struct err *err)
{
    if (!aggr_chunk_decode(chunk->bytes, parsed, err))
        return false;

    const bool histograms = is_histogram_encoding(parsed->parts[AGGR_COUNTER].encoding);
    for (size_t part = 0; part < AGGREGATES; part++) {
        const bool expected = histograms && (part == AGGR_SUM || part == AGGR_COUNTER);
        const uint8_t encoding = parsed->parts[part].encoding;
        if (encoding != CHUNK_NONE && is_histogram_encoding(encoding) != expected)
            return err_set(err, ERR_CORRUPT, "an aggregate chunk mixes floats and histograms");
    }
    return true;
}

static bool downsample_aggregates(struct downsampler *downsampler, const struct run *run,
                                  struct chunk_list *out, struct err *err)
{
    size_t points = 0;
    for (size_t i = 0; i < run->count; i++) {
        const struct aggr_part *counts = &run->aggregates[i].parts[AGGR_COUNT];
        points += chunk_samples(counts->encoding, counts->bytes);
    }

    const size_t batches =
        batches_count(downsampler, run->chunks[0].mint, run->chunks[run->count - 1].maxt, points);
    const size_t batch_size = batches < run->count ? run->count / batches : 1;
    bool ok = true;
    for (size_t first = 0; ok && first < run->count; first += batch_size) {
        const struct aggr_chunk *batch = run->aggregates + first;
        const size_t n = min_size(batch_size, run->count - first);
        ok = run->histograms ? downsample_aggregated_histograms(downsampler, batch, n, out, err)
                             : downsample_aggregated_floats(downsampler, batch, n, out, err);
    }
    return ok;
}

/* ---- series ---- */

static bool holds_histograms(const struct downsampler *downsampler, const struct chunk_list *in,
                             size_t i)
{
    return is_histogram_encoding(downsampler->from_ms
                                     ? downsampler->parsed[i].parts[AGGR_COUNTER].encoding
                                     : in->v[i].encoding);
}

static bool downsample_runs(struct downsampler *downsampler, const struct chunk_list *in,
                            struct chunk_list *out, struct err *err)
{
    /* A resolution of 0 means raw input. Any other input consists of aggregate chunks. */
    if (downsampler->from_ms) {
        MEM_RESERVE(downsampler->parsed, downsampler->parsed_capacity, in->n);
        for (size_t i = 0; i < in->n; i++)
            if (!parse_aggregates(&in->v[i], &downsampler->parsed[i], err))
                return false;
    }

    for (size_t first = 0; first < in->n;) {
        struct run run = { .chunks = in->v + first,
                           .aggregates = downsampler->from_ms ? downsampler->parsed + first : NULL,
                           .histograms = holds_histograms(downsampler, in, first) };
        while (first < in->n && holds_histograms(downsampler, in, first) == run.histograms) {
            run.count++;
            first++;
        }

        const bool ok = run.aggregates ? downsample_aggregates(downsampler, &run, out, err)
                                       : downsample_raw(downsampler, &run, out, err);
        if (!ok)
            return false;
    }
    return true;
}

/* Appends the chunks of a downsampled series to `out`, with raw ones at the resolution of the
 * others. Older versions of Thanos left such chunks, most of them empty. */
static bool aggregate_raw_chunks(int64_t resolution_ms, const struct chunk_list *in,
                                 struct chunk_list *out, struct err *err)
{
    struct downsampler downsampler = { .to_ms = resolution_ms };
    bool ok = true;
    for (size_t i = 0; ok && i < in->n; i++) {
        if (in->v[i].encoding == CHUNK_AGGR)
            chunk_list_borrow(out, &in->v[i]);
        else
            ok = downsample_runs(&downsampler, &(struct chunk_list){ .v = &in->v[i], .n = 1 }, out,
                                 err);
    }
    downsampler_deinit(&downsampler);
    return ok;
}

bool downsample_series(void *arg, const struct chunk_list *in, struct chunk_list *out,
                       struct err *err)
{
    struct downsampler *downsampler = arg;
    if (downsampler->from_ms == 0)
        return downsample_runs(downsampler, in, out, err);

    struct chunk_list aggregated = { .arena = out->arena };
    const bool ok = aggregate_raw_chunks(downsampler->from_ms, in, &aggregated, err) &&
                    downsample_runs(downsampler, &aggregated, out, err);
    chunk_list_deinit(&aggregated);
    return ok;
}

void downsampler_deinit(struct downsampler *downsampler)
{
    raw_samples_deinit(&downsampler->samples);
    columns_deinit(&downsampler->columns);
    mem_free(downsampler->parsed);
    mem_free(downsampler->windows.t);
    for (size_t part = 0; part < AGGREGATES; part++) {
        mem_free(downsampler->windows.v[part]);
        mem_free(downsampler->parts[part].bytes);
    }
    buf_deinit(&downsampler->encoded);
}
