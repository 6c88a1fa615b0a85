/* Tests the record of outcomes with a real dispatcher. An incident is one firing of an alert, and
 * its outcome is what the receiver got, by the definitions in internals/outcomes.md. */
#include "report/outcomes.h"

#include "notify/pipeline/sender_status.h"
#include "unit/dispatch/timeline_fixture.h"

#define GROUP_OF_A "{}:{alertname=\"A\"}"

static bool add_event(void *set, const struct history_event *event)
{
    incident_set_add_event(set, event, /*only=*/NULL);
    return true;
}

/* The incidents in the history that are notified or have ended. */
struct report {
    size_t counts[OUTCOMES];
    const struct incident_record *latest; /* The one that began last. */
};

/* Rebuilds the incidents from the history, and counts their outcomes. The destination with the
 * strongest evidence decides each one. Incidents that are neither notified nor ended are
 * skipped. */
static struct report read_report(void)
{
    struct incident_set set;
    struct history_view *view = history_view(history);
    incident_set_init(&set, &replica.arena);
    history_view_visit(view, add_event, &set);
    history_view_free(view);

    struct report report = { 0 };
    const struct incident_record *record;
    for (size_t cursor = 0; (record = map64_next(&set.latest, &cursor)) != NULL;) {
        for (; record; record = record->older) {
            const struct incident_delivery *deciding = incident_deciding(record, STR_EMPTY);
            if (!deciding->notified_at && !record->ended_at)
                continue;
            report.counts[incident_outcome(record, deciding)]++;
            if (!report.latest || record->began_at > report.latest->began_at)
                report.latest = record;
        }
    }
    incident_set_deinit(&set);
    return report;
}

struct outcome_counts {
    size_t notified, muted, brief, missed, unknown;
};

static const char *format_counts(size_t notified, size_t muted, size_t brief, size_t missed,
                                 size_t unknown)
{
    return FORMAT("%zu notified, %zu muted, %zu brief, %zu missed, %zu unknown", notified, muted,
                  brief, missed, unknown);
}

static void expect_outcomes(struct outcome_counts expected)
{
    const struct report report = read_report();
    assert_string_equal(format_counts(report.counts[OUTCOME_NOTIFIED], report.counts[OUTCOME_MUTED],
                                      report.counts[OUTCOME_BRIEF], report.counts[OUTCOME_MISSED],
                                      report.counts[OUTCOME_UNKNOWN]),
                        format_counts(expected.notified, expected.muted, expected.brief,
                                      expected.missed, expected.unknown));
}
#define EXPECT_OUTCOMES(...) expect_outcomes((struct outcome_counts){ __VA_ARGS__ })
#define EXPECT_NO_OUTCOMES() EXPECT_OUTCOMES(0)

static const struct incident_record *latest_record(void)
{
    const struct incident_record *record = read_report().latest;
    assert_non_null(record);
    return record;
}

static const struct incident_delivery *latest_outcome(void)
{
    return incident_deciding(latest_record(), /*receiver=*/STR_EMPTY);
}

static int64_t latest_delay_ms(void)
{
    return incident_delay_ms(latest_record(), latest_outcome());
}

/* Returns tocsin_incidents_total for the webhook of a receiver. */
static uint64_t incidents_total(const char *receiver, const char *outcome)
{
    const struct str labels[] = { str_c(receiver), STR("webhook"), str_c(outcome) };
    return counter_get(
        metric_vec_counter(reporter_outcome_stats(replica.reporter)->incidents, labels));
}

static wall_ms unix_ms_at(const char *time)
{
    return wire_time_to_ms(wall_at(time));
}

/* ---- Merging ---- */

/* Merges records of one alert in the given order, and returns the number of incidents. */
static size_t count_incidents(const struct incident_record *records, size_t count)
{
    struct arena arena;
    struct incident_set set;
    arena_init(&arena, ARENA_NO_LIMIT);
    incident_set_init(&set, &arena);
    for (size_t i = 0; i < count; i++)
        incident_set_add(&set, &records[i]);

    size_t incidents = 0;
    for (struct incident_record *found = map64_get(&set.latest, 1); found; found = found->older)
        incidents++;
    incident_set_deinit(&set);
    arena_deinit(&arena);
    return incidents;
}

#define NOTIFIED_AT(time)                                                                          \
    .fp = 1, .deliveries_count = 1, .deliveries = &(struct incident_delivery)                      \
    {                                                                                              \
        &pager, REASON_NOTIFIED, .notified_at = (time)                                             \
    }

static const struct destination_name pager = { .integration = STR_INIT("pager/webhook[0]") };

/* A replica lost its state during the incident, and later learned the true start from a peer. */
static void record_that_spans_two_others_joins_them(void **state)
{
    (void)state;
    const struct incident_record records[] = {
        { NOTIFIED_AT(130), .began_at = 100 },
        { .fp = 1, .began_at = 400 },
        { .fp = 1, .began_at = 100, .ended_at = 600 },
    };
    assert_int_equal(count_incidents(records, 2), 2);
    assert_int_equal(count_incidents(records, 3), 1);
}

/* Both records have the same start, and the second was first reported after the first had ended. */
static void one_notification_does_not_count_for_two_incidents(void **state)
{
    (void)state;
    const struct incident_record one_page[] = {
        { NOTIFIED_AT(130), .began_at = 100, .reported_at = 100, .ended_at = 500 },
        { NOTIFIED_AT(130), .began_at = 100, .reported_at = 900, .ended_at = 1500 },
    };
    const struct incident_record two_pages[] = {
        one_page[0],
        { NOTIFIED_AT(930), .began_at = 100, .reported_at = 900, .ended_at = 1500 },
    };
    assert_int_equal(count_incidents(one_page, 2), 1);
    assert_int_equal(count_incidents(two_pages, 2), 2);
}

/* One replica got the resolution at 500. The other did not, began a second record, and paged. Each
 * has counted that page. A page from before the second record leaves the two apart. */
static void page_that_two_replicas_assign_differently_counts_once(void **state)
{
    (void)state;
    const struct incident_record one_page[] = {
        { NOTIFIED_AT(530), .began_at = 100, .reported_at = 100, .ended_at = 500 },
        { NOTIFIED_AT(530), .began_at = 501, .ended_at = 600 },
        { NOTIFIED_AT(530), .began_at = 100, .reported_at = 100, .ended_at = 500 },
    };
    const struct incident_record two_pages[] = {
        { NOTIFIED_AT(510), .began_at = 100, .reported_at = 100, .ended_at = 500 },
        { NOTIFIED_AT(530), .began_at = 520, .ended_at = 600 },
    };
    assert_int_equal(count_incidents(one_page, 2), 1);
    assert_int_equal(count_incidents(one_page + 1, 2), 1);
    assert_int_equal(count_incidents(two_pages, 2), 2);
}

/* ---- One replica ---- */

/* An incident is one firing of an alert. The first is sent three times in its nine hours. The alert
 * then fires again, which is a second incident. */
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

/* The alert arrives at 0s. It is delivered at 31s, after group_wait and the response time. */
static void notified_outcome_has_its_times_in_history_and_metrics(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    primary_receiver.response_time = "1s";

    FIRE("alertname=A", .starts_at = "-10s");
    run_until("1m");

    assert_int_equal(latest_record()->fp, fingerprint_of("alertname=A"));
    assert_int_equal(latest_record()->began_at, unix_ms_at("-10s"));
    assert_int_equal(latest_outcome()->notified_at, unix_ms_at("31s"));
    assert_int_equal(latest_delay_ms(),
                     to_ms("31s")); /* The delay counts from the arrival of the alert. */
    ASSERT_STR(latest_outcome()->to->integration, "primary/webhook[0]");

    enum { BUCKET_15S_TO_35S = 3 };
    const struct outcome_stats *metrics = reporter_outcome_stats(replica.reporter);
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

    EXPECT_OUTCOMES(.notified = 1, .brief = 1);
    assert_int_equal(latest_outcome()->reason, REASON_NO_FLUSH);
    assert_int_equal(latest_delay_ms(), -1);
    const bool warns_about_receiver =
        reporter_take_failing_receivers(replica.reporter, &(struct builtin_failing_receivers){ 0 });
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
    assert_int_equal(latest_delay_ms(), to_ms("10m40s") - to_ms("5m35s"));
}

/* The first firing of the flapping alert ends within group_wait ("brief"). Its second firing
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

    EXPECT_OUTCOMES(.notified = 2, .brief = 1);
}

/* Each case fires an alert that is muted in a different way until it ends. The critical alert is
 * the source of the inhibition. It counts as muted too, because it is routed to "blackhole", a
 * receiver without integrations. */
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
        run_until("1s");

        FIRE(cases[i].labels, .ends_at = "20m");
        run_until("20m");
        EXPECT_NO_OUTCOMES();

        run_until("25m");
        EXPECT_OUTCOMES(.muted = 2); /* The route of the critical alert discards it. */
        assert_int_equal(latest_outcome()->reason, cases[i].reason);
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

/* The resolved alert a takes one of the two places. Alert b is notified, and c is cut off, which
 * counts as muted. */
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

    EXPECT_OUTCOMES(.notified = 1, .muted = 1); /* Only a and b were sent. */
}

/* The alert ends before the second step. Its record therefore has two deliveries: to the route's
 * own receiver, "primary", and to the first step. */
static void escalation_step_has_an_outcome_only_if_it_was_reached(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m",
              .escalation = "[{after: 1m, receiver: secondary}, {after: 1h, receiver: tertiary}]");

    FIRE("alertname=A", .ends_at = "10m");
    run_until("2h");

    EXPECT_OUTCOMES(.notified = 1);
    ASSERT_STR(latest_outcome()->to->integration, "primary/webhook[0]");
    assert_int_equal(latest_record()->deliveries_count, 2);
    assert_int_equal(incidents_total("secondary", "notified"), 1);
    assert_int_equal(incidents_total("tertiary", "missed"), 0);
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

    EXPECT_OUTCOMES(.missed = 2);
    assert_int_equal(latest_outcome()->reason, REASON_BEHIND_FAILURE);
    assert_string_equal(latest_outcome()->error, "unexpected status code 500");
}

/* ---- Warnings about failing receivers ---- */

/* The dispatcher reports the warnings only when they change. */
static struct builtin_failing_receivers last_report;

/* Returns the receivers for which the built-in alert TocsinNotificationsFailing, the "warning",
 * would fire now. */
static struct builtin_failing_receivers failing_receivers(void)
{
    (void)reporter_take_failing_receivers(replica.reporter, &last_report);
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

/* Both alerts end while their notification is being retried. The built-in alert
 * TocsinNotificationsFailing then names the receiver once, for five minutes after the last
 * failure. */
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

    run_until("5m32s"); /* The flush has given up at 5m30s. */
    assert_int_equal(failing_receivers().n, 1);
    ASSERT_STR(failing_receivers().v[0].name, "primary");
    const bool changed_again = reporter_take_failing_receivers(replica.reporter, &last_report);
    assert_false(changed_again);

    primary_receiver.outcome = SEND_DONE; /* Otherwise the resolution that is owed fails too. */
    run_until("10m29s");
    assert_int_equal(failing_receivers().n, 1);
    run_until("10m32s");
    assert_int_equal(failing_receivers().n, 0);
}

/* The warning lasts its five minutes, but follows the result of each test. */
static void warning_says_whether_the_receiver_works_again(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    start_outage(SEND_RETRY);
    FIRE("alertname=A", .ends_at = "1m");
    run_until("5m32s");
    assert_false(failing_receivers().v[0].works_again);

    reporter_note_test(replica.reporter, STR("primary/webhook[0]"), unix_ms_at("5m32s1ms"));
    assert_int_equal(failing_receivers().n, 1);
    assert_true(failing_receivers().v[0].works_again);
    reporter_note_test(replica.reporter, STR("primary/webhook[0]\nfailed"), unix_ms_at("5m32s2ms"));
    assert_false(failing_receivers().v[0].works_again);
}

/* The flushes at 30s and 5m30s fail, which raises TocsinNotificationsFailing for the receiver. The
 * flush at 10m30s delivers the alert, and the warning expires. */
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

/* The alert claims that nothing is delivered, which is no longer true after the page for B. */
static void failure_after_a_success_does_not_extend_a_warning(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    start_outage(SEND_FAIL);
    FIRE("alertname=A", .ends_at = "1m"); /* This warns from 5m30s to 10m30s. */
    run_until("7m");
    primary_receiver.outcome = SEND_DONE;
    FIRE("alertname=B");
    run_until("9m");

    primary_receiver.outcome = SEND_FAIL;
    FIRE("alertname=C");
    run_until("11m");

    assert_int_equal(failing_receivers().n, 0);
}

/* Two failures of group A, five minutes apart, would raise TocsinNotificationsFailing. The delivery
 * of B at 1m30s shows that the receiver has worked in between. */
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
    start_outage(SEND_FAIL);
    FIRE("alertname=A");
    run_until("35s");
    silence_for("alertname=A", "1h"); /* Its next flush makes no attempt. */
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

    EXPECT_OUTCOMES(.missed = 1);
    assert_int_equal(failing_receivers().n, 0);
}

/* ---- Peers ---- */

/* Tells the dispatcher that its only peer has been declared dead and is unreachable. */
static void lose_peer(void)
{
    const struct sender_member self = { .name = STR("self") };
    const struct sender_members alone = { .v = &self, .n = 1 };
    SEND_EVENT(.kind = DISPATCH_PEERS, .members = &alone, .settled = true, .any_unreachable = true,
               .deaths_count = 1);
}

/* Both alerts end within this replica's group_wait. A peer pages a, so only b has the outcome
 * "brief", which means that it ended before anybody was notified. */
static void late_delivery_by_a_peer_counts(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    SET_CLUSTER(.peers = 1, .settled = true);
    FIRE("alertname=A,name=a", .ends_at = "10s");
    FIRE("alertname=A,name=b", .ends_at = "20s");
    run_until("1m20s");
    EXPECT_OUTCOMES(.brief = 2);
    assert_int_equal(latest_record()->gap, GAP_IN_PROGRESS); /* The peer may be sending them. */

    PEER_NOTIFIES(.group_key = GROUP_OF_A, .firing = { "alertname=A,name=a" });
    run_until("6m20s");

    EXPECT_OUTCOMES(.notified = 1, .brief = 1);
    assert_int_equal(latest_record()->gap, GAP_NONE);
}

/* The alert ends within group_wait, so only the peer sends it. `crossed` means that another replica
 * notified the group while the peer's request was in progress. */
static void page_of_a_peer_counts_although_it_crossed_another_notification(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    SET_CLUSTER(.peers = 1, .settled = true);
    FIRE("alertname=A", .ends_at = "10s");
    run_until("1m");

    PEER_NOTIFIES(.group_key = GROUP_OF_A, .firing = { "alertname=A" }, .crossed = true);
    run_until("10m");

    EXPECT_OUTCOMES(.notified = 1);
}

/* The flush at 5m30s finds the alert resolved. It fires again during the peer wait, and the peer
 * repeats the page. As for an acknowledgement, that flush has ended the first incident. */
static void page_of_a_peer_counts_for_an_incident_that_began_in_the_peer_wait(void **state)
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

    EXPECT_OUTCOMES(.notified = 2);
}

static bool count_shared(void *count, const struct history_event *event)
{
    ++*(int *)count;
    history_add(history, event);
    return true;
}

/* A peer starts at 2m. It needs the end of A at once, and its settled record after the next
 * flush. B is still firing, so the peer keeps that record itself. */
static void ended_incident_is_shared_with_a_peer_that_starts(void **state)
{
    (void)state;
    int shared_count = 0;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    FIRE("alertname=B", .ends_at = "3m");
    run_until("1s");
    FIRE("alertname=A", .ends_at = "1m");
    run_until("2m");
    assert_int_equal(latest_record()->ended_at, 0);

    reporter_share_ended_incidents(replica.reporter, wall_at("2m"), count_shared, &shared_count);
    assert_int_equal(latest_record()->ended_at, unix_ms_at("1m"));

    run_until("20m");
    assert_int_equal(shared_count, 1);
    EXPECT_OUTCOMES(.notified = 2);
}

/* The alert ends unsent at 10s. A peer may retry for group_interval after its peer wait of 15s, and
 * its log entry gets 5s to arrive. The outcome is thus provisional until 5m30s. */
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
    EXPECT_OUTCOMES(.brief = 1);
    assert_int_equal(latest_record()->gap, GAP_IN_PROGRESS);

    run_until("5m31s");
    EXPECT_OUTCOMES(.brief = 1);
    assert_int_equal(latest_record()->gap, GAP_NONE);
}

/* A peer has sent an earlier firing of the alert, but no resolution. The new firing looks like a
 * duplicate and is never sent, so it counts as missed. */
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

    EXPECT_OUTCOMES(.missed = 1);
    assert_int_equal(latest_outcome()->reason, REASON_LISTED_EARLIER);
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
    assert_int_equal(latest_outcome()->notified_at, unix_ms_at("0s"));
    assert_int_equal(latest_delay_ms(), -1); /* Unknown. */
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
    assert_int_equal(latest_record()->began_at, unix_ms_at("0s"));
}

/* The first firing is never sent, and stays unsettled until 5m30s. The second is paged, and is
 * settled at 1m30s. A later log entry for it must not make the first one look notified. */
static void page_of_a_settled_incident_does_not_count_for_an_earlier_one(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    SET_CLUSTER(.peers = 1, .settled = true);
    FIRE("alertname=A", .ends_at = "10s");
    run_until("1m");
    FIRE("alertname=A", .ends_at = "1m20s");
    run_until("1m10s");
    PEER_NOTIFIES(.group_key = GROUP_OF_A, .firing = { "alertname=A" });
    run_until("3m");

    PEER_NOTIFIES(.group_key = GROUP_OF_A, .firing = { "alertname=A" });
    run_until("10m");

    EXPECT_OUTCOMES(.notified = 1, .brief = 1);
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
    assert_int_equal(latest_record()->began_at, unix_ms_at("20s"));
    assert_int_equal(latest_outcome()->notified_at, unix_ms_at("50s"));
}

/* The alert goes to both receivers. It is paged at 30s, and its sender then reports that it ended
 * at ends_at. It fires again with the given start, too briefly for a flush of the primary route.
 * Returns the outcome of the second incident at the primary receiver. */
static enum outcome outcome_after_firing_again(const char *ends_at, const char *starts_at)
{
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m",
              .routes = "[{receiver: primary, continue: true},"
                        " {receiver: secondary, group_wait: 1s, group_interval: 5s}]");
    FIRE("alertname=A,name=steady");
    FIRE("alertname=A", .starts_at = "0s");
    run_until("40s");
    FIRE("alertname=A", .starts_at = "0s", .ends_at = ends_at);
    run_until("6m");

    FIRE("alertname=A", .starts_at = starts_at, .ends_at = "7m");
    run_until("20m");

    EXPECT_OUTCOMES(.notified = 3);
    return incident_outcome(latest_record(), incident_deciding(latest_record(), STR("primary")));
}

/* The sender dates the end before the page, and the recurrence before that end. */
static void incident_with_an_old_start_is_judged_from_its_report(void **state)
{
    (void)state;
    assert_int_equal(outcome_after_firing_again("10s", "0s"), OUTCOME_BRIEF);
    assert_int_equal(latest_record()->began_at, unix_ms_at("6m"));
}

static void miss_is_known_if_the_incident_began_after_the_last_page(void **state)
{
    (void)state;
    assert_int_equal(outcome_after_firing_again("10s", "5m59s"), OUTCOME_BRIEF);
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

/* The alert ends at 1m and fires again at 3m, between the local flushes at 30s and 5m30s. Only a
 * flush that finds it resolved ends an incident, so a peer's resolution does not start a second
 * one. */
static void flap_between_two_flushes_continues_the_incident(void **state)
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

    EXPECT_OUTCOMES(.notified = 1);
    assert_int_equal(latest_record()->began_at, unix_ms_at("0s"));
}

/* This replica never pages the short alert, but its peer may. After each fault, the peer's
 * notification log entry could be lost, so it is unknown whether anybody was notified. */
static void outcome_is_unknown_if_a_peer_entry_may_have_been_missed(void **state)
{
    (void)state;
    enum { PEER_FAILS, PROCESS_IS_SUSPENDED, PROCESS_STOPS };
    for (int fault = PEER_FAILS; fault <= PROCESS_STOPS; fault++) {
        reset_fixture();
        enable_history();
        CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
        SET_CLUSTER(.peers = 1, .settled = true);
        FIRE("alertname=A", .ends_at = "10s");
        run_until("1m");

        if (fault == PEER_FAILS)
            lose_peer();
        else if (fault == PROCESS_IS_SUSPENDED)
            SEND_EVENT(.kind = DISPATCH_PAUSED, .paused_at = unix_ms_at("55s"));
        else
            SEND_EVENT(.kind = DISPATCH_STOP);
        run_until("10m");

        EXPECT_OUTCOMES(.unknown = 1);
        assert_int_equal(latest_record()->gap, GAP_INTERRUPTED);
    }
}

/* A log entry that is dated 40s arrives at 1m5s, during a short incident that began at 1m. It can
 * be about that incident only if the clock of the peer is at least 20 s behind. */
static void late_log_entry_makes_an_outcome_unknown_only_with_a_slow_clock(void **state)
{
    (void)state;
    const struct sender_member pair[] = { { .name = STR("local"), .sends_status = true },
                                          { .name = STR("peer"), .sends_status = true } };
    for (int64_t lag_s = 0; lag_s <= 30; lag_s += 15) {
        reset_fixture();
        enable_history();
        CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
        alert_fixture_peers(&replica, &(struct sender_members){ .v = pair, .n = 2 },
                            /*settled=*/true);
        run_until("1m");
        FIRE("alertname=A", .ends_at = "1m10s");
        run_until("1m5s");

        struct buf status = { 0 };
        sender_status_encode(&status,
                             &(struct sender_status){ .name = STR("peer"),
                                                      .clock = unix_ms_at("1m5s") - 1000 * lag_s });
        SEND_EVENT(.kind = DISPATCH_STATUS, .status = buf_view(&status));
        buf_deinit(&status);
        PEER_NOTIFIES(.group_key = GROUP_OF_A, .at = "40s", .firing = { "alertname=A" });
        run_until("20m");

        assert_int_equal(latest_record()->gap, lag_s == 30 ? GAP_INTERRUPTED : GAP_NONE);
    }
}

/* An incident begins at 19m. At 20m, a log entry arrives, as it does at a replica with an empty
 * disk. If a peer's clock is ten minutes ahead, one that is dated 19m30s or 25m may have been
 * written before the incident. One that is dated 20m or 30m is new by one of the two clocks. */
static void entry_that_a_fast_clock_may_have_written_earlier_is_no_evidence(void **state)
{
    (void)state;
    const struct sender_member pair[] = { { .name = STR("local"), .sends_status = true },
                                          { .name = STR("peer"), .sends_status = true } };
    static const struct {
        const char *dated;
        int64_t lead_s;
        bool is_notified;
    } cases[] = { { "19m30s", 0, true },
                  { "19m30s", 600, false },
                  { "25m", 600, false },
                  { "20m", 600, true },
                  { "30m", 600, true } };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        enable_history();
        CONFIGURE(.group_by = "[alertname]", .group_wait = "5m", .group_interval = "5m");
        alert_fixture_peers(&replica, &(struct sender_members){ .v = pair, .n = 2 },
                            /*settled=*/true);
        run_until("19m");
        FIRE("alertname=A", .ends_at = "21m");
        run_until("20m");

        struct buf status = { 0 };
        const wall_ms clock = unix_ms_at("20m") + 1000 * cases[i].lead_s;
        sender_status_encode(&status,
                             &(struct sender_status){ .name = STR("peer"), .clock = clock });
        SEND_EVENT(.kind = DISPATCH_STATUS, .status = buf_view(&status));
        buf_deinit(&status);
        PEER_NOTIFIES(.group_key = GROUP_OF_A, .at = cases[i].dated, .firing = { "alertname=A" });
        run_until("1h");

        EXPECT_OUTCOMES(.notified = cases[i].is_notified, .unknown = !cases[i].is_notified);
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

    EXPECT_OUTCOMES(.brief = 1);
}

/* ---- Reloads and restarts ---- */

static void restart_with_history(void)
{
    recreate_dispatcher();
    enable_history();
    reload_same_config();
}

/* The alert is notified before the restart, and the history keeps that one outcome. The counter
 * tocsin_incidents_total starts again at 0, and must stay there. */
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
    assert_int_equal(incidents_total("primary", "notified"), 0);
}

/* The alert fires a second time just before the restart. The history has the notification of its
 * first firing, which must not keep the second from being recorded separately. */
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
    struct alert_reports *reports = discard_const(update->reports);
    reports->local.fired_at = 0; /* The time of arrival is not saved. */
    reports->incident.period.began_at = wire_time_to_ms(spec.starts_at);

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

/* The reload happens during group_wait. The notification that follows must still be recorded. */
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

/* The alert is resolved during the reload, and continues its incident before the first flush. */
static void alert_that_fires_again_after_a_reload_has_the_new_route(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.receiver = "primary", .group_wait = "30s");
    FIRE("alertname=A", .ends_at = "1s");
    run_until("2s");
    CONFIGURE(.receiver = "secondary", .group_wait = "30s");
    run_until("3s");

    FIRE("alertname=A", .ends_at = "5s");
    run_until("1m");

    assert_int_equal(latest_record()->deliveries_count, 1);
    ASSERT_STR(latest_outcome()->to->integration, "secondary/webhook[0]");
}

/* A reload replaces the receiver during group_wait. The alert's record must list only the new
 * receiver, and no missed delivery to the old one. */
static void route_that_is_removed_before_its_flush_has_no_outcome(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.receiver = "primary", .group_wait = "30s");
    FIRE("alertname=A");

    CONFIGURE(.receiver = "secondary", .group_wait = "30s");
    run_until("1s");
    RESOLVE("alertname=A");
    run_until("1m");

    assert_int_equal(latest_record()->deliveries_count, 1);
    ASSERT_STR(latest_outcome()->to->integration, "secondary/webhook[0]");
}

/* The alert is delivered after group_wait and the fixture's response time of 2ms. It is then
 * silenced, and the whole history is deleted. The event written at its end must repeat the
 * delivery. */
static void page_is_on_record_after_the_history_has_dropped_it(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    FIRE("alertname=A", .ends_at = "1h");
    run_until("1m");
    silence_for("alertname=A", "2h");

    history_drop_before(history, INT64_MAX);
    run_until("2h");

    EXPECT_OUTCOMES(.notified = 1);
    assert_int_equal(latest_outcome()->notified_at, unix_ms_at("30s2ms"));
}

/* The alert started ten hours before this replica's history. It may have been notified in that
 * time, so it does not count as muted. */
static void silenced_incident_from_before_the_records_is_unknown(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    silence_for("alertname=A", "2h");

    FIRE("alertname=A", .starts_at = "-10h", .ends_at = "1m");
    run_until("10m");

    EXPECT_OUTCOMES(.unknown = 1);
}

/* Two alerts fire and end between the flushes at 30s and 5m30s. They count as missed, although a
 * silence and an inhibition match them from 3m on. The first and the critical alert are
 * notified. */
static void muting_that_begins_after_the_end_does_not_hide_a_miss(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m",
              .inhibit_rules = CRITICAL_INHIBITS_WARNING);
    FIRE("alertname=A");
    run_until("1m");
    FIRE("alertname=A,name=brief", .ends_at = "2m");
    FIRE("alertname=A,severity=warning", .ends_at = "2m");
    run_until("3m");

    silence_for("name=brief", "1h");
    FIRE("alertname=A,severity=critical");
    run_until("7m");

    EXPECT_OUTCOMES(.notified = 2, .brief = 2);
}

/* The record stays open for over a group_interval after the alert ends, in case a peer sends it. It
 * must be in the history before then, so that a crash does not lose it. */
static void muted_incident_is_recorded_before_the_wait_for_peers(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    SET_CLUSTER(.peers = 1, .settled = true);
    silence_for("alertname=A", "2h");

    FIRE("alertname=A", .ends_at = "5m");
    run_until("6m");

    EXPECT_OUTCOMES(.muted = 1);
}

/* Both alerts end within group_wait, so this replica sends neither. The unreachable peer may have
 * sent A, whose outcome is unknown. B fires after the peer has returned, and is certainly
 * missed. */
static void no_miss_is_claimed_during_a_partition(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    SET_CLUSTER(.peers = 1, .settled = true);
    lose_peer();
    run_until("1m");

    FIRE("alertname=A", .ends_at = "1m10s");
    run_until("10m");
    EXPECT_OUTCOMES(.unknown = 1);

    SET_CLUSTER(.peers = 1, .settled = true);
    run_until("11m");
    FIRE("alertname=B", .ends_at = "11m10s");
    run_until("20m");
    EXPECT_OUTCOMES(.unknown = 1, .brief = 1);
}

/* ---- Routes ---- */

/* "blackhole" has no integrations. Watchdog is routed there on purpose, and counts as muted. A and
 * B, whose severity has the wrong case, only get it as the default and count as missed. No attempt
 * has failed, so no receiver is reported as failing. */
static void empty_receiver_is_a_miss_unless_a_child_route_names_it(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.receiver = "blackhole", .group_wait = "30s", .group_interval = "5m",
              .routes = "[{matchers: [alertname=Watchdog], receiver: blackhole},"
                        " {matchers: [team=db], routes: [{matchers: [severity=critical], receiver: "
                        "primary}]}]");

    FIRE("alertname=Watchdog", .ends_at = "1m");
    FIRE("alertname=A", .ends_at = "1m");
    FIRE("alertname=B,team=db,severity=Critical", .ends_at = "1m");
    run_until("10m");

    EXPECT_OUTCOMES(.muted = 1, .missed = 2);
    last_report.n = 0;
    assert_int_equal(failing_receivers().n, 0);
}

/* Every attempt from 30s on gets status 500. A failure time after 2m must be that of a retry. */
static void group_knows_its_latest_retry(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_by = "[alertname]", .group_wait = "30s", .group_interval = "5m");
    primary_receiver.outcome = SEND_RETRY;

    FIRE("alertname=A");
    run_until("4m");

    const struct last_attempt last = reporter_last_attempt(
        replica.reporter, STR(GROUP_OF_A), STR("primary/webhook[0]"), &replica.arena);
    assert_true(last.failed_at > unix_ms_at("2m"));
    ASSERT_STR(last.error, "unexpected status code 500");
}

/* ---- Events ---- */

/* The first two cases are valid, and each other has one defect. The payload is a fingerprint of
 * zeros followed by one byte for each field of docs/developers/formats/history.md. `began` counts
 * back from the time of the event, which is stored as 1. */
static void malformed_outcome_event_is_rejected(void **state)
{
    (void)state;
    enum { EVENT_TIME_MS = 100, VERSION = 64 };
    static const struct {
        const char *problem;
        char version, gap, began, reason, notified;
        size_t missing_bytes;
    } cases[] = {
        { NULL, VERSION, .reason = REASON_NOTIFIED, .notified = 1 },
        { NULL, VERSION, .began = EVENT_TIME_MS, .reason = REASON_NOTIFIED, .notified = 1 },
        { "earlier format", .version = 12 },
        { "unknown gap", VERSION, .gap = OUTCOME_GAPS },
        { "start at time 0", VERSION, .began = EVENT_TIME_MS + 1, .reason = REASON_NOTIFIED,
          .notified = 1 },
        { "start before 1970", VERSION, .began = EVENT_TIME_MS + 2, .reason = REASON_NOTIFIED,
          .notified = 1 },
        { "unknown reason", VERSION, .reason = OUTCOME_REASONS },
        { "notified without a time", VERSION, .reason = REASON_NOTIFIED },
        { "truncated", VERSION, .missing_bytes = 1 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const char payload[] = { [sizeof(fingerprint)] = cases[i].version,
                                 cases[i].gap,
                                 cases[i].began,
                                 /*reported=*/0,
                                 /*ended=*/0,
                                 /*integration=*/0,
                                 /*derivation=*/0,
                                 cases[i].reason,
                                 cases[i].notified,
                                 /*error=*/0 };
        const struct history_event event = { .kind = HISTORY_OUTCOME,
                                             .at = EVENT_TIME_MS,
                                             .list = str_of(payload, sizeof payload -
                                                                         cases[i].missing_bytes) };

        struct incident_record record;
        assert_int_equal(incident_from_event(&event, &replica.arena, &record), !cases[i].problem);
    }
}

/* ---- The text ---- */

static void fire_with_summary(const char *summary, const char *ends_at)
{
    const struct label pair = { STR("summary"), str_c(summary) };
    struct alert_spec spec = FIRING_SPEC("alertname=A", .starts_at = "0s", .ends_at = ends_at);
    spec.annotations = (struct labels){ &pair, 1 };
    struct dispatch_alert alert = { .spec = &spec };
    SEND_EVENT(.kind = DISPATCH_ALERTS, .alerts = &alert, .alerts_count = 1);
}

static struct history_text_query latest_text(void)
{
    struct history_text_query query = incident_text_query(latest_record(), INT64_MAX);
    struct history_view *view = history_view(history);
    history_texts_find(history_view_texts(view), &replica.arena, &query, 1);
    history_view_free(view);
    return query;
}

static void expect_summary(const char *summary)
{
    ASSERT_STR(labels_get(latest_text().text.annotations, STR("summary")), summary);
}

/* The flush at 30s sends the second summary, and the third arrives before the response. */
static void incident_keeps_the_text_of_its_first_notification(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "30s", .group_interval = "1m", .repeat_interval = "2m");
    primary_receiver.response_time = "2s";
    fire_with_summary("began", "10m");
    run_until("20s");
    fire_with_summary("sent", "10m");
    run_until("31s");
    fire_with_summary("later", "10m");
    run_until("15m");

    expect_summary("sent");
}

/* A silence of one minute only postpones the notification, and one of an hour prevents it. */
static void muted_incident_keeps_its_first_text_unless_notified(void **state)
{
    for (int is_notified = 0; is_notified < 2; is_notified++) {
        enable_history();
        CONFIGURE(.group_wait = "30s", .group_interval = "1m");
        silence_for("alertname=A", is_notified ? "1m" : "1h");
        fire_with_summary("began", "10m");
        run_until("20s");
        fire_with_summary("muted", "10m");
        run_until("40s");
        fire_with_summary("later", "10m");
        run_until("15m");

        expect_summary(is_notified ? "later" : "began");
        tear_down(state);
        set_up(state);
    }
}

/* The incident lasts three times the retention. Its text must be stored as late as its record. */
static void text_of_a_long_incident_does_not_expire(void **state)
{
    (void)state;
    enable_history();
    struct history_texts *texts = history_texts_of(history);
    history_texts_set_retention(texts, to_ms("1h"));
    CONFIGURE(.group_wait = "30s", .group_interval = "1m", .repeat_interval = "4h");
    fire_with_summary("began", "3h");
    run_until("1m");
    fire_with_summary("later", "3h");

    for (int minute = 2; minute <= 185; minute++) {
        run_until(FORMAT("%dm", minute));
        history_texts_step(texts, wire_time_to_ms(wall_now()));
        assert_true(latest_text().written_at > wire_time_to_ms(wall_now()) - to_ms("1h"));
    }

    expect_summary("began");
    assert_true(latest_text().written_at >= unix_ms_at("2h58m"));
}

static struct incident_record current_record(const char *labels)
{
    return reporter_read_incident(replica.reporter, wall_now(),
                                  stored_alert(labels)->value->nflog_hash, &replica.arena);
}

static void failed_alert_that_is_silenced_neither_waits_nor_warns(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "30s", .group_interval = "5m");
    start_outage(SEND_FAIL);
    FIRE("alertname=A", .ends_at = "1h");
    run_until("1m");
    struct incident_record record = current_record("alertname=A");
    assert_true(incident_is_waiting(&record, record.deliveries));

    silence_for("alertname=A", "2h");
    run_until("2m");
    record = current_record("alertname=A");
    assert_false(incident_is_waiting(&record, record.deliveries));

    run_until("1h2m");
    EXPECT_OUTCOMES(.missed = 1);
    assert_int_equal(failing_receivers().n, 0);
}

/* The history has no event for the start of the run, and the alert arrives after its start. The
 * first flush after the restart is still to come. */
static void silenced_incident_stays_muted_across_a_restart(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "30s", .group_interval = "5m");
    silence_for("alertname=A", "2h");
    run_until("1m");
    FIRE("alertname=A", .starts_at = "59s");
    run_until("2m");

    restart_with_history();
    SET_CLUSTER(.settled = false);
    run_for("1s");

    const struct incident_record record = current_record("alertname=A");
    assert_false(incident_is_waiting(&record, record.deliveries));
    assert_int_equal(incident_outcome(&record, record.deliveries), OUTCOME_MUTED);
}

/* Keeps only the events of the last two hours, as the expiry of the files does. */
static bool keep_recent_event(void *kept, const struct history_event *event)
{
    if (event->at > wire_time_to_ms(wall_now()) - to_ms("2h"))
        history_add(kept, event);
    return true;
}

static void first_notification_outlasts_the_retention_and_restarts(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "30s", .group_interval = "5m", .repeat_interval = "1h");
    FIRE("alertname=A");

    for (int hour = 0; hour < 5; hour++) {
        history_texts_set_retention(history_texts_of(history), to_ms("2h"));
        run_for("1h");

        struct history *kept = history_new(0);
        struct history_view *view = history_view(history);
        history_view_visit(view, keep_recent_event, kept);
        history_view_free(view);
        recreate_dispatcher();
        history_free(history);
        history = kept;
        enable_history();
        reload_same_config();
    }
    run_for("1m");

    const struct incident_record record = current_record("alertname=A");
    assert_int_equal(incident_notified_at(&record), unix_ms_at("30s2ms"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(incident_keeps_the_text_of_its_first_notification),
        TEST(muted_incident_keeps_its_first_text_unless_notified),
        TEST(text_of_a_long_incident_does_not_expire),
        cmocka_unit_test(record_that_spans_two_others_joins_them),
        cmocka_unit_test(one_notification_does_not_count_for_two_incidents),
        cmocka_unit_test(page_that_two_replicas_assign_differently_counts_once),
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
        TEST(warning_says_whether_the_receiver_works_again),
        TEST(five_minutes_of_failures_warn),
        TEST(any_failure_extends_a_warning),
        TEST(failure_after_a_success_does_not_extend_a_warning),
        TEST(success_between_two_failures_prevents_the_warning),
        TEST(brief_failures_of_two_groups_raise_no_warning),
        TEST(builtin_alerts_raise_no_warning),
        TEST(late_delivery_by_a_peer_counts),
        TEST(ended_incident_is_shared_with_a_peer_that_starts),
        TEST(page_of_a_peer_counts_although_it_crossed_another_notification),
        TEST(page_of_a_peer_counts_for_an_incident_that_began_in_the_peer_wait),
        TEST(unsent_incident_is_settled_when_no_peer_can_still_send_it),
        TEST(notification_before_the_incident_does_not_count),
        TEST(log_entry_that_arrives_before_its_alert_counts),
        TEST(delayed_log_entry_counts_for_the_incident_of_its_time),
        TEST(page_of_a_settled_incident_does_not_count_for_an_earlier_one),
        TEST(earlier_start_from_a_peer_lets_its_notification_count),
        TEST(incident_with_an_old_start_is_judged_from_its_report),
        TEST(miss_is_known_if_the_incident_began_after_the_last_page),
        TEST(max_alerts_applies_to_the_notification_of_a_peer),
        TEST(false_resolution_by_a_peer_does_not_begin_a_new_incident),
        TEST(flap_between_two_flushes_continues_the_incident),
        TEST(outcome_is_unknown_if_a_peer_entry_may_have_been_missed),
        TEST(late_log_entry_makes_an_outcome_unknown_only_with_a_slow_clock),
        TEST(entry_that_a_fast_clock_may_have_written_earlier_is_no_evidence),
        TEST(suspension_without_peers_leaves_the_outcome_known),
        TEST(restart_and_reload_count_nothing_twice),
        TEST(outcome_of_an_earlier_incident_is_not_restored_for_a_new_one),
        TEST(restored_incident_that_ended_without_an_outcome_is_unknown),
        TEST(reload_keeps_the_open_incidents_of_a_remaining_route),
        TEST(alert_that_fires_again_after_a_reload_has_the_new_route),
        TEST(route_that_is_removed_before_its_flush_has_no_outcome),
        TEST(page_is_on_record_after_the_history_has_dropped_it),
        TEST(silenced_incident_from_before_the_records_is_unknown),
        TEST(muting_that_begins_after_the_end_does_not_hide_a_miss),
        TEST(muted_incident_is_recorded_before_the_wait_for_peers),
        TEST(no_miss_is_claimed_during_a_partition),
        TEST(empty_receiver_is_a_miss_unless_a_child_route_names_it),
        TEST(group_knows_its_latest_retry),
        TEST(malformed_outcome_event_is_rejected),
        TEST(failed_alert_that_is_silenced_neither_waits_nor_warns),
        TEST(silenced_incident_stays_muted_across_a_restart),
        TEST(first_notification_outlasts_the_retention_and_restarts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
