/* A set of markers that record which groups have sent the resolved notification for an alert.
 *
 * A marker is a hash of the group, the alert and its incident. A new incident therefore
 * invalidates it, and markers and alerts can be restored from files in any order. */
#ifndef TOCSIN_ALERT_RESOLVED_NOTIFIED_INT_H
#define TOCSIN_ALERT_RESOLVED_NOTIFIED_INT_H

#include "alert/store.h"
#include "base/map.h"

struct notified_set {
    struct map64 young, old; /* Two generations, which advance with each garbage collection. */

    /* New markers that are not journaled yet. */
    struct buf unsaved;
};
void notified_set_deinit(struct notified_set *set);
uint64_t notified_set_mark(const struct alert_slot *slot, uint64_t group);
void notified_set_add(struct notified_set *set, uint64_t mark);
bool notified_set_has(const struct notified_set *set, uint64_t mark);

/* Drops the old generation after a garbage collection, which has removed the alerts that those
 * markers refer to. */
void notified_set_age(struct notified_set *set);
void notified_set_write(const struct notified_set *set, struct buf *out);
void notified_set_read(struct notified_set *set, struct str marks);

#endif
