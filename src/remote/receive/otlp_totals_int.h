/* Running totals for OTLP metrics with delta temporality (the feature otlp-deltatocumulative).
 *
 * There is one total for each stored series, so a classic histogram has one for each bucket. A
 * request changes the totals through a transaction, which takes effect only if the storage commits
 * the samples. A client can therefore retry any request without losing or repeating a delta.
 *
 * Several OTLP streams can have the same labels, for example those of two processes. They share a
 * total, and the order of the deltas is checked for each stream.
 *
 * The first delta of a request locks the totals until the transaction ends. Requests without deltas
 * do not take the lock. Totals are kept only in memory. */
#ifndef TOCSIN_REMOTE_RECEIVE_OTLP_TOTALS_INT_H
#define TOCSIN_REMOTE_RECEIVE_OTLP_TOTALS_INT_H

#include "base/clock.h"
#include "base/lock.h"
#include "base/map.h"
#include "model/histogram.h"
#include "model/labels.h"

/* A total that has not changed for this long is discarded, and its series restarts from zero. */
#define TOTALS_IDLE_MS (5 * 60 * 1000)

struct otlp_totals {
    size_t bytes_max;

    /* Protects the following fields. Rank 1. */
    struct mutex lock;
    struct map series;
    size_t bytes;
    wall_ms swept_at;
};

/* Initializes an empty set of totals that may use up to bytes_max. */
void otlp_totals_init(struct otlp_totals *totals, size_t bytes_max);
void otlp_totals_deinit(struct otlp_totals *totals);

/* The value of a series over an interval: either one delta or a total. */
struct interval_value {
    int64_t start_ns, end_ns; /* Unix time. */
    uint64_t layout;          /* Identifies explicit bucket bounds. A change restarts the total. */
    uint64_t stream;          /* Identifies the OTLP stream of the latest delta. */
    double number;
    const struct int_histogram *histogram; /* NULL for a number. */
};

/* The changes of one request, for use on one thread. The caller sets the first two fields and
 * zeroes the others. */
struct totals_transaction {
    struct otlp_totals *totals;
    wall_ms now;

    bool is_locked;
    struct map changed;
    size_t bytes; /* The size of the totals if the transaction is committed. */

    /* The results of the last otlp_totals_add(), until they are accepted. */
    struct total *pending, *pending_stream;
};

enum totals_result {
    /* The caller stores the total and, if that succeeds, calls otlp_totals_accept(). */
    TOTALS_ADDED,
    TOTALS_DEFERRED, /* No timestamp is free. The next sample of the series has the delta. */
    TOTALS_DROPPED,  /* The delta is repeated, out of order, or starts before its stream. */
    TOTALS_FULL,     /* The total would exceed the memory limit. */
};

/* Adds the delta in *value to the total of a series. With TOTALS_ADDED, *value is then the new
 * total, and its histogram is valid until the next call or the reset of scratch. The sample
 * belongs at its end_ns, which may be later than that of the delta. The labels must be UTF-8,
 * and a histogram must have passed int_histogram_check(). */
enum totals_result otlp_totals_add(struct totals_transaction *transaction, struct arena *scratch,
                                   struct labels series, struct interval_value *value);

/* Makes the result of the last otlp_totals_add() a part of the transaction. */
void otlp_totals_accept(struct totals_transaction *transaction);

/* End the transaction by applying or discarding its changes. */
void otlp_totals_commit(struct totals_transaction *transaction);
void otlp_totals_rollback(struct totals_transaction *transaction);

#endif
