/* The newest samples of series that rules and dashboards look at, decoded. They want the last minutes of the same series again and
 * again, and an open chunk can only be read from its beginning; but what has come since the last time is mostly one sample, and
 * that is in the series' record.
 *
 * Kept for selections that are asked for repeatedly (select_cache_int.h). Everything is dropped when the head is truncated: what is
 * still wanted is back after one reading. Floats only, and only of series without anything out of order or deleted.
 *
 * Thread: any, with the series' stripe held. Bounds: RECENT_SAMPLES_MAX of a series, RECENT_BYTES_MAX in all. */
#ifndef TOCSIN_TSDB_HEAD_RECENT_INT_H
#define TOCSIN_TSDB_HEAD_RECENT_INT_H

#include "model/storage/storage.h"

#include <stdatomic.h>

#define RECENT_SAMPLES_MAX 64
#define RECENT_BYTES_MAX   ((uint64_t)64 << 20)

struct head;
struct head_series;
struct recent {
    int64_t from; /* all samples from here on are there */
    uint16_t n, capacity;
    struct recent_sample {
        int64_t t;
        double v;
    } v[];
};
struct recents {
    _Atomic(struct recent **) *segments; /* as the head's; by slot. NULL: none */
    _Atomic uint64_t bytes;
};
void recents_init(struct recents *r);
void recents_deinit(struct recents *r); /* before the head's pool */

/* Appends the samples in [mint, maxt], if they are known here; all that the series has is visible to the reader. */
bool recent_read(struct head *h, const struct head_series *s, uint32_t slot, int64_t mint,
                 int64_t maxt, struct columns *out);
/* What reading from `mint` on to the end gave. */
void recent_keep(struct head *h, uint32_t slot, int64_t mint, const int64_t *t, const double *v,
                 size_t n);
void recent_drop(struct head *h, uint32_t slot);

#endif
