/* The life cycle that every mode of tocsin shares.
 *
 * A mode, such as the Alertmanager server or the Thanos store gateway, is a list of components. The
 * runtime owns the main thread's loop, the metric registry, signal handling, reloads and the
 * sandbox, and takes the components through these phases:
 *
 *   sandbox -> start -> first configuration -> serve -> reloads -> drain -> stop -> free
 *              \------------- in list order -------------------/   \- in reverse order -/
 *
 * Each phase is completed for all components before the next begins. A component may therefore use
 * the components before it in the list from its start until its stop. If a step of startup fails,
 * the runtime continues with drain for the components whose start was called, including the one
 * that failed, and for those that have no start callback.
 *
 * SIGHUP requests a reload. SIGINT, SIGTERM and SIGQUIT begin the shutdown, and a second SIGINT or
 * SIGTERM ends the process immediately.
 *
 * The functions and callbacks run on the main thread unless documented otherwise. */
#ifndef TOCSIN_SERVER_RUNTIME_RUNTIME_H
#define TOCSIN_SERVER_RUNTIME_RUNTIME_H

#include "base/metric.h"
#include "io/os/loop.h"
#include "server/runtime/reload.h"

/* One part of a mode. Every callback receives `arg` and may be NULL. */
struct component {
    void *arg;

    /* Opens files and sockets and starts threads. A component that uses the configuration calls
     * reload_add() here for each of its modules, which then prepare and commit or drop every
     * configuration, including the first (see reload.h). */
    bool (*start)(void *arg, struct err *err);

    /* Begins work that needs all components and the first configuration, such as serving requests.
     */
    bool (*serve)(void *arg, struct err *err);

    /* Stops accepting work and waits a bounded time for the work in progress. */
    void (*drain)(void *arg);

    /* Persists the state and joins the threads. */
    void (*stop)(void *arg);

    /* Frees what the threads of other components could still use until they were stopped. */
    void (*free)(void *arg);
};

struct runtime_mode {
    const struct component *components;
    size_t components_count;

    /* The first configuration, whose reference the runtime takes over. It is NULL in a mode without
     * reloads, and in one that calls reload_first() itself. */
    struct config *config;

    /* With `sandbox`, the process may write only below these directories, which the runtime
     * creates. Empty entries are ignored. */
    bool sandbox;
    struct str_list writable_dirs;

    /* The log message for a failed start, such as "tocsin exited with error". */
    const char *failure_message;
};

struct runtime_options {
    /* Describes how a reload obtains the configuration; the runtime fills in the loop. If
     * reload.load is NULL, the mode has no reloads. */
    struct reload_options reload;
    bool ignore_sighup; /* Only reload_request() starts a reload. */
};

struct runtime;

/* Creates the main loop and a registry with the process metrics. It starts no thread. A mode that
 * needs the broker (io/sandbox/broker.h) must start it first. */
struct runtime *runtime_new(const struct runtime_options *options);

/* Frees the runtime. The metrics in the registry need to be valid only until runtime_run() returns.
 */
void runtime_free(struct runtime *runtime);

/* These accessors may be called on any thread. runtime_reload() returns NULL without reloads. */
struct loop *runtime_loop(const struct runtime *runtime);
struct metric_registry *runtime_registry(const struct runtime *runtime);
struct reload *runtime_reload(const struct runtime *runtime);

/* Takes the mode through all phases and returns the exit code, which is 1 after a failed start or
 * runtime_fail() and otherwise 0. With a sandbox, no second thread may exist yet. */
int runtime_run(struct runtime *runtime, const struct runtime_mode *mode);

/* Begins the shutdown. May be called repeatedly, during startup, and on any thread. */
void runtime_quit(struct runtime *runtime);

/* Like runtime_quit(), but the exit code will be 1. The caller logs the reason. It may also be
 * called during the shutdown. */
void runtime_fail(struct runtime *runtime);

/* Returns true once the shutdown has been requested. May be called on any thread. */
bool runtime_is_quitting(const struct runtime *runtime);

#endif
