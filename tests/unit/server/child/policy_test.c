/* Tests the decisions of the supervisor. The expected values are those that policy.h states. */
#include "server/child/policy.h"

#include "base/compiler.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

static void metrics_process_restart_delay_doubles_up_to_its_limit(void **state)
{
    (void)state;
    assert_int_equal(policy_restart_delay_ms(1), 250);
    assert_int_equal(policy_restart_delay_ms(3), 1000);
    assert_int_equal(policy_restart_delay_ms(8), 30000);
    assert_int_equal(policy_restart_delay_ms(UINT32_MAX), 30000);

    /* After four failures, the count restarts only if the process ran for five minutes. */
    assert_int_equal(policy_count_failure(4, 299999), 5);
    assert_int_equal(policy_count_failure(4, 300000), 1);
}

static void missing_heartbeat_is_a_hang_sooner_than_a_stalled_thread(void **state)
{
    (void)state;
    assert_false(policy_is_hung(&(struct liveness){ .silent = 9, .stalled = 39 }));
    assert_true(policy_is_hung(&(struct liveness){ .silent = 10 }));
    assert_true(policy_is_hung(&(struct liveness){ .stalled = 40 }));
}

/* The arguments are the usage and the limit. The delay is 1 ms per free MiB, from 10 to 1000 ms. */
static void supervisor_measures_memory_more_often_near_the_limit(void **state)
{
    (void)state;
    const uint64_t mib = 1 << 20;
    assert_int_equal(policy_memory_check_ms(100 * mib, 8000 * mib), 1000);
    assert_int_equal(policy_memory_check_ms(100 * mib, 230 * mib), 130);
    assert_int_equal(policy_memory_check_ms(229 * mib, 230 * mib), 10);
    assert_int_equal(policy_memory_check_ms(300 * mib, 230 * mib), 10);
}

#define FAILED  .metrics_failed = true
#define RUNNING .metrics_ready = true
#define SKIPPED RUNNING, .invalid_files = 1
#define MISSING RUNNING, .missing_files = 1
#define COPYING RUNNING, .is_copying = true

#define NO_ANSWER    .has_peers = true
#define OTHER_SHARD  NO_ANSWER, .peer_ready = true
#define BROKEN_PEER  OTHER_SHARD, .shard_ready = true
#define HEALTHY_PEER BROKEN_PEER, .shard_has_fewer_faults = true

/* A rollout must not replace a peer that has what this replica lacks, but a shard must get a ready
 * replica. Each state begins with the milliseconds since the start. */
static void startup_waits_only_while_a_peer_may_have_more(void **state)
{
    (void)state;
    enum { DAY = 24 * 3600 * 1000 };
    static const struct {
        struct startup_state state;
        enum startup_wait wait;
    } cases[] = {
        { { 0, RUNNING, NO_ANSWER }, STARTUP_COMPLETE },
        { { 0, RUNNING, FAILED, HEALTHY_PEER }, STARTUP_COMPLETE },

        { { .waited_ms = 4999 }, STARTUP_METRICS_STARTING },
        { { .waited_ms = 5000 }, STARTUP_COMPLETE },
        { { 29999, NO_ANSWER }, STARTUP_METRICS_STARTING },
        { { 30000, NO_ANSWER }, STARTUP_COMPLETE },
        { { 599999, OTHER_SHARD }, STARTUP_METRICS_STARTING },
        { { 600000, HEALTHY_PEER }, STARTUP_COMPLETE },

        { { 5000, FAILED }, STARTUP_COMPLETE },
        { { 29999, FAILED, NO_ANSWER }, STARTUP_METRICS_FAILED },
        { { 29999, FAILED, BROKEN_PEER }, STARTUP_METRICS_FAILED },
        { { 30000, FAILED, BROKEN_PEER }, STARTUP_COMPLETE },
        { { DAY, FAILED, HEALTHY_PEER }, STARTUP_METRICS_FAILED },

        { { 5000, SKIPPED }, STARTUP_COMPLETE },
        { { 29999, SKIPPED, NO_ANSWER }, STARTUP_RULE_FILE_SKIPPED },
        { { 30000, SKIPPED, BROKEN_PEER }, STARTUP_COMPLETE },
        { { DAY, SKIPPED, HEALTHY_PEER }, STARTUP_RULE_FILE_SKIPPED },
        { { DAY, SKIPPED, .is_copying = true, BROKEN_PEER }, STARTUP_COPYING },

        { { DAY, MISSING, HEALTHY_PEER }, STARTUP_RULE_FILE_SKIPPED },
        { { 29999, MISSING, NO_ANSWER }, STARTUP_RULE_FILE_SKIPPED },
        { { 30000, MISSING, BROKEN_PEER }, STARTUP_COMPLETE },

        { { 4999, COPYING }, STARTUP_COPYING },
        { { 5000, COPYING }, STARTUP_COMPLETE },
        { { 29999, COPYING, NO_ANSWER }, STARTUP_COPYING },
        { { 30000, COPYING, OTHER_SHARD }, STARTUP_COMPLETE },
        { { DAY, COPYING, HEALTHY_PEER }, STARTUP_COPYING },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const enum startup_wait wait = policy_startup_wait(&cases[i].state);
        if (wait != cases[i].wait)
            fail_msg("case %zu has the reason \"%s\"", i, policy_startup_wait_text(wait));
    }
}

static void failed_process_is_worse_than_any_number_of_files(void **state)
{
    (void)state;
    assert_int_equal(policy_startup_faults(&(struct startup_state){ SKIPPED, .missing_files = 2 }),
                     3);
    assert_true(policy_startup_faults(&(struct startup_state){ RUNNING, .invalid_files = 100000 }) <
                policy_startup_faults(&(struct startup_state){ FAILED }));
}

static void sender_is_killed_only_for_growth_under_pressure(void **state)
{
    (void)state;
    const uint64_t mib = 1 << 20;
    const struct memory_usage half_free = { 1000 * mib, .used_bytes = 500 * mib };
    const struct memory_usage short_of_memory = { 1000 * mib, .used_bytes = 800 * mib };
    const struct memory_usage nearly_full = { 1000 * mib, .used_bytes = 950 * mib };
    const struct sender_footprint small = { .grown_bytes = 20 * mib };
    const struct sender_footprint leaking = { .grown_bytes = 200 * mib, .attempt_bytes = 100000 };
    const struct sender_footprint large_group = { .grown_bytes = 200 * mib,
                                                  .attempt_bytes = 30 * mib };

    assert_false(policy_sender_is_too_large(leaking, half_free));
    assert_true(policy_sender_is_too_large(leaking, short_of_memory));
    assert_false(policy_sender_is_too_large(large_group, short_of_memory));
    assert_true(policy_sender_is_too_large(large_group, nearly_full));
    assert_false(policy_sender_is_too_large(small, nearly_full));
}

/* Returns the tick at which a silent sender counts as hung, or 0 if that takes over a minute. */
static int ticks_until_hung(char state, int64_t cpu_ms_per_tick)
{
    struct sender_watch watch = { 0 };
    for (int tick = 0; tick < 60; tick++) {
        const struct child_activity activity = { (9000 + tick * cpu_ms_per_tick) * 1000000, state };
        if (policy_watch_sender(&watch, activity, /*ticks_max=*/4))
            return tick;
    }
    return 0;
}

/* The arguments are the state in /proc (R running, S sleeping, T stopped) and the CPU milliseconds
 * per tick. The result 0 means not hung. A running sender is hung after 4 s of CPU time, and a
 * blocked one after four ticks. A stopped sender that still uses CPU time is only throttled. */
static void sender_is_hung_if_it_spins_or_sleeps_but_not_throttled(void **state)
{
    (void)state;
    assert_int_equal(ticks_until_hung('R', 1000), 4);
    assert_int_equal(ticks_until_hung('R', 100), 40);
    assert_int_equal(ticks_until_hung('R', 0), 0);
    assert_int_equal(ticks_until_hung('S', 1), 4);
    assert_int_equal(ticks_until_hung('T', 0), 4);
    assert_int_equal(ticks_until_hung('T', 10), 0);

    /* Without /proc, the state is unknown. */
    assert_int_equal(ticks_until_hung(0, 1000), 4);
    assert_int_equal(ticks_until_hung(0, 0), 4);
    assert_int_equal(ticks_until_hung(0, 10), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(sender_is_hung_if_it_spins_or_sleeps_but_not_throttled),
        cmocka_unit_test(failed_process_is_worse_than_any_number_of_files),
        cmocka_unit_test(sender_is_killed_only_for_growth_under_pressure),
        cmocka_unit_test(metrics_process_restart_delay_doubles_up_to_its_limit),
        cmocka_unit_test(missing_heartbeat_is_a_hang_sooner_than_a_stalled_thread),
        cmocka_unit_test(supervisor_measures_memory_more_often_near_the_limit),
        cmocka_unit_test(startup_waits_only_while_a_peer_may_have_more),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
