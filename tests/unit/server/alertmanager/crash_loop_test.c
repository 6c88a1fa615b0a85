/* Tests the decision on safe mode. The expected values are those of formats/crashes.md. */
#include "server/alertmanager/crash_loop.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

enum { MINUTE_MS = 60000 };
static const wall_ms START = 1700000000000;

/* Plays runs of the given minutes, up to a 0. A positive one crashes, and a negative one is killed.
 * Returns the decision for the next run. */
static struct crash_decision play(const int *minutes)
{
    wall_ms now = START;
    struct crash_decision decision = crash_loop_decide((struct crash_record){ 0 }, now);
    for (; *minutes; minutes++) {
        now += (*minutes > 0 ? *minutes : -*minutes) * MINUTE_MS;
        decision.run.crashed_at = *minutes > 0 ? now : 0;
        decision = crash_loop_decide(decision.run, now);
    }
    return decision;
}
#define PLAY(...) play((const int[]){ __VA_ARGS__, 0 })

/* Each number is the length of a run in minutes. A positive run crashes, and a negative one is
 * killed. A crash is early within 10 minutes. Safe mode lasts 30 minutes, so it ends at 27 + 30. */
static void only_three_early_crashes_in_a_row_start_safe_mode(void **state)
{
    (void)state;
    assert_true(PLAY(9, 9, 9).sets_alerts_aside);
    assert_int_equal(PLAY(9, 9, 9).run.safe_until, START + 57 * MINUTE_MS);
    assert_false(PLAY(1, 1).sets_alerts_aside);
    assert_false(PLAY(1, 11, 1, 1).sets_alerts_aside);
    assert_false(PLAY(1, 1, -1, 1).sets_alerts_aside);
    assert_int_equal(PLAY(-1, -1, -1, -1).run.safe_until, 0);
}

/* Three crashes after one minute each start safe mode until minute 33. A fourth crash at minute 23
 * or 34 renews it for 30 minutes, but one at minute 44 does not. */
static void one_crash_renews_safe_mode_until_soon_after_its_end(void **state)
{
    (void)state;
    assert_int_equal(PLAY(1, 1, 1, 20).run.safe_until, START + 53 * MINUTE_MS);
    assert_true(PLAY(1, 1, 1, 31).sets_alerts_aside);
    assert_false(PLAY(1, 1, 1, 41).sets_alerts_aside);
}

/* Three crashes after one minute each start safe mode until minute 33. The next run is killed after
 * five minutes (-5), which is not a crash. */
static void restart_in_safe_mode_keeps_its_end_and_new_alerts(void **state)
{
    (void)state;
    assert_false(PLAY(1, 1, 1, -5).sets_alerts_aside);
    assert_int_equal(PLAY(1, 1, 1, -5).run.safe_until, START + 33 * MINUTE_MS);
}

/* Tries all 256 combinations of extreme values in the four fields. Safe mode lasts 30 minutes. */
static void damaged_crash_record_cannot_prolong_safe_mode(void **state)
{
    (void)state;
    const int64_t values[] = { INT64_MIN, 0, 1, INT64_MAX };
    for (unsigned i = 0; i < 256; i++) {
        const struct crash_record record = { values[i % 4], values[i / 4 % 4], values[i / 16 % 4],
                                             values[i / 64], /*is_running=*/true };
        assert_true(crash_loop_decide(record, START).run.safe_until <= START + 30 * MINUTE_MS);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_three_early_crashes_in_a_row_start_safe_mode),
        cmocka_unit_test(one_crash_renews_safe_mode_until_soon_after_its_end),
        cmocka_unit_test(restart_in_safe_mode_keeps_its_end_and_new_alerts),
        cmocka_unit_test(damaged_crash_record_cannot_prolong_safe_mode),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
