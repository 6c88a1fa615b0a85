/* Implements WAL retention for tails (see wal_retention_int.h for invariants U1 to U5).
 *
 * Before a truncation, a temporary tail scans the unread part of the WAL once. It writes a summary
 * of each segment that will be removed. For the segments that remain, it collects the series that
 * the checkpoint must keep. */
#include "tsdb/wal_retention_int.h"

#include "base/log.h"
#include "base/mem.h"
#include "tsdb/wal/checkpoint_int.h"
#include "tsdb/wal_summary_int.h"

/* The WAL counts toward retention by size. It may take at most a quarter of that limit, so that it
 * does not displace the blocks. */
#define RETENTION_SHARE 4

uint64_t wal_retention_unsent_bytes(struct tsdb *db, struct tail_position from)
{
    const struct tail_position end = tsdb_tail_end(db);
    uint64_t bytes = end.offset;
    for (uint32_t segment = from.segment; segment < end.segment; segment++) {
        struct fs_stat st;
        struct err ignored = { 0 };
        bytes += db->fs->stat(db->fs, TSDB_SEGMENT_PATH(db, NAME_WAL, segment), &st, &ignored)
                     ? st.size_bytes
                     : db->head.wal.segment_bytes;
    }
    return bytes > from.offset ? bytes - from.offset : 0;
}

bool wal_start_find(struct tsdb *db, struct wal_start *out, struct err *err)
{
    struct wal_segments s = { 0 };
    struct str dir = PATH("%.*s/" NAME_WAL, STR_ARG(tsdb_dir(db)));
    *out = (struct wal_start){ 0 };
    bool ok = wal_segments_list_with_gaps(db->fs, dir, &s, err) &&
              checkpoint_last(db->fs, dir, &out->has_checkpoint, &out->checkpoint, err);
    out->segment = s.n ? s.v[0] : tsdb_tail_end(db).segment;
    if (out->has_checkpoint && out->checkpoint >= out->segment)
        out->segment = out->checkpoint + 1;
    wal_segments_deinit(&s);
    return ok;
}

/* ---- tail positions ---- */

void tsdb_set_tail_positions(struct tsdb *db, const struct tail_position *v, size_t n)
{
    mutex_lock(&db->blocks_lock);
    mem_free(db->needs.v);
    db->needs = (struct tail_positions){ .reported = true,
                                         .v = n ? mem_dup(v, n * sizeof *v) : NULL,
                                         .n = n };
    mutex_unlock(&db->blocks_lock);
}

/* Finds the oldest tail position; its segment is UINT32_MAX if there are no tails. Returns false if
 * the positions have not been reported yet. */
static bool oldest_tail_position(struct tsdb *db, struct tail_position *out)
{
    *out = (struct tail_position){ UINT32_MAX, 0 };
    mutex_lock(&db->blocks_lock);
    bool reported = db->needs.reported;
    for (size_t i = 0; i < db->needs.n; i++)
        *out = tail_position_cmp(db->needs.v[i], *out) < 0 ? db->needs.v[i] : *out;
    mutex_unlock(&db->blocks_lock);
    return reported;
}

static bool has_tail_in(struct tsdb *db, uint32_t segment)
{
    bool found = false;
    mutex_lock(&db->blocks_lock);
    for (size_t i = 0; i < db->needs.n; i++)
        found = found || db->needs.v[i].segment == segment;
    mutex_unlock(&db->blocks_lock);
    return found;
}

/* ---- before a truncation ---- */

struct scanned_series {
    fingerprint labels;

    /* The index of the series in the summary. It may be left over from an earlier segment. */
    size_t at;
};
struct unread_scan {
    struct tsdb *db;
    struct wal_truncation *cut;
    uint32_t segment; /* The segment that is being read. */
    struct wal_summary summary;
    struct map64 series; /* Maps a series ref to its struct scanned_series. */
    struct arena memory;
};

static bool is_summarizing(const struct unread_scan *s)
{
    return s->segment <= s->cut->upto;
}

/* Adds a sample to the summary if its segment will be removed, and otherwise marks its series as
 * needed (U3). */
static void add_sample(struct unread_scan *s, uint64_t ref, int64_t t)
{
    if (!is_summarizing(s)) {
        map64_put(&s->cut->keep, ref, s->db);
        return;
    }

    struct scanned_series *known = map64_get(&s->series, ref);
    if (!known)
        return;
    if (known->at >= s->summary.n || s->summary.v[known->at].ref != ref) {
        known->at = s->summary.n;
        wal_summary_add(&s->summary, (struct wal_summary_series){ known->labels, ref, t, t });
    }

    struct wal_summary_series *o = &s->summary.v[known->at];
    o->first = t < o->first ? t : o->first;
    o->last = t > o->last ? t : o->last;
}

static void add_series(struct unread_scan *s, uint64_t ref, struct labels labels)
{
    struct scanned_series *known = ARENA_NEW(&s->memory, struct scanned_series);
    known->labels = labels_fingerprint(labels);
    map64_put(&s->series, ref, known);
}

/* Registers the series of the head, because their WAL records may be in the corrupt part. */
static void add_head_series(struct unread_scan *s)
{
    struct head *h = &s->db->head;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    for (uint32_t slot = 0, n = head_slots(h); slot < n; slot++) {
        const struct head_series *series = head_at(h, slot);
        arena_reset(&a);
        rwlock_read_lock(&h->index_lock);
        if (series->ref)
            add_series(s, series->ref, series_labels(h, series, &a));
        rwlock_read_unlock(&h->index_lock);
    }
    arena_deinit(&a);
}

static void add_batch(struct unread_scan *s, const struct tail_batch *b)
{
    for (size_t i = 0; i < b->series_count && is_summarizing(s); i++)
        add_series(s, b->series[i].ref, b->series[i].labels);
    for (size_t i = 0; i < b->samples_count; i++)
        add_sample(s, b->samples[i].ref, b->samples[i].t);
    for (size_t i = 0; i < b->histograms_count; i++)
        add_sample(s, b->histograms[i].ref, b->histograms[i].t);
}

/* Writes the summary of the current segment, and links the segment itself if it must be kept. A
 * failure is only logged, because the truncation may be needed to free disk space. */
static void preserve_segment(struct unread_scan *s)
{
    ASSERT(is_summarizing(s)); /* Only removed segments are summarized (U2). */
    struct tsdb *db = s->db;
    const struct str from = TSDB_SEGMENT_PATH(db, NAME_WAL, s->segment);
    struct buf bytes = { 0 };
    struct err err = { 0 };
    const bool emptied = s->cut->rewrite && s->segment == s->cut->upto && s->summary.n == 0;

    /* No summary is written here, because an empty one would state that nothing was lost. */
    if (!fs_exists(db->fs, from) || emptied) {
        s->summary.n = 0;
        return;
    }

    wal_summary_encode(&s->summary, &bytes);
    bool ok = fs_mkdir_all(db->fs, PATH("%.*s/" NAME_WAL_SUMMARIES, STR_ARG(tsdb_dir(db))), &err) &&
              fs_replace_file(db->fs, TSDB_SEGMENT_PATH(db, NAME_WAL_SUMMARIES, s->segment),
                              buf_view(&bytes), &err);
    if (ok && (s->cut->rewrite || has_tail_in(db, s->segment)))
        ok =
            fs_mkdir_all(db->fs, PATH("%.*s/" NAME_KEPT_SEGMENTS, STR_ARG(tsdb_dir(db))), &err) &&
            db->fs->link(db->fs, from, TSDB_SEGMENT_PATH(db, NAME_KEPT_SEGMENTS, s->segment), &err);

    if (!ok)
        log_error("Failed to preserve unsent remote write data of a WAL segment",
                  LOG_INT("segment", s->segment), LOG_ERR(&err));
    s->summary.n = 0;
    buf_deinit(&bytes);
}

/* Scans the WAL from `from` up to the current segment. That segment has just been started, so its
 * series are all in the head. */
static bool scan_unread(struct tsdb *db, struct wal_truncation *cut, struct tail_position from,
                        struct err *err)
{
    const uint32_t live = tsdb_tail_end(db).segment;
    struct unread_scan s = { .db = db, .cut = cut, .segment = from.segment };
    struct tail *tail;
    struct tail_batch b;
    bool ok = true, got = true;

    if (!tsdb_tail_open(db, &from, &tail, err))
        return false;
    arena_init(&s.memory, ARENA_NO_LIMIT);
    if (cut->rewrite)
        add_head_series(&s);

    while (got && s.segment < live && (ok = tail_next(tail, &b, &got, err))) {
        for (; s.segment < b.at.segment; s.segment++)
            if (is_summarizing(&s))
                preserve_segment(&s);
        add_batch(&s, &b);
    }

    tail_close(tail);
    wal_summary_deinit(&s.summary);
    map64_deinit(&s.series);
    arena_deinit(&s.memory);
    return ok;
}

static uint64_t wal_size_limit(const struct tsdb *db)
{
    ASSERT(db->o.wal_max_bytes > 0);
    uint64_t share = atomic_load(&db->retention_bytes) / RETENTION_SHARE;
    return share && share < db->o.wal_max_bytes ? share : db->o.wal_max_bytes;
}

/* Prepares the rewrite of a corrupt WAL (U5). A failed scan does not prevent the rewrite. */
static bool prepare_rewrite(struct tsdb *db, struct wal_truncation *cut, struct tail_position from,
                            struct err *err)
{
    ASSERT(cut->rewrite && cut->upto >= 0); /* U5 */
    if (db->o.agent_mode && from.segment < cut->upto &&
        fs_exists(db->fs, TSDB_SEGMENT_PATH(db, NAME_WAL, cut->upto)))
        return err_set(err, ERR_UNAVAILABLE,
                       "postponed until remote write has sent the older segments");
    if (!scan_unread(db, cut, from, err))
        log_error("Failed to scan the WAL for unsent remote write data", LOG_ERR(err));
    return true;
}

bool wal_retention_prepare(struct tsdb *db, struct wal_truncation *cut, struct err *err)
{
    struct tail_position from;
    struct wal_start start;

    if (db->o.wal_max_bytes == 0)
        return true;
    if (!oldest_tail_position(db, &from) && !cut->rewrite)
        cut->upto = -1;
    if (from.segment == UINT32_MAX)
        return true;

    if (!wal_start_find(db, &start, err))
        return false;
    const bool removes_unread = from.segment <= cut->upto;
    if (removes_unread)
        from = (struct tail_position){ from.segment > start.segment ? from.segment : start.segment,
                                       0 };

    if (cut->rewrite)
        return prepare_rewrite(db, cut, from, err);

    if (removes_unread) {
        while (db->o.agent_mode && from.segment <= cut->upto &&
               wal_retention_unsent_bytes(db, from) > wal_size_limit(db))
            /* An agent cannot recover samples from blocks, so it removes only as much as the limit
             * requires. */
            from.segment++;
        if (db->o.agent_mode || wal_retention_unsent_bytes(db, from) <= wal_size_limit(db))
            cut->upto = (int64_t)from.segment - 1;
    }
    return wal_truncation_is_empty(cut) || scan_unread(db, cut, from, err);
}

/* ---- after a truncation ---- */

static bool is_past_retention(struct tsdb *db, struct str summary_path)
{
    uint8_t head[WAL_SUMMARY_HEADER_BYTES];
    struct fs_file *f;
    struct err ignored = { 0 };
    int64_t oldest;
    size_t got;

    if (!storage_start_time(&db->base, &oldest) ||
        !db->fs->open(db->fs, summary_path, FS_READ, &f, &ignored))
        return false;

    bool ok = db->fs->read(db->fs, f, 0, head, sizeof head, &got, &ignored) && got == sizeof head;
    db->fs->close(db->fs, f);

    /* An empty summary is kept, because it shows that nothing was lost. */
    return ok && wal_summary_newest(head) != INT64_MIN && wal_summary_newest(head) < oldest;
}

/* This also deletes summaries of segments that are still in the WAL. They were left by a failed
 * truncation or belong to a different WAL. */
void wal_retention_sweep(struct tsdb *db)
{
    struct wal_segments s = { 0 };
    struct err err = { 0 };
    struct tail_position need;
    struct wal_start start = { 0 };
    if (!oldest_tail_position(db, &need))
        return;

    bool ok = wal_segments_list_with_gaps(
                  db->fs, PATH("%.*s/" NAME_WAL_SUMMARIES, STR_ARG(tsdb_dir(db))), &s, &err) &&
              (s.n == 0 || wal_start_find(db, &start, &err));

    for (size_t i = 0; ok && i < s.n; i++) {
        if (s.v[i] >= need.segment && s.v[i] < start.segment &&
            !is_past_retention(db, TSDB_SEGMENT_PATH(db, NAME_WAL_SUMMARIES, s.v[i])))
            continue;
        struct str kept = TSDB_SEGMENT_PATH(db, NAME_KEPT_SEGMENTS, s.v[i]);
        ok = (!fs_exists(db->fs, kept) || db->fs->remove(db->fs, kept, &err)) &&
             db->fs->remove(db->fs, TSDB_SEGMENT_PATH(db, NAME_WAL_SUMMARIES, s.v[i]), &err);
    }

    if (!ok)
        log_warn("Failed to remove WAL data that was kept for remote write", LOG_ERR(&err));
    wal_segments_deinit(&s);
}
