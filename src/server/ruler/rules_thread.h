/* The rules thread: keeps the schedule of the rule groups (rules/manager.h) and takes part in reloads. Groups are evaluated as
 * jobs of the query pool, several at a time; what comes of them goes to the store and to the alert sink.
 *
 * Thread: start and stop on main; rules_thread_list on any. */
#ifndef TOCSIN_SERVER_RULER_RULES_THREAD_H
#define TOCSIN_SERVER_RULER_RULES_THREAD_H

#include "rules/manager.h"
#include "server/lifecycle/process.h"
#include "server/options/options.h"
#include "server/query/api_queries.h"

struct rules_thread;
struct rules_thread_options {
    const struct process *process;
    struct str graph_before, graph_after; /* rule_world */
    unsigned features;                    /* enum promql_features */
    bool concurrent;                      /* feature concurrent-rule-eval */
    struct storage *storage;
    /* rule_world.ask: of a ruler, whose files say what a partial answer is. NULL: `storage` is asked. */
    bool (*ask)(void *ask_arg, struct arena *a, const struct rule_question *q,
                struct rule_elements *out, struct err *err);
    void *ask_arg;
    const struct api_queries *queries;
    const struct alert_sink *sink;
    struct api_rules
        *api; /* groups of the API, which are in force beside those of files; NULL: none */
};
MUST_CHECK struct rules_thread *rules_thread_start(const struct rules_thread_options *options,
                                                   struct err *err);
struct rule_list *rules_thread_list(void *rules_thread); /* api_v1.rules */
void rules_thread_refresh(void *rules_thread); /* groups of the API have changed. Any thread */
/* Evaluations under way are stopped; the pool still runs. NULL is fine. */
void rules_thread_stop(struct rules_thread *t);

#endif
