/* The YAML field tables and the validation of the `alerting` section. Error messages match those of
 * Prometheus. */
#include "rules/notifier/alerting_config.h"

#include "discovery/target_address.h"
#include "model/config_types.h"
#include "model/relabel_config.h"

#define API_VERSION "v2"

static bool read_api_version(struct binding *b, struct str text, void *out, struct err *err)
{
    (void)b;
    if (!str_eq(text, STR(API_VERSION)))
        return err_set(err, ERR_INVALID,
                       "expected Alertmanager api version to be one of [" API_VERSION
                       "] but got %.*s",
                       STR_ARG(text));
    *(struct str *)out = text;
    return true;
}

static const struct bind_scalar api_version_scalar = {
    .size = sizeof(struct str),
    .parse = read_api_version,
};

static const struct bind alertmanager_fields[] = {
    BIND_INLINE(struct alertmanager_config, http, &http_client_config_inline_bind),
    BIND_POINTER(struct alertmanager_config, sigv4, "sigv4",
                 "Signs requests with AWS Signature Version 4.", &sigv4_config_bind,
                 .replaces = true),
    BIND_STR(struct alertmanager_config, scheme, "scheme",
             "URL scheme of the requests: http or https.", .fallback = "http"),
    BIND_STR(struct alertmanager_config, path_prefix, "path_prefix",
             "Prefix for the path of the Alertmanager API."),
    BIND_SCALAR(struct alertmanager_config, timeout_ms, "timeout", "Timeout for each request.",
                &duration_scalar, .fallback = "10s"),
    BIND_SCALAR(struct alertmanager_config, api_version, "api_version", "v2.", &api_version_scalar,
                .fallback = API_VERSION, .always = true),
    BIND_RELABEL(struct alertmanager_config, relabel, "relabel_configs",
                 "Relabeling rules for the discovered Alertmanagers."),
    BIND_RELABEL(struct alertmanager_config, alert_relabel, "alert_relabel_configs",
                 "Relabeling rules for the alerts that are sent to these Alertmanagers."),
    BIND_INLINE(struct alertmanager_config, discovery, &discovery_configs_bind),
};

static bool alertmanager_check(struct binding *b, void *object, struct err *err)
{
    struct alertmanager_config *config = object;
    if (!discovery_configs_check(&config->discovery, err) ||
        !http_client_config_check(b, &config->http, err))
        return false;

    if (config->sigv4 &&
        (config->http.basic_auth || config->http.authorization || config->http.oauth2))
        return err_set_key(
            err, "basic_auth",
            "at most one of basic_auth, authorization, oauth2, & sigv4 must be configured");

    /* Static addresses are checked only without relabeling, which could still rewrite them. */
    return (config->relabel_count || target_address_check_static(&config->discovery, err)) &&
           relabel_rules_check_null(config->relabel, config->relabel_count,
                                    "empty or null Alertmanager target relabeling rule", err) &&
           relabel_rules_check_null(config->alert_relabel, config->alert_relabel_count,
                                    "empty or null Alertmanager alert relabeling rule", err);
}

static const struct bind_type alertmanager_bind = BIND_TYPE(
    struct alertmanager_config, alertmanager_fields, .title = "alertmanager_config",
    .check = alertmanager_check, .line_offset = offsetof(struct alertmanager_config, line),
    .null_offset = offsetof(struct alertmanager_config, is_null));

static const struct bind alerting_fields[] = {
    BIND_RELABEL(struct alerting_config, alert_relabel, "alert_relabel_configs",
                 "Relabeling rules that apply to all alerts."),
    BIND_LIST(struct alerting_config, alertmanagers, "alertmanagers",
              "Alertmanagers that receive the alerts.", &alertmanager_bind),
};

static bool alerting_check(struct binding *b, void *object, struct err *err)
{
    const struct alerting_config *config = object;
    (void)b;
    return relabel_rules_check_null(config->alert_relabel, config->alert_relabel_count,
                                    "empty or null alert relabeling rule", err);
}

const struct bind_type alerting_config_bind = BIND_TYPE(
    struct alerting_config, alerting_fields, .title = "alerting", .check = alerting_check);

bool alerting_config_finish(struct alerting_config *config, enum name_validation names,
                            struct str base, struct arena *arena, struct err *err)
{
    if (!relabel_rules_finish(config->alert_relabel, config->alert_relabel_count, names, err))
        return false;

    for (size_t i = 0; i < config->alertmanagers_count; i++) {
        struct alertmanager_config *am = &config->alertmanagers[i];
        if (am->is_null)
            return err_set_at(err, ERR_INVALID, am->line, 0,
                              "empty or null section in alertmanagers");

        if (!relabel_rules_finish(am->alert_relabel, am->alert_relabel_count, names, err) ||
            !relabel_rules_finish(am->relabel, am->relabel_count, names, err))
            return false;

        http_client_config_resolve(&am->http, base, arena);
        discovery_configs_resolve(&am->discovery, base, arena);
    }
    return true;
}
