/* The storage batch of one received request, shared by remote write and OTLP. It applies the common
 * checks and limits, counts what was written and collects errors. Only one thread may use a batch.
 */
#ifndef TOCSIN_REMOTE_RECEIVE_BATCH_INT_H
#define TOCSIN_REMOTE_RECEIVE_BATCH_INT_H

#include "base/buf.h"
#include "remote/histogram.h"
#include "remote/receive.h"

struct in_batch {
    const struct receiver_options *options;
    struct appender *appender;
    struct arena scratch; /* Holds one histogram or exemplar at a time. */
    int64_t latest;       /* Later timestamps are rejected. */
    bool partial;         /* Rejected items are skipped, and the rest is committed. */
    bool skips_oversized; /* A series that exceeds a limit makes the batch partial. */
    size_t room;          /* The remainder of REMOTE_EXPANDED_BYTES_MAX. */
    uint64_t written[WRITE_KINDS];
    struct buf problems; /* Error messages, one per line. */
    struct buf shown;    /* Holds the result of in_batch_format_labels(). */
    int status;          /* The HTTP status of the worst error, or 0. */

    /* Set by in_batch_end() if the storage has the samples, even if they are not on disk yet. */
    bool committed;
};

/* Opens a batch. On failure, *out is the error response, and in_batch_end() must not be called. */
MUST_CHECK bool in_batch_begin(struct in_batch *batch, const struct receiver_options *options,
                               wall_ms now, bool partial, struct arena *arena,
                               struct write_response *out);

/* Commits or rolls back the batch, releases it and sets *out to the response. */
void in_batch_end(struct in_batch *batch, struct arena *arena, struct write_response *out);

/* The cost of items in addition to their strings, in bytes. It approximates their memory use until
 * the commit. A histogram costs more, because it may cause its chunk to be rewritten. */
enum {
    COST_ITEM = 128,
    COST_LABEL = 16,
    COST_BUCKET = 8,
    COST_HISTOGRAM = 4096,
    COST_PROBLEM = 512
};

/* Rejects the whole request as too large. Always returns false. */
bool in_batch_too_large(struct in_batch *batch);

/* Charges bytes to the request. If the limit is exceeded, rejects the whole request and returns
 * false. */
static inline bool in_batch_spend(struct in_batch *batch, size_t bytes)
{
    if (UNLIKELY(bytes > batch->room))
        return in_batch_too_large(batch);
    batch->room -= bytes;
    return true;
}

/* Call this before reporting a series that exceeds a limit, so that the other series can be kept.
 * Senders do not know the limits and would include that series in request after request. */
void in_batch_allow_oversized_skip(struct in_batch *batch);

/* Charges a label set before its strings are examined. Reports an error and returns false if the
 * set or the request is too large. */
bool in_batch_spend_labels(struct in_batch *batch, struct labels labels);

/* Charges an exemplar. The labels of its series count again, because storage uses them to look it
 * up. */
bool in_batch_spend_exemplar(struct in_batch *batch, struct labels series);

/* These call append_sample() and append_histogram(), preceded by append_start() if start_zeros is
 * set. The resolution of a histogram is reduced if necessary. */
enum append_status in_batch_sample(struct in_batch *batch, series_ref *ref,
                                   const struct labels *labels, int64_t start, int64_t t, double v);
enum append_status in_batch_histogram(struct in_batch *batch, series_ref *ref,
                                      const struct labels *labels,
                                      struct histogram_message *histogram);

/* Adds an error to the response. Returns whether the caller should continue with the request. */
bool in_batch_problem(struct in_batch *batch, int status, const char *fmt, ...) PRINTF_LIKE(3, 4);

/* Formats labels for an error message. The result is valid until the next call, and is empty once
 * the response is full. */
struct str in_batch_format_labels(struct in_batch *batch, struct labels labels);

/* Reports that storage rejected an item of the series. Returns whether to continue. */
bool in_batch_rejected(struct in_batch *batch, enum append_status status, struct labels labels);

/* Returns whether the labels include a metric name, have no empty label name and are valid UTF-8.
 */
bool in_batch_labels_valid(struct labels labels);

#endif
