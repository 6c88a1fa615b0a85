/* Samples and chunks as a scenario writes them down. Times are seconds, and may have a fraction.
 *
 *     10=1 20=stale 30=NaN          floats
 *     40=h3 50=i3:gauge:schema=1    a float or an integer histogram with so many in each of two buckets; :reset :zero=N :bound=N
 *     60..90/10=5+2                 from, to, step; the first value and what each next one has more
 *
 * Programs that use it link block/. */
#ifndef TOCSIN_TESTS_LIB_SAMPLES_TEXT_H
#define TOCSIN_TESTS_LIB_SAMPLES_TEXT_H

#include "tsdb/block/chunkenc/aggr.h"
#include "tsdb/block/rechunk.h"

/* All in the scenario's arena. One chunk; of "damaged" or "damaged histograms" one that cannot be read, of no text CHUNK_NONE. */
struct encoded_chunk chunk_of_text(struct str text);
const char *columns_as_text(
    const struct columns *
        c); /* floats first; a histogram as half its count, its hint unless that is "no reset", schema and zero bucket */

#endif
