/* The table of rule groups and their last evaluations. See rule_groups.h. */
#include "alert/rule_groups.h"

#include "base/map.h"
#include "base/mem.h"
#include "base/minmax.h"

/* The IDs of shard 0 are odd. All others are even, and have the shard from this bit up. */
enum { SHARD_SHIFT = 48 };

struct rule_groups {
    struct alert_store *alerts;
    uint16_t shard;

    /* Maps the ID of a group to the time of its last evaluation on fresh samples. */
    struct int_map64 evaluated_at;

    /* The set of all IDs. It is unknown while a rule file could not be loaded. */
    struct map64 configured;
    bool is_configured;

    uint64_t run; /* See struct alert_publication, also for `fresh`. */
    wall_ms run_started_at;
    bool fresh;
};

uint64_t rule_groups_id(uint64_t hash, uint16_t shard)
{
    if (shard == 0)
        return hash | 1;
    return (uint64_t)shard << SHARD_SHIFT | (hash & ((UINT64_C(1) << SHARD_SHIFT) - 2));
}

static uint16_t shard_of_group(uint64_t id)
{
    return id & 1 ? 0 : (uint16_t)(id >> SHARD_SHIFT);
}

struct rule_groups *rule_groups_new(struct alert_store *alerts, uint16_t shard)
{
    struct rule_groups *groups = MEM_NEW(struct rule_groups);
    groups->alerts = alerts;
    groups->shard = shard;
    return groups;
}

void rule_groups_free(struct rule_groups *groups)
{
    if (!groups)
        return;
    map64_deinit(&groups->configured);
    int_map64_deinit(&groups->evaluated_at);
    mem_free(groups);
}

static void configure(struct rule_groups *groups, const uint64_t *ids, size_t count)
{
    map64_reset(&groups->configured);
    int_map64_reset(&groups->evaluated_at);
    for (size_t i = 0; i < count; i++)
        map64_put(&groups->configured, ids[i], groups); /* Any value but NULL will do. */
    groups->is_configured = true;
    alert_store_set_all_due(groups->alerts);
}

bool rule_groups_record(struct rule_groups *groups, struct wire_time now,
                        const struct alert_publication *publication)
{
    const wall_ms now_ms = wire_time_to_ms(now);

    /* A run is a period in which the rule engine works without a restart or a stall. Its start is
     * also taken again after the wall clock was set back. */
    if (!groups->run_started_at || groups->run != publication->run ||
        groups->run_started_at > now_ms) {
        groups->run_started_at = now_ms;
        alert_store_set_all_due(groups->alerts);
    }
    groups->run = publication->run;
    groups->fresh = publication->fresh;

    if (publication->group == 0) {
        configure(groups, publication->configured, publication->configured_count);
        return groups->fresh;
    }

    if (!publication->complete || !groups->fresh)
        return false;
    int_map64_put(&groups->evaluated_at, publication->group, (uint64_t)now_ms);
    return true;
}

/* Returns the local group that is responsible for an alert, or 0 if there is none. A peer's group
 * has another ID if its rule file has another path, so an earlier report may name the local one. */
static uint64_t find_local_group(const struct rule_groups *groups, const struct alert_reports *set)
{
    const struct alert_report *newest = alert_reports_newest(set);
    if (!groups->is_configured || map64_get(&groups->configured, newest->group))
        return newest->group;

    for (const struct alert_report *report = set->v; report < set->v + set->n; report++)
        if (newest->is_copy && !report->resolved && map64_get(&groups->configured, report->group))
            return report->group;
    return 0;
}

void rule_groups_review(const struct rule_groups *groups, struct wire_time now,
                        struct alert_slot *slot)
{
    const wall_ms now_ms = wire_time_to_ms(now);
    if (slot->reports->local.stale_until <= now_ms || slot->reports->local.withdrawn_at)
        return;

    /* Only a copy that a rule group of this shard last reported as firing is reviewed. */
    const struct alert_local *local = &slot->reports->local;
    const struct alert_report *report = alert_reports_newest(slot->reports);
    if (report->resolved || !report->group || report->group == ALERT_GROUP_BUILTIN ||
        shard_of_group(report->group) != groups->shard)
        return;

    /* A peer may have a rule that this replica lacks. */
    const uint64_t group = find_local_group(groups, slot->reports);
    if (group == 0 && report->is_copy)
        return;

    /* Wait while a rule still has the alert as pending, or the group has yet to run without it. */
    const wall_ms checked_at =
        group ? (wall_ms)int_map64_get(&groups->evaluated_at, group) : now_ms;
    if (!groups->fresh || checked_at <= max_i64(groups->run_started_at, local->pending_until)) {
        alert_store_set_due(groups->alerts, slot, now_ms);
        return;
    }

    /* After a restart, a rule may have too few samples, so it gets one alert lifetime to find the
     * alert again. If it has had the alert as pending in this run, it had enough. */
    const wall_ms pending_at = local->pending_until - alert_report_wait_ms(report->interval_ms);
    const int64_t stale_ms =
        pending_at >= groups->run_started_at ? 0 : alert_report_stale_ms(report);
    const struct alert_event event = {
        .kind = ALERT_WITHDRAWN,
        .time = min_i64(local->stale_until, groups->run_started_at + stale_ms),
    };
    alert_store_apply(groups->alerts, now, slot, &event);
}
