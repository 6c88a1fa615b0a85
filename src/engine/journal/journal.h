/* An append-only log of typed records, which makes acknowledged changes survive a crash. The
 * records are stored in segment files named `journal.<n>` in one directory, with increasing n.
 *
 *      frame = u32 length | u32 crc32c | u8 type | payload
 *
 * Integers are little-endian. The length counts the payload, and the checksum covers the type and
 * the payload. A segment starts with a frame of type JOURNAL_VERSION_TYPE, whose payload is one
 * byte for the format version. A segment without that frame has version 1.
 *
 * Two threads share a journal. The owner thread appends records to a buffer and the disk thread
 * writes them, so a slow disk never blocks the owner:
 *
 *      owner                                     disk
 *      journal_append()      -> ticket
 *      journal_next_batch()  -> batch  ------>   journal_write(batch, sync)
 *      journal_done(batch)             <------   batch (written or failed)
 *
 * One batch is outstanding at a time, which gives group commit. A failed write, for example on a
 * full disk, does not corrupt the segment, because it is truncated to its last good frame before
 * the next write. While writes fail, the buffer grows up to buffer_bytes_max, and then
 * journal_append() returns ERR_LIMIT. Recovery needs no restart.
 *
 * A record describes a change that has already happened. It is retried, in order and before newer
 * records, until it is written.
 *
 * Records of one type can be given reserved space in the file `reserve`. If a batch fails because
 * the disk is full, its records of that type are written and synced there. They are replayed after
 * all segments, so their effect must not depend on their order.
 *
 * Before a snapshot, the owner calls journal_rotate() to start a new segment. Once the snapshot is
 * durable, journal_drop() removes the earlier segments.
 *
 * journal_open() replays the segments in order. It skips a single corrupt frame if a valid one
 * follows. Otherwise it truncates the segment there and continues with the next segment. Lost bytes
 * are counted. New records always go to a new segment. */
#ifndef TOCSIN_ENGINE_JOURNAL_JOURNAL_H
#define TOCSIN_ENGINE_JOURNAL_JOURNAL_H

#include "base/buf.h"
#include "base/err.h"
#include "base/fs.h"
#include "base/str.h"

#include <stdbool.h>
#include <stdint.h>

#define JOURNAL_RECORD_BYTES_MAX (64u << 20)
#define JOURNAL_VERSION_TYPE     255

struct journal;

/* Receives each segment before its records are replayed, with the argument of the replay callback.
 * path is valid only during the call. */
typedef void journal_begin_segment(void *arg, struct str path, unsigned version);

struct journal_options {
    size_t buffer_bytes_max;    /* The limit for unwritten bytes, or 0 for 256 MiB. */
    uint64_t segment_bytes_max; /* The size at which a new segment starts, or 0 for 64 MiB. */
    size_t reserve_bytes;       /* The size of the reserve, or 0 for none. */
    uint8_t reserve_type;       /* The type of the records that may use it. */
    uint8_t version;            /* The format version of new segments, or 0 to write none. */

    journal_begin_segment *begin_segment; /* For journal_open(). May be NULL. */
};

struct journal_stats { /* Statistics of the replay. */
    uint64_t segments, records, bytes;
    uint64_t lost_bytes; /* Bytes in corrupt frames and in truncated tails. */
};

/* Receives one replayed record. The payload is valid only during the call. Returning false with err
 * set stops the replay and fails journal_open(). */
typedef bool journal_replay(void *arg, uint8_t type, struct str payload, struct err *err);

/* Creates a journal for dir without any I/O. dir is copied, fs is borrowed, and options may be
 * NULL. Records can be appended at once, but written only after journal_open() or
 * journal_resume(). */
struct journal *journal_new(struct fs *fs, struct str dir, const struct journal_options *options);

/* Replays and repairs the files in the directory, which must exist. Call it before the threads
 * start. It fails with a file system error or the error from replay. *stats is filled in either
 * case. */
MUST_CHECK bool journal_open(struct journal *journal, journal_replay *replay, void *arg,
                             struct journal_stats *stats, struct err *err);

/* Replays the files without changing or mapping them, so another process may be writing, truncating
 * and removing them. begin_segment receives each file before its records. Errors
 * are as for journal_open(). It blocks, and may be called on any thread. */
MUST_CHECK bool journal_read(const struct journal *journal, journal_begin_segment *begin_segment,
                             journal_replay *replay, void *arg, struct err *err);

/* Closes and frees the journal, which may be NULL. Buffered records are discarded. No batch may be
 * outstanding. */
void journal_close(struct journal *journal);

/* Returns true if a file of this name is a segment. It may be called on any thread. */
bool journal_is_segment_name(struct str name);

/* Owner thread */

/* Buffers a record. If ticket is not NULL, it receives the record's sequence number. Fails with
 * ERR_LIMIT if the buffer is full or the record is too large. */
MUST_CHECK bool journal_append(struct journal *journal, uint8_t type, struct str payload,
                               uint64_t *ticket, struct err *err);

/* Directs all buffered and later records to segments from first_unused on, which is the result of
 * journal_reopen(). No batch may be outstanding. */
void journal_resume(struct journal *journal, uint64_t first_unused);

/* Directs later records to a new segment and returns its number. Records that are already buffered
 * still go to the old one. An empty current segment is reused. */
uint64_t journal_rotate(struct journal *journal);

/* Returns the number of unwritten bytes, including those of the outstanding batch. */
size_t journal_buffered_bytes(const struct journal *journal);
uint64_t journal_last_ticket(const struct journal *journal);

struct journal_batch {
    struct journal *journal;
    struct buf bytes; /* The frames. */
    uint64_t segment; /* The segment to write to. */
    uint64_t last;    /* The ticket of the last record. */
    bool written;     /* Set by journal_write() on success. */
    bool reserved;    /* The disk is full, but any records of reserve_type are in the reserve. */
};

/* Moves the buffered records of the oldest segment into *batch. Returns false if there are none or
 * a batch is outstanding. */
bool journal_next_batch(struct journal *journal, struct journal_batch *batch);

/* Returns the batch to the journal. If it was written, all tickets up to batch->last are in the
 * file. Otherwise its records go first into the next batch. Records that are in the reserve are not
 * written again. */
void journal_done(struct journal *journal, struct journal_batch *batch);

/* Disk thread */

/* Prepares to write to a directory that another process may have changed. It abandons the open
 * segment, and sets *first_unused for journal_resume(). Fails with a file system error. */
MUST_CHECK bool journal_reopen(struct journal *journal, uint64_t *first_unused, struct err *err);

/* Appends the batch to its segment, opening the file if necessary, and syncs it if sync is set. On
 * failure, the segment is truncated at once or before the next write, and batch->reserved is set
 * if the reserve has taken over. */
MUST_CHECK bool journal_write(struct journal *journal, struct journal_batch *batch, bool sync,
                              struct err *err);

/* Syncs the batches that were written without sync. As with fsync(2), a failure does not reveal
 * which data was lost. */
MUST_CHECK bool journal_sync(struct journal *journal, struct err *err);

/* Removes the segments with numbers below `segment`. A later batch for one of
 * them counts as written. Files that remain after a failure are removed by the next call. The
 * reserve is emptied once all of its records belong to removed segments. */
MUST_CHECK bool journal_drop(struct journal *journal, uint64_t segment, struct err *err);

#endif
