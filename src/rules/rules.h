/* Rules: expressions that are asked again and again. A recording rule writes what it finds back as series; an alerting rule
 * turns it into alerts, which are pending, fire, and end. Rules stand in groups, and a group evaluates its rules in order, all
 * for the same instant.
 *
 *     g = rule_group_new(&spec, &err)
 *     rule_group_evaluate(g, &world, &turn)          as often as time passes
 *     rule_group_read(g, visit, arg)                 meanwhile, on any thread
 *     rule_group_release(g)
 *
 * A group reads and writes through model/storage/storage.h and tells alerts to alert/sink.h. It has no clock: whoever calls says
 * which instant it is. So a unit test of rules is a store in memory (model/storage/memory.h) and a loop over instants:
 *
 *     for (ts = 0; ts <= end; ts += interval)
 *         for each group: rule_group_evaluate(g, &world, &(struct rule_turn){ .at = ts, .now = ts });
 *         ... rule_group_read() has every alert with its state and every rule's last error; the store has the series ...
 *
 * When a group's turn comes in a running server, and what a reload keeps, is manager.h's.
 *
 * Threads: one thread evaluates a group at a time; reading is for all. Times are ns since the epoch, UTC (rule_time), because
 * the turns of a group stand at an offset of so many ns. Bounds: a result is bounded by the limits of queries, what a group
 * keeps by its results. Upstream: prometheus rules/. */
#ifndef TOCSIN_RULES_RULES_H
#define TOCSIN_RULES_RULES_H

#include "alert/sink.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/metric.h"
#include "model/labels.h"
#include "model/storage/storage.h"
#include "promql/promql.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

typedef int64_t rule_time;
#define RULE_NEVER         INT64_MIN
#define RULE_NS_PER_MS     INT64_C(1000000)
#define RULE_NS_PER_SECOND INT64_C(1000000000)

static inline struct wire_time rule_time_to_wire(rule_time t)
{
    return wire_time_add_ns((struct wire_time){ 0 }, t);
}

/* ---- what is configured ---- */

struct rule_spec {
    bool is_alert;
    struct str name; /* of the alert, or of the series that are recorded */
    struct str expr; /* parses */
    struct labels
        labels; /* by name, those of the group included; an empty value removes the label */
    struct labels annotations; /* by name; these and an alert's labels are templates */
    int64_t for_ms, keep_firing_ms;
};
struct rule_group_spec {
    struct str file, name;
    int64_t interval_ms;
    int64_t query_offset_ms; /* RULE_OFFSET_DEFAULT: the world's */
    size_t limit;            /* series or alerts of a rule; 0: none */
    const struct rule_spec *rules;
    size_t rules_count;
    unsigned features; /* enum promql_features */
    uint64_t seed; /* of hashes; the same for all groups of a process, and known to nobody else */
    bool
        restores; /* after the second evaluation alerts go on where the store says that they were */
    bool of_api;  /* no file has it: a client brought it */
    bool partial; /* of a ruler: whoever is asked may leave out stores that fail */
};
#define RULE_OFFSET_DEFAULT INT64_MIN

/* ---- what it is evaluated in ---- */

/* What happened to a query of a rule, for logs. */
struct rule_report {
    struct str file, group, rule;
    size_t index;          /* of the rule in its group */
    const char *what;      /* "Evaluating rule failed"; NULL: a query has ended, well or not */
    const struct err *err; /* NULL: well */
    struct str query;
    wall_ms at;
    const struct promql_stats *stats; /* of a query that gave a result */
    size_t begun;                     /* what query_begins() gave for it */
};
/* An element of a query's result. */
struct rule_element {
    struct labels labels;
    double v;
    const struct float_histogram *h; /* NULL: a float */
};
struct rule_elements {
    const struct rule_element *v;
    size_t n;
};
struct rule_question {
    struct str query;
    int64_t at_ms;
    bool partial;
};
struct rule_world {
    struct storage *storage;
    /* Who answers queries in place of `storage`, which then is only written to, and restored from. The result is in the arena. NULL: nobody. */
    bool (*ask)(void *ask_arg, struct arena *a, const struct rule_question *q,
                struct rule_elements *out, struct err *err);
    void *ask_arg;
    const struct alert_sink *sink; /* NULL: nobody is told of alerts */
    struct str external_url, path_prefix;
    struct str graph_before,
        graph_after; /* behind external_url, around an expression: the page that shows it; both empty: Prometheus's own */
    struct labels external_labels;
    int64_t query_offset_ms;     /* of groups without their own */
    int64_t resend_ms;           /* a firing alert is told again after so long */
    int64_t outage_tolerance_ms; /* older states are not restored */
    int64_t grace_ms;            /* a restored alert fires no sooner */
    struct promql_run query;     /* limits and features; store and times are the rule's */
    void *arg;
    size_t (*query_begins)(void *arg, struct str query); /* its time begins to run; may be NULL */
    /* Calls run(ctx, i) for each i below n, as many at a time as it likes, and returns when all have. NULL: rules run in order.
     * Then the functions above are called from several threads, too. */
    void (*side_by_side)(void *arg, void (*run)(void *ctx, size_t i), void *ctx, size_t n);
    void (*report)(void *arg, const struct rule_report *report); /* may be NULL */
};
struct rule_turn {
    rule_time at;  /* the instant that is asked for */
    rule_time now; /* by the clock: when it happens */
    int64_t
        slept_ns; /* from the first turn that it slept through, among peers; what is gone now may have been gone then */
};

/* ---- groups ---- */

struct rule_group;
/* Everything is copied. ERR_INVALID: an expression does not parse. */
MUST_CHECK struct rule_group *rule_group_new(const struct rule_group_spec *spec, struct err *err);
struct rule_group *rule_group_retain(struct rule_group *g);
void rule_group_release(struct rule_group *g); /* NULL is fine; any thread */

/* Evaluates all rules. What fails is in the group (rule_view) and reported; a rule that fails writes nothing. */
void rule_group_evaluate(struct rule_group *g, const struct rule_world *w,
                         const struct rule_turn *turn);
/* Same file, name, interval, limit, offset and rules: a reload need not touch it. */
bool rule_group_eq(const struct rule_group *a, const struct rule_group *b);
/* The alerts and series of rules that both have (by name and labels, in order) go over; the series of the others become stale
 * with g's next evaluation. What `from` had yet to restore, g will. `from` has ended and is empty then. */
void rule_group_inherit(struct rule_group *g, struct rule_group *from);
/* The group is gone since `since`: its series become stale as of then. */
void rule_group_retire(struct rule_group *g, const struct rule_world *w, rule_time since);

struct str rule_group_file(const struct rule_group *g);
struct str rule_group_name(const struct rule_group *g);
bool rule_group_of_api(const struct rule_group *g);
/* A group of the API that was replaced or removed: its turn keeps changes waiting, and should be cancelled. Any thread. */
bool rule_group_in_the_way(const struct rule_group *g);

/* ---- reading ---- */

enum rule_state { RULE_UNKNOWN, RULE_INACTIVE, RULE_PENDING, RULE_FIRING };
struct str rule_state_text(enum rule_state s);

struct rule_alert {
    enum rule_state state; /* RULE_INACTIVE: it has ended; it is told for another 15 minutes */
    struct labels labels, annotations;
    double value;
    rule_time active_at, fired_at, resolved_at, keep_firing_since; /* or RULE_NEVER */
    rule_time last_sent_at, valid_until;
    uint64_t key; /* of the labels */
    bool resumes; /* pending since a start: it may be one that was firing before */
    bool found;   /* by the evaluation that runs: the rule's own */
};
struct rule_view {
    bool is_alert;
    struct str name, query;
    struct labels labels, annotations;
    int64_t for_ms, keep_firing_ms;
    enum rule_state state;
    struct str health, last_error; /* "unknown", "ok", "err"; empty: none */
    double evaluation_s;
    rule_time evaluated_at; /* or RULE_NEVER */
    const struct rule_alert *const *alerts;
    size_t alerts_count;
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
/* Calls group once, then rule for each rule in order. What they see is valid during the call, and the group waits with its
 * results meanwhile: copy or write, do not block. Either may be NULL. */
struct rule_reader {
    void *arg;
    void (*group)(void *arg, const struct rule_group_view *g);
    void (*rule)(void *arg, const struct rule_view *r);
};
void rule_group_read(struct rule_group *g, const struct rule_reader *reader);

/* ---- metrics ---- */

/* prometheus_rule_*. One for the process. */
struct rule_stats;
struct rule_stats *rule_stats_new(struct metric_registry *registry);
void rule_stats_free(
    struct rule_stats *s); /* after the registry has been read for the last time; NULL is fine */
/* The group is counted from now on; without, it is not. Not while it is evaluated. */
void rule_stats_group(struct rule_stats *s, struct rule_group *g);
void rule_stats_forget(struct rule_stats *s, struct rule_group *g);

#endif
