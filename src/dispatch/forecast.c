/* Follows each group from one change that is known in advance to the next, and previews the first
 * flush after each. */
#include "dispatch/forecast.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "dispatch/dispatch_int.h"
#include "silence/ack.h"

static constexpr wall_ms NEVER = INT64_MAX;

/* The work of one call, in previews of one alert at one integration. It takes about 20 ms. */
static constexpr size_t WORK_MAX = 200'000;
static constexpr size_t FLUSH_WORK = 16;
static constexpr size_t FLUSHES_MAX = 64; /* Of one group. */

struct search {
    struct dispatch *dispatcher;
    struct wire_time now;
    struct map64 wanted; /* The fingerprints. */
    size_t work;
};

/* What the previews of one group have found so far. */
struct course {
    struct group *group; /* A copy. */
    wall_ms at;          /* The flush to preview. */
    wall_ms change;      /* The next time from which a flush may decide differently. */
    wall_ms own_at;      /* The next flush that the group asks for itself. */
    bool is_later;       /* An earlier flush has dealt with the resolved alerts. */
    bool was_omitted;    /* A notification has left out the wanted alerts, which are then news. */
};

static wall_ms wall_of(const struct dispatch *dispatcher, mono_ms time)
{
    return wire_time_to_ms(dispatcher->wall) + time.ms - dispatcher->now.ms;
}

/* Returns the first flush at or after a time that the timers of a group and its route give it. */
static wall_ms flush_from(const struct dispatch *dispatcher, const struct group *group,
                          wall_ms from)
{
    const struct route *route = group->route;
    const mono_ms timer = dispatch_next_flush(dispatcher, route, group->fp);
    const wall_ms next = mono_before(timer, MONO_NEVER) ? wall_of(dispatcher, timer) : NEVER;
    if (route->kind != ROUTE_CONFIGURED) {
        const struct group *leader = dispatch_group_find(dispatcher, route->configured, group->fp);
        if (leader) {
            /* A flush of the leader flushes the group too, which sets its timer again. */
            const bool is_first = next >= from && next < flush_from(dispatcher, leader, /*from=*/0);
            return is_first ? next : flush_from(dispatcher, leader, from);
        }
    }
    const int64_t interval_ms = route->group_interval_ms;
    return next + (max_i64(from - next, 0) + interval_ms - 1) / interval_ms * interval_ms;
}

static void note_change(struct course *course, wall_ms change)
{
    if (change > course->at)
        course->change = min_i64(course->change, change);
}

static void note_windows(struct course *course, const struct notify_window *windows, size_t count)
{
    int64_t change_s;
    for (size_t i = 0; i < count; i++)
        if (time_intervals_next_change(windows[i].v, windows[i].n, course->at / 1000, &change_s))
            note_change(course, change_s * 1000);
}

/* Returns true if a silence or an inhibition would mute an alert, and notes its next changes. */
static bool is_muted(struct search *search, struct course *course, struct alert_slot *slot)
{
    struct dispatch *dispatcher = search->dispatcher;
    const struct wire_time at = wire_time_from_ms(course->at);
    const struct ack *ack = ack_index_find_slot(silencer_acks(dispatcher->silencer), slot, at);
    if (ack)
        note_change(course, wire_time_to_ms(ack->expires_at));
    const wall_ms due = dispatch_derived_flush_due(dispatcher, course->group, slot);
    if (due > course->at)
        course->own_at = min_i64(course->own_at, due);

    return silencer_foresee(dispatcher->silencer, search->now, slot, at, &course->change) ||
           inhibitor_mutes(dispatcher->inhibitor, search->now, slot);
}

/* Implements notify_select_fn for a struct course. */
static bool selects(void *dispatcher, void *owner, const struct alert_slot *slot)
{
    const struct course *course = owner;
    return dispatch_derived_selects_at(dispatcher, course->group, slot,
                                       wire_time_from_ms(course->at));
}

/* Returns true if the flush would notify a wanted alert. */
static bool preview_flush(struct search *search, struct course *course)
{
    struct dispatch *dispatcher = search->dispatcher;
    struct group *group = course->group;
    const struct route *route = group->route;
    const struct wire_time at = wire_time_from_ms(course->at);

    const struct duty duty = dispatch_derived_duty_at(dispatcher, group, course->at);
    group->duty_since = route_is_step_of_member(route) ? duty.since : 0;
    note_change(course, duty.until);
    if (duty.is_next)
        course->own_at = duty.until;
    note_windows(course, route->active, route->active_count);
    note_windows(course, route->mute, route->mute_count);
    search->work += FLUSH_WORK;
    const bool is_open = !duty.is_off && route_is_open_at(route, at);
    if (!is_open && course->is_later)
        return false;

    const struct notify_receiver *receiver =
        &dispatcher->config.receivers->v[route->receiver_index];
    search->work += group->members.count * receiver->n;
    if (search->work > WORK_MAX)
        return false;

    struct notify_alert *alerts = mem_alloc_array(group->members.count, sizeof *alerts);
    size_t n = 0;
    struct member_cursor cursor = {};
    for (struct alert_slot *slot; (slot = group_members_next(&group->members, &cursor));) {
        struct notify_alert *alert = &alerts[n++];
        *alert = dispatch_group_describe_member(dispatcher, group, slot, search->now);
        alert->muted = !is_open || is_muted(search, course, slot);
        dispatch_derived_reopen(dispatcher, group, duty, alert);
        if (alert->muted || alert->state != ALERT_FIRING)
            continue;
        dispatch_derived_foresee_steps(dispatcher, group, at, alert);
        if (course->was_omitted && map64_get(&search->wanted, slot->fp))
            alert->reopened_at = course->at;
    }

    struct notify_flush_spec spec = dispatch_group_spec(dispatcher, group);
    spec.tick = spec.taken = at;
    spec.owner = course;
    spec.select = route->kind == ROUTE_CONFIGURED ? nullptr : selects;
    const size_t all_count = n + dispatch_departed_append(dispatcher, group->log_id, &alerts, n);
    for (size_t i = 0; course->is_later && i < all_count; i++)
        if (alerts[i].state == ALERT_RESOLVED)
            alerts[i].state = ALERT_STALE;
    const struct notify_preview preview =
        notifier_preview(dispatcher->notifier, &spec, alerts, all_count);
    for (size_t i = n; i < all_count; i++)
        alert_slot_release(alerts[i].slot);
    bool has_wanted = false;
    for (size_t i = 0; i < n && !has_wanted; i++)
        has_wanted = !alerts[i].muted && alerts[i].state == ALERT_FIRING &&
                     map64_get(&search->wanted, alerts[i].slot->fp);
    mem_free(alerts);
    note_change(course, preview.repeats_at);
    course->was_omitted |= preview.notifies;
    return preview.notifies && has_wanted;
}

/* Returns when a group first notifies a wanted alert, or `limit` if that is not earlier. */
static wall_ms follow_group(struct search *search, const struct group *group, wall_ms limit)
{
    const struct dispatch *dispatcher = search->dispatcher;
    if (dispatcher->config.receivers->v[group->route->receiver_index].n == 0)
        return limit;

    struct group copy = *group;
    struct course course = { .group = &copy, .is_later = group->was_dormant };
    wall_ms flush_at = flush_from(dispatcher, group, /*from=*/0);
    for (size_t i = 0; i < FLUSHES_MAX && flush_at < limit && search->work <= WORK_MAX; i++) {
        course.at = max_i64(flush_at, wire_time_to_ms(search->now));
        course.change = course.own_at = NEVER;
        if (preview_flush(search, &course))
            return flush_at;
        course.is_later = true;
        flush_at = course.change == NEVER ? NEVER : flush_from(dispatcher, group, course.change);
        flush_at = min_i64(flush_at, course.own_at);
    }
    return limit;
}

/* Follows the groups that the members of a route would get when they come on duty. */
static wall_ms follow_members(struct search *search, const struct group *leader, wall_ms limit)
{
    struct dispatch *dispatcher = search->dispatcher;
    for (uint32_t i = 0; i < leader->route->derived_count; i++) {
        const struct route *route =
            route_tree_at(dispatcher->config.routes, leader->route->derived_first + i);
        if (route->kind != ROUTE_MEMBER)
            continue;
        buf_reset(&dispatcher->text);
        route_group_key_write(&dispatcher->text, route, leader->identity->labels);
        struct group group = { .route = route,
                               .fp = leader->fp,
                               .identity = dispatch_group_identity_new(leader->identity->labels,
                                                                       buf_view(&dispatcher->text)),
                               .members = leader->members,
                               .is_rerouted = leader->is_rerouted,
                               .was_dormant = true };
        limit = follow_group(search, &group, limit);
        dispatch_group_identity_release(group.identity);
    }
    return limit;
}

static wall_ms find_next(struct search *search, const struct dispatch_forecast *forecast)
{
    struct dispatch *dispatcher = search->dispatcher;
    for (size_t i = 0; i < forecast->alerts_count; i++)
        map64_put(&search->wanted, forecast->alerts[i], search); /* Any value but NULL will do. */

    struct map64 followed = {};
    wall_ms next = NEVER;
    for (size_t i = 0; i < forecast->alerts_count && search->work <= WORK_MAX; i++) {
        const struct alert_slot *slot = alert_store_get(dispatcher->alerts, forecast->alerts[i]);
        struct route_cache_entry *cached =
            slot ? dispatch_route_cache_get(dispatcher, slot) : nullptr;
        for (size_t k = 0; cached && k < cached->set->n_all; k++) {
            struct group *group = dispatch_route_cache_groups(cached)[k];
            if (group && !map64_put(&followed, group->index, group))
                next = follow_group(search, group, next);
        }
    }
    const struct group *group;
    for (size_t i = 0; (group = map64_next(&followed, &i)) != nullptr;)
        if (group->route->kind == ROUTE_CONFIGURED)
            next = follow_members(search, group, next);
    map64_deinit(&followed);
    map64_deinit(&search->wanted);
    return next;
}

void dispatch_forecast(struct dispatch *dispatcher, struct wire_time now,
                       struct dispatch_forecast *forecasts, size_t count)
{
    struct search search = { .dispatcher = dispatcher, .now = now };
    for (size_t i = 0; i < count && dispatcher->phase == PHASE_RUNNING; i++) {
        const wall_ms next = find_next(&search, &forecasts[i]);

        /* Whole seconds hide the jitter of monotonic timers, which would change an entity tag. */
        forecasts[i].next_at = next == NEVER || search.work > WORK_MAX ? 0 : next / 1000 * 1000;
    }
}
