/* Uploads the blocks of a local TSDB to a bucket, each once and the oldest first.
 *
 * Uploaded blocks are recorded in <dir>/thanos.shipper.json, in the format of Thanos. If the file
 * is lost, the shipper makes one bucket request per block to rebuild it. A round scans the
 * directory and uploads at most one block, so that each block has its own upload time. The caller
 * repeats rounds while there is more to do.
 *
 * Blocks of level 2 and above normally consist of blocks that were already uploaded. If `compacted`
 * is set, they are uploaded too, unless the bucket has all their sources. A block that overlaps
 * blocks in the bucket would halt compaction, so it is skipped with a warning.
 *
 * Samples that were copied from a replica are uploaded only if they are recent and cause no
 * overlap. They replace the head of a lost disk.
 *
 * One thread runs the rounds. The state of a block may be queried from any thread. Upstream: thanos
 * pkg/shipper/shipper.go. */
#ifndef TOCSIN_LONGTERM_SHIPPER_SHIPPER_H
#define TOCSIN_LONGTERM_SHIPPER_SHIPPER_H

#include "base/metric.h"
#include "longterm/block/bucketblocks.h"

struct shipper_options {
    struct fs *fs;
    struct str dir;       /* The TSDB directory. */
    struct str file_name; /* empty: thanos.shipper.json */
    struct bucket *bucket;
    struct str source; /* The component that wrote the blocks: "sidecar" or "ruler". */

    /* Another process may delete blocks, so each is hard-linked to a staging directory for its
     * upload. */
    bool staged;
    bool compacted;          /* Also upload blocks of level 2 and above. */
    bool allow_out_of_order; /* Continue with newer blocks after a failure, and allow overlaps. */
    bool hashes;             /* Records the SHA-256 of each file in meta.json. */
    struct metric_registry *registry; /* May be NULL. */
};
struct shipper;

/* Creates a shipper and loads the list of uploaded blocks. Strings are copied. */
struct shipper *shipper_new(const struct shipper_options *options);

/* Frees the shipper, which may be NULL. */
void shipper_free(struct shipper *shipper);

/* Runs one round. Sets *more if a block was uploaded, in which case another may be waiting. On
 * failure, err is the first error, and completed work is kept. */
MUST_CHECK bool shipper_round(struct shipper *shipper, struct labels external, wall_ms now,
                              bool *more, struct err *err);

/* Returns whether the block must not be deleted yet, because the shipper has not processed it. */
bool shipper_needs(struct shipper *shipper, const struct ulid *ulid);

/* Returns whether the block has samples that the bucket lacks, but cannot be uploaded because of an
 * overlap. */
bool shipper_is_stuck(struct shipper *shipper, const struct ulid *ulid);

/* Returns whether the block is missing from the upload list of another process at `path`. Returns
 * false if the list cannot be read. */
bool shipper_list_lacks(struct fs *fs, struct str path, const struct ulid *ulid);

#endif
