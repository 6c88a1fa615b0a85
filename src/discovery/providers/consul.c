/* consul_sd discovers the services in a Consul catalog.
 *
 * One blocking query waits for changes to the catalog, and one more for each service that matches
 * the configuration. Each response carries an index, which the next query passes to wait for later
 * changes. Each query is repeated at most once per refresh interval. */
#include "base/log.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/stopwatch.h"
#include "discovery/providers/registry.h"
#include "discovery/refresh.h"

#define WAIT_MS      120000 /* How long Consul may block a query. */
#define RETRY_MS     15000
#define SERVICES_MAX 50000

struct consul_config {
    struct provider_config common;
    struct str server, path_prefix, token, datacenter, namespace, partition, tag_separator, scheme,
        username, password;
    bool allow_stale;
    struct str_list services, tags;
    struct str_map node_meta;
    struct str filter, health_filter;
};

static const struct bind fields[] = {
    BIND_STR(struct consul_config, server, "server", "Address of the agent, host:port.",
             .fallback = "localhost:8500"),
    BIND_STR(struct consul_config, path_prefix, "path_prefix",
             "Path before /v1, where Consul is behind a proxy."),
    BIND_SECRET(struct consul_config, token, "token", "ACL token."),
    BIND_STR(struct consul_config, datacenter, "datacenter",
             "Datacenter; that of the agent if empty."),
    BIND_STR(struct consul_config, namespace, "namespace", "Namespace (Consul Enterprise)."),
    BIND_STR(struct consul_config, partition, "partition", "Admin partition (Consul Enterprise)."),
    BIND_STR(struct consul_config, tag_separator, "tag_separator",
             "Separator for the tags in __meta_consul_tags.", .fallback = ","),
    BIND_STR(struct consul_config, scheme, "scheme", "http or https.", .fallback = "http"),
    BIND_STR(struct consul_config, username, "username", "User name of basic authentication."),
    BIND_SECRET(struct consul_config, password, "password", "Password of basic authentication."),
    BIND_BOOL(struct consul_config, allow_stale, "allow_stale",
              "Allow any server to respond, not only the leader.", .fallback = "true",
              .always = true),
    PROVIDER_REFRESH(struct consul_config, "30s"),
    BIND_STRS(struct consul_config, services, "services", "Only these services; all if empty."),
    BIND_STRS(struct consul_config, tags, "tags", "Only services that have all of these tags."),
    BIND_STR_MAP(struct consul_config, node_meta, "node_meta",
                 "Only nodes that have all of these metadata."),
    BIND_STR(struct consul_config, filter, "filter", "Consul's filter expression for the catalog."),
    BIND_STR(struct consul_config, health_filter, "health_filter",
             "Consul's filter expression for the health endpoint."),
    PROVIDER_HTTP(struct consul_config),
};

static bool check(struct binding *b, void *config, struct err *err)
{
    struct consul_config *c = config;
    struct http_client_config *http = &c->common.http;
    if (str_trim(c->server).n == 0)
        return err_set(err, ERR_INVALID, "consul SD configuration requires a server address");

    if (c->username.n || c->password.n) {
        if (!http->basic_auth) {
            http->basic_auth = ARENA_NEW(b->arena, struct http_basic_auth);
            *http->basic_auth =
                (struct http_basic_auth){ .username = c->username, .password = c->password };
        }

        /* The printed configuration contains both forms, so equal values are accepted. */
        if (!str_eq(http->basic_auth->username, c->username) ||
            !str_eq(http->basic_auth->password, c->password))
            return err_set(err, ERR_INVALID,
                           "at most one of consul SD configuration username and password and basic "
                           "auth can be configured");
    }

    if (c->token.n && (http->authorization || http->oauth2))
        return err_set(
            err, ERR_INVALID,
            "at most one of consul SD token, authorization, or oauth2 can be configured");
    return provider_check_http(b, config, err);
}

/* ---- Running ---- */

struct query {          /* A blocking query that is repeated indefinitely. */
    struct str service; /* Empty for the catalog query and the datacenter lookup. */
    uint64_t index;
    struct sd_request *request;
    struct stopwatch watch;
    mono_ms next; /* MONO_NEVER while a request is in flight. */
    mono_ms tick; /* The current slot of the refresh interval. */
    bool listed;  /* The service was in the last catalog response. */
    bool known;   /* The query has returned at least one result. */
};

struct consul {
    struct mechanism m; /* Must be the first member. */
    struct arena arena;
    struct str base, unix_socket, token, datacenter;
    struct query catalog;
    struct map services; /* Maps service names to struct query. */
};

static const struct consul_config *config_of(const struct consul *s)
{
    return (const void *)s->m.config;
}

/* Derives the base URL from the address forms that Consul's own client accepts. */
static void find_server(struct consul *s)
{
    const struct consul_config *c = config_of(s);
    struct str address = c->server, prefix = c->path_prefix;
    struct str scheme = c->scheme.n ? c->scheme : STR("http");

    size_t at = str_find(address, STR("://"));
    if (at != STR_NPOS) {
        struct str given = str_sub(address, 0, at);
        address = str_from(address, at + 3);
        if (str_eq(given, STR("unix"))) {
            s->unix_socket = address;
            address = STR("localhost");
        } else if (str_eq(given, STR("https"))) {
            scheme = given;
        }
        size_t slash = str_find_byte(address, '/');
        if (slash != STR_NPOS) {
            prefix = str_from(address, slash);
            address = str_sub(address, 0, slash);
        }
    }

    prefix = url_without_slash(prefix);
    s->base = arena_printf(&s->arena, "%.*s://%.*s%.*s", STR_ARG(scheme), STR_ARG(address),
                           STR_ARG(prefix));
    s->token = c->token.n ? c->token : mechanism_getenv(s->m.env, "CONSUL_HTTP_TOKEN");
}

static void add_parameter(struct buf *url, const char *name, struct str value)
{
    if (value.n == 0)
        return;
    buf_printf(url, "%s=", name);
    http_query_escape(url, value);
    buf_byte(url, '&');
}

/* Sends a query. It is a blocking query unless the datacenter is still unknown. */
static void send_query(struct consul *s, struct query *q, const char *path)
{
    const struct consul_config *c = config_of(s);
    bool waits = s->datacenter.n != 0;
    struct buf url = { 0 };
    buf_printf(&url, "%.*s%s", STR_ARG(s->base), path);
    if (q->service.n)
        http_path_escape(&url, q->service);
    buf_byte(&url, '?');
    add_parameter(&url, "ns", c->namespace);
    add_parameter(&url, "partition", c->partition);
    add_parameter(&url, "dc", c->datacenter);

    if (waits) {
        buf_c(&url, c->allow_stale ? "stale=&" : "");
        if (q->index)
            buf_printf(&url, "index=%llu&", (unsigned long long)q->index);
        add_parameter(&url, "filter", q->service.n ? c->health_filter : c->filter);
        for (size_t i = 0; i < c->node_meta.n; i++) {
            buf_c(&url, "node-meta=");
            http_query_escape(&url, c->node_meta.v[i].key);
            buf_c(&url, "%3A");
            http_query_escape(&url, c->node_meta.v[i].value);
            buf_byte(&url, '&');
        }
        for (size_t i = 0; q->service.n && i < c->tags.n; i++)
            add_parameter(&url, "tag", c->tags.v[i]);
        buf_printf(&url, "wait=%dms", WAIT_MS);
    } else {
        url.n--;
    }

    q->request = mechanism_request(&s->m, SD_REQUEST_HTTP, buf_view(&url));
    buf_deinit(&url);
    q->request->user_data = q;
    q->request->unix_socket = s->unix_socket;
    q->request->timeout_ms = WAIT_MS + 15000;
    if (s->token.n)
        sd_request_add_header(q->request, "X-Consul-Token", s->token);
    q->next = MONO_NEVER;
    q->watch = stopwatch_start();
}

static void send_next_query(struct consul *s, struct query *q)
{
    if (q->service.n)
        send_query(s, q, "/v1/health/service/");
    else
        send_query(s, q, s->datacenter.n ? "/v1/catalog/services" : "/v1/agent/self");
}

/* Schedules the next query for the next refresh interval. After a failure, it waits at least
 * RETRY_MS. */
static void schedule_query(struct consul *s, struct query *q, bool ok)
{
    mono_ms now = s->m.now, wait = ok ? now : mono_add(now, RETRY_MS);
    q->tick = mono_add(q->tick, s->m.config->refresh_ms);
    if (mono_before(q->tick, wait))
        q->tick = wait;
    q->next = q->tick;
}

/* ---- Services ---- */

static struct query *add_service(struct consul *s, struct str name)
{
    struct query *q = MEM_NEW(struct query);
    *q = (struct query){ .service = { mem_dup(name.p, name.n), name.n }, .tick = s->m.now };
    map_put(&s->services, q->service, q);
    send_next_query(s, q);
    return q;
}

static void free_service(struct consul *s, struct query *q)
{
    if (q->request)
        mechanism_cancel_request(&s->m, q->request);
    mem_free((void *)(uintptr_t)q->service.p);
    mem_free(q);
}

static bool is_wanted(const struct consul_config *c, struct str name, const json_t *tags)
{
    if (c->services.n && !str_list_has(&c->services, name))
        return false;
    for (size_t i = 0; i < c->tags.n; i++) {
        bool found = false;
        for (size_t k = 0; !found && k < json_array_size(tags); k++)
            found = str_eq(js_text(json_array_get(tags, k)), c->tags.v[i]);
        if (!found)
            return false;
    }
    return true;
}

/* Stops watching services that have left the catalog. As in Prometheus, a service that only lost a
 * tag is still watched. */
static void drop_unlisted(struct consul *s)
{
    struct query *q;
    size_t n = 0;
    struct query **gone = mem_alloc_array(s->services.count, sizeof(struct query *));
    for (size_t i = 0; (q = map_next(&s->services, &i)) != NULL;)
        if (!q->listed)
            gone[n++] = q;
    for (size_t i = 0; i < n; i++) {
        map_remove(&s->services, gone[i]->service);
        mechanism_drop_group(&s->m, gone[i]->service);
        free_service(s, gone[i]);
    }
    mem_free(gone);
}

static void handle_catalog(struct consul *s, json_t *catalog)
{
    const char *key;
    size_t key_bytes;
    json_t *tags;
    struct query *q;
    for (size_t i = 0; (q = map_next(&s->services, &i)) != NULL;)
        q->listed = false;

    json_object_keylen_foreach (catalog, key, key_bytes, tags) {
        struct str name = str_of(key, key_bytes);
        q = map_get(&s->services, name);
        if (!q && name.n && is_wanted(config_of(s), name, tags) && s->services.count < SERVICES_MAX)
            q = add_service(s, name);
        if (q)
            q->listed = true;
    }

    drop_unlisted(s);
    s->m.received = true;
}

/* ---- Targets ---- */

/* Returns the worst status among the health checks, or "maintenance". An unknown status gives an
 * empty string. */
static struct str health_of(const json_t *checks)
{
    static const char *const states[] = { "passing", "warning", "critical" };
    size_t worst = 0;
    bool maintenance = false;
    for (size_t i = 0; i < json_array_size(checks); i++) {
        const json_t *check = json_array_get(checks, i);
        struct str id = js_str(check, "CheckID"), status = js_str(check, "Status");
        if (str_eq(id, STR("_node_maintenance")) || str_starts(id, STR("_service_maintenance:"))) {
            maintenance = true;
            continue;
        }
        size_t state = 0;
        while (state < ARRAY_LEN(states) && !str_eq(status, str_c(states[state])))
            state++;
        if (state == ARRAY_LEN(states))
            return STR_EMPTY;
        worst = state > worst ? state : worst;
    }
    return maintenance ? STR("maintenance") : str_c(states[worst]);
}

static void put_entry(struct consul *s, struct group_builder *g, const json_t *entry)
{
    const json_t *node = json_object_get(entry, "Node"),
                 *service = json_object_get(entry, "Service");
    struct target_labels *t = group_builder_add_target(g);
    struct str address = js_str(service, "Address"), separator = config_of(s)->tag_separator;
    struct str tags = js_tags(g->arena, json_object_get(service, "Tags"), separator);

    label_put_address(t, address.n ? address : js_str(node, "Address"), js_i64(service, "Port"));
    label_put(t, "__meta_consul_address", js_str(node, "Address"));
    label_put(t, "__meta_consul_node", js_str(node, "Node"));
    label_put(t, "__meta_consul_namespace", js_str(service, "Namespace"));
    label_put(t, "__meta_consul_partition", js_str(service, "Partition"));
    label_put(t, "__meta_consul_tags", tags);
    if (tags.n == 0) /* Without tags, the value is the separator written twice. */
        label_putf(t, "__meta_consul_tags", "%.*s%.*s", STR_ARG(separator), STR_ARG(separator));

    label_put(t, "__meta_consul_service_address", address);
    label_put_i64(t, "__meta_consul_service_port", js_i64(service, "Port"));
    label_put(t, "__meta_consul_service_id", js_str(service, "ID"));
    label_put(t, "__meta_consul_health", health_of(json_object_get(entry, "Checks")));
    label_put_object(t, "__meta_consul_metadata_", json_object_get(node, "Meta"));
    label_put_object(t, "__meta_consul_service_metadata_", json_object_get(service, "Meta"));
    label_put_object(t, "__meta_consul_tagged_address_", json_object_get(node, "TaggedAddresses"));
}

static bool handle_service(struct consul *s, const struct query *q, const json_t *entries,
                           struct err *err)
{
    struct arena scratch;
    struct group_builder g;
    arena_init(&scratch, ARENA_NO_LIMIT);
    group_builder_init(&g, &scratch, q->service);
    label_put(&g.labels, "__meta_consul_service", q->service);
    label_put(&g.labels, "__meta_consul_dc", s->datacenter);
    for (size_t i = 0; i < json_array_size(entries); i++)
        put_entry(s, &g, json_array_get(entries, i));

    const struct target_group *made = group_builder_finish(&g, err);
    arena_deinit(&scratch);
    if (made)
        mechanism_put_group(&s->m, made);
    s->m.received = true;
    return made != NULL;
}

/* ---- Responses ---- */
static void watch_services(struct consul *s)
{
    const struct consul_config *c = config_of(s);
    bool uses_catalog = c->services.n == 0 || c->tags.n || c->filter.n;

    /* No service has an empty name, and a query without a name would act as the catalog query. */
    for (size_t i = 0; !uses_catalog && i < c->services.n; i++)
        if (c->services.v[i].n && !map_get(&s->services, c->services.v[i]))
            add_service(s, c->services.v[i]);
    if (uses_catalog)
        send_next_query(s, &s->catalog);
}

static bool handle_datacenter(struct consul *s, const json_t *json, struct err *err)
{
    struct str name = js_text(js_at(json, "Config.Datacenter"));
    if (name.n == 0)
        return err_set(err, ERR_INVALID, "invalid value '' for Config.Datacenter");
    s->datacenter = arena_str(&s->arena, name);
    watch_services(s);
    return true;
}

static bool handle_response(struct consul *s, struct query *q, const struct sd_response *r,
                            struct err *err)
{
    uint64_t index = 0;
    if (!sd_response_check(r, err))
        return false;

    (void)!num_parse_u64(sd_response_header(r, STR("X-Consul-Index")), 10, &index);
    if (s->datacenter.n && index == q->index)
        return true; /* The wait timed out without a change. */

    json_t *json = js_parse(buf_view(&r->body), err);
    if (!json)
        return false;
    bool ok = js_expect(json, q->service.n ? JSON_ARRAY : JSON_OBJECT, err);
    if (ok && s->datacenter.n == 0) {
        ok = handle_datacenter(s, json, err);
    } else if (ok) {
        q->index = index;
        q->known = true;
        if (q->service.n)
            ok = handle_service(s, q, json, err);
        else
            handle_catalog(s, json);
    }
    json_decref(json);
    return ok;
}

static void schedule_wake(struct consul *s)
{
    struct query *q;
    s->m.wake = s->catalog.next;
    s->m.partial = false;
    for (size_t i = 0; (q = map_next(&s->services, &i)) != NULL;) {
        s->m.wake = mono_min(s->m.wake, q->next);
        s->m.partial = s->m.partial || !q->known;
    }
}

static void on_response(struct mechanism *m, struct sd_request *a)
{
    struct consul *s = (struct consul *)m;
    struct query *q = a->user_data;
    struct err err = { 0 };
    bool looked_for_datacenter = s->datacenter.n == 0;
    q->request = NULL;

    if (!looked_for_datacenter) {
        const struct str labels[] = { q->service.n ? STR("service") : STR("services"),
                                      q->service.n ? STR("health") : STR("catalog") };
        histogram_observe(metric_vec_histogram(m->env->stats->consul_rpc_duration, labels),
                          stopwatch_seconds(q->watch));
    }

    bool ok = handle_response(s, q, &a->response, &err);
    if (!ok) {
        counter_add_shared(&m->env->stats->consul_rpc_failures, 1);
        log_error(looked_for_datacenter ? "Failed to get the datacenter name from Consul"
                  : q->service.n        ? "Failed to refresh the targets of a Consul service"
                                        : "Failed to refresh the list of Consul services",
                  LOG_STR("service", q->service), LOG_ERR(&err), LOG_CSTR("discovery", "consul"),
                  LOG_STR("config", m->consumer));
    }

    if (!ok || !looked_for_datacenter)
        schedule_query(s, q, ok);
    sd_request_free(a);
    schedule_wake(s);
}

static void start(struct mechanism *m)
{
    struct consul *s = (struct consul *)m;
    arena_init(&s->arena, ARENA_NO_LIMIT);
    find_server(s);
    s->datacenter = config_of(s)->datacenter;
    s->catalog = (struct query){ .next = MONO_NEVER, .tick = m->now };
    if (s->datacenter.n)
        watch_services(s);
    else
        send_next_query(s, &s->catalog);
    schedule_wake(s);
}

static void wake(struct mechanism *m)
{
    struct consul *s = (struct consul *)m;
    struct query *q;
    if (!mono_before(m->now, s->catalog.next))
        send_next_query(s, &s->catalog);
    for (size_t i = 0; (q = map_next(&s->services, &i)) != NULL;)
        if (!mono_before(m->now, q->next))
            send_next_query(s, q);
    schedule_wake(s);
}

static void stop(struct mechanism *m)
{
    struct consul *s = (struct consul *)m;
    struct query *q;
    if (s->catalog.request)
        mechanism_cancel_request(m, s->catalog.request);
    for (size_t i = 0; (q = map_next(&s->services, &i)) != NULL;)
        free_service(s, q);
    map_deinit(&s->services);
    arena_deinit(&s->arena);
}

static const struct mechanism_type consul_mechanism = {
    .size = sizeof(struct consul),
    .start = start,
    .wake = wake,
    .on_response = on_response,
    .stop = stop,
};

const struct discovery_kind consul_kind = {
    PROVIDER_BIND("consul.plain", struct consul_config, fields, "consul_sd_configs", check),
    .name = "consul",
    .mechanism = &consul_mechanism,
};
