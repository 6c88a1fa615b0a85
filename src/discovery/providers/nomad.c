/* nomad_sd discovers the services in Nomad's native service registry. A refresh lists the services
 * and then requests the instances of each. */
#include "discovery/providers/registry.h"
#include "discovery/refresh.h"

struct nomad_config {
    struct provider_config common;
    bool allow_stale;
    struct str namespace, region, server, tag_separator;
};

static const struct bind fields[] = {
    BIND_BOOL(struct nomad_config, allow_stale, "allow_stale",
              "Allow any server to respond, not only the leader.", .fallback = "true",
              .always = true),
    PROVIDER_HTTP(struct nomad_config),
    BIND_STR(struct nomad_config, namespace, "namespace", "Namespace.", .fallback = "default",
             .always = true),
    PROVIDER_REFRESH(struct nomad_config, "1m", .always = true),
    BIND_STR(struct nomad_config, region, "region", "Region.", .fallback = "global",
             .always = true),
    BIND_STR(struct nomad_config, server, "server", "URL of a server.",
             .fallback = "http://localhost:4646", .always = true),
    BIND_STR(struct nomad_config, tag_separator, "tag_separator",
             "Separator for the tags in __meta_nomad_tags.", .fallback = ","),
};

static bool check(struct binding *binding, void *object, struct err *err)
{
    const struct nomad_config *config = object;
    if (str_trim(config->server).n == 0)
        return err_set_key(err, "server", "nomad SD configuration requires a server address");
    return provider_check_http(binding, object, err);
}

static void send_request(struct refresh *refresh, const char *path, struct str service)
{
    const struct nomad_config *config = refresh->config;
    struct buf url = { 0 };
    buf_printf(&url, "%.*s%s%s?namespace=", STR_ARG(sd_url_trim_slashes(config->server)), path,
               refresh_segment(refresh, service));
    http_query_escape(&url, config->namespace);
    http_form_add(&url, "region", config->region);
    buf_c(&url, config->allow_stale ? "&stale=" : "");
    refresh_get(refresh, arena_str_take(refresh->arena, &url));
}

/* Queues one request for each service. Returns false if there are no services. */
static bool request_services(struct refresh *refresh, const json_t *namespaces)
{
    bool any = false;
    for (size_t i = 0; i < json_array_size(namespaces); i++) {
        const json_t *services = json_object_get(json_array_get(namespaces, i), "Services");
        for (size_t k = 0; k < json_array_size(services); k++) {
            send_request(refresh, "/v1/service/",
                         js_str(json_array_get(services, k), "ServiceName"));
            any = true;
        }
    }
    return any;
}

static void put_instance(struct refresh *refresh, struct target_labels *target,
                         const json_t *instance)
{
    static const struct label_path paths[] = {
        { "__meta_nomad_address", "Address" },         { "__meta_nomad_dc", "Datacenter" },
        { "__meta_nomad_node_id", "NodeID" },          { "__meta_nomad_namespace", "Namespace" },
        { "__meta_nomad_service_address", "Address" }, { "__meta_nomad_service_id", "ID" },
        { "__meta_nomad_service", "ServiceName" },     { "__meta_nomad_service_port", "Port" },
    };

    const struct nomad_config *config = refresh->config;
    sd_label_put_address(target, js_str(instance, "Address"), js_i64(instance, "Port"));
    sd_label_put_paths(target, paths, ARRAY_LEN(paths), instance);
    sd_label_put(target, "__meta_nomad_tags",
                 js_tags(refresh->arena, json_object_get(instance, "Tags"), config->tag_separator));
}

/* Round 0 requests the service names, round 1 requests the instances of each service, and round 2
 * converts those to targets. */
static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    refresh->failures = &refresh->mechanism->env->stats->nomad_failures;
    if (refresh->round == 0) {
        send_request(refresh, "/v1/services", STR_EMPTY);
        return REFRESH_PENDING;
    }

    refresh->targets.source = STR("Nomad");
    for (size_t i = 0; i < refresh->completed_count; i++) {
        const json_t *response = refresh_array(refresh, i, err);
        if (!response)
            return REFRESH_FAILED;
        if (refresh->round == 1 && request_services(refresh, response))
            return REFRESH_PENDING;
        for (size_t k = 0; refresh->round == 2 && k < json_array_size(response); k++)
            put_instance(refresh, refresh_target(refresh), json_array_get(response, k));
    }
    return REFRESH_DONE;
}

const struct discovery_kind nomad_kind = {
    PROVIDER_BIND(struct nomad_config, fields, "nomad_sd_configs", check),
    .name = "nomad",
    .refresh = refresh_round,
};
