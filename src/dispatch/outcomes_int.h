/* The state of the record of outcomes. outcome_table.c stores the entries, and outcomes.c applies
 * the rules. Everything here belongs to the alert thread. */
#ifndef TOCSIN_DISPATCH_OUTCOMES_INT_H
#define TOCSIN_DISPATCH_OUTCOMES_INT_H

#include "base/map.h"
#include "base/refcount.h"
#include "dispatch/outcomes.h"

/* An incident that has not been settled. */
struct outcome_entry {
    uint64_t alert; /* labels_nflog_hash() */
    fingerprint fp;
    wall_ms began_at;    /* Older notifications are about another incident. */
    wall_ms reported_at; /* The first report, or 0 if its time is not known. */
    union {
        wall_ms notified_at; /* The last notification, for REASON_NOTIFIED. */
        mono_ms settle_at;   /* If has_ended is set. A notified entry is removed when it ends. */
    };
    outcome_target target;
    uint8_t reason;     /* enum outcome_reason */
    uint8_t generation; /* The last configuration that routed the alert to the target. */
    bool has_ended : 1, is_recorded : 1, is_builtin : 1;
};

/* Entries in the order of alert, target and age. A shard that a view shares is copied before it
 * changes, and an insertion moves only the entries of one shard. */
struct outcome_shard {
    struct refcount refs;
    size_t n, capacity;
    struct outcome_entry v[];
};

enum { OUTCOME_SHARDS = 1024 };
struct outcome_table {
    struct outcome_shard *shards[OUTCOME_SHARDS]; /* An empty one is NULL. */
    size_t count;
};

static inline size_t outcome_shard_of(uint64_t alert)
{
    return alert % OUTCOME_SHARDS;
}

/* Returns the latest entry of an alert and a target, or NULL. Earlier ones precede it directly. A
 * pointer to an entry is valid until its shard changes. */
const struct outcome_entry *outcome_table_find(const struct outcome_table *table, uint64_t alert,
                                               outcome_target target);

/* Returns the entry of the same alert and target that precedes this one, or NULL. */
const struct outcome_entry *outcome_table_previous(const struct outcome_table *table,
                                                   const struct outcome_entry *entry);

/* Returns the address at which an entry of the table may be changed. */
struct outcome_entry *outcome_table_edit(struct outcome_table *table,
                                         const struct outcome_entry *entry);

/* Adds a copy of the entry as the latest of its alert and target, and returns it. */
struct outcome_entry *outcome_table_add(struct outcome_table *table, struct outcome_entry entry);
void outcome_table_remove(struct outcome_table *table, const struct outcome_entry *entry);

/* Returns a view, which the caller frees with outcome_view_free(). */
struct outcome_view *outcome_table_view(const struct outcome_table *table);
void outcome_table_deinit(struct outcome_table *table);

struct outcomes {
    struct outcome_table table;
    mono_ms review_at[OUTCOME_SHARDS]; /* When each shard next has an entry to settle. */
    mono_ms next_review_at;

    /* Targets and receivers are kept until the process ends, because entries and warnings
     * refer to them. Their metrics exist only while they are configured. */
    struct map64 targets;
    struct map receivers;
    struct arena arena;

    struct target ***by_route; /* The targets of each route, in route_arena. */
    struct arena route_arena;
    uint8_t generation;
    bool is_restoring; /* The first configuration is being loaded. */

    size_t peers_count;
    wall_ms started_at;          /* The time of the first configuration. */
    wall_ms unobserved_until;    /* Until this time, a peer's notification may have been missed. */
    size_t failing_integrations; /* The sum over all receivers. */
    bool warnings_changed;
    struct buf text;
    struct arena scratch;
    struct outcome_stats stats;
};

#endif
