/* Tests the history events that only a flush can detect. */
#include "unit/dispatch/timeline_fixture.h"

struct expected_event {
    const char *at; /* Rounded down to a second. */
    enum history_kind kind;
    const char *alert, *text;
    int began_s_ago; /* The age of the firing, resolution or muting that the flush has found. */
};

static void expect_event(const struct history_event *event, struct expected_event expected)
{
    assert_int_equal(event->kind, expected.kind);
    assert_int_equal(event->at / 1000, wall_at(expected.at).s);
    ASSERT_STR(labels_get(event->labels, STR("name")), expected.alert);
    ASSERT_STR(event->text, expected.text ? expected.text : "");
    assert_int_equal((int)(event->seconds + 0.5), expected.began_s_ago);
}

/* Checks all events from a time on, except for outcomes. The history lists the newest first. */
static void expect_history_from(const char *time, const struct expected_event *expected,
                                size_t count)
{
    const wall_ms from = wire_time_to_ms(wall_at(time));
    struct history_view *view = history_view(history);
    struct history_event event;
    while (history_view_next(view, &replica.arena, &event) && event.at >= from) {
        if (event.kind == HISTORY_OUTCOME)
            continue;
        if (count == 0)
            fail_msg("unexpected event of kind %d", (int)event.kind);
        else
            expect_event(&event, expected[--count]);
    }
    assert_int_equal(count, 0);
    history_view_free(view);
}
#define EXPECT_HISTORY_FROM(time, ...)                                                             \
    expect_history_from(time, ARRAY_AND_LENGTH(struct expected_event, __VA_ARGS__))

/* Only the flushes at 10s and 70s have new alerts. */
static void flush_records_each_new_firing_alert_once(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "10s", .group_interval = "30s");

    FIRE("name=a", .starts_at = "-3s");
    run_until("50s");
    FIRE("name=b");
    RESOLVE("name=never_fired");
    run_until("110s");
    reload_same_config(); /* The alerts are not new to the rebuilt group. */
    run_until("170s");

    EXPECT_HISTORY_FROM("0s",
                        { .at = "10s", .kind = HISTORY_FIRING, .alert = "a", .began_s_ago = 13 },
                        { .at = "70s", .kind = HISTORY_FIRING, .alert = "b", .began_s_ago = 20 });
}

/* A client whose clock is ahead resolves an alert with an end slightly in the future. Up to 1s
 * ahead (a), that counts as an explicit resolution, and beyond it (b) as an expiry. */
static void history_treats_end_over_1_s_after_update_as_alert_expiry(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "10s", .group_interval = "30s");
    FIRE("name=a");
    FIRE("name=b");
    run_until("20s");
    RESOLVE("name=a", .starts_at = "0s");
    RESOLVE("name=b", .starts_at = "0s");

    FIRE("name=a", .ends_at = "21s");
    FIRE("name=b", .ends_at = "21s1ms");
    run_until("80s");

    EXPECT_HISTORY_FROM("20s",
                        { .at = "40s", .kind = HISTORY_RESOLVED, .alert = "a", .began_s_ago = 19 },
                        { .at = "40s",
                          .kind = HISTORY_RESOLVED,
                          .alert = "b",
                          .began_s_ago = 19,
                          .text = "because no sender repeated it" });
}

/* The history wrongly ends with a resolution, which the next flush corrects. */
static void firing_alert_last_recorded_as_resolved_is_recorded_again(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "10s", .group_interval = "30s");
    FIRE("name=a");
    run_until("20s");

    history_add_alert(history, fingerprint_of("name=a"),
                      &(struct history_event){ .kind = HISTORY_RESOLVED });
    run_until("80s");

    EXPECT_HISTORY_FROM("21s", { .at = "40s", .kind = HISTORY_FIRING, .alert = "a" });
}

/* Alert a is silenced from 4s on by the fixture's user "me", and c inhibits b from 0s on. The flush
 * at 10s records both causes. Those at 40s and 70s add nothing. */
static void history_records_once_why_an_alert_is_muted(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "10s", .group_interval = "30s",
              .inhibit_rules = CRITICAL_INHIBITS_WARNING);
    const struct str id =
        alert_fixture_silence(&replica, "name=a", /*starts_ms=*/4000, /*ends_ms=*/to_ms("1h"));

    FIRE("name=a");
    FIRE("name=b,severity=warning");
    FIRE("name=c,severity=critical");
    run_until("80s");

    /* The events are added when the first flush ends. */
    EXPECT_HISTORY_FROM("10s1ms",
                        { .at = "10s",
                          .kind = HISTORY_MUTED,
                          .alert = "a",
                          .text = FORMAT("by silence %.*s of me", STR_ARG(id)) },
                        { .at = "10s",
                          .kind = HISTORY_MUTED,
                          .alert = "b",
                          .text = "by an inhibition rule, because of Alert on name=c (critical)" });
}

/* The silence ends at 30s, and the inhibitor fires from 50s to 80s. */
static void each_cause_of_muting_and_its_end_are_recorded(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "10s", .group_interval = "30s",
              .inhibit_rules = CRITICAL_INHIBITS_WARNING);
    const struct str id = silence_for("name=a", "30s");
    FIRE("name=a,severity=warning");
    run_until("50s");
    FIRE("name=c,severity=critical", .ends_at = "80s");
    run_until("75s");
    const struct str second_id = silence_for("name=a", "40s");
    run_until("200s");

    EXPECT_HISTORY_FROM("0s",
                        { .at = "10s", .kind = HISTORY_FIRING, .alert = "a", .began_s_ago = 10 },
                        { .at = "10s",
                          .kind = HISTORY_MUTED,
                          .alert = "a",
                          .text = FORMAT("by silence %.*s of me", STR_ARG(id)) },
                        { .at = "40s", .kind = HISTORY_UNMUTED, .alert = "a" },
                        { .at = "70s", .kind = HISTORY_FIRING, .alert = "c", .began_s_ago = 20 },
                        { .at = "70s",
                          .kind = HISTORY_MUTED,
                          .alert = "a",
                          .text = "by an inhibition rule, because of Alert on name=c (critical)" },
                        { .at = "100s",
                          .kind = HISTORY_MUTED,
                          .alert = "a",
                          .text = FORMAT("by silence %.*s of me", STR_ARG(second_id)) },
                        { .at = "100s",
                          .kind = HISTORY_RESOLVED,
                          .alert = "c",
                          .began_s_ago = 20,
                          .text = HISTORY_EXPIRED_TEXT },
                        { .at = "130s", .kind = HISTORY_UNMUTED, .alert = "a" });
}

/* The flushes of the route that is not muted must not end the muting of the other one. */
static void time_interval_on_one_of_two_routes_is_recorded_once(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "10s", .group_interval = "30s",
              .routes = "[{mute_time_intervals: [always], continue: true}, {receiver: secondary}]",
              .time_intervals = INTERVAL_NAMED_ALWAYS);

    FIRE("name=a");
    run_until("3m");

    assert_true(history_is_muted_by(history, fingerprint_of("name=a"),
                                    STR("for primary by the time interval always")));
    expect_history_from("11s", /*expected=*/NULL, /*count=*/0);
}

/* The child route is always muted. It inherits the fixture's
 * receiver "primary". */
static void history_names_the_time_interval_that_mutes_an_alert(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "10s", .group_interval = "30s",
              .routes = "[{mute_time_intervals: [always]}]",
              .time_intervals = INTERVAL_NAMED_ALWAYS);

    FIRE("name=a");
    run_until("1m");

    EXPECT_HISTORY_FROM("0s",
                        { .at = "10s", .kind = HISTORY_FIRING, .alert = "a", .began_s_ago = 10 },
                        { .at = "10s",
                          .kind = HISTORY_MUTED,
                          .alert = "a",
                          .text = "for primary by the time interval always" });
}

/* The flush at 10s retries until 40s, and only then adds the event. */
static void muting_is_dated_from_the_start_of_a_failing_flush(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "10s", .group_interval = "30s");
    primary_receiver.outcome = SEND_RETRY;
    const struct str id = silence_for("name=a", "1h");

    FIRE("name=a");
    FIRE("name=b");
    run_until("1m");

    EXPECT_HISTORY_FROM("11s", { .at = "40s",
                                 .kind = HISTORY_MUTED,
                                 .alert = "a",
                                 .began_s_ago = 30,
                                 .text = FORMAT("by silence %.*s of me", STR_ARG(id)) });
}

static void history_records_at_most_1000_muted_alerts_per_flush(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "10s", .group_interval = "30s",
              .routes = "[{mute_time_intervals: [always]}]",
              .time_intervals = INTERVAL_NAMED_ALWAYS);

    for (int i = 1; i <= 1001; i++)
        FIRE(FORMAT("name=%04d", i));
    run_until("70s");

    /* Only the last alert is left for the second flush. */
    EXPECT_HISTORY_FROM("11s", { .at = "40s",
                                 .kind = HISTORY_MUTED,
                                 .alert = "1001",
                                 .text = "for primary by the time interval always" });
}

/* The alert began an hour ago, so its group is flushed at once without group_wait. Two silences of
 * the fixture's user "me" match it, and the event names the one with the lower ID. */
static void history_events_have_full_alert_age_and_lowest_silence_id(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "10s", .group_interval = "30s");
    const struct str first_id = silence_for("name=a", "1h");
    const struct str second_id = silence_for("name=a", "1h");
    const struct str lowest_id = str_cmp(first_id, second_id) < 0 ? first_id : second_id;

    FIRE("name=a", .starts_at = "-1h");
    run_pending_work();

    EXPECT_HISTORY_FROM("0s",
                        { .at = "0s", .kind = HISTORY_FIRING, .alert = "a", .began_s_ago = 3600 },
                        { .at = "0s",
                          .kind = HISTORY_MUTED,
                          .alert = "a",
                          .text = FORMAT("by silence %.*s of me", STR_ARG(lowest_id)) });
}

/* The route is always muted, but its only alert arrives resolved. */
static void resolved_alert_is_not_recorded_as_muted(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "10s", .group_interval = "30s",
              .routes = "[{mute_time_intervals: [always]}]",
              .time_intervals = INTERVAL_NAMED_ALWAYS);

    RESOLVE("name=a");
    run_until("1m");

    expect_history_from("0s", /*expected=*/NULL, /*count=*/0);
}

/* It is unknown whether the alert was renewed while the process was down, so the history claims
 * no state for the alert. */
static void alert_that_expires_at_a_restart_is_not_recorded_as_firing(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "10s", .group_interval = "30s");
    FIRE("name=a", .ends_at = "10s");

    set_clock_without_running("10s");
    restore_alerts_saved_at("0s");
    run_pending_work();

    expect_history_from("0s", /*expected=*/NULL, /*count=*/0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(flush_records_each_new_firing_alert_once),
        TEST(history_treats_end_over_1_s_after_update_as_alert_expiry),
        TEST(firing_alert_last_recorded_as_resolved_is_recorded_again),
        TEST(history_records_once_why_an_alert_is_muted),
        TEST(each_cause_of_muting_and_its_end_are_recorded),
        TEST(time_interval_on_one_of_two_routes_is_recorded_once),
        TEST(history_names_the_time_interval_that_mutes_an_alert),
        TEST(muting_is_dated_from_the_start_of_a_failing_flush),
        TEST(history_records_at_most_1000_muted_alerts_per_flush),
        TEST(history_events_have_full_alert_age_and_lowest_silence_id),
        TEST(resolved_alert_is_not_recorded_as_muted),
        TEST(alert_that_expires_at_a_restart_is_not_recorded_as_firing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
