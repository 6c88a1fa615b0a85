/* When each group of rules has its turn, and what a reload keeps of them.
 *
 *     rule_manager_apply(m, now, groups, n)                  a new configuration
 *     while (rule_manager_next(m, now, &work)) do it on some thread, then rule_manager_done(m, now, work.group)
 *     sleep until rule_manager_deadline(m)
 *
 * A group's turns stand at an offset of its own within its interval, the same in every process, so that the groups spread over
 * time and replicas ask for the same instants. A turn that is late is for the instant it was meant for; turns that were missed
 * altogether are left out and counted.
 *
 * Thread: one owner. `now` is by the wall clock, ns; when it jumps back, the turns follow it.
 * Upstream: prometheus rules/manager.go, rules/group.go. */
#ifndef TOCSIN_RULES_MANAGER_H
#define TOCSIN_RULES_MANAGER_H

#include "rules/rules.h"

#include <stdatomic.h>

/* The last instant of the group's turns that is not after `now`: by its file, name and interval. */
rule_time rule_turn_before(const struct rule_group_spec *g, rule_time now);

struct rule_manager;
/* sink, which may be NULL, outlives the manager: it hears, on the caller's thread, which alerts' rules a reload has removed.
 * has_peers: a group that has slept through a turn lets the next second's pass as well, and so do those of a start until its first
 * scrapes are likely in. They would see only the samples from before, and fire again what the peers have seen end meanwhile.
 * The sleep counts toward keep_firing_for, for the same reason. */
struct rule_manager *rule_manager_new(struct rule_stats *stats, const struct alert_sink *sink,
                                      bool has_peers);
void rule_manager_free(struct rule_manager *m); /* nothing is being worked on; NULL is fine */

/* Takes the references. Groups that did not change go on as they are; a changed one waits for the end of its old form and
 * inherits its alerts and series; the series of removed ones end two intervals later. Only when settled. */
void rule_manager_apply(struct rule_manager *m, rule_time now, struct rule_group *const *groups,
                        size_t n);
/* No replaced or removed group is being evaluated any more: the configuration is in force. */
bool rule_manager_settled(const struct rule_manager *m);
/* The groups in force, by file, then name, for readers on other threads: immutable, counted. The caller releases it. */
struct rule_list {
    atomic_uint refs;
    size_t n;
    struct rule_group *v[];
};
struct rule_list *rule_manager_list(const struct rule_manager *m);
struct rule_list *rule_list_retain(struct rule_list *l);
void rule_list_release(struct rule_list *l); /* any thread; NULL is fine */

struct rule_work {
    struct rule_group *group; /* valid until it is done */
    bool retires; /* rule_group_retire(group, world, turn.at), else rule_group_evaluate() */
    struct rule_turn turn;
};
/* One group whose turn has come; false: none at the moment. */
bool rule_manager_next(struct rule_manager *m, rule_time now, struct rule_work *out);
void rule_manager_done(struct rule_manager *m, rule_time now, struct rule_group *g);
/* When rule_manager_next() has something to do, if nothing else happens; INT64_MAX: never. */
rule_time rule_manager_deadline(const struct rule_manager *m);

#endif
