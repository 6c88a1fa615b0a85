/* Tombstones, which record the deleted time ranges of each series.
 *
 * A series is identified by its reference in the block or the WAL. The file format is that of
 * Prometheus. A zeroed struct is an empty set. The functions are not thread-safe, so a shared set
 * must be replaced as a whole instead of being modified. */
#ifndef TOCSIN_TSDB_BLOCK_TOMBSTONES_H
#define TOCSIN_TSDB_BLOCK_TOMBSTONES_H

#include "base/buf.h"
#include "base/err.h"
#include "base/fs.h"
#include "base/map.h"

#include <stdint.h>

struct interval {
    int64_t mint, maxt; /* Both ends are inclusive, in milliseconds. */
};
struct intervals { /* Sorted intervals that neither overlap nor adjoin. */
    struct interval *v;
    size_t n, capacity;
};
struct tombstones {
    struct map64 by_ref; /* Maps a series reference to its struct intervals. */
};
#define TOMBSTONES_BYTES_MAX (1u << 30)

/* Adds an interval and merges it with those that it overlaps or adjoins. An empty interval is
 * ignored. */
void intervals_add(struct intervals *intervals, struct interval i);

/* Returns true if one interval contains all of [mint, maxt]. intervals may be NULL. */
bool intervals_contain(const struct intervals *intervals, int64_t mint, int64_t maxt);

/* Returns true if any interval overlaps [mint, maxt]. intervals may be NULL. */
bool intervals_overlap(const struct intervals *intervals, int64_t mint, int64_t maxt);
void intervals_deinit(struct intervals *intervals);

/* Removes the intervals that end before t. */
void intervals_cut(struct intervals *intervals, int64_t t);

void tombstones_deinit(struct tombstones *tombstones);
void tombstones_add(struct tombstones *tombstones, uint64_t ref, struct interval i);

/* Returns the intervals of a series, or NULL if it has none. */
const struct intervals *tombstones_get(const struct tombstones *tombstones, uint64_t ref);

/* Returns the number of intervals in all series. */
size_t tombstones_count(const struct tombstones *tombstones);

/* Returns a deep copy, which the caller frees. */
struct tombstones tombstones_clone(const struct tombstones *tombstones);

/* Encode and decode a complete file. Decoding adds to *tombstones and fails with ERR_CORRUPT. */
void tombstones_encode(const struct tombstones *tombstones, struct buf *out);
MUST_CHECK bool tombstones_decode(struct str bytes, struct tombstones *tombstones, struct err *err);

/* Reads <dir>/tombstones into *tombstones. A missing file yields an empty set. */
MUST_CHECK bool tombstones_read(struct fs *fs, struct str dir, struct tombstones *tombstones,
                                struct err *err);

/* Atomically replaces <dir>/tombstones. */
MUST_CHECK bool tombstones_write(struct fs *fs, struct str dir, const struct tombstones *tombstones,
                                 struct err *err);

#endif
