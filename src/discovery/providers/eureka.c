/* eureka_sd discovers the application instances in a Eureka registry. */
#include "base/json/xml.h"
#include "discovery/providers/registry.h"
#include "discovery/refresh.h"

struct eureka_config {
    struct provider_config common;
    struct str server;
};

static const struct bind fields[] = {
    BIND_STR(struct eureka_config, server, "server", "URL of the registry."),
    PROVIDER_HTTP(struct eureka_config),
    PROVIDER_REFRESH(struct eureka_config, "30s"),
};

static bool check(struct binding *binding, void *object, struct err *err)
{
    const struct eureka_config *config = object;
    struct http_url u;
    if (config->server.n == 0)
        return err_set_key(err, "server", "eureka_sd: empty or null eureka server");
    if (!provider_parse_url(binding, config->server, &u, err))
        return false;
    if (u.scheme.n == 0 || u.host.n == 0)
        return err_set_key(err, "server", "eureka_sd: invalid eureka server URL");
    return provider_check_http(binding, object, err);
}

#define INSTANCE "__meta_eureka_app_instance_"

static void put_port(struct target_labels *target, const struct xml_node *port, const char *name,
                     const char *enabled)
{
    if (!port)
        return;
    sd_label_put(target, name, port->text);
    sd_label_put_bool(target, enabled,
                      str_eq(port->enabled, STR("true")) || str_eq(port->enabled, STR("1")));
}

/* Adds a label for each child element, with its raw content as the value. */
static void put_metadata(struct target_labels *target, const char *prefix,
                         const struct xml_node *metadata)
{
    for (const struct xml_node *m = metadata ? metadata->first : NULL; m; m = m->next)
        sd_label_put_key(target, prefix, m->name, m->inner);
}

static void put_instance(struct target_labels *target, struct str app,
                         const struct xml_node *instance)
{
    static const struct {
        const char *label, *element;
    } texts[] = {
        { INSTANCE "hostname", "hostName" },
        { INSTANCE "homepage_url", "homePageUrl" },
        { INSTANCE "statuspage_url", "statusPageUrl" },
        { INSTANCE "healthcheck_url", "healthCheckUrl" },
        { INSTANCE "ip_addr", "ipAddr" },
        { INSTANCE "vip_address", "vipAddress" },
        { INSTANCE "secure_vip_address", "secureVipAddress" },
        { INSTANCE "status", "status" },
        { INSTANCE "id", "instanceId" },
        { "instance", "instanceId" },
    };

    const struct xml_node *port = xml_child(instance, "port");
    const struct xml_node *center = xml_child(instance, "dataCenterInfo");
    struct str host = xml_text(instance, "hostName");
    struct str number = port ? port->text : STR("80");
    struct str country = xml_text(instance, "countryId");
    bool v6 = str_find_byte(host, ':') != STR_NPOS;

    sd_label_putf(target, "__address__", v6 ? "[%.*s]:%.*s" : "%.*s:%.*s", STR_ARG(host),
                  STR_ARG(number));
    sd_label_put(target, "__meta_eureka_app_name", app);
    for (size_t k = 0; k < ARRAY_LEN(texts); k++)
        sd_label_put(target, texts[k].label, xml_text(instance, texts[k].element));
    sd_label_put(target, INSTANCE "country_id", country.n ? country : STR("0"));
    put_port(target, port, INSTANCE "port", INSTANCE "port_enabled");
    put_port(target, xml_child(instance, "securePort"), INSTANCE "secure_port",
             INSTANCE "secure_port_enabled");
    sd_label_put(target, INSTANCE "datacenterinfo_name", xml_text(center, "name"));
    put_metadata(target, INSTANCE "datacenterinfo_metadata_", xml_child(center, "metadata"));
    put_metadata(target, INSTANCE "metadata_", xml_child(instance, "metadata"));
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    const struct eureka_config *config = refresh->config;
    if (refresh->round == 0) {
        refresh_getf(refresh, "%.*s/apps", STR_ARG(config->server));
        return REFRESH_PENDING;
    }

    const struct xml_node *apps = refresh_xml(refresh, 0, err);
    if (!apps)
        return REFRESH_FAILED;

    for (const struct xml_node *app = apps->first; app; app = app->next) {
        if (!str_eq(app->name, STR("application")))
            continue;
        for (const struct xml_node *child = app->first; child; child = child->next)
            if (str_eq(child->name, STR("instance")))
                put_instance(refresh_target(refresh), xml_text(app, "name"), child);
    }
    return REFRESH_DONE;
}

const struct discovery_kind eureka_kind = {
    PROVIDER_BIND(struct eureka_config, fields, "eureka_sd_configs", check),
    .name = "eureka",
    .refresh = refresh_round,
};
