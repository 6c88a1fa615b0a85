/* Loads the server's configuration files, at startup and for reloads.
 *
 * In combined mode, the main process reads the files into a snapshot and applies the Alertmanager
 * sections. Whatever the result, it then hands the snapshot to the supervisor, and the metrics
 * process applies the Prometheus sections. docs/concepts/isolation.md describes the behaviour. */
#include "server/app_int.h"

#include "base/log.h"
#include "config/lint.h"
#include "io/os/clock_io.h"
#include "io/os/env.h"
#include "io/os/fs_posix.h"
#include "io/os/zones.h"
#include "server/check.h"
#include "server/runtime/auto_reload.h"
#include "server/sandbox.h"
#include "server/supervisor/supervisor.h"

/* ---- loading ---- */

static void log_notices(const struct notices *ns, struct str file)
{
    for (size_t i = 0; i < ns->n; i++) {
        struct buf line = { 0 };
        notice_write(&line, &ns->v[i]);
        log_warn("configuration", LOG_STR("file", file), LOG_STR("notice", buf_view(&line)));
        buf_deinit(&line);
    }
}

static void warn_of_finding(void *arg, const struct config_finding *finding)
{
    (void)arg;
    log_warn("Found a mistake in the configuration", LOG_STR("file", finding->file),
             LOG_INT("line", finding->line), LOG_STR("field", finding->field),
             LOG_STR("err", finding->message));
}

/* Returns one input for each configuration file, in the arena and without notices. */
static struct config_input *read_inputs(const struct app *a, struct fs *fs, struct arena *arena)
{
    const struct str_list *files = &a->o->config_files;
    struct config_input *inputs = arena_alloc_array(arena, files->n, sizeof *inputs);
    for (size_t i = 0; i < files->n; i++) {
        struct buf text = { 0 };
        struct err *err = ARENA_NEW(arena, struct err);
        const bool ok = fs_read_file(fs, files->v[i], CONFIG_BYTES_MAX, &text, err);
        inputs[i] = (struct config_input){ .path = files->v[i],
                                           .text = arena_str_take(arena, &text),
                                           .read_error = ok ? NULL : err };
    }
    return inputs;
}

void app_find_components(struct app *a)
{
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    const struct config_options options = { .tsdb_path_given = a->o->tsdb_path_given };
    const struct config_input *inputs = read_inputs(a, file_snapshot_fs(a->files), &arena);
    a->components = config_find_components(inputs, a->o->config_files.n, &options);
    a->has_alerts = a->components & CONFIG_ALERTMANAGER;
    a->has_prometheus = a->components & CONFIG_PROMETHEUS;
    arena_deinit(&arena);
}

enum config_scope app_own_component(const struct app *a)
{
    return a->has_alerts ? CONFIG_ALERTMANAGER : CONFIG_PROMETHEUS;
}

static bool check_same_components(const struct app *a, const struct config *c, struct err *err)
{
    const enum config_scope wanted = (c->has_alertmanager ? CONFIG_ALERTMANAGER : 0) |
                                     (c->prometheus.present ? CONFIG_PROMETHEUS : 0);
    const enum config_scope changed = (wanted ^ a->components) & ~c->excluded;
    if (!changed)
        return true;

    const enum config_scope component = changed == CONFIG_BOTH ? CONFIG_ALERTMANAGER : changed;
    return err_set(
        err, ERR_INVALID,
        "a restart is required to change components: this file would %s the %s component",
        (wanted & component) ? "add" : "remove", config_scope_name(component));
}

enum load_mode {
    LOAD_LOGGED,
    LOAD_QUIET,
    LOAD_SHALLOW, /* Like LOAD_QUIET, but the files that the configuration names are not read. */
};

static bool load(const struct app *a, struct fs *fs, enum config_scope component,
                 enum load_mode mode, struct config **out, struct err *err)
{
    const size_t count = a->o->config_files.n;
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct config_input *inputs = read_inputs(a, fs, &arena);
    for (size_t i = 0; i < count; i++) {
        inputs[i].notices = ARENA_NEW(&arena, struct notices);
        notices_init(inputs[i].notices);
    }

    struct buf errors = { 0 };
    const struct config_options options = {
        .matcher_mode = features_matcher_mode(&a->process.features),
        .fs = mode == LOAD_SHALLOW ? NULL : fs,
        .local_zone = zones_get(STR("Local")),
        .start_zeros = feature_on(&a->process.features, FEATURE_START_ZEROS),
        .extra_scrape_metrics = feature_on(&a->process.features, FEATURE_EXTRA_SCRAPE_METRICS),
        .tsdb_path_given = a->o->tsdb_path_given || a->components == CONFIG_PROMETHEUS,
        .excluded = a->components == CONFIG_BOTH ? CONFIG_BOTH ^ component : CONFIG_NEITHER,
        .errors = &errors,
        .lints_on_failure = a->o->config_check,
        .environment = env_get
    };
    struct config *c = NULL;
    const bool ok = config_load_files(inputs, count, &options, &c, err) &&
                    check_same_components(a, c, err) &&
                    (!a->o->agent || prometheus_config_check_agent(&c->prometheus, err)) &&
                    (!a->o->sandbox || !options.fs || server_sandbox_check(c, fs, err));
    if (ok)
        *out = c;
    else
        config_release(c);

    if (!ok && a->o->config_check)
        check_print_load_errors(errors.n ? buf_view(&errors) : err_text(err), err);
    buf_deinit(&errors);
    for (size_t i = 0; i < count; i++) {
        if (mode == LOAD_LOGGED)
            log_notices(inputs[i].notices, inputs[i].path);
        notices_deinit(inputs[i].notices);
    }
    arena_deinit(&arena);
    return ok;
}

bool app_load_quietly(const struct app *a, struct fs *fs, enum config_scope component,
                      struct config **c, struct err *err)
{
    return load(a, fs, component, LOAD_QUIET, c, err);
}

bool app_load(const struct app *a, struct fs *fs, enum config_scope component, struct config **c,
              struct err *err)
{
    if (!load(a, fs, component, LOAD_LOGGED, c, err))
        return false;

    if (a->o->sandbox)
        server_broker_reload(*c);
    if (!a->o->config_check) /* The check reports the findings as errors. */
        config_lint(*c, fs_posix(), warn_of_finding, NULL);
    return true;
}

/* ---- reloads in the main process ---- */

bool app_load_for_reload(void *arg, struct config **c, struct err *err)
{
    struct app *a = arg;
    auto_reload_reading(a->auto_reload);
    if (app_load(a, file_snapshot_fs(a->files), app_own_component(a), c, err)) {
        auto_reload_watch(a->auto_reload, *c);
        return true;
    }

    if (!a->has_alerts)
        err_wrap(err, "couldn't load configuration (--config.file=%s)",
                 bind_quote(a->config_names).text);
    return false;
}

/* Passes the files to the metrics process. That process may be unable to respond for a long time, so
 * its sections also get the checks here that cannot block. */
static void configure_metrics(struct app *a, struct file_snapshot *files)
{
    struct config *c = NULL;
    struct err err = { 0 };
    const bool ok = load(a, file_snapshot_fs(files), CONFIG_PROMETHEUS, LOAD_SHALLOW, &c, &err);
    if (ok)
        auto_reload_watch(a->auto_reload, c);
    config_release(c);
    supervisor_configure(a->supervisor, files, ok ? NULL : &err);
}

static void reload_ended(void *arg, bool ok, wall_ms at)
{
    struct app *a = arg;
    (void)at;
    load_status_set(a->process.load_status, app_own_component(a), clock_wall_ms(),
                    ok ? NULL : reload_error(a->process.reload));

    if (a->supervisor && ok)
        supervisor_set_alerting_files(a->supervisor, a->files);
    if (a->supervisor)
        configure_metrics(a, a->files);
    file_snapshot_decode(a->files, STR_EMPTY);
}

/* Repeats a failed load. Alerting is left alone if only the metrics process has failed. */
static void retry_load(void *arg)
{
    struct app *a = arg;
    if (load_status_failing(a->process.load_status) & app_own_component(a)) {
        reload_request(a->process.reload, NULL);
        return;
    }

    struct file_snapshot *files = file_snapshot_new(fs_posix());
    configure_metrics(a, files);
    file_snapshot_free(files);
}

static void report_to_cluster(void *arg, enum config_scope failing)
{
    struct app *a = arg;
    if (a->alerts)
        alertmanager_report_reload(a->alerts, failing);
}

bool app_start_reloads(void *arg, struct err *err)
{
    struct app *a = arg;
    (void)err;
    a->process.load_status = load_status_new(a->process.registry, report_to_cluster, a);
    a->api.load_status = a->process.load_status;
    reload_add(a->process.reload, &(struct reload_participant){ .arg = a, .ended = reload_ended });
    if (a->o->config_auto_reload || feature_on(&a->process.features, FEATURE_AUTO_RELOAD))
        a->auto_reload = auto_reload_new(&a->process, a->first, retry_load, a);
    return true;
}

void app_free_reloads(void *arg)
{
    struct app *a = arg;
    auto_reload_free(a->auto_reload);
    load_status_free(a->process.load_status);
}
