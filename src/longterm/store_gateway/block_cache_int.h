/* One block of a bucket in a folder, as far as it was read: the index whole, the chunks in stretches. */
#ifndef TOCSIN_LONGTERM_STORE_GATEWAY_BLOCK_CACHE_INT_H
#define TOCSIN_LONGTERM_STORE_GATEWAY_BLOCK_CACHE_INT_H

#include "base/lock.h"
#include "longterm/objstore/bucket.h"
#include "tsdb/block/block.h"

#define FETCH_PAGE_BYTES ((uint64_t)256 << 10)
#define FETCH_PAGES_MAX  16 /* in one request, when a block is read from one end to the other */

struct fetched_file {
    uint64_t size_bytes;
    _Atomic bool *there; /* of each page; never cleared */
};
struct fetched {
    struct bucket *bucket;
    struct fs *fs;
    struct ulid ulid;
    struct buf folder;
    struct block *block; /* whose chunks ask fetched_need() */
    struct fetched_file *files;
    size_t files_count, files_capacity;
    struct lock lock;   /* guards what follows. Rank: 45 */
    uint64_t next_page; /* behind the last request, in its file */
    unsigned pages;
    _Atomic uint64_t bytes; /* in the folder */
};
/* Fetches the index and the heads of the chunk files. */
struct fetched *fetched_open(struct bucket *b, struct fs *fs, struct str folder,
                             const struct ulid *u, struct err *err);
void fetched_close(struct fetched *f,
                   bool remove); /* nobody reads the block; remove: and its folder. NULL is fine */

#endif
