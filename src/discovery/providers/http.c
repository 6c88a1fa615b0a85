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

static bool check(struct binding *b, void *config, struct err *err)
{
    const struct http_config *c = config;
    return provider_check_url(b, c->url, err) && provider_check_http(b, config, err);
}

static bool handle_response(struct refresh *r, const struct http_config *c, struct err *err)
{
    struct target_list list;
    struct str body;
    if (!refresh_body(r, 0, &body, err) ||
        !sd_response_check_json(&r->completed[0]->response, err) ||
        !target_list_read_json(r->arena, body, &list, err))
        return false;

    for (size_t i = 0; i < list.n; i++) {
        const struct target_group *g =
            target_list_group(r->arena, &list, i, "__meta_url", c->url, err);
        if (!g)
            return false;
        refresh_put_group(r, g);
    }
    return true;
}

static enum refresh_next refresh(struct refresh *r, struct err *err)
{
    const struct http_config *c = r->config;
    if (r->round == 0) {
        struct sd_request *a = refresh_get(r, c->url);
        sd_request_add_header(a, "Accept", STR("application/json"));
        struct buf seconds = { 0 };
        num_write_f64(&seconds, (double)c->common.refresh_ms / 1e3, 'f', -1);
        sd_request_add_header(a, "X-Prometheus-Refresh-Interval-Seconds",
                              arena_str_take(r->arena, &seconds));
        return REFRESH_PENDING;
    }

    r->failures = &r->m->env->stats->http_failures;
    return handle_response(r, c, err) ? REFRESH_DONE : REFRESH_FAILED;
}

const struct discovery_kind http_kind = {
    PROVIDER_BIND("http.plain", struct http_config, fields, "http_sd_configs", check),
    .name = "http",
    .refresh = refresh,
};
