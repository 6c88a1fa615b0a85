/* `global` of both halves: one mapping in the file, one struct here, two tables (whose keys do not collide). */
#ifndef TOCSIN_SERVER_CONFIG_GLOBAL_CONFIG_H
#define TOCSIN_SERVER_CONFIG_GLOBAL_CONFIG_H

#include "base/yaml/bind.h"
#include "dispatch/notify/receivers_config.h"
#include "model/labels.h"
#include "scrape/scrape_config.h"

/* A key is one row: the type and name of its member, its kind (base/yaml/bind.h), and what that kind's row takes. It is then read,
 * checked, shown and documented, and whoever has a `struct config` finds it in `global` or `global.prometheus`. */
#define ALERTMANAGER_GLOBAL_KEYS(KEY)                                                              \
    KEY(int64_t, resolve_timeout_ms, BIND_SCALAR, "resolve_timeout",                               \
        "When an alert counts as resolved whose sender gives no end.", &duration_scalar,           \
        .fallback = "5m", .always = true)
#define PROMETHEUS_GLOBAL_KEYS(KEY)                                                                \
    KEY(int64_t, evaluation_interval_ms, BIND_SCALAR, "evaluation_interval",                       \
        "How often rules are evaluated.", &duration_scalar, .fallback = "1m")                      \
    KEY(int64_t, rule_query_offset_ms, BIND_SCALAR, "rule_query_offset",                           \
        "How far in the past rules are evaluated.", &duration_scalar)                              \
    KEY(struct str, query_log_file, BIND_STR, "query_log_file", "File of the query log.")
#define GLOBAL_MEMBER(type_, member_, ...) type_ member_;

/* prometheus.yml's global. */
struct prometheus_global_config {
    struct scrape_settings scrape; /* what jobs inherit */
    PROMETHEUS_GLOBAL_KEYS(GLOBAL_MEMBER)
    struct str_map external_labels; /* with the environment's values, once finished */
    struct labels external;         /* the same as labels: without empty ones */
};
struct global_config {
    ALERTMANAGER_GLOBAL_KEYS(GLOBAL_MEMBER)
    struct receiver_defaults receivers;
    struct prometheus_global_config prometheus;
};
/* Defaults that depend on other keys; also for a file without `global`. */
void global_config_fill(struct global_config *g);
bool global_config_names_prometheus(
    const struct yaml_node *global); /* it has a key of that half; NULL is fine */
/* Returns true if the mapping has a key that does not belong to the Prometheus component. `global` may be NULL. */
bool global_config_names_alertmanager(const struct yaml_node *global);
/* Replaces variables in external labels (server/config/environment.h). */
void prometheus_global_expand(struct prometheus_global_config *g,
                              struct str (*environment)(const char *name), struct arena *a,
                              struct notices *notices);
extern const struct bind_type global_config_bind; /* all keys */
extern const struct bind_type alertmanager_global_config_bind,
    prometheus_global_config_bind; /* what each half's dump shows */

#endif
