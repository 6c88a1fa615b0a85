/* The `alerting` section of the Prometheus configuration, which selects the Alertmanagers that
 * receive alerts.
 *
 * Like a scrape configuration, it is first bound from YAML and then completed by a finish function.
 * After that it is immutable. It lives in the arena of the configuration. */
#ifndef TOCSIN_RULES_NOTIFIER_ALERTING_CONFIG_H
#define TOCSIN_RULES_NOTIFIER_ALERTING_CONFIG_H

#include "base/yaml/bind.h"
#include "discovery/discovery_config.h"
#include "io/auth/sigv4_config.h"
#include "io/http/client_config.h"
#include "model/relabel.h"

struct alertmanager_config {
    struct str scheme, path_prefix, api_version;
    uint32_t line;
    bool is_null;
    int64_t timeout_ms;
    struct sigv4_config *sigv4; /* NULL if requests are not signed. */
    struct http_client_config http;
    struct discovery_configs discovery;

    /* `relabel` applies to the discovered targets, and `alert_relabel` to the alerts sent to them.
     */
    struct relabel_rule *relabel, *alert_relabel;
    size_t relabel_count, alert_relabel_count;
};
struct alerting_config {
    /* Applied to every alert before the rules of each Alertmanager. */
    struct relabel_rule *alert_relabel;
    size_t alert_relabel_count;
    struct alertmanager_config *alertmanagers;
    size_t alertmanagers_count;
};
extern const struct bind_type alerting_config_bind;

/* Compiles the relabeling rules with the given name validation scheme, and resolves relative paths
 * against the directory `base`. Fails on an invalid rule or a null list entry. */
MUST_CHECK bool alerting_config_finish(struct alerting_config *config, enum name_validation names,
                                       struct str base, struct arena *arena, struct err *err);

#endif
