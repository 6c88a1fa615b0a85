/* Internal interface between the batching in downsample.c and the aggregation of floats and
 * histograms. */
#ifndef TOCSIN_LONGTERM_DOWNSAMPLE_DOWNSAMPLE_INT_H
#define TOCSIN_LONGTERM_DOWNSAMPLE_DOWNSAMPLE_INT_H

#include "longterm/downsample/downsample.h"

/* Returns the last millisecond of the window that contains t. */
static inline int64_t window_end(int64_t t, int64_t resolution_ms)
{
    return t > INT64_MAX - resolution_ms ? INT64_MAX : t - t % resolution_ms + resolution_ms - 1;
}

/* Fails with ERR_CORRUPT if t is earlier than `before`, which means that chunks overlap. */
MUST_CHECK static inline bool check_order(int64_t before, int64_t t, struct err *err)
{
    return t >= before ||
           err_set(err, ERR_CORRUPT, "chunks of one series overlap at %lld", (long long)t);
}

/* Fails with ERR_LIMIT unless the windows of n samples from mint to maxt fit into one chunk. */
MUST_CHECK bool downsample_check_room(int64_t mint, int64_t maxt, size_t n, int64_t resolution_ms,
                                      struct err *err);

/* Appends one chunk computed from n > 0 raw float samples, none of which is NaN. */
MUST_CHECK bool downsample_raw_floats(struct downsampler *downsampler,
                                      const struct raw_sample *samples, size_t n,
                                      struct chunk_list *out, struct err *err);

/* Appends one chunk computed from n chunks of a finer resolution. */
MUST_CHECK bool downsample_aggregated_floats(struct downsampler *downsampler,
                                             const struct aggr_chunk *chunks, size_t n,
                                             struct chunk_list *out, struct err *err);

/* These two functions do the same for histograms. They start a new chunk where the zero threshold
 * or the custom bounds change, and at a counter reset. */
MUST_CHECK bool downsample_raw_histograms(struct downsampler *downsampler,
                                          const struct raw_sample *samples, size_t n,
                                          struct chunk_list *out, struct err *err);
MUST_CHECK bool downsample_aggregated_histograms(struct downsampler *downsampler,
                                                 const struct aggr_chunk *chunks, size_t n,
                                                 struct chunk_list *out, struct err *err);

/* Encodes the aggregates and appends them to `out` as one chunk. */
MUST_CHECK bool downsample_add_chunk(struct downsampler *downsampler,
                                     const struct aggr_chunk *aggregates, int64_t mint,
                                     int64_t maxt, struct chunk_list *out, struct err *err);

#endif
