/* Tests the budget of the volume. The expectations follow from what must fit: all files at their
 * limits, and two further copies of the silences and the notification log. */
#include "unit/engine/engine_fixture.h"

static const uint64_t MIB = 1 << 20, RESERVE_BYTES = 1 << 20;

/* Returns the size limits of the alerts, the journal and the history on a volume with this
 * usage. */
static struct volume_budget budget_of(struct volume_usage usage)
{
    return volume_budget_of(&usage, RESERVE_BYTES, /*next_state_bytes=*/0);
}

/* For random volumes, a tenth must stay free when all files reach their limits. state_bytes is the
 * size of the silences and the notification log, which need room for two further copies. */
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

/* Both volumes have 50 MiB. One is empty, and the other is filled by tocsin's own files. The alerts
 * get the same limit on both, and the journal and the history must shrink instead. */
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

/* The alerts take 15 MiB of a 50 MiB volume, and need room for the journal and their next snapshot
 * too. That leaves nothing for the history. */
static void history_yields_to_alerts(void **state)
{
    (void)state;
    const struct volume_budget budget =
        budget_of((struct volume_usage){ .free_bytes = 35 * MIB, .alerts_bytes = 15 * MIB });

    assert_int_equal(budget.history_bytes, 0);
    assert_true(budget.alerts_bytes > 10 * MIB);
}

/* The next snapshot of the silences and the notification log will have 17 MiB. Three copies of it
 * must fit, which takes the whole 50 MiB volume. */
static void unwritten_silences_displace_alerts_and_history(void **state)
{
    (void)state;
    const struct volume_usage usage = { .free_bytes = 50 * MIB };
    const struct volume_budget budget =
        volume_budget_of(&usage, RESERVE_BYTES, /*next_state_bytes=*/17 * MIB);

    assert_int_equal(budget.alerts_bytes, 0);
    assert_int_equal(budget.history_bytes, 0);
    assert_true(budget.journal_bytes > MIB); /* Otherwise each silence would cause a snapshot. */
}

/* A volume of about 1 GB must have room for 150 MiB of alerts and 64 MiB of history. */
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
