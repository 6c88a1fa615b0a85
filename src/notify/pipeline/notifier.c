/* Runs the notification pipeline: work queues, timers, and the life cycle of flushes and
 * deliveries. notifier_int.h has their state diagrams.
 *
 * Invariants:
 * - E1: A flush or delivery is either queued or waiting for its timer, a result or a wake-up event.
 *   Spurious wake-ups are harmless, because every stage checks its condition again.
 * - E2: A flush is finished when a stage ends it or all its deliveries have finished. It then
 *   enters the done list once, or is freed if it was abandoned.
 * - E3: A delivery is in by_attempt exactly while it waits for the result of an attempt. Every
 *   attempt produces one.
 * - E4: An abandoned flush keeps only the deliveries that are in flight and starts no new attempt.
 * - E5: At the deadline, waiting deliveries fail. One in flight waits for its result, because the
 *   attempt has the same deadline. */
#include "base/mem.h"
#include "base/minmax.h"
#include "notify/pipeline/notifier_int.h"

/* The first arena block is small because most flushes have one or two alerts and 20,000 may be
 * active at once. */
static const size_t FLUSH_BLOCK_BYTES = 304;

struct notify_receivers *notify_receivers_retain(struct notify_receivers *receivers)
{
    refcount_retain(&receivers->refs);
    return receivers;
}

void notify_receivers_release(struct notify_receivers *receivers)
{
    if (!receivers)
        return;
    if (refcount_release(&receivers->refs) && receivers->free)
        receivers->free(receivers->context);
}

/* ---- States ---- */

void notify_delivery_set_state(struct delivery *delivery, enum delivery_state state)
{
    enum { FINISHED = 1 << DELIVERY_SUCCEEDED | 1 << DELIVERY_FAILED };
    static const unsigned successors[DELIVERY_STATES] = {
        [DELIVERY_WAITING] = 1 << DELIVERY_DEDUPLICATING | 1 << DELIVERY_WAITING | FINISHED,
        [DELIVERY_DEDUPLICATING] = 1 << DELIVERY_READY | 1 << DELIVERY_WAITING | FINISHED,
        [DELIVERY_READY] = 1 << DELIVERY_SENDING | 1 << DELIVERY_RECORDING | 1 << DELIVERY_WAITING,
        [DELIVERY_SENDING] = 1 << DELIVERY_RECORDING | 1 << DELIVERY_WAITING,
        [DELIVERY_RECORDING] = 1 << DELIVERY_SUCCEEDED,
    };
    ASSERT(successors[delivery->state] & (1u << state));
    delivery->state = state;
}

static bool delivery_is_finished(const struct delivery *delivery)
{
    return delivery->state == DELIVERY_SUCCEEDED || delivery->state == DELIVERY_FAILED;
}

/* Returns true if the delivery has yet to start its next attempt. */
static bool delivery_is_pending(const struct delivery *delivery)
{
    return delivery->state < DELIVERY_SENDING;
}

static void flush_set_state(struct notify_flush *flush, enum flush_state state)
{
    enum { FINISHED = 1 << FLUSH_SUCCEEDED | 1 << FLUSH_FAILED };
    static const unsigned successors[FLUSH_STATES] = {
        [FLUSH_NEW] = 1 << FLUSH_FILTERING | 1 << FLUSH_FAILED,
        [FLUSH_FILTERING] = 1 << FLUSH_DELIVERING | FINISHED,
        [FLUSH_DELIVERING] = 1 << FLUSH_ABANDONED | FINISHED,
    };
    ASSERT(successors[flush->state] & (1u << state));
    flush->state = state;
}

static bool flush_is_finished(const struct notify_flush *flush)
{
    return flush->state == FLUSH_SUCCEEDED || flush->state == FLUSH_FAILED;
}

/* ---- Queues ---- */

void notify_work_push(struct work_queue *queue, struct work *work)
{
    if (work->queued)
        return;
    ASSERT(!queue->first == !queue->last);
    work->queued = true;
    work->next = NULL;
    if (queue->last)
        queue->last->next = work;
    else
        queue->first = work;
    queue->last = work;
    queue->count++;
}

static void work_remove(struct work_queue *queue, struct work *work)
{
    if (!work->queued)
        return;
    struct work *before = NULL;
    for (struct work *at = queue->first; at != work; at = at->next) {
        ASSERT(at); /* E1 */
        before = at;
    }
    if (before)
        before->next = work->next;
    else
        queue->first = work->next;
    if (queue->last == work)
        queue->last = before;
    work->queued = false;
    queue->count--;
}

/* ---- Life cycle ---- */

/* Called when a peer's entry has been merged into the log. The deliveries for its key must run
 * deduplication again. */
static void on_log_merge(void *arg, struct str key)
{
    struct notifier *notifier = arg;
    uint64_t key_hash = sender_key(key);
    if (notifier->options.observer.merged)
        notifier->options.observer.merged(notifier->options.observer.arg, key);

    /* A peer has notified, so the earlier failures of all replicas no longer count. */
    notify_turn_clear_failure(notifier, key_hash);
    notify_health_entry_merged(notifier, key_hash);

    for (struct delivery *delivery = map64_get(&notifier->by_key, key_hash); delivery;
         delivery = delivery->next_with_key) {
        ASSERT(delivery->key_hash == key_hash);
        delivery->needs_dedup = true;
        delivery->turn.has_peer_entry = delivery->attempt.number > 0;
        delivery->turn.failed_peers = 0;
        if (delivery->state == DELIVERY_SENDING)
            notify_work_push(&notifier->deliveries, &delivery->work);
    }
    notify_wake_deliveries(notifier, key_hash);
}

struct notifier *notifier_new(const struct notify_options *options, struct alert_store *alerts,
                              struct silencer *silencer, struct nflog *log, struct rng *rng)
{
    struct notifier *notifier = MEM_NEW(struct notifier);
    notifier->options = *options;
    notifier->alerts = alerts;
    notifier->silencer = silencer;
    notifier->log = log;
    notifier->rng = rng;
    nflog_on_merge(log, on_log_merge, notifier);
    if (notifier->options.failover_timeout_ms == 0)
        notifier->options.failover_timeout_ms = SENDER_FAILOVER_TIMEOUT_MS;
    notifier->order.regular_at = notifier->order.extra_at = MONO_NEVER;
    notifier->done_last = &notifier->done;
    notify_costly_init(&notifier->costly);
    arena_init(&notifier->scratch, ARENA_NO_LIMIT);
    metric_stats_init(notifier->options.receiver_names_in_metrics ? notify_metrics_named
                                                                  : notify_metrics,
                      notify_metrics_count, &notifier->stats);
    return notifier;
}

/* Unlinks the delivery from all queues, timers and indexes and frees what it owns. The flush owns
 * the delivery itself. */
static void delivery_free(struct delivery *delivery)
{
    struct notifier *notifier = delivery->flush->notifier;
    work_remove(&notifier->deliveries, &delivery->work);
    timer_disarm(delivery->state == DELIVERY_SENDING ? &notifier->stall_timers
                                                     : &notifier->delivery_timers,
                 &delivery->timer);

    if (delivery->state == DELIVERY_SENDING) {
        const struct delivery *listed = map64_remove(&notifier->by_attempt, delivery->attempt.id);
        ASSERT(listed == delivery); /* E3 */
        map64_remove(&notifier->by_attempt, delivery->attempt.early_id);
        gauge_set(&notifier->stats.in_flight, (double)notifier->by_attempt.count);
    }

    ASSERT((delivery->prev_with_key
                ? *delivery->prev_with_key
                : map64_get(&notifier->by_key, delivery->key_hash)) == delivery);

    /* The first delivery of a list has no prev_with_key, because the map points to it. */
    if (delivery->prev_with_key) {
        *delivery->prev_with_key = delivery->next_with_key;
        if (delivery->next_with_key)
            delivery->next_with_key->prev_with_key = delivery->prev_with_key;
    } else if (delivery->next_with_key) {
        map64_put(&notifier->by_key, delivery->key_hash, delivery->next_with_key);
        delivery->next_with_key->prev_with_key = NULL;
    } else {
        map64_remove(&notifier->by_key, delivery->key_hash);
    }

    notify_load_detach(delivery);
    buf_deinit(&delivery->last_error);
    notification_release(delivery->notification);
}

void notify_flush_free(struct notifier *notifier, struct notify_flush *flush)
{
    ASSERT(flush->notifier == notifier);

    for (size_t i = 0; i < flush->deliveries_count; i++)
        delivery_free(&flush->deliveries[i]);
    mem_free(flush->deliveries);

    work_remove(&notifier->flushes, &flush->work);
    notify_costly_remove(&notifier->costly, flush);
    timer_disarm(&notifier->flush_timers, &flush->timer);
    LIST_REMOVE(flush, link);

    for (size_t i = 0; i < flush->alerts_count; i++) {
        alert_slot_release(flush->alerts[i].slot);
        alert_release(flush->alerts[i].end.value);
    }
    mem_free(flush->alerts);
    buf_deinit(&flush->errors);
    notify_receivers_release(flush->receivers);
    arena_deinit(&flush->arena);
    mem_free(flush);
}

void notifier_free(struct notifier *notifier)
{
    if (!notifier)
        return;

    while (!LIST_EMPTY(&notifier->all_flushes))
        notify_flush_free(notifier, LIST_FIRST(&notifier->all_flushes));
    ASSERT(notifier->by_attempt.count == 0);
    ASSERT(notifier->by_key.count == 0);
    ASSERT(!notifier->flushes.first && !notifier->deliveries.first);

    nflog_on_merge(notifier->log, NULL, NULL);
    notify_turn_deinit(&notifier->order);
    notify_owed_mails_stop(notifier, /*out=*/NULL);
    timer_heap_deinit(&notifier->owed_timers);

    map64_deinit(&notifier->by_attempt);
    map64_deinit(&notifier->by_key);
    timer_heap_deinit(&notifier->health_timers);
    notify_load_reset_all(notifier);
    map64_deinit(&notifier->rejections);
    timer_heap_deinit(&notifier->stall_timers);
    timer_heap_deinit(&notifier->delivery_timers);
    timer_heap_deinit(&notifier->flush_timers);
    arena_deinit(&notifier->scratch);
    buf_deinit(&notifier->text);
    metric_stats_deinit(notify_metrics, notify_metrics_count,
                        &notifier->stats); /* Both metric tables have the same fields. */
    mem_free(notifier);
}

struct notify_stats *notifier_stats(struct notifier *notifier)
{
    return &notifier->stats;
}

/* ---- Completion ---- */

void notify_flush_error(struct notify_flush *flush, const char *fmt, ...)
{
    va_list ap;
    if (flush->errors.n)
        buf_byte(&flush->errors, '\n');
    va_start(ap, fmt);
    buf_vprintf(&flush->errors, fmt, ap);
    va_end(ap);
}

/* Moves the flush to the done list, or frees it if it was abandoned. */
static void flush_finish(struct stage_call *call, struct notify_flush *flush,
                         enum flush_state outcome)
{
    struct notifier *notifier = flush->notifier;
    ASSERT(flush->deliveries_open == 0 && !flush->work.queued); /* E2 */
    if (flush->state == FLUSH_ABANDONED) {
        notify_flush_free(notifier, flush);
        return;
    }

    flush_set_state(flush, outcome);
    notify_find_owed(call, flush);
    notify_costly_remove(&notifier->costly, flush);
    timer_disarm(&notifier->flush_timers, &flush->timer);
    *notifier->done_last = flush;
    notifier->done_last = &flush->next_done;
}

void notify_wake_deliveries(struct notifier *notifier, uint64_t key_hash)
{
    for (struct delivery *delivery = map64_get(&notifier->by_key, key_hash); delivery;
         delivery = delivery->next_with_key)
        if (delivery_is_pending(delivery))
            notify_work_push(&notifier->deliveries, &delivery->work);
}

void notify_check_additional(struct notify_flush *flush)
{
    for (size_t i = 0; i < flush->deliveries_count; i++)
        if (flush->deliveries[i].state != DELIVERY_SUCCEEDED &&
            !flush->deliveries[i].decision.is_additional)
            return;
    for (size_t i = 0; i < flush->alerts_count; i++)
        if (flush->alerts[i].state == ALERT_FIRING)
            return;
    flush->is_additional = true;
    notify_report_progress(flush, NOTIFY_PROGRESS_ADDITIONAL);
}

/* Decrements the count of open deliveries, and finishes the flush when it reaches zero. */
static void delivery_closed(struct stage_call *call, struct notify_flush *flush)
{
    ASSERT(flush->deliveries_open > 0);
    flush->deliveries_open--;
    if (flush->deliveries_open > 0) {
        notify_check_additional(flush);
        return;
    }

    bool all_ok = true;
    for (size_t i = 0; i < flush->deliveries_count; i++)
        all_ok = all_ok && flush->deliveries[i].state == DELIVERY_SUCCEEDED;
    if (!all_ok)
        notify_notice(call->out,
                      flush->state == FLUSH_ABANDONED ? NOTIFY_NOTICE_FLUSH_CANCELLED
                                                      : NOTIFY_NOTICE_FLUSH_FAILED,
                      flush, /*delivery=*/NULL, buf_view(&flush->errors));
    flush_finish(call, flush, all_ok ? FLUSH_SUCCEEDED : FLUSH_FAILED);
}

void notify_delivery_finish(struct stage_call *call, struct delivery *delivery,
                            enum delivery_state outcome)
{
    notify_delivery_set_state(delivery, outcome);
    if (delivery->repeated_errors > 0) {
        notify_notice(call->out, NOTIFY_NOTICE_RETRIED, delivery->flush, delivery, STR_EMPTY);
        call->out->v[call->out->n - 1].notice.attempts = delivery->repeated_errors;
    }
    if (outcome == DELIVERY_SUCCEEDED)
        notify_health_delivery_ended(call, delivery);
    timer_disarm(&call->notifier->delivery_timers, &delivery->timer);
    work_remove(&call->notifier->deliveries, &delivery->work);
    delivery_closed(call, delivery->flush);
}

void notify_delivery_cancel(struct stage_call *call, struct delivery *delivery)
{
    const enum send_reason reason =
        delivery->flush->state == FLUSH_ABANDONED ? SEND_REASON_CANCELED : SEND_REASON_DEADLINE;
    const char *context =
        reason == SEND_REASON_DEADLINE ? "context deadline exceeded" : "context canceled";
    struct str last = delivery->last_error.n ? buf_view(&delivery->last_error) : str_c(context);

    /* A delivery is counted once it has something to send. Only then has a notification failed. */
    if (delivery->counted) {
        notify_flush_error(delivery->flush,
                           "%.*s/%s[%u]: notify retry canceled after %u attempts: %.*s",
                           STR_ARG(delivery->flush->receiver->name), delivery->integration->name,
                           (unsigned)delivery->integration->idx,
                           (unsigned)delivery->attempt.number + 1, STR_ARG(last));

        /* If the receiver never responded, no retry notice has reported the problem yet. */
        if (reason == SEND_REASON_DEADLINE && !delivery->last_error.n)
            notify_notice(call->out, NOTIFY_NOTICE_DELIVERY_FAILED, delivery->flush, delivery,
                          STR("timed out waiting for a response"));

        notify_count_failed(call->notifier, delivery,
                            delivery->last_error.n ? delivery->error_reason : reason);
    } else {
        notify_flush_error(delivery->flush, "%s", context);
    }

    notify_delivery_finish(call, delivery, DELIVERY_FAILED);
}

/* ---- Running the stages ---- */

void notify_delivery_step(struct stage_call *call, struct delivery *delivery)
{
    struct notify_flush *flush = delivery->flush;
    ASSERT(!delivery_is_finished(delivery)); /* A finished delivery is never queued. */

    if (delivery->state == DELIVERY_SENDING) {
        notify_attempt_step(call, delivery);
        return;
    }

    ASSERT(flush->state != FLUSH_ABANDONED || delivery->state == DELIVERY_RECORDING); /* E4 */
    timer_disarm(&call->notifier->delivery_timers, &delivery->timer);
    if (!mono_before(call->now, flush->deadline) && delivery_is_pending(delivery)) {
        notify_delivery_cancel(call, delivery);
        return;
    }

    if (call->notifier->held && delivery_is_pending(delivery)) {
        notify_delivery_set_state(delivery,
                                  DELIVERY_WAITING); /* notifier_hold() wakes the delivery. */
        timer_arm(&call->notifier->delivery_timers, &delivery->timer, flush->deadline);
        return;
    }

    enum stage_result result = notify_delivery_stages[delivery->state].run(call, delivery);
    while (result == STAGE_PASS) { /* The last stage never passes. */
        notify_delivery_set_state(delivery, notify_delivery_stages[delivery->state].next);
        result = notify_delivery_stages[delivery->state].run(call, delivery);
    }
    ASSERT(result != STAGE_WAIT || timer_is_armed(&delivery->timer)); /* E1 */
    if (result == STAGE_MORE)
        notify_work_push(&call->notifier->deliveries, &delivery->work);
    else if (result == STAGE_END)
        notify_delivery_finish(call, delivery, DELIVERY_SUCCEEDED);
}

/* Creates and queues one delivery per integration of the receiver. */
static void create_deliveries(struct notify_flush *flush, mono_ms now)
{
    struct notifier *notifier = flush->notifier;
    flush_set_state(flush, FLUSH_DELIVERING);

    flush->deliveries_count = flush->deliveries_open = flush->receiver->n;
    flush->deliveries = mem_alloc_array(flush->deliveries_count, sizeof *flush->deliveries);
    for (size_t i = 0; i < flush->deliveries_count; i++) {
        struct delivery *delivery = &flush->deliveries[i];
        delivery->flush = flush;
        delivery->integration = &flush->receiver->v[i];
        delivery->read_at = flush->taken;
        delivery->needs_dedup = true;
        delivery->skips_refused_from = MONO_NEVER;
        delivery->silences_checked_at = now;
        delivery->turn.position = notifier->order.position;

        struct nflog_receiver receiver = { flush->receiver->name,
                                           str_c(delivery->integration->name),
                                           delivery->integration->idx };
        buf_reset(&notifier->text);
        nflog_key_write(&notifier->text, flush->group_key, &receiver);
        delivery->key = arena_str(&flush->arena, buf_view(&notifier->text));
        delivery->key_hash = sender_key(delivery->key);

        /* All deliveries to one integration share a record of its open attempts and its rate
         * limit. */
        notify_load_attach(delivery);

        /* Peers must not skip this replica because the previous flush of the group failed. */
        notify_turn_clear_failure(notifier, delivery->key_hash);

        /* Prepend the delivery to the list of those with the same log entry. */
        delivery->next_with_key = map64_put(&notifier->by_key, delivery->key_hash, delivery);
        if (delivery->next_with_key)
            delivery->next_with_key->prev_with_key = &delivery->next_with_key;
        notify_work_push(&notifier->deliveries, &delivery->work);
    }
}

/* Runs the per-flush stages until one waits or ends the flush. Creates the deliveries once all have
 * passed. */
static void flush_step(struct stage_call *call, struct notify_flush *flush)
{
    ASSERT(flush->state <= FLUSH_FILTERING);
    if (!mono_before(call->now, flush->deadline)) {
        notify_flush_error(flush, "context deadline exceeded");
        notify_notice(call->out, NOTIFY_NOTICE_FLUSH_FAILED, flush, /*delivery=*/NULL,
                      buf_view(&flush->errors));
        flush_finish(call, flush, FLUSH_FAILED);
        return;
    }

    if (flush->state == FLUSH_NEW) {
        notify_notice(call->out, NOTIFY_NOTICE_FLUSHING, flush, /*delivery=*/NULL, STR_EMPTY);
        flush_set_state(flush, FLUSH_FILTERING);
    }

    while (notify_flush_stages[flush->stage]) {
        enum stage_result result = notify_flush_stages[flush->stage](call, flush);
        if (result == STAGE_END) /* All alerts are muted. */
            break;
        if (result == STAGE_MORE)
            notify_work_push(&call->notifier->flushes, &flush->work);
        if (result != STAGE_PASS)
            return;
        flush->stage++;
        flush->cursor = 0;
    }

    const bool is_owed = notify_note_left_out(call, flush);
    if (flush->unmuted_count > 0)
        notify_report_progress(flush, NOTIFY_PROGRESS_FILTERED);

    /* From here on, each delivery checks the deadline itself. */
    timer_disarm(&call->notifier->flush_timers, &flush->timer);
    if (flush->receiver->n == 0 || (flush->unmuted_count == 0 && !is_owed))
        flush_finish(call, flush, FLUSH_SUCCEEDED);
    else
        create_deliveries(flush, call->now);
}

/* ---- Flushes ---- */

static void reset_muting(struct notify_flush *flush)
{
    flush->unmuted_count = flush->alerts_count - flush->departed_count;
    for (size_t i = 0; i < flush->alerts_count; i++)
        flush->alerts[i].muted = i >= flush->unmuted_count;
}

struct notify_flush *notifier_flush(struct notifier *notifier, mono_ms now,
                                    const struct notify_flush_spec *spec,
                                    struct notify_alert *alerts, size_t alerts_count)
{
    ASSERT(spec->receiver < spec->receivers->n + spec->receivers->unused_count);
    struct notify_flush *flush = MEM_NEW(struct notify_flush);
    arena_init(&flush->arena, ARENA_NO_LIMIT);
    flush->arena.block_bytes = FLUSH_BLOCK_BYTES;

    flush->notifier = notifier;
    flush->owner = spec->owner;
    flush->state_id = spec->state_id;
    flush->is_additional = spec->is_additional;
    flush->follows_failure = spec->follows_failure;
    flush->sends_once = spec->sends_once;
    flush->is_relieved = spec->is_relieved;
    flush->select = spec->select;
    flush->progress = spec->progress;
    flush->arg = spec->arg;
    flush->receivers = notify_receivers_retain(spec->receivers);
    flush->receiver = &spec->receivers->v[spec->receiver];
    flush->group_key = arena_str(&flush->arena, spec->group_key);
    flush->group_labels = labels_copy(&flush->arena, spec->group_labels);
    flush->route_labels = labels_copy(&flush->arena, spec->route_labels);
    flush->origin = notification_origin_copy(&flush->arena, spec->origin);
    flush->matchers = spec->matchers;
    flush->active = spec->active;
    flush->active_count = spec->active_count;
    flush->mute = spec->mute;
    flush->mute_count = spec->mute_count;
    flush->repeat_interval_ms = spec->repeat_interval_ms;
    flush->timeout_ms = spec->timeout_ms;
    flush->tick = spec->tick;
    flush->taken = spec->taken;
    flush->deadline =
        mono_add(now, spec->timeout_ms + notify_peer_wait_ms(notifier, notifier->order.position));

    /* The peer wait starts now, unless a hold (notifier_hold()) has delayed the flush. Alertmanager
     * would have been waiting meanwhile, so that time counts towards the wait. */
    const mono_ms due = mono_add(now, wire_time_to_ms(spec->tick) - wire_time_to_ms(spec->taken));
    flush->wait_from =
        mono_before(due, notifier->held_until) ? mono_max(due, notifier->held_from) : now;

    flush->inhibitor = spec->inhibitor;
    flush->alerts = alerts;
    flush->alerts_count = alerts_count;
    flush->departed_count = spec->departed_count;
    reset_muting(flush);
    for (size_t i = 0; i < alerts_count; i++)
        if (alerts[i].state == ALERT_RESOLVED)
            notify_read_end(notifier, &alerts[i]);

    LIST_INSERT_HEAD(&notifier->all_flushes, flush, link);

    timer_arm(&notifier->flush_timers, &flush->timer, flush->deadline);
    notify_work_push(&notifier->flushes, &flush->work);
    return flush;
}

static void done_remove(struct notifier *notifier, struct notify_flush *flush)
{
    struct notify_flush **at = &notifier->done;
    for (; *at != flush; at = &(*at)->next_done)
        ASSERT(*at); /* E2 */
    *at = flush->next_done;
    if (notifier->done_last == &flush->next_done)
        notifier->done_last = at;
}

void notifier_abandon(struct notifier *notifier, struct notify_flush *flush, struct notify_out *out)
{
    struct stage_call call = { .notifier = notifier, .out = out };
    flush->owner = NULL;
    flush->inhibitor = NULL;

    if (flush_is_finished(flush)) {
        done_remove(notifier, flush);
        notify_flush_free(notifier, flush);
        return;
    }

    if (flush->state <= FLUSH_FILTERING) {
        notify_notice(out, NOTIFY_NOTICE_FLUSH_CANCELLED, flush, /*delivery=*/NULL,
                      STR("context canceled"));
        notify_flush_free(notifier, flush);
        return;
    }

    flush_set_state(flush, FLUSH_ABANDONED);
    flush->deliveries_open++; /* The extra count keeps the flush alive during the loop. */
    for (size_t i = 0; i < flush->deliveries_count; i++)
        if (delivery_is_pending(&flush->deliveries[i]))
            notify_delivery_cancel(&call, &flush->deliveries[i]);
    delivery_closed(&call, flush);
}

bool notify_flush_detach(struct notify_flush *flush)
{
    if (!flush->deliveries || flush->is_additional)
        return false;
    flush->owner = NULL;
    flush->inhibitor = NULL;
    return true;
}

void notify_flush_attach(struct notify_flush *flush, void *owner, struct inhibitor *inhibitor)
{
    ASSERT(!flush->owner && flush->state != FLUSH_ABANDONED);
    flush->owner = owner;
    flush->inhibitor = inhibitor;

    /* The new owner may have escalation steps or a fallback that the previous one lacked. */
    notify_report_progress(flush, NOTIFY_PROGRESS_FILTERED);
    for (size_t i = 0; i < flush->deliveries_count; i++)
        if (!delivery_is_finished(&flush->deliveries[i]) &&
            !flush->deliveries[i].decision.is_additional &&
            flush->deliveries[i].attempt.number > 0) {
            notify_report_progress(flush, NOTIFY_PROGRESS_NEEDED);
            notify_report_progress(flush, NOTIFY_PROGRESS_TURN);
        }
}

void notifier_cancel_all(struct notifier *notifier, struct notify_out *out)
{
    for (size_t cursor = 0; map64_next(&notifier->by_attempt, &cursor);)
        notify_out_add(out, NOTIFY_CANCEL)->attempt.id =
            map64_key_at(&notifier->by_attempt, cursor);
    notify_owed_mails_stop(notifier, out);
}

struct notify_flush *notifier_done(struct notifier *notifier)
{
    struct notify_flush *flush = notifier->done;
    ASSERT(!flush || flush_is_finished(flush)); /* E2 */
    if (flush)
        done_remove(notifier, flush);
    return flush;
}

void *notify_flush_owner(const struct notify_flush *flush)
{
    return flush->owner;
}

struct notification_failure notify_flush_failure(const struct notify_flush *flush)
{
    return flush->failure;
}

bool notify_flush_ok(const struct notify_flush *flush)
{
    ASSERT(flush_is_finished(flush));
    return flush->state == FLUSH_SUCCEEDED;
}

bool notify_flush_is_announcement(const struct notify_flush *flush)
{
    return flush->origin.is_announcement;
}

bool notify_flush_is_additional(const struct notify_flush *flush)
{
    return flush->is_additional;
}

const struct str *notify_flush_muted_by(const struct notify_flush *flush, size_t *count, bool *ran)
{
    *count = flush->muted_by.n;
    *ran = flush->time_stage_ran;
    return flush->muted_by.v;
}

const struct notify_alert *notify_flush_alerts(const struct notify_flush *flush, size_t *count)
{
    *count = flush->alerts_count - flush->departed_count;
    return flush->alerts;
}

const struct notify_alert *notify_flush_departed(const struct notify_flush *flush, size_t *count)
{
    *count = flush->departed_count;
    return flush->alerts + flush->alerts_count - flush->departed_count;
}

/* ---- Events ---- */

void notify_wake_all(struct notifier *notifier)
{
    for (struct notify_flush *flush = LIST_FIRST(&notifier->all_flushes); flush;
         flush = LIST_NEXT(flush, link)) {
        if (flush->state <= FLUSH_FILTERING)
            notify_work_push(&notifier->flushes, &flush->work);
        for (size_t i = 0; i < flush->deliveries_count; i++)
            if (delivery_is_pending(&flush->deliveries[i]))
                notify_work_push(&notifier->deliveries, &flush->deliveries[i].work);
    }
}

/* Restarts a flush at its first stage, because the results so far are stale. */
static void restart_flush(struct notify_flush *flush)
{
    notify_costly_remove(&flush->notifier->costly, flush);
    flush->stage = flush->cursor = 0;
    flush->muted_by = (struct str_list){ 0 };
    reset_muting(flush);
}

void notifier_set_peers(struct notifier *notifier, mono_ms now,
                        const struct sender_members *members, bool settled)
{
    notify_turn_set_members(notifier, now, members);
    notifier->settled = settled;
    notify_wake_all(notifier);
}

int64_t notifier_clock_lead_ms(const struct notifier *notifier)
{
    return notifier->order.clock_lead_ms;
}

int64_t notifier_clock_lag_ms(const struct notifier *notifier)
{
    return notifier->order.clock_lag_ms;
}

void notifier_hold(struct notifier *notifier, mono_ms now, bool hold)
{
    if (!notifier->held && !hold)
        return;
    if (!notifier->held)
        notifier->held_from = now;
    notifier->held_until = now;
    notifier->held = hold;

    /* Discard what the flushes and deliveries have concluded so far. This also applies if the
     * pipeline is held already, because the process may have been suspended again. */
    for (struct notify_flush *flush = LIST_FIRST(&notifier->all_flushes); hold && flush;
         flush = LIST_NEXT(flush, link)) {
        for (size_t i = 0; i < flush->deliveries_count; i++)
            flush->deliveries[i].needs_refresh = flush->deliveries[i].needs_dedup = true;
        if (flush->state <= FLUSH_FILTERING)
            restart_flush(flush);
    }
    if (!hold)
        notify_wake_all(notifier);
}

/* ---- Steps ---- */

/* Runs the items of the queue until it is empty or the budget is exhausted. */
static void run_queue(struct stage_call *call, struct work_queue *queue)
{
    while (*call->budget && queue->first) {
        struct work *item = queue->first;
        work_remove(queue, item);
        arena_reset(&call->notifier->scratch);
        if (queue == &call->notifier->deliveries)
            notify_delivery_step(call, container_of(item, struct delivery, work));
        else
            flush_step(call, container_of(item, struct notify_flush, work));
        if (*call->budget > 0)
            (*call->budget)--;
    }
}

/* Runs the flushes that wait for costly matching, with a budget of their own. */
static void run_costly_flushes(struct stage_call call, size_t budget)
{
    struct notifier *notifier = call.notifier;
    call.budget = &budget;
    notifier->costly.has_turn = true;
    while (budget > 0 && notifier->costly.count > 0) {
        struct notify_flush *flush = notify_costly_pop(&notifier->costly);
        work_remove(&notifier->flushes,
                    &flush->work); /* Its timer or an event may have woken it. */
        arena_reset(&notifier->scratch);
        flush_step(&call, flush);
    }
    notifier->costly.has_turn = false;
}

void notifier_step(struct notifier *notifier, mono_ms now, struct wire_time wall, size_t budget,
                   struct notify_out *out)
{
    struct stage_call call = {
        .notifier = notifier, .now = now, .wall = wall, .budget = &budget, .out = out
    };

    struct timer_entry *expired;
    while ((expired = timer_pop(&notifier->stall_timers, now)) != NULL)
        notify_work_push(&notifier->deliveries,
                         &container_of(expired, struct delivery, timer)->work);
    while ((expired = timer_pop(&notifier->delivery_timers, now)) != NULL)
        notify_work_push(&notifier->deliveries,
                         &container_of(expired, struct delivery, timer)->work);
    while ((expired = timer_pop(&notifier->flush_timers, now)) != NULL)
        notify_work_push(&notifier->flushes,
                         &container_of(expired, struct notify_flush, timer)->work);

    run_costly_flushes(call, budget);

    /* Deliveries run first, because they are closer to completion and finishing them frees memory.
     * The last call runs those that the flushes have just created. */
    run_queue(&call, &notifier->deliveries);
    run_queue(&call, &notifier->flushes);
    run_queue(&call, &notifier->deliveries);
    notify_owed_mails_step(&call);
    notify_health_step(&call);
    notify_turn_step(&call);
}

size_t notifier_backlog(const struct notifier *notifier)
{
    return notifier->flushes.count + notifier->deliveries.count;
}

mono_ms notifier_next_dedup_time(const struct notifier *notifier)
{
    return timer_next(&notifier->delivery_timers);
}

mono_ms notifier_deadline(const struct notifier *notifier)
{
    if (notifier->deliveries.first || notifier->flushes.first || notifier->costly.count > 0)
        return (mono_ms){ 0 };

    mono_ms at = mono_min(notifier->order.regular_at, notifier->order.extra_at);
    at = mono_min(at, timer_next(&notifier->stall_timers));
    at = mono_min(at, timer_next(&notifier->delivery_timers));
    at = mono_min(at, timer_next(&notifier->flush_timers));
    at = mono_min(at, timer_next(&notifier->owed_timers));
    return mono_min(at, timer_next(&notifier->health_timers));
}

/* ---- Invariants ---- */

static void check_delivery(const struct notifier *notifier, const struct delivery *delivery)
{
    const bool is_sending = delivery->state == DELIVERY_SENDING;
    const bool will_run = delivery->work.queued || timer_is_armed(&delivery->timer);

    /* These two states end within the step in which they begin. */
    ASSERT(delivery->state != DELIVERY_READY && delivery->state != DELIVERY_RECORDING);
    ASSERT(is_sending || will_run == delivery_is_pending(delivery)); /* E1 */
    ASSERT(is_sending == (map64_get(&notifier->by_attempt, delivery->attempt.id) == delivery));
    ASSERT(!delivery_is_pending(delivery) || delivery->flush->state == FLUSH_DELIVERING); /* E4 */
}

void notifier_check(const struct notifier *notifier)
{
    const struct notify_flush *flush;
    LIST_FOREACH (flush, &notifier->all_flushes, link) {
        size_t unfinished = 0;
        for (size_t i = 0; i < flush->deliveries_count; i++) {
            check_delivery(notifier, &flush->deliveries[i]);
            if (!delivery_is_finished(&flush->deliveries[i]))
                unfinished++;
        }

        const bool will_run = flush->work.queued || timer_is_armed(&flush->timer);
        ASSERT(will_run == (flush->state <= FLUSH_FILTERING)); /* E1 */
        ASSERT(!flush->waits_as_costly || flush->state == FLUSH_FILTERING);
        ASSERT(unfinished == flush->deliveries_open); /* E2 */
        ASSERT((unfinished > 0) == (!will_run && !flush_is_finished(flush)));
    }

    size_t open_attempts = 0;
    const struct integration_load *load;
    for (size_t cursor = 0; (load = map64_next(&notifier->loads, &cursor)) != NULL;) {
        open_attempts += load->open;
        ASSERT(timer_is_armed(&load->health.timer) == (load->health.state != HEALTH_OK));
        ASSERT(load->health.uncounted == 0 || load->health.state == HEALTH_SUSPECT);
    }
    ASSERT(open_attempts == notifier->by_attempt.count); /* E3 */
    notify_turn_check(&notifier->order);
}
