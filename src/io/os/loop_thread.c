/* Runs an event loop on its own thread, and stops it by posting a final call. */
#include "io/os/loop_thread.h"

#include "io/os/clock_io.h"
#include "io/os/log_queue.h"

#define DRAIN_POLL_MS 10

static void run_loop(void *loop)
{
    loop_run(loop);
}

bool loop_thread_start(struct loop_thread *thread, const char *name, struct loop *loop,
                       struct err *err)
{
    /* No loop may wait for the log output. The process has entered its sandbox by now. */
    log_queue_start();

    thread->loop = loop;
    return thread_start(&thread->thread, name, run_loop, loop, err);
}

void loop_thread_stop_by(struct loop_thread *thread, void (*end)(void *arg), void *arg)
{
    if (!thread->thread.started)
        return;
    thread->last = (struct loop_call){ .run = end, .arg = arg };
    loop_post(thread->loop, &thread->last);
    thread_join(&thread->thread);
}

static void stop_loop(void *loop)
{
    loop_stop(loop);
}

void loop_thread_stop(struct loop_thread *thread)
{
    loop_thread_stop_by(thread, stop_loop, thread->loop);
}

struct drain {
    struct loop *loop;
    struct loop_timer timer;
    mono_ms until;
    bool (*is_drained)(void *arg);
    void *arg;
};

static void check_drained(void *arg)
{
    struct drain *drain = arg;
    if (drain->is_drained(drain->arg) || !mono_before(loop_now(drain->loop), drain->until))
        loop_stop(drain->loop);
    else
        loop_timer_in(drain->loop, &drain->timer, DRAIN_POLL_MS);
}

void loop_thread_drain(struct loop_thread *thread, int64_t timeout_ms,
                       bool (*is_drained)(void *arg), void *arg)
{
    struct drain drain = { .loop = thread->loop,
                           .timer = { .fire = check_drained, .arg = &drain },
                           .until = mono_add(clock_mono(), timeout_ms),
                           .is_drained = is_drained,
                           .arg = arg };
    loop_thread_stop_by(thread, check_drained, &drain);
}
