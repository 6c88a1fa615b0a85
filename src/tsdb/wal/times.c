/* Records which time range each part of a WAL covers, so that a checkpoint can drop or copy records
 * without decoding them. The index is a sorted array of stretches. Adding a
 * record takes amortized constant time, because it either falls into the last stretch or starts a
 * new one. Lookups use binary search. */
#include "tsdb/wal/times_int.h"

#include "base/mem.h"

#include <string.h>

static bool is_before(const struct wal_stretch *s, uint32_t segment, uint32_t number)
{
    return s->segment != segment ? s->segment < segment : s->number < number;
}

void wal_times_add(struct wal_times *times, uint32_t segment, uint64_t at, struct wal_bounds bounds)
{
    uint32_t number = (uint32_t)(at / WAL_STRETCH_BYTES);
    if (times->n == 0 || is_before(&times->v[times->n - 1], segment, number)) {
        MEM_RESERVE(times->v, times->capacity, times->n + 1);
        times->v[times->n++] = (struct wal_stretch){ segment, number, WAL_BOUNDS_NONE };
    }

    struct wal_stretch *last = &times->v[times->n - 1];
    ASSERT(last->segment == segment && last->number == number);
    if (bounds.mint <= bounds.maxt)
        wal_bounds_join(&last->bounds, bounds);
}

struct wal_bounds wal_times_get(const struct wal_times *times, uint32_t segment, uint64_t at)
{
    uint32_t number = (uint32_t)(at / WAL_STRETCH_BYTES);
    size_t low = 0, high = times->n;
    while (low < high) {
        size_t mid = low + (high - low) / 2;
        if (is_before(&times->v[mid], segment, number))
            low = mid + 1;
        else
            high = mid;
    }

    if (low < times->n && times->v[low].segment == segment && times->v[low].number == number)
        return times->v[low].bounds;
    return WAL_BOUNDS_UNKNOWN;
}

uint32_t wal_times_first_reaching(const struct wal_times *times, int64_t t)
{
    for (size_t i = 0; i < times->n; i++)
        if (times->v[i].bounds.maxt >= t)
            return times->v[i].segment;
    return UINT32_MAX;
}

void wal_times_forget(struct wal_times *times, uint32_t below)
{
    size_t n = 0;
    while (n < times->n && times->v[n].segment < below)
        n++;
    if (n)
        memmove(times->v, times->v + n, (times->n - n) * sizeof *times->v);
    times->n -= n;
}

void wal_times_copy(const struct wal_times *from, struct wal_times *to)
{
    *to = (struct wal_times){ mem_dup(from->v, from->n * sizeof *from->v), from->n, from->n };
}

void wal_times_deinit(struct wal_times *times)
{
    mem_free(times->v);
    *times = (struct wal_times){ 0 };
}
