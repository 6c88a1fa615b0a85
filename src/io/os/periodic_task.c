/* Repeats a blocking background task on its own thread. The thread sleeps on a condition variable
 * until the task is due.
 *
 * The due time is cleared before each run, and afterwards only moves to earlier times. A call of
 * periodic_task_run_within() during a run is therefore not lost, whatever delay the task returns. */
#include "io/os/periodic_task.h"

#include "io/os/clock_io.h"

#include <time.h>

/* Moves the next run to delay_ms from now unless it is due earlier. The caller holds the lock. */
static void advance_due_time(struct periodic_task *p, int64_t delay_ms)
{
    const int64_t now_ms = clock_mono().ms;
    if (delay_ms >= p->due_ms - now_ms)
        return;
    p->due_ms = now_ms + delay_ms;
    pthread_cond_signal(&p->changed);
}

/* Sleeps until the due time or a change of the state. The caller holds the lock. */
static void wait_for_change(struct periodic_task *p, int64_t remaining_ms)
{
    if (p->due_ms == PERIODIC_SUSPEND) {
        pthread_cond_wait(&p->changed, &p->lock.m);
        return;
    }

    struct timespec until;
    clock_gettime(CLOCK_MONOTONIC, &until);
    until.tv_nsec += remaining_ms % 1000 * 1000000;
    until.tv_sec += remaining_ms / 1000 + until.tv_nsec / 1000000000;
    until.tv_nsec %= 1000000000;
    pthread_cond_timedwait(&p->changed, &p->lock.m, &until);
}

static void repeat_task(void *arg)
{
    struct periodic_task *p = arg;
    mutex_lock(&p->lock);
    while (!p->stopping) {
        const int64_t remaining_ms = p->due_ms - clock_mono().ms;
        if (remaining_ms > 0) {
            wait_for_change(p, remaining_ms);
            continue;
        }

        p->due_ms = PERIODIC_SUSPEND;
        mutex_unlock(&p->lock);
        const int64_t delay_ms = p->task(p->arg);
        mutex_lock(&p->lock);
        advance_due_time(p, delay_ms);
    }
    mutex_unlock(&p->lock);
}

static void deinit(struct periodic_task *p)
{
    pthread_cond_destroy(&p->changed);
    mutex_deinit(&p->lock);
    *p = (struct periodic_task){ 0 };
}

bool periodic_task_start(struct periodic_task *p, const char *name, periodic_function *task,
                         void *arg, struct err *err)
{
    *p = (struct periodic_task){ .task = task, .arg = arg, .due_ms = clock_mono().ms };
    mutex_init(&p->lock);

    pthread_condattr_t attr;
    pthread_condattr_init(&attr);
    pthread_condattr_setclock(&attr, CLOCK_MONOTONIC);
    pthread_cond_init(&p->changed, &attr);
    pthread_condattr_destroy(&attr);

    if (thread_start(&p->thread, name, repeat_task, p, err))
        return true;
    deinit(p);
    return false;
}

void periodic_task_run_within(struct periodic_task *p, int64_t delay_ms)
{
    mutex_lock(&p->lock);
    advance_due_time(p, delay_ms);
    mutex_unlock(&p->lock);
}

void periodic_task_stop(struct periodic_task *p)
{
    if (!p->task)
        return;
    mutex_lock(&p->lock);
    p->stopping = true;
    pthread_cond_signal(&p->changed);
    mutex_unlock(&p->lock);

    thread_join(&p->thread);
    deinit(p);
}
