/* A cache of the newest decoded samples of series that are queried repeatedly. Rules and dashboards
 * read the last few minutes of the same series over and over, but a chunk can only be decoded from
 * its start. Usually just one sample has been added since the previous read, and that sample is
 * available in the series struct.
 *
 * Only series from the select cache (select_cache_int.h) are cached, and only if they hold floats
 * and have no out-of-order samples or tombstones. Head truncation empties the cache; the next read
 * fills it again. The limits are RECENT_SAMPLES_MAX per series and RECENT_BYTES_MAX in total.
 *
 * The functions may be called on any thread, with the stripe lock of the series held. */
#ifndef TOCSIN_TSDB_HEAD_RECENT_INT_H
#define TOCSIN_TSDB_HEAD_RECENT_INT_H

#include "model/storage/storage.h"

#include <stdatomic.h>

#define RECENT_SAMPLES_MAX 64

/* An entry for five minutes is about half as large as the series itself. Caching all series that
 * the rules of a large server read would add more to its memory than it saves in CPU time. */
#define RECENT_BYTES_MAX ((uint64_t)4 << 20)

struct head;
struct head_series;
struct recent {
    int64_t from; /* The entry has every sample from this time onward. */
    uint16_t n, capacity;
    struct recent_sample {
        int64_t t;
        double v;
    } v[];
};
struct recents {
    /* Indexed by slot, in segments like those of the head. Missing segments and entries are NULL.
     */
    _Atomic(struct recent **) *segments;
    _Atomic uint64_t bytes;
};
void recents_init(struct recents *r);

/* Frees the table. Must be called before the head's pool is freed. */
void recents_deinit(struct recents *r);

/* Appends the samples in [mint, maxt] to out, or returns false if the cache does not cover the
 * range. All samples of the series must be visible to the reader. */
bool recent_read(struct head *h, const struct head_series *s, uint32_t slot, int64_t mint,
                 int64_t maxt, struct columns *out);

/* Caches a copy of the n samples that the series has from mint to its end. Does nothing if a limit
 * is exceeded. */
void recent_keep(struct head *h, uint32_t slot, int64_t mint, const int64_t *t, const double *v,
                 size_t n);

/* Frees the entry of a slot, if it has one. */
void recent_drop(struct head *h, uint32_t slot);

#endif
