/* The query threads and their watchdog.
 *
 * Query threads take jobs from two queues, rules first, so no thread is idle while a runnable job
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
 * - Client jobs occupy at most `concurrency` threads, which leaves `rule_threads` for rules.
 *
 * The number of waiting jobs is bounded by the server's connections and the number of rule groups.
 */
#include "server/services/query_pool.h"

#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "io/os/clock_io.h"
#include "io/os/periodic_task.h"
#include "io/os/thread.h"
#include "model/storage/interrupt.h"
#include "promql/promql.h"

#define WATCH_MS 100

/* Expressions nest up to 1000 levels deep. Unused stack pages are never touched. */
#define QUERY_STACK_BYTES ((size_t)8 << 20)

struct query_stats {
    struct gauge running, clients_running, concurrent_max;
};

struct job_queue {
    struct query_job *first, *last;
    size_t n;
};

struct query_watchdog {
    struct periodic_task periodic;
    bool started;      /* Used only on the main thread. */
    struct mutex lock; /* Protects the list of pools. It is taken before the lock of a pool. */
    struct query_pool *pools;
};

struct query_pool {
    struct query_pool_options o;
    struct query_pool *next; /* The next pool of the watchdog. */
    struct mutex lock; /* Protects all following fields. Rank: above the HTTP server's lock. */
    pthread_cond_t work, drained;    /* Wake a query thread and query_pool_stop(), respectively. */
    struct job_queue rules, clients; /* The waiting jobs. */
    struct query_job *running;
    size_t clients_running, busy, idle_threads, threads_count;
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

static void queue_add(struct job_queue *q, struct query_job *j)
{
    j->next = NULL;
    *(q->first ? &q->last->next : &q->first) = j;
    q->last = j;
    q->n++;
}

/* Unlinks and returns the job at *link. `before` is its predecessor, or NULL. */
static struct query_job *queue_remove(struct job_queue *q, struct query_job **link,
                                      struct query_job *before)
{
    struct query_job *j = *link;
    *link = j->next;
    if (q->last == j)
        q->last = before;
    q->n--;
    return j;
}

/* Dequeues the next job that may run, or returns NULL. */
static struct query_job *dequeue_next(struct query_pool *s)
{
    if (s->rules.first)
        return queue_remove(&s->rules, &s->rules.first, NULL);
    if (s->clients.first && s->clients_running < s->o.concurrency)
        return queue_remove(&s->clients, &s->clients.first, NULL);
    return NULL;
}

static size_t runnable(const struct query_pool *s)
{
    size_t free = s->o.concurrency - s->clients_running;
    return s->rules.n + (s->clients.n < free ? s->clients.n : free);
}

static void running_add(struct query_pool *s, struct query_job *j)
{
    j->previous = NULL;
    j->next = s->running;
    if (s->running)
        s->running->previous = j;
    s->running = j;
    s->clients_running += !j->is_rule;
    gauge_set(&s->stats.clients_running, (double)s->clients_running);
}
static void running_remove(struct query_pool *s, struct query_job *j)
{
    *(j->previous ? &j->previous->next : &s->running) = j->next;
    if (j->next)
        j->next->previous = j->previous;
    s->clients_running -= !j->is_rule;
    gauge_set(&s->stats.clients_running, (double)s->clients_running);
}

static void busy_change(struct query_pool *s, bool more)
{
    s->busy = more ? s->busy + 1 : s->busy - 1;
    gauge_set(&s->stats.running, (double)s->busy);
    if (s->stopping && s->busy == 0)
        pthread_cond_signal(&s->drained);
}

/* ---- running ---- */

void query_job_renew(struct query_job *j)
{
    int timed_out = PROMQL_TIMED_OUT;
    atomic_store(&j->deadline_ms, clock_mono().ms + j->timeout_ms);
    atomic_compare_exchange_strong(j->stop, &timed_out, PROMQL_CONTINUE);
}

/* The interrupt handler for the storage calls of a client's job. */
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

void query_job_ended(struct query_job *j)
{
    struct query_pool *s = j->pool;
    storage_set_interrupt_handler(NULL, NULL);
    mutex_lock(&s->lock);
    running_remove(s, j);
    busy_change(s, false);
    mutex_unlock(&s->lock);
}

static void run_thread(void *arg)
{
    struct query_pool *s = arg;
    mutex_lock(&s->lock);
    for (;;) {
        struct query_job *j = dequeue_next(s);
        if (!j && s->stopping)
            break;
        if (!j) {
            s->idle_threads++;
            pthread_cond_wait(&s->work, &s->lock.m);
            s->idle_threads--;
            continue;
        }

        atomic_store(&j->deadline_ms, clock_mono().ms + j->timeout_ms);
        running_add(s, j);
        mutex_unlock(&s->lock);
        if (!j->is_rule)
            storage_set_interrupt_handler(job_may_continue, j);
        j->run(j); /* The job may have been freed when this returns. */
        mutex_lock(&s->lock);
    }
    mutex_unlock(&s->lock);
}

/* Starts one more query thread. The caller holds the lock, or no query thread exists yet. */
static bool make_thread(struct query_pool *s, struct err *err)
{
    if (!thread_start_deep(&s->threads[s->threads_count],
                           s->o.thread_name ? s->o.thread_name : "query", QUERY_STACK_BYTES,
                           run_thread, s, err))
        return false;
    s->threads_count++;
    return true;
}

/* ---- watchdog ---- */

static bool is_wanted(const struct query_pool *s, struct query_job *j)
{
    return !s->stopping && (!j->is_wanted || j->is_wanted(j));
}

/* Signals the running jobs that are unwanted or have timed out. The caller holds the lock. */
static void interrupt_running(struct query_pool *s)
{
    int64_t now_ms = clock_mono().ms;
    for (struct query_job *j = s->running; j; j = j->next) {
        if (!is_wanted(s, j))
            atomic_store(j->stop, PROMQL_CANCELLED);
        else if (now_ms >= atomic_load(&j->deadline_ms))
            atomic_store(j->stop, PROMQL_TIMED_OUT);
    }
}

/* Dequeues one job that is no longer wanted, or returns NULL. The caller holds the lock. */
static struct query_job *dequeue_unwanted(struct query_pool *s, struct job_queue *q)
{
    struct query_job *before = NULL;
    for (struct query_job **link = &q->first; *link; before = *link, link = &(*link)->next) {
        if (is_wanted(s, *link))
            continue;
        busy_change(s, false);
        return queue_remove(q, link, before);
    }
    return NULL;
}

/* Interrupts and rejects the jobs of one pool as necessary, and returns whether any remain. */
static bool check_pool(struct query_pool *s)
{
    mutex_lock(&s->lock);
    interrupt_running(s);
    for (struct query_job *j;
         (j = dequeue_unwanted(s, &s->clients)) || (j = dequeue_unwanted(s, &s->rules));) {
        mutex_unlock(&s->lock);
        j->reject(j, "query was canceled in query queue");
        mutex_lock(&s->lock);
    }

    const bool has_jobs = s->busy > 0;
    mutex_unlock(&s->lock);
    return has_jobs;
}

static int64_t check_pools(void *arg)
{
    struct query_watchdog *w = arg;
    bool has_jobs = false;
    mutex_lock(&w->lock);
    for (struct query_pool *s = w->pools; s; s = s->next)
        has_jobs = check_pool(s) || has_jobs;
    mutex_unlock(&w->lock);
    return has_jobs ? WATCH_MS : PERIODIC_SUSPEND;
}

/* Adds the pool even if the thread cannot be started. */
static bool watchdog_add(struct query_watchdog *w, struct query_pool *s, struct err *err)
{
    mutex_lock(&w->lock);
    s->next = w->pools;
    w->pools = s;
    mutex_unlock(&w->lock);

    if (!w->started)
        w->started = periodic_task_start(&w->periodic, "query-watch", check_pools, w, err);
    return w->started;
}

/* Removes the pool. When this returns, the watchdog has finished all callbacks of its jobs. */
static void watchdog_remove(struct query_watchdog *w, const struct query_pool *s)
{
    mutex_lock(&w->lock);
    struct query_pool **link = &w->pools;
    while (*link != s)
        link = &(*link)->next;
    *link = s->next;
    mutex_unlock(&w->lock);
}

struct query_watchdog *query_watchdog_new(void)
{
    struct query_watchdog *w = MEM_NEW(struct query_watchdog);
    mutex_init(&w->lock);
    return w;
}

void query_watchdog_free(struct query_watchdog *w)
{
    if (!w)
        return;
    periodic_task_stop(&w->periodic);
    ASSERT(!w->pools);
    mutex_deinit(&w->lock);
    mem_free(w);
}

/* ---- submitting ---- */

bool query_pool_withdraw(struct query_pool *s, struct query_job *j)
{
    struct job_queue *q = j->is_rule ? &s->rules : &s->clients;
    struct query_job *before = NULL, **link = &q->first;
    mutex_lock(&s->lock);
    for (; *link && *link != j; link = &(*link)->next)
        before = *link;
    bool was_queued = *link != NULL;
    if (was_queued) {
        (void)queue_remove(q, link, before);
        busy_change(s, false);
    }
    mutex_unlock(&s->lock);
    return was_queued;
}

void query_pool_submit(struct query_pool *s, struct query_job *j)
{
    struct err err = { 0 };
    j->pool = s;
    mutex_lock(&s->lock);
    bool rejected = s->stopping;
    if (!rejected) {
        queue_add(j->is_rule ? &s->rules : &s->clients, j);
        if (s->busy == 0)
            periodic_task_run_within(&s->o.watchdog->periodic, WATCH_MS);
        busy_change(s, true);
        if (runnable(s) > s->idle_threads &&
            s->threads_count < s->o.concurrency + s->o.rule_threads && !make_thread(s, &err))
            log_warn("Failed to start another query thread", LOG_INT("threads", s->threads_count),
                     LOG_ERR(&err));
        pthread_cond_signal(&s->work);
    }
    mutex_unlock(&s->lock);

    if (rejected)
        j->reject(j, "the server is shutting down");
}

/* ---- life cycle ---- */

bool query_pool_start(const struct query_pool_options *o, struct query_pool **out, struct err *err)
{
    struct query_pool *s = MEM_NEW(struct query_pool);
    s->o = *o;
    s->o.concurrency = o->concurrency < 1                     ? 1
                       : o->concurrency > QUERIES_RUNNING_MAX ? QUERIES_RUNNING_MAX
                                                              : o->concurrency;
    s->threads = mem_alloc_array(s->o.concurrency + s->o.rule_threads, sizeof *s->threads);

    mutex_init(&s->lock);
    pthread_cond_init(&s->work, NULL);
    pthread_cond_init(&s->drained, NULL);

    gauge_set(&s->stats.concurrent_max, (double)s->o.concurrency);
    if (o->registry)
        metric_registry_add(o->registry, query_metrics, ARRAY_LEN(query_metrics), &s->stats, NULL,
                            NULL);
    if (o->registry && o->is_querier)
        metric_registry_add(o->registry, querier_metrics, ARRAY_LEN(querier_metrics), &s->stats,
                            NULL, NULL);

    *out = s;
    return watchdog_add(o->watchdog, s, err) && make_thread(s, err);
}

void query_pool_stop(struct query_pool *s)
{
    if (!s)
        return;
    mutex_lock(&s->lock);
    s->stopping = true;
    interrupt_running(s);
    pthread_cond_broadcast(&s->work);
    while (s->busy > 0)
        pthread_cond_wait(&s->drained, &s->lock.m);
    mutex_unlock(&s->lock);

    for (size_t i = 0; i < s->threads_count; i++)
        thread_join(&s->threads[i]);
    watchdog_remove(s->o.watchdog, s);

    pthread_cond_destroy(&s->work);
    pthread_cond_destroy(&s->drained);
    mutex_deinit(&s->lock);
    mem_free(s->threads);
    mem_free(s);
}
