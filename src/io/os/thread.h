/* Named threads with small stacks. A new thread blocks all signals except crash signals, because
 * the main thread's event loop handles them (see signals.h).
 *
 * A thread must be started and joined by the same owner. */
#ifndef TOCSIN_IO_OS_THREAD_H
#define TOCSIN_IO_OS_THREAD_H

#include "base/err.h"

#include <pthread.h>
#include <stdbool.h>
#include <stddef.h>

/* The default stack size. Pages are committed on first use. Sanitizer builds use four times the
 * requested size. */
#define THREAD_STACK_BYTES (256 * 1024)

struct thread {
    pthread_t id;
    bool started;
};

/* Runs main(arg) on a new thread. The first 15 bytes of name are copied. Returns false and sets err
 * if the thread cannot be created. */
MUST_CHECK bool thread_start(struct thread *thread, const char *name, void (*main)(void *arg),
                             void *arg, struct err *err);

/* Works like thread_start() with a stack of stack_bytes. Use it for code that recurses over its
 * input. */
MUST_CHECK bool thread_start_deep(struct thread *thread, const char *name, size_t stack_bytes,
                                  void (*main)(void *arg), void *arg, struct err *err);

/* Waits for the thread to exit. Does nothing if it was never started. */
void thread_join(struct thread *thread);

#endif
