/* Tests the flag helpers that all roles share. */
#include "thanos/role.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static void time_flag_accepts_timestamp_or_duration(void **state)
{
    (void)state;
    struct err err;
    int64_t t;
    bool moves;
    assert_true(role_parse_time("min-time", STR("2025-03-01T00:00:01Z"), &t, &moves, &err) &&
                !moves && t == 1740787201000);
    assert_true(role_parse_time("min-time", STR("-2w"), &t, &moves, &err) && moves &&
                t == -14 * 86400000);
    assert_true(role_parse_time("min-time", STR("1h30m"), &t, &moves, &err) && moves &&
                t == 5400000);
    assert_true(role_parse_time("min-time", STR("0000-01-01T00:00:00Z"), &t, &moves, &err) &&
                !moves && t < 0);
    assert_false(role_parse_time("min-time", STR("-"), &t, &moves, &err));
    assert_false(role_parse_time("min-time", STR("yesterday"), &t, &moves, &err));
    assert_int_equal(err.code, ERR_INVALID);
}

static void comma_separated_flag_values_are_flattened(void **state)
{
    (void)state;
    const struct str given[] = { STR("a, b"), STR("c"), STR(","), STR("d") };
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    struct str_list all = role_split_lists(&a, &(struct str_list){ given, 4 });
    assert_int_equal(all.n, 4);
    assert_true(str_eq(all.v[1], STR("b")) && str_eq(all.v[3], STR("d")));
    arena_deinit(&a);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(time_flag_accepts_timestamp_or_duration),
        cmocka_unit_test(comma_separated_flag_values_are_flattened),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
