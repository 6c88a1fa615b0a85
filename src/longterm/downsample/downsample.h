/* Converts the chunks of one series into chunks of aggregates: raw samples to one point per 5
 * minutes, and those to one point per hour. The output is byte for byte that of Thanos, except for
 * the start and the resets of a histogram (histograms.c). The chunk format is in
 * tsdb/block/chunkenc/aggr.h.
 *
 * downsample_series() is a rewrite callback for compact_blocks_with(), which handles labels, the
 * index and files:
 *
 *     struct downsampler d = { .from_ms = RESOLUTION_RAW, .to_ms = RESOLUTION_5M };
 *     struct compact_options options = { .rewrite = downsample_series, .arg = &d };
 *     ...
 *     downsampler_deinit(&d);
 *
 * Windows are aligned to the Unix epoch. The timestamp of a window is its last millisecond, or that
 * of the chunk's last sample if it is earlier. Staleness markers and other NaN values are ignored.
 * Histograms have no minimum or maximum, and those of one chunk are reduced to the coarsest schema
 * among them.
 *
 * A downsampler holds the samples of one series in memory and is used by one thread. */
#ifndef TOCSIN_LONGTERM_DOWNSAMPLE_DOWNSAMPLE_H
#define TOCSIN_LONGTERM_DOWNSAMPLE_DOWNSAMPLE_H

#include "tsdb/block/chunkenc/aggr.h"
#include "tsdb/block/chunkenc/xor.h"
#include "tsdb/block/rechunk.h"

struct float_windows { /* The aggregates of one output chunk, with one element per window. */
    int64_t *t;
    double *v[AGGREGATES];
    size_t n, capacity;
};
struct downsampler {
    int64_t from_ms, to_ms; /* The input and output resolutions; from_ms is 0 for raw input. */

    /* Buffers that are reused from one series to the next. */
    struct raw_samples samples;
    struct aggr_chunk *parsed; /* the input chunks, unless they are raw */
    size_t parsed_capacity;
    struct columns columns;
    struct float_windows windows;
    struct xor_chunk parts[AGGREGATES];
    struct buf encoded;
};
void downsampler_deinit(struct downsampler *downsampler);

/* Downsamples one series and appends the result to `out`. The input chunks must be in order. Fails
 * with ERR_CORRUPT if they are invalid or overlap, and with ERR_LIMIT if a batch does not fit into
 * a chunk. */
MUST_CHECK bool downsample_series(void *downsampler, const struct chunk_list *in,
                                  struct chunk_list *out, struct err *err);

#endif
