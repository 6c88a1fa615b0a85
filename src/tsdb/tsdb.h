/* The time series database: a head in memory with a write-ahead log, and blocks of two hours and more on disk, in
 * Prometheus's formats, byte-compatible in both directions (docs/formats/tsdb.md). Everything above reads and writes
 * through storage/; this header opens the store and drives its background work.
 *
 * Durability: a commit that returned is in the log file (written, not synced): it survives the death of the process. What
 * is damaged on disk is repaired at opening as upstream does, with one log line that says what was lost. When the disk is
 * full, ingestion goes on in memory up to a bound, tsdb_stats.stalled says so, and it recovers by itself.
 *
 * Threads: tsdb_open() and tsdb_close() by the owner, alone. Appenders and queriers from any number of threads.
 * tsdb_maintain() from one thread at a time (the background one); deletion, snapshots and cleaning may be called from any
 * thread and wait for it. Times are wall ms, UTC; `now` only names things and never decides what a sample means. */
#ifndef TOCSIN_TSDB_TSDB_H
#define TOCSIN_TSDB_TSDB_H

#include "base/fs.h"
#include "base/metric.h"
#include "base/rng.h"
#include "model/storage/admin.h"
#include "model/storage/tail.h"
#include "tsdb/block/ulid.h"

struct tsdb;

enum tsdb_compression { TSDB_SNAPPY, TSDB_PLAIN, TSDB_ZSTD }; /* of the log */

enum tsdb_end { TSDB_MERGED, TSDB_DROPPED }; /* into a larger block; by retention */

struct tsdb_options {
    struct fs *fs;
    struct str dir;
    int64_t block_ms;          /* smallest block; 0: 2 h */
    int64_t block_max_ms;      /* 0: tsdb_block_max_ms() */
    int64_t retention_ms;      /* 0: for ever */
    uint64_t retention_bytes;  /* 0: no limit */
    int64_t out_of_order_ms;   /* window; 0: none */
    size_t out_of_order_chunk; /* samples; 0: 32 */
    size_t exemplars_max;      /* 0: none are kept */
    bool snapshot_on_shutdown;
    bool no_overlap_compaction; /* leave overlapping blocks apart */
    bool no_lock;               /* do not hold <dir>/lock */
    bool log_only;              /* an agent's: what is old goes without becoming a block */
    bool read_only;             /* nothing on disk changes; no appender, no maintenance */
    enum tsdb_compression compression;
    uint64_t wal_segment_bytes; /* 0: 128 MiB */
    uint64_t
        log_max_bytes; /* so much of the log is kept for tails that need it (tsdb_need_log); 0: nothing is kept for them */
    uint64_t
        stalled_max_bytes; /* of log and chunks in memory while the disk is full; 0: 256 MiB each */
    unsigned replay_threads;        /* that help at opening; 0: none */
    struct storage_opening *replay; /* written while it opens; NULL: nobody looks */
    uint64_t seed;                  /* of block names */
    /* Whether a block may not end that way yet, because somebody still wants to read it. Quick; asked on threads that maintain. NULL: all may. */
    bool (*is_held)(void *arg, const struct ulid *u, int level, enum tsdb_end how);
    void *held_arg;
};

int64_t tsdb_block_max_ms(int64_t retention_ms); /* a tenth of it, 31 days at most */

/* Opens or makes the store: leftovers go, blocks open, the log is replayed and repaired. */
MUST_CHECK bool tsdb_open(const struct tsdb_options *o, wall_ms now, struct tsdb **db,
                          struct err *err);
/* All queriers and appenders have ended. Writes the snapshot if asked for. */
void tsdb_close(struct tsdb *db);
struct storage *tsdb_storage(
    struct tsdb *db); /* it answers the operator, too: model/storage/admin.h */
/* The times of which it has nothing: all before its oldest sample, and stretches of `least_ms` or more that follow a block. Any thread. */
struct tsdb_hole {
    int64_t mint, maxt; /* closed */
};
struct tsdb_hole *tsdb_holes(struct tsdb *db, int64_t least_ms, struct arena *a, size_t *n);
/* The head keeps the room of series that have left for those to come: about so much. Capped, it takes new series into that room only
 * (APPEND_SERIES_CAPPED). Any thread. */
uint64_t tsdb_vacant_bytes(struct tsdb *db);
void tsdb_cap_series(struct tsdb *db, bool capped);
/* What a reload may change. Does not wait for maintenance; one thread at a time. */
void tsdb_reconfigure(struct tsdb *db, int64_t out_of_order_ms, int64_t retention_ms,
                      uint64_t retention_bytes, size_t exemplars_max);

/* Does what is due: head to blocks, checkpoint, merging of blocks, retention, writing of what waited for the disk. Called
 * once a minute and after commits that made tsdb_wants_maintenance() true. Long, on its own thread; *stop is polled. */
void tsdb_maintain(struct tsdb *db, wall_ms now, const _Atomic bool *stop);
bool tsdb_wants_maintenance(struct tsdb *db);

bool tsdb_is_stalled(struct tsdb *db); /* the disk takes nothing at the moment */
/* If so, tries again now. False: what was committed is still in memory only. Any thread. */
MUST_CHECK bool tsdb_catch_up(struct tsdb *db, struct err *err);

/* Adds prometheus_tsdb_* and tocsin_tsdb_*. */
void tsdb_register_metrics(struct tsdb *db, struct metric_registry *r);

/* The log from a place on (model/storage/tail.h); NULL: from now on. */
MUST_CHECK bool tsdb_tail_open(struct tsdb *db, const struct tail_place *from, struct tail **out,
                               struct err *err);
struct tail_place tsdb_tail_end(struct tsdb *db); /* now */
/* The places at which tails may be opened again. What follows them is kept: in the log, and beyond log_max_bytes in the blocks. Until
 * the first call a log that has such a bound is not cut. Any thread. */
void tsdb_need_log(struct tsdb *db, const struct tail_place *v, size_t n);

/* Who is told of commits: after each, on the thread that committed. Quick, never blocking. One; before anybody writes. */
struct tsdb_commit {
    uint64_t floats, histograms, exemplars;
    int64_t maxt; /* INT64_MIN: no samples */
};
void tsdb_on_commit(struct tsdb *db, void (*committed)(void *arg, const struct tsdb_commit *c),
                    void *arg);

#endif
