/* scaleway_sd discovers Scaleway instances or bare metal servers. */
#include "base/map.h"
#include "discovery/pagination.h"
#include "discovery/providers/registry.h"

struct scaleway_config {
    struct provider_config common;
    struct str project_id, api_url, zone, access_key, secret_key, secret_key_file, name_filter,
        role;
    struct str_list tags_filter;
};

static const char *const roles[] = { "instance", "baremetal", NULL };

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
    BIND_STR(struct scaleway_config, project_id, "project_id", "Project.", .always = true),
    BIND_STR(struct scaleway_config, api_url, "api_url", "URL of the API.",
             .fallback = "https://api.scaleway.com"),
    BIND_STR(struct scaleway_config, zone, "zone", "Zone.", .fallback = "fr-par-1", .always = true),
    BIND_STR(struct scaleway_config, access_key, "access_key", "Access key.", .always = true),
    BIND_SECRET(struct scaleway_config, secret_key, "secret_key", "Secret key.", .always = true),
    BIND_STR(struct scaleway_config, secret_key_file, "secret_key_file", "File of the secret key.",
             .always = true),
    BIND_STR(struct scaleway_config, name_filter, "name_filter", "Only servers with this name."),
    BIND_STRS(struct scaleway_config, tags_filter, "tags_filter", "Only servers with these tags."),
    PROVIDER_HTTP(struct scaleway_config),
    PROVIDER_REFRESH(struct scaleway_config, "1m", .always = true),
    PROVIDER_PORT(struct scaleway_config, "80"),
    BIND_SCALAR(struct scaleway_config, role, "role", "instance or baremetal.", &role_scalar,
                .always = true),
};

static bool check(struct binding *binding, void *object, struct err *err)
{
    const struct scaleway_config *config = object;
    if (config->role.n == 0)
        return err_set_key(err, "role", "role missing (one of: instance, baremetal)");
    if (config->project_id.n == 0)
        return err_set_key(err, "project_id", "project_id is mandatory");
    if (config->secret_key.n == 0 && config->secret_key_file.n == 0)
        return err_set(err, ERR_INVALID, "one of secret_key & secret_key_file must be configured");
    if (config->secret_key.n && config->secret_key_file.n)
        return err_set_key(err, "secret_key",
                           "at most one of secret_key & secret_key_file must be configured");
    if (config->access_key.n == 0)
        return err_set_key(err, "access_key", "access_key is mandatory");
    return provider_check_http(binding, object, err);
}

static void resolve(void *object, struct str base_dir, struct arena *arena)
{
    struct scaleway_config *config = object;
    config->secret_key_file = http_join_dir(arena, base_dir, config->secret_key_file);
}

#define INSTANCE       "__meta_scaleway_instance_"
#define BAREMETAL      "__meta_scaleway_baremetal_"
#define FILE_BYTES_MAX 65536

static bool add_auth_header(struct refresh *refresh, struct err *err)
{
    const struct scaleway_config *config = refresh->config;
    struct str secret;
    if (config->secret_key_file.n &&
        !mechanism_read_file(refresh->mechanism->env, refresh->arena, config->secret_key_file,
                             FILE_BYTES_MAX, &secret, err))
        return err_wrap(err, "unable to read secret key file %.*s",
                        STR_ARG(config->secret_key_file));
    pagination_add_header(refresh, "X-Auth-Token",
                          config->secret_key_file.n ? str_trim(secret) : config->secret_key);
    return true;
}

/* Returns the region of a zone, such as "fr-par" for "fr-par-1". */
static struct str region_of(struct str zone)
{
    size_t dash = str_rfind_byte(zone, '-');
    return dash == STR_NPOS ? STR_EMPTY : str_sub(zone, 0, dash);
}

static void put_parameter(struct buf *url, const char *name, struct str value)
{
    buf_printf(url, "%c%s=", str_find_byte(buf_view(url), '?') == STR_NPOS ? '?' : '&', name);
    http_query_escape(url, value);
}

/* Builds the server list URL with its filters. Instances use "tags=a,b" and bare metal uses
 * "tags=a&tags=b". */
static struct str servers_url(struct refresh *refresh, bool baremetal)
{
    const struct scaleway_config *config = refresh->config;
    struct buf url = { 0 };
    buf_printf(&url, "%.*s/%s/v1/zones/%.*s/servers", STR_ARG(config->api_url),
               baremetal ? "baremetal" : "instance", STR_ARG(config->zone));
    if (config->name_filter.n)
        put_parameter(&url, "name", config->name_filter);
    for (size_t i = 0; baremetal && i < config->tags_filter.n; i++)
        put_parameter(&url, "tags", config->tags_filter.v[i]);
    struct str text = arena_str_take(refresh->arena, &url);
    return baremetal ? text
                     : refresh_url_with(refresh, text, "tags",
                                        arena_join(refresh->arena, config->tags_filter, ","));
}

static const struct list_format servers_form = { .items = "servers",
                                                 .count = "total_count",
                                                 .parameter = "page" };

/* ---- Instances ---- */

/* Returns true if the server object contains an address, so that no IPAM request is needed. */
static bool has_listed_address(const json_t *server)
{
    return js_str(server, "private_ip").n || json_is_object(json_object_get(server, "public_ip")) ||
           json_is_object(json_object_get(server, "ipv6"));
}

static const struct list_format addresses_form = { .items = "ips",
                                                   .count = "total_count",
                                                   .parameter = "page" };

static void plan_servers(struct refresh *refresh)
{
    pagination_add_query(refresh,
                         (struct list_query){ .url = servers_url(refresh, /*baremetal=*/false),
                                              .form = &servers_form });
}

/* Requests the addresses of private interfaces, for servers that have no other address. */
static void plan_addresses(struct refresh *refresh)
{
    const struct scaleway_config *config = refresh->config;
    refresh->context = pagination_all_items(refresh, &servers_form);
    const json_t *servers = refresh->context;
    struct buf url = { 0 };
    buf_printf(&url, "%.*s/ipam/v1/regions/%.*s/ips", STR_ARG(config->api_url),
               STR_ARG(region_of(config->zone)));
    size_t bytes_without_ids = url.n;

    for (size_t i = 0; i < json_array_size(servers); i++) {
        const json_t *server = json_array_get(servers, i);
        const json_t *interfaces = json_object_get(server, "private_nics");
        for (size_t k = 0; !has_listed_address(server) && k < json_array_size(interfaces); k++)
            put_parameter(&url, "resource_ids", js_str(json_array_get(interfaces, k), "id"));
    }

    if (url.n > bytes_without_ids) {
        put_parameter(&url, "resource_types", STR("instance_private_nic"));
        pagination_add_query(refresh,
                             (struct list_query){ .url = arena_str(refresh->arena, buf_view(&url)),
                                                  .form = &addresses_form });
    }
    buf_deinit(&url);
}

/* Returns the IPv4 address of a private interface of the server, without its prefix length. */
static struct str private_address(const json_t *server, const json_t *addresses)
{
    const json_t *interfaces = json_object_get(server, "private_nics");
    for (size_t i = 0; i < json_array_size(interfaces); i++)
        for (size_t k = 0; k < json_array_size(addresses); k++) {
            const json_t *entry = json_array_get(addresses, k);
            struct str rest = js_str(entry, "address"), ip = STR_EMPTY;
            if (!js_bool(entry, "is_ipv6") &&
                str_eq(js_text(js_at(entry, "resource.id")),
                       js_str(json_array_get(interfaces, i), "id")) &&
                str_split(&rest, '/', &ip))
                return ip;
        }
    return STR_EMPTY;
}

static void put_addresses(struct target_labels *target, const char *label, const json_t *all,
                          struct str family)
{
    struct buf b = { 0 };
    for (size_t i = 0; i < json_array_size(all); i++)
        if (str_eq(js_str(json_array_get(all, i), "family"), family))
            buf_printf(&b, "%s%.*s,", b.n ? "" : ",",
                       STR_ARG(js_str(json_array_get(all, i), "address")));
    sd_label_put(target, label, arena_str_take(target->group->arena, &b));
}

/* Adds a target at the private, public or IPv6 address, in this order of preference. */
static void put_instance(struct refresh *refresh, const json_t *server, const json_t *addresses)
{
    static const struct label_path paths[] = {
        { INSTANCE "boot_type", "boot_type" },
        { INSTANCE "hostname", "hostname" },
        { INSTANCE "id", "id" },
        { INSTANCE "name", "name" },
        { INSTANCE "organization_id", "organization" },
        { INSTANCE "project_id", "project" },
        { INSTANCE "status", "state" },
        { INSTANCE "type", "commercial_type" },
        { INSTANCE "zone", "zone" },
        { INSTANCE "image_arch", "image.arch" },
        { INSTANCE "image_id", "image.id" },
        { INSTANCE "image_name", "image.name" },
        { INSTANCE "location_cluster_id", "location.cluster_id" },
        { INSTANCE "location_hypervisor_id", "location.hypervisor_id" },
        { INSTANCE "location_node_id", "location.node_id" },
        { INSTANCE "security_group_id", "security_group.id" },
        { INSTANCE "security_group_name", "security_group.name" },
        { INSTANCE "public_ipv6", "ipv6.address" },
    };

    const json_t *of_public = json_object_get(server, "public_ip");
    const json_t *all = json_object_get(server, "public_ips");
    struct str private_ip = js_str(server, "private_ip");
    struct str public_ip = js_str(of_public, "address");
    struct str v6 = js_text(js_at(server, "ipv6.address"));
    if (!has_listed_address(server))
        private_ip = private_address(server, addresses);
    struct str address = private_ip;
    if (address.n == 0)
        address = public_ip.n ? public_ip : v6;
    if (address.n == 0)
        return;

    struct target_labels *target = refresh_target(refresh);
    sd_label_put_paths(target, paths, ARRAY_LEN(paths), server);
    sd_label_put(target, INSTANCE "region", region_of(js_str(server, "zone")));
    sd_label_put(target, INSTANCE "tags",
                 js_tags(refresh->arena, json_object_get(server, "tags"), STR(",")));
    put_addresses(target, INSTANCE "public_ipv4_addresses", all, STR("inet"));
    put_addresses(target, INSTANCE "public_ipv6_addresses", all, STR("inet6"));
    if (!str_eq(js_str(of_public, "family"), STR("inet6")))
        sd_label_put(target, INSTANCE "public_ipv4", public_ip);
    sd_label_put(target, INSTANCE "private_ipv4", private_ip);
    sd_label_put_address(target, address, refresh->mechanism->config->port);
}

static void put_instances(struct refresh *refresh)
{
    const json_t *servers = refresh->context;
    const json_t *addresses = pagination_all_items(refresh, &addresses_form);
    for (size_t i = 0; i < json_array_size(servers); i++)
        put_instance(refresh, json_array_get(servers, i), addresses);
}

/* ---- Bare metal ---- */

static void put_machine(struct refresh *refresh, const json_t *offers, const json_t *systems,
                        const json_t *server)
{
    static const struct label_path paths[] = {
        { BAREMETAL "id", "id" },
        { BAREMETAL "name", "name" },
        { BAREMETAL "zone", "zone" },
        { BAREMETAL "status", "status" },
        { BAREMETAL "project_id", "project_id" },
    };

    const json_t *system = js_get(systems, js_text(js_at(server, "install.os_id")));
    const json_t *ips = json_object_get(server, "ips");
    struct str v4 = STR_EMPTY, v6 = STR_EMPTY;
    /* Iterate backwards, so that the first address of each family wins. */
    for (size_t i = json_array_size(ips); i-- > 0;) {
        const json_t *ip = json_array_get(ips, i);
        if (str_eq(js_str(ip, "version"), STR("IPv6")))
            v6 = js_str(ip, "address");
        else
            v4 = js_str(ip, "address");
    }

    struct target_labels *target = refresh_target(refresh);
    sd_label_put_paths(target, paths, ARRAY_LEN(paths), server);
    sd_label_put(target, BAREMETAL "type",
                 js_str(js_get(offers, js_str(server, "offer_id")), "name"));
    sd_label_put(target, BAREMETAL "os_name", js_str(system, "name"));
    sd_label_put(target, BAREMETAL "os_version", js_str(system, "version"));
    sd_label_put(target, BAREMETAL "tags",
                 js_tags(refresh->arena, json_object_get(server, "tags"), STR(",")));
    sd_label_put(target, BAREMETAL "public_ipv4", v4);
    sd_label_put(target, BAREMETAL "public_ipv6", v6);
    if (v4.n || v6.n)
        sd_label_put_address(target, v4.n ? v4 : v6, refresh->mechanism->config->port);
}

static enum refresh_next list_baremetal(struct refresh *refresh, struct err *err)
{
    static const struct list_format offers = { .items = "offers",
                                               .count = "total_count",
                                               .parameter = "page" };
    static const struct list_format systems = { .items = "os",
                                                .count = "total_count",
                                                .parameter = "page" };

    const struct scaleway_config *config = refresh->config;
    struct str base = arena_printf(refresh->arena, "%.*s/baremetal/v1/zones/%.*s",
                                   STR_ARG(config->api_url), STR_ARG(config->zone));
    const struct list_query lists[] = {
        { .url = servers_url(refresh, /*baremetal=*/true), .form = &servers_form },
        { .url = arena_printf(refresh->arena, "%.*s/offers", STR_ARG(base)), .form = &offers },
        { .url = arena_printf(refresh->arena, "%.*s/os", STR_ARG(base)), .form = &systems },
    };
    enum refresh_next next = pagination_fetch(refresh, lists, ARRAY_LEN(lists), err);
    if (next != REFRESH_DONE)
        return next;

    const json_t *by_offer = refresh_index(refresh, pagination_items(refresh, 1), "id");
    const json_t *by_system = refresh_index(refresh, pagination_items(refresh, 2), "id");
    for (size_t i = 0; i < json_array_size(pagination_items(refresh, 0)); i++)
        put_machine(refresh, by_offer, by_system, json_array_get(pagination_items(refresh, 0), i));
    return next;
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    const struct scaleway_config *config = refresh->config;
    static pagination_step *const for_instances[] = { plan_servers, plan_addresses, put_instances,
                                                      NULL };
    if (refresh->round == 0 && !add_auth_header(refresh, err))
        return REFRESH_FAILED;
    return str_eq(config->role, STR("baremetal"))
               ? list_baremetal(refresh, err)
               : pagination_run_steps(refresh, for_instances, err);
}

const struct discovery_kind scaleway_kind = {
    PROVIDER_BIND(struct scaleway_config, fields, "scaleway_sd_configs", check),
    .name = "scaleway",
    .resolve = resolve,
    .refresh = refresh_round,
};
