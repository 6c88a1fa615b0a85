/* Implements convert_nhcb_to_classic: a native histogram with custom buckets is sent as the
 * _bucket, _count and _sum series of a classic histogram.
 *
 * The series from the WAL is called the source. Its classic series have its labels after write
 * relabeling, and its hash. They therefore share its shard, and one item of the WAL still belongs
 * to exactly one batch, which the progress file requires. All functions must be called on the
 * sender thread. */
#ifndef TOCSIN_REMOTE_SEND_CLASSIC_INT_H
#define TOCSIN_REMOTE_SEND_CLASSIC_INT_H

#include "remote/send/series_int.h"

struct classic_sample {
    struct out_series *series; /* Owned by the table. */
    double value;
};
struct classic_samples {
    struct classic_sample *v;
    size_t n;
};

/* Returns the float samples that stand for a histogram with custom buckets, and staleness markers
 * for the buckets that it no longer has. The result is never empty, and is valid until the table is
 * changed again. The source must have a metric name. */
struct classic_samples out_classic_convert(struct series_table *table,
                                           const struct out_series *source,
                                           const struct tail_histogram *sample);

/* Returns whether the source has classic series that have not been marked stale. */
bool out_classic_is_active(const struct series_table *table, const struct out_series *source);

/* Returns staleness markers for all classic series of an active source, which becomes inactive. The
 * result is valid until the table is changed again. */
struct classic_samples out_classic_end(struct series_table *table, const struct out_series *source);

/* Returns the series of the bucket that contains value. The source must be active. */
struct out_series *out_classic_bucket(const struct series_table *table,
                                      const struct out_series *source, double value);

/* Frees the classic series that are stale or whose source was last seen before segment `before`,
 * except for those that a batch holds. Returns true if the source has any left. */
bool out_classic_collect(struct series_table *table, const struct out_series *source,
                         uint64_t before);

#endif
