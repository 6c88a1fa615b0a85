/* Tests the memory budget of scrapes. The expected values are calculated from budget.h. */
#include "scrape/budget.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static void largest_target_fails_first_at_scrape_memory_limit(void **state)
{
    struct scrape_budget b = { .max_bytes = 1600 };
    struct scrape_reservation large = { 0 }, medium = { 0 };
    (void)state;
    assert_true(scrape_budget_reserve(&b, &large, 1280));
    assert_false(scrape_budget_reserve(&b, &large, 1284));
    assert_true(scrape_budget_reserve(&b, &large, 1200));

    assert_true(scrape_budget_reserve(&b, &medium, 300));
    assert_false(scrape_budget_reserve(&b, &large, 1201));
    assert_true(scrape_budget_reserve(&b, &large, 0));
    assert_int_equal(b.used_bytes, 300);
}

static void small_or_exempt_scrapes_may_use_twice_the_memory_budget(void **state)
{
    struct scrape_budget b = { .max_bytes = 1600 };
    struct scrape_reservation declared = { .may_overdraw = true }, small = { 0 }, other = { 0 };
    (void)state;
    assert_true(scrape_budget_reserve(&b, &declared, 3050));
    assert_false(scrape_budget_reserve(&b, &small, 101));
    assert_true(scrape_budget_reserve(&b, &small, 0));
    assert_true(scrape_budget_reserve(&b, &small, 100));
    assert_false(scrape_budget_reserve(&b, &other, 60));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(largest_target_fails_first_at_scrape_memory_limit),
        cmocka_unit_test(small_or_exempt_scrapes_may_use_twice_the_memory_budget),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
