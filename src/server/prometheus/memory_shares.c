/* The sizes of the memory shares, and the tracking of recent rejections.
 *
 * Rules get more than API queries, because alerts depend on them. The memory that no share counts,
 * such as configuration, targets and compaction, comes out of shares that are not full and out of
 * the margin that server/memory_budget.h leaves. */
#include "server/prometheus/memory_shares.h"

static const struct {
    const char *name;
    unsigned percent;
} shares[SHARES] = {
    [SHARE_SERIES] = { "series", 45 }, [SHARE_SCRAPES] = { "scrapes", 15 },
    [SHARE_RULES] = { "rules", 20 },   [SHARE_QUERIES] = { "queries", 15 },
    [SHARE_WRITES] = { "writes", 5 },
};

const char *memory_share_name(enum memory_share share)
{
    return shares[share].name;
}

uint64_t memory_share_bytes(uint64_t total_bytes, enum memory_share share)
{
    if (total_bytes < MEMORY_SHARES_TOTAL_MIN)
        total_bytes = MEMORY_SHARES_TOTAL_MIN;
    return total_bytes / 100 * shares[share].percent;
}

void shedding_tracker_init(struct shedding_tracker *t)
{
    *t = (struct shedding_tracker){ 0 };
    mutex_init(&t->lock);
}

void shedding_tracker_deinit(struct shedding_tracker *t)
{
    mutex_deinit(&t->lock);
}

void shedding_tracker_update(struct shedding_tracker *t, mono_ms now,
                             struct memory_share_state states[SHARES])
{
    mutex_lock(&t->lock);
    for (size_t i = 0; i < SHARES; i++) {
        if (states[i].rejections > t->rejections[i]) {
            t->rejections[i] = states[i].rejections;
            t->rejected_at[i] = now;
        }
        states[i].is_shedding =
            t->rejections[i] > 0 && now.ms - t->rejected_at[i].ms < MEMORY_SHEDDING_MS;
    }
    mutex_unlock(&t->lock);
}
