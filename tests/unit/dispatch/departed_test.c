/* Tests the open alerts that a new configuration takes from a receiver. The expected notifications
 * follow from rule 10 of docs/developers/internals/alert-status.md, with default timers. */
#include "unit/dispatch/timeline_fixture.h"

#define A_TO_SECONDARY "[{matchers: [name=a], receiver: secondary}]"

static void former_pager_gets_the_resolution([[maybe_unused]] void **state)
{
    for (int restarts = 0; restarts <= 1; restarts++) {
        reset_fixture();
        CONFIGURE(.group_by = "[name]");
        FIRE("name=a");
        run_until("1m");
        CONFIGURE(.group_by = "[name]", .routes = A_TO_SECONDARY);
        run_until("2m");
        if (restarts)
            restart_from_journal();

        /* That is longer than the two repeat intervals for which a log entry lives. */
        run_until("9h");
        assert_int_equal(attempts_to("primary"), 1);
        RESOLVE("name=a");
        run_until("9h5m");
        assert_int_equal(attempts_to("primary"), 2);
        EXPECT_AMONG_NEW_NOTIFICATIONS({ .to = "primary", .resolved = "a" });
        run_until("1d");
        assert_int_equal(attempts_to("primary"), 2);
    }
}

static void resolution_does_not_close_what_still_fires([[maybe_unused]] void **state)
{
    CONFIGURE(.group_wait = "30s");
    FIRE("name=a");
    FIRE("name=b");
    run_until("1m");
    CONFIGURE(.routes = A_TO_SECONDARY);
    run_until("2m");

    RESOLVE("name=a");
    run_until("1h");
    EXPECT_AMONG_NEW_NOTIFICATIONS({ .to = "primary", .firing = "b", .resolved = "a" });
    assert_int_equal(attempts_to("primary"), 2);
}

static void former_chat_only_records_the_end([[maybe_unused]] void **state)
{
    CONFIGURE(.primary.mute_action = "ignore");
    FIRE("name=a");
    run_until("1m");
    CONFIGURE(.primary.mute_action = "ignore", .routes = A_TO_SECONDARY);
    RESOLVE("name=a");
    run_until("10m");
    assert_int_equal(attempts_to("primary"), 1);

    CONFIGURE(.primary.mute_action = "ignore");
    FIRE("name=a");
    run_until("11m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "10m30s", .to = "primary", .firing = "a" });
}

#define ONCALL(members)                                                                            \
    "- {name: oncall, rotation: {start: 2026-01-01 00:00, every: 1w, receivers: " members "}}\n"

static void removed_member_gets_the_resolution([[maybe_unused]] void **state)
{
    CONFIGURE(.receiver = "oncall", .receivers = ONCALL("[primary, secondary]"));
    FIRE("name=a");
    run_until("1m");
    CONFIGURE(.receiver = "oncall", .receivers = ONCALL("[secondary, tertiary]"));
    run_until("2m");

    RESOLVE("name=a");
    run_until("7m");
    EXPECT_AMONG_NEW_NOTIFICATIONS({ .to = "primary", .resolved = "a" });
}

static void labels_are_read_from_a_group_key([[maybe_unused]] void **state)
{
    const struct labels labels = route_labels_of_key(
        &replica.arena, STR("{}/{a=\"}:{\\\"\"}/rotation{to=\"x\"}:{b=\"}:{\", c=\"1\"}"));
    assert_int_equal(labels.n, 2);
    ASSERT_STR(labels_get(labels, STR("b")), "}:{");
    ASSERT_STR(labels_get(labels, STR("c")), "1");
    assert_int_equal(route_labels_of_key(&replica.arena, STR("{}:{}")).n, 0);
    assert_int_equal(route_labels_of_key(&replica.arena, STR("{\"\\")).n, 0);
}

int main()
{
    const struct CMUnitTest tests[] = {
        TEST(former_pager_gets_the_resolution), TEST(resolution_does_not_close_what_still_fires),
        TEST(former_chat_only_records_the_end), TEST(removed_member_gets_the_resolution),
        TEST(labels_are_read_from_a_group_key),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
