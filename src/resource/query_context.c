/* Keeps the query context of each thread. */
#include "resource/query_context.h"

#include "base/lock.h"
#include "base/minmax.h"
#include "resource/query_account.h"

#define LOCK_POLL_MS_MAX 20

static _Thread_local const struct query_context *current;

void query_context_set(const struct query_context *context)
{
    current = context;
}

const struct query_context *query_context_get(void)
{
    return current;
}

bool query_context_check(struct err *err)
{
    return (!current || current->check(current->arg, err)) && query_account_check(err);
}

bool query_context_is_done(void)
{
    struct err ignored;
    return !query_context_check(&ignored);
}

bool query_context_interrupted(struct err *err)
{
    return query_context_check(err) && err_set(err, ERR_CANCELLED, "the process is shutting down");
}

void query_context_begin_wait(void)
{
    if (current)
        current->count_wait(current->arg, 1);
}

void query_context_end_wait(void)
{
    if (current)
        current->count_wait(current->arg, -1);
}

bool query_context_lock(struct mutex *mutex, struct err *err)
{
    if (!current) {
        mutex_lock(mutex);
        return true;
    }
    if (pthread_mutex_trylock(&mutex->m) == 0)
        return true;

    bool is_locked = false;
    query_context_begin_wait();
    for (int64_t attempt = 1; !is_locked && query_context_check(err); attempt++) {
        current->sleep_ms(min_i64(attempt, LOCK_POLL_MS_MAX));
        is_locked = pthread_mutex_trylock(&mutex->m) == 0;
    }
    query_context_end_wait();
    return is_locked;
}
