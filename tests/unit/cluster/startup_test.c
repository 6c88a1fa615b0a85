/* Tests the transitions of the startup sequence. The expected values follow from the diagram and
 * the limits in startup.h. */
#include "cluster/startup.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

enum { WALL_START_MS = 70000 };

static const struct startup_event UNSETTLED_WITH_PEERS = { .kind = STARTUP_ON_VIEW,
                                                           .has_peers = true };
static const struct startup_event SETTLED_WITH_PEERS = { .kind = STARTUP_ON_VIEW,
                                                         .settled = true,
                                                         .has_peers = true };
static const struct startup_event SETTLED_ALONE = { .kind = STARTUP_ON_VIEW, .settled = true };
static const struct startup_event SUSPENDED = { .kind = STARTUP_ON_SUSPENDED };
static const struct startup_event TIMER = { .kind = STARTUP_ON_TIMER };
static const struct startup_event TIMER_WHILE_MERGING = { .kind = STARTUP_ON_TIMER,
                                                          .merging = true };

static struct startup_event pull_finished(uint64_t pull_id)
{
    return (struct startup_event){ .kind = STARTUP_ON_PULLED, .pull_id = pull_id };
}

static struct startup startup;

static void start_sequence(void)
{
    startup_init(&startup, (mono_ms){ 0 }, WALL_START_MS);
}

/* Applies an event and returns what the replica must do. */
static enum startup_action event_at_ms(int64_t ms, struct startup_event event)
{
    return startup_transition(&startup, (mono_ms){ ms }, event);
}

/* Starts a replica whose pull of its peers' state never finishes, so that the 3 s timeout activates
 * it. */
static void become_active_with_peers_at_3s(void)
{
    start_sequence();
    assert_int_equal(event_at_ms(0, SETTLED_WITH_PEERS), STARTUP_PULL);
    assert_int_equal(event_at_ms(3000, TIMER), STARTUP_ACTIVATE);
}

/* Neither a suspension nor a timer activates the replica before gossip has settled. Without peers,
 * it has no state to pull, either on settling or after a later suspension. */
static void replica_without_peers_is_active_once_settled(void **state)
{
    (void)state;
    start_sequence();

    assert_int_equal(event_at_ms(0, UNSETTLED_WITH_PEERS), STARTUP_CONTINUE);
    assert_int_equal(event_at_ms(5000, SUSPENDED), STARTUP_CONTINUE);
    assert_int_equal(event_at_ms(50000, TIMER), STARTUP_CONTINUE);
    assert_int_equal(startup.phase, REPLICA_STARTING);

    assert_int_equal(event_at_ms(50000, SETTLED_ALONE), STARTUP_ACTIVATE);
    assert_int_equal(event_at_ms(60000, SUSPENDED), STARTUP_CONTINUE);
    assert_int_equal(startup.phase, REPLICA_ACTIVE);
}

/* After the process was frozen, the replica pulls its peers' state before it notifies again. The
 * completion of an earlier pull does not count. The 500 ms allow the peers' alerts to arrive. */
static void syncing_ends_500_ms_after_the_latest_pull_once_merged(void **state)
{
    (void)state;
    become_active_with_peers_at_3s();
    const uint64_t earlier_pull_id = startup.pull_id;
    assert_int_equal(event_at_ms(10000, SUSPENDED), STARTUP_PULL);

    event_at_ms(10000, pull_finished(earlier_pull_id));
    assert_int_equal(event_at_ms(11000, TIMER), STARTUP_CONTINUE);

    event_at_ms(11000, pull_finished(startup.pull_id));
    assert_int_equal(event_at_ms(11499, TIMER), STARTUP_CONTINUE);
    assert_int_equal(event_at_ms(11500, TIMER_WHILE_MERGING), STARTUP_CONTINUE);
    assert_int_equal(event_at_ms(11500, TIMER), STARTUP_ACTIVATE);
}

/* After a suspension at 10 s, the replica holds its notifications while it fetches its peers'
 * state. It must resume 3 s later, even if received state is still queued. */
static void syncing_times_out_after_3s_even_while_merging(void **state)
{
    (void)state;
    become_active_with_peers_at_3s();

    event_at_ms(10000, SUSPENDED);

    assert_int_equal(event_at_ms(12999, TIMER_WHILE_MERGING), STARTUP_CONTINUE);
    assert_int_equal(event_at_ms(13000, TIMER_WHILE_MERGING), STARTUP_ACTIVATE);
}

/* A syncing replica sends no notifications. One that freezes every 2 s must not sync forever. */
static void repeated_suspensions_hold_notifications_for_3s_in_10s(void **state)
{
    (void)state;
    become_active_with_peers_at_3s();

    for (int64_t ms = 10000; ms < 40000; ms += 2000) {
        event_at_ms(ms, SUSPENDED);
        event_at_ms(ms, TIMER);
        assert_int_equal(startup.phase, ms % 10000 < 3000 ? REPLICA_SYNCING : REPLICA_ACTIVE);
    }
}

/* The replica loses and regains its peers three times. Pulling their state holds notifications, so
 * the second rejoin, only 5 s after the first, does not pull. */
static void rejoin_syncs_at_most_every_ten_seconds(void **state)
{
    (void)state;
    static const struct {
        int64_t at_ms;
        enum startup_action expected;
    } rejoins[] = { { 5000, STARTUP_PULL }, { 10000, STARTUP_CONTINUE }, { 15000, STARTUP_PULL } };
    become_active_with_peers_at_3s();
    assert_int_equal(event_at_ms(4000, SETTLED_WITH_PEERS), STARTUP_CONTINUE);

    for (size_t i = 0; i < ARRAY_LEN(rejoins); i++) {
        assert_int_equal(event_at_ms(rejoins[i].at_ms, SETTLED_ALONE), STARTUP_CONTINUE);
        assert_int_equal(event_at_ms(rejoins[i].at_ms, SETTLED_WITH_PEERS), rejoins[i].expected);

        event_at_ms(rejoins[i].at_ms + STARTUP_SYNC_MS, TIMER);
        assert_int_equal(startup.phase, REPLICA_ACTIVE);
    }
}

/* The replica reads its clocks every 500 ms. It concludes that the process was frozen if a reading
 * is over 750 ms late (first two cases), or if the wall clock gains more than 1 s on the
 * monotonic clock (next two). The last two cases have a wall clock that stands still or moves
 * back. */
static void late_step_or_clock_jump_is_a_suspension(void **state)
{
    (void)state;
    static const struct {
        int64_t mono_elapsed_ms, wall_elapsed_ms;
        bool suspended;
        int64_t set_back_ms;
    } cases[] = {
        { .mono_elapsed_ms = 1250, .wall_elapsed_ms = 1250 },
        { .mono_elapsed_ms = 1251, .wall_elapsed_ms = 1251, .suspended = true },
        { .mono_elapsed_ms = 100, .wall_elapsed_ms = 1100 },
        { .mono_elapsed_ms = 100, .wall_elapsed_ms = 1101, .suspended = true },
        { .mono_elapsed_ms = 100, .wall_elapsed_ms = 0 },
        { .mono_elapsed_ms = 100, .wall_elapsed_ms = -5000, .set_back_ms = 5100 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        start_sequence();

        const mono_ms now = { cases[i].mono_elapsed_ms };
        const struct startup_clocks clocks =
            startup_observe_clocks(&startup, now, WALL_START_MS + cases[i].wall_elapsed_ms);

        assert_int_equal(clocks.suspended, cases[i].suspended);
        assert_int_equal(clocks.set_back_ms, cases[i].set_back_ms);
        assert_int_equal(startup_deadline(&startup).ms, now.ms + 500);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(replica_without_peers_is_active_once_settled),
        cmocka_unit_test(syncing_ends_500_ms_after_the_latest_pull_once_merged),
        cmocka_unit_test(syncing_times_out_after_3s_even_while_merging),
        cmocka_unit_test(repeated_suspensions_hold_notifications_for_3s_in_10s),
        cmocka_unit_test(rejoin_syncs_at_most_every_ten_seconds),
        cmocka_unit_test(late_step_or_clock_jump_is_a_suspension),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
