/* Condition variables whose deadlines use the monotonic clock, so that a step of the wall clock
 * neither shortens nor extends a wait. The functions may be called on any thread, and abort if
 * pthreads reports an error. */
#ifndef TOCSIN_IO_OS_COND_H
#define TOCSIN_IO_OS_COND_H

#include "base/clock.h"
#include "base/lock.h"

struct cond {
    pthread_cond_t handle;
};

/* Initializer for a condition variable with static storage duration. */
#define COND_INIT { PTHREAD_COND_INITIALIZER }

void cond_init(struct cond *cond);
void cond_deinit(struct cond *cond);

/* Wakes one waiting thread, or all of them. */
void cond_signal(struct cond *cond);
void cond_broadcast(struct cond *cond);

/* Releases the mutex, which the caller holds, waits, and acquires it again. A wait can end without
 * a signal, so the caller tests its condition in a loop. */
void cond_wait(struct cond *cond, struct mutex *mutex);

/* Works like cond_wait(), but returns false once the deadline has passed. It may be MONO_NEVER. */
bool cond_wait_until(struct cond *cond, struct mutex *mutex, mono_ms deadline);

#endif
