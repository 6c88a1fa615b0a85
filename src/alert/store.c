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
 * - S4: A listed slot has at least one record, and each of them has a value. An alert has a
 *   tombstone only while it is not listed.
 *
 * The hot path is the unchanged re-send, which costs a fingerprint, one lookup, a comparison of the
 * annotations and the merge of one record. */
#include "alert/store.h"

#include "alert/builtin.h"
#include "alert/fp_index_int.h"
#include "alert/label_index_int.h"
#include "alert/limit_int.h"
#include "alert/resolved_notified_int.h"
#include "alert/schema_int.h"
#include "base/map.h"
#include "base/mem.h"

#include <stdlib.h>

enum { CHUNK_BITS = 10, CHUNK_SLOTS = 1 << CHUNK_BITS };

/* The time after a suspension in which requests that were queued in sockets are read. */
static const int64_t BACKLOG_MS = 2000;

/* A re-send is saved once it extends the saved end by a third of the alert's lifetime, or by this
 * much. Half would be too late, because a rule may re-send just before that point and then only at
 * the end. */
static const int64_t RENEWAL_LAG_MS_MAX = 120000;

/* A record that is dated further ahead of the local clock than this stems from a wrong clock. */
static const int64_t CLOCK_TOLERANCE_MS = 1000;

/* A client that sends no start time starts a new firing with each re-send. Re-sends that follow each
 * other within this time are treated as one firing, which limits their writes. */
static const int64_t REFIRING_GAP_MS = 1000;

/* A resolution is kept this much longer than the records that it is known to supersede, because
 * another replica may have deferred or lost a renewal. */
static const int64_t KEEP_MARGIN_MS = 300000;

/* Tombstones take at most an eighth of the budget, and at most this many bytes. */
static const size_t TOMBSTONE_BYTES_MAX = 32 << 20;

/* The peak cost of a tombstone's table entry, and of a marker of a resolved notification. */
static const size_t TOMBSTONE_BYTES = 64, MARKER_BYTES = 64;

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
    size_t count; /* The number of listed slots. */
    size_t unconfirmed_count;
    struct wire_time alive; /* The last time at which the previous process is known to have run. */
    wall_ms restored_at;    /* The time of the first alert_store_restored() call. */
    struct wire_time stopped_at; /* Restored records are not newer than this. */
    bool has_read_disk;
    uint64_t version, stamp, replica_id;
    struct alert_schema_table schemas;
    struct label_index labels;
    struct limit limit;
    struct alert_budget *budget;
    struct notified_set notified;
    fingerprint *unsaved; /* See alert_store_next_unsaved(). */
    size_t unsaved_count, unsaved_capacity;
    struct map64 tombstones; /* Maps fingerprints to struct alert_sources. */
    size_t tombstone_bytes, tombstone_bytes_max;
    size_t copies_bytes; /* The sum of copies_cost() over the listed slots. */

    /* The start and the end of the last suspension. */
    struct wire_time suspended_at, resumed_at;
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
        METRIC(COUNTER, struct alert_stats, tombstones_dropped,                                    \
               "tocsin_alert_tombstones_dropped_total",                                            \
               "Resolved alerts that were forgotten early for lack of memory. A peer that missed " \
               "the resolution can make such an alert fire again until it expires."),              \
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

/* ---- Tombstones ---- */

static size_t tombstone_cost(const struct alert_sources *set)
{
    return TOMBSTONE_BYTES + set->n * sizeof *set->v;
}

/* Removes the tombstone of an alert and returns it, or returns NULL. */
static struct alert_sources *tombstone_take(struct alert_store *st, fingerprint fp)
{
    struct alert_sources *set = map64_remove(&st->tombstones, fp);
    if (set)
        st->tombstone_bytes -= tombstone_cost(set);
    return set;
}

/* Takes over a set, which may be NULL, and keeps its versions if they are still needed. */
static void tombstone_put(struct alert_store *st, struct wire_time now, fingerprint fp,
                          struct alert_sources *set)
{
    bool needed = alert_sources_must_keep(set, now);
    if (!needed || st->tombstone_bytes + tombstone_cost(set) > st->tombstone_bytes_max) {
        counter_add(&st->stats.tombstones_dropped, needed);
        alert_sources_free(set);
        return;
    }

    for (struct alert_source *r = set->v; r < set->v + set->n; r++) {
        alert_release(r->value);
        *r = (struct alert_source){ .version = r->version };
    }
    st->tombstone_bytes += tombstone_cost(set);
    map64_put(&st->tombstones, fp, set);
}

static void expire_tombstones(struct alert_store *st, struct wire_time now)
{
    struct map64 all = st->tombstones;
    struct alert_sources *set;
    st->tombstones = (struct map64){ 0 };
    st->tombstone_bytes = 0;
    for (size_t cursor = 0; (set = map64_next(&all, &cursor)) != NULL;)
        tombstone_put(st, now, map64_key_at(&all, cursor), set);
    map64_deinit(&all);
}

struct alert_sources *alert_store_tombstone(const struct alert_store *st, fingerprint fp)
{
    return map64_get(&st->tombstones, fp);
}

struct alert_sources *alert_store_next_tombstone(const struct alert_store *st, size_t *cursor,
                                                 fingerprint *fp)
{
    struct alert_sources *set = map64_next(&st->tombstones, cursor);
    if (set)
        *fp = map64_key_at(&st->tombstones, *cursor);
    return set;
}

/* ---- Slots ---- */

/* Returns the bytes of an alert's records beyond the one that its charge covers. The text of each
 * exists in the store and in a snapshot that is being written. */
static size_t copies_cost(const struct alert_sources *set)
{
    size_t bytes = 0, least = SIZE_MAX;
    if (!set || set->n < 2)
        return 0;
    for (size_t i = 0; i < set->n; i++) {
        size_t one = 2 * (sizeof *set->v + set->v[i].text_bytes);
        bytes += one;
        least = one < least ? one : least;
    }
    return bytes - least;
}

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

    /* Silences that were created while the slot was unlisted are missing from its cache. */
    if (s->cache[ALERT_CACHE_SILENCE])
        st->hooks[ALERT_CACHE_SILENCE].end(st->hooks[ALERT_CACHE_SILENCE].arg, s);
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

static void slot_unlist(struct alert_store *st, struct wire_time now, struct alert_slot *s)
{
    ASSERT(s->listed && st->count > 0); /* S1 */
    slot_set_unconfirmed(st, s, false);
    st->copies_bytes -= copies_cost(s->sources);
    tombstone_put(st, now, s->fp, s->sources);
    s->sources = NULL;
    s->held_until = 0;
    s->listed = false;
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

enum alert_state alert_slot_state(const struct alert_slot *s, struct wire_time now)
{
    if (!slot_resolved(s, now))
        return ALERT_FIRING;
    return s->unconfirmed || (s->held_until && wire_time_to_ms(now) < s->held_until)
               ? ALERT_UNCONFIRMED
               : ALERT_RESOLVED;
}

static void slot_set_value(struct alert_slot *s, const struct alert *value)
{
    if (value == s->value)
        return;
    ASSERT(value->fp == s->fp);
    alert_release(s->value);
    s->value = alert_retain(value);
}

/* Derives the status of a listed slot from its records. Returns true if they are disputed. */
static bool slot_derive(struct alert_slot *s, struct wire_time now)
{
    const struct alert_summary sum = alert_sources_summarize(s->sources, now);
    slot_set_value(s, sum.lead->value);
    s->ends_at = sum.ends_at;
    s->updated_at = sum.updated_at;
    s->confirmed_until = sum.confirmed_until;
    s->held_until = sum.held_until;
    s->timeout = sum.lead->version.timeout;

    /* The end and its UTC offset can come from different records. The year must have four digits. */
    int64_t local_s = s->ends_at.s + s->value->ends_offset_s;
    if (UNLIKELY(local_s > SECONDS_MAX || local_s < SECONDS_MIN))
        s->ends_at.s -= s->value->ends_offset_s;
    return sum.disputed;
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
    st->tombstone_bytes_max = options->bytes_max && options->bytes_max / 8 < TOMBSTONE_BYTES_MAX
                                  ? options->bytes_max / 8
                                  : TOMBSTONE_BYTES_MAX;
    st->stopped_at = st->resumed_at = WIRE_TIME_ZERO;
    gauge_set(&st->stats.budget_bytes, (double)options->bytes_max);
    return st;
}

void alert_store_free(struct alert_store *st)
{
    if (!st)
        return;
    st->tombstone_bytes_max = 0;
    for (uint32_t i = 0; i < st->used; i++)
        if (slot_at(st, i)->listed)
            slot_unlist(st, WIRE_TIME_ZERO, slot_at(st, i));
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
    expire_tombstones(st, WIRE_TIME_ZERO);
    mem_free(st->unsaved);
    metric_stats_deinit(alert_metrics_named, alert_metrics_named_count, &st->stats);
    mem_free(st);
}

struct alert_stats *alert_store_stats(struct alert_store *st)
{
    return &st->stats;
}

void alert_store_set_replica_id(struct alert_store *st, uint64_t id)
{
    st->replica_id = id;
}

uint64_t alert_store_replica_id(const struct alert_store *st)
{
    return st->replica_id;
}

uint64_t alert_store_local_source(const struct alert_store *st, uint64_t group)
{
    return alert_source_of_group(st->replica_id, group);
}

const struct alert_budget *alert_store_budget(const struct alert_store *st)
{
    return st->budget;
}

void alert_store_set_overhead(struct alert_store *st, size_t bytes)
{
    size_t markers = st->notified.young.count + st->notified.old.count;
    alert_budget_set_overhead(st->budget, bytes + st->tombstone_bytes + st->copies_bytes +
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

/* ---- Merging ---- */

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

static bool same_content(const struct alert *v, const struct alert_spec *spec)
{
    return wire_time_cmp(v->starts_at, spec->starts_at) == 0 &&
           v->starts_offset_s == spec->starts_offset_s && v->ends_offset_s == spec->ends_offset_s &&
           str_eq(v->schema->generator_url, spec->generator_url) &&
           same_annotations(v, spec->annotations);
}

static uint32_t text_bytes_of(const struct alert *v)
{
    size_t bytes = v->annotations_at + v->schema->generator_url.n;
    struct label l;
    for (struct alert_walk w = alert_walk_annotations(v); alert_walk_next(&w, &l);)
        bytes += l.value.n;
    return u32_from_size(bytes);
}

/* Gives a record another value and takes over the caller's reference. */
static void record_set_value(struct alert_source *r, const struct alert *value)
{
    alert_release(r->value);
    r->value = value;
    r->text_bytes = text_bytes_of(value);
}

/* Returns a new value with the content of spec for a record of a slot. If the budget has no room for
 * that, the value has the times of spec and the text that the record or the slot already has, and
 * *hash receives its content hash. */
static struct alert *value_new(struct alert_store *st, struct alert_slot *s,
                               const struct alert_source *r, const struct alert_spec *spec,
                               uint64_t *hash)
{
    struct alert *value = alert_new(&st->schemas, spec);
    if (s->sources && s->sources->n > 1) {
        size_t bytes = text_bytes_of(value), before = r ? r->text_bytes : 0;
        bool grows = bytes > before + before / 8;
        if ((!grows || alert_budget_has_room(st->budget, 2 * (bytes - before))) &&
            alert_budget_charge(st->budget, spec, &s->charge))
            return value;
    } else if (alert_budget_charge(st->budget, spec, &s->charge)) {
        return value;
    }
    alert_release(value);

    const struct alert *old = r && r->value ? r->value : s->value;
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct alert_spec truncated = *spec;
    truncated.annotations = alert_annotations(old, &arena);
    truncated.generator_url = old->schema->generator_url;
    value = alert_new(&st->schemas, &truncated);
    *hash = alert_content_hash(&truncated);
    arena_deinit(&arena);
    counter_add(&st->stats.updates_truncated, 1);
    return value;
}

/* Lists an alert with the content of spec. s is its slot if that is still referenced, or NULL. The
 * slot gets the records of the tombstone, and the caller must merge at least one more. */
static enum alert_change list_new(struct alert_store *st, struct wire_time now,
                                  const struct alert_spec *spec, fingerprint fp,
                                  struct alert_slot **s)
{
    struct alert_charge charge = { 0 };
    if (!*s && !alert_budget_charge(st->budget, spec, &charge)) {
        counter_add(&st->stats.over_budget, 1);
        return ALERT_OVER_BUDGET;
    }
    if (!admit(st, now, spec, fp)) {
        alert_budget_release(st->budget, &charge);
        return ALERT_REJECTED;
    }

    ASSERT(!*s || (*s)->refs > 0); /* S2 */
    if (!*s) {
        *s = slot_new(st, fp);
        (*s)->charge = charge;
        (*s)->value = alert_new(&st->schemas, spec);
    }
    slot_list(st, *s);

    struct alert_sources *set = (*s)->sources = tombstone_take(st, fp);
    for (size_t i = 0; set && i < set->n; i++)
        record_set_value(&set->v[i], alert_retain((*s)->value));
    st->copies_bytes += copies_cost(set);
    return ALERT_NEW;
}

/* Returns how much of a record must be saved after `old` was replaced by a version with the same
 * content. A renewal can wait while the saved end is far enough ahead. One that is dated in the future
 * cannot, because a peer that lacks it would date a later resolution before it. */
static enum alert_unsaved unsaved_after(const struct alert_source *r,
                                        const struct alert_version *old, struct wire_time now)
{
    const struct alert_version *v = &r->version;
    if (v->resolved != old->resolved)
        return ALERT_UNSAVED_CONTENT;

    int64_t lag_ms = wire_time_to_ms(v->ends_at) - r->saved_end,
            lifetime_ms = wire_time_to_ms(v->ends_at) - wire_time_to_ms(now);
    bool can_wait = !v->resolved && v->timeout == old->timeout && lag_ms >= 0 &&
                    lag_ms <= RENEWAL_LAG_MS_MAX && lag_ms * 3 <= lifetime_ms &&
                    wire_time_to_ms(v->updated_at) <= wire_time_to_ms(now) + CLOCK_TOLERANCE_MS;
    return can_wait ? ALERT_UNSAVED_RENEWAL : ALERT_UNSAVED_VERSION;
}

/* Merges one record into a listed slot. Returns ALERT_OLDER, ALERT_RESENT or ALERT_CHANGED. The
 * content hash of a sender's report is computed here, and only if the content is new. */
static enum alert_change merge_record(struct alert_store *st, struct wire_time now,
                                      struct alert_slot *s, const struct alert_report *report,
                                      enum alert_origin origin)
{
    struct alert_version version = report->version;
    struct alert_source *r = alert_sources_find(s->sources, version.source);
    const struct alert_version old = r ? r->version : (struct alert_version){ 0 };
    const bool is_known = r != NULL, is_firing = wire_time_cmp(version.ends_at, now) > 0;

    const bool same = r && (report->has_content ? same_content(r->value, &report->content)
                                                : old.content == version.content);
    if (!same && !report->has_content && is_firing && !version.resolved)
        return ALERT_OLDER; /* Anti-entropy fetches the record with its content. */
    if (origin == ALERT_FROM_SENDER)
        version.content = same && r->saved_end ? old.content : alert_content_hash(&report->content);

    r = alert_sources_merge(&s->sources, &version);
    if (!r)
        return ALERT_OLDER;

    uint64_t stored_hash = version.content;
    if (!same && report->has_content && !same_content(s->value, &report->content))
        record_set_value(r, value_new(st, s, r, &report->content, &stored_hash));
    else if (!same && (report->has_content || !is_known))
        record_set_value(r, alert_retain(s->value));

    /* A peer's record keeps its hash even if its text was truncated, or it would be fetched again. */
    if (origin == ALERT_FROM_SENDER)
        r->version.content = stored_hash;

    /* A record without a saved end is new or comes from the tombstone. */
    const bool is_new = !r->saved_end || r->version.content != old.content;
    const enum alert_unsaved unsaved = is_new ? ALERT_UNSAVED_CONTENT : unsaved_after(r, &old, now);
    r->unsaved = origin == ALERT_FROM_DISK ? ALERT_SAVED
                 : unsaved > r->unsaved    ? (uint8_t)unsaved
                                           : r->unsaved;
    if (r->unsaved != ALERT_UNSAVED_RENEWAL)
        r->saved_end = wire_time_to_ms(version.ends_at);

    if (origin == ALERT_FROM_DISK && wire_time_cmp(version.updated_at, st->stopped_at) > 0 &&
        wire_time_cmp(version.updated_at, now) <= 0)
        st->stopped_at = version.updated_at;
    st->has_read_disk |= origin == ALERT_FROM_DISK;
    r->cutoff = report->cutoff;
    if (!r->cutoff && origin == ALERT_FROM_PEER &&
        wire_time_cmp(version.updated_at, st->stopped_at) <= 0)
        r->cutoff = wire_time_to_ms(st->stopped_at);
    if (is_firing || version.resolved)
        slot_set_unconfirmed(st, s, false);
    return is_new || version.timeout != old.timeout ? ALERT_CHANGED : ALERT_RESENT;
}

/* Returns when a replica first received the firing that a record reports. A clock that is ahead
 * must not postpone an escalation, so the result is not in the future. */
static wall_ms first_received_of(const struct alert_report *report, struct wire_time now)
{
    const wall_ms at = report->first_received > 0 ? report->first_received
                                                  : wire_time_to_ms(report->version.updated_at);
    return at < wire_time_to_ms(now) ? at : wire_time_to_ms(now);
}

/* Updates first_received after a merge. Within one firing it only decreases. A start time that has
 * moved past it reveals a new firing, even if this replica missed the resolution in between. */
static void update_first_received(struct alert_slot *s, wall_ms reported, bool was_resolved,
                                  struct wire_time previous_start)
{
    wall_ms *first = &s->sources->first_received;
    const bool restarted = wire_time_cmp(s->value->starts_at, previous_start) > 0 &&
                           wire_time_to_ms(s->value->starts_at) > *first;
    if (was_resolved || restarted || *first == 0 || reported < *first)
        *first = reported;
}

/* Merges records into a listed slot and updates everything that depends on them. */
static enum alert_change merge_records(struct alert_store *st, struct wire_time now,
                                       struct alert_slot *s, const struct alert_update *update,
                                       enum alert_origin origin)
{
    const bool was_resolved = alert_slot_state(s, now) == ALERT_RESOLVED;
    const struct wire_time previous_start = s->value->starts_at;
    enum alert_change change = ALERT_OLDER;
    const struct alert_report *firing = NULL; /* A record that has won and is no resolution. */

    st->copies_bytes -= copies_cost(s->sources);
    for (size_t i = 0; i < update->reports_count; i++) {
        enum alert_change one = merge_record(st, now, s, &update->reports[i], origin);
        change = one == ALERT_OLDER || change == ALERT_CHANGED ? change : one;
        if (one != ALERT_OLDER && !update->reports[i].version.resolved)
            firing = &update->reports[i];
    }
    st->copies_bytes += copies_cost(s->sources);
    if (change == ALERT_OLDER)
        return ALERT_OLDER;

    /* While the sources disagree, the order of their updates decides whether the alert inhibits. */
    if (slot_derive(s, now) && origin == ALERT_FROM_SENDER) {
        struct alert_source *r = alert_sources_find(s->sources, update->reports->version.source);
        if (r->unsaved == ALERT_UNSAVED_RENEWAL)
            r->unsaved = ALERT_UNSAVED_VERSION;
    }

    if (firing)
        update_first_received(s, first_received_of(firing, now), was_resolved, previous_start);

    st->version++;
    if (st->limit.max)
        alert_limit_moved(&st->limit, slot_name(s), s->ends_at);

    const bool is_resolved = alert_slot_state(s, now) == ALERT_RESOLVED;
    if (was_resolved != is_resolved)
        return ALERT_CHANGED;

    /* The groups may have notified the resolution already, and must not get the alert again. */
    return is_resolved && origin == ALERT_FROM_PEER ? ALERT_OLDER : change;
}

/* Returns true if a version would win against a set. */
static bool supersedes(struct alert_sources *set, const struct alert_version *version)
{
    const struct alert_source *r = alert_sources_find(set, version->source);
    if (r)
        return alert_version_compare(version, &r->version) > 0;
    for (size_t i = 0; set && set->n == ALERT_SOURCES_MAX && i < set->n; i++)
        if (alert_version_compare(version, &set->v[i].version) > 0)
            return true;
    return !set || set->n < ALERT_SOURCES_MAX;
}

/* Returns the record that causes an unlisted alert to be listed, or NULL. */
static const struct alert_report *listing_report(const struct alert_store *st, struct wire_time now,
                                                 const struct alert_update *update,
                                                 enum alert_origin origin)
{
    const struct wire_time recent = wire_time_add_ms(now, -ALERT_RECENT_MS);
    for (size_t i = 0; i < update->reports_count; i++) {
        const struct alert_report *report = &update->reports[i];
        if (report->has_content &&
            (origin != ALERT_FROM_PEER || wire_time_cmp(report->version.ends_at, recent) > 0) &&
            (origin == ALERT_FROM_SENDER ||
             supersedes(alert_store_tombstone(st, update->fp), &report->version)))
            return report;
    }
    return NULL;
}

/* Merges the records of an unlisted alert that have ended into its tombstone. */
static void merge_into_tombstone(struct alert_store *st, struct wire_time now,
                                 const struct alert_update *update)
{
    struct alert_sources *set = tombstone_take(st, update->fp);
    for (size_t i = 0; i < update->reports_count; i++) {
        const struct alert_version *version = &update->reports[i].version;
        if (version->resolved || wire_time_cmp(version->ends_at, now) <= 0)
            (void)alert_sources_merge(&set, version);
    }
    tombstone_put(st, now, update->fp, set);
}

/* Implements alert_store_merge() for the slot in *slot, which may be NULL. */
static enum alert_change merge(struct alert_store *st, struct wire_time now,
                               const struct alert_update *update, enum alert_origin origin,
                               struct alert_slot **slot)
{
    struct alert_slot *s = *slot;
    if (s && s->listed)
        return merge_records(st, now, s, update, origin);

    *slot = NULL;
    const struct alert_report *first = listing_report(st, now, update, origin);
    if (!first) {
        merge_into_tombstone(st, now, update);
        return update->reports[0].has_content ? ALERT_OLDER : ALERT_UNKNOWN;
    }

    struct alert_spec content = first->content;
    content.ends_at = first->version.ends_at;
    const enum alert_change change = list_new(st, now, &content, update->fp, &s);
    if (change == ALERT_NEW) {
        (void)merge_records(st, now, s, update, origin);
        ASSERT(s->sources); /* S4 */
        *slot = s;
    }
    return change;
}

enum alert_change alert_store_merge(struct alert_store *st, struct wire_time now,
                                    const struct alert_update *update, enum alert_origin origin,
                                    struct alert_slot **slot)
{
    ASSERT(update->reports_count > 0 && origin != ALERT_FROM_SENDER);
    *slot = alert_store_get(st, update->fp);
    return merge(st, now, update, origin, slot);
}

/* ---- Updates from senders ---- */

void alert_store_resumed(struct alert_store *st, struct wire_time since, struct wire_time now)
{
    st->suspended_at = since;
    st->resumed_at = now;
}

void alert_store_clock_set_back(struct alert_store *st, struct wire_time now)
{
    struct alert_slot *s;
    for (uint32_t i = 0; (s = alert_store_next(st, &i)) != NULL;)
        if (!slot_resolved(s, now))
            (void)slot_derive(s, now);
    st->version++;
}

/* Returns true if an update may have been queued in a socket during a suspension. Only a Prometheus
 * server is known to repeat an update that loses for this reason. */
static bool is_backlog(const struct alert_store *st, struct wire_time now,
                       const struct alert_spec *spec)
{
    return spec->source && !spec->group &&
           llabs(wire_time_to_ms(now) - wire_time_to_ms(st->resumed_at)) < BACKLOG_MS;
}

/* Returns true if a Prometheus server sent the update before the stored record `own`. It has a
 * queue for each replica, so a lagging queue can deliver the resolution of an earlier firing. */
static bool is_delayed(const struct alert_store *st, struct wire_time now,
                       const struct alert_spec *spec, const struct alert_source *own)
{
    if (!spec->source || spec->group || !own)
        return false;
    const struct alert_version *v = &own->version;
    if (is_backlog(st, now, spec) && wire_time_to_ms(spec->starts_at) <= v->episode &&
        wire_time_cmp(v->updated_at, wire_time_add_ms(st->suspended_at, BACKLOG_MS)) > 0)
        return true;

    /* An episode in the future may come from a wrong start time, which the sender can correct. */
    return wire_time_to_ms(spec->ends_at) < v->episode && v->episode <= wire_time_to_ms(now) &&
           wire_time_cmp(v->ends_at, now) > 0;
}

/* Returns true if a pending rule keeps the alert firing. That is the case after a restart, which
 * resets the rule's `for` period. An alert that expired during downtime does not qualify, because
 * the peers may have notified its resolution. */
static bool pending_extends(const struct alert_slot *s, const struct alert_source *own,
                            struct wire_time now)
{
    return s && s->listed && !(own && own->version.resolved) &&
           alert_slot_state(s, now) != ALERT_RESOLVED && !(s->unconfirmed && slot_resolved(s, now));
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

/* Returns the value with the earliest start among the one that is shown and those of the replicas on
 * which the rule group fires. Each replica mostly shows its own, so that one is not enough. */
static const struct alert *earliest_value(const struct alert_slot *s, uint64_t group,
                                          struct wire_time now)
{
    const struct alert *earliest = s->value;
    const bool may_be_overruled = s->sources->v[0].version.source == 0;
    for (size_t i = 0; group && !may_be_overruled && i < s->sources->n; i++) {
        const struct alert_source *r = &s->sources->v[i];
        if (r->version.group == group && !r->version.resolved &&
            wire_time_cmp(r->version.ends_at, now) > 0 &&
            wire_time_cmp(r->value->starts_at, earliest->starts_at) < 0)
            earliest = r->value;
    }
    return earliest;
}

/* Returns the content and the times of the record that an update creates. The end is merged with
 * the source's own record. The start is merged with the whole alert, so that it stays the same
 * while sources come and go. */
static struct alert_spec merged_spec(const struct alert_slot *s, const struct alert_source *own,
                                     const struct alert_spec *spec, struct wire_time now)
{
    if (!s || !s->listed)
        return *spec;

    struct alert_spec merged =
        own ? merge_range(own->value, own->version.ends_at, own->version.timeout, spec, now)
            : *spec;
    if (LIKELY(own && s->sources->n == 1 && !spec->group))
        return merged;

    const struct alert *earliest = earliest_value(s, spec->group, now);
    const struct alert_spec whole = merge_range(earliest, s->ends_at, s->timeout, spec, now);
    const bool was_held = spec->group && alert_slot_state(s, now) == ALERT_UNCONFIRMED;
    if (spec->pending ||
        wire_time_cmp(was_held ? earliest->starts_at : whole.starts_at, merged.starts_at) < 0) {
        merged.starts_at = earliest->starts_at;
        merged.starts_offset_s = earliest->starts_offset_s;
    }
    return merged;
}

/* Returns the version of the record that an update creates. It supersedes the source's own record
 * even if a peer's clock is ahead, and is not the record that a full set would drop. */
static struct alert_version next_version(const struct alert_store *st, struct wire_time now,
                                         const struct alert_sources *set, uint64_t source,
                                         const struct alert_spec *spec, struct wire_time ends_at)
{
    const bool backlog = is_backlog(st, now, spec);
    struct alert_spec dated = *spec;
    dated.ends_at = ends_at;
    struct alert_version v = alert_version_of(&dated, source, now);
    if (backlog)
        v.updated_at = st->suspended_at;

    wall_ms superseded_until = wire_time_to_ms(now);
    for (size_t i = 0; set && i < set->n; i++) {
        const struct alert_version *other = &set->v[i].version;
        const bool is_own = other->source == source;
        if ((is_own || !backlog || set->n == ALERT_SOURCES_MAX) &&
            wire_time_cmp(other->updated_at, v.updated_at) >= 0)
            v.updated_at = wire_time_add_ns(other->updated_at, 1);
        if ((is_own || set->n == ALERT_SOURCES_MAX) && other->episode > v.episode)
            v.episode = other->episode;
        if (wire_time_to_ms(other->ends_at) > superseded_until)
            superseded_until = wire_time_to_ms(other->ends_at);
    }

    if (v.resolved)
        v.keep_until = superseded_until + KEEP_MARGIN_MS;
    return v;
}

/* Returns true if an anonymous client reports a firing that started after its stored record `own`.
 * Another replica may have received a resolution in between, and the client may never post again. */
static bool may_fire_again(struct wire_time now, const struct alert_spec *spec,
                           const struct alert_source *own)
{
    if (!own || own->version.source)
        return false;
    const struct wire_time after = wire_time_add_ms(own->version.updated_at, REFIRING_GAP_MS);
    return wire_time_cmp(spec->starts_at, after) > 0 && wire_time_cmp(now, after) > 0;
}

enum alert_change alert_store_put(struct alert_store *st, struct wire_time now,
                                  const struct alert_spec *spec, struct alert_slot **slot)
{
    ASSERT(!wire_time_is_zero(spec->ends_at));
    const fingerprint fp = labels_fingerprint(spec->labels);
    const uint64_t source =
        spec->group && !spec->source ? alert_store_local_source(st, spec->group) : spec->source;
    const bool resolves = wire_time_cmp(spec->ends_at, now) <= 0;

    struct alert_slot *s = alert_store_get(st, fp);
    const bool listed = s && s->listed;
    struct alert_sources *set = listed ? s->sources : alert_store_tombstone(st, fp);
    struct alert_source *own = alert_sources_find(set, source);

    /* A rule repeats a resolution, which must not list a collected alert again. */
    *slot = listed ? s : NULL;
    if ((spec->pending && !pending_extends(s, own, now)) || (spec->active && resolves) ||
        (spec->group && resolves && !listed) || is_delayed(st, now, spec, own))
        return ALERT_OLDER;

    if (UNLIKELY(st->limit.max) && listed && !resolves &&
        alert_slot_state(s, now) == ALERT_RESOLVED) {
        /* The alert may have been replaced in the limit, so it must be admitted like a new one. */
        alert_limit_forget(&st->limit, slot_name(s), fp);
        if (!admit(st, now, spec, fp)) {
            *slot = NULL;
            return ALERT_REJECTED;
        }
    }

    struct alert_report report = { .has_content = true, .content = merged_spec(s, own, spec, now) };
    report.version = next_version(st, now, set, source, spec, report.content.ends_at);
    if (listed && may_fire_again(now, spec, own) && own->unsaved < ALERT_UNSAVED_VERSION)
        own->unsaved = ALERT_UNSAVED_VERSION;
    *slot = s;
    return merge(st, now, &(struct alert_update){ fp, &report, 1 }, ALERT_FROM_SENDER, slot);
}

/* ---- Downtime ---- */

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

/* Gives a cutoff to the records that have none and were not updated after `updated_until`. */
static void set_cutoffs(struct alert_store *st, struct wire_time now, struct wire_time cutoff,
                        wall_ms updated_until)
{
    struct alert_slot *s;
    for (uint32_t i = 0; (s = alert_store_next(st, &i)) != NULL;) {
        for (struct alert_source *r = s->sources->v; r < s->sources->v + s->sources->n; r++)
            if (!r->cutoff && wire_time_to_ms(r->version.updated_at) <= updated_until)
                r->cutoff = wire_time_to_ms(cutoff);
        s->confirmed_until = alert_sources_summarize(s->sources, now).confirmed_until;
    }
}

struct wire_time alert_store_stopped_at(const struct alert_store *st)
{
    return st->stopped_at;
}

void alert_store_restore_shutdown(struct alert_store *st, struct wire_time stopped_at,
                                  struct wire_time now)
{
    /* After a crash, the snapshot can be newer than the journal that is replayed over it. */
    set_cutoffs(st, now, stopped_at, wire_time_to_ms(stopped_at));
}

size_t alert_store_restored(struct alert_store *st, struct wire_time alive, struct wire_time now)
{
    struct alert_slot *s;

    /* If alerts are still unconfirmed from earlier downtime, keep that earlier time. */
    if (st->unconfirmed_count == 0)
        st->alive = alive;
    if (!st->restored_at) {
        st->restored_at = wire_time_to_ms(now);
        if (wire_time_cmp(alive, st->stopped_at) > 0 && wire_time_cmp(alive, now) <= 0)
            st->stopped_at = alive;
        if (st->has_read_disk)
            set_cutoffs(st, now, st->stopped_at, INT64_MAX);
    }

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
    /* Only rule groups are certain to report again after a suspension. */
    return wire_time_to_ms(s->updated_at) < st->restored_at ||
           (s->held_until && wire_time_cmp(s->updated_at, st->resumed_at) < 0);
}

struct wire_time alert_store_alive(const struct alert_store *st, struct wire_time now)
{
    return st->unconfirmed_count ? st->alive : now;
}

void alert_store_confirm_end(struct alert_store *st, struct alert_slot *s)
{
    slot_set_unconfirmed(st, s, false);
    s->held_until = 0;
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

bool alert_slot_may_inhibit(const struct alert_slot *source, const struct alert_slot *target,
                            struct wire_time now)
{
    return wire_time_to_ms(now) < source->confirmed_until ||
           alert_sources_inhibit(source->sources, now, target->value->starts_at);
}

/* ---- Garbage collection ---- */

/* Removes the records of sources that have stopped reporting an alert which is still in use. */
static void slot_prune(struct alert_store *st, struct wire_time now, struct alert_slot *s)
{
    st->copies_bytes -= copies_cost(s->sources);
    if (alert_sources_prune(s->sources, now))
        (void)slot_derive(s, now);
    st->copies_bytes += copies_cost(s->sources);
}

bool alert_store_gc(struct alert_store *st, enum alert_gc which, struct wire_time now,
                    uint32_t *cursor, size_t slots_max)
{
    alert_schema_table_sweep(&st->schemas, slots_max);
    for (size_t seen = 0; *cursor < st->used && seen < slots_max; seen++) {
        struct alert_slot *s = slot_at(st, (*cursor)++);
        if (s->listed && which == ALERT_GC_ALL && !slot_resolved(s, now))
            slot_prune(st, now, s);
        if (!s->listed || s->unconfirmed || alert_slot_state(s, now) != ALERT_RESOLVED ||
            (which == ALERT_GC_UNUSED && s->refs > 0))
            continue;
        slot_unlist(st, now, s);
        st->version++;
    }

    if (*cursor < st->used || which == ALERT_GC_UNUSED)
        return *cursor < st->used;
    notified_set_age(&st->notified);
    expire_tombstones(st, now);
    return false;
}

/* ---- Resolved notifications ---- */

void alert_store_mark_notified(struct alert_store *st, const struct alert_slot *s, uint64_t group)
{
    notified_set_add(&st->notified, notified_set_mark(s, group));

    for (size_t i = 0; s->listed && i < s->sources->n; i++) {
        if (s->sources->v[i].unsaved != ALERT_UNSAVED_RENEWAL)
            continue;
        s->sources->v[i].unsaved = ALERT_UNSAVED_VERSION;
        MEM_RESERVE(st->unsaved, st->unsaved_capacity, st->unsaved_count + 1);
        st->unsaved[st->unsaved_count++] = s->fp;
    }
}

struct alert_slot *alert_store_next_unsaved(struct alert_store *st)
{
    while (st->unsaved_count) {
        struct alert_slot *s = alert_store_get(st, st->unsaved[--st->unsaved_count]);
        if (s && s->listed)
            return s;
    }
    return NULL;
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
