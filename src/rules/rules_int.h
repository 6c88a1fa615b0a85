/* Internal state and functions that the files of the rule engine share.
 *
 * The thread that evaluates a group owns it. Other threads can read the health, the evaluation
 * times and the alerts. Only the owner changes these fields, and it holds the group's lock while it
 * does. The owner can therefore read them without the lock. Queries and templates always run
 * without the lock. */
#ifndef TOCSIN_RULES_RULES_INT_H
#define TOCSIN_RULES_RULES_INT_H

#include "base/lock.h"
#include "base/map.h"
#include "base/refcount.h"
#include "model/storage/unbroken.h"
#include "rules/rules.h"
#include "template/template.h"

#include <stdatomic.h>

/* ---- Cache of the series that a rule has written (series_cache.c) ---- */

/* A 128-bit hash that identifies a label set. */
struct series_key {
    uint64_t a, b;
};

/* Hashes a label set. Overwrites `scratch`. */
struct series_key series_key_of(struct buf *scratch, uint64_t seed, struct labels labels);

struct written {
    struct series_key key;
    series_ref ref;
    bool rejected; /* The storage rejected the sample, so the series is not cached. */
};
struct written_list {
    struct written *v;
    size_t n, capacity;
};

/* The series of the previous evaluation (`last`) and of the running one (`next`). */
struct written_series {
    struct written_list last, next;
    bool *again; /* For each entry of `last`, whether it is also in `next`. */

    size_t again_capacity;
    size_t expected; /* The index in `last` of the series that is expected next. */

    /* Map a key to its index + 1. They are built only after a misprediction. */
    struct int_map64 last_by_key, next_by_key;
    bool mapped;
};

/* Starts an evaluation with an empty `next` list. */
void series_cache_begin(struct written_series *cache);

/* Adds a series to the running evaluation. Returns its entry, which has a storage reference if the
 * previous evaluation wrote the series, or NULL for a duplicate. The entry is valid until the next
 * call. */
struct written *series_cache_add(struct written_series *cache, struct series_key key);

/* Iterates over the series of the previous evaluation that the running one lacks. *cursor starts at
 * 0. Returns NULL at the end. */
struct written *series_cache_next_missing(struct written_series *cache, size_t *cursor);

/* Makes the running evaluation the previous one, without its rejected series. */
void series_cache_commit(struct written_series *cache);
void series_cache_deinit(struct written_series *cache);
void series_cache_list_append(struct written_list *to, const struct written *v, size_t n);

/* ---- Rules ---- */

struct active_alerts {
    struct rule_alert **v; /* In order of creation. */
    size_t n, capacity;
    struct map64 by_key;
};

struct rule {
    /* Allocated in the group's arena. The expression is in canonical form. */
    struct rule_spec spec;
    struct promql_expr *expr;

    /* NULL if no label or annotation contains a template action. */
    struct template_renderer *renderer;
    /* One entry per label or annotation: TEMPLATE_VARIABLES followed by the template, or an
         * empty string if the value is plain text. */
    struct str *label_texts, *annotation_texts;
    struct written_series written;

    bool restored; /* Alert states were restored, so the ALERTS series may be written. */
    bool failed;   /* The last evaluation failed, so the set of active alerts is unknown. */
    bool skipped;  /* The last evaluation was skipped, with the same consequence. */
    unsigned leftovers_round;   /* The last value in the environment that the rule has acted on. */
    atomic_bool awaits_history; /* See rule_groups_await_history(). */

    /* The following fields are visible to other threads. */
    _Atomic wall_ms queried_at; /* The timestamp of its running or last successful query, or 0. */
    struct active_alerts active;
    const char *health;
    struct str last_error;           /* Allocated on the heap. */
    struct str_list empty_selectors; /* One heap allocation holds the array and its texts. */
    rule_time empty_since;
    _Atomic int64_t beyond_retention_ms;
    double evaluation_s;
    rule_time evaluated_at;
};

struct rule_counters {
    struct rule_stats *all; /* NULL if the group exports no metrics. */
    struct counter *scheduled, *missed, *evaluations, *failures;
    struct gauge *last_evaluation, *last_duration, *rule_duration_sum, *samples, *without_series;
};

struct rule_group {
    struct refcount refs;
    struct arena arena;
    struct rule_group_spec spec;
    struct rule *rules;
    size_t *order; /* Rule indexes in the order of concurrent evaluation. */
    /* The rules before order[sequential_begin] run concurrently, and so do those from
         * order[sequential_end] on. The rules in between run sequentially. */
    size_t sequential_begin, sequential_end;
    unsigned evaluations_until_restore; /* 0 once all alerts are restored. */
    struct written_list stale;          /* Series of removed rules that need a staleness marker. */
    struct rule_counters counters;

    /* Template steps that this evaluation used beyond the allowance of each expansion. They are
     * counted only for API groups. */
    _Atomic uint64_t template_steps;
    _Atomic int64_t second_queries_ms; /* The time that second_query_run() has used in it. */
    atomic_bool superseded;            /* A reload has replaced or removed the group. */
    _Atomic rule_time overdue_at;      /* See M4 in manager.c. */
    atomic_bool has_kept_up;           /* See rule_group_has_kept_up(). */

    struct mutex lock; /* Protects the fields that other threads read. Rank 4. */
    double evaluation_s;
    rule_time evaluated_at;
};

/* The state of one evaluation of one rule. */
struct rule_eval {
    struct rule_group *group;
    struct rule *rule;
    const struct rule_env *env;
    const struct rule_tick *tick;
    int64_t query_ms;   /* The timestamp of the query and of the resulting samples. */
    int64_t elapsed_ms; /* Since the previous query, or 0. */
    struct arena arena;
    struct buf scratch;
    struct label *labels; /* Scratch space for rule_labels(). */
    size_t labels_capacity;
    struct memory_reservation alerts_memory; /* For the alerts that the evaluation creates. */
    size_t samples;
    size_t begun;             /* The result of query_begins() for the running query. */
    struct str query_text;    /* The running query, from the rule or from a template. */
    uint64_t allowance_steps; /* The remaining allowance of the running template expansion. */

    /* The storage rejected a sample. The rule is unhealthy, but its evaluation does not count as
     * failed. */
    bool rejected;
    bool alerts_sent; /* The alerts were sent, even if writing their series failed. */
};

/* Returns true if the evaluation was cancelled. */
bool rule_is_cancelled(const struct rule_env *env);

/* Passes an error with the log message `what` to the report callback. If `what` is NULL, it reports
 * the end of the running query instead. */
void rule_report(const struct rule_eval *eval, const char *what, const struct err *err,
                 const struct promql_stats *stats);

/* Runs and reports a local query, for at most limit_ms. */
MUST_CHECK bool rule_run_query(struct rule_eval *eval, const struct promql_expr *expr,
                               const struct promql_run *run, int64_t limit_ms,
                               struct promql_result **result, struct err *err);

/* Converts a vector or scalar result to elements that borrow its labels and histograms. */
MUST_CHECK bool rule_elements_of(struct rule_eval *eval, const struct promql_result *result,
                                 struct rule_elements *out, struct err *err);

/* Runs an instant query at at_ms, locally or through the remote query callback. The elements are
 * valid as long as both eval->arena and *result. The caller initializes *result to NULL and frees
 * it. */
MUST_CHECK bool rule_query(struct rule_eval *eval, const struct promql_expr *expr, int64_t at_ms,
                           struct promql_result **result, struct rule_elements *out,
                           struct err *err);

/* Copies a list and its texts into one heap allocation. An empty list needs none. */
struct str_list rule_copy_selectors(struct str_list selectors);

/* Publishes a copy of the selectors of a rule that found no series at time `now`. Only
 * the thread that owns the group may call it. */
void rule_set_empty_selectors(struct rule_group *group, struct rule *rule,
                              struct str_list selectors, rule_time now);

/* Merges label sets. The last label with a given name wins, and an empty value removes the label.
 * The first set must be sorted by name. The result is valid until the next call. */
struct labels rule_labels(struct rule_eval *eval, const struct labels *parts, size_t parts_count);

/* The labels __name__, __type__ and __unit__ with empty values. They describe a metric, so
 * rule_labels() removes them from alerts with this set. */
extern const struct labels rule_no_metric_labels;

/* ---- Writing results (write.c) ---- */

struct rule_writer {
    struct rule_eval *eval;
    struct appender *appender;
    size_t out_of_order, too_old, duplicate, capped; /* Rejected samples, by reason. */
    struct err rejection;                            /* The most recent rejection. */
};

/* Opens an appender for the rule. No sample is stored unless rule_writer_end() commits. */
MUST_CHECK bool rule_writer_begin(struct rule_writer *writer, struct rule_eval *eval,
                                  struct err *err);

/* Appends a sample, which is a histogram if h is not NULL. Returns false only if this evaluation
 * already has a sample of the series. */
bool rule_writer_add(struct rule_writer *writer, struct labels labels, double v,
                     const struct float_histogram *h);

/* Adds staleness markers for series that have disappeared, and commits. Returns false if the commit
 * failed or if the storage rejected any sample. */
MUST_CHECK bool rule_writer_end(struct rule_writer *writer, struct err *err);

/* Treats distinct series that an earlier process wrote as the rule's last result, so that they get
 * a staleness marker unless its next result has them. */
MUST_CHECK bool rule_adopt_series(struct rule_eval *eval, const struct labels *series, size_t count,
                                  struct err *err);

/* Writes a staleness marker at t_ms for each series. After a failure, the caller may retry. */
MUST_CHECK bool rule_write_stale(const struct rule_env *env, const struct written_list *series,
                                 int64_t t_ms, struct err *err);

/* Returns the labels that a recording rule writes for an element, as rule_labels() does. */
struct labels rule_recorded_labels(struct rule_eval *eval, const struct rule_element *element);

/* Returns true if the rule should call rule_end_leftovers() after this evaluation. */
bool rule_leftovers_are_due(const struct rule_eval *eval);

/* Writes staleness markers for the series that a recording rule produced before this process
 * evaluated it, and has not written now. It logs and counts a failure (leftovers.c). */
void rule_end_leftovers(struct rule_eval *eval);

/* Returns how far the queries and the samples of a group lie before its evaluations. */
int64_t rule_query_offset_ms(const struct rule_group *group, const struct rule_env *env);

/* Returns the time of the oldest sample that a rule would read at `now`, or INT64_MAX for none. */
wall_ms rule_oldest_time(const struct rule_group *group, const struct rule *rule,
                         const struct rule_env *env, rule_time now);

/* ---- Alerts (alerting.c, missing_data.c, templates.c, restore.c) ---- */

/* Updates the alerts of a rule from its query result, sends those that are due, and writes ALERTS
 * and ALERTS_FOR_STATE. Fails on duplicate label sets, an exceeded limit, cancellation or a storage
 * error. */
MUST_CHECK bool alerting_evaluate(struct rule_eval *eval, const struct rule_elements *elements,
                                  struct err *err);

/* Restores the alerts that a rule currently has, and reports a failure. The caller must not hold
 * the group's lock. */
void rule_restore(struct rule_eval *eval);

void alerting_deinit(struct rule *rule);

/* Returns the most advanced state among the alerts, or RULE_UNKNOWN before the first evaluation. */
enum rule_state alerting_state(const struct rule *rule);

/* Returns the labels of the alert for a result element, allocated in eval->arena. */
struct labels alerting_labels(struct rule_eval *eval, const struct rule_element *element);

/* Returns the alert with this label hash, or NULL. */
struct rule_alert *alerting_find(const struct rule *rule, uint64_t key);

/* Sends the alerts that are due (A1 of alerting.c). If the sink has a publish callback, that
 * receives all pending and firing alerts and the due resolutions (A4). The caller must not hold
 * the group's lock. */
void alerting_send(struct rule_eval *eval);

/* Publishes the active alerts of a rule whose evaluation has failed as pending (A4 of
 * alerting.c). */
void alerting_publish_unknown(struct rule_eval *eval);

/* Adds a pending alert with a new key and copies the label sets. The caller holds the group's lock.
 */
struct rule_alert *alerting_add(struct rule *rule, uint64_t key, struct labels labels,
                                struct labels annotations);

/* Begins and ends the holds of the rule's alerts that are not marked as found. The caller must not
 * hold the group's lock. */
void missing_data_update(struct rule_eval *eval);

/* Returns true if alerts are held at all. */
bool missing_data_applies(const struct rule_env *env);
void missing_data_begin_hold(const struct rule_env *env, struct rule_alert *alert, rule_time since);

/* The query of a rule as if no scrape had failed. Only `result` and `view` are public. */
struct second_query {
    struct promql_result *result;
    struct unbroken_view view;

    struct rule_eval *eval;
    struct unbroken_options options;
    bool is_open;
    struct columns_account account;
    struct memory_reservation memory;
    struct input *inputs;
    size_t inputs_count, inputs_capacity, depth;
    struct recomputed *recomputed;
};

/* Prepares a query for the times from start_ms on. Returns false if it need not run, because no
 * failure or restart can affect it. The caller calls second_query_deinit() in either case. */
bool second_query_prepare(struct second_query *query, struct rule_eval *eval, wall_ms start_ms);
MUST_CHECK bool second_query_run(struct second_query *query, struct promql_run run,
                                 struct err *err);
void second_query_deinit(struct second_query *query);

/* The prefix of every alert template. Column numbers in error messages include it. */
#define TEMPLATE_VARIABLES                                                                         \
    "{{$labels := .Labels}}{{$externalLabels := .ExternalLabels}}{{$externalURL := "               \
    ".ExternalURL}}{{$value := .Value}}"

/* Prepares the templates of an alerting rule. Their texts are allocated in `arena`. */
void rule_templates_init(struct rule *rule, struct arena *arena);

/* Expand the labels or annotations of the rule for one element, into eval->arena. The caller still
 * has to merge the labels with those of the element. */
struct labels rule_templates_expand_labels(struct rule_eval *eval,
                                           const struct rule_element *element);
struct labels rule_templates_expand_annotations(struct rule_eval *eval,
                                                const struct rule_element *element);

/* Restores from local storage the alerts that keep_firing_for keeps firing. It runs before the
 * first evaluation and ignores errors. */
void rule_restore_kept_alerts(struct rule_group *group, const struct rule_env *env,
                              const struct rule_tick *tick);

/* Restores the alert states from storage. Returns false if it has to be called again because some
 * rules could not be evaluated. */
bool rule_restore_alerts(struct rule_group *group, const struct rule_env *env,
                         const struct rule_tick *tick);

/* Computes group->order and the batch boundaries for concurrent evaluation (batches.c). */
void rule_group_plan_batches(struct rule_group *group);

/* ---- Metric updates (metrics.c). They do nothing if the group exports no metrics. ---- */

void rule_stats_record_scheduled(struct rule_group *group, size_t iterations, size_t missed);
void rule_stats_record_rule(struct rule_group *group, double seconds, bool failed);
void rule_stats_record_group(struct rule_group *group, const struct rule_tick *tick, double seconds,
                             double rules_seconds, size_t samples);
void rule_stats_record_restore(struct rule_group *group, double seconds);
void rule_stats_record_expansion(struct rule_group *group, bool failed);
void rule_stats_record_staleness_failure(struct rule_group *group);

#endif
