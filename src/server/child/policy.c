/* The limits and formulas behind policy.h. */
#include "server/child/policy.h"

#include "base/backoff.h"
#include "base/minmax.h"

enum {
    STABLE_MS = 5 * 60 * 1000,
    RESTART_MS_MIN = 250,
    RESTART_MS_MAX = 30 * 1000,

    SILENT_INTERVALS_MAX = 10,
    STALLED_INTERVALS_MAX = 40,

    GROWTH_BYTES_PER_MS = 1 << 20,
    MEMORY_CHECK_MS_MIN = 10,
    MEMORY_CHECK_MS_MAX = 1000,

    SENDER_BASE_BYTES = 4 << 20,
    BYTES_PER_CONFIG_BYTE = 64,
    ESTIMATE_TOLERANCE = 8, /* A custom template can need far more than a default one. */
    SENDER_ALLOWED_BYTES_MIN = 16 << 20,
    SENDER_STOP_PERCENT = 94,

    STARTUP_WAIT_MS = 5000,
    STARTUP_WAIT_WITH_PEER_MS = 10 * 60 * 1000,
};

uint32_t policy_count_failure(uint32_t failures, int64_t ready_ms)
{
    return ready_ms >= STABLE_MS ? 1 : failures + 1;
}

int64_t policy_restart_delay_ms(uint32_t failures)
{
    static const struct backoff backoff = { .first_ms = RESTART_MS_MIN,
                                            .max_ms = RESTART_MS_MAX,
                                            .factor = 2 };
    return backoff_delay_ms(&backoff, failures > 0 ? failures - 1 : 0, /*rng=*/NULL);
}

bool policy_is_hung(const struct liveness *liveness)
{
    return liveness->silent >= SILENT_INTERVALS_MAX || liveness->stalled >= STALLED_INTERVALS_MAX;
}

bool policy_watch_sender(struct sender_watch *watch, struct child_activity activity,
                         uint32_t ticks_max)
{
    /* Some CPU limiters stop and continue a process, so a stopped one may still be working. */
    const bool has_run = activity.cpu_ns != watch->last_cpu_ns;
    const bool is_asleep = activity.state == 'S' || (activity.state != 'R' && !has_run);
    if (!watch->is_silent)
        watch->first_cpu_ns = activity.cpu_ns;
    watch->asleep_ticks = watch->is_silent && is_asleep ? watch->asleep_ticks + 1 : 0;
    watch->last_cpu_ns = activity.cpu_ns;
    watch->is_silent = true;

    const int64_t cpu_ms = (activity.cpu_ns - watch->first_cpu_ns) / 1000000;
    return watch->asleep_ticks >= ticks_max || cpu_ms >= (int64_t)ticks_max * HEARTBEAT_INTERVAL_MS;
}

int64_t policy_memory_check_ms(uint64_t used_bytes, uint64_t stop_bytes)
{
    const uint64_t ms =
        used_bytes < stop_bytes ? (stop_bytes - used_bytes) / GROWTH_BYTES_PER_MS : 0;
    return (int64_t)min_u64(max_u64(ms, MEMORY_CHECK_MS_MIN), MEMORY_CHECK_MS_MAX);
}

uint64_t policy_sender_bytes(uint64_t config_bytes)
{
    return SENDER_BASE_BYTES + config_bytes * BYTES_PER_CONFIG_BYTE;
}

bool policy_sender_is_too_large(struct sender_footprint sender, struct memory_usage usage)
{
    if (usage.used_bytes < memory_threshold_bytes(MEMORY_QUERIES, usage.limit_bytes))
        return false;

    uint64_t allowed_bytes = usage.limit_bytes / 10;
    if (usage.used_bytes < usage.limit_bytes / 100 * SENDER_STOP_PERCENT)
        allowed_bytes += sender.process_bytes + sender.attempt_bytes * ESTIMATE_TOLERANCE;
    return sender.grown_bytes > max_u64(allowed_bytes, SENDER_ALLOWED_BYTES_MIN);
}

size_t policy_startup_faults(const struct startup_state *state)
{
    if (!state->metrics_ready)
        return STARTUP_FAULTS_MAX;
    return min_size(state->invalid_files + state->missing_files, STARTUP_FAULTS_MAX - 1);
}

enum startup_wait policy_startup_wait(const struct startup_state *state)
{
    const bool may_get_answer =
        state->waited_ms < (state->has_peers ? PEER_ANSWER_MS : STARTUP_WAIT_MS);
    const bool stops_for_fault = may_get_answer || state->shard_has_fewer_faults;

    if (!state->metrics_ready && state->metrics_failed)
        return stops_for_fault ? STARTUP_METRICS_FAILED : STARTUP_COMPLETE;
    if (!state->metrics_ready) {
        const bool is_covered = state->peer_ready && state->waited_ms < STARTUP_WAIT_WITH_PEER_MS;
        return may_get_answer || is_covered ? STARTUP_METRICS_STARTING : STARTUP_COMPLETE;
    }

    if (policy_startup_faults(state) > 0 && stops_for_fault)
        return STARTUP_RULE_FILE_SKIPPED;
    if (state->is_copying && (may_get_answer || state->shard_ready))
        return STARTUP_COPYING;
    return STARTUP_COMPLETE;
}

const char *policy_startup_wait_text(enum startup_wait wait)
{
    static const char *const texts[] = {
        [STARTUP_METRICS_STARTING] = "waiting for the metrics process to start",
        [STARTUP_METRICS_FAILED] =
            "the metrics process has failed, so no rule is evaluated; the log has the error",
        [STARTUP_RULE_FILE_SKIPPED] =
            "an invalid or missing rule file was skipped; the log has the error",
        [STARTUP_COPYING] = "waiting for missed samples from peers",
        [STARTUP_COMPLETE] = "",
    };
    return texts[wait];
}
