/* Merging blocks into one. Pure but for the files: reads the blocks' mappings, writes a new directory. */
#ifndef TOCSIN_TSDB_BLOCK_COMPACT_H
#define TOCSIN_TSDB_BLOCK_COMPACT_H

#include "tsdb/block/block.h"
#include "tsdb/block/rechunk.h"

/* Merges blocks (any number, also one: then its tombstones are applied) into <parent>/<meta->ulid>. meta comes with its
 * name, range, level and lists and gets its counts. *written false: no sample was left, nothing was made. *stop is polled
 * between series (NULL: never); ERR_CANCELLED. */
MUST_CHECK bool compact_blocks(struct fs *fs, struct str parent, struct block **blocks, size_t n,
                               struct block_meta *meta, const _Atomic bool *stop, bool *written,
                               struct err *err);
/* What is done to each series on its way. */
struct compact_options {
    raw_merger *merge; /* of the samples of chunks that overlap; NULL: raw_merge() */
    /* From its chunks, in order and settled, to those that are written; memory from the lists' arena. NULL: they are written as they are. */
    bool (*rewrite)(void *arg, const struct chunk_list *in, struct chunk_list *out,
                    struct err *err);
    void *arg;
    bool keeps_all; /* a chunk outside of the new block's time is ERR_CORRUPT; else it is cut */
    const _Atomic bool *stop;
};
MUST_CHECK bool compact_blocks_with(struct fs *fs, struct str parent, struct block **blocks,
                                    size_t n, struct block_meta *meta,
                                    const struct compact_options *o, bool *written,
                                    struct err *err);
/* Name, range, level, sources, parents and hints of the merged block. */
void compact_meta(struct block **blocks, size_t n, const struct ulid *ulid,
                  struct block_meta *meta);

#endif
