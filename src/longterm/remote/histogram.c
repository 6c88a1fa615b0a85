/* The protobuf codec for native histograms. The decoder counts the elements of each list first, so
 * that it can check the limit and then allocate once. */
#include "longterm/remote/histogram.h"

#include "base/wire/pb.h"
#include "base/wire/varint.h"
#include "model/sample.h"

/* ---- reading ---- */

/* Lists are indexed by field number. The three lists of a side have consecutive numbers. */
enum { NEGATIVE = 8, POSITIVE = 11, BOUNDS = 16, FIELDS };
enum { SPANS, DELTAS, COUNTS, SIDE_LISTS };

#define ITEM_BYTES 8
_Static_assert(sizeof(struct histogram_span) == ITEM_BYTES, "as a delta and a count");
struct list {
    void *v; /* NULL during the counting pass. */
    size_t n;
};

static bool list_add(struct list *l, const void *item)
{
    if (l->v)
        memcpy((char *)l->v + l->n * ITEM_BYTES, item, ITEM_BYTES);
    l->n++;
    return true;
}

static bool add_varints(struct pb_field *f, struct list *l)
{
    uint64_t v;
    bool failed = false;
    if (f->type == PB_VARINT)
        return list_add(l, &(int64_t){ pb_s64(f) });
    while (f->type == PB_LEN && pb_packed_varint(&f->bytes, &v, &failed))
        list_add(l, &(int64_t){ zigzag_decode(v) });
    return !failed;
}

static bool add_doubles(struct pb_field *f, struct list *l)
{
    double v;
    bool failed = false;
    if (f->type == PB_I64)
        return list_add(l, &f->value);
    while (f->type == PB_LEN && pb_packed_f64(&f->bytes, &v, &failed))
        list_add(l, &v);
    return !failed;
}

static bool add_span(const struct pb_field *f, struct list *l)
{
    struct pb_reader pb;
    struct pb_field g;
    struct histogram_span s = { 0, 0 };
    if (f->type != PB_LEN)
        return true;
    pb_reader_init(&pb, f->bytes);
    while (pb_next(&pb, &g)) {
        if (g.number == 1 && g.type == PB_VARINT)
            s.offset = (int32_t)pb_s64(&g);
        else if (g.number == 2 && g.type == PB_VARINT)
            s.length = (uint32_t)g.value;
    }
    return !pb.failed && list_add(l, &s);
}

static bool read_lists(struct str message, struct list l[FIELDS])
{
    struct pb_reader pb;
    struct pb_field f;
    bool ok = true;
    pb_reader_init(&pb, message);
    while (ok && pb_next(&pb, &f)) {
        if (f.number == NEGATIVE + SPANS || f.number == POSITIVE + SPANS)
            ok = add_span(&f, &l[f.number]);
        else if (f.number == NEGATIVE + DELTAS || f.number == POSITIVE + DELTAS)
            ok = add_varints(&f, &l[f.number]);
        else if (f.number == NEGATIVE + COUNTS || f.number == POSITIVE + COUNTS ||
                 f.number == BOUNDS)
            ok = add_doubles(&f, &l[f.number]);
    }
    return ok && !pb.failed;
}

static bool collect_lists(struct arena *a, struct str message, struct list l[FIELDS],
                          struct err *err)
{
    if (!read_lists(message, l))
        return err_set(err, ERR_INVALID, "proto: illegal wireType or unexpected EOF");

    for (size_t i = NEGATIVE; i < FIELDS; i++) {
        if (l[i].n > REMOTE_BUCKETS_MAX)
            return err_set(err, ERR_LIMIT, "more than %d buckets in one histogram",
                           REMOTE_BUCKETS_MAX);
        l[i] = (struct list){ .v = arena_alloc_array(a, l[i].n, ITEM_BYTES) };
    }
    return read_lists(message, l);
}

static void set_side(const struct list l[SIDE_LISTS], struct int_side *h, struct float_side *fh)
{
    *h = (struct int_side){ l[SPANS].v, l[SPANS].n, l[DELTAS].v, l[DELTAS].n };
    *fh = (struct float_side){ l[SPANS].v, l[SPANS].n, l[COUNTS].v, l[COUNTS].n };
}

static void read_scalar_field(const struct pb_field *f, struct histogram_message *m)
{
    struct int_histogram *h = &m->h;
    struct float_histogram *fh = &m->fh;
    if (f->type == PB_I64) {
        double v = pb_f64(f);
        m->is_float = m->is_float || f->number == 2;
        fh->count = f->number == 2 ? v : fh->count;
        fh->zero_count = f->number == 7 ? v : fh->zero_count;
        h->sum = fh->sum = f->number == 3 ? v : h->sum;
        h->zero_threshold = fh->zero_threshold = f->number == 5 ? v : h->zero_threshold;
    } else if (f->type == PB_VARINT) {
        h->count = f->number == 1 ? f->value : h->count;
        h->zero_count = f->number == 6 ? f->value : h->zero_count;
        h->schema = fh->schema = f->number == 4 ? (int32_t)pb_s64(f) : h->schema;
        m->t = f->number == 15 ? pb_i64(f) : m->t;
        m->start = f->number == 17 ? pb_i64(f) : m->start;
        if (f->number == 14 && f->value <= RESET_GAUGE)
            h->hint = fh->hint = (enum counter_reset_hint)f->value;
    }
}

bool histogram_message_read(struct arena *a, struct str message, struct histogram_message *out,
                            struct err *err)
{
    struct list l[FIELDS] = { 0 };
    struct pb_reader pb;
    struct pb_field f;
    *out = (struct histogram_message){ .h.hint = RESET_UNKNOWN, .fh.hint = RESET_UNKNOWN };

    if (!collect_lists(a, message, l, err))
        return false;
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f))
        read_scalar_field(&f, out);

    set_side(l + POSITIVE, &out->h.positive, &out->fh.positive);
    set_side(l + NEGATIVE, &out->h.negative, &out->fh.negative);
    out->h.custom_values = out->fh.custom_values = l[BOUNDS].v;
    out->h.custom_values_count = out->fh.custom_values_count = l[BOUNDS].n;
    return true;
}

void histogram_message_reduce(struct arena *a, struct histogram_message *m)
{
    struct err ignored;
    int32_t schema = m->h.schema;
    if (schema <= HISTOGRAM_SCHEMA_MAX || schema > HISTOGRAM_SCHEMA_STORED_MAX)
        return;

    /* The validation accepts only supported schemas. */
    m->h.schema = m->fh.schema = HISTOGRAM_SCHEMA_MAX;
    if (m->is_float ? !float_histogram_check(&m->fh, &ignored)
                    : !int_histogram_check(&m->h, &ignored))
        return;

    m->h.schema = m->fh.schema = schema;
    if (m->is_float)
        float_histogram_reduce(a, &m->fh, HISTOGRAM_SCHEMA_MAX);
    else
        int_histogram_reduce(a, &m->h, HISTOGRAM_SCHEMA_MAX);
}

/* ---- writing ---- */

static void write_spans(struct buf *b, uint32_t number, const struct histogram_span *v, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        size_t at = pb_begin(b, number);
        pb_write_s64(b, 1, v[i].offset);
        pb_write_u64(b, 2, v[i].length);
        pb_end(b, at);
    }
}

static void write_deltas(struct buf *b, uint32_t number, const int64_t *v, size_t n)
{
    if (n == 0)
        return;
    size_t at = pb_begin(b, number);
    for (size_t i = 0; i < n; i++)
        varint_write(b, v[i]);
    pb_end(b, at);
}

static void write_doubles(struct buf *b, uint32_t number, const double *v, size_t n)
{
    if (n == 0)
        return;
    size_t at = pb_begin(b, number);
    for (size_t i = 0; i < n; i++)
        buf_le64(b, f64_bits(v[i]));
    pb_end(b, at);
}

void histogram_message_write(struct buf *b, int64_t t, const struct int_histogram *h,
                             const struct float_histogram *fh)
{
    if (h) {
        pb_write_u64(b, 1, h->count);
        pb_write_f64(b, 3, h->sum);
        pb_write_s64(b, 4, h->schema);
        pb_write_f64(b, 5, h->zero_threshold);
        pb_write_u64(b, 6, h->zero_count);
        write_spans(b, 8, h->negative.spans, h->negative.spans_count);
        write_deltas(b, 9, h->negative.deltas, h->negative.deltas_count);
        write_spans(b, 11, h->positive.spans, h->positive.spans_count);
        write_deltas(b, 12, h->positive.deltas, h->positive.deltas_count);
    } else {
        pb_write_f64(b, 2, fh->count);
        pb_write_f64(b, 3, fh->sum);
        pb_write_s64(b, 4, fh->schema);
        pb_write_f64(b, 5, fh->zero_threshold);
        pb_write_f64(b, 7, fh->zero_count);
        write_spans(b, 8, fh->negative.spans, fh->negative.spans_count);
        write_doubles(b, 10, fh->negative.buckets, fh->negative.buckets_count);
        write_spans(b, 11, fh->positive.spans, fh->positive.spans_count);
        write_doubles(b, 13, fh->positive.buckets, fh->positive.buckets_count);
    }

    pb_write_u64(b, 14, h ? h->hint : fh->hint);
    pb_write_i64(b, 15, t);
    if (h)
        write_doubles(b, 16, h->custom_values, h->custom_values_count);
    else
        write_doubles(b, 16, fh->custom_values, fh->custom_values_count);
}
