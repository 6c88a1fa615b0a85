/* The cache of selector results (see select_cache_int.h). Entries are keyed by the text of the
 * matchers. Series ids ascend, so an entry needs to remember only the next unassigned id to find
 * the series that were created after it. */
#include "tsdb/head/select_cache_int.h"

#include "base/mem.h"
#include "base/regex/effort.h"
#include "tsdb/head/head_int.h"

/* The most matching, in the units of regex_steps(), that one lookup does while it holds the locks. */
enum { LOCKED_STEPS_MAX = 1000000 };

struct selection {
    uint32_t *ids; /* Sorted by the labels of the series. */
    size_t n, capacity;
    uint32_t next_id; /* Series from this id onward have not been matched yet. */
    char text[];
};

void select_cache_init(struct select_cache *s)
{
    *s = (struct select_cache){ 0 };
    mutex_init(&s->lock);
}

static void clear_entries(struct select_cache *s)
{
    struct selection *entry;
    for (size_t cursor = 0; (entry = map_next(&s->by_text, &cursor)) != NULL;) {
        mem_free(entry->ids);
        mem_free(entry);
    }
    map_reset(&s->by_text);
    s->ids = 0;
    s->text_bytes = 0;
}

void select_cache_deinit(struct select_cache *s)
{
    clear_entries(s);
    map_deinit(&s->by_text);
    map64_deinit(&s->seen);
    buf_deinit(&s->text);
    mutex_deinit(&s->lock);
}

static struct str text_of(struct select_cache *s, const struct matchers *ms)
{
    buf_reset(&s->text);
    matchers_write(&s->text, ms);
    return buf_view(&s->text);
}

static const struct head_series *series_of(struct head *h, uint32_t id)
{
    uint32_t slot = memindex_slot(&h->index, id);
    return slot ? head_at(h, slot - 1) : NULL;
}

static void insert(struct head *h, struct selection *entry, uint32_t id)
{
    const struct head_series *s = series_of(h, id);
    size_t lo = 0, hi = entry->n;
    while (lo < hi) {
        size_t mid = lo + (hi - lo) / 2;
        if (series_compare(h, series_of(h, entry->ids[mid]), s) < 0)
            lo = mid + 1;
        else
            hi = mid;
    }

    MEM_RESERVE(entry->ids, entry->capacity, entry->n + 1);
    memmove(entry->ids + lo + 1, entry->ids + lo, (entry->n - lo) * sizeof *entry->ids);
    entry->ids[lo] = id;
    entry->n++;
}

/* Tests the matchers that are not regular expressions. If they all match, adds the cost of the others
 * to *steps and returns true. */
static bool may_match(const struct matchers *ms, struct labels labels, uint64_t *steps)
{
    uint64_t regex_total = 0;
    for (size_t i = 0; i < ms->n; i++) {
        const struct str value = labels_get(labels, ms->v[i].name);
        if (ms->v[i].re)
            regex_total += regex_steps(ms->v[i].re, value.n + 1);
        else if (!matcher_matches_value(&ms->v[i], value))
            return false;
    }
    *steps += regex_total;
    return true;
}

/* Matches the series that were created since the last use, and inserts them. Removed series must
 * have been dropped from the entry first. Costly matching is left to merge_newer(). Returns false if the arena is full. */
static bool add_newer(struct head *h, const struct matchers *ms, struct arena *a,
                      struct selection *entry)
{
    uint64_t steps = 0;
    for (; entry->next_id < h->index.next_id; entry->next_id++) {
        const struct head_series *s = series_of(h, entry->next_id);
        if (!s)
            continue;
        struct label *v = arena_try_alloc_array(a, s->labels_count, sizeof *v);
        if (!v)
            return false;
        const struct labels labels = series_labels_in(h, s, v);
        if (!may_match(ms, labels, &steps))
            continue;
        if (steps > LOCKED_STEPS_MAX)
            break;
        if (matchers_match(ms, labels))
            insert(h, entry, entry->next_id);
    }
    return true;
}

/* Translates the ids to slots, and drops removed series from the entry. */
static void find_slots(struct head *h, struct selection *entry, uint32_t *slots)
{
    size_t kept = 0;
    for (size_t i = 0; i < entry->n; i++) {
        uint32_t id = entry->ids[i], slot = memindex_slot(&h->index, id);
        entry->ids[kept] = id;
        slots[kept] = slot - 1;
        kept += slot != 0;
    }
    entry->n = kept;
}

/* Returns the slots of an entry, after adding the newer series if they are few. Returns false if
 * the arena is full. */
static bool refresh_entry(struct head *h, const struct matchers *ms, struct arena *a,
                          struct selection *entry, uint32_t **slots)
{
    ASSERT(entry->next_id <= h->index.next_id); /* Ids only ascend (invariant X1 in memindex.c). */
    const size_t newer = h->index.next_id - entry->next_id;
    const bool few = newer <= SELECT_CACHE_NEWER_MAX;
    if (!(*slots = arena_try_alloc_array(a, entry->n + (few ? newer : 0), sizeof **slots)))
        return false;

    find_slots(h, entry, *slots);
    size_t before = entry->n;
    if (few && !add_newer(h, ms, a, entry))
        return false;
    if (entry->n != before)
        find_slots(h, entry, *slots);
    return true;
}

/* Returns how many of the n sorted slots have labels that precede those of `slot`. */
static size_t count_before(struct head *h, const uint32_t *slots, size_t n, uint32_t slot)
{
    size_t lo = 0, hi = n;
    while (lo < hi) {
        const size_t mid = lo + (hi - lo) / 2;
        if (series_compare(h, head_at(h, slots[mid]), head_at(h, slot)) < 0)
            lo = mid + 1;
        else
            hi = mid;
    }
    return lo;
}

/* Finds the matching series from first_id onward in the postings lists, and merges them into the
 * sorted *slots. Only they have to be sorted. Returns false on failure. */
static bool merge_newer(struct head *h, const struct matchers *ms, struct arena *a,
                        uint32_t first_id, uint32_t **slots, size_t *n)
{
    struct err ignored;
    uint32_t *newer;
    size_t count;
    if (!head_matching(h, ms, first_id, a, &newer, &count, &ignored))
        return false;

    uint32_t *merged = count ? arena_try_alloc_array(a, *n + count, sizeof *merged) : NULL;
    if (merged) {
        head_sort(h, newer, count);
        size_t copied = 0;
        for (size_t i = 0; i < count; i++) {
            const size_t run = count_before(h, *slots + copied, *n - copied, newer[i]);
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

bool select_cache_get(struct head *h, const struct matchers *ms, struct arena *a, uint32_t **slots,
                      size_t *n)
{
    struct select_cache *s = &h->select_cache;
    mutex_lock(&s->lock);
    struct selection *entry = map_get(&s->by_text, text_of(s, ms));

    bool ok = false;
    if (entry) {
        ASSERT(s->ids >= entry->n);
        s->ids -= entry->n;
        ok = refresh_entry(h, ms, a, entry, slots);
        s->ids += entry->n;
    }

    *n = ok ? entry->n : 0;
    const uint32_t unmatched_id = ok ? entry->next_id : 0;
    mutex_unlock(&s->lock);
    if (!ok || unmatched_id == h->index.next_id)
        return ok;

    /* Postings are matched without the cache's lock, because that can take long and needs a lock of
     * lower rank. */
    const uint32_t end_id = h->index.next_id;
    if (!merge_newer(h, ms, a, unmatched_id, slots, n))
        return false;
    select_cache_put(h, ms, end_id, *slots, *n);
    return true;
}

static struct selection *get_or_create_entry(struct select_cache *s, struct str text)
{
    struct selection *entry = map_get(&s->by_text, text);
    if (entry)
        return entry;
    entry = mem_alloc(sizeof *entry + text.n);
    s->text_bytes += text.n;
    memcpy(entry->text, text.p, text.n);
    map_put(&s->by_text, str_of(entry->text, text.n), entry);
    return entry;
}

bool select_cache_put(struct head *h, const struct matchers *ms, uint32_t end_id,
                      const uint32_t *slots, size_t n)
{
    struct select_cache *s = &h->select_cache;
    mutex_lock(&s->lock);
    struct str text = text_of(s, ms);
    bool seen_before = map64_put(&s->seen, str_hash(text, 0), s) != NULL;
    if (s->seen.count > SELECT_CACHE_SEEN_MAX)
        map64_reset(&s->seen);

    if (seen_before && n <= SELECT_CACHE_IDS_MAX / 4) {
        if (s->ids + n > SELECT_CACHE_IDS_MAX || s->text_bytes > SELECT_CACHE_TEXT_BYTES_MAX ||
            s->by_text.count > SELECT_CACHE_SEEN_MAX)
            clear_entries(s);

        struct selection *entry = get_or_create_entry(s, text);
        s->ids += n - entry->n;
        entry->ids = mem_realloc_array(entry->ids, n, sizeof *entry->ids);
        entry->n = entry->capacity = n;
        entry->next_id = end_id;
        for (size_t i = 0; i < n; i++)
            entry->ids[i] = head_at(h, slots[i])->id;
    }
    mutex_unlock(&s->lock);
    return seen_before;
}
