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

#define BASE_REF_5_TIME_100 " 0000000000000005 0000000000000064 "

/* The parts of a histogram that follow its hint and schema. */
#define NO_OBSERVATIONS " zero_threshold=" ZERO "zero_count=00 count=00 sum=" ZERO
#define ONE_SPAN        " positive_spans=01 offset=08 length=01 negative_spans=00 "
#define ONE_INT_BUCKET                                                                             \
    " zero_threshold=" ZERO "zero_count=00 count=02 sum=" THREE ONE_SPAN                           \
    "positive_buckets=01 delta=04 negative_buckets=00 "
#define ONE_FLOAT_BUCKET                                                                           \
    " zero_threshold=" ZERO "zero_count=" ZERO "count=" TWO "sum=" THREE ONE_SPAN                  \
    "positive_buckets=01 count=" TWO "negative_buckets=00 "

/* The index is the type byte of a record. */
static const char *const type_names[] = { "unknown",    "series",     "samples",
                                          "tombstones", "exemplars",  "mmap_markers",
                                          "metadata",   "histograms", "float_histograms" };

static void write_numbers(struct buf *out, const char *name, const double *v, size_t n)
{
    if (n > 0)
        buf_printf(out, " %s=", name);
    for (size_t i = 0; i < n; i++)
        buf_printf(out, "%s%g", i ? "," : "", v[i]);
}

static void write_side(struct buf *out, const char *name, const struct float_side *side)
{
    for (size_t i = 0; i < side->spans_count; i++)
        buf_printf(out, " %s_span(offset=%d length=%u)", name, side->spans[i].offset,
                   side->spans[i].length);
    write_numbers(out, name, side->buckets, side->buckets_count);
}

static void write_histogram(struct buf *out, struct record *r, const struct record_histogram *x)
{
    static const char *const hints[] = { "unknown", "reset", "not-reset", "gauge" };
    struct float_histogram h;
    if (x->h)
        float_histogram_from_int(&r->arena, x->h, &h);
    else
        h = *x->fh;

    buf_printf(out, "; ref=%d time=%d %s", (int)x->ref, (int)x->t, x->h ? "integer" : "float");
    buf_printf(out, " hint=%s schema=%d zero_threshold=%g zero_count=%g count=%g sum=%g",
               hints[h.hint], h.schema, h.zero_threshold, h.zero_count, h.count, h.sum);
    write_side(out, "positive", &h.positive);
    write_side(out, "negative", &h.negative);
    write_numbers(out, "bounds", h.custom_values, h.custom_values_count);
}

static void write_item(struct buf *out, struct record *r, size_t i)
{
    if (r->type == RECORD_SERIES) {
        buf_printf(out, "; ref=%d ", (int)r->series[i].ref);
        labels_write(out, r->series[i].labels);
    } else if (r->type == RECORD_SAMPLES) {
        buf_printf(out, "; ref=%d time=%d value=%g", (int)r->samples[i].ref, (int)r->samples[i].t,
                   f64_from_bits(r->samples[i].v));
    } else if (r->type == RECORD_TOMBSTONES) {
        buf_printf(out, "; ref=%d deleted=%d..%d", (int)r->tombstones[i].ref,
                   (int)r->tombstones[i].interval.mint, (int)r->tombstones[i].interval.maxt);
    } else if (r->type == RECORD_EXEMPLARS) {
        assert_true(r->exemplars[i].exemplar.has_t);
        buf_printf(out, "; ref=%d time=%d value=%g", (int)r->exemplars[i].ref,
                   (int)r->exemplars[i].exemplar.t, r->exemplars[i].exemplar.value);
        labels_write(out, r->exemplars[i].exemplar.labels);
    } else if (r->type == RECORD_MMAP_MARKERS) {
        buf_printf(out, "; ref=%d file=%u offset=%u", (int)r->markers[i].ref,
                   (uint32_t)(r->markers[i].chunk_ref >> 32), (uint32_t)r->markers[i].chunk_ref);
    } else if (r->type == RECORD_METADATA) {
        const struct series_metadata *m = &r->metadata[i].metadata;
        assert_true(m->unit.p && m->help.p && m->type <= SERIES_STATESET);
        buf_printf(out, "; ref=%d type=%s unit=%.*s help=%.*s", (int)r->metadata[i].ref,
                   series_type_text(m->type).p, STR_ARG(m->unit), STR_ARG(m->help));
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
        buf_c(out, type_names[r->type]);
        for (size_t i = 0; i < r->n; i++)
            write_item(out, r, i);
        if (b.mint <= b.maxt)
            buf_printf(out, "; time range [%d,%d]", (int)b.mint, (int)b.maxt);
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

/* In the bytes, deltas, schemas and span offsets are zigzag varints, and a string starts with its
 * length. */
struct known {
    const char *hex, *decoded;
    size_t valid_prefixes; /* The number of nonempty proper prefixes that are valid records too. */
};

static const struct known written[] = {
    { .hex = "type=01 "
             "ref=0000000000000007 labels=02 name=0161 value=0162 name=0163 value=00 "
             "ref=0000000000000009 labels=01 name=00 value=00",
      .decoded = "series; ref=7 {a=\"b\", c=\"\"}; ref=9 {=\"\"}",
      .valid_prefixes = 2 },
    { .hex = "type=02 " BASE_REF_5_TIME_100 "ref_delta=00 time_delta=00 value=" ONE
             "ref_delta=03 time_delta=04 value=" TWO "ref_delta=8001 time_delta=00 value=" THREE
             "ref_delta=8101 time_delta=00 value=" ONE "ref_delta=808001 time_delta=00 value=" TWO
             "ref_delta=8001 time_delta=01 value=" HALF "ref_delta=8201 time_delta=00 value=" ONE,
      .decoded = "samples; ref=5 time=100 value=1; ref=3 time=102 value=2; ref=69 time=100 "
                 "value=3; ref=-60 time=100 value=1; ref=8197 time=100 value=2; ref=69 time=99 "
                 "value=0.5; ref=70 time=100 value=1; time range [99,102]",
      .valid_prefixes = 8 },
    { .hex = "type=03 "
             "ref=0000000000000007 mint=01 maxt=04 "
             "ref=0000000000000008 mint=8001 maxt=8201",
      .decoded = "tombstones; ref=7 deleted=-1..2; ref=8 deleted=64..65",
      .valid_prefixes = 2 },
    { .hex = "type=04 " BASE_REF_5_TIME_100 "ref_delta=02 time_delta=03 value=" HALF
             " labels=01 name=0161 value=0162 "
             "ref_delta=01 time_delta=04 value=" ONE " labels=00",
      .decoded = "exemplars; ref=6 time=98 value=0.5{a=\"b\"}; ref=4 time=102 value=1{}; time "
                 "range [98,102]",
      .valid_prefixes = 3 },
    { .hex = "type=05 "
             "ref=0000000000000007 file=00000001 offset=00000008 "
             "ref=0000000000000009 file=00000002 offset=00000010",
      .decoded = "mmap_markers; ref=7 file=1 offset=8; ref=9 file=2 offset=16",
      .valid_prefixes = 2 },
    { .hex = "type=06 "
             "ref=8001 metric_type=07 fields=02 name=04554e4954 value=0173 name=0448454c50 "
             "value=026869 "
             "ref=09 metric_type=01 fields=02 name=04554e4954 value=00 name=0448454c50 "
             "value=00",
      .decoded = "metadata; ref=128 type=stateset unit=s help=hi; ref=9 type=counter unit= help=",
      .valid_prefixes = 2 },
    { .hex = "type=07 " BASE_REF_5_TIME_100
             "ref_delta=02 time_delta=03 hint=03 schema=10 zero_threshold=" HALF
             "zero_count=01 count=08 sum=" THREE " positive_spans=02 offset=01 length=01 "
             "offset=04 length=01 negative_spans=01 offset=02 length=02 positive_buckets=02 "
             "delta=04 delta=01 negative_buckets=02 delta=02 delta=02 "
             "ref_delta=01 time_delta=04 hint=01 schema=07 " ONE_INT_BUCKET,
      .decoded = "histograms; ref=6 time=98 integer hint=gauge schema=8 zero_threshold=0.5 "
                 "zero_count=1 count=8 sum=3 positive_span(offset=-1 length=1) "
                 "positive_span(offset=2 length=1) positive=2,1 negative_span(offset=1 length=2) "
                 "negative=1,2; ref=4 time=102 integer hint=reset schema=-4 zero_threshold=0 "
                 "zero_count=0 count=2 sum=3 positive_span(offset=4 length=1) positive=2; time "
                 "range [98,102]",
      .valid_prefixes = 3 },
    { .hex = "type=08 " BASE_REF_5_TIME_100
             "ref_delta=02 time_delta=03 hint=02 schema=10 zero_threshold=" HALF "zero_count=" ONE
             " count=" EIGHT " sum=" THREE " positive_spans=02 offset=01 "
             "length=01 offset=04 length=01 negative_spans=01 offset=02 length=02 "
             "positive_buckets=02 count=" TWO " count=" ONE " negative_buckets=02 count=" ONE
             "count=" THREE "ref_delta=01 time_delta=04 hint=00 schema=07 " ONE_FLOAT_BUCKET,
      .decoded = "float_histograms; ref=6 time=98 float hint=not-reset schema=8 "
                 "zero_threshold=0.5 zero_count=1 count=8 sum=3 positive_span(offset=-1 "
                 "length=1) positive_span(offset=2 length=1) positive=2,1 negative_span(offset=1 "
                 "length=2) negative=1,3; ref=4 time=102 float hint=unknown schema=-4 "
                 "zero_threshold=0 zero_count=0 count=2 sum=3 positive_span(offset=4 length=1) "
                 "positive=2; time range [98,102]",
      .valid_prefixes = 3 },
    { .hex = "type=09 " BASE_REF_5_TIME_100
             "ref_delta=00 time_delta=00 hint=00 schema=69 " ONE_INT_BUCKET " bounds=02 "
             "bound=" ONE " bound=" TWO,
      .decoded = "histograms; ref=5 time=100 integer hint=unknown schema=-53 zero_threshold=0 "
                 "zero_count=0 count=2 sum=3 positive_span(offset=4 length=1) positive=2 "
                 "bounds=1,2; time range [100,100]",
      .valid_prefixes = 2 },
    { .hex = "type=0a " BASE_REF_5_TIME_100
             "ref_delta=00 time_delta=00 hint=00 schema=69 " ONE_FLOAT_BUCKET " bounds=02 "
             "bound=" ONE " bound=" TWO,
      .decoded = "float_histograms; ref=5 time=100 float hint=unknown schema=-53 "
                 "zero_threshold=0 zero_count=0 count=2 sum=3 positive_span(offset=4 length=1) "
                 "positive=2 bounds=1,2; time range [100,100]",
      .valid_prefixes = 2 },
};

static const struct known only_read[] = {
    /* Start timestamps: none, the same as the previous one, or explicit. */
    { .hex = "type=0b "
             "ref=0a time=c801 start=8001 value=" ONE
             "ref_delta=02 time_delta=04 start_marker=00 value=" TWO
             "ref_delta=02 time_delta=03 start_marker=01 value=" THREE
             "ref_delta=05 time_delta=06 start_marker=02 start=8001 value=" HALF,
      .decoded = "samples; ref=5 time=100 value=1; ref=6 time=102 value=2; ref=7 time=98 "
                 "value=3; ref=4 time=103 value=0.5; time range [98,103]",
      .valid_prefixes = 4 },
    { .hex =
          "type=0c "
          "ref=0a time=c801 start=8001 hint=00 schema=00 " ONE_INT_BUCKET
          "ref_delta=02 time_delta=04 start_marker=01 hint=00 schema=00 " ONE_INT_BUCKET
          "ref_delta=02 time_delta=03 start_marker=02 start=8001 hint=00 schema=00 " ONE_INT_BUCKET,
      .decoded = "histograms; ref=5 time=100 integer hint=unknown schema=0 zero_threshold=0 "
                 "zero_count=0 count=2 sum=3 positive_span(offset=4 length=1) positive=2; ref=6 "
                 "time=102 integer hint=unknown schema=0 zero_threshold=0 zero_count=0 count=2 "
                 "sum=3 positive_span(offset=4 length=1) positive=2; ref=7 time=98 integer "
                 "hint=unknown schema=0 zero_threshold=0 zero_count=0 count=2 sum=3 "
                 "positive_span(offset=4 length=1) positive=2; time range [98,102]",
      .valid_prefixes = 3 },
    { .hex = "type=0d "
             "ref=0a time=c801 start=00 hint=00 schema=00 " ONE_FLOAT_BUCKET,
      .decoded = "float_histograms; ref=5 time=100 float hint=unknown schema=0 zero_threshold=0 "
                 "zero_count=0 count=2 sum=3 positive_span(offset=4 length=1) positive=2; time "
                 "range [100,100]",
      .valid_prefixes = 1 },
    /* Schemas 9 and 52 are reduced to 8. Schemas 53, -5 and those beyond 32 bits are unknown, as is
     * a hint of 4. */
    { .hex = "type=07 " BASE_REF_5_TIME_100
             "ref_delta=00 time_delta=00 hint=04 schema=12 " ONE_INT_BUCKET,
      .decoded = "histograms; ref=5 time=100 integer hint=unknown schema=8 zero_threshold=0 "
                 "zero_count=0 count=2 sum=3 positive_span(offset=2 length=1) positive=2; time "
                 "range [100,100]",
      .valid_prefixes = 2 },
    { .hex = "type=08 " BASE_REF_5_TIME_100
             "ref_delta=00 time_delta=00 hint=00 schema=12 " ONE_FLOAT_BUCKET,
      .decoded = "float_histograms; ref=5 time=100 float hint=unknown schema=8 zero_threshold=0 "
                 "zero_count=0 count=2 sum=3 positive_span(offset=2 length=1) positive=2; time "
                 "range [100,100]",
      .valid_prefixes = 2 },
    { .hex = "type=07 " BASE_REF_5_TIME_100
             "ref_delta=00 time_delta=00 hint=00 schema=68 " ONE_INT_BUCKET,
      .decoded = "histograms; ref=5 time=100 integer hint=unknown schema=8 zero_threshold=0 "
                 "zero_count=0 count=2 sum=3 positive_span(offset=1 length=1) positive=2; time "
                 "range [100,100]",
      .valid_prefixes = 2 },
    { .hex = "type=07 " BASE_REF_5_TIME_100
             "ref_delta=00 time_delta=00 hint=00 schema=6a " ONE_INT_BUCKET
             "ref_delta=00 time_delta=00 hint=00 schema=09 " ONE_INT_BUCKET
             "ref_delta=00 time_delta=00 hint=00 schema=8080808020 " ONE_INT_BUCKET
             "ref_delta=00 time_delta=00 hint=00 schema=ffffffff1f " ONE_INT_BUCKET,
      .decoded = "histograms",
      .valid_prefixes = 5 },
    /* Metadata with fields in any order, an unknown field and an unknown type. */
    { .hex = "type=06 "
             "ref=01 metric_type=08 fields=03 name=0448454c50 value=0168 name=0178 "
             "value=0179 name=04554e4954 value=0175 "
             "ref=02 metric_type=02 fields=00",
      .decoded = "metadata; ref=1 type=unknown unit=u help=h; ref=2 type=gauge unit= help=",
      .valid_prefixes = 2 },
    /* The largest possible spans, and buckets that reach the last byte. */
    { .hex = "type=07 " BASE_REF_5_TIME_100
             "ref_delta=00 time_delta=00 hint=00 schema=00 " NO_OBSERVATIONS
             "positive_spans=02 offset=ffffffff0f length=00 offset=feffffff0f length=00 "
             "negative_spans=00 positive_buckets=00 negative_buckets=00",
      .decoded = "histograms; ref=5 time=100 integer hint=unknown schema=0 zero_threshold=0 "
                 "zero_count=0 count=0 sum=0 positive_span(offset=-2147483648 length=0) "
                 "positive_span(offset=2147483647 length=0); time range [100,100]",
      .valid_prefixes = 2 },
    { .hex = "type=07 " BASE_REF_5_TIME_100
             "ref_delta=00 time_delta=00 hint=00 schema=00 " NO_OBSERVATIONS
             "positive_spans=01 offset=00 length=ffffffff0f negative_spans=00 "
             "positive_buckets=00 negative_buckets=00",
      .decoded = "histograms",
      .valid_prefixes = 2 }, /* It is omitted because its buckets are missing. */
    { .hex = "type=07 " BASE_REF_5_TIME_100
             "ref_delta=00 time_delta=00 hint=00 schema=00 " NO_OBSERVATIONS
             "positive_spans=00 negative_spans=04 offset=00 length=00 offset=00 length=00 "
             "offset=00 length=00 offset=00 length=00 positive_buckets=00 "
             "negative_buckets=00",
      .decoded = "histograms; ref=5 time=100 integer hint=unknown schema=0 zero_threshold=0 "
                 "zero_count=0 count=0 sum=0 negative_span(offset=0 length=0) "
                 "negative_span(offset=0 length=0) negative_span(offset=0 length=0) "
                 "negative_span(offset=0 length=0); time range [100,100]",
      .valid_prefixes = 2 },
    { .hex = "type=07 " BASE_REF_5_TIME_100
             "ref_delta=00 time_delta=00 hint=00 schema=00 " NO_OBSERVATIONS
             "positive_spans=01 offset=8180808010 length=00 negative_spans=00 "
             "positive_buckets=00 negative_buckets=00",
      .decoded = "corrupt",
      .valid_prefixes = 2 },
    { .hex = "type=07 " BASE_REF_5_TIME_100
             "ref_delta=00 time_delta=00 hint=00 schema=00 " NO_OBSERVATIONS
             "positive_spans=01 offset=8080808010 length=00 negative_spans=00 "
             "positive_buckets=00 negative_buckets=00",
      .decoded = "corrupt",
      .valid_prefixes = 2 },
    { .hex = "type=07 " BASE_REF_5_TIME_100
             "ref_delta=00 time_delta=00 hint=00 schema=00 " NO_OBSERVATIONS
             "positive_spans=01 offset=00 length=8080808010 negative_spans=00 "
             "positive_buckets=00 negative_buckets=00",
      .decoded = "corrupt",
      .valid_prefixes = 2 },
    /* Counts that are too large to allocate. */
    { .hex = "type=01 "
             "ref=0000000000000007 labels=ffffffffffffff7f",
      .decoded = "corrupt",
      .valid_prefixes = 1 },
    { .hex = "type=06 "
             "ref=01 metric_type=01 fields=ffffffffffffff7f",
      .decoded = "corrupt",
      .valid_prefixes = 1 },
    { .hex = "type=07 " BASE_REF_5_TIME_100
             "ref_delta=00 time_delta=00 hint=00 schema=00 " NO_OBSERVATIONS
             "positive_spans=ffffffffffffff7f rest=000000",
      .decoded = "corrupt",
      .valid_prefixes = 2 },
    { .hex = "type=07 " BASE_REF_5_TIME_100
             "ref_delta=00 time_delta=00 hint=00 schema=00 " NO_OBSERVATIONS
             "positive_spans=00 negative_spans=00 positive_buckets=ffffffffffffff7f rest=00",
      .decoded = "corrupt",
      .valid_prefixes = 2 },
    { .hex = "type=08 " BASE_REF_5_TIME_100
             "ref_delta=00 time_delta=00 hint=00 schema=00 zero_threshold=" ZERO "zero_count=" ZERO
             " count=" ZERO " sum=" ZERO " positive_spans=00 negative_spans=00 "
             "positive_buckets=ffffffffffffff7f rest=00",
      .decoded = "corrupt",
      .valid_prefixes = 2 },
    { .hex = "", .decoded = "unknown", .valid_prefixes = 0 },
    { .hex = "type=00 rest=01", .decoded = "unknown", .valid_prefixes = 1 },
    { .hex = "type=0e rest=01", .decoded = "unknown", .valid_prefixes = 1 },
};

/* Checks the decoded text of a record and how many of its prefixes decode. If is_written is set,
 * also checks that encoding it again gives the same bytes. */
static void check_known_record(struct record *r, const struct known *k, bool is_written)
{
    struct buf bytes = { 0 }, message = { 0 }, again = { 0 };
    struct err err = { 0 };
    size_t valid_prefixes = 0;
    buf_unhex(&bytes, k->hex);
    for (size_t n = 1; n < bytes.n; n++) {
        describe(r, str_of(bytes.p, n), &message);
        valid_prefixes += strcmp(message.p, "corrupt") != 0;
    }
    describe(r, buf_view(&bytes), &message);
    assert_string_equal(message.p, k->decoded);
    assert_int_equal(valid_prefixes, k->valid_prefixes);
    if (is_written) {
        assert_true(record_decode(r, buf_view(&bytes), &err));
        encode(&again, r, (uint8_t)bytes.p[0]);
        assert_true(str_eq(buf_view(&again), buf_view(&bytes)));
    }
    buf_deinit(&bytes);
    buf_deinit(&message);
    buf_deinit(&again);
}

/* written[] has handwritten bytes for each record type that tocsin writes. Each must decode to its
 * description and encode to the same bytes. A truncated record is valid only between items. */
static void wal_records_round_trip_and_end_only_after_an_item(void **state)
{
    struct record r = { 0 };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(written); i++)
        check_known_record(&r, &written[i], /*is_written=*/true);
    record_deinit(&r);
    record_deinit(&r);
}

/* only_read[] has records with start timestamps, unusual schemas, impossible sizes and unknown
 * types, each with its expected description or "corrupt". */
static void wal_records_only_prometheus_writes_are_decoded_or_rejected(void **state)
{
    struct record r = { 0 };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(only_read); i++)
        check_known_record(&r, &only_read[i], /*is_written=*/false);
    record_deinit(&r);
}

/* Each kind is a record header and a small item, which is appended up to 69 times. One stray byte
 * must make the record invalid, and decoding again must not use more memory. */
static void wal_record_holds_any_number_of_minimal_items(void **state)
{
    static const char *const kinds[][2] = {
        { "type=01", ZERO "00" },
        { "type=02" BASE_REF_5_TIME_100, "00 00" ONE },
        { "type=02" BASE_REF_5_TIME_100, "8001 00" ONE },
        { "type=03", ZERO "00 00" },
        { "type=04" BASE_REF_5_TIME_100, "00 00" ONE "00" },
        { "type=05", ZERO ZERO },
        { "type=06", "00 00 00" },
        { "type=07" BASE_REF_5_TIME_100, "00 00 00 00" ONE_INT_BUCKET },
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

/* The string has a "t" at each type with timestamps: samples (2 and 11), exemplars (4), and
 * histograms (7 to 10, 12 and 13). */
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
