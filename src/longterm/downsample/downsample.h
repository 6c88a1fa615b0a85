/* Downsampling: from the chunks of one series to chunks of aggregates, a point every 5 minutes or every hour (tsdb/block/chunkenc/aggr.h has
 * their format). From raw samples to 5 minutes, and from those to an hour; chunks come out with upstream's bytes.
 *
 * It is a rewrite for compact_blocks_with(), which carries labels, index and files:
 *
 *     struct downsampler d = { .from_ms = RAW, .to_ms = 5 min };
 *     options = { .rewrite = downsample_series, .arg = &d }
 *     downsampler_deinit(&d)
 *
 * Windows are aligned to the epoch; a window's time is its last millisecond, or the last sample's where the chunk ends before. Stale markers
 * and other NaN are no samples. Histograms have no minimum and maximum; their resolution in a chunk is that of the coarsest.
 *
 * Memory: the samples of one series. One owner. The results are those of Thanos. */
#ifndef TOCSIN_LONGTERM_DOWNSAMPLE_DOWNSAMPLE_H
#define TOCSIN_LONGTERM_DOWNSAMPLE_DOWNSAMPLE_H

#include "tsdb/block/chunkenc/aggr.h"
#include "tsdb/block/chunkenc/xor.h"
#include "tsdb/block/rechunk.h"

struct float_windows { /* of one chunk */
    int64_t *t;
    double *v[AGGREGATES];
    size_t n, capacity;
};
struct downsampler {
    int64_t from_ms, to_ms; /* resolutions; from 0: raw */
    struct raw_samples samples;
    struct aggr_chunk *parsed; /* the input chunks, unless they are raw */
    size_t parsed_capacity;
    struct columns columns;
    struct float_windows windows;
    struct xor_chunk parts[AGGREGATES];
    struct buf encoded;
};
void downsampler_deinit(struct downsampler *d);
/* `in`: chunks of one series in order, none overlapping. Appends to `out`. ERR_CORRUPT. */
MUST_CHECK bool downsample_series(void *downsampler, const struct chunk_list *in,
                                  struct chunk_list *out, struct err *err);

#endif
