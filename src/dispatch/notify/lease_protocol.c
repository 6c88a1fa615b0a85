/* Decides when a delivery may make an attempt. The basis is Alertmanager's peer wait. In addition,
 * tocsin replicas exchange lease messages to take over sooner after a failure and to avoid
 * duplicates. docs/formats/leases.md specifies the protocol.
 *
 * A delivery's scheduled time is its start plus position times peer timeout or, after a failure,
 * the end of its backoff if that is later. The coordinator, which is the first tocsin replica in
 * name order, sends at its scheduled time unless it has granted the lease. Any other replica
 * requests the lease from half a peer timeout before its scheduled time, or as soon as any replica
 * reports a failure:
 *
 *     LEASE_GRANT   send at once
 *     LEASE_DENY    request again after the stated time, or after a release
 *     no reply      send at the scheduled time
 *
 * This file sends and handles the messages. The state is kept by four state machines: the lease of a delivery (lease_state.h), its attempt (attempt_state.h), the health of its receiver (receiver_health.h) and the coordinator's record of the holder (dispatch/nflog/lease.c). tests/model/leases.pml is a model of the exchange.
 *
 * Invariants:
 * - U1: An unanswered request delays a delivery past its scheduled time by at most one reply
 *   timeout. After such a timeout, later deliveries do not wait for the coordinator until it sends
 *   a message or the membership changes. In a cluster of more than two, a late request still gives
 *   the peers RETRY_LEAD_MS to deny it.
 * - U2: A delivery requests the lease only if it has something to send, as decided after the latest
 *   log entry arrived.
 * - U3: A replica denies requests while it has an attempt in flight that has not stalled. A replica
 *   that is about to send denies requests from replicas after it in name order. Only the
 *   coordinator grants the lease, to one replica at a time.
 * - U4: An attempt has stalled when it takes much longer than the receiver's usual latency. The
 *   lease is then released. Until the receiver responds again, this replica offers later leases to
 *   its peers first.
 * - U5: An attempt before the end of the peer wait is additional. If it fails permanently, or has
 *   stalled for a whole peer timeout by then, the scheduled attempt is still made. Otherwise a
 *   brief receiver fault would use up the attempts of all replicas.
 * - U6: After a slow failure, a replica leaves a gap after each release. The gap shrinks as its
 *   peers fail too, so the lease rotates. */
#include "dispatch/notify/notifier_int.h"

enum {
    /* In a larger cluster, messages go only to the coordinator and there are no early requests. */
    BROADCAST_MEMBERS_MAX = 32,
    RETRY_LEAD_MS = 250, /* The lease is requested this long before a retry. */
    /* After a faster failure, the shortest backoff leaves peers enough of a gap. */
    SLOW_FAILURE_MS = 250,
};

/* Returns how long before its scheduled time a delivery starts to request the lease. */
static int64_t request_lead_ms(const struct notifier *nt)
{
    return nt->options.peer_timeout_ms / 2;
}

int64_t notify_reply_timeout_ms(const struct notifier *nt)
{
    return nt->options.peer_timeout_ms < 10 ? 1 : nt->options.peer_timeout_ms / 10;
}

/* Returns how long to wait for a message that no peer is obliged to send. */
static int64_t probe_timeout_ms(const struct notifier *nt)
{
    return notify_reply_timeout_ms(nt) / 3;
}

/* Returns the minimum time that the coordinator waits for a lease holder. */
static int64_t lease_min_ms(const struct notifier *nt)
{
    return nt->options.peer_timeout_ms / 4;
}

/* ---- Coordinator ---- */

static bool is_coordinator(const struct notifier *nt)
{
    return nt->coordinator == nt->members.self;
}

/* Emits a lease message for the member `to`, or for all participants if `to` is empty. */
static void send_lease_message(struct notifier *nt, enum lease_kind kind, uint64_t key,
                               uint32_t serial, uint32_t wait_ms, struct wire_time seen,
                               struct str to, struct notify_out *out)
{
    ASSERT(!nt->alone && nt->members.self < nt->members.n);
    ASSERT(kind != LEASE_GRANT || is_coordinator(nt)); /* U3 */

    struct notify_effect *e = notify_out_add(out, NOTIFY_LEASE);
    e->lease = (struct lease_message){
        kind,   key,     arena_str(&out->arena, nt->members.v[nt->members.self].name),
        serial, wait_ms, seen
    };
    e->to = arena_str(&out->arena, to);
    counter_add(&nt->stats.lease_messages_sent, 1);
}

static uint32_t next_serial(struct notifier *nt)
{
    if (++nt->last_serial == 0) /* 0 means that no request was made. */
        nt->last_serial = 1;
    return nt->last_serial;
}

/* Broadcasts a lease request for key. A peer with an attempt in flight replies with LEASE_DENY. */
static void probe_lease_holders(struct notifier *nt, uint64_t key, struct wire_time seen,
                                struct notify_out *out)
{
    if (nt->members.n <= BROADCAST_MEMBERS_MAX)
        send_lease_message(nt, LEASE_REQUEST, key, next_serial(nt), 0, seen, STR_EMPTY, out);
}

/* Briefly extends an expired lease and returns true if the caller must probe for its holder. The
 * lease may have been too short, because a coordinator that cannot reach the receiver can only
 * guess its latency. */
static bool extend_for_probe(struct notifier *nt, mono_ms now, uint64_t key)
{
    return lease_extend_for_probe(nt->leases, now, key, probe_timeout_ms(nt));
}

/* ---- Scheduled time ---- */

int64_t notify_peer_wait_ms(const struct notifier *nt, size_t position)
{
    return (int64_t)(position < PEER_WAIT_POSITIONS_MAX ? position : PEER_WAIT_POSITIONS_MAX) *
           nt->options.peer_timeout_ms;
}

/* Alertmanager fixes the position when the wait begins. Here the wait also shortens if an earlier
 * member leaves. */
mono_ms notify_peer_wait_end(const struct delivery *r)
{
    const struct notifier *nt = r->flush->nt;
    return mono_add(
        r->begun_at,
        notify_peer_wait_ms(nt, r->position < nt->members.self ? r->position : nt->members.self));
}

static mono_ms scheduled_time(const struct delivery *r)
{
    return r->retry.tries ? notify_later(notify_peer_wait_end(r), r->retry.next_at)
                          : notify_peer_wait_end(r);
}

/* Returns the earliest time for an attempt. A grant does not override the backoff. */
static mono_ms earliest(const struct delivery *r)
{
    return r->retry.tries ? r->retry.next_at : r->begun_at;
}

/* Returns when r starts to request the lease for its scheduled attempt. */
static mono_ms request_start(const struct delivery *r)
{
    return mono_add(scheduled_time(r),
                    r->retry.tries ? -RETRY_LEAD_MS : -request_lead_ms(r->flush->nt));
}

/* Returns true if r may request the lease ahead of schedule because a replica has released it. */
static bool may_request_early(const struct stage_call *c, const struct delivery *r)
{
    const struct notifier *nt = c->nt;
    return nt->members.n <= BROADCAST_MEMBERS_MAX && !health_is_stalled(notify_health_get(r)) &&
           lease_is_offered(nt->leases, c->now, r->key_hash, request_lead_ms(nt));
}

/* Returns true if this replica has just become the coordinator or resumed. A peer may have started
 * an attempt in its absence. */
static bool is_new_coordinator(const struct notifier *nt, mono_ms now)
{
    return is_coordinator(nt) && mono_before(now, nt->probe_until);
}

bool notify_lease_needs_request(const struct stage_call *c, const struct delivery *r)
{
    bool free = c->nt->alone || (is_coordinator(c->nt) && !is_new_coordinator(c->nt, c->now));
    return !free && !lease_is_granted(&r->lease, c->now);
}

mono_ms notify_lease_next_action(struct stage_call *c, struct delivery *r)
{
    struct notifier *nt = c->nt;

    /* A replica makes one attempt per key at a time. r is woken when the other attempt ends. */
    struct delivery *other = notify_concurrent_attempt(r);
    if (other) {
        notify_attempt_replace_if_stale(c, other);
        return r->flush->deadline;
    }

    const mono_ms scheduled = scheduled_time(r);
    if (nt->alone)
        return scheduled;

    /* The coordinator waits for the lease holder. Other replicas act on the state of their lease. */
    mono_ms at;
    if (is_coordinator(nt)) {
        if (extend_for_probe(nt, c->now, r->key_hash))
            probe_lease_holders(nt, r->key_hash, notify_entry_time(nt, r->key), c->out);
        at = notify_later(scheduled, lease_granted_until(nt->leases, r->key_hash));
        at = notify_later(at, r->lease.offered_until);
    } else if (r->lease.state == LEASE_REQUESTED) {
        return c->now;
    } else if (lease_is_granted(&r->lease, c->now)) {
        return earliest(r);
    } else {
        at = request_start(r);
        if (may_request_early(c, r))
            at = mono_min(at, earliest(r));
    }

    /* Every replica also waits for a denial to expire, and yields after a slow failure (U6). */
    at = notify_later(at, lease_denied_until(&r->lease));
    at = notify_later(at, lease_yield_until(nt->leases, r->key_hash, probe_timeout_ms(nt)));
    if (mono_before(scheduled, at) && mono_before(c->now, at))
        counter_add(&nt->stats.lease_waits, 1);
    return at;
}

/* ---- Requests ---- */

static struct str coordinator_name(const struct notifier *nt)
{
    ASSERT(nt->coordinator < nt->members.n);
    return nt->members.v[nt->coordinator].name;
}

/* Returns when r stops waiting for a reply and assumes that no peer is sending (U1). */
static mono_ms reply_deadline(const struct delivery *r)
{
    const struct notifier *nt = r->flush->nt;
    ASSERT(r->lease.state == LEASE_REQUESTED && nt->coordinator < nt->members.n);

    /* If the coordinator is this replica or has failed, no peer is obliged to reply, so the wait is
     * shorter. */
    bool may_be_gone = is_coordinator(nt) || nt->members.v[nt->coordinator].absent;
    int64_t wait_ms = may_be_gone ? probe_timeout_ms(nt) : notify_reply_timeout_ms(nt);
    if (nt->coordinator_unresponsive && !is_coordinator(nt))
        wait_ms = 0;

    /* A receiver's recovery may wake a third replica at the same time. Wait long enough that one of
     * the two sends a request while the other is sending. */
    if (!is_coordinator(nt) && nt->members.n > 2 && wait_ms < RETRY_LEAD_MS)
        wait_ms = RETRY_LEAD_MS;
    return notify_later(scheduled_time(r), mono_add(r->lease.request.started_at, wait_ms));
}

/* Sends the open request of r and schedules its next repeat. */
static void send_lease_request(struct stage_call *c, struct delivery *r)
{
    struct notifier *nt = c->nt;
    ASSERT(!r->undecided); /* U2 */

    enum lease_kind kind = r->lease.request.kind;
    bool to_all = kind == LEASE_REQUEST && nt->members.n <= BROADCAST_MEMBERS_MAX;
    send_lease_message(nt, kind, r->key_hash, r->lease.serial, 0, notify_entry_time(nt, r->key),
                       to_all ? STR_EMPTY : coordinator_name(nt), c->out);
    lease_transition(
        &r->lease,
        (struct lease_event){ .kind = LEASE_ON_SENT, .now = c->now, .until = reply_deadline(r) });
}

void notify_lease_release(struct stage_call *c, const struct delivery *r)
{
    struct notifier *nt = c->nt;
    bool to_all = nt->members.n <= BROADCAST_MEMBERS_MAX;
    if (nt->alone)
        return;

    lease_record_release(nt->leases, c->now, r->key_hash, nt->members.v[nt->members.self].name,
                         r->lease.serial);
    if (to_all || !is_coordinator(nt))
        send_lease_message(nt, LEASE_RELEASE, r->key_hash, r->lease.serial, 0, WIRE_TIME_ZERO,
                           to_all ? STR_EMPTY : coordinator_name(nt), c->out);
}

void notify_lease_release_failed(struct stage_call *c, const struct delivery *r)
{
    size_t others = c->nt->members.n - 1;
    notify_lease_release(c, r);
    if (!c->nt->alone && c->now.ms - r->attempt.started_at.ms >= SLOW_FAILURE_MS) /* U6 */
        lease_yield(c->nt->leases, c->now, r->key_hash,
                    others < PEER_WAIT_POSITIONS_MAX ? (uint32_t)others : PEER_WAIT_POSITIONS_MAX);
}

mono_ms notify_lease_request(struct stage_call *c, struct delivery *r)
{
    struct notifier *nt = c->nt;
    ASSERT(r->retry.admitted); /* A skipped attempt must not take the lease. */

    if (notify_lease_is_offered_first(c, r)) { /* U4 */
        mono_ms until = mono_add(c->now, notify_reply_timeout_ms(nt));
        lease_transition(&r->lease, (struct lease_event){ .kind = LEASE_ON_OFFER, .until = until });
        notify_lease_release(c, r);
        return until;
    }
    if (!notify_lease_needs_request(c, r))
        return earliest(r);

    /* Start a request, or replace an early one when the scheduled time is near. */
    enum lease_kind kind =
        mono_before(c->now, request_start(r)) ? LEASE_REQUEST_EARLY : LEASE_REQUEST;
    if (r->lease.state != LEASE_REQUESTED || r->lease.request.kind != kind)
        lease_transition(&r->lease, (struct lease_event){ .kind = LEASE_ON_REQUEST,
                                                          .serial = next_serial(nt),
                                                          .request_kind = kind,
                                                          .now = c->now });
    if (!mono_before(c->now, r->lease.request.repeat_at))
        send_lease_request(c, r);

    mono_ms deadline = reply_deadline(r);
    if (mono_before(c->now, deadline))
        return mono_min(deadline, r->lease.request.repeat_at);

    /* The request timed out, so send without a grant (U1). */
    nt->coordinator_unresponsive = !is_coordinator(nt);
    counter_add(&nt->stats.lease_timeouts, 1);
    lease_transition(
        &r->lease, (struct lease_event){ .kind = LEASE_ON_TIMEOUT,
                                         .until = mono_add(c->now, notify_reply_timeout_ms(nt)) });
    return c->now;
}

bool notify_lease_is_offered_first(const struct stage_call *c, const struct delivery *r)
{
    return !c->nt->alone && is_coordinator(c->nt) && !r->retry.tries &&
           !r->lease.offered_until.ms && health_is_stalled(notify_health_get(r));
}

void notify_lease_attempt_skipped(struct stage_call *c, struct delivery *r)
{
    if (is_coordinator(c->nt))
        notify_lease_release(c, r);
}

/* ---- Replies ---- */

/* Returns the stall deadline of the local attempt in flight for key, or time zero if there is none
 * or it has stalled. */
static mono_ms sending_until(const struct notifier *nt, uint64_t key)
{
    for (const struct delivery *t = map64_get(&nt->by_lease_key, key); t; t = t->same)
        if (attempt_is_open(&t->attempt) && !attempt_has_stalled(&t->attempt))
            return t->timer.deadline;
    return (mono_ms){ 0 };
}

_Static_assert(RETRY_LEAD_MS > 2 * REQUEST_GAP_FIRST_MS,
               "a last request must fit into the retry lead time");

/* Returns true if this replica is about to send and precedes the requester in name order, which
 * decides when the coordinator does not reply.
 *
 * Each replica repeats its request REQUEST_GAP_FIRST_MS before it sends. A requester that is not
 * denied here is therefore already sending when this replica makes its last request. */
static bool goes_before(const struct notifier *nt, mono_ms now, const struct lease_message *m)
{
    const struct lease_members *members = &nt->members;
    if (str_cmp(members->v[members->self].name, m->holder) > 0)
        return false;

    for (const struct delivery *t = map64_get(&nt->by_lease_key, m->key); t; t = t->same) {
        if (t->over || attempt_is_open(&t->attempt))
            continue;
        bool times_out_soon = t->lease.state == LEASE_REQUESTED &&
                              !mono_before(mono_add(now, RETRY_LEAD_MS), scheduled_time(t));
        if (times_out_soon || lease_is_granted(&t->lease, now))
            return true;
    }
    return false;
}

/* Returns how long to grant the lease for key, based on the receiver's latency. */
static int64_t lease_duration_ms(const struct notifier *nt, uint64_t key)
{
    const struct delivery *r = map64_get(&nt->by_lease_key, key);
    int64_t limit_ms = r ? health_response_limit_ms(notify_health_get(r)) : 0;
    return notify_clamp(limit_ms, lease_min_ms(nt), LEASE_AGE_MAX_MS);
}

/* Replies to a lease request with a newer log entry, a grant or a denial. Sends nothing if this
 * replica has no objection and cannot grant the lease. */
static void handle_request(struct notifier *nt, mono_ms now, const struct lease_message *m,
                           struct notify_out *out)
{
    buf_reset(&nt->text);
    if (nflog_newer(nt->log, m->key, m->seen, &nt->text)) {
        notify_out_add(out, NOTIFY_RECORD_AGAIN)->bytes =
            arena_str(&out->arena, buf_view(&nt->text));
        return;
    }

    mono_ms until = sending_until(nt, m->key);
    if (is_coordinator(nt) && !mono_before(now, until)) {
        bool needs_probe = extend_for_probe(nt, now, m->key) || is_new_coordinator(nt, now);
        bool free =
            !needs_probe && (m->kind == LEASE_REQUEST ||
                             lease_is_offered(nt->leases, now, m->key, request_lead_ms(nt)));
        if (free && lease_grant(nt->leases, now, m, lease_duration_ms(nt, m->key))) {
            send_lease_message(nt, LEASE_GRANT, m->key, m->serial, 0, WIRE_TIME_ZERO, m->holder,
                               out);
            return;
        }
        until = notify_later(lease_granted_until(nt->leases, m->key), nt->probe_until);
        if (needs_probe)
            probe_lease_holders(nt, m->key, m->seen, out);
    } else if (!mono_before(now, until) && goes_before(nt, now, m)) {
        /* By the time the requester's next request ends, this replica is sending and denies it. */
        until = mono_add(now, 2 * REQUEST_GAP_FIRST_MS);
    }

    if (mono_before(now, until))
        send_lease_message(nt, LEASE_DENY, m->key, m->serial,
                           (uint32_t)notify_clamp(until.ms - now.ms, 0, LEASE_WAIT_MAX),
                           WIRE_TIME_ZERO, m->holder, out);
}

/* Applies a grant or denial to the delivery that made the request. */
static void handle_reply(struct notifier *nt, mono_ms now, const struct lease_message *m)
{
    ASSERT(m->kind == LEASE_GRANT || m->kind == LEASE_DENY);
    if (m->kind == LEASE_DENY && is_coordinator(nt))
        lease_record_holder(nt->leases, now, m);

    for (struct delivery *t = map64_get(&nt->by_lease_key, m->key); t; t = t->same) {
        struct lease_event event = { .serial = m->serial };
        if (m->kind == LEASE_GRANT) {
            event.kind = LEASE_ON_GRANT;
            event.until = mono_add(notify_later(now, earliest(t)), notify_reply_timeout_ms(nt));
        } else {
            event.kind = LEASE_ON_DENY;
            event.until = mono_add(now, m->wait_ms);
            event.from_coordinator = str_eq(m->holder, coordinator_name(nt));
        }
        lease_transition(&t->lease, event);
    }
}

static void handle_release(struct notifier *nt, mono_ms now, const struct lease_message *m)
{
    lease_record_release(nt->leases, now, m->key, m->holder, m->serial);
    for (struct delivery *t = map64_get(&nt->by_lease_key, m->key); t; t = t->same)
        lease_transition(&t->lease, (struct lease_event){ .kind = LEASE_ON_RELEASE });
}

static bool is_other_member(const struct notifier *nt, struct str name)
{
    for (size_t i = 0; i < nt->members.n; i++)
        if (i != nt->members.self && str_eq(nt->members.v[i].name, name))
            return true;
    return false;
}

void notifier_receive_lease(struct notifier *nt, mono_ms now, const struct lease_message *m,
                            struct notify_out *out)
{
    if (nt->alone || !is_other_member(nt, m->holder))
        return;

    counter_add(&nt->stats.lease_messages_received, 1);
    if (str_eq(m->holder, coordinator_name(nt)))
        nt->coordinator_unresponsive = false;

    switch (m->kind) {
    case LEASE_REQUEST_EARLY:
    case LEASE_REQUEST:
        handle_request(nt, now, m, out);
        return;
    case LEASE_GRANT:
    case LEASE_DENY:
        handle_reply(nt, now, m);
        break;
    case LEASE_RELEASE:
        handle_release(nt, now, m);
        break;
    }

    notify_wake_deliveries(nt, m->key);
}
