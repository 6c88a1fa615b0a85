/* Tests the rules of formats/sender-order.md, from which the expected times follow. Replicas
 * exchange statuses to decide which of them attempts a notification. */
#include "unit/notify/pipeline/pipeline_fixture.h"

#include "notify/pipeline/health.h"

enum {
    FAILOVER_TIMEOUT_MS = 1000,
    /* A replica sends six statuses per failover timeout, and is skipped if all are missed. */
    STATUS_INTERVAL_MS = FAILOVER_TIMEOUT_MS / 6,
    URGENT_STATUS_MS = 10, /* The minimum gap between two statuses. */
    UNRESPONSIVE_AFTER_MS = 6 * STATUS_INTERVAL_MS,
    /* The wait for one earlier member: its peer timeout, and the time for two more statuses,
     * which is a third of the failover timeout. */
    WAIT_PER_MEMBER_MS = PEER_TIMEOUT_MS + FAILOVER_TIMEOUT_MS / 3,
    EXTRA_DELAY_MAX_MS = 4000, /* Beyond the time at which Alertmanager would send. */
};

enum member_kind { THIS_REPLICA, TOCSIN, TOCSIN_WITH_OTHER_ROUTES, ALERTMANAGER };
enum { FIRST_MEMBER, SECOND_MEMBER, THIRD_MEMBER, MEMBERS };

/* Forms a cluster of three ready members, in the order in which they send. */
static void join_cluster(enum member_kind first, enum member_kind second, enum member_kind third)
{
    static const char *const names[MEMBERS] = { "a", "b", "c" };
    const enum member_kind kinds[MEMBERS] = { first, second, third };
    struct sender_member list[MEMBERS];
    struct sender_members members = { .v = list, .n = MEMBERS };
    for (size_t i = 0; i < MEMBERS; i++) {
        list[i] = (struct sender_member){ .name = str_c(names[i]),
                                          .sends_status = kinds[i] != ALERTMANAGER,
                                          .differs = kinds[i] == TOCSIN_WITH_OTHER_ROUTES };
        fixture.peers[i].status = (struct sender_status){ .name = list[i].name, .ready = true };
        if (kinds[i] == THIS_REPLICA)
            members.self = i;
    }

    notifier_set_peers(fixture.notifier, fixture.now, &members, /*settled=*/true);
    notifier_set_ready(fixture.notifier, true);
    run_pending_work();
}

/* Returns the key under which a status message lists this state. The states from SENDER_QUEUE on
 * describe the webhook, and the others one group's delivery to it. */
static uint64_t item_key(enum sender_state state)
{
    return sender_key(state >= SENDER_QUEUE ? STR(":team/webhook/0") : LOG_KEY);
}

/* Makes a peer report this state now and in its following statuses. */
static void peer_reports(size_t member, enum sender_state state)
{
    struct sender_status *status = &fixture.peers[member].status;
    status->items[0] = (struct sender_item){ .key = item_key(state), .state = (uint8_t)state };
    status->items_count = 1;
    receive_peer_statuses();
    run_pending_work();
}

static void peer_reports_nothing(size_t member)
{
    fixture.peers[member].status.items_count = 0;
    receive_peer_statuses();
    run_pending_work();
}

static bool own_status_reports(enum sender_state state)
{
    const struct sender_item *item = sender_status_find(&fixture.last_status, item_key(state));
    return item && item->state == state;
}

/* Runs until the attempt with this index has started, and returns the time since the test began. */
static int64_t await_attempt_ms(size_t index)
{
    while (fixture.attempts_count <= index) {
        assert_true(elapsed_ms() < 2 * FLUSH_TIMEOUT_MS);
        run_for_ms(1);
    }
    return elapsed_ms();
}

/* The first member repeats its attempt at once, and only then leaves the delivery to its peers. */
static void first_two_attempts_fail(void)
{
    attempt_fails_temporarily(0, "status 503");
    attempt_fails_temporarily(1, "status 503");
}

/* ---- The status message ---- */

/* Only tocsin peers read status messages. The first is sent on joining, and 59 more follow within
 * 9.9s at intervals of 166 ms. The count stops rising when the tocsin peer is gone. */
static void status_is_sent_six_times_a_second_if_a_peer_reads_it(void **state)
{
    (void)state;
    join_cluster(THIS_REPLICA, ALERTMANAGER, ALERTMANAGER);
    run_for_ms(10000);
    assert_int_equal(fixture.statuses_sent, 0);

    join_cluster(THIS_REPLICA, ALERTMANAGER, TOCSIN);
    run_for_ms(9900);
    assert_int_equal(fixture.statuses_sent, 60);

    join_cluster(THIS_REPLICA, ALERTMANAGER, ALERTMANAGER);
    run_for_ms(10000);
    assert_int_equal(fixture.statuses_sent, 60);
}

/* Lets the peers say that they are idle, and runs until this replica is too. */
static void become_idle(void)
{
    for (size_t i = 0; i < MEMBERS; i++)
        fixture.peers[i].status.is_idle = true;
    run_for_ms(3 * FAILOVER_TIMEOUT_MS);
    assert_true(fixture.last_status.is_idle);
}

static size_t count_statuses_during_ms(int64_t duration_ms)
{
    const size_t before = fixture.statuses_sent;
    run_for_ms(duration_ms);
    return fixture.statuses_sent - before;
}

static void status_is_sent_once_a_second_only_while_all_are_idle(void **)
{
    join_cluster(THIS_REPLICA, TOCSIN, TOCSIN);
    become_idle();
    assert_int_equal(count_statuses_during_ms(10 * FAILOVER_TIMEOUT_MS), 10);

    fixture.peers[THIRD_MEMBER].status.is_idle = false;
    receive_peer_statuses();
    run_notifier_once();

    assert_int_equal(count_statuses_during_ms(9900), 59);
}

static void peer_that_fails_while_all_are_idle_is_skipped_within_the_timeout(void **)
{
    join_cluster(TOCSIN, THIS_REPLICA, TOCSIN);
    become_idle();
    fixture.peers[FIRST_MEMBER].unresponsive = true;
    const int64_t failed_ms = elapsed_ms();

    FLUSH(fire("A"));

    assert_in_range(await_attempt_ms(0) - failed_ms, UNRESPONSIVE_AFTER_MS - STATUS_INTERVAL_MS,
                    FAILOVER_TIMEOUT_MS);
}

static void expected_alert_does_not_wait_for_a_peer_that_failed_while_all_were_idle(void **)
{
    join_cluster(TOCSIN, THIS_REPLICA, TOCSIN);
    become_idle();
    fixture.peers[FIRST_MEMBER].unresponsive = true;
    assert_int_equal(notifier_lookahead(fixture.notifier, fixture.now).ms - fixture.now.ms,
                     2 * FAILOVER_TIMEOUT_MS);
    notifier_expect_alert(fixture.notifier);
    run_notifier_once();
    run_for_ms(FAILOVER_TIMEOUT_MS);
    const int64_t flushed_ms = elapsed_ms();

    FLUSH(fire("A"));

    assert_int_equal(await_attempt_ms(0), flushed_ms);
}

static void change_of_readiness_is_announced_at_once(void **state)
{
    (void)state;
    join_cluster(THIS_REPLICA, TOCSIN, TOCSIN);
    run_for_ms(URGENT_STATUS_MS);
    assert_true(fixture.last_status.ready);

    notifier_set_ready(fixture.notifier, false);
    run_pending_work();

    assert_false(fixture.last_status.ready);
    assert_int_equal(fixture.last_status.clock, wire_time_to_ms(wall_now()));
}

/* The replica may stall at any time after its request, even just after a regular status. */
static void every_attempt_is_announced_in_the_step_that_starts_it(void **state)
{
    (void)state;
    join_cluster(THIS_REPLICA, TOCSIN, TOCSIN);
    run_for_ms(STATUS_INTERVAL_MS + 1);

    FLUSH(fire("A"));

    assert_true(own_status_reports(SENDER_SENDING));
}

/* The status message tells peers how a delivery is going. Attempts 0 and 1 fail. Attempt 2 gets no
 * response for a peer timeout, which is reported as a failure too, and finally succeeds. */
static void status_follows_attempts_failures_and_stalls(void **state)
{
    (void)state;
    join_cluster(THIS_REPLICA, TOCSIN, TOCSIN);
    FLUSH(fire("A"));
    run_for_ms(STATUS_INTERVAL_MS + URGENT_STATUS_MS);
    assert_true(own_status_reports(SENDER_SENDING));

    first_two_attempts_fail();
    run_for_ms(URGENT_STATUS_MS);
    assert_true(own_status_reports(SENDER_FAILED));

    await_attempt_ms(2);
    run_for_ms(URGENT_STATUS_MS);
    assert_true(own_status_reports(SENDER_SENDING));

    run_for_ms(PEER_TIMEOUT_MS); /* The attempt stalls. */
    assert_true(own_status_reports(SENDER_FAILED));
    assert_int_equal(fixture.last_status.items_count, 1);

    attempt_succeeds(2);
    run_for_ms(STATUS_INTERVAL_MS);
    assert_int_equal(fixture.last_status.items_count, 0);
}

/* The status message lists a failed notification, so that the next replica can take over at
 * once. */
static void permanent_failure_is_reported_for_one_failover_timeout(void **state)
{
    (void)state;
    join_cluster(THIS_REPLICA, TOCSIN, TOCSIN);
    FLUSH(fire("A"));
    attempt_fails_permanently(0, "status 400");
    assert_int_equal(take_flush_result(), FLUSH_RESULT_FAILED);

    run_for_ms(FAILOVER_TIMEOUT_MS);
    assert_true(own_status_reports(SENDER_FAILED));

    run_for_ms(STATUS_INTERVAL_MS);
    assert_int_equal(fixture.last_status.items_count, 0);
}

static void failure_is_no_longer_reported_once_a_peer_has_notified(void **state)
{
    (void)state;
    join_cluster(THIS_REPLICA, TOCSIN, TOCSIN);
    struct alert_slot *alert = fire("A");
    FLUSH(alert);
    attempt_fails_permanently(0, "status 400");

    peer_notifies(alert);
    run_for_ms(STATUS_INTERVAL_MS);

    assert_false(own_status_reports(SENDER_FAILED));
}

/* This replica will try again in the new flush, so later members must wait for it again. */
static void failure_is_no_longer_reported_once_the_next_flush_waits(void **state)
{
    (void)state;
    join_cluster(TOCSIN, THIS_REPLICA, TOCSIN);
    FLUSH(fire("A"));
    await_attempt_ms(0);
    attempt_fails_permanently(0, "status 400");

    FLUSH(fire("A"));
    run_for_ms(STATUS_INTERVAL_MS);

    assert_false(own_status_reports(SENDER_FAILED));
}

/* A status message holds at most SENDER_ITEMS_MAX items, so two consecutive messages together must
 * list every failed group. */
static void failures_beyond_one_status_follow_in_the_next(void **state)
{
    (void)state;
    enum { FAILURES = SENDER_ITEMS_MAX + 50 };
    join_cluster(THIS_REPLICA, TOCSIN, TOCSIN);
    for (size_t group = 0; group < FAILURES; group++) {
        flush_group(group);
        attempt_fails_permanently(group, "status 400");
    }

    run_for_ms(URGENT_STATUS_MS);
    const struct sender_status first = fixture.last_status;
    run_for_ms(URGENT_STATUS_MS);
    const struct sender_status second = fixture.last_status;

    size_t distinct_failures = first.items_count;
    for (size_t i = 0; i < second.items_count; i++)
        if (!sender_status_find(&first, second.items[i].key))
            distinct_failures++;
    assert_int_equal(distinct_failures, FAILURES);
}

/* Starts the attempts of that many groups. */
static void open_attempts(size_t count)
{
    for (size_t group = 0; group < count; group++)
        flush_group(group);
    assert_int_equal(fixture.attempts_count, count);
}

/* A status message reserves room for 50 attempts. Beyond that, SENDER_UNLISTED warns the peers that
 * this replica may be sending groups that it does not list. */
static void more_than_50_open_attempts_are_reported_as_unlisted(void **state)
{
    (void)state;
    static const struct {
        size_t open;
        bool unlisted;
    } cases[] = {
        { .open = 50, .unlisted = false },
        { .open = 51, .unlisted = true },
        { .open = 120, .unlisted = true },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        join_cluster(THIS_REPLICA, TOCSIN, TOCSIN);

        open_attempts(cases[i].open);
        run_for_ms(STATUS_INTERVAL_MS);

        assert_int_equal(own_status_reports(SENDER_UNLISTED), cases[i].unlisted);
        assert_in_range(fixture.last_status.items_count, 50, SENDER_ITEMS_MAX);
    }
}

/* The sender makes 32 requests to an integration at a time, and queues the rest. SENDER_QUEUE asks
 * the peers to wait longer, and is reported only after a success shows that the queue advances. */
static void queue_is_reported_beyond_32_attempts_until_all_have_ended(void **state)
{
    (void)state;
    static const struct {
        size_t open, successes;
        bool is_queue;
    } cases[] = {
        { .open = 32, .successes = 1, .is_queue = false },
        { .open = 33, .successes = 1, .is_queue = true },
        { .open = 33, .successes = 32, .is_queue = true },
        { .open = 33, .successes = 33, .is_queue = false },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        join_cluster(THIS_REPLICA, TOCSIN, TOCSIN);
        open_attempts(cases[i].open);

        for (size_t attempt = 0; attempt < cases[i].successes; attempt++)
            attempt_succeeds(attempt);
        run_for_ms(STATUS_INTERVAL_MS);

        assert_int_equal(own_status_reports(SENDER_QUEUE), cases[i].is_queue);
    }
}

/* An attempt without a response for a peer timeout normally counts as stalled. Queued ones do not,
 * as long as another succeeds at least every 4s. */
static void queued_attempts_do_not_stall_while_others_succeed(void **state)
{
    (void)state;
    join_cluster(THIS_REPLICA, TOCSIN, TOCSIN);
    open_attempts(120);

    for (size_t attempt = 0; elapsed_ms() < 2 * PEER_TIMEOUT_MS; attempt++) {
        attempt_succeeds(attempt);
        run_for_ms(3000);
        assert_true(own_status_reports(SENDER_QUEUE));
    }
    assert_int_equal(fixture.notices[NOTIFY_NOTICE_STALLED], 0);

    run_for_ms(5000);
    assert_int_equal(fixture.notices[NOTIFY_NOTICE_STALLED], 1);
    assert_false(own_status_reports(SENDER_QUEUE));
}

/* Each status message carries its sender's clock. A peer that is ahead, or at most 5s behind, does
 * not count as lagging. */
static void clock_lag_is_that_of_the_slowest_peer_beyond_5s(void **state)
{
    (void)state;
    join_cluster(THIS_REPLICA, TOCSIN, TOCSIN);

    fixture.peers[SECOND_MEMBER].clock_offset_ms = -5000;
    fixture.peers[THIRD_MEMBER].clock_offset_ms = 60000;
    run_for_ms(STATUS_INTERVAL_MS);
    assert_int_equal(notifier_clock_lag_ms(fixture.notifier), 0);

    fixture.peers[SECOND_MEMBER].clock_offset_ms = -5001;
    run_for_ms(STATUS_INTERVAL_MS);
    assert_int_equal(notifier_clock_lag_ms(fixture.notifier), 5001);

    fixture.peers[SECOND_MEMBER].clock_offset_ms = -9000;
    fixture.peers[THIRD_MEMBER].clock_offset_ms = -7000;
    run_for_ms(STATUS_INTERVAL_MS);
    assert_int_equal(notifier_clock_lag_ms(fixture.notifier), 9000);
}

/* A status that was delayed for 20 s looks like one from a slow clock. */
static void delayed_status_of_unresponsive_peer_is_not_clock_lag(void **state)
{
    (void)state;
    join_cluster(THIS_REPLICA, TOCSIN, TOCSIN);
    fixture.peers[SECOND_MEMBER].clock_offset_ms = -20000;
    run_for_ms(STATUS_INTERVAL_MS);

    fixture.peers[SECOND_MEMBER].unresponsive = true;
    run_for_ms(UNRESPONSIVE_AFTER_MS);

    assert_int_equal(notifier_clock_lag_ms(fixture.notifier), 0);
}

/* ---- Rule 1: skip members that cannot send ---- */

enum peer_condition { HEALTHY, UNRESPONSIVE, NOT_READY, HAS_FAILED };

static void set_peer_condition(size_t member, enum peer_condition condition)
{
    fixture.peers[member].unresponsive = condition == UNRESPONSIVE;
    fixture.peers[member].status.ready = condition != NOT_READY;
    if (condition == HAS_FAILED)
        peer_reports(member, SENDER_FAILED);
    else
        peer_reports_nothing(member);
}

static void first_member_sends_at_once(void **state)
{
    (void)state;
    join_cluster(THIS_REPLICA, TOCSIN, TOCSIN);

    FLUSH(fire("A"));

    assert_int_equal(fixture.attempts_count, 1);
}

/* Alertmanager always waits one peer timeout for each earlier member. tocsin skips a member whose
 * status messages have stopped or show that it cannot send. */
static void second_member_waits_only_if_the_first_may_send(void **state)
{
    (void)state;
    static const struct {
        enum member_kind first;
        enum peer_condition condition;
        int64_t attempt_ms;
    } cases[] = {
        { TOCSIN, HEALTHY, WAIT_PER_MEMBER_MS },
        { TOCSIN, UNRESPONSIVE, UNRESPONSIVE_AFTER_MS },
        { TOCSIN, NOT_READY, 0 },
        { TOCSIN, HAS_FAILED, 0 },
        { ALERTMANAGER, UNRESPONSIVE, WAIT_PER_MEMBER_MS }, /* It never sends a status. */
        /* Its failure may concern another destination. */
        { TOCSIN_WITH_OTHER_ROUTES, HAS_FAILED, WAIT_PER_MEMBER_MS },
        { TOCSIN_WITH_OTHER_ROUTES, UNRESPONSIVE, UNRESPONSIVE_AFTER_MS },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        join_cluster(cases[i].first, THIS_REPLICA, TOCSIN);
        FLUSH(fire("A"));

        set_peer_condition(FIRST_MEMBER, cases[i].condition);

        assert_int_equal(await_attempt_ms(0), cases[i].attempt_ms);
    }
}

/* Only the members directly before this replica are skipped. A healthy second member may still be
 * in its own wait, so the third keeps the full wait. */
static void third_member_waits_for_the_last_member_that_may_send(void **state)
{
    (void)state;
    static const struct {
        enum peer_condition first, second;
        int64_t attempt_ms;
    } cases[] = {
        { .first = HEALTHY, .second = HEALTHY, .attempt_ms = 2 * WAIT_PER_MEMBER_MS },
        { .first = HAS_FAILED, .second = HEALTHY, .attempt_ms = 2 * WAIT_PER_MEMBER_MS },
        { .first = HEALTHY, .second = UNRESPONSIVE, .attempt_ms = WAIT_PER_MEMBER_MS },
        { .first = UNRESPONSIVE, .second = UNRESPONSIVE, .attempt_ms = UNRESPONSIVE_AFTER_MS },
        { .first = NOT_READY, .second = HAS_FAILED, .attempt_ms = 0 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        join_cluster(TOCSIN, TOCSIN, THIS_REPLICA);
        FLUSH(fire("A"));

        set_peer_condition(FIRST_MEMBER, cases[i].first);
        set_peer_condition(SECOND_MEMBER, cases[i].second);

        assert_int_equal(await_attempt_ms(0), cases[i].attempt_ms);
    }
}

/* An Alertmanager sends no status messages, so this replica must wait for its whole turn. */
static void third_member_skips_a_failed_peer_but_not_an_alertmanager(void **state)
{
    (void)state;
    join_cluster(ALERTMANAGER, TOCSIN, THIS_REPLICA);
    FLUSH(fire("A"));

    peer_reports(SECOND_MEMBER, SENDER_FAILED);

    assert_int_equal(await_attempt_ms(0), WAIT_PER_MEMBER_MS);
}

/* The second member stops reporting its failure, and the same member list is set again. It is still
 * skipped, so this replica waits only for the first. */
static void failure_of_a_peer_is_remembered_while_members_are_unchanged(void **state)
{
    (void)state;
    join_cluster(TOCSIN, TOCSIN, THIS_REPLICA);
    FLUSH(fire("A"));
    peer_reports(SECOND_MEMBER, SENDER_FAILED);

    peer_reports_nothing(SECOND_MEMBER);
    join_cluster(TOCSIN, TOCSIN, THIS_REPLICA);

    assert_int_equal(await_attempt_ms(0), WAIT_PER_MEMBER_MS);
}

/* The failed second member would be skipped. After the member list has changed, this replica waits
 * for both earlier members again. */
static void failure_of_a_peer_is_forgotten_when_members_change(void **state)
{
    (void)state;
    join_cluster(TOCSIN, TOCSIN, THIS_REPLICA);
    FLUSH(fire("A"));
    peer_reports(SECOND_MEMBER, SENDER_FAILED);

    SET_CLUSTER(.members = 3, .position = 2, .settled = true); /* Three other members. */
    join_cluster(TOCSIN, TOCSIN, THIS_REPLICA);

    assert_int_equal(await_attempt_ms(0), 2 * WAIT_PER_MEMBER_MS);
}

/* A notification for the group shows that the receiver works again, so this replica waits for both
 * earlier members. */
static void failure_of_a_peer_is_forgotten_after_any_notification(void **state)
{
    (void)state;
    join_cluster(TOCSIN, TOCSIN, THIS_REPLICA);
    FLUSH(fire("A"));
    peer_reports(SECOND_MEMBER, SENDER_FAILED);
    peer_reports_nothing(SECOND_MEMBER);

    peer_notifies(fire("Other"));

    assert_int_equal(await_attempt_ms(0), 2 * WAIT_PER_MEMBER_MS);
}

/* The first member never sends a status. It is skipped only after this replica has sent six of its
 * own, which takes five to six intervals. */
static void new_member_gets_a_failover_timeout_for_its_first_status(void **state)
{
    (void)state;
    fixture.peers[FIRST_MEMBER].unresponsive = true;
    join_cluster(TOCSIN, THIS_REPLICA, TOCSIN);

    FLUSH(fire("A"));

    assert_in_range(await_attempt_ms(0), UNRESPONSIVE_AFTER_MS - STATUS_INTERVAL_MS,
                    UNRESPONSIVE_AFTER_MS);
}

/* This replica is frozen for 10s. It must not conclude from the missing status messages that the
 * first member is down. */
static void suspended_replica_does_not_skip_its_peers(void **state)
{
    (void)state;
    join_cluster(TOCSIN, THIS_REPLICA, TOCSIN);
    FLUSH(fire("A"));

    /* No status is received during the suspension, or for 500 ms after it. */
    fixture.peers[FIRST_MEMBER].unresponsive = true;
    jump_clock_ms(10000);
    run_for_ms(500);
    fixture.peers[FIRST_MEMBER].unresponsive = false;

    assert_int_equal(await_attempt_ms(0), WAIT_PER_MEMBER_MS);
    assert_int_equal(counter_get(&metrics()->takeovers), 0);
}

/* This replica sends as soon as it considers the first member unresponsive. */
static void turn_of_an_unresponsive_peer_is_taken_over(void **state)
{
    (void)state;
    join_cluster(TOCSIN, THIS_REPLICA, TOCSIN);
    FLUSH(fire("A"));

    fixture.peers[FIRST_MEMBER].unresponsive = true;

    assert_int_equal(await_attempt_ms(0), UNRESPONSIVE_AFTER_MS);
    assert_true(gauge_get(&metrics()->unresponsive_peers) == 1);
    assert_int_equal(counter_get(&metrics()->takeovers), 1);
    run_for_ms(URGENT_STATUS_MS);
    assert_true(own_status_reports(SENDER_SENDING));
}

/* The first member announces an attempt, listed or not, and then its status messages stop. */
static void open_attempt_of_an_unresponsive_peer_keeps_its_turn(void **state)
{
    (void)state;
    static const enum sender_state states[] = { SENDER_SENDING, SENDER_UNLISTED, SENDER_QUEUE };
    for (size_t i = 0; i < ARRAY_LEN(states); i++) {
        reset_fixture();
        join_cluster(TOCSIN, THIS_REPLICA, TOCSIN);
        FLUSH(fire("A"));
        peer_reports(FIRST_MEMBER, states[i]);

        fixture.peers[FIRST_MEMBER].unresponsive = true;

        assert_int_equal(await_attempt_ms(0), PEER_TIMEOUT_MS);
    }
}

/* This replica flushes two seconds after the first member, which has stalled by then. */
static void only_the_delivery_with_the_open_attempt_keeps_the_schedule(void **state)
{
    (void)state;
    join_cluster(TOCSIN, THIS_REPLICA, TOCSIN);
    peer_reports(FIRST_MEMBER, SENDER_SENDING);
    fixture.peers[FIRST_MEMBER].unresponsive = true;
    run_for_ms(2000);

    FLUSH(fire("A"));
    flush_group(1);
    assert_int_equal(fixture.attempts_count, 1);
    assert_int_equal(await_attempt_ms(1), 2000 + PEER_TIMEOUT_MS);
    attempt_succeeds(1);

    FLUSH(fire("A"), fire("B"));
    assert_int_equal(fixture.attempts_count, 3);
}

/* ---- Rule 2: do not overlap ---- */

/* The peer stops sending without reporting a failure, so it has probably succeeded. Its
 * notification log entry gets half a failover timeout to arrive. */
static void attempt_waits_for_that_of_a_peer_and_for_its_log_entry(void **state)
{
    (void)state;
    join_cluster(THIS_REPLICA, TOCSIN, TOCSIN);
    peer_reports(THIRD_MEMBER, SENDER_SENDING);
    FLUSH(fire("A"));
    run_for_ms(2000);

    peer_reports_nothing(THIRD_MEMBER);

    assert_int_equal(await_attempt_ms(0), 2000 + FAILOVER_TIMEOUT_MS / 2);
}

/* When a peer's attempt ends, this replica normally waits for the peer's notification log entry. A
 * failed attempt writes none, so this replica sends at once. */
static void no_log_entry_is_awaited_from_a_peer_that_has_failed(void **state)
{
    (void)state;
    join_cluster(TOCSIN, THIS_REPLICA, TOCSIN);
    peer_reports(FIRST_MEMBER, SENDER_SENDING);
    FLUSH(fire("A"));
    run_for_ms(2000);

    peer_reports(FIRST_MEMBER, SENDER_FAILED);

    assert_int_equal(fixture.attempts_count, 1);
}

/* This replica waits beyond its peer timeout because the first member is still sending. That
 * member's notification log entry then completes the flush without a local attempt. */
static void entry_of_a_sending_peer_ends_the_delivery(void **state)
{
    (void)state;
    join_cluster(TOCSIN, THIS_REPLICA, TOCSIN);
    struct alert_slot *alert = fire("A");
    FLUSH(alert);
    peer_reports(FIRST_MEMBER, SENDER_SENDING);
    run_for_ms(PEER_TIMEOUT_MS + 2000);

    peer_notifies(alert);

    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
    assert_int_equal(fixture.attempts_count, 0);
}

/* A peer starts sending while this replica builds its notification, at 8192 alerts per step. The
 * peer never finishes, so this replica waits for the longest extra delay. */
static void attempt_of_a_peer_during_the_build_is_awaited(void **state)
{
    (void)state;
    enum { ALERTS = 8193 }; /* The notification is built in two steps. */
    join_cluster(THIS_REPLICA, TOCSIN, TOCSIN);
    queue_flush(fire_numbered_alerts(ALERTS), ALERTS);
    while (webhook_counter(metrics()->notifications) == 0) /* Until the build has begun. */
        run_notifier_once();

    peer_reports(SECOND_MEMBER, SENDER_SENDING);

    assert_int_equal(await_attempt_ms(0), EXTRA_DELAY_MAX_MS);
}

/* ---- Rule 3: retries take turns ---- */

/* Fails three attempts. Checks that each retry leaves a failover timeout to the peers, and starts
 * at the same offset within that period. Returns the offset. */
static int64_t measure_retry_slot_ms(void)
{
    /* The first failure is slow, so that it is not repeated at once. */
    await_attempt_ms(0);
    run_for_ms(FAILOVER_TIMEOUT_MS);

    int64_t slot_ms = 0;
    for (size_t attempt = 0; attempt < 3; attempt++) {
        const int64_t failed_ms = await_attempt_ms(attempt);
        attempt_fails_temporarily(attempt, "status 503");
        const int64_t retry_ms = await_attempt_ms(attempt + 1);

        assert_in_range(retry_ms - failed_ms, FAILOVER_TIMEOUT_MS, 2 * FAILOVER_TIMEOUT_MS);
        if (attempt == 0)
            slot_ms = retry_ms % FAILOVER_TIMEOUT_MS;
        assert_int_equal(retry_ms % FAILOVER_TIMEOUT_MS, slot_ms);
    }
    return slot_ms;
}

/* So that their retries do not overlap, the three replicas each retry at their own offset, or slot,
 * within the failover timeout. */
static void replicas_retry_in_evenly_spaced_slots(void **state)
{
    (void)state;
    int64_t slots_ms[MEMBERS];
    for (size_t self = 0; self < MEMBERS; self++) {
        reset_fixture();
        enum member_kind kinds[MEMBERS] = { TOCSIN, TOCSIN, TOCSIN };
        kinds[self] = THIS_REPLICA;
        join_cluster(kinds[0], kinds[1], kinds[2]);
        FLUSH(fire("A"));
        for (size_t earlier = 0; earlier < self; earlier++)
            peer_reports(earlier, SENDER_FAILED);

        slots_ms[self] = measure_retry_slot_ms();
    }

    const int64_t spacing_ms = FAILOVER_TIMEOUT_MS / MEMBERS;
    assert_int_equal(slots_ms[1], (slots_ms[0] + spacing_ms) % FAILOVER_TIMEOUT_MS);
    assert_int_equal(slots_ms[2], (slots_ms[1] + spacing_ms) % FAILOVER_TIMEOUT_MS);
}

/* After a failure, a replica normally pauses so that a tocsin peer can take over. The only such
 * peer is not ready, so the retry (attempt 1) is not delayed. */
static void retry_without_a_ready_peer_waits_only_for_its_backoff(void **state)
{
    (void)state;
    join_cluster(THIS_REPLICA, TOCSIN, ALERTMANAGER);
    FLUSH(fire("A"));
    set_peer_condition(SECOND_MEMBER, NOT_READY);

    attempt_fails_temporarily(0, "status 503");

    assert_in_range(await_attempt_ms(1), FIRST_BACKOFF_MIN_MS, FIRST_BACKOFF_MAX_MS);
}

/* ---- Rule 4: keep the deadline ---- */

/* The first member reports an open attempt forever. This replica's first attempt uses up the 4s
 * that it may wait beyond the peer timeout, so its retry waits only for the backoff. */
static void peer_that_never_finishes_delays_all_attempts_by_4s_in_total(void **state)
{
    (void)state;
    join_cluster(TOCSIN, THIS_REPLICA, TOCSIN);
    FLUSH(fire("A"));

    peer_reports(FIRST_MEMBER, SENDER_SENDING);
    const int64_t first_ms = await_attempt_ms(0);
    attempt_fails_temporarily(0, "status 503");
    const int64_t retry_ms = await_attempt_ms(1);

    assert_int_equal(first_ms, PEER_TIMEOUT_MS + EXTRA_DELAY_MAX_MS);
    assert_in_range(retry_ms - first_ms, FIRST_BACKOFF_MIN_MS, FIRST_BACKOFF_MAX_MS);
}

/* A failure is normally reported so that a peer takes over. After so slow a response, the peer's
 * attempt would be as slow, and would still be open when this replica must retry. */
static void slow_error_response_is_retried_without_a_handover(void **state)
{
    (void)state;
    enum { RESPONSE_MS = EXTRA_DELAY_MAX_MS + 1 };
    join_cluster(THIS_REPLICA, TOCSIN, TOCSIN);
    FLUSH(fire("A"));
    run_for_ms(RESPONSE_MS);

    attempt_fails_temporarily(0, "status 503");
    run_for_ms(STATUS_INTERVAL_MS);

    /* The retry waits for its backoff, and then for this replica's time slot. */
    assert_false(own_status_reports(SENDER_FAILED));
    assert_in_range(await_attempt_ms(1) - RESPONSE_MS, FIRST_BACKOFF_MIN_MS,
                    FIRST_BACKOFF_MAX_MS + FAILOVER_TIMEOUT_MS);
}

/* A replica waits at most EXTRA_DELAY_MAX_MS (4s) for a peer's attempt. A receiver that responds
 * within that time is fast enough to let a peer try, so the failure is announced. */
static void error_response_within_4s_is_reported_to_peers(void **state)
{
    (void)state;
    join_cluster(THIS_REPLICA, TOCSIN, TOCSIN);
    FLUSH(fire("A"));
    run_for_ms(EXTRA_DELAY_MAX_MS);

    attempt_fails_temporarily(0, "status 503");
    run_for_ms(URGENT_STATUS_MS);

    assert_true(own_status_reports(SENDER_FAILED));
}

/* SENDER_UNLISTED means that the peer has more open attempts than its status message can list. One
 * may be for this group, so the retry waits as long as it may. */
static void retry_waits_for_attempts_that_a_peer_cannot_list(void **state)
{
    (void)state;
    join_cluster(THIS_REPLICA, TOCSIN, TOCSIN);
    FLUSH(fire("A"));
    first_two_attempts_fail();

    peer_reports(SECOND_MEMBER, SENDER_UNLISTED);

    assert_in_range(await_attempt_ms(2), FIRST_BACKOFF_MIN_MS + EXTRA_DELAY_MAX_MS,
                    FIRST_BACKOFF_MAX_MS + EXTRA_DELAY_MAX_MS);
}

/* SENDER_QUEUE means that the peer is working through a backlog for this webhook. It gets a second
 * peer timeout, plus the extra delay that any sending peer gets. */
static void queue_of_an_earlier_peer_adds_one_peer_timeout(void **state)
{
    (void)state;
    join_cluster(TOCSIN, THIS_REPLICA, TOCSIN);
    FLUSH(fire("A"));

    peer_reports(FIRST_MEMBER, SENDER_QUEUE);

    assert_int_equal(await_attempt_ms(0), 2 * PEER_TIMEOUT_MS + EXTRA_DELAY_MAX_MS);
}

/* SENDER_QUEUE means that the peer has a backlog for this webhook, which makes this replica wait
 * longer. The normal wait is over when the peer stops reporting it, so the attempt starts at
 * once. */
static void end_of_a_peer_queue_ends_the_additional_wait(void **state)
{
    (void)state;
    join_cluster(TOCSIN, THIS_REPLICA, TOCSIN);
    FLUSH(fire("A"));
    peer_reports(FIRST_MEMBER, SENDER_QUEUE);
    run_for_ms(PEER_TIMEOUT_MS + EXTRA_DELAY_MAX_MS);

    peer_reports_nothing(FIRST_MEMBER);

    assert_int_equal(fixture.attempts_count, 1);
}

/* SENDER_QUEUE reports a backlog for this webhook. The third member sends after this replica, which
 * therefore waits only the normal time for the first member. */
static void queue_of_a_later_peer_adds_nothing(void **state)
{
    (void)state;
    join_cluster(TOCSIN, THIS_REPLICA, TOCSIN);
    FLUSH(fire("A"));

    peer_reports(THIRD_MEMBER, SENDER_QUEUE);

    assert_int_equal(await_attempt_ms(0), WAIT_PER_MEMBER_MS);
}

/* ---- Rule 5: an attempt before the end of the peer wait is additional ---- */

/* This replica sends early because the first member has failed. Even after status 400, it must
 * still try when Alertmanager would, at the end of the peer wait. */
static void rejected_early_attempt_keeps_the_scheduled_one(void **state)
{
    (void)state;
    join_cluster(TOCSIN, THIS_REPLICA, TOCSIN);
    FLUSH(fire("A"));
    peer_reports(FIRST_MEMBER, SENDER_FAILED); /* This replica takes over at once. */

    attempt_fails_permanently(0, "status 400");
    assert_in_range(await_attempt_ms(1), PEER_TIMEOUT_MS,
                    PEER_TIMEOUT_MS + FAILOVER_TIMEOUT_MS - 1);

    attempt_fails_permanently(1, "status 400");
    assert_int_equal(take_flush_result(), FLUSH_RESULT_FAILED);
}

/* This replica sends early because the first member is not ready. At the end of the peer wait,
 * Alertmanager would make its first attempt, so the backoff starts from its minimum again. */
static void early_failures_do_not_lengthen_the_later_backoff(void **state)
{
    (void)state;
    join_cluster(TOCSIN, THIS_REPLICA, ALERTMANAGER);
    set_peer_condition(FIRST_MEMBER, NOT_READY);
    FLUSH(fire("A"));
    size_t attempt = 0;
    for (; await_attempt_ms(attempt) < PEER_TIMEOUT_MS; attempt++)
        attempt_fails_temporarily(attempt, "status 503");
    assert_int_equal(elapsed_ms(), PEER_TIMEOUT_MS);

    attempt_fails_temporarily(attempt, "status 503");

    assert_in_range(await_attempt_ms(attempt + 1) - PEER_TIMEOUT_MS, FIRST_BACKOFF_MIN_MS,
                    FIRST_BACKOFF_MAX_MS);
    assert_int_equal(counter_get(&metrics()->takeovers), 1);
}

/* The early attempt gets no response. Alertmanager would send after the peer timeout of 15s, and
 * tocsin may be at most 4s later. The third member must not send before that attempt. */
static void start_regular_attempt_beside_early_one(void)
{
    join_cluster(TOCSIN, THIS_REPLICA, TOCSIN);
    FLUSH(fire("A"));
    peer_reports(FIRST_MEMBER, SENDER_FAILED); /* This replica takes over at once. */

    run_for_ms(PEER_TIMEOUT_MS + FAILOVER_TIMEOUT_MS / 2);
    assert_false(own_status_reports(SENDER_FAILED));
    run_for_ms(EXTRA_DELAY_MAX_MS);
    EXPECT_EFFECTS("at 0 ms: start attempt 1\n"
                   "at 15000 ms: write log entry\n"
                   "at 15000 ms: report stall\n"
                   "at 19000 ms: start attempt 2\n");
    assert_true(own_status_reports(SENDER_SENDING));
    assert_int_equal(fixture.last_status.items_count, 1);
}

static void success_of_either_open_attempt_ends_the_delivery(void **state)
{
    (void)state;
    for (size_t first = 0; first < 2; first++) {
        reset_fixture();
        start_regular_attempt_beside_early_one();

        attempt_succeeds(first);
        attempt_ends_as_cancelled(1 - first);

        assert_int_equal(fixture.cancellations, 1);
        assert_int_equal(fixture.log_records, 2); /* The stall, and the notification. */
        assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
    }
}

static void failure_of_the_early_attempt_leaves_the_regular_one_open(void **state)
{
    (void)state;
    start_regular_attempt_beside_early_one();

    attempt_fails_temporarily(0, "connection reset");
    run_for_ms(5000);
    attempt_succeeds(1);

    assert_int_equal(fixture.attempts_count, 2);
    assert_int_equal(fixture.cancellations, 0);
    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
}

/* The receiver may create a ticket for each attempt. Peers take over at once. */
static void ambiguous_attempt_is_repeated_only_once(void **)
{
    join_cluster(THIS_REPLICA, TOCSIN, TOCSIN);
    FLUSH(fire("A"));
    FINISH_ATTEMPT(0, .outcome = SEND_RETRY, .is_ambiguous = true, .error = STR("redirected"));
    run_for_ms(STATUS_INTERVAL_MS);
    assert_int_equal(fixture.last_status.items[0].state, SENDER_FAILED);

    run_for_ms(19'000);
    assert_int_equal(fixture.attempts_count, 1);
    run_for_ms(2'000);
    assert_int_equal(fixture.attempts_count, 2);

    FINISH_ATTEMPT(1, .outcome = SEND_RETRY, .is_ambiguous = true, .error = STR("redirected"));
    run_for_ms(FLUSH_TIMEOUT_MS);
    assert_int_equal(fixture.attempts_count, 2);
    assert_int_equal(take_flush_result(), FLUSH_RESULT_FAILED);
}

/* ---- Rate limits ---- */

/* A failure would make the next replica send at once, and hit the same rate limit. */
static void rate_limit_is_not_reported_as_a_failure(void **state)
{
    (void)state;
    join_cluster(THIS_REPLICA, TOCSIN, TOCSIN);
    FLUSH(fire("A"));

    FINISH_ATTEMPT(0, .outcome = SEND_RETRY, .reason = SEND_REASON_RATE_LIMITED,
                   .error = STR("status 429"));
    run_for_ms(STATUS_INTERVAL_MS);

    assert_int_equal(fixture.last_status.items_count, 0);
}

/* ---- A replica that cannot send ---- */

/* Alertmanager counts a failure when its flush times out, unless a retry has succeeded by then. */

static bool is_reported_failing;

static void on_health_changed(void *arg, struct str receiver, bool is_failing)
{
    (void)arg;
    ASSERT_STR(receiver, "team");
    is_reported_failing = is_failing;
}

/* Starts the first attempt as the first member, and returns its alert. */
static struct alert_slot *attempt_as_first_member(enum member_kind second, enum member_kind third)
{
    is_reported_failing = false;
    USE_OPTIONS(.peer_timeout_ms = PEER_TIMEOUT_MS, .observer.health_changed = on_health_changed);
    join_cluster(THIS_REPLICA, second, third);
    struct alert_slot *alert = fire("A");
    FLUSH(alert);
    return alert;
}

/* Runs past the flush timeout, at which a pending failure would be counted. Checks that no failure
 * was counted, and that this replica is not reported as unable to send. */
static void expect_no_failure_after_the_flush(void)
{
    run_for_ms(FLUSH_TIMEOUT_MS);
    assert_int_equal(notifications_failed_total("serverError"), 0);
    assert_false(is_reported_failing);
}

/* The first member repeats a quickly failed attempt at once. Its status still says "sending", so
 * the peers keep waiting. */
static void single_error_is_retried_before_a_peer_takes_over(void **state)
{
    (void)state;
    attempt_as_first_member(TOCSIN, TOCSIN);

    attempt_fails_temporarily(0, "status 503");
    assert_int_equal(fixture.attempts_count, 2);
    run_for_ms(URGENT_STATUS_MS);
    assert_true(own_status_reports(SENDER_SENDING));

    attempt_succeeds(1);
    expect_no_failure_after_the_flush();
}

/* A peer delivers the notification after one local error. It takes two errors in a row to conclude
 * that this replica cannot send. */
static void single_error_that_a_peer_covers_is_no_failure(void **state)
{
    (void)state;
    const struct alert_slot *alert = attempt_as_first_member(TOCSIN, TOCSIN);
    run_for_ms(FAILOVER_TIMEOUT_MS);
    attempt_fails_temporarily(0, "status 503");
    assert_int_equal(fixture.attempts_count, 1); /* It was too slow to be repeated. */

    peer_notifies(alert);

    expect_no_failure_after_the_flush();
}

/* This replica fails twice, and a peer delivers instead. The third member has reported no failure,
 * so the fault is taken to be local. It is counted when Alertmanager would stop retrying, which is
 * at the flush timeout. */
static void covered_failures_count_when_the_flush_would_time_out(void **state)
{
    (void)state;
    const struct alert_slot *alert = attempt_as_first_member(TOCSIN, TOCSIN);
    first_two_attempts_fail();
    peer_reports(SECOND_MEMBER, SENDER_FAILED);
    peer_notifies(alert);
    assert_int_equal(take_flush_result(), FLUSH_RESULT_OK);
    notifier_configure(fixture.notifier, &fixture.receivers); /* A reload keeps the failure. */

    run_for_ms(FLUSH_TIMEOUT_MS - 1);
    assert_int_equal(notifications_failed_total("serverError"), 0);
    run_for_ms(1);
    assert_int_equal(notifications_failed_total("serverError"), 1);
    assert_true(is_reported_failing);

    /* While the replica is reported as failing, a single error is counted at once. */
    struct alert_slot *next = fire("B");
    FLUSH(next);
    attempt_fails_temporarily(2, "status 503");
    peer_notifies(next);
    assert_int_equal(notifications_failed_total("serverError"), 2);

    /* The report expires 15 minutes after the last failure. */
    run_for_ms(15 * MINUTE_MS);
    assert_false(is_reported_failing);
}

/* A peer delivers after two local errors, which would count as a failure at the flush timeout.
 * Before then, attempt 2 succeeds for another group and shows that this replica can send. */
static void own_success_in_time_cancels_a_covered_failure(void **state)
{
    (void)state;
    const struct alert_slot *alert = attempt_as_first_member(TOCSIN, TOCSIN);
    first_two_attempts_fail();
    peer_notifies(alert);

    flush_group(1);
    attempt_succeeds(2);

    expect_no_failure_after_the_flush();
}

/* Attempt 0 and its retry, attempt 2, fail before a peer delivers. Attempt 1 has succeeded for
 * another group during the same flush, which suggests an overloaded receiver and no local fault. */
static void errors_among_own_successes_are_no_failure(void **state)
{
    (void)state;
    const struct alert_slot *alert = attempt_as_first_member(TOCSIN, TOCSIN);
    flush_group(1);
    run_for_ms(1);
    attempt_succeeds(1);
    attempt_fails_temporarily(0, "status 503");
    attempt_fails_temporarily(2, "status 503");

    peer_notifies(alert);

    expect_no_failure_after_the_flush();
}

/* A peer delivers while this replica waits for Retry-After. The failure is counted, but status 429
 * shows that the receiver is reachable, so the replica is not reported as failing. */
static void covered_rate_limit_is_only_counted(void **state)
{
    (void)state;
    const struct alert_slot *alert = attempt_as_first_member(TOCSIN, TOCSIN);
    FINISH_ATTEMPT(0, .outcome = SEND_RETRY, .reason = SEND_REASON_RATE_LIMITED,
                   .retry_after_ms = 30000, .error = STR("status 429"));
    run_for_ms(PEER_TIMEOUT_MS);

    peer_notifies(alert);
    run_for_ms(FLUSH_TIMEOUT_MS);

    assert_int_equal(notifications_failed_total("rateLimited"), 1);
    assert_false(is_reported_failing);
}

/* This replica takes over from the first member and gets a permanent error. When a peer delivers,
 * that error is counted immediately, and not again at the flush timeout. */
static void covered_rejection_of_second_member_counts_at_once(void **state)
{
    (void)state;
    join_cluster(TOCSIN, THIS_REPLICA, TOCSIN);
    struct alert_slot *alert = fire("A");
    FLUSH(alert);
    peer_reports(FIRST_MEMBER, SENDER_FAILED);
    await_attempt_ms(0);
    attempt_fails_permanently(0, "status 404");

    peer_notifies(alert);

    assert_int_equal(notifications_failed_total("clientError"), 1);
    run_for_ms(2 * FLUSH_TIMEOUT_MS);
    assert_int_equal(notifications_failed_total("clientError"), 1);
}

/* All three members fail before one delivers, so the receiver was at fault. The permanent error is
 * counted, but this replica is not reported as failing. */
static void rejection_that_all_members_see_is_only_counted(void **state)
{
    (void)state;
    const struct alert_slot *alert = attempt_as_first_member(TOCSIN, TOCSIN);
    attempt_fails_permanently(0, "status 404");
    for (size_t member = SECOND_MEMBER; member < MEMBERS; member++) {
        peer_reports(member, SENDER_FAILED);
        peer_reports_nothing(member);
    }

    peer_notifies(alert);
    run_for_ms(FLUSH_TIMEOUT_MS);

    assert_int_equal(notifications_failed_total("clientError"), 1);
    assert_false(is_reported_failing);
}

/* Both tocsin members fail, and the notification is delivered before the Alertmanager's turn. The
 * peer that failed must have sent it, so the receiver has recovered and the fault was not local. */
static void short_outage_that_all_senders_see_is_no_failure(void **state)
{
    (void)state;
    const struct alert_slot *alert = attempt_as_first_member(TOCSIN, ALERTMANAGER);
    first_two_attempts_fail();
    peer_reports(SECOND_MEMBER, SENDER_FAILED);

    peer_notifies(alert);

    expect_no_failure_after_the_flush();
}

/* The local attempt gets no response for a peer timeout, and is cancelled when an Alertmanager
 * delivers. It counts as a timeout, and this replica is reported as unable to send. */
static void stalled_attempt_that_an_alertmanager_covers_counts(void **state)
{
    (void)state;
    const struct alert_slot *alert = attempt_as_first_member(ALERTMANAGER, ALERTMANAGER);
    run_for_ms(PEER_TIMEOUT_MS);

    peer_notifies(alert);
    attempt_ends_as_cancelled(0);
    run_for_ms(FLUSH_TIMEOUT_MS);

    assert_int_equal(notifications_failed_total("contextDeadlineExceeded"), 1);
    assert_true(is_reported_failing);
}

/* Only this replica gets status 404, and a peer delivers. The replica is reported as unable to send
 * until its attempt for another group succeeds. */
static void covered_rejection_is_reported_until_a_success(void **state)
{
    (void)state;
    const struct alert_slot *alert = attempt_as_first_member(TOCSIN, TOCSIN);
    attempt_fails_permanently(0, "status 404");

    peer_notifies(alert);
    run_for_ms(FLUSH_TIMEOUT_MS);
    assert_int_equal(notifications_failed_total("clientError"), 1);
    assert_true(is_reported_failing);

    flush_group(1);
    attempt_succeeds(1);
    assert_false(is_reported_failing);
}

/* Two local errors followed by a peer's delivery normally count as a failure. Built-in alerts are
 * exempt, or the alert about failing notifications would keep itself firing. */
static void covered_builtin_alert_is_no_failure(void **state)
{
    (void)state;
    join_cluster(THIS_REPLICA, TOCSIN, TOCSIN);
    struct alert_slot *alert = fire("TocsinNotificationsFailing");
    FLUSH(alert);
    first_two_attempts_fail();

    peer_notifies(alert);
    run_for_ms(FLUSH_TIMEOUT_MS);

    assert_int_equal(notifications_failed_total("serverError"), 0);
}

/* Replaces the second member with one of a new name, which moves the third to its position. */
static void second_member_restarts(void)
{
    const struct sender_member list[MEMBERS] = { { .name = STR("a"), .sends_status = true },
                                                 { .name = STR("c"), .sends_status = true },
                                                 { .name = STR("d"), .sends_status = true } };
    for (size_t i = 0; i < MEMBERS; i++)
        fixture.peers[i].status = (struct sender_status){ .name = list[i].name, .ready = true };
    notifier_set_peers(fixture.notifier, fixture.now,
                       &(struct sender_members){ .v = list, .n = MEMBERS }, /*settled=*/true);
    run_for_ms(STATUS_INTERVAL_MS);
}

/* All members fail, and the one that has restarted since delivers after the repair. */
static void repair_after_a_restart_of_a_peer_is_no_local_fault(void **state)
{
    (void)state;
    const struct alert_slot *alert = attempt_as_first_member(TOCSIN, TOCSIN);
    attempt_fails_permanently(0, "status 401");
    peer_reports(SECOND_MEMBER, SENDER_FAILED);
    peer_reports(THIRD_MEMBER, SENDER_FAILED);
    second_member_restarts();

    peer_notifies(alert);
    run_for_ms(FLUSH_TIMEOUT_MS);

    assert_false(is_reported_failing);
}

static void recovery_after_a_restart_of_a_peer_is_no_local_fault(void **state)
{
    (void)state;
    const struct alert_slot *alert = attempt_as_first_member(TOCSIN, TOCSIN);
    first_two_attempts_fail();
    peer_reports(SECOND_MEMBER, SENDER_FAILED);
    peer_reports(THIRD_MEMBER, SENDER_FAILED);
    second_member_restarts();

    peer_notifies(alert);

    expect_no_failure_after_the_flush();
}

/* A replica that has restarted flushes alone. The peers deliver at their own next flush. */
static void delivery_by_a_later_flush_of_a_peer_is_no_local_fault(void **state)
{
    (void)state;
    const struct alert_slot *alert = attempt_as_first_member(TOCSIN, TOCSIN);
    attempt_fails_permanently(0, "status 401");
    run_for_ms(MEMBERS * PEER_TIMEOUT_MS + FAILOVER_TIMEOUT_MS);

    peer_notifies(alert);
    run_for_ms(FLUSH_TIMEOUT_MS);

    assert_false(is_reported_failing);
}

static void become_failing(void)
{
    const struct alert_slot *alert = attempt_as_first_member(TOCSIN, TOCSIN);
    attempt_fails_permanently(0, "status 401");
    peer_notifies(alert);
    run_for_ms(FLUSH_TIMEOUT_MS);
    assert_true(is_reported_failing);
}

static void local_fault_ends_with_a_successful_test(void **state)
{
    (void)state;
    become_failing();

    notifier_note_test(fixture.notifier, STR("team/webhook[1]"));
    assert_true(is_reported_failing);
    notifier_note_test(fixture.notifier, STR("team/webhook[0]"));
    assert_false(is_reported_failing);
}

static void local_fault_ends_with_new_settings(void **state)
{
    (void)state;
    become_failing();

    notifier_configure(fixture.notifier, &fixture.receivers);
    assert_true(is_reported_failing);
    fixture.webhooks[0].settings_hash++;
    notifier_configure(fixture.notifier, &fixture.receivers);
    assert_false(is_reported_failing);
}

/* An outage that a peer has ended does not excuse the next failure. */
static void local_fault_after_an_outage_is_reported(void **state)
{
    (void)state;
    const struct alert_slot *alert = attempt_as_first_member(TOCSIN, TOCSIN);
    attempt_fails_permanently(0, "status 401");
    for (size_t member = SECOND_MEMBER; member < MEMBERS; member++) {
        peer_reports(member, SENDER_FAILED);
        peer_reports_nothing(member);
    }
    peer_notifies(alert);
    run_for_ms(FAILOVER_TIMEOUT_MS);

    struct alert_slot *next = fire("B");
    FLUSH(next);
    attempt_fails_permanently(1, "status 401");
    peer_notifies(next);
    run_for_ms(FLUSH_TIMEOUT_MS);

    assert_true(is_reported_failing);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(status_is_sent_six_times_a_second_if_a_peer_reads_it),
        TEST(status_is_sent_once_a_second_only_while_all_are_idle),
        TEST(peer_that_fails_while_all_are_idle_is_skipped_within_the_timeout),
        TEST(expected_alert_does_not_wait_for_a_peer_that_failed_while_all_were_idle),
        TEST(change_of_readiness_is_announced_at_once),
        TEST(every_attempt_is_announced_in_the_step_that_starts_it),
        TEST(status_follows_attempts_failures_and_stalls),
        TEST(permanent_failure_is_reported_for_one_failover_timeout),
        TEST(failure_is_no_longer_reported_once_a_peer_has_notified),
        TEST(failure_is_no_longer_reported_once_the_next_flush_waits),
        TEST(failures_beyond_one_status_follow_in_the_next),
        TEST(more_than_50_open_attempts_are_reported_as_unlisted),
        TEST(queue_is_reported_beyond_32_attempts_until_all_have_ended),
        TEST(queued_attempts_do_not_stall_while_others_succeed),
        TEST(clock_lag_is_that_of_the_slowest_peer_beyond_5s),
        TEST(delayed_status_of_unresponsive_peer_is_not_clock_lag),
        TEST(first_member_sends_at_once),
        TEST(second_member_waits_only_if_the_first_may_send),
        TEST(third_member_waits_for_the_last_member_that_may_send),
        TEST(third_member_skips_a_failed_peer_but_not_an_alertmanager),
        TEST(failure_of_a_peer_is_remembered_while_members_are_unchanged),
        TEST(failure_of_a_peer_is_forgotten_when_members_change),
        TEST(failure_of_a_peer_is_forgotten_after_any_notification),
        TEST(new_member_gets_a_failover_timeout_for_its_first_status),
        TEST(suspended_replica_does_not_skip_its_peers),
        TEST(turn_of_an_unresponsive_peer_is_taken_over),
        TEST(open_attempt_of_an_unresponsive_peer_keeps_its_turn),
        TEST(only_the_delivery_with_the_open_attempt_keeps_the_schedule),
        TEST(attempt_waits_for_that_of_a_peer_and_for_its_log_entry),
        TEST(no_log_entry_is_awaited_from_a_peer_that_has_failed),
        TEST(entry_of_a_sending_peer_ends_the_delivery),
        TEST(attempt_of_a_peer_during_the_build_is_awaited),
        TEST(replicas_retry_in_evenly_spaced_slots),
        TEST(retry_without_a_ready_peer_waits_only_for_its_backoff),
        TEST(peer_that_never_finishes_delays_all_attempts_by_4s_in_total),
        TEST(slow_error_response_is_retried_without_a_handover),
        TEST(error_response_within_4s_is_reported_to_peers),
        TEST(retry_waits_for_attempts_that_a_peer_cannot_list),
        TEST(queue_of_an_earlier_peer_adds_one_peer_timeout),
        TEST(end_of_a_peer_queue_ends_the_additional_wait),
        TEST(queue_of_a_later_peer_adds_nothing),
        TEST(rejected_early_attempt_keeps_the_scheduled_one),
        TEST(early_failures_do_not_lengthen_the_later_backoff),
        TEST(success_of_either_open_attempt_ends_the_delivery),
        TEST(failure_of_the_early_attempt_leaves_the_regular_one_open),
        TEST(ambiguous_attempt_is_repeated_only_once),
        TEST(rate_limit_is_not_reported_as_a_failure),
        TEST(single_error_is_retried_before_a_peer_takes_over),
        TEST(single_error_that_a_peer_covers_is_no_failure),
        TEST(covered_failures_count_when_the_flush_would_time_out),
        TEST(own_success_in_time_cancels_a_covered_failure),
        TEST(errors_among_own_successes_are_no_failure),
        TEST(covered_rate_limit_is_only_counted),
        TEST(covered_rejection_of_second_member_counts_at_once),
        TEST(rejection_that_all_members_see_is_only_counted),
        TEST(short_outage_that_all_senders_see_is_no_failure),
        TEST(stalled_attempt_that_an_alertmanager_covers_counts),
        TEST(covered_rejection_is_reported_until_a_success),
        TEST(covered_builtin_alert_is_no_failure),
        TEST(repair_after_a_restart_of_a_peer_is_no_local_fault),
        TEST(recovery_after_a_restart_of_a_peer_is_no_local_fault),
        TEST(delivery_by_a_later_flush_of_a_peer_is_no_local_fault),
        TEST(local_fault_ends_with_a_successful_test),
        TEST(local_fault_ends_with_new_settings),
        TEST(local_fault_after_an_outage_is_reported),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
