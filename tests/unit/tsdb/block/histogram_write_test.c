/* Tests the histogram encoder: the exact bits, the rules for starting a new chunk, and growing
 * layouts. */
#include "tsdb/block/chunkenc/histogram.h"

#include "unit/tsdb/block/fixture.h"

#include "base/rng.h"

enum kind { INTEGER, FLOAT };

static const char *const flag_words[] = { "unknown", "not reset", "reset", "gauge" };

static struct histogram_sample sample_of(enum kind kind, int64_t t, struct str text)
{
    return (struct histogram_sample){ t, kind == INTEGER ? int_histogram_of(text) : NULL,
                                      kind == FLOAT ? histogram_of(text) : NULL };
}

/* Builds one chunk from the samples "a | b | ..." at the times 100, 110, 130, 160 and so on. */
static struct histogram_chunk chunk_of(enum kind kind, const char *samples)
{
    struct histogram_chunk c = { 0 };
    int64_t t = 100;
    for (struct str rest = str_c(samples), one; next_fragment(&rest, '|', &one); t += 10 * c.n) {
        const struct histogram_sample s = sample_of(kind, t, one);
        enum reset_flag flag;
        if (c.n == 0)
            histogram_chunk_start(&c, &s, histogram_chunk_first_flag(NULL, &s));
        else if (!histogram_chunk_append(&c, &s, &flag))
            fail_msg("does not join: %s", samples);
        assert_true(c.t == t);
    }
    return c;
}

static struct str chunk_bytes(enum kind kind, const char *samples)
{
    struct histogram_chunk c = chunk_of(kind, samples);
    const struct str bytes =
        arena_str(&w.arena, str_of((const char *)c.out.p, histogram_chunk_bytes(&c)));
    histogram_chunk_deinit(&c);
    assert_null(c.out.p);
    return bytes;
}

/* Decodes a chunk to the notation "a | b | ...", without "not-reset" hints. */
static const char *read_back(enum kind kind, struct str bytes)
{
    struct histogram_reader r;
    struct float_histogram h;
    struct buf b = { 0 };
    assert_true(histogram_reader_init(&r, kind == FLOAT ? 3 : 2, (const uint8_t *)bytes.p, bytes.n,
                                      &w.arena, &w.err));
    while (histogram_reader_next(&r, &w.err)) {
        histogram_reader_float(&r, &h);
        h.hint = h.hint == RESET_NO ? RESET_UNKNOWN : h.hint;
        buf_printf(&b, "%s%s", r.samples_read > 1 ? " | " : "", shown_histogram(&h));
    }
    assert_int_equal(w.err.code, ERR_NONE);
    return taken(&b);
}

#define TIME_100 " 1110 int9(100) "

/* The expected bits start with the header, the layout and the first sample. Each of the last three
 * lines is one more sample: the delta of deltas of the time, count and zero count, the XOR of the
 * sum, and the buckets. The stale sample has no buckets. */
static void integer_histogram_chunks_hold_deltas_of_deltas(void **state)
{
    (void)state;
    assert_bytes(chunk_bytes(INTEGER, "reset schema=1 threshold=0.5 zero=1 count=7 sum=2 "
                                      "positive(offset=-1)=[2,1] negative(offset=2)=[3] |"
                                      "schema=1 threshold=0.5 zero=3 count=12 sum=3 "
                                      "positive(offset=-1)=[3,3] negative(offset=2)=[3] |"
                                      "schema=1 threshold=0.5 zero=4 count=17 sum=2 "
                                      "positive(offset=-1)=[4,4] negative(offset=2)=[5] | count=9 "
                                      "zero=9 sum=stale positive(offset=0)=[1]"),
                 bits_of("int16(4) int8(128) int8(243) 10 001  10 001 10 010 10 111  10 001 10 001 "
                         "10 010" TIME_100 "10 111 10 001 double(2) 10 010 10 111 10 011 "
                         "110 int6(10) 110 int6(5) 10 010 11 int5(12) int6(1) 1 10 001 10 001 0 "
                         "110 int6(10) 0 10 111 10 1 0 10 111 10 010 "
                         "110 int6(10) 0 0 11 int5(2) int6(61) int61(2303591209400008705)"));
}

/* After the header and the layout, the first sample is five doubles. In the second, each field
 * starts its own XOR window ("11", leading zeros, width, bits). The stale sample has no buckets. */
static void float_histogram_chunks_xor_each_field_separately(void **state)
{
    (void)state;
    assert_bytes(
        chunk_bytes(FLOAT,
                    "gauge zero=2 count=2 sum=2 positive(offset=0)=[2] negative(offset=0)=[4] | "
                    "gauge zero=3 count=3 sum=3 positive(offset=0)=[3] negative(offset=0)=[6] |"
                    "gauge count=9 zero=9 sum=stale"),
        bits_of("int16(3) int8(192) int8(0) 0  10 001 10 001 0  10 001 10 001 0" TIME_100
                "double(2) double(2) double(2) double(2) double(4) "
                "110 int6(10) 11 int5(12) int6(1) 1 11 int5(12) int6(1) 1 11 int5(12) int6(1) 1 11 "
                "int5(12) int6(1) 1 11 int5(12) int6(1) 1 "
                "110 int6(10) 11 int5(1) int6(12) int12(2049) 11 int5(1) int6(12) int12(2049) 11 "
                "int5(2) int6(61) int61(2304717109306851329)"));
}

/* The schema, threshold, counts and buckets of a stale sample are all written as zero or empty. */
static void histogram_chunk_starting_stale_has_no_layout(void **state)
{
    (void)state;
    static const char stale[] =
        "schema=2 threshold=1 zero=1 count=2 sum=stale positive(offset=0)=[1]";
    assert_bytes(chunk_bytes(INTEGER, stale),
                 bits_of("int16(1) int8(0) int8(0) 0 0 0" TIME_100 "0 0 double(stale)"));
    assert_bytes(chunk_bytes(FLOAT, stale), bits_of("int16(1) int8(0) int8(0) 0 0 0" TIME_100
                                                    "double(0) double(0) double(stale)"));
}

/* Each case is a histogram and the bits of its layout. A threshold that is a power of two from
 * 2^-243 to 2^10 takes one byte, and any other is 255 and a double. A custom bound is written as
 * 1000 * bound + 1 if that is a positive 25-bit integer, and otherwise as 0 and a double. */
static void histogram_chunk_thresholds_and_bounds_use_short_forms(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "threshold=0x1p-243", "int8(1) 0 0 0" },
        { "threshold=0x1p-244", "int8(255) double(0x1p-244) 0 0 0" },
        { "threshold=1024", "int8(254) 0 0 0" },
        { "threshold=2048", "int8(255) double(2048) 0 0 0" },
        { "threshold=4096", "int8(255) double(4096) 0 0 0" },
        { "threshold=0.75", "int8(255) double(0.75) 0 0 0" },
        { "bounds=1", "int8(0) 0 0 0" },
        { "schema=-53", "int8(0) 1110 int9(-53) 0 0 0" },
        { "schema=-53 bounds=-1,0,0.0005,1", "int8(0) 1110 int9(-53) 0 0 10 100 0 double(-1) 10 "
                                             "001 0 double(0.0005) 11110 int12(1001)" },
        { "schema=-53 bounds=33554.43,33554.431",
          "int8(0) 1110 int9(-53) 0 0 10 010 1111110 int25(33554431) 0 double(33554.431)" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_bytes(
            chunk_bytes(INTEGER, cases[i][0]),
            bits_of(text_of("int16(1) int8(0) %s" TIME_100 "0 0 double(0)", cases[i][1]).p));
}

static void reason_for_new_histogram_chunk_sets_its_reset_flag(void **state)
{
    (void)state;
    static const struct {
        const char *chunk, *next;
        const char *append;  /* "joins", or the flag of the new chunk that `next` needs. */
        const char *if_full; /* The flag of the new chunk if the old one is full. */
        const char *float_append, *float_if_full; /* Set where float histograms differ. */
    } cases[] = {
        { .chunk = "zero=1 count=2 positive(offset=0)=[1] negative(offset=0)=[1]",
          .next = "zero=1 count=2 positive(offset=0)=[1] negative(offset=0)=[1]",
          .append = "joins",
          .if_full = "not reset" },
        { .chunk = "count=1", .next = "reset count=2", .append = "reset", .if_full = "reset" },
        { .chunk = "count=2", .next = "count=1", .append = "reset", .if_full = "reset" },
        { .chunk = "count=2", .next = "schema=1 count=1", .append = "reset", .if_full = "reset" },
        { .chunk = "zero=2", .next = "zero=1", .append = "reset", .if_full = "reset" },
        { .chunk = "positive(offset=0)=[1,2]",
          .next = "positive(offset=0)=[2,1]",
          .append = "reset",
          .if_full = "reset" },
        { .chunk = "positive(offset=0)=[1] negative(offset=0)=[5,2]",
          .next = "positive(offset=0)=[1] negative(offset=0)=[5,1]",
          .append = "reset",
          .if_full = "reset" },
        { .chunk = "positive(offset=0)=[1,1]",
          .next = "positive(offset=0)=[1]",
          .append = "reset",
          .if_full = "reset" },
        { .chunk = "positive(offset=0)=[1,1]",
          .next = "positive(offset=1)=[1]",
          .append = "reset",
          .if_full = "reset" },
        { .chunk = "positive(offset=0)=[1,0]",
          .next = "positive(offset=0)=[1]",
          .append = "joins",
          .if_full = "not reset" },
        { .chunk = "zero=2",
          .next = "schema=1 zero=1",
          .append = "unknown",
          .if_full = "unknown",
          .float_if_full = "not reset" },
        { .chunk = "count=1",
          .next = "threshold=1 count=1",
          .append = "unknown",
          .if_full = "unknown",
          .float_if_full = "not reset" },
        { .chunk = "schema=-53 bounds=1,2",
          .next = "schema=-53 bounds=1,2",
          .append = "joins",
          .if_full = "not reset" },
        { .chunk = "schema=-53 bounds=1,2",
          .next = "schema=-53 bounds=0,2",
          .append = "reset",
          .if_full = "reset" },
        { .chunk = "schema=-53 bounds=1,2",
          .next = "schema=-53 bounds=1,3",
          .append = "reset",
          .if_full = "reset" },
        { .chunk = "schema=-53 bounds=1",
          .next = "schema=-53 bounds=1,2",
          .append = "reset",
          .if_full = "reset" },
        { .chunk = "count=1",
          .next = "count=1 bounds=1",
          .append = "joins",
          .if_full = "not reset" },
        { .chunk = "count=5 positive(offset=0)=[5]",
          .next = "sum=stale",
          .append = "joins",
          .if_full = "not reset" },
        { .chunk = "count=5 | sum=stale",
          .next = "sum=stale",
          .append = "joins",
          .if_full = "not reset" },
        { .chunk = "count=5 | sum=stale",
          .next = "count=5",
          .append = "unknown",
          .if_full = "unknown",
          .float_if_full = "not reset" },
        { .chunk = "count=5", .next = "reset sum=stale", .append = "reset", .if_full = "reset" },
        { .chunk = "gauge count=1",
          .next = "count=1",
          .append = "not reset",
          .if_full = "not reset",
          .float_append = "unknown" },
        { .chunk = "count=1", .next = "gauge count=1", .append = "gauge", .if_full = "gauge" },
        { .chunk = "gauge zero=2 count=2 positive(offset=0)=[2]",
          .next = "gauge bounds=1",
          .append = "joins",
          .if_full = "gauge" },
        { .chunk = "gauge schema=1",
          .next = "gauge sum=stale",
          .append = "joins",
          .if_full = "gauge" },
        { .chunk = "gauge | gauge sum=stale",
          .next = "gauge",
          .append = "gauge",
          .if_full = "gauge" },
        { .chunk = "gauge", .next = "gauge schema=1", .append = "gauge", .if_full = "gauge" },
        { .chunk = "gauge", .next = "gauge threshold=1", .append = "gauge", .if_full = "gauge" },
        { .chunk = "gauge schema=-53 bounds=1",
          .next = "gauge schema=-53 bounds=1",
          .append = "joins",
          .if_full = "gauge" },
        { .chunk = "gauge schema=-53 bounds=1",
          .next = "gauge schema=-53 bounds=2",
          .append = "gauge",
          .if_full = "gauge" },
        { .chunk = "gauge positive(offset=-1)=[1]",
          .next = "gauge positive(offset=2147483647)=[1]",
          .append = "joins",
          .if_full = "gauge" },
        { .chunk = "gauge positive(offset=-2)=[1]",
          .next = "gauge positive(offset=2147483647)=[1]",
          .append = "gauge",
          .if_full = "gauge" },
        { .chunk = "gauge positive(offset=2147483647)=[1]",
          .next = "gauge positive(offset=-2)=[1]",
          .append = "gauge",
          .if_full = "gauge" },
        { .chunk = "gauge",
          .next = "gauge positive(offset=2147483647)=[1]",
          .append = "joins",
          .if_full = "gauge" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        for (enum kind kind = INTEGER; kind <= FLOAT; kind++) {
            struct histogram_chunk c = chunk_of(kind, cases[i].chunk);
            const struct histogram_sample s = sample_of(kind, 1000, str_c(cases[i].next));
            const char *append = cases[i].append, *if_full = cases[i].if_full;
            if (kind == FLOAT && cases[i].float_append)
                append = cases[i].float_append;
            if (kind == FLOAT && cases[i].float_if_full)
                if_full = cases[i].float_if_full;

            enum reset_flag flag = FLAG_UNKNOWN;
            const size_t n = c.n;
            const char *after_full = flag_words[histogram_chunk_first_flag(&c, &s) >> 6];
            const bool joins = histogram_chunk_append(&c, &s, &flag);
            assert_int_equal(c.n, n + joins);
            assert_text(
                text_of("%zu %s, %s", i, joins ? "joins" : flag_words[flag >> 6], after_full),
                text_of("%zu %s, %s", i, append, if_full).p);
            histogram_chunk_deinit(&c);
        }
    }
}

/* Each case has the appended samples, separated by "|", and the samples that are read back. These
 * all have the same buckets, with zeros where a sample had none. Both must encode to the same
 * bytes. */
static void histogram_chunk_layout_is_union_of_sample_layouts(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "positive(offset=0)=[1] | positive(offset=0)=[2,3]",
          "positive(offset=0)=[1,0] | positive(offset=0)=[2,3]" },
        { "positive(offset=1)=[1] | positive(offset=-1)=[2] positive(offset=1)=[3]",
          "positive(offset=-1)=[0] positive(offset=1)=[1] | positive(offset=-1)=[2] "
          "positive(offset=1)=[3]" },
        { "positive(offset=0)=[1,0,2] | positive(offset=0)=[1] positive(offset=1)=[2]",
          "positive(offset=0)=[1,0,2] | positive(offset=0)=[1,0,2]" },
        { "positive(offset=0)=[1] positive(offset=0)=[2] | positive(offset=0)=[3,4]",
          "positive(offset=0)=[1] positive(offset=0)=[2] | positive(offset=0)=[3] "
          "positive(offset=0)=[4]" },
        { "positive(offset=2)=[] positive(offset=1)=[] positive(offset=1)=[1] | "
          "positive(offset=4)=[2] positive(offset=3)=[]",
          "positive(offset=2)=[] positive(offset=1)=[] positive(offset=1)=[1] | "
          "positive(offset=2)=[] positive(offset=1)=[] positive(offset=1)=[2]" },
        { "positive(offset=0)=[1] | positive(offset=0)=[1] positive(offset=0)=[2] "
          "positive(offset=1)=[]",
          "positive(offset=0)=[1] positive(offset=0)=[0] positive(offset=1)=[] | "
          "positive(offset=0)=[1] positive(offset=0)=[2] positive(offset=1)=[]" },
        { "positive(offset=3)=[0,1] positive(offset=5)=[0] | positive(offset=4)=[1,2] "
          "positive(offset=1)=[3]",
          "positive(offset=3)=[0,1,0] positive(offset=1)=[0] positive(offset=2)=[0] | "
          "positive(offset=3)=[0,1,2] positive(offset=1)=[3] positive(offset=2)=[0]" },
        { "positive(offset=1)=[0] | positive(offset=2)=[1]",
          "positive(offset=1)=[0,0] | positive(offset=1)=[0,1]" },
        { "positive(offset=0)=[1] negative(offset=1)=[0,2] | positive(offset=0)=[1] "
          "negative(offset=2)=[3,4]",
          "positive(offset=0)=[1] negative(offset=1)=[0,2,0] | positive(offset=0)=[1] "
          "negative(offset=1)=[0,3,4]" },
        { "count=1 | count=2 | count=3 negative(offset=0)=[1]",
          "count=1 negative(offset=0)=[0] | count=2 negative(offset=0)=[0] | count=3 "
          "negative(offset=0)=[1]" },
        { "gauge positive(offset=0)=[5] negative(offset=3)=[1] | gauge positive(offset=2)=[4] | "
          "gauge negative(offset=0)=[2]",
          "gauge positive(offset=0)=[5] positive(offset=1)=[0] negative(offset=0)=[0] "
          "negative(offset=2)=[1] | gauge positive(offset=0)=[0] positive(offset=1)=[4] "
          "negative(offset=0)=[0] negative(offset=2)=[0] | gauge positive(offset=0)=[0] "
          "positive(offset=1)=[0] negative(offset=0)=[2] negative(offset=2)=[0]" },
        { "schema=-53 positive(offset=0)=[1] bounds=1,2 | schema=-53 positive(offset=0)=[1,1] "
          "bounds=1,2",
          "schema=-53 positive(offset=0)=[1,0] bounds=1,2 | schema=-53 positive(offset=0)=[1,1] "
          "bounds=1,2" },
        { "schema=3 threshold=1 zero=1 sum=2 | schema=3 threshold=1 zero=2 sum=3 "
          "positive(offset=0)=[1]",
          "schema=3 threshold=1 zero=1 sum=2 positive(offset=0)=[0] | schema=3 threshold=1 zero=2 "
          "sum=3 positive(offset=0)=[1]" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        for (enum kind kind = INTEGER; kind <= FLOAT; kind++) {
            assert_string_equal(read_back(kind, chunk_bytes(kind, cases[i][0])), cases[i][1]);
            assert_bytes(chunk_bytes(kind, cases[i][0]), chunk_bytes(kind, cases[i][1]));
        }
    }
}

/* Writes a subset of 12 buckets with one span each or, if `all` is set, those buckets as the chunk
 * stores them. */
static void write_side(struct buf *b, const char *sign, const uint64_t counts[12], uint64_t all)
{
    for (int i = 0, next = 0; i < 12; i++) {
        if (all ? !(all >> i & 1) : counts[i] == 0)
            continue;
        buf_printf(b, " %s(offset=%d)=[%llu]", sign, i - next, (unsigned long long)counts[i]);
        next = i + 1;
    }
}

/* Four samples each fill a random subset of 12 buckets per side. Each must be read back with the
 * buckets of all four, which the bit masks in all[] collect. */
static void gauge_histograms_with_any_layout_round_trip(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 200; seed++) {
        const enum kind kind = seed % 2 ? FLOAT : INTEGER;
        uint64_t counts[4][2][12], all[2] = { 0 };
        struct buf given = { 0 };
        struct rng r;
        rng_seed(&r, seed);
        for (size_t i = 0; i < 4; i++) {
            buf_c(&given, "| gauge");
            for (size_t side = 0; side < 2; side++) {
                for (size_t k = 0; k < 12; k++) {
                    counts[i][side][k] = rng_below(&r, 5) ? 0 : 1 + rng_below(&r, 999);
                    all[side] |= (uint64_t)(counts[i][side][k] > 0) << k;
                }
                write_side(&given, side == 0 ? "positive" : "negative", counts[i][side], 0);
            }
        }
        struct str got = str_c(read_back(kind, chunk_bytes(kind, taken(&given)))), one;
        for (size_t i = 0; i < 4; i++) {
            struct buf wanted = { 0 };
            write_side(&wanted, "positive", counts[i][0], all[0]);
            write_side(&wanted, "negative", counts[i][1], all[1]);
            assert_true(next_fragment(&got, '|', &one));
            assert_true(float_histogram_eq(histogram_of(one), histogram_of(str_c(taken(&wanted)))));
        }
    }
}

/* Each case has the appended samples, separated by "|", and the expected last sample. */
static void histogram_chunk_last_sample_is_available_without_decoding(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "reset schema=1 threshold=2 positive(offset=0)=[1,1] negative(offset=1)=[1] | schema=1 "
          "threshold=2 zero=3 count=4 sum=5 "
          "positive(offset=0)=[6,7] negative(offset=1)=[8]",
          "schema=1 threshold=2 zero=3 count=4 sum=5 positive(offset=0)=[6,7] "
          "negative(offset=1)=[8]" },
        { "gauge schema=-53 positive(offset=1)=[2] bounds=1,2",
          "gauge schema=-53 positive(offset=1)=[2] bounds=1,2" },
        { "schema=1 count=1 positive(offset=0)=[1] | sum=stale", "sum=stale" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct histogram_chunk ints = chunk_of(INTEGER, cases[i][0]),
                               floats = chunk_of(FLOAT, cases[i][0]);
        struct int_histogram h;
        struct float_histogram fh;
        histogram_chunk_last_int(&ints, &w.arena, &h);
        histogram_chunk_last_float(&floats, &w.arena, &fh);
        assert_string_equal(shown_int_histogram(&h), cases[i][1]);
        assert_string_equal(shown_histogram(&fh), cases[i][1]);
        histogram_chunk_deinit(&ints);
        histogram_chunk_deinit(&floats);
    }
}

static void full_histogram_chunk_rejects_samples_and_can_be_restarted(void **state)
{
    (void)state;
    struct histogram_chunk c = chunk_of(INTEGER, "count=1");
    struct histogram_sample s = sample_of(INTEGER, 101, STR("count=1"));
    enum reset_flag flag;
    while (histogram_chunk_append(&c, &s, &flag))
        s.t++;
    assert_int_equal(get_be16(c.out.p), 65535);
    s = sample_of(FLOAT, 100, STR("count=2 positive(offset=0)=[2]"));
    histogram_chunk_start(&c, &s, FLAG_UNKNOWN);
    assert_bytes(str_of((const char *)c.out.p, histogram_chunk_bytes(&c)),
                 chunk_bytes(FLOAT, "count=2 positive(offset=0)=[2]"));
    histogram_chunk_deinit(&c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(integer_histogram_chunks_hold_deltas_of_deltas),
        FIXTURE_TEST(float_histogram_chunks_xor_each_field_separately),
        FIXTURE_TEST(histogram_chunk_starting_stale_has_no_layout),
        FIXTURE_TEST(histogram_chunk_thresholds_and_bounds_use_short_forms),
        FIXTURE_TEST(reason_for_new_histogram_chunk_sets_its_reset_flag),
        FIXTURE_TEST(histogram_chunk_layout_is_union_of_sample_layouts),
        FIXTURE_TEST(gauge_histograms_with_any_layout_round_trip),
        FIXTURE_TEST(histogram_chunk_last_sample_is_available_without_decoding),
        FIXTURE_TEST(full_histogram_chunk_rejects_samples_and_can_be_restarted),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
