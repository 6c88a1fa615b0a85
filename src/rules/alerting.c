/* Evaluates alerting rules. An alert is a label set that the rule's query returns. Each evaluation
 * marks the alerts that were found and then makes one transition for every alert:
 *
 *            found               found, `for` elapsed              absent
 * (none) -----------> PENDING ------------------------> FIRING -------------> KEPT
 *    ^                 |   ^                             |  ^                 |  |
 *    |     absent      |   |                             |  '------ found ----'  |
 *    +-----------------'   | found                       | absent, and no        | keep_firing_for
 *    |                     |                             | keep_firing_for       | elapsed
 *    '---- 15 minutes -- RESOLVED <----------------------+-----------------------'
 *
 * FIRING and KEPT also return to PENDING if a reload makes `for` longer than the alert's age.
 * An absent alert that is held for missing data (missing_data.c) stays PENDING, or is HELD instead
 * of RESOLVED. Readers see KEPT and HELD as firing, and both return to FIRING if the alert is
 * found. An alert that fired before a restart is held or resolved like a firing one while it is
 * PENDING. next_phase() decides the transitions and enter_phase() applies them.
 *
 * - A1: Firing and resolved alerts are sent to the sink repeatedly. Pending alerts are not sent.
 *   Without the repeats, a firing alert would expire in Alertmanager. A resolved alert is kept for
 *   15 minutes, so that a receiver that missed the resolution gets it later.
 * - A2: Labels and annotations are expanded before the group is locked, because templates can run
 *   queries. Otherwise readers of the group, such as /metrics, would wait for those.
 * - A3: The series of an alert are not written until its state is restored, because the restore
 *   reads them. Otherwise it would find the new start, and `for` would begin again.
 * - A4: A sink that supports it also gets all pending and firing alerts at every evaluation. An
 *   alert that was firing before a restart is pending again, and the sink must not take its
 *   stored copy for one that the rule no longer has.
 *   For the same purpose, a rule that fails publishes its firing alerts as pending.
 * - A5: A held alert does not count toward the group's limit, so that it cannot make the rule fail.
 * - A6: A HELD alert is sent once, with the end of its grace. Each repeat would undo a resolution
 *   from a replica that has data. It is published as a resolution with a grace, which the alert
 *   store treats as firing until that ends or such a replica confirms it.
 */
#include "rules/rules_int.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "base/url/url.h"

#define INACTIVE_KEPT_NS (15 * 60 * RULE_NS_PER_SECOND)

/* ---- The set of alerts ---- */

struct rule_alert *alerting_find(const struct rule *rule, uint64_t key)
{
    return map64_get(&rule->active.by_key, key);
}

static struct rule_alert pending_alert(uint64_t key, struct labels labels,
                                       struct labels annotations)
{
    return (struct rule_alert){ .state = RULE_PENDING,
                                .labels = labels,
                                .annotations = labels_dup(annotations),
                                .fired_at = RULE_NEVER,
                                .resolved_at = RULE_NEVER,
                                .keep_firing_since = RULE_NEVER,
                                .last_sent_at = RULE_NEVER,
                                .no_data_since = RULE_NEVER,
                                .held_until = RULE_NEVER,
                                .key = key };
}

struct rule_alert *alerting_add(struct rule *rule, uint64_t key, struct labels labels,
                                struct labels annotations)
{
    struct active_alerts *set = &rule->active;
    struct rule_alert *alert = MEM_NEW(struct rule_alert);
    *alert = pending_alert(key, labels_dup(labels), annotations);

    MEM_RESERVE(set->v, set->capacity, set->n + 1);
    set->v[set->n++] = alert;
    map64_put(&set->by_key, key, alert);
    ASSERT(set->by_key.count == set->n); /* The key must be new. */
    return alert;
}

static void alert_free(struct rule_alert *alert)
{
    labels_free(alert->labels);
    labels_free(alert->annotations);
    mem_free(alert);
}

void alerting_deinit(struct rule *rule)
{
    for (size_t i = 0; i < rule->active.n; i++)
        alert_free(rule->active.v[i]);
    mem_free(rule->active.v);
    map64_deinit(&rule->active.by_key);
    rule->active = (struct active_alerts){ 0 };
}

enum rule_state alerting_state(const struct rule *rule)
{
    if (rule->evaluated_at == RULE_NEVER)
        return RULE_UNKNOWN;
    enum rule_state most = RULE_INACTIVE;
    for (size_t i = 0; i < rule->active.n; i++)
        most = rule->active.v[i]->state > most ? rule->active.v[i]->state : most;
    return most;
}

/* ---- Converting the query result to alerts ---- */

/* The alert that one element of the query result describes. `key` is the hash of its labels. */
struct candidate {
    struct labels labels, annotations;
    uint64_t key;
    double v;
};

struct labels alerting_labels(struct rule_eval *eval, const struct rule_element *element)
{
    const struct label name = { STR("alertname"), eval->rule->spec.name };
    const struct labels parts[] = { element->labels,
                                    rule_templates_expand_labels(eval, element),
                                    rule_no_metric_labels,
                                    { &name, 1 } };
    struct labels labels = rule_labels(eval, parts, ARRAY_LEN(parts));
    struct label *kept = arena_alloc_array(&eval->arena, labels.n, sizeof *kept);
    memcpy(kept, labels.v, labels.n * sizeof *kept);
    return (struct labels){ kept, labels.n };
}

/* Expands the labels and annotations for each result element into out[i]. Fails if two elements
 * produce the same labels, or if the evaluation is cancelled. */
static bool build_candidates(struct rule_eval *eval, const struct rule_elements *elements,
                             struct candidate *out, struct err *err)
{
    struct map64 seen = { 0 };
    bool ok = true;
    for (size_t i = 0; ok && i < elements->n; i++) {
        const struct rule_element *element = &elements->v[i];
        struct labels labels = alerting_labels(eval, element);
        out[i] = (struct candidate){
            .labels = labels,
            .annotations = rule_templates_expand_annotations(eval, element),
            .v = element->h ? 0 : element->v,
            .key = series_key_of(&eval->scratch, eval->group->spec.seed, labels).a
        };
        /* map64_put() returns non-NULL for a repeated key. The stored value is irrelevant. */
        ok = !map64_put(&seen, out[i].key, eval) && !rule_is_cancelled(eval->env);
    }
    map64_deinit(&seen);

    /* A label whose expansion was interrupted would identify a different alert. */
    if (rule_is_cancelled(eval->env))
        return err_set(err, ERR_CANCELLED, "evaluation was canceled in template expansion");
    return ok ||
           err_set(err, ERR_INVALID,
                   "vector contains metrics with the same labelset after applying alert labels");
}

/* ---- the state machine ---- */

/* The states of the diagram at the top of this file. */
enum phase { PHASE_PENDING, PHASE_FIRING, PHASE_KEPT, PHASE_HELD, PHASE_RESOLVED, PHASE_DELETED };

static enum phase phase_of(const struct rule_alert *alert)
{
    if (alert->is_only_held)
        return PHASE_HELD;
    if (alert->state == RULE_FIRING)
        return alert->keep_firing_since == RULE_NEVER ? PHASE_FIRING : PHASE_KEPT;
    return alert->state == RULE_PENDING ? PHASE_PENDING : PHASE_RESOLVED;
}

/* Returns the time from which keep_firing_for counts, for a firing alert that the query did not
 * return. If the group skipped evaluations, the alert may have been absent since the first. */
static rule_time absent_since(const struct rule_alert *alert, const struct rule_tick *tick)
{
    return phase_of(alert) == PHASE_KEPT ? alert->keep_firing_since : tick->at - tick->suspended_ns;
}

/* The transition function. Returns the phase that an alert has after this evaluation, given
 * whether the query returned it (alert->found). Changes nothing. */
static enum phase next_phase(const struct rule_spec *spec, const struct rule_alert *alert,
                             const struct rule_tick *tick)
{
    bool for_elapsed = tick->at - alert->active_at >= spec->for_ms * RULE_NS_PER_MS;
    if (alert->found)
        return for_elapsed ? PHASE_FIRING : PHASE_PENDING;

    const bool is_held = rule_alert_is_held(alert, tick->at);
    const enum phase after_firing = is_held ? PHASE_HELD : PHASE_RESOLVED;
    switch (phase_of(alert)) {
    case PHASE_PENDING:
        if (alert->had_fired)
            return after_firing;
        return is_held ? PHASE_PENDING : PHASE_DELETED;
    case PHASE_FIRING:
    case PHASE_KEPT:
        if (tick->at - absent_since(alert, tick) >= spec->keep_firing_ms * RULE_NS_PER_MS)
            return after_firing;
        return for_elapsed ? PHASE_KEPT : PHASE_PENDING;
    case PHASE_HELD:
        return after_firing;
    case PHASE_RESOLVED:
        if (tick->at - alert->resolved_at <= INACTIVE_KEPT_NS)
            return PHASE_RESOLVED;
        break;
    case PHASE_DELETED:
        break;
    }
    return PHASE_DELETED;
}

/* Performs the entry action of a phase that differs from the alert's current one. Entering
 * PHASE_DELETED frees the alert; the caller removes it from rule->active.v. */
static void enter_phase(struct rule *rule, struct rule_alert *alert, enum phase phase,
                        const struct rule_tick *tick)
{
    if (alert->is_only_held || phase == PHASE_HELD)
        alert->last_sent_at = RULE_NEVER; /* A6 */
    if (alert->had_fired && phase != PHASE_FIRING) {
        alert->fired_at = alert->active_at + rule->spec.for_ms * RULE_NS_PER_MS;
        alert->is_local = true;
    }
    alert->had_fired = false;
    alert->is_only_held = phase == PHASE_HELD;

    switch (phase) {
    case PHASE_PENDING:
        alert->state = RULE_PENDING;
        alert->fired_at = alert->last_sent_at = alert->keep_firing_since = RULE_NEVER;
        break;
    case PHASE_FIRING:
        if (alert->state == RULE_PENDING)
            alert->fired_at = tick->at;
        alert->state = RULE_FIRING;
        alert->keep_firing_since = RULE_NEVER;
        break;
    case PHASE_KEPT:
        alert->keep_firing_since = absent_since(alert, tick);
        break;
    case PHASE_HELD:
        alert->state = RULE_FIRING;
        alert->keep_firing_since = RULE_NEVER;
        break;
    case PHASE_RESOLVED:
        alert->state = RULE_INACTIVE;
        alert->resolved_at = tick->at;
        break;
    case PHASE_DELETED:
        map64_remove(&rule->active.by_key, alert->key);
        alert_free(alert);
        break;
    }
}

/* Returns true if an alert that the query has returned starts over. That is the case if it was
 * resolved, or if its hold has run out and keep_firing_for does not keep it. */
static bool starts_over(const struct rule_alert *alert, rule_time now)
{
    const bool has_run_out = alert->held_until != RULE_NEVER && !rule_alert_is_held(alert, now);
    return alert->state == RULE_INACTIVE || (has_run_out && phase_of(alert) != PHASE_KEPT);
}

/* Records that the query returned a label set. Its alert continues, or a new pending alert starts.
 * The caller holds the group's lock. */
static void record_found(struct rule_eval *eval, const struct candidate *candidate)
{
    struct rule *rule = eval->rule;
    const rule_time now = eval->tick->at;
    struct rule_alert *alert = alerting_find(rule, candidate->key);
    bool starts = !alert || starts_over(alert, now);

    if (!alert) {
        alert = alerting_add(rule, candidate->key, candidate->labels, candidate->annotations);
    } else if (starts) {
        labels_free(alert->annotations);
        *alert = pending_alert(candidate->key, alert->labels, candidate->annotations);
    } else if (!labels_eq(alert->annotations, candidate->annotations)) {
        labels_free(alert->annotations);
        alert->annotations = labels_dup(candidate->annotations);
    }

    if (starts)
        alert->active_at = now;
    alert->no_data_since = alert->held_until = RULE_NEVER;
    alert->value = candidate->v;
    alert->found = true;
}

/* Makes one transition for every alert of the rule, and returns how many then count toward
 * the limit. The alerts keep their order. The caller holds the group's lock. */
static size_t advance_alerts(struct rule *rule, const struct rule_tick *tick)
{
    size_t remaining = 0, active = 0;
    for (size_t i = 0; i < rule->active.n; i++) {
        struct rule_alert *alert = rule->active.v[i];
        enum phase next = next_phase(&rule->spec, alert, tick);
        alert->found = false;
        if (next != phase_of(alert))
            enter_phase(rule, alert, next, tick);
        if (next == PHASE_DELETED)
            continue;

        ASSERT(phase_of(alert) == next);
        rule->active.v[remaining++] = alert;
        if (alert->state != RULE_INACTIVE && next != PHASE_HELD &&
            (next == PHASE_KEPT || alert->no_data_since == RULE_NEVER))
            active++; /* A5 */
    }
    rule->active.n = remaining;
    return active;
}

/* ---- Sending ---- */

/* Returns how long a sent alert stays valid. The margin tolerates two failed evaluations or
 * deliveries. */
static int64_t lifetime_ns(const struct rule_eval *eval)
{
    int64_t interval_ms = eval->group->spec.interval_ms, resend_ms = eval->env->resend_ms;
    return 4 * (max_i64(interval_ms, resend_ms))*RULE_NS_PER_MS;
}

static uint32_t report_interval_ms(const struct rule_eval *eval)
{
    const int64_t interval_ms = eval->group->spec.interval_ms;
    return interval_ms < UINT32_MAX ? (uint32_t)interval_ms : UINT32_MAX;
}

/* Returns true if the alert has to be sent in this evaluation (A1). */
static bool needs_sending(const struct rule_alert *alert, rule_time now, int64_t resend_ns)
{
    if (alert->state == RULE_PENDING)
        return false;
    return alert->last_sent_at == RULE_NEVER || alert->resolved_at > alert->last_sent_at ||
           (alert->last_sent_at + resend_ns < now && !alert->is_only_held);
}

/* Converts an alert as it is sent to the form in which it is published (A6). */
static struct alert_spec published_form(const struct rule_alert *alert, struct alert_spec spec)
{
    if (alert->no_data_since == RULE_NEVER || (spec.active && !alert->is_only_held))
        return spec;
    spec.active = false;
    spec.no_data = true;
    spec.ends_at = rule_time_to_wire(alert->no_data_since);

    /* keep_firing_for may have outlasted the hold. */
    const rule_time end = alert->is_only_held ? alert->held_until : alert->resolved_at;
    spec.grace_ms =
        (uint32_t)min_i64((end - alert->no_data_since) / RULE_NS_PER_MS, ALERT_GRACE_MS_MAX);
    return spec;
}

/* Returns the URL of the web UI page that graphs the expression. It is stored in eval->scratch. */
static struct str generator_url(struct rule_eval *eval)
{
    const struct rule_env *env = eval->env;
    bool is_custom = env->graph_before.n || env->graph_after.n;
    buf_reset(&eval->scratch);
    buf_str(&eval->scratch, env->external_url);
    buf_str(&eval->scratch, is_custom ? env->graph_before : STR("/graph?g0.expr="));
    http_query_escape(&eval->scratch, eval->rule->spec.expr);
    buf_str(&eval->scratch, is_custom ? env->graph_after : STR("&g0.tab=1"));
    return buf_view(&eval->scratch);
}

void alerting_send(struct rule_eval *eval)
{
    const struct rule_env *env = eval->env;
    struct rule *rule = eval->rule;
    rule_time now = eval->tick->at;
    if (!env->sink || rule->active.n == 0)
        return;

    const bool publishes = env->sink->publish != NULL;
    struct alert_spec *due = arena_alloc_array(&eval->arena, rule->active.n, sizeof *due),
                      *all = arena_alloc_array(&eval->arena, publishes ? rule->active.n : 0,
                                               sizeof *all);
    size_t due_count = 0, all_count = 0;
    struct str url = STR_EMPTY;

    mutex_lock(&eval->group->lock);
    for (size_t i = 0; i < rule->active.n; i++) {
        struct rule_alert *alert = rule->active.v[i];
        const bool is_due = needs_sending(alert, now, env->resend_ms * RULE_NS_PER_MS),
                   is_active = alert->state != RULE_INACTIVE,
                   is_pending = alert->state == RULE_PENDING;
        if (!is_due && !(publishes && is_active))
            continue;

        url = url.n ? url : generator_url(eval);
        const rule_time expires_at =
            alert->is_only_held ? alert->held_until : now + lifetime_ns(eval);
        const struct alert_spec spec = {
            .labels = alert->labels,
            .annotations = alert->annotations,
            .generator_url = url,
            .pending = is_pending,
            .active = is_active,
            .interval_ms = report_interval_ms(eval),
            .starts_at = rule_time_to_wire(is_pending ? alert->active_at : alert->fired_at),
            .ends_at = rule_time_to_wire(is_active ? expires_at : alert->resolved_at)
        };
        if (publishes)
            all[all_count++] = published_form(alert, spec); /* A4 */
        if (is_due)
            alert->last_sent_at = now;

        /* Prometheus resolves no alert from before its restart. */
        alert->is_local &= !is_active;
        if (is_due && !alert->is_local)
            due[due_count++] = spec;
    }
    mutex_unlock(&eval->group->lock);

    if (all_count)
        env->sink->publish(env->sink->arg, all, all_count);
    if (due_count)
        alert_sink_send(env->sink, due, due_count);
}

void alerting_publish_unknown(struct rule_eval *eval)
{
    const struct alert_sink *sink = eval->env->sink;
    const struct rule *rule = eval->rule;
    if (!sink || !sink->publish)
        return;

    struct alert_spec *specs = arena_alloc_array(&eval->arena, rule->active.n, sizeof *specs);
    size_t count = 0;
    for (size_t i = 0; i < rule->active.n; i++) {
        const struct rule_alert *alert = rule->active.v[i];
        if (alert->state == RULE_INACTIVE)
            continue;
        specs[count++] = (struct alert_spec){
            .labels = alert->labels,
            .pending = true,
            .active = true,
            .interval_ms = report_interval_ms(eval),
            .starts_at = rule_time_to_wire(alert->active_at),
            .ends_at = rule_time_to_wire(eval->tick->at + lifetime_ns(eval)),
        };
    }
    if (count)
        sink->publish(sink->arg, specs, count);
}

/* ---- The ALERTS and ALERTS_FOR_STATE series ---- */

/* Writes both series of one alert. The alert's labels are merged over the unexpanded labels of the
 * rule. If a template expands to nothing, the series therefore shows the template text, as in
 * Prometheus. */
static void write_alert(struct rule_eval *eval, struct rule_writer *writer,
                        const struct rule_alert *alert)
{
    const struct label alerts[] = { { STR("__name__"), STR("ALERTS") },
                                    { STR("alertstate"), rule_state_text(alert->state) } };
    const struct label since = { STR("__name__"), STR("ALERTS_FOR_STATE") };
    struct labels parts[] = {
        eval->rule->spec.labels, alert->labels, rule_no_metric_labels, { alerts, ARRAY_LEN(alerts) }
    };
    ASSERT(eval->rule->restored); /* A3 */
    /* Distinct alerts have distinct series, so rule_writer_add() cannot report a duplicate. */
    rule_writer_add(writer, rule_labels(eval, parts, ARRAY_LEN(parts)), /*v=*/1, /*h=*/NULL);

    /* The value of ALERTS_FOR_STATE is the Unix time at which the alert became active. */

    parts[3] = (struct labels){ &since, 1 };
    rule_writer_add(writer, rule_labels(eval, parts, ARRAY_LEN(parts)),
                    (double)rule_time_to_wire(alert->active_at).s, /*h=*/NULL);
}

static bool write_alerts(struct rule_eval *eval, struct err *err)
{
    const struct rule *rule = eval->rule;
    struct rule_writer writer;
    /* Even without alerts, the series of the previous evaluation need staleness markers. */
    if (rule->active.n == 0 && rule->written.last.n == 0)
        return true;

    if (!rule_writer_begin(&writer, eval, err))
        return false;

    for (size_t i = 0; rule->restored && i < rule->active.n; i++)
        if (rule->active.v[i]->state != RULE_INACTIVE)
            write_alert(eval, &writer, rule->active.v[i]);
    return rule_writer_end(&writer, err);
}

static void delete_all_alerts(struct rule_eval *eval)
{
    mutex_lock(&eval->group->lock);
    alerting_deinit(eval->rule);
    mutex_unlock(&eval->group->lock);
}

bool alerting_evaluate(struct rule_eval *eval, const struct rule_elements *elements,
                       struct err *err)
{
    struct rule *rule = eval->rule;
    size_t limit = eval->group->spec.limit;
    ASSERT(rule->spec.is_alert);

    struct candidate *candidates = arena_alloc_array(&eval->arena, elements->n, sizeof *candidates);
    if (!build_candidates(eval, elements, candidates, err))
        return false;

    /* The absent alerts are examined before the lock is taken, because that can need a query. */
    for (size_t i = 0; i < elements->n; i++) {
        struct rule_alert *alert = alerting_find(rule, candidates[i].key);
        if (alert)
            alert->found = true;
    }
    missing_data_update(eval);

    mutex_lock(&eval->group->lock);
    for (size_t i = 0; i < elements->n; i++)
        record_found(eval, &candidates[i]);
    if (!rule->restored && eval->env->restores_at_once) {
        mutex_unlock(&eval->group->lock);
        rule_restore(eval);
        mutex_lock(&eval->group->lock);
    }
    size_t active = advance_alerts(rule, eval->tick);
    mutex_unlock(&eval->group->lock);

    eval->samples = rule->restored ? 2 * active : 0; /* ALERTS and ALERTS_FOR_STATE. */
    if (limit && active > limit) {
        delete_all_alerts(eval);
        return err_set(err, ERR_LIMIT, "exceeded limit of %zu with %zu alerts", limit, active);
    }

    alerting_send(eval);
    eval->alerts_sent = true;
    return write_alerts(eval, err);
}
