/* The engine of the pipeline: queues, timers, results, the life of flushes and runs.
 *
 *     flush:   queued <-> waiting            (stages of the flush; ends early, runs out of time, or makes runs)
 *     run:     queued <-> waiting -> in flight -> queued ... -> over
 *
 * E1  A flush or run is in its queue (work.queued), or waits: for its timer, for an attempt's result, or for an event
 *     that wakes it. Spurious wakes are harmless: a stage asks again.
 * E2  A flush is over when its stages ended it or all of its runs are over; it is then in the list of done flushes once,
 *     unless it was abandoned: then it is freed.
 * E3  run->attempt != 0 exactly while the run is in by_attempt. Every attempt is answered by a result.
 * E4  An abandoned flush keeps only runs in flight; it takes no new attempt.
 * E5  After the deadline a run in flight is still waited for (its attempt has the same deadline); others fail. */
#include "base/mem.h"
#include "dispatch/notify/notifier_int.h"

/* Most flushes are of one alert or two, and 20,000 may be under way. */
static const size_t FLUSH_BLOCK_BYTES = 304;
static const int64_t BACK_MS =
    500; /* a lender that is new, or was paused, looks round for so long */
static const double BACKOFF_FIRST_MS = 500, BACKOFF_FACTOR = 1.5, BACKOFF_MAX_MS = 60000,
                    BACKOFF_JITTER = 0.5;

/* ---- Out ---- */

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
                   const struct notify_flush *f, const struct run *r, struct str err)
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
    e->notice.attempts = r->attempts;
    e->notice.alerts = r->n ? r->n->alerts_count : f->left; /* without those that are muted */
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
}

/* ---- Life cycle ---- */

/* A peer's entry was taken into the log. */
static void log_merged(void *arg, struct str key)
{
    struct notifier *nt = arg;
    uint64_t claim = claim_key(key);
    claims_logged(nt->claims, claim, notify_entry_time(nt, key));
    for (struct run *t = map64_get(&nt->by_claim, claim); t; t = t->same) {
        ASSERT(t->claim == claim);
        t->undecided = true;
        t->serial = 0; /* what was asked or allowed was another thing to say */
        t->go_until = (mono_ms){ 0 };
        if (t->attempt)
            notify_work_push(&nt->runs, &t->work);
    }
    notify_wake_twins(nt, claim);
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
    nflog_on_merge(log, log_merged, nt);
    nt->claims = claims_new();
    nt->alone = true;
    nt->done_last = &nt->done;
    arena_init(&nt->scratch, ARENA_NO_LIMIT);
    metric_stats_init(nt->options.receiver_names_in_metrics ? notify_metrics_named : notify_metrics,
                      notify_metrics_count, &nt->stats);
    return nt;
}

static void run_free(struct run *r)
{
    struct notifier *nt = r->flush->nt;
    work_remove(&nt->runs, &r->work);
    timer_disarm(r->attempt ? &nt->overdue_timers : &nt->run_timers, &r->timer);
    if (r->attempt) {
        const struct run *listed = map64_remove(&nt->by_attempt, r->attempt);
        ASSERT(listed == r); /* E3 */
        gauge_set(&nt->stats.in_flight, (double)nt->by_attempt.count);
    }
    ASSERT((r->same_prev ? *r->same_prev : map64_get(&nt->by_claim, r->claim)) == r);
    if (r->same_prev) {
        *r->same_prev = r->same;
        if (r->same)
            r->same->same_prev = r->same_prev;
    } else if (r->same) {
        map64_put(&nt->by_claim, r->claim, r->same);
        r->same->same_prev = NULL;
    } else {
        map64_remove(&nt->by_claim, r->claim);
    }
    notify_outage_leave(r);
    buf_deinit(&r->last_error);
    notification_release(r->n);
}

void notify_flush_free(struct notifier *nt, struct notify_flush *f)
{
    ASSERT((f->prev ? f->prev->next : nt->all) == f);
    for (size_t i = 0; i < f->runs_count; i++)
        run_free(&f->runs[i]);
    mem_free(f->runs);
    work_remove(&nt->flushes, &f->work);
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

static void members_free(struct claim_members *m)
{
    for (size_t i = 0; i < m->n; i++)
        mem_free((void *)(uintptr_t)m->v[i].name.p);
    mem_free((void *)(uintptr_t)m->v);
}

void notifier_free(struct notifier *nt)
{
    if (!nt)
        return;
    while (nt->all)
        notify_flush_free(nt, nt->all);
    ASSERT(nt->by_attempt.count == 0);
    ASSERT(nt->by_claim.count == 0);
    ASSERT(!nt->flushes.first && !nt->runs.first);
    nflog_on_merge(nt->log, NULL, NULL);
    claims_free(nt->claims);
    members_free(&nt->members);
    map64_deinit(&nt->by_attempt);
    map64_deinit(&nt->by_claim);
    notify_outages_end(nt);
    notify_ways_end(nt);
    timer_heap_deinit(&nt->overdue_timers);
    timer_heap_deinit(&nt->run_timers);
    timer_heap_deinit(&nt->flush_timers);
    arena_deinit(&nt->scratch);
    buf_deinit(&nt->text);
    metric_stats_deinit(notify_metrics, notify_metrics_count,
                        &nt->stats); /* both tables have the same fields */
    mem_free(nt);
}

struct notify_stats *notifier_stats(struct notifier *nt)
{
    return &nt->stats;
}

/* ---- The end of things ---- */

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

static void flush_over(struct notify_flush *f, bool ok)
{
    struct notifier *nt = f->nt;
    ASSERT(!f->over && f->runs_open == 0); /* E2 */
    ASSERT(!f->work.queued);
    f->over = true;
    f->ok = ok;
    timer_disarm(&nt->flush_timers, &f->timer);
    if (f->abandoned) {
        notify_flush_free(nt, f);
        return;
    }
    *nt->done_last = f;
    nt->done_last = &f->next_done;
}

void notify_wake_twins(struct notifier *nt, uint64_t claim)
{
    for (struct run *t = map64_get(&nt->by_claim, claim); t; t = t->same)
        if (!t->over && !t->attempt)
            notify_work_push(&nt->runs, &t->work);
}

/* One thing less that the flush waits for; with the last one it is over. */
static void run_closed(struct stage_call *c, struct notify_flush *f)
{
    ASSERT(f->runs_open > 0);
    if (--f->runs_open)
        return;
    bool all_ok = true;
    for (size_t i = 0; i < f->runs_count; i++)
        all_ok = all_ok && f->runs[i].ok;
    if (!all_ok)
        notify_notice(c->out,
                      f->abandoned ? NOTIFY_NOTICE_FLUSH_CANCELLED : NOTIFY_NOTICE_FLUSH_FAILED, f,
                      NULL, buf_view(&f->errors));
    flush_over(f, all_ok);
}

/* The run has ended; the flush may be freed by this. */
static void run_over(struct stage_call *c, struct run *r, bool ok)
{
    struct notify_flush *f = r->flush;
    ASSERT(!r->over && !r->attempt);
    r->over = true;
    r->ok = ok;
    timer_disarm(&c->nt->run_timers, &r->timer);
    notify_outage_leave(r);
    work_remove(&c->nt->runs, &r->work);
    run_closed(c, f);
}

/* The context has ended before the run did. */
static void run_cancelled(struct stage_call *c, struct run *r)
{
    const enum send_reason reason =
        r->flush->abandoned ? SEND_REASON_CANCELED : SEND_REASON_DEADLINE;
    const char *context =
        reason == SEND_REASON_DEADLINE ? "context deadline exceeded" : "context canceled";
    struct str last = r->last_error.n ? buf_view(&r->last_error) : str_c(context);
    if (r->counted) {
        flush_error(r->flush, "%.*s/%s[%u]: notify retry canceled after %u attempts: %.*s",
                    STR_ARG(r->flush->receiver->name), r->integration->name,
                    (unsigned)r->integration->idx, (unsigned)r->attempts + 1, STR_ARG(last));
        if (reason == SEND_REASON_DEADLINE &&
            !r->last_error.n) /* a receiver that hangs: no retry has told of it */
            notify_notice(c->out, NOTIFY_NOTICE_REFUSED, r->flush, r, STR("no answer in time"));
        notify_count_failed(c->nt, r, r->last_error.n ? r->reason : reason);
    } else {
        flush_error(r->flush, "%s", context);
    }
    run_over(c, r, false);
}

/* ---- Walking the stages ---- */

/* An attempt in flight: others may have the turn when it takes too long, and when one of them has said all, it ends: it may
 * still be waiting for a name or a connection. A request that has left cannot be called back, and may arrive after later news. So it
 * is answered and logged like any other. */
static void attempt_step(struct stage_call *c, struct run *r)
{
    ASSERT(r->stage == AT_SEND && r->n);
    if (!mono_before(c->now, r->timer.deadline))
        notify_turn_overdue(c, r);
    if (!r->called_off && r->undecided && notify_is_said(c, r)) {
        r->called_off = true;
        notify_out_add(c->out, NOTIFY_WITHDRAW)->attempt.id = r->attempt;
    }
}

static void run_step(struct stage_call *c, struct run *r)
{
    struct notify_flush *f = r->flush;
    ASSERT(!r->over); /* nothing wakes it then */
    if (r->attempt) {
        attempt_step(c, r);
        return;
    }
    ASSERT(!f->abandoned || r->stage == AT_RECORD); /* E4 */
    timer_disarm(&c->nt->run_timers, &r->timer);
    if (!mono_before(c->now, f->deadline) && r->stage < AT_RECORD) {
        run_cancelled(c, r);
        return;
    }
    if (c->nt->held && r->stage < AT_RECORD) {
        r->stage = AT_WAIT; /* woken by notifier_hold() */
        timer_arm(&c->nt->run_timers, &r->timer, f->deadline);
        return;
    }
    enum stage_result res;
    while ((res = notify_stages[r->stage].run(c, r)) == STAGE_PASS)
        r->stage++;                                         /* the last one never passes */
    ASSERT(res != STAGE_WAIT || timer_is_armed(&r->timer)); /* E1 */
    if (res == STAGE_MORE)
        notify_work_push(&c->nt->runs, &r->work);
    else if (res == STAGE_END)
        run_over(c, r, true);
}

static void make_runs(struct notify_flush *f)
{
    struct notifier *nt = f->nt;
    ASSERT(f->stage == AT_WAIT && !f->runs);
    ASSERT(f->left > 0); /* else a stage had ended it */
    f->runs_count = f->runs_open = f->receiver->n;
    f->runs = mem_alloc_array(f->runs_count, sizeof *f->runs);
    for (size_t i = 0; i < f->runs_count; i++) {
        struct run *r = &f->runs[i];
        r->flush = f;
        r->integration = &f->receiver->v[i];
        r->stage = f->stage;
        r->hashes = &f->hashes;
        r->backoff_ms = BACKOFF_FIRST_MS;
        struct nflog_receiver receiver = { f->receiver->name, str_c(r->integration->name),
                                           r->integration->idx };
        buf_reset(&nt->text);
        nflog_key_write(&nt->text, f->group_key, &receiver);
        r->key = arena_str(&f->arena, buf_view(&nt->text));
        r->claim = claim_key(r->key);
        r->way = claim_key(str_from(r->key, f->group_key.n));
        r->same = map64_put(&nt->by_claim, r->claim, r);
        if (r->same)
            r->same->same_prev = &r->same;
        notify_work_push(&nt->runs, &r->work);
    }
}

static void flush_step(struct stage_call *c, struct notify_flush *f)
{
    ASSERT(!f->over && !f->abandoned);
    if (!mono_before(c->now, f->deadline)) {
        flush_error(f, "context deadline exceeded");
        notify_notice(c->out, NOTIFY_NOTICE_FLUSH_FAILED, f, NULL, buf_view(&f->errors));
        flush_over(f, false);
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
            flush_over(f, true);
        if (res != STAGE_PASS)
            return;
    }
    timer_disarm(&c->nt->flush_timers, &f->timer); /* from here on each run minds the deadline */
    if (f->receiver->n == 0)
        flush_over(f, true);
    else
        make_runs(f);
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
    f->tick = spec->tick;
    f->taken = spec->taken;
    f->deadline = mono_add(now, spec->timeout_ms + notify_turns_ms(nt, nt->members.self));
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
    if (!f->runs) {
        notify_notice(out, NOTIFY_NOTICE_FLUSH_CANCELLED, f, NULL, STR("context canceled"));
        notify_flush_free(nt, f);
        return;
    }
    f->runs_open++; /* keeps the flush until the walk is over */
    for (size_t i = 0; i < f->runs_count; i++)
        if (!f->runs[i].over && !f->runs[i].attempt)
            run_cancelled(&c, &f->runs[i]);
    run_closed(&c, f);
}

void notifier_cancel_all(struct notifier *nt, struct notify_out *out)
{
    const struct run *r;
    for (size_t i = 0; (r = map64_next(&nt->by_attempt, &i)) != NULL;)
        notify_out_add(out, NOTIFY_CANCEL)->attempt.id = r->attempt;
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

static void wake_all(struct notifier *nt)
{
    for (struct notify_flush *f = nt->all; f; f = f->next) {
        if (f->over)
            continue;
        if (!f->runs)
            notify_work_push(&nt->flushes, &f->work);
        for (size_t i = 0; i < f->runs_count; i++) {
            if (f->runs[i].over || f->runs[i].attempt)
                continue;
            f->runs[i].ask_at = (mono_ms){ 0 }; /* of those who are there now */
            notify_work_push(&nt->runs, &f->runs[i].work);
        }
    }
}

static bool members_same(const struct claim_members *a, const struct claim_members *b)
{
    if (a->n != b->n || a->self != b->self)
        return false;
    for (size_t i = 0; i < a->n; i++)
        if (a->v[i].claims != b->v[i].claims || a->v[i].absent != b->v[i].absent ||
            !str_eq(a->v[i].name, b->v[i].name))
            return false;
    return true;
}

static void find_place(struct notifier *nt)
{
    const struct claim_members *m = &nt->members;
    nt->lender = nt->place = 0;
    while (nt->lender < m->n && !m->v[nt->lender].claims && !m->v[nt->lender].absent)
        nt->lender++;
    for (size_t i = 0; i < m->self && i < m->n; i++)
        nt->place += !m->v[i].absent;
}

/* What its stages have found so far is old. */
static void begin_again(struct notify_flush *f)
{
    f->stage = f->cursor = 0;
    f->left = f->alerts_count;
    f->hashes = (struct hash_lists){ 0 };
    for (size_t i = 0; i < f->alerts_count; i++)
        f->alerts[i].muted = false;
}

/* Questions were to another lender, perhaps. */
static void ask_anew(struct notifier *nt, mono_ms now)
{
    nt->lender_silent = false;
    nt->back_until = mono_add(now, BACK_MS);
    for (struct notify_flush *f = nt->all; f; f = f->next)
        for (size_t i = 0; i < f->runs_count; i++)
            f->runs[i].serial = 0;
}

static bool lender_is_absent(const struct notifier *nt)
{
    return nt->lender < nt->members.n && nt->members.v[nt->lender].absent;
}

void notifier_set_peers(struct notifier *nt, mono_ms now, const struct claim_members *members,
                        bool settled)
{
    if (settled == nt->settled && members_same(&nt->members, members))
        return;
    struct claim_member *v = mem_alloc_array(members->n, sizeof *v);
    size_t others = 0, lender = nt->lender, n = nt->members.n;
    bool absent = lender_is_absent(nt);
    for (size_t i = 0; i < members->n; i++) {
        struct str name = members->v[i].name;
        v[i] = members->v[i];
        v[i].name = str_of(mem_dup(name.p, name.n), name.n);
        others += i != members->self && (v[i].claims || v[i].absent);
    }
    members_free(&nt->members);
    nt->members = (struct claim_members){ v, members->n, members->self };
    nt->alone = others == 0 || members->self >= members->n;
    if (settled && !nt->settled) /* who has not yet heard that this one is back may have begun */
        nt->back_until = mono_add(now, BACK_MS);
    nt->settled = settled;
    find_place(nt);
    ASSERT(nt->alone || nt->lender < nt->members.n);
    if (nt->lender != lender || nt->members.n != n)
        ask_anew(nt, now);
    else if (lender_is_absent(nt) != absent)
        nt->lender_silent =
            false; /* it may be trying all the same: worth one more wait for its answer */
    wake_all(nt);
}

/* What it was allowed, and what it knew, is old. */
static void hold_run(struct run *r)
{
    r->look = r->undecided = true;
    r->serial = 0;
    r->go_until = r->busy_until = (mono_ms){ 0 };
}

void notifier_paused(struct notifier *nt, mono_ms now)
{
    struct run *r;
    for (size_t i = 0; (r = map64_next(&nt->by_attempt, &i)) != NULL;)
        notify_turn_paused(nt, now, r);
}

void notifier_hold(struct notifier *nt, mono_ms now, bool hold)
{
    if (!nt->held && !hold)
        return;
    nt->held = hold; /* also if it is held: there may be a second pause */
    nt->back_until = mono_add(now, BACK_MS);
    for (struct notify_flush *f = nt->all; hold && f; f = f->next) {
        for (size_t i = 0; i < f->runs_count; i++)
            hold_run(&f->runs[i]);
        if (!f->runs && !f->over)
            begin_again(f);
    }
    if (!hold)
        wake_all(nt);
}

/* The next attempt is due a jittered interval after this one began, or when the integration recovers. */
static void back_off(struct notifier *nt, struct run *r)
{
    ASSERT(!r->admitted); /* each attempt asks the outage anew */
    r->tries++;
    notify_outage_leave(r);
    notify_outage_join(nt, r);
    double jitter = 1 - BACKOFF_JITTER + 2 * BACKOFF_JITTER * rng_unit(nt->rng);
    r->next_at = mono_add(r->attempt_at, (int64_t)(r->backoff_ms * jitter));
    r->backoff_ms *= BACKOFF_FACTOR;
    if (r->backoff_ms > BACKOFF_MAX_MS)
        r->backoff_ms = BACKOFF_MAX_MS;
}

void notify_spare(struct stage_call *c, struct run *r)
{
    struct notifier *nt = c->nt;
    ASSERT(!r->attempt && !r->serial);
    notify_turn_spared(c, r);
    counter_add(&nt->stats.spared, 1);
    notify_outage_tell(nt, r);
    r->attempt_at = c->now;
    back_off(nt, r);
}

static void try_again(struct stage_call *c, struct run *r, const struct notify_result *res)
{
    ASSERT(!r->flush->abandoned); /* E4 */
    if (!r->last_error.n || !str_eq(buf_view(&r->last_error), res->error))
        notify_notice(c->out, NOTIFY_NOTICE_RETRY, r->flush, r, res->error);
    buf_reset(&r->last_error);
    buf_str(&r->last_error, res->error);
    r->reason = res->reason;
    r->stage = AT_WAIT;
    notify_work_push(&c->nt->runs, &r->work);
}

static void result_retry(struct stage_call *c, struct run *r, const struct notify_result *res)
{
    struct notify_flush *f = r->flush;
    if (!f->abandoned) /* else of a configuration before, whose integrations are gone */
        notify_outage_failed(c->nt, r, res->reason, res->error);
    if (f->abandoned || !mono_before(c->now, f->deadline)) {
        run_cancelled(c, r);
        return;
    }
    back_off(c->nt, r);
    try_again(c, r, res);
}

static void result_fail(struct stage_call *c, struct run *r, const struct notify_result *res)
{
    ASSERT(!r->outage); /* it left the list when it tried */
    if (!r->flush->abandoned &&
        mono_before(r->attempt_at, notify_turn_planned(r))) { /* U5 of lease_protocol.c */
        r->tries++;
        r->next_at = notify_turn_planned(r);
        try_again(c, r, res);
        return;
    }
    flush_error(
        r->flush,
        "%.*s/%s[%u]: notify retry canceled due to unrecoverable error after %u attempts: %.*s",
        STR_ARG(r->flush->receiver->name), r->integration->name, (unsigned)r->integration->idx,
        (unsigned)r->attempts, STR_ARG(res->error));
    notify_notice(c->out, NOTIFY_NOTICE_REFUSED, r->flush, r, res->error);
    notify_count_failed(c->nt, r, res->reason);
    run_over(c, r, false);
}

static void tell_event(struct notifier *nt, struct wire_time wall, const struct run *r)
{
    const struct notify_flush *f = r->flush;
    uint64_t *muted = mem_alloc_array(f->alerts_count, sizeof *muted);
    size_t n = 0;
    for (size_t i = 0; i < f->alerts_count; i++)
        if (f->alerts[i].muted)
            muted[n++] = f->alerts[i].slot->value->nflog_hash;
    ASSERT(n + f->left == f->alerts_count);
    const struct event_told told = {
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
    events_notification(nt->options.events, wall, &told);
    mem_free(muted);
}

void notifier_result(struct notifier *nt, mono_ms now, struct wire_time wall,
                     const struct notify_result *res, struct notify_out *out)
{
    struct run *r = map64_remove(&nt->by_attempt, res->attempt);
    if (!r)
        return;
    ASSERT(r->attempt == res->attempt); /* E3 */
    size_t budget = SIZE_MAX;
    struct stage_call c = { .nt = nt, .now = now, .wall = wall, .budget = &budget, .out = out };
    uint64_t claim = r->claim;
    notify_turn_end(&c, r, res);
    r->attempt = 0;
    gauge_set(&nt->stats.in_flight, (double)nt->by_attempt.count);
    notify_count_attempt(nt, r, res);
    if (res->verdict == SEND_DONE) {
        r->data = notify_data_copy(&r->flush->arena, res->data, res->data_count);
        r->data_count = res->data_count;
        notify_notice(out, r->attempts > 1 ? NOTIFY_NOTICE_RECOVERED : NOTIFY_NOTICE_SENT, r->flush,
                      r, res->error);
        out->v[out->n - 1].notice.seconds = res->seconds;
        if (nt->options.events)
            tell_event(nt, wall, r);
        if (!r->flush->abandoned)
            notify_outage_succeeded(nt, now, r);
        r->stage = AT_RECORD;
        run_step(&c, r);
    } else if (r->called_off) {
        run_over(&c, r, true);
    } else if (res->verdict == SEND_FAIL) {
        result_fail(&c, r, res);
    } else {
        result_retry(&c, r, res);
    }
    notify_wake_twins(nt, claim);
}

/* ---- Steps ---- */

static void work_off(struct stage_call *c, struct work_queue *q)
{
    while (*c->budget && q->first) {
        struct work *w = q->first;
        work_remove(q, w);
        arena_reset(&c->nt->scratch);
        if (q == &c->nt->runs)
            run_step(c, container_of(w, struct run, work));
        else
            flush_step(c, container_of(w, struct notify_flush, work));
        *c->budget -= *c->budget > 0;
    }
}

void notifier_step(struct notifier *nt, mono_ms now, struct wire_time wall, size_t budget,
                   struct notify_out *out)
{
    struct stage_call c = { .nt = nt, .now = now, .wall = wall, .budget = &budget, .out = out };
    struct timer_entry *t;
    while ((t = timer_pop(&nt->overdue_timers, now)) != NULL)
        notify_work_push(&nt->runs, &container_of(t, struct run, timer)->work);
    while ((t = timer_pop(&nt->run_timers, now)) != NULL)
        notify_work_push(&nt->runs, &container_of(t, struct run, timer)->work);
    while ((t = timer_pop(&nt->flush_timers, now)) != NULL)
        notify_work_push(&nt->flushes, &container_of(t, struct notify_flush, timer)->work);
    work_off(&c,
             &nt->runs); /* what is nearly through goes first, so that little is held in between */
    work_off(&c, &nt->flushes);
    work_off(&c, &nt->runs);
}

mono_ms notifier_next_turn(const struct notifier *nt)
{
    return timer_next(&nt->run_timers);
}

mono_ms notifier_deadline(const struct notifier *nt)
{
    if (nt->runs.first || nt->flushes.first)
        return (mono_ms){ 0 };
    return mono_min(timer_next(&nt->overdue_timers),
                    mono_min(timer_next(&nt->run_timers), timer_next(&nt->flush_timers)));
}
