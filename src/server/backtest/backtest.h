/* A backtest replays rules over stored data and routes their alerts, once with the current
 * configuration and once with a proposed one. It reads the storage and changes nothing outside its
 * own memory. */
#ifndef TOCSIN_SERVER_BACKTEST_BACKTEST_H
#define TOCSIN_SERVER_BACKTEST_BACKTEST_H

#include "config/config.h"
#include "rules/manager.h"
#include "server/runtime/process.h"

/* The inputs of a backtest, which it borrows. */
struct backtest_input {
    const struct process *process;
    const struct config *config;    /* The loaded configuration. */
    const struct rule_list *loaded; /* The loaded rule groups, or NULL. */

    /* The storage, the limits and the stop flag of the queries. The backtest also reserves its own
     * memory from query.memory. */
    struct promql_run query;

    struct str rules;   /* A proposed rule file. If it is empty, all loaded rules are replayed. */
    struct str routing; /* A proposed Alertmanager configuration, or empty. */
    bool all_rules;     /* Also replay the loaded groups that `rules` does not replace. */
    wall_ms start_ms, end_ms;
    _Atomic double *progress; /* Receives the completed part, from 0 to 1. */
};

/* Runs a backtest on the calling thread and appends its report (report.h) to out. Fails with
 * ERR_INVALID if a proposed file is invalid, with ERR_LIMIT, or with ERR_CANCELLED if the stop flag
 * was set. A failed rule evaluation only causes a warning in the report. */
MUST_CHECK bool backtest_run(const struct backtest_input *input, struct buf *out, struct err *err);

#endif
