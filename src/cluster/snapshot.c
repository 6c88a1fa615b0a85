/* Collection of what is over, and the files that make the journal's old segments needless.
 *
 * S1  One snapshot at a time; nothing here takes longer than a slice.
 * S2  The journal's segment is rotated before the first byte of a snapshot is encoded, so that what changes meanwhile is in
 *     the segments that stay.
 * S3  A command that was proposed before the rotation is not in the stores before it is written: the first byte waits for it. */
#include "cluster/engine_int.h"

#include "alert/record.h"
#include "base/wire/crc.h"

static const int64_t TRY_AGAIN_MS = 60000;
static const size_t SLICE_BYTES = 256 * 1024, SLICE_SLOTS = 2000, TOLD_BYTES = 1024 * 1024;

static void next_phase(struct keeper *k)
{
    ASSERT(k->phase < SNAP_WRITING); /* S1: that one ends with its job */
    k->phase++;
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
    next_phase(k);
    counter_add(&silence_store_stats(k->silences)->maintenance, 1);
    counter_add(&nflog_stats(k->nflog)->maintenance, 1);
}

static void begin_encoding(struct keeper *k)
{
    struct keeper_job *job = &k->jobs[KEEPER_SNAPSHOT];
    ASSERT(!k->job_out[KEEPER_SNAPSHOT]);                  /* S1 */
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

static uint32_t sum_of(const struct keeper_file *f)
{
    return crc32c(0, f->bytes.p, f->bytes.n);
}

static void end_alerts(struct keeper *k, struct keeper_file *files)
{
    struct buf told = { 0 }, *out = &files[KEEPER_FILE_ALERTS].bytes;
    alert_store_write_told(k->alerts, &told);
    for (struct str rest = buf_view(&told); rest.n; rest = str_from(rest, TOLD_BYTES)) {
        buf_reset(&k->scratch);
        alert_record_write_told(&k->scratch, str_sub(rest, 0, TOLD_BYTES));
        alert_snapshot_add(out, buf_view(&k->scratch));
    }
    buf_deinit(&told);
    buf_reset(&k->scratch);
    alert_record_write_sums(&k->scratch, (struct alert_sums){ sum_of(&files[KEEPER_FILE_SILENCES]),
                                                              sum_of(&files[KEEPER_FILE_NFLOG]) });
    alert_snapshot_add(out, buf_view(&k->scratch));
    alert_snapshot_end(out);
}

/* One slice; true while the phase goes on. */
static bool work_on_phase(struct keeper *k, struct keeper_now now, struct keeper_file *files)
{
    switch (k->phase) {
    case SNAP_GC_SILENCES:
        return silence_store_gc(k->silences, now.wall, &k->cursor, SLICE_RECORDS);
    case SNAP_GC_NFLOG:
        return nflog_gc(k->nflog, now.wall, &k->cursor, SLICE_RECORDS);
    case SNAP_SETTLE:
        return !is_settled(k);
    case SNAP_SILENCES:
        return silence_store_snapshot(k->silences, &k->replica_cursor, SLICE_BYTES,
                                      &files[KEEPER_FILE_SILENCES].bytes);
    case SNAP_NFLOG:
        return k->replicas[1].encode(k->replicas[1].state, &k->replica_cursor, SLICE_BYTES,
                                     &files[KEEPER_FILE_NFLOG].bytes);
    case SNAP_ALERTS:
        return encode_alerts(k, now);
    case SNAP_TIMERS:
        return dispatch_snapshot_timers(k->dispatch, now.mono, now.wall, &k->cursor, SLICE_SLOTS,
                                        &files[KEEPER_FILE_ALERTS].bytes);
    case SNAP_IDLE:
    case SNAP_WRITING:
        break;
    }
    return true;
}

/* With the last slice the files go to the disk. */
void keeper_snapshot_step(struct keeper *k, struct keeper_now now)
{
    struct keeper_file *files = k->jobs[KEEPER_SNAPSHOT].files;
    if (work_on_phase(k, now, files))
        return;
    k->phase_seconds[k->phase] = stopwatch_seconds(k->phase_watch);
    if (k->phase == SNAP_GC_SILENCES) {
        histogram_observe(&silence_store_stats(k->silences)->gc_duration,
                          k->phase_seconds[k->phase]);
    } else if (k->phase == SNAP_GC_NFLOG) {
        histogram_observe(&nflog_stats(k->nflog)->gc_duration, k->phase_seconds[k->phase]);
        begin_encoding(k);
    } else if (k->phase == SNAP_TIMERS) {
        end_alerts(k, files);
        keeper_post(k, now, KEEPER_SNAPSHOT);
    }
    next_phase(k);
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
        histogram_observe(&sil->snapshot_duration,
                          k->phase_seconds[SNAP_SILENCES] + job->seconds / KEEPER_FILES);
        histogram_observe(&nfl->snapshot_duration,
                          k->phase_seconds[SNAP_NFLOG] + job->seconds / KEEPER_FILES);
    }
    for (size_t i = 0; i < KEEPER_FILES; i++)
        buf_deinit(&job->files[i].bytes); /* idle memory counts; maintenance is rare */
    k->done = k->stopping;
    if (k->fold_again && !k->done)
        keeper_maintain(k);
}

mono_ms keeper_snapshot_deadline(const struct keeper *k)
{
    bool busy = k->phase != SNAP_IDLE && k->phase != SNAP_WRITING &&
                (k->phase != SNAP_SETTLE || is_settled(k));
    return !busy ? MONO_NEVER : (mono_ms){ 0 };
}
