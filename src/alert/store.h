/* The alert store holds the known alerts by fingerprint.
 *
 * Each alert has one slot. It holds the alert's records (sources.h), which are the only state that
 * is replicated and persisted, and caches the status that they imply. The value (alert.h) is
 * immutable and excludes the times that every re-send changes, so an unchanged re-send allocates
 * nothing. Groups, the inhibitor and the silencer refer to slots and copy nothing.
 *
 * An update from a sender becomes a record that supersedes the stored one of its source. From then
 * on it is merged like a record from a peer or from the disk.
 *
 * A slot lives while the store lists it or a reference to it exists. Garbage collection unlists
 * resolved alerts. An unlisted slot that is still referenced can be found by fingerprint, and is
 * reused if the alert returns, so a fingerprint never has two slots. Each module in enum
 * alert_cache_owner may keep one cache entry per slot. The versions of an unlisted alert remain as a
 * tombstone until the records that they supersede have expired.
 *
 * Times are wall-clock times with nanosecond resolution. The store must be used on the alert
 * thread; other threads get views (dispatch/dispatch.h). It holds at most ALERT_SLOTS_MAX alerts,
 * within a memory budget (budget.h) and an optional limit per alertname. It corresponds to Alertmanager's provider/mem, store and
 * limit packages. */
#ifndef TOCSIN_ALERT_STORE_H
#define TOCSIN_ALERT_STORE_H

#include "alert/alert.h"
#include "alert/budget.h"
#include "alert/sources.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/metric.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define ALERT_SLOTS_MAX (1u << 24)

enum alert_cache_owner {
    ALERT_CACHE_SILENCE,
    ALERT_CACHE_INHIBIT,
    ALERT_CACHE_DISPATCH,
    ALERT_CACHE_OWNERS
};

enum alert_mark { ALERT_UNPROCESSED, ALERT_ACTIVE, ALERT_SUPPRESSED };

struct alert_slot {
    struct alert_sources *sources; /* NULL if the slot is not listed. */

    /* These fields are derived from the records. See struct alert_summary. */
    const struct alert *value;
    struct wire_time ends_at, updated_at;
    wall_ms confirmed_until, held_until;

    fingerprint fp;
    struct alert_charge charge;
    uint32_t index; /* The dense slot number, which is reused after the slot is freed. */
    uint32_t refs;  /* References held by groups and the inhibitor. */
    bool timeout;   /* ends_at was derived from resolve_timeout. */
    bool listed;    /* False if the alert was garbage-collected but is still referenced. */

    /* The alert's expiry is not trusted, because this process was down. See alert_store_restored().
     */
    bool unconfirmed;
    enum alert_mark mark; /* The state that the last flush found, for metrics. */
    void *cache[ALERT_CACHE_OWNERS];
};

/* An unconfirmed alert has expired, but may still be firing. It causes no notification. This applies
 * to a held alert (sources.h) and to one that expired during downtime. */
enum alert_state { ALERT_FIRING, ALERT_UNCONFIRMED, ALERT_RESOLVED };
enum alert_state alert_slot_state(const struct alert_slot *s, struct wire_time now);

struct alert_stats {
    struct counter limited;           /* alertmanager_alerts_limited_total */
    struct metric_vec *limited_named; /* The same count by alertname. */
    struct gauge limit;
    struct counter over_budget, updates_truncated, tombstones_dropped;
    struct gauge budget_bytes, used_bytes;
};
extern const struct metric_desc alert_metrics[];
extern const size_t alert_metrics_count;

/* Used with the feature flag alert-names-in-metrics. */
extern const struct metric_desc alert_metrics_named[];
extern const size_t alert_metrics_named_count;

struct alert_store_options {
    int64_t per_alertname_limit; /* There is no limit if this is 0 or less. */
    bool names_in_metrics;       /* The feature flag alert-names-in-metrics. */
    size_t bytes_max;            /* The memory budget, or 0 for none. */
};
struct alert_store;
struct alert_store *alert_store_new(const struct alert_store_options *options);

/* Frees the store. All slot references must have been released. */
void alert_store_free(struct alert_store *st);
struct alert_stats *alert_store_stats(struct alert_store *st);

/* Set and return the persistent ID of this replica, which is 0 at first. */
void alert_store_set_replica_id(struct alert_store *st, uint64_t id);
uint64_t alert_store_replica_id(const struct alert_store *st);

/* Returns the source of this replica's records for a rule group. */
uint64_t alert_store_local_source(const struct alert_store *st, uint64_t group);

/* Returns the memory budget, which the store owns. */
const struct alert_budget *alert_store_budget(const struct alert_store *st);

/* Sets the bytes that other modules hold because of alerts. See alert_budget_set_overhead(). */
void alert_store_set_overhead(struct alert_store *st, size_t bytes);

/* Returns a unique non-zero number, with which a module can tell generations of its cache entries
 * apart. */
uint64_t alert_store_stamp(struct alert_store *st);

/* Registers a callback that runs when a slot is freed while this owner's cache entry is not NULL.
 * For ALERT_CACHE_SILENCE, it also runs when a collected slot is listed again. */
void alert_store_on_end(struct alert_store *st, enum alert_cache_owner which,
                        void (*end)(void *arg, struct alert_slot *s), void *arg);

/* ---- Updates ---- */

enum alert_change {
    ALERT_RESENT,      /* The alert was known, and only its times changed. */
    ALERT_CHANGED,     /* The alert was known, and its value or its firing state changed. */
    ALERT_NEW,         /* The alert was not listed before. */
    ALERT_OLDER,       /* The update has no effect on notifications. */
    ALERT_REJECTED,    /* A limit was reached. The caller logs it. */
    ALERT_OVER_BUDGET, /* The alert is new, and the memory budget has no room for it. */
    ALERT_UNKNOWN,     /* The alert is not listed, and the update has no content. */
};

/* Stores an alert from a sender, after merging it with the record of its source by
 * alert_spec_merge(). spec->updated_at must be the time of receipt, and spec->ends_at must be set.
 * *slot receives the slot, without a reference, or NULL. An update of a stored alert never fails for
 * lack of memory: if larger annotations do not fit, the alert gets the new times and keeps its text.
 *
 * The changed record is marked as unsaved. The caller writes it with alert_record_write(). */
enum alert_change alert_store_put(struct alert_store *st, struct wire_time now,
                                  const struct alert_spec *spec, struct alert_slot **slot);

/* Merges records from a peer or from the disk, with the same results as alert_store_put(). A firing
 * record without content is ignored unless the stored record has that content. Records from a peer
 * do not list an alert that ended more than ALERT_RECENT_MS ago. */
enum alert_origin { ALERT_FROM_SENDER, ALERT_FROM_PEER, ALERT_FROM_DISK };
enum alert_change alert_store_merge(struct alert_store *st, struct wire_time now,
                                    const struct alert_update *update, enum alert_origin origin,
                                    struct alert_slot **slot);

/* Reports that the process was suspended from `since` until `now`. Requests that were queued in
 * sockets meanwhile are about to be read. Those of a Prometheus server are dated `since`, so that
 * they do not supersede what it has sent to the peers later. */
void alert_store_resumed(struct alert_store *st, struct wire_time since, struct wire_time now);

/* Derives the status of the alerts again after the wall clock has moved backwards. Otherwise an alert
 * that a rule group has resolved would fire until the clock reached that time again. */
void alert_store_clock_set_back(struct alert_store *st, struct wire_time now);

/* alert_store_restored() marks alerts as unconfirmed after a restart, and returns their total
 * number. `alive` is the last time at which the previous process is known to have run.
 *
 * An alert is unconfirmed if it expired between `alive` and `now` and no sender resolved it. It is
 * shown as firing, but causes neither a firing nor a resolved notification until a sender or a peer
 * extends or resolves it. After downtime of at least ALERT_LONG_GAP_MS, alerts with less time left than the
 * downtime also become unconfirmed when they expire. */
#define ALERT_LONG_GAP_MS 30000
size_t alert_store_restored(struct alert_store *st, struct wire_time alive, struct wire_time now);

/* Returns the time of the last shutdown, which the first alert_store_restored() call has made the
 * cutoff of all records that had none. The caller journals it as ALERT_RECORD_SHUTDOWN. */
struct wire_time alert_store_stopped_at(const struct alert_store *st);

/* Replays an earlier shutdown. Its time becomes the cutoff of the older records that have none. */
void alert_store_restore_shutdown(struct alert_store *st, struct wire_time stopped_at,
                                  struct wire_time now);

/* Returns true if the alert has not been updated since this process started or, for an alert of a
 * rule group, since it resumed from a suspension. */
bool alert_store_predates_restart(const struct alert_store *st, const struct alert_slot *s);

/* Returns the time to persist in ALERT_RECORD_SAVED. This is `now`, or the previous process's time
 * while alerts are unconfirmed, so that they are unconfirmed again after another restart. */
struct wire_time alert_store_alive(const struct alert_store *st, struct wire_time now);

/* Ends the grace period, resolve_timeout after the node became ready. All unconfirmed alerts then
 * count as resolved once they have expired. Returns their number. */
size_t alert_store_resolve_unconfirmed(struct alert_store *st);

/* Ends the grace period of one alert, because a peer that was running saw it end. */
void alert_store_confirm_end(struct alert_store *st, struct alert_slot *s);

/* Returns true if the alert `source` is certain enough at `now` to inhibit `target`. A record with a
 * cutoff inhibits only alerts that had started by then. An expired alert inhibits nothing, even while
 * it is unconfirmed. */
bool alert_slot_may_inhibit(const struct alert_slot *source, const struct alert_slot *target,
                            struct wire_time now);

/* alert_store_gc() unlists resolved alerts. It examines at most slots_max slots from *cursor, which
 * starts at 0, and returns true if more remain. ALERT_GC_UNUSED removes only unreferenced alerts
 * and does not age the markers of resolved notifications. */
enum alert_gc { ALERT_GC_ALL, ALERT_GC_UNUSED };
bool alert_store_gc(struct alert_store *st, enum alert_gc which, struct wire_time now,
                    uint32_t *cursor, size_t slots_max);

/* Returns the tombstone of an unlisted alert, or NULL. Its records have no values. */
struct alert_sources *alert_store_tombstone(const struct alert_store *st, fingerprint fp);

/* Returns the next tombstone and sets *fp, or returns NULL at the end. *cursor starts at 0. The
 * store must not change between calls. */
struct alert_sources *alert_store_next_tombstone(const struct alert_store *st, size_t *cursor,
                                                 fingerprint *fp);

/* ---- Resolved notifications ---- */

/* Records that a group has sent the resolved notification and dropped the alert, so that routing
 * all alerts again does not repeat it. `group` is an ID that is stable across restarts. The marker
 * is valid until the alert is updated or garbage-collected. */
void alert_store_mark_notified(struct alert_store *st, const struct alert_slot *s, uint64_t group);
bool alert_store_was_notified(const struct alert_store *st, const struct alert_slot *s,
                              uint64_t group);

/* Returns the buffer of new markers, 8 bytes each. The caller journals them and resets the buffer.
 */
struct buf *alert_store_new_notified(struct alert_store *st);

/* Returns the next alert with a new marker and a record that is now marked as unsaved, or NULL. A
 * marker covers the exact times, so a deferred renewal must be journaled with it. */
struct alert_slot *alert_store_next_unsaved(struct alert_store *st);

/* Appends all markers to out, in the form that alert_store_restore_notified() reads. */
void alert_store_write_notified(const struct alert_store *st, struct buf *out);
void alert_store_restore_notified(struct alert_store *st, struct str marks);

void alert_slot_retain(struct alert_slot *s);
void alert_slot_release(struct alert_store *st, struct alert_slot *s);

/* ---- Queries ---- */

/* Returns the slot of a listed or referenced alert, or NULL. */
struct alert_slot *alert_store_get(const struct alert_store *st, fingerprint fp);

/* Returns the number of listed alerts. */
size_t alert_store_count(const struct alert_store *st);
size_t alert_store_unconfirmed_count(const struct alert_store *st);

/* Returns a number that increases with every change, including re-sends. */
uint64_t alert_store_version(const struct alert_store *st);

/* Returns the next listed slot in index order, or NULL at the end. Slots may be added or removed
 * between calls. */
struct alert_slot *alert_store_next(const struct alert_store *st, uint32_t *cursor);

/* Sets *indexes to the slots that may have this label and returns their number. The caller must
 * filter out false positives. The array is valid until the store changes. */
size_t alert_store_candidates(const struct alert_store *st, struct str name, struct str value,
                              const uint32_t **indexes);

/* Returns the slot with this index, or NULL if it is not listed. */
struct alert_slot *alert_store_at(const struct alert_store *st, uint32_t index);

/* Returns an exclusive upper bound of the slot indexes. */
uint32_t alert_store_slots(const struct alert_store *st);

#endif
