/* Tests the decoding of each chunk encoding into columns. */
#include "unit/tsdb/block/text_fixture.h"

#include "tsdb/block/chunkenc/aggr.h"
#include "tsdb/block/chunkenc/chunk.h"

/* Decodes a chunk after one existing float and one existing histogram, which must be preserved. */
static const char *decoded(struct encoded_chunk c, int64_t mint, int64_t maxt)
{
    struct columns out = { 0 };
    columns_push(&out, -1, 9);
    columns_push_histogram(&out, -1, histogram_of(STR("count=9")));
    const bool ok = chunk_decode(c.encoding, c.bytes, mint, maxt, &out, &w.err);
    assert_true(out.t[0] == -1 && out.v[0] == 9 && out.ht[0] == -1 && (ok || out.n + out.hn == 2));
    const struct columns added = { .t = out.t + 1,
                                   .v = out.v + 1,
                                   .n = out.n - 1,
                                   .ht = out.ht + 1,
                                   .h = out.h + 1,
                                   .hn = out.hn - 1 };
    const char *text = ok ? shown_columns(&added) : w.err.text;
    columns_deinit(&out);
    return text;
}

/* Returns a sample for each even time. Without a kind of histogram, the samples are floats. */
static const char *samples(const char *kind, int64_t from, int64_t to)
{
    struct buf b = { 0 };
    for (int64_t t = from + from % 2; t <= to; t += 2) {
        buf_printf(&b, "%s%lld=", b.n ? " " : "", (long long)t);
        if (*kind)
            buf_printf(&b, "%s(%lld)", kind, (long long)t + 100);
        else
            buf_printf(&b, "%lld", (long long)t + 100);
    }
    return taken(&b);
}

/* Chunks have one to nine samples at the even times from 2. Every range, including empty ones, must
 * return exactly its samples. Integer histograms are decoded as float histograms. */
static void chunk_decode_returns_samples_in_range(void **state)
{
    (void)state;
    for (int64_t last = 2; last <= 18; last += 2) {
        const struct encoded_chunk floats = chunk_of(samples("", 2, last)),
                                   histograms = chunk_of(samples("gauge-histogram", 2, last));
        for (int64_t mint = 1; mint <= last + 1; mint++) {
            for (int64_t maxt = mint - 1; maxt <= last + 1; maxt++) {
                assert_string_equal(decoded(floats, mint, maxt), samples("", mint, maxt));
                assert_string_equal(decoded(histograms, mint, maxt),
                                    samples("gauge-float-histogram", mint, maxt));
            }
        }
    }
}

/* Encodings 1 (XOR) and 4 (XOR2) hold floats, and 2, 3, 5 and 6 hold histograms. The sample count
 * is the first 16 bits of a chunk, or the low 14 of them for encodings 5 and 6. */
static void chunk_encodings_are_classified(void **state)
{
    (void)state;
    for (uint8_t e = 0; e < 8; e++) {
        assert_int_equal(chunk_encoding_known(e), e >= 1 && e <= 6);
        assert_int_equal(chunk_encoding_is_float(e), e == 1 || e == 4);
        assert_int_equal(chunk_samples(e, STR("\xc1\x02")), e == 5 || e == 6 ? 0x102 : 0xc102);
        assert_int_equal(chunk_samples(e, STR("\x01")), 0);
    }

    /* An aggregate chunk has the count of its first part, or 0 if it is truncated. */
    assert_int_equal(chunk_samples(CHUNK_AGGR, bytes_of("02 01 0007 00 00 00 00")), 7);
    assert_int_equal(chunk_samples(CHUNK_AGGR, bytes_of("02 01 0007 00 00 00")), 0);
}

/* Each case has the bits of a chunk, starting with the sample count, and the expected error. The
 * empty chunk and the first XOR2 chunk are accepted, so `message` holds their samples. */
static void corrupt_chunk_yields_no_samples(void **state)
{
    (void)state;
    static const struct {
        uint8_t encoding;
        const char *bits, *message;
    } cases[] = {
        { 7, "int16(0)", "invalid chunk encoding \"<unknown>\" (7)" },
        { CHUNK_XOR, "", "" },
        { CHUNK_XOR, "int16(1) int8(2)", "chunk ends inside a sample" },
        { CHUNK_XOR, "int16(2) int8(2) double(1) int8(0) 0",
          "chunk timestamps are not increasing" },
        { CHUNK_XOR, "int16(3) int8(2) double(1) int8(1) 0 10 int14(-2) 0",
          "chunk timestamps are not increasing" },
        { CHUNK_XOR2, "int16(2) int8(0) int8(2) double(1) int8(1) 0", "1=1 2=1" },
        { CHUNK_XOR2, "int16(2) int8(0) int8(2) double(1) int8(0) 0",
          "chunk timestamps are not increasing" },
        { CHUNK_XOR2, "int16(2) int8(0) int8(2) double(1)", "chunk ends inside a sample" },
        { CHUNK_HISTOGRAM, "int16(1)", "histogram chunk: shorter than its header" },
        { CHUNK_HISTOGRAM, "int16(2) int8(0) int8(0) 0 0 0 0 0 0 double(0)",
          "histogram chunk: ends inside a sample" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_string_equal(decoded((struct encoded_chunk){ .encoding = cases[i].encoding,
                                                            .bytes = bits_of(cases[i].bits) },
                                    0, 9),
                            cases[i].message);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(chunk_decode_returns_samples_in_range),
        FIXTURE_TEST(chunk_encodings_are_classified),
        FIXTURE_TEST(corrupt_chunk_yields_no_samples),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
