/* Tests the encoding and decoding of each WAL record type against hand-written bytes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/mem.h"
#include "base/num.h"
#include "tsdb/wal/record_int.h"
#include "unit/tsdb/hex.h"

#define ZERO  " 0000000000000000 "
#define HALF  " 3fe0000000000000 "
#define ONE   " 3ff0000000000000 "
#define TWO   " 4000000000000000 "
#define THREE " 4008000000000000 "
#define EIGHT " 4020000000000000 "
#define FIRST " 0000000000000005 0000000000000064 " /* reference 5, time 100 */

/* Histogram bodies after the hint and schema: with positive and negative buckets, and with one
 * bucket. */
#define INTS   HALF "01 08" THREE "02 0101 0401  01 0202  02 0401  02 0202"
#define FLOATS HALF ONE EIGHT THREE "02 0101 0401  01 0202  02" TWO ONE "02" ONE THREE
#define INT    ZERO "00 02" THREE "01 0801 00  01 04 00"
#define FLOAT  ZERO ZERO TWO THREE "01 0801 00  01" TWO "00"
#define BOUNDS "02" ONE TWO

static void write_spans(struct buf *out, const struct histogram_span *v, size_t n)
{
    for (size_t i = 0; i < n; i++)
        buf_printf(out, "(%d,%u)", v[i].offset, v[i].length);
}

static void write_numbers(struct buf *out, const double *v, size_t n)
{
    for (size_t i = 0; i < n; i++)
        buf_printf(out, "%s%g", i ? "," : "", v[i]);
}

static void write_histogram(struct buf *out, struct record *r, const struct record_histogram *x)
{
    struct float_histogram h;
    if (x->h)
        float_histogram_from_int(&r->arena, x->h, &h);
    else
        h = *x->fh;
    buf_printf(out, " %d@%d=%s%d/%d zero %g:%g of %g, sum %g +", (int)x->ref, (int)x->t,
               x->h ? "h" : "f", h.hint, h.schema, h.zero_threshold, h.zero_count, h.count, h.sum);
    write_spans(out, h.positive.spans, h.positive.spans_count);
    write_numbers(out, h.positive.buckets, h.positive.buckets_count);
    buf_c(out, " -");
    write_spans(out, h.negative.spans, h.negative.spans_count);
    write_numbers(out, h.negative.buckets, h.negative.buckets_count);
    write_numbers(out, h.custom_values, h.custom_values_count);
}

static void write_item(struct buf *out, struct record *r, size_t i)
{
    if (r->type == RECORD_SERIES) {
        buf_printf(out, " %d@", (int)r->series[i].ref);
        labels_write(out, r->series[i].labels);
    } else if (r->type == RECORD_SAMPLES) {
        buf_printf(out, " %d@%d=%g", (int)r->samples[i].ref, (int)r->samples[i].t,
                   f64_from_bits(r->samples[i].v));
    } else if (r->type == RECORD_TOMBSTONES) {
        buf_printf(out, " %d@%d..%d", (int)r->tombstones[i].ref,
                   (int)r->tombstones[i].interval.mint, (int)r->tombstones[i].interval.maxt);
    } else if (r->type == RECORD_EXEMPLARS) {
        assert_true(r->exemplars[i].exemplar.has_t);
        buf_printf(out, " %d@%d=%g", (int)r->exemplars[i].ref, (int)r->exemplars[i].exemplar.t,
                   r->exemplars[i].exemplar.value);
        labels_write(out, r->exemplars[i].exemplar.labels);
    } else if (r->type == RECORD_MMAP_MARKERS) {
        buf_printf(out, " %d@%llx", (int)r->markers[i].ref,
                   (unsigned long long)r->markers[i].chunk_ref);
    } else if (r->type == RECORD_METADATA) {
        const struct series_metadata *m = &r->metadata[i].metadata;
        assert_true(m->unit.p && m->help.p);
        buf_printf(out, " %d@%d/%.*s/%.*s", (int)r->metadata[i].ref, m->type, STR_ARG(m->unit),
                   STR_ARG(m->help));
    } else {
        write_histogram(out, r, &r->histograms[i]);
    }
}

/* Decodes from an allocation that ends with the record, so that reads past the end are detected. */
static void describe(struct record *r, struct str bytes, struct buf *out)
{
    struct err err = { 0 };
    char *copy = mem_dup(bytes.p, bytes.n);
    buf_reset(out);
    if (record_decode(r, str_of(copy, bytes.n), &err)) {
        const struct wal_bounds b = record_bounds(r);
        buf_printf(out, "%d:", r->type);
        for (size_t i = 0; i < r->n; i++)
            write_item(out, r, i);
        if (b.mint <= b.maxt)
            buf_printf(out, " in [%d,%d]", (int)b.mint, (int)b.maxt);
    } else {
        assert_true(err.code == ERR_CORRUPT && r->n == 0 && r->type == RECORD_UNKNOWN);
        assert_string_equal(
            err.text,
            arena_printf(&r->arena, "decode record of type %d: invalid size", bytes.p[0]).p);
        buf_c(out, "corrupt");
    }
    mem_free(copy);
}

static void encode_item(struct buf *b, const struct record *r, size_t i)
{
    if (r->type == RECORD_SERIES)
        record_series_item(b, r->series[i].ref, r->series[i].labels);
    else if (r->type == RECORD_SAMPLES)
        record_sample_item(b, 5, 100, r->samples[i].ref, r->samples[i].t, r->samples[i].v);
    else if (r->type == RECORD_TOMBSTONES)
        record_tombstone_item(b, r->tombstones[i].ref, r->tombstones[i].interval);
    else if (r->type == RECORD_EXEMPLARS)
        record_exemplar_item(b, 5, 100, r->exemplars[i].ref, &r->exemplars[i].exemplar);
    else if (r->type == RECORD_MMAP_MARKERS)
        record_marker_item(b, r->markers[i].ref, r->markers[i].chunk_ref);
    else if (r->type == RECORD_METADATA)
        record_metadata_item(b, r->metadata[i].ref, &r->metadata[i].metadata);
    else
        record_histogram_item(b, 5, 100, r->histograms[i].ref, r->histograms[i].t,
                              r->histograms[i].h, r->histograms[i].fh);
}

static void encode(struct buf *b, const struct record *r, uint8_t type)
{
    if (record_has_times(type))
        record_samples_begin(b, (enum record_type)type, 5, 100);
    else
        record_begin(b, (enum record_type)type);
    for (size_t i = 0; i < r->n; i++)
        encode_item(b, r, i);
    assert_int_equal(b->p[b->n], 0);
}

struct known {
    const char *hex, *message;
    size_t whole; /* The number of nonempty proper prefixes that are valid records too. */
};

static const struct known written[] = {
    { "01 0000000000000007 02 0161 0162 0163 00  0000000000000009 01 00 00",
      "1: 7@{a=\"b\", c=\"\"} 9@{=\"\"}", 2 },
    { "02" FIRST "00 00" ONE "03 04" TWO "8001 00" THREE "8101 00" ONE "808001 00" TWO
      "8001 01" HALF "8201 00" ONE,
      "2: 5@100=1 3@102=2 69@100=3 -60@100=1 8197@100=2 69@99=0.5 70@100=1 in [99,102]", 8 },
    { "03 0000000000000007 01 04  0000000000000008 8001 8201", "3: 7@-1..2 8@64..65", 2 },
    { "04" FIRST "02 03" HALF "01 0161 0162  01 04" ONE "00",
      "4: 6@98=0.5{a=\"b\"} 4@102=1{} in [98,102]", 3 },
    { "05 0000000000000007 0000000100000008  0000000000000009 0000000200000010",
      "5: 7@100000008 9@200000010", 2 },
    { "06 8001 07 02 04554e4954 0173 0448454c50 026869  09 01 02 04554e4954 00 0448454c50 00",
      "6: 128@7/s/hi 9@1//", 2 },
    { "07" FIRST "02 03  03 10" INTS "01 04  01 07" INT,
      "7: 6@98=h3/8 zero 0.5:1 of 8, sum 3 +(-1,1)(2,1)2,1 -(1,2)1,2 4@102=h1/-4 zero 0:0 of 2, "
      "sum 3 +(4,1)2 - in [98,102]",
      3 },
    { "08" FIRST "02 03  02 10" FLOATS "01 04  00 07" FLOAT,
      "8: 6@98=f2/8 zero 0.5:1 of 8, sum 3 +(-1,1)(2,1)2,1 -(1,2)1,3 4@102=f0/-4 zero 0:0 of 2, "
      "sum 3 +(4,1)2 - in [98,102]",
      3 },
    { "09" FIRST "00 00  00 69" INT BOUNDS,
      "7: 5@100=h0/-53 zero 0:0 of 2, sum 3 +(4,1)2 -1,2 in [100,100]", 2 },
    { "0a" FIRST "00 00  00 69" FLOAT BOUNDS,
      "8: 5@100=f0/-53 zero 0:0 of 2, sum 3 +(4,1)2 -1,2 in [100,100]", 2 },
};

static const struct known only_read[] = {
    /* Start timestamps: none, the same as the previous one, or explicit. */
    { "0b 0a c801 8001" ONE "02 04 00" TWO "02 03 01" THREE "05 06 02 8001" HALF,
      "2: 5@100=1 6@102=2 7@98=3 4@103=0.5 in [98,103]", 4 },
    { "0c 0a c801 8001 00 00" INT "02 04 01 00 00" INT "02 03 02 8001 00 00" INT,
      "7: 5@100=h0/0 zero 0:0 of 2, sum 3 +(4,1)2 - 6@102=h0/0 zero 0:0 of 2, sum 3 +(4,1)2 - "
      "7@98=h0/0 zero 0:0 of 2, sum 3 +(4,1)2 - in [98,102]",
      3 },
    { "0d 0a c801 00 00 00" FLOAT, "8: 5@100=f0/0 zero 0:0 of 2, sum 3 +(4,1)2 - in [100,100]", 1 },
    /* Schemas 9 and 52 are reduced to 8. Schemas 53, -5 and those beyond 32 bits are unknown, as is
     * a hint of 4. */
    { "07" FIRST "00 00 04 12" INT, "7: 5@100=h0/8 zero 0:0 of 2, sum 3 +(2,1)2 - in [100,100]",
      2 },
    { "08" FIRST "00 00 00 12" FLOAT, "8: 5@100=f0/8 zero 0:0 of 2, sum 3 +(2,1)2 - in [100,100]",
      2 },
    { "07" FIRST "00 00 00 68" INT, "7: 5@100=h0/8 zero 0:0 of 2, sum 3 +(1,1)2 - in [100,100]",
      2 },
    { "07" FIRST "00 00 00 6a" INT "00 00 00 09" INT "00 00 00 8080808020" INT
      "00 00 00 ffffffff1f" INT,
      "7:", 5 },
    /* Metadata with fields in any order, an unknown field and an unknown type. */
    { "06 01 08 03 0448454c50 0168 0178 0179 04554e4954 0175  02 02 00", "6: 1@0/u/h 2@2//", 2 },
    /* The largest possible spans, and buckets that reach the last byte. */
    { "07" FIRST "00 00 00 00" ZERO "00 00" ZERO "02 ffffffff0f 00 feffffff0f 00  00 00 00",
      "7: 5@100=h0/0 zero 0:0 of 0, sum 0 +(-2147483648,0)(2147483647,0) - in [100,100]", 2 },
    { "07" FIRST "00 00 00 00" ZERO "00 00" ZERO "01 00 ffffffff0f  00 00 00",
      "7:", 2 }, /* It is omitted because its buckets are missing. */
    { "07" FIRST "00 00 00 00" ZERO "00 00" ZERO "00 04 0000 0000 0000 0000 00 00",
      "7: 5@100=h0/0 zero 0:0 of 0, sum 0 + -(0,0)(0,0)(0,0)(0,0) in [100,100]", 2 },
    { "07" FIRST "00 00 00 00" ZERO "00 00" ZERO "01 8180808010 00  00 00 00", "corrupt", 2 },
    { "07" FIRST "00 00 00 00" ZERO "00 00" ZERO "01 8080808010 00  00 00 00", "corrupt", 2 },
    { "07" FIRST "00 00 00 00" ZERO "00 00" ZERO "01 00 8080808010  00 00 00", "corrupt", 2 },
    /* Counts that are too large to allocate. */
    { "01 0000000000000007 ffffffffffffff7f", "corrupt", 1 },
    { "06 01 01 ffffffffffffff7f", "corrupt", 1 },
    { "07" FIRST "00 00 00 00" ZERO "00 00" ZERO "ffffffffffffff7f 00 00 00", "corrupt", 2 },
    { "07" FIRST "00 00 00 00" ZERO "00 00" ZERO "00 00 ffffffffffffff7f 00", "corrupt", 2 },
    { "08" FIRST "00 00 00 00" ZERO ZERO ZERO ZERO "00 00 ffffffffffffff7f 00", "corrupt", 2 },
    { "", "0:", 0 },
    { "00 01", "0:", 1 },
    { "0e 01", "0:", 1 },
};

static void check(struct record *r, const struct known *k, bool is_written)
{
    struct buf bytes = { 0 }, message = { 0 }, again = { 0 };
    struct err err = { 0 };
    size_t whole = 0;
    buf_unhex(&bytes, k->hex);
    for (size_t n = 1; n < bytes.n; n++) {
        describe(r, str_of(bytes.p, n), &message);
        whole += strcmp(message.p, "corrupt") != 0;
    }
    describe(r, buf_view(&bytes), &message);
    assert_string_equal(message.p, k->message);
    assert_int_equal(whole, k->whole);
    if (is_written) {
        assert_true(record_decode(r, buf_view(&bytes), &err));
        encode(&again, r, (uint8_t)bytes.p[0]);
        assert_true(str_eq(buf_view(&again), buf_view(&bytes)));
    }
    buf_deinit(&bytes);
    buf_deinit(&message);
    buf_deinit(&again);
}

static void wal_records_round_trip_and_end_only_after_an_item(void **state)
{
    struct record r = { 0 };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(written); i++)
        check(&r, &written[i], true);
    record_deinit(&r);
    record_deinit(&r);
}

static void wal_records_only_prometheus_writes_are_decoded_or_rejected(void **state)
{
    struct record r = { 0 };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(only_read); i++)
        check(&r, &only_read[i], false);
    record_deinit(&r);
}

static void wal_record_holds_any_number_of_minimal_items(void **state)
{
    static const char *const kinds[][2] = {
        { "01", ZERO "00" },    { "02" FIRST, "00 00" ONE },       { "02" FIRST, "8001 00" ONE },
        { "03", ZERO "00 00" }, { "04" FIRST, "00 00" ONE "00" },  { "05", ZERO ZERO },
        { "06", "00 00 00" },   { "07" FIRST, "00 00 00 00" INT },
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(kinds); i++) {
        struct buf b = { 0 };
        struct err err = { 0 };
        buf_unhex(&b, kinds[i][0]);
        for (size_t n = 1; n < 70; n++) {
            struct record r = { 0 };
            assert_true(record_decode(&r, buf_unhex(&b, kinds[i][1]), &err));
            assert_int_equal(r.n, n);
            const size_t used = r.arena.used_bytes;
            buf_byte(&b, 0);
            assert_false(record_decode(&r, buf_view(&b), &err));
            buf_truncate(&b, b.n - 1);
            assert_true(record_decode(&r, buf_view(&b), &err));
            assert_int_equal(r.arena.used_bytes, used);
            record_deinit(&r);
        }
        buf_deinit(&b);
    }
}

static void only_sample_and_exemplar_wal_records_have_timestamps(void **state)
{
    (void)state;
    for (uint8_t type = 0; type < 16; type++)
        assert_int_equal(record_has_times(type), "..t.t..ttttttt.."[type] == 't');
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(wal_records_round_trip_and_end_only_after_an_item),
        cmocka_unit_test(wal_records_only_prometheus_writes_are_decoded_or_rejected),
        cmocka_unit_test(wal_record_holds_any_number_of_minimal_items),
        cmocka_unit_test(only_sample_and_exemplar_wal_records_have_timestamps),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
