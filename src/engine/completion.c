/* Handles the outcome of the engine's disk jobs. It completes the requests that waited for a batch,
 * ends their wait if the disk is unusable, and recovers from a failure. The invariants D1 to D3 are
 * stated in journal_writer.c. */
#include "engine/engine_int.h"

static const int64_t STALL_CHECK_MS = 250;

/* ---- Waiting requests ---- */

/* Completes the requests with tickets up to last_ticket, which have been written. Returns their
 * number. */
static size_t complete_written(struct alert_engine *engine, uint64_t last_ticket)
{
    struct engine_request_list *waiting = &engine->writer.waiting;
    size_t completed = 0;
    for (; waiting->first && waiting->first->ticket <= last_ticket; completed++) {
        struct engine_request *request = engine_request_list_pop(waiting);
        ASSERT(request->kind == ENGINE_PUT_ALERTS ||
               engine->disk.jobs[ENGINE_JOB_WRITE].sync); /* D1 */
        engine_respond(engine, request, /*ok=*/true);
    }
    return completed;
}

void alert_engine_complete_pending(struct alert_engine *engine)
{
    struct engine_request *request;
    while ((request = engine_request_list_pop(&engine->writer.waiting)) != NULL)
        engine_respond_from_memory(engine, request);
}

/* ---- Stalls ---- */

static double seconds_since(struct engine_time now, mono_ms since)
{
    return (double)(now.mono.ms - since.ms) / 1000;
}

static void set_latency(struct engine_disk *disk, enum disk_latency latency)
{
    ASSERT(latency == DISK_RESPONSIVE || latency == disk->latency + 1);
    disk->latency = latency;
}

void engine_check_stall(struct alert_engine *engine, struct engine_time now)
{
    mono_ms since = engine_oldest_job_time(engine);
    if (mono_before(now.mono, mono_add(since, ENGINE_STALL_MS)))
        return;

    if (engine->disk.latency == DISK_RESPONSIVE) {
        set_latency(&engine->disk, DISK_STALLED);
        ENGINE_LOG(engine, LOG_WARN, "Disk is unresponsive, silence requests are delayed",
                   LOG_F64("seconds", seconds_since(now, since)));
    }

    engine->disk.stall_check_at = mono_add(now.mono, STALL_CHECK_MS);

    /* The oldest request may already have waited for an earlier job. */
    if (engine->writer.waiting.first)
        since = mono_min(since, engine->writer.waiting.first->since);
    if (engine->disk.latency == DISK_STALLED &&
        !mono_before(now.mono, mono_add(since, ENGINE_REQUEST_TIMEOUT_MS))) {
        set_latency(&engine->disk, DISK_TIMED_OUT);
        alert_engine_complete_pending(engine);
    }
}

/* Leaves the stalled state if no job is overdue any more. */
static void end_stall(struct alert_engine *engine, struct engine_time now, mono_ms since)
{
    if (engine->disk.latency == DISK_RESPONSIVE ||
        !mono_before(now.mono, mono_add(engine_oldest_job_time(engine), ENGINE_STALL_MS)))
        return;
    set_latency(&engine->disk, DISK_RESPONSIVE);
    ENGINE_LOG(engine, LOG_INFO, "Disk is responsive again",
               LOG_F64("seconds", seconds_since(now, since)));
}

/* ---- Finished jobs ---- */

/* Records a successful write and recovers from an earlier failure. */
static void write_succeeded(struct alert_engine *engine, struct engine_time now)
{
    engine->writer.written_at = now.mono;
    const bool was_healthy = engine->disk.fault == DISK_OK && !engine->disk.records_dropped;
    if (was_healthy || engine->attach.state != DIRECTORY_ATTACHED)
        return;
    engine->disk.fault = DISK_OK;
    engine->disk.records_dropped = false;
    ENGINE_LOG(engine, LOG_INFO, "Journal writes have recovered",
               LOG_INT("waiting_bytes", journal_buffered_bytes(engine->journal)));

    /* A snapshot in progress may have started before the failure, so another one is needed (D3). */
    engine->snapshot.is_requested = true;
    engine_snapshot_start(engine);
}

static void batch_done(struct alert_engine *engine, struct engine_time now, struct engine_job *job)
{
    uint64_t last_ticket = job->batch.last;
    ASSERT(job->ok == job->batch.written); /* D1 */
    if (!job->ok)
        engine_write_failed(engine, now, &job->err, &job->batch);
    journal_done(engine->journal, &job->batch);
    if (!job->ok) {
        /* Silences that reached the reserve are durable although the batch failed. */
        if (job->batch.reserved)
            complete_written(engine, last_ticket);
        return;
    }

    write_succeeded(engine, now);
    engine->writer.unsynced = !job->sync;
    engine->writer.written_ticket = last_ticket;
    size_t completed = complete_written(engine, last_ticket);
    engine->writer.gather_until = mono_add(now.mono, GATHER_MS);
    if (job->sync)
        engine->writer.gather_count = completed;
}

void alert_engine_job_done(struct alert_engine *engine, struct engine_time now,
                           struct engine_job *job)
{
    mono_ms since = engine->disk.posted_at[job->kind];
    ASSERT(job == &engine->disk.jobs[job->kind]);
    ASSERT(engine->disk.outstanding[job->kind]);
    engine->disk.outstanding[job->kind] = false;

    const bool is_locked_out = job->kind == ENGINE_JOB_ATTACH && job->err.code == ERR_CONFLICT;
    if (!job->ok && !is_locked_out)
        counter_add(&engine->stats.failures, 1);
    end_stall(engine, now, since);

    if (job->measures)
        engine_space_set_usage(engine, &job->usage);
    else if (job->kind == ENGINE_JOB_WRITE && job->ok)
        engine->space.journal_bytes += job->batch.bytes.n;

    if (job->kind == ENGINE_JOB_WRITE) {
        batch_done(engine, now, job);
    } else if (job->kind == ENGINE_JOB_SNAPSHOT) {
        engine_snapshot_job_done(engine, now, job);
    } else if (job->kind == ENGINE_JOB_ATTACH) {
        engine_attach_job_done(engine, now, job);
    } else if (!job->ok) {
        engine->writer.unsynced = true;
        engine_write_failed(engine, now, &job->err, /*batch=*/NULL);
    }

    if (engine_disk_is_unusable(engine))
        alert_engine_complete_pending(engine);
}
