/* Merges several queriers into one. Series with equal labels become one series, and label names and
 * values become one sorted list. If two samples have the same timestamp, the one from the earlier
 * source is kept.
 *
 * The merged querier owns its sources and closes them. If an optional source, such as a remote read
 * endpoint, fails, its error becomes a warning (see querier_warnings()) and the result
 * omits its data. ERR_CANCELLED and the timeout of the query are still returned as errors.
 *
 * A select reaches all sources before the first series is read from any of them. Remote sources use
 * that to send their requests together. */
#ifndef TOCSIN_MODEL_STORAGE_MERGE_H
#define TOCSIN_MODEL_STORAGE_MERGE_H

#include "model/storage/storage.h"

struct merge_source {
    struct querier *querier;
    bool optional;
};

/* Creates a merged querier in the arena and takes ownership of the sources. If there is only one
 * source and it is not optional, returns that source. */
struct querier *merge_querier(struct arena *arena, const struct merge_source *sources, size_t n,
                              int64_t mint, int64_t maxt);

/* Returns a querier in the same arena that owns `inner`, and has its data and one more warning. */
struct querier *querier_with_warning(struct querier *inner, struct str warning);

/* Merges sets that are in label order. The sets are read lazily and must outlive the result. */
struct series_set *merge_series_sets(struct arena *arena, struct series_set **v, size_t n);

/* Merges series that have the same labels. */
struct series *merge_series(struct arena *arena, struct series **v, size_t n);

/* Merges two ascending runs of samples at the end of c. The runs start at the indexes first_run and
 * second_run of the floats, and at first_h_run and second_h_run of the histograms. At equal times
 * the first run's sample is kept, whatever the sample types. Runs that do not interleave cost
 * nothing. */
void columns_join_runs(struct columns *c, size_t first_run, size_t first_h_run, size_t second_run,
                       size_t second_h_run);

/* Returns the first index in [low, high) whose time is at least t, or high if there is none. The
 * times must be ascending. */
size_t merge_find_time(const int64_t *times, size_t low, size_t high, int64_t t);

#endif
