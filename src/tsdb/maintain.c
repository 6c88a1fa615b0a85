/* Background work: from the head to blocks, from small blocks to large ones.
 *
 * M1  Order: the logs and chunks_head get what waited for the disk; head blocks while the head spans more than one and a
 *     half ranges; the log's checkpoint; out-of-order data; merging of blocks until there is nothing to merge or the head
 *     is due again. Retention happens whenever the list of blocks is made anew.
 * M2  A step that fails is logged and left for the next call; a block whose merging failed is marked, so that it is not
 *     tried for ever.
 * M3  Nothing waits: what needs appenders or readers to end is done by a later call. */
#include "tsdb/db_int.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/stopwatch.h"
#include "tsdb/block/compact.h"
#include "tsdb/wal_retention_int.h"

static bool stopped(const _Atomic bool *stop)
{
    return stop && atomic_load_explicit(stop, memory_order_relaxed);
}

/* ---- what waited for the disk ---- */

static void write_waiting(struct tsdb *db)
{
    struct head *h = &db->head;
    ASSERT(h->has_wal);
    struct err err = { 0 };
    bool ok = wal_maintain(&h->wal, &err);
    if (h->has_wbl)
        ok = wal_maintain(&h->wbl, &err) && ok;
    ok = mapper_flush(&h->mapper, &err) && ok;
    if (!ok && !db->was_stalled)
        log_error("The disk takes nothing: samples are kept in memory", LOG_ERR(&err),
                  LOG_INT("limit_bytes", db->o.stalled_max_bytes));
    if (ok && db->was_stalled)
        log_info("The disk takes writes again: all samples in memory were written");
    db->was_stalled = !ok;
    gauge_set(&db->stats.stalled, ok ? 0 : 1);
}

bool tsdb_is_stalled(struct tsdb *db)
{
    const struct head *h = &db->head;
    return (h->has_wal && h->wal.is_stalled) ||
           (h->has_wbl && h->wbl.is_stalled); /* late samples come back from the second only */
}

bool tsdb_catch_up(struct tsdb *db, struct err *err)
{
    struct head *h = &db->head;
    return !tsdb_is_stalled(db) ||
           (wal_flush(&h->wal, err) && (!h->has_wbl || wal_flush(&h->wbl, err))) ||
           err_wrap(err, "write to WAL");
}

/* ---- head ---- */

/* One range of the head. False: it could not be done now. */
static bool cut_head(struct tsdb *db, wall_ms now, int64_t *maxt_out)
{
    struct head *h = &db->head;
    struct err err = { 0 };
    bool written = false;
    /* Without blocks all old ranges go at once: an agent may have replayed a sample of any age. */
    int64_t mint =
                db->o.log_only ? time_load(&h->maxt) - h->o.block_ms / 2 * 3 : time_load(&h->mint),
            maxt = range_end(mint, h->o.block_ms);
    if (!isolation_no_appender_below(&h->isolation, maxt))
        return false;
    if (db->o.log_only) {
        head_truncate(h, maxt);
        head_collect(h);
        *maxt_out = maxt;
        return true;
    }
    counter_add(&db->stats.compactions_triggered, 1);
    struct block_meta meta = block_meta_first(tsdb_new_ulid(db, now), mint, maxt);
    struct stopwatch w = stopwatch_start();
    bool ok = head_write_block(h, tsdb_dir(db), &meta, &written, &err) &&
              (!written || tsdb_reload(db, &err));
    if (ok) {
        counter_add(&db->stats.compactions, written);
        histogram_observe(&db->stats.compaction_seconds, stopwatch_seconds(w));
        if (written)
            log_info("write block", LOG_INT("mint", mint), LOG_INT("maxt", maxt),
                     LOG_CSTR("ulid", meta.ulid.text), LOG_INT("samples", meta.stats.samples),
                     LOG_F64("duration_seconds", stopwatch_seconds(w)));
        head_truncate(h, maxt);
        head_collect(h);
        *maxt_out = maxt;
    } else {
        counter_add(&db->stats.compactions_failed, 1);
        log_error("Compaction of the head failed", LOG_ERR(&err));
    }
    block_meta_deinit(&meta);
    return ok;
}

static void cut_log(struct tsdb *db, int64_t mint)
{
    struct log_cut cut;
    struct err err = { 0 };
    if (!head_plan_log_cut(&db->head, &cut, &err) || !unsent_before_cut(db, &cut, &err) ||
        !head_truncate_log(&db->head, &cut, mint, &err))
        log_error("Truncating the log failed", LOG_ERR(&err));
    map64_deinit(&cut.keep);
}

void tsdb_watch_files(struct tsdb *db, enum wal_look how)
{
    struct head *h = &db->head;
    struct log_cut cut = { 0 };
    struct err err = { 0 };
    if (head_watch_files(h, how, &cut) &&
        (!unsent_before_cut(db, &cut, &err) ||
         !head_truncate_log(h, &cut, time_load(&h->min_valid), &err)))
        log_error("Writing the log again failed", LOG_ERR(&err));
    map64_deinit(&cut.keep);
}

/* ---- out of order ---- */

static int64_t floor_range(int64_t t, int64_t width)
{
    int64_t q = t / width;
    return (t % width < 0 ? q - 1 : q) * width;
}

/* Maps the open out-of-order chunks; counts[slot] is how many chunks each series has then. */
static uint32_t *map_all_ooo(struct head *h, uint32_t n, bool *any)
{
    uint32_t *counts = mem_alloc_array(n, sizeof *counts);
    for (uint32_t slot = 0; slot < n; slot++) {
        struct head_series *s = head_at(h, slot);
        if (series_ref_load(s) == 0)
            continue;
        struct lock *lock = &head_stripe(h, s)->lock;
        lock_take(lock);
        if (s->extra) {
            series_map_ooo(h, s, NULL);
            counts[slot] = (uint32_t)s->extra->ooo_chunks_count;
            *any |= counts[slot] > 0;
        }
        lock_give(lock);
    }
    return counts;
}

/* The first counts[slot] chunks of each series are in blocks now. */
static void drop_ooo(struct head *h, const uint32_t *counts, uint32_t n)
{
    struct wal_bounds left = WAL_BOUNDS_NONE;
    for (uint32_t slot = 0, slots = head_slots(h); slot < slots; slot++) {
        struct head_series *s = head_at(h, slot);
        if (series_ref_load(s) == 0)
            continue;
        struct lock *lock = &head_stripe(h, s)->lock;
        lock_take(lock);
        struct series_extra *x = s->extra;
        if (x && slot < n && counts[slot]) {
            ASSERT(
                counts[slot] <=
                x->ooo_chunks_count); /* none leaves elsewhere, and a series that has some does not die */
            memmove(x->ooo_chunks, x->ooo_chunks + counts[slot],
                    (x->ooo_chunks_count - counts[slot]) * sizeof *x->ooo_chunks);
            x->ooo_chunks_count -= counts[slot];
        }
        for (size_t i = 0; x && i < x->ooo_chunks_count; i++)
            wal_bounds_join(&left,
                            (struct wal_bounds){ x->ooo_chunks[i].mint, x->ooo_chunks[i].maxt });
        if (x && x->ooo.n)
            wal_bounds_join(&left, (struct wal_bounds){ x->ooo.v[0].t, x->ooo.v[x->ooo.n - 1].t });
        lock_give(lock);
    }
    atomic_store(&h->ooo_mint, left.mint);
    atomic_store(&h->ooo_maxt, left.maxt);
}

static bool write_ooo_blocks(struct tsdb *db, wall_ms now, int64_t mint, int64_t maxt,
                             struct err *err)
{
    struct head *h = &db->head;
    bool ok = true;
    for (int64_t t = floor_range(mint, h->o.block_ms); ok && t <= maxt; t += h->o.block_ms) {
        struct block_meta meta = block_meta_first(tsdb_new_ulid(db, now), t, t + h->o.block_ms);
        bool written = false;
        meta.from_out_of_order = true;
        ok = head_write_block(h, tsdb_dir(db), &meta, &written, err);
        counter_add(&db->stats.compactions, ok && written);
        block_meta_deinit(&meta);
    }
    return ok;
}

static void compact_ooo(struct tsdb *db, wall_ms now)
{
    struct head *h = &db->head;
    struct err err = { 0 };
    bool any = false;
    int64_t mint = time_load(&h->ooo_mint), maxt = time_load(&h->ooo_maxt);
    uint32_t segment = 0;
    uint64_t offset;
    if (maxt == TIME_NONE_MAX || h->ooo_drop_counts)
        return;
    if (h->has_wbl) {
        if (!wal_cut(&h->wbl, &err)) {
            log_error("Compaction of out-of-order data failed", LOG_ERR(&err));
            return;
        }
        wal_position(&h->wbl, &segment, &offset);
    }
    uint32_t n = head_slots(h);
    uint32_t *counts = map_all_ooo(h, n, &any);
    bool ok = !any || db->o.log_only ||
              (write_ooo_blocks(db, now, mint, maxt, &err) && tsdb_reload(db, &err));
    if (!ok || !any) {
        if (!ok)
            log_error("Compaction of out-of-order data failed", LOG_ERR(&err));
        mem_free(counts);
        return;
    }
    if (h->has_wbl && !wal_truncate(&h->wbl, segment, &err))
        log_warn("Removing write-behind segments failed", LOG_ERR(&err));
    h->ooo_drop_counts = counts;
    h->ooo_drop_n = n;
    h->ooo_drop_epoch = isolation_next_epoch(&h->isolation);
}

/* Chunks that are in blocks leave when no reader is left that does not know those blocks. */
static void finish_ooo(struct head *h)
{
    if (!h->ooo_drop_counts || !isolation_readers_gone(&h->isolation, h->ooo_drop_epoch))
        return;
    drop_ooo(h, h->ooo_drop_counts, h->ooo_drop_n);
    mem_free(h->ooo_drop_counts);
    h->ooo_drop_counts = NULL;
}

/* ---- blocks ---- */

enum mark { FAILED, DELETABLE /* nothing is left of them: they go at the next reload */ };

static void mark(struct tsdb *db, struct block **v, size_t n, enum mark as)
{
    struct err err = { 0 };
    for (size_t i = 0; i < n; i++) {
        v[i]->meta.failed |= as == FAILED;
        v[i]->meta.deletable |= as == DELETABLE;
        if (!block_meta_write(db->fs, buf_view(&v[i]->dir.text), &v[i]->meta, &err))
            log_warn("Marking a block failed", LOG_ERR(&err));
    }
}

/* They are sorted by mint. */
static bool any_overlap(struct block *const *v, size_t n)
{
    for (size_t i = 1; i < n; i++) {
        ASSERT(v[i - 1]->meta.mint <= v[i]->meta.mint);
        if (v[i]->meta.mint < v[i - 1]->meta.maxt)
            return true;
    }
    return false;
}

static bool merge_some(struct tsdb *db, wall_ms now, struct block **v, size_t n,
                       const _Atomic bool *stop)
{
    ASSERT(n > 0);
    struct ulid ulid = tsdb_new_ulid(db, now);
    struct block_meta meta;
    struct err err = { 0 };
    bool written = false;
    struct stopwatch w = stopwatch_start();
    compact_meta(v, n, &ulid, &meta);
    counter_add(&db->stats.compactions_triggered, 1);
    bool ok = compact_blocks(db->fs, tsdb_dir(db), v, n, &meta, stop, &written, &err);
    if (ok) {
        counter_add(&db->stats.compactions, 1);
        counter_add(&db->stats.vertical_compactions, any_overlap(v, n));
        histogram_observe(&db->stats.compaction_seconds, stopwatch_seconds(w));
        log_info("compact blocks", LOG_INT("count", n), LOG_INT("mint", meta.mint),
                 LOG_INT("maxt", meta.maxt), LOG_CSTR("ulid", ulid.text),
                 LOG_F64("duration_seconds", stopwatch_seconds(w)));
        if (!written)
            mark(db, v, n, DELETABLE);
    } else if (err.code != ERR_CANCELLED) {
        counter_add(&db->stats.compactions_failed, 1);
        log_error("compaction failed", LOG_ERR(&err));
        if (err.code == ERR_CORRUPT || err.code == ERR_INVALID)
            mark(db, v, n, FAILED);
    }
    block_meta_deinit(&meta);
    if (ok && !tsdb_reload(db, &err)) {
        log_error("Reloading blocks failed", LOG_ERR(&err));
        ok = false;
    }
    return ok;
}

/* An out-of-order block that reaches past what the head has given to blocks: merged with ordinary ones it would lose its
 * mark, and the next start would take its end for theirs and leave out what only the log has. */
static bool is_ahead(struct head *h, const struct block_meta *m)
{
    return !block_meta_is_in_order(m) && m->maxt > time_load(&h->min_valid);
}

/* One plan. False: nothing to do, or it failed. */
static bool merge_next(struct tsdb *db, wall_ms now, const _Atomic bool *stop)
{
    struct block_list all = tsdb_blocks(db, INT64_MIN, INT64_MAX);
    const struct block_meta **metas = mem_alloc_array(all.n, sizeof(struct block_meta *));
    size_t *picked = mem_alloc_array(all.n, sizeof *picked);
    struct block **v = mem_alloc_array(all.n, sizeof(struct block *));
    size_t candidates = 0;
    for (size_t i = 0; i < all.n; i++) {
        if (is_ahead(&db->head, &all.v[i]->meta))
            continue;
        if (tsdb_is_held(db, &all.v[i]->meta, TSDB_MERGED))
            break; /* to go on with newer ones would leave it between larger blocks */
        v[candidates] = all.v[i];
        metas[candidates++] = &all.v[i]->meta;
    }
    size_t n =
        plan_compaction(metas, candidates, &db->ranges, !db->o.no_overlap_compaction, picked);
    for (size_t i = 0; i < n; i++) {
        ASSERT(picked[i] >= i &&
               picked[i] < candidates); /* so nothing is overwritten before it is read */
        v[i] = v[picked[i]];
    }
    bool done = n > 0 && merge_some(db, now, v, n, stop);
    mem_free(metas);
    mem_free(picked);
    mem_free(v);
    block_list_release(&all);
    return done;
}

/* ---- the step ---- */

bool tsdb_wants_maintenance(struct tsdb *db)
{
    return !db->o.read_only && head_is_compactable(&db->head);
}

void tsdb_maintain(struct tsdb *db, wall_ms now, const _Atomic bool *stop)
{
    struct head *h = &db->head;
    int64_t cut_to = INT64_MIN;
    if (db->o.read_only)
        return;
    lock_take(&db->work);
    write_waiting(db);
    tsdb_watch_files(db, WAL_LOOK_RUNNING);
    unsent_sweep(db);
    finish_ooo(h);
    head_collect(h);
    while (!stopped(stop) && head_is_compactable(h) && cut_head(db, now, &cut_to))
        ;
    if (cut_to != INT64_MIN && !stopped(stop)) {
        cut_log(db, cut_to);
        compact_ooo(db, now);
        finish_ooo(h);
    }
    while (!stopped(stop) && !head_is_compactable(h) && merge_next(db, now, stop))
        ;
    struct err reload_err = { 0 };
    if (!stopped(stop) && !tsdb_reload(db, &reload_err))
        log_error("Reloading blocks failed", LOG_ERR(&reload_err));
    lock_give(&db->work);
}
