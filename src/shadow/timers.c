/* When one side (the shadow or production) notifies of an alert and the other does so late or
 * never, the cause is either a different configuration or the timing of the flushes. This file
 * tells the two apart.
 *
 * A group is flushed group_wait after its first alert, and then every group_interval. Two servers
 * with equal settings flush a new group at the same time. If they created the group at different
 * times, their timers are out of phase, and a short alert can fall between two flushes of one
 * server.
 *
 * Flushes are not observed directly. The creation of a group and each notification log entry give
 * the approximate time of one flush, and the other flushes are multiples of group_interval away.
 * Production's settings are unknown, so the code assumes those of the shadow and checks whether
 * production's log entries are consistent with them. */
#include "shadow/compare_int.h"

#include "base/minmax.h"

/* Older Alertmanagers keep an empty group and its timer for up to this long. A sender that repeats
 * a resolution, as Prometheus does for 15 minutes, creates such a group each time. */
enum { EMPTY_GROUP_MS = 30000 };

/* The flushes of one group on one side, around the notification that is judged. */
struct schedule {
    const struct shadow_compare *compare;
    const struct shadow_route *route;

    /* The side's newest log entry, and its entries just before and after the notification. Each may
     * be NULL. */
    const struct logged *latest, *before, *after;

    /* The last period of firing alerts that began no later than the notification, or NULL. */
    const struct activity *activity;

    /* The time at which a repeated resolution may have recreated the group in production shortly
     * before `activity` began (see EMPTY_GROUP_MS), or 0. */
    wall_ms revived_at;
};

static int64_t lag_ms(const struct shadow_compare *compare)
{
    return LAG_POLLS * compare->options.poll_interval_ms;
}

/* Returns the period in which the flush that produced a log entry must have started. The entry is
 * written later, after the peer wait and the delivery. */
static struct period flush_of(const struct shadow_compare *compare, const struct logged *entry)
{
    const int64_t delay_ms = (int64_t)compare->members_count * compare->options.peer_timeout_ms +
                             compare->options.poll_interval_ms;
    return (struct period){ entry->at - delay_ms, entry->at };
}

/* Returns the period in which the group's first flush must have started, assuming that the group
 * was created when `activity` began. */
static struct period first_flush(const struct schedule *schedule, const struct activity *activity)
{
    const struct shadow_compare *compare = schedule->compare;
    const int64_t wait_ms = schedule->route->wait_ms;
    return (struct period){
        max_i64(activity->began_at + wait_ms - compare->options.poll_interval_ms,
                activity->sampled.from - lag_ms(compare)),
        activity->sampled.from + wait_ms,
    };
}

static struct schedule schedule_of(const struct shadow_compare *compare,
                                   const struct timeline *timeline, enum shadow_side side,
                                   const struct logged *entry)
{
    struct schedule schedule = { .compare = compare,
                                 .route = &entry->route,
                                 .latest = timeline->latest[side],
                                 .before = timeline->latest[side],
                                 .activity = map64_get(&compare->activities, timeline->group) };
    for (; schedule.before && schedule.before->at >= entry->at;
         schedule.before = schedule.before->previous)
        if (schedule.before != entry)
            schedule.after = schedule.before;
    while (schedule.activity && schedule.activity->previous &&
           (schedule.activity->began_at > entry->at ||
            schedule.activity->sampled.from > entry->at + lag_ms(compare)))
        schedule.activity = schedule.activity->previous;

    const struct activity *activity = schedule.activity;
    if (side == SIDE_PRODUCTION && activity && activity->previous &&
        activity->previous->reported_at + entry->route.interval_ms + EMPTY_GROUP_MS >=
            activity->began_at)
        schedule.revived_at = activity->previous->reported_at;
    return schedule;
}

/* Returns true if the group certainly did not exist on this side before schedule->activity. */
static bool is_new_group(const struct schedule *schedule)
{
    const struct shadow_compare *compare = schedule->compare;
    const struct activity *activity = schedule->activity;
    const struct logged *before = schedule->before;
    if (!activity || activity->began_at < compare->first_poll_at || schedule->revived_at)
        return false;

    /* A group is deleted by the first flush that finds no firing alert. The other cluster members
     * delete theirs after their peer wait. */
    if (before &&
        (before->firing_count > 0 ||
         before->at + shadow_compare_window_ms(compare, /*flush_ms=*/0) > activity->began_at))
        return false;
    if (!activity->previous)
        return true;
    const wall_ms emptied_at = activity->previous->sampled.to;
    const int64_t window_ms = shadow_compare_window_ms(compare, schedule->route->flush_ms);
    return (before && before->at >= emptied_at) || emptied_at + window_ms < activity->began_at;
}

/* Returns true if the range contains a multiple of group_interval. */
static bool has_multiple(const struct schedule *schedule, int64_t from_ms, int64_t to_ms)
{
    const int64_t interval_ms = max_i64(schedule->route->interval_ms, 1);
    const int64_t remainder_ms = (to_ms % interval_ms + interval_ms) % interval_ms;
    return to_ms - remainder_ms >= from_ms;
}

/* Returns true if a timer that fired within `known` must also have fired within `period`. */
static bool recurs_within(const struct schedule *schedule, struct period known,
                          struct period period)
{
    return has_multiple(schedule, period.from - known.from, period.to - known.to);
}

/* Returns true if, going by one of its known flushes, the side may have had no flush in
 * `period`. */
static bool skips(const struct schedule *schedule, struct period period)
{
    const struct logged *neighbours[] = { schedule->before, schedule->after };
    for (size_t i = 0; i < ARRAY_LEN(neighbours); i++)
        if (neighbours[i] &&
            !recurs_within(schedule, flush_of(schedule->compare, neighbours[i]), period))
            return true;

    /* The group may have been created since the last entry, and flushed without a notification. */
    const struct period revival = { schedule->revived_at, schedule->revived_at };
    const bool was_empty = !schedule->before || schedule->before->firing_count == 0;
    if (was_empty && schedule->revived_at && !recurs_within(schedule, revival, period))
        return true;
    for (const struct activity *activity = schedule->activity; activity;
         activity = activity->previous) {
        const struct period first = first_flush(schedule, activity);
        if (schedule->before && first.to < schedule->before->at)
            break;
        if (first.to > period.to || !recurs_within(schedule, first, period))
            return true;
    }
    return period.to < period.from;
}

/* Returns true if a log entry is less than group_interval away from the previous or the next one,
 * which suggests a shorter group_interval. The two could also come from different cluster members,
 * each with its own timer. The result is therefore false if the entry is a multiple of
 * group_interval away from any other entry. */
static bool is_too_frequent(const struct schedule *schedule, const struct logged *entry)
{
    /* A group that a repeated resolution has recreated exists until the peer wait ends. That wait
     * differs between members, so their timers can be out of phase. */
    if (schedule->revived_at && schedule->compare->members_count > 1)
        return false;

    const struct period flush = flush_of(schedule->compare, entry);
    const int64_t delay_ms = flush.to - flush.from;
    bool is_close = false;
    for (const struct logged *other = schedule->latest; other; other = other->previous) {
        const int64_t distance_ms = max_i64(other->at - entry->at, entry->at - other->at);
        if (distance_ms <= delay_ms)
            continue;
        if (has_multiple(schedule, distance_ms - delay_ms, distance_ms + delay_ms))
            return false;
        if (other == schedule->after || (other == schedule->before && other->firing_count > 0))
            is_close |= distance_ms < schedule->route->interval_ms;
    }
    return is_close;
}

enum timer_evidence shadow_check_timers(const struct shadow_compare *compare,
                                        const struct timeline *timeline, enum shadow_side side,
                                        const struct logged *entry, struct period waiting)
{
    const struct schedule own = schedule_of(compare, timeline, side, entry);
    const struct schedule other =
        schedule_of(compare, timeline, side == SIDE_SHADOW ? SIDE_PRODUCTION : SIDE_SHADOW, entry);
    if (side == SIDE_PRODUCTION && is_new_group(&own) &&
        entry->at < first_flush(&own, own.activity).from)
        return TIMERS_SHORTER_WAIT;
    if (waiting.to - waiting.from >= shadow_compare_window_ms(compare, entry->route.flush_ms))
        return TIMERS_FLUSH_WAS_DUE;

    /* The alert may have ended or been silenced some time before a sample showed it. */
    const struct period sampled = waiting;
    waiting.to -= lag_ms(compare);
    if (is_new_group(&other)) {
        const struct period first = first_flush(&other, other.activity);
        if (waiting.from <= max_i64(first.from, other.activity->sampled.from) &&
            first.to <= waiting.to)
            return TIMERS_FLUSH_WAS_DUE;
        if (side == SIDE_PRODUCTION && (!own.before || own.before->firing_count == 0) &&
            entry->at + shadow_compare_window_ms(compare, /*flush_ms=*/0) < first.from)
            return TIMERS_EARLY_FLUSH;
    }

    if (side == SIDE_PRODUCTION && is_too_frequent(&own, entry))
        return TIMERS_FREQUENT_FLUSHES;
    if (!skips(&other, waiting))
        return TIMERS_UNKNOWN;
    return skips(&other, sampled) ? TIMERS_BETWEEN_FLUSHES : TIMERS_FLUSH_NEAR_END;
}
