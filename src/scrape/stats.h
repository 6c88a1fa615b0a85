/* The scrape metrics: Prometheus's prometheus_target_* metrics and a few of tocsin's own. All
 * threads share one struct, so its counters must be updated with the thread-safe functions. */
#ifndef TOCSIN_SCRAPE_STATS_H
#define TOCSIN_SCRAPE_STATS_H

#include "base/metric.h"

struct scrape_stats {
    struct counter pools, pools_failed, pool_reloads, pool_reloads_failed, exceeded_target_limit,
        exceeded_label_limits;
    struct counter exceeded_body_size, exceeded_samples, exceeded_buckets, cache_flushed;
    struct counter duplicates, out_of_order, out_of_bounds, exemplars_out_of_order;
    struct metric_vec *target_limit, *targets, *syncs, *sync_failed, *sync_length, *interval_length;
    struct metric_vec *series_limit_dropped;
    struct metric_vec *metadata_entries, *metadata_bytes;
    struct histogram duration, start_delay;
};
extern const struct metric_desc scrape_metrics[];
extern const size_t scrape_metrics_count;

#endif
