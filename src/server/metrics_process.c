/* The mode of the metrics process, which runs the Prometheus component of a combined server.
 * supervisor/supervisor.h describes the other side.
 *
 * The process has no listener, reads no configuration file by itself and does not gossip. All of
 * that arrives from the main process, and only after this process has entered its sandbox. The
 * exception is the gRPC port, for which it reads the roles in the web configuration. Its components
 * are:
 *
 * 1. The link to the main process, which delivers the configuration for opening the TSDB.
 * 2. An HTTP server for forwarded requests. It reports the progress of WAL replay.
 * 3. The Prometheus component. It does not start without a valid configuration.
 * 4. The first configuration. A reload during WAL replay is applied once the process is ready.
 * 5. The reports of its conditions, from which the main process derives built-in alerts.
 * 6. The routes. */
#include "server/app_int.h"

#include "base/crypto/aead.h"
#include "base/url/url.h"
#include "io/os/fd_limit.h"
#include "io/os/fs_posix.h"
#include "longterm/objstore/objstore_config.h"
#include "server/check.h"
#include "server/prometheus/shipper.h"
#include "server/services/rules_load.h"
#include "server/supervisor/file_snapshot.h"
#include "server/supervisor/parent_link.h"
#include "server/supervisor/protocol.h"

/* The main process disconnects clients that do not read, so this limit is only a last resort. */
#define WRITE_TIMEOUT_MS (3600 * 1000)

/* The time that service discovery gets to find the targets after a start. */
#define DISCOVERY_MS 5000

#define CONDITIONS_INTERVAL_MS 2000

static bool load_from_parent(struct app *a, struct config **c, struct err *err)
{
    return app_load(a, a->process.config_fs, CONFIG_PROMETHEUS, c, err);
}

static bool load_for_reload(void *arg, struct config **c, struct err *err)
{
    struct app *a = arg;
    parent_link_begin_reload(a->link);
    return load_from_parent(a, c, err);
}

static bool load_alerting_config(const struct process *p, struct config **c, struct err *err)
{
    const struct app *a = container_of((struct process *)(uintptr_t)p, struct app, process);
    struct file_snapshot *files = file_snapshot_new(fs_posix());
    parent_link_get_alerting_files(a->link, files);
    const bool ok = app_load_quietly(a, file_snapshot_fs(files), CONFIG_ALERTMANAGER, c, err);
    file_snapshot_free(files);
    return ok;
}

static bool check_rules(struct app *a, struct err *err)
{
    const struct rules_load_options options = {
        .fs = a->process.config_fs, .features = prometheus_promql_features(&a->process.features)
    };
    struct rules_loaded *rules = rules_load(a->chosen, &options, err);
    if (!rules)
        return false;
    rules_loaded_free(rules);
    return true;
}

/* Loads and checks a configuration that no process has accepted yet. Opening the TSDB applies the
 * retention, so the checks of a reload would come too late. Invalid rule files are skipped later if
 * there is no earlier configuration to keep. */
static bool load_proposed(struct app *a, struct err *err)
{
    struct objstore *bucket = NULL;
    const bool ok = load_from_parent(a, &a->chosen, err) && check_metrics_files(a->chosen, err) &&
                    shipper_service_open_bucket(a->o, a->chosen, fs_posix(), &bucket, err) &&
                    (!parent_link_has_accepted(a->link) || check_rules(a, err));
    objstore_free(bucket);
    return ok;
}

/* Sets a->chosen to the proposed configuration if that is valid, and otherwise to the accepted one. */
static bool choose_config(void *arg, struct err *err)
{
    struct app *a = arg;
    if (!fs_mkdir_all(fs_posix(), a->o->tsdb_path, err)) /* It may hold a log file. */
        return false;

    if (parent_link_use_proposed(a->link)) {
        const bool ok = load_proposed(a, err);
        parent_link_report_load(a->link, ok ? NULL : err);
        if (ok || !parent_link_has_accepted(a->link))
            return ok;
        config_release(a->chosen);
        a->chosen = NULL;
    }

    parent_link_use_accepted(a->link);
    return load_from_parent(a, &a->chosen, err);
}

static void release_config(void *arg)
{
    config_release(((struct app *)arg)->chosen);
}

/* ---- the link and the HTTP server ---- */

static bool start_link(void *arg, struct err *err)
{
    struct app *a = arg;
    return parent_link_start(a->runtime, &a->process, a->parent_fds[CHILD_CHANNEL], &a->link, err);
}

static void drain_link(void *arg)
{
    parent_link_drained(((struct app *)arg)->link);
}

static void free_link(void *arg)
{
    parent_link_free(((struct app *)arg)->link);
}

static bool start_listener(void *arg, struct err *err)
{
    struct app *a = arg;
    struct http_url url;
    app_prepare_web(a);
    a->web.is_metrics_process = true;
    a->process.web = a->access =
        web_access_watch(fs_posix(), a->o->grpc_address.n ? a->o->web_config_file : STR_EMPTY);
    if (!http_url_parse(&a->arena, a->process.external_url, &url, err))
        return false;
    app_set_route_prefix(a, url.path);

    /* The main process has enforced the limit, and adds some headers when it forwards a request. */
    const size_t header_bytes_max = 2 * (size_t)a->o->web_max_header_bytes;
    const struct http_listener listener = { .fd = a->parent_fds[CHILD_CONNECTIONS],
                                            .passed_connections = true };
    const struct http_server_config config = { .listeners = &listener,
                                               .listeners_count = 1,
                                               .limits = { .header_bytes_max = header_bytes_max,
                                                           .held_bytes_max = a->bodies_bytes_max,
                                                           .write_timeout_ms = WRITE_TIMEOUT_MS },
                                               .admit = web_access_admit,
                                               .handle = web_access_serve,
                                               .arg = &a->web };
    a->server = http_server_new(&config, err);
    return a->server && http_server_start(a->server, err);
}

/* ---- the Prometheus component ---- */

static void receive_gossip(void *prometheus, struct str key, struct str bytes)
{
    prometheus_receive_gossip(prometheus, key, bytes);
}

static bool start_prometheus(void *arg, struct err *err)
{
    struct app *a = arg;
    a->first = a->chosen;
    bool ok = app_start_prometheus(a, err);
    if (ok)
        parent_link_set_gossip_receiver(a->link, receive_gossip, a->prometheus);
    return ok;
}

static void drain_prometheus(void *arg)
{
    struct app *a = arg;
    parent_link_set_gossip_receiver(a->link, NULL, NULL);
    prometheus_quiesce(a->prometheus, DRAIN_MS);
}

static bool apply_first_config(void *arg, struct err *err)
{
    struct app *a = arg;
    struct config *c = a->chosen;
    parent_link_join_reloads(a->link);
    a->chosen = NULL;
    return reload_first(a->process.reload, c, err);
}

static void report_conditions(void *arg)
{
    struct app *a = arg;
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    const struct builtin_conditions conditions = prometheus_get_conditions(a->prometheus, &arena);
    a->process.alerting->set_conditions(a->process.alerting->arg, &conditions);
    arena_deinit(&arena);
}

/* The first report precedes readiness, so that a restart does not interrupt a lasting condition. */
static bool begin_reports(void *arg, struct err *err)
{
    struct app *a = arg;
    (void)err;
    report_conditions(a);
    a->conditions_timer = (struct loop_timer){ .fire = report_conditions, .arg = a };
    loop_timer_every(a->process.loop, &a->conditions_timer, CONDITIONS_INTERVAL_MS);
    return true;
}

static void end_reports(void *arg)
{
    struct app *a = arg;
    loop_timer_stop(a->process.loop, &a->conditions_timer);
}

/* Returns the time after which the rules have fresh samples. A rate needs two scrapes. */
static int64_t settle_ms(struct app *a)
{
    const struct config *c = reload_config(a->process.reload);
    const int64_t scrape_ms = c->global.prometheus.scrape.interval_ms;
    config_release(c);
    return DISCOVERY_MS + 2 * scrape_ms;
}

static bool open_routes(void *arg, struct err *err)
{
    struct app *a = arg;
    if (!fd_limit_check_spare(err))
        return false;

    web_open(&a->web);
    a->routes_open = true;
    parent_link_ready(a->link, settle_ms(a));
    return true;
}

int metrics_process_main(void *arg, const int *fds)
{
    struct app *a = arg;
    if (!parent_link_announce(fds))
        return 1;

    a->parent_fds = fds;
    a->has_alerts = false;
    a->process.load_alerting_config = load_alerting_config;
    crypto_random(&a->process.seed, sizeof a->process.seed);
    app_create_runtime(a, &(struct runtime_options){
                              .reload = { .load = load_for_reload, .arg = a, .is_silent = true },
                              .ignore_sighup = true });

    const struct component components[] = {
        { a, start_link, .drain = drain_link, .free = free_link },
        { a, start_listener, .free = app_free_listeners },
        { a, choose_config, .free = release_config },
        { a, start_prometheus, .drain = drain_prometheus, .stop = app_stop_prometheus },
        { a, .start = apply_first_config },
        { a, .serve = begin_reports, .drain = end_reports },
        { a, .serve = open_routes, .drain = app_close_routes },
    };
    return app_run_components(a, components, ARRAY_LEN(components), NULL);
}
