/* Tests the events that the dispatcher adds to the history. The expected times are those at which
 * each test changes the muting. */
#include "unit/dispatch/timeline_fixture.h"

struct expected_event {
    const char *at; /* Rounded down to a second. */
    enum history_kind kind;
    const char *alert, *text;
    int began_s_ago; /* The age of the firing or resolution that the flush has found. */
};

static void expect_event(const struct history_event *event, struct expected_event expected)
{
    assert_int_equal(event->kind, expected.kind);
    assert_int_equal(event->at / 1000, wall_at(expected.at).s);
    ASSERT_STR(labels_get(event->labels, STR("name")), expected.alert);
    ASSERT_STR(event->text, expected.text ? expected.text : "");
    assert_int_equal((int)(event->seconds + 0.5), expected.began_s_ago);
}

/* Checks all events from a time on, except for outcomes and settings. The history lists the newest first. */
static void expect_history_from(const char *time, const struct expected_event *expected,
                                size_t count)
{
    const wall_ms from = wire_time_to_ms(wall_at(time));
    struct history_view *view = history_view(history);
    struct history_event event;
    while (history_view_next(view, &replica.arena, &event) && event.at >= from) {
        if (event.kind == HISTORY_OUTCOME || event.kind == HISTORY_SETTINGS)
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

#define BY_SILENCE(id) FORMAT("by silence %.*s of me, \"c\"", STR_ARG(id))
#define BY_INHIBITION  "by an inhibition rule, because of Alert on name=c (critical)"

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

/* All changes lie between the flushes at 10s and 5m10s. The second silence is planned ahead, and
 * a client expires the third. */
static void silence_is_recorded_when_it_starts_and_ends(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "10s", .group_interval = "5m");
    FIRE("name=a");
    FIRE("name=b");
    run_until("30s");
    const struct str first = silence_for("name=a", "20s");
    const struct str second = alert_fixture_silence(&replica, "name=b", to_ms("1m"), to_ms("80s"));
    run_until("3m");
    const struct str third = silence_for("name=a", "1h");
    run_until("4m");
    struct silence_changes changes;
    assert_true(
        silence_store_expire(replica.silences, wall_now(), third, &changes, &(struct err){ 0 }));
    silence_store_apply(replica.silences, &changes);
    silence_changes_deinit(&changes);
    run_until("11m");

    EXPECT_HISTORY_FROM(
        "11s", { .at = "30s", .kind = HISTORY_MUTED, .alert = "a", .text = BY_SILENCE(first) },
        { .at = "50s", .kind = HISTORY_UNMUTED, .alert = "a" },
        { .at = "90s", .kind = HISTORY_MUTED, .alert = "b", .text = BY_SILENCE(second) },
        { .at = "110s", .kind = HISTORY_UNMUTED, .alert = "b" },
        { .at = "3m", .kind = HISTORY_MUTED, .alert = "a", .text = BY_SILENCE(third) },
        { .at = "4m", .kind = HISTORY_UNMUTED, .alert = "a" });
}

static void silence_without_an_exact_matcher_is_recorded(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "10s", .group_interval = "5m");
    FIRE("name=apple");
    FIRE("name=pear");
    run_until("30s");
    struct matcher matcher = { .op = MATCH_RE, .name = STR("name"), .value = STR(".*pp.*") };
    store_silence(&(struct silence_spec){ .sets = &(struct matchers){ &matcher, 1 },
                                          .sets_count = 1,
                                          .starts_at = wall_now(),
                                          .ends_at = wall_at("50s"),
                                          .created_by = STR("me") });

    run_until("31s");
    assert_int_equal(history_last_of(history, fingerprint_of("name=apple")), HISTORY_MUTED);
    run_until("1m");
    EXPECT_HISTORY_FROM("31s", { .at = "50s", .kind = HISTORY_UNMUTED, .alert = "apple" });
}

/* The inhibitor c is renewed once and then expires. The second time, it is resolved. A silence
 * takes its place meanwhile. */
static void inhibition_is_recorded_when_it_starts_and_ends(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "10s", .group_interval = "5m",
              .inhibit_rules = "[{source_matchers: [severity=critical], "
                               "target_matchers: [severity=warning], equal: [host]}]");
    FIRE("name=a,severity=warning");
    FIRE("name=b,severity=warning,host=other");
    run_until("30s");
    FIRE("name=c,severity=critical", .ends_at = "40s");
    run_until("35s");
    FIRE("name=c,severity=critical", .starts_at = "30s", .ends_at = "50s");
    run_until("1m");
    FIRE("name=c,severity=critical");
    run_until("70s");
    const struct str id = silence_for("name=a", "10s");
    run_until("2m");
    RESOLVE("name=c,severity=critical", .starts_at = "1m");
    run_until("11m");

    EXPECT_HISTORY_FROM(
        "11s", { .at = "30s", .kind = HISTORY_MUTED, .alert = "a", .text = BY_INHIBITION },
        { .at = "50s", .kind = HISTORY_UNMUTED, .alert = "a" },
        { .at = "60s", .kind = HISTORY_MUTED, .alert = "a", .text = BY_INHIBITION },
        { .at = "70s", .kind = HISTORY_MUTED, .alert = "a", .text = BY_SILENCE(id) },
        { .at = "80s", .kind = HISTORY_MUTED, .alert = "a", .text = BY_INHIBITION },
        { .at = "2m", .kind = HISTORY_UNMUTED, .alert = "a" });
}

/* Ten sources start together and end one by one. */
static void inhibition_by_many_sources_lasts_until_the_last_ends(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "10s", .group_interval = "5m",
              .inhibit_rules = CRITICAL_INHIBITS_WARNING);
    FIRE("name=a,severity=warning");
    run_until("30s");
    for (int i = 0; i < 10; i++)
        FIRE(FORMAT("name=c%d,severity=critical", i), .ends_at = FORMAT("%ds", 60 + i));

    run_until("31s");
    assert_int_equal(history_last_of(history, fingerprint_of("name=a,severity=warning")),
                     HISTORY_MUTED);
    run_until("2m");
    EXPECT_HISTORY_FROM("32s", { .at = "69s", .kind = HISTORY_UNMUTED, .alert = "a" });
}

/* Each batch of resolutions would otherwise name a source of the next one as the new cause. */
static void sources_that_end_in_a_burst_cause_one_event_for_a_target(void **state)
{
    (void)state;
    enum { BATCHES = 4, BATCH_SOURCES = 50 };
    enable_history();
    CONFIGURE(.group_wait = "10s", .group_interval = "5m",
              .inhibit_rules = "[{source_matchers: [severity=critical], "
                               "target_matchers: [severity=warning], equal: [team]}]");
    FIRE("name=a,severity=warning,team=9");
    for (int i = 0; i < BATCHES * BATCH_SOURCES; i++)
        FIRE(FORMAT("name=c%d,severity=critical,team=%d", i, i % BATCH_SOURCES));

    for (int batch = BATCHES; batch-- > 0;) { /* The history names the newest source. */
        run_until(FORMAT("%dms", 60000 - 20 * batch));
        for (int i = batch * BATCH_SOURCES; i < (batch + 1) * BATCH_SOURCES; i++)
            RESOLVE(FORMAT("name=c%d,severity=critical,team=%d", i, i % BATCH_SOURCES));
    }
    run_until("61s");

    const fingerprint target = fingerprint_of("name=a,severity=warning,team=9");
    struct history_view *view = history_view(history);
    history_view_select_alert(view, target);
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct history_event last, previous;
    assert_true(history_view_next(view, &arena, &last));
    assert_true(history_view_next(view, &arena, &previous));
    assert_int_equal(last.kind, HISTORY_UNMUTED);
    assert_true(last.at - previous.at > 40'000);
    arena_deinit(&arena);
    history_view_free(view);
}

static void alert_that_starts_silenced_is_unmuted_before_its_first_flush(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "30s", .group_interval = "5m");
    const struct str id = silence_for("name=a", "20s");
    run_until("5s");
    FIRE("name=a");
    run_until("1m");

    EXPECT_HISTORY_FROM("0s", { .at = "5s", .kind = HISTORY_FIRING, .alert = "a" },
                        { .at = "5s", .kind = HISTORY_MUTED, .alert = "a", .text = BY_SILENCE(id) },
                        { .at = "20s", .kind = HISTORY_UNMUTED, .alert = "a" });
}

static void reload_that_removes_an_inhibition_is_recorded(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "10s", .group_interval = "5m",
              .inhibit_rules = CRITICAL_INHIBITS_WARNING);
    FIRE("name=a,severity=warning");
    FIRE("name=c,severity=critical");
    run_until("1m");
    CONFIGURE(.group_wait = "10s", .group_interval = "5m");
    run_until("61s");

    EXPECT_HISTORY_FROM("11s", { .at = "1m", .kind = HISTORY_UNMUTED, .alert = "a" });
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

/* The child route inherits the fixture's receiver "primary". */
static void time_interval_is_recorded_when_it_starts_and_ends(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "10s", .group_interval = "5m",
              .routes = "[{mute_time_intervals: [night]}]",
              .time_intervals = "[{name: night, time_intervals: "
                                "[{times: [{start_time: '00:01', end_time: '00:03'}]}]}]");

    FIRE("name=a");
    run_until("6m");

    EXPECT_HISTORY_FROM("11s",
                        { .at = "1m",
                          .kind = HISTORY_MUTED,
                          .alert = "a",
                          .text = "for primary by the time interval night" },
                        { .at = "3m", .kind = HISTORY_UNMUTED, .alert = "a" });
}

static void silence_of_thousands_of_alerts_is_recorded_within_a_second(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.group_wait = "1h", .group_interval = "1h");
    for (int i = 0; i < 3000; i++)
        FIRE(FORMAT("name=%d,team=%d", i, i % 3 > 0));
    run_until("10s");

    silence_for("team=1", "1h");
    run_until("11s");

    for (int i = 0; i < 3000; i++) {
        const fingerprint fp = fingerprint_of(FORMAT("name=%d,team=%d", i, i % 3 > 0));
        assert_int_equal(history_last_of(history, fp) == HISTORY_MUTED, i % 3 > 0);
    }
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
    run_until("1s");

    EXPECT_HISTORY_FROM(
        "0s", { .at = "0s", .kind = HISTORY_FIRING, .alert = "a", .began_s_ago = 3600 },
        { .at = "0s", .kind = HISTORY_MUTED, .alert = "a", .text = BY_SILENCE(lowest_id) });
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

static void inactive_route_is_recorded_as_outside_its_intervals(void **state)
{
    (void)state;
    enable_history();
    CONFIGURE(.routes = "[{active_time_intervals: [past, old]}]",
              .time_intervals = "[{name: past, time_intervals: [{years: ['2001']}]},"
                                " {name: old, time_intervals: [{years: ['2002']}]}]");

    FIRE("name=a");
    run_until("1m");

    assert_true(history_is_muted_by(history, fingerprint_of("name=a"),
                                    STR("for primary outside the time interval past or old")));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(flush_records_each_new_firing_alert_once),
        TEST(history_treats_end_over_1_s_after_update_as_alert_expiry),
        TEST(firing_alert_last_recorded_as_resolved_is_recorded_again),
        TEST(silence_is_recorded_when_it_starts_and_ends),
        TEST(silence_without_an_exact_matcher_is_recorded),
        TEST(inhibition_is_recorded_when_it_starts_and_ends),
        TEST(inhibition_by_many_sources_lasts_until_the_last_ends),
        TEST(sources_that_end_in_a_burst_cause_one_event_for_a_target),
        TEST(alert_that_starts_silenced_is_unmuted_before_its_first_flush),
        TEST(reload_that_removes_an_inhibition_is_recorded),
        TEST(time_interval_on_one_of_two_routes_is_recorded_once),
        TEST(time_interval_is_recorded_when_it_starts_and_ends),
        TEST(silence_of_thousands_of_alerts_is_recorded_within_a_second),
        TEST(history_events_have_full_alert_age_and_lowest_silence_id),
        TEST(resolved_alert_is_not_recorded_as_muted),
        TEST(alert_that_expires_at_a_restart_is_not_recorded_as_firing),
        TEST(inactive_route_is_recorded_as_outside_its_intervals),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
