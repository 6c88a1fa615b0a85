/* `global` of both halves: one mapping in the file, one struct here, two tables (whose keys do not collide). */
#ifndef TOCSIN_CONFIG_GLOBAL_CONFIG_H
#define TOCSIN_CONFIG_GLOBAL_CONFIG_H

#include "model/labels.h"
#include "notify/receivers_config.h"
#include "scrape/scrape_config.h"
#include "yaml/bind.h"

/* prometheus.yml's global. */
struct prometheus_global_config {
    struct scrape_settings scrape; /* what jobs inherit */
    int64_t evaluation_interval_ms, rule_query_offset_ms;
    struct str query_log_file;
    struct str_map external_labels; /* with the environment's values, once finished */
    struct labels external;         /* the same as labels: without empty ones */
};
struct global_config {
    int64_t resolve_timeout_ms;
    struct receiver_defaults receivers;
    struct prometheus_global_config prometheus;
};
/* Defaults that depend on other keys; also for a file without `global`. */
void global_config_fill(struct global_config *g);
bool global_config_names_prometheus(const struct yaml_node *global); /* it has a key of that half; NULL is fine */
/* Replaces variables in external labels (config/environment.h). */
void prometheus_global_expand(struct prometheus_global_config *g, struct str (*environment)(const char *name),
                              struct arena *a, struct notices *notices);
extern const struct bind_type global_config_bind; /* all keys */
extern const struct bind_type alertmanager_global_config_bind, prometheus_global_config_bind; /* what each half's dump shows */

#endif
