/* Tests that email headers and bodies break their lines exactly at the limits. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "dispatch/notify/receivers/email_message.h"

#include <stdlib.h>

/* Returns text with each "{n}" replaced by n copies of "x". */
static struct buf expanded(const char *text)
{
    struct buf b = { 0 };
    for (char *end; *text; text++)
        if (*text == '{') {
            buf_fill(&b, 'x', strtoul(text + 1, &end, 10));
            text = end;
        } else {
            buf_byte(&b, *text);
        }
    return b;
}

static void expect_all(void (*write)(struct buf *out, struct str text),
                       const char *const (*cases)[2], size_t n)
{
    for (size_t i = 0; i < n; i++) {
        struct buf text = expanded(cases[i][0]), want = expanded(cases[i][1]), got = { 0 };
        write(&got, buf_view(&text));
        assert_string_equal(buf_view(&got).p, buf_view(&want).p);
        buf_deinit(&text);
        buf_deinit(&want);
        buf_deinit(&got);
    }
}

static void email_encoded_word_is_at_most_75_bytes(void **state)
{
    static const char *const cases[][2] = {
        { "", "" },
        { " \t~=?_", " \t~=?_" },
        { "\x7f", "=?utf-8?q?=7F?=" },
        { "\x1f!~\t ", "=?utf-8?q?=1F!~=09_?=" },
        { "é{57}", "=?utf-8?q?=C3=A9{57}?=" },
        { "é{56} ", "=?utf-8?q?=C3=A9{56}_?=" },
        { "{58}é", "=?utf-8?q?{58}?= =?utf-8?q?=C3=A9?=" },
        { "é{121}", "=?utf-8?q?=C3=A9{57}?= =?utf-8?q?{63}?= =?utf-8?q?x?=" },
    };
    (void)state;
    expect_all(email_write_word, cases, ARRAY_LEN(cases));
}

static void write_header(struct buf *out, struct str value)
{
    email_write_header(out, STR("To"), value);
}

static void email_header_is_folded_at_last_space_within_998_bytes(void **state)
{
    static const char *const cases[][2] = {
        { "", "To: \r\n" },
        { "a {992}", "To: a {992}\r\n" },
        { "a {993}", "To: a\r\n {993}\r\n" },
        { "{2000}", "To: {2000}\r\n" },
        { "a  {993}", "To: a \r\n {993}\r\n" },
        { "a b \t{993}", "To: a\r\n b \t{993}\r\n" },
        { "{900} {995} b", "To: {900}\r\n {995} b\r\n" },
        { "{900} {996} b", "To: {900}\r\n {996}\r\n b\r\n" },
    };
    (void)state;
    expect_all(write_header, cases, ARRAY_LEN(cases));
}

static void quoted_printable_line_has_76_bytes_and_no_trailing_space(void **state)
{
    static const char *const cases[][2] = {
        { "", "" },
        { "!~\x7f\x1f \tx", "!~=7F=1F \tx" },
        { "{75}", "{75}" },
        { "{76}", "{75}=\r\nx" },
        { "{72}=", "{72}=3D" },
        { "{73}=", "{73}=\r\n=3D" },
        { "{73} \n", "{73}=\r\n=20\r\n" },
        { " ", "=20" },
        { "\n\n", "\r\n\r\n" },
        { "\r\n\n", "\r\n\r\n" },
        { "\r\r\n", "\r\n\r\n" },
        { "\rx\n", "\r\nx\r\n" },
    };
    (void)state;
    expect_all(email_write_quoted, cases, ARRAY_LEN(cases));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(email_encoded_word_is_at_most_75_bytes),
        cmocka_unit_test(email_header_is_folded_at_last_space_within_998_bytes),
        cmocka_unit_test(quoted_printable_line_has_76_bytes_and_no_trailing_space),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
