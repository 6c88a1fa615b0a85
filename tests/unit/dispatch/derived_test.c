/* Tests escalation and fallback on one replica. The expected times follow from
 * docs/guides/escalation.md. group_interval is long, so that only the feature's own timers can meet
 * them. */
#include "unit/dispatch/timeline_fixture.h"

#define SECONDARY_AFTER_10M_TERTIARY_AFTER_20M                                                     \
    "[{after: 10m, receiver: secondary}, {after: 20m, receiver: tertiary}]"

/* ---- Escalation ---- */

/* The alert is older than group_wait, so it is flushed at once. Its age does not advance the
 * steps. */
static void steps_count_from_the_flush_and_get_the_resolution(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a", .starts_at = "-1h");
    run_until("35m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "0s", .to = "primary", .firing = "a" },
                             { .at = "10m", .to = "secondary", .firing = "a" },
                             { .at = "20m", .to = "tertiary", .firing = "a" });
    assert_int_equal(counter_get(&collect_metrics()->escalations_sent), 2);

    RESOLVE("name=a");
    run_until("1h40m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1h", .to = "primary", .resolved = "a" },
                             { .at = "1h", .to = "secondary", .resolved = "a" },
                             { .at = "1h", .to = "tertiary", .resolved = "a" });
    assert_int_equal(groups_count(), 0);
}

static void step_that_was_not_notified_gets_no_resolution(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a");
    run_until("12m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "30s", .to = "primary", .firing = "a" },
                             { .at = "10m30s", .to = "secondary", .firing = "a" });

    RESOLVE("name=a");
    run_until("1d");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1h30s", .to = "primary", .resolved = "a" },
                             { .at = "1h30s", .to = "secondary", .resolved = "a" });
}

/* Alerts a, b and c are first flushed at 30s, and d at 1h30s. */
static void each_alert_escalates_from_its_own_first_flush(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a");
    run_until("1s");
    FIRE("name=b");
    run_until("2s");
    FIRE("name=c");
    run_until("1m40s");

    FIRE("name=d");
    run_until("17m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "10m30s", .to = "secondary", .firing = "a, b, c" });

    run_until("1h15m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "20m30s", .to = "tertiary", .firing = "a, b, c" },
                             { .at = "1h30s", .to = "primary", .firing = "a, b, c, d" },
                             { .at = "1h10m30s", .to = "secondary", .firing = "a, b, c, d" });
}

/* No flush sees the alert as resolved, so the escalation still counts from the page at 30s. */
static void flapping_between_flushes_does_not_restart_the_steps(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a");
    run_until("1m40s");
    RESOLVE("name=a");
    run_until("3m20s");
    FIRE("name=a");
    run_until("8m");

    FIRE("name=a");
    run_until("17m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "10m30s", .to = "secondary", .firing = "a" });
}

/* The route is flushed at 30s and 1h30s, and the step at 10m30s. The alert is resolved only from
 * 1h5m to 1h15m, which the person on call never learns. The step must not learn it either. */
static void step_does_not_find_an_end_between_the_flushes_of_its_route(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = "[{after: 10m, receiver: secondary}]");
    FIRE("name=a");
    run_until("1h5m");

    RESOLVE("name=a");
    run_until("1h15m");
    EXPECT_NO_NEW_NOTIFICATIONS();

    FIRE("name=a");
    run_until("3h");
    EXPECT_NO_NEW_NOTIFICATIONS();
}

static void incident_after_notified_resolution_restarts_the_steps(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a");
    run_until("50m");

    RESOLVE("name=a");
    run_until("1h1m40s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1h30s", .to = "primary", .resolved = "a" },
                             { .at = "1h30s", .to = "secondary", .resolved = "a" },
                             { .at = "1h30s", .to = "tertiary", .resolved = "a" });

    FIRE("name=a");
    run_until("1h40m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1h2m10s", .to = "primary", .firing = "a" },
                             { .at = "1h12m10s", .to = "secondary", .firing = "a" },
                             { .at = "1h22m10s", .to = "tertiary", .firing = "a" });
}

/* No flush sees the first resolution, so only the second one ends the acknowledged incident. */
static void acknowledgement_lasts_until_a_flush_finds_the_end(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a");
    run_until("1m40s");
    acknowledge_for("name=a", "1d");
    RESOLVE("name=a");
    run_until("3m20s");

    FIRE("name=a");
    run_until("1h6m40s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    RESOLVE("name=a");
    run_until("2h1m40s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "2h30s", .to = "primary", .resolved = "a" });

    FIRE("name=a");
    run_until("2h30m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "2h2m10s", .to = "primary", .firing = "a" },
                             { .at = "2h12m10s", .to = "secondary", .firing = "a" },
                             { .at = "2h22m10s", .to = "tertiary", .firing = "a" });
}

/* The flush at 1h30s finds the silenced resolution. The next firing is a new incident, which is
 * paged and escalates. */
static void acknowledgement_ends_with_a_muted_resolution(void **state)
{
    (void)state;
    CONFIGURE(.primary.mute_action = "ignore", .group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a");
    run_until("1m40s");

    acknowledge_for("name=a", "1d");
    silence_for("name=a", "59m10s");
    RESOLVE("name=a");
    run_until("1h1m40s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    FIRE("name=a");
    run_until("1h13m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1h2m10s", .firing = "a" },
                             { .at = "1h12m10s", .to = "secondary", .firing = "a" });
}

/* One server of a Prometheus pair resolves the acknowledged alert, and the flush at 1h30s sends
 * that. The next firing is a new, unacknowledged incident, which escalates 10m after its page. */
static void resolution_from_one_server_of_a_pair_voids_the_acknowledgement(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a", .from = SERVER_1);
    FIRE("name=a", .from = SERVER_2);
    run_until("1m40s");
    acknowledge_for("name=a", "1d");
    run_until("50m");

    RESOLVE("name=a", .from = SERVER_1, .starts_at = "0s");
    run_until("1h1m40s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1h30s", .to = "primary", .resolved = "a" });

    FIRE("name=a", .from = SERVER_1_NEW_FIRING);
    run_until("1h13m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1h2m10s", .to = "primary", .firing = "a" },
                             { .at = "1h12m10s", .to = "secondary", .firing = "a" });
}

/* The first escalation step is due at 10m30s, while the alert is resolved. No flush of the route
 * sees that resolution, so the step is overdue at 12m, and the second step keeps its time. */
static void step_due_while_briefly_resolved_is_sent_on_refiring(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a");
    run_until("10m");

    RESOLVE("name=a");
    run_until("12m");
    EXPECT_NO_NEW_NOTIFICATIONS();

    FIRE("name=a");
    run_until("22m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "12m", .to = "secondary", .firing = "a" },
                             { .at = "20m30s", .to = "tertiary", .firing = "a" });
}

/* Only one server of a Prometheus pair has resolved the alert when the escalation step is due at
 * 10m30s. The step waits until the other confirms that it still fires. */
static void step_due_while_servers_disagree_is_sent_on_renewal(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a", .from = SERVER_1);
    FIRE("name=a", .from = SERVER_2);
    run_until("10m");

    RESOLVE("name=a", .from = SERVER_1, .starts_at = "0s");
    run_until("12m");
    EXPECT_NO_NEW_NOTIFICATIONS();

    FIRE("name=a", .from = SERVER_2, .starts_at = "0s");
    run_until("22m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "12m", .to = "secondary", .firing = "a" },
                             { .at = "20m30s", .to = "tertiary", .firing = "a" });
}

/* Only the first route is flushed while the alert is resolved. That ends the acknowledgement and
 * the steps of the second route, which start again with a page at its next flush. */
static void end_on_another_route_restarts_the_steps(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .routes = "[{receiver: tertiary, group_interval: 1m, continue: true},"
                        " {escalation: [{after: 10m, receiver: secondary}]}]");
    FIRE("name=a");
    run_until("1m40s");
    acknowledge_for("name=a", "1d");
    run_until("1m50s");

    RESOLVE("name=a");
    run_until("3m20s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "2m30s", .to = "tertiary", .resolved = "a" });

    FIRE("name=a");
    run_until("2h");
    EXPECT_NEW_NOTIFICATIONS({ .at = "3m50s", .to = "tertiary", .firing = "a" },
                             { .at = "1h30s", .to = "primary", .firing = "a" },
                             { .at = "1h10m30s", .to = "secondary", .firing = "a" });
}

/* The first flush after the silence is at 1h30s, and the escalation counts from that page. */
static void steps_do_not_start_while_the_primary_is_muted(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);

    silence_for("name=a", "35m");
    FIRE("name=a");
    run_until("1h15m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "1h30s", .to = "primary", .firing = "a" },
                             { .at = "1h10m30s", .to = "secondary", .firing = "a" });
}

static void steps_run_while_the_primary_fails(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);

    primary_receiver.outcome = SEND_RETRY;
    FIRE("name=a");
    run_until("12m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "10m30s", .to = "secondary", .firing = "a" });
}

/* Alert a is acknowledged before the first escalation step, and b before the second. Each receiver
 * gets the resolutions of only those alerts for which it was paged. */
static void acknowledgement_stops_steps_and_keeps_the_resolution(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a");
    FIRE("name=b");
    run_until("1m40s");

    acknowledge_for("name=a", "1d");
    run_until("12m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "10m30s", .to = "secondary", .firing = "b" });

    acknowledge_for("name=b", "1d");
    run_until("14h");
    EXPECT_NO_NEW_NOTIFICATIONS();

    RESOLVE("name=a");
    RESOLVE("name=b");
    run_until("17h");
    EXPECT_NEW_NOTIFICATIONS({ .at = "14h30s", .to = "primary", .resolved = "a, b" },
                             { .at = "14h30s", .to = "secondary", .resolved = "b" });
}

static void end_of_an_acknowledgement_pages_without_steps(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s");
    FIRE("name=a");
    run_until("1m");
    acknowledge_for("name=a", "15m");
    run_until("2m");
    run_until("4h");
    EXPECT_NEW_NOTIFICATIONS({ .at = "20m30s", .to = "primary", .firing = "a" });
}

/* The second acknowledgement postpones a step that the first run had already notified. */
static void steps_start_again_after_a_late_acknowledgement(void **state)
{
    (void)state;
    CONFIGURE(.escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a");
    run_until("22m");
    acknowledge_for("name=a", "5h");
    run_until("5h40m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "5h25m30s", .to = "primary", .firing = "a" },
                             { .at = "5h35m30s", .to = "secondary", .firing = "a" });

    acknowledge_for("name=a", "18m");
    run_until("7h");
    EXPECT_NEW_NOTIFICATIONS({ .at = "6h30s", .to = "primary", .firing = "a" },
                             { .at = "6h10m30s", .to = "tertiary", .firing = "a" });
}

static void acknowledgement_ends_the_retries_of_a_step(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    secondary_receiver.outcome = SEND_RETRY;
    FIRE("name=a");
    run_until("10m40s");

    acknowledge_for("name=a", "1d");
    secondary_receiver.outcome = SEND_DONE;
    run_until("50m");

    EXPECT_NO_NEW_NOTIFICATIONS();
}

/* The first flush after the silence notifies the primary again, and the steps count from there. */
static void silence_postpones_the_steps_and_keeps_their_gaps(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a");
    run_until("1m40s");

    silence_for("name=a", "35m");
    run_until("2h30m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "1h30s", .to = "primary", .firing = "a" },
                             { .at = "1h10m30s", .to = "secondary", .firing = "a" },
                             { .at = "1h20m30s", .to = "tertiary", .firing = "a" });
}

/* The silence lasts from 12m to 19m, between the escalation steps at 10m30s and 20m30s. */
static void silence_that_ends_before_a_step_postpones_nothing(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a");
    run_until("12m");

    silence_for("name=a", "7m");
    run_until("2h30m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "20m30s", .to = "tertiary", .firing = "a" });
}

/* The first flush after the acknowledgement expires notifies the primary again. The last step
 * follows after 10m, which is its distance from the step that was already sent. */
static void acknowledgement_postpones_only_the_remaining_steps(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a");
    run_until("12m");

    acknowledge_for("name=a", "1h20m");
    run_until("3h20m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "2h30s", .to = "primary", .firing = "a" },
                             { .at = "2h10m30s", .to = "tertiary", .firing = "a" });
}

static void silence_after_the_last_step_repeats_nothing(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a");
    run_until("22m");

    silence_for("name=a", "1h20m");
    run_until("4h");

    EXPECT_NO_NEW_NOTIFICATIONS();
}

/* The test starts at 00:00, so both steps fall into the interval. They start again with the next
 * flush. */
static void mute_interval_postpones_the_steps(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M,
              .routes = "[{mute_time_intervals: [maintenance]}]",
              .time_intervals = "[{name: maintenance, time_intervals: "
                                "[{times: [{start_time: '00:05', end_time: '00:30'}]}]}]");

    FIRE("name=a");
    run_until("2h30m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "30s", .to = "primary", .firing = "a" },
                             { .at = "1h30s", .to = "primary", .firing = "a" },
                             { .at = "1h10m30s", .to = "secondary", .firing = "a" },
                             { .at = "1h20m30s", .to = "tertiary", .firing = "a" });
}

/* Alert b is silenced during the flush at 30s, so the primary is not paged for it. It must not
 * escalate with a, although its silence has ended by then. */
static void muted_alert_does_not_start_its_steps_with_its_group(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);

    silence_for("name=b", "1m40s");
    FIRE("name=a");
    FIRE("name=b");
    run_until("12m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "30s", .to = "primary", .firing = "a" },
                             { .at = "10m30s", .to = "secondary", .firing = "a" });
}

/* The receiver "blackhole" discards alerts, so its routes escalate only by steps of their own. A
 * child route with a real receiver still inherits those of the root. */
static void inherited_steps_skip_a_route_without_integrations(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M,
              .routes = "[{matchers: [name=own], receiver: blackhole,"
                        "  escalation: [{after: 1m, receiver: tertiary}]},"
                        " {receiver: blackhole,"
                        "  routes: [{matchers: [name=child], receiver: primary}]}]");

    FIRE("name=discarded");
    FIRE("name=own");
    FIRE("name=child");
    run_until("12m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "30s", .to = "primary", .firing = "child" },
                             { .at = "1m30s", .to = "tertiary", .firing = "own" },
                             { .at = "10m30s", .to = "secondary", .firing = "child" });
}

/* The route of a inherits the root's escalation steps, that of b disables them, and that of c
 * replaces them. All steps count from the first pages at 30s. */
static void children_inherit_steps_unless_they_set_their_own(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M,
              .routes = "[{matchers: [name=a]},"
                        " {matchers: [name=b], escalation: []},"
                        " {matchers: [name=c], escalation: [{after: 1m, receiver: primary},"
                        "                                   {after: 2m, receiver: primary}]}]");

    FIRE("name=a");
    FIRE("name=b");
    FIRE("name=c");
    run_until("31s"); /* The first pages are not checked. */
    run_until("35m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "1m30s", .to = "primary", .firing = "c" },
                             { .at = "2m30s", .to = "primary", .firing = "c" },
                             { .at = "10m30s", .to = "secondary", .firing = "a" },
                             { .at = "20m30s", .to = "tertiary", .firing = "a" });
}

/* After the reload, the added step is overdue, and the secondary is not notified twice. */
static void steps_survive_reloads_and_restarts(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a");
    run_until("5m");

    restart_from_journal();
    run_until("12m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "10m30s", .to = "secondary", .firing = "a" });

    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = "[{after: 1m, receiver: primary}, {after: 5m, receiver: secondary},"
                            " {after: 15m, receiver: tertiary}]");
    run_until("35m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "12m", .to = "primary", .firing = "a" },
                             { .at = "15m30s", .to = "tertiary", .firing = "a" });
}

/* The step falls due for b at 1h10m30s, between the flushes of its route at 1h30s and 2h30s. Only
 * the secondary therefore sees alert a flap. */
static void second_resolution_of_a_step_survives_a_reload(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a");
    run_until("30m");
    FIRE("name=b");
    run_until("1h10m");

    RESOLVE("name=a");
    run_until("1h12m");
    EXPECT_NEW_NOTIFICATIONS(
        { .at = "1h10m30s", .to = "secondary", .firing = "b", .resolved = "a" });

    FIRE("name=a");
    run_until("1h13m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1h12m", .to = "secondary", .firing = "a, b" });

    RESOLVE("name=a");
    reload_same_config();
    run_until("2h30m");
    EXPECT_AMONG_NEW_NOTIFICATIONS({ .to = "secondary", .firing = "b", .resolved = "a" });
}

/* The step of the old incident would be due at 1h1m30s, just after the alert has fired again. It
 * must count from the page of the new incident instead. */
static void step_of_a_resolved_incident_does_not_run_for_the_next(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = "[{after: 61m, receiver: secondary}]");
    FIRE("name=a", .from = SERVER_1);
    FIRE("name=a", .from = SERVER_2);
    run_until("50m");
    RESOLVE("name=a", .from = SERVER_1, .starts_at = "0s");
    run_until("1h1m20s");

    FIRE("name=a", .from = SERVER_1_NEW_FIRING);
    run_until("2h10m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "1h1m50s", .to = "primary", .firing = "a" },
                             { .at = "2h2m50s", .to = "secondary", .firing = "a" });
}

/* An acknowledgement does not stop the first page, and this one expires before the escalation step
 * is due. */
static void acknowledgement_before_the_first_flush_delays_nothing(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);

    FIRE("name=a");
    acknowledge_for("name=a", "1m40s");
    run_until("12m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "30s", .to = "primary", .firing = "a" },
                             { .at = "10m30s", .to = "secondary", .firing = "a" });
}

/* The reload causes a flush during the silence. No escalation step is due then, so the first one
 * keeps its time. */
static void silence_postpones_no_step_that_is_not_due(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a");
    run_until("1m40s");

    silence_for("name=a", "1m40s");
    reload_same_config();
    run_until("12m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "10m30s", .to = "secondary", .firing = "a" });
}

/* Alert a is resolved when the escalation step is due, so only b escalates. When a fires again, it
 * escalates at once and does not wait for group_interval. */
static void recurrence_in_a_larger_group_gets_its_overdue_step(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a");
    FIRE("name=b");
    run_until("10m");

    RESOLVE("name=a");
    run_until("12m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "10m30s", .to = "secondary", .firing = "b" });

    FIRE("name=a");
    run_until("13m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "12m", .to = "secondary", .firing = "a, b" });
}

/* Server 1 of a Prometheus pair says that alert a ended at 40m, but server 2 has reported it as
 * firing since. The escalation therefore still counts from 30s. The step at 1h1m30s leaves a out,
 * and is sent for it as soon as it is renewed. */
static void refuted_end_does_not_restart_the_steps(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = "[{after: 61m, receiver: secondary}]");
    FIRE("name=a", .from = SERVER_2);
    FIRE("name=b");
    run_until("50m");
    FIRE("name=a", .from = SERVER_2, .starts_at = "0s");

    RESOLVE("name=a", .from = SERVER_1, .starts_at = "0s", .ends_at = "40m");
    run_until("1h3m20s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1h30s", .to = "primary", .firing = "b", .resolved = "a" },
                             { .at = "1h1m30s", .to = "secondary", .firing = "b" });

    FIRE("name=a", .from = SERVER_2, .starts_at = "0s");
    run_until("1h5m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1h3m20s", .to = "secondary", .firing = "a, b" });
}

/* Alert a is restored from disk and expires at 10m, which makes it stale (neither firing nor
 * resolved). The escalation step at 10m30s leaves it out, and is sent for it as soon as it is
 * renewed. */
static void stale_alert_gets_its_overdue_step_when_it_is_renewed(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a", .from = SERVER_1, .ends_at = "10m");
    FIRE("name=b");
    run_until("1m");
    restore_alerts_saved_at("1m");
    FIRE("name=b");
    run_until("12m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "10m30s", .to = "secondary", .firing = "b" });

    FIRE("name=a", .from = SERVER_1, .starts_at = "0s");
    run_until("13m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "12m", .to = "secondary", .firing = "a, b" });
}

/* An escalation step that falls due during a silence is postponed, and the primary is paged again
 * afterwards. Here both steps were sent before the silence, so nothing is repeated. */
static void reload_during_a_silence_does_not_postpone_a_sent_step(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a");
    run_until("22m");

    silence_for("name=a", "1m40s");
    reload_same_config();
    run_until("2h30m");

    EXPECT_NO_NEW_NOTIFICATIONS();
}

/* The step falls due at 10m30s, and the server is down from 5m to 40m. */
static void step_that_fell_due_during_downtime_keeps_its_gap(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "5m",
              .escalation = "[{after: 10m, receiver: secondary}]");
    FIRE("name=a");
    run_until("5m");
    acknowledge_for("name=a", "48m");

    set_clock_without_running("40m");
    restart_from_journal();
    run_until("2h");

    EXPECT_NEW_NOTIFICATIONS({ .at = "55m", .to = "primary", .firing = "a" },
                             { .at = "1h5m", .to = "secondary", .firing = "a" });
}

/* The step was not muted when it fell due at 10m30s; its receiver rejected it. A silence over its
 * next attempt at 1h10m30s must not restart the escalation, which would page the primary again. */
static void later_silence_does_not_postpone_a_step_that_failed(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    secondary_receiver.outcome = SEND_FAIL;
    FIRE("name=a");
    run_until("1h10m");

    silence_for("name=a", "1m40s");
    run_until("2h30m");

    EXPECT_NO_NEW_NOTIFICATIONS();
}

/* Each reload flushes the group, so the steps of a, b and c fall due 5s apart. Those of b and c are
 * collected for group_wait. */
static void steps_that_fall_due_together_are_batched(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a");
    run_until("35s");
    FIRE("name=b");
    reload_same_config();
    run_until("40s");

    FIRE("name=c");
    reload_same_config();
    run_until("1m40s"); /* The pages to the primary are not checked. */
    run_until("12m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "10m30s", .to = "secondary", .firing = "a" },
                             { .at = "11m", .to = "secondary", .firing = "a, b, c" });
}

/* The resolution is silenced, and only the steps get it. The next firing
 * escalates again, and the primary must get the chance to acknowledge it first. */
static void new_incident_repeats_a_step_whose_resolution_was_muted(void **state)
{
    (void)state;
    CONFIGURE(.primary.mute_action = "ignore", .group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a");
    run_until("50m");

    silence_for("name=a", "10m50s");
    RESOLVE("name=a");
    run_until("1h1m40s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1h30s", .to = "secondary", .resolved = "a" },
                             { .at = "1h30s", .to = "tertiary", .resolved = "a" });

    FIRE("name=a");
    run_until("1h13m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1h2m10s", .firing = "a" },
                             { .at = "1h12m10s", .to = "secondary", .firing = "a" });
}

/* A peer pages the new incident before this replica's flush at 6m30s starts the steps again. */
static void restarted_steps_do_not_repeat_the_page_of_a_peer(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "5m",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a");
    run_until("1m");
    silence_for("name=a", "4m50s");
    RESOLVE("name=a");
    run_until("6m");

    FIRE("name=a");
    run_until("6m20s");
    PEER_NOTIFIES(.group_key = "{}:{}", .firing = { "name=a" });
    run_until("17m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "16m30s", .to = "secondary", .firing = "a" });
}

/* The alert has fired since 0s. A peer that was cut off paged at 30s and then lost its disk, so this
 * replica never learns of that. It is first sent the alert at 3m. */
static void steps_count_from_the_next_page_if_the_record_of_the_first_is_lost(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    run_until("3m");

    FIRE("name=a", .starts_at = "0s");
    run_until("14m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "3m", .to = "primary", .firing = "a" },
                             { .at = "13m", .to = "secondary", .firing = "a" });
}

/* The secondary rejects the first escalation step at 10m30s, and a silence postpones the second at
 * 20m30s. The flush that the reload causes must still retry the first step. */
static void reached_step_is_still_delivered_after_a_postponement(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    secondary_receiver.outcome = SEND_FAIL;
    FIRE("name=a");
    run_until("20m");
    silence_for("name=a", "1m40s");
    run_until("23m");

    secondary_receiver.outcome = SEND_DONE;
    reload_same_config();
    run_until("25m");

    EXPECT_AMONG_NEW_NOTIFICATIONS({ .at = "23m", .to = "secondary", .firing = "a" });
}

static void notification_of_a_step_describes_the_escalation(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);

    FIRE("name=a");
    run_until("21m");

    const struct notification_origin last_step = replica.sent[2].notification->origin;
    assert_int_equal(last_step.step, 2);
    assert_int_equal(last_step.step_after_ms, to_ms("20m"));
    ASSERT_STR(last_step.escalated_from, "primary");
    ASSERT_STR(last_step.failed_receiver, "");
}

/* Returns the time that the API shows for the first step of an alert, or 0 if it has none. */
static wall_ms first_step_due_at(const char *labels)
{
    const struct route *root = route_tree_at(replica.routes, 0);
    const struct route *step = route_tree_at(replica.routes, root->derived_first);
    return dispatch_derived_due(replica.dispatcher, step, /*group_labels=*/fingerprint_of(""),
                                fingerprint_of(labels));
}

static void step_has_a_due_time_from_first_flush_until_resolution(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=a");
    assert_int_equal(first_step_due_at("name=a"), 0);

    run_until("1m");
    assert_int_equal(first_step_due_at("name=a"), wire_time_to_ms(wall_at("10m30s")));
    assert_int_equal(first_step_due_at("name=unknown"), 0);

    RESOLVE("name=a");
    assert_int_equal(first_step_due_at("name=a"), 0);
}

/* The view is the snapshot that the API reads. It hides the internal groups of the steps. */
static void view_hides_the_groups_of_steps(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    FIRE("name=silenced");
    FIRE("name=escalated");
    run_until("1m");
    silence_for("name=silenced", "30m");
    run_until("11m");

    struct dispatch_view *view = dispatch_view(replica.dispatcher, wall_now(), /*groups=*/true);

    assert_int_equal(view->groups_count, 1);
    dispatch_view_release(view);
}

/* ---- Fallback ---- */

static void acknowledged_alert_still_reaches_the_fallback(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .primary.fallback = "{receiver: secondary, after: 2m}");

    primary_receiver.outcome = SEND_RETRY;
    FIRE("name=a");
    acknowledge_for("name=a", "1d");
    run_until("3m20s");

    EXPECT_NEW_NOTIFICATIONS({ .at = "2m30s", .to = "secondary", .firing = "a" });
}

static void fallback_is_unused_while_the_primary_recovers_in_time(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .primary.fallback = "{receiver: secondary, after: 2m}");
    primary_receiver.outcome = SEND_RETRY;
    FIRE("name=a");
    run_until("40s");

    primary_receiver.outcome = SEND_DONE;
    run_until("14h");

    assert_int_equal(attempts_to("secondary"), 0);
}

/* The primary fails from 30s, so the fallback receiver gets alert a 2m later. Once the primary has
 * recovered, the fallback gets neither new alerts nor repeats, but it does get the resolution of
 * a. */
static void fallback_takes_over_and_the_primary_is_still_retried(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .primary.fallback = "{receiver: secondary, after: 2m}");
    primary_receiver.outcome = SEND_RETRY;
    FIRE("name=a");
    run_until("3m20s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "2m30s", .to = "secondary", .firing = "a" });
    assert_int_equal(counter_get(&collect_metrics()->fallbacks_sent), 1);

    primary_receiver.outcome = SEND_DONE;
    run_until("7m");
    EXPECT_AMONG_NEW_NOTIFICATIONS({ .to = "primary", .firing = "a" });

    FIRE("name=b");
    run_until("14h");
    assert_int_equal(attempts_to("secondary"), 1);

    RESOLVE("name=a");
    run_until("17h");
    EXPECT_AMONG_NEW_NOTIFICATIONS({ .to = "secondary", .resolved = "a" });
}

/* The primary fails to get the resolution, so its notification log entry still lists the alert as
 * firing. That entry must not hide the next firing from the fallback receiver. */
static void recurrence_reaches_the_fallback_while_the_primary_fails(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .primary.fallback = "{receiver: secondary, after: 2m}");
    FIRE("name=a");
    run_until("1m40s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "30s", .to = "primary", .firing = "a" });

    primary_receiver.outcome = SEND_RETRY;
    RESOLVE("name=a");
    run_until("1h6m40s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    FIRE("name=a");
    run_until("1h9m10s");
    EXPECT_AMONG_NEW_NOTIFICATIONS({ .to = "secondary", .firing = "a" });
}

/* The primary rejects the page, and the alert is silenced from 31s to 2m11s, during the retries to
 * the fallback receiver. The fallback must be paged soon after the silence, without waiting for
 * group_interval. */
static void fallback_follows_the_end_of_a_silence(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .primary.fallback = "{receiver: secondary, after: 2m}");
    primary_receiver.outcome = SEND_FAIL;
    secondary_receiver.outcome = SEND_RETRY;
    FIRE("name=a");
    run_until("31s");

    silence_for("name=a", "1m40s");
    run_until("1m40s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    secondary_receiver.outcome = SEND_DONE;
    run_until("2m25s");
    EXPECT_AMONG_NEW_NOTIFICATIONS({ .to = "secondary", .firing = "a" });
}

static void fallback_takes_over_during_a_rate_limit(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .primary.fallback = "{receiver: secondary, after: 2m}");

    primary_receiver.outcome = SEND_RETRY;
    primary_receiver.retry_after = "10m";
    FIRE("name=a");
    run_until("3m20s");

    EXPECT_NEW_NOTIFICATIONS({ .at = "2m30s", .to = "secondary", .firing = "a" });
    assert_int_equal(attempts_to("primary"), 1);
}

/* Both the primary and its fallback reject the page permanently, so the tertiary gets it without
 * either wait of 2m. The next flush tries the primary again. */
static void permanent_errors_follow_the_chain_at_once(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .primary.fallback = "{receiver: secondary, after: 2m}",
              .secondary.fallback = "{receiver: tertiary, after: 2m}");
    primary_receiver.outcome = SEND_FAIL;
    secondary_receiver.outcome = SEND_FAIL;
    FIRE("name=a");
    run_until("1m40s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "30s", .to = "tertiary", .firing = "a" });

    primary_receiver.outcome = SEND_DONE;
    run_until("1h6m40s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1h30s", .to = "primary", .firing = "a" });
}

static void fallback_timer_survives_reloads_and_restarts(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .primary.fallback = "{receiver: secondary, after: 2m}");
    primary_receiver.outcome = SEND_RETRY;
    FIRE("name=a");
    run_until("1m10s");
    reload_same_config();
    run_until("1m50s");

    restart_from_journal();
    run_until("7m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "2m30s", .to = "secondary", .firing = "a" });
}

/* The escalation to the secondary fails from 10m30s, so its fallback gets alert a 2m later. Alert b
 * has not been flushed yet and is left out. Attempt 0 is the first page, and attempt 1 the
 * escalation. */
static void receiver_of_a_step_uses_its_fallback(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .escalation = "[{after: 10m, receiver: secondary}]",
              .secondary.fallback = "{receiver: tertiary, after: 2m}");
    secondary_receiver.outcome = SEND_RETRY;
    FIRE("name=a");
    run_until("8m");

    FIRE("name=b");
    run_until("17m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "12m30s", .to = "tertiary", .firing = "a" });
    assert_int_equal(route_kind_of_key(replica.sent[0].group_key), ROUTE_CONFIGURED);
    assert_int_equal(route_kind_of_key(replica.sent[1].group_key), ROUTE_ESCALATION);
}

static void notification_of_a_fallback_describes_the_failure(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .primary.fallback = "{receiver: secondary, after: 2m}");
    primary_receiver.outcome = SEND_FAIL;

    FIRE("name=a");
    run_until("1m");

    const struct notification_origin fallback = replica.sent[1].notification->origin;
    ASSERT_STR(fallback.failed_receiver, "primary");
    assert_string_equal(fallback.failure.integration, "webhook");
    assert_string_equal(fallback.failure.cause, "server error");
}

/* The primary has accepted the page, so a restart must not bring back the fallback's timer. */
static void recovery_of_the_primary_survives_a_restart(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .primary.fallback = "{receiver: secondary, after: 2m}");
    FIRE("name=a");
    run_until("1m");

    restart_from_journal();
    run_until("2h");

    assert_int_equal(attempts_to("secondary"), 0);
}

/* Each flush waits 15s for a peer, and each reload starts that wait again. */
static void interrupted_waits_for_peers_do_not_start_the_fallback(void **state)
{
    (void)state;
    SET_CLUSTER(.peers = 1, .position = 1, .settled = true);
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .primary.fallback = "{receiver: secondary, after: 1m}");
    FIRE("name=a");
    static const char *const reloads[] = { "43s", "56s", "1m9s", "1m22s", "1m35s", "1m48s" };
    for (size_t i = 0; i < ARRAY_LEN(reloads); i++) {
        run_until(reloads[i]);
        reload_same_config();
    }
    run_until("10m");

    assert_int_equal(attempts_to("primary"), 1);
    assert_int_equal(attempts_to("secondary"), 0);
}

/* ---- Changes of the extensions file ---- */

/* Replaces the escalation steps and the fallback. Unlike a full reload, this lets the flushes in
 * progress continue. */
static void change_extensions(struct test_config extensions)
{
    current_config.escalation = extensions.escalation;
    current_config.primary.fallback = extensions.primary.fallback;
    struct dispatch_config config = alert_fixture_read(config_yaml(current_config));
    config.continues_flushes = true;

    SEND_EVENT(.kind = DISPATCH_CONFIG, .config = &config);
    route_tree_release(replica.routes);
    replica.routes = config.routes;
    notify_receivers_release(config.receivers);
}
#define CHANGE_EXTENSIONS(...) change_extensions((struct test_config){ __VA_ARGS__ })

/* The first member of the cluster is an Alertmanager that sends nothing, so each flush waits 15s.
 * Each change comes during such a wait. The escalation counts from 40s, when it is added. */
static void extension_change_does_not_restart_the_peer_wait(void **state)
{
    (void)state;
    SET_CLUSTER(.peers = 1, .position = 1, .settled = true);
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .primary.fallback = "{receiver: secondary, after: 2m}");
    FIRE("name=a");
    run_until("40s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    CHANGE_EXTENSIONS(.escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    run_until("10m50s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "45s", .to = "primary", .firing = "a" });

    CHANGE_EXTENSIONS(.escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    run_until("20m50s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "10m55s", .to = "secondary", .firing = "a" });

    /* A step that is removed is not notified. */
    CHANGE_EXTENSIONS(.primary.fallback = "{receiver: secondary, after: 2m}");
    run_until("35m");
    EXPECT_NO_NEW_NOTIFICATIONS();
}

/* Alertmanager keeps retrying the firing notification of an alert that has resolved since. */
static void extension_change_keeps_the_retry_of_a_short_alert(void **state)
{
    (void)state;
    primary_receiver.outcome = SEND_RETRY;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h",
              .primary.fallback = "{receiver: secondary, after: 2m}");
    FIRE("name=a");
    run_until("35s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    RESOLVE("name=a");
    CHANGE_EXTENSIONS(.escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    run_until("40s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    primary_receiver.outcome = SEND_DONE;
    run_until("1h6m40s");
    EXPECT_AMONG_NEW_NOTIFICATIONS({ .to = "primary", .firing = "a" },
                                   { .to = "primary", .resolved = "a" });
    assert_int_equal(groups_count(), 0);
}

/* Prometheus repeats resolutions. The retried flush contains that of alert a, although the rebuilt
 * group does not. */
static void continued_flush_may_have_a_repeated_resolution(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h");
    FIRE("name=a");
    run_until("1h20s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "30s", .to = "primary", .firing = "a" });

    RESOLVE("name=a");
    run_until("1h40s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1h30s", .to = "primary", .resolved = "a" });

    primary_receiver.outcome = SEND_RETRY;
    FIRE("name=b");
    RESOLVE("name=a", .starts_at = "0s", .ends_at = "1h20s");
    run_until("1h1m15s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    CHANGE_EXTENSIONS(.escalation = SECONDARY_AFTER_10M_TERTIARY_AFTER_20M);
    primary_receiver.outcome = SEND_DONE;
    run_until("1h3m20s");
    EXPECT_AMONG_NEW_NOTIFICATIONS({ .to = "primary", .firing = "b", .resolved = "a" });
}

static void fallback_added_during_an_outage_takes_over(void **state)
{
    (void)state;
    primary_receiver.outcome = SEND_RETRY;
    CONFIGURE(.group_wait = "30s", .group_interval = "1h");
    FIRE("name=a");
    run_until("10m");
    EXPECT_NO_NEW_NOTIFICATIONS();

    CHANGE_EXTENSIONS(.primary.fallback = "{receiver: secondary, after: 2m}");
    run_until("15m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "12m", .to = "secondary", .firing = "a" });
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(steps_count_from_the_flush_and_get_the_resolution),
        TEST(step_that_was_not_notified_gets_no_resolution),
        TEST(each_alert_escalates_from_its_own_first_flush),
        TEST(flapping_between_flushes_does_not_restart_the_steps),
        TEST(step_does_not_find_an_end_between_the_flushes_of_its_route),
        TEST(incident_after_notified_resolution_restarts_the_steps),
        TEST(acknowledgement_lasts_until_a_flush_finds_the_end),
        TEST(acknowledgement_ends_with_a_muted_resolution),
        TEST(resolution_from_one_server_of_a_pair_voids_the_acknowledgement),
        TEST(step_due_while_briefly_resolved_is_sent_on_refiring),
        TEST(step_due_while_servers_disagree_is_sent_on_renewal),
        TEST(end_on_another_route_restarts_the_steps),
        TEST(steps_do_not_start_while_the_primary_is_muted),
        TEST(steps_run_while_the_primary_fails),
        TEST(acknowledgement_stops_steps_and_keeps_the_resolution),
        TEST(end_of_an_acknowledgement_pages_without_steps),
        TEST(steps_start_again_after_a_late_acknowledgement),
        TEST(acknowledgement_ends_the_retries_of_a_step),
        TEST(silence_postpones_the_steps_and_keeps_their_gaps),
        TEST(silence_that_ends_before_a_step_postpones_nothing),
        TEST(acknowledgement_postpones_only_the_remaining_steps),
        TEST(silence_after_the_last_step_repeats_nothing),
        TEST(mute_interval_postpones_the_steps),
        TEST(muted_alert_does_not_start_its_steps_with_its_group),
        TEST(inherited_steps_skip_a_route_without_integrations),
        TEST(children_inherit_steps_unless_they_set_their_own),
        TEST(steps_survive_reloads_and_restarts),
        TEST(second_resolution_of_a_step_survives_a_reload),
        TEST(step_of_a_resolved_incident_does_not_run_for_the_next),
        TEST(acknowledgement_before_the_first_flush_delays_nothing),
        TEST(silence_postpones_no_step_that_is_not_due),
        TEST(recurrence_in_a_larger_group_gets_its_overdue_step),
        TEST(refuted_end_does_not_restart_the_steps),
        TEST(stale_alert_gets_its_overdue_step_when_it_is_renewed),
        TEST(reload_during_a_silence_does_not_postpone_a_sent_step),
        TEST(step_that_fell_due_during_downtime_keeps_its_gap),
        TEST(later_silence_does_not_postpone_a_step_that_failed),
        TEST(steps_that_fall_due_together_are_batched),
        TEST(new_incident_repeats_a_step_whose_resolution_was_muted),
        TEST(restarted_steps_do_not_repeat_the_page_of_a_peer),
        TEST(steps_count_from_the_next_page_if_the_record_of_the_first_is_lost),
        TEST(reached_step_is_still_delivered_after_a_postponement),
        TEST(notification_of_a_step_describes_the_escalation),
        TEST(step_has_a_due_time_from_first_flush_until_resolution),
        TEST(view_hides_the_groups_of_steps),
        TEST(acknowledged_alert_still_reaches_the_fallback),
        TEST(fallback_is_unused_while_the_primary_recovers_in_time),
        TEST(fallback_takes_over_and_the_primary_is_still_retried),
        TEST(recurrence_reaches_the_fallback_while_the_primary_fails),
        TEST(fallback_follows_the_end_of_a_silence),
        TEST(fallback_takes_over_during_a_rate_limit),
        TEST(permanent_errors_follow_the_chain_at_once),
        TEST(fallback_timer_survives_reloads_and_restarts),
        TEST(receiver_of_a_step_uses_its_fallback),
        TEST(notification_of_a_fallback_describes_the_failure),
        TEST(recovery_of_the_primary_survives_a_restart),
        TEST(interrupted_waits_for_peers_do_not_start_the_fallback),
        TEST(extension_change_does_not_restart_the_peer_wait),
        TEST(extension_change_keeps_the_retry_of_a_short_alert),
        TEST(continued_flush_may_have_a_repeated_resolution),
        TEST(fallback_added_during_an_outage_takes_over),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
