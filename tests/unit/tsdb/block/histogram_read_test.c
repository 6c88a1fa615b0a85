/* Tests the histogram decoder with valid and corrupt chunks that are written out bit by bit. */
#include "tsdb/block/chunkenc/histogram.h"

#include "unit/tsdb/block/fixture.h"

/* Returns "time: histogram | ..." followed by any error. Integer and float histograms print alike.
 */
static const char *shown(uint8_t encoding, struct str bytes)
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
        buf_printf(&b, "!%s", w.err.text + strlen("histogram chunk: "));
    w.err.code = ERR_NONE;
    mem_free(exact);
    return taken(&b);
}

#define ONE        "16:1 8:0 "
#define NO_LAYOUT  " 8:0 0 0 0 "
#define NOTHING    " 0 0 0 f:0 "
#define ONE_LATER  " 10 001 0 0 0 "
#define IN_STEP    " 0 0 0 0 "
#define FLOAT_NONE " 0 f:0 f:0 f:0 "
#define WIDE       " 11111110 56:"

static const struct {
    uint8_t encoding;
    const char *bits, *message;
} whole[] = {
    { 2,
      "16:4 8:128 8:243 10 001  10 001 10 010 10 111  10 001 10 001 10 010  10 011 10 111 10 001 "
      "f:2 10 010 10 111 10 011 "
      "110 6:10 110 6:5 10 010 11 5:12 6:1 1 10 001 10 001 0  10 001 0 10 111 10 1 0 10 111 10 010 "
      "0 0 0 11 5:2 6:61 61:2303591209400008705",
      "3: schema=1 threshold=0.5 zero=1 count=7 sum=2 +-1:2,1 -2:3 | 13: on schema=1 threshold=0.5 "
      "zero=3 count=12 sum=3 +-1:3,3 -2:3 | "
      "24: on schema=1 threshold=0.5 zero=4 count=17 sum=2 +-1:4,4 -2:5 | 35: on sum=stale" },
    { 3,
      "16:3 8:192 8:255 f:0.75 0  10 001 10 010 0  10 001 10 001 0  10 111 f:4 f:2 f:8 f:2 f:1 f:4 "
      "10 010 11 5:12 6:1 1 11 5:12 6:1 1 11 5:12 6:1 1 0 10 64:2251799813685248 11 5:12 6:1 1 "
      "0 0 0 11 5:2 6:61 61:2300213509679480833",
      "-1: gauge threshold=0.75 zero=2 count=4 sum=8 +0:2,1 -0:4 | "
      "1: gauge threshold=0.75 zero=3 count=6 sum=12 +0:2,1.5 -0:6 | 3: gauge sum=stale" },
    { 2,
      ONE
      "8:0 1110 9:-53 10 010 10 001 10 001 10 001 0 0 10 011 0 f:-1 10 001 11110 12:1501" NOTHING
      "10 010 10 001",
      "0: schema=-53 +1:2 +0:3 bounds=-1,0,1.5" },
    { 2, ONE "8:1 110 6:-4 0 0" NOTHING, "0: schema=-4 threshold=7.074749280333369e-74" },
    { 2, ONE "8:254 110 6:8 0 0" NOTHING, "0: schema=8 threshold=1024" },
    { 2, ONE "8:0 110 6:9 10 001 10 011 10 001 0" NOTHING "10 001 10 001 10 001",
      "0: schema=8 +1:3,3" },
    { 2, ONE "8:0 1110 9:52 0 0" NOTHING, "0: schema=8" },
    { 2, ONE "8:0 0 10 001 0" WIDE "-2147483648 10 001 0" WIDE "2147483647" NOTHING,
      "0: +-2147483648: -2147483647:" },
    { 2, "16:2 8:64" NO_LAYOUT NOTHING ONE_LATER, "0:  | 1: on" },
    { 5, "11 14:3 8:0" NO_LAYOUT NOTHING ONE_LATER IN_STEP, "0: gauge | 1: gauge | 2: gauge" },
    { 5, "00 14:3 8:192" NO_LAYOUT NOTHING "8:255 8:127" ONE_LATER IN_STEP, "0:  | 1: on | 2: on" },
    { 5, "10 14:3 8:129" NO_LAYOUT NOTHING "8:127" ONE_LATER "110 111111" IN_STEP "110 111111",
      "0:  | 1: on | 2: on" },
    { 6, "01 14:4 8:2" NO_LAYOUT FLOAT_NONE ONE_LATER IN_STEP "110 111111" IN_STEP "110 111111",
      "0:  | 1: on | 2: on | 3: on" },
};

static void valid_histogram_chunks_decode_to_expected_samples(void **state)
{
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(whole); i++)
        assert_string_equal(shown(whole[i].encoding, bits_of(whole[i].bits)), whole[i].message);
    assert_string_equal(shown(2, bits_of("16:0 8:0")), "");
}

static void truncated_histogram_chunks_are_rejected(void **state)
{
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(whole); i++)
        for (struct str bytes = bits_of(whole[i].bits); bytes.n--;)
            assert_non_null(strchr(shown(whole[i].encoding, bytes), '!'));
}

static void histogram_chunk_corruption_errors_name_the_cause(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "16:0", "!shorter than its header" },
        { ONE "8:0 110 6:-5 0 0" NOTHING, "!unknown schema" },
        { ONE "8:0 1110 9:53 0 0" NOTHING, "!unknown schema" },
        { ONE "8:0 0 1111111", "!more spans than bytes" },
        { ONE "8:0 0 10 011 00", "!more spans than bytes" },
        { ONE "8:0 0 10 010 00", "!ends inside its layout" },
        { ONE "8:0 0 0 10 010 0", "!more spans than bytes" },
        { ONE "8:0 0 10 001" WIDE "4294967296 0", "!a span is out of range" },
        { ONE "8:0 0 10 001" WIDE "4294967295 0", "!more buckets than bytes" },
        { ONE "8:0 0 10 001 0" WIDE "2147483648", "!a span is out of range" },
        { ONE "8:0 0 10 001 0" WIDE "-2147483649", "!a span is out of range" },
        { ONE "8:0 0 10 010 0 0 0 10 111", "!a span is out of range" },
        { ONE "8:0 0 10 001 10 101 0 0000", "!more buckets than bytes" },
        { ONE "8:0 0 10 001 10 100 0 1111", "!more spans than bytes" },
        { ONE "8:0 0 10 001 10 100 0 0 000", "!more buckets than bytes" },
        { ONE "8:0 0 10 001 10 011 0 0 000", "!ends inside a sample" },
        { ONE "8:0 0 10 001 10 001 0 10 001 10 001 0 0", "!more buckets than bytes" },
        { ONE "8:0 1110 9:-53 0 0 1", "!more bounds than bytes" },
        { ONE "8:0 1110 9:-53 0 0 10 101 0000", "!more bounds than bytes" },
        { ONE "8:0 1110 9:-53 0 0 10 100 0000", "!ends inside its bounds" },
        { "16:2 8:0" NO_LAYOUT NOTHING IN_STEP, "0: !times do not ascend" },
        { "16:2 8:0" NO_LAYOUT NOTHING "10 111 0 0 0", "0: !times do not ascend" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_text(text_of("%zu %s", i, shown(2, bits_of(cases[i][0]))),
                    text_of("%zu %s", i, cases[i][1]).p);
}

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
