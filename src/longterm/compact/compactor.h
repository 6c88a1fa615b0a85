/* The compactor merges the small blocks of a bucket into large ones, downsamples them, and removes
 * expired blocks, redundant blocks and abandoned uploads. There is no locking, so only one
 * compactor may run per bucket, or per part of a bucket that its filter selects.
 *
 * These guarantees hold even if the process is killed:
 *
 * - G1: Except through retention, no sample is left only in marked or removed blocks. A source
 *   block is marked after its replacement is uploaded. It is removed after the delete delay, and
 *   only if the replacement still exists. Retention waits for any downsampling that is due.
 * - G2: A broken group does not stop the others. If blocks are unreadable, or overlap while
 *   vertical compaction is disabled, their group is quarantined. It is left unchanged, reported in
 *   the log and in a metric, and retried when its blocks change.
 *
 * Each round cleans up after an interrupted one. It recognizes redundant blocks by their sources
 * and partial blocks by the missing meta.json.
 *
 * The inputs and output of each running job are stored below `dir`, which no other process may use.
 * Memory use depends on the index being written, not on the number of samples.
 *
 * One thread owns the compactor; compactor_stop() may be called on any thread. Upstream: thanos
 * pkg/compact, cmd/thanos/compact.go. */
#ifndef TOCSIN_LONGTERM_COMPACT_COMPACTOR_H
#define TOCSIN_LONGTERM_COMPACT_COMPACTOR_H

#include "longterm/block/bucketblocks.h"

enum { RESOLUTIONS = 3 }; /* raw, 5 m, 1 h */

struct compactor_options {
    struct bucket *bucket;
    struct fs *fs;
    struct str dir;
    wall_ms (*now)(void);
    uint64_t seed;             /* Seeds the ULIDs of new blocks. */
    bucket_parallel *parallel; /* Runs metadata reads; may be NULL. */
    void *parallel_arg;

    /* Runs jobs for different groups or blocks concurrently. If NULL, jobs run sequentially. */
    bucket_parallel *workers;
    void *workers_arg;
    struct block_filter filter;     /* deletion_delay_s is set by the compactor */
    struct str_list replica_labels; /* Blocks that differ only in these labels are merged. */
    bool vertical; /* Overlapping blocks are allowed and are merged sample by sample. */
    bool penalty;  /* Replicas are merged by penalty deduplication, as in a query. */
    bool downsamples;
    bool hashes;   /* Records the SHA-256 of each file in meta.json. */
    int level_max; /* see struct plan_options */
    uint64_t index_bytes_max;
    int64_t retention_ms[RESOLUTIONS]; /* 0: forever */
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
        *downsample_failures, *quarantined;
};
extern const struct metric_desc compactor_metrics[];
extern const size_t compactor_metrics_count;

struct compactor;

/* Creates a compactor. The strings and lists in *options must outlive it. */
struct compactor *compactor_new(const struct compactor_options *options);
void compactor_free(struct compactor *compactor);

/* Makes a running round end as soon as possible. The owner of the bucket must stop the bucket
 * separately. */
void compactor_stop(struct compactor *compactor);
struct compactor_stats *compactor_stats(struct compactor *compactor);

/* Performs all pending work. Fails with ERR_CANCELLED, or with the first temporary bucket or disk
 * error, which the next round retries. Jobs that do not depend on a failed job are still completed.
 */
MUST_CHECK bool compactor_round(struct compactor *compactor, struct err *err);

/* Returns the number of groups and blocks that are quarantined after the last round. */
size_t compactor_quarantined_count(const struct compactor *compactor);

#endif
