/* Tests the limit on requests. The expected pauses are calculated from a period of 60 seconds. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "notify/request_rate.h"

static const struct request_limit robot = { .service = 1, .per_minute = 2 };

/* Sends a request that ends in this way. Returns its wait, which is negative if it is rejected. */
static int64_t try_request(struct request_rates *rates, struct request_limit limit, int64_t now_ms,
                           enum request_fate fate)
{
    const struct request_turn turn =
        request_rates_admit(rates, limit, (mono_ms){ now_ms }, /*wait_ms_max=*/500);
    request_rates_settle(rates, turn.ticket, fate);
    return turn.is_admitted ? turn.wait_ms : -turn.wait_ms;
}

static void limit_holds_for_every_minute_and_each_service(void **)
{
    const struct request_limit other = { .service = 2, .per_minute = 1 };
    const struct request_limit unlimited = { .service = 1 };
    struct request_rates rates = { 0 };

    assert_int_equal(try_request(&rates, robot, 1'000, REQUEST_DELIVERED), 0);
    assert_int_equal(try_request(&rates, other, 1'000, REQUEST_DELIVERED), 0);
    assert_int_equal(try_request(&rates, robot, 50'000, REQUEST_DELIVERED), 0);
    assert_int_equal(try_request(&rates, robot, 51'000, REQUEST_DELIVERED), -10'000);
    assert_int_equal(try_request(&rates, unlimited, 51'000, REQUEST_DELIVERED), 0);
    assert_int_equal(try_request(&rates, robot, 61'000, REQUEST_DELIVERED), 0);
    assert_int_equal(try_request(&rates, robot, 62'000, REQUEST_DELIVERED), -48'000);
    request_rates_deinit(&rates);
}

static void burst_is_spaced_as_far_as_the_limit_allows(void **)
{
    const struct request_limit slow = { .service = 1, .per_minute = 33 };
    const struct request_limit fast = { .service = 2, .per_minute = 6000 };
    struct request_rates rates = { 0 };

    for (int64_t i = 0; i < 3; i++) {
        assert_int_equal(try_request(&rates, slow, 1'000, REQUEST_REFUSED), i * 250);
        assert_int_equal(try_request(&rates, fast, 1'000, REQUEST_OPEN), i * 10);
    }
    assert_int_equal(try_request(&rates, slow, 1'000, REQUEST_OPEN), -750);
    request_rates_deinit(&rates);
}

static void refusal_does_not_use_up_the_limit(void **)
{
    struct request_rates rates = { 0 };
    assert_int_equal(try_request(&rates, robot, 1'000, REQUEST_REFUSED), 0);
    assert_int_equal(try_request(&rates, robot, 2'000, REQUEST_REFUSED), 0);
    assert_int_equal(try_request(&rates, robot, 3'000, REQUEST_REFUSED_IN_BODY), 0);
    assert_int_equal(try_request(&rates, robot, 4'000, REQUEST_DELIVERED), 0);
    assert_int_equal(try_request(&rates, robot, 5'000, REQUEST_OPEN), 0);
    assert_int_equal(try_request(&rates, robot, 6'000, REQUEST_OPEN), -5'000);
    request_rates_deinit(&rates);
}

static void errors_with_a_success_status_have_their_own_limit(void **)
{
    struct request_rates rates = { 0 };
    assert_int_equal(try_request(&rates, robot, 1'000, REQUEST_REFUSED_IN_BODY), 0);
    assert_int_equal(try_request(&rates, robot, 2'000, REQUEST_REFUSED_IN_BODY), 0);
    assert_int_equal(try_request(&rates, robot, 3'000, REQUEST_OPEN), -58'000);
    request_rates_deinit(&rates);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(limit_holds_for_every_minute_and_each_service),
        cmocka_unit_test(burst_is_spaced_as_far_as_the_limit_allows),
        cmocka_unit_test(refusal_does_not_use_up_the_limit),
        cmocka_unit_test(errors_with_a_success_status_have_their_own_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
