/* Persistent TSDB blocks in the Prometheus format.
 *
 * A block holds the samples of one time range. This is the public header of the module. The TSDB
 * and the components that read, compact or upload blocks build on it. Chunk encodings are in
 * chunkenc/, and the index is in index/.
 *
 * Each block has its own directory. Its index and chunk files never change, and its tombstones are
 * replaced as a whole. The block list and open queriers share a block by reference count, and the
 * last release closes the files.
 *
 * A block may be read on any thread. tombstones_lock protects only the pointer, because a
 * published set of tombstones is immutable. A writer or querier belongs to one thread. All
 * timestamps are Unix times in milliseconds. */
#ifndef TOCSIN_TSDB_BLOCK_BLOCK_H
#define TOCSIN_TSDB_BLOCK_BLOCK_H

#include "base/lock.h"
#include "base/refcount.h"
#include "model/storage/storage.h"
#include "tsdb/block/index/reader.h"
#include "tsdb/block/index/writer.h"
#include "tsdb/block/meta.h"
#include "tsdb/block/segments.h"
#include "tsdb/block/tombstones.h"

#include <stdatomic.h>

struct shared_tombstones { /* An immutable, reference-counted set of tombstones. */
    struct refcount refs;
    struct tombstones set;
};
struct block {
    struct refcount refs;
    struct fs *fs;
    struct path dir;
    struct block_meta meta;
    struct file_map index_file;
    struct index_reader index;
    struct segments_reader chunks;
    struct mutex tombstones_lock; /* Rank 9. */
    struct shared_tombstones *tombstones;
    uint64_t size_bytes;  /* The total size of all files. */
    _Atomic bool corrupt; /* Set when a querier finds corruption. */
};

/* Opens the block in `dir` and returns it with one reference. Returns NULL on failure, with
 * ERR_CORRUPT for a wrong checksum or an out-of-range offset. */
MUST_CHECK struct block *block_open(struct fs *fs, struct str dir, struct err *err);

/* Compares two block pointers for qsort(), in the order of block_meta_cmp(). */
int block_cmp(const void *a, const void *b);

/* Add and drop a reference. Releasing NULL does nothing. */
struct block *block_retain(struct block *block);
void block_release(struct block *block);

/* Removes the pages of the block's files from the process. They stay readable, and the kernel may
 * keep them in its page cache. */
void block_evict_pages(const struct block *block);

/* Returns the current tombstones. The caller releases them with block_tombstones_release(). */
struct shared_tombstones *block_tombstones(struct block *block);
void block_tombstones_release(struct shared_tombstones *tombstones);

/* Adds tombstones for the matching series in [mint, maxt], and sets *changed if there are any. The
 * tombstones file and meta.json are rewritten before new queriers see the deletion. Calls for one
 * block must not overlap. */
MUST_CHECK bool block_delete(struct block *block, const struct matchers *matchers, int64_t mint,
                             int64_t maxt, bool *changed, struct err *err);

/* Returns a querier for [mint, maxt], allocated in the arena. It retains the block and its current
 * tombstones until it is closed. This cannot fail. */
struct querier *block_querier(struct block *block, struct arena *arena, int64_t mint, int64_t maxt);
/* Makes the querier reuse one label array for all series, so each new series overwrites it. The
 * strings stay valid. */
void block_querier_reuse_labels(struct querier *q);

/* Makes series_read_counter() use the cache, which may be NULL and must outlive the querier. */
struct counter_cache;
void block_querier_cache_counters(struct querier *q, struct counter_cache *cache);

/* ---- Writing a block ---- */

struct block_writer {
    struct fs *fs;

    /* <parent>/<ULID>, and the same path with the suffix .tmp-for-creation. */
    struct path final, tmp;
    struct segments_writer chunks;
    struct index_writer index;
    struct block_stats stats;

    /* Scratch arrays with `capacity` entries for the chunks of one series. */
    uint64_t *refs;
    struct chunk_bytes *bytes;
    struct index_chunk *index_chunks;
    size_t capacity;
};

/* Starts a block in a temporary directory under `parent`. The symbols must be sorted and unique,
 * and are borrowed until the writer is finished. A failed call needs no cleanup. */
MUST_CHECK bool block_writer_open(struct block_writer *writer, struct fs *fs, struct str parent,
                                  const struct ulid *ulid, const struct str *symbols,
                                  size_t symbols_count, struct err *err);

/* Adds the next series in label order. `symbols` holds labels_count pairs of symbol numbers, and
 * the chunks are in time order. A series without chunks is skipped. */
MUST_CHECK bool block_writer_series(struct block_writer *writer, const uint32_t *symbols,
                                    size_t labels_count, const struct encoded_chunk *chunks,
                                    size_t chunks_count, struct err *err);

/* Syncs the block, renames it to its final path, fills in meta->stats and frees the writer. If
 * there are no samples, it sets *written to false and leaves nothing on disk. */
MUST_CHECK bool block_writer_finish(struct block_writer *writer, struct block_meta *meta,
                                    bool *written, struct err *err);

/* Removes the temporary directory and frees the writer. It is safe to call after
 * block_writer_finish(). */
void block_writer_abandon(struct block_writer *writer);

#endif
