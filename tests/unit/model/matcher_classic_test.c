/* Tests the classic matcher parser, which is lenient about quotes and braces but strict about
 * names. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "model/matcher.h"

/* Checks the printed form of the parsed list, or the error message. */
static void outcome_is(const char *text, size_t n, const char *want)
{
    struct arena a;
    struct matchers ms;
    struct err err = { 0 };
    struct buf b = { 0 };
    arena_init(&a, ARENA_NO_LIMIT);
    if (matchers_parse(&a, MATCHER_CLASSIC, str_of(text, n), &ms, NULL, &err))
        matchers_write(&b, &ms);
    else
        buf_str(&b, err_text(&err));
    assert_string_equal(b.p, want);
    matchers_deinit(&ms);
    buf_deinit(&b);
    arena_deinit(&a);
}
#define OUTCOME(text, want) outcome_is(text, sizeof(text) - 1, want)

static void each_brace_is_optional_in_classic_matchers(void **state)
{
    (void)state;
    OUTCOME("", "{}");
    OUTCOME("{a=b", "{a=\"b\"}");
    OUTCOME("a=b}", "{a=\"b\"}");
    OUTCOME("{}", "{}");
    OUTCOME("a=b,", "{a=\"b\"}");
    OUTCOME("a=b,\xE2\x80\x83", "{a=\"b\"}");
    OUTCOME(",a=b", "bad matcher format: ");
}

static void classic_matcher_uses_first_operator_found(void **state)
{
    (void)state;
    OUTCOME("a==b", "{a=\"=b\"}");
    OUTCOME("a=~b", "{a=~\"b\"}");
    OUTCOME("a != b c ", "{a!=\"b c\"}");
    OUTCOME("a", "bad matcher format: a");
    OUTCOME("\"a\"=b", "bad matcher format: \"a\"=b");
    OUTCOME("9a=b", "bad matcher format: 9a=b");
    OUTCOME("a:b=c", "{a:b=\"c\"}");
    OUTCOME("\va=b,c=d", "bad matcher format: \va=b");
    OUTCOME("a=~(", "error parsing regexp: missing closing ): `^(?:()$`");
}

static void quoted_comma_does_not_split_classic_matcher_list(void **state)
{
    (void)state;
    OUTCOME("a=\"b,c\",d=e", "{a=\"b,c\",d=\"e\"}");
    OUTCOME("a=\"b\\\",c\",d=e", "{a=\"b\\\",c\",d=\"e\"}");
    OUTCOME("a=b\\,c=d", "{a=\"b\\\\\",c=\"d\"}");
}

/* Only backslash followed by n, a quote or a backslash is decoded. Other backslashes are literal.
 * The expected text is the matcher printed again, or the error. */
static void classic_matcher_decodes_only_three_escapes(void **state)
{
    (void)state;
    OUTCOME("a=\\n\\\"\\\\\\x\\", "{a=\"\\n\\\"\\\\\\\\x\\\\\"}");
    OUTCOME("a=b\"c", "matcher value contains unescaped double quote: b\"c");
    OUTCOME("a=\"b", "matcher value contains unescaped double quote: \"b");
    OUTCOME("a=b\"", "matcher value contains unescaped double quote: b\"");
    OUTCOME("a=\"\"", "{a=\"\"}");
    OUTCOME("a=\xFF", "{a=\"\xEF\xBF\xBD\"}");
}

static void single_classic_matcher_rejects_invalid_utf8(void **state)
{
    (void)state;
    struct arena a;
    struct matcher m;
    struct err err = { 0 };
    arena_init(&a, ARENA_NO_LIMIT);
    assert_false(matcher_parse(&a, MATCHER_CLASSIC, STR("a=\"\xFF\""), &m, NULL, &err));
    assert_string_equal(err.text, "matcher value not valid UTF-8: \"\xFF\"");

    /* Braces have no special meaning in a single matcher. */
    assert_true(matcher_parse(&a, MATCHER_CLASSIC, STR("a={b}"), &m, NULL, &err));
    assert_true(str_eq(m.value, STR("{b}")));
    arena_deinit(&a);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_brace_is_optional_in_classic_matchers),
        cmocka_unit_test(classic_matcher_uses_first_operator_found),
        cmocka_unit_test(quoted_comma_does_not_split_classic_matcher_list),
        cmocka_unit_test(classic_matcher_decodes_only_three_escapes),
        cmocka_unit_test(single_classic_matcher_rejects_invalid_utf8),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
