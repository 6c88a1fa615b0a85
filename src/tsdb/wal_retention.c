/* Before a cut the unread part of the log is read once, by a tail of its own: what goes is outlined, and of what stays the series are noted. */
#include "tsdb/wal_retention_int.h"

#include "base/log.h"
#include "base/mem.h"
#include "tsdb/wal/checkpoint_int.h"
#include "tsdb/wal_summary_int.h"

#define RETENTION_SHARE                                                                            \
    4 /* the log counts for retention by size: it is not to push out the blocks */

uint64_t unsent_bytes(struct tsdb *db, struct tail_place from)
{
    const struct tail_place end = tsdb_tail_end(db);
    uint64_t bytes = end.offset;
    for (uint32_t segment = from.segment; segment < end.segment; segment++) {
        struct fs_stat st;
        struct err ignored = { 0 };
        bytes += db->fs->stat(db->fs, UNSENT_PATH(db, NAME_WAL, segment), &st, &ignored)
                     ? st.size_bytes
                     : db->head.wal.segment_bytes;
    }
    return bytes > from.offset ? bytes - from.offset : 0;
}

bool log_start_find(struct tsdb *db, struct log_start *out, struct err *err)
{
    struct wal_segments s = { 0 };
    struct str dir = PATH("%.*s/" NAME_WAL, STR_ARG(tsdb_dir(db)));
    *out = (struct log_start){ 0 };
    bool ok = wal_segments_there(db->fs, dir, &s, err) &&
              checkpoint_last(db->fs, dir, &out->has_checkpoint, &out->checkpoint, err);
    out->segment = s.n ? s.v[0] : tsdb_tail_end(db).segment;
    if (out->has_checkpoint && out->checkpoint >= out->segment)
        out->segment = out->checkpoint + 1;
    wal_segments_deinit(&s);
    return ok;
}

/* ---- who needs what ---- */

void tsdb_need_log(struct tsdb *db, const struct tail_place *v, size_t n)
{
    lock_take(&db->blocks_lock);
    mem_free(db->needs.v);
    db->needs =
        (struct log_needs){ .told = true, .v = n ? mem_dup(v, n * sizeof *v) : NULL, .n = n };
    lock_give(&db->blocks_lock);
}

/* Segment UINT32_MAX: there is none. False: the tails have not said yet where they are. */
static bool oldest_need(struct tsdb *db, struct tail_place *out)
{
    *out = (struct tail_place){ UINT32_MAX, 0 };
    lock_take(&db->blocks_lock);
    bool told = db->needs.told;
    for (size_t i = 0; i < db->needs.n; i++)
        *out = tail_place_cmp(db->needs.v[i], *out) < 0 ? db->needs.v[i] : *out;
    lock_give(&db->blocks_lock);
    return told;
}

static bool has_tail_in(struct tsdb *db, uint32_t segment)
{
    bool found = false;
    lock_take(&db->blocks_lock);
    for (size_t i = 0; i < db->needs.n; i++)
        found = found || db->needs.v[i].segment == segment;
    lock_give(&db->blocks_lock);
    return found;
}

/* ---- before a cut ---- */

struct surveyed {
    fingerprint labels;
    size_t at; /* in the outline, if that has it there */
};
struct survey {
    struct tsdb *db;
    struct log_cut *cut;
    uint32_t segment; /* being read */
    struct outline outline;
    struct map64 series; /* struct surveyed by reference */
    struct arena memory;
};

static bool is_outlining(const struct survey *s)
{
    return s->segment <= s->cut->upto;
}

static void note_sample(struct survey *s, uint64_t ref, int64_t t)
{
    if (!is_outlining(s)) {
        map64_put(&s->cut->keep, ref, s->db);
        return;
    }
    struct surveyed *known = map64_get(&s->series, ref);
    if (!known)
        return;
    if (known->at >= s->outline.n || s->outline.v[known->at].ref != ref) {
        known->at = s->outline.n;
        outline_add(&s->outline, (struct outline_series){ known->labels, ref, t, t });
    }
    struct outline_series *o = &s->outline.v[known->at];
    o->first = t < o->first ? t : o->first;
    o->last = t > o->last ? t : o->last;
}

static void note_series(struct survey *s, uint64_t ref, struct labels labels)
{
    struct surveyed *known = ARENA_NEW(&s->memory, struct surveyed);
    known->labels = labels_fingerprint(labels);
    map64_put(&s->series, ref, known);
}

/* Their records may be what is damaged. */
static void note_series_of_head(struct survey *s)
{
    struct head *h = &s->db->head;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    for (uint32_t slot = 0, n = head_slots(h); slot < n; slot++) {
        const struct head_series *series = head_at(h, slot);
        arena_reset(&a);
        rwlock_take_read(&h->index_lock);
        if (series->ref)
            note_series(s, series->ref, series_labels(h, series, &a));
        rwlock_give_read(&h->index_lock);
    }
    arena_deinit(&a);
}

static void note_batch(struct survey *s, const struct tail_batch *b)
{
    for (size_t i = 0; i < b->series_count && is_outlining(s); i++)
        note_series(s, b->series[i].ref, b->series[i].labels);
    for (size_t i = 0; i < b->samples_count; i++)
        note_sample(s, b->samples[i].ref, b->samples[i].t);
    for (size_t i = 0; i < b->histograms_count; i++)
        note_sample(s, b->histograms[i].ref, b->histograms[i].t);
}

/* A failure does not stop the cut, which may be what frees the disk. */
static void set_aside(struct survey *s)
{
    ASSERT(is_outlining(s)); /* U2: only what the cut takes */
    struct tsdb *db = s->db;
    const struct str from = UNSENT_PATH(db, NAME_WAL, s->segment);
    struct buf bytes = { 0 };
    struct err err = { 0 };
    const bool emptied = s->cut->renews && s->segment == s->cut->upto && s->outline.n == 0;
    if (!fs_exists(db->fs, from) || emptied) { /* an empty outline says that nothing was lost */
        s->outline.n = 0;
        return;
    }
    outline_encode(&s->outline, &bytes);
    bool ok =
        fs_mkdir_all(db->fs, PATH("%.*s/" NAME_OUTLINES, STR_ARG(tsdb_dir(db))), &err) &&
        fs_replace_file(db->fs, UNSENT_PATH(db, NAME_OUTLINES, s->segment), buf_view(&bytes), &err);
    if (ok && (s->cut->renews || has_tail_in(db, s->segment)))
        ok = fs_mkdir_all(db->fs, PATH("%.*s/" NAME_KEPT_SEGMENTS, STR_ARG(tsdb_dir(db))), &err) &&
             db->fs->link(db->fs, from, UNSENT_PATH(db, NAME_KEPT_SEGMENTS, s->segment), &err);
    if (!ok)
        log_error("What remote write has not sent of a segment cannot be noted",
                  LOG_INT("segment", s->segment), LOG_ERR(&err));
    s->outline.n = 0;
    buf_deinit(&bytes);
}

/* The segment that is being written was just begun: its series are the head's. */
static bool survey(struct tsdb *db, struct log_cut *cut, struct tail_place from, struct err *err)
{
    const uint32_t live = tsdb_tail_end(db).segment;
    struct survey s = { .db = db, .cut = cut, .segment = from.segment };
    struct tail *tail;
    struct tail_batch b;
    bool ok = true, got = true;
    if (!tsdb_tail_open(db, &from, &tail, err))
        return false;
    arena_init(&s.memory, ARENA_NO_LIMIT);
    if (cut->renews)
        note_series_of_head(&s);
    while (got && s.segment < live && (ok = tail_next(tail, &b, &got, err))) {
        for (; s.segment < b.at.segment; s.segment++)
            if (is_outlining(&s))
                set_aside(&s);
        note_batch(&s, &b);
    }
    tail_close(tail);
    outline_deinit(&s.outline);
    map64_deinit(&s.series);
    arena_deinit(&s.memory);
    return ok;
}

static uint64_t log_bound(const struct tsdb *db)
{
    ASSERT(db->o.log_max_bytes > 0);
    uint64_t share = atomic_load(&db->retention_bytes) / RETENTION_SHARE;
    return share && share < db->o.log_max_bytes ? share : db->o.log_max_bytes;
}

/* U5. What cannot be surveyed does not stop it. */
static bool before_renewal(struct tsdb *db, struct log_cut *cut, struct tail_place from,
                           struct err *err)
{
    ASSERT(cut->renews && cut->upto >= 0); /* U5 */
    if (db->o.log_only && from.segment < cut->upto &&
        fs_exists(db->fs, UNSENT_PATH(db, NAME_WAL, cut->upto)))
        return err_set(err, ERR_UNAVAILABLE,
                       "not before remote write has sent the segments that are older");
    if (!survey(db, cut, from, err))
        log_error("What remote write has not sent cannot be noted", LOG_ERR(err));
    return true;
}

bool unsent_before_cut(struct tsdb *db, struct log_cut *cut, struct err *err)
{
    struct tail_place from;
    struct log_start start;
    if (db->o.log_max_bytes == 0)
        return true;
    if (!oldest_need(db, &from) && !cut->renews)
        cut->upto = -1;
    if (from.segment == UINT32_MAX)
        return true;
    if (!log_start_find(db, &start, err))
        return false;
    const bool takes_unread = from.segment <= cut->upto;
    if (takes_unread)
        from =
            (struct tail_place){ from.segment > start.segment ? from.segment : start.segment, 0 };
    if (cut->renews)
        return before_renewal(db, cut, from, err);
    if (takes_unread) {
        while (db->o.log_only && from.segment <= cut->upto &&
               unsent_bytes(db, from) > log_bound(db))
            from.segment++; /* there are no blocks to read from: no more goes than must */
        if (db->o.log_only || unsent_bytes(db, from) <= log_bound(db))
            cut->upto = (int64_t)from.segment - 1;
    }
    return log_cut_is_empty(cut) || survey(db, cut, from, err);
}

/* ---- afterwards ---- */

static bool is_past_retention(struct tsdb *db, struct str outline)
{
    uint8_t head[OUTLINE_HEAD_BYTES];
    struct fs_file *f;
    struct err ignored = { 0 };
    int64_t oldest;
    size_t got;
    if (!storage_start_time(&db->base, &oldest) ||
        !db->fs->open(db->fs, outline, FS_READ, &f, &ignored))
        return false;
    bool ok = db->fs->read(db->fs, f, 0, head, sizeof head, &got, &ignored) && got == sizeof head;
    db->fs->close(db->fs, f);
    return ok && outline_newest(head) != INT64_MIN &&
           outline_newest(head) < oldest; /* an empty one says that nothing was lost */
}

/* Outlines of segments that the log has are of a cut that failed, or of another log. */
void unsent_sweep(struct tsdb *db)
{
    struct wal_segments s = { 0 };
    struct err err = { 0 };
    struct tail_place need;
    struct log_start start = { 0 };
    if (!oldest_need(db, &need))
        return;
    bool ok =
        wal_segments_there(db->fs, PATH("%.*s/" NAME_OUTLINES, STR_ARG(tsdb_dir(db))), &s, &err) &&
        (s.n == 0 || log_start_find(db, &start, &err));
    for (size_t i = 0; ok && i < s.n; i++) {
        if (s.v[i] >= need.segment && s.v[i] < start.segment &&
            !is_past_retention(db, UNSENT_PATH(db, NAME_OUTLINES, s.v[i])))
            continue;
        struct str kept = UNSENT_PATH(db, NAME_KEPT_SEGMENTS, s.v[i]);
        ok = (!fs_exists(db->fs, kept) || db->fs->remove(db->fs, kept, &err)) &&
             db->fs->remove(db->fs, UNSENT_PATH(db, NAME_OUTLINES, s.v[i]), &err);
    }
    if (!ok)
        log_warn("Removing what was kept for remote write failed", LOG_ERR(&err));
    wal_segments_deinit(&s);
}
