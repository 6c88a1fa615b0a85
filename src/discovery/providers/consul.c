/* consul_sd discovers the services in a Consul catalog.
 *
 * One blocking query waits for changes to the catalog, and one more for each service that matches
 * the configuration. Each response carries an index, which the next query passes to wait for later
 * changes. Each query is repeated at most once per refresh interval. */
#include "base/log.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/num.h"
#include "base/stopwatch.h"
#include "discovery/providers/registry.h"
#include "discovery/refresh.h"

#define WAIT_MS       120000 /* How long Consul may block a query. */
#define WAIT_GRACE_MS 15000  /* How much longer its response may take. */
#define RETRY_MS      15000
#define SERVICES_MAX  50000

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

static bool check(struct binding *binding, void *object, struct err *err)
{
    struct consul_config *config = object;
    struct http_client_config *http = &config->common.http;
    if (str_trim(config->server).n == 0)
        return err_set_key(err, "server", "consul SD configuration requires a server address");

    if (config->username.n || config->password.n) {
        if (!http->basic_auth) {
            http->basic_auth = ARENA_NEW(binding->arena, struct http_basic_auth);
            *http->basic_auth = (struct http_basic_auth){ .username = config->username,
                                                          .password = config->password };
        }

        /* The printed configuration contains both forms, so equal values are accepted. */
        if (!str_eq(http->basic_auth->username, config->username) ||
            !str_eq(http->basic_auth->password, config->password))
            return err_set_key(
                err, "username",
                "at most one of consul SD configuration username and password and basic "
                "auth can be configured");
    }

    if (config->token.n && (http->authorization || http->oauth2))
        return err_set_key(
            err, "token",
            "at most one of consul SD token, authorization, or oauth2 can be configured");
    return provider_check_http(binding, object, err);
}

/* ---- Running ---- */

struct query {          /* A blocking query that is repeated indefinitely. */
    struct str service; /* Empty for the catalog query and the datacenter lookup. */
    uint64_t index;
    struct sd_request *request;
    struct stopwatch watch;
    mono_ms next;    /* MONO_NEVER while a request is in flight. */
    mono_ms tick;    /* The current slot of the refresh interval. */
    bool listed;     /* The service was in the last catalog response. */
    bool has_result; /* The query has returned at least one result. */
};

struct consul {
    struct mechanism mechanism; /* Must be the first member. */
    struct arena arena;
    struct str base, unix_socket, token, datacenter;
    struct query catalog;
    struct map services; /* Maps service names to struct query. */
};

static const struct consul_config *config_of(const struct consul *consul)
{
    return (const void *)consul->mechanism.config;
}

/* Derives the base URL from the address forms that Consul's own client accepts. */
static void find_server(struct consul *consul)
{
    const struct consul_config *config = config_of(consul);
    struct str address = config->server, prefix = config->path_prefix;
    struct str scheme = config->scheme.n ? config->scheme : STR("http");

    size_t at = str_find(address, STR("://"));
    if (at != STR_NPOS) {
        struct str given = str_sub(address, 0, at);
        address = str_from(address, at + strlen("://"));
        if (str_eq(given, STR("unix"))) {
            consul->unix_socket = address;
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

    prefix = sd_url_trim_slashes(prefix);
    consul->base = arena_printf(&consul->arena, "%.*s://%.*s%.*s", STR_ARG(scheme),
                                STR_ARG(address), STR_ARG(prefix));
    consul->token = config->token.n ? config->token
                                    : mechanism_getenv(consul->mechanism.env, "CONSUL_HTTP_TOKEN");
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
static void send_query(struct consul *consul, struct query *query, const char *path)
{
    const struct consul_config *config = config_of(consul);
    bool is_blocking = consul->datacenter.n != 0;
    struct buf url = { 0 };
    buf_printf(&url, "%.*s%s", STR_ARG(consul->base), path);
    if (query->service.n)
        http_path_escape(&url, query->service);
    buf_byte(&url, '?');
    add_parameter(&url, "ns", config->namespace);
    add_parameter(&url, "partition", config->partition);
    add_parameter(&url, "dc", config->datacenter);

    if (is_blocking) {
        buf_c(&url, config->allow_stale ? "stale=&" : "");
        if (query->index)
            buf_printf(&url, "index=%llu&", (unsigned long long)query->index);
        add_parameter(&url, "filter", query->service.n ? config->health_filter : config->filter);
        for (size_t i = 0; i < config->node_meta.n; i++) {
            buf_c(&url, "node-meta=");
            http_query_escape(&url, config->node_meta.v[i].key);
            buf_c(&url, "%3A");
            http_query_escape(&url, config->node_meta.v[i].value);
            buf_byte(&url, '&');
        }
        for (size_t i = 0; query->service.n && i < config->tags.n; i++)
            add_parameter(&url, "tag", config->tags.v[i]);
        buf_printf(&url, "wait=%dms", WAIT_MS);
    } else {
        url.n--; /* Remove the final '?' or '&'. */
    }

    query->request = mechanism_request(&consul->mechanism, SD_REQUEST_HTTP, buf_view(&url));
    buf_deinit(&url);
    query->request->user_data = query;
    query->request->unix_socket = consul->unix_socket;
    query->request->timeout_ms = WAIT_MS + WAIT_GRACE_MS;
    if (consul->token.n)
        sd_request_add_header(query->request, "X-Consul-Token", consul->token);
    query->next = MONO_NEVER;
    query->watch = stopwatch_start();
}

/* Sends the request that the query stands for. The query without a service name first asks the
 * agent for the datacenter, if that is unknown, and afterwards watches the catalog. */
static void send_next_query(struct consul *consul, struct query *query)
{
    if (query->service.n)
        send_query(consul, query, "/v1/health/service/");
    else
        send_query(consul, query, consul->datacenter.n ? "/v1/catalog/services" : "/v1/agent/self");
}

/* Schedules the next query for the next refresh interval. After a failure, it waits at least
 * RETRY_MS. */
static void schedule_query(struct consul *consul, struct query *query, bool ok)
{
    mono_ms now = consul->mechanism.now, earliest = ok ? now : mono_add(now, RETRY_MS);
    query->tick = mono_max(mono_add(query->tick, consul->mechanism.config->refresh_ms), earliest);
    query->next = query->tick;
}

/* ---- Services ---- */

static struct query *add_service(struct consul *consul, struct str name)
{
    struct query *query = MEM_NEW(struct query);
    *query = (struct query){ .service = { mem_dup(name.p, name.n), name.n },
                             .tick = consul->mechanism.now };
    map_put(&consul->services, query->service, query);
    send_next_query(consul, query);
    return query;
}

static void free_service(struct consul *consul, struct query *query)
{
    if (query->request)
        mechanism_cancel_request(&consul->mechanism, query->request);
    mem_free(discard_const(query->service.p));
    mem_free(query);
}

static bool is_wanted(const struct consul_config *config, struct str name, const json_t *tags)
{
    if (config->services.n && !str_list_has(&config->services, name))
        return false;
    for (size_t i = 0; i < config->tags.n; i++) {
        bool found = false;
        for (size_t k = 0; !found && k < json_array_size(tags); k++)
            found = str_eq(js_text(json_array_get(tags, k)), config->tags.v[i]);
        if (!found)
            return false;
    }
    return true;
}

/* Stops watching services that have left the catalog. As in Prometheus, a service that only lost a
 * tag is still watched. */
static void drop_unlisted(struct consul *consul)
{
    struct query *query;
    size_t n = 0;
    struct query **gone = mem_alloc_array(consul->services.count, sizeof(struct query *));
    for (size_t i = 0; (query = map_next(&consul->services, &i)) != NULL;)
        if (!query->listed)
            gone[n++] = query;
    for (size_t i = 0; i < n; i++) {
        map_remove(&consul->services, gone[i]->service);
        mechanism_drop_group(&consul->mechanism, gone[i]->service);
        free_service(consul, gone[i]);
    }
    mem_free(gone);
}

static void handle_catalog(struct consul *consul, json_t *catalog)
{
    const char *key;
    size_t key_bytes;
    json_t *tags;
    struct query *query;
    for (size_t i = 0; (query = map_next(&consul->services, &i)) != NULL;)
        query->listed = false;

    json_object_keylen_foreach (catalog, key, key_bytes, tags) {
        struct str name = str_of(key, key_bytes);
        query = map_get(&consul->services, name);
        if (!query && name.n && is_wanted(config_of(consul), name, tags) &&
            consul->services.count < SERVICES_MAX)
            query = add_service(consul, name);
        if (query)
            query->listed = true;
    }

    drop_unlisted(consul);
    consul->mechanism.received = true;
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
        worst = max_size(state, worst);
    }
    return maintenance ? STR("maintenance") : str_c(states[worst]);
}

static void put_entry(struct consul *consul, struct group_builder *builder, const json_t *entry)
{
    const json_t *node = json_object_get(entry, "Node");
    const json_t *service = json_object_get(entry, "Service");
    struct target_labels *target = group_builder_add_target(builder);
    struct str address = js_str(service, "Address"), separator = config_of(consul)->tag_separator;
    struct str tags = js_tags(builder->arena, json_object_get(service, "Tags"), separator);

    sd_label_put_address(target, address.n ? address : js_str(node, "Address"),
                         js_i64(service, "Port"));
    sd_label_put(target, "__meta_consul_address", js_str(node, "Address"));
    sd_label_put(target, "__meta_consul_node", js_str(node, "Node"));
    sd_label_put(target, "__meta_consul_namespace", js_str(service, "Namespace"));
    sd_label_put(target, "__meta_consul_partition", js_str(service, "Partition"));
    sd_label_put(target, "__meta_consul_tags", tags);
    if (tags.n == 0) /* Without tags, the value is the separator written twice. */
        sd_label_putf(target, "__meta_consul_tags", "%.*s%.*s", STR_ARG(separator),
                      STR_ARG(separator));

    sd_label_put(target, "__meta_consul_service_address", address);
    sd_label_put_i64(target, "__meta_consul_service_port", js_i64(service, "Port"));
    sd_label_put(target, "__meta_consul_service_id", js_str(service, "ID"));
    sd_label_put(target, "__meta_consul_health", health_of(json_object_get(entry, "Checks")));
    sd_label_put_object(target, "__meta_consul_metadata_", json_object_get(node, "Meta"));
    sd_label_put_object(target, "__meta_consul_service_metadata_",
                        json_object_get(service, "Meta"));
    sd_label_put_object(target, "__meta_consul_tagged_address_",
                        json_object_get(node, "TaggedAddresses"));
}

static bool handle_service(struct consul *consul, const struct query *query, const json_t *entries,
                           struct err *err)
{
    struct arena scratch;
    struct group_builder builder;
    arena_init(&scratch, ARENA_NO_LIMIT);
    group_builder_init(&builder, &scratch, query->service);
    sd_label_put(&builder.labels, "__meta_consul_service", query->service);
    sd_label_put(&builder.labels, "__meta_consul_dc", consul->datacenter);
    for (size_t i = 0; i < json_array_size(entries); i++)
        put_entry(consul, &builder, json_array_get(entries, i));

    const struct target_group *made = group_builder_finish(&builder, err);
    arena_deinit(&scratch);
    if (made)
        mechanism_put_group(&consul->mechanism, made);
    consul->mechanism.received = true;
    return made != NULL;
}

/* ---- Responses ---- */

/* Starts the queries once the datacenter is known. The catalog is needed unless the
 * configuration selects services by name alone. */
static void watch_services(struct consul *consul)
{
    const struct consul_config *config = config_of(consul);
    bool uses_catalog = config->services.n == 0 || config->tags.n || config->filter.n;

    /* No service has an empty name, and a query without a name would act as the catalog query. */
    for (size_t i = 0; !uses_catalog && i < config->services.n; i++)
        if (config->services.v[i].n && !map_get(&consul->services, config->services.v[i]))
            add_service(consul, config->services.v[i]);
    if (uses_catalog)
        send_next_query(consul, &consul->catalog);
}

static bool handle_datacenter(struct consul *consul, const json_t *json, struct err *err)
{
    struct str name = js_text(js_at(json, "Config.Datacenter"));
    if (name.n == 0)
        return err_set(err, ERR_INVALID, "invalid value '' for Config.Datacenter");
    consul->datacenter = arena_str(&consul->arena, name);
    watch_services(consul);
    return true;
}

static bool handle_response(struct consul *consul, struct query *query,
                            const struct sd_response *response, struct err *err)
{
    uint64_t index = 0;
    if (!sd_response_check(response, err))
        return false;

    (void)!num_parse_u64(sd_response_header(response, STR("X-Consul-Index")), 10, &index);
    if (consul->datacenter.n && index == query->index)
        return true; /* The wait timed out without a change. */

    json_t *json = js_parse(buf_view(&response->body), err);
    if (!json)
        return false;
    bool ok = js_expect(json, query->service.n ? JSON_ARRAY : JSON_OBJECT, err);
    if (ok && consul->datacenter.n == 0) {
        ok = handle_datacenter(consul, json, err);
    } else if (ok) {
        query->index = index;
        query->has_result = true;
        if (query->service.n)
            ok = handle_service(consul, query, json, err);
        else
            handle_catalog(consul, json);
    }
    json_decref(json);
    return ok;
}

static void schedule_wake(struct consul *consul)
{
    struct query *query;
    consul->mechanism.wake = consul->catalog.next;
    consul->mechanism.partial = false;
    for (size_t i = 0; (query = map_next(&consul->services, &i)) != NULL;) {
        consul->mechanism.wake = mono_min(consul->mechanism.wake, query->next);
        consul->mechanism.partial = consul->mechanism.partial || !query->has_result;
    }
}

static void on_response(struct mechanism *mechanism, struct sd_request *request)
{
    struct consul *consul = (struct consul *)mechanism;
    struct query *query = request->user_data;
    struct err err = { 0 };
    bool looked_for_datacenter = consul->datacenter.n == 0;
    query->request = NULL;

    if (!looked_for_datacenter) {
        const struct str labels[] = { query->service.n ? STR("service") : STR("services"),
                                      query->service.n ? STR("health") : STR("catalog") };
        histogram_observe(metric_vec_histogram(mechanism->env->stats->consul_rpc_duration, labels),
                          stopwatch_seconds(query->watch));
    }

    bool ok = handle_response(consul, query, &request->response, &err);
    if (!ok) {
        counter_add_shared(&mechanism->env->stats->consul_rpc_failures, 1);
        const char *message = "Failed to refresh the list of Consul services";
        if (looked_for_datacenter)
            message = "Failed to get the datacenter name from Consul";
        else if (query->service.n)
            message = "Failed to refresh the targets of a Consul service";
        log_error(message, LOG_STR("service", query->service), LOG_ERR(&err),
                  LOG_CSTR("discovery", "consul"), LOG_STR("config", mechanism->consumer));
    }

    /* After a successful datacenter lookup, watch_services() has already sent the next queries. */
    if (!ok || !looked_for_datacenter)
        schedule_query(consul, query, ok);
    sd_request_free(request);
    schedule_wake(consul);
}

static void start(struct mechanism *mechanism)
{
    struct consul *consul = (struct consul *)mechanism;
    arena_init(&consul->arena, ARENA_NO_LIMIT);
    find_server(consul);
    consul->datacenter = config_of(consul)->datacenter;
    consul->catalog = (struct query){ .next = MONO_NEVER, .tick = mechanism->now };
    if (consul->datacenter.n)
        watch_services(consul);
    else
        send_next_query(consul, &consul->catalog);
    schedule_wake(consul);
}

static void wake(struct mechanism *mechanism)
{
    struct consul *consul = (struct consul *)mechanism;
    struct query *query;
    if (!mono_before(mechanism->now, consul->catalog.next))
        send_next_query(consul, &consul->catalog);
    for (size_t i = 0; (query = map_next(&consul->services, &i)) != NULL;)
        if (!mono_before(mechanism->now, query->next))
            send_next_query(consul, query);
    schedule_wake(consul);
}

static void stop(struct mechanism *mechanism)
{
    struct consul *consul = (struct consul *)mechanism;
    struct query *query;
    if (consul->catalog.request)
        mechanism_cancel_request(mechanism, consul->catalog.request);
    for (size_t i = 0; (query = map_next(&consul->services, &i)) != NULL;)
        free_service(consul, query);
    map_deinit(&consul->services);
    arena_deinit(&consul->arena);
}

static const struct mechanism_type consul_mechanism = {
    .size = sizeof(struct consul),
    .start = start,
    .wake = wake,
    .on_response = on_response,
    .stop = stop,
};

const struct discovery_kind consul_kind = {
    PROVIDER_BIND(struct consul_config, fields, "consul_sd_configs", check),
    .name = "consul",
    .mechanism = &consul_mechanism,
};
