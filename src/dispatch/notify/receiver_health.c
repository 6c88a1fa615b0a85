/* Implements the transitions of a receiver's health. receiver_health.h has the diagram. */
#include "dispatch/notify/receiver_health.h"

enum {
    /* A response may take this multiple of the recent peak latency. */
    RESPONSE_LIMIT_FACTOR = 4,
    /* Each response reduces the peak latency by one part in this many. */
    LATENCY_DECAY_DIVISOR = 8,
};

static void check_invariants(const struct receiver_health *health)
{
    ASSERT(health_breaker_is_open(health) == (health->failures >= BREAKER_OPEN_AFTER_FAILURES));
    ASSERT(health->failures > 0 || health->error.n == 0);
    ASSERT(health->latency_ms >= 0);
    ASSERT(!health->breaker.first == !health->breaker.last);
}

void health_transition(struct receiver_health *health, struct health_event event)
{
    const bool stalled = health_is_stalled(health), open = health_breaker_is_open(health);

    switch (event.kind) {
    case HEALTH_ON_RESPONSE:
        health->state = open ? HEALTH_FAILING : HEALTH_OK;
        health->responded_at = event.now;
        health->latency_ms -= health->latency_ms / LATENCY_DECAY_DIVISOR;
        if (event.took_ms > health->latency_ms)
            health->latency_ms = event.took_ms;
        break;

    case HEALTH_ON_STALL:
        health->state = open ? HEALTH_UNREACHABLE : HEALTH_STALLED;
        break;

    case HEALTH_ON_FAILURE:
        if (health->failures < UINT32_MAX)
            health->failures++;
        if (health->failures >= BREAKER_OPEN_AFTER_FAILURES)
            health->state = stalled ? HEALTH_UNREACHABLE : HEALTH_FAILING;
        health->reason = event.reason;
        buf_reset(&health->error);
        buf_str(&health->error, event.error);
        break;

    case HEALTH_ON_SUCCESS:
    case HEALTH_ON_RELOAD:
        health->state = stalled ? HEALTH_STALLED : HEALTH_OK;
        health->failures = 0;
        buf_deinit(&health->error);
        break;
    }

    check_invariants(health);
}

void health_deinit(struct receiver_health *health)
{
    ASSERT(!health->breaker.first);
    buf_deinit(&health->error);
}

int64_t health_response_limit_ms(const struct receiver_health *health)
{
    return RESPONSE_LIMIT_FACTOR * health->latency_ms;
}
