/* Decides when the metrics process counts as hung, when it is restarted, and how long startup waits
 * for it. */
#include "server/supervisor/policy.h"

enum {
    STABLE_MS = 5 * 60 * 1000,
    RESTART_MS_MIN = 250,
    RESTART_MS_MAX = 30 * 1000,

    SILENT_INTERVALS_MAX = 10,
    STALLED_INTERVALS_MAX = 40,

    GROWTH_BYTES_PER_MS = 1 << 20,
    MEMORY_CHECK_MS_MIN = 10,
    MEMORY_CHECK_MS_MAX = 1000,

    STARTUP_WAIT_MS = 5000,
    STARTUP_WAIT_WITH_PEER_MS = 10 * 60 * 1000,
};

uint32_t policy_count_failure(uint32_t failures, int64_t ready_ms)
{
    return ready_ms >= STABLE_MS ? 1 : failures + 1;
}

int64_t policy_restart_delay_ms(uint32_t failures)
{
    int64_t delay_ms = RESTART_MS_MIN;
    for (uint32_t i = 1; i < failures && delay_ms < RESTART_MS_MAX; i++)
        delay_ms *= 2;
    return delay_ms < RESTART_MS_MAX ? delay_ms : RESTART_MS_MAX;
}

bool policy_is_hung(const struct liveness *l)
{
    return l->silent >= SILENT_INTERVALS_MAX || l->stalled >= STALLED_INTERVALS_MAX;
}

int64_t policy_memory_check_ms(uint64_t used_bytes, uint64_t stop_bytes)
{
    const uint64_t ms =
        used_bytes < stop_bytes ? (stop_bytes - used_bytes) / GROWTH_BYTES_PER_MS : 0;
    return ms < MEMORY_CHECK_MS_MIN   ? MEMORY_CHECK_MS_MIN
           : ms > MEMORY_CHECK_MS_MAX ? MEMORY_CHECK_MS_MAX
                                      : (int64_t)ms;
}

bool policy_startup_waits(const struct startup_state *s)
{
    const bool is_covered = s->peer_ready && !s->child_failed;
    return !s->child_ready &&
           s->waited_ms < (is_covered ? STARTUP_WAIT_WITH_PEER_MS : STARTUP_WAIT_MS);
}
