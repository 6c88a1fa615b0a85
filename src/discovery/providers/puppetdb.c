/* puppetdb_sd discovers the resources that match a PuppetDB query. */
#include "discovery/providers/registry.h"
#include "discovery/refresh.h"

struct puppetdb_config {
    struct provider_config common;
    struct str url, query;
    bool include_parameters;
};

static const struct bind fields[] = {
    PROVIDER_HTTP(struct puppetdb_config),
    PROVIDER_REFRESH(struct puppetdb_config, "1m"),
    BIND_STR(struct puppetdb_config, url, "url", "URL of PuppetDB.", .always = true),
    BIND_STR(struct puppetdb_config, query, "query", "Query in PQL, for resources.",
             .always = true),
    BIND_BOOL(struct puppetdb_config, include_parameters, "include_parameters",
              "Parameters of the resources as labels; they may hold secrets.", .always = true),
    PROVIDER_PORT(struct puppetdb_config, "80"),
};

static bool check(struct binding *binding, void *object, struct err *err)
{
    const struct puppetdb_config *config = object;
    if (!provider_check_url(binding, config->url, err))
        return false;
    if (config->query.n == 0)
        return err_set_key(err, "query", "query missing");
    return provider_check_http(binding, object, err);
}

#define PARAMETERS_DEPTH_MAX 16

/* Joins the elements with commas. An element that is not a scalar becomes an empty string. */
static struct str list_text(struct arena *arena, const json_t *list)
{
    struct buf b = { 0 };
    for (size_t i = 0; i < json_array_size(list); i++)
        buf_printf(&b, "%s%.*s", i ? "," : "", STR_ARG(js_any(arena, json_array_get(list, i))));
    return arena_str_take(arena, &b);
}

/* Adds a label for each resource parameter. The keys of nested objects are joined with underscores.
 */
static void put_parameters(struct target_labels *target, struct str prefix,
                           const json_t *parameters, unsigned depth)
{
    struct arena *arena = target->group->arena;
    const char *key;
    size_t key_bytes;
    json_t *value;
    json_object_keylen_foreach (discard_const(parameters), key, key_bytes, value) {
        struct str name = arena_printf(arena, "%.*s%.*s", STR_ARG(prefix), (int)key_bytes, key);
        if (json_is_object(value) && depth < PARAMETERS_DEPTH_MAX)
            put_parameters(target, arena_printf(arena, "%.*s_", STR_ARG(name)), value, depth + 1);
        else
            sd_label_put_key(target, "__meta_puppetdb_parameter_", name,
                             json_is_array(value) ? list_text(arena, value) : js_any(arena, value));
    }
}

static void put_resource(struct refresh *refresh, struct target_labels *target,
                         const json_t *resource)
{
    static const struct label_path paths[] = {
        { "__meta_puppetdb_certname", "certname" },
        { "__meta_puppetdb_resource", "resource" },
        { "__meta_puppetdb_type", "type" },
        { "__meta_puppetdb_title", "title" },
        { "__meta_puppetdb_file", "file" },
        { "__meta_puppetdb_environment", "environment" },
    };

    const struct puppetdb_config *config = refresh->config;
    sd_label_put_address(target, js_str(resource, "certname"), config->common.port);
    sd_label_put(target, "__meta_puppetdb_query", config->query);
    sd_label_put_paths(target, paths, ARRAY_LEN(paths), resource);
    sd_label_put_bool(target, "__meta_puppetdb_exported", js_bool(resource, "exported"));
    sd_label_put(target, "__meta_puppetdb_tags",
                 js_tags(refresh->arena, json_object_get(resource, "tags"), STR(",")));
    if (config->include_parameters)
        put_parameters(target, STR_EMPTY, json_object_get(resource, "parameters"), /*depth=*/0);
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    const struct puppetdb_config *config = refresh->config;
    if (refresh->round == 0) {
        struct sd_request *request =
            refresh_getf(refresh, "%.*s/pdb/query/v4", STR_ARG(sd_url_trim_slashes(config->url)));
        sd_request_add_header(request, "Accept", STR("application/json"));
        sd_request_set_post(request, "application/json",
                            arena_printf(refresh->arena, "{\"query\":%s}",
                                         js_quote(refresh->arena, config->query)));
        return REFRESH_PENDING;
    }

    const json_t *resources = refresh_array(refresh, 0, err);
    if (!resources || !sd_response_check_json(&refresh->completed[0]->response, err))
        return REFRESH_FAILED;
    for (size_t i = 0; i < json_array_size(resources); i++)
        put_resource(refresh, refresh_target(refresh), json_array_get(resources, i));
    return REFRESH_DONE;
}

const struct discovery_kind puppetdb_kind = {
    PROVIDER_BIND(struct puppetdb_config, fields, "puppetdb_sd_configs", check),
    .name = "puppetdb",
    .refresh = refresh_round,
};
