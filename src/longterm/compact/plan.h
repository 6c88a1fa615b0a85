/* Decides which blocks of a bucket are compacted or downsampled next.
 *
 * Blocks of 2 hours are compacted to 8 hours, then to 2 days and then to 14 days, by the rules in
 * tsdb/block/planner.h. A block with a no-compact mark is excluded. The functions read only their
 * arguments and may be called on any thread. */
#ifndef TOCSIN_LONGTERM_COMPACT_PLAN_H
#define TOCSIN_LONGTERM_COMPACT_PLAN_H

#include "longterm/block/bucketblocks.h"

/* The number of block durations: 1 hour, 2 hours, 8 hours, 2 days and 14 days. */
#define PLAN_LEVELS 5

enum plan_kind {
    PLAN_NOTHING,
    PLAN_COMPACT, /* consecutive blocks, or a single block to have its tombstones applied */
    PLAN_OVERLAP, /* overlapping blocks, which only vertical compaction may merge */
    PLAN_TOO_BIG, /* v[0] must get a no-compact mark, because the new index would be too large */
};

struct plan {
    enum plan_kind kind;
    struct bucket_block **v; /* sorted by start time; the caller frees the array with mem_free() */
    size_t n;
};

struct plan_options {
    int level_max;            /* index of the longest block duration, below PLAN_LEVELS */
    uint64_t index_bytes_max; /* limit for the index of the new block; 0 means no limit */
};

/* Returns the next step for the n blocks of one group, which are in the order of struct block_group
 * and include no duplicates. */
struct plan plan_next(struct bucket_block *const *blocks, size_t n,
                      const struct plan_options *options);

/* Returns whether any blocks without a no-compact mark overlap, and if so sets *a and *b to the
 * oldest such pair. */
bool plan_overlap(struct bucket_block *const *blocks, size_t n, const struct bucket_block **a,
                  const struct bucket_block **b);

/* Returns whether a block is due to be downsampled, and if so sets *to_ms to the new resolution.
 *
 * A block is due if it is long enough, has no no-downsample mark, and has a source that no block of
 * `coarser` contains. `coarser` is the group with the same labels at the next resolution, or
 * NULL. */
bool plan_downsample(const struct bucket_block *block, const struct block_group *coarser,
                     int64_t *to_ms);

#endif
