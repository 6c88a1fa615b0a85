/* The alert engine's event handling and lifecycle. The code maintains these invariants:
 *
 * - K1: Changes that a dispatcher step makes to alerts, groups and the notification log are
 *   appended to the journal buffer before the caller sees the step's effects.
 * - K2: Effects are returned as lists. The engine invokes no callbacks, so it is never re-entered.
 * - K3: One call does about one slice of work. If work remains, alert_engine_deadline() lies in the
 *   past. */
#include "engine/engine_int.h"

static const size_t GC_SLOTS = 2000;

/* The interval of early garbage collection while the memory budget for alerts is tight. */
static const int64_t TIGHT_GC_INTERVAL_MS = 5000;

const struct metric_desc alert_engine_metrics[] = {
    METRIC(GAUGE, struct alert_engine_stats, stalled_seconds, "tocsin_journal_stalled_seconds",
           "How long the journal write in progress has been waiting for the disk."),
    METRIC(GAUGE, struct alert_engine_stats, memory_only, "tocsin_storage_memory_only",
           "1 while changes to silences are kept only in memory, because --storage.path is "
           "failing, hanging or locked by another server."),
    METRIC(GAUGE, struct alert_engine_stats, alerts_memory_only,
           "tocsin_storage_alerts_memory_only",
           "1 while alerts are kept only in memory because the file system of --storage.path has "
           "no room for them."),
    METRIC(GAUGE, struct alert_engine_stats, alerts_limit_bytes,
           "tocsin_storage_alerts_limit_bytes",
           "Size of the largest snapshot of alerts for which --storage.path has room."),
    METRIC(GAUGE, struct alert_engine_stats, history_limit_bytes,
           "tocsin_storage_history_limit_bytes",
           "Space in --storage.path that is left for the alert history."),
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

/* ---- Dispatcher ---- */

void alert_engine_dispatch_event(struct alert_engine *engine, struct engine_time now,
                                 const struct dispatch_event *event)
{
    engine_run_dispatcher(engine, now, event);
    if (event && event->kind == DISPATCH_CONFIG) {
        engine_heartbeats_configure(engine, event->config);
        engine_pages_configure(engine, event->config);
    }
    if (event && event->kind == DISPATCH_LOW_MEMORY && engine->gc.state == GC_IDLE)
        engine->gc.state = GC_EARLY;
}

/* ---- Requests ---- */

/* Stores the alerts and heartbeats of a request, and responds once their records are written. */
static void put_alerts(struct alert_engine *engine, struct engine_time now,
                       struct engine_request *request)
{
    engine_store_alerts(engine, now, request);
    engine_heartbeats_receive(engine, now, request);

    /* While the disk fails, the alerts stay in memory until a snapshot persists them. If nothing is
     * buffered, no batch would complete the request. */
    if (engine->disk.fault != DISK_OK || engine->disk.latency == DISK_TIMED_OUT ||
        engine->disk.records_dropped || journal_buffered_bytes(engine->journal) == 0)
        engine_respond(engine, request, /*ok=*/true);
    else
        engine_await_write(engine, request);
}

void alert_engine_submit(struct alert_engine *engine, struct engine_time now,
                         struct engine_request *request)
{
    request->since = now.mono;
    if (engine->state != ENGINE_RUNNING) {
        err_set(request->err, ERR_UNAVAILABLE, "the server is shutting down");
        engine_respond(engine, request, /*ok=*/false);
    } else if (request->kind == ENGINE_PUT_ALERTS) {
        put_alerts(engine, now, request);
    } else {
        engine_change_silence(engine, now, request);
    }
}

/* ---- Steps ---- */

static bool is_due(mono_ms deadline, struct engine_time now)
{
    return !mono_before(now.mono, deadline);
}

/* Returns when relieve_budget() is due, or MONO_NEVER if it has nothing to do. */
static mono_ms budget_deadline(const struct alert_engine *engine)
{
    const uint64_t rejected = counter_get(&alert_store_stats(engine->alerts)->over_budget);
    const bool is_tight = alert_budget_is_tight(alert_store_budget(engine->alerts));
    return is_tight || rejected > engine->gc.over_budget_logged ? engine->gc.early_at : MONO_NEVER;
}

/* Frees resolved alerts ahead of the regular garbage collection, so that a flood that has ended
 * does not keep new alerts out. It also logs the rejections since the last call. */
static void relieve_budget(struct alert_engine *engine, struct engine_time now)
{
    engine->gc.early_at = mono_add(now.mono, TIGHT_GC_INTERVAL_MS);
    alert_engine_dispatch_event(engine, now,
                                &(struct dispatch_event){ .kind = DISPATCH_LOW_MEMORY });

    uint64_t rejected = counter_get(&alert_store_stats(engine->alerts)->over_budget);
    if (rejected > engine->gc.over_budget_logged)
        ENGINE_LOG(engine, LOG_WARN, "Memory is short, rejecting new alerts",
                   LOG_INT("rejected", rejected - engine->gc.over_budget_logged));
    engine->gc.over_budget_logged = rejected;
}

/* Starts garbage collection of alerts when it is due, and performs one slice of it. */
static void collect_alerts(struct alert_engine *engine, struct engine_time now)
{
    if (engine->gc.state == GC_IDLE) {
        if (!is_due(engine->gc.regular_at, now))
            return;
        engine->gc.regular_at = mono_add(now.mono, engine->options.alerts_gc_ms);
        engine->gc.state = GC_REGULAR;
    }

    /* An early collection, caused by memory pressure, waits until all alerts are routed. It keeps
     * recently resolved alerts, which peers would otherwise send back. */
    const bool is_early = engine->gc.state == GC_EARLY;
    bool has_more;
    if (is_early)
        has_more = dispatch_loaded(engine->dispatch) &&
                   alert_store_gc(engine->alerts, ALERT_GC_EARLY,
                                  wire_time_add_ms(now.wall, -ALERT_RECENT_MS), &engine->gc.cursor,
                                  GC_SLOTS);
    else
        has_more = alert_store_gc(engine->alerts, ALERT_GC_REGULAR, now.wall, &engine->gc.cursor,
                                  GC_SLOTS);
    if (has_more)
        return;

    engine->gc.state = GC_IDLE;
    engine->gc.cursor = 0;
    /* There may now be room for the alerts from peers that were rejected. */
    if (!is_early || !alert_budget_is_tight(alert_store_budget(engine->alerts)))
        engine_forget_rejected_alerts(engine);
}

void alert_engine_step(struct alert_engine *engine, struct engine_time now)
{
    if (is_due(reporter_deadline(engine->reporter), now))
        alert_engine_dispatch_event(engine, now, /*event=*/NULL);
    engine_merge_step(engine, now);
    engine_check_stall(engine, now);
    if (is_due(engine_attach_deadline(engine), now))
        engine_attach_step(engine, now);
    engine_disk_step(engine, now);
    if (is_due(budget_deadline(engine), now))
        relieve_budget(engine, now);
    if (is_due(engine_scan_deadline(engine), now))
        engine_scan_alerts(engine, now);
    if (is_due(engine->heartbeats.step_at, now))
        engine_heartbeats_step(engine, now);
    if (is_due(engine_pages_deadline(engine), now))
        engine_pages_step(engine, now);
    collect_alerts(engine, now);
    if (is_due(engine_space_deadline(engine), now))
        engine_space_step(engine, now);
    if (is_due(engine->snapshot.next_at, now)) {
        engine->snapshot.next_at = mono_add(now.mono, engine->options.maintenance_ms);
        engine_snapshot_start(engine);
    }
    engine_snapshot_step(engine, now);
}

mono_ms alert_engine_deadline(const struct alert_engine *engine)
{
    if (engine->merge_queue || engine->gc.state != GC_IDLE)
        return (mono_ms){ 0 };
    mono_ms earliest = mono_min(engine->snapshot.next_at, engine->gc.regular_at);
    earliest = mono_min(earliest, mono_min(budget_deadline(engine), engine_scan_deadline(engine)));
    earliest =
        mono_min(earliest, mono_min(engine->heartbeats.step_at, engine_space_deadline(engine)));
    earliest =
        mono_min(earliest, mono_min(engine_attach_deadline(engine), engine_pages_deadline(engine)));
    return mono_min(mono_min(earliest, reporter_deadline(engine->reporter)),
                    mono_min(engine_disk_deadline(engine), engine_snapshot_deadline(engine)));
}

/* ---- Lifecycle ---- */

struct alert_engine *alert_engine_new(const struct alert_engine_options *options, mono_ms now)
{
    struct alert_engine *engine = MEM_NEW(struct alert_engine);
    engine->options = *options;
    struct rng rng = options->rng;
    engine->options.alerts.process_id = rng_u64(&rng);
    engine->alerts = alert_store_new(&engine->options.alerts);
    engine->rule_groups = rule_groups_new(engine->alerts, options->shard);
    engine->saving.scan_at = engine->heartbeats.step_at = engine->pages.step_at = MONO_NEVER;
    metric_stats_init(alert_engine_metrics, alert_engine_metrics_count, &engine->stats);
    engine->silences = silence_store_new(&options->silences);
    engine->nflog = nflog_new(options->retention_ms);
    engine->options.dispatch.alerts_gc_ms = options->alerts_gc_ms;
    engine->reporter = reporter_new(&engine->options.dispatch, now, engine->alerts,
                                    engine->silences, engine->nflog, &engine->dispatch);
    engine->digest = alert_digest_new(engine->alerts, engine->dispatch);
    engine->replicated[REPLICATED_SILENCES] = silence_store_replica(engine->silences);
    engine->replicated[REPLICATED_NFLOG] = nflog_replica(engine->nflog);

    notify_out_init(&engine->out.notify);
    arena_init(&engine->out.arena, ARENA_NO_LIMIT);
    arena_init(&engine->paths, ARENA_NO_LIMIT);
    arena_init(&engine->record_arena, ARENA_NO_LIMIT);

    engine->writer.waiting.last = &engine->writer.waiting.first;
    engine->merge_queue_last = &engine->merge_queue;

    for (size_t i = 0; i < ENGINE_JOB_KINDS; i++)
        engine->disk.jobs[i].volume = &engine->volume;
    engine_space_set_usage(engine, &(struct volume_usage){ .free_bytes = VOLUME_UNLIMITED });

    engine->snapshot.next_at = mono_add(now, options->maintenance_ms);
    engine->gc.regular_at = mono_add(now, options->alerts_gc_ms);
    engine->writer.sync_at = engine->disk.stall_check_at = MONO_NEVER;
    atomic_init(&engine->disk.alert_at_ms, MONO_NEVER.ms);
    engine->writer.written_at = engine->writer.saved_at = engine->gc.early_at = now;
    return engine;
}

void alert_engine_free(struct alert_engine *engine)
{
    if (!engine)
        return;
    alert_engine_output_reset(engine);
    engine_merge_queue_free(engine);
    engine_heartbeats_configure(engine, /*config=*/NULL);
    engine_pages_configure(engine, /*config=*/nullptr);
    metric_stats_deinit(alert_engine_metrics, alert_engine_metrics_count, &engine->stats);

    journal_close(engine->journal);
    if (engine->disk.jobs[ENGINE_JOB_SNAPSHOT].temp)
        engine_job_discard_pieces(&engine->disk.jobs[ENGINE_JOB_SNAPSHOT]);
    directory_reader_reset(&engine->attach.reader);
    storage_lock_free(engine->attach.reader.lock);
    dispatch_free(engine->dispatch);
    reporter_free(engine->reporter);
    nflog_free(engine->nflog);
    silence_store_free(engine->silences);
    rule_groups_free(engine->rule_groups);
    alert_store_free(engine->alerts);
    alert_digest_free(engine->digest); /* Freeing the store has updated it. */
    mem_free(engine->rejected_filter);

    for (size_t i = 0; i < ENGINE_FILES; i++)
        buf_deinit(&engine->disk.jobs[ENGINE_JOB_SNAPSHOT].files[i].bytes);
    silence_view_release(
        engine->disk.jobs[ENGINE_JOB_SNAPSHOT].files[ENGINE_FILE_SILENCES].silences);

    notify_out_deinit(&engine->out.notify);
    arena_deinit(&engine->out.arena);
    arena_deinit(&engine->paths);
    buf_deinit(&engine->scratch);
    buf_deinit(&engine->saving.disk_records);
    buf_deinit(&engine->saving.peer_records);
    arena_deinit(&engine->record_arena);
    buf_deinit(&engine->disk.error);
    mem_free(engine->out.v);
    mem_free(engine);
}

void alert_engine_stop(struct alert_engine *engine, struct engine_time now)
{
    if (engine->state != ENGINE_RUNNING)
        return;
    engine->state = ENGINE_STOPPING;

    /* A snapshot in progress may lack recent silences, and Alertmanager reads no journal. */
    engine->snapshot.is_requested = true;
    engine_snapshot_step(engine, now);
}

bool alert_engine_is_stopping(const struct alert_engine *engine)
{
    return engine->state != ENGINE_RUNNING;
}

bool alert_engine_is_done(const struct alert_engine *engine)
{
    return engine->state == ENGINE_STOPPED;
}

void alert_engine_check(const struct alert_engine *engine)
{
    const struct engine_disk *disk = &engine->disk;
    const bool is_stalled = disk->latency != DISK_RESPONSIVE;
    const bool is_attached = engine->attach.state == DIRECTORY_ATTACHED;
    ASSERT(is_attached || engine_disk_is_unusable(engine));
    ASSERT(!is_stalled || mono_before(engine_oldest_job_time(engine), MONO_NEVER));
    ASSERT(!engine_disk_is_unusable(engine) || engine->writer.waiting.n == 0);
    ASSERT(disk->outstanding[ENGINE_JOB_SNAPSHOT] || engine->snapshot.phase != SNAP_WRITING);
    ASSERT(!disk->outstanding[ENGINE_JOB_SNAPSHOT] || engine->snapshot.phase >= SNAP_ALERTS);
    ASSERT(engine->state != ENGINE_STOPPING || engine->snapshot.phase != SNAP_IDLE || !is_attached);
    dispatch_check(engine->dispatch);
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

struct alert_engine_stats *alert_engine_stats(struct alert_engine *engine)
{
    return &engine->stats;
}

uint64_t alert_engine_process_id(const struct alert_engine *engine)
{
    return engine->options.alerts.process_id;
}

struct alert_store *alert_engine_alerts(struct alert_engine *engine)
{
    return engine->alerts;
}

struct alert_digest *alert_engine_digest(struct alert_engine *engine)
{
    return engine->digest;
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

struct reporter *alert_engine_reporter(struct alert_engine *engine)
{
    return engine->reporter;
}
