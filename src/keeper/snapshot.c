/* Collection of what is over, and the files that make the journal's old segments needless.
 *
 * S1  One snapshot at a time; nothing here takes longer than a slice.
 * S2  The journal's segment is rotated before the first byte of a snapshot is encoded, so that what changes meanwhile is in
 *     the segments that stay.
 * S3  A command that was proposed before the rotation is not in the stores before it is written: the first byte waits for it. */
#include "keeper/keeper_int.h"

#include "alert/record.h"

static const int64_t TRY_AGAIN_MS = 60000;
static const size_t SLICE_BYTES = 256 * 1024, SLICE_SLOTS = 2000, TOLD_BYTES = 1024 * 1024;

static void next_phase(struct keeper *k, enum snapshot_phase next)
{
    ASSERT(next == k->phase + 1); /* S2, S3: none is left out */
    k->phase = next;
    k->cursor = 0;
    k->replica_cursor = 0;
    k->alert_cursor = 0;
    k->phase_watch = stopwatch_start();
}

void keeper_maintain(struct keeper *k)
{
    if (k->phase != SNAP_IDLE)
        return;
    ASSERT(!k->job_out[KEEPER_SNAPSHOT]); /* S1 */
    k->fold_again = false;
    next_phase(k, SNAP_GC_SILENCES);
    counter_add(&silence_store_stats(k->silences)->maintenance, 1);
    counter_add(&nflog_stats(k->nflog)->maintenance, 1);
}

static void begin_encoding(struct keeper *k)
{
    struct keeper_job *job = &k->jobs[KEEPER_SNAPSHOT];
    ASSERT(!k->job_out[KEEPER_SNAPSHOT]); /* S1 */
    ASSERT(job->files[KEEPER_FILE_SILENCES].bytes.n == 0); /* S2 */
    job->drop_before = journal_rotate(k->journal);
    job->files_done = 0;
    job->ok = true;
    job->seconds = 0;
    k->settle_ticket = journal_last_ticket(k->journal);
}

static bool is_settled(const struct keeper *k)
{
    return !k->waiting.first || k->waiting.first->ticket > k->settle_ticket;
}

static bool encode_alerts(struct keeper *k, struct keeper_now now)
{
    struct buf *out = &k->jobs[KEEPER_SNAPSHOT].files[KEEPER_FILE_ALERTS].bytes;
    if (out->n == 0) {
        alert_snapshot_begin(out);
        alert_snapshot_add(out, keeper_saved_record(k, now));
    }
    for (size_t i = 0; i < SLICE_SLOTS; i++) {
        struct alert_slot *s = alert_store_next(k->alerts, &k->alert_cursor);
        if (!s)
            return false;
        buf_reset(&k->scratch);
        alert_record_write(&k->scratch, s);
        alert_snapshot_add(out, buf_view(&k->scratch));
    }
    return true;
}

static void end_alerts(struct keeper *k, struct buf *out)
{
    struct buf told = { 0 };
    alert_store_write_told(k->alerts, &told);
    for (struct str rest = buf_view(&told); rest.n; rest = str_from(rest, TOLD_BYTES)) {
        buf_reset(&k->scratch);
        alert_record_write_told(&k->scratch, str_sub(rest, 0, TOLD_BYTES));
        alert_snapshot_add(out, buf_view(&k->scratch));
    }
    buf_deinit(&told);
    alert_snapshot_end(out);
}

/* One slice; with the last one the files go to the disk. */
void keeper_snapshot_step(struct keeper *k, struct keeper_now now)
{
    struct keeper_file *files = k->jobs[KEEPER_SNAPSHOT].files;
    struct buf *alerts = &files[KEEPER_FILE_ALERTS].bytes;
    switch (k->phase) {
    case SNAP_GC_SILENCES:
        if (silence_store_gc(k->silences, now.wall, &k->cursor, SLICE_RECORDS))
            return;
        histogram_observe(&silence_store_stats(k->silences)->gc_duration, stopwatch_seconds(k->phase_watch));
        next_phase(k, SNAP_GC_NFLOG);
        return;
    case SNAP_GC_NFLOG:
        if (nflog_gc(k->nflog, now.wall, &k->cursor, SLICE_RECORDS))
            return;
        histogram_observe(&nflog_stats(k->nflog)->gc_duration, stopwatch_seconds(k->phase_watch));
        begin_encoding(k);
        next_phase(k, SNAP_SETTLE);
        return;
    case SNAP_SETTLE:
        if (is_settled(k))
            next_phase(k, SNAP_SILENCES);
        return;
    case SNAP_SILENCES:
        if (silence_store_snapshot(k->silences, &k->replica_cursor, SLICE_BYTES, &files[KEEPER_FILE_SILENCES].bytes))
            return;
        k->encode_seconds[KEEPER_FILE_SILENCES] = stopwatch_seconds(k->phase_watch);
        next_phase(k, SNAP_NFLOG);
        return;
    case SNAP_NFLOG:
        if (k->replicas[1].encode(k->replicas[1].state, &k->replica_cursor, SLICE_BYTES, &files[KEEPER_FILE_NFLOG].bytes))
            return;
        k->encode_seconds[KEEPER_FILE_NFLOG] = stopwatch_seconds(k->phase_watch);
        next_phase(k, SNAP_ALERTS);
        return;
    case SNAP_ALERTS:
        if (!encode_alerts(k, now))
            next_phase(k, SNAP_TIMERS);
        return;
    case SNAP_TIMERS:
        if (dispatch_snapshot_timers(k->dispatch, now.mono, now.wall, &k->cursor, SLICE_SLOTS, alerts))
            return;
        end_alerts(k, alerts);
        next_phase(k, SNAP_WRITING);
        keeper_post(k, now, KEEPER_SNAPSHOT);
        return;
    case SNAP_IDLE:
    case SNAP_WRITING:
        return;
    }
}

void keeper_snapshot_done(struct keeper *k, struct keeper_now now, struct keeper_job *job)
{
    struct silence_stats *sil = silence_store_stats(k->silences);
    struct nflog_stats *nfl = nflog_stats(k->nflog);
    ASSERT(k->phase == SNAP_WRITING && job->files_done == KEEPER_FILES); /* S1 */
    k->phase = SNAP_IDLE;
    if (!job->ok) {
        counter_add(&sil->maintenance_errors, 1);
        counter_add(&nfl->maintenance_errors, 1);
        k->maintenance_at = mono_min(k->maintenance_at, mono_add(now.mono, TRY_AGAIN_MS));
        if (!k->failing) /* else it is told */
            KEEPER_TELL(k, LOG_ERROR, "Running maintenance failed", LOG_ERR(&job->err));
    } else {
        gauge_set(&sil->snapshot_size, (double)job->files[KEEPER_FILE_SILENCES].bytes.n);
        gauge_set(&nfl->snapshot_size, (double)job->files[KEEPER_FILE_NFLOG].bytes.n);
        histogram_observe(&sil->snapshot_duration, k->encode_seconds[KEEPER_FILE_SILENCES] + job->seconds / KEEPER_FILES);
        histogram_observe(&nfl->snapshot_duration, k->encode_seconds[KEEPER_FILE_NFLOG] + job->seconds / KEEPER_FILES);
    }
    for (size_t i = 0; i < KEEPER_FILES; i++)
        buf_deinit(&job->files[i].bytes); /* idle memory counts; maintenance is rare */
    k->done = k->stopping;
    if (k->fold_again && !k->done)
        keeper_maintain(k);
}

mono_ms keeper_snapshot_deadline(const struct keeper *k)
{
    bool busy = k->phase != SNAP_IDLE && k->phase != SNAP_WRITING && (k->phase != SNAP_SETTLE || is_settled(k));
    return !busy ? MONO_NEVER : (mono_ms){ 0 };
}
