/* Maps a hash of a series' encoded labels to its storage reference, so that a known series needs
 * neither label decoding nor an index lookup. Storage detects references that have become stale.
 *
 * The cache holds the series of about the last hour. It is thread-safe and takes its lock once per
 * group of series. */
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
    series_ref ref; /* 0 marks a free slot. */
};
struct known_table {
    struct known_slot *v;
    size_t count, capacity;
};
struct receive_cache {
    /* Protects all fields. Lock rank 1; no other lock is acquired while it is held. */
    struct mutex lock;
    struct known_table now, before; /* An entry found in `before` is copied to `now`. */
    wall_ms began;                  /* The time when `now` was started. */
};
struct known_item {
    struct known_key key;
    series_ref ref; /* 0 if the series is unknown. */
    bool is_new;    /* The caller sets this to have the item inserted. */
};

void receive_cache_init(struct receive_cache *k);
void receive_cache_deinit(struct receive_cache *k);

/* Sets the reference of each of the n items from its key. */
void receive_cache_find(struct receive_cache *k, struct known_item *v, size_t n, wall_ms now);

/* Inserts the items that have is_new set and a reference. */
void receive_cache_insert(struct receive_cache *k, struct known_item *v, size_t n);

#endif
