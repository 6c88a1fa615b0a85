/* Starts, runs and stops the components of a process, in the phases that runtime.h describes.
 *
 * The main loop also runs during startup, while the first configuration is being committed. A
 * request to quit can therefore arrive in any phase. It is recorded in a flag, which is checked
 * between the steps, and it stops the loop through a posted call. */
#include "server/runtime/runtime.h"

#include "base/log.h"
#include "base/mem.h"
#include "io/os/fs_posix.h"
#include "io/os/process_metrics.h"
#include "io/os/signals.h"
#include "io/os/systemd.h"
#include "io/sandbox/sandbox.h"

#include <signal.h>

struct runtime {
    struct loop *loop;
    struct metric_registry *registry;
    struct reload *reload; /* NULL if the mode has no reloads. */
    bool ignore_sighup;

    struct loop_call quit_call;
    atomic_bool quitting, failed;
    bool signalled; /* A termination signal was received. */
};

/* ---- quitting ---- */

static void stop_loop(void *arg)
{
    loop_stop(((struct runtime *)arg)->loop);
}

void runtime_quit(struct runtime *runtime)
{
    if (!atomic_exchange(&runtime->quitting, true))
        loop_post(runtime->loop, &runtime->quit_call);
}

void runtime_fail(struct runtime *runtime)
{
    atomic_store(&runtime->failed, true);
    runtime_quit(runtime);
}

bool runtime_is_quitting(const struct runtime *runtime)
{
    return atomic_load(&runtime->quitting);
}

static void on_signal(void *arg, int signo)
{
    struct runtime *runtime = arg;
    if (signo != SIGHUP) {
        runtime->signalled = true;
        runtime_quit(runtime);
    } else if (runtime->reload && !runtime->ignore_sighup) {
        reload_request(runtime->reload, /*request=*/NULL);
    }
}

static void restore_default_signals(void)
{
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, SIGTERM);
    sigaddset(&set, SIGINT);
    (void)signal(SIGTERM, SIG_DFL);
    (void)signal(SIGINT, SIG_DFL);
    pthread_sigmask(SIG_UNBLOCK, &set, NULL);
}

/* ---- phases ---- */

/* Applies Landlock and seccomp. If the kernel lacks one of them, the process runs without it. */
static void enter_sandbox(struct str_list writable)
{
    struct str *dirs = mem_alloc_array(writable.n + 1, sizeof *dirs);
    struct err err = { 0 };
    size_t dirs_count = 0;

    /* The component that needs a directory reports its errors later. On a frozen file system,
     * mkdir(2) blocks even if the directory exists. */
    for (size_t i = 0; i < writable.n; i++)
        if (writable.v[i].n &&
            (fs_exists(fs_posix(), writable.v[i]) || fs_mkdir_all(fs_posix(), writable.v[i], &err)))
            dirs[dirs_count++] = writable.v[i];

    bool has_landlock = sandbox_files(dirs, dirs_count, &err);
    if (!has_landlock)
        log_warn("Landlock is unavailable, so the sandbox does not restrict writes", LOG_ERR(&err));
    mem_free(dirs);

    bool has_seccomp = sandbox_calls(&err);
    if (!has_seccomp)
        log_warn("seccomp is unavailable, so the sandbox does not filter system calls",
                 LOG_ERR(&err));

    if (has_landlock || has_seccomp)
        log_info("Running in a sandbox", LOG_BOOL("landlock", has_landlock),
                 LOG_BOOL("seccomp", has_seccomp));
}

/* Runs the phases up to serve. *started counts the components whose start was called. */
static bool start_up(struct runtime *runtime, const struct runtime_mode *mode, size_t *started,
                     struct err *err)
{
    while (*started < mode->components_count) {
        const struct component *component = &mode->components[*started];
        ++*started;
        if (component->start && !component->start(component->arg, err))
            return false;
    }

    if (mode->config &&
        !reload_first(runtime->reload, discard_const(config_retain(mode->config)), err))
        return false;

    for (size_t i = 0; i < mode->components_count && !runtime_is_quitting(runtime); i++) {
        const struct component *component = &mode->components[i];
        if (component->serve && !component->serve(component->arg, err))
            return false;
    }
    return true;
}

/* Runs the last three phases in reverse order, except for components that were never started. */
static void shut_down(struct runtime *runtime, const struct runtime_mode *mode, size_t started)
{
    struct component *active = mem_alloc_array(mode->components_count + 1, sizeof *active);
    size_t active_count = 0;
    for (size_t i = mode->components_count; i-- > 0;)
        if (i < started || !mode->components[i].start)
            active[active_count++] = mode->components[i];

    reload_stop(runtime->reload);
    (void)systemd_notify(STR("STOPPING=1"));
    for (size_t i = 0; i < active_count; i++)
        if (active[i].drain)
            active[i].drain(active[i].arg);
    for (size_t i = 0; i < active_count; i++)
        if (active[i].stop)
            active[i].stop(active[i].arg);
    for (size_t i = 0; i < active_count; i++)
        if (active[i].free)
            active[i].free(active[i].arg);
    mem_free(active);
}

int runtime_run(struct runtime *runtime, const struct runtime_mode *mode)
{
    struct err err = { 0 };
    size_t started = 0;
    if (mode->sandbox)
        enter_sandbox(mode->writable_dirs);

    struct signals *signals = signals_new(runtime->loop, on_signal, runtime, &err);
    bool ok = signals && start_up(runtime, mode, &started, &err);
    config_release(mode->config);
    if (ok) {
        while (!runtime_is_quitting(runtime))
            loop_run(runtime->loop);
        log_info("Shutting down gracefully");
    } else {
        log_error(mode->failure_message, LOG_ERR(&err));
    }

    signals_free(signals);

    /* A second signal ends the process immediately. After POST /-/quit, the next signal would be
     * the first, so it must not. */
    if (runtime->signalled)
        restore_default_signals();

    atomic_store(&runtime->quitting, true);
    shut_down(runtime, mode, started);
    return ok && !atomic_load(&runtime->failed) ? 0 : 1;
}

/* ---- construction ---- */

struct runtime *runtime_new(const struct runtime_options *options)
{
    struct runtime *runtime = MEM_NEW(struct runtime);
    runtime->loop = loop_new("main");
    runtime->registry = metric_registry_new();
    runtime->ignore_sighup = options->ignore_sighup;
    runtime->quit_call = (struct loop_call){ .run = stop_loop, .arg = runtime };
    process_metrics_register(runtime->registry);

    if (options->reload.load) {
        struct reload_options reload = options->reload;
        reload.loop = runtime->loop;
        runtime->reload = reload_new(&reload);
    }
    return runtime;
}

void runtime_free(struct runtime *runtime)
{
    reload_free(runtime->reload);
    loop_free(runtime->loop);
    metric_registry_free(runtime->registry);
    mem_free(runtime);
}

struct loop *runtime_loop(const struct runtime *runtime)
{
    return runtime->loop;
}

struct metric_registry *runtime_registry(const struct runtime *runtime)
{
    return runtime->registry;
}

struct reload *runtime_reload(const struct runtime *runtime)
{
    return runtime->reload;
}
