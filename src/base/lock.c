/* Wraps the pthread locks. An error from these functions indicates a bug, so it aborts the process.
 */
#include "base/lock.h"

#include "base/compiler.h"

void mutex_init(struct mutex *lock)
{
    int rc = pthread_mutex_init(&lock->m, NULL);
    ASSERT(rc == 0);
}

void mutex_deinit(struct mutex *lock)
{
    int rc = pthread_mutex_destroy(&lock->m);
    ASSERT(rc == 0);
}

void mutex_lock(struct mutex *lock)
{
    int rc = pthread_mutex_lock(&lock->m);
    ASSERT(rc == 0);
}

void mutex_unlock(struct mutex *lock)
{
    int rc = pthread_mutex_unlock(&lock->m);
    ASSERT(rc == 0);
}

void rwlock_init(struct rwlock *lock)
{
    int rc = pthread_rwlock_init(&lock->l, NULL);
    ASSERT(rc == 0);
}

void rwlock_init_preferring_writers(struct rwlock *lock)
{
    pthread_rwlockattr_t attributes;
    pthread_rwlockattr_init(&attributes);
    pthread_rwlockattr_setkind_np(&attributes, PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP);
    int rc = pthread_rwlock_init(&lock->l, &attributes);
    ASSERT(rc == 0);
    pthread_rwlockattr_destroy(&attributes);
}

void rwlock_deinit(struct rwlock *lock)
{
    int rc = pthread_rwlock_destroy(&lock->l);
    ASSERT(rc == 0);
}

void rwlock_read_lock(struct rwlock *lock)
{
    int rc = pthread_rwlock_rdlock(&lock->l);
    ASSERT(rc == 0);
}

void rwlock_read_unlock(struct rwlock *lock)
{
    int rc = pthread_rwlock_unlock(&lock->l);
    ASSERT(rc == 0);
}

void rwlock_write_lock(struct rwlock *lock)
{
    int rc = pthread_rwlock_wrlock(&lock->l);
    ASSERT(rc == 0);
}

void rwlock_write_unlock(struct rwlock *lock)
{
    int rc = pthread_rwlock_unlock(&lock->l);
    ASSERT(rc == 0);
}
