/* The alert engine's event handling, effects and lifecycle. The code maintains these invariants:
 *
 * - K1: Changes that a dispatcher step makes to alerts, groups and the notification log are
 *   appended to the journal buffer before the caller sees the step's effects.
 * - K2: Effects are returned as lists. The engine invokes no callbacks, so it is never re-entered.
 * - K3: One call does about one slice of work. If work remains, alert_engine_deadline() lies in the
 *   past. */
#include "cluster/engine_int.h"

#include "alert/record.h"
#include "base/wire/varint.h"
#include "cluster/alert_sync.h"

/* A broadcast of alerts is sent once it reaches this size. */
static const size_t BROADCAST_BYTES_MAX = 256 * 1024;
static const size_t GC_SLOTS = 2000;

/* The interval of early garbage collection while the memory budget for alerts is tight. */
static const int64_t TIGHT_GC_INTERVAL_MS = 5000;

/* The most bytes of an alertname that an error message shows. */
static const size_t NAME_SHOWN_BYTES = 100;

const struct metric_desc alert_engine_metrics[] = {
    METRIC(GAUGE, struct alert_engine_stats, stalled_seconds, "tocsin_journal_stalled_seconds",
           "How long the journal write in progress has been waiting for the disk."),
    METRIC(COUNTER, struct alert_engine_stats, failures, "tocsin_journal_failures_total",
           "Failed writes of the journal or of a snapshot."),
};
const size_t alert_engine_metrics_count = ARRAY_LEN(alert_engine_metrics);

/* ---- Effects ---- */

struct engine_effect *engine_add_effect(struct alert_engine *engine, enum engine_effect_kind kind)
{
    struct engine_output *out = &engine->out;
    MEM_RESERVE(out->v, out->capacity, out->n + 1);
    struct engine_effect *e = &out->v[out->n++];
    *e = (struct engine_effect){ .kind = kind };
    return e;
}

void engine_emit_record(struct alert_engine *engine, enum engine_effect_kind kind, struct str key,
                        struct str bytes)
{
    if (!engine->o.clustered)
        return;
    ASSERT((kind == ENGINE_EFFECT_BROADCAST || kind == ENGINE_EFFECT_RELAY) && bytes.n > 0);
    struct engine_effect *e = engine_add_effect(engine, kind);
    e->key = key;
    e->bytes = arena_str(&engine->out.arena, bytes);
}

void engine_respond(struct alert_engine *engine, struct engine_request *request, bool ok)
{
    /* The caller gets the request back, so it must not hold any silences. */
    ASSERT(request->changes.n == 0);
    request->ok = ok;
    engine_add_effect(engine, ENGINE_EFFECT_RESPONSE)->request = request;
}

void engine_log(struct alert_engine *engine, enum log_level level, const char *text,
                const struct log_field *fields, size_t n)
{
    struct log_field *copy = arena_alloc_array(&engine->out.arena, n, sizeof *copy);
    for (size_t i = 0; i < n; i++) {
        copy[i] = fields[i];
        if (copy[i].kind == LOG_KIND_STR)
            copy[i].u.s = arena_str(&engine->out.arena, copy[i].u.s);
    }
    struct engine_effect *e = engine_add_effect(engine, ENGINE_EFFECT_LOG);
    e->level = level;
    e->text = text;
    e->fields = copy;
    e->fields_count = n;
}

struct engine_output *alert_engine_output(struct alert_engine *engine)
{
    return &engine->out;
}

void alert_engine_output_reset(struct alert_engine *engine)
{
    for (size_t i = 0; i < engine->out.n; i++)
        if (engine->out.v[i].kind == ENGINE_EFFECT_SILENCE)
            silence_release(engine->out.v[i].change.silence);
        else if (engine->out.v[i].kind == ENGINE_EFFECT_ALERT)
            alert_release(engine->out.v[i].alert);
    engine->out.n = 0;
    notify_out_reset(&engine->out.notify);
    arena_reset(&engine->out.arena);
}

/* ---- Dispatcher ---- */

/* Journals the results of a dispatcher step (K1): notification log entries from effect index `from`
 * on, group timers, and markers of resolved notifications. */
static void journal_dispatch_step(struct alert_engine *engine, size_t from)
{
    for (size_t i = from; i < engine->out.notify.n; i++)
        if (engine->out.notify.v[i].kind == NOTIFY_RECORD)
            engine_journal_append(engine, JOURNAL_NFLOG, engine->out.notify.v[i].bytes);

    struct buf *timers = dispatch_timer_records(engine->dispatch),
               *notified = alert_store_new_notified(engine->alerts);
    if (timers->n)
        engine_journal_append(engine, JOURNAL_ALERTS, buf_view(timers));
    buf_reset(timers);

    if (notified->n) {
        buf_reset(&engine->scratch);
        alert_record_write_notified(&engine->scratch, buf_view(notified));
        engine_journal_append(engine, JOURNAL_ALERT, buf_view(&engine->scratch));
    }
    buf_reset(notified);
}

void alert_engine_dispatch_event(struct alert_engine *engine, struct engine_time now,
                                 const struct dispatch_event *ev)
{
    size_t from = engine->out.notify.n;
    dispatch_step(engine->dispatch, now.mono, now.wall, ev, &engine->out.notify);
    journal_dispatch_step(engine, from);
    if (ev && ev->kind == DISPATCH_LOW_MEMORY && !engine->gc_under_way)
        engine->gc_under_way = engine->gc_early = true;
}

/* ---- Alerts ---- */

static void broadcast_alerts(struct alert_engine *engine, struct buf *updates)
{
    if (updates->n)
        engine_emit_record(engine, ENGINE_EFFECT_BROADCAST, STR(ALERT_SYNC_RECORDS),
                           buf_view(updates));
    buf_reset(updates);
}

/* Journals changed alerts as full records and unchanged re-sends as 24-byte time entries. If
 * from_sender is set, changed alerts are also broadcast. Pending source updates are always
 * broadcast. */
static void journal_alerts(struct alert_engine *engine, struct wire_time now,
                           const struct dispatch_alert *alerts, size_t n, bool from_sender)
{
    struct buf *times = &engine->scratch_times, updates = { 0 };
    buf_reset(times);
    alert_record_begin_times(times);
    size_t empty = times->n;

    for (size_t i = 0; i < n; i++) {
        enum alert_change change = alerts[i].change;
        struct alert_slot *s = alerts[i].slot;
        if (change == ALERT_OLDER || !s)
            continue;
        ASSERT(s->listed && change != ALERT_REJECTED && change != ALERT_UNKNOWN);
        if (change == ALERT_RESENT && alert_record_append_times(times, s))
            continue;

        if (change != ALERT_RESENT) {
            struct engine_effect *e = engine_add_effect(engine, ENGINE_EFFECT_ALERT);
            e->alert = alert_retain(s->value);
            e->fires = wire_time_cmp(s->ends_at, now) > 0;
            e->ended = wire_time_to_ms(
                wire_time_cmp(s->ends_at, s->updated_at) > 0 ? s->ends_at : s->updated_at);
        }

        buf_reset(&engine->scratch);
        alert_record_write(&engine->scratch, s);
        engine_journal_append(engine, JOURNAL_ALERT, buf_view(&engine->scratch));

        if (!from_sender || !engine->o.clustered || change == ALERT_RESENT)
            continue;
        uvarint_write(&updates, engine->scratch.n);
        buf_str(&updates, buf_view(&engine->scratch));
        if (updates.n >= BROADCAST_BYTES_MAX)
            broadcast_alerts(engine, &updates);
    }

    if (times->n > empty)
        engine_journal_append(engine, JOURNAL_ALERT, buf_view(times));

    struct alert_source_updates *sources = alert_store_source_updates(engine->alerts);
    if (engine->o.clustered && sources->n) {
        buf_reset(&engine->scratch);
        alert_record_write_sources(&engine->scratch, sources->v, sources->n);
        uvarint_write(&updates, engine->scratch.n);
        buf_str(&updates, buf_view(&engine->scratch));
    }
    sources->n = 0;
    broadcast_alerts(engine, &updates);
    buf_deinit(&updates);
}

/* Describes the alerts of a request that did not fit, of which `first` is the first. */
static void report_over_budget(const struct alert_engine *engine, struct engine_request *request,
                               const struct alert_spec *first)
{
    struct str name = str_sub(labels_get(first->labels, STR("alertname")), 0, NAME_SHOWN_BYTES);
    err_set(request->err, ERR_LIMIT,
            "%zu of %zu alerts were rejected, starting with alertname \"%.*s\": the memory budget "
            "for alerts (%zu MiB) has no room for more like them; send fewer or raise the memory "
            "limit",
            request->over_budget, request->specs_count, STR_ARG(name),
            engine->o.alerts.bytes_max >> 20);
}

/* Stores posted alerts in slices and responds once their records are written. */
static void put_alerts(struct alert_engine *engine, struct engine_time now,
                       struct engine_request *request)
{
    struct dispatch_alert slice[DISPATCH_ALERTS_MAX];
    const struct alert_spec *first_rejected = NULL;
    request->over_budget = 0;
    for (size_t at = 0; at < request->specs_count;) {
        size_t n = request->specs_count - at < ARRAY_LEN(slice) ? request->specs_count - at
                                                                : ARRAY_LEN(slice);
        for (size_t i = 0; i < n; i++)
            slice[i] = (struct dispatch_alert){ .spec = &request->specs[at + i] };
        alert_engine_dispatch_event(engine, now,
                                    &(struct dispatch_event){ .kind = DISPATCH_ALERTS,
                                                              .alerts = slice,
                                                              .alerts_count = n });
        journal_alerts(engine, now.wall, slice, n, true);
        for (size_t i = 0; i < n; i++)
            if (slice[i].change == ALERT_OVER_BUDGET && request->over_budget++ == 0)
                first_rejected = slice[i].spec;
        at += n;
    }
    if (first_rejected)
        report_over_budget(engine, request, first_rejected);

    if (engine->failing || engine->timed_out || engine->lossy)
        /* The alerts stay in memory until a snapshot persists them. The failure is already logged.
         */
        engine_respond(engine, request, true);
    else if (journal_buffered_bytes(engine->journal) == 0)
        /* Nothing was buffered, so no batch would complete the request. */
        engine_respond(engine, request, true);
    else
        engine_await_write(engine, request);
}

/* Merges alerts with the rule for peer updates. If broadcast is set, the changes originate on this
 * node and are sent to the peers. */
static void merge_alerts(struct alert_engine *engine, struct engine_time now,
                         struct dispatch_alert *alerts, size_t n, bool broadcast)
{
    for (size_t at = 0; at < n; at += DISPATCH_ALERTS_MAX) {
        size_t count = n - at < DISPATCH_ALERTS_MAX ? n - at : DISPATCH_ALERTS_MAX;
        alert_engine_dispatch_event(engine, now,
                                    &(struct dispatch_event){ .kind = DISPATCH_PEER_ALERTS,
                                                              .alerts = alerts + at,
                                                              .alerts_count = count });
        journal_alerts(engine, now.wall, alerts + at, count, broadcast);
    }
}

void alert_engine_merge_alerts(struct alert_engine *engine, struct engine_time now,
                               struct dispatch_alert *alerts, size_t n)
{
    merge_alerts(engine, now, alerts, n, false);
}

/* Applies and broadcasts a batch of new end times, and empties the batch. Peers that have no local
 * source for an alert learn of its resolution this way. */
static void apply_end_times(struct alert_engine *engine, struct engine_time now,
                            struct dispatch_alert *moved, size_t *n)
{
    merge_alerts(engine, now, moved, *n, true);
    *n = 0;
}

/* Returns an update that resolves the alert now and that wins over the stored version. */
static struct dispatch_alert resolve_now(struct engine_time now, const struct alert_slot *s)
{
    ASSERT(s->listed); /* The store ignores time updates for unlisted alerts. */

    /* A peer whose clock is ahead may have set updated_at. */
    bool ahead = wire_time_cmp(s->updated_at, now.wall) >= 0;
    return (struct dispatch_alert){
        .times = { .fp = s->fp,
                   .ends_at = now.wall,
                   .updated_at = ahead ? wire_time_add_ns(s->updated_at, 1) : now.wall }
    };
}

/* Returns true if a source update extends an alert that is about to expire. Re-sends normally
 * spread through the periodic alert sync, which is too slow for alerts that last only seconds. */
static bool extends_expiring_alert(const struct alert_source_update *update,
                                   const struct alert_slot *s, struct engine_time now)
{
    if (!s || !s->listed || !update->source || alert_slot_state(s, now.wall) != ALERT_FIRING)
        return false;
    wall_ms ends = wire_time_to_ms(s->ends_at);
    return ends + 1 < update->ends_at && ends <= wire_time_to_ms(now.wall) + ALERT_SYNC_INTERVAL_MS;
}

void alert_engine_merge_sources(struct alert_engine *engine, struct engine_time now,
                                const struct alert_record *record)
{
    struct dispatch_alert moved[DISPATCH_ALERTS_MAX];
    size_t n = 0;
    ASSERT(record->kind == ALERT_RECORD_SOURCES);

    for (size_t i = 0; i < alert_source_updates_count(record); i++) {
        struct alert_source_update update = alert_source_update_at(record, i);
        const struct alert_slot *s = alert_store_get(engine->alerts, update.fp);
        if (alert_store_merge_source(engine->alerts, now.wall, &update))
            moved[n++] = resolve_now(now, s);
        else if (extends_expiring_alert(&update, s, now))
            moved[n++] = (struct dispatch_alert){ .times = { .fp = s->fp,
                                                             .ends_at = wire_time_from_ms(
                                                                 update.ends_at - 1),
                                                             .updated_at = s->updated_at } };
        if (n == ARRAY_LEN(moved))
            apply_end_times(engine, now, moved, &n);
    }
    apply_end_times(engine, now, moved, &n);
}

void alert_engine_remove_source(struct alert_engine *engine, struct engine_time now,
                                uint64_t source)
{
    struct dispatch_alert ended[DISPATCH_ALERTS_MAX];
    const struct alert_slot *s;
    size_t n = 0;
    uint32_t cursor = 0;
    while ((s = alert_store_remove_source(engine->alerts, now.wall, source, &cursor)) != NULL) {
        ended[n++] = resolve_now(now, s);
        if (n == ARRAY_LEN(ended))
            apply_end_times(engine, now, ended, &n);
    }
    apply_end_times(engine, now, ended, &n);
}

void alert_engine_rebroadcast_source(struct alert_engine *engine, struct engine_time now,
                                     uint64_t source, enum alert_repeat which)
{
    uint32_t cursor = 0;
    for (bool more = true; more;) {
        more = alert_store_requeue_source(engine->alerts, now.wall, source, which, &cursor,
                                          DISPATCH_ALERTS_MAX);
        journal_alerts(engine, now.wall, NULL, 0, true);
    }
}

void alert_engine_submit(struct alert_engine *engine, struct engine_time now,
                         struct engine_request *request)
{
    request->since = now.mono;
    if (engine->stopping) {
        err_set(request->err, ERR_UNAVAILABLE, "the server is shutting down");
        engine_respond(engine, request, false);
    } else if (request->kind == ENGINE_PUT_ALERTS) {
        put_alerts(engine, now, request);
    } else {
        engine_plan_silence(engine, now, request);
    }
}

/* ---- Steps ---- */

static bool is_due(mono_ms deadline, struct engine_time now)
{
    return !mono_before(now.mono, deadline);
}

/* Returns when relieve_budget() is due, or MONO_NEVER while the budget has enough room. */
static mono_ms budget_deadline(const struct alert_engine *engine)
{
    return alert_budget_is_tight(alert_store_budget(engine->alerts)) ? engine->tight_gc_at
                                                                     : MONO_NEVER;
}

/* Frees resolved alerts ahead of the regular garbage collection, so that a flood that has ended
 * does not keep new alerts out. It also logs the rejections since the last call. */
static void relieve_budget(struct alert_engine *engine, struct engine_time now)
{
    engine->tight_gc_at = mono_add(now.mono, TIGHT_GC_INTERVAL_MS);
    alert_engine_dispatch_event(engine, now,
                                &(struct dispatch_event){ .kind = DISPATCH_LOW_MEMORY });

    uint64_t rejected = counter_get(&alert_store_stats(engine->alerts)->over_budget);
    if (rejected > engine->over_budget_logged)
        ENGINE_LOG(engine, LOG_WARN, "Memory budget for alerts is exhausted, rejecting new alerts",
                   LOG_INT("rejected", rejected - engine->over_budget_logged),
                   LOG_INT("budget_bytes", engine->o.alerts.bytes_max));
    engine->over_budget_logged = rejected;
}

/* Starts garbage collection of alerts when it is due, and performs one slice of it. */
static void collect_alerts(struct alert_engine *engine, struct engine_time now)
{
    if (!engine->gc_under_way) {
        if (!is_due(engine->gc_at, now))
            return;
        engine->gc_at = mono_add(now.mono, engine->o.alerts_gc_ms);
        engine->gc_early = false;
    }

    /* An early collection, caused by memory pressure, waits until all alerts are routed. It keeps
     * recently resolved alerts, which peers would otherwise send back. */
    if (engine->gc_early)
        engine->gc_under_way = dispatch_loaded(engine->dispatch) &&
                               alert_store_gc(engine->alerts, ALERT_GC_UNUSED,
                                              wire_time_add_ms(now.wall, -ALERT_SYNC_RECENT_MS),
                                              &engine->gc_cursor, GC_SLOTS);
    else
        engine->gc_under_way =
            alert_store_gc(engine->alerts, ALERT_GC_ALL, now.wall, &engine->gc_cursor, GC_SLOTS);
    engine->gc_cursor = engine->gc_under_way ? engine->gc_cursor : 0;
}

void alert_engine_step(struct alert_engine *engine, struct engine_time now)
{
    if (is_due(dispatch_deadline(engine->dispatch), now))
        alert_engine_dispatch_event(engine, now, NULL);
    engine_merge_step(engine, now);
    engine_disk_step(engine, now);
    if (is_due(budget_deadline(engine), now))
        relieve_budget(engine, now);
    collect_alerts(engine, now);
    if (is_due(engine->maintenance_at, now)) {
        engine->maintenance_at = mono_add(now.mono, engine->o.maintenance_ms);
        engine_snapshot_start(engine);
    }
    engine_snapshot_step(engine, now);
}

mono_ms alert_engine_deadline(const struct alert_engine *engine)
{
    if (engine->merge_queue || engine->gc_under_way)
        return (mono_ms){ 0 };
    mono_ms own = mono_min(engine->maintenance_at, engine->gc_at);
    own = mono_min(own, budget_deadline(engine));
    return mono_min(mono_min(own, dispatch_deadline(engine->dispatch)),
                    mono_min(engine_disk_deadline(engine), engine_snapshot_deadline(engine)));
}

/* ---- Lifecycle ---- */

struct alert_engine *alert_engine_new(const struct alert_engine_options *options, mono_ms now)
{
    struct alert_engine *engine = MEM_NEW(struct alert_engine);
    engine->o = *options;
    engine->alerts = alert_store_new(&options->alerts);
    engine->silences = silence_store_new(&options->silences);
    engine->nflog = nflog_new(options->retention_ms);
    engine->dispatch =
        dispatch_new(&options->dispatch, now, engine->alerts, engine->silences, engine->nflog);
    engine->replicas[0] = silence_store_replica(engine->silences);
    engine->replicas[1] = nflog_replica(engine->nflog);

    notify_out_init(&engine->out.notify);
    arena_init(&engine->out.arena, ARENA_NO_LIMIT);
    arena_init(&engine->arena, ARENA_NO_LIMIT);

    engine->waiting.last = &engine->waiting.first;
    engine->blocked.last = &engine->blocked.first;
    engine->merge_queue_last = &engine->merge_queue;

    engine->maintenance_at = mono_add(now, options->maintenance_ms);
    engine->gc_at = mono_add(now, options->alerts_gc_ms);
    engine->sync_at = engine->stall_check_at = MONO_NEVER;
    engine->written_at = engine->saved_at = engine->tight_gc_at = now;
    return engine;
}

void alert_engine_free(struct alert_engine *engine)
{
    if (!engine)
        return;
    alert_engine_output_reset(engine);
    engine_merge_queue_free(engine);

    journal_close(engine->journal);
    if (engine->lock)
        engine->fs->close(engine->fs, engine->lock);
    dispatch_free(engine->dispatch);
    nflog_free(engine->nflog);
    silence_store_free(engine->silences);
    alert_store_free(engine->alerts);

    for (size_t i = 0; i < ENGINE_FILES; i++)
        buf_deinit(&engine->jobs[ENGINE_JOB_SNAPSHOT].files[i].bytes);
    map_deinit(&engine->busy);

    notify_out_deinit(&engine->out.notify);
    arena_deinit(&engine->out.arena);
    arena_deinit(&engine->arena);
    buf_deinit(&engine->scratch);
    buf_deinit(&engine->scratch_times);
    buf_deinit(&engine->disk_error);
    mem_free(engine->out.v);
    mem_free(engine);
}

void alert_engine_stop(struct alert_engine *engine, struct engine_time now)
{
    engine->stopping = true;
    engine_snapshot_start(engine); /* If a snapshot is in progress, it serves as the final one. */
    engine_snapshot_step(engine, now);
}

bool alert_engine_is_stopping(const struct alert_engine *engine)
{
    return engine->stopping;
}

bool alert_engine_is_done(const struct alert_engine *engine)
{
    ASSERT(engine->stopping || !engine->done);
    return engine->done;
}

void alert_engine_reject_pending(struct alert_engine *engine)
{
    struct engine_request *request;
    while ((request = engine_request_list_pop(&engine->waiting)) != NULL ||
           (request = engine_request_list_pop(&engine->blocked)) != NULL) {
        if (request->kind == ENGINE_PUT_ALERTS)
            engine_respond(engine, request, true);
        else
            engine_reject(engine, request, ERR_UNAVAILABLE, "the server is shutting down");
    }
    ASSERT(engine->busy.count == 0); /* See invariant C1 in silences.c. */
}

/* ---- Accessors ---- */

void alert_engine_update_gauges(struct alert_engine *engine, struct engine_time now)
{
    int64_t since_ms = mono_min(engine_oldest_job_time(engine), now.mono).ms;
    gauge_set(&engine->stats.stalled_seconds, (double)(now.mono.ms - since_ms) / 1000);
    dispatch_collect(engine->dispatch, now.wall);
    silence_store_collect(engine->silences, now.wall);
}

struct str alert_engine_disk_error(const struct alert_engine *engine)
{
    ASSERT((engine->disk_error.n > 0) == (engine->failing || engine->stalled));
    return buf_view(&engine->disk_error);
}

struct alert_engine_stats *alert_engine_stats(struct alert_engine *engine)
{
    return &engine->stats;
}

struct alert_store *alert_engine_alerts(struct alert_engine *engine)
{
    return engine->alerts;
}

struct silence_store *alert_engine_silences(struct alert_engine *engine)
{
    return engine->silences;
}

struct nflog *alert_engine_nflog(struct alert_engine *engine)
{
    return engine->nflog;
}

struct dispatch *alert_engine_dispatch(struct alert_engine *engine)
{
    return engine->dispatch;
}

const struct replicated_state *alert_engine_replicated_state(const struct alert_engine *engine,
                                                             struct str key)
{
    for (size_t i = 0; i < ARRAY_LEN(engine->replicas); i++)
        if (str_eq(engine->replicas[i].key, key))
            return &engine->replicas[i];
    return NULL;
}
