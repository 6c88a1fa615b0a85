/* Chunks of downsampled blocks (encoding 0xff): one chunk holds up to five, one an aggregate, each with a point a window of 5 minutes
 * or 1 hour. A point's time is its window's end, or the last sample's where that comes first.
 *
 *     for each of count, sum, min, max, counter:   uvarint length | encoding byte | <length> bytes      absent: one 0 byte
 *
 * The counter is special. Its chunk begins with the first raw sample, has a running total for each window, and ends with the last raw
 * value at the last window's time: twice the same time. Whoever reads counters over the border of two chunks passes all points through
 * a struct counter_replay, which joins them to one total without resets.
 *
 * Histograms have count (floats), sum and counter (both float histograms).
 *
 * Pure. Format: docs/formats/bucket.md. Upstream: thanos pkg/compact/downsample/aggr.go, ApplyCounterResetsSeriesIterator. */
#ifndef TOCSIN_TSDB_BLOCK_CHUNKENC_AGGR_H
#define TOCSIN_TSDB_BLOCK_CHUNKENC_AGGR_H

#include "model/storage/storage.h"

#include <math.h>

#define CHUNK_AGGR 0xff

enum aggregate { AGGR_COUNT, AGGR_SUM, AGGR_MIN, AGGR_MAX, AGGR_COUNTER, AGGREGATES };

struct aggr_part {
    uint8_t encoding; /* CHUNK_NONE: absent */
    struct str bytes; /* from the sample count on */
};
struct aggr_chunk {
    struct aggr_part parts[AGGREGATES];
};
void aggr_chunk_encode(const struct aggr_chunk *c, struct buf *out);
/* The parts are slices of `bytes`. ERR_CORRUPT. */
MUST_CHECK bool aggr_chunk_decode(struct str bytes, struct aggr_chunk *c, struct err *err);

/* Appends all points of a part, a counter's doubled last time included; an absent part has none. ERR_CORRUPT. */
MUST_CHECK bool aggr_part_read(const struct aggr_part *p, struct columns *out, struct err *err);

/* Makes one growing total of counter points, chunk after chunk. Zeroed at the start of a series. */
struct counter_replay {
    bool began;
    int64_t t;
    double last, total;
};
/* True: *total is the value at t. False: the point says nothing new (NaN, an older time, the last raw value). */
static inline bool counter_replay_step(struct counter_replay *r, int64_t t, double v, double *total)
{
    if (isnan(v) || (r->began && t < r->t))
        return false;
    bool is_new = !r->began || t > r->t;
    if (is_new) {
        r->total = !r->began ? v : v >= r->last ? r->total + (v - r->last) : r->total + v;
        r->t = t;
        r->began = true;
        *total = r->total;
    }
    r->last = v;
    return is_new;
}
/* The same in place, for the floats from the index `from` on. */
void counter_replay_columns(struct counter_replay *r, struct columns *c, size_t from);

#endif
