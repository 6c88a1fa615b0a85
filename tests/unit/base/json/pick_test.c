/* Tests the reading of selected members. The expected values are those that pick.h states. */
#include "base/json/pick.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

static void picked_members_match_as_in_go(void **state)
{
    (void)state;
    struct arena arena;
    struct err err = { 0 };
    struct str text = STR("unchanged");
    int64_t number = 0;
    const struct json_pick inner[] = { { "n", .integer = &number }, { 0 } };
    const struct json_pick members[] = {
        { "text", .text = &text, .lenient = true },
        { "inner", .members = inner },
        { 0 },
    };

    /* Skipped values must take no memory. */
    arena_init(&arena, /*limit_bytes=*/1);

    /* x is skipped. The lenient member `text` ignores a value of the wrong type. "N" matches n and
     * overwrites 1 with 2, and null leaves that unchanged. */
    const struct str valid =
        STR("{\"x\":[{},\"\\n\"],\"text\":1,\"inner\":{\"n\":1,\"N\":2,\"n\":null}}");
    assert_true(json_pick(&arena, valid, members, &err));
    assert_true(number == 2 && str_eq(text, STR("unchanged")));

    /* A wrong type in a strict member is an error, and so is bad syntax in a skipped one. */
    assert_false(json_pick(&arena, STR("{\"inner\":{\"n\":[]}}"), members, &err));
    assert_string_equal(err.text, "inner.n: expected a number, got an array");
    assert_false(json_pick(&arena, STR("{\"x\":[}"), members, &err));
    arena_deinit(&arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(picked_members_match_as_in_go),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
