/* uyuni_sd discovers the monitoring endpoints of systems that Uyuni manages, through its XML-RPC
 * API. */
#include "base/json/xml.h"
#include "base/map.h"
#include "base/num.h"
#include "discovery/providers/registry.h"
#include "discovery/refresh.h"

struct uyuni_config {
    struct provider_config common;
    struct str server, username, password, entitlement, separator;
};

static const struct bind fields[] = {
    BIND_STR(struct uyuni_config, server, "server", "URL of the server.", .always = true),
    BIND_STR(struct uyuni_config, username, "username", "User name.", .always = true),
    BIND_SECRET(struct uyuni_config, password, "password", "Password.", .always = true),
    PROVIDER_HTTP(struct uyuni_config),
    BIND_STR(struct uyuni_config, entitlement, "entitlement", "Only systems with this entitlement.",
             .fallback = "monitoring_entitled"),
    BIND_STR(struct uyuni_config, separator, "separator",
             "Separator for the groups in __meta_uyuni_groups.", .fallback = ","),
    PROVIDER_REFRESH(struct uyuni_config, "1m"),
};

static bool check(struct binding *b, void *config, struct err *err)
{
    const struct uyuni_config *c = config;
    struct http_url u;
    if (c->server.n == 0)
        return err_set(err, ERR_INVALID, "Uyuni SD configuration requires server host");
    if (!provider_parse_url(b, c->server, &u, err))
        return err_wrap(err, "Uyuni Server URL is not valid");
    if (c->username.n == 0)
        return err_set(err, ERR_INVALID, "Uyuni SD configuration requires a username");
    if (c->password.n == 0)
        return err_set(err, ERR_INVALID, "Uyuni SD configuration requires a password");
    return provider_check_http(b, config, err);
}

/* ---- XML-RPC ---- */

/* Converts an XML-RPC value to JSON, with all scalars as strings. The caller owns the reference. */
static json_t *value_to_json(const struct xml_node *value)
{
    const struct xml_node *type = value ? value->first : NULL;
    if (!type)
        return value ? json_stringn(value->text.p ? value->text.p : "", value->text.n)
                     : json_null();

    if (str_eq(type->name, STR("array"))) {
        json_t *list = json_array();
        const struct xml_node *data = xml_child(type, "data");
        for (const struct xml_node *v = data ? data->first : NULL; v; v = v->next)
            json_array_append_new(list, value_to_json(v));
        return list;
    }

    if (str_eq(type->name, STR("struct"))) {
        json_t *object = json_object();
        for (const struct xml_node *m = type->first; m; m = m->next)
            json_object_setn_new(object, xml_text(m, "name").p, xml_text(m, "name").n,
                                 value_to_json(xml_child(m, "value")));
        return object;
    }

    return json_stringn(type->text.p ? type->text.p : "", type->text.n);
}

static void write_string(struct buf *b, struct str s)
{
    buf_c(b, "<param><value><string>");
    for (size_t i = 0; i < s.n; i++)
        s.p[i] == '<' ? buf_c(b, "&lt;") : s.p[i] == '&' ? buf_c(b, "&amp;") : buf_byte(b, s.p[i]);
    buf_c(b, "</string></value></param>");
}

static void call(struct refresh *r, const char *method, struct buf *parameters)
{
    const struct uyuni_config *c = r->config;
    struct str body = arena_printf(r->arena,
                                   "<?xml version=\"1.0\" "
                                   "encoding=\"UTF-8\"?><methodCall><methodName>%s</"
                                   "methodName><params>%.*s</params></methodCall>",
                                   method, STR_ARG(buf_view(parameters)));
    sd_request_set_post(refresh_getf(r, "%.*s/rpc/api", STR_ARG(url_without_slash(c->server))),
                        "text/xml", body);
    buf_deinit(parameters);
}

/* Returns the value in response i, which the refresh owns. Returns NULL on an error or an XML-RPC
 * fault. */
static const json_t *result(struct refresh *r, size_t i, struct err *err)
{
    const struct xml_node *top = refresh_xml(r, i, err);
    if (!top)
        return NULL;
    const struct xml_node *fault = xml_child(top, "fault");
    const struct xml_node *holder = fault ? fault : xml_child(xml_child(top, "params"), "param");
    const json_t *value = refresh_own(r, value_to_json(xml_child(holder, "value")));
    if (!fault)
        return value;
    err_set(err, ERR_UNAVAILABLE, "%.*s", STR_ARG(js_str(value, "faultString")));
    return NULL;
}

/* ---- Refresh ---- */
#define META    "__meta_uyuni_"
#define TOKEN_S 600 /* Requested token lifetime. The token is renewed after half of it. */

static void request_systems(struct refresh *r, struct str token)
{
    const struct uyuni_config *c = r->config;
    struct buf b = { 0 };
    write_string(&b, token);
    write_string(&b, c->entitlement);
    call(r, "system.listSystemGroupsForSystemsWithEntitlement", &b);
}

static void request_system_details(struct refresh *r, const char *method, struct str token,
                                   const json_t *systems)
{
    struct buf b = { 0 };
    write_string(&b, token);
    buf_c(&b, "<param><value><array><data>");
    for (size_t i = 0; i < json_array_size(systems); i++)
        buf_printf(&b, "<value><int>%.*s</int></value>",
                   STR_ARG(js_str(json_array_get(systems, i), "id")));
    buf_c(&b, "</data></array></value></param>");
    call(r, method, &b);
}

static void put_endpoint(struct refresh *r, const json_t *e, const json_t *system,
                         const json_t *network)
{
    static const struct label_path of_endpoint[] = {
        { META "system_id", "system_id" },    { META "endpoint_name", "endpoint_name" },
        { META "exporter", "exporter_name" }, { META "proxy_module", "module" },
        { META "metrics_path", "path" },
    };

    const struct uyuni_config *c = r->config;
    const json_t *groups = json_object_get(system, "system_groups");
    struct target_labels *t = refresh_target(r);
    struct buf names = { 0 };
    for (size_t i = 0; i < json_array_size(groups); i++)
        buf_printf(&names, "%.*s%.*s", i ? (int)c->separator.n : 0, c->separator.p,
                   STR_ARG(js_str(json_array_get(groups, i), "name")));

    label_put_paths(t, of_endpoint, ARRAY_LEN(of_endpoint), e);
    label_put(t, META "groups", arena_str_take(r->arena, &names));
    label_put(t, META "minion_hostname", js_str(network, "hostname"));
    label_put(t, META "primary_fqdn", js_str(network, "primary_fqdn"));
    label_put(t, META "scheme",
              str_eq(js_str(e, "tls_enabled"), STR("1")) ? STR("https") : STR("http"));
    label_putf(t, "__address__", "%.*s:%.*s", STR_ARG(js_str(network, "hostname")),
               STR_ARG(js_str(e, "port")));
}

static bool put_all(struct refresh *r, struct err *err)
{
    const struct uyuni_config *c = r->config;
    const json_t *systems = r->context, *endpoints = result(r, 0, err),
                 *networks = endpoints ? result(r, 1, err) : NULL;
    if (!networks)
        return false;

    const json_t *by_system = refresh_index(r, systems, "id"),
                 *by_network = refresh_index(r, networks, "system_id");
    r->targets.source = c->server;
    for (size_t i = 0; i < json_array_size(endpoints); i++) {
        const json_t *e = json_array_get(endpoints, i);
        struct str id = js_str(e, "system_id");
        put_endpoint(r, e, js_get(by_system, id), js_get(by_network, id));
    }
    return true;
}

static void request_login(struct refresh *r)
{
    const struct uyuni_config *c = r->config;
    struct buf b = { 0 };
    write_string(&b, c->username);
    write_string(&b, c->password);
    buf_printf(&b, "<param><value><int>%d</int></value></param>", TOKEN_S);
    call(r, "auth.login", &b);
}

/* Advances the refresh by one round: logs in if necessary, lists the systems, then fetches their
 * endpoints and network details. */
static bool run_step(struct refresh *r, enum refresh_next *next, struct err *err)
{
    enum { BEGIN, LOGIN, SYSTEMS, ENDPOINTS };
    *next = REFRESH_PENDING;
    if (r->state == LOGIN) {
        const json_t *token = result(r, 0, err);
        if (!token)
            return err_wrap(err, "unable to login to Uyuni API");
        refresh_cache_set(r, STR("token"), js_text(token));
        refresh_cache_set(r, STR("until"),
                          arena_printf(r->arena, "%lld", (long long)r->m->wall.s + TOKEN_S / 2));
    }

    struct str token = arena_str(r->arena, refresh_cache_get(r, STR("token")));
    int64_t until = 0;
    if (r->state == BEGIN &&
        (!num_parse_i64(refresh_cache_get(r, STR("until")), 10, &until) || r->m->wall.s >= until)) {
        request_login(r);
        r->state = LOGIN;
    } else if (r->state <= LOGIN) {
        request_systems(r, token);
        r->state = SYSTEMS;
    } else if (r->state == SYSTEMS) {
        const json_t *systems = result(r, 0, err);
        if (!systems)
            return err_wrap(
                err, "unable to get the managed system groups information of monitored clients");
        r->context = (void *)(uintptr_t)systems;
        request_system_details(r, "system.monitoring.listEndpoints", token, systems);
        request_system_details(r, "system.getNetworkForSystems", token, systems);
        r->state = ENDPOINTS;
    } else {
        *next = REFRESH_DONE;
        return put_all(r, err);
    }
    return true;
}

static enum refresh_next refresh(struct refresh *r, struct err *err)
{
    enum refresh_next next;
    if (run_step(r, &next, err))
        return next;

    /* The token may have caused the failure, so discard it. */
    refresh_cache_set(r, STR("until"), STR("0"));
    return REFRESH_FAILED;
}

const struct discovery_kind uyuni_kind = {
    PROVIDER_BIND("uyuni.plain", struct uyuni_config, fields, "uyuni_sd_configs", check),
    .name = "uyuni",
    .refresh = refresh,
};
