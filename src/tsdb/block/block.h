/* Blocks: samples of a stretch of time on disk, in Prometheus's format, below the head that makes them (tsdb/) and whoever
 * else reads, merges or moves them. This is the folder's face; chunkenc/ has the encodings of chunks, index/ the index.
 *
 * Each block has its own directory. Its index and chunk files never change, and its tombstones are replaced as a whole.
 * The store's block list and open queriers share a block by reference count; the last release closes the files.
 *
 * Thread: any. The tombstones' lock (rank 50) guards the pointer only: a set is immutable once published. */
#ifndef TOCSIN_TSDB_BLOCK_BLOCK_H
#define TOCSIN_TSDB_BLOCK_BLOCK_H

#include "base/lock.h"
#include "model/storage/storage.h"
#include "tsdb/block/index/reader.h"
#include "tsdb/block/index/writer.h"
#include "tsdb/block/meta.h"
#include "tsdb/block/segments.h"
#include "tsdb/block/tombstones.h"

#include <stdatomic.h>

struct shared_tombstones { /* counted */
    _Atomic uint32_t count;
    struct tombstones t;
};
struct block {
    _Atomic uint32_t count;
    struct fs *fs;
    struct path dir;
    struct block_meta meta;
    struct file_map index_file;
    struct index_reader index;
    struct segments_reader chunks;
    struct lock tombstones_lock;
    struct shared_tombstones *tombstones;
    uint64_t size_bytes;  /* of all files */
    _Atomic bool damaged; /* a querier has found it so */
};
/* Opens <dir>; ERR_CORRUPT where a checksum or a bound is broken. */
MUST_CHECK struct block *block_open(struct fs *fs, struct str dir, struct err *err);
int block_cmp(const void *a, const void *b); /* for qsort() of pointers: as block_meta_cmp() */
struct block *block_retain(struct block *b);
void block_release(struct block *b);
struct shared_tombstones *block_tombstones(struct block *b); /* retained; tombstones_release() */
void tombstones_release(struct shared_tombstones *t);
/* Marks what the matchers accept in [mint, maxt] as deleted; both files are rewritten. *changed says whether any was. */
MUST_CHECK bool block_delete(struct block *b, const struct matchers *ms, int64_t mint, int64_t maxt,
                             bool *changed, struct err *err);

/* A view of the block for one query; holds a count until it is closed. Never fails. */
struct querier *block_querier(struct block *b, struct arena *a, int64_t mint, int64_t maxt);
/* Makes the querier reuse one label array for all series, so each new series overwrites it. The strings stay valid. */
void block_querier_lend_labels(struct querier *q);

/* ---- writing a block ---- */

struct block_writer {
    struct fs *fs;
    struct path final, tmp; /* <parent>/<ULID> and the same with .tmp-for-creation */
    struct segments_writer chunks;
    struct index_writer index;
    struct block_stats stats;
    uint64_t *refs;
    struct chunk_bytes *bytes;
    struct index_chunk *index_chunks;
    size_t capacity;
};
MUST_CHECK bool block_writer_open(struct block_writer *w, struct fs *fs, struct str parent,
                                  const struct ulid *ulid, const struct str *symbols,
                                  size_t symbols_count, struct err *err);
/* Next series in label order, chunks in order of time; a series without chunks is not written. */
MUST_CHECK bool block_writer_series(struct block_writer *w, const uint32_t *symbols,
                                    size_t labels_count, const struct encoded_chunk *chunks,
                                    size_t chunks_count, struct err *err);
/* Completes the block and moves it into place; meta->stats is filled in. *written is false, and nothing stays on disk, if
 * no sample was written. */
MUST_CHECK bool block_writer_finish(struct block_writer *w, struct block_meta *meta, bool *written,
                                    struct err *err);
void block_writer_abandon(struct block_writer *w); /* removes what was written; fine after finish */

#endif
