/* http_sd: a list of targets at a URL. */
#include "base/num.h"
#include "discovery/providers/registry.h"
#include "discovery/refresh.h"
#include "discovery/target_list.h"

struct http_config {
    struct kind_config common;
    struct str url;
};

static const struct bind fields[] = {
    KIND_HTTP(struct http_config),
    KIND_REFRESH(struct http_config, "1m"),
    BIND_STR(struct http_config, url, "url", "Where the list of targets is.", .always = true),
};

static bool check(struct binding *b, void *config, struct err *err)
{
    const struct http_config *c = config;
    return kind_check_url(b, c->url, err) && kind_check_http(b, config, err);
}

static bool take(struct refresh *r, const struct http_config *c, struct err *err)
{
    struct target_list list;
    struct str body;
    if (!refresh_body(r, 0, &body, err) || !answer_check_is_json(&r->answers[0]->answer, err) ||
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
        struct ask *a = refresh_get(r, c->url);
        ask_header(a, "Accept", STR("application/json"));
        struct buf seconds = { 0 };
        num_write_f64(&seconds, (double)c->common.refresh_ms / 1e3, 'f', -1);
        ask_header(a, "X-Prometheus-Refresh-Interval-Seconds", arena_str_take(r->arena, &seconds));
        return REFRESH_ASK;
    }
    r->failures = &r->m->world->stats->http_failures;
    return take(r, c, err) ? REFRESH_DONE : REFRESH_FAILED;
}

const struct discovery_kind http_kind = {
    KIND_BIND("http.plain", struct http_config, fields, "http_sd_configs", check),
    .name = "http",
    .refresh = refresh,
};
