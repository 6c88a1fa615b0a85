/* Runs the notification pipeline: work queues, timers, results, and the life cycle of flushes and
 * deliveries.
 *
 *   flush:     queued <-> waiting   (then ends early, times out or creates deliveries)
 *   delivery:  queued <-> waiting -> in flight -> queued ... -> over
 *
 * Invariants:
 * - E1: A flush or delivery is either queued or waiting for its timer, a result or a wake-up event.
 *   Spurious wake-ups are harmless, because every stage checks its condition again.
 * - E2: A flush is over when a stage ends it or all its deliveries are over. It then enters the
 *   done list once, or is freed if it was abandoned.
 * - E3: A delivery is in by_attempt exactly while its attempt is open. Every attempt produces
 *   a result.
 * - E4: An abandoned flush keeps only the deliveries that are in flight and starts no new attempt.
 * - E5: At the deadline, waiting deliveries fail. One in flight waits for its result, because the
 *   attempt has the same deadline. */
#include "base/mem.h"
#include "dispatch/notify/notifier_int.h"

/* The first arena block is small because most flushes have one or two alerts and 20,000 may be
 * active at once. */
static const size_t FLUSH_BLOCK_BYTES = 304;

static const double BACKOFF_FIRST_MS = 500, BACKOFF_FACTOR = 1.5, BACKOFF_MAX_MS = 60000,
                    BACKOFF_JITTER = 0.5;

/* ---- Effects ---- */

void notify_out_init(struct notify_out *out)
{
    *out = (struct notify_out){ 0 };
    arena_init(&out->arena, ARENA_NO_LIMIT);
}

void notify_out_reset(struct notify_out *out)
{
    out->n = 0;
    arena_reset(&out->arena);
}

void notify_out_deinit(struct notify_out *out)
{
    mem_free(out->v);
    arena_deinit(&out->arena);
    *out = (struct notify_out){ 0 };
}

struct notify_effect *notify_out_add(struct notify_out *out, enum notify_effect_kind kind)
{
    MEM_RESERVE(out->v, out->capacity, out->n + 1);
    struct notify_effect *e = &out->v[out->n++];
    *e = (struct notify_effect){ .kind = kind };
    return e;
}

/* Fills in the alert counts of a notice and lists the first NOTIFY_LISTED_MAX alerts. */
static void list_alerts(struct notify_notice *notice, struct arena *a, const struct notification *n,
                        uint64_t alerts_max)
{
    size_t sent = alerts_max && alerts_max < n->alerts_count ? (size_t)alerts_max : n->alerts_count;
    notice->cut = n->alerts_count - sent;
    for (size_t i = 0; i < sent; i++)
        notice->resolved += n->alerts[i].resolved;

    notice->listed_count =
        n->alerts_count < NOTIFY_LISTED_MAX ? n->alerts_count : NOTIFY_LISTED_MAX;
    struct notify_listed *v = arena_alloc_array(a, notice->listed_count, sizeof *v);
    for (size_t i = 0; i < notice->listed_count; i++)
        v[i] = (struct notify_listed){ n->alerts[i].alert->fp, n->alerts[i].resolved };
    notice->listed = v;
}

void notify_notice(struct notify_out *out, enum notify_notice_kind kind,
                   const struct notify_flush *f, const struct delivery *r, struct str err)
{
    struct notify_effect *e = notify_out_add(out, NOTIFY_NOTICE);
    e->notice = (struct notify_notice){
        .kind = kind,
        .group_key = arena_str(&out->arena, f->group_key),
        .receiver = arena_str(&out->arena, f->receiver->name),
        .integration = STR_EMPTY,
        .alerts = f->alerts_count,
        .err = arena_str(&out->arena, err),
    };

    if (!r)
        return;
    e->notice.integration =
        arena_printf(&out->arena, "%s[%u]", r->integration->name, (unsigned)r->integration->idx);
    e->notice.attempts = r->attempt.number;
    e->notice.alerts = r->n ? r->n->alerts_count : f->left; /* Excludes muted alerts. */
    if (r->n)
        list_alerts(&e->notice, &out->arena, r->n, r->integration->alerts_max);
}

struct notify_receivers *notify_receivers_retain(struct notify_receivers *r)
{
    unsigned before = atomic_fetch_add_explicit(&r->refs, 1, memory_order_relaxed);
    ASSERT(before > 0);
    return r;
}

void notify_receivers_release(struct notify_receivers *r)
{
    if (!r)
        return;
    unsigned before = atomic_fetch_sub_explicit(&r->refs, 1, memory_order_acq_rel);
    ASSERT(before > 0);
    if (before == 1 && r->free)
        r->free(r->context);
}

/* ---- Queues ---- */

void notify_work_push(struct work_queue *q, struct work *w)
{
    if (w->queued)
        return;
    ASSERT(!q->first == !q->last);
    w->queued = true;
    w->next = NULL;
    *(q->last ? &q->last->next : &q->first) = w;
    q->last = w;
    q->count++;
}

static void work_remove(struct work_queue *q, struct work *w)
{
    if (!w->queued)
        return;
    struct work *before = NULL;
    for (struct work *at = q->first; at != w; before = at, at = at->next)
        ASSERT(at); /* E1 */
    *(before ? &before->next : &q->first) = w->next;
    if (q->last == w)
        q->last = before;
    w->queued = false;
    q->count--;
}

/* ---- Life cycle ---- */

/* Called when a peer's entry has been merged into the log. The deliveries for its key must run
 * deduplication again. */
static void on_log_merge(void *arg, struct str key)
{
    struct notifier *nt = arg;
    uint64_t key_hash = sender_key(key);
    map64_remove(&nt->order.failed, key_hash);

    for (struct delivery *t = map64_get(&nt->by_key, key_hash); t; t = t->same) {
        ASSERT(t->key_hash == key_hash);
        t->undecided = true;
        t->turn.failed_peers = 0;
        if (attempt_is_open(&t->attempt))
            notify_work_push(&nt->deliveries, &t->work);
    }
    notify_wake_deliveries(nt, key_hash);
}

struct notifier *notifier_new(const struct notify_options *options, struct alert_store *alerts,
                              struct silencer *silencer, struct nflog *log, struct rng *rng)
{
    struct notifier *nt = MEM_NEW(struct notifier);
    nt->options = *options;
    nt->alerts = alerts;
    nt->silencer = silencer;
    nt->log = log;
    nt->rng = rng;
    nflog_on_merge(log, on_log_merge, nt);
    if (nt->options.failover_timeout_ms == 0)
        nt->options.failover_timeout_ms = SENDER_FAILOVER_TIMEOUT_MS;
    nt->order.regular_at = nt->order.extra_at = MONO_NEVER;
    nt->done_last = &nt->done;
    notify_costly_init(&nt->costly);
    arena_init(&nt->scratch, ARENA_NO_LIMIT);
    metric_stats_init(nt->options.receiver_names_in_metrics ? notify_metrics_named : notify_metrics,
                      notify_metrics_count, &nt->stats);
    return nt;
}

/* Unlinks r from all queues, timers and indexes and frees what it owns. The flush owns r itself. */
static void delivery_free(struct delivery *r)
{
    struct notifier *nt = r->flush->nt;
    work_remove(&nt->deliveries, &r->work);
    timer_disarm(attempt_is_open(&r->attempt) ? &nt->stall_timers : &nt->delivery_timers,
                 &r->timer);

    if (attempt_is_open(&r->attempt)) {
        const struct delivery *listed = map64_remove(&nt->by_attempt, r->attempt.id);
        ASSERT(listed == r); /* E3 */
        gauge_set(&nt->stats.in_flight, (double)nt->by_attempt.count);
    }

    ASSERT((r->same_prev ? *r->same_prev : map64_get(&nt->by_key, r->key_hash)) == r);
    if (r->same_prev) {
        *r->same_prev = r->same;
        if (r->same)
            r->same->same_prev = r->same_prev;
    } else if (r->same) {
        map64_put(&nt->by_key, r->key_hash, r->same);
        r->same->same_prev = NULL;
    } else {
        map64_remove(&nt->by_key, r->key_hash);
    }

    notify_load_detach(r);
    buf_deinit(&r->last_error);
    notification_release(r->n);
}

void notify_flush_free(struct notifier *nt, struct notify_flush *f)
{
    ASSERT((f->prev ? f->prev->next : nt->all) == f);

    for (size_t i = 0; i < f->deliveries_count; i++)
        delivery_free(&f->deliveries[i]);
    mem_free(f->deliveries);

    work_remove(&nt->flushes, &f->work);
    notify_costly_remove(&nt->costly, f);
    timer_disarm(&nt->flush_timers, &f->timer);
    *(f->prev ? &f->prev->next : &nt->all) = f->next;
    if (f->next)
        f->next->prev = f->prev;

    for (size_t i = 0; i < f->alerts_count; i++)
        alert_slot_release(nt->alerts, f->alerts[i].slot);
    mem_free(f->alerts);
    buf_deinit(&f->errors);
    notify_receivers_release(f->receivers);
    arena_deinit(&f->arena);
    mem_free(f);
}

void notifier_free(struct notifier *nt)
{
    if (!nt)
        return;

    while (nt->all)
        notify_flush_free(nt, nt->all);
    ASSERT(nt->by_attempt.count == 0);
    ASSERT(nt->by_key.count == 0);
    ASSERT(!nt->flushes.first && !nt->deliveries.first);

    nflog_on_merge(nt->log, NULL, NULL);
    notify_turn_free_peers(&nt->order);
    map64_deinit(&nt->order.failed);

    map64_deinit(&nt->by_attempt);
    map64_deinit(&nt->by_key);
    notify_load_reset_all(nt);
    timer_heap_deinit(&nt->stall_timers);
    timer_heap_deinit(&nt->delivery_timers);
    timer_heap_deinit(&nt->flush_timers);
    arena_deinit(&nt->scratch);
    buf_deinit(&nt->text);
    metric_stats_deinit(notify_metrics, notify_metrics_count,
                        &nt->stats); /* Both metric tables have the same fields. */
    mem_free(nt);
}

struct notify_stats *notifier_stats(struct notifier *nt)
{
    return &nt->stats;
}

/* ---- Completion ---- */

/* Appends a line to the flush's errors. */
static PRINTF_LIKE(2, 3) void flush_error(struct notify_flush *f, const char *fmt, ...)
{
    va_list ap;
    if (f->errors.n)
        buf_byte(&f->errors, '\n');
    va_start(ap, fmt);
    buf_vprintf(&f->errors, fmt, ap);
    va_end(ap);
}

/* Moves f to the done list, or frees it if it was abandoned. */
static void flush_finish(struct notify_flush *f, bool ok)
{
    struct notifier *nt = f->nt;
    ASSERT(!f->over && f->deliveries_open == 0); /* E2 */
    ASSERT(!f->work.queued);

    f->over = true;
    f->ok = ok;
    notify_costly_remove(&nt->costly, f);
    timer_disarm(&nt->flush_timers, &f->timer);

    if (f->abandoned) {
        notify_flush_free(nt, f);
        return;
    }
    *nt->done_last = f;
    nt->done_last = &f->next_done;
}

void notify_wake_deliveries(struct notifier *nt, uint64_t key_hash)
{
    for (struct delivery *t = map64_get(&nt->by_key, key_hash); t; t = t->same)
        if (!t->over && !attempt_is_open(&t->attempt))
            notify_work_push(&nt->deliveries, &t->work);
}

/* Decrements the count of open deliveries, and finishes the flush when it reaches zero. */
static void delivery_closed(struct stage_call *c, struct notify_flush *f)
{
    ASSERT(f->deliveries_open > 0);
    if (--f->deliveries_open)
        return;

    bool all_ok = true;
    for (size_t i = 0; i < f->deliveries_count; i++)
        all_ok = all_ok && f->deliveries[i].ok;
    if (!all_ok)
        notify_notice(c->out,
                      f->abandoned ? NOTIFY_NOTICE_FLUSH_CANCELLED : NOTIFY_NOTICE_FLUSH_FAILED, f,
                      NULL, buf_view(&f->errors));
    flush_finish(f, all_ok);
}

/* Finishes a delivery. This may free its flush, and r with it. */
static void delivery_finish(struct stage_call *c, struct delivery *r, bool ok)
{
    struct notify_flush *f = r->flush;
    ASSERT(!r->over && !attempt_is_open(&r->attempt));

    r->over = true;
    r->ok = ok;
    timer_disarm(&c->nt->delivery_timers, &r->timer);
    notify_load_leave(r);
    work_remove(&c->nt->deliveries, &r->work);
    delivery_closed(c, f);
}

/* Fails a delivery because its flush has timed out or was abandoned. */
static void delivery_cancel(struct stage_call *c, struct delivery *r)
{
    const enum send_reason reason =
        r->flush->abandoned ? SEND_REASON_CANCELED : SEND_REASON_DEADLINE;
    const char *context =
        reason == SEND_REASON_DEADLINE ? "context deadline exceeded" : "context canceled";
    struct str last = r->last_error.n ? buf_view(&r->last_error) : str_c(context);

    if (r->counted) {
        flush_error(r->flush, "%.*s/%s[%u]: notify retry canceled after %u attempts: %.*s",
                    STR_ARG(r->flush->receiver->name), r->integration->name,
                    (unsigned)r->integration->idx, (unsigned)r->attempt.number + 1, STR_ARG(last));

        /* If the receiver never responded, no retry notice has reported the problem yet. */
        if (reason == SEND_REASON_DEADLINE && !r->last_error.n)
            notify_notice(c->out, NOTIFY_NOTICE_DELIVERY_FAILED, r->flush, r,
                          STR("timed out waiting for a response"));
        notify_count_failed(c->nt, r, r->last_error.n ? r->reason : reason);
    } else {
        flush_error(r->flush, "%s", context);
    }

    delivery_finish(c, r, false);
}

/* ---- Running the stages ---- */

/* Runs the stages of a delivery until one waits or ends it. */
static void delivery_step(struct stage_call *c, struct delivery *r)
{
    struct notify_flush *f = r->flush;
    ASSERT(!r->over); /* A finished delivery is never queued. */

    if (attempt_is_open(&r->attempt)) {
        notify_attempt_step(c, r);
        return;
    }

    ASSERT(!f->abandoned || r->stage == AT_RECORD); /* E4 */
    timer_disarm(&c->nt->delivery_timers, &r->timer);
    if (!mono_before(c->now, f->deadline) && r->stage < AT_RECORD) {
        delivery_cancel(c, r);
        return;
    }

    if (c->nt->held && r->stage < AT_RECORD) {
        r->stage = AT_WAIT; /* notifier_hold() wakes the delivery. */
        timer_arm(&c->nt->delivery_timers, &r->timer, f->deadline);
        return;
    }

    enum stage_result res;
    while ((res = notify_stages[r->stage].run(c, r)) == STAGE_PASS)
        r->stage++;                                         /* The last stage never passes. */
    ASSERT(res != STAGE_WAIT || timer_is_armed(&r->timer)); /* E1 */
    if (res == STAGE_MORE)
        notify_work_push(&c->nt->deliveries, &r->work);
    else if (res == STAGE_END)
        delivery_finish(c, r, true);
}

/* Creates and queues one delivery per integration of the receiver. */
static void create_deliveries(struct notify_flush *f, mono_ms now)
{
    struct notifier *nt = f->nt;
    ASSERT(f->stage == AT_WAIT && !f->deliveries);
    ASSERT(f->left > 0); /* Otherwise a stage would have ended the flush. */

    f->deliveries_count = f->deliveries_open = f->receiver->n;
    f->deliveries = mem_alloc_array(f->deliveries_count, sizeof *f->deliveries);
    for (size_t i = 0; i < f->deliveries_count; i++) {
        struct delivery *r = &f->deliveries[i];
        r->flush = f;
        r->integration = &f->receiver->v[i];
        r->stage = f->stage;
        r->hashes = &f->hashes;
        r->undecided = true;
        r->muted_at = now;
        r->left = f->left;
        r->turn.position = nt->order.position;

        struct nflog_receiver receiver = { f->receiver->name, str_c(r->integration->name),
                                           r->integration->idx };
        buf_reset(&nt->text);
        nflog_key_write(&nt->text, f->group_key, &receiver);
        r->key = arena_str(&f->arena, buf_view(&nt->text));
        r->key_hash = sender_key(r->key);
        notify_load_attach(r);
        notify_turn_forget(r);

        r->same = map64_put(&nt->by_key, r->key_hash, r);
        if (r->same)
            r->same->same_prev = &r->same;
        notify_work_push(&nt->deliveries, &r->work);
    }
}

/* Runs the per-flush stages until one waits or ends the flush. Creates the deliveries once all have
 * passed. */
static void flush_step(struct stage_call *c, struct notify_flush *f)
{
    ASSERT(!f->over && !f->abandoned);
    if (!mono_before(c->now, f->deadline)) {
        flush_error(f, "context deadline exceeded");
        notify_notice(c->out, NOTIFY_NOTICE_FLUSH_FAILED, f, NULL, buf_view(&f->errors));
        flush_finish(f, false);
        return;
    }

    if (!f->begun)
        notify_notice(c->out, NOTIFY_NOTICE_FLUSHING, f, NULL, STR_EMPTY);
    f->begun = true;

    for (; f->stage < AT_WAIT; f->stage++, f->cursor = 0) {
        enum stage_result res = notify_stages[f->stage].flush(c, f);
        if (res == STAGE_MORE)
            notify_work_push(&c->nt->flushes, &f->work);
        else if (res == STAGE_END)
            flush_finish(f, true);
        if (res != STAGE_PASS)
            return;
    }

    notify_report_progress(f, NOTIFY_PROGRESS_FILTERED);

    /* From here on, each delivery checks the deadline itself. */
    timer_disarm(&c->nt->flush_timers, &f->timer);
    if (f->receiver->n == 0)
        flush_finish(f, true);
    else
        create_deliveries(f, c->now);
}

/* ---- Flushes ---- */

struct notify_flush *notifier_flush(struct notifier *nt, mono_ms now,
                                    const struct notify_flush_spec *spec,
                                    struct notify_alert *alerts, size_t alerts_count)
{
    ASSERT(spec->receiver < spec->receivers->n);
    struct notify_flush *f = MEM_NEW(struct notify_flush);
    arena_init(&f->arena, ARENA_NO_LIMIT);
    f->arena.block_bytes = FLUSH_BLOCK_BYTES;

    f->nt = nt;
    f->owner = spec->owner;
    f->select = spec->select;
    f->progress = spec->progress;
    f->arg = spec->arg;
    f->receivers = notify_receivers_retain(spec->receivers);
    f->receiver = &spec->receivers->v[spec->receiver];
    f->group_key = arena_str(&f->arena, spec->group_key);
    f->group_labels = labels_copy(&f->arena, spec->group_labels);
    f->route_labels = labels_copy(&f->arena, spec->route_labels);
    f->matchers = spec->matchers;
    f->active = spec->active;
    f->active_count = spec->active_count;
    f->mute = spec->mute;
    f->mute_count = spec->mute_count;
    f->repeat_interval_ms = spec->repeat_interval_ms;
    f->timeout_ms = spec->timeout_ms;
    f->tick = spec->tick;
    f->taken = spec->taken;
    f->deadline = mono_add(now, spec->timeout_ms + notify_peer_wait_ms(nt, nt->order.position));

    /* Alertmanager has no hold, so the time in one counts towards the peer wait. */
    const mono_ms due = mono_add(now, wire_time_to_ms(spec->tick) - wire_time_to_ms(spec->taken));
    f->wait_from = mono_before(due, nt->held_until) ? notify_later(due, nt->held_from) : now;

    f->inhibitor = spec->inhibitor;
    f->alerts = alerts;
    f->alerts_count = f->left = alerts_count;

    f->next = nt->all;
    if (nt->all)
        nt->all->prev = f;
    nt->all = f;

    timer_arm(&nt->flush_timers, &f->timer, f->deadline);
    notify_work_push(&nt->flushes, &f->work);
    return f;
}

static void done_remove(struct notifier *nt, struct notify_flush *f)
{
    struct notify_flush **at = &nt->done;
    for (; *at != f; at = &(*at)->next_done)
        ASSERT(*at); /* E2 */
    *at = f->next_done;
    if (nt->done_last == &f->next_done)
        nt->done_last = at;
}

void notifier_abandon(struct notifier *nt, struct notify_flush *f, struct notify_out *out)
{
    ASSERT(!f->abandoned);
    struct stage_call c = { .nt = nt, .out = out };
    f->owner = NULL;
    f->abandoned = true;

    if (f->over) {
        done_remove(nt, f);
        notify_flush_free(nt, f);
        return;
    }

    if (!f->deliveries) {
        notify_notice(out, NOTIFY_NOTICE_FLUSH_CANCELLED, f, NULL, STR("context canceled"));
        notify_flush_free(nt, f);
        return;
    }
    f->deliveries_open++; /* The extra count keeps the flush alive during the loop. */
    for (size_t i = 0; i < f->deliveries_count; i++)
        if (!f->deliveries[i].over && !attempt_is_open(&f->deliveries[i].attempt))
            delivery_cancel(&c, &f->deliveries[i]);
    delivery_closed(&c, f);
}

void notifier_cancel_all(struct notifier *nt, struct notify_out *out)
{
    const struct delivery *r;
    for (size_t i = 0; (r = map64_next(&nt->by_attempt, &i)) != NULL;)
        notify_out_add(out, NOTIFY_CANCEL)->attempt.id = r->attempt.id;
}

struct notify_flush *notifier_done(struct notifier *nt)
{
    struct notify_flush *f = nt->done;
    ASSERT(!f || (f->over && !f->abandoned)); /* E2 */
    if (f)
        done_remove(nt, f);
    return f;
}

void *notify_flush_owner(const struct notify_flush *f)
{
    return f->owner;
}

bool notify_flush_ok(const struct notify_flush *f)
{
    ASSERT(f->over);
    return f->ok;
}

const struct str *notify_flush_muted_by(const struct notify_flush *f, size_t *count, bool *ran)
{
    *count = f->muted_by_count;
    *ran = f->time_ran;
    return f->muted_by;
}

const struct notify_alert *notify_flush_alerts(const struct notify_flush *f, size_t *count)
{
    *count = f->alerts_count;
    return f->alerts;
}

/* ---- Events ---- */

void notify_wake_all(struct notifier *nt)
{
    for (struct notify_flush *f = nt->all; f; f = f->next) {
        if (!f->over && !f->deliveries)
            notify_work_push(&nt->flushes, &f->work);
        for (size_t i = 0; i < f->deliveries_count; i++)
            if (!f->deliveries[i].over && !attempt_is_open(&f->deliveries[i].attempt))
                notify_work_push(&nt->deliveries, &f->deliveries[i].work);
    }
}

/* Restarts a flush at its first stage, because the results so far are stale. */
static void restart_flush(struct notify_flush *f)
{
    f->stage = f->cursor = 0;
    f->left = f->alerts_count;
    f->hashes = (struct hash_lists){ 0 };
    for (size_t i = 0; i < f->alerts_count; i++)
        f->alerts[i].muted = false;
}

void notifier_set_peers(struct notifier *nt, mono_ms now, const struct sender_members *members,
                        bool settled)
{
    notify_turn_set_members(nt, now, members);
    nt->settled = settled;
    notify_wake_all(nt);
}

int64_t notifier_clock_lag_ms(const struct notifier *nt)
{
    return nt->order.clock_lag_ms;
}

void notifier_hold(struct notifier *nt, mono_ms now, bool hold)
{
    if (!nt->held && !hold)
        return;
    if (!nt->held)
        nt->held_from = now;
    nt->held_until = now;
    nt->held = hold; /* Continue even if already held, because this may be a second pause. */

    for (struct notify_flush *f = nt->all; hold && f; f = f->next) {
        for (size_t i = 0; i < f->deliveries_count; i++)
            f->deliveries[i].needs_refresh = f->deliveries[i].undecided = true;
        if (!f->deliveries && !f->over)
            restart_flush(f);
    }
    if (!hold)
        notify_wake_all(nt);
}

int64_t notify_backoff_ms(struct notifier *nt, uint32_t earlier)
{
    double backoff_ms = BACKOFF_FIRST_MS;
    for (uint32_t i = 0; i < earlier && backoff_ms < BACKOFF_MAX_MS; i++)
        backoff_ms *= BACKOFF_FACTOR;
    if (backoff_ms > BACKOFF_MAX_MS)
        backoff_ms = BACKOFF_MAX_MS;
    const double jitter = 1 - BACKOFF_JITTER + 2 * BACKOFF_JITTER * rng_unit(nt->rng);
    return (int64_t)(backoff_ms * jitter);
}

/* Returns by how much taking turns has delayed the last attempt. */
static int64_t turn_delay_ms(const struct delivery *r)
{
    const mono_ms due = notify_later(r->retry_at, notify_scheduled_time(r));
    return wall_min(wall_max(r->attempt.started_at.ms - due.ms, 0), TURN_DELAY_MS_MAX);
}

/* Returns true if the receiver took so long to report an error that the attempt of a peer would
 * probably still be open at the deadline of this replica's retry. */
static bool is_too_slow_for_handover(const struct stage_call *c, const struct delivery *r,
                                     const struct notify_result *res)
{
    const int64_t duration_ms = c->now.ms - r->attempt.started_at.ms;
    return res->outcome == SEND_RETRY && res->reason == SEND_REASON_SERVER &&
           turn_delay_ms(r) + duration_ms > TURN_DELAY_MS_MAX;
}

/* Sets the time of the attempt after a failed one. Attempts before the scheduled time are additional:
 * they neither postpone the scheduled attempt nor lengthen the backoff after it. */
static void schedule_retry(struct stage_call *c, struct delivery *r, enum send_outcome outcome)
{
    const mono_ms scheduled = notify_scheduled_time(r);
    const int64_t backoff_ms = notify_backoff_ms(c->nt, r->backoffs++);
    const mono_ms backoff_end = notify_later(c->now, mono_add(r->attempt.started_at, backoff_ms));

    /* Retries keep Alertmanager's schedule, so that the delays of several do not add up. */
    r->retry_at = mono_add(backoff_end, -turn_delay_ms(r));
    if (notify_attempt_was_early(r) &&
        (outcome == SEND_FAIL || mono_before(scheduled, r->retry_at))) {
        r->retry_at = scheduled;
        r->backoffs = 0;
    }
}

void notify_set_error(struct stage_call *c, struct delivery *r, enum send_reason reason,
                      struct str error)
{
    if (!r->last_error.n || !str_eq(buf_view(&r->last_error), error)) {
        struct str text = error;
        const long long pause_s = (r->load->paused_until.ms - c->now.ms + 999) / 1000;
        if (reason == SEND_REASON_RATE_LIMITED && pause_s > 0)
            text = arena_printf(&c->out->arena, "%.*s; this integration is paused for %llds",
                                STR_ARG(str_trim(error)), pause_s);
        notify_notice(c->out, NOTIFY_NOTICE_RETRY, r->flush, r, text);
    }

    buf_reset(&r->last_error);
    buf_str(&r->last_error, error);
    r->reason = reason;
}

static void fail_permanently(struct stage_call *c, struct delivery *r,
                             const struct notify_result *res)
{
    flush_error(
        r->flush,
        "%.*s/%s[%u]: notify retry canceled due to unrecoverable error after %u attempts: %.*s",
        STR_ARG(r->flush->receiver->name), r->integration->name, (unsigned)r->integration->idx,
        (unsigned)r->attempt.number, STR_ARG(res->error));
    notify_notice(c->out, NOTIFY_NOTICE_DELIVERY_FAILED, r->flush, r, res->error);
    notify_count_failed(c->nt, r, res->reason);
    delivery_finish(c, r, false);
}

/* Retries or ends a delivery whose attempt has not succeeded. */
static void handle_failure(struct stage_call *c, struct delivery *r,
                           const struct notify_result *res)
{
    const struct notify_flush *f = r->flush;
    const bool was_withdrawn = r->attempt.paused && res->reason == SEND_REASON_CANCELED;
    const bool is_paused = was_withdrawn || res->reason == SEND_REASON_RATE_LIMITED;
    const bool is_permanent = res->outcome == SEND_FAIL && !is_paused;
    if (is_permanent)
        notify_report_progress(f, NOTIFY_PROGRESS_REJECTED);
    if (is_too_slow_for_handover(c, r, res))
        r->turn.has_failed = true;
    else if (!is_paused && !r->attempt.stalled)
        notify_turn_failed(c, r);

    if (is_permanent && (f->abandoned || !notify_attempt_was_early(r))) {
        fail_permanently(c, r, res);
        return;
    }
    if (f->abandoned || !mono_before(c->now, f->deadline)) {
        delivery_cancel(c, r);
        return;
    }

    if (!is_paused)
        schedule_retry(c, r, res->outcome);
    if (!was_withdrawn)
        notify_set_error(c, r, res->reason, res->error);
    r->stage = AT_WAIT;
    notify_work_push(&c->nt->deliveries, &r->work);
}

/* Writes the event for a successful notification. */
static void record_notification_event(struct notifier *nt, struct wire_time wall,
                                      const struct delivery *r)
{
    const struct notify_flush *f = r->flush;
    uint64_t *muted = mem_alloc_array(f->alerts_count, sizeof *muted);
    size_t n = 0;
    for (size_t i = 0; i < f->alerts_count; i++)
        if (f->alerts[i].muted)
            muted[n++] = f->alerts[i].slot->value->nflog_hash;
    ASSERT(n + f->left == f->alerts_count);

    const struct event_notification event = {
        .group = { f->group_key, f->receiver->name, f->group_labels, f->matchers },
        .n = r->n,
        .firing = r->hashes->log_firing,
        .firing_count = r->hashes->log_firing_count,
        .resolved = r->hashes->log_resolved,
        .resolved_count = r->hashes->resolved_count,
        .muted = muted,
        .muted_count = n,
        .repeat_interval_ms = f->repeat_interval_ms,
        .flush = (uint64_t)wire_time_to_ms(f->tick),
        .integration = r->integration->name,
        .index = r->integration->idx,
    };
    events_notification(nt->options.events, wall, &event);
    mem_free(muted);
}

void notifier_result(struct notifier *nt, mono_ms now, struct wire_time wall,
                     const struct notify_result *res, struct notify_out *out)
{
    struct delivery *r = map64_remove(&nt->by_attempt, res->attempt);
    if (!r)
        return;

    ASSERT(r->attempt.id == res->attempt); /* E3 */
    size_t budget = SIZE_MAX;
    struct stage_call c = { .nt = nt, .now = now, .wall = wall, .budget = &budget, .out = out };
    uint64_t key_hash = r->key_hash;

    notify_attempt_end(&c, r, res);
    gauge_set(&nt->stats.in_flight, (double)nt->by_attempt.count);
    if (!r->attempt.paused || res->reason != SEND_REASON_CANCELED)
        notify_count_attempt(nt, r, res);

    if (res->outcome == SEND_DONE) {
        r->data = notify_data_copy(&r->flush->arena, res->data, res->data_count);
        r->data_count = res->data_count;
        notify_notice(out, r->attempt.number > 1 ? NOTIFY_NOTICE_RECOVERED : NOTIFY_NOTICE_SENT,
                      r->flush, r, res->error);
        out->v[out->n - 1].notice.seconds = res->seconds;
        if (nt->options.events)
            record_notification_event(nt, wall, r);

        notify_report_progress(r->flush, NOTIFY_PROGRESS_SENT);
        r->stage = AT_RECORD;
        delivery_step(&c, r);
    } else if (r->attempt.superseded) {
        delivery_finish(&c, r, true);
    } else {
        handle_failure(&c, r, res);
    }

    notify_wake_deliveries(nt, key_hash);
}

/* ---- Steps ---- */

/* Runs the items of q until it is empty or the budget is exhausted. */
static void run_queue(struct stage_call *c, struct work_queue *q)
{
    while (*c->budget && q->first) {
        struct work *w = q->first;
        work_remove(q, w);
        arena_reset(&c->nt->scratch);
        if (q == &c->nt->deliveries)
            delivery_step(c, container_of(w, struct delivery, work));
        else
            flush_step(c, container_of(w, struct notify_flush, work));
        *c->budget -= *c->budget > 0;
    }
}

/* Runs the flushes that wait for costly matching, with a budget of their own. */
static void run_costly_flushes(struct stage_call call, size_t budget)
{
    struct notifier *nt = call.nt;
    call.budget = &budget;
    nt->costly.has_turn = true;
    while (budget > 0 && nt->costly.count > 0) {
        struct notify_flush *flush = notify_costly_pop(&nt->costly);
        work_remove(&nt->flushes, &flush->work); /* Its timer or an event may have woken it. */
        arena_reset(&nt->scratch);
        flush_step(&call, flush);
    }
    nt->costly.has_turn = false;
}

void notifier_step(struct notifier *nt, mono_ms now, struct wire_time wall, size_t budget,
                   struct notify_out *out)
{
    struct stage_call c = { .nt = nt, .now = now, .wall = wall, .budget = &budget, .out = out };

    struct timer_entry *t;
    while ((t = timer_pop(&nt->stall_timers, now)) != NULL)
        notify_work_push(&nt->deliveries, &container_of(t, struct delivery, timer)->work);
    while ((t = timer_pop(&nt->delivery_timers, now)) != NULL)
        notify_work_push(&nt->deliveries, &container_of(t, struct delivery, timer)->work);
    while ((t = timer_pop(&nt->flush_timers, now)) != NULL)
        notify_work_push(&nt->flushes, &container_of(t, struct notify_flush, timer)->work);

    run_costly_flushes(c, budget);

    /* Deliveries run before flushes: they are closer to completion, and finishing them frees memory. */
    run_queue(&c, &nt->deliveries);
    run_queue(&c, &nt->flushes);
    run_queue(&c, &nt->deliveries);
    notify_turn_step(&c);
}

size_t notifier_backlog(const struct notifier *nt)
{
    return nt->flushes.count + nt->deliveries.count;
}

mono_ms notifier_next_dedup_time(const struct notifier *nt)
{
    return timer_next(&nt->delivery_timers);
}

mono_ms notifier_deadline(const struct notifier *nt)
{
    if (nt->deliveries.first || nt->flushes.first || nt->costly.count > 0)
        return (mono_ms){ 0 };
    const mono_ms status_at = mono_min(nt->order.regular_at, nt->order.extra_at);
    return mono_min(mono_min(status_at, timer_next(&nt->stall_timers)),
                    mono_min(timer_next(&nt->delivery_timers), timer_next(&nt->flush_timers)));
}
