/* Tests heartbeats and the HeartbeatMissed alert. The notification log entries through which
 * replicas share heartbeats are those of docs/developers/formats/snapshots.md. */
#include "unit/engine/engine_fixture.h"

#include "dispatch/heartbeat_config.h"

enum {
    TIMEOUT_MS = 10000,
    GRANULARITY_MS = TIMEOUT_MS / 20, /* A heartbeat is recorded at most this often. */
    MISSED_AFTER_MS = TIMEOUT_MS + GRANULARITY_MS,
    POLL_MS = 1000, /* The engine notices the heartbeats of peers within this time. */
};

/* The configuration of the only heartbeat, which is named "backup". */
static struct heartbeat_config heartbeat;

/* Starts an engine that expects the heartbeat "backup", and fires HeartbeatMissed if it is
 * overdue. */
static void start_engine_with_heartbeat(int64_t timeout_ms)
{
    heartbeat =
        (struct heartbeat_config){ .name = STR("backup"),
                                   .timeout_ms = timeout_ms,
                                   .alert_labels =
                                       alert_spec("HeartbeatMissed", /*lifetime_ms=*/0)->labels };
    fixture->config.heartbeats = &heartbeat;
    fixture->config.heartbeats_count = 1;
    start_engine();
    configure_route();
    finish_pending_work();
    clear_effects();
}

static void ping(const char *name)
{
    struct api_call *call = alerts_request(NULL, 0);
    call->request.heartbeat = str_c(name);
    submit_request(call);
    finish_pending_work();
}

/* Passes the entry of a peer that has just been pinged, and whose clock may be ahead. */
static void receive_ping_through_peer(int64_t clock_ahead_ms)
{
    const struct nflog_entry entry = { .group_key = STR("heartbeat"),
                                       .receiver = { STR("backup"), STR("received"), 0 } };
    receive_from_peer(NFLOG_KEY,
                      encode_nflog_entry(&entry, wire_time_add_ms(now().wall, clock_ahead_ms)));
}

static struct heartbeat_status heartbeat_status(void)
{
    size_t count = 0;
    const struct heartbeat_status *statuses =
        alert_engine_heartbeats(fixture->engine, now(), &fixture->arena, &count);
    assert_int_equal(count, 1);
    return statuses[0];
}

static wall_ms unix_ms_at(int64_t ms)
{
    return wire_time_to_ms(wall_time_at_ms(ms));
}

/* Runs until a time, and checks that HeartbeatMissed fires exactly then. */
static void expect_missed_at_ms(int64_t ms)
{
    run_until_ms(ms - 1);
    assert_null(find_alert("HeartbeatMissed"));
    assert_false(heartbeat_status().missed);

    run_for_ms(1);
    assert_int_equal(alert_state("HeartbeatMissed"), ALERT_FIRING);
    assert_true(heartbeat_status().missed);
}

static void heartbeat_that_never_arrives_is_missed_after_the_timeout(void **state)
{
    (void)state;
    start_engine_with_heartbeat(TIMEOUT_MS);

    expect_missed_at_ms(MISSED_AFTER_MS);

    struct label summary;
    struct alert_walk annotations = alert_walk_annotations(find_alert("HeartbeatMissed")->value);
    assert_true(alert_walk_next(&annotations, &summary));
    assert_true(str_eq(summary.value, STR("The heartbeat backup has not arrived within 10s.")));
}

/* The allowance for unrecorded pings is a twentieth of the timeout, but at most one second. */
static void long_timeout_is_exceeded_by_only_one_second(void **state)
{
    (void)state;
    start_engine_with_heartbeat(/*timeout_ms=*/MINUTE_MS);

    expect_missed_at_ms(MINUTE_MS + 1000);
}

static void ping_is_shared_and_restarts_the_timeout(void **state)
{
    (void)state;
    start_engine_with_heartbeat(TIMEOUT_MS);
    run_for_ms(5000);
    clear_effects();

    ping("backup");

    EXPECT_EFFECTS("at 5000 ms: broadcast nflog entries\n"
                   "at 5000 ms: journal write: nflog entry\n"
                   "at 5000 ms: request succeeds\n");
    const struct heartbeat_status status = heartbeat_status();
    assert_true(str_eq(status.name, STR("backup")));
    assert_int_equal(status.timeout_ms, TIMEOUT_MS);
    assert_int_equal(status.received_at, unix_ms_at(5000));
    expect_missed_at_ms(5000 + MISSED_AFTER_MS);
}

/* The only configured heartbeat is named "backup" and has no matchers. A received_at of 0 means
 * that it has never arrived. */
static void other_pings_and_alerts_are_no_heartbeat(void **state)
{
    (void)state;
    start_engine_with_heartbeat(TIMEOUT_MS);

    ping("other");
    fire_alert("A");

    assert_int_equal(heartbeat_status().received_at, 0);
}

static void frequent_pings_are_recorded_once_per_granularity(void **state)
{
    (void)state;
    start_engine_with_heartbeat(TIMEOUT_MS);
    ping("backup");

    run_for_ms(GRANULARITY_MS - 1);
    ping("backup");
    assert_int_equal(heartbeat_status().received_at, unix_ms_at(0));

    run_for_ms(1);
    ping("backup");
    assert_int_equal(heartbeat_status().received_at, unix_ms_at(GRANULARITY_MS));
}

/* A heartbeat with matchers is received through alerts. An alert with other labels, a resolved one
 * and a pending one do not count, and leave received_at at 0 (never). */
static void alert_is_a_heartbeat_only_if_it_matches_and_fires(void **state)
{
    (void)state;
    static struct matcher watchdog = { .op = MATCH_EQ,
                                       .name = STR_INIT("instance"),
                                       .value = STR_INIT("Watchdog") };
    start_engine_with_heartbeat(TIMEOUT_MS);
    heartbeat.matchers = (struct matchers){ &watchdog, 1 };
    struct alert_spec *pending = alert_spec("Watchdog", /*lifetime_ms=*/HOUR_MS);
    pending->pending = true;

    fire_alert("other");
    resolve_alert("Watchdog");
    submit_alerts(pending, 1);
    assert_int_equal(heartbeat_status().received_at, 0);

    fire_alert("Watchdog");
    assert_int_equal(heartbeat_status().received_at, unix_ms_at(0));
}

static void ping_resolves_the_alert_at_once(void **state)
{
    (void)state;
    start_engine_with_heartbeat(TIMEOUT_MS);
    run_for_ms(MISSED_AFTER_MS + 100);

    ping("backup");

    assert_int_equal(alert_state("HeartbeatMissed"), ALERT_RESOLVED);
}

static void ping_through_a_peer_resolves_the_alert_at_the_next_poll(void **state)
{
    (void)state;
    start_engine_with_heartbeat(TIMEOUT_MS);
    run_for_ms(MISSED_AFTER_MS);

    receive_ping_through_peer(/*clock_ahead_ms=*/0);
    run_for_ms(POLL_MS);

    assert_int_equal(alert_state("HeartbeatMissed"), ALERT_RESOLVED);
}

/* No ping arrives, so HeartbeatMissed fires at MISSED_AFTER_MS. The first poll more than 30 s later
 * extends its end and keeps its start. */
static void alert_lasts_two_minutes_and_is_renewed_after_30_seconds(void **state)
{
    (void)state;
    start_engine_with_heartbeat(TIMEOUT_MS);

    run_until_ms(MISSED_AFTER_MS + 30000);
    const struct alert_slot *alert = find_alert("HeartbeatMissed");
    assert_int_equal(wire_time_to_ms(alert->ends_at), unix_ms_at(MISSED_AFTER_MS + 2 * MINUTE_MS));

    run_for_ms(POLL_MS);
    assert_int_equal(wire_time_to_ms(alert->ends_at), unix_ms_at(fixture->now_ms + 2 * MINUTE_MS));
    assert_int_equal(wire_time_to_ms(alert->value->starts_at), unix_ms_at(MISSED_AFTER_MS));
}

static void restart_does_not_postpone_the_alert(void **state)
{
    (void)state;
    start_engine_with_heartbeat(TIMEOUT_MS);
    run_for_ms(3000);

    crash_and_restart_after_ms(1000);
    configure_route();

    expect_missed_at_ms(MISSED_AFTER_MS);
}

/* Heartbeats are stored in the notification log, whose retention is only 1 s here. Garbage
 * collection must neither reset the deadline nor resolve HeartbeatMissed, whether the heartbeat
 * arrived once or never. */
static void missed_heartbeat_is_remembered_beyond_the_retention(void **state)
{
    (void)state;
    for (int pings = 0; pings <= 1; pings++) {
        reset_fixture();
        fixture->options.retention_ms = 1000;
        fixture->options.maintenance_ms = 5000;
        start_engine_with_heartbeat(TIMEOUT_MS);
        if (pings > 0)
            ping("backup");

        run_for_ms(5 * MINUTE_MS);

        assert_int_equal(heartbeat_status().due_at, unix_ms_at(MISSED_AFTER_MS));
        assert_false(effects_contain("HeartbeatMissed ended"));
    }
}

static void peer_clock_that_is_ahead_does_not_postpone_the_alert(void **state)
{
    (void)state;
    start_engine_with_heartbeat(TIMEOUT_MS);
    run_for_ms(2000);

    receive_ping_through_peer(/*clock_ahead_ms=*/MINUTE_MS);

    expect_missed_at_ms(2000 + MISSED_AFTER_MS);
}

/* A peer whose clock is a minute ahead has recorded a ping. A local ping at 5200 ms has an earlier
 * timestamp, but must still restart the timeout. */
static void ping_counts_although_the_stored_one_is_in_the_future(void **state)
{
    (void)state;
    start_engine_with_heartbeat(TIMEOUT_MS);
    receive_ping_through_peer(/*clock_ahead_ms=*/MINUTE_MS);
    run_for_ms(5200);

    ping("backup");

    expect_missed_at_ms(5200 + MISSED_AFTER_MS);
}

static void receive_missed_alert_from_peer(int64_t starts_ms)
{
    struct alert_spec *spec = alert_spec("HeartbeatMissed", /*lifetime_ms=*/2 * MINUTE_MS);
    spec->starts_at = wall_time_at_ms(starts_ms);
    receive_alert_from_peer(spec);
}

/* A peer has not learned of the ping at 5000 ms, and fires HeartbeatMissed. This replica resolves
 * the alert, and broadcasts the notification log entry that records the ping again. */
static void peer_that_missed_a_ping_is_sent_it_with_the_resolution(void **state)
{
    (void)state;
    start_engine_with_heartbeat(TIMEOUT_MS);
    run_for_ms(5000);
    ping("backup");
    run_until_ms(MISSED_AFTER_MS);
    clear_effects();

    receive_missed_alert_from_peer(/*starts_ms=*/MISSED_AFTER_MS);
    run_for_ms(POLL_MS);

    assert_int_equal(alert_state("HeartbeatMissed"), ALERT_RESOLVED);
    assert_true(effects_contain("broadcast nflog entries"));
}

/* A peer's HeartbeatMissed that is only just ahead of the local deadline is left firing, to avoid
 * flapping. One that is earlier still is taken to be false. */
static void alert_that_a_peer_fires_slightly_early_is_not_resolved(void **state)
{
    (void)state;
    static const struct {
        int64_t early_ms;
        enum alert_state expected;
    } cases[] = {
        { .early_ms = GRANULARITY_MS / 2, .expected = ALERT_FIRING },
        { .early_ms = GRANULARITY_MS / 2 + 1, .expected = ALERT_RESOLVED },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        start_engine_with_heartbeat(TIMEOUT_MS);
        run_until_ms(MISSED_AFTER_MS - cases[i].early_ms);

        receive_missed_alert_from_peer(/*starts_ms=*/fixture->now_ms);
        run_for_ms(1);
        configure_route(); /* A reload evaluates the heartbeats at once. */
        finish_pending_work();

        assert_int_equal(alert_state("HeartbeatMissed"), cases[i].expected);
    }
}

/* DISPATCH_HOLD blocks notifications while a replica pulls its peers' state, which may have a
 * ping. */
static void alert_waits_while_the_replica_catches_up_with_its_peers(void **state)
{
    (void)state;
    start_engine_with_heartbeat(TIMEOUT_MS);

    send_dispatch_event((struct dispatch_event){ .kind = DISPATCH_HOLD, .hold = true });
    run_for_ms(2 * TIMEOUT_MS);
    assert_null(find_alert("HeartbeatMissed"));

    send_dispatch_event((struct dispatch_event){ .kind = DISPATCH_HOLD, .hold = false });
    run_for_ms(POLL_MS);
    assert_int_equal(alert_state("HeartbeatMissed"), ALERT_FIRING);
}

static void alert_does_not_fire_during_shutdown(void **state)
{
    (void)state;
    start_engine_with_heartbeat(TIMEOUT_MS);

    alert_engine_stop(fixture->engine, now());
    run_for_ms(2 * TIMEOUT_MS);

    assert_null(find_alert("HeartbeatMissed"));
}

static double heartbeat_gauge(struct metric_vec *gauges)
{
    alert_engine_update_gauges(fixture->engine, now());
    return gauge_get(metric_vec_gauge(gauges, &heartbeat.name));
}

static void gauges_describe_the_heartbeat_until_it_is_removed(void **state)
{
    (void)state;
    start_engine_with_heartbeat(TIMEOUT_MS);
    const struct alert_engine_stats *stats = alert_engine_stats(fixture->engine);

    ping("backup");
    assert_int_equal(heartbeat_gauge(stats->heartbeat_received), unix_ms_at(0) / 1000);
    assert_int_equal(heartbeat_gauge(stats->heartbeat_missed), 0);

    run_for_ms(MISSED_AFTER_MS);
    assert_int_equal(heartbeat_gauge(stats->heartbeat_missed), 1);

    fixture->config.heartbeats_count = 0;
    configure_route();
    assert_int_equal(heartbeat_gauge(stats->heartbeat_received), 0);
    assert_int_equal(heartbeat_gauge(stats->heartbeat_missed), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        ENGINE_TEST(heartbeat_that_never_arrives_is_missed_after_the_timeout),
        ENGINE_TEST(long_timeout_is_exceeded_by_only_one_second),
        ENGINE_TEST(ping_is_shared_and_restarts_the_timeout),
        ENGINE_TEST(other_pings_and_alerts_are_no_heartbeat),
        ENGINE_TEST(frequent_pings_are_recorded_once_per_granularity),
        ENGINE_TEST(alert_is_a_heartbeat_only_if_it_matches_and_fires),
        ENGINE_TEST(ping_resolves_the_alert_at_once),
        ENGINE_TEST(ping_through_a_peer_resolves_the_alert_at_the_next_poll),
        ENGINE_TEST(alert_lasts_two_minutes_and_is_renewed_after_30_seconds),
        ENGINE_TEST(restart_does_not_postpone_the_alert),
        ENGINE_TEST(missed_heartbeat_is_remembered_beyond_the_retention),
        ENGINE_TEST(peer_clock_that_is_ahead_does_not_postpone_the_alert),
        ENGINE_TEST(ping_counts_although_the_stored_one_is_in_the_future),
        ENGINE_TEST(peer_that_missed_a_ping_is_sent_it_with_the_resolution),
        ENGINE_TEST(alert_that_a_peer_fires_slightly_early_is_not_resolved),
        ENGINE_TEST(alert_waits_while_the_replica_catches_up_with_its_peers),
        ENGINE_TEST(alert_does_not_fire_during_shutdown),
        ENGINE_TEST(gauges_describe_the_heartbeat_until_it_is_removed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
