/* Removes out-of-order data from the head once it is in blocks.
 *
 * Tombstones in the head apply only to in-order samples, because they would otherwise also hide
 * samples that are written into the deleted range later. A deletion therefore flushes out-of-order
 * data to blocks and deletes it there. The head must never return a flushed sample again:
 *
 * - O1: Chunk references only increase, so one watermark identifies the flushed chunks. It is
 *   raised after the blocks are published. A querier ignores the chunks up to the watermark that it
 *   read when it was opened, and the chunks are dropped when all older queriers have closed.
 * - O2: Flushed chunks stay in chunks_head for hours. The WBL records the watermark, and replay
 *   drops them again.
 * - O3: The WAL also has a copy of each sample, which replay loads as in-order if the series has
 *   no newer one. The series stays in the head for as long as that is possible, so that a deletion
 *   finds it and writes a tombstone for the copy. */
#include "tsdb/head/head_int.h"

typedef void extra_visit(struct head *head, struct head_series *series, void *arg);

/* Calls visit, with the stripe lock held, for each series that may have out-of-order data. */
static void for_each_extra(struct head *head, extra_visit *visit, void *arg)
{
    for (uint32_t slot = 0, slots = head_slots(head); slot < slots; slot++) {
        struct head_series *series = head_at(head, slot);
        if (series_ref_load(series) == 0)
            continue;

        struct mutex *lock = &head_stripe(head, series)->lock;
        mutex_lock(lock);
        if (series->extra)
            visit(head, series, arg);
        mutex_unlock(lock);
    }
}

struct wal_bounds series_unflushed_ooo(const struct head *head, const struct head_series *series)
{
    const struct series_extra *extra = series->extra;
    struct wal_bounds times = WAL_BOUNDS_NONE;
    for (size_t i = 0; extra && i < extra->ooo_chunks_count; i++) {
        const struct ooo_chunk *c = &extra->ooo_chunks[i];
        if (c->ref > atomic_load(&head->ooo.watermark))
            wal_bounds_join(&times, (struct wal_bounds){ c->mint, c->maxt });
    }
    if (extra && extra->ooo.n)
        wal_bounds_join(&times,
                        (struct wal_bounds){ extra->ooo.v[0].t, extra->ooo.v[extra->ooo.n - 1].t });
    return times;
}

static void join_unflushed_times(struct head *head, struct head_series *series, void *times)
{
    wal_bounds_join(times, series_unflushed_ooo(head, series));
}

static void map_open_chunk(struct head *head, struct head_series *series, void *arg)
{
    uint64_t *highest_ref = arg;
    series_map_ooo(head, series, /*markers=*/NULL);
    for (size_t i = 0; i < series->extra->ooo_chunks_count; i++)
        if (series->extra->ooo_chunks[i].ref > *highest_ref)
            *highest_ref = series->extra->ooo_chunks[i].ref;
}

struct ooo_extent head_map_ooo(struct head *head)
{
    struct ooo_extent extent = { atomic_load(&head->ooo.watermark), WAL_BOUNDS_NONE };
    for_each_extra(head, map_open_chunk, &extent.watermark);

    /* During the first pass, appenders may have added chunks below the watermark. */
    for_each_extra(head, join_unflushed_times, &extent.times);
    return extent;
}

bool head_log_ooo_watermark(struct head *head, uint64_t watermark, struct err *err)
{
    if (watermark == 0)
        return true;

    struct buf record = { 0 };
    record_begin(&record, RECORD_MMAP_MARKERS);
    record_marker_item(&record, WATERMARK_SERIES_REF, watermark);
    const struct wal_item item = { buf_view(&record), WAL_PLAIN, NULL };
    const bool ok = wal_log(&head->wbl, &item, 1, err) && wal_flush(&head->wbl, err);
    buf_deinit(&record);
    return ok;
}

void head_set_ooo_watermark(struct head *head, uint64_t watermark)
{
    atomic_store(&head->ooo.watermark, watermark);
    head->ooo.drop_epoch = isolation_next_epoch(&head->isolation);
    head->ooo.drop_pending = true;
    head_collect_ooo(head);
}

static void drop_flushed_chunks(struct head *head, struct head_series *series,
                                void *remaining_times)
{
    struct series_extra *extra = series->extra;
    uint32_t kept = 0;
    for (size_t i = 0; i < extra->ooo_chunks_count; i++) {
        const struct ooo_chunk c = extra->ooo_chunks[i];
        if (c.ref > atomic_load(&head->ooo.watermark))
            extra->ooo_chunks[kept++] = c;
        else if (c.maxt > extra->flushed_maxt)
            extra->flushed_maxt = c.maxt;
    }
    extra->ooo_chunks_count = kept;
    join_unflushed_times(head, series, remaining_times);
}

void head_collect_ooo(struct head *head)
{
    if (!head->ooo.drop_pending || !isolation_readers_gone(&head->isolation, head->ooo.drop_epoch))
        return;

    struct wal_bounds remaining = WAL_BOUNDS_NONE;
    for_each_extra(head, drop_flushed_chunks, &remaining);
    atomic_store(&head->ooo.mint, remaining.mint);
    atomic_store(&head->ooo.maxt, remaining.maxt);
    head->ooo.drop_pending = false;

    /* The stores may have overwritten the time of a sample that was committed during the pass. */
    for_each_extra(head, join_unflushed_times, &remaining);
    if (remaining.mint <= remaining.maxt)
        head_observe_ooo_times(head, remaining.mint, remaining.maxt);
}
