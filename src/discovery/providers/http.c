/* http_sd fetches a JSON target list from a URL. */
#include "base/num.h"
#include "discovery/providers/registry.h"
#include "discovery/refresh.h"
#include "discovery/target_list.h"

struct http_config {
    struct provider_config common;
    struct str url;
};

static const struct bind fields[] = {
    PROVIDER_HTTP(struct http_config),
    PROVIDER_REFRESH(struct http_config, "1m"),
    BIND_STR(struct http_config, url, "url", "URL of the target list.", .always = true),
};

static bool check(struct binding *binding, void *object, struct err *err)
{
    const struct http_config *config = object;
    return provider_check_url(binding, config->url, err) &&
           provider_check_http(binding, object, err);
}

static bool handle_response(struct refresh *refresh, const struct http_config *config,
                            struct err *err)
{
    struct target_list list;
    struct str body;
    if (!refresh_body(refresh, 0, &body, err) ||
        !sd_response_check_json(&refresh->completed[0]->response, err) ||
        !target_list_read_json(refresh->arena, body, &list, err))
        return false;

    for (size_t i = 0; i < list.n; i++) {
        const struct target_group *group =
            target_list_group(refresh->arena, &list, i, "__meta_url", config->url, err);
        if (!group)
            return false;
        refresh_put_group(refresh, group);
    }
    return true;
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    const struct http_config *config = refresh->config;
    if (refresh->round == 0) {
        struct sd_request *request = refresh_get(refresh, config->url);
        sd_request_add_header(request, "Accept", STR("application/json"));
        struct buf seconds = { 0 };
        num_write_f64(&seconds, (double)config->common.refresh_ms / 1e3, 'f', /*precision=*/-1);
        sd_request_add_header(request, "X-Prometheus-Refresh-Interval-Seconds",
                              arena_str_take(refresh->arena, &seconds));
        return REFRESH_PENDING;
    }

    refresh->failures = &refresh->mechanism->env->stats->http_failures;
    return handle_response(refresh, config, err) ? REFRESH_DONE : REFRESH_FAILED;
}

const struct discovery_kind http_kind = {
    PROVIDER_BIND(struct http_config, fields, "http_sd_configs", check),
    .name = "http",
    .refresh = refresh_round,
};
