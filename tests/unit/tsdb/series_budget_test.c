/* Tests the admission of new series. The expected values are calculated from the rules in
 * series_budget_int.h, for a budget of one million bytes and series of 1,000 bytes. */
#include "tsdb/head/series_budget_int.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define SERIES 1000

struct fixture {
    struct series_budget budget;
    uint64_t used_bytes;
};

/* Offers up to `count` series of one source, and returns the number that were accepted. */
static unsigned create(struct fixture *f, uint64_t source, enum series_class class, unsigned count)
{
    unsigned n = 0;
    for (; n < count &&
           series_budget_admit(&f->budget, (struct series_origin){ source, class }, f->used_bytes);
         n++) {
        series_budget_charge(&f->budget, source, SERIES);
        f->used_bytes += SERIES;
    }
    return n;
}

static void growing_target_leaves_series_memory_for_others(void **state)
{
    struct fixture f = { .budget.max_bytes = 1000000 };
    (void)state;
    assert_int_equal(create(&f, 1, SERIES_SCRAPED, 5000), 750);

    /* n <= (950 - 750 - n) / 4 holds up to n = 40. */
    assert_int_equal(create(&f, 2, SERIES_SCRAPED, 5000), 41);
    assert_int_equal(create(&f, 3, SERIES_SCRAPED, 10), 10);
    assert_int_equal(create(&f, 1, SERIES_SCRAPED, 1), 0);

    f.used_bytes = 749999;
    assert_int_equal(create(&f, 1, SERIES_SCRAPED, 5000), 1);
    series_budget_deinit(&f.budget);
}

static void series_memory_ceiling_depends_on_how_series_are_ingested(void **state)
{
    static const enum series_class classes[] = { SERIES_RECEIVED, SERIES_SCRAPED,
                                                 SERIES_ESSENTIAL };
    static const uint64_t ceilings[] = { 900000, 950000, 1000000 };
    struct fixture f = { .budget.max_bytes = 1000000 };
    (void)state;

    for (uint64_t i = 0; i < 3; i++) {
        for (uint64_t source = 0; source < 2000; source++)
            create(&f, i * 2000 + source, classes[i], 1);
        assert_int_equal(f.used_bytes, ceilings[i]);
    }
    series_budget_deinit(&f.budget);
}

static void series_growth_of_a_target_decays_unless_it_is_rejected(void **state)
{
    struct fixture f = { .budget.max_bytes = 1000000 };
    wall_ms now = 1000;
    (void)state;
    series_budget_age(&f.budget, now);
    assert_int_equal(create(&f, 1, SERIES_SCRAPED, 375), 375);
    assert_int_equal(create(&f, 2, SERIES_SCRAPED, 375), 375);

    /* Source 1 is stable and source 2 keeps trying. Three halvings leave 46,875 bytes, and
     * 46.875 + n <= (200 - n) / 4 holds up to n = 2. */
    for (int i = 0; i < 3; i++) {
        assert_int_equal(create(&f, 2, SERIES_SCRAPED, 1), 0);
        series_budget_age(&f.budget, now + SERIES_BUDGET_HALF_LIFE_MS - 1);
        series_budget_age(&f.budget, now += SERIES_BUDGET_HALF_LIFE_MS);
    }
    assert_int_equal(create(&f, 2, SERIES_SCRAPED, 1), 0);
    assert_int_equal(create(&f, 1, SERIES_SCRAPED, 100), 3);

    for (int i = 0; i < 12; i++)
        series_budget_age(&f.budget, now += SERIES_BUDGET_HALF_LIFE_MS);
    assert_int_equal(f.budget.growth.count, 0);
    series_budget_deinit(&f.budget);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(growing_target_leaves_series_memory_for_others),
        cmocka_unit_test(series_memory_ceiling_depends_on_how_series_are_ingested),
        cmocka_unit_test(series_growth_of_a_target_decays_unless_it_is_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
