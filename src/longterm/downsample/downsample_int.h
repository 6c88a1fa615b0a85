/* What floats and histograms share: where windows and chunks end. */
#ifndef TOCSIN_LONGTERM_DOWNSAMPLE_DOWNSAMPLE_INT_H
#define TOCSIN_LONGTERM_DOWNSAMPLE_DOWNSAMPLE_INT_H

#include "longterm/downsample/downsample.h"

/* The time of the window that t is in. */
static inline int64_t window_end(int64_t t, int64_t resolution_ms)
{
    return t > INT64_MAX - resolution_ms ? INT64_MAX : t - t % resolution_ms + resolution_ms - 1;
}

/* ERR_CORRUPT where times go back, as those of chunks that overlap do. */
static inline MUST_CHECK bool check_order(int64_t before, int64_t t, struct err *err)
{
    return t >= before ||
           err_set(err, ERR_CORRUPT, "chunks of one series overlap at %lld", (long long)t);
}
/* ERR_LIMIT unless a chunk has room for the windows of n samples from mint to maxt. */
MUST_CHECK bool check_room(int64_t mint, int64_t maxt, size_t n, int64_t resolution_ms,
                           struct err *err);

/* A chunk of floats out of n > 0 raw samples, none of them NaN. */
MUST_CHECK bool floats_from_raw(struct downsampler *d, const struct raw_sample *v, size_t n,
                                struct chunk_list *out, struct err *err);
/* Out of n chunks of finer aggregates. */
MUST_CHECK bool floats_from_aggregates(struct downsampler *d, const struct aggr_chunk *v, size_t n,
                                       struct chunk_list *out, struct err *err);

/* The same for histograms; where their zero buckets or custom bounds change, a chunk ends. */
MUST_CHECK bool histograms_from_raw(struct downsampler *d, const struct raw_sample *v, size_t n,
                                    struct chunk_list *out, struct err *err);
MUST_CHECK bool histograms_from_aggregates(struct downsampler *d, const struct aggr_chunk *v,
                                           size_t n, struct chunk_list *out, struct err *err);

/* Encodes and adds a chunk. */
MUST_CHECK bool add_chunk(struct downsampler *d, const struct aggr_chunk *c, int64_t mint,
                          int64_t maxt, struct chunk_list *out, struct err *err);

#endif
