/* Tests the histogram decoder with valid and corrupt chunks that are written out bit by bit. */
#include "tsdb/block/chunkenc/histogram.h"

#include "unit/tsdb/block/fixture.h"

/* Returns "time: histogram | ..." followed by any error. Integer and float histograms print alike.
 */
static const char *decode_to_text(uint8_t encoding, struct str bytes)
{
    struct histogram_reader r;
    struct buf b = { 0 };
    uint8_t *exact = mem_dup(bytes.p, bytes.n);
    const bool ok = histogram_reader_init(&r, encoding, exact, bytes.n, &w.arena, &w.err);
    while (ok && histogram_reader_next(&r, &w.err)) {
        struct float_histogram fh;
        struct int_histogram h;
        histogram_reader_float(&r, &fh);
        buf_printf(&b, "%s%lld: %s", b.n ? " | " : "", (long long)r.t, shown_histogram(&fh));
        if (r.is_float || r.schema > HISTOGRAM_SCHEMA_MAX)
            continue;
        histogram_reader_int(&r, &h);
        assert_string_equal(shown_int_histogram(&h), shown_histogram(&fh));
    }
    assert_true(w.err.code == ERR_CORRUPT || (ok && w.err.code == ERR_NONE));
    if (w.err.code)
        buf_printf(&b, "error: %s", w.err.text + strlen("histogram chunk: "));
    w.err.code = ERR_NONE;
    mem_free(exact);
    return taken(&b);
}

#define ONE_SAMPLE_HEADER        "int16(1) int8(0) "
#define NO_LAYOUT                " int8(0) 0 0 0 "
#define EMPTY_FIRST_SAMPLE       " 0 0 0 double(0) "
#define SAME_1MS_LATER           " 10 001 0 0 0 "
#define SAME_AT_NEXT_STEP        " 0 0 0 0 "
#define EMPTY_FIRST_FLOAT_SAMPLE " 0 double(0) double(0) double(0) "
#define PREFIX_56_BITS           " 11111110 "

/* Valid chunks and their samples. Encoding 2 holds integer and 3 float histograms. Encodings 5 and
 * 6 are their variants with start times. */
static const struct {
    uint8_t encoding;
    const char *bits, *message;
} whole[] = {
    /* An integer counter that ends with a staleness marker. */
    { 2,
      "int16(4) int8(128) int8(243) 10 001  10 001 10 010 10 111  10 001 10 001 10 010  10 011 10 "
      "111 10 001 "
      "double(2) 10 010 10 111 10 011 "
      "110 int6(10) 110 int6(5) 10 010 11 int5(12) int6(1) 1 10 001 10 001 0  10 001 0 10 111 10 1 "
      "0 10 111 10 010 "
      "0 0 0 11 int5(2) int6(61) int61(2303591209400008705)",
      "3: schema=1 threshold=0.5 zero=1 count=7 sum=2 positive(offset=-1)=[2,1] "
      "negative(offset=2)=[3] | 13: not-reset schema=1 threshold=0.5 "
      "zero=3 count=12 sum=3 positive(offset=-1)=[3,3] negative(offset=2)=[3] | "
      "24: not-reset schema=1 threshold=0.5 zero=4 count=17 sum=2 positive(offset=-1)=[4,4] "
      "negative(offset=2)=[5] | 35: not-reset sum=stale" },
    /* A float gauge that ends with a staleness marker. */
    { 3,
      "int16(3) int8(192) int8(255) double(0.75) 0  10 001 10 010 0  10 001 10 001 0  10 111 "
      "double(4) double(2) double(8) double(2) double(1) double(4) "
      "10 010 11 int5(12) int6(1) 1 11 int5(12) int6(1) 1 11 int5(12) int6(1) 1 0 10 "
      "int64(2251799813685248) 11 int5(12) int6(1) 1 "
      "0 0 0 11 int5(2) int6(61) int61(2300213509679480833)",
      "-1: gauge threshold=0.75 zero=2 count=4 sum=8 positive(offset=0)=[2,1] "
      "negative(offset=0)=[4] | "
      "1: gauge threshold=0.75 zero=3 count=6 sum=12 positive(offset=0)=[2,1.5] "
      "negative(offset=0)=[6] | 3: gauge sum=stale" },
    /* Custom bucket bounds. */
    { 2,
      ONE_SAMPLE_HEADER "int8(0) 1110 int9(-53) 10 010 10 001 10 001 10 001 0 0 10 011 0 "
                        "double(-1) 10 001 11110 int12(1501)" EMPTY_FIRST_SAMPLE "10 010 10 001",
      "0: schema=-53 positive(offset=1)=[2] positive(offset=0)=[3] bounds=-1,0,1.5" },
    /* The smallest and the largest zero threshold that fit in one byte. */
    { 2, ONE_SAMPLE_HEADER "int8(1) 110 int6(-4) 0 0" EMPTY_FIRST_SAMPLE,
      "0: schema=-4 threshold=7.074749280333369e-74" },
    { 2, ONE_SAMPLE_HEADER "int8(254) 110 int6(8) 0 0" EMPTY_FIRST_SAMPLE,
      "0: schema=8 threshold=1024" },
    /* Schemas above 8 are reduced to 8. */
    { 2,
      ONE_SAMPLE_HEADER "int8(0) 110 int6(9) 10 001 10 011 10 001 0" EMPTY_FIRST_SAMPLE
                        "10 001 10 001 10 001",
      "0: schema=8 positive(offset=1)=[3,3]" },
    { 2, ONE_SAMPLE_HEADER "int8(0) 1110 int9(52) 0 0" EMPTY_FIRST_SAMPLE, "0: schema=8" },
    /* Span offsets at the limits of int32_t. */
    { 2,
      ONE_SAMPLE_HEADER "int8(0) 0 10 001 0" PREFIX_56_BITS
                        "int56(-2147483648) 10 001 0" PREFIX_56_BITS
                        "int56(2147483647)" EMPTY_FIRST_SAMPLE,
      "0: positive(offset=-2147483648)=[] negative(offset=2147483647)=[]" },
    { 2, "int16(2) int8(64)" NO_LAYOUT EMPTY_FIRST_SAMPLE SAME_1MS_LATER, "0:  | 1: not-reset" },
    { 5, "11 int14(3) int8(0)" NO_LAYOUT EMPTY_FIRST_SAMPLE SAME_1MS_LATER SAME_AT_NEXT_STEP,
      "0: gauge | 1: gauge | 2: gauge" },
    { 5,
      "00 int14(3) int8(192)" NO_LAYOUT EMPTY_FIRST_SAMPLE
      "int8(255) int8(127)" SAME_1MS_LATER SAME_AT_NEXT_STEP,
      "0:  | 1: not-reset | 2: not-reset" },
    { 5,
      "10 int14(3) int8(129)" NO_LAYOUT EMPTY_FIRST_SAMPLE "int8(127)" SAME_1MS_LATER
      "110 111111" SAME_AT_NEXT_STEP "110 111111",
      "0:  | 1: not-reset | 2: not-reset" },
    { 6,
      "01 int14(4) int8(2)" NO_LAYOUT EMPTY_FIRST_FLOAT_SAMPLE SAME_1MS_LATER SAME_AT_NEXT_STEP
      "110 111111" SAME_AT_NEXT_STEP "110 111111",
      "0:  | 1: not-reset | 2: not-reset | 3: not-reset" },
};

static void valid_histogram_chunks_decode_to_expected_samples(void **state)
{
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(whole); i++)
        assert_string_equal(decode_to_text(whole[i].encoding, bits_of(whole[i].bits)),
                            whole[i].message);
    assert_string_equal(decode_to_text(2, bits_of("int16(0) int8(0)")), "");
}

/* Every proper prefix of every valid chunk in whole[] must fail to decode. */
static void truncated_histogram_chunks_are_rejected(void **state)
{
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(whole); i++)
        for (struct str bytes = bits_of(whole[i].bits); bytes.n--;)
            assert_non_null(strstr(decode_to_text(whole[i].encoding, bytes), "error: "));
}

static void histogram_chunk_corruption_errors_name_the_cause(void **state)
{
    (void)state;
    /* After the header come the zero threshold, the schema, the positive and the negative spans
     * (their number, then each length and offset), and any custom bounds. Each number has a prefix
     * for its width: 0 is zero, and 10 precedes three bits. */
    static const char *const cases[][2] = {
        { "int16(0)", "error: shorter than its header" },
        { ONE_SAMPLE_HEADER "int8(0) 110 int6(-5) 0 0" EMPTY_FIRST_SAMPLE,
          "error: unknown schema" },
        { ONE_SAMPLE_HEADER "int8(0) 1110 int9(53) 0 0" EMPTY_FIRST_SAMPLE,
          "error: unknown schema" },
        { ONE_SAMPLE_HEADER "int8(0) 0 1111111", "error: more spans than bytes" },
        { ONE_SAMPLE_HEADER "int8(0) 0 10 011 00", "error: more spans than bytes" },
        { ONE_SAMPLE_HEADER "int8(0) 0 10 010 00", "error: ends inside its layout" },
        { ONE_SAMPLE_HEADER "int8(0) 0 0 10 010 0", "error: more spans than bytes" },
        { ONE_SAMPLE_HEADER "int8(0) 0 10 001" PREFIX_56_BITS "int56(4294967296) 0",
          "error: a span is out of range" },
        { ONE_SAMPLE_HEADER "int8(0) 0 10 001" PREFIX_56_BITS "int56(4294967295) 0",
          "error: more buckets than bytes" },
        { ONE_SAMPLE_HEADER "int8(0) 0 10 001 0" PREFIX_56_BITS "int56(2147483648)",
          "error: a span is out of range" },
        { ONE_SAMPLE_HEADER "int8(0) 0 10 001 0" PREFIX_56_BITS "int56(-2147483649)",
          "error: a span is out of range" },
        { ONE_SAMPLE_HEADER "int8(0) 0 10 010 0 0 0 10 111", "error: a span is out of range" },
        { ONE_SAMPLE_HEADER "int8(0) 0 10 001 10 101 0 0000", "error: more buckets than bytes" },
        { ONE_SAMPLE_HEADER "int8(0) 0 10 001 10 100 0 1111", "error: more spans than bytes" },
        { ONE_SAMPLE_HEADER "int8(0) 0 10 001 10 100 0 0 000", "error: more buckets than bytes" },
        { ONE_SAMPLE_HEADER "int8(0) 0 10 001 10 011 0 0 000", "error: ends inside a sample" },
        { ONE_SAMPLE_HEADER "int8(0) 0 10 001 10 001 0 10 001 10 001 0 0",
          "error: more buckets than bytes" },
        { ONE_SAMPLE_HEADER "int8(0) 1110 int9(-53) 0 0 1", "error: more bounds than bytes" },
        { ONE_SAMPLE_HEADER "int8(0) 1110 int9(-53) 0 0 10 101 0000",
          "error: more bounds than bytes" },
        { ONE_SAMPLE_HEADER "int8(0) 1110 int9(-53) 0 0 10 100 0000",
          "error: ends inside its bounds" },
        { "int16(2) int8(0)" NO_LAYOUT EMPTY_FIRST_SAMPLE SAME_AT_NEXT_STEP,
          "0: error: times do not ascend" },
        { "int16(2) int8(0)" NO_LAYOUT EMPTY_FIRST_SAMPLE "10 111 0 0 0",
          "0: error: times do not ascend" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_text(text_of("%zu %s", i, decode_to_text(2, bits_of(cases[i][0]))),
                    text_of("%zu %s", i, cases[i][1]).p);
}

/* whole[2] is a chunk with two spans and three custom bounds. The arena's limit grows until the
 * reader can be initialized, which takes 128 bytes. */
static void histogram_chunk_layout_over_memory_limit_is_rejected(void **state)
{
    (void)state;
    const struct str bytes = bits_of(whole[2].bits);
    bool ok = false;
    for (size_t limit = 0; !ok; limit += 16) {
        struct histogram_reader r;
        struct arena a;
        arena_init(&a, limit);
        ok = histogram_reader_init(&r, 2, (const uint8_t *)bytes.p, bytes.n, &a, &w.err);
        if (!ok)
            assert_rejected(ok, ERR_LIMIT, "histogram chunk: too large for the query's memory");

        /* The spans of both sides, the bounds and the buckets each have one spare element. */
        assert_int_equal(ok, limit == 128);
        arena_deinit(&a);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(valid_histogram_chunks_decode_to_expected_samples),
        FIXTURE_TEST(truncated_histogram_chunks_are_rejected),
        FIXTURE_TEST(histogram_chunk_corruption_errors_name_the_cause),
        FIXTURE_TEST(histogram_chunk_layout_over_memory_limit_is_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
