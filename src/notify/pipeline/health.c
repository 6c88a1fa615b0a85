/* Detects that this replica cannot send to an integration although a peer can.
 *
 * Alertmanager keeps retrying after a peer has delivered. It then either sends a duplicate, or
 * counts a failed notification when the flush times out. tocsin stops at the peer's log entry, so
 * it has to infer which of the two would have happened. It takes the fault for its own if two of
 * its attempts in a row have failed, and a peer has delivered without reporting a failure.
 *
 *          a peer delivers instead             that flush would time out
 *    OK ----------------------------> SUSPECT ---------------------------> FAILING
 *
 * A successful attempt of this replica leads back to OK from either state. FAILING also
 * expires, because a replica that is not the first may make no further attempt after a repair.
 *
 * As in Alertmanager, a permanent error is counted at once, and any other when SUSPECT times out.
 * A rate limit is counted too, but then leads to OK: it shows that the receiver can be reached.
 *
 * The state feeds metrics and warnings. It never delays or prevents an attempt. */
#include "alert/builtin.h"
#include "notify/pipeline/notifier_int.h"

enum {
    REPEATED_FAILURES = 2,

    /* This is the range over which Alertmanager's alerting rules look for failures. */
    FAILING_MS = 15 * 60 * 1000,
};

static void count_failures(struct notifier *notifier, const struct integration_health *health,
                           uint64_t count)
{
    notify_count_failures(notifier, str_c(health->integration), buf_view(&health->receiver),
                          health->reason, count);
}

/* Makes every change of state. The new state lasts until `until`, which HEALTH_OK ignores. */
static void set_state(struct notifier *notifier, struct integration_health *health,
                      enum health_state state, mono_ms until)
{
    const bool was_failing = health->state == HEALTH_FAILING;
    const bool is_failing = state == HEALTH_FAILING;
    const struct str receiver = buf_view(&health->receiver);

    health->state = state;
    if (state == HEALTH_OK)
        timer_disarm(&notifier->health_timers, &health->timer);
    else
        timer_arm(&notifier->health_timers, &health->timer, until);

    if (state != HEALTH_SUSPECT)
        health->uncounted = 0;

    const struct notify_observer *observer = &notifier->options.observer;
    if (is_failing != was_failing && observer->health_changed)
        observer->health_changed(observer->arg, receiver, is_failing);
}

/* Notes that a peer has sent what this replica could not. `deadline` is that of the flush. */
static void note_takeover(struct notifier *notifier, struct integration_health *health,
                          mono_ms deadline)
{
    if (health->state == HEALTH_OK)
        set_state(notifier, health, HEALTH_SUSPECT, deadline);
    else if (health->state == HEALTH_FAILING)
        set_state(notifier, health, HEALTH_FAILING, mono_add(health->failed_at, FAILING_MS));
}

static void forget_rejection(struct notifier *notifier, struct integration_health *health)
{
    if (map64_get(&notifier->rejections, health->rejected_key) == health)
        map64_remove(&notifier->rejections, health->rejected_key);
}

/* The failure of such a flush is disregarded, or the alert about this fault would keep itself
 * firing. */
static bool has_only_builtin_alerts(const struct notify_flush *flush)
{
    for (size_t i = 0; i < flush->alerts_count; i++) {
        const struct str name = alert_label_value(flush->alerts[i].slot->value, STR("alertname"));
        if (!flush->alerts[i].muted && !builtin_alert_has_name(name))
            return false;
    }
    return true;
}

void notify_health_attempt_ended(struct stage_call *call, const struct delivery *delivery,
                                 const struct notify_result *result)
{
    struct integration_health *health = &delivery->load->health;
    if (result->outcome == SEND_DONE) {
        health->succeeded_at = call->now;
        health->failures_in_a_row = 0;
        forget_rejection(call->notifier, health);
        set_state(call->notifier, health, HEALTH_OK, MONO_NEVER);
        return;
    }

    const bool was_cancelled = result->reason == SEND_REASON_CANCELED;
    if (was_cancelled && !delivery->attempt.stalled)
        return;

    /* No second attempt can confirm these failures before a peer's turn. */
    const bool is_conclusive = delivery->attempt.stalled || result->retry_after_ms > 0;
    health->failures_in_a_row += is_conclusive ? REPEATED_FAILURES : 1;
    health->failed_at = call->now;
    const bool has_timed_out = was_cancelled || !mono_before(call->now, delivery->flush->deadline);
    health->reason = has_timed_out ? SEND_REASON_DEADLINE : result->reason;
    health->integration = delivery->integration->name;
    buf_reset(&health->receiver);
    buf_str(&health->receiver, delivery->flush->receiver->name);
}

void notify_health_delivery_ended(struct stage_call *call, const struct delivery *delivery)
{
    struct integration_health *health = &delivery->load->health;
    if (!delivery->turn.has_failed || !delivery->turn.has_peer_entry ||
        has_only_builtin_alerts(delivery->flush))
        return;

    /* If the peers have failed too, the receiver was down and has recovered. */
    const int64_t waited_ms = call->now.ms - delivery->flush->wait_from.ms;
    if (notify_turn_all_peers_failed(call->notifier, delivery->turn.failed_before_entry,
                                     waited_ms)) {
        health->failures_in_a_row = 0;
        return;
    }

    /* An overloaded receiver fails some of the requests of every replica. */
    const bool is_persistent = health->failures_in_a_row >= REPEATED_FAILURES &&
                               !mono_before(delivery->flush->wait_from, health->succeeded_at);
    if (!is_persistent && !delivery->attempt.rejected)
        return;

    if (delivery->attempt.rejected || health->state == HEALTH_FAILING)
        count_failures(call->notifier, health, 1);
    else
        health->uncounted++;
    note_takeover(call->notifier, health, delivery->flush->deadline);
}

void notify_health_rejected(struct notifier *notifier, const struct delivery *delivery)
{
    struct integration_health *health = &delivery->load->health;
    if (has_only_builtin_alerts(delivery->flush))
        return;

    forget_rejection(notifier, health);
    health->rejected_key = delivery->key_hash;
    health->rejected_deadline = delivery->flush->deadline;
    health->rejected_peers = delivery->turn.failed_peers;
    map64_put(&notifier->rejections, health->rejected_key, health);
}

void notify_health_peer_failed(struct notifier *notifier, uint64_t key_hash, size_t position)
{
    struct integration_health *health = map64_get(&notifier->rejections, key_hash);
    if (health)
        health->rejected_peers |= 1u << position;
}

void notify_health_entry_merged(struct notifier *notifier, uint64_t key_hash)
{
    struct integration_health *health = map64_remove(&notifier->rejections, key_hash);
    if (!health)
        return;

    if (notify_turn_all_peers_failed(notifier, health->rejected_peers, /*waited_ms=*/INT64_MAX))
        health->failures_in_a_row = 0;
    else
        note_takeover(notifier, health, health->rejected_deadline);
}

void notify_health_step(struct stage_call *call)
{
    struct timer_entry *timer;
    while ((timer = timer_pop(&call->notifier->health_timers, call->now)) != NULL) {
        struct integration_health *health = container_of(timer, struct integration_health, timer);
        if (health->uncounted > 0)
            count_failures(call->notifier, health, health->uncounted);
        if (health->state == HEALTH_SUSPECT && health->reason != SEND_REASON_RATE_LIMITED) {
            set_state(call->notifier, health, HEALTH_FAILING, mono_add(call->now, FAILING_MS));
        } else {
            health->failures_in_a_row = 0;
            set_state(call->notifier, health, HEALTH_OK, MONO_NEVER);
        }
    }
}

void notify_health_deinit(struct notifier *notifier, struct integration_health *health)
{
    ASSERT(!timer_is_armed(&health->timer));
    forget_rejection(notifier, health);
    buf_deinit(&health->receiver);
}
