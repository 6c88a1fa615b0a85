/* Schedules the engine's journal writes, completes the requests that wait for them, and handles a
 * failing or stalled disk. The code maintains these invariants:
 *
 * - D1: A request that changed state completes after the batch with its records has been written,
 *   and for silences also synced. If the disk fails or stalls, posted alerts succeed anyway, and
 *   silence requests fail and have their records cancelled, unless those reached the journal's reserve.
 * - D2: At most one batch is outstanding. A batch that no request waits for starts at least
 *   GATHER_MS after the previous one. A batch with a silence request is synced at once, and other
 *   data every ENGINE_SYNC_INTERVAL_MS.
 * - D3: A disk failure is logged once when it begins and once when it ends. Meanwhile the buffer is
 *   limited, and a test write of the size that failed runs every ENGINE_SYNC_INTERVAL_MS. When that
 *   succeeds, a snapshot covers the records that were dropped or that earlier segments may have
 *   lost. */
#include "cluster/engine_int.h"

#include "alert/record.h"

static const int64_t SAVED_INTERVAL_MS = 15000, PROBE_INTERVAL_MS = 10000, STALL_CHECK_MS = 250;
static const int64_t GATHER_MS = 2; /* The longest that a batch waits for more records. */

/* A batch waits for more silence requests only if the previous one completed this many. */
static const size_t GATHER_MIN = 4;
static const size_t TEST_WRITE_BYTES_MAX = 65536, FAILURE_BUFFER_BYTES_MAX = 8 << 20;

/* ---- Waiting requests ---- */

void engine_request_list_push(struct engine_request_list *l, struct engine_request *request)
{
    ASSERT(!*l->last);
    request->next = NULL;
    *l->last = request;
    l->last = &request->next;
    l->n++;
}

struct engine_request *engine_request_list_pop(struct engine_request_list *l)
{
    struct engine_request *request = l->first;
    ASSERT(!request == (l->n == 0));
    if (!request)
        return NULL;

    l->first = request->next;
    if (!l->first)
        l->last = &l->first;
    l->n--;
    return request;
}

void engine_await_write(struct alert_engine *engine, struct engine_request *request)
{
    if (request->kind == ENGINE_PUT_ALERTS)
        request->ticket = journal_last_ticket(engine->journal);

    /* The list is ordered by ticket. */
    ASSERT(request->ticket == journal_last_ticket(engine->journal));

    /* A future batch will complete the request (D1). */
    ASSERT(!engine->timed_out && journal_buffered_bytes(engine->journal) > 0);
    engine_request_list_push(&engine->waiting, request);
}

/* Completes the requests with tickets up to `last`, which have been written. Returns their number.
 */
static size_t complete_written(struct alert_engine *engine, struct engine_time now, uint64_t last)
{
    size_t n = 0;
    bool changed = false;
    while (engine->waiting.first && engine->waiting.first->ticket <= last) {
        struct engine_request *request = engine_request_list_pop(&engine->waiting);
        n++;
        if (request->kind == ENGINE_PUT_ALERTS) {
            engine_respond(engine, request, true);
        } else {
            ASSERT(!engine->unsynced || engine->jobs[ENGINE_JOB_WRITE].batch.reserved); /* D1 */
            engine_commit_silence(engine, request);
            changed = true;
        }
    }

    if (changed)
        alert_engine_dispatch_event(engine, now, NULL);
    engine_plan_blocked(engine, now);
    return n;
}

/* Handles a failed write. Silence requests with tickets up to `last` fail. All posted alerts
 * succeed, whatever their ticket, because they are already in memory. */
static void complete_failed(struct alert_engine *engine, struct engine_time now, uint64_t last,
                            const struct err *why)
{
    for (size_t n = engine->waiting.n; n > 0; n--) {
        struct engine_request *request = engine_request_list_pop(&engine->waiting);
        if (request->kind == ENGINE_PUT_ALERTS)
            engine_respond(engine, request, true);
        else if (request->ticket <= last)
            engine_reject(engine, request, ERR_IO, why->text);
        else
            engine_request_list_push(&engine->waiting, request);
    }
    ASSERT(!engine->waiting.first || engine->waiting.first->ticket > last); /* D1 */
    engine_plan_blocked(engine, now);
}

/* ---- Writing ---- */

void engine_journal_append(struct alert_engine *engine, enum journal_type type, struct str record)
{
    struct err err = { 0 };
    size_t limit = engine->o.failure_buffer_bytes_max ? engine->o.failure_buffer_bytes_max
                                                      : FAILURE_BUFFER_BYTES_MAX;
    if ((engine->failing || engine->stalled) &&
        journal_buffered_bytes(engine->journal) + record.n > limit) {
        engine->lossy = true;
        return;
    }

    if (journal_append(engine->journal, (uint8_t)type, record, NULL, &err) || engine->lossy)
        return;
    engine->lossy = true;
    ENGINE_LOG(
        engine, LOG_ERROR,
        "Journal buffer is full, changes that are not on disk will be lost if the process exits",
        LOG_ERR(&err));
}

void engine_post_job(struct alert_engine *engine, struct engine_time now, enum engine_job_kind kind)
{
    ASSERT(!engine->job_out[kind]); /* D2 */
    engine->job_out[kind] = true;
    engine->job_since[kind] = now.mono;
    engine->jobs[kind].kind = kind;
    engine->jobs[kind].fs = engine->fs;
    engine->jobs[kind].journal = engine->journal;
    engine_add_effect(engine, ENGINE_EFFECT_DISK_JOB)->job = &engine->jobs[kind];
}

static void write_batch(struct alert_engine *engine, struct engine_time now)
{
    struct engine_job *job = &engine->jobs[ENGINE_JOB_WRITE];
    if (engine->job_out[ENGINE_JOB_WRITE] || !journal_next_batch(engine->journal, &job->batch))
        return;

    /* Only a batch that contains proposed records is synced. Each segment has its own batch. */
    job->sync = job->batch.bytes.n > job->batch.appended_bytes;
    engine->has_command = false;
    engine_post_job(engine, now, ENGINE_JOB_WRITE);
}

/* Returns true if the next batch should wait briefly for more records (group commit). Clients that
 * post silences in sequence synchronize with the syncs: those that just got a response are about to
 * send again. If the batch left with the first of them, the others would wait for an extra sync. It
 * therefore waits, for at most GATHER_MS, for as many requests as the previous batch completed.
 * Records that no request waits for are also delayed, so that a burst of notifications does not
 * wake the disk thread for each entry. */
static bool should_delay_batch(const struct alert_engine *engine, struct engine_time now)
{
    bool more = engine->waiting.n == 0;
    if (engine->has_command)
        more = engine->gather_count >= GATHER_MIN && engine->waiting.n < engine->gather_count;
    return more && mono_before(now.mono, engine->gather_until);
}

/* Schedules the next sync, test write or ALERT_RECORD_SAVED record. An idle node without alerts
 * needs no wakeup. */
static void arm_sync(struct alert_engine *engine, struct engine_time now)
{
    mono_ms at = MONO_NEVER, soon = mono_add(now.mono, ENGINE_SYNC_INTERVAL_MS);
    if (engine->unsynced || engine->failing)
        at = soon;
    else if (alert_store_count(engine->alerts))
        at = mono_before(soon, mono_add(engine->saved_at, SAVED_INTERVAL_MS))
                 ? mono_add(engine->saved_at, SAVED_INTERVAL_MS)
                 : soon;
    engine->sync_at = mono_min(engine->sync_at, at);
}

void alert_engine_flush(struct alert_engine *engine, struct engine_time now)
{
    arm_sync(engine, now);
    engine->gathering = !engine->job_out[ENGINE_JOB_WRITE] &&
                        journal_buffered_bytes(engine->journal) && should_delay_batch(engine, now);

    /* While the disk is failing, records that no request waits for are written with the next test
     * write. */
    if (!engine->gathering && (!engine->failing || engine->waiting.n))
        write_batch(engine, now);
}

struct str engine_saved_record(struct alert_engine *engine, struct engine_time now)
{
    buf_reset(&engine->scratch);
    alert_record_write_saved(&engine->scratch, now.wall);
    return buf_view(&engine->scratch);
}

/* Starts a test write of the given size. */
static void start_test_write(struct alert_engine *engine, struct engine_time now, size_t bytes)
{
    ASSERT(!engine->job_out[ENGINE_JOB_WRITE] && bytes <= TEST_WRITE_BYTES_MAX); /* D2, D3 */
    struct err full;
    buf_reset(&engine->scratch);
    buf_fill(&engine->scratch, 0, bytes);
    if (journal_propose(engine->journal, JOURNAL_TEST_WRITE, buf_view(&engine->scratch), NULL,
                        &full) ||
        engine->failing)
        write_batch(engine, now);
}

void alert_engine_probe_disk(struct alert_engine *engine, struct engine_time now)
{
    bool idle = !mono_before(now.mono, mono_add(engine->written_at, PROBE_INTERVAL_MS));
    if (idle && !engine->failing && !engine->job_out[ENGINE_JOB_WRITE])
        start_test_write(engine, now, 1);
}

/* ---- Disk failures ---- */

mono_ms engine_oldest_job_time(const struct alert_engine *engine)
{
    mono_ms since = MONO_NEVER;

    /* Snapshots are excluded because they may legitimately take long. */
    for (size_t i = 0; i < ENGINE_JOB_SNAPSHOT; i++)
        if (engine->job_out[i])
            since = mono_min(since, engine->job_since[i]);
    return since;
}

static double seconds_since(struct engine_time now, mono_ms since)
{
    return (double)(now.mono.ms - since.ms) / 1000;
}

/* Times out all requests that wait for a stalled disk (D1). */
static void time_out_requests(struct alert_engine *engine, struct engine_time now, mono_ms since)
{
    struct err why = { 0 };
    if (engine->job_out[ENGINE_JOB_WRITE] && !journal_cancel(&engine->jobs[ENGINE_JOB_WRITE].batch))
        return; /* The batch has been written, and its completion is about to arrive. */

    journal_withdraw(engine->journal);
    engine->timed_out = true;
    err_set(&why, ERR_IO, "the disk has been unresponsive for %.0f s", seconds_since(now, since));
    complete_failed(engine, now, UINT64_MAX, &why);
    ASSERT(engine->waiting.n == 0 && engine->blocked.n == 0); /* D1 */
}

static bool waits_too_long(const struct engine_request_list *l, struct engine_time now)
{
    for (const struct engine_request *request = l->first; request; request = request->next)
        if (!mono_before(now.mono, mono_add(request->since, ENGINE_REQUEST_TIMEOUT_MS)))
            return true;
    return false;
}

/* Detects a stalled write or sync, and times out requests that have waited too long. */
static void check_stall(struct alert_engine *engine, struct engine_time now)
{
    mono_ms since = engine_oldest_job_time(engine);
    if (mono_before(now.mono, mono_add(since, ENGINE_STALL_MS)))
        return;

    if (!engine->stalled) {
        engine->stalled = true;
        buf_reset(&engine->disk_error);
        buf_c(&engine->disk_error, "the disk is unresponsive");
        ENGINE_LOG(engine, LOG_WARN,
                   "Disk is unresponsive, silence requests are delayed and may be rejected",
                   LOG_F64("seconds", seconds_since(now, since)));
    }

    engine->stall_check_at = mono_add(now.mono, STALL_CHECK_MS);
    if (!engine->timed_out &&
        (waits_too_long(&engine->waiting, now) || waits_too_long(&engine->blocked, now)))
        time_out_requests(engine, now, since);
}

/* Leaves the stalled state if no job is overdue any more. If the finished batch was cancelled,
 * nothing is logged yet, because only the next write shows whether the disk works. */
static void end_stall(struct alert_engine *engine, struct engine_time now, mono_ms since,
                      bool cancelled)
{
    ASSERT(engine->stalled || !engine->timed_out);
    if (!engine->stalled ||
        !mono_before(now.mono, mono_add(engine_oldest_job_time(engine), ENGINE_STALL_MS)))
        return;
    engine->stalled = engine->timed_out = false;
    if (!engine->failing)
        buf_reset(&engine->disk_error);

    if (!cancelled)
        ENGINE_LOG(engine, LOG_INFO, "Disk is responsive again",
                   LOG_F64("seconds", seconds_since(now, since)));
}

void engine_disk_failed(struct alert_engine *engine, const struct err *why, size_t bytes)
{
    bool was_failing = engine->failing;
    engine->failing = true;
    ASSERT(bytes > 0); /* A test write must not be empty (D3). */
    engine->test_write_bytes = bytes < TEST_WRITE_BYTES_MAX ? bytes : TEST_WRITE_BYTES_MAX;

    buf_reset(&engine->disk_error);
    buf_printf(&engine->disk_error, "writing to disk failed: %s", why->text);

    /* A cancelled write means that the disk stalled, which is already logged. Test it again at
     * once. */
    if (why->code == ERR_CANCELLED)
        engine->sync_at = (mono_ms){ 0 };
    else if (!was_failing)
        ENGINE_LOG(
            engine, LOG_ERROR,
            why->code == ERR_LIMIT && engine->o.reserve_bytes
                ? "Disk is full; alerts are kept in memory, silences use reserved space"
                : "Writing the journal failed; alerts are kept in memory, silences are rejected",
            LOG_ERR(why));
}

/* Records a successful write and recovers from an earlier failure. */
static void write_succeeded(struct alert_engine *engine, struct engine_time now)
{
    engine->written_at = now.mono;
    if (!engine->failing && !engine->lossy)
        return;
    engine->failing = engine->lossy = false;
    if (!engine->stalled)
        buf_reset(&engine->disk_error);
    ENGINE_LOG(engine, LOG_INFO, "Journal writes have recovered",
               LOG_INT("waiting_bytes", journal_buffered_bytes(engine->journal)));

    /* A snapshot in progress may have started before the failure, so another one is needed (D3). */
    engine->snapshot_again = true;
    engine_snapshot_start(engine);
}

/* ---- Finished jobs ---- */

static void batch_done(struct alert_engine *engine, struct engine_time now, struct engine_job *job)
{
    uint64_t last = job->batch.last;
    size_t bytes = job->batch.bytes.n;

    ASSERT(job->ok == job->batch.written); /* D1 */
    journal_done(engine->journal, &job->batch);
    if (!job->ok) {
        engine_disk_failed(engine, &job->err, bytes);
        if (job->batch.reserved)
            complete_written(engine, now, last);
        complete_failed(engine, now, last, &job->err);
        return;
    }

    write_succeeded(engine, now);
    engine->unsynced = !job->sync;
    size_t completed = complete_written(engine, now, last);
    engine->gather_until = mono_add(now.mono, GATHER_MS);
    if (job->sync)
        engine->gather_count = completed;
}

void alert_engine_job_done(struct alert_engine *engine, struct engine_time now,
                           struct engine_job *job)
{
    mono_ms since = engine->job_since[job->kind];
    ASSERT(job == &engine->jobs[job->kind]);
    ASSERT(engine->job_out[job->kind]);
    engine->job_out[job->kind] = false;

    counter_add(&engine->stats.failures, !job->ok);
    end_stall(engine, now, since,
              job->kind == ENGINE_JOB_WRITE && !job->ok && job->err.code == ERR_CANCELLED);

    if (job->kind == ENGINE_JOB_WRITE) {
        batch_done(engine, now, job);
    } else if (job->kind == ENGINE_JOB_SNAPSHOT) {
        engine_snapshot_done(engine, now, job);
    } else if (!job->ok) {
        engine->unsynced = true;
        engine_disk_failed(engine, &job->err, 1);
    }
}

/* ---- Timers ---- */

void engine_disk_step(struct alert_engine *engine, struct engine_time now)
{
    check_stall(engine, now);
    if (mono_before(now.mono, engine->sync_at))
        return;
    engine->sync_at = MONO_NEVER;

    if (alert_store_count(engine->alerts) &&
        !mono_before(now.mono, mono_add(engine->saved_at, SAVED_INTERVAL_MS))) {
        engine->saved_at = now.mono;
        engine_journal_append(engine, JOURNAL_ALERT, engine_saved_record(engine, now));
    }

    if (engine->failing && !engine->job_out[ENGINE_JOB_WRITE])
        start_test_write(engine, now, engine->test_write_bytes);
    if (engine->unsynced && !engine->failing && !engine->job_out[ENGINE_JOB_SYNC]) {
        engine->unsynced = false;
        engine_post_job(engine, now, ENGINE_JOB_SYNC);
    }
}

mono_ms engine_disk_deadline(const struct alert_engine *engine)
{
    mono_ms since = engine_oldest_job_time(engine), at = engine->sync_at;
    if (engine->gathering)
        at = mono_min(at, engine->gather_until);

    /* The stalled state ends with the last outstanding job. */
    ASSERT(!engine->stalled || mono_before(since, MONO_NEVER));
    return mono_min(at,
                    engine->stalled ? engine->stall_check_at : mono_add(since, ENGINE_STALL_MS));
}

/* ---- On the disk thread ---- */

/* Writes the next snapshot file, or removes the covered journal segments once all files are
 * written. */
static bool snapshot_step(struct engine_job *job)
{
    struct stopwatch watch = stopwatch_start();
    if (job->files_done < ENGINE_FILES) {
        const struct engine_file *f = &job->files[job->files_done++];
        job->ok = fs_replace_file(job->fs, f->path, buf_view(&f->bytes), &job->err) && job->ok;
        job->seconds += stopwatch_seconds(watch);
        return true;
    }
    job->ok = job->ok && journal_drop(job->journal, job->drop_before, &job->err);
    return false;
}

bool engine_job_step(struct engine_job *job)
{
    if (job->kind == ENGINE_JOB_SNAPSHOT)
        return snapshot_step(job);
    job->ok = job->kind == ENGINE_JOB_WRITE
                  ? journal_write(job->journal, &job->batch, job->sync, &job->err)
                  : journal_sync(job->journal, &job->err);
    return false;
}
