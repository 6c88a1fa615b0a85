/* The pool that runs queries, whoever asks: people through the API, rules, federation. A job is whatever has to be done on a query
 * thread; it waits for its turn, is watched while it runs, and is told to stop when its time is over or nobody wants it any more.
 *
 * At most `concurrency` jobs of people run at a time; further ones wait in the order of their arrival. Rules come first, and never
 * wait for people: `rule_threads` threads are never taken by others. Threads are made as they are needed and kept. A job's
 * timeout begins when it begins to run.
 *
 * Thread: queries_submit on any; start and stop on main. */
#ifndef TOCSIN_SERVER_QUERY_QUERY_POOL_H
#define TOCSIN_SERVER_QUERY_QUERY_POOL_H

#include "base/clock.h"
#include "base/err.h"
#include "base/metric.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>

#define QUERIES_RUNNING_MAX 1024 /* of people, whatever `concurrency` says */

struct queries;
struct queries_options {
    size_t concurrency, rule_threads;
    struct metric_registry *registry; /* NULL: not measured */
    const char *thread_name;          /* NULL: "query" */
};
MUST_CHECK bool queries_start(const struct queries_options *o, struct queries **out,
                              struct err *err);
/* What waits is refused, what runs is stopped. NULL is fine. */
void queries_stop(struct queries *s);

/* Embedded in the asker's own struct. */
struct query_job {
    void (*run)(
        struct query_job *
            j); /* on a query thread; calls query_job_ended() once, after which it may free the job */
    void (*refuse)(struct query_job *j,
                   const char *why); /* instead of run; the job is the asker's again */
    bool (*is_wanted)(
        struct query_job *j); /* asked now and then, on another thread; NULL: always */
    _Atomic int *stop;        /* enum promql_stop, set from outside while it runs */
    int64_t timeout_ms;
    bool is_rule;

    /* the pool's */
    struct queries *queries;
    struct query_job *next, *previous;
    _Atomic int64_t deadline_ms;
};
void queries_submit(struct queries *s, struct query_job *j);
/* Takes back a job that has not begun: true, and neither run nor refuse is called. */
bool queries_withdraw(struct queries *s, struct query_job *j);
void query_job_ended(struct query_job *j); /* nobody looks at it any more */
/* For jobs that ask several queries: the time of the next one begins. On the job's thread. */
void query_job_renew(struct query_job *j);

#endif
