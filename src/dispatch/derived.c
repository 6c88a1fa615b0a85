/* Implements escalation and fallback on top of the derived routes of route.h.
 *
 * An alert is a member of the groups of all its derived routes from the start. Those groups are
 * flushed like any other, which gives them muting, deduplication, leases, retries and resolutions.
 * This file adds two things:
 *
 * - Selection. A flush notifies only the alerts that are due. An alert is due for an escalation step
 *   once group_wait and the step's `after` have passed since a replica first received it, unless it
 *   is acknowledged. It is due for a fallback while the primary's delivery is overdue.
 * - Timers. A group is also flushed when an alert becomes due. An additional flush is harmless,
 *   because it is deduplicated.
 *
 * Escalation needs no state besides the alerts and the notification log. A fallback group has
 * failing_since, which is local to the replica and is persisted with the group's timer. */
#include "dispatch/dispatch_int.h"

#include "silence/ack.h"

/* While an alert is due but muted, acknowledged or unconfirmed, its group is flushed this often, so
 * that the end of that condition is noticed without waiting for group_interval. */
static const int64_t RECHECK_MS = 10000;

static wall_ms later(wall_ms a, wall_ms b)
{
    return a > b ? a : b;
}

/* Returns from when g notifies an alert, disregarding acknowledgements, or 0 if it is not going to. */
static wall_ms due_at(const struct dispatch *d, const struct group *g, const struct alert_slot *s)
{
    const struct route *r = g->route;
    if (!s->listed || alert_slot_state(s, d->wall) == ALERT_RESOLVED ||
        (r->kind == ROUTE_FALLBACK && !g->failing_since))
        return 0;

    const wall_ms step =
        r->step ? s->sources->first_received + r->group_wait_ms + r->step_after_ms : 0;
    return r->kind == ROUTE_FALLBACK ? later(step, g->failing_since + r->fallback_after_ms) : step;
}

static bool has_passed(const struct dispatch *d, wall_ms due)
{
    return due != 0 && due <= wire_time_to_ms(d->wall);
}

/* Makes sure that g is flushed at a wall-clock time, or as soon as its batch is complete. */
static void flush_at(struct dispatch *d, struct group *g, wall_ms due)
{
    const int64_t wait_ms = later(due - wire_time_to_ms(d->wall), 0);
    dispatch_group_flush_by(d, g, mono_add(d->now, later(wait_ms, g->batch_until.ms - d->now.ms)));
}

bool dispatch_derived_select(void *arg, void *owner, const struct alert_slot *s)
{
    struct dispatch *d = arg;
    const struct group *g = owner;
    return has_passed(d, due_at(d, g, s)) &&
           !(g->route->step &&
             ack_index_find(silencer_acks(d->silencer, d->wall), s->value, d->wall));
}

wall_ms dispatch_derived_due(const struct dispatch *d, const struct route *r,
                             fingerprint group_labels, fingerprint alert)
{
    const struct group *g = dispatch_group_find(d, r, group_labels);
    const struct alert_slot *s = alert_store_get(d->alerts, alert);
    return g && s ? due_at(d, g, s) : 0;
}

/* ---- Timers ---- */

void dispatch_derived_alert_updated(struct dispatch *d, struct group *g, const struct alert_slot *s,
                                    bool is_new)
{
    const wall_ms due = due_at(d, g, s);
    if (due != 0 && (due > g->checked_at || (is_new && g->route->kind == ROUTE_ESCALATION)))
        flush_at(d, g, due);
}

size_t dispatch_derived_flush_started(struct dispatch *d, struct group *g,
                                      const struct notify_alert *alerts, size_t n)
{
    size_t newly_due = 0;
    wall_ms next = 0;
    for (size_t i = 0; i < n; i++) {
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
        if ((alerts[i].muted || g->muted_by_count || alerts[i].state == ALERT_UNCONFIRMED) &&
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
    case NOTIFY_PROGRESS_NEEDED:
        if (fallback)
            start_failing(d, fallback, now);
        break;
    case NOTIFY_PROGRESS_REJECTED:
        if (fallback) {
            start_failing(d, fallback, later(now - fallback->route->fallback_after_ms, 1));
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
