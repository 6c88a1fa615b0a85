/* A thread that runs an event loop. The caller owns the loop and may use it directly before the
 * thread starts and after it stops.
 *
 * The same owner must start and stop the thread. Stopping a zero-initialized loop_thread does
 * nothing. Each stop function runs after the calls already posted to the loop, and then joins the
 * thread. */
#ifndef TOCSIN_IO_OS_LOOP_THREAD_H
#define TOCSIN_IO_OS_LOOP_THREAD_H

#include "io/os/loop.h"
#include "io/os/thread.h"

struct loop_thread {
    struct thread thread;
    struct loop *loop;
    struct loop_call last;
};

/* Runs loop on a new thread. Returns false and sets err if the thread cannot be created. */
MUST_CHECK bool loop_thread_start(struct loop_thread *thread, const char *name, struct loop *loop,
                                  struct err *err);

/* Stops the loop. */
void loop_thread_stop(struct loop_thread *thread);

/* Calls end on the loop's thread. end must arrange for the loop to stop. */
void loop_thread_stop_by(struct loop_thread *thread, void (*end)(void *arg), void *arg);

/* Polls is_drained on the loop's thread, and stops the loop when it returns true or timeout_ms has
 * passed. */
void loop_thread_drain(struct loop_thread *thread, int64_t timeout_ms,
                       bool (*is_drained)(void *arg), void *arg);

#endif
