/* Handles the outcome of the engine's disk jobs. It completes the requests that waited for a batch,
 * times them out if the disk stalls, and recovers from a failure. The invariants D1 to D3 are
 * stated in journal_writer.c. */
#include "dispatch/engine/engine_int.h"

static const int64_t STALL_CHECK_MS = 250;

/* ---- Waiting requests ---- */

/* Completes the requests with tickets up to last_ticket, which have been written. Returns their
 * number. */
static size_t complete_written(struct alert_engine *engine, struct engine_time now,
                               uint64_t last_ticket)
{
    size_t completed = 0;
    bool silences_changed = false;
    while (engine->writer.waiting.first && engine->writer.waiting.first->ticket <= last_ticket) {
        struct engine_request *request = engine_request_list_pop(&engine->writer.waiting);
        completed++;
        if (request->kind == ENGINE_PUT_ALERTS) {
            engine_respond(engine, request, /*ok=*/true);
        } else {
            ASSERT(!engine->writer.unsynced ||
                   engine->disk.jobs[ENGINE_JOB_WRITE].batch.reserved); /* D1 */
            engine_commit_silence(engine, request);
            silences_changed = true;
        }
    }

    if (silences_changed)
        engine_run_dispatcher(engine, now, /*event=*/NULL);
    engine_plan_blocked(engine, now);
    return completed;
}

/* Handles a failed write. Silence requests with tickets up to last_ticket fail. All posted alerts
 * succeed, whatever their ticket, because they are already in memory. */
static void complete_failed(struct alert_engine *engine, struct engine_time now,
                            uint64_t last_ticket, const struct err *why)
{
    /* Visit each request once. Those of a later batch return to the queue in their order. */
    for (size_t n = engine->writer.waiting.n; n > 0; n--) {
        struct engine_request *request = engine_request_list_pop(&engine->writer.waiting);
        if (request->kind == ENGINE_PUT_ALERTS)
            engine_respond(engine, request, /*ok=*/true);
        else if (request->ticket <= last_ticket)
            engine_reject(engine, request, ERR_IO, why->text);
        else
            engine_request_list_push(&engine->writer.waiting, request);
    }
    ASSERT(!engine->writer.waiting.first ||
           engine->writer.waiting.first->ticket > last_ticket); /* D1 */
    engine_plan_blocked(engine, now);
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
    if (latency == DISK_STALLED) {
        buf_reset(&disk->error);
        buf_c(&disk->error, "the disk is unresponsive");
    } else if (latency == DISK_RESPONSIVE && !disk->failing) {
        buf_reset(&disk->error);
    }
}

/* Times out all requests that wait for a stalled disk (D1). */
static void time_out_requests(struct alert_engine *engine, struct engine_time now, mono_ms since)
{
    struct err why = { 0 };
    if (engine->disk.outstanding[ENGINE_JOB_WRITE] &&
        !journal_cancel(&engine->disk.jobs[ENGINE_JOB_WRITE].batch))
        return; /* The batch has been written, and its completion is about to arrive. */

    journal_withdraw(engine->journal);
    set_latency(&engine->disk, DISK_TIMED_OUT);
    err_set(&why, ERR_IO, "the disk has been unresponsive for %.0f s", seconds_since(now, since));
    complete_failed(engine, now, /*last_ticket=*/UINT64_MAX, &why);
    ASSERT(engine->writer.waiting.n == 0 && engine->silence_requests.blocked.n == 0); /* D1 */
}

static bool waits_too_long(const struct engine_request_list *list, struct engine_time now)
{
    for (const struct engine_request *request = list->first; request; request = request->next)
        if (!mono_before(now.mono, mono_add(request->since, ENGINE_REQUEST_TIMEOUT_MS)))
            return true;
    return false;
}

void engine_check_stall(struct alert_engine *engine, struct engine_time now)
{
    mono_ms since = engine_oldest_job_time(engine);
    if (mono_before(now.mono, mono_add(since, ENGINE_STALL_MS)))
        return;

    if (engine->disk.latency == DISK_RESPONSIVE) {
        set_latency(&engine->disk, DISK_STALLED);
        ENGINE_LOG(engine, LOG_WARN,
                   "Disk is unresponsive, silence requests are delayed and may be rejected",
                   LOG_F64("seconds", seconds_since(now, since)));
    }

    engine->disk.stall_check_at = mono_add(now.mono, STALL_CHECK_MS);
    if (engine->disk.latency != DISK_TIMED_OUT &&
        (waits_too_long(&engine->writer.waiting, now) ||
         waits_too_long(&engine->silence_requests.blocked, now)))
        time_out_requests(engine, now, since);
}

/* Leaves the stalled state if no job is overdue any more. If the finished batch was cancelled,
 * nothing is logged yet, because only the next write shows whether the disk works. */
static void end_stall(struct alert_engine *engine, struct engine_time now, mono_ms since,
                      bool cancelled)
{
    if (engine->disk.latency == DISK_RESPONSIVE ||
        !mono_before(now.mono, mono_add(engine_oldest_job_time(engine), ENGINE_STALL_MS)))
        return;
    set_latency(&engine->disk, DISK_RESPONSIVE);

    if (!cancelled)
        ENGINE_LOG(engine, LOG_INFO, "Disk is responsive again",
                   LOG_F64("seconds", seconds_since(now, since)));
}

/* ---- Finished jobs ---- */

/* Records a successful write and recovers from an earlier failure. */
static void write_succeeded(struct alert_engine *engine, struct engine_time now)
{
    engine->writer.written_at = now.mono;
    if (!engine->disk.failing && !engine->disk.records_dropped)
        return;
    engine->disk.failing = engine->disk.records_dropped = engine->disk.is_memory_only = false;
    if (engine->disk.latency == DISK_RESPONSIVE)
        buf_reset(&engine->disk.error);
    ENGINE_LOG(engine, LOG_INFO, "Journal writes have recovered",
               LOG_INT("waiting_bytes", journal_buffered_bytes(engine->journal)));

    /* A snapshot in progress may have started before the failure, so another one is needed (D3). */
    engine->snapshot.is_requested = true;
    engine_snapshot_start(engine);
}

static void batch_done(struct alert_engine *engine, struct engine_time now, struct engine_job *job)
{
    uint64_t last_ticket = job->batch.last;
    size_t bytes = job->batch.bytes.n;

    ASSERT(job->ok == job->batch.written); /* D1 */
    journal_done(engine->journal, &job->batch);
    if (!job->ok) {
        engine_disk_failed(engine, &job->err, bytes);
        /* Silences that reached the reserve are durable although the batch failed. */
        if (job->batch.reserved)
            complete_written(engine, now, last_ticket);
        complete_failed(engine, now, last_ticket, &job->err);
        return;
    }

    write_succeeded(engine, now);
    engine->writer.unsynced = !job->sync;
    size_t completed = complete_written(engine, now, last_ticket);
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

    if (!job->ok)
        counter_add(&engine->stats.failures, 1);
    end_stall(engine, now, since,
              job->kind == ENGINE_JOB_WRITE && !job->ok && job->err.code == ERR_CANCELLED);

    if (job->measures)
        engine_space_set_usage(engine, &job->usage);
    else if (job->kind == ENGINE_JOB_WRITE && job->ok)
        engine->space.journal_bytes += job->batch.bytes.n;

    if (job->kind == ENGINE_JOB_WRITE) {
        batch_done(engine, now, job);
    } else if (job->kind == ENGINE_JOB_SNAPSHOT) {
        engine_snapshot_job_done(engine, now, job);
    } else if (!job->ok) {
        /* ENGINE_JOB_SYNC has failed. It has no size, so one byte suffices for the test writes. */
        engine->writer.unsynced = true;
        engine_disk_failed(engine, &job->err, /*bytes=*/1);
    }
}
