/* The `global` section. The Alertmanager and Prometheus components share one mapping in the file
 * and one struct. Each has its own binding table, and their keys do not overlap. */
#ifndef TOCSIN_CONFIG_GLOBAL_CONFIG_H
#define TOCSIN_CONFIG_GLOBAL_CONFIG_H

#include "base/yaml/bind.h"
#include "model/labels.h"
#include "notify/receivers_config.h"
#include "scrape/scrape_config.h"

/* Each entry defines one key: the member's type and name, its binding kind (base/yaml/bind.h) and
 * the arguments of that kind. The struct member, parsing, validation, dump and documentation all
 * derive from the entry. */
#define ALERTMANAGER_GLOBAL_KEYS(KEY)                                                              \
    KEY(int64_t, resolve_timeout_ms, BIND_SCALAR, "resolve_timeout",                               \
        "Time after which an alert without an end time is resolved unless it is resent.",          \
        &duration_scalar, .fallback = "5m", .always = true)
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
    struct labels external; /* external_labels without the empty values. */
};
struct global_config {
    ALERTMANAGER_GLOBAL_KEYS(GLOBAL_MEMBER)
    struct receiver_defaults receivers;
    struct prometheus_global_config prometheus;
};

/* Sets the defaults that depend on other keys. It is also needed for a file without `global`. */
void global_config_fill(struct global_config *global);

/* Returns true if the mapping has a key of the Prometheus component. `global` may be NULL. */
bool global_config_has_prometheus_key(const struct yaml_node *global);
/* Returns true if the mapping has a key that does not belong to the Prometheus component. `global`
 * may be NULL. */
bool global_config_has_alertmanager_key(const struct yaml_node *global);
/* Returns true if this key of the mapping belongs to the Prometheus component. */
bool global_config_is_prometheus_key(struct str key);
/* Replaces variables in external labels (config/environment.h). */
void global_config_expand_labels(struct prometheus_global_config *global,
                                 struct str (*environment)(const char *name), struct arena *arena,
                                 struct notices *notices);
extern const struct bind_type global_config_bind; /* The binding table with all keys. */

/* The binding tables for the dump of each component. */
extern const struct bind_type alertmanager_global_config_bind, prometheus_global_config_bind;

#endif
