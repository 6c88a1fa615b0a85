/* Tests UTF-8 decoding and encoding, Unicode properties and Go-style quoting. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/mem.h"
#include "base/utf8.h"

static void every_code_point_round_trips_through_utf8(void **state)
{
    (void)state;
    struct buf b = { 0 };
    for (rune r = 0; r <= 0x10FFFF; r++) {
        if (r >= 0xD800 && r <= 0xDFFF)
            continue;
        buf_reset(&b);
        utf8_append(&b, r);
        size_t size;
        if (utf8_decode(buf_view(&b), &size) != r || size != b.n ||
            utf8_decode_last(buf_view(&b), &size) != r || size != b.n || !utf8_valid(buf_view(&b)))
            fail_msg("rune %x", r);
    }
    buf_deinit(&b);
}

static void invalid_code_point_encodes_as_replacement_char(void **state)
{
    (void)state;
    struct buf b = { 0 };
    utf8_append(&b, 0xD800);
    utf8_append(&b, 0x110000);
    assert_string_equal(b.p, "\xef\xbf\xbd\xef\xbf\xbd");
    buf_deinit(&b);
}

static void invalid_utf8_bytes_decode_one_at_a_time(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        size_t runes;
    } cases[] = {
        { "\xff", 1 },
        { "\xc3", 1 },
        { "\xe2\x98", 2 },
        { "\xed\xa0\x80", 3 },
        { "\xf4\x90\x80\x80", 4 },
        { "\xc0\x80", 2 },
        { "\xe0\x80\x80", 3 },
        { "\xf0\x80\x80\x80", 4 },
        { "\x80", 1 },
        { "a\xffz", 3 },
        { "\xe2\x98\x83\xe2", 2 },
        { "\xf8\x88\x80\x80\x80", 5 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct str s = str_c(cases[i].text);
        assert_int_equal(utf8_count(s), cases[i].runes);
        assert_false(utf8_valid(s));
    }
    size_t size;
    assert_int_equal(utf8_decode_last(STR("a\x80"), &size), RUNE_ERROR);
    assert_int_equal(size, 1);
    assert_int_equal(utf8_decode_last(STR("\x80\x80\x80\x80\x80"), &size), RUNE_ERROR);
    assert_int_equal(size, 1);
}

static void replacing_invalid_utf8_bytes_keeps_valid_text(void **state)
{
    (void)state;
    struct buf b = { 0 };
    utf8_append_valid(&b, STR("a\xff"
                              "b\xe2\x98\x83\xc3"));
    assert_string_equal(b.p, "a\xef\xbf\xbd"
                             "b\xe2\x98\x83\xef\xbf\xbd");
    buf_deinit(&b);
}

static void utf8_prefix_length_is_counted_in_code_points(void **state)
{
    (void)state;
    assert_true(str_eq(utf8_prefix(STR("aé☃z"), 3), STR("aé☃")));
    assert_true(str_eq(utf8_prefix(STR("ab"), 9), STR("ab")));
    assert_int_equal(utf8_prefix(STR("ab"), /*runes=*/0).n, 0);
}

static void printable_runes_match_go(void **state)
{
    (void)state;
    const rune yes[] = { ' ',    '~',    0xA1,    0xE9,        0x2603, 0x1F600,
                         0x3042, 0xAC00, 0x31350, 0x1FADD - 8, 0xFFFD, 0x300 };
    const rune no[] = { 0,      0x1F,  0x7F,     0xA0,   0xAD,   0x2028, 0x3000,
                        0xE000, 0x378, 0x10FFFF, 0xD800, 0xFEFF, 0x323B0 };
    for (size_t i = 0; i < ARRAY_LEN(yes); i++)
        assert_true(rune_is_printable(yes[i]));
    for (size_t i = 0; i < ARRAY_LEN(no); i++)
        assert_false(rune_is_printable(no[i]));
}

static void white_space_matches_unicode_property(void **state)
{
    (void)state;
    size_t count = 0;
    for (rune r = 0; r <= 0x10FFFF; r++)
        count += rune_is_white_space(r);
    assert_int_equal(count, 25); /* Unicode has 25 White_Space code points. */
    assert_true(rune_is_white_space(0x85));
    assert_true(rune_is_white_space(0x3000));
    assert_false(rune_is_white_space(0x200B));
}

static void string_quoting_matches_go_strconv(void **state)
{
    (void)state;
    static const struct {
        struct str text;
        const char *want;
    } cases[] = {
        { STR_INIT(""), "\"\"" },
        { STR_INIT("a\"b\\c"), "\"a\\\"b\\\\c\"" },
        { STR_INIT("\a\b\f\n\r\t\v"), "\"\\a\\b\\f\\n\\r\\t\\v\"" },
        { STR_INIT("\0\x01\x7f"), "\"\\x00\\x01\\x7f\"" },
        { STR_INIT("\xc2\xa0\xe2\x80\xa8"), "\"\\u00a0\\u2028\"" },
        { STR_INIT("é☃😀\xef\xbf\xbd"), "\"é☃😀\xef\xbf\xbd\"" },
        { STR_INIT("\xff\xe2\x98"), "\"\\xff\\xe2\\x98\"" },
        { STR_INIT("\xf4\x8f\xbf\xbf"), "\"\\U0010ffff\"" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf b = { 0 }, back = { 0 };
        go_quote(&b, cases[i].text);
        assert_string_equal(b.p, cases[i].want);
        assert_true(go_unquote(&back, buf_view(&b), /*raw=*/false));
        assert_true(str_eq(buf_view(&back), cases[i].text));
        buf_deinit(&b);
        buf_deinit(&back);
    }
}

static void string_unquoting_reads_every_escape(void **state)
{
    (void)state;
    struct buf b = { 0 };
    assert_true(go_unquote(&b, STR("\"\\x41\\102\\u00e9\\U0001F600\\n\\\\\\\"\""), /*raw=*/false));
    assert_string_equal(b.p, "AB\xc3\xa9\xf0\x9f\x98\x80\n\\\"");
    buf_reset(&b);
    assert_true(go_unquote(&b, STR("`a\\n\rb`"), /*raw=*/true));
    assert_string_equal(b.p, "a\\nb");
    buf_reset(&b);
    assert_true(go_unquote(&b, STR("\"\xff\""), /*raw=*/false));
    assert_string_equal(b.p, "\xef\xbf\xbd");
    buf_deinit(&b);
}

static void malformed_quoted_string_is_rejected(void **state)
{
    (void)state;
    static const char *const bad[] = {
        "",        "\"",        "a",      "\"a",      "\"a\"b\"",       "\"\\q\"",
        "\"\\'\"", "\"\n\"",    "\"\\\"", "\"\\x4\"", "\"\\400\"",      "\"\\ud800\"",
        "'a'",     "\"\\u12\"", "\"a`",   "\"\\0\"",  "\"\\U00110000\""
    };
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        struct buf b = { 0 };
        assert_false(go_unquote(&b, str_c(bad[i]), /*raw=*/true));
        buf_deinit(&b);
    }
    struct buf b = { 0 };
    assert_false(go_unquote(&b, STR("`a`"), /*raw=*/false));
    assert_false(go_unquote(&b, STR("`a`b`"), /*raw=*/true));
    buf_deinit(&b);
}

/* After 0 to 17 ASCII bytes, a multibyte character is damaged in two ways: `cut` ends after its
 * first n bytes, and in `b` its next byte is replaced by 'a'. */
static void truncated_or_corrupt_utf8_is_invalid_at_any_offset(void **state)
{
    (void)state;
    static const char *const runes[] = { "é", "☃", "\U0001F600" };
    for (size_t i = 0; i < ARRAY_LEN(runes); i++)
        for (size_t n = 1; n < strlen(runes[i]); n++)
            for (size_t before = 0; before <= 17; before++) {
                struct buf b = { 0 };
                size_t size;
                buf_fill(&b, 'a', before);
                buf_c(&b, runes[i]);
                char *cut = mem_dup(b.p, before + n);
                assert_true(utf8_valid(buf_view(&b)) && utf8_valid(str_of(b.p, before)));
                b.p[before + n] = 'a';
                assert_false(utf8_valid(str_of(cut, before + n)) || utf8_valid(buf_view(&b)));
                assert_true(utf8_decode_last(str_of(cut, before + n), &size) == RUNE_ERROR &&
                            size == 1);
                mem_free(cut);
                buf_deinit(&b);
            }
    assert_false(utf8_valid(STR("\xed\xbf\xbf"))); /* The surrogate U+DFFF. */
}

static void printable_rune_count_matches_unicode_15(void **state)
{
    (void)state;
    size_t count = 0;
    for (rune r = 0; r <= 0x10FFFF; r++)
        count += rune_is_printable(r);
    assert_int_equal(count, 149014 - 16); /* graphic characters, without the spaces beyond ASCII */
}

static void utf8_trim_handles_wide_spaces_and_u_fffd_is_valid(void **state)
{
    (void)state;
    struct buf b = { 0 };
    assert_true(str_eq(utf8_trim(STR("\t\u3000é \u00a0x\u2028\r")), STR("é \u00a0x")));
    assert_true(utf8_trim(STR(" ")).n == 0 && utf8_trim(STR("a ")).n == 1);
    utf8_append_valid(&b, STR("\uFFFD\xffz"));
    utf8_append(&b, 0xDFFF);
    assert_string_equal(b.p, "\uFFFD\uFFFDz\uFFFD");
    buf_deinit(&b);
}

static void quoted_rune_uses_single_quotes_and_long_text_is_cut(void **state)
{
    (void)state;
    struct buf b = { 0 };
    go_quote_rune(&b, STR("'"));
    go_quote_rune(&b, STR("\""));
    go_quote_rune(&b, STR(" "));
    go_quote(&b, STR("\xef\xbf\xbf\U000E0001'"));
    assert_string_equal(b.p, "'\\'''\"'' '\"\\uffff\\U000e0001'\"");

    /* go_quoted() adds two quotes and truncates the result to ERR_TEXT_MAX - 1 bytes. */
    for (size_t n = ERR_TEXT_MAX - 4; n <= ERR_TEXT_MAX; n++) {
        buf_reset(&b);
        buf_fill(&b, 'x', n);
        assert_int_equal(strlen(go_quoted(buf_view(&b)).text),
                         n + 2 < ERR_TEXT_MAX ? n + 2 : ERR_TEXT_MAX - 1);
    }

    /* Unquoting accepts escapes at the ends of the valid ranges, but no surrogate and no 8 in an
     * octal escape. */
    buf_reset(&b);
    assert_true(go_unquote(&b, STR("\"\\377\\ud7ff\\ue000\\U0010ffff\""), /*raw=*/false) &&
                go_unquote(&b, STR("``"), /*raw=*/true));
    assert_string_equal(b.p, "\xff\uD7FF\uE000\xf4\x8f\xbf\xbf");
    assert_false(go_unquote(&b, STR("\"\\udfff\""), /*raw=*/false) ||
                 go_unquote(&b, STR("\"\\108\""), /*raw=*/false));
    buf_deinit(&b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_code_point_round_trips_through_utf8),
        cmocka_unit_test(invalid_code_point_encodes_as_replacement_char),
        cmocka_unit_test(invalid_utf8_bytes_decode_one_at_a_time),
        cmocka_unit_test(replacing_invalid_utf8_bytes_keeps_valid_text),
        cmocka_unit_test(utf8_prefix_length_is_counted_in_code_points),
        cmocka_unit_test(printable_runes_match_go),
        cmocka_unit_test(white_space_matches_unicode_property),
        cmocka_unit_test(string_quoting_matches_go_strconv),
        cmocka_unit_test(string_unquoting_reads_every_escape),
        cmocka_unit_test(malformed_quoted_string_is_rejected),
        cmocka_unit_test(truncated_or_corrupt_utf8_is_invalid_at_any_offset),
        cmocka_unit_test(printable_rune_count_matches_unicode_15),
        cmocka_unit_test(utf8_trim_handles_wide_spaces_and_u_fffd_is_valid),
        cmocka_unit_test(quoted_rune_uses_single_quotes_and_long_text_is_cut),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
