/* What the files of rules/ share: a rule with its state, what it wrote last, its alerts.
 *
 * The thread that evaluates owns a group. Readers see a part of it (health, times, alerts): that part changes under the
 * group's lock only, and only by the owner, which therefore reads it without. Queries and templates run without the lock. */
#ifndef TOCSIN_RULES_RULES_INT_H
#define TOCSIN_RULES_RULES_INT_H

#include "base/lock.h"
#include "base/map.h"
#include "model/template/template.h"
#include "rules/rules.h"
#include "rules/select_cache.h"

#include <stdatomic.h>

/* ---- series that a rule wrote (series_cache.c) ---- */

struct series_key {
    uint64_t a, b;
};
struct series_key series_key_of(struct buf *scratch, uint64_t seed, struct labels ls);

struct written {
    struct series_key key;
    series_ref ref;
    bool refused; /* by the store: not to be remembered */
};
struct written_list {
    struct written *v;
    size_t n, capacity;
};
/* The series of the last evaluation, and those of the one that runs. */
struct written_series {
    struct written_list last, next;
    bool *again;                           /* per entry of last: it is in next, too */
    size_t again_capacity, at;             /* which one is expected */
    struct map64 last_by_key, next_by_key; /* to a place + 1; only once an expectation was wrong */
    bool mapped;
};
void written_begin(struct written_series *w);
/* The place for one more series of this evaluation, with its reference if it was written last time; NULL: it is there already.
 * Valid until the next call. */
struct written *written_add(struct written_series *w, struct series_key key);
/* Walks over what was written last time and is not any more; NULL at the end. */
struct written *written_gone(struct written_series *w, size_t *cursor);
void written_commit(struct written_series *w);
void written_deinit(struct written_series *w);
void written_append(struct written_list *to, const struct written *v, size_t n);

/* ---- rules ---- */

struct active_alerts {
    struct rule_alert **v; /* in the order of their appearance */
    size_t n, capacity;
    struct map64 by_key;
};

struct rule {
    struct rule_spec spec; /* in the group's arena; its expression in canonical form */
    struct promql_expr *expr;
    struct template_renderer *renderer; /* NULL: no text has an action */
    struct str *label_texts,
        *annotation_texts; /* with the variables before them; empty: no template */
    struct written_series written;
    rule_time resumes_until; /* what it told before the start may last so long */
    bool restored;           /* alerts: their series are written */
    bool failed;             /* the last evaluation: what is active is not known */

    /* for readers, too */
    struct active_alerts active;
    const char *health;
    struct str last_error; /* heap */
    double evaluation_s;
    rule_time evaluated_at;
};

struct rule_counters {
    struct rule_stats *all; /* NULL: nobody counts */
    struct counter *scheduled, *missed, *evaluations, *failures;
    struct gauge *last_evaluation, *last_duration, *rule_duration_sum, *samples;
};

struct rule_group {
    atomic_uint refs;
    struct arena arena;
    struct rule_group_spec spec;
    struct rule *rules;
    size_t *order; /* of the rules, where they may run side by side */
    size_t first_batch,
        last_batch; /* order[..first_batch) together, then one by one, order[last_batch..) together */
    unsigned evaluations_until_restore; /* 0: all is restored */
    struct written_list stale;          /* series of rules that are gone */
    struct shared_reads reads;
    struct rule_counters counters;
    _Atomic uint64_t
        template_steps; /* of this turn, beyond each rendering's own; counted for groups of the API */
    atomic_bool superseded; /* replaced or removed */

    struct lock lock; /* guards what readers see. Rank: leaf */
    double evaluation_s;
    rule_time evaluated_at;
};

/* One rule's evaluation. */
struct rule_eval {
    struct rule_group *group;
    struct rule *rule;
    const struct rule_world *world;
    const struct rule_turn *turn;
    int64_t query_ms; /* the instant of the query and of its samples */
    struct arena arena;
    struct buf scratch;
    struct label *labels; /* scratch for one set */
    size_t labels_capacity;
    size_t samples;
    size_t begun;       /* the query that runs */
    struct str asked;   /* its text: the rule's, or a template's */
    uint64_t own_steps; /* left to the rendering that runs */
    bool refused; /* the store did not take all; the rule is not well, but has been evaluated */
    bool told;    /* its alerts, whatever became of their series */
};

bool rule_stopped(const struct rule_world *w); /* the turn is cancelled */
void rule_report(const struct rule_eval *e, const char *what, const struct err *err,
                 const struct promql_stats *stats);
/* Asks expr at query_ms or, for templates, at the turn itself. The elements live as long as *result, which may be NULL, and e->arena. */
MUST_CHECK bool rule_query(struct rule_eval *e, const struct promql_expr *expr, int64_t at_ms,
                           struct promql_result **result, struct rule_elements *out,
                           struct err *err);
/* The parts as one set: of equal names the last one stays, and an empty value removes. In e->labels until the next call. */
struct labels rule_labels(struct rule_eval *e, const struct labels *parts, size_t parts_count);

/* ---- writing (write.c) ---- */

struct rule_writer {
    struct rule_eval *eval;
    struct appender *appender;
    size_t late, old, duplicate; /* refused */
    struct err refused;          /* the last one */
};
/* Nothing is written before writer_end(); after a failure nothing ever is. */
MUST_CHECK bool writer_begin(struct rule_writer *w, struct rule_eval *e, struct err *err);
/* False: a sample of the same series is there already. */
bool writer_add(struct rule_writer *w, struct labels ls, double v, const struct float_histogram *h);
/* Marks what is gone as stale and commits. */
MUST_CHECK bool writer_end(struct rule_writer *w, struct err *err);
/* Stale markers at t; false: they could not be written, ask again. */
MUST_CHECK bool write_stale(const struct rule_world *w, const struct written_list *series,
                            int64_t t_ms, struct err *err);

/* ---- alerts (alerting.c, templates.c, restore.c) ---- */

MUST_CHECK bool alerting_evaluate(struct rule_eval *e, const struct rule_elements *found,
                                  struct err *err);
void alerting_inherit(struct rule *to, struct rule *from);
/* The group is gone or stuck, or its rule `only` has failed. Their alerts do not end by that, as upstream; but they no longer keep the
 * rules of other nodes from ending them. Any thread. */
void alerting_withdraw(struct rule_group *g, const struct rule *only, const struct alert_sink *sink,
                       rule_time now);
void alerting_deinit(struct rule *r);
enum rule_state alerting_state(const struct rule *r);
/* Those of the alert that an element makes; in e->arena. */
struct labels alerting_labels(struct rule_eval *e, const struct rule_element *x);
struct rule_alert *alerting_find(const struct rule *r, uint64_t key); /* NULL: none */
/* With the group's lock held. Label sets are copied. */
struct rule_alert *alerting_add(struct rule *r, uint64_t key, struct labels labels,
                                struct labels annotations);

/* Alerts see these; so do the columns of errors. */
#define TEMPLATE_VARIABLES                                                                         \
    "{{$labels := .Labels}}{{$externalLabels := .ExternalLabels}}{{$externalURL := "               \
    ".ExternalURL}}{{$value := .Value}}"
void texts_init(struct rule *r, struct arena *a);
/* Labels and annotations of an element, rendered into e->arena; labels still have to be merged with the element's. */
struct labels texts_labels(struct rule_eval *e, const struct rule_element *x);
struct labels texts_annotations(struct rule_eval *e, const struct rule_element *x);

/* Before the first evaluation: those that keep_firing_for keeps, from the own store. */
void restore_kept_alerts(struct rule_group *g, const struct rule_world *w,
                         const struct rule_turn *turn);
/* Alerts go on where the store says that they were. False: not those of rules that could not be evaluated, yet. */
bool restore_alerts(struct rule_group *g, const struct rule_world *w, const struct rule_turn *turn);

void batches_plan(struct rule_group *g); /* batches.c */

/* ---- metrics (metrics.c) ---- */

void stats_scheduled(struct rule_group *g, size_t turns, size_t missed);
void stats_rule(struct rule_group *g, double seconds, bool failed);
void stats_group(struct rule_group *g, const struct rule_turn *turn, double seconds,
                 double rules_seconds, size_t samples);
void stats_restore(struct rule_group *g, double seconds);
void stats_expansion(struct rule_group *g, bool failed);

#endif
