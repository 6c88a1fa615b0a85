#include "tsdb/head/select_cache_int.h"

#include "base/mem.h"
#include "tsdb/head/head_int.h"

struct selection {
    uint32_t *ids; /* in the order of labels */
    size_t n, capacity;
    uint32_t next_id; /* series from here on have not been looked at */
    char text[];
};

void selections_init(struct selections *s)
{
    *s = (struct selections){ 0 };
    lock_init(&s->lock);
}

static void forget_all(struct selections *s)
{
    struct selection *one;
    for (size_t cursor = 0; (one = map_next(&s->by_text, &cursor)) != NULL;) {
        mem_free(one->ids);
        mem_free(one);
    }
    map_reset(&s->by_text);
    s->ids = 0;
}

void selections_deinit(struct selections *s)
{
    forget_all(s);
    map_deinit(&s->by_text);
    map64_deinit(&s->seen);
    buf_deinit(&s->text);
    lock_deinit(&s->lock);
}

static struct str text_of(struct selections *s, const struct matchers *ms)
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

static void insert(struct head *h, struct selection *one, uint32_t id)
{
    const struct head_series *s = series_of(h, id);
    size_t lo = 0, hi = one->n;
    while (lo < hi) {
        size_t mid = lo + (hi - lo) / 2;
        if (series_compare(h, series_of(h, one->ids[mid]), s) < 0)
            lo = mid + 1;
        else
            hi = mid;
    }
    MEM_RESERVE(one->ids, one->capacity, one->n + 1);
    memmove(one->ids + lo + 1, one->ids + lo, (one->n - lo) * sizeof *one->ids);
    one->ids[lo] = id;
    one->n++;
}

/* False: the arena is full. Series that are gone have been taken out before. */
static bool add_newer(struct head *h, const struct matchers *ms, struct arena *a,
                      struct selection *one)
{
    for (; one->next_id < h->index.next_id; one->next_id++) {
        const struct head_series *s = series_of(h, one->next_id);
        if (!s)
            continue;
        struct label *v = arena_try_alloc_array(a, s->labels_count, sizeof *v);
        if (!v)
            return false;
        if (matchers_match(ms, series_labels_in(h, s, v)))
            insert(h, one, one->next_id);
    }
    return true;
}

/* Leaves out the series that are gone, for good. */
static void find_slots(struct head *h, struct selection *one, uint32_t *slots)
{
    size_t kept = 0;
    for (size_t i = 0; i < one->n; i++) {
        uint32_t id = one->ids[i], slot = memindex_slot(&h->index, id);
        one->ids[kept] = id;
        slots[kept] = slot - 1;
        kept += slot != 0;
    }
    one->n = kept;
}

/* Brings it up to date. False: too much is new, or the arena is full. */
static bool renew(struct head *h, const struct matchers *ms, struct arena *a, struct selection *one,
                  uint32_t **slots)
{
    ASSERT(one->next_id <= h->index.next_id); /* X1 of memindex.c */
    size_t newer = h->index.next_id - one->next_id;
    if (newer > SELECTIONS_NEWER_MAX ||
        !(*slots = arena_try_alloc_array(a, one->n + newer, sizeof **slots)))
        return false;
    find_slots(h, one, *slots);
    size_t before = one->n;
    if (!add_newer(h, ms, a, one))
        return false;
    if (one->n != before)
        find_slots(h, one, *slots);
    return true;
}

bool selections_get(struct head *h, const struct matchers *ms, struct arena *a, uint32_t **slots,
                    size_t *n)
{
    struct selections *s = &h->selections;
    lock_take(&s->lock);
    struct selection *one = map_get(&s->by_text, text_of(s, ms));
    bool ok = false;
    if (one) {
        ASSERT(s->ids >= one->n);
        s->ids -= one->n;
        ok = renew(h, ms, a, one, slots);
        s->ids += one->n;
    }
    *n = ok ? one->n : 0;
    lock_give(&s->lock);
    return ok;
}

static struct selection *selection_of(struct selections *s, struct str text)
{
    struct selection *one = map_get(&s->by_text, text);
    if (one)
        return one;
    one = mem_alloc(sizeof *one + text.n);
    memcpy(one->text, text.p, text.n);
    map_put(&s->by_text, str_of(one->text, text.n), one);
    return one;
}

void selections_put(struct head *h, const struct matchers *ms, const uint32_t *slots, size_t n)
{
    struct selections *s = &h->selections;
    lock_take(&s->lock);
    struct str text = text_of(s, ms);
    bool again = map64_put(&s->seen, str_hash(text, 0), s) != NULL;
    if (s->seen.count > SELECTIONS_SEEN_MAX)
        map64_reset(&s->seen);
    if (again && n <= SELECTIONS_IDS_MAX / 4) {
        if (s->ids + n > SELECTIONS_IDS_MAX || s->by_text.count > SELECTIONS_SEEN_MAX)
            forget_all(s);
        struct selection *one = selection_of(s, text);
        s->ids += n - one->n;
        one->ids = mem_realloc_array(one->ids, n, sizeof *one->ids);
        one->n = one->capacity = n;
        one->next_id = h->index.next_id;
        for (size_t i = 0; i < n; i++)
            one->ids[i] = head_at(h, slots[i])->id;
    }
    lock_give(&s->lock);
}
