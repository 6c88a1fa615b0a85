#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/mem.h"
#include "dispatch/dispatch_int.h"
#include "lib/alert_fixture.h"
#include "lib/alloc_count.h"
#include "lib/metrics_seen.h"
#include "lib/silence_match.h"

#include <stdio.h>

static const int64_t HOUR_MS = 3600 * 1000;
static const char *const BASIC =
    "route: {receiver: r, group_by: [alertname], group_wait: 10s, group_interval: 30s, "
    "repeat_interval: 1h}\n"
    "receivers: [{name: r, webhook_configs: [{url: 'http://x/'}]}]\n";
static const struct claim_member PAIR[] = { { STR_INIT("a"), true, false },
                                            { STR_INIT("b"), false, false } };

static void begin(struct alert_world *w)
{
    alert_world_init(w, 1);
    alert_world_configure(w, BASIC);
}

static void expect_sent(const struct alert_world *w, size_t i, int64_t at_ms, const char *alerts,
                        enum notify_reason why)
{
    assert_true(i < w->sent_count);
    assert_int_equal(w->sent[i].at_ms, at_ms);
    if (!str_eq(w->sent[i].alerts, str_c(alerts)))
        fail_msg("attempt %zu: \"%.*s\" instead of \"%s\"", i, STR_ARG(w->sent[i].alerts), alerts);
    assert_int_equal(w->sent[i].reason, why);
}

static void group_waits_then_repeats_its_interval(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_post(&w, "alertname=A,n=a", HOUR_MS);
    alert_world_run(&w, 5000);
    alert_world_post(&w, "alertname=A,n=b", HOUR_MS); /* does not move the timer */
    alert_world_run(&w, 15000);
    alert_world_post(&w, "alertname=A,n=c", HOUR_MS);
    alert_world_run(&w, 60000);
    assert_int_equal(w.sent_count, 2);
    expect_sent(&w, 0, 10000, "a b", NOTIFY_REASON_FIRST);
    expect_sent(&w, 1, 40000, "a b c", NOTIFY_REASON_NEW_ALERTS);
    assert_true(str_eq(w.sent[0].group_key, STR("{}:{alertname=\"A\"}")));
    alert_world_deinit(&w);
}

static void old_alert_is_flushed_at_once(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_post_at(&w, "alertname=A,n=a", -10001, HOUR_MS);
    alert_world_run(&w, 0);
    expect_sent(&w, 0, 0, "a", NOTIFY_REASON_FIRST);
    alert_world_deinit(&w);
}

static void resolution_is_said_at_the_next_flush_and_ends_the_group(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_post(&w, "alertname=A,n=a", HOUR_MS);
    alert_world_run(&w, 12000);
    alert_world_post_at(&w, "alertname=A,n=a", -12000, 0);
    alert_world_run(&w, 20000);
    assert_int_equal(w.sent_count, 1);
    assert_int_equal(dispatch_groups_count(w.d), 1);
    alert_world_run(&w, 10000);
    expect_sent(&w, 1, 40000, "a(resolved)", NOTIFY_REASON_ALL_RESOLVED);
    assert_int_equal(dispatch_groups_count(w.d), 0);
    alert_world_post(&w, "alertname=A,n=a", HOUR_MS); /* a new group, with group_wait */
    alert_world_run(&w, 10000);
    expect_sent(&w, 2, 52000, "a", NOTIFY_REASON_FIRST);
    alert_world_deinit(&w);
}

static void resolved_alert_out_of_nowhere_says_nothing(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_post_at(&w, "alertname=A,n=a", -1000, 0);
    assert_int_equal(dispatch_groups_count(w.d), 1);
    alert_world_run(&w, 60000);
    assert_int_equal(w.sent_count, 0);
    assert_int_equal(dispatch_groups_count(w.d), 0);
    alert_world_deinit(&w);
}

static void alert_that_runs_out_is_resolved(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_post(&w, "alertname=A,n=a", 20000);
    alert_world_run(&w, 60000);
    expect_sent(&w, 1, 40000, "a(resolved)", NOTIFY_REASON_ALL_RESOLVED);
    alert_world_deinit(&w);
}

static enum send_verdict refuse_until_60s(void *arg, struct alert_world_sent *s, int64_t *delay_ms)
{
    (void)arg;
    (void)delay_ms;
    return s->at_ms < 60000 && !s->firing ? SEND_FAIL : SEND_DONE;
}

static void failed_flush_keeps_resolved_alerts_for_the_next(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    w.answer = refuse_until_60s;
    alert_world_post(&w, "alertname=A,n=a", 20000);
    alert_world_run(&w, 69000);
    assert_int_equal(w.sent_count, 2);
    assert_int_equal(w.notices[NOTIFY_NOTICE_FLUSH_FAILED], 1);
    assert_int_equal(dispatch_groups_count(w.d), 1);
    alert_world_run(&w, 2000);
    expect_sent(&w, 2, 70000, "a(resolved)", NOTIFY_REASON_ALL_RESOLVED);
    assert_int_equal(dispatch_groups_count(w.d), 0);
    alert_world_deinit(&w);
}

static enum send_verdict slowly(void *arg, struct alert_world_sent *s, int64_t *delay_ms)
{
    (void)s;
    *delay_ms = *(int64_t *)arg;
    return SEND_DONE;
}

static void alert_that_fires_again_during_the_flush_stays(void **state)
{
    (void)state;
    struct alert_world w;
    int64_t delay_ms = 5000;
    begin(&w);
    alert_world_post(&w, "alertname=A,n=a", 20000);
    alert_world_run(&w, 38000);
    w.answer = slowly;
    w.answer_arg = &delay_ms;
    alert_world_run(&w, 4000); /* at 40 s: resolved, the answer takes 5 s */
    assert_int_equal(w.sent_count, 2);
    alert_world_post(&w, "alertname=A,n=a", HOUR_MS);
    alert_world_run(&w, 10000);
    assert_int_equal(dispatch_groups_count(w.d), 1);
    alert_world_run(&w, 20000);
    expect_sent(&w, 2, 70000, "a",
                NOTIFY_REASON_FIRST); /* group_interval, not group_wait: the group lives */
    alert_world_deinit(&w);
}

static void overlong_flush_delays_the_next_which_then_starts_at_once(void **state)
{
    (void)state;
    struct alert_world w;
    int64_t delay_ms = 29000;
    begin(&w);
    w.answer = slowly;
    w.answer_arg = &delay_ms;
    alert_world_post(&w, "alertname=A,n=a", HOUR_MS);
    alert_world_run(&w, 20000);
    alert_world_post(&w, "alertname=A,n=b", HOUR_MS);
    delay_ms = 2;
    alert_world_run(&w, 100000);
    expect_sent(&w, 0, 10000, "a", NOTIFY_REASON_FIRST);
    expect_sent(&w, 1, 40000, "a b", NOTIFY_REASON_NEW_ALERTS);
    alert_world_deinit(&w);
}

static void tick_and_interval_decide_about_repeats(void **state)
{
    (void)state;
    struct alert_world w;
    alert_world_init(&w, 1);
    alert_world_configure(
        &w, "route: {receiver: r, group_wait: 0s, group_interval: 10s, repeat_interval: 20s}\n"
            "receivers: [{name: r, webhook_configs: [{url: 'http://x/'}]}]\n");
    alert_world_post(&w, "alertname=A,n=a", HOUR_MS);
    alert_world_run(&w, 61000);
    /* The entry is 2 ms younger than its tick, so that each repeat slips by one interval. */
    expect_sent(&w, 1, 30000, "a", NOTIFY_REASON_REPEAT);
    expect_sent(&w, 2, 60000, "a", NOTIFY_REASON_REPEAT);
    assert_int_equal(w.sent_count, 3);
    alert_world_deinit(&w);
}

static void alert_goes_to_every_route_that_it_matches(void **state)
{
    (void)state;
    struct alert_world w;
    alert_world_init(&w, 1);
    alert_world_configure(
        &w, "route:\n  receiver: r0\n  group_wait: 0s\n  routes:\n"
            "  - {receiver: r1, matchers: ['t=\"1\"'], continue: true}\n"
            "  - {receiver: r2, matchers: ['t=~\"1|2\"'], group_by: ['...']}\n"
            "receivers:\n- {name: r0, webhook_configs: [{url: 'http://x/'}]}\n"
            "- {name: r1, webhook_configs: [{url: 'http://x/'}, {url: 'http://y/'}]}\n"
            "- {name: r2, webhook_configs: [{url: 'http://x/'}]}\n");
    alert_world_post(&w, "alertname=A,t=1", HOUR_MS);
    alert_world_post(&w, "alertname=B,t=3", HOUR_MS);
    alert_world_run(&w, 100);
    assert_int_equal(alert_world_sent_to(&w, "r0"), 1);
    assert_int_equal(alert_world_sent_to(&w, "r1"), 2); /* two integrations */
    assert_int_equal(alert_world_sent_to(&w, "r2"), 1);
    alert_world_deinit(&w);
}

static void unchanged_resends_allocate_nothing(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    char labels[ALERT_WORLD_START][32];
    struct alert_spec spec[100];
    struct dispatch_alert v[100];
    for (size_t i = 0; i < 100; i++) {
        (void)snprintf(labels[i], sizeof labels[i], "alertname=A%zu,n=a", i % 10);
        spec[i] = (struct alert_spec){ .labels = alert_world_labels(&w, labels[i]),
                                       .generator_url = STR_EMPTY,
                                       .starts_at = alert_world_wall(&w),
                                       .ends_at = alert_world_at(&w, HOUR_MS),
                                       .updated_at = alert_world_wall(&w) };
        v[i] = (struct dispatch_alert){ .spec = &spec[i] };
    }
    struct dispatch_event ev = { .kind = DISPATCH_ALERTS, .alerts = v, .alerts_count = 100 };
    alert_world_step(&w, &ev);
    alert_world_step(&w, &ev);
    for (size_t i = 0; i < 100; i++)
        spec[i].ends_at = alert_world_at(&w, HOUR_MS + 1000);
    uint64_t before = alloc_count();
    alert_world_step(&w, &ev);
    assert_int_equal(alloc_count() - before, 0);
    assert_int_equal(v[0].change, ALERT_RESENT);
    assert_non_null(v[0].slot);
    alert_world_deinit(&w);
}

/* ---- Gates ---- */

static void nothing_is_flushed_before_the_cluster_has_settled(void **state)
{
    (void)state;
    struct alert_world w;
    alert_world_init(&w, 1);
    alert_world_peers(&w, NULL, false);
    alert_world_configure(&w, BASIC);
    alert_world_post(&w, "alertname=A,n=a", HOUR_MS);
    alert_world_run(&w, 25000);
    assert_int_equal(w.sent_count, 0);
    alert_world_post(&w, "alertname=A,n=b", HOUR_MS); /* taken in before the first flush */
    alert_world_peers(&w, NULL, true);
    alert_world_run(&w, 100);
    expect_sent(&w, 0, 25000, "a b", NOTIFY_REASON_FIRST);
    alert_world_deinit(&w);
}

static void what_is_pending_keeps_nothing_going_before_peers_could_tell_its_end(void **state)
{
    (void)state;
    struct alert_world w;
    alert_world_init(&w, 1);
    alert_world_configure(&w, BASIC);
    alert_world_post(&w, "alertname=A,n=a", 60000);
    for (int settled = 0; settled < 2; settled++) {
        const struct alert_spec spec = { .labels = alert_world_labels(&w, "alertname=A,n=a"),
                                         .starts_at = alert_world_at(&w, 0),
                                         .ends_at = alert_world_at(&w, HOUR_MS),
                                         .updated_at = alert_world_wall(&w),
                                         .pending = true };
        struct dispatch_alert a = { .spec = &spec };
        alert_world_peers(&w, NULL, settled);
        alert_world_step(&w, &(struct dispatch_event){
                                 .kind = DISPATCH_ALERTS, .alerts = &a, .alerts_count = 1 });
        assert_int_equal(a.change, settled ? ALERT_RESENT : ALERT_OLDER);
    }
    alert_world_deinit(&w);
}

/* It is told once, and in a rolling restart nobody has settled for a while. */
static void but_its_end_counts_at_once(void **state)
{
    (void)state;
    struct alert_world w;
    alert_world_init(&w, 1);
    alert_world_configure(&w, BASIC);
    alert_world_post(&w, "alertname=A,n=a", 60000);
    alert_world_peers(&w, NULL, false);
    alert_world_run(&w, 1000);
    const struct alert_spec spec = { .labels = alert_world_labels(&w, "alertname=A,n=a"),
                                     .starts_at = alert_world_at(&w, 0),
                                     .ends_at = alert_world_wall(&w),
                                     .updated_at = alert_world_wall(&w),
                                     .pending = true };
    struct dispatch_alert a = { .spec = &spec };
    alert_world_step(
        &w, &(struct dispatch_event){ .kind = DISPATCH_ALERTS, .alerts = &a, .alerts_count = 1 });
    assert_int_equal(a.change, ALERT_CHANGED);
    assert_int_equal(alert_slot_state(a.slot, alert_world_wall(&w)), ALERT_RESOLVED);
    alert_world_deinit(&w);
}

static void start_delay_holds_the_first_flush(void **state)
{
    (void)state;
    struct alert_world w;
    alert_world_init_stores(&w, 1);
    w.options.start_delay_ms = 40000;
    alert_world_init_dispatch(&w);
    alert_world_peers(&w, NULL, true);
    alert_world_configure(&w, BASIC);
    alert_world_post(&w, "alertname=A,n=a", HOUR_MS);
    alert_world_run(&w, 39999);
    assert_int_equal(w.sent_count, 0);
    alert_world_run(&w, 1);
    expect_sent(&w, 0, 40000, "a", NOTIFY_REASON_FIRST);
    alert_world_deinit(&w);
}

/* ---- Reload ---- */

static void reload_makes_new_groups_and_says_nothing_twice(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_post(&w, "alertname=A,n=a", HOUR_MS);
    alert_world_run(&w, 15000);
    alert_world_configure(&w, BASIC);
    alert_world_run(&w, 120000);
    assert_int_equal(w.sent_count, 1);
    assert_int_equal(dispatch_groups_count(w.d), 1);
    alert_world_configure(&w, "route: {receiver: new}\nreceivers: [{name: new, webhook_configs: "
                              "[{url: 'http://x/'}]}]\n");
    alert_world_run(&w, 0); /* the alert is older than group_wait: at once, to its new receiver */
    assert_int_equal(alert_world_sent_to(&w, "new"), 1);
    alert_world_deinit(&w);
}

static void reload_that_lowers_group_wait_counts_what_was_waited(void **state)
{
    (void)state;
    struct alert_world w;
    alert_world_init(&w, 1);
    alert_world_configure(&w, "route: {receiver: r, group_by: [alertname], group_wait: 1h}\n"
                              "receivers: [{name: r, webhook_configs: [{url: 'http://x/'}]}]\n");
    alert_world_post(&w, "alertname=A,n=a", HOUR_MS);
    alert_world_run(&w, 15000);
    alert_world_configure(&w, BASIC);
    alert_world_run(&w, 0);
    assert_int_equal(w.sent_count, 1);
    alert_world_deinit(&w);
}

static void new_rules_apply_to_old_alerts(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_post(&w, "alertname=A,s=1", HOUR_MS);
    alert_world_post(&w, "alertname=B,t=1", HOUR_MS);
    struct dispatch_view *v = dispatch_view(w.d, alert_world_wall(&w), false);
    assert_false(v->alerts[0].inhibited || v->alerts[1].inhibited);
    dispatch_view_release(v);
    struct buf yaml = { 0 };
    buf_c(&yaml, BASIC);
    buf_c(&yaml, "inhibit_rules: [{source_matchers: ['s=\"1\"'], target_matchers: ['t=\"1\"']}]\n");
    alert_world_configure(&w, yaml.p);
    alert_world_run(&w, 20000);
    v = dispatch_view(w.d, alert_world_wall(&w), false);
    assert_int_equal(v->alerts[0].inhibited + v->alerts[1].inhibited, 1);
    dispatch_view_release(v);
    assert_int_equal(w.sent_count, 1); /* B is muted */
    assert_true(str_eq(w.sent[0].alerts, STR("A")));
    buf_deinit(&yaml);
    alert_world_deinit(&w);
}

static void reload_during_a_send_does_not_send_again(void **state)
{
    (void)state;
    struct alert_world w;
    int64_t delay_ms = 8000;
    begin(&w);
    w.answer = slowly;
    w.answer_arg = &delay_ms;
    alert_world_post(&w, "alertname=A,n=a", HOUR_MS);
    alert_world_run(&w, 12000);
    alert_world_configure(&w, BASIC); /* the old alert is flushed at once again */
    alert_world_run(&w, 60000);
    assert_int_equal(w.sent_count, 1);
    assert_int_equal(w.records, 1);
    alert_world_deinit(&w);
}

/* ---- Restart ---- */

static void restart_process(struct alert_world *w, int64_t down_ms)
{
    struct buf timers = { 0 };
    size_t cursor = 0;
    while (dispatch_snapshot_timers(w->d, w->now, alert_world_wall(w), &cursor, 7, &timers))
        continue;
    struct wire_time alive = alert_world_wall(w);
    alert_world_stop_dispatch(w);
    w->now = mono_add(w->now, down_ms);
    alert_world_init_dispatch(w);
    alert_store_restored(w->alerts, alive, alert_world_wall(w));
    struct str rest = buf_view(&timers), record;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    while (alert_snapshot_next(&rest, &record)) {
        struct alert_record r;
        struct err err;
        assert_true(alert_record_parse(&a, record, &r, &err));
        dispatch_restore_timer(w->d, &r.timer);
    }
    arena_deinit(&a);
    buf_deinit(&timers);
    alert_world_peers(w, NULL, false);
    alert_world_configure(w, BASIC);
}

/* The issue's own test: 1,000 firing alerts, ten minutes of downtime, senders return within a minute. */
static void after_ten_minutes_down_nothing_is_said_but_what_changed(void **state)
{
    (void)state;
    enum { ALERTS = 1000 };
    struct alert_world w;
    char labels[48];
    begin(&w);
    for (int i = 0; i < ALERTS; i++) {
        (void)snprintf(labels, sizeof labels, "alertname=A%d,n=%d", i % 100, i);
        alert_world_post(&w, labels, 240000);
    }
    alert_world_run(&w, 60000);
    assert_int_equal(w.sent_count, 100);
    for (int i = 0; i < ALERTS; i++) {
        (void)snprintf(labels, sizeof labels, "alertname=A%d,n=%d", i % 100, i);
        alert_world_post_at(&w, labels, -60000,
                            i == 7 ? 0 : 240000); /* one is resolved by its sender */
    }
    restart_process(&w, 600000);
    assert_int_equal(alert_store_held_count(w.alerts), ALERTS - 1);
    alert_world_run(&w, 10000);
    assert_int_equal(w.sent_count, 100); /* not settled yet */
    alert_world_peers(&w, NULL, true);
    alert_world_run(&w, 20000);
    assert_int_equal(w.sent_count, 101);
    assert_true(str_contains(w.sent[100].alerts, STR("7(resolved)")));
    for (int i = 0; i < ALERTS; i++) {
        (void)snprintf(labels, sizeof labels, "alertname=A%d,n=%d", i % 100, i);
        if (i != 7 && i != 8)
            alert_world_post_at(&w, labels, -690000, 240000);
        if (i % 20 == 0)
            alert_world_run(&w, 500);
    }
    alert_world_run(&w, 100000);
    assert_int_equal(w.sent_count, 101);
    assert_int_equal(alert_store_held_count(w.alerts), 1); /* of number 8 nobody has spoken */
    alert_world_run(&w, 120000);
    for (int i = 0; i < ALERTS; i++) {
        (void)snprintf(labels, sizeof labels, "alertname=A%d,n=%d", i % 100, i);
        if (i != 7 && i != 8)
            alert_world_post_at(&w, labels, -900000, 240000);
    }
    alert_world_run(&w, 120000);
    assert_int_equal(w.sent_count, 102); /* resolve_timeout after the node was ready: said once */
    assert_true(str_contains(w.sent[101].alerts, STR("8(resolved)")));
    alert_world_deinit(&w);
}

static void timer_that_fell_due_while_down_fires_when_settled(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_post(&w, "alertname=A,n=a", HOUR_MS);
    alert_world_run(&w, 8000);
    restart_process(&w, 5000); /* due at 10 s, back at 13 s */
    alert_world_run(&w, 2000);
    assert_int_equal(w.sent_count, 0);
    alert_world_peers(&w, NULL, true);
    alert_world_run(&w, 0);
    expect_sent(&w, 0, 15000, "a", NOTIFY_REASON_FIRST);
    alert_world_deinit(&w);
}

static void replica_that_caught_up_goes_back_to_the_beat_of_the_others(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_post(&w, "alertname=A,n=a", HOUR_MS);
    alert_world_run(&w, 12000);
    restart_process(&w, 65000); /* the others flush at 40 s, 70 s, 100 s; back at 77 s */
    alert_world_peers(&w, &(struct claim_members){ PAIR, 2, 0 }, true);
    alert_world_run(&w, 5000);
    alert_world_post(&w, "alertname=A,n=b", HOUR_MS);
    alert_world_run(&w, 30000);
    expect_sent(&w, 1, 100000, "a b", NOTIFY_REASON_NEW_ALERTS);
    alert_world_deinit(&w);
}

static void timer_that_is_ahead_keeps_its_instant(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_post(&w, "alertname=A,n=a", HOUR_MS);
    alert_world_run(&w, 12000); /* said at 10 s, next flush at 40 s */
    alert_world_post(&w, "alertname=A,n=b", HOUR_MS);
    restart_process(&w, 5000);
    alert_world_peers(&w, NULL, true);
    alert_world_run(&w, 30000);
    assert_int_equal(w.sent_count, 2);
    expect_sent(&w, 1, 40000, "a b", NOTIFY_REASON_NEW_ALERTS);
    alert_world_deinit(&w);
}

static void stop_keeps_timers_and_what_was_being_said_is_due_at_once(void **state)
{
    (void)state;
    struct alert_world w;
    int64_t delay_ms = 5000;
    begin(&w);
    w.answer = slowly;
    w.answer_arg = &delay_ms;
    alert_world_post(&w, "alertname=A,n=a", HOUR_MS);
    alert_world_run(&w, 9000);
    alert_world_post(&w, "alertname=B,n=b", HOUR_MS);
    alert_world_run(&w, 2000); /* 11 s: A is being said, B is due at 19 s */
    alert_world_step(&w, &(struct dispatch_event){ .kind = DISPATCH_STOP });
    struct buf timers = { 0 };
    size_t cursor = 0;
    assert_false(dispatch_snapshot_timers(w.d, w.now, alert_world_wall(&w), &cursor, 10, &timers));
    struct str rest = buf_view(&timers), record;
    struct arena a;
    struct err err;
    int64_t due_ms[2];
    arena_init(&a, ARENA_NO_LIMIT);
    for (size_t i = 0; i < 2; i++) {
        struct alert_record r;
        assert_true(alert_snapshot_next(&rest, &record) &&
                    alert_record_parse(&a, record, &r, &err));
        due_ms[i] = wire_time_sub_ns(r.timer.due, alert_world_wall(&w)) / 1000000;
    }
    assert_int_equal(due_ms[0], 0);
    assert_int_equal(due_ms[1], 8000);
    alert_world_run(&w, 60000);
    assert_int_equal(w.sent_count, 1); /* nothing begins any more */
    assert_int_equal(w.records, 1);    /* but what was in flight is logged */
    arena_deinit(&a);
    buf_deinit(&timers);
    alert_world_deinit(&w);
}

/* A process that ends while alerts are held leaves them to be held by the next. */
static void held_alerts_are_held_again_after_a_second_restart(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_post(&w, "alertname=A,n=a", 240000);
    alert_world_run(&w, 20000);
    struct wire_time alive = alert_store_alive(w.alerts, alert_world_wall(&w));
    restart_process(&w, 600000);
    assert_int_equal(wire_time_cmp(alert_store_alive(w.alerts, alert_world_wall(&w)), alive), 0);
    alert_world_peers(&w, NULL, true);
    alert_world_run(&w, 60000);
    alive = alert_store_alive(w.alerts, alert_world_wall(&w));
    alert_store_release_held(w.alerts); /* as a fresh process finds it in its files */
    assert_int_equal(alert_store_restored(w.alerts, alive, alert_world_wall(&w)), 1);
    alert_world_deinit(&w);
}

static void what_runs_out_just_after_a_long_absence_is_held(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_post(&w, "alertname=A,n=a", 240000);
    alert_world_run(&w, 20000);
    alert_world_post(&w, "alertname=B,n=b", 240000);
    restart_process(&w, 210000);
    alert_world_peers(&w, NULL, true);
    alert_world_run(&w, 55000); /* both run out before their sender's next round */
    assert_int_equal(w.sent_count, 2);
    expect_sent(&w, 1, 230000, "b", NOTIFY_REASON_FIRST); /* until then they fire as any other */
    alert_world_post_at(&w, "alertname=A,n=a", -285000, HOUR_MS);
    alert_world_run(&w, 300000);
    assert_int_equal(w.sent_count, 3);
    assert_true(str_eq(w.sent[2].alerts, STR("b(resolved)")));
    alert_world_deinit(&w);
}

static void what_ran_out_over_a_pause_is_held(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_post(&w, "alertname=A,n=a", 60000);
    alert_world_post(&w, "alertname=B,n=b", 60000);
    alert_world_run(&w, 40000);
    assert_int_equal(w.sent_count, 2);
    w.now = mono_add(w.now, 90000); /* nobody could tell it that they go on */
    alert_world_run(&w, 40000);
    assert_int_equal(w.sent_count, 2);
    assert_int_equal(alert_store_held_count(w.alerts), 2);
    alert_world_post_at(&w, "alertname=A,n=a", -170000, HOUR_MS);
    alert_world_run(&w, 300000); /* of the other nobody speaks */
    assert_int_equal(w.sent_count, 3);
    assert_true(str_contains(w.sent[2].alerts, STR("b(resolved)")));
    alert_world_deinit(&w);
}

/* ---- Slices ---- */

static void twenty_thousand_groups_due_at_once_are_cut_into_slices(void **state)
{
    (void)state;
    enum { GROUPS = 20000 };
    struct alert_world w;
    char labels[48];
    begin(&w);
    for (int i = 0; i < GROUPS; i++) {
        (void)snprintf(labels, sizeof labels, "alertname=A%d,n=a", i);
        alert_world_post(&w, labels, HOUR_MS);
    }
    assert_int_equal(dispatch_groups_count(w.d), GROUPS);
    size_t before = w.steps, most = 0;
    w.now = mono_add(w.now, 10000);
    while (w.sent_count < GROUPS) {
        size_t sent = w.sent_count;
        assert_false(mono_before(
            w.now, dispatch_deadline(w.d))); /* there is work: it wants to be called again */
        alert_world_step(&w, NULL);
        most = w.sent_count - sent > most ? w.sent_count - sent : most;
    }
    assert_true(w.steps - before > 20);
    assert_true(most <= 1000);
    alert_world_deinit(&w);
}

/* ---- Views ---- */

static void view_is_shared_until_something_changes(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_post(&w, "alertname=A,n=a", 50000);
    struct dispatch_view *a = dispatch_view(w.d, alert_world_wall(&w), false);
    struct dispatch_view *b = dispatch_view(w.d, alert_world_at(&w, 1000), false);
    assert_ptr_equal(a, b);
    struct dispatch_view *c =
        dispatch_view(w.d, alert_world_at(&w, 50000), false); /* an alert has ended */
    assert_ptr_not_equal(a, c);
    alert_world_silence(&w, "alertname=A", 0, HOUR_MS);
    struct dispatch_view *d = dispatch_view(w.d, alert_world_at(&w, 50001), false);
    assert_int_equal(d->alerts[0].silenced_by_count, 1);
    assert_int_equal(a->alerts[0].silenced_by_count, 0); /* an old view stays as it was */
    dispatch_view_release(a);
    dispatch_view_release(b);
    dispatch_view_release(c);
    dispatch_view_release(d);
    alert_world_deinit(&w);
}

static void view_shows_groups_with_their_alerts_and_mutes(void **state)
{
    (void)state;
    struct alert_world w;
    alert_world_init(&w, 1);
    alert_world_configure(
        &w,
        "route:\n  receiver: r\n  group_by: [alertname]\n  group_wait: 1s\n  group_interval: 10s\n"
        "  routes:\n  - {matchers: ['m=\"1\"'], mute_time_intervals: [always]}\n"
        "receivers: [{name: r, webhook_configs: [{url: 'http://x/'}]}]\n"
        "time_intervals: [{name: always, time_intervals: [{days_of_month: ['1:31']}]}]\n");
    alert_world_post(&w, "alertname=B,instance=2", HOUR_MS);
    alert_world_post(&w, "alertname=B,instance=1", HOUR_MS);
    alert_world_post(&w, "alertname=C,m=1", HOUR_MS);
    alert_world_run(&w, 5000);
    struct dispatch_view *v = dispatch_view(w.d, alert_world_wall(&w), true);
    assert_int_equal(v->groups_count, 2);
    const struct dispatch_group_row *b = &v->groups[0], *c = &v->groups[1];
    assert_int_equal(b->route->index, 0);
    assert_int_equal(b->alerts_count, 2);
    assert_true(
        str_eq(alert_label_value(v->alerts[b->alerts[0]].alert, STR("instance")), STR("1")));
    assert_int_equal(b->muted_by_count, 0);
    assert_int_equal(c->muted_by_count, 1);
    assert_true(str_eq(c->muted_by[0], STR("always")));
    assert_true(str_eq(c->key, STR("{}/{m=\"1\"}:{alertname=\"C\"}")));
    assert_int_equal(w.sent_count, 1);
    dispatch_view_release(v);
    alert_world_deinit(&w);
}

static void alerts_are_counted_by_what_the_last_flush_found(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_post(&w, "alertname=A,n=a", HOUR_MS);
    alert_world_silence(&w, "alertname=B", 0, HOUR_MS);
    alert_world_post(&w, "alertname=B,n=b", HOUR_MS);
    alert_world_run(&w, 12000);
    alert_world_post(&w, "alertname=C,n=c", HOUR_MS);
    dispatch_collect(w.d, alert_world_wall(&w));
    static const struct str states[] = { STR_INIT("active"), STR_INIT("suppressed"),
                                         STR_INIT("unprocessed") };
    for (size_t i = 0; i < 3; i++)
        assert_true(gauge_get(metric_vec_gauge(dispatch_stats(w.d)->alerts, &states[i])) == 1);
    assert_true(gauge_get(&dispatch_stats(w.d)->groups) == 3);
    alert_world_deinit(&w);
}

static enum send_verdict refusing(void *arg, struct alert_world_sent *s, int64_t *delay_ms)
{
    (void)arg, (void)s;
    *delay_ms = 2;
    return SEND_FAIL;
}

static void what_was_refused_is_tried_at_once_after_a_restart(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    w.answer = refusing;
    alert_world_post(&w, "alertname=A,n=a", HOUR_MS);
    alert_world_run(&w, 11000);
    restart_process(&w, 1000);
    alert_world_peers(&w, NULL, true);
    alert_world_run(&w, 1000);
    assert_int_equal(w.sent_count, 2);
    alert_world_deinit(&w);
}

/* ---- Timers ---- */

static fingerprint group_of(struct alert_world *w, const char *labels)
{
    return labels_fingerprint(alert_world_labels(w, labels));
}

/* Since the world began; -1: never. */
static int64_t next_flush(struct alert_world *w, const char *labels)
{
    mono_ms at = dispatch_next_flush(w->d, route_tree_at(w->routes, 0), group_of(w, labels));
    return at.ms == MONO_NEVER.ms ? -1 : at.ms - ALERT_WORLD_START;
}

static void configure_timing(struct alert_world *w, int wait_s, int interval_s)
{
    char yaml[256];
    (void)snprintf(
        yaml, sizeof yaml,
        "route: {receiver: r, group_by: [alertname], group_wait: %ds, group_interval: %ds}\n"
        "receivers: [{name: r, webhook_configs: [{url: 'http://x/'}]}]\n"
        "inhibit_rules: [{source_matchers: ['s=\"1\"'], target_matchers: ['t=\"1\"']}]\n",
        wait_s, interval_s);
    alert_world_configure(w, yaml);
}

static void post_many(struct alert_world *w, const char *name, int n)
{
    for (int i = 0; i < n; i++)
        alert_world_post(w, arena_printf(&w->arena, "%s=%d,s=1%c", name, i, 0).p, HOUR_MS);
}

/* Each as "due", "due flushed" or "gone"; the records are used up. */
static void expect_timers(struct alert_world *w, struct buf *records, const char *want)
{
    struct buf got = { 0 };
    struct str rest = buf_view(records), record;
    while (alert_snapshot_next(&rest, &record)) {
        struct alert_record r;
        struct err err;
        assert_true(alert_record_parse(&w->arena, record, &r, &err));
        assert_true(str_eq(r.timer.route_id, STR("{}")));
        if (wire_time_is_zero(r.timer.due))
            buf_c(&got, "gone;");
        else
            buf_printf(&got, "%lld%s;",
                       (long long)wire_time_to_ms(r.timer.due) - ALERT_WORLD_EPOCH * 1000LL,
                       r.timer.flushed ? " flushed" : "");
    }
    assert_string_equal(buf_view(&got).p, want);
    buf_deinit(&got);
    buf_reset(records);
}

static void a_group_waits_unless_its_first_alert_is_older_than_the_wait(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_post_at(&w, "alertname=A", -10000, HOUR_MS);
    assert_int_equal(next_flush(&w, "alertname=A"), 10000);
    assert_int_equal(next_flush(&w, "alertname=B"), -1);
    struct route_tree *old = route_tree_retain(w.routes);
    alert_world_configure(&w, BASIC);
    alert_world_run(&w, 0);
    assert_int_equal(
        dispatch_next_flush(w.d, route_tree_at(old, 0), group_of(&w, "alertname=A")).ms,
        MONO_NEVER.ms);
    route_tree_release(old);
    const struct route beyond = { .index = 1 }; /* of a tree that was larger */
    assert_int_equal(dispatch_next_flush(w.d, &beyond, 0).ms, MONO_NEVER.ms);
    alert_world_deinit(&w);
}

static void the_journal_hears_of_each_timer_but_that_after_a_failure(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    w.answer = refuse_until_60s;
    alert_world_post(&w, "alertname=A", 20000);
    alert_world_run(&w, 80000);
    expect_timers(&w, dispatch_timer_news(w.d), "10000;40000 flushed;gone;");
    alert_world_deinit(&w);
}

static void timers_that_fire_during_a_flush_keep_their_instant_and_their_order(void **state)
{
    (void)state;
    struct alert_world w;
    struct buf timers = { 0 };
    int64_t delay_ms = 2500;
    alert_world_init(&w, 1);
    configure_timing(&w, 0, 1);
    w.answer = slowly;
    w.answer_arg = &delay_ms;
    alert_world_post(&w, "alertname=A,n=a", HOUR_MS);
    alert_world_run(&w, 500);
    assert_int_equal(next_flush(&w, "alertname=A"), 0);
    assert_false(
        dispatch_snapshot_timers(w.d, w.now, alert_world_wall(&w), &(size_t){ 0 }, 1, &timers));
    alert_world_post(&w, "alertname=A,n=b", 1000);
    alert_world_run(&w, 1500);
    assert_int_equal(next_flush(&w, "alertname=A"), 1000);
    assert_false(
        dispatch_snapshot_timers(w.d, w.now, alert_world_wall(&w), &(size_t){ 0 }, 1, &timers));
    expect_timers(&w, &timers, "500 flushed;1000 flushed;");
    alert_world_post_at(&w, "alertname=A,n=a", -2000, 0);
    alert_world_run(&w, 10000);
    expect_sent(&w, 1, 2500, "a(resolved) b(resolved)", NOTIFY_REASON_ALL_RESOLVED);
    expect_timers(&w, dispatch_timer_news(w.d),
                  "0;1000 flushed;gone;"); /* it ended while it was due again */
    buf_deinit(&timers);
    alert_world_deinit(&w);
}

static void a_repeat_is_decided_by_the_instant_of_the_timer_not_of_the_flush(void **state)
{
    (void)state;
    struct alert_world w;
    alert_world_init(&w, 1);
    alert_world_configure(
        &w, "route: {receiver: r, group_wait: 0s, group_interval: 10s, repeat_interval: 11s}\n"
            "receivers: [{name: r, webhook_configs: [{url: 'http://x/'}]}]\n");
    alert_world_post(&w, "n=a", HOUR_MS);
    alert_world_run(&w, 5000);
    alert_world_peers(&w, NULL, false);
    alert_world_run(&w, 10000);
    alert_world_peers(&w, NULL, true);
    alert_world_run(&w, 10000);
    expect_sent(&w, 1, 25000, "a", NOTIFY_REASON_REPEAT);
    alert_world_deinit(&w);
}

static enum send_verdict never(void *arg, struct alert_world_sent *s, int64_t *delay_ms)
{
    (void)arg, (void)s;
    *delay_ms = HOUR_MS;
    return SEND_RETRY;
}

static void a_flush_has_the_groups_interval_and_ten_seconds_at_least(void **state)
{
    (void)state;
    for (int interval_s = 9; interval_s <= 11; interval_s += 2) {
        struct alert_world w;
        alert_world_init(&w, 1);
        configure_timing(&w, 0, interval_s);
        w.answer = never;
        alert_world_post(&w, "alertname=A", HOUR_MS);
        alert_world_run(&w, 12000);
        expect_sent(&w, 1, interval_s == 9 ? 10000 : 11000, "A", NOTIFY_REASON_FIRST);
        alert_world_deinit(&w);
    }
}

static void a_restored_timer_waits_no_longer_than_a_new_one_and_keeps_the_beat_of_peers(
    void **state)
{
    (void)state;
    static const struct {
        int64_t due_ms;
        bool flushed, peers, gone;
        int64_t first_ms, second_ms;
    } cases[] = {
        { 1, false, true, false, 1, 30001 },        { 10001, false, true, false, 10000, 40000 },
        { 25000, true, true, false, 25000, 55000 }, { 30001, true, true, false, 30000, 60000 },
        { -1, true, true, false, 0, 29999 },        { -47000, true, true, false, 0, 13000 },
        { -47000, true, false, false, 0, 30000 },   { 3000, true, true, true, 10000, 40000 },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct alert_world w;
        alert_world_init(&w, 1);
        alert_world_peers(&w, &(struct claim_members){ PAIR, cases[i].peers ? 2 : 1, 0 }, true);
        struct alert_timer t = { STR("{}"), group_of(&w, "alertname=A"), alert_world_at(&w, 777),
                                 false, 0 };
        dispatch_restore_timer(w.d, &t); /* the last one counts */
        t.due = alert_world_at(&w, cases[i].due_ms);
        t.flushed = cases[i].flushed;
        dispatch_restore_timer(w.d, &t);
        t.due = WIRE_TIME_ZERO;
        t.route_id = cases[i].gone ? STR("{}") : STR("{]");
        dispatch_restore_timer(w.d, &t);
        alert_world_configure(&w, BASIC);
        alert_world_post(&w, "alertname=A", HOUR_MS);
        alert_world_run(&w, cases[i].first_ms + 10);
        expect_sent(&w, 0, cases[i].first_ms, "A", NOTIFY_REASON_FIRST);
        assert_int_equal(next_flush(&w, "alertname=A"), cases[i].second_ms);
        alert_world_run(&w, 30000);
        assert_int_equal(next_flush(&w, "alertname=A"), cases[i].second_ms + 30000);
        alert_world_deinit(&w);
    }
}

static void a_start_with_another_configuration_flushes_as_a_reload_does_and_goes_back_to_the_beat(
    void **state)
{
    (void)state;
    static const struct {
        bool flushed, peers;
        int64_t first_ms, second_ms;
    } cases[] = { { true, true, 0, 7000 },
                  { true, false, 0, 30000 },
                  { false, true, 7000, 37000 } };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct alert_world w;
        alert_world_init(&w, 1);
        alert_world_peers(&w, &(struct claim_members){ PAIR, cases[i].peers ? 2 : 1, 0 }, true);
        dispatch_restore_timer(w.d, &(struct alert_timer){ STR("{}"), group_of(&w, "alertname=A"),
                                                           alert_world_at(&w, 7000),
                                                           cases[i].flushed, 42 });
        alert_world_configure(&w, BASIC);
        alert_world_post_at(&w, "alertname=A", -60000, HOUR_MS);
        alert_world_run(&w, cases[i].first_ms + 10);
        expect_sent(&w, 0, cases[i].first_ms, "A", NOTIFY_REASON_FIRST);
        assert_int_equal(next_flush(&w, "alertname=A"), cases[i].second_ms);
        alert_world_deinit(&w);
    }
}

static void restored_timers_wait_for_their_alerts_until_the_grace_is_over(void **state)
{
    (void)state;
    for (int64_t ms = 299999; ms <= 300000; ms++) {
        struct alert_world w;
        alert_world_init(&w, 1);
        dispatch_restore_timer(w.d, &(struct alert_timer){ STR("{}"), group_of(&w, "alertname=A"),
                                                           alert_world_at(&w, 305000), true, 0 });
        alert_world_configure(&w, BASIC);
        alert_world_run(&w, ms);
        alert_world_post(&w, "alertname=A", HOUR_MS);
        assert_int_equal(next_flush(&w, "alertname=A"), ms < 300000 ? 305000 : 310000);
        alert_world_deinit(&w);
    }
}

static void a_reload_keeps_the_wait_of_a_group_that_was_never_flushed(void **state)
{
    (void)state;
    static const struct {
        int64_t reload_ms;
        int wait_s;
        int64_t next_ms;
    } cases[] = { { 4000, 10, 10000 },  { 4000, 60, 10000 },  { 4000, 5, 9000 },
                  { 15000, 20, 35000 }, { 15000, 60, 40000 }, { 15000, 10, 45000 } };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct alert_world w;
        begin(&w);
        alert_world_post(&w, "alertname=A", HOUR_MS);
        alert_world_run(&w, cases[i].reload_ms);
        configure_timing(&w, cases[i].wait_s, 30);
        alert_world_run(&w, 0);
        assert_int_equal(next_flush(&w, "alertname=A"), cases[i].next_ms);
        alert_world_deinit(&w);
    }
}

static void an_end_that_was_told_makes_no_group_after_a_reload(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_post(&w, "alertname=A", 20000);
    alert_world_post(&w, "alertname=B", HOUR_MS);
    alert_world_post(&w, "alertname=C", 50000);
    alert_world_run(&w, 60000);
    assert_int_equal(next_flush(&w, "alertname=A"), -1);
    alert_world_configure(&w, BASIC);
    assert_int_equal(next_flush(&w, "alertname=B"), -1); /* not routed yet */
    alert_world_peers(&w, NULL, false);
    alert_world_run(&w, 0);
    assert_int_equal(dispatch_groups_count(w.d), 2);
    alert_world_deinit(&w);
}

static void timers_are_written_in_slices(void **state)
{
    (void)state;
    struct alert_world w;
    struct buf timers = { 0 };
    size_t cursor = 0;
    begin(&w);
    post_many(&w, "alertname", 3);
    assert_true(dispatch_snapshot_timers(w.d, w.now, alert_world_wall(&w), &cursor, 2, &timers));
    expect_timers(&w, &timers, "10000;10000;");
    assert_false(dispatch_snapshot_timers(w.d, w.now, alert_world_wall(&w), &cursor, 2, &timers));
    expect_timers(&w, &timers, "10000;");
    buf_deinit(&timers);
    alert_world_deinit(&w);
}

/* ---- Pauses ---- */

struct paused {
    struct alert_world w;
    uint64_t id; /* of the last question to the peers, who do not answer by themselves */
    size_t questions;
};

static void note_question(void *arg, uint64_t id)
{
    struct paused *p = arg;
    p->id = id;
    p->questions++;
}

/* A group is due at 10 s. */
static struct alert_world *begin_with_peers(struct paused *p, size_t members)
{
    *p = (struct paused){ 0 };
    begin(&p->w);
    p->w.on_hear = note_question;
    p->w.peer_arg = p;
    alert_world_peers(&p->w, &(struct claim_members){ PAIR, members, 0 }, true);
    alert_world_post(&p->w, "alertname=A", HOUR_MS);
    return &p->w;
}

static void event(struct alert_world *w, enum dispatch_event_kind kind, uint64_t heard)
{
    alert_world_step(w, &(struct dispatch_event){ .kind = kind, .heard = heard });
}

static void a_step_that_is_more_than_a_second_late_hears_the_peers_for_three_seconds_at_most(
    void **state)
{
    (void)state;
    static const struct {
        size_t members;
        int64_t late_ms, sent_ms;
    } cases[] = { { 2, 1000, 11000 }, { 2, 1001, 14001 }, { 1, 1001, 11001 } };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct paused p;
        struct alert_world *w = begin_with_peers(&p, cases[i].members);
        w->now = mono_add(w->now, 10000 + cases[i].late_ms);
        alert_world_run(w, 5000);
        expect_sent(w, 0, cases[i].sent_ms, "A", NOTIFY_REASON_FIRST);
        alert_world_deinit(w);
    }
}

static void a_wall_clock_that_jumps_ahead_by_more_than_a_second_is_a_pause(void **state)
{
    (void)state;
    static const int64_t jumps_ms[] = { -5000, 1000, 1001 };
    for (size_t i = 0; i < ARRAY_LEN(jumps_ms); i++) {
        struct paused p;
        struct alert_world *w = begin_with_peers(&p, 2);
        dispatch_step(w->d, w->now, alert_world_at(w, jumps_ms[i]), NULL, &w->out);
        assert_int_equal(dispatch_is_hearing(w->d), jumps_ms[i] == 1001);
        alert_world_deinit(w);
    }
}

static void only_the_answer_to_the_last_question_ends_the_hearing(void **state)
{
    (void)state;
    struct paused p;
    struct alert_world *w = begin_with_peers(&p, 2);
    alert_world_run(w, 9000);
    event(w, DISPATCH_PAUSED, 0);
    event(w, DISPATCH_PAUSED, 0); /* the same pause */
    assert_int_equal(p.questions, 1);
    const uint64_t first = p.id;
    alert_world_run(w, 500);
    event(w, DISPATCH_PAUSED, 0);
    event(w, DISPATCH_HEARD, first);
    alert_world_run(w, 2000);
    event(w, DISPATCH_HEARD, p.id);
    expect_sent(w, 0, 11500, "A", NOTIFY_REASON_FIRST);
    event(w, DISPATCH_STOP, 0);
    event(w, DISPATCH_PAUSED, 0);
    assert_int_equal(p.questions, 2);
    alert_world_deinit(w);
}

static void a_pause_holds_a_retry_back_and_does_not_count_against_an_attempt(void **state)
{
    (void)state;
    struct paused p;
    struct alert_world *w = begin_with_peers(&p, 2);
    w->answer = never;
    alert_world_run(w, 24000); /* half a second before it is said to hang */
    event(w, DISPATCH_PAUSED, 0);
    alert_world_run(w, 1000);
    assert_int_equal(w->notices[NOTIFY_NOTICE_HANGS], 0);
    w->pending[0].at = w->now;
    alert_world_run(w, 5000);
    expect_sent(w, 1, 27000, "A", NOTIFY_REASON_FIRST);
    alert_world_deinit(w);
}

static void after_five_seconds_of_a_pause_a_peers_end_counts_more_than_own_sources(void **state)
{
    (void)state;
    for (int64_t ms = 4999; ms <= 5000; ms++) {
        struct paused p;
        struct alert_world *w = begin_with_peers(&p, 2);
        struct alert_spec spec = { .labels = alert_world_labels(w, "alertname=B"),
                                   .starts_at = alert_world_wall(w),
                                   .updated_at = alert_world_wall(w),
                                   .ends_at = alert_world_at(w, HOUR_MS),
                                   .source = 1 };
        struct dispatch_alert a = { .spec = &spec };
        alert_world_step(w, &(struct dispatch_event){
                                .kind = DISPATCH_ALERTS, .alerts = &a, .alerts_count = 1 });
        w->now = mono_add(w->now, ms);
        event(w, DISPATCH_PAUSED, 0);
        spec.ends_at = spec.updated_at = alert_world_wall(w);
        alert_world_step(w, &(struct dispatch_event){
                                .kind = DISPATCH_PEER_ALERTS, .alerts = &a, .alerts_count = 1 });
        assert_int_equal(a.change, ms < 5000 ? ALERT_OLDER : ALERT_CHANGED);
        alert_world_deinit(w);
    }
}

static void only_a_pause_in_which_alerts_ran_out_begins_a_new_grace(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_post(&w, "alertname=A", 310000);
    alert_world_run(&w, 305000); /* the first is over */
    w.now = mono_add(w.now, 10000);
    alert_world_run(&w, 100000);
    event(&w, DISPATCH_PAUSED, 0);
    alert_world_run(&w, 199999);
    dispatch_collect(w.d, alert_world_wall(&w));
    assert_true(gauge_get(&dispatch_stats(w.d)->held) == 1);
    alert_world_run(&w, 1);
    assert_int_equal(alert_store_held_count(w.alerts), 0);
    alert_world_deinit(&w);
}

/* ---- Phases ---- */

static void a_configuration_takes_in_two_hundred_alerts_a_step_and_flushes_none_before_all(
    void **state)
{
    (void)state;
    struct alert_world w;
    alert_world_init(&w, 1);
    post_many(&w, "alertname", 401);
    assert_null(dispatch_view(w.d, alert_world_wall(&w), false));
    assert_int_equal(counter_get(&dispatch_stats(w.d)->writes_dispatcher), 0);
    configure_timing(&w, 0, 30);
    for (size_t groups = 200; groups <= 400; groups += 200) {
        assert_int_equal(dispatch_groups_count(w.d), groups);
        assert_true(!dispatch_loaded(w.d) && w.sent_count == 0 &&
                    mono_before(dispatch_deadline(w.d), w.now));
        alert_world_step(&w, NULL);
    }
    assert_true(dispatch_loaded(w.d) && w.sent_count > 0);
    alert_world_run(&w, 10);
    assert_int_equal(w.sent_count, 401);
    alert_world_deinit(&w);
}

static void what_reloads_in_a_row_leave_behind_is_let_go_in_slices(void **state)
{
    (void)state;
    struct alert_world w;
    alert_world_init(&w, 1);
    configure_timing(&w, 10, 30);
    post_many(&w, "alertname", 1500);
    const struct alert_slot *first = alert_world_slot(&w, "alertname=0,s=1"),
                            *last = alert_world_slot(&w, "alertname=1499,s=1");
    for (int i = 0; i < 6; i++)
        alert_world_configure(&w, BASIC);
    assert_int_equal(dispatch_groups_count(w.d), 0);
    assert_int_equal(first->refs + last->refs,
                     3); /* the old inhibitor has both, and an old group one */
    alert_world_run(&w, 0);
    assert_int_equal(dispatch_groups_count(w.d), 1500);
    assert_int_equal(first->refs + last->refs, 2);
    assert_int_equal(next_flush(&w, "alertname=0"), 10000);
    alert_world_deinit(&w);
}

static void a_source_that_ended_is_let_go_each_quarter_of_an_hour(void **state)
{
    (void)state;
    struct alert_world w;
    alert_world_init(&w, 1);
    configure_timing(&w, 10, 30);
    assert_true(gauge_get(&dispatch_inhibit_stats(w.d)->rules) == 1);
    for (int i = 0; i < 2; i++) {
        alert_world_post(&w, "s=1", 1000);
        alert_world_run(&w, INHIBIT_GC_INTERVAL_MS - 1);
        assert_int_equal(alert_world_slot(&w, "s=1")->refs, 1);
        alert_world_run(&w, 1);
        assert_int_equal(alert_world_slot(&w, "s=1")->refs, 0);
    }
    alert_world_deinit(&w);
}

static void after_a_stop_nothing_is_routed_and_a_second_one_cancels(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    w.answer = never;
    alert_world_post(&w, "alertname=A", HOUR_MS);
    alert_world_run(&w, 11000);
    event(&w, DISPATCH_STOP, 0);
    alert_world_configure(&w, BASIC);
    assert_int_equal(alert_world_post(&w, "alertname=B", HOUR_MS), ALERT_NEW);
    alert_world_run(&w, 1000);
    assert_true(dispatch_groups_count(w.d) == 1 && !dispatch_loaded(w.d) && !w.sent[0].answered);
    event(&w, DISPATCH_STOP, 0);
    alert_world_run(&w, 0);
    assert_true(w.sent[0].answered);
    assert_int_equal(w.notices[NOTIFY_NOTICE_FLUSH_CANCELLED], 1);
    alert_world_deinit(&w);
}

static void the_next_turn_is_that_of_who_waits_for_its_position(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_peers(
        &w, &(struct claim_members){ (const struct claim_member[]){ PAIR[1], PAIR[0] }, 2, 1 },
        true);
    alert_world_post(&w, "alertname=A", HOUR_MS);
    assert_int_equal(dispatch_next_turn(w.d).ms, MONO_NEVER.ms);
    alert_world_run(&w, 10000);
    assert_int_equal(dispatch_next_turn(w.d).ms, ALERT_WORLD_START + 25000);
    alert_world_deinit(&w);
}

/* ---- What is told ---- */

static double gauge_of(struct alert_world *w, const char *first, const char *second)
{
    return gauge_get(metric_vec_gauge(dispatch_stats(w->d)->alerts,
                                      (struct str[]){ str_c(first), str_c(second) }));
}

static void alerts_are_counted_as_they_come_and_by_group_if_that_is_asked_for(void **state)
{
    (void)state;
    struct alert_world w;
    alert_world_init_stores(&w, 1);
    alert_store_free(w.alerts);
    w.alerts = alert_store_new(&(struct alert_store_options){ .per_alertname_limit = 4 });
    w.options.group_keys_in_metrics = true;
    alert_world_init_dispatch(&w);
    alert_world_peers(&w, NULL, true);
    alert_world_configure(&w, BASIC);
    alert_world_silence(&w, "n=b", 0, HOUR_MS);
    alert_world_post(&w, "alertname=A,n=a", HOUR_MS);
    alert_world_post(&w, "alertname=A,n=b", HOUR_MS);
    alert_world_post(&w, "alertname=A,n=c", HOUR_MS);
    alert_world_post(&w, "alertname=A,n=d", 11000);
    assert_int_equal(alert_world_post(&w, "alertname=A,n=e", HOUR_MS), ALERT_REFUSED);
    assert_int_equal(w.notices[NOTIFY_NOTICE_ALERT_REFUSED], 1);
    alert_world_run(&w, 12000);
    alert_world_post(&w, "alertname=B", 1000);
    dispatch_collect(w.d, alert_world_wall(&w));
    assert_true(gauge_of(&w, "{}:{alertname=\"A\"}", "active") == 2 &&
                gauge_of(&w, "{}:{alertname=\"A\"}", "suppressed") == 1);
    assert_true(gauge_of(&w, "{}:{alertname=\"A\"}", "unprocessed") == 0 &&
                gauge_of(&w, "{}:{alertname=\"B\"}", "unprocessed") == 1);
    alert_world_run(&w, 12000);
    dispatch_collect(w.d, alert_world_wall(&w));
    assert_true(gauge_of(&w, "{}:{alertname=\"B\"}", "unprocessed") == 0); /* gone with its group */
    const struct dispatch_stats *stats = dispatch_stats(w.d);
    assert_true(counter_get(&stats->writes_dispatcher) == 6 &&
                counter_get(&stats->writes_inhibitor) == 6);
    assert_int_equal(stats->processing.buckets[0], 6);
    alert_world_deinit(&w);
}

static void an_alert_that_comes_back_is_unprocessed_and_a_resolved_one_is_not_counted(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_post(&w, "alertname=A", 20000);
    alert_world_post(&w, "alertname=B", 45000);
    alert_world_run(&w, 50000);
    alert_world_post(&w, "alertname=A", HOUR_MS);
    dispatch_collect(w.d, alert_world_wall(&w));
    assert_true(gauge_of(&w, "unprocessed", "") == 1 && gauge_of(&w, "active", "") == 0);
    alert_world_deinit(&w);
}

static void the_life_of_alerts_is_recorded(void **state)
{
    (void)state;
    struct alert_world w;
    struct event_lines lines = { .instance = STR("vm") };
    struct buf got = { 0 };
    alert_world_init_stores(&w, 1);
    w.options.events = &lines;
    alert_world_init_dispatch(&w);
    alert_world_peers(&w, NULL, true);
    configure_timing(&w, 10, 30);
    alert_world_silence(&w, "n=silenced", 0, HOUR_MS);
    alert_world_post(&w, "n=silenced", 20000);
    alert_world_post(&w, "t=1", 20000);
    alert_world_post(&w, "s=1", 20000);
    alert_world_post(&w, "s=1", 20000);
    alert_world_run(&w, 60000);
    enum event_type type;
    size_t with_muted = 0;
    for (struct str rest = buf_view(&lines.lines), json; events_take(&rest, &type, &json);) {
        buf_printf(&got, "%.*s ", STR_ARG(event_type_name(type)));
        const struct str hash =
            arena_printf(&w.arena, "{\"hash\":\"%llu\"}",
                         (unsigned long long)alert_world_slot(&w, "n=silenced")->value->nflog_hash);
        with_muted += str_contains(json, STR("\"mutedAlerts\"")) && str_contains(json, hash);
    }
    assert_string_equal(
        got.p,
        "alert_created alert_grouped alert_created alert_grouped alert_created alert_grouped "
        "inhibition_muted_alert silence_muted_alert notification "
        "silence_muted_alert notification alert_resolved alert_resolved alert_resolved ");
    assert_int_equal(with_muted, 2);
    buf_deinit(&got);
    buf_deinit(&lines.lines);
    alert_world_deinit(&w);
}

/* ---- What views show ---- */

static uint64_t view_version(struct alert_world *w, int64_t ms, bool groups)
{
    struct dispatch_view *v = dispatch_view(w->d, alert_world_at(w, ms), groups);
    uint64_t version = v->version;
    assert_true(!groups || v->groups);
    dispatch_view_release(v);
    return version;
}

static void a_view_is_made_once_for_each_change(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_post(&w, "alertname=A", 5000);
    alert_world_post(&w, "alertname=B", 7000);
    alert_world_silence(&w, "alertname=A", 6000, HOUR_MS);
    static const struct {
        int64_t ms;
        bool groups;
        uint64_t version;
    } asks[] = { { 0, false, 1 },    { 0, false, 1 },    { 1, true, 2 },     { 4999, false, 2 },
                 { 5000, false, 3 }, { 5999, false, 3 }, { 6000, false, 4 }, { 7000, false, 5 },
                 { 9000, false, 5 }, { 6999, false, 6 } };
    for (size_t i = 0; i < ARRAY_LEN(asks); i++)
        assert_int_equal(view_version(&w, asks[i].ms, asks[i].groups), asks[i].version);
    alert_world_run(&w, 9000);
    assert_int_equal(view_version(&w, 0, true), 7);
    alert_world_run(&w, 2000); /* they have left their groups */
    assert_int_equal(view_version(&w, 0, true), 8);
    alert_world_configure(&w, BASIC);
    assert_int_equal(view_version(&w, 0, true), 9);
    alert_world_silence(&w, "alertname=B", 0, HOUR_MS);
    assert_int_equal(view_version(&w, 0, true), 10);
    alert_world_deinit(&w);
}

static void expect_as_stored(struct alert_world *w, const struct dispatch_view *v)
{
    size_t in_groups = 0;
    assert_int_equal(wire_time_cmp(v->now, alert_world_wall(w)), 0);
    assert_int_equal(v->alerts_count, alert_store_count(w->alerts));
    for (const struct dispatch_alert_row *row = v->alerts; row < v->alerts + v->alerts_count;
         row++) {
        const struct alert_slot *s = alert_store_get(w->alerts, row->alert->fp);
        struct str ids[4];
        assert_ptr_equal(row->alert, s->value);
        assert_true(wire_time_cmp(row->ends_at, s->ends_at) == 0 &&
                    wire_time_cmp(row->updated_at, s->updated_at) == 0);
        assert_true(row->held == s->held && row->routes->n == 1);
        assert_int_equal(row->inhibited_by,
                         row->inhibited ? alert_world_slot(w, "alertname=S,s=1")->fp : 0);
        assert_int_equal(
            row->silenced_by_count,
            silence_store_match(w->silences, v->now, alert_labels(s->value, &w->arena), ids, 4));
        for (size_t i = 0; i < row->silenced_by_count; i++)
            assert_true(str_eq(row->silenced_by[i], ids[i]));
        assert_true(row->silenced_by_count || !row->silenced_by);
        assert_int_equal(row->inhibited, str_eq(alert_label_value(row->alert, STR("t")), STR("1")));
    }
    for (const struct dispatch_group_row *g = v->groups; g < v->groups + v->groups_count; g++)
        for (size_t i = 0; i < g->alerts_count; i++, in_groups++)
            assert_true(
                str_eq(alert_label_value(v->alerts[g->alerts[i]].alert, g->labels.v[0].name),
                       g->labels.v[0].value));
    assert_int_equal(in_groups, v->alerts_count);
}

static void views_show_the_stores_whether_their_rows_are_new_or_written_again(void **state)
{
    (void)state;
    struct alert_world w;
    struct dispatch_view *kept = NULL;
    alert_world_init(&w, 1);
    configure_timing(&w, 3600, 3600);
    alert_world_post(&w, "alertname=S,s=1", HOUR_MS);
    alert_world_silence(&w, "alertname=1", 0, HOUR_MS);
    alert_world_silence(&w, "t=0", 0, HOUR_MS);
    for (int round = 0; round < 12; round++) {
        for (int i = 0; i < round % 4 * 50; i++) {
            unsigned n = (unsigned)rng_below(&w.rng, 300);
            alert_world_post(
                &w, arena_printf(&w.arena, "alertname=%u,n=%u,t=%u%c", n % 7, n, n % 2, 0).p,
                1000 + 1000 * (i % 2));
        }
        const struct wire_time before = alert_world_wall(&w);
        alert_world_run(&w, 1000);
        if (round == 10)
            alert_store_restored(w.alerts, before, alert_world_wall(&w));
        alert_store_gc(w.alerts, ALERT_GC_ALL, alert_world_wall(&w), &(uint32_t){ 0 }, SIZE_MAX);
        struct dispatch_view *v = dispatch_view(w.d, alert_world_wall(&w), true);
        expect_as_stored(&w, v);
        dispatch_view_release(kept);
        kept = round % 3 == 2 ? v : NULL;
        dispatch_view_release(kept ? NULL : v);
    }
    alert_world_deinit(&w);
    assert_true(str_eq(kept->groups[0].key, STR("{}:{alertname=\"S\"}")) &&
                kept->alerts[0].routes->v[0] == 0); /* it outlives all */
    assert_true(str_eq(kept->groups[0].route->receiver, kept->receivers->v[0].name));
    dispatch_view_release(kept);
}

static void a_group_is_muted_by_the_intervals_that_its_last_flush_found(void **state)
{
    (void)state;
    struct alert_world w;
    alert_world_init(&w, 1);
    alert_world_configure(
        &w,
        "route: {receiver: r, group_wait: 0s, group_interval: 1m, routes: [{mute_time_intervals: "
        "[two, one]}]}\n"
        "receivers: [{name: r}]\ntime_intervals:\n"
        "- {name: one, time_intervals: [{times: [{start_time: '00:00', end_time: '00:01'}]}]}\n"
        "- {name: two, time_intervals: [{times: [{start_time: '00:00', end_time: '00:02'}]}]}\n");
    alert_world_post(&w, "n=a", HOUR_MS);
    for (size_t muting = 3; muting-- > 0; alert_world_run(&w, 60000)) {
        struct dispatch_view *v = dispatch_view(w.d, alert_world_wall(&w), true);
        assert_int_equal(v->groups[0].muted_by_count, muting);
        for (size_t i = 0; i < muting; i++)
            assert_true(str_eq(v->groups[0].muted_by[i], i ? STR("one") : STR("two")));
        dispatch_view_release(v);
    }
    const uint64_t version = view_version(&w, 0, true);
    alert_world_run(&w, 60000);
    assert_int_equal(view_version(&w, 0, true), version);
    alert_world_deinit(&w);
}

static void an_alert_leaves_each_of_its_groups_when_that_has_told_its_end(void **state)
{
    (void)state;
    struct alert_world w;
    alert_world_init(&w, 1);
    alert_world_configure(
        &w, "route: {receiver: r, group_wait: 0s, routes: [{group_interval: 10s, continue: true}, "
            "{matchers: [n=a], group_interval: 20s}]}\n"
            "receivers: [{name: r, webhook_configs: [{url: 'http://x/'}]}]\n");
    alert_world_post(&w, "n=a", 5000);
    alert_world_run(&w, 15000);
    assert_int_equal(dispatch_groups_count(w.d), 1);
    alert_world_post(&w, "n=a", 1000); /* only where it is missing */
    assert_int_equal(alert_world_slot(&w, "n=a")->mark, ALERT_ACTIVE);
    alert_world_run(&w, 15000);
    expect_sent(&w, 2, 10000, "a(resolved)", NOTIFY_REASON_ALL_RESOLVED);
    expect_sent(&w, 3, 15000, "a", NOTIFY_REASON_FIRST);
    expect_sent(&w, 4, 20000, "a(resolved)", NOTIFY_REASON_ALL_RESOLVED);
    assert_int_equal(dispatch_groups_count(w.d), 0);
    assert_int_equal(alert_world_slot(&w, "n=a")->refs, 0);
    alert_world_deinit(&w);
}

/* Whoever may post alerts can make two label sets with one fingerprint. They are one alert, as upstream, with the last labels. */
static void an_alert_whose_labels_change_under_its_fingerprint_still_leaves_its_group(void **state)
{
    (void)state;
    static const char *const twins[] = { "8yn0iYCKYHlIj4-BwPqk=1,n=twin",
                                         "GReLUrM4wMqfg9yzV3KQ=1,n=twin" };
    struct alert_world w;
    begin(&w);
    assert_int_equal(group_of(&w, twins[0]), group_of(&w, twins[1]));
    alert_world_post(&w, twins[0], 20000);
    alert_world_post(&w, "A=1,n=between", HOUR_MS);
    alert_world_run(&w, 15000);
    alert_world_post_at(&w, twins[1], -16000, 0);
    alert_world_run(&w, 30000);
    alert_world_post(&w, "B=1,n=new", HOUR_MS);
    alert_world_run(&w, 30000);
    expect_sent(&w, 2, 70000, "new between", NOTIFY_REASON_NEW_ALERTS);
    alert_world_deinit(&w);
}

static void the_name_of_a_group_in_files_is_fnv_of_route_and_labels(void **state)
{
    (void)state;
    assert_int_equal(dispatch_group_id(STR("{}/{a=\"b\"}/0"), 7), 9051774203836463448u);
}

static void an_event_is_what_its_kind_says_whatever_else_it_holds(void **state)
{
    (void)state;
    for (enum dispatch_event_kind kind = DISPATCH_TIMER; kind <= DISPATCH_STOP; kind++) {
        struct paused p;
        struct alert_world *w = begin_with_peers(&p, 2);
        alert_world_peers(w,
                          &(struct claim_members){
                              (struct claim_member[]){ PAIR[0], { STR("b"), true, false } }, 2, 0 },
                          true);
        struct dispatch_config config = alert_world_read(BASIC);
        const struct alert_spec spec = { .labels = alert_world_labels(w, "alertname=B"),
                                         .starts_at = alert_world_wall(w),
                                         .updated_at = alert_world_wall(w),
                                         .ends_at = alert_world_at(w, HOUR_MS) };
        const struct claim_message claims[] = { { .kind = CLAIM_FAIL, .holder = STR("b") },
                                                { .kind = CLAIM_FAIL, .holder = STR("b") } };
        alert_world_step(w, &(struct dispatch_event){
                                kind, &config, &(struct dispatch_alert){ .spec = &spec }, 1,
                                &(struct claim_members){ PAIR, 2, 0 }, false,
                                &(struct notify_result){ 0 }, claims, ARRAY_LEN(claims), 1 });
        assert_int_equal(dispatch_is_hearing(w->d), kind == DISPATCH_PAUSED);
        assert_int_equal(alert_store_count(w->alerts),
                         1 + (kind == DISPATCH_ALERTS || kind == DISPATCH_PEER_ALERTS));
        assert_int_equal(counter_get(&dispatch_notify_stats(w->d)->claims_heard),
                         kind == DISPATCH_CLAIMS ? 2 : 0);
        assert_int_equal(dispatch_loaded(w->d), kind != DISPATCH_CONFIG && kind != DISPATCH_STOP);
        alert_world_run(w, 10000);
        assert_int_equal(w->sent_count == 0, kind == DISPATCH_PEERS || kind == DISPATCH_STOP);
        route_tree_release(config.routes);
        notify_receivers_release(config.receivers);
        alert_world_deinit(w);
    }
    dispatch_free(NULL);
}

static void a_peer_may_tell_the_times_alone_and_what_is_older_makes_no_group(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_post(&w, "alertname=A", 5000);
    alert_world_run(&w, 20000);
    const fingerprint fp = group_of(&w, "alertname=A");
    const struct {
        fingerprint fp;
        int64_t updated_ms;
        enum alert_change change;
    } told[] = { { fp + 1, 0, ALERT_UNKNOWN },
                 { fp, -30000, ALERT_OLDER },
                 { fp, 0, ALERT_CHANGED } };
    for (size_t i = 0; i < ARRAY_LEN(told); i++) {
        struct dispatch_alert a = { .times = { .fp = told[i].fp,
                                               .ends_at = alert_world_at(&w, HOUR_MS),
                                               .updated_at =
                                                   alert_world_at(&w, told[i].updated_ms) } };
        alert_world_step(&w, &(struct dispatch_event){
                                 .kind = DISPATCH_PEER_ALERTS, .alerts = &a, .alerts_count = 1 });
        assert_int_equal(a.change, told[i].change);
        assert_int_equal(dispatch_groups_count(w.d), a.change == ALERT_CHANGED);
    }
    alert_world_deinit(&w);
}

static void groups_that_wait_in_line_behind_a_closed_gate_are_flushed_once_each(void **state)
{
    (void)state;
    for (int reload = 0; reload < 2; reload++) {
        struct alert_world w;
        int64_t delay_ms = 2500;
        alert_world_init(&w, 1);
        configure_timing(&w, 0, 1);
        w.answer = slowly;
        w.answer_arg = &delay_ms;
        alert_world_post(&w, "alertname=A,n=a", HOUR_MS);
        alert_world_post(&w, "alertname=B,n=b", HOUR_MS);
        alert_world_run(&w, 2000); /* both are due again */
        alert_world_peers(&w, NULL, false);
        alert_world_run(&w, 1000);
        alert_world_post(&w, "alertname=A,n=c", HOUR_MS);
        if (reload)
            configure_timing(&w, 0, 1);
        alert_world_run(&w, 0);
        alert_world_peers(&w, NULL, true);
        alert_world_run(&w, 10000); /* the first stands in line once more, alone */
        assert_int_equal(w.sent_count, 3);
        expect_sent(&w, 2, 3000, "a c", NOTIFY_REASON_NEW_ALERTS);
        alert_world_deinit(&w);
    }
}

static size_t references(const struct alert_world *w)
{
    size_t n = 0;
    const struct alert_slot *s;
    for (uint32_t i = 0; (s = alert_store_next(w->alerts, &i)) != NULL;)
        n += s->refs;
    return n;
}

/* A slice is a thousand, and a group costs four beside its alerts. */
static void a_step_flushes_or_lets_go_two_hundred_groups_of_one(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    post_many(&w, "alertname", 300);
    w.now = mono_add(w.now, 10000);
    alert_world_step(&w, NULL);
    assert_int_equal(references(&w), 300 + 200);
    alert_world_run(&w, 1000);
    alert_world_configure(&w, BASIC);
    assert_int_equal(references(&w), 300 - 200);
    alert_world_deinit(&w);
}

static void a_new_silence_is_work_for_the_next_step(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_post(&w, "alertname=A", HOUR_MS);
    alert_world_run(&w, 11000);
    alert_world_silence(&w, "alertname=A", 0, HOUR_MS);
    assert_int_equal(dispatch_deadline(w.d).ms, 0);
    alert_world_step(&w, NULL);
    assert_int_equal(dispatch_deadline(w.d).ms, ALERT_WORLD_START + 40000);
    alert_world_deinit(&w);
}

static void after_the_grace_a_reload_forgets_the_timers_of_groups_that_it_does_not_make(
    void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_run(&w, 300000);
    alert_world_post(&w, "alertname=A", HOUR_MS);
    alert_world_run(&w, 4000);
    alert_world_configure(
        &w, "route: {receiver: r, group_by: [n], group_wait: 1m}\nreceivers: [{name: r}]\n");
    alert_world_run(&w, 0);
    alert_world_configure(&w, BASIC);
    alert_world_run(&w, 0);
    assert_int_equal(next_flush(&w, "alertname=A"), 314000);
    alert_world_deinit(&w);
}

static void a_timer_that_is_as_far_ahead_as_a_new_one_keeps_its_instant_and_its_beat(void **state)
{
    (void)state;
    struct alert_world w;
    alert_world_init(&w, 1);
    alert_world_peers(&w, &(struct claim_members){ PAIR, 2, 0 }, false);
    dispatch_restore_timer(w.d, &(struct alert_timer){ STR("{}"), group_of(&w, "alertname=A"),
                                                       alert_world_at(&w, 30000), true, 0 });
    alert_world_configure(&w, BASIC);
    alert_world_post(&w, "alertname=A", HOUR_MS);
    expect_timers(&w, dispatch_timer_news(w.d), "30000 flushed;");
    alert_world_run(&w, 35000);
    alert_world_peers(&w, &(struct claim_members){ PAIR, 2, 0 }, true);
    alert_world_run(&w, 1000);
    assert_int_equal(next_flush(&w, "alertname=A"), 60000);
    alert_world_post_at(&w, "alertname=B", -1000, HOUR_MS);
    alert_world_run(&w, 5000);
    configure_timing(&w, 5, 30);
    alert_world_run(&w, 0);
    assert_int_equal(next_flush(&w, "alertname=B"), 46000);
    alert_world_deinit(&w);
}

static void what_ran_out_before_a_pause_is_not_held(void **state)
{
    (void)state;
    struct alert_world w;
    begin(&w);
    alert_world_post(&w, "alertname=A", 20000);
    alert_world_run(&w, 20000);
    alert_world_step(&w, NULL);
    w.now = mono_add(w.now, 90000);
    alert_world_run(&w, 0);
    assert_int_equal(alert_store_held_count(w.alerts), 0);
    alert_world_deinit(&w);
}

static void alerts_are_not_counted_by_state_before_there_are_groups_to_be_in(void **state)
{
    (void)state;
    struct alert_world w;
    struct metric_registry *r = metric_registry_new();
    alert_world_init(&w, 1);
    metric_registry_add(r, dispatch_metrics, dispatch_metrics_count, dispatch_stats(w.d), NULL,
                        NULL);
    post_many(&w, "alertname", 201);
    alert_world_run(&w, INHIBIT_GC_INTERVAL_MS);
    dispatch_collect(w.d, alert_world_wall(&w));
    assert_true(isnan(metric_seen_in(r, "alertmanager_alerts", "unprocessed")));
    alert_world_peers(&w, NULL, false);
    alert_world_configure(&w, BASIC);
    for (int routed = 200; routed <= 201; routed++, alert_world_step(&w, NULL)) {
        struct dispatch_view *v = dispatch_view(w.d, alert_world_wall(&w), false);
        assert_int_equal(v->alerts[200].routes != NULL, routed == 201);
        dispatch_view_release(v);
        dispatch_collect(w.d, alert_world_wall(&w));
        assert_true(metric_seen_in(r, "alertmanager_alerts", "unprocessed") == routed);
    }
    metric_registry_free(r);
    alert_world_deinit(&w);
}

static void neither_routing_nor_a_view_keeps_what_it_needed_before(void **state)
{
    (void)state;
    struct alert_world w;
    size_t routing[2], viewing[2];
    begin(&w);
    alert_world_post(&w, "alertname=S", HOUR_MS);
    alert_world_silence(&w, "alertname=S", 0, HOUR_MS);
    for (size_t i = 0; i < 2; i++) {
        alert_world_post(&w, i ? "alertname=A" : "alertname=B", HOUR_MS);
        routing[i] = w.d->scratch.used_bytes;
        struct dispatch_view *v = dispatch_view(w.d, alert_world_wall(&w), false);
        viewing[i] = v->arena.used_bytes;
        dispatch_view_release(v);
    }
    assert_true(routing[0] == routing[1] && viewing[0] == viewing[1]);
    alert_world_deinit(&w);
}

static void the_rows_of_a_view_that_was_let_go_serve_the_next_new_one(void **state)
{
    (void)state;
    struct alert_world w;
    struct dispatch_view *v[3];
    const struct dispatch_alert_row *first = NULL;
    begin(&w);
    for (size_t i = 0; i < 3; i++) {
        alert_world_post(&w, "alertname=A", HOUR_MS);
        v[i] = dispatch_view(w.d, alert_world_wall(&w), i == 0);
        first = i == 0 ? v[0]->alerts : first;
        dispatch_view_release(i ? v[i - 1] : NULL);
    }
    assert_true(v[2]->alerts == first && !v[2]->groups);
    dispatch_view_release(v[2]);
    alert_world_deinit(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(group_waits_then_repeats_its_interval),
        cmocka_unit_test(old_alert_is_flushed_at_once),
        cmocka_unit_test(resolution_is_said_at_the_next_flush_and_ends_the_group),
        cmocka_unit_test(resolved_alert_out_of_nowhere_says_nothing),
        cmocka_unit_test(alert_that_runs_out_is_resolved),
        cmocka_unit_test(failed_flush_keeps_resolved_alerts_for_the_next),
        cmocka_unit_test(alert_that_fires_again_during_the_flush_stays),
        cmocka_unit_test(overlong_flush_delays_the_next_which_then_starts_at_once),
        cmocka_unit_test(tick_and_interval_decide_about_repeats),
        cmocka_unit_test(alert_goes_to_every_route_that_it_matches),
        cmocka_unit_test(unchanged_resends_allocate_nothing),
        cmocka_unit_test(nothing_is_flushed_before_the_cluster_has_settled),
        cmocka_unit_test(what_is_pending_keeps_nothing_going_before_peers_could_tell_its_end),
        cmocka_unit_test(but_its_end_counts_at_once),
        cmocka_unit_test(start_delay_holds_the_first_flush),
        cmocka_unit_test(reload_makes_new_groups_and_says_nothing_twice),
        cmocka_unit_test(reload_that_lowers_group_wait_counts_what_was_waited),
        cmocka_unit_test(new_rules_apply_to_old_alerts),
        cmocka_unit_test(reload_during_a_send_does_not_send_again),
        cmocka_unit_test(after_ten_minutes_down_nothing_is_said_but_what_changed),
        cmocka_unit_test(timer_that_fell_due_while_down_fires_when_settled),
        cmocka_unit_test(replica_that_caught_up_goes_back_to_the_beat_of_the_others),
        cmocka_unit_test(timer_that_is_ahead_keeps_its_instant),
        cmocka_unit_test(stop_keeps_timers_and_what_was_being_said_is_due_at_once),
        cmocka_unit_test(held_alerts_are_held_again_after_a_second_restart),
        cmocka_unit_test(what_runs_out_just_after_a_long_absence_is_held),
        cmocka_unit_test(what_ran_out_over_a_pause_is_held),
        cmocka_unit_test(twenty_thousand_groups_due_at_once_are_cut_into_slices),
        cmocka_unit_test(view_is_shared_until_something_changes),
        cmocka_unit_test(view_shows_groups_with_their_alerts_and_mutes),
        cmocka_unit_test(alerts_are_counted_by_what_the_last_flush_found),
        cmocka_unit_test(what_was_refused_is_tried_at_once_after_a_restart),
        cmocka_unit_test(a_group_waits_unless_its_first_alert_is_older_than_the_wait),
        cmocka_unit_test(the_journal_hears_of_each_timer_but_that_after_a_failure),
        cmocka_unit_test(timers_that_fire_during_a_flush_keep_their_instant_and_their_order),
        cmocka_unit_test(a_repeat_is_decided_by_the_instant_of_the_timer_not_of_the_flush),
        cmocka_unit_test(a_flush_has_the_groups_interval_and_ten_seconds_at_least),
        cmocka_unit_test(
            a_restored_timer_waits_no_longer_than_a_new_one_and_keeps_the_beat_of_peers),
        cmocka_unit_test(
            a_start_with_another_configuration_flushes_as_a_reload_does_and_goes_back_to_the_beat),
        cmocka_unit_test(restored_timers_wait_for_their_alerts_until_the_grace_is_over),
        cmocka_unit_test(a_reload_keeps_the_wait_of_a_group_that_was_never_flushed),
        cmocka_unit_test(an_end_that_was_told_makes_no_group_after_a_reload),
        cmocka_unit_test(timers_are_written_in_slices),
        cmocka_unit_test(
            a_step_that_is_more_than_a_second_late_hears_the_peers_for_three_seconds_at_most),
        cmocka_unit_test(a_wall_clock_that_jumps_ahead_by_more_than_a_second_is_a_pause),
        cmocka_unit_test(only_the_answer_to_the_last_question_ends_the_hearing),
        cmocka_unit_test(a_pause_holds_a_retry_back_and_does_not_count_against_an_attempt),
        cmocka_unit_test(after_five_seconds_of_a_pause_a_peers_end_counts_more_than_own_sources),
        cmocka_unit_test(only_a_pause_in_which_alerts_ran_out_begins_a_new_grace),
        cmocka_unit_test(
            a_configuration_takes_in_two_hundred_alerts_a_step_and_flushes_none_before_all),
        cmocka_unit_test(what_reloads_in_a_row_leave_behind_is_let_go_in_slices),
        cmocka_unit_test(a_source_that_ended_is_let_go_each_quarter_of_an_hour),
        cmocka_unit_test(after_a_stop_nothing_is_routed_and_a_second_one_cancels),
        cmocka_unit_test(the_next_turn_is_that_of_who_waits_for_its_position),
        cmocka_unit_test(alerts_are_counted_as_they_come_and_by_group_if_that_is_asked_for),
        cmocka_unit_test(an_alert_that_comes_back_is_unprocessed_and_a_resolved_one_is_not_counted),
        cmocka_unit_test(the_life_of_alerts_is_recorded),
        cmocka_unit_test(a_view_is_made_once_for_each_change),
        cmocka_unit_test(views_show_the_stores_whether_their_rows_are_new_or_written_again),
        cmocka_unit_test(a_group_is_muted_by_the_intervals_that_its_last_flush_found),
        cmocka_unit_test(an_alert_leaves_each_of_its_groups_when_that_has_told_its_end),
        cmocka_unit_test(an_alert_whose_labels_change_under_its_fingerprint_still_leaves_its_group),
        cmocka_unit_test(the_name_of_a_group_in_files_is_fnv_of_route_and_labels),
        cmocka_unit_test(an_event_is_what_its_kind_says_whatever_else_it_holds),
        cmocka_unit_test(a_peer_may_tell_the_times_alone_and_what_is_older_makes_no_group),
        cmocka_unit_test(groups_that_wait_in_line_behind_a_closed_gate_are_flushed_once_each),
        cmocka_unit_test(a_step_flushes_or_lets_go_two_hundred_groups_of_one),
        cmocka_unit_test(a_new_silence_is_work_for_the_next_step),
        cmocka_unit_test(
            after_the_grace_a_reload_forgets_the_timers_of_groups_that_it_does_not_make),
        cmocka_unit_test(a_timer_that_is_as_far_ahead_as_a_new_one_keeps_its_instant_and_its_beat),
        cmocka_unit_test(what_ran_out_before_a_pause_is_not_held),
        cmocka_unit_test(alerts_are_not_counted_by_state_before_there_are_groups_to_be_in),
        cmocka_unit_test(neither_routing_nor_a_view_keeps_what_it_needed_before),
        cmocka_unit_test(the_rows_of_a_view_that_was_let_go_serve_the_next_new_one),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
