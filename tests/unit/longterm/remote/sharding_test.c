/* remote/send: upstream's rule for how many requests a far end gets at a time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/compiler.h"
#include "longterm/remote/send/sharding_int.h"

static size_t choose(struct sharding_view v)
{
    double wanted = 0;
    return sharding_choose(&v, &wanted);
}

static void shards_follow_what_requests_take(void **state)
{
    const struct sharding_view steady = {
        .shards = 1, .min = 1, .max = 50, .in = 10000, .sent = 10000, .busy = 1
    };
    struct sharding_view v = steady;
    (void)state;
    assert_int_equal(choose(v), 1);
    v.busy = 4.5; /* seconds of requests a second */
    assert_int_equal(choose(v), 5);
    v.max = 3;
    assert_int_equal(choose(v), 3);
    v = steady;
    v.behind_s = 100; /* catching up takes more: 1 + 0.05 * 100 */
    assert_int_equal(choose(v), 6);
    v = steady;
    v.dropped = 10000; /* half of what comes in is not for this far end */
    v.busy = 2;
    assert_int_equal(choose(v), 1);
}

static void small_changes_and_those_that_are_behind_keep_their_number(void **state)
{
    struct sharding_view v = {
        .shards = 10, .min = 1, .max = 50, .in = 1000, .sent = 1000, .busy = 12
    };
    (void)state;
    assert_int_equal(choose(v), 10);
    v.busy = 1;
    assert_int_equal(choose(v), 1);
    v.behind_s = 11;
    assert_int_equal(choose(v), 10);
    v.sent = 0;
    assert_int_equal(choose(v), 10);
}

static void a_rate_moves_a_fifth_of_the_way(void **state)
{
    struct moving_rate r = { .events = 100 };
    (void)state;
    moving_rate_look(&r);
    assert_true(r.rate == 10);
    moving_rate_look(&r);
    assert_true(r.rate == 8);
}

static void tolerance_and_limits_have_their_exact_edges(void **state)
{
    static const struct {
        size_t min, max;
        double busy, behind_s;
        size_t chosen;
    } rows[] = {
        { 1, 50, 6, 0, 6 },     { 1, 50, 6.5, 0, 10 }, { 1, 50, 13, 0, 10 },
        { 1, 50, 13.5, 0, 14 }, { 1, 50, 2, 10, 3 },   { 1, 50, 2, 10.5, 10 },
        { 1, 50, 10, 20, 20 },  { 4, 50, 1, 0, 4 },    { 1, 15, 16, 0, 15 },
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        assert_int_equal(choose((struct sharding_view){ .shards = 10,
                                                        .min = rows[i].min,
                                                        .max = rows[i].max,
                                                        .in = 0.5,
                                                        .sent = 0.5,
                                                        .busy = rows[i].busy,
                                                        .behind_s = rows[i].behind_s }),
                         rows[i].chosen);
}

static void what_is_wanted_is_told_as_it_was_calculated(void **state)
{
    struct sharding_view v = {
        .shards = 1, .min = 1, .max = 2, .in = 8, .dropped = 6, .busy = 1.25, .behind_s = 20
    };
    double wanted = -1;
    (void)state;
    assert_true(sharding_choose(&v, &wanted) == 1 && wanted == -1);
    v.sent = 2;
    assert_true(sharding_choose(&v, &wanted) == 2 && wanted == 2.5);
}

static void a_rate_begins_with_its_first_event(void **state)
{
    struct moving_rate r = { 0 };
    (void)state;
    moving_rate_look(&r);
    r.events = 1;
    moving_rate_look(&r);
    assert_true(r.rate == 0.1);
    moving_rate_look(&r);
    moving_rate_look(&r);
    assert_float_equal(r.rate, 0.064, 1e-6);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(shards_follow_what_requests_take),
        cmocka_unit_test(small_changes_and_those_that_are_behind_keep_their_number),
        cmocka_unit_test(a_rate_moves_a_fifth_of_the_way),
        cmocka_unit_test(tolerance_and_limits_have_their_exact_edges),
        cmocka_unit_test(what_is_wanted_is_told_as_it_was_calculated),
        cmocka_unit_test(a_rate_begins_with_its_first_event),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
