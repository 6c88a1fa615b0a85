/* Tests matching, printing, parser selection and the ownership of matcher lists. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/regex/effort.h"
#include "lib/assert_values.h"
#include "model/matcher.h"
#include "model/matcher_effort.h"
#include "model/matcher_json.h"
#include "model/matcher_message.h"

static struct arena arena;

static int setup(void **state)
{
    (void)state;
    arena_init(&arena, ARENA_NO_LIMIT);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    arena_deinit(&arena);
    return 0;
}

static struct matchers parse(enum matcher_mode mode, const char *text,
                             struct matcher_notice *notice)
{
    struct matchers ms;
    struct err err = { 0 };
    if (!matchers_parse(&arena, mode, str_c(text), &ms, notice, &err))
        fail_msg("%s: %s", text, err.text);
    return ms;
}

static void error_is(enum matcher_mode mode, const char *text, const char *want)
{
    struct matchers ms;
    struct err err = { 0 };
    assert_false(matchers_parse(&arena, mode, str_c(text), &ms, NULL, &err));
    assert_string_equal(err.text, want);
    assert_int_equal(ms.n, 0);
}

static void matcher_treats_missing_label_as_empty_value(void **state)
{
    (void)state;
    struct label v[] = { { STR_INIT("a"), STR_INIT("xy") } };
    struct labels ls = { v, 1 };
    static const struct {
        const char *text;
        bool matches;
    } cases[] = {
        { "b=\"\"", true },    { "b!=\"\"", false }, { "b=~\".*\"", true }, { "b!~\".+\"", true },
        { "a=xy", true },      { "a=~x", false },    { "a=~\"x.\"", true }, { "a!~\"x.\"", false },
        { "a=xy,b=c", false }, { "", true },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct matchers ms = parse(MATCHER_UTF8, cases[i].text, NULL);
        if (matchers_match(&ms, ls) != cases[i].matches)
            fail_msg("%s", cases[i].text);
        matchers_deinit(&ms);
    }
}

static void matcher_regex_dot_does_not_match_newline(void **state)
{
    (void)state;
    struct matchers ms = parse(MATCHER_UTF8, "a=~\".*\"", NULL);
    assert_false(matcher_matches_value(&ms.v[0], STR("x\ny")));
    matchers_deinit(&ms);
}

static void matcher_names_with_reserved_characters_are_quoted(void **state)
{
    (void)state;
    struct matchers ms =
        parse(MATCHER_UTF8, "\"a b\"=\"\\t\\n\",c=\"\\t\\n\\\"\\\\\",d=~\"x|y\"", NULL);
    struct buf b = { 0 };
    matchers_write(&b, &ms);
    assert_string_equal(b.p, "{\"a b\"=\"\\t\\n\",c=\"\t\\n\\\"\\\\\",d=~\"x|y\"}");
    buf_deinit(&b);
    matchers_deinit(&ms);
}

static void matcher_parser_falls_back_to_classic_syntax_and_warns(void **state)
{
    (void)state;
    struct matcher_notice notice;

    /* Only the classic parser accepts a missing closing brace. */
    struct matchers ms = parse(MATCHER_FALLBACK, "{foo=bar", &notice);
    assert_true(notice.classic_used);
    assert_false(notice.disagreement);
    assert_str(notice.suggestion, "foo=\"bar\"");
    assert_string_equal(notice.utf8_err.text, "0:8: end of input: expected close brace");
    matchers_deinit(&ms);

    /* Both parsers accept this, but only the UTF-8 parser decodes the escape. The classic result
     * wins. */
    ms = parse(MATCHER_FALLBACK, "foo=\"\\x62\"", &notice);
    assert_true(notice.disagreement);
    assert_true(str_eq(ms.v[0].value, STR("\\x62")));
    matchers_deinit(&ms);

    /* Syntax that only the UTF-8 parser accepts causes no warning. */
    ms = parse(MATCHER_FALLBACK, "\"foo.bar\"=~\"a|b\"", &notice);
    assert_false(notice.disagreement || notice.classic_used);
    matchers_deinit(&ms);
}

static void failed_matcher_parse_retains_no_regex(void **state)
{
    (void)state; /* The leak sanitizer performs the check. */
    error_is(MATCHER_UTF8, "a=~\"x|.y\",b=~\"(\"",
             "failed to create matcher: error parsing regexp: missing closing ): `^(?:()$`");
    error_is(MATCHER_CLASSIC, "a=~\"x|.y\",b", "bad matcher format: b");
    error_is(MATCHER_FALLBACK, "a=~\"x|.y\",b", "bad matcher format: b");
}

static void matcher_copy_outlives_source(void **state)
{
    (void)state;
    struct matchers ms = parse(MATCHER_UTF8, "b=~\"x.*|y.*\",a!=c", NULL);
    struct matchers copy = matchers_dup(&ms);
    assert_true(matchers_eq(&ms, &copy));
    matchers_deinit(&ms);
    arena_reset(&arena);
    matchers_sort(&copy);
    assert_str(copy.v[0].name, "a");
    assert_true(matcher_matches_value(&copy.v[1], STR("yes")));
    matchers_free(&copy);
    assert_null(copy.v);
}

static void matcher_order_is_name_value_operator(void **state)
{
    (void)state;
    struct matchers ms = parse(MATCHER_UTF8, "b=a,a!~b,a=~b,a!=b,a=b,a!~a", NULL);
    matchers_sort(&ms);
    struct buf b = { 0 };
    matchers_write(&b, &ms);
    assert_string_equal(b.p, "{a!~\"a\",a=\"b\",a!=\"b\",a=~\"b\",a!~\"b\",b=\"a\"}");
    buf_deinit(&b);
    matchers_deinit(&ms);
}

static void matcher_list_equality_compares_order_operator_name_value(void **state)
{
    (void)state;
    struct matcher v[] = { { .op = MATCH_EQ, .name = STR("a"), .value = STR("1") },
                           { .op = MATCH_NE, .name = STR("b"), .value = STR("2") } };
    const struct matcher other[] = { { .op = MATCH_NE, .name = STR("a"), .value = STR("1") },
                                     { .op = MATCH_EQ, .name = STR("b"), .value = STR("1") },
                                     { .op = MATCH_EQ, .name = STR("a"), .value = STR("2") } };
    const struct matchers set = { v, 2 }, shorter = { v, 1 };

    assert_true(matchers_eq(&set, &set));
    assert_false(matchers_eq(&set, &shorter) || matchers_eq(&shorter, &set));
    for (size_t i = 0; i < ARRAY_LEN(other); i++) {
        struct matcher w[] = { v[0], other[i] }, x[] = { other[i], v[1] };
        const struct matchers last = { w, 2 }, first = { x, 2 };
        assert_false(matchers_eq(&set, &last) || matchers_eq(&set, &first));
    }
}

/* All three matchers match the label. A list may use REGEX_STEPS_MAX / shares steps, and `shares`
 * is the largest divisor that leaves enough for both regexes on the 3-byte value. */
static void matcher_list_over_regex_cost_limit_never_matches(void **state)
{
    (void)state;
    const struct label label = { STR("a"), STR("abc") };
    const struct labels ls = { &label, 1 };
    struct matchers ms;
    struct err err = { 0 };

    assert_true(matchers_parse(&arena, MATCHER_UTF8, STR("{a=~\"a.c\",a=\"abc\",a!~\"x.z\"}"), &ms,
                               NULL, &err));
    size_t shares = REGEX_STEPS_MAX / (regex_steps(ms.v[0].re, 3) + regex_steps(ms.v[2].re, 3));
    assert_true(matchers_match_bounded(&ms, ls, shares));
    assert_false(matchers_match_bounded(&ms, ls, shares + 1));

    /* An equality matcher needs no steps. A negative regex over the limit does not match either. */
    assert_true(matchers_match_bounded(&(struct matchers){ &ms.v[1], 1 }, ls, REGEX_STEPS_MAX + 1));
    assert_false(matchers_match_bounded(&(struct matchers){ &ms.v[2], 1 }, ls, REGEX_STEPS_MAX));
    matchers_deinit(&ms);
}

static void matcher_json_has_two_flags_for_the_operator(void **state)
{
    (void)state;
    struct matchers ms = parse(MATCHER_UTF8, "a=1,b!=2,c=~3,d!~4", NULL);
    struct buf b = { 0 };
    struct json_writer writer;
    json_writer_init(&writer, &b);
    matchers_write_json(&writer, ms.v, ms.n);
    assert_string_equal(b.p,
                        "[{\"isEqual\":true,\"isRegex\":false,\"name\":\"a\",\"value\":\"1\"},"
                        "{\"isEqual\":false,\"isRegex\":false,\"name\":\"b\",\"value\":\"2\"},"
                        "{\"isEqual\":true,\"isRegex\":true,\"name\":\"c\",\"value\":\"3\"},"
                        "{\"isEqual\":false,\"isRegex\":true,\"name\":\"d\",\"value\":\"4\"}]");
    buf_deinit(&b);
    matchers_deinit(&ms);
}

/* Each matcher is written as field 3, and read back without the two bytes of tag and length. */
static void matcher_protobuf_round_trips_and_dot_matches_newline(void **state)
{
    (void)state;
    struct matchers ms = parse(MATCHER_UTF8, "a=.,a!=.,a=~.,a!~.", NULL);
    struct matcher matcher;
    struct err err = { 0 };
    struct buf b = { 0 };

    for (size_t i = 0; i < ms.n; i++) {
        buf_reset(&b);
        matcher_message_write(&b, 3, &ms.v[i]);
        assert_true(matcher_message_read(str_from(buf_view(&b), 2), &matcher, &err));
        assert_true(matcher_eq(&matcher, &ms.v[i]));
        assert_int_equal(matcher.re != NULL, i >= 2);
        assert_int_equal(matcher_matches_value(&matcher, STR("\n")),
                         matcher.op == MATCH_NE || matcher.op == MATCH_RE);
        matcher_deinit(&matcher);
        assert_null(matcher.re);
    }

    /* The last message has type 3 (!~), name "a" and value ".". */
    assert_string_equal(b.p, "\x1a\10\10\3\x12\1a\x1a\1.");

    /* These messages have the unknown type 4, a truncated field, and the invalid regex "(". */
    assert_false(matcher_message_read(STR("\10\4"), &matcher, &err));
    assert_string_equal(err.text, "invalid matcher type");
    assert_false(matcher_message_read(STR("\10"), &matcher, &err));
    assert_string_equal(err.text, "proto: illegal wireType or unexpected EOF");
    assert_false(matcher_message_read(STR("\10\2\x1a\1("), &matcher, &err));
    buf_deinit(&b);
    matchers_deinit(&ms);
}

static void matcher_syntax_warning_is_reset_by_each_parse(void **state)
{
    (void)state;
    struct matcher_notice notice = { .disagreement = true, .classic_used = true };
    struct matchers ms = parse(MATCHER_CLASSIC, "a=b c", &notice);
    assert_false(notice.disagreement || notice.classic_used);
    matchers_deinit(&ms);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(matcher_list_equality_compares_order_operator_name_value),
        cmocka_unit_test(matcher_treats_missing_label_as_empty_value),
        cmocka_unit_test(matcher_regex_dot_does_not_match_newline),
        cmocka_unit_test(matcher_names_with_reserved_characters_are_quoted),
        cmocka_unit_test(matcher_parser_falls_back_to_classic_syntax_and_warns),
        cmocka_unit_test(failed_matcher_parse_retains_no_regex),
        cmocka_unit_test(matcher_copy_outlives_source),
        cmocka_unit_test(matcher_order_is_name_value_operator),
        cmocka_unit_test(matcher_list_over_regex_cost_limit_never_matches),
        cmocka_unit_test(matcher_json_has_two_flags_for_the_operator),
        cmocka_unit_test(matcher_protobuf_round_trips_and_dot_matches_newline),
        cmocka_unit_test(matcher_syntax_warning_is_reset_by_each_parse),
    };
    return cmocka_run_group_tests(tests, setup, teardown);
}
