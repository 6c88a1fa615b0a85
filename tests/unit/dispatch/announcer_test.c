/* Tests announcements on one replica. The expected values come from docs/guides/on-call.md. */
#include "unit/dispatch/timeline_fixture.h"

#include "silence/override.h"

#define EVERYTHING "{changes: [silences, acks, overrides]}"

/* "secondary" is the subscriber. */
static void start(const char *announce)
{
    alert_fixture_configure(
        &replica,
        FORMAT("route: {receiver: db}\n"
               "receivers:\n"
               "- {name: db, labels: {team: db}}\n"
               "- {name: web, labels: {team: web}}\n"
               "- {name: secondary, webhook_configs: [{url: 'http://x/'}], announce: %s}\n",
               announce));
    run_pending_work();
}

/* "primary" has the first hour of the rotation. "tertiary" subscribes to `of_team`. */
static void start_rotation(const char *members, const char *of_rotation, const char *of_team)
{
    alert_fixture_configure(
        &replica,
        FORMAT("route: {receiver: none, routes: [{matchers: [to=oncall], receiver: oncall}]}\n"
               "receivers:\n"
               "- {name: none}\n"
               "- {name: oncall, announce: {changes: [%s]},\n"
               "   rotation: {start: 2026-01-01 00:00, every: 1h, receivers: [%s]}}\n"
               "- {name: primary, webhook_configs: [{url: 'http://x/'}],\n"
               "   pagerduty_configs: [{routing_key: x}]}\n"
               "- {name: secondary, webhook_configs: [{url: 'http://x/'}]}\n"
               "- {name: tertiary, webhook_configs: [{url: 'http://x/'}], announce: {changes: "
               "[%s]}}\n",
               of_rotation, members, of_team));
}

static void create_override(const char *rotation, const char *member)
{
    store_silence(&(struct silence_spec){
        .sets = override_encode(&replica.arena, str_c(rotation), str_c(member)),
        .sets_count = 1,
        .starts_at = wall_at("20m"),
        .ends_at = wall_at("40m"),
        .created_by = STR("bob"),
    });
}

static const struct notification *last_to(const char *receiver)
{
    size_t i = replica.sent_count;
    while (i > 0 && !str_eq(replica.sent[i - 1].receiver, str_c(receiver)))
        i--;
    assert_true(i > 0);
    return replica.sent[i - 1].notification;
}

/* Checks that the last message to a receiver has an alert whose annotation contains a text. */
static void expect_text(const char *receiver, const char *name, const char *annotation,
                        const char *part)
{
    const struct notification *last = last_to(receiver);
    for (size_t i = 0; i < last->alerts_count; i++) {
        const struct alert *alert = last->alerts[i].alert;
        const struct str text =
            labels_get(alert_annotations(alert, &replica.arena), str_c(annotation));
        if (str_eq(alert_label_value(alert, STR("alertname")), str_c(name)) &&
            str_contains(text, str_c(part)))
            return;
    }
    fail_msg("no %s with %s", name, part);
}

static void expect_item(const char *name, const char *part)
{
    expect_text("secondary", name, "summary", part);
}

static void labels_leave_out_only_what_cannot_concern_them([[maybe_unused]] void **state)
{
    start("{changes: [silences, acks, overrides], labels: {team: db}}");
    FIRE("team=db,severity=critical");
    FIRE("team=web,severity=critical");
    silence_for("team=web", "1h");
    silence_for("job=x,team=web", "1h");
    acknowledge_for("team=web,severity=critical", "4h");
    create_override("web", "second");
    run_until("1m");
    assert_int_equal(attempts_to("secondary"), 0);

    silence_for("severity=critical", "30d");
    acknowledge_for("team=db,severity=critical", "4h");
    create_override("db", "second");
    run_until("2m");
    assert_int_equal(attempts_to("secondary"), 1);
    expect_item("SilenceCreated",
                " silenced {severity=\"critical\"} (2 firing alerts) until 2026-01-31 00:01 UTC");
    expect_item("AckCreated", " acknowledged 1 alert {severity=\"critical\", team=\"db\"} until "
                              "2026-01-01 04:01 UTC");
    expect_item("OverrideCreated", "bob put second on duty for db from 2026-01-01 00:20 UTC until "
                                   "2026-01-01 00:40 UTC");
}

static void early_end_is_announced_only_for_the_listed_changes([[maybe_unused]] void **state)
{
    start("{changes: [silences]}");
    const struct str id = silence_for("job=x", "1h");
    run_until("10m");

    struct silence_changes changes;
    assert_true(silence_store_expire(replica.silences, wall_now(), id, &changes, &(struct err){}));
    silence_store_apply(replica.silences, &changes);
    silence_changes_deinit(&changes);
    create_override("db", "second");
    run_until("1d");
    EXPECT_NEW_NOTIFICATIONS({ .at = "10m5s", .to = "secondary", .firing = "SilenceEnded" });
    expect_item("SilenceEnded",
                "{job=\"x\"} (0 firing alerts) ended early at 2026-01-01 00:10 UTC");
}

static void alerts_are_counted_at_the_time_of_the_change([[maybe_unused]] void **state)
{
    start(EVERYTHING);
    FIRE("job=x");
    silence_for("job=x", "1h");
    silence_for("job=y", "1h");
    run_until("2s");
    RESOLVE("job=x");
    FIRE("job=y");
    run_until("1m");
    expect_item("SilenceCreated", "{job=\"x\"} (1 firing alert)");
    expect_item("SilenceCreated", "{job=\"y\"} (0 firing alerts)");
}

static void nothing_mutes_an_announcement([[maybe_unused]] void **state)
{
    start(EVERYTHING);
    silence_for("alertname=SilenceCreated", "1h");
    run_until("1m");
    assert_int_equal(attempts_to("secondary"), 1);
}

/* A change every second for 90 s gives one message after a minute, and one after the pause. */
static void burst_is_one_message_for_each_minute([[maybe_unused]] void **state)
{
    start(EVERYTHING);
    run_until("1s");
    for (int second = 1; second <= 90; second++) {
        silence_for(FORMAT("job=%d", second), "1h");
        run_for("1s");
    }
    assert_int_equal(attempts_to("secondary"), 1);
    expect_item("ManyChanges", "10 more changes");

    run_until("5m");
    assert_int_equal(attempts_to("secondary"), 2);
    assert_int_equal(last_to("secondary")->alerts_count, 30);

    recreate_dispatcher();
    start(EVERYTHING);
    run_until("1h");
    assert_int_equal(attempts_to("secondary"), 2);
}

/* An earlier version has announced the first silence, which left no trace in the log. */
static void later_restart_does_not_announce_changes_from_before_the_upgrade(
    [[maybe_unused]] void **state)
{
    silence_for("job=earlier", "1d");
    run_until("1s");
    start(EVERYTHING);
    silence_for("job=sent", "1d");
    run_until("1m");
    silence_for("job=unsent", "1d");
    run_until("1m1s");
    assert_int_equal(attempts_to("secondary"), 1);

    recreate_dispatcher();
    start(EVERYTHING);
    run_until("1h");
    assert_int_equal(attempts_to("secondary"), 2);
    assert_int_equal(last_to("secondary")->alerts_count, 1);
    expect_item("SilenceCreated", "unsent");
}

static void restart_announces_only_what_is_recent_and_unsent([[maybe_unused]] void **state)
{
    silence_for("job=earlier", "1d");
    run_until("1s");
    start(EVERYTHING);
    silence_for("job=sent", "1d");
    run_until("1m");
    assert_int_equal(last_to("secondary")->alerts_count, 1);

    run_until("20m");
    silence_for("job=sent_later", "1d");
    run_until("21m");
    silence_for("job=unsent", "1d");
    run_until("21m1s");
    recreate_dispatcher();
    start(EVERYTHING);
    run_until("1h");
    EXPECT_NEW_NOTIFICATIONS({ .to = "secondary", .firing = "SilenceCreated" });
    expect_item("SilenceCreated", "unsent");
}

static void broken_subscriber_is_retried_for_a_limited_time([[maybe_unused]] void **state)
{
    start(EVERYTHING);
    secondary_receiver.outcome = SEND_RETRY;
    create_override("db", "second");
    run_until("1d");
    assert_in_range(replica.sent[replica.sent_count - 1].at_ms, to_ms("14m"), to_ms("16m10s"));
}

static void hand_over_reaches_both_members_and_the_team([[maybe_unused]] void **state)
{
    start_rotation("primary, secondary", "shifts", "shifts");
    run_until("1m");
    EXPECT_AMONG_NEW_NOTIFICATIONS({ .to = "primary", .firing = "ShiftBegan" },
                                   { .to = "tertiary", .firing = "ShiftBegan" });
    assert_int_equal(replica.sent_count, 2);

    FIRE("name=a");
    acknowledge_for("name=a", "4h");
    recreate_dispatcher();
    start_rotation("primary, secondary", "shifts", "shifts");
    run_until("1h30m");
    EXPECT_AMONG_NEW_NOTIFICATIONS({ .at = "1h5s", .to = "primary", .firing = "ShiftEnded" },
                                   { .at = "1h5s", .to = "secondary", .firing = "ShiftBegan" },
                                   { .at = "1h5s", .to = "tertiary", .firing = "ShiftBegan" });
    assert_int_equal(replica.sent_count, 5);
    expect_item("ShiftBegan", "secondary is on duty for oncall until 2026-01-01 02:00 UTC");
    expect_text("secondary", "ShiftBegan", "description", "acknowledged 1 alert {name=\"a\"}");
}

static void member_that_cannot_be_reached_is_reported([[maybe_unused]] void **state)
{
    primary_receiver.outcome = SEND_FAIL;
    start_rotation("primary, secondary", "shifts", "acks");
    run_until("7m");

    struct builtin_failing_receivers failing;
    assert_true(reporter_take_failing_receivers(replica.reporter, &failing));
    assert_int_equal(failing.n, 1);
    ASSERT_STR(failing.v[0].name, "primary");
    assert_true(mono_before(replica.now, failing.v[0].until));
}

static void long_shift_is_announced_once([[maybe_unused]] void **state)
{
    start_rotation("primary", "shifts", "shifts");
    for (int day = 0; day < 8; day++) {
        run_for("1d");
        size_t cursor = 0;
        assert_false(nflog_gc(replica.log, wall_now(), &cursor, SIZE_MAX));
    }
    assert_int_equal(replica.sent_count, 2);
}

static void override_and_reload_change_the_duty_too([[maybe_unused]] void **state)
{
    start_rotation("primary, secondary", "shifts", "overrides");
    run_until("1m");
    create_override("oncall", "secondary");
    run_until("10m");
    run_until("45m");
    EXPECT_AMONG_NEW_NOTIFICATIONS({ .at = "20m5s", .to = "secondary", .firing = "ShiftBegan" },
                                   { .at = "40m5s", .to = "primary", .firing = "ShiftBegan" });
    assert_int_equal(attempts_to("tertiary"), 1);

    start_rotation("secondary", "shifts", "overrides");
    run_until("50m");
    EXPECT_AMONG_NEW_NOTIFICATIONS({ .to = "primary", .firing = "ShiftEnded" },
                                   { .to = "secondary", .firing = "ShiftBegan" },
                                   { .to = "tertiary", .firing = "ShiftBegan" });
}

static void member_on_duty_gets_the_changes_of_its_rotation([[maybe_unused]] void **state)
{
    start_rotation("primary, secondary", "silences", "acks");
    silence_for("job=x", "1h");
    run_until("1m");
    EXPECT_NEW_NOTIFICATIONS({ .to = "primary", .firing = "SilenceCreated" });
}

int main()
{
    const struct CMUnitTest tests[] = {
        TEST(labels_leave_out_only_what_cannot_concern_them),
        TEST(early_end_is_announced_only_for_the_listed_changes),
        TEST(alerts_are_counted_at_the_time_of_the_change),
        TEST(nothing_mutes_an_announcement),
        TEST(burst_is_one_message_for_each_minute),
        TEST(later_restart_does_not_announce_changes_from_before_the_upgrade),
        TEST(restart_announces_only_what_is_recent_and_unsent),
        TEST(broken_subscriber_is_retried_for_a_limited_time),
        TEST(hand_over_reaches_both_members_and_the_team),
        TEST(member_that_cannot_be_reached_is_reported),
        TEST(long_shift_is_announced_once),
        TEST(override_and_reload_change_the_duty_too),
        TEST(member_on_duty_gets_the_changes_of_its_rotation),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
