/* A thread that repeats one task, for background work that blocks and therefore cannot be a timer
 * on an event loop. After each run, the task returns the delay until its next run.
 *
 * Each task has its own thread, so a slow compaction or an unreachable bucket delays nothing else.
 * The thread causes no wake-ups between runs. The same owner must start and stop it. */
#ifndef TOCSIN_IO_OS_PERIODIC_TASK_H
#define TOCSIN_IO_OS_PERIODIC_TASK_H

#include "base/lock.h"
#include "io/os/cond.h"
#include "io/os/thread.h"

#include <stdint.h>

/* A delay that suspends the task until periodic_task_run_within() is called. */
#define PERIODIC_SUSPEND INT64_MAX

/* Runs once and returns the milliseconds from its end to the next run. */
typedef int64_t periodic_function(void *arg);

/* The fields are private. The owner initializes the struct to zero. */
struct periodic_task {
    periodic_function *task;
    void *arg;
    struct thread thread;

    struct mutex lock; /* Protects the following fields. Rank 9. */
    struct cond changed;
    int64_t due_ms; /* The monotonic time of the next run, or PERIODIC_SUSPEND. */
    bool stopping;
};

/* Starts a thread with the given name, which runs task(arg) immediately. Returns false and sets err
 * if the thread cannot be created. */
MUST_CHECK bool periodic_task_start(struct periodic_task *periodic, const char *name,
                                    periodic_function *task, void *arg, struct err *err);

/* Makes the next run begin no later than delay_ms from now, or as soon as a run that lasts longer
 * has ended. May be called on any thread between periodic_task_start() and periodic_task_stop(). */
void periodic_task_run_within(struct periodic_task *periodic, int64_t delay_ms);

/* Waits for a run in progress and ends the thread. The owner of a long task must interrupt it
 * first. Does nothing if the thread is not running. */
void periodic_task_stop(struct periodic_task *periodic);

#endif
