/* Tests base64 and hexadecimal encoding, including the test vectors of RFC 4648. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/base64.h"
#include "base/mem.h"
#include "base/rng.h"

static void base64_encoding_matches_rfc_4648_vectors(void **state)
{
    (void)state;
    static const char *const pairs[][2] = { { "", "" },
                                            { "f", "Zg==" },
                                            { "fo", "Zm8=" },
                                            { "foo", "Zm9v" },
                                            { "foob", "Zm9vYg==" },
                                            { "fooba", "Zm9vYmE=" },
                                            { "foobar", "Zm9vYmFy" } };
    for (size_t i = 0; i < ARRAY_LEN(pairs); i++) {
        struct buf b = { 0 };
        base64_encode(str_c(pairs[i][0]), BASE64_STD, &b);
        assert_true(str_eq(buf_view(&b), str_c(pairs[i][1])));
        buf_deinit(&b);
    }
}

static void every_base64_variant_round_trips(void **state)
{
    (void)state;
    struct rng rng;
    rng_seed(&rng, 1);
    for (int shape = BASE64_STD; shape <= BASE64_URL_RAW; shape++) {
        for (size_t n = 0; n < 200; n++) {
            char bytes[200];
            rng_bytes(&rng, bytes, n);
            struct buf text = { 0 }, back = { 0 };
            base64_encode(str_of(bytes, n), (enum base64_shape)shape, &text);
            assert_true(base64_decode(buf_view(&text), (enum base64_shape)shape, &back));
            assert_true(str_eq(buf_view(&back), str_of(bytes, n)));
            buf_deinit(&text);
            buf_deinit(&back);
        }
    }
}

static void base64_alphabets_differ_in_two_characters(void **state)
{
    (void)state;
    struct buf b = { 0 };
    base64_encode(STR("\xfb\xff"), BASE64_STD, &b);
    buf_byte(&b, ' ');
    base64_encode(STR("\xfb\xff"), BASE64_URL_RAW, &b);
    assert_string_equal(b.p, "+/8= -_8");
    buf_deinit(&b);
}

/* Line breaks are ignored. Padding must be exact, and absent in the raw variants. A failed call
 * must leave the output buffer unchanged. */
static void base64_decoder_rejects_the_same_input_as_go(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        enum base64_shape shape;
        bool ok;
    } cases[] = {
        { "Zm9v\r\nYg=\n=\n", BASE64_STD, true },
        { "Zg", BASE64_STD, false },
        { "Zg=", BASE64_STD, false },
        { "Zg==x", BASE64_STD, false },
        { "Zg===", BASE64_STD, false },
        { "Z", BASE64_STD_RAW, false },
        { "Zg", BASE64_STD_RAW, true },
        { "Zg==", BASE64_STD_RAW, false },
        { "Zm9v ", BASE64_STD, false },
        { "Zm-v", BASE64_STD, false },
        { "Zm-v", BASE64_URL, true },
        { "=", BASE64_STD, false },
        { "====", BASE64_STD, false },
        { "Z===", BASE64_STD, false },
        { "Zh==", BASE64_STD, true },
        { "Zm9v====", BASE64_STD, false },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf b = { 0 };
        buf_c(&b, "kept");
        if (base64_decode(str_c(cases[i].text), cases[i].shape, &b) != cases[i].ok)
            fail_msg("%s", cases[i].text);
        if (!cases[i].ok)
            assert_string_equal(b.p, "kept");
        buf_deinit(&b);
    }
}

static void hex_decoder_reads_either_case(void **state)
{
    (void)state;
    struct buf b = { 0 };
    assert_true(hex_decode(STR("00fFA5"), &b));
    assert_int_equal(b.n, 3);
    assert_memory_equal(b.p, "\x00\xff\xa5", 3);
    assert_false(hex_decode(STR("0"), &b));
    assert_false(hex_decode(STR("000g"), &b));
    assert_int_equal(b.n, 3);
    buf_reset(&b);
    hex_encode(STR("\x00\xff\xa5"), &b);
    assert_string_equal(b.p, "00ffa5");
    buf_deinit(&b);
}

/* `at` is the offset of the error, or STR_NPOS for valid input, and `decoded` is the output up to
 * it. The input is copied without a NUL, so that the sanitizer detects a read past its end. */
static void base64_partial_decode_reports_offset_and_keeps_prefix(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        enum base64_shape shape;
        size_t at;
        const char *decoded;
    } cases[] = {
        { "\nZm9v", BASE64_STD, STR_NPOS, "foo" },
        { "Zm9vZ", BASE64_STD, 4, "foo" },
        { "Zm9vZg", BASE64_STD, 4, "foof" },
        { "Zm9vZ", BASE64_STD_RAW, 4, "foo" },
        { "Zm9v!", BASE64_STD, 4, "foo" },
        { "Z=", BASE64_STD, 1, "" },
        { "Zg=", BASE64_STD, 3, "f" },
        { "Zg=x", BASE64_STD, 2, "f" },
        { "Zg!=", BASE64_STD, 2, "f" },
        { "Zg==\nx", BASE64_STD, 5, "f" },
        { "Zm8==", BASE64_URL, 4, "fo" },
        { "Zm8=", BASE64_URL_RAW, 3, "fo" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf b = { 0 };
        const size_t n = strlen(cases[i].text);
        char *exact = mem_dup(cases[i].text, n);
        assert_int_equal(base64_decode_until(str_of(exact, n), cases[i].shape, &b), cases[i].at);
        assert_string_equal(buf_view(&b).p, cases[i].decoded);
        mem_free(exact);
        buf_deinit(&b);
    }
}

static void hex_decode_requires_two_digits_per_byte(void **state)
{
    (void)state;
    struct buf b = { 0 };
    assert_false(hex_decode(STR("g0"), &b));

    /* Only the length of the slice counts: the inputs are "0" and then "41". */
    assert_false(hex_decode(str_of("000", 1), &b));
    assert_null(b.p);
    assert_true(hex_decode(str_of("4142", 2), &b));
    assert_string_equal(b.p, "A");
    buf_deinit(&b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(base64_encoding_matches_rfc_4648_vectors),
        cmocka_unit_test(every_base64_variant_round_trips),
        cmocka_unit_test(base64_alphabets_differ_in_two_characters),
        cmocka_unit_test(base64_decoder_rejects_the_same_input_as_go),
        cmocka_unit_test(hex_decoder_reads_either_case),
        cmocka_unit_test(base64_partial_decode_reports_offset_and_keeps_prefix),
        cmocka_unit_test(hex_decode_requires_two_digits_per_byte),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
