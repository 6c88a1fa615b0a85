/* Several queriers as one: series with equal labels become one series, samples at equal times one sample, label names
 * and values one sorted list. Which of two samples with the same time wins is the first source's, in the order given.
 *
 * The merged querier owns its sources and closes them. A source whose `optional` flag is set may fail: its error becomes
 * a warning (querier_warnings) and the answer is without it, as remote read and peers are used. Not so ERR_CANCELLED. */
#ifndef TOCSIN_MODEL_STORAGE_MERGE_H
#define TOCSIN_MODEL_STORAGE_MERGE_H

#include "model/storage/storage.h"

struct merge_source {
    struct querier *querier;
    bool optional;
    /* Of a series that earlier sources have, too, it gives no samples that are less than so far from theirs: it fills holes. Two servers that ask
     * the same target at nearly the same time disagree about who was first, and a counter would seem to have gone back. 0: it gives all. */
    int64_t apart_ms;
};

/* Takes the queriers, also when it fails. With one source that is not optional the source itself is returned. */
struct querier *merge_querier(struct arena *a, const struct merge_source *sources, size_t n,
                              int64_t mint, int64_t maxt);

/* Sets in label order as one. The sets are read lazily; `v` is kept. */
struct series_set *merge_series_sets(struct arena *a, struct series_set **v, size_t n);
/* Series with the same labels as one. */
struct series *merge_series(struct arena *a, struct series **v, size_t n);

/* c holds two runs of samples, each ascending: [n0, n1) and [n1, n) of the floats, [hn0, hn1) and [hn1, hn) of the
 * histograms. Merges them. At equal times the first run's sample is kept, whatever the sample types. Runs that
 * do not interleave cost nothing. */
void columns_join_runs(struct columns *c, size_t n0, size_t hn0, size_t n1, size_t hn1);
/* The first of the ascending times [low, high) that is not before t; high: all are. */
size_t times_find_from(const int64_t *times, size_t low, size_t high, int64_t t);

#endif
