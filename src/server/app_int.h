/* The state of the server, shared by app.c, app_config.c and the child processes. A child
 * starts with a copy of it, made before the runtime was created. */
#ifndef TOCSIN_SERVER_APP_INT_H
#define TOCSIN_SERVER_APP_INT_H

#include "api/web/web.h"
#include "notify/ack_link.h"
#include "server/prometheus/prometheus.h"
#include "server/runtime/memory_budget.h"
#include "server/runtime/process.h"
#include "server/runtime/runtime.h"

/* How long each step of the shutdown waits for work in progress. */
#define DRAIN_MS 5000

/* The server cannot run within a lower memory limit anyway, and must still accept alerts. */
#define MEMORY_LIMIT_BYTES_MIN (UINT64_C(16) << 20)

struct app_stats {
    struct gauge build_info;
};

struct app {
    struct options options;  /* The command line, with the data directories chosen at startup. */
    struct str config_names; /* The configuration files, separated by commas, for messages. */
    struct process process;
    struct runtime *runtime;
    struct arena arena; /* Holds strings that live as long as the process. */
    struct app_stats stats;
    struct metric_desc build_info;
    _Atomic uint64_t memory_limit_bytes; /* The supervisor's thread also reads it. */
    struct memory_budget memory;
    struct loop_timer trim_timer;

    const struct config
        *first_config;               /* The first configuration. It is valid only during startup. */
    struct file_snapshot *files;     /* The files of the load that is in progress. */
    struct auto_reload *auto_reload; /* NULL unless automatic reloading is enabled. */
    struct extensions_file *extensions; /* NULL without --config.extensions-file. */
    enum config_scope components;       /* The components of the whole server. */
    bool has_alerts, has_prometheus;    /* The components that this process or its child runs. */

    bool forbids_programs; /* The sandbox was requested, or app_settle_sandbox() has kept it. */

    struct {
        struct web_access *access;
        struct http_server *server;
        size_t listeners_count;
        bool routes_open; /* web_open() has been called. */
    } http;
    struct ack_link_keys ack_link_keys;
    struct api api;
    struct web web;
    struct storage_opening replay;
    struct api_v1 early_v1; /* Serves the v1 API while the Prometheus component is not ready. */

    struct alertmanager *alerts;
    struct prometheus *prometheus;
    struct supervisor *supervisor; /* Only in the main process in combined mode. */
    struct self_monitor *monitor;  /* NULL if built-in alerts are disabled. */

    /* Used only in the metrics process. */
    struct {
        struct parent_link *link;
        const int *parent_fds; /* Indexed by enum child_socket. */
        struct config *chosen; /* The first configuration, until it is applied. */
        struct loop_timer conditions_timer;
    } child;

    struct {
        _Atomic enum startup_wait wait;
        mono_ms retry_at; /* When a replica without its rules reads its files again. */
        bool has_status;  /* systemd shows a reason. */

        /* Without a supervisor, the main thread checks the copy of samples. */
        mono_ms serving_since;
        struct loop_timer timer;
    } startup;
    atomic_bool ready;
};

static inline bool app_is_combined(const struct app *app)
{
    return app->has_alerts && app->has_prometheus;
}

/* ---- app_config.c ---- */

/* Reads the configuration files into app->files, and decides which components run. */
void app_find_components(struct app *app);

/* Loads the sections of a component from fs and logs nothing. If the server has only one component,
 * all sections are loaded. It fails if the files would add or remove a component.
 * The caller releases *config. May be called on any thread. */
MUST_CHECK bool app_load_quietly(const struct app *app, struct fs *fs, enum config_scope component,
                                 struct config **config, struct err *err);

/* Like app_load_quietly(), but logs warnings and announces log files to the broker.
 * It must be called on the main thread. */
MUST_CHECK bool app_load(const struct app *app, struct fs *fs, enum config_scope component,
                         struct config **config, struct err *err);

/* Turns off a sandbox that is only the default if `config` needs a program, and logs that. `config`
 * has the Prometheus sections from the server's start, or is NULL if they are invalid. If the
 * sandbox stays, later configurations that need a program are rejected. Must be called in the
 * process that runs the Prometheus component, before it enters the sandbox. */
void app_settle_sandbox(struct app *app, const struct config *config);

/* Adds the extensions file in fs, if the flag is set, to a configuration that is not going to be
 * applied. With --config.check, mistakes are printed and include undefined names. After a failure,
 * config may only be released. May be called on any thread. */
MUST_CHECK bool app_extend(const struct app *app, struct fs *fs, struct config *config,
                           struct err *err);

/* Loads the alerting configuration and its extensions in a child process, from the files that the
 * main process has accepted. The caller releases *config. May be called on any thread. */
MUST_CHECK bool app_load_alerting_copy(const struct app *app, struct fs *fs, struct config **config,
                                       struct err *err);

/* Sets app->extensions, for a process that reads its configuration through `files`. */
void app_watch_extensions(struct app *app, struct file_snapshot *files);

/* Logs the notices of one configuration file as warnings. */
void app_log_notices(const struct notices *notices, struct str file);

/* Returns the component that this process runs. */
enum config_scope app_main_component(const struct app *app);

/* Callbacks of the main process for reload_options.load, and for the component that records the
 * results of reloads, passes them to the metrics process and watches the files.
 * The argument is the struct app. */
bool app_load_for_reload(void *arg, struct config **config, struct err *err);
bool app_start_reloads(void *arg, struct err *err);
void app_free_reloads(void *arg);

/* Repeats a failed load with the files on disk. Alerting is left alone if only the metrics process
 * has failed. The argument is the struct app. Must be called on the main thread. */
void app_retry_load(void *arg);

/* ---- app.c ---- */

/* Creates the runtime and enters its loop, registry and reloads in app->process. */
void app_create_runtime(struct app *app, const struct runtime_options *options);

/* Reads the memory limit, and logs and applies it if it has changed. Queues and caches keep the
 * sizes that they got at startup. Must be called on the main thread of the main process. */
void app_update_memory_limit(struct app *app);

/* Runs the components and frees the runtime. `config` is the runtime_mode's first configuration. */
int app_run_components(struct app *app, const struct component *components, size_t count,
                       struct config *config);

/* Initializes the HTTP router and registers its metrics. The route prefix is set separately. */
void app_prepare_web(struct app *app);

/* Sets the route prefix from the flags or, by default, from the path of the external URL. */
void app_set_route_prefix(struct app *app, struct str external_path);

/* Callbacks of components that both processes have. The argument is the struct app. */
bool app_start_prometheus(void *arg, struct err *err);
void app_stop_prometheus(void *arg);
void app_close_routes(void *arg);
void app_free_listeners(void *arg);

/* The main functions of the child processes, which return the exit code. `fds` is indexed by enum
 * child_socket. */
int metrics_process_main(struct app *app, const int *fds);
int sender_process_main(struct app *app, const int *fds);

#endif
