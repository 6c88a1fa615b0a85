/* outscale_sd discovers Outscale virtual machines. */
#include "discovery/providers/aws_api.h"
#include "discovery/providers/registry.h"

struct outscale_config {
    struct provider_config common;
    struct str endpoint, region, access_key, secret_key, secret_key_file;
};

static const struct bind fields[] = {
    BIND_STR(struct outscale_config, endpoint, "endpoint",
             "URL of the API; the region's if empty."),
    BIND_STR(struct outscale_config, region, "region", "Region.", .fallback = "eu-west-2",
             .always = true),
    BIND_STR(struct outscale_config, access_key, "access_key", "Access key.", .always = true),
    BIND_SECRET(struct outscale_config, secret_key, "secret_key", "Secret key.", .always = true),
    BIND_STR(struct outscale_config, secret_key_file, "secret_key_file", "File of the secret key.",
             .always = true),
    PROVIDER_REFRESH(struct outscale_config, "1m"),
    PROVIDER_PORT(struct outscale_config, "80"),
    PROVIDER_HTTP(struct outscale_config),
};

static bool check(struct binding *binding, void *object, struct err *err)
{
    struct outscale_config *config = object;
    if (config->region.n == 0)
        return err_set_key(err, "region", "outscale SD configuration requires a region");
    if (config->access_key.n == 0)
        return err_set_key(err, "access_key", "outscale SD configuration requires access_key");
    if (config->secret_key.n == 0 && config->secret_key_file.n == 0)
        return err_set(err, ERR_INVALID, "one of secret_key & secret_key_file must be configured");
    if (config->secret_key.n && config->secret_key_file.n)
        return err_set_key(err, "secret_key",
                           "at most one of secret_key & secret_key_file must be configured");

    if (config->endpoint.n == 0)
        config->endpoint = arena_printf(binding->arena, "https://api.%.*s.outscale.com/api/v1",
                                        STR_ARG(config->region));
    return provider_check_http(binding, object, err);
}

static void resolve(void *object, struct str base_dir, struct arena *arena)
{
    struct outscale_config *config = object;
    config->secret_key_file = http_join_dir(arena, base_dir, config->secret_key_file);
}

#define META           "__meta_outscale_vm_"
#define FILE_BYTES_MAX 65536

/* Requests one page of virtual machines, signed with AWS Signature Version 4. */
static bool send_signed_request(struct refresh *refresh, const struct list_query *query,
                                struct str next, struct err *err)
{
    const struct outscale_config *config = refresh->config;
    struct sigv4_credentials credentials = { .access_key = config->access_key,
                                             .secret_key = config->secret_key };
    struct auth_request request = { .method = STR("POST"), .url = query->url, .body = STR("{}") };
    if (config->secret_key_file.n) {
        if (!mechanism_read_file(refresh->mechanism->env, refresh->arena, config->secret_key_file,
                                 FILE_BYTES_MAX, &credentials.secret_key, err))
            return err_wrap(err, "unable to read outscale secret key file %.*s",
                            STR_ARG(config->secret_key_file));
        credentials.secret_key = str_trim(credentials.secret_key);
    }

    if (next.n)
        request.body =
            arena_printf(refresh->arena, "{\"NextPageToken\":%s}", js_quote(refresh->arena, next));
    request.headers[request.headers_count++] =
        (struct http_header){ STR("Content-Type"), STR("application/json") };
    request.http = &config->common.http;

    const struct auth_env env = { .arena = refresh->arena, .now = refresh->mechanism->wall };
    if (!aws_sign(&env, &credentials, config->region, "oapi", &request, err))
        return false;
    bearer_send(refresh, &request);
    return true;
}

static void put_machine(struct refresh *refresh, const json_t *vm)
{
    static const struct label_path paths[] = {
        { META "instance_id", "VmId" },
        { META "state", "State" },
        { META "subregion", "Placement.SubregionName" },
        { META "private_ip", "PrivateIp" },
        { META "public_ip", "PublicIp" },
    };

    const struct outscale_config *config = refresh->config;
    const json_t *tags = json_object_get(vm, "Tags");
    struct str private_ip = js_str(vm, "PrivateIp"), public_ip = js_str(vm, "PublicIp");
    if (private_ip.n == 0 && public_ip.n == 0)
        return;

    struct target_labels *target = refresh_target(refresh);
    sd_label_put_paths(target, paths, ARRAY_LEN(paths), vm);
    sd_label_put(target, META "region", config->region);
    for (size_t i = 0; i < json_array_size(tags); i++)
        if (js_str(json_array_get(tags, i), "Key").n)
            sd_label_put_key(target, META "tag_", js_str(json_array_get(tags, i), "Key"),
                             js_str(json_array_get(tags, i), "Value"));
    sd_label_put_address(target, private_ip.n ? private_ip : public_ip, config->common.port);
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    static const struct list_format form = { .items = "Vms",
                                             .next = "NextPageToken",
                                             .send_request = send_signed_request };
    const struct outscale_config *config = refresh->config;
    const struct list_query list = { .url = arena_printf(refresh->arena, "%.*s/ReadVms",
                                                         STR_ARG(config->endpoint)),
                                     .form = &form };
    refresh->targets.source = config->region;
    return pagination_for_each(refresh, &list, 1, put_machine, err);
}

const struct discovery_kind outscale_kind = {
    PROVIDER_BIND(struct outscale_config, fields, "outscale_sd_configs", check),
    .name = "outscale",
    .resolve = resolve,
    .refresh = refresh_round,
};
