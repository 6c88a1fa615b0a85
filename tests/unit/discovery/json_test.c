/* Tests JSON parsing with invalid UTF-8 and at the memory limit. */
#include "discovery/json.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "base/buf.h"

static void invalid_utf8_does_not_reject_discovery_json(void **state)
{
    struct err err = { 0 };
    (void)state;
    json_t *v = js_parse(STR("{\"a\": \"x\xff\\u0000\", \"\": 1, \"n\": 1.5}"), &err);
    assert_true(str_eq(js_str(v, "a"), STR("x\xef\xbf\xbd\0")));
    assert_null(js_get(v, STR_EMPTY));
    assert_int_equal(js_i64(v, "n"), 0);
    assert_false(js_expect(v, JSON_ARRAY, &err));
    assert_string_equal(err.text, "invalid JSON: expected an array");
    json_decref(v);
}

/* The estimate counts 210 bytes for each object. */
static void discovery_json_over_memory_limit_is_rejected(void **state)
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
        cmocka_unit_test(invalid_utf8_does_not_reject_discovery_json),
        cmocka_unit_test(discovery_json_over_memory_limit_is_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
