/* The sections of prometheus.yml, combined from the binding tables of the modules that own them.
 * The corresponding upstream code is Prometheus's config/config.go.
 *
 * After config_load(), jobs have their inherited defaults, relabeling rules are compiled and paths
 * are resolved. */
#ifndef TOCSIN_CONFIG_PROMETHEUS_PROMETHEUS_CONFIG_H
#define TOCSIN_CONFIG_PROMETHEUS_PROMETHEUS_CONFIG_H

#include "base/fs.h"
#include "base/yaml/doc.h"
#include "config/config.h"
#include "config/prometheus/global_config.h"
#include "remote/remote_config.h"
#include "rules/notifier/alerting_config.h"
#include "scrape/scrape_config.h"

struct tsdb_retention_config { /* A value of 0 means that the limit is not set. */
    struct opt_i64 time_ms;
    struct opt_i64 size_bytes;
    double percentage;
};
struct tsdb_config {
    int64_t out_of_order_time_window_ms, out_of_order_shown_ms;
    double stale_series_compaction_threshold;
    struct str chunk_encoding_floats;        /* Empty, "xor" or "xor2". */
    struct tsdb_retention_config *retention; /* NULL if absent. */
};
struct exemplars_config {
    int64_t max_exemplars;
};
struct storage_config {
    struct tsdb_config *tsdb;           /* NULL if absent. */
    struct exemplars_config *exemplars; /* NULL if absent. */
};
struct runtime_config {
    int64_t gogc;
    struct str log_level; /* A name that log_level_parse() accepts, or empty. */
};

struct prometheus_config {
    struct prometheus_global_config global;
    struct tracing_config *tracing; /* NULL if absent. */
    struct runtime_config runtime;
    struct alerting_config alerting;

    /* Paths and glob patterns. The modules that read the files expand them. */
    struct str_list rule_files, scrape_config_files;
    struct scrape_config *scrape_configs; /* The jobs of the main file. */
    size_t scrape_configs_count;
    struct storage_config storage;
    struct remote_write_config *remote_write;
    size_t remote_write_count;
    struct remote_read_config *remote_read;
    size_t remote_read_count;
    struct otlp_config otlp;

    /* All jobs: those of the main file, then those of scrape_config_files. Names are unique. */
    const struct scrape_config **jobs;
    size_t jobs_count;
};

/* The keys of the main file in upstream's order. There are two tables because `tracing`, which both
 * components share, comes between them. */
extern const struct bind_type prometheus_sections_bind, prometheus_remote_bind;

/* The binding table for the dump. */
extern const struct bind_type prometheus_config_bind;

/* Appends the effective Prometheus configuration for /api/v1/status/config. retention holds the
 * flag values, which are shown if the file sets no retention. */
void config_prometheus_dump(const struct config *config,
                            const struct tsdb_retention_config *retention, struct buf *out);

/* Checks the sections against each other, applies defaults, resolves paths and loads
 * scrape_config_files. Errors are recorded in the cursor's binding. If fs is NULL, those files are
 * not read, and if `environment` is NULL, all variables are unset. */
void prometheus_config_finish(struct config *config, struct config_cursor *cursor, struct fs *fs,
                              struct str (*environment)(const char *name));

/* Rejects the sections that agent mode does not support: alerting, rule_files and remote_read.
 * Fails with ERR_INVALID and names the section. */
MUST_CHECK bool prometheus_config_check_agent(const struct prometheus_config *config,
                                              struct err *err);

#endif
