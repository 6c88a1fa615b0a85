/* Tests that process-wide metrics register themselves. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/dropped.h"
#include "base/metric_global.h"
#include "lib/metrics_seen.h"

static const double bounds[] = { 1, 10 };
static struct counter knocks;
static struct metric_vec *waits;
METRIC_GLOBAL(COUNTER, knocks, "knocks_total", "Knocks.");
METRIC_GLOBAL(HISTOGRAM, waits, "wait_seconds", "Waits.", .vec_labels = "door", .bounds = bounds,
              .bounds_count = ARRAY_LEN(bounds));

/* knocks_total and wait_seconds are only declared, with METRIC_GLOBAL() above. For a histogram,
 * metric_seen() returns the number of observations, or NaN if the label value does not exist. */
static void declared_metrics_are_registered_automatically(void **state)
{
    (void)state;
    assert_true(metric_seen("knocks_total", /*label=*/NULL) == 0);
    counter_add_shared(&knocks, 3);
    assert_true(metric_seen("knocks_total", /*label=*/NULL) == 3);
    assert_true(isnan(metric_seen("wait_seconds", "front")));
    histogram_observe(metric_vec_histogram(waits, &STR("front")), 5);
    assert_true(metric_seen("wait_seconds", "front") == 1);
}

static void dropped_state_is_counted_by_kind_from_zero(void **state)
{
    (void)state;
    dropped_count(DROPPED_PEER);

    assert_true(metric_seen("tocsin_state_dropped_total", "peer") == 1);
    assert_true(metric_seen("tocsin_state_dropped_total", "process_message") == 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(declared_metrics_are_registered_automatically),
        cmocka_unit_test(dropped_state_is_counted_by_kind_from_zero),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
