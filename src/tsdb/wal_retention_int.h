/* What a cut of the log leaves for tails that have not read it yet (tsdb_need_log).
 *
 * U1  Up to log_max_bytes nothing that a tail needs is cut.
 * U2  Beyond that, each segment that goes leaves its outline, before the checkpoint appears. One in which a tail stands is also kept as
 *     it is, because a place between its records means nothing in the outline.
 * U3  A checkpoint keeps every series that an unread sample behind it belongs to, whether or not the head still has it.
 * U4  An outline goes when all tails are past it, or when retention has taken its samples.
 * U5  A cut that renews a damaged log cannot be made smaller: each unread segment that it takes is outlined and kept. An agent has no
 *     blocks for an outline to name series by, so its log is not renewed while older segments are unread, unless the start would find a gap. */
#ifndef TOCSIN_TSDB_WAL_RETENTION_INT_H
#define TOCSIN_TSDB_WAL_RETENTION_INT_H

#include "tsdb/db_int.h"

#define NAME_OUTLINES      "unsent/outlines"
#define NAME_KEPT_SEGMENTS "unsent/segments"

/* Makes the cut smaller, or sets aside what it takes. Work lock. */
MUST_CHECK bool unsent_before_cut(struct tsdb *db, struct log_cut *cut, struct err *err);
void unsent_sweep(struct tsdb *db); /* U4. Work lock */

/* These on any thread. `folder` is one of the store's. */
#define UNSENT_PATH(db, folder, segment)                                                           \
    PATH("%.*s/" folder "/%08u", STR_ARG(tsdb_dir(db)), (uint32_t)(segment))
/* Of the log from a place on. A segment that is gone counts as a full one. */
uint64_t unsent_bytes(struct tsdb *db, struct tail_place from);

struct log_start {
    uint32_t segment; /* the first that is there and that no checkpoint stands for */
    bool has_checkpoint;
    uint32_t checkpoint;
};
MUST_CHECK bool log_start_find(struct tsdb *db, struct log_start *out, struct err *err);

#endif
