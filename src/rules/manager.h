/* Schedules the evaluation of rule groups and carries their state across reloads.
 *
 * The manager does not evaluate anything itself. Its owner drives it like this:
 *
 *     rule_manager_apply(m, now, groups, n)        for each new configuration
 *     while (rule_manager_next(m, now, &work))
 *         do the work on any thread, then call rule_manager_done(m, now, work.group)
 *     sleep until rule_manager_deadline(m)
 *
 * Each group is evaluated at a fixed offset within its interval. The offset is the same in every
 * process, which spreads the groups over time and makes replicas query the same timestamps. A late
 * evaluation still uses its scheduled timestamp. Evaluations that were missed entirely are skipped
 * and counted. `now` is the wall clock in nanoseconds, and the schedule follows it if it jumps
 * back.
 *
 * A manager belongs to one thread. The behavior follows the rule manager of Prometheus. */
#ifndef TOCSIN_RULES_MANAGER_H
#define TOCSIN_RULES_MANAGER_H

#include "base/refcount.h"
#include "rules/rules.h"

#include <stdatomic.h>

/* Returns the latest scheduled evaluation time that is not after `now`. It depends only on the
 * file, name and interval of the group. */
rule_time rule_tick_before(const struct rule_group_spec *spec, rule_time now);

struct rule_manager;

/* Creates a manager. `stats` may be NULL and must outlive it.
 *
 * Set has_peers in a cluster. A group that missed an evaluation while the process was suspended
 * then skips the evaluations of the next second too. After startup, groups likewise wait until the
 * first scrapes have probably finished. Otherwise they would see only old samples and fire alerts
 * that the peers have already resolved. For the same reason, the suspended time counts toward
 * keep_firing_for. */
struct rule_manager *rule_manager_new(struct rule_stats *stats, bool has_peers);

/* Frees the manager. No work may be in progress. Accepts NULL. */
void rule_manager_free(struct rule_manager *manager);

/* Replaces the set of groups and takes over the caller's references. Unchanged groups keep running.
 * A changed group waits for the running evaluation of its predecessor and inherits its alerts and
 * series. So does a group that a rule has moved to. The other series of a removed group are marked
 * stale two intervals later. rule_manager_settled() must be true before the call. */
void rule_manager_apply(struct rule_manager *manager, rule_time now,
                        struct rule_group *const *groups, size_t n);

/* Returns true if no replaced or removed group is still being evaluated. */
bool rule_manager_settled(const struct rule_manager *manager);

/* An immutable, reference-counted list of the active groups, sorted by file and then by name. Any
 * thread may read it. */
struct rule_list {
    struct refcount refs;
    size_t n;
    struct rule_group *v[];
};

/* Returns a new list of the active groups. The caller releases it. */
struct rule_list *rule_manager_list(const struct rule_manager *manager);
struct rule_list *rule_list_retain(struct rule_list *list);

/* Drops a reference, on any thread. Accepts NULL. */
void rule_list_release(struct rule_list *list);

struct rule_work {
    struct rule_group *group; /* Valid until rule_manager_done(). */

    /* If true, call rule_group_retire() with tick.at instead of evaluating the group. */
    bool retires;
    struct rule_tick tick;
};

/* Skips the evaluations that are due by `now`, without counting them as missed. */
void rule_manager_skip_due(struct rule_manager *manager, rule_time now);

/* Returns true and fills *out if a group has work that is due. */
bool rule_manager_next(struct rule_manager *manager, rule_time now, struct rule_work *out);

/* Reports that the work that rule_manager_next() returned for the group has finished. */
void rule_manager_done(struct rule_manager *manager, rule_time now, struct rule_group *group);

/* Returns the time at which rule_manager_next() must be called again, or INT64_MAX if nothing is
 * scheduled. */
rule_time rule_manager_deadline(const struct rule_manager *manager);

/* Returns whether a manager's group has been behind its schedule for 30 seconds, because its
 * evaluations are slow or one has not finished. May be called on any thread. */
bool rule_group_is_behind(const struct rule_group *group, rule_time now);

/* Returns whether an evaluation of a manager's group has ever finished within its interval. May be
 * called on any thread. */
bool rule_group_has_kept_up(const struct rule_group *group);

#endif
