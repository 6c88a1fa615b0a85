/* Restores the state of alerts after a restart.
 *
 * The state comes from the last sample of each ALERTS_FOR_STATE series. Its value is the time at
 * which the alert became active. Its timestamp, called `last_alive`, is the last time at which the
 * process was known to run. There are three cases:
 *
 * - If the query returns the alert again, its `for` period continues. The downtime does not count,
 *   and a pending alert fires no earlier than one grace period from now. If `for` is shorter than
 *   the grace period, a pending alert starts over instead. This matches Prometheus.
 *   After a short restart (rule_env.short_restart_ms), the alert keeps its time instead.
 * - If only the query without failed scrapes returns it (second_query.c), it is held. If not even
 *   that does, a firing alert is resolved. Rules may share a name, so an absent alert is this
 *   rule's only if its expression returned it around `last_alive`.
 * - If the alert was firing and the query last returned it within keep_firing_for, it fires as if
 *   there had been no restart, and the downtime counts. The storage does not record when the alert
 *   was last returned, so the rule's expression is evaluated over the period before `last_alive`.
 *   Prometheus does not restore these alerts.
 *
 * Unlike in Prometheus, a state that ends before it is written again gets a staleness marker too.
 *
 * If the local storage of a ruler has no state for a rule, because the ruler is new or lost its
 * disk, it requests the state of the other replicas from its queriers. */
#include "rules/rules_int.h"

#include "base/minmax.h"
#include "base/stopwatch.h"
#include "model/duration.h"
#include "resource/query_account.h"

#define STEPS_MAX   1000 /* The most steps in the look-back query. */
#define SECONDS_MAX 9e9  /* Larger values would overflow as nanoseconds. */

struct stored_state {
    uint64_t key;
    struct labels labels;
    rule_time active_at, last_alive;

    /* The time of a staleness marker after that, or RULE_NEVER. Storage format 5 also has one at
     * the beginning of a hold. */
    rule_time ended_at;

    struct labels series; /* Its ALERTS_FOR_STATE series. Empty if another replica has that. */
    bool is_own;          /* It belongs to this rule, and not to another of the same name. */
};
struct stored_states {
    struct stored_state *v;
    size_t n, capacity;
};

/* ---- Reading stored states ---- */

/* Appends a state. `labels` are the labels of an ALERTS_FOR_STATE series. */
static void add_state(struct rule_eval *eval, struct stored_states *out, struct labels labels,
                      double active_at_s, rule_time last_alive, rule_time ended_at)
{
    const struct labels parts[] = { labels, rule_no_metric_labels };
    ARENA_RESERVE(&eval->arena, out->v, out->capacity, out->n + 1);
    struct labels alert_labels =
        labels_copy(&eval->arena, rule_labels(eval, parts, ARRAY_LEN(parts)));
    out->v[out->n++] = (struct stored_state){
        .key = series_key_of(&eval->scratch, eval->group->spec.seed, alert_labels).a,
        .active_at = (rule_time)active_at_s * RULE_NS_PER_SECOND,
        .labels = alert_labels,
        .last_alive = last_alive,
        .ended_at = ended_at,
    };
}

/* Returns matchers for the ALERTS_FOR_STATE series of the rule. Templated labels are omitted. */
static struct matchers matchers_of(struct rule_eval *eval)
{
    const struct rule_spec *spec = &eval->rule->spec;
    struct matchers matchers = { .v = arena_alloc_array(&eval->arena, spec->labels.n + 2,
                                                        sizeof *matchers.v) };
    matchers.v[matchers.n++] = (struct matcher){ .op = MATCH_EQ,
                                                 .name = STR("__name__"),
                                                 .value = STR("ALERTS_FOR_STATE") };
    matchers.v[matchers.n++] =
        (struct matcher){ .op = MATCH_EQ, .name = STR("alertname"), .value = spec->name };

    const struct labels parts[] = { spec->labels, rule_no_metric_labels };
    const struct labels labels = rule_labels(eval, parts, ARRAY_LEN(parts));
    for (size_t i = 0; i < labels.n; i++) {
        struct label l = labels.v[i];
        if (!str_contains(l.value, STR("{{")) && !str_eq(l.name, STR("alertname")))
            matchers.v[matchers.n++] =
                (struct matcher){ .op = MATCH_EQ, .name = l.name, .value = l.value };
    }
    return matchers;
}

/* Returns the time of the oldest state that is restored. If the storage has no gap, an alert whose
 * samples stop before the start has ended, and only its staleness marker is missing. */
static wall_ms oldest_state_time(const struct rule_eval *eval)
{
    const struct rule_env *env = eval->env;
    const wall_ms tolerated = eval->tick->now / RULE_NS_PER_MS - env->outage_tolerance_ms;
    const wall_ms active_at_start = env->started_at - rule_query_offset_ms(eval->group, env) -
                                    3 * eval->group->spec.interval_ms;
    return env->restores_at_once ? max_i64(tolerated, active_at_start) : tolerated;
}

/* Returns the time of the oldest sample that an alert can have while it is still held. */
static wall_ms oldest_hold_time(const struct rule_eval *eval)
{
    const struct rule_env *env = eval->env;
    if (!missing_data_applies(env))
        return INT64_MAX;
    const int64_t age_ms = env->missing_data_grace_ms + eval->group->spec.interval_ms +
                           rule_query_offset_ms(eval->group, env);
    return eval->tick->now / RULE_NS_PER_MS - min_i64(age_ms, env->outage_tolerance_ms);
}

/* Reads the last state of each alert from a storage. */
static bool read_states_from(struct rule_eval *eval, struct storage *storage,
                             struct stored_states *out, struct err *err)
{
    const struct rule_env *env = eval->env;
    const wall_ms now_ms = eval->tick->now / RULE_NS_PER_MS, oldest_ms = oldest_state_time(eval);
    const wall_ms since_ms = min_i64(oldest_ms, oldest_hold_time(eval));
    const struct matchers matchers = matchers_of(eval);
    struct querier *querier;
    struct series_set *set;
    struct series *series;
    struct columns samples = { 0 };

    *out = (struct stored_states){ 0 };
    if (env->renew_timeout)
        env->renew_timeout(env->arg, INT64_MAX);
    if (!storage_querier(storage, &eval->arena, since_ms, now_ms, &querier, err))
        return false;

    struct query_reservation responses;
    query_reservation_begin(&responses, env->query.memory, env->query.memory_class);
    bool ok = querier_select(querier, &matchers, /*hints=*/NULL, &set, err);
    while (ok) {
        ok = series_set_next(set, &series, err);
        if (!ok || !series)
            break;
        columns_reset(&samples);
        ok = series_read(series, since_ms, now_ms, &samples, err);

        if (!ok || samples.n == 0)
            continue;

        size_t last = samples.n - 1;
        rule_time ended_at = RULE_NEVER;
        if (last > 0 && is_stale_nan(samples.v[last])) {
            ended_at = samples.t[last] * RULE_NS_PER_MS;
            last--;
        }

        /* Skip old states, and values that are not valid times. */
        const wall_ms oldest = ended_at == RULE_NEVER ? oldest_ms : oldest_hold_time(eval);
        if (samples.t[last] >= oldest && samples.v[last] >= 0 && samples.v[last] < SECONDS_MAX) {
            add_state(eval, out, series->labels, samples.v[last], samples.t[last] * RULE_NS_PER_MS,
                      ended_at);
            out->v[out->n - 1].series = labels_copy(&eval->arena, series->labels);
        }
    }

    columns_deinit(&samples);
    querier_close(querier);
    query_reservation_end(&responses);
    return ok;
}

/* Reads the stored states of the rule. It waits for remote read only if Prometheus would restore an
 * alert too, and uses the local states if that fails. */
static bool read_states(struct rule_eval *eval, struct stored_states *out, struct err *err)
{
    const struct rule_env *env = eval->env;
    if (!env->local_storage)
        return read_states_from(eval, env->storage, out, err);

    const bool may_wait = eval->rule->active.n > 0 && eval->rule->spec.for_ms >= env->grace_ms;
    return (may_wait && read_states_from(eval, env->storage, out, err)) ||
           read_states_from(eval, env->local_storage, out, err);
}

/* Queries the states of other replicas, and strips this ruler's external labels and the ignored
 * labels from them. Errors and empty results are ignored. */
static void query_replica_states(struct rule_eval *eval, struct stored_states *out)
{
    const struct rule_env *env = eval->env;
    const double now_s = (double)(eval->tick->now / RULE_NS_PER_SECOND);
    const struct matchers matchers = matchers_of(eval);
    struct buf text = { 0 };
    struct rule_elements found;
    struct err ignored;

    matchers_write(&text, &matchers);
    const struct rule_remote_query query = { buf_view(&text), eval->tick->now / RULE_NS_PER_MS,
                                             .partial = true };
    if (!env->remote_query(env->remote_query_arg, &eval->arena, &query, &found, &ignored))
        found.n = 0;

    for (size_t i = 0; i < found.n; i++) {
        const struct rule_element *element = &found.v[i];
        struct label *stripped =
            arena_alloc_array(&eval->arena, element->labels.n, sizeof *stripped);
        size_t n = 0;
        for (size_t k = 0; k < element->labels.n; k++)
            if (!str_eq(labels_get(env->external_labels, element->labels.v[k].name),
                        element->labels.v[k].value) &&
                !str_list_has(&env->restore_ignored_labels, element->labels.v[k].name))
                stripped[n++] = element->labels.v[k];
        if (element->v > 0 && element->v <= now_s)
            add_state(eval, out, (struct labels){ stripped, n }, element->v, eval->tick->now,
                      RULE_NEVER);
    }
    buf_deinit(&text);
}

/* ---- `for` ---- */

/* Adjusts active_at so that the `for` period of the alert continues after the downtime. */
static void restore_for(const struct rule_eval *eval, const struct stored_state *state,
                        struct rule_alert *alert)
{
    rule_time now = eval->tick->now;
    int64_t for_ns = eval->rule->spec.for_ms * RULE_NS_PER_MS,
            grace_ns = eval->env->grace_ms * RULE_NS_PER_MS;
    int64_t remaining = for_ns - (state->last_alive - state->active_at);

    /* An alert that was firing fires again at the next evaluation. */
    const bool is_short = now - state->last_alive < eval->env->short_restart_ms * RULE_NS_PER_MS;
    const bool keeps_time = remaining <= 0 || is_short;

    /* Starting over makes such a pending alert fire sooner than the grace period would. */
    if (!keeps_time && for_ns < grace_ns)
        return;

    mutex_lock(&eval->group->lock);
    if (keeps_time)
        alert->active_at = state->active_at;
    else if (remaining < grace_ns) /* It fires one grace period from now. */
        alert->active_at = now + grace_ns - for_ns;
    else
        alert->active_at = state->active_at + (now - state->last_alive);
    mutex_unlock(&eval->group->lock);
}

static bool has_fired(const struct rule *rule, const struct stored_state *state)
{
    return state->last_alive - state->active_at >= rule->spec.for_ms * RULE_NS_PER_MS;
}

/* Continues an alert that the rule has. */
static void restore_present(const struct rule_eval *eval, const struct stored_state *state,
                            struct rule_alert *alert)
{
    restore_for(eval, state, alert);
    mutex_lock(&eval->group->lock);
    alert->had_fired = missing_data_applies(eval->env) && alert->state == RULE_PENDING &&
                       has_fired(eval->rule, state);
    mutex_unlock(&eval->group->lock);
}

/* ---- keep_firing_for ---- */

/* A label set that the rule's expression returned within keep_firing_for before `last_alive`. */
struct last_found {
    struct rule_element element; /* The most recent sample. */
    rule_time at;
};
struct look_back {
    int64_t step_ms, length_ms;
    struct last_found *v;
    size_t n;
    struct promql_result *result; /* NULL after a remote query. */
};

/* Returns a range query whose last step is at `end`. It covers the whole steps of a length. */
static struct promql_run range_until(const struct rule_eval *eval, rule_time end, int64_t length_ms,
                                     int64_t step_ms)
{
    struct promql_run run = eval->env->query;
    run.storage = eval->env->storage;
    run.end_ms = end / RULE_NS_PER_MS;
    run.start_ms = run.end_ms - length_ms / step_ms * step_ms;
    run.step_ms = step_ms;
    run.is_range = true;
    return run;
}

/* Finds the last sample of each label set with a local range query. */
static bool look_back_local(struct rule_eval *eval, rule_time last_alive, struct look_back *out,
                            struct err *err)
{
    const struct promql_run run = range_until(eval, last_alive, out->length_ms, out->step_ms);
    if (!rule_run_query(eval, eval->rule->expr, &run, INT64_MAX, &out->result, err))
        return false;

    out->v = arena_alloc_array(&eval->arena, out->result->n, sizeof *out->v);
    for (size_t i = 0; i < out->result->n; i++) {
        const struct promql_series *series = &out->result->series[i];
        if (series->n)
            out->v[out->n++] =
                (struct last_found){ { .labels = series->labels, .v = series->v[series->n - 1] },
                                     series->t[series->n - 1] * RULE_NS_PER_MS };
    }
    return true;
}

/* Runs a subquery over the negated expression remotely. `function` must open two parentheses:
 * "f(g(" gives f(g(-(expression))[length:step]). */
static bool query_remote_window(struct rule_eval *eval, rule_time last_alive,
                                const struct look_back *look_back, const char *function,
                                struct rule_elements *out, struct err *err)
{
    struct buf text = { 0 };
    buf_printf(&text, "%s-(%.*s))[", function, STR_ARG(eval->rule->spec.expr));
    duration_write(&text, look_back->length_ms);
    buf_byte(&text, ':');
    duration_write(&text, look_back->step_ms);
    buf_c(&text, "])");
    const struct rule_remote_query query = { buf_view(&text), last_alive / RULE_NS_PER_MS,
                                             .partial = true };
    bool ok = eval->env->remote_query(eval->env->remote_query_arg, &eval->arena, &query, out, err);
    buf_deinit(&text);
    return ok;
}

/* Finds the last sample of each label set remotely. Only instant queries are available, so one
 * query returns the values and another their timestamps. The negation removes the metric name from
 * both results. */
static bool look_back_remote(struct rule_eval *eval, rule_time last_alive, struct look_back *out,
                             struct err *err)
{
    struct rule_elements values, times;
    if (promql_expr_type(eval->rule->expr) != PROMQL_VECTOR) /* A scalar is never absent. */
        return true;

    if (!query_remote_window(eval, last_alive, out, "last_over_time((", &values, err) ||
        !query_remote_window(eval, last_alive, out, "max_over_time(timestamp(", &times, err))
        return false;

    out->v = arena_alloc_array(&eval->arena, values.n, sizeof *out->v);
    for (size_t i = 0; i < values.n; i++)
        for (size_t k = 0; k < times.n; k++)
            if (labels_eq(values.v[i].labels, times.v[k].labels)) {
                const struct rule_element element = { .labels = values.v[i].labels,
                                                      .v = -values.v[i].v };
                out->v[out->n++] = (struct last_found){ element, (rule_time)(times.v[k].v * 1000) *
                                                                     RULE_NS_PER_MS };
                break;
            }
    return true;
}

/* Marks an alert as firing, and creates it if necessary, unless keep_firing_for has elapsed. */
static void restore_firing(struct rule_eval *eval, const struct stored_state *state,
                           const struct last_found *found, struct labels labels)
{
    int64_t interval_ns = eval->group->spec.interval_ms * RULE_NS_PER_MS,
            for_ns = eval->rule->spec.for_ms * RULE_NS_PER_MS;
    /* keep_firing_for counts from the first evaluation without the alert, which is one interval
     * after the last one that returned it. */
    if (eval->tick->at - (found->at + interval_ns) >=
        eval->rule->spec.keep_firing_ms * RULE_NS_PER_MS)
        return; /* Another replica may have resolved it already. */

    struct labels annotations = rule_templates_expand_annotations(eval, &found->element);
    mutex_lock(&eval->group->lock);
    struct rule_alert *alert = alerting_find(eval->rule, state->key);
    if (!alert) {
        alert = alerting_add(eval->rule, state->key, labels, annotations);
        alert->value = found->element.v;
        alert->keep_firing_since = found->at + interval_ns;
    }

    alert->state = RULE_FIRING;
    alert->active_at = state->active_at;
    alert->fired_at = state->active_at + for_ns;
    mutex_unlock(&eval->group->lock);
}

/* Returns whether the alert was firing before the restart and is now absent or only pending. */
static bool was_firing(const struct rule *rule, const struct stored_state *state)
{
    const struct rule_alert *alert = alerting_find(rule, state->key);
    return state->ended_at == RULE_NEVER && has_fired(rule, state) &&
           (!alert || alert->state == RULE_PENDING);
}

/* Restores those alerts in `states` that keep_firing_for would still keep firing. */
static bool restore_kept(struct rule_eval *eval, const struct stored_states *states,
                         struct err *err)
{
    struct look_back look_back = { .step_ms = eval->group->spec.interval_ms,
                                   .length_ms = eval->rule->spec.keep_firing_ms };
    rule_time last_alive = RULE_NEVER;

    for (size_t i = 0; i < states->n; i++)
        if (was_firing(eval->rule, &states->v[i]) && states->v[i].last_alive > last_alive)
            last_alive = states->v[i].last_alive;
    if (last_alive == RULE_NEVER)
        return true;

    ASSERT(look_back.length_ms > 0);
    if (look_back.length_ms / look_back.step_ms > STEPS_MAX)
        look_back.step_ms = look_back.length_ms / STEPS_MAX;

    if (!(eval->env->remote_query ? look_back_remote : look_back_local)(eval, last_alive,
                                                                        &look_back, err))
        return false;

    for (size_t i = 0; i < look_back.n; i++) {
        struct labels labels = alerting_labels(eval, &look_back.v[i].element);
        uint64_t key = series_key_of(&eval->scratch, eval->group->spec.seed, labels).a;
        for (size_t k = 0; k < states->n; k++)
            if (states->v[k].key == key && was_firing(eval->rule, &states->v[k]))
                restore_firing(eval, &states->v[k], &look_back.v[i], labels);
    }
    promql_result_free(look_back.result);
    return true;
}

/* ---- Alerts that are held or have ended ---- */

/* Creates an alert that the rule no longer returns. It is held from `since`, or else resolved. */
static void add_absent(struct rule_eval *eval, const struct stored_state *state,
                       const struct rule_element *element, rule_time since)
{
    struct rule *rule = eval->rule;
    const struct labels annotations = rule_templates_expand_annotations(eval, element);
    mutex_lock(&eval->group->lock);
    struct rule_alert *alert = alerting_add(rule, state->key, state->labels, annotations);
    alert->value = element->v;
    alert->active_at = state->active_at;
    if (since != RULE_NEVER)
        missing_data_begin_hold(eval->env, alert, since);

    if (has_fired(rule, state)) {
        alert->fired_at = state->active_at + rule->spec.for_ms * RULE_NS_PER_MS;
        alert->is_only_held = since != RULE_NEVER;
        alert->is_local = true;
        alert->state = alert->is_only_held ? RULE_FIRING : RULE_INACTIVE;
        alert->resolved_at = alert->is_only_held ? RULE_NEVER : eval->tick->at;
    } else {
        alert->active_at += eval->tick->at - state->last_alive;
    }
    mutex_unlock(&eval->group->lock);
}

/* Restores a state, given what its expression would have returned without failed scrapes. */
static void restore_from_series(struct rule_eval *eval, struct stored_state *state,
                                const struct second_query *query, const struct promql_run *run,
                                const struct promql_series *series)
{
    /* A stored hold has lasted if no step after its beginning lacks the alert. */
    const bool has_marker = state->ended_at != RULE_NEVER;
    const wall_ms from = has_marker ? state->ended_at / RULE_NS_PER_MS : run->end_ms;
    const size_t steps = (size_t)(max_i64(run->end_ms - from, 0) / run->step_ms) + 1;
    const bool is_returned = series->n >= steps && series->t[series->n - 1] == run->end_ms &&
                             series->t[series->n - steps] < from + run->step_ms &&
                             series->t[series->n - steps] >= from;
    if (!is_returned && (has_marker || !has_fired(eval->rule, state)))
        return;

    /* The hold continues from the failure, and may just have run out. */
    const int64_t grace_ms = eval->env->missing_data_grace_ms;
    const int64_t age_ms =
        is_returned ? min_i64(query->view.interrupted_ms, grace_ms - 1) : grace_ms;
    const rule_time since = is_returned || query->view.has_expired
                                ? eval->tick->at - age_ms * RULE_NS_PER_MS
                                : RULE_NEVER;
    struct rule_alert *alert = alerting_find(eval->rule, state->key);
    if (!alert) {
        const struct rule_element element = { .labels = series->labels,
                                              .v = series->v[series->n - 1] };
        add_absent(eval, state, &element, since);
    } else if (has_marker) {
        const int64_t held_ns =
            has_fired(eval->rule, state) ? 0 : alert->active_at - state->ended_at;
        state->active_at += max_i64(held_ns, 0);
        state->last_alive += max_i64(held_ns, 0);
        restore_present(eval, state, alert);
    } else if (is_returned) {
        mutex_lock(&eval->group->lock);
        missing_data_begin_hold(eval->env, alert, since);
        mutex_unlock(&eval->group->lock);
    }
}

/* Restores those of the states in `absent`, by key, that the expression has returned. */
static bool restore_absent(struct rule_eval *eval, struct map64 *absent, struct err *err)
{
    wall_ms first = eval->query_ms;
    struct stored_state *state;
    for (size_t cursor = 0; (state = map64_next(absent, &cursor)) != NULL;)
        first = min_i64(first, state->last_alive / RULE_NS_PER_MS);

    /* A scrape from before the last evaluation may have been committed after it. */
    const int64_t interval_ms = eval->group->spec.interval_ms;
    const int64_t length_ms = eval->query_ms - first + 2 * interval_ms;
    const struct promql_run run = range_until(eval, eval->query_ms * RULE_NS_PER_MS, length_ms,
                                              max_i64(interval_ms, length_ms / STEPS_MAX));
    struct second_query query;
    (void)second_query_prepare(&query, eval, run.start_ms);
    const bool ok = second_query_run(&query, run, err);
    for (size_t i = 0; ok && i < query.result->n; i++) {
        const struct promql_series *series = &query.result->series[i];
        if (series->n == 0)
            continue;
        const struct rule_element element = { .labels = series->labels,
                                              .v = series->v[series->n - 1] };
        const struct labels labels = alerting_labels(eval, &element);
        state =
            map64_remove(absent, series_key_of(&eval->scratch, eval->group->spec.seed, labels).a);
        if (!state)
            continue;
        state->is_own = true;
        restore_from_series(eval, state, &query, &run, series);
    }
    second_query_deinit(&query);

    /* The stored copy of such an alert may be resolved before the next evaluation. */
    if (!eval->env->restores_at_once)
        alerting_send(eval);
    return ok;
}

static bool restore_states(struct rule_eval *eval, const struct stored_states *states,
                           struct err *err)
{
    struct map64 absent = { 0 };
    for (struct stored_state *state = states->v; state < states->v + states->n; state++) {
        struct rule_alert *alert = alerting_find(eval->rule, state->key);
        state->is_own = alert != nullptr;
        if (alert && alert->keep_firing_since == RULE_NEVER && state->ended_at == RULE_NEVER)
            restore_present(eval, state, alert);
        else if (state->last_alive / RULE_NS_PER_MS >= oldest_hold_time(eval))
            map64_put(&absent, state->key, state);
    }

    const bool ok = absent.count == 0 || restore_absent(eval, &absent, err);
    map64_deinit(&absent);
    return ok;
}

/* The end of a restored alert needs a staleness marker, or the next restart restores it again. */
static bool adopt_open_states(struct rule_eval *eval, const struct stored_states *states,
                              struct err *err)
{
    struct labels *series = arena_alloc_array(&eval->arena, states->n, sizeof *series);
    size_t count = 0;
    for (const struct stored_state *state = states->v; state < states->v + states->n; state++)
        if (state->is_own && state->series.n && state->ended_at == RULE_NEVER)
            series[count++] = state->series;
    return rule_adopt_series(eval, series, count, err);
}

/* ---- All rules of a group ---- */

static bool restore_rule(struct rule_eval *eval, struct err *err)
{
    struct rule *rule = eval->rule;
    struct stored_states states = { 0 };
    if (!read_states(eval, &states, err))
        return false;
    if (states.n == 0 && eval->env->remote_query &&
        (rule->active.n || rule->spec.keep_firing_ms > 0))
        query_replica_states(eval, &states);

    /* keep_firing_for comes before a hold. */
    const bool ok = rule->spec.keep_firing_ms <= 0 || restore_kept(eval, &states, err);
    return restore_states(eval, &states, err) && adopt_open_states(eval, &states, err) && ok;
}

void rule_restore(struct rule_eval *eval)
{
    /* The queries of the restore must not disturb an evaluation in progress. */
    const int64_t offset_ms = rule_query_offset_ms(eval->group, eval->env);
    struct rule_eval own = { .group = eval->group,
                             .rule = eval->rule,
                             .env = eval->env,
                             .tick = eval->tick,
                             .query_ms = eval->tick->at / RULE_NS_PER_MS - offset_ms };
    struct err err = { 0 };
    arena_init_recycled(&own.arena, ARENA_NO_LIMIT);
    if (!restore_rule(&own, &err))
        rule_report(&own, "Failed to restore 'for' state", &err, NULL);
    own.rule->restored = true;
    arena_deinit(&own.arena);
    buf_deinit(&own.scratch);
}

/* This runs early because the alerts sent before the restart may expire before the third
 * evaluation. If it fails, rule_restore_alerts() retries and reports the error. */
void rule_restore_kept_alerts(struct rule_group *group, const struct rule_env *env,
                              const struct rule_tick *tick)
{
    for (size_t i = 0; !env->remote_query && i < group->spec.rules_count; i++) {
        struct rule_eval eval = {
            .group = group, .rule = &group->rules[i], .env = env, .tick = tick
        };
        struct stored_states states = { 0 };
        struct err ignored = { 0 };
        if (eval.rule->restored || eval.rule->awaits_history ||
            eval.rule->spec.keep_firing_ms <= 0 || rule_is_cancelled(env))
            continue;

        arena_init_recycled(&eval.arena, ARENA_NO_LIMIT);
        if (read_states(&eval, &states, &ignored))
            (void)restore_kept(&eval, &states, &ignored);
        arena_deinit(&eval.arena);
        buf_deinit(&eval.scratch);
    }
}

bool rule_restore_alerts(struct rule_group *group, const struct rule_env *env,
                         const struct rule_tick *tick)
{
    struct stopwatch watch = stopwatch_start();
    bool all_restored = true;
    ASSERT(group->evaluations_until_restore == 1);

    for (size_t i = 0; i < group->spec.rules_count; i++) {
        struct rule_eval eval = {
            .group = group, .rule = &group->rules[i], .env = env, .tick = tick
        };
        if (!eval.rule->spec.is_alert || eval.rule->restored)
            continue;
        /* The alerts of a rule that failed or may have been skipped are unknown.
         * It is restored after a later evaluation. */
        if (eval.rule->failed || eval.rule->skipped || rule_is_cancelled(env)) {
            all_restored = false;
            continue;
        }
        rule_restore(&eval);
    }

    rule_stats_record_restore(group, stopwatch_seconds(watch));
    return all_restored;
}
