/* The protobuf codec for native histograms. The decoder counts the elements of each list first, so
 * that it can check the limit and then allocate once. */
#include "remote/histogram.h"

#include "base/wire/pb.h"
#include "base/wire/varint.h"

/* ---- reading ---- */

/* Lists are indexed by field number. The three lists of a side have consecutive numbers. */
enum { NEGATIVE = 8, POSITIVE = 11, BOUNDS = 16, FIELDS };
enum { SPANS = 0, DELTAS = 1, COUNTS = 2, SIDE_LISTS };

/* The numbers of the scalar fields, and of the fields of a span. */
enum {
    COUNT_INT = 1,
    COUNT_FLOAT = 2,
    SUM = 3,
    SCHEMA = 4,
    ZERO_THRESHOLD = 5,
    ZERO_COUNT_INT = 6,
    ZERO_COUNT_FLOAT = 7,
    RESET_HINT = 14,
    TIMESTAMP = 15,
    START_TIMESTAMP = 17
};
enum { SPAN_OFFSET = 1, SPAN_LENGTH = 2 };

#define ITEM_BYTES 8
_Static_assert(sizeof(struct histogram_span) == ITEM_BYTES,
               "all list items must have the same size");
struct list {
    void *v; /* NULL during the counting pass. */
    size_t n;
};

static bool list_add(struct list *list, const void *item)
{
    if (list->v)
        memcpy((char *)list->v + list->n * ITEM_BYTES, item, ITEM_BYTES);
    list->n++;
    return true;
}

static bool add_varints(struct pb_field *field, struct list *list)
{
    uint64_t v;
    bool failed = false;
    if (field->type == PB_VARINT)
        return list_add(list, &(int64_t){ pb_s64(field) });
    while (field->type == PB_LEN && pb_packed_varint(&field->bytes, &v, &failed))
        list_add(list, &(int64_t){ zigzag_decode(v) });
    return !failed;
}

static bool add_doubles(struct pb_field *field, struct list *list)
{
    double v;
    bool failed = false;
    if (field->type == PB_I64)
        return list_add(list, &field->value);
    while (field->type == PB_LEN && pb_packed_f64(&field->bytes, &v, &failed))
        list_add(list, &v);
    return !failed;
}

static bool add_span(const struct pb_field *field, struct list *list)
{
    struct pb_reader pb;
    struct pb_field member;
    struct histogram_span span = { 0, 0 };
    if (field->type != PB_LEN)
        return true;
    pb_reader_init(&pb, field->bytes);
    while (pb_next(&pb, &member)) {
        if (member.number == SPAN_OFFSET && member.type == PB_VARINT)
            span.offset = (int32_t)pb_s64(&member);
        else if (member.number == SPAN_LENGTH && member.type == PB_VARINT)
            span.length = (uint32_t)member.value;
    }
    return !pb.failed && list_add(list, &span);
}

static bool read_lists(struct str message, struct list lists[FIELDS])
{
    struct pb_reader pb;
    struct pb_field field;
    bool ok = true;
    pb_reader_init(&pb, message);
    while (ok && pb_next(&pb, &field)) {
        if (field.number == NEGATIVE + SPANS || field.number == POSITIVE + SPANS)
            ok = add_span(&field, &lists[field.number]);
        else if (field.number == NEGATIVE + DELTAS || field.number == POSITIVE + DELTAS)
            ok = add_varints(&field, &lists[field.number]);
        else if (field.number == NEGATIVE + COUNTS || field.number == POSITIVE + COUNTS ||
                 field.number == BOUNDS)
            ok = add_doubles(&field, &lists[field.number]);
    }
    return ok && !pb.failed;
}

/* Reads the repeated fields in two passes. The first counts the items, and the second stores
 * them. */
static bool collect_lists(struct arena *arena, struct str message, struct list lists[FIELDS],
                          struct err *err)
{
    if (!read_lists(message, lists))
        return err_set(err, ERR_INVALID, "proto: illegal wireType or unexpected EOF");

    for (size_t i = NEGATIVE; i < FIELDS; i++) {
        if (lists[i].n > REMOTE_BUCKETS_MAX)
            return err_set(err, ERR_LIMIT, "more than %d buckets in one histogram",
                           REMOTE_BUCKETS_MAX);
        lists[i] = (struct list){ .v = arena_alloc_array(arena, lists[i].n, ITEM_BYTES) };
    }
    return read_lists(message, lists);
}

static void set_side(const struct list lists[SIDE_LISTS], struct int_side *h, struct float_side *fh)
{
    *h = (struct int_side){ lists[SPANS].v, lists[SPANS].n, lists[DELTAS].v, lists[DELTAS].n };
    *fh = (struct float_side){ lists[SPANS].v, lists[SPANS].n, lists[COUNTS].v, lists[COUNTS].n };
}

/* Stores a scalar field. The type of the count decides which of the two histograms is used, and
 * it may come last, so the fields that they share are stored in both. */
static void read_scalar_field(const struct pb_field *field, struct histogram_message *histogram)
{
    struct int_histogram *h = &histogram->h;
    struct float_histogram *fh = &histogram->fh;
    if (field->type == PB_I64) {
        switch (field->number) {
        case COUNT_FLOAT:
            histogram->is_float = true;
            fh->count = pb_f64(field);
            break;
        case ZERO_COUNT_FLOAT:
            fh->zero_count = pb_f64(field);
            break;
        case SUM:
            h->sum = pb_f64(field);
            fh->sum = h->sum;
            break;
        case ZERO_THRESHOLD:
            h->zero_threshold = pb_f64(field);
            fh->zero_threshold = h->zero_threshold;
            break;
        default:
            break;
        }
    } else if (field->type == PB_VARINT) {
        switch (field->number) {
        case COUNT_INT:
            h->count = field->value;
            break;
        case ZERO_COUNT_INT:
            h->zero_count = field->value;
            break;
        case SCHEMA:
            h->schema = (int32_t)pb_s64(field);
            fh->schema = h->schema;
            break;
        case TIMESTAMP:
            histogram->t = pb_i64(field);
            break;
        case START_TIMESTAMP:
            histogram->start = pb_i64(field);
            break;
        case RESET_HINT:
            if (field->value <= RESET_GAUGE) {
                h->hint = (enum counter_reset_hint)field->value;
                fh->hint = h->hint;
            }
            break;
        default:
            break;
        }
    }
}

bool histogram_message_read(struct arena *arena, struct str message, struct histogram_message *out,
                            struct err *err)
{
    struct list lists[FIELDS] = { 0 };
    struct pb_reader pb;
    struct pb_field field;
    *out = (struct histogram_message){ .h.hint = RESET_UNKNOWN, .fh.hint = RESET_UNKNOWN };

    if (!collect_lists(arena, message, lists, err))
        return false;
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &field))
        read_scalar_field(&field, out);

    set_side(lists + POSITIVE, &out->h.positive, &out->fh.positive);
    set_side(lists + NEGATIVE, &out->h.negative, &out->fh.negative);
    out->h.custom_values = lists[BOUNDS].v;
    out->fh.custom_values = lists[BOUNDS].v;
    out->h.custom_values_count = lists[BOUNDS].n;
    out->fh.custom_values_count = lists[BOUNDS].n;
    return true;
}

void histogram_message_reduce(struct arena *arena, struct histogram_message *histogram)
{
    struct err ignored;
    int32_t schema = histogram->h.schema;
    if (schema <= HISTOGRAM_SCHEMA_MAX || schema > HISTOGRAM_SCHEMA_STORED_MAX)
        return;

    /* Only a valid histogram can be reduced, but the validation rejects this schema. It therefore
     * runs with the highest supported one, which an invalid histogram keeps. */
    histogram->h.schema = HISTOGRAM_SCHEMA_MAX;
    histogram->fh.schema = HISTOGRAM_SCHEMA_MAX;
    if (histogram->is_float ? !float_histogram_check(&histogram->fh, &ignored)
                            : !int_histogram_check(&histogram->h, &ignored))
        return;

    histogram->h.schema = schema;
    histogram->fh.schema = schema;
    if (histogram->is_float)
        float_histogram_reduce(arena, &histogram->fh, HISTOGRAM_SCHEMA_MAX);
    else
        int_histogram_reduce(arena, &histogram->h, HISTOGRAM_SCHEMA_MAX);
}

/* ---- writing ---- */

static void write_spans(struct buf *out, uint32_t number, const struct histogram_span *v, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        size_t at = pb_begin(out, number);
        pb_write_s64(out, SPAN_OFFSET, v[i].offset);
        pb_write_u64(out, SPAN_LENGTH, v[i].length);
        pb_end(out, at);
    }
}

static void write_deltas(struct buf *out, uint32_t number, const int64_t *v, size_t n)
{
    if (n == 0)
        return;
    size_t at = pb_begin(out, number);
    for (size_t i = 0; i < n; i++)
        varint_write(out, v[i]);
    pb_end(out, at);
}

static void write_doubles(struct buf *out, uint32_t number, const double *v, size_t n)
{
    if (n == 0)
        return;
    size_t at = pb_begin(out, number);
    for (size_t i = 0; i < n; i++)
        buf_le64(out, f64_bits(v[i]));
    pb_end(out, at);
}

void histogram_message_write(struct buf *out, int64_t t, const struct int_histogram *h,
                             const struct float_histogram *fh)
{
    if (h) {
        pb_write_u64(out, COUNT_INT, h->count);
        pb_write_f64(out, SUM, h->sum);
        pb_write_s64(out, SCHEMA, h->schema);
        pb_write_f64(out, ZERO_THRESHOLD, h->zero_threshold);
        pb_write_u64(out, ZERO_COUNT_INT, h->zero_count);
        write_spans(out, NEGATIVE + SPANS, h->negative.spans, h->negative.spans_count);
        write_deltas(out, NEGATIVE + DELTAS, h->negative.deltas, h->negative.deltas_count);
        write_spans(out, POSITIVE + SPANS, h->positive.spans, h->positive.spans_count);
        write_deltas(out, POSITIVE + DELTAS, h->positive.deltas, h->positive.deltas_count);
    } else {
        pb_write_f64(out, COUNT_FLOAT, fh->count);
        pb_write_f64(out, SUM, fh->sum);
        pb_write_s64(out, SCHEMA, fh->schema);
        pb_write_f64(out, ZERO_THRESHOLD, fh->zero_threshold);
        pb_write_f64(out, ZERO_COUNT_FLOAT, fh->zero_count);
        write_spans(out, NEGATIVE + SPANS, fh->negative.spans, fh->negative.spans_count);
        write_doubles(out, NEGATIVE + COUNTS, fh->negative.buckets, fh->negative.buckets_count);
        write_spans(out, POSITIVE + SPANS, fh->positive.spans, fh->positive.spans_count);
        write_doubles(out, POSITIVE + COUNTS, fh->positive.buckets, fh->positive.buckets_count);
    }

    pb_write_u64(out, RESET_HINT, h ? h->hint : fh->hint);
    pb_write_i64(out, TIMESTAMP, t);
    if (h)
        write_doubles(out, BOUNDS, h->custom_values, h->custom_values_count);
    else
        write_doubles(out, BOUNDS, fh->custom_values, fh->custom_values_count);
}
