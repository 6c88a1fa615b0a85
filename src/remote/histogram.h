/* Encodes and decodes the prometheus.Histogram message, which is the same in remote write 1.0 and
 * 2.0, remote read and Thanos responses. The functions may be called on any thread. */
#ifndef TOCSIN_REMOTE_HISTOGRAM_H
#define TOCSIN_REMOTE_HISTOGRAM_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "model/histogram.h"

/* The limit for each list of a histogram, such as its positive buckets. */
#define REMOTE_BUCKETS_MAX 65536

struct histogram_message {
    /* Milliseconds. The start timestamp exists only in version 2.0 and is 0 if absent. */
    int64_t t, start;
    bool is_float; /* Selects fh instead of h. */
    struct int_histogram h;
    struct float_histogram fh;
};

/* Decodes a message, with its lists in the arena. Only the encoding is validated. Fails with
 * ERR_INVALID if it is malformed, and with ERR_LIMIT if a list is too long. */
MUST_CHECK bool histogram_message_read(struct arena *arena, struct str message,
                                       struct histogram_message *out, struct err *err);

/* Merges buckets if the resolution is higher than the storage supports. An inconsistent histogram
 * keeps its buckets, so that validation later reports the actual defect. */
void histogram_message_reduce(struct arena *arena, struct histogram_message *histogram);

/* Appends the fields of the message, without an enclosing tag. Encodes h, or fh if h is NULL. */
void histogram_message_write(struct buf *out, int64_t t, const struct int_histogram *h,
                             const struct float_histogram *fh);

#endif
