/* Converts between samples and their notation in scenarios. Times are in seconds and may have a
 * fraction. Results are allocated in the scenario's arena.
 *
 *      10=1 20=stale 30=NaN    float samples
 *      40=h3                   a float histogram with a count of 3 in each of two buckets
 *      50=i3:gauge:schema=1    an integer histogram; other modifiers: :reset :zero=N :bound=N
 *      60..90/10=5+2           start..end/step = first value + increment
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

#endif
