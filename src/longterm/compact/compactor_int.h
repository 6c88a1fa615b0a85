/* Internal interface between the files of the compactor. The functions run on the compactor's
 * thread unless noted otherwise. */
#ifndef TOCSIN_LONGTERM_COMPACT_COMPACTOR_INT_H
#define TOCSIN_LONGTERM_COMPACT_COMPACTOR_INT_H

#include "base/rng.h"
#include "longterm/compact/compactor.h"
#include "tsdb/block/block.h"

/* A quarantined group or block. */
struct quarantine_entry {
    struct buf what;     /* The group key or the block's ULID. */
    uint64_t blocks;     /* A hash of the blocks' ULIDs and marks. A change ends the quarantine. */
    bool for_this_round; /* The error was temporary, so the next round retries. */
    bool seen;
};
struct compactor {
    struct compactor_options o;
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
MUST_CHECK bool view_refresh(struct compactor *c, struct err *err);

/* Logs each block whose meta.json is invalid. */
void view_log_broken(const struct compactor *c);

/* Returns the group with the same labels at the next resolution, or NULL. */
const struct block_group *view_coarser(const struct compactor *c, const struct block_group *g);

/* ---- quarantine.c ---- */

struct job;

/* Returns whether the block, or the group if b is NULL, is quarantined. */
bool quarantine_contains(struct compactor *c, const struct block_group *g,
                         const struct bucket_block *b);

/* Handles the result of a job. If it failed, its group or block is quarantined: until the blocks
 * change if they caused the error, and otherwise for this round. Fails only with ERR_CANCELLED. */
MUST_CHECK bool job_handle_result(struct job *j, struct err *err);
void quarantine_begin_round(struct compactor *c);

/* Removes the entries of groups and blocks that no longer exist. */
void quarantine_end_round(struct compactor *c);
void quarantine_deinit(struct compactor *c);

/* ---- job.c ---- */

/* One operation on a group or block. Jobs for different groups or blocks may run concurrently on
 * worker threads, because they share only the bucket, the disk and counters. The compactor's thread
 * handles failures afterwards, in job_handle_result(). */
struct job {
    struct compactor *c;
    const struct block_group *group;
    struct bucket_block *block; /* The input block, or NULL for a compaction. */
    int64_t to_ms;              /* The target resolution of a downsampling. */
    struct rng rng;
    /* out */
    bool ok, more; /* The result. `more` means that the group must be planned again. */
    bool corrupt;  /* The blocks caused the error, not the bucket or the disk. */
    struct err err;
};

/* Runs one or more compactions of the group, or adds no-compact marks. */
void step_compact(struct job *j);
void step_downsample(struct job *j);

/* Modifies a downloaded block. */
typedef bool block_change(void *arg, struct block *block, struct err *err);

/* Downloads j->block, applies `change`, and uploads the result as its replacement, with `rewrites`
 * in meta.json. */
void step_replace(struct job *j, block_change *change, void *arg, struct str rewrites);

/* Removes the working directories, including those that a killed process left. */
void step_clear(struct compactor *c);

struct job job_of(struct compactor *c, const struct block_group *g, struct bucket_block *b);

/* ---- rewrite.c ---- */

/* Applies the series retention rules to all blocks. */
MUST_CHECK bool rewrite_all(struct compactor *c, struct err *err);

/* ---- clean.c ---- */

/* Marks a block and counts the mark if it is new. May be called on any thread. */
MUST_CHECK bool mark(struct compactor *c, const struct ulid *u, enum block_mark kind,
                     const char *reason, struct str details, struct err *err);

/* Returns whether an unmarked block is past the retention of its resolution. */
bool is_expired(const struct compactor *c, const struct bucket_block *b, wall_ms now);

/* Marks expired blocks for deletion. */
MUST_CHECK bool clean_retention(struct compactor *c, struct err *err);

/* Removes abandoned uploads and blocks whose delete delay has passed. Failed removals are counted
 * and retried later. */
MUST_CHECK bool clean_bucket(struct compactor *c, struct err *err);

/* ---- backlog.c ---- */

struct plan;
struct backlog {
    struct bucket_block **v; /* The blocks of the group after the simulated compactions. */
    size_t n;
    struct bucket_block *made; /* Placeholders for the results, in state BLOCK_UNREAD. */
    size_t made_count;
};
void backlog_init(struct backlog *b, const struct block_group *g);
void backlog_deinit(struct backlog *b);

/* Simulates a compaction by replacing the plan's blocks with one placeholder at the position of the
 * first. May be called at most twice per block of the group. */
void backlog_simulate(struct backlog *b, const struct plan *p);

/* Updates the thanos_compact_todo_* gauges from the current groups. */
void backlog_measure(struct compactor *c);

/* Returns the ULID of the block, or the key of the group if b is NULL. */
static inline struct str name_of(const struct block_group *g, const struct bucket_block *b)
{
    return b ? ulid_str(&b->ulid) : buf_view(&g->key);
}

static inline bool is_stopped(struct compactor *c, struct err *err)
{
    return atomic_load(&c->stopped) && !err_set(err, ERR_CANCELLED, "stopped");
}

#endif
