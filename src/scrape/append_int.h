/* The scrape appender writes one scrape response to storage. It parses each line, looks it up in
 * the scrape cache, relabels new series, appends the samples, and writes staleness markers for
 * series that have disappeared. It keeps its memory between responses, so a response with the same
 * series as the previous one causes no allocation.
 *
 *   scrape_append_begin(&scrape, &input);
 *   while (scrape_append_step(&scrape, lines, &err) == SCRAPE_APPEND_MORE)
 *       ...
 *
 * The caller owns the storage appender. It commits after SCRAPE_APPEND_DONE and rolls back after
 * SCRAPE_APPEND_FAILED. A scrape appender belongs to one thread and does no I/O except through
 * storage. The corresponding Prometheus code is scrape/scrape_append_v2.go. */
#ifndef TOCSIN_SCRAPE_APPEND_INT_H
#define TOCSIN_SCRAPE_APPEND_INT_H

#include "model/expfmt/starts.h"
#include "scrape/cache_int.h"
#include "scrape/scrape_config.h"
#include "scrape/stats.h"

/* The settings that stay constant during a scrape. All pointers are borrowed. */
struct scrape_append_rules {
    const struct scrape_config *config;
    struct labels target; /* The target's labels, without those that start with "__". */

    /* The target's labels can override the job's values of these three settings. */
    bool native_histograms, always_classic_histograms, classic_to_nhcb;
    bool type_and_unit; /* Adds the metric's type and unit as labels. */
    int32_t schema_max; /* The finest schema allowed for native histograms. */
};

/* One scrape response and its destination. Everything is borrowed until the last step. */
struct scrape_append_input {
    const struct scrape_append_rules *rules;
    struct scrape_cache *cache;
    struct appender *appender;
    struct scrape_stats *stats;
    enum expfmt_syntax syntax;
    struct str body;
    size_t budget_bytes; /* The most memory that one scrape could get. */
    wall_ms t;           /* The timestamp for samples that have none. */
    wall_ms t_max;       /* Samples with a later timestamp are rejected. */
};

/* Counts for the report series (scrape_samples_scraped and others) and for log messages. */
struct scrape_append_counts {
    uint64_t scraped; /* All samples of the response. */
    uint64_t kept;    /* Those that remained after metric relabeling. */
    uint64_t added;   /* Those that belong to a new series. */

    /* Samples of new series that were dropped because of series_limit. */
    uint64_t series_limit_dropped;
    uint64_t capped; /* Samples that storage rejected with APPEND_SERIES_CAPPED. */
    uint64_t out_of_order, duplicates, out_of_bounds, exemplars_out_of_order;
};

enum scrape_append_state { SCRAPE_APPEND_MORE, SCRAPE_APPEND_DONE, SCRAPE_APPEND_FAILED };

/* The state of the scrape whose response is being written. */
struct scrape_appender {
    struct scrape_append_input input;
    struct scrape_append_counts counts;
    struct expfmt_parser parser;
    struct expfmt_starts starts;
    bool start_zeros; /* A zero sample is appended at the start timestamp of each series. */

    /* The start timestamp of the current series if start_zeros is set, otherwise 0. */
    int64_t start;
    struct cache_walk walk;
    struct arena memory; /* Scratch memory for one series. */
    uint64_t seed;
    uint64_t appended, appended_max; /* The number of samples appended, and its limit. */
    bool sample_limit_hit, bucket_limit_hit;
    struct exemplar *exemplars;
    size_t exemplars_capacity;
};

/* Initializes an appender. seed is used to hash lines and must be the same for all appenders that
 * share a cache. */
void scrape_append_init(struct scrape_appender *scrape, uint64_t seed);
void scrape_append_deinit(struct scrape_appender *scrape);

/* Starts processing a response. */
void scrape_append_begin(struct scrape_appender *scrape, const struct scrape_append_input *input);

/* Processes about the given number of lines. After SCRAPE_APPEND_FAILED, err holds the reason, and
 * the caller must roll back and call scrape_append_mark_all_stale(). */
enum scrape_append_state scrape_append_step(struct scrape_appender *scrape, size_t lines,
                                            struct err *err);

/* Estimates the temporary memory that the steps so far hold until the commit, in the scrape
 * appender and in the storage appender. It excludes the body and the cache. */
size_t scrape_append_bytes(const struct scrape_appender *scrape);

/* Records a failed or empty scrape by writing staleness markers for the series of the previous one.
 */
void scrape_append_mark_all_stale(struct scrape_appender *scrape,
                                  const struct scrape_append_input *input);

#endif
