/* What is sent in one request: items in the order in which the log had them, and the message that they become.
 *
 * Items of one series become one TimeSeries, an exemplar stands beside a sample of its series. Thread: the sender's; pure. */
#ifndef TOCSIN_LONGTERM_REMOTE_SEND_BATCH_INT_H
#define TOCSIN_LONGTERM_REMOTE_SEND_BATCH_INT_H

#include "base/clock.h"
#include "longterm/remote/send/metadata_int.h"
#include "longterm/remote/send/series_int.h"

enum out_kind { OUT_FLOAT, OUT_HISTOGRAM, OUT_EXEMPLAR, OUT_KINDS };
struct out_item {
    struct out_series *series;
    int64_t t;
    union {
        double v;
        struct {
            uint32_t at, n; /* in the batch's bytes: a Histogram or Exemplar of version 1.0 */
        } bytes;
    } u;
    uint32_t next; /* of the same series, + 1; while a message is written */
    uint8_t kind;
    bool follows; /* not the first of its series in the message, or left out of it */
};

/* An item among all that a far end is fed with: the record of the log and its number in it. */
struct item_place {
    struct tail_place record;
    uint32_t index;
};
static inline int item_place_cmp(struct item_place a, struct item_place b)
{
    int order = tail_place_cmp(a.record, b.record);
    return order ? order : a.index < b.index ? -1 : a.index > b.index;
}

struct out_batch {
    struct out_batch *next;
    struct out_item *v;
    size_t n, capacity;
    size_t samples, histograms; /* samples: floats and histograms */
    uint32_t number;            /* among those of its far end */
    bool repeats; /* a series has more than one item, or they were chained all the same */
    int64_t highest, lowest; /* of the items' times */
    struct buf bytes;
    struct item_place first, end; /* of what is in it, and behind it */
    mono_ms opened;
};
struct out_batch *out_batch_new(void);
void out_batch_free(struct out_batch *b);

void out_batch_grow(struct out_batch *b, size_t extra);
static inline struct out_item *out_batch_add(struct out_batch *b, struct out_series *s, int64_t t,
                                             enum out_kind kind)
{
    if (UNLIKELY(b->n == b->capacity))
        out_batch_grow(b, 1);
    b->samples += kind != OUT_EXEMPLAR;
    b->histograms += kind == OUT_HISTOGRAM;
    b->repeats |= s->batch == b->number;
    s->batch = b->number;
    b->highest = t > b->highest ? t : b->highest;
    b->lowest = t < b->lowest ? t : b->lowest;
    b->v[b->n] = (struct out_item){ .series = s, .t = t, .kind = (uint8_t)kind };
    return &b->v[b->n++];
}
static inline void out_batch_float(struct out_batch *b, struct out_series *s, int64_t t, double v)
{
    out_batch_add(b, s, t, OUT_FLOAT)->u.v = v;
}
/* As many of the n samples as are at t, the time of the last item, and of series that the table has, with no exemplar waiting; returns how many. */
size_t out_batch_floats(struct out_batch *b, struct series_table *series,
                        const struct tail_sample *v, size_t n, int64_t t);
void out_batch_histogram(struct out_batch *b, struct out_series *s, int64_t t,
                         const struct int_histogram *h, const struct float_histogram *fh);
void out_batch_exemplar(struct out_batch *b, struct out_series *s, struct str encoded);
/* An Exemplar of version 1.0. */
void out_exemplar_write(struct buf *b, const struct exemplar *e);
/* Its series count as told in this segment, so that series_table_collect() leaves them. */
void out_batch_hold(const struct out_batch *b, uint32_t segment);
void out_batch_reset(struct out_batch *b);

/* ---- messages ---- */

struct out_counts {
    uint64_t of[OUT_KINDS];
};
static inline uint64_t out_counts_all(const struct out_counts *c)
{
    return c->of[OUT_FLOAT] + c->of[OUT_HISTOGRAM] + c->of[OUT_EXEMPLAR];
}

struct message_writer { /* zero-initialised, but for texts; used again and again */
    struct symtab *texts;
    struct buf plain;           /* the message */
    struct message_part *parts; /* of version 1.0 */
    size_t parts_capacity;
    /* Of version 2.0: its table of symbols. */
    struct buf series;
    struct map symbols;    /* text -> number + 1 */
    uint32_t stamp;        /* counts messages */
    struct written_label { /* what the message with this stamp has of a label */
        uint32_t stamp;
        uint32_t part;        /* 1.0: the last one that it is */
        uint32_t name, value; /* 2.0: its symbols */
    } *of_label;              /* by sym */
    size_t of_label_count;
};
void message_writer_deinit(struct message_writer *w);

struct message_request {
    struct out_batch *batch;
    int64_t oldest;                /* what is older is left out; INT64_MIN: nothing is */
    struct family_table *families; /* of version 2.0: for series of which the log told nothing */
};
struct message_result {
    struct out_counts sent, too_old;
    int64_t highest, lowest; /* times of what was sent */
};
/* Snappy, into `out`, which is emptied before. */
void message_write_v1(struct message_writer *w, const struct message_request *q, struct buf *out,
                      struct message_result *r);
void message_write_v2(struct message_writer *w, const struct message_request *q, struct buf *out,
                      struct message_result *r);

#endif
