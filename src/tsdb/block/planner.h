/* Chooses the blocks for the next compaction. The TSDB and the bucket compactor both use it.
 *
 * The first of these candidates that exists is chosen:
 *
 * 1. The oldest run of overlapping blocks.
 * 2. The blocks of a finished window, for the smallest range and then the oldest window. The
 *    windows of a range lie between its multiples. A window is finished if its blocks span all of
 *    it, or if they end before the second newest block begins. A window with a failed block is left
 *    alone.
 * 3. The newest block in which enough was deleted to rewrite it.
 *
 * The newest block takes part only in the first kind, because late data may still be added next to
 * it. Prometheus and Thanos make the same choices. */
#ifndef TOCSIN_TSDB_BLOCK_PLANNER_H
#define TOCSIN_TSDB_BLOCK_PLANNER_H

#include "tsdb/block/meta.h"

#define PLANNER_RANGES_MAX 10

struct planner_block {
    const struct block_meta *meta;
    /* An excluded block is never chosen, and the blocks around it are not joined in a window. */
    bool excluded;
};

struct planner_options {
    /* 1 to PLANNER_RANGES_MAX durations in ascending order. The first is the size of a new block,
     * and the others are the sizes of windows. */
    const int64_t *ranges_ms;
    size_t ranges_count;
    bool merge_overlaps;
    /* A block that is shorter than the middle range is normally not rewritten for its tombstones,
     * because it will soon be compacted. With this option it is if all its series have one. */
    bool purge_short_blocks;
};

enum planner_reason { PLANNER_NOTHING, PLANNER_OVERLAP, PLANNER_WINDOW, PLANNER_TOMBSTONES };

/* The chosen blocks are those with an index in [first, end) that are not excluded. */
struct planner_choice {
    enum planner_reason reason;
    size_t first, end;
};

/* Returns the next compaction for `count` blocks that are sorted by their start time. Takes linear
 * time, allocates nothing and may be called on any thread. */
struct planner_choice planner_choose(const struct planner_block *blocks, size_t count,
                                     const struct planner_options *options);

#endif
