/* Compares the change log with a complete list of modifications. */
#include "model/storage/change_log.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "base/rng.h"

/* Records changes 5 s apart, of which one in 20 is up to a minute late. For every earlier version,
 * the log must report a time no later than the oldest sample changed since. For recent versions,
 * the time must also be within 1024 ms of that sample. */
static void reported_time_is_never_later_than_a_modification(void **state)
{
    enum { CHANGES = 3000 };
    static int64_t times[CHANGES];
    struct change_log log;
    struct rng rng;
    (void)state;
    change_log_init(&log);
    rng_seed(&rng, 1);

    for (size_t i = 0; i < CHANGES; i++) {
        const int64_t late_ms = rng_below(&rng, 20) == 0 ? (int64_t)rng_below(&rng, 60000) : 0;
        times[i] = (int64_t)i * 5000 - late_ms;
        assert_int_equal(change_log_version(&log), i);
        assert_true(change_log_unchanged_before(&log, i) == INT64_MAX);
        change_log_record(&log, times[i]);

        int64_t oldest = INT64_MAX;
        for (size_t version = i + 1; version-- > 0;) {
            oldest = times[version] < oldest ? times[version] : oldest;
            const int64_t reported = change_log_unchanged_before(&log, version);
            assert_true(reported <= oldest);
            if (i - version < CHANGE_LOG_ENTRIES / 4)
                assert_true(reported > oldest - 1024);
        }
    }

    change_log_record(&log, INT64_MIN);
    assert_true(change_log_unchanged_before(&log, CHANGES) == INT64_MIN);
    change_log_deinit(&log);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(reported_time_is_never_later_than_a_modification),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
