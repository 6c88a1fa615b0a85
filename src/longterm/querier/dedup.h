/* Reads one series from the chunks that stores returned for it, which may come from several
 * replicas and have several resolutions.
 *
 * There are two ways to deduplicate replicas. view_series_read() uses penalty deduplication and
 * gives the same results as Thanos. view_replicas_read() implements --deduplication.func=interval,
 * which also fills a gap of a single sample and keeps the resets of raw counters.
 *
 * The functions keep no state and may be called on any thread. Times are in milliseconds. */
#ifndef TOCSIN_LONGTERM_QUERIER_DEDUP_H
#define TOCSIN_LONGTERM_QUERIER_DEDUP_H

#include "longterm/storeapi/messages.h"

/* The aggregate that is read from downsampled chunks. A raw chunk always yields its samples. */
enum view_aggregate {
    VIEW_AGGREGATE_AVERAGE,
    VIEW_AGGREGATE_COUNT,
    VIEW_AGGREGATE_SUM,
    VIEW_AGGREGATE_MIN,
    VIEW_AGGREGATE_MAX,
    VIEW_AGGREGATE_COUNTER
};

/* Returns the aggregate for a selector whose innermost PromQL function or aggregation is given. */
enum view_aggregate view_aggregate_for(struct str function);

/* Returns the value of store_request.aggregates that fetches the aggregate. */
unsigned view_aggregates(enum view_aggregate aggregate);

/* Returns whether the function needs two points, because it compares them. */
bool view_compares_samples(struct str function);

/* Returns the coarsest resolution for a selector, at most max_ms. A range needs a point, or two if
 * the function compares samples. range_ms is 0 for an instant selector. */
int64_t view_resolution(int64_t max_ms, struct str function, int64_t range_ms);

struct view_series {
    const struct store_chunk *chunks; /* borrowed; sorted by start time, without duplicates */
    size_t chunks_count;
    enum view_aggregate aggregate;
    int64_t mint, maxt; /* of the query; samples outside take no part in deduplication */
    bool dedup;         /* If false, a sample is kept if it is later than all samples before it. */
    bool is_counter;    /* Values are adjusted where the output changes to another replica. */

    /* A counter keeps its own values, so that the samples of other sources can continue it. This
     * needs all aggregates, and does not apply to view_replicas_read(). */
    bool keeps_resets;
};

/* Appends the samples in [mint, maxt] to `out`. The chunks of all replicas are in `series`.
 *
 * Fails with ERR_CORRUPT or ERR_INVALID if a chunk cannot be decoded. `out` may then have grown. */
MUST_CHECK bool view_series_read(const struct view_series *series, int64_t mint, int64_t maxt,
                                 struct columns *out, struct err *err);

/* Does the same for n > 0 replicas with one series each, by interval. The series may differ only
 * in their chunks, and `dedup` is ignored. */
MUST_CHECK bool view_replicas_read(const struct view_series *series, size_t n, int64_t mint,
                                   int64_t maxt, struct columns *out, struct err *err);

#endif
