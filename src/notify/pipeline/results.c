/* Handles the result of an attempt: it records a success, and after a failure it schedules the
 * retry or ends the delivery. */
#include "notify/pipeline/notifier_int.h"

#include "base/backoff.h"
#include "base/mem.h"
#include "base/minmax.h"

static const struct backoff RETRY_BACKOFF = {
    .first_ms = 500, .max_ms = 60000, .factor = 1.5, .jitter = 0.5
};

int64_t notify_backoff_ms(struct notifier *notifier, uint32_t backoffs)
{
    return backoff_delay_ms(&RETRY_BACKOFF, backoffs, notifier->rng);
}

static void observe_failure(const struct delivery *delivery, const struct notify_result *result)
{
    const struct notify_flush *flush = delivery->flush;
    const struct notify_observer *observer = &flush->notifier->options.observer;
    const struct notify_failed_attempt attempt = {
        .group_key = flush->group_key,
        .error = result->error,
        .receiver = { flush->receiver->name, str_c(delivery->integration->name),
                      delivery->integration->idx },
        .alerts = flush->alerts,
        .states = delivery->decision.states,
        .alerts_count = flush->alerts_count,
        .flush_timeout_ms = flush->timeout_ms,
        .started_at = wire_time_to_ms(delivery->attempt.started_wall),
        .is_unanswered = result->is_unanswered,
        .cause = result->cause,
        .http_status = result->http_status,
        .was_cancelled = result->reason == SEND_REASON_CANCELED,
    };
    if (observer->failed && (attempt.is_unanswered || !attempt.was_cancelled))
        observer->failed(observer->arg, &attempt);
}

static void observe_warning(const struct delivery *delivery, struct str warning)
{
    const struct notify_flush *flush = delivery->flush;
    const struct notify_observer *observer = &flush->notifier->options.observer;
    const struct nflog_receiver receiver = { flush->receiver->name,
                                             str_c(delivery->integration->name),
                                             delivery->integration->idx };
    if (observer->warned && warning.n > 0)
        observer->warned(observer->arg, flush->group_key, &receiver, warning);
}

/* Returns by how much taking turns has delayed the last attempt. */
static int64_t turn_delay_ms(const struct delivery *delivery)
{
    const mono_ms due = mono_max(delivery->retry_at, notify_scheduled_time(delivery));
    return min_i64(max_i64(delivery->attempt.started_at.ms - due.ms, 0), TURN_DELAY_MS_MAX);
}

/* Returns true if the receiver took so long to report an error that the attempt of a peer would
 * probably still be open at the deadline of this replica's retry. */
static bool is_too_slow_for_handover(const struct stage_call *call, const struct delivery *delivery,
                                     const struct notify_result *result)
{
    const int64_t duration_ms = call->now.ms - delivery->attempt.started_at.ms;
    return result->outcome == SEND_RETRY && result->reason == SEND_REASON_SERVER &&
           turn_delay_ms(delivery) + duration_ms > TURN_DELAY_MS_MAX;
}

/* Returns true if the attempt is repeated at once, before a peer takes over. After a single error,
 * this replica could not tell whether it is able to send (health.c). */
static bool needs_confirmation(const struct stage_call *call, const struct delivery *delivery,
                               const struct notify_result *result)
{
    const struct notifier *notifier = call->notifier;
    if (result->outcome != SEND_RETRY || result->reason == SEND_REASON_RATE_LIMITED)
        return false;
    if (delivery->attempt.number > 1 || delivery->load->health.failures_in_a_row != 1)
        return false;
    if (notify_attempt_was_early(delivery) || delivery->turn.busy_peers)
        return false;

    const int64_t duration_ms = call->now.ms - delivery->attempt.started_at.ms;
    return duration_ms < notifier->options.failover_timeout_ms &&
           notify_turn_has_ready_peer(&notifier->order);
}

/* Sets the time of the attempt after a failed one. Attempts before the scheduled time are
 * additional: they neither postpone the scheduled attempt nor lengthen the backoff after it. */
static void schedule_retry(struct stage_call *call, struct delivery *delivery,
                           enum send_outcome outcome)
{
    const mono_ms scheduled = notify_scheduled_time(delivery);
    const int64_t backoff_ms = notify_backoff_ms(call->notifier, delivery->backoffs++);
    const mono_ms backoff_end = mono_add(call->now, backoff_ms);

    /* While attempts are slow, the waits for those of peers must not add up, so the retry keeps
     * Alertmanager's schedule. Quick attempts only wait for their time slots, and making up for
     * that would push them out of the slots. */
    const int64_t duration_ms = call->now.ms - delivery->attempt.started_at.ms;
    const bool is_slow =
        delivery->turn.busy_peers || duration_ms >= call->notifier->options.failover_timeout_ms;
    delivery->retry_at = mono_add(backoff_end, is_slow ? -turn_delay_ms(delivery) : 0);
    if (notify_attempt_was_early(delivery) &&
        (outcome == SEND_FAIL || mono_before(scheduled, delivery->retry_at))) {
        delivery->retry_at = scheduled;
        delivery->backoffs = 0;
    }
}

static struct str logged_error(const struct notify_result *result)
{
    return result->logged_error.n > 0 ? result->logged_error : result->error;
}

/* Records why a delivery has to try again, and reports that unless the error is unchanged. */
static void set_error(struct stage_call *call, struct delivery *delivery,
                      const struct notify_result *result, const char *remark)
{
    struct arena *arena = &call->out->arena;
    const struct str error =
        arena_printf(arena, "%.*s%s", STR_ARG(str_trim(logged_error(result))), remark);
    if (!delivery->last_error.n || !str_eq(buf_view(&delivery->last_error), error)) {
        const long long pause_s = (delivery->load->paused_until.ms - call->now.ms + 999) / 1000;
        const char *pause = "";
        if (result->reason == SEND_REASON_RATE_LIMITED && pause_s > 0)
            pause = arena_printf(arena, "; retries are paused for %llds", pause_s).p;
        notify_notice(call->out, NOTIFY_NOTICE_RETRY, delivery->flush, delivery,
                      arena_printf(arena, "%.*s%s%s", STR_ARG(result->error), remark, pause));
        call->out->v[call->out->n - 1].notice.logged_err =
            arena_printf(arena, "%.*s%s", STR_ARG(error), pause);
    } else {
        delivery->repeated_errors++;
    }

    buf_reset(&delivery->last_error);
    buf_str(&delivery->last_error, error);
    delivery->error_reason = result->reason;
}

static void fail_permanently(struct stage_call *call, struct delivery *delivery,
                             const struct notify_result *result)
{
    notify_flush_error(
        delivery->flush,
        "%.*s/%s[%u]: notify retry canceled due to unrecoverable error after %u attempts: %.*s",
        STR_ARG(delivery->flush->receiver->name), delivery->integration->name,
        (unsigned)delivery->integration->idx, (unsigned)delivery->attempt.number,
        STR_ARG(logged_error(result)));
    notify_notice(call->out, NOTIFY_NOTICE_DELIVERY_FAILED, delivery->flush, delivery,
                  result->error);
    notify_count_failed(call->notifier, delivery, result->reason);
    notify_health_rejected(call->notifier, delivery);
    if (delivery->decision.reason == NOTIFY_REASON_FIRST ||
        delivery->decision.reason == NOTIFY_REASON_NEW_ALERTS)
        delivery->flush->page_was_rejected = true;
    notify_delivery_finish(call, delivery, DELIVERY_FAILED);
}

/* Returns the cause of a failed attempt for struct notification_failure. */
static const char *failure_cause(const struct notify_result *result)
{
    static const char *const causes[SEND_REASONS] = {
        [SEND_REASON_CLIENT] = "request rejected",
        [SEND_REASON_SERVER] = "server error",
        [SEND_REASON_DEADLINE] = "timeout",
        [SEND_REASON_AUTH] = "access denied",
        [SEND_REASON_RATE_LIMITED] = "rate limited",
        [SEND_REASON_TEMPLATE] = "template error",
        [SEND_REASON_FILE_READ] = "unreadable secret file",
        [SEND_REASON_CONFIG] = "configuration error",
    };
    if (causes[result->reason])
        return causes[result->reason];
    return result->outcome == SEND_FAIL ? "permanent error" : "connection or protocol error";
}

/* Retries or ends a delivery whose attempt has not succeeded. */
static void handle_failure(struct stage_call *call, struct delivery *delivery,
                           const struct notify_result *result)
{
    const struct notify_flush *flush = delivery->flush;
    const bool is_permanent = result->outcome == SEND_FAIL;
    const bool repeats_at_once = needs_confirmation(call, delivery, result);
    if (result->reason != SEND_REASON_CANCELED) {
        delivery->flush->failure =
            (struct notification_failure){ delivery->integration->name, failure_cause(result) };
        notify_report_progress(flush, NOTIFY_PROGRESS_FAILED);
    }
    observe_failure(delivery, result);
    notify_note_unconfirmed(call, delivery, is_permanent && !result->is_unanswered);

    /* Telegram is retried after it has denied access, but its fallback must not wait for that. */
    if ((is_permanent || result->reason == SEND_REASON_AUTH) && !delivery->decision.is_additional)
        notify_report_progress(flush, NOTIFY_PROGRESS_REJECTED);

    /* Reporting the failure lets a peer take over. A rate limit or a very slow failure is only
     * noted locally, and a regular attempt was reported when it stalled. */
    const bool is_reported = delivery->attempt.stalled && !notify_attempt_was_early(delivery);
    if (result->reason == SEND_REASON_RATE_LIMITED ||
        is_too_slow_for_handover(call, delivery, result))
        delivery->turn.has_failed = true;
    else if (!is_reported && !repeats_at_once)
        notify_turn_failed(call, delivery);

    /* An attempt before the end of the peer wait is additional, so even after a permanent error the
     * regular one is still made. */
    if (is_permanent && (flush->state == FLUSH_ABANDONED || !notify_attempt_was_early(delivery))) {
        fail_permanently(call, delivery, result);
        return;
    }
    if (flush->state == FLUSH_ABANDONED || !mono_before(call->now, flush->deadline)) {
        notify_delivery_cancel(call, delivery);
        return;
    }

    if (!repeats_at_once)
        schedule_retry(call, delivery, result->outcome);
    notify_refusal_schedule(call, delivery, result);
    set_error(call, delivery, result, /*remark=*/"");
    notify_work_push(&call->notifier->deliveries, &delivery->work);
}

/* Describes the alerts of a delivery for the event recorder, and returns their number. */
static size_t list_event_alerts(const struct delivery *delivery, struct event_alert *out)
{
    size_t count = 0;
    for (size_t i = 0; i < delivery->flush->alerts_count; i++) {
        const struct notify_alert *alert = &delivery->flush->alerts[i];
        const bool is_omitted = delivery->decision.states[i] == ALERT_STALE;
        if (is_omitted && !alert->muted)
            continue;
        const unsigned state = is_omitted ? alert->state : delivery->decision.states[i];
        out[count++] = (struct event_alert){ .alert = alert->slot->value,
                                             .ends_at = alert->slot->ends_at,
                                             .resolved = state == ALERT_RESOLVED,
                                             .muted = is_omitted };
    }
    return count;
}

/* Writes the event for a successful notification. */
static void record_notification_event(struct notifier *notifier, struct wire_time wall,
                                      const struct delivery *delivery)
{
    const struct notify_flush *flush = delivery->flush;
    struct event_alert *alerts = mem_alloc_array(flush->alerts_count, sizeof *alerts);

    const struct event_notification event = {
        .group = { flush->group_key, flush->receiver->name, flush->group_labels, flush->matchers },
        .alerts = alerts,
        .alerts_count = list_event_alerts(delivery, alerts),
        .reason = delivery->notification->reason,
        .repeat_interval_ms = flush->repeat_interval_ms,
        .flush = (uint64_t)wire_time_to_ms(flush->tick),
        .integration = delivery->integration->name,
        .index = delivery->integration->idx,
    };
    events_notification(notifier->options.events, wall, &event);
    mem_free(alerts);
}

void notifier_result(struct notifier *notifier, mono_ms now, struct wire_time wall,
                     const struct notify_result *result, struct notify_out *out)
{
    size_t budget = SIZE_MAX;
    struct stage_call call = {
        .notifier = notifier, .now = now, .wall = wall, .budget = &budget, .out = out
    };
    arena_reset(&notifier->scratch);
    struct delivery *delivery = map64_get(&notifier->by_attempt, result->attempt);
    if (!delivery) {
        notify_owed_mail_result(&call, result);
        return;
    }

    if (!notify_attempt_take_result(&call, delivery, result)) {
        notify_count_attempt(notifier, str_c(delivery->integration->name),
                             delivery->flush->receiver->name, result, /*is_failure=*/true);
        return;
    }

    uint64_t key_hash = delivery->key_hash;
    notify_attempt_end(&call, delivery, result);

    /* An attempt that was cancelled in favour of another is no failure, unless it had stalled. */
    const bool is_failure = result->outcome != SEND_DONE &&
                            (delivery->attempt.stalled || !delivery->attempt.superseded);
    notify_count_attempt(notifier, str_c(delivery->integration->name),
                         delivery->flush->receiver->name, result, is_failure);

    if (result->outcome == SEND_DONE) {
        delivery->data =
            notify_data_copy(&delivery->flush->arena, result->data, result->data_count);
        delivery->data_count = result->data_count;
        if (result->reached_recipients.n > 0)
            delivery->reached = arena_str(&delivery->flush->arena, result->reached_recipients);
        delivery->recipient_fault = result->recipient_fault;
        notify_notice(out,
                      delivery->attempt.number > 1 ? NOTIFY_NOTICE_RECOVERED : NOTIFY_NOTICE_SENT,
                      delivery->flush, delivery, result->error);
        out->v[out->n - 1].notice.seconds = result->seconds;
        observe_warning(delivery, result->error);

        /* Alertmanager fails such an email, and existing alerting rules rely on that count. */
        if (result->rejected_recipients.n > 0)
            notify_count_failed(notifier, delivery, SEND_REASON_OTHER);
        if (notifier->options.events && !delivery->flush->origin.is_announcement)
            record_notification_event(notifier, wall, delivery);

        notify_report_progress(delivery->flush, NOTIFY_PROGRESS_SENT);
        notify_delivery_step(&call, delivery);
    } else if (delivery->attempt.superseded) {
        notify_delivery_finish(&call, delivery, DELIVERY_SUCCEEDED);
    } else if (delivery->flush->state != FLUSH_ABANDONED &&
               notify_drop_resolutions(&call, delivery, result)) {
        set_error(&call, delivery, result, "; the next attempt leaves out resolved alerts");
        notify_work_push(&notifier->deliveries, &delivery->work);
    } else {
        handle_failure(&call, delivery, result);
    }

    notify_wake_deliveries(notifier, key_hash);
}
