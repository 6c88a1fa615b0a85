/* Decides which of the alerts that have left the result of a rule are held. They are those that the
 * rule would still return if no scrape had failed. See
 * docs/developers/internals/missing-data.md. */
#include "rules/rules_int.h"

#include "base/minmax.h"

bool missing_data_applies(const struct rule_env *env)
{
    return env->local_storage && env->missing_data_grace_ms > 0;
}

void missing_data_begin_hold(const struct rule_env *env, struct rule_alert *alert, rule_time since)
{
    const int64_t grace_ns = env->missing_data_grace_ms * RULE_NS_PER_MS;
    alert->no_data_since = since;
    alert->held_until = grace_ns > 0 ? since + grace_ns : RULE_NEVER;
}

/* Returns true if the second query decides what becomes of an alert. */
static bool is_in_doubt(const struct rule_eval *eval, const struct rule_alert *alert)
{
    if (alert->found || alert->state == RULE_INACTIVE)
        return false;
    if (alert->no_data_since != RULE_NEVER)
        return rule_alert_is_held(alert, eval->tick->at);

    /* An alert that keep_firing_for keeps has left the result earlier, while there was data. */
    if (alert->state == RULE_FIRING)
        return alert->keep_firing_since == RULE_NEVER;
    return missing_data_applies(eval->env);
}

/* What the second query has found. */
struct answer {
    bool has_failed;
    bool has_expired;  /* See struct unbroken_view. */
    struct map64 keys; /* The set of its alerts. */
};

static void ask_rule(struct rule_eval *eval, struct answer *answer)
{
    struct second_query query;
    struct promql_run run = eval->env->query;
    run.start_ms = run.end_ms = eval->query_ms;
    struct rule_elements elements = {};
    struct err err = {};
    if (second_query_prepare(&query, eval, run.start_ms)) {
        answer->has_failed = !second_query_run(&query, run, &err) ||
                             !rule_elements_of(eval, query.result, &elements, &err);
        answer->has_expired = query.view.has_expired;
    }
    if (answer->has_failed && err.code != ERR_CANCELLED)
        rule_report(eval, "Failed to evaluate rule without its failed scrapes", &err, nullptr);

    for (size_t i = 0; i < elements.n; i++) {
        const struct labels labels = alerting_labels(eval, &elements.v[i]);
        const uint64_t key = series_key_of(&eval->scratch, eval->group->spec.seed, labels).a;
        map64_put(&answer->keys, key, answer); /* Any value but NULL will do. */
    }
    second_query_deinit(&query);
}

static void update_hold(const struct rule_eval *eval, const struct answer *answer,
                        struct rule_alert *alert)
{
    const rule_time now = eval->tick->at;
    const bool was_held = alert->no_data_since != RULE_NEVER;
    const bool is_held =
        answer->has_failed ? was_held : map64_get(&answer->keys, alert->key) != nullptr;
    if (is_held && !was_held)
        missing_data_begin_hold(eval->env, alert, now);
    else if (!is_held && was_held && answer->has_expired)
        alert->held_until = now; /* Its range had bridged the beginning of the failure. */
    else if (!is_held)
        alert->no_data_since = alert->held_until = RULE_NEVER;

    /* Time without data does not count towards `for`. */
    if (is_held && alert->state == RULE_PENDING && !alert->had_fired)
        alert->active_at = min_i64(alert->active_at + eval->elapsed_ms * RULE_NS_PER_MS, now);
}

void missing_data_update(struct rule_eval *eval)
{
    const struct active_alerts *alerts = &eval->rule->active;
    size_t first = 0;
    while (first < alerts->n && !is_in_doubt(eval, alerts->v[first]))
        first++;
    if (first == alerts->n || !eval->env->local_storage)
        return;

    struct answer answer = {};
    ask_rule(eval, &answer);
    mutex_lock(&eval->group->lock);
    for (size_t i = first; i < alerts->n; i++)
        if (is_in_doubt(eval, alerts->v[i]))
            update_hold(eval, &answer, alerts->v[i]);
    mutex_unlock(&eval->group->lock);
    map64_deinit(&answer.keys);
}
