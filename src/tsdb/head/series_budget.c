/* The admission policy for new series (see series_budget_int.h).
 *
 * A source has an entry only after it has created a series, so rejected series cannot grow the map.
 * The estimated size of a series includes room for one entry. */
#include "tsdb/head/series_budget_int.h"

#define OPEN_PERCENT     75
#define FREE_DIVISOR     4
#define GROWTH_BYTES_MIN 1024
#define REJECTED         ((uintptr_t)1)

void series_budget_deinit(struct series_budget *b)
{
    map64_deinit(&b->growth);
}

static uint64_t percent_of(const struct series_budget *b, unsigned percent)
{
    return b->max_bytes / 100 * percent + b->max_bytes % 100 * percent / 100;
}

bool series_budget_admit(struct series_budget *b, struct series_origin origin, uint64_t used_bytes)
{
    if (b->max_bytes == 0 || used_bytes < percent_of(b, OPEN_PERCENT))
        return true;

    const uint64_t ceiling = percent_of(b, origin.class);
    if (used_bytes >= ceiling)
        return false;

    const uintptr_t entry = (uintptr_t)map64_get(&b->growth, origin.source);
    if (entry >> 1 <= (ceiling - used_bytes) / FREE_DIVISOR)
        return true;

    map64_put(&b->growth, origin.source, (void *)(entry | REJECTED));
    return false;
}

void series_budget_charge(struct series_budget *b, uint64_t source, uint64_t bytes)
{
    if (b->max_bytes == 0 || bytes == 0)
        return;

    const uintptr_t entry = (uintptr_t)map64_get(&b->growth, source);
    map64_put(&b->growth, source, (void *)(entry + ((uintptr_t)bytes << 1)));
}

void series_budget_age(struct series_budget *b, wall_ms now)
{
    /* The first call, and a clock that was set back, start a new period. */
    if (b->aged_at == 0 || now < b->aged_at)
        b->aged_at = now;
    if (now - b->aged_at < SERIES_BUDGET_HALF_LIFE_MS)
        return;
    b->aged_at = now;

    struct map64 kept = { 0 };
    void *value;
    for (size_t i = 0; (value = map64_next(&b->growth, &i)) != NULL;) {
        uintptr_t bytes = (uintptr_t)value >> 1;
        if (!((uintptr_t)value & REJECTED))
            bytes /= 2;
        if (bytes >= GROWTH_BYTES_MIN)
            map64_put(&kept, map64_key_at(&b->growth, i), (void *)(bytes << 1));
    }

    map64_deinit(&b->growth);
    b->growth = kept;
}
