/* Series that came before: from a hash of their labels as the message has them to the store's reference, so that a series that is known
 * costs neither labels nor an index. A
 * reference that has died is found out by the store.
 *
 * Bounds: the series of the last hour. Thread: any; a group of series at a time. */
#ifndef TOCSIN_LONGTERM_REMOTE_RECEIVE_SERIES_CACHE_INT_H
#define TOCSIN_LONGTERM_REMOTE_RECEIVE_SERIES_CACHE_INT_H

#include "base/clock.h"
#include "base/lock.h"
#include "model/storage/storage.h"

struct known_key {
    uint64_t a, b;
};
struct known_slot {
    struct known_key key;
    series_ref ref; /* 0: free */
};
struct known_table {
    struct known_slot *v;
    size_t count, capacity;
};
struct known_series {
    struct lock lock;               /* guards all. Rank: 1, nothing is taken below it */
    struct known_table now, before; /* what is found in `before` moves to `now` */
    wall_ms began;                  /* of `now` */
};
struct known_item {
    struct known_key key;
    series_ref ref; /* 0: not known */
    bool is_new;    /* to be learned */
};

void known_series_init(struct known_series *k);
void known_series_deinit(struct known_series *k);
void known_series_find(struct known_series *k, struct known_item *v, size_t n,
                       wall_ms now); /* fills in refs */
void known_series_learn(struct known_series *k, struct known_item *v,
                        size_t n); /* those that are new */

#endif
