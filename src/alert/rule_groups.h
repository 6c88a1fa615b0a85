/* Finds the alerts that a local rule group no longer reports.
 *
 * Each evaluation of a rule group publishes all of its pending and firing alerts. This module
 * indexes the stored alerts by rule group and notes which of them the current evaluation has
 * published. If the evaluation succeeded and all of its parts arrived, the others have ended.
 *
 * Soon after the rule engine has started, an alert can also be missing because the samples have a
 * gap. Until the engine has settled, absence therefore counts only from a group's third evaluation,
 * and only if this run of the engine has published the alert or another source has resolved it.
 *
 * A group also resolves the expired record of another replica's group with the same file and name.
 * That replica has stopped evaluating, and may never return to report the resolution. The alerts of
 * a group that is no longer configured end when they expire, as they do with Prometheus, or
 * when another source resolves them.
 *
 * Both rules apply only within one shard. A replica of another shard has other targets, so it cannot
 * tell whether the alert has ended. The ID of a group therefore includes its shard.
 *
 * The record of a replica that has left the cluster ends earlier, once another source has resolved
 * the alert. If that replica was only cut off, its next evaluation supersedes this resolution.
 *
 * The index is derived from the records and is neither persisted nor replicated. It must be used on
 * the alert thread. */
#ifndef TOCSIN_ALERT_RULE_GROUPS_H
#define TOCSIN_ALERT_RULE_GROUPS_H

#include "alert/store.h"

/* Describes a batch of alerts from the local rule engine. */
struct alert_publication {
    uint64_t group; /* See alert_spec.group. If it is 0, the batch only reports `configured`. */
    uint64_t part;  /* The batches of one evaluation are numbered from 0. */

    /* This is the last batch, and an alert that the evaluation has not published has ended. */
    bool complete;
    uint64_t run; /* Changes whenever the rule engine is restarted or has stalled. */
    bool settled; /* This run has lasted long enough for every alert to be found again. */

    /* All groups of the configuration. */
    const uint64_t *configured;
    size_t configured_count;
};

/* A list of fingerprints. The caller frees v. */
struct alert_list {
    struct alert_list_entry {
        fingerprint fp;
        uint64_t group;
        uint64_t source; /* The record of a departed replica, or 0 for this replica's record. */
    } *v;
    size_t n, capacity;
};

/* Returns the ID of a rule group, which is neither 0 nor ALERT_GROUP_BUILTIN. `hash` identifies the
 * group's file and name, and `shard` is the value of --cluster.shard. IDs are persisted and compared
 * between replicas, so the formula in docs/formats/alerts.md must not change. It may be called on
 * any thread. */
uint64_t rule_groups_id(uint64_t hash, uint16_t shard);

struct rule_groups;

/* Creates an empty index for a replica of the given shard. The store must outlive it.
 * rule_groups_free() accepts NULL. */
struct rule_groups *rule_groups_new(struct alert_store *alerts, uint16_t shard);
void rule_groups_free(struct rule_groups *index);

/* Report that the replica with this ID has left the cluster or failed, and that it is a member. */
void rule_groups_replica_departed(struct rule_groups *index, uint64_t replica_id);
void rule_groups_replica_present(struct rule_groups *index, uint64_t replica_id);

/* Indexes a listed alert whose records have changed. */
void rule_groups_track(struct rule_groups *index, const struct alert_slot *s);

/* Reports a batch, before its alerts are stored. */
void rule_groups_begin(struct rule_groups *index, const struct alert_publication *p);

/* Notes that the current evaluation of a group has published an alert, which has been tracked if it
 * was stored. */
void rule_groups_published(struct rule_groups *index, uint64_t group, fingerprint fp);

/* Reports that the alerts of a batch are stored, and appends those that the group must resolve. */
void rule_groups_end(struct rule_groups *index, struct wire_time now,
                     const struct alert_publication *p, struct alert_list *ended);

/* Appends the alerts that must be resolved on behalf of a removed group of this shard. Returns true
 * if such groups have further alerts, so that the call must be repeated later. */
bool rule_groups_sweep_removed(struct rule_groups *index, struct wire_time now,
                               struct alert_list *ended);

/* Forgets the alerts that have been resolved or garbage-collected. */
void rule_groups_prune(struct rule_groups *index, struct wire_time now);

#endif
