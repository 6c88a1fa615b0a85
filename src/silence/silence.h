/* The silence store and the silencer. The behaviour follows Alertmanager's silence package.
 *
 * The store keeps each silence as an immutable, reference-counted value that other threads may
 * hold, together with the encoded record for peers and the snapshot. Unknown fields in a peer's
 * record are preserved. Otherwise a record of a newer version would lose them when this replica
 * passes it on. An index maps the name and value of exact matchers, and the literal affix of
 * regular expressions, to silences.
 *
 * Each alert caches the silences that match its labels, whatever their state, and the state is
 * checked at query time. silencer_step() matches a new silence once, in slices, against the
 * candidates from the alert store's label index. Until then, queries check the new silence
 * directly. Otherwise a flush could notify an alert that was just silenced.
 *
 * Times are wall-clock times with nanosecond resolution. Except for values and views, everything
 * must be used on the alert thread. */
#ifndef TOCSIN_SILENCE_SILENCE_H
#define TOCSIN_SILENCE_SILENCE_H

#include "alert/store.h"
#include "base/buf.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/map.h"
#include "base/metric.h"
#include "base/refcount.h"
#include "base/rng.h"
#include "model/labels.h"
#include "model/matcher.h"
#include "model/replica.h"
#include "resource/memory_policy.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The same limit as in Alertmanager. */
#define SILENCE_RECORD_BYTES_MAX (4u << 20)
#define SILENCE_MATCHERS_MAX     16384 /* The most matchers in one record. */
#define SILENCE_SETS_MAX         1024
#define SILENCE_ANNOTATIONS_MAX  4096
#define SILENCE_ID_TEXT          36

/* When a pending or a recurring silence is expired, this annotation keeps the start and the end
 * that were planned, as "START/END" in RFC 3339 format. */
#define SILENCE_PLANNED_ANNOTATION STR("tocsin_planned")

/* When a silence is replaced, this annotation keeps the ID of its successor (conflict.h). */
#define SILENCE_REPLACED_ANNOTATION STR("tocsin_replaced_by")

/* The limit for the cost of one silence, in the steps of regex_cost(). */
#define SILENCE_STEPS_MAX 2000000

/* A silence that needs more steps than this for one alert is complex. Clients cannot create one if
 * the unexpired complex silences, and a further quarter of their own, would exceed the total.
 * Without that limit, matching could occupy the alert thread and delay notifications. */
#define SILENCE_COMPLEX_STEPS       512
#define SILENCE_COMPLEX_STEPS_TOTAL 20000000

enum silence_state { SILENCE_ACTIVE, SILENCE_PENDING, SILENCE_EXPIRED };
struct str silence_state_text(enum silence_state s); /* "active", "pending", "expired" */

/* An immutable silence, which owns its strings and arrays. Any thread may hold a reference. */
struct silence {
    struct refcount refs;
    bool inert; /* It matches nothing, because of one of the next four flags. */

    /* It has expired and lost its content to free memory. It is replicated, but never listed. */
    bool stripped;

    /* Its patterns exceed a limit. It is stored, replicated and listed, and can be expired. */
    bool too_costly;

    /* A matcher failed to compile. The silence is stored and replicated, but never listed. */
    bool uncompiled;

    /* It has no matcher set or an empty one. It is never sent, because peers would let it match
     * everything. */
    bool unsendable;
    struct str id;

    /* The silence matches if all matchers of any set match. There is usually one set. */
    const struct matchers *sets;
    size_t sets_count;

    /* For a recurring silence (recurring.h), the name of its time interval and its only matcher
     * set without the markers. Otherwise both are empty. */
    struct str during;
    struct matchers unmarked;

    /* For each set, the distinct labels that its `=` matchers require. They are tested first, so
     * the other matchers cost nothing for the alerts of another team. NULL if the silence is
     * inert. */
    struct silence_equalities {
        struct label *v;
        size_t n;
    } *equalities;

    struct wire_time starts_at, ends_at, updated_at;
    struct str created_by, comment;
    struct labels annotations; /* Sorted by name. Values may be empty. */
    struct str record;         /* The encoded MeshSilence, without a length prefix. */
    uint64_t match_steps;      /* The cost of matching one alert, or 0 if it is inert. */
    size_t bytes; /* Its estimated memory in the store, including the compiled patterns. */
};
/* Add and drop a reference, on any thread. silence_release() accepts NULL. */
const struct silence *silence_retain(const struct silence *silence);
void silence_release(const struct silence *silence);

/* Returns the state at time t. If the silence was expired when it was last written, that holds
 * whatever t is, so clock skew cannot undo it. The start gets no such treatment: a slow clock would
 * then mute alerts between the real end of a short silence and its local start. */
enum silence_state silence_state_at(const struct silence *silence, struct wire_time t);

/* Returns the matchers of a set that an alert must satisfy. They belong to the silence. */
static inline const struct matchers *silence_selector(const struct silence *silence, size_t set)
{
    return silence->during.n ? &silence->unmarked : &silence->sets[set];
}

/* Returns the author for use in a sentence. The API accepts an empty one, as Alertmanager does. The
 * result is static or belongs to the silence. */
static inline struct str silence_author(const struct silence *silence)
{
    return str_trim(silence->created_by).n ? silence->created_by : STR("an unnamed author");
}

/* Returns true if the silence matches the labels, whatever its state and its time interval. No
 * silence matches a page (alert/page.h). */
bool silence_matches(const struct silence *silence, struct labels labels);

struct silence_stats {
    /* Updated by silence_store_collect(). */
    struct gauge active, pending, expired, too_costly, unknown_interval;

    struct gauge snapshot_size, state_size, matcher_index_size, version_index_size;
    struct counter queries, query_errors, scanned, skipped, propagated, stripped,
        tombstones_dropped;
    struct counter maintenance, maintenance_errors, gc_errors, compile_errors_index,
        compile_errors_load;
    struct histogram gc_duration, snapshot_duration, query_duration;
};
extern const struct metric_desc silence_metrics[];
extern const size_t silence_metrics_count;

struct silence_options {
    int64_t retention_ms;
    int64_t silences_max;         /* There is no limit if this is 0 or less. */
    int64_t size_bytes_max;       /* There is no limit if this is 0 or less. */
    enum matcher_mode mode;       /* Determines which label names are valid. */
    struct memory_policy *memory; /* Limits the silences from clients. May be NULL. */
};
struct silence_store;
/* Creates an empty store with a copy of the options. */
struct silence_store *silence_store_new(const struct silence_options *options);
/* Frees the store, which may be NULL. Its silencer must have been freed. */
void silence_store_free(struct silence_store *store);
struct silence_stats *silence_store_stats(struct silence_store *store);

/* Sets the time intervals for recurring silences. The map from names to struct
 * named_interval_config is borrowed until the next call. It may be NULL, and no recurring silence
 * then mutes. */
void silence_store_set_intervals(struct silence_store *store, const struct map *intervals);

/* Sets a callback for each unexpired silence that is added, changed or removed, and for each that
 * silence_store_advance() finds to have started or ended. It must not use the store. */
typedef void silence_changed_fn(void *arg, const struct silence *silence);
void silence_store_on_change(struct silence_store *store, silence_changed_fn *changed, void *arg);

/* Updates the gauges that depend on the time. */
void silence_store_collect(struct silence_store *store, struct wire_time now);

/* ---- Commands ---- */

/* A client's request to create or update a silence. All data is borrowed. */
struct silence_spec {
    struct str id; /* Empty for a new silence. */

    /* If not empty, the ID that a created silence gets, of SILENCE_ID_TEXT bytes. If that silence
     * exists, the request is a repetition, and updates it instead of creating another. */
    struct str new_id;

    /* If not 0, the updated_at of the silence `id` as the client knows it. The request fails if
     * that silence has expired, or has been changed to anything but what the request asks for. */
    wall_ms seen_updated_at;

    /* The regular expressions need not be compiled, so `re` may be NULL. */
    const struct matchers *sets;
    size_t sets_count;
    struct wire_time starts_at, ends_at; /* WIRE_TIME_ZERO if not specified. */
    struct str created_by, comment;
    struct labels annotations;
    bool compiled; /* Set by silence_spec_compile(). */

    /* Set by ack_encode(), so that alerts can still be acknowledged when silences have reached
     * their limits. An acknowledgement may exceed silences_max. If its comment is short, it also
     * has a higher memory threshold than a silence. */
    bool uses_reserve;
};

/* Validates and compiles the matchers, whose `re` must be NULL. This is the expensive part of
 * silence_store_set(), and may be done beforehand on any thread.
 *
 * Invalid matchers cause the same errors as in silence_store_set(). If `memory` is not NULL and has
 * no room for the compilation, the error is ERR_LIMIT. The caller must call silence_spec_deinit()
 * after both success and failure. */
MUST_CHECK bool silence_spec_compile(struct silence_spec *spec, enum matcher_mode mode,
                                     struct memory_policy *memory, struct err *err);

/* Releases the patterns that silence_spec_compile() has compiled. */
void silence_spec_deinit(struct silence_spec *spec);

/* A planned change. It takes effect only in silence_store_apply(). It is also used for the
 * journal, for gossip and for --log.silences. */
struct silence_change {
    enum { SILENCE_CREATED, SILENCE_UPDATED, SILENCE_EXPIRED_NOW } kind;
    const struct silence *silence; /* Retained until silence_changes_deinit(). */
    struct wire_time expires_at;
};
struct silence_changes {
    /* A replacement first expires one silence and then creates another. */
    struct silence_change v[2];
    size_t n;
};

/* Releases the changes, and discards them if they were not applied. */
void silence_changes_deinit(struct silence_changes *changes);

/* Appends the length-prefixed record, as the journal and gossip use it. */
void silence_record_append(struct buf *out, const struct silence *silence);

/* Plans the creation, in-place update or replacement of a silence. On success, id_out holds the
 * resulting ID, which rng generates for a new silence. Fails with ERR_NOT_FOUND for an unknown ID,
 * ERR_INVALID for an invalid silence, ERR_CONFLICT (see new_id and seen_updated_at), or ERR_LIMIT.
 * Even then, it may strip expired silences. */
MUST_CHECK bool silence_store_set(struct silence_store *store, struct wire_time now,
                                  const struct silence_spec *spec, struct rng *rng,
                                  char id_out[SILENCE_ID_TEXT], struct silence_changes *changes,
                                  struct err *err);

/* Plans the expiry of a silence. An expired silence succeeds without changes, and an unknown one
 * fails with ERR_NOT_FOUND. */
MUST_CHECK bool silence_store_expire(struct silence_store *store, struct wire_time now,
                                     struct str id, struct silence_changes *changes,
                                     struct err *err);

/* Applies planned changes, except those that a newer record from a peer has superseded. The caller
 * must apply or discard a change before it plans another. A plan is checked against the store, so
 * two of them could together exceed a limit. */
void silence_store_apply(struct silence_store *store, struct silence_changes *changes);

/* Reports that the wall clock was set back to `now`. Silences that had expired by the earlier time
 * and have not by this one mute alerts again. */
void silence_store_clock_set_back(struct silence_store *store, struct wire_time now);

/* Removes silences that are past their retention. It examines at most count_max from *cursor and
 * returns true if more remain. */
bool silence_store_gc(struct silence_store *store, struct wire_time now, size_t *cursor,
                      size_t count_max);

/* Returns the replicated state for the gossip key "sil". */
struct replicated_state silence_store_replica(struct silence_store *store);

/* Marks all silences as possibly corrupt. Each is replaced by the first differing copy with the
 * same update time that is loaded or merged. */
void silence_store_mark_unverified(struct silence_store *store);

/* Loads records from a snapshot or the journal, including expired ones. If it fails with
 * ERR_CORRUPT, nothing was loaded. Silences that do not compile are stored, match nothing, and are
 * reported to `bad`, which may be NULL. */
MUST_CHECK bool silence_store_load(struct silence_store *store, struct str bytes,
                                   void (*bad)(void *arg, struct str id, const struct err *why),
                                   void *arg, struct err *err);

/* ---- Queries ---- */

/* Returns a borrowed silence, or NULL if it is unknown or does not compile. */
const struct silence *silence_store_get(const struct silence_store *store, struct str id);

/* Returns the number of silences, including expired ones. */
size_t silence_store_count(const struct silence_store *store);
/* Returns a number that grows with every change of the store. */
uint64_t silence_store_version(const struct silence_store *store);

/* Brings the store's totals up to `now`, for a slice of the silences that have started or ended.
 * Returns true if more remain. The functions that use the totals call it too, so until then their
 * results count the remaining silences in their earlier state. */
bool silence_store_advance(struct silence_store *store, struct wire_time now);

/* Returns the next time after now at which a silence may start or stop muting, or a time in the
 * year 9999 if there is none. It returns now while silence_store_advance() has more to do. */
struct wire_time silence_store_next_transition(struct silence_store *store, struct wire_time now);

/* The number of unexpired silences, and a hash of their versions that is independent of order. */
struct silence_digest {
    size_t count;
    uint64_t hash;
};
struct silence_digest silence_store_digest(struct silence_store *store, struct wire_time now);

/* An immutable set of all silences, for other threads. A zeroed view is empty. */
struct silence_view {
    size_t count;
    size_t pinned_bytes; /* The memory of the silences, which the view keeps alive. */
    struct view_page **pages;
    size_t pages_count, pages_capacity;
};

/* Returns a view, which the caller may release on any thread. The latter accepts NULL. */
struct silence_view *silence_store_view(struct silence_store *store);
void silence_view_release(struct silence_view *view);

/* Like silence_store_view(), but with everything that the snapshot file needs, including tombstones
 * and silences that do not compile. */
struct silence_view *silence_store_snapshot(const struct silence_store *store);

/* Appends length-prefixed records. It continues from *cursor, which starts at 0, until out has
 * grown by bytes_max, and returns true if more remain. */
bool silence_view_encode(const struct silence_view *view, size_t *cursor, size_t bytes_max,
                         struct buf *out);

/* Returns the next silence, which is borrowed from the view, or NULL at the end. Start with *cursor
 * at 0. The order is arbitrary; see silence_list_sort(). */
const struct silence *silence_view_next(const struct silence_view *view, size_t *cursor);

/* Returns true if the silence contains each filter with the same name, operator and value, as GET
 * /silences requires. It may be called on any thread. */
bool silence_has_matchers(const struct silence *silence, const struct matchers *filters);

/* Sorts active silences by end, then pending ones by start, then expired ones by descending end. It
 * may be called on any thread. */
void silence_list_sort(const struct silence **v, size_t n, struct wire_time now);

/* ---- Muting of alerts ---- */

struct silencer;
/* Creates the only silencer of a store. Both stores must outlive it. */
struct silencer *silencer_new(struct silence_store *silences, struct alert_store *alerts);
void silencer_free(struct silencer *silencer);

/* Returns true if silencer_step() has work to do. */
bool silencer_pending(const struct silencer *silencer);

/* Matches new silences against about slots_max alerts, or fewer if their matchers are expensive.
 * Returns true if work remains. */
bool silencer_step(struct silencer *silencer, size_t slots_max);

/* silencer_query() returns the number of active silences that mute the alert, and writes up to
 * ids_max of their IDs in sorted order. The IDs are valid until the store changes. If more than
 * SILENCER_IDS_MAX match or memory is short, it reports a subset. ids may be NULL if ids_max is 0.
 *
 * A call does one slice of matching. If that is not enough, it returns SILENCER_UNFINISHED, and the
 * next call for the alert continues. */
#define SILENCER_UNFINISHED SIZE_MAX
#define SILENCER_IDS_MAX    256
size_t silencer_query(struct silencer *silencer, struct wire_time now, struct alert_slot *slot,
                      struct str *ids, size_t ids_max);

/* Returns true if silencer_query() could spend more than about a millisecond on matching.
 * It runs no regular expression. */
bool silencer_query_is_costly(struct silencer *silencer, const struct alert_slot *slot);

/* Returns true if an active silence matches the labels of an alert that is not stored. It
 * returns false if the matching takes more than one slice. */
bool silencer_predict(struct silencer *silencer, struct wire_time now, struct labels labels);

/* Returns true if the silences that exist `now` mute the alert at a later time. Lowers *change to
 * the first time after that at which one of them begins or ends. It omits costly matching. */
bool silencer_foresee(struct silencer *silencer, struct wire_time now, struct alert_slot *slot,
                      struct wire_time at, wall_ms *change);

/* Like silencer_query(), but runs no matcher and reports only the silences that are known to
 * match. */
size_t silencer_query_cached(const struct silencer *silencer, struct wire_time now,
                             struct alert_slot *slot, struct str *ids, size_t ids_max);

/* Returns true if an earlier query has found the silences of the alert. The next one is then cheap,
 * unless silencer_pending() is true. */
bool silencer_has_cached(const struct alert_slot *slot);

/* Returns the total cost of all matching so far, in the steps of model/matcher_effort.h. */
uint64_t silencer_steps(const struct silencer *silencer);

/* Returns an upper bound on the cached pairs of an alert and a silence that matches it. */
size_t silencer_matches_max(const struct silencer *silencer);

/* Calls silence_store_get() on the silencer's store. */
const struct silence *silencer_get(const struct silencer *silencer, struct str id);

#endif
