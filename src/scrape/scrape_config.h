/* A job of scrape_configs. After config_load() it is finished: what it inherits from `global` is filled in, relabeling is
 * compiled, paths are absolute. Immutable; in the configuration's arena.
 * Upstream: prometheus config/config.go (ScrapeConfig). */
#ifndef TOCSIN_SCRAPE_SCRAPE_CONFIG_H
#define TOCSIN_SCRAPE_SCRAPE_CONFIG_H

#include "base/yaml/bind.h"
#include "discovery/discovery_config.h"
#include "io/http/client_config.h"
#include "model/relabel.h"

enum scrape_protocol {
    SCRAPE_PROTO,
    SCRAPE_OPENMETRICS_1_0_0,
    SCRAPE_OPENMETRICS_0_0_1,
    SCRAPE_TEXT_1_0_0,
    SCRAPE_TEXT_0_0_4,
    SCRAPE_PROTOCOLS,
};
enum name_escaping { ESCAPE_ALLOW_UTF8, ESCAPE_UNDERSCORES, ESCAPE_DOTS, ESCAPE_VALUES };

/* 0: none, in all of them. */
struct scrape_limits {
    int64_t body_size_bytes;
    uint64_t samples, series, targets, labels, label_name_length, label_value_length,
        keep_dropped_targets, native_histogram_buckets;
    double native_histogram_min_bucket_factor;
};

/* Settings that a job has or inherits, as written; after finishing, as they hold. Shown by status/config. */
struct scrape_settings {
    int64_t interval_ms, timeout_ms; /* 0: not given */
    struct str_list protocols;       /* v is NULL: not given */
    struct str validation, escaping; /* names of schemes; empty: not given */
    enum tristate native_histograms, always_classic_histograms, classic_to_nhcb, extra_metrics;
    bool start_zeros; /* by a feature flag: the start of a counter becomes a sample of 0 */
    struct str failure_log_file; /* empty: none */
    struct scrape_limits limits;
};

struct scrape_config {
    struct str job_name;
    uint32_t line;
    bool is_null;
    bool honor_labels, honor_timestamps, track_timestamps_staleness, enable_compression;
    struct str_lists params;
    struct scrape_settings settings;
    struct str fallback_protocol_text;
    struct str metrics_path, scheme;
    struct http_client_config http;
    struct discovery_configs discovery;
    struct relabel_rule *relabel, *metric_relabel;
    size_t relabel_count, metric_relabel_count;

    /* Made by scrape_config_finish() from the settings. */
    int64_t interval_ms, timeout_ms;
    enum scrape_protocol protocols[SCRAPE_PROTOCOLS]; /* in order of preference */
    size_t protocols_count;
    bool has_fallback_protocol;
    enum scrape_protocol fallback_protocol;
    bool native_histograms, always_classic_histograms, classic_to_nhcb, extra_metrics;
    struct str failure_log_file; /* empty: none */
    struct scrape_limits limits;
    enum name_validation validation;
    enum name_escaping escaping;
};
extern const struct bind_type scrape_config_bind;

/* The names of escaping schemes in configuration files. */
struct str name_escaping_text(enum name_escaping e);

struct str_list scrape_protocols_from(
    enum scrape_protocol best); /* it and all that are less preferred */
/* `scrape_protocols` as written: known names, none twice, not empty. */
MUST_CHECK bool scrape_protocols_check(struct str_list protocols, struct err *err);
/* Fills in what the job inherits from `global`, whose intervals are set, checks it in upstream's order and words, compiles
 * relabeling and makes paths below `base` absolute. `a` is the arena of the configuration. */
MUST_CHECK bool scrape_config_finish(struct scrape_config *c, const struct scrape_settings *global,
                                     struct str base, struct arena *a, struct err *err);

#endif
