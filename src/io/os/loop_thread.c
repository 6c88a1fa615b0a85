/* Runs an event loop on its own thread, and stops it by posting a final call. */
#include "io/os/loop_thread.h"

#include "io/os/clock_io.h"
#include "io/os/log_queue.h"

#define DRAIN_POLL_MS 10

static void run_loop(void *loop)
{
    loop_run(loop);
}

bool loop_thread_start(struct loop_thread *t, const char *name, struct loop *loop, struct err *err)
{
    /* No loop may wait for the log output. The process has entered its sandbox by now. */
    log_queue_start();

    t->loop = loop;
    return thread_start(&t->thread, name, run_loop, loop, err);
}

void loop_thread_stop_by(struct loop_thread *t, void (*end)(void *arg), void *arg)
{
    if (!t->thread.started)
        return;
    t->last = (struct loop_call){ .run = end, .arg = arg };
    loop_post(t->loop, &t->last);
    thread_join(&t->thread);
}

static void stop_loop(void *loop)
{
    loop_stop(loop);
}

void loop_thread_stop(struct loop_thread *t)
{
    loop_thread_stop_by(t, stop_loop, t->loop);
}

struct drain {
    struct loop *loop;
    struct loop_timer timer;
    mono_ms until;
    bool (*is_through)(void *arg);
    void *arg;
};

static void check_drained(void *arg)
{
    struct drain *d = arg;
    if (d->is_through(d->arg) || !mono_before(loop_now(d->loop), d->until))
        loop_stop(d->loop);
    else
        loop_timer_in(d->loop, &d->timer, DRAIN_POLL_MS);
}

void loop_thread_drain(struct loop_thread *t, int64_t timeout_ms, bool (*is_drained)(void *arg),
                       void *arg)
{
    struct drain d = { t->loop,
                       { .fire = check_drained, .arg = &d },
                       mono_add(clock_mono(), timeout_ms),
                       is_drained,
                       arg };
    loop_thread_stop_by(t, check_drained, &d);
}
