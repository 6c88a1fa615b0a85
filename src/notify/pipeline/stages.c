/* The stages of a delivery, and the table that orders them. They are short, except for building the
 * notification, which is charged to the budget per alert.
 *
 * Invariants:
 * - T2: An attempt always directly follows a positive decision of "dedup". A delivery that has
 *   waited for anything passes through that stage again. Otherwise it would repeat what a peer has
 *   sent in the meantime.
 * - T3: Only "record" logs a notification, and only after a success. An earlier entry would make
 *   all replicas drop a notification that may never arrive. */
#include "notify/pipeline/notifier_int.h"

#include "base/minmax.h"
#include "silence/ack.h"

/* Number of alerts added to a notification per step, which takes about 0.5 ms. Deduplication runs
 * again between steps. */
static const size_t BUILD_SLICE = 8192;

static void count_once(struct stage_call *call, struct delivery *delivery)
{
    if (!delivery->counted)
        notify_count_notification(call->notifier, delivery);
    delivery->counted = true;
}

const struct nflog_value *notify_data_copy(struct arena *arena, const struct nflog_value *data,
                                           size_t n)
{
    struct nflog_value *v = arena_alloc_array(arena, n, sizeof *v);
    for (size_t i = 0; i < n; i++)
        v[i] = (struct nflog_value){ arena_str(arena, data[i].key), data[i].kind,
                                     arena_str(arena, data[i].s), data[i].i, data[i].d };
    return v;
}

/* Creates the notification of the delivery, without alerts. `entry` supplies the receiver data and
 * may be NULL. */
static void begin_build(struct delivery *delivery, const struct nflog_entry *entry)
{
    struct notify_flush *flush = delivery->flush;
    struct notification *notification = notification_new();
    const size_t count =
        delivery->decision.firing_count +
        (delivery->integration->send_resolved ? delivery->decision.resolved_count : 0);
    ASSERT(count > 0);

    notification->alerts =
        arena_alloc_array(&notification->arena, count, sizeof *notification->alerts);
    notification->receiver = arena_str(&notification->arena, flush->receiver->name);
    notification->group_key = arena_str(&notification->arena, flush->group_key);
    notification->group_labels = labels_copy(&notification->arena, flush->group_labels);
    notification->route_labels = labels_copy(&notification->arena, flush->route_labels);
    notification->external_url = arena_str(&notification->arena, flush->receivers->external_url);
    notification->reason = delivery->decision.reason;
    notification->origin = notification_origin_copy(&notification->arena, flush->origin);
    notification->now = flush->tick;

    /* Services thread or replace messages by the group key, so each announcement has its own. */
    if (flush->origin.is_announcement) {
        notification->group_key = arena_printf(&notification->arena, "announcement/%lld:{}",
                                               (long long)wire_time_to_ms(flush->tick));
    } else if (entry) {
        notification->data = notify_data_copy(&notification->arena, entry->data, entry->data_count);
        notification->data_count = entry->data_count;
    }
    delivery->notification = notification;
    delivery->build_cursor = 0;
}

/* Copies the last acknowledgement of a firing alert to the notification's arena, if it has one. */
static const struct notification_ack *copy_ack(const struct stage_call *call,
                                               struct notification *notification,
                                               const struct alert_slot *slot)
{
    enum { RESPONDER_BYTES_MAX = 128, COMMENT_BYTES_MAX = 512 }; /* More than a message shows. */
    const struct ack_index *acks = silencer_acks(call->notifier->silencer);
    const struct ack *current = ack_index_find_slot(acks, slot, call->wall);
    const struct ack *ack = current ? current : ack_index_find_last(acks, slot, call->wall);
    if (!ack)
        return NULL;

    struct notification_ack *copy = ARENA_NEW(&notification->arena, struct notification_ack);
    copy->responder = arena_str(&notification->arena,
                                str_sub(silence_author(ack->silence), 0, RESPONDER_BYTES_MAX));
    copy->comment =
        arena_str(&notification->arena, str_sub(ack->silence->comment, 0, COMMENT_BYTES_MAX));
    copy->expires_at = ack->expires_at;
    copy->has_ended = !current;
    return copy;
}

/* Only status 413 shows that the size is at fault. Another rejection must last for two flushes, and
 * until then drops only the resolutions that a restarted Alertmanager would not have. */
bool notify_drop_resolutions(struct stage_call *call, struct delivery *delivery,
                             const struct notify_result *result)
{
    enum dropped_resolutions drops = DROPS_NONE;
    if (result->http_status == 413)
        drops = DROPS_ALL;
    else if (result->outcome == SEND_FAIL && result->reason == SEND_REASON_CLIENT)
        drops = delivery->flush->follows_failure ? DROPS_ALL : DROPS_COPIES;
    if (drops <= delivery->drops || !delivery->integration->send_resolved)
        return false;

    const struct decision_input input = notify_delivery_input(call, delivery, nflog_query);
    delivery->drops = drops;
    for (size_t i = 0; i < input.alerts_count; i++) {
        if (delivery->decision.states[i] == ALERT_RESOLVED &&
            decision_mention(&input, &delivery->decision, i, drops) == MENTION_NONE) {
            notification_release(delivery->notification);
            delivery->notification = NULL;
            return true;
        }
    }
    return false;
}

/* Adds up to BUILD_SLICE alerts to the notification, which is not shared yet. Returns true when it
 * is complete. */
static bool build_notification(struct stage_call *call, struct delivery *delivery,
                               const struct decision_input *input)
{
    struct notify_flush *flush = delivery->flush;
    struct notification *notification = delivery->notification;
    ASSERT(delivery->build_cursor == flush->alerts_count ||
           !refcount_is_shared(&notification->refs));
    struct notification_alert *alerts = discard_const(notification->alerts);

    size_t end = flush->alerts_count - delivery->build_cursor < BUILD_SLICE
                     ? flush->alerts_count
                     : delivery->build_cursor + BUILD_SLICE;
    notify_spend(call, (end - delivery->build_cursor) / CHEAP_ITEMS_PER_ALERT);
    for (; delivery->build_cursor < end; delivery->build_cursor++) {
        const struct notify_alert *alert = &flush->alerts[delivery->build_cursor];
        const bool resolved = delivery->decision.states[delivery->build_cursor] == ALERT_RESOLVED;
        const enum mention mention =
            decision_mention(input, &delivery->decision, delivery->build_cursor, delivery->drops);
        if (mention == MENTION_NONE)
            continue;

        alerts[notification->alerts_count++] = (struct notification_alert){
            .alert = alert_retain(resolved ? alert->end.value : alert->slot->value),
            .ends_at = resolved ? alert->end.at : alert->slot->ends_at,
            .ack = resolved ? NULL : copy_ack(call, notification, alert->slot),
            .no_data_since = resolved ? alert->end.no_data_since : 0,
            .resolved = resolved,
            .is_change = mention == MENTION_CHANGE,
        };
    }
    return end == flush->alerts_count;
}

/* Ends a delivery that has no news for its log entry. If that email has skipped recipients, they
 * are owed the alerts that still fire and are not muted. */
static enum stage_result end_without_news(struct stage_call *call, struct delivery *delivery,
                                          const struct decision_input *input)
{
    if (input->entry.reached.n == 0 || delivery->decision.firing_count == 0)
        return STAGE_END;

    notification_release(delivery->notification);
    delivery->decision.reason = NOTIFY_REASON_FIRST;
    begin_build(delivery, /*entry=*/NULL);
    while (!build_notification(call, delivery, input))
        continue;
    notify_owed_mail_renew(call, delivery);
    return STAGE_END;
}

/* Waits for this replica's turn, which includes the backoff and any pause. A delivery that has
 * nothing to send ends here without waiting. */
static enum stage_result stage_wait(struct stage_call *call, struct delivery *delivery)
{
    if (delivery->flush->origin.is_announcement && delivery->integration->type->opens_incidents)
        return STAGE_END;

    const mono_ms attempt_at = notify_turn_time(call, delivery);
    if (!mono_before(call->now, attempt_at))
        return STAGE_PASS;

    if (delivery->needs_dedup) {
        delivery->needs_dedup = false;
        const struct decision_input input = notify_decide(call, delivery);
        if (delivery->decision.reason == NOTIFY_REASON_NONE)
            return end_without_news(call, delivery, &input);
    }

    timer_arm(&call->notifier->delivery_timers, &delivery->timer,
              mono_min(attempt_at, delivery->flush->deadline));
    return STAGE_WAIT;
}

/* Ends the delivery if no notification is needed, and otherwise builds the notification. */
static enum stage_result stage_dedup(struct stage_call *call, struct delivery *delivery)
{
    const struct decision_input input = notify_decide(call, delivery);
    const enum notify_reason reason = delivery->decision.reason;
    if (reason == NOTIFY_REASON_NONE)
        return end_without_news(call, delivery, &input);

    if (!delivery->decision.is_additional)
        notify_report_progress(delivery->flush, NOTIFY_PROGRESS_TURN);
    count_once(call, delivery);
    if (delivery->notification &&
        (reason != delivery->notification->reason ||
         !nflog_is_same_notification(input.entry.timestamp, delivery->entry_timestamp))) {
        notification_release(delivery->notification);
        delivery->notification = NULL;
    }
    delivery->entry_timestamp = input.entry.timestamp;

    if (!delivery->integration->send_resolved && delivery->decision.firing_count == 0)
        return STAGE_PASS;

    /* A first notification does not inherit receiver data, such as the ID of a Slack message.
     * Otherwise it could edit the message of the previous incident. */
    if (!delivery->notification)
        begin_build(delivery, reason == NOTIFY_REASON_FIRST ? NULL : &input.entry);

    /* After STAGE_MORE, the decision is repeated before building continues. */
    return build_notification(call, delivery, &input) ? STAGE_PASS : STAGE_MORE;
}

/* Emits an attempt, provided that this replica may still send. */
static enum stage_result stage_send(struct stage_call *call, struct delivery *delivery)
{
    const struct notifier *notifier = call->notifier;
    const struct notify_flush *flush = delivery->flush;
    if (!delivery->notification)
        return STAGE_PASS; /* There is nothing to send, but the log is still updated. */

    /* Building takes time, so a peer may have begun an attempt since the wait stage. */
    if (mono_before(call->now, notify_turn_time(call, delivery))) {
        notify_delivery_set_state(delivery, DELIVERY_WAITING);
        return STAGE_MORE;
    }

    ASSERT(flush->state == FLUSH_DELIVERING); /* E4 */
    ASSERT(delivery->decision.reason != NOTIFY_REASON_NONE &&
           delivery->build_cursor == flush->alerts_count); /* T2 */
    ASSERT(!notifier->held);
    notify_attempt_start(call, delivery);
    return STAGE_WAIT; /* notifier_result() resumes the delivery. */
}

/* Returns how many of the delivery's firing alerts max_alerts has left in its notification. */
static size_t count_sent_firing(const struct delivery *delivery)
{
    const struct notification *notification = delivery->notification;
    const uint64_t alerts_max = delivery->integration->alerts_max;
    if (!notification || alerts_max == 0 || notification->alerts_count <= alerts_max)
        return delivery->decision.firing_count;

    size_t count = 0;
    for (size_t i = 0; i < alerts_max; i++)
        if (!notification->alerts[i].resolved)
            count++;
    return count;
}

/* Logs a successful delivery and publishes the record. */
static enum stage_result stage_record(struct stage_call *call, struct delivery *delivery)
{
    struct notify_flush *flush = delivery->flush;
    ASSERT(delivery->counted); /* T3 */

    /* A response that is read after a pause is old, so it is logged with the time of the attempt
     * and a newer entry that a peer has logged since then wins. The exception is a request that had
     * stalled before the pause: the kernel kept sending it, so it may have arrived last. */
    bool is_late_result = call->notifier->held && !delivery->attempt.stalled;
    struct wire_time sent_at = is_late_result ? delivery->attempt.started_wall : call->wall;
    const struct decision_input input = notify_delivery_input(call, delivery, nflog_read);
    const bool is_crossed =
        nflog_entry_has_notification(&input.entry) &&
        !nflog_is_same_notification(input.entry.timestamp, delivery->entry_timestamp);
    struct nflog_entry entry = decision_after_success(&call->notifier->scratch, &input,
                                                      delivery->decision.states, is_crossed);
    entry.timestamp = sent_at;
    entry.data = delivery->data;
    entry.data_count = delivery->data_count;
    entry.reached = delivery->reached;

    const struct notify_observer *observer = &call->notifier->options.observer;
    if (observer->sent)
        observer->sent(observer->arg, &entry, count_sent_firing(delivery));
    if (is_late_result && is_crossed && wire_time_cmp(input.entry.timestamp, sent_at) > 0)
        return STAGE_END;

    if (entry.firing_count > 0 || open_alerts_has_unlisted(&entry))
        entry.expires_at = wire_time_add_ms(sent_at, notify_entry_min_life_ms(flush));

    buf_reset(&call->notifier->text);
    nflog_log(call->notifier->log, sent_at, &entry, flush->repeat_interval_ms,
              &call->notifier->text);
    notify_publish_record(call);
    if (delivery->reached.n > 0)
        notify_owed_mail_renew(call, delivery);
    return STAGE_END;
}

/* ---- Stage table ---- */

const struct delivery_stage notify_delivery_stages[DELIVERY_STATES] = {
    [DELIVERY_WAITING] = { stage_wait, .next = DELIVERY_DEDUPLICATING },
    [DELIVERY_DEDUPLICATING] = { stage_dedup, .next = DELIVERY_READY },
    [DELIVERY_READY] = { stage_send, .next = DELIVERY_RECORDING },
    [DELIVERY_RECORDING] = { stage_record, .next = DELIVERY_SUCCEEDED },
};
