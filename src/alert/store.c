/* The alert store. Slots are allocated in chunks that never move. A slot's index is its position in
 * them and is reused after the slot is freed.
 *
 * The code maintains these invariants:
 *
 * - S1: A slot that has a value is in the fingerprint index and the label index.
 * - S2: Such a slot has at least one report. An alert has a tombstone only while it has no slot.
 *
 * The hot path is the unchanged re-send, which costs a fingerprint, one lookup, a comparison of the
 * annotations and the replacement of one report. */
#include "alert/store.h"

#include "alert/builtin.h"
#include "alert/fast_sender_int.h"
#include "alert/fp_index_int.h"
#include "alert/label_index_int.h"
#include "alert/limit_int.h"
#include "alert/resolved_notified_int.h"
#include "alert/schema_int.h"
#include "alert/slow_sender_int.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/minmax.h"

enum { CHUNK_BITS = 10, CHUNK_SLOTS = 1 << CHUNK_BITS };

/* This many consecutive slots share a due time. Alerts that arrive together are neighbours, and
 * usually become due together. */
enum { BLOCK_SLOTS = 16 };

/* A renewal is saved when the saved end is half a lifetime away, and any change after at most this
 * long. One that could wait less than DEFER_MS_MIN is saved at once. */
static const int64_t DEFER_MS_MAX = 240000, DEFER_MS_MIN = 2000;

/* The requests that queued up during a suspension are read within this time after it. */
static const int64_t BACKLOG_MS = 2000;

/* Tombstones take at most an eighth of the budget, and at most this many bytes. */
static const size_t TOMBSTONE_BYTES_MAX = 32 << 20;

/* The peak cost of a tombstone's table entry. */
static const size_t TOMBSTONE_BYTES = 64;

/* The last second of the year 9999 and the first of the year 0. */
static const int64_t SECONDS_MAX = 253402300799, SECONDS_MIN = -62167219200;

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
    wall_ms *block_due_at; /* The earliest due time in each block of slots. */
    size_t blocks_capacity;
    wall_ms next_scan_at; /* See alert_store_take_scan_time(). */
    uint64_t version, stamp, process_id;
    struct alert_schema_table schemas;
    struct label_index labels;
    struct limit limit;
    struct alert_budget *budget;
    struct notified_set notified;
    struct map64 tombstones; /* Maps fingerprints to struct alert_reports. */
    size_t tombstone_bytes, tombstone_bytes_max;

    /* The last gaps: the start of this process, a suspension, and the end of sharing with a
     * peer. */
    wall_ms started_at, suspended_at, resumed_at, sharing_ended_at;
    int64_t clock_lag_ms;

    bool names_in_metrics;
    struct end_hook hooks[ALERT_CACHE_OWNERS], digest_hook;
    struct alert_stats stats;
};

#define BUDGET_METRICS                                                                             \
    METRIC(COUNTER, struct alert_stats, over_budget, "tocsin_alerts_rejected_total",               \
           "New alerts from clients, rules, peers or the disk that did not fit into the memory "   \
           "limit."),                                                                              \
        METRIC(COUNTER, struct alert_stats, updates_truncated,                                     \
               "tocsin_alert_updates_truncated_total",                                             \
               "Alert updates that were applied without their annotations, because those did not " \
               "fit into the memory limit."),                                                      \
        METRIC(COUNTER, struct alert_stats, tombstones_dropped,                                    \
               "tocsin_alert_tombstones_dropped_total",                                            \
               "Resolved alerts that were forgotten early for lack of memory. A peer that missed " \
               "the resolution can make such an alert fire again until it expires."),              \
        METRIC(GAUGE, struct alert_stats, used_bytes, "tocsin_alerts_memory_used_bytes",           \
               "Size of the stored alerts if they shared no text, plus the room to notify them.")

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

/* ---- Tombstones ---- */

static size_t tombstone_cost(const struct alert_reports *set)
{
    return TOMBSTONE_BYTES + sizeof *set + set->n * sizeof *set->v +
           set->incident.routes_count * sizeof *set->incident.routes;
}

/* Removes the tombstone of an alert and returns it, or returns NULL. */
static struct alert_reports *tombstone_take(struct alert_store *store, fingerprint fp)
{
    struct alert_reports *set = map64_remove(&store->tombstones, fp);
    if (set)
        store->tombstone_bytes -= tombstone_cost(set);
    return set;
}

/* Takes over a set, and keeps it if it is still needed. */
static void tombstone_put(struct alert_store *store, struct wire_time now, fingerprint fp,
                          struct alert_reports *set)
{
    bool needed = set->n > 0 && set->keep_until > wire_time_to_ms(now);
    if (!needed || store->tombstone_bytes + tombstone_cost(set) > store->tombstone_bytes_max) {
        if (needed)
            counter_add(&store->stats.tombstones_dropped, 1);
        alert_reports_free(set);
        return;
    }

    store->tombstone_bytes += tombstone_cost(set);
    map64_put(&store->tombstones, fp, set);
}

/* Rebuilds the table from the tombstones that are still needed, and frees the others. */
static void expire_tombstones(struct alert_store *store, struct wire_time now)
{
    struct map64 all = store->tombstones;
    struct alert_reports *set;
    store->tombstones = (struct map64){ 0 };
    store->tombstone_bytes = 0;
    for (size_t cursor = 0; (set = map64_next(&all, &cursor)) != NULL;)
        tombstone_put(store, now, map64_key_at(&all, cursor), set);
    map64_deinit(&all);
}

struct alert_reports *alert_store_tombstone(const struct alert_store *store, fingerprint fp)
{
    return map64_get(&store->tombstones, fp);
}

struct alert_reports *alert_store_next_tombstone(const struct alert_store *store, size_t *cursor,
                                                 fingerprint *fp)
{
    struct alert_reports *set = map64_next(&store->tombstones, cursor);
    if (set)
        *fp = map64_key_at(&store->tombstones, *cursor);
    return set;
}

/* ---- Slots ---- */

static struct alert_slot *slot_at(const struct alert_store *store, uint32_t index)
{
    ASSERT(index < store->used);
    return &store->chunks[index >> CHUNK_BITS][index & (CHUNK_SLOTS - 1)];
}

struct alert_slot *alert_store_get(const struct alert_store *store, fingerprint fp)
{
    uint32_t index;
    for (size_t at = FP_INDEX_START; fp_index_next(&store->by_fp, fp, &at, &index);)
        if (slot_at(store, index)->fp == fp)
            return slot_at(store, index);
    return NULL;
}

void alert_store_prefetch(const struct alert_store *store, const fingerprint *fps, size_t count)
{
    for (size_t i = 0; i < count; i++)
        fp_index_prefetch(&store->by_fp, fps[i]);
    for (size_t i = 0; i < count; i++) {
        size_t cursor = FP_INDEX_START;
        uint32_t index;
        if (fp_index_next(&store->by_fp, fps[i], &cursor, &index))
            mem_prefetch(slot_at(store, index), sizeof(struct alert_slot));
    }
    for (size_t i = 0; i < count; i++) {
        const struct alert_slot *slot = alert_store_get(store, fps[i]);
        if (!slot)
            continue;
        mem_prefetch(slot->reports, sizeof *slot->reports + 2 * sizeof *slot->reports->v);
        mem_prefetch(slot->value, 4 * sizeof *slot->value);
        __builtin_prefetch(slot->cache[ALERT_CACHE_DISPATCH]);
    }
}

static struct alert_slot *slot_new(struct alert_store *store, fingerprint fp)
{
    uint32_t index = store->free_count ? store->free[--store->free_count] : store->used++;
    ASSERT(index < ALERT_SLOTS_MAX); /* admit() enforces the limit. */
    if (index >> CHUNK_BITS == store->chunks_count) {
        MEM_RESERVE(store->chunks, store->chunks_capacity, store->chunks_count + 1);
        store->chunks[store->chunks_count++] =
            mem_alloc_array(CHUNK_SLOTS, sizeof(struct alert_slot));

        const size_t blocks = store->chunks_count * CHUNK_SLOTS / BLOCK_SLOTS;
        MEM_RESERVE(store->block_due_at, store->blocks_capacity, blocks);
        for (size_t block = index / BLOCK_SLOTS; block < blocks; block++)
            store->block_due_at[block] = INT64_MAX;
    }

    struct alert_slot *slot = slot_at(store, index);
    ASSERT(!slot->value); /* The slot must be free. */
    *slot = (struct alert_slot){ .fp = fp, .index = index };
    fp_index_add(&store->by_fp, fp, index);
    return slot;
}

void alert_slot_retain(struct alert_slot *slot)
{
    slot->refs++;
    ASSERT(slot->value && slot->refs != 0);
}

void alert_slot_release(struct alert_slot *slot)
{
    ASSERT(slot->refs > 0);
    slot->refs--;
}

/* Returns the reports of a slot, which are constant only for other modules. */
static struct alert_reports *reports_of(const struct alert_slot *slot)
{
    return discard_const(slot->reports);
}

static struct str slot_name(const struct alert_slot *slot)
{
    return alert_label_value(slot->value, STR("alertname"));
}

static bool slot_has_label(void *arg, uint32_t index, uint32_t hash)
{
    const struct alert_slot *slot = slot_at(arg, index);
    return slot->reports && alert_label_index_has(slot->value, hash);
}

static void slot_free(struct alert_store *store, struct wire_time now, struct alert_slot *slot)
{
    ASSERT(slot->refs == 0);
    for (size_t i = 0; i < ALERT_CACHE_OWNERS; i++)
        if (slot->cache[i] && store->hooks[i].end)
            store->hooks[i].end(store->hooks[i].arg, slot);
    if (slot->digest_hash)
        store->digest_hook.end(store->digest_hook.arg, slot);
    tombstone_put(store, now, slot->fp, reports_of(slot));
    slot->reports = NULL;

    alert_label_index_remove(&store->labels, slot->value, slot->index, slot_has_label, store);
    alert_limit_forget(&store->limit, slot_name(slot), slot->fp);
    fp_index_remove(&store->by_fp, slot->fp, slot->index);
    alert_budget_release(store->budget, &slot->charge);
    alert_release(slot->value);
    MEM_RESERVE(store->free, store->free_capacity, store->free_count + 1);
    store->free[store->free_count++] = slot->index;
    *slot = (struct alert_slot){ 0 };
    store->version++;
}

enum alert_state alert_slot_state(const struct alert_slot *slot, struct wire_time now)
{
    if (wire_time_cmp(now, slot->ends_at) < 0)
        return ALERT_FIRING;
    const bool is_stale = slot->stale_until && wire_time_to_ms(now) < slot->stale_until;
    return is_stale ? ALERT_STALE : ALERT_RESOLVED;
}

/* Derives the status of a stored slot from its reports. */
static void slot_derive(struct alert_store *store, struct wire_time now, struct alert_slot *slot)
{
    const struct alert_status status = alert_reports_status(slot->reports, now);
    const struct alert_report *newest = alert_reports_newest(slot->reports);
    slot->ends_at = status.ends_at;
    slot->stale_until = status.stale_until;
    slot->updated_at = newest->updated_at;
    slot->timeout = newest->timeout;
    slot->began_at = slot->reports->incident.period.began_at;

    /* The end and its UTC offset can come from different reports. The year must have four
     * digits. */
    int64_t local_s = slot->ends_at.s + slot->value->ends_offset_s;
    if (UNLIKELY(local_s > SECONDS_MAX || local_s < SECONDS_MIN))
        slot->ends_at.s -= slot->value->ends_offset_s;

    store->version++;
    if (store->limit.max)
        alert_limit_moved(&store->limit, slot_name(slot), slot->ends_at);
}

/* Applies an event to the reports of a slot. The caller derives the status. */
static bool slot_apply(const struct alert_store *store, struct wire_time now,
                       struct alert_slot *slot, const struct alert_event *event)
{
    struct alert_reports *set = reports_of(slot);
    const bool changed = alert_reports_apply(&set, now, store->started_at, event);
    slot->reports = set;
    return changed;
}

/* ---- Lifecycle ---- */

struct alert_store *alert_store_new(const struct alert_store_options *options)
{
    struct alert_store *store = MEM_NEW(struct alert_store);
    store->limit.max =
        options->per_alertname_limit > 0 ? size_from_i64(options->per_alertname_limit) : 0;
    store->process_id = options->process_id;
    store->names_in_metrics = options->names_in_metrics;
    metric_stats_init(alert_metrics_named, alert_metrics_named_count, &store->stats);
    gauge_set(&store->stats.limit, (double)store->limit.max);
    store->budget = alert_budget_new(options->memory, options->bytes_max);
    store->tombstone_bytes_max = options->bytes_max && options->bytes_max / 8 < TOMBSTONE_BYTES_MAX
                                     ? options->bytes_max / 8
                                     : TOMBSTONE_BYTES_MAX;
    store->next_scan_at = INT64_MAX;
    return store;
}

void alert_store_free(struct alert_store *store)
{
    if (!store)
        return;

    /* Without room for tombstones, the calls below free all reports instead of keeping them. */
    store->tombstone_bytes_max = 0;
    for (uint32_t i = 0; i < store->used; i++)
        if (slot_at(store, i)->value)
            slot_free(store, WIRE_TIME_ZERO, slot_at(store, i));

    for (size_t i = 0; i < store->chunks_count; i++)
        mem_free(store->chunks[i]);
    mem_free(store->chunks);
    mem_free(store->block_due_at);
    mem_free(store->free);
    fp_index_deinit(&store->by_fp);
    alert_label_index_deinit(&store->labels);
    alert_schema_table_deinit(&store->schemas);
    alert_limit_deinit(&store->limit);
    alert_budget_free(store->budget);
    notified_set_deinit(&store->notified);
    expire_tombstones(store, WIRE_TIME_ZERO);
    metric_stats_deinit(alert_metrics_named, alert_metrics_named_count, &store->stats);
    mem_free(store);
}

struct alert_stats *alert_store_stats(struct alert_store *store)
{
    return &store->stats;
}

struct alert_budget *alert_store_budget(const struct alert_store *store)
{
    return store->budget;
}

void alert_store_reserve(struct alert_store *store, struct alert_reserve reserve)
{
    alert_budget_reserve(store->budget, reserve);
    gauge_set(&store->stats.used_bytes,
              (double)(alert_budget_used_bytes(store->budget) + store->tombstone_bytes));
}

uint64_t alert_store_stamp(struct alert_store *store)
{
    return ++store->stamp;
}

void alert_store_on_end(struct alert_store *store, enum alert_cache_owner which,
                        void (*end)(void *arg, struct alert_slot *slot), void *arg)
{
    ASSERT(which < ALERT_CACHE_OWNERS);
    store->hooks[which] = (struct end_hook){ end, arg };
}

void alert_store_on_digest_end(struct alert_store *store,
                               void (*end)(void *arg, struct alert_slot *slot), void *arg)
{
    store->digest_hook = (struct end_hook){ end, arg };
}

/* ---- Deferred work ---- */

void alert_store_set_due(struct alert_store *store, const struct alert_slot *slot, wall_ms at)
{
    wall_ms *due_at = &store->block_due_at[slot->index / BLOCK_SLOTS];
    *due_at = min_i64(*due_at, at);
}

void alert_store_set_all_due(struct alert_store *store)
{
    for (uint32_t index = 0; index < store->used; index += BLOCK_SLOTS)
        store->block_due_at[index / BLOCK_SLOTS] = 0;
}

struct alert_slot *alert_store_next_due(struct alert_store *store, wall_ms now, uint32_t *cursor)
{
    while (*cursor < store->used) {
        if (*cursor % BLOCK_SLOTS == 0) {
            wall_ms *due_at = &store->block_due_at[*cursor / BLOCK_SLOTS];
            if (*due_at > now) {
                store->next_scan_at = min_i64(store->next_scan_at, *due_at);
                *cursor += BLOCK_SLOTS;
                continue;
            }
            *due_at = INT64_MAX;
        }

        struct alert_slot *slot = slot_at(store, (*cursor)++);
        if (slot->value)
            return slot;
    }
    return NULL;
}

wall_ms alert_store_take_scan_time(struct alert_store *store)
{
    const wall_ms at = store->next_scan_at;
    store->next_scan_at = INT64_MAX;
    return at;
}

/* ---- Saving ---- */

static void save_by(struct alert_store *store, struct alert_slot *slot, wall_ms at)
{
    slot->save_at = slot->save_at ? min_i64(slot->save_at, at) : at;
    store->next_scan_at = min_i64(store->next_scan_at, slot->save_at);
    alert_store_set_due(store, slot, slot->save_at);
}

static void mark_unshared(struct alert_slot *slot, enum alert_unshared unshared)
{
    if (unshared > slot->reports->unsaved.unshared)
        reports_of(slot)->unsaved.unshared = unshared;
}

/* Schedules the saving of an update that has not changed the state of the alert. */
static void save_later(struct alert_store *store, struct wire_time now, struct alert_slot *slot)
{
    const struct alert_unsaved *unsaved = &slot->reports->unsaved;
    const wall_ms now_ms = wire_time_to_ms(now), end = wire_time_to_ms(slot->ends_at);
    wall_ms at = now_ms + DEFER_MS_MAX;

    /* An earlier end is saved at once. A later one is saved half a lifetime before the alert would
     * expire on the disk. */
    if (end > now_ms && end < unsaved->saved_end)
        at = now_ms;
    else if (end > now_ms && end > unsaved->saved_end)
        at = min_i64(at, unsaved->saved_end - (end - now_ms) / 2);
    save_by(store, slot, at < now_ms + DEFER_MS_MIN ? now_ms : at);
}

bool alert_reports_are_shared(const struct alert_reports *set)
{
    /* An alert that its rule has dropped is resolved after its stale period (rule 5). By then, all
     * replicas that have it may have been replaced. */
    const bool needs_resolution = set->local.stale_until && !set->local.is_orphan;
    return !set->local.withdrawn_at || needs_resolution;
}

struct alert_save alert_slot_begin_save(struct alert_slot *slot, struct wire_time now)
{
    struct alert_unsaved *unsaved = &reports_of(slot)->unsaved;
    const wall_ms now_ms = wire_time_to_ms(now);
    const bool has_change = unsaved->unshared == ALERT_UNSHARED_CHANGE;
    const struct alert_save save = {
        .with_content = unsaved->content_due && unsaved->content_due <= now_ms,
        .broadcast = has_change && !slot->reports->local.withdrawn_at,
    };

    unsaved->saved_end = wire_time_to_ms(slot->ends_at);
    if (has_change)
        unsaved->unshared = ALERT_UNSHARED_NOTHING;
    if (save.with_content)
        unsaved->content_due = 0;

    /* Content that is not due yet needs another save. */
    slot->save_at = unsaved->content_due;
    return save;
}

bool alert_store_apply(struct alert_store *store, struct wire_time now, struct alert_slot *slot,
                       const struct alert_event *event)
{
    ASSERT(!event->report && !event->other);
    if (!slot_apply(store, now, slot, event))
        return false;

    if (event->route)
        mark_unshared(slot, ALERT_UNSHARED_CHANGE);
    slot_derive(store, now, slot);
    save_by(store, slot, wire_time_to_ms(now));
    return true;
}

/* ---- Copies ---- */

wall_ms alert_store_started_at(const struct alert_store *store)
{
    return store->started_at;
}

bool alert_store_was_received(const struct alert_store *store, const struct alert_slot *slot)
{
    return slot->reports->local.received_at != 0 &&
           slot->reports->local.received_at >= store->started_at;
}

/* Returns the end of the last gap that can have hidden a report of the alert. */
static wall_ms last_gap(const struct alert_store *store, const struct alert_slot *slot)
{
    const bool is_copy = slot->reports->local.received_at == 0;
    return is_copy ? max_i64(store->started_at, store->sharing_ended_at) : store->started_at;
}

/* Returns true if the alert has not been reported since a restart or, if only peers have received
 * it, since sharing with a peer ended. */
static bool predates_gap(const struct alert_store *store, const struct alert_slot *slot)
{
    return wire_time_to_ms(slot->updated_at) < last_gap(store, slot) &&
           !alert_store_was_received(store, slot);
}

/* Makes an alert an orphan if only the API of a peer has received it, and its last report is a
 * firing one from before a gap (rule 6). */
static void detect_orphan(struct alert_store *store, struct wire_time now, struct alert_slot *slot)
{
    const struct alert_local *local = &slot->reports->local;
    const struct alert_report *newest = alert_reports_newest(slot->reports);
    if (!local->is_orphan && !local->received_at && !newest->resolved && !newest->group &&
        wire_time_to_ms(newest->updated_at) <= max_i64(last_gap(store, slot), store->resumed_at))
        alert_store_apply(store, now, slot, &(struct alert_event){ .kind = ALERT_ORPHANED });
}

bool alert_store_awaits_rule(const struct alert_store *store, const struct alert_slot *slot)
{
    const struct alert_report *newest = alert_reports_newest(slot->reports);
    return newest->group && newest->group != ALERT_GROUP_BUILTIN &&
           wire_time_to_ms(slot->updated_at) < store->started_at;
}

enum alert_end alert_store_classify_end(const struct alert_store *store,
                                        const struct alert_slot *slot)
{
    if (slot->reports->local.is_orphan)
        return ALERT_END_FORGOTTEN;
    return predates_gap(store, slot) ? ALERT_END_COPY : ALERT_END_ORIGINAL;
}

/* ---- Updates ---- */

/* Returns true if the limits allow a new alert, and otherwise counts the rejection. */
static bool admit(struct alert_store *store, struct wire_time now, const struct alert_spec *spec,
                  fingerprint fp)
{
    struct str alertname = labels_get(spec->labels, STR("alertname"));
    bool room = store->used - store->free_count < ALERT_SLOTS_MAX &&
                (alert_limit_admit(&store->limit, now, alertname, fp, spec->ends_at, store) ||
                 builtin_alert_matches(spec));
    if (!room)
        counter_add(&store->stats.limited, 1);
    if (!room && store->names_in_metrics)
        counter_add(metric_vec_counter(store->stats.limited_named, &alertname), 1);
    return room;
}

static bool same_annotations(const struct alert *alert, struct labels labels)
{
    if (alert->schema->annotations_count != labels.n)
        return false;
    struct label ours;
    struct alert_walk walk = alert_walk_annotations(alert);
    for (size_t i = 0; alert_walk_next(&walk, &ours); i++)
        if (!str_eq(ours.name, labels.v[i].name) || !str_eq(ours.value, labels.v[i].value))
            return false;
    return true;
}

static bool same_content(const struct alert *alert, const struct alert_spec *spec)
{
    return wire_time_cmp(alert->starts_at, spec->starts_at) == 0 &&
           alert->starts_offset_s == spec->starts_offset_s &&
           alert->ends_offset_s == spec->ends_offset_s &&
           str_eq(alert->schema->generator_url, spec->generator_url) &&
           same_annotations(alert, spec->annotations);
}

/* Gives a stored alert the content of spec, which was reported at `at`. If the budget has no room
 * for that, the alert gets the times of spec and keeps its text. Returns true if the content
 * changed. */
static bool set_content(struct alert_store *store, struct alert_slot *slot,
                        const struct alert_spec *spec, wall_ms at)
{
    const struct alert *old = slot->value;
    reports_of(slot)->content_at = at;
    if (same_content(old, spec))
        return false;

    if (alert_budget_charge(store->budget, spec, &slot->charge)) {
        slot->value = alert_new_version(&store->schemas, old, spec);
    } else {
        struct arena arena;
        arena_init(&arena, ARENA_NO_LIMIT);
        struct alert_spec truncated = *spec;
        truncated.annotations = alert_annotations(old, &arena);
        truncated.generator_url = old->schema->generator_url;
        slot->value = alert_new_version(&store->schemas, old, &truncated);
        arena_deinit(&arena);
        counter_add(&store->stats.updates_truncated, 1);
    }
    alert_release(old);
    return true;
}

/* Returns false if the newest report is a resolution that has not resolved the alert. It may be
 * that of an earlier incident, so the alert keeps its content. */
static bool takes_content(const struct alert_slot *slot, struct wire_time now)
{
    return !alert_reports_newest(slot->reports)->resolved ||
           alert_reports_state(slot->reports, now) == ALERT_RESOLVED;
}

/* Gives spec the start time of the stored alert if that is earlier. */
static void keep_earlier_start(struct alert_spec *spec, const struct alert *stored)
{
    if (wire_time_cmp(stored->starts_at, spec->starts_at) < 0) {
        spec->starts_at = stored->starts_at;
        spec->starts_offset_s = stored->starts_offset_s;
    }
}

/* Adds a slot with the content of spec and the reports of the tombstone, if any. The caller must
 * establish S2. */
static enum alert_change add_slot(struct alert_store *store, struct wire_time now,
                                  const struct alert_spec *spec, fingerprint fp,
                                  struct alert_slot **slot)
{
    struct alert_charge charge = { 0 };
    if (!alert_budget_charge(store->budget, spec, &charge)) {
        counter_add(&store->stats.over_budget, 1);
        return ALERT_OVER_BUDGET;
    }
    if (!admit(store, now, spec, fp)) {
        alert_budget_release(store->budget, &charge);
        return ALERT_REJECTED;
    }

    *slot = slot_new(store, fp);
    (*slot)->charge = charge;
    (*slot)->value = alert_new(&store->schemas, spec);
    alert_label_index_add(&store->labels, (*slot)->value, (*slot)->index);

    struct alert_reports *tombstone = tombstone_take(store, fp);
    (*slot)->reports = tombstone ? tombstone : alert_reports_new();
    return ALERT_NEW;
}

/* What an update from a sender or a peer has done to the reports and the content of a slot. */
struct update_outcome {
    enum alert_state before;
    bool is_new, new_content;
    bool is_edit;   /* Peers may never get this content unless it is broadcast now. */
    bool is_urgent; /* It must be saved at once even if the state is unchanged. */
};

/* Derives the status after an update, schedules its saving and classifies it. */
static enum alert_change finish_update(struct alert_store *store, struct wire_time now,
                                       struct alert_slot *slot, struct update_outcome outcome)
{
    slot_derive(store, now, slot);
    const wall_ms now_ms = wire_time_to_ms(now);
    const enum alert_state state = alert_slot_state(slot, now);
    const bool new_state = outcome.is_new || state != outcome.before;

    struct alert_unsaved *unsaved = &reports_of(slot)->unsaved;
    if (new_state || (outcome.new_content && outcome.is_edit))
        unsaved->content_due = now_ms;
    else if (outcome.new_content && !unsaved->content_due)
        unsaved->content_due = now_ms + DEFER_MS_MAX;

    if (unsaved->content_due == now_ms || outcome.is_urgent)
        save_by(store, slot, now_ms);
    else
        save_later(store, now, slot);

    if (outcome.is_new)
        return ALERT_NEW;
    if (new_state)
        return state == ALERT_FIRING ? ALERT_FIRES_AGAIN : ALERT_CHANGED;
    return outcome.new_content ? ALERT_EDITED : ALERT_RESENT;
}

/* ---- Updates from peers and from the disk ---- */

/* Returns true if a peer's update has a report that the tombstone of the alert, if any, lacks. */
static bool has_news(const struct alert_store *store, const struct alert_update *update)
{
    const struct alert_reports *tombstone = alert_store_tombstone(store, update->fp);
    for (size_t i = 0; i < update->reports->n; i++)
        if (!tombstone || alert_reports_accepts(tombstone, &update->reports->v[i]))
            return true;
    return false;
}

/* Keeps the reports of an unknown alert that has ended. Anti-entropy fetches one that has not. */
static void merge_into_tombstone(struct alert_store *store, struct wire_time now,
                                 const struct alert_update *update)
{
    if (alert_reports_state(update->reports, now) != ALERT_RESOLVED)
        return;
    struct alert_reports *set = tombstone_take(store, update->fp);
    if (!set)
        set = alert_reports_new();
    (void)alert_reports_apply(
        &set, now, store->started_at,
        &(struct alert_event){ .kind = ALERT_RESTORED, .other = update->reports });
    tombstone_put(store, now, update->fp, set);
}

static void merge_from_disk(struct alert_store *store, struct wire_time now,
                            struct alert_slot *slot, const struct alert_update *update)
{
    if (update->content && update->reports->content_at >= slot->reports->content_at)
        (void)set_content(store, slot, update->content, update->reports->content_at);
    (void)slot_apply(store, now, slot,
                     &(struct alert_event){ .kind = ALERT_RESTORED, .other = update->reports });
    slot_derive(store, now, slot);
    reports_of(slot)->unsaved.saved_end = wire_time_to_ms(slot->ends_at);
}

/* Gives the content of the previous firing the start of the current one. A renewal without
 * content can overtake the message that has it. */
static bool restart_content(struct alert_store *store, struct wire_time now,
                            struct alert_slot *slot)
{
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    const struct alert_spec spec = { .labels = alert_labels(slot->value, &arena),
                                     .annotations = alert_annotations(slot->value, &arena),
                                     .generator_url = slot->value->schema->generator_url,
                                     .starts_at = wire_time_from_ms(
                                         alert_reports_firing_since(slot->reports, now)) };
    const bool changed = set_content(store, slot, &spec, slot->reports->content_at);
    arena_deinit(&arena);
    return changed;
}

/* Merges a peer's reports into a stored alert. The peer's content is adopted if the state changes,
 * or if it is newer and no sender has recently reported to this replica. */
static enum alert_change merge_from_peer(struct alert_store *store, struct wire_time now,
                                         struct alert_slot *slot, const struct alert_update *update,
                                         struct update_outcome outcome)
{
    const struct alert_reports *peer = update->reports;
    const uint64_t hash_before = alert_reports_hash(slot->reports, now);
    const bool was_orphan = slot->reports->local.is_orphan;
    const bool merged =
        slot_apply(store, now, slot, &(struct alert_event){ .kind = ALERT_SHARED, .other = peer });
    detect_orphan(store, now, slot);

    const struct alert_reports *set = slot->reports;
    const enum alert_state state = alert_reports_state(set, now);
    const bool fires_again = state == ALERT_FIRING && outcome.before != ALERT_FIRING;
    outcome.is_urgent = alert_reports_hash(set, now) != hash_before;

    /* The peer derives another state, so it may lack a report that this replica has not shared. */
    if (set->unsaved.unshared != ALERT_UNSHARED_NOTHING &&
        alert_reports_state(peer, now) != state) {
        mark_unshared(slot, ALERT_UNSHARED_CHANGE);
        save_by(store, slot, wire_time_to_ms(now));
    }

    const bool new_state = outcome.is_new || state != outcome.before;
    const bool is_newer = peer->content_at > set->content_at &&
                          wire_time_to_ms(now) - set->local.received_at >= ALERT_SENDER_CONTENT_MS;
    if (update->content && (new_state || is_newer) && takes_content(slot, now)) {
        struct alert_spec content = *update->content;

        /* Within one firing, the earliest start that any replica knows is kept. */
        if (!fires_again &&
            wire_time_to_ms(slot->value->starts_at) > set->incident.period.closed_at)
            keep_earlier_start(&content, slot->value);
        outcome.new_content = set_content(store, slot, &content, peer->content_at);
    } else if (fires_again) {
        outcome.new_content = restart_content(store, now, slot);
    }
    if (!merged && !outcome.new_content && !outcome.is_new)
        return ALERT_IGNORED;

    /* An alert that was resolved and stays so is reported as ignored. Its groups may have notified
     * the resolution already, and must not get the alert again. An orphan has had no resolution. */
    const enum alert_change change = finish_update(store, now, slot, outcome);
    return state == ALERT_RESOLVED && !new_state && !was_orphan ? ALERT_IGNORED : change;
}

enum alert_change alert_store_merge(struct alert_store *store, struct wire_time now,
                                    const struct alert_update *update, enum alert_origin origin,
                                    struct alert_slot **slot_out)
{
    ASSERT(update->reports->n > 0 && origin != ALERT_FROM_SENDER);
    *slot_out = NULL;
    if (origin == ALERT_FROM_PEER && alert_reports_are_from_future(update->reports, now))
        return ALERT_IGNORED;

    /* Reports that a peer no longer counts are only for a replica that knows nothing else. */
    struct alert_slot *slot = alert_store_get(store, update->fp);
    if (origin == ALERT_FROM_PEER && update->reports->local.withdrawn_at &&
        (slot || alert_store_tombstone(store, update->fp)))
        return ALERT_IGNORED;

    struct update_outcome outcome = { .before = ALERT_RESOLVED, .is_new = !slot };
    if (!outcome.is_new) {
        outcome.before = alert_slot_state(slot, now);
    } else if (update->content && (origin == ALERT_FROM_DISK || has_news(store, update))) {
        struct alert_spec content = *update->content;
        content.ends_at = alert_reports_status(update->reports, now).ends_at;
        const enum alert_change change = add_slot(store, now, &content, update->fp, &slot);
        if (change != ALERT_NEW)
            return change;
    } else {
        merge_into_tombstone(store, now, update);
        return update->content ? ALERT_IGNORED : ALERT_UNKNOWN;
    }

    *slot_out = slot;
    if (origin == ALERT_FROM_PEER)
        return merge_from_peer(store, now, slot, update, outcome);
    merge_from_disk(store, now, slot, update);
    return outcome.is_new ? ALERT_NEW : ALERT_CHANGED;
}

/* ---- Updates from senders ---- */

/* Returns true if an update that has ended by the local clock may be a firing report by the clock
 * of a peer. One that shortens `previous`, the stored report of its source, is a resolution by any
 * clock. */
static bool has_ended_only_here(const struct alert_store *store, struct wire_time now,
                                const struct alert_spec *spec, const struct alert_report *previous)
{
    const bool shortens =
        previous && !previous->resolved && wire_time_cmp(spec->ends_at, previous->ends_at) < 0;
    return !shortens && wire_time_to_ms(spec->ends_at) > wire_time_to_ms(now) - store->clock_lag_ms;
}

/* Returns true if an update that has ended may be a firing report that expired while it waited in a
 * socket during a suspension. One that does not extend `previous`, the stored report of its source,
 * is a real resolution. */
static bool may_have_expired_unread(const struct alert_store *store, struct wire_time now,
                                    struct wire_time ends_at, const struct alert_report *previous)
{
    const wall_ms end = wire_time_to_ms(ends_at);
    return wire_time_to_ms(now) - store->resumed_at < BACKLOG_MS && end > store->suspended_at &&
           end < store->resumed_at && (!previous || wire_time_cmp(ends_at, previous->ends_at) > 0);
}

/* Applies alert_spec_merge() to a stored time range and an update. */
static struct alert_spec merge_range(const struct alert *value, struct wire_time ends_at,
                                     bool timeout, const struct alert_spec *fresh,
                                     struct wire_time now)
{
    const struct alert_spec stored = { .starts_at = value->starts_at,
                                       .ends_at = ends_at,
                                       .updated_at = fresh->updated_at,
                                       .starts_offset_s = value->starts_offset_s,
                                       .ends_offset_s = value->ends_offset_s,
                                       .timeout = timeout };
    return alert_spec_merge(&stored, fresh, now);
}

/* Returns the content and the times of a stored alert after an update. The end
 * is merged with `previous`, the stored report of the same source, which may be NULL. The start is
 * merged with the whole alert, so that it stays the same while sources come and go. */
static struct alert_spec merged_spec(const struct alert_slot *slot,
                                     const struct alert_report *previous,
                                     const struct alert_spec *spec, struct wire_time now)
{
    struct alert_spec merged = *spec;
    if (previous && !slot->reports->local.withdrawn_at)
        merged = merge_range(slot->value, previous->ends_at, previous->timeout, spec, now);

    const struct alert_spec whole =
        merge_range(slot->value, slot->ends_at, slot->timeout, spec, now);
    merged.starts_at = whole.starts_at;
    merged.starts_offset_s = whole.starts_offset_s;

    /* The sender posts to every replica, so a peer may have shared this same report already. */
    if (previous && previous->is_copy && wire_time_cmp(previous->ends_at, spec->ends_at) == 0)
        keep_earlier_start(&merged, slot->value);
    return merged;
}

/* Sets the time of a sender's report, which is usually after all others.
 *
 * Just after a suspension, a request or the result of a rule evaluation may have waited in a
 * socket. Such a report gets the earliest time at which it can have been made, so that it loses to
 * what the peers have received since (rule 16). A client's report without a start time may also be
 * new, and may never be repeated. It gets a source of its own, so that it stands on this
 * replica. */
static void date_report(const struct alert_store *store, struct wire_time now,
                        const struct alert_reports *set, struct alert_report *report)
{
    const int64_t since_resumed_ms = wire_time_to_ms(now) - store->resumed_at;
    const struct alert_report *previous = alert_reports_find(set, report->source);
    const bool is_resolution =
        report->resolved &&
        (report->group || !may_have_expired_unread(store, now, report->ends_at, previous));
    wall_ms not_before = is_resolution ? wire_time_to_ms(report->ends_at) : report->starts_at;

    const bool may_be_old = since_resumed_ms >= 0 && since_resumed_ms < BACKLOG_MS;
    if (may_be_old && not_before >= store->resumed_at && report->source == ALERT_SOURCE_CLIENTS &&
        !report->resolved) {
        report->source = ALERT_SOURCE_UNDATED;
        not_before = 0;
    }
    if (!may_be_old || not_before >= store->resumed_at) {
        alert_report_date_after(report, set);
        return;
    }

    /* It still follows the reports that senders delivered to this replica before it. */
    report->updated_at = wire_time_from_ms(max_i64(store->suspended_at, not_before));
    for (const struct alert_report *other = set->v; other < set->v + set->n; other++)
        if (!other->is_copy && wire_time_cmp(other->updated_at, report->updated_at) >= 0)
            report->updated_at = wire_time_add_ns(other->updated_at, 1);
}

/* Returns true if peers and the next process need a sender's report at once, even if it leaves the
 * state unchanged. The report is not stored yet. */
static bool is_urgent(const struct alert_reports *set, const struct alert_report *report)
{
    const struct alert_report *previous = alert_reports_find(set, report->source);
    if (!previous || previous->resolved != report->resolved || previous->no_data != report->no_data)
        return true;

    /* While the sources disagree, the order of their reports decides the state. */
    for (const struct alert_report *other = set->v; other < set->v + set->n; other++)
        if (!report->resolved && other->resolved &&
            (alert_report_ends_only_itself(other) ||
             wire_time_to_ms(report->updated_at) - wire_time_to_ms(other->updated_at) <
                 DEFER_MS_MAX))
            return true;
    return false;
}

/* Returns true if a peer that lacks a report can fetch it in time. That is so if it repeats or
 * extends `previous`, which may be NULL and must not be about to expire. Every peer lacks the
 * reports of a rule, so a broadcast costs less. */
static bool can_be_fetched(const struct alert_report *report, const struct alert_report *previous,
                           struct wire_time now)
{
    if (!previous || report->group || wire_time_cmp(report->ends_at, previous->ends_at) < 0)
        return false;
    return report->resolved || wire_time_cmp(report->ends_at, previous->ends_at) == 0 ||
           wire_time_to_ms(previous->ends_at) - wire_time_to_ms(now) >= ALERT_RENEWAL_LEAD_MS;
}

/* Returns true if the limit per alertname allows a resolved alert to fire again. It may have been
 * replaced in the limit, so it must be admitted like a new one. */
static bool readmit(struct alert_store *store, struct wire_time now, const struct alert_spec *spec,
                    const struct alert_slot *slot)
{
    alert_limit_forget(&store->limit, slot_name(slot), slot->fp);
    return admit(store, now, spec, slot->fp);
}

/* Handles an update that shows neither a firing nor an end, and returns false for any other. That
 * is one from a rule that is pending or has failed, or a renewal that has expired (rule 16).
 * `previous` is the stored report of its source. It and the slot may be NULL. */
static bool handle_inconclusive(struct alert_store *store, struct wire_time now,
                                const struct alert_spec *spec, struct alert_slot *slot,
                                const struct alert_report *previous)
{
    const bool has_ended = wire_time_cmp(spec->ends_at, now) <= 0;
    if (spec->pending || (spec->active && has_ended)) {
        const wall_ms until = wire_time_to_ms(now) + alert_report_wait_ms(spec->interval_ms);
        if (slot)
            alert_store_apply(store, now, slot,
                              &(struct alert_event){ .kind = ALERT_PENDING, .time = until });
        return true;
    }

    const enum alert_state state = slot ? alert_slot_state(slot, now) : ALERT_RESOLVED;
    if (!has_ended || spec->group || state == ALERT_FIRING)
        return false;

    const bool is_awaited = previous && !previous->resolved;
    return has_ended_only_here(store, now, spec, previous) ||
           (is_awaited && may_have_expired_unread(store, now, spec->ends_at, previous));
}

/* Returns true if a firing report is more than a renewal of `previous`, which may be NULL. A
 * renewal moves the end of the same firing forward. */
static bool is_edit(const struct alert_report *report, const struct alert_report *previous)
{
    return previous && !previous->is_copy && !report->resolved &&
           (wire_time_cmp(report->ends_at, previous->ends_at) <= 0 ||
            report->starts_at >
                max_i64(previous->starts_at, wire_time_to_ms(previous->updated_at)));
}

/* Returns the time by which a Prometheus firing must have begun, given its previous report or NULL.
 * A later start comes from a clock that is ahead, and would make the firing seem newer than a
 * resolution that follows it (rule 2). */
static wall_ms latest_possible_start(const struct alert_report *previous, struct wire_time now)
{
    if (previous && !previous->resolved)
        return previous->starts_at;
    return wire_time_to_ms(now) + ALERT_CLOCK_TOLERANCE_MS;
}

static struct alert_report report_of(const struct alert_store *store, struct wire_time now,
                                     const struct alert_spec *spec)
{
    struct alert_report report = {
        .source = spec->group
                      ? alert_source_of_group(store->process_id, spec->group, spec->starts_at)
                      : spec->source,
        .group = spec->group,
        .starts_at = wire_time_to_ms(spec->starts_at),
        .updated_at = spec->updated_at,
        .ends_at = spec->ends_at,
        .interval_ms = spec->interval_ms,
        .timeout = spec->timeout,
        .resolved = wire_time_cmp(spec->ends_at, now) <= 0,
    };
    if (spec->no_data)
        alert_report_set_no_data(&report, spec->grace_ms);
    return report;
}

/* Makes a report of a built-in alert continue this replica's last firing one, which may be from
 * before a restart. Returns false if it is a resolution that has nothing to end. The slot may
 * be NULL. */
static bool continue_builtin_report(const struct alert_slot *slot, struct wire_time now,
                                    struct alert_report *report)
{
    if (!slot)
        return !report->resolved;

    const struct alert_reports *set = slot->reports;
    const struct alert_report *own = NULL;
    for (const struct alert_report *other = set->v; other < set->v + set->n; other++)
        if (alert_report_is_own_builtin(other) &&
            (!own || wire_time_cmp(other->updated_at, own->updated_at) > 0))
            own = other;
    if (own && alert_slot_state(slot, now) != ALERT_RESOLVED) {
        report->source = own->source;
        report->starts_at = min_i64(report->starts_at, own->starts_at);
    }
    return !report->resolved || alert_reports_find(set, report->source);
}

enum alert_change alert_store_put(struct alert_store *store, struct wire_time now,
                                  const struct alert_spec *spec, struct alert_slot **slot_out)
{
    static const struct alert_reports no_reports;
    ASSERT(!wire_time_is_zero(spec->ends_at));
    const fingerprint fp = alert_spec_fingerprint(spec);
    struct alert_slot *slot = *slot_out = alert_store_get(store, fp);
    const struct alert_reports *set = slot ? slot->reports : alert_store_tombstone(store, fp);
    if (!set)
        set = &no_reports;

    struct alert_report report = report_of(store, now, spec);
    const bool is_builtin = spec->group == ALERT_GROUP_BUILTIN;
    if (is_builtin && !continue_builtin_report(slot, now, &report))
        return ALERT_IGNORED;
    const struct alert_report *previous = alert_reports_find(set, report.source);
    if (handle_inconclusive(store, now, spec, slot, previous))
        return ALERT_IGNORED;

    /* The resolution of a Prometheus whose clock is ahead gets the times of the local clock. */
    wall_ms local_end = 0;
    struct alert_spec redated;
    const enum fast_sender_report fast = fast_sender_classify(spec, previous, now, &local_end);
    if (fast == FAST_SENDER_RESOLVED) {
        redated = *spec;
        redated.ends_at = wire_time_from_ms(local_end);
        redated.starts_at = wire_time_from_ms(min_i64(previous->starts_at, local_end));
        spec = &redated;
        report = report_of(store, now, spec);
    }

    /* So does the renewal of one whose clock is behind. */
    const int64_t lag_ms = slow_sender_lag_ms(spec, previous, now);
    if (lag_ms > 0) {
        redated = *spec;
        redated.ends_at = wire_time_add_ms(spec->ends_at, lag_ms);
        spec = &redated;
        report = report_of(store, now, spec);
    }

    /* A report is dated by its own times, and stored with the merged ones. */
    const struct alert_spec content = slot ? merged_spec(slot, previous, spec, now) : *spec;
    date_report(store, now, set, &report);
    report.ends_at = lag_ms > 0 ? spec->ends_at : content.ends_at;

    /* Decide how soon the peers and the disk need the report, before it replaces `previous`. */
    const bool is_change = is_urgent(set, &report);
    const bool is_renewal = !is_change && can_be_fetched(&report, previous, now);

    /* A peer that gets a repeated report by broadcast will not fetch its content later. */
    const bool is_pushed = previous && !report.resolved && !report.group && !is_renewal;
    struct update_outcome outcome = { .before = slot ? alert_slot_state(slot, now) : ALERT_RESOLVED,
                                      .is_new = !slot,
                                      .is_edit = is_pushed || is_edit(&report, previous),
                                      .is_urgent = is_change || set->local.received_at == 0 };
    if (report.source == ALERT_SOURCE_CLIENTS)
        report.starts_at = wire_time_to_ms(content.starts_at);
    else if (lag_ms > 0)
        report.starts_at += lag_ms;
    else if (fast == FAST_SENDER_RESOLVED)
        report.starts_at = previous->starts_at;
    else if (fast == FAST_SENDER_NONE && !report.group && alert_source_is_one_firing(report.source))
        report.starts_at = min_i64(report.starts_at, latest_possible_start(previous, now));

    *slot_out = NULL;
    if (!slot) {
        const enum alert_change change = add_slot(store, now, spec, fp, &slot);
        if (change != ALERT_NEW)
            return change;
    } else if (store->limit.max && !report.resolved && outcome.before != ALERT_FIRING &&
               !readmit(store, now, spec, slot)) {
        return ALERT_REJECTED;
    }
    *slot_out = slot;

    if (!slot_apply(store, now, slot,
                    &(struct alert_event){ .kind = ALERT_POSTED, .report = &report }))
        return finish_update(store, now, slot, outcome);

    /* The resolution of an earlier process's built-in alert has no content of its own. */
    if (takes_content(slot, now) && !(is_builtin && spec->annotations.n == 0))
        outcome.new_content =
            set_content(store, slot, &content, wire_time_to_ms(report.updated_at));
    const enum alert_change change = finish_update(store, now, slot, outcome);

    const bool has_changed =
        alert_slot_state(slot, now) != outcome.before || (outcome.new_content && outcome.is_edit);
    mark_unshared(slot,
                  is_renewal && !has_changed ? ALERT_UNSHARED_RENEWAL : ALERT_UNSHARED_CHANGE);
    return change;
}

/* ---- Gaps ---- */

void alert_store_restored(struct alert_store *store, struct wire_time alive, struct wire_time now)
{
    store->started_at = wire_time_to_ms(now);
    alert_store_set_all_due(store);

    struct alert_slot *slot;
    for (uint32_t i = 0; (slot = alert_store_next(store, &i)) != NULL;) {
        const struct alert_report *newest = alert_reports_newest(slot->reports);
        if (newest->resolved || alert_slot_state(slot, alive) == ALERT_RESOLVED)
            continue;
        detect_orphan(store, now, slot);
        if (slot->reports->local.is_orphan)
            continue;

        /* Rule 5. Most alerts are renewed in time, so the stale period is saved when it begins. */
        const wall_ms stale_from = max_i64(wire_time_to_ms(slot->ends_at), store->started_at);
        struct alert_event event = { .kind = ALERT_UNRENEWED,
                                     .time = stale_from + alert_report_stale_ms(newest) };

        /* An alert that its rule has already dropped gets only the rest of its period. Frequent
         * restarts would otherwise withhold its resolution for ever. */
        const struct alert_local *local = &slot->reports->local;
        const int64_t downtime_ms = store->started_at - wire_time_to_ms(alive);
        if (local->withdrawn_at)
            event.time = min_i64(event.time, local->stale_until + downtime_ms);
        (void)slot_apply(store, now, slot, &event);
        slot_derive(store, now, slot);
        save_by(store, slot, stale_from);
    }
}

void alert_store_resumed(struct alert_store *store, struct wire_time since, struct wire_time now)
{
    store->suspended_at = wire_time_to_ms(since);
    store->resumed_at = wire_time_to_ms(now);
    struct alert_slot *slot;
    for (uint32_t i = 0; (slot = alert_store_next(store, &i)) != NULL;)
        if (alert_slot_state(slot, since) == ALERT_FIRING)
            detect_orphan(store, now, slot);
}

void alert_store_sharing_ended(struct alert_store *store, struct wire_time now,
                               enum alert_sharing_end why)
{
    store->sharing_ended_at = wire_time_to_ms(now);
    struct alert_slot *slot;
    for (uint32_t i = 0; (slot = alert_store_next(store, &i)) != NULL;) {
        if (alert_slot_state(slot, now) != ALERT_FIRING || slot->reports->local.received_at)
            continue;
        if (why == ALERT_PEER_LOST) {
            detect_orphan(store, now, slot);
            continue;
        }
        const struct alert_event withdrawn = { .kind = ALERT_WITHDRAWN,
                                               .time = wire_time_to_ms(slot->ends_at) };
        alert_store_apply(store, now, slot, &withdrawn);
        alert_store_apply(store, now, slot, &(struct alert_event){ .kind = ALERT_ORPHANED });
    }
}

void alert_store_clock_set_back(struct alert_store *store, struct wire_time now, int64_t step_ms)
{
    /* A jump ahead is recorded like a suspension. If the step does not undo one, the clock was
     * wrong for all reports. */
    const int64_t jump_ms = store->resumed_at - store->suspended_at;
    const bool undoes_jump = step_ms <= jump_ms + ALERT_CLOCK_TOLERANCE_MS;
    const struct alert_event event = { .kind = ALERT_CLOCK_SET_BACK,
                                       .time = undoes_jump ? store->resumed_at : 0,
                                       .set_back_ms = step_ms };

    const wall_ms now_ms = wire_time_to_ms(now);
    store->started_at = min_i64(store->started_at, now_ms);
    store->sharing_ended_at = min_i64(store->sharing_ended_at, now_ms);
    store->resumed_at = 0;

    struct alert_slot *slot;
    for (uint32_t i = 0; (slot = alert_store_next(store, &i)) != NULL;)
        alert_store_apply(store, now, slot, &event);
    struct alert_reports *tombstone;
    for (size_t cursor = 0; (tombstone = map64_next(&store->tombstones, &cursor)) != NULL;) {
        store->tombstone_bytes -= tombstone_cost(tombstone);
        (void)alert_reports_apply(&tombstone, now, store->started_at, &event);
        store->tombstone_bytes += tombstone_cost(tombstone);
    }
}

void alert_store_set_clock_lag(struct alert_store *store, int64_t lag_ms)
{
    store->clock_lag_ms = lag_ms;
}

bool alert_store_resolution_logged(struct alert_store *store, struct wire_time now,
                                   struct alert_slot *slot, wall_ms logged_at, int64_t timeout_ms)
{
    /* A delivery that was in progress when the alert fired again has resolved the previous
     * incident. A report that arrives late, but was made before that incident ended, is no new
     * firing. */
    const struct alert_reports *set = slot->reports;
    const bool fired_again =
        set->keep_until && wire_time_to_ms(slot->updated_at) >= set->incident.period.closed_at;
    if (fired_again && logged_at - timeout_ms < max_i64(slot->began_at, set->local.fired_at))
        return false;
    if (alert_slot_state(slot, now) == ALERT_RESOLVED ||
        wire_time_to_ms(slot->updated_at) >= logged_at)
        return false;

    /* The resolution from a peer's rule arrives only by sharing, even if the local rule has also
     * reported the alert. */
    const struct alert_report *newest = alert_reports_newest(set);
    const bool is_cut_off = newest->is_copy && newest->group &&
                            wire_time_to_ms(newest->updated_at) < store->sharing_ended_at;
    return (is_cut_off || predates_gap(store, slot)) &&
           alert_store_apply(store, now, slot, &(struct alert_event){ .kind = ALERT_WITHDRAWN });
}

bool alert_store_may_inhibit(const struct alert_store *store, const struct alert_slot *source,
                             const struct alert_slot *target, struct wire_time now)
{
    const enum alert_state state = alert_slot_state(source, now);
    if (state != ALERT_FIRING)
        return state == ALERT_STALE && !alert_store_was_received(store, target) &&
               alert_slot_state(target, now) != ALERT_RESOLVED;

    /* A target that no sender has reported to this process is left to the replicas that received
     * it. They notify it if they know that the source has ended. */
    if (!predates_gap(store, source) || !alert_store_was_received(store, target))
        return true;

    /* A source from before a gap may have resolved unnoticed, so it does not inhibit a later
     * incident. Nor does it inhibit a resolution, without which that incident looks notified. */
    return alert_reports_fired_before(target->reports, now, last_gap(store, source)) &&
           alert_slot_state(target, now) != ALERT_RESOLVED;
}

/* ---- Garbage collection ---- */

bool alert_store_gc(struct alert_store *store, enum alert_gc which, struct wire_time now,
                    uint32_t *cursor, size_t slots_max)
{
    alert_schema_table_sweep(&store->schemas, slots_max);
    for (size_t seen = 0; *cursor < store->used && seen < slots_max; seen++) {
        struct alert_slot *slot = slot_at(store, (*cursor)++);
        if (slot->value && slot->refs == 0 && alert_slot_state(slot, now) == ALERT_RESOLVED)
            slot_free(store, now, slot);
    }

    if (*cursor < store->used || which == ALERT_GC_EARLY)
        return *cursor < store->used;

    /* A full pass of ALERT_GC_REGULAR has ended. */
    notified_set_age(&store->notified);
    expire_tombstones(store, now);
    return false;
}

/* ---- Resolved notifications ---- */

void alert_store_mark_notified(struct alert_store *store, const struct alert_slot *slot,
                               uint64_t group)
{
    notified_set_add(&store->notified, notified_set_mark(slot, group));
}

bool alert_store_was_notified(const struct alert_store *store, const struct alert_slot *slot,
                              uint64_t group)
{
    return notified_set_has(&store->notified, notified_set_mark(slot, group));
}

struct buf *alert_store_new_notified(struct alert_store *store)
{
    return &store->notified.unsaved;
}

void alert_store_write_notified(const struct alert_store *store, struct buf *out)
{
    notified_set_write(&store->notified, out);
}

void alert_store_restore_notified(struct alert_store *store, struct str marks)
{
    notified_set_read(&store->notified, marks);
}

/* ---- Queries ---- */

size_t alert_store_count(const struct alert_store *store)
{
    return store->used - store->free_count;
}

uint64_t alert_store_version(const struct alert_store *store)
{
    return store->version;
}

struct alert_slot *alert_store_next(const struct alert_store *store, uint32_t *cursor)
{
    while (*cursor < store->used) {
        struct alert_slot *slot = slot_at(store, (*cursor)++);
        if (slot->value)
            return slot;
    }
    return NULL;
}

struct alert_slot *alert_store_at(const struct alert_store *store, uint32_t index)
{
    return index < store->used && slot_at(store, index)->value ? slot_at(store, index) : NULL;
}

uint32_t alert_store_slots(const struct alert_store *store)
{
    return store->used;
}

size_t alert_store_candidates(const struct alert_store *store, struct str name, struct str value,
                              const uint32_t **indexes)
{
    return alert_label_index_find(&store->labels, name, value, indexes);
}
