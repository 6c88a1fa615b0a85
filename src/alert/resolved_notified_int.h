/* Marks for what groups have told of resolved alerts. A mark is a hash over the group, the alert, and its times: any news of the
 * alert makes it void by itself, so that marks and alerts may come back from files in any order. */
#ifndef TOCSIN_ALERT_RESOLVED_NOTIFIED_INT_H
#define TOCSIN_ALERT_RESOLVED_NOTIFIED_INT_H

#include "alert/store.h"
#include "base/map.h"

struct told {
    struct map64 young, old; /* by age, in rounds of garbage collection */
    struct buf news;
};
void alert_told_deinit(struct told *t);
uint64_t alert_told_mark(const struct alert_slot *s, uint64_t group);
void alert_told_add(struct told *t, uint64_t mark);
bool alert_told_has(const struct told *t, uint64_t mark);
/* A round has ended: resolved alerts that were there when it began are gone, and marks that are older are of no use. */
void alert_told_age(struct told *t);
void alert_told_write(const struct told *t, struct buf *out);
void alert_told_read(struct told *t, struct str marks);

#endif
