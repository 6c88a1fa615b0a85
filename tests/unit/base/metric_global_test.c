#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/metric_global.h"
#include "lib/metrics_seen.h"

static const double bounds[] = { 1, 10 };
static struct counter knocks;
static struct metric_vec *waits;
METRIC_OF_PROCESS(COUNTER, knocks, "knocks_total", "Knocks.");
METRIC_OF_PROCESS(HISTOGRAM, waits, "wait_seconds", "Waits.", .vec_labels = "door",
                  .bounds = bounds, .bounds_count = ARRAY_LEN(bounds));

static void what_is_declared_is_shown_without_being_handed_anywhere(void **state)
{
    (void)state;
    assert_true(metric_seen("knocks_total", NULL) == 0);
    counter_add_shared(&knocks, 3);
    assert_true(metric_seen("knocks_total", NULL) == 3);
    assert_true(isnan(metric_seen("wait_seconds", "front")));
    histogram_observe(metric_vec_histogram(waits, &STR("front")), 5);
    assert_true(metric_seen("wait_seconds", "front") == 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(
        what_is_declared_is_shown_without_being_handed_anywhere) };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
