/* Preserves data for WAL tails (remote write) that have not read it when the WAL is truncated.
 * Tails report their positions with tsdb_set_tail_positions().
 *
 * Invariants:
 *
 * - U1: While the unread part of the WAL is within the configured size limit and the disk has room,
 *   no segment that a tail needs is removed.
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
 *   startup would find a gap.
 * - U6: What is preserved yields to the disk. The backlog, which is the segments whose samples have
 *   all left the head, goes first. Summaries and kept segments follow if they take more space than
 *   is free. In both cases the oldest go first.
 * - U7: An unread segment that can no longer be read in any form is logged and counted. */
#ifndef TOCSIN_TSDB_WAL_RETENTION_INT_H
#define TOCSIN_TSDB_WAL_RETENTION_INT_H

#include "tsdb/db_int.h"

#define NAME_UNSENT        "unsent"
#define NAME_WAL_SUMMARIES NAME_UNSENT "/outlines"
#define NAME_KEPT_SEGMENTS NAME_UNSENT "/segments"

/* Calls head_truncate_wal(), after reducing the truncation so that it spares unread segments, or
 * writing summaries of the segments that it removes. The caller holds the work lock. */
MUST_CHECK bool wal_retention_truncate(struct tsdb *db, struct wal_truncation *truncation,
                                       int64_t mint, struct err *err);

/* Deletes summaries and kept segments that are no longer needed (U4), and gives up as much of the
 * preserved data as the disk requires (U6). Errors are logged. The caller holds the work lock. */
void wal_retention_maintain(struct tsdb *db);

/* Deletes all summaries and kept segments, because the head could not be compacted for lack of
 * space (U6). Errors are logged. The caller holds the work lock. */
void wal_retention_drop_summaries(struct tsdb *db);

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
