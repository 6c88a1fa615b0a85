/* The time that replicas agree on, beside this machine's. */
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

/* In the place of the C library's. */
int clock_gettime(clockid_t clock, struct timespec *t)
{
    int64_t ms = mono_now_ms + (clock == CLOCK_REALTIME ? AT_ZERO_MS + skew_ms : 0);
    *t = (struct timespec){ ms / 1000, ms % 1000 * 1000000 };
    return 0;
}

#define NOBODY INT64_MAX /* no majority */
#define UNTOLD (INT64_MAX - 1)

/* All in ms from the true time: the machine's clock, what most replicas say, and what samples and alerts then go by. */
struct step {
    int64_t machine, most, wall, agreed;
};

static void follow(const struct step *steps, size_t n)
{
    clock_agree(CLOCK_UNKNOWN);
    for (const struct step *s = steps; s < steps + n; s++) {
        mono_now_ms += 1234;
        skew_ms = s->machine;
        if (s->most != UNTOLD)
            clock_agree(s->most == NOBODY ? CLOCK_UNKNOWN : AT_ZERO_MS + s->most);
        int64_t now = AT_ZERO_MS + mono_now_ms;
        assert_int_equal(wire_time_to_ms(clock_machine()) - now, s->machine);
        assert_int_equal(clock_wall_ms() - now, s->wall);
        assert_int_equal(clock_agreed_ms() - now, s->agreed);
        assert_int_equal(clock_off_ms(), s->agreed - s->wall);
    }
}
#define FOLLOW(...)                                                                                \
    follow((const struct step[]){ __VA_ARGS__ }, ARRAY_LEN(((const struct step[]){ __VA_ARGS__ })))

static void alone_the_machine_is_right(void **state)
{
    (void)state;
    FOLLOW({ 0, UNTOLD, 0, 0 }, { 60000, UNTOLD, 60000, 60000 },
           { -60000, NOBODY, -60000, -60000 });
}

static void alerts_go_by_most_and_samples_never_by_a_time_that_the_machine_did_not_have(
    void **state)
{
    (void)state;
    FOLLOW({ 0, 60000, 0, 60000 }, { 0, 4999, 0, 0 }, { 0, 5000, 0, 5000 }, { 0, -5000, 0, -5000 },
           { 0, -4999, 0, 0 }, { 0, -600000, 0, -600000 }, { 0, NOBODY, 0, 0 });
}

static void a_jump_from_the_time_of_most_is_undone_at_once(void **state)
{
    (void)state;
    FOLLOW({ 300, -200, 300, 300 }, { 5299, UNTOLD, 5299, -200 }, { 5300, UNTOLD, 300, 300 },
           { -60000, 100, 300, 300 }, { 310, UNTOLD, 310, 310 });
}

static void a_jump_stands_when_most_have_jumped_or_nobody_says_otherwise(void **state)
{
    (void)state;
    FOLLOW({ 0, 0, 0, 0 }, { 60000, UNTOLD, 0, 0 }, { 60000, 60100, 60000, 60000 },
           { 0, UNTOLD, 60000, 60000 }, { 0, NOBODY, 0, 0 });
    FOLLOW({ 0, 0, 0, 0 }, { 60000, -30000, 60000, -30000 }, { 60000, 0, 60000, 0 });
}

/* All were an hour ahead, and this one has been put right: by the others' time no alert would fire. */
static void no_time_is_taken_that_is_minutes_ahead_of_the_machine(void **state)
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
        cmocka_unit_test(alone_the_machine_is_right),
        cmocka_unit_test(
            alerts_go_by_most_and_samples_never_by_a_time_that_the_machine_did_not_have),
        cmocka_unit_test(a_jump_from_the_time_of_most_is_undone_at_once),
        cmocka_unit_test(a_jump_stands_when_most_have_jumped_or_nobody_says_otherwise),
        cmocka_unit_test(no_time_is_taken_that_is_minutes_ahead_of_the_machine),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
