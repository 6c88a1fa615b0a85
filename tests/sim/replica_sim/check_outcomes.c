/* Compares the outcomes that replicas report for incidents with the messages that receivers got.
 *
 * In any run, `notified` needs an accepted message. Without faults other than errors of the
 * receivers, the messages determine every outcome. */
#include "judge.h"

#define DECIDABLE_FAULTS                                                                           \
    (BIT(FAULT_RECEIVER_ERRORS) | BIT(FAULT_GROUP_ERRORS) | BIT(FAULT_SINGLE_ERROR))

enum { MARGIN_MS = 60000 }; /* Covers the peer wait and the last attempt of a delivery. */

/* What the messages for one receiver show about an alert in a period. */
struct evidence {
    bool accepted, confirmed;
    bool failed_here;  /* The replica itself has failed to send the alert. */
    bool group_failed; /* Any attempt for the group has failed. */
};

/* Summarizes the attempts during `period` to send the outcome's alert to its receiver. A message is
 * accepted when the receiver takes it, and confirmed when its sender has read that response. */
static struct evidence find_evidence(const struct judge *judge, size_t node,
                                     const struct reported_outcome *outcome, struct period period)
{
    struct evidence found = { 0 };
    const struct group_history *group =
        &judge->history->groups[judge->history->alerts[outcome->alert].group];
    FOR_EACH (message, group->messages[outcome->receiver]) {
        const bool has_alert = lists_firing(message, outcome->alert);
        const bool is_accepted = message->response == RESPONSE_ACCEPTED;
        if (message->sent_ms > period.end)
            break;

        /* A delivery fails from its first attempt until its deadline. */
        found.group_failed |=
            !is_accepted &&
            message->sent_ms + judge->scenario->group_interval_ms + MARGIN_MS >= period.start;
        if (message->ended_ms < period.start)
            continue;
        found.accepted |= has_alert && is_accepted;
        found.confirmed |= has_alert && message->confirmed_ms < period.end;
        found.failed_here |= has_alert && !is_accepted && message->node == node &&
                             message->sent_ms >= period.start && message->ended_ms < period.end;
    }
    return found;
}

/* Returns the replica's outcome for the last incident that began by a time, or NULL. */
static const struct reported_outcome *outcome_at(const struct judge *judge, size_t node,
                                                 size_t alert, enum receiver receiver,
                                                 int64_t at_ms)
{
    const struct reported_outcome *found = NULL;
    FOR_EACH (outcome, judge->history->machines[node].outcomes)
        if (outcome->alert == alert && outcome->receiver == receiver &&
            outcome->kind != REPORTED_OPEN && outcome->began_ms <= at_ms &&
            (!found || outcome->began_ms > found->began_ms))
            found = outcome;
    return found;
}

/* Checks that an outcome other than `notified` agrees with the messages for its incident. */
static void check_unnotified(struct judge *judge, size_t node,
                             const struct reported_outcome *outcome)
{
    /* Messages after the start of the next incident are about that one. */
    struct period period = { outcome->began_ms, outcome->recorded_ms };
    period.end = earlier(
        period.end,
        periods_next(judge->history->alerts[outcome->alert].incidents, outcome->began_ms).end +
            judge->scenario->lifetime_ms);
    FOR_EACH (next, judge->history->machines[node].outcomes)
        if (next->alert == outcome->alert && next->receiver == outcome->receiver &&
            next->began_ms > outcome->began_ms)
            period.end = earlier(period.end, next->began_ms);

    const struct evidence found = find_evidence(judge, node, outcome, period);
    const struct alert_model *model = &judge->replicas[node].alerts[outcome->alert];
    const char *problem = NULL;
    if (found.confirmed)
        problem = "was notified";
    else if (outcome->kind == REPORTED_UNKNOWN)
        problem = "is unknown without a fault";
    else if (outcome->kind != REPORTED_FAILED && found.failed_here)
        problem = "could not be notified";
    else if (outcome->kind == REPORTED_FAILED &&
             !find_evidence(judge, node, outcome,
                            (struct period){ outcome->began_ms, outcome->recorded_ms })
                  .group_failed)
        problem = "had no failure";
    else if (outcome->kind == REPORTED_MUTED &&
             !periods_overlap(model->may_mute, outcome->began_ms, outcome->recorded_ms))
        problem = "was not muted";
    if (problem)
        judge_fail(judge, CHECK_WRONG_OUTCOME, node, outcome->alert, outcome->recorded_ms,
                   "%s has outcome %d for the incident of %.3f s, but %s",
                   receiver_name(outcome->receiver), (int)outcome->kind, seconds(outcome->began_ms),
                   problem);
}

/* Checks that each incident of which the replica had a report has an outcome for the pager. */
static void check_complete(struct judge *judge, size_t node, size_t alert)
{
    const struct scenario *scenario = judge->scenario;
    const struct alert_history *alert_history = &judge->history->alerts[alert];
    const struct group_history *group = &judge->history->groups[alert_history->group];

    /* An incident this close to the end of the run may not have an outcome yet. The bound allows
     * for the expiry of the alert and three flushes with their peer waits. */
    const int64_t settled_ms =
        scenario->lifetime_ms + scenario->resolve_timeout_ms + scenario->group_wait_ms + MARGIN_MS +
        3 * (scenario->group_interval_ms + (int64_t)scenario->nodes * scenario->peer_timeout_ms);
    if (!(group->receivers & BIT(RECEIVER_PAGER)) || source_is_heartbeat(alert_history->source))
        return;

    FOR_EACH (report, alert_history->reports) {
        const int64_t at_ms = report->received_ms[node];
        if (report->state != REPORT_FIRING || at_ms == NEVER ||
            periods_overlap(alert_history->incidents, judge->history->end_ms - settled_ms, NEVER))
            continue;
        const struct reported_outcome *outcome =
            outcome_at(judge, node, alert, RECEIVER_PAGER, at_ms + 1);
        if (!outcome || (outcome->kind != REPORTED_NOTIFIED && outcome->recorded_ms < at_ms))
            judge_fail(judge, CHECK_WRONG_OUTCOME, node, alert, at_ms, "the report has no outcome");
    }
}

/* Checks the incident outcomes that each replica has recorded. `notified` always needs an accepted
 * message. Other outcomes and missing ones are judged only if the run has no faults other than
 * receiver errors, because only then do the messages determine them. */
void check_outcomes(struct judge *judge)
{
    const struct scenario *scenario = judge->scenario;
    const bool is_decidable = !(scenario->faults & ~DECIDABLE_FAULTS);
    const int64_t skew_ms =
        scenario->faults & BIT(FAULT_CLOCK_SKEW) ? 2 * scenario->skew_max_ms : 0;
    FOR_EACH_REPLICA (judge, node) {
        FOR_EACH (outcome, judge->history->machines[node].outcomes) {
            const struct period period = { outcome->began_ms - skew_ms, outcome->recorded_ms };
            if (outcome->kind == REPORTED_NOTIFIED &&
                !find_evidence(judge, node, outcome, period).accepted)
                judge_fail(judge, CHECK_WRONG_OUTCOME, node, outcome->alert, outcome->recorded_ms,
                           "%s has accepted nothing since %.3f s", receiver_name(outcome->receiver),
                           seconds(outcome->began_ms));
            else if (outcome->kind != REPORTED_NOTIFIED && outcome->kind != REPORTED_OPEN &&
                     is_decidable)
                check_unnotified(judge, node, outcome);
        }
        for (size_t alert = 0; is_decidable && alert < ALERTS; alert++)
            check_complete(judge, node, alert);
    }
}
