/* Collects the items of one remote write request. Histograms and exemplars are encoded when they
 * are added, because data from the WAL reader is valid only until the next record. */
#include "longterm/remote/send/batch_int.h"

#include "base/mem.h"
#include "base/wire/pb.h"
#include "longterm/remote/histogram.h"

/* A reset batch keeps its buffer up to this size. */
#define KEEP_BYTES (1u << 20)

/* The prefetch distance. Series that were created together are adjacent in memory. */
#define AHEAD_BYTES 1024

struct out_batch *out_batch_new(void)
{
    struct out_batch *b = MEM_NEW(struct out_batch);
    out_batch_reset(b);
    return b;
}

void out_batch_free(struct out_batch *b)
{
    buf_deinit(&b->bytes);
    mem_free(b->v);
    mem_free(b);
}

void out_batch_grow(struct out_batch *b, size_t extra)
{
    b->capacity = mem_grow(b->capacity, b->n + extra);
    b->v = mem_realloc_array(b->v, b->capacity, sizeof *b->v);
}

size_t out_batch_floats(struct out_batch *b, struct series_table *series,
                        const struct tail_sample *v, size_t n, int64_t t)
{
    const uint32_t number = b->number;
    bool dropped, repeats = b->repeats;
    size_t i = 0;

    ASSERT(b->n <= b->capacity);
    if (b->capacity - b->n < n)
        out_batch_grow(b, n);

    for (struct out_item *items = b->v + b->n; i < n; i++) {
        struct out_series *s = series_table_get(series, v[i].ref, &dropped);
        if (!s || s->is_late || v[i].t != t)
            break;
        __builtin_prefetch((const void *)((uintptr_t)s + AHEAD_BYTES), 1);
        repeats |= s->batch == number;
        s->batch = number;
        items[i] = (struct out_item){ .series = s, .t = t, .u.v = v[i].v, .kind = OUT_FLOAT };
    }

    b->repeats = repeats;
    b->samples += i;
    b->n += i;
    return i;
}

/* ---- histograms ---- */

void out_batch_histogram(struct out_batch *b, struct out_series *s, int64_t t,
                         const struct int_histogram *h, const struct float_histogram *fh)
{
    struct out_item *i = out_batch_add(b, s, t, OUT_HISTOGRAM);
    i->u.bytes.at = u32_from_size(b->bytes.n);
    histogram_message_write(&b->bytes, t, h, fh);
    i->u.bytes.n = u32_from_size(b->bytes.n) - i->u.bytes.at;
}

/* ---- exemplars ---- */

void out_exemplar_write(struct buf *b, const struct exemplar *e)
{
    labels_write_pb(b, 1, e->labels);
    pb_write_f64(b, 2, e->value);
    pb_write_i64(b, 3, e->t);
}

void out_batch_exemplar(struct out_batch *b, struct out_series *s, struct str encoded)
{
    ASSERT(s->batch == b->number); /* An exemplar must accompany a sample of its series. */
    struct out_item *i = out_batch_add(b, s, 0, OUT_EXEMPLAR);
    i->u.bytes.at = u32_from_size(b->bytes.n);
    i->u.bytes.n = u32_from_size(encoded.n);
    buf_str(&b->bytes, encoded);
}

void out_batch_hold(const struct out_batch *b, uint32_t segment)
{
    for (size_t i = 0; i < b->n; i++)
        if (b->v[i].series->segment < segment)
            b->v[i].series->segment = segment;
}

void out_batch_reset(struct out_batch *b)
{
    b->n = b->samples = b->histograms = 0;
    b->repeats = false;
    b->highest = INT64_MIN;
    b->lowest = INT64_MAX;
    if (b->bytes.capacity > KEEP_BYTES)
        buf_deinit(&b->bytes);
    buf_reset(&b->bytes);
}
