/* A thread pool for queries from the API, federation and rule evaluation. A job waits in a queue,
 * runs on a query thread, and is signaled to stop when it times out or its result is no longer
 * wanted. The timeout starts when the job begins to run.
 *
 * Clients and rules each have their own slots and their own queue, in which jobs wait in order of
 * arrival. A job runs with a query context (resource/query_context.h), which ends its waits for
 * other services and lets it free its slot during them. Threads are created on demand and then
 * kept.
 *
 * A process has one pool for each class of work, so that no class can occupy the threads of
 * another. All pools share one watchdog thread, which enforces timeouts and cancellation.
 *
 * The pool is started and stopped on the main thread. Jobs may be submitted on any thread. */
#ifndef TOCSIN_SERVER_SERVICES_QUERY_POOL_H
#define TOCSIN_SERVER_SERVICES_QUERY_POOL_H

#include "base/clock.h"
#include "base/err.h"
#include "base/metric.h"
#include "resource/query_context.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <sys/queue.h>

#define QUERIES_RUNNING_MAX 1024 /* The upper bound for `concurrency`. */
#define QUERY_NO_TIMEOUT_MS (INT64_C(1) << 40)

struct query_watchdog;

/* Creates a watchdog. Its thread starts with the first pool. Call it on the main thread. */
struct query_watchdog *query_watchdog_new(void);

/* Ends the thread and frees watchdog, which may be NULL. All its pools must have been stopped. */
void query_watchdog_free(struct query_watchdog *watchdog);

struct query_pool;
struct query_pool_options {
    struct query_watchdog *watchdog;      /* Required. */
    size_t concurrency, rule_concurrency; /* The slots for clients and for rules. */

    /* A job that waits for another service needs no slot, up to a limit on such jobs. */
    bool waiting_frees_slot;
    struct metric_registry *registry; /* NULL disables metrics. */
    bool is_querier;                  /* Also export the metrics of a Thanos querier. */
    const char *thread_name;          /* NULL means "query". */
};

/* Starts a pool. *out is set even on failure, and the caller must stop it. */
MUST_CHECK bool query_pool_start(const struct query_pool_options *options, struct query_pool **out,
                                 struct err *err);

/* Rejects waiting jobs, cancels running ones, joins the threads and frees the pool. pool may be
 * NULL. */
void query_pool_stop(struct query_pool *pool);

/* A job, which the submitter embeds in its own struct. */
struct query_job {
    /* Runs on a query thread. It must call query_job_ended() once, and may then free the job. */
    void (*run)(struct query_job *job);

    /* Called instead of `run` for a rejected job, which then belongs to the submitter again. It
     * must not block. */
    void (*reject)(struct query_job *job, const char *why);

    /* Polled by the watchdog, so it must not block. Returning false cancels the job. May be
     * NULL. */
    bool (*is_wanted)(struct query_job *job);
    _Atomic int *stop; /* The pool stores an enum promql_stop here to interrupt the running job. */
    int64_t timeout_ms;
    bool is_rule;

    /* The remaining fields are private to the pool. */
    struct query_pool *pool;
    TAILQ_ENTRY(query_job) link;
    _Atomic int64_t deadline_ms;
    struct query_context context;
    int waits; /* The threads of the job that are waiting for another service. */
};

/* Queues a job. If the pool is stopping, the job is rejected during this call. */
void query_pool_submit(struct query_pool *pool, struct query_job *job);

/* Returns whether another job of the same class is waiting for a slot. A job that runs several
 * queries should then end, and submit itself again. */
bool query_job_should_yield(struct query_job *job);

/* Ends a running job. The pool does not access it afterwards. */
void query_job_ended(struct query_job *job);

/* Restarts the timeout, for a job that runs several queries. Must be called on the job's thread. */
void query_job_renew(struct query_job *job);

#endif
