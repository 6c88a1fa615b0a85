/* Tracks the attempts that all groups make to one integration, for two purposes.
 *
 * - Queues. Peers wait longer for a replica that has many attempts open and keeps succeeding.
 * - Rate limits. Status 429 with Retry-After pauses the retries of all groups on this replica, at
 *   most until the flush that got the response ends. First attempts continue, because the limit may
 *   apply to only one of the destinations that a template selects.
 *
 * No other failure of one group affects another. */
#include "base/mem.h"
#include "base/minmax.h"
#include "notify/pipeline/notifier_int.h"

/* The send thread starts this many attempts of an integration at once, and queues the others. */
enum { QUEUE_ATTEMPTS_MIN = 32 };

void notify_load_attach(struct delivery *delivery)
{
    struct map64 *loads = &delivery->flush->notifier->loads;

    /* The part of the log key after the group key names the receiver and the integration. */
    const uint64_t key = sender_key(str_from(delivery->key, delivery->flush->group_key.n));
    delivery->load = map64_get(loads, key);
    if (!delivery->load) {
        delivery->load = MEM_NEW(struct integration_load);
        delivery->load->key = key;
        map64_put(loads, key, delivery->load);
    }
    delivery->load->deliveries++;
}

void notify_load_detach(struct delivery *delivery)
{
    delivery->load->deliveries--;
}

void notify_load_reset_all(struct notifier *notifier)
{
    struct map64 kept = { 0 };
    struct integration_load *load;
    for (size_t cursor = 0; (load = map64_next(&notifier->loads, &cursor)) != NULL;) {
        load->paused_until = (mono_ms){ 0 };
        if (load->deliveries || timer_is_armed(&load->health.timer)) {
            map64_put(&kept, load->key, load);
        } else {
            notify_health_deinit(notifier, &load->health);
            mem_free(load);
        }
    }
    map64_deinit(&notifier->loads);
    notifier->loads = kept;
}

bool notify_load_queue_advances(const struct integration_load *load, mono_ms now)
{
    return load->has_queue && mono_before(now, load->advances_until);
}

static void pause_retries(struct stage_call *call, const struct delivery *delivery,
                          int64_t retry_after_ms)
{
    struct integration_load *load = delivery->load;
    if (!mono_before(call->now, load->paused_until))
        counter_add(&call->notifier->stats.pauses, 1);

    const int64_t left_ms = delivery->flush->deadline.ms - call->now.ms;
    const mono_ms until = mono_add(call->now, min_i64(retry_after_ms, left_ms));
    load->paused_until = mono_max(load->paused_until, until);
}

void notify_load_attempt_started(struct delivery *delivery)
{
    struct integration_load *load = delivery->load;
    load->open++;
    load->has_queue |= load->open > QUEUE_ATTEMPTS_MIN;
}

void notify_load_attempt_ended(struct stage_call *call, const struct delivery *delivery,
                               const struct notify_result *result)
{
    struct integration_load *load = delivery->load;
    load->open--;
    if (load->open == 0)
        load->has_queue = false;

    if (result->outcome == SEND_DONE)
        load->advances_until = mono_add(call->now, TURN_DELAY_MS_MAX);
    else if (result->retry_after_ms > 0 && delivery->flush->state != FLUSH_ABANDONED)
        pause_retries(call, delivery, result->retry_after_ms);
}
