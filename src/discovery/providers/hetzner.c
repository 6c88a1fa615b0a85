/* hetzner_sd discovers servers through the Hetzner Cloud or Robot API. */
#include "discovery/pagination.h"
#include "discovery/providers/registry.h"

struct hetzner_config {
    struct provider_config common;
    struct str role, label_selector;
};

static const char *const roles[] = { "robot", "hcloud", NULL };

static bool role_parse(struct binding *binding, struct str text, void *out, struct err *err)
{
    (void)binding;
    return provider_parse_enum(text, roles, "unknown role", out, err);
}

static const struct bind_scalar role_scalar = {
    .size = sizeof(struct str),
    .parse = role_parse,
};

static const struct bind fields[] = {
    PROVIDER_HTTP(struct hetzner_config),
    PROVIDER_REFRESH(struct hetzner_config, "1m", .always = true),
    PROVIDER_PORT(struct hetzner_config, "80"),
    BIND_SCALAR(struct hetzner_config, role, "role", "hcloud or robot.", &role_scalar,
                .always = true, .required = "role missing (one of: robot, hcloud)"),
    BIND_STR(struct hetzner_config, label_selector, "label_selector",
             "Label selector for servers (hcloud role only)."),
};

#define META   "__meta_hetzner_"
#define HCLOUD META "hcloud_"

/* Converts a size to whole gigabytes. The API may return a float such as 4.0. */
static int64_t whole_gigabytes(const json_t *v)
{
    double d = json_number_value(v);
    return d > 0 && d < 1e15 ? (int64_t)d : 0;
}

/* Adds the server's address in each private network, labelled with the name of the network. */
static void put_private(struct target_labels *target, const json_t *attachments,
                        const json_t *networks)
{
    for (size_t i = 0; i < json_array_size(attachments); i++)
        for (size_t k = 0; k < json_array_size(networks); k++)
            if (js_i64(json_array_get(attachments, i), "network") ==
                js_i64(json_array_get(networks, k), "id"))
                sd_label_put_key(target, HCLOUD "private_ipv4_",
                                 js_str(json_array_get(networks, k), "name"),
                                 js_str(json_array_get(attachments, i), "ip"));
}

/* Adds the target for a Hetzner Cloud server. List 1 of the fetch has the private networks. */
static void put_cloud(struct refresh *refresh, const json_t *server)
{
    static const struct label_path paths[] = {
        { META "server_id", "id" },
        { META "server_name", "name" },
        { META "server_status", "status" },
        { META "public_ipv4", "public_net.ipv4.ip" },
        { META "public_ipv6_network", "public_net.ipv6.ip" },
        { HCLOUD "location", "location.name" },
        { HCLOUD "location_network_zone", "location.network_zone" },
        { HCLOUD "datacenter_location", "location.name" }, /* Deprecated label names. */
        { HCLOUD "datacenter_location_network_zone", "location.network_zone" },
        { HCLOUD "server_type", "server_type.name" },
        { HCLOUD "cpu_cores", "server_type.cores" },
        { HCLOUD "cpu_type", "server_type.cpu_type" },
        { HCLOUD "image_name", "image.name" },
        { HCLOUD "image_description", "image.description" },
        { HCLOUD "image_os_version", "image.os_version" },
        { HCLOUD "image_os_flavor", "image.os_flavor" },
    };

    const char *key;
    json_t *value;
    struct target_labels *target = refresh_target(refresh);
    sd_label_put(target, META "role", STR("hcloud"));
    sd_label_put_paths(target, paths, ARRAY_LEN(paths), server);
    sd_label_put_i64(target, HCLOUD "memory_size_gb",
                     whole_gigabytes(js_at(server, "server_type.memory")));
    sd_label_put_i64(target, HCLOUD "disk_size_gb",
                     whole_gigabytes(js_at(server, "server_type.disk")));
    sd_label_put_address(target, js_text(js_at(server, "public_net.ipv4.ip")),
                         refresh->mechanism->config->port);
    put_private(target, json_object_get(server, "private_net"), pagination_items(refresh, 1));
    sd_label_put_object(target, HCLOUD "label_", json_object_get(server, "labels"));
    json_object_foreach (json_object_get(server, "labels"), key, value)
        sd_label_put_key(target, HCLOUD "labelpresent_", str_c(key), STR("true"));
}

static void put_robot(struct refresh *refresh, const json_t *element)
{
    static const struct label_path paths[] = {
        { META "server_id", "server_number" }, { META "server_name", "server_name" },
        { META "server_status", "status" },    { META "public_ipv4", "server_ip" },
        { META "robot_product", "product" },   { META "robot_cancelled", "cancelled" },
    };

    const json_t *server = json_object_get(element, "server");
    const json_t *subnets = json_object_get(server, "subnet");
    struct target_labels *target = refresh_target(refresh);
    sd_label_put(target, META "role", STR("robot"));
    sd_label_put_paths(target, paths, ARRAY_LEN(paths), server);

    /* This is the deprecated name of robot_datacenter. */
    sd_label_put(target, META "datacenter", arena_lower(refresh->arena, js_str(server, "dc")));
    sd_label_put(target, META "robot_datacenter",
                 arena_lower(refresh->arena, js_str(server, "dc")));
    sd_label_put_address(target, js_str(server, "server_ip"), refresh->mechanism->config->port);

    for (size_t i = 0; i < json_array_size(subnets); i++) {
        const json_t *subnet = json_array_get(subnets, i);
        if (str_find_byte(js_str(subnet, "ip"), ':') == STR_NPOS)
            continue;
        sd_label_putf(target, META "public_ipv6_network", "%.*s/%.*s",
                      STR_ARG(js_str(subnet, "ip")),
                      STR_ARG(js_scalar(refresh->arena, json_object_get(subnet, "mask"))));
        break;
    }
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    static const struct list_format servers = { .items = "servers",
                                                .next = "meta.pagination.next_page",
                                                .parameter = "page" };
    static const struct list_format networks = { .items = "networks",
                                                 .next = "meta.pagination.next_page",
                                                 .parameter = "page" };
    static const struct list_format top_level_array = { 0 };

    const struct hetzner_config *config = refresh->config;
    struct str url = STR("https://api.hetzner.cloud/v1/servers?per_page=50");
    url = refresh_url_with(refresh, url, "label_selector", config->label_selector);
    const struct list_query of_cloud[] = {
        { .url = url, .form = &servers },
        { .url = STR("https://api.hetzner.cloud/v1/networks?per_page=50"), .form = &networks }
    };
    const struct list_query of_robot[] = { { .url = STR("https://robot-ws.your-server.de/server"),
                                             .form = &top_level_array } };

    if (str_eq(config->role, STR("hcloud")))
        return pagination_for_each(refresh, of_cloud, ARRAY_LEN(of_cloud), put_cloud, err);
    return pagination_for_each(refresh, of_robot, 1, put_robot, err);
}

const struct discovery_kind hetzner_kind = {
    PROVIDER_BIND(struct hetzner_config, fields, "hetzner_sd_configs", provider_check_http),
    .name = "hetzner",
    .refresh = refresh_round,
};
