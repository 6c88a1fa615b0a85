/* Compaction, which merges blocks into a new one. It reads the mapped source blocks and writes a
 * new directory. It has no other state and may run on any thread. */
#ifndef TOCSIN_TSDB_BLOCK_COMPACT_H
#define TOCSIN_TSDB_BLOCK_COMPACT_H

#include "tsdb/block/block.h"
#include "tsdb/block/rechunk.h"

/* Merges n blocks into <parent>/<meta->ulid> and applies their tombstones. n may be 1. The caller
 * prepares `meta`, usually with compact_meta(), and the function fills in its statistics. If no
 * sample remains, *written is false and no block is created. If `stop` is not NULL, it is polled
 * between series, and setting it causes ERR_CANCELLED. */
MUST_CHECK bool compact_blocks(struct fs *fs, struct str parent, struct block **blocks, size_t n,
                               struct block_meta *meta, const _Atomic bool *stop, bool *written,
                               struct err *err);

/* Options that control how each series is processed. */
struct compact_options {
    raw_merger *merge; /* Merges the samples of overlapping chunks. NULL selects raw_merge(). */

    /* Optionally converts the sorted, non-overlapping chunks of a series to the chunks to write. It
     * allocates from the arena of the lists. */
    bool (*rewrite)(void *arg, const struct chunk_list *in, struct chunk_list *out,
                    struct err *err);
    void *arg;

    /* Fail with ERR_CORRUPT instead of trimming a chunk that extends outside the new block's time
     * range. */
    bool keeps_all;
    const _Atomic bool *stop;
};

/* Like compact_blocks(), with options. */
MUST_CHECK bool compact_blocks_with(struct fs *fs, struct str parent, struct block **blocks,
                                    size_t n, struct block_meta *meta,
                                    const struct compact_options *options, bool *written,
                                    struct err *err);

/* Initializes *meta for the block that merges `blocks`: its ULID, time range, level, sources,
 * parents and hints. The caller frees it with block_meta_deinit(). */
void compact_meta(struct block **blocks, size_t n, const struct ulid *ulid,
                  struct block_meta *meta);

#endif
