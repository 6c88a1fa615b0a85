/* The compactor: turns the many small blocks of a bucket into few large ones, makes coarser copies of them, and removes what is too old, only a
 * copy, or was given up half-way. One per bucket (or per share of it, by the filter): there is no lock.
 *
 * What never happens, wherever it is killed:
 *  G1  A sample is only in blocks that are marked or gone. A source is marked once its successor is whole in the bucket, a marked block stays
 *      for the delay, and goes only if the successor is still there. Retention aside, and that waits for the coarser copy which the block
 *      is due for.
 *  G2  A broken group stops the others. Blocks that overlap without leave, or that cannot be read, set their group aside: nothing of it is
 *      touched, the log and a metric name it, and it is tried again when its blocks have changed.
 * What is left of a round that was cut short is found by the next one: copies by their sources, half blocks by their missing meta.json.
 *
 * Disk: the blocks of each running step and their result, below `dir`, which is the compactor's own. Memory: does not grow with samples; the index of
 * what is written is built there.
 *
 * Thread: one owner; compactor_stop() any. Upstream: thanos pkg/compact, cmd/thanos/compact.go. */
#ifndef TOCSIN_LONGTERM_COMPACT_COMPACTOR_H
#define TOCSIN_LONGTERM_COMPACT_COMPACTOR_H

#include "longterm/block/bucketblocks.h"
#include "model/matcher.h"

enum { RESOLUTIONS = 3 }; /* raw, 5 m, 1 h */

/* Series that go before their blocks do, in every resolution. Matchers look at external labels, too. */
struct series_retention {
    struct str text; /* of the rule: blocks that went through it have it in their meta.json */
    struct matchers matchers;
    int64_t keep_ms;
};

struct compactor_options {
    struct bucket *bucket;
    struct fs *fs;
    struct str dir;
    wall_ms (*now)(void);
    uint64_t seed;             /* of the names of new blocks */
    bucket_parallel *parallel; /* for many small reads; may be NULL */
    void *parallel_arg;
    bucket_parallel *
        workers; /* for compactions and downsamplings, each of another group or block; NULL: one after the other */
    void *workers_arg;
    struct block_filter filter;     /* deletion_delay_s is set by the compactor */
    struct str_list replica_labels; /* blocks that differ in them alone are merged */
    bool vertical;                  /* blocks may overlap, and are merged sample by sample */
    bool penalty;                   /* replicas are merged as a query would merge them */
    bool downsamples;
    bool hashes;   /* SHA-256 of each file in meta.json */
    int level_max; /* see struct plan_options */
    uint64_t index_bytes_max;
    int64_t retention_ms[RESOLUTIONS]; /* 0: forever */
    const struct series_retention *series_retention;
    size_t series_retention_count;
    int64_t delete_delay_ms;
};
struct compactor_stats {
    struct gauge halted, delete_delay;
    struct gauge todo_compactions, todo_compaction_blocks, todo_downsamples, todo_deletions;
    struct counter syncs, sync_failures;
    struct counter iterations, retries, cleanups, partial_removals, blocks_cleaned,
        cleanup_failures, garbage;
    struct counter runs_started, runs_completed, run_failures;
    struct metric_vec *marked, *compactions, *vertical_compactions, *downsamples,
        *downsample_failures, *aside;
};
extern const struct metric_desc compactor_metrics[];
extern const size_t compactor_metrics_count;

struct compactor;
/* Texts and lists of the options outlive it. */
struct compactor *compactor_new(const struct compactor_options *o);
void compactor_free(struct compactor *c);
void compactor_stop(
    struct compactor
        *c); /* ends a round at the next opportunity; the bucket is stopped by its owner */
struct compactor_stats *compactor_stats(struct compactor *c);

/* Does all there is to do. False: err is the first thing that failed and will be tried again (a request, the disk), or ERR_CANCELLED; what
 * did not depend on it was done. */
MUST_CHECK bool compactor_round(struct compactor *c, struct err *err);
/* Groups that the last round set aside. */
size_t compactor_aside(const struct compactor *c);

#endif
