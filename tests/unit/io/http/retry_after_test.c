/* Tests the Retry-After header. The expected values follow RFC 9110, section 10.2.3. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/http/retry_after.h"

static const wall_ms NOW = 1767225600000; /* 2026-01-01T00:00:00Z */

static void seconds_and_dates_give_a_delay(void **state)
{
    (void)state;
    assert_int_equal(http_retry_after_ms(STR("45"), NOW), 45000);
    assert_int_equal(http_retry_after_ms(STR("Thu, 01 Jan 2026 00:01:30 GMT"), NOW), 90000);
}

/* NOW is 00:00:00, so 1700 ms remain at 00:00:00.300. */
static void delay_does_not_end_before_the_date(void **state)
{
    (void)state;
    assert_int_equal(http_retry_after_ms(STR("Thu, 01 Jan 2026 00:00:02 GMT"), NOW + 300), 1700);
}

static void past_or_malformed_value_gives_no_delay(void **state)
{
    (void)state;
    static const char *const values[] = {
        "", "0", "-3", "1.5", "soon", "9223372036854775807", "Wed, 31 Dec 2025 23:59:59 GMT"
    };
    for (size_t i = 0; i < ARRAY_LEN(values); i++)
        assert_int_equal(http_retry_after_ms(str_c(values[i]), NOW), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(seconds_and_dates_give_a_delay),
        cmocka_unit_test(delay_does_not_end_before_the_date),
        cmocka_unit_test(past_or_malformed_value_gives_no_delay),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
