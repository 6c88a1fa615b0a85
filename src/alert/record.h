/* Encodes alerts and related state for the journal, the `alerts` snapshot and gossip between tocsin
 * nodes. See docs/formats/alerts.md.
 *
 * A record is one byte for the kind, followed by the body. Fixed-size integers are little-endian,
 * and lengths are varints. A snapshot consists of a header, length-prefixed records and a checksum.
 *
 * The functions may be called on any thread. Decoded strings point into the input, and label arrays
 * into the arena. */
#ifndef TOCSIN_ALERT_RECORD_H
#define TOCSIN_ALERT_RECORD_H

#include "alert/store.h"
#include "base/arena.h"

enum alert_record_kind {
    /* These two kinds are only read, from the files of format version 1. The first is an alert
     * without sources, and the second has the times of re-sent alerts. */
    ALERT_RECORD_WHOLE = 1,
    ALERT_RECORD_TIMES = 2,
    ALERT_RECORD_TIMER = 3,    /* A group's flush timer. */
    ALERT_RECORD_SAVED = 4,    /* The value of alert_store_alive() at the time of writing. */
    ALERT_RECORD_NOTIFIED = 5, /* Markers from alert_store_mark_notified(), 8 bytes each. */
    /* The checksums of the snapshot's other two files, whose format has none. */
    ALERT_RECORD_SUMS = 7,
    ALERT_RECORD_SOURCES = 8,   /* Some or all per-source records of one alert. */
    ALERT_RECORD_REPLICA = 9,   /* The ID of the replica that wrote the file. */
    ALERT_RECORD_SHUTDOWN = 10, /* The value of alert_store_stopped_at() at a start. */
    ALERT_RECORD_UNKNOWN = 255, /* A kind that a later version has added. It is skipped. */
};

/* The version of the `alerts` snapshot and of the journal. */
#define ALERT_FORMAT_VERSION 2

#define ALERT_TIMES_BYTES       24
#define ALERT_RECORD_BYTES_MAX  (4u << 20)
#define ALERT_RECORD_LABELS_MAX 4096

struct alert_times {
    fingerprint fp;
    struct wire_time ends_at, updated_at;
};

/* The wall-clock time of a group's next flush. The route ID and the fingerprint of the group labels
 * identify the group. */
struct alert_timer {
    struct str route_id;
    fingerprint labels;
    struct wire_time due; /* WIRE_TIME_ZERO if the group was deleted. */

    /* The group has been flushed before, so new alerts wait for group_interval instead of
     * group_wait. */
    bool flushed;
    uint64_t config; /* The hash of the configuration that set the timer, or 0 if it is unknown. */

    /* For a fallback group, since when delivery to the primary receiver is overdue, or 0. */
    wall_ms failing_since;
};
struct alert_sums { /* CRC-32C */
    uint32_t silences, nflog;
};

/* A decoded record. Only the field for its kind is set. */
struct alert_record {
    enum alert_record_kind kind;
    struct alert_update update; /* ALERT_RECORD_SOURCES and ALERT_RECORD_WHOLE */
    struct str times;           /* ALERT_RECORD_TIMES. Read it with alert_times_at(). */
    struct alert_timer timer;
    struct wire_time saved_at, stopped_at;
    struct str notified; /* ALERT_RECORD_NOTIFIED. Pass it to alert_store_restore_notified(). */
    uint64_t replica_id;
    struct alert_sums sums;
};

/* Appends the records of an alert or a tombstone as length-prefixed ALERT_RECORD_SOURCES records.
 * ALERT_WRITE_UNSAVED selects the records whose change cannot wait, and marks them as saved. It may
 * append nothing. Must be called on the thread that owns the set. */
enum alert_write { ALERT_WRITE_ALL, ALERT_WRITE_UNSAVED };
void alert_record_write(struct buf *out, fingerprint fp, struct alert_sources *set,
                        enum alert_write which);

/* Each of these appends one record without a length prefix. */
void alert_record_write_timer(struct buf *out, const struct alert_timer *t);
void alert_record_write_saved(struct buf *out, struct wire_time at);
void alert_record_write_shutdown(struct buf *out, struct wire_time at);
void alert_record_write_notified(struct buf *out, struct str marks);
void alert_record_write_replica(struct buf *out, uint64_t id);
void alert_record_write_sums(struct buf *out, struct alert_sums sums);

/* Decodes and validates a record. Fails with ERR_CORRUPT. */
MUST_CHECK bool alert_record_parse(struct arena *a, struct str bytes, struct alert_record *r,
                                   struct err *err);
size_t alert_times_count(const struct alert_record *r);
struct alert_times alert_times_at(const struct alert_record *r, size_t i);

/* Writes a snapshot file into out, which must start empty. */
void alert_snapshot_begin(struct buf *out);
void alert_snapshot_add(struct buf *out, struct str record);
void alert_snapshot_end(struct buf *out);

/* Returns the format version of a snapshot file, or 0 if it has no valid header. */
unsigned alert_snapshot_version(struct str file);

/* Verifies the header and the checksum, and sets *records for alert_snapshot_next(). Fails with
 * ERR_CORRUPT. */
MUST_CHECK bool alert_snapshot_open(struct str file, struct str *records, struct err *err);
bool alert_snapshot_next(struct str *records, struct str *record);

#endif
