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

/* Appends the verdict to the space-separated list in world.verdicts, and keeps the latest
 * reason. */
static void on_finding(void *arg, const struct shadow_finding *finding)
{
    (void)arg;
    buf_printf(&world.verdicts, "%s%.*s", world.verdicts.n ? " " : "",
               STR_ARG(shadow_verdict_name(finding->verdict)));
    buf_reset(&world.reason);
    buf_str(&world.reason, finding->reason);
}

/* Counts incidents by the side that notified. An incident that is reported again is first removed
 * from its earlier count. */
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

/* Advances the clock. At each poll interval, it samples the shadow's alerts, runs the comparison,
 * and records a successful poll of production unless that is unreachable. */
static void advance_s(int seconds)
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
            shadow_compare_polled(world.compare, world.now, /*members_count=*/3,
                                  world.members_hash);
    }
}

/* Begins an incident in the shadow, and lets group_wait pass. */
static void fire(uint64_t hash, unsigned muted)
{
    world.alerts[hash] = (struct shadow_sample){ .hash = hash,
                                                 .began_at = world.now,
                                                 .state = SHADOW_FIRING | muted };
    advance_s(30);
}

/* Records that one side sent a notification to the receiver "pager" now. `firing` and `resolved`
 * are the sets of alerts in it: 0, A, B or A | B. */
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
static void expect_verdicts(const char *verdicts, const char *reason)
{
    advance_s(8 * MINUTE);
    buf_byte(&world.verdicts, '\0');
    assert_string_equal(world.verdicts.p, verdicts);
    assert_true(str_contains(buf_view(&world.reason), str_c(reason)));
    buf_reset(&world.verdicts);
}

/* Fires alert A, lets both sides notify of it 20 s apart, and consumes the "matching" verdict. */
static void both_notify_of_a(void)
{
    fire(A, /*muted=*/0);
    notify(SIDE_SHADOW, /*firing=*/A, /*resolved=*/0);
    advance_s(20);
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0);
    expect_verdicts("matching", /*reason=*/"Both sides");
}

/* Replaces the comparison with a new one that has not polled production yet. */
static void restart_comparison(size_t bytes_max)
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
    restart_comparison(/*bytes_max=*/SIZE_MAX);
    advance_s(10 * MINUTE);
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

/* Production notifies of A, and adds B one group_interval later. The shadow sends both at once.
 * None of the three notifications has an equal nearby, but the receiver learns of both alerts. */
static void alerts_divided_among_flushes_are_no_difference(void **state)
{
    (void)state;
    fire(A, /*muted=*/0);
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0);
    fire(B, /*muted=*/0);
    notify(SIDE_SHADOW, /*firing=*/A | B, /*resolved=*/0);
    advance_s(5 * MINUTE);
    notify(SIDE_PRODUCTION, /*firing=*/A | B, /*resolved=*/0);
    expect_verdicts("explained explained explained", /*reason=*/"already notified");
}

/* Each side repeats its notification long before repeat_interval. Production's duplicate is no
 * fault of the shadow, but the shadow's own duplicate is. */
static void duplicate_is_a_difference_only_from_the_shadow(void **state)
{
    (void)state;
    both_notify_of_a();
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0);
    expect_verdicts("explained", /*reason=*/"Production");
    notify(SIDE_SHADOW, /*firing=*/A, /*resolved=*/0);
    expect_verdicts("extra", /*reason=*/"already notified");
}

/* Alert A fires in the shadow, but only production notifies of it. */
static void lost_notification_is_missing(void **state)
{
    (void)state;
    fire(A, /*muted=*/0);
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0);
    expect_verdicts("missing", /*reason=*/"did not notify");
}

/* Both alerts are marked as raised by tocsin itself. That explains why only the shadow notifies of
 * B, but not why only production notifies of A. */
static void builtin_name_excuses_only_a_notification_of_the_shadow(void **state)
{
    (void)state;
    for (uint64_t hash = A; hash <= B; hash++)
        world.alerts[hash] =
            (struct shadow_sample){ .hash = hash, .state = SHADOW_FIRING, .is_builtin = true };
    advance_s(30);
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0);
    expect_verdicts("missing", /*reason=*/"did not notify");
    notify(SIDE_SHADOW, /*firing=*/B, /*resolved=*/0);
    expect_verdicts("explained", /*reason=*/"itself");
}

/* Production notifies of an alert that the shadow never received. The reason points to its
 * sender. */
static void alert_that_never_arrived_is_missing(void **state)
{
    (void)state;
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0);
    expect_verdicts("missing", /*reason=*/"sender");
}

/* Production notifies "pager", but the shadow routes the alert to "chat". The alert's immediate end
 * does not excuse that. */
static void changed_route_is_missing_even_for_a_short_incident(void **state)
{
    (void)state;
    world.routed_to = "chat";
    fire(A, /*muted=*/0);
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0);
    world.alerts[A].state = 0; /* A ends in the shadow. */
    expect_verdicts("missing", /*reason=*/"\"chat\"");
}

/* Production notifies through an integration that the shadow's configuration lacks. */
static void removed_integration_is_missing(void **state)
{
    (void)state;
    world.route.kind = SHADOW_ROUTE_ABSENT;
    fire(A, /*muted=*/0);
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0);
    expect_verdicts("missing", /*reason=*/"no such route");
}

/* Production notifies while a time interval mutes the route in the shadow. */
static void added_time_interval_is_missing(void **state)
{
    (void)state;
    world.route.time_muted = SHADOW_MUTED_ALWAYS;
    fire(A, /*muted=*/0);
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0);
    expect_verdicts("missing", /*reason=*/"time interval");
}

/* Only the shadow inhibits B. Its notification of A is explained, because production also lists A.
 * Production's notification counts as missing, because the shadow never sends B. */
static void added_inhibition_is_missing_within_a_notified_group(void **state)
{
    (void)state;
    fire(A, /*muted=*/0);
    fire(B, SHADOW_INHIBITED);
    notify(SIDE_SHADOW, /*firing=*/A, /*resolved=*/0);
    advance_s(10);
    notify(SIDE_PRODUCTION, /*firing=*/A | B, /*resolved=*/0);
    expect_verdicts("explained missing", /*reason=*/"inhibited");
}

/* Only the shadow notifies of B. The reason lists an inhibition in production as a possible
 * cause. */
static void removed_inhibition_is_extra(void **state)
{
    (void)state;
    both_notify_of_a();
    fire(B, /*muted=*/0);
    notify(SIDE_SHADOW, /*firing=*/A | B, /*resolved=*/0);
    expect_verdicts("extra", /*reason=*/"Production inhibited");
}

/* A changed members_hash means that a member of production restarted and lost its inhibiting
 * alerts. That explains why it notifies of an alert that the shadow inhibits. */
static void inhibition_lost_in_a_restart_is_no_difference(void **state)
{
    (void)state;
    fire(A, SHADOW_INHIBITED);
    world.members_hash++;
    advance_s(MINUTE);
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0);
    expect_verdicts("explained", /*reason=*/"restarted");
}

/* Production notifies of two alerts that are silenced in the shadow. The silence of A is so new
 * that it may not have reached every member of production. */
static void silenced_alert_is_missing_unless_the_silence_is_new(void **state)
{
    (void)state;
    fire(A, SHADOW_NEWLY_SILENCED);
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0);
    expect_verdicts("unknown", /*reason=*/"new silence");
    fire(B, SHADOW_SILENCED);
    notify(SIDE_PRODUCTION, /*firing=*/B, /*resolved=*/0);
    expect_verdicts("missing", /*reason=*/"silenced");
}

/* B joins the group of A and ends 30 s later, before the shadow's next flush. Only production
 * happens to flush in that time. */
static void incident_between_two_flushes_is_no_difference(void **state)
{
    (void)state;
    both_notify_of_a();
    fire(B, /*muted=*/0);
    notify(SIDE_PRODUCTION, /*firing=*/A | B, /*resolved=*/0);
    world.alerts[B].state = 0; /* B ends in the shadow. */
    expect_verdicts("explained", /*reason=*/"no flush");
}

/* Production notifies after 30 s. The shadow's group_wait is 4 minutes and the alert ends after 90
 * s, so that setting loses the notification. */
static void short_incident_within_a_longer_group_wait_is_missing(void **state)
{
    (void)state;
    world.route.wait_ms = 4 * MINUTE * 1000;
    fire(A, /*muted=*/0);
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0);
    advance_s(MINUTE);
    world.alerts[A].state = 0; /* A ends in the shadow. */
    expect_verdicts("missing", /*reason=*/"group_wait");
    assert_int_equal(world.incidents[SIDE_PRODUCTION], 1);
}

/* Production notifies after 30 s, and the shadow 210 s later, at the end of its group_wait. The
 * delay is reported once, in the verdict on production's notification. */
static void long_incident_with_a_longer_group_wait_is_late(void **state)
{
    (void)state;
    world.route.wait_ms = 4 * MINUTE * 1000;
    fire(A, /*muted=*/0);
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0);
    advance_s(210);
    notify(SIDE_SHADOW, /*firing=*/A, /*resolved=*/0);
    expect_verdicts("late explained", /*reason=*/"already notified");
    assert_int_equal(world.late_incidents, 1);
}

/* The alert fires for 90 s. A new group flushes after the group_wait of 30 s, so production had
 * time to notify, but only the shadow did. */
static void short_incident_of_a_new_group_is_not_excused(void **state)
{
    (void)state;
    fire(A, /*muted=*/0);
    notify(SIDE_SHADOW, /*firing=*/A, /*resolved=*/0);
    advance_s(MINUTE);
    world.alerts[A].state = 0; /* A ends in the shadow. */
    expect_verdicts("extra", /*reason=*/"Production inhibited");
}

/* Only production notifies of B, which is still firing at the estimated time of the shadow's next
 * flush. A reload could have moved that flush, so the verdict is unknown. */
static void short_incident_across_an_expected_flush_is_unknown(void **state)
{
    (void)state;
    both_notify_of_a();
    fire(B, /*muted=*/0);
    notify(SIDE_PRODUCTION, /*firing=*/A | B, /*resolved=*/0);
    advance_s(3 * MINUTE);
    world.alerts[B].state = 0; /* B ends in the shadow. */
    expect_verdicts("unknown", /*reason=*/"do not explain");
}

/* Production notifies twice within 9 minutes, which the shadow's group_interval of 15 minutes would
 * not allow. The shadow misses the short alert B, and the reason points to that setting. */
static void longer_group_interval_is_not_excused(void **state)
{
    (void)state;
    world.route.interval_ms = 15 * MINUTE * 1000;
    world.route.flush_ms = world.route.interval_ms;
    both_notify_of_a();
    fire(B, /*muted=*/0);
    notify(SIDE_PRODUCTION, /*firing=*/A | B, /*resolved=*/0);
    world.alerts[B].state = 0; /* B ends in the shadow. */
    advance_s(10 * MINUTE);
    expect_verdicts("unknown", /*reason=*/"group_interval");
}

/* Both sides resolve A (matching). The sender then repeats the resolution, which recreates the
 * group. For the new alert B, Alertmanager 0.25 then waits for group_interval (5 minutes) instead
 * of group_wait. B ends sooner, which explains why only the shadow notifies of it. */
static void group_revived_by_a_repeated_resolution_is_explained(void **state)
{
    (void)state;
    both_notify_of_a();
    world.alerts[A].state = 0; /* A ends in the shadow. */
    notify(SIDE_PRODUCTION, /*firing=*/0, /*resolved=*/A);
    notify(SIDE_SHADOW, /*firing=*/0, /*resolved=*/A);
    advance_s(3 * MINUTE);
    world.alerts[A].updated_at = world.now;
    advance_s(10);
    fire(B, /*muted=*/0);
    notify(SIDE_SHADOW, /*firing=*/B, /*resolved=*/0);
    advance_s(3 * MINUTE);
    world.alerts[B].state = 0; /* B ends in the shadow. */
    expect_verdicts("matching explained", /*reason=*/"no flush");
}

/* Both sides resolve A (matching). Production lists it as firing again 30 s later, which is
 * explained because the shadow had notified of that incident. */
static void alert_that_the_shadow_has_just_resolved_is_not_missing(void **state)
{
    (void)state;
    both_notify_of_a();
    world.alerts[A].state = 0; /* A ends in the shadow. */
    notify(SIDE_SHADOW, /*firing=*/0, /*resolved=*/A);
    notify(SIDE_PRODUCTION, /*firing=*/0, /*resolved=*/A);
    advance_s(30);
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0); /* A member missed the resolution. */
    expect_verdicts("matching explained", /*reason=*/"already notified");
}

/* The alert ends in the shadow, but only production sends a resolution. */
static void lost_resolution_is_missing(void **state)
{
    (void)state;
    both_notify_of_a();
    world.alerts[A].state = 0; /* A ends in the shadow. */
    advance_s(MINUTE);
    notify(SIDE_PRODUCTION, /*firing=*/0, /*resolved=*/A);
    expect_verdicts("missing", /*reason=*/"resolution");
}

/* Only the shadow sends a resolution, while the alert is still firing. */
static void false_resolution_is_extra(void **state)
{
    (void)state;
    both_notify_of_a();
    notify(SIDE_SHADOW, /*firing=*/0, /*resolved=*/A);
    expect_verdicts("extra", /*reason=*/"resolution");
}

/* Only production sends a resolution. That is explained, because the shadow holds the alert as
 * stale: it could not renew its copy. */
static void resolution_of_a_stale_alert_differs_in_timing(void **state)
{
    (void)state;
    both_notify_of_a();
    world.alerts[A].state = SHADOW_STALE;
    notify(SIDE_PRODUCTION, /*firing=*/0, /*resolved=*/A);
    expect_verdicts("explained", /*reason=*/"stale");
}

/* The shadow notifies of A a second time. This is no duplicate, because tocsin reminds the receiver
 * before it resumes a postponed escalation. */
static void reminder_after_a_postponed_step_is_explained(void **state)
{
    (void)state;
    both_notify_of_a();
    world.alerts[A].was_postponed = true;
    notify(SIDE_SHADOW, /*firing=*/A, /*resolved=*/0);
    expect_verdicts("explained", /*reason=*/"postponed");
}

/* Only production sends a resolution. With mute_action (resolves_muted), the shadow may be waiting
 * for muted alerts of the group, so the comparison cannot decide. */
static void resolution_withheld_by_mute_action_is_unknown(void **state)
{
    (void)state;
    world.route.resolves_muted = true;
    both_notify_of_a();
    world.alerts[A].state = 0; /* A ends in the shadow. */
    notify(SIDE_PRODUCTION, /*firing=*/0, /*resolved=*/A);
    expect_verdicts("unknown", /*reason=*/"mute_action");
}

/* Without send_resolved, a logged resolution reaches no receiver. There is no new verdict, and the
 * last reason is still that of the first notification. */
static void unsent_resolution_gets_no_verdict(void **state)
{
    (void)state;
    world.route.send_resolved = false;
    both_notify_of_a();
    notify(SIDE_PRODUCTION, /*firing=*/0, /*resolved=*/A);
    expect_verdicts("", /*reason=*/"Both");
}

/* After the repeat_interval of 4 hours, only the shadow repeats, which is a difference.
 * Production's repeat an hour later is explained, because the shadow's next one is not due yet. */
static void repeats_may_drift_but_not_stop(void **state)
{
    (void)state;
    both_notify_of_a();
    advance_s(4 * HOUR);
    notify(SIDE_SHADOW, /*firing=*/A, /*resolved=*/0);
    expect_verdicts("extra", /*reason=*/"repeat_interval");
    advance_s(HOUR);
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0);
    expect_verdicts("explained", /*reason=*/"not due");
}

/* Production repeats after one hour, and the expiry of its log entries shows that this is its
 * repeat_interval. The shadow's is 4 hours, so it sends nothing. */
static void longer_repeat_interval_is_missing(void **state)
{
    (void)state;
    world.logged_repeat_ms = HOUR * 1000;
    both_notify_of_a();
    advance_s(HOUR);
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0);
    expect_verdicts("missing", /*reason=*/"repeat_interval");
}

/* Only the shadow notifies, on a route derived from an escalation step, which Alertmanager
 * lacks. */
static void escalation_is_explained(void **state)
{
    (void)state;
    world.route.kind = SHADOW_ROUTE_DERIVED;
    fire(A, /*muted=*/0);
    notify(SIDE_SHADOW, /*firing=*/A, /*resolved=*/0);
    expect_verdicts("explained", /*reason=*/"escalation");
}

/* Only the shadow is seen to notify, but production cannot be polled and may have done so too. The
 * gap covers all 8 minutes that expect_verdicts() waits. */
static void failed_polls_make_a_difference_unknown(void **state)
{
    (void)state;
    fire(A, /*muted=*/0);
    notify(SIDE_SHADOW, /*firing=*/A, /*resolved=*/0);
    world.is_unreachable = true;
    expect_verdicts("unknown", /*reason=*/"not observed");
    assert_int_equal(world.gap_ms, 8 * MINUTE * 1000);
}

/* Production notified of A before the first poll, so the shadow counts as having done so too. It
 * must therefore send the resolution, and is reported when only production does. */
static void entries_of_the_first_poll_start_both_sides(void **state)
{
    (void)state;
    restart_comparison(/*bytes_max=*/SIZE_MAX);
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0);
    fire(A, /*muted=*/0);
    advance_s(HOUR);
    world.alerts[A].state = 0; /* A ends in the shadow. */
    notify(SIDE_PRODUCTION, /*firing=*/0, /*resolved=*/A);
    expect_verdicts("missing", /*reason=*/"resolution");
}

/* Both sides notify, but a limit of one byte cannot hold their notifications. The period must count
 * as not observed. */
static void memory_limit_causes_a_gap_and_no_difference(void **state)
{
    (void)state;
    restart_comparison(/*bytes_max=*/1);
    advance_s(10 * MINUTE);
    fire(A, /*muted=*/0);
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0);
    notify(SIDE_SHADOW, /*firing=*/A, /*resolved=*/0);
    expect_verdicts("unknown", /*reason=*/"not observed");
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

/* Both sides report A as firing and B as resolved (matching). After A is silenced, the shadow sends
 * B's resolution again. That is explained, because Prometheus repeats resolutions. */
static void resolution_repeated_beside_a_muted_alert_is_no_difference(void **state)
{
    (void)state;
    both_notify_of_a();
    notify(SIDE_SHADOW, /*firing=*/A, /*resolved=*/B);
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/B);
    world.alerts[A].state |= SHADOW_SILENCED;
    advance_s(5 * MINUTE);
    notify(SIDE_SHADOW, /*firing=*/0, /*resolved=*/B);
    expect_verdicts("matching explained", /*reason=*/"were muted");
}

static void incidents_are_counted_by_the_side_that_notified(void **state)
{
    (void)state;
    both_notify_of_a();
    assert_int_equal(world.late_incidents, 0);

    /* A counts once for both sides, despite this duplicate. Only production notifies of B. */
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0);
    fire(B, /*muted=*/0);
    notify(SIDE_PRODUCTION, /*firing=*/A | B, /*resolved=*/0);
    advance_s(8 * MINUTE);
    assert_int_equal(world.incidents[SIDE_BOTH], 1);
    assert_int_equal(world.incidents[SIDE_PRODUCTION], 1);

    /* B is resolved and fires again. Only the shadow notifies of this second incident. */
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/B);
    fire(B, /*muted=*/0);
    notify(SIDE_SHADOW, /*firing=*/A | B, /*resolved=*/0);
    advance_s(8 * MINUTE);
    assert_int_equal(world.incidents[SIDE_BOTH], 1);
    assert_int_equal(world.incidents[SIDE_SHADOW], 1);
}

/* Production notifies two minutes after the alert has ended, as it would when retrying a failed
 * delivery. Neither that notification nor the shadow's timely one can be judged. */
static void retry_after_the_end_of_the_alert_is_unknown(void **state)
{
    (void)state;
    fire(A, /*muted=*/0);
    notify(SIDE_SHADOW, /*firing=*/A, /*resolved=*/0);
    advance_s(MINUTE);
    world.alerts[A].state = 0; /* A ends in the shadow. */
    advance_s(2 * MINUTE);
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0);
    expect_verdicts("unknown unknown", /*reason=*/"retried");
}

/* Both sides notify of A and of its resolution, which gives two matches. A then fires again only in
 * production. The first incident must not excuse the shadow. */
static void second_incident_that_never_arrived_is_missing(void **state)
{
    (void)state;
    fire(A, /*muted=*/0);
    notify(SIDE_SHADOW, /*firing=*/A, /*resolved=*/0);
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0);
    world.alerts[A].state = 0; /* A ends in the shadow. */
    advance_s(5 * MINUTE);
    notify(SIDE_SHADOW, /*firing=*/0, /*resolved=*/A);
    notify(SIDE_PRODUCTION, /*firing=*/0, /*resolved=*/A);
    advance_s(MINUTE);
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0);
    expect_verdicts("matching matching missing", /*reason=*/"sender");
}

/* The time from a restart to the first poll, 10 s later, is a gap in the observation of production.
 * Only the shadow notifies in both cases. A begins after the gap, so its notification is extra. B
 * begins within the gap, which could hide a notification from production. */
static void gap_matters_only_after_the_alert_began(void **state)
{
    (void)state;
    restart_comparison(/*bytes_max=*/SIZE_MAX);
    advance_s(20);
    fire(A, /*muted=*/0);
    notify(SIDE_SHADOW, /*firing=*/A, /*resolved=*/0);
    advance_s(5 * MINUTE);
    fire(A, /*muted=*/0);
    expect_verdicts("extra", /*reason=*/"failed to deliver");

    restart_comparison(/*bytes_max=*/SIZE_MAX);
    fire(B, /*muted=*/0);
    notify(SIDE_SHADOW, /*firing=*/B, /*resolved=*/0);
    expect_verdicts("unknown", /*reason=*/"not observed");
}

/* Both sides notify of A (matching), but only the shadow of B. B ends at about the time of
 * production's next flush, which may either have failed or have come too late. */
static void flush_just_before_the_end_of_the_alert_is_unknown(void **state)
{
    (void)state;
    fire(A, /*muted=*/0);
    notify(SIDE_SHADOW, /*firing=*/A, /*resolved=*/0);
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0);
    advance_s(40);
    fire(B, /*muted=*/0);
    advance_s(4 * MINUTE);
    notify(SIDE_SHADOW, /*firing=*/A | B, /*resolved=*/0); /* Production's receiver fails. */
    fire(B, /*muted=*/0);      /* The alert ends and fires again between two samples. */
    world.alerts[B].state = 0; /* B ends in the shadow. */
    expect_verdicts("matching unknown", /*reason=*/"had a flush due");
}

/* The incident first counts for the shadow alone. When production notifies an hour later, it moves
 * to the count for both sides. */
static void delivery_after_the_window_corrects_the_count(void **state)
{
    (void)state;
    fire(A, /*muted=*/0);
    notify(SIDE_SHADOW, /*firing=*/A, /*resolved=*/0);
    advance_s(HOUR);
    assert_int_equal(world.incidents[SIDE_SHADOW], 1);

    fire(A, /*muted=*/0);
    notify(SIDE_PRODUCTION, /*firing=*/A, /*resolved=*/0);
    advance_s(HOUR);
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
