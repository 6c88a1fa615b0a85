/* Tests what a flush sends for alerts with several sources, and for copies from the disk or a peer.
 * The expected notifications follow from the numbered rules of internals/alert-status.md, and their
 * times from the timers of Alertmanager. */
#include "unit/dispatch/timeline_fixture.h"

/* ---- Rules 1 to 3: a replica's own input ---- */

/* Server 2 repeats the resolution of an earlier incident to a peer. An Alertmanager in this
 * replica's place would not see that and would page on time, so tocsin must too. */
static void old_resolution_on_a_peer_does_not_delay_the_page(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a", .from = SERVER_1, .ends_at = "4m");
    run_until("2s");

    RESOLVE("name=a", .from = SERVER_2, .via_peer = true, .starts_at = "-10m", .ends_at = "-5m");
    run_until("1m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "10s", .firing = "a" });

    FIRE("name=a", .from = SERVER_1, .starts_at = "0s", .ends_at = "5m");
    run_until("4m50s");
    EXPECT_NO_NEW_NOTIFICATIONS();
}

static void old_resolution_on_a_peer_does_not_hide_a_short_incident(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a", .from = SERVER_1, .ends_at = "4m");
    run_until("2s");

    RESOLVE("name=a", .from = SERVER_2, .via_peer = true, .starts_at = "-10m", .ends_at = "-5m");
    run_until("45s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "10s", .firing = "a" });

    RESOLVE("name=a", .from = SERVER_1, .starts_at = "0s");
    run_until("5m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1m10s", .resolved = "a" });
}

/* This replica has received only the firing alert itself, so it pages as Alertmanager would. */
static void new_resolution_on_a_peer_does_not_delay_the_page(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a", .from = SERVER_1, .ends_at = "4m");
    run_until("2s");

    RESOLVE("name=a", .from = SERVER_2, .via_peer = true, .starts_at = "0s");
    run_until("3m20s");

    EXPECT_NEW_NOTIFICATIONS({ .at = "10s", .firing = "a" });
}

static void resolution_of_the_same_firing_on_a_peer_ends_it(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a", .from = SERVER_1, .ends_at = "4m");
    run_until("20s");

    RESOLVE("name=a", .from = SERVER_1, .via_peer = true, .starts_at = "0s");
    run_until("5m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "1m10s", .resolved = "a" });
}

/* The renewal creates a new group, which is flushed at once because the alert is old. */
static void pair_that_disagrees_is_resolved_and_paged_again(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a", .from = SERVER_1);
    FIRE("name=a", .from = SERVER_2);
    run_until("20s");
    RESOLVE("name=a", .from = SERVER_1, .starts_at = "0s");
    run_until("1m20s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1m10s", .resolved = "a" });

    FIRE("name=a", .from = SERVER_2, .starts_at = "0s");
    run_until("5m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1m20s", .firing = "a" });
}

static void firing_before_the_next_flush_continues_the_incident(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a", .from = SERVER_1);
    FIRE("name=a", .from = SERVER_2);
    run_until("20s");
    RESOLVE("name=a", .from = SERVER_1, .starts_at = "0s");
    run_until("30s");

    FIRE("name=a", .from = SERVER_1_NEW_FIRING);
    run_until("5m");
    EXPECT_NO_NEW_NOTIFICATIONS();
}

/* The alert fires again between the flush at 1m10s and the end of its peer wait. */
static void resolution_after_a_peer_wait_keeps_its_own_times(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    SET_CLUSTER(.peers = 1, .position = 1, .settled = true);
    FIRE("name=a", .from = SERVER_1);
    run_until("30s");
    RESOLVE("name=a", .from = SERVER_1, .starts_at = "0s");
    run_until("1m15s");

    FIRE("name=a", .from = SERVER_1_NEW_FIRING);
    run_until("3m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1m25s", .resolved = "a" }, { .at = "2m25s", .firing = "a" });

    const struct notification_alert *resolution = &replica.sent[1].notification->alerts[0];
    assert_int_equal(resolution->alert->starts_at.s, wall_at("0s").s);
    assert_int_equal(resolution->ends_at.s, wall_at("30s").s);
}

/* ---- Rules 4 and 5: stale alerts ---- */

static void page_alert_that_is_stale_from_3m_to_6m(void)
{
    FIRE("name=a", .from = SERVER_1, .ends_at = "3m");
    run_until("20s");
    restore_alerts_saved_at("20s");
}

static void stale_alert_is_resolved_after_one_lifetime(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    page_alert_that_is_stale_from_3m_to_6m();

    run_until("10m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "6m10s", .resolved = "a" });
}

/* The alert is not paged again, and its acknowledgement still stops the repeats. */
static void new_report_of_a_stale_alert_continues_its_incident(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    page_alert_that_is_stale_from_3m_to_6m();
    acknowledge_for("name=a", "1d");
    run_until("4m20s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    FIRE("name=a", .from = SERVER_1_NEW_FIRING);
    run_until("2h");
    EXPECT_NO_NEW_NOTIFICATIONS();
}

/* A restarted Alertmanager would create the group for b, and would never mention a. */
static void page_leaves_a_stale_alert_out(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    page_alert_that_is_stale_from_3m_to_6m();
    run_until("3m20s");

    FIRE("name=b");
    run_until("10m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "3m30s", .firing = "b" });
}

static void replicated_alert_in_stale_group_gets_group_wait(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    page_alert_that_is_stale_from_3m_to_6m();
    run_until("3m20s");

    FIRE("name=b", .from = SERVER_1, .via_peer = true);
    run_until("4m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "3m30s", .firing = "b" });
}

/* The pager closes its incident, so the return of a must open another. */
static void stale_alert_does_not_keep_its_group_firing(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=b", .from = SERVER_1);
    page_alert_that_is_stale_from_3m_to_6m();
    run_until("3m");
    RESOLVE("name=b", .from = SERVER_1, .starts_at = "0s");
    run_until("3m20s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "3m", .resolved = "b" });

    FIRE("name=a", .from = SERVER_1_NEW_FIRING);
    run_until("4m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "3m30s", .firing = "a" });
}

static void stale_alert_inhibits_only_copies(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h",
              .group_by = "[name]", .inhibit_rules = CRITICAL_INHIBITS_WARNING);
    FIRE("name=a,severity=critical", .from = SERVER_1, .ends_at = "3m");
    FIRE("name=b,severity=warning", .from = SERVER_1);
    run_until("20s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "10s", .firing = "a" });

    restore_alerts_saved_at("20s");
    run_until("4m20s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    FIRE("name=b,severity=warning", .from = SERVER_1, .starts_at = "0s");
    run_until("5m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "4m20s", .firing = "b" });
}

/* ---- Rules 6 to 8: copies from peers ---- */

static void copy_that_expires_while_its_peer_shares_is_resolved(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a", .from = SERVER_1, .via_peer = true, .ends_at = "3m");
    run_until("20s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "10s", .firing = "a" });

    run_until("10m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "3m10s", .resolved = "a" });
}

static void orphan_is_forgotten_without_a_resolution(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a", .from = SERVER_1, .via_peer = true, .ends_at = "3m");
    run_until("20s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "10s", .firing = "a" });

    alert_store_sharing_ended(replica.alerts, wall_now(), ALERT_PEER_LOST);
    run_until("10m");
    EXPECT_NO_NEW_NOTIFICATIONS();

    assert_int_equal(groups_count(), 0);
}

static void resolution_of_a_forgotten_orphan_is_sent_when_it_arrives(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a", .from = SERVER_1, .via_peer = true, .ends_at = "3m");
    run_until("20s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "10s", .firing = "a" });

    alert_store_sharing_ended(replica.alerts, wall_now(), ALERT_PEER_LOST);
    run_until("4m");
    RESOLVE("name=a", .from = SERVER_1, .via_peer = true, .starts_at = "0s");
    run_until("10m");
    EXPECT_NEW_NOTIFICATIONS({ .resolved = "a" });
}

static void copy_from_a_peer_with_another_configuration_is_left_out(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a", .from = SERVER_1, .via_peer = true, .ends_at = "3m");
    run_until("20s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "10s", .firing = "a" });

    alert_store_sharing_ended(replica.alerts, wall_now(), ALERT_PEER_DIFFERS);
    FIRE("name=b");
    run_until("10m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "30s", .firing = "b" });
}

static void orphan_inhibits_only_the_alerts_that_fired_before(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h",
              .group_by = "[name]", .inhibit_rules = CRITICAL_INHIBITS_WARNING);
    FIRE("name=a,severity=critical", .from = SERVER_1, .via_peer = true);
    FIRE("name=b,severity=warning");
    run_until("20s");
    alert_store_sharing_ended(replica.alerts, wall_now(), ALERT_PEER_LOST);

    FIRE("name=c,severity=warning");
    run_until("5m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "30s", .firing = "c" });
}

static void old_copy_waits_three_seconds_for_its_inhibitor(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h",
              .group_by = "[name]", .inhibit_rules = CRITICAL_INHIBITS_WARNING);
    FIRE("name=b,severity=warning", .from = SERVER_1, .via_peer = true, .starts_at = "-10m");
    run_until("2s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    FIRE("name=a,severity=critical", .from = SERVER_1, .via_peer = true, .starts_at = "-10m");
    run_until("5m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "5s", .firing = "a" });
}

static void old_copy_that_rejoins_a_group_waits_three_seconds(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    page_alert_that_is_stale_from_3m_to_6m();
    run_until("3m20s");

    FIRE("name=b", .from = SERVER_1, .via_peer = true, .starts_at = "-10m");
    run_until("4m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "3m23s", .firing = "b" });
}

static void own_report_ends_the_wait_of_its_copy(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a", .from = SERVER_1, .via_peer = true, .starts_at = "-10m");
    run_until("1s");

    FIRE("name=a", .from = SERVER_1, .starts_at = "-10m");
    run_until("1m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1s", .firing = "a" });
}

/* Neither b nor c was notified. Alertmanager would have only c, and would send its resolution. */
static void copy_of_a_resolution_is_sent_only_for_a_notified_alert(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a");
    run_until("20s");

    RESOLVE("name=b", .from = SERVER_1, .via_peer = true, .starts_at = "0s");
    run_until("1m20s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    RESOLVE("name=c", .from = SERVER_1, .starts_at = "0s");
    run_until("5m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "2m10s", .firing = "a", .resolved = "c" });
}

/* ---- Rule 9: groups that Alertmanager would not have ---- */

/* Alertmanager does not replicate alerts, so it would create the group for b. Alert c then waits
 * for group_interval. */
static void first_direct_alert_in_replicated_group_gets_group_wait(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a", .from = SERVER_1, .via_peer = true);
    run_until("20s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "10s", .firing = "a" });

    FIRE("name=b");
    run_until("40s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "30s", .firing = "a, b" });

    FIRE("name=c");
    run_until("1m40s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1m30s", .firing = "a, b, c" });
}

static void second_replicated_alert_waits_for_group_interval(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a", .from = SERVER_1, .via_peer = true);
    run_until("20s");

    FIRE("name=b", .from = SERVER_1, .via_peer = true);
    run_until("1m40s");

    EXPECT_NEW_NOTIFICATIONS({ .at = "1m10s", .firing = "a, b" });
}

/* The group ends with the flush at 1m10s, so b creates a new one and waits only for group_wait. */
static void copy_of_a_resolution_in_flight_does_not_keep_the_group(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    primary_receiver.response_time = "3s";
    FIRE("name=a", .from = SERVER_1);
    run_until("20s");
    RESOLVE("name=a", .from = SERVER_1, .starts_at = "0s");
    run_until("1m11s");
    RESOLVE("name=a", .from = SERVER_1, .via_peer = true, .starts_at = "0s", .ends_at = "20s");
    run_until("1m20s");

    FIRE("name=b");
    run_until("1m40s");

    EXPECT_NEW_NOTIFICATIONS({ .at = "1m30s", .firing = "b" });
}

/* Alertmanager would not have b, and would have deleted the group at 1m10s. */
static void group_wait_applies_once_only_replicated_alerts_are_left(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a", .from = SERVER_1, .ends_at = "50s");
    FIRE("name=b", .from = SERVER_1, .via_peer = true);
    run_until("1m20s");

    FIRE("name=c");
    run_until("1m40s");

    EXPECT_NEW_NOTIFICATIONS({ .at = "1m30s", .firing = "b, c" });
}

/* Alertmanager loses its groups at a restart, so it would create one for b. */
static void first_alert_in_restored_group_gets_group_wait(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a");
    run_until("20s");
    restore_alerts_saved_at("20s");
    restart_from_journal();
    run_until("30s");

    FIRE("name=b");
    run_until("1m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "40s", .firing = "a, b" });
}

/* The silence suppresses the resolution at 1m10s. The alert is still stored, so the reload groups
 * it again, and by then the silence has ended. */
static void muted_resolution_gets_another_chance_at_a_reload(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a");
    run_until("20s");

    silence_for("name=a", "1m");
    RESOLVE("name=a");
    run_until("1m40s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    reload_same_config();
    run_until("3m20s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1m40s", .resolved = "a" });
}

static void end_during_a_slow_page_is_sent_by_the_next_flush(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");

    primary_receiver.response_time = "3s";
    FIRE("name=a", .from = SERVER_1, .ends_at = "12s");
    run_until("3m20s");

    EXPECT_NEW_NOTIFICATIONS({ .at = "10s", .firing = "a" }, { .at = "1m10s", .resolved = "a" });
}

/* While the resolution is in flight from 1m10s to 1m15s, the alert fires and resolves again. The
 * group must remain, because no flush has seen that update. */
static void incident_on_a_peer_during_a_flush_keeps_the_group(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    primary_receiver.response_time = "5s";
    FIRE("name=a", .from = SERVER_1, .ends_at = "20s");
    run_until("1m11s");
    FIRE("name=a", .from = SERVER_2, .via_peer = true);
    run_until("1m12s");

    RESOLVE("name=a", .from = SERVER_2, .via_peer = true, .starts_at = "1m11s");
    run_until("1m20s");

    assert_int_equal(groups_count(), 1);
}

/* As in Alertmanager, an alert that is updated during its flush stays in the group. Alert b
 * therefore waits for group_interval. */
static void resolution_that_is_repeated_in_flight_keeps_the_group(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    primary_receiver.response_time = "5s";
    FIRE("name=a", .from = SERVER_1, .ends_at = "20s");
    run_until("1m11s");
    RESOLVE("name=a", .from = SERVER_1, .starts_at = "0s", .ends_at = "20s");
    run_until("1m20s");

    FIRE("name=b");
    run_until("2m20s");

    EXPECT_NEW_NOTIFICATIONS({ .at = "2m10s", .firing = "b", .resolved = "a" });
}

/* Alert b is older than group_wait, so a new group would be flushed at once. */
static void old_alert_does_not_flush_a_reloaded_group_early(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a");
    run_until("2s");
    reload_same_config();
    run_until("3s");

    FIRE("name=b", .from = SERVER_1, .starts_at = "-10m");
    run_until("20s");

    EXPECT_NEW_NOTIFICATIONS({ .at = "10s", .firing = "a, b" });
}

/* ---- Rules 10 and 11: undelivered resolutions ---- */

/* The receiver may have processed the failed resolution, so a page is the safe choice. */
static void firing_after_a_failed_resolution_is_paged_again(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a", .from = SERVER_1);
    run_until("20s");

    primary_receiver.outcome = SEND_FAIL;
    RESOLVE("name=a", .from = SERVER_1, .starts_at = "0s");
    run_until("1m20s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    primary_receiver.outcome = SEND_DONE;
    FIRE("name=a", .from = SERVER_2, .starts_at = "0s");
    run_until("5m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "2m10s", .firing = "a" });
}

/* The receiver has a as firing, and has never heard of b. */
static void rejected_page_drops_the_resolutions_of_unnotified_alerts(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a");
    run_until("20s");
    primary_receiver.outcome = SEND_FAIL;
    RESOLVE("name=a");
    RESOLVE("name=b");
    FIRE("name=c");
    run_until("1m20s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    primary_receiver.outcome = SEND_DONE;
    run_until("5m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "2m10s", .firing = "c", .resolved = "a" });
}

static void page_that_can_be_retried_keeps_all_resolutions(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a");
    run_until("20s");
    primary_receiver.outcome = SEND_RETRY;
    RESOLVE("name=a");
    RESOLVE("name=b");
    FIRE("name=c");
    run_until("2m20s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    primary_receiver.outcome = SEND_DONE;
    run_until("5m");
    EXPECT_NEW_NOTIFICATIONS({ .firing = "c", .resolved = "a, b" });
}

/* The interval is 30 minutes. Both alerts end at 20s, but b is reported again later. */
static void reload_drops_resolutions_older_than_the_gc_interval(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a", .from = SERVER_1);
    FIRE("name=b", .from = SERVER_1);
    run_until("20s");
    primary_receiver.outcome = SEND_FAIL;
    RESOLVE("name=a", .from = SERVER_1, .starts_at = "0s");
    RESOLVE("name=b", .from = SERVER_1, .starts_at = "0s");
    run_until("2m");
    RESOLVE("name=b", .from = SERVER_1, .starts_at = "0s", .ends_at = "20s");
    run_until("31m");
    EXPECT_NO_NEW_NOTIFICATIONS();

    primary_receiver.outcome = SEND_DONE;
    reload_same_config();
    run_until("35m");
    EXPECT_NEW_NOTIFICATIONS({ .resolved = "b" });
}

/* ---- Rule 12: repeated ends ---- */

/* Server 2 has reported the alert since the end that server 1 repeats. The renewal is paged as in
 * Alertmanager, but is not repeated. */
static void repeated_end_is_sent_and_keeps_the_acknowledgement(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a", .from = SERVER_2);
    acknowledge_for("name=a", "1d");
    run_until("20s");
    FIRE("name=a", .from = SERVER_2, .starts_at = "0s");
    RESOLVE("name=a", .from = SERVER_1, .starts_at = "0s", .ends_at = "15s");
    run_until("1m20s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1m10s", .resolved = "a" });

    FIRE("name=a", .from = SERVER_2, .starts_at = "0s");
    run_until("2h");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1m20s", .firing = "a" });
}

static void repeated_end_voids_the_acknowledgement_once_all_reports_expire(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    run_until("1s");
    FIRE("name=a", .from = SERVER_2, .ends_at = "4m");
    run_until("20s");
    acknowledge_for("name=a", "1d");
    RESOLVE("name=a", .from = SERVER_1, .starts_at = "0s", .ends_at = "0s");
    run_until("1m20s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1m11s", .resolved = "a" });

    run_until("5m");
    EXPECT_NO_NEW_NOTIFICATIONS();

    FIRE("name=a", .from = SERVER_1_NEW_FIRING);
    run_until("2h");
    EXPECT_NEW_NOTIFICATIONS({ .at = "5m10s", .firing = "a" }, { .at = "1h6m10s", .firing = "a" });
}

/* Alertmanager would have deleted the group, and would create a new one for b. */
static void alert_after_a_repeated_end_gets_group_wait(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    run_until("1s");
    FIRE("name=a", .from = SERVER_2, .ends_at = "4m");
    run_until("20s");
    RESOLVE("name=a", .from = SERVER_1, .starts_at = "0s", .ends_at = "0s");
    run_until("1m20s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1m11s", .resolved = "a" });

    FIRE("name=b");
    run_until("5m");
    assert_int_equal(replica.sent_count, 3);
    assert_int_equal(replica.sent[2].at_ms, to_ms("1m30s"));
    ASSERT_STR(replica.sent[2].firing_names, "b");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(old_resolution_on_a_peer_does_not_delay_the_page),
        TEST(old_resolution_on_a_peer_does_not_hide_a_short_incident),
        TEST(new_resolution_on_a_peer_does_not_delay_the_page),
        TEST(resolution_of_the_same_firing_on_a_peer_ends_it),
        TEST(pair_that_disagrees_is_resolved_and_paged_again),
        TEST(firing_before_the_next_flush_continues_the_incident),
        TEST(resolution_after_a_peer_wait_keeps_its_own_times),
        TEST(stale_alert_is_resolved_after_one_lifetime),
        TEST(new_report_of_a_stale_alert_continues_its_incident),
        TEST(page_leaves_a_stale_alert_out),
        TEST(replicated_alert_in_stale_group_gets_group_wait),
        TEST(stale_alert_does_not_keep_its_group_firing),
        TEST(stale_alert_inhibits_only_copies),
        TEST(copy_that_expires_while_its_peer_shares_is_resolved),
        TEST(orphan_is_forgotten_without_a_resolution),
        TEST(resolution_of_a_forgotten_orphan_is_sent_when_it_arrives),
        TEST(copy_from_a_peer_with_another_configuration_is_left_out),
        TEST(orphan_inhibits_only_the_alerts_that_fired_before),
        TEST(old_copy_waits_three_seconds_for_its_inhibitor),
        TEST(old_copy_that_rejoins_a_group_waits_three_seconds),
        TEST(own_report_ends_the_wait_of_its_copy),
        TEST(copy_of_a_resolution_is_sent_only_for_a_notified_alert),
        TEST(first_direct_alert_in_replicated_group_gets_group_wait),
        TEST(second_replicated_alert_waits_for_group_interval),
        TEST(copy_of_a_resolution_in_flight_does_not_keep_the_group),
        TEST(group_wait_applies_once_only_replicated_alerts_are_left),
        TEST(first_alert_in_restored_group_gets_group_wait),
        TEST(muted_resolution_gets_another_chance_at_a_reload),
        TEST(end_during_a_slow_page_is_sent_by_the_next_flush),
        TEST(incident_on_a_peer_during_a_flush_keeps_the_group),
        TEST(resolution_that_is_repeated_in_flight_keeps_the_group),
        TEST(old_alert_does_not_flush_a_reloaded_group_early),
        TEST(firing_after_a_failed_resolution_is_paged_again),
        TEST(rejected_page_drops_the_resolutions_of_unnotified_alerts),
        TEST(page_that_can_be_retried_keeps_all_resolutions),
        TEST(reload_drops_resolutions_older_than_the_gc_interval),
        TEST(repeated_end_is_sent_and_keeps_the_acknowledgement),
        TEST(repeated_end_voids_the_acknowledgement_once_all_reports_expire),
        TEST(alert_after_a_repeated_end_gets_group_wait),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
