/* Tests what a flush sends while it is stale whether an alert has ended. The expected
 * notifications follow from the numbered rules of internals/alert-status.md, and their times
 * from the timers of Alertmanager.
 *
 * The resolution of a stale alert is withheld. It is sent just before the next page,
 * so that the pager closes the old incident and opens a new one. */
#include "unit/dispatch/timeline_fixture.h"

struct disagreement {
    const char *labels;
    const char *server_1_resolves_at;
    const char *server_2_expires_at;
};

/* Both servers of a Prometheus pair fire an alert, which is paged. Then only the first resolves it,
 * so it is stale until the report of the second expires. */
static void pair_pages_then_one_resolves(struct disagreement alert)
{
    FIRE(alert.labels, .from = SERVER_1, .ends_at = alert.server_2_expires_at);
    FIRE(alert.labels, .from = SERVER_2, .ends_at = alert.server_2_expires_at);
    run_until(alert.server_1_resolves_at);
    EXPECT_NEW_NOTIFICATIONS({ .at = current_config.group_wait, .firing = "a" });

    RESOLVE(alert.labels, .from = SERVER_1, .starts_at = "0s");
}
#define PAIR_PAGES_THEN_ONE_RESOLVES(...)                                                          \
    pair_pages_then_one_resolves((struct disagreement){ .labels = __VA_ARGS__ })

/* Runs past a flush, which must not send a resolution that only one server has reported. */
static void run_until_with_resolution_withheld(const char *time)
{
    run_until(time);
    EXPECT_NO_NEW_NOTIFICATIONS();
}

/* ---- Rules 1 and 2: a replica's own input ---- */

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

/* ---- Rules 5 and 6: withholding ---- */

/* Only one server of a Prometheus pair resolves the alert, so the resolution is withheld until the
 * other's alert expires. An extra flush then sends it, after 1s for batching. */
static void withheld_resolution_is_sent_1s_after_other_report_expires(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "2m30s");

    run_until("5m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "2m31s", .resolved = "a" });
}

static void withheld_resolution_is_sent_1s_after_it_is_confirmed(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");
    run_until_with_resolution_withheld("1m20s");

    RESOLVE("name=a", .from = SERVER_2, .via_peer = true, .starts_at = "0s");
    run_until("5m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "1m21s", .resolved = "a" });
}

/* The additional flush follows the regular one at 1m10s by group_wait, plus 1s for batching. */
static void flush_for_a_withheld_resolution_waits_for_group_wait(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1m12s");

    run_until("5m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "1m21s", .resolved = "a" });
}

/* Server 2's alert expires before the regular flush, which sends the resolution as usual. */
static void disagreement_between_two_flushes_adds_no_flush(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "40s");

    run_until("5m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "1m10s", .resolved = "a" });
}

/* The additional flush comes 1s after the expiry. The regular ones stay at 1m10s and 2m10s. */
static void flush_for_a_withheld_resolution_keeps_the_schedule(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1m40s");

    FIRE("name=b");
    run_until("1m50s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1m10s", .firing = "a, b" },
                             { .at = "1m41s", .firing = "b", .resolved = "a" });

    FIRE("name=c");
    run_until("3m20s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "2m10s", .firing = "b, c" });
}

/* The servers disagree on whether the alert still fires, so repeat_interval does not page again. */
static void stale_alert_is_not_repeated(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");

    run_until_with_resolution_withheld("1m20s");

    run_until("2h30m");

    EXPECT_NO_NEW_NOTIFICATIONS();
}

/* Server 1 fires again before a flush has seen its resolution, so nothing has changed. */
static void firing_before_the_next_flush_continues_the_incident(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");
    run_until("30s");

    FIRE("name=a", .from = SERVER_1_NEW_FIRING);
    run_until("5m");

    EXPECT_NO_NEW_NOTIFICATIONS();
}

/* Server 2 confirms that the alert has fired all along, so no resolution is ever sent. The new
 * firing has moved the flushes to 1m30s and 2m30s. */
static void renewal_from_the_other_server_refutes_the_resolution(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");
    run_until_with_resolution_withheld("1m20s");

    FIRE("name=a", .from = SERVER_1_NEW_FIRING);
    run_until("1m25s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    FIRE("name=a", .from = SERVER_2, .starts_at = "0s");
    run_until("1m40s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    FIRE("name=b");
    run_until("5m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "2m30s", .firing = "a, b" });
}

/* Server 2 renews alert a, and server 1 merely repeats its old resolution, as Prometheus does. The
 * renewal is the newer information, so the page for b lists a as firing. */
static void repeated_resolution_is_not_sent_after_a_renewal(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");
    run_until_with_resolution_withheld("1m20s");

    FIRE("name=b");
    FIRE("name=a", .from = SERVER_2, .starts_at = "0s");
    RESOLVE("name=a", .from = SERVER_1, .starts_at = "0s", .ends_at = "20s");
    run_until("1m40s");

    EXPECT_NEW_NOTIFICATIONS({ .at = "1m30s", .firing = "a, b" });
}

/* ---- Rules 7 and 8: sending a withheld resolution before a page ---- */

/* The resolution is withheld because only one of two Prometheus servers has reported it. When the
 * alert fires again, the pager must close the old incident first, or it would not open a new
 * one. */
static void withheld_resolution_is_sent_before_a_recurrence(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");
    run_until_with_resolution_withheld("1m20s");

    FIRE("name=a", .from = SERVER_1_NEW_FIRING);
    run_until("5m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "1m30s", .resolved = "a" }, { .at = "1m30s", .firing = "a" });
}

static void withheld_resolution_has_the_times_of_the_old_incident(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");
    run_until_with_resolution_withheld("1m20s");

    FIRE("name=a", .from = SERVER_1_NEW_FIRING);
    run_until("2m");

    const struct notification_alert *resolution = &replica.sent[1].notification->alerts[0];
    assert_int_equal(resolution->alert->starts_at.s, wall_at("0s").s);
    assert_int_equal(resolution->ends_at.s, wall_at("20s").s);

    /* The resolution and the page after it are separate notifications, not a retry. */
    const struct str labels[] = { STR("webhook") };
    struct metric_vec *notifications = dispatch_notify_stats(replica.dispatcher)->notifications;
    assert_int_equal(counter_get(metric_vec_counter(notifications, labels)), 3);
    assert_int_equal(replica.notices[NOTIFY_NOTICE_SENT], 3);
}

/* A pager would add b to the open incident of a and wake nobody. The resolution of a, which only
 * server 1 has reported, is therefore sent first. */
static void withheld_resolution_is_sent_before_another_alert(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");
    run_until_with_resolution_withheld("1m20s");

    FIRE("name=b");
    run_until("5m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "1m30s", .resolved = "a" }, { .at = "1m30s", .firing = "b" });
}

/* The flush at 1m10s lists a as firing, because server 2 has not resolved it. Its resolution
 * precedes the next page, and lists b so that the pager keeps the incident open. */
static void withheld_resolution_lists_the_alerts_that_still_fire(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");

    FIRE("name=b");
    run_until("2m20s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1m10s", .firing = "a, b" });

    FIRE("name=c");
    run_until("5m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "3m10s", .firing = "b", .resolved = "a" },
                             { .at = "3m10s", .firing = "b, c" });
}

/* Only a page forces out a resolution on which the servers disagree, and b is silenced. */
static void muted_new_alert_leaves_a_resolution_withheld(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");
    run_until_with_resolution_withheld("1m20s");

    silence_for("name=b", "15m");
    FIRE("name=b");
    run_until("5m");

    EXPECT_NO_NEW_NOTIFICATIONS();
}

/* The resolution of a would normally precede the page for b, but the silence suppresses it. */
static void muted_resolution_is_not_sent_before_a_page(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");
    run_until_with_resolution_withheld("1m20s");

    silence_for("name=a", "15m");
    FIRE("name=b");
    run_until("5m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "1m30s", .firing = "b" });
}

static void muted_resolution_is_sent_before_a_page_with_mute_action(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h",
              .primary.webhook_option = "mute_action: send_resolved_when_muted");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");
    run_until("1m20s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    silence_for("name=a", "15m");
    FIRE("name=b");
    run_until("1m40s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1m30s", .resolved = "a" }, { .at = "1m30s", .firing = "b" });
}

/* A resolution of a alone would close the incident while the muted alert b fires. It is therefore
 * sent together with the page for c. */
static void resolution_held_by_mute_action_does_not_stop_the_page(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h",
              .primary.webhook_option = "mute_action: send_resolved_when_muted");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");

    FIRE("name=b");
    run_until("1m20s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1m10s", .firing = "a, b" });

    silence_for("name=b", "15m");
    RESOLVE("name=a", .from = SERVER_2, .starts_at = "0s");
    run_until("1m40s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    FIRE("name=c");
    run_until("2m20s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "2m10s", .firing = "c", .resolved = "a" });
}

/* The flush at 1m10s has seen server 1's resolution, so its next firing is a new incident and is
 * paged after group_wait. */
static void receiver_without_send_resolved_gets_only_the_page(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h",
              .primary.webhook_option = "send_resolved: false");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");
    run_until("1m20s");

    FIRE("name=a", .from = SERVER_1_NEW_FIRING);
    run_until("5m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "1m30s", .firing = "a" });
}

/* The resolution that server 2 has not confirmed is sent just before the new page, and a retry
 * would delay that page. The three attempts are the first page, the resolution and the new page. */
static void withheld_resolution_gets_one_attempt_before_the_page(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");
    run_until_with_resolution_withheld("1m20s");

    primary_receiver.fails_resolutions = true;
    FIRE("name=a", .from = SERVER_1_NEW_FIRING);
    run_until("5m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "1m30s", .firing = "a" });
    assert_int_equal(replica.sent_count, 3);
}

/* The page waits 4s for the hanging resolution. The receiver may still process that after the page
 * and close the new incident, so the next flush pages again. */
static void page_is_repeated_after_a_resolution_without_a_response(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");
    run_until_with_resolution_withheld("1m20s");

    primary_receiver.hangs_on_resolutions = true;
    FIRE("name=a", .from = SERVER_1_NEW_FIRING);
    run_until("5m");

    EXPECT_NEW_NOTIFICATIONS({ .at = "1m34s", .firing = "a" }, { .at = "2m30s", .firing = "a" });
}

/* The page for b sends the withheld resolution of a. When a fires again, it is no longer
 * acknowledged, so the group is repeated. */
static void sending_a_withheld_resolution_voids_the_acknowledgement(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");
    acknowledge_for("name=a", "1d");
    run_until("1m20s");
    FIRE("name=b");
    acknowledge_for("name=b", "1d");
    run_until("1m40s");

    FIRE("name=a", .from = SERVER_2, .starts_at = "0s");
    run_until("1h6m40s");

    EXPECT_NEW_NOTIFICATIONS({ .at = "2m30s", .firing = "a, b" },
                             { .at = "1h3m30s", .firing = "a, b" });
}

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

/* The flush at 1m10s sends alert a as firing, and its log entry is written after the recurrence.
 * That entry must not suppress the new page. */
static void recurrence_during_a_slow_notification_is_paged(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");

    primary_receiver.response_time = "3s";
    FIRE("name=b");
    run_until("1m11s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1m10s", .firing = "a, b" });

    FIRE("name=a", .from = SERVER_1_NEW_FIRING);
    run_until("2m20s");
    EXPECT_AMONG_NEW_NOTIFICATIONS({ .firing = "a, b" });
}

/* The withheld resolution is sent at 1m30s and times out after 4s. That limit does not apply to the
 * page. */
static void page_after_a_withheld_resolution_may_be_slow(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");
    run_until_with_resolution_withheld("1m20s");

    primary_receiver.response_time = "20s";
    FIRE("name=b");
    run_until("2m20s");

    EXPECT_AMONG_NEW_NOTIFICATIONS({ .at = "1m34s", .firing = "a, b" });
}

/* At 1m30s, both the resolution of the old incident and the new page fail. That resolution gets
 * only one attempt, so the next flush sends the page alone. */
static void retry_of_a_failed_page_omits_the_withheld_resolution(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");
    run_until_with_resolution_withheld("1m20s");

    primary_receiver.outcome = SEND_FAIL;
    FIRE("name=a", .from = SERVER_1_NEW_FIRING);
    run_until("1m40s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    primary_receiver.outcome = SEND_DONE;
    run_until("5m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "2m30s", .firing = "a" });
}

/* The resolution fails at 1m41s, so it is sent again before the new page. */
static void failed_withheld_resolution_is_sent_before_a_recurrence(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1m40s");

    primary_receiver.outcome = SEND_FAIL;
    run_until("1m50s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    primary_receiver.outcome = SEND_DONE;
    FIRE("name=a", .from = SERVER_1_NEW_FIRING);
    run_until("5m");
    EXPECT_NEW_NOTIFICATIONS({ .at = "2m", .resolved = "a" }, { .at = "2m", .firing = "a" });
}

/* Server 2 confirms that a has fired all along, which the notification in flight already says. */
static void renewal_during_a_slow_notification_is_not_paged(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");

    primary_receiver.response_time = "3s";
    FIRE("name=b");
    run_until("1m11s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "1m10s", .firing = "a, b" });

    FIRE("name=a", .from = SERVER_2, .starts_at = "0s");
    run_until("5m");
    EXPECT_NO_NEW_NOTIFICATIONS();
}

/* The withheld resolution would close the incident that the peer has just opened. */
static void withheld_resolution_is_dropped_after_a_peer_has_paged(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");
    run_until_with_resolution_withheld("1m20s");

    FIRE("name=a", .from = SERVER_1_NEW_FIRING);
    run_until("1m25s");

    PEER_NOTIFIES(.group_key = "{}:{}", .firing = { "name=a" });
    run_until("5m");

    EXPECT_NO_NEW_NOTIFICATIONS();
}

/* Alert a expires just after a restart, so it is stale. A restarted Alertmanager would have
 * forgotten it and closed the incident with the end of b, so c must open a new incident. */
static void last_restored_alert_is_resolved_before_a_new_page(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a", .from = SERVER_1, .ends_at = "3m20s");
    FIRE("name=b", .from = SERVER_1);
    run_until("3m15s");

    restore_alerts_saved_at("3m5s"); /* Only notifications after this restart count below. */
    RESOLVE("name=b", .from = SERVER_1, .starts_at = "0s");
    run_until("4m20s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "4m10s", .firing = "a", .resolved = "b" });

    FIRE("name=c");
    run_until("4m40s");
    EXPECT_NEW_NOTIFICATIONS({ .at = "4m30s", .resolved = "a" },
                             { .at = "4m30s", .firing = "c", .resolved = "a" });
}

/* The withheld resolution gets status 429 at 1m30s. It cannot arrive after the page, so one page is
 * enough. */
static void rate_limited_resolution_does_not_repeat_the_page(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");
    run_until_with_resolution_withheld("1m20s");

    primary_receiver.outcome = SEND_RETRY;
    primary_receiver.retry_after = "1s";
    FIRE("name=a", .from = SERVER_1_NEW_FIRING);
    run_until("1m30s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    primary_receiver.outcome = SEND_DONE;
    primary_receiver.retry_after = NULL;
    run_until("1m35s");
    EXPECT_AMONG_NEW_NOTIFICATIONS({ .firing = "a" });

    run_until("5m");
    EXPECT_NO_NEW_NOTIFICATIONS();
}

/* The replica may have missed a renewal while it was down, so the expiry is not a resolution. */
static void alert_that_expired_across_a_restart_continues(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a", .from = SERVER_1, .ends_at = "3m20s");
    run_until("3m15s");

    restore_alerts_saved_at("3m5s"); /* Only notifications after this restart count below. */
    run_until("4m20s");
    EXPECT_NO_NEW_NOTIFICATIONS();

    FIRE("name=a", .from = SERVER_1_NEW_FIRING);
    run_until("10m");
    EXPECT_NO_NEW_NOTIFICATIONS();
}

/* Alert b keeps the group firing while a ends and fires again. The third notification is therefore
 * an update, which a chat integration adds to the existing thread. */
static void recurrence_in_a_firing_group_is_not_its_first_page(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h",
              .primary.webhook_option = "send_resolved: false");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");
    FIRE("name=b");
    run_until("1m20s");

    FIRE("name=a", .from = SERVER_1_NEW_FIRING);
    run_until("2m20s");

    EXPECT_NEW_NOTIFICATIONS({ .at = "2m10s", .firing = "a, b" });
    assert_int_not_equal(replica.sent[2].reason, NOTIFY_REASON_FIRST);
}

/* Attempt 1 is the resolution of the old incident, which hangs from 1m30s. It would close the
 * incident that the peer opens, so it is cancelled before its timeout at 1m34s. */
static void resolution_in_flight_is_withdrawn_when_a_peer_has_paged(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");
    run_until_with_resolution_withheld("1m20s");

    primary_receiver.hangs_on_resolutions = true;
    FIRE("name=a", .from = SERVER_1_NEW_FIRING);
    run_until("1m31s");
    assert_false(replica.sent[1].responded);

    PEER_NOTIFIES(.group_key = "{}:{}", .firing = { "name=a" });
    run_until("1m33s");
    assert_true(replica.sent[1].responded); /* The cancellation has ended the attempt. */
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

/* Alertmanager would have resolved a and deleted the group at 1m10s. tocsin keeps it because the
 * servers disagree, but b must not wait longer than in a new group. */
static void replicated_alert_in_stale_group_gets_group_wait(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");
    run_until_with_resolution_withheld("1m20s");

    FIRE("name=b", .from = SERVER_1, .via_peer = true);
    run_until("1m40s");

    EXPECT_NEW_NOTIFICATIONS({ .at = "1m30s", .resolved = "a" }, { .at = "1m30s", .firing = "b" });
}

/* The resolution hangs from 2m21s. Alert b waits for group_wait, and then only 4s for that
 * attempt. */
static void page_does_not_wait_for_a_withheld_resolution_that_hangs(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "2m15s");
    primary_receiver.hangs_on_resolutions = true;
    run_until("2m25s");

    FIRE("name=b");
    run_until("2m40s");

    EXPECT_NEW_NOTIFICATIONS({ .at = "2m39s", .firing = "b", .resolved = "a" });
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

/* Alertmanager would have deleted the group at 1m10s, so the new firing waits only for group_wait.
 * The old incident is resolved first, so that the pager opens a new one. */
static void recurrence_on_a_peer_is_paged_after_group_wait(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    PAIR_PAGES_THEN_ONE_RESOLVES("name=a", .server_1_resolves_at = "20s",
                                 .server_2_expires_at = "1d");
    run_until_with_resolution_withheld("1m20s");

    FIRE("name=a", .from = SERVER_1_NEW_FIRING, .via_peer = true);
    run_until("1m40s");

    EXPECT_NEW_NOTIFICATIONS({ .at = "1m30s", .resolved = "a" }, { .at = "1m30s", .firing = "a" });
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

/* Alert a expires just after a restart, so its renewal may have been missed. It is therefore still
 * listed as firing. */
static void restored_alert_is_not_resolved_while_its_group_fires(void **state)
{
    (void)state;
    CONFIGURE(.group_wait = "10s", .group_interval = "1m", .repeat_interval = "1h");
    FIRE("name=a", .from = SERVER_1, .ends_at = "3m20s");
    run_until("3m15s");
    restore_alerts_saved_at("3m5s"); /* Only notifications after this restart count below. */
    FIRE("name=b");
    run_until("4m20s");

    FIRE("name=c");
    run_until("5m20s");

    EXPECT_NEW_NOTIFICATIONS({ .at = "5m10s", .firing = "a, b, c" });
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(old_resolution_on_a_peer_does_not_delay_the_page),
        TEST(old_resolution_on_a_peer_does_not_hide_a_short_incident),
        TEST(new_resolution_on_a_peer_does_not_delay_the_page),
        TEST(resolution_of_the_same_firing_on_a_peer_ends_it),
        TEST(withheld_resolution_is_sent_1s_after_other_report_expires),
        TEST(withheld_resolution_is_sent_1s_after_it_is_confirmed),
        TEST(flush_for_a_withheld_resolution_waits_for_group_wait),
        TEST(disagreement_between_two_flushes_adds_no_flush),
        TEST(flush_for_a_withheld_resolution_keeps_the_schedule),
        TEST(stale_alert_is_not_repeated),
        TEST(firing_before_the_next_flush_continues_the_incident),
        TEST(renewal_from_the_other_server_refutes_the_resolution),
        TEST(repeated_resolution_is_not_sent_after_a_renewal),
        TEST(withheld_resolution_is_sent_before_a_recurrence),
        TEST(withheld_resolution_has_the_times_of_the_old_incident),
        TEST(withheld_resolution_is_sent_before_another_alert),
        TEST(withheld_resolution_lists_the_alerts_that_still_fire),
        TEST(muted_new_alert_leaves_a_resolution_withheld),
        TEST(muted_resolution_is_not_sent_before_a_page),
        TEST(muted_resolution_is_sent_before_a_page_with_mute_action),
        TEST(resolution_held_by_mute_action_does_not_stop_the_page),
        TEST(receiver_without_send_resolved_gets_only_the_page),
        TEST(withheld_resolution_gets_one_attempt_before_the_page),
        TEST(page_is_repeated_after_a_resolution_without_a_response),
        TEST(sending_a_withheld_resolution_voids_the_acknowledgement),
        TEST(firing_after_a_failed_resolution_is_paged_again),
        TEST(recurrence_during_a_slow_notification_is_paged),
        TEST(page_after_a_withheld_resolution_may_be_slow),
        TEST(retry_of_a_failed_page_omits_the_withheld_resolution),
        TEST(failed_withheld_resolution_is_sent_before_a_recurrence),
        TEST(renewal_during_a_slow_notification_is_not_paged),
        TEST(withheld_resolution_is_dropped_after_a_peer_has_paged),
        TEST(last_restored_alert_is_resolved_before_a_new_page),
        TEST(rate_limited_resolution_does_not_repeat_the_page),
        TEST(alert_that_expired_across_a_restart_continues),
        TEST(recurrence_in_a_firing_group_is_not_its_first_page),
        TEST(resolution_in_flight_is_withdrawn_when_a_peer_has_paged),
        TEST(first_direct_alert_in_replicated_group_gets_group_wait),
        TEST(second_replicated_alert_waits_for_group_interval),
        TEST(replicated_alert_in_stale_group_gets_group_wait),
        TEST(page_does_not_wait_for_a_withheld_resolution_that_hangs),
        TEST(copy_of_a_resolution_in_flight_does_not_keep_the_group),
        TEST(recurrence_on_a_peer_is_paged_after_group_wait),
        TEST(group_wait_applies_once_only_replicated_alerts_are_left),
        TEST(first_alert_in_restored_group_gets_group_wait),
        TEST(muted_resolution_gets_another_chance_at_a_reload),
        TEST(end_during_a_slow_page_is_sent_by_the_next_flush),
        TEST(incident_on_a_peer_during_a_flush_keeps_the_group),
        TEST(resolution_that_is_repeated_in_flight_keeps_the_group),
        TEST(old_alert_does_not_flush_a_reloaded_group_early),
        TEST(restored_alert_is_not_resolved_while_its_group_fires),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
