/* digitalocean_sd discovers DigitalOcean droplets and managed databases. */
#include "discovery/pagination.h"
#include "discovery/providers/registry.h"

struct digitalocean_config {
    struct provider_config common;
    struct str role;
    const struct yaml_node *unread;
};

static const char *const roles[] = { "droplets", "databases", NULL };

static bool role_parse(struct binding *binding, struct str text, void *out, struct err *err)
{
    (void)binding;
    return provider_parse_enum(text, roles, "unknown DigitalOcean SD role", out, err);
}

static const struct bind_scalar role_scalar = {
    .size = sizeof(struct str),
    .parse = role_parse,
};

static const struct bind fields[] = {
    PROVIDER_HTTP(struct digitalocean_config),
    PROVIDER_REFRESH(struct digitalocean_config, "1m", .always = true),
    PROVIDER_PORT(struct digitalocean_config, "80"),
    BIND_SCALAR(struct digitalocean_config, role, "role", "droplets or databases.", &role_scalar,
                .fallback = "droplets", .always = true),
    BIND_TREE(struct digitalocean_config, unread, "httpclient",
              "Ignored. Prometheus prints this internal field in its configuration.",
              .always = true),
};

static bool check(struct binding *binding, void *object, struct err *err)
{
    const struct digitalocean_config *config = object;
    if (config->role.n == 0)
        return err_set_key(err, "role", "role missing (one of: droplets, databases)");
    return provider_check_http(binding, object, err);
}

#define META "__meta_digitalocean_"

/* Returns the first address of the given type in networks.v4 or networks.v6. */
static struct str address(const json_t *droplet, const char *family, const char *type)
{
    return js_str(js_find(js_at(droplet, family), "type", str_c(type)), "ip_address");
}

static void put_droplet(struct refresh *refresh, const json_t *droplet)
{
    static const struct label_path paths[] = {
        { META "droplet_id", "id" },      { META "droplet_name", "name" },
        { META "image", "image.slug" },   { META "image_name", "image.name" },
        { META "region", "region.slug" }, { META "size", "size_slug" },
        { META "status", "status" },      { META "vpc", "vpc_uuid" },
    };

    if (json_array_size(js_at(droplet, "networks.v4")) == 0)
        return;

    struct target_labels *target = refresh_target(refresh);
    struct str public = address(droplet, "networks.v4", "public");
    sd_label_put_paths(target, paths, ARRAY_LEN(paths), droplet);
    sd_label_put_address(target, public, refresh->mechanism->config->port);
    sd_label_put(target, META "public_ipv4", public);
    sd_label_put(target, META "private_ipv4", address(droplet, "networks.v4", "private"));
    sd_label_put(target, META "public_ipv6", address(droplet, "networks.v6", "public"));
    sd_label_put(target, META "features",
                 js_tags(refresh->arena, json_object_get(droplet, "features"), STR(",")));
    sd_label_put(target, META "tags",
                 js_tags(refresh->arena, json_object_get(droplet, "tags"), STR(",")));
}

static void put_database(struct refresh *refresh, const json_t *database)
{
    static const struct label_path paths[] = {
        { META "db_id", "id" },
        { META "db_name", "name" },
        { META "db_engine", "engine" },
        { META "db_version", "version" },
        { META "db_status", "status" },
        { META "db_region", "region" },
        { META "db_size", "size" },
        { META "db_num_nodes", "num_nodes" },
        { META "db_host", "connection.host" },
        { META "db_private_host", "private_connection.host" },
    };

    struct target_labels *target = refresh_target(refresh);
    struct str host = js_text(js_at(database, "private_connection.host"));
    const json_t *tags = json_object_get(database, "tags");
    if (host.n == 0)
        host = js_text(js_at(database, "connection.host"));

    sd_label_put_paths(target, paths, ARRAY_LEN(paths), database);
    if (host.n)
        sd_label_put_address(target, host, refresh->mechanism->config->port);
    for (size_t i = 0; i < json_array_size(tags); i++)
        sd_label_put(target,
                     arena_printf(refresh->arena, META "db_tag_%.*s",
                                  STR_ARG(js_text(json_array_get(tags, i))))
                         .p,
                     STR("true"));
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    static const struct list_format droplets = { .items = "droplets", .next = "links.pages.next" };
    static const struct list_format databases = { .items = "databases",
                                                  .next = "links.pages.next" };
    const struct digitalocean_config *config = refresh->config;
    bool is_droplets = str_eq(config->role, STR("droplets"));
    const struct list_query list = {
        .url = is_droplets ? STR("https://api.digitalocean.com/v2/droplets")
                           : STR("https://api.digitalocean.com/v2/databases?page=1&per_page=100"),
        .form = is_droplets ? &droplets : &databases,
    };

    refresh->targets.source = STR("DigitalOcean");
    return pagination_for_each(refresh, &list, 1, is_droplets ? put_droplet : put_database, err);
}

const struct discovery_kind digitalocean_kind = {
    PROVIDER_BIND(struct digitalocean_config, fields, "digitalocean_sd_configs", check),
    .name = "digitalocean",
    .refresh = refresh_round,
};
