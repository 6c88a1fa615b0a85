/* Tests the verdicts of the comparison on a simulated clock, with Alertmanager's default intervals.
 * The expected verdict is a difference where a receiver would have received something else, and
 * none where two Alertmanagers could differ in the same way. */
#include "shadow/compare.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

/* Each alert is one bit, which is also its hash. */
enum { A = 1, B = 2 };
enum { MINUTE = 60, HOUR = 3600, POLL_S = 10 };

static struct world {
    struct shadow_compare *compare;
    wall_ms now;
    struct shadow_route route;
    struct shadow_sample alerts[B + 1];
    const char *routed_to;
    bool is_unreachable;
    uint64_t members_hash;
    int64_t logged_repeat_ms;
    struct buf verdicts, reason;
    size_t incidents[SIDE_BOTH + 1];
    size_t late_incidents;
    int64_t gap_ms;
} world;

static void on_finding(void *arg, const struct shadow_finding *finding)
{
    (void)arg;
    buf_printf(&world.verdicts, "%s%.*s", world.verdicts.n ? " " : "",
               STR_ARG(shadow_verdict_name(finding->verdict)));
    buf_reset(&world.reason);
    buf_str(&world.reason, finding->reason);
}

static void on_incident(void *arg, const struct shadow_incident *incident)
{
    (void)arg;
    for (size_t side = 0; side < SIDES; side++)
        world.incidents[side] -= incident->was_counted_for[side];
    world.incidents[incident->side]++;
    world.late_incidents += incident->is_late;
}

static void on_gap(void *arg, wall_ms from, wall_ms to, struct str reason)
{
    (void)arg;
    (void)reason;
    world.gap_ms = to - from;
}

static void pass(int seconds)
{
    for (; seconds > 0; seconds -= POLL_S) {
        world.now += POLL_S * 1000;
        for (uint64_t hash = A; hash <= B; hash++)
            if (world.alerts[hash].hash &&
                shadow_compare_sample_alert(world.compare, world.now, &world.alerts[hash])) {
                shadow_compare_describe_alert(world.compare, hash, STR("{a=\"b\"}"));
                shadow_compare_add_destination(world.compare, hash, str_c(world.routed_to),
                                               STR("{}:{}"));
            }
        (void)shadow_compare_step(world.compare, world.now);
        if (!world.is_unreachable)
            shadow_compare_polled(world.compare, world.now, 3, world.members_hash);
    }
}

/* Begins an incident in the shadow, and lets group_wait pass. */
static void fire(uint64_t hash, unsigned muted)
{
    world.alerts[hash] = (struct shadow_sample){ .hash = hash,
                                                 .began_at = world.now,
                                                 .state = SHADOW_FIRING | muted };
    pass(30);
}

static void notify(enum shadow_side side, unsigned firing, unsigned resolved)
{
    static const uint64_t sets[][2] = { { 0 }, { A }, { B }, { B, A } };
    static const size_t counts[] = { 0, 1, 1, 2 };
    const struct nflog_entry entry = { .group_key = STR("{}:{}"),
                                       .receiver = { STR("pager"), STR("webhook"), 0 },
                                       .timestamp = wire_time_from_ms(world.now),
                                       .expires_at = wire_time_from_ms(world.now +
                                                                       2 * world.logged_repeat_ms),
                                       .firing = sets[firing],
                                       .firing_count = counts[firing],
                                       .resolved = sets[resolved],
                                       .resolved_count = counts[resolved] };
    shadow_compare_add_entry(world.compare, world.now, side, &entry, &world.route);
}

/* Lets all windows end, and checks the new verdicts and a part of the last reason. */
static void expect(const char *verdicts, const char *reason)
{
    pass(8 * MINUTE);
    buf_byte(&world.verdicts, '\0');
    assert_string_equal(world.verdicts.p, verdicts);
    assert_true(str_contains(buf_view(&world.reason), str_c(reason)));
    buf_reset(&world.verdicts);
}

static void both_notify_of_a(void)
{
    fire(A, 0);
    notify(SIDE_SHADOW, A, 0);
    pass(20);
    notify(SIDE_PRODUCTION, A, 0);
    expect("matching", "Both sides");
}

static void restart(size_t bytes_max)
{
    shadow_compare_free(world.compare);
    world.compare =
        shadow_compare_new(&(struct shadow_compare_options){ .poll_interval_ms = POLL_S * 1000,
                                                             .peer_timeout_ms = 15000,
                                                             .compared_until = world.now,
                                                             .bytes_max = bytes_max,
                                                             .finding = on_finding,
                                                             .incident = on_incident,
                                                             .gap = on_gap });
}

static int set_up(void **state)
{
    (void)state;
    world = (struct world){ .now = INT64_C(1800000000000),
                            .routed_to = "pager",
                            .logged_repeat_ms = 4 * HOUR * 1000,
                            .route = { .kind = SHADOW_ROUTE_CONFIGURED,
                                       .wait_ms = 30 * 1000,
                                       .interval_ms = 5 * MINUTE * 1000,
                                       .flush_ms = 5 * MINUTE * 1000,
                                       .repeat_ms = 4 * HOUR * 1000,
                                       .send_resolved = true } };
    restart(SIZE_MAX);
    pass(10 * MINUTE);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    shadow_compare_free(world.compare);
    buf_deinit(&world.verdicts);
    buf_deinit(&world.reason);
    return 0;
}

static void alerts_divided_among_flushes_are_no_difference(void **state)
{
    (void)state;
    fire(A, 0);
    notify(SIDE_PRODUCTION, A, 0);
    fire(B, 0);
    notify(SIDE_SHADOW, A | B, 0);
    pass(5 * MINUTE);
    notify(SIDE_PRODUCTION, A | B, 0);
    expect("explained explained explained", "already notified");
}

static void duplicate_is_a_difference_only_from_the_shadow(void **state)
{
    (void)state;
    both_notify_of_a();
    notify(SIDE_PRODUCTION, A, 0);
    expect("explained", "Production");
    notify(SIDE_SHADOW, A, 0);
    expect("extra", "already notified");
}

static void lost_notification_is_missing(void **state)
{
    (void)state;
    fire(A, 0);
    notify(SIDE_PRODUCTION, A, 0);
    expect("missing", "did not notify");
}

static void builtin_name_excuses_only_a_notification_of_the_shadow(void **state)
{
    (void)state;
    for (uint64_t hash = A; hash <= B; hash++)
        world.alerts[hash] =
            (struct shadow_sample){ .hash = hash, .state = SHADOW_FIRING, .is_builtin = true };
    pass(30);
    notify(SIDE_PRODUCTION, A, 0);
    expect("missing", "did not notify");
    notify(SIDE_SHADOW, B, 0);
    expect("explained", "itself");
}

static void alert_that_never_arrived_is_missing(void **state)
{
    (void)state;
    notify(SIDE_PRODUCTION, A, 0);
    expect("missing", "sender");
}

static void changed_route_is_missing_even_for_a_short_incident(void **state)
{
    (void)state;
    world.routed_to = "chat";
    fire(A, 0);
    notify(SIDE_PRODUCTION, A, 0);
    world.alerts[A].state = 0;
    expect("missing", "\"chat\"");
}

static void removed_integration_is_missing(void **state)
{
    (void)state;
    world.route.kind = SHADOW_ROUTE_ABSENT;
    fire(A, 0);
    notify(SIDE_PRODUCTION, A, 0);
    expect("missing", "no such route");
}

static void added_time_interval_is_missing(void **state)
{
    (void)state;
    world.route.time_muted = SHADOW_MUTED_ALWAYS;
    fire(A, 0);
    notify(SIDE_PRODUCTION, A, 0);
    expect("missing", "time interval");
}

static void added_inhibition_is_missing_within_a_notified_group(void **state)
{
    (void)state;
    fire(A, 0);
    fire(B, SHADOW_INHIBITED);
    notify(SIDE_SHADOW, A, 0);
    pass(10);
    notify(SIDE_PRODUCTION, A | B, 0);
    expect("explained missing", "inhibited");
}

static void removed_inhibition_is_extra(void **state)
{
    (void)state;
    both_notify_of_a();
    fire(B, 0);
    notify(SIDE_SHADOW, A | B, 0);
    expect("extra", "Production inhibited");
}

static void inhibition_lost_in_a_restart_is_no_difference(void **state)
{
    (void)state;
    fire(A, SHADOW_INHIBITED);
    world.members_hash++;
    pass(MINUTE);
    notify(SIDE_PRODUCTION, A, 0);
    expect("explained", "restarted");
}

static void silenced_alert_is_missing_unless_the_silence_is_new(void **state)
{
    (void)state;
    fire(A, SHADOW_NEWLY_SILENCED);
    notify(SIDE_PRODUCTION, A, 0);
    expect("unknown", "new silence");
    fire(B, SHADOW_SILENCED);
    notify(SIDE_PRODUCTION, B, 0);
    expect("missing", "silenced");
}

static void incident_between_two_flushes_is_no_difference(void **state)
{
    (void)state;
    both_notify_of_a();
    fire(B, 0);
    notify(SIDE_PRODUCTION, A | B, 0);
    world.alerts[B].state = 0;
    expect("explained", "no flush");
}

static void short_incident_within_a_longer_group_wait_is_missing(void **state)
{
    (void)state;
    world.route.wait_ms = 4 * MINUTE * 1000;
    fire(A, 0);
    notify(SIDE_PRODUCTION, A, 0);
    pass(MINUTE);
    world.alerts[A].state = 0;
    expect("missing", "group_wait");
    assert_int_equal(world.incidents[SIDE_PRODUCTION], 1);
}

static void long_incident_with_a_longer_group_wait_is_late(void **state)
{
    (void)state;
    world.route.wait_ms = 4 * MINUTE * 1000;
    fire(A, 0);
    notify(SIDE_PRODUCTION, A, 0);
    pass(210);
    notify(SIDE_SHADOW, A, 0);
    expect("late explained", "already notified");
    assert_int_equal(world.late_incidents, 1);
}

static void short_incident_of_a_new_group_is_not_excused(void **state)
{
    (void)state;
    fire(A, 0);
    notify(SIDE_SHADOW, A, 0);
    pass(MINUTE);
    world.alerts[A].state = 0;
    expect("extra", "Production inhibited");
}

static void short_incident_across_an_expected_flush_is_unknown(void **state)
{
    (void)state;
    both_notify_of_a();
    fire(B, 0);
    notify(SIDE_PRODUCTION, A | B, 0);
    pass(3 * MINUTE);
    world.alerts[B].state = 0;
    expect("unknown", "do not explain");
}

static void longer_group_interval_is_not_excused(void **state)
{
    (void)state;
    world.route.interval_ms = 15 * MINUTE * 1000;
    world.route.flush_ms = world.route.interval_ms;
    both_notify_of_a();
    fire(B, 0);
    notify(SIDE_PRODUCTION, A | B, 0);
    world.alerts[B].state = 0;
    pass(10 * MINUTE);
    expect("unknown", "group_interval");
}

/* Alertmanager 0.25 then waits for group_interval, and not for group_wait. */
static void group_revived_by_a_repeated_resolution_is_explained(void **state)
{
    (void)state;
    both_notify_of_a();
    world.alerts[A].state = 0;
    notify(SIDE_PRODUCTION, 0, A);
    notify(SIDE_SHADOW, 0, A);
    pass(3 * MINUTE);
    world.alerts[A].updated_at = world.now;
    pass(10);
    fire(B, 0);
    notify(SIDE_SHADOW, B, 0);
    pass(3 * MINUTE);
    world.alerts[B].state = 0;
    expect("matching explained", "no flush");
}

static void alert_that_the_shadow_has_just_resolved_is_not_missing(void **state)
{
    (void)state;
    both_notify_of_a();
    world.alerts[A].state = 0;
    notify(SIDE_SHADOW, 0, A);
    notify(SIDE_PRODUCTION, 0, A);
    pass(30);
    notify(SIDE_PRODUCTION, A, 0); /* A member has not received the resolution. */
    expect("matching explained", "already notified");
}

static void lost_resolution_is_missing(void **state)
{
    (void)state;
    both_notify_of_a();
    world.alerts[A].state = 0;
    pass(MINUTE);
    notify(SIDE_PRODUCTION, 0, A);
    expect("missing", "resolution");
}

static void false_resolution_is_extra(void **state)
{
    (void)state;
    both_notify_of_a();
    notify(SIDE_SHADOW, 0, A);
    expect("extra", "resolution");
}

static void resolution_of_a_stale_alert_differs_in_timing(void **state)
{
    (void)state;
    both_notify_of_a();
    world.alerts[A].state = SHADOW_STALE;
    notify(SIDE_PRODUCTION, 0, A);
    expect("explained", "stale");
}

static void reminder_after_a_postponed_step_is_explained(void **state)
{
    (void)state;
    both_notify_of_a();
    world.alerts[A].was_postponed = true;
    notify(SIDE_SHADOW, A, 0);
    expect("explained", "postponed");
}

static void resolution_withheld_by_mute_action_is_unknown(void **state)
{
    (void)state;
    world.route.resolves_muted = true;
    both_notify_of_a();
    world.alerts[A].state = 0;
    notify(SIDE_PRODUCTION, 0, A);
    expect("unknown", "mute_action");
}

static void unsent_resolution_gets_no_verdict(void **state)
{
    (void)state;
    world.route.send_resolved = false;
    both_notify_of_a();
    notify(SIDE_PRODUCTION, 0, A);
    expect("", "Both");
}

static void repeats_may_drift_but_not_stop(void **state)
{
    (void)state;
    both_notify_of_a();
    pass(4 * HOUR);
    notify(SIDE_SHADOW, A, 0);
    expect("extra", "repeat_interval");
    pass(HOUR);
    notify(SIDE_PRODUCTION, A, 0);
    expect("explained", "not due");
}

static void longer_repeat_interval_is_missing(void **state)
{
    (void)state;
    world.logged_repeat_ms = HOUR * 1000;
    both_notify_of_a();
    pass(HOUR);
    notify(SIDE_PRODUCTION, A, 0);
    expect("missing", "repeat_interval");
}

static void escalation_is_explained(void **state)
{
    (void)state;
    world.route.kind = SHADOW_ROUTE_DERIVED;
    fire(A, 0);
    notify(SIDE_SHADOW, A, 0);
    expect("explained", "escalation");
}

static void failed_polls_make_a_difference_unknown(void **state)
{
    (void)state;
    fire(A, 0);
    notify(SIDE_SHADOW, A, 0);
    world.is_unreachable = true;
    expect("unknown", "not observed");
    assert_int_equal(world.gap_ms, 8 * MINUTE * 1000);
}

static void entries_of_the_first_poll_start_both_sides(void **state)
{
    (void)state;
    restart(SIZE_MAX);
    notify(SIDE_PRODUCTION, A, 0);
    fire(A, 0);
    pass(HOUR);
    world.alerts[A].state = 0;
    notify(SIDE_PRODUCTION, 0, A);
    expect("missing", "resolution");
}

static void memory_limit_causes_a_gap_and_no_difference(void **state)
{
    (void)state;
    restart(1);
    pass(10 * MINUTE);
    fire(A, 0);
    notify(SIDE_PRODUCTION, A, 0);
    notify(SIDE_SHADOW, A, 0);
    expect("unknown", "not observed");
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

static void resolution_repeated_beside_a_muted_alert_is_no_difference(void **state)
{
    (void)state;
    both_notify_of_a();
    notify(SIDE_SHADOW, A, B);
    notify(SIDE_PRODUCTION, A, B);
    world.alerts[A].state |= SHADOW_SILENCED;
    pass(5 * MINUTE);
    notify(SIDE_SHADOW, 0, B);
    expect("matching explained", "were muted");
}

static void incidents_are_counted_by_the_side_that_notified(void **state)
{
    (void)state;
    both_notify_of_a();
    assert_int_equal(world.late_incidents, 0);
    notify(SIDE_PRODUCTION, A, 0);
    fire(B, 0);
    notify(SIDE_PRODUCTION, A | B, 0);
    pass(8 * MINUTE);
    assert_int_equal(world.incidents[SIDE_BOTH], 1);
    assert_int_equal(world.incidents[SIDE_PRODUCTION], 1);

    notify(SIDE_PRODUCTION, A, B);
    fire(B, 0);
    notify(SIDE_SHADOW, A | B, 0);
    pass(8 * MINUTE);
    assert_int_equal(world.incidents[SIDE_BOTH], 1);
    assert_int_equal(world.incidents[SIDE_SHADOW], 1);
}

static void retry_after_the_end_of_the_alert_is_unknown(void **state)
{
    (void)state;
    fire(A, 0);
    notify(SIDE_SHADOW, A, 0);
    pass(MINUTE);
    world.alerts[A].state = 0;
    pass(2 * MINUTE);
    notify(SIDE_PRODUCTION, A, 0);
    expect("unknown unknown", "retried");
}

static void second_incident_that_never_arrived_is_missing(void **state)
{
    (void)state;
    fire(A, 0);
    notify(SIDE_SHADOW, A, 0);
    notify(SIDE_PRODUCTION, A, 0);
    world.alerts[A].state = 0;
    pass(5 * MINUTE);
    notify(SIDE_SHADOW, 0, A);
    notify(SIDE_PRODUCTION, 0, A);
    pass(MINUTE);
    notify(SIDE_PRODUCTION, A, 0);
    expect("matching matching missing", "sender");
}

static void gap_matters_only_after_the_alert_began(void **state)
{
    (void)state;
    restart(SIZE_MAX);
    pass(20);
    fire(A, 0);
    notify(SIDE_SHADOW, A, 0);
    pass(5 * MINUTE);
    fire(A, 0);
    expect("extra", "failed to deliver");

    restart(SIZE_MAX);
    fire(B, 0);
    notify(SIDE_SHADOW, B, 0);
    expect("unknown", "not observed");
}

static void flush_just_before_the_end_of_the_alert_is_unknown(void **state)
{
    (void)state;
    fire(A, 0);
    notify(SIDE_SHADOW, A, 0);
    notify(SIDE_PRODUCTION, A, 0);
    pass(40);
    fire(B, 0);
    pass(4 * MINUTE);
    notify(SIDE_SHADOW, A | B, 0); /* Production's receiver fails. */
    fire(B, 0);                    /* The alert ends and fires again between two samples. */
    world.alerts[B].state = 0;
    expect("matching unknown", "had a flush due");
}

static void delivery_after_the_window_corrects_the_count(void **state)
{
    (void)state;
    fire(A, 0);
    notify(SIDE_SHADOW, A, 0);
    pass(HOUR);
    assert_int_equal(world.incidents[SIDE_SHADOW], 1);

    fire(A, 0);
    notify(SIDE_PRODUCTION, A, 0);
    pass(HOUR);
    assert_int_equal(world.incidents[SIDE_SHADOW], 0);
    assert_int_equal(world.incidents[SIDE_PRODUCTION], 0);
    assert_int_equal(world.incidents[SIDE_BOTH], 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(alerts_divided_among_flushes_are_no_difference),
        CASE(duplicate_is_a_difference_only_from_the_shadow),
        CASE(lost_notification_is_missing),
        CASE(builtin_name_excuses_only_a_notification_of_the_shadow),
        CASE(alert_that_never_arrived_is_missing),
        CASE(changed_route_is_missing_even_for_a_short_incident),
        CASE(removed_integration_is_missing),
        CASE(added_time_interval_is_missing),
        CASE(added_inhibition_is_missing_within_a_notified_group),
        CASE(removed_inhibition_is_extra),
        CASE(inhibition_lost_in_a_restart_is_no_difference),
        CASE(silenced_alert_is_missing_unless_the_silence_is_new),
        CASE(incident_between_two_flushes_is_no_difference),
        CASE(short_incident_within_a_longer_group_wait_is_missing),
        CASE(long_incident_with_a_longer_group_wait_is_late),
        CASE(short_incident_of_a_new_group_is_not_excused),
        CASE(short_incident_across_an_expected_flush_is_unknown),
        CASE(longer_group_interval_is_not_excused),
        CASE(group_revived_by_a_repeated_resolution_is_explained),
        CASE(alert_that_the_shadow_has_just_resolved_is_not_missing),
        CASE(lost_resolution_is_missing),
        CASE(false_resolution_is_extra),
        CASE(resolution_of_a_stale_alert_differs_in_timing),
        CASE(reminder_after_a_postponed_step_is_explained),
        CASE(resolution_withheld_by_mute_action_is_unknown),
        CASE(unsent_resolution_gets_no_verdict),
        CASE(resolution_repeated_beside_a_muted_alert_is_no_difference),
        CASE(repeats_may_drift_but_not_stop),
        CASE(longer_repeat_interval_is_missing),
        CASE(escalation_is_explained),
        CASE(failed_polls_make_a_difference_unknown),
        CASE(entries_of_the_first_poll_start_both_sides),
        CASE(memory_limit_causes_a_gap_and_no_difference),
        CASE(incidents_are_counted_by_the_side_that_notified),
        CASE(retry_after_the_end_of_the_alert_is_unknown),
        CASE(second_incident_that_never_arrived_is_missing),
        CASE(gap_matters_only_after_the_alert_began),
        CASE(flush_just_before_the_end_of_the_alert_is_unknown),
        CASE(delivery_after_the_window_corrects_the_count),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
