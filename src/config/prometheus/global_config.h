/* The keys that prometheus.yml has in `global`. */
#ifndef TOCSIN_CONFIG_PROMETHEUS_GLOBAL_CONFIG_H
#define TOCSIN_CONFIG_PROMETHEUS_GLOBAL_CONFIG_H

#include "base/yaml/bind.h"
#include "model/labels.h"
#include "scrape/scrape_config.h"

/* Each entry defines one key: the member's type and name, its binding kind (base/yaml/bind.h) and
 * the arguments of that kind. The struct member, parsing, validation, dump and documentation all
 * derive from the entry. */
#define PROMETHEUS_GLOBAL_KEYS(KEY)                                                                \
    KEY(int64_t, evaluation_interval_ms, BIND_SCALAR, "evaluation_interval",                       \
        "How often rules are evaluated.", &duration_scalar, .fallback = "1m")                      \
    KEY(int64_t, rule_query_offset_ms, BIND_SCALAR, "rule_query_offset",                           \
        "How far in the past rules are evaluated.", &duration_scalar)                              \
    KEY(struct str, query_log_file, BIND_STR, "query_log_file", "File of the query log.")          \
    KEY(uint64_t, query_max_series, BIND_U64, "query_max_series",                                  \
        "Series limit of the query-cost feature.",                                                 \
        .inactive = "accepted, but --query.max-memory limits queries instead")                     \
    KEY(uint64_t, query_max_samples_read, BIND_U64, "query_max_samples_read",                      \
        "Sample limit of the query-cost feature.",                                                 \
        .inactive = "accepted, but --query.max-samples limits queries instead")                    \
    KEY(int64_t, query_max_duration_ms, BIND_SCALAR, "query_max_duration",                         \
        "Time limit of the query-cost feature.", &duration_scalar,                                 \
        .inactive = "accepted, but --query.timeout limits queries instead")
#define GLOBAL_MEMBER(type_, member_, ...) type_ member_;

/* The `global` keys of prometheus.yml. */
struct prometheus_global_config {
    struct scrape_settings scrape; /* Defaults that scrape jobs inherit. */
    PROMETHEUS_GLOBAL_KEYS(GLOBAL_MEMBER)
    /* Environment variables are expanded once loading has finished. */
    struct str_map external_labels;
};

/* Sets the defaults that depend on other keys. It is also needed for a file without `global`. */
void global_config_fill(struct prometheus_global_config *global);

/* Fills and validates a decoded struct prometheus_global_config, as the check of a table does. */
bool global_config_check(struct binding *binding, void *object, struct err *err);

/* Replaces variables in external labels (config/environment.h). Returns the nonempty ones. */
struct labels global_config_expand_labels(struct prometheus_global_config *global,
                                          struct str (*environment)(const char *name),
                                          struct arena *arena, struct notices *notices);

extern const struct bind_type prometheus_global_config_bind;

#endif
