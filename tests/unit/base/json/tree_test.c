/* Tests the parsing of documents that jansson alone rejects, typed members, and the memory
 * limit. */
#include "base/json/tree.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "base/buf.h"

static void invalid_utf8_is_replaced(void **state)
{
    struct err err = { 0 };
    (void)state;
    json_t *v = js_parse(STR("{\"a\": \"x\xff\\u0000\", \"\": 1, \"n\": 1.5}"), &err);
    assert_true(str_eq(js_str(v, "a"), STR("x\xef\xbf\xbd\0")));

    /* An empty key is never found, and a fraction does not count as an integer. */
    assert_null(js_get(v, STR_EMPTY));
    assert_int_equal(js_i64(v, "n"), 0);
    assert_false(js_expect(v, JSON_ARRAY, &err));
    assert_string_equal(err.text, "invalid JSON: expected an array");
    json_decref(v);
}

static void unpaired_surrogates_and_huge_integers_are_accepted(void **state)
{
    struct err err = { 0 };
    (void)state;
    json_t *v = js_parse(STR("{\"a\": \"\\ud83d|\\ud83d\\ude00|\\uDE00|\\\\ud83d\", \"ok\": true, "
                             "\"n\": 99999999999999999999}"),
                         &err);
    assert_string_equal(js_str(v, "a").p, "\xef\xbf\xbd|\xf0\x9f\x98\x80|\xef\xbf\xbd|\\ud83d");
    assert_true(js_bool(v, "ok"));
    json_decref(v);
}

static void member_of_another_type_is_named_in_the_error(void **state)
{
    struct err err = { 0 };
    const json_t *member;
    (void)state;
    assert_null(js_parse_object(STR("[]"), &err));
    json_t *v = js_parse_object(STR("{\"Name\": \"x\", \"none\": null}"), &err);

    /* Names are case-insensitive, and null counts as an absent member of any type. */
    assert_true(js_member(v, "name", JSON_STRING, &member, &err));
    assert_string_equal(js_text(member).p, "x");
    assert_true(js_member(v, "none", JSON_ARRAY, &member, &err));
    assert_null(member);
    assert_false(js_member(v, "name", JSON_INTEGER, &member, &err));
    assert_string_equal(err.text, "name: expected an integer");
    json_decref(v);
}

/* The memory estimate counts 210 bytes for each opening brace. A text of braces that just fits 512
 * MiB reaches the parser and fails there. With one more brace, the limit rejects it first. */
static void json_over_memory_limit_is_rejected(void **state)
{
    const size_t most = ((size_t)512 << 20) / 210;
    (void)state;
    for (size_t n = most; n <= most + 1; n++) {
        struct buf text = { 0 };
        struct err err = { 0 };
        buf_fill(&text, '{', n);
        assert_null(js_parse(buf_view(&text), &err));
        assert_true(str_starts(err_text(&err), n == most
                                                   ? STR("invalid JSON")
                                                   : STR("the JSON would take more than 512 MiB")));
        buf_deinit(&text);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(invalid_utf8_is_replaced),
        cmocka_unit_test(unpaired_surrogates_and_huge_integers_are_accepted),
        cmocka_unit_test(member_of_another_type_is_named_in_the_error),
        cmocka_unit_test(json_over_memory_limit_is_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
