/* serverset_sd and nerve_sd discover Finagle serverset members and Airbnb Nerve entries. Both are
 * JSON documents in the nodes of a ZooKeeper tree, and each node yields at most one target.
 *
 * The provider has one request open, which is a ZooKeeper session. When the session fails, the
 * targets are kept and a new one is started with backoff. Nodes that were deleted in between are
 * dropped once the new session has reported the whole tree. */
#include "base/backoff.h"
#include "base/json/tree.h"
#include "base/log.h"
#include "discovery/group_builder.h"
#include "discovery/mechanism.h"
#include "discovery/providers/registry.h"

#define BACKOFF_MS_MIN 500
#define BACKOFF_MS_MAX 10000

/* ---- Configuration ---- */

struct zookeeper_config {
    struct provider_config common;
    struct str_list servers, paths;
    int64_t timeout_ms;
};

static const struct bind fields[] = {
    BIND_STRS(struct zookeeper_config, servers, "servers",
              "ZooKeeper servers, as host:port or host.", .always = true),
    BIND_STRS(struct zookeeper_config, paths, "paths",
              "Paths of the nodes to watch, together with all nodes below them.", .always = true),
    BIND_SCALAR(struct zookeeper_config, timeout_ms, "timeout", "Timeout of the ZooKeeper session.",
                &duration_scalar, .fallback = "10s"),
};

static bool check_as(const char *kind, const struct zookeeper_config *config, struct err *err)
{
    if (config->servers.n == 0)
        return err_set(err, ERR_INVALID, "%s SD config must contain at least one Zookeeper server",
                       kind);
    if (config->paths.n == 0)
        return err_set(err, ERR_INVALID, "%s SD config must contain at least one path", kind);
    for (size_t i = 0; i < config->paths.n; i++)
        if (!str_starts(config->paths.v[i], STR("/")))
            return err_set_key(err, "paths", "%s SD config paths must begin with '/': %.*s", kind,
                               STR_ARG(config->paths.v[i]));
    return true;
}

static bool serverset_check(struct binding *binding, void *config, struct err *err)
{
    (void)binding;
    return check_as("serverset", config, err);
}

static bool nerve_check(struct binding *binding, void *config, struct err *err)
{
    (void)binding;
    return check_as("nerve", config, err);
}

/* ---- Members ---- */

/* Returns a member of the given type. Returns NULL if it is absent or null, or if it has another
 * type, in which case *valid is cleared. As in Prometheus, the case of the name does not matter. */
static json_t *member(json_t *object, const char *name, json_type type, bool *valid)
{
    const char *key;
    json_t *value, *found = NULL;
    json_object_foreach (object, key, value)
        if (str_eq_nocase(str_c(key), str_c(name)) && !json_is_null(value))
            found = value;

    if (found && json_typeof(found) != type) {
        *valid = false;
        return NULL;
    }
    return found;
}

struct endpoint {
    struct str host;
    int64_t port;
};

static struct endpoint read_endpoint(json_t *object, bool *valid)
{
    return (struct endpoint){ js_text(member(object, "host", JSON_STRING, valid)),
                              json_integer_value(member(object, "port", JSON_INTEGER, valid)) };
}

/* This function and the next add the labels for a document. They return false if a member has the
 * wrong type. */
static bool put_nerve_labels(struct target_labels *target, struct str path, json_t *entry)
{
    bool valid = true;
    const struct endpoint endpoint = read_endpoint(entry, &valid);

    sd_label_put_address(target, endpoint.host, endpoint.port);
    sd_label_put(target, "__meta_nerve_path", path);
    sd_label_put(target, "__meta_nerve_endpoint_host", endpoint.host);
    sd_label_put_i64(target, "__meta_nerve_endpoint_port", endpoint.port);
    sd_label_put(target, "__meta_nerve_endpoint_name",
                 js_text(member(entry, "name", JSON_STRING, &valid)));
    return valid;
}

static bool put_serverset_labels(struct target_labels *target, struct str path, json_t *entry)
{
    bool valid = true;
    struct endpoint endpoint =
        read_endpoint(member(entry, "serviceEndpoint", JSON_OBJECT, &valid), &valid);

    sd_label_put_address(target, endpoint.host, endpoint.port);
    sd_label_put(target, "__meta_serverset_path", path);
    sd_label_put(target, "__meta_serverset_endpoint_host", endpoint.host);
    sd_label_put_i64(target, "__meta_serverset_endpoint_port", endpoint.port);
    sd_label_put(target, "__meta_serverset_status",
                 js_text(member(entry, "status", JSON_STRING, &valid)));
    sd_label_put_i64(target, "__meta_serverset_shard",
                     json_integer_value(member(entry, "shard", JSON_INTEGER, &valid)));

    const char *name;
    json_t *value, *additional = member(entry, "additionalEndpoints", JSON_OBJECT, &valid);
    json_object_foreach (additional, name, value) {
        valid = valid && (json_is_object(value) || json_is_null(value));
        endpoint = read_endpoint(value, &valid);
        sd_label_put_key(target, "__meta_serverset_endpoint_host_", str_c(name), endpoint.host);
        sd_label_put_key(target, "__meta_serverset_endpoint_port_", str_c(name),
                         arena_printf(target->group->arena, "%lld", (long long)endpoint.port));
    }
    return valid;
}

/* Returns the target group for a node, or NULL if its data does not describe a member. That is
 * normal for the inner nodes of a tree, so it is not logged. */
static const struct target_group *group_of_node(const struct mechanism *mechanism, struct str path,
                                                struct str data)
{
    struct arena arena;
    struct group_builder builder;
    struct err ignored = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);
    group_builder_init(&builder, &arena, path);

    struct target_labels *target = group_builder_add_target(&builder);
    json_t *entry = js_parse(data, &ignored);
    bool valid = json_is_object(entry) &&
                 (mechanism->kind == &nerve_kind ? put_nerve_labels(target, path, entry)
                                                 : put_serverset_labels(target, path, entry));
    const struct target_group *group = valid ? group_builder_finish(&builder, &ignored) : NULL;

    json_decref(entry);
    arena_deinit(&arena);
    return group;
}

/* ---- Sessions ---- */

struct zookeeper {
    struct mechanism mechanism; /* Must be the first member. */
    struct sd_request *session; /* NULL during the backoff. */
    unsigned retries; /* Number of failed sessions since the tree was last read completely. */

    /* The paths of the targets that the session has not reported yet. The arena holds the keys. */
    struct map unconfirmed;
    struct arena arena;
};

static void forget_unconfirmed(struct zookeeper *provider)
{
    map_deinit(&provider->unconfirmed);
    arena_deinit(&provider->arena);
}

static void open_session(struct mechanism *mechanism)
{
    struct zookeeper *provider = (struct zookeeper *)mechanism;
    const struct zookeeper_config *config = (const void *)mechanism->config;

    const struct target_group *group;
    for (size_t i = 0; (group = map_next(&mechanism->groups, &i)) != NULL;)
        map_put(&provider->unconfirmed, arena_str(&provider->arena, group->source), provider);

    provider->session = mechanism_request(mechanism, SD_REQUEST_ZOOKEEPER, STR_EMPTY);
    provider->session->streamed = true;
    provider->session->timeout_ms = config->timeout_ms;
    provider->session->zookeeper.servers = config->servers;
    provider->session->zookeeper.paths = config->paths;
}

static void start(struct mechanism *mechanism)
{
    struct zookeeper *provider = (struct zookeeper *)mechanism;
    arena_init(&provider->arena, ARENA_NO_LIMIT);
    mechanism->partial = true;
    open_session(mechanism);
}

/* Called when the session has reported the whole tree. Drops the targets that were not in it. */
static void on_synced(struct zookeeper *provider)
{
    for (size_t i = 0; map_next(&provider->unconfirmed, &i) != NULL;)
        mechanism_drop_group(&provider->mechanism, map_key_at(&provider->unconfirmed, i));
    forget_unconfirmed(provider);

    provider->retries = 0;
    provider->mechanism.partial = false;
}

static bool on_data(struct mechanism *mechanism, struct sd_request *request, struct str data)
{
    struct zookeeper *provider = (struct zookeeper *)mechanism;
    const struct str path = request->response.node_path;
    mechanism->received = true;
    if (path.n == 0) {
        on_synced(provider);
        return true;
    }

    const struct target_group *group = group_of_node(mechanism, path, data);
    if (group)
        mechanism_put_group(mechanism, group);
    else
        mechanism_drop_group(mechanism, path);
    map_remove(&provider->unconfirmed, path);
    return true;
}

static void on_session_failed(struct mechanism *mechanism, struct sd_request *request)
{
    struct zookeeper *provider = (struct zookeeper *)mechanism;
    counter_add_shared(&mechanism->env->stats->zookeeper_failures, 1);
    log_error("ZooKeeper session failed, keeping the known targets",
              LOG_ERR(&request->response.err), LOG_CSTR("discovery", mechanism->kind->name),
              LOG_STR("config", mechanism->consumer));
    sd_request_free(request);
    provider->session = NULL;
    forget_unconfirmed(provider);

    static const struct backoff backoff = { .first_ms = BACKOFF_MS_MIN,
                                            .max_ms = BACKOFF_MS_MAX,
                                            .factor = 2 };
    const int64_t delay_ms = backoff_delay_ms(&backoff, provider->retries, /*rng=*/NULL);
    provider->retries++;
    mechanism->wake =
        mono_add(mechanism->now, delay_ms + (int64_t)rng_below(&mechanism->rng, BACKOFF_MS_MIN));
}

static void stop(struct mechanism *mechanism)
{
    struct zookeeper *provider = (struct zookeeper *)mechanism;
    if (provider->session)
        mechanism_cancel_request(mechanism, provider->session);
    forget_unconfirmed(provider);
}

static const struct mechanism_type zookeeper_mechanism = {
    .size = sizeof(struct zookeeper),
    .start = start,
    .wake = open_session,
    .on_data = on_data,
    .on_response = on_session_failed,
    .stop = stop,
};

const struct discovery_kind serverset_kind = {
    PROVIDER_BIND(struct zookeeper_config, fields, "serverset_sd_configs", serverset_check),
    .name = "serverset",
    .mechanism = &zookeeper_mechanism,
};
const struct discovery_kind nerve_kind = {
    PROVIDER_BIND(struct zookeeper_config, fields, "nerve_sd_configs", nerve_check),
    .name = "nerve",
    .mechanism = &zookeeper_mechanism,
};
