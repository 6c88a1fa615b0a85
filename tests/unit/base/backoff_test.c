/* Tests retry delays against values that were calculated by hand. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/backoff.h"
#include "base/minmax.h"

#include <limits.h>

static void delay_grows_by_the_factor_up_to_the_maximum(void **state)
{
    (void)state;
    const struct backoff backoff = { .first_ms = 400, .max_ms = 2000, .factor = 1.5 };
    const int64_t expected_ms[] = { 400, 600, 900, 1350, 2000, 2000 };
    for (unsigned i = 0; i < sizeof expected_ms / sizeof *expected_ms; i++)
        assert_int_equal(backoff_delay_ms(&backoff, i, /*rng=*/NULL), expected_ms[i]);
    assert_int_equal(backoff_delay_ms(&backoff, UINT_MAX, /*rng=*/NULL), 2000);
}

static void zero_delay_stays_zero_after_any_number_of_retries(void **state)
{
    (void)state;
    const struct backoff backoff = { .max_ms = 2000, .factor = 2 };
    assert_int_equal(backoff_delay_ms(&backoff, UINT_MAX, /*rng=*/NULL), 0);
}

/* After ten retries the delay is capped at 1000 ms. With 25% jitter, 1000 draws must come close to
 * both 750 and 1250 ms. */
static void jitter_varies_the_capped_delay_in_both_directions(void **state)
{
    (void)state;
    const struct backoff backoff = { .first_ms = 100, .max_ms = 1000, .factor = 2, .jitter = 0.25 };
    struct rng rng;
    rng_seed(&rng, 1);

    int64_t shortest_ms = INT64_MAX, longest_ms = 0;
    for (int i = 0; i < 1000; i++) {
        const int64_t delay_ms = backoff_delay_ms(&backoff, 10, &rng);
        shortest_ms = min_i64(shortest_ms, delay_ms);
        longest_ms = max_i64(longest_ms, delay_ms);
    }
    assert_in_range(shortest_ms, 750, 760);
    assert_in_range(longest_ms, 1240, 1250);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(delay_grows_by_the_factor_up_to_the_maximum),
        cmocka_unit_test(zero_delay_stays_zero_after_any_number_of_retries),
        cmocka_unit_test(jitter_varies_the_capped_delay_in_both_directions),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
