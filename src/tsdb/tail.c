/* The log as a stream (model/storage/tail.h).
 *
 * T1  Only what the writer says is in the file is read: records up to there are whole, so a live segment is read like a
 *     finished one.
 * T2  Before the place where the tail begins only series and metadata are given.
 * T3  When a checkpoint appears, its series are given again under its number, and then that what was not given again is
 *     gone.
 * T4  For a segment that was removed its outline is read (wal_retention_int.h). If the segment was set aside as well, the outline only
 *     tells the series, which no checkpoint may have any more.
 * T5  What is damaged or missing is left out, to the end of its segment, and told as skipped. Other errors may pass, and are the caller's.
 *
 * Memory: one record, or one outline. */
#include "base/log.h"
#include "base/mem.h"
#include "tsdb/wal/checkpoint_int.h"
#include "tsdb/wal_retention_int.h"
#include "tsdb/wal_summary_int.h"

#define IDLE_RECORDS 1024 /* that give nothing, before the reader has its turn again */

struct tsdb_tail {
    struct tail base;
    struct tsdb *db;
    struct path wal_dir, dir; /* dir: of the checkpoint or the kept segment being read */
    struct wal_reader reader;
    bool reading; /* the reader is open */
    bool in_checkpoint;
    uint64_t
        seen; /* so much of the segment was written before the reader read ahead; UINT64_MAX: all of it */
    struct outline_reader *outline; /* comes before the reader */
    bool collected;                 /* the end of a checkpoint or an outline is to be told */
    uint32_t collected_before;
    bool has_checkpoint;
    uint32_t checkpoint; /* the newest that was read */
    uint32_t segment;    /* next to read, or being read */
    uint64_t offset;     /* where to go on in it */
    struct tail_place start;
    bool skipped; /* to be told with the next record */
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
    outline_reader_free(t->outline);
    t->outline = NULL;
}

static bool open_reader(struct tsdb_tail *t, struct str dir, uint32_t first, uint32_t last,
                        uint64_t offset, struct err *err)
{
    ASSERT(!t->reading);
    t->reading = wal_reader_open(&t->reader, t->db->fs, dir, first, last, offset, err);
    return t->reading;
}

static bool is_damage(const struct err *err) /* T5 */
{
    return err->code == ERR_CORRUPT || err->code == ERR_NOT_FOUND;
}

static bool begin_checkpoint(struct tsdb_tail *t, uint32_t number, struct err *err)
{
    struct wal_segments s = { 0 };
    struct str dir = path_set(&t->dir, "%s", CHECKPOINT_PATH(wal_dir(t), number).p);
    t->checkpoint = number;
    bool ok = wal_segments_list(t->db->fs, dir, &s, err) &&
              (s.n == 0 || open_reader(t, dir, s.v[0], s.v[s.n - 1], 0, err));
    t->has_checkpoint = ok || is_damage(err); /* else it is tried again */
    t->in_checkpoint = ok ? t->reading : t->has_checkpoint;
    wal_segments_deinit(&s);
    return ok;
}

static bool begin_outline(struct tsdb_tail *t, struct err *err)
{
    ASSERT(!t->outline);
    struct tsdb *db = t->db;
    struct buf bytes = { 0 };
    struct outline o;
    bool ok = fs_read_file(db->fs, UNSENT_PATH(db, NAME_OUTLINES, t->segment), OUTLINE_BYTES_MAX,
                           &bytes, err) &&
              outline_decode(buf_view(&bytes), &o, err);
    buf_deinit(&bytes);
    if (!ok)
        return false;
    bool kept = fs_exists(db->fs, UNSENT_PATH(db, NAME_KEPT_SEGMENTS, t->segment));
    t->outline = outline_reader_new(&db->base, &o, t->segment, kept ? NULL : &t->start);
    return !kept ||
           open_reader(t, path_set(&t->dir, "%.*s/" NAME_KEPT_SEGMENTS, STR_ARG(tsdb_dir(db))),
                       t->segment, t->segment, 0, err);
}

/* Opens what comes next, if there is anything in it. */
static bool begin(struct tsdb_tail *t, struct err *err)
{
    struct log_start log;
    if (!log_start_find(t->db, &log, err))
        return false;
    uint32_t wanted = log.segment < t->start.segment ? log.segment : t->start.segment;
    if (t->segment < wanted) {
        t->segment = wanted;
        t->offset = 0;
    }
    if (t->segment < log.segment)
        return begin_outline(t, err);
    if (log.has_checkpoint && (!t->has_checkpoint || log.checkpoint > t->checkpoint))
        return begin_checkpoint(t, log.checkpoint, err);
    if (open_reader(t, wal_dir(t), t->segment, t->segment, t->offset, err))
        return true;
    if (err->code != ERR_NOT_FOUND)
        return false;
    *err = (struct err){ 0 };
    return begin_outline(t, err); /* it was cut just now */
}

static bool is_empty(const struct tail_batch *b)
{
    return b->series_count + b->samples_count + b->histograms_count + b->exemplars_count +
               b->metadata_count ==
           0;
}

static void fill(struct tsdb_tail *t, bool all, struct tail_batch *out)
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

/* Whether the record would give nothing: what is read only for its series is mostly samples. */
static bool is_idle(const struct tsdb_tail *t, struct str packed)
{
    const uint8_t type = wal_reader_type(&t->reader, packed);
    return record_has_times(type) || type == RECORD_TOMBSTONES;
}

/* One record of what is open. *got false: nothing more there now; *ended: nor will there ever be. `all` false: an idle one is left
 * as it is, without items. */
static bool next_record(struct tsdb_tail *t, bool all, bool *got, bool *ended, struct err *err)
{
    ASSERT(t->reading && !t->outline); /* T4: the outline comes first */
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
    if (*got && (all || !is_idle(t, bytes)) &&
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

/* Where reading goes on in the log; of a checkpoint: behind it. */
static struct tail_place place_now(const struct tsdb_tail *t)
{
    return (struct tail_place){ t->segment, t->offset };
}

/* T5. False: it is in the segment that is being written, where reading goes on with what comes from now on. */
static bool leave_out(struct tsdb_tail *t, const struct err *why)
{
    const struct tail_place end = tsdb_tail_end(t->db);
    if (why->code == ERR_CORRUPT)
        log_warn("A damaged part of the log is not sent", LOG_ERR(why));
    t->skipped |= !t->in_checkpoint && t->segment >= t->start.segment;
    if (t->in_checkpoint || t->segment < end.segment) {
        advance(t);
        t->collected = false; /* series that were not told again may well be there */
        return true;
    }
    stop_reading(t);
    t->offset = end.offset;
    return false;
}

enum step { STEP_FAILED, STEP_AGAIN, STEP_BATCH, STEP_END };

static enum step step_in_outline(struct tsdb_tail *t, struct tail_batch *out, struct err *err)
{
    bool got;
    if (!outline_reader_next(t->outline, out, &got, err))
        return STEP_FAILED;
    if (got)
        return STEP_BATCH;
    outline_reader_free(t->outline);
    t->outline = NULL;
    t->collected = true;
    t->collected_before = t->segment;
    if (!t->reading)
        advance(t);
    return STEP_AGAIN;
}

static enum step step_in_log(struct tsdb_tail *t, struct tail_batch *out, struct err *err)
{
    bool got, ended, all = !t->in_checkpoint && tail_place_cmp(out->at, t->start) >= 0;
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
    out->next = place_now(t);
    fill(t, all, out);
    return is_empty(out) ? STEP_AGAIN : STEP_BATCH;
}

static enum step step(struct tsdb_tail *t, struct tail_batch *out, struct err *err)
{
    *out = (struct tail_batch){ .segment = t->segment, .at = place_now(t), .next = place_now(t) };
    if (t->collected) {
        t->collected = false;
        out->series_collected = true;
        out->collected_before = t->collected_before;
        return STEP_BATCH;
    }
    if (t->outline)
        return step_in_outline(t, out, err);
    if (t->reading)
        return step_in_log(t, out, err);
    return begin(t, err) ? STEP_AGAIN : STEP_FAILED;
}

static bool tsdb_tail_next(struct tail *base, struct tail_batch *out, bool *got, struct err *err)
{
    struct tsdb_tail *t = tail_of(base);
    enum step last = STEP_AGAIN;
    for (unsigned idle = 0; last == STEP_AGAIN && idle < IDLE_RECORDS; idle++) {
        last = step(t, out, err);
        if (last == STEP_FAILED && is_damage(err)) {
            last = leave_out(t, err) ? STEP_AGAIN : STEP_END;
            out->next = place_now(t);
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
    return unsent_bytes(t->db, place_now(t));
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

struct tail_place tsdb_tail_end(struct tsdb *db)
{
    struct tail_place end = { 0 };
    if (db->head.has_wal)
        wal_written(&db->head.wal, &end.segment, &end.offset);
    return end;
}

bool tsdb_tail_open(struct tsdb *db, const struct tail_place *from, struct tail **out,
                    struct err *err)
{
    if (!db->head.has_wal)
        return err_set(err, ERR_UNAVAILABLE, "the store has no log");
    struct tsdb_tail *t = MEM_NEW(struct tsdb_tail);
    t->base.ops = &tsdb_tail_ops;
    t->db = db;
    arena_init(&t->arena, ARENA_NO_LIMIT);
    path_set(&t->wal_dir, "%.*s/" NAME_WAL, STR_ARG(tsdb_dir(db)));
    t->start = from ? *from : tsdb_tail_end(db);
    *out = &t->base;
    return true;
}
