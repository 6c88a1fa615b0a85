/* Wraps the condition variables of pthreads. */
#include "io/os/cond.h"

#include "base/compiler.h"

#include <errno.h>

void cond_init(struct cond *cond)
{
    const int error = pthread_cond_init(&cond->handle, NULL);
    ASSERT(!error);
}

void cond_deinit(struct cond *cond)
{
    const int error = pthread_cond_destroy(&cond->handle);
    ASSERT(!error);
}

void cond_signal(struct cond *cond)
{
    const int error = pthread_cond_signal(&cond->handle);
    ASSERT(!error);
}

void cond_broadcast(struct cond *cond)
{
    const int error = pthread_cond_broadcast(&cond->handle);
    ASSERT(!error);
}

void cond_wait(struct cond *cond, struct mutex *mutex)
{
    const int error = pthread_cond_wait(&cond->handle, &mutex->m);
    ASSERT(!error);
}

bool cond_wait_until(struct cond *cond, struct mutex *mutex, mono_ms deadline)
{
    if (deadline.ms <= 0)
        return false;

    const struct timespec until = { .tv_sec = deadline.ms / 1000,
                                    .tv_nsec = deadline.ms % 1000 * 1000000 };
    const int error = pthread_cond_clockwait(&cond->handle, &mutex->m, CLOCK_MONOTONIC, &until);
    ASSERT(!error || error == ETIMEDOUT);
    return !error;
}
