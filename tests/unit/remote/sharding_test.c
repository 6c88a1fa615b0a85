/* Tests the calculation of the shard count, which follows the rule of Prometheus. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/compiler.h"
#include "remote/send/sharding_int.h"

static size_t choose(struct sharding_view v)
{
    double wanted = 0;
    return sharding_choose(&v, &wanted);
}

static void remote_write_shard_count_follows_request_duration(void **state)
{
    const struct sharding_view steady = {
        .shards = 1, .min = 1, .max = 50, .in = 10000, .sent = 10000, .busy = 1
    };
    struct sharding_view v = steady;
    (void)state;
    assert_int_equal(choose(v), 1);
    v.busy = 4.5; /* Requests take 4.5 seconds per second in total. */
    assert_int_equal(choose(v), 5);
    v.max = 3;
    assert_int_equal(choose(v), 3);
    v = steady;
    v.behind_s = 100; /* Catching up multiplies the need by 1 + 0.05 * 100. */
    assert_int_equal(choose(v), 6);
    v = steady;
    v.dropped = 10000; /* Half of the input is dropped for this endpoint. */
    v.busy = 2;
    assert_int_equal(choose(v), 1);
}

static void small_change_or_backlog_keeps_remote_write_shard_count(void **state)
{
    struct sharding_view v = {
        .shards = 10, .min = 1, .max = 50, .in = 1000, .sent = 1000, .busy = 12
    };
    (void)state;

    /* A need of 12 shards is within 30% of the current 10, but a need of 1 is not. */
    assert_int_equal(choose(v), 10);
    v.busy = 1;
    assert_int_equal(choose(v), 1);

    /* The count is not reduced while the queue is more than 10 s behind. */
    v.behind_s = 11;
    assert_int_equal(choose(v), 10);

    /* Without sent samples, there is no estimate. */
    v.sent = 0;
    assert_int_equal(choose(v), 10);
}

/* 100 events in the 10 s update interval give a rate of 10. An interval without events lowers it by
 * a fifth. */
static void remote_write_rate_average_moves_a_fifth_toward_new_value(void **state)
{
    struct moving_rate r = { .events = 100 };
    (void)state;
    moving_rate_update(&r);
    assert_true(r.rate == 10);
    moving_rate_update(&r);
    assert_true(r.rate == 8);
}

/* The need is busy * (1 + 0.05 * behind_s), rounded up. The current 10 shards are kept if the need
 * is from 7 to 13, or if it is lower and the queue is more than 10 s behind. The last two rows
 * reach min and max. */
static void resharding_tolerance_and_limits_have_exact_boundaries(void **state)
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

static void remote_write_desired_shards_are_reported_unclamped(void **state)
{
    struct sharding_view v = {
        .shards = 1, .min = 1, .max = 2, .in = 8, .dropped = 6, .busy = 1.25, .behind_s = 20
    };
    double wanted = -1;
    (void)state;

    /* While nothing has been sent, there is no estimate and `wanted` is unchanged. */
    assert_true(sharding_choose(&v, &wanted) == 1 && wanted == -1);

    /* The need is 1.25 * (1 + 0.05 * 20) = 2.5, although the maximum is 2. */
    v.sent = 2;
    assert_true(sharding_choose(&v, &wanted) == 2 && wanted == 2.5);
}

/* The empty first interval is ignored, so one event in 10 s gives a rate of 0.1. Two more empty
 * intervals reduce it to 0.1 * 0.8 * 0.8. */
static void remote_write_rate_average_starts_at_first_event(void **state)
{
    struct moving_rate r = { 0 };
    (void)state;
    moving_rate_update(&r);
    r.events = 1;
    moving_rate_update(&r);
    assert_true(r.rate == 0.1);
    moving_rate_update(&r);
    moving_rate_update(&r);
    assert_float_equal(r.rate, 0.064, 1e-6);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(remote_write_shard_count_follows_request_duration),
        cmocka_unit_test(small_change_or_backlog_keeps_remote_write_shard_count),
        cmocka_unit_test(remote_write_rate_average_moves_a_fifth_toward_new_value),
        cmocka_unit_test(resharding_tolerance_and_limits_have_exact_boundaries),
        cmocka_unit_test(remote_write_desired_shards_are_reported_unclamped),
        cmocka_unit_test(remote_write_rate_average_starts_at_first_event),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
