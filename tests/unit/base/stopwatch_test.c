/* Tests the stopwatch with a fake monotonic clock. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/stopwatch.h"

#include <time.h>

static struct timespec monotonic;

/* Replaces the libc function. */
int clock_gettime(clockid_t clock, struct timespec *t)
{
    *t = clock == CLOCK_MONOTONIC ? monotonic : (struct timespec){ 0 };
    return 0;
}

static void stopwatch_reports_elapsed_monotonic_seconds(void **state)
{
    (void)state;
    monotonic = (struct timespec){ 7, 750000000 };
    const struct stopwatch s = stopwatch_start();
    assert_true(s.start_ns == 7750000000);
    monotonic = (struct timespec){ 10, 250000000 };
    assert_true(stopwatch_seconds(s) == 2.5);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(stopwatch_reports_elapsed_monotonic_seconds),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
