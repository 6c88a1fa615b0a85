/* Preserves data for WAL tails (remote write) that have not read it when the WAL is truncated.
 * Tails report their positions with tsdb_set_tail_positions().
 *
 * Invariants:
 *
 * - U1: While the unread part of the WAL is within the configured size limit, no segment that a
 *   tail needs is removed.
 * - U2: Beyond the limit, a summary (wal_summary_int.h) of each removed segment is written before
 *   the checkpoint appears. A segment that contains a tail's position is also kept unchanged,
 *   because an offset between records has no equivalent in the summary.
 * - U3: A checkpoint keeps every series that has an unread sample after it, even if the head has
 *   dropped the series.
 * - U4: A summary is deleted when all tails have passed it or when retention has deleted its
 *   samples.
 * - U5: A truncation that rewrites a corrupt WAL cannot be reduced, so each unread segment that it
 *   removes is both summarized and kept. An agent has no blocks in which to look up the series of a
 *   summary. Its WAL is therefore not rewritten while older segments are unread, unless the next
 *   startup would find a gap. */
#ifndef TOCSIN_TSDB_WAL_RETENTION_INT_H
#define TOCSIN_TSDB_WAL_RETENTION_INT_H

#include "tsdb/db_int.h"

#define NAME_WAL_SUMMARIES "unsent/outlines"
#define NAME_KEPT_SEGMENTS "unsent/segments"

/* Reduces the truncation so that it spares unread segments, or writes summaries of the segments
 * that it removes. If this fails, the truncation must not be carried out. The caller holds the work
 * lock. */
MUST_CHECK bool wal_retention_prepare(struct tsdb *db, struct wal_truncation *truncation,
                                      struct err *err);

/* Deletes summaries and kept segments that are no longer needed (U4). Errors are logged. The caller
 * holds the work lock. */
void wal_retention_sweep(struct tsdb *db);

/* Formats the path of a segment file in a subdirectory of the data directory. */
#define TSDB_SEGMENT_PATH(db, subdir, segment)                                                     \
    PATH("%.*s/" subdir "/%08u", STR_ARG(tsdb_dir(db)), (uint32_t)(segment))
/* Returns the size of the WAL from a position to its end. A removed segment counts as a full one.
 * May be called on any thread. */
uint64_t wal_retention_unsent_bytes(struct tsdb *db, struct tail_position from);

struct wal_start {
    uint32_t segment; /* The first existing segment that no checkpoint covers. */
    bool has_checkpoint;
    uint32_t checkpoint;
};

/* Finds the newest checkpoint and the first segment after it. Fails if the WAL directory cannot be
 * read. May be called on any thread. */
MUST_CHECK bool wal_start_find(struct tsdb *db, struct wal_start *out, struct err *err);

#endif
