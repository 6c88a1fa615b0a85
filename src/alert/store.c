/* The alert store.
 *
 * Slots live in chunks that never move; a slot's number is its place in them and is reused after its end. The index by
 * fingerprint leads to a slot as long as it lives.
 *
 *            put, merge                    gc                      last reference
 *   (none) ------------->  listed  ------------------>  unlisted ------------------>  (none)
 *                            ^  |  gc, no reference          |
 *                            |  +----------------------------|----------------------> (none)
 *                            +-------------------------------+  put, merge: the same slot again
 *
 * S1  listed slots: in the index by fingerprint, in the label index, counted in `count`.
 * S2  unlisted slots: in the index by fingerprint, refs > 0, in nothing else.
 * S3  held implies listed.
 *
 * The path that matters is the unchanged re-send: fingerprint, one lookup, a comparison of annotations, two stores. */
#include "alert/store.h"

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
enum {
    BACKLOG_MS = 2000
}; /* around the end of a pause, in which what waited in the sockets is read */

/* An alert whose end was moved forward. Until the end that it had, older records of it are still about that say it fires: with a
 * peer that was away, or with who recorded the wire. This outlasts the alert's collection, so that they do not bring it back. */
enum { CUTS_MAX = 100000 };
struct cut {
    struct wire_time at, until;
};

struct end_hook {
    void (*end)(void *arg, struct alert_slot *s);
    void *arg;
};
struct alert_store {
    struct alert_slot **chunks;
    size_t chunks_count, chunks_capacity;
    uint32_t used;  /* slots ever taken: numbers below it may be alive */
    uint32_t *free; /* numbers that are free again */
    size_t free_count, free_capacity;
    struct fp_index by_fp;
    size_t count; /* listed */
    size_t held_count;
    struct wire_time alive; /* of the process before, as alert_store_restored() was told */
    wall_ms restored_at;    /* the first time */
    uint64_t version, stamp;
    struct alert_families families;
    struct label_index labels;
    struct limit limit;
    struct told told;
    struct map64 cuts; /* by fingerprint */
    struct alert_voice_news voice_news;
    wall_ms doubted_at; /* what was heard until then counts less than what peers say */
    bool names_in_metrics;
    struct end_hook hooks[ALERT_MEMOS];
    struct alert_stats stats;
};

const struct metric_desc alert_metrics[] = {
    METRIC(GAUGE, struct alert_stats, limit, "alertmanager_alerts_per_alert_limit",
           "Value of --alerts.per-alertname-limit; 0 means unlimited."),
    METRIC(COUNTER, struct alert_stats, limited, "alertmanager_alerts_limited_total",
           "Alerts discarded because their alertname had reached --alerts.per-alertname-limit."),
};
const size_t alert_metrics_count = ARRAY_LEN(alert_metrics);
const struct metric_desc alert_metrics_named[] = {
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
    ASSERT(index < ALERT_SLOTS_MAX); /* admit() */
    if (index >> CHUNK_BITS == st->chunks_count) {
        MEM_RESERVE(st->chunks, st->chunks_capacity, st->chunks_count + 1);
        st->chunks[st->chunks_count++] = mem_alloc_array(CHUNK_SLOTS, sizeof(struct alert_slot));
    }
    struct alert_slot *s = slot_at(st, index);
    ASSERT(!s->value); /* not alive */
    *s = (struct alert_slot){ .fp = fp, .index = index };
    fp_index_add(&st->by_fp, fp, index);
    return s;
}

/* The slot is neither listed nor referenced: it ends. */
static void slot_end(struct alert_store *st, struct alert_slot *s)
{
    ASSERT(!s->listed);
    ASSERT(s->refs == 0);
    ASSERT(!s->held && !s->voices); /* S2, S3 */
    for (size_t i = 0; i < ALERT_MEMOS; i++)
        if (s->memo[i] && st->hooks[i].end)
            st->hooks[i].end(st->hooks[i].arg, s);
    fp_index_remove(&st->by_fp, s->fp, s->index);
    alert_release(s->value);
    MEM_RESERVE(st->free, st->free_capacity, st->free_count + 1);
    st->free[st->free_count++] = s->index;
    *s = (struct alert_slot){ 0 };
}

void alert_slot_retain(struct alert_slot *s)
{
    ASSERT(s->listed || s->refs > 0); /* S2: it is alive */
    s->refs++;
    ASSERT(s->refs != 0);
}

void alert_slot_release(struct alert_store *st, struct alert_slot *s)
{
    ASSERT(s->refs > 0);
    s->refs--;
    if (s->refs == 0 && !s->listed)
        slot_end(st, s);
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

static void slot_set_held(struct alert_store *st, struct alert_slot *s, bool held)
{
    if (s->held == held)
        return;
    ASSERT(s->listed); /* S3 */
    s->held = held;
    st->held_count = held ? st->held_count + 1 : st->held_count - 1;
    ASSERT(st->held_count <= st->count);
}

static void slot_unlist(struct alert_store *st, struct alert_slot *s)
{
    ASSERT(s->listed && st->count > 0); /* S1 */
    slot_set_held(st, s, false);
    mem_free(s->voices);
    s->voices = NULL;
    s->listed = false;
    st->count--;
    alert_label_index_remove(&st->labels, s->value, s->index, slot_has_label, st);
    alert_limit_forget(&st->limit, slot_name(s), s->fp);
    if (s->refs == 0)
        slot_end(st, s);
}

static bool slot_resolved(const struct alert_slot *s, struct wire_time now)
{
    return wire_time_cmp(s->ends_at, now) <= 0 && !wire_time_is_zero(s->ends_at);
}

enum alert_state alert_slot_state(const struct alert_slot *s, struct wire_time now)
{
    if (!slot_resolved(s, now))
        return ALERT_FIRING;
    return s->held ? ALERT_HELD : ALERT_RESOLVED;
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
    s->value = alert_new(&st->families, spec);
    ASSERT(s->value->fp == s->fp);
    slot_set_times(s, spec);
    alert_release(before);
}

/* ---- Life of the store ---- */

struct alert_store *alert_store_new(const struct alert_store_options *options)
{
    struct alert_store *st = MEM_NEW(struct alert_store);
    st->limit.max =
        options->per_alertname_limit > 0 ? size_from_i64(options->per_alertname_limit) : 0;
    st->names_in_metrics = options->names_in_metrics;
    metric_stats_init(alert_metrics_named, alert_metrics_named_count, &st->stats);
    gauge_set(&st->stats.limit, (double)st->limit.max);
    return st;
}

static void note_cut(struct alert_store *st, const struct alert_slot *s, struct wire_time ends_at,
                     struct wire_time updated_at)
{
    if (LIKELY(wire_time_cmp(ends_at, s->ends_at) >= 0))
        return;
    struct cut *c = map64_get(&st->cuts, s->fp);
    if (!c && st->cuts.count >= CUTS_MAX)
        return;
    if (!c)
        map64_put(&st->cuts, s->fp, c = MEM_NEW(struct cut));
    ASSERT(st->cuts.count <= CUTS_MAX);
    c->at = updated_at;
    if (wire_time_cmp(s->ends_at, c->until) > 0)
        c->until = s->ends_at;
}

static bool was_cut(const struct alert_store *st, struct wire_time now, fingerprint fp,
                    struct wire_time updated_at)
{
    const struct cut *c = map64_get(&st->cuts, fp);
    return c && wire_time_cmp(now, c->until) < 0 && wire_time_cmp(updated_at, c->at) < 0;
}

/* Those that have run out; now NULL: all. */
static void forget_cuts(struct alert_store *st, const struct wire_time *now)
{
    struct map64 kept = { 0 };
    struct cut *c;
    for (size_t cursor = 0; (c = map64_next(&st->cuts, &cursor)) != NULL;) {
        if (now && wire_time_cmp(*now, c->until) < 0)
            map64_put(&kept, map64_key_at(&st->cuts, cursor), c);
        else
            mem_free(c);
    }
    map64_deinit(&st->cuts);
    st->cuts = kept;
}

void alert_store_free(struct alert_store *st)
{
    if (!st)
        return;
    for (uint32_t i = 0; i < st->used; i++)
        if (slot_at(st, i)->listed)
            slot_unlist(st, slot_at(st, i));
    ASSERT(st->free_count == st->used);            /* a reference was not given back */
    ASSERT(st->count == 0 && st->held_count == 0); /* S1, S3 */
    for (size_t i = 0; i < st->chunks_count; i++)
        mem_free(st->chunks[i]);
    mem_free(st->chunks);
    mem_free(st->free);
    fp_index_deinit(&st->by_fp);
    alert_label_index_deinit(&st->labels);
    alert_families_deinit(&st->families);
    alert_limit_deinit(&st->limit);
    alert_told_deinit(&st->told);
    forget_cuts(st, NULL);
    mem_free(st->voice_news.v);
    metric_stats_deinit(alert_metrics_named, alert_metrics_named_count, &st->stats);
    mem_free(st);
}

struct alert_stats *alert_store_stats(struct alert_store *st)
{
    return &st->stats;
}

uint64_t alert_store_stamp(struct alert_store *st)
{
    return ++st->stamp;
}

void alert_store_on_end(struct alert_store *st, enum alert_memo which,
                        void (*end)(void *arg, struct alert_slot *s), void *arg)
{
    ASSERT(which < ALERT_MEMOS);
    st->hooks[which] = (struct end_hook){ end, arg };
}

/* ---- Changes ---- */

static bool admit(struct alert_store *st, struct wire_time now, const struct alert_spec *spec,
                  fingerprint fp)
{
    struct str alertname = labels_get(spec->labels, STR("alertname"));
    bool room = st->used - st->free_count < ALERT_SLOTS_MAX &&
                alert_limit_admit(&st->limit, now, alertname, fp, spec->ends_at, st);
    if (!room)
        counter_add(&st->stats.limited, 1);
    if (!room && st->names_in_metrics)
        counter_add(metric_vec_counter(st->stats.limited_named, &alertname), 1);
    return room;
}

/* An alert that is not listed: a new slot, or one that is still referenced and comes back. */
static enum alert_change put_new(struct alert_store *st, struct wire_time now,
                                 const struct alert_spec *spec, fingerprint fp,
                                 struct alert_slot *s, struct alert_slot **out)
{
    if (!admit(st, now, spec, fp)) {
        *out = NULL;
        return ALERT_REFUSED;
    }
    ASSERT(!s || s->refs > 0); /* S2 */
    if (!s)
        s = slot_new(st, fp);
    slot_set_value(st, s, spec);
    slot_list(st, s);
    ASSERT(!s->held && !s->voices); /* nothing is left of an earlier life */
    st->version++;
    *out = s;
    return ALERT_NEW;
}

static bool same_annotations(const struct alert *a, struct labels ls)
{
    if (a->family->annotations_count != ls.n)
        return false;
    struct label ours;
    struct alert_walk w = alert_walk_annotations(a);
    for (size_t i = 0; alert_walk_next(&w, &ours); i++)
        if (!str_eq(ours.name, ls.v[i].name) || !str_eq(ours.value, ls.v[i].value))
            return false;
    return true;
}

/* Equal but for ends_at, updated_at: the stored value can stay. */
static bool same_value(const struct alert_slot *s, const struct alert_spec *spec)
{
    const struct alert *v = s->value;
    return s->timeout == spec->timeout && wire_time_cmp(v->starts_at, spec->starts_at) == 0 &&
           v->starts_offset_s == spec->starts_offset_s && v->ends_offset_s == spec->ends_offset_s &&
           str_eq(v->family->generator_url, spec->generator_url) &&
           same_annotations(v, spec->annotations);
}

/* What follows when the times or the value of a listed slot were replaced; `change`, or more if it came to be resolved or
 * firing by that. */
static enum alert_change slot_changed(struct alert_store *st, struct wire_time now,
                                      struct alert_slot *s, bool was_resolved,
                                      enum alert_change change)
{
    ASSERT(s->listed); /* S2 */
    slot_set_held(st, s, false);
    st->version++;
    if (st->limit.max)
        alert_limit_moved(&st->limit, slot_name(s), s->ends_at);
    return was_resolved != slot_resolved(s, now) ? ALERT_CHANGED : change;
}

/* The listed slot becomes what spec says. */
static enum alert_change put_known(struct alert_store *st, struct wire_time now,
                                   const struct alert_spec *spec, struct alert_slot *s)
{
    bool was_resolved = alert_slot_state(s, now) == ALERT_RESOLVED;
    note_cut(st, s, spec->ends_at, spec->updated_at);
    if (LIKELY(same_value(s, spec))) {
        slot_set_times(s, spec);
        return slot_changed(st, now, s, was_resolved, ALERT_RESENT);
    }
    slot_set_value(st, s, spec);
    return slot_changed(st, now, s, was_resolved, ALERT_CHANGED);
}

/* What is stored, as far as merging looks at it. */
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

/* ---- Voices ---- */

static bool spec_resolved(const struct alert_spec *spec, struct wire_time now)
{
    return wire_time_cmp(spec->ends_at, now) <= 0;
}

static void add_voice_news(struct alert_store *st, struct alert_voice voice)
{
    struct alert_voice_news *news = &st->voice_news;
    MEM_RESERVE(news->v, news->capacity, news->n + 1);
    news->v[news->n++] = voice;
}

/* What the source of a listed slot's alert says is noted, for peers too. Nobody in particular speaks for all. */
static void hear(struct alert_store *st, struct wire_time now, const struct alert_spec *spec,
                 struct alert_slot *s)
{
    ASSERT(s->listed); /* S2: the others have no voices */
    wall_ms now_ms = wire_time_to_ms(now);
    bool resolved = spec_resolved(spec, now);
    if (spec->source == 0) {
        mem_free(resolved ? s->voices : NULL);
        s->voices = resolved ? NULL : s->voices;
        return;
    }
    const struct voice_said said = { spec->source,
                                     resolved ? now_ms : wire_time_to_ms(spec->ends_at) + 1, true };
    if (voices_hear(&s->voices, now_ms, &said))
        add_voice_news(st, (struct alert_voice){ s->fp, said.source, said.ends_at });
}

/* The source says that the alert has ended, and another that it fires: it goes on as long as that one says. */
static enum alert_change outvoiced(struct alert_store *st, struct wire_time now,
                                   struct alert_slot *s, wall_ms until)
{
    ASSERT(until > wire_time_to_ms(now));
    s->ends_at = wire_time_from_ms(until);
    s->timeout = false;
    return slot_changed(st, now, s, false, ALERT_RESENT);
}

struct alert_voice_news *alert_store_voice_news(struct alert_store *st)
{
    return &st->voice_news;
}

bool alert_store_repeat_voice(struct alert_store *st, struct wire_time now, uint64_t source,
                              enum alert_repeat which, uint32_t *cursor, size_t max)
{
    const struct alert_slot *s;
    wall_ms now_ms = wire_time_to_ms(now);
    while (st->voice_news.n < max && (s = alert_store_next(st, cursor)) != NULL) {
        wall_ms until = which == ALERT_REPEAT_ALL ? voices_of_until(s->voices, now_ms, source) : 0;
        if (until || voices_overrule(s->voices, now_ms, source))
            add_voice_news(st, (struct alert_voice){ s->fp, source, until ? until : now_ms });
    }
    return st->voice_news.n >= max;
}

void alert_store_doubt_voices(struct alert_store *st, struct wire_time now)
{
    st->doubted_at = wire_time_to_ms(now);
}

/* An end that was heard before the alert began is of an earlier time; so may be one from before a pause, or from its backlog. */
static bool has_lost_its_voices(const struct alert_store *st, const struct alert_slot *s,
                                struct wire_time now)
{
    wall_ms began = wire_time_to_ms(s->value->starts_at), listens = st->doubted_at + BACKLOG_MS;
    return voices_are_over(s->voices, wire_time_to_ms(now), began > listens ? began : listens) &&
           alert_slot_state(s, now) == ALERT_FIRING;
}

bool alert_store_hear(struct alert_store *st, struct wire_time now, const struct alert_voice *voice)
{
    struct alert_slot *s = alert_store_get(st, voice->fp);
    wall_ms now_ms = wire_time_to_ms(now);
    if (!s || !s->listed || voice->source == 0)
        return false;
    (void)voices_hear(&s->voices, now_ms,
                      &(struct voice_said){ voice->source, voice->ends_at, false });
    return voice->ends_at <= now_ms && has_lost_its_voices(st, s, now);
}

struct alert_slot *alert_store_silence(struct alert_store *st, struct wire_time now,
                                       uint64_t source, uint32_t *cursor)
{
    struct alert_slot *s;
    wall_ms now_ms = wire_time_to_ms(now);
    while ((s = alert_store_next(st, cursor)) != NULL)
        if (voices_silence(s->voices, now_ms, source) && has_lost_its_voices(st, s, now))
            return s;
    return NULL;
}

/* ---- From senders and peers ---- */

static bool in_backlog(const struct alert_store *st, struct wire_time now)
{
    return llabs(wire_time_to_ms(now) - st->doubted_at) < BACKLOG_MS;
}

/* Is the instant after `since`, and no time of receipt from the backlog? */
static bool before_waking(const struct alert_store *st, struct wire_time since, struct wire_time t)
{
    return wire_time_cmp(t, since) > 0 && wire_time_to_ms(t) < st->doubted_at - BACKLOG_MS / 10;
}

/* An end that waited for a stopped process may be none: "fires until then" reads the same once it is then. It was said by that time,
 * so whatever a peer heard later counts more. */
static bool is_old_end(const struct alert_store *st, struct wire_time now,
                       const struct alert_spec *spec)
{
    return spec_resolved(spec, now) && in_backlog(st, now) &&
           wire_time_to_ms(spec->ends_at) < st->doubted_at;
}

/* The backlog is read in any order. The latest start is kept, to know an end that comes after it for that of an earlier time. */
static void keep_later_start(const struct alert_store *st, struct alert_spec *merged,
                             const struct alert_spec *said)
{
    if (!before_waking(st, merged->starts_at, said->starts_at) ||
        wire_time_cmp(said->starts_at, merged->ends_at) > 0)
        return;
    merged->starts_at = said->starts_at;
    merged->starts_offset_s = said->starts_offset_s;
}

/* A Prometheus has a queue for each replica, and one may lag: the end is of a time before the alert fired anew. Among peers that
 * replica would end it for all. */
static bool ends_earlier_time(const struct alert_slot *s, struct wire_time now,
                              const struct alert_spec *spec, uint64_t source)
{
    return wire_time_cmp(spec->ends_at, s->value->starts_at) < 0 && spec_resolved(spec, now) &&
           !slot_resolved(s, now) && source &&
           source == alert_source_of_url(s->value->family->generator_url);
}

/* What is pending speaks of an alert that fires; of one that is held, others may have told the end. */
static bool pending_counts(struct alert_store *st, struct wire_time now,
                           const struct alert_spec *spec, struct alert_slot *s)
{
    if (!s || !s->listed || slot_resolved(s, now))
        return false;
    if (spec->withdrawn && voices_silence(s->voices, wire_time_to_ms(now), spec->source))
        add_voice_news(st, (struct alert_voice){ s->fp, spec->source, wire_time_to_ms(now) });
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
    if (UNLIKELY(is_old_end(st, now, spec))) {
        *slot = s;
        if (s && s->listed &&
            (before_waking(st, spec->ends_at, s->updated_at) ||
             before_waking(st, spec->ends_at, s->value->starts_at)))
            return ALERT_OLDER;
        dated = *spec;
        dated.updated_at = spec->ends_at;
        spec = &dated;
    }
    if (!s || !s->listed) {
        enum alert_change change = put_new(st, now, spec, fp, s, slot);
        if (*slot)
            hear(st, now, spec, *slot);
        return change;
    }
    if (UNLIKELY(st->limit.max) && alert_slot_state(s, now) == ALERT_RESOLVED &&
        !spec_resolved(spec, now)) {
        alert_limit_forget(&st->limit, slot_name(s),
                           fp); /* it may have lost its place: it asks for one like a new alert */
        if (!admit(st, now, spec, fp)) {
            *slot = NULL;
            return ALERT_REFUSED;
        }
    }
    *slot = s;
    if (UNLIKELY(ends_earlier_time(s, now, spec, spec->source)))
        return ALERT_OLDER;
    hear(st, now, spec, s);
    wall_ms until =
        spec_resolved(spec, now) ? voices_until(s->voices, wire_time_to_ms(now), VOICES_ALL) : 0;
    if (until && alert_slot_state(s, now) != ALERT_RESOLVED)
        return outvoiced(st, now, s, until);
    struct alert_spec stored = stored_times(s), fresh = *spec;
    if (wire_time_cmp(fresh.updated_at, stored.updated_at) <=
        0) /* a peer's clock is ahead: what we say last is newest */
        fresh.updated_at = wire_time_add_ns(stored.updated_at, 1);
    struct alert_spec merged = alert_spec_merge(&stored, &fresh, now);
    if (UNLIKELY(in_backlog(st, now))) {
        keep_later_start(st, &merged, &stored);
        keep_later_start(st, &merged, &fresh);
    }
    return put_known(st, now, &merged, s);
}

/* Does (ends, updated) beat what the slot has? */
static bool is_newer(const struct alert_slot *s, struct wire_time ends_at,
                     struct wire_time updated_at)
{
    int order = wire_time_cmp(updated_at, s->updated_at);
    return order > 0 || (order == 0 && wire_time_cmp(ends_at, s->ends_at) > 0);
}

/* A peer says that the alert has ended, and somebody tells this node that it fires: the peer has not heard of that yet. All other
 * voices have ended, then: it would have heard them. */
static bool contradicts(const struct alert_store *st, struct alert_slot *s, struct wire_time now,
                        struct wire_time ends_at)
{
    wall_ms now_ms = wire_time_to_ms(now);
    if (wire_time_cmp(ends_at, now) > 0)
        return false;
    if (voices_until(s->voices, now_ms, st->doubted_at))
        return true;
    voices_end_all(s->voices, now_ms);
    return false;
}

enum alert_change alert_store_merge(struct alert_store *st, struct wire_time now,
                                    const struct alert_spec *spec, struct alert_slot **slot)
{
    fingerprint fp = labels_fingerprint(spec->labels);
    struct alert_slot *s = alert_store_get(st, fp);
    *slot = NULL;
    if (!s || !s->listed)
        return was_cut(st, now, fp, spec->updated_at) ? ALERT_OLDER
                                                      : put_new(st, now, spec, fp, s, slot);
    *slot = s;
    if (!is_newer(s, spec->ends_at, spec->updated_at) ||
        ends_earlier_time(s, now, spec, alert_source_of_url(spec->generator_url)) ||
        contradicts(st, s, now, spec->ends_at))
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
    if (!is_newer(s, ends_at, updated_at) || contradicts(st, s, now, ends_at))
        return ALERT_OLDER;
    bool was_resolved = alert_slot_state(s, now) == ALERT_RESOLVED;
    note_cut(st, s, ends_at, updated_at);
    s->ends_at = ends_at;
    s->updated_at = updated_at;
    return slot_changed(st, now, s, was_resolved, ALERT_RESENT);
}

/* Has it run out in the gap, or has a long one left it less time than it took? Its sender's next round may come too late then. */
static bool gap_used_it_up(const struct alert_slot *s, struct wire_time alive, struct wire_time now)
{
    struct wire_time since = wire_time_cmp(s->updated_at, alive) > 0 ? s->updated_at : alive;
    int64_t gap_ms = wire_time_to_ms(now) - wire_time_to_ms(since);
    return wire_time_cmp(s->ends_at, alive) > 0 &&
           slot_resolved(s, wire_time_add_ms(now, gap_ms < ALERT_LONG_GAP_MS ? 0 : gap_ms));
}

size_t alert_store_restored(struct alert_store *st, struct wire_time alive, struct wire_time now)
{
    struct alert_slot *s;
    if (st->held_count == 0) /* else there was a gap before this one */
        st->alive = alive;
    if (!st->restored_at)
        st->restored_at = wire_time_to_ms(now);
    for (uint32_t i = 0; (s = alert_store_next(st, &i)) != NULL;) {
        bool resolved_by_sender = wire_time_cmp(s->ends_at, s->updated_at) <= 0;
        if (!resolved_by_sender && gap_used_it_up(s, alive, now))
            slot_set_held(st, s, true);
    }
    st->version++;
    return st->held_count;
}

bool alert_store_is_from_before(const struct alert_store *st, const struct alert_slot *s)
{
    return wire_time_to_ms(s->updated_at) < st->restored_at;
}

struct wire_time alert_store_alive(const struct alert_store *st, struct wire_time now)
{
    return st->held_count ? st->alive : now;
}

void alert_store_release(struct alert_store *st, struct alert_slot *s)
{
    slot_set_held(st, s, false);
    st->version++;
}

size_t alert_store_release_held(struct alert_store *st)
{
    size_t released = st->held_count;
    struct alert_slot *s;
    for (uint32_t i = 0; st->held_count && (s = alert_store_next(st, &i)) != NULL;)
        slot_set_held(st, s, false);
    ASSERT(st->held_count == 0); /* S3 */
    if (released)
        st->version++;
    return released;
}

bool alert_store_gc(struct alert_store *st, enum alert_gc which, struct wire_time now,
                    uint32_t *cursor, size_t slots_max)
{
    alert_families_sweep(&st->families, slots_max);
    for (size_t seen = 0; *cursor < st->used && seen < slots_max; seen++) {
        struct alert_slot *s = slot_at(st, (*cursor)++);
        if (!s->listed || s->held || !slot_resolved(s, now) ||
            (which == ALERT_GC_UNUSED && s->refs > 0))
            continue;
        slot_unlist(st, s);
        st->version++;
    }
    if (*cursor < st->used || which == ALERT_GC_UNUSED)
        return *cursor < st->used;
    alert_told_age(&st->told);
    forget_cuts(st, &now);
    return false;
}

/* ---- What was told ---- */

void alert_store_tell(struct alert_store *st, const struct alert_slot *s, uint64_t group)
{
    alert_told_add(&st->told, alert_told_mark(s, group));
}

bool alert_store_was_told(const struct alert_store *st, const struct alert_slot *s, uint64_t group)
{
    return alert_told_has(&st->told, alert_told_mark(s, group));
}

struct buf *alert_store_told_news(struct alert_store *st)
{
    return &st->told.news;
}

void alert_store_write_told(const struct alert_store *st, struct buf *out)
{
    alert_told_write(&st->told, out);
}

void alert_store_restore_told(struct alert_store *st, struct str marks)
{
    alert_told_read(&st->told, marks);
}

/* ---- Queries ---- */

size_t alert_store_count(const struct alert_store *st)
{
    return st->count;
}

size_t alert_store_held_count(const struct alert_store *st)
{
    return st->held_count;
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
