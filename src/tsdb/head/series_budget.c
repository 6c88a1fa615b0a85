/* The admission policy for new series (see series_budget_int.h).
 *
 * A source has an entry only after it has created a series, so rejected series cannot grow the map.
 * The estimated size of a series includes room for one entry. */
#include "tsdb/head/series_budget_int.h"

#define GROWTH_BYTES_MIN 1024        /* A source with less growth is forgotten. */
#define REJECTED         UINT64_C(1) /* The low bit of a value in series_budget.growth. */

void series_budget_deinit(struct series_budget *budget)
{
    int_map64_deinit(&budget->growth);
}

/* Returns the memory that a head needs during replay, when staged samples take another eighth. */
static struct memory_usage estimate_usage(const struct series_budget *budget, uint64_t head_bytes)
{
    return (struct memory_usage){ .limit_bytes = memory_limit_bytes(budget->memory),
                                  .used_bytes = head_bytes + head_bytes / 8 };
}

bool series_budget_allows_replay(const struct series_budget *budget, uint64_t head_bytes)
{
    /* This class has a higher threshold than any new series, which leaves room for the growth of
     * the admitted ones. */
    const enum memory_class class = MEMORY_SMALL;
    return memory_room_bytes(class, estimate_usage(budget, head_bytes)) > 0 &&
           memory_check(budget->memory, class, /*size_bytes=*/0, /*more_bytes=*/0) == MEMORY_GRANT;
}

enum memory_verdict series_budget_admit(struct series_budget *budget, struct series_origin origin,
                                        uint64_t head_bytes)
{
    if (!budget->memory)
        return MEMORY_GRANT;

    const uint64_t entry = int_map64_get(&budget->growth, origin.source);
    const uint64_t growth_bytes = entry >> 1;

    const uint64_t limit_bytes = memory_limit_bytes(budget->memory);
    if (origin.class == MEMORY_RECEIVED_SERIES && budget->received_growth_bytes < limit_bytes / 100)
        origin.class = MEMORY_SERIES;

    const struct memory_usage estimate = estimate_usage(budget, head_bytes);
    enum memory_verdict verdict =
        memory_decide(origin.class, growth_bytes, /*more_bytes=*/0, estimate);

    /* Now check the measured use. Below its peak size, the head reuses the memory of removed
     * series, which the measurement already includes, so only the more lenient limit for rules
     * applies. At the peak, the head grows. The size of a series is known only after its creation,
     * so the previous series is charged here. */
    if (verdict == MEMORY_GRANT && head_bytes < budget->head_bytes_peak) {
        verdict = memory_admit(budget->memory, MEMORY_RULES, growth_bytes, /*more_bytes=*/0);
    } else if (verdict == MEMORY_GRANT) {
        verdict =
            memory_admit(budget->memory, origin.class, growth_bytes, budget->last_series_bytes);
        budget->head_bytes_peak = head_bytes;
        budget->last_series_bytes = 0;
    }

    if (verdict != MEMORY_GRANT) {
        memory_count_rejection(budget->memory, MEMORY_SERIES);
        if (origin.class == MEMORY_RECEIVED_SERIES)
            budget->has_rejected_senders = true;
        if (entry)
            int_map64_put(&budget->growth, origin.source, entry | REJECTED);
    }
    return verdict;
}

void series_budget_charge(struct series_budget *budget, struct series_origin origin, uint64_t bytes)
{
    if (!budget->memory || bytes == 0)
        return;

    const uint64_t entry = int_map64_get(&budget->growth, origin.source);
    budget->last_series_bytes = bytes;
    int_map64_put(&budget->growth, origin.source, entry + (bytes << 1));
    if (origin.class == MEMORY_RECEIVED_SERIES)
        budget->received_growth_bytes += bytes;
}

void series_budget_age(struct series_budget *budget, wall_ms now)
{
    /* The first call, and a clock that was set back, start a new period. */
    if (budget->aged_at == 0 || now < budget->aged_at)
        budget->aged_at = now;
    if (now - budget->aged_at < SERIES_BUDGET_HALF_LIFE_MS)
        return;
    budget->aged_at = now;

    if (!budget->has_rejected_senders)
        budget->received_growth_bytes /= 2;
    budget->has_rejected_senders = false;

    struct int_map64 kept = { 0 };
    uint64_t value;
    for (size_t i = 0; (value = int_map64_next(&budget->growth, &i)) != 0;) {
        uint64_t bytes = value >> 1;
        if (!(value & REJECTED))
            bytes /= 2;
        if (bytes >= GROWTH_BYTES_MIN)
            int_map64_put(&kept, int_map64_key_at(&budget->growth, i), bytes << 1);
    }

    int_map64_deinit(&budget->growth);
    budget->growth = kept;
}
