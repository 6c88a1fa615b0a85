/* Finds notifications that are false, muted, early or duplicates.
 *
 * A message describes its group at the time of a flush, which precedes it by the peer wait and the
 * retries. It is wrong only if it is wrong for every possible time of that flush. The messages of a
 * replica with a wrong clock are not judged. */
#include "judge.h"

/* The annotations of a report that only a peer has received may be this much out of date. */
#define ANNOTATION_LAG_MS 60000

/* An accepted message and its context. */
struct delivery {
    struct judge *judge;
    const struct message *message;
    const struct message *previous; /* The one that the receiver accepted before, or NULL. */
    const struct alert_model *alerts;
    int64_t flushed_ms;  /* The earliest time of the flush. */
    bool knows_previous; /* The sender must have the previous message in its log. */
    bool is_fault_free;
};

static void fail(const struct delivery *delivery, enum check check, size_t alert, const char *text)
{
    const struct message *message = delivery->message;
    judge_fail(delivery->judge, check, message->node, alert, message->sent_ms, "%s got %s",
               receiver_name(message->receiver), text);
}

/* Returns true if `set` covers all the time from the earliest possible flush until the send. */
static bool holds_since_flush(const struct delivery *delivery, struct periods set)
{
    return periods_cover(set, delivery->flushed_ms, delivery->message->sent_ms);
}

static bool holds_at_some_time_since_flush(const struct delivery *delivery, struct periods set)
{
    return periods_overlap(set, delivery->flushed_ms, delivery->message->sent_ms);
}

/* ---- Escalation and fallback ---- */

/* Returns the earliest time from which the `after` delays of an alert's escalation steps can count.
 * They count from the first flush that finds the alert firing and not muted. */
static int64_t earliest_escalation_ms(const struct delivery *delivery, size_t alert)
{
    const struct judge *judge = delivery->judge;
    const int64_t wait_ms = longest_peer_wait_ms(judge->scenario);

    /* An escalation starts after the last resolution that the pager has certainly got. */
    const struct period sending = { delivery->flushed_ms, delivery->message->sent_ms };
    int64_t since_ms = 0;
    FOR_EACH (message, judge->history->groups[delivery->message->group].messages[RECEIVER_PAGER])
        if (model_ends_incident(judge, message, alert, sending) &&
            message->confirmed_ms + PROPAGATION_MS < delivery->flushed_ms &&
            model_is_fault_free_except(judge, SENDER_FAULTS | BIT(FAULT_RELOAD), message->sent_ms,
                                       delivery->message->sent_ms))
            since_ms = model_earliest_flush_ms(judge, message);

    /* From then on, find the first time at which the alert may fire unmuted on any replica. */
    int64_t start_ms = NEVER;
    FOR_EACH_REPLICA (judge, node) {
        const struct alert_model *model = &judge->replicas[node].alerts[alert];
        const struct periods due = periods_without(judge->arena, model->may_fire, model->must_mute);
        start_ms = earlier(start_ms, later(periods_next(due, since_ms).start, since_ms));
    }
    if (!model_is_fault_free_except(judge, SENDER_FAULTS, start_ms, delivery->message->sent_ms))
        return start_ms;

    /* Without faults, the flush is followed by a message within the longest peer wait. */
    FOR_EACH (message, judge->history->groups[delivery->message->group].messages[RECEIVER_PAGER]) {
        /* While the previous resolution is being sent, a peer's flush finds nothing new. */
        if (lists_resolved(message, alert) && message->confirmed_ms + PROPAGATION_MS > start_ms)
            break;
        if (lists_firing(message, alert) && message->sent_ms >= start_ms)
            return later(start_ms, message->sent_ms - wait_ms);
    }
    return start_ms;
}

/* An escalation step must not get an alert early or while it is acknowledged. */
static void check_step(const struct delivery *delivery, size_t alert)
{
    const struct message *message = delivery->message;
    const int64_t after_ms = delivery->judge->scenario->step_ms[message->receiver - RECEIVER_STEP1];
    if (periods_overlap(delivery->judge->wrong_clock, 0, message->sent_ms))
        return;

    /* An alert that has reached the step stays in its group, even if it was muted meanwhile.
     * It leaves when the sender learns that its resolution was accepted. */
    bool has_reached = false;
    FOR_EACH (old, delivery->judge->history->groups[message->group].messages[message->receiver])
        if (old < message && lists_firing(old, alert))
            has_reached = true;
        else if (old < message && lists_resolved(old, alert) && old->confirmed_ms != NEVER)
            has_reached = false;
    if (has_reached)
        return;

    if (holds_since_flush(delivery, delivery->alerts[alert].must_ack))
        fail(delivery, CHECK_ACKNOWLEDGED, alert, "an acknowledged alert");
    if (message->sent_ms + PROPAGATION_MS < earliest_escalation_ms(delivery, alert) + after_ms)
        fail(delivery, CHECK_STEP_EARLY, alert, "the alert before the step was due");
}

/* The fallback must not get an alert before the pager has rejected a message, or has failed for
 * fallback_ms since its last success. */
static void check_fallback(const struct delivery *delivery, size_t alert)
{
    const struct judge *judge = delivery->judge;
    const struct scenario *scenario = judge->scenario;
    const int64_t sent_ms = delivery->message->sent_ms;
    if (!model_is_fault_free_except(judge, SENDER_FAULTS,
                                    delivery->flushed_ms - scenario->fallback_ms, sent_ms))
        return;

    const int64_t wait_ms = longest_peer_wait_ms(scenario);
    /* A success resets the delay, and a permanent error makes the fallback due at once. Otherwise
     * the delay counts from the flush, which can precede the attempt by the peer wait. */
    int64_t due_ms = NEVER;
    FOR_EACH (message, judge->history->groups[delivery->message->group].messages[RECEIVER_PAGER]) {
        if (message->confirmed_ms + PROPAGATION_MS < delivery->flushed_ms)
            due_ms = NEVER;
        else if (message->response == RESPONSE_REJECTED)
            due_ms = earlier(due_ms, message->sent_ms);
        else
            due_ms = earlier(due_ms,
                             message->sent_ms - wait_ms - PROPAGATION_MS + scenario->fallback_ms);
    }
    if (sent_ms < due_ms)
        fail(delivery, CHECK_FALLBACK_EARLY, alert,
             "the alert although the pager has not failed for long");
}

/* ---- Single alerts ---- */

/* Checks an alert's startsAt and annotations. This is possible only in a cluster of tocsin replicas
 * that has had no faults other than reloads and those of senders. */
static void check_content(const struct delivery *delivery, size_t alert)
{
    const struct judge *judge = delivery->judge;
    const struct message *message = delivery->message;
    const struct alert_history *alert_history = &judge->history->alerts[alert];
    if (source_is_heartbeat(alert_history->source) ||
        periods_overlap(judge->wrong_clock, 0, message->sent_ms) ||
        model_has_fault(judge, ~(SENDER_FAULTS | BIT(FAULT_RELOAD)), 0, message->sent_ms) ||
        judge->scenario->alertmanagers)
        return;

    /* Find the last firing report that was sent, and the last that the flush must have seen. */
    const struct report *latest = NULL, *settled = NULL;
    FOR_EACH (report, alert_history->reports) {
        if (report->state == REPORT_FIRING && report->sent_ms <= message->sent_ms)
            latest = report;
        if (report->state == REPORT_FIRING &&
            report->received_ms[message->node] < delivery->flushed_ms)
            settled = report;
    }

    /* A resolution without a start time gets that of the stored alert, unless it has been
     * collected. */
    if (alert_history->source != SOURCE_END_ONLY &&
        message->sent_ms < judge->scenario->alerts_gc_ms && latest &&
        message->starts_ms[alert] > latest->sent_ms + PROPAGATION_MS)
        fail(delivery, CHECK_WRONG_START, alert, "a start time after the last firing report");
    if (!lists_firing(message, alert) ||
        !holds_since_flush(delivery, delivery->alerts[alert].must_fire))
        return;

    /* A firing alert must not have a start time from before a certain end. */
    FOR_EACH (gap, judge->ended[alert])
        if (gap->end < delivery->flushed_ms &&
            !periods_cover(delivery->alerts[alert].may_fire, gap->start, gap->end - 1) &&
            message->starts_ms[alert] < gap->start - PROPAGATION_MS - RACE_MS)
            fail(delivery, CHECK_WRONG_START, alert, "the start time of an earlier incident");

    /* Annotations may lag only if some reports reach this replica through a peer. */
    const bool has_one_sender =
        alert_history->source != SOURCE_PAIR && alert_history->source != SOURCE_RULES;
    const int64_t lag_ms =
        has_one_sender && alert_history->source != SOURCE_BALANCED ? 0 : ANNOTATION_LAG_MS;
    if (settled && message->annotated_ms[alert] < settled->sent_ms - lag_ms)
        fail(delivery, CHECK_OLD_ANNOTATIONS, alert, "the annotations of an outdated report");
}

/* Checks that a message may list an alert as firing. */
static void check_firing(const struct delivery *delivery, size_t alert)
{
    const struct message *message = delivery->message, *previous = delivery->previous;
    const struct alert_model *model = &delivery->alerts[alert];
    if (!holds_at_some_time_since_flush(delivery, model->may_fire))
        fail(delivery, CHECK_FALSE_PAGE, alert, "an alert that no current report supports");

    /* Alertmanager checks time intervals against the tick of the flush, and silences after it has
     * read the alert as firing. */
    const int64_t fired_ms =
        later(periods_next(model->may_fire, delivery->flushed_ms).start, delivery->flushed_ms);
    const bool is_muted =
        periods_cover(model->must_suppress, earlier(fired_ms, message->sent_ms),
                      message->sent_ms) ||
        holds_since_flush(delivery, delivery->judge->history->groups[message->group].muted);
    if (is_muted)
        fail(delivery, CHECK_MUTED, alert, "a muted alert");

    /* The remaining checks concern an alert that is new to the receiver. */
    if (previous && lists_firing(previous, alert))
        return;

    if (delivery->is_fault_free && delivery->knows_previous && lists_resolved(previous, alert) &&
        !periods_overlap(model->may_fire, model_earliest_flush_ms(delivery->judge, previous),
                         message->sent_ms))
        fail(delivery, CHECK_FALSE_PAGE, alert, "the alert again after its resolution");

    if (receiver_is_step(message->receiver))
        check_step(delivery, alert);
    else if (message->receiver == RECEIVER_FALLBACK)
        check_fallback(delivery, alert);
}

/* Fails if an alert is sent as resolved to the chat integration, which has send_resolved: false, or
 * while it is certainly unresolved on the sender or firing on a peer. */
static void check_resolved(const struct delivery *delivery, size_t alert)
{
    const struct message *message = delivery->message;
    if (message->receiver == RECEIVER_CHAT)
        fail(delivery, CHECK_FALSE_RESOLUTION, alert, "a resolved alert without send_resolved");
    if (holds_since_flush(delivery, delivery->alerts[alert].unresolved) ||
        holds_since_flush(delivery, delivery->alerts[alert].fires_on_peer))
        fail(delivery, CHECK_FALSE_RESOLUTION, alert,
             "the resolution of an alert that is reported as firing");
}

/* A message without a firing alert closes its group at the pager. That is false if, at every
 * possible time of the flush, some alert of the group certainly fired and was not muted. Each of
 * the resolutions in such a message can be true by itself. */
static void check_group_resolved(const struct delivery *delivery)
{
    struct judge *judge = delivery->judge;
    const struct message *message = delivery->message;
    struct periods open = { 0 };
    int64_t flushed_ms = delivery->flushed_ms;
    FOR_EACH_ALERT (alert, model_members(judge, message->group)) {
        const struct alert_model *model = &delivery->alerts[alert];

        /* The flush is later than the beginning of each firing that it resolves. */
        const struct period firing = periods_next(model->must_fire, message->starts_ms[alert]);
        if (lists_resolved(message, alert) && firing.start < message->sent_ms &&
            firing.start <=
                periods_next(model->may_fire, message->starts_ms[alert]).start + PROPAGATION_MS)
            flushed_ms = later(flushed_ms, firing.start);
        if (!periods_overlap(model->may_mute, delivery->flushed_ms, message->sent_ms))
            open = periods_or(judge->arena, open, model->must_fire);
    }
    if (periods_cover(open, flushed_ms, message->sent_ms))
        fail(delivery, CHECK_FALSE_RESOLUTION, first_alert(message->resolved),
             "the resolution of a group in which an alert has fired throughout");
}

/* ---- Duplicates ---- */

/* Returns true if a message is no duplicate of the previous one: it lists a newly firing or
 * resolved alert, or an alert may have ended and fired again between the two. */
static bool has_new_information(const struct delivery *delivery)
{
    const struct judge *judge = delivery->judge;
    const struct message *message = delivery->message, *previous = delivery->previous;
    if (message->resolved & model_may_be_open(judge, message))
        return true;
    if (!message->firing)
        return previous->firing;
    if ((message->firing & ~previous->firing) || (message->resolved & ~previous->resolved))
        return true;

    const int64_t since_ms =
        earlier(model_earliest_flush_ms(judge, previous), delivery->flushed_ms);

    /* An end that only a peer has seen counts if the peer was cut off. Without send_resolved, it
     * can also have logged that end without a message. */
    const bool peers_count = message->receiver == RECEIVER_CHAT ||
                             model_has_fault(judge, NETWORK_FAULTS, since_ms, message->sent_ms);
    FOR_EACH_ALERT (alert, previous->firing) {
        FOR_EACH_REPLICA (judge, node) {
            if (node != message->node && !peers_count)
                continue;
            const struct alert_model *model = &judge->replicas[node].alerts[alert];
            const struct period firing = periods_next(model->must_fire, previous->sent_ms);
            const int64_t reported_ms = periods_next(model->may_fire, since_ms).start;
            const bool may_have_ended = firing.end <= message->sent_ms;
            const bool may_have_begun_again =
                firing.start > previous->sent_ms ||
                firing.start > later(since_ms, reported_ms + PROPAGATION_MS + RACE_MS);
            if (may_have_ended || may_have_begun_again)
                return true;
        }
    }
    return false;
}

/* Returns true if two replicas sent so close together that neither could know of the other.
 * Alertmanager has such duplicates too, once the replicas' group timers differ in phase. That does
 * not excuse a group's first flush, which is simultaneous on all replicas. */
static bool is_simultaneous_send(const struct delivery *delivery)
{
    const struct judge *judge = delivery->judge;
    const struct message *message = delivery->message;
    if (message->node == delivery->previous->node ||
        message->sent_ms - delivery->previous->sent_ms >
            RACE_MS + judge->scenario->network_delay_max_ms)
        return false;

    /* It may be a later flush if an alert of the group may have fired before group_wait. */
    const int64_t before_ms = message->sent_ms - judge->scenario->group_wait_ms - PROPAGATION_MS;
    FOR_EACH_ALERT (alert, UINT64_MAX)
        if (judge->history->alerts[alert].group == message->group &&
            periods_overlap(delivery->alerts[alert].may_fire, 0, before_ms))
            return true;
    return false;
}

/* Returns true if a resolution with an unknown outcome may have overtaken the previous page. The
 * sender then cannot know which of them the receiver got last, so it may page again. */
static bool follows_unknown_resolution(const struct delivery *delivery)
{
    const struct message *page = delivery->previous;
    FOR_EACH (message, delivery->judge->history->groups[page->group].messages[page->receiver])
        if (message < page && page->firing && message->resolved &&
            message->confirmed_ms > page->sent_ms &&
            message->sent_ms >= model_earliest_flush_ms(delivery->judge, page))
            return true;
    return false;
}

/* Returns true if the message may be a reminder. The end of an acknowledgement notifies the route's
 * receiver again, and may start the steps again. So does the end of muting that postpones a step. */
static bool may_be_reminder(const struct delivery *delivery)
{
    const struct judge *judge = delivery->judge;
    const struct message *message = delivery->message;
    const bool has_steps = judge->history->groups[message->group].receivers & BIT(RECEIVER_STEP1);
    const int64_t since_ms = model_earliest_flush_ms(judge, delivery->previous);

    FOR_EACH_ALERT (alert, message->firing) {
        const bool may_resume = (message->receiver == RECEIVER_PAGER && has_steps) ||
                                (receiver_is_step(message->receiver) &&
                                 periods_overlap(judge->may_be_acked[alert], 0, message->sent_ms));
        const struct periods causes =
            may_resume ? judge->may_be_muted_or_acked[alert] : judge->may_be_acked[alert];
        if (!holds_since_flush(delivery, delivery->alerts[alert].must_ack) &&
            periods_overlap(causes, since_ms, message->sent_ms))
            return true;
    }
    return false;
}

/* Returns true if a step gets an alert that has been resolved at the pager since the step's
 * previous message. That has ended the escalation, so this message belongs to a new one. */
static bool is_new_escalation(const struct delivery *delivery)
{
    const struct message *step = delivery->message;
    FOR_EACH (message, delivery->judge->history->groups[step->group].messages[RECEIVER_PAGER])
        if ((message->resolved & step->firing) && message->sent_ms > delivery->previous->sent_ms &&
            message->sent_ms < step->sent_ms)
            return receiver_is_step(step->receiver);
    return false;
}

/* A message that has nothing new must be a repeat that is due and is not acknowledged. */
static void check_duplicate(const struct delivery *delivery)
{
    const struct judge *judge = delivery->judge;
    const struct message *message = delivery->message, *previous = delivery->previous;
    const size_t first = first_alert(message->firing | message->resolved);
    if (!previous) {
        if (!message->firing && !(message->resolved & model_may_be_open(judge, message)))
            fail(delivery, CHECK_FALSE_RESOLUTION, first,
                 "the resolution of a group that it has never got");
        return;
    }

    /* A fault excuses a duplicate only if the sender may not have known the previous message. */
    const fault_set harmless =
        SENDER_FAULTS | DISK_FAULTS | BIT(FAULT_LIGHT_LOSS) | BIT(FAULT_SINGLE_ERROR);
    const bool is_undisturbed =
        !judge->scenario->alertmanagers && previous->confirmed_ms != NEVER &&
        !periods_overlap(judge->history->groups[message->group].outages, delivery->flushed_ms,
                         message->sent_ms) &&
        model_is_fault_free_except(judge, harmless, previous->sent_ms, message->sent_ms);
    if ((!delivery->knows_previous && !is_undisturbed) || is_simultaneous_send(delivery) ||
        has_new_information(delivery) || follows_unknown_resolution(delivery) ||
        may_be_reminder(delivery) || is_new_escalation(delivery))
        return;

    if (!message->firing ||
        message->sent_ms < previous->sent_ms + judge->scenario->repeat_interval_ms) {
        fail(delivery, CHECK_DUPLICATE, first, "the same notification again");
        return;
    }

    /* A repeat is forbidden if all its alerts are acknowledged. That holds only if the replica kept
     * running and nothing was muted, because the notification log entry may otherwise have
     * expired. */
    bool is_acked =
        periods_cover(judge->replicas[message->node].awake, previous->sent_ms, message->sent_ms);
    FOR_EACH_ALERT (alert, message->firing)
        is_acked &=
            holds_since_flush(delivery, delivery->alerts[alert].must_ack) &&
            !periods_overlap(delivery->alerts[alert].may_mute, previous->sent_ms, message->sent_ms);
    if (is_acked)
        fail(delivery, CHECK_ACKNOWLEDGED, first, "a repeat of acknowledged alerts");
}

/* Returns true if the log entry of `previous` is certainly the one that the sender has. */
static bool sender_must_know(const struct judge *judge, const struct message *message,
                             const struct message *previous)
{
    if (!previous || periods_overlap(judge->wrong_clock, previous->sent_ms, message->sent_ms))
        return false;

    /* A response that is read after a pause does not show when the message arrived. */
    if (periods_overlap(judge->history->machines[previous->node].faults[FAULT_STARVATION],
                        model_earliest_flush_ms(judge, previous), message->sent_ms))
        return false;

    /* The order of two messages is unknown if the second sender lacked the first one. */
    FOR_EACH (old, judge->history->groups[message->group].messages[message->receiver]) {
        if (old >= previous || old->confirmed_ms == NEVER || old->node == previous->node)
            continue;
        const bool is_concurrent = old->confirmed_ms + PROPAGATION_MS > previous->sent_ms;
        const bool may_be_unknown =
            old + 1 == previous &&
            model_has_logged(judge, old, previous->node).start > previous->sent_ms;
        if (is_concurrent || may_be_unknown)
            return false;
    }

    const struct period known = model_has_logged(judge, previous, message->node);
    return known.start <= message->sent_ms && message->sent_ms < known.end;
}

/* Checks the receiver of an accepted message, the state and content of each alert, and that it is
 * no duplicate. `previous` is what the receiver last accepted for the group, or NULL. */
static void check_message(struct judge *judge, const struct message *message,
                          const struct message *previous)
{
    const int64_t flushed_ms = model_earliest_flush_ms(judge, message);
    const struct delivery delivery = {
        .judge = judge,
        .message = message,
        .previous = previous,
        .alerts = judge->replicas[message->node].alerts,
        .flushed_ms = flushed_ms,
        .knows_previous = sender_must_know(judge, message, previous),
        .is_fault_free =
            !judge->scenario->alertmanagers &&
            model_is_fault_free_except(judge, SENDER_FAULTS, flushed_ms, message->sent_ms),
    };
    if (!(judge->history->groups[message->group].receivers & BIT(message->receiver))) {
        fail(&delivery, CHECK_WRONG_RECEIVER, first_alert(message->firing | message->resolved),
             "an alert that is not routed to it");
        return;
    }
    if (holds_at_some_time_since_flush(&delivery, judge->replicas[message->node].wrong_clock))
        return;

    FOR_EACH_ALERT (alert, message->firing | message->resolved) {
        if (lists_firing(message, alert))
            check_firing(&delivery, alert);
        else
            check_resolved(&delivery, alert);
        check_content(&delivery, alert);
    }
    if (message->receiver == RECEIVER_PAGER && !message->firing)
        check_group_resolved(&delivery);
    check_duplicate(&delivery);
}

void check_forbidden(struct judge *judge)
{
    for (size_t group = 0; group < GROUPS; group++) {
        for (enum receiver receiver = 0; receiver < RECEIVERS; receiver++) {
            const struct message *previous = NULL;
            FOR_EACH (message, judge->history->groups[group].messages[receiver]) {
                if (message->response != RESPONSE_ACCEPTED)
                    continue;
                check_message(judge, message, previous);
                previous = message;
            }
        }
    }
}
