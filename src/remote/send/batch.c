/* Histograms and exemplars are encoded when they come: what the log gives is valid until its next record. */
#include "remote/send/batch_int.h"

#include "base/mem.h"
#include "remote/histogram.h"
#include "wire/pb.h"

#define KEEP_BYTES (1u << 20) /* what a batch may keep for the next time */

struct out_batch *out_batch_new(void)
{
    return MEM_NEW(struct out_batch);
}

void out_batch_free(struct out_batch *b)
{
    buf_deinit(&b->bytes);
    mem_free(b->v);
    mem_free(b);
}

void out_batch_grow(struct out_batch *b)
{
    b->capacity = mem_grow(b->capacity, b->n + 1);
    b->v = mem_realloc_array(b->v, b->capacity, sizeof *b->v);
}

/* ---- histograms ---- */

void out_batch_histogram(struct out_batch *b, struct out_series *s, int64_t t, const struct int_histogram *h,
                         const struct float_histogram *fh)
{
    struct out_item *i = out_batch_add(b, s, t, OUT_HISTOGRAM);
    i->u.bytes.at = u32_from_size(b->bytes.n);
    histogram_message_write(&b->bytes, t, h, fh);
    i->u.bytes.n = u32_from_size(b->bytes.n) - i->u.bytes.at;
}

/* ---- exemplars ---- */

void out_exemplar_write(struct buf *b, const struct exemplar *e)
{
    for (size_t i = 0; i < e->labels.n; i++)
        out_label_write(b, e->labels.v[i].name, e->labels.v[i].value);
    pb_write_f64(b, 2, e->value);
    pb_write_i64(b, 3, e->t);
}

void out_batch_exemplar(struct out_batch *b, struct out_series *s, struct str encoded)
{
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
    if (b->bytes.capacity > KEEP_BYTES)
        buf_deinit(&b->bytes);
    buf_reset(&b->bytes);
}
