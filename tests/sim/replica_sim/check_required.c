/* Finds notifications that are missing or late.
 *
 * Each check considers one replica. If an Alertmanager in its place would have sent a
 * notification by some time, whatever the phase of its timers, then some replica must have sent
 * it. */
#include "judge.h"

#define FAILOVER_MS 2200 /* A replica takes over from a failed one within this time. */

/* What a check is about: one alert and one receiver, as one replica sees them. */
struct subject {
    struct judge *judge;
    size_t node, alert, group;
    enum receiver receiver;
    const struct alert_model *model;
    const struct group_history *group_history;
    struct periods can_send;
    struct periods unmuted;  /* The replica can send, and the alert is certainly not muted. */
    struct periods due;      /* In addition, the receiver must know that the alert fires. */
    bool must_open_incident; /* Only a page that opens a new incident for the group counts. */
};

/* Prepares the checks of one alert, receiver and replica. A notification is due while the replica
 * can send and the alert certainly fires and is not muted. */
static struct subject subject_of(struct judge *judge, size_t node, size_t alert,
                                 enum receiver receiver)
{
    const size_t group = judge->history->alerts[alert].group;
    struct subject subject = { .judge = judge,
                               .node = node,
                               .alert = alert,
                               .group = group,
                               .receiver = receiver,
                               .model = &judge->replicas[node].alerts[alert],
                               .group_history = &judge->history->groups[group],
                               .can_send = judge->replicas[node].can_send[group] };
    if (receiver == RECEIVER_PAGER)
        subject.can_send =
            periods_without(judge->arena, subject.can_send, subject.group_history->outages);
    subject.unmuted = periods_without(judge->arena, subject.can_send, subject.model->may_mute);
    subject.due = periods_and(judge->arena, subject.unmuted, subject.model->must_fire);
    return subject;
}

/* Returns the longest time from a change of the group until the replica must have sent it. */
static int64_t notify_delay_ms(const struct subject *subject, int64_t changed_ms)
{
    return model_notify_delay_ms(subject->judge, subject->node, subject->group, changed_ms);
}

/* Returns the first part of `due` after from_ms that is so long that the replica must have sent by
 * its end, or NO_PERIOD. */
static struct period first_send_window(const struct subject *subject, struct periods due,
                                       int64_t from_ms)
{
    return model_first_send_window(subject->judge, subject->node, subject->group, due, from_ms);
}

/* A page is an accepted message that lists the alert as firing. */
static bool is_page(const struct message *message, size_t alert)
{
    return message->response == RESPONSE_ACCEPTED && lists_firing(message, alert);
}

/* Returns when the receiver first accepts the alert as firing after `from`, or NEVER. With
 * must_open_incident, it looks for any firing notification of a group that was resolved or new. */
static int64_t next_page_ms(const struct subject *subject, int64_t from)
{
    bool is_open = false;
    FOR_EACH (message, subject->group_history->messages[subject->receiver]) {
        if (message->response != RESPONSE_ACCEPTED)
            continue;
        const bool counts = subject->must_open_incident ? message->firing && !is_open
                                                        : is_page(message, subject->alert);
        if (counts && message->sent_ms >= from)
            return message->sent_ms;
        is_open = message->firing != 0;
    }
    return NEVER;
}

/* Returns the first attempt to send the firing alert to the pager after `from`, or NEVER. */
static int64_t next_attempt_ms(const struct subject *subject, int64_t from)
{
    FOR_EACH (message, subject->group_history->messages[RECEIVER_PAGER])
        if (message->sent_ms >= from && lists_firing(message, subject->alert))
            return message->sent_ms;
    return NEVER;
}

/* Returns true if the log entry of `message` certainly replaces that of an earlier message. The
 * later timestamp wins, and two clocks can be wrong in opposite directions. */
static bool replaces_log_entry(const struct judge *judge, const struct message *message,
                               const struct message *old)
{
    const int64_t logged_ms = old->confirmed_ms == NEVER ? old->sent_ms : old->confirmed_ms;
    const bool is_skewed = periods_overlap(judge->wrong_clock, old->sent_ms, message->sent_ms);
    return message->sent_ms > logged_ms + (is_skewed ? 2 * judge->scenario->skew_max_ms : 0);
}

/* Returns the periods in which the replica's notification log may list the alert as firing. */
static struct periods may_be_logged(const struct subject *subject, enum receiver receiver)
{
    const struct judge *judge = subject->judge;
    struct periods result = { 0 };
    FOR_EACH (page, subject->group_history->messages[receiver]) {
        if (!is_page(page, subject->alert))
            continue;

        /* A page stays in the log, except while the replica must have a later entry. */
        struct periods listed = periods_of(judge->arena, page->sent_ms, NEVER);
        FOR_EACH (message, subject->group_history->messages[receiver]) {
            if (message <= page || message->confirmed_ms == NEVER ||
                !replaces_log_entry(judge, message, page))
                continue;
            const struct period known = model_has_logged(judge, message, subject->node);
            listed = periods_without(judge->arena, listed,
                                     periods_of(judge->arena, known.start, known.end));
            if (!periods_overlap(listed, message->confirmed_ms + PROPAGATION_MS, NEVER))
                break;
        }
        result = periods_or(judge->arena, result, listed);
    }
    return result;
}

/* ---- Escalation and fallback ---- */

/* Adds to `reached` the parts of one escalation in which the step's `after` delay has certainly
 * passed. The delay counts from flush_ms. If the alert is muted or acknowledged before the step is
 * sent, the delay may count again from the first flush after that postponement. After an
 * acknowledgement, it may do so in any case. */
static void add_periods_with_step_reached(const struct subject *subject, struct period escalation,
                                          int64_t flush_ms, struct periods *reached)
{
    const struct judge *judge = subject->judge;
    const int64_t after_ms = judge->scenario->step_ms[subject->receiver - RECEIVER_STEP1];
    const int64_t first_due_ms =
        periods_next(subject->model->may_fire, 0).start + judge->scenario->step_ms[0];
    FOR_EACH (postponement, judge->may_be_muted_or_acked[subject->alert]) {
        if (postponement->end < later(escalation.start, first_due_ms))
            continue;
        if (postponement->start > escalation.end)
            break;
        if (postponement->start > next_page_ms(subject, flush_ms) &&
            !periods_overlap(judge->may_be_acked[subject->alert], postponement->start,
                             postponement->end))
            continue;
        periods_add(judge->arena, reached, flush_ms + after_ms, postponement->start);
        flush_ms = later(flush_ms, first_send_window(subject, subject->due, postponement->end).end);
    }
    periods_add(judge->arena, reached, flush_ms + after_ms, escalation.end);
}

/* Returns when an escalation step must have the alert. A step counts from the flush that first had
 * to notify the pager, and flapping between flushes does not reset it. subject->due must still be
 * that of the pager. */
static struct periods step_due(const struct subject *subject)
{
    const struct judge *judge = subject->judge;
    struct arena *arena = judge->arena;
    struct periods escalations =
        periods_or(arena, subject->model->must_fire, judge->incident_continues[subject->alert]);
    struct periods reached = { 0 };

    /* A flush shortly after the start of an escalation can still send the previous resolution. */
    FOR_EACH (message, subject->group_history->messages[RECEIVER_PAGER])
        if (lists_resolved(message, subject->alert) &&
            !periods_cover(judge->incident_continues[subject->alert], message->sent_ms,
                           message->sent_ms))
            escalations = periods_without(
                arena, escalations, periods_of(arena, message->sent_ms, message->sent_ms + 1));

    /* Find the latest time of each escalation's first flush. Without faults, the first attempt
     * proves that it has happened. */
    FOR_EACH (escalation, escalations) {
        const int64_t attempt_ms = next_attempt_ms(subject, escalation->start);
        int64_t flush_ms = first_send_window(subject, subject->due, escalation->start).end;
        if (model_is_fault_free_except(judge, SENDER_FAULTS, attempt_ms, attempt_ms + GUARANTEE_MS))
            flush_ms = earlier(flush_ms, attempt_ms);
        add_periods_with_step_reached(subject, *escalation, flush_ms, &reached);
    }
    return periods_without(arena, periods_and(arena, subject->due, reached),
                           subject->model->may_ack);
}

/* Returns the periods in which the replica has failed to send the alert's resolution to the pager,
 * and the pager still fails. */
static struct periods resolution_undelivered(const struct subject *subject)
{
    const struct judge *judge = subject->judge;
    struct periods result = { 0 };
    FOR_EACH (message, subject->group_history->messages[RECEIVER_PAGER]) {
        const struct period outage =
            periods_next(subject->group_history->outages, message->sent_ms);
        const struct period able = periods_next(subject->can_send, message->sent_ms);
        if (message->node == subject->node && lists_resolved(message, subject->alert) &&
            later(outage.start, able.start) <= message->sent_ms)
            periods_add(judge->arena, &result, message->sent_ms, earlier(outage.end, able.end));
    }
    return result;
}

/* The fallback is due after a permanent error, or when the pager has failed for fallback_ms. */
static struct periods fallback_due(const struct subject *subject)
{
    struct arena *arena = subject->judge->arena;
    const bool is_permanent = subject->group_history->outage_response == RESPONSE_REJECTED;
    const int64_t delay_ms = is_permanent ? 0 : subject->judge->scenario->fallback_ms;
    struct periods failing = periods_and(arena, subject->due, subject->group_history->outages);
    struct periods result = { 0 };

    /* An alert that the pager may already have needs no fallback. */
    const struct periods notified = periods_without(arena, may_be_logged(subject, RECEIVER_PAGER),
                                                    resolution_undelivered(subject));
    failing = periods_without(arena, failing, notified);

    /* The delay counts from the first attempt, or from the time by which there must be one. */
    FOR_EACH (period, failing) {
        int64_t failed_ms = period->start + notify_delay_ms(subject, period->start);
        FOR_EACH (message, subject->group_history->messages[RECEIVER_PAGER])
            if (message->node == subject->node && message->sent_ms >= period->start &&
                lists_firing(message, subject->alert))
                failed_ms = earlier(failed_ms, message->sent_ms);
        periods_add(arena, &result, failed_ms + delay_ms, period->end);
    }
    return result;
}

/* ---- First notifications ---- */

/* Returns true if an Alertmanager in the place of `node` has certainly deleted the group before
 * at_ms, so that an alert is sent after group_wait instead of group_interval. Prometheus re-sends
 * resolved alerts, and each re-send creates the group again until its first flush has ended. */
static bool is_new_group(const struct subject *subject, size_t node, int64_t at_ms)
{
    const struct judge *judge = subject->judge;
    const struct replica_model *replica = &judge->replicas[node];
    const int64_t before_ms = at_ms - PROPAGATION_MS - RACE_MS;
    const int64_t first_flush_duration_ms =
        judge->scenario->group_wait_ms + model_send_delay_ms(judge, node, at_ms);
    int64_t group_needed_until_ms = LONG_AGO;

    /* If the replica got the alert directly, resolutions that a Prometheus pair sent only to peers
     * are ignored below, because an Alertmanager would never have seen them. */
    bool is_own_input = false;
    FOR_EACH (report, judge->history->alerts[subject->alert].reports)
        is_own_input |= report->received_ms[node] == at_ms;

    /* Find the last time at which any alert may have kept the group in existence. */
    for (size_t alert = 0; alert < ALERTS; alert++) {
        if (judge->history->alerts[alert].group != subject->group)
            continue;
        FOR_EACH (firing, replica->alerts[alert].may_fire)
            if (firing->start <= (alert == subject->alert ? before_ms : at_ms))
                group_needed_until_ms = later(group_needed_until_ms, firing->end);
        FOR_EACH (report, judge->history->alerts[alert].reports) {
            /* A recent resolution may have created the group again. */
            if (report->state != REPORT_RESOLVED || report->sent_ms > at_ms)
                continue;
            if (is_own_input && judge->history->alerts[alert].source == SOURCE_PAIR &&
                report->received_ms[node] == NEVER)
                continue;
            if (report->sent_ms > at_ms - first_flush_duration_ms)
                return false;

            /* An alert that is updated during a flush stays in its group. */
            FOR_EACH (message, subject->group_history->messages[RECEIVER_PAGER]) {
                const bool is_after_start =
                    report->sent_ms > message->sent_ms - first_flush_duration_ms &&
                    (node != message->node ||
                     report->sent_ms + RACE_MS > model_earliest_flush_ms(judge, message));
                const int64_t flush_end_ms =
                    message->sent_ms + judge->scenario->receiver_latency_ms + PROPAGATION_MS;
                if (is_after_start && report->sent_ms < flush_end_ms)
                    group_needed_until_ms = later(group_needed_until_ms, message->sent_ms);
            }
        }
    }
    if (group_needed_until_ms == LONG_AGO)
        return true;

    /* A successful flush since then has deleted the group. */
    const struct periods can_send = periods_without(judge->arena, replica->can_send[subject->group],
                                                    subject->group_history->outages);
    return model_first_send_window(judge, node, subject->group, can_send, group_needed_until_ms)
                   .end < before_ms &&
           periods_cover(can_send, at_ms - first_flush_duration_ms, at_ms);
}

/* Returns the time by which a new group is notified if replicas only crash, freeze or are
 * separated. Returns NEVER if that is not the case, or if a running replica may lack the alert. */
static int64_t failover_deadline_ms(const struct subject *subject, int64_t due_ms)
{
    const struct judge *judge = subject->judge;
    const struct scenario *scenario = judge->scenario;
    const fault_set failures = BIT(FAULT_RESTART) | BIT(FAULT_KILL) | BIT(FAULT_POWER_FAILURE) |
                               BIT(FAULT_PARTITION) | PAUSES;
    const int64_t until_ms = due_ms + scenario->group_wait_ms + GUARANTEE_MS;
    if (scenario->alertmanagers ||
        !model_is_fault_free_except(judge, failures | SENDER_FAULTS, due_ms, until_ms) ||
        !periods_cover(subject->can_send, due_ms - GUARANTEE_MS, due_ms))
        return NEVER;

    /* Each running replica must have the alert, unmuted and in a new group. Take the last flush. */
    int64_t flush_ms = due_ms + scenario->group_wait_ms;
    FOR_EACH_REPLICA (judge, node) {
        const struct replica_model *replica = &judge->replicas[node];
        const struct period firing =
            periods_next(replica->alerts[subject->alert].must_fire, due_ms);
        if (!periods_overlap(replica->awake, due_ms + scenario->group_wait_ms, until_ms))
            continue;
        if (firing.start > due_ms + PROPAGATION_MS || firing.end < until_ms ||
            periods_overlap(replica->alerts[subject->alert].may_mute, due_ms, until_ms) ||
            !is_new_group(subject, node, due_ms))
            return NEVER;

        /* A timer may stand still during a suspension. A replica that has resumed keeps its
         * turn. */
        int64_t timer_ms = firing.start + scenario->group_wait_ms;
        FOR_EACH (pause, judge->history->machines[node].faults[FAULT_SUSPENSION])
            if (pause->end > firing.start && pause->end < timer_ms + FAILOVER_MS)
                timer_ms += pause->end - later(pause->start, firing.start);
        flush_ms = later(flush_ms, timer_ms);
    }

    /* The replica that takes over can fail as well. */
    FOR_EACH_REPLICA (judge, node) {
        const int64_t failed_ms = periods_next(judge->replicas[node].awake, flush_ms).end;
        if (failed_ms < flush_ms + FAILOVER_MS)
            flush_ms = failed_ms;
    }
    /* Allow for one round trip between the replicas. */
    return flush_ms + FAILOVER_MS + 2 * scenario->network_delay_max_ms;
}

/* Requires a page between since_ms and the deadline for an alert that is due during `due`. */
static void require_page(const struct subject *subject, int64_t since_ms, struct period due,
                         const char *what)
{
    static const struct {
        enum check lost, late;
    } checks[RECEIVERS] = {
        [RECEIVER_PAGER] = { CHECK_LOST, CHECK_LATE },
        [RECEIVER_CHAT] = { CHECK_LOST, CHECK_LATE },
        [RECEIVER_STEP1] = { CHECK_STEP_LOST, CHECK_STEP_LATE },
        [RECEIVER_STEP2] = { CHECK_STEP_LOST, CHECK_STEP_LATE },
        [RECEIVER_FALLBACK] = { CHECK_FALLBACK_LOST, CHECK_FALLBACK_LATE },
    };
    struct judge *judge = subject->judge;
    const struct scenario *scenario = judge->scenario;
    const int64_t paged_ms = next_page_ms(subject, since_ms);
    if (paged_ms <= due.start)
        return;

    /* The deadline is that of the group's next flush, unless a more specific rule applies. */
    const int64_t send_ms = model_send_delay_ms(judge, subject->node, due.start);
    int64_t deadline_ms = due.start + notify_delay_ms(subject, due.start);
    int64_t failover_ms = NEVER;

    if (receiver_is_step(subject->receiver)) {
        /* A step has its own timer, but may have to wait for its previous flush. That makes two
         * send delays, whose tolerance of GUARANTEE_MS is granted only once. */
        if (model_is_fault_free_except(judge, SENDER_FAULTS, due.start, deadline_ms) &&
            !periods_overlap(judge->may_be_muted_or_acked[subject->alert], due.start - send_ms,
                             due.start))
            deadline_ms = due.start + 2 * send_ms - GUARANTEE_MS;
        deadline_ms += scenario->group_wait_ms;
    } else if (subject->receiver != RECEIVER_FALLBACK &&
               is_new_group(subject, subject->node, due.start)) {
        deadline_ms = due.start + scenario->group_wait_ms + send_ms;
        if (!subject->must_open_incident)
            failover_ms = failover_deadline_ms(subject, due.start);
    }

    /* A page that arrives while the alert may still fire is late. Otherwise it is lost. */
    const bool is_paged = paged_ms <= periods_next(subject->model->may_fire, due.start).end;
    enum check check = is_paged ? checks[subject->receiver].late : checks[subject->receiver].lost;
    if (subject->must_open_incident)
        check = CHECK_MERGED;
    if (deadline_ms < earlier(due.end, paged_ms))
        judge_fail(judge, check, subject->node, subject->alert, deadline_ms,
                   "%s has not got %s, which is due since %.3f s", receiver_name(subject->receiver),
                   what, seconds(due.start));
    else if (failover_ms < earlier(due.end, paged_ms))
        judge_fail(judge, CHECK_SLOW_FAILOVER, subject->node, subject->alert, failover_ms,
                   "%s has not got the group that was created at %.3f s",
                   receiver_name(subject->receiver), seconds(due.start));
}

/* Requires a notification whenever the alert is due and the replica's notification log cannot list
 * it as firing, because nothing would deduplicate it then. */
static void check_unlisted(const struct subject *subject)
{
    const struct periods unlisted = periods_without(subject->judge->arena, subject->due,
                                                    may_be_logged(subject, subject->receiver));
    FOR_EACH (period, unlisted)
        require_page(subject, period->start, *period, "the alert");
}

/* `gap` is the time between two incidents of the alert. Returns true if a replica that has the
 * resolved alert at at_ms must flush it and update its notification log before the gap ends. */
static bool is_logged_in_gap(const struct subject *subject, int64_t at_ms, struct period gap)
{
    if (at_ms < gap.start - PROPAGATION_MS - RACE_MS || at_ms >= gap.end)
        return false;

    /* A replica that lacks the log entry of the last page finds nothing to resolve. */
    const struct message *page = NULL;
    FOR_EACH (message, subject->group_history->messages[subject->receiver])
        if (message->sent_ms < gap.end && is_page(message, subject->alert))
            page = message;
    if (page &&
        model_has_fault(subject->judge, NETWORK_FAULTS, page->sent_ms - RECOVERY_MS, gap.end) &&
        model_has_logged(subject->judge, page, subject->node).start > at_ms)
        return false;

    /* A flush from before the end can page after it. Only its replica still has the group then. */
    if (page && page->sent_ms > at_ms &&
        model_earliest_flush_ms(subject->judge, page) < gap.start) {
        if (page->node != subject->node)
            return false;
        at_ms = page->sent_ms;
    }

    const int64_t logged_ms = later(at_ms, gap.start) + notify_delay_ms(subject, at_ms);
    return logged_ms < gap.end && periods_cover(subject->unmuted, at_ms, logged_ms);
}

/* Returns true if Alertmanager certainly logs the alert as resolved within the gap. A muted flush
 * drops the resolved alert, but a repeated resolution or a reload adds it to the group again. */
static bool alertmanager_logs_resolution(const struct subject *subject, struct period gap)
{
    const struct judge *judge = subject->judge;
    const struct machine_history *machine = &judge->history->machines[subject->node];

    /* Try each resolution that the replica has received, and note when the last report ends. */
    int64_t resolved_ms = NEVER, received_ms = NEVER;
    FOR_EACH (report, judge->history->alerts[subject->alert].reports) {
        if (report->received_ms[subject->node] >= gap.end)
            continue;
        if (report->state == REPORT_FIRING) {
            received_ms = report->received_ms[subject->node];
            resolved_ms = model_expiry_ms(judge, report, received_ms);
        } else if (report->state == REPORT_RESOLVED) {
            resolved_ms = received_ms = report->received_ms[subject->node];
            if (is_logged_in_gap(subject, resolved_ms, gap))
                return true;
        }
    }

    /* Then try each reload that still finds the resolved alert, and finally that end itself. */
    const int64_t exit_ms = periods_next(machine->running, received_ms).end;
    const int64_t collected_ms = earlier(exit_ms, judge->scenario->alerts_gc_ms);
    FOR_EACH (reload, machine->reloads)
        if (reload->end > resolved_ms && reload->end < collected_ms &&
            is_logged_in_gap(subject, reload->end, gap))
            return true;
    return resolved_ms < exit_ms && is_logged_in_gap(subject, resolved_ms, gap);
}

/* Returns true if the receiver has escalation steps, and a flush within the gap certainly ends
 * them. It does so even if the alert is muted. */
static bool ends_escalation(const struct subject *subject, struct period gap)
{
    const struct judge *judge = subject->judge;
    if (subject->receiver != RECEIVER_PAGER ||
        !(subject->group_history->receivers & BIT(RECEIVER_STEP1)) ||
        model_has_fault(judge, ~(SENDER_FAULTS | BIT(FAULT_RELOAD)), 0, NEVER))
        return false;

    const struct periods resolved =
        periods_without(judge->arena, subject->can_send, subject->model->may_be_unresolved);
    return first_send_window(subject, resolved, gap.start).end < gap.end;
}

/* If Alertmanager would have logged the resolution between two incidents, or if the steps start
 * again, the second one needs its own notification. That is required until the replica may have
 * lost its data. */
static void check_new_incidents(const struct subject *subject)
{
    const struct judge *judge = subject->judge;
    FOR_EACH (gap, judge->ended[subject->alert]) {
        if (!alertmanager_logs_resolution(subject, *gap) && !ends_escalation(subject, *gap))
            continue;

        /* A replica with a wrong clock can log the alert as firing again within the gap. */
        const bool is_skewed = periods_overlap(judge->wrong_clock, gap->start, gap->end);
        const int64_t forgotten_ms =
            periods_next(judge->replicas[subject->node].data_loss, gap->start).start;
        FOR_EACH (due, subject->due)
            if (due->start >= gap->end && due->start < forgotten_ms)
                require_page(subject, is_skewed ? gap->start : gap->end, *due, "the new incident");
    }
}

/* Returns true if the pager has the group open at the end of a gap in which Alertmanager certainly
 * closes it. Alertmanager sends a resolution only while its log has the last page. */
static bool alertmanager_resolves_group(const struct subject *subject, struct period gap)
{
    const struct judge *judge = subject->judge;
    const struct message *last = NULL, *previous = NULL;
    FOR_EACH (message, subject->group_history->messages[RECEIVER_PAGER]) {
        if (message->response != RESPONSE_ACCEPTED || message->sent_ms >= gap.end)
            continue;
        previous = last;
        last = message;
    }
    if (!last || !last->firing || (previous && !replaces_log_entry(judge, last, previous)))
        return false;

    /* A flush from before the gap can open the group again after its peer wait. Only the resolution
     * of an alert in that page closes it. */
    if (last->sent_ms > gap.start && model_earliest_flush_ms(judge, last) < gap.start &&
        !lists_firing(last, subject->alert))
        return false;

    /* Shorten the gap to the part in which the replica has the notification log entry, which
     * expires after two repeat intervals. */
    const struct period known = model_has_logged(judge, last, subject->node);
    gap.end = earlier(earlier(gap.end, known.end),
                      last->sent_ms + 2 * judge->scenario->repeat_interval_ms);
    return known.start <= later(gap.start, last->confirmed_ms + PROPAGATION_MS) &&
           known.start < gap.end && alertmanager_logs_resolution(subject, gap);
}

/* A pager keeps one incident for each group, and wakes somebody only when it opens one. Where
 * Alertmanager has closed the group, the next alert must therefore find it closed. */
static void check_group_reopens(const struct subject *subject)
{
    struct judge *judge = subject->judge;
    const alert_set members = model_members(judge, subject->group);

    /* Find the periods in which all alerts of the group have ended. */
    struct periods gaps = judge->ended[subject->alert];
    FOR_EACH_ALERT (alert, members)
        gaps = periods_and(judge->arena, gaps, judge->ended[alert]);

    FOR_EACH (gap, gaps) {
        if (!alertmanager_resolves_group(subject, *gap) ||
            periods_overlap(judge->wrong_clock, gap->start, gap->end))
            continue;
        const int64_t forgotten_ms =
            periods_next(judge->replicas[subject->node].data_loss, gap->start).start;
        FOR_EACH_ALERT (alert, members) {
            struct subject next = subject_of(judge, subject->node, alert, RECEIVER_PAGER);
            next.must_open_incident = true;
            FOR_EACH (due, next.due)
                if (due->start >= gap->end && due->start < forgotten_ms)
                    require_page(&next, gap->end, *due, "a page that opens a new incident");
        }
    }
}

/* ---- Postponed steps ---- */

/* Checks the first postponement of the escalation that `page` has started. If a step falls due
 * while the alert is muted or acknowledged, the pager is notified again when that ends, and the
 * next step keeps its distance. */
static void check_postponement(const struct subject *subject, const struct message *page)
{
    struct judge *judge = subject->judge;
    const struct scenario *scenario = judge->scenario;
    const int64_t flushed_ms = model_earliest_flush_ms(judge, page);
    const struct period may_be_postponed =
        periods_next(judge->may_be_muted_or_acked[subject->alert], flushed_ms);
    const struct periods due =
        periods_without(judge->arena, subject->due, judge->may_be_muted_or_acked[subject->alert]);
    const struct period send_window = first_send_window(subject, due, may_be_postponed.end);
    if (send_window.end == NEVER ||
        !model_is_fault_free_except(judge, SENDER_FAULTS, flushed_ms, send_window.end))
        return;

    /* Narrow that to the time in which every replica has the alert muted or acknowledged. */
    struct periods must_be_postponed =
        periods_of(judge->arena, may_be_postponed.start, may_be_postponed.end);
    FOR_EACH_REPLICA (judge, node) {
        const struct alert_model *model = &judge->replicas[node].alerts[subject->alert];
        if (!periods_cover(model->must_fire, page->sent_ms, send_window.end))
            return;
        must_be_postponed =
            periods_and(judge->arena, must_be_postponed,
                        periods_or(judge->arena, model->must_mute, model->must_ack));
    }

    /* The flush of any replica can have started the steps, and a step can wait for group_wait. */
    const int64_t earliest_ms =
        earlier(flushed_ms, page->sent_ms - longest_peer_wait_ms(scenario) - PROPAGATION_MS);
    const int64_t latest_ms = page->sent_ms + scenario->group_wait_ms + GUARANTEE_MS;

    /* Find the first step that certainly falls due during the postponement. */
    size_t step = 0;
    while (step < STEPS && !periods_cover(must_be_postponed, earliest_ms + scenario->step_ms[step],
                                          latest_ms + scenario->step_ms[step]))
        step++;
    if (step == STEPS)
        return;

    const int64_t resumed_ms =
        periods_next(must_be_postponed, latest_ms + scenario->step_ms[step]).end;
    if (next_page_ms(subject, resumed_ms - scenario->receiver_latency_ms) > send_window.end)
        judge_fail(judge, CHECK_REMINDER_MISSED, subject->node, subject->alert, send_window.end,
                   "pager has not got the alert again after step %zu was postponed until %.3f s",
                   step + 1, seconds(resumed_ms));

    /* If the first step was postponed, the second keeps its distance from it. */
    const struct subject second_step =
        subject_of(judge, subject->node, subject->alert, RECEIVER_STEP2);
    const int64_t second_step_ms = next_page_ms(&second_step, resumed_ms);
    if (step == 0 &&
        second_step_ms + PROPAGATION_MS < resumed_ms + scenario->step_ms[1] - scenario->step_ms[0])
        judge_fail(judge, CHECK_STEP_EARLY, subject->node, subject->alert, second_step_ms,
                   "step2 got the alert although step 1 was postponed until %.3f s",
                   seconds(resumed_ms));
}

/* Applies check_postponement() to the first page of each incident. */
static void check_postponements(const struct subject *subject)
{
    bool has_started = false;
    FOR_EACH (message, subject->group_history->messages[RECEIVER_PAGER]) {
        if (!has_started && is_page(message, subject->alert))
            check_postponement(subject, message);
        if (lists_firing(message, subject->alert) ||
            model_ends_incident(subject->judge, message, subject->alert,
                                (struct period){ message->sent_ms, NEVER }))
            has_started = lists_firing(message, subject->alert);
    }
}

/* ---- Repeats and resolutions ---- */

/* A firing alert that is not acknowledged is sent again after repeat_interval. */
static void check_repeats(const struct subject *subject)
{
    struct judge *judge = subject->judge;

    /* No repeat is due before the first page, for repeat_interval after each page, and from a
     * message without the alert until the next page. */
    struct periods not_due = periods_of(judge->arena, 0, next_page_ms(subject, 0));
    FOR_EACH (message, subject->group_history->messages[subject->receiver]) {
        if (message->response != RESPONSE_ACCEPTED)
            continue;
        int64_t logged_ms =
            message->confirmed_ms == NEVER ? message->sent_ms : message->confirmed_ms;
        if (periods_overlap(judge->wrong_clock, message->sent_ms, logged_ms))
            logged_ms += judge->scenario->skew_max_ms;
        const int64_t repeat_ms = logged_ms + judge->scenario->repeat_interval_ms;
        periods_add(judge->arena, &not_due, message->sent_ms,
                    is_page(message, subject->alert) ? repeat_ms
                                                     : next_page_ms(subject, message->sent_ms));
    }

    /* Each page ends an overdue period, so one that lasts long enough for a send lacks its
     * repeat. */
    const struct periods overdue = periods_without(
        judge->arena, subject->due, periods_or(judge->arena, not_due, subject->model->may_ack));
    const struct period missed = first_send_window(subject, overdue, 0);
    if (missed.end != NEVER)
        judge_fail(judge, CHECK_REPEAT_MISSED, subject->node, subject->alert, missed.end,
                   "%s is due a repeat since %.3f s", receiver_name(subject->receiver),
                   seconds(missed.start));
}

/* Returns true if the replicas have only been restarted or replaced since a page, and one after the
 * other. Each has then been able to learn from a peer that the resolution is owed. */
static bool is_page_passed_to_new_replicas(const struct subject *subject,
                                           const struct message *page, int64_t until_ms)
{
    const struct judge *judge = subject->judge;
    const fault_set replacements = BIT(FAULT_RESTART) | BIT(FAULT_KILL) | BIT(FAULT_DISK_LOSS);
    if (judge->scenario->alertmanagers || page->confirmed_ms == NEVER ||
        !model_is_fault_free_except(judge, replacements | SENDER_FAULTS, page->sent_ms, until_ms))
        return false;

    /* At all times, some replica must have been running for long enough to have caught up. */
    struct periods informed = { 0 };
    FOR_EACH_REPLICA (judge, node) {
        const struct replica_model *replica = &judge->replicas[node];
        if (!periods_cover(replica->awake, page->sent_ms - SETTLE_MS,
                           page->confirmed_ms + PROPAGATION_MS) ||
            periods_overlap(replica->alerts[subject->alert].may_mute, page->sent_ms, until_ms))
            return false;
        informed = periods_or(judge->arena, informed,
                              periods_shift(judge->arena, replica->awake, 2 * SETTLE_MS, 0));
    }
    return periods_cover(informed, page->sent_ms, until_ms);
}

/* Requires that the alert of `page` is resolved. `next` is the next accepted message, or NULL. */
static void check_resolution(const struct subject *subject, const struct message *page,
                             const struct message *next, struct periods resolution_due)
{
    struct judge *judge = subject->judge;
    const struct period send_window = first_send_window(subject, resolution_due, page->sent_ms);
    const int64_t next_message_ms = next ? next->sent_ms : NEVER;
    if (next_message_ms <= send_window.end)
        return; /* A message came in time, or none was ever due. */

    /* The resolution is owed only if the replica had the firing alert and knows of the page, and if
     * neither muting nor a wrong clock interferes. */
    const struct period known = model_has_logged(judge, page, subject->node);
    const struct period firing = periods_next(subject->model->must_fire, page->sent_ms);
    const bool knows_page = known.start < firing.end && known.end > send_window.end;
    if (firing.start > page->sent_ms ||
        (!knows_page && !is_page_passed_to_new_replicas(subject, page, send_window.end)) ||
        periods_overlap(subject->model->may_mute, firing.end - 1, send_window.end) ||
        periods_overlap(judge->wrong_clock, page->sent_ms, send_window.end))
        return;

    /* A resolution needs the log entry of the page, which expires after two repeat intervals
     * unless a repeat renews it. */
    const bool can_repeat = periods_cover(subject->unmuted, page->sent_ms, send_window.end);
    if (!can_repeat && send_window.end > page->sent_ms + 2 * judge->scenario->repeat_interval_ms)
        return;

    if (model_may_drop_resolution(judge, subject->node, firing.end, send_window.end))
        return;

    judge_fail(judge, CHECK_RESOLUTION_MISSED, subject->node, subject->alert, send_window.end,
               "%s is due the resolution since %.3f s", receiver_name(subject->receiver),
               seconds(send_window.start));
}

/* Applies check_resolution() to each page, together with the message that follows it. */
static void check_resolutions(const struct subject *subject)
{
    const struct judge *judge = subject->judge;
    const struct periods resolution_due =
        periods_without(judge->arena, subject->can_send, subject->model->may_be_unresolved);
    const struct message *page = NULL, *previous = NULL;
    FOR_EACH (message, subject->group_history->messages[subject->receiver]) {
        if (message->response != RESPONSE_ACCEPTED)
            continue;
        if (page)
            check_resolution(subject, page, message, resolution_due);
        page = is_page(message, subject->alert) &&
                       (!previous || replaces_log_entry(judge, message, previous))
                   ? message
                   : NULL;
        previous = message;
    }
    if (page)
        check_resolution(subject, page, NULL, resolution_due);
}

/* An alert drops out of the notification log while it is muted. If it ends unmuted and its group is
 * still open at the pager, the next message must resolve it, whichever replica received the end. */
static void check_omitted_resolutions(const struct subject *subject)
{
    struct judge *judge = subject->judge;
    const struct message *page = NULL;
    FOR_EACH (message, subject->group_history->messages[RECEIVER_PAGER]) {
        if (message->response != RESPONSE_ACCEPTED)
            continue;
        if (lists_firing(message, subject->alert) || lists_resolved(message, subject->alert)) {
            page = is_page(message, subject->alert) ? message : NULL;
            continue;
        }
        if (!page)
            continue;

        const struct period firing = periods_next(subject->model->must_fire, page->sent_ms);
        const bool has_ended =
            firing.start <= page->sent_ms &&
            !periods_overlap(subject->model->may_be_unresolved,
                             model_earliest_flush_ms(judge, message), message->sent_ms);
        const bool has_log_entry =
            message->sent_ms < page->sent_ms + 2 * judge->scenario->repeat_interval_ms;
        if (message->node == subject->node && has_ended && has_log_entry &&
            periods_cover(subject->unmuted, firing.end - 1, message->sent_ms) &&
            model_is_fault_free_except(judge, SENDER_FAULTS, page->sent_ms, message->sent_ms))
            judge_fail(judge, CHECK_RESOLUTION_MISSED, subject->node, subject->alert,
                       message->sent_ms, "pager got a message that omits the resolution");
        if (!message->firing)
            page = NULL;
    }
}

/* Checks that a receiver has got every notification of an alert that one replica had to send. A
 * fallback needs no repeats, and the chat integration has send_resolved: false. */
static void check_subject(struct judge *judge, size_t node, size_t alert, enum receiver receiver)
{
    if (!(judge->history->groups[judge->history->alerts[alert].group].receivers & BIT(receiver)))
        return;

    struct subject subject = subject_of(judge, node, alert, receiver);
    if (receiver_is_step(receiver))
        subject.due = step_due(&subject);
    else if (receiver == RECEIVER_FALLBACK)
        subject.due = fallback_due(&subject);

    check_unlisted(&subject);
    check_new_incidents(&subject);
    if (receiver == RECEIVER_PAGER) {
        check_group_reopens(&subject);
        check_omitted_resolutions(&subject);
    }
    if (receiver == RECEIVER_PAGER && (subject.group_history->receivers & BIT(RECEIVER_STEP1)))
        check_postponements(&subject);
    if (receiver != RECEIVER_FALLBACK)
        check_repeats(&subject);
    if (receiver != RECEIVER_CHAT)
        check_resolutions(&subject);
}

void check_required(struct judge *judge)
{
    for (size_t alert = 0; alert < ALERTS; alert++)
        for (enum receiver receiver = 0; receiver < RECEIVERS; receiver++)
            FOR_EACH_REPLICA (judge, node)
                check_subject(judge, node, alert, receiver);
}
