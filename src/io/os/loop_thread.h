/* A thread that does nothing but run a loop. The loop stays its maker's, who has it to himself before the start and after the stop.
 *
 * Thread: start and stop by the same owner. Zeroed is one that was never started, and stopping that does nothing. */
#ifndef TOCSIN_IO_OS_LOOP_THREAD_H
#define TOCSIN_IO_OS_LOOP_THREAD_H

#include "io/os/loop.h"
#include "io/os/thread.h"

struct loop_thread {
    struct thread thread;
    struct loop *loop;
    struct loop_call last;
};

MUST_CHECK bool loop_thread_start(struct loop_thread *t, const char *name, struct loop *loop,
                                  struct err *err);

/* Each takes its turn behind what was posted before, and joins. */
void loop_thread_stop(struct loop_thread *t);
void loop_thread_stop_by(struct loop_thread *t, void (*end)(void *arg),
                         void *arg); /* `end` sees to it that the loop stops */
void loop_thread_drain(struct loop_thread *t, int64_t most_ms, bool (*is_through)(void *arg),
                       void *arg); /* asked on the loop */

#endif
