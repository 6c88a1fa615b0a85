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

void runtime_quit(struct runtime *r)
{
    if (!atomic_exchange(&r->quitting, true))
        loop_post(r->loop, &r->quit_call);
}

void runtime_fail(struct runtime *r)
{
    atomic_store(&r->failed, true);
    runtime_quit(r);
}

bool runtime_is_quitting(const struct runtime *r)
{
    return atomic_load(&r->quitting);
}

static void on_signal(void *arg, int signo)
{
    struct runtime *r = arg;
    if (signo != SIGHUP) {
        r->signalled = true;
        runtime_quit(r);
    } else if (r->reload && !r->ignore_sighup) {
        reload_request(r->reload, NULL);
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
    size_t n = 0;

    /* The component that needs a directory reports its errors later. */
    for (size_t i = 0; i < writable.n; i++)
        if (writable.v[i].n && fs_mkdir_all(fs_posix(), writable.v[i], &err))
            dirs[n++] = writable.v[i];

    bool files = sandbox_files(dirs, n, &err);
    if (!files)
        log_warn("Landlock is unavailable, so the sandbox does not restrict writes", LOG_ERR(&err));
    mem_free(dirs);

    bool calls = sandbox_calls(&err);
    if (!calls)
        log_warn("seccomp is unavailable, so the sandbox does not filter system calls",
                 LOG_ERR(&err));

    if (files || calls)
        log_info("Running in a sandbox", LOG_BOOL("landlock", files), LOG_BOOL("seccomp", calls));
}

/* Runs the phases up to serve. *started counts the components whose start was called. */
static bool start_up(struct runtime *r, const struct runtime_mode *mode, size_t *started,
                     struct err *err)
{
    while (*started < mode->components_count) {
        const struct component *c = &mode->components[(*started)++];
        if (c->start && !c->start(c->arg, err))
            return false;
    }

    if (mode->config &&
        !reload_first(r->reload, (struct config *)(uintptr_t)config_retain(mode->config), err))
        return false;

    for (size_t i = 0; i < mode->components_count && !runtime_is_quitting(r); i++) {
        const struct component *c = &mode->components[i];
        if (c->serve && !c->serve(c->arg, err))
            return false;
    }
    return true;
}

static void shut_down(struct runtime *r, const struct runtime_mode *mode, size_t started)
{
    struct component *active = mem_alloc_array(mode->components_count + 1, sizeof *active);
    size_t n = 0;
    for (size_t i = mode->components_count; i-- > 0;)
        if (i < started || !mode->components[i].start)
            active[n++] = mode->components[i];

    reload_stop(r->reload);
    (void)systemd_notify(STR("STOPPING=1"));
    for (size_t i = 0; i < n; i++)
        if (active[i].drain)
            active[i].drain(active[i].arg);
    for (size_t i = 0; i < n; i++)
        if (active[i].stop)
            active[i].stop(active[i].arg);
    for (size_t i = 0; i < n; i++)
        if (active[i].free)
            active[i].free(active[i].arg);
    mem_free(active);
}

int runtime_run(struct runtime *r, const struct runtime_mode *mode)
{
    struct err err = { 0 };
    size_t started = 0;
    if (mode->sandbox)
        enter_sandbox(mode->writable_dirs);

    struct signals *signals = signals_new(r->loop, on_signal, r, &err);
    bool ok = signals && start_up(r, mode, &started, &err);
    config_release(mode->config);
    if (ok) {
        while (!runtime_is_quitting(r))
            loop_run(r->loop);
        log_info("Shutting down gracefully");
    } else {
        log_error(mode->failure_message, LOG_ERR(&err));
    }

    /* After POST /-/quit, a first signal must not end the process immediately. */
    signals_free(signals);
    if (r->signalled)
        restore_default_signals();

    atomic_store(&r->quitting, true);
    shut_down(r, mode, started);
    return ok && !atomic_load(&r->failed) ? 0 : 1;
}

/* ---- construction ---- */

struct runtime *runtime_new(const struct runtime_options *options)
{
    struct runtime *r = MEM_NEW(struct runtime);
    r->loop = loop_new("main");
    r->registry = metric_registry_new();
    r->ignore_sighup = options->ignore_sighup;
    r->quit_call = (struct loop_call){ .run = stop_loop, .arg = r };
    process_metrics_register(r->registry);

    if (options->reload.load) {
        struct reload_options reload = options->reload;
        reload.loop = r->loop;
        r->reload = reload_new(&reload);
    }
    return r;
}

void runtime_free(struct runtime *r)
{
    reload_free(r->reload);
    loop_free(r->loop);
    metric_registry_free(r->registry);
    mem_free(r);
}

struct loop *runtime_loop(const struct runtime *r)
{
    return r->loop;
}

struct metric_registry *runtime_registry(const struct runtime *r)
{
    return r->registry;
}

struct reload *runtime_reload(const struct runtime *r)
{
    return r->reload;
}
