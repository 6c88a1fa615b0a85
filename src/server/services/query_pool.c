/* The query threads and their watchdog.
 *
 * Query threads take jobs from the queue of each class, so no thread is idle while a runnable job
 * waits. The watchdog sleeps while none of its pools has a job, and otherwise checks all jobs every
 * WATCH_MS. It signals running jobs that have timed out or are no longer wanted, and rejects
 * unwanted jobs that are still queued. It is not a timer on the main loop, because that loop blocks
 * during a reload and does not run during shutdown.
 *
 * A mutex protects the queues and the list of running jobs. It is held only briefly, whereas
 * passing each job through an event loop twice would cost more than a small query.
 *
 * - A job is in a queue, in the list of running jobs, or known only to its thread.
 * - `busy` counts queued and running jobs. Stopping rejects the former and cancels the latter, so
 *   all threads exit.
 * - There is a thread for every job that may run, so neither class waits for the other.
 * - A job continues at once after a wait, even if its slot has been taken, because it may hold a
 *   lock that other jobs need. No job of its class starts until a slot is free again.
 *
 * The number of waiting jobs is bounded by the server's connections and the number of rule groups.
 */
#include "server/services/query_pool.h"

#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "io/os/clock_io.h"
#include "io/os/cond.h"
#include "io/os/periodic_task.h"
#include "io/os/thread.h"
#include "promql/promql.h"
#include "resource/query_context.h"

#include <unistd.h>

#define WATCH_MS 100

/* A waiting job has a thread, connections and memory, so only this many free their slots. */
#define WAITING_PER_SLOT_MAX 4

/* Expressions nest up to 1000 levels deep. Unused stack pages are never touched. */
#define QUERY_STACK_BYTES ((size_t)8 << 20)

struct query_stats {
    struct gauge running, clients_running, concurrent_max;
};

TAILQ_HEAD(job_list, query_job);

/* The queued jobs and the slots of one class. */
struct job_queue {
    struct job_list jobs;
    size_t n;
    size_t slots, running;
    size_t waiting, waiting_max; /* The running jobs that wait for another service. */
};

struct query_watchdog {
    struct periodic_task periodic;
    bool started;      /* Used only on the main thread. */
    struct mutex lock; /* Protects the list of pools. Rank 1. */
    struct query_pool *pools;
};

struct query_pool {
    struct query_pool_options options;
    struct query_pool *next;   /* The next pool of the watchdog. */
    struct mutex lock;         /* Protects all following fields. Rank 6. */
    struct cond work, drained; /* Wake a query thread and query_pool_stop(), respectively. */
    struct job_queue rules, clients;
    struct job_list running;
    size_t busy, idle_threads, threads_count;
    struct thread *threads;
    bool stopping;
    struct query_stats stats;
};

static const struct metric_desc query_metrics[] = {
    METRIC(GAUGE, struct query_stats, running, "prometheus_engine_queries",
           "PromQL queries in progress, including those that wait for a query thread."),
    METRIC(GAUGE, struct query_stats, concurrent_max, "prometheus_engine_queries_concurrent_max",
           "PromQL queries that may run at once before further ones have to wait."),
};

static const struct metric_desc querier_metrics[] = {
    METRIC(GAUGE, struct query_stats, clients_running,
           "thanos_query_concurrent_gate_queries_in_flight",
           "Requests that occupy one of the slots of --query.max-concurrent."),
    METRIC(GAUGE, struct query_stats, concurrent_max, "thanos_query_concurrent_gate_queries_max",
           "The number of query slots that --query.max-concurrent allows."),
};

/* ---- queues; the caller holds the lock ---- */

static void queue_add(struct job_queue *queue, struct query_job *job)
{
    TAILQ_INSERT_TAIL(&queue->jobs, job, link);
    queue->n++;
}

static struct query_job *queue_remove(struct job_queue *queue, struct query_job *job)
{
    TAILQ_REMOVE(&queue->jobs, job, link);
    queue->n--;
    return job;
}

static struct job_queue *queue_of(struct query_pool *pool, const struct query_job *job)
{
    return job->is_rule ? &pool->rules : &pool->clients;
}

/* Returns the number of queued jobs that could start now. */
static size_t runnable_count(const struct job_queue *queue)
{
    const size_t taken = queue->running - min_size(queue->waiting, queue->waiting_max);
    return taken < queue->slots ? min_size(queue->n, queue->slots - taken) : 0;
}

/* Dequeues the next job that may run, or returns NULL. */
static struct query_job *dequeue_next(struct query_pool *pool)
{
    if (runnable_count(&pool->rules) > 0)
        return queue_remove(&pool->rules, TAILQ_FIRST(&pool->rules.jobs));
    if (runnable_count(&pool->clients) > 0)
        return queue_remove(&pool->clients, TAILQ_FIRST(&pool->clients.jobs));
    return NULL;
}

static void running_add(struct query_pool *pool, struct query_job *job)
{
    TAILQ_INSERT_HEAD(&pool->running, job, link);
    queue_of(pool, job)->running++;
    gauge_set(&pool->stats.clients_running, (double)pool->clients.running);
}

static void running_remove(struct query_pool *pool, struct query_job *job)
{
    TAILQ_REMOVE(&pool->running, job, link);
    queue_of(pool, job)->running--;
    gauge_set(&pool->stats.clients_running, (double)pool->clients.running);
}

static void set_busy(struct query_pool *pool, size_t busy)
{
    pool->busy = busy;
    gauge_set(&pool->stats.running, (double)pool->busy);
    if (pool->stopping && pool->busy == 0)
        cond_signal(&pool->drained);
}

/* ---- running ---- */

void query_job_renew(struct query_job *job)
{
    int timed_out = PROMQL_TIMED_OUT;
    atomic_store(&job->deadline_ms, clock_mono().ms + job->timeout_ms);

    /* Clear the timeout of the previous query, but never a cancellation. */
    atomic_compare_exchange_strong(job->stop, &timed_out, PROMQL_CONTINUE);
}

/* This function and the next two implement the query context of a job. */
static bool job_may_continue(void *arg, struct err *err)
{
    const struct query_job *job = arg;
    const int stop = atomic_load_explicit(job->stop, memory_order_relaxed);
    if (stop == PROMQL_CANCELLED)
        return err_set(err, ERR_CANCELLED, "query was canceled in expression evaluation");
    if (stop == PROMQL_TIMED_OUT)
        return err_set(err, ERR_TIMEOUT, "query timed out in expression evaluation");
    return true;
}

static void wake_thread(struct query_pool *pool);

static void count_wait(void *arg, int change)
{
    struct query_job *job = arg;
    struct query_pool *pool = job->pool;
    mutex_lock(&pool->lock);
    if (job->waits == 0) {
        queue_of(pool, job)->waiting++;
        wake_thread(pool);
    }
    job->waits += change;
    if (job->waits == 0)
        queue_of(pool, job)->waiting--;
    mutex_unlock(&pool->lock);
}

static void sleep_ms(int64_t ms)
{
    usleep((useconds_t)ms * 1000);
}

void query_job_ended(struct query_job *job)
{
    struct query_pool *pool = job->pool;
    query_context_set(NULL);
    mutex_lock(&pool->lock);
    running_remove(pool, job);
    set_busy(pool, pool->busy - 1);
    mutex_unlock(&pool->lock);
}

static void run_thread(void *arg)
{
    struct query_pool *pool = arg;
    mutex_lock(&pool->lock);
    for (;;) {
        struct query_job *job = dequeue_next(pool);
        if (!job && pool->stopping)
            break;
        if (!job) {
            pool->idle_threads++;
            cond_wait(&pool->work, &pool->lock);
            pool->idle_threads--;
            continue;
        }

        atomic_store(&job->deadline_ms, clock_mono().ms + job->timeout_ms);
        running_add(pool, job);
        mutex_unlock(&pool->lock);
        job->context = (struct query_context){ job_may_continue, count_wait, sleep_ms, job };
        query_context_set(&job->context);
        job->run(job); /* The job may have been freed when this returns. */
        mutex_lock(&pool->lock);
    }
    mutex_unlock(&pool->lock);
}

/* Starts one more query thread. The caller holds the lock, or no query thread exists yet. */
static bool start_thread(struct query_pool *pool, struct err *err)
{
    if (!thread_start_deep(&pool->threads[pool->threads_count],
                           pool->options.thread_name ? pool->options.thread_name : "query",
                           QUERY_STACK_BYTES, run_thread, pool, err))
        return false;
    pool->threads_count++;
    return true;
}

/* Provides a thread for a job that may have become runnable. The caller holds the lock. */
static void wake_thread(struct query_pool *pool)
{
    const size_t runnable = runnable_count(&pool->rules) + runnable_count(&pool->clients);
    if (runnable == 0 || pool->stopping)
        return;

    struct err err = { 0 };
    const size_t needed = pool->rules.running + pool->clients.running + runnable;
    const size_t threads_max = max_size(needed, pool->rules.slots + pool->clients.slots);
    if (runnable > pool->idle_threads && pool->threads_count < threads_max &&
        !start_thread(pool, &err))
        log_warn("Failed to start another query thread", LOG_INT("threads", pool->threads_count),
                 LOG_ERR(&err));
    cond_signal(&pool->work);
}

/* ---- watchdog ---- */

static bool is_wanted(const struct query_pool *pool, struct query_job *job)
{
    return !pool->stopping && (!job->is_wanted || job->is_wanted(job));
}

/* Signals the running jobs that are unwanted or have timed out. The caller holds the lock. */
static void interrupt_running(struct query_pool *pool)
{
    int64_t now_ms = clock_mono().ms;
    for (struct query_job *job = TAILQ_FIRST(&pool->running); job; job = TAILQ_NEXT(job, link)) {
        if (!is_wanted(pool, job))
            atomic_store(job->stop, PROMQL_CANCELLED);
        else if (now_ms >= atomic_load(&job->deadline_ms))
            atomic_store(job->stop, PROMQL_TIMED_OUT);
    }
}

/* Dequeues one job that is no longer wanted, or returns NULL. The caller holds the lock. */
static struct query_job *dequeue_unwanted(struct query_pool *pool, struct job_queue *queue)
{
    for (struct query_job *job = TAILQ_FIRST(&queue->jobs); job; job = TAILQ_NEXT(job, link)) {
        if (is_wanted(pool, job))
            continue;
        set_busy(pool, pool->busy - 1);
        return queue_remove(queue, job);
    }
    return NULL;
}

/* Interrupts and rejects the jobs of one pool as necessary, and returns whether any remain. */
static bool check_pool(struct query_pool *pool)
{
    mutex_lock(&pool->lock);
    interrupt_running(pool);
    for (;;) {
        struct query_job *job = dequeue_unwanted(pool, &pool->clients);
        if (!job)
            job = dequeue_unwanted(pool, &pool->rules);
        if (!job)
            break;

        /* The callback takes other locks, so it runs without this one. */
        mutex_unlock(&pool->lock);
        job->reject(job, "query was canceled in query queue");
        mutex_lock(&pool->lock);
    }

    const bool has_jobs = pool->busy > 0;
    mutex_unlock(&pool->lock);
    return has_jobs;
}

static int64_t check_pools(void *arg)
{
    struct query_watchdog *watchdog = arg;
    bool has_jobs = false;
    mutex_lock(&watchdog->lock);
    for (struct query_pool *pool = watchdog->pools; pool; pool = pool->next)
        has_jobs = check_pool(pool) || has_jobs;
    mutex_unlock(&watchdog->lock);
    return has_jobs ? WATCH_MS : PERIODIC_SUSPEND;
}

/* Adds the pool even if the thread cannot be started. */
static bool watchdog_add(struct query_watchdog *watchdog, struct query_pool *pool, struct err *err)
{
    mutex_lock(&watchdog->lock);
    pool->next = watchdog->pools;
    watchdog->pools = pool;
    mutex_unlock(&watchdog->lock);

    if (!watchdog->started)
        watchdog->started =
            periodic_task_start(&watchdog->periodic, "query-watch", check_pools, watchdog, err);
    return watchdog->started;
}

/* Removes the pool. When this returns, the watchdog has finished all callbacks of its jobs. */
static void watchdog_remove(struct query_watchdog *watchdog, const struct query_pool *pool)
{
    mutex_lock(&watchdog->lock);
    struct query_pool **link = &watchdog->pools;
    while (*link != pool)
        link = &(*link)->next;
    *link = pool->next;
    mutex_unlock(&watchdog->lock);
}

struct query_watchdog *query_watchdog_new(void)
{
    struct query_watchdog *watchdog = MEM_NEW(struct query_watchdog);
    mutex_init(&watchdog->lock);
    return watchdog;
}

void query_watchdog_free(struct query_watchdog *watchdog)
{
    if (!watchdog)
        return;
    periodic_task_stop(&watchdog->periodic);
    ASSERT(!watchdog->pools);
    mutex_deinit(&watchdog->lock);
    mem_free(watchdog);
}

/* ---- submitting ---- */

bool query_job_should_yield(struct query_job *job)
{
    struct query_pool *pool = job->pool;
    mutex_lock(&pool->lock);
    const struct job_queue *queue = queue_of(pool, job);
    const bool others_wait = queue->n > runnable_count(queue);
    mutex_unlock(&pool->lock);
    return others_wait;
}

void query_pool_submit(struct query_pool *pool, struct query_job *job)
{
    job->pool = pool;
    mutex_lock(&pool->lock);
    bool rejected = pool->stopping;
    if (!rejected) {
        queue_add(queue_of(pool, job), job);

        /* The watchdog may be suspended, because this pool had no job. */
        if (pool->busy == 0)
            periodic_task_run_within(&pool->options.watchdog->periodic, WATCH_MS);
        set_busy(pool, pool->busy + 1);
        wake_thread(pool);
    }
    mutex_unlock(&pool->lock);

    if (rejected)
        job->reject(job, "the server is shutting down");
}

/* ---- life cycle ---- */

bool query_pool_start(const struct query_pool_options *options, struct query_pool **out,
                      struct err *err)
{
    struct query_pool *pool = MEM_NEW(struct query_pool);
    pool->options = *options;
    pool->options.concurrency = min_size(max_size(options->concurrency, 1), QUERIES_RUNNING_MAX);
    TAILQ_INIT(&pool->rules.jobs);
    TAILQ_INIT(&pool->clients.jobs);
    TAILQ_INIT(&pool->running);
    pool->clients.slots = pool->options.concurrency;
    pool->rules.slots = min_size(options->rule_concurrency, QUERIES_RUNNING_MAX);
    const size_t waiting_per_slot = options->waiting_frees_slot ? WAITING_PER_SLOT_MAX : 0;
    pool->clients.waiting_max = pool->clients.slots * waiting_per_slot;
    pool->rules.waiting_max = pool->rules.slots * waiting_per_slot;
    pool->threads = mem_alloc_array(
        (pool->clients.slots + pool->rules.slots) * (1 + waiting_per_slot), sizeof *pool->threads);

    mutex_init(&pool->lock);
    cond_init(&pool->work);
    cond_init(&pool->drained);

    gauge_set(&pool->stats.concurrent_max, (double)pool->options.concurrency);
    if (options->registry)
        metric_registry_add(options->registry, query_metrics, ARRAY_LEN(query_metrics),
                            &pool->stats, NULL, NULL);
    if (options->registry && options->is_querier)
        metric_registry_add(options->registry, querier_metrics, ARRAY_LEN(querier_metrics),
                            &pool->stats, NULL, NULL);

    *out = pool;
    return watchdog_add(options->watchdog, pool, err) && start_thread(pool, err);
}

void query_pool_stop(struct query_pool *pool)
{
    if (!pool)
        return;
    mutex_lock(&pool->lock);
    pool->stopping = true;
    interrupt_running(pool);
    cond_broadcast(&pool->work);
    while (pool->busy > 0)
        cond_wait(&pool->drained, &pool->lock);
    mutex_unlock(&pool->lock);

    for (size_t i = 0; i < pool->threads_count; i++)
        thread_join(&pool->threads[i]);
    watchdog_remove(pool->options.watchdog, pool);

    cond_deinit(&pool->work);
    cond_deinit(&pool->drained);
    mutex_deinit(&pool->lock);
    mem_free(pool->threads);
    mem_free(pool);
}
