/* Reads the WAL as a stream of batches, for remote write (model/storage/tail.h).
 *
 * - T1: The tail reads only up to the offset that the writer reports as written. Records before it
 *   are complete, so the current segment can be read like a finished one.
 * - T2: Before its start position, the tail returns only series and metadata.
 * - T3: When a new checkpoint appears, the tail returns its series again under the checkpoint's
 *   number. It then reports that the series which were not repeated have been removed.
 * - T4: In place of a removed segment, the tail reads its summary (wal_retention_int.h). If the
 *   segment itself was kept too, the summary supplies only the series, which may no longer be in
 *   any checkpoint.
 * - T5: After corrupt or missing data, the rest of the segment is skipped and the next batch is
 *   flagged. Other errors may be transient and are returned to the caller.
 *
 * A tail holds one record or one summary in memory. */
#include "base/log.h"
#include "base/mem.h"
#include "tsdb/wal/checkpoint_int.h"
#include "tsdb/wal_retention_int.h"
#include "tsdb/wal_summary_int.h"

/* After this many records without a result, an empty batch is returned so that the caller regains
 * control. */
#define EMPTY_RECORDS_MAX 1024

struct tsdb_tail {
    struct tail base;
    struct tsdb *db;

    /* dir is the directory of the checkpoint or kept segment that is being read. */
    struct path wal_dir, dir;
    struct wal_reader reader;
    bool reading; /* Whether `reader` is open. */
    bool in_checkpoint;

    /* How much of the segment had been written when the reader last read ahead; UINT64_MAX if the
     * segment was finished. */
    uint64_t seen;
    struct wal_summary_reader *summary; /* If set, it is read before `reader`. */
    bool collected; /* The end of a checkpoint or summary has yet to be reported (T3). */
    uint32_t collected_before;
    bool has_checkpoint;
    uint32_t checkpoint; /* The newest checkpoint that was read. */
    uint32_t segment;    /* The segment that is being read or comes next. */
    uint64_t offset;     /* The offset at which reading continues. */
    struct tail_position start;
    bool skipped; /* Data was skipped; the next batch reports it. */
    struct record record;
    struct arena arena;
};

static struct tsdb_tail *tail_of(struct tail *t)
{
    return container_of(t, struct tsdb_tail, base);
}

static struct str wal_dir(const struct tsdb_tail *t)
{
    return buf_view(&t->wal_dir.text);
}

static void stop_reading(struct tsdb_tail *t)
{
    if (t->reading)
        wal_reader_close(&t->reader);
    t->reading = false;
    t->seen = 0;
    wal_summary_reader_free(t->summary);
    t->summary = NULL;
}

static bool open_reader(struct tsdb_tail *t, struct str dir, uint32_t first, uint32_t last,
                        uint64_t offset, struct err *err)
{
    ASSERT(!t->reading);
    t->reading = wal_reader_open(&t->reader, t->db->fs, dir, first, last, offset, err);
    return t->reading;
}

static bool is_data_loss(const struct err *err) /* T5 */
{
    return err->code == ERR_CORRUPT || err->code == ERR_NOT_FOUND;
}

static bool open_checkpoint(struct tsdb_tail *t, uint32_t number, struct err *err)
{
    struct wal_segments s = { 0 };
    struct str dir = path_set(&t->dir, "%s", CHECKPOINT_PATH(wal_dir(t), number).p);
    t->checkpoint = number;
    bool ok = wal_segments_list(t->db->fs, dir, &s, err) &&
              (s.n == 0 || open_reader(t, dir, s.v[0], s.v[s.n - 1], 0, err));

    /* After a transient error, the checkpoint is tried again. */
    t->has_checkpoint = ok || is_data_loss(err);
    t->in_checkpoint = ok ? t->reading : t->has_checkpoint;
    wal_segments_deinit(&s);
    return ok;
}

static bool open_summary(struct tsdb_tail *t, struct err *err)
{
    ASSERT(!t->summary);
    struct tsdb *db = t->db;
    struct buf bytes = { 0 };
    struct wal_summary o;

    bool ok = fs_read_file(db->fs, TSDB_SEGMENT_PATH(db, NAME_WAL_SUMMARIES, t->segment),
                           WAL_SUMMARY_BYTES_MAX, &bytes, err) &&
              wal_summary_decode(buf_view(&bytes), &o, err);
    buf_deinit(&bytes);
    if (!ok)
        return false;

    bool kept = fs_exists(db->fs, TSDB_SEGMENT_PATH(db, NAME_KEPT_SEGMENTS, t->segment));
    t->summary = wal_summary_reader_new(&db->base, &o, t->segment, kept ? NULL : &t->start);
    return !kept ||
           open_reader(t, path_set(&t->dir, "%.*s/" NAME_KEPT_SEGMENTS, STR_ARG(tsdb_dir(db))),
                       t->segment, t->segment, 0, err);
}

/* Opens the next source of records: a summary, a checkpoint or a segment. */
static bool open_next_source(struct tsdb_tail *t, struct err *err)
{
    struct wal_start log;
    if (!wal_start_find(t->db, &log, err))
        return false;

    uint32_t wanted = log.segment < t->start.segment ? log.segment : t->start.segment;
    if (t->segment < wanted) {
        t->segment = wanted;
        t->offset = 0;
    }

    if (t->segment < log.segment)
        return open_summary(t, err);
    if (log.has_checkpoint && (!t->has_checkpoint || log.checkpoint > t->checkpoint))
        return open_checkpoint(t, log.checkpoint, err);

    if (open_reader(t, wal_dir(t), t->segment, t->segment, t->offset, err))
        return true;
    if (err->code != ERR_NOT_FOUND)
        return false;
    *err = (struct err){ 0 };
    return open_summary(t, err); /* The segment was removed a moment ago. */
}

static bool is_empty(const struct tail_batch *b)
{
    return b->series_count + b->samples_count + b->histograms_count + b->exemplars_count +
               b->metadata_count ==
           0;
}

/* Converts the decoded record to a batch. Unless `all` is set, only series and metadata are
 * converted. */
static void fill_batch(struct tsdb_tail *t, bool all, struct tail_batch *out)
{
    ASSERT(is_empty(out));
    const struct record *r = &t->record;
    arena_reset(&t->arena);

    if (r->type == RECORD_SERIES) {
        struct tail_series *v = arena_alloc_array(&t->arena, r->n, sizeof *v);
        for (size_t i = 0; i < r->n; i++)
            v[i] = (struct tail_series){ r->series[i].ref, r->series[i].labels };
        out->series = v;
        out->series_count = r->n;
    } else if (r->type == RECORD_METADATA) {
        struct tail_metadata *v = arena_alloc_array(&t->arena, r->n, sizeof *v);
        for (size_t i = 0; i < r->n; i++)
            v[i] = (struct tail_metadata){ r->metadata[i].ref, r->metadata[i].m };
        out->metadata = v;
        out->metadata_count = r->n;
    } else if (!all) {
        return;
    } else if (r->type == RECORD_SAMPLES) {
        struct tail_sample *v = arena_alloc_array(&t->arena, r->n, sizeof *v);
        for (size_t i = 0; i < r->n; i++)
            v[i] = (struct tail_sample){ r->samples[i].ref, r->samples[i].t,
                                         f64_from_bits(r->samples[i].v) };
        out->samples = v;
        out->samples_count = r->n;
    } else if (r->type == RECORD_HISTOGRAMS || r->type == RECORD_FLOAT_HISTOGRAMS) {
        struct tail_histogram *v = arena_alloc_array(&t->arena, r->n, sizeof *v);
        for (size_t i = 0; i < r->n; i++)
            v[i] = (struct tail_histogram){ r->histograms[i].ref, r->histograms[i].t,
                                            r->histograms[i].h, r->histograms[i].fh };
        out->histograms = v;
        out->histograms_count = r->n;
    } else if (r->type == RECORD_EXEMPLARS) {
        struct tail_exemplar *v = arena_alloc_array(&t->arena, r->n, sizeof *v);
        for (size_t i = 0; i < r->n; i++)
            v[i] = (struct tail_exemplar){ r->exemplars[i].ref, r->exemplars[i].e };
        out->exemplars = v;
        out->exemplars_count = r->n;
    }
}

/* Returns whether the record can be skipped undecoded when only series and metadata are wanted.
 * That is true of most records. */
static bool is_skippable(const struct tsdb_tail *t, struct str packed)
{
    const uint8_t type = wal_reader_type(&t->reader, packed);
    return record_has_times(type) || type == RECORD_TOMBSTONES;
}

/* Reads the next record into t->record. *got is false if none is available now, and *ended is set
 * if none will follow. Unless `all` is set, skippable records are returned without items. */
static bool next_record(struct tsdb_tail *t, bool all, bool *got, bool *ended, struct err *err)
{
    ASSERT(t->reading && !t->summary); /* The summary is read first (T4). */
    struct str bytes;
    uint32_t live_segment;
    uint64_t written;
    *got = *ended = false;

    wal_written(&t->db->head.wal, &live_segment, &written);
    bool live = !t->in_checkpoint && t->segment == live_segment;
    if (live && t->reader.offset >= written)
        return true;

    if (t->reader.offset >= t->seen) {
        wal_reader_refresh(&t->reader);
        t->seen = live ? written : UINT64_MAX;
    }

    if (!wal_reader_next_packed(&t->reader, &bytes, got, err))
        return false;
    t->record.n = 0;
    if (*got && (all || !is_skippable(t, bytes)) &&
        (!wal_reader_unpack(&t->reader, &bytes, err) || !record_decode(&t->record, bytes, err)))
        return false;
    *ended = !live && !*got;
    return true;
}

static void advance(struct tsdb_tail *t)
{
    stop_reading(t);
    if (t->in_checkpoint) {
        t->in_checkpoint = false;
        t->collected = true;
        t->collected_before = t->checkpoint;
    } else {
        t->segment++;
        t->offset = 0;
    }
}

/* Returns the WAL position at which reading continues. Inside a checkpoint, that is the position
 * after it. */
static struct tail_position current_position(const struct tsdb_tail *t)
{
    return (struct tail_position){ t->segment, t->offset };
}

/* Skips the rest of a corrupt or missing segment (T5). Returns false if it is the current segment,
 * in which case reading continues with the records that are written from now on. */
static bool skip_segment(struct tsdb_tail *t, const struct err *cause)
{
    const struct tail_position end = tsdb_tail_end(t->db);
    if (cause->code == ERR_CORRUPT)
        log_warn("Remote write is skipping a corrupt part of the WAL", LOG_ERR(cause));
    t->skipped |= !t->in_checkpoint && t->segment >= t->start.segment;

    if (t->in_checkpoint || t->segment < end.segment) {
        advance(t);
        t->collected = false; /* Series that were not repeated may still exist. */
        return true;
    }

    stop_reading(t);
    t->offset = end.offset;
    return false;
}

enum step { STEP_FAILED, STEP_AGAIN, STEP_BATCH, STEP_END };

static enum step step_in_summary(struct tsdb_tail *t, struct tail_batch *out, struct err *err)
{
    bool got;
    if (!wal_summary_reader_next(t->summary, out, &got, err))
        return STEP_FAILED;
    if (got)
        return STEP_BATCH;

    wal_summary_reader_free(t->summary);
    t->summary = NULL;
    t->collected = true;
    t->collected_before = t->segment;
    if (!t->reading)
        advance(t);
    return STEP_AGAIN;
}

static enum step step_in_wal(struct tsdb_tail *t, struct tail_batch *out, struct err *err)
{
    bool got, ended, all = !t->in_checkpoint && tail_position_cmp(out->at, t->start) >= 0;
    if (!next_record(t, all, &got, &ended, err))
        return STEP_FAILED;
    ASSERT(!got || !ended);

    if (ended)
        advance(t);
    if (!got)
        return ended ? STEP_AGAIN : STEP_END;

    if (t->in_checkpoint)
        out->segment = t->checkpoint;
    else
        t->offset = t->reader.record_end;
    out->next = current_position(t);
    fill_batch(t, all, out);
    return is_empty(out) ? STEP_AGAIN : STEP_BATCH;
}

static enum step step(struct tsdb_tail *t, struct tail_batch *out, struct err *err)
{
    *out = (struct tail_batch){ .segment = t->segment,
                                .at = current_position(t),
                                .next = current_position(t) };

    if (t->collected) {
        t->collected = false;
        out->series_collected = true;
        out->collected_before = t->collected_before;
        return STEP_BATCH;
    }

    if (t->summary)
        return step_in_summary(t, out, err);
    if (t->reading)
        return step_in_wal(t, out, err);
    return open_next_source(t, err) ? STEP_AGAIN : STEP_FAILED;
}

static bool tsdb_tail_next(struct tail *base, struct tail_batch *out, bool *got, struct err *err)
{
    struct tsdb_tail *t = tail_of(base);
    enum step last = STEP_AGAIN;
    for (unsigned idle = 0; last == STEP_AGAIN && idle < EMPTY_RECORDS_MAX; idle++) {
        last = step(t, out, err);
        if (last == STEP_FAILED && is_data_loss(err)) {
            last = skip_segment(t, err) ? STEP_AGAIN : STEP_END;
            out->next = current_position(t);
            *err = (struct err){ 0 };
        }
    }

    *got = last == STEP_AGAIN || last == STEP_BATCH;
    out->skipped = *got && t->skipped;
    t->skipped = t->skipped && !*got;
    return last != STEP_FAILED;
}

static uint64_t tsdb_tail_behind(struct tail *base)
{
    struct tsdb_tail *t = tail_of(base);
    return wal_retention_unsent_bytes(t->db, current_position(t));
}

static void tsdb_tail_close(struct tail *base)
{
    struct tsdb_tail *t = tail_of(base);
    stop_reading(t);
    record_deinit(&t->record);
    arena_deinit(&t->arena);
    path_deinit(&t->wal_dir);
    path_deinit(&t->dir);
    mem_free(t);
}

static const struct tail_ops tsdb_tail_ops = {
    .next = tsdb_tail_next,
    .behind_bytes = tsdb_tail_behind,
    .close = tsdb_tail_close,
};

struct tail_position tsdb_tail_end(struct tsdb *db)
{
    struct tail_position end = { 0 };
    if (db->head.has_wal)
        wal_written(&db->head.wal, &end.segment, &end.offset);
    return end;
}

bool tsdb_tail_open(struct tsdb *db, const struct tail_position *from, struct tail **out,
                    struct err *err)
{
    if (!db->head.has_wal)
        return err_set(err, ERR_UNAVAILABLE, "the TSDB has no WAL");

    struct tsdb_tail *t = MEM_NEW(struct tsdb_tail);
    t->base.ops = &tsdb_tail_ops;
    t->db = db;
    arena_init(&t->arena, ARENA_NO_LIMIT);
    path_set(&t->wal_dir, "%.*s/" NAME_WAL, STR_ARG(tsdb_dir(db)));
    t->start = from ? *from : tsdb_tail_end(db);
    *out = &t->base;
    return true;
}
