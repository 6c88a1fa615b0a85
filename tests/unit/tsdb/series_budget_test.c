/* Tests the admission of new series. The expected values are calculated from the thresholds in
 * internals/admission.md, for a limit of one million bytes and series of 1,000 bytes. */
#include "tsdb/head/series_budget_int.h"

#include "lib/fake_memory.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define SERIES 1000

static struct fixture {
    struct series_budget budget;
    struct fake_memory memory;
    uint64_t head_bytes;
} f;

static void begin(uint64_t other_bytes)
{
    f = (struct fixture){ .memory.live_bytes = other_bytes };
    f.budget.memory = fake_memory_policy(&f.memory, 1000000);
}

static void end(void)
{
    memory_policy_free(f.budget.memory);
    series_budget_deinit(&f.budget);
}

/* Offers up to `count` series of one source, and returns the number that were accepted. */
static unsigned offer_series(uint64_t source, enum memory_class class, unsigned count)
{
    const struct series_origin origin = { source, class };
    unsigned n = 0;
    for (; n < count && series_budget_admit(&f.budget, origin, f.head_bytes) == MEMORY_GRANT; n++) {
        series_budget_charge(&f.budget, origin, SERIES);
        f.head_bytes += SERIES;
        f.memory.live_bytes += SERIES;
    }
    return n;
}

/* A series takes 1 kB, and 240 of 1000 kB are in use. A target may add series while the usage plus
 * a quarter of its own growth is within 740 kB. Sources that have not grown therefore still find
 * room. */
static void growing_target_leaves_series_memory_for_others(void **state)
{
    (void)state;
    begin(/*other_bytes=*/240000);
    assert_int_equal(offer_series(1, MEMORY_SERIES, 5000), 400); /* 240 + n + n / 4 <= 740 */
    assert_int_equal(offer_series(2, MEMORY_SERIES, 5000), 80);
    assert_int_equal(offer_series(3, MEMORY_SERIES, 10), 10);
    assert_int_equal(offer_series(1, MEMORY_SERIES, 1), 0);
    assert_int_equal(offer_series(4, MEMORY_RECEIVED_SERIES, 1), 1);
    assert_int_equal(offer_series(5, MEMORY_RULES, 40), 40);

    /* The memory of removed series is still measured, but can be used again. */
    assert_int_equal(offer_series(6, MEMORY_SERIES, 1), 0);
    f.head_bytes = 0;
    assert_int_equal(offer_series(6, MEMORY_SERIES, 10), 10);
    end();
}

/* A series takes 1 kB, and 240 of 1000 kB are in use. Received series from 1900 different sources
 * stop at 720 kB, which leaves room for a scrape target. */
static void sender_with_many_names_leaves_series_memory_for_targets(void **state)
{
    (void)state;
    begin(/*other_bytes=*/240000);
    unsigned accepted = 0;
    for (uint64_t source = 100; source < 2000; source++) {
        accepted += offer_series(source, MEMORY_RECEIVED_SERIES, 1);
        series_budget_age(&f.budget, (wall_ms)source * SERIES_BUDGET_HALF_LIFE_MS / 100);
    }
    assert_in_range(accepted, 479, 481); /* 240 + n <= 720 */
    assert_int_equal(offer_series(1, MEMORY_SERIES, 10), 10);
    end();
}

/* No memory is measured as used yet, but the head's series are already charged 700 of the 1000
 * kB. */
static void series_that_will_outgrow_the_limit_are_rejected(void **state)
{
    (void)state;
    begin(/*other_bytes=*/0);
    f.head_bytes = 700000;
    assert_int_equal(offer_series(1, MEMORY_SERIES, 1), 0);
    end();
}

/* Two sources add 200 series of 1 kB each. A quarter of a source's growth counts against the
 * threshold of 740 kB. Three half-lives reduce that growth to 25 kB, but only for the source that
 * was not rejected meanwhile. */
static void series_growth_of_a_target_decays_unless_it_is_rejected(void **state)
{
    wall_ms now = 1000;
    (void)state;
    begin(/*other_bytes=*/200000);
    series_budget_age(&f.budget, now);
    assert_int_equal(offer_series(1, MEMORY_SERIES, 200) + offer_series(2, MEMORY_SERIES, 200),
                     400);
    f.memory.live_bytes = 720000;

    /* Source 1 is stable and source 2 keeps trying. */
    for (int i = 0; i < 3; i++) {
        assert_int_equal(offer_series(2, MEMORY_SERIES, 1), 0);
        series_budget_age(&f.budget, now + SERIES_BUDGET_HALF_LIFE_MS - 1);
        series_budget_age(&f.budget, now += SERIES_BUDGET_HALF_LIFE_MS);
    }
    assert_int_equal(offer_series(2, MEMORY_SERIES, 1), 0);
    assert_int_equal(offer_series(1, MEMORY_SERIES, 100), 11); /* 720 + n + (25 + n) / 4 <= 740 */

    for (int i = 0; i < 12; i++)
        series_budget_age(&f.budget, now += SERIES_BUDGET_HALF_LIFE_MS);
    assert_int_equal(f.budget.growth.table.count, 0);
    end();
}

/* Many small rules reach the largest head. The metrics process is killed at a use of 900 kB. */
static void admitted_series_are_replayed_unless_memory_is_short(void **state)
{
    (void)state;
    begin(/*other_bytes=*/80000);
    uint64_t source = 1;
    while (offer_series(source, MEMORY_RULES, 1) == 1)
        source++;
    assert_true(series_budget_allows_replay(&f.budget, f.head_bytes));

    f.memory.live_bytes = 870000;
    assert_false(series_budget_allows_replay(&f.budget, f.head_bytes));
    end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(growing_target_leaves_series_memory_for_others),
        cmocka_unit_test(sender_with_many_names_leaves_series_memory_for_targets),
        cmocka_unit_test(series_that_will_outgrow_the_limit_are_rejected),
        cmocka_unit_test(series_growth_of_a_target_decays_unless_it_is_rejected),
        cmocka_unit_test(admitted_series_are_replayed_unless_memory_is_short),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
