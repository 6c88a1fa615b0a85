/* The names, types and descriptions of the scrape metrics. */
#include "scrape/stats.h"

static const double quantiles[] = { 0.01, 0.05, 0.5, 0.9, 0.99 };
static const double delay_bounds[] = {
    0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5
};

const struct metric_desc scrape_metrics[] = {
    METRIC(COUNTER, struct scrape_stats, pools, "prometheus_target_scrape_pools_total",
           "Scrape pools created, one for each new scrape job."),
    METRIC(COUNTER, struct scrape_stats, pools_failed,
           "prometheus_target_scrape_pools_failed_total",
           "Always 0, because creating a scrape pool cannot fail in tocsin."),
    METRIC(COUNTER, struct scrape_stats, pool_reloads,
           "prometheus_target_scrape_pool_reloads_total",
           "Times that a scrape pool received a changed configuration."),
    METRIC(COUNTER, struct scrape_stats, pool_reloads_failed,
           "prometheus_target_scrape_pool_reloads_failed_total",
           "Always 0, because reconfiguring a scrape pool cannot fail in tocsin."),
    METRIC(COUNTER, struct scrape_stats, exceeded_target_limit,
           "prometheus_target_scrape_pool_exceeded_target_limit_total",
           "Target updates that left a job with more targets than its target_limit."),
    METRIC(
        COUNTER, struct scrape_stats, exceeded_label_limits,
        "prometheus_target_scrape_pool_exceeded_label_limits_total",
        "Scrapes that failed on label_limit, label_name_length_limit or label_value_length_limit."),
    METRIC(COUNTER, struct scrape_stats, exceeded_body_size,
           "prometheus_target_scrapes_exceeded_body_size_limit_total",
           "Scrapes that failed because the response exceeded body_size_limit."),
    METRIC(COUNTER, struct scrape_stats, exceeded_samples,
           "prometheus_target_scrapes_exceeded_sample_limit_total",
           "Scrapes that failed because the response exceeded sample_limit."),
    METRIC(COUNTER, struct scrape_stats, exceeded_buckets,
           "prometheus_target_scrapes_exceeded_native_histogram_bucket_limit_total",
           "Scrapes that failed because a histogram could not be reduced to "
           "native_histogram_bucket_limit."),
    METRIC(COUNTER, struct scrape_stats, cache_flushed,
           "prometheus_target_scrapes_cache_flush_forced_total",
           "Times that a target's series cache was pruned because it kept growing during failed "
           "scrapes."),
    METRIC(
        COUNTER, struct scrape_stats, duplicates,
        "prometheus_target_scrapes_sample_duplicate_timestamp_total",
        "Scraped samples discarded because their series already had another value for that time."),
    METRIC(COUNTER, struct scrape_stats, out_of_order,
           "prometheus_target_scrapes_sample_out_of_order_total",
           "Scraped samples discarded because their series already had a newer sample."),
    METRIC(COUNTER, struct scrape_stats, out_of_bounds,
           "prometheus_target_scrapes_sample_out_of_bounds_total",
           "Scraped samples discarded because their timestamp was too old or too far ahead."),
    METRIC(COUNTER, struct scrape_stats, exemplars_out_of_order,
           "prometheus_target_scrapes_exemplar_out_of_order_total",
           "Scraped exemplars discarded because their series already had a newer exemplar."),
    METRIC_VEC(GAUGE, struct scrape_stats, target_limit,
               "prometheus_target_scrape_pool_target_limit",
               "Value of a job's target_limit; 0 means unlimited.", "scrape_job"),
    METRIC_VEC(GAUGE, struct scrape_stats, targets, "prometheus_target_scrape_pool_targets",
               "Targets of a job after relabeling.", "scrape_job"),
    METRIC_VEC(COUNTER, struct scrape_stats, syncs, "prometheus_target_scrape_pool_sync_total",
               "Times that discovery results were applied to a job.", "scrape_job"),
    METRIC_VEC(COUNTER, struct scrape_stats, sync_failed, "prometheus_target_sync_failed_total",
               "Discovered targets of a job that were unusable, for example because of an invalid "
               "address.",
               "scrape_job"),
    METRIC_QUANTILES_VEC(struct scrape_stats, sync_length, "prometheus_target_sync_length_seconds",
                         "Time spent applying discovery results to a job.", "scrape_job",
                         quantiles),
    METRIC_QUANTILES_VEC(
        struct scrape_stats, interval_length, "prometheus_target_interval_length_seconds",
        "Measured time from one scrape of a target to the next, by configured interval.",
        "interval", quantiles),
    METRIC_VEC(COUNTER, struct scrape_stats, series_limit_dropped,
               "tocsin_target_series_limit_dropped_samples_total",
               "Samples of new series discarded because their target had reached series_limit.",
               "scrape_job"),
    METRIC_VEC(
        GAUGE, struct scrape_stats, metadata_entries, "prometheus_target_metadata_cache_entries",
        "Metric families whose type, help and unit are cached for a job's targets.", "scrape_job"),
    METRIC_VEC(GAUGE, struct scrape_stats, metadata_bytes, "prometheus_target_metadata_cache_bytes",
               "Size of the type, help and unit texts cached for a job's targets.", "scrape_job"),
    METRIC(HISTOGRAM, struct scrape_stats, duration, "prometheus_target_scrape_duration_seconds",
           "Time that a scrape took, including storing its samples."),
    { .type = METRIC_HISTOGRAM,
      .offset = offsetof(struct scrape_stats, start_delay),
      .name = "tocsin_scrape_start_delay_seconds",
      .help = "Delay between the scheduled and the actual start of a scrape.",
      .bounds = delay_bounds,
      .bounds_count = ARRAY_LEN(delay_bounds) },
};
const size_t scrape_metrics_count = ARRAY_LEN(scrape_metrics);
