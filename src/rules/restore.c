/* Restores the state of alerts after a restart.
 *
 * The state comes from the last sample of each ALERTS_FOR_STATE series. Its value is the time at
 * which the alert became active. Its timestamp, called `down`, is the last time at which the
 * process was known to run. There are two cases:
 *
 * - If the query returns the alert again, its `for` period continues. The downtime does not count,
 *   and a pending alert fires no earlier than one grace period from now. This matches Prometheus.
 * - If the alert was firing and the query last returned it within keep_firing_for, it fires as if
 *   there had been no restart, and the downtime counts. The storage does not record when the alert
 *   was last returned, so the rule's expression is evaluated over the period before `down`.
 *   Prometheus does not restore these alerts.
 *
 * If the local storage of a ruler has no state for a rule, because the ruler is new or lost its
 * disk, it requests the state of the other replicas from its queriers. */
#include "rules/rules_int.h"

#include "base/stopwatch.h"
#include "model/duration.h"

#define STEPS_MAX   1000 /* The most steps in the look-back query. */
#define SECONDS_MAX 9e9  /* Larger values would overflow as nanoseconds. */

struct stored_state {
    struct labels labels; /* The labels of the alert. */
    uint64_t key;
    rule_time active_at, down;
};
struct stored_states {
    struct stored_state *v;
    size_t n, capacity;
};

/* ---- Reading stored states ---- */

/* Appends a state. `labels` are the labels of an ALERTS_FOR_STATE series. */
static void add_state(struct rule_eval *e, struct stored_states *out, struct labels labels,
                      double active_at_s, rule_time down)
{
    const struct label no_name = { STR("__name__"), STR_EMPTY };
    const struct labels parts[] = { labels, { &no_name, 1 } };
    ARENA_RESERVE(&e->arena, out->v, out->capacity, out->n + 1);
    struct labels ls = labels_copy(&e->arena, rule_labels(e, parts, ARRAY_LEN(parts)));
    out->v[out->n++] =
        (struct stored_state){ .labels = ls,
                               .key = series_key_of(&e->scratch, e->group->spec.seed, ls).a,
                               .active_at = (rule_time)active_at_s * RULE_NS_PER_SECOND,
                               .down = down };
}

/* Returns matchers for the ALERTS_FOR_STATE series of the rule. Templated labels are omitted. */
static struct matchers matchers_of(struct rule_eval *e)
{
    const struct rule_spec *s = &e->rule->spec;
    struct matchers ms = { .v = arena_alloc_array(&e->arena, s->labels.n + 2, sizeof *ms.v) };
    ms.v[ms.n++] = (struct matcher){ .op = MATCH_EQ,
                                     .name = STR("__name__"),
                                     .value = STR("ALERTS_FOR_STATE") };
    ms.v[ms.n++] = (struct matcher){ .op = MATCH_EQ, .name = STR("alertname"), .value = s->name };
    for (size_t i = 0; i < s->labels.n; i++) {
        struct label l = s->labels.v[i];
        if (l.value.n && !str_contains(l.value, STR("{{")) && !str_eq(l.name, STR("alertname")))
            ms.v[ms.n++] = (struct matcher){ .op = MATCH_EQ, .name = l.name, .value = l.value };
    }
    return ms;
}

/* Reads the last state of each alert within the outage tolerance from local storage. */
static bool read_states(struct rule_eval *e, struct stored_states *out, struct err *err)
{
    const struct rule_env *env = e->env;
    int64_t now_ms = e->tick->now / RULE_NS_PER_MS, since_ms = now_ms - env->outage_tolerance_ms;
    const struct matchers ms = matchers_of(e);
    struct querier *q;
    struct series_set *set;
    struct series *s;
    struct columns c = { 0 };

    if (!storage_querier(env->storage, &e->arena, since_ms, now_ms, &q, err))
        return false;

    bool ok = querier_select(q, &ms, NULL, &set, err);
    while (ok && (ok = series_set_next(set, &s, err)) && s) {
        columns_reset(&c);
        ok = series_read(s, since_ms, now_ms, &c, err);

        /* Skip staleness markers, which mean an inactive alert, and values that are not valid
         * times. */
        if (ok && c.n && c.v[c.n - 1] >= 0 && c.v[c.n - 1] < SECONDS_MAX)
            add_state(e, out, s->labels, c.v[c.n - 1], c.t[c.n - 1] * RULE_NS_PER_MS);
    }

    columns_deinit(&c);
    querier_close(q);
    return ok;
}

/* Queries the states of other replicas and strips this ruler's external labels and the ignored labels from them. Errors
 * and empty results are ignored. */
static void query_replica_states(struct rule_eval *e, struct stored_states *out)
{
    const struct rule_env *env = e->env;
    const double now_s = (double)(e->tick->now / RULE_NS_PER_SECOND);
    const struct matchers ms = matchers_of(e);
    struct buf text = { 0 };
    struct rule_elements found;
    struct err ignored;

    matchers_write(&text, &ms);
    const struct rule_remote_query q = { buf_view(&text), e->tick->now / RULE_NS_PER_MS, true };
    if (!env->remote_query(env->remote_query_arg, &e->arena, &q, &found, &ignored))
        found.n = 0;

    for (size_t i = 0; i < found.n; i++) {
        const struct rule_element *x = &found.v[i];
        struct label *own = arena_alloc_array(&e->arena, x->labels.n, sizeof *own);
        size_t n = 0;
        for (size_t k = 0; k < x->labels.n; k++)
            if (!str_eq(labels_get(env->external_labels, x->labels.v[k].name),
                        x->labels.v[k].value) &&
                !str_list_has(&env->restore_ignored_labels, x->labels.v[k].name))
                own[n++] = x->labels.v[k];
        if (x->v > 0 && x->v <= now_s)
            add_state(e, out, (struct labels){ own, n }, x->v, e->tick->now);
    }
    buf_deinit(&text);
}

/* ---- `for` ---- */

/* Adjusts active_at so that the `for` period of the alert continues after the downtime. */
static void restore_for(const struct rule_eval *e, const struct stored_state *s,
                        struct rule_alert *a)
{
    rule_time now = e->tick->now;
    int64_t for_ns = e->rule->spec.for_ms * RULE_NS_PER_MS,
            grace_ns = e->env->grace_ms * RULE_NS_PER_MS;
    int64_t remaining = for_ns - (s->down - s->active_at);

    mutex_lock(&e->group->lock);
    if (remaining <= 0) /* The alert was firing and fires again at the next evaluation. */
        a->active_at = s->active_at;
    else if (remaining < grace_ns)
        a->active_at = now + grace_ns - for_ns;
    else
        a->active_at = s->active_at + (now - s->down);
    mutex_unlock(&e->group->lock);
}

/* ---- keep_firing_for ---- */

/* A label set that the rule's expression returned within keep_firing_for before `down`. */
struct last_found {
    struct rule_element x; /* The most recent sample. */
    rule_time at;
};
struct look_back {
    int64_t step_ms, length_ms;
    struct last_found *v;
    size_t n;
    struct promql_result *result; /* NULL after a remote query. */
};

/* Finds the last sample of each label set with a local range query. */
static bool look_back_local(struct rule_eval *e, rule_time down, struct look_back *out,
                            struct err *err)
{
    const struct rule_env *env = e->env;
    struct promql_run run = env->query;
    run.storage = env->storage;
    run.end_ms = down / RULE_NS_PER_MS;
    run.start_ms = run.end_ms - out->length_ms / out->step_ms * out->step_ms;
    run.step_ms = out->step_ms;
    run.is_range = true;

    if (env->query_begins)
        e->begun = env->query_begins(env->arg, e->rule->spec.expr);
    bool ok = promql_run(e->rule->expr, &run, &out->result, err);
    e->query_text = e->rule->spec.expr;
    rule_report(e, NULL, ok ? NULL : err, ok ? &out->result->stats : NULL);
    if (!ok)
        return false;

    out->v = arena_alloc_array(&e->arena, out->result->n, sizeof *out->v);
    for (size_t i = 0; i < out->result->n; i++) {
        const struct promql_series *p = &out->result->series[i];
        if (p->n)
            out->v[out->n++] = (struct last_found){ { .labels = p->labels, .v = p->v[p->n - 1] },
                                                    p->t[p->n - 1] * RULE_NS_PER_MS };
    }
    return true;
}

/* Runs function(-(expression)[length:step]) remotely. `function` includes opening parentheses. */
static bool query_remote_window(struct rule_eval *e, rule_time down, const struct look_back *l,
                                const char *function, struct rule_elements *out, struct err *err)
{
    struct buf text = { 0 };
    buf_printf(&text, "%s-(%.*s))[", function, STR_ARG(e->rule->spec.expr));
    duration_write(&text, l->length_ms);
    buf_byte(&text, ':');
    duration_write(&text, l->step_ms);
    buf_c(&text, "])");
    const struct rule_remote_query q = { buf_view(&text), down / RULE_NS_PER_MS, true };
    bool ok = e->env->remote_query(e->env->remote_query_arg, &e->arena, &q, out, err);
    buf_deinit(&text);
    return ok;
}

/* Finds the last sample of each label set remotely. Only instant queries are available, so one
 * query returns the values and another their timestamps. The negation removes the metric name from
 * both results. */
static bool look_back_remote(struct rule_eval *e, rule_time down, struct look_back *out,
                             struct err *err)
{
    struct rule_elements values, times;
    if (promql_expr_type(e->rule->expr) != PROMQL_VECTOR) /* A scalar is never absent. */
        return true;

    if (!query_remote_window(e, down, out, "last_over_time((", &values, err) ||
        !query_remote_window(e, down, out, "max_over_time(timestamp(", &times, err))
        return false;

    out->v = arena_alloc_array(&e->arena, values.n, sizeof *out->v);
    for (size_t i = 0; i < values.n; i++)
        for (size_t k = 0; k < times.n; k++)
            if (labels_eq(values.v[i].labels, times.v[k].labels)) {
                const struct rule_element x = { .labels = values.v[i].labels, .v = -values.v[i].v };
                out->v[out->n++] =
                    (struct last_found){ x, (rule_time)(times.v[k].v * 1000) * RULE_NS_PER_MS };
                break;
            }
    return true;
}

/* Marks an alert as firing, and creates it if necessary, unless keep_firing_for has elapsed. */
static void restore_firing(struct rule_eval *e, const struct stored_state *s,
                           const struct last_found *f, struct labels ls)
{
    int64_t interval_ns = e->group->spec.interval_ms * RULE_NS_PER_MS,
            for_ns = e->rule->spec.for_ms * RULE_NS_PER_MS;
    if (e->tick->at - (f->at + interval_ns) >= e->rule->spec.keep_firing_ms * RULE_NS_PER_MS)
        return; /* Another replica may have resolved it already. */

    struct labels annotations = rule_templates_expand_annotations(e, &f->x);
    mutex_lock(&e->group->lock);
    struct rule_alert *a = alerting_find(e->rule, s->key);
    if (!a) {
        a = alerting_add(e->rule, s->key, ls, annotations);
        a->value = f->x.v;
        a->keep_firing_since = f->at + interval_ns;
    }

    a->state = RULE_FIRING;
    a->active_at = s->active_at;
    a->fired_at = s->active_at + for_ns;
    mutex_unlock(&e->group->lock);
}

static bool was_firing(const struct rule *r, const struct stored_state *s)
{
    const struct rule_alert *a = alerting_find(r, s->key);
    return s->down - s->active_at >= r->spec.for_ms * RULE_NS_PER_MS &&
           (!a || a->state == RULE_PENDING);
}

/* Restores those alerts in `states` that keep_firing_for would still keep firing. */
static bool restore_kept(struct rule_eval *e, const struct stored_states *states, struct err *err)
{
    struct look_back l = { .step_ms = e->group->spec.interval_ms,
                           .length_ms = e->rule->spec.keep_firing_ms };
    rule_time down = RULE_NEVER;

    for (size_t i = 0; i < states->n; i++)
        if (was_firing(e->rule, &states->v[i]) && states->v[i].down > down)
            down = states->v[i].down;
    if (down == RULE_NEVER)
        return true;

    ASSERT(l.length_ms > 0);
    if (l.length_ms / l.step_ms > STEPS_MAX)
        l.step_ms = l.length_ms / STEPS_MAX;

    if (!(e->env->remote_query ? look_back_remote : look_back_local)(e, down, &l, err))
        return false;

    for (size_t i = 0; i < l.n; i++) {
        struct labels ls = alerting_labels(e, &l.v[i].x);
        uint64_t key = series_key_of(&e->scratch, e->group->spec.seed, ls).a;
        for (size_t k = 0; k < states->n; k++)
            if (states->v[k].key == key && was_firing(e->rule, &states->v[k]))
                restore_firing(e, &states->v[k], &l.v[i], ls);
    }
    promql_result_free(l.result);
    return true;
}

/* ---- All rules of a group ---- */

static bool restore_rule(struct rule_eval *e, struct err *err)
{
    struct rule *r = e->rule;
    struct stored_states states = { 0 };
    bool restores_for = r->spec.for_ms >= e->env->grace_ms;
    if (!restores_for && r->spec.keep_firing_ms <= 0)
        return true;

    if (!read_states(e, &states, err))
        return false;
    if (states.n == 0 && e->env->remote_query && (r->active.n || r->spec.keep_firing_ms > 0))
        query_replica_states(e, &states);

    for (size_t i = 0; restores_for && i < states.n; i++) {
        struct rule_alert *a = alerting_find(r, states.v[i].key);
        if (a)
            restore_for(e, &states.v[i], a);
    }
    return r->spec.keep_firing_ms <= 0 || restore_kept(e, &states, err);
}

/* This runs early because the alerts sent before the restart may expire before the third
 * evaluation. If it fails, restore_alerts() retries and reports the error. */
void restore_kept_alerts(struct rule_group *g, const struct rule_env *env,
                         const struct rule_tick *tick)
{
    for (size_t i = 0; !env->remote_query && i < g->spec.rules_count; i++) {
        struct rule_eval e = { .group = g, .rule = &g->rules[i], .env = env, .tick = tick };
        struct stored_states states = { 0 };
        struct err ignored = { 0 };
        if (e.rule->restored || e.rule->spec.keep_firing_ms <= 0 || rule_is_cancelled(env))
            continue;

        arena_init_recycled(&e.arena, ARENA_NO_LIMIT);
        if (read_states(&e, &states, &ignored))
            (void)restore_kept(&e, &states, &ignored);
        arena_deinit(&e.arena);
        buf_deinit(&e.scratch);
    }
}

bool restore_alerts(struct rule_group *g, const struct rule_env *env, const struct rule_tick *tick)
{
    struct stopwatch watch = stopwatch_start();
    bool all = true;
    ASSERT(g->evaluations_until_restore == 1);

    for (size_t i = 0; i < g->spec.rules_count; i++) {
        struct rule_eval e = { .group = g, .rule = &g->rules[i], .env = env, .tick = tick };
        struct err err = { 0 };
        if (!e.rule->spec.is_alert || e.rule->restored)
            continue;
        if (e.rule->failed || rule_is_cancelled(env)) { /* A cancelled evaluation skips rules. */
            all = false;
            continue;
        }

        arena_init_recycled(&e.arena, ARENA_NO_LIMIT);
        if (!restore_rule(&e, &err))
            rule_report(&e, "Failed to restore 'for' state", &err, NULL);
        e.rule->restored = true;
        arena_deinit(&e.arena);
        buf_deinit(&e.scratch);
    }

    stats_restore(g, stopwatch_seconds(watch));
    return all;
}
