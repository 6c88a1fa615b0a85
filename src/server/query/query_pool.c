/* A job's life:  any thread: submit -> a query thread: run -> ended, its asker goes on.
 *
 * Query threads take from two queues, rules first, so that none idles while something waits that may run. The watch thread
 * sleeps while no job is there; else it looks at all of them every WATCH_MS: those whose time is over or that nobody wants are
 * told to stop, and those of them that still wait are refused by it.
 *
 * Why a lock: queues and list of running jobs are touched for a few instructions by threads that would otherwise
 * have to pass each job through a loop twice, which costs more than a small query itself.
 *
 * Q1  A job is in a queue, or in the list of those that run, or nobody but its thread knows it.
 * Q2  `busy` counts what is in any; waiting ones are refused at stop, running ones are stopped, so threads and queues end.
 * Q3  People hold at most `concurrency` threads, so `rule_threads` of them are always for rules.
 * Bounds: concurrency + rule_threads threads; waiting jobs are bounded by the connections of the server, and by groups. */
#include "server/query/query_pool.h"

#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "io/os/clock_io.h"
#include "io/os/thread.h"
#include "promql/promql.h"

#include <time.h>

#define WATCH_MS          100
#define QUERY_STACK_BYTES ((size_t)8 << 20) /* expressions nest up to 1000 deep; touched lazily */

struct query_stats {
    struct gauge running, concurrent_max;
};

struct job_queue {
    struct query_job *first, *last;
    size_t n;
};

struct queries {
    struct queries_options o;
    struct lock lock;               /* guards all that follows; rank: above the HTTP server's */
    pthread_cond_t work, watch;     /* something to run; something to watch */
    struct job_queue rules, people; /* waiting */
    struct query_job *running;
    size_t people_running, busy, idle_threads, threads_count;
    struct thread *threads;
    bool stopping;
    struct thread watch_thread;
    struct query_stats stats;
};

static const struct metric_desc query_metrics[] = {
    METRIC(GAUGE, struct query_stats, running, "prometheus_engine_queries",
           "PromQL queries in progress, including those that wait for a query thread."),
    METRIC(GAUGE, struct query_stats, concurrent_max, "prometheus_engine_queries_concurrent_max",
           "PromQL queries that may run at once before further ones have to wait."),
};

/* ---- queues; with the lock held ---- */

static void queue_add(struct job_queue *q, struct query_job *j)
{
    j->next = NULL;
    *(q->first ? &q->last->next : &q->first) = j;
    q->last = j;
    q->n++;
}

/* Takes out what *link points at; `before` is the job before it. */
static struct query_job *queue_take(struct job_queue *q, struct query_job **link,
                                    struct query_job *before)
{
    struct query_job *j = *link;
    *link = j->next;
    if (q->last == j)
        q->last = before;
    q->n--;
    return j;
}

/* The next job that may run; NULL: none. */
static struct query_job *take_next(struct queries *s)
{
    if (s->rules.first)
        return queue_take(&s->rules, &s->rules.first, NULL);
    if (s->people.first && s->people_running < s->o.concurrency)
        return queue_take(&s->people, &s->people.first, NULL);
    return NULL;
}

static size_t runnable(const struct queries *s)
{
    size_t free = s->o.concurrency - s->people_running;
    return s->rules.n + (s->people.n < free ? s->people.n : free);
}

static void running_add(struct queries *s, struct query_job *j)
{
    j->previous = NULL;
    j->next = s->running;
    if (s->running)
        s->running->previous = j;
    s->running = j;
    s->people_running += !j->is_rule;
}
static void running_remove(struct queries *s, struct query_job *j)
{
    *(j->previous ? &j->previous->next : &s->running) = j->next;
    if (j->next)
        j->next->previous = j->previous;
    s->people_running -= !j->is_rule;
}

static void busy_change(struct queries *s, bool more)
{
    s->busy = more ? s->busy + 1 : s->busy - 1;
    gauge_set(&s->stats.running, (double)s->busy);
}

/* ---- running ---- */

void query_job_renew(struct query_job *j)
{
    int timed_out = PROMQL_TIMED_OUT;
    atomic_store(&j->deadline_ms, clock_mono().ms + j->timeout_ms);
    atomic_compare_exchange_strong(j->stop, &timed_out, PROMQL_GO_ON);
}

void query_job_ended(struct query_job *j)
{
    struct queries *s = j->queries;
    lock_take(&s->lock);
    running_remove(s, j);
    busy_change(s, false);
    lock_give(&s->lock);
}

static void run_thread(void *arg)
{
    struct queries *s = arg;
    lock_take(&s->lock);
    for (;;) {
        struct query_job *j = take_next(s);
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
        lock_give(&s->lock);
        j->run(j); /* j is gone */
        lock_take(&s->lock);
    }
    lock_give(&s->lock);
}

/* With the lock held, or before there is a second thread. */
static bool make_thread(struct queries *s, struct err *err)
{
    if (!thread_start_deep(&s->threads[s->threads_count],
                           s->o.thread_name ? s->o.thread_name : "query", QUERY_STACK_BYTES,
                           run_thread, s, err))
        return false;
    s->threads_count++;
    return true;
}

/* ---- watching ---- */

static bool is_wanted(const struct queries *s, struct query_job *j)
{
    return !s->stopping && (!j->is_wanted || j->is_wanted(j));
}

/* With the lock held. */
static void look_at_running(struct queries *s)
{
    int64_t now_ms = clock_mono().ms;
    for (struct query_job *j = s->running; j; j = j->next) {
        if (!is_wanted(s, j))
            atomic_store(j->stop, PROMQL_CANCELLED);
        else if (now_ms >= atomic_load(&j->deadline_ms))
            atomic_store(j->stop, PROMQL_TIMED_OUT);
    }
}

/* Takes one job that nobody wants out of a queue; NULL: there is none. With the lock held. */
static struct query_job *take_unwanted(struct queries *s, struct job_queue *q)
{
    struct query_job *before = NULL;
    for (struct query_job **link = &q->first; *link; before = *link, link = &(*link)->next) {
        if (is_wanted(s, *link))
            continue;
        busy_change(s, false);
        return queue_take(q, link, before);
    }
    return NULL;
}

static void watch_wait(struct queries *s)
{
    struct timespec until;
    clock_gettime(CLOCK_MONOTONIC, &until);
    until.tv_nsec += WATCH_MS * 1000000L;
    until.tv_sec += until.tv_nsec / 1000000000L;
    until.tv_nsec %= 1000000000L;
    pthread_cond_timedwait(&s->watch, &s->lock.m, &until);
}

static void watch_thread(void *arg)
{
    struct queries *s = arg;
    lock_take(&s->lock);
    while (!s->stopping || s->busy) {
        if (s->busy == 0) {
            pthread_cond_wait(&s->watch, &s->lock.m);
            continue;
        }
        watch_wait(s);
        look_at_running(s);
        for (struct query_job *j;
             (j = take_unwanted(s, &s->people)) || (j = take_unwanted(s, &s->rules));) {
            lock_give(&s->lock);
            j->refuse(j, "query was canceled in query queue");
            lock_take(&s->lock);
        }
    }
    lock_give(&s->lock);
}

bool queries_withdraw(struct queries *s, struct query_job *j)
{
    struct job_queue *q = j->is_rule ? &s->rules : &s->people;
    struct query_job *before = NULL, **link = &q->first;
    lock_take(&s->lock);
    for (; *link && *link != j; link = &(*link)->next)
        before = *link;
    bool waits = *link != NULL;
    if (waits) {
        (void)queue_take(q, link, before);
        busy_change(s, false);
    }
    lock_give(&s->lock);
    return waits;
}

void queries_submit(struct queries *s, struct query_job *j)
{
    struct err err = { 0 };
    j->queries = s;
    lock_take(&s->lock);
    bool refused = s->stopping;
    if (!refused) {
        queue_add(j->is_rule ? &s->rules : &s->people, j);
        if (s->busy == 0)
            pthread_cond_signal(&s->watch);
        busy_change(s, true);
        if (runnable(s) > s->idle_threads &&
            s->threads_count < s->o.concurrency + s->o.rule_threads && !make_thread(s, &err))
            log_warn("No more threads for queries", LOG_INT("threads", s->threads_count),
                     LOG_ERR(&err));
        pthread_cond_signal(&s->work);
    }
    lock_give(&s->lock);
    if (refused)
        j->refuse(j, "the server is shutting down");
}

/* ---- start and end ---- */

bool queries_start(const struct queries_options *o, struct queries **out, struct err *err)
{
    struct queries *s = MEM_NEW(struct queries);
    pthread_condattr_t attr;
    s->o = *o;
    s->o.concurrency = o->concurrency < 1                     ? 1
                       : o->concurrency > QUERIES_RUNNING_MAX ? QUERIES_RUNNING_MAX
                                                              : o->concurrency;
    s->threads = mem_alloc_array(s->o.concurrency + s->o.rule_threads, sizeof *s->threads);
    lock_init(&s->lock);
    pthread_condattr_init(&attr);
    pthread_condattr_setclock(&attr, CLOCK_MONOTONIC);
    pthread_cond_init(&s->work, NULL);
    pthread_cond_init(&s->watch, &attr);
    pthread_condattr_destroy(&attr);
    gauge_set(&s->stats.concurrent_max, (double)s->o.concurrency);
    if (o->registry)
        metric_registry_add(o->registry, query_metrics, ARRAY_LEN(query_metrics), &s->stats, NULL,
                            NULL);
    *out = s;
    return thread_start(&s->watch_thread, "query-watch", watch_thread, s, err) &&
           make_thread(s, err);
}

void queries_stop(struct queries *s)
{
    if (!s)
        return;
    lock_take(&s->lock);
    s->stopping = true;
    look_at_running(s);
    pthread_cond_broadcast(&s->work);
    pthread_cond_signal(&s->watch);
    lock_give(&s->lock);
    for (size_t i = 0; i < s->threads_count; i++)
        thread_join(&s->threads[i]);
    thread_join(&s->watch_thread);
    pthread_cond_destroy(&s->work);
    pthread_cond_destroy(&s->watch);
    lock_deinit(&s->lock);
    mem_free(s->threads);
    mem_free(s);
}
