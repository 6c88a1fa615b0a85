/* Wraps the pthread locks. An error from these functions indicates a bug, so it aborts the process.
 */
#include "base/lock.h"

#include "base/compiler.h"

void mutex_init(struct mutex *l)
{
    int rc = pthread_mutex_init(&l->m, NULL);
    ASSERT(rc == 0);
}

void mutex_deinit(struct mutex *l)
{
    int rc = pthread_mutex_destroy(&l->m);
    ASSERT(rc == 0);
}

void mutex_lock(struct mutex *l)
{
    int rc = pthread_mutex_lock(&l->m);
    ASSERT(rc == 0);
}

void mutex_unlock(struct mutex *l)
{
    int rc = pthread_mutex_unlock(&l->m);
    ASSERT(rc == 0);
}

void rwlock_init(struct rwlock *l)
{
    int rc = pthread_rwlock_init(&l->l, NULL);
    ASSERT(rc == 0);
}

void rwlock_init_preferring_writers(struct rwlock *l)
{
    pthread_rwlockattr_t attributes;
    pthread_rwlockattr_init(&attributes);
    pthread_rwlockattr_setkind_np(&attributes, PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP);
    int rc = pthread_rwlock_init(&l->l, &attributes);
    ASSERT(rc == 0);
    pthread_rwlockattr_destroy(&attributes);
}

void rwlock_deinit(struct rwlock *l)
{
    int rc = pthread_rwlock_destroy(&l->l);
    ASSERT(rc == 0);
}

void rwlock_read_lock(struct rwlock *l)
{
    int rc = pthread_rwlock_rdlock(&l->l);
    ASSERT(rc == 0);
}

void rwlock_read_unlock(struct rwlock *l)
{
    int rc = pthread_rwlock_unlock(&l->l);
    ASSERT(rc == 0);
}

void rwlock_write_lock(struct rwlock *l)
{
    int rc = pthread_rwlock_wrlock(&l->l);
    ASSERT(rc == 0);
}

void rwlock_write_unlock(struct rwlock *l)
{
    int rc = pthread_rwlock_unlock(&l->l);
    ASSERT(rc == 0);
}
