/* Schedules the engine's journal writes and queues the requests that wait for them. completion.c
 * handles the results. The code maintains these invariants:
 *
 * - D1: A request that changed state completes after the batch with its records has been written,
 *   and for silences also synced. If the disk is unusable, it succeeds without that.
 * - D2: At most one batch is outstanding. A batch that no request waits for starts at least
 *   GATHER_MS after the previous one. A batch with a silence request is synced at once, and other
 *   data every ENGINE_SYNC_INTERVAL_MS.
 * - D3: A disk failure is logged once when it begins and once when it ends. Meanwhile the buffer is
 *   limited, and an attached engine retries a write of the size that failed every
 *   ENGINE_SYNC_INTERVAL_MS. When that succeeds, a snapshot covers the records that were dropped or
 *   that earlier segments may have lost. */
#include "engine/engine_int.h"

#include "alert/record.h"
#include "base/dropped.h"

static const int64_t SAVED_INTERVAL_MS = 15000, PROBE_INTERVAL_MS = 10000,
                     MEASURE_INTERVAL_MS = 1000;

/* A batch waits for more silence requests only if the previous one completed this many. */
static const size_t GATHER_MIN = 4;
static const size_t FAILURE_BUFFER_BYTES_MAX = 8 << 20;

/* ---- Waiting requests ---- */

static void request_list_push(struct engine_request_list *list, struct engine_request *request)
{
    ASSERT(!*list->last);
    request->next = NULL;
    *list->last = request;
    list->last = &request->next;
    list->n++;
}

struct engine_request *engine_request_list_pop(struct engine_request_list *list)
{
    struct engine_request *request = list->first;
    ASSERT(!request == (list->n == 0));
    if (!request)
        return NULL;

    list->first = request->next;
    if (!list->first)
        list->last = &list->first;
    list->n--;
    return request;
}

void engine_await_write(struct alert_engine *engine, struct engine_request *request)
{
    request->ticket = journal_last_ticket(engine->journal);

    /* A future batch will complete the request (D1). */
    ASSERT(!engine_disk_is_unusable(engine) && journal_buffered_bytes(engine->journal) > 0);
    request_list_push(&engine->writer.waiting, request);
}

/* ---- Writing ---- */

static void drop_record(struct alert_engine *engine)
{
    dropped_count(DROPPED_JOURNAL_RECORD);
    engine->disk.records_dropped = engine->disk.needs_snapshot = true;
}

/* Buffers a record, or drops it and returns false if the journal's own limit is reached. */
static bool buffer_record(struct alert_engine *engine, enum journal_type type, struct str record)
{
    struct err err = { 0 };
    if (journal_append(engine->journal, (uint8_t)type, record, /*ticket=*/NULL, &err))
        return true;

    /* A full buffer is logged only for the first record that it drops. */
    if (!engine->disk.records_dropped)
        ENGINE_LOG(engine, LOG_ERROR,
                   "Journal buffer is full, changes that are not on disk will be lost if the "
                   "process exits",
                   LOG_ERR(&err));
    drop_record(engine);
    return false;
}

void engine_journal_append(struct alert_engine *engine, enum journal_type type, struct str record)
{
    const bool is_about_alerts =
        type == JOURNAL_ALERT || type == JOURNAL_ALERTS || type == JOURNAL_SOURCES;
    if (is_about_alerts && !engine_space_admit_record(engine, record.n))
        return;

    size_t limit = engine->options.failure_buffer_bytes_max
                       ? engine->options.failure_buffer_bytes_max
                       : FAILURE_BUFFER_BYTES_MAX;
    if ((engine->disk.fault != DISK_OK || engine->disk.latency != DISK_RESPONSIVE) &&
        journal_buffered_bytes(engine->journal) + record.n > limit)
        drop_record(engine);
    else
        buffer_record(engine, type, record);
}

void engine_journal_silence(struct alert_engine *engine, struct engine_request *request,
                            struct str record)
{
    /* A slow or full disk can still store a silence, so the failure buffer does not limit it. */
    bool waits = false;
    if (engine_disk_is_unusable(engine))
        engine_journal_append(engine, JOURNAL_SILENCE, record);
    else
        waits = buffer_record(engine, JOURNAL_SILENCE, record);

    engine->writer.sync_ticket = journal_last_ticket(engine->journal);
    if (waits)
        engine_await_write(engine, request);
    else
        engine_respond_from_memory(engine, request);
}

void engine_post_job(struct alert_engine *engine, struct engine_time now, enum engine_job_kind kind)
{
    ASSERT(!engine->disk.outstanding[kind]); /* D2 */
    if (kind == ENGINE_JOB_WRITE || kind == ENGINE_JOB_SYNC)
        ASSERT(engine->attach.state == DIRECTORY_ATTACHED); /* See A1 in attach.c. */
    engine->disk.outstanding[kind] = true;
    engine->disk.posted_at[kind] = now.mono;

    struct engine_job *job = &engine->disk.jobs[kind];
    job->kind = kind;
    job->journal = engine->journal;
    job->next_state_bytes = engine->space.state_bytes;
    job->measures = !mono_before(now.mono, engine->space.measure_at);
    if (job->measures)
        engine->space.measure_at = mono_add(now.mono, MEASURE_INTERVAL_MS);
    engine_add_effect(engine, ENGINE_EFFECT_DISK_JOB)->job = job;
}

/* Returns true if a record of a silence request or a test write has yet to be written. */
static bool needs_synced_batch(const struct alert_engine *engine)
{
    return engine->writer.sync_ticket > engine->writer.written_ticket;
}

static void write_batch(struct alert_engine *engine, struct engine_time now)
{
    struct engine_job *job = &engine->disk.jobs[ENGINE_JOB_WRITE];
    if (engine->disk.outstanding[ENGINE_JOB_WRITE] ||
        !journal_next_batch(engine->journal, &job->batch))
        return;

    job->sync = needs_synced_batch(engine);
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
    bool expects_more = engine->writer.waiting.n == 0;
    if (needs_synced_batch(engine))
        expects_more = engine->writer.gather_count >= GATHER_MIN &&
                       engine->writer.waiting.n < engine->writer.gather_count;
    return expects_more && mono_before(now.mono, engine->writer.gather_until);
}

/* Returns true if data is unsynced. While alerts are not journaled, a sync job runs in any case,
 * because its measurement finds space that has become free. */
static bool needs_sync_job(const struct alert_engine *engine)
{
    return engine->writer.unsynced || engine->space.storage == ALERTS_IN_MEMORY;
}

/* Schedules the next sync, test write or ALERT_RECORD_SAVED record. An idle node without alerts
 * needs no wakeup. */
static void arm_sync(struct alert_engine *engine, struct engine_time now)
{
    mono_ms at = MONO_NEVER, soon = mono_add(now.mono, ENGINE_SYNC_INTERVAL_MS);
    if (needs_sync_job(engine) || engine->disk.fault != DISK_OK)
        at = soon;
    else if (alert_store_count(engine->alerts))
        at = mono_max(soon, mono_add(engine->writer.saved_at, SAVED_INTERVAL_MS));
    engine->writer.sync_at = mono_min(engine->writer.sync_at, at);
}

void alert_engine_flush(struct alert_engine *engine, struct engine_time now)
{
    engine_publish_disk_state(engine, now);
    arm_sync(engine, now);
    engine->writer.gathering = !engine->disk.outstanding[ENGINE_JOB_WRITE] &&
                               journal_buffered_bytes(engine->journal) &&
                               should_delay_batch(engine, now);

    /* While the disk is failing, records that no request waits for are written with the next test
     * write. */
    if (!engine->writer.gathering && (engine->disk.fault == DISK_OK || engine->writer.waiting.n))
        write_batch(engine, now);
}

struct str engine_saved_record(struct alert_engine *engine, struct engine_time now)
{
    buf_reset(&engine->scratch);
    alert_record_write_saved(&engine->scratch, now.wall);
    return buf_view(&engine->scratch);
}

/* Writes and syncs the buffered records, with padding if they have less than the given size. */
static void start_test_write(struct alert_engine *engine, struct engine_time now, size_t bytes)
{
    ASSERT(!engine->disk.outstanding[ENGINE_JOB_WRITE] && bytes > 0); /* D2, D3 */
    const size_t buffered_bytes = journal_buffered_bytes(engine->journal);
    if (buffered_bytes < bytes) {
        buf_reset(&engine->scratch);
        buf_fill(&engine->scratch, 0, bytes - buffered_bytes);
        buffer_record(engine, JOURNAL_TEST_WRITE, buf_view(&engine->scratch));
    }
    engine->writer.sync_ticket = journal_last_ticket(engine->journal);
    write_batch(engine, now);
}

void alert_engine_probe_disk(struct alert_engine *engine, struct engine_time now)
{
    bool idle = !mono_before(now.mono, mono_add(engine->writer.written_at, PROBE_INTERVAL_MS));
    if (idle && engine->disk.fault == DISK_OK && !engine->disk.outstanding[ENGINE_JOB_WRITE])
        start_test_write(engine, now, /*bytes=*/1);
}

/* ---- Timers ---- */

mono_ms engine_oldest_job_time(const struct alert_engine *engine)
{
    mono_ms since = MONO_NEVER;

    /* The other jobs are excluded because they may legitimately take long. */
    for (size_t i = 0; i < ENGINE_JOB_SNAPSHOT; i++)
        if (engine->disk.outstanding[i])
            since = mono_min(since, engine->disk.posted_at[i]);
    return since;
}

void engine_disk_step(struct alert_engine *engine, struct engine_time now)
{
    if (mono_before(now.mono, engine->writer.sync_at))
        return;
    engine->writer.sync_at = MONO_NEVER;

    if (alert_store_count(engine->alerts) &&
        !mono_before(now.mono, mono_add(engine->writer.saved_at, SAVED_INTERVAL_MS))) {
        engine->writer.saved_at = now.mono;
        if (engine->space.storage == ALERTS_STORED) /* See invariant V2 in space.c. */
            engine_journal_append(engine, JOURNAL_ALERT, engine_saved_record(engine, now));
    }

    if (engine->attach.state != DIRECTORY_ATTACHED)
        return;
    if (engine->disk.fault != DISK_OK && !engine->disk.outstanding[ENGINE_JOB_WRITE])
        start_test_write(engine, now, engine->disk.test_write_bytes);
    if (needs_sync_job(engine) && engine->disk.fault == DISK_OK &&
        !engine->disk.outstanding[ENGINE_JOB_SYNC]) {
        engine->writer.unsynced = false;
        engine_post_job(engine, now, ENGINE_JOB_SYNC);
    }
}

mono_ms engine_disk_deadline(const struct alert_engine *engine)
{
    mono_ms since = engine_oldest_job_time(engine), at = engine->writer.sync_at;
    if (engine->writer.gathering)
        at = mono_min(at, engine->writer.gather_until);

    if (engine->disk.latency == DISK_RESPONSIVE)
        return mono_min(at, mono_add(since, ENGINE_STALL_MS));
    return mono_min(at, engine->disk.stall_check_at);
}
