/* The compactor's parts: the view of the bucket (view.c), one step of one group (job.c), what is removed (clean.c). */
#ifndef TOCSIN_LONGTERM_COMPACT_COMPACTOR_INT_H
#define TOCSIN_LONGTERM_COMPACT_COMPACTOR_INT_H

#include "base/rng.h"
#include "longterm/compact/compactor.h"
#include "tsdb/block/block.h"

/* A group, or one block to downsample, that is left alone. */
struct aside {
    struct buf what;     /* the group's key, or the block's name */
    uint64_t blocks;     /* hash of the names of its blocks: when they change, it is tried again */
    bool for_this_round; /* a request failed: next round */
    bool seen;
};
struct compactor {
    struct compactor_options o;
    struct compactor_stats stats;
    atomic_bool stopped;
    struct rng rng;
    struct bucket_blocks all;
    struct block_groups groups; /* of accepted ones, copies left out */
    struct aside *aside;
    size_t aside_count, aside_capacity;
    struct err first; /* what will be tried again */
};

/* ---- view.c ---- */

/* Looks at the bucket again; marks copies. */
MUST_CHECK bool view_refresh(struct compactor *c, struct err *err);
void view_tell_broken(
    const struct compactor *c); /* to the log: blocks whose meta.json cannot be read */
const struct block_group *view_coarser(
    const struct compactor *c,
    const struct block_group *g); /* of the next resolution; NULL: none */

/* ---- quarantine.c ---- */

struct job;
bool aside_is(struct compactor *c, const struct block_group *g,
              const struct bucket_block *b); /* b NULL: the whole group */
/* After a failure: until the blocks change if it speaks of them, else for this round. False: ERR_CANCELLED. */
MUST_CHECK bool job_settle(struct job *j, struct err *err);
void aside_begin_round(struct compactor *c);
void aside_end_round(struct compactor *c); /* forgets groups that are no more */
void aside_deinit(struct compactor *c);

/* ---- job.c ---- */

/* One thing to do to one group or block. Jobs of different groups, and of different blocks, may run at the same time: they share nothing but
 * the bucket, the disk and counters. What follows from a failure is decided afterwards, by the owner (job_settle). */
struct job {
    struct compactor *c;
    const struct block_group *group;
    struct bucket_block *block; /* the one that it is about; of a compaction NULL */
    int64_t to_ms;              /* of a downsampling */
    struct rng rng;
    /* out */
    bool ok, more; /* more: the group has to be looked at again */
    bool damaged;  /* err speaks of the blocks, not of the bucket or the disk */
    struct err err;
};
void step_compact(struct job *j); /* compactions of the group, or one mark */
void step_downsample(struct job *j);
/* Puts a block in the place of j->block: what `change` leaves of it when it was done to the downloaded block. `rewrites` goes into its
 * meta.json. */
typedef bool block_change(void *arg, struct block *block, struct err *err);
void step_replace(struct job *j, block_change *change, void *arg, struct str rewrites);
/* Removes what steps of a process that was killed have left on the disk. */
void step_clear(struct compactor *c);

struct job job_of(struct compactor *c, const struct block_group *g, struct bucket_block *b);

/* ---- rewrite.c ---- */

MUST_CHECK bool rewrite_all(struct compactor *c,
                            struct err *err); /* what the retention of series asks for */

/* ---- clean.c ---- */

/* Any thread. */
MUST_CHECK bool mark(struct compactor *c, const struct ulid *u, enum block_mark kind,
                     const char *reason, struct str details, struct err *err);
bool is_expired(const struct compactor *c, const struct bucket_block *b,
                wall_ms now); /* by the retention of its resolution */
MUST_CHECK bool clean_retention(struct compactor *c, struct err *err);
/* Removes what was marked long enough ago, and what was never finished. Failures are counted, and tried again. */
MUST_CHECK bool clean_bucket(struct compactor *c, struct err *err);

/* ---- backlog.c ---- */

struct plan;
struct backlog {
    struct bucket_block **v; /* the group as it would be */
    size_t n;
    struct bucket_block *made; /* stand-ins for results: BLOCK_UNREAD */
    size_t made_count;
};
void backlog_init(struct backlog *b, const struct block_group *g);
void backlog_deinit(struct backlog *b);
/* The blocks of the plan become one, which lies where the first of them lay. At most twice as often as the group has blocks. */
void backlog_play(struct backlog *b, const struct plan *p);

void backlog_measure(struct compactor *c); /* of the view, into the gauges thanos_compact_todo_* */

static inline struct str name_of(const struct block_group *g,
                                 const struct bucket_block *b) /* b NULL: of the group */
{
    return b ? ulid_str(&b->ulid) : buf_view(&g->key);
}

static inline bool is_stopped(struct compactor *c, struct err *err)
{
    return atomic_load(&c->stopped) && !err_set(err, ERR_CANCELLED, "stopped");
}

#endif
