/* Assembles the server from components and passes them to the runtime (runtime/runtime.h).
 *
 * The feature flags and the configuration are loaded first, because they select the components:
 *
 * 1. The listeners bind the HTTP ports. If only the Prometheus component runs, they start serving
 *    immediately, so that the progress of WAL replay is visible.
 * 2. The Alertmanager component restores its stores and binds the gossip port.
 * 3. The Prometheus component opens the TSDB. In combined mode a supervisor takes its place, and
 *    runs it in a child process (metrics_process.c) once alerting works. A long WAL replay or a
 *    crash there then cannot stop notifications.
 * 4. The self-monitor evaluates the built-in alerts, if they are enabled.
 * 5. The routes are enabled once the first configuration has been applied. An earlier request would
 *    find no routing tree.
 *
 * Shutdown runs in the reverse order. It closes the listeners, stops the rules, waits
 * for notification attempts, leaves the cluster and writes the snapshots. In another
 * order, an alert or the log entry of a last notification could miss the peers and the snapshots,
 * and be lost or sent again. */
#include "server/app.h"

#include "api/access/web_access.h"
#include "api/web/own_hosts.h"
#include "api/web/web_exchange.h"
#include "api/web/web_ui.h"
#include "base/crypto/aead.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/regex/regex.h"
#include "base/url/url.h"
#include "config/alertmanager/lint.h"
#include "io/http_server/http_server.h"
#include "io/os/clock_io.h"
#include "io/os/env.h"
#include "io/os/fd_limit.h"
#include "io/os/fs_posix.h"
#include "io/os/systemd.h"
#include "io/os/zones.h"
#include "model/duration.h"
#include "server/alertmanager/alertmanager.h"
#include "server/app_int.h"
#include "server/check.h"
#include "server/child/child.h"
#include "server/data_dirs.h"
#include "server/runtime/features.h"
#include "server/runtime/flag_list.h"
#include "server/runtime/gossip_options.h"
#include "server/sandbox.h"
#include "server/self_monitor.h"
#include "server/shadow_mode.h"
#include "server/supervisor/supervisor.h"

#include <limits.h>
#include <stdio.h>
#include <unistd.h>

#define FAILURE_MESSAGE  "tocsin exited with error"
#define LISTENERS_MAX    64
#define CHECK_STARTUP_MS 250
#define RETRY_FILES_MS   10000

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

static bool load_for_broker(void *arg, enum config_scope component, struct config **config,
                            struct err *err)
{
    /* A pipe can be read only once, so the files from the start are the fallback. */
    const struct app *app = arg;
    return app_load_quietly(app, fs_posix(), component, config, err) ||
           app_load_quietly(app, file_snapshot_fs(app->files), component, config, err);
}

static struct str_list data_dirs_for_broker(void *arg, struct arena *arena, bool is_child)
{
    const struct app *app = arg;
    return server_sandbox_dirs(arena, &app->options, app->has_alerts && !is_child);
}

static const struct config *running_config(void *arg)
{
    return reload_config(((struct app *)arg)->process.reload);
}

/* ---- components ---- */

/* Stops the server with an error because it cannot join the cluster or start a sender. May be
 * called on any thread. */
static void request_failure_exit(void *arg)
{
    runtime_fail(((struct app *)arg)->runtime);
}

static void forward_gossip_message(void *arg, struct str key, struct str bytes)
{
    struct app *app = arg;
    if (app->supervisor)
        supervisor_receive_gossip(app->supervisor, key, bytes);
}

static void add_sender_metrics(void *arg, struct buf *exposition)
{
    sender_pool_add_metrics(alertmanager_senders(((struct app *)arg)->alerts), exposition);
}

static bool start_alertmanager(void *arg, struct err *err)
{
    struct app *app = arg;

    /* Gossip under the keys of the metrics process and of the supervisor bypasses the alert thread
     * and goes to the supervisor. */
    const size_t n = prometheus_gossip_keys.n;
    struct str *keys = arena_alloc_array(&app->arena, n + 1, sizeof *keys);
    for (size_t i = 0; i < n; i++)
        keys[i] = prometheus_gossip_keys.v[i];
    keys[n] = STR(SUPERVISOR_GOSSIP_KEY);

    const struct gossip_thread_options gossip = { .fatal = request_failure_exit,
                                                  .other_keys = { keys, n + 1 },
                                                  .other = forward_gossip_message,
                                                  .arg = app };
    app->web.add_sender_metrics = add_sender_metrics;
    return alertmanager_start(&app->process, app->files, &gossip, &app->alerts, err);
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
    struct app *app = arg;
    const struct prometheus_options options = { .process = &app->process,
                                                .is_ready = &app->ready,
                                                .config = app->first_config,
                                                .route_prefix = app->web.prefix,
                                                .started = app->api.backend.started,
                                                .replay = &app->replay };
    if (!prometheus_start(&options, &app->prometheus, err))
        return false;
    app->web.v1 = prometheus_api(app->prometheus);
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

/* A rollback may restore the files of a replica without its rules, and not restart it. */
static void retry_files(struct app *app, enum startup_wait before, enum startup_wait wait)
{
    const mono_ms now = loop_now(app->process.loop);
    if (!policy_startup_lacks_rules(before)) {
        app->startup.retry_at = mono_add(now, RETRY_FILES_MS);
    } else if (policy_startup_lacks_rules(wait) && !mono_before(now, app->startup.retry_at)) {
        app->startup.retry_at = mono_add(now, RETRY_FILES_MS);
        app_retry_load(app);
    }
}

/* Sets the line that `systemctl status` shows, because `systemctl start` prints nothing. */
static void set_systemd_status(struct app *app, enum startup_wait wait)
{
    struct buf message = { 0 };
    app->startup.has_status = wait != STARTUP_COMPLETE;
    buf_printf(&message, "STATUS=%s%s", app->startup.has_status ? "Not ready: " : "",
               policy_startup_wait_text(wait));
    (void)systemd_notify(buf_view(&message));
    buf_deinit(&message);
}

/* Records why the server is not ready yet, or makes it ready. */
static void report_startup(void *arg, enum startup_wait wait)
{
    struct app *app = arg;
    if (runtime_is_quitting(app->runtime))
        return;

    const enum startup_wait before = atomic_exchange(&app->startup.wait, wait);
    retry_files(app, before, wait);
    if (app->startup.has_status ? wait != before : wait != STARTUP_COMPLETE)
        set_systemd_status(app, wait);
    if (wait == before)
        return;
    if (wait != STARTUP_COMPLETE) {
        log_info("The server is not ready, so that a rollout waits",
                 LOG_CSTR("reason", policy_startup_wait_text(wait)));
        return;
    }

    atomic_store(&app->ready, true);
    if (app->has_prometheus) /* Scripts wait for this log message. */
        log_info("Server is ready to receive web requests.");
    (void)systemd_notify(STR("READY=1"));
}

/* Decides when a server without alerting is ready. */
static void check_prometheus_startup(void *arg)
{
    struct app *app = arg;
    struct startup_state state = prometheus_startup_state(app->prometheus);
    state.waited_ms = clock_mono().ms - app->startup.serving_since.ms;
    const enum startup_wait wait = policy_startup_wait(&state);
    report_startup(app, wait);
    if (wait != STARTUP_COMPLETE)
        loop_timer_in(app->process.loop, &app->startup.timer, CHECK_STARTUP_MS);
}

static bool start_supervisor(void *arg, struct err *err)
{
    struct app *app = arg;
    const struct supervisor_options options = { .runtime = app->runtime,
                                                .process = &app->process,
                                                .alerts = app->alerts,
                                                .gossip_keys = prometheus_gossip_keys,
                                                .memory_limit_bytes = &app->memory_limit_bytes,
                                                .report_startup = report_startup,
                                                .arg = app };
    if (!supervisor_start(&options, &app->supervisor, err))
        return false;

    app->web.metrics_process = supervisor_web(app->supervisor);

    /* Requests for /api/v1 are forwarded. early_v1 responds only to those that cannot be. */
    app->web.v1 = &app->early_v1;
    app->api.fetch = app->web.metrics_process->fetch;
    app->api.fetch_arg = app->web.metrics_process->arg;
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

static bool has_builtin_alerts(const struct app *app)
{
    const struct str choice = app->options.alerting.builtin_alerts;
    if (!str_eq(choice, STR("auto")))
        return str_eq(choice, STR("on"));

    /* These setups keep running after a fault that no upstream alerting rule would report. */
    return app_is_combined(app) || app->options.config_extensions_file.n > 0 ||
           app->options.web.access_file.n > 0;
}

static bool serve_monitor(void *arg, struct err *err)
{
    struct app *app = arg;

    /* What can lose silences, alerts or pages is reported unless built-in alerts are off. */
    const bool reports_all = has_builtin_alerts(app);
    const bool reports_losses =
        app->alerts && !str_eq(app->options.alerting.builtin_alerts, STR("off"));
    if (!reports_all && !reports_losses)
        return true;

    const struct self_monitor_options options = { .runtime = app->runtime,
                                                  .process = &app->process,
                                                  .alerts = app->alerts,
                                                  .posts_rejected = &app->api.stats.posts_rejected,
                                                  .supervisor = app->supervisor,
                                                  .prometheus = app->prometheus,
                                                  .reports_only_losses = !reports_all };
    return self_monitor_start(&options, &app->monitor, err);
}

static void drain_monitor(void *arg)
{
    self_monitor_stop(((struct app *)arg)->monitor);
}

static void free_monitor(void *arg)
{
    self_monitor_free(((struct app *)arg)->monitor);
}

static void trim_heap(void *arg)
{
    (void)arg;
    mem_trim();
}

static bool begin_trimming(void *arg, struct err *err)
{
    enum { TRIM_INTERVAL_MS = 5000 };
    struct app *app = arg;
    (void)err;
    app->trim_timer = (struct loop_timer){ .fire = trim_heap };
    loop_timer_every(app->process.loop, &app->trim_timer, TRIM_INTERVAL_MS);
    return true;
}

static void end_trimming(void *arg)
{
    struct app *app = arg;
    loop_timer_stop(app->process.loop, &app->trim_timer);
}

/* ---- HTTP ---- */

static void backend_request(void *arg, struct api_op *op)
{
    struct app *app = arg;
    if (op->type == API_RELOAD && app->supervisor)
        supervisor_request_reload(app->supervisor, op);
    else if (op->type == API_RELOAD)
        reload_request(app->process.reload, op);
    else
        alertmanager_submit(app->alerts, op);
}

static void send_test(void *arg, const struct notify_attempt *attempt, struct test_report *report)
{
    alertmanager_send_test(((struct app *)arg)->alerts, attempt, report);
}

static void write_shadow_report(void *arg, wall_ms since, struct json_writer *writer)
{
    alertmanager_write_shadow_report(((struct app *)arg)->alerts, since, writer);
}

static bool is_ready(void *arg, struct buf *why)
{
    struct app *app = arg;
    if (atomic_load(&app->ready))
        return !app->alerts || alertmanager_is_ready(app->alerts, why);

    /* During WAL replay, a server without alerting responds as Prometheus does. */
    const bool has_reason = app_is_combined(app) || app->startup.wait == STARTUP_COPYING;
    if (has_reason && !runtime_is_quitting(app->runtime))
        buf_c(why, policy_startup_wait_text(app->startup.wait));
    return false;
}

static void request_quit(void *arg)
{
    runtime_quit(((struct app *)arg)->runtime);
}

/* Selects the systemd sockets, the configured addresses or the default port of each component, and
 * returns their number. */
static size_t choose_listeners(struct app *app, struct http_listener *out)
{
    size_t n = 0;
    if (app->options.web.systemd_socket) {
        int first;
        size_t fds = systemd_listen_fds(&first);
        for (size_t i = 0; i < fds && n < LISTENERS_MAX; i++)
            out[n++] = (struct http_listener){ .fd = first + (int)i };
        return n;
    }
    for (size_t i = 0; i < app->options.web.listen_addresses.n && n < LISTENERS_MAX; i++)
        out[n++] =
            (struct http_listener){ .address = app->options.web.listen_addresses.v[i], .fd = -1 };
    if (n == 0 && app->has_alerts)
        out[n++] = (struct http_listener){ .address = STR(":9093"), .fd = -1 };
    if (app->options.web.listen_addresses.n == 0 && app->has_prometheus)
        out[n++] = (struct http_listener){ .address = STR(":9090"), .fd = -1 };
    return n;
}

/* Readers and receivers see this text. It omits the error, which can quote credentials. */
static void report_access_file(void *arg, bool is_valid)
{
    const struct app *app = arg;
    struct err err = { 0 };
    err_set(&err, ERR_INVALID,
            "%.*s is invalid or missing, so its last valid version applies; the log has the error",
            STR_ARG(app->options.web.access_file));
    load_status_set(app->process.load_status, LOAD_PART_ACCESS, clock_wall_ms(),
                    is_valid ? NULL : &err);
}

/* The results go to the cluster, so the polling must not outlast the Alertmanager component. */
static bool start_access_polling(void *arg, struct err *err)
{
    struct app *app = arg;
    return web_access_start_polling(app->http.access, report_access_file, app, err);
}

static void stop_access_polling(void *arg)
{
    web_access_stop_polling(((struct app *)arg)->http.access);
}

/* Loads the web configuration and binds the HTTP ports. They serve no request yet. */
static bool bind_listeners(struct app *app, struct err *err)
{
    struct http_listener listeners[LISTENERS_MAX];
    const size_t n = choose_listeners(app, listeners);
    app->http.listeners_count = n;
    if (n == 0)
        return err_set(err, ERR_INVALID, "no socket activation file descriptors found");

    const struct web_access_paths paths = { app->options.web.config_file,
                                            app->options.web.access_file };
    app->http.access = web_access_open(fs_posix(), paths, err);
    app->process.web = app->http.access;
    if (!app->http.access)
        return false;
    if (web_access_has_roles(app->http.access) && app->options.web.user_header.n)
        log_warn("--web.user-header has no effect while roles are enabled",
                 LOG_STR("see", STR("access_control.proxy in the access file")));

    /* The timeout is rounded up to milliseconds, because 0 would disable it. */
    int64_t timeout_ns = max_i64(app->options.web.timeout_ns, 0);
    struct buf timeout_text = { 0 };
    go_duration_write(&timeout_text, timeout_ns);
    const struct http_server_config server_config = {
        .listeners = listeners,
        .listeners_count = n,
        .limits = { .timeout_ms = timeout_ns ? (timeout_ns - 1) / 1000000 + 1 : 0,
                    .header_bytes_max = (size_t)app->options.web.max_header_bytes,
                    .connections_max = !app->has_alerts && app->options.web.max_connections > 0
                                           ? (unsigned)app->options.web.max_connections
                                           : 0 },
        .memory = app->process.memory,
        .hooks = web_access_hooks(app->http.access),
        .handle = web_exchange_serve,
        .rejected = web_exchange_rejected,
        .arg = &app->web,
        .identify_url = web_identify_url,
        .admit = web_exchange_admit,
        .timeout_text = arena_printf(&app->arena, "Exceeded configured timeout of %.*s.\n",
                                     STR_ARG(buf_view(&timeout_text))),
    };

    buf_deinit(&timeout_text);
    app->http.server = http_server_new(&server_config, err);
    if (!app->http.server)
        return false;

    struct str *bound = arena_alloc_array(&app->arena, n, sizeof *bound);
    for (size_t i = 0; i < n; i++)
        bound[i] = arena_str(&app->arena, http_server_address(app->http.server, i));
    app->process.listen_addresses = (struct str_list){ bound, n };
    app->options.cluster.listen_address =
        gossip_options_listen_address(&app->options, app->process.listen_addresses);
    return true;
}

static bool is_quote(char c)
{
    return c == '"' || c == '\'';
}

void app_set_route_prefix(struct app *app, struct str external_path)
{
    const struct str flag = app->options.web.route_prefix;
    app->web.prefix = web_prefix(&app->arena, flag.n ? flag : external_path);
}

/* Prometheus derives the scheme from its TLS settings, whereas Alertmanager always uses http. */
static const char *default_url_scheme(const struct app *app)
{
    return app->has_prometheus && web_access_tls(app->http.access) ? "https" : "http";
}

/* Determines the external URL and the route prefix. */
static bool set_external_url(struct app *app, struct err *err)
{
    struct http_url url;
    struct str text = app->options.web.external_url;
    if (text.n == 0)
        text = arena_printf(&app->arena, "%s://%.*s:%u/", default_url_scheme(app),
                            STR_ARG(app->process.hostname),
                            (unsigned)http_server_port(app->http.server, /*listener=*/0));

    /* Stray quotes from a shell or a YAML file would otherwise be accepted as part of a path. */
    if (is_quote(text.p[0]) || is_quote(text.p[text.n - 1]))
        return err_set(
            err, ERR_INVALID,
            "failed to determine external URL: it must not begin or end with quotes: %.*s",
            STR_ARG(text));

    if (!http_url_parse(&app->arena, text, &url, err))
        return err_wrap(err, "failed to determine external URL");

    /* Links in notifications must be absolute. Prometheus alone also accepts a path such as
     * /prometheus. */
    if (app->has_alerts && !str_eq(url.scheme, STR("http")) && !str_eq(url.scheme, STR("https"))) {
        err_set(err, ERR_INVALID,
                "\"%.*s\": invalid \"%.*s\" scheme, only 'http' and 'https' are supported",
                STR_ARG(text), STR_ARG(url.scheme));
        return err_wrap(err, "failed to determine external URL");
    }

    /* Normalize the path to "" or "/a/b", so that links can be appended to the URL. */
    struct str path = url.path;
    while (path.n && path.p[path.n - 1] == '/')
        path.n--;
    url.path =
        path.n && path.p[0] != '/' ? arena_printf(&app->arena, "/%.*s", STR_ARG(path)) : path;
    url.raw_path = STR_EMPTY;
    app->process.external_url = http_url_text(&app->arena, &url);
    if (url.host.n)
        app->web.origin =
            arena_printf(&app->arena, "%.*s://%.*s", STR_ARG(url.scheme), STR_ARG(url.host));
    app->web.hosts = own_hosts_find(&app->arena, fs_posix(), app->process.hostname, text);

    app_set_route_prefix(app, url.path);
    return true;
}

/* Returns the limit on concurrent GET requests to the Alertmanager API.
 *
 * Alertmanager's default is the number of CPUs, and at least 8, because each request runs in a
 * goroutine. In tocsin, a request mostly waits for the alert thread and costs a few KiB. The
 * default is therefore higher, so that a burst that Alertmanager would serve is not rejected. */
static int get_request_limit(const struct options *flags)
{
    enum { CPUS_MIN = 8, WAITING_PER_RUNNING = 16 };
    long cpus = sysconf(_SC_NPROCESSORS_ONLN);
    if (flags->web.get_concurrency > 0)
        return (int)min_i64(flags->web.get_concurrency, INT_MAX);
    return (int)max_i64(cpus, CPUS_MIN) * WAITING_PER_RUNNING;
}

static void register_metrics(struct app *app)
{
    struct metric_registry *registry = app->process.registry;
    metric_stats_init(web_metrics, web_metrics_count, &app->web.stats);

    /* Only the main process exports the build. /metrics would add the two values otherwise. */
    if (!app->child.link)
        metric_registry_add(registry, &app->build_info, 1, &app->stats, NULL, NULL);
    gauge_set(&app->stats.build_info, 1);
    if (app->has_prometheus) {
        struct web_prometheus_stats *stats = &app->web.prometheus_stats;
        metric_stats_init(web_prometheus_metrics, web_prometheus_metrics_count, stats);
        metric_registry_add(registry, web_prometheus_metrics, web_prometheus_metrics_count, stats,
                            NULL, NULL);
    }
    if (app->has_alerts) {
        metric_registry_add(registry, web_metrics, web_metrics_count, &app->web.stats, NULL, NULL);
        metric_registry_add(registry, api_metrics, api_metrics_count, &app->api.stats, NULL, NULL);
    }
}

void app_prepare_web(struct app *app)
{
    app->api.backend = (struct api_backend){
        .arg = app, .submit = backend_request, .config = running_config, .started = clock_wall()
    };
    app->api.mode = features_matcher_mode(&app->process.features);
    app->api.version = STR(VERSION_OF_ALERTMANAGER);
    app->api.revision = STR("tocsin-" TOCSIN_VERSION);
    app->api.admin_enabled = app->options.web.enable_admin_api;
    app->api.ack_max_age_ms = app->options.alerting.ack_max_age_ms;
    app->api.route_labels = alertmanager_route_labels;
    mutex_init(&app->api.v1_clients.lock);
    app->api.send_test = send_test;
    if (options_is_shadow(&app->options))
        app->api.write_shadow_report = write_shadow_report;
    app->api.flags = flag_list(&app->arena, &tocsin_command, &app->options, sizeof app->options,
                               &app->api.flags_count);

    app->web.api = app->has_alerts ? &app->api : NULL;
    app->web.control = &app->api;
    mutex_init(&app->ack_link_keys.lock);
    app->process.ack_link_keys = app->has_alerts ? &app->ack_link_keys : NULL;
    app->web.ack_link_keys = app->process.ack_link_keys;
    app->web.get_limit = get_request_limit(&app->options);
    app->early_v1 =
        (struct api_v1){ .route_groups = API_V1_GROUP_STATUS | API_V1_GROUP_SERVER_STATUS,
                         .is_starting = true,
                         .cors_origin = app->api.cors_origin,
                         .status.replay = &app->replay,
                         .status.started = app->api.backend.started };
    app->web.early_v1 = &app->early_v1;
    app->web.registry = app->process.registry;
    app->web.lifecycle_open = app->has_alerts && !app->has_prometheus;
    app->web.lifecycle_enabled = app->options.web.enable_lifecycle;
    app->web.ready = is_ready;
    app->web.quit = request_quit;
    app->web.arg = app;
    app->web.version = STR(TOCSIN_VERSION);
    register_metrics(app);
}

/* ---- flag validation ---- */

static bool check_positive(const char *name, int64_t value, struct err *err)
{
    return value > 0 || err_set(err, ERR_INVALID, "%s must be greater than 0", name);
}

static bool check_prometheus_options(const struct options *flags, struct err *err)
{
    const int64_t mb = 1 << 20, segment = flags->tsdb.wal_segment_bytes;
    if (segment && (segment < 10 * mb || segment > 256 * mb))
        return err_set(err, ERR_INVALID,
                       "flag 'storage.%s.wal-segment-size' must be set between 10MB and 256MB",
                       flags->agent.enabled ? "agent" : "tsdb");
    for (size_t i = 0; i < flags->web.remote_write_messages.n; i++) {
        const struct str name = flags->web.remote_write_messages.v[i];
        if (!str_eq(name, STR("prometheus.WriteRequest")) &&
            !str_eq(name, STR("io.prometheus.write.v2.Request")))
            return err_set(err, ERR_INVALID, "unknown type for remote write protobuf message %.*s",
                           STR_ARG(name));
    }
    return true;
}

/* Checks the ranges of the flag values. */
static bool check_options(const struct options *flags, const struct features *features,
                          bool has_prometheus, struct err *err)
{
    bool ok = check_positive("data retention", flags->alerting.data_retention_ns, err) &&
              check_positive("data maintenance interval",
                             flags->alerting.data_maintenance_interval_ns, err) &&
              check_positive("--alerts.ack-max-age", flags->alerting.ack_max_age_ms, err) &&
              check_positive("alerts GC interval", flags->alerting.alerts_gc_interval_ns, err) &&
              check_positive("dispatch maintenance interval",
                             flags->inactive.dispatch_maintenance_interval_ns, err);
    if (ok && flags->cluster.listen_address.n)
        ok =
            check_positive("cluster peer timeout", flags->cluster.peer_timeout_ns, err) &&
            check_positive("--cluster.failover-timeout", flags->cluster.failover_timeout_ns, err) &&
            check_positive("cluster peers resolve timeout", flags->cluster.peers_resolve_timeout_ns,
                           err) &&
            check_positive("cluster gossip interval", flags->cluster.gossip_interval_ns, err) &&
            check_positive("cluster push-pull interval", flags->cluster.pushpull_interval_ns,
                           err) &&
            check_positive("cluster TCP timeout", flags->cluster.tcp_timeout_ns, err) &&
            check_positive("cluster probe timeout", flags->cluster.probe_timeout_ns, err) &&
            check_positive("cluster probe interval", flags->cluster.probe_interval_ns, err) &&
            check_positive("cluster reconnect interval", flags->cluster.reconnect_interval_ns,
                           err) &&
            check_positive("cluster reconnect timeout", flags->cluster.reconnect_timeout_ns, err);

    /* The ratio has no effect in tocsin, but an invalid one is still an error. */
    if (ok && (has_prometheus || feature_on(features, FEATURE_AUTO_GOMEMLIMIT)) &&
        !(flags->inactive.auto_gomemlimit_ratio > 0 && flags->inactive.auto_gomemlimit_ratio <= 1))
        ok = err_set(err, ERR_INVALID,
                     "--auto-gomemlimit.ratio must be greater than 0 and less than or equal to 1.");
    if (ok && (flags->web.max_header_bytes < 8 << 10 || flags->web.max_header_bytes > 4 << 20))
        ok = err_set(err, ERR_INVALID, "--web.max-header-size must be between 8KiB and 4MiB");
    if (ok && (flags->alerting.history_max_bytes < (int64_t)HISTORY_BYTES_MIN ||
               flags->alerting.history_max_bytes > (int64_t)HISTORY_BYTES_MAX))
        ok = err_set(err, ERR_INVALID, "--history.max-size must be between 1MiB and 1GiB");
    if (ok && (flags->cluster.shard < 0 || flags->cluster.shard > UINT16_MAX))
        ok = err_set(err, ERR_INVALID, "--cluster.shard must be between 0 and 65535");
    return ok && check_prometheus_options(flags, err);
}

/* ---- startup and shutdown ---- */

static bool start_listening(struct app *app, struct err *err)
{
    if (!http_server_start(app->http.server, err))
        return false;
    for (size_t i = 0; i < app->http.listeners_count; i++) {
        struct str address = http_server_address(app->http.server, i);
        log_info("Listening on", LOG_STR("address", address));
        log_info(web_access_tls(app->http.access) ? "TLS is enabled." : "TLS is disabled.",
                 LOG_BOOL("http2", false), LOG_STR("address", address));
    }
    return true;
}

/* Binds the ports. With the Alertmanager component, serving begins only in open_routes(). Without
 * it, serving begins now, so that clients can follow the WAL replay. */
static bool start_listeners(void *arg, struct err *err)
{
    struct app *app = arg;
    app_prepare_web(app);
    return bind_listeners(app, err) && set_external_url(app, err) &&
           (app->has_alerts || start_listening(app, err));
}

void app_free_listeners(void *arg)
{
    struct app *app = arg;
    http_server_free(app->http.server);
    web_access_close(app->http.access);
    guarded_free(&app->ack_link_keys.keys);
    metric_stats_deinit(web_metrics, web_metrics_count, &app->web.stats);
    if (app->has_prometheus)
        metric_stats_deinit(web_prometheus_metrics, web_prometheus_metrics_count,
                            &app->web.prometheus_stats);
}

static bool open_routes(void *arg, struct err *err)
{
    struct app *app = arg;
    if ((app->has_alerts && !start_listening(app, err)) || !fd_limit_check_spare(err))
        return false;

    web_open(&app->web);
    app->http.routes_open = true;

    /* In combined mode, the supervisor decides when the server is ready. */
    if (app->prometheus) {
        app->startup.serving_since = clock_mono();
        app->startup.timer = (struct loop_timer){ .fire = check_prometheus_startup, .arg = app };
        check_prometheus_startup(app);
    } else if (!app->supervisor) {
        report_startup(app, STARTUP_COMPLETE);
    }
    return true;
}

/* Ends all HTTP requests, which must precede the shutdown of the components that handle them.
 * Otherwise a request could use a stopped component. */
void app_close_routes(void *arg)
{
    struct app *app = arg;
    atomic_store(&app->ready, false);
    loop_timer_stop(app->process.loop, &app->startup.timer);

    /* Startup did not complete, so reject the requests that are still waiting for it. */
    if (!app->http.routes_open)
        web_close(&app->web);
    if (app->http.server)
        (void)http_server_stop(app->http.server, DRAIN_MS);
}

static uint64_t usable_limit_bytes(const struct app *app)
{
    return max_u64(app->memory_limit_bytes, MEMORY_LIMIT_BYTES_MIN);
}

void app_update_memory_limit(struct app *app)
{
    const struct memory_limit limit = memory_limit_find(
        app->process.fs, app->options.memory_limit_bytes, memory_physical_bytes());
    if (limit.bytes == app->memory_limit_bytes)
        return;

    app->memory_limit_bytes = limit.bytes;
    log_info("Using memory limit", LOG_INT("limit_bytes", limit.bytes),
             LOG_CSTR("source", limit.source));
    if (app->process.memory)
        memory_set_limit(app->process.memory, usable_limit_bytes(app));
}

void app_create_runtime(struct app *app, const struct runtime_options *options)
{
    app->runtime = runtime_new(options);
    app->process.loop = runtime_loop(app->runtime);
    app->process.registry = runtime_registry(app->runtime);
    app->process.reload = runtime_reload(app->runtime);

    memory_budget_open(&app->memory, usable_limit_bytes(app));
    app->process.memory = app->memory.policy;
    app->api.memory = app->memory.policy;

    /* These metrics cover the whole server, so only the main process exports them. */
    if (!app->child.parent_fds)
        memory_budget_register(&app->memory, app->process.registry);
}

int app_run_components(struct app *app, const struct component *components, size_t count,
                       struct config *config)
{
    struct runtime_mode mode = { .components = components,
                                 .components_count = count,
                                 .config = config,
                                 .sandbox = app->options.sandbox,
                                 .failure_message = app->child.parent_fds
                                                        ? "The metrics process failed to start"
                                                        : FAILURE_MESSAGE };
    if (mode.sandbox)
        mode.writable_dirs = server_sandbox_dirs(&app->arena, &app->options, app->has_alerts);
    server_sandbox_warn_of_writable_config(&app->options, mode.writable_dirs);

    int code = runtime_run(app->runtime, &mode);
    runtime_free(app->runtime);
    memory_budget_close(&app->memory);
    return code;
}

/* Runs the components that the configuration selects, and takes over the reference to config. */
static int run(struct app *app, struct config *config)
{
    struct component components[8];
    size_t n = 0;
    components[n++] = (struct component){ app, app_start_reloads, .free = app_free_reloads };
    components[n++] = (struct component){ app, start_listeners, .free = app_free_listeners };
    if (app->has_alerts)
        components[n++] =
            (struct component){ app, start_alertmanager, .drain = drain_alertmanager,
                                .stop = stop_alertmanager, .free = free_alertmanager };
    components[n++] = (struct component){ app, start_access_polling, .stop = stop_access_polling };
    if (app_is_combined(app))
        components[n++] = (struct component){ app, start_supervisor, serve_supervisor,
                                              .drain = drain_supervisor, .free = free_supervisor };
    else if (app->has_prometheus)
        components[n++] = (struct component){ app, app_start_prometheus, .drain = drain_prometheus,
                                              .stop = app_stop_prometheus };
    components[n++] = (struct component){ app, .serve = serve_monitor, .drain = drain_monitor,
                                          .free = free_monitor };
    if (app->has_alerts)
        components[n++] = (struct component){ app, .serve = begin_trimming, .drain = end_trimming };
    components[n++] = (struct component){ app, .serve = open_routes, .drain = app_close_routes };

    app_create_runtime(app, &(struct runtime_options){ .reload = { .load = app_load_for_reload,
                                                                   .arg = app,
                                                                   .path = app->config_names } });
    app->first_config = config;
    return app_run_components(app, components, n, config);
}

/* Derives the sizes of the queues and buffers of the main process from the memory limit. */
static void set_alerts_budget(struct app *app)
{
    const uint64_t limit_bytes = usable_limit_bytes(app);
    const uint64_t combined_bytes_max = 1 << 30;
    uint64_t alerts_bytes = limit_bytes / 20 * 9; /* 45%, if no metrics process shares the limit. */
    if (app->has_prometheus)
        alerts_bytes = min_u64(limit_bytes / 8, combined_bytes_max);
    app->process.alerts_bytes_max = alerts_bytes;
}

/* Applies the flags that loading the configuration depends on. */
static bool apply_early_flags(struct app *app, struct err *err)
{
    if (!features_parse(&app->process.features, app->options.enable_features, err))
        return err_wrap(err, "error parsing the feature flag list");
    features_log(&app->process.features);

    if (!proxy_auth_init(&app->web.login, app->options.web.user_header,
                         app->options.web.trusted_proxies, err))
        return false;

    if (app->options.expression_max_bytes < 64 << 10 ||
        app->options.expression_max_bytes > 32 << 20)
        return err_set(err, ERR_INVALID, "--expression.max-size must be between 64KiB and 32MiB");
    regex_set_text_limit((size_t)app->options.expression_max_bytes);
    return true;
}

static bool load_first(struct app *app, enum config_scope component, struct config **config,
                       struct err *err)
{
    return app_load(app, file_snapshot_fs(app->files), component, config, err) ||
           err_wrap(err, "error loading configuration file");
}

/* Chooses the data directories and checks the flags against the first configuration. */
static bool check_setup(struct app *app, const struct config *loaded, struct err *err)
{
    data_dirs_choose(&app->options, loaded, fs_posix());
    return shadow_mode_restrict_flags(&app->arena, &app->options, &app->process.features, loaded,
                                      fs_posix(), err) &&
           check_options(&app->options, &app->process.features, app->has_prometheus, err) &&
           (features_check_names(&app->process.features, app->has_prometheus, err) ||
            err_wrap(err, "error parsing the feature flag list")) &&
           check_flags(loaded, &app->options, err) &&
           api_v1_compile_cors_origin(app->options.web.cors_origin, &app->api.cors_origin, err);
}

/* Implements --config.check. Each component is checked as its process would load it. */
static bool check_components(struct app *app, struct err *err)
{
    struct config *config = NULL;
    struct err main_error = { 0 }, metrics_error = { 0 };
    bool main_ok = load_first(app, app_main_component(app), &config, &main_error);
    if (main_ok && (!check_setup(app, config, err) ||
                    (app->options.web.external_url.n && !set_external_url(app, err)))) {
        config_release(config);
        return false;
    }
    main_ok = main_ok && app_extend(app, fs_posix(), config, &main_error) &&
              check_and_print_config(config, &app->options, &app->process.features, &main_error);
    config_release(config);
    if (!app_is_combined(app))
        return main_ok || err_copy(err, &main_error);

    config = NULL;
    const bool metrics_ok =
        load_first(app, CONFIG_PROMETHEUS, &config, &metrics_error) &&
        app_extend(app, fs_posix(), config, &metrics_error) &&
        check_and_print_config(config, &app->options, &app->process.features, &metrics_error);
    config_release(config);

    if (!main_ok)
        load_error_add(err, LOAD_PART_ALERTMANAGER, err_text(&main_error));
    if (!metrics_ok)
        load_error_add(err, LOAD_PART_PROMETHEUS, err_text(&metrics_error));
    return main_ok && metrics_ok;
}

static int child_main(void *app, uint8_t kind, const int *fds)
{
    if (!child_announce(kind, fds))
        return 1;
    return kind == CHILD_KIND_METRICS ? metrics_process_main(app, fds)
                                      : sender_process_main(app, fds);
}

/* Performs the startup work that must precede the runtime. */
static bool prepare(struct app *app, const struct config *config, struct err *err)
{
    const char *components = app->has_prometheus ? "prometheus" : "alertmanager";
    if (app_is_combined(app))
        components = "alertmanager,prometheus";
    log_info("Starting tocsin", LOG_CSTR("version", TOCSIN_VERSION),
             LOG_CSTR("components", components));
    data_dirs_log(&app->options, config);
    for (size_t i = 0; config_ignored_variable(i); i++)
        if (env_get(config_ignored_variable(i)).n > 0)
            log_warn("Environment variable has no effect",
                     LOG_CSTR("name", config_ignored_variable(i)));

    const struct str zone = str_trim_set(env_get("TZ"), STR(":"));
    if (zone.n > 0 && !str_eq(zone, STR("UTC")) && zones_get(STR("Local")) == zone_utc())
        log_warn("Failed to load the time zone in TZ, using UTC", LOG_STR("zone", zone));

    app_update_memory_limit(app);
    if (app->has_alerts)
        set_alerts_budget(app);

    if (!app->has_alerts)
        app_settle_sandbox(app, config);

    /* The broker process has two jobs: it opens files for a sandboxed server, and it starts the
     * child processes. A server that needs neither has no broker. */
    const struct server_broker_options broker = {
        .load = app->options.sandbox ? load_for_broker : NULL,
        .data_dirs = app->options.sandbox ? data_dirs_for_broker : NULL,
        .child_main = app->has_alerts ? child_main : NULL,
        .arg = app,
    };
    if ((broker.load || broker.child_main) && !server_broker_start(config, &broker, err))
        return false;

    /* Alerts move between threads, so with separate heaps a burst would grow each of them. The
     * broker already exists, so the metrics process does not inherit the setting. */
    if (app->has_alerts)
        mem_share_heaps();
    return true;
}

int app_run(const struct options *options, const char *commit)
{
    struct app *app = MEM_NEW(struct app);
    char host[256] = "";
    app->options = *options;
    app->forbids_programs = options->sandbox && options->sandbox_given;
    arena_init(&app->arena, ARENA_NO_LIMIT);
    app->config_names = arena_join(&app->arena, options->config_files, ",");

    app->build_info =
        (struct metric_desc)METRIC(GAUGE, struct app_stats, build_info, "tocsin_build_info",
                                   "Always 1. The labels identify this build of tocsin.");
    app->build_info.labels =
        arena_printf(&app->arena, "compiler=gcc,revision=%s,version=" TOCSIN_VERSION, commit).p;

    app->process = (struct process){ .options = &app->options, .fs = fs_posix() };
    app->files = file_snapshot_new(fs_posix());
    app->process.hostname = gethostname(host, sizeof host - 1) == 0
                                ? arena_str(&app->arena, str_c(host))
                                : STR("localhost");

    crypto_init();
    crypto_random(&app->process.seed, sizeof app->process.seed);

    struct config *config = NULL;
    struct err err = { 0 };
    bool ok = apply_early_flags(app, &err);
    app_find_components(app);
    if (ok && options->config_check)
        ok = check_components(app, &err);
    else if (ok)
        ok = load_first(app, app_main_component(app), &config, &err) &&
             check_setup(app, config, &err) && prepare(app, config, &err);

    int code = ok ? 0 : 1;
    if (!ok)
        log_error(FAILURE_MESSAGE, LOG_ERR(&err));
    if (!ok || options->config_check) {
        config_release(config);
    } else {
        code = run(app, config);
        if (code == 0)
            log_info("Received shutdown signal, exiting gracefully...");
    }

    server_broker_stop();
    file_snapshot_free(app->files);
    regex_release(app->api.cors_origin);
    arena_deinit(&app->arena);
    mem_free(app);
    return code;
}
