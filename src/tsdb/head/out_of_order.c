/* Removes out-of-order data from the head once it is in blocks.
 *
 * Tombstones in the head apply only to in-order samples, because they would otherwise also hide
 * samples that are written into the deleted range later. A deletion therefore flushes out-of-order
 * data to blocks and deletes it there. The head must never return a flushed sample again:
 *
 * - O1: Chunk references only increase, so one watermark identifies the flushed chunks. It is raised
 *   after the blocks are published. A querier ignores the chunks up to the watermark that it read
 *   when it was opened, and the chunks are dropped when all older queriers have closed.
 * - O2: Flushed chunks stay in chunks_head for hours. The WBL records the watermark, and replay
 *   drops them again.
 * - O3: The WAL also has a copy of each sample, which replay loads as in-order if the series has
 *   no newer one. The series stays in the head for as long as that is possible, so that a deletion
 *   finds it and writes a tombstone for the copy. */
#include "tsdb/head/head_int.h"

typedef void extra_visit(struct head *h, struct head_series *s, void *arg);

/* Calls visit, with the stripe lock held, for each series that may have out-of-order data. */
static void for_each_extra(struct head *h, extra_visit *visit, void *arg)
{
    for (uint32_t slot = 0, slots = head_slots(h); slot < slots; slot++) {
        struct head_series *s = head_at(h, slot);
        if (series_ref_load(s) == 0)
            continue;

        struct mutex *lock = &head_stripe(h, s)->lock;
        mutex_lock(lock);
        if (s->extra)
            visit(h, s, arg);
        mutex_unlock(lock);
    }
}

struct wal_bounds series_unflushed_ooo(const struct head *h, const struct head_series *s)
{
    const struct series_extra *x = s->extra;
    struct wal_bounds times = WAL_BOUNDS_NONE;
    for (size_t i = 0; x && i < x->ooo_chunks_count; i++) {
        const struct ooo_chunk *c = &x->ooo_chunks[i];
        if (c->ref > atomic_load(&h->ooo_watermark))
            wal_bounds_join(&times, (struct wal_bounds){ c->mint, c->maxt });
    }
    if (x && x->ooo.n)
        wal_bounds_join(&times, (struct wal_bounds){ x->ooo.v[0].t, x->ooo.v[x->ooo.n - 1].t });
    return times;
}

static void join_unflushed_times(struct head *h, struct head_series *s, void *times)
{
    wal_bounds_join(times, series_unflushed_ooo(h, s));
}

static void map_open_chunk(struct head *h, struct head_series *s, void *arg)
{
    uint64_t *highest_ref = arg;
    series_map_ooo(h, s, NULL);
    for (size_t i = 0; i < s->extra->ooo_chunks_count; i++)
        if (s->extra->ooo_chunks[i].ref > *highest_ref)
            *highest_ref = s->extra->ooo_chunks[i].ref;
}

struct ooo_extent head_map_ooo(struct head *h)
{
    struct ooo_extent extent = { atomic_load(&h->ooo_watermark), WAL_BOUNDS_NONE };
    for_each_extra(h, map_open_chunk, &extent.watermark);

    /* During the first pass, appenders may have added chunks below the watermark. */
    for_each_extra(h, join_unflushed_times, &extent.times);
    return extent;
}

bool head_log_ooo_watermark(struct head *h, uint64_t watermark, struct err *err)
{
    if (watermark == 0)
        return true;

    struct buf record = { 0 };
    record_begin(&record, RECORD_MMAP_MARKERS);
    record_marker_item(&record, WATERMARK_SERIES_REF, watermark);
    const struct wal_item item = { buf_view(&record), WAL_PLAIN, NULL };
    const bool ok = wal_log(&h->wbl, &item, 1, err) && wal_flush(&h->wbl, err);
    buf_deinit(&record);
    return ok;
}

void head_set_ooo_watermark(struct head *h, uint64_t watermark)
{
    atomic_store(&h->ooo_watermark, watermark);
    h->ooo_drop_epoch = isolation_next_epoch(&h->isolation);
    h->ooo_drop_pending = true;
    head_collect_ooo(h);
}

static void drop_flushed_chunks(struct head *h, struct head_series *s, void *remaining_times)
{
    struct series_extra *x = s->extra;
    uint32_t kept = 0;
    for (size_t i = 0; i < x->ooo_chunks_count; i++) {
        const struct ooo_chunk c = x->ooo_chunks[i];
        if (c.ref > atomic_load(&h->ooo_watermark))
            x->ooo_chunks[kept++] = c;
        else if (c.maxt > x->flushed_maxt)
            x->flushed_maxt = c.maxt;
    }
    x->ooo_chunks_count = kept;
    join_unflushed_times(h, s, remaining_times);
}

void head_collect_ooo(struct head *h)
{
    if (!h->ooo_drop_pending || !isolation_readers_gone(&h->isolation, h->ooo_drop_epoch))
        return;

    struct wal_bounds remaining = WAL_BOUNDS_NONE;
    for_each_extra(h, drop_flushed_chunks, &remaining);
    atomic_store(&h->ooo_mint, remaining.mint);
    atomic_store(&h->ooo_maxt, remaining.maxt);
    h->ooo_drop_pending = false;

    /* The stores may have overwritten the time of a sample that was committed during the pass. */
    for_each_extra(h, join_unflushed_times, &remaining);
    if (remaining.mint <= remaining.maxt)
        head_observe_ooo_times(h, remaining.mint, remaining.maxt);
}
