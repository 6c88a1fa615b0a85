/* What service discovery says, and scraping, alert forwarding and queries listen to: groups of targets. A target is a label
 * set with __address__; a group is what one source (a file, a pod, a host's answer) says at a time, and replaces what the
 * same source said before.
 *
 * Groups and sets are immutable and counted, so that they pass between threads. A set is all that is known for one consumer
 * (a job, a list of Alertmanagers) at an instant; a group that did not change is the same pointer in the next set, so that
 * who keeps the last set can tell by pointers what is new. Upstream: prometheus discovery/targetgroup. */
#ifndef TOCSIN_MODEL_TARGET_GROUP_H
#define TOCSIN_MODEL_TARGET_GROUP_H

#include "base/str.h"
#include "model/labels.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>

struct target_group {
    struct str source;            /* "pod/ns/name"; unique within one mechanism */
    struct labels labels;         /* of every target that has not its own of that name */
    const struct labels *targets; /* each with __address__ */
    size_t targets_count;
    atomic_uint refs; /* only of those made by target_group_new() */
};
/* A copy in one block of memory; one reference. */
const struct target_group *target_group_new(const struct target_group *g);
const struct target_group *target_group_retain(const struct target_group *g);
void target_group_release(const struct target_group *g); /* any thread; NULL is fine */
bool target_group_eq(const struct target_group *a, const struct target_group *b);

struct target_set {
    atomic_uint refs;
    size_t groups_count;
    const struct target_group *groups[]; /* by source */
};
/* Retains the groups; one reference. */
const struct target_set *target_set_new(const struct target_group *const *groups, size_t n);
const struct target_set *target_set_retain(const struct target_set *s);
void target_set_release(const struct target_set *s);   /* any thread; NULL is fine */
size_t target_set_targets(const struct target_set *s); /* how many targets in all */

#endif
