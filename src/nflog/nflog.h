/* The notification log records the last notification of each group to each integration. Replicas
 * share it so that no notification is sent twice.
 *
 * An entry is stored in encoded form, exactly as it was written or received, so unknown fields are
 * preserved. Times are wall clock times with nanosecond precision. The log must be used on the
 * alert thread. It corresponds to Alertmanager's nflog package; formats/snapshots.md describes
 * the records. */
#ifndef TOCSIN_NFLOG_NFLOG_H
#define TOCSIN_NFLOG_NFLOG_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/metric.h"
#include "model/replica.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define NFLOG_RECORD_BYTES_MAX (4u << 20)
#define NFLOG_DATA_MAX         1024 /* Maximum number of receiver data keys in one entry. */

struct nflog_receiver {
    struct str name, integration;
    uint32_t idx;
};
enum nflog_value_kind { NFLOG_STR, NFLOG_INT, NFLOG_DOUBLE };

/* One key and value of the data that an integration keeps between notifications. `kind` selects s,
 * i or d. */
struct nflog_value {
    struct str key;
    enum nflog_value_kind kind;
    struct str s;
    int64_t i;
    double d;
};

struct nflog_hashes {
    const uint64_t *v;
    size_t n;
};

/* A decoded entry. The strings point into the log and are valid until it changes. The arrays are
 * allocated in the caller's arena. */
struct nflog_entry {
    struct str group_key;
    struct nflog_receiver receiver;
    struct wire_time timestamp, expires_at;
    const uint64_t *firing, *resolved; /* Alert hashes, in stored order. */
    size_t firing_count, resolved_count;
    const struct nflog_value *data;
    size_t data_count;
    wall_ms received_at; /* When this process wrote or merged it, or INT64_MAX if it was loaded. */

    /* The remaining fields are encoded as receiver data, but do not appear in `data`. The lists
     * are private to notify/pipeline/open_alerts.c. */
    struct nflog_hashes unresolved; /* They were paged, and may no longer be in `firing`. */
    struct nflog_hashes crossed;    /* Those that were firing, if nflog_entry_is_unordered(). */

    /* These are empty in an entry that has only inherited them. */
    struct nflog_hashes attempted; /* Their page was attempted, and was not confirmed. */
    struct nflog_hashes ended;     /* They are in `firing`, but have ended since. */
    struct str reached; /* If an email has skipped recipients, the hashes of the others. */
};

/* Returns the time of an entry by the local clock, given that the clock of its writer may be behind
 * by up to clock_lag_ms. A timestamp from a clock that is ahead counts as the time of receipt. */
wall_ms nflog_entry_local_time(const struct nflog_entry *entry, int64_t clock_lag_ms);

/* A hash that matches no alert. */
extern const uint64_t nflog_no_alert;

/* Changes entry to say that it is unknown which notification the receiver got last. Its only firing
 * alert is then nflog_no_alert, which makes the next flush notify on any tocsin or Alertmanager
 * replica. */
void nflog_entry_set_unordered(struct nflog_entry *entry);
bool nflog_entry_is_unordered(const struct nflog_entry *entry);

/* Returns the firing alerts of the notification, also if its entry is unordered. */
struct nflog_hashes nflog_entry_notified(const struct nflog_entry *entry);

struct nflog_stats {
    struct gauge snapshot_size;
    struct counter maintenance, maintenance_errors, queries, query_errors, propagated;
    struct histogram gc_duration, snapshot_duration, query_duration;
};
extern const struct metric_desc nflog_metrics[];
extern const size_t nflog_metrics_count;

struct nflog;

/* Returns an empty log whose entries live for at most retention_ms unless they are extended. The
 * caller frees it with nflog_free(). */
struct nflog *nflog_new(int64_t retention_ms);
void nflog_free(struct nflog *log);
struct nflog_stats *nflog_stats(struct nflog *log);
size_t nflog_count(const struct nflog *log);

/* Returns the retention with which the log was created. */
int64_t nflog_retention_ms(const struct nflog *log);

/* Sets a callback that receives the key of each entry that a peer's record added or replaced,
 * unless that is only an amendment. NULL removes the callback. */
void nflog_on_merge(struct nflog *log, void (*merged)(void *arg, struct str key), void *arg);

/* Appends the key of an entry, "<group key>:<receiver>/<integration>/<idx>", to out. */
void nflog_key_write(struct buf *out, struct str group_key, const struct nflog_receiver *receiver);

/* Decodes the entry for key into *entry. Returns false if there is none. An expired entry is
 * returned until it is garbage collected. If a record from the future has replaced a different
 * notification of this replica, *entry is as after nflog_entry_set_unordered(), and lists the
 * firing alerts of the record as unresolved. Only nflog_query() counts in the metrics. */
typedef bool nflog_reader(struct nflog *log, struct arena *arena, struct str key,
                          struct nflog_entry *entry);
MUST_CHECK bool nflog_query(struct nflog *log, struct arena *arena, struct str key,
                            struct nflog_entry *entry);
MUST_CHECK bool nflog_read(struct nflog *log, struct arena *arena, struct str key,
                           struct nflog_entry *entry);

/* Sets *key to the next key, in no particular order, and returns false at the end. *cursor starts
 * at 0. The log may change between calls, which ends the life of the key. */
[[nodiscard]] bool nflog_next_key(const struct nflog *log, size_t *cursor, struct str *key);

/* Sets *timestamp to that of the entry for key, without allocating. Returns false if there is none.
 */
MUST_CHECK bool nflog_timestamp(const struct nflog *log, struct str key,
                                struct wire_time *timestamp);

/* Appends the length-prefixed record of the entry for key. Returns false if there is none, or if it
 * is too large to send. */
MUST_CHECK bool nflog_record(const struct nflog *log, struct str key, struct buf *record);

/* Records a notification. The timestamp is max(now, stored timestamp + 1 ns), and the entry expires
 * min(retention, 2 * repeat interval) later, or at entry->expires_at if that is later still.
 * entry->timestamp is ignored. Appends the
 * length-prefixed record to `record` unless it exceeds NFLOG_RECORD_BYTES_MAX. */
void nflog_log(struct nflog *log, struct wire_time now, const struct nflog_entry *entry,
               int64_t repeat_interval_ms, struct buf *record);

/* Stores a changed copy of the entry that nflog_query() has just returned. The timestamp advances
 * by one nanosecond so that peers accept the new record; the next repeat is due as before. The
 * record is appended to `record` as by nflog_log(). If there was no entry, the timestamp must be
 * WIRE_TIME_ZERO, so that any notification replaces the amendment. */
void nflog_amend(struct nflog *log, const struct nflog_entry *entry, struct buf *record);

/* Returns true if a timestamp is `original`, apart from the steps of nflog_amend(). */
bool nflog_is_same_notification(struct wire_time timestamp, struct wire_time original);

/* Returns false if the entry has only amendments. */
bool nflog_entry_has_notification(const struct nflog_entry *entry);

/* Amends an entry so that it expires one retention period after now, or min_life_ms if that is
 * longer. Does nothing and returns false while more than half of that period is left. */
bool nflog_extend(struct nflog *log, struct wire_time now, const struct nflog_entry *entry,
                  int64_t min_life_ms, struct buf *record);

/* Returns an estimate of the memory that the entries occupy, in bytes. */
size_t nflog_stored_bytes(const struct nflog *log);

/* Sets the peers with which the log is exchanged. NFLOG_PEERS_ALERTMANAGER means at least one. */
enum nflog_peers { NFLOG_PEERS_NONE, NFLOG_PEERS_TOCSIN, NFLOG_PEERS_ALERTMANAGER };
void nflog_set_peers(struct nflog *log, enum nflog_peers peers);

/* Returns the additional bytes that the log needs while it is written or exchanged. */
size_t nflog_reserve_bytes(const struct nflog *log);

/* Removes expired entries, examining at most count_max slots from *cursor, which starts at 0.
 * Returns true if slots remain. */
bool nflog_gc(struct nflog *log, struct wire_time now, size_t *cursor, size_t count_max);

/* Decodes the entry at or after *cursor, which starts at 0, and advances it. Returns false at the
 * end. The log may change between two calls, and then an entry that is added may be missed. */
[[nodiscard]] bool nflog_next(struct nflog *log, struct arena *arena, size_t *cursor,
                              struct nflog_entry *entry);

/* Returns the callbacks that replicate and persist the log, under the gossip key "nfl". */
struct replicated_state nflog_replica(struct nflog *log);

/* Merges the records of a snapshot, including expired ones. If any record is invalid, nothing
 * changes and err is ERR_CORRUPT. */
MUST_CHECK bool nflog_load(struct nflog *log, struct str bytes, struct err *err);

/* Marks all current entries as possibly corrupt. Each is replaced by the first different record
 * with the same timestamp that is loaded or merged. */
void nflog_mark_unverified(struct nflog *log);

#endif
