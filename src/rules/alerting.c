/* The life of an alert, which is a label set that a rule's query finds:
 *
 *               found                for is over             not found (and keep_firing_for is over)
 *     (nothing) -----> pending --------------------> firing ----------------------------------------> inactive --15 min--> (nothing)
 *                        |  ^                          |                                                 |
 *                        |  '-- `for` became longer ---'                          found: a new pending alert takes its place
 *                        '-- not found --> (nothing)
 *
 * A1  Firing and inactive alerts are told to the sink, again and again; pending ones are not, but for A4. An inactive one stays for 15
 *     minutes so that whoever did not hear of its end does.
 * A2  Labels and annotations are rendered before the group is locked: templates may ask queries.
 * A3  While a state is not restored its series are not written: they are what it is restored from.
 * A4  A start makes firing alerts pending, often for longer than what was told of them lasts. So those that are found soon after it are told
 *     as pending, to a sink that knows which fire: at each evaluation, and their end once. Upstream lets them run out.
 * A5  That one of these is gone at the second evaluation may be for the samples that the start has cost. It is withdrawn, so that
 *     it holds up nobody's end; its own is told at the third, when two scrapes can have come. */
#include "rules/rules_int.h"

#include "base/mem.h"
#include "http/url.h"

#define INACTIVE_KEPT_NS (15 * 60 * RULE_NS_PER_SECOND)

/* ---- the set of alerts ---- */

struct rule_alert *alerting_find(const struct rule *r, uint64_t key)
{
    return map64_get(&r->active.by_key, key);
}

static struct rule_alert pending(uint64_t key, struct labels labels, struct labels annotations)
{
    return (struct rule_alert){ .state = RULE_PENDING, .labels = labels, .annotations = labels_dup(annotations),
                                .fired_at = RULE_NEVER, .resolved_at = RULE_NEVER, .keep_firing_since = RULE_NEVER,
                                .last_sent_at = RULE_NEVER, .valid_until = RULE_NEVER, .key = key };
}

struct rule_alert *alerting_add(struct rule *r, uint64_t key, struct labels labels, struct labels annotations)
{
    struct active_alerts *set = &r->active;
    struct rule_alert *a = MEM_NEW(struct rule_alert);
    *a = pending(key, labels_dup(labels), annotations);
    MEM_RESERVE(set->v, set->capacity, set->n + 1);
    set->v[set->n++] = a;
    map64_put(&set->by_key, key, a);
    ASSERT(set->by_key.count == set->n); /* it was not there */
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
    to->resumes_until = from->resumes_until;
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

/* ---- from the result to alerts ---- */

struct candidate {
    struct labels labels, annotations;
    uint64_t key;
    double v;
};

struct labels alerting_labels(struct rule_eval *e, const struct rule_element *x)
{
    const struct label no_name = { STR("__name__"), STR_EMPTY }, name = { STR("alertname"), e->rule->spec.name };
    const struct labels parts[] = { x->labels, { &no_name, 1 }, texts_labels(e, x), { &name, 1 } };
    struct labels ls = rule_labels(e, parts, ARRAY_LEN(parts));
    struct label *kept = arena_alloc_array(&e->arena, ls.n, sizeof *kept);
    memcpy(kept, ls.v, ls.n * sizeof *kept);
    return (struct labels){ kept, ls.n };
}

static bool candidates_of(struct rule_eval *e, const struct rule_elements *found, struct candidate *out, struct err *err)
{
    struct map64 seen = { 0 };
    bool ok = true;
    for (size_t i = 0; ok && i < found->n; i++) {
        const struct rule_element *x = &found->v[i];
        struct labels ls = alerting_labels(e, x);
        out[i] = (struct candidate){ .labels = ls, .annotations = texts_annotations(e, x), .v = x->h ? 0 : x->v,
                                     .key = series_key_of(&e->scratch, e->group->spec.seed, ls).a };
        ok = !map64_put(&seen, out[i].key, e) && !rule_stopped(e->world);
    }
    map64_deinit(&seen);
    if (rule_stopped(e->world)) /* a label that was cut short would make another alert */
        return err_set(err, ERR_CANCELLED, "evaluation was canceled in template expansion");
    return ok || err_set(err, ERR_INVALID, "vector contains metrics with the same labelset after applying alert labels");
}

static void take_candidate(struct rule *r, const struct candidate *c, rule_time now)
{
    struct rule_alert *a = alerting_find(r, c->key);
    if (!a) {
        a = alerting_add(r, c->key, c->labels, c->annotations);
        a->active_at = now;
        a->resumes = now < r->resumes_until;
    } else if (a->state == RULE_INACTIVE) {
        labels_free(a->annotations);
        *a = pending(c->key, a->labels, c->annotations);
        a->active_at = now;
        a->resumes = now < r->resumes_until;
    } else if (!labels_eq(a->annotations, c->annotations)) {
        labels_free(a->annotations);
        a->annotations = labels_dup(c->annotations);
    }
    a->value = c->v;
    a->found = true;
}

/* ---- from one state to the next ---- */

static bool keeps_firing(const struct rule *r, struct rule_alert *a, const struct rule_turn *turn)
{
    if (a->state != RULE_FIRING || r->spec.keep_firing_ms <= 0)
        return false;
    if (a->keep_firing_since == RULE_NEVER)
        a->keep_firing_since = turn->at - turn->slept_ns;
    return turn->at - a->keep_firing_since < r->spec.keep_firing_ms * RULE_NS_PER_MS;
}

/* The only place that changes a state. False: the alert is to be forgotten. */
static bool alert_step(const struct rule *r, struct rule_alert *a, const struct rule_turn *turn)
{
    rule_time now = turn->at;
    int64_t for_ns = r->spec.for_ms * RULE_NS_PER_MS;
    bool found = a->found;
    ASSERT(!found || a->state != RULE_INACTIVE); /* a pending one has taken its place */
    a->found = false;
    if (found) {
        a->keep_firing_since = RULE_NEVER;
    } else if (!keeps_firing(r, a, turn)) {
        bool forgotten = (a->resumes ? a->last_sent_at != RULE_NEVER : a->state == RULE_PENDING) || /* A4 */
                         (a->resolved_at != RULE_NEVER && now - a->resolved_at > INACTIVE_KEPT_NS);
        if (a->state != RULE_INACTIVE)
            a->resolved_at = now;
        a->state = RULE_INACTIVE;
        return !forgotten;
    }
    if (a->state == RULE_PENDING && now - a->active_at >= for_ns) {
        a->state = RULE_FIRING;
        a->fired_at = now;
        a->resumes = false;
    }
    if (a->state == RULE_FIRING && now - a->active_at < for_ns) {
        a->state = RULE_PENDING;
        a->fired_at = a->last_sent_at = a->keep_firing_since = RULE_NEVER;
    }
    return true;
}

/* How many are pending or firing now. */
static size_t step_all(struct rule *r, const struct rule_turn *turn)
{
    struct active_alerts *set = &r->active;
    size_t kept = 0, active = 0;
    for (size_t i = 0; i < set->n; i++) {
        struct rule_alert *a = set->v[i];
        if (alert_step(r, a, turn)) {
            active += a->state != RULE_INACTIVE;
            set->v[kept++] = a;
        } else {
            map64_remove(&set->by_key, a->key);
            alert_free(a);
        }
    }
    set->n = kept;
    ASSERT(set->by_key.count == set->n);
    return active;
}

/* ---- telling ---- */

/* Of what is told: two evaluations or deliveries may fail. */
static int64_t lifetime_ns(const struct rule_eval *e)
{
    int64_t interval_ms = e->group->spec.interval_ms, resend_ms = e->world->resend_ms;
    return 4 * (interval_ms > resend_ms ? interval_ms : resend_ms) * RULE_NS_PER_MS;
}

static bool needs_telling(const struct rule_alert *a, rule_time now, int64_t resend_ns)
{
    if (a->resumes || a->state == RULE_PENDING)
        return a->resumes;
    return a->last_sent_at == RULE_NEVER || a->resolved_at > a->last_sent_at || a->last_sent_at + resend_ns < now;
}

/* Where the expression can be looked at; in e->scratch. */
static struct str generator_url(struct rule_eval *e)
{
    const struct rule_world *w = e->world;
    bool own = w->graph_before.n || w->graph_after.n;
    buf_reset(&e->scratch);
    buf_str(&e->scratch, w->external_url);
    buf_str(&e->scratch, own ? w->graph_before : STR("/graph?g0.expr="));
    http_query_escape(&e->scratch, e->rule->spec.expr);
    buf_str(&e->scratch, own ? w->graph_after : STR("&g0.tab=1"));
    return buf_view(&e->scratch);
}

static void tell(struct rule_eval *e)
{
    const struct rule_world *w = e->world;
    struct rule *r = e->rule;
    rule_time now = e->turn->at;
    size_t n = 0;
    if (!w->sink || r->active.n == 0)
        return;
    struct alert_spec *specs = arena_alloc_array(&e->arena, r->active.n, sizeof *specs);
    struct str url = STR_EMPTY;
    lock_take(&e->group->lock);
    for (size_t i = 0; i < r->active.n; i++) {
        struct rule_alert *a = r->active.v[i];
        if (!needs_telling(a, now, w->resend_ms * RULE_NS_PER_MS))
            continue;
        url = url.n ? url : generator_url(e);
        bool gone = a->state == RULE_INACTIVE, withdrawn = a->resumes && gone && !r->restored; /* A5 */
        a->last_sent_at = a->resumes && (!gone || withdrawn) ? RULE_NEVER : now;
        a->valid_until = now + lifetime_ns(e);
        specs[n++] = (struct alert_spec){ .labels = a->labels, .annotations = a->annotations, .generator_url = url,
                                          .pending = a->resumes, .withdrawn = withdrawn,
                                          .starts_at = rule_time_to_wire(a->resumes ? a->active_at : a->fired_at),
                                          .ends_at = rule_time_to_wire(a->resolved_at == RULE_NEVER ? a->valid_until : a->resolved_at) };
    }
    lock_give(&e->group->lock);
    if (n)
        alert_sink_send(w->sink, specs, n);
}

/* The sink has heard of it, and not of its end. */
static bool is_told_to_last(const struct rule_alert *a)
{
    return a->valid_until != RULE_NEVER && (a->state != RULE_INACTIVE || a->last_sent_at < a->resolved_at);
}

void alerting_withdraw(struct rule_group *g, const struct rule *only, const struct alert_sink *sink, rule_time now)
{
    struct alert_spec *specs = NULL;
    size_t n = 0, capacity = 0;
    struct arena arena;
    if (!sink || !sink->takes_pending)
        return;
    arena_init(&arena, ARENA_NO_LIMIT);
    lock_take(&g->lock);
    for (const struct rule *r = g->rules; r < g->rules + g->spec.rules_count; r++) {
        for (size_t i = 0; (!only || r == only) && i < r->active.n; i++) {
            const struct rule_alert *a = r->active.v[i];
            if (!is_told_to_last(a))
                continue;
            ARENA_RESERVE(&arena, specs, capacity, n + 1);
            specs[n++] = (struct alert_spec){ .labels = labels_copy(&arena, a->labels), .pending = true, .withdrawn = true,
                                              .starts_at = rule_time_to_wire(a->active_at), .ends_at = rule_time_to_wire(now) };
        }
    }
    lock_give(&g->lock);
    if (n)
        alert_sink_send(sink, specs, n);
    arena_deinit(&arena);
}

/* ---- series ---- */

/* Under the alert's labels lie the rule's as they are written, templates unrendered: where one gives nothing, upstream's series
 * show its text. */
static void write_alert(struct rule_eval *e, struct rule_writer *w, const struct rule_alert *a)
{
    const struct label alerts[] = { { STR("__name__"), STR("ALERTS") }, { STR("alertstate"), rule_state_text(a->state) } };
    const struct label since = { STR("__name__"), STR("ALERTS_FOR_STATE") };
    struct labels parts[] = { e->rule->spec.labels, a->labels, { alerts, ARRAY_LEN(alerts) } };
    ASSERT(e->rule->restored); /* A3 */
    writer_add(w, rule_labels(e, parts, ARRAY_LEN(parts)), 1, NULL); /* alerts differ, and so do their series */
    parts[2] = (struct labels){ &since, 1 };
    writer_add(w, rule_labels(e, parts, ARRAY_LEN(parts)), (double)rule_time_to_wire(a->active_at).s, NULL);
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

static void forget_all(struct rule_eval *e)
{
    alerting_withdraw(e->group, e->rule, e->world->sink, e->turn->at);
    lock_take(&e->group->lock);
    alerting_deinit(e->rule);
    lock_give(&e->group->lock);
}

bool alerting_evaluate(struct rule_eval *e, const struct rule_elements *found, struct err *err)
{
    struct rule *r = e->rule;
    rule_time now = e->turn->at;
    size_t limit = e->group->spec.limit;
    ASSERT(r->spec.is_alert);
    struct candidate *c = arena_alloc_array(&e->arena, found->n, sizeof *c);
    if (!candidates_of(e, found, c, err))
        return false;
    if (!r->restored && e->world->sink && e->world->sink->takes_pending)
        r->resumes_until = now + lifetime_ns(e);
    lock_take(&e->group->lock);
    for (size_t i = 0; i < found->n; i++)
        take_candidate(r, &c[i], now);
    size_t active = step_all(r, e->turn);
    lock_give(&e->group->lock);
    e->samples = r->restored ? 2 * active : 0;
    if (limit && active > limit) {
        forget_all(e);
        return err_set(err, ERR_LIMIT, "exceeded limit of %zu with %zu alerts", limit, active);
    }
    tell(e);
    e->told = true;
    return write_alerts(e, err);
}
