/* Collects the items of one remote write request. Histograms and exemplars are encoded when they
 * are added, because data from the WAL reader is valid only until the next record. */
#include "remote/send/batch_int.h"

#include "base/mem.h"
#include "base/wire/pb.h"
#include "remote/histogram.h"
#include "remote/prompb_int.h"

/* A reset batch keeps its buffer up to this size. */
#define KEEP_BYTES (1u << 20)

/* The prefetch distance. Series that were created together are adjacent in memory. */
#define PREFETCH_BYTES 1024

struct out_batch *out_batch_new(void)
{
    struct out_batch *batch = MEM_NEW(struct out_batch);
    out_batch_reset(batch);
    return batch;
}

void out_batch_free(struct out_batch *batch)
{
    buf_deinit(&batch->bytes);
    mem_free(batch->v);
    mem_free(batch);
}

void out_batch_grow(struct out_batch *batch, size_t extra)
{
    batch->capacity = mem_grow(batch->capacity, batch->n + extra);
    batch->v = mem_realloc_array(batch->v, batch->capacity, sizeof *batch->v);
}

size_t out_batch_floats(struct out_batch *batch, struct series_table *table,
                        const struct tail_sample *samples, size_t n, int64_t t)
{
    const uint32_t number = batch->number;
    bool dropped, repeats = batch->repeats;
    size_t i = 0;

    ASSERT(batch->n <= batch->capacity);
    if (batch->capacity - batch->n < n)
        out_batch_grow(batch, n);

    for (struct out_item *items = batch->v + batch->n; i < n; i++) {
        struct out_series *series = series_table_get(table, samples[i].ref, &dropped);
        if (!series || series->has_deferred || samples[i].t != t)
            break;
        __builtin_prefetch((const void *)((uintptr_t)series + PREFETCH_BYTES), 1);
        repeats |= series->batch == number;
        series->batch = number;
        items[i] =
            (struct out_item){ .series = series, .t = t, .u.v = samples[i].v, .kind = OUT_FLOAT };
    }

    batch->repeats = repeats;
    batch->samples += i;
    batch->n += i;
    return i;
}

/* ---- histograms ---- */

void out_batch_histogram(struct out_batch *batch, struct out_series *series, int64_t t,
                         const struct int_histogram *h, const struct float_histogram *fh)
{
    struct out_item *item = out_batch_add(batch, series, t, OUT_HISTOGRAM);
    item->u.bytes.at = u32_from_size(batch->bytes.n);
    histogram_message_write(&batch->bytes, t, h, fh);
    item->u.bytes.n = u32_from_size(batch->bytes.n) - item->u.bytes.at;
}

void out_batch_copy_item(struct out_batch *batch, const struct out_batch *from, size_t index)
{
    const struct out_item *original = &from->v[index];
    ASSERT(original->kind != OUT_EXEMPLAR);
    struct out_item *item = out_batch_add(batch, original->series, original->t, original->kind);
    item->u = original->u;
    if (item->kind == OUT_HISTOGRAM) {
        item->u.bytes.at = u32_from_size(batch->bytes.n);
        buf_append(&batch->bytes, from->bytes.p + original->u.bytes.at, original->u.bytes.n);
    }
}

/* ---- exemplars ---- */

void out_exemplar_write(struct buf *b, const struct exemplar *exemplar)
{
    labels_write_pb(b, PROMPB_EXEMPLAR_LABELS, exemplar->labels);
    pb_write_f64(b, PROMPB_EXEMPLAR_VALUE, exemplar->value);
    pb_write_i64(b, PROMPB_EXEMPLAR_TIME, exemplar->t);
}

void out_batch_exemplar(struct out_batch *batch, struct out_series *series, struct str encoded)
{
    ASSERT(series->batch == batch->number); /* An exemplar must accompany a sample of its series. */
    struct out_item *item = out_batch_add(batch, series, /*t=*/0, OUT_EXEMPLAR);
    item->u.bytes.at = u32_from_size(batch->bytes.n);
    item->u.bytes.n = u32_from_size(encoded.n);
    buf_str(&batch->bytes, encoded);
}

void out_batch_hold(const struct out_batch *batch, uint32_t segment)
{
    for (size_t i = 0; i < batch->n; i++)
        if (batch->v[i].series->segment < segment)
            batch->v[i].series->segment = segment;
}

void out_batch_reset(struct out_batch *batch)
{
    batch->n = 0;
    batch->samples = 0;
    batch->histograms = 0;
    batch->repeats = false;
    batch->highest = INT64_MIN;
    batch->lowest = INT64_MAX;
    if (batch->bytes.capacity > KEEP_BYTES)
        buf_deinit(&batch->bytes);
    buf_reset(&batch->bytes);
}

/* ---- halving ---- */

/* Appends a copy of an item. It leaves series->batch alone, which describes the shard's queue. */
static void move_item(struct out_batch *to, struct out_item item, const struct buf *bytes)
{
    if (to->n == to->capacity)
        out_batch_grow(to, 1);
    if (item.kind != OUT_FLOAT) {
        const uint32_t at = u32_from_size(to->bytes.n);
        buf_append(&to->bytes, bytes->p + item.u.bytes.at, item.u.bytes.n);
        item.u.bytes.at = at;
    }
    to->v[to->n++] = item;
    to->samples += item.kind != OUT_EXEMPLAR;
    to->histograms += item.kind == OUT_HISTOGRAM;
    to->highest = max_i64(item.t, to->highest);
    to->lowest = min_i64(item.t, to->lowest);
    to->repeats = true;
}

void out_batch_halve(struct out_batch *batch, int64_t oldest)
{
    struct out_batch whole = *batch;
    const struct out_batch empty = {
        .first = whole.first, .end = whole.end, .highest = INT64_MIN, .lowest = INT64_MAX
    };
    struct out_batch *second = MEM_NEW(struct out_batch);
    *batch = *second = empty;
    batch->next = second;
    second->next = whole.next;

    /* Number the series from 1 in their scratch field, and keep the items that a message has. */
    uint32_t series_count = 0;
    size_t kept = 0, samples = 0;
    for (size_t i = 0; i < whole.n; i++) {
        const struct out_item *item = &whole.v[i];
        if (item->kind == OUT_EXEMPLAR ? item->series->item == 0 : item->t < oldest)
            continue;
        if (item->series->item == 0)
            item->series->item = ++series_count;
        samples += item->kind != OUT_EXEMPLAR;
        whole.v[kept++] = *item;
    }

    /* An exemplar stays with the sample before it. */
    size_t seen = 0;
    for (size_t i = 0; i < kept; i++) {
        const struct out_item *item = &whole.v[i];
        seen += item->kind != OUT_EXEMPLAR;
        const bool is_first =
            series_count > 1 ? item->series->item <= series_count / 2 : seen <= samples / 2;
        move_item(is_first ? batch : second, *item, &whole.bytes);
    }
    ASSERT(batch->samples > 0 && second->samples > 0);

    for (size_t i = 0; i < kept; i++)
        whole.v[i].series->item = 0;
    buf_deinit(&whole.bytes);
    mem_free(whole.v);
}
