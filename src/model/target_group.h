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

#include "base/str.h"
#include "model/labels.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>

struct target_group {
    struct str source;            /* Unique within one provider: "pod/ns/name". */
    struct labels labels;         /* Defaults for labels that a target does not set. */
    const struct labels *targets; /* Each target has __address__. */
    size_t targets_count;
    atomic_uint refs; /* Used only in groups from target_group_new(). */
};

/* Returns a deep copy in one heap block. The caller owns one reference. */
const struct target_group *target_group_new(const struct target_group *g);
const struct target_group *target_group_retain(const struct target_group *g);

/* Drops a reference. g may be NULL. */
void target_group_release(const struct target_group *g);
bool target_group_eq(const struct target_group *a, const struct target_group *b);

struct target_set {
    atomic_uint refs;
    size_t groups_count;
    const struct target_group *groups[]; /* Sorted by source. */
};

/* Creates a set that retains the groups. The caller owns one reference. */
const struct target_set *target_set_new(const struct target_group *const *groups, size_t n);
const struct target_set *target_set_retain(const struct target_set *s);

/* Drops a reference. s may be NULL. */
void target_set_release(const struct target_set *s);

/* Returns the total number of targets in all groups. */
size_t target_set_targets(const struct target_set *s);

#endif
