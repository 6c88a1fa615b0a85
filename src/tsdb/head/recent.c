/* The cache of recent samples (see recent_int.h).
 *
 * - R1: v[0..n) holds the samples of the series with t >= from, in time order, up to the last read.
 *   The series struct has the newest sample and its distance from the previous one. That is enough
 *   to tell whether no sample or exactly one has been appended since.
 * - R2: A full entry evicts its oldest samples. Its capacity is slightly more than the longest
 *   requested range needs. */
#include "tsdb/head/recent_int.h"

#include "base/mem.h"
#include "tsdb/head/head_int.h"

void recents_init(struct recents *r)
{
    *r = (struct recents){ .segments = mem_alloc_array(SERIES_SEGMENTS, sizeof *r->segments) };
}

void recents_deinit(struct recents *r)
{
    for (size_t i = 0; i < SERIES_SEGMENTS; i++)
        mem_free(atomic_load_explicit(&r->segments[i], memory_order_relaxed));
    mem_free(r->segments);
}

static struct recent **entry_pointer(struct head *h, uint32_t slot)
{
    struct recent **segment =
        atomic_load_explicit(&h->recents.segments[slot / SERIES_PER_SEGMENT], memory_order_acquire);
    return segment ? &segment[slot % SERIES_PER_SEGMENT] : NULL;
}

static struct recent **reserve_entry_pointer(struct head *h, uint32_t slot)
{
    struct recent **fresh, **none = NULL;

    /* Another thread may allocate the segment concurrently, because its other series have different
     * stripe locks. */
    if (!entry_pointer(h, slot)) {
        fresh = mem_alloc_array(SERIES_PER_SEGMENT, sizeof *fresh);
        if (!atomic_compare_exchange_strong(&h->recents.segments[slot / SERIES_PER_SEGMENT], &none,
                                            fresh))
            mem_free(fresh);
    }
    return entry_pointer(h, slot);
}

static size_t bytes_of(size_t capacity)
{
    return sizeof(struct recent) + capacity * sizeof(struct recent_sample);
}

static void push(struct recent *r, int64_t t, double v)
{
    if (r->n == r->capacity) {
        uint16_t evicted = (uint16_t)(1 + r->capacity / 8);
        ASSERT(evicted < r->n); /* The newest sample must remain (R1). */
        r->n = (uint16_t)(r->n - evicted);
        memmove(r->v, r->v + evicted, r->n * sizeof *r->v);
        r->from = r->v[0].t;
    }
    ASSERT(t > r->v[r->n - 1].t); /* R1 */
    r->v[r->n++] = (struct recent_sample){ t, v };
}

bool recent_read(struct head *h, const struct head_series *s, uint32_t slot, int64_t mint,
                 int64_t maxt, struct columns *out)
{
    struct recent **entry = entry_pointer(h, slot), *r = entry ? *entry : NULL;
    if (!r || r->from > mint || s->open != OPEN_FLOAT)
        return false;

    /* Catch up if exactly one sample has been appended since the last read. */
    if (r->v[r->n - 1].t != s->floats.t) {
        if (r->v[r->n - 1].t != s->floats.t - (int64_t)s->floats.delta)
            return false;
        push(r, s->floats.t, f64_from_bits(s->floats.v));
        if (r->from > mint)
            return false;
    }

    size_t from = 0, to = r->n;
    while (from < to && r->v[from].t < mint)
        from++;
    while (to > from && r->v[to - 1].t > maxt)
        to--;

    columns_reserve(out, to - from);
    int64_t *t = out->t + out->n;
    double *v = out->v + out->n;
    for (size_t i = 0; i < to - from; i++) {
        t[i] = r->v[from + i].t;
        v[i] = r->v[from + i].v;
    }
    out->n += to - from;
    return true;
}

/* Returns the limit of the cache, which follows a small memory budget. */
static uint64_t bytes_max(const struct head *h)
{
    const uint64_t share = h->o.series_max_bytes / 16;
    return share && share < RECENT_BYTES_MAX ? share : RECENT_BYTES_MAX;
}

void recent_keep(struct head *h, uint32_t slot, int64_t mint, const int64_t *t, const double *v,
                 size_t n)
{
    size_t got, capacity = n + n / 4 + 2;
    if (n == 0 || n > RECENT_SAMPLES_MAX ||
        atomic_load_explicit(&h->recents.bytes, memory_order_relaxed) > bytes_max(h))
        return;

    recent_drop(h, slot);
    struct recent **entry = reserve_entry_pointer(h, slot),
                  *r = pool_alloc(&h->pool, bytes_of(capacity), &got);
    ASSERT(*entry == NULL);
    *r = (struct recent){ .from = mint, .capacity = (uint16_t)capacity };
    for (size_t i = 0; i < n; i++)
        r->v[r->n++] = (struct recent_sample){ t[i], v[i] };

    atomic_fetch_add_explicit(&h->recents.bytes, bytes_of(capacity), memory_order_relaxed);

    /* The store is atomic because recent_prefetch() reads the pointer without the stripe lock. */
    __atomic_store_n(entry, r, __ATOMIC_RELAXED);
}

void recent_drop(struct head *h, uint32_t slot)
{
    struct recent **entry = entry_pointer(h, slot);
    if (!entry || !*entry)
        return;
    size_t bytes = bytes_of((*entry)->capacity);
    ASSERT(atomic_load(&h->recents.bytes) >= bytes);
    pool_free(&h->pool, *entry, bytes);
    atomic_fetch_sub_explicit(&h->recents.bytes, bytes, memory_order_relaxed);
    __atomic_store_n(entry, NULL, __ATOMIC_RELAXED);
}
