/* Supervises an attempt from its start to its result.
 *
 * An attempt that has had no response for a peer timeout has stalled. It continues and may still
 * succeed, but the peers take their turn.
 *
 * Invariants:
 * - A1: While an attempt is open, its delivery is DELIVERY_SENDING and holds the notification. Only
 *   the result ends an attempt, also after a cancellation or a withdrawal (E3 in notifier.c).
 * - A2: During an attempt, the delivery's timer is armed only in the notifier's stall_timers heap.
 *   It is never in that heap at another time.
 * - A3: An attempt stalls at most once. From then on, no other delivery waits for it.
 * - A4: A stall leads to a cancellation only if the attempt began before Alertmanager's send time.
 * - A5: An attempt is withdrawn at most once. */
#include "notify/pipeline/notifier_int.h"

#include "base/minmax.h"

/* Replaces a peer timeout of zero in stall detection. It is Alertmanager's default. */
enum { STALL_DEFAULT_MS = 15000 };

static int64_t stall_timeout_ms(const struct notifier *notifier)
{
    const int64_t timeout_ms = notifier->options.peer_timeout_ms;
    if (timeout_ms == 0)
        return STALL_DEFAULT_MS;
    return max_i64(timeout_ms, TURN_DELAY_MS_MAX);
}

bool notify_attempt_was_early(const struct delivery *delivery)
{
    return mono_before(delivery->attempt.started_at, notify_scheduled_time(delivery));
}

struct delivery *notify_concurrent_attempt(const struct delivery *delivery)
{
    struct delivery *other = map64_get(&delivery->flush->notifier->by_key, delivery->key_hash);
    while (other && (other->state != DELIVERY_SENDING || other->attempt.stalled))
        other = other->next_with_key;
    return other;
}

/* Cancels the attempts for the same log entry that predate a reload, which may have fixed what
 * makes them hang. */
static void cancel_replaced_attempts(struct stage_call *call, const struct delivery *delivery)
{
    struct delivery *other = map64_get(&call->notifier->by_key, delivery->key_hash);
    for (; other; other = other->next_with_key) {
        if (other->state != DELIVERY_SENDING || other->flush->state != FLUSH_ABANDONED)
            continue;
        other->attempt.superseded = true;
        notify_out_add(call->out, NOTIFY_CANCEL)->attempt.id = other->attempt.id;
    }
}

void notify_attempt_start(struct stage_call *call, struct delivery *delivery)
{
    struct notifier *notifier = call->notifier;
    ASSERT(!timer_is_armed(&delivery->timer)); /* The timer moves to another heap (A2). */
    cancel_replaced_attempts(call, delivery);
    notify_turn_clear_failure(notifier, delivery->key_hash);

    notify_delivery_set_state(delivery, DELIVERY_SENDING);
    delivery->attempt = (struct delivery_attempt){ .id = ++notifier->last_attempt,
                                                   .number = delivery->attempt.number + 1,
                                                   .started_at = call->now,
                                                   .started_wall = call->wall };
    timer_arm(&notifier->stall_timers, &delivery->timer,
              mono_add(call->now, stall_timeout_ms(notifier)));
    map64_put(&notifier->by_attempt, delivery->attempt.id, delivery);
    gauge_set(&notifier->stats.in_flight, (double)notifier->by_attempt.count);
    notify_load_attempt_started(delivery);

    /* Peers expect the first attempt of the first replica, so that can wait for the next status. */
    if (delivery->attempt.number > 1 || notifier->order.position > 0)
        notify_turn_announce(notifier);
    if (delivery->attempt.number == 1 && notify_attempt_was_early(delivery))
        counter_add(&notifier->stats.takeovers, 1);
}

/* Logs the first stall of an integration, and the first success after it. */
static void log_stall_change(struct stage_call *call, const struct delivery *delivery,
                             enum notify_notice_kind kind)
{
    const bool stalled = kind == NOTIFY_NOTICE_STALLED;
    if (delivery->load->stall_logged != stalled)
        notify_notice(call->out, kind, delivery->flush, delivery, STR_EMPTY);
    delivery->load->stall_logged = stalled;
}

static void on_stall_timer(struct stage_call *call, struct delivery *delivery)
{
    struct timer_heap *timers = &call->notifier->stall_timers;
    if (!delivery->attempt.stalled) {
        /* After a suspension the response may be waiting to be read. In a queue, the request may
         * not have been sent yet. */
        if (call->notifier->held || notify_load_queue_advances(delivery->load, call->now)) {
            timer_arm(timers, &delivery->timer, mono_add(call->now, TURN_DELAY_MS_MAX));
            return;
        }
        delivery->attempt.stalled = true; /* A3 */
        log_stall_change(call, delivery, NOTIFY_NOTICE_STALLED);
        notify_turn_failed(call, delivery);
        notify_wake_deliveries(call->notifier, delivery->key_hash);
    }

    /* A stalled attempt that began before the end of the peer wait is cancelled after that end, so
     * that the regular attempt can start. Otherwise a brief hang of the receiver could use up the
     * attempts of all replicas (A4). */
    if (!notify_attempt_was_early(delivery) || delivery->attempt.superseded ||
        delivery->flush->state == FLUSH_ABANDONED)
        return;
    const mono_ms cancel_at = mono_add(notify_scheduled_time(delivery), TURN_DELAY_MS_MAX);
    if (mono_before(call->now, cancel_at))
        timer_arm(timers, &delivery->timer, cancel_at);
    else
        notify_out_add(call->out, NOTIFY_CANCEL)->attempt.id = delivery->attempt.id;
}

void notify_attempt_step(struct stage_call *call, struct delivery *delivery)
{
    ASSERT(delivery->state == DELIVERY_SENDING && delivery->notification); /* A1 */

    /* The timer is no longer armed once it has fired. */
    if (!timer_is_armed(&delivery->timer))
        on_stall_timer(call, delivery);

    /* A withdrawal helps while the attempt waits for DNS or a connection. A request that has been
     * sent cannot be recalled and may arrive after a newer notification, so its result is awaited
     * and logged as usual. */
    if (!delivery->attempt.superseded && delivery->needs_dedup &&
        notify_is_superseded(call, delivery)) {
        delivery->attempt.superseded = true; /* A5 */
        notify_out_add(call->out, NOTIFY_WITHDRAW)->attempt.id = delivery->attempt.id;
    }
}

void notify_attempt_end(struct stage_call *call, struct delivery *delivery,
                        const struct notify_result *result)
{
    ASSERT(delivery->state == DELIVERY_SENDING && delivery->notification); /* A1 */
    timer_disarm(&call->notifier->stall_timers, &delivery->timer);         /* A2 */
    notify_delivery_set_state(delivery,
                              result->outcome == SEND_DONE ? DELIVERY_RECORDING : DELIVERY_WAITING);
    delivery->attempt.rejected = result->outcome == SEND_FAIL;
    if (result->is_unanswered)
        delivery->attempt.unanswered_s =
            (double)max_i64(call->now.ms - delivery->attempt.started_at.ms, 1) / 1000;
    notify_load_attempt_ended(call, delivery, result);
    notify_health_attempt_ended(call, delivery, result);
    if (result->outcome == SEND_DONE) {
        notify_turn_clear_failure(call->notifier, delivery->key_hash);
        log_stall_change(call, delivery, NOTIFY_NOTICE_RESPONSIVE);
    }
}
