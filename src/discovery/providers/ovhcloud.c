/* ovhcloud_sd discovers OVHcloud dedicated servers or virtual private servers. */
#include "base/base64.h"
#include "base/crypto/hash.h"
#include "base/num.h"
#include "discovery/pagination.h"
#include "discovery/providers/registry.h"

struct ovhcloud_config {
    struct provider_config common;
    struct str endpoint, application_key, application_secret, consumer_key, service;
};

static const struct bind fields[] = {
    BIND_STR(struct ovhcloud_config, endpoint, "endpoint", "API: ovh-eu, ovh-ca, ovh-us, or a URL.",
             .fallback = "ovh-eu", .always = true),
    BIND_STR(struct ovhcloud_config, application_key, "application_key", "Application key.",
             .always = true),
    BIND_SECRET(struct ovhcloud_config, application_secret, "application_secret",
                "Application secret.", .always = true),
    BIND_SECRET(struct ovhcloud_config, consumer_key, "consumer_key", "Consumer key.",
                .always = true),
    PROVIDER_REFRESH(struct ovhcloud_config, "1m", .always = true),
    BIND_STR(struct ovhcloud_config, service, "service", "dedicated_server or vps.",
             .always = true),
};

static bool require(struct str value, const char *name, struct err *err)
{
    return value.n || err_set(err, ERR_INVALID, "%s can not be empty", name);
}

static bool check(struct binding *binding, void *object, struct err *err)
{
    const struct ovhcloud_config *config = object;
    (void)binding;
    if (!require(config->endpoint, "endpoint", err) ||
        !require(config->application_key, "application key", err) ||
        !require(config->application_secret, "application secret", err) ||
        !require(config->consumer_key, "consumer key", err))
        return false;
    return str_eq(config->service, STR("dedicated_server")) ||
           str_eq(config->service, STR("vps")) ||
           err_set_key(err, "service", "unknown service: %.*s", STR_ARG(config->service));
}

/* ---- Signed requests ---- */

struct ovhcloud_refresh {
    /* The API's clock minus the local clock. Signatures include the API's time. */
    int64_t ahead_s;
    size_t servers;
};

static struct str base_url(const struct ovhcloud_config *config)
{
    static const struct {
        struct str name, url;
    } known[] = {
        { STR_INIT("ovh-eu"), STR_INIT("https://eu.api.ovh.com/1.0") },
        { STR_INIT("ovh-ca"), STR_INIT("https://ca.api.ovh.com/1.0") },
        { STR_INIT("ovh-us"), STR_INIT("https://api.us.ovhcloud.com/1.0") },
        { STR_INIT("kimsufi-eu"), STR_INIT("https://eu.api.kimsufi.com/1.0") },
        { STR_INIT("kimsufi-ca"), STR_INIT("https://ca.api.kimsufi.com/1.0") },
        { STR_INIT("soyoustart-eu"), STR_INIT("https://eu.api.soyoustart.com/1.0") },
        { STR_INIT("soyoustart-ca"), STR_INIT("https://ca.api.soyoustart.com/1.0") },
    };

    for (size_t i = 0; i < ARRAY_LEN(known); i++)
        if (str_eq(config->endpoint, known[i].name))
            return known[i].url;
    return config->endpoint;
}

static bool send_signed_request(struct refresh *refresh, const struct list_query *query,
                                struct str next, struct err *err)
{
    const struct ovhcloud_config *config = refresh->config;
    const struct ovhcloud_refresh *state = refresh->context;
    uint8_t digest[SHA1_BYTES];
    struct buf signature = { 0 };
    struct str time = arena_printf(refresh->arena, "%lld",
                                   (long long)(refresh->mechanism->wall.s + state->ahead_s));
    (void)next;
    (void)err;

    /* The signed text is secret+consumer+method+URL+body+time, and the body is empty. */
    hash_sha1(arena_printf(refresh->arena, "%.*s+%.*s+GET+%.*s++%.*s",
                           STR_ARG(config->application_secret), STR_ARG(config->consumer_key),
                           STR_ARG(query->url), STR_ARG(time)),
              digest);
    buf_c(&signature, "$1$");
    hex_encode(str_of((const char *)digest, sizeof digest), &signature);

    struct sd_request *request = refresh_get(refresh, query->url);
    sd_request_add_header(request, "X-Ovh-Application", config->application_key);
    sd_request_add_header(request, "X-Ovh-Timestamp", time);
    sd_request_add_header(request, "X-Ovh-Consumer", config->consumer_key);
    sd_request_add_header(request, "X-Ovh-Signature", arena_str_take(refresh->arena, &signature));
    return true;
}

/* ---- Servers ---- */

#define META      "__meta_ovhcloud_"
#define DEDICATED META "dedicated_server_"
#define VPS       META "vps_"

static const struct label_path of_dedicated[] = {
    { DEDICATED "state", "state" },
    { DEDICATED "commercial_range", "commercialRange" },
    { DEDICATED "link_speed", "linkSpeed" },
    { DEDICATED "rack", "rack" },
    { DEDICATED "no_intervention", "noIntervention" },
    { DEDICATED "os", "os" },
    { DEDICATED "support_level", "supportLevel" },
    { DEDICATED "server_id", "serverId" },
    { DEDICATED "reverse", "reverse" },
    { DEDICATED "datacenter", "datacenter" },
    { DEDICATED "name", "name" },
};
static const struct label_path of_vps[] = {
    { VPS "offer", "model.offer" },
    { VPS "model_vcore", "model.vcore" },
    { VPS "maximum_additional_ip", "model.maximumAdditionnalIp" },
    { VPS "version", "model.version" },
    { VPS "model_name", "model.name" },
    { VPS "disk", "model.disk" },
    { VPS "memory", "model.memory" },
    { VPS "zone", "zone" },
    { VPS "display_name", "displayName" },
    { VPS "cluster", "cluster" },
    { VPS "state", "state" },
    { VPS "name", "name" },
    { VPS "netboot_mode", "netbootMode" },
    { VPS "memory_limit", "memoryLimit" },
    { VPS "offer_type", "offerType" },
    { VPS "vcore", "vcore" },
};

/* Finds the last address of each family. Entries with a prefix length other than 32 are skipped. */
static void find_addresses(const json_t *ips, struct str *v4, struct str *v6)
{
    *v4 = STR_EMPTY;
    *v6 = STR_EMPTY;
    for (size_t i = 0; i < json_array_size(ips); i++) {
        struct str length = js_text(json_array_get(ips, i)), ip = STR_EMPTY;
        if (!str_split(&length, '/', &ip) || (length.n && !str_eq(length, STR("32"))))
            continue;
        if (str_find_byte(ip, ':') == STR_NPOS)
            *v4 = ip;
        else
            *v6 = ip;
    }
}

static void put_server(struct refresh *refresh, const json_t *server, const json_t *ips)
{
    const struct ovhcloud_config *config = refresh->config;
    bool vps = str_eq(config->service, STR("vps"));
    struct str v4, v6;
    find_addresses(ips, &v4, &v6);
    if (!server || (v4.n == 0 && v6.n == 0))
        return;

    struct target_labels *target = refresh_target(refresh);
    sd_label_put(target, "__address__",
                 v4.n ? v4 : v6); /* As in Prometheus, the address has no port. */
    sd_label_put(target, "instance", js_str(server, "name"));
    sd_label_put(target, vps ? VPS "ipv4" : DEDICATED "ipv4", v4);
    sd_label_put(target, vps ? VPS "ipv6" : DEDICATED "ipv6", v6);
    if (!vps) {
        sd_label_put_paths(target, of_dedicated, ARRAY_LEN(of_dedicated), server);
        return;
    }

    struct str datacenters = js_tags(refresh->arena, js_at(server, "model.datacenter"), STR(" "));
    sd_label_put_paths(target, of_vps, ARRAY_LEN(of_vps), server);
    sd_label_putf(target, VPS "datacenter", "[%.*s]", STR_ARG(str_trim(datacenters)));
}

/* ---- Steps: fetch the API's time, the server names, then each server and its addresses ---- */

static const struct list_format signed_form = { .send_request = send_signed_request };

static struct str servers_url(struct refresh *refresh)
{
    const struct ovhcloud_config *config = refresh->config;
    return arena_printf(refresh->arena, "%.*s/%s", STR_ARG(base_url(config)),
                        str_eq(config->service, STR("vps")) ? "vps" : "dedicated/server");
}

/* Reads the API's clock from the response to /auth/time, and requests the server names. */
static void plan_names(struct refresh *refresh)
{
    struct ovhcloud_refresh *state = ARENA_NEW(refresh->arena, struct ovhcloud_refresh);
    refresh->context = state;
    struct str text;
    int64_t now;
    if (refresh_body(refresh, 0, &text, &refresh->err) && num_parse_i64(str_trim(text), 10, &now))
        state->ahead_s = now - refresh->mechanism->wall.s;
    pagination_add_query(refresh,
                         (struct list_query){ .url = servers_url(refresh), .form = &signed_form });
}

/* Adds two lists for each server: its details at index 2i, and its addresses at 2i + 1. */
static void plan_servers(struct refresh *refresh)
{
    struct ovhcloud_refresh *state = refresh->context;
    state->servers = json_array_size(pagination_items(refresh, 0));
    for (size_t i = 0; i < 2 * state->servers; i++) {
        struct buf url = { 0 };
        buf_printf(&url, "%.*s/", STR_ARG(servers_url(refresh)));
        http_query_escape(&url, js_text(json_array_get(pagination_items(refresh, 0), i / 2)));
        buf_c(&url, i % 2 ? "/ips" : "");
        pagination_add_query(refresh, (struct list_query){ arena_str_take(refresh->arena, &url),
                                                           &signed_form, .may_be_missing = true });
    }
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    static pagination_step *const steps[] = { plan_names, plan_servers, NULL };
    const struct ovhcloud_config *config = refresh->config;
    if (refresh->round == 0) {
        refresh->targets.source =
            arena_printf(refresh->arena, "ovhcloud_%.*s", STR_ARG(config->service));
        refresh_getf(refresh, "%.*s/auth/time", STR_ARG(base_url(config)));
        return REFRESH_PENDING;
    }

    enum refresh_next next = pagination_run_steps(refresh, steps, err);
    const struct ovhcloud_refresh *state = refresh->context;
    for (size_t i = 0; next == REFRESH_DONE && i < state->servers; i++)
        put_server(refresh, json_array_get(pagination_items(refresh, 2 * i), 0),
                   pagination_items(refresh, 2 * i + 1));
    return next;
}

const struct discovery_kind ovhcloud_kind = {
    PROVIDER_BIND(struct ovhcloud_config, fields, "ovhcloud_sd_configs", check),
    .name = "ovhcloud",
    .refresh = refresh_round,
};
