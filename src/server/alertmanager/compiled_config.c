/* Converts the parsed configuration into the structures that the dispatcher and the notifiers use.
 * The configuration is already validated, so the main causes of failure are template files and
 * files that receivers read at load time. */
#include "server/alertmanager/compiled_config.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/version.h"
#include "config/delivery_hash.h"
#include "config/template_files.h"
#include "dispatch/notify/default_templates.h"
#include "io/net/tls.h"
#include "io/os/env.h"
#include "io/os/fs_posix.h"
#include "io/os/zones.h"

#define SECRET_FILE_BYTES_MAX (1024 * 1024)

static void destroy(void *context)
{
    struct compiled_config *g = context;
    route_tree_release(g->routes);
    template_set_release(g->templates);
    config_release(g->config);
    arena_deinit(&g->arena);
    mem_free(g);
}

static bool read_secret(struct str path, struct buf *out, struct err *err)
{
    return fs_read_file(fs_posix(), path, SECRET_FILE_BYTES_MAX, out, err);
}

/* Also computes the delivery hash, which must cover exactly the texts that were parsed. */
static bool parse_templates(struct compiled_config *g, struct fs *fs, struct err *err)
{
    bool ok = true;
    struct hash_stream *hash = hash_sha256_start();
    delivery_hash_add_config(hash, g->config->root);

    g->templates = default_templates_new();
    for (size_t i = 0; ok && i < g->config->templates.n; i++)
        ok = template_files_parse_hashed(g->templates, fs, g->config->templates.v[i], hash, err);

    g->dispatch.delivery_hash = delivery_hash_end(hash);
    return ok || err_wrap(err, "failed to parse templates");
}

static void build_receiver(struct compiled_config *g, const struct config_receiver *from,
                           struct notify_receiver *to)
{
    size_t total = 0;
    for (size_t k = 0; k < RECEIVER_KINDS; k++)
        total += from->kinds[k].n;
    struct notify_integration *v = arena_alloc_array(&g->arena, total, sizeof *v);

    size_t n = 0;
    for (size_t k = 0; k < RECEIVER_KINDS; k++)
        for (size_t i = 0; i < from->kinds[k].n; i++) {
            const void *config = config_receiver_integration(from, (enum receiver_kind)k, i);
            const struct receiver_common *common = config;
            v[n++] = (struct notify_integration){ .type = receiver_types[k],
                                                  .config = config,
                                                  .name = receiver_types[k]->name,
                                                  .idx = u32_from_size(i),
                                                  .send_resolved = common->send_resolved,
                                                  .alerts_max =
                                                      receiver_types[k]->alerts_max
                                                          ? receiver_types[k]->alerts_max(config)
                                                          : 0 };
        }
    *to =
        (struct notify_receiver){ .name = from->name, .v = v, .n = n, .fallback = from->fallback };
}

/* Builds the receivers that a route refers to. */
static void build_receivers(struct compiled_config *g, struct str external_url)
{
    const struct config *c = g->config;
    struct notify_receiver *v = arena_alloc_array(&g->arena, c->receivers_count, sizeof *v);
    for (size_t i = 0; i < c->receivers_count; i++)
        if (c->receivers[i].used)
            build_receiver(g, &c->receivers[i], &v[g->receivers.n++]);
    g->receivers.v = v;
    g->receivers.external_url = arena_str(&g->arena, external_url);
}

/* Checks an integration's TLS configuration and loads the files that it reads once. *checked is the
 * last HTTP configuration that was checked, which saves work because most integrations share the
 * global one. */
static bool load_receiver(struct compiled_config *g, size_t kind, void *config,
                          const struct http_client_config **checked, struct err *err)
{
    const struct receiver_common *common = config;
    if (common->http_config && common->http_config != *checked &&
        !tls_check_client_config(common->http_config, fs_posix(), err))
        return err_wrap(err, "line %u", common->line);
    if (common->http_config)
        *checked = common->http_config;
    return !receiver_types[kind]->load ||
           receiver_types[kind]->load(config, &g->env, &g->arena, err);
}

static bool load_receivers(struct compiled_config *g, struct err *err)
{
    const struct http_client_config *checked = NULL;
    bool ok = true;
    for (size_t i = 0; ok && i < g->config->receivers_count; i++) {
        struct config_receiver *r = &g->config->receivers[i];
        for (size_t k = 0; ok && r->used && k < RECEIVER_KINDS; k++) {
            char *at = r->kinds[k].v;
            for (size_t n = 0; ok && n < r->kinds[k].n; n++)
                ok = load_receiver(g, k, at + n * receiver_types[k]->bind.size, &checked, err);
        }
    }
    return ok;
}

static bool build_routes(struct compiled_config *g, struct err *err)
{
    const struct config *c = g->config;
    size_t count = c->time_intervals_count + c->mute_time_intervals_count, n = 0;
    struct notify_window *windows = arena_alloc_array(&g->arena, count, sizeof *windows);
    for (size_t i = 0; i < c->mute_time_intervals_count; i++, n++)
        windows[n] = (struct notify_window){ c->mute_time_intervals[i].name,
                                             c->mute_time_intervals[i].compiled,
                                             c->mute_time_intervals[i].intervals_count };
    for (size_t i = 0; i < c->time_intervals_count; i++, n++)
        windows[n] =
            (struct notify_window){ c->time_intervals[i].name, c->time_intervals[i].compiled,
                                    c->time_intervals[i].intervals_count };

    const struct route_env env = { g->receivers.v, g->receivers.n, windows, n };
    g->routes = route_tree_new(c->route, &env, err);
    return g->routes != NULL;
}

static void build_rules(struct compiled_config *g)
{
    const struct config *c = g->config;
    struct inhibit_rule *v = arena_alloc_array(&g->arena, c->inhibit_rules_count, sizeof *v);
    for (size_t i = 0; i < c->inhibit_rules_count; i++)
        v[i] = inhibit_rule_of(&c->inhibit_rules[i]);
    g->dispatch.rules = v;
    g->dispatch.rules_count = c->inhibit_rules_count;
}

struct compiled_config *compiled_config_new(struct config *config,
                                            const struct compiled_config_options *options,
                                            struct err *err)
{
    struct compiled_config *g = MEM_NEW(struct compiled_config);
    arena_init(&g->arena, ARENA_NO_LIMIT);
    g->config = config;
    atomic_init(&g->receivers.refs, 1);
    g->receivers.context = g;
    g->receivers.free = destroy;

    bool ok = options->routing_only || parse_templates(g, options->fs, err);
    if (ok) {
        build_receivers(g, options->external_url);
        build_rules(g);
        g->env = (struct receiver_env){ .templates = g->templates,
                                        .hostname = arena_str(&g->arena, options->hostname),
                                        .user_agent = STR("Alertmanager/" VERSION_OF_ALERTMANAGER),
                                        .read_file = read_secret,
                                        .environment = env_get,
                                        .zone = zones_hook };
        ok = build_routes(g, err) && (options->routing_only || load_receivers(g, err));
    }
    if (!ok) {
        compiled_config_release(g);
        return NULL;
    }

    g->dispatch.routes = g->routes;
    g->dispatch.receivers = &g->receivers;
    g->dispatch.resolve_timeout_ms = config->global.resolve_timeout_ms;
    g->dispatch.heartbeats = config->heartbeats;
    g->dispatch.heartbeats_count = config->heartbeats_count;
    g->dispatch.hash = (uint64_t)config->hash;
    return g;
}

void compiled_config_release(struct compiled_config *g)
{
    if (g)
        notify_receivers_release(&g->receivers);
}

struct compiled_config *compiled_config_of(struct notify_receivers *r)
{
    return r->context;
}

bool compiled_config_check_without_secret(const struct config *c, struct err *err)
{
    if (c->heartbeats_count == 0)
        return true;

    struct str path = STR_EMPTY;
    for (size_t i = 0; i < c->sources_count; i++)
        if (yaml_get(c->sources[i].doc.root, STR("heartbeats")))
            path = c->sources[i].path;
    return err_set(
        err, ERR_INVALID,
        "%.*s:%u: heartbeats cannot be replicated without a gossip secret while the HTTP port "
        "requires authentication or --cluster.require-secret is set; set "
        "--cluster.secret-key-file, or disable clustering with --cluster.listen-address=\"\"",
        STR_ARG(path), c->heartbeats[0].line);
}

void compiled_config_log_warnings(const struct compiled_config *g)
{
    for (size_t i = 0; i < g->config->receivers_count; i++)
        if (!g->config->receivers[i].used)
            log_info("Receiver is unused because no route names it",
                     LOG_STR("component", STR("configuration")),
                     LOG_STR("receiver", g->config->receivers[i].name));

    for (size_t i = 0; i < route_tree_count(g->routes); i++) {
        const struct route *r = route_tree_at(g->routes, i);
        if (r->repeat_interval_ms < r->group_interval_ms)
            log_warn("This route repeats notifications later than repeat_interval, because its "
                     "groups are flushed only "
                     "once per group_interval.",
                     LOG_STR("component", STR("configuration")),
                     LOG_DUR("repeat_interval", r->repeat_interval_ms),
                     LOG_DUR("group_interval", r->group_interval_ms), LOG_STR("route", r->key));
    }
}
