/* Internal interface between the files of the compactor. The functions run on the compactor's
 * thread unless noted otherwise. */
#ifndef TOCSIN_LONGTERM_COMPACT_COMPACTOR_INT_H
#define TOCSIN_LONGTERM_COMPACT_COMPACTOR_INT_H

#include "base/rng.h"
#include "longterm/compact/compactor.h"
#include "tsdb/block/block.h"

/* A quarantined group or block. */
struct quarantine_entry {
    struct buf name;      /* The group key or the block's ULID. */
    uint64_t blocks_hash; /* A hash of the blocks' ULIDs and marks. A change ends the quarantine. */
    bool for_this_round;  /* The error was temporary, so the next round retries. */
    bool seen;            /* The group or block was found in this round. */
};
struct compactor {
    struct compactor_options options;
    struct compactor_stats stats;
    atomic_bool stopped;
    struct rng rng;
    struct bucket_blocks all;
    struct block_groups groups; /* The accepted blocks, without redundant ones. */
    struct quarantine_entry *quarantine;
    size_t quarantine_count, quarantine_capacity;
    struct err first_error; /* The first temporary error of this round. */
};

/* ---- view.c ---- */

/* Lists the bucket, rebuilds the groups and marks redundant blocks for deletion. */
MUST_CHECK bool compactor_refresh_view(struct compactor *compactor, struct err *err);

/* Logs each block whose meta.json is invalid. */
void compactor_log_broken(const struct compactor *compactor);

/* Returns the group with the same labels at the next resolution, or NULL. */
const struct block_group *compactor_coarser_group(const struct compactor *compactor,
                                                  const struct block_group *group);

/* ---- quarantine.c ---- */

struct job;

/* Returns whether the block, or the group if block is NULL, is quarantined. */
bool quarantine_contains(struct compactor *compactor, const struct block_group *group,
                         const struct bucket_block *block);

/* Handles the result of a job. If it failed, its group or block is quarantined: until the blocks
 * change if they caused the error, and otherwise for this round. Fails only with ERR_CANCELLED. */
MUST_CHECK bool compactor_handle_result(struct job *job, struct err *err);
void quarantine_begin_round(struct compactor *compactor);

/* Removes the entries of groups and blocks that no longer exist. */
void quarantine_end_round(struct compactor *compactor);
void quarantine_deinit(struct compactor *compactor);

/* ---- job.c ---- */

/* One operation on a group or block. Jobs for different groups or blocks may run concurrently on
 * worker threads, because they share only the bucket, the disk and counters. The compactor's thread
 * handles failures afterwards, in compactor_handle_result(). */
struct job {
    struct compactor *compactor;
    const struct block_group *group;
    struct bucket_block *block; /* The input block, or NULL for a compaction. */
    int64_t to_ms;              /* The target resolution of a downsampling. */
    struct rng rng;

    /* The result. */
    bool ok;
    bool plan_again; /* The group has changed and must be planned again. */
    bool corrupt;    /* The blocks caused the error, not the bucket or the disk. */
    struct err err;
};

/* Runs one or more compactions of the group, or adds no-compact marks. */
void compactor_job_compact(struct job *job);
void compactor_job_downsample(struct job *job);

/* Removes the working directories, including those that a killed process left. */
void compactor_clear_work_dirs(struct compactor *compactor);

/* Returns a job for the block, or for the whole group if the block is NULL. */
struct job compactor_job_for(struct compactor *compactor, const struct block_group *group,
                             struct bucket_block *block);

/* ---- clean.c ---- */

/* Marks a block and counts the mark if it is new. May be called on any thread. */
MUST_CHECK bool compactor_mark_block(struct compactor *compactor, const struct ulid *ulid,
                                     enum block_mark kind, const char *reason, struct str details,
                                     struct err *err);

/* Returns whether an unmarked block is past the retention of its resolution. */
bool compactor_is_expired(const struct compactor *compactor, const struct bucket_block *block,
                          wall_ms now);

/* Marks expired blocks for deletion. */
MUST_CHECK bool compactor_apply_retention(struct compactor *compactor, struct err *err);

/* Removes abandoned uploads and blocks whose delete delay has passed. Failed removals are counted
 * and retried later. */
MUST_CHECK bool compactor_clean_bucket(struct compactor *compactor, struct err *err);

/* ---- backlog.c ---- */

struct plan;
struct backlog {
    struct bucket_block **v; /* The blocks of the group after the simulated compactions. */
    size_t n;
    struct bucket_block *outputs; /* Placeholders for the results, in state BLOCK_UNREAD. */
    size_t outputs_count;
};
void backlog_init(struct backlog *backlog, const struct block_group *group);
void backlog_deinit(struct backlog *backlog);

/* Simulates a compaction by replacing the plan's blocks with one placeholder at the position of the
 * first. May be called at most twice per block of the group. */
void backlog_simulate(struct backlog *backlog, const struct plan *plan);

/* Updates the thanos_compact_todo_* gauges from the current groups. */
void backlog_measure(struct compactor *compactor);

/* Returns the ULID of the block, or the key of the group if block is NULL. */
static inline struct str name_of(const struct block_group *group, const struct bucket_block *block)
{
    return block ? ulid_str(&block->ulid) : buf_view(&group->key);
}

/* Returns true and sets ERR_CANCELLED after compactor_stop(). May be called on any thread. */
static inline bool is_stopped(struct compactor *compactor, struct err *err)
{
    if (!atomic_load(&compactor->stopped))
        return false;
    err_set(err, ERR_CANCELLED, "stopped");
    return true;
}

#endif
