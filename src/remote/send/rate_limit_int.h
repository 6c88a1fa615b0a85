/* Decides which samples are skipped so that an endpoint with a rate limit still gets fresh ones
 * (FE7 in queue_manager_int.h). Its rules find nothing once its newest sample is five minutes old.
 *
 * The oldest samples are skipped when all of this has held for two minutes:
 *
 * - The endpoint refuses most requests. They are counted at each tick, and thus by the time that
 *   they take. One 429 response whose Retry-After stops all sending weighs more than a burst.
 * - It accepts some. Otherwise it would not get fresh samples either.
 * - The backlog does not shrink, and its oldest sample has waited for that long.
 *
 * Waits are measured by WAL positions, because a target may supply any timestamps. The functions do
 * no I/O and must be called on the sender thread. Zeroed structs are valid. */
#ifndef TOCSIN_REMOTE_SEND_RATE_LIMIT_INT_H
#define TOCSIN_REMOTE_SEND_RATE_LIMIT_INT_H

#include "model/storage/tail.h"

/* The ticks in two minutes. */
constexpr size_t RATE_LIMIT_TICKS = 12;

/* The end of the WAL at the latest ticks, the newest first. An unknown one is zero. */
struct wal_history {
    struct tail_position ends[RATE_LIMIT_TICKS + 1];
};

/* Records the present end of the WAL. Call it at the start and every SHARDING_INTERVAL_MS. */
void wal_history_add(struct wal_history *history, struct tail_position end);

/* Returns true if a record was written more than two minutes ago, and the history is that long. */
bool wal_history_is_overdue(const struct wal_history *history, struct tail_position record);

/* What a queue manager observes at a tick. */
struct rate_limit_tick {
    int64_t backlog; /* The unsent items, plus any constant. */
    size_t open;     /* The requests in flight. */
    size_t refused;  /* Those of them that are being retried after status 429. */
    size_t accepted; /* The requests that the endpoint has accepted since the previous tick. */
};

struct rate_limit {
    struct rate_limit_tick recent[RATE_LIMIT_TICKS + 1]; /* The newest first. */
    size_t limited_ticks; /* For how long the limit has lasted, at most since the last skip. */
    size_t quiet_ticks;   /* For how long no request has been accepted. */
    bool has_skipped;     /* Samples have been skipped, and the limit still lasts. */
    struct tail_position skip_before;
};

/* Returns true if further samples are now skipped. oldest is the first record that is not sent
 * completely. Call it after wal_history_add() at each tick. */
bool rate_limit_update(struct rate_limit *limit, const struct wal_history *history,
                       struct tail_position oldest, struct rate_limit_tick tick);

static inline bool rate_limit_skips(const struct rate_limit *limit, struct tail_position record)
{
    return tail_position_cmp(record, limit->skip_before) < 0;
}

#endif
