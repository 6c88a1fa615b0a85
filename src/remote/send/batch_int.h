/* Batches of remote write and their encoding. A batch holds the items (floats, histograms and
 * exemplars) of one request in WAL order.
 *
 * In the message, the items of one series form one TimeSeries, and an exemplar always accompanies a
 * sample of its series. The functions do no I/O and must be called on the sender thread. */
#ifndef TOCSIN_REMOTE_SEND_BATCH_INT_H
#define TOCSIN_REMOTE_SEND_BATCH_INT_H

#include "base/clock.h"
#include "base/minmax.h"
#include "remote/send/metadata_int.h"
#include "remote/send/series_int.h"

enum out_kind { OUT_FLOAT, OUT_HISTOGRAM, OUT_EXEMPLAR, OUT_KINDS };
struct out_item {
    struct out_series *series;
    int64_t t;
    union {
        double v;
        struct {
            /* The range in out_batch.bytes that holds a Histogram or Exemplar message of version
             * 1.0. */
            uint32_t at, n;
        } bytes;
    } u;

    /* Index + 1 of the next item of the same series, or 0. Valid during encoding. */
    uint32_t next;
    uint8_t kind;

    /* The item does not start a TimeSeries: it is chained to an earlier item, or omitted. */
    bool follows;
};

/* The position of an item in the WAL: its record, and its index in that record. */
struct item_position {
    struct tail_position record;
    uint32_t index;
};
static inline int item_position_cmp(struct item_position a, struct item_position b)
{
    int order = tail_position_cmp(a.record, b.record);
    if (order != 0)
        return order;
    return a.index < b.index ? -1 : a.index > b.index;
}

struct out_batch {
    struct out_batch *next;
    struct out_item *v;
    size_t n, capacity;
    size_t samples, histograms; /* `samples` counts both floats and histograms. */
    uint32_t number;            /* The sequence number within the queue manager. */

    /* A series has more than one item, or an earlier encoding has chained the items. */
    bool repeats;
    int64_t highest, lowest; /* The range of the items' timestamps, in milliseconds. */
    struct buf bytes;

    /* The position of the first item, and the position after the last one. */
    struct item_position first, end;
    mono_ms opened;
};
struct out_batch *out_batch_new(void);
void out_batch_free(struct out_batch *batch);

/* Makes room for `extra` more items. */
void out_batch_grow(struct out_batch *batch, size_t extra);

/* Appends an item and returns it, so that the caller can set its value. */
static inline struct out_item *out_batch_add(struct out_batch *batch, struct out_series *series,
                                             int64_t t, enum out_kind kind)
{
    if (UNLIKELY(batch->n == batch->capacity))
        out_batch_grow(batch, 1);
    if (kind != OUT_EXEMPLAR)
        batch->samples++;
    if (kind == OUT_HISTOGRAM)
        batch->histograms++;
    batch->repeats |= series->batch == batch->number;
    series->batch = batch->number;
    batch->highest = max_i64(t, batch->highest);
    batch->lowest = min_i64(t, batch->lowest);
    batch->v[batch->n] = (struct out_item){ .series = series, .t = t, .kind = (uint8_t)kind };
    return &batch->v[batch->n++];
}
static inline void out_batch_float(struct out_batch *batch, struct out_series *series, int64_t t,
                                   double v)
{
    out_batch_add(batch, series, t, OUT_FLOAT)->u.v = v;
}

/* Appends a run of up to n floats and returns its length. t is the timestamp of the batch's last
 * item. The run ends at the first sample that has another timestamp, an unknown or dropped series,
 * or a deferred exemplar. */
size_t out_batch_floats(struct out_batch *batch, struct series_table *table,
                        const struct tail_sample *samples, size_t n, int64_t t);

/* Encodes and appends a histogram. Exactly one of h and fh is not NULL. */
void out_batch_histogram(struct out_batch *batch, struct out_series *series, int64_t t,
                         const struct int_histogram *h, const struct float_histogram *fh);

/* Appends a copy of sample number `index` of another batch. */
void out_batch_copy_item(struct out_batch *batch, const struct out_batch *from, size_t index);

/* Appends a copy of an encoded exemplar. The batch must already have a sample of series. */
void out_batch_exemplar(struct out_batch *batch, struct out_series *series, struct str encoded);

/* Appends the fields of an Exemplar message of version 1.0 to b. */
void out_exemplar_write(struct buf *b, const struct exemplar *exemplar);

/* Marks the series of the batch as seen in this WAL segment, so that series_table_collect() keeps
 * them. */
void out_batch_hold(const struct out_batch *batch, uint32_t segment);
void out_batch_reset(struct out_batch *batch);

/* Moves about half of the batch to a new one, which it links after it. A series is divided only if
 * there is no other. Samples before `oldest` are removed as in a message, and two must remain. */
void out_batch_halve(struct out_batch *batch, int64_t oldest);

/* ---- messages ---- */

struct out_counts {
    uint64_t of[OUT_KINDS];
};
static inline uint64_t out_counts_all(const struct out_counts *c)
{
    return c->of[OUT_FLOAT] + c->of[OUT_HISTOGRAM] + c->of[OUT_EXEMPLAR];
}

/* Scratch state for encoding, reused between messages. Initialize it to zero and set `texts`. */
struct message_writer {
    struct symtab *texts;
    struct buf plain;           /* The uncompressed message. */
    struct message_part *parts; /* Used for version 1.0. */
    size_t parts_capacity;

    /* Version 2.0 encodes the series separately, because they follow the symbol table. */
    struct buf series;
    struct int_map symbols; /* Maps a string to its symbol number + 1. */
    uint32_t stamp;         /* The sequence number of the current message. */
    struct written_label {  /* Where a label occurs in the message with this stamp. */
        uint32_t stamp;
        uint32_t part;        /* Version 1.0: the latest part with this label. */
        uint32_t name, value; /* Version 2.0: the symbol numbers. */
    } *of_label;              /* Indexed by sym. */
    size_t of_label_count;
};
void message_writer_deinit(struct message_writer *writer);

struct message_request {
    struct out_batch *batch;
    int64_t oldest; /* Older samples are omitted. INT64_MIN keeps all. */

    /* Version 2.0: metadata for series that have none in the WAL. May be NULL. */
    struct family_table *families;
};
struct message_result {
    struct out_counts sent, too_old;
    int64_t highest, lowest; /* The range of the encoded samples' timestamps, in milliseconds. */
};

/* These replace the contents of out with the snappy-compressed request for request->batch, in
 * remote write 1.0 or 2.0. A batch can be encoded repeatedly. */
void message_write_v1(struct message_writer *writer, const struct message_request *request,
                      struct buf *out, struct message_result *result);
void message_write_v2(struct message_writer *writer, const struct message_request *request,
                      struct buf *out, struct message_result *result);

#endif
