/* One batch of the store as receivers fill it: the checks that all of them have, what was written, what is wrong.
 *
 * Thread: one. */
#ifndef TOCSIN_LONGTERM_REMOTE_RECEIVE_BATCH_INT_H
#define TOCSIN_LONGTERM_REMOTE_RECEIVE_BATCH_INT_H

#include "base/buf.h"
#include "longterm/remote/histogram.h"
#include "longterm/remote/receive.h"

struct in_batch {
    const struct receiver_options *o;
    struct appender *appender;
    struct arena scratch; /* of one histogram or exemplar */
    int64_t latest;       /* what is later is refused */
    bool partial;         /* what is refused is left out, and the rest is kept */
    bool skips_giants;    /* it becomes partial by a series that is beyond a limit */
    size_t room;          /* what is left of REMOTE_EXPANDED_BYTES_MAX */
    uint64_t written[WRITE_KINDS];
    struct buf problems; /* a line each */
    struct buf shown;
    int status; /* 0: nothing is wrong */
};
/* False: the answer says why. */
MUST_CHECK bool in_batch_begin(struct in_batch *in, const struct receiver_options *o, wall_ms now,
                               bool partial, struct arena *a, struct write_answer *out);
/* Commits, or rolls back what cannot be kept. */
void in_batch_end(struct in_batch *in, struct arena *a, struct write_answer *out);

/* What things count as beside their texts: about what they take in memory until the commit. A histogram counts for more,
 * because it may have its chunk written anew. */
enum {
    COST_ITEM = 128,
    COST_LABEL = 16,
    COST_BUCKET = 8,
    COST_HISTOGRAM = 4096,
    COST_PROBLEM = 512
};
bool in_batch_too_large(struct in_batch *in);
/* False: the request is too large, which is said, and nothing of it is kept. */
static inline bool in_batch_spend(struct in_batch *in, size_t bytes)
{
    if (UNLIKELY(bytes > in->room))
        return in_batch_too_large(in);
    in->room -= bytes;
    return true;
}
/* A series is beyond a limit; before that is said. Senders do not know the limits, and put such a one among all others, time and again. */
void in_batch_met_giant(struct in_batch *in);
/* Before their texts are looked at. False: they or the request are too large, which is said. */
bool in_batch_spend_labels(struct in_batch *in, struct labels ls);
/* The store finds the place of an exemplar by the labels of its series, so those count again. */
bool in_batch_spend_exemplar(struct in_batch *in, struct labels series);

/* As append_sample() and append_histogram(), after append_start() if that is wanted. A histogram's resolution is lowered if need be. */
enum append_status in_batch_sample(struct in_batch *in, series_ref *ref, const struct labels *ls,
                                   int64_t start, int64_t t, double v);
enum append_status in_batch_histogram(struct in_batch *in, series_ref *ref, const struct labels *ls,
                                      struct histogram_message *m);

/* Something is wrong with the request: the text becomes part of the answer. False, so that `return in_batch_problem(...)` reads well,
 * when the rest is not to be looked at. */
bool in_batch_problem(struct in_batch *in, int status, const char *fmt, ...) PRINTF_LIKE(3, 4);
/* Labels for such a text, until the next call; nothing once the answer is full. */
struct str in_batch_show(struct in_batch *in, struct labels ls);
/* The store refused something of the series. */
bool in_batch_refused(struct in_batch *in, enum append_status status, struct labels ls);

/* Sorted, unique, with a name, all of it UTF-8. */
bool series_labels_valid(struct labels ls);

#endif
