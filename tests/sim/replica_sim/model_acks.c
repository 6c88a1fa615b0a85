/* Models how long an acknowledgement or an escalation lasts.
 *
 * Both end when a flush finds the alert resolved, unless a Prometheus or a rule then renews a firing
 * that began before them. An end between two flushes changes neither. The judge does not see
 * flushes, so it infers them from the attempts to notify and from the group's interval. */
#include "judge.h"

bool model_ends_incident(const struct judge *judge, const struct message *message, size_t alert,
                         struct period during)
{
    return lists_resolved(message, alert) &&
           !periods_overlap(model_may_refute(judge, alert, message->sent_ms), during.start,
                            during.end);
}

/* Returns true if a gap in an alert's firing certainly lies between two flushes of its group, so
 * that no replica has noticed it. The evidence is that the gap is shorter than group_interval and
 * that the pager got no resolution, although nothing would have prevented one. */
static bool is_between_flushes(const struct judge *judge, size_t alert, struct period gap)
{
    const struct scenario *scenario = judge->scenario;
    const struct group_history *group =
        &judge->history->groups[judge->history->alerts[alert].group];
    const int64_t until_ms = gap.end + scenario->group_interval_ms +
                             (int64_t)scenario->nodes * scenario->peer_timeout_ms;
    if (gap.end - gap.start >= scenario->group_interval_ms || until_ms > judge->history->end_ms ||
        !model_is_fault_free_except(judge, NO_FAULTS, gap.start - scenario->lifetime_ms,
                                    until_ms) ||
        periods_overlap(group->outages, 0, until_ms))
        return false;

    /* A muted resolution may not be sent. */
    FOR_EACH_REPLICA (judge, node)
        FOR_EACH_ALERT (member, model_members(judge, judge->history->alerts[alert].group))
            if (periods_overlap(judge->replicas[node].alerts[member].may_mute, gap.start, until_ms))
                return false;

    /* The pager's last message must be a page from before the gap. */
    const struct message *last = NULL;
    FOR_EACH (message, group->messages[RECEIVER_PAGER])
        if (message->sent_ms <= until_ms)
            last = message;
    return last && lists_firing(last, alert) && last->confirmed_ms + PROPAGATION_MS < gap.start;
}

/* Returns the periods in which no flush on any replica can have found the alert ended. */
static struct periods incident_continues(const struct judge *judge, size_t alert)
{
    struct arena *arena = judge->arena;
    struct periods gaps = { 0 }, breaks = periods_of(arena, LONG_AGO, 0);
    FOR_EACH_REPLICA (judge, node) {
        const struct alert_model *model = &judge->replicas[node].alerts[alert];
        gaps = periods_or(
            arena, gaps,
            periods_without(arena, judge->history->machines[node].running, model->unresolved));
    }

    /* A flush can find the end in a gap, when it sends a new end, and after a wrong clock. */
    FOR_EACH (gap, gaps)
        if (!is_between_flushes(judge, alert, *gap))
            periods_add(arena, &breaks, gap->start, gap->end);
    for (enum receiver receiver = 0; receiver < RECEIVERS; receiver++)
        FOR_EACH (message,
                  judge->history->groups[judge->history->alerts[alert].group].messages[receiver])
            if (lists_resolved(message, alert))
                periods_add(arena, &breaks, model_earliest_flush_ms(judge, message),
                            message->sent_ms + judge->scenario->receiver_latency_ms);
    const struct period refuted = model_refutes_ends(judge, alert);
    breaks = periods_without(arena, breaks, periods_of(arena, refuted.start, refuted.end));
    periods_add(arena, &breaks, periods_next(judge->wrong_clock, 0).start, NEVER);
    return periods_not(arena, breaks);
}

/* Returns the periods in which a replica must know of a flush that has ended an acknowledgement. */
static struct periods ack_ended(const struct judge *judge, size_t node, size_t alert,
                                int64_t created_ms)
{
    struct arena *arena = judge->arena;
    const size_t group = judge->history->alerts[alert].group;
    const struct replica_model *replica = &judge->replicas[node];
    struct periods result = { 0 };
    if (periods_overlap(judge->wrong_clock, created_ms, NEVER))
        return result;

    /* The end that a resolution reports must be later than the acknowledgement. */
    FOR_EACH (message, judge->history->groups[group].messages[RECEIVER_PAGER]) {
        const struct period firing =
            periods_next(judge->replicas[message->node].alerts[alert].must_fire, created_ms);
        if (!lists_resolved(message, alert) || model_earliest_flush_ms(judge, message) <=
                                                   later(firing.start, created_ms + PROPAGATION_MS))
            continue;
        const struct period known =
            model_has_write(judge, WRITE_REPORT, message->node, message->confirmed_ms, node);
        periods_add(arena, &result, known.start, known.end);
    }

    /* A flush also counts if it sends nothing. */
    const struct periods closed =
        periods_without(arena, replica->can_send[group], replica->alerts[alert].may_be_unresolved);
    FOR_EACH (firing, replica->alerts[alert].must_fire) {
        const int64_t flush_ms =
            model_first_send_window(judge, node, group, closed, firing->end).end;
        if (firing->end <= created_ms ||
            periods_overlap(replica->data_loss, firing->start, flush_ms))
            continue;
        const struct period known = model_has_write(judge, WRITE_REPORT, node, flush_ms, node);
        periods_add(arena, &result, known.start, known.end);
    }
    return periods_without(arena, result, model_may_refute(judge, alert, created_ms + RACE_MS));
}

/* Adds the periods in which an acknowledgement may and must apply to its alerts on a replica. */
static void add_ack(struct judge *judge, const struct silence_history *ack, size_t node)
{
    struct arena *arena = judge->arena;
    const struct bounds active = model_silence(judge, ack, node);
    const int64_t created_ms = ack->writes.v[0].sent_ms;
    FOR_EACH_ALERT (alert, ack->alerts) {
        struct alert_model *model = &judge->replicas[node].alerts[alert];
        const struct periods may =
            periods_without(arena, active.may, ack_ended(judge, node, alert, created_ms));
        model->may_ack = periods_or(arena, model->may_ack, may);

        /* It certainly applies only until the end of the incident during which it was created. */
        const struct period incident = periods_next(judge->incident_continues[alert], created_ms);
        const struct periods must =
            periods_and(arena, active.must, periods_of(arena, 0, incident.end));
        if (incident.start < created_ms)
            model->must_ack = periods_or(arena, model->must_ack, must);
    }
}

void model_acks(struct judge *judge)
{
    for (size_t alert = 0; alert < ALERTS; alert++)
        judge->incident_continues[alert] = incident_continues(judge, alert);

    FOR_EACH_REPLICA (judge, node) {
        FOR_EACH (silence, judge->history->silences)
            if (silence->is_ack)
                add_ack(judge, silence, node);
        for (size_t alert = 0; alert < ALERTS; alert++) {
            const struct alert_model *model = &judge->replicas[node].alerts[alert];
            const struct periods own = periods_or(judge->arena, model->may_mute, model->may_ack);
            judge->may_be_muted_or_acked[alert] =
                periods_or(judge->arena, judge->may_be_muted_or_acked[alert], own);
            judge->may_be_acked[alert] =
                periods_or(judge->arena, judge->may_be_acked[alert], model->may_ack);
        }
    }
}
