/* The fast path of series.c, which almost every float sample takes. It is in a header so that the
 * commit loop can inline it. The caller holds the stripe lock of the series. */
#ifndef TOCSIN_TSDB_HEAD_APPEND_FAST_INT_H
#define TOCSIN_TSDB_HEAD_APPEND_FAST_INT_H

#include "tsdb/head/head_int.h"

#define FLOAT_SAMPLES_MAX (2 * SAMPLES_PER_CHUNK)

/* Sets the newest sample. The stores are atomic because appenders read these fields without the
 * stripe lock; append.c checks them again under the lock. */
static inline void series_set_last(struct head_series *series, int64_t t, uint64_t v)
{
    __atomic_store_n(&series->floats.t, t, __ATOMIC_RELAXED);
    __atomic_store_n(&series->floats.v, v, __ATOMIC_RELAXED);
}

/* Moves the older of the series' two commit entries to the stripe's overflow list if a reader still
 * needs it (invariant C4 in series.c). */
void series_spill_commit(struct head *head, struct head_series *series, uint32_t slot);

/* Counts a new in-order sample and records the commit that wrote it, for read isolation. */
static inline void series_record_commit(struct head *head, struct head_series *series,
                                        uint32_t slot, uint32_t commit)
{
    if (commit != 0 && series->commit[0] != commit) {
        if (UNLIKELY(series->commit[1] != 0 &&
                     (isolation_needed(&head->isolation, series->commit[1]) ||
                      head_stripe(head, series)->old_count)))
            series_spill_commit(head, series, slot);
        series->commit[1] = series->commit[0];
        series->total_before[1] = series->total_before[0];
        series->commit[0] = commit;
        series->total_before[0] = series->total;
    }
    series->total++;
}

/* Returns whether the open float chunk must be cut before a sample at time t is appended. */
static inline bool series_floats_are_full(const struct head_series *series, int64_t t)
{
    return t >= series->cut_at || series->floats.n >= FLOAT_SAMPLES_MAX ||
           xor_bytes(&series->floats) > FLOAT_CHUNK_BYTES_MAX;
}

/* Appends a float if its encoding adds only a few bits to the open chunk. Otherwise returns false
 * and changes nothing; the caller then uses series_append_float(). */
static inline bool series_append_fast(struct head *head, struct head_series *series, uint32_t slot,
                                      int64_t t, uint64_t v, uint32_t commit)
{
    size_t last = xor_bytes(&series->floats) - 1;
    /* The slow path plans the end of a chunk when it has a quarter of its samples. */
    if (series->open != OPEN_FLOAT || t <= series->floats.t ||
        series->floats.n == SAMPLES_PER_CHUNK / 4 || series_floats_are_full(series, t) ||
        piece_room(last) < XOR_FAST_PATH_ROOM ||
        !xor_append_fast(&series->floats, series->bytes->bytes + piece_offset(last), t, v))
        return false;
    series_set_last(series, t, v);
    series_record_commit(head, series, slot, commit);
    return true;
}

#endif
