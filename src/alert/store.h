/* The alert store holds the known alerts by fingerprint.
 *
 * Each alert has one slot, which points to the immutable value (alert.h) and holds the times that
 * every re-send changes. An unchanged re-send thus costs one hash lookup and two assignments.
 * Groups, the inhibitor and the silencer refer to slots and copy nothing.
 *
 * A slot lives while the store lists it or a reference to it exists. Garbage collection unlists
 * resolved alerts. An unlisted slot that is still referenced can be found by fingerprint, and is
 * reused if the alert returns, so a fingerprint never has two slots. Each module in enum
 * alert_cache_owner may keep one cache entry per slot.
 *
 * Times are wall-clock times with nanosecond resolution. The store must be used on the alert
 * thread; other threads get views (dispatch/dispatch.h). It holds at most ALERT_SLOTS_MAX alerts,
 * within a memory budget (budget.h) and an optional limit per alertname. It corresponds to Alertmanager's provider/mem, store and
 * limit packages. */
#ifndef TOCSIN_ALERT_STORE_H
#define TOCSIN_ALERT_STORE_H

#include "alert/alert.h"
#include "alert/budget.h"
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

struct alert_sources;
struct alert_slot {
    const struct alert *value;

    /* The per-source state, or NULL if no identified source has reported the alert. */
    struct alert_sources *sources;
    struct wire_time ends_at, updated_at;
    fingerprint fp;
    struct alert_charge charge;
    uint32_t index; /* The dense slot number, which is reused after the slot is freed. */
    uint32_t refs;  /* References held by groups and the inhibitor. */
    bool timeout;   /* ends_at was derived from resolve_timeout. */
    bool listed;    /* False if the alert was garbage-collected but is still referenced. */

    /* The alert's expiry is not trusted, because this process was down. See alert_store_restored().
     */
    bool unconfirmed;
    bool withheld;        /* See alert_store_withhold_resolutions(). */
    enum alert_mark mark; /* The state that the last flush found, for metrics. */
    void *cache[ALERT_CACHE_OWNERS];
};

enum alert_state { ALERT_FIRING, ALERT_UNCONFIRMED, ALERT_RESOLVED };
enum alert_state alert_slot_state(const struct alert_slot *s, struct wire_time now);

struct alert_stats {
    struct counter limited;           /* alertmanager_alerts_limited_total */
    struct metric_vec *limited_named; /* The same count by alertname. */
    struct gauge limit;
    struct counter over_budget, updates_truncated;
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

/* Returns the memory budget, which the store owns. */
const struct alert_budget *alert_store_budget(const struct alert_store *st);

/* Sets the bytes that other modules hold because of alerts. See alert_budget_set_overhead(). */
void alert_store_set_overhead(struct alert_store *st, size_t bytes);

/* Returns a unique non-zero number, with which a module can tell generations of its cache entries
 * apart. */
uint64_t alert_store_stamp(struct alert_store *st);

/* Registers a callback that runs when a slot is freed while this owner's cache entry is not NULL.
 */
void alert_store_on_end(struct alert_store *st, enum alert_cache_owner which,
                        void (*end)(void *arg, struct alert_slot *s), void *arg);

/* ---- Updates ---- */

enum alert_change {
    ALERT_RESENT,      /* The alert was known, and only its times changed. */
    ALERT_CHANGED,     /* The alert was known, and its value or its firing state changed. */
    ALERT_NEW,         /* The alert was not listed before. */
    ALERT_OLDER,       /* The update was ignored because it is not newer or is only pending. */
    ALERT_REJECTED,    /* A limit was reached. The caller logs it. */
    ALERT_OVER_BUDGET, /* The alert is new, and the memory budget has no room for it. */
    ALERT_UNKNOWN,     /* A time update refers to an alert that is not listed. */
};

/* Stores an alert from a sender and merges it with alert_spec_merge(). spec->updated_at must be the
 * time of receipt, and spec->ends_at must be set. *slot receives the slot, without a reference, or
 * NULL. An update of a stored alert never fails for lack of memory: if larger annotations do not
 * fit, the alert gets the new times and keeps its text. */
enum alert_change alert_store_put(struct alert_store *st, struct wire_time now,
                                  const struct alert_spec *spec, struct alert_slot **slot);

/* Merges an alert from a peer, the journal or a snapshot. The version with the later updated_at
 * wins as a whole, and the later ends_at breaks a tie. */
enum alert_change alert_store_merge(struct alert_store *st, struct wire_time now,
                                    const struct alert_spec *spec, struct alert_slot **slot);

/* Like alert_store_merge(), but updates only the times of a listed alert. */
enum alert_change alert_store_merge_times(struct alert_store *st, struct wire_time now,
                                          fingerprint fp, struct wire_time ends_at,
                                          struct wire_time updated_at, struct alert_slot **slot);

/* alert_store_restored() marks alerts as unconfirmed after a restart, and returns their total
 * number. `alive` is the last time at which the previous process is known to have run.
 *
 * An alert is unconfirmed if it expired between `alive` and `now` and no sender resolved it. It is
 * shown as firing, but causes neither a firing nor a resolved notification until a sender or a peer
 * updates it. After downtime of at least ALERT_LONG_GAP_MS, alerts with less time left than the
 * downtime also become unconfirmed when they expire. */
#define ALERT_LONG_GAP_MS 30000
size_t alert_store_restored(struct alert_store *st, struct wire_time alive, struct wire_time now);

/* Returns true if the alert has not been updated since this process started. */
bool alert_store_predates_restart(const struct alert_store *st, const struct alert_slot *s);

/* Returns the time to persist in ALERT_RECORD_SAVED. This is `now`, or the previous process's time
 * while alerts are unconfirmed, so that they are unconfirmed again after another restart. */
struct wire_time alert_store_alive(const struct alert_store *st, struct wire_time now);

/* Ends the grace period, resolve_timeout after the node became ready. All unconfirmed alerts then
 * count as resolved once they have expired. Returns their number. */
size_t alert_store_resolve_unconfirmed(struct alert_store *st);

/* Ends the grace period of one alert, because a peer that was running saw it end. */
void alert_store_confirm_end(struct alert_store *st, struct alert_slot *s);

/* alert_store_withhold_resolutions() reports that the local rule engine is not running. It marks
 * the alerts that have not resolved and that one of `sources` reports, or whose generator URL belongs to
 * url_source. The URL identifies alerts that were restored from disk.
 *
 * When a marked alert expires, it becomes ALERT_UNCONFIRMED instead of ALERT_RESOLVED, so it causes
 * no notification. Unlike an alert that is unconfirmed after a restart, it inhibits nothing and is
 * not shown as firing. A sender can still resolve it. alert_store_release_resolutions() removes all
 * marks. */
void alert_store_withhold_resolutions(struct alert_store *st, struct wire_time now,
                                      const uint64_t *sources, size_t sources_count,
                                      uint64_t url_source);
void alert_store_release_resolutions(struct alert_store *st);

/* alert_store_gc() unlists resolved alerts. It examines at most slots_max slots from *cursor, which
 * starts at 0, and returns true if more remain. ALERT_GC_UNUSED removes only unreferenced alerts
 * and does not age the markers of resolved notifications. */
enum alert_gc { ALERT_GC_ALL, ALERT_GC_UNUSED };
bool alert_store_gc(struct alert_store *st, enum alert_gc which, struct wire_time now,
                    uint32_t *cursor, size_t slots_max);

/* ---- Sources ----
 *
 * Several sources may report the same alert, for example an HA pair of Prometheus servers or the
 * rules of several nodes. The latest update does not win in that case: the alert resolves only when
 * no source reports it as firing.
 *
 * A source reports either directly, through alert_store_put() with spec->source, or through a peer.
 * The peer broadcasts when the source starts firing, when it resolves, and periodically in between.
 * A source that stops reporting counts until the end time that it gave, and the sources of a failed
 * node are removed. Anonymous alerts and alerts with a single source behave as in Alertmanager. A
 * pending update (alert_spec.pending) counts as a source only for an alert that has not resolved.
 */

struct alert_source_update {
    fingerprint fp;
    uint64_t source;
    wall_ms ends_at; /* The source has resolved the alert if this is not after now. */
};

/* Source updates that must be broadcast. The caller encodes them with alert_record_write_sources()
 * and resets n. */
struct alert_source_updates {
    struct alert_source_update *v;
    size_t n, capacity;
};
struct alert_source_updates *alert_store_source_updates(struct alert_store *st);

/* alert_store_requeue_source() queues a source's state for broadcast again. ALERT_REPEAT_ENDS
 * covers alerts that this source resolved and others keep firing; those may have resolved too, each
 * waiting for a lost message. ALERT_REPEAT_ALL adds the source's firing alerts, for a peer that is
 * new or that considered this node dead.
 *
 * It scans from *cursor, which starts at 0, until `max` updates are queued, and returns true if
 * more may remain. */
enum alert_repeat { ALERT_REPEAT_ENDS, ALERT_REPEAT_ALL };
bool alert_store_requeue_source(struct alert_store *st, struct wire_time now, uint64_t source,
                                enum alert_repeat which, uint32_t *cursor, size_t max);

/* Merges a source update from a peer. Returns true if it resolved the last source that kept the
 * alert firing. The caller must then resolve the alert. */
bool alert_store_merge_source(struct alert_store *st, struct wire_time now,
                              const struct alert_source_update *update);

/* Reports that the process was suspended. Earlier direct reports no longer override a resolution
 * from a peer. */
void alert_store_mark_sources_stale(struct alert_store *st, struct wire_time now);

/* Removes a failed source from the alerts, scanning from *cursor, which starts at 0. Returns the
 * next alert that the caller must resolve as a result, or NULL at the end. */
struct alert_slot *alert_store_remove_source(struct alert_store *st, struct wire_time now,
                                             uint64_t source, uint32_t *cursor);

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
