/* Tests the XOR2 decoder. Prometheus 3.14 generated the chunks from the same samples, with no start
 * time, a constant one and a changing one. */
#include "unit/tsdb/block/fixture.h"

#include "base/base64.h"
#include "base/bytes.h"
#include "base/mem.h"
#include "tsdb/block/chunkenc/xor.h"

static const char *const chunks[] = {
    "000d00d00f3ff00000000000009875284bfff580f0005bffdf3e85cb5271806ffefc0000000430c70ae181f60f3f21"
    "e44003acfefffffffde796c1b8ea9dfb0788f70016d480",
    "000d80d00f3ff0000000000000e8079875284bfff580f0005bffdf3e85cb5271806ffefc0000000430c70ae181f60f"
    "3f21e44003acfefffffffde796c1b8ea9dfb0788f70016d480",
    "000d04d00f3ff00000000000009875284bfff580d80026fff767d09cb5271806ffede0000000218638570c0fb079f9"
    "0f22001d677bfffffff79e5b06e38a9dfb0788f70016d480",
};
static const int64_t times[] = { 1000,       16000,      31000,     46000,  61000,
                                 76001,      91000,      110000,    500000, 9000000000,
                                 9000015000, 9000030000, 9000045000 };
static const double values[] = {
    1, 1, 1, 2, 3, 3, 0, 3, -0.25, 1e300, 0, 1e300, 1.5e300
}; /* 0 stands for a staleness marker. */

/* chunks[] holds three encodings of times[] and values[] that Prometheus wrote. Only the whole
 * chunk may decode. A 0 in values[] stands for a staleness marker. */
static void xor2_chunks_decode_and_truncation_is_an_error(void **state)
{
    (void)state;
    for (size_t k = 0; k < ARRAY_LEN(chunks); k++) {
        struct buf b = { 0 };
        assert_true(hex_decode(str_c(chunks[k]), &b));
        for (size_t n = 2; n <= b.n; n++) {
            int64_t t[ARRAY_LEN(times)];
            double v[ARRAY_LEN(times)];
            struct err err = { 0 };
            uint8_t *cut = mem_dup(b.p, n);
            assert_int_equal(xor2_decode(cut, n, t, v, &err), n == b.n);
            for (size_t i = 0; n == b.n && i < ARRAY_LEN(times); i++) {
                assert_int_equal(t[i], times[i]);
                assert_int_equal(f64_bits(v[i]), values[i] == 0 ? UINT64_C(0x7ff0000000000002)
                                                                : f64_bits(values[i]));
            }
            mem_free(cut);
        }
        buf_deinit(&b);
    }
}

/* Decodes a chunk with the value 2 at the times 1 and 2000001, followed by `bits`. Returns the last
 * sample or the error. */
static const char *last_of(unsigned n, const char *bits)
{
    const struct str bytes = bits_of(
        text_of("int16(%u) int8(0) int8(2) double(2) int8(128) int8(137) int8(122) 0 %s", n, bits)
            .p);
    int64_t t[4];
    double v[4];
    if (!xor2_decode((const uint8_t *)bytes.p, bytes.n, t, v, &w.err))
        return w.err.text;
    return text_of("%lld %s", (long long)t[n - 1] - 1 - 2000000 * (n - 1),
                   is_stale_nan(v[n - 1]) ? "stale" : text_of("%g", v[n - 1]).p)
        .p;
}

/* `bits` follows two samples with the value 2, in a chunk of n samples. `last` has the last
 * sample's deviation from the regular interval in milliseconds, and its value. */
static void each_xor2_bit_prefix_decodes_its_time_and_value(void **state)
{
    (void)state;
    static const struct {
        unsigned n;
        const char *bits, *last;
    } cases[] = {
        { 3, "0", "0 2" },
        { 3, "10 1 int5(12) int6(1) 1", "0 3" },
        { 3, "10 1 int5(0) int6(0) 1 int63(0)", "0 -2" },
        { 3, "10 0 1 int63(0)", "0 -2" },
        { 3, "10 1 int5(2) int6(63) int64(0) int64(0)", "chunk ends inside a sample" },
        { 3, "110 int13(4095) 0", "4095 2" },
        { 3, "110 int13(-4096) 110 int5(12) int6(1) 1", "-4096 3" },
        { 3, "1110 int20(524287) 111", "524287 stale" },
        { 3, "1110 int20(-524288) 110 int5(12) int6(1) 1", "-524288 3" },
        { 3, "11110 int64(-1000000) 110 int5(12) int6(1) 1", "-1000000 3" },
        { 3, "11111", "0 stale" },
        { 4, "11111 0", "0 2" },
        { 4, "11111 110 int13(1) 0", "1 2" },
        { 4, "10 1 int5(12) int6(2) 10  110 int13(1) 10 11", "1 2.5" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_string_equal(last_of(cases[i].n, cases[i].bits), cases[i].last);
}

/* The chunk has start times and begins with a staleness marker. The second value is one set bit,
 * which gives 2 only if it is XORed with zero instead of the marker. */
static void xor2_decoder_skips_start_times_and_never_xors_with_stale_nan(void **state)
{
    (void)state;
    const struct str bytes = bits_of("int16(3) int8(129) int8(2) double(stale) int8(255) int8(127) "
                                     " int8(1) 110 int5(1) int6(1) 1 10 111  0 110 111111");
    int64_t t[3];
    double v[3];
    assert_true(xor2_decode((const uint8_t *)bytes.p, bytes.n, t, v, &w.err));
    assert_true(t[0] == 1 && is_stale_nan(v[0]) && t[1] == 2 && v[1] == 2 && t[2] == 3 &&
                v[2] == 2);

    /* A chunk without samples is valid. */
    assert_true(xor2_decode((const uint8_t *)"\0\0\0", 3, t, v, &w.err));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(xor2_chunks_decode_and_truncation_is_an_error),
        FIXTURE_TEST(each_xor2_bit_prefix_decodes_its_time_and_value),
        FIXTURE_TEST(xor2_decoder_skips_start_times_and_never_xors_with_stale_nan),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
