/* Decodes native histogram chunks.
 *
 * - R1: An integer bucket is the difference from the previous bucket, and the chunk stores its
 *   delta of deltas over time. A float bucket is an absolute count with its own XOR state, which
 *   starts with a 64-bit window.
 * - R2: A staleness marker ends after its sum, and no later sample of the chunk has buckets.
 * - R3: The size of a layout is bounded by the remaining input, because the first sample needs at
 *   least one bit per bucket. */
#include "tsdb/block/chunkenc/histogram.h"

#include "base/bytes.h"
#include "model/sample.h"
#include "tsdb/block/chunkenc/chunk.h"

#include <math.h>

static bool corrupt_error(struct err *err, const char *what)
{
    return err_set(err, ERR_CORRUPT, "histogram chunk: %s", what);
}

/* Reads the zero threshold. One byte encodes zero or a power of two, and 255 announces a full
 * float. */
static double read_threshold(struct bit_reader *bits)
{
    unsigned b = (unsigned)bit_reader_take(bits, 8);
    if (b == 0)
        return 0;
    if (b == HISTOGRAM_THRESHOLD_FULL)
        return f64_from_bits(bit_reader_take(bits, 64));
    return ldexp(0.5, (int)b - HISTOGRAM_THRESHOLD_BIAS);
}

/* Reads the spans of one sign, and sets *buckets to the sum of their lengths. */
static bool read_spans(struct histogram_reader *reader, struct histogram_span **spans,
                       size_t *count, size_t *buckets, struct err *err)
{
    uint64_t n = bit_reader_varbit_uint(&reader->bits);
    if (reader->bits.bad ||
        n > bit_reader_left(&reader->bits)) /* A span takes at least two bits. */
        return corrupt_error(err, "more spans than bytes");

    *spans = arena_try_alloc_array(reader->arena, (size_t)n + 1, sizeof **spans);
    if (!*spans)
        return err_set(err, ERR_LIMIT, "histogram chunk: too large for the query's memory");
    *count = (size_t)n;
    *buckets = 0;

    for (size_t i = 0; i < n; i++) {
        uint64_t length = bit_reader_varbit_uint(&reader->bits);
        int64_t offset = bit_reader_varbit_int(&reader->bits);
        if (length > UINT32_MAX || offset < INT32_MIN || offset > INT32_MAX ||
            (i > 0 && offset < 0))
            return corrupt_error(err, "a span is out of range");
        (*spans)[i] =
            (struct histogram_span){ .offset = (int32_t)offset, .length = (uint32_t)length };
        *buckets += length;
        if (*buckets > bit_reader_left(&reader->bits))
            return corrupt_error(err, "more buckets than bytes");
    }
    return !reader->bits.bad || corrupt_error(err, "ends inside its layout");
}

/* Reads the custom bucket bounds. Each is stored as thousandths plus 1, or as 0 followed by a full
 * float. */
static bool read_custom_bounds(struct histogram_reader *reader, struct err *err)
{
    uint64_t n = bit_reader_varbit_uint(&reader->bits);
    if (reader->bits.bad || n > bit_reader_left(&reader->bits))
        return corrupt_error(err, "more bounds than bytes");

    reader->custom = arena_try_alloc_array(reader->arena, (size_t)n + 1, sizeof *reader->custom);
    if (!reader->custom)
        return err_set(err, ERR_LIMIT, "histogram chunk: too large for the query's memory");
    reader->custom_count = (size_t)n;

    for (size_t i = 0; i < n; i++) {
        uint64_t x = bit_reader_varbit_uint(&reader->bits);
        reader->custom[i] =
            x ? (double)(x - 1) / 1000 : f64_from_bits(bit_reader_take(&reader->bits, 64));
    }
    return !reader->bits.bad || corrupt_error(err, "ends inside its bounds");
}

static bool read_layout(struct histogram_reader *reader, struct err *err)
{
    size_t negative = 0;
    reader->zero_threshold = read_threshold(&reader->bits);
    int64_t schema = bit_reader_varbit_int(&reader->bits);
    if (schema != HISTOGRAM_SCHEMA_CUSTOM &&
        (schema < HISTOGRAM_SCHEMA_MIN || schema > HISTOGRAM_SCHEMA_STORED_MAX))
        return corrupt_error(err, "unknown schema");
    reader->schema = (int32_t)schema;

    if (!read_spans(reader, &reader->positive_spans, &reader->positive_spans_count,
                    &reader->positive_buckets, err) ||
        !read_spans(reader, &reader->negative_spans, &reader->negative_spans_count, &negative, err))
        return false;

    reader->buckets = reader->positive_buckets + negative;
    if (reader->buckets > bit_reader_left(&reader->bits))
        return corrupt_error(err, "more buckets than bytes");
    return reader->schema != HISTOGRAM_SCHEMA_CUSTOM || read_custom_bounds(reader, err);
}

bool histogram_reader_init(struct histogram_reader *reader, uint8_t encoding, const uint8_t *p,
                           size_t n, struct arena *arena, struct err *err)
{
    bool has_st = encoding == CHUNK_HISTOGRAM_ST || encoding == CHUNK_FLOAT_HISTOGRAM_ST;
    *reader = (struct histogram_reader){ .arena = arena,
                                         .is_float = encoding == CHUNK_FLOAT_HISTOGRAM ||
                                                     encoding == CHUNK_FLOAT_HISTOGRAM_ST,
                                         .has_st = has_st };

    if (n < HISTOGRAM_HEADER_BYTES)
        return corrupt_error(err, "shorter than its header");

    reader->n = get_be16(p);
    reader->flag = (enum reset_flag)(p[2] & HISTOGRAM_FLAG_MASK);

    /* With start timestamps, the third byte describes those, and the reset flag moves to the top
     * two bits of the sample count. */
    if (has_st) {
        reader->flag = (enum reset_flag)(p[0] & HISTOGRAM_FLAG_MASK);
        reader->n &= CHUNK_ST_COUNT_MASK;
        reader->st_header = p[2];
    }

    if (reader->n == 0)
        return true;
    reader->bits = (struct bit_reader){ .p = p, .bytes = n, .pos = 8 * HISTOGRAM_HEADER_BYTES };
    if (!read_layout(reader, err))
        return false;

    size_t size = reader->is_float ? sizeof *reader->columns : 2 * sizeof *reader->ints;
    void *state = arena_try_alloc_array(arena, reader->buckets + 1, size);
    if (!state)
        return err_set(err, ERR_LIMIT, "histogram chunk: too large for the query's memory");
    if (reader->is_float) {
        reader->columns = state;
    } else {
        reader->ints = state;
        reader->int_deltas = reader->ints + reader->buckets;
    }
    return true;
}

static void read_first_sample(struct histogram_reader *reader)
{
    struct bit_reader *bits = &reader->bits;
    reader->t = bit_reader_varbit_int(bits);
    if (reader->is_float) {
        reader->float_count.v = bit_reader_take(bits, 64);
        reader->float_zero_count.v = bit_reader_take(bits, 64);
        reader->sum.v = bit_reader_take(bits, 64);
        for (size_t i = 0; i < reader->buckets; i++)
            reader->columns[i].v = bit_reader_take(bits, 64);
    } else {
        reader->count = bit_reader_varbit_uint(bits);
        reader->zero_count = bit_reader_varbit_uint(bits);
        reader->sum.v = bit_reader_take(bits, 64);
        for (size_t i = 0; i < reader->buckets; i++)
            reader->ints[i] = bit_reader_varbit_int(bits);
    }
}

static int64_t add_wrap(int64_t a, int64_t b)
{
    return (int64_t)((uint64_t)a + (uint64_t)b);
}

/* Applies the deltas of deltas of the integer buckets from index i on, as far as one load from the
 * chunk contains them. Returns the index of the next bucket.
 *
 * This is where a query of histograms spends its time. It handles the varbit integers with k = 0 to
 * 4 leading ones, which have a zero bit and 3k further bits, and does not branch on k. */
static size_t read_short_buckets(struct histogram_reader *reader, size_t i)
{
    enum { ONES_MAX = 4, FIELD_BITS_MAX = 4 * ONES_MAX + 1, LOADED_BITS = 57 };
    static const uint16_t masks[ONES_MAX + 1] = { 0, 07, 077, 0777, 07777 };
    struct bit_reader *bits = &reader->bits;
    if (bit_reader_left(bits) < 64)
        return i;

    const size_t buckets = reader->buckets;
    uint64_t word = get_be64(bits->p + (bits->pos >> 3)) << (bits->pos & 7);
    unsigned used = 0;
    for (; i < buckets && used + FIELD_BITS_MAX <= LOADED_BITS; i++) {
        if (word >> (63 - ONES_MAX) == (2u << ONES_MAX) - 1)
            break;
        const unsigned ones = (unsigned)__builtin_clzll(~word);
        const unsigned length = 4 * ones + 1;
        word = word << length | word >> (64 - length); /* Rotates the field to the bottom. */
        used += length;

        /* This equals bits_signed(), whose range starts at -bias. */
        const uint64_t bias = masks[ones] >> 1;
        const int64_t change = (int64_t)(((word + bias) & masks[ones]) - bias);
        reader->int_deltas[i] = add_wrap(reader->int_deltas[i], change);
    }
    bits->pos += used;
    return i;
}

static void read_int_buckets(struct histogram_reader *reader)
{
    const size_t buckets = reader->buckets;
    int64_t *deltas = reader->int_deltas;
    for (size_t i = 0, next; i < buckets; i = next) {
        next = read_short_buckets(reader, i);
        if (next == i) {
            deltas[i] = add_wrap(deltas[i], bit_reader_varbit_int(&reader->bits));
            next++;
        }
    }
    for (size_t i = 0; i < buckets; i++)
        reader->ints[i] = add_wrap(reader->ints[i], deltas[i]);
}

/* Applies the deltas of a sample after the first (R1). */
static void read_later_sample(struct histogram_reader *reader)
{
    struct bit_reader *bits = &reader->bits;
    reader->t_delta = add_wrap(reader->t_delta, bit_reader_varbit_int(bits));
    reader->t = add_wrap(reader->t, reader->t_delta);
    if (reader->is_float) {
        xor_column_read(&reader->float_count, bits);
        xor_column_read(&reader->float_zero_count, bits);
        xor_column_read(&reader->sum, bits);
    } else {
        reader->count_delta = add_wrap(reader->count_delta, bit_reader_varbit_int(bits));
        reader->count += (uint64_t)reader->count_delta;
        reader->zero_delta = add_wrap(reader->zero_delta, bit_reader_varbit_int(bits));
        reader->zero_count += (uint64_t)reader->zero_delta;
        xor_column_read(&reader->sum, bits);
    }

    if (reader->sum.v == STALE_NAN_BITS)
        return;
    if (reader->is_float) {
        for (size_t i = 0; i < reader->buckets; i++)
            xor_column_read(&reader->columns[i], bits);
    } else {
        read_int_buckets(reader);
    }
}

bool histogram_reader_next(struct histogram_reader *reader, struct err *err)
{
    if (reader->samples_read == reader->n)
        return false;

    int64_t before = reader->t;
    if (reader->samples_read == 0)
        read_first_sample(reader);
    else
        read_later_sample(reader);
    reader->stale = reader->sum.v == STALE_NAN_BITS;

    /* Skip the start timestamp. */
    if (reader->has_st) {
        unsigned from = reader->st_header & CHUNK_ST_FROM_MASK;
        if (reader->samples_read == 0 && reader->st_header & CHUNK_ST_ON_FIRST)
            bit_reader_varint(&reader->bits);
        else if (reader->samples_read > 0 && from && reader->samples_read >= from)
            bit_reader_varbit_int(&reader->bits);
    }

    reader->samples_read++;
    if (reader->bits.bad)
        return corrupt_error(err, "ends inside a sample");
    return reader->samples_read == 1 || reader->t > before ||
           corrupt_error(err, "times do not ascend");
}

/* Returns the reset hint of the current sample. The first sample has no predecessor in the chunk. A
 * later one cannot be a reset, because a reset starts a new chunk. */
static enum counter_reset_hint current_hint(const struct histogram_reader *reader)
{
    if (reader->flag == FLAG_GAUGE)
        return RESET_GAUGE;
    return reader->samples_read <= 1 ? RESET_UNKNOWN : RESET_NO;
}

static void *copy_of(struct arena *arena, const void *p, size_t n)
{
    void *q = arena_alloc(arena, n ? n : 1);
    if (n)
        memcpy(q, p, n);
    return q;
}

void histogram_reader_int(const struct histogram_reader *reader, struct int_histogram *out)
{
    ASSERT(!reader->is_float);
    *out =
        (struct int_histogram){ .hint = current_hint(reader), .sum = f64_from_bits(reader->sum.v) };
    if (reader->stale)
        return;

    size_t negative = reader->buckets - reader->positive_buckets;
    out->schema = reader->schema;
    out->zero_threshold = reader->zero_threshold;
    out->zero_count = reader->zero_count;
    out->count = reader->count;
    out->positive = (struct int_side){ reader->positive_spans, reader->positive_spans_count,
                                       copy_of(reader->arena, reader->ints,
                                               reader->positive_buckets * sizeof(int64_t)),
                                       reader->positive_buckets };
    out->negative =
        (struct int_side){ reader->negative_spans, reader->negative_spans_count,
                           copy_of(reader->arena, reader->ints + reader->positive_buckets,
                                   negative * sizeof(int64_t)),
                           negative };
    out->custom_values = reader->custom;
    out->custom_values_count = reader->custom_count;
}

/* Returns the absolute counts of n buckets, starting at index `from`. */
static double *absolute_counts(const struct histogram_reader *reader, size_t from, size_t n)
{
    double *v = n ? arena_alloc_array(reader->arena, n, sizeof *v) : NULL;
    if (reader->is_float) {
        for (size_t i = 0; i < n; i++)
            v[i] = f64_from_bits(reader->columns[from + i].v);
    } else {
        int64_t sum = 0;
        for (size_t i = 0; i < n; i++) {
            sum = add_wrap(sum, reader->ints[from + i]);
            v[i] = (double)sum;
        }
    }
    return v;
}

void histogram_reader_float(const struct histogram_reader *reader, struct float_histogram *out)
{
    *out = (struct float_histogram){ .hint = current_hint(reader),
                                     .sum = f64_from_bits(reader->sum.v) };
    if (reader->stale)
        return;

    size_t negative = reader->buckets - reader->positive_buckets;
    out->schema = reader->schema;
    out->zero_threshold = reader->zero_threshold;
    out->count = reader->is_float ? f64_from_bits(reader->float_count.v) : (double)reader->count;
    out->zero_count =
        reader->is_float ? f64_from_bits(reader->float_zero_count.v) : (double)reader->zero_count;
    out->positive = (struct float_side){ reader->positive_spans, reader->positive_spans_count,
                                         absolute_counts(reader, 0, reader->positive_buckets),
                                         reader->positive_buckets };
    out->negative =
        (struct float_side){ reader->negative_spans, reader->negative_spans_count,
                             absolute_counts(reader, reader->positive_buckets, negative),
                             negative };
    out->custom_values = reader->custom;
    out->custom_values_count = reader->custom_count;

    if (reader->schema > HISTOGRAM_SCHEMA_MAX)
        float_histogram_reduce(reader->arena, out, HISTOGRAM_SCHEMA_MAX);
}
