/* Collects the series of a classic histogram and converts them to a native histogram with custom
 * buckets. The result matches that of Prometheus's util/convertnhcb. */
#ifndef TOCSIN_MODEL_EXPFMT_CLASSIC_INT_H
#define TOCSIN_MODEL_EXPFMT_CLASSIC_INT_H

#include "model/histogram.h"

struct classic_bucket {
    double le, count;
};

struct classic { /* A histogram under construction. A zeroed or reset struct is empty. */
    struct classic_bucket *buckets; /* Cumulative counts, sorted by le. */
    size_t buckets_count, capacity;
    double count, sum;
    bool has_count, broken;
};
void classic_deinit(struct classic *classic);
void classic_reset(struct classic *classic);

/* Adds a cumulative bucket. A bucket that is inconsistent with the others sets `broken`. */
void classic_add_bucket(struct classic *classic, double le, double count);
void classic_set_count(struct classic *classic, double count);

/* Builds the native histogram in the arena. Sets *h if all counts are integers, and *fh otherwise.
 * Returns false if the input is inconsistent or the count differs from the +Inf bucket. */
bool classic_convert(struct classic *classic, struct arena *arena, const struct int_histogram **h,
                     const struct float_histogram **fh);

#endif
