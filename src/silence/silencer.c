/* Decides which silences mute an alert. The silencer caches, for each alert, the silences that
 * match it. The code maintains these invariants:
 *
 * - M1: A slot's cache is NULL before the first query, and afterwards a list of retained entries
 *   that match its labels, whatever their state, ordered by ID. The labels of a slot and the
 *   matchers of an entry never change.
 * - M2: A list contains every live, unexpired entry that matches, except possibly those in the
 *   store's `fresh` queue. A query therefore checks the queued entries too.
 * - M3: An entry leaves the queue once it has been checked against every listed slot that has a
 *   list. The candidates come from the alert store's label index. If they cost too much, or no
 *   matcher is exact, all slots are scanned in slices. A slot that is added behind the cursor has
 *   no list yet, and finds the entry in the silence index on its first query.
 * - M4: A query removes the dead entries that it finds.
 * - M5: A list that would exceed SILENCER_IDS_MAX is `partial`, and M2 does not hold for it. It is
 *   used while one of its entries is active, and is then rebuilt from the active entries.
 * - M6: New entries do not reach an unlisted slot. Its list is therefore rebuilt for each query, and
 *   the alert store discards it when the slot is listed again.
 * - M7: Matching through an index cannot be resumed, so it stops after MATCHER_SLICE_STEPS. A query then scans
 *   all entries in slices, and M2 holds for its list only at the end of the scan. */
#include "base/mem.h"
#include "base/minmax.h"
#include "silence/ack.h"
#include "silence/store_int.h"

/* With more candidates than this, all slots are scanned in slices instead. */
static const size_t CANDIDATES_MAX = 4096;

/* With more queued entries than this, a query uses the index instead of testing each. */
static const size_t FRESH_TESTED_MAX = 8;
static const size_t SLOTS_PER_CANDIDATE = 4; /* The cost of one candidate, in scanned slots. */

static const uint64_t COSTLY_QUERY_STEPS = 40000; /* At most a millisecond (base/regex/effort.h). */

struct silence_cache {
    uint16_t n, capacity;
    bool partial;
    bool active_only; /* The scan is rebuilding a partial list (M5). */
    bool scanning;    /* M7 */
    uint32_t cursor;  /* The next entry of the scan. */
    struct entry *v[];
};
static const struct silence_cache none; /* The shared empty list. */

struct silencer {
    struct silence_store *silences;
    struct alert_store *alerts;

    /* The position of the scan for the first queued entry, or 0 if it has not started. */
    uint32_t cursor;
    struct arena labels;    /* Holds the labels of the alert that is being examined. */
    struct ack_index *acks; /* NULL until it is first needed */
    uint64_t acks_version;  /* the version of the silence store that acks was built from */
};

static void cache_free(struct silence_cache *m)
{
    if (m == &none)
        return;
    for (uint32_t i = 0; i < m->n; i++)
        silence_entry_release(m->v[i]);
    mem_free(m);
}

static void slot_ended(void *arg, struct alert_slot *s)
{
    (void)arg;
    cache_free(s->cache[ALERT_CACHE_SILENCE]);
    s->cache[ALERT_CACHE_SILENCE] = NULL;
}

struct silencer *silencer_new(struct silence_store *silences, struct alert_store *alerts)
{
    ASSERT(!silences->has_silencer);
    struct silencer *sl = MEM_NEW(struct silencer);
    sl->silences = silences;
    sl->alerts = alerts;
    arena_init(&sl->labels, ARENA_NO_LIMIT);
    silences->has_silencer = true;
    alert_store_on_end(alerts, ALERT_CACHE_SILENCE, slot_ended, NULL);
    return sl;
}

void silencer_free(struct silencer *sl)
{
    if (!sl)
        return;
    struct alert_slot *s;
    for (uint32_t i = 0; (s = alert_store_next(sl->alerts, &i)) != NULL;)
        if (s->cache[ALERT_CACHE_SILENCE])
            slot_ended(NULL, s);

    while (silence_store_fresh(sl->silences))
        silence_store_fresh_done(sl->silences);
    sl->silences->has_silencer = false;
    ack_index_free(sl->acks);
    arena_deinit(&sl->labels);
    mem_free(sl);
}

static struct silence_cache *cache_of(struct alert_slot *s)
{
    return s->cache[ALERT_CACHE_SILENCE];
}

/* Inserts the entry into the slot's list, which must exist, unless it is a duplicate or the list is
 * full. */
static void cache_add(void *slot, struct entry *e)
{
    struct alert_slot *s = slot;
    struct silence_cache *m = cache_of(s);
    uint16_t at = m->n;
    ASSERT(!e->dead && !e->value->inert); /* M1 */
    if (m->partial)
        return;
    for (uint32_t i = 0; i < m->n; i++)
        if (m->v[i] == e)
            return;
    if (m->n == SILENCER_IDS_MAX) {
        m->partial = true;
        return;
    }

    if (m->n == m->capacity) {
        uint16_t capacity = m->capacity ? (uint16_t)(m->capacity * 2) : 1;
        const struct silence_cache header = *m;
        m = mem_realloc(m == &none ? NULL : m, sizeof *m + capacity * sizeof(struct entry *));
        *m = header;
        m->capacity = capacity;
        s->cache[ALERT_CACHE_SILENCE] = m;
    }

    while (at > 0 && str_cmp(m->v[at - 1]->value->id, e->value->id) > 0) {
        m->v[at] = m->v[at - 1];
        at--;
    }
    ASSERT(m->n < m->capacity && m->capacity <= SILENCER_IDS_MAX); /* M5 */
    m->v[at] = e;
    m->n++;
    e->refs++;
}

/* ---- Matching new silences ---- */

static struct labels labels_of(struct silencer *sl, const struct alert_slot *s)
{
    arena_reset(&sl->labels);
    return alert_labels(s->value, &sl->labels);
}

/* Returns false if the entry cannot mute, whatever the time. A silence that a client has expired thus
 * costs nothing more. */
static bool needs_matching(const struct entry *e)
{
    return !e->dead && !e->value->inert &&
           wire_time_cmp(e->value->ends_at, e->value->updated_at) != 0;
}

static bool entry_matches(struct silencer *sl, const struct entry *e, struct labels ls)
{
    for (size_t i = 0; i < e->value->sets_count; i++)
        if (silence_store_match_set(sl->silences, e->value, i, ls))
            return true;
    return false;
}

static void add_if_matches(struct silencer *sl, struct alert_slot *s, struct entry *e)
{
    if (cache_of(s) && !cache_of(s)->partial && entry_matches(sl, e, labels_of(sl, s)))
        cache_add(s, e);
}

/* Sets *best to the set's most selective exact matcher and returns its number of candidates.
 * Returns SIZE_MAX if the set has no such matcher. */
static size_t candidates_count(const struct silencer *sl, const struct matchers *set,
                               const struct matcher **best)
{
    size_t least = SIZE_MAX;
    for (size_t i = 0; i < set->n; i++) {
        const struct matcher_keys keys = matcher_keys_of(&set->v[i]);
        size_t n = keys.values_count, count = 0;
        for (size_t k = 0; k < n; k++) {
            const uint32_t *indexes;
            count += alert_store_candidates(sl->alerts, set->v[i].name, keys.values[k], &indexes);
        }
        if (n && count < least) {
            least = count;
            *best = &set->v[i];
        }
    }
    return least;
}

/* Returns false if the count of steps reaches steps_end before all candidates are matched. */
static bool match_candidates(struct silencer *sl, struct entry *e, const struct matcher *m,
                             uint64_t steps_end)
{
    const struct matcher_keys keys = matcher_keys_of(m);
    size_t n = keys.values_count;
    ASSERT(n > 0); /* Without an exact matcher, all slots are scanned instead (M3). */
    for (size_t k = 0; k < n; k++) {
        const uint32_t *indexes;
        size_t count = alert_store_candidates(sl->alerts, m->name, keys.values[k], &indexes);
        for (size_t i = 0; i < count; i++) {
            struct alert_slot *s = alert_store_at(sl->alerts, indexes[i]);
            if (sl->silences->steps >= steps_end)
                return false;
            if (s)
                add_if_matches(sl, s, e);
        }
    }
    return true;
}

/* Matches the entry through the label index. Returns false if there are too many candidates or
 * they take too many steps. */
static bool match_by_index(struct silencer *sl, struct entry *e, size_t *work)
{
    ASSERT(e->queued && !e->value->inert); /* M3 */
    size_t total = 0;
    const struct matcher *best = NULL;
    for (size_t i = 0; i < e->value->sets_count; i++) {
        size_t count = candidates_count(sl, &e->value->sets[i], &best);
        if (count > CANDIDATES_MAX - total)
            return false;
        total += count;
    }

    uint64_t steps_before = sl->silences->steps;
    for (size_t i = 0; i < e->value->sets_count; i++) {
        candidates_count(sl, &e->value->sets[i], &best);
        if (!match_candidates(sl, e, best, steps_before + MATCHER_SLICE_STEPS))
            return false;
    }
    *work += 1 + total * SLOTS_PER_CANDIDATE +
             (sl->silences->steps - steps_before) / MATCHER_STEPS_PER_ALERT;
    return true;
}

/* Performs one slice of a scan over all slots. Returns true when the scan is complete. */
static bool match_by_scan(struct silencer *sl, struct entry *e, size_t slots_max, size_t *work)
{
    for (; *work < slots_max; ++*work) {
        struct alert_slot *s = alert_store_next(sl->alerts, &sl->cursor);
        if (!s)
            return true;

        uint64_t steps_before = sl->silences->steps;
        add_if_matches(sl, s, e);
        *work += (sl->silences->steps - steps_before) / MATCHER_STEPS_PER_ALERT;
    }
    return false;
}

bool silencer_pending(const struct silencer *sl)
{
    return silence_store_fresh(sl->silences) != NULL;
}

bool silencer_step(struct silencer *sl, size_t slots_max)
{
    struct entry *e;
    size_t work = 0;
    while ((e = silence_store_fresh(sl->silences)) != NULL && work < slots_max) {
        bool done = !needs_matching(e) || (sl->cursor == 0 && match_by_index(sl, e, &work)) ||
                    match_by_scan(sl, e, slots_max, &work);
        if (!done)
            break;
        sl->cursor = 0;
        silence_store_fresh_done(sl->silences);
    }
    return silencer_pending(sl);
}

/* ---- Queries ---- */

/* Creates the slot's list, or adds the queued entries that match (M2). Returns false if that takes
 * more than a slice. */
static bool cache_update(struct silencer *sl, struct wire_time now, struct alert_slot *s)
{
    struct silence_store *st = sl->silences;
    const uint64_t steps_end = st->steps + MATCHER_SLICE_STEPS;
    if (!s->listed && cache_of(s))
        slot_ended(NULL, s); /* M6 */

    bool missing = !cache_of(s);
    if (missing)
        s->cache[ALERT_CACHE_SILENCE] = (void *)(uintptr_t)&none;

    size_t fresh = cache_of(s)->partial ? 0 : st->fresh_count;
    if (missing || fresh > FRESH_TESTED_MAX)
        return silence_store_visit(st, steps_end, now, labels_of(sl, s), cache_add, s);

    for (size_t i = 0; i < fresh; i++) {
        struct entry *e = st->fresh[st->fresh_first + i];
        ASSERT(e->queued); /* M2 */
        if (st->steps >= steps_end)
            return false;
        if (needs_matching(e))
            add_if_matches(sl, s, e);
    }
    return true;
}

static void begin_scan(struct alert_slot *s)
{
    if (cache_of(s) == &none)
        s->cache[ALERT_CACHE_SILENCE] = MEM_NEW(struct silence_cache);
    cache_of(s)->scanning = true;
    cache_of(s)->cursor = 0;
}

/* Performs one slice of the slot's scan over all entries, and returns true when it is complete. */
static bool continue_scan(struct silencer *sl, struct wire_time now, struct alert_slot *s)
{
    const struct silence_store *st = sl->silences;
    const uint64_t steps_end = st->steps + MATCHER_SLICE_STEPS;
    const struct labels ls = labels_of(sl, s);
    while (cache_of(s)->cursor < st->entries_count && !cache_of(s)->partial) {
        if (st->steps >= steps_end)
            return false;
        struct entry *e = st->entries[cache_of(s)->cursor++];
        if (!e || e->value->inert)
            continue;
        const enum silence_state state = silence_state_at(e->value, now);
        const bool wanted =
            state == SILENCE_ACTIVE || (state == SILENCE_PENDING && !cache_of(s)->active_only);
        if (wanted && entry_matches(sl, e, ls))
            cache_add(s, e);
    }
    cache_of(s)->scanning = false;
    return true;
}

/* Counts the active entries of a list and writes up to ids_max IDs. It also removes dead entries
 * (M4). */
static size_t collect_active(struct silence_cache *m, struct wire_time now, struct str *ids,
                             size_t ids_max)
{
    if (m == &none)
        return 0;
    size_t active = 0;
    uint16_t kept = 0, n = m->n;
    for (uint32_t i = 0; i < n; i++) {
        struct entry *e = m->v[i];
        if (e->dead) {
            silence_entry_release(e);
            continue;
        }
        m->v[kept++] = e;
        if (silence_state_at(e->value, now) != SILENCE_ACTIVE)
            continue;
        ASSERT(!e->value->uncompiled); /* silencer_get() must find every ID that is returned. */
        if (active < ids_max)
            ids[active] = e->value->id;
        active++;
    }
    m->n = kept;
    return active;
}

struct query_context {
    struct alert_slot *slot;
    struct wire_time now;
};

static void add_if_active(void *arg, struct entry *e)
{
    const struct query_context *a = arg;
    if (silence_state_at(e->value, a->now) == SILENCE_ACTIVE)
        cache_add(a->slot, e);
}

/* Completes a list that was rebuilt from the active entries only (M5). */
static size_t end_rebuild(struct wire_time now, struct alert_slot *s, struct str *ids,
                          size_t ids_max)
{
    const size_t active = collect_active(cache_of(s), now, ids, ids_max);
    if (active) {
        cache_of(s)->partial = true;
        cache_of(s)->active_only = false;
    } else {
        slot_ended(NULL, s);
    }
    return active;
}

size_t silencer_query(struct silencer *sl, struct wire_time now, struct alert_slot *s,
                      struct str *ids, size_t ids_max)
{
    if (cache_of(s) && cache_of(s)->scanning) {
        if (!continue_scan(sl, now, s))
            return SILENCER_UNFINISHED;
        if (cache_of(s)->active_only)
            return end_rebuild(now, s, ids, ids_max);
    } else if (!cache_update(sl, now, s)) {
        begin_scan(s);
        return SILENCER_UNFINISHED;
    }

    size_t active = collect_active(cache_of(s), now, ids, ids_max);
    if (active || !cache_of(s)->partial)
        return active;

    /* No entry of the partial list is active, so rebuild it from the active silences (M5). */
    cache_free(cache_of(s));
    s->cache[ALERT_CACHE_SILENCE] = (void *)(uintptr_t)&none;
    if (silence_store_visit(sl->silences, sl->silences->steps + MATCHER_SLICE_STEPS, now,
                            labels_of(sl, s), add_if_active, &(struct query_context){ s, now }))
        return end_rebuild(now, s, ids, ids_max);
    begin_scan(s);
    cache_of(s)->active_only = true;
    return SILENCER_UNFINISHED;
}

size_t silencer_query_cached(struct wire_time now, struct alert_slot *s, struct str *ids,
                             size_t ids_max)
{
    return cache_of(s) ? collect_active(cache_of(s), now, ids, ids_max) : 0;
}

struct cost_estimate {
    struct labels labels;
    bool queued_only; /* The other entries have been matched already (M2). */
    uint64_t steps;
};

static void add_cost(void *arg, struct entry *entry, size_t set)
{
    struct cost_estimate *estimate = arg;
    const struct silence *silence = entry->value;
    if (silence->match_steps <= SILENCE_COMPLEX_STEPS || !needs_matching(entry) ||
        (estimate->queued_only && !entry->queued))
        return;

    size_t longest = 0;
    for (size_t i = 0; i < silence->sets[set].n; i++) {
        const struct matcher *matcher = &silence->sets[set].v[i];
        if (matcher->re)
            longest = max_size(longest, labels_get(estimate->labels, matcher->name).n);
    }
    estimate->steps += silence->match_steps * longest / REGEX_COST_VALUE_BYTES;
}

bool silencer_query_is_costly(struct silencer *sl, const struct alert_slot *s)
{
    const bool is_cached = s->listed && silencer_has_cached(s);
    if (sl->silences->by_id.count == 0 || (is_cached && !silencer_pending(sl)))
        return false;

    struct cost_estimate estimate = {
        .labels = labels_of(sl, s),
        .queued_only = is_cached && sl->silences->fresh_count <= FRESH_TESTED_MAX,
    };
    silence_index_visit(&sl->silences->index, estimate.labels, add_cost, &estimate);
    return estimate.steps > COSTLY_QUERY_STEPS;
}

struct prediction {
    struct wire_time now;
    bool is_silenced;
};

static void note_if_active(void *arg, struct entry *e)
{
    struct prediction *p = arg;
    p->is_silenced |= silence_state_at(e->value, p->now) == SILENCE_ACTIVE;
}

bool silencer_predict(struct silencer *sl, struct wire_time now, struct labels labels)
{
    struct prediction p = { .now = now };
    const uint64_t steps_end = sl->silences->steps + MATCHER_SLICE_STEPS;
    return silence_store_visit(sl->silences, steps_end, now, labels, note_if_active, &p) &&
           p.is_silenced;
}

bool silencer_has_cached(const struct alert_slot *s)
{
    const struct silence_cache *cache = s->cache[ALERT_CACHE_SILENCE];
    return cache && !cache->scanning;
}

uint64_t silencer_steps(const struct silencer *sl)
{
    return sl->silences->steps;
}

const struct silence *silencer_get(const struct silencer *sl, struct str id)
{
    return silence_store_get(sl->silences, id);
}

const struct ack_index *silencer_acks(struct silencer *sl, struct wire_time now)
{
    if (sl->acks && sl->acks_version == sl->silences->version)
        return sl->acks;

    struct silence_view *view = silence_store_view(sl->silences);
    ack_index_free(sl->acks);
    sl->acks = ack_index_new(view, now);
    sl->acks_version = view->version;
    silence_view_release(view);
    return sl->acks;
}
