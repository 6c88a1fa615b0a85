/* A lane is a sequence of chunks that is read as the samples of one replica. This file decodes such
 * chunks for both kinds of deduplication. A lane is used by one thread. */
#ifndef TOCSIN_LONGTERM_QUERIER_LANE_INT_H
#define TOCSIN_LONGTERM_QUERIER_LANE_INT_H

#include "longterm/querier/dedup.h"

/* The state that carries over from one chunk of a lane to the next. Set the first four members and
 * zero the rest. */
struct view_lane_reader {
    enum view_aggregate aggregate;
    bool remove_resets; /* Floats are turned into a counter without resets. */
    int64_t mint, maxt; /* Samples outside are dropped. */

    bool exhausted; /* A sample at maxt has been read. Otherwise, mint moves past each sample. */
    struct counter_replay replay;
};

/* Appends the samples of the lane's next chunk that are later than all samples before them. Fails
 * with ERR_CORRUPT or ERR_INVALID if the chunk cannot be decoded. */
MUST_CHECK bool view_lane_reader_append(struct view_lane_reader *reader,
                                        const struct store_chunk *chunk, struct columns *out,
                                        struct err *err);

/* Append the counter aggregate of a downsampled chunk, with about the values and the resets of the
 * raw samples. They fail like view_lane_reader_append().
 *
 * For floats, the increase stays exact. Histograms need this only if the chunk was not cut at their
 * resets, as by Thanos. The increase of up to two windows is then counted again after the chunk. */
[[nodiscard]] bool view_float_counter_read(const struct store_chunk *chunk, struct columns *out,
                                           struct err *err);
[[nodiscard]] bool view_histogram_counter_read(const struct store_chunk *chunk, struct columns *out,
                                               struct err *err);

/* Removes the samples outside [mint, maxt], starting at the given indexes. The samples
 * must be in ascending order. */

void view_lane_trim(struct columns *samples, size_t first_float, size_t first_histogram,
                    int64_t mint, int64_t maxt);

/* The decoded samples of a lane. It is filled through `samples`, and then indexed. */
struct view_lane {
    struct columns samples;
    /* The histogram at each index, or NULL for a float. The array is NULL if all samples are
     * floats. */
    const struct float_histogram **histograms;
};

/* Merges the histograms into samples.t and samples.v, so that one index addresses all samples. A
 * histogram has the value NaN there, or the staleness marker if it is one. */
void view_lane_index(struct view_lane *lane);

/* Appends a copy of the histogram at an index to `out`. */
void view_lane_copy_histogram(const struct view_lane *lane, size_t index, struct columns *out);

/* Appends the sample at an index to `out`. If it is a float, it gets the given value. */
static inline void view_lane_emit(const struct view_lane *lane, size_t index, double value,
                                  struct columns *out)
{
    if (lane->histograms && lane->histograms[index])
        view_lane_copy_histogram(lane, index, out);
    else
        columns_push(out, lane->samples.t[index], value);
}

void view_lane_deinit(struct view_lane *lane);

#endif
