/* Tests the rules of docs/formats/sender-order.md, from which the expected times follow. The peer
 * timeout is 15 s and the failover timeout is 1 s. */
#include "unit/dispatch/notify/pipeline_fixture.h"

enum { A, B, C };

static int set_up(void **state)
{
    static struct fixture w;
    begin(&w, 1);
    mark(&w);
    *state = &w;
    return 0;
}

static int tear_down(void **state)
{
    end(*state);
    return 0;
}

/* Makes this replica one of the members a, b and c. `kinds` has a letter for each: `*` for this
 * replica, `t` for tocsin, `d` for tocsin with different routes, and `a` for Alertmanager. */
static void join(struct fixture *w, const char *kinds)
{
    struct sender_member v[3];
    struct sender_members members = { v, ARRAY_LEN(v), 0 };
    for (size_t i = 0; i < ARRAY_LEN(v); i++) {
        v[i] = (struct sender_member){ str_of(&"abc"[i], 1), kinds[i] != 'a', kinds[i] == 'd' };
        w->peers[i] = (struct sender_status){ .name = v[i].name, .ready = true };
        if (kinds[i] == '*')
            members.self = i;
    }
    notifier_set_peers(w->nt, w->now, &members, true);
    notifier_set_ready(w->nt, true);
    advance(w, 0);
}

static void join_and_flush(struct fixture *w, const char *kinds)
{
    join(w, kinds);
    flush(w, put(w, "A", HOUR_MS));
}

static uint64_t key_for(enum sender_state state)
{
    return sender_key(state >= SENDER_QUEUE ? STR(":r/webhook/0") : STR("{}:{}:r/webhook/0"));
}

/* Delivers a status with one item, or with none if state is 0. */
static void peer_reports(struct fixture *w, size_t peer, uint8_t state)
{
    w->peers[peer].items[0] = (struct sender_item){ key_for(state), state };
    w->peers[peer].items_count = state != 0;
    receive_statuses(w);
    advance(w, 0);
}

/* Returns the time of attempt number `count`, running the clock until it has started. */
static int64_t attempt_time(struct fixture *w, size_t count)
{
    while (w->attempts_count < count && w->now.ms < 100000)
        advance(w, 1);
    return w->now.ms - w->marked.ms;
}

static bool has_reported(const struct fixture *w, enum sender_state state)
{
    const struct sender_item *item = sender_status_find(&w->status, key_for(state));
    return item && item->state == state;
}

/* ---- The message ---- */

static void status_is_sent_six_times_a_second_if_a_peer_reads_it(void **state)
{
    struct fixture *w = *state;
    join(w, "*aa");
    advance(w, 10000);
    assert_int_equal(w->statuses, 0);
    join(w, "*at");
    advance(w, 9900);
    assert_true(w->statuses == 60 && w->status.ready);
    notifier_set_ready(w->nt, false);
    advance(w, 0);
    assert_true(!w->status.ready && w->status.clock == wire_time_to_ms(wall(w)));
}

static void status_follows_attempts_failures_and_stalls(void **state)
{
    struct fixture *w = *state;
    join_and_flush(w, "*tt");
    advance(w, 200);
    assert_true(has_reported(w, SENDER_SENDING));
    report_result(w, 0, SEND_RETRY, "down");
    assert_true(has_reported(w, SENDER_FAILED));
    attempt_time(w, 2);
    advance(w, 10);
    assert_true(has_reported(w, SENDER_SENDING));
    advance(w, 15000);
    assert_true(has_reported(w, SENDER_FAILED));
    report_result(w, 1, SEND_DONE, "");
    advance(w, 200);
    assert_int_equal(w->status.items_count, 0);
}

static void permanent_failure_is_reported_after_the_delivery_ends(void **state)
{
    struct fixture *w = *state;
    join_and_flush(w, "*tt");
    report_result(w, 0, SEND_FAIL, "no");
    assert_int_equal(outcome(w), 0);
    advance(w, 900);
    assert_true(has_reported(w, SENDER_FAILED));
    advance(w, 300);
    assert_int_equal(w->status.items_count, 0);
}

static void failures_beyond_one_status_follow_in_the_next(void **state)
{
    struct fixture *w = *state;
    join(w, "*tt");
    for (int i = 0; i < 150; i++) {
        assert_true(new_group_tries(w, i));
        report_result(w, (size_t)i, SEND_FAIL, "no");
    }
    advance(w, 10);
    const struct sender_status first = w->status;
    advance(w, 10);
    size_t listed = first.items_count;
    for (size_t i = 0; i < w->status.items_count; i++)
        listed += !sender_status_find(&first, w->status.items[i].key);
    assert_int_equal(listed, 150);
}

static void rate_limit_is_not_reported_as_a_failure(void **state)
{
    struct fixture *w = *state;
    join_and_flush(w, "*tt");
    respond_because(w, 0, SEND_RETRY, SEND_REASON_RATE_LIMITED, "429");
    advance(w, 200);
    assert_true(w->status.items_count == 1 && has_reported(w, SENDER_LIMITED));
}

static void replicas_use_a_rate_limited_receiver_at_different_times(void **state)
{
    struct fixture *w = *state;
    join(w, "*tt");
    peer_reports(w, 1, SENDER_LIMITED);
    advance(w, 1500 - wire_time_to_ms(wall(w)) % 1000);
    assert_false(new_group_tries(w, 0));
    advance(w, 500);
    assert_int_equal(w->attempts_count, 1);
}

static void queue_is_reported_and_does_not_stall_while_it_advances(void **state)
{
    struct fixture *w = *state;
    join(w, "*tt");
    for (int i = 0; i < 120; i++)
        assert_true(new_group_tries(w, i));
    advance(w, 200);
    assert_true(w->status.items_count <= 100 && has_reported(w, SENDER_UNLISTED));
    for (size_t i = 0; i < 10; i++) {
        report_result(w, i, SEND_DONE, "");
        advance(w, 3000);
        assert_true(has_reported(w, SENDER_QUEUE));
    }
    assert_false(str_contains(buf_view(&w->trace), STR("hangs")));
    advance(w, 5000);
    assert_true(str_contains(buf_view(&w->trace), STR("hangs")) && !has_reported(w, SENDER_QUEUE));
}

static void clock_lag_is_that_of_the_slowest_peer_beyond_5s(void **state)
{
    struct fixture *w = *state;
    join(w, "*tt");
    w->peers[B].clock = -5000;
    w->peers[C].clock = 60000;
    advance(w, 200);
    assert_int_equal(notifier_clock_lag_ms(w->nt), 0);
    w->peers[B].clock = -5001;
    advance(w, 200);
    assert_int_equal(notifier_clock_lag_ms(w->nt), 5001);
}

/* The last status of a peer has waited for 20 s, and no other follows. */
static void delayed_status_of_unresponsive_peer_is_not_clock_lag(void **state)
{
    struct fixture *w = *state;
    join(w, "*tt");
    w->peers[B].clock = -20000;
    advance(w, 200);
    w->peers[B].name = STR_EMPTY;
    advance(w, 1200);
    assert_int_equal(notifier_clock_lag_ms(w->nt), 0);
}

/* ---- Rule 1: skip members that cannot send ---- */

static void first_attempt_waits_for_the_last_member_that_may_send(void **state)
{
    struct fixture *w = *state;
    static const struct {
        const char *kinds;
        const char *conditions; /* Of a and b: unresponsive, not ready, failed, or none. */
        int64_t attempt_ms;
    } cases[] = {
        { "*tt", "--", 0 },     { "t*t", "--", 15333 }, { "tt*", "--", 30666 },
        { "t*t", "u-", 996 },   { "t*t", "n-", 0 },     { "t*t", "f-", 0 },
        { "tt*", "uu", 996 },   { "tt*", "nf", 0 },     { "tt*", "f-", 30666 },
        { "tt*", "-u", 15333 }, { "a*t", "u-", 15333 }, { "at*", "uf", 15333 },
        { "d*t", "f-", 15333 }, { "d*t", "u-", 996 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        join_and_flush(w, cases[i].kinds);
        for (size_t peer = A; peer <= B; peer++) {
            const char condition = cases[i].conditions[peer];
            if (condition == 'u')
                w->peers[peer].name = STR_EMPTY;
            w->peers[peer].ready = condition != 'n';
            peer_reports(w, peer, condition == 'f' ? SENDER_FAILED : 0);
        }
        if (attempt_time(w, 1) != cases[i].attempt_ms)
            fail_msg("case %zu: %s", i, buf_view(&w->trace).p);
        tear_down(state);
        set_up(state);
    }
}

static void suspended_replica_does_not_skip_its_peers(void **state)
{
    struct fixture *w = *state;
    join_and_flush(w, "t*t");
    w->peers[A].name = STR_EMPTY;
    w->now = mono_add(w->now, 10000);
    advance(w, 500);
    w->peers[A].name = STR("a");
    assert_int_equal(attempt_time(w, 1), 15333);
    assert_int_equal(counter_get(&notifier_stats(w->nt)->takeovers), 0);
}

static void attempt_of_an_unresponsive_peer_is_taken_over(void **state)
{
    struct fixture *w = *state;
    join_and_flush(w, "t*t");
    peer_reports(w, A, SENDER_SENDING);
    w->peers[A].name = STR_EMPTY;
    assert_in_range(attempt_time(w, 1), 900, 1000);
    assert_true(gauge_get(&notifier_stats(w->nt)->unresponsive_peers) == 1);
    assert_int_equal(counter_get(&notifier_stats(w->nt)->takeovers), 1);
    advance(w, 10);
    assert_true(has_reported(w, SENDER_SENDING));
}

/* ---- Rule 2: do not overlap ---- */

static void attempt_waits_for_that_of_a_peer_and_for_its_entry(void **state)
{
    struct fixture *w = *state;
    join(w, "*tt");
    peer_reports(w, C, SENDER_SENDING);
    flush(w, put(w, "A", HOUR_MS));
    advance(w, 2000);
    peer_reports(w, C, 0);
    assert_int_equal(attempt_time(w, 1), 2500);
}

static void entry_of_a_sending_peer_ends_the_delivery(void **state)
{
    struct fixture *w = *state;
    join_and_flush(w, "t*t");
    peer_reports(w, A, SENDER_SENDING);
    advance(w, 17000);
    log_for_a_peer(w);
    assert_true(outcome(w) == 1 && w->attempts_count == 0);
}

static void attempt_of_a_peer_during_the_build_is_awaited(void **state)
{
    struct fixture *w = *state;
    enum { ALERTS = 8193 }; /* The notification is built in two steps. */
    struct alert_slot **v = put_many(w, ALERTS);
    join(w, "*tt");
    const struct notify_flush *f = start_flush(w, v, ALERTS, NULL, NULL);
    mem_free(v);
    while (!f->deliveries || !f->deliveries[0].notification)
        step(w);
    peer_reports(w, B, SENDER_SENDING);
    assert_int_equal(attempt_time(w, 1), 4000);
}

/* ---- Rule 3: retries take turns ---- */

static void replicas_retry_in_separate_slots_after_a_handover(void **state)
{
    struct fixture *w = *state;
    static const char *const kinds[] = { "*tt", "t*t", "tt*" };
    int64_t first_slot_ms = 0;
    for (size_t self = A; self <= C; self++) {
        join_and_flush(w, kinds[self]);
        for (size_t peer = A; peer < self; peer++)
            peer_reports(w, peer, SENDER_FAILED);

        for (size_t attempts = 1; attempts < 4; attempts++) {
            const int64_t failed_ms = attempt_time(w, attempts);
            report_result(w, attempts - 1, SEND_RETRY, "down");
            const int64_t retry_ms = attempt_time(w, attempts + 1);
            assert_in_range(retry_ms - failed_ms, 1000, 2000);
            if (first_slot_ms == 0)
                first_slot_ms = retry_ms;
            assert_int_equal((retry_ms + 1000 - first_slot_ms) % 1000, 333 * self);
        }
        tear_down(state);
        set_up(state);
    }
}

static void retry_without_a_ready_peer_waits_only_for_its_backoff(void **state)
{
    struct fixture *w = *state;
    join_and_flush(w, "*ta");
    w->peers[B].ready = false;
    peer_reports(w, B, 0);
    report_result(w, 0, SEND_RETRY, "down");
    assert_in_range(attempt_time(w, 2), 250, 750);
}

/* ---- Rule 4: keep the deadline ---- */

static void peer_that_never_finishes_delays_all_attempts_by_4s_in_total(void **state)
{
    struct fixture *w = *state;
    join_and_flush(w, "t*t");
    peer_reports(w, A, SENDER_SENDING);
    assert_int_equal(attempt_time(w, 1), 19000);
    report_result(w, 0, SEND_RETRY, "down");
    assert_in_range(attempt_time(w, 2), 19250, 19750);
}

static void slow_error_response_is_retried_without_a_handover(void **state)
{
    struct fixture *w = *state;
    join_and_flush(w, "*tt");
    advance(w, 4500);
    respond_because(w, 0, SEND_RETRY, SEND_REASON_SERVER, "503");
    advance(w, 200);
    assert_false(has_reported(w, SENDER_FAILED));
    assert_in_range(attempt_time(w, 2), 4750, 6250); /* The backoff, then the time slot. */
}

static void retry_waits_for_attempts_that_a_peer_cannot_list(void **state)
{
    struct fixture *w = *state;
    join_and_flush(w, "*tt");
    report_result(w, 0, SEND_RETRY, "down");
    peer_reports(w, B, SENDER_UNLISTED);
    assert_in_range(attempt_time(w, 2), 4250, 4750);
}

static void queue_of_an_earlier_peer_adds_one_peer_timeout(void **state)
{
    struct fixture *w = *state;
    join_and_flush(w, "t*t");
    peer_reports(w, A, SENDER_QUEUE);
    assert_int_equal(attempt_time(w, 1), 34000);
}

static void queue_of_a_later_peer_adds_nothing(void **state)
{
    struct fixture *w = *state;
    join_and_flush(w, "t*t");
    peer_reports(w, C, SENDER_QUEUE);
    assert_int_equal(attempt_time(w, 1), 15333);
}

/* ---- Rule 5: an early attempt is additional ---- */

static void rejected_early_attempt_keeps_the_scheduled_one(void **state)
{
    struct fixture *w = *state;
    join_and_flush(w, "t*t");
    peer_reports(w, A, SENDER_FAILED);
    respond_because(w, 0, SEND_FAIL, SEND_REASON_CLIENT, "404");
    assert_in_range(attempt_time(w, 2), 15000, 15999);
    respond_because(w, 1, SEND_FAIL, SEND_REASON_CLIENT, "404");
    assert_int_equal(outcome(w), 0);
}

static void hanging_early_attempt_gives_way_by_the_deadline(void **state)
{
    struct fixture *w = *state;
    join_and_flush(w, "t*t");
    peer_reports(w, A, SENDER_FAILED);
    advance(w, 19000);
    EXPECT(w, "@0 attempt 1; @15000 hangs; @19000 cancel");
    peer_reports(w, A, SENDER_SENDING);
    respond_because(w, 0, SEND_RETRY, SEND_REASON_CANCELED, "context canceled");
    assert_int_equal(attempt_time(w, 2), 19000);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(status_is_sent_six_times_a_second_if_a_peer_reads_it),
        TEST(status_follows_attempts_failures_and_stalls),
        TEST(permanent_failure_is_reported_after_the_delivery_ends),
        TEST(failures_beyond_one_status_follow_in_the_next),
        TEST(rate_limit_is_not_reported_as_a_failure),
        TEST(replicas_use_a_rate_limited_receiver_at_different_times),
        TEST(queue_is_reported_and_does_not_stall_while_it_advances),
        TEST(clock_lag_is_that_of_the_slowest_peer_beyond_5s),
        TEST(delayed_status_of_unresponsive_peer_is_not_clock_lag),
        TEST(first_attempt_waits_for_the_last_member_that_may_send),
        TEST(suspended_replica_does_not_skip_its_peers),
        TEST(attempt_of_an_unresponsive_peer_is_taken_over),
        TEST(attempt_waits_for_that_of_a_peer_and_for_its_entry),
        TEST(entry_of_a_sending_peer_ends_the_delivery),
        TEST(attempt_of_a_peer_during_the_build_is_awaited),
        TEST(replicas_retry_in_separate_slots_after_a_handover),
        TEST(retry_without_a_ready_peer_waits_only_for_its_backoff),
        TEST(peer_that_never_finishes_delays_all_attempts_by_4s_in_total),
        TEST(slow_error_response_is_retried_without_a_handover),
        TEST(retry_waits_for_attempts_that_a_peer_cannot_list),
        TEST(queue_of_an_earlier_peer_adds_one_peer_timeout),
        TEST(queue_of_a_later_peer_adds_nothing),
        TEST(rejected_early_attempt_keeps_the_scheduled_one),
        TEST(hanging_early_attempt_gives_way_by_the_deadline),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
