/* The section `alerting`: which Alertmanagers are told what the rules find. Finished like a job (scrape/scrape_config.h);
 * immutable, in the configuration's arena.
 * Upstream: prometheus config/config.go (AlertingConfig), notifier/. */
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
    struct sigv4_config *sigv4; /* NULL: none */
    struct http_client_config http;
    struct discovery_configs discovery;
    struct relabel_rule *relabel, *alert_relabel; /* of targets; of the alerts sent to them */
    size_t relabel_count, alert_relabel_count;
};
struct alerting_config {
    struct relabel_rule *alert_relabel; /* of every alert, before the others */
    size_t alert_relabel_count;
    struct alertmanager_config *alertmanagers;
    size_t alertmanagers_count;
};
extern const struct bind_type alerting_config_bind;

/* Compiles relabeling for the names that `global` allows and makes paths below `base` absolute. */
MUST_CHECK bool alerting_config_finish(struct alerting_config *c, enum name_validation names,
                                       struct str base, struct arena *a, struct err *err);

#endif
