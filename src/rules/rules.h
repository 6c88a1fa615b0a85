/* Recording and alerting rules.
 *
 * A rule is a PromQL expression that is evaluated periodically. A recording rule writes the result
 * to storage as new series. An alerting rule turns the result into alerts, which are pending,
 * firing or resolved. Rules belong to groups, and a group evaluates its rules in order, all for the
 * same timestamp.
 *
 *     g = rule_group_new(&spec, &err)
 *     rule_group_evaluate(g, &env, &tick)        once per interval
 *     rule_group_read(g, &reader)                at any time, on any thread
 *     rule_group_release(g)
 *
 * A group reads and writes through model/storage/storage.h and sends alerts to alert/sink.h. The
 * caller supplies the time. A unit test for rules therefore needs only an in-memory storage
 * (model/storage/memory.h) and a loop that evaluates each group with `at` and `now` set to
 * successive timestamps. Afterwards, rule_group_read() reports the alerts and errors, and the
 * storage holds the series. Scheduling and reloads in a running server are in manager.h.
 *
 * Only one thread at a time may evaluate a group. The query limits bound the size of a result, and
 * the results bound the state of a group. The behavior follows the rules package of Prometheus. */
#ifndef TOCSIN_RULES_RULES_H
#define TOCSIN_RULES_RULES_H

#include "alert/sink.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/metric.h"
#include "base/stopwatch.h"
#include "model/labels.h"
#include "model/storage/storage.h"
#include "promql/promql.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Unix time in nanoseconds, because a group's offset within its interval has that resolution. */
typedef int64_t rule_time;
#define RULE_NEVER         INT64_MIN
#define RULE_NS_PER_MS     INT64_C(1000000)
#define RULE_NS_PER_SECOND INT64_C(1000000000)

static inline struct wire_time rule_time_to_wire(rule_time t)
{
    return wire_time_add_ns((struct wire_time){ 0 }, t);
}

/* ---- Configuration ---- */

struct rule_spec {
    bool is_alert;
    struct str name; /* The alert name, or the metric name to record. */
    struct str expr; /* Must be valid PromQL. */

    /* Sorted by name, including the labels of the group. An empty value removes the label. */
    struct labels labels;

    /* Sorted by name. The annotations and labels of an alerting rule are templates. */
    struct labels annotations;
    int64_t for_ms, keep_firing_ms;

    /* From the metadata of a recording rule. With PROMQL_TYPE_AND_UNIT, they become labels. */
    struct str type, unit;
};
struct rule_group_spec {
    struct str file, name;
    int64_t interval_ms;
    int64_t query_offset_ms; /* RULE_OFFSET_DEFAULT selects the offset of the environment. */
    size_t limit; /* The maximum number of series or alerts per rule, or 0 for no limit. */
    const struct rule_spec *rules;
    size_t rules_count;
    unsigned features; /* enum promql_features */
    uint64_t seed;     /* A secret hash seed. It must be the same for all groups of a process. */
    bool restores; /* Whether alert states are restored from storage after the second evaluation. */
    bool of_api;   /* Whether the group was created through the API instead of a rule file. */
    bool partial;  /* Whether the remote queries of a ruler may return partial responses. */
};
#define RULE_OFFSET_DEFAULT INT64_MIN

/* ---- Evaluation environment ---- */

/* A finished query or an error, for logging. It is valid only during the report callback. */
struct rule_report {
    struct str file, group, rule;
    size_t index;     /* The position of the rule in its group. */
    const char *what; /* The log message for an error, or NULL if this reports a finished query. */
    const struct err *err; /* NULL on success. */
    struct str query;
    wall_ms at;
    const struct promql_stats *stats; /* Set only if a local query succeeded. */
    size_t begun;                     /* The value that query_begins() returned for this query. */
};

/* One sample of an instant query result. */
struct rule_element {
    struct labels labels;
    double v;
    const struct float_histogram *h; /* NULL for a float sample. */
};
struct rule_elements {
    const struct rule_element *v;
    size_t n;
};

/* An instant query that a ruler sends to its queriers. `partial` allows a partial response. */
struct rule_remote_query {
    struct str query;
    int64_t at_ms;
    bool partial;
};

/* The dependencies and settings that all groups share. Groups borrow it during a call. */
struct rule_env {
    struct storage *storage;

    /* `storage` without remote read. If it is NULL, `storage` is used to restore alerts, and failed
     * scrapes are not detected. */
    struct storage *local_storage;

    /* If set, this function executes queries, and `storage` is used only to write results and to
     * restore alerts. It allocates the result in the arena. */
    bool (*remote_query)(void *arg, struct arena *a, const struct rule_remote_query *q,
                         struct rule_elements *out, struct err *err);
    void *remote_query_arg;
    const struct alert_sink *sink; /* Receives the alerts. May be NULL. */
    struct str external_url, path_prefix;
    /* The text between external_url and the expression, and after the expression, in the
         * generator URL of an alert. If both are empty, the URL has the format that Prometheus
         * uses. */
    struct str graph_before, graph_after;
    struct labels external_labels;
    int64_t query_offset_ms;     /* The default for groups without a query offset. */
    int64_t resend_ms;           /* The delay before a firing alert is sent again. */
    int64_t outage_tolerance_ms; /* Older alert states are not restored. */
    int64_t grace_ms;            /* The minimum time until a restored pending alert fires. */
    int64_t short_restart_ms;    /* A pending alert with a younger state is not delayed at all. */

    /* If the storage has no gap up to started_at, the first evaluation restores the alerts. */
    bool restores_at_once;
    wall_ms started_at;

    /* Whenever this grows, each recording rule ends the series that an earlier process or a peer
     * has left of it. It is 0 while a result may be empty only because of the restart. */
    unsigned leftovers_round;
    wall_ms scraped_twice_at; /* When the targets had been scraped twice since started_at. */

    /* For how long an alert is held while the scrape of its target fails. It is at most
     * ALERT_GRACE_MS_MAX, and 0 holds no alert. */
    int64_t missing_data_grace_ms;
    const _Atomic wall_ms
        *scrape_failed_at;            /* The start of the last failure, or NULL if unknown. */
    struct rule_group *const *groups; /* All of them, to find the rule that records a series. */
    size_t groups_count;

    /* Labels to remove from the alert states that remote_query returns, because they were added
     * after the ruler wrote the series. */
    struct str_list restore_ignored_labels;

    /* Query limits and features. Each rule overrides the storage and the times. */
    struct promql_run query;
    void *arg;

    /* Called before a query starts. The result is passed back in rule_report.begun. May be NULL. */
    size_t (*query_begins)(void *arg, struct str query);

    /* Restarts the query timeout, and shortens it to limit_ms. May be NULL. */
    void (*renew_timeout)(void *arg, int64_t limit_ms);

    /* Independent rules form batches (struct rule_evaluation). The callbacks must then be
     * thread-safe. */
    bool concurrent;

    /* Receives errors and finished queries. May be NULL. */
    void (*report)(void *arg, const struct rule_report *report);
};

/* The times of one scheduled evaluation of a group. */
struct rule_tick {
    rule_time at;  /* The evaluation timestamp. */
    rule_time now; /* The wall clock time at which the evaluation starts. */

    /* In a cluster, the time since the first evaluation that was missed while the process was
     * suspended. An alert that is absent now may have been absent for this long. */
    int64_t suspended_ns;
};

/* ---- Groups ---- */

struct rule_group;

/* Creates a group with one reference, and copies everything in spec. Returns NULL with ERR_INVALID
 * if an expression does not parse. */
MUST_CHECK struct rule_group *rule_group_new(const struct rule_group_spec *spec, struct err *err);

/* Add and drop a reference, on any thread. The last release frees the group. Releasing NULL does
 * nothing. */
struct rule_group *rule_group_retain(struct rule_group *group);
void rule_group_release(struct rule_group *group);

/* Evaluates all rules of the group. A rule that fails writes nothing. Its error is passed to the
 * report callback and is available in rule_view. Returns the result of rule_evaluation_end(). */
bool rule_group_evaluate(struct rule_group *group, const struct rule_env *env,
                         const struct rule_tick *tick);

/* An evaluation that its caller performs one rule at a time, so that groups can take turns:
 *
 *     rule_evaluation_begin(&evaluation, group, env, tick)
 *     while ((n = rule_evaluation_next_batch(&evaluation)) > 0)
 *         rule_evaluation_run(&evaluation, env, i) for each i < n, in any order or concurrently
 *     rule_evaluation_end(&evaluation, env)
 *
 * Each call may be made on another thread, with a copy of env that has its own `arg` and stop flag.
 * The fields are private. */
struct rule_evaluation {
    struct rule_group *group;
    struct rule_tick tick;
    struct stopwatch watch;
    int64_t query_ms;
    bool is_concurrent;
    size_t batch_begin, batch_end;
    _Atomic size_t samples;
};

/* Starts an evaluation. The first one after a restart runs queries to restore alerts. */
void rule_evaluation_begin(struct rule_evaluation *evaluation, struct rule_group *group,
                           const struct rule_env *env, const struct rule_tick *tick);

/* Advances to the next batch and returns the number of its rules, or 0 if none is left. All rules
 * of the previous batch must have finished. */
size_t rule_evaluation_next_batch(struct rule_evaluation *evaluation);

/* Evaluates rule i of the current batch. */
void rule_evaluation_run(struct rule_evaluation *evaluation, const struct rule_env *env, size_t i);

/* Completes the evaluation. Returns false if it was cancelled, or skipped an alerting rule. */
bool rule_evaluation_end(struct rule_evaluation *evaluation, const struct rule_env *env);

/* Finds the rules that would read samples older than retention_ms if they were evaluated at `now`,
 * reports a warning for each, and sets rule_view.beyond_retention_ms. A retention of 0 is
 * unlimited. May be called during an evaluation. */
void rule_group_check_retention(struct rule_group *group, const struct rule_env *env, rule_time now,
                                int64_t retention_ms);

/* Makes the rules skip their evaluations that would read samples up to `until` at `now`, and those
 * that read the result of such a rule. INT64_MIN ends all skipping. A skipped rule keeps its health
 * and renews its firing alerts. May be called during an evaluation, but only on one thread. */
void rule_groups_await_history(struct rule_group *const *groups, size_t count,
                               const struct rule_env *env, rule_time now, wall_ms until);

/* Returns true if the groups have the same file, name, settings and rules, so that a reload can
 * keep the running one. */
bool rule_group_eq(const struct rule_group *a, const struct rule_group *b);

/* Moves the state of `from` to the group, which replaces it. Rules are matched by name and labels,
 * in order, and keep their alerts and series. The series of unmatched rules are marked stale at the
 * next evaluation of the group. An unfinished restore continues there. `from` must not be evaluated
 * during or after the call. */
void rule_group_inherit(struct rule_group *group, struct rule_group *from);

/* One group in a reload. `before` is NULL if it is added, and `after` if it is removed. */
struct rule_group_change {
    struct rule_group *before, *after;
};

/* A rule in a list of changes. */
struct rule_position {
    size_t change, rule;
};

/* A rule that a reload moves from the `before` of one change to the `after` of another. */
struct rule_move {
    struct rule_position from, to;
};

/* Pairs the rules that rule_group_inherit() leaves unmatched, by type, name and labels. Rules with
 * the same expression are paired first. Returns the number of moves and sets *moves to an array
 * that the caller frees. May be called during an evaluation. */
size_t rule_moves_find(const struct rule_group_change *changes, size_t count,
                       struct rule_move **moves);

/* Moves the alerts and series of one rule to a rule of another group. Neither group may be
 * evaluated during the call, and rule_group_inherit() must not have been called for `from`. */
void rule_group_inherit_rule(struct rule_group *group, size_t index, struct rule_group *from,
                             size_t from_index);

/* Writes staleness markers at time `since` for all series of a removed group. */
void rule_group_retire(struct rule_group *group, const struct rule_env *env, rule_time since);

/* Return properties of the specification. The strings live as long as the group. */
struct str rule_group_file(const struct rule_group *group);
struct str rule_group_name(const struct rule_group *group);
bool rule_group_is_from_api(const struct rule_group *group);

/* Returns true for an API group that was replaced or removed. The caller should cancel its
 * evaluation, which delays further changes. May be called on any thread. */
bool rule_group_should_cancel(const struct rule_group *group);

/* ---- Inspection ---- */

enum rule_state { RULE_UNKNOWN, RULE_INACTIVE, RULE_PENDING, RULE_FIRING };

/* Returns the name of a state as the HTTP API spells it. The string is static. */
struct str rule_state_text(enum rule_state s);

struct rule_alert {
    /* RULE_INACTIVE means resolved. A resolved alert is resent for 15 minutes. */
    enum rule_state state;
    struct labels labels, annotations;
    double value;

    /* Each is RULE_NEVER if it does not apply. */
    rule_time active_at, fired_at, resolved_at, keep_firing_since;
    rule_time last_sent_at;

    /* When the alert left the result while the scrape of its target failed, and when the grace for
     * that ends. Both are RULE_NEVER if the rule has had data since, and so is the second without a
     * grace. */
    rule_time no_data_since, held_until;
    uint64_t key; /* The hash of the labels. */

    /* The remaining fields are private. */
    bool found;        /* The running evaluation has returned this label set. */
    bool had_fired;    /* It is pending after a restart, and ends like a firing alert. */
    bool is_only_held; /* It is firing, and would not be without its hold. */
    bool is_local;     /* It fired before a restart, and this process has not sent that. */
};

/* Returns true if the alert is held for missing data at `now`. It is then pending or firing. */
static inline bool rule_alert_is_held(const struct rule_alert *alert, rule_time now)
{
    return now < alert->held_until;
}

struct rule_view {
    bool is_alert;
    struct str name, query;
    struct labels labels, annotations;
    int64_t for_ms, keep_firing_ms;
    enum rule_state state;

    /* The health is "unknown", "ok" or "err". last_error is empty if there is none. */
    struct str health, last_error;
    double evaluation_s;
    rule_time evaluated_at; /* RULE_NEVER before the first evaluation. */
    const struct rule_alert *const *alerts;
    size_t alerts_count;

    /* The selectors that found no series in the last successful query (see promql_result), and the
     * time since which there have been any. The list is always empty with remote queries. */
    struct str_list empty_selectors;
    rule_time empty_since;

    int64_t beyond_retention_ms; /* How far the rule reads past the retention, or 0. */
};
struct rule_group_view {
    struct str file, name;
    int64_t interval_ms;
    size_t limit;
    double evaluation_s;
    rule_time evaluated_at;
    size_t rules_count;
    bool partial;
};

/* Callbacks for rule_group_read(). Either may be NULL. They run with the group's lock held, so they
 * must not block, and the views are valid only during the call. Names live as long as the group. */
struct rule_reader {
    void *arg;
    void (*group)(void *arg, const struct rule_group_view *g);
    void (*rule)(void *arg, const struct rule_view *r);
};

/* Calls reader->group once and then reader->rule for each rule in order, on any thread. */
void rule_group_read(struct rule_group *group, const struct rule_reader *reader);

/* ---- Metrics ---- */

/* The prometheus_rule_* metrics. A process has one instance. */
struct rule_stats;
struct rule_stats *rule_stats_new(struct metric_registry *registry);

/* Frees the metrics. The registry must not be read afterwards. Accepts NULL. */
void rule_stats_free(struct rule_stats *stats);

/* Start and stop exporting the metrics of a group. A group is not counted until it is added. The
 * group must not be evaluated during either call. */
void rule_stats_group(struct rule_stats *stats, struct rule_group *group);
void rule_stats_forget(struct rule_stats *stats, struct rule_group *group);

#endif
