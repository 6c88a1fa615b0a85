/* The background work of the TSDB: compacting the head into blocks, and small blocks into larger
 * ones.
 *
 * - M1: A run first flushes the data that the WAL, WBL and chunks_head have buffered. It then
 *   writes head blocks while the head spans more than one and a half block durations, checkpoints
 *   the WAL and compacts out-of-order data. Finally it merges blocks until nothing is left to merge
 *   or the head needs compaction again. Retention is applied on every reload of the block list.
 * - M2: A step that fails is logged and retried by the next run. Blocks whose compaction failed
 *   because of their contents are marked, so that it is not retried forever.
 * - M3: Compaction does not wait for appenders or readers. A step that needs them to finish is left
 *   to a later run. */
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

/* ---- buffered writes ---- */

/* Flushes buffered data, and logs when the TSDB enters or leaves the stalled state. */
static void flush_buffered(struct tsdb *db)
{
    struct head *h = &db->head;
    ASSERT(h->has_wal);
    struct err err = { 0 };
    bool ok = wal_maintain(&h->wal, &err);
    if (h->has_wbl)
        ok = wal_maintain(&h->wbl, &err) && ok;
    ok = mapper_flush(&h->mapper, &err) && ok;

    if (!ok && !db->was_stalled)
        log_error("Disk writes are failing, buffering samples in memory", LOG_ERR(&err),
                  LOG_INT("limit_bytes", db->o.stalled_max_bytes));
    if (ok && db->was_stalled)
        log_info("Disk writes recovered, all buffered samples were written");
    db->was_stalled = !ok;
    gauge_set(&db->stats.stalled, ok ? 0 : 1);
}

bool tsdb_is_stalled(struct tsdb *db)
{
    const struct head *h = &db->head;

    /* The WBL counts too, because out-of-order samples are restored only from it. */
    return (h->has_wal && h->wal.is_stalled) || (h->has_wbl && h->wbl.is_stalled);
}

bool tsdb_flush_buffered(struct tsdb *db, struct err *err)
{
    struct head *h = &db->head;
    return !tsdb_is_stalled(db) ||
           (wal_flush(&h->wal, err) && (!h->has_wbl || wal_flush(&h->wbl, err))) ||
           err_wrap(err, "write to WAL");
}

/* ---- head ---- */

/* Compacts the oldest block range of the head and sets *maxt_out to its end. Returns false if an
 * appender may still write to that range or the compaction fails. */
static bool compact_head(struct tsdb *db, wall_ms now, int64_t *maxt_out)
{
    struct head *h = &db->head;
    struct err err = { 0 };
    bool written = false;

    /* An agent writes no blocks and may have replayed a sample of any age, so it drops all old
     * ranges at once. */
    int64_t mint = db->o.agent_mode ? time_load(&h->maxt) - h->o.block_ms / 2 * 3
                                    : time_load(&h->mint),
            maxt = range_end(mint, h->o.block_ms);
    if (!isolation_no_appender_below(&h->isolation, maxt))
        return false;

    if (db->o.agent_mode) {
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
            log_info("Wrote samples from the TSDB head to a new block", LOG_INT("mint", mint),
                     LOG_INT("maxt", maxt), LOG_CSTR("ulid", meta.ulid.text),
                     LOG_INT("samples", meta.stats.samples),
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

static void truncate_wal(struct tsdb *db, int64_t mint)
{
    struct wal_truncation truncation;
    struct err err = { 0 };
    if (!head_plan_wal_truncation(&db->head, &truncation, &err) ||
        !wal_retention_prepare(db, &truncation, &err) ||
        !head_truncate_wal(&db->head, &truncation, mint, &err))
        log_error("Failed to truncate the WAL", LOG_ERR(&err));
    map64_deinit(&truncation.keep);
}

void tsdb_watch_files(struct tsdb *db, enum wal_check how)
{
    struct head *h = &db->head;
    struct wal_truncation truncation = { 0 };
    struct err err = { 0 };
    if (head_watch_files(h, how, &truncation) &&
        (!wal_retention_prepare(db, &truncation, &err) ||
         !head_truncate_wal(h, &truncation, time_load(&h->min_valid), &err)))
        log_error("Failed to rewrite the WAL from memory", LOG_ERR(&err));
    map64_deinit(&truncation.keep);
}

/* ---- out of order ---- */

static int64_t floor_range(int64_t t, int64_t width)
{
    int64_t q = t / width;
    return (t % width < 0 ? q - 1 : q) * width;
}

/* Writes all open out-of-order chunks to chunks_head. Returns the resulting number of out-of-order
 * chunks for each slot; the caller frees the array. */
static uint32_t *map_all_ooo(struct head *h, uint32_t n, bool *any)
{
    uint32_t *counts = mem_alloc_array(n, sizeof *counts);
    for (uint32_t slot = 0; slot < n; slot++) {
        struct head_series *s = head_at(h, slot);
        if (series_ref_load(s) == 0)
            continue;
        struct mutex *lock = &head_stripe(h, s)->lock;
        mutex_lock(lock);
        if (s->extra) {
            series_map_ooo(h, s, NULL);
            counts[slot] = (uint32_t)s->extra->ooo_chunks_count;
            *any |= counts[slot] > 0;
        }
        mutex_unlock(lock);
    }
    return counts;
}

/* Drops the first counts[slot] out-of-order chunks of each series, which are now in blocks, and
 * recomputes the out-of-order time range of the head. */
static void drop_ooo(struct head *h, const uint32_t *counts, uint32_t n)
{
    struct wal_bounds left = WAL_BOUNDS_NONE;
    for (uint32_t slot = 0, slots = head_slots(h); slot < slots; slot++) {
        struct head_series *s = head_at(h, slot);
        if (series_ref_load(s) == 0)
            continue;
        struct mutex *lock = &head_stripe(h, s)->lock;
        mutex_lock(lock);

        struct series_extra *x = s->extra;
        if (x && slot < n && counts[slot]) {
            /* No other code drops these chunks, and a series that has any is not removed. */
            ASSERT(counts[slot] <= x->ooo_chunks_count);
            memmove(x->ooo_chunks, x->ooo_chunks + counts[slot],
                    (x->ooo_chunks_count - counts[slot]) * sizeof *x->ooo_chunks);
            x->ooo_chunks_count -= counts[slot];
        }

        for (size_t i = 0; x && i < x->ooo_chunks_count; i++)
            wal_bounds_join(&left,
                            (struct wal_bounds){ x->ooo_chunks[i].mint, x->ooo_chunks[i].maxt });
        if (x && x->ooo.n)
            wal_bounds_join(&left, (struct wal_bounds){ x->ooo.v[0].t, x->ooo.v[x->ooo.n - 1].t });
        mutex_unlock(lock);
    }

    atomic_store(&h->ooo_mint, left.mint);
    atomic_store(&h->ooo_maxt, left.maxt);
}

static bool write_ooo_blocks(struct tsdb *db, wall_ms now, struct str dir, int64_t mint,
                             int64_t maxt, struct err *err)
{
    struct head *h = &db->head;
    bool ok = true;
    for (int64_t t = floor_range(mint, h->o.block_ms); ok && t <= maxt; t += h->o.block_ms) {
        struct block_meta meta = block_meta_first(tsdb_new_ulid(db, now), t, t + h->o.block_ms);
        bool written = false;
        meta.from_out_of_order = true;
        ok = head_write_block(h, dir, &meta, &written, err);
        counter_add(&db->stats.compactions, ok && written);
        block_meta_deinit(&meta);
    }
    return ok;
}

/* Writes the out-of-order data as blocks and truncates the WBL. finish_ooo() drops the chunks from
 * the head later. */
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
    bool ok = !any || db->o.agent_mode ||
              (write_ooo_blocks(db, now, tsdb_dir(db), mint, maxt, &err) && tsdb_reload(db, &err));
    if (!ok || !any) {
        if (!ok)
            log_error("Compaction of out-of-order data failed", LOG_ERR(&err));
        mem_free(counts);
        return;
    }

    if (h->has_wbl && !wal_truncate(&h->wbl, segment, &err))
        log_warn("Failed to truncate the WAL for out-of-order samples (WBL)", LOG_ERR(&err));

    h->ooo_drop_counts = counts;
    h->ooo_drop_n = n;
    h->ooo_drop_epoch = isolation_next_epoch(&h->isolation);
}

/* Drops the compacted out-of-order chunks once all readers that predate their blocks have closed.
 */
static void finish_ooo(struct head *h)
{
    if (!h->ooo_drop_counts || !isolation_readers_gone(&h->isolation, h->ooo_drop_epoch))
        return;
    drop_ooo(h, h->ooo_drop_counts, h->ooo_drop_n);
    mem_free(h->ooo_drop_counts);
    h->ooo_drop_counts = NULL;
}

bool tsdb_copy_head_to_blocks(struct tsdb *db, wall_ms now, struct str dir, struct err *err)
{
    struct head *h = &db->head;
    const int64_t maxt = time_load(&h->maxt);
    bool ok = true, written, any_ooo = false;

    for (int64_t t = time_load(&h->mint), end; ok && t <= maxt && t < INT64_MAX; t = end) {
        if (__builtin_add_overflow(floor_range(t, h->o.block_ms), h->o.block_ms, &end))
            end = INT64_MAX;
        struct block_meta meta =
            block_meta_first(tsdb_new_ulid(db, now), t, end <= maxt ? end : maxt + 1);
        meta.from_selected_series = true;
        ok = head_write_block(h, dir, &meta, &written, err);
        block_meta_deinit(&meta);
    }

    mem_free(map_all_ooo(h, head_slots(h), &any_ooo));
    return ok && (!any_ooo || write_ooo_blocks(db, now, dir, time_load(&h->ooo_mint),
                                               time_load(&h->ooo_maxt), err));
}

/* ---- blocks ---- */

enum mark {
    FAILED,
    DELETABLE /* A DELETABLE block has no samples left and is removed by the next reload. */
};
static void mark(struct tsdb *db, struct block **v, size_t n, enum mark as)
{
    struct err err = { 0 };
    for (size_t i = 0; i < n; i++) {
        v[i]->meta.failed |= as == FAILED;
        v[i]->meta.deletable |= as == DELETABLE;
        if (!block_meta_write(db->fs, buf_view(&v[i]->dir.text), &v[i]->meta, &err))
            log_warn("Failed to mark a block as failed or deletable in its meta.json",
                     LOG_ERR(&err));
    }
}

/* Returns whether any of the blocks, which are sorted by start time, overlap. */
static bool any_overlap(struct block *const *v, size_t n)
{
    for (size_t i = 1; i < n; i++) {
        ASSERT(v[i - 1]->meta.mint <= v[i]->meta.mint);
        if (v[i]->meta.mint < v[i - 1]->meta.maxt)
            return true;
    }
    return false;
}

/* Compacts the n blocks into one and reloads the block list. Returns false on failure or
 * cancellation. */
static bool merge_blocks(struct tsdb *db, wall_ms now, struct block **v, size_t n,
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
        log_info("Compacted TSDB blocks into a new block", LOG_INT("count", n),
                 LOG_INT("mint", meta.mint), LOG_INT("maxt", meta.maxt),
                 LOG_CSTR("ulid", ulid.text), LOG_F64("duration_seconds", stopwatch_seconds(w)));
        if (!written)
            mark(db, v, n, DELETABLE);
    } else if (err.code != ERR_CANCELLED) {
        counter_add(&db->stats.compactions_failed, 1);
        log_error("Failed to compact TSDB blocks", LOG_ERR(&err));
        if (err.code == ERR_CORRUPT || err.code == ERR_INVALID)
            mark(db, v, n, FAILED);
    }
    block_meta_deinit(&meta);

    if (ok && !tsdb_reload(db, &err)) {
        log_error("Failed to reload the list of TSDB blocks", LOG_ERR(&err));
        ok = false;
    }
    return ok;
}

/* Returns whether m is an out-of-order block that extends past the start of the head. It must not
 * be merged with in-order blocks yet. The result would count as in-order, so the next startup would
 * skip WAL samples before its end that are in no block. */
static bool overlaps_head(struct head *h, const struct block_meta *m)
{
    return !block_meta_is_in_order(m) && m->maxt > time_load(&h->min_valid);
}

/* Plans and runs one compaction. Returns false if there was nothing to do or it failed. */
static bool merge_next(struct tsdb *db, wall_ms now, const _Atomic bool *stop)
{
    struct block_list all = tsdb_blocks(db, INT64_MIN, INT64_MAX);
    const struct block_meta **metas = mem_alloc_array(all.n, sizeof(struct block_meta *));
    size_t *picked = mem_alloc_array(all.n, sizeof *picked);
    struct block **v = mem_alloc_array(all.n, sizeof(struct block *));

    size_t candidates = 0;
    for (size_t i = 0; i < all.n; i++) {
        if (overlaps_head(&db->head, &all.v[i]->meta))
            continue;
        if (tsdb_is_held(db, &all.v[i]->meta, TSDB_MERGED))
            break; /* Merging newer blocks would strand this one between larger blocks. */
        v[candidates] = all.v[i];
        metas[candidates++] = &all.v[i]->meta;
    }

    size_t n =
        plan_compaction(metas, candidates, &db->ranges, !db->o.no_overlap_compaction, picked);
    for (size_t i = 0; i < n; i++) {
        /* The indexes ascend, so no element is overwritten before it is read. */
        ASSERT(picked[i] >= i && picked[i] < candidates);
        v[i] = v[picked[i]];
    }
    bool done = n > 0 && merge_blocks(db, now, v, n, stop);

    mem_free(metas);
    mem_free(picked);
    mem_free(v);
    block_list_release(&all);
    return done;
}

/* ---- the maintenance run ---- */

bool tsdb_wants_maintenance(struct tsdb *db)
{
    return !db->o.read_only && head_is_compactable(&db->head);
}

void tsdb_maintain(struct tsdb *db, wall_ms now, const _Atomic bool *stop)
{
    struct head *h = &db->head;
    int64_t truncated_to = INT64_MIN;
    if (db->o.read_only)
        return;

    mutex_lock(&db->work);
    flush_buffered(db);
    tsdb_watch_files(db, WAL_CHECK_PERIODIC);
    wal_retention_sweep(db);
    finish_ooo(h);
    head_collect(h);

    rwlock_write_lock(&h->index_lock);
    series_budget_age(&h->budget, now);
    rwlock_write_unlock(&h->index_lock);

    while (!stopped(stop) && head_is_compactable(h) && compact_head(db, now, &truncated_to))
        ;
    if (truncated_to != INT64_MIN && !stopped(stop)) {
        truncate_wal(db, truncated_to);
        compact_ooo(db, now);
        finish_ooo(h);
    }

    while (!stopped(stop) && !head_is_compactable(h) && merge_next(db, now, stop))
        ;

    struct err reload_err = { 0 };
    if (!stopped(stop) && !tsdb_reload(db, &reload_err))
        log_error("Failed to reload the list of TSDB blocks", LOG_ERR(&reload_err));
    mutex_unlock(&db->work);
}
