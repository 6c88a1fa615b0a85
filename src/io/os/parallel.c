/* Runs slow or blocking tasks in parallel. Temporary threads fetch task indexes from a shared
 * atomic counter. */
#include "io/os/parallel.h"

#include "base/minmax.h"
#include "io/os/thread.h"
#include "resource/query_context.h"

#include <stdatomic.h>

struct jobs {
    size_t n;
    _Atomic size_t next;
    void (*task)(void *job, size_t i);
    void *job;
    const struct query_context *context;
};

static void run_tasks(void *arg)
{
    struct jobs *jobs = arg;
    query_context_set(jobs->context);
    for (;;) {
        const size_t index = atomic_fetch_add(&jobs->next, 1);
        if (index >= jobs->n)
            return;
        jobs->task(jobs->job, index);
    }
}

void parallel_run(const char *name, size_t threads, size_t n, void (*task)(void *job, size_t i),
                  void *job)
{
    struct thread workers[PARALLEL_THREADS_MAX] = { 0 };
    struct jobs jobs = { .n = n, .task = task, .job = job, .context = query_context_get() };
    struct err ignored;
    size_t worker_count = min_size(threads, PARALLEL_THREADS_MAX);
    if (worker_count >= n)
        worker_count = n ? n - 1 : 0; /* The calling thread takes a task too. */
    for (size_t i = 0; i < worker_count; i++)
        if (!thread_start(&workers[i], name, run_tasks, &jobs, &ignored))
            break; /* The threads that did start complete all tasks. */
    run_tasks(&jobs);
    for (size_t i = 0; i < worker_count; i++)
        thread_join(&workers[i]);
}
