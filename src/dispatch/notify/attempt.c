/* Supervises an attempt from its start to its result. This file turns timers and results into the
 * events of two state machines, the attempt (attempt_state.h) and the receiver's health
 * (receiver_health.h), and emits the effects that follow from them.
 *
 * Its main task is to detect a stall, which is an attempt that takes much longer than the
 * receiver's usual latency. A stalled attempt continues, but its lease is released so that a peer
 * can take over. Labels such as U4 refer to the invariants in lease_protocol.c.
 *
 * While an attempt is open, the delivery's timer is in the notifier's stall_timers heap. */
#include "dispatch/notify/notifier_int.h"

enum {
    /* Replaces a peer timeout of zero in stall detection. It is Alertmanager's default. */
    STALL_DEFAULT_MS = 15000,
    /* Time allowed for reading pending responses after the process was suspended. */
    RESUME_GRACE_MS = 1500,
};

/* Applies an event that has no arguments, and passes the resulting action to the send thread. */
static void apply_event(struct stage_call *c, struct delivery *r, enum attempt_event_kind kind)
{
    switch (attempt_transition(&r->attempt, (struct attempt_event){ .kind = kind })) {
    case ATTEMPT_NO_ACTION:
        break;
    case ATTEMPT_WITHDRAW:
        notify_out_add(c->out, NOTIFY_WITHDRAW)->attempt.id = r->attempt.id;
        break;
    case ATTEMPT_CANCEL:
        notify_out_add(c->out, NOTIFY_CANCEL)->attempt.id = r->attempt.id;
        break;
    }
}

/* Checks whether a queued attempt has begun. The send thread reports that only through a flag in
 * the notification, which saves a message per attempt. */
static void poll_send_queue(struct stage_call *c, struct delivery *r)
{
    if (r->attempt.state != ATTEMPT_QUEUED)
        return;

    bool begun = atomic_load_explicit(&r->n->begun, memory_order_relaxed);
    (void)attempt_transition(&r->attempt,
                             (struct attempt_event){
                                 .kind = begun ? ATTEMPT_ON_DEQUEUED : ATTEMPT_ON_STILL_QUEUED,
                                 .now = c->now,
                             });
}

/* Applies an event to the receiver's health, and reports when it stalls or responds again. */
static void update_health(struct stage_call *c, const struct delivery *r, struct health_event event)
{
    struct receiver_health *health = notify_health_ensure(r);
    bool was_stalled = health_is_stalled(health);
    health_transition(health, event);

    if (health_is_stalled(health) != was_stalled)
        notify_notice(c->out, was_stalled ? NOTIFY_NOTICE_RESPONSIVE : NOTIFY_NOTICE_STALLED,
                      r->flush, r, STR_EMPTY);
}

/* ---- Stall detection ---- */

/* Returns the time on which stall detection is based. Without a cluster there is no peer timeout. */
static int64_t stall_timeout_ms(const struct notifier *nt)
{
    return nt->options.peer_timeout_ms > 0 ? nt->options.peer_timeout_ms : STALL_DEFAULT_MS;
}

/* Returns when the open attempt counts as stalled. Time in the send queue does not count. */
static mono_ms stall_deadline(const struct notifier *nt, const struct delivery *r)
{
    const struct receiver_health *health = notify_health_get(r);
    const mono_ms sent_at = r->attempt.queued_until;
    const int64_t timeout_ms = stall_timeout_ms(nt), limit_ms = health_response_limit_ms(health);

    /* By default, the attempt stalls shortly before the next Alertmanager replica would send, or
     * later if the receiver is known to be slow. */
    int64_t longest_ms = notify_clamp(limit_ms, timeout_ms - timeout_ms / 30, LEASE_AGE_MAX_MS);
    mono_ms deadline = mono_add(sent_at, longest_ms);

    /* After a stall, the receiver must respond at about its usual latency. */
    if (health_is_stalled(health))
        return mono_add(sent_at, notify_clamp(limit_ms, notify_reply_timeout_ms(nt), longest_ms));
    if (limit_ms == 0)
        return deadline;

    /* A fast receiver gets only half a peer timeout if it has stopped responding altogether. */
    mono_ms quiet_since = notify_later(sent_at, health->responded_at);
    return mono_min(deadline,
                    mono_add(quiet_since, notify_clamp(limit_ms, timeout_ms / 2, longest_ms)));
}

/* Declares the attempt stalled if its deadline has passed (U4), and otherwise restarts the timer.
 * The deadline moves while the attempt is queued and while the receiver responds to others. */
static void check_stall(struct stage_call *c, struct delivery *r)
{
    poll_send_queue(c, r);

    /* After a suspension, an attempt in flight gets only the grace period. */
    bool grace_is_over = r->attempt.state == ATTEMPT_IN_FLIGHT && r->attempt.suspended;
    mono_ms deadline = stall_deadline(c->nt, r);
    if (mono_before(c->now, deadline) && !grace_is_over) {
        timer_arm(&c->nt->stall_timers, &r->timer, deadline);
        return;
    }

    apply_event(c, r, ATTEMPT_ON_STALL);
    update_health(c, r, (struct health_event){ .kind = HEALTH_ON_STALL });
    notify_lease_release(c, r);

    /* A delivery of the new configuration may be waiting to replace this attempt. */
    if (r->flush->abandoned)
        notify_wake_deliveries(c->nt, r->key_hash);
}

/* Cancels a stalled attempt at the end of the peer wait if it started more than a peer timeout
 * earlier, so that the scheduled attempt can be made (U5). */
static void check_early_attempt(struct stage_call *c, struct delivery *r)
{
    const mono_ms scheduled = notify_peer_wait_end(r);
    if (r->attempt.superseded || r->flush->abandoned ||
        scheduled.ms - r->attempt.started_at.ms <= c->nt->options.peer_timeout_ms)
        return;

    if (mono_before(c->now, scheduled))
        timer_arm(&c->nt->stall_timers, &r->timer, scheduled);
    else
        apply_event(c, r, ATTEMPT_ON_TIME_OUT);
}

/* ---- Life cycle ---- */

void notify_attempt_start(struct stage_call *c, struct delivery *r)
{
    struct notifier *nt = c->nt;
    ASSERT(!timer_is_armed(&r->timer)); /* The timer moves to another heap. */
    ASSERT_SLOW(!notify_concurrent_attempt(r));

    lease_transition(&r->lease, (struct lease_event){ .kind = LEASE_ON_ATTEMPT });
    (void)attempt_transition(&r->attempt, (struct attempt_event){ .kind = ATTEMPT_ON_START,
                                                                  .id = ++nt->last_attempt,
                                                                  .now = c->now,
                                                                  .wall = c->wall });
    atomic_store_explicit(&r->n->begun, false, memory_order_relaxed);
    timer_arm(&nt->stall_timers, &r->timer, stall_deadline(nt, r));

    map64_put(&nt->by_attempt, r->attempt.id, r);
    gauge_set(&nt->stats.in_flight, (double)nt->by_attempt.count);
}

void notify_attempt_step(struct stage_call *c, struct delivery *r)
{
    ASSERT(r->stage == AT_SEND && r->n);
    if (!mono_before(c->now, r->timer.deadline)) {
        if (!attempt_has_stalled(&r->attempt))
            check_stall(c, r);
        if (r->attempt.state == ATTEMPT_STALLED)
            check_early_attempt(c, r);
    }

    /* A withdrawal helps while the attempt waits for DNS or a connection. A request that has been
     * sent cannot be recalled and may arrive after a newer notification, so its result is awaited
     * and logged as usual. */
    if (!r->attempt.superseded && r->undecided && notify_is_superseded(c, r))
        apply_event(c, r, ATTEMPT_ON_SUPERSEDE);
}

struct delivery *notify_concurrent_attempt(const struct delivery *r)
{
    ASSERT(!attempt_is_open(&r->attempt));
    for (struct delivery *t = map64_get(&r->flush->nt->by_lease_key, r->key_hash); t; t = t->same)
        if (attempt_is_open(&t->attempt) && str_eq(t->key, r->key))
            return t;
    return NULL;
}

void notify_attempt_replace_if_stale(struct stage_call *c, struct delivery *r)
{
    if (r->flush->abandoned && attempt_has_stalled(&r->attempt))
        apply_event(c, r, ATTEMPT_ON_REPLACE);
}

/* The delay is not the receiver's fault, and its response may already be waiting to be read. */
void notify_attempt_suspended(struct notifier *nt, mono_ms now, struct delivery *r)
{
    (void)attempt_transition(&r->attempt, (struct attempt_event){ .kind = ATTEMPT_ON_SUSPEND });
    if (!attempt_has_stalled(&r->attempt))
        timer_arm(&nt->stall_timers, &r->timer,
                  notify_later(r->timer.deadline, mono_add(now, RESUME_GRACE_MS)));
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

/* Returns true if an attempt that got no response waited long enough to count as stalled. The flush
 * deadline or the integration's timeout can end an attempt before the stall timer fires.
 *
 * A whole peer timeout always counts. Otherwise, after one slow response, this replica could hold the
 * lease for every flush without ever stalling, and a stalled coordinator would keep offering it. */
static bool ended_stalled(const struct notifier *nt, const struct delivery *r, double took_ms)
{
    const int64_t timeout_ms = stall_timeout_ms(nt);
    const int64_t limit_ms = health_response_limit_ms(notify_health_get(r));
    return r->attempt.ended_in != ATTEMPT_QUEUED && !r->attempt.suspended &&
           took_ms >= (double)notify_clamp(limit_ms, timeout_ms / 4, timeout_ms);
}

void notify_attempt_end(struct stage_call *c, struct delivery *r, const struct notify_result *res)
{
    ASSERT(r->stage == AT_SEND && r->n);
    timer_disarm(&c->nt->stall_timers, &r->timer);
    poll_send_queue(c, r);
    apply_event(c, r, ATTEMPT_ON_RESULT);

    /* A duration that includes a suspension does not measure the receiver's latency. */
    const double took_ms = res->seconds * 1000;
    if (is_response(res))
        update_health(c, r,
                      (struct health_event){
                          .kind = HEALTH_ON_RESPONSE,
                          .now = c->now,
                          .took_ms = r->attempt.suspended ? 0 : (int64_t)took_ms + 1,
                      });
    else if (ended_stalled(c->nt, r, took_ms))
        update_health(c, r, (struct health_event){ .kind = HEALTH_ON_STALL });

    /* A stall has already released the lease, and a superseded attempt needs no successor. */
    if (res->outcome != SEND_DONE && !attempt_has_stalled(&r->attempt) && !r->attempt.superseded)
        notify_lease_release_failed(c, r);
}
