/* Decides what happens when a mail server refuses some recipients of an email.
 *
 * A refusal is a 5xx reply that does not say that the address does not exist, such as "relay access
 * denied". It may apply to only one replica, or end soon. It may also last, and must then not block
 * the other recipients. A delivery therefore has up to three phases:
 *
 * 1. A refusal fails the attempt, as in Alertmanager, so that retries and peers get their turn.
 * 2. From delivery.skips_refused_from on, an attempt skips the refused recipients. Its success is
 *    logged like any other, which ends the deliveries of the peers.
 * 3. A follow-up retries the remaining recipients until the deadline of the flush.
 *
 * A follow-up is independent of its flush. It delays no timer, starts no fallback, and continues
 * after a reload. It writes no log entry and is not stored, so a restart ends it. So does a newer
 * log entry, because the recipients must not get an old email after a newer one. */
#include "notify/pipeline/notifier_int.h"

#include "base/mem.h"

#include <math.h>

enum {
    /* With the default peer timeout, the third Alertmanager sends after 30 seconds. */
    REFUSAL_WAIT_MS = 31000,

    /* The last attempt of a follow-up should end this long before the deadline. */
    DEADLINE_MARGIN_MS = 1000,
};

void notify_refusal_schedule(struct stage_call *call, struct delivery *delivery,
                             const struct notify_result *result)
{
    const mono_ms started_at = delivery->attempt.started_at;
    if (result->has_refusal && !mono_before(delivery->skips_refused_from, MONO_NEVER)) {
        const mono_ms latest =
            mono_add(delivery->flush->deadline, -(TURN_DELAY_MS_MAX + DEADLINE_MARGIN_MS));
        const mono_ms wait_end = mono_min(mono_add(started_at, REFUSAL_WAIT_MS), latest);

        /* Some servers delay each refusal by seconds. Leave time for an attempt that is still open,
         * and for the one that skips. */
        const int64_t duration_ms = call->now.ms - started_at.ms;
        delivery->skips_refused_from = mono_max(mono_add(wait_end, -2 * duration_ms), call->now);
    }
    if (mono_before(started_at, delivery->skips_refused_from))
        delivery->retry_at = mono_min(delivery->retry_at, delivery->skips_refused_from);
}

/* ---- Follow-ups ---- */

/* The retries for the recipients that one email has not reached. */
struct follow_up {
    struct timer_entry timer;      /* It is armed unless an attempt is open. */
    struct notify_attempt attempt; /* The last one. The follow-up owns its references. */
    uint32_t backoffs;
    struct buf key;               /* Of the log entry. */
    struct wire_time obsolete_at; /* An entry from this time on belongs to a later notification. */
    struct buf last_error;
};

static void follow_up_free(struct notifier *notifier, struct follow_up *follow_up)
{
    timer_disarm(&notifier->follow_up_timers, &follow_up->timer);
    notification_release(follow_up->attempt.notification);
    notify_receivers_release(follow_up->attempt.receivers);
    buf_deinit(&follow_up->key);
    buf_deinit(&follow_up->last_error);
    mem_free(follow_up);
}

static void follow_up_end(struct notifier *notifier, struct follow_up *follow_up)
{
    map64_remove(&notifier->follow_ups, follow_up->attempt.id);
    follow_up_free(notifier, follow_up);
}

/* Notes a result that leaves some recipients without the email, and sets the time of the next
 * attempt. The last one is made shortly before the deadline, however long the backoff is. */
static void schedule_attempt(struct stage_call *call, struct follow_up *follow_up,
                             const struct notify_result *result)
{
    if (result->outcome == SEND_DONE) {
        /* Only this thread allocates in the arena, and nothing that others read changes. */
        struct arena *arena = &follow_up->attempt.notification->arena;
        follow_up->attempt.recipients.settled = arena_str(arena, result->settled_recipients);
        follow_up->backoffs = 0;
    }
    buf_reset(&follow_up->last_error);
    buf_str(&follow_up->last_error, result->error);

    const mono_ms deadline = follow_up->attempt.deadline;
    const int64_t duration_ms = (int64_t)(fmin(fmax(result->seconds, 0), 60) * 1000);
    const mono_ms last_at = mono_add(deadline, -(duration_ms + DEADLINE_MARGIN_MS));
    const mono_ms backoff_end =
        mono_add(call->now, notify_backoff_ms(call->notifier, follow_up->backoffs++));
    timer_arm(&call->notifier->follow_up_timers, &follow_up->timer,
              mono_before(call->now, last_at) ? mono_min(backoff_end, last_at) : deadline);
}

void notify_follow_up_start(struct stage_call *call, const struct delivery *delivery,
                            const struct notify_result *result)
{
    const struct notify_flush *flush = delivery->flush;
    struct follow_up *follow_up = MEM_NEW(struct follow_up);
    follow_up->attempt = (struct notify_attempt){
        .id = delivery->attempt.id,
        .notification = notification_retain(delivery->notification),
        .receivers = notify_receivers_retain(flush->receivers),
        .receiver = flush->receiver,
        .integration = delivery->integration,
        .deadline = flush->deadline,
        .number = delivery->attempt.number,
        .recipients.skips_refused = true,
    };
    buf_str(&follow_up->key, delivery->key);

    /* The delivery is about to log its entry, which is dated now or just after the previous one.
     * Extending an entry adds only a nanosecond. */
    const struct wire_time previous = notify_entry_time(call->notifier, delivery->key);
    const bool is_ahead = wire_time_cmp(previous, call->wall) > 0;
    follow_up->obsolete_at = wire_time_add_ms(is_ahead ? previous : call->wall, 1);

    map64_put(&call->notifier->follow_ups, follow_up->attempt.id, follow_up);
    schedule_attempt(call, follow_up, result);
}

/* Appends a notice about the follow-up. notice.err must be in the arena of the effects. */
static void add_notice(struct notify_out *out, const struct follow_up *follow_up,
                       struct notify_notice notice)
{
    const struct notify_attempt *attempt = &follow_up->attempt;
    notice.group_key = arena_str(&out->arena, attempt->notification->group_key);
    notice.receiver = arena_str(&out->arena, attempt->receiver->name);
    notice.integration = arena_printf(&out->arena, "%s[%u]", attempt->integration->name,
                                      (unsigned)attempt->integration->idx);
    notice.alerts = attempt->notification->alerts_count;
    notice.attempts = attempt->number;
    notify_list_alerts(&notice, &out->arena, attempt->notification, /*alerts_max=*/0);
    notify_out_add(out, NOTIFY_NOTICE)->notice = notice;
}

/* Ends a follow-up that has not reached all recipients. The notification has been counted as failed
 * already, and the history names the recipients, so this is only logged. */
static void give_up(struct stage_call *call, struct follow_up *follow_up)
{
    const struct notify_attempt *attempt = &follow_up->attempt;
    const struct str error = arena_printf(
        &call->out->arena, "%.*s/%s[%u]: gave up on the refused recipients after %u attempts: %.*s",
        STR_ARG(attempt->receiver->name), attempt->integration->name,
        (unsigned)attempt->integration->idx, (unsigned)attempt->number,
        STR_ARG(buf_view(&follow_up->last_error)));
    add_notice(call->out, follow_up,
               (struct notify_notice){ .kind = NOTIFY_NOTICE_FLUSH_FAILED, .err = error });
    follow_up_end(call->notifier, follow_up);
}

/* Reports an email that has reached further recipients to the history and the Status page. */
static void report_success(struct stage_call *call, const struct follow_up *follow_up,
                           const struct notify_result *result)
{
    const struct notify_attempt *attempt = &follow_up->attempt;
    const struct str warning =
        arena_printf(&call->out->arena, "late to recipients that had been refused%s%.*s",
                     result->error.n > 0 ? ", " : "", STR_ARG(result->error));
    add_notice(call->out, follow_up,
               (struct notify_notice){
                   .kind = NOTIFY_NOTICE_RECOVERED, .seconds = result->seconds, .err = warning });

    const struct notify_observer *observer = &call->notifier->options.observer;
    const struct nflog_receiver receiver = { attempt->receiver->name,
                                             str_c(attempt->integration->name),
                                             attempt->integration->idx };
    if (observer->warned)
        observer->warned(observer->arg, attempt->notification->group_key, &receiver, warning);
}

void notify_follow_up_result(struct stage_call *call, const struct notify_result *result)
{
    struct follow_up *follow_up = map64_get(&call->notifier->follow_ups, result->attempt);
    if (!follow_up || timer_is_armed(&follow_up->timer))
        return;

    const bool is_sent = result->outcome == SEND_DONE;
    notify_count_attempt(call->notifier, str_c(follow_up->attempt.integration->name),
                         follow_up->attempt.receiver->name, result, /*is_failure=*/!is_sent);
    if (is_sent)
        report_success(call, follow_up, result);
    if (is_sent && !result->has_refusal) {
        follow_up_end(call->notifier, follow_up);
        return;
    }

    schedule_attempt(call, follow_up, result);
    if (result->outcome == SEND_FAIL)
        give_up(call, follow_up);
}

static void start_attempt(struct stage_call *call, struct follow_up *follow_up)
{
    struct notifier *notifier = call->notifier;
    struct notify_attempt *attempt = &follow_up->attempt;
    map64_remove(&notifier->follow_ups, attempt->id);
    attempt->id = ++notifier->last_attempt;
    attempt->number++;
    map64_put(&notifier->follow_ups, attempt->id, follow_up);

    notification_retain(attempt->notification);
    notify_receivers_retain(attempt->receivers);
    notify_out_add(call->out, NOTIFY_ATTEMPT)->attempt = *attempt;
}

void notify_follow_ups_step(struct stage_call *call)
{
    struct notifier *notifier = call->notifier;
    struct timer_entry *timer;
    while ((timer = timer_pop(&notifier->follow_up_timers, call->now)) != NULL) {
        struct follow_up *follow_up = container_of(timer, struct follow_up, timer);
        const struct wire_time logged = notify_entry_time(notifier, buf_view(&follow_up->key));
        if (wire_time_cmp(logged, follow_up->obsolete_at) >= 0)
            follow_up_end(notifier, follow_up);
        else if (!mono_before(call->now, follow_up->attempt.deadline))
            give_up(call, follow_up);
        else if (notifier->held)
            timer_arm(&notifier->follow_up_timers, timer, mono_add(call->now, DEADLINE_MARGIN_MS));
        else
            start_attempt(call, follow_up);
    }
}

/* Points an attempt at its integration in another configuration. Returns false and changes nothing
 * if that has none. */
static bool move_attempt(struct notify_attempt *attempt, struct notify_receivers *receivers)
{
    for (size_t i = 0; i < receivers->n; i++) {
        const struct notify_receiver *receiver = &receivers->v[i];
        if (!str_eq(receiver->name, attempt->receiver->name))
            continue;
        for (size_t k = 0; k < receiver->n; k++) {
            const struct notify_integration *integration = &receiver->v[k];
            if (integration->type != attempt->integration->type ||
                integration->idx != attempt->integration->idx)
                continue;
            notify_receivers_retain(receivers);
            notify_receivers_release(attempt->receivers);
            attempt->receivers = receivers;
            attempt->receiver = receiver;
            attempt->integration = integration;
            return true;
        }
    }
    return false;
}

void notify_follow_ups_configure(struct notifier *notifier, struct notify_receivers *receivers)
{
    struct follow_up *follow_up;
    for (size_t cursor = 0; (follow_up = map64_next(&notifier->follow_ups, &cursor)) != NULL;) {
        if (!move_attempt(&follow_up->attempt, receivers))
            follow_up->obsolete_at = WIRE_TIME_ZERO;

        /* The reload may have repaired the cause, so the next attempt is made at once. */
        if (timer_is_armed(&follow_up->timer))
            timer_arm(&notifier->follow_up_timers, &follow_up->timer, (mono_ms){ 0 });
    }
}

void notify_follow_ups_stop(struct notifier *notifier, struct notify_out *out)
{
    struct follow_up *follow_up;
    for (size_t cursor = 0; (follow_up = map64_next(&notifier->follow_ups, &cursor)) != NULL;) {
        if (out && !timer_is_armed(&follow_up->timer))
            notify_out_add(out, NOTIFY_CANCEL)->attempt.id = follow_up->attempt.id;
        follow_up_free(notifier, follow_up);
    }
    map64_deinit(&notifier->follow_ups);
}
