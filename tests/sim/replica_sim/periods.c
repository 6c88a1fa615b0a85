/* Implements periods.h. The sets are small, so all searches are linear. */
#include "periods.h"

#include <string.h>

void periods_add(struct arena *a, struct periods *set, int64_t start, int64_t end)
{
    if (start >= end)
        return;

    /* The new period absorbs those from `first` up to, but not including, `last`. */
    size_t last = set->n;
    while (last > 0 && set->v[last - 1].start > end)
        last--;
    size_t first = last;
    while (first > 0 && set->v[first - 1].end >= start) {
        first--;
        start = earlier(start, set->v[first].start);
        end = later(end, set->v[first].end);
    }

    ARENA_RESERVE(a, set->v, set->capacity, set->n + 1);
    memmove(set->v + first + 1, set->v + last, (set->n - last) * sizeof *set->v);
    set->v[first] = (struct period){ start, end };
    set->n = set->n + 1 - (last - first);
}

void periods_switch(struct arena *a, struct periods *set, int64_t now, bool holds)
{
    if (holds)
        periods_add(a, set, now, NEVER);
    else if (set->n && set->v[set->n - 1].end == NEVER)
        set->v[set->n - 1].end = now;
}

struct periods periods_of(struct arena *a, int64_t start, int64_t end)
{
    struct periods result = { 0 };
    periods_add(a, &result, start, end);
    return result;
}

struct periods periods_or(struct arena *a, struct periods x, struct periods y)
{
    struct periods result = periods_shift(a, x, 0, 0);
    FOR_EACH (p, y)
        periods_add(a, &result, p->start, p->end);
    return result;
}

struct periods periods_and(struct arena *a, struct periods x, struct periods y)
{
    struct periods result = { 0 };
    FOR_EACH (p, x)
        FOR_EACH (q, y)
            periods_add(a, &result, later(p->start, q->start), earlier(p->end, q->end));
    return result;
}

struct periods periods_without(struct arena *a, struct periods x, struct periods y)
{
    return periods_and(a, x, periods_not(a, y));
}

struct periods periods_not(struct arena *a, struct periods set)
{
    struct periods result = { 0 };
    int64_t start = LONG_AGO;
    FOR_EACH (p, set) {
        periods_add(a, &result, start, p->start);
        start = p->end;
    }
    periods_add(a, &result, start, NEVER);
    return result;
}

struct periods periods_shift(struct arena *a, struct periods set, int64_t start_ms, int64_t end_ms)
{
    struct periods result = { 0 };
    FOR_EACH (p, set)
        periods_add(a, &result, p->start + start_ms, earlier(p->end + end_ms, NEVER));
    return result;
}

struct period periods_next(struct periods set, int64_t at)
{
    FOR_EACH (p, set)
        if (p->end > at)
            return *p;
    return NO_PERIOD;
}

bool periods_cover(struct periods set, int64_t from, int64_t to)
{
    const struct period p = periods_next(set, from);
    return p.start <= from && to < p.end;
}

bool periods_touch(struct periods set, int64_t from, int64_t to)
{
    const struct period p = periods_next(set, from);
    return p.start < NEVER && p.start <= to;
}

int64_t periods_held_for(struct periods set, int64_t from, int64_t duration_ms)
{
    FOR_EACH (p, set) {
        const int64_t at = later(p->start, from) + duration_ms;
        if (at < p->end)
            return at;
    }
    return NEVER;
}
