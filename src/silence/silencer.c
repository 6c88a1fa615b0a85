/* Decides which silences mute an alert. The silencer caches, for each alert, the silences that
 * match it. The code maintains these invariants:
 *
 * - M1: A slot's cache is NULL before the first query, and afterwards a list of retained entries
 *   that match its labels, whatever their state, ordered by ID. The labels of a slot and the
 *   matchers of an entry never change.
 * - M2: A list contains every live, unexpired entry that matches, except possibly those in the
 *   store's `unmatched` queue. A query therefore checks the queued entries too.
 * - M3: An entry leaves the queue once it has been checked against every slot that has a
 *   list. The candidates come from the alert store's label index. If they cost too much, or no
 *   matcher is exact, all slots are scanned in slices. A slot that is added behind the cursor has
 *   no list yet, and finds the entry in the silence index on its first query.
 * - M4: A query removes the dead entries that it finds.
 * - M5: A list that would exceed SILENCER_IDS_MAX or the free memory is `partial`, and M2 does not
 *   hold for it. It is used while one of its entries is active, and is then rebuilt from the active
 *   entries.
 * - M6: A query stops after MATCHER_SLICE_STEPS, and the next one continues its scan of the index.
 *   If the index has changed in between, it scans all entries instead, because those never move.
 *   M2 holds for the list only at the end of the scan. */
#include "base/mem.h"
#include "base/minmax.h"
#include "silence/ack.h"
#include "silence/store_int.h"

/* With more candidates than this, all slots are scanned in slices instead. */
static const size_t CANDIDATES_MAX = 4096;

/* With more queued entries than this, a query uses the index instead of testing each. */
static const size_t UNMATCHED_TESTED_MAX = 8;
static const size_t SLOTS_PER_CANDIDATE = 4; /* The cost of one candidate, in scanned slots. */

static const size_t SHORT_LIST_MAX = 8; /* A longer list must be admitted by the memory policy. */

static const uint64_t COSTLY_QUERY_STEPS = 40000; /* At most a millisecond (base/regex/effort.h). */

struct silence_cache {
    uint16_t n, capacity;
    bool partial;     /* Some matching entries are missing (M5). */
    bool active_only; /* The scan is rebuilding a partial list (M5). */
    bool scanning;    /* A scan is in progress (M6). */
    bool scans_index; /* It reads index_version of the index, and not all entries. */
    uint32_t cursor;  /* The next position of the scan. */
    uint32_t index_version;
    struct entry *v[];
};
static const struct silence_cache
    empty_cache; /* Shared by all slots without a match, and never written. */

struct silencer {
    struct silence_store *silences;
    struct alert_store *alerts;

    /* The position of the scan for the first queued entry, or 0 if it has not started. */
    uint32_t cursor;
    struct arena labels; /* Holds the labels of the alert that is being examined. */
    size_t capacity;     /* The total capacity of all lists, in entries. */
};

struct query_context {
    struct silencer *silencer;
    struct alert_slot *slot;
    struct wire_time now;
};

static void drop_cache(void *arg, struct alert_slot *slot)
{
    struct silencer *silencer = arg;
    struct silence_cache *cache = slot->cache[ALERT_CACHE_SILENCE];
    slot->cache[ALERT_CACHE_SILENCE] = NULL;
    if (cache == &empty_cache)
        return;
    for (uint32_t i = 0; i < cache->n; i++)
        silence_entry_release(cache->v[i]);
    silencer->capacity -= cache->capacity;
    mem_free(cache);
}

struct silencer *silencer_new(struct silence_store *silences, struct alert_store *alerts)
{
    ASSERT(!silences->has_silencer);
    struct silencer *silencer = MEM_NEW(struct silencer);
    silencer->silences = silences;
    silencer->alerts = alerts;
    arena_init(&silencer->labels, ARENA_NO_LIMIT);
    silences->has_silencer = true;
    alert_store_on_end(alerts, ALERT_CACHE_SILENCE, drop_cache, silencer);
    return silencer;
}

void silencer_free(struct silencer *silencer)
{
    if (!silencer)
        return;
    struct alert_slot *slot;
    for (uint32_t i = 0; (slot = alert_store_next(silencer->alerts, &i)) != NULL;)
        if (slot->cache[ALERT_CACHE_SILENCE])
            drop_cache(silencer, slot);

    while (silence_store_peek_unmatched(silencer->silences))
        silence_store_pop_unmatched(silencer->silences);
    silencer->silences->has_silencer = false;
    arena_deinit(&silencer->labels);
    mem_free(silencer);
}

static struct silence_cache *cache_of(struct alert_slot *slot)
{
    return slot->cache[ALERT_CACHE_SILENCE];
}

/* Returns whether a full list of matching silences may double its capacity.
 *
 * An API request that lists the alerts copies the IDs in all lists, so memory for that copy must
 * remain free. The memory policy keeps a quarter of a consumer's size free, so the size that is
 * passed to it is four times that of the copy. */
static bool may_grow(const struct silencer *silencer, size_t capacity)
{
    if (capacity < SHORT_LIST_MAX)
        return true;
    return capacity < SILENCER_IDS_MAX &&
           memory_admit(silencer->silences->options.memory, MEMORY_QUERIES,
                        4 * silencer->capacity * sizeof(struct str),
                        capacity * sizeof(struct entry *)) == MEMORY_GRANT;
}

/* Inserts the entry into the slot's list, which must exist, unless it is a duplicate or the list is
 * full. */
static void cache_insert(struct silencer *silencer, struct alert_slot *slot, struct entry *entry)
{
    struct silence_cache *cache = cache_of(slot);
    uint16_t at = cache->n;
    ASSERT(!entry->dead && !entry->value->inert); /* M1 */
    if (cache->partial)
        return;
    for (uint32_t i = 0; i < cache->n; i++)
        if (cache->v[i] == entry)
            return;
    if (cache->n == cache->capacity && !may_grow(silencer, cache->capacity)) {
        cache->partial = true;
        return;
    }

    if (cache->n == cache->capacity) {
        uint16_t capacity = cache->capacity ? (uint16_t)(cache->capacity * 2) : 1;
        const struct silence_cache header = *cache;
        cache = mem_realloc(cache == &empty_cache ? NULL : cache,
                            sizeof *cache + capacity * sizeof(struct entry *));
        *cache = header;
        cache->capacity = capacity;
        silencer->capacity += (size_t)(capacity - header.capacity);
        slot->cache[ALERT_CACHE_SILENCE] = cache;
    }

    while (at > 0 && str_cmp(cache->v[at - 1]->value->id, entry->value->id) > 0) {
        cache->v[at] = cache->v[at - 1];
        at--;
    }
    ASSERT(cache->n < cache->capacity && cache->capacity <= SILENCER_IDS_MAX); /* M5 */
    cache->v[at] = entry;
    cache->n++;
    entry->refs++;
}

/* ---- Matching new silences ---- */

static struct labels labels_of(struct silencer *silencer, const struct alert_slot *slot)
{
    arena_reset(&silencer->labels);
    return alert_labels(slot->value, &silencer->labels);
}

/* Returns false if the entry cannot mute, whatever the time. That includes a silence that a client
 * has expired, whose end equals its update time. */
static bool needs_matching(const struct entry *entry)
{
    return !entry->dead && !entry->value->inert &&
           wire_time_cmp(entry->value->ends_at, entry->value->updated_at) != 0;
}

static bool entry_matches(struct silencer *silencer, const struct entry *entry,
                          struct labels labels)
{
    for (size_t i = 0; i < entry->value->sets_count; i++)
        if (silence_store_match_set(silencer->silences, entry->value, i, labels))
            return true;
    return false;
}

static void add_if_matches(struct silencer *silencer, struct alert_slot *slot, struct entry *entry)
{
    if (cache_of(slot) && !cache_of(slot)->partial &&
        entry_matches(silencer, entry, labels_of(silencer, slot)))
        cache_insert(silencer, slot, entry);
}

/* Sets *best to the set's most selective exact matcher and returns its number of candidates.
 * Returns SIZE_MAX if the set has no such matcher. */
static size_t candidates_count(const struct silencer *silencer, const struct matchers *set,
                               const struct matcher **best)
{
    size_t least = SIZE_MAX;
    for (size_t i = 0; i < set->n; i++) {
        const struct matcher_keys keys = matcher_keys_of(&set->v[i]);
        size_t values_count = keys.values_count, count = 0;
        for (size_t k = 0; k < values_count; k++) {
            const uint32_t *indexes;
            count +=
                alert_store_candidates(silencer->alerts, set->v[i].name, keys.values[k], &indexes);
        }
        if (values_count && count < least) {
            least = count;
            *best = &set->v[i];
        }
    }
    return least;
}

/* Returns false if the count of steps reaches steps_end before all candidates are matched. */
static bool match_candidates(struct silencer *silencer, struct entry *entry,
                             const struct matcher *matcher, uint64_t steps_end)
{
    const struct matcher_keys keys = matcher_keys_of(matcher);
    size_t values_count = keys.values_count;
    ASSERT(values_count > 0); /* Without an exact matcher, all slots are scanned instead (M3). */
    for (size_t k = 0; k < values_count; k++) {
        const uint32_t *indexes;
        size_t count =
            alert_store_candidates(silencer->alerts, matcher->name, keys.values[k], &indexes);
        for (size_t i = 0; i < count; i++) {
            struct alert_slot *slot = alert_store_at(silencer->alerts, indexes[i]);
            if (silencer->silences->steps >= steps_end)
                return false;
            if (slot)
                add_if_matches(silencer, slot, entry);
        }
    }
    return true;
}

/* Matches the entry through the label index. Returns false if there are too many candidates or
 * they take too many steps. */
static bool match_by_index(struct silencer *silencer, struct entry *entry, size_t *work)
{
    ASSERT(entry->queued && !entry->value->inert); /* M3 */
    size_t total = 0;
    const struct matcher *best = NULL;
    for (size_t i = 0; i < entry->value->sets_count; i++) {
        size_t count = candidates_count(silencer, silence_selector(entry->value, i), &best);
        if (count > CANDIDATES_MAX - total)
            return false;
        total += count;
    }

    uint64_t steps_before = silencer->silences->steps;
    for (size_t i = 0; i < entry->value->sets_count; i++) {
        /* This call only selects `best` for the set. */
        candidates_count(silencer, silence_selector(entry->value, i), &best);
        if (!match_candidates(silencer, entry, best, steps_before + MATCHER_SLICE_STEPS))
            return false;
    }
    *work += 1 + total * SLOTS_PER_CANDIDATE +
             (silencer->silences->steps - steps_before) / MATCHER_STEPS_PER_ALERT;
    return true;
}

/* Performs one slice of a scan over all slots. Returns true when the scan is complete. */
static bool match_by_scan(struct silencer *silencer, struct entry *entry, size_t slots_max,
                          size_t *work)
{
    for (; *work < slots_max; ++*work) {
        struct alert_slot *slot = alert_store_next(silencer->alerts, &silencer->cursor);
        if (!slot)
            return true;

        uint64_t steps_before = silencer->silences->steps;
        add_if_matches(silencer, slot, entry);
        *work += (silencer->silences->steps - steps_before) / MATCHER_STEPS_PER_ALERT;
    }
    return false;
}

bool silencer_pending(const struct silencer *silencer)
{
    return silence_store_peek_unmatched(silencer->silences) != NULL;
}

bool silencer_step(struct silencer *silencer, size_t slots_max)
{
    struct entry *entry;
    size_t work = 0;
    while ((entry = silence_store_peek_unmatched(silencer->silences)) != NULL && work < slots_max) {
        bool done = !needs_matching(entry);
        if (!done && silencer->cursor == 0)
            done = match_by_index(silencer, entry, &work);
        if (!done)
            done = match_by_scan(silencer, entry, slots_max, &work);
        if (!done)
            break;
        silencer->cursor = 0;
        silence_store_pop_unmatched(silencer->silences);
    }
    return silencer_pending(silencer);
}

/* ---- Queries ---- */

static void add_match(void *arg, struct entry *entry)
{
    const struct query_context *query = arg;
    cache_insert(query->silencer, query->slot, entry);
}

static void add_if_active(void *arg, struct entry *entry)
{
    const struct query_context *query = arg;
    if (silence_entry_state(query->silencer->silences, entry, query->now) == SILENCE_ACTIVE)
        add_match(arg, entry);
}

/* Makes the next query of the slot scan a version of the index from a position on. */
static void suspend_scan(struct alert_slot *slot, uint32_t index_version, size_t position)
{
    if (cache_of(slot) == &empty_cache)
        slot->cache[ALERT_CACHE_SILENCE] = MEM_NEW(struct silence_cache);
    struct silence_cache *cache = cache_of(slot);
    cache->scanning = true;
    cache->scans_index = true;
    cache->index_version = index_version;
    cache->cursor = u32_from_size(position);
}

/* Performs one slice of a scan of the index, and calls `add` with a struct query_context for each
 * match. Returns true if the scan is complete, and otherwise suspends it. */
static bool scan_index(struct query_context query, size_t position,
                       void (*add)(void *arg, struct entry *entry))
{
    struct silence_store *store = query.silencer->silences;
    const uint32_t index_version = store->index.version;
    if (silence_store_visit(store, store->steps + MATCHER_SLICE_STEPS, &position, query.now,
                            labels_of(query.silencer, query.slot), add, &query))
        return true;
    suspend_scan(query.slot, index_version, position);
    return false;
}

/* Creates the slot's list, or adds the queued entries that match (M2). If that takes more than a
 * slice, it leaves a suspended scan and returns false. */
static bool cache_update(struct silencer *silencer, struct wire_time now, struct alert_slot *slot)
{
    struct silence_store *store = silencer->silences;
    const uint64_t steps_end = store->steps + MATCHER_SLICE_STEPS;
    bool missing = !cache_of(slot);
    if (missing)
        slot->cache[ALERT_CACHE_SILENCE] = discard_const(&empty_cache);

    size_t unmatched = cache_of(slot)->partial ? 0 : store->unmatched_count;
    if (missing || unmatched > UNMATCHED_TESTED_MAX)
        return scan_index((struct query_context){ silencer, slot, now }, /*position=*/0, add_match);

    for (size_t i = 0; i < unmatched; i++) {
        struct entry *entry = store->unmatched[store->unmatched_first + i];
        ASSERT(entry->queued); /* M2 */
        if (store->steps >= steps_end) {
            suspend_scan(slot, store->index.version, /*position=*/0);
            return false;
        }
        if (needs_matching(entry))
            add_if_matches(silencer, slot, entry);
    }
    return true;
}

/* Performs one slice of the slot's scan over all entries, and returns true when it is complete. */
static bool scan_entries(struct silencer *silencer, struct wire_time now, struct alert_slot *slot)
{
    struct silence_store *store = silencer->silences;
    const uint64_t steps_end = store->steps + MATCHER_SLICE_STEPS;
    const struct labels labels = labels_of(silencer, slot);
    while (cache_of(slot)->cursor < store->entries_count && !cache_of(slot)->partial) {
        if (store->steps >= steps_end)
            return false;
        struct entry *entry = store->entries[cache_of(slot)->cursor++];
        store->steps += LOOKUP_STEPS;
        if (!entry || entry->value->inert)
            continue;
        const enum silence_state state = silence_entry_state(silencer->silences, entry, now);
        const bool wanted =
            state == SILENCE_ACTIVE || (state == SILENCE_PENDING && !cache_of(slot)->active_only);
        if (wanted && entry_matches(silencer, entry, labels))
            cache_insert(silencer, slot, entry);
    }
    return true;
}

/* Performs the next slice of the slot's scan (M6), and returns true when it is complete. */
static bool continue_scan(struct silencer *silencer, struct wire_time now, struct alert_slot *slot)
{
    struct silence_cache *cache = cache_of(slot);
    if (cache->scans_index && cache->index_version != silencer->silences->index.version) {
        cache->scans_index = false;
        cache->cursor = 0;
    }

    bool is_complete = cache->partial; /* Such a list takes no further entry. */
    if (!is_complete && cache->scans_index)
        is_complete = scan_index((struct query_context){ silencer, slot, now }, cache->cursor,
                                 cache->active_only ? add_if_active : add_match);
    else if (!is_complete)
        is_complete = scan_entries(silencer, now, slot);
    cache_of(slot)->scanning = !is_complete; /* The list may have moved. */
    return is_complete;
}

/* Counts the active entries of a list and writes up to ids_max IDs. It also removes dead entries
 * (M4). */
static size_t collect_active(const struct silencer *silencer, struct silence_cache *cache,
                             struct wire_time now, struct str *ids, size_t ids_max)
{
    if (cache == &empty_cache)
        return 0;
    size_t active = 0;
    uint16_t kept = 0, n = cache->n;
    for (uint32_t i = 0; i < n; i++) {
        struct entry *entry = cache->v[i];
        if (entry->dead) {
            silence_entry_release(entry);
            continue;
        }
        cache->v[kept++] = entry;
        if (silence_entry_state(silencer->silences, entry, now) != SILENCE_ACTIVE)
            continue;
        ASSERT(!entry->value->uncompiled); /* silencer_get() must find every ID that is returned. */
        if (active < ids_max)
            ids[active] = entry->value->id;
        active++;
    }
    cache->n = kept;
    return active;
}

/* Completes a list that was rebuilt from the active entries only, and returns their number. It
 * lacks the pending silences, so it stays partial (M5). An empty one is dropped, and the next query
 * builds a complete list. */
static size_t end_rebuild(struct silencer *silencer, struct wire_time now, struct alert_slot *slot,
                          struct str *ids, size_t ids_max)
{
    const size_t active = collect_active(silencer, cache_of(slot), now, ids, ids_max);
    if (active) {
        cache_of(slot)->partial = true;
        cache_of(slot)->active_only = false;
    } else {
        drop_cache(silencer, slot);
    }
    return active;
}

size_t silencer_query(struct silencer *silencer, struct wire_time now, struct alert_slot *slot,
                      struct str *ids, size_t ids_max)
{
    if (cache_of(slot) && cache_of(slot)->scanning) {
        if (!continue_scan(silencer, now, slot))
            return SILENCER_UNFINISHED;
        if (cache_of(slot)->active_only)
            return end_rebuild(silencer, now, slot, ids, ids_max);
    } else if (!cache_update(silencer, now, slot)) {
        return SILENCER_UNFINISHED;
    }

    size_t active = collect_active(silencer, cache_of(slot), now, ids, ids_max);
    if (active || !cache_of(slot)->partial)
        return active;

    /* No entry of the partial list is active, so rebuild it from the active silences (M5). */
    drop_cache(silencer, slot);
    slot->cache[ALERT_CACHE_SILENCE] = discard_const(&empty_cache);
    if (scan_index((struct query_context){ silencer, slot, now }, /*position=*/0, add_if_active))
        return end_rebuild(silencer, now, slot, ids, ids_max);
    cache_of(slot)->active_only = true;
    return SILENCER_UNFINISHED;
}

size_t silencer_query_cached(const struct silencer *silencer, struct wire_time now,
                             struct alert_slot *slot, struct str *ids, size_t ids_max)
{
    return cache_of(slot) ? collect_active(silencer, cache_of(slot), now, ids, ids_max) : 0;
}

bool silencer_foresee(struct silencer *silencer, struct wire_time now, struct alert_slot *slot,
                      struct wire_time at, wall_ms *change)
{
    if (!silencer_query_is_costly(silencer, slot))
        (void)silencer_query(silencer, now, slot, /*ids=*/nullptr, /*ids_max=*/0);
    const bool mutes =
        silencer_query_cached(silencer, at, slot, /*ids=*/nullptr, /*ids_max=*/0) > 0;

    const struct silence_cache *cache = cache_of(slot);
    for (size_t i = 0; cache && i < cache->n; i++)
        *change = min_i64(*change, silence_entry_next_change(silencer->silences, cache->v[i], at));
    return mutes;
}

struct cost_estimate {
    struct labels labels;
    bool queued_only; /* The other entries have been matched already (M2). */
    uint64_t steps;
};

/* Adds the estimated steps of one matcher set to a struct cost_estimate, if it has yet to be
 * matched. Stops the lookup once the query is known to be costly. */
static bool add_cost(void *arg, struct entry *entry, size_t set)
{
    struct cost_estimate *estimate = arg;
    const struct silence *silence = entry->value;
    estimate->steps += LOOKUP_STEPS;
    if (!needs_matching(entry) || (estimate->queued_only && !entry->queued) ||
        !silence_has_equalities(silence, set, estimate->labels, &estimate->steps))
        return estimate->steps <= COSTLY_QUERY_STEPS;

    size_t longest = 0;
    for (size_t i = 0; i < silence->sets[set].n; i++) {
        const struct matcher *matcher = &silence->sets[set].v[i];
        if (matcher->re)
            longest = max_size(longest, labels_get(estimate->labels, matcher->name).n);
    }
    estimate->steps += silence->match_steps * longest / REGEX_COST_VALUE_BYTES;
    estimate->steps += silence->sets[set].n * LOOKUP_STEPS;
    return estimate->steps <= COSTLY_QUERY_STEPS;
}

bool silencer_query_is_costly(struct silencer *silencer, const struct alert_slot *slot)
{
    const bool is_cached = silencer_has_cached(slot);
    if (silencer->silences->by_id.count == 0 || (is_cached && !silencer_pending(silencer)))
        return false;

    struct cost_estimate estimate = {
        .labels = labels_of(silencer, slot),
        .queued_only = is_cached && silencer->silences->unmatched_count <= UNMATCHED_TESTED_MAX,
    };
    silence_index_visit(&silencer->silences->index, estimate.labels, /*start=*/0, add_cost,
                        &estimate);
    return estimate.steps > COSTLY_QUERY_STEPS;
}

struct prediction {
    const struct silence_store *store;
    struct wire_time now;
    bool is_silenced;
};

static void note_if_active(void *arg, struct entry *entry)
{
    struct prediction *prediction = arg;
    if (silence_entry_state(prediction->store, entry, prediction->now) == SILENCE_ACTIVE)
        prediction->is_silenced = true;
}

bool silencer_predict(struct silencer *silencer, struct wire_time now, struct labels labels)
{
    struct prediction prediction = { .store = silencer->silences, .now = now };
    const uint64_t steps_end = silencer->silences->steps + MATCHER_SLICE_STEPS;
    return silence_store_visit(silencer->silences, steps_end, &(size_t){ 0 }, now, labels,
                               note_if_active, &prediction) &&
           prediction.is_silenced;
}

bool silencer_has_cached(const struct alert_slot *slot)
{
    const struct silence_cache *cache = slot->cache[ALERT_CACHE_SILENCE];
    return cache && !cache->scanning;
}

size_t silencer_matches_max(const struct silencer *silencer)
{
    return silencer->capacity;
}

uint64_t silencer_steps(const struct silencer *silencer)
{
    return silencer->silences->steps;
}

const struct silence *silencer_get(const struct silencer *silencer, struct str id)
{
    return silence_store_get(silencer->silences, id);
}

const struct ack_index *silence_store_acks(const struct silence_store *store)
{
    return store->acks;
}

const struct ack_index *silencer_acks(const struct silencer *silencer)
{
    return silencer->silences->acks;
}
