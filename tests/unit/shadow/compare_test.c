/* Runs a real dispatcher as the shadow, with the default timers, and scripts production's log. A
 * difference is expected where a receiver would have received something else, and none where two
 * Alertmanagers could differ in the same way. */
#include "lib/shadow_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

enum { MINUTE = 60, HOUR = 3600 };

#define CONFIG(settings)                                                                           \
    "route: {receiver: pager, " settings "}\n"                                                     \
    "inhibit_rules: [{source_matchers: [alertname=Source], target_matchers: [alertname=A]}]\n"     \
    "time_intervals: [{name: always, time_intervals: [{}]}]\n"                                     \
    "receivers: [{name: none}, {name: pager, webhook_configs: [{url: 'http://pager'}]},\n"         \
    "            {name: lead, webhook_configs: [{url: 'http://lead'}]}]\n"
#define DEFAULT_CONFIG CONFIG("routes: [{matchers: [alertname=Source], receiver: none}]")
#define A              "alertname=A"
#define B              "alertname=B"

static struct shadow_fixture shadow;
static struct production {
    const char *group_key;
    uint32_t integration;
    int64_t entry_life_s;
    uint64_t restarts;
    bool is_unreachable, has_lost_silences;
} production;

static void poll_production(void)
{
    struct buf records = { 0 };
    struct silence_view *silences = silence_store_view(shadow.server.silences);
    const struct silence *silence;
    for (size_t cursor = 0; (silence = silence_view_next(silences, &cursor)) != NULL;)
        silence_record_append(&records, silence);
    if (!production.has_lost_silences)
        shadow_compare_add_silences(shadow.compare, buf_view(&records));
    shadow_compare_polled(shadow.compare, shadow_fixture_now(&shadow), /*members_count=*/3,
                          production.restarts);
    silence_view_release(silences);
    buf_deinit(&records);
}

static void advance_s(int seconds)
{
    for (; seconds > 0; seconds -= SHADOW_FIXTURE_POLL_S) {
        alert_fixture_run(&shadow.server, SHADOW_FIXTURE_POLL_S * 1000);
        shadow_fixture_step(&shadow);
        if (!production.is_unreachable)
            poll_production();
    }
}

static void start(const char *config)
{
    shadow_fixture_init(&shadow, config, /*bytes_max=*/SIZE_MAX);
    advance_s(10 * MINUTE);
}

/* Sends the shadow an alert that lasts for `seconds`, and lets the default group_wait pass. */
static void fire(const char *labels, int seconds)
{
    (void)alert_fixture_post(&shadow.server, labels, seconds * 1000);
    advance_s(30);
}

/* Logs a notification by production with one firing alert, or with none if labels is NULL. */
static void production_notifies(const char *labels)
{
    const uint64_t hash =
        labels ? labels_nflog_hash(alert_fixture_labels(&shadow.server, labels)) : 0;
    const struct nflog_entry entry = {
        .group_key = str_c(production.group_key),
        .receiver = { STR("pager"), STR("webhook"), production.integration },
        .timestamp = alert_fixture_wall(&shadow.server),
        .expires_at = alert_fixture_at(&shadow.server, production.entry_life_s * 1000),
        .firing = &hash,
        .firing_count = labels ? 1 : 0,
    };
    shadow_compare_add_entry(shadow.compare, shadow_fixture_now(&shadow), SIDE_PRODUCTION, &entry);
}

/* Lets the windows end, and checks the number of differences and a part of the report. */
static void expect(size_t differences, const char *text)
{
    advance_s(15 * MINUTE);
    size_t found = 0;
    for (size_t i = 0; i < SHADOW_KINDS; i++)
        found += shadow.findings[i];
    if (!shadow_fixture_reports(&shadow, text) || found != differences)
        fail_msg("expected %zu and '%s' in %.*s", differences, text,
                 STR_ARG(buf_view(&shadow.json)));
}

static enum send_outcome reject(void *arg, struct alert_fixture_sent *attempt, int64_t *delay_ms)
{
    (void)arg;
    (void)attempt;
    *delay_ms = 1;
    return SEND_FAIL;
}

static int set_up(void **state)
{
    (void)state;
    production = (struct production){ .group_key = "{}:{}", .entry_life_s = 8 * HOUR };
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    shadow_fixture_deinit(&shadow);
    return 0;
}

static void notifications_one_interval_apart_match(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    fire(A, 10 * MINUTE);
    advance_s(5 * MINUTE);
    production_notifies(A);
    advance_s(10 * MINUTE);
    production_notifies(NULL);
    expect(0, "the only comparable");
}

static void short_incidents_of_either_side_decide_nothing(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    fire(A, 5 * MINUTE);
    fire(B, MINUTE);
    production_notifies(B);
    expect(0, "2 (0 notified by both, 1 only by production, 1 only by the shadow)");
    expect(0, "unknown");
}

static void long_incident_of_only_the_shadow_is_extra(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    fire(A, 8 * MINUTE);
    expect(1, "Only the shadow");
    assert_int_equal(shadow.findings[SHADOW_EXTRA], 1);
    assert_int_equal(shadow.incidents[SHADOW_ONLY_SHADOW], 1);
}

static void long_incident_of_only_production_is_missing(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    shadow.server.respond = reject;
    fire(A, HOUR);
    production_notifies(A);
    expect(1, "{alertname=\\\"A\\\"}");
    assert_int_equal(shadow.findings[SHADOW_MISSING], 1);
}

static void incident_that_neither_notified_is_no_difference(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    shadow.server.respond = reject;
    fire(A, HOUR);
    expect(0, "unknown");
}

static void notification_after_the_window_is_a_difference(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    fire(A, HOUR);
    advance_s(7 * MINUTE);
    production_notifies(A);
    expect(1, "0 of 1 comparable");
}

static void second_incident_is_judged_by_itself(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    fire(A, 8 * MINUTE);
    production_notifies(A);
    advance_s(10 * MINUTE);
    production_notifies(NULL);
    fire(A, HOUR);
    expect(1, "1 of 2 comparable");
}

static void removed_integration_is_missing(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    fire(A, HOUR);
    production_notifies(A);
    production.integration = 1;
    production_notifies(A);
    expect(1, "webhook[1]");
}

static void alert_with_another_receiver_is_one_difference(void **state)
{
    (void)state;
    start(CONFIG("routes: [{matchers: [alertname=A], receiver: lead}]"));
    fire(A, HOUR);
    advance_s(2 * MINUTE);
    production_notifies(A);
    expect(1, "routes the alert to \\\"lead\\\"");
    expect(1, "0 of 1 comparable");
    assert_false(shadow_fixture_reports(&shadow, "delivered nothing"));
}

static void additional_receiver_is_extra(void **state)
{
    (void)state;
    start(CONFIG("routes: [{receiver: lead, continue: true}, {receiver: pager}]"));
    production.group_key = "{}/{}:{}";
    fire(A, HOUR);
    production_notifies(A);
    expect(1, "Only the shadow");
}

static void match_is_unknown_while_production_is_unreachable(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    fire(A, 2 * HOUR);
    production_notifies(A);
    expect(0, "\"match\"");

    production.is_unreachable = true;
    shadow_compare_poll_failed(shadow.compare, STR("connection refused"));
    expect(0, "\"unknown\",\"headline\":\"Production is unreachable");
    production.is_unreachable = false;
    expect(0, "\"match\"");
}

static void lost_resolution_is_missing(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    fire(A, 8 * MINUTE);
    production_notifies(A);
    advance_s(10 * MINUTE - 10);
    shadow.server.respond = reject;
    production_notifies(NULL);
    expect(1, "The shadow did not send the resolution");
}

static void alert_that_ends_only_in_the_shadow_is_extra(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    fire(A, 8 * MINUTE);
    production_notifies(A);
    expect(1, "Production did not send the resolution");
}

static void alert_that_ends_only_in_production_is_extra(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    fire(A, HOUR);
    production_notifies(A);
    expect(0, "the only comparable");
    production_notifies(NULL);
    expect(1, "Only the shadow");
}

static void resolution_before_a_silence_is_no_difference(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    fire(A, 8 * MINUTE);
    production_notifies(A);
    advance_s(8 * MINUTE);
    production_notifies(NULL);
    (void)alert_fixture_silence(&shadow.server, A, 0, HOUR * 1000);
    expect(0, "the only comparable");
}

/* Only the shadow resolves the silenced alert, and so only it notifies of the next incident. */
static void resolution_of_a_muted_alert_is_no_difference(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    fire(A, 12 * MINUTE);
    production_notifies(A);
    advance_s(8 * MINUTE);
    (void)alert_fixture_silence(&shadow.server, A, 0, 12 * MINUTE * 1000);
    expect(0, "the only comparable");
    assert_int_equal(alert_fixture_sent_to(&shadow.server, "pager"), 2);
    expect(0, "the only comparable");

    fire(A, HOUR);
    expect(0, "the only comparable");
    assert_int_equal(alert_fixture_sent_to(&shadow.server, "pager"), 3);
}

/* The shadow resolves A in an additional notification, after B has closed the group. */
static void resolution_after_that_of_the_group_is_no_difference(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    fire(A, 30 * MINUTE);
    production_notifies(A);
    advance_s(8 * MINUTE);
    (void)alert_fixture_silence(&shadow.server, A, 0, HOUR * 1000);
    fire(B, 8 * MINUTE);
    advance_s(MINUTE + 30);
    production_notifies(B);
    advance_s(10 * MINUTE);
    production_notifies(NULL);
    advance_s(10 * MINUTE);
    expect(0, "comparable");
    assert_int_equal(alert_fixture_sent_to(&shadow.server, "pager"), 4);
}

static void repeats_may_drift_but_not_stop(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    fire(A, 12 * HOUR);
    production_notifies(A);
    advance_s(4 * HOUR + 5 * MINUTE);
    production_notifies(A);
    expect(0, "the only comparable");
    advance_s(4 * HOUR);
    expect(1, "did not repeat");
}

static void alert_that_never_arrived_is_missing_once(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    production.group_key = "{}:{team=\"db\"}";
    production_notifies(A);
    expect(1, "did not receive");
    production_notifies(A);
    expect(1, "db\\\"}\",\"alert\":\"\"");
}

static void restart_does_not_excuse_an_absent_alert(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    production.restarts++;
    advance_s(MINUTE);
    production_notifies(A);
    expect(1, "did not receive");
}

static void recurrence_that_never_arrived_is_missing(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    fire(A, MINUTE);
    expect(0, "unknown");
    production_notifies(A);
    expect(1, "not firing");
}

static void retry_after_the_end_is_no_difference(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    fire(A, MINUTE);
    advance_s(4 * MINUTE);
    production_notifies(A);
    expect(0, "unknown");
}

static void other_receiver_is_missing_for_a_short_incident(void **state)
{
    (void)state;
    start(CONFIG("routes: [{receiver: none}]"));
    fire(A, MINUTE);
    production_notifies(A);
    expect(1, "routes the alert");
}

static void added_time_interval_is_missing(void **state)
{
    (void)state;
    start(CONFIG("routes: [{mute_time_intervals: [always]}]"));
    production.group_key = "{}/{}:{}";
    fire(A, HOUR);
    production_notifies(A);
    expect(1, "time interval");
}

static void muted_sibling_route_is_no_difference(void **state)
{
    (void)state;
    start(
        CONFIG("routes: [{continue: true}, {mute_time_intervals: [always], repeat_interval: 9h}]"));
    production.group_key = "{}/{}:{}";
    fire(A, HOUR);
    production_notifies(A);
    expect(0, "the only comparable");
}

static void added_inhibition_is_missing(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    fire("alertname=Source", HOUR);
    fire(A, MINUTE);
    production_notifies(A);
    expect(1, "inhibited");
}

static void inhibition_between_two_samples_is_no_difference(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    (void)alert_fixture_post(&shadow.server, A, HOUR * 1000);
    alert_fixture_run(&shadow.server, 3000);
    fire("alertname=Source", HOUR);
    production_notifies(A);
    expect(0, "unknown");
}

static void inhibition_lost_in_a_restart_is_no_difference(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    fire("alertname=Source", HOUR);
    fire(A, HOUR);
    production.restarts++;
    advance_s(2 * MINUTE);
    production_notifies(A);
    expect(0, "restarted");
}

static void silenced_alert_is_missing_unless_the_silence_is_new(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    (void)alert_fixture_silence(&shadow.server, A, 0, HOUR * 1000);
    fire(A, HOUR);
    production_notifies(A);
    expect(0, "unknown");
    production_notifies(A);
    expect(1, "silenced");
}

static void silence_that_production_lost_is_named(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    (void)alert_fixture_silence(&shadow.server, A, 0, HOUR * 1000);
    expect(0, "unknown");
    production.restarts++;
    production.has_lost_silences = true;
    advance_s(5 * MINUTE);
    fire(A, HOUR);
    production_notifies(A);
    expect(1, "no longer has the silence");
}

static void receiver_is_suspected_only_without_deliveries(void **state)
{
    (void)state;
    start(CONFIG("group_by: [alertname]"));
    fire(A, HOUR);
    fire(B, HOUR);
    production.group_key = "{}:{alertname=\"B\"}";
    production_notifies(B);
    expect(1, "Production muted");
    fire("alertname=C", HOUR);
    expect(2, "receiver was failing");
}

static void longer_group_wait_is_a_difference(void **state)
{
    (void)state;
    start(CONFIG("group_wait: 4m"));
    fire(A, MINUTE);
    production_notifies(A);
    expect(1, "group_wait allows. The shadow's is 4m.");
}

static void early_flush_of_an_existing_group_is_no_difference(void **state)
{
    (void)state;
    start(CONFIG("group_wait: 4m"));
    fire(B, MINUTE);
    advance_s(10 * MINUTE);
    fire(A, MINUTE);
    production_notifies(A);
    expect(0, "unknown");
}

static void shorter_group_wait_needs_several_groups(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    for (int i = 0; i < 3; i++) {
        expect(0, "unknown");
        fire(A, 5 * MINUTE);
        advance_s(3 * MINUTE);
        production_notifies(A);
        advance_s(5 * MINUTE);
        production_notifies(NULL);
    }
    expect(1, "Compare group_wait");
}

static void three_members_may_notify_three_times_per_interval(void **state)
{
    (void)state;
    start(CONFIG("group_interval: 15m"));
    fire(A, 3 * HOUR);
    for (int i = 0; i < 15; i++) {
        production_notifies(A);
        advance_s(5 * MINUTE);
    }
    expect(0, "the only comparable");
}

/* Production had the groups before the shadow started, so the timers of its members can differ. */
static void groups_older_than_the_shadow_may_notify_twice_per_interval(void **state)
{
    (void)state;
    static const char *const alerts[] = { A, B, "alertname=C" };
    static const char *const group_keys[] = { "{}:{alertname=\"A\"}", "{}:{alertname=\"B\"}",
                                              "{}:{alertname=\"C\"}" };
    shadow_fixture_init(&shadow, CONFIG("group_by: [alertname]"), /*bytes_max=*/SIZE_MAX);
    advance_s(MINUTE);
    for (size_t i = 0; i < ARRAY_LEN(alerts); i++)
        (void)alert_fixture_post_at(&shadow.server, alerts[i], -HOUR * 1000, HOUR * 1000);
    advance_s(30);

    for (int member = 0; member < 2; member++) {
        for (size_t i = 0; i < ARRAY_LEN(alerts); i++) {
            production.group_key = group_keys[i];
            production_notifies(alerts[i]);
        }
        advance_s(2 * MINUTE);
    }
    expect(0, "Both notified all");
}

static void four_notifications_per_interval_are_a_difference(void **state)
{
    (void)state;
    start(CONFIG("group_interval: 20m"));
    fire(A, 3 * HOUR);
    for (int i = 0; i < 15; i++) {
        production_notifies(A);
        advance_s(5 * MINUTE);
    }
    expect(1, "group_interval allows");
}

static void longer_repeat_interval_is_a_difference(void **state)
{
    (void)state;
    start(CONFIG("repeat_interval: 12h"));
    fire(A, HOUR);
    production_notifies(A);
    expect(1, "another repeat_interval");
}

static void entry_that_lives_for_the_retention_matches(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    production.entry_life_s = 120 * HOUR;
    fire(A, HOUR);
    production_notifies(A);
    expect(0, "the only comparable");
}

static void reload_shortly_after_production_is_no_difference(void **state)
{
    (void)state;
    start(CONFIG("repeat_interval: 12h"));
    fire(A, HOUR);
    production_notifies(A);
    advance_s(MINUTE);
    alert_fixture_configure(&shadow.server, DEFAULT_CONFIG);
    expect(0, "the only comparable");
}

/* The alert has waited for longer than the new window. Production reloads two minutes later. */
static void reload_with_shorter_timers_restarts_the_window(void **state)
{
    (void)state;
    start(CONFIG("group_wait: 20m"));
    fire(A, HOUR);
    advance_s(10 * MINUTE);
    alert_fixture_configure(&shadow.server, DEFAULT_CONFIG);
    advance_s(2 * MINUTE);
    production_notifies(A);
    expect(0, "the only comparable");
}

static void escalation_and_builtin_alert_are_no_difference(void **state)
{
    (void)state;
    start(CONFIG("escalation: [{after: 1m, receiver: lead}]"));
    fire(A, HOUR);
    production_notifies(A);
    fire("alertname=TocsinDiskFull", HOUR);
    expect(0, "the only comparable");
}

static void failed_polls_are_left_out(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    fire(A, HOUR);
    production.is_unreachable = true;
    expect(0, "15m10s was not observed");
    production.is_unreachable = false;
    advance_s(MINUTE);
    production_notifies(A);
    expect(0, "the only comparable");
}

static void immediate_first_poll_leaves_no_gap(void **state)
{
    (void)state;
    shadow_fixture_init(&shadow, DEFAULT_CONFIG, /*bytes_max=*/SIZE_MAX);
    alert_fixture_run(&shadow.server, 200);
    poll_production();
    expect(0, "\"gaps\":[]");
}

static void entries_of_the_first_poll_are_not_judged(void **state)
{
    (void)state;
    shadow_fixture_init(&shadow, DEFAULT_CONFIG, /*bytes_max=*/SIZE_MAX);
    production_notifies(A);
    expect(0, "unknown");
}

static void memory_limit_applies_only_to_unknown_alerts(void **state)
{
    (void)state;
    shadow_fixture_init(&shadow, DEFAULT_CONFIG, /*bytes_max=*/1);
    advance_s(MINUTE);
    production_notifies(B);
    expect(0, "exceeded the memory");
    fire(A, HOUR);
    production_notifies(A);
    expect(0, "the only comparable");
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

static void start_and_notify_only_in_production(void)
{
    shadow_fixture_init(&shadow, DEFAULT_CONFIG, /*bytes_max=*/SIZE_MAX);
    advance_s(20);
    production_notifies(A);
    advance_s(MINUTE);
}

static void absent_alert_of_the_first_minute_is_missing(void **state)
{
    (void)state;
    start_and_notify_only_in_production();
    expect(1, "did not receive");
    expect(1, "\"pending\":0");
}

static void alert_that_ends_around_the_start_is_no_difference(void **state)
{
    (void)state;
    start_and_notify_only_in_production();
    production_notifies(NULL);
    expect(0, "\"pending\":0");
}

/* The gap of the next start begins at compared_until. */
static void stop_counts_pending_incidents_and_begins_the_gap(void **state)
{
    (void)state;
    start(DEFAULT_CONFIG);
    fire(A, HOUR);
    production_notifies(A);
    advance_s(4 * MINUTE);

    const wall_ms now = shadow_fixture_now(&shadow) + 3000;
    assert_int_equal(shadow_compare_stop(shadow.compare, now).compared_until, now);
    assert_int_equal(shadow.incidents[SHADOW_OTHER_BOTH], 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(notifications_one_interval_apart_match),
        CASE(short_incidents_of_either_side_decide_nothing),
        CASE(long_incident_of_only_the_shadow_is_extra),
        CASE(long_incident_of_only_production_is_missing),
        CASE(incident_that_neither_notified_is_no_difference),
        CASE(notification_after_the_window_is_a_difference),
        CASE(second_incident_is_judged_by_itself),
        CASE(removed_integration_is_missing),
        CASE(alert_with_another_receiver_is_one_difference),
        CASE(additional_receiver_is_extra),
        CASE(match_is_unknown_while_production_is_unreachable),
        CASE(lost_resolution_is_missing),
        CASE(alert_that_ends_only_in_the_shadow_is_extra),
        CASE(alert_that_ends_only_in_production_is_extra),
        CASE(resolution_before_a_silence_is_no_difference),
        CASE(resolution_of_a_muted_alert_is_no_difference),
        CASE(resolution_after_that_of_the_group_is_no_difference),
        CASE(repeats_may_drift_but_not_stop),
        CASE(alert_that_never_arrived_is_missing_once),
        CASE(restart_does_not_excuse_an_absent_alert),
        CASE(recurrence_that_never_arrived_is_missing),
        CASE(retry_after_the_end_is_no_difference),
        CASE(other_receiver_is_missing_for_a_short_incident),
        CASE(added_time_interval_is_missing),
        CASE(muted_sibling_route_is_no_difference),
        CASE(added_inhibition_is_missing),
        CASE(inhibition_between_two_samples_is_no_difference),
        CASE(inhibition_lost_in_a_restart_is_no_difference),
        CASE(silenced_alert_is_missing_unless_the_silence_is_new),
        CASE(silence_that_production_lost_is_named),
        CASE(receiver_is_suspected_only_without_deliveries),
        CASE(longer_group_wait_is_a_difference),
        CASE(early_flush_of_an_existing_group_is_no_difference),
        CASE(shorter_group_wait_needs_several_groups),
        CASE(three_members_may_notify_three_times_per_interval),
        CASE(groups_older_than_the_shadow_may_notify_twice_per_interval),
        CASE(four_notifications_per_interval_are_a_difference),
        CASE(longer_repeat_interval_is_a_difference),
        CASE(entry_that_lives_for_the_retention_matches),
        CASE(reload_shortly_after_production_is_no_difference),
        CASE(reload_with_shorter_timers_restarts_the_window),
        CASE(escalation_and_builtin_alert_are_no_difference),
        CASE(failed_polls_are_left_out),
        CASE(immediate_first_poll_leaves_no_gap),
        CASE(entries_of_the_first_poll_are_not_judged),
        CASE(memory_limit_applies_only_to_unknown_alerts),
        CASE(absent_alert_of_the_first_minute_is_missing),
        CASE(alert_that_ends_around_the_start_is_no_difference),
        CASE(stop_counts_pending_incidents_and_begins_the_gap),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
