/* Bucket iteration and bounds that the histogram source files share. */
#ifndef TOCSIN_MODEL_HISTOGRAM_INT_H
#define TOCSIN_MODEL_HISTOGRAM_INT_H

#include "model/histogram.h"

#define HISTOGRAM_MANTISSAS 256 /* The number of buckets per power of two in the highest schema. */
extern const double histogram_mantissas[HISTOGRAM_MANTISSAS];

/* An iterator over the buckets of one side, in index order. */
struct side_cursor {
    const struct histogram_span *spans;
    size_t spans_count;
    size_t span, in_span;
    int32_t index; /* The index of the bucket that histogram_side_next() returned last. */
    int32_t next_index;
    size_t bucket; /* The position of that bucket in the array of counts. */
    size_t next_bucket, buckets_count;
};
struct side_cursor histogram_side_start(const struct histogram_span *spans, size_t spans_count,
                                        size_t buckets_count);
bool histogram_side_next(struct side_cursor *cursor);

/* Returns true if the custom bounds are equal. */
bool histogram_same_bounds(const struct float_histogram *a, const struct float_histogram *b);

/* Returns a + b. Indexes from corrupt data wrap around, which avoids undefined behaviour. */
static inline int32_t index_add(int32_t a, int32_t b)
{
    return (int32_t)((uint32_t)a + (uint32_t)b);
}

#endif
