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

static bool check(struct binding *b, void *config, struct err *err)
{
    const struct eureka_config *c = config;
    struct http_url u;
    if (c->server.n == 0)
        return err_set(err, ERR_INVALID, "eureka_sd: empty or null eureka server");
    if (!provider_parse_url(b, c->server, &u, err))
        return false;
    if (u.scheme.n == 0 || u.host.n == 0)
        return err_set(err, ERR_INVALID, "eureka_sd: invalid eureka server URL");
    return provider_check_http(b, config, err);
}

#define INSTANCE "__meta_eureka_app_instance_"

static void put_port(struct target_labels *t, const struct xml_node *port, const char *name,
                     const char *enabled)
{
    if (!port)
        return;
    label_put(t, name, port->text);
    label_put_bool(t, enabled,
                   str_eq(port->enabled, STR("true")) || str_eq(port->enabled, STR("1")));
}

/* Adds a label for each child element, with its raw content as the value. */
static void put_metadata(struct target_labels *t, const char *prefix,
                         const struct xml_node *metadata)
{
    for (const struct xml_node *m = metadata ? metadata->first : NULL; m; m = m->next)
        label_put_key(t, prefix, m->name, m->inner);
}

static void put_instance(struct target_labels *t, struct str app, const struct xml_node *i)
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

    const struct xml_node *port = xml_child(i, "port"), *center = xml_child(i, "dataCenterInfo");
    struct str host = xml_text(i, "hostName"), number = port ? port->text : STR("80"),
               country = xml_text(i, "countryId");
    bool v6 = str_find_byte(host, ':') != STR_NPOS;

    label_putf(t, "__address__", v6 ? "[%.*s]:%.*s" : "%.*s:%.*s", STR_ARG(host), STR_ARG(number));
    label_put(t, "__meta_eureka_app_name", app);
    for (size_t k = 0; k < ARRAY_LEN(texts); k++)
        label_put(t, texts[k].label, xml_text(i, texts[k].element));
    label_put(t, INSTANCE "country_id", country.n ? country : STR("0"));
    put_port(t, port, INSTANCE "port", INSTANCE "port_enabled");
    put_port(t, xml_child(i, "securePort"), INSTANCE "secure_port", INSTANCE "secure_port_enabled");
    label_put(t, INSTANCE "datacenterinfo_name", xml_text(center, "name"));
    put_metadata(t, INSTANCE "datacenterinfo_metadata_", xml_child(center, "metadata"));
    put_metadata(t, INSTANCE "metadata_", xml_child(i, "metadata"));
}

static enum refresh_next refresh(struct refresh *r, struct err *err)
{
    const struct eureka_config *c = r->config;
    if (r->round == 0) {
        refresh_getf(r, "%.*s/apps", STR_ARG(c->server));
        return REFRESH_PENDING;
    }

    const struct xml_node *apps = refresh_xml(r, 0, err);
    if (!apps)
        return REFRESH_FAILED;

    for (const struct xml_node *app = apps->first; app; app = app->next)
        for (const struct xml_node *i = str_eq(app->name, STR("application")) ? app->first : NULL;
             i; i = i->next)
            if (str_eq(i->name, STR("instance")))
                put_instance(refresh_target(r), xml_text(app, "name"), i);
    return REFRESH_DONE;
}

const struct discovery_kind eureka_kind = {
    PROVIDER_BIND("eureka.plain", struct eureka_config, fields, "eureka_sd_configs", check),
    .name = "eureka",
    .refresh = refresh,
};
