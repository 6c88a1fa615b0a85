/* prometheus.Histogram, the same message in remote write 1.0 and 2.0, in remote read and in Thanos's answers. Thread: any; pure. */
#ifndef TOCSIN_LONGTERM_REMOTE_HISTOGRAM_H
#define TOCSIN_LONGTERM_REMOTE_HISTOGRAM_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "model/histogram.h"

#define REMOTE_BUCKETS_MAX 65536 /* of one histogram's side */

struct histogram_message {
    int64_t t, start; /* start: of 2.0; 0: not said */
    bool is_float;    /* fh is what it says, else h */
    struct int_histogram h;
    struct float_histogram fh;
};
/* Lists are in the arena. Nothing is checked but the encoding. ERR_INVALID, ERR_LIMIT. */
MUST_CHECK bool histogram_message_read(struct arena *a, struct str message,
                                       struct histogram_message *out, struct err *err);
/* Senders may have a finer resolution than is kept: buckets are put together then. What contradicts itself keeps its buckets, for the
 * check to refuse it for them. */
void histogram_message_lower(struct arena *a, struct histogram_message *m);
/* One of the two; fields only, without a tag. */
void histogram_message_write(struct buf *b, int64_t t, const struct int_histogram *h,
                             const struct float_histogram *fh);

#endif
