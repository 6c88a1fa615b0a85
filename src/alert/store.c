/* The alert store. Slots are allocated in chunks that never move. A slot's index is its position in
 * them and is reused after the slot is freed.
 *
 *             put, merge                    gc                      last reference
 *    (none) ------------->  listed  ------------------>  unlisted ------------------>  (none)
 *                             ^  |  gc, no reference          |
 *                             |  +----------------------------|----------------------> (none)
 *                             +-------------------------------+  put, merge: same slot
 *
 * The code maintains these invariants:
 *
 * - S1: A listed slot is in the fingerprint index and the label index, and is included in `count`.
 * - S2: An unlisted slot has refs > 0 and is only in the fingerprint index.
 * - S3: An unconfirmed slot is listed.
 *
 * The hot path is the unchanged re-send, which costs a fingerprint, one lookup, a comparison of the
 * annotations and two assignments. */
#include "alert/store.h"

#include "alert/builtin.h"
#include "alert/fp_index_int.h"
#include "alert/label_index_int.h"
#include "alert/limit_int.h"
#include "alert/resolved_notified_int.h"
#include "alert/schema_int.h"
#include "alert/sources_int.h"
#include "base/map.h"
#include "base/mem.h"

#include <stdlib.h>

enum { CHUNK_BITS = 10, CHUNK_SLOTS = 1 << CHUNK_BITS };

/* The time around the end of a suspension in which requests that were queued in sockets are read.
 */
enum { BACKLOG_MS = 2000 };

/* A tombstone records that an alert's end was moved earlier. Until the original end, older records
 * that show it as firing may still arrive from a peer that was down, or in replayed packets. The
 * tombstone outlives garbage collection, so that they do not revive the alert. */
enum { TOMBSTONES_MAX = 100000 };
struct tombstone {
    struct wire_time at, until;
};

/* The peak cost of a tombstone and of a marker of a resolved notification, with their tables. */
static const size_t TOMBSTONE_BYTES = 112, MARKER_BYTES = 64;

struct end_hook {
    void (*end)(void *arg, struct alert_slot *s);
    void *arg;
};
struct alert_store {
    struct alert_slot **chunks;
    size_t chunks_count, chunks_capacity;
    uint32_t used;  /* The number of slots ever allocated. Every index is below it. */
    uint32_t *free; /* Indexes that can be reused. */
    size_t free_count, free_capacity;
    struct fp_index by_fp;
    size_t count; /* The number of listed slots. */
    size_t unconfirmed_count;
    struct wire_time alive; /* The last time at which the previous process is known to have run. */
    wall_ms restored_at;    /* The time of the first alert_store_restored() call. */
    uint64_t version, stamp;
    struct alert_schema_table schemas;
    struct label_index labels;
    struct limit limit;
    struct alert_budget *budget;
    struct notified_set notified;
    struct map64 tombstones; /* Tombstones by fingerprint. */
    struct alert_source_updates source_updates;

    /* The end of the last suspension. Earlier direct reports do not override peers. */
    wall_ms resumed_at;
    bool names_in_metrics;
    struct end_hook hooks[ALERT_CACHE_OWNERS];
    struct alert_stats stats;
};

#define BUDGET_METRICS                                                                             \
    METRIC(COUNTER, struct alert_stats, over_budget, "tocsin_alerts_rejected_total",               \
           "New alerts from clients, rules, peers or the disk that did not fit into the memory "   \
           "budget for alerts."),                                                                  \
        METRIC(COUNTER, struct alert_stats, updates_truncated,                                     \
               "tocsin_alert_updates_truncated_total",                                             \
               "Alert updates that were applied without their annotations, because those did not " \
               "fit "                                                                              \
               "into the memory budget."),                                                         \
        METRIC(GAUGE, struct alert_stats, budget_bytes, "tocsin_alerts_memory_budget_bytes",       \
               "Memory budget for alerts, their groups and the notification log."),                \
        METRIC(                                                                                    \
            GAUGE, struct alert_stats, used_bytes, "tocsin_alerts_memory_used_bytes",              \
            "Estimated peak memory of the stored alerts, their groups and the notification log.")

const struct metric_desc alert_metrics[] = {
    BUDGET_METRICS,
    METRIC(GAUGE, struct alert_stats, limit, "alertmanager_alerts_per_alert_limit",
           "Value of --alerts.per-alertname-limit; 0 means unlimited."),
    METRIC(COUNTER, struct alert_stats, limited, "alertmanager_alerts_limited_total",
           "Alerts discarded because their alertname had reached --alerts.per-alertname-limit."),
};
const size_t alert_metrics_count = ARRAY_LEN(alert_metrics);
const struct metric_desc alert_metrics_named[] = {
    BUDGET_METRICS,
    METRIC(GAUGE, struct alert_stats, limit, "alertmanager_alerts_per_alert_limit",
           "Value of --alerts.per-alertname-limit; 0 means unlimited."),
    METRIC_VEC(COUNTER, struct alert_stats, limited_named, "alertmanager_alerts_limited_total",
               "Alerts discarded because their alertname had reached --alerts.per-alertname-limit.",
               "alertname"),
};
const size_t alert_metrics_named_count = ARRAY_LEN(alert_metrics_named);

/* ---- Slots ---- */

static struct alert_slot *slot_at(const struct alert_store *st, uint32_t index)
{
    ASSERT(index < st->used);
    return &st->chunks[index >> CHUNK_BITS][index & (CHUNK_SLOTS - 1)];
}

struct alert_slot *alert_store_get(const struct alert_store *st, fingerprint fp)
{
    uint32_t index;
    for (size_t at = FP_INDEX_START; fp_index_next(&st->by_fp, fp, &at, &index);)
        if (slot_at(st, index)->fp == fp)
            return slot_at(st, index);
    return NULL;
}

static struct alert_slot *slot_new(struct alert_store *st, fingerprint fp)
{
    uint32_t index = st->free_count ? st->free[--st->free_count] : st->used++;
    ASSERT(index < ALERT_SLOTS_MAX); /* admit() enforces the limit. */
    if (index >> CHUNK_BITS == st->chunks_count) {
        MEM_RESERVE(st->chunks, st->chunks_capacity, st->chunks_count + 1);
        st->chunks[st->chunks_count++] = mem_alloc_array(CHUNK_SLOTS, sizeof(struct alert_slot));
    }

    struct alert_slot *s = slot_at(st, index);
    ASSERT(!s->value); /* The slot must be free. */
    *s = (struct alert_slot){ .fp = fp, .index = index };
    fp_index_add(&st->by_fp, fp, index);
    return s;
}

/* Frees a slot that is neither listed nor referenced. */
static void slot_free(struct alert_store *st, struct alert_slot *s)
{
    ASSERT(!s->listed);
    ASSERT(s->refs == 0);
    ASSERT(!s->unconfirmed && !s->sources); /* S2, S3 */
    for (size_t i = 0; i < ALERT_CACHE_OWNERS; i++)
        if (s->cache[i] && st->hooks[i].end)
            st->hooks[i].end(st->hooks[i].arg, s);

    fp_index_remove(&st->by_fp, s->fp, s->index);
    alert_budget_release(st->budget, &s->charge);
    alert_release(s->value);
    MEM_RESERVE(st->free, st->free_capacity, st->free_count + 1);
    st->free[st->free_count++] = s->index;
    *s = (struct alert_slot){ 0 };
}

void alert_slot_retain(struct alert_slot *s)
{
    ASSERT(s->listed || s->refs > 0); /* The slot must be alive (S2). */
    s->refs++;
    ASSERT(s->refs != 0);
}

void alert_slot_release(struct alert_store *st, struct alert_slot *s)
{
    ASSERT(s->refs > 0);
    s->refs--;
    if (s->refs == 0 && !s->listed)
        slot_free(st, s);
}

static struct str slot_name(const struct alert_slot *s)
{
    return alert_label_value(s->value, STR("alertname"));
}

static void slot_list(struct alert_store *st, struct alert_slot *s)
{
    ASSERT(!s->listed);
    s->listed = true;
    st->count++;
    ASSERT(st->count <= st->used - st->free_count); /* S1 */
    alert_label_index_add(&st->labels, s->value, s->index);
}

static bool slot_has_label(void *arg, uint32_t index, uint32_t hash)
{
    const struct alert_slot *s = slot_at(arg, index);
    return s->listed && alert_label_index_has(s->value, hash);
}

static void slot_set_unconfirmed(struct alert_store *st, struct alert_slot *s, bool unconfirmed)
{
    if (s->unconfirmed == unconfirmed)
        return;
    ASSERT(s->listed); /* S3 */
    s->unconfirmed = unconfirmed;
    st->unconfirmed_count = unconfirmed ? st->unconfirmed_count + 1 : st->unconfirmed_count - 1;
    ASSERT(st->unconfirmed_count <= st->count);
}

static void slot_unlist(struct alert_store *st, struct alert_slot *s)
{
    ASSERT(s->listed && st->count > 0); /* S1 */
    slot_set_unconfirmed(st, s, false);
    mem_free(s->sources);
    s->sources = NULL;
    s->listed = s->withheld = false;
    st->count--;

    alert_label_index_remove(&st->labels, s->value, s->index, slot_has_label, st);
    alert_limit_forget(&st->limit, slot_name(s), s->fp);
    if (s->refs == 0)
        slot_free(st, s);
}

static bool slot_resolved(const struct alert_slot *s, struct wire_time now)
{
    return wire_time_cmp(s->ends_at, now) <= 0 && !wire_time_is_zero(s->ends_at);
}

/* Returns true if the mark applies, which it does not to an alert that a sender has resolved. */
static bool slot_withheld(const struct alert_slot *s)
{
    return s->withheld && wire_time_cmp(s->ends_at, s->updated_at) > 0;
}

enum alert_state alert_slot_state(const struct alert_slot *s, struct wire_time now)
{
    if (!slot_resolved(s, now))
        return ALERT_FIRING;
    return s->unconfirmed || slot_withheld(s) ? ALERT_UNCONFIRMED : ALERT_RESOLVED;
}

static void slot_set_times(struct alert_slot *s, const struct alert_spec *spec)
{
    s->ends_at = spec->ends_at;
    s->updated_at = spec->updated_at;
    s->timeout = spec->timeout;
}

static void slot_set_value(struct alert_store *st, struct alert_slot *s,
                           const struct alert_spec *spec)
{
    const struct alert *before = s->value;
    s->value = alert_new(&st->schemas, spec);
    ASSERT(s->value->fp == s->fp);
    slot_set_times(s, spec);
    alert_release(before);
}

/* ---- Lifecycle ---- */

struct alert_store *alert_store_new(const struct alert_store_options *options)
{
    struct alert_store *st = MEM_NEW(struct alert_store);
    st->limit.max =
        options->per_alertname_limit > 0 ? size_from_i64(options->per_alertname_limit) : 0;
    st->names_in_metrics = options->names_in_metrics;
    metric_stats_init(alert_metrics_named, alert_metrics_named_count, &st->stats);
    gauge_set(&st->stats.limit, (double)st->limit.max);
    st->budget = alert_budget_new(options->bytes_max);
    gauge_set(&st->stats.budget_bytes, (double)options->bytes_max);
    return st;
}

/* Adds a tombstone if the update moves the alert's end earlier, unless the table is full. */
static void add_tombstone(struct alert_store *st, const struct alert_slot *s,
                          struct wire_time ends_at, struct wire_time updated_at)
{
    if (LIKELY(wire_time_cmp(ends_at, s->ends_at) >= 0))
        return;
    struct tombstone *c = map64_get(&st->tombstones, s->fp);
    if (!c && st->tombstones.count >= TOMBSTONES_MAX)
        return;
    if (!c)
        map64_put(&st->tombstones, s->fp, c = MEM_NEW(struct tombstone));

    ASSERT(st->tombstones.count <= TOMBSTONES_MAX);
    c->at = updated_at;
    if (wire_time_cmp(s->ends_at, c->until) > 0)
        c->until = s->ends_at;
}

/* Returns true if a tombstone supersedes a record with this update time. */
static bool has_tombstone(const struct alert_store *st, struct wire_time now, fingerprint fp,
                          struct wire_time updated_at)
{
    const struct tombstone *c = map64_get(&st->tombstones, fp);
    return c && wire_time_cmp(now, c->until) < 0 && wire_time_cmp(updated_at, c->at) < 0;
}

/* Removes the expired tombstones, or all of them if now is NULL. */
static void expire_tombstones(struct alert_store *st, const struct wire_time *now)
{
    struct map64 kept = { 0 };
    struct tombstone *c;
    for (size_t cursor = 0; (c = map64_next(&st->tombstones, &cursor)) != NULL;) {
        if (now && wire_time_cmp(*now, c->until) < 0)
            map64_put(&kept, map64_key_at(&st->tombstones, cursor), c);
        else
            mem_free(c);
    }
    map64_deinit(&st->tombstones);
    st->tombstones = kept;
}

void alert_store_free(struct alert_store *st)
{
    if (!st)
        return;
    for (uint32_t i = 0; i < st->used; i++)
        if (slot_at(st, i)->listed)
            slot_unlist(st, slot_at(st, i));
    ASSERT(st->free_count == st->used); /* This fails if a reference was not released. */
    ASSERT(st->count == 0 && st->unconfirmed_count == 0); /* S1, S3 */

    for (size_t i = 0; i < st->chunks_count; i++)
        mem_free(st->chunks[i]);
    mem_free(st->chunks);
    mem_free(st->free);
    fp_index_deinit(&st->by_fp);
    alert_label_index_deinit(&st->labels);
    alert_schema_table_deinit(&st->schemas);
    alert_limit_deinit(&st->limit);
    alert_budget_free(st->budget);
    notified_set_deinit(&st->notified);
    expire_tombstones(st, NULL);
    mem_free(st->source_updates.v);
    metric_stats_deinit(alert_metrics_named, alert_metrics_named_count, &st->stats);
    mem_free(st);
}

struct alert_stats *alert_store_stats(struct alert_store *st)
{
    return &st->stats;
}

const struct alert_budget *alert_store_budget(const struct alert_store *st)
{
    return st->budget;
}

void alert_store_set_overhead(struct alert_store *st, size_t bytes)
{
    size_t markers = st->notified.young.count + st->notified.old.count;
    alert_budget_set_overhead(st->budget, bytes + st->tombstones.count * TOMBSTONE_BYTES +
                                              markers * MARKER_BYTES);
    gauge_set(&st->stats.used_bytes, (double)alert_budget_used_bytes(st->budget));
}

uint64_t alert_store_stamp(struct alert_store *st)
{
    return ++st->stamp;
}

void alert_store_on_end(struct alert_store *st, enum alert_cache_owner which,
                        void (*end)(void *arg, struct alert_slot *s), void *arg)
{
    ASSERT(which < ALERT_CACHE_OWNERS);
    st->hooks[which] = (struct end_hook){ end, arg };
}

/* ---- Changes ---- */

/* Returns true if the limits allow a new alert, and otherwise counts the rejection. */
static bool admit(struct alert_store *st, struct wire_time now, const struct alert_spec *spec,
                  fingerprint fp)
{
    struct str alertname = labels_get(spec->labels, STR("alertname"));
    bool room = st->used - st->free_count < ALERT_SLOTS_MAX &&
                (alert_limit_admit(&st->limit, now, alertname, fp, spec->ends_at, st) ||
                 builtin_alert_matches(spec));
    if (!room)
        counter_add(&st->stats.limited, 1);
    if (!room && st->names_in_metrics)
        counter_add(metric_vec_counter(st->stats.limited_named, &alertname), 1);
    return room;
}

/* Gives an existing slot the content of spec. If the budget has no room for that, the slot gets the
 * times of spec and keeps its annotations and generator URL. */
static void slot_update_value(struct alert_store *st, struct alert_slot *s,
                              const struct alert_spec *spec)
{
    if (alert_budget_charge(st->budget, spec, &s->charge)) {
        slot_set_value(st, s, spec);
        return;
    }

    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct alert_spec truncated = *spec;
    truncated.annotations = alert_annotations(s->value, &arena);
    truncated.generator_url = s->value->schema->generator_url;
    slot_set_value(st, s, &truncated);
    arena_deinit(&arena);
    counter_add(&st->stats.updates_truncated, 1);
}

/* Stores an alert that is not listed. s is its slot if that is still referenced, or NULL. */
static enum alert_change put_new(struct alert_store *st, struct wire_time now,
                                 const struct alert_spec *spec, fingerprint fp,
                                 struct alert_slot *s, struct alert_slot **out)
{
    struct alert_charge charge = { 0 };
    *out = NULL;
    if (!s && !alert_budget_charge(st->budget, spec, &charge)) {
        counter_add(&st->stats.over_budget, 1);
        return ALERT_OVER_BUDGET;
    }
    if (!admit(st, now, spec, fp)) {
        alert_budget_release(st->budget, &charge);
        return ALERT_REJECTED;
    }

    ASSERT(!s || s->refs > 0); /* S2 */
    if (s) {
        slot_update_value(st, s, spec);
    } else {
        s = slot_new(st, fp);
        s->charge = charge;
        slot_set_value(st, s, spec);
    }
    slot_list(st, s);
    ASSERT(!s->unconfirmed && !s->sources); /* A reused slot keeps no earlier state. */
    st->version++;
    *out = s;
    return ALERT_NEW;
}

static bool same_annotations(const struct alert *a, struct labels ls)
{
    if (a->schema->annotations_count != ls.n)
        return false;
    struct label ours;
    struct alert_walk w = alert_walk_annotations(a);
    for (size_t i = 0; alert_walk_next(&w, &ours); i++)
        if (!str_eq(ours.name, ls.v[i].name) || !str_eq(ours.value, ls.v[i].value))
            return false;
    return true;
}

/* Returns true if spec differs at most in ends_at and updated_at, so that the stored value can be
 * kept. */
static bool same_value(const struct alert_slot *s, const struct alert_spec *spec)
{
    const struct alert *v = s->value;
    return s->timeout == spec->timeout && wire_time_cmp(v->starts_at, spec->starts_at) == 0 &&
           v->starts_offset_s == spec->starts_offset_s && v->ends_offset_s == spec->ends_offset_s &&
           str_eq(v->schema->generator_url, spec->generator_url) &&
           same_annotations(v, spec->annotations);
}

/* Finishes an update of a listed slot. Returns ALERT_CHANGED if the alert switched between firing
 * and resolved, and `change` otherwise. */
static enum alert_change slot_changed(struct alert_store *st, struct wire_time now,
                                      struct alert_slot *s, bool was_resolved,
                                      enum alert_change change)
{
    ASSERT(s->listed); /* S2 */
    slot_set_unconfirmed(st, s, false);
    st->version++;
    if (st->limit.max)
        alert_limit_moved(&st->limit, slot_name(s), s->ends_at);
    return was_resolved != slot_resolved(s, now) ? ALERT_CHANGED : change;
}

/* Overwrites a listed slot with spec. */
static enum alert_change put_known(struct alert_store *st, struct wire_time now,
                                   const struct alert_spec *spec, struct alert_slot *s)
{
    bool was_resolved = alert_slot_state(s, now) == ALERT_RESOLVED;
    add_tombstone(st, s, spec->ends_at, spec->updated_at);
    if (LIKELY(same_value(s, spec))) {
        slot_set_times(s, spec);
        return slot_changed(st, now, s, was_resolved, ALERT_RESENT);
    }
    slot_update_value(st, s, spec);
    return slot_changed(st, now, s, was_resolved, ALERT_CHANGED);
}

/* Returns the fields of the stored alert that alert_spec_merge() uses. */
static struct alert_spec stored_times(const struct alert_slot *s)
{
    const struct alert *v = s->value;
    return (struct alert_spec){
        .starts_at = v->starts_at,
        .ends_at = s->ends_at,
        .updated_at = s->updated_at,
        .starts_offset_s = v->starts_offset_s,
        .ends_offset_s = v->ends_offset_s,
        .timeout = s->timeout,
    };
}

/* ---- Sources ---- */

static bool spec_resolved(const struct alert_spec *spec, struct wire_time now)
{
    return wire_time_cmp(spec->ends_at, now) <= 0;
}

static void queue_source_update(struct alert_store *st, struct alert_source_update update)
{
    struct alert_source_updates *updates = &st->source_updates;
    MEM_RESERVE(updates->v, updates->capacity, updates->n + 1);
    updates->v[updates->n++] = update;
}

/* Records the state of the sender's source and queues it for peers if necessary. An anonymous
 * resolution clears all sources. */
static void record_source(struct alert_store *st, struct wire_time now,
                          const struct alert_spec *spec, struct alert_slot *s)
{
    ASSERT(s->listed); /* Unlisted slots have no sources (S2). */
    wall_ms now_ms = wire_time_to_ms(now);
    bool resolved = spec_resolved(spec, now);
    if (spec->source == 0) {
        mem_free(resolved ? s->sources : NULL);
        s->sources = resolved ? NULL : s->sources;
        return;
    }

    const struct alert_source_report report = {
        spec->source, resolved ? now_ms : wire_time_to_ms(spec->ends_at) + 1, true
    };
    if (alert_sources_update(&s->sources, now_ms, &report))
        queue_source_update(st,
                            (struct alert_source_update){ s->fp, report.source, report.ends_at });
}

/* Handles a resolution while another source is still firing. The alert then lasts until that
 * source's end time. */
static enum alert_change keep_firing(struct alert_store *st, struct wire_time now,
                                     struct alert_slot *s, wall_ms until)
{
    ASSERT(until > wire_time_to_ms(now));
    s->ends_at = wire_time_from_ms(until);
    s->timeout = false;
    return slot_changed(st, now, s, false, ALERT_RESENT);
}

struct alert_source_updates *alert_store_source_updates(struct alert_store *st)
{
    return &st->source_updates;
}

bool alert_store_requeue_source(struct alert_store *st, struct wire_time now, uint64_t source,
                                enum alert_repeat which, uint32_t *cursor, size_t max)
{
    const struct alert_slot *s;
    wall_ms now_ms = wire_time_to_ms(now);
    while (st->source_updates.n < max && (s = alert_store_next(st, cursor)) != NULL) {
        wall_ms until =
            which == ALERT_REPEAT_ALL ? alert_sources_end_of(s->sources, now_ms, source) : 0;
        if (until || alert_sources_kept_firing(s->sources, now_ms, source))
            queue_source_update(
                st, (struct alert_source_update){ s->fp, source, until ? until : now_ms });
    }
    return st->source_updates.n >= max;
}

void alert_store_mark_sources_stale(struct alert_store *st, struct wire_time now)
{
    st->resumed_at = wire_time_to_ms(now);
}

/* Returns true if the alert is still firing although all of its sources have resolved. A resolution
 * received before the alert started belongs to an earlier firing, and so may one from before a
 * suspension or from its backlog. These are ignored. */
static bool all_sources_resolved(const struct alert_store *st, const struct alert_slot *s,
                                 struct wire_time now)
{
    wall_ms began = wire_time_to_ms(s->value->starts_at), backlog_end = st->resumed_at + BACKLOG_MS;
    return alert_sources_all_resolved(s->sources, wire_time_to_ms(now),
                                      began > backlog_end ? began : backlog_end) &&
           alert_slot_state(s, now) == ALERT_FIRING;
}

bool alert_store_merge_source(struct alert_store *st, struct wire_time now,
                              const struct alert_source_update *update)
{
    struct alert_slot *s = alert_store_get(st, update->fp);
    wall_ms now_ms = wire_time_to_ms(now);
    if (!s || !s->listed || update->source == 0)
        return false;
    (void)alert_sources_update(
        &s->sources, now_ms,
        &(struct alert_source_report){ update->source, update->ends_at, false });
    return update->ends_at <= now_ms && all_sources_resolved(st, s, now);
}

struct alert_slot *alert_store_remove_source(struct alert_store *st, struct wire_time now,
                                             uint64_t source, uint32_t *cursor)
{
    struct alert_slot *s;
    wall_ms now_ms = wire_time_to_ms(now);
    while ((s = alert_store_next(st, cursor)) != NULL)
        if (alert_sources_remove(s->sources, now_ms, source) && all_sources_resolved(st, s, now))
            return s;
    return NULL;
}

/* ---- From senders and peers ---- */

/* Returns true while requests that were queued during a suspension may still be arriving. */
static bool in_backlog(const struct alert_store *st, struct wire_time now)
{
    return llabs(wire_time_to_ms(now) - st->resumed_at) < BACKLOG_MS;
}

/* Returns true if t is after `since` and precedes the resumption, so that it cannot be the time at
 * which a queued request was read. */
static bool before_resume(const struct alert_store *st, struct wire_time since, struct wire_time t)
{
    return wire_time_cmp(t, since) > 0 && wire_time_to_ms(t) < st->resumed_at - BACKLOG_MS / 10;
}

/* Returns true for a resolution that was queued during a suspension. It may not be a real one,
 * because "firing until T" looks the same once T has passed. It was sent no later than T, so any
 * later update from a peer takes precedence. */
static bool is_backlog_resolution(const struct alert_store *st, struct wire_time now,
                                  const struct alert_spec *spec)
{
    return spec_resolved(spec, now) && in_backlog(st, now) &&
           wire_time_to_ms(spec->ends_at) < st->resumed_at;
}

/* Keeps the latest start time while the backlog is read in arbitrary order, so that the resolution
 * of an earlier firing can be recognized. */
static void keep_later_start(const struct alert_store *st, struct alert_spec *merged,
                             const struct alert_spec *report)
{
    if (!before_resume(st, merged->starts_at, report->starts_at) ||
        wire_time_cmp(report->starts_at, merged->ends_at) > 0)
        return;
    merged->starts_at = report->starts_at;
    merged->starts_offset_s = report->starts_offset_s;
}

/* Returns true if a resolution belongs to an earlier firing from the same Prometheus. Prometheus
 * has a queue for each replica, and a lagging one would otherwise resolve the new firing across the
 * cluster. */
static bool resolves_earlier_firing(const struct alert_slot *s, struct wire_time now,
                                    const struct alert_spec *spec, uint64_t source)
{
    return wire_time_cmp(spec->ends_at, s->value->starts_at) < 0 && spec_resolved(spec, now) &&
           !slot_resolved(s, now) && source &&
           source == alert_source_of_url(s->value->schema->generator_url);
}

/* Returns true if a pending update applies, which requires a firing or withheld alert. An unconfirmed alert
 * does not qualify, because peers may have notified its resolution. A withdrawn update only removes
 * its source. */
static bool pending_counts(struct alert_store *st, struct wire_time now,
                           const struct alert_spec *spec, struct alert_slot *s)
{
    if (!s || !s->listed || (slot_resolved(s, now) && (s->unconfirmed || !slot_withheld(s))))
        return false;
    if (spec->withdrawn && alert_sources_remove(s->sources, wire_time_to_ms(now), spec->source))
        queue_source_update(
            st, (struct alert_source_update){ s->fp, spec->source, wire_time_to_ms(now) });
    return !spec->withdrawn;
}

enum alert_change alert_store_put(struct alert_store *st, struct wire_time now,
                                  const struct alert_spec *spec, struct alert_slot **slot)
{
    ASSERT(!wire_time_is_zero(spec->ends_at));
    fingerprint fp = labels_fingerprint(spec->labels);
    struct alert_slot *s = alert_store_get(st, fp);
    struct alert_spec dated;
    *slot = NULL;

    if (UNLIKELY(spec->pending) && !pending_counts(st, now, spec, s))
        return ALERT_OLDER;

    if (UNLIKELY(is_backlog_resolution(st, now, spec))) {
        *slot = s;
        if (s && s->listed &&
            (before_resume(st, spec->ends_at, s->updated_at) ||
             before_resume(st, spec->ends_at, s->value->starts_at)))
            return ALERT_OLDER;
        dated = *spec;
        dated.updated_at = spec->ends_at;
        spec = &dated;
    }

    if (!s || !s->listed) {
        enum alert_change change = put_new(st, now, spec, fp, s, slot);
        if (*slot)
            record_source(st, now, spec, *slot);
        return change;
    }

    if (UNLIKELY(st->limit.max) && alert_slot_state(s, now) == ALERT_RESOLVED &&
        !spec_resolved(spec, now)) {
        /* The alert may have been replaced in the limit, so it must be admitted like a new one. */
        alert_limit_forget(&st->limit, slot_name(s), fp);
        if (!admit(st, now, spec, fp)) {
            *slot = NULL;
            return ALERT_REJECTED;
        }
    }

    *slot = s;
    if (UNLIKELY(resolves_earlier_firing(s, now, spec, spec->source)))
        return ALERT_OLDER;

    record_source(st, now, spec, s);
    wall_ms until =
        spec_resolved(spec, now)
            ? alert_sources_latest_end(s->sources, wire_time_to_ms(now), ALERT_SOURCES_ALL)
            : 0;
    if (until && alert_slot_state(s, now) != ALERT_RESOLVED)
        return keep_firing(st, now, s, until);

    struct alert_spec stored = stored_times(s), fresh = *spec;

    /* A direct update is always the newest, even if a peer's clock is ahead. */
    if (wire_time_cmp(fresh.updated_at, stored.updated_at) <= 0)
        fresh.updated_at = wire_time_add_ns(stored.updated_at, 1);
    struct alert_spec merged = alert_spec_merge(&stored, &fresh, now);
    if (UNLIKELY(in_backlog(st, now))) {
        keep_later_start(st, &merged, &stored);
        keep_later_start(st, &merged, &fresh);
    }
    return put_known(st, now, &merged, s);
}

/* Returns true if an update with these times wins over the slot. */
static bool is_newer(const struct alert_slot *s, struct wire_time ends_at,
                     struct wire_time updated_at)
{
    int order = wire_time_cmp(updated_at, s->updated_at);
    return order > 0 || (order == 0 && wire_time_cmp(ends_at, s->ends_at) > 0);
}

/* Returns true if a peer's resolution must be ignored because a source reports the alert as firing
 * directly to this node, which the peer does not know yet. If the resolution is accepted, all
 * sources are marked as resolved, because the peer would know of any other that is firing. */
static bool overridden_by_direct_source(const struct alert_store *st, struct alert_slot *s,
                                        struct wire_time now, struct wire_time ends_at)
{
    wall_ms now_ms = wire_time_to_ms(now);
    if (wire_time_cmp(ends_at, now) > 0)
        return false;
    if (alert_sources_latest_end(s->sources, now_ms, st->resumed_at))
        return true;
    alert_sources_resolve_all(s->sources, now_ms);
    return false;
}

enum alert_change alert_store_merge(struct alert_store *st, struct wire_time now,
                                    const struct alert_spec *spec, struct alert_slot **slot)
{
    fingerprint fp = labels_fingerprint(spec->labels);
    struct alert_slot *s = alert_store_get(st, fp);
    *slot = NULL;
    if (!s || !s->listed)
        return has_tombstone(st, now, fp, spec->updated_at) ? ALERT_OLDER
                                                            : put_new(st, now, spec, fp, s, slot);

    *slot = s;
    if (!is_newer(s, spec->ends_at, spec->updated_at) ||
        resolves_earlier_firing(s, now, spec, alert_source_of_url(spec->generator_url)) ||
        overridden_by_direct_source(st, s, now, spec->ends_at))
        return ALERT_OLDER;
    return put_known(st, now, spec, s);
}

enum alert_change alert_store_merge_times(struct alert_store *st, struct wire_time now,
                                          fingerprint fp, struct wire_time ends_at,
                                          struct wire_time updated_at, struct alert_slot **slot)
{
    struct alert_slot *s = alert_store_get(st, fp);
    *slot = NULL;
    if (!s || !s->listed)
        return ALERT_UNKNOWN;

    *slot = s;
    if (!is_newer(s, ends_at, updated_at) || overridden_by_direct_source(st, s, now, ends_at))
        return ALERT_OLDER;

    bool was_resolved = alert_slot_state(s, now) == ALERT_RESOLVED;
    add_tombstone(st, s, ends_at, updated_at);
    s->ends_at = ends_at;
    s->updated_at = updated_at;
    return slot_changed(st, now, s, was_resolved, ALERT_RESENT);
}

/* Returns true if the alert expired during the downtime, or has less time left than a long downtime
 * lasted. Its sender's next re-send may then come too late. */
static bool expired_by_downtime(const struct alert_slot *s, struct wire_time alive,
                                struct wire_time now)
{
    struct wire_time since = wire_time_cmp(s->updated_at, alive) > 0 ? s->updated_at : alive;
    int64_t gap_ms = wire_time_to_ms(now) - wire_time_to_ms(since);
    return wire_time_cmp(s->ends_at, alive) > 0 &&
           slot_resolved(s, wire_time_add_ms(now, gap_ms < ALERT_LONG_GAP_MS ? 0 : gap_ms));
}

size_t alert_store_restored(struct alert_store *st, struct wire_time alive, struct wire_time now)
{
    struct alert_slot *s;

    /* If alerts are still unconfirmed from earlier downtime, keep that earlier time. */
    if (st->unconfirmed_count == 0)
        st->alive = alive;
    if (!st->restored_at)
        st->restored_at = wire_time_to_ms(now);

    for (uint32_t i = 0; (s = alert_store_next(st, &i)) != NULL;) {
        bool resolved_by_sender = wire_time_cmp(s->ends_at, s->updated_at) <= 0;
        if (!resolved_by_sender && expired_by_downtime(s, alive, now))
            slot_set_unconfirmed(st, s, true);
    }
    st->version++;
    return st->unconfirmed_count;
}

bool alert_store_predates_restart(const struct alert_store *st, const struct alert_slot *s)
{
    return wire_time_to_ms(s->updated_at) < st->restored_at;
}

struct wire_time alert_store_alive(const struct alert_store *st, struct wire_time now)
{
    return st->unconfirmed_count ? st->alive : now;
}

void alert_store_confirm_end(struct alert_store *st, struct alert_slot *s)
{
    slot_set_unconfirmed(st, s, false);
    s->withheld = false;
    st->version++;
}

size_t alert_store_resolve_unconfirmed(struct alert_store *st)
{
    size_t released = st->unconfirmed_count;
    struct alert_slot *s;
    for (uint32_t i = 0; st->unconfirmed_count && (s = alert_store_next(st, &i)) != NULL;)
        slot_set_unconfirmed(st, s, false);
    ASSERT(st->unconfirmed_count == 0); /* S3 */
    if (released)
        st->version++;
    return released;
}

void alert_store_withhold_resolutions(struct alert_store *st, struct wire_time now,
                                      const uint64_t *sources, size_t sources_count,
                                      uint64_t url_source)
{
    struct alert_slot *s;
    for (uint32_t i = 0; (s = alert_store_next(st, &i)) != NULL;) {
        if (s->withheld || alert_slot_state(s, now) == ALERT_RESOLVED)
            continue;
        for (size_t k = 0; k < sources_count && !s->withheld; k++)
            s->withheld = alert_sources_end_of(s->sources, wire_time_to_ms(now), sources[k]) != 0;
        if (!s->withheld)
            s->withheld = alert_source_of_url(s->value->schema->generator_url) == url_source;
    }
}

void alert_store_release_resolutions(struct alert_store *st)
{
    struct alert_slot *s;
    for (uint32_t i = 0; (s = alert_store_next(st, &i)) != NULL;)
        s->withheld = false;
    st->version++;
}

bool alert_store_gc(struct alert_store *st, enum alert_gc which, struct wire_time now,
                    uint32_t *cursor, size_t slots_max)
{
    alert_schema_table_sweep(&st->schemas, slots_max);
    for (size_t seen = 0; *cursor < st->used && seen < slots_max; seen++) {
        struct alert_slot *s = slot_at(st, (*cursor)++);
        if (!s->listed || s->unconfirmed || alert_slot_state(s, now) != ALERT_RESOLVED ||
            (which == ALERT_GC_UNUSED && s->refs > 0))
            continue;
        slot_unlist(st, s);
        st->version++;
    }

    if (*cursor < st->used || which == ALERT_GC_UNUSED)
        return *cursor < st->used;
    notified_set_age(&st->notified);
    expire_tombstones(st, &now);
    return false;
}

/* ---- Resolved notifications ---- */

void alert_store_mark_notified(struct alert_store *st, const struct alert_slot *s, uint64_t group)
{
    notified_set_add(&st->notified, notified_set_mark(s, group));
}

bool alert_store_was_notified(const struct alert_store *st, const struct alert_slot *s,
                              uint64_t group)
{
    return notified_set_has(&st->notified, notified_set_mark(s, group));
}

struct buf *alert_store_new_notified(struct alert_store *st)
{
    return &st->notified.unsaved;
}

void alert_store_write_notified(const struct alert_store *st, struct buf *out)
{
    notified_set_write(&st->notified, out);
}

void alert_store_restore_notified(struct alert_store *st, struct str marks)
{
    notified_set_read(&st->notified, marks);
}

/* ---- Queries ---- */

size_t alert_store_count(const struct alert_store *st)
{
    return st->count;
}

size_t alert_store_unconfirmed_count(const struct alert_store *st)
{
    return st->unconfirmed_count;
}

uint64_t alert_store_version(const struct alert_store *st)
{
    return st->version;
}

struct alert_slot *alert_store_next(const struct alert_store *st, uint32_t *cursor)
{
    while (*cursor < st->used) {
        struct alert_slot *s = slot_at(st, (*cursor)++);
        if (s->listed)
            return s;
    }
    return NULL;
}

struct alert_slot *alert_store_at(const struct alert_store *st, uint32_t index)
{
    return index < st->used && slot_at(st, index)->listed ? slot_at(st, index) : NULL;
}

uint32_t alert_store_slots(const struct alert_store *st)
{
    return st->used;
}

size_t alert_store_candidates(const struct alert_store *st, struct str name, struct str value,
                              const uint32_t **indexes)
{
    return alert_label_index_find(&st->labels, name, value, indexes);
}
