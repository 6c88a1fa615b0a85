/* dns_sd discovers targets from DNS records.
 *
 * Each name is a target group. A name that does not exist has no targets, and a name whose lookup
 * fails keeps the previous ones. The resolver (io/net/dns.h) applies the search list. */
#include "base/log.h"
#include "discovery/providers/registry.h"
#include "discovery/refresh.h"

/* The limit for one name, with all its search domains and servers. */
#define TIMEOUT_MS 60000

struct dns_config {
    struct provider_config common;
    struct str_list names;
    struct str type;
};

static const struct bind fields[] = {
    BIND_STRS(struct dns_config, names, "names", "DNS names to query.", .always = true),
    PROVIDER_REFRESH(struct dns_config, "30s"),
    BIND_STR(struct dns_config, type, "type", "Record type to query: A, AAAA, MX, NS or SRV.",
             .fallback = "SRV", .always = true),
    BIND_I64(struct dns_config, common.port, "port",
             "Port of the targets; SRV records have their own.", .always = true),
};

static const struct {
    const char *name;
    enum dns_type type;
} types[] = {
    { "SRV", DNS_SRV }, { "A", DNS_A }, { "AAAA", DNS_AAAA }, { "MX", DNS_MX }, { "NS", DNS_NS }
};

static bool check(struct binding *binding, void *object, struct err *err)
{
    const struct dns_config *config = object;
    (void)binding;
    if (config->names.n == 0)
        return err_set_key(err, "names", "DNS-SD config must contain at least one SRV record name");
    for (size_t i = 0; i < ARRAY_LEN(types); i++)
        if (str_eq_nocase(config->type, str_c(types[i].name)))
            return types[i].type == DNS_SRV || config->common.port != 0 ||
                   err_set_key(
                       err, "port",
                       "a port is required in DNS-SD configs for all record types except SRV");
    return err_set_key(err, "type", "invalid DNS-SD records type %.*s", STR_ARG(config->type));
}

static enum dns_type type_of(const struct dns_config *config)
{
    size_t i = 0;
    while (!str_eq_nocase(config->type, str_c(types[i].name)))
        i++;
    return types[i].type;
}

static bool put_targets(struct refresh *refresh, struct str name,
                        const struct sd_response *response, struct err *err)
{
    enum dns_type type = type_of(refresh->config);
    struct group_builder builder;
    group_builder_init(&builder, refresh->arena, name);

    for (size_t i = 0; i < response->records_count; i++) {
        const struct dns_record *record = &response->records[i];
        struct target_labels *target = group_builder_add_target(&builder);
        struct str host = record->name;
        struct str absolute = arena_printf(refresh->arena, "%.*s.", STR_ARG(host));
        if (record->ip.n) {
            struct buf ip = { 0 };
            ip_write(&ip, &record->ip);
            host = arena_str_take(refresh->arena, &ip);
        }

        sd_label_put_address(target, host,
                             type == DNS_SRV ? record->port : refresh->mechanism->config->port);
        sd_label_put(target, "__meta_dns_name", name);
        if (type == DNS_SRV) {
            sd_label_put(target, "__meta_dns_srv_record_target", absolute);
            sd_label_put_i64(target, "__meta_dns_srv_record_port", record->port);
        }
        if (type == DNS_MX)
            sd_label_put(target, "__meta_dns_mx_record_target", absolute);
        if (type == DNS_NS)
            sd_label_put(target, "__meta_dns_ns_record_target", absolute);
    }

    return refresh_put(refresh, &builder, err);
}

static void handle_response(struct refresh *refresh, struct str name,
                            const struct sd_response *response)
{
    struct err err = response->err;
    if (response->arrived ? put_targets(refresh, name, response, &err) : err.code == ERR_NOT_FOUND)
        return;

    refresh_put_unchanged(refresh, name);
    refresh->mechanism->lacks_source = true;
    counter_add_shared(&refresh->mechanism->env->stats->dns_lookup_failures, 1);
    log_error("Error refreshing DNS targets", LOG_ERR(&err), LOG_CSTR("discovery", "dns"),
              LOG_STR("config", refresh->mechanism->consumer));
}

/* Looks up all names concurrently. */
static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    (void)err;
    const struct dns_config *config = refresh->config;
    if (refresh->round > 0) {
        refresh->mechanism->lacks_source = false;
        for (size_t i = 0; i < config->names.n; i++)
            handle_response(refresh, config->names.v[i], &refresh->completed[i]->response);
        return REFRESH_DONE;
    }

    for (size_t i = 0; i < config->names.n; i++) {
        struct sd_request *request = refresh_request(refresh, SD_REQUEST_DNS, config->names.v[i]);
        request->dns_type = type_of(config);
        request->timeout_ms = TIMEOUT_MS;
    }
    counter_add_shared(&refresh->mechanism->env->stats->dns_lookups, config->names.n);
    return REFRESH_PENDING;
}

const struct discovery_kind dns_kind = {
    PROVIDER_BIND(struct dns_config, fields, "dns_sd_configs", check),
    .name = "dns",
    .refresh = refresh_round,
};
