/* Tests the dispatcher with real stores and a simulated clock and sender: group timers, reloads,
 * restarts, suspension, views and metrics. */
#include "unit/dispatch/timeline_fixture.h"

#include "dispatch/dispatch_int.h"
#include "lib/alloc_count.h"
#include "lib/metrics_seen.h"
#include "lib/silence_match.h"

/* Fires critical alerts with the alertnames 0 to count - 1. */
static void fire_numbered_alerts(int count)
{
    for (int i = 0; i < count; i++)
        FIRE(FORMAT("alertname=%d,severity=critical", i));
}

/* Returns when a group of the root route is flushed next. */
static mono_ms next_flush_of(const char *group_labels)
{
    const struct route *root = route_tree_at(replica.routes, 0);
    return dispatch_next_flush(replica.dispatcher, root, fingerprint_of(group_labels));
}
#define EXPECT_NEXT_FLUSH(group_labels, time)                                                      \
    assert_int_equal(next_flush_of(group_labels).ms, mono_at(time).ms)

/* Counts the alerts of which it is unknown whether they still fire, for example because they
 * expired while the process could not receive their renewal. */
static size_t stale_alerts_count(void)
{
    return (size_t)gauge_get(&collect_metrics()->stale);
}

static struct dispatch_view *view_of_alerts(void)
{
    return dispatch_view(replica.dispatcher, wall_now(), /*groups=*/false);
}

static struct dispatch_view *view_with_groups(void)
{
    return dispatch_view(replica.dispatcher, wall_now(), /*groups=*/true);
}

/* ---- Group timers ---- */

static void group_flushes_after_group_wait_then_each_interval(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");

    FIRE("alertname=A,name=a");
    run_until("5s");
    FIRE("alertname=A,name=b"); /* This does not move the timer. */
    run_until("20s");
    FIRE("alertname=A,name=c");
    run_until("80s");

    assert_int_equal(replica.sent_count, 2);
    EXPECT_ATTEMPT(0, .at = "10s", .firing = "a, b", .reason = NOTIFY_REASON_FIRST);
    EXPECT_ATTEMPT(1, .at = "40s", .firing = "a, b, c", .reason = NOTIFY_REASON_NEW_ALERTS);
    ASSERT_STR(replica.sent[0].group_key, "{}:{alertname=\"A\"}");
}

static void alert_older_than_group_wait_is_flushed_at_once(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");

    FIRE("alertname=A", .starts_at = "-10s1ms");
    run_pending_work();

    EXPECT_ATTEMPT(0, .at = "0s", .firing = "A", .reason = NOTIFY_REASON_FIRST);
}

static void alert_exactly_as_old_as_group_wait_still_waits(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");

    FIRE("alertname=A", .starts_at = "-10s");

    EXPECT_NEXT_FLUSH("alertname=A", "10s");
}

/* The three lookups are for a group that does not exist, a route of the configuration before the
 * reload, and a route index beyond the only route. */
static void unknown_group_or_route_has_no_next_flush(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    FIRE("alertname=A");
    const fingerprint group = fingerprint_of("alertname=A");
    struct route_tree *old_tree = route_tree_retain(replica.routes);
    const struct route *replaced_route = route_tree_at(old_tree, 0);
    const struct route route_beyond_tree = { .index = 1 };

    reload_same_config();
    run_pending_work();

    assert_int_equal(next_flush_of("alertname=Unknown").ms, MONO_NEVER.ms);
    assert_int_equal(dispatch_next_flush(replica.dispatcher, replaced_route, group).ms,
                     MONO_NEVER.ms);
    assert_int_equal(dispatch_next_flush(replica.dispatcher, &route_beyond_tree, group).ms,
                     MONO_NEVER.ms);
    route_tree_release(old_tree);
}

static void resolution_is_sent_at_next_flush_and_ends_group(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    FIRE("alertname=A");
    run_until("12s");

    RESOLVE("alertname=A", .starts_at = "0s");
    run_until("32s");
    assert_int_equal(replica.sent_count, 1);
    assert_int_equal(groups_count(), 1);
    assert_true(dispatch_has_member(replica.dispatcher, stored_alert("alertname=A")));

    run_until("42s");
    EXPECT_ATTEMPT(1, .at = "40s", .resolved = "A", .reason = NOTIFY_REASON_ALL_RESOLVED);
    assert_int_equal(groups_count(), 0);
    assert_false(dispatch_has_member(replica.dispatcher, stored_alert("alertname=A")));

    /* The next firing creates a new group, so group_wait applies. */
    FIRE("alertname=A");
    run_until("52s");
    EXPECT_ATTEMPT(2, .at = "52s", .firing = "A", .reason = NOTIFY_REASON_FIRST);
}

static void unknown_resolved_alert_sends_nothing(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");

    RESOLVE("alertname=A", .starts_at = "-1s");
    assert_int_equal(groups_count(), 1);
    run_until("1m");

    assert_int_equal(replica.sent_count, 0);
    assert_int_equal(groups_count(), 0);
}

static void expired_alert_is_resolved(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");

    FIRE("alertname=A", .ends_at = "20s");
    run_until("1m");

    EXPECT_ATTEMPT(1, .at = "40s", .resolved = "A", .reason = NOTIFY_REASON_ALL_RESOLVED);
}

/* The alert is paged at 10s and expires at 20s. The receiver rejects the resolution at 40s, so the
 * group remains until the flush at 70s has sent it. */
static void failed_flush_keeps_resolved_alerts_for_the_next(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    FIRE("alertname=A", .ends_at = "20s");
    run_until("20s");

    primary_receiver.outcome = SEND_FAIL;
    run_until("69s");
    assert_int_equal(replica.sent_count, 2);
    assert_int_equal(replica.notices[NOTIFY_NOTICE_FLUSH_FAILED], 1);
    assert_int_equal(groups_count(), 1);

    primary_receiver.outcome = SEND_DONE;
    run_until("71s");
    EXPECT_ATTEMPT(2, .at = "70s", .resolved = "A", .reason = NOTIFY_REASON_ALL_RESOLVED);
    assert_int_equal(groups_count(), 0);
}

static void alert_refiring_during_flush_stays_in_group(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    primary_receiver.response_time = "5s";
    FIRE("alertname=A", .ends_at = "20s");
    run_until("42s"); /* The resolution is in flight from 40s to 45s. */
    assert_int_equal(replica.sent_count, 2);

    FIRE("alertname=A");
    run_until("52s");
    assert_int_equal(groups_count(), 1);

    /* The group still exists, so group_interval applies. */
    run_until("72s");
    EXPECT_ATTEMPT(2, .at = "70s", .firing = "A", .reason = NOTIFY_REASON_FIRST);
}

static void slow_flush_does_not_move_the_next(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    primary_receiver.response_time = "29s";
    FIRE("alertname=A,name=a");
    run_until("20s");

    FIRE("alertname=A,name=b");
    run_until("2m");

    EXPECT_ATTEMPT(0, .at = "10s", .firing = "a", .reason = NOTIFY_REASON_FIRST);
    EXPECT_ATTEMPT(1, .at = "40s", .firing = "a, b", .reason = NOTIFY_REASON_NEW_ALERTS);
}

static void repeat_is_sent_at_first_flush_after_repeat_interval(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "0s", .group_interval = "10s", .repeat_interval = "20s");
    primary_receiver.response_time = "2ms";

    FIRE("alertname=A");
    run_until("61s");

    /* repeat_interval counts from the response, so it has not quite passed at 20s and 50s. */
    EXPECT_ATTEMPT(1, .at = "30s", .firing = "A", .reason = NOTIFY_REASON_REPEAT);
    EXPECT_ATTEMPT(2, .at = "60s", .firing = "A", .reason = NOTIFY_REASON_REPEAT);
    assert_int_equal(replica.sent_count, 3);
}

/* The flush that is scheduled for 10s runs at 15s. It compares repeat_interval (11s) with its
 * scheduled time and sends nothing. The repeat comes with the next flush, 10s later. */
static void repeat_uses_scheduled_time_not_flush_time(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "0s", .group_interval = "10s", .repeat_interval = "11s");
    FIRE("alertname=A");
    run_until("5s");

    /* Delay the flush that is scheduled for 10s until repeat_interval has passed. */
    SET_CLUSTER(.settled = false);
    run_until("15s");
    SET_CLUSTER(.settled = true);
    run_until("25s");

    EXPECT_ATTEMPT(1, .at = "25s", .firing = "A", .reason = NOTIFY_REASON_REPEAT);
}

static void flush_timeout_is_group_interval_but_at_least_10s(void **state)
{
    (void)state;
    static const struct {
        const char *group_interval, *timeout;
    } cases[] = {
        { .group_interval = "9s", .timeout = "10s" },
        { .group_interval = "11s", .timeout = "11s" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        CONFIGURE(.group_wait = "0s", .group_interval = cases[i].group_interval);
        primary_receiver.hangs = true;

        FIRE("alertname=A");
        run_until("12s");

        /* The second flush starts when the first times out. */
        EXPECT_ATTEMPT(1, .at = cases[i].timeout, .firing = "A", .reason = NOTIFY_REASON_FIRST);
    }
}

/* ---- Group membership ---- */

static void alert_goes_to_every_route_that_it_matches(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "0s",
              .routes = "[{receiver: secondary, matchers: [team=db], continue: true},"
                        " {receiver: tertiary, matchers: ['team=~db|web'], group_by: ['...']}]",
              .secondary.webhook_configs = "[{url: 'http://x/'}, {url: 'http://y/'}]");

    FIRE("alertname=A,team=db");
    FIRE("alertname=B,team=other");
    run_until("100ms");

    assert_int_equal(attempts_to("primary"), 1);   /* The root route gets B. */
    assert_int_equal(attempts_to("secondary"), 2); /* One for each webhook. */
    assert_int_equal(attempts_to("tertiary"), 1);
}

/* The alert is in two groups, which page at 0s (attempts 0 and 1). Each group keeps it until its
 * own flush has sent the resolution. */
static void alert_leaves_each_group_after_notified_resolution(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "0s", .routes = "[{group_interval: 10s, continue: true},"
                                            " {group_interval: 20s, matchers: [name=a]}]");
    FIRE("name=a", .ends_at = "5s");
    run_until("15s");
    EXPECT_ATTEMPT(2, .at = "10s", .resolved = "a", .reason = NOTIFY_REASON_ALL_RESOLVED);
    assert_int_equal(groups_count(), 1);

    /* The alert joins a new group on the first route, and is still in that of the second. */
    FIRE("name=a", .ends_at = "16s");
    assert_int_equal(stored_alert("name=a")->mark, ALERT_ACTIVE);
    run_until("30s");

    EXPECT_ATTEMPT(3, .at = "15s", .firing = "a", .reason = NOTIFY_REASON_FIRST);
    EXPECT_ATTEMPT(4, .at = "20s", .resolved = "a", .reason = NOTIFY_REASON_ALL_RESOLVED);
    assert_int_equal(groups_count(), 0);
    assert_int_equal(stored_alert("name=a")->refs, 0);
}

/* A client can post two label sets with the same fingerprint. As in Alertmanager, they are one
 * alert with the latest labels, which may sort differently within the group. */
static void alert_with_fingerprint_collision_leaves_its_group(void **state)
{
    (void)state;
    const char *original = "8yn0iYCKYHlIj4-BwPqk=1,name=collision";
    const char *colliding = "GReLUrM4wMqfg9yzV3KQ=1,name=collision";
    assert_int_equal(fingerprint_of(original), fingerprint_of(colliding));
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    FIRE(original, .ends_at = "20s");
    FIRE("A=1,name=sorts_between");
    run_until("15s");

    RESOLVE(colliding, .starts_at = "-1s");
    run_until("45s");
    FIRE("B=1,name=new");
    run_until("75s");

    EXPECT_ATTEMPT(2, .at = "70s", .firing = "new, sorts_between",
                   .reason = NOTIFY_REASON_NEW_ALERTS);
}

/* Merges a peer's update that extends an alert and identifies it only by its fingerprint. */
static enum alert_change merge_renewal_sent_at(const char *labels, const char *time)
{
    const struct alert_spec times = { .updated_at = wall_at(time), .ends_at = wall_at("1h") };
    struct alert_update *renewal = update_of_spec(&replica.arena, &times);
    renewal->content = NULL;
    renewal->fp = fingerprint_of(labels);

    struct dispatch_alert alert = { .update = renewal };
    SEND_EVENT(.kind = DISPATCH_PEER_ALERTS, .alerts = &alert, .alerts_count = 1);
    return alert.change;
}

/* The alert has expired and its group is gone. Only a renewal that is newer than the stored alert
 * brings it back. */
static void renewal_from_peer_creates_group_only_if_known_and_newer(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    FIRE("alertname=A", .ends_at = "5s");
    run_until("20s");

    assert_int_equal(merge_renewal_sent_at("alertname=Unknown", "20s"), ALERT_UNKNOWN);
    assert_int_equal(groups_count(), 0);

    assert_int_equal(merge_renewal_sent_at("alertname=A", "-10s"), ALERT_IGNORED);
    assert_int_equal(groups_count(), 0);

    assert_int_equal(merge_renewal_sent_at("alertname=A", "20s"), ALERT_FIRES_AGAIN);
    assert_int_equal(groups_count(), 1);
}

/* Group IDs are stored in files, so the hash must not change. */
static void group_id_is_fnv_of_route_and_labels(void **state)
{
    (void)state;
    const struct str route_id = STR("{}/{a=\"b\"}/0");
    const fingerprint group_labels = 7;

    assert_int_equal(dispatch_group_id(route_id, group_labels), 9051774203836463448u);
}

/* ---- Conditions for flushing ---- */

static void nothing_is_flushed_before_the_cluster_has_settled(void **state)
{
    (void)state;
    SET_CLUSTER(.settled = false);
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    FIRE("alertname=A,name=a");
    run_until("25s");
    assert_int_equal(replica.sent_count, 0);

    FIRE("alertname=A,name=b");
    SET_CLUSTER(.settled = true);
    run_until("26s");

    EXPECT_ATTEMPT(0, .at = "25s", .firing = "a, b", .reason = NOTIFY_REASON_FIRST);
}

static void start_delay_postpones_first_flush(void **state)
{
    (void)state;
    replica.options.start_delay_ms = to_ms("40s");
    recreate_dispatcher();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");

    FIRE("alertname=A");
    run_until("39s999ms");
    assert_int_equal(replica.sent_count, 0);

    run_until("40s");
    EXPECT_ATTEMPT(0, .at = "40s", .firing = "A", .reason = NOTIFY_REASON_FIRST);
}

/* Both groups are paged at 0s (attempts 0 and 1), and are overdue while the unsettled cluster
 * blocks flushes. When it settles at 3s, only the group with the new alert c notifies, with or
 * without a reload in between. */
static void overdue_groups_are_flushed_once_when_cluster_settles(void **state)
{
    (void)state;
    static const struct {
        bool reloads;
    } cases[] = { { .reloads = false }, { .reloads = true } };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        CONFIGURE(.group_by = "[alertname]", .group_wait = "0s", .group_interval = "1s");
        primary_receiver.response_time = "2s500ms";
        FIRE("alertname=A,name=a");
        FIRE("alertname=B,name=b");
        run_until("2s"); /* Both groups are still being sent, and are due again. */
        SET_CLUSTER(.settled = false);
        run_until("3s");

        FIRE("alertname=A,name=c");
        if (cases[i].reloads)
            reload_same_config();
        run_pending_work();
        SET_CLUSTER(.settled = true);
        run_until("13s");

        assert_int_equal(replica.sent_count, 3);
        EXPECT_ATTEMPT(2, .at = "3s", .firing = "a, c", .reason = NOTIFY_REASON_NEW_ALERTS);
    }
}

/* Peers do not wait for a replica that is not ready. */
static void replica_announces_ready_only_while_it_can_send(void **state)
{
    (void)state;
    const struct sender_member pair[] = { { .name = STR("local"), .sends_status = true },
                                          { .name = STR("peer"), .sends_status = true } };
    const struct sender_members members = { .v = pair, .n = 2, .self = 0 };
    alert_fixture_peers(&replica, &members, /*settled=*/true);
    run_for("1s");
    assert_false(replica.announces_ready); /* It has no configuration. */

    alert_fixture_peers(&replica, &members, /*settled=*/false);
    CONFIGURE(.receiver = "primary");
    run_for("1s");
    assert_false(replica.announces_ready);

    alert_fixture_peers(&replica, &members, /*settled=*/true);
    run_for("1s");
    assert_true(replica.announces_ready);

    SEND_EVENT(.kind = DISPATCH_STOP);
    run_for("1s");
    assert_false(replica.announces_ready);
}

/* The dedup time is when a waiting flush next reads the notification log. */
static void next_dedup_time_is_end_of_peer_wait(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    SET_CLUSTER(.peers = 1, .position = 1, .settled = true);
    FIRE("alertname=A");
    assert_int_equal(dispatch_next_dedup_time(replica.dispatcher).ms, MONO_NEVER.ms);

    run_until("10s");

    /* group_wait, plus the peer timeout of 15s. */
    assert_int_equal(dispatch_next_dedup_time(replica.dispatcher).ms, mono_at("25s").ms);
}

/* dispatch_deadline() is when the dispatcher wants to run next: at once (0) for the silence, and
 * then at the next flush. */
static void new_silence_wakes_dispatcher_immediately(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    FIRE("alertname=A");
    run_until("11s");

    silence_for("alertname=A", "1h");
    assert_int_equal(dispatch_deadline(replica.dispatcher).ms, 0);

    run_dispatcher_once();
    assert_int_equal(dispatch_deadline(replica.dispatcher).ms, mono_at("40s").ms);
}

/* Sends an event of the given kind that also has the fields of all other kinds. */
static void send_event_with_all_fields(enum dispatch_event_kind kind,
                                       const struct sender_members *members)
{
    struct dispatch_config config = alert_fixture_read(config_yaml(current_config));
    const struct alert_spec spec = FIRING_SPEC("alertname=New");
    struct dispatch_alert alert = { .spec = &spec,
                                    .update = update_of_spec(&replica.arena, &spec) };
    const struct sender_status lagging_peer = { .name = STR("peer"), .clock = 0 };
    struct buf status = { 0 };
    sender_status_encode(&status, &lagging_peer);

    SEND_EVENT(.kind = kind, .config = &config, .alerts = &alert, .alerts_count = 1,
               .members = members, .settled = false, .result = &(struct notify_result){ 0 },
               .status = buf_view(&status), .hold = true);

    buf_deinit(&status);
    route_tree_release(config.routes);
    notify_receivers_release(config.receivers);
}

/* Each kind of event must have only its own effect. `unloads` means that the dispatcher is
 * rebuilding its groups or has stopped. */
static void event_fields_of_other_kinds_are_ignored(void **state)
{
    (void)state;
    static const struct {
        enum dispatch_event_kind kind;
        bool adds_alert, reports_clock_lag, unloads, blocks_flushes;
    } cases[] = {
        { .kind = DISPATCH_TIMER },
        { .kind = DISPATCH_CONFIG, .unloads = true },
        { .kind = DISPATCH_ALERTS, .adds_alert = true },
        { .kind = DISPATCH_PEER_ALERTS, .adds_alert = true },
        { .kind = DISPATCH_PEERS, .blocks_flushes = true },
        { .kind = DISPATCH_RESULT },
        { .kind = DISPATCH_STATUS, .reports_clock_lag = true },
        { .kind = DISPATCH_HOLD, .blocks_flushes = true },
        { .kind = DISPATCH_PAUSED, .blocks_flushes = true },
        { .kind = DISPATCH_LOW_MEMORY },
        { .kind = DISPATCH_STOP, .unloads = true, .blocks_flushes = true },
    };
    const struct sender_member pair[] = { { .name = STR("local"), .sends_status = true },
                                          { .name = STR("peer"), .sends_status = true } };
    const struct sender_members members = { .v = pair, .n = 2, .self = 0 };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
        alert_fixture_peers(&replica, &members, /*settled=*/true);
        FIRE("alertname=A");

        send_event_with_all_fields(cases[i].kind, &members);

        assert_int_equal(alert_store_count(replica.alerts), cases[i].adds_alert ? 2 : 1);
        assert_int_equal(dispatch_clock_lag_ms(replica.dispatcher) > 0, cases[i].reports_clock_lag);
        assert_int_equal(dispatch_loaded(replica.dispatcher), !cases[i].unloads);
        run_until("10s");
        assert_int_equal(replica.sent_count == 0, cases[i].blocks_flushes);
    }
}

/* ---- Reload ---- */

static void reload_rebuilds_groups_without_duplicates(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    FIRE("alertname=A");
    run_until("15s");

    reload_same_config();
    run_for("2m");

    assert_int_equal(replica.sent_count, 1);
    assert_int_equal(groups_count(), 1);
}

static void reload_notifies_new_receiver_of_old_alert_at_once(void **state)
{
    (void)state;
    CONFIGURE(.receiver = "primary", .group_by = "[alertname]", .group_wait = "10s");
    FIRE("alertname=A");
    run_until("2m");

    CONFIGURE(.receiver = "secondary", .group_wait = "30s");
    run_pending_work();

    assert_int_equal(attempts_to("secondary"), 1);
}

static void reload_with_lower_group_wait_counts_elapsed_time(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "1h");
    FIRE("alertname=A");
    run_until("15s");

    CONFIGURE(.group_wait = "10s");
    run_pending_work();

    assert_int_equal(replica.sent_count, 1);
}

static void reload_uses_earlier_of_old_timer_and_new_group_wait(void **state)
{
    (void)state;
    static const struct {
        const char *reload_at, *new_group_wait, *next_flush;
    } cases[] = {
        /* The old timer expires at 10s. */
        { .reload_at = "4s", .new_group_wait = "10s", .next_flush = "10s" },
        { .reload_at = "4s", .new_group_wait = "60s", .next_flush = "10s" },
        { .reload_at = "4s", .new_group_wait = "5s", .next_flush = "9s" },
        /* The old timer expires at 40s. */
        { .reload_at = "15s", .new_group_wait = "20s", .next_flush = "35s" },
        { .reload_at = "15s", .new_group_wait = "60s", .next_flush = "40s" },
        /* The alert is older than group_wait, so it is flushed at once and 30s later. */
        { .reload_at = "15s", .new_group_wait = "10s", .next_flush = "45s" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
        FIRE("alertname=A");
        run_until(cases[i].reload_at);

        CONFIGURE(.group_by = "[alertname]", .group_wait = cases[i].new_group_wait,
                  .group_interval = "30s");
        run_pending_work();

        EXPECT_NEXT_FLUSH("alertname=A", cases[i].next_flush);
    }
}

/* At the reload, the alert is older than the new group_wait. It is still not flushed at once,
 * because its remaining wait of 5s does not exceed that group_wait. */
static void reload_keeps_remaining_wait_equal_to_new_group_wait(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s");
    FIRE("alertname=A", .starts_at = "-1s");
    run_until("5s");

    CONFIGURE(.group_by = "[alertname]", .group_wait = "5s");
    run_pending_work();

    EXPECT_NEXT_FLUSH("alertname=A", "10s");
}

/* The first reload removes the group that was due at 5m10s. The second creates it again, with a
 * full group_wait. */
static void reload_forgets_timers_of_groups_that_it_removes(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s");
    run_until("5m");
    FIRE("alertname=A");
    run_until("5m4s");

    CONFIGURE(.group_by = "[name]", .group_wait = "1m");
    run_pending_work();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s");
    run_pending_work();

    EXPECT_NEXT_FLUSH("alertname=A", "5m14s");
}

static size_t inhibited_alerts_count(void)
{
    struct dispatch_view *view = view_of_alerts();
    size_t count = 0;
    for (size_t i = 0; i < view->alerts_count; i++)
        count += view->alerts[i].inhibited;
    dispatch_view_release(view);
    return count;
}

/* TocsinSafeMode is an alert that tocsin itself raises. Alertmanager has no such alerts and would
 * notify B, so a general inhibit rule must not mute B. */
static void built_in_alert_does_not_inhibit_by_its_severity(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s",
              .inhibit_rules = CRITICAL_INHIBITS_WARNING);

    FIRE("alertname=TocsinSafeMode,severity=critical");
    FIRE("alertname=B,severity=warning");

    assert_int_equal(inhibited_alerts_count(), 0);
}

static void built_in_alert_inhibits_if_the_rule_names_it(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s",
              .inhibit_rules = "[{source_matchers: [alertname=TocsinSafeMode], target_matchers: "
                               "[severity=warning]}]");

    FIRE("alertname=TocsinSafeMode,severity=critical");
    FIRE("alertname=B,severity=warning");

    assert_int_equal(inhibited_alerts_count(), 1);
}

/* TocsinSafeMode is an alert that tocsin itself raises, and gets a separate group. Neither alert
 * has a namespace. In a common group, B would have to wait for group_interval. */
static void built_in_alert_does_not_delay_a_new_group(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[namespace]", .group_wait = "10s", .group_interval = "5m");
    FIRE("alertname=TocsinSafeMode");
    run_until("20s");

    FIRE("alertname=B");
    run_until("1m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "30s", .firing = "B" });
}

static void new_inhibit_rule_applies_to_old_alerts(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s");
    FIRE("alertname=A,severity=critical");
    FIRE("alertname=B,severity=warning");
    assert_int_equal(inhibited_alerts_count(), 0);

    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s",
              .inhibit_rules = CRITICAL_INHIBITS_WARNING);
    run_until("20s");

    assert_int_equal(inhibited_alerts_count(), 1);
    EXPECT_NEW_NOTIFICATIONS({ .firing = "A" });
}

static void reload_during_a_send_does_not_send_again(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    primary_receiver.response_time = "5s900ms";
    FIRE("alertname=A");
    run_until("12s");

    /* The rebuilt group is flushed at once, but waits up to 4s for the open attempt. */
    reload_same_config();
    run_for("1m");

    assert_int_equal(replica.sent_count, 1);
    assert_int_equal(replica.records, 1); /* One notification log entry. */
}

/* A reload rebuilds groups from the stored alerts. It skips the alert whose resolution was sent at
 * 40s, which leaves two groups. */
static void notified_resolution_creates_no_group_after_reload(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    FIRE("alertname=ResolutionSent", .ends_at = "20s");
    FIRE("alertname=Firing");
    FIRE("alertname=ResolutionPending", .ends_at = "50s");
    run_until("60s");
    assert_int_equal(next_flush_of("alertname=ResolutionSent").ms, MONO_NEVER.ms);

    reload_same_config();
    assert_int_equal(next_flush_of("alertname=Firing").ms, MONO_NEVER.ms); /* Not routed yet. */
    SET_CLUSTER(.settled = false); /* Keep the rebuilt groups from being flushed. */
    run_pending_work();

    assert_int_equal(groups_count(), 2);
}

/* ---- Saved timers ---- */

/* Returns the timer records of a snapshot that is taken now. */
static struct str snapshot_timers(void)
{
    enum { GROUPS_PER_CALL = 7 };
    struct buf records = { 0 };
    size_t cursor = 0;
    while (dispatch_snapshot_timers(replica.dispatcher, replica.now, wall_now(), &cursor,
                                    GROUPS_PER_CALL, &records))
        continue;

    const struct str copy = arena_str(&replica.arena, buf_view(&records));
    buf_deinit(&records);
    return copy;
}

/* The saved timer of a group of the root route. */
struct timer_record {
    const char *due_at;
    bool flushed_before;
    bool group_deleted;
};

static void expect_timers(struct str records, const struct timer_record *expected, size_t count)
{
    struct alert_timer timer = { 0 };
    for (size_t i = 0; i < count; i++) {
        assert_true(next_timer(&records, &timer));
        ASSERT_STR(timer.route_id, "{}");
        assert_int_equal(wire_time_is_zero(timer.due), expected[i].group_deleted);
        if (expected[i].group_deleted)
            continue;
        assert_int_equal(wire_time_to_ms(timer.due), wire_time_to_ms(wall_at(expected[i].due_at)));
        assert_int_equal(timer.flushed, expected[i].flushed_before);
    }
    assert_false(next_timer(&records, &timer));
}
#define EXPECT_TIMERS(records, ...)                                                                \
    expect_timers(records, ARRAY_AND_LENGTH(struct timer_record, __VA_ARGS__))

/* The group's timer is journaled when the group is created, after the page at 10s, and when the
 * resolution at 70s deletes the group. */
static void timers_are_journaled_except_after_failed_flush(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    FIRE("alertname=A", .ends_at = "20s");
    run_until("20s");

    primary_receiver.outcome = SEND_FAIL;
    run_until("60s");
    primary_receiver.outcome = SEND_DONE;
    run_until("80s");

    /* The failed flush at 40s has not journaled its next time, 70s. */
    EXPECT_TIMERS(journaled_timers(), { .due_at = "10s" },
                  { .due_at = "40s", .flushed_before = true }, { .group_deleted = true });
}

/* The first flush lasts from 0s to 2.5s, so the timer for the second expires during it, at 1s.
 * Snapshots and the journal must record that time. */
static void timer_that_expires_during_a_flush_keeps_its_time(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "0s", .group_interval = "1s");
    primary_receiver.response_time = "2s500ms";
    FIRE("alertname=A,name=a");

    /* The flush may still fail, so a snapshot saves the group as due now. */
    run_until("500ms");
    EXPECT_NEXT_FLUSH("alertname=A", "0s");
    EXPECT_TIMERS(snapshot_timers(), { .due_at = "500ms", .flushed_before = true });

    FIRE("alertname=A,name=b", .ends_at = "1s500ms");
    run_until("2s");
    EXPECT_NEXT_FLUSH("alertname=A", "1s");
    EXPECT_TIMERS(snapshot_timers(), { .due_at = "1s", .flushed_before = true });

    /* The overdue flush starts as soon as the first one ends. */
    RESOLVE("alertname=A,name=a", .starts_at = "0s");
    run_until("12s");
    EXPECT_ATTEMPT(1, .at = "2s500ms", .resolved = "a, b", .reason = NOTIFY_REASON_ALL_RESOLVED);
    EXPECT_TIMERS(journaled_timers(), { .due_at = "0s" },
                  { .due_at = "1s", .flushed_before = true }, { .group_deleted = true });
}

static void snapshot_of_timers_is_written_in_slices(void **state)
{
    (void)state;
    struct buf records = { 0 };
    size_t cursor = 0;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    fire_numbered_alerts(3);

    bool has_more = dispatch_snapshot_timers(replica.dispatcher, replica.now, wall_now(), &cursor,
                                             /*groups_max=*/2, &records);
    assert_true(has_more);
    EXPECT_TIMERS(buf_view(&records), { .due_at = "10s" }, { .due_at = "10s" });

    buf_reset(&records);
    has_more = dispatch_snapshot_timers(replica.dispatcher, replica.now, wall_now(), &cursor,
                                        /*groups_max=*/2, &records);
    assert_false(has_more);
    EXPECT_TIMERS(buf_view(&records), { .due_at = "10s" });
    buf_deinit(&records);
}

/* Passes a saved timer to the dispatcher. The default route is the root. */
static void restore_timer(const char *group_labels, struct alert_timer timer)
{
    if (timer.route_id.n == 0)
        timer.route_id = STR("{}");
    timer.labels = fingerprint_of(group_labels);
    dispatch_restore_timer(replica.dispatcher, &timer);
}
#define RESTORE_TIMER(group_labels, ...)                                                           \
    restore_timer(group_labels, (struct alert_timer){ __VA_ARGS__ })

/* The process starts at 0s with a saved group timer that expires at `due`. `flushes` has the
 * expected times of the group's first three flushes. */
static void restored_timer_is_capped_and_keeps_peer_schedule(void **state)
{
    (void)state;
    static const struct {
        const char *due;
        bool flushed_before;
        size_t peers;
        const char *flushes[3];
    } cases[] = {
        /* A first flush waits at most group_wait. */
        { .due = "1ms", .peers = 1, .flushes = { "1ms", "30s1ms", "60s1ms" } },
        { .due = "10s1ms", .peers = 1, .flushes = { "10s", "40s", "70s" } },
        /* A later flush waits at most group_interval. */
        { .due = "25s", .flushed_before = true, .peers = 1, .flushes = { "25s", "55s", "85s" } },
        { .due = "30s1ms", .flushed_before = true, .peers = 1, .flushes = { "30s", "60s", "90s" } },
        /* A missed flush is made at once. The next ones are in step with the peers, if any. */
        { .due = "-1ms",
          .flushed_before = true,
          .peers = 1,
          .flushes = { "0s", "29s999ms", "59s999ms" } },
        { .due = "-47s", .flushed_before = true, .peers = 1, .flushes = { "0s", "13s", "43s" } },
        { .due = "-47s", .flushed_before = true, .peers = 0, .flushes = { "0s", "30s", "60s" } },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        SET_CLUSTER(.peers = cases[i].peers, .settled = true);
        RESTORE_TIMER("alertname=A", .due = wall_at(cases[i].due),
                      .flushed = cases[i].flushed_before);
        FIRE("alertname=A");

        CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
        run_until(cases[i].flushes[0]);
        run_for("10ms"); /* The receiver responds. */

        EXPECT_ATTEMPT(0, .at = cases[i].flushes[0], .firing = "A", .reason = NOTIFY_REASON_FIRST);
        EXPECT_NEXT_FLUSH("alertname=A", cases[i].flushes[1]);
        run_for("30s");
        EXPECT_NEXT_FLUSH("alertname=A", cases[i].flushes[2]);
    }
}

/* The group Moved gets its later record, 3s; the record of another route does not affect it. A
 * record without a time means that the group was deleted, so Deleted starts again with
 * group_wait. */
static void last_timer_record_of_each_group_is_restored(void **state)
{
    (void)state;
    RESTORE_TIMER("alertname=Moved", .due = wall_at("1s"));
    RESTORE_TIMER("alertname=Moved", .due = wall_at("3s"));
    RESTORE_TIMER("alertname=Moved", .route_id = STR("other route"), .due = WIRE_TIME_ZERO);
    RESTORE_TIMER("alertname=Deleted", .due = wall_at("3s"), .flushed = true);
    RESTORE_TIMER("alertname=Deleted", .due = WIRE_TIME_ZERO);
    FIRE("alertname=Moved");
    FIRE("alertname=Deleted");

    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");

    EXPECT_NEXT_FLUSH("alertname=Moved", "3s");
    EXPECT_NEXT_FLUSH("alertname=Deleted", "10s");
    run_until("11s");
    EXPECT_NEXT_FLUSH("alertname=Deleted", "40s");
}

/* A late flush must not shift the saved schedule (30s, 60s), which the peers also follow. */
static void restored_timer_at_full_interval_keeps_schedule(void **state)
{
    (void)state;
    SET_CLUSTER(.peers = 1, .settled = false);
    RESTORE_TIMER("alertname=A", .due = wall_at("30s"), .flushed = true);
    FIRE("alertname=A");
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    run_pending_work();
    EXPECT_TIMERS(journaled_timers(), { .due_at = "30s", .flushed_before = true });

    run_until("35s");
    SET_CLUSTER(.peers = 1, .settled = true); /* The flush starts 5s late. */
    run_until("36s");

    EXPECT_NEXT_FLUSH("alertname=A", "60s");
}

/* The process starts with an alert that is older than group_wait, and a timer for 7s that was saved
 * under another configuration. `flushes` has the expected times of the first two flushes. */
static void restart_with_new_config_flushes_like_reload(void **state)
{
    (void)state;
    enum { HASH_OF_OTHER_CONFIG = 42 };
    static const struct {
        bool flushed_before;
        size_t peers;
        const char *flushes[2];
    } cases[] = {
        /* The old alert is flushed at once. The next flush is in step with the peers, if any. */
        { .flushed_before = true, .peers = 1, .flushes = { "0s", "7s" } },
        { .flushed_before = true, .peers = 0, .flushes = { "0s", "30s" } },
        /* A group that is still in its group_wait keeps its timer. */
        { .flushed_before = false, .peers = 1, .flushes = { "7s", "37s" } },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        SET_CLUSTER(.peers = cases[i].peers, .settled = true);
        RESTORE_TIMER("alertname=A", .due = wall_at("7s"), .flushed = cases[i].flushed_before,
                      .config = HASH_OF_OTHER_CONFIG);
        FIRE("alertname=A", .starts_at = "-1m");

        CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
        run_until(cases[i].flushes[0]);
        run_for("10ms"); /* The receiver responds. */

        EXPECT_ATTEMPT(0, .at = cases[i].flushes[0], .firing = "A", .reason = NOTIFY_REASON_FIRST);
        EXPECT_NEXT_FLUSH("alertname=A", cases[i].flushes[1]);
    }
}

/* ---- Stop and restart ---- */

static void stop_keeps_timers_and_makes_flushing_group_due(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    primary_receiver.response_time = "5s";
    FIRE("alertname=A");
    run_until("9s");
    FIRE("alertname=B");
    run_until("11s"); /* A is being sent, and B is due at 19s. */

    SEND_EVENT(.kind = DISPATCH_STOP);

    EXPECT_TIMERS(snapshot_timers(), { .due_at = "11s", .flushed_before = true },
                  { .due_at = "19s" });
    run_for("1m");
    assert_int_equal(replica.sent_count, 1); /* No new attempt starts. */
    assert_int_equal(replica.records, 1);    /* The attempt in flight is still logged. */
}

static void stopped_dispatcher_stores_alerts_but_does_not_route(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    FIRE("alertname=A");
    SEND_EVENT(.kind = DISPATCH_STOP);

    reload_same_config();
    assert_int_equal(FIRE("alertname=B"), ALERT_NEW);
    run_for("1s");

    assert_int_equal(groups_count(), 1);
    assert_false(dispatch_loaded(replica.dispatcher));
}

static void only_second_stop_cancels_attempts_in_flight(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    primary_receiver.hangs = true;
    FIRE("alertname=A");
    run_until("11s");

    SEND_EVENT(.kind = DISPATCH_STOP);
    run_for("1s");
    assert_false(replica.sent[0].responded);

    SEND_EVENT(.kind = DISPATCH_STOP);
    run_pending_work();
    assert_true(replica.sent[0].responded);
    assert_int_equal(replica.notices[NOTIFY_NOTICE_FLUSH_CANCELLED], 1);
}

static void freeing_null_dispatcher_does_nothing(void **state)
{
    (void)state;
    dispatch_free(NULL);
}

/* Stops the process now and restarts it from a snapshot. The cluster has not settled afterwards. */
static void stop_and_restart_at(const char *time)
{
    const struct str timers = snapshot_timers();
    const struct wire_time stopped_at = wall_now();
    alert_fixture_stop_dispatch(&replica);

    set_clock_without_running(time);
    alert_fixture_init_dispatch(&replica);
    alert_store_restored(replica.alerts, stopped_at, wall_now());
    restore_timers(timers);
    SET_CLUSTER(.settled = false);
    reload_same_config();
}

enum { STEADY_ALERTS = 1000, STEADY_GROUPS = 100 };

/* Posts or renews the alerts that fire throughout the following test, 20 at a time. */
static void post_steady_alerts(const char *ends_at, const char *pause)
{
    for (int i = 0; i < STEADY_ALERTS; i++) {
        FIRE(FORMAT("alertname=%d,name=%d", i % STEADY_GROUPS, i), .starts_at = "0s",
             .ends_at = ends_at);
        if (i % 20 == 0)
            run_for(pause);
    }
}

/* The process is down from 1m to 11m. The steady alerts fire throughout. One other alert was
 * resolved just before the stop, and one is never posted again. Only those two may cause
 * notifications after the restart. */
static void restart_after_downtime_notifies_only_changes(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    post_steady_alerts(/*ends_at=*/"4m", /*pause=*/"0s");
    FIRE("alertname=Other,name=resolved", .ends_at = "4m");
    FIRE("alertname=8,name=vanishes", .ends_at = "4m");
    run_until("1m");
    const size_t pages = STEADY_GROUPS + 1;
    assert_int_equal(replica.sent_count, pages);
    post_steady_alerts(/*ends_at=*/"5m", /*pause=*/"0s");
    RESOLVE("alertname=Other,name=resolved", .starts_at = "0s");
    FIRE("alertname=8,name=vanishes", .starts_at = "0s", .ends_at = "5m");

    /* All firing alerts expire while the process is down, so it may have missed their renewal. */
    stop_and_restart_at("11m");
    assert_int_equal(stale_alerts_count(), STEADY_ALERTS + 1);
    run_until("11m10s");
    assert_int_equal(replica.sent_count, pages);

    /* Only the explicit resolution is notified. */
    SET_CLUSTER(.settled = true);
    run_until("11m30s");
    assert_int_equal(replica.sent_count, pages + 1);
    ASSERT_STR(replica.sent[pages].resolved_names, "resolved");

    /* The senders gradually renew all alerts but one, which notifies nothing. */
    post_steady_alerts(/*ends_at=*/"1h", /*pause=*/"500ms");
    run_until("13m35s");
    assert_int_equal(replica.sent_count, pages + 1);
    assert_int_equal(stale_alerts_count(), 1);

    /* That one is resolved when its lifetime of 4m has passed since the restart. */
    run_until("17m15s");
    assert_int_equal(replica.sent_count, pages + 2);
    ASSERT_STR(replica.sent[pages + 1].resolved_names, "vanishes");
}

static void timer_that_fell_due_while_down_fires_when_settled(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    FIRE("alertname=A");
    run_until("8s");

    stop_and_restart_at("13s");
    run_until("15s");
    assert_int_equal(replica.sent_count, 0);

    SET_CLUSTER(.settled = true);
    run_pending_work();
    EXPECT_ATTEMPT(0, .at = "15s", .firing = "A", .reason = NOTIFY_REASON_FIRST);
}

static void restored_group_flushes_group_wait_after_the_next_report(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    FIRE("alertname=A,name=a");
    run_until("12s");
    stop_and_restart_at("77s");
    SET_CLUSTER(.peers = 1, .settled = true);
    run_until("82s");

    FIRE("alertname=A,name=b");
    run_until("112s");

    /* The old schedule has a flush at 100s, but Alertmanager would create a new group at 82s. */
    EXPECT_ATTEMPT(1, .at = "92s", .firing = "a, b", .reason = NOTIFY_REASON_NEW_ALERTS);
}

static void future_timer_keeps_its_time_after_restart(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    FIRE("alertname=A,name=a");
    run_until("12s");
    FIRE("alertname=A,name=b");

    stop_and_restart_at("17s");
    SET_CLUSTER(.settled = true);
    run_until("47s");

    assert_int_equal(replica.sent_count, 2);
    EXPECT_ATTEMPT(1, .at = "40s", .firing = "a, b", .reason = NOTIFY_REASON_NEW_ALERTS);
}

static void failed_flush_is_retried_at_once_after_restart(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    primary_receiver.outcome = SEND_FAIL;
    FIRE("alertname=A");
    run_until("11s");

    stop_and_restart_at("12s");
    SET_CLUSTER(.settled = true);
    run_until("13s");

    assert_int_equal(replica.sent_count, 2);
}

/* Renewals may have been lost while the process was down, so Prometheus gets time to send another
 * before an expiry counts as a resolution. */
static void alert_expiring_soon_after_downtime_awaits_its_renewal(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    FIRE("alertname=A", .ends_at = "4m");
    run_until("20s");
    FIRE("alertname=B", .ends_at = "4m20s");

    /* B gets its overdue page. Then both expire, but neither is resolved yet. */
    stop_and_restart_at("3m50s");
    SET_CLUSTER(.settled = true);
    run_until("4m45s");
    assert_int_equal(replica.sent_count, 2);
    EXPECT_ATTEMPT(1, .at = "3m50s", .firing = "B", .reason = NOTIFY_REASON_FIRST);

    /* Only A is renewed. */
    FIRE("alertname=A", .starts_at = "0s");
    run_for("5m");
    EXPECT_NEW_NOTIFICATIONS({ .resolved = "B" });
}

/* ---- Suspension and stale alerts (docs/developers/internals/alert-status.md) ---- */

/* Simulates a frozen process, as after SIGSTOP: the clock advances while nothing runs. On resuming,
 * DISPATCH_PAUSED reports since when it was frozen. */
static void suspend_process_until(const char *time)
{
    const wall_ms paused_at = wire_time_to_ms(wall_now());
    set_clock_without_running(time);
    SEND_EVENT(.kind = DISPATCH_PAUSED, .paused_at = paused_at);
}

/* Both alerts reach their endsAt while the process is frozen. Alertmanager resolves them too. */
static void alert_expiring_during_suspension_is_resolved(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    FIRE("alertname=A", .ends_at = "1m");
    FIRE("alertname=B", .ends_at = "1m");
    run_until("40s");
    assert_int_equal(replica.sent_count, 2);

    suspend_process_until("2m10s"); /* No renewal could be received. */
    run_until("2m50s");
    EXPECT_NEW_NOTIFICATIONS({ .resolved = "A" }, { .resolved = "B" });
}

/* The process was running until the alert expired, so it cannot have missed a renewal. */
static void alert_expired_before_suspension_is_not_stale(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    FIRE("alertname=A", .ends_at = "20s");
    run_until("20s");
    run_dispatcher_once(); /* The dispatcher runs at the moment of the expiry. */

    suspend_process_until("110s");

    assert_int_equal(stale_alerts_count(), 0);
}

/* A hold stops all flushes while a replica fetches the silences and notifications that it may have
 * missed. DISPATCH_HOLD sets it, and so can DISPATCH_PAUSED, which reports a frozen process. */
static void hold_delays_a_flush_until_it_is_released(void **state)
{
    (void)state;
    static const enum dispatch_event_kind cases[] = { DISPATCH_HOLD, DISPATCH_PAUSED };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
        SET_CLUSTER(.peers = 1, .settled = true);
        FIRE("alertname=A");
        set_clock_without_running("11s"); /* The flush is overdue. */

        SEND_EVENT(.kind = cases[i], .hold = true);
        run_until("14s");
        assert_int_equal(replica.sent_count, 0);

        SEND_EVENT(.kind = DISPATCH_HOLD, .hold = false);
        EXPECT_ATTEMPT(0, .at = "14s", .firing = "A", .reason = NOTIFY_REASON_FIRST);
    }
}

/* The attempt starts at 10s and fails just after 25s. From 24s to 27s, the replica catches up with
 * its peers after being frozen. It neither retries in that time nor reports the receiver as
 * stalled, because the delay may be its own. */
static void suspension_delays_retry_and_stall_detection(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    SET_CLUSTER(.peers = 1, .settled = true);
    primary_receiver.outcome = SEND_RETRY;
    primary_receiver.response_time = "15s1ms"; /* An attempt counts as stalled after 15s. */
    FIRE("alertname=A");
    run_until("24s");

    SEND_EVENT(.kind = DISPATCH_PAUSED, .hold = true);
    run_until("27s");
    SEND_EVENT(.kind = DISPATCH_HOLD, .hold = false);

    assert_int_equal(replica.notices[NOTIFY_NOTICE_STALLED], 0);
    EXPECT_ATTEMPT(1, .at = "27s", .firing = "A", .reason = NOTIFY_REASON_FIRST);
}

/* A request that is read just after the process was frozen (0s to 5s) may have waited in the socket
 * all that time. It is dated 0s, so that it cannot override a peer's newer update. */
static void request_read_within_2s_of_a_suspension_is_backdated(void **state)
{
    (void)state;
    static const struct {
        const char *read_at, *updated_at;
    } cases[] = {
        { .read_at = "6s999ms", .updated_at = "0s" },
        { .read_at = "7s", .updated_at = "7s" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
        SET_CLUSTER(.peers = 1, .settled = true);
        FIRE("alertname=A", .from = SERVER_1, .ends_at = "1h");
        suspend_process_until("5s");

        run_until(cases[i].read_at);
        FIRE("alertname=A", .from = SERVER_1, .starts_at = "0s", .ends_at = "1h");

        assert_int_equal(wire_time_to_ms(stored_alert("alertname=A")->updated_at),
                         wire_time_to_ms(wall_at(cases[i].updated_at)));
    }
}

/* ---- Bounded work and memory ---- */

static bool has_pending_work(void)
{
    return !mono_before(replica.now, dispatch_deadline(replica.dispatcher));
}

/* A step is one call of the dispatcher. It starts about 200 flushes, so that other events can be
 * handled in between. 5000 groups therefore need more than 20 steps. */
static void many_due_groups_are_flushed_in_slices(void **state)
{
    (void)state;
    enum { GROUPS = 5000, ATTEMPTS_PER_STEP_MAX = 1000 };
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    fire_numbered_alerts(GROUPS);
    assert_int_equal(groups_count(), GROUPS);
    set_clock_without_running("10s");

    const size_t steps_before = replica.steps;
    while (replica.sent_count < GROUPS) {
        const size_t sent_before = replica.sent_count;
        assert_true(has_pending_work());
        run_dispatcher_once();
        assert_in_range(replica.sent_count - sent_before, 0, ATTEMPTS_PER_STEP_MAX);
    }

    assert_true(replica.steps - steps_before > 20);
}

/* Each group and each flush holds one reference to each of its alerts. */
static size_t references_to_alerts(void)
{
    size_t count = 0;
    uint32_t cursor = 0;
    const struct alert_slot *alert;
    while ((alert = alert_store_next(replica.alerts, &cursor)) != NULL)
        count += alert->refs;
    return count;
}

/* A step is one call of the dispatcher. The test measures its progress in references to alerts:
 * each group holds one, and each flush that has started holds another. */
static void step_flushes_or_frees_200_single_alert_groups(void **state)
{
    (void)state;
    enum { GROUPS = 300, GROUPS_PER_STEP = 200 };
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    fire_numbered_alerts(GROUPS);

    set_clock_without_running("10s");
    run_dispatcher_once();
    assert_int_equal(references_to_alerts(), GROUPS + GROUPS_PER_STEP);

    run_until("11s");
    reload_same_config(); /* This runs one step, which begins to free the old groups. */
    assert_int_equal(references_to_alerts(), GROUPS - GROUPS_PER_STEP);
}

/* 401 stored alerts take three steps to route. Nothing is sent until all are in their groups. */
static void loading_routes_200_alerts_per_step_before_flushing(void **state)
{
    (void)state;
    fire_numbered_alerts(401);

    CONFIGURE(.group_by = "[alertname]", .group_wait = "0s"); /* This runs the first step. */
    for (size_t routed = 200; routed <= 400; routed += 200) {
        assert_int_equal(groups_count(), routed);
        assert_false(dispatch_loaded(replica.dispatcher));
        assert_int_equal(replica.sent_count, 0);
        assert_true(has_pending_work());
        run_dispatcher_once();
    }

    assert_true(dispatch_loaded(replica.dispatcher));
    assert_true(replica.sent_count > 0);
    run_for("10ms");
    assert_int_equal(replica.sent_count, 401);
}

/* Each reload runs one bounded step of the dispatcher. Six steps do not free all 1500 old groups,
 * and no new group is built meanwhile. The original timers must survive all six reloads. */
static void state_of_repeated_reloads_is_freed_in_slices(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s",
              .inhibit_rules = CRITICAL_INHIBITS_WARNING);
    fire_numbered_alerts(1500);
    const struct alert_slot *first = stored_alert("alertname=0,severity=critical");
    const struct alert_slot *last = stored_alert("alertname=1499,severity=critical");

    for (int reloads = 0; reloads < 6; reloads++)
        CONFIGURE(.group_by = "[alertname]", .group_wait = "10s");

    /* An old group still holds one of the two alerts. */
    assert_int_equal(groups_count(), 0);
    assert_int_equal(first->refs + last->refs, 1);

    /* In the end, only their new groups hold them. */
    run_pending_work();
    assert_int_equal(groups_count(), 1500);
    assert_int_equal(first->refs + last->refs, 2);
    EXPECT_NEXT_FLUSH("alertname=0", "10s");
}

static void resolved_inhibit_source_is_collected_after_a_reload(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .inhibit_rules = CRITICAL_INHIBITS_WARNING);
    assert_true(gauge_get(&dispatch_inhibit_stats(replica.dispatcher)->rules) == 1);
    FIRE("severity=critical", .ends_at = "1s");
    run_until("20m");
    CONFIGURE(.group_wait = "10s", .inhibit_rules = CRITICAL_INHIBITS_WARNING);
    run_until("21m");

    collect_garbage();

    assert_int_equal(alert_store_count(replica.alerts), 0);
}

/* After two posts of a batch have grown all buffers, a third that only extends endsAt must not
 * allocate memory. */
static void renewals_allocate_nothing(void **state)
{
    (void)state;
    enum { ALERTS = 100 };
    struct alert_spec specs[ALERTS];
    struct dispatch_alert alerts[ALERTS];
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    for (size_t i = 0; i < ALERTS; i++) {
        specs[i] = FIRING_SPEC(FORMAT("alertname=A%zu", i % 10), .ends_at = "1h");
        alerts[i] = (struct dispatch_alert){ .spec = &specs[i] };
    }
    for (int warm_up = 0; warm_up < 2; warm_up++)
        SEND_EVENT(.kind = DISPATCH_ALERTS, .alerts = alerts, .alerts_count = ALERTS);
    const uint64_t allocations_before = alloc_count();

    for (size_t i = 0; i < ALERTS; i++)
        specs[i].ends_at = wall_at("1h1s");
    SEND_EVENT(.kind = DISPATCH_ALERTS, .alerts = alerts, .alerts_count = ALERTS);

    assert_int_equal(alloc_count(), allocations_before);
    assert_int_equal(alerts[0].change, ALERT_RESENT);
    assert_non_null(alerts[0].slot);
}

/* Each round routes one alert and builds a view, the snapshot that the API reads. Both use arenas,
 * which must be no fuller after the second round than after the first. */
static void routing_and_views_do_not_accumulate_memory(void **state)
{
    (void)state;
    size_t routing_bytes[2], view_bytes[2];
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    FIRE("alertname=Silenced");
    silence_for("alertname=Silenced", "1h");

    for (size_t round = 0; round < 2; round++) {
        FIRE(FORMAT("alertname=%zu", round));
        routing_bytes[round] = replica.dispatcher->scratch.used_bytes;
        struct dispatch_view *view = view_of_alerts();
        view_bytes[round] = view->arena.used_bytes;
        dispatch_view_release(view);
    }

    assert_int_equal(routing_bytes[1], routing_bytes[0]);
    assert_int_equal(view_bytes[1], view_bytes[0]);
}

/* ---- Metrics and events ---- */

/* Returns the value of alertmanager_alerts for a state. */
static size_t alerts_gauge(const char *alert_state)
{
    const struct str labels[] = { str_c(alert_state) };
    return (size_t)gauge_get(metric_vec_gauge(collect_metrics()->alerts, labels));
}

/* The same, with the feature group-key-in-metrics. */
static size_t alerts_gauge_of_group(const char *group_key, const char *alert_state)
{
    const struct str labels[] = { str_c(group_key), str_c(alert_state) };
    return (size_t)gauge_get(metric_vec_gauge(collect_metrics()->alerts, labels));
}

static void alert_metrics_reflect_last_flush(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    silence_for("alertname=Silenced", "1h");

    FIRE("alertname=Notified");
    FIRE("alertname=Silenced");
    run_until("12s");
    FIRE("alertname=NotFlushedYet");

    assert_int_equal(alerts_gauge("active"), 1);
    assert_int_equal(alerts_gauge("suppressed"), 1);
    assert_int_equal(alerts_gauge("unprocessed"), 1);
    assert_true(gauge_get(&collect_metrics()->groups) == 3);
}

static void alert_metrics_are_optionally_split_by_group(void **state)
{
    (void)state;
    replica.options.group_keys_in_metrics = true;
    recreate_dispatcher();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    silence_for("name=silenced", "1h");

    FIRE("alertname=A,name=a");
    FIRE("alertname=A,name=b");
    FIRE("alertname=A,name=silenced");
    FIRE("alertname=A,name=expired", .ends_at = "11s");
    run_until("12s");
    FIRE("alertname=B", .ends_at = "13s");

    assert_int_equal(alerts_gauge_of_group("{}:{alertname=\"A\"}", "active"), 2);
    assert_int_equal(alerts_gauge_of_group("{}:{alertname=\"A\"}", "suppressed"), 1);
    assert_int_equal(alerts_gauge_of_group("{}:{alertname=\"A\"}", "unprocessed"), 0);
    assert_int_equal(alerts_gauge_of_group("{}:{alertname=\"B\"}", "unprocessed"), 1);

    /* The series is removed with its group. */
    run_until("24s");
    struct metric_registry *registry = metric_registry_new();
    metric_registry_add(registry, dispatch_metrics_keyed, dispatch_metrics_keyed_count,
                        collect_metrics(), NULL, NULL);
    assert_true(!isnan(metric_seen_in(registry, "alertmanager_alerts", "{}:{alertname=\"A\"}")));
    assert_true(isnan(metric_seen_in(registry, "alertmanager_alerts", "{}:{alertname=\"B\"}")));
    metric_registry_free(registry);
}

/* The store accepts one alert per alertname. The processing metrics count both alerts. */
static void rejected_alert_is_reported_and_counts_as_processed(void **state)
{
    (void)state;
    alert_fixture_stop_dispatch(&replica);
    alert_store_free(replica.alerts);
    replica.alerts = alert_store_new(&(struct alert_store_options){ .per_alertname_limit = 1 });
    recreate_dispatcher();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");

    assert_int_equal(FIRE("alertname=A,name=a"), ALERT_NEW);
    assert_int_equal(FIRE("alertname=A,name=b"), ALERT_REJECTED);

    const struct dispatch_stats *metrics = collect_metrics();
    assert_int_equal(replica.notices[NOTIFY_NOTICE_ALERT_REJECTED], 1);
    assert_int_equal(counter_get(&metrics->writes_dispatcher), 2);
    assert_int_equal(counter_get(&metrics->writes_inhibitor), 2);
    assert_int_equal(metrics->processing.buckets[0], 2);
}

/* The alert Refiring left its group at 40s, and no flush has seen it since it fired again. The
 * alert Resolved expired at 45s, so alertmanager_alerts does not count it as active. */
static void refiring_alert_is_unprocessed_resolved_is_uncounted(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    FIRE("alertname=Refiring", .ends_at = "20s");
    FIRE("alertname=Resolved", .ends_at = "45s");
    run_until("50s");

    FIRE("alertname=Refiring");

    assert_int_equal(alerts_gauge("unprocessed"), 1);
    assert_int_equal(alerts_gauge("active"), 0);
}

static void acknowledged_gauge_counts_only_firing_alerts(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    FIRE("alertname=Unacknowledged");
    FIRE("alertname=Firing");
    FIRE("alertname=Expired", .ends_at = "5s");

    acknowledge_for("alertname=Firing", "1h");
    acknowledge_for("alertname=Expired", "1h");
    run_until("6s");

    assert_true(gauge_get(&collect_metrics()->acknowledged) == 1);
}

/* NaN means that the series does not exist. */
static void unconfigured_dispatcher_has_no_view_and_counts_no_alerts(void **state)
{
    (void)state;
    struct metric_registry *registry = metric_registry_new();
    metric_registry_add(registry, dispatch_metrics, dispatch_metrics_count,
                        dispatch_stats(replica.dispatcher), NULL, NULL);

    FIRE("alertname=A");
    run_until("15m");

    assert_null(view_of_alerts());
    assert_int_equal(counter_get(&collect_metrics()->writes_dispatcher), 0);
    assert_true(isnan(metric_seen_in(registry, "alertmanager_alerts", "unprocessed")));
    metric_registry_free(registry);
}

/* Loading a configuration routes the stored alerts in steps. The first step runs with the load, and
 * leaves one alert for the second. */
static void alert_is_counted_and_has_routes_once_it_is_loaded(void **state)
{
    (void)state;
    enum { LOADED_PER_STEP = 200, LAST_ALERT = LOADED_PER_STEP };
    fire_numbered_alerts(LOADED_PER_STEP + 1);

    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    struct dispatch_view *view = view_of_alerts();
    assert_null(view->alerts[LAST_ALERT].routes);
    assert_int_equal(alerts_gauge("unprocessed"), LOADED_PER_STEP);
    dispatch_view_release(view);

    run_dispatcher_once();
    view = view_of_alerts();
    assert_non_null(view->alerts[LAST_ALERT].routes);
    assert_int_equal(alerts_gauge("unprocessed"), LOADED_PER_STEP + 1);
    dispatch_view_release(view);
}

static void alert_lifecycle_events_are_recorded(void **state)
{
    (void)state;
    struct event_lines events = { .instance = STR("vm") };
    replica.options.events = &events;
    recreate_dispatcher();
    CONFIGURE(.group_wait = "10s", .group_interval = "30s",
              .inhibit_rules = CRITICAL_INHIBITS_WARNING);
    silence_for("name=silenced", "1h");

    FIRE("name=silenced", .ends_at = "20s");
    FIRE("severity=warning", .ends_at = "20s");
    FIRE("severity=critical", .ends_at = "20s");
    FIRE("severity=critical", .ends_at = "20s"); /* A renewal is not an event. */
    run_until("1m");

    static const char *const expected_types[] = {
        /* The three alerts arrive. */
        "alert_created", "alert_grouped", "alert_created", "alert_grouped", "alert_created",
        "alert_grouped",
        /* The flush at 10s. */
        "inhibition_muted_alert", "silence_muted_alert", "notification",
        /* The flush at 40s. */
        "silence_muted_alert", "notification", "alert_resolved", "alert_resolved", "alert_resolved"
    };
    const char *silenced =
        FORMAT("{\"fingerprint\":\"%llu\"}", (unsigned long long)fingerprint_of("name=silenced"));
    struct str unread = buf_view(&events.lines);
    for (size_t i = 0; i < ARRAY_LEN(expected_types); i++) {
        enum event_type type;
        struct str json;
        assert_true(events_next(&unread, &type, &json));
        ASSERT_STR(event_type_name(type), expected_types[i]);
        if (type == EVENT_NOTIFICATION) {
            assert_true(str_contains(json, STR("\"mutedAlerts\"")));
            assert_true(str_contains(json, str_c(silenced)));
        }
    }
    assert_int_equal(unread.n, 0);
    buf_deinit(&events.lines);
}

/* ---- Views, which are the snapshots that the API reads ---- */

/* A view is the snapshot that the API reads. It is reused while only time passes. A silence causes
 * a new view, and leaves the old one unchanged for its readers. */
static void view_is_shared_until_state_changes_and_is_immutable(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    FIRE("alertname=A");
    struct dispatch_view *first = view_of_alerts();

    set_clock_without_running("1s");
    struct dispatch_view *unchanged = view_of_alerts();
    silence_for("alertname=A", "1h");
    struct dispatch_view *silenced = view_of_alerts();

    assert_ptr_equal(unchanged, first);
    assert_int_equal(silenced->alerts[0].silenced_by_count, 1);
    assert_int_equal(first->alerts[0].silenced_by_count, 0);
    dispatch_view_release(first);
    dispatch_view_release(unchanged);
    dispatch_view_release(silenced);
}

enum view_content { ALERTS_ONLY, WITH_GROUPS };

/* Requests a view, and returns how many views have been built so far. */
static uint64_t view_version_at(const char *time, enum view_content content)
{
    struct dispatch_view *view =
        dispatch_view(replica.dispatcher, wall_at(time), content == WITH_GROUPS);
    const uint64_t version = view->version;
    if (content == WITH_GROUPS)
        assert_non_null(view->groups);
    dispatch_view_release(view);
    return version;
}

/* The view is the cached snapshot that the API reads. Each rebuild increases its version. */
static void view_is_rebuilt_when_time_changes_its_content(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    FIRE("alertname=A", .ends_at = "5s");
    FIRE("alertname=B", .ends_at = "7s");
    alert_fixture_silence(&replica, "alertname=A", /*starts_ms=*/6000, /*ends_ms=*/to_ms("1h"));

    assert_int_equal(view_version_at("0s", ALERTS_ONLY), 1);
    assert_int_equal(view_version_at("0s", ALERTS_ONLY), 1);
    assert_int_equal(view_version_at("1ms", WITH_GROUPS), 2); /* The first lacks the groups. */
    assert_int_equal(view_version_at("4s999ms", ALERTS_ONLY), 2);
    assert_int_equal(view_version_at("5s", ALERTS_ONLY), 3); /* A ends. */
    assert_int_equal(view_version_at("5s999ms", ALERTS_ONLY), 3);
    assert_int_equal(view_version_at("6s", ALERTS_ONLY), 4); /* The silence starts. */
    assert_int_equal(view_version_at("7s", ALERTS_ONLY), 5); /* B ends. */
    assert_int_equal(view_version_at("9s", ALERTS_ONLY), 5);
    assert_int_equal(view_version_at("6s999ms", ALERTS_ONLY), 6); /* The clock steps back. */
}

/* The view is the cached snapshot that the API reads. Each rebuild increases its version by one. */
static void view_is_rebuilt_after_group_change_reload_or_silence(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "10s", .group_interval = "30s");
    FIRE("alertname=A", .ends_at = "5s");
    run_until("9s");
    assert_int_equal(view_version_at("9s", WITH_GROUPS), 1);

    run_until("11s"); /* The flush removes the alert from its group. */
    assert_int_equal(view_version_at("11s", WITH_GROUPS), 2);

    reload_same_config();
    assert_int_equal(view_version_at("11s", WITH_GROUPS), 3);

    silence_for("alertname=A", "1h");
    assert_int_equal(view_version_at("11s", WITH_GROUPS), 4);
}

static void view_shows_groups_with_sorted_alerts_and_mute_intervals(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "1s",
              .routes = "[{matchers: [team=db], mute_time_intervals: [always]}]",
              .time_intervals = INTERVAL_NAMED_ALWAYS);
    FIRE("alertname=Notified,instance=2");
    FIRE("alertname=Notified,instance=1");
    FIRE("alertname=Muted,team=db");
    run_until("5s");
    assert_int_equal(replica.sent_count, 1);

    struct dispatch_view *view = view_with_groups();

    assert_int_equal(view->groups_count, 2);
    const struct dispatch_group_row *notified = &view->groups[0];
    const struct alert *first_member = view->alerts[notified->alerts[0]].alert;
    assert_int_equal(notified->route->index, 0);
    assert_int_equal(notified->alerts_count, 2);
    ASSERT_STR(alert_label_value(first_member, STR("instance")), "1");
    assert_int_equal(notified->muted_by_count, 0);

    const struct dispatch_group_row *muted = &view->groups[1];
    assert_int_equal(muted->muted_by_count, 1);
    ASSERT_STR(muted->muted_by[0], "always");
    ASSERT_STR(muted->key, "{}/{team=\"db\"}:{alertname=\"Muted\"}");
    dispatch_view_release(view);
}

/* The test starts at 00:00, and the group is flushed only then. The view that the API reads must
 * still drop each mute interval when it ends. */
static void group_muted_by_changes_without_a_flush(void **state)
{
    (void)state;
    static const struct {
        const char *at;
        size_t count;
        const char *muted_by[2];
    } expected[] = {
        { .at = "0m", .count = 2, .muted_by = { "long", "short" } },
        { .at = "1m", .count = 1, .muted_by = { "long" } },
        { .at = "2m", .count = 0 },
    };
    CONFIGURE(.group_wait = "0s", .group_interval = "1h",
              .routes = "[{mute_time_intervals: [long, short]}]",
              .time_intervals = "[{name: short, time_intervals:"
                                "  [{times: [{start_time: '00:00', end_time: '00:01'}]}]},"
                                " {name: long, time_intervals:"
                                "  [{times: [{start_time: '00:00', end_time: '00:02'}]}]}]");
    FIRE("alertname=A");

    for (size_t i = 0; i < ARRAY_LEN(expected); i++) {
        run_until(expected[i].at);
        struct dispatch_view *view = view_with_groups();
        assert_int_equal(view->groups[0].muted_by_count, expected[i].count);
        for (size_t k = 0; k < expected[i].count; k++)
            ASSERT_STR(view->groups[0].muted_by[k], expected[i].muted_by[k]);
        dispatch_view_release(view);
    }

    /* Time intervals change only at full minutes, so the view is reused within one. */
    const uint64_t version = view_version_at("3m", WITH_GROUPS);
    assert_int_equal(view_version_at("3m59s", WITH_GROUPS), version);
}

/* Compares one alert of a view with the stores. `inhibitor` must inhibit exactly the warnings. */
static void expect_row_matches_stores(const struct dispatch_alert_row *row, fingerprint inhibitor)
{
    const struct alert_slot *stored = alert_store_get(replica.alerts, row->alert->fp);
    assert_ptr_equal(row->alert, stored->value);
    assert_int_equal(wire_time_cmp(row->ends_at, stored->ends_at), 0);
    assert_int_equal(wire_time_cmp(row->updated_at, stored->updated_at), 0);
    assert_int_equal(row->began_at, stored->began_at);
    assert_int_equal(row->stale, alert_slot_state(stored, wall_now()) == ALERT_STALE);
    assert_int_equal(row->routes->n, 1);

    const bool is_warning = str_eq(alert_label_value(row->alert, STR("severity")), STR("warning"));
    assert_int_equal(row->inhibited, is_warning);
    assert_int_equal(row->inhibited_by, is_warning ? inhibitor : 0);

    struct str ids[4];
    const struct labels labels = alert_labels(stored->value, &replica.arena);
    const size_t silences =
        silence_store_match(replica.silences, wall_now(), labels, ids, ARRAY_LEN(ids));
    assert_int_equal(row->silenced_by_count, silences);
    for (size_t i = 0; i < silences; i++)
        assert_true(str_eq(row->silenced_by[i], ids[i]));
    if (silences == 0)
        assert_null(row->silenced_by);
}

/* Checks that the view has every stored alert, each in the group of its alertname. */
static void expect_view_matches_stores(const struct dispatch_view *view, fingerprint inhibitor)
{
    assert_int_equal(wire_time_cmp(view->now, wall_now()), 0);
    assert_int_equal(view->alerts_count, alert_store_count(replica.alerts));
    for (size_t i = 0; i < view->alerts_count; i++)
        expect_row_matches_stores(&view->alerts[i], inhibitor);

    size_t grouped_alerts = 0;
    for (size_t i = 0; i < view->groups_count; i++) {
        const struct dispatch_group_row *group = &view->groups[i];
        const struct str alertname = labels_get(group->labels, STR("alertname"));
        for (size_t k = 0; k < group->alerts_count; k++) {
            const struct alert *member = view->alerts[group->alerts[k]].alert;
            assert_true(str_eq(alert_label_value(member, STR("alertname")), alertname));
        }
        grouped_alerts += group->alerts_count;
    }
    assert_int_equal(grouped_alerts, view->alerts_count);
}

/* Posts a random choice of 300 alerts in 7 groups. They expire after one or two seconds. */
static void post_random_short_alerts(int count)
{
    for (int i = 0; i < count; i++) {
        const unsigned number = (unsigned)rng_below(&replica.rng, 300);
        const char *severity = number % 2 ? "warning" : "info";
        const char *labels =
            FORMAT("alertname=%u,name=%u,severity=%s", number % 7, number, severity);
        alert_fixture_post(&replica, labels, /*ends_ms=*/i % 2 ? 2000 : 1000);
    }
}

static void view_matches_stores_as_the_alerts_change(void **state)
{
    (void)state;
    static const int alerts_per_round[] = { 0, 50, 100, 150, 0, 50, 100, 150, 0, 50, 100, 150 };
    enum { ROUND_WITH_SUSPENSION = 10 }; /* Alerts expire while the process is frozen. */
    struct dispatch_view *held_view = NULL;
    CONFIGURE(.group_by = "[alertname]", .group_wait = "1h",
              .inhibit_rules = CRITICAL_INHIBITS_WARNING);
    FIRE("alertname=Source,severity=critical");
    silence_for("alertname=1", "1h");
    silence_for("severity=info", "1h");

    for (size_t round = 0; round < ARRAY_LEN(alerts_per_round); round++) {
        const struct wire_time round_start = wall_now();
        post_random_short_alerts(alerts_per_round[round]);
        run_for("1s");
        if (round == ROUND_WITH_SUSPENSION)
            alert_store_resumed(replica.alerts, round_start, wall_now());
        collect_garbage();

        struct dispatch_view *view = view_with_groups();
        expect_view_matches_stores(view, fingerprint_of("alertname=Source,severity=critical"));

        /* Hold every third view while the next one is built. */
        dispatch_view_release(held_view);
        held_view = NULL;
        if (round % 3 == 2)
            held_view = view;
        else
            dispatch_view_release(view);
    }
    dispatch_view_release(held_view);
}

static void view_outlives_the_dispatcher(void **state)
{
    (void)state;
    CONFIGURE(.receiver = "primary", .group_by = "[alertname]");
    FIRE("alertname=A");
    struct dispatch_view *view = view_with_groups();

    reset_fixture(); /* Frees the dispatcher, its configuration and the stores. */

    ASSERT_STR(view->groups[0].key, "{}:{alertname=\"A\"}");
    ASSERT_STR(view->groups[0].route->receiver, "primary");
    ASSERT_STR(view->receivers->v[0].name, "primary");
    assert_int_equal(view->alerts[0].routes->v[0], 0); /* The root route. */
    dispatch_view_release(view);
}

static void outdated_view_is_released_without_another_read(void **state)
{
    (void)state;
    CONFIGURE(.group_by = "[alertname]");
    FIRE("alertname=A");
    struct dispatch_view *view = view_with_groups();
    assert_true(refcount_is_shared(&view->refs));

    FIRE("alertname=A");

    assert_false(refcount_is_shared(&view->refs));
    dispatch_view_release(view);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(group_flushes_after_group_wait_then_each_interval),
        TEST(alert_older_than_group_wait_is_flushed_at_once),
        TEST(alert_exactly_as_old_as_group_wait_still_waits),
        TEST(unknown_group_or_route_has_no_next_flush),
        TEST(resolution_is_sent_at_next_flush_and_ends_group),
        TEST(unknown_resolved_alert_sends_nothing),
        TEST(expired_alert_is_resolved),
        TEST(failed_flush_keeps_resolved_alerts_for_the_next),
        TEST(alert_refiring_during_flush_stays_in_group),
        TEST(slow_flush_does_not_move_the_next),
        TEST(repeat_is_sent_at_first_flush_after_repeat_interval),
        TEST(repeat_uses_scheduled_time_not_flush_time),
        TEST(flush_timeout_is_group_interval_but_at_least_10s),
        TEST(alert_goes_to_every_route_that_it_matches),
        TEST(alert_leaves_each_group_after_notified_resolution),
        TEST(alert_with_fingerprint_collision_leaves_its_group),
        TEST(renewal_from_peer_creates_group_only_if_known_and_newer),
        TEST(group_id_is_fnv_of_route_and_labels),
        TEST(nothing_is_flushed_before_the_cluster_has_settled),
        TEST(start_delay_postpones_first_flush),
        TEST(overdue_groups_are_flushed_once_when_cluster_settles),
        TEST(replica_announces_ready_only_while_it_can_send),
        TEST(next_dedup_time_is_end_of_peer_wait),
        TEST(new_silence_wakes_dispatcher_immediately),
        TEST(event_fields_of_other_kinds_are_ignored),
        TEST(reload_rebuilds_groups_without_duplicates),
        TEST(reload_notifies_new_receiver_of_old_alert_at_once),
        TEST(reload_with_lower_group_wait_counts_elapsed_time),
        TEST(reload_uses_earlier_of_old_timer_and_new_group_wait),
        TEST(reload_keeps_remaining_wait_equal_to_new_group_wait),
        TEST(reload_forgets_timers_of_groups_that_it_removes),
        TEST(built_in_alert_does_not_inhibit_by_its_severity),
        TEST(built_in_alert_inhibits_if_the_rule_names_it),
        TEST(built_in_alert_does_not_delay_a_new_group),
        TEST(new_inhibit_rule_applies_to_old_alerts),
        TEST(reload_during_a_send_does_not_send_again),
        TEST(notified_resolution_creates_no_group_after_reload),
        TEST(timers_are_journaled_except_after_failed_flush),
        TEST(timer_that_expires_during_a_flush_keeps_its_time),
        TEST(snapshot_of_timers_is_written_in_slices),
        TEST(restored_timer_is_capped_and_keeps_peer_schedule),
        TEST(last_timer_record_of_each_group_is_restored),
        TEST(restored_timer_at_full_interval_keeps_schedule),
        TEST(restart_with_new_config_flushes_like_reload),
        TEST(stop_keeps_timers_and_makes_flushing_group_due),
        TEST(stopped_dispatcher_stores_alerts_but_does_not_route),
        TEST(only_second_stop_cancels_attempts_in_flight),
        TEST(freeing_null_dispatcher_does_nothing),
        TEST(restart_after_downtime_notifies_only_changes),
        TEST(timer_that_fell_due_while_down_fires_when_settled),
        TEST(restored_group_flushes_group_wait_after_the_next_report),
        TEST(future_timer_keeps_its_time_after_restart),
        TEST(failed_flush_is_retried_at_once_after_restart),
        TEST(alert_expiring_soon_after_downtime_awaits_its_renewal),
        TEST(alert_expiring_during_suspension_is_resolved),
        TEST(alert_expired_before_suspension_is_not_stale),
        TEST(hold_delays_a_flush_until_it_is_released),
        TEST(suspension_delays_retry_and_stall_detection),
        TEST(request_read_within_2s_of_a_suspension_is_backdated),
        TEST(many_due_groups_are_flushed_in_slices),
        TEST(step_flushes_or_frees_200_single_alert_groups),
        TEST(loading_routes_200_alerts_per_step_before_flushing),
        TEST(state_of_repeated_reloads_is_freed_in_slices),
        TEST(resolved_inhibit_source_is_collected_after_a_reload),
        TEST(renewals_allocate_nothing),
        TEST(routing_and_views_do_not_accumulate_memory),
        TEST(alert_metrics_reflect_last_flush),
        TEST(alert_metrics_are_optionally_split_by_group),
        TEST(rejected_alert_is_reported_and_counts_as_processed),
        TEST(refiring_alert_is_unprocessed_resolved_is_uncounted),
        TEST(acknowledged_gauge_counts_only_firing_alerts),
        TEST(unconfigured_dispatcher_has_no_view_and_counts_no_alerts),
        TEST(alert_is_counted_and_has_routes_once_it_is_loaded),
        TEST(alert_lifecycle_events_are_recorded),
        TEST(view_is_shared_until_state_changes_and_is_immutable),
        TEST(view_is_rebuilt_when_time_changes_its_content),
        TEST(view_is_rebuilt_after_group_change_reload_or_silence),
        TEST(view_shows_groups_with_sorted_alerts_and_mute_intervals),
        TEST(group_muted_by_changes_without_a_flush),
        TEST(view_matches_stores_as_the_alerts_change),
        TEST(view_outlives_the_dispatcher),
        TEST(outdated_view_is_released_without_another_read),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
