/* serverset_sd and nerve_sd discover Finagle serverset members and Airbnb Nerve entries. Both are
 * JSON documents in the nodes of a ZooKeeper tree, and each node yields at most one target.
 *
 * The provider has one request open, which is a ZooKeeper session. When the session fails, the
 * targets are kept and a new one is started with backoff. Nodes that were deleted in between are
 * dropped once the new session has reported the whole tree. */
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

static bool check_as(const char *kind, const struct zookeeper_config *c, struct err *err)
{
    if (c->servers.n == 0)
        return err_set(err, ERR_INVALID, "%s SD config must contain at least one Zookeeper server",
                       kind);
    if (c->paths.n == 0)
        return err_set(err, ERR_INVALID, "%s SD config must contain at least one path", kind);
    for (size_t i = 0; i < c->paths.n; i++)
        if (!str_starts(c->paths.v[i], STR("/")))
            return err_set(err, ERR_INVALID, "%s SD config paths must begin with '/': %.*s", kind,
                           STR_ARG(c->paths.v[i]));
    return true;
}

static bool serverset_check(struct binding *b, void *config, struct err *err)
{
    (void)b;
    return check_as("serverset", config, err);
}

static bool nerve_check(struct binding *b, void *config, struct err *err)
{
    (void)b;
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
static bool put_nerve_labels(struct target_labels *t, struct str path, json_t *entry)
{
    bool valid = true;
    const struct endpoint e = read_endpoint(entry, &valid);

    label_put_address(t, e.host, e.port);
    label_put(t, "__meta_nerve_path", path);
    label_put(t, "__meta_nerve_endpoint_host", e.host);
    label_put_i64(t, "__meta_nerve_endpoint_port", e.port);
    label_put(t, "__meta_nerve_endpoint_name", js_text(member(entry, "name", JSON_STRING, &valid)));
    return valid;
}

static bool put_serverset_labels(struct target_labels *t, struct str path, json_t *entry)
{
    bool valid = true;
    struct endpoint e =
        read_endpoint(member(entry, "serviceEndpoint", JSON_OBJECT, &valid), &valid);

    label_put_address(t, e.host, e.port);
    label_put(t, "__meta_serverset_path", path);
    label_put(t, "__meta_serverset_endpoint_host", e.host);
    label_put_i64(t, "__meta_serverset_endpoint_port", e.port);
    label_put(t, "__meta_serverset_status", js_text(member(entry, "status", JSON_STRING, &valid)));
    label_put_i64(t, "__meta_serverset_shard",
                  json_integer_value(member(entry, "shard", JSON_INTEGER, &valid)));

    const char *name;
    json_t *value, *additional = member(entry, "additionalEndpoints", JSON_OBJECT, &valid);
    json_object_foreach (additional, name, value) {
        valid = valid && (json_is_object(value) || json_is_null(value));
        e = read_endpoint(value, &valid);
        label_put_key(t, "__meta_serverset_endpoint_host_", str_c(name), e.host);
        label_put_key(t, "__meta_serverset_endpoint_port_", str_c(name),
                      arena_printf(t->group->arena, "%lld", (long long)e.port));
    }
    return valid;
}

/* Returns the target group for a node, or NULL if its data does not describe a member. That is
 * normal for the inner nodes of a tree, so it is not logged. */
static const struct target_group *parse_node(const struct mechanism *m, struct str path,
                                             struct str data)
{
    struct arena arena;
    struct group_builder g;
    struct err ignored = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);
    group_builder_init(&g, &arena, path);

    struct target_labels *t = group_builder_add_target(&g);
    json_t *entry = js_parse(data, &ignored);
    bool valid =
        json_is_object(entry) && (m->kind == &nerve_kind ? put_nerve_labels(t, path, entry)
                                                         : put_serverset_labels(t, path, entry));
    const struct target_group *group = valid ? group_builder_finish(&g, &ignored) : NULL;

    json_decref(entry);
    arena_deinit(&arena);
    return group;
}

/* ---- Sessions ---- */

struct zookeeper {
    struct mechanism m;         /* Must be the first member. */
    struct sd_request *session; /* NULL during the backoff. */
    int64_t backoff_ms;

    /* The paths of the targets that the session has not reported yet. The arena holds the keys. */
    struct map unconfirmed;
    struct arena arena;
};

static void forget_unconfirmed(struct zookeeper *z)
{
    map_deinit(&z->unconfirmed);
    arena_deinit(&z->arena);
}

static void open_session(struct mechanism *m)
{
    struct zookeeper *z = (struct zookeeper *)m;
    const struct zookeeper_config *c = (const void *)m->config;

    const struct target_group *g;
    for (size_t i = 0; (g = map_next(&m->groups, &i)) != NULL;)
        map_put(&z->unconfirmed, arena_str(&z->arena, g->source), z);

    z->session = mechanism_request(m, SD_REQUEST_ZOOKEEPER, STR_EMPTY);
    z->session->streamed = true;
    z->session->timeout_ms = c->timeout_ms;
    z->session->zookeeper.servers = c->servers;
    z->session->zookeeper.paths = c->paths;
}

static void start(struct mechanism *m)
{
    struct zookeeper *z = (struct zookeeper *)m;
    arena_init(&z->arena, ARENA_NO_LIMIT);
    m->partial = true;
    open_session(m);
}

static void on_synced(struct zookeeper *z)
{
    for (size_t i = 0; map_next(&z->unconfirmed, &i) != NULL;)
        mechanism_drop_group(&z->m, map_key_at(&z->unconfirmed, i));
    forget_unconfirmed(z);

    z->backoff_ms = 0;
    z->m.partial = false;
}

static bool on_data(struct mechanism *m, struct sd_request *a, struct str data)
{
    struct zookeeper *z = (struct zookeeper *)m;
    const struct str path = a->response.node_path;
    m->received = true;
    if (path.n == 0) {
        on_synced(z);
        return true;
    }

    const struct target_group *g = parse_node(m, path, data);
    if (g)
        mechanism_put_group(m, g);
    else
        mechanism_drop_group(m, path);
    map_remove(&z->unconfirmed, path);
    return true;
}

static void on_session_failed(struct mechanism *m, struct sd_request *a)
{
    struct zookeeper *z = (struct zookeeper *)m;
    counter_add_shared(&m->env->stats->zookeeper_failures, 1);
    log_error("ZooKeeper session failed, keeping the known targets", LOG_ERR(&a->response.err),
              LOG_CSTR("discovery", m->kind->name), LOG_STR("config", m->consumer));
    sd_request_free(a);
    z->session = NULL;
    forget_unconfirmed(z);

    int64_t ms = z->backoff_ms ? 2 * z->backoff_ms : BACKOFF_MS_MIN;
    z->backoff_ms = ms < BACKOFF_MS_MAX ? ms : BACKOFF_MS_MAX;
    m->wake = mono_add(m->now, z->backoff_ms + (int64_t)rng_below(&m->rng, BACKOFF_MS_MIN));
}

static void stop(struct mechanism *m)
{
    struct zookeeper *z = (struct zookeeper *)m;
    if (z->session)
        mechanism_cancel_request(m, z->session);
    forget_unconfirmed(z);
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
    PROVIDER_BIND("zookeeper.plain", struct zookeeper_config, fields, "serverset_sd_configs",
                  serverset_check),
    .name = "serverset",
    .mechanism = &zookeeper_mechanism,
};
const struct discovery_kind nerve_kind = {
    PROVIDER_BIND("zookeeper.plain", struct zookeeper_config, fields, "nerve_sd_configs",
                  nerve_check),
    .name = "nerve",
    .mechanism = &zookeeper_mechanism,
};
