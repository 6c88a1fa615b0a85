/* Implements escalation, fallback and rotations on top of the derived routes of route.h.
 *
 * An alert is in the groups of its derived routes from the start, except for those of members that
 * are off duty. The groups are flushed like any other, which gives them muting, deduplication,
 * failover, retries and resolutions. This file adds two things:
 *
 * - Selection. A flush notifies only the alerts that are due. An alert is due for an escalation
 *   step once the step's `after` has passed on its escalation timer, unless it is acknowledged. It
 *   is due for a fallback while the primary's delivery is overdue.
 * - Timers. A group is flushed with the group of its route, and when an alert becomes due. An
 *   additional flush is harmless, because it is deduplicated.
 *
 * The escalation timer is stored and replicated with its alert (struct alert_route). It follows
 * rules 12 and 13 of docs/developers/internals/alert-status.md.
 *
 * A member of a rotation is due whenever its owner is, and is flushed with it. Each flush decides
 * once whether the member is on duty. If it is not, the flush is muted as by a time interval, and
 * so are those of the member's own steps. These have a timer of their own.
 *
 * A fallback group has failing_since, which is local to the replica and is persisted with the
 * group's timer. */
#include "dispatch/dispatch_int.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "silence/ack.h"
#include "silence/override.h"

/* While an alert is due but muted, its fallback group is flushed this often, so
 * that the end of that condition is noticed without waiting for group_interval. */
static const int64_t RECHECK_MS = 10000;

/* A due time that has always passed. 0 would mean never. */
static const wall_ms LONG_AGO = 1;

static struct alert_route state_of(const struct dispatch *dispatcher, const struct group *group,
                                   const struct alert_slot *slot)
{
    return alert_reports_route(slot->reports, dispatcher->wall, group->route->state_id);
}

static bool is_acknowledged(const struct dispatch *dispatcher, const struct alert_slot *slot,
                            struct wire_time at)
{
    return ack_index_find_slot(silencer_acks(dispatcher->silencer), slot, at) != NULL;
}

/* Returns when an alert reaches a step of a route, or 0 if its timer is not running. After a
 * postponement, the timer continues from the last step that was reached. */
static wall_ms step_due_at(const struct route *route, uint32_t step, struct alert_route state)
{
    if (step < state.postponed_step)
        return state.steps.closed_at;
    if (!alert_period_is_open(state.steps))
        return 0;
    const int64_t reached_ms =
        state.postponed_step > 1 ? route->steps_after_ms[state.postponed_step - 2] : 0;
    return state.steps.began_at + route->steps_after_ms[step - 1] - reached_ms;
}

/* Returns the group of a member's owner, which may be NULL, and otherwise the group itself. */
static const struct group *role_of(const struct dispatch *dispatcher, const struct group *group)
{
    return group->route->kind == ROUTE_MEMBER
               ? dispatch_group_find(dispatcher, group->route->owner, group->fp)
               : group;
}

/* Returns from when the group notifies an alert, disregarding acknowledgements and who is on duty,
 * or 0 if it is not going to. */
static wall_ms due_at(const struct dispatch *dispatcher, const struct group *group,
                      const struct alert_slot *slot)
{
    if (route_role(group->route)->kind == ROUTE_CONFIGURED)
        return alert_slot_state(slot, dispatcher->wall) == ALERT_RESOLVED ? 0 : LONG_AGO;
    group = role_of(dispatcher, group);
    if (!group)
        return 0;

    const struct route *route = group->route;
    if (alert_slot_state(slot, dispatcher->wall) == ALERT_RESOLVED ||
        (route->kind == ROUTE_FALLBACK && !group->failing_since))
        return 0;

    const struct alert_route state = state_of(dispatcher, group, slot);
    const wall_ms step = route->step ? step_due_at(route, route->step, state) : 0;
    if (route->step && (step == 0 || state.steps.began_at < group->duty_since))
        return 0;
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

bool dispatch_derived_selects_at(const struct dispatch *dispatcher, const struct group *group,
                                 const struct alert_slot *slot, struct wire_time at)
{
    const wall_ms due = due_at(dispatcher, group, slot);
    const bool is_stopped_by_ack = group->route->step || group->route->kind == ROUTE_MEMBER;
    return due != 0 && due <= wire_time_to_ms(at) &&
           !(is_stopped_by_ack && is_acknowledged(dispatcher, slot, at));
}

bool dispatch_derived_select(void *arg, void *owner, const struct alert_slot *slot)
{
    const struct dispatch *dispatcher = arg;
    const struct group *group = owner;
    return !group->is_off_duty &&
           dispatch_derived_selects_at(dispatcher, group, slot, dispatcher->wall);
}

wall_ms dispatch_derived_flush_due(const struct dispatch *dispatcher, const struct group *group,
                                   const struct alert_slot *slot)
{
    const wall_ms due = due_at(dispatcher, group, slot);
    if (!due)
        return 0;
    const struct group *role = role_of(dispatcher, group);
    const int64_t batch_ms = role ? role->batch_until.ms - dispatcher->now.ms : 0;
    return max_i64(due, wire_time_to_ms(dispatcher->wall) + max_i64(batch_ms, 0));
}

wall_ms dispatch_derived_due(const struct dispatch *dispatcher, const struct route *route,
                             fingerprint group_labels, fingerprint alert)
{
    const struct group *group = dispatch_group_find(dispatcher, route, group_labels);
    const struct alert_slot *slot = alert_store_get(dispatcher->alerts, alert);
    const wall_ms due = group && slot ? due_at(dispatcher, group, slot) : 0;
    if (!due || !route_is_step_of_member(route))
        return due;

    /* The step belongs to one duty, which may have changed since the last flush. */
    const struct duty duty = dispatch_derived_duty_at(
        dispatcher, group, max_i64(due, wire_time_to_ms(dispatcher->wall)));
    return duty.is_off || state_of(dispatcher, group, slot).steps.began_at < duty.since ? 0 : due;
}

/* ---- Escalation timers ---- */

/* Returns true if the steps of the configured route count from the flushes of the group. */
static bool has_steps(const struct group *group)
{
    return route_role(group->route)->kind == ROUTE_CONFIGURED && group->route->steps_count > 0;
}

/* Returns the first step of a member, or NULL if the route is none or has none. */
static const struct route *first_own_step(const struct dispatch *dispatcher,
                                          const struct route *route)
{
    return route->kind == ROUTE_MEMBER && route->derived_count > 0
               ? route_tree_at(dispatcher->config.routes, route->derived_first)
               : NULL;
}

/* Starts or resumes the timer that an alert has on the route of `timed`, and schedules the steps
 * that derive from `origin`. */
static void start_timer(struct dispatch *dispatcher, const struct group *timed,
                        const struct route *origin, struct alert_slot *slot)
{
    /* An acknowledgement can end while the flush retries. */
    dispatch_derived_rewind_steps(dispatcher, timed, slot);
    if ((state_of(dispatcher, timed, slot).postponed_step &&
         is_acknowledged(dispatcher, slot, dispatcher->wall)) ||
        !dispatch_group_report(dispatcher, timed, slot,
                               (struct alert_event){ .kind = ALERT_STEPS_STARTED }))
        return;

    for (uint32_t k = 0; k < origin->derived_count; k++) {
        const struct route *route =
            route_tree_at(dispatcher->config.routes, origin->derived_first + k);
        struct group *step = route->step ? dispatch_group_find(dispatcher, route, timed->fp) : NULL;
        if (step)
            dispatch_derived_alert_updated(dispatcher, step, slot, /*is_new=*/true);
    }
}

/* Starts the timers of the alerts that the flush of the group has to notify. */
static void start_timers(struct dispatch *dispatcher, const struct group *group)
{
    const struct route *route = group->route;
    const struct route *first = first_own_step(dispatcher, route);
    const struct group *own_step = first ? dispatch_group_find(dispatcher, first, group->fp) : NULL;
    if (!own_step && !has_steps(group))
        return;

    size_t n;
    const struct notify_alert *alerts = notify_flush_alerts(group->flush, &n);
    for (size_t i = 0; i < n; i++) {
        struct alert_slot *slot = alerts[i].slot;
        if (alerts[i].muted || alert_slot_state(slot, dispatcher->wall) != ALERT_FIRING)
            continue;
        if (has_steps(group))
            start_timer(dispatcher, group, route_role(route), slot);
        if (!own_step || !dispatch_derived_selects_at(dispatcher, group, slot, dispatcher->wall))
            continue;

        /* The steps of a member start again with each page that disregards its earlier ones. */
        if (state_of(dispatcher, own_step, slot).steps.began_at < alerts[i].reopened_at)
            dispatch_group_report(dispatcher, own_step, slot,
                                  (struct alert_event){ .kind = ALERT_STEP_POSTPONED,
                                                        .time = alerts[i].reopened_at,
                                                        .step = 1 });
        start_timer(dispatcher, own_step, route, slot);
    }
}

/* The first step is postponed, so that the route's receiver is notified before it. */
void dispatch_derived_rewind_steps(struct dispatch *dispatcher, const struct group *group,
                                   struct alert_slot *slot)
{
    const struct route *route = group->route;
    if (route->steps_count == 0)
        return;
    const wall_ms ended_at =
        ack_index_ended_at(silencer_acks(dispatcher->silencer), slot, dispatcher->wall);
    if (!ended_at)
        return;
    const struct alert_route state = state_of(dispatcher, group, slot);
    if (alert_period_is_open(state.steps) && state.steps.began_at < ended_at &&
        step_due_at(route, (uint32_t)route->steps_count, state) <= ended_at)
        dispatch_group_report(
            dispatcher, group, slot,
            (struct alert_event){ .kind = ALERT_STEP_POSTPONED, .time = ended_at, .step = 1 });
}

void dispatch_derived_foresee_steps(const struct dispatch *dispatcher, const struct group *group,
                                    struct wire_time at, struct notify_alert *alert)
{
    const struct route *route = route_role(group->route);
    if (!has_steps(group) || is_acknowledged(dispatcher, alert->slot, at))
        return;

    const struct alert_route state = state_of(dispatcher, group, alert->slot);
    bool resumes = state.postponed_step && !alert_period_is_open(state.steps);
    for (uint32_t step = 1; !resumes && step <= route->steps_count; step++) {
        const wall_ms due = step_due_at(route, step, state);
        const struct wire_time due_time = wire_time_from_ms(due);
        resumes = due > wire_time_to_ms(dispatcher->wall) && due <= wire_time_to_ms(at) &&
                  (!route_is_open_at(route, due_time) ||
                   silencer_query_cached(dispatcher->silencer, due_time, alert->slot, /*ids=*/NULL,
                                         /*ids_max=*/0) > 0);
    }
    if (resumes)
        alert->reopened_at = wire_time_to_ms(at);
    else if (!alert_period_is_open(state.steps) && alert->slot->reports->incident.period.closed_at)
        alert->reopened_at = max_i64(alert->reopened_at, alert->slot->began_at);
}

struct notify_known dispatch_derived_read_known(struct dispatch *dispatcher,
                                                const struct group *group)
{
    const struct notify_receiver *receivers = dispatcher->config.receivers->v;
    struct notify_known known = { 0 };
    arena_reset(&dispatcher->scratch);
    notifier_read_known(dispatcher->notifier, &dispatcher->scratch, group->identity->key,
                        &receivers[group->route->receiver_index], &known);
    for (uint32_t i = 0; i < group->route->derived_count; i++) {
        const struct route *member =
            route_tree_at(dispatcher->config.routes, group->route->derived_first + i);
        if (member->kind != ROUTE_MEMBER || member->owner != group->route)
            continue;
        buf_reset(&dispatcher->text);
        route_group_key_write(&dispatcher->text, member, group->identity->labels);
        notifier_read_known(dispatcher->notifier, &dispatcher->scratch, buf_view(&dispatcher->text),
                            &receivers[member->receiver_index], &known);
    }
    return known;
}

/* Postpones the step of a group for the alerts that have just reached it and were left out. */
static void postpone_step(struct dispatch *dispatcher, const struct group *group,
                          const struct notify_flush *flush)
{
    struct notify_known known = { 0 };
    bool has_read = false;
    size_t n;
    const struct notify_alert *alerts = notify_flush_alerts(flush, &n);
    for (size_t i = 0; i < n; i++) {
        struct alert_slot *slot = alerts[i].slot;
        const struct alert_event event = { .kind = ALERT_STEP_POSTPONED,
                                           .time = due_at(dispatcher, group, slot),
                                           .step = group->route->step };
        const bool has_fallen_due =
            event.time > group->checked_before && event.time <= group->checked_at;
        const bool is_held_back =
            group->muted_by_count || (alerts[i].muted && slot->mark == ALERT_SUPPRESSED) ||
            (has_fallen_due && is_acknowledged(dispatcher, slot, dispatcher->wall));
        if (!is_held_back || !has_fallen_due ||
            event.step < state_of(dispatcher, group, slot).postponed_step)
            continue;
        if (!has_read)
            known = dispatch_derived_read_known(dispatcher, group);
        has_read = true;

        /* A reload or restart forgets the previous flush, but the log shows which steps were
         * sent. */
        const bool was_sent = (!group->checked_before && event.time <= known.notified_at) ||
                              (notify_known_has(&known, slot->value->nflog_hash) &&
                               known.notified_at >= alerts[i].reopened_at);
        if (!was_sent && !dispatch_group_reliever(dispatcher, group, slot, DUTY_STEPS))
            dispatch_group_report(dispatcher, group, slot, event);
    }
}

/* ---- Rotations ---- */

static bool covers(const struct dispatch *dispatcher, const struct known_shift *known, wall_ms at)
{
    return known && known->from <= at && at < known->until &&
           known->overrides_version == silence_store_overrides(dispatcher->silences)->version;
}

/* Finding a shift reads all overrides, which is why the current one is kept. */
static struct known_shift shift_at(const struct dispatch *dispatcher, const struct route *member,
                                   wall_ms at)
{
    const struct known_shift *known =
        map64_get(&dispatcher->shifts, (uintptr_t)member->owner->rotation);
    if (covers(dispatcher, known, at))
        return *known;

    const struct override_list *overrides = silence_store_overrides(dispatcher->silences);
    const struct roster roster = { member->owner->receiver, member->owner->rotation, overrides->v,
                                   overrides->n };
    const struct shift shift = roster_shift_at(&roster, at);
    return (struct known_shift){ .overrides_version = overrides->version,
                                 .member = shift.member,
                                 .next_member = roster_shift_at(&roster, shift.until).member,
                                 .from = shift.from,
                                 .until = shift.until,
                                 .on_duty_since = roster_on_duty_since(&roster, shift) };
}

static const struct known_shift *current_shift(struct dispatch *dispatcher,
                                               const struct route *member)
{
    const uint64_t key = (uintptr_t)member->owner->rotation;
    const wall_ms now = wire_time_to_ms(dispatcher->wall);
    struct known_shift *known = map64_get(&dispatcher->shifts, key);
    if (!covers(dispatcher, known, now)) {
        const struct known_shift shift = shift_at(dispatcher, member, now);
        known = mem_dup(&shift, sizeof shift);
        mem_free(map64_put(&dispatcher->shifts, key, known));
    }
    return known;
}

bool dispatch_derived_is_dormant(struct dispatch *dispatcher, const struct route *route)
{
    const wall_ms next_flush = wire_time_to_ms(dispatcher->wall) + route->group_interval_ms;
    for (const struct route *member = route->member; member; member = member->owner->member) {
        const struct known_shift *shift = current_shift(dispatcher, member);
        if (!str_eq(shift->member, member->receiver) &&
            (shift->until > next_flush || !str_eq(shift->next_member, member->receiver)))
            return true;
    }
    return false;
}

struct duty dispatch_derived_duty_at(const struct dispatch *dispatcher, const struct group *group,
                                     wall_ms at)
{
    if (group->route->kind != ROUTE_MEMBER && !route_is_step_of_member(group->route))
        return (struct duty){};
    const struct route *route = group->route->member;
    const struct known_shift shift = shift_at(dispatcher, route, at);
    if (str_eq(shift.member, route->receiver))
        return (struct duty){ .since = shift.on_duty_since, .until = shift.until };
    return (struct duty){
        .is_off = true,
        .is_next = str_eq(shift.next_member, route->receiver),
        .until = shift.until,
    };
}

void dispatch_derived_reopen(const struct dispatch *dispatcher, const struct group *group,
                             struct duty duty, struct notify_alert *alert)
{
    const struct alert_route state = state_of(dispatcher, group, alert->slot);
    if (group->route->step && state.steps.closed_at && !state.postponed_step)
        alert->reopened_at = min_i64(state.steps.began_at, alert->slot->began_at);
    else if (state.postponed_step && group->route->step >= state.postponed_step)
        alert->reopened_at = state.steps.closed_at;
    if (alert->slot->began_at < duty.since)
        alert->reopened_at = max_i64(alert->reopened_at, duty.since);

    /* A member is notified again before its own steps resume. */
    const struct route *own_step = first_own_step(dispatcher, group->route);
    if (!own_step)
        return;
    const struct alert_route own =
        alert_reports_route(alert->slot->reports, dispatcher->wall, own_step->state_id);
    if (own.postponed_step)
        alert->reopened_at = max_i64(alert->reopened_at, own.steps.closed_at);
}

void dispatch_derived_complete_spec(const struct dispatch *dispatcher, const struct group *group,
                                    struct notify_flush_spec *spec)
{
    static const struct notify_window never = { .name = STR_INIT("on duty") };
    const struct group *role = role_of(dispatcher, group);
    if (role)
        spec->origin.failure = role->primary_failure;
    spec->select = dispatch_derived_select;
    if (group->is_off_duty) {
        spec->active = &never;
        spec->active_count = 1;
    }
}

/* ---- Flush timers ---- */

void dispatch_derived_flush_now(struct dispatch *dispatcher, const struct group *group)
{
    for (uint32_t i = 0; i < group->route->derived_count; i++) {
        const struct route *route =
            route_tree_at(dispatcher->config.routes, group->route->derived_first + i);
        struct group *derived = dispatch_group_find(dispatcher, route, group->fp);
        if (derived)
            dispatch_group_flush_by(dispatcher, derived, dispatcher->now);
    }
}

void dispatch_derived_alert_updated(struct dispatch *dispatcher, struct group *group,
                                    struct alert_slot *slot, bool is_new)
{
    if (group->route->kind == ROUTE_MEMBER)
        return;
    const wall_ms due = due_at(dispatcher, group, slot);

    /* The last flush has covered the due times up to checked_at, but not an alert that has joined
     * an escalation step since then. */
    if (due != 0 && (due > group->checked_at || (is_new && group->route->kind == ROUTE_ESCALATION)))
        flush_at(dispatcher, group, due);
}

void dispatch_derived_flush_started(struct dispatch *dispatcher, struct group *group,
                                    struct notify_alert *alerts, size_t n)
{
    const struct duty duty = dispatch_derived_duty_at(dispatcher, group, group->checked_at);
    group->is_off_duty = duty.is_off;
    group->duty_since = route_is_step_of_member(group->route) ? duty.since : 0;
    for (size_t i = 0; i < n; i++)
        dispatch_derived_reopen(dispatcher, group, duty, &alerts[i]);

    /* The flushes of two members can fall on both sides of a hand-over, and both be muted. */
    if (duty.is_next)
        flush_at(dispatcher, group, duty.until);
    if (group->route->kind == ROUTE_MEMBER)
        return;

    size_t newly_due = 0;
    wall_ms next = 0;
    for (size_t i = 0; i < n; i++) {
        const wall_ms due = due_at(dispatcher, group, alerts[i].slot);
        if (has_passed(dispatcher, due)) {
            if (due > group->checked_before &&
                dispatch_derived_select(dispatcher, group, alerts[i].slot))
                newly_due++;
        } else if (due != 0 && (next == 0 || due < next)) {
            next = due;
        }
    }

    /* Alerts that arrived one by one also become due one by one. They are batched for group_wait,
     * or a storm would cause one notification per alert. */
    if (newly_due && group->route->step)
        group->batch_until = mono_add(dispatcher->now, group->route->group_wait_ms);
    if (next)
        flush_at(dispatcher, group, next);
}

/* Returns true if the flush left out a due alert because it is muted. */
static bool has_muted_alert(const struct dispatch *dispatcher, const struct group *group,
                            const struct notify_flush *flush)
{
    size_t n;
    const struct notify_alert *alerts = notify_flush_alerts(flush, &n);
    for (size_t i = 0; i < n; i++)
        if ((alerts[i].muted || group->muted_by_count) &&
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
    struct group *group = owner;
    const enum route_kind kind = route_role(group->route)->kind;

    /* A member that is off duty is sent only resolutions, whose failure is no reason to page. */
    struct group *fallback = group->is_off_duty ? NULL : fallback_of(dispatcher, group);
    const wall_ms now = wire_time_to_ms(dispatcher->wall);

    switch (progress) {
    case NOTIFY_PROGRESS_FILTERED:
        start_timers(dispatcher, group);
        break;
    case NOTIFY_PROGRESS_ADDITIONAL:
        break;
    case NOTIFY_PROGRESS_NEEDED:
        /* After a wait, a delivery may send an alert that did not fire when its flush began. */
        start_timers(dispatcher, group);
        if (!group->needed_at)
            group->needed_at = now;
        break;
    case NOTIFY_PROGRESS_TURN:
        /* The primary counts as failing from the time it has something to send until a flush
         * succeeds. A wait for a peer that a reload or restart cuts short does not count, because
         * the peer may have succeeded. */
        if (fallback)
            start_failing(dispatcher, fallback, group->needed_at);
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
        if (kind != ROUTE_CONFIGURED)
            counter_add(kind == ROUTE_FALLBACK ? &dispatcher->stats.fallbacks_sent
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
    if (notify_flush_ok(flush) || group->is_off_duty)
        stop_failing(dispatcher, group);
    if (group->route->kind == ROUTE_ESCALATION && !group->is_off_duty)
        postpone_step(dispatcher, group, flush);
    if (group->route->kind == ROUTE_FALLBACK && has_muted_alert(dispatcher, group, flush))
        dispatch_group_flush_by(dispatcher, group, mono_add(dispatcher->now, RECHECK_MS));
}
