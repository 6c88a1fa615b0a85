/* Checks the messages that the receiver gets, and those that it should have got. The checks have
 * these names:
 *
 * - missed: An alert has been firing and not muted on a replica that can send, but the receiver
 *   does not show it as firing.
 * - repeat missed: The same holds for longer than repeat_interval, without a new message.
 * - resolution missed: The receiver still shows an alert as firing that has resolved.
 * - late: A new group is notified later than the peer wait and the send leases allow.
 * - false firing, false resolved: A message contradicts what its sender must know.
 * - resurrected: A restarted replica reports an alert as firing after its resolution was notified.
 * - muted, acknowledged: A silence, an inhibitor or an acknowledgement had no effect.
 * - duplicate: A message has nothing new, and no fault explains it. */
#include "oracle.h"

/* The faults after which two replicas may both send the same notification. */
#define DUPLICATE_CAUSES                                                                           \
    (BIT(FAULT_PARTITION) | BIT(FAULT_HEAVY_LOSS) | BIT(FAULT_UDP_BLOCKED) |                       \
     BIT(FAULT_SMALL_MTU) | BIT(FAULT_SUSPENSION) | BIT(FAULT_CLOCK_SKEW) |                        \
     BIT(FAULT_RECEIVER_SLOW) | BIT(FAULT_RECEIVER_HANG))

/* Returns how old the alert states in a message can be. They are read when the flush begins, and
 * the flush can last for the group interval and the peer wait. */
static int64_t flush_duration_ms(const struct scenario *c)
{
    return later(c->group_interval_ms, 10000) + (int64_t)c->nodes * c->peer_timeout_ms;
}

/* One flush may have begun just before the change, and the next one has to send. A replica that has
 * just started must join the cluster first. */
int64_t notification_limit_ms(const struct scenario *c)
{
    return 2 * flush_duration_ms(c) + 20000;
}

/* ---- Messages that are sent ---- */

/* Returns true if a statement has held for the whole flush that produced the message. A flush can
 * outlast a suspension. */
static bool held_during_flush(const struct sim *s, const struct node *n, int64_t since_ms)
{
    const int64_t began_ms = s->now_ms - flush_duration_ms(&s->scenario);
    return since_ms <= later(began_ms, n->started_ms) &&
           (n->awake_ms == n->started_ms || n->awake_ms < began_ms);
}

/* A replica that resumes must apply the silences that it has missed, also to a flush in progress. */
static bool is_muted(const struct sim *s, const struct node *n, int64_t since_ms)
{
    return since_ms <= later(s->now_ms - flush_duration_ms(&s->scenario), n->awake_ms);
}

static bool is_resurrected(const struct sim *s, const struct message *m, size_t alert)
{
    const struct group_facts *g = &s->oracle->groups[m->group];
    const struct alert_facts *facts = &s->oracle->alerts[alert];
    const struct node *n = m->sender;
    if (!(g->last.resolved & BIT(alert)) || !knowledge_is_current(&g->log, n) ||
        facts->last_firing_ms >= earlier(n->started_ms, g->last.sent_ms) ||
        knowledge_order_is_uncertain(s, facts->last_firing_ms))
        return false;

    /* Any report since the start, even one source's resolution, confirms a restored alert. */
    for (const struct source_fact *f = facts->sources; f < facts->sources + SOURCES; f++) {
        const struct knowledge *k = &f->fact.at[n->index];
        if (f->state != REPORT_RESOLVED || (k->first_hand && k->renewed_ms >= n->started_ms))
            return false;
    }

    /* A peer that has kept running may have confirmed the alert. */
    FOR_EACH_NODE (s, other)
        if (!other->plain && !n->plain && other->started_ms <= facts->last_firing_ms)
            return false;
    return g->last.sent_ms > facts->last_firing_ms + flush_duration_ms(&s->scenario);
}

/* An alert from local rules must not be notified as resolved only because its rules have stopped. */
static bool has_only_expired(const struct sim *s, const struct node *n, size_t alert)
{
    const int64_t since_ms = s->oracle->alerts[alert].unopposed_ms;
    return (s->alerts[alert].sources & BIT(SOURCE_RULES)) && held_during_flush(s, n, since_ms) &&
           !knowledge_order_is_uncertain(s, since_ms) &&
           s->oracle->expected[n->index][alert].last_due_ms >
               since_ms + flush_duration_ms(&s->scenario);
}

/* A held or unconfirmed alert may be listed as firing, but must not be the reason for a message. */
static void check_contents(struct sim *s, const struct message *m)
{
    const struct node *n = m->sender;
    for (alert_set rest = m->firing | m->resolved; rest; rest &= rest - 1) {
        const size_t a = (size_t)__builtin_ctz(rest);
        const struct expectation *e = &s->oracle->expected[n->index][a];
        const char *name = s->alerts[a].name;
        const bool firing = m->firing & BIT(a);
        const bool alone = (m->firing | m->resolved) == BIT(a);

        if (firing && held_during_flush(s, n, alone ? e->absent_ms : e->resolved_ms))
            sim_fail(s, n, "false firing", "%s has resolved", name);
        if (!firing && (held_during_flush(s, n, e->firing_ms) || has_only_expired(s, n, a)))
            sim_fail(s, n, "false resolved", "%s is firing", name);
        if (firing && is_muted(s, n, e->muted_ms))
            sim_fail(s, n, "muted", "%s is silenced or inhibited", name);
        if (firing && alone && is_resurrected(s, m, a))
            sim_fail(s, n, "resurrected", "%s was notified as resolved", name);
    }
}

static bool has_changes(const struct message *m, const struct message *previous)
{
    return (m->firing & ~previous->firing) || (m->resolved & ~previous->resolved) ||
           (previous->firing && !m->firing);
}

/* While an alert is muted, its log entry can expire. Its next notification is then not a repeat. */
static bool is_acknowledged(const struct sim *s, const struct message *m)
{
    const int64_t previous_ms = s->oracle->groups[m->group].last.sent_ms;
    for (alert_set rest = m->firing; rest; rest &= rest - 1) {
        const struct expectation *e = &s->oracle->expected[m->sender->index][__builtin_ctz(rest)];
        if (!held_during_flush(s, m->sender, e->acked_ms) || e->due_ms > previous_ms)
            return false;
    }
    return m->firing != 0;
}

/* Returns true if the sender of m need not have known about the group's previous message. */
static bool duplicate_is_explained(const struct sim *s, const struct message *m)
{
    const struct group_facts *g = &s->oracle->groups[m->group];
    const struct node *first = g->last.sender, *second = m->sender;
    if (g->crossed)
        return true;
    if (knowledge_is_current(&g->log, second))
        return knowledge_order_is_uncertain(s, g->last.sent_ms);

    /* After its receiver has hung, a replica releases the lease early until it gets a response. */
    if (g->in_flight &&
        faults_since(s, BIT(FAULT_RECEIVER_HANG) | BIT(FAULT_RECEIVER_SLOW), LONG_AGO))
        return true;

    /* Without a common lease protocol, replicas learn of a message only when it has succeeded. */
    return g->unlogged || g->overlapped || first->plain || second->plain ||
           s->oracle->linked_ms[first->index][second->index] > g->last.sent_ms - BROADCAST_MS ||
           knowledge_order_is_uncertain(s, g->last.sent_ms) ||
           faults_since(s, DUPLICATE_CAUSES, g->last.sent_ms - REPAIR_MS);
}

static void check_duplicate(struct sim *s, const struct message *m)
{
    const struct message *previous = &s->oracle->groups[m->group].last;
    const char *name = s->alerts[__builtin_ctz(m->firing | m->resolved)].name;
    if (previous->number == 0 || has_changes(m, previous) || duplicate_is_explained(s, m))
        return;

    if (!m->firing || s->now_ms - previous->sent_ms < s->scenario.repeat_interval_ms)
        sim_fail(s, m->sender, "duplicate", "n%zu notified the group of %s at %.3f s",
                 previous->sender->index, name, (double)previous->sent_ms / 1000);
    else if (is_acknowledged(s, m))
        sim_fail(s, m->sender, "acknowledged", "the group of %s is repeated", name);
}

static void accept_message(struct sim *s, struct message *m)
{
    struct group_facts *g = &s->oracle->groups[m->group];
    g->crossed = !knowledge_is_current(&g->log, m->sender) &&
                 (s->scenario.plain || faults_since(s, ~0u, g->last.sent_ms - REPAIR_MS));
    m->number = ++g->log.version;
    g->log.broadcast = true;
    g->overlapped = g->in_flight++ > 0;
    g->unlogged = false;
    g->last = *m;

    for (size_t a = 0; a < ALERTS; a++) {
        struct received_alert *r = &s->oracle->received[a];
        if (m->firing & BIT(a))
            *r = (struct received_alert){ .firing_ms = s->now_ms,
                                          .logged_ms = s->now_ms,
                                          .dropped_ms = NEVER,
                                          .resolved_ms = r->resolved_ms };
        else if (s->alerts[a].group == m->group)
            r->dropped_ms = earlier(r->dropped_ms, s->now_ms);
    }
}

void oracle_attempt_started(struct sim *s, struct message *m, bool accepted)
{
    check_contents(s, m);
    if (!accepted)
        return;
    check_duplicate(s, m);
    accept_message(s, m);
}

void oracle_attempt_ended(struct sim *s, const struct message *m, bool succeeded)
{
    struct group_facts *g = &s->oracle->groups[m->group];
    if (m->number == 0)
        return;
    g->in_flight--;
    for (alert_set rest = m->firing; rest; rest &= rest - 1)
        s->oracle->received[__builtin_ctz(rest)].logged_ms = s->now_ms;
    for (alert_set rest = m->resolved; rest; rest &= rest - 1)
        s->oracle->received[__builtin_ctz(rest)].resolved_ms = s->now_ms;
    if (m->number != g->log.version)
        return;

    /* If messages overlap or clocks are wrong, the log may order them unlike the receiver. */
    g->unlogged = !succeeded;
    if (succeeded && !g->overlapped && !knowledge_order_is_uncertain(s, m->sent_ms))
        knowledge_learn(s, &g->log, m->sender);
}

/* ---- Messages that are overdue ---- */

/* Returns how long a probe may take that has been sent to all replicas. Only a replica that does
 * not respond costs a peer timeout. One that fails passes the lease on, if all replicas use leases.
 */
static int64_t probe_limit_ms(const struct sim *s, int64_t since_ms)
{
    const struct oracle *o = s->oracle;
    int64_t limit_ms = GROUP_WAIT_MS + 4000;
    FOR_EACH_NODE (s, n)
        if (o->unresponsive_ms[n->index] > since_ms - REPAIR_MS ||
            (s->scenario.plain && o->failing_ms[n->index] > since_ms))
            limit_ms += s->scenario.peer_timeout_ms;
    return limit_ms;
}

static void check_probe(struct sim *s, const struct node *n, size_t alert)
{
    const struct expectation *e = &s->oracle->expected[n->index][alert];
    const int64_t posted_ms = s->alerts[alert].changed_ms;
    if (s->oracle->received[alert].firing_ms != LONG_AGO || e->due_ms > posted_ms + 100 ||
        s->oracle->unresponsive_ms[n->index] > posted_ms - REPAIR_MS ||
        faults_since(s, NETWORK_FAULTS | BIT(FAULT_CLOCK_SKEW) | BIT(FAULT_RELOAD),
                     posted_ms - REPAIR_MS))
        return;

    if (s->now_ms > posted_ms + probe_limit_ms(s, posted_ms))
        sim_fail(s, n, "late", "%s was posted at %.3f s", s->alerts[alert].name,
                 (double)posted_ms / 1000);
}

static void check_alert(struct sim *s, const struct node *n, size_t alert)
{
    const struct expectation *e = &s->oracle->expected[n->index][alert];
    const struct received_alert *r = &s->oracle->received[alert];
    const struct fact *log = &s->oracle->groups[s->alerts[alert].group].log;
    const char *name = s->alerts[alert].name;
    const int64_t overdue_ms = s->now_ms - notification_limit_ms(&s->scenario);

    /* A replica that lacks the latest log entry may rely on an older one that lists the alert. */
    const bool may_rely_on_old_entry = r->firing_ms != LONG_AGO && !knowledge_is_current(log, n) &&
                                       faults_since(s, ~0u, r->firing_ms - REPAIR_MS);
    if (e->due_ms < overdue_ms && r->dropped_ms < overdue_ms && !may_rely_on_old_entry &&
        (r->firing_ms == LONG_AGO || log->at[n->index].since_ms < overdue_ms ||
         !faults_since(s, ~0u, r->firing_ms - REPAIR_MS)))
        sim_fail(s, n, "missed", "%s has been due since %.3f s", name, (double)e->due_ms / 1000);

    const int64_t skew_ms =
        knowledge_order_is_uncertain(s, r->firing_ms) ? 2 * s->scenario.skew_max_ms : 0;
    if (e->unacked_ms < overdue_ms &&
        r->logged_ms + s->scenario.repeat_interval_ms + skew_ms < overdue_ms)
        sim_fail(s, n, "repeat missed", "%s was last notified at %.3f s", name,
                 (double)r->firing_ms / 1000);

    if (e->resolving_ms < overdue_ms && r->dropped_ms == NEVER && knowledge_is_current(log, n) &&
        log->at[n->index].since_ms <= e->last_due_ms &&
        s->now_ms < r->firing_ms + 2 * s->scenario.repeat_interval_ms)
        sim_fail(s, n, "resolution missed", "%s has been resolved since %.3f s", name,
                 (double)e->resolving_ms / 1000);
}

void check_overdue_notifications(struct sim *s, const struct node *n)
{
    if (!node_is_awake(n) || (n->faults & (BIT(FAULT_RECEIVER_HANG) | BIT(FAULT_RECEIVER_SLOW))))
        s->oracle->unresponsive_ms[n->index] = s->now_ms;
    if (n->faults & RECEIVER_FAULTS)
        s->oracle->failing_ms[n->index] = s->now_ms;

    for (size_t a = 0; a < ALERTS; a++)
        check_alert(s, n, a);
    for (size_t a = RANDOM_ALERTS; a < ALERTS; a++)
        check_probe(s, n, a);
}
