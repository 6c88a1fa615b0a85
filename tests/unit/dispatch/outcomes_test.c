/* Tests the record of outcomes with a real dispatcher. An incident is one firing of an alert, and
 * its outcome is what the receiver got, by the definitions in internals/outcomes.md. */
#include "dispatch/outcomes.h"

#include "unit/dispatch/timeline_fixture.h"

#define GROUP_OF_A "{}:{alertname=\"A\"}"

/* Returns the number of outcomes of a kind in the history. */
static size_t count_outcomes(const char *kind)
{
    struct history_view *view = history_view(history);
    struct history_event event;
    struct outcome outcome;
    size_t count = 0;
    while (history_view_next(view, &replica.arena, &event))
        if (outcome_from_event(&event, &outcome))
            count += str_eq(outcome_kind_name(outcome_kind_of(outcome.reason)), str_c(kind));
    history_view_free(view);
    return count;
}

struct outcome_counts {
    size_t notified, muted, ended_early, failed, unknown;
};

static void expect_outcomes(struct outcome_counts expected)
{
    assert_int_equal(count_outcomes("notified"), expected.notified);
    assert_int_equal(count_outcomes("muted"), expected.muted);
    assert_int_equal(count_outcomes("ended_early"), expected.ended_early);
    assert_int_equal(count_outcomes("failed"), expected.failed);
    assert_int_equal(count_outcomes("unknown"), expected.unknown);
}
#define EXPECT_OUTCOMES(...) expect_outcomes((struct outcome_counts){ __VA_ARGS__ })
#define EXPECT_NO_OUTCOMES() EXPECT_OUTCOMES(0)

/* Returns the newest outcome in the history, with copies of its strings. */
static struct outcome latest_outcome(void)
{
    struct history_view *view = history_view(history);
    struct history_event event;
    struct outcome outcome;
    do {
        assert_true(history_view_next(view, &replica.arena, &event));
    } while (!outcome_from_event(&event, &outcome));

    outcome.integration = arena_str(&replica.arena, outcome.integration);
    outcome.derivation = arena_str(&replica.arena, outcome.derivation);
    outcome.error = arena_str(&replica.arena, outcome.error);
    history_view_free(view);
    return outcome;
}

static wall_ms unix_ms_at(const char *time)
{
    return wire_time_to_ms(wall_at(time));
}

/* ---- One replica ---- */

static void each_notified_incident_counts_once_despite_repeats(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m",
              .repeat_interval = "4h");

    FIRE("alertname=A", .ends_at = "9h");
    run_until("10h");
    EXPECT_OUTCOMES(.notified = 1);

    FIRE("alertname=A");
    run_until("11h");
    EXPECT_OUTCOMES(.notified = 2);
}

static void notified_outcome_has_its_times_in_history_and_metrics(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    primary_receiver.response_time = "1s";

    FIRE("alertname=A", .starts_at = "-10s");
    run_until("1m");

    const struct outcome outcome = latest_outcome();
    assert_int_equal(outcome.fp, fingerprint_of("alertname=A"));
    assert_int_equal(outcome.began_at, unix_ms_at("-10s"));
    assert_int_equal(outcome.notified_at, unix_ms_at("31s"));
    assert_int_equal(outcome.delay_ms, to_ms("31s")); /* It counts from the arrival of the alert. */
    ASSERT_STR(outcome.integration, "primary/webhook[0]");

    enum { BUCKET_15S_TO_35S = 3 };
    const struct outcome_stats *metrics = dispatch_outcome_stats(replica.dispatcher);
    const struct str labels[] = { STR("primary"), STR("webhook"), STR("notified") };
    assert_int_equal(counter_get(metric_vec_counter(metrics->incidents, labels)), 1);
    assert_int_equal(metric_vec_histogram(metrics->delay, labels)->buckets[BUCKET_15S_TO_35S], 1);
}

/* The brief alert fires and ends between the flushes at 30s and 5m30s, so it is never paged. It has
 * no notification delay (-1), and the receiver is not at fault. */
static void incident_between_two_flushes_ends_early(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    FIRE("alertname=A");
    run_until("1m");

    FIRE("alertname=A,name=brief", .ends_at = "2m");
    run_until("7m");

    EXPECT_OUTCOMES(.notified = 1, .ended_early = 1);
    assert_int_equal(latest_outcome().reason, REASON_NO_FLUSH);
    assert_int_equal(latest_outcome().delay_ms, -1);
    const bool warns_about_receiver = dispatch_take_failing_receivers(
        replica.dispatcher, &(struct builtin_failing_receivers){ 0 });
    assert_false(warns_about_receiver);
}

/* The second firing is flushed at 10m30s, and the receiver accepts it 10s later. */
static void incident_that_begins_while_a_resolution_is_sent_counts(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    primary_receiver.response_time = "10s";
    FIRE("alertname=A", .ends_at = "1m");
    run_until("5m35s"); /* The resolution is in flight. */

    FIRE("alertname=A");
    run_until("11m");

    EXPECT_OUTCOMES(.notified = 2);
    assert_int_equal(latest_outcome().delay_ms, to_ms("10m40s") - to_ms("5m35s"));
}

/* The first firing of the flapping alert ends within group_wait ("ended early"). Its second firing
 * and the steady alert are notified. */
static void unsent_incident_that_refires_during_its_flush_counts_twice(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    primary_receiver.response_time = "10s";
    FIRE("alertname=A,name=steady");
    FIRE("alertname=A,name=flapping", .ends_at = "10s");
    run_until("35s");

    FIRE("alertname=A,name=flapping");
    run_until("6m");

    EXPECT_OUTCOMES(.notified = 2, .ended_early = 1);
}

static void muted_incident_is_recorded_at_its_end_with_the_cause(void **state)
{
    (void)state;
    static const struct {
        const char *labels;
        enum outcome_reason reason;
    } cases[] = {
        { "name=silenced", REASON_SILENCED },
        { "severity=warning", REASON_INHIBITED },
        { "team=db", REASON_TIME_INTERVAL },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        enable_history();
        CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m",
                  .routes = "[{matchers: [team=db], mute_time_intervals: [always]},"
                            " {matchers: [severity=critical], receiver: blackhole}]",
                  .time_intervals = INTERVAL_NAMED_ALWAYS,
                  .inhibit_rules = CRITICAL_INHIBITS_WARNING);
        /* The silence and the inhibition end before the flush that finds the resolution. */
        silence_for("name=silenced", "20m");
        FIRE("severity=critical", .ends_at = "20m");

        FIRE(cases[i].labels, .ends_at = "20m");
        run_until("20m");
        EXPECT_NO_OUTCOMES();

        run_until("25m");
        EXPECT_OUTCOMES(.muted = 1);
        assert_int_equal(latest_outcome().reason, cases[i].reason);
    }
}

/* Each firing of an alert has one outcome. Those that max_alerts cuts off count as muted. */
static void large_notification_covers_all_but_truncated_alerts(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m",
              .primary.webhook_option = "max_alerts: 2990");

    for (int i = 0; i < 3000; i++)
        FIRE(FORMAT("alertname=A,name=%d", i), .ends_at = "1m");
    run_until("10m");

    EXPECT_OUTCOMES(.notified = 2990, .muted = 10);
}

static void resolved_alerts_count_towards_max_alerts(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m",
              .primary.webhook_option = "max_alerts: 2");

    RESOLVE("alertname=A,name=a");
    FIRE("alertname=A,name=b", .ends_at = "1m");
    FIRE("alertname=A,name=c", .ends_at = "1m");
    run_until("10m");

    assert_int_equal(count_outcomes("notified"), 1); /* Only a and b were sent. */
}

/* The primary and the secondary each have an outcome. The alert ends before the second step. */
static void escalation_step_has_an_outcome_only_if_it_was_reached(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m",
              .escalation = "[{after: 1m, receiver: secondary}, {after: 1h, receiver: tertiary}]");

    FIRE("alertname=A", .ends_at = "10m");
    run_until("2h");

    EXPECT_OUTCOMES(.notified = 2);
    ASSERT_STR(latest_outcome().derivation, "/escalation{to=\"secondary\"}");
}

/* The second alert fires and ends while the page for the first is being retried. It is never
 * attempted, but counts as failed because it waited behind that failure. */
static void incidents_during_an_outage_fail_with_the_last_error(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    primary_receiver.outcome = SEND_RETRY;

    FIRE("alertname=A,name=attempted", .ends_at = "1m");
    run_until("1m");
    FIRE("alertname=A,name=waits_for_that_flush", .ends_at = "2m");
    run_until("6m");
    primary_receiver.outcome = SEND_DONE;
    run_until("12m");

    EXPECT_OUTCOMES(.failed = 2);
    assert_int_equal(latest_outcome().reason, REASON_BEHIND_FAILURE);
    ASSERT_STR(latest_outcome().error, "unexpected status code 500");
}

/* ---- Warnings about failing receivers ---- */

/* The dispatcher reports the warnings only when they change. */
static struct builtin_failing_receivers last_report;

/* Returns the receivers for which the built-in alert TocsinNotificationsFailing, the "warning",
 * would fire now. Its missed_count counts the alerts that ended without being delivered. */
static struct builtin_failing_receivers failing_receivers(void)
{
    (void)dispatch_take_failing_receivers(replica.dispatcher, &last_report);
    struct builtin_failing_receivers current = { 0 };
    for (size_t i = 0; i < last_report.n; i++)
        if (mono_before(replica.now, last_report.v[i].until))
            current.v[current.n++] = last_report.v[i];
    return current;
}

static void start_outage(enum send_outcome outcome)
{
    last_report.n = 0;
    primary_receiver.outcome = outcome;
}

static void failed_incident_warns_for_five_minutes(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    start_outage(SEND_RETRY);
    FIRE("alertname=A,name=a", .ends_at = "1m");
    FIRE("alertname=A,name=b", .ends_at = "1m");
    run_until("2m");
    assert_int_equal(failing_receivers().n, 0);

    run_until("5m30s"); /* This flush finds that both alerts have ended. */
    assert_int_equal(failing_receivers().n, 1);
    ASSERT_STR(failing_receivers().v[0].name, "primary");
    assert_int_equal(failing_receivers().v[0].missed_count, 2);
    const bool changed_again = dispatch_take_failing_receivers(replica.dispatcher, &last_report);
    assert_false(changed_again);

    run_until("10m29s999ms");
    assert_int_equal(failing_receivers().n, 1);
    run_until("10m30s");
    assert_int_equal(failing_receivers().n, 0);
}

/* The warning about the failing receiver that First causes has expired by 20m. In the next one,
 * only Second can count as missed, and only if it has ended undelivered. */
static void new_warning_counts_missed_incidents_from_zero(void **state)
{
    (void)state;
    static const struct {
        const char *second_ends_at;
        uint64_t missed;
    } cases[] = {
        { .second_ends_at = "21m", .missed = 1 },
        { .second_ends_at = "1h", .missed = 0 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        enable_history();
        CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
        start_outage(SEND_FAIL);
        FIRE("alertname=First", .ends_at = "1m");
        run_until("20m");

        FIRE("alertname=Second", .ends_at = cases[i].second_ends_at);
        run_until("26m");

        assert_int_equal(failing_receivers().n, 1);
        assert_int_equal(failing_receivers().v[0].missed_count, cases[i].missed);
    }
}

static void five_minutes_of_failures_warn(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    start_outage(SEND_FAIL);
    FIRE("alertname=A");

    run_until("5m");
    assert_int_equal(failing_receivers().n, 0);
    run_until("6m");
    assert_int_equal(failing_receivers().n, 1);

    primary_receiver.outcome = SEND_DONE;
    run_until("16m");
    assert_int_equal(failing_receivers().n, 0);
    EXPECT_OUTCOMES(.notified = 1);
}

/* The failed page for B at 9m30s keeps the warning about the receiver for another five minutes. */
static void any_failure_extends_a_warning(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    start_outage(SEND_FAIL);
    FIRE("alertname=A", .ends_at = "1m"); /* This warns from 5m30s to 10m30s. */
    run_until("9m");

    FIRE("alertname=B");
    run_until("14m");

    assert_int_equal(failing_receivers().n, 1);
}

static void success_between_two_failures_prevents_the_warning(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    start_outage(SEND_FAIL);
    FIRE("alertname=A"); /* It fails at 30s and 5m30s. */
    run_until("1m");

    primary_receiver.outcome = SEND_DONE;
    FIRE("alertname=B");
    run_until("2m");
    primary_receiver.outcome = SEND_FAIL;
    run_until("6m");

    assert_int_equal(failing_receivers().n, 0);
}

/* The failures are over five minutes apart, but the receiver was not failing all that time. */
static void brief_failures_of_two_groups_raise_no_warning(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    start_outage(SEND_RETRY);
    FIRE("alertname=A");
    run_until("35s");
    silence_for("alertname=A", "1h"); /* This ends its retries. */
    run_until("5m35s");

    FIRE("alertname=B");
    run_until("6m10s");

    assert_int_equal(failing_receivers().n, 0);
}

/* Otherwise the warning, which is an alert itself, would keep itself firing. */
static void builtin_alerts_raise_no_warning(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    start_outage(SEND_RETRY);

    FIRE("alertname=TocsinNotificationsFailing", .ends_at = "20m");
    run_until("21m");

    EXPECT_OUTCOMES(.failed = 1);
    assert_int_equal(failing_receivers().n, 0);
}

/* ---- Peers ---- */

/* Both alerts end within this replica's group_wait. A peer pages a, so only b has the outcome
 * "ended early", which means that it ended before anybody was notified. */
static void late_delivery_by_a_peer_counts(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    SET_CLUSTER(.peers = 1, .settled = true);
    FIRE("alertname=A,name=a", .ends_at = "10s");
    FIRE("alertname=A,name=b", .ends_at = "20s");
    run_until("1m20s");
    EXPECT_NO_OUTCOMES(); /* The peer may still be sending them. */

    PEER_NOTIFIES(.group_key = GROUP_OF_A, .firing = { "alertname=A,name=a" });
    run_until("6m20s");

    EXPECT_OUTCOMES(.notified = 1, .ended_early = 1);
}

/* The flush at 5m30s finds the alert resolved. It fires again during the peer wait, and the peer
 * repeats the page. The receiver has thus seen one incident. */
static void flush_that_a_peer_overtakes_ends_no_incident(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    SET_CLUSTER(.peers = 1, .position = 1, .settled = true);
    FIRE("alertname=A", .ends_at = "5m");
    run_until("5m35s");
    FIRE("alertname=A", .ends_at = "7m");
    run_until("5m40s");

    PEER_NOTIFIES(.group_key = GROUP_OF_A, .firing = { "alertname=A" });
    run_until("30m");

    EXPECT_OUTCOMES(.notified = 1);
}

/* A peer may retry for group_interval after its peer wait of 15s, and its log entry gets 5s to
 * arrive. */
static void unsent_incident_is_settled_when_no_peer_can_still_send_it(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    SET_CLUSTER(.peers = 1, .settled = true);
    FIRE("alertname=A", .ends_at = "10s");
    run_until("1m");
    reload_same_config(); /* This does not affect the wait. */

    run_until("5m29s");
    EXPECT_NO_OUTCOMES();

    run_until("5m31s");
    EXPECT_OUTCOMES(.ended_early = 1);
}

static void notification_before_the_incident_does_not_count(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    PEER_NOTIFIES(.group_key = GROUP_OF_A, .firing = { "alertname=A" });
    run_until("1m");

    /* The old log entry suppresses the page. */
    FIRE("alertname=A", .ends_at = "21m");
    run_until("26m");

    EXPECT_OUTCOMES(.ended_early = 1);
    assert_int_equal(latest_outcome().reason, REASON_LISTED_EARLIER);
}

/* A peer pages the alert after its start, but before this replica receives it. */
static void log_entry_that_arrives_before_its_alert_counts(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    PEER_NOTIFIES(.group_key = GROUP_OF_A, .firing = { "alertname=A" });
    run_until("5s");

    FIRE("alertname=A", .starts_at = "-10s");
    run_until("1m");

    EXPECT_OUTCOMES(.notified = 1);
    assert_int_equal(latest_outcome().notified_at, unix_ms_at("0s"));
    assert_int_equal(latest_outcome().delay_ms, -1); /* Unknown. */
}

/* The alert fires twice. The peer's page is dated 5s, so it belongs to the first firing. */
static void delayed_log_entry_counts_for_the_incident_of_its_time(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    SET_CLUSTER(.peers = 1, .settled = true);
    FIRE("alertname=A", .ends_at = "10s");
    run_until("1m");
    FIRE("alertname=A");

    PEER_NOTIFIES(.group_key = GROUP_OF_A, .at = "5s", .firing = { "alertname=A" });

    EXPECT_OUTCOMES(.notified = 1);
    assert_int_equal(latest_outcome().began_at, unix_ms_at("0s"));
}

/* The peer's page at 50s precedes the start that this replica knew (1m), but not that of server
 * 2. */
static void earlier_start_from_a_peer_lets_its_notification_count(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    SET_CLUSTER(.peers = 1, .settled = true);
    run_until("1m");
    FIRE("alertname=A", .from = SERVER_1);

    FIRE("alertname=A", .from = SERVER_2, .via_peer = true, .starts_at = "20s");
    PEER_NOTIFIES(.group_key = GROUP_OF_A, .at = "50s", .firing = { "alertname=A" });

    EXPECT_OUTCOMES(.notified = 1);
    assert_int_equal(latest_outcome().began_at, unix_ms_at("20s"));
    assert_int_equal(latest_outcome().notified_at, unix_ms_at("50s"));
}

/* The peer's log entry lists four alerts, of which it sent two. Alert a was sent (notified), and c
 * was cut off (muted). Whether the resolved alert took the place of b is unknown. */
static void max_alerts_applies_to_the_notification_of_a_peer(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m",
              .primary.webhook_option = "max_alerts: 2");
    FIRE("alertname=A,name=a", .ends_at = "10s");
    FIRE("alertname=A,name=b", .ends_at = "10s");
    FIRE("alertname=A,name=c", .ends_at = "10s");
    run_until("5s");

    PEER_NOTIFIES(.group_key = GROUP_OF_A,
                  .firing = { "alertname=A,name=a", "alertname=A,name=b", "alertname=A,name=c" },
                  .resolved = { "alertname=A,name=other" });
    run_until("1m");

    EXPECT_OUTCOMES(.notified = 1, .unknown = 1, .muted = 1);
}

/* The alert is paged again after the peer's resolution. It never stopped firing here, so both pages
 * count as one outcome. */
static void false_resolution_by_a_peer_does_not_begin_a_new_incident(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    FIRE("alertname=A");
    run_until("1m");

    PEER_NOTIFIES(.group_key = GROUP_OF_A, .resolved = { "alertname=A" });
    run_until("6m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "5m30s", .firing = "A" });
    EXPECT_OUTCOMES(.notified = 1);
}

static void flap_that_only_a_peer_has_notified_begins_a_new_incident(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    FIRE("alertname=A", .ends_at = "1m");
    run_until("2m");

    PEER_NOTIFIES(.group_key = GROUP_OF_A, .resolved = { "alertname=A" });
    run_until("3m");
    FIRE("alertname=A");
    run_until("6m");

    EXPECT_OUTCOMES(.notified = 2);
    assert_int_equal(latest_outcome().began_at, unix_ms_at("3m"));
}

/* This replica never pages the short alert, but its peer may. After each fault, the peer's
 * notification log entry could be lost, so it is unknown whether anybody was notified. */
static void outcome_is_unknown_if_a_peer_entry_may_have_been_missed(void **state)
{
    (void)state;
    enum { PEER_LEAVES, PROCESS_IS_SUSPENDED, PROCESS_STOPS };
    for (int fault = PEER_LEAVES; fault <= PROCESS_STOPS; fault++) {
        reset_fixture();
        enable_history();
        CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
        SET_CLUSTER(.peers = 1, .settled = true);
        FIRE("alertname=A", .ends_at = "10s");
        run_until("1m");

        if (fault == PEER_LEAVES)
            SET_CLUSTER(.peers = 0, .settled = true);
        else if (fault == PROCESS_IS_SUSPENDED)
            SEND_EVENT(.kind = DISPATCH_PAUSED, .paused_at = unix_ms_at("55s"));
        else
            SEND_EVENT(.kind = DISPATCH_STOP);
        run_until("10m");

        EXPECT_OUTCOMES(.unknown = 1);
        assert_int_equal(latest_outcome().reason, REASON_UNOBSERVED);
    }
}

/* DISPATCH_PAUSED reports that the process was frozen. No peer can have paged in that time, so the
 * alert has certainly ended before its first notification. */
static void suspension_without_peers_leaves_the_outcome_known(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    FIRE("alertname=A", .ends_at = "10s");
    run_until("20s");

    SEND_EVENT(.kind = DISPATCH_PAUSED, .paused_at = unix_ms_at("15s"));
    run_until("1m");

    EXPECT_OUTCOMES(.ended_early = 1);
}

/* ---- Reloads and restarts ---- */

static void restart_with_history(void)
{
    recreate_dispatcher();
    enable_history();
    reload_same_config();
}

static void restart_and_reload_count_nothing_twice(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    FIRE("alertname=A", .ends_at = "1h");
    run_until("1m");

    restart_with_history();
    run_until("11m");
    reload_same_config();
    run_until("2h");

    EXPECT_OUTCOMES(.notified = 1);
}

/* Peers that lost sight of the alert have recorded its end, before and after the notification. */
static void restart_reads_past_the_end_of_an_alert_that_still_fires(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    FIRE("alertname=A", .ends_at = "1h");
    const struct outcome ended = { .fp = fingerprint_of("alertname=A"),
                                   .reason = REASON_NO_FLUSH,
                                   .began_at = unix_ms_at("0s"),
                                   .integration = STR("primary/webhook[0]") };
    outcome_add_to_history(history, unix_ms_at("0s"), &ended);
    run_until("1m");
    outcome_add_to_history(history, unix_ms_at("1m"), &ended);

    restart_with_history();
    run_until("2h");

    assert_int_equal(count_outcomes("notified"), 1);
}

static void outcome_of_an_earlier_incident_is_not_restored_for_a_new_one(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    FIRE("alertname=A", .ends_at = "1m");
    run_until("10m");
    FIRE("alertname=A");

    restart_with_history();
    run_until("11m");

    EXPECT_OUTCOMES(.notified = 2);
}

/* Puts an alert into the store as the journal does at startup. */
#define LOAD_FROM_DISK(...) load_from_disk(FIRING_SPEC(__VA_ARGS__))

static void load_from_disk(struct alert_spec spec)
{
    const struct alert_update *update = update_of_spec(&replica.arena, &spec);
    struct alert_reports *reports = (struct alert_reports *)(uintptr_t)update->reports;
    reports->local.fired_at = 0; /* The time of arrival is not saved. */

    struct alert_slot *alert;
    alert_store_merge(replica.alerts, wall_now(), update, ALERT_FROM_DISK, &alert);
}

/* The alert ended before the restart, and the history does not say whether it was paged. */
static void restored_incident_that_ended_without_an_outcome_is_unknown(void **state)
{
    (void)state;
    LOAD_FROM_DISK("alertname=A", .starts_at = "-10m", .ends_at = "-1m");

    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    run_until("1m");

    EXPECT_OUTCOMES(.unknown = 1);
}

/* The delay is the alert's age of 10s at startup, plus group_wait. */
static void delay_of_incident_restored_in_group_wait_counts_from_start(void **state)
{
    (void)state;
    LOAD_FROM_DISK("alertname=A", .starts_at = "-10s");
    primary_receiver.response_time = "0s";

    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    run_until("1m");

    assert_int_equal(latest_outcome().delay_ms, to_ms("40s"));
}

static void reload_keeps_the_open_incidents_of_a_remaining_route(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    FIRE("alertname=A");

    reload_same_config();
    run_until("1m");

    EXPECT_OUTCOMES(.notified = 1);
}

static void removed_route_settles_its_incidents_as_unknown(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.receiver = "primary", .group_wait = "30s");
    FIRE("alertname=A");

    CONFIGURE(.receiver = "secondary", .group_wait = "30s");
    run_until("1s");
    assert_int_equal(latest_outcome().reason, REASON_ROUTE_REMOVED);

    run_until("1m");
    EXPECT_OUTCOMES(.notified = 1, .unknown = 1);
}

/* ---- Views and events ---- */

/* An outcome view is a snapshot of the open incidents. Three are taken: during group_wait, after
 * the page (the receiver responds in 2ms), and after the alert has ended. */
static void view_is_unaffected_by_later_changes(void **state)
{
    (void)state;
    const uint64_t alert = labels_nflog_hash(alert_fixture_labels(&replica, "alertname=A"));
    const outcome_target webhook =
        outcome_target_of(STR("primary/webhook[0]"), /*derivation=*/STR_EMPTY);
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");

    FIRE("alertname=A", .ends_at = "2m");
    struct outcome_view *waiting = dispatch_outcome_view(replica.dispatcher);
    run_until("1m");
    struct outcome_view *notified = dispatch_outcome_view(replica.dispatcher);
    run_until("1h");
    struct outcome_view *ended = dispatch_outcome_view(replica.dispatcher);

    struct outcome outcome;
    assert_true(outcome_view_find(waiting, alert, webhook, &outcome));
    assert_int_equal(outcome.reason, REASON_NO_FLUSH);
    assert_int_equal(outcome.notified_at, 0);
    assert_true(outcome_view_find(notified, alert, webhook, &outcome));
    assert_int_equal(outcome.notified_at, unix_ms_at("30s2ms"));
    assert_false(outcome_view_find(ended, alert, webhook, &outcome));
    outcome_view_free(waiting);
    outcome_view_free(notified);
    outcome_view_free(ended);
}

/* The payload is a fingerprint, the reason and the age of the incident, which cannot exceed the
 * time of the event. REASON_NOTIFIED needs two more fields: the age and the delay of the
 * notification. OUTCOME_REASONS is the first invalid reason. See
 * docs/developers/formats/history.md. */
static void malformed_outcome_event_is_rejected(void **state)
{
    (void)state;
    enum { EVENT_TIME_MS = 100 };
    static const struct {
        char fields[4];
        size_t count;
        bool is_valid;
    } cases[] = {
        { .fields = { REASON_FAILED, EVENT_TIME_MS }, .count = 2, .is_valid = true },
        { .fields = { REASON_FAILED, EVENT_TIME_MS + 1 }, .count = 2, .is_valid = false },
        { .fields = { REASON_FAILED }, .count = 1, .is_valid = false },
        { .fields = { OUTCOME_REASONS, 0 }, .count = 2, .is_valid = false },
        { .fields = { REASON_NOTIFIED, 0, 0, 0 }, .count = 4, .is_valid = true },
        { .fields = { REASON_NOTIFIED, 0, 0 }, .count = 3, .is_valid = false },
        { .count = 0, .is_valid = false },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        char payload[sizeof(fingerprint) + sizeof cases[i].fields] = { 0 };
        memcpy(payload + sizeof(fingerprint), cases[i].fields, cases[i].count);
        const struct history_event event = { .kind = HISTORY_OUTCOME,
                                             .at = EVENT_TIME_MS,
                                             .list = str_of(payload,
                                                            sizeof(fingerprint) + cases[i].count) };

        struct outcome outcome;
        assert_int_equal(outcome_from_event(&event, &outcome), cases[i].is_valid);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(each_notified_incident_counts_once_despite_repeats),
        TEST(notified_outcome_has_its_times_in_history_and_metrics),
        TEST(incident_between_two_flushes_ends_early),
        TEST(incident_that_begins_while_a_resolution_is_sent_counts),
        TEST(unsent_incident_that_refires_during_its_flush_counts_twice),
        TEST(muted_incident_is_recorded_at_its_end_with_the_cause),
        TEST(large_notification_covers_all_but_truncated_alerts),
        TEST(resolved_alerts_count_towards_max_alerts),
        TEST(escalation_step_has_an_outcome_only_if_it_was_reached),
        TEST(incidents_during_an_outage_fail_with_the_last_error),
        TEST(failed_incident_warns_for_five_minutes),
        TEST(new_warning_counts_missed_incidents_from_zero),
        TEST(five_minutes_of_failures_warn),
        TEST(any_failure_extends_a_warning),
        TEST(success_between_two_failures_prevents_the_warning),
        TEST(brief_failures_of_two_groups_raise_no_warning),
        TEST(builtin_alerts_raise_no_warning),
        TEST(late_delivery_by_a_peer_counts),
        TEST(flush_that_a_peer_overtakes_ends_no_incident),
        TEST(unsent_incident_is_settled_when_no_peer_can_still_send_it),
        TEST(notification_before_the_incident_does_not_count),
        TEST(log_entry_that_arrives_before_its_alert_counts),
        TEST(delayed_log_entry_counts_for_the_incident_of_its_time),
        TEST(earlier_start_from_a_peer_lets_its_notification_count),
        TEST(max_alerts_applies_to_the_notification_of_a_peer),
        TEST(false_resolution_by_a_peer_does_not_begin_a_new_incident),
        TEST(flap_that_only_a_peer_has_notified_begins_a_new_incident),
        TEST(outcome_is_unknown_if_a_peer_entry_may_have_been_missed),
        TEST(suspension_without_peers_leaves_the_outcome_known),
        TEST(restart_and_reload_count_nothing_twice),
        TEST(restart_reads_past_the_end_of_an_alert_that_still_fires),
        TEST(outcome_of_an_earlier_incident_is_not_restored_for_a_new_one),
        TEST(restored_incident_that_ended_without_an_outcome_is_unknown),
        TEST(delay_of_incident_restored_in_group_wait_counts_from_start),
        TEST(reload_keeps_the_open_incidents_of_a_remaining_route),
        TEST(removed_route_settles_its_incidents_as_unknown),
        TEST(view_is_unaffected_by_later_changes),
        TEST(malformed_outcome_event_is_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
