/* Implements escalation and fallback on top of the derived routes of route.h.
 *
 * An alert is a member of the groups of all its derived routes from the start. Those groups are
 * flushed like any other, which gives them muting, deduplication, failover, retries and
 * resolutions. This file adds two things:
 *
 * - Selection. A flush notifies only the alerts that are due. An alert is due for an escalation
 *   step once the step's `after` has passed on its escalation timer, unless it is acknowledged. It
 *   is due for a fallback while the primary's delivery is overdue.
 * - Timers. A group is also flushed when an alert becomes due. An additional flush is harmless,
 *   because it is deduplicated.
 *
 * An escalation timer (struct alert_escalation) is stored and replicated with its alert. It starts
 * at the first flush of the configured route in which the alert is firing and not muted, and stops
 * at the first in which it is resolved. Flapping between flushes therefore does not affect it. A
 * new incident starts the steps again if it is notified, or if it ends an acknowledgement.
 *
 * A fallback group has failing_since, which is local to the replica and is persisted with the
 * group's timer. */
#include "dispatch/dispatch_int.h"

#include "base/minmax.h"
#include "silence/ack.h"

/* While an alert is due but muted, acknowledged or uncertain, its group is flushed this often, so
 * that the end of that condition is noticed without waiting for group_interval. */
static const int64_t RECHECK_MS = 10000;

/* Returns the escalation timer that an alert has for the group's route, or NULL. */
static struct alert_escalation *timer_of(const struct group *group, const struct alert_slot *slot)
{
    return slot->listed ? alert_reports_escalation(slot->reports, group->route->escalation_id)
                        : NULL;
}

/* Returns true if an acknowledgement of the alert from this time or later is active. */
static bool is_acknowledged_since(struct dispatch *dispatcher, const struct alert_slot *slot,
                                  wall_ms since)
{
    return ack_index_find(silencer_acks(dispatcher->silencer, dispatcher->wall), slot->fp, since,
                          dispatcher->wall) != NULL;
}

/* Returns from when the group notifies an alert, disregarding acknowledgements, or 0 if it is not
 * going to. */
static wall_ms due_at(const struct dispatch *dispatcher, const struct group *group,
                      const struct alert_slot *slot)
{
    const struct route *route = group->route;
    if (!slot->listed || alert_slot_state(slot, dispatcher->wall) == ALERT_RESOLVED ||
        (route->kind == ROUTE_FALLBACK && !group->failing_since))
        return 0;

    wall_ms step = 0;
    if (route->step) {
        const struct alert_escalation *timer = timer_of(group, slot);
        if (!timer || !timer->started_at)
            return 0;
        step = timer->started_at + route->step_after_ms;
    }
    return route->kind == ROUTE_FALLBACK
               ? max_i64(step, group->failing_since + route->fallback_after_ms)
               : step;
}

static bool has_passed(const struct dispatch *dispatcher, wall_ms due)
{
    return due != 0 && due <= wire_time_to_ms(dispatcher->wall);
}

/* Makes sure that the group is flushed at a wall-clock time, or as soon as its batch is
 * complete. */
static void flush_at(struct dispatch *dispatcher, struct group *group, wall_ms due)
{
    const int64_t wait_ms = max_i64(due - wire_time_to_ms(dispatcher->wall), 0);
    dispatch_group_flush_by(
        dispatcher, group,
        mono_add(dispatcher->now, max_i64(wait_ms, group->batch_until.ms - dispatcher->now.ms)));
}

bool dispatch_derived_select(void *arg, void *owner, const struct alert_slot *slot)
{
    struct dispatch *dispatcher = arg;
    const struct group *group = owner;
    return has_passed(dispatcher, due_at(dispatcher, group, slot)) &&
           !(group->route->step &&
             is_acknowledged_since(dispatcher, slot, slot->incident.began_at));
}

wall_ms dispatch_derived_due(const struct dispatch *dispatcher, const struct route *route,
                             fingerprint group_labels, fingerprint alert)
{
    const struct group *group = dispatch_group_find(dispatcher, route, group_labels);
    const struct alert_slot *slot = alert_store_get(dispatcher->alerts, alert);
    return group && slot ? due_at(dispatcher, group, slot) : 0;
}

/* ---- Escalation timers ---- */

static void save_timer(struct dispatch *dispatcher, struct alert_slot *slot)
{
    slot->reports->unsaved.needs_broadcast = true;
    alert_store_changed(dispatcher->alerts, dispatcher->wall, slot);
}

static bool has_steps(const struct group *group)
{
    return group->route->kind == ROUTE_CONFIGURED && group->route->escalation_id != 0;
}

/* Starts the timers of the alerts that the flush of the group has to notify, and schedules their
 * steps. */
static void start_timers(struct dispatch *dispatcher, const struct group *group)
{
    size_t n;
    const struct notify_alert *alerts = notify_flush_alerts(group->flush, &n);
    for (size_t i = 0; i < n; i++) {
        struct alert_slot *slot = alerts[i].slot;
        if (alerts[i].muted || alert_slot_state(slot, dispatcher->wall) != ALERT_FIRING ||
            !slot->listed)
            continue;
        struct alert_escalation *timer =
            alert_reports_add_escalation(slot->reports, group->route->escalation_id);
        if (timer->started_at)
            continue;
        timer->started_at = max_i64(wire_time_to_ms(dispatcher->wall), timer->reset_at);
        save_timer(dispatcher, slot);

        for (uint32_t k = 0; k < group->route->derived_count; k++) {
            const struct route *route =
                route_tree_at(dispatcher->config.routes, group->route->derived_first + k);
            struct group *step =
                route->step ? dispatch_group_find(dispatcher, route, group->fp) : NULL;
            if (step)
                dispatch_derived_alert_updated(dispatcher, step, slot, /*is_new=*/true);
        }
    }
}

void dispatch_escalation_stop_resolved(struct dispatch *dispatcher, const struct group *group,
                                       const struct notify_alert *alerts, size_t n)
{
    for (size_t i = 0; has_steps(group) && i < n; i++) {
        struct alert_slot *slot = alerts[i].slot;
        const bool is_sent_as_resolved = alerts[i].state == ALERT_RESOLVED || alerts[i].ended_later;
        if (!is_sent_as_resolved || alert_slot_state(slot, dispatcher->wall) != ALERT_RESOLVED)
            continue;

        struct alert_escalation *timer = timer_of(group, slot);
        if (!timer || !timer->started_at)
            continue;
        timer->reset_at = max_i64(wire_time_to_ms(dispatcher->wall), timer->started_at + 1);
        timer->started_at = 0;
        save_timer(dispatcher, slot);
    }
}

/* Stops and starts timers again when a delivery has something to send. After a wait, it may send
 * newer alert states than those with which its flush began. */
static void update_timers(struct dispatch *dispatcher, const struct group *group)
{
    size_t n;
    const struct notify_alert *alerts = notify_flush_alerts(group->flush, &n);
    dispatch_escalation_stop_resolved(dispatcher, group, alerts, n);
    start_timers(dispatcher, group);
}

/* Starts the steps again if a timer belongs to an earlier incident, and the primary receiver is
 * going to be notified of the new one or had acknowledged the earlier one. */
static void restart_for_new_incident(struct dispatch *dispatcher, const struct group *group,
                                     struct alert_slot *slot)
{
    struct alert_escalation *timer = timer_of(group, slot);
    if (!timer || !timer->started_at || timer->started_at >= slot->incident.seen_at)
        return;

    /* If the new incident is notified again, the timer stops, and the next flush starts it. That
     * applies only to a recent incident, because a replica that was down may report reopened_at
     * long afterwards. If only the earlier incident is acknowledged, the timer counts from the new
     * one. */
    const bool is_recent = wire_time_to_ms(dispatcher->wall) - slot->incident.seen_at <=
                           group->route->group_interval_ms;
    if (is_recent && timer->started_at < slot->incident.reopened_at)
        timer->started_at = 0;
    else if (is_acknowledged_since(dispatcher, slot, timer->reset_at) &&
             !is_acknowledged_since(dispatcher, slot, slot->incident.began_at))
        timer->started_at = slot->incident.seen_at;
    else
        return;
    timer->reset_at = slot->incident.seen_at;
    save_timer(dispatcher, slot);
}

/* ---- Flush timers ---- */

void dispatch_derived_alert_updated(struct dispatch *dispatcher, struct group *group,
                                    struct alert_slot *slot, bool is_new)
{
    if (group->route->step)
        restart_for_new_incident(dispatcher, group, slot);
    const wall_ms due = due_at(dispatcher, group, slot);

    /* The last flush has covered the due times up to checked_at, but not an alert that has joined
     * an escalation step since then. */
    if (due != 0 && (due > group->checked_at || (is_new && group->route->kind == ROUTE_ESCALATION)))
        flush_at(dispatcher, group, due);
}

size_t dispatch_derived_flush_started(struct dispatch *dispatcher, struct group *group,
                                      struct notify_alert *alerts, size_t n)
{
    size_t newly_due = 0;
    wall_ms next = 0;
    for (size_t i = 0; i < n; i++) {
        const struct alert_escalation *timer = timer_of(group, alerts[i].slot);
        if (timer && group->route->step)
            alerts[i].restarted_at = timer->reset_at;

        const wall_ms due = due_at(dispatcher, group, alerts[i].slot);
        if (has_passed(dispatcher, due)) {
            if (due > group->checked_at &&
                dispatch_derived_select(dispatcher, group, alerts[i].slot))
                newly_due++;
        } else if (due != 0 && (next == 0 || due < next)) {
            next = due;
        }
    }
    group->checked_at = wire_time_to_ms(dispatcher->wall);

    /* Alerts that arrived one by one also become due one by one. They are batched for group_wait,
     * or a storm would cause one notification per alert. */
    if (newly_due && group->route->step)
        group->batch_until = mono_add(dispatcher->now, group->route->group_wait_ms);
    if (next)
        flush_at(dispatcher, group, next);
    return newly_due;
}

/* Returns true if the flush left out a due alert because it is muted, acknowledged or uncertain. */
static bool has_withheld_alert(const struct dispatch *dispatcher, const struct group *group,
                               const struct notify_flush *flush)
{
    size_t n;
    const struct notify_alert *alerts = notify_flush_alerts(flush, &n);
    for (size_t i = 0; i < n; i++)
        if ((alerts[i].muted || group->muted_by_count || alerts[i].state == ALERT_UNCERTAIN) &&
            has_passed(dispatcher, due_at(dispatcher, group, alerts[i].slot)))
            return true;
    return false;
}

/* ---- Fallback ---- */

static struct group *fallback_of(const struct dispatch *dispatcher, const struct group *group)
{
    return group->route->fallback
               ? dispatch_group_find(dispatcher, group->route->fallback, group->fp)
               : NULL;
}

/* Records that the primary has been failing since `since`, unless an earlier time is known. */
static void start_failing(struct dispatch *dispatcher, struct group *fallback, wall_ms since)
{
    if (fallback->failing_since && fallback->failing_since <= since)
        return;
    fallback->failing_since = since;
    flush_at(dispatcher, fallback, since + fallback->route->fallback_after_ms);
    dispatch_group_save(dispatcher, fallback);
}

void dispatch_derived_progress(void *arg, void *owner, enum notify_progress progress)
{
    struct dispatch *dispatcher = arg;
    const struct group *group = owner;
    struct group *fallback = fallback_of(dispatcher, group);
    const wall_ms now = wire_time_to_ms(dispatcher->wall);

    switch (progress) {
    case NOTIFY_PROGRESS_FILTERED:
        if (has_steps(group))
            start_timers(dispatcher, group);
        break;
    case NOTIFY_PROGRESS_WITHHELD:
    case NOTIFY_PROGRESS_ADDITIONAL:
        break;
    case NOTIFY_PROGRESS_NEEDED:
        if (has_steps(group))
            update_timers(dispatcher, group);

        /* The primary counts as failing from the time it has something to send until a flush
         * succeeds. */
        if (fallback)
            start_failing(dispatcher, fallback, now);
        break;
    case NOTIFY_PROGRESS_FAILED:
        if (fallback)
            fallback->primary_failure = notify_flush_failure(group->flush);
        break;
    case NOTIFY_PROGRESS_REJECTED:
        /* A permanent error ends the wait, so date the failure back by its whole length. The time
         * must not be 0, which means no failure. */
        if (fallback) {
            start_failing(dispatcher, fallback,
                          max_i64(now - fallback->route->fallback_after_ms, 1));
            dispatch_group_flush_by(dispatcher, fallback, dispatcher->now);
        }
        break;
    case NOTIFY_PROGRESS_SENT:
        if (group->route->kind != ROUTE_CONFIGURED)
            counter_add(group->route->kind == ROUTE_FALLBACK ? &dispatcher->stats.fallbacks_sent
                                                             : &dispatcher->stats.escalations_sent,
                        1);
        break;
    }
}

/* Ends the failure of the group's receiver. The rest of the chain is then not needed either. */
static void stop_failing(struct dispatch *dispatcher, const struct group *group)
{
    for (const struct route *route = group->route->fallback; route; route = route->fallback) {
        struct group *fallback = dispatch_group_find(dispatcher, route, group->fp);
        if (fallback && fallback->failing_since) {
            fallback->failing_since = 0;
            fallback->primary_failure = (struct notification_failure){ 0 };
            dispatch_group_save(dispatcher, fallback);
        }
    }
}

void dispatch_derived_flush_done(struct dispatch *dispatcher, struct group *group,
                                 const struct notify_flush *flush)
{
    if (notify_flush_ok(flush))
        stop_failing(dispatcher, group);
    if (group->route->kind != ROUTE_CONFIGURED && has_withheld_alert(dispatcher, group, flush))
        dispatch_group_flush_by(dispatcher, group, mono_add(dispatcher->now, RECHECK_MS));
}
