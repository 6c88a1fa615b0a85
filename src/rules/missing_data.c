/* Distinguishes missing data from a recovery when an alert leaves the result of its rule. See
 * docs/developers/internals/missing-data.md.
 *
 * The data of an alert is missing if its `instance` and `job` labels name a target whose `up`
 * sample is 0 at the timestamp of the rule's query. That sample is committed together with the
 * staleness markers of the failed scrape, so it describes the same scrape as the result, also with
 * a query offset. The scraper does no additional work.
 *
 * A scrape can be committed during an evaluation, with a timestamp before that of the query. If it
 * succeeded, the rule may have seen the failed scrape before it. With a grace, the failed targets
 * are therefore read both before the group's first query and after the rule's, and either counts.
 *
 * If `up` cannot be read, no target counts as failed, and alerts end as they do in Prometheus. */
#include "rules/rules_int.h"

static uint64_t target_key(const struct rule_group *group, struct str instance, struct str job)
{
    return str_hash(job, str_hash(instance, group->spec.seed));
}

/* Adds the keys of the targets whose last scrape failed to a set. Each target is also added without
 * its job, for alerts that have no `job` label. */
static void read_failed_targets(const struct rule_group *group, const struct rule_env *env,
                                int64_t query_ms, struct map64 *failed)
{
    struct err ignored = { 0 };
    struct promql_result *result = NULL;
    struct promql_expr *expr = promql_parse(STR("up == 0"), /*features=*/0, &ignored);
    struct promql_run run = env->query;
    run.storage = env->local_storage;
    run.start_ms = run.end_ms = query_ms;

    const bool ok = expr && promql_run(expr, &run, &result, &ignored);
    for (size_t i = 0; ok && i < result->n; i++) {
        const struct str instance = labels_get(result->series[i].labels, STR("instance")),
                         job = labels_get(result->series[i].labels, STR("job"));
        /* Any value but NULL will do. */
        map64_put(failed, target_key(group, instance, job), failed);
        map64_put(failed, target_key(group, instance, STR_EMPTY), failed);
    }
    promql_result_free(result);
    promql_expr_free(expr);
}

static bool names_failed_target(const struct rule_group *group, const struct map64 *failed,
                                const struct rule_alert *alert)
{
    const uint64_t key = target_key(group, labels_get(alert->labels, STR("instance")),
                                    labels_get(alert->labels, STR("job")));
    return map64_get(failed, key) || map64_get(&group->failed_targets, key);
}

/* Returns true if the state of its target matters should this evaluation not return the alert. */
static bool depends_on_target(const struct rule_env *env, const struct rule_alert *alert,
                              rule_time now)
{
    if (!labels_has(alert->labels, STR("instance")))
        return false;
    if (alert->no_data_since != RULE_NEVER)
        return alert->state == RULE_FIRING || rule_alert_is_held(alert, now);

    /* An alert that keep_firing_for keeps has left the result earlier, while there was data. */
    if (alert->state == RULE_FIRING)
        return alert->keep_firing_since == RULE_NEVER;
    return alert->state == RULE_PENDING && env->missing_data_grace_ms > 0;
}

static bool group_depends_on_targets(const struct rule_group *group, const struct rule_env *env,
                                     rule_time now)
{
    for (const struct rule *rule = group->rules; rule < group->rules + group->spec.rules_count;
         rule++)
        for (size_t i = 0; i < rule->active.n; i++)
            if (depends_on_target(env, rule->active.v[i], now))
                return true;
    return false;
}

void missing_data_begin(struct rule_group *group, const struct rule_env *env,
                        const struct rule_tick *tick, int64_t query_ms)
{
    map64_reset(&group->failed_targets);
    if (env->local_storage && env->missing_data_grace_ms > 0 &&
        group_depends_on_targets(group, env, tick->at))
        read_failed_targets(group, env, query_ms, &group->failed_targets);
}

static void mark_missing(struct rule_alert *alert, rule_time now, int64_t grace_ms)
{
    if (alert->no_data_since != RULE_NEVER)
        return;
    alert->no_data_since = now;
    if (grace_ms > 0)
        alert->held_until = now + grace_ms * RULE_NS_PER_MS;
}

static void mark_recovered(struct rule_alert *alert)
{
    alert->no_data_since = alert->held_until = RULE_NEVER;

    /* The resolution is sent again at once, which ends the stale period. */
    if (alert->state == RULE_INACTIVE)
        alert->last_sent_at = RULE_NEVER;
}

void missing_data_update(struct rule_eval *eval)
{
    const struct rule_env *env = eval->env;
    const struct active_alerts *alerts = &eval->rule->active;
    const rule_time now = eval->tick->at;
    struct map64 failed = { 0 };
    bool has_read = false;

    for (size_t i = 0; env->local_storage && i < alerts->n; i++) {
        struct rule_alert *alert = alerts->v[i];
        if (alert->found || !depends_on_target(env, alert, now))
            continue;
        if (!has_read)
            read_failed_targets(eval->group, env, eval->query_ms, &failed);
        has_read = true;

        mutex_lock(&eval->group->lock);
        if (names_failed_target(eval->group, &failed, alert))
            mark_missing(alert, now, env->missing_data_grace_ms);
        else
            mark_recovered(alert);
        mutex_unlock(&eval->group->lock);
    }
    map64_deinit(&failed);
}
