/* The lists of a message are counted first, so that they are allocated once, and only when their bound was checked. */
#include "remote/histogram.h"

#include "model/sample.h"
#include "wire/pb.h"
#include "wire/varint.h"

/* ---- reading ---- */

struct lists {
    struct histogram_span *spans[2];
    size_t spans_count[2];
    int64_t *deltas[2];
    size_t deltas_count[2];
    double *counts[2];
    size_t counts_count[2];
    double *custom;
    size_t custom_count;
};

static bool add_varints(const struct pb_field *f, int64_t *into, size_t *n)
{
    uint64_t v;
    bool failed = false;
    struct str packed = f->bytes;
    if (f->type == PB_VARINT) {
        if (into)
            into[*n] = pb_s64(f);
        ++*n;
        return true;
    }
    while (f->type == PB_LEN && pb_packed_varint(&packed, &v, &failed)) {
        if (into)
            into[*n] = pb_s64(&(struct pb_field){ .value = v });
        ++*n;
    }
    return !failed;
}

static bool add_doubles(const struct pb_field *f, double *into, size_t *n)
{
    double v;
    bool failed = false;
    struct str packed = f->bytes;
    if (f->type == PB_I64) {
        if (into)
            into[*n] = pb_f64(f);
        ++*n;
        return true;
    }
    while (f->type == PB_LEN && pb_packed_f64(&packed, &v, &failed)) {
        if (into)
            into[*n] = v;
        ++*n;
    }
    return !failed;
}

static bool add_span(const struct pb_field *f, struct histogram_span *into, size_t *n)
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
    if (pb.failed)
        return false;
    if (into)
        into[*n] = s;
    ++*n;
    return true;
}

/* Field numbers of the lists: negative side first, as the message has them. */
static bool read_lists(struct str message, struct lists *l)
{
    struct pb_reader pb;
    struct pb_field f;
    memset(l->spans_count, 0, sizeof l->spans_count);
    memset(l->deltas_count, 0, sizeof l->deltas_count);
    memset(l->counts_count, 0, sizeof l->counts_count);
    l->custom_count = 0;
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f)) {
        bool ok = true;
        size_t side = f.number >= 11 ? 0 : 1; /* 0 positive, 1 negative */
        if (f.number == 8 || f.number == 11)
            ok = add_span(&f, l->spans[side], &l->spans_count[side]);
        else if (f.number == 9 || f.number == 12)
            ok = add_varints(&f, l->deltas[side], &l->deltas_count[side]);
        else if (f.number == 10 || f.number == 13)
            ok = add_doubles(&f, l->counts[side], &l->counts_count[side]);
        else if (f.number == 16)
            ok = add_doubles(&f, l->custom, &l->custom_count);
        if (!ok)
            return false;
    }
    return !pb.failed;
}

static bool damaged(struct err *err)
{
    return err_set(err, ERR_INVALID, "proto: illegal wireType or unexpected EOF");
}

static bool collect_lists(struct arena *a, struct str message, struct lists *l, struct err *err)
{
    *l = (struct lists){ .custom = NULL };
    if (!read_lists(message, l))
        return damaged(err);
    if (l->deltas_count[0] > REMOTE_BUCKETS_MAX || l->deltas_count[1] > REMOTE_BUCKETS_MAX ||
        l->counts_count[0] > REMOTE_BUCKETS_MAX || l->counts_count[1] > REMOTE_BUCKETS_MAX ||
        l->spans_count[0] > REMOTE_BUCKETS_MAX || l->spans_count[1] > REMOTE_BUCKETS_MAX || l->custom_count > REMOTE_BUCKETS_MAX)
        return err_set(err, ERR_LIMIT, "more than %d buckets in one histogram", REMOTE_BUCKETS_MAX);
    for (size_t s = 0; s < 2; s++) {
        l->spans[s] = arena_alloc_array(a, l->spans_count[s], sizeof *l->spans[s]);
        l->deltas[s] = arena_alloc_array(a, l->deltas_count[s], sizeof *l->deltas[s]);
        l->counts[s] = arena_alloc_array(a, l->counts_count[s], sizeof *l->counts[s]);
    }
    l->custom = arena_alloc_array(a, l->custom_count, sizeof *l->custom);
    return read_lists(message, l) || damaged(err);
}

static void take_number(const struct pb_field *f, struct histogram_message *m)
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

bool histogram_message_read(struct arena *a, struct str message, struct histogram_message *out, struct err *err)
{
    struct lists l;
    struct pb_reader pb;
    struct pb_field f;
    *out = (struct histogram_message){ .h.hint = RESET_UNKNOWN, .fh.hint = RESET_UNKNOWN };
    if (!collect_lists(a, message, &l, err))
        return false;
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f))
        take_number(&f, out);
    struct int_histogram *h = &out->h;
    struct float_histogram *fh = &out->fh;
    h->positive = (struct int_side){ l.spans[0], l.spans_count[0], l.deltas[0], l.deltas_count[0] };
    h->negative = (struct int_side){ l.spans[1], l.spans_count[1], l.deltas[1], l.deltas_count[1] };
    fh->positive = (struct float_side){ l.spans[0], l.spans_count[0], l.counts[0], l.counts_count[0] };
    fh->negative = (struct float_side){ l.spans[1], l.spans_count[1], l.counts[1], l.counts_count[1] };
    h->custom_values = fh->custom_values = l.custom;
    h->custom_values_count = fh->custom_values_count = l.custom_count;
    return true;
}

void histogram_message_lower(struct arena *a, struct histogram_message *m)
{
    struct err ignored = { 0 };
    int32_t schema = m->h.schema;
    if (schema <= HISTOGRAM_SCHEMA_MAX || schema > HISTOGRAM_SCHEMA_STORED_MAX)
        return;
    m->h.schema = m->fh.schema = HISTOGRAM_SCHEMA_MAX; /* the check knows no others */
    if (m->is_float ? !float_histogram_check(&m->fh, &ignored) : !int_histogram_check(&m->h, &ignored))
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

void histogram_message_write(struct buf *b, int64_t t, const struct int_histogram *h, const struct float_histogram *fh)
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
