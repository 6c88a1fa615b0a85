/* Limits the attempts to a failing integration and wakes waiting deliveries when it recovers.
 *
 * Alertmanager retries each group independently. With 20,000 groups, a receiver that is down gets
 * ten thousand requests per second, and its recovery is noticed up to a minute late. Here the
 * deliveries of an integration share a circuit breaker, which is part of its health
 * (receiver_health.h):
 *
 * - O1: While the breaker is open, one attempt is allowed per PROBE_GAP_MS. Others are skipped and
 *   count as failed: the delivery backs off and the lease passes to a replica that may be able to
 *   reach the receiver. The first FRESH_TRIES attempts of deliveries have a separate allowance,
 *   because a receiver may fail for many groups and still accept a new one.
 * - O2: Each success wakes WOKEN_PER_SUCCESS waiting deliveries. A recovered receiver gets all of
 *   them within a few round trips, while one that still mostly fails gets few.
 * - O3: If an early attempt fails, the delivery waits for a full backoff before it can be woken
 *   again. A group that the receiver always rejects is thus tried at most twice as often as backoff
 *   alone allows.
 *
 * An abandoned flush belongs to an old configuration and has no effect on the breaker. This file
 * also keeps the notifier's table of health records. */
#include "base/mem.h"
#include "dispatch/notify/notifier_int.h"

enum { PROBE_GAP_MS = 50, FRESH_TRIES = 3, WOKEN_PER_SUCCESS = 4 };

/* A reload discards all health records if there are more than this, since their receivers may no
 * longer exist. */
enum { HEALTH_RECORDS_MAX = 4096 };

/* ---- Health records ---- */

const struct receiver_health *notify_health_get(const struct delivery *r)
{
    static const struct receiver_health unused;
    const struct receiver_health *health = map64_get(&r->flush->nt->health, r->health_key);
    return health ? health : &unused;
}

struct receiver_health *notify_health_ensure(const struct delivery *r)
{
    struct map64 *table = &r->flush->nt->health;
    struct receiver_health *health = map64_get(table, r->health_key);
    if (!health) {
        health = MEM_NEW(struct receiver_health);
        map64_put(table, r->health_key, health);
    }
    return health;
}

void notify_health_free(struct notifier *nt)
{
    struct receiver_health *health;
    for (size_t cursor = 0; (health = map64_next(&nt->health, &cursor)) != NULL;) {
        health_deinit(health);
        mem_free(health);
    }
    map64_deinit(&nt->health);
}

/* Restores the full allowance of probes for the next time that the breaker opens. */
static void reset_probes(struct receiver_health *health)
{
    health->breaker.probe_at = health->breaker.fresh_probe_at = (mono_ms){ 0 };
}

void notify_health_reload(struct notifier *nt)
{
    struct receiver_health *health;
    for (size_t cursor = 0; (health = map64_next(&nt->health, &cursor)) != NULL;) {
        while (health->breaker.first)
            notify_breaker_leave(health->breaker.first);
        reset_probes(health);
        health_transition(health, (struct health_event){ .kind = HEALTH_ON_RELOAD });
    }

    if (nt->health.count > HEALTH_RECORDS_MAX)
        notify_health_free(nt);
}

/* ---- Circuit breaker ---- */

bool notify_breaker_admits(mono_ms now, const struct delivery *r)
{
    ASSERT(!r->flush->abandoned);
    if (!health_breaker_is_open(notify_health_get(r)))
        return true;

    struct receiver_health *health = notify_health_ensure(r);
    mono_ms *at =
        r->retry.tries < FRESH_TRIES ? &health->breaker.fresh_probe_at : &health->breaker.probe_at;
    if (mono_before(now, *at))
        return false;
    *at = mono_add(now, PROBE_GAP_MS);
    return true;
}

void notify_breaker_failed(const struct delivery *r, const struct notify_result *res)
{
    ASSERT(!r->flush->abandoned);
    health_transition(notify_health_ensure(r), (struct health_event){ .kind = HEALTH_ON_FAILURE,
                                                                      .reason = res->reason,
                                                                      .error = res->error });
}

void notify_breaker_succeeded(mono_ms now, const struct delivery *r)
{
    ASSERT(!r->flush->abandoned);
    struct receiver_health *health = notify_health_ensure(r);
    health_transition(health, (struct health_event){ .kind = HEALTH_ON_SUCCESS });

    for (size_t i = 0; i < WOKEN_PER_SUCCESS && health->breaker.first; i++) { /* O2 */
        struct delivery *waiting = health->breaker.first;
        ASSERT(!attempt_is_open(&waiting->attempt) && !waiting->over);
        notify_breaker_leave(waiting);
        waiting->retry.woken = true;
        waiting->retry.next_at = now;
        notify_work_push(&r->flush->nt->deliveries, &waiting->work);
    }

    if (!health->breaker.first)
        reset_probes(health);
}

void notify_breaker_copy_error(struct delivery *r)
{
    const struct receiver_health *health = notify_health_get(r);
    ASSERT(health_breaker_is_open(health)); /* O1 */
    r->reason = health->reason;
    buf_reset(&r->last_error);
    buf_str(&r->last_error, buf_view(&health->error));
}

void notify_breaker_join(struct delivery *r)
{
    ASSERT(!r->flush->abandoned && !r->retry.waits_for);
    if (r->retry.woken) { /* O3 */
        r->retry.woken = false;
        return;
    }

    struct receiver_health *health = notify_health_ensure(r);
    struct delivery *last = health->breaker.last;
    r->retry.waits_for = health;
    r->retry.prev = last;
    r->retry.next = NULL;
    *(last ? &last->retry.next : &health->breaker.first) = r;
    health->breaker.last = r;
}

void notify_breaker_leave(struct delivery *r)
{
    struct receiver_health *health = r->retry.waits_for;
    if (!health)
        return;

    struct delivery *prev = r->retry.prev, *next = r->retry.next;
    ASSERT((prev ? prev->retry.next : health->breaker.first) == r);
    *(prev ? &prev->retry.next : &health->breaker.first) = next;
    *(next ? &next->retry.prev : &health->breaker.last) = prev;
    r->retry.waits_for = NULL;
}
