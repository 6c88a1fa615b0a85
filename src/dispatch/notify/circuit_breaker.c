/* Limits the attempts to a failing integration and wakes waiting deliveries when it recovers.
 *
 * Alertmanager retries each group independently. With 20,000 groups, a receiver that is down gets
 * ten thousand requests per second, and its recovery is noticed up to a minute late. Here the
 * deliveries of an integration share a circuit breaker:
 *
 * - O1: After OPEN_AFTER_FAILURES consecutive failures, one attempt is allowed per PROBE_GAP_MS.
 *   Others are skipped and count as failed: the delivery backs off and the lease passes to a
 *   replica that may be able to reach the receiver. The first FRESH_TRIES attempts of deliveries
 *   have a separate allowance, because a receiver may fail for many groups and still accept a new
 *   one.
 * - O2: Each success wakes WOKEN_PER_SUCCESS waiting deliveries. A recovered receiver gets all of
 *   them within a few round trips, while one that still mostly fails gets few.
 * - O3: If an early attempt fails, the delivery waits for a full backoff before it can be woken
 *   again. A group that the receiver always rejects is thus tried at most twice as often as backoff
 *   alone allows.
 *
 * A breaker exists from the first failure until a success leaves no delivery waiting, or until a
 * reload. A delivery is in the wait list exactly when its `breaker` field is set. */
#include "base/mem.h"
#include "dispatch/notify/notifier_int.h"

enum { OPEN_AFTER_FAILURES = 16, PROBE_GAP_MS = 50, FRESH_TRIES = 3, WOKEN_PER_SUCCESS = 4 };

struct circuit_breaker {
    uint32_t failures; /* Consecutive failures. */
    mono_ms probe_at, fresh_probe_at;
    struct buf error; /* Error of the last failure. */
    enum send_reason reason;
    struct delivery *first, *last; /* Deliveries in backoff, longest waiting first. */
};

static uint64_t key_of(const struct delivery *r)
{
    /* An abandoned flush belongs to an old configuration, whose addresses may be reused. */
    ASSERT(!r->flush->abandoned);
    return (uint64_t)(uintptr_t)r->integration;
}

static void breaker_free(struct circuit_breaker *breaker)
{
    ASSERT(!breaker->first && !breaker->last);
    buf_deinit(&breaker->error);
    mem_free(breaker);
}

bool notify_breaker_admits(struct notifier *nt, mono_ms now, const struct delivery *r)
{
    struct circuit_breaker *breaker = map64_get(&nt->breakers, key_of(r));
    if (!breaker || breaker->failures < OPEN_AFTER_FAILURES)
        return true;

    mono_ms *at = r->tries < FRESH_TRIES ? &breaker->fresh_probe_at : &breaker->probe_at;
    if (mono_before(now, *at))
        return false;
    *at = mono_add(now, PROBE_GAP_MS);
    return true;
}

void notify_breaker_failed(struct notifier *nt, const struct delivery *r, enum send_reason reason,
                           struct str error)
{
    struct circuit_breaker *breaker = map64_get(&nt->breakers, key_of(r));
    if (!breaker) {
        breaker = MEM_NEW(struct circuit_breaker);
        map64_put(&nt->breakers, key_of(r), breaker);
    }

    breaker->failures += breaker->failures < UINT32_MAX;
    breaker->reason = reason;
    buf_reset(&breaker->error);
    buf_str(&breaker->error, error);
}

void notify_breaker_copy_error(const struct notifier *nt, struct delivery *r)
{
    const struct circuit_breaker *breaker = map64_get(&nt->breakers, key_of(r));
    ASSERT(breaker && breaker->failures >= OPEN_AFTER_FAILURES); /* O1 */
    r->reason = breaker->reason;
    buf_reset(&r->last_error);
    buf_str(&r->last_error, buf_view(&breaker->error));
}

void notify_breaker_join(struct notifier *nt, struct delivery *r)
{
    struct circuit_breaker *breaker = map64_get(&nt->breakers, key_of(r));
    ASSERT(breaker && !r->breaker);
    if (r->woken) { /* O3 */
        r->woken = false;
        return;
    }

    r->breaker = breaker;
    r->breaker_prev = breaker->last;
    r->breaker_next = NULL;
    *(breaker->last ? &breaker->last->breaker_next : &breaker->first) = r;
    breaker->last = r;
}

void notify_breaker_leave(struct delivery *r)
{
    struct circuit_breaker *breaker = r->breaker;
    if (!breaker)
        return;
    ASSERT((r->breaker_prev ? r->breaker_prev->breaker_next : breaker->first) == r);
    *(r->breaker_prev ? &r->breaker_prev->breaker_next : &breaker->first) = r->breaker_next;
    *(r->breaker_next ? &r->breaker_next->breaker_prev : &breaker->last) = r->breaker_prev;
    r->breaker = NULL;
}

void notify_breaker_succeeded(struct notifier *nt, mono_ms now, const struct delivery *r)
{
    struct circuit_breaker *breaker = map64_get(&nt->breakers, key_of(r));
    if (!breaker)
        return;

    breaker->failures = 0;
    for (size_t i = 0; i < WOKEN_PER_SUCCESS && breaker->first; i++) {
        struct delivery *w = breaker->first;
        ASSERT(!w->attempt && !w->over); /* O2 */
        notify_breaker_leave(w);
        w->woken = true;
        w->next_at = now;
        notify_work_push(&nt->deliveries, &w->work);
    }

    if (breaker->first)
        return;
    map64_remove(&nt->breakers, key_of(r));
    breaker_free(breaker);
}

void notify_breakers_free(struct notifier *nt)
{
    struct circuit_breaker *breaker;
    for (size_t cursor = 0; (breaker = map64_next(&nt->breakers, &cursor)) != NULL;) {
        while (breaker->first)
            notify_breaker_leave(breaker->first);
        breaker_free(breaker);
    }
    map64_deinit(&nt->breakers);
}
