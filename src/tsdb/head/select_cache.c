/* The cache of selector results (see select_cache_int.h). Entries are keyed by the text of the
 * matchers. Series ids ascend, so an entry needs to remember only the next unassigned id to find
 * the series that were created after it. */
#include "tsdb/head/select_cache_int.h"

#include "base/mem.h"
#include "base/regex/effort.h"
#include "tsdb/head/head_int.h"

/* The most matching, in the units of regex_steps(), that one lookup does while it holds the
 * locks. */
enum { LOCKED_STEPS_MAX = 1000000 };

struct selection {
    uint32_t *ids; /* Sorted by the labels of the series. */
    size_t n, capacity;
    uint32_t next_id; /* Series from this id onward have not been matched yet. */
    char text[];
};

void select_cache_init(struct select_cache *cache)
{
    *cache = (struct select_cache){ 0 };
    mutex_init(&cache->lock);
}

static void clear_entries(struct select_cache *cache)
{
    struct selection *entry;
    for (size_t cursor = 0; (entry = map_next(&cache->by_text, &cursor)) != NULL;) {
        mem_free(entry->ids);
        mem_free(entry);
    }
    map_reset(&cache->by_text);
    cache->ids = 0;
    cache->text_bytes = 0;
}

void select_cache_deinit(struct select_cache *cache)
{
    clear_entries(cache);
    map_deinit(&cache->by_text);
    map64_deinit(&cache->seen);
    buf_deinit(&cache->text);
    mutex_deinit(&cache->lock);
}

static struct str text_of(struct select_cache *cache, const struct matchers *matchers)
{
    buf_reset(&cache->text);
    matchers_write(&cache->text, matchers);
    return buf_view(&cache->text);
}

static const struct head_series *series_of(struct head *head, uint32_t id)
{
    uint32_t slot = memindex_slot(&head->index, id);
    return slot ? head_at(head, slot - 1) : NULL;
}

/* Inserts a series into an entry at its position in label order. */
static void insert(struct head *head, struct selection *entry, uint32_t id)
{
    const struct head_series *series = series_of(head, id);
    size_t lo = 0, hi = entry->n;
    while (lo < hi) {
        size_t mid = lo + (hi - lo) / 2;
        if (head_compare_series(head, series_of(head, entry->ids[mid]), series) < 0)
            lo = mid + 1;
        else
            hi = mid;
    }

    MEM_RESERVE(entry->ids, entry->capacity, entry->n + 1);
    memmove(entry->ids + lo + 1, entry->ids + lo, (entry->n - lo) * sizeof *entry->ids);
    entry->ids[lo] = id;
    entry->n++;
}

/* Tests the matchers that are not regular expressions. If they all match, adds the cost of the
 * others to *steps and returns true. */
static bool may_match(const struct matchers *matchers, struct labels labels, uint64_t *steps)
{
    uint64_t regex_total = 0;
    for (size_t i = 0; i < matchers->n; i++) {
        const struct str value = labels_get(labels, matchers->v[i].name);
        if (matchers->v[i].re)
            regex_total += regex_steps(matchers->v[i].re, value.n + 1);
        else if (!matcher_matches_value(&matchers->v[i], value))
            return false;
    }
    *steps += regex_total;
    return true;
}

/* Matches the series that were created since the last use, and inserts them. Removed series must
 * have been dropped from the entry first. Costly matching is left to merge_newer(). Returns false
 * if the arena is full. */
static bool add_newer(struct head *head, const struct matchers *matchers, struct arena *arena,
                      struct selection *entry)
{
    uint64_t steps = 0;
    for (; entry->next_id < head->index.next_id; entry->next_id++) {
        const struct head_series *series = series_of(head, entry->next_id);
        if (!series)
            continue;
        struct label *label_buffer =
            arena_try_alloc_array(arena, series->labels_count, sizeof *label_buffer);
        if (!label_buffer)
            return false;
        const struct labels labels = series_labels_in(head, series, label_buffer);
        if (!may_match(matchers, labels, &steps))
            continue;
        if (steps > LOCKED_STEPS_MAX)
            break;
        if (matchers_match(matchers, labels))
            insert(head, entry, entry->next_id);
    }
    return true;
}

/* Translates the ids to slots, and drops removed series from the entry. */
static void find_slots(struct head *head, struct selection *entry, uint32_t *slots)
{
    size_t kept = 0;
    for (size_t i = 0; i < entry->n; i++) {
        uint32_t id = entry->ids[i];
        uint32_t slot = memindex_slot(&head->index, id);
        entry->ids[kept] = id;
        slots[kept] = slot - 1;
        if (slot != 0)
            kept++;
    }
    entry->n = kept;
}

/* Returns the slots of an entry, after adding the newer series if they are few. Returns false if
 * the arena is full. */
static bool refresh_entry(struct head *head, const struct matchers *matchers, struct arena *arena,
                          struct selection *entry, uint32_t **slots)
{
    ASSERT(entry->next_id <=
           head->index.next_id); /* Ids only ascend (invariant X1 in memindex.c). */
    const size_t newer = head->index.next_id - entry->next_id;
    const bool few = newer <= SELECT_CACHE_NEWER_MAX;
    *slots = arena_try_alloc_array(arena, entry->n + (few ? newer : 0), sizeof **slots);
    if (!*slots)
        return false;

    find_slots(head, entry, *slots);
    size_t before = entry->n;
    if (few && !add_newer(head, matchers, arena, entry))
        return false;
    if (entry->n != before)
        find_slots(head, entry, *slots);
    return true;
}

/* Returns how many of the n sorted slots have labels that precede those of `slot`. */
static size_t count_before(struct head *head, const uint32_t *slots, size_t n, uint32_t slot)
{
    size_t lo = 0, hi = n;
    while (lo < hi) {
        const size_t mid = lo + (hi - lo) / 2;
        if (head_compare_series(head, head_at(head, slots[mid]), head_at(head, slot)) < 0)
            lo = mid + 1;
        else
            hi = mid;
    }
    return lo;
}

/* Finds the matching series from first_id onward in the postings lists, and merges them into the
 * sorted *slots. Only they have to be sorted. Returns false on failure. */
static bool merge_newer(struct head *head, const struct matchers *matchers, struct arena *arena,
                        uint32_t first_id, uint32_t **slots, size_t *n)
{
    struct err ignored;
    uint32_t *newer;
    size_t count;
    if (!head_matching(head, matchers, first_id, arena, &newer, &count, &ignored))
        return false;

    uint32_t *merged = count ? arena_try_alloc_array(arena, *n + count, sizeof *merged) : NULL;
    if (merged) {
        head_sort(head, newer, count);
        size_t copied = 0;
        for (size_t i = 0; i < count; i++) {
            const size_t run = count_before(head, *slots + copied, *n - copied, newer[i]);
            memcpy(merged + copied + i, *slots + copied, run * sizeof *merged);
            copied += run;
            merged[copied + i] = newer[i];
        }
        memcpy(merged + copied + count, *slots + copied, (*n - copied) * sizeof *merged);
        *slots = merged;
        *n += count;
    }

    return merged || count == 0;
}

bool select_cache_get(struct head *head, const struct matchers *matchers, struct arena *arena,
                      uint32_t **slots, size_t *n)
{
    struct select_cache *cache = &head->select_cache;
    mutex_lock(&cache->lock);
    struct selection *entry = map_get(&cache->by_text, text_of(cache, matchers));

    bool ok = false;
    if (entry) {
        ASSERT(cache->ids >= entry->n);
        cache->ids -= entry->n;
        ok = refresh_entry(head, matchers, arena, entry, slots);
        cache->ids += entry->n;
    }

    *n = ok ? entry->n : 0;
    const uint32_t unmatched_id = ok ? entry->next_id : 0;
    mutex_unlock(&cache->lock);
    if (!ok || unmatched_id == head->index.next_id)
        return ok;

    /* Postings are matched without the cache's lock, because that can take long and needs a lock of
     * lower rank. */
    const uint32_t end_id = head->index.next_id;
    if (!merge_newer(head, matchers, arena, unmatched_id, slots, n))
        return false;
    select_cache_put(head, matchers, end_id, *slots, *n);
    return true;
}

static struct selection *get_or_create_entry(struct select_cache *cache, struct str text)
{
    struct selection *entry = map_get(&cache->by_text, text);
    if (entry)
        return entry;
    entry = mem_alloc(sizeof *entry + text.n);
    cache->text_bytes += text.n;
    memcpy(entry->text, text.p, text.n);
    map_put(&cache->by_text, str_of(entry->text, text.n), entry);
    return entry;
}

bool select_cache_put(struct head *head, const struct matchers *matchers, uint32_t end_id,
                      const uint32_t *slots, size_t n)
{
    struct select_cache *cache = &head->select_cache;
    mutex_lock(&cache->lock);
    struct str text = text_of(cache, matchers);
    bool seen_before = map64_put(&cache->seen, str_hash(text, 0), cache) != NULL;
    if (cache->seen.count > SELECT_CACHE_SEEN_MAX)
        map64_reset(&cache->seen);

    /* One result may take at most a quarter of the cache. */
    if (seen_before && n <= SELECT_CACHE_IDS_MAX / 4) {
        if (cache->ids + n > SELECT_CACHE_IDS_MAX ||
            cache->text_bytes > SELECT_CACHE_TEXT_BYTES_MAX ||
            cache->by_text.count > SELECT_CACHE_SEEN_MAX)
            clear_entries(cache);

        struct selection *entry = get_or_create_entry(cache, text);
        cache->ids += n - entry->n;
        entry->ids = mem_realloc_array(entry->ids, n, sizeof *entry->ids);
        entry->n = n;
        entry->capacity = n;
        entry->next_id = end_id;
        for (size_t i = 0; i < n; i++)
            entry->ids[i] = head_at(head, slots[i])->id;
    }
    mutex_unlock(&cache->lock);
    return seen_before;
}
