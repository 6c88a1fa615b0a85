/* A classic histogram whose series are gathered one by one, and made into a native one with custom buckets.
 * Upstream: prometheus util/convertnhcb. */
#ifndef TOCSIN_MODEL_EXPFMT_CLASSIC_INT_H
#define TOCSIN_MODEL_EXPFMT_CLASSIC_INT_H

#include "model/histogram.h"

struct classic_bucket {
    double le, count;
};
struct classic {              /* zeroed, or reset */
    struct classic_bucket *v; /* by le */
    size_t n, capacity;
    double count, sum;
    bool has_count, broken;
};
void classic_deinit(struct classic *c);
void classic_reset(struct classic *c);
void classic_bucket(struct classic *c, double le,
                    double count); /* one that contradicts the others breaks it */
void classic_count(struct classic *c, double count);
/* In the arena: *h if all counts are whole, else *fh. False: it was broken, or its count is not that of the last bucket. */
bool classic_convert(struct classic *c, struct arena *a, const struct int_histogram **h,
                     const struct float_histogram **fh);

#endif
