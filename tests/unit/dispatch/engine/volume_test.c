/* Tests the budget of the volume. The expectations follow from what must fit: all files at their
 * limits, and two further copies of the silences and the notification log. */
#include "unit/dispatch/engine/engine_fixture.h"

static const uint64_t MIB = 1 << 20, RESERVE_BYTES = 1 << 20;

static struct volume_budget budget_of(struct volume_usage usage)
{
    return volume_budget_of(&usage, RESERVE_BYTES, /*next_state_bytes=*/0);
}

static void files_at_their_limits_leave_room_for_silences(void **state)
{
    (void)state;
    struct rng rng;
    rng_seed(&rng, 1);
    for (int i = 0; i < 10000; i++) {
        const uint64_t size = 4 * MIB + rng_below(&rng, MIB << rng_below(&rng, 24));
        struct volume_usage usage = { .state_bytes = rng_below(&rng, size / 5) };
        usage.free_bytes = size - usage.state_bytes;
        usage.alerts_bytes = rng_below(&rng, budget_of(usage).alerts_bytes + 1);
        usage.free_bytes -= usage.alerts_bytes;

        /* The journal and the next snapshot can each reach the limit of the alerts. */
        const struct volume_budget budget = budget_of(usage);
        const uint64_t peak = 3 * usage.state_bytes + RESERVE_BYTES + usage.alerts_bytes +
                              2 * budget.alerts_bytes + budget.history_bytes;
        assert_true(peak <= size - size / 10);
    }
}

static void own_files_do_not_reduce_the_limit_of_alerts(void **state)
{
    (void)state;
    const struct volume_usage empty = { .free_bytes = 50 * MIB };
    const struct volume_usage full = { .journal_bytes = 28 * MIB,
                                       .history_bytes = 21 * MIB,
                                       .other_bytes = MIB };

    assert_int_equal(budget_of(full).alerts_bytes, budget_of(empty).alerts_bytes);
    assert_true(budget_of(full).history_bytes < full.history_bytes);
    assert_true(budget_of(full).journal_bytes < full.journal_bytes);
}

static void history_yields_to_alerts(void **state)
{
    (void)state;
    const struct volume_budget budget =
        budget_of((struct volume_usage){ .free_bytes = 35 * MIB, .alerts_bytes = 15 * MIB });

    assert_int_equal(budget.history_bytes, 0);
    assert_true(budget.alerts_bytes > 10 * MIB);
}

static void unwritten_silences_displace_alerts_and_history(void **state)
{
    (void)state;
    const struct volume_usage usage = { .free_bytes = 50 * MIB };
    const struct volume_budget budget = volume_budget_of(&usage, RESERVE_BYTES, 17 * MIB);

    assert_int_equal(budget.alerts_bytes, 0);
    assert_int_equal(budget.history_bytes, 0);
    assert_true(budget.journal_bytes > MIB); /* Otherwise each silence would cause a snapshot. */
}

static void recommended_volume_holds_a_storm_and_the_history(void **state)
{
    (void)state;
    const struct volume_budget budget =
        budget_of((struct volume_usage){ .free_bytes = 800 * MIB, .alerts_bytes = 150 * MIB });

    assert_true(budget.alerts_bytes > 150 * MIB);
    assert_true(budget.history_bytes > 64 * MIB);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(files_at_their_limits_leave_room_for_silences),
        cmocka_unit_test(own_files_do_not_reduce_the_limit_of_alerts),
        cmocka_unit_test(history_yields_to_alerts),
        cmocka_unit_test(unwritten_silences_displace_alerts_and_history),
        cmocka_unit_test(recommended_volume_holds_a_storm_and_the_history),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
