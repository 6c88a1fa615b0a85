/* Serves the blocks of a bucket through the StoreAPI. This is the core of the store gateway.
 *
 * Initially, only the meta.json of each block is read. When a request needs a block, its index and
 * the required parts of its chunk files are downloaded to a cache directory. The directory has a
 * size limit, and the least recently used blocks are evicted. A request uses the coarsest
 * acceptable resolution, and finer ones to fill gaps.
 *
 * Requests may run on any thread. Only one sync may run at a time. Upstream: thanos
 * pkg/store/bucket.go. */
#ifndef TOCSIN_LONGTERM_STORE_GATEWAY_BUCKETSTORE_H
#define TOCSIN_LONGTERM_STORE_GATEWAY_BUCKETSTORE_H

#include "base/metric.h"
#include "longterm/block/bucketblocks.h"
#include "longterm/storeapi/serve.h"

struct bucket_store_options {
    struct bucket *bucket;
    struct fs *fs;

    /* The cache directory. The first sync clears it, except for the indexes of blocks that still
     * exist. */
    struct str dir;
    uint64_t dir_bytes_max; /* Above this size, idle blocks are evicted; 0 means 10 GiB. */
    struct block_filter filter;
    bucket_parallel *parallel; /* If NULL, reads are sequential. */
    void *parallel_arg;
    struct metric_registry *registry; /* May be NULL. */
};
struct bucket_store;
struct bucket_store *bucket_store_new(const struct bucket_store_options *options);

/* Frees the store, which may be NULL. No request may be in progress. */
void bucket_store_free(struct bucket_store *store);

/* Restricts later syncs to the blocks of the server with these external labels, which are copied.
 * Returns whether they have changed. Must not be called during a sync. */
bool bucket_store_set_owner(struct bucket_store *store, struct labels external);

/* Updates the set of served blocks from the bucket. On failure, the previous set stays in use. */
MUST_CHECK bool bucket_store_sync(struct bucket_store *store, wall_ms now, struct err *err);

/* Returns the source for store_serve(). It is valid as long as the store. */
struct store_source bucket_store_source(struct bucket_store *store);

#endif
