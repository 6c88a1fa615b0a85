/* Target groups, which service discovery produces for scraping, the notifier and queries. A target
 * is a label set that has __address__. A group is the current output of one source, such as a file,
 * a pod or a DNS response, and it replaces the previous group from that source.
 *
 * Groups and sets are immutable and reference counted, so they can be passed between threads. A set
 * is a snapshot of all groups for one consumer, such as a job or a list of Alertmanagers. An
 * unchanged group has the same address in the next set, so a consumer can detect changes by
 * comparing pointers. */
#ifndef TOCSIN_MODEL_TARGET_GROUP_H
#define TOCSIN_MODEL_TARGET_GROUP_H

#include "base/refcount.h"
#include "base/str.h"
#include "model/labels.h"

#include <stdbool.h>
#include <stddef.h>

struct target_group {
    struct str source;            /* Unique within one provider: "pod/ns/name". */
    struct labels labels;         /* Defaults for labels that a target does not set. */
    const struct labels *targets; /* Each target has __address__. */
    size_t targets_count;
    struct refcount refs; /* Used only in groups from target_group_new(). */
};

/* Returns a deep copy in one heap block. The caller owns one reference. */
const struct target_group *target_group_new(const struct target_group *group);
const struct target_group *target_group_retain(const struct target_group *group);

/* Drops a reference. group may be NULL. */
void target_group_release(const struct target_group *group);
bool target_group_eq(const struct target_group *a, const struct target_group *b);

struct target_set {
    struct refcount refs;
    bool is_complete; /* All sources have answered, so a target that is absent does not exist. */
    size_t groups_count;
    const struct target_group *groups[]; /* Sorted by source. */
};

/* Creates an incomplete set that retains the groups. The caller owns one reference. */
struct target_set *target_set_new(const struct target_group *const *groups, size_t count);
const struct target_set *target_set_retain(const struct target_set *set);

/* Drops a reference. set may be NULL. */
void target_set_release(const struct target_set *set);

/* Returns the total number of targets in all groups. */
size_t target_set_targets(const struct target_set *set);

#endif
