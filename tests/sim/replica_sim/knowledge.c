/* Tracks which updates each replica must have. This is a lower bound, which follows from three
 * documented rules:
 *
 * - A replica has what a client has sent to it, and keeps it across a restart once it is durable.
 * - Over a healthy network, a change reaches the peers within BROADCAST_MS, and a replica that
 *   starts or resumes has its peers' state before it notifies.
 * - Two replicas that can reach each other over TCP have the same alerts within REPAIR_MS. */
#include "oracle.h"

/* A report that arrives later than this before its predecessor expires may reach the peers after
 * their copy has expired. */
#define RENEWAL_LEAD_MS 45000

/* A post that a replica reads this soon after a suspension does not override what its peers have. */
#define BACKLOG_MS 2000

/* Anti-entropy passes a resolution to a replica without the alert only for about this long. */
#define RECENT_MS 30000

enum fact_kind { FACT_REPORT, FACT_SILENCE, FACT_LOG };
typedef void fact_visitor(struct sim *s, struct fact *f, enum fact_kind kind, struct node *n);

static void for_each_fact(struct sim *s, fact_visitor *visit, struct node *n)
{
    struct oracle *o = s->oracle;
    for (size_t a = 0; a < ALERTS; a++)
        for (uint32_t rest = s->alerts[a].sources; rest; rest &= rest - 1)
            visit(s, &o->alerts[a].sources[__builtin_ctz(rest)].fact, FACT_REPORT, n);
    for (size_t i = 0; i < s->silences_count; i++)
        visit(s, &o->silences[i], FACT_SILENCE, n);
    for (size_t g = 0; g < GROUPS; g++)
        visit(s, &o->groups[g].log, FACT_LOG, n);
}

bool knowledge_order_is_uncertain(const struct sim *s, int64_t since_ms)
{
    return faults_since(s, BIT(FAULT_CLOCK_SKEW), since_ms - s->scenario.skew_max_ms);
}

/* A resend is neither written nor broadcast until it extends the alert by a third of its lifetime. */
static int64_t renewal_lag_ms(const struct sim *s)
{
    return 4 * s->scenario.resend_ms / 3;
}

/* ---- Updates ---- */

void knowledge_learn(struct sim *s, struct fact *f, const struct node *n)
{
    struct knowledge *k = &f->at[n->index];
    if (k->version != f->version)
        *k = (struct knowledge){ .version = f->version, .since_ms = s->now_ms, .first_hand = true };
    k->renewed_ms = s->now_ms;
    k->reported = true;
}

void oracle_report_received(struct sim *s, struct node *n, size_t source, const struct report *r)
{
    struct alert_facts *alert = &s->oracle->alerts[r->alert];
    struct source_fact *f = &alert->sources[source];
    const bool backlog = source < PROMETHEUS_SERVERS && n->awake_ms > n->started_ms &&
                         s->now_ms <= n->awake_ms + BACKLOG_MS;
    const bool outdated = backlog || r->created_ms < f->created_ms;
    const bool changed = r->state != f->state || f->fact.version == 0;
    const bool late = r->state == REPORT_FIRING && r->created_ms > f->created_ms &&
                      f->ends_at < node_clock(s, n) + RENEWAL_LEAD_MS;

    if (changed || late || outdated || f->outdated) {
        f->fact.version++;
        f->fact.broadcast = changed && !outdated && !f->outdated;
        f->changed_ms = s->now_ms;
        f->first_ends_at = r->ends_at;
    }
    if (changed)
        f->was_firing = f->state == REPORT_FIRING;
    f->state = r->state;
    f->outdated = outdated;
    f->created_ms = later(f->created_ms, r->created_ms);
    f->ends_at = r->ends_at;
    if (r->state >= REPORT_PENDING || source < SOURCE_RULES)
        f->latest_ends_at = later(f->latest_ends_at, r->ends_at);
    knowledge_learn(s, &f->fact, n);
    f->fact.at[n->index].ends_at = r->ends_at;

    /* A source whose clock was set back shortens every copy of its report. */
    f->first_ends_at = earlier(f->first_ends_at, r->ends_at);
    for (size_t i = 0; i < NODES_MAX; i++)
        f->fact.at[i].ends_at = earlier(f->fact.at[i].ends_at, r->ends_at);

    if (r->state >= REPORT_PENDING) {
        alert->last_firing_ms = s->now_ms;
        alert->latest_starts_at = later(alert->latest_starts_at, r->starts_at);
        if (r->state == REPORT_FIRING)
            alert->unopposed_ms = earlier(alert->unopposed_ms, s->now_ms);
    } else {
        alert->unopposed_ms = NEVER;
        alert->last_resolved_ms = s->now_ms;
    }
    FOR_EACH_NODE (s, other) {
        struct expectation *e = &s->oracle->expected[other->index][r->alert];
        if (r->state >= REPORT_PENDING)
            e->earliest_starts_at = earlier(e->earliest_starts_at, r->starts_at);
        for (size_t a = 0; a < ALERTS; a++)
            if (a == r->alert || (s->alerts[a].inhibitors & BIT(r->alert)))
                expectations_update(s, other, a);
    }
}

void oracle_silence_confirmed(struct sim *s, struct node *n, size_t silence)
{
    struct fact *f = &s->oracle->silences[silence];
    const uint64_t version = (uint64_t)s->silences[silence].written_at;
    f->broadcast = true;
    if (version > f->version)
        f->version = version;
    if (version > f->at[n->index].version)
        f->at[n->index] = (struct knowledge){
            .version = version, .since_ms = s->now_ms, .first_hand = true, .synced = true
        };
}

/* ---- Replication ---- */

static bool network_is_healthy(const struct sim *s, int64_t since_ms)
{
    return !faults_since(s, NETWORK_FAULTS, since_ms - REPAIR_MS);
}

static bool are_linked(const struct sim *s, const struct node *a, const struct node *b)
{
    return node_is_awake(a) && node_is_awake(b) && !(s->unreachable[a->index] & BIT(b->index)) &&
           !(s->unreachable[b->index] & BIT(a->index));
}

/* Returns true if the two replicas exchange this kind of fact, and `from` has its latest version. */
static bool can_pass(const struct sim *s, struct fact *f, enum fact_kind kind,
                     const struct node *from, const struct node *to)
{
    if (from == to || f->version == 0 || !knowledge_is_current(f, from))
        return false;
    if (kind != FACT_REPORT)
        return true;
    const struct source_fact *report = container_of(f, const struct source_fact, fact);
    return !from->plain && !to->plain && !knowledge_order_is_uncertain(s, report->changed_ms);
}

static void pass(struct sim *s, struct fact *f, enum fact_kind kind, const struct node *from,
                 const struct node *to)
{
    struct knowledge *k = &f->at[to->index];
    if (k->version != f->version) {
        const bool had_alert = k->ends_at != 0;
        *k = (struct knowledge){ .version = f->version,
                                 .since_ms = s->now_ms,
                                 .renewed_ms = s->now_ms };
        if (kind == FACT_REPORT) {
            const struct source_fact *report = container_of(f, struct source_fact, fact);
            k->ends_at = earlier(report->first_ends_at, f->at[from->index].ends_at);

            /* A peer may collect a resolved alert at any time, and does not offer its tombstone. */
            const bool missed =
                !had_alert && s->oracle->linked_ms[from->index][to->index] > report->changed_ms;
            k->on_demand = report->state == REPORT_RESOLVED &&
                           (missed || report->first_ends_at < node_clock(s, to) - RECENT_MS);
        }
    }

    /* Resends need not be replicated at once. They only have to keep the copy from expiring. */
    const wall_ms renewed_until = earlier(f->at[from->index].ends_at - renewal_lag_ms(s),
                                          node_clock(s, to) + MARGIN_MS + 2 * TICK_MS);
    if (kind == FACT_REPORT && renewed_until > k->ends_at) {
        k->ends_at = renewed_until;
        k->renewed_ms = s->now_ms;
    }
}

static void spread_fact(struct sim *s, struct fact *f, enum fact_kind kind, struct node *to)
{
    /* A copy that has expired does not return when the clock is set back. */
    if (f->at[to->index].ends_at <= node_clock(s, to))
        f->at[to->index].ends_at = 0;

    if (f->version == 0 ||
        (knowledge_is_current(f, to) &&
         (kind != FACT_REPORT || f->at[to->index].ends_at > node_clock(s, to) + 2 * MARGIN_MS ||
          container_of(f, struct source_fact, fact)->state != REPORT_FIRING)))
        return;

    FOR_EACH_NODE (s, from) {
        const struct knowledge *k = &f->at[from->index];
        const int64_t linked_ms = s->oracle->linked_ms[from->index][to->index];
        const int64_t waited_ms = s->now_ms - later(k->since_ms, linked_ms);
        if (waited_ms < BROADCAST_MS || !can_pass(s, f, kind, from, to))
            continue;

        const bool broadcast =
            f->broadcast && k->first_hand && k->since_ms >= linked_ms + BROADCAST_MS;
        if ((broadcast && network_is_healthy(s, k->since_ms) &&
             (kind != FACT_REPORT || !knowledge_is_current(f, to))) ||
            (kind == FACT_REPORT && waited_ms >= REPAIR_MS))
            pass(s, f, kind, from, to);
    }
}

void knowledge_spread(struct sim *s)
{
    FOR_EACH_NODE (s, to) {
        FOR_EACH_NODE (s, from) {
            int64_t *linked_ms = &s->oracle->linked_ms[from->index][to->index];
            *linked_ms = are_linked(s, from, to) ? earlier(*linked_ms, s->now_ms) : NEVER;
        }
        if (to->faults & DISK_FAULTS)
            s->oracle->disk_fault_ms[to->index] = s->now_ms;
    }
    FOR_EACH_NODE (s, to)
        for_each_fact(s, spread_fact, to);
}

/* ---- Starts and stops ---- */

static void fetch_fact(struct sim *s, struct fact *f, enum fact_kind kind, struct node *to)
{
    FOR_EACH_NODE (s, from)
        if (are_linked(s, from, to) &&
            from->awake_ms < s->oracle->away_ms[to->index] - BROADCAST_MS &&
            can_pass(s, f, kind, from, to) && !knowledge_is_current(f, to))
            pass(s, f, kind, from, to);
}

static void unlink_node(struct sim *s, const struct node *n)
{
    for (size_t i = 0; i < NODES_MAX; i++)
        s->oracle->linked_ms[i][n->index] = s->oracle->linked_ms[n->index][i] = NEVER;
}

/* The fetch takes a moment. The checks of the API wait for BROADCAST_MS, and oracle_fault_began()
 * takes the knowledge back if the fetch may have been interrupted. */
void oracle_node_awake(struct sim *s, struct node *n, int64_t since_ms)
{
    unlink_node(s, n);
    s->oracle->away_ms[n->index] = since_ms;
    if (network_is_healthy(s, since_ms))
        for_each_fact(s, fetch_fact, n);
    for (size_t a = 0; a < ALERTS; a++)
        expectations_update(s, n, a);
}

static void forget_if_fetched(struct sim *s, struct fact *f, enum fact_kind kind, struct node *n)
{
    struct knowledge *k = &f->at[n->index];
    (void)s;
    (void)kind;
    if (!k->first_hand && k->since_ms >= n->awake_ms)
        *k = (struct knowledge){ 0 };
}

void oracle_fault_began(struct sim *s)
{
    FOR_EACH_NODE (s, n)
        if (s->now_ms < n->awake_ms + BROADCAST_MS)
            for_each_fact(s, forget_if_fetched, n);
    oracle_tick(s);
}

static void forget_unless_durable(struct sim *s, struct fact *f, enum fact_kind kind,
                                  struct node *n)
{
    struct knowledge *k = &f->at[n->index];
    const int64_t written_ms = later(k->renewed_ms, s->oracle->disk_fault_ms[n->index] + 5000);
    if ((n->faults & BIT(FAULT_DISK_LOSS)) || (!k->synced && s->now_ms < written_ms + DURABLE_MS))
        *k = (struct knowledge){ 0 };

    if (kind == FACT_REPORT && k->reported)
        k->ends_at -= renewal_lag_ms(s);
}

void oracle_node_down(struct sim *s, struct node *n)
{
    unlink_node(s, n);
    for_each_fact(s, forget_unless_durable, n);
    s->oracle->stopped_ms[n->index] =
        faults_since(s, DISK_FAULTS | BIT(FAULT_DISK_LOSS), LONG_AGO) ? LONG_AGO : s->now_ms;

    for (size_t a = 0; a < ALERTS; a++) {
        /* A replica with a new disk has a new identity, so it cannot resolve its earlier alerts. */
        struct alert_facts *alert = &s->oracle->alerts[a];
        if (n->faults & BIT(FAULT_DISK_LOSS))
            alert->orphan_ends_at = later(alert->orphan_ends_at,
                                          alert->sources[SOURCE_RULES + n->index].latest_ends_at);

        /* If the resolution is lost, the next firing continues the previous one with its start. */
        struct expectation *e = &s->oracle->expected[n->index][a];
        if (e->absent_ms != NEVER && s->now_ms < e->absent_ms + DURABLE_MS)
            e->earliest_starts_at = earlier(e->earliest_starts_at, e->previous_starts_at);
        e->last_due_ms = LONG_AGO;
        expectations_update(s, n, a);
    }
}
