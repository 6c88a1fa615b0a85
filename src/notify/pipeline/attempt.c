/* Supervises an attempt from its start to its result.
 *
 * An attempt that has had no response for a peer timeout has stalled. It continues and may still
 * succeed, but the peers take their turn. If it began before Alertmanager's send time, this replica
 * first makes its regular attempt. The receiver may only be slow, so both stay open.
 *
 * Invariants:
 * - A1: While an attempt is open, its delivery is DELIVERY_SENDING and holds the notification. Only
 *   the result ends an attempt, also after a cancellation or a withdrawal (E3 in notifier.c).
 * - A2: During an attempt, the delivery's timer is armed only in the notifier's stall_timers heap.
 *   It is never in that heap at another time.
 * - A3: An attempt stalls at most once. From then on, no other delivery waits for it.
 * - A4: A delivery has a second open attempt only if the first was early and has stalled. Both send
 *   the same notification.
 * - A5: An attempt is withdrawn at most once. */
#include "notify/pipeline/notifier_int.h"

#include "base/minmax.h"

/* Replaces a peer timeout of zero in stall detection. It is Alertmanager's default. */
enum { STALL_DEFAULT_MS = 15000 };

/* The receiver may have acted on an attempt with an ambiguous result. A delivery makes only two
 * such attempts, this far apart. */
static constexpr int64_t ambiguous_pause_ms = 20'000;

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

static void open_attempt(struct stage_call *call, struct delivery *delivery, uint64_t early_id)
{
    struct notifier *notifier = call->notifier;
    const struct notify_flush *flush = delivery->flush;
    ASSERT(!timer_is_armed(&delivery->timer)); /* The timer moves to another heap (A2). */
    notify_turn_clear_failure(notifier, delivery->key_hash);

    delivery->attempt = (struct delivery_attempt){ .id = ++notifier->last_attempt,
                                                   .early_id = early_id,
                                                   .number = delivery->attempt.number + 1,
                                                   .started_at = call->now,
                                                   .started_wall = call->wall };
    timer_arm(&notifier->stall_timers, &delivery->timer,
              mono_add(call->now, stall_timeout_ms(notifier)));
    map64_put(&notifier->by_attempt, delivery->attempt.id, delivery);
    gauge_set(&notifier->stats.in_flight, (double)notifier->by_attempt.count);
    notify_load_attempt_started(delivery);

    /* The peers must know of the attempt if this replica stalls during it. */
    notify_turn_announce(notifier);
    notify_out_add(call->out, NOTIFY_ATTEMPT)->attempt = (struct notify_attempt){
        .id = delivery->attempt.id,
        .notification = notification_retain(delivery->notification),
        .receivers = notify_receivers_retain(flush->receivers),
        .receiver = flush->receiver,
        .integration = delivery->integration,
        .deadline = flush->deadline,
        .number = delivery->attempt.number,
        .recipients.skips_refused = !mono_before(call->now, delivery->skips_refused_from),
    };
}

void notify_attempt_start(struct stage_call *call, struct delivery *delivery)
{
    if (mono_before(call->now, delivery->ambiguous_until)) {
        if (!delivery->turn.has_failed)
            notify_turn_failed(call, delivery);
        delivery->retry_at = delivery->ambiguous_until;
        notify_delivery_set_state(delivery, DELIVERY_WAITING);
        timer_arm(&call->notifier->delivery_timers, &delivery->timer,
                  mono_min(delivery->retry_at, delivery->flush->deadline));
        return;
    }

    cancel_replaced_attempts(call, delivery);
    notify_delivery_set_state(delivery, DELIVERY_SENDING);
    open_attempt(call, delivery, /*early_id=*/0);
    if (delivery->attempt.number == 1 && notify_attempt_was_early(delivery))
        counter_add(&call->notifier->stats.takeovers, 1);
}

bool notify_attempt_take_result(struct stage_call *call, struct delivery *delivery,
                                const struct notify_result *result)
{
    struct notifier *notifier = call->notifier;
    struct delivery_attempt *attempt = &delivery->attempt;
    const bool is_of_early = result->attempt == attempt->early_id;
    const uint64_t other_id = is_of_early ? attempt->id : attempt->early_id;
    const bool decides = !is_of_early || result->outcome == SEND_DONE;
    ASSERT(is_of_early || result->attempt == attempt->id);

    map64_remove(&notifier->by_attempt, result->attempt);
    if (other_id)
        delivery->load->open--;
    if (other_id && decides) {
        map64_remove(&notifier->by_attempt, other_id);
        notify_out_add(call->out, NOTIFY_CANCEL)->attempt.id = other_id;
    }
    attempt->early_id = 0;
    gauge_set(&notifier->stats.in_flight, (double)notifier->by_attempt.count);
    return decides;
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
        notify_note_unconfirmed(call, delivery, /*is_refused=*/false);
        log_stall_change(call, delivery, NOTIFY_NOTICE_STALLED);
        if (!notify_attempt_was_early(delivery))
            notify_turn_failed(call, delivery);
        notify_wake_deliveries(call->notifier, delivery->key_hash);
    }

    /* The regular attempt follows an early one. Otherwise a brief hang of the receiver could use up
     * the attempts of all replicas (A4). */
    if (!notify_attempt_was_early(delivery) || delivery->attempt.superseded ||
        delivery->flush->state == FLUSH_ABANDONED)
        return;
    const mono_ms regular_at = mono_add(notify_scheduled_time(delivery), TURN_DELAY_MS_MAX);
    if (mono_before(call->now, regular_at)) {
        timer_arm(timers, &delivery->timer, regular_at);
        return;
    }

    /* If the notification may be out of date, the cancellation leads to a new one. */
    const struct wire_time logged_at = notify_entry_time(call->notifier, delivery->key);
    if (call->notifier->held || delivery->needs_refresh ||
        !nflog_is_same_notification(logged_at, delivery->entry_timestamp))
        notify_out_add(call->out, NOTIFY_CANCEL)->attempt.id = delivery->attempt.id;
    else
        open_attempt(call, delivery, /*early_id=*/delivery->attempt.id);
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
    if (result->is_ambiguous)
        delivery->ambiguous_until = delivery->ambiguous_until.ms == 0
                                        ? mono_add(call->now, ambiguous_pause_ms)
                                        : delivery->flush->deadline;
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
