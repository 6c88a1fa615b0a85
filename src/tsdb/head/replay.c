/* Rebuilds the head at startup from chunks_head, the checkpoint, the WAL and the WBL, in this order
 * (docs/formats/tsdb.md). Prometheus does the same in tsdb/head.go and tsdb/head_wal.go.
 *
 * - R1: Full chunks are attached to a series when its series record is read. WAL samples that those
 *   chunks cover are skipped, so no sample is loaded twice.
 * - R2: Samples with unknown refs are counted and skipped. Samples that are out of order are
 *   dropped silently, because the WAL holds what a commit received and not only what it accepted. A
 *   ref that appears anywhere, known or not, is never assigned to a new series, because the next
 *   startup would attribute the old data to that series.
 * - R3: A corrupt WAL is truncated after its last valid record, and the data loaded so far is kept.
 *   Corruption in the WBL affects only the WBL. A corrupt checkpoint or a missing segment makes
 *   startup fail.
 * - R4: A corrupt file in chunks_head is removed together with all later ones. Their samples are
 *   restored from the WAL as far as it reaches back.
 * - R5: Replay stops when the series, or the chunks whose series have not been read, exceed the
 *   memory budget. head_load.c then repeats it with a filter. Checkpoints keep the records of the
 *   series that a filter skips, as they do for removed series.
 *
 * In addition to the head, replay needs a map from refs to series, the chunks whose series have not
 * been read yet, and up to an eighth of the head's size for staged samples. */
#include "tsdb/head/head_int.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/stopwatch.h"
#include "tsdb/block/chunkenc/chunk.h"
#include "tsdb/head/stage_io.h"
#include "tsdb/wal/checkpoint_int.h"

#include <stdlib.h>

/* Refs from this value on are treated as invalid. */
#define REF_MAX (UINT64_C(1) << 40)

/* The chunks of one ref, kept until its series record is read. */
struct found_chunks {
    struct mapped_chunk *v;
    size_t n, capacity;
};

/* The memory of a struct found_chunks, its map entry and the unused capacity of its array. */
#define FOUND_SERIES_BYTES 192

/* Refs are looked up in an array as long as it needs at most this many elements per series. */
#define DENSE_PER_SERIES 16

struct replay {
    struct head *h;
    struct stage *stage; /* Exists only while the WAL is read. */
    int64_t min_valid;
    const struct replay_filter *filter; /* NULL loads all series. */
    struct replay_survey *survey;       /* If set, it is filled in and nothing is loaded. */
    struct map64 found;                 /* ref -> struct found_chunks */
    uint64_t found_bytes;               /* The estimated memory of `found` at its largest. */
    bool out_of_sequence;
    uint64_t last_chunk_ref; /* The reference of the newest chunk in chunks_head. */
    uint32_t *by_ref;        /* Maps a ref below dense_n to slot + 1. */
    uint64_t dense_n, series_n;
    struct map64 sparse; /* Maps the other refs to slot + 1. */
    struct record record;
    struct wal_times times; /* The time index of the WAL. */
    uint64_t unknown_samples, unknown_histograms, unknown_exemplars, unknown_tombstones,
        unknown_metadata, unknown_markers;
    bool wbl;

    /* Scratch space for the chunk that a marker refers to, and for its samples. */
    struct buf marked_chunk;
    struct raw_samples marked_samples;
    bool lost_chunks;    /* A marker referred to a chunk that does not exist. */
    bool removed_chunks; /* Corrupt chunk files were removed. */
    uint64_t *old_refs;  /* Refs that were skipped, or superseded by a later ref. */
    size_t old_refs_n, old_refs_capacity;
    uint64_t highest_ref; /* The highest ref that was read; new series get higher ones (R2). */
    struct wal_bounds seen, seen_ooo;
};

/* ---- references ---- */

static void track_ref(struct replay *r, uint64_t ref)
{
    if (ref > r->highest_ref && ref < REF_MAX)
        r->highest_ref = ref;
}

static void ref_put(struct replay *r, uint64_t ref, uint32_t slot)
{
    r->series_n++;
    if (ref >= r->dense_n && ref < 4096 + DENSE_PER_SERIES * r->series_n) {
        uint64_t n = ref + ref / 4 + 4096;
        r->by_ref = mem_realloc_array(r->by_ref, (size_t)n, sizeof *r->by_ref);
        memset(r->by_ref + r->dense_n, 0, (size_t)(n - r->dense_n) * sizeof *r->by_ref);
        r->dense_n = n;
    }

    if (ref < r->dense_n)
        r->by_ref[ref] = slot + 1;
    else
        map64_put(&r->sparse, ref, (void *)(uintptr_t)(slot + 1));
}

/* Returns slot + 1 for a ref, or 0 if it is unknown. */
static uint32_t ref_slot(const struct replay *r, uint64_t ref)
{
    if (LIKELY(ref < r->dense_n && r->by_ref[ref]))
        return r->by_ref[ref];
    return r->sparse.count ? (uint32_t)(uintptr_t)map64_get(&r->sparse, ref) : 0;
}

static void keep_old_ref(struct replay *r, uint64_t ref)
{
    MEM_RESERVE(r->old_refs, r->old_refs_capacity, r->old_refs_n + 1);
    r->old_refs[r->old_refs_n++] = ref;
}

/* ---- the memory budget (R5) ---- */

static bool exceeds_budget(struct head *h, uint64_t bytes)
{
    /* A running head can be slightly over its budget, because existing series can become larger. */
    const uint64_t budget = h->o.series_max_bytes;
    if (budget && bytes > budget + budget / 16)
        h->replay_overflowed = true;
    return h->replay_overflowed;
}

bool head_replay_overflows(struct head *h)
{
    /* A read-only head keeps the chunks that it cuts in memory. */
    return exceeds_budget(h, head_series_bytes(h) +
                                 (h->o.read_only ? mapper_pending_bytes(&h->mapper) : 0));
}

static bool check_budget(struct head *h, struct err *err)
{
    return !head_replay_overflows(h) ||
           err_set(err, ERR_LIMIT, "the series in the WAL exceed the memory budget");
}

static uintptr_t bit_of(uint64_t ref)
{
    return (uintptr_t)1 << (ref % REFS_PER_GROUP);
}

static bool is_selected(const struct replay *r, uint64_t ref)
{
    const struct replay_filter *f = r->filter;
    const uint64_t group = ref / REFS_PER_GROUP;
    return !f || (group >= f->first_group && group < f->end_group &&
                  (uintptr_t)map64_get(&f->survey->live, group) & bit_of(ref));
}

static void survey_mark(struct replay_survey *survey, uint64_t ref)
{
    const uintptr_t bits = (uintptr_t)map64_get(&survey->live, ref / REFS_PER_GROUP);
    if (!(bits & bit_of(ref)))
        map64_put(&survey->live, ref / REFS_PER_GROUP, (void *)(bits | bit_of(ref)));
}

static void survey_unmark(struct replay_survey *survey, uint64_t ref)
{
    const uintptr_t bits = (uintptr_t)map64_get(&survey->live, ref / REFS_PER_GROUP) & ~bit_of(ref);
    if (bits)
        map64_put(&survey->live, ref / REFS_PER_GROUP, (void *)bits);
    else
        map64_remove(&survey->live, ref / REFS_PER_GROUP);
}

/* A tombstone for all time means that the series was removed from the head. Later samples with its
 * labels start a new history. */
static bool removes_series(const struct record_tombstone *tombstone)
{
    return tombstone->interval.mint == INT64_MIN && tombstone->interval.maxt == INT64_MAX;
}

static void survey_sample(struct replay *r, uint64_t ref, int64_t t)
{
    if (!r->wbl && t < r->min_valid)
        return;
    survey_mark(r->survey, ref);
    if (!r->wbl)
        wal_bounds_add(&r->survey->times, t);
}

static void survey_record(struct replay *r)
{
    const struct record *rec = &r->record;
    if (rec->type == RECORD_SAMPLES) {
        for (size_t i = 0; i < rec->n; i++)
            survey_sample(r, rec->samples[i].ref, rec->samples[i].t);
    } else if (rec->type == RECORD_HISTOGRAMS || rec->type == RECORD_FLOAT_HISTOGRAMS) {
        for (size_t i = 0; i < rec->n; i++)
            survey_sample(r, rec->histograms[i].ref, rec->histograms[i].t);
    } else if (rec->type == RECORD_TOMBSTONES) {
        for (size_t i = 0; i < rec->n; i++)
            if (removes_series(&rec->tombstones[i]))
                survey_unmark(r->survey, rec->tombstones[i].ref);
    }
}

/* ---- chunks_head ---- */

static void found_free(struct replay *r)
{
    struct found_chunks *f;
    for (size_t i = 0; (f = map64_next(&r->found, &i)) != NULL;) {
        mem_free(f->v);
        mem_free(f);
    }
    map64_deinit(&r->found);
    r->found_bytes = 0;
    r->last_chunk_ref = 0;
}

/* Remembers a chunk from chunks_head, unless it is invalid or already in a block, and checks that
 * the in-order chunks of its series ascend. */
static void remember_chunk(void *arg, const struct mapped_chunk *c)
{
    struct replay *r = arg;
    track_ref(r, c->series_ref);
    r->last_chunk_ref = c->ref;
    if (!chunk_encoding_known(c->encoding) || c->maxt < c->mint)
        return;
    if (!c->out_of_order &&
        (c->maxt < r->min_valid || (uint64_t)c->maxt - (uint64_t)c->mint > UINT32_MAX))
        return;

    if (r->survey)
        survey_mark(r->survey, c->series_ref);
    if (r->survey || !is_selected(r, c->series_ref) || exceeds_budget(r->h, r->found_bytes))
        return;

    struct found_chunks *f = map64_get(&r->found, c->series_ref);
    r->found_bytes += sizeof *c + (f ? 0 : FOUND_SERIES_BYTES);
    if (!f) {
        f = MEM_NEW(struct found_chunks);
        map64_put(&r->found, c->series_ref, f);
    }

    for (size_t i = f->n; !c->out_of_order && i-- > 0;) {
        if (f->v[i].out_of_order)
            continue;
        if (f->v[i].maxt >= c->mint)
            r->out_of_sequence = true;
        break;
    }

    MEM_RESERVE(f->v, f->capacity, f->n + 1);
    f->v[f->n++] = *c;
}

/* Removes the chunk files from number `from` onward, and all chunk snapshots. The samples of those
 * files are in the WAL before the position of a snapshot. No snapshot may be used again, not even
 * by the next startup, which would no longer see the corruption. */
static bool remove_chunk_files(struct replay *r, uint32_t from, struct err *err)
{
    struct head *h = r->h;

    /* No series refers to the files yet (R4). */
    ASSERT(r->found.count == 0 && h->series_count == 0);
    log_info("Deleting head chunk files after corruption, their samples are replayed from the WAL",
             LOG_INT("from", from));
    counter_add(&h->stats.mmap_corruptions, 1);
    r->removed_chunks = true;

    if (!h->o.read_only) {
        head_snapshots_remove(h);
        if (!h->fs->sync_dir(h->fs, buf_view(&h->dir.text), err))
            return false;
    }
    return mapper_remove_from(&h->mapper, from, err);
}

static bool load_chunks(struct replay *r, struct err *err)
{
    struct err cause = { 0 };
    uint32_t bad = 0;
    if (!mapper_walk(&r->h->mapper, remember_chunk, r, &bad, &cause)) {
        log_error("Failed to load head chunk files", LOG_ERR(&cause));
        found_free(r);
        r->out_of_sequence = false;
        if (!remove_chunk_files(r, bad, err))
            return false;

        struct err again = { 0 };
        if (!mapper_walk(&r->h->mapper, remember_chunk, r, &bad, &again)) {
            found_free(r);
            return remove_chunk_files(r, 0, err);
        }
    }

    if (r->out_of_sequence) {
        log_error("Failed to load head chunk files",
                  LOG_CSTR("err", "out of sequence m-mapped chunk"));
        found_free(r);
        return remove_chunk_files(r, 0, err);
    }
    return true;
}

/* ---- series ---- */

/* Attaches the chunks that were found under `ref` to the series, and frees f. */
static void attach_chunks(struct replay *r, struct head_series *s, uint64_t ref,
                          struct found_chunks *f)
{
    ASSERT(f->n > 0);

    for (size_t i = 0; i < f->n; i++) {
        const struct mapped_chunk *c = &f->v[i];
        if (!c->out_of_order && s->full_count >= FULL_CHUNKS_MAX)
            continue;
        series_add_mapped(r->h, s, c);
        wal_bounds_join(c->out_of_order ? &r->seen_ooo : &r->seen,
                        (struct wal_bounds){ c->mint, c->maxt });
    }

    map64_remove(&r->found, ref);
    mem_free(f->v);
    mem_free(f);
}

void replay_loaded(struct replay *r, uint64_t ref, struct head_series *s, uint32_t slot)
{
    ASSERT(!r->stage); /* This runs before the WAL is read, so no samples are staged. */
    struct found_chunks *f = map64_get(&r->found, ref);
    ref_put(r, ref, slot);
    s->unlogged_by = 0;
    if (s->open != OPEN_NONE)
        wal_bounds_join(&r->seen, (struct wal_bounds){ s->chunk_mint, s->floats.t });

    if (!f)
        return;

    /* A chunk in chunks_head that reaches the snapshot's open chunk contains all of its samples,
     * and replaces it. */
    int64_t reach = INT64_MIN;
    for (size_t i = 0; i < f->n; i++) {
        if (!f->v[i].out_of_order && f->v[i].maxt > reach)
            reach = f->v[i].maxt;
    }
    if (s->open != OPEN_NONE && reach >= s->chunk_mint)
        series_drop_chunks(r->h, s);
    attach_chunks(r, s, ref, f);
}

/* Switches a series to a later ref, which it got when it was removed and created again. Later
 * chunks and records use the new ref, so the order of refs remains the order of time. The data
 * under the old ref is kept if the chunks of the new ref follow it. Otherwise it is already in a
 * block and is dropped. */
static void switch_ref(struct replay *r, struct head_series *s, uint64_t ref,
                       const struct found_chunks *f)
{
    int64_t first = INT64_MAX;
    for (size_t i = 0; f && i < f->n; i++) {
        if (!f->v[i].out_of_order && f->v[i].mint < first)
            first = f->v[i].mint;
    }

    if (first != INT64_MAX && series_reaches(s, first))
        series_drop_chunks(r->h, s);
    else if (first != INT64_MAX)
        series_cut(r->h, s);

    keep_old_ref(r, s->ref);
    s->ref = ref;
}

static void replay_series(struct replay *r)
{
    for (size_t i = 0; i < r->record.n && !head_replay_overflows(r->h); i++) {
        const struct record_series *rec = &r->record.series[i];
        if (!is_selected(r, rec->ref)) {
            track_ref(r, rec->ref);
            if (!r->h->o.read_only)
                keep_old_ref(r, rec->ref);
            continue;
        }

        bool created;
        uint32_t slot;
        struct head_series *s = head_series_get(r->h, rec->labels, rec->ref, true, &created, &slot);
        if (!s)
            continue; /* The series limit was reached. Its samples are counted as unknown. */

        if (rec->ref >= r->h->next_ref)
            r->h->next_ref = rec->ref + 1;
        bool again = ref_slot(r, rec->ref) == slot + 1;
        s->unlogged_by = 0;
        struct found_chunks *f = map64_get(&r->found, rec->ref);
        if (!again)
            ref_put(r, rec->ref, slot);

        if (!created)
            stage_flush_series(r->stage, slot);

        /* After a rewrite from memory, the checkpoint has the newest ref and the segments repeat
         * the older ones and then the newest. The last record therefore decides. */
        if (!created && s->ref != rec->ref)
            switch_ref(r, s, rec->ref, f);
        if (f)
            attach_chunks(r, s, rec->ref, f);
    }
}

/* ---- samples ---- */

static struct head_series *series_of(struct replay *r, uint64_t ref, uint32_t *slot)
{
    uint32_t at = ref_slot(r, ref);
    if (UNLIKELY(at == 0)) {
        track_ref(r, ref);
        return NULL;
    }
    *slot = at - 1;
    return head_at(r->h, *slot);
}

struct head_series *replay_series_of(struct replay *r, uint64_t ref)
{
    uint32_t slot;
    return series_of(r, ref, &slot);
}

static void replay_samples(struct replay *r)
{
    const struct record_sample *v = r->record.samples;
    for (size_t i = 0; i < r->record.n; i++) {
        uint32_t slot;
        if (UNLIKELY(!series_of(r, v[i].ref, &slot)))
            r->unknown_samples++;
        else if (v[i].t >= r->min_valid)
            stage_put(r->stage, slot, v[i].t, v[i].v);
    }
}

static void replay_histograms(struct replay *r)
{
    for (size_t i = 0; i < r->record.n; i++) {
        const struct record_histogram *v = &r->record.histograms[i];
        uint32_t slot;
        struct head_series *s = series_of(r, v->ref, &slot);
        if (!s) {
            r->unknown_histograms++;
            continue;
        }
        stage_flush_series(r->stage, slot);
        if (v->t >= r->min_valid && series_append_histogram(r->h, s, slot, v->t, v->h, v->fh, 0))
            wal_bounds_add(&r->seen, v->t);
    }
}

/* ---- other records ---- */

static void replay_tombstones(struct replay *r)
{
    for (size_t i = 0; i < r->record.n; i++) {
        const struct record_tombstone *v = &r->record.tombstones[i];
        r->h->wal_has_removals |= removes_series(v);
        uint32_t slot;
        struct head_series *s = series_of(r, v->ref, &slot);
        if (!s) {
            r->unknown_tombstones++;
            continue;
        }
        stage_flush_series(r->stage, slot);
        if (removes_series(v)) {
            series_drop_chunks(r->h, s);
            if (s->extra)
                intervals_cut(&s->extra->deleted, INT64_MAX);
        } else if (v->interval.maxt >= r->min_valid) {
            intervals_add(&series_extra(s)->deleted, v->interval);
        }
    }
}

static void replay_exemplars(struct replay *r)
{
    for (size_t i = 0; i < r->record.n; i++) {
        struct record_exemplar *v = &r->record.exemplars[i];
        uint32_t slot;
        struct head_series *s = series_of(r, v->ref, &slot);
        if (!s) {
            r->unknown_exemplars++;
            continue;
        }
        if (v->e.t >= r->min_valid)
            (void)exemplar_ring_add(r->h->exemplars, series_labels(r->h, s, &r->record.arena),
                                    &v->e, time_load(&r->h->ooo_window));
    }
}

static void replay_metadata(struct replay *r)
{
    for (size_t i = 0; i < r->record.n; i++) {
        const struct record_metadata *v = &r->record.metadata[i];
        uint32_t slot;
        struct head_series *s = series_of(r, v->ref, &slot);
        if (!s) {
            r->unknown_metadata++;
            continue;
        }
        stage_flush_series(r->stage, slot);
        series_set_metadata(r->h, s, &v->m);
    }
}

static void replay_ooo(struct replay *r, uint64_t ref, const struct raw_sample *sample)
{
    uint32_t slot;
    struct head_series *s = series_of(r, ref, &slot);
    if (!s)
        r->unknown_samples++;
    else if (series_append_ooo(r->h, s, sample, NULL))
        wal_bounds_add(&r->seen_ooo, sample->t);
}

/* Removes from the open out-of-order samples those that the marked chunk contains, and nothing if
 * the chunk is unreadable. It cannot simply remove all of them: after an interrupted rewrite of the
 * WBL, the samples before a marker include the newest ones of the old WBL, which are in no chunk.
 */
static void drop_mapped(struct replay *r, struct raw_samples *ooo, uint64_t chunk_ref)
{
    struct encoded_chunk c = { 0 };
    struct err ignored = { 0 };
    struct raw_samples *mapped = &r->marked_samples;
    mapped->n = 0;

    if (!mapper_read(&r->h->mapper, chunk_ref, &r->marked_chunk, &c.encoding, &c.bytes, &ignored) ||
        !raw_decode(&c, INT64_MIN, INT64_MAX, NULL, &r->record.arena, mapped, &ignored))
        return;

    size_t kept = 0;
    for (size_t i = 0, k = 0; i < ooo->n; i++) {
        while (k < mapped->n && mapped->v[k].t < ooo->v[i].t)
            k++;
        if (k == mapped->n || mapped->v[k].t != ooo->v[i].t)
            ooo->v[kept++] = ooo->v[i];
    }

    ooo->n = kept;
    if (kept == 0)
        raw_samples_deinit(ooo);
}

/* Drops the out-of-order chunks that are in blocks (O2 in out_of_order.c). */
static void replay_watermark(struct replay *r, uint64_t watermark)
{
    /* If the newest chunks are gone, new ones reuse their references and must not be covered. */
    if (watermark > r->last_chunk_ref) {
        watermark = r->last_chunk_ref;
        r->lost_chunks = true;
    }

    /* This also stores the time range of the remaining samples in the head. */
    head_set_ooo_watermark(r->h, watermark);
    r->seen_ooo = WAL_BOUNDS_NONE;
}

/* Replays WBL markers. A marker names the chunk to which the preceding samples of a series were
 * written. */
static void replay_markers(struct replay *r)
{
    for (size_t i = 0; i < r->record.n; i++) {
        const struct record_marker *m = &r->record.markers[i];
        if (m->ref == WATERMARK_SERIES_REF) {
            replay_watermark(r, m->chunk_ref);
            continue;
        }

        uint32_t slot;
        struct head_series *s = series_of(r, m->ref, &slot);
        if (!s) {
            r->unknown_markers++;
            continue;
        }

        struct series_extra *x = s->extra;
        if (!x || m->chunk_ref == 0)
            continue;

        bool known = false;
        for (size_t k = 0; !known && k < x->ooo_chunks_count; k++)
            known = x->ooo_chunks[k].ref == m->chunk_ref;
        if (known)
            drop_mapped(r, &x->ooo, m->chunk_ref);
        else
            r->lost_chunks = true;
    }
}

static void replay_wbl_record(struct replay *r)
{
    struct record *rec = &r->record;
    if (rec->type == RECORD_SAMPLES) {
        for (size_t i = 0; i < rec->n; i++)
            replay_ooo(r, rec->samples[i].ref,
                       &(struct raw_sample){ .t = rec->samples[i].t, .v = rec->samples[i].v });
    } else if (rec->type == RECORD_HISTOGRAMS || rec->type == RECORD_FLOAT_HISTOGRAMS) {
        for (size_t i = 0; i < rec->n; i++) {
            const struct record_histogram *v = &rec->histograms[i];
            replay_ooo(r, v->ref, &(struct raw_sample){ .t = v->t, .h = v->h, .fh = v->fh });
        }
    } else if (rec->type == RECORD_MMAP_MARKERS) {
        replay_markers(r);
    }
}

static void replay_wal_record(struct replay *r)
{
    switch (r->record.type) {
    case RECORD_SERIES:
        replay_series(r);
        break;
    case RECORD_SAMPLES:
        replay_samples(r);
        break;
    case RECORD_TOMBSTONES:
        replay_tombstones(r);
        break;
    case RECORD_EXEMPLARS:
        replay_exemplars(r);
        break;
    case RECORD_METADATA:
        replay_metadata(r);
        break;
    case RECORD_HISTOGRAMS:
    case RECORD_FLOAT_HISTOGRAMS:
        replay_histograms(r);
        break;
    case RECORD_UNKNOWN:
    case RECORD_MMAP_MARKERS:
    case RECORD_CUSTOM_HISTOGRAMS:
    case RECORD_CUSTOM_FLOAT_HISTOGRAMS:
    case RECORD_SAMPLES_V2:
    case RECORD_HISTOGRAMS_V2:
    case RECORD_FLOAT_HISTOGRAMS_V2:
        break;
    }
}

/* ---- reading the WAL and WBL ---- */

struct corruption {
    bool found;
    uint32_t segment;
    uint64_t record_end;
    struct err err;
};

/* Publishes the range of segments for the progress report. It starts at the checkpoint and ends at
 * the segment that is created after replay. */
static void report_progress_range(const struct replay *r, uint32_t first,
                                  const struct wal_segments *s)
{
    struct storage_opening *progress = r->h->o.replay;
    if (!progress)
        return;
    atomic_store(&progress->first, first);
    atomic_store(&progress->current, first);
    atomic_store(&progress->last, s->n ? s->v[s->n - 1] + 1 : first);
}

static void report_progress(const struct replay *r, uint32_t segment)
{
    if (r->h->o.replay)
        atomic_store(&r->h->o.replay->current, segment);
}

static void report_progress_done(const struct replay *r)
{
    if (r->h->o.replay)
        report_progress(r, atomic_load(&r->h->o.replay->last));
}

/* Replays the segments first to last and adds their time ranges to *times. Corruption stops the
 * replay and is reported in *corruption, but is not an error. The function fails only on other
 * errors. */
static bool replay_segments(struct replay *r, struct str dir, uint32_t first, uint32_t last,
                            uint64_t offset, struct wal_times *times, struct corruption *corruption,
                            struct err *err)
{
    struct wal_reader reader;
    struct str bytes;
    struct err cause = { 0 };
    bool got = true, ok = wal_reader_open(&reader, r->h->fs, dir, first, last, offset, err);
    if (!ok)
        return false;

    /* The records before the offset are not read, so their times are unknown. */
    if (offset)
        wal_times_add(times, first, offset, WAL_BOUNDS_UNKNOWN);

    while (ok && got) {
        uint64_t before = reader.record_end;
        uint32_t segment = reader.segment;
        ok = wal_reader_next(&reader, &bytes, &got, &cause);
        if (reader.segment != segment && times != &r->h->checkpoint_times)
            report_progress(r, reader.segment);

        if (ok && (reader.segment != segment || !got) && r->h->o.replay)
            log_info("WAL segment loaded", LOG_STR("dir", dir), LOG_INT("segment", segment),
                     LOG_INT("maxSegment", last));

        if (ok && got && !record_decode(&r->record, bytes, &cause)) {
            ok = false;
            reader.record_end = segment == reader.segment ? before : 0;
            err_wrap(&cause, "corruption in segment %u", reader.segment);
        }

        if (ok && got)
            wal_times_add(times, reader.segment, reader.record_at, record_bounds(&r->record));
        if (ok && got && r->survey)
            survey_record(r);
        else if (ok && got && r->wbl)
            replay_wbl_record(r);
        else if (ok && got)
            replay_wal_record(r);
        ok = ok && check_budget(r->h, &cause);
    }

    if (!ok && cause.code == ERR_CORRUPT) {
        *corruption = (struct corruption){ true, reader.segment, reader.record_end, cause };
        ok = true;
    } else if (!ok) {
        *err = cause;
    }
    wal_reader_close(&reader);
    return ok;
}

static bool replay_checkpoint(struct replay *r, struct str wal_dir, uint32_t number,
                              struct err *err)
{
    struct wal_segments s = { 0 };
    struct corruption corruption = { 0 };
    struct str dir = CHECKPOINT_PATH(wal_dir, number);
    bool ok = wal_segments_list(r->h->fs, dir, &s, err);
    if (ok && s.n)
        ok = replay_segments(r, dir, s.v[0], s.v[s.n - 1], 0, &r->h->checkpoint_times, &corruption,
                             err);
    if (ok && corruption.found)
        ok = err_copy(err, &corruption.err) || err_wrap(err, "backfill checkpoint");
    wal_segments_deinit(&s);
    return ok;
}

static bool repair(struct replay *r, struct str dir, const struct corruption *d,
                   struct counter *count, struct err *err)
{
    ASSERT(!r->h->has_wal && !r->h->has_wbl); /* The files must not be open for writing. */
    log_warn("Encountered WAL read error, attempting repair", LOG_ERR(&d->err),
             LOG_STR("dir", dir));
    counter_add(count, 1);
    if (r->h->o.read_only)
        return true;
    log_warn("Starting corruption repair: WAL data after this position is lost",
             LOG_INT("segment", d->segment), LOG_INT("offset", d->record_end));
    return wal_repair(r->h->fs, dir, d->segment, d->record_end, err) ||
           err_wrap(err, "repair corrupted WAL");
}

/* Replays the checkpoint and the WAL, starting at the position of the chunk snapshot if `from` is
 * not NULL. */
static bool replay_wal(struct replay *r, const struct snapshot_position *from, struct err *err)
{
    struct head *h = r->h;
    struct wal_segments s = { 0 };
    struct corruption corruption = { 0 };
    struct str dir = PATH("%.*s/" NAME_WAL, STR_ARG(buf_view(&h->dir.text)));
    bool found;
    uint32_t number = 0, first = 0;

    bool ok =
        checkpoint_last(h->fs, dir, &found, &number, err) && wal_segments_list(h->fs, dir, &s, err);
    report_progress_range(r, found ? number : 0, &s);

    r->stage = stage_new(h, h->o.replay_threads);
    if (ok && found && (!from || number >= from->segment))
        ok = replay_checkpoint(r, dir, number, err);

    if (found)
        first = number + 1;
    uint64_t offset = 0;
    if (from && from->segment >= first) {
        first = from->segment;
        offset = from->offset;
    }

    if (ok && s.n && first <= s.v[s.n - 1]) {
        ok = replay_segments(r, dir, first, s.v[s.n - 1], offset, &r->times, &corruption, err);
        if (!ok && err->code == ERR_NOT_FOUND)
            ok = err_wrap(err, "repair corrupted WAL: cannot handle error");
    }

    stage_free(r->stage, &r->seen);
    r->stage = NULL;
    if (ok && corruption.found)
        ok = repair(r, dir, &corruption, &h->stats.wal_corruptions, err);

    report_progress_done(r);
    wal_segments_deinit(&s);
    return ok;
}

static bool replay_wbl(struct replay *r, struct err *err)
{
    /* The workers must have exited, because series are modified here without their stripe locks. */
    ASSERT(!r->stage);
    struct head *h = r->h;
    struct wal_segments s = { 0 };
    struct corruption corruption = { 0 };
    struct str dir = PATH("%.*s/" NAME_WBL, STR_ARG(buf_view(&h->dir.text)));
    r->wbl = true;
    struct wal_times unused = { 0 };

    bool ok = wal_segments_list(h->fs, dir, &s, err);
    if (ok && s.n)
        ok = replay_segments(r, dir, s.v[0], s.v[s.n - 1], 0, &unused, &corruption, err);
    wal_times_deinit(&unused);
    if (ok && corruption.found)
        ok = repair(r, dir, &corruption, &h->stats.wbl_corruptions, err);
    wal_segments_deinit(&s);
    return ok;
}

static bool open_logs(struct replay *r, struct err *err)
{
    struct head *h = r->h;
    ASSERT(!h->has_wal && !h->has_wbl);
    struct wal_options o = { .segment_bytes = h->o.wal_segment_bytes,
                             .pending_max_bytes = h->o.stalled_max_bytes };
    struct str dir = PATH("%.*s/" NAME_WAL, STR_ARG(buf_view(&h->dir.text)));
    o.times = &r->times;
    bool ok = h->o.read_only || wal_open(&h->wal, h->fs, dir, &o, err);
    h->has_wal = ok && !h->o.read_only;

    checkpoint_files_of(h->fs, dir, &h->checkpoint);

    /* Segments between the checkpoint and the WAL are missing, and only a snapshot covered them.
     * Record a wrong fingerprint, so that maintenance rewrites the checkpoint as if it had been
     * removed. */
    if (h->wal.left_first > h->checkpoint.next_segment)
        h->checkpoint = (struct checkpoint_files){ h->wal.left_first, ~h->checkpoint.hash };

    o.times = NULL;
    dir = PATH("%.*s/" NAME_WBL, STR_ARG(buf_view(&h->dir.text)));
    if (ok && !h->o.read_only && (h->o.out_of_order_ms > 0 || fs_exists(h->fs, dir)))
        ok = h->has_wbl = wal_open(&h->wbl, h->fs, dir, &o, err);
    return ok;
}

static void report_unknown(const struct replay *r)
{
    struct head_stats *st = &r->h->stats;
    uint64_t all = r->unknown_samples + r->unknown_histograms + r->unknown_exemplars +
                   r->unknown_tombstones + r->unknown_metadata + r->unknown_markers;
    if (all == 0 || r->filter) /* The series that a filter skips are unknown by design. */
        return;
    counter_add(&st->unknown_refs, all);
    log_warn("WAL replay skipped records that refer to unknown series",
             LOG_INT("samples", r->unknown_samples), LOG_INT("exemplars", r->unknown_exemplars),
             LOG_INT("histograms", r->unknown_histograms), LOG_INT("metadata", r->unknown_metadata),
             LOG_INT("tombstones", r->unknown_tombstones),
             LOG_INT("mmap_markers", r->unknown_markers));
}

/* Stores the time ranges and refs that replay has seen in the head. */
static void finish_replay(struct replay *r)
{
    struct head *h = r->h;
    if (r->highest_ref >= h->next_ref)
        h->next_ref = r->highest_ref + 1;

    /* The head spans the time of the skipped samples, so that their series records are kept for as
     * long as the WAL has those samples. */
    if (r->filter)
        wal_bounds_join(&r->seen, r->filter->survey->times);

    /* The head begins where the blocks end, even if it is empty. */
    if (r->min_valid != INT64_MIN) {
        if (r->seen.mint < r->min_valid || r->seen.mint == INT64_MAX)
            r->seen.mint = r->min_valid;
        if (r->seen.maxt < r->min_valid)
            r->seen.maxt = r->min_valid;
        atomic_store(&h->min_valid, r->min_valid);
    }

    if (r->seen.maxt != INT64_MIN && r->seen.mint != INT64_MAX)
        head_observe_times(h, r->seen.mint, r->seen.maxt);
    if (r->seen_ooo.maxt != INT64_MIN)
        head_observe_ooo_times(h, r->seen_ooo.mint, r->seen_ooo.maxt);

    for (size_t i = 0; i < r->old_refs_n; i++)
        head_keep_ref(h, r->old_refs[i]);
}

static bool replay_files(struct head *h, int64_t min_valid, const struct replay_filter *filter,
                         struct replay_survey *survey, struct err *err)
{
    ASSERT(h->series_count == 0 && head_is_empty(h));
    struct replay r = { .h = h,
                        .min_valid = min_valid,
                        .filter = filter,
                        .survey = survey,
                        .seen = WAL_BOUNDS_NONE,
                        .seen_ooo = WAL_BOUNDS_NONE };
    struct stopwatch w = stopwatch_start();
    struct snapshot_position from = { 0 };
    bool loaded = false;

    struct str dir = PATH("%.*s/" NAME_CHUNKS_HEAD, STR_ARG(buf_view(&h->dir.text)));
    bool ok = mapper_open(&h->mapper, h->fs, dir, h->o.read_only, err);
    if (!ok)
        h->mapper.fs = NULL;
    h->opening = true;
    h->replay_start = min_valid;

    ok = ok && load_chunks(&r, err) && check_budget(h, err);

    /* The samples of removed chunk files are in the WAL before the snapshot's position, so the
     * snapshot cannot be used. A snapshot also cannot be loaded in part. */
    if (ok && !r.removed_chunks && !filter && !survey)
        ok = head_snapshot_load(h, &r, &loaded, &from, err);
    h->wal_has_removals = loaded; /* The part before the snapshot is not read. */
    ok = ok && replay_wal(&r, loaded ? &from : NULL, err) && replay_wbl(&r, err) &&
         open_logs(&r, err);
    struct err rewrite_err = { 0 };

    /* Some markers refer to chunks that were lost in a crash. New chunks may get the same
     * references, so the markers must be removed. */
    if (ok && r.lost_chunks && h->has_wbl && !head_rewrite_wbl(h, &rewrite_err))
        log_warn("Failed to rewrite the WAL for out-of-order samples (WBL)", LOG_ERR(&rewrite_err));

    if (ok) {
        report_unknown(&r);
        finish_replay(&r);
        head_truncate(h, min_valid == INT64_MIN ? INT64_MIN + 1 : min_valid);
        head_collect(h);
    }
    h->opening = false;

    found_free(&r);
    mem_free(r.by_ref);
    mem_free(r.old_refs);
    map64_deinit(&r.sparse);
    wal_times_deinit(&r.times);
    record_deinit(&r.record);
    buf_deinit(&r.marked_chunk);
    raw_samples_deinit(&r.marked_samples);
    gauge_set(&h->stats.replay_seconds, stopwatch_seconds(w));
    return ok;
}

bool head_replay(struct head *h, int64_t min_valid, const struct replay_filter *filter,
                 struct err *err)
{
    return replay_files(h, min_valid, filter, NULL, err);
}

bool head_survey(struct head *h, int64_t min_valid, struct replay_survey *survey, struct err *err)
{
    ASSERT(h->o.read_only);
    *survey = (struct replay_survey){ .times = WAL_BOUNDS_NONE };
    return replay_files(h, min_valid, NULL, survey, err);
}
