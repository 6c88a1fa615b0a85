/* Penalty deduplication: merges the samples of replicas that scraped the same target at different
 * times, without increasing the sample rate. The algorithm is that of Thanos. Queries and vertical
 * compaction both use it.
 *
 * Two inputs are merged as follows. The next output is the earliest eligible sample, and the first
 * input wins a tie. After an output at time t, the samples of the same input up to t are no longer
 * eligible. The other input gets a penalty: its samples up to t + 2 * (t - p) are no longer
 * eligible, where p is the time of the previous output, or up to t + 5 s after the first output.
 * The merge therefore stays with one input until that input misses about two samples.
 *
 * More inputs, called lanes, are merged from the left: ((0, 1), 2) and so on. For counters,
 * whenever one of these merges changes its input, each lane in it whose next value is below the
 * previous output is raised to that output, so that the change does not look like a counter reset.
 *
 * The functions keep all state in their arguments and may be called on any thread. */
#ifndef TOCSIN_TSDB_BLOCK_PENALTY_H
#define TOCSIN_TSDB_BLOCK_PENALTY_H

#include "tsdb/block/rechunk.h"

struct penalty_lane {
    /* The caller sets these and zeroes the rest. The arrays are borrowed. */
    const void *times; /* the first of `count` ascending int64_t timestamps in milliseconds */
    size_t stride_bytes, count;
    const double *counter; /* values (NaN for histograms) if the lanes are counters, or NULL */

    /* The lane's earliest eligible sample, and the amount to add to its counter value. */
    size_t at;
    double offset;

    /* The merge of this lane with the result of all lanes before it. Private. */
    struct penalty_stage {
        const struct penalty_lane *source; /* has the stage's current sample; NULL at the end */
        int64_t t;                         /* of the current sample */
        enum { PENALTY_NEITHER, PENALTY_LEFT, PENALTY_OWN } previous_input;
        int64_t previous_t;
        double previous_value;
        int64_t left_skip_t; /* The result of the earlier lanes is not eligible up to this time. */
    } stage;
};

/* Iterate over the merged samples of count > 0 lanes. Each returns the lane whose sample `at` is
 * the next output, or NULL at the end, after which penalty_next() must not be called again. */
const struct penalty_lane *penalty_first(struct penalty_lane *lanes, size_t count);
const struct penalty_lane *penalty_next(struct penalty_lane *lanes, size_t count);

/* A raw_merger that replaces the contents of `out` with the merge of a and b. Counters are not
 * adjusted. A histogram that follows a change of input is copied to `arena` and loses its counter
 * reset hint. */
void penalty_merge(const struct raw_samples *a, const struct raw_samples *b, struct arena *arena,
                   struct raw_samples *out);

#endif
