/* Runs slow or blocking tasks in parallel. Temporary threads fetch task indexes from a shared
 * atomic counter. */
#include "io/os/parallel.h"

#include "io/os/thread.h"

#include <stdatomic.h>

struct jobs {
    size_t n;
    _Atomic size_t next;
    void (*one)(void *job, size_t i);
    void *job;
};

static void run_tasks(void *arg)
{
    struct jobs *j = arg;
    for (size_t i; (i = atomic_fetch_add(&j->next, 1)) < j->n;)
        j->one(j->job, i);
}

void parallel_run(const char *name, size_t threads, size_t n, void (*one)(void *job, size_t i),
                  void *job)
{
    struct thread workers[PARALLEL_THREADS_MAX] = { 0 };
    struct jobs j = { .n = n, .one = one, .job = job };
    struct err ignored;
    size_t count = threads < PARALLEL_THREADS_MAX ? threads : PARALLEL_THREADS_MAX;
    if (count >= n)
        count = n ? n - 1 : 0;
    for (size_t i = 0; i < count; i++)
        if (!thread_start(&workers[i], name, run_tasks, &j, &ignored))
            break; /* The threads that did start complete all tasks. */
    run_tasks(&j);
    for (size_t i = 0; i < count; i++)
        thread_join(&workers[i]);
}
