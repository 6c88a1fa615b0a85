/* kuma_sd fetches data plane targets from the Monitoring Assignment Discovery Service (MADS) of a
 * Kuma control plane. */
#include "base/stopwatch.h"
#include "discovery/providers/registry.h"
#include "discovery/refresh.h"
#include "model/duration.h"

struct kuma_config {
    struct provider_config common;
    int64_t fetch_timeout_ms;
    struct str server, client_id;
};

static const struct bind fields[] = {
    PROVIDER_HTTP(struct kuma_config),
    PROVIDER_REFRESH(struct kuma_config, "15s"),
    BIND_SCALAR(struct kuma_config, fetch_timeout_ms, "fetch_timeout",
                "How long the server may wait for a change before it responds.", &duration_scalar,
                .fallback = "2m"),
    BIND_STR(struct kuma_config, server, "server",
             "URL of the control plane's monitoring assignment server."),
    BIND_STR(struct kuma_config, client_id, "client_id",
             "Client ID sent to the control plane. If empty, the host name is used."),
};

static bool check(struct binding *binding, void *object, struct err *err)
{
    const struct kuma_config *config = object;
    struct http_url u;
    if (config->server.n == 0)
        return err_set_key(err, "server", "kuma SD server must not be empty: ");
    if (!provider_parse_url(binding, config->server, &u, err))
        return false;
    if (u.scheme.n == 0 || u.host.n == 0)
        return err_set_key(err, "server",
                           "kuma SD server must not be empty and have a scheme: %.*s",
                           STR_ARG(config->server));
    return provider_check_http(binding, object, err);
}

/* How much longer than fetch_timeout a response may take. */
#define FETCH_GRACE_MS 15000

#define TYPE_URL "type.googleapis.com/kuma.observability.v1.MonitoringAssignment"

static void put_target(struct target_labels *labels, const json_t *assignment, const json_t *target)
{
    sd_label_put_object(labels, "__meta_kuma_label_", json_object_get(target, "labels"));
    sd_label_put_object(labels, "__meta_kuma_label_", json_object_get(assignment, "labels"));
    sd_label_put(labels, "__meta_kuma_mesh", js_str(assignment, "mesh"));
    sd_label_put(labels, "__meta_kuma_service", js_str(assignment, "service"));
    sd_label_put(labels, "__meta_kuma_dataplane", js_str(target, "name"));
    sd_label_put(labels, "__address__", js_str(target, "address"));
    sd_label_put(labels, "instance", js_str(target, "name"));
    sd_label_put(labels, "__scheme__", js_str(target, "scheme"));
    sd_label_put(labels, "__metrics_path__", js_str(target, "metrics_path"));
}

/* Sends a discovery request with the version and nonce of the last response, if there was one. */
static void send_request(struct refresh *refresh)
{
    const struct kuma_config *config = refresh->config;
    struct str version = refresh_cache_get(refresh, STR("version"));
    struct str nonce = refresh_cache_get(refresh, STR("nonce"));
    struct buf body = { 0 }, timeout = { 0 };
    duration_write(&timeout, config->fetch_timeout_ms);
    struct sd_request *request = refresh_getf(
        refresh, "%.*s/v3/discovery:monitoringassignments?fetch-timeout=%s",
        STR_ARG(sd_url_trim_slashes(config->server)), arena_str_take(refresh->arena, &timeout).p);

    buf_byte(&body, '{');
    if (version.n)
        buf_printf(&body, "\"version_info\":%s,", js_quote(refresh->arena, version));
    buf_printf(&body, "\"node\":{\"id\":%s},\"type_url\":\"" TYPE_URL "\"",
               js_quote(refresh->arena, config->client_id.n ? config->client_id
                                                            : refresh->mechanism->env->host_name));
    if (nonce.n)
        buf_printf(&body, ",\"response_nonce\":%s", js_quote(refresh->arena, nonce));
    buf_byte(&body, '}');

    request->timeout_ms = config->fetch_timeout_ms + FETCH_GRACE_MS;
    sd_request_set_post(request, "application/json", arena_str_take(refresh->arena, &body));
    sd_request_add_header(request, "Accept", STR("application/json"));
}

static bool handle_response(struct refresh *refresh, struct err *err)
{
    const json_t *response = refresh_json(refresh, 0, err);
    if (!response)
        return false;

    const json_t *resources = json_object_get(response, "resources");
    struct str type = js_str(response, "type_url");
    struct str version = js_str(response, "version_info");
    struct str nonce = js_str(response, "nonce");
    if (!str_eq(type, STR(TYPE_URL)))
        return err_set(err, ERR_INVALID, "received invalid typeURL for Kuma MADS v1 Resource: %.*s",
                       STR_ARG(type));

    for (size_t i = 0; i < json_array_size(resources); i++) {
        const json_t *assignment = json_array_get(resources, i);
        const json_t *targets = json_object_get(assignment, "targets");
        for (size_t k = 0; k < json_array_size(targets); k++)
            put_target(refresh_target(refresh), assignment, json_array_get(targets, k));
    }

    refresh_cache_set(refresh, STR("version"), version);
    refresh_cache_set(refresh, STR("nonce"), nonce);
    return true;
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    struct discovery_stats *stats = refresh->mechanism->env->stats;
    struct stopwatch *watch = refresh->context;
    if (refresh->round == 0) {
        watch = ARENA_NEW(refresh->arena, struct stopwatch);
        refresh->context = watch;
        *watch = stopwatch_start();
        send_request(refresh);
        return REFRESH_PENDING;
    }

    histogram_observe(&stats->kuma_fetch_duration, stopwatch_seconds(*watch));
    if (refresh->completed[0]->response.status == 304) {
        refresh_put_unchanged(refresh, STR("kuma"));
        counter_add_shared(&stats->kuma_fetch_skipped, 1);
        return REFRESH_DONE;
    }

    refresh->failures = &stats->kuma_fetch_failures;
    return handle_response(refresh, err) ? REFRESH_DONE : REFRESH_FAILED;
}

const struct discovery_kind kuma_kind = {
    PROVIDER_BIND(struct kuma_config, fields, "kuma_sd_configs", check),
    .name = "kuma",
    .refresh = refresh_round,
};
