/* Tests how the engine journals and broadcasts alerts, persists the dispatcher's changes, and shuts
 * down. */
#include "unit/engine/engine_fixture.h"

/* Returns the number of alerts in the last broadcast. Each must have its labels and annotations. */
static size_t alerts_in_last_broadcast(void)
{
    struct str message = buf_view(&fixture->last_broadcast), encoded;
    size_t count = 0;
    while (alert_snapshot_next(&message, &encoded)) {
        struct alert_record record;
        assert_true(alert_record_parse(&fixture->arena, encoded, &record, &(struct err){ 0 }));
        assert_non_null(record.update.content);
        count++;
    }
    assert_int_equal(message.n, 0);
    return count;
}

static void new_alerts_are_broadcast_and_journaled_before_the_response(void **state)
{
    (void)state;
    start_engine();

    fire_alerts(2);
    run_for_ms(10);

    EXPECT_EFFECTS("at 0 ms: alert 0 fires\n"
                   "at 0 ms: alert 1 fires\n"
                   "at 0 ms: broadcast alerts\n"
                   "at 0 ms: journal write: alerts\n"
                   "at 0 ms: request succeeds\n");
    assert_int_equal(alerts_in_last_broadcast(), 2);
}

/* A re-send that extends endsAt by 10 ms needs no write yet. One that doubles the lifetime does,
 * because a crash would otherwise restore an alert that expires far too early. */
static void renewal_is_journaled_at_once_only_if_it_moves_the_end_far(void **state)
{
    (void)state;
    start_engine();
    post_alerts(2, /*lifetime_ms=*/HOUR_MS);
    run_for_ms(10);
    clear_effects();

    post_alerts(2, /*lifetime_ms=*/HOUR_MS);
    run_for_ms(10);
    EXPECT_EFFECTS("at 10 ms: request succeeds\n");

    post_alerts(2, /*lifetime_ms=*/2 * HOUR_MS);
    run_for_ms(10);
    EXPECT_EFFECTS("at 20 ms: journal write: alerts\n"
                   "at 20 ms: request succeeds\n");
}

static void resolution_is_broadcast_and_counts_from_its_receipt(void **state)
{
    (void)state;
    start_engine();
    fire_alerts(2);
    run_for_ms(30);
    clear_effects();

    resolve_alert("0");
    run_for_ms(10);
    EXPECT_EFFECTS("at 30 ms: alert 0 ended at 30 ms\n"
                   "at 30 ms: broadcast alerts\n"
                   "at 30 ms: journal write: alerts\n"
                   "at 30 ms: request succeeds\n");

    post_alert("1", /*lifetime_ms=*/-15); /* Its end time is in the past. */
    run_for_ms(10);
    EXPECT_EFFECTS("at 40 ms: alert 1 ended at 40 ms\n"
                   "at 40 ms: broadcast alerts\n"
                   "at 40 ms: journal write: alerts\n"
                   "at 40 ms: request succeeds\n");
}

static void peer_alert_is_journaled_once_and_not_relayed(void **state)
{
    (void)state;
    start_engine();
    const struct alert_spec *spec = alert_spec("A", /*lifetime_ms=*/HOUR_MS);

    receive_alert_from_peer(spec);
    run_for_ms(10);
    EXPECT_EFFECTS("at 0 ms: alert A fires\n"
                   "at 0 ms: journal write: alerts\n");

    receive_alert_from_peer(spec);
    run_for_ms(10);
    EXPECT_NO_EFFECTS();
}

static void peer_alert_that_arrives_expired_ends_at_its_end_time(void **state)
{
    (void)state;
    start_engine();
    const struct alert_spec *spec = alert_spec("A", /*lifetime_ms=*/5);
    run_for_ms(20);

    receive_alert_from_peer(spec);
    run_for_ms(10);

    EXPECT_EFFECTS("at 20 ms: alert A ended at 5 ms\n"
                   "at 20 ms: journal write: alerts\n");
}

/* The alerts "0" and "1" count towards the same limit of one. Only the first fires, but the request
 * succeeds. */
static void alert_beyond_the_limit_is_not_written(void **state)
{
    (void)state;
    fixture->options.alerts.per_alertname_limit = 1;
    start_engine();

    fire_alerts(2);
    run_for_ms(10);
    EXPECT_EFFECTS("at 0 ms: alert 0 fires\n"
                   "at 0 ms: broadcast alerts\n"
                   "at 0 ms: journal write: alerts\n"
                   "at 0 ms: request succeeds\n");
    assert_int_equal(alerts_in_last_broadcast(), 1);

    /* Without the limit, a restart restores every alert that the journal contains. */
    fixture->options.alerts.per_alertname_limit = 0;
    crash_and_restart();
    assert_non_null(find_alert("0"));
    assert_null(find_alert("1"));
}

/* The engine processes alerts in slices of DISPATCH_ALERTS_MAX, with one journal record each. */
enum { THREE_SLICES_OF_ALERTS = 2 * DISPATCH_ALERTS_MAX + 1 };

static void large_post_is_journaled_and_broadcast_in_slices(void **state)
{
    (void)state;
    start_engine();

    fire_alerts(THREE_SLICES_OF_ALERTS);

    assert_true(effects_contain("journal write: 3 x alerts\n"));
    assert_int_equal(alerts_count(), THREE_SLICES_OF_ALERTS);
    assert_int_equal(fixture->broadcasts, 3);
}

static void large_peer_message_is_journaled_in_slices(void **state)
{
    (void)state;
    start_engine();
    const struct alert_spec *specs = alert_specs(THREE_SLICES_OF_ALERTS, /*lifetime_ms=*/HOUR_MS);

    receive_alert_records(encode_alerts(specs, THREE_SLICES_OF_ALERTS));

    assert_true(effects_contain("journal write: 3 x alerts\n"));
    assert_int_equal(alerts_count(), THREE_SLICES_OF_ALERTS);
    assert_int_equal(fixture->broadcasts, 0);
}

static void broadcasts_are_split_after_256_kib(void **state)
{
    (void)state;
    start_engine();
    struct alert_spec *specs = alert_specs(5, /*lifetime_ms=*/HOUR_MS);
    const struct label text = { STR("text"), text_of_length(64 * 1024) };
    for (size_t i = 0; i < 5; i++)
        specs[i].annotations = (struct labels){ &text, 1 };

    submit_alerts(specs, 5);

    /* The first message is full after four alerts. */
    assert_int_equal(fixture->broadcasts, 2);
    assert_int_equal(alerts_in_last_broadcast(), 1);
}

/* ---- Steps ---- */

static void dispatcher_changes_are_journaled_once(void **state)
{
    (void)state;
    start_standalone_engine();
    configure_route();

    post_alert("A", /*lifetime_ms=*/100000);
    run_for_ms(10);
    EXPECT_EFFECTS("at 0 ms: alert A fires\n"
                   "at 0 ms: journal write: group timers, alerts\n"
                   "at 0 ms: request succeeds\n");

    /* The first flush sends the alert. The engine also journals a timestamp every 15 s. */
    run_until_ms(GROUP_WAIT_MS - 1);
    clear_effects();
    run_for_ms(10);
    EXPECT_EFFECTS("at 30000 ms: notify 1 alert(s)\n"
                   "at 30000 ms: journal write: timestamp\n"
                   "at 30002 ms: journal write: nflog entry, group timers\n");

    /* The second flush sends its resolution. */
    run_until_ms(GROUP_WAIT_MS + GROUP_INTERVAL_MS - 1);
    clear_effects();
    run_for_ms(10);
    EXPECT_EFFECTS("at 330000 ms: notify 1 alert(s)\n"
                   "at 330000 ms: journal write: timestamp, alerts\n"
                   "at 330002 ms: journal write: nflog entry, group timers, notified markers\n");

    /* Nothing of that is written again. B began more than group_wait ago, so it is sent at once. */
    fire_alert("B");
    EXPECT_EFFECTS("at 330009 ms: notify 1 alert(s)\n"
                   "at 330009 ms: alert B fires\n"
                   "at 330009 ms: journal write: group timers, alerts\n");
}

/* Garbage collection works in bounded steps, so that it does not delay notifications. Of 2001
 * resolved alerts, one is left for a second step. */
static void gc_runs_each_interval_with_2000_alerts_per_step(void **state)
{
    (void)state;
    enum { GC_INTERVAL_MS = 5000 };
    fixture->options.alerts_gc_ms = GC_INTERVAL_MS;
    start_engine();
    for (int round = 1; round <= 2; round++) {
        post_alerts(2001, /*lifetime_ms=*/0);
        run_for_ms(GC_INTERVAL_MS - 1);
        assert_int_equal(alerts_count(), 2001);
        assert_int_equal(next_step_ms(), round * GC_INTERVAL_MS);

        fixture->now_ms++;
        step_engine();
        assert_int_equal(alerts_count(), 1);
        assert_true(has_immediate_work());

        step_engine();
        assert_int_equal(alerts_count(), 0);
        assert_int_equal(next_step_ms(), fixture->now_ms + GC_INTERVAL_MS);
    }
}

/* Reports a memory shortage, which starts an early garbage collection, and lets that run. */
static void report_low_memory(void)
{
    send_dispatch_event((struct dispatch_event){ .kind = DISPATCH_LOW_MEMORY });
    run_for_ms(1);
}

/* Without a configuration, the resolution cannot have been notified yet. The early garbage
 * collection must keep the alert, however old, until a route has flushed it. */
static void low_memory_keeps_resolved_alert_until_it_has_been_routed(void **state)
{
    (void)state;
    start_engine();
    resolve_alert("A");
    run_for_ms(ALERT_RECENT_MS + 10000);

    report_low_memory();
    assert_int_equal(alerts_count(), 1);

    configure_route();
    run_for_ms(MINUTE_MS);
    report_low_memory();
    assert_int_equal(alerts_count(), 0);
}

static void low_memory_frees_alerts_whose_end_is_notified_and_old(void **state)
{
    (void)state;
    start_engine();
    configure_route();
    fire_alert("keeps firing");
    run_for_ms(1000);
    post_alert("ends early", /*lifetime_ms=*/40000);
    run_for_ms(1000);
    post_alert("ends late", /*lifetime_ms=*/5 * MINUTE_MS);

    /* No resolution has been notified yet. */
    run_for_ms(2 * MINUTE_MS);
    report_low_memory();
    assert_int_equal(alerts_count(), 3);

    /* Both have been notified, but the later one is too recent. */
    run_until_ms(GROUP_WAIT_MS + GROUP_INTERVAL_MS + 10000);
    report_low_memory();
    assert_int_equal(alerts_count(), 2);
    assert_null(find_alert("ends early"));

    run_until_ms(2000 + 5 * MINUTE_MS + ALERT_RECENT_MS + 1);
    report_low_memory();
    assert_int_equal(alerts_count(), 1);
    assert_non_null(find_alert("keeps firing"));
}

/* The early garbage collection of a memory shortage spares recently resolved alerts. That exception
 * must not carry over to the regular collection at 5000 ms. */
static void regular_gc_after_low_memory_frees_recent_resolutions_too(void **state)
{
    (void)state;
    fixture->options.alerts_gc_ms = 5000;
    start_engine();
    resolve_alert("A");
    report_low_memory();

    run_for_ms(5000);

    assert_int_equal(alerts_count(), 0);
}

static void low_memory_releases_the_cached_view_of_the_groups(void **state)
{
    (void)state;
    start_engine();
    configure_route();
    fire_alert("A");
    struct dispatch_view *view =
        dispatch_view(alert_engine_dispatch(fixture->engine), now().wall, /*groups=*/true);

    report_low_memory();

    assert_int_equal(atomic_load(&view->refs.count), 1); /* Only this test still holds it. */
    dispatch_view_release(view);
}

static void gauges_cover_all_stores(void **state)
{
    (void)state;
    start_engine();
    configure_route();

    create_silence();
    fire_alert("A");
    alert_engine_update_gauges(fixture->engine, now());
    assert_true(gauge_get(&dispatch_stats(alert_engine_dispatch(fixture->engine))->groups) == 1);
    assert_true(gauge_get(&silence_store_stats(alert_engine_silences(fixture->engine))->active) ==
                1);
}

static void replicated_states_are_found_by_their_gossip_keys(void **state)
{
    (void)state;
    start_engine();
    assert_ptr_equal(alert_engine_replicated_state(fixture->engine, STR(SILENCES_KEY))->state,
                     alert_engine_silences(fixture->engine));
    assert_ptr_equal(alert_engine_replicated_state(fixture->engine, STR(NFLOG_KEY))->state,
                     alert_engine_nflog(fixture->engine));
    assert_null(alert_engine_replicated_state(fixture->engine, STR("other")));
}

/* ---- Shutdown ---- */

static void stopping_engine_rejects_requests_and_writes_snapshot(void **state)
{
    (void)state;
    start_engine();
    assert_false(alert_engine_is_stopping(fixture->engine));

    alert_engine_stop(fixture->engine, now());
    assert_true(alert_engine_is_stopping(fixture->engine));
    assert_int_equal(request_new_silence()->err.code, ERR_UNAVAILABLE);

    fire_alert("A");
    stall_disk_for_ms(1);
    EXPECT_EFFECTS("at 0 ms: request fails: the server is shutting down\n"
                   "at 0 ms: request fails: the server is shutting down\n"
                   "at 0 ms: snapshot write\n");
    assert_false(alert_engine_is_done(fixture->engine));

    complete_disk_job();
    assert_true(alert_engine_is_done(fixture->engine));
}

/* No write has completed. All changes are in effect, but the authors of silences are warned. */
static void shutdown_completes_pending_requests(void **state)
{
    (void)state;
    start_engine();
    struct str id = create_silence();
    request_silence_update(id);
    request_silence_expiry(id);
    fire_alert("A");
    clear_effects();

    alert_engine_complete_pending(fixture->engine);
    perform_effects();

    /* The responses are for the update, the expiry and the alert. */
    EXPECT_EFFECTS("at 0 ms: request succeeds with a warning\n"
                   "at 0 ms: request succeeds with a warning\n"
                   "at 0 ms: request succeeds\n");
}

/* Neither an empty post nor one whose alert is rejected adds a journal record, so neither waits for
 * the disk. */
static void alerts_without_records_complete_immediately(void **state)
{
    (void)state;
    fixture->options.alerts.per_alertname_limit = 1;
    start_engine();

    submit_alerts(NULL, 0);
    EXPECT_EFFECTS("at 0 ms: request succeeds\n");

    fire_alert("A");
    run_for_ms(2000);
    clear_effects();
    fire_alert("beyond the limit");
    EXPECT_EFFECTS("at 2000 ms: request succeeds\n");
}

static void standalone_node_queues_no_broadcasts(void **state)
{
    (void)state;
    start_standalone_engine();

    fire_alerts(1);
    finish_pending_work();
    EXPECT_EFFECTS("at 0 ms: alert 0 fires\n"
                   "at 0 ms: journal write: alerts\n"
                   "at 0 ms: request succeeds\n");
    assert_int_equal(alert_engine_output(fixture->engine)->arena.used_bytes, 0);
}

/* A successful notification produces a notification log entry and a new group timer. Each must be
 * journaled once, even if the dispatcher runs again before the event loop has consumed and reset
 * the engine's output. */
static void pending_effects_are_journaled_once_and_freed_on_reset(void **state)
{
    (void)state;
    start_engine();
    configure_route();
    fire_alert("A");
    run_for_ms(GROUP_WAIT_MS - 1);
    fixture->now_ms++;
    step_engine();
    const struct notify_result success = { .attempt = fixture->attempt, .outcome = SEND_DONE };
    fixture->attempt = 0; /* The test reports the result instead of the fixture. */
    run_for_ms(10);
    clear_effects();

    /* The dispatcher runs twice before its effects are performed. */
    const struct dispatch_event result = { .kind = DISPATCH_RESULT, .result = &success };
    alert_engine_dispatch_event(fixture->engine, now(), &result);
    alert_engine_dispatch_event(fixture->engine, now(), /*event=*/NULL);
    end_loop_iteration();

    EXPECT_EFFECTS("at 30010 ms: journal write: nflog entry, group timers\n");
    assert_int_equal(alert_engine_output(fixture->engine)->arena.used_bytes, 0);
    assert_int_equal(alert_engine_output(fixture->engine)->notify.n, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        ENGINE_TEST(new_alerts_are_broadcast_and_journaled_before_the_response),
        ENGINE_TEST(renewal_is_journaled_at_once_only_if_it_moves_the_end_far),
        ENGINE_TEST(resolution_is_broadcast_and_counts_from_its_receipt),
        ENGINE_TEST(peer_alert_is_journaled_once_and_not_relayed),
        ENGINE_TEST(peer_alert_that_arrives_expired_ends_at_its_end_time),
        ENGINE_TEST(alert_beyond_the_limit_is_not_written),
        ENGINE_TEST(large_post_is_journaled_and_broadcast_in_slices),
        ENGINE_TEST(large_peer_message_is_journaled_in_slices),
        ENGINE_TEST(broadcasts_are_split_after_256_kib),
        ENGINE_TEST(dispatcher_changes_are_journaled_once),
        ENGINE_TEST(gc_runs_each_interval_with_2000_alerts_per_step),
        ENGINE_TEST(low_memory_keeps_resolved_alert_until_it_has_been_routed),
        ENGINE_TEST(low_memory_frees_alerts_whose_end_is_notified_and_old),
        ENGINE_TEST(regular_gc_after_low_memory_frees_recent_resolutions_too),
        ENGINE_TEST(low_memory_releases_the_cached_view_of_the_groups),
        ENGINE_TEST(gauges_cover_all_stores),
        ENGINE_TEST(replicated_states_are_found_by_their_gossip_keys),
        ENGINE_TEST(stopping_engine_rejects_requests_and_writes_snapshot),
        ENGINE_TEST(shutdown_completes_pending_requests),
        ENGINE_TEST(alerts_without_records_complete_immediately),
        ENGINE_TEST(standalone_node_queues_no_broadcasts),
        ENGINE_TEST(pending_effects_are_journaled_once_and_freed_on_reset),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
