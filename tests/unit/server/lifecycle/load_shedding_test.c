/* Table-driven tests of the safe mode policy. */
#include "server/lifecycle/load_shedding.h"

#include "base/compiler.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static void only_crashes_trigger_safe_mode(void **state)
{
    enum { KILLS = 7 };
    static const struct {
        struct server_run_state last;
        uint32_t deaths;
        bool rules_wait, queries_wait;
    } cases[] = {
        { { 0, 0, 0 }, 0, false, false },                         /* no file */
        { { 'x', 9, 0 }, 0, false, false },                       /* a corrupt file */
        { { RUN_STAGE_RUNNING, 9, KILLS }, 0, false, false },     /* kill -9 */
        { { RUN_STAGE_RUNNING, 9, KILLS + 1 }, 0, false, false }, /* the host has rebooted */
        { { RUN_STAGE_STARTING, 9, KILLS }, 10, false, false },
        { { RUN_STAGE_CRASHED, 1, KILLS }, 2, false, false },
        { { RUN_STAGE_CRASHED, 2, KILLS }, 3, true, true },
        { { RUN_STAGE_RUNNING, 2, KILLS - 1 }, 3, true, true },
        { { RUN_STAGE_STARTING, 2, KILLS - 1 }, 3, true, true },
        /* Rules are never paused at two consecutive startups. */
        { { RUN_STAGE_CRASHED, 3, KILLS }, 4, false, true },
        { { RUN_STAGE_CRASHED, 4, KILLS }, 5, true, true },
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct startup_policy r = startup_policy_choose(&cases[i].last, KILLS);
        assert_int_equal(r.crashes, cases[i].deaths);
        assert_int_equal(r.rules_ms > 0, cases[i].rules_wait);
        assert_int_equal(r.queries_ms > 0, cases[i].queries_wait);
        assert_int_equal(r.cause != NULL, r.crashes > 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_crashes_trigger_safe_mode),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
