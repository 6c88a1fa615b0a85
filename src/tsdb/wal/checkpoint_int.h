/* Checkpoints: what the oldest segments of the log still say, rewritten (docs/formats/tsdb.md; upstream
 * tsdb/wlog/checkpoint.go). checkpoint.N replaces the segments up to N. */
#ifndef TOCSIN_TSDB_WAL_CHECKPOINT_INT_H
#define TOCSIN_TSDB_WAL_CHECKPOINT_INT_H

#include "tsdb/wal/wal_int.h"

/* The newest checkpoint of a log's directory. *found false: there is none. ERR_CORRUPT: a checkpoint that is no directory. */
MUST_CHECK bool checkpoint_last(struct fs *fs, struct str dir, bool *found, uint32_t *number,
                                struct err *err);
#define CHECKPOINT_PATH(dir, number)                                                               \
    PATH("%.*s/" NAME_CHECKPOINT "%08u", STR_ARG(dir), (uint32_t)(number))

/* What tells the last checkpoint from another, or from itself once somebody has touched it. False: the disk does not say. */
struct checkpoint_files {
    uint32_t next_segment; /* 0: there is none */
    uint64_t hash;         /* of paths, sizes and times */
};
bool checkpoint_files_of(struct fs *fs, struct str dir, struct checkpoint_files *out);

/* To a log that is a checkpoint or a snapshot in the making: it fails where wal_log() would wait for the disk. */
MUST_CHECK bool checkpoint_put(struct wal *out, struct wal_item item, struct err *err);

typedef bool checkpoint_keep(void *arg, uint64_t ref);
struct checkpoint_plan {
    struct fs *fs;
    struct str dir;       /* of the log */
    uint32_t first, upto; /* segments that it replaces */
    int64_t mint;
    checkpoint_keep *keep;
    /* Asked for all that is to be kept when part of the log cannot be read. NULL: that is an error. */
    bool (*rest)(void *arg, struct wal *out, struct err *err);
    bool
        all_from_memory; /* by rest(); of the log only series are taken, as far as it can be read */
    void *arg;
    const struct wal_times *log_times;
    struct wal_times *checkpoint_times; /* of the last checkpoint; then of the new one */
};
/* Writes checkpoint.<upto> of the last checkpoint and the segments first .. upto: series for which keep() says so,
 * samples, histograms and exemplars at or after mint, tombstones that reach it, the newest metadata of each series. */
MUST_CHECK bool checkpoint_write(const struct checkpoint_plan *p, struct err *err);
MUST_CHECK bool checkpoints_remove_below(struct fs *fs, struct str dir, uint32_t number,
                                         struct err *err);

#endif
