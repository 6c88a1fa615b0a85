/* Tests rotations on one replica. The expected times follow from docs/guides/on-call.md. In the
 * rotation "oncall", "primary" is on duty for the first hour, and "secondary" for the second. */
#include "unit/dispatch/timeline_fixture.h"

#include "silence/override.h"

#define HOURLY(members) "rotation: {start: 2026-01-01 00:00, every: 1h, receivers: " members "}"
#define ONCALL          "- {name: oncall, " HOURLY("[primary, secondary]") "}\n"
#define CLOSES_PAGER    { .mute_action = "send_resolved_when_muted" }

static void give_to(const char *member, const char *from, const char *until)
{
    store_silence(&(struct silence_spec){
        .sets = override_encode(&replica.arena, STR("oncall"), str_c(member)),
        .sets_count = 1,
        .starts_at = wall_at(from),
        .ends_at = wall_at(until),
        .created_by = STR("ann"),
        .comment = STR(""),
    });
}

static void hand_over_pages_the_incoming_and_closes_the_outgoing(void **state)
{
    (void)state;
    CONFIGURE(.receiver = "oncall", .repeat_interval = "40m", .receivers = ONCALL,
              .primary = CLOSES_PAGER);
    FIRE("name=a");
    run_until("1h47m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "30s", .to = "primary", .firing = "a" },
                             { .at = "45m30s", .to = "primary", .firing = "a" },
                             { .at = "1h", .to = "secondary", .firing = "a" },
                             { .at = "1h40m30s", .to = "secondary", .firing = "a" });

    RESOLVE("name=a");
    run_until("1d");
    EXPECT_AMONG_NEW_NOTIFICATIONS({ .at = "1h50m30s", .to = "secondary", .resolved = "a" });
    assert_int_equal(attempts_to("primary"), 3);
    assert_int_equal(attempts_to("secondary"), 3);
    assert_int_equal(groups_count(), 0);
}

static void outgoing_member_without_state_is_left_alone(void **state)
{
    (void)state;
    CONFIGURE(.receiver = "oncall", .receivers = ONCALL, .primary = { .mute_action = "ignore" });
    FIRE("name=a");
    run_until("1h2m");

    FIRE("name=b");
    run_until("1h7m");
    RESOLVE("name=a");
    RESOLVE("name=b");
    run_until("1h59m");
    assert_int_equal(attempts_to("primary"), 1);
    EXPECT_NEW_NOTIFICATIONS({ .at = "1h10m30s", .to = "secondary", .resolved = "a, b" });
}

/* A restart during the attempt, which takes 2 ms, repeats it. */
static void restart_at_a_hand_over_loses_no_page(void **state)
{
    static const struct {
        const char *at;
        size_t attempts;
    } restarts[] = { { "59m55s", 1 }, { "59m59s999ms", 1 }, { "1h1ms", 2 }, { "1h10s", 1 } };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(restarts); i++) {
        reset_fixture();
        CONFIGURE(.receiver = "oncall", .group_wait = "5s", .receivers = ONCALL);
        run_until("59m54s");
        FIRE("name=a");
        run_until(restarts[i].at);
        restart_from_journal();
        run_until("1h6m");
        assert_int_equal(attempts_to("secondary"), restarts[i].attempts);
    }
}

static void acknowledged_alert_waits_for_the_end_of_the_ack(void **state)
{
    (void)state;
    CONFIGURE(.receiver = "oncall", .receivers = ONCALL);
    FIRE("name=a");
    run_until("10m");
    acknowledge_for("name=a", "1h13m");
    run_until("1h50m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1h25m30s", .to = "secondary", .firing = "a" });
}

static void member_is_paged_again_after_an_override(void **state)
{
    (void)state;
    CONFIGURE(.receiver = "oncall", .receivers = ONCALL);
    FIRE("name=a");
    give_to("secondary", "12m", "22m");
    give_to("primary", "32m", "42m");
    give_to("tertiary", "46m", "52m");
    run_until("59m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "30s", .to = "primary", .firing = "a" },
                             { .at = "12m", .to = "secondary", .firing = "a" },
                             { .at = "22m", .to = "primary", .firing = "a" });
}

static void own_integrations_stay_and_steps_are_inherited(void **state)
{
    (void)state;
    CONFIGURE(.receiver = "blackhole", .escalation = "[{after: 10m, receiver: backup}]",
              .routes = "[{receiver: oncall}]",
              .receivers = ONCALL "- {name: backup, webhook_configs: [{url: 'http://x/'}], " HOURLY(
                  "[tertiary, primary]") "}\n");
    FIRE("name=a");
    run_until("30m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "30s", .to = "primary", .firing = "a" },
                             { .at = "10m30s", .to = "backup", .firing = "a" },
                             { .at = "10m30s", .to = "tertiary", .firing = "a" });
}

static void member_is_paged_again_before_a_postponed_step(void **state)
{
    (void)state;
    CONFIGURE(.receiver = "oncall", .escalation = "[{after: 10m, receiver: tertiary}]",
              .receivers = ONCALL);
    FIRE("name=a");
    run_until("1m");
    acknowledge_for("name=a", "21m");
    run_until("50m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "25m30s", .to = "primary", .firing = "a" },
                             { .at = "35m30s", .to = "tertiary", .firing = "a" });
}

static void failure_of_the_member_starts_the_fallback_of_the_owner(void **state)
{
    (void)state;
    primary_receiver.outcome = SEND_RETRY;
    CONFIGURE(.receiver = "oncall",
              .receivers = "- {name: oncall, fallback: {receiver: tertiary, after: 7m}, " HOURLY(
                  "[primary, secondary]") "}\n");
    FIRE("name=a");
    run_until("1h30m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "7m30s", .to = "tertiary", .firing = "a" },
                             { .at = "1h", .to = "secondary", .firing = "a" });
}

static void rotation_can_be_a_fallback(void **state)
{
    (void)state;
    primary_receiver.outcome = SEND_RETRY;
    CONFIGURE(.primary = { .fallback = "{receiver: oncall, after: 2m}" },
              .receivers = "- {name: oncall, " HOURLY("[secondary, tertiary]") "}\n");
    FIRE("name=a");
    run_until("1h30m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "2m30s", .to = "secondary", .firing = "a" },
                             { .at = "1h", .to = "tertiary", .firing = "a" });
}

static void reload_does_not_postpone_a_step_that_a_member_has_got(void **state)
{
    (void)state;
    CONFIGURE(.escalation = "[{after: 10m, receiver: oncall}, {after: 30m, receiver: tertiary}]",
              .receivers = "- {name: oncall, " HOURLY("[secondary, blackhole]") "}\n");
    FIRE("name=a");
    run_until("12m");
    silence_for("name=a", "10m");
    reload_same_config();
    run_until("50m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "30m30s", .to = "tertiary", .firing = "a" });
}

/* The route's own group is counted too. */
static void member_has_a_group_only_while_on_duty_or_open(void **state)
{
    (void)state;
    CONFIGURE(.receiver = "oncall",
              .receivers = "- {name: oncall, " HOURLY("[primary, secondary, tertiary]") "}\n");
    FIRE("name=a");
    run_until("50m");
    assert_int_equal(groups_count(), 2);

    silence_for("name=a", "80m");
    run_until("2h20m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "2h10m30s", .to = "tertiary", .firing = "a" });
    assert_int_equal(groups_count(), 3);

    reload_same_config();
    run_until("2h21m");
    assert_int_equal(groups_count(), 2);
    RESOLVE("name=a");
    run_until("2h30m");
    EXPECT_AMONG_NEW_NOTIFICATIONS({ .to = "primary", .resolved = "a" },
                                   { .to = "tertiary", .resolved = "a" });
    assert_int_equal(groups_count(), 0);
}

/* "tertiary" stands for the phone of "ann", who has the first and the third hour. */
#define ANN_AND_SECONDARY                                                                          \
    "- {name: ann, webhook_configs: [{url: 'http://x/'}],\n"                                       \
    "   escalation: [{after: 3m, receiver: tertiary}, {after: 6m, receiver: tertiary}]}\n"         \
    "- {name: oncall, " HOURLY("[ann, secondary]") "}\n"

static void member_has_steps_beside_those_of_the_route(void **state)
{
    (void)state;
    CONFIGURE(.receiver = "oncall", .escalation = "[{after: 15m, receiver: primary}]",
              .receivers = ANN_AND_SECONDARY);
    FIRE("name=a");
    run_until("4m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "30s", .to = "ann", .firing = "a" },
                             { .at = "3m30s", .to = "tertiary", .firing = "a" });

    restart_from_journal();
    run_until("50m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "6m30s", .to = "tertiary", .firing = "a" },
                             { .at = "15m30s", .to = "primary", .firing = "a" });
}

static void steps_of_a_member_end_and_start_again_with_its_duty(void **state)
{
    (void)state;
    CONFIGURE(.receiver = "oncall", .receivers = ANN_AND_SECONDARY);
    run_until("55m");
    FIRE("name=a");
    run_until("1h59m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "55m30s", .to = "ann", .firing = "a" },
                             { .at = "58m30s", .to = "tertiary", .firing = "a" },
                             { .at = "1h", .to = "secondary", .firing = "a" });

    run_until("2h30m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "2h", .to = "ann", .firing = "a" },
                             { .at = "2h3m", .to = "tertiary", .firing = "a" },
                             { .at = "2h6m", .to = "tertiary", .firing = "a" });
}

static void steps_of_a_member_follow_acknowledgements(void **state)
{
    (void)state;
    CONFIGURE(.receiver = "oncall", .receivers = ANN_AND_SECONDARY);
    FIRE("name=a");
    run_until("1m");
    acknowledge_for("name=a", "12m");
    run_until("25m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "15m30s", .to = "ann", .firing = "a" },
                             { .at = "18m30s", .to = "tertiary", .firing = "a" },
                             { .at = "21m30s", .to = "tertiary", .firing = "a" });

    acknowledge_for("name=a", "8m");
    run_until("50m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "35m30s", .to = "ann", .firing = "a" },
                             { .at = "38m30s", .to = "tertiary", .firing = "a" },
                             { .at = "41m30s", .to = "tertiary", .firing = "a" });
}

static void member_is_paged_again_before_its_steps_resume(void **state)
{
    (void)state;
    CONFIGURE(.receiver = "oncall", .receivers = ANN_AND_SECONDARY);
    FIRE("name=a");
    run_until("4m");
    silence_for("name=a", "8m");
    run_until("50m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "15m30s", .to = "ann", .firing = "a" },
                             { .at = "18m30s", .to = "tertiary", .firing = "a" });
}

static void steps_of_a_member_count_from_its_own_page(void **state)
{
    (void)state;
    CONFIGURE(.escalation = "[{after: 12m, receiver: oncall}]", .receivers = ANN_AND_SECONDARY);
    FIRE("name=a");
    run_until("1m");
    run_until("50m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "12m30s", .to = "ann", .firing = "a" },
                             { .at = "15m30s", .to = "tertiary", .firing = "a" },
                             { .at = "18m30s", .to = "tertiary", .firing = "a" });

    reset_fixture();
    CONFIGURE(.primary.fallback = "{receiver: oncall, after: 2m}", .receivers = ANN_AND_SECONDARY);
    primary_receiver.outcome = SEND_RETRY;
    FIRE("name=a");
    run_until("6m");
    EXPECT_AMONG_NEW_NOTIFICATIONS({ .at = "2m30s", .to = "ann", .firing = "a" },
                                   { .at = "5m30s", .to = "tertiary", .firing = "a" });
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(hand_over_pages_the_incoming_and_closes_the_outgoing),
        TEST(outgoing_member_without_state_is_left_alone),
        TEST(restart_at_a_hand_over_loses_no_page),
        TEST(acknowledged_alert_waits_for_the_end_of_the_ack),
        TEST(member_is_paged_again_after_an_override),
        TEST(own_integrations_stay_and_steps_are_inherited),
        TEST(member_is_paged_again_before_a_postponed_step),
        TEST(failure_of_the_member_starts_the_fallback_of_the_owner),
        TEST(rotation_can_be_a_fallback),
        TEST(member_is_paged_again_before_its_steps_resume),
        TEST(member_has_steps_beside_those_of_the_route),
        TEST(steps_of_a_member_end_and_start_again_with_its_duty),
        TEST(steps_of_a_member_follow_acknowledgements),
        TEST(steps_of_a_member_count_from_its_own_page),
        TEST(member_has_a_group_only_while_on_duty_or_open),
        TEST(reload_does_not_postpone_a_step_that_a_member_has_got),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
