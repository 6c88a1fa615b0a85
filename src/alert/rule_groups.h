/* Ends the copies of alerts that a local rule group no longer has (rule 5 of
 * internals/alert-status.md).
 *
 * A rule forgets its alerts in a restart, so it never resolves those that ended meanwhile. This
 * module remembers when each group was last evaluated on fresh samples. A copy from before the
 * restart stops firing if its group then has it neither as firing nor as pending, or is no longer
 * configured.
 *
 * That applies only within one shard, because a replica of another shard has other targets. The ID
 * of a group therefore includes its shard. The module must be used on the alert thread. */
#ifndef TOCSIN_ALERT_RULE_GROUPS_H
#define TOCSIN_ALERT_RULE_GROUPS_H

#include "alert/store.h"

/* Describes a batch of alerts from the local rule engine. */
struct alert_publication {
    uint64_t group; /* See alert_spec.group. If it is 0, the batch only reports `configured`. */
    bool complete;  /* This is the last batch of an evaluation that has run all rules. */
    uint64_t run;   /* Changes whenever the rule engine is restarted or has stalled. */
    bool fresh;     /* This run has lasted long enough to scrape the targets twice. */

    /* All groups of the configuration. */
    const uint64_t *configured;
    size_t configured_count;
};

/* Returns the ID of a rule group, which is neither 0 nor ALERT_GROUP_BUILTIN. `hash` identifies the
 * group's file and name, and `shard` is the value of --cluster.shard. IDs are persisted and
 * compared between replicas, so the formula in formats/alerts.md must not change. It may be
 * called on any thread. */
uint64_t rule_groups_id(uint64_t hash, uint16_t shard);

struct rule_groups;

/* Creates an empty table for a replica of the given shard. The store must outlive it.
 * rule_groups_free() accepts NULL. */
struct rule_groups *rule_groups_new(struct alert_store *alerts, uint16_t shard);
void rule_groups_free(struct rule_groups *groups);

/* Records a batch whose alerts were received at `now`. Returns true if the alerts that are due
 * should now be reviewed. */
bool rule_groups_record(struct rule_groups *groups, struct wire_time now,
                        const struct alert_publication *publication);

/* Ends a stored alert if necessary, and sets when it is due for the next review. Call it
 * after each update, and for the alerts that alert_store_next_due() returns. */
void rule_groups_review(const struct rule_groups *groups, struct wire_time now,
                        struct alert_slot *slot);

#endif
