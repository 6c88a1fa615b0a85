/* Tests the memory budget for alerts in the alert engine: requests, groups, garbage collection and
 * restore. alert/budget_test.c tests the admission policy itself. */
#include "unit/engine/engine_fixture.h"

enum { BUDGET_BYTES = 1 << 20, UNLIMITED = 0, FLOOD_ALERTS = 2000 };

static void start_engine_with_budget(size_t bytes_max)
{
    fixture->options.alerts.bytes_max = bytes_max;
    fixture->options.retention_ms = 120 * HOUR_MS;

    /* No regular garbage collection runs during a test. */
    fixture->options.maintenance_ms = 120 * HOUR_MS;
    fixture->options.alerts_gc_ms = 120 * HOUR_MS;
    start_engine();
}

static size_t budget_used_bytes(void)
{
    return alert_budget_used_bytes(alert_store_budget(alert_engine_alerts(fixture->engine)));
}

/* Posts FLOOD_ALERTS alerts, which exceed BUDGET_BYTES. Returns the number that were rejected. */
static size_t post_flood(int64_t lifetime_ms)
{
    struct api_call *call = submit_alerts(alert_specs(FLOOD_ALERTS, lifetime_ms), FLOOD_ALERTS);
    finish_pending_work();
    assert_true(call->request.ok);
    return call->request.over_budget;
}

/* One request has more alerts than fit into the memory budget. Only its last alert has the
 * alertname Other. That one must be stored, although earlier alerts of the flood were rejected. */
static void mixed_request_stores_other_alerts_and_names_the_flood(void **state)
{
    (void)state;
    start_engine_with_budget(BUDGET_BYTES);
    const struct label other = { STR("alertname"), STR("Other") };
    struct alert_spec *specs = alert_specs(FLOOD_ALERTS, /*lifetime_ms=*/HOUR_MS);
    for (size_t i = 0; i < FLOOD_ALERTS - 1; i++) {
        const struct label flood[] = { { STR("alertname"), STR("Flood") },
                                       { STR("instance"),
                                         labels_get(specs[i].labels, STR("instance")) } };
        specs[i].labels = labels_copy(&fixture->arena, (struct labels){ flood, ARRAY_LEN(flood) });
    }
    specs[FLOOD_ALERTS - 1].labels = (struct labels){ &other, 1 };

    struct api_call *call = submit_alerts(specs, FLOOD_ALERTS);
    run_for_ms(1);

    assert_true(call->request.ok);
    assert_true(call->request.over_budget > 0);
    assert_int_equal(call->request.over_budget, FLOOD_ALERTS - alerts_count());
    assert_int_equal(call->err.code, ERR_LIMIT);
    assert_non_null(
        strstr(call->err.text, " of 2000 alerts were rejected, starting with alertname \"Flood\""));
    assert_non_null(alert_store_get(alert_engine_alerts(fixture->engine),
                                    labels_fingerprint(specs[FLOOD_ALERTS - 1].labels)));
    assert_true(str_contains(buf_view(&fixture->log), STR("Memory is short")));

    /* The flood does not keep users from silencing it. */
    create_silence();
}

/* Each alert has a group of its own, and the first flood fills the memory budget. A reload frees
 * the groups for a moment, which must not admit further alerts. */
static void groups_count_against_the_budget_also_during_a_reload(void **state)
{
    (void)state;
    start_engine_with_budget(BUDGET_BYTES);
    configure_route();
    post_flood(/*lifetime_ms=*/HOUR_MS);
    const size_t stored = alerts_count();
    assert_in_range(stored, 1, BUDGET_BYTES / ALERT_GROUP_BYTES);

    /* The reload has not rebuilt the groups yet when a second flood arrives. */
    configure_route();
    assert_false(dispatch_loaded(alert_engine_dispatch(fixture->engine)));
    const struct alert_spec *further = alert_specs(2 * FLOOD_ALERTS, HOUR_MS) + FLOOD_ALERTS;
    const struct api_call *call = submit_alerts(further, FLOOD_ALERTS);
    finish_pending_work();

    assert_true(call->request.ok);
    assert_int_equal(alerts_count(), stored);
}

static void expired_flood_frees_the_budget_before_regular_collection(void **state)
{
    (void)state;
    start_engine_with_budget(BUDGET_BYTES);
    configure_route();

    post_flood(/*lifetime_ms=*/1000);
    run_for_ms(2 * MINUTE_MS);
    assert_true(budget_used_bytes() < BUDGET_BYTES / 2);
}

static void restore_with_smaller_budget_keeps_silences(void **state)
{
    (void)state;
    start_engine_with_budget(UNLIMITED);
    assert_int_equal(post_flood(/*lifetime_ms=*/HOUR_MS), 0);
    create_silence();

    fixture->options.alerts.bytes_max = BUDGET_BYTES;
    crash_and_restart_after_ms(1000);
    assert_in_range(alerts_count(), 1, FLOOD_ALERTS - 1);
    assert_true(budget_used_bytes() <= BUDGET_BYTES);
    assert_int_equal(silences_count(), 1);
}

/* The journal has a flood of expired alerts, followed by one that fires. The engine restarts with a
 * memory budget that is too small for the flood, and must discard the flood to restore that
 * alert. */
static void replay_frees_ended_flood_for_later_alerts(void **state)
{
    (void)state;
    start_engine_with_budget(UNLIMITED);
    post_flood(/*lifetime_ms=*/1000);
    run_for_ms(2 * MINUTE_MS);
    fire_alert("later");
    finish_pending_work();

    fixture->options.alerts.bytes_max = BUDGET_BYTES;
    crash_and_restart_after_ms(1000);
    assert_non_null(find_alert("later"));
    assert_int_equal(alerts_count(), 1);
}

static void restore_skips_alerts_that_expired_an_hour_before_the_exit(void **state)
{
    (void)state;
    start_engine_with_budget(UNLIMITED);
    post_alert("old", /*lifetime_ms=*/1000);
    post_alert("extended", /*lifetime_ms=*/1000);
    run_for_ms(500);
    post_alert("extended", /*lifetime_ms=*/2 * HOUR_MS);
    run_for_ms(HOUR_MS + MINUTE_MS);

    /* The alert that expires during the downtime still needs its resolved notification. */
    crash_and_restart_after_ms(10 * HOUR_MS);
    assert_null(find_alert("old"));
    assert_non_null(find_alert("extended"));

    /* It is dropped too once the notification log can no longer have an entry for it. */
    crash_and_restart_after_ms(fixture->options.retention_ms + 2 * HOUR_MS);
    assert_int_equal(alerts_count(), 0);
}

/* The flood fills the memory budget and causes a warning at 0 ms. The rejection at 2000 ms is
 * therefore logged at 5000 ms, and not again. */
static void rejections_are_logged_once_and_at_most_every_5_seconds(void **state)
{
    (void)state;
    start_engine_with_budget(BUDGET_BYTES);
    post_flood(/*lifetime_ms=*/HOUR_MS);
    run_for_ms(2000);
    clear_effects();

    fire_alert("rejected");
    run_for_ms(12000);

    EXPECT_EFFECTS("at 2000 ms: request succeeds\n"
                   "at 5000 ms: log WARN: Memory is short, rejecting new alerts rejected=1\n");
}

/* A flood fills the memory budget, so a peer's alert is rejected. The engine remembers that, to
 * avoid fetching the alert again, until the expired flood has been collected. */
static void peer_alert_over_budget_is_remembered_until_there_is_room(void **state)
{
    (void)state;
    start_engine_with_budget(BUDGET_BYTES);
    configure_route();
    post_flood(/*lifetime_ms=*/1000);
    const struct alert_spec *spec = alert_spec("from peer", /*lifetime_ms=*/HOUR_MS);

    receive_alert_from_peer(spec);
    run_for_ms(10000);
    assert_true(alert_engine_was_rejected(fixture->engine, labels_fingerprint(spec->labels)));

    run_for_ms(2 * MINUTE_MS);
    assert_false(alert_engine_was_rejected(fixture->engine, labels_fingerprint(spec->labels)));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        ENGINE_TEST(mixed_request_stores_other_alerts_and_names_the_flood),
        ENGINE_TEST(groups_count_against_the_budget_also_during_a_reload),
        ENGINE_TEST(expired_flood_frees_the_budget_before_regular_collection),
        ENGINE_TEST(restore_with_smaller_budget_keeps_silences),
        ENGINE_TEST(replay_frees_ended_flood_for_later_alerts),
        ENGINE_TEST(restore_skips_alerts_that_expired_an_hour_before_the_exit),
        ENGINE_TEST(rejections_are_logged_once_and_at_most_every_5_seconds),
        ENGINE_TEST(peer_alert_over_budget_is_remembered_until_there_is_room),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
