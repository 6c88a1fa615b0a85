/* Converts between samples and their notation in scenarios. Times are in seconds and may have a
 * fraction. Results are allocated in the scenario's arena.
 *
 *      10s=1 20s=stale 30s=NaN            float samples
 *      40s=histogram(3)                   a float histogram with 3 in each of two buckets
 *      50s=int-histogram(3):hint=gauge    also :hint=reset :schema=N :zero_threshold=N :bound=N
 *      60s,70s..90s=5,7..                 a sequence of times and values
 *
 * Programs that use this file must link the tsdb/block module. */
#ifndef TOCSIN_TESTS_LIB_SAMPLES_TEXT_H
#define TOCSIN_TESTS_LIB_SAMPLES_TEXT_H

#include "tsdb/block/chunkenc/aggr.h"
#include "tsdb/block/rechunk.h"

/* Encodes the samples as one chunk. The texts "damaged" and "damaged histograms" give a corrupt
 * chunk, and an empty text gives CHUNK_NONE. */
struct encoded_chunk chunk_of_text(struct str text);

/* Formats the samples, floats first. A histogram is shown as half of its count, its counter reset
 * hint (unless that is "no reset"), its schema and its zero bucket. */
const char *columns_as_text(const struct columns *c);

/* Formats the bit mask of aggregates in a StoreAPI request, as in "count sum". */
const char *aggregates_as_text(unsigned mask);

#endif
