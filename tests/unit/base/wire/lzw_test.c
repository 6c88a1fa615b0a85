/* Tests LZW compression. The encoder must produce the same bytes as Go's. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/base64.h"
#include "base/rng.h"
#include "base/wire/lzw.h"

static void short_lzw_input_encodes_as_in_go(void **state)
{
    (void)state;
    static const struct {
        struct str text;
        const char *hex;
    } cases[] = {
        { STR_INIT(""), "000302" },
        { STR_INIT("a"), "00c30404" },
        { STR_INIT("aaaaaaaaaaaaaaaa"), "00c3081c48b0609880" },
        { STR_INIT("TOBEORNOTTOBEORTOBEORNOT"), "00a93c1152e48914274fa80824687061c183090302" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf out = { 0 }, hex = { 0 };
        lzw_encode(cases[i].text, &out);
        hex_encode(buf_view(&out), &hex);
        assert_string_equal(hex.p, cases[i].hex);
        buf_deinit(&out);
        buf_deinit(&hex);
    }
}

/* The expected length and FNV-1a hash come from Go's encoder. The inputs fill the dictionary at
 * least once. */
static void long_lzw_input_encodes_as_in_go(void **state)
{
    (void)state;
    static const struct {
        size_t n;
        uint32_t variety;
        size_t out_n;
        uint64_t hash;
    } cases[] = {
        { 5000, 4, 1624, 140648571597156328ull },
        { 100000, 256, 136843, 10940678023426061998ull },
        { 200000, 3, 47399, 9275296095851668788ull },
        { 4000, 256, 5475, 15898071078707807577ull },
        { 3837, 256, 5257, 15310677669321701616ull },
        { 3838, 256, 5258, 18236663730387846028ull },
        { 3839, 256, 5260, 14666596501002338981ull },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf text = { 0 }, packed = { 0 }, out = { 0 };
        struct err err;
        uint32_t x = 12345;
        for (size_t k = 0; k < cases[i].n; k++) {
            x = x * 1664525 + 1013904223;
            buf_byte(&text, (char)((x >> 24) % cases[i].variety));
        }
        lzw_encode(buf_view(&text), &packed);
        uint64_t h = 14695981039346656037ull;
        for (size_t k = 0; k < packed.n; k++)
            h = (h ^ (uint8_t)packed.p[k]) * 1099511628211ull;
        assert_int_equal(packed.n, cases[i].out_n);
        assert_true(h == cases[i].hash);
        assert_true(lzw_decode(buf_view(&packed), cases[i].n, &out, &err));
        assert_true(str_eq(buf_view(&out), buf_view(&text)));
        buf_reset(&out);
        assert_false(lzw_decode(buf_view(&packed), cases[i].n - 1, &out, &err));
        assert_int_equal(err.code, ERR_LIMIT);
        assert_int_equal(out.n, 0);
        buf_deinit(&text);
        buf_deinit(&packed);
        buf_deinit(&out);
    }
}

/* Appends a code of `width` bits, least significant bit first. *bits holds the *count bits that
 * do not yet fill a byte. */
static void put_code(struct buf *b, uint32_t *bits, unsigned *count, uint32_t code, unsigned width)
{
    *bits |= code << *count;
    *count += width;
    for (; *count >= 8; *count -= 8, *bits >>= 8)
        buf_byte(b, (char)*bits);
}

/* Simulates an encoder that never clears. The decoder must continue without adding entries. */
static void lzw_decoder_keeps_using_a_full_dictionary(void **state)
{
    (void)state;
    struct buf packed = { 0 }, out = { 0 };
    struct err err;
    uint32_t bits = 0, hi = 257, overflow = 512;
    unsigned count = 0, width = 9;
    for (int i = 0; i < 6000; i++) {
        put_code(&packed, &bits, &count, (uint32_t)('a' + i % 7), width);
        if (hi < 4095 || width < 12) {
            hi++;
            if (hi >= overflow && width < 12) {
                width++;
                overflow <<= 1;
            }
        }
    }
    put_code(&packed, &bits, &count, 4095, width);   /* the last entry of a full table */
    put_code(&packed, &bits, &count, 257, width);    /* the end code */
    put_code(&packed, &bits, &count, /*code=*/0, 8); /* padding that flushes the last byte */
    assert_true(lzw_decode(buf_view(&packed), /*limit_bytes=*/10000, &out, &err));
    assert_int_equal(out.n, 6002);
    for (int i = 0; i < 6000; i++)
        assert_int_equal(out.p[i], 'a' + i % 7);

    /* Entry 4095 was defined by the code at index 3838. It is the previous code's text plus the
     * first byte of that code. */
    assert_int_equal(out.p[6000], 'a' + 3837 % 7);
    assert_int_equal(out.p[6001], 'a' + 3838 % 7);
    buf_deinit(&packed);
    buf_deinit(&out);
}

static void corrupt_lzw_input_is_rejected(void **state)
{
    (void)state;
    struct buf out = { 0 };
    struct err err;
    assert_false(lzw_decode(STR(""), /*limit_bytes=*/100, &out, &err));
    assert_false(lzw_decode(STR("\x00"), /*limit_bytes=*/100, &out, &err));
    assert_false(lzw_decode(STR("\x61\x00"), /*limit_bytes=*/100, &out,
                            &err)); /* The end code is missing. */
    assert_string_equal(err.text, "lzw: unexpected EOF");
    assert_false(lzw_decode(STR("\xff\xff"), /*limit_bytes=*/100, &out,
                            &err)); /* The code is not defined. */
    assert_string_equal(err.text, "lzw: invalid code");
    assert_int_equal(out.n, 0);

    /* Bytes after the end code are ignored. */
    assert_true(lzw_decode(STR("\x00\xc3\x04\x04trailing"), /*limit_bytes=*/100, &out, &err));
    assert_string_equal(out.p, "a");
    buf_deinit(&out);
}

static void random_input_does_not_crash_lzw_decoder(void **state)
{
    (void)state;
    struct rng rng;
    rng_seed(&rng, 8);
    for (int i = 0; i < 20000; i++) {
        char bytes[64];
        size_t n = (size_t)rng_below(&rng, sizeof bytes);
        rng_bytes(&rng, bytes, n);
        struct buf out = { 0 };
        struct err err;
        if (lzw_decode(str_of(bytes, n), /*limit_bytes=*/1000, &out, &err))
            assert_true(out.n <= 1000);
        buf_deinit(&out);
    }
}

/* A step decodes whole codes until it has produced at least the requested number of bytes: 1 + 2
 * bytes in the first step and 3 + 4 in the second. They follow the 4 bytes of "kept". */
static void lzw_decoder_pauses_when_its_output_buffer_is_full(void **state)
{
    (void)state;
    struct buf packed = { 0 }, out = { 0 };
    struct err err;
    lzw_encode(STR("aaaaaaaaaa"), &packed); /* strings of 1, 2, 3 and 4 */
    struct lzw_decoder *d = lzw_decoder_new(/*limit_bytes=*/10);
    buf_c(&out, "kept");
    assert_true(lzw_decoder_step(d, buf_view(&packed), /*slice_bytes=*/3, &out, &err) == LZW_MORE &&
                out.n == 4 + 3);
    assert_true(lzw_decoder_step(d, buf_view(&packed), /*slice_bytes=*/4, &out, &err) == LZW_MORE &&
                out.n == 4 + 10);
    assert_int_equal(lzw_decoder_step(d, buf_view(&packed), /*slice_bytes=*/1, &out, &err),
                     LZW_DONE);
    assert_string_equal(out.p, "keptaaaaaaaaaa");
    lzw_decoder_free(d);
    buf_deinit(&packed);
    buf_deinit(&out);
}

/* No pair of bytes repeats in the text, so n bytes take n codes plus the clear and end codes.
 * The first 256 codes have 9 bits, and later ones have 10. */
static void lzw_lengths_near_code_width_change_round_trip(void **state)
{
    (void)state;
    char text[300];
    for (size_t i = 0; i < sizeof text; i++)
        text[i] = (char)(i < 256 ? 255 - i : 2 * i);
    for (size_t n = 0; n < sizeof text; n++) {
        struct buf packed = { 0 }, out = { 0 };
        struct err err;
        lzw_encode(str_of(text, n), &packed);
        assert_int_equal(packed.n, (9 * (n + 2) + (n > 254 ? n - 254 : 0) + 7) / 8);
        assert_true(lzw_decode(buf_view(&packed), n, &out, &err) &&
                    str_eq(buf_view(&out), str_of(text, n)));
        buf_deinit(&packed);
        buf_deinit(&out);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(short_lzw_input_encodes_as_in_go),
        cmocka_unit_test(long_lzw_input_encodes_as_in_go),
        cmocka_unit_test(lzw_decoder_keeps_using_a_full_dictionary),
        cmocka_unit_test(corrupt_lzw_input_is_rejected),
        cmocka_unit_test(random_input_does_not_crash_lzw_decoder),
        cmocka_unit_test(lzw_decoder_pauses_when_its_output_buffer_is_full),
        cmocka_unit_test(lzw_lengths_near_code_width_change_round_trip),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
