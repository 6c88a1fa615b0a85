/* Assembles the server from components and passes them to the runtime (runtime/runtime.h).
 *
 * The feature flags and the configuration are loaded first, because they select the components:
 *
 * 1. The listeners bind the HTTP ports. If only the Prometheus component runs, they start serving
 *    immediately, so that the progress of WAL replay is visible.
 * 2. The Alertmanager component restores its stores and binds the gossip port.
 * 3. The Prometheus component opens the TSDB. In combined mode a supervisor takes its place, and
 *    runs it in a child process (metrics_process.c) once alerting works.
 * 4. The self-monitor evaluates the built-in alerts, if they are enabled.
 * 5. The routes are enabled once the first configuration has been applied.
 *
 * Shutdown runs in the reverse order. It closes the listeners, stops the rules, waits up to
 * DRAIN_MS for notification attempts, leaves the cluster and writes the snapshots. */
#include "server/app.h"

#include "api/web/web_access.h"
#include "api/web/web_ui.h"
#include "base/crypto/aead.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/regex/regex.h"
#include "base/url/url.h"
#include "io/http_server/http_server.h"
#include "io/os/clock_io.h"
#include "io/os/fd_limit.h"
#include "io/os/fs_posix.h"
#include "io/os/systemd.h"
#include "model/duration.h"
#include "server/alertmanager/alertmanager.h"
#include "server/app_int.h"
#include "server/check.h"
#include "server/data_dirs.h"
#include "server/runtime/features.h"
#include "server/runtime/flag_list.h"
#include "server/sandbox.h"
#include "server/self_monitor.h"
#include "server/supervisor/supervisor.h"

#include <limits.h>
#include <stdio.h>
#include <unistd.h>

#define FAILURE_MESSAGE "tocsin exited with error"
#define LISTENERS_MAX   64

/* ---- versions ---- */

void app_version_block(struct buf *out, struct str name, const char *commit)
{
    buf_printf(out, "%.*s, version %s (branch: HEAD, revision: %s)\n", STR_ARG(name),
               TOCSIN_VERSION, commit);
    buf_printf(out, "  %-18s %s\n", "build user:", "");
    buf_printf(out, "  %-18s %s\n", "build date:", "");
    buf_printf(out, "  %-18s %s\n", "go version:", "none (C11, " __VERSION__ ")");
    buf_printf(out, "  %-18s %s\n", "platform:", "linux/" VERSION_ARCH);
    buf_printf(out, "  %-18s %s\n", "tags:",
               "alertmanager " VERSION_OF_ALERTMANAGER ", prometheus " VERSION_OF_PROMETHEUS);
    if (page_assets_count == 0)
        buf_printf(out, "  %-18s %s\n", "web UI:", "none (building them requires npm and esbuild)");
}

/* ---- configuration ---- */

static struct str join_paths(struct arena *arena, struct str_list paths)
{
    struct buf joined = { 0 };
    for (size_t i = 0; i < paths.n; i++)
        buf_printf(&joined, "%s%.*s", i ? "," : "", STR_ARG(paths.v[i]));
    return arena_str_take(arena, &joined);
}

static bool load_for_broker(void *arg, enum config_scope component, struct config **c,
                            struct err *err)
{
    return app_load_quietly(arg, fs_posix(), component, c, err);
}

static const struct config *running_config(void *arg)
{
    return reload_config(((struct app *)arg)->process.reload);
}

/* ---- components ---- */

/* Stops the server with an error because it cannot join the cluster. May be called on any thread.
 */
static void request_failure_exit(void *arg)
{
    runtime_fail(((struct app *)arg)->runtime);
}

static void forward_gossip_message(void *arg, struct str key, struct str bytes)
{
    struct app *a = arg;
    if (a->supervisor)
        supervisor_receive_gossip(a->supervisor, key, bytes);
}

static bool start_alertmanager(void *arg, struct err *err)
{
    struct app *a = arg;
    const size_t n = prometheus_gossip_keys.n;
    struct str *keys = arena_alloc_array(&a->arena, n + 1, sizeof *keys);
    for (size_t i = 0; i < n; i++)
        keys[i] = prometheus_gossip_keys.v[i];
    keys[n] = STR(SUPERVISOR_GOSSIP_KEY);

    const struct gossip_thread_options gossip = { .fatal = request_failure_exit,
                                                  .other_keys = { keys, n + 1 },
                                                  .other = forward_gossip_message,
                                                  .arg = a };
    return alertmanager_start(&a->process, &gossip, &a->alerts, err);
}

static void drain_alertmanager(void *arg)
{
    alertmanager_quiesce(((struct app *)arg)->alerts, DRAIN_MS);
}

static void stop_alertmanager(void *arg)
{
    alertmanager_stop(((struct app *)arg)->alerts);
}

static void free_alertmanager(void *arg)
{
    alertmanager_free(((struct app *)arg)->alerts);
}

bool app_start_prometheus(void *arg, struct err *err)
{
    struct app *a = arg;
    const struct prometheus_options options = { .process = &a->process,
                                                .config = a->first,
                                                .route_prefix = a->web.prefix,
                                                .started = a->api.backend.started,
                                                .replay = &a->replay };
    if (!prometheus_start(&options, &a->prometheus, err))
        return false;
    a->web.v1 = prometheus_api(a->prometheus);
    return true;
}

static void drain_prometheus(void *arg)
{
    prometheus_quiesce(((struct app *)arg)->prometheus, DRAIN_MS);
}

void app_stop_prometheus(void *arg)
{
    prometheus_stop(((struct app *)arg)->prometheus);
}

static void report_ready(void *arg)
{
    struct app *a = arg;
    if (runtime_is_quitting(a->runtime))
        return;

    atomic_store(&a->ready, true);
    if (a->has_prometheus) /* Scripts wait for this log message. */
        log_info("Server is ready to receive web requests.");
    (void)systemd_notify(STR("READY=1"));
}

static bool start_supervisor(void *arg, struct err *err)
{
    struct app *a = arg;
    const struct supervisor_options options = { .runtime = a->runtime,
                                                .process = &a->process,
                                                .alerts = a->alerts,
                                                .gossip_keys = prometheus_gossip_keys,
                                                .memory_stop_bytes = memory_threshold_bytes(
                                                    MEMORY_METRICS_PROCESS, a->memory_limit_bytes),
                                                .started = report_ready,
                                                .arg = a };
    if (!supervisor_start(&options, &a->supervisor, err))
        return false;

    a->web.metrics_process = supervisor_web(a->supervisor);
    a->web.v1 = &a->early_v1;
    a->api.fetch = a->web.metrics_process->fetch;
    a->api.fetch_arg = a->web.metrics_process->arg;
    return true;
}

static bool serve_supervisor(void *arg, struct err *err)
{
    (void)err;
    supervisor_serve(((struct app *)arg)->supervisor);
    return true;
}

static void drain_supervisor(void *arg)
{
    supervisor_drain(((struct app *)arg)->supervisor);
}

static void free_supervisor(void *arg)
{
    supervisor_free(((struct app *)arg)->supervisor);
}

static bool has_builtin_alerts(const struct app *a)
{
    const struct str choice = a->o->builtin_alerts;
    return str_eq(choice, STR("auto")) ? app_is_combined(a) : str_eq(choice, STR("on"));
}

static bool serve_monitor(void *arg, struct err *err)
{
    struct app *a = arg;
    const struct self_monitor_options options = { .runtime = a->runtime,
                                                  .process = &a->process,
                                                  .alerts = a->alerts,
                                                  .supervisor = a->supervisor,
                                                  .prometheus = a->prometheus };
    return self_monitor_start(&options, &a->monitor, err);
}

static void drain_monitor(void *arg)
{
    self_monitor_stop(((struct app *)arg)->monitor);
}

static void free_monitor(void *arg)
{
    self_monitor_free(((struct app *)arg)->monitor);
}

/* ---- HTTP ---- */

static void backend_request(void *arg, struct api_op *q)
{
    struct app *a = arg;
    if (q->type == API_RELOAD && a->supervisor)
        supervisor_request_reload(a->supervisor, q);
    else if (q->type == API_RELOAD)
        reload_request(a->process.reload, q);
    else
        alertmanager_submit(a->alerts, q);
}

static void send_test(void *arg, const struct notify_attempt *attempt, struct test_report *report)
{
    alertmanager_send_test(((struct app *)arg)->alerts, attempt, report);
}

static bool is_ready(void *arg, struct buf *why)
{
    struct app *a = arg;
    if (atomic_load(&a->ready))
        return !a->alerts || alertmanager_is_ready(a->alerts, why);
    if (app_is_combined(a) && !runtime_is_quitting(a->runtime))
        buf_c(why, "waiting for the metrics process to start");
    return false;
}

static void request_quit(void *arg)
{
    runtime_quit(((struct app *)arg)->runtime);
}

/* Selects the systemd sockets, the configured addresses or the default port of each component, and
 * returns their number. */
static size_t choose_listeners(struct app *a, struct http_listener *out)
{
    size_t n = 0;
    if (a->o->web_systemd_socket) {
        int first;
        size_t fds = systemd_listen_fds(&first);
        for (size_t i = 0; i < fds && n < LISTENERS_MAX; i++)
            out[n++] = (struct http_listener){ .fd = first + (int)i };
        return n;
    }
    for (size_t i = 0; i < a->o->web_listen_addresses.n && n < LISTENERS_MAX; i++)
        out[n++] = (struct http_listener){ .address = a->o->web_listen_addresses.v[i], .fd = -1 };
    if (n == 0 && a->has_alerts)
        out[n++] = (struct http_listener){ .address = STR(":9093"), .fd = -1 };
    if (a->o->web_listen_addresses.n == 0 && a->has_prometheus)
        out[n++] = (struct http_listener){ .address = STR(":9090"), .fd = -1 };
    return n;
}

static bool bind_listeners(struct app *a, struct err *err)
{
    struct http_listener listeners[LISTENERS_MAX];
    size_t n = a->listeners_count = choose_listeners(a, listeners);
    if (n == 0)
        return err_set(err, ERR_INVALID, "no socket activation file descriptors found");

    a->process.web = a->access = web_access_open(fs_posix(), a->o->web_config_file, err);
    if (!a->access)
        return false;
    if (web_access_has_roles(a->access) && a->o->web_user_header.n)
        log_warn("--web.user-header has no effect while roles are enabled",
                 LOG_STR("see", STR("access_control.proxy in the web configuration")));

    int64_t timeout_ns = a->o->web_timeout_ns > 0 ? a->o->web_timeout_ns : 0;
    struct buf shown = { 0 };
    go_duration_write(&shown, timeout_ns);
    const struct http_server_config config = {
        .listeners = listeners,
        .listeners_count = n,
        .limits = { .timeout_ms = timeout_ns ? (timeout_ns - 1) / 1000000 + 1 : 0,
                    .held_bytes_max = a->bodies_bytes_max,
                    .header_bytes_max = (size_t)a->o->web_max_header_bytes,
                    .buffers_bytes_max = a->buffers_bytes_max,
                    .connections_max = !a->has_alerts && a->o->web_max_connections > 0
                                           ? (unsigned)a->o->web_max_connections
                                           : 0 },
        .hooks = web_access_hooks(a->access),
        .handle = web_access_serve,
        .rejected = web_access_rejected,
        .arg = &a->web,
        .admit = web_access_admit,
        .timeout_text = arena_printf(&a->arena, "Exceeded configured timeout of %.*s.\n",
                                     STR_ARG(buf_view(&shown))),
    };

    buf_deinit(&shown);
    a->server = http_server_new(&config, err);
    if (!a->server)
        return false;

    struct str *bound = arena_alloc_array(&a->arena, n, sizeof *bound);
    for (size_t i = 0; i < n; i++)
        bound[i] = arena_str(&a->arena, http_server_address(a->server, i));
    a->process.listen_addresses = (struct str_list){ bound, n };
    return true;
}

static bool is_quote(char c)
{
    return c == '"' || c == '\'';
}

void app_set_route_prefix(struct app *a, struct str external_path)
{
    const struct str flag = a->o->web_route_prefix;
    a->web.prefix = web_prefix(&a->arena, flag.n ? flag : external_path);
}

/* Determines the external URL and the route prefix. */
static bool external_url(struct app *a, struct err *err)
{
    struct http_url u;
    struct str text = a->o->web_external_url;
    if (text.n == 0)
        text = arena_printf(&a->arena, "http://%.*s:%u/", STR_ARG(a->process.hostname),
                            (unsigned)http_server_port(a->server, 0));

    /* Stray quotes from a shell or a YAML file would otherwise be accepted as part of a path. */
    if (is_quote(text.p[0]) || is_quote(text.p[text.n - 1]))
        return err_set(
            err, ERR_INVALID,
            "failed to determine external URL: it must not begin or end with quotes: %.*s",
            STR_ARG(text));

    if (!http_url_parse(&a->arena, text, &u, err))
        return err_wrap(err, "failed to determine external URL");

    /* Links in notifications must be absolute. Prometheus alone also accepts a path such as
     * /prometheus. */
    if (a->has_alerts && !str_eq(u.scheme, STR("http")) && !str_eq(u.scheme, STR("https"))) {
        err_set(err, ERR_INVALID,
                "\"%.*s\": invalid \"%.*s\" scheme, only 'http' and 'https' are supported",
                STR_ARG(text), STR_ARG(u.scheme));
        return err_wrap(err, "failed to determine external URL");
    }

    struct str path = u.path;
    while (path.n && path.p[path.n - 1] == '/')
        path.n--;
    u.path = path.n && path.p[0] != '/' ? arena_printf(&a->arena, "/%.*s", STR_ARG(path)) : path;
    u.raw_path = STR_EMPTY;
    a->process.external_url = http_url_text(&a->arena, &u);
    if (u.host.n)
        a->web.origin = arena_printf(&a->arena, "%.*s://%.*s", STR_ARG(u.scheme), STR_ARG(u.host));

    app_set_route_prefix(a, u.path);
    return true;
}

/* Returns the limit on concurrent GET requests to the Alertmanager API.
 *
 * Alertmanager's default is the number of CPUs, and at least 8, because each request runs in a
 * goroutine. In tocsin, a request mostly waits for the alert thread and costs a few KiB. The
 * default is therefore higher, so that a burst that Alertmanager would serve is not rejected. */
static int get_request_limit(const struct options *o)
{
    enum { LEAST = 8, WAITING_PER_RUNNING = 16 };
    long cpus = sysconf(_SC_NPROCESSORS_ONLN);
    if (o->web_get_concurrency > 0)
        return o->web_get_concurrency < INT_MAX ? (int)o->web_get_concurrency : INT_MAX;
    return (int)(cpus > LEAST ? cpus : LEAST) * WAITING_PER_RUNNING;
}

static void register_metrics(struct app *a)
{
    struct metric_registry *r = a->process.registry;
    metric_stats_init(web_metrics, web_metrics_count, &a->web.stats);
    if (!a->link)
        metric_registry_add(r, &a->build_info, 1, &a->stats, NULL, NULL);
    gauge_set(&a->stats.build_info, 1);
    if (a->has_prometheus) {
        struct web_prometheus_stats *s = &a->web.prometheus_stats;
        metric_stats_init(web_prometheus_metrics, web_prometheus_metrics_count, s);
        metric_registry_add(r, web_prometheus_metrics, web_prometheus_metrics_count, s, NULL, NULL);
    }
    if (a->has_alerts) {
        metric_registry_add(r, web_metrics, web_metrics_count, &a->web.stats, NULL, NULL);
        metric_registry_add(r, api_metrics, api_metrics_count, &a->api.stats, NULL, NULL);
    }
}

void app_prepare_web(struct app *a)
{
    a->api.backend = (struct api_backend){
        .arg = a, .submit = backend_request, .config = running_config, .started = clock_wall()
    };
    a->api.mode = features_matcher_mode(&a->process.features);
    a->api.version = STR(VERSION_OF_ALERTMANAGER);
    a->api.revision = STR("tocsin-" TOCSIN_VERSION);
    a->api.ack_max_age_ms = a->o->ack_max_age_ms;
    a->api.route_labels = alertmanager_route_labels;
    a->api.send_test = send_test;
    a->api.flags = flag_list(&a->arena, &tocsin_command, a->o, sizeof *a->o, &a->api.flags_count);

    a->web.api = a->has_alerts ? &a->api : NULL;
    a->web.control = &a->api;
    a->web.get_limit = get_request_limit(a->o);
    a->early_v1 = (struct api_v1){ .route_groups = API_V1_GROUP_STATUS | API_V1_GROUP_SERVER_STATUS,
                                   .is_starting = true,
                                   .status.replay = &a->replay,
                                   .status.started = a->api.backend.started };
    a->web.early_v1 = &a->early_v1;
    a->web.registry = a->process.registry;
    a->web.lifecycle_open = a->has_alerts && !a->has_prometheus;
    a->web.lifecycle_enabled = a->o->web_enable_lifecycle;
    a->web.ready = is_ready;
    a->web.quit = request_quit;
    a->web.arg = a;
    a->web.version = STR(TOCSIN_VERSION);
    register_metrics(a);
}

/* ---- flag validation ---- */

static bool check_positive(const char *name, int64_t v, struct err *err)
{
    return v > 0 || err_set(err, ERR_INVALID, "%s must be greater than 0", name);
}

static bool check_prometheus_options(const struct options *o, struct err *err)
{
    const int64_t mb = 1 << 20, segment = o->tsdb_wal_segment_bytes;
    if (segment && (segment < 10 * mb || segment > 256 * mb))
        return err_set(err, ERR_INVALID,
                       "flag 'storage.%s.wal-segment-size' must be set between 10MB and 256MB",
                       o->agent ? "agent" : "tsdb");
    for (size_t i = 0; i < o->web_remote_write_messages.n; i++) {
        const struct str name = o->web_remote_write_messages.v[i];
        if (!str_eq(name, STR("prometheus.WriteRequest")) &&
            !str_eq(name, STR("io.prometheus.write.v2.Request")))
            return err_set(err, ERR_INVALID, "unknown type for remote write protobuf message %.*s",
                           STR_ARG(name));
    }
    return true;
}

static bool check_options(const struct options *o, const struct features *f, bool has_prometheus,
                          struct err *err)
{
    bool ok =
        check_positive("data retention", o->data_retention_ns, err) &&
        check_positive("data maintenance interval", o->data_maintenance_interval_ns, err) &&
        check_positive("--alerts.ack-max-age", o->ack_max_age_ms, err) &&
        check_positive("alerts GC interval", o->alerts_gc_interval_ns, err) &&
        check_positive("dispatch maintenance interval", o->dispatch_maintenance_interval_ns, err);
    if (ok && o->cluster_listen_address.n)
        ok = check_positive("cluster peer timeout", o->cluster_peer_timeout_ns, err) &&
             check_positive("--cluster.failover-timeout", o->cluster_failover_timeout_ns, err) &&
             check_positive("cluster peers resolve timeout", o->cluster_peers_resolve_timeout_ns,
                            err) &&
             check_positive("cluster gossip interval", o->cluster_gossip_interval_ns, err) &&
             check_positive("cluster push-pull interval", o->cluster_pushpull_interval_ns, err) &&
             check_positive("cluster TCP timeout", o->cluster_tcp_timeout_ns, err) &&
             check_positive("cluster probe timeout", o->cluster_probe_timeout_ns, err) &&
             check_positive("cluster probe interval", o->cluster_probe_interval_ns, err) &&
             check_positive("cluster reconnect interval", o->cluster_reconnect_interval_ns, err) &&
             check_positive("cluster reconnect timeout", o->cluster_reconnect_timeout_ns, err);
    if (ok && (has_prometheus || feature_on(f, FEATURE_AUTO_GOMEMLIMIT)) &&
        !(o->auto_gomemlimit_ratio > 0 && o->auto_gomemlimit_ratio <= 1))
        ok = err_set(err, ERR_INVALID,
                     "--auto-gomemlimit.ratio must be greater than 0 and less than or equal to 1.");
    if (ok && (o->web_max_header_bytes < 8 << 10 || o->web_max_header_bytes > 4 << 20))
        ok = err_set(err, ERR_INVALID, "--web.max-header-size must be between 8KiB and 4MiB");
    if (ok && (o->cluster_shard < 0 || o->cluster_shard > UINT16_MAX))
        ok = err_set(err, ERR_INVALID, "--cluster.shard must be between 0 and 65535");
    return ok && check_prometheus_options(o, err);
}

/* ---- startup and shutdown ---- */

static bool start_listening(struct app *a, struct err *err)
{
    if (!http_server_start(a->server, err))
        return false;
    for (size_t i = 0; i < a->listeners_count; i++) {
        struct str address = http_server_address(a->server, i);
        log_info("Listening on", LOG_STR("address", address));
        log_info(web_access_tls(a->access) ? "TLS is enabled." : "TLS is disabled.",
                 LOG_BOOL("http2", false), LOG_STR("address", address));
    }
    return true;
}

static bool start_listeners(void *arg, struct err *err)
{
    struct app *a = arg;
    app_prepare_web(a);
    return bind_listeners(a, err) && external_url(a, err) &&
           (a->has_alerts || start_listening(a, err));
}

void app_free_listeners(void *arg)
{
    struct app *a = arg;
    http_server_free(a->server);
    web_access_close(a->access);
    metric_stats_deinit(web_metrics, web_metrics_count, &a->web.stats);
    if (a->has_prometheus)
        metric_stats_deinit(web_prometheus_metrics, web_prometheus_metrics_count,
                            &a->web.prometheus_stats);
}

static bool open_routes(void *arg, struct err *err)
{
    struct app *a = arg;
    if ((a->has_alerts && !start_listening(a, err)) || !fd_limit_check_spare(err))
        return false;

    web_open(&a->web);
    a->routes_open = true;
    if (!a->supervisor)
        report_ready(a);
    return true;
}

/* Ends all HTTP requests, which must precede the shutdown of the components that handle them. */
void app_close_routes(void *arg)
{
    struct app *a = arg;
    atomic_store(&a->ready, false);
    if (!a->routes_open)
        web_close(&a->web);
    if (a->server)
        (void)http_server_stop(a->server, DRAIN_MS);
}

static uint64_t usable_limit_bytes(const struct app *a)
{
    return a->memory_limit_bytes > MEMORY_LIMIT_BYTES_MIN ? a->memory_limit_bytes
                                                          : MEMORY_LIMIT_BYTES_MIN;
}

void app_create_runtime(struct app *a, const struct runtime_options *options)
{
    a->runtime = runtime_new(options);
    a->process.loop = runtime_loop(a->runtime);
    a->process.registry = runtime_registry(a->runtime);
    a->process.reload = runtime_reload(a->runtime);

    memory_budget_open(&a->memory, usable_limit_bytes(a));
    a->process.memory = a->memory.policy;
    if (!a->parent_fds)
        memory_budget_register(&a->memory, a->process.registry);
}

int app_run_components(struct app *a, const struct component *components, size_t count,
                       struct config *c)
{
    struct runtime_mode mode = { .components = components,
                                 .components_count = count,
                                 .config = c,
                                 .sandbox = a->o->sandbox,
                                 .failure_message = a->parent_fds
                                                        ? "The metrics process failed to start"
                                                        : FAILURE_MESSAGE };
    if (mode.sandbox)
        mode.writable_dirs = server_sandbox_dirs(&a->arena, a->o, a->has_alerts);
    server_sandbox_warn_of_writable_config(a->o, mode.writable_dirs);

    int code = runtime_run(a->runtime, &mode);
    runtime_free(a->runtime);
    memory_budget_close(&a->memory);
    return code;
}

/* Runs the components that the configuration selects, and takes over the reference to c. */
static int run(struct app *a, struct config *c)
{
    struct component components[6];
    size_t n = 0;
    components[n++] = (struct component){ a, app_start_reloads, .free = app_free_reloads };
    components[n++] = (struct component){ a, start_listeners, .free = app_free_listeners };
    if (a->has_alerts)
        components[n++] =
            (struct component){ a, start_alertmanager, .drain = drain_alertmanager,
                                .stop = stop_alertmanager, .free = free_alertmanager };
    if (app_is_combined(a))
        components[n++] = (struct component){ a, start_supervisor, serve_supervisor,
                                              .drain = drain_supervisor, .free = free_supervisor };
    else if (a->has_prometheus)
        components[n++] = (struct component){ a, app_start_prometheus, .drain = drain_prometheus,
                                              .stop = app_stop_prometheus };
    if (has_builtin_alerts(a))
        components[n++] = (struct component){ a, .serve = serve_monitor, .drain = drain_monitor,
                                              .free = free_monitor };
    components[n++] = (struct component){ a, .serve = open_routes, .drain = app_close_routes };

    app_create_runtime(
        a, &(struct runtime_options){
               .reload = { .load = app_load_for_reload, .arg = a, .path = a->config_names } });
    a->first = c;
    return app_run_components(a, components, n, c);
}

/* Derives the sizes of the queues and buffers of the main process from the memory limit. */
static void set_alerts_budget(struct app *a)
{
    const uint64_t limit_bytes = usable_limit_bytes(a);
    const uint64_t combined_bytes_max = 1 << 30;
    uint64_t alerts_bytes = limit_bytes / 20 * 9;
    if (a->has_prometheus)
        alerts_bytes = limit_bytes / 8 < combined_bytes_max ? limit_bytes / 8 : combined_bytes_max;
    a->api.alerts_bytes_max = a->process.alerts_bytes_max = alerts_bytes;

    /* A body of alerts is copied into the journal and into a broadcast before it is freed. */
    a->bodies_bytes_max = limit_bytes / 8;
    a->buffers_bytes_max = limit_bytes / 5;
    a->process.silences_bytes_max = limit_bytes / 4;
}

/* Applies the flags that loading the configuration depends on. */
static bool apply_early_flags(struct app *a, struct err *err)
{
    if (!features_parse(&a->process.features, a->o->enable_features, err))
        return err_wrap(err, "error parsing the feature flag list");
    features_log(&a->process.features);

    if (!proxy_auth_init(&a->web.login, a->o->web_user_header, a->o->web_user_header_from, err))
        return false;

    if (a->o->expression_max_bytes < 64 << 10 || a->o->expression_max_bytes > 32 << 20)
        return err_set(err, ERR_INVALID, "--expression.max-size must be between 64KiB and 32MiB");
    regex_set_text_limit((size_t)a->o->expression_max_bytes);
    return true;
}

static bool load_first(struct app *a, enum config_scope component, struct config **c,
                       struct err *err)
{
    return app_load(a, file_snapshot_fs(a->files), component, c, err) ||
           err_wrap(err, "error loading configuration file");
}

/* Chooses the data directories and checks the flags against the first configuration. */
static bool check_setup(struct app *a, const struct config *loaded, struct err *err)
{
    data_dirs_choose(&a->options, loaded, fs_posix());
    return check_options(a->o, &a->process.features, a->has_prometheus, err) &&
           (features_check_names(&a->process.features, a->has_prometheus, err) ||
            err_wrap(err, "error parsing the feature flag list")) &&
           check_flags(loaded, a->o, err);
}

/* Implements --config.check. Each component is checked as its process would load it. */
static bool check_components(struct app *a, struct err *err)
{
    struct config *c = NULL;
    struct err own = { 0 }, metrics = { 0 };
    bool own_ok = load_first(a, app_own_component(a), &c, &own);
    if (own_ok &&
        (!check_setup(a, c, err) || (a->o->web_external_url.n && !external_url(a, err)))) {
        config_release(c);
        return false;
    }
    own_ok = own_ok && check_and_print_config(c, a->o, &a->process.features, &own);
    config_release(c);
    if (!app_is_combined(a))
        return own_ok || err_copy(err, &own);

    c = NULL;
    const bool metrics_ok = load_first(a, CONFIG_PROMETHEUS, &c, &metrics) &&
                            check_and_print_config(c, a->o, &a->process.features, &metrics);
    config_release(c);

    if (!own_ok)
        load_error_add(err, CONFIG_ALERTMANAGER, err_text(&own));
    if (!metrics_ok)
        load_error_add(err, CONFIG_PROMETHEUS, err_text(&metrics));
    return own_ok && metrics_ok;
}

/* Performs the startup work that must precede the runtime. */
static bool prepare(struct app *a, const struct config *c, struct err *err)
{
    log_info("Starting tocsin", LOG_CSTR("version", TOCSIN_VERSION),
             LOG_CSTR("components", !a->has_prometheus ? "alertmanager"
                                    : a->has_alerts    ? "alertmanager,prometheus"
                                                       : "prometheus"));
    data_dirs_log(a->o, c);

    const struct memory_limit limit =
        memory_limit_find(a->process.fs, a->o->memory_limit_bytes, memory_physical_bytes());
    a->memory_limit_bytes = limit.bytes;
    log_info("Using memory limit", LOG_INT("limit_bytes", limit.bytes),
             LOG_CSTR("source", limit.source));
    if (a->has_alerts)
        set_alerts_budget(a);

    const struct server_broker_options broker = {
        .load = a->o->sandbox ? load_for_broker : NULL,
        .child_main = app_is_combined(a) ? metrics_process_main : NULL,
        .arg = a,
    };
    if ((broker.load || broker.child_main) && !server_broker_start(c, &broker, err))
        return false;

    /* Alerts move between threads, so with separate heaps a burst would grow each of them. The
     * broker already exists, so the metrics process does not inherit the setting. */
    if (a->has_alerts)
        mem_share_heaps();
    return true;
}

int app_run(const struct options *options, const char *commit)
{
    struct app *a = MEM_NEW(struct app);
    char host[256] = "";
    a->options = *options;
    a->o = &a->options;
    arena_init(&a->arena, ARENA_NO_LIMIT);
    a->config_names = join_paths(&a->arena, options->config_files);

    a->build_info =
        (struct metric_desc)METRIC(GAUGE, struct app_stats, build_info, "tocsin_build_info",
                                   "Always 1. The labels identify this build of tocsin.");
    a->build_info.labels =
        arena_printf(&a->arena, "compiler=gcc,revision=%s,version=" TOCSIN_VERSION, commit).p;

    a->process = (struct process){ .options = a->o, .fs = fs_posix() };
    a->files = file_snapshot_new(fs_posix());
    a->process.hostname = gethostname(host, sizeof host - 1) == 0
                              ? arena_str(&a->arena, str_c(host))
                              : STR("localhost");

    crypto_init();
    crypto_random(&a->process.seed, sizeof a->process.seed);

    struct config *c = NULL;
    struct err err = { 0 };
    bool ok = apply_early_flags(a, &err);
    app_find_components(a);
    if (ok && options->config_check)
        ok = check_components(a, &err);
    else if (ok)
        ok = load_first(a, app_own_component(a), &c, &err) && check_setup(a, c, &err) &&
             prepare(a, c, &err);

    int code = ok ? 0 : 1;
    if (!ok)
        log_error(FAILURE_MESSAGE, LOG_ERR(&err));
    if (!ok || options->config_check)
        config_release(c);
    else if ((code = run(a, c)) == 0)
        log_info("Received shutdown signal, exiting gracefully...");

    server_broker_stop();
    file_snapshot_free(a->files);
    arena_deinit(&a->arena);
    mem_free(a);
    return code;
}
