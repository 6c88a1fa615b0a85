/* Caches one block of a bucket in a local directory. The index is downloaded completely, and chunk
 * files are downloaded in pages when they are read. Any number of threads may read an open block.
 */
#ifndef TOCSIN_LONGTERM_STORE_GATEWAY_BLOCK_CACHE_INT_H
#define TOCSIN_LONGTERM_STORE_GATEWAY_BLOCK_CACHE_INT_H

#include "base/lock.h"
#include "longterm/objstore/bucket.h"
#include "tsdb/block/block.h"

#define FETCH_PAGE_BYTES ((uint64_t)256 << 10)
#define FETCH_PAGES_MAX  16 /* The limit for one request during sequential reads. */

struct fetched_file {
    uint64_t size_bytes;
    _Atomic bool *present; /* Whether each page has been downloaded. A flag is never cleared. */
};
struct cached_block {
    struct bucket *bucket;
    struct fs *fs;
    struct ulid ulid;
    struct buf dir;
    struct block *block; /* Reading its chunks downloads the missing pages. */
    struct fetched_file *files;
    size_t files_count, files_capacity;
    struct mutex lock;         /* Protects the next two fields. Rank 9. */
    uint64_t next_page;        /* The page that follows the last request. */
    unsigned read_ahead_pages; /* The current size of the read-ahead. */
    _Atomic uint64_t bytes;    /* The number of bytes in the directory. */
};

/* Downloads the index, meta.json and the first page of each chunk file, and opens the block.
 * Returns NULL on failure. If the query was interrupted, the files remain for the next attempt. */
struct cached_block *cached_block_open(struct bucket *bucket, struct fs *fs, struct str dir,
                                       const struct ulid *ulid, struct err *err);

/* Closes a block that has no readers, and deletes its directory if `remove` is set. cached may
 * be NULL. */
void cached_block_close(struct cached_block *cached, bool remove);

#endif
