/* Bounds the wait of fresh samples under a rate limit (see rate_limit_int.h). */
#include "remote/send/rate_limit_int.h"

#include "remote/send/sharding_int.h"

#include <string.h>

static_assert(RATE_LIMIT_TICKS * SHARDING_INTERVAL_MS == 2 * 60 * 1000);

/* A skip keeps the samples of this many ticks. */
static constexpr size_t kept_ticks = 3;

void wal_history_add(struct wal_history *history, struct tail_position end)
{
    memmove(history->ends + 1, history->ends, RATE_LIMIT_TICKS * sizeof *history->ends);
    history->ends[0] = end;
}

bool wal_history_is_overdue(const struct wal_history *history, struct tail_position record)
{
    return tail_position_cmp(record, history->ends[RATE_LIMIT_TICKS]) < 0;
}

/* Adds up the requests of the latest ticks. */
static struct rate_limit_tick sum_of(const struct rate_limit *limit, size_t ticks)
{
    struct rate_limit_tick sum = {};
    for (size_t i = 0; i < ticks; i++) {
        sum.open += limit->recent[i].open;
        sum.refused += limit->recent[i].refused;
        sum.accepted += limit->recent[i].accepted;
    }
    return sum;
}

bool rate_limit_update(struct rate_limit *limit, const struct wal_history *history,
                       struct tail_position oldest, struct rate_limit_tick tick)
{
    memmove(limit->recent + 1, limit->recent, RATE_LIMIT_TICKS * sizeof *limit->recent);
    limit->recent[0] = tick;
    const struct rate_limit_tick whole = sum_of(limit, RATE_LIMIT_TICKS);
    const struct rate_limit_tick half = sum_of(limit, RATE_LIMIT_TICKS / 2);

    limit->quiet_ticks = tick.accepted > 0 ? 0 : limit->quiet_ticks + 1;
    const bool is_limited = whole.refused > 0 && limit->quiet_ticks < RATE_LIMIT_TICKS;
    limit->limited_ticks = is_limited ? limit->limited_ticks + 1 : 0;
    limit->has_skipped &= is_limited;

    /* A request that is to be skipped stays in flight until its retry is due. */
    if (limit->limited_ticks < RATE_LIMIT_TICKS || rate_limit_skips(limit, oldest))
        return false;

    /* The last minute counts by itself too, because the endpoint may have stopped or recovered. */
    const bool accepts_some = half.accepted > 0 && whole.accepted > half.accepted;
    const bool is_shrinking = tick.backlog < limit->recent[RATE_LIMIT_TICKS].backlog ||
                              tick.backlog < limit->recent[RATE_LIMIT_TICKS / 2].backlog;
    if (2 * whole.refused <= whole.open || !accepts_some || is_shrinking ||
        !wal_history_is_overdue(history, oldest))
        return false;

    limit->skip_before = history->ends[kept_ticks];
    limit->has_skipped = true;
    limit->limited_ticks = 0;
    return true;
}
