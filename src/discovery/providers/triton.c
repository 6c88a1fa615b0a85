/* triton_sd discovers Triton containers or compute nodes. */
#include "discovery/pagination.h"
#include "discovery/providers/registry.h"

struct triton_config {
    struct provider_config common;
    struct str account, role, dns_suffix, endpoint;
    struct str_list groups;
    int64_t version;
};

static const struct bind fields[] = {
    BIND_STR(struct triton_config, account, "account", "Account.", .always = true),
    BIND_STR(struct triton_config, role, "role", "container or cn.", .fallback = "container",
             .always = true),
    BIND_STR(struct triton_config, dns_suffix, "dns_suffix",
             "DNS suffix that is appended to a machine's identifier.", .always = true),
    BIND_STR(struct triton_config, endpoint, "endpoint", "Host of the discovery service.",
             .always = true),
    BIND_STRS(struct triton_config, groups, "groups", "Only these groups; all if empty."),
    PROVIDER_PORT(struct triton_config, "9163"),
    PROVIDER_REFRESH(struct triton_config, "1m"),
    BIND_OBJECT(struct triton_config, common.http.tls_config, "tls_config", "TLS to the endpoint.",
                &http_tls_config_bind),
    BIND_I64(struct triton_config, version, "version", "Version of the API.", .fallback = "1",
             .always = true),
};

static bool require(struct str value, const char *name, struct err *err)
{
    return value.n || err_set(err, ERR_INVALID, "triton SD configuration requires %s", name);
}

static bool check(struct binding *binding, void *object, struct err *err)
{
    const struct triton_config *config = object;
    (void)binding;
    if (!str_eq(config->role, STR("container")) && !str_eq(config->role, STR("cn")))
        return err_set_key(err, "role",
                           "triton SD configuration requires role to be 'container' or 'cn'");
    if (!require(config->account, "an account", err) ||
        !require(config->dns_suffix, "a dns_suffix", err) ||
        !require(config->endpoint, "an endpoint", err))
        return false;
    return config->common.refresh_ms > 0 ||
           err_set_key(err, "refresh_interval",
                       "triton SD configuration requires RefreshInterval to be a positive integer");
}

#define META "__meta_triton_"

static struct target_labels *target_of(struct refresh *refresh, struct str id)
{
    const struct triton_config *config = refresh->config;
    struct target_labels *target = refresh_target(refresh);
    sd_label_putf(target, "__address__", "%.*s.%.*s:%lld", STR_ARG(id), STR_ARG(config->dns_suffix),
                  (long long)config->common.port);
    return target;
}

static void put_container(struct refresh *refresh, const json_t *container)
{
    static const struct label_path paths[] = {
        { META "machine_id", "vm_uuid" },     { META "machine_alias", "vm_alias" },
        { META "machine_brand", "vm_brand" }, { META "machine_image", "vm_image_uuid" },
        { META "server_id", "server_uuid" },
    };
    struct target_labels *target = target_of(refresh, js_str(container, "vm_uuid"));
    sd_label_put_paths(target, paths, ARRAY_LEN(paths), container);
    sd_label_put(target, META "groups",
                 js_tags(refresh->arena, json_object_get(container, "groups"), STR(",")));
}

static void put_node(struct refresh *refresh, const json_t *node)
{
    static const struct label_path paths[] = { { META "machine_id", "server_uuid" },
                                               { META "machine_alias", "server_hostname" } };
    sd_label_put_paths(target_of(refresh, js_str(node, "server_uuid")), paths, ARRAY_LEN(paths),
                       node);
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    static const struct list_format of_containers = { .items = "containers" },
                                    of_nodes = { .items = "cns" };
    const struct triton_config *config = refresh->config;
    bool nodes = str_eq(config->role, STR("cn"));
    struct str url = arena_printf(refresh->arena, "https://%.*s:%lld/v%lld/%sdiscover",
                                  STR_ARG(config->endpoint), (long long)config->common.port,
                                  (long long)config->version, nodes ? "gz/" : "");
    url = refresh_url_with(refresh, url, "groups", arena_join(refresh->arena, config->groups, ","));
    refresh->targets.source = url;
    const struct list_query list = { .url = url, .form = nodes ? &of_nodes : &of_containers };
    return pagination_for_each(refresh, &list, 1, nodes ? put_node : put_container, err);
}

const struct discovery_kind triton_kind = {
    PROVIDER_BIND(struct triton_config, fields, "triton_sd_configs", check),
    .name = "triton",
    .refresh = refresh_round,
};
