/* Table-driven tests of the load shedding and safe mode policies. */
#include "server/lifecycle/load_shedding.h"

#include "base/compiler.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static void queries_are_shed_first_and_restored_last(void **state)
{
    static const struct {
        int64_t ms;
        uint64_t used;
        enum shed_level then;
    } story[] = {
        { 0, 0, SHED_NOTHING },       { 9000, 799, SHED_NOTHING },   { 9100, 800, SHED_QUERIES },
        { 9200, 899, SHED_QUERIES },  { 9300, 900, SHED_SERIES },    { 9400, 5000, SHED_SERIES },
        { 20000, 850, SHED_SERIES },  { 24999, 849, SHED_SERIES },   { 25000, 849, SHED_QUERIES },
        { 29999, 0, SHED_QUERIES },   { 30000, 750, SHED_QUERIES },  { 34999, 0, SHED_QUERIES },
        { 35000, 749, SHED_NOTHING }, { 35100, 5000, SHED_QUERIES }, { 35200, 5000, SHED_SERIES },
    };
    struct shedding s = { .limit_bytes = 1000 };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(story); i++) {
        bool changes = s.level != story[i].then;
        assert_int_equal(shedding_step(&s, (mono_ms){ story[i].ms }, story[i].used, 0), changes);
        assert_int_equal(s.level, story[i].then);
    }
}

static void vacant_series_memory_counts_as_free_up_to_limit(void **state)
{
    struct shedding s = { .limit_bytes = 1000, .level = SHED_QUERIES };
    (void)state;
    assert_false(shedding_step(&s, (mono_ms){ 10000 }, 850, 100));
    assert_true(shedding_step(&s, (mono_ms){ 20000 }, 850, 101));
    assert_false(shedding_step(&s, (mono_ms){ 30000 }, 0, 900));
    assert_false(shedding_step(&s, (mono_ms){ 40000 }, 999, 900));
    assert_true(shedding_step(&s, (mono_ms){ 50000 }, 1000, 900));
}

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
        cmocka_unit_test(queries_are_shed_first_and_restored_last),
        cmocka_unit_test(vacant_series_memory_counts_as_free_up_to_limit),
        cmocka_unit_test(only_crashes_trigger_safe_mode),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
