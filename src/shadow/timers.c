/* Compares group_wait, group_interval and repeat_interval. The rules for incidents cannot find a
 * longer timer in the shadow, because it also widens their window.
 *
 * Each check uses a fact that holds for any phase: a new group starts its timer with its first
 * alert, a member flushes once per group_interval, and a log entry lives for two repeat
 * intervals. */
#include "shadow/compare_int.h"

#include "base/minmax.h"
#include "model/duration.h"

/* Older Alertmanagers keep an empty group and its timer for up to this long. */
enum { EMPTY_GROUP_MS = 30000 };

/* A lead is the number of observations that differ minus those that agree. The lower limit lets a
 * change show after a long period of agreement. */
enum { LEAD_MIN = -20, LEAD_DIFFERENT = 3 };

/* Adds an observation to *lead. Returns true if it differs, and most recent ones did. */
static bool mostly_differs(int64_t *lead, bool differs)
{
    *lead = differs ? min_i64(*lead + 1, LEAD_DIFFERENT) : max_i64(*lead - 1, LEAD_MIN);
    return *lead == LEAD_DIFFERENT;
}

/* Like mostly_differs(), for the observations of all groups of a route. */
static bool route_mostly_differs(struct int_map64 *leads, const struct compared_group *group,
                                 bool differs)
{
    int64_t lead = (int64_t)int_map64_get(leads, group->route_hash);
    const bool result = mostly_differs(&lead, differs);
    int_map64_put(leads, group->route_hash, (uint64_t)lead);
    return result;
}

/* Reports a difference, whose reason is the text followed by the shadow's setting. */
static void report_timer(const struct shadow_compare *compare, const struct compared_group *group,
                         wall_ms at, const char *text, int64_t setting_ms)
{
    /* The two sides do not reload a changed file at the same moment. */
    if (!group->route_hash || compare->reloaded_at > at - shadow_window_ms(compare, group))
        return;

    struct buf reason = { 0 };
    buf_printf(&reason, "%s The shadow's is ", text);
    duration_write(&reason, setting_ms);
    buf_byte(&reason, '.');
    shadow_emit_finding(
        compare, group, /*log=*/NULL, group->example,
        (struct shadow_finding){ .kind = SHADOW_TIMERS, .at = at, .reason = buf_view(&reason) });
    buf_deinit(&reason);
}

/* ---- group_wait ---- */

/* Returns true if a side may still have the group and its timer. */
static bool may_exist(const struct shadow_compare *compare, const struct compared_group *group)
{
    return compare->now <= group->active_at + shadow_window_ms(compare, group) + EMPTY_GROUP_MS;
}

void shadow_timers_add_alert(const struct shadow_compare *compare, struct compared_group *group,
                             wall_ms starts_at, wall_ms active_at)
{
    /* An alert that began before the group, even a resolved one, can shorten group_wait. */
    if (active_at >= compare->previous_step_at) {
        if (!may_exist(compare, group)) {
            group->creation.after = compare->previous_step_at;
            group->created_at = compare->now;
            group->creation.starts_at = starts_at;
        }
        group->creation.starts_at = min_i64(group->creation.starts_at, starts_at);
    }
    group->active_at = max_i64(group->active_at, active_at);
}

/* Compares the first notifications of a new group. */
static void check_wait(struct shadow_compare *compare, const struct compared_group *group)
{
    const struct group_creation *creation = &group->creation;
    const wall_ms production_at = creation->notified_at[SIDE_PRODUCTION];
    const wall_ms shadow_at = creation->notified_at[SIDE_SHADOW];
    const wall_ms created_after =
        min_i64(creation->starts_at, creation->after) - compare->options.poll_interval_ms;
    if (creation->starts_at < compare->observed_since || production_at < created_after)
        return;

    if (production_at < created_after + group->timers.wait_ms)
        report_timer(compare, group, production_at,
                     "Production notified a new group sooner than group_wait allows.",
                     group->timers.wait_ms);
    if (shadow_at < created_after)
        return;

    const bool is_late = production_at > shadow_at + shadow_tolerance_ms(compare);
    if (route_mostly_differs(&compare->wait_leads, group, is_late))
        report_timer(compare, group, production_at,
                     "Production notified most new groups later. Compare group_wait.",
                     group->timers.wait_ms);
}

/* ---- group_interval ---- */

static const char TOO_FREQUENT[] = "Production notified more often than group_interval allows.";

/* Checks production's second entry for a new group, whose timer all members started together. */
static void check_first_interval(struct shadow_compare *compare, const struct compared_group *group,
                                 const struct logged *previous, wall_ms at)
{
    /* To a shadow that has just started, an old group looks new when its alerts are sent again. */
    if (group->created_at <= compare->observed_since + RESEND_MS)
        return;

    const int64_t tolerance_ms = shadow_tolerance_ms(compare);
    const wall_ms first_due_at = group->created_at + group->timers.wait_ms;
    if (previous->firing_count == 0 || previous->at < first_due_at - tolerance_ms ||
        previous->at > first_due_at + tolerance_ms)
        return;

    /* A duplicate shows nothing, and neither does a group that did not change in its first
     * interval. */
    const int64_t distance_ms = at - previous->at;
    if (distance_ms <= tolerance_ms || distance_ms > group->timers.interval_ms + tolerance_ms)
        return;
    const bool is_early = distance_ms < group->timers.interval_ms - tolerance_ms;
    if (route_mostly_differs(&compare->interval_leads, group, is_early))
        report_timer(compare, group, at, TOO_FREQUENT, group->timers.interval_ms);
}

/* Counts an entry of production. In an older group, the timers of its members can differ in phase,
 * so each of them may notify once in an interval. */
static void check_interval(const struct shadow_compare *compare, const struct compared_group *group,
                           struct integration_log *log, wall_ms at)
{
    const wall_ms interval_ends_at =
        log->interval_began_at + group->timers.interval_ms - shadow_tolerance_ms(compare);
    const bool continues_group = log->latest[SIDE_PRODUCTION].firing_count > 0;
    if (continues_group && at < interval_ends_at) {
        log->interval_entries++;
        return;
    }

    if (log->interval_began_at > compare->observed_since &&
        mostly_differs(&log->frequent_lead, log->interval_entries > compare->members_count))
        report_timer(compare, group, at, TOO_FREQUENT, group->timers.interval_ms);
    log->interval_began_at = at;
    log->interval_entries = 1;
}

/* ---- repeat_interval ---- */

/* Compares the life of production's entry with two repeat intervals. An entry that lives for the
 * retention shows nothing, because that is its limit and the life of all entries in old
 * versions. */
static void check_repeat(const struct shadow_compare *compare, const struct compared_group *group)
{
    if (group->entry_life_ms < compare->options.retention_ms &&
        group->entry_life_ms != 2 * group->timers.repeat_ms)
        report_timer(compare, group, group->entry_at,
                     "Production has a shorter --data.retention or another repeat_interval.",
                     group->timers.repeat_ms);
}

/* ---- Entries and steps ---- */

void shadow_timers_add_entry(struct shadow_compare *compare, struct compared_group *group,
                             struct integration_log *log, enum shadow_side side,
                             const struct nflog_entry *entry)
{
    /* The first notification of a group can arrive before the sample that shows its creation. */
    const wall_ms at = wire_time_to_ms(entry->timestamp);
    const bool opens_group = log->latest[side].firing_count == 0 && entry->resolved_count == 0;
    if (opens_group && !group->creation.notified_at[side])
        group->creation.notified_at[side] = at;
    if (side == SIDE_SHADOW)
        return;

    if (entry->firing_count > 0)
        group->example = entry->firing[0];
    if (entry->firing_count > 0 && !group->entry_at) {
        group->entry_at = at;
        group->entry_life_ms = max_i64(wire_time_to_ms(entry->expires_at), at) - at;
    }

    /* One integration stands for the group, so that a flush is one observation. */
    if (log == group->logs)
        check_first_interval(compare, group, &log->latest[side], at);
    check_interval(compare, group, log, at);
}

bool shadow_timers_step(struct shadow_compare *compare, struct compared_group *group)
{
    const int64_t window_ms = shadow_window_ms(compare, group);
    if (group->entry_at && compare->now >= group->entry_at + window_ms) {
        check_repeat(compare, group);
        group->entry_at = 0;
    }

    /* Wait for older alerts of the group, which a shadow that has just started may lack. */
    const wall_ms notified_at = group->creation.notified_at[SIDE_PRODUCTION];
    if (compare->now >= group->created_at + window_ms ||
        (notified_at && compare->now >= notified_at + RESEND_MS)) {
        if (group->creation.after)
            check_wait(compare, group);
        group->creation = (struct group_creation){ 0 };
    }
    return may_exist(compare, group);
}
