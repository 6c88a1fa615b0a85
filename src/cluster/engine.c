/* The alert engine's event handling, effects and lifecycle. The code maintains these invariants:
 *
 * - K1: Changes that a dispatcher step makes to alerts, groups and the notification log are
 *   appended to the journal buffer before the caller sees the step's effects.
 * - K2: Effects are returned as lists. The engine invokes no callbacks, so it is never re-entered.
 * - K3: One call does about one slice of work. If work remains, alert_engine_deadline() lies in the
 *   past. */
#include "cluster/engine_int.h"

#include "alert/record.h"

static const size_t GC_SLOTS = 2000;

/* The interval of early garbage collection while the memory budget for alerts is tight. */
static const int64_t TIGHT_GC_INTERVAL_MS = 5000;

const struct metric_desc alert_engine_metrics[] = {
    METRIC(GAUGE, struct alert_engine_stats, stalled_seconds, "tocsin_journal_stalled_seconds",
           "How long the journal write in progress has been waiting for the disk."),
    METRIC(COUNTER, struct alert_engine_stats, failures, "tocsin_journal_failures_total",
           "Failed writes of the journal or of a snapshot."),
    METRIC_VEC(GAUGE, struct alert_engine_stats, heartbeat_received,
               "tocsin_heartbeat_last_received_timestamp_seconds",
               "Unix time at which any replica last received the heartbeat, or 0 if none has.",
               "heartbeat"),
    METRIC_VEC(GAUGE, struct alert_engine_stats, heartbeat_missed, "tocsin_heartbeat_missed",
               "1 if the heartbeat has not arrived within its timeout, and 0 otherwise.",
               "heartbeat"),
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
    engine_schedule_saves(engine, now);
    if (ev && ev->kind == DISPATCH_CONFIG)
        engine_heartbeats_configure(engine, ev->config);
    if (ev && ev->kind == DISPATCH_LOW_MEMORY && !engine->gc_under_way)
        engine->gc_under_way = engine->gc_early = true;
}

/* ---- Requests ---- */

void alert_engine_submit(struct alert_engine *engine, struct engine_time now,
                         struct engine_request *request)
{
    request->since = now.mono;
    if (engine->stopping) {
        err_set(request->err, ERR_UNAVAILABLE, "the server is shutting down");
        engine_respond(engine, request, false);
    } else if (request->kind == ENGINE_PUT_ALERTS) {
        engine_put_alerts(engine, now, request);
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
        ENGINE_LOG(engine, LOG_WARN, "Memory is short, rejecting new alerts",
                   LOG_INT("rejected", rejected - engine->over_budget_logged));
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
                                              wire_time_add_ms(now.wall, -ALERT_RECENT_MS),
                                              &engine->gc_cursor, GC_SLOTS);
    else
        engine->gc_under_way =
            alert_store_gc(engine->alerts, ALERT_GC_ALL, now.wall, &engine->gc_cursor, GC_SLOTS);
    engine->gc_cursor = engine->gc_under_way ? engine->gc_cursor : 0;
    if (!engine->gc_under_way)
        engine_alerts_collected(engine);
}

void alert_engine_step(struct alert_engine *engine, struct engine_time now)
{
    if (is_due(dispatch_deadline(engine->dispatch), now))
        alert_engine_dispatch_event(engine, now, NULL);
    engine_merge_step(engine, now);
    engine_disk_step(engine, now);
    if (is_due(budget_deadline(engine), now))
        relieve_budget(engine, now);
    if (is_due(engine_scan_deadline(engine), now))
        engine_scan_alerts(engine, now);
    if (is_due(engine->heartbeats_at, now))
        engine_heartbeats_step(engine, now);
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
    own = mono_min(own, mono_min(budget_deadline(engine), engine_scan_deadline(engine)));
    own = mono_min(own, engine->heartbeats_at);
    return mono_min(mono_min(own, dispatch_deadline(engine->dispatch)),
                    mono_min(engine_disk_deadline(engine), engine_snapshot_deadline(engine)));
}

/* ---- Lifecycle ---- */

struct alert_engine *alert_engine_new(const struct alert_engine_options *options, mono_ms now)
{
    struct alert_engine *engine = MEM_NEW(struct alert_engine);
    engine->o = *options;
    engine->alerts = alert_store_new(&options->alerts);
    engine->rule_groups = rule_groups_new(engine->alerts, options->shard);
    engine->scan_at = engine->heartbeats_at = MONO_NEVER;
    metric_stats_init(alert_engine_metrics, alert_engine_metrics_count, &engine->stats);
    engine->silences = silence_store_new(&options->silences);
    engine->nflog = nflog_new(options->retention_ms);
    engine->dispatch =
        dispatch_new(&options->dispatch, now, engine->alerts, engine->silences, engine->nflog);
    engine->replicas[0] = silence_store_replica(engine->silences);
    engine->replicas[1] = nflog_replica(engine->nflog);

    notify_out_init(&engine->out.notify);
    arena_init(&engine->out.arena, ARENA_NO_LIMIT);
    arena_init(&engine->arena, ARENA_NO_LIMIT);
    arena_init(&engine->record_arena, ARENA_NO_LIMIT);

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
    engine_heartbeats_configure(engine, NULL);
    metric_stats_deinit(alert_engine_metrics, alert_engine_metrics_count, &engine->stats);

    journal_close(engine->journal);
    if (engine->lock)
        engine->fs->close(engine->fs, engine->lock);
    dispatch_free(engine->dispatch);
    nflog_free(engine->nflog);
    silence_store_free(engine->silences);
    rule_groups_free(engine->rule_groups);
    alert_store_free(engine->alerts);
    mem_free(engine->rejected);

    for (size_t i = 0; i < ENGINE_FILES; i++)
        buf_deinit(&engine->jobs[ENGINE_JOB_SNAPSHOT].files[i].bytes);
    map_deinit(&engine->busy);

    notify_out_deinit(&engine->out.notify);
    arena_deinit(&engine->out.arena);
    arena_deinit(&engine->arena);
    buf_deinit(&engine->scratch);
    buf_deinit(&engine->disk_records);
    buf_deinit(&engine->peer_records);
    arena_deinit(&engine->record_arena);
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
    engine_heartbeats_update_gauges(engine, now);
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
