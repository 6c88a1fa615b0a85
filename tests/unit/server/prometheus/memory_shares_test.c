/* Tests the sizes of the memory shares and the tracking of rejections against memory_shares.h. */
#include "server/prometheus/memory_shares.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static void memory_budget_shares_add_up_to_the_total(void **state)
{
    uint64_t sum = 0;
    (void)state;
    for (enum memory_share i = 0; i < SHARES; i++) {
        sum += memory_share_bytes(1000000000, i);
        assert_int_equal(memory_share_bytes(1, i), memory_share_bytes(MEMORY_SHARES_TOTAL_MIN, i));
    }
    assert_int_equal(sum, 1000000000);
}

static void load_shedding_status_lasts_five_minutes_after_rejection(void **state)
{
    static const struct {
        int64_t ms;
        uint64_t rejections;
        bool is_shedding;
    } steps[] = {
        { 0, 0, false },      { 1000, 2, true },   { 300999, 2, true },
        { 301000, 2, false }, { 900000, 3, true },
    };
    struct shedding_tracker tracker;
    (void)state;
    shedding_tracker_init(&tracker);

    for (size_t i = 0; i < sizeof steps / sizeof *steps; i++) {
        struct memory_share_state states[SHARES] = { [SHARE_RULES].rejections =
                                                         steps[i].rejections };
        shedding_tracker_update(&tracker, (mono_ms){ steps[i].ms }, states);
        assert_int_equal(states[SHARE_RULES].is_shedding, steps[i].is_shedding);
        assert_false(states[SHARE_SERIES].is_shedding);
    }
    shedding_tracker_deinit(&tracker);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(memory_budget_shares_add_up_to_the_total),
        cmocka_unit_test(load_shedding_status_lasts_five_minutes_after_rejection),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
