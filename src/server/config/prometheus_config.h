/* prometheus.yml's sections, composed of the tables of the folders that own them.
 *
 * After config_load() everything is finished: jobs have what they inherit, relabeling is compiled, paths are absolute.
 * Upstream: prometheus config/config.go. */
#ifndef TOCSIN_SERVER_CONFIG_PROMETHEUS_CONFIG_H
#define TOCSIN_SERVER_CONFIG_PROMETHEUS_CONFIG_H

#include "base/fs.h"
#include "base/yaml/doc.h"
#include "longterm/remote/remote_config.h"
#include "rules/notifier/alerting_config.h"
#include "scrape/scrape_config.h"
#include "server/config/global_config.h"
#include "server/config/sources.h"

struct tsdb_retention_config { /* 0 is not set */
    struct opt_i64 time_ms;
    struct opt_i64 size_bytes;
    double percentage;
};
struct tsdb_config {
    int64_t out_of_order_time_window_ms, out_of_order_shown_ms;
    double stale_series_compaction_threshold;
    struct str chunk_encoding_floats;        /* "", "xor", "xor2" */
    struct tsdb_retention_config *retention; /* NULL: none */
};
struct exemplars_config {
    int64_t max_exemplars;
};
struct storage_config {
    struct tsdb_config *tsdb;           /* NULL: none */
    struct exemplars_config *exemplars; /* NULL: none */
};
struct runtime_config {
    int64_t gogc;
};

struct prometheus_config {
    bool present; /* any of its sections is there, or tsdb_path_given */
    struct runtime_config runtime;
    struct alerting_config alerting;
    struct str_list rule_files,
        scrape_config_files;              /* paths and globs; looked up by who reads them */
    struct scrape_config *scrape_configs; /* of the main file */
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
/* The keys of the main file, in upstream's order; between the two stands `tracing`, which both halves have. */
extern const struct bind_type prometheus_sections_bind, prometheus_remote_bind;

/* A file of scrape_config_files, which the snapshot borrows from. */
struct config_file {
    struct yaml_doc doc;
    struct config_file *next;
};

/* What finishing needs beside the sections themselves. */
struct prometheus_compose {
    struct prometheus_global_config *global;
    struct config_cursor *cursor;                /* finds the file that defines each section */
    struct fs *fs;                               /* NULL: scrape_config_files are not read */
    struct str (*environment)(const char *name); /* NULL: nothing is set */
    struct binding *binding;                     /* arena, notices, cleanups */
    struct config_file **files; /* those read, also when it fails: the caller's to free */
};
struct str_list config_resolve_globs(struct arena *a, struct str base,
                                     struct str_list globs); /* against that directory */

/* Checks the sections against each other in upstream's order and finishes them. */
MUST_CHECK bool prometheus_config_finish(struct prometheus_config *p,
                                         const struct prometheus_compose *with, struct err *err);

/* An agent scrapes and sends: it has neither rules, alerts nor anybody who asks. ERR_INVALID names the section. */
MUST_CHECK bool prometheus_config_check_agent(const struct prometheus_config *p, struct err *err);

#endif
