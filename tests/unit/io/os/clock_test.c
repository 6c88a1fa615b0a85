/* Tests how cluster time corrects the system clock. */
#include "io/os/clock_io.h"

#include "base/compiler.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <time.h>

#include <cmocka.h>

#define AT_ZERO_MS INT64_C(1700000000000)

static int64_t mono_now_ms = 86400000, skew_ms;

/* Replaces the C library's function, so that tests control the clocks. */
int clock_gettime(clockid_t clock, struct timespec *t)
{
    int64_t ms = mono_now_ms + (clock == CLOCK_REALTIME ? AT_ZERO_MS + skew_ms : 0);
    *t = (struct timespec){ ms / 1000, ms % 1000 * 1000000 };
    return 0;
}

#define NO_MAJORITY INT64_MAX /* no majority */
#define UNTOLD      (INT64_MAX - 1)

/* Offsets from the true time in ms: the system clock, the majority's time, and the expected times
 * for samples and alerts. */
struct step {
    int64_t machine, most, wall, agreed;
};

static void follow(const struct step *steps, size_t n)
{
    clock_cluster_set(CLOCK_UNKNOWN);
    for (const struct step *s = steps; s < steps + n; s++) {
        mono_now_ms += 1234;
        skew_ms = s->machine;
        if (s->most != UNTOLD)
            clock_cluster_set(s->most == NO_MAJORITY ? CLOCK_UNKNOWN : AT_ZERO_MS + s->most);
        int64_t now = AT_ZERO_MS + mono_now_ms;
        assert_int_equal(wire_time_to_ms(clock_system()) - now, s->machine);
        assert_int_equal(clock_wall_ms() - now, s->wall);
        assert_int_equal(clock_cluster_ms() - now, s->agreed);
        assert_int_equal(clock_cluster_offset_ms(), s->agreed - s->wall);
    }
}
#define FOLLOW(...)                                                                                \
    follow((const struct step[]){ __VA_ARGS__ }, ARRAY_LEN(((const struct step[]){ __VA_ARGS__ })))

static void single_replica_uses_system_time(void **state)
{
    (void)state;
    FOLLOW({ 0, UNTOLD, 0, 0 }, { 60000, UNTOLD, 60000, 60000 },
           { -60000, NO_MAJORITY, -60000, -60000 });
}

static void alert_time_follows_majority_and_sample_time_stays_local(void **state)
{
    (void)state;
    FOLLOW({ 0, 60000, 0, 60000 }, { 0, 4999, 0, 0 }, { 0, 5000, 0, 5000 }, { 0, -5000, 0, -5000 },
           { 0, -4999, 0, 0 }, { 0, -600000, 0, -600000 }, { 0, NO_MAJORITY, 0, 0 });
}

static void jump_away_from_majority_is_undone(void **state)
{
    (void)state;
    FOLLOW({ 300, -200, 300, 300 }, { 5299, UNTOLD, 5299, -200 }, { 5300, UNTOLD, 300, 300 },
           { -60000, 100, 300, 300 }, { 310, UNTOLD, 310, 310 });
}

static void jump_is_kept_unless_majority_disagrees(void **state)
{
    (void)state;
    FOLLOW({ 0, 0, 0, 0 }, { 60000, UNTOLD, 0, 0 }, { 60000, 60100, 60000, 60000 },
           { 0, UNTOLD, 60000, 60000 }, { 0, NO_MAJORITY, 0, 0 });
    FOLLOW({ 0, 0, 0, 0 }, { 60000, -30000, 60000, -30000 }, { 60000, 0, 60000, 0 });
}

/* All replicas were an hour ahead and this one was corrected. With the majority's time, no alert
 * would fire. */
static void cluster_time_far_ahead_is_ignored(void **state)
{
    (void)state;
    FOLLOW({ 3600000, 3600000, 3600000, 3600000 }, { 0, UNTOLD, 0, 0 }, { 0, 3600000, 0, 0 });
    FOLLOW({ 0, 0, 0, 0 }, { -150000, 0, 0, 0 }, { -150001, 0, -150001, -150001 },
           { 3600000, 0, 0, 0 });
    FOLLOW({ 0, 150000, 0, 150000 }, { 0, 150001, 0, 0 });
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(single_replica_uses_system_time),
        cmocka_unit_test(alert_time_follows_majority_and_sample_time_stays_local),
        cmocka_unit_test(jump_away_from_majority_is_undone),
        cmocka_unit_test(jump_is_kept_unless_majority_disagrees),
        cmocka_unit_test(cluster_time_far_ahead_is_ignored),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
