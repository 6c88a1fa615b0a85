/* Implements escalation and fallback on top of the derived routes of route.h.
 *
 * An alert is a member of the groups of all its derived routes from the start. Those groups are
 * flushed like any other, which gives them muting, deduplication, failover, retries and resolutions.
 * This file adds two things:
 *
 * - Selection. A flush notifies only the alerts that are due. An alert is due for an escalation step
 *   once the step's `after` has passed on its escalation timer, unless it is acknowledged.
 *   It is due for a fallback while the primary's delivery is overdue.
 * - Timers. A group is also flushed when an alert becomes due. An additional flush is harmless,
 *   because it is deduplicated.
 *
 * An escalation timer (struct alert_escalation) is stored and replicated with its alert. It starts
 * at the first flush of the configured route in which the alert is firing and not muted, and stops at
 * the first in which it is resolved. Flapping between flushes therefore does not affect it. A new
 * incident starts the steps again if it is notified, or if it ends an acknowledgement.
 *
 * A fallback group has failing_since, which is local to the replica and is persisted with the
 * group's timer. */
#include "dispatch/dispatch_int.h"

#include "silence/ack.h"

/* While an alert is due but muted, acknowledged or uncertain, its group is flushed this often, so
 * that the end of that condition is noticed without waiting for group_interval. */
static const int64_t RECHECK_MS = 10000;

/* Returns the escalation timer that an alert has for g's route, or NULL. */
static struct alert_escalation *timer_of(const struct group *g, const struct alert_slot *s)
{
    return s->listed ? alert_reports_escalation(s->reports, g->route->escalation_id) : NULL;
}

/* Returns true if an acknowledgement of the alert from this time or later is active. */
static bool is_acknowledged_since(struct dispatch *d, const struct alert_slot *s, wall_ms since)
{
    return ack_index_find(silencer_acks(d->silencer, d->wall), s->fp, since, d->wall) != NULL;
}

/* Returns from when g notifies an alert, disregarding acknowledgements, or 0 if it is not going to. */
static wall_ms due_at(const struct dispatch *d, const struct group *g, const struct alert_slot *s)
{
    const struct route *r = g->route;
    if (!s->listed || alert_slot_state(s, d->wall) == ALERT_RESOLVED ||
        (r->kind == ROUTE_FALLBACK && !g->failing_since))
        return 0;

    wall_ms step = 0;
    if (r->step) {
        const struct alert_escalation *timer = timer_of(g, s);
        if (!timer || !timer->started_at)
            return 0;
        step = timer->started_at + r->step_after_ms;
    }
    return r->kind == ROUTE_FALLBACK ? wall_max(step, g->failing_since + r->fallback_after_ms)
                                     : step;
}

static bool has_passed(const struct dispatch *d, wall_ms due)
{
    return due != 0 && due <= wire_time_to_ms(d->wall);
}

/* Makes sure that g is flushed at a wall-clock time, or as soon as its batch is complete. */
static void flush_at(struct dispatch *d, struct group *g, wall_ms due)
{
    const int64_t wait_ms = wall_max(due - wire_time_to_ms(d->wall), 0);
    dispatch_group_flush_by(d, g,
                            mono_add(d->now, wall_max(wait_ms, g->batch_until.ms - d->now.ms)));
}

bool dispatch_derived_select(void *arg, void *owner, const struct alert_slot *s)
{
    struct dispatch *d = arg;
    const struct group *g = owner;
    return has_passed(d, due_at(d, g, s)) &&
           !(g->route->step && is_acknowledged_since(d, s, s->incident.began_at));
}

wall_ms dispatch_derived_due(const struct dispatch *d, const struct route *r,
                             fingerprint group_labels, fingerprint alert)
{
    const struct group *g = dispatch_group_find(d, r, group_labels);
    const struct alert_slot *s = alert_store_get(d->alerts, alert);
    return g && s ? due_at(d, g, s) : 0;
}

/* ---- Escalation timers ---- */

static void save_timer(struct dispatch *d, struct alert_slot *s)
{
    s->reports->unsaved.needs_broadcast = true;
    alert_store_changed(d->alerts, d->wall, s);
}

static bool has_steps(const struct group *g)
{
    return g->route->kind == ROUTE_CONFIGURED && g->route->escalation_id != 0;
}

/* Starts the timers of the alerts that the flush of g has to notify, and schedules their steps. */
static void start_timers(struct dispatch *d, const struct group *g)
{
    size_t n;
    const struct notify_alert *alerts = notify_flush_alerts(g->flush, &n);
    for (size_t i = 0; i < n; i++) {
        struct alert_slot *s = alerts[i].slot;
        if (alerts[i].muted || alert_slot_state(s, d->wall) != ALERT_FIRING || !s->listed)
            continue;
        struct alert_escalation *timer =
            alert_reports_add_escalation(s->reports, g->route->escalation_id);
        if (timer->started_at)
            continue;
        timer->started_at = wall_max(wire_time_to_ms(d->wall), timer->reset_at);
        save_timer(d, s);

        for (uint32_t k = 0; k < g->route->derived_count; k++) {
            const struct route *r = route_tree_at(d->config.routes, g->route->derived_first + k);
            struct group *step = r->step ? dispatch_group_find(d, r, g->fp) : NULL;
            if (step)
                dispatch_derived_alert_updated(d, step, s, true);
        }
    }
}

void dispatch_escalation_stop_resolved(struct dispatch *d, const struct group *g,
                                       const struct notify_alert *alerts, size_t n)
{
    for (size_t i = 0; has_steps(g) && i < n; i++) {
        struct alert_slot *s = alerts[i].slot;
        const bool is_sent_as_resolved = alerts[i].state == ALERT_RESOLVED || alerts[i].ended_later;
        if (!is_sent_as_resolved || alert_slot_state(s, d->wall) != ALERT_RESOLVED)
            continue;

        struct alert_escalation *timer = timer_of(g, s);
        if (!timer || !timer->started_at)
            continue;
        timer->reset_at = wall_max(wire_time_to_ms(d->wall), timer->started_at + 1);
        timer->started_at = 0;
        save_timer(d, s);
    }
}

/* Follows a delivery that has waited, and sends newer states than those of its flush. */
static void update_timers(struct dispatch *d, const struct group *g)
{
    size_t n;
    const struct notify_alert *alerts = notify_flush_alerts(g->flush, &n);
    dispatch_escalation_stop_resolved(d, g, alerts, n);
    start_timers(d, g);
}

/* Starts the steps again if a timer belongs to an earlier incident, and the primary receiver is going
 * to be notified of the new one or had acknowledged the earlier one. */
static void restart_for_new_incident(struct dispatch *d, const struct group *g,
                                     struct alert_slot *s)
{
    struct alert_escalation *timer = timer_of(g, s);
    if (!timer || !timer->started_at || timer->started_at >= s->incident.seen_at)
        return;

    /* A replica that was down may report long afterwards that it withheld a resolution. */
    const bool is_recent =
        wire_time_to_ms(d->wall) - s->incident.seen_at <= g->route->group_interval_ms;
    if (is_recent && timer->started_at < s->incident.reopened_at)
        timer->started_at = 0;
    else if (is_acknowledged_since(d, s, timer->reset_at) &&
             !is_acknowledged_since(d, s, s->incident.began_at))
        timer->started_at = s->incident.seen_at;
    else
        return;
    timer->reset_at = s->incident.seen_at;
    save_timer(d, s);
}

/* ---- Flush timers ---- */

void dispatch_derived_alert_updated(struct dispatch *d, struct group *g, struct alert_slot *s,
                                    bool is_new)
{
    if (g->route->step)
        restart_for_new_incident(d, g, s);
    const wall_ms due = due_at(d, g, s);
    if (due != 0 && (due > g->checked_at || (is_new && g->route->kind == ROUTE_ESCALATION)))
        flush_at(d, g, due);
}

size_t dispatch_derived_flush_started(struct dispatch *d, struct group *g,
                                      struct notify_alert *alerts, size_t n)
{
    size_t newly_due = 0;
    wall_ms next = 0;
    for (size_t i = 0; i < n; i++) {
        const struct alert_escalation *timer = timer_of(g, alerts[i].slot);
        if (timer && g->route->step)
            alerts[i].restarted_at = timer->reset_at;

        const wall_ms due = due_at(d, g, alerts[i].slot);
        if (has_passed(d, due))
            newly_due += due > g->checked_at && dispatch_derived_select(d, g, alerts[i].slot);
        else if (due != 0 && (next == 0 || due < next))
            next = due;
    }
    g->checked_at = wire_time_to_ms(d->wall);

    /* Alerts that arrived one by one also become due one by one. They are batched for group_wait, or a
     * storm would cause one notification per alert. */
    if (newly_due && g->route->step)
        g->batch_until = mono_add(d->now, g->route->group_wait_ms);
    if (next)
        flush_at(d, g, next);
    return newly_due;
}

static bool has_withheld_alert(const struct dispatch *d, const struct group *g,
                               const struct notify_flush *f)
{
    size_t n;
    const struct notify_alert *alerts = notify_flush_alerts(f, &n);
    for (size_t i = 0; i < n; i++)
        if ((alerts[i].muted || g->muted_by_count || alerts[i].state == ALERT_UNCERTAIN) &&
            has_passed(d, due_at(d, g, alerts[i].slot)))
            return true;
    return false;
}

/* ---- Fallback ---- */

static struct group *fallback_of(const struct dispatch *d, const struct group *g)
{
    return g->route->fallback ? dispatch_group_find(d, g->route->fallback, g->fp) : NULL;
}

/* Records that the primary has been failing since `since`, unless an earlier time is known. */
static void start_failing(struct dispatch *d, struct group *fallback, wall_ms since)
{
    if (fallback->failing_since && fallback->failing_since <= since)
        return;
    fallback->failing_since = since;
    flush_at(d, fallback, since + fallback->route->fallback_after_ms);
    dispatch_group_save(d, fallback);
}

void dispatch_derived_progress(void *arg, void *owner, enum notify_progress progress)
{
    struct dispatch *d = arg;
    const struct group *g = owner;
    struct group *fallback = fallback_of(d, g);
    const wall_ms now = wire_time_to_ms(d->wall);

    switch (progress) {
    case NOTIFY_PROGRESS_FILTERED:
        if (has_steps(g))
            start_timers(d, g);
        break;
    case NOTIFY_PROGRESS_WITHHELD:
        break;
    case NOTIFY_PROGRESS_NEEDED:
        if (has_steps(g))
            update_timers(d, g);
        if (fallback)
            start_failing(d, fallback, now);
        break;
    case NOTIFY_PROGRESS_REJECTED:
        if (fallback) {
            start_failing(d, fallback, wall_max(now - fallback->route->fallback_after_ms, 1));
            dispatch_group_flush_by(d, fallback, d->now);
        }
        break;
    case NOTIFY_PROGRESS_SENT:
        if (g->route->kind != ROUTE_CONFIGURED)
            counter_add(g->route->kind == ROUTE_FALLBACK ? &d->stats.fallbacks_sent
                                                         : &d->stats.escalations_sent,
                        1);
        break;
    }
}

/* Ends the failure of g's receiver. The rest of the chain is then not needed either. */
static void stop_failing(struct dispatch *d, const struct group *g)
{
    for (const struct route *r = g->route->fallback; r; r = r->fallback) {
        struct group *fallback = dispatch_group_find(d, r, g->fp);
        if (fallback && fallback->failing_since) {
            fallback->failing_since = 0;
            dispatch_group_save(d, fallback);
        }
    }
}

void dispatch_derived_flush_done(struct dispatch *d, struct group *g, const struct notify_flush *f)
{
    if (notify_flush_ok(f))
        stop_failing(d, g);
    if (g->route->kind != ROUTE_CONFIGURED && has_withheld_alert(d, g, f))
        dispatch_group_flush_by(d, g, mono_add(d->now, RECHECK_MS));
}
