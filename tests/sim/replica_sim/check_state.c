/* Derives what each replica must list from what it must know, and compares that with its API. The
 * checks have these names:
 *
 * - alert lost: An alert that a source reports as firing is not listed as firing.
 * - stale alert: An alert that every source has resolved or let expire is listed as firing.
 * - stale inhibition: An alert is inhibited although no inhibitor can be firing for certain.
 * - silence lost: A confirmed silence is missing, or has an older version.
 * - diverged: The replicas list different state although all faults have ended. */
#include "oracle.h"

/* After a start, a suspension or a clock jump, expired alerts remain listed for this long. */
#define GRACE_MS (RESOLVE_TIMEOUT_MS + 70000)

static struct alert_engine *engine_of(const struct node *n)
{
    return replica_engine(n->replica);
}

void oracle_start(struct sim *s)
{
    struct oracle *o = s->oracle = ARENA_NEW(&s->arena, struct oracle);
    for (size_t a = 0; a < ALERTS; a++) {
        o->alerts[a].last_firing_ms = LONG_AGO;
        o->alerts[a].last_resolved_ms = LONG_AGO;
        o->alerts[a].unopposed_ms = NEVER;
        o->received[a] = (struct received_alert){ LONG_AGO, LONG_AGO, LONG_AGO, LONG_AGO };
    }

    for (size_t i = 0; i < NODES_MAX; i++) {
        o->disk_fault_ms[i] = o->failing_ms[i] = o->stopped_ms[i] = LONG_AGO;
        for (size_t k = 0; k < NODES_MAX; k++)
            o->linked_ms[i][k] = NEVER;
        for (size_t a = 0; a < ALERTS; a++)
            o->expected[i][a] = (struct expectation){ .firing_ms = NEVER,
                                                      .absent_ms = NEVER,
                                                      .resolved_ms = NEVER,
                                                      .muted_ms = NEVER,
                                                      .acked_ms = NEVER,
                                                      .due_ms = NEVER,
                                                      .unacked_ms = NEVER,
                                                      .resolving_ms = NEVER,
                                                      .last_due_ms = LONG_AGO,
                                                      .earliest_starts_at = NEVER };
    }
}

/* ---- Alerts ---- */

static bool knows_firing(const struct sim *s, const struct node *n, const struct source_fact *f)
{
    return f->state == REPORT_FIRING && !f->outdated && knowledge_is_current(&f->fact, n) &&
           f->fact.at[n->index].ends_at > node_clock(s, n) + MARGIN_MS;
}

/* A replica that lacks an old resolution can get the firing alert from a peer that missed it too.
 * After a suspension, it can also find the alert in its sockets. It then fetches the resolution in the
 * next round. */
static bool may_get_stale_copy(const struct sim *s, const struct node *n, const struct fact *f)
{
    const bool resumed = n->awake_ms > n->started_ms && s->now_ms < n->awake_ms + REPAIR_MS;
    if (resumed && !f->at[n->index].first_hand)
        return true;
    if (!f->at[n->index].on_demand)
        return false;
    FOR_EACH_NODE (s, other) {
        const struct knowledge *k = &f->at[other->index];
        if (other != n && !other->plain &&
            (!knowledge_is_current(f, other) ||
             (k->on_demand && k->since_ms > s->now_ms - REPAIR_MS)))
            return true;
    }
    return false;
}

static bool knows_resolved(const struct sim *s, const struct node *n, const struct source_fact *f)
{
    return f->state == REPORT_RESOLVED && !f->outdated && knowledge_is_current(&f->fact, n) &&
           f->ends_at <= node_clock(s, n) && !knowledge_order_is_uncertain(s, f->changed_ms) &&
           !may_get_stale_copy(s, n, &f->fact);
}

static bool has_expired(const struct sim *s, const struct node *n, wall_ms ends_at)
{
    const bool in_grace = s->now_ms < n->awake_ms + GRACE_MS ||
                          faults_since(s, BIT(FAULT_CLOCK_SKEW), s->now_ms - GRACE_MS);
    return ends_at == 0 || (ends_at + MARGIN_MS < node_clock(s, n) && !in_grace);
}

/* The peers of a replica that seems to have failed end its record once another source has resolved
 * the alert. That can last until the record would have expired. */
static bool may_be_overruled(const struct sim *s, size_t alert, size_t source)
{
    const int64_t since_ms = s->now_ms - 4 * s->scenario.resend_ms - REPAIR_MS;
    return source >= SOURCE_RULES && s->oracle->alerts[alert].last_resolved_ms > since_ms &&
           (s->oracle->unresponsive_ms[source - SOURCE_RULES] > since_ms ||
            faults_since(s, NETWORK_FAULTS, since_ms));
}

/* An alert fires while any source reports it as firing. The updates of an anonymous client are ordered
 * only by the clocks of the replicas, so an earlier resolution may win if those are wrong. */
static bool must_fire(const struct sim *s, const struct node *n, size_t alert)
{
    const struct source_fact *client = &s->oracle->alerts[alert].sources[SOURCE_CLIENT];
    if (client->fact.version > 1 && knowledge_order_is_uncertain(s, client->changed_ms))
        return false;

    for (uint32_t rest = s->alerts[alert].sources; rest; rest &= rest - 1)
        if (knows_firing(s, n, &s->oracle->alerts[alert].sources[__builtin_ctz(rest)]) &&
            !may_be_overruled(s, alert, (size_t)__builtin_ctz(rest)))
            return true;
    return false;
}

static bool must_be_absent(const struct sim *s, const struct node *n, size_t alert)
{
    const struct alert_facts *facts = &s->oracle->alerts[alert];
    for (uint32_t rest = s->alerts[alert].sources; rest; rest &= rest - 1) {
        const struct source_fact *f = &facts->sources[__builtin_ctz(rest)];
        if (!has_expired(s, n, f->latest_ends_at) && !knows_resolved(s, n, f))
            return false;
    }
    return has_expired(s, n, facts->orphan_ends_at);
}

/* The expiry of an alert from local rules does not resolve it. */
static bool may_be_held(const struct sim *s, const struct node *n, size_t alert)
{
    const struct alert_facts *facts = &s->oracle->alerts[alert];
    for (size_t source = SOURCE_RULES; source < SOURCES; source++)
        if (facts->sources[source].latest_ends_at && !knows_resolved(s, n, &facts->sources[source]))
            return true;
    return facts->orphan_ends_at != 0;
}

/* ---- Inhibition ---- */

/* An alert inhibits only while the most recent report about it is firing. If that report predates the
 * replica's last shutdown, the alert inhibits only alerts that started before the replica did. */
static bool may_inhibit(const struct sim *s, const struct node *n, size_t inhibitor, size_t target)
{
    const struct alert_facts *facts = &s->oracle->alerts[inhibitor];
    if (must_be_absent(s, n, inhibitor))
        return false;

    for (uint32_t rest = s->alerts[inhibitor].sources; rest; rest &= rest - 1) {
        const struct source_fact *f = &facts->sources[__builtin_ctz(rest)];
        if (f->was_firing && f->changed_ms > facts->last_firing_ms && knows_resolved(s, n, f) &&
            !may_be_overruled(s, inhibitor, (size_t)__builtin_ctz(rest)))
            return false;
    }

    return s->oracle->stopped_ms[n->index] <= facts->last_firing_ms + BROADCAST_MS ||
           knowledge_order_is_uncertain(s, facts->last_firing_ms) ||
           s->oracle->expected[n->index][target].earliest_starts_at <=
               node_clock(s, n) - (s->now_ms - n->started_ms);
}

static bool may_be_inhibited(const struct sim *s, const struct node *n, size_t alert)
{
    for (alert_set rest = s->alerts[alert].inhibitors; rest; rest &= rest - 1)
        if (may_inhibit(s, n, (size_t)__builtin_ctz(rest), alert))
            return true;
    return false;
}

/* An inhibitor is certain if this process has been sent it, and no source disagrees. */
static bool must_inhibit(const struct sim *s, const struct node *n, size_t inhibitor)
{
    bool reported = false;
    for (uint32_t rest = s->alerts[inhibitor].sources; rest; rest &= rest - 1) {
        const struct source_fact *f = &s->oracle->alerts[inhibitor].sources[__builtin_ctz(rest)];
        const struct knowledge *k = &f->fact.at[n->index];
        if (f->fact.version == 0)
            continue;
        if (!knows_firing(s, n, f) || knowledge_order_is_uncertain(s, f->changed_ms))
            return false;
        reported |= k->first_hand && k->since_ms > n->awake_ms + BROADCAST_MS;
    }
    return reported;
}

static bool must_be_inhibited(const struct sim *s, const struct node *n, size_t alert)
{
    for (alert_set rest = s->alerts[alert].inhibitors; rest; rest &= rest - 1)
        if (must_inhibit(s, n, (size_t)__builtin_ctz(rest)))
            return true;
    return false;
}

/* ---- Silences and acknowledgements ---- */

struct coverage {
    bool may_be_silenced, must_be_silenced, may_be_acked, must_be_acked;
};

static struct coverage coverage_of(const struct sim *s, const struct node *n, size_t alert)
{
    const wall_ms now = node_clock(s, n);
    struct coverage c = { 0 };
    for (size_t i = 0; i < s->silences_count; i++) {
        const struct sim_silence *silence = &s->silences[i];
        if (!(silence->alerts & BIT(alert)))
            continue;

        /* Unless the replica has the latest write, any earlier one may be in effect. */
        const bool current = !silence->reordered && s->oracle->silences[i].at[n->index].version ==
                                                        (uint64_t)silence->written_at;
        const bool may = (current ? silence->ends_at : silence->latest_ends_at) >= now;
        const bool must = current && silence->created_at <= now &&
                          now + MARGIN_MS < silence->ends_at && !silence->expired;

        if (silence->is_ack) {
            c.may_be_acked |= may && s->oracle->expected[n->index][alert].earliest_starts_at <=
                                         silence->created_at;
            c.must_be_acked |=
                must && s->oracle->alerts[alert].latest_starts_at <= silence->created_at;
        } else {
            c.may_be_silenced |= may;
            c.must_be_silenced |= must;
        }
    }
    return c;
}

/* ---- Expectations ---- */

static void track(const struct sim *s, int64_t *since_ms, bool holds)
{
    *since_ms = holds ? earlier(*since_ms, s->now_ms) : NEVER;
}

/* A restored alert is not notified until its next resend if the log shows a later resolution. */
static bool awaits_resend(const struct sim *s, const struct node *n, size_t alert)
{
    const int64_t reported_ms = s->oracle->alerts[alert].last_firing_ms;
    return reported_ms < n->started_ms && reported_ms <= s->oracle->received[alert].resolved_ms;
}

void expectations_update(struct sim *s, const struct node *n, size_t alert)
{
    struct expectation *e = &s->oracle->expected[n->index][alert];
    const bool running = n->state != NODE_DOWN;
    const bool can_send = node_is_awake(n) && !(n->faults & RECEIVER_FAULTS);
    const bool firing = running && must_fire(s, n, alert);
    const bool absent = running && !firing && must_be_absent(s, n, alert);
    if (absent && e->absent_ms == NEVER)
        e->previous_starts_at = e->earliest_starts_at;
    if (absent)
        e->earliest_starts_at = NEVER;

    const struct coverage c = coverage_of(s, n, alert);
    const bool may_be_muted = c.may_be_silenced || may_be_inhibited(s, n, alert);
    const bool due = firing && !may_be_muted && can_send && !awaits_resend(s, n, alert);
    e->last_due_ms = due ? s->now_ms : may_be_muted ? LONG_AGO : e->last_due_ms;

    track(s, &e->firing_ms, firing);
    track(s, &e->absent_ms, absent);
    track(s, &e->resolved_ms, absent && !may_be_held(s, n, alert));
    track(s, &e->muted_ms, running && (c.must_be_silenced || must_be_inhibited(s, n, alert)));
    track(s, &e->acked_ms, running && c.must_be_acked);
    track(s, &e->due_ms, due);
    track(s, &e->unacked_ms, due && !c.may_be_acked);
    track(s, &e->resolving_ms, e->resolved_ms != NEVER && can_send && e->last_due_ms != LONG_AGO);
}

/* A reload builds the groups from the store, as in Alertmanager. The resolution of an alert that
 * garbage collection has removed is then no longer retried. */
void oracle_node_reloads(struct sim *s, const struct node *n)
{
    for (size_t a = 0; node_is_awake(n) && a < ALERTS; a++) {
        struct expectation *e = &s->oracle->expected[n->index][a];
        const struct alert_slot *slot =
            alert_store_get(alert_engine_alerts(engine_of(n)), s->alerts[a].fp);
        if (e->resolved_ms != NEVER && !(slot && slot->listed))
            e->last_due_ms = LONG_AGO;
    }
}

/* ---- What the API lists ---- */

struct listed_alerts {
    alert_set firing, inhibited, unconfirmed;
    wall_ms starts_at[ALERTS]; /* 0 unless the alert is firing. */
};

static struct listed_alerts list_alerts(const struct sim *s, const struct node *n)
{
    const struct wire_time now = wire_time_from_ms(node_clock(s, n));
    struct dispatch_view *view = dispatch_view(alert_engine_dispatch(engine_of(n)), now, false);
    struct listed_alerts listed = { 0 };
    for (size_t i = 0; view && i < view->alerts_count; i++) {
        const struct dispatch_alert_row *row = &view->alerts[i];
        if (!row->unconfirmed && wire_time_cmp(row->ends_at, now) <= 0)
            continue;
        for (size_t a = 0; a < ALERTS; a++) {
            if (s->alerts[a].fp != row->alert->fp)
                continue;
            listed.firing |= BIT(a);
            listed.inhibited |= row->inhibited ? BIT(a) : 0;
            listed.unconfirmed |= row->unconfirmed ? BIT(a) : 0;
            listed.starts_at[a] = wire_time_to_ms(row->alert->starts_at);
        }
    }
    dispatch_view_release(view);
    return listed;
}

/* Returns the update time of a silence, or 0 if the replica does not list it. */
static uint64_t listed_version(const struct sim *s, const struct node *n, size_t silence)
{
    const struct silence *listed = silence_store_get(
        alert_engine_silences(engine_of(n)), str_of(s->silences[silence].id, SILENCE_ID_TEXT));
    return listed ? (uint64_t)wire_time_to_ms(listed->updated_at) : 0;
}

/* An alert that expired during downtime stays unconfirmed until the grace period ends, because the
 * replica does not fetch an old resolution for a copy that has also ended long ago. */
static bool may_be_unconfirmed(const struct sim *s, const struct node *n, size_t alert)
{
    bool is_old = false;
    for (uint32_t rest = s->alerts[alert].sources; rest; rest &= rest - 1)
        is_old |= s->oracle->alerts[alert].sources[__builtin_ctz(rest)].fact.at[n->index].on_demand;
    return is_old && s->now_ms < n->awake_ms + GRACE_MS;
}

static void check_listed_state(struct sim *s, const struct node *n)
{
    const struct listed_alerts listed = list_alerts(s, n);
    for (size_t a = 0; a < ALERTS; a++) {
        const struct expectation *e = &s->oracle->expected[n->index][a];
        const char *name = s->alerts[a].name;
        if (e->firing_ms < s->now_ms && !(listed.firing & BIT(a)))
            sim_fail(s, n, "alert lost", "%s is not listed as firing", name);
        if (e->absent_ms < s->now_ms && (listed.firing & BIT(a)) &&
            !((listed.unconfirmed & BIT(a)) && may_be_unconfirmed(s, n, a)))
            sim_fail(s, n, "stale alert", "%s is listed as firing", name);
        if ((listed.inhibited & BIT(a)) && e->due_ms < s->now_ms)
            sim_fail(s, n, "stale inhibition", "%s is inhibited", name);
    }

    for (size_t i = 0; i < s->silences_count; i++) {
        const uint64_t version = s->oracle->silences[i].at[n->index].version;
        if (version && listed_version(s, n, i) < version)
            sim_fail(s, n, "silence lost", "silence %zu is missing or outdated", i);
    }
}

void oracle_tick(struct sim *s)
{
    knowledge_spread(s);
    FOR_EACH_NODE (s, n) {
        for (size_t a = 0; a < ALERTS; a++)
            expectations_update(s, n, a);
        if (node_is_awake(n) && s->now_ms >= n->awake_ms + BROADCAST_MS &&
            replica_phase(n->replica) == REPLICA_ACTIVE)
            check_listed_state(s, n);
        check_overdue_notifications(s, n);
    }
}

/* ---- Convergence ---- */

/* Returns a hash of the replica's silences that does not depend on their order. */
static uint64_t hash_silences(const struct node *n)
{
    struct silence_view *view = silence_store_view(alert_engine_silences(engine_of(n)));
    uint64_t hash = 0;
    for (size_t i = 0; i < view->n; i++)
        hash += str_hash(view->v[i]->record, 0);
    silence_view_release(view);
    return hash;
}

/* Returns the time of the group's last notification, or 0 if the entry is missing or has expired. */
static wall_ms last_notification(struct sim *s, const struct node *n, const struct sim_alert *alert)
{
    const struct nflog_receiver receiver = { STR("pager"), STR("webhook"), 0 };
    struct nflog_entry entry;
    struct buf key = { 0 };
    nflog_key_write(
        &key, arena_printf(&s->arena, "{}:{alertname=\"%.*s\"}", STR_ARG(alert->labels[0].value)),
        &receiver);
    const bool found =
        nflog_query(alert_engine_nflog(engine_of(n)), &s->arena, buf_view(&key), &entry);
    buf_deinit(&key);
    return found && wire_time_to_ms(entry.expires_at) > node_clock(s, n)
               ? wire_time_to_ms(entry.timestamp)
               : 0;
}

static const char *difference_between(struct sim *s, const struct node *a, const struct node *b)
{
    if (hash_silences(a) != hash_silences(b))
        return "the silences";

    const struct listed_alerts on_a = list_alerts(s, a), on_b = list_alerts(s, b);
    for (size_t i = 0; i < ALERTS; i++) {
        const bool differs =
            ((on_a.firing ^ on_b.firing) & BIT(i)) ||
            (on_a.starts_at[i] != on_b.starts_at[i] && !knowledge_order_is_uncertain(s, s->now_ms));
        if (!a->plain && !b->plain && differs)
            return s->alerts[i].name;
        if (last_notification(s, a, &s->alerts[i]) != last_notification(s, b, &s->alerts[i]))
            return "the notification log";
    }
    return NULL;
}

const char *oracle_difference(struct sim *s)
{
    FOR_EACH_NODE (s, n)
        if (!node_is_awake(n) || replica_phase(n->replica) != REPLICA_ACTIVE ||
            replica_view(n->replica)->members_count != s->scenario.nodes)
            return "the members";

    FOR_EACH_NODE (s, a) {
        for (const struct node *b = s->nodes; b < a; b++) {
            const char *difference = difference_between(s, a, b);
            if (difference)
                return difference;
        }
    }
    return NULL;
}
