/* stackit_sd discovers the servers of a STACKIT project. It authenticates with a service account
 * key if one is configured, and otherwise with the credentials in the HTTP client configuration. */
#include "discovery/providers/bearer.h"
#include "discovery/providers/registry.h"

struct stackit_config {
    struct provider_config common;
    struct str project, region, endpoint;
    struct str service_account_key, private_key, service_account_key_path, private_key_path,
        credentials_file_path;
};

static const struct bind fields[] = {
    PROVIDER_HTTP(struct stackit_config),
    BIND_STR(struct stackit_config, project, "project", "Project.", .always = true),
    PROVIDER_REFRESH(struct stackit_config, "1m"),
    BIND_I64(struct stackit_config, common.port, "port", "Port of the targets.", .fallback = "80"),
    BIND_STR(struct stackit_config, region, "region", "Region.", .fallback = "eu01"),
    BIND_STR(struct stackit_config, endpoint, "endpoint", "URL of the API; the region's if empty."),
    BIND_SECRET(struct stackit_config, service_account_key, "service_account_key",
                "Key of a service account (JSON)."),
    BIND_SECRET(struct stackit_config, private_key, "private_key",
                "Private key of the service account (PEM)."),
    BIND_STR(struct stackit_config, service_account_key_path, "service_account_key_path",
             "File of the service account's key."),
    BIND_STR(struct stackit_config, private_key_path, "private_key_path",
             "File of the private key."),
    BIND_STR(struct stackit_config, credentials_file_path, "credentials_file_path",
             "JSON file with STACKIT_PRIVATE_KEY or STACKIT_PRIVATE_KEY_PATH, used if no private "
             "key is configured."),
};

static bool check(struct binding *binding, void *object, struct err *err)
{
    const struct stackit_config *config = object;
    struct http_url u;
    if (config->endpoint.n == 0 && config->region.n == 0)
        return err_set(err, ERR_INVALID, "stackit_sd: endpoint and region missing");
    if (!provider_parse_url(binding, config->endpoint, &u, err)) {
        err_wrap(err, "stackit_sd: invalid endpoint %s", bind_quote(config->endpoint).text);
        return err_add_key(err, "endpoint");
    }
    if (config->credentials_file_path.n && !config->service_account_key.n &&
        !config->service_account_key_path.n)
        notice_add(binding->notices, NOTICE_INACTIVE, config->common.line, /*fields=*/NULL,
                   /*fields_count=*/0,
                   "credentials_file_path: it has no effect without service_account_key or "
                   "service_account_key_path, as in Prometheus");
    return provider_check_http(binding, object, err);
}

/* ---- Authentication with a service account key ---- */

static bool text_or_file(struct refresh *refresh, struct str text, struct str path, struct str *out,
                         struct err *err)
{
    *out = text;
    return text.n || path.n == 0 || bearer_file(refresh, path, out, err);
}

/* Reads the private key from the configuration, or else through the credentials file. *key is
 * empty if neither has one. */
static bool read_private_key(struct refresh *refresh, struct str *key, struct err *err)
{
    const struct stackit_config *config = refresh->config;
    if (config->private_key.n || config->private_key_path.n || config->credentials_file_path.n == 0)
        return text_or_file(refresh, config->private_key, config->private_key_path, key, err);

    struct str text;
    if (!bearer_file(refresh, config->credentials_file_path, &text, err))
        return err_wrap(err, "credentials_file_path");
    const json_t *file = refresh_own(refresh, js_parse(text, &(struct err){ 0 }));
    if (!json_is_object(file))
        return err_set(err, ERR_INVALID, "credentials_file_path: the file is not a JSON object");
    return text_or_file(refresh, js_str(file, "STACKIT_PRIVATE_KEY"),
                        js_str(file, "STACKIT_PRIVATE_KEY_PATH"), key, err);
}

/* Converts the service account key to an OAuth 2.0 JWT grant. A separately configured private key
 * takes precedence over the one inside the service account key. */
static bool identity(struct refresh *refresh, struct credential_source *source,
                     struct credential_system *system, struct err *err)
{
    const struct stackit_config *config = refresh->config;
    struct str text;
    struct str key = STR_EMPTY;
    struct str url = mechanism_getenv(refresh->mechanism->env, "STACKIT_TOKEN_BASEURL");
    (void)system;
    if (!text_or_file(refresh, config->service_account_key, config->service_account_key_path, &text,
                      err) ||
        !read_private_key(refresh, &key, err))
        return err_wrap(err, "setting up authentication");
    const json_t *account = refresh_own(refresh, js_parse(text, err));
    if (!account)
        return err_wrap(err, "setting up authentication: service account key");

    const json_t *credentials = json_object_get(account, "credentials");
    struct http_oauth2_config *jwt = ARENA_NEW(refresh->arena, struct http_oauth2_config);
    *jwt = (struct http_oauth2_config){
        .token_url = url.n ? url : STR("https://service-account.api.stackit.cloud/token"),
        .grant_type = STR(HTTP_OAUTH2_GRANT_JWT),
        .signature_algorithm = STR("RS512"),
        .iss = js_str(credentials, "iss"),
        .client_id = js_str(credentials, "sub"),
        .audience = js_str(credentials, "aud"),
        .client_certificate_key_id = js_str(credentials, "kid"),
    };

    source->oauth2 = jwt;
    source->oauth2_secret = key.n ? key : js_str(credentials, "privateKey");
    return true;
}

/* ---- Servers ---- */

#define META "__meta_stackit_"

static void put_server(struct refresh *refresh, const json_t *server)
{
    static const struct label_path paths[] = {
        { META "id", "id" },
        { META "name", "name" },
        { META "availability_zone", "availabilityZone" },
        { META "status", "status" },
        { META "power_status", "powerStatus" },
        { META "type", "machineType" },
    };

    const struct stackit_config *config = refresh->config;
    const json_t *interfaces = json_object_get(server, "nics"), *value;
    struct str public_ip = STR_EMPTY, private_ip = STR_EMPTY;
    const char *key;
    /* Iterate backwards, so that the first address of each kind wins. */
    for (size_t i = json_array_size(interfaces); i-- > 0;) {
        const json_t *nic = json_array_get(interfaces, i);
        public_ip = js_str(nic, "publicIp").n ? js_str(nic, "publicIp") : public_ip;
        private_ip = js_str(nic, "ipv4").n ? js_str(nic, "ipv4") : private_ip;
    }
    if (public_ip.n == 0 && private_ip.n == 0)
        return;

    struct target_labels *target = refresh_target(refresh);
    sd_label_put_paths(target, paths, ARRAY_LEN(paths), server);
    sd_label_put(target, META "project", config->project);
    sd_label_put(target, META "public_ipv4", public_ip);
    sd_label_put_address(target, public_ip.n ? public_ip : private_ip, config->common.port);
    for (size_t i = 0; i < json_array_size(interfaces); i++)
        sd_label_put_key(target, META "private_ipv4_",
                         js_str(json_array_get(interfaces, i), "networkName"),
                         js_str(json_array_get(interfaces, i), "ipv4"));
    sd_label_put_object(target, META "label_", json_object_get(server, "labels"));
    json_object_foreach (json_object_get(server, "labels"), key, value)
        if (json_is_string(value))
            sd_label_put_key(target, META "labelpresent_", str_c(key), STR("true"));
}

static enum refresh_next list_servers(struct refresh *refresh, struct err *err)
{
    static const struct list_format servers = { .items = "items" };
    const struct stackit_config *config = refresh->config;
    struct str base = config->endpoint.n
                          ? config->endpoint
                          : arena_printf(refresh->arena, "https://iaas.api.%.*s.stackit.cloud",
                                         STR_ARG(config->region));
    const struct list_query list = {
        .url = arena_printf(refresh->arena, "%.*s%sv1/projects/%.*s/servers?details=true",
                            STR_ARG(base), str_ends(base, STR("/")) ? "" : "/",
                            STR_ARG(config->project)),
        .form = &servers,
    };
    return pagination_for_each(refresh, &list, 1, put_server, err);
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    const struct stackit_config *config = refresh->config;
    bool by_key = config->service_account_key.n || config->service_account_key_path.n;
    return by_key ? bearer_refresh(refresh, identity, list_servers, err)
                  : list_servers(refresh, err);
}

const struct discovery_kind stackit_kind = {
    PROVIDER_BIND(struct stackit_config, fields, "stackit_sd_configs", check),
    .name = "stackit",
    .refresh = refresh_round,
};
