/* A cache of the series that a set of matchers selects in the head. Rules and dashboards repeat the
 * same selectors, and matching and especially sorting the series costs more than reading their few
 * samples.
 *
 * A result is cached when it is requested for the second time, as series ids in label order. On
 * each hit, series that were created since then are merged in, and removed series are
 * dropped. The whole cache is cleared when it would exceed its limit of ids or text.
 *
 * The functions may be called on any thread, with the head's index lock held for reading. */
#ifndef TOCSIN_TSDB_HEAD_SELECT_CACHE_INT_H
#define TOCSIN_TSDB_HEAD_SELECT_CACHE_INT_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/lock.h"
#include "base/map.h"
#include "model/matcher.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define SELECT_CACHE_IDS_MAX        (4u << 20) /* 16 MiB */
#define SELECT_CACHE_TEXT_BYTES_MAX (8u << 20)
#define SELECT_CACHE_SEEN_MAX       65536

/* Up to this many series that were created since the last use are matched individually. More are
 * found through the postings lists. */
#define SELECT_CACHE_NEWER_MAX 256

struct head;
struct select_cache {
    struct mutex lock; /* Protects the other fields. Rank 9. */
    struct map by_text;
    struct map64 seen;      /* Hashes of the selectors that have been requested before. */
    size_t ids, text_bytes; /* The totals of all entries. */
    struct buf text;
};
void select_cache_init(struct select_cache *cache);
void select_cache_deinit(struct select_cache *cache);

/* Returns the slots of the matching series in label order, allocated in the arena. Returns false on
 * a cache miss or a failure. Like head_matching(), it may release the index lock temporarily. */
bool select_cache_get(struct head *head, const struct matchers *matchers, struct arena *arena,
                      uint32_t **slots, size_t *n);

/* Offers a freshly computed, sorted result to the cache, which copies it if the selector was
 * requested before. Returns whether it was. The result covers the series with ids below end_id. */
bool select_cache_put(struct head *head, const struct matchers *matchers, uint32_t end_id,
                      const uint32_t *slots, size_t n);

#endif
