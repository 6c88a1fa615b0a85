/* Decides when a delivery may make an attempt. The basis is Alertmanager's peer wait. In addition,
 * tocsin replicas exchange lease messages to take over sooner after a failure and to avoid
 * duplicates. dispatch/nflog/lease.h states the rules.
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
#include "base/mem.h"
#include "dispatch/notify/notifier_int.h"

enum {
    /* In a larger cluster, messages go only to the coordinator and there are no early requests. */
    BROADCAST_MEMBERS_MAX = 32,
    REQUEST_GAP_FIRST_MS = 100, /* Interval between repeats of a request; it doubles each time. */
    REQUEST_GAP_MAX_MS = 1600,
    RETRY_LEAD_MS = 250, /* The lease is requested this long before a retry. */
    /* After a faster failure, the shortest backoff leaves peers enough of a gap. */
    SLOW_FAILURE_MS = 250,
    /* Time allowed for reading pending responses after the process was suspended. */
    RESUME_GRACE_MS = 1500,
    /* An attempt stalls after this multiple of the receiver's recent peak latency. */
    STALL_FACTOR = 4,
};

/* Returns how long before its scheduled time a delivery starts to request the lease. */
static int64_t request_lead_ms(const struct notifier *nt)
{
    return nt->options.peer_timeout_ms / 2;
}

/* Returns how long a reply may take, which is also how long a grant stays valid. Never 0. */
static int64_t reply_timeout_ms(const struct notifier *nt)
{
    return nt->options.peer_timeout_ms < 10 ? 1 : nt->options.peer_timeout_ms / 10;
}

/* Returns the time on which stall detection is based. Without a cluster there is no peer timeout. */
static int64_t stall_timeout_ms(const struct notifier *nt)
{
    return nt->options.peer_timeout_ms > 0 ? nt->options.peer_timeout_ms : STALL_DEFAULT_MS;
}

/* Returns the minimum time that the coordinator waits for a lease holder. */
static int64_t lease_min_ms(const struct notifier *nt)
{
    return nt->options.peer_timeout_ms / 4;
}

static mono_ms later(mono_ms a, mono_ms b)
{
    return mono_before(a, b) ? b : a;
}

/* ---- Receiver latency ---- */

/* Latency estimate for one integration. It is keyed by name and kept across reloads, which usually
 * change something else. */
struct receiver_latency {
    int64_t usual_ms;     /* Decaying maximum of the latency; 0 if unknown. */
    mono_ms responded_at; /* Time of the last response; 0 if there was none. */
    bool stalled;         /* An attempt has stalled since the last response. */
};

static struct receiver_latency *receiver_latency_get(const struct notifier *nt,
                                                     const struct delivery *r)
{
    return map64_get(&nt->latencies, r->latency_key);
}

static struct receiver_latency *receiver_latency_ensure(struct notifier *nt,
                                                        const struct delivery *r)
{
    struct receiver_latency *latency = receiver_latency_get(nt, r);
    if (!latency)
        map64_put(&nt->latencies, r->latency_key, latency = MEM_NEW(struct receiver_latency));
    return latency;
}

void notify_latencies_free(struct notifier *nt)
{
    struct receiver_latency *latency;
    for (size_t cursor = 0; (latency = map64_next(&nt->latencies, &cursor)) != NULL;)
        mem_free(latency);
    map64_deinit(&nt->latencies);
}

static int64_t clamp(int64_t v, int64_t low, int64_t high)
{
    return v < low ? low : v > high ? high : v;
}

/* Returns when the attempt in flight counts as stalled, so that peers may take over.
 *
 * By default this is shortly before the next Alertmanager replica would send, or later if the
 * receiver is known to be slow. It is half a peer timeout if the receiver is known to be fast and
 * has stopped responding altogether. If the previous attempt stalled, the receiver must respond at
 * about its usual latency. */
static mono_ms stall_deadline(const struct notifier *nt, const struct delivery *r)
{
    const struct receiver_latency *latency = receiver_latency_get(nt, r);
    int64_t timeout_ms = stall_timeout_ms(nt);
    int64_t usual_ms = latency ? STALL_FACTOR * latency->usual_ms : 0,
            last_ms = clamp(usual_ms, timeout_ms - timeout_ms / 30, LEASE_AGE_MAX_MS);
    mono_ms last = mono_add(r->sent_at, last_ms);

    if (latency && latency->stalled)
        return mono_add(r->sent_at, clamp(usual_ms, reply_timeout_ms(nt), last_ms));
    return latency && latency->usual_ms
               ? mono_min(last, mono_add(later(r->sent_at, latency->responded_at),
                                         clamp(usual_ms, timeout_ms / 2, last_ms)))
               : last;
}

static bool is_stalled(const struct notifier *nt, const struct delivery *r)
{
    const struct receiver_latency *latency = receiver_latency_get(nt, r);
    return latency && latency->stalled;
}

/* Returns true if the result comes from a response of the receiver, as opposed to a transport
 * error. */
static bool is_response(const struct notify_result *res)
{
    static const bool from_receiver[SEND_REASONS] = {
        [SEND_REASON_CLIENT] = true,
        [SEND_REASON_SERVER] = true,
        [SEND_REASON_AUTH] = true,
        [SEND_REASON_RATE_LIMITED] = true,
    };
    return res->outcome == SEND_DONE || from_receiver[res->reason];
}

static void mark_stalled(struct stage_call *c, const struct delivery *r)
{
    struct receiver_latency *latency = receiver_latency_ensure(c->nt, r);
    if (!latency->stalled)
        notify_notice(c->out, NOTIFY_NOTICE_STALLED, r->flush, r, STR_EMPTY);
    latency->stalled = true;
}

/* Returns true if an attempt that got no response waited long enough to count as stalled. The flush
 * deadline or the integration's timeout can end an attempt before the stall timer fires. */
static bool ended_stalled(const struct notifier *nt, const struct delivery *r,
                          const struct notify_result *res)
{
    const struct receiver_latency *latency = receiver_latency_get(nt, r);
    double usual_ms = latency ? (double)latency->usual_ms : 0, took_ms = res->seconds * 1000;
    bool begun = atomic_load_explicit(&r->n->begun, memory_order_relaxed);
    return begun && !r->suspended && took_ms >= (double)stall_timeout_ms(nt) / 4 &&
           took_ms >= STALL_FACTOR * usual_ms;
}

/* Updates the latency estimate and the stalled flag from the result of an attempt. */
static void update_latency(struct stage_call *c, struct delivery *r,
                           const struct notify_result *res)
{
    if (!is_response(res)) {
        if (ended_stalled(c->nt, r, res))
            mark_stalled(c, r);
        return;
    }

    struct receiver_latency *latency = receiver_latency_ensure(c->nt, r);
    latency->responded_at = c->now;
    int64_t took_ms = r->suspended ? 0 : (int64_t)(res->seconds * 1000) + 1,
            faded_ms = latency->usual_ms - latency->usual_ms / 8;
    latency->usual_ms = took_ms > faded_ms ? took_ms : faded_ms;

    if (latency->stalled)
        notify_notice(c->out, NOTIFY_NOTICE_RESPONSIVE, r->flush, r, STR_EMPTY);
    latency->stalled = false;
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
    if (++nt->last_serial == 0) /* 0 means that no request is open. */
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
    return lease_extend_for_probe(nt->leases, now, key, reply_timeout_ms(nt) / 3);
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
    return r->tries ? later(notify_peer_wait_end(r), r->next_at) : notify_peer_wait_end(r);
}

/* Returns the earliest time for an attempt. A grant does not override the backoff. */
static mono_ms earliest(const struct delivery *r)
{
    return r->tries ? r->next_at : r->begun_at;
}

/* Returns when r starts to request the lease for its scheduled attempt. */
static mono_ms request_start(const struct delivery *r)
{
    return mono_add(scheduled_time(r), r->tries ? -RETRY_LEAD_MS : -request_lead_ms(r->flush->nt));
}

/* Returns the local delivery that has an attempt in flight for the same log entry, or NULL. It
 * belongs to an abandoned flush or a sibling route. */
static struct delivery *concurrent_attempt(const struct delivery *r)
{
    ASSERT(!r->attempt);
    for (struct delivery *t = map64_get(&r->flush->nt->by_lease_key, r->key_hash); t; t = t->same)
        if (t->attempt && str_eq(t->key, r->key))
            return t;
    return NULL;
}

static void cancel_attempt(struct stage_call *c, struct delivery *r)
{
    ASSERT(r->attempt);
    if (!r->cancelled)
        notify_out_add(c->out, NOTIFY_CANCEL)->attempt.id = r->attempt;
    r->superseded = r->cancelled = true;
}

/* Returns true if r may request the lease ahead of schedule because a replica has released it. */
static bool may_request_early(const struct stage_call *c, const struct delivery *r)
{
    const struct notifier *nt = c->nt;
    return nt->members.n <= BROADCAST_MEMBERS_MAX && !is_stalled(nt, r) &&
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
    return !free && !mono_before(c->now, r->granted_until);
}

mono_ms notify_lease_next_action(struct stage_call *c, struct delivery *r)
{
    struct notifier *nt = c->nt;
    struct delivery *other = concurrent_attempt(r);

    /* Cancel a stalled attempt that predates a reload, since the reload may have fixed its cause.
     */
    if (other && other->stalled && other->flush->abandoned)
        cancel_attempt(c, other);
    if (other)
        return r->flush->deadline; /* r is woken when the other attempt ends. */

    mono_ms own = scheduled_time(r), at = own;
    if (nt->alone)
        return own;

    if (is_coordinator(nt)) {
        if (extend_for_probe(nt, c->now, r->key_hash))
            probe_lease_holders(nt, r->key_hash, notify_entry_time(nt, r->key), c->out);
        at = later(later(own, lease_granted_until(nt->leases, r->key_hash)),
                   later(r->offered_until, r->busy_until));
    } else if (r->serial) {
        return c->now;
    } else if (mono_before(c->now, r->granted_until)) {
        return earliest(r);
    } else {
        at = request_start(r);
        if (may_request_early(c, r))
            at = mono_min(at, earliest(r));
        at = later(at, r->busy_until);
    }

    at = later(at, lease_yield_until(nt->leases, r->key_hash, reply_timeout_ms(nt) / 3)); /* U6 */
    if (mono_before(own, at) && mono_before(c->now, at))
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
    ASSERT(r->serial && nt->coordinator < nt->members.n);

    /* If the coordinator is this replica or has failed, no peer is obliged to reply, so the wait is
     * shorter. */
    bool may_be_gone = is_coordinator(nt) || nt->members.v[nt->coordinator].absent;
    int64_t wait_ms = may_be_gone ? reply_timeout_ms(nt) / 3 : reply_timeout_ms(nt);
    if (nt->coordinator_unresponsive && !is_coordinator(nt))
        wait_ms = 0;

    /* A receiver's recovery may wake a third replica at the same time. Wait long enough that one of
     * the two sends a request while the other is sending. */
    if (!is_coordinator(nt) && nt->members.n > 2 && wait_ms < RETRY_LEAD_MS)
        wait_ms = RETRY_LEAD_MS;
    return later(scheduled_time(r), mono_add(r->requested_at, wait_ms));
}

/* Sends the open request of r and schedules its next repeat. */
static void send_lease_request(struct stage_call *c, struct delivery *r)
{
    struct notifier *nt = c->nt;
    ASSERT(r->serial && !r->undecided); /* U2 */

    bool to_all = r->due && nt->members.n <= BROADCAST_MEMBERS_MAX;
    send_lease_message(nt, r->due ? LEASE_REQUEST : LEASE_REQUEST_EARLY, r->key_hash, r->serial, 0,
                       notify_entry_time(nt, r->key), to_all ? STR_EMPTY : coordinator_name(nt),
                       c->out);

    r->resend_at = mono_add(c->now, r->resend_gap_ms);

    /* Repeat the request shortly before the deadline, in case an unresponsive peer has returned. */
    mono_ms last = mono_add(reply_deadline(r), -REQUEST_GAP_FIRST_MS);
    if (mono_before(c->now, last))
        r->resend_at = mono_min(r->resend_at, last);
    r->resend_gap_ms =
        r->resend_gap_ms * 2 < REQUEST_GAP_MAX_MS ? r->resend_gap_ms * 2 : REQUEST_GAP_MAX_MS;
}

static void begin_request(struct stage_call *c, struct delivery *r, bool due)
{
    r->serial = r->last_serial = next_serial(c->nt);
    r->denied_serial = 0;
    r->due = due;
    r->requested_at = c->now;
    r->resend_gap_ms = REQUEST_GAP_FIRST_MS;
    send_lease_request(c, r);
}

/* Releases the lease locally and announces that to the peers. */
static void release_lease(struct stage_call *c, const struct delivery *r)
{
    struct notifier *nt = c->nt;
    bool to_all = nt->members.n <= BROADCAST_MEMBERS_MAX;
    if (nt->alone)
        return;

    lease_record_release(nt->leases, c->now, r->key_hash, nt->members.v[nt->members.self].name,
                         r->last_serial);
    if (to_all || !is_coordinator(nt))
        send_lease_message(nt, LEASE_RELEASE, r->key_hash, r->last_serial, 0, WIRE_TIME_ZERO,
                           to_all ? STR_EMPTY : coordinator_name(nt), c->out);
}

/* Releases the lease after a failed attempt. After a slow failure, also yields to the peers (U6).
 */
static void release_after_failure(struct stage_call *c, const struct delivery *r)
{
    size_t others = c->nt->members.n - 1;
    release_lease(c, r);
    if (!c->nt->alone && c->now.ms - r->attempt_at.ms >= SLOW_FAILURE_MS)
        lease_yield(c->nt->leases, c->now, r->key_hash,
                    others < PEER_WAIT_POSITIONS_MAX ? (uint32_t)others : PEER_WAIT_POSITIONS_MAX);
}

mono_ms notify_lease_request(struct stage_call *c, struct delivery *r)
{
    struct notifier *nt = c->nt;
    ASSERT(r->admitted); /* A skipped attempt must not take the lease. */
    if (notify_lease_is_offered_first(c, r)) {
        r->offered_until = mono_add(c->now, reply_timeout_ms(nt));
        release_lease(c, r);
        return r->offered_until;
    }

    if (!notify_lease_needs_request(c, r))
        return earliest(r);

    bool due = !mono_before(c->now, request_start(r));
    if (!r->serial || r->due != due)
        begin_request(c, r, due);
    else if (!mono_before(c->now, r->resend_at))
        send_lease_request(c, r);

    mono_ms deadline = reply_deadline(r);
    if (mono_before(c->now, deadline))
        return mono_min(deadline, r->resend_at);

    /* The request timed out, so send without a grant. */
    nt->coordinator_unresponsive = !is_coordinator(nt);
    counter_add(&nt->stats.lease_timeouts, 1);
    r->serial = 0;
    r->granted_until = mono_add(c->now, reply_timeout_ms(nt));
    return c->now;
}

/* ---- Attempts ---- */

bool notify_lease_is_offered_first(const struct stage_call *c, const struct delivery *r)
{
    return !c->nt->alone && is_coordinator(c->nt) && !r->tries && !r->offered_until.ms &&
           is_stalled(c->nt, r);
}

void notify_lease_attempt_begin(struct stage_call *c, struct delivery *r)
{
    ASSERT(!timer_is_armed(&r->timer)); /* The timer moves to another heap. */
    ASSERT_SLOW(!concurrent_attempt(r));
    r->granted_until = (mono_ms){ 0 };
    r->stalled = r->superseded = r->cancelled = r->timed_out = r->suspended = false;
    atomic_store_explicit(&r->n->begun, false, memory_order_relaxed);
    r->sent_at = c->now;
    timer_arm(&c->nt->stall_timers, &r->timer, stall_deadline(c->nt, r));
}

/* Cancels a stalled early attempt at the end of the peer wait, so that the scheduled attempt can be
 * made (U5). */
static void time_out_early_attempt(struct stage_call *c, struct delivery *r)
{
    ASSERT(r->attempt && r->stalled);
    const mono_ms planned = notify_peer_wait_end(r);
    if (r->timed_out || r->superseded || r->flush->abandoned ||
        planned.ms - r->attempt_at.ms <= c->nt->options.peer_timeout_ms)
        return;
    r->timed_out = !mono_before(c->now, planned);
    if (r->timed_out)
        notify_out_add(c->out, NOTIFY_CANCEL)->attempt.id = r->attempt;
    else
        timer_arm(&c->nt->stall_timers, &r->timer, planned);
}

void notify_lease_check_stall(struct stage_call *c, struct delivery *r)
{
    struct notifier *nt = c->nt;
    ASSERT(r->attempt);
    if (r->stalled) {
        time_out_early_attempt(c, r);
        return;
    }

    bool begun = atomic_load_explicit(&r->n->begun, memory_order_relaxed);
    if (!begun) /* Time spent in the send queue does not count. */
        r->sent_at = c->now;

    mono_ms at = stall_deadline(nt, r);
    if (mono_before(c->now, at) && !(begun && r->suspended)) {
        timer_arm(&nt->stall_timers, &r->timer, at);
        return;
    }

    r->stalled = true;
    mark_stalled(c, r);
    release_lease(c, r);
    time_out_early_attempt(c, r);
    if (r->flush->abandoned)
        notify_wake_deliveries(nt, r->key_hash);
}

/* The delay is not the receiver's fault, and its response may already be waiting to be read. */
void notify_lease_suspended(struct notifier *nt, mono_ms now, struct delivery *r)
{
    ASSERT(r->attempt); /* Otherwise the timer is in another heap. */
    if (r->stalled)
        return;
    r->suspended = true;
    timer_arm(&nt->stall_timers, &r->timer,
              later(r->timer.deadline, mono_add(now, RESUME_GRACE_MS)));
}

void notify_lease_attempt_end(struct stage_call *c, struct delivery *r,
                              const struct notify_result *res)
{
    ASSERT(r->stage == AT_SEND && r->n);
    timer_disarm(&c->nt->stall_timers, &r->timer);
    update_latency(c, r, res);

    /* Release the lease, unless the stall has already released it or the attempt was superseded. */
    if (res->outcome != SEND_DONE && !r->stalled && !r->superseded)
        release_after_failure(c, r);
}

void notify_lease_attempt_skipped(struct stage_call *c, struct delivery *r)
{
    if (is_coordinator(c->nt))
        release_lease(c, r);
}

/* ---- Replies ---- */

/* Returns the stall deadline of the local attempt in flight for key, or time zero if there is none
 * or it has stalled. */
static mono_ms sending_until(const struct notifier *nt, uint64_t key)
{
    for (const struct delivery *t = map64_get(&nt->by_lease_key, key); t; t = t->same)
        if (t->attempt && !t->stalled)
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
    for (const struct delivery *t = map64_get(&nt->by_lease_key, m->key); t; t = t->same)
        if (!t->over && !t->attempt &&
            (mono_before(now, t->granted_until) ||
             (t->serial && !mono_before(mono_add(now, RETRY_LEAD_MS), scheduled_time(t)))))
            return true;
    return false;
}

/* Returns how long to grant the lease for key, based on the receiver's latency. */
static int64_t lease_duration_ms(const struct notifier *nt, uint64_t key)
{
    const struct delivery *r = map64_get(&nt->by_lease_key, key);
    const struct receiver_latency *latency = r ? receiver_latency_get(nt, r) : NULL;
    return clamp(latency ? STALL_FACTOR * latency->usual_ms : 0, lease_min_ms(nt),
                 LEASE_AGE_MAX_MS);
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
        until = later(lease_granted_until(nt->leases, m->key), nt->probe_until);
        if (needs_probe)
            probe_lease_holders(nt, m->key, m->seen, out);
    } else if (!mono_before(now, until) && goes_before(nt, now, m)) {
        /* By the time the requester's next request ends, this replica is sending and denies it. */
        until = mono_add(now, 2 * REQUEST_GAP_FIRST_MS);
    }

    if (mono_before(now, until))
        send_lease_message(nt, LEASE_DENY, m->key, m->serial,
                           (uint32_t)clamp(until.ms - now.ms, 0, LEASE_WAIT_MAX), WIRE_TIME_ZERO,
                           m->holder, out);
}

/* Applies a grant or denial to the delivery that made the request. */
static void handle_reply(struct notifier *nt, mono_ms now, const struct lease_message *m)
{
    ASSERT(m->kind == LEASE_GRANT || m->kind == LEASE_DENY);
    if (m->kind == LEASE_DENY && is_coordinator(nt))
        lease_record_holder(nt->leases, now, m);

    for (struct delivery *t = map64_get(&nt->by_lease_key, m->key); t; t = t->same) {
        bool is_open = t->serial && t->serial == m->serial;
        bool was_denied = t->denied_serial && t->denied_serial == m->serial;
        if (!is_open && !was_denied)
            continue;

        /* The coordinator may deny one copy of a request and grant the next. Its grant replaces its
         * own denial, but not that of a peer that is sending. */
        bool may_be_granted = m->kind == LEASE_DENY && str_eq(m->holder, coordinator_name(nt));
        t->denied_serial = may_be_granted ? m->serial : 0;
        if (was_denied && m->kind == LEASE_DENY)
            continue;

        t->serial = 0;
        t->granted_until = m->kind == LEASE_GRANT
                               ? mono_add(later(now, earliest(t)), reply_timeout_ms(nt))
                               : (mono_ms){ 0 };
        t->busy_until = m->kind == LEASE_DENY ? mono_add(now, m->wait_ms) : (mono_ms){ 0 };
    }
}

static void handle_release(struct notifier *nt, mono_ms now, const struct lease_message *m)
{
    lease_record_release(nt->leases, now, m->key, m->holder, m->serial);
    for (struct delivery *t = map64_get(&nt->by_lease_key, m->key); t; t = t->same) {
        t->busy_until = (mono_ms){ 0 };
        t->denied_serial = 0;
    }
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
