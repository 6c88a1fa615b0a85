/* Mutexes and reader-writer locks. These wrap the pthread functions and abort if one fails.
 *
 * Each lock's comment gives its rank (docs/developers/internals/locks.md). To avoid deadlocks, a
 * thread that holds a lock acquires only locks of a higher rank. Locks are not recursive. */
#ifndef TOCSIN_BASE_LOCK_H
#define TOCSIN_BASE_LOCK_H

#include <pthread.h>

struct mutex {
    pthread_mutex_t m;
};

struct rwlock {
    pthread_rwlock_t l;
};

/* Initializer for a mutex with static storage duration. */
#define MUTEX_INIT { PTHREAD_MUTEX_INITIALIZER }

void mutex_init(struct mutex *lock);
void mutex_deinit(struct mutex *lock);
void mutex_lock(struct mutex *lock);
void mutex_unlock(struct mutex *lock);

void rwlock_init(struct rwlock *lock);

/* Initializes a lock whose new readers wait behind a waiting writer. With rwlock_init(), readers
 * that overlap can exclude writers for ever. */
void rwlock_init_preferring_writers(struct rwlock *lock);
void rwlock_deinit(struct rwlock *lock);
void rwlock_read_lock(struct rwlock *lock);
void rwlock_read_unlock(struct rwlock *lock);
void rwlock_write_lock(struct rwlock *lock);
void rwlock_write_unlock(struct rwlock *lock);

#endif
