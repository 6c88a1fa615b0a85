/* docker_sd discovers the containers of a Docker engine. This file also implements the API helpers
 * in docker_api.h. */
#include "base/json/writer.h"
#include "base/num.h"
#include "discovery/providers/docker_api.h"
#include "discovery/providers/registry.h"

#include <stdlib.h>

static const struct bind filter_fields[] = {
    BIND_STR(struct docker_filter, name, "name", "Name of the filter, as Docker's API has it.",
             .always = true),
    BIND_STRS(struct docker_filter, values, "values",
              "Values to match. A match with any one of them is sufficient.", .always = true),
};
const struct bind_type docker_filter_bind = BIND_TYPE(struct docker_filter, filter_fields);

static const struct bind fields[] = {
    PROVIDER_HTTP(struct docker_config),
    BIND_STR(struct docker_config, host, "host",
             "Address of the engine: unix:///var/run/docker.sock, http://host:2375.",
             .always = true),
    PROVIDER_PORT(struct docker_config, "80"),
    BIND_LIST(struct docker_config, filters, "filters",
              "Docker API filters that select the containers.", &docker_filter_bind,
              .always = true),
    BIND_STR(struct docker_config, host_networking_host, "host_networking_host",
             "Address of containers that use the host's network.", .fallback = "localhost",
             .always = true),
    PROVIDER_REFRESH(struct docker_config, "1m", .always = true),
    BIND_BOOL(struct docker_config, match_first_network, "match_first_network",
              "Use only the first network of a container that has several.", .fallback = "true",
              .always = true),
};

bool docker_check_host(struct binding *binding, const struct docker_config *config, struct err *err)
{
    struct http_url u;
    if (config->host.n == 0)
        return err_set_key(err, "host", "host missing");
    return provider_parse_url(binding, config->host, &u, err);
}

static bool check(struct binding *binding, void *config, struct err *err)
{
    return docker_check_host(binding, config, err) && provider_check_http(binding, config, err);
}

/* ---- The API ---- */

#define VERSION_MINOR_MAX     51 /* Version 1.51 is the newest whose responses are supported. */
#define VERSION_MINOR_DEFAULT 44 /* Used if the engine reports no version. */

static struct str base_url(struct refresh *refresh)
{
    const struct docker_config *config = refresh->config;
    if (str_starts(config->host, STR("unix://")))
        return STR("http://localhost");
    bool tcp = str_starts(config->host, STR("tcp://"));
    return sd_url_trim_slashes(tcp ? arena_printf(refresh->arena, "http://%.*s",
                                                  STR_ARG(str_from(config->host, strlen("tcp://"))))
                                   : config->host);
}

static void send_request(struct refresh *refresh, struct str path)
{
    const struct docker_config *config = refresh->config;
    struct sd_request *request = refresh_get(
        refresh, arena_concat(refresh->arena, (struct str[]){ base_url(refresh), path }, 2));
    if (str_starts(config->host, STR("unix://")))
        request->unix_socket = str_from(config->host, strlen("unix://"));
}

enum refresh_next docker_request_version(struct refresh *refresh)
{
    send_request(refresh, STR("/_ping"));
    return REFRESH_PENDING;
}

/* Returns the minor API version to use. The first call reads it from the response to the ping. */
static int64_t api_minor_version(struct refresh *refresh)
{
    int64_t *minor = refresh->context;
    if (!minor) {
        struct str text = sd_response_header(&refresh->completed[0]->response, STR("Api-Version"));
        minor = ARENA_NEW(refresh->arena, int64_t);
        refresh->context = minor;
        if (!str_starts(text, STR("1.")) || !num_parse_i64(str_from(text, 2), 10, minor))
            *minor = VERSION_MINOR_DEFAULT;
        if (*minor > VERSION_MINOR_MAX)
            *minor = VERSION_MINOR_MAX;
    }
    return *minor;
}

static int by_name(const void *a, const void *b)
{
    return str_cmp((*(const struct docker_filter *const *)a)->name,
                   (*(const struct docker_filter *const *)b)->name);
}

/* Encodes the configured filters as JSON, for example {"label":{"x":true,"y=z":true}}. */
static struct str encode_filters(struct refresh *refresh)
{
    const struct docker_config *config = refresh->config;
    const struct docker_filter **sorted =
        arena_alloc_array(refresh->arena, config->filters_count, sizeof *sorted);
    struct buf text = { 0 };
    struct json_writer writer;
    for (size_t i = 0; i < config->filters_count; i++)
        sorted[i] = &config->filters[i];
    qsort(sorted, config->filters_count, sizeof *sorted, by_name);

    json_writer_init(&writer, &text);
    jw_object(&writer);
    for (size_t i = 0; i < config->filters_count; i++) {
        /* Filters with the same name are adjacent after sorting, and share one object. */
        bool first = i == 0 || !str_eq(sorted[i]->name, sorted[i - 1]->name);
        if (first) {
            if (i)
                jw_object_end(&writer);
            jw_key_object(&writer, sorted[i]->name);
        }
        for (size_t k = 0; k < sorted[i]->values.n; k++) {
            jw_kv_bool(&writer, sorted[i]->values.v[k], true);
        }
    }

    jw_object_end(&writer);
    jw_object_end(&writer);
    return arena_str_take(refresh->arena, &text);
}

void docker_request(struct refresh *refresh, const char *path, bool filtered)
{
    const struct docker_config *config = refresh->config;
    struct str url =
        arena_printf(refresh->arena, "/v1.%lld%s", (long long)api_minor_version(refresh), path);
    send_request(refresh, filtered && config->filters_count
                              ? refresh_url_with(refresh, url, "filters", encode_filters(refresh))
                              : url);
}

void docker_put_network(struct target_labels *target, const char *prefix, const json_t *networks,
                        struct str id)
{
    static const struct label_path members[] = { { "id", "Id" },
                                                 { "name", "Name" },
                                                 { "scope", "Scope" },
                                                 { "internal", "Internal" },
                                                 { "ingress", "Ingress" } };
    struct arena *arena = target->group->arena;
    const json_t *network = js_find(networks, "Id", id);
    if (!network)
        return;

    for (size_t i = 0; i < ARRAY_LEN(members); i++)
        sd_label_put(target, arena_printf(arena, "%snetwork_%s", prefix, members[i].label).p,
                     js_scalar(arena, json_object_get(network, members[i].path)));
    sd_label_put_object(target, arena_printf(arena, "%snetwork_label_", prefix).p,
                        json_object_get(network, "Labels"));
}

/* ---- Containers ---- */

/* Returns a container's networks. If it shares another container's network stack, returns those of
 * that container. */
static const json_t *networks_of(const json_t *all, const json_t *container)
{
    const json_t *networks = js_at(container, "NetworkSettings.Networks");
    for (size_t hops = 0; json_object_size(networks) == 0 && hops < json_array_size(all); hops++) {
        struct str mode = js_text(js_at(container, "HostConfig.NetworkMode"));
        if (!str_starts(mode, STR("container:")))
            break;
        container = js_find(all, "Id", str_from(mode, strlen("container:")));
        if (!container)
            break;
        networks = js_at(container, "NetworkSettings.Networks");
    }
    return networks;
}

static void put_container(struct target_labels *target, const json_t *container)
{
    sd_label_put(target, "__meta_docker_container_id", js_str(container, "Id"));
    sd_label_put(target, "__meta_docker_container_name",
                 js_text(json_array_get(json_object_get(container, "Names"), 0)));
    sd_label_put(target, "__meta_docker_container_image", js_str(container, "Image"));
    sd_label_put(target, "__meta_docker_container_image_id", js_str(container, "ImageID"));
    sd_label_put(target, "__meta_docker_container_network_mode",
                 js_text(js_at(container, "HostConfig.NetworkMode")));
    sd_label_put_object(target, "__meta_docker_container_label_",
                        json_object_get(container, "Labels"));
}

static void put_endpoint(struct refresh *refresh, const json_t *container, const json_t *endpoint,
                         const json_t *networks)
{
    const struct docker_config *config = refresh->config;
    const json_t *ports = json_object_get(container, "Ports");
    struct str ip = js_str(endpoint, "IPAddress");
    bool has_target = false;
    if (ip.n == 0)
        ip = js_str(endpoint, "GlobalIPv6Address");

    for (size_t i = 0; i <= json_array_size(ports); i++) {
        /* The extra last iteration has no port. It adds a target with the configured port if no TCP
         * port was found. */
        const json_t *port = json_array_get(ports, i);
        if (port ? !str_eq(js_str(port, "Type"), STR("tcp")) : has_target)
            continue;
        has_target = true;

        struct target_labels *target = refresh_target(refresh);
        put_container(target, container);
        docker_put_network(target, "__meta_docker_", networks, js_str(endpoint, "NetworkID"));
        sd_label_put(target, "__meta_docker_network_ip", ip);
        if (!port && str_eq(js_text(js_at(container, "HostConfig.NetworkMode")), STR("host")))
            sd_label_put(target, "__address__", config->host_networking_host);
        else
            sd_label_put_address(target, ip,
                                 port ? js_i64(port, "PrivatePort") : config->common.port);
        if (port)
            sd_label_put_i64(target, "__meta_docker_port_private", js_i64(port, "PrivatePort"));
        if (port && js_i64(port, "PublicPort") > 0) {
            sd_label_put_i64(target, "__meta_docker_port_public", js_i64(port, "PublicPort"));
            sd_label_put(target, "__meta_docker_port_public_ip", js_str(port, "IP"));
        }
    }
}

/* Adds the targets for each network of a container. With match_first_network, only the network
 * whose name sorts first is used. */
static void put_endpoints(struct refresh *refresh, const json_t *container, const json_t *endpoints,
                          const json_t *networks)
{
    const struct docker_config *config = refresh->config;
    const char *key, *first = NULL;
    json_t *endpoint;
    bool only_first = config->match_first_network && json_object_size(endpoints) > 1;
    json_object_foreach (discard_const(endpoints), key, endpoint)
        if (!json_is_null(endpoint) && (!first || strcmp(key, first) < 0))
            first = key;
    json_object_foreach (discard_const(endpoints), key, endpoint)
        if (!json_is_null(endpoint) && (!only_first || key == first))
            put_endpoint(refresh, container, endpoint, networks);
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    if (refresh->round == 0)
        return docker_request_version(refresh);

    if (refresh->round == 1) {
        docker_request(refresh, "/containers/json", /*filtered=*/true);
        docker_request(refresh, "/networks", /*filtered=*/false);
        return REFRESH_PENDING;
    }

    const json_t *containers = refresh_array(refresh, 0, err);
    const json_t *networks = containers ? refresh_array(refresh, 1, err) : NULL;
    if (!networks)
        return REFRESH_FAILED;

    refresh->targets.source = STR("Docker");
    for (size_t i = 0; i < json_array_size(containers); i++) {
        const json_t *container = json_array_get(containers, i);
        if (json_array_size(json_object_get(container, "Names")))
            put_endpoints(refresh, container, networks_of(containers, container), networks);
    }
    return REFRESH_DONE;
}

const struct discovery_kind docker_kind = {
    PROVIDER_BIND(struct docker_config, fields, "docker_sd_configs", check),
    .name = "docker",
    .refresh = refresh_round,
};
