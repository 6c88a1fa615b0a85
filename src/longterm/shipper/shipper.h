/* Blocks of a store on this machine on their way into a bucket: each once, oldest first, as soon as it is written.
 *
 * Which ones went is kept in <dir>/thanos.shipper.json, in Thanos's format; a file that is lost costs one question a block. A round looks
 * through the folder and uploads one block at most, so that each has its own time of upload; the owner calls again while there is more.
 *
 * Blocks of level 2 and more are made of smaller ones that were shipped before. With `compacted` they go, too, unless the bucket has all
 * their sources. One that overlaps what is there would stop the compactor: it stays here, and a line in the log says so.
 *
 * Thread: one for rounds, any for the questions about a block. Upstream: thanos pkg/shipper/shipper.go. */
#ifndef TOCSIN_LONGTERM_SHIPPER_SHIPPER_H
#define TOCSIN_LONGTERM_SHIPPER_SHIPPER_H

#include "base/metric.h"
#include "longterm/block/bucketblocks.h"

struct shipper_options {
    struct fs *fs;
    struct str dir;       /* of the store */
    struct str file_name; /* empty: thanos.shipper.json */
    struct bucket *bucket;
    struct str source; /* who made the blocks: "sidecar", "ruler" */
    bool
        staged; /* somebody else removes blocks from the folder: hard links hold on to what is being uploaded */
    bool compacted; /* blocks of level 2 and more, too */
    bool go_on;     /* a block that fails does not keep newer ones waiting, and may overlap */
    bool hashes;    /* SHA-256 of each file in meta.json */
    struct metric_registry *registry; /* NULL: nobody looks */
};
struct shipper;
struct shipper *shipper_new(const struct shipper_options *o); /* texts are copied */
void shipper_free(struct shipper *s);                         /* NULL is fine */

/* One round. *more: a block was uploaded, and the next may be due. False: the first thing that failed; what was done is kept. */
MUST_CHECK bool shipper_round(struct shipper *s, struct labels external, wall_ms now, bool *more,
                              struct err *err);
/* Whether the block may not go yet: it is not in the bucket, and will be. */
bool shipper_needs(struct shipper *s, const struct ulid *u);
/* Whether it has samples that the bucket has not, and cannot go there because it overlaps. */
bool shipper_is_stuck(struct shipper *s, const struct ulid *u);

/* Whether a list that somebody else keeps, in the same format, lacks the block. What cannot be read lacks nothing. */
bool shipper_list_lacks(struct fs *fs, struct str path, const struct ulid *u);

#endif
