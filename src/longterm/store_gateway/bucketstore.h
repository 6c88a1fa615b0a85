/* The blocks of a bucket as a store that is asked by StoreAPI: a store gateway's core.
 *
 * Of each block only meta.json is read at first. When a question touches it, its index is fetched whole into a folder, and of its chunks the
 * stretches that are read. What is in the folder is bounded; blocks that were not asked for longest go first. Of blocks with several
 * resolutions the coarsest that will do is taken, and finer ones where that has gaps.
 *
 * Thread: any for questions; sync on one at a time. Upstream: thanos pkg/store/bucket.go. */
#ifndef TOCSIN_LONGTERM_STORE_GATEWAY_BUCKETSTORE_H
#define TOCSIN_LONGTERM_STORE_GATEWAY_BUCKETSTORE_H

#include "base/metric.h"
#include "longterm/block/bucketblocks.h"
#include "longterm/storeapi/serve.h"

struct bucket_store_options {
    struct bucket *bucket;
    struct fs *fs;
    struct str folder; /* cleared at the start, but for indexes of blocks that are still there */
    uint64_t folder_bytes_max; /* beyond it blocks that nobody reads are let go; 0: 10 GiB */
    struct block_filter filter;
    bucket_parallel *parallel; /* NULL: one read after the other */
    void *parallel_arg;
    struct metric_registry *registry; /* NULL: nobody looks */
};
struct bucket_store;
struct bucket_store *bucket_store_new(const struct bucket_store_options *o);
void bucket_store_free(struct bucket_store *s); /* no question is open; NULL is fine */
/* What the bucket has now. False: what was known stays. */
MUST_CHECK bool bucket_store_sync(struct bucket_store *s, wall_ms now, struct err *err);
/* Its face for longterm/storeapi/serve.h; lives as long as the store. */
struct store_source bucket_store_source(struct bucket_store *s);

#endif
