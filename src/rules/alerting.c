/* Evaluates alerting rules. An alert is a label set that the rule's query returns. Each evaluation
 * marks the alerts that were found and then makes one transition for every alert:
 *
 *                found               found, `for` elapsed              absent
 *     (none) -----------> PENDING ------------------------> FIRING -------------> KEPT
 *        ^                 |   ^                             |  ^                 |  |
 *        |     absent      |   |                             |  '------ found ----'  |
 *        +-----------------'   | found                       | absent, and no        | keep_firing_for
 *        |                     |                             | keep_firing_for       | elapsed
 *        '---- 15 minutes -- RESOLVED <----------------------+-----------------------'
 *
 * FIRING and KEPT also return to PENDING if a reload makes `for` longer than the alert's age.
 * next_phase() decides the transitions and enter_phase() applies them.
 *
 * - A1: Firing and resolved alerts are sent to the sink repeatedly. Pending alerts are not sent.
 *   A resolved alert is kept for 15 minutes, so that a receiver that missed the
 *   resolution gets it later.
 * - A2: Labels and annotations are expanded before the group is locked, because templates can run
 *   queries.
 * - A3: The series of an alert are not written until its state is restored, because the restore
 *   reads them.
 * - A4: A sink that supports it also gets all pending and firing alerts at every evaluation. An
 *   alert that was firing before a restart is pending again, often for longer than the copy sent
 *   earlier is valid. Prometheus lets that copy expire, but the sink can withhold its
 *   resolution. For the same purpose, a rule that fails publishes its firing alerts as pending.
 */
#include "rules/rules_int.h"

#include "base/mem.h"
#include "base/url/url.h"

#define INACTIVE_KEPT_NS (15 * 60 * RULE_NS_PER_SECOND)

/* ---- The set of alerts ---- */

struct rule_alert *alerting_find(const struct rule *r, uint64_t key)
{
    return map64_get(&r->active.by_key, key);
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
                                .valid_until = RULE_NEVER,
                                .key = key };
}

struct rule_alert *alerting_add(struct rule *r, uint64_t key, struct labels labels,
                                struct labels annotations)
{
    struct active_alerts *set = &r->active;
    struct rule_alert *a = MEM_NEW(struct rule_alert);
    *a = pending_alert(key, labels_dup(labels), annotations);

    MEM_RESERVE(set->v, set->capacity, set->n + 1);
    set->v[set->n++] = a;
    map64_put(&set->by_key, key, a);
    ASSERT(set->by_key.count == set->n); /* The key must be new. */
    return a;
}

static void alert_free(struct rule_alert *a)
{
    labels_free(a->labels);
    labels_free(a->annotations);
    mem_free(a);
}

void alerting_deinit(struct rule *r)
{
    for (size_t i = 0; i < r->active.n; i++)
        alert_free(r->active.v[i]);
    mem_free(r->active.v);
    map64_deinit(&r->active.by_key);
    r->active = (struct active_alerts){ 0 };
}

void alerting_inherit(struct rule *to, struct rule *from)
{
    ASSERT(to->active.n == 0);
    to->restored = from->restored;
    to->active = from->active;
    from->active = (struct active_alerts){ 0 };
}

enum rule_state alerting_state(const struct rule *r)
{
    if (r->evaluated_at == RULE_NEVER)
        return RULE_UNKNOWN;
    enum rule_state most = RULE_INACTIVE;
    for (size_t i = 0; i < r->active.n; i++)
        most = r->active.v[i]->state > most ? r->active.v[i]->state : most;
    return most;
}

/* ---- Converting the query result to alerts ---- */

struct candidate {
    struct labels labels, annotations;
    uint64_t key;
    double v;
};

struct labels alerting_labels(struct rule_eval *e, const struct rule_element *x)
{
    const struct label no_name = { STR("__name__"), STR_EMPTY },
                       name = { STR("alertname"), e->rule->spec.name };
    const struct labels parts[] = {
        x->labels, { &no_name, 1 }, rule_templates_expand_labels(e, x), { &name, 1 }
    };
    struct labels ls = rule_labels(e, parts, ARRAY_LEN(parts));
    struct label *kept = arena_alloc_array(&e->arena, ls.n, sizeof *kept);
    memcpy(kept, ls.v, ls.n * sizeof *kept);
    return (struct labels){ kept, ls.n };
}

/* Expands the labels and annotations for each result element into out[i]. Fails if two elements
 * produce the same labels, or if the evaluation is cancelled. */
static bool build_candidates(struct rule_eval *e, const struct rule_elements *found,
                             struct candidate *out, struct err *err)
{
    struct map64 seen = { 0 };
    bool ok = true;
    for (size_t i = 0; ok && i < found->n; i++) {
        const struct rule_element *x = &found->v[i];
        struct labels ls = alerting_labels(e, x);
        out[i] = (struct candidate){ .labels = ls,
                                     .annotations = rule_templates_expand_annotations(e, x),
                                     .v = x->h ? 0 : x->v,
                                     .key = series_key_of(&e->scratch, e->group->spec.seed, ls).a };
        ok = !map64_put(&seen, out[i].key, e) && !rule_is_cancelled(e->env);
    }
    map64_deinit(&seen);

    /* A label whose expansion was interrupted would identify a different alert. */
    if (rule_is_cancelled(e->env))
        return err_set(err, ERR_CANCELLED, "evaluation was canceled in template expansion");
    return ok ||
           err_set(err, ERR_INVALID,
                   "vector contains metrics with the same labelset after applying alert labels");
}

/* ---- the state machine ---- */

/* The states of the diagram at the top of this file. Readers see PHASE_KEPT as RULE_FIRING. */
enum phase { PHASE_PENDING, PHASE_FIRING, PHASE_KEPT, PHASE_RESOLVED, PHASE_DELETED };

static enum phase phase_of(const struct rule_alert *a)
{
    if (a->state == RULE_FIRING)
        return a->keep_firing_since == RULE_NEVER ? PHASE_FIRING : PHASE_KEPT;
    return a->state == RULE_PENDING ? PHASE_PENDING : PHASE_RESOLVED;
}

/* Returns the time from which keep_firing_for counts, for a firing alert that the query did not
 * return. If the group skipped evaluations, the alert may have been absent since the first. */
static rule_time absent_since(const struct rule_alert *a, const struct rule_tick *tick)
{
    return phase_of(a) == PHASE_KEPT ? a->keep_firing_since : tick->at - tick->suspended_ns;
}

/* The transition function. Returns the phase that an alert has after this evaluation, given
 * whether the query returned it (a->found). Changes nothing. */
static enum phase next_phase(const struct rule_spec *spec, const struct rule_alert *a,
                             const struct rule_tick *tick)
{
    bool for_elapsed = tick->at - a->active_at >= spec->for_ms * RULE_NS_PER_MS;
    if (a->found)
        return for_elapsed ? PHASE_FIRING : PHASE_PENDING;

    switch (phase_of(a)) {
    case PHASE_PENDING:
        return PHASE_DELETED;
    case PHASE_FIRING:
    case PHASE_KEPT:
        if (tick->at - absent_since(a, tick) >= spec->keep_firing_ms * RULE_NS_PER_MS)
            return PHASE_RESOLVED;
        return for_elapsed ? PHASE_KEPT : PHASE_PENDING;
    case PHASE_RESOLVED:
        return tick->at - a->resolved_at > INACTIVE_KEPT_NS ? PHASE_DELETED : PHASE_RESOLVED;
    case PHASE_DELETED:
        break;
    }
    return PHASE_DELETED;
}

/* Performs the entry action of a phase that differs from the alert's current one. Entering
 * PHASE_DELETED frees the alert; the caller removes it from r->active.v. */
static void enter_phase(struct rule *r, struct rule_alert *a, enum phase phase,
                        const struct rule_tick *tick)
{
    switch (phase) {
    case PHASE_PENDING:
        a->state = RULE_PENDING;
        a->fired_at = a->last_sent_at = a->keep_firing_since = RULE_NEVER;
        break;
    case PHASE_FIRING:
        if (a->state == RULE_PENDING)
            a->fired_at = tick->at;
        a->state = RULE_FIRING;
        a->keep_firing_since = RULE_NEVER;
        break;
    case PHASE_KEPT:
        a->keep_firing_since = absent_since(a, tick);
        break;
    case PHASE_RESOLVED:
        a->state = RULE_INACTIVE;
        a->resolved_at = tick->at;
        break;
    case PHASE_DELETED:
        map64_remove(&r->active.by_key, a->key);
        alert_free(a);
        break;
    }
}

/* Records that the query returned a label set. If it has no alert, or only a resolved one, a new
 * pending alert starts. The caller holds the group's lock. */
static void mark_found(struct rule *r, const struct candidate *c, rule_time now)
{
    struct rule_alert *a = alerting_find(r, c->key);
    bool starts = !a || phase_of(a) == PHASE_RESOLVED;

    if (!a) {
        a = alerting_add(r, c->key, c->labels, c->annotations);
    } else if (starts) {
        labels_free(a->annotations);
        *a = pending_alert(c->key, a->labels, c->annotations);
    } else if (!labels_eq(a->annotations, c->annotations)) {
        labels_free(a->annotations);
        a->annotations = labels_dup(c->annotations);
    }

    if (starts)
        a->active_at = now;
    a->value = c->v;
    a->found = true;
}

/* Makes one transition for every alert of the rule, and returns how many are then pending or
 * firing. The alerts keep their order. The caller holds the group's lock. */
static size_t advance_alerts(struct rule *r, const struct rule_tick *tick)
{
    size_t remaining = 0, active = 0;
    for (size_t i = 0; i < r->active.n; i++) {
        struct rule_alert *a = r->active.v[i];
        enum phase next = next_phase(&r->spec, a, tick);
        a->found = false;
        if (next != phase_of(a))
            enter_phase(r, a, next, tick);
        if (next == PHASE_DELETED)
            continue;

        ASSERT(phase_of(a) == next);
        r->active.v[remaining++] = a;
        active += next != PHASE_RESOLVED;
    }
    r->active.n = remaining;
    return active;
}

/* ---- Sending ---- */

/* Returns how long a sent alert stays valid. The margin tolerates two failed evaluations or
 * deliveries. */
static int64_t lifetime_ns(const struct rule_eval *e)
{
    int64_t interval_ms = e->group->spec.interval_ms, resend_ms = e->env->resend_ms;
    return 4 * (interval_ms > resend_ms ? interval_ms : resend_ms) * RULE_NS_PER_MS;
}

static uint32_t report_interval_ms(const struct rule_eval *e)
{
    const int64_t interval_ms = e->group->spec.interval_ms;
    return interval_ms < UINT32_MAX ? (uint32_t)interval_ms : UINT32_MAX;
}

/* Returns true if the alert has to be sent in this evaluation (A1). */
static bool needs_sending(const struct rule_alert *a, rule_time now, int64_t resend_ns)
{
    if (a->state == RULE_PENDING)
        return false;
    return a->last_sent_at == RULE_NEVER || a->resolved_at > a->last_sent_at ||
           a->last_sent_at + resend_ns < now;
}

/* Returns the URL of the web UI page that graphs the expression. It is stored in e->scratch. */
static struct str generator_url(struct rule_eval *e)
{
    const struct rule_env *env = e->env;
    bool is_custom = env->graph_before.n || env->graph_after.n;
    buf_reset(&e->scratch);
    buf_str(&e->scratch, env->external_url);
    buf_str(&e->scratch, is_custom ? env->graph_before : STR("/graph?g0.expr="));
    http_query_escape(&e->scratch, e->rule->spec.expr);
    buf_str(&e->scratch, is_custom ? env->graph_after : STR("&g0.tab=1"));
    return buf_view(&e->scratch);
}

/* Sends the alerts that are due to the sink. The sink is called without the group's lock. */
static void send_due_alerts(struct rule_eval *e)
{
    const struct rule_env *env = e->env;
    struct rule *r = e->rule;
    rule_time now = e->tick->at;
    if (!env->sink || r->active.n == 0)
        return;

    const bool publishes = env->sink->publish != NULL;
    struct alert_spec *due = arena_alloc_array(&e->arena, r->active.n, sizeof *due),
                      *all = arena_alloc_array(&e->arena, publishes ? r->active.n : 0, sizeof *all);
    size_t due_count = 0, all_count = 0;
    struct str url = STR_EMPTY;

    mutex_lock(&e->group->lock);
    for (size_t i = 0; i < r->active.n; i++) {
        struct rule_alert *a = r->active.v[i];
        const bool is_due = needs_sending(a, now, env->resend_ms * RULE_NS_PER_MS),
                   is_active = a->state != RULE_INACTIVE, is_pending = a->state == RULE_PENDING;
        if (!is_due && !(publishes && is_active))
            continue;

        url = url.n ? url : generator_url(e);
        const struct alert_spec spec = {
            .labels = a->labels,
            .annotations = a->annotations,
            .generator_url = url,
            .pending = is_pending,
            .active = is_active,
            .interval_ms = report_interval_ms(e),
            .starts_at = rule_time_to_wire(is_pending ? a->active_at : a->fired_at),
            .ends_at = rule_time_to_wire(is_active ? now + lifetime_ns(e) : a->resolved_at)
        };
        if (publishes)
            all[all_count++] = spec; /* A4 */
        if (is_due) {
            a->last_sent_at = now;
            a->valid_until = now + lifetime_ns(e);
            due[due_count++] = spec;
        }
    }
    mutex_unlock(&e->group->lock);

    if (all_count)
        env->sink->publish(env->sink->arg, all, all_count);
    if (due_count)
        alert_sink_send(env->sink, due, due_count);
}

void alerting_publish_unknown(struct rule_eval *e)
{
    const struct alert_sink *sink = e->env->sink;
    const struct rule *r = e->rule;
    if (!sink || !sink->publish)
        return;

    struct alert_spec *specs = arena_alloc_array(&e->arena, r->active.n, sizeof *specs);
    size_t count = 0;
    for (size_t i = 0; i < r->active.n; i++) {
        const struct rule_alert *a = r->active.v[i];
        if (a->state == RULE_INACTIVE)
            continue;
        specs[count++] = (struct alert_spec){
            .labels = a->labels,
            .pending = true,
            .active = true,
            .interval_ms = report_interval_ms(e),
            .starts_at = rule_time_to_wire(a->active_at),
            .ends_at = rule_time_to_wire(e->tick->at + lifetime_ns(e)),
        };
    }
    if (count)
        sink->publish(sink->arg, specs, count);
}

/* ---- The ALERTS and ALERTS_FOR_STATE series ---- */

/* Writes both series of one alert. The alert's labels are merged over the unexpanded labels of the
 * rule. If a template expands to nothing, the series therefore shows the template text, as in
 * Prometheus. */
static void write_alert(struct rule_eval *e, struct rule_writer *w, const struct rule_alert *a)
{
    const struct label alerts[] = { { STR("__name__"), STR("ALERTS") },
                                    { STR("alertstate"), rule_state_text(a->state) } };
    const struct label since = { STR("__name__"), STR("ALERTS_FOR_STATE") };
    struct labels parts[] = { e->rule->spec.labels, a->labels, { alerts, ARRAY_LEN(alerts) } };
    ASSERT(e->rule->restored); /* A3 */
    writer_add(w, rule_labels(e, parts, ARRAY_LEN(parts)), 1,
               NULL); /* Distinct alerts have distinct series, so no duplicate is possible. */

    parts[2] = (struct labels){ &since, 1 };
    writer_add(w, rule_labels(e, parts, ARRAY_LEN(parts)),
               (double)rule_time_to_wire(a->active_at).s, NULL);
}

static bool write_alerts(struct rule_eval *e, struct err *err)
{
    const struct rule *r = e->rule;
    struct rule_writer w;
    if (r->active.n == 0 && r->written.last.n == 0)
        return true;

    if (!writer_begin(&w, e, err))
        return false;

    for (size_t i = 0; r->restored && i < r->active.n; i++)
        if (r->active.v[i]->state != RULE_INACTIVE)
            write_alert(e, &w, r->active.v[i]);
    return writer_end(&w, err);
}

static void delete_all_alerts(struct rule_eval *e)
{
    mutex_lock(&e->group->lock);
    alerting_deinit(e->rule);
    mutex_unlock(&e->group->lock);
}

bool alerting_evaluate(struct rule_eval *e, const struct rule_elements *found, struct err *err)
{
    struct rule *r = e->rule;
    rule_time now = e->tick->at;
    size_t limit = e->group->spec.limit;
    ASSERT(r->spec.is_alert);

    struct candidate *c = arena_alloc_array(&e->arena, found->n, sizeof *c);
    if (!build_candidates(e, found, c, err))
        return false;

    mutex_lock(&e->group->lock);
    for (size_t i = 0; i < found->n; i++)
        mark_found(r, &c[i], now);
    size_t active = advance_alerts(r, e->tick);
    mutex_unlock(&e->group->lock);

    e->samples = r->restored ? 2 * active : 0;
    if (limit && active > limit) {
        delete_all_alerts(e);
        return err_set(err, ERR_LIMIT, "exceeded limit of %zu with %zu alerts", limit, active);
    }

    send_due_alerts(e);
    e->alerts_sent = true;
    return write_alerts(e, err);
}
