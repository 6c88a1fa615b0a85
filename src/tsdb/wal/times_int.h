/* An in-memory time index of a WAL. For each stretch of WAL_STRETCH_BYTES in a segment, it stores
 * the time range of the records that start there. A checkpoint uses it to drop or copy records
 * without decompressing them.
 *
 * A stored range may be wider than the actual one, but never narrower. The index takes 32 bytes per
 * stretch and is not thread-safe. */
#ifndef TOCSIN_TSDB_WAL_TIMES_INT_H
#define TOCSIN_TSDB_WAL_TIMES_INT_H

#include "base/minmax.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define WAL_STRETCH_BYTES (1u << 20)

struct wal_bounds { /* An inclusive time range. It is empty if mint > maxt. */
    int64_t mint, maxt;
};
#define WAL_BOUNDS_NONE    ((struct wal_bounds){ INT64_MAX, INT64_MIN })
#define WAL_BOUNDS_UNKNOWN ((struct wal_bounds){ INT64_MIN, INT64_MAX })
static inline void wal_bounds_add(struct wal_bounds *bounds, int64_t t)
{
    bounds->mint = min_i64(t, bounds->mint);
    bounds->maxt = max_i64(t, bounds->maxt);
}
static inline void wal_bounds_join(struct wal_bounds *bounds, struct wal_bounds more)
{
    bounds->mint = min_i64(more.mint, bounds->mint);
    bounds->maxt = max_i64(more.maxt, bounds->maxt);
}

struct wal_stretch {
    uint32_t segment, number;
    struct wal_bounds bounds;
};
struct wal_times {
    struct wal_stretch *v; /* Sorted by segment and offset. */
    size_t n, capacity;
};

/* Adds the time range of a record that starts at byte `at` of the segment. Records must be added in
 * WAL order. */
void wal_times_add(struct wal_times *times, uint32_t segment, uint64_t at,
                   struct wal_bounds bounds);

/* Returns the range of the stretch that contains the position, or WAL_BOUNDS_UNKNOWN if it has no
 * entry. */
struct wal_bounds wal_times_get(const struct wal_times *times, uint32_t segment, uint64_t at);

/* Returns the first segment that may have a timestamp of t or later, or UINT32_MAX if none has. */
uint32_t wal_times_first_reaching(const struct wal_times *times, int64_t t);

/* Removes the entries of segments whose number is less than `below`. */
void wal_times_forget(struct wal_times *times, uint32_t below);

/* Initializes *to with a copy, which the caller releases. */
void wal_times_copy(const struct wal_times *from, struct wal_times *to);

/* Frees the entries and leaves the index empty. */
void wal_times_deinit(struct wal_times *times);

#endif
