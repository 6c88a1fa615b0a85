/* openstack_sd discovers OpenStack instances, hypervisors or load balancers. Each refresh
 * authenticates with Keystone and takes the service URLs from the returned catalog. */
#include "base/map.h"
#include "discovery/pagination.h"
#include "discovery/providers/registry.h"

struct openstack_config {
    struct provider_config common;
    struct str identity_endpoint, username, userid, password, project_name, project_id, domain_name,
        domain_id;
    struct str application_credential_name, application_credential_id,
        application_credential_secret;
    struct str role, region, availability;
    bool all_tenants;
};

static const char *const roles[] = { "hypervisor", "instance", "loadbalancer", NULL };

static bool role_parse(struct binding *b, struct str text, void *out, struct err *err)
{
    (void)b;
    return provider_parse_enum(text, roles, "unknown OpenStack SD role", out, err);
}

static const struct bind_scalar role_scalar = {
    .size = sizeof(struct str),
    .parse = role_parse,
};

static const struct bind fields[] = {
    BIND_STR(struct openstack_config, identity_endpoint, "identity_endpoint",
             "URL of Keystone. If empty, the OS_* environment variables are used.", .always = true),
    BIND_STR(struct openstack_config, username, "username", "User name.", .always = true),
    BIND_STR(struct openstack_config, userid, "userid", "Identifier of the user.", .always = true),
    BIND_SECRET(struct openstack_config, password, "password", "Password.", .always = true),
    BIND_STR(struct openstack_config, project_name, "project_name", "Name of the project.",
             .always = true),
    BIND_STR(struct openstack_config, project_id, "project_id", "Identifier of the project.",
             .always = true),
    BIND_STR(struct openstack_config, domain_name, "domain_name", "Name of the domain.",
             .always = true),
    BIND_STR(struct openstack_config, domain_id, "domain_id", "Identifier of the domain.",
             .always = true),
    BIND_STR(struct openstack_config, application_credential_name, "application_credential_name",
             "Name of an application credential.", .always = true),
    BIND_STR(struct openstack_config, application_credential_id, "application_credential_id",
             "Identifier of an application credential.", .always = true),
    BIND_SECRET(struct openstack_config, application_credential_secret,
                "application_credential_secret", "Secret of the application credential.",
                .always = true),
    BIND_SCALAR(struct openstack_config, role, "role", "instance, hypervisor or loadbalancer.",
                &role_scalar, .always = true),
    BIND_STR(struct openstack_config, region, "region", "Region.", .always = true),
    PROVIDER_REFRESH(struct openstack_config, "1m", .always = true),
    PROVIDER_PORT(struct openstack_config, "80"),
    BIND_BOOL(struct openstack_config, all_tenants, "all_tenants",
              "Instances of all projects; needs an administrator."),
    BIND_OBJECT(struct openstack_config, common.http.tls_config, "tls_config", "TLS to the API.",
                &http_tls_config_bind),
    BIND_STR(struct openstack_config, availability, "availability",
             "Endpoint type to use: public, internal or admin.", .fallback = "public"),
};

static bool check(struct binding *b, void *config, struct err *err)
{
    const struct openstack_config *c = config;
    (void)b;
    if (!str_eq(c->availability, STR("public")) && !str_eq(c->availability, STR("internal")) &&
        !str_eq(c->availability, STR("admin")))
        return err_set(err, ERR_INVALID,
                       "unknown availability %.*s, must be one of admin, internal or public",
                       STR_ARG(c->availability));
    if (c->role.n == 0)
        return err_set(err, ERR_INVALID,
                       "role missing (one of: instance, hypervisor, loadbalancer)");
    return c->region.n || err_set(err, ERR_INVALID, "openstack SD configuration requires a region");
}

/* ---- Authentication with Keystone v3 ---- */
struct account {
    struct str url, username, userid, password, passcode, project_name, project_id, domain_name,
        domain_id;
    struct str credential_name, credential_id, credential_secret;
    bool system; /* Request a system-scoped token. */
};

static struct account find_account(struct refresh *r)
{
    const struct openstack_config *c = r->config;
    const struct mechanism_env *w = r->m->env;
    if (c->identity_endpoint.n)
        return (struct account){ .url = c->identity_endpoint,
                                 .username = c->username,
                                 .userid = c->userid,
                                 .password = c->password,
                                 .project_name = c->project_name,
                                 .project_id = c->project_id,
                                 .domain_name = c->domain_name,
                                 .domain_id = c->domain_id,
                                 .credential_name = c->application_credential_name,
                                 .credential_id = c->application_credential_id,
                                 .credential_secret = c->application_credential_secret };

    struct str project = mechanism_getenv(w, "OS_PROJECT_ID"),
               name = mechanism_getenv(w, "OS_PROJECT_NAME");
    return (struct account){
        .url = mechanism_getenv(w, "OS_AUTH_URL"),
        .username = mechanism_getenv(w, "OS_USERNAME"),
        .userid = mechanism_getenv(w, "OS_USERID"),
        .password = mechanism_getenv(w, "OS_PASSWORD"),
        .passcode = mechanism_getenv(w, "OS_PASSCODE"),
        .project_name = name.n ? name : mechanism_getenv(w, "OS_TENANT_NAME"),
        .project_id = project.n ? project : mechanism_getenv(w, "OS_TENANT_ID"),
        .domain_name = mechanism_getenv(w, "OS_DOMAIN_NAME"),
        .domain_id = mechanism_getenv(w, "OS_DOMAIN_ID"),
        .credential_name = mechanism_getenv(w, "OS_APPLICATION_CREDENTIAL_NAME"),
        .credential_id = mechanism_getenv(w, "OS_APPLICATION_CREDENTIAL_ID"),
        .credential_secret = mechanism_getenv(w, "OS_APPLICATION_CREDENTIAL_SECRET"),
        .system = str_eq(mechanism_getenv(w, "OS_SYSTEM_SCOPE"), STR("all"))
    };
}

static bool check_account(const struct account *a, struct err *err)
{
    bool by_password = a->password.n || a->passcode.n, domain = a->domain_id.n || a->domain_name.n;
    if (a->url.n == 0)
        return err_set(err, ERR_INVALID, "missing environment variable [OS_AUTH_URL]");
    if (!by_password && !a->credential_id.n && !a->credential_name.n)
        return err_set(err, ERR_INVALID, "you must provide a password to authenticate");
    if (!by_password && !a->credential_secret.n)
        return err_set(err, ERR_INVALID, "you must provide an Application Credential Secret");

    if (!by_password && a->credential_id.n)
        return true;
    if (!a->username.n == !a->userid.n && (by_password || !a->userid.n))
        return err_set(
            err, ERR_INVALID,
            "exactly one of Username and UserID must be provided for password authentication");
    if (!a->userid.n && !domain)
        return err_set(
            err, ERR_INVALID,
            "you must provide exactly one of DomainID or DomainName to authenticate by Username");
    return true;
}

/* Returns the JSON member `"id":"x"`, or `"name":"y"` if id is empty. */
static const char *id_or_name(struct arena *arena, struct str id, struct str name)
{
    return arena_printf(arena, "\"%s\":%s", id.n ? "id" : "name", js_quote(arena, id.n ? id : name))
        .p;
}

static const char *domain_of(struct arena *arena, const struct account *a)
{
    return arena_printf(arena, "\"domain\":{%s}", id_or_name(arena, a->domain_id, a->domain_name))
        .p;
}

/* Returns the JSON members that identify a user or project. A name is unique only within its
 * domain, so the domain is added to it. */
static const char *in_domain(struct arena *arena, const struct account *a, struct str id,
                             struct str name)
{
    const char *members = id_or_name(arena, id, name);
    return id.n ? members : arena_printf(arena, "%s,%s", members, domain_of(arena, a)).p;
}

static void write_identity(struct buf *b, struct arena *arena, const struct account *a)
{
    const char *user = in_domain(arena, a, a->userid, a->username);
    if (a->password.n || a->passcode.n) {
        buf_printf(b, "\"methods\":[%s]",
                   !a->passcode.n  ? "\"password\""
                   : a->password.n ? "\"password\",\"totp\""
                                   : "\"totp\"");
        if (a->password.n)
            buf_printf(b, ",\"password\":{\"user\":{%s,\"password\":%s}}", user,
                       js_quote(arena, a->password));
        if (a->passcode.n)
            buf_printf(b, ",\"totp\":{\"user\":{%s,\"passcode\":%s}}", user,
                       js_quote(arena, a->passcode));
        return;
    }

    buf_printf(
        b, "\"methods\":[\"application_credential\"],\"application_credential\":{%s,\"secret\":%s",
        id_or_name(arena, a->credential_id, a->credential_name),
        js_quote(arena, a->credential_secret));
    if (!a->credential_id.n)
        buf_printf(b, ",\"user\":{%s}", user);
    buf_byte(b, '}');
}

/* Writes the scope: the system, a project or a domain. Without a scope, Keystone uses the user's
 * default. */
static void write_scope(struct buf *b, struct arena *arena, const struct account *a)
{
    if (a->system)
        buf_c(b, ",\"scope\":{\"system\":{\"all\":true}}");
    else if (a->project_id.n || a->project_name.n)
        buf_printf(b, ",\"scope\":{\"project\":{%s}}",
                   in_domain(arena, a, a->project_id, a->project_name));
    else if (a->domain_id.n || a->domain_name.n)
        buf_printf(b, ",\"scope\":{%s}", domain_of(arena, a));
}

static bool request_token(struct refresh *r, struct err *err)
{
    const struct account a = find_account(r);
    struct buf body = { 0 };
    if (!check_account(&a, err))
        return false;

    buf_c(&body, "{\"auth\":{\"identity\":{");
    write_identity(&body, r->arena, &a);
    buf_byte(&body, '}');
    write_scope(&body, r->arena, &a);
    buf_c(&body, "}}");

    struct str base = url_without_slash(a.url);
    struct sd_request *q = refresh_getf(r, "%.*s%s/auth/tokens", STR_ARG(base),
                                        str_ends(base, STR("/v3")) ? "" : "/v3");
    sd_request_set_post(q, "application/json", arena_str_take(r->arena, &body));
    return true;
}

/* ---- The catalog ---- */

struct services { /* Service URLs, each ending with a slash. */
    struct str compute, network, balancer;
};

static struct str find_service(struct refresh *r, const json_t *catalog, const char *type,
                               const char *alias)
{
    const struct openstack_config *c = r->config;
    for (size_t i = 0; i < json_array_size(catalog); i++) {
        const json_t *service = json_array_get(catalog, i),
                     *endpoints = json_object_get(service, "endpoints");
        if (!str_eq(js_str(service, "type"), str_c(type)) &&
            !str_eq(js_str(service, "type"), str_c(alias)))
            continue;
        for (size_t k = 0; k < json_array_size(endpoints); k++) {
            const json_t *e = json_array_get(endpoints, k);
            if (str_eq(js_str(e, "interface"), c->availability) &&
                (str_eq(js_str(e, "region"), c->region) ||
                 str_eq(js_str(e, "region_id"), c->region)))
                return arena_printf(r->arena, "%.*s/",
                                    STR_ARG(url_without_slash(js_str(e, "url"))));
        }
    }
    return STR_EMPTY;
}

static bool handle_token(struct refresh *r, struct err *err)
{
    struct sd_response *a = &r->completed[0]->response;
    if (a->status == 201)
        a->status = 200; /* Keystone reports success with status 201. */
    const json_t *response = refresh_json(r, 0, err);
    if (!response)
        return err_wrap(err, "could not authenticate to OpenStack");

    const json_t *catalog = js_at(response, "token.catalog");
    struct services *s = r->context = ARENA_NEW(r->arena, struct services);
    s->compute = find_service(r, catalog, "compute", "compute");
    s->network = find_service(r, catalog, "network", "networking");
    s->balancer = find_service(r, catalog, "load-balancer", "load-balancer");
    if (str_ends(s->balancer, STR("/v2.0/")))
        s->balancer.n -= 5;

    pagination_add_header(r, "X-Auth-Token",
                          arena_str(r->arena, sd_response_header(a, STR("X-Subject-Token"))));
    return true;
}

static bool require_endpoint(struct str url, const char *service, struct err *err)
{
    return url.n ||
           err_set(
               err, ERR_NOT_FOUND,
               "could not create OpenStack %s session: no suitable endpoint could be found in the "
               "service catalog",
               service);
}

/* ---- Roles ---- */

#define META "__meta_openstack_"

static void put_hypervisor(struct refresh *r, const json_t *h)
{
    static const struct label_path paths[] = {
        { META "hypervisor_id", "id" },
        { META "hypervisor_hostname", "hypervisor_hostname" },
        { META "hypervisor_host_ip", "host_ip" },
        { META "hypervisor_status", "status" },
        { META "hypervisor_state", "state" },
        { META "hypervisor_type", "hypervisor_type" },
    };
    struct target_labels *t = refresh_target(r);
    label_put_paths(t, paths, ARRAY_LEN(paths), h);
    label_put_address(t, js_str(h, "host_ip"), r->m->config->port);
}

static enum refresh_next list_hypervisors(struct refresh *r, struct err *err)
{
    static const struct list_format form = { .items = "hypervisors",
                                             .next = "hypervisors_links",
                                             .rel = "next" };
    const struct services *s = r->context;
    if (!require_endpoint(s->compute, "compute", err))
        return REFRESH_FAILED;
    const struct list_query list = { .url = arena_printf(r->arena, "%.*sos-hypervisors/detail",
                                                         STR_ARG(s->compute)),
                                     .form = &form };
    return pagination_for_each(r, &list, 1, put_hypervisor, err);
}

static const struct list_format floating_ips = { .items = "floatingips",
                                                 .next = "floatingips_links",
                                                 .rel = "next" };

/* Indexes the floating IP objects by "<device ID> <fixed address>" and by their floating address.
 */
static void index_floating(struct refresh *r, struct map *m, const json_t *ports, const json_t *all)
{
    const json_t *devices = refresh_index(r, ports, "id");
    for (size_t i = 0; i < json_array_size(all); i++) {
        json_t *ip = json_array_get(all, i);
        const json_t *port = js_get(devices, js_str(ip, "port_id"));
        if (!port || js_str(ip, "fixed_ip_address").n == 0)
            continue;
        map_put(m,
                arena_printf(r->arena, "%.*s %.*s", STR_ARG(js_str(port, "device_id")),
                             STR_ARG(js_str(ip, "fixed_ip_address"))),
                ip);
        map_put(m, js_str(ip, "floating_ip_address"), ip);
    }
}

static void put_server(struct refresh *r, const struct map *floating, const json_t *s)
{
    static const struct label_path paths[] = {
        { META "instance_id", "id" },     { META "instance_status", "status" },
        { META "instance_name", "name" }, { META "project_id", "tenant_id" },
        { META "user_id", "user_id" },    { META "instance_image", "image.id" },
    };

    struct str id = js_str(s, "id"), flavor = js_text(js_at(s, "flavor.original_name"));
    const char *pool;
    json_t *addresses;
    if (flavor.n == 0)
        flavor = js_text(js_at(s, "flavor.id"));

    json_object_foreach (json_object_get(s, "addresses"), pool, addresses)
        for (size_t i = 0; i < json_array_size(addresses); i++) {
            struct str address = js_str(json_array_get(addresses, i), "addr");
            if (address.n == 0 || map_get(floating, address))
                continue;

            struct target_labels *t = refresh_target(r);
            label_put_paths(t, paths, ARRAY_LEN(paths), s);
            label_put(t, META "instance_flavor", flavor);
            label_put_object(t, META "tag_", json_object_get(s, "metadata"));
            label_put(t, META "address_pool", str_c(pool));
            label_put(t, META "private_ip", address);
            label_put(t, META "public_ip",
                      js_str(map_get(floating, arena_printf(r->arena, "%.*s %.*s", STR_ARG(id),
                                                            STR_ARG(address))),
                             "floating_ip_address"));
            label_put_address(t, address, r->m->config->port);
        }
}

static enum refresh_next list_instances(struct refresh *r, struct err *err)
{
    static const struct list_format servers = { .items = "servers",
                                                .next = "servers_links",
                                                .rel = "next" };
    static const struct list_format ports = { .items = "ports",
                                              .next = "ports_links",
                                              .rel = "next" };

    const struct openstack_config *c = r->config;
    const struct services *s = r->context;
    if (!require_endpoint(s->compute, "compute", err) ||
        !require_endpoint(s->network, "network", err))
        return REFRESH_FAILED;

    const struct list_query lists[] = {
        { .url = arena_printf(r->arena, "%.*sservers/detail%s", STR_ARG(s->compute),
                              c->all_tenants ? "?all_tenants=true" : ""),
          .form = &servers },
        { .url = arena_printf(r->arena, "%.*sv2.0/ports", STR_ARG(s->network)), .form = &ports },
        { .url = arena_printf(r->arena, "%.*sv2.0/floatingips", STR_ARG(s->network)),
          .form = &floating_ips },
    };
    enum refresh_next next = pagination_fetch(r, lists, ARRAY_LEN(lists), err);
    if (next != REFRESH_DONE)
        return next;

    struct map floating = { 0 };
    index_floating(r, &floating, pagination_items(r, 1), pagination_items(r, 2));
    for (size_t i = 0; i < json_array_size(pagination_items(r, 0)); i++)
        put_server(r, &floating, json_array_get(pagination_items(r, 0), i));
    map_deinit(&floating);
    return next;
}

/* Maps each load balancer ID to its first PROMETHEUS listener. */
static void index_listeners(struct map *m, const json_t *listeners)
{
    for (size_t i = json_array_size(listeners); i-- > 0;) {
        json_t *l = json_array_get(listeners, i);
        const json_t *balancers = json_object_get(l, "loadbalancers");
        for (size_t k = 0;
             str_eq(js_str(l, "protocol"), STR("PROMETHEUS")) && k < json_array_size(balancers);
             k++)
            map_put(m, js_str(json_array_get(balancers, k), "id"), l);
    }
}

static void put_balancer(struct refresh *r, const json_t *listener, const json_t *floating,
                         const json_t *b)
{
    static const struct label_path paths[] = {
        { META "loadbalancer_id", "id" },
        { META "loadbalancer_name", "name" },
        { META "loadbalancer_operating_status", "operating_status" },
        { META "loadbalancer_provisioning_status", "provisioning_status" },
        { META "loadbalancer_availability_zone", "availability_zone" },
        { META "loadbalancer_vip", "vip_address" },
        { META "loadbalancer_provider", "provider" },
        { META "project_id", "project_id" },
    };
    struct target_labels *t = refresh_target(r);
    struct str tags = js_tags(r->arena, json_object_get(b, "tags"), STR(","));
    label_put_paths(t, paths, ARRAY_LEN(paths), b);
    label_put_address(t, js_str(b, "vip_address"), js_i64(listener, "protocol_port"));
    label_put(t, META "loadbalancer_floating_ip", js_str(floating, "floating_ip_address"));
    if (tags.n > 2) /* This label has no leading or trailing comma. */
        label_put(t, META "loadbalancer_tags", str_sub(tags, 1, tags.n - 2));
}

static enum refresh_next list_balancers(struct refresh *r, struct err *err)
{
    static const struct list_format balancers = { .items = "loadbalancers",
                                                  .next = "loadbalancers_links",
                                                  .rel = "next" };
    static const struct list_format listeners = { .items = "listeners",
                                                  .next = "listeners_links",
                                                  .rel = "next" };

    const struct services *s = r->context;
    if (!require_endpoint(s->balancer, "load balancer", err) ||
        !require_endpoint(s->network, "network", err))
        return REFRESH_FAILED;

    const struct list_query lists[] = {
        { .url = arena_printf(r->arena, "%.*sv2.0/lbaas/loadbalancers", STR_ARG(s->balancer)),
          .form = &balancers },
        { .url = arena_printf(r->arena, "%.*sv2.0/lbaas/listeners", STR_ARG(s->balancer)),
          .form = &listeners },
        { .url = arena_printf(r->arena, "%.*sv2.0/floatingips", STR_ARG(s->network)),
          .form = &floating_ips },
    };
    enum refresh_next next = pagination_fetch(r, lists, ARRAY_LEN(lists), err);
    if (next != REFRESH_DONE)
        return next;

    struct map by_balancer = { 0 };
    index_listeners(&by_balancer, pagination_items(r, 1));
    const json_t *by_port = refresh_index(r, pagination_items(r, 2), "port_id");
    for (size_t i = 0; i < json_array_size(pagination_items(r, 0)); i++) {
        const json_t *b = json_array_get(pagination_items(r, 0), i),
                     *listener = map_get(&by_balancer, js_str(b, "id"));
        if (listener)
            put_balancer(r, listener, js_get(by_port, js_str(b, "vip_port_id")), b);
    }
    map_deinit(&by_balancer);
    return next;
}

static enum refresh_next refresh(struct refresh *r, struct err *err)
{
    const struct openstack_config *c = r->config;
    if (r->round == 0)
        return request_token(r, err) ? REFRESH_PENDING : REFRESH_FAILED;
    if (r->round == 1 && !handle_token(r, err))
        return REFRESH_FAILED;

    r->targets.source = arena_printf(r->arena, "OS_%.*s", STR_ARG(c->region));
    if (str_eq(c->role, STR("hypervisor")))
        return list_hypervisors(r, err);
    return str_eq(c->role, STR("instance")) ? list_instances(r, err) : list_balancers(r, err);
}

const struct discovery_kind openstack_kind = {
    PROVIDER_BIND("openstack.plain", struct openstack_config, fields, "openstack_sd_configs",
                  check),
    .name = "openstack",
    .refresh = refresh,
};
