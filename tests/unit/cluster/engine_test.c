/* Tests how the engine journals and broadcasts alerts, persists the dispatcher's changes, and shuts
 * down. */
#include "unit/cluster/engine_fixture.h"

#include "base/wire/pb.h"
#include "cluster/alert_sync.h"

/* Checks the kinds of the records in the last broadcast. */
static void expect_broadcast(struct fixture *w, size_t wholes, size_t sources)
{
    struct str rest = buf_view(&w->last_broadcast), bytes;
    size_t counts[ALERT_RECORD_SOURCES + 1] = { 0 }, all = 0;
    bool failed = false;
    for (; pb_delimited(&rest, &bytes, &failed); all++) {
        struct alert_record r;
        struct err err;
        assert_true(alert_record_parse(&w->arena, bytes, &r, &err));
        counts[r.kind]++;
    }
    assert_false(failed);
    assert_int_equal(counts[ALERT_RECORD_WHOLE], wholes);
    assert_int_equal(counts[ALERT_RECORD_SOURCES], sources);
    assert_int_equal(all, wholes + sources);
}

static void changes_are_broadcast_and_resends_journal_only_times(void **state)
{
    (void)state;
    struct fixture w;
    begin(&w);
    submit_alerts(&w, alerts_of(&w, 2, HOUR_MS), 2);
    run(&w, 10, true);
    EXPECT(&w, "@0 alert 0 fires; alert 1 fires; broadcast tocsin.alert; write(whole*2); ok");
    expect_broadcast(&w, 2, 0);
    for (int i = 0; i < 2; i++) {
        submit_alerts(&w, alerts_of(&w, 2, HOUR_MS), 2);
        assert_int_equal(w.jobs[0]->batch.bytes.n, 9 + 1 + 2 * ALERT_TIMES_BYTES);
        run(&w, 10, true);
    }
    EXPECT(&w, "@10 write(times); ok; @20 write(times); ok");
    put_alert(&w, "0", 0);
    run(&w, 10, true);
    EXPECT(&w, "@30 alert 0 ended 30; broadcast tocsin.alert; write(whole); ok");
    put_alert(&w, "1", -15); /* The end counts from the time of receipt. */
    run(&w, 10, true);
    EXPECT(&w, "@40 alert 1 ended 40; broadcast tocsin.alert; write(whole); ok");
    end(&w);
}

static void resend_with_huge_end_is_journaled_whole_not_broadcast(void **state)
{
    (void)state;
    struct fixture w;
    begin(&w);
    for (int i = 0; i < 2; i++) {
        forget(&w);
        put_alert(&w, "A", (int64_t)HOUR_MS * 24 * 365 * 300);
        run(&w, 10, true);
    }
    EXPECT(&w, "@10 write(whole); ok");
    end(&w);
}

static void newer_peer_alert_is_journaled_but_not_relayed(void **state)
{
    (void)state;
    struct fixture w;
    begin(&w);
    struct alert_spec *spec = alert_of(&w, "A", HOUR_MS), *ran_out = alert_of(&w, "B", 5);
    merge_alert(&w, spec);
    run(&w, 10, true);
    merge_alert(&w, spec);
    run(&w, 10, true);
    merge_alert(&w, ran_out);
    run(&w, 10, true);
    struct dispatch_alert times[] = { { .times = { 7, wall_at(HOUR_MS), now(&w).wall } },
                                      { .times = { slot_of(&w, "A")->fp, wall_at(HOUR_MS + 1),
                                                   now(&w).wall } } };
    alert_engine_merge_alerts(w.k, now(&w), times, 2);
    end_turn(&w);
    EXPECT(&w,
           "@0 alert A fires; write(whole); @20 alert B ended 5; write(whole); @30 write(times)");
    assert_true(times[0].change == ALERT_UNKNOWN && times[1].change == ALERT_RESENT);
    end(&w);
}

static void an_alert_beyond_the_limit_is_not_written(void **state)
{
    (void)state;
    struct fixture w;
    prepare(&w);
    w.options.alerts.per_alertname_limit = 1;
    start(&w);
    submit_alerts(&w, alerts_of(&w, 2, HOUR_MS), 2);
    run(&w, 10, true);
    EXPECT(&w, "@0 alert 0 fires; broadcast tocsin.alert; write(whole); ok");
    end(&w);
}

static void large_alert_batch_is_processed_in_slices(void **state)
{
    (void)state;
    enum { N = 2 * DISPATCH_ALERTS_MAX + 1 };
    for (int from_peer = 0; from_peer < 2; from_peer++) {
        struct fixture w;
        begin(&w);
        const struct alert_spec *specs = alerts_of(&w, N, HOUR_MS);
        struct dispatch_alert *v = mem_alloc_array(N, sizeof *v);
        for (size_t i = 0; i < N; i++)
            v[i].spec = &specs[i];
        if (from_peer)
            alert_engine_merge_alerts(w.k, now(&w), v, N);
        else
            submit_alerts(&w, specs, N);
        end_turn(&w);
        assert_true(str_ends(buf_view(&w.trace), STR("write(whole*1001)")));
        assert_int_equal(alerts_count(&w), N);
        assert_int_equal(w.broadcasts, from_peer ? 0 : 3);
        mem_free(v);
        end(&w);
    }
}

static void broadcasts_are_split_after_256_kib(void **state)
{
    (void)state;
    struct fixture w;
    begin(&w);
    struct alert_spec *specs = alerts_of(&w, 5, HOUR_MS);
    const struct label text = { STR("text"), arena_printf(&w.arena, "%65536s", "") };
    for (size_t i = 0; i < 5; i++)
        specs[i].annotations = (struct labels){ &text, 1 };
    submit_alerts(&w, specs, 5);
    assert_int_equal(w.broadcasts, 2);
    expect_broadcast(&w, 1, 0);
    end(&w);
}

/* ---- Sources ---- */

enum { OURS = 1, THEIRS = 2, SOURCED = DISPATCH_ALERTS_MAX + 1 };

static void report(struct fixture *w, size_t n, int64_t ends_ms)
{
    struct alert_spec *specs = alerts_of(w, n, ends_ms);
    for (size_t i = 0; i < n; i++)
        specs[i].source = OURS;
    submit_alerts(w, specs, n);
    run(w, 10, true);
}

static void report_via_peer(struct fixture *w, size_t n, int64_t ends_ms)
{
    struct alert_source_update *v = arena_alloc_array(&w->arena, n, sizeof *v);
    const struct alert_spec *specs = alerts_of(w, n, ends_ms);
    struct buf bytes = { 0 };
    struct alert_record record;
    struct err err;
    for (size_t i = 0; i < n; i++)
        v[i] = (struct alert_source_update){ labels_fingerprint(specs[i].labels), THEIRS,
                                             wire_time_to_ms(specs[i].ends_at) };
    alert_record_write_sources(&bytes, v, n);
    assert_true(alert_record_parse(&w->arena, buf_view(&bytes), &record, &err));
    alert_engine_merge_sources(w->k, now(w), &record);
    end_turn(w);
    buf_deinit(&bytes);
}

static size_t firing(struct fixture *w)
{
    const struct alert_slot *s;
    size_t n = 0;
    for (uint32_t i = 0; (s = alert_store_next(alert_engine_alerts(w->k), &i)) != NULL;)
        n += alert_slot_state(s, now(w).wall) == ALERT_FIRING;
    return n;
}

static void new_source_is_broadcast_once(void **state)
{
    (void)state;
    struct fixture w;
    begin(&w);
    report(&w, 2, HOUR_MS);
    expect_broadcast(&w, 2, 1);
    report(&w, 2, HOUR_MS);
    assert_int_equal(w.broadcasts, 1);

    /* The source is broadcast again for a new peer. */
    for (uint64_t source = THEIRS; source >= OURS; source--) {
        alert_engine_rebroadcast_source(w.k, now(&w), source, ALERT_REPEAT_ALL);
        end_turn(&w);
        assert_int_equal(w.broadcasts, source == OURS ? 2 : 1);
    }
    expect_broadcast(&w, 0, 1);
    end(&w);
}

static void peer_source_extends_alert_expiring_before_next_sync(void **state)
{
    (void)state;
    static const struct {
        int64_t ours_ms, theirs_ms;
        size_t firing;
    } rows[] = { { 12000, 20000, SOURCED },
                 { 12000, 16000, 0 },
                 { ALERT_SYNC_INTERVAL_MS + 1000, 20000, 0 },
                 { -1, 20000, 0 } };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct fixture w;
        begin(&w);
        report(&w, SOURCED, rows[i].ours_ms);
        w.broadcasts = 0;
        report_via_peer(&w, SOURCED, rows[i].theirs_ms);
        assert_int_equal(w.broadcasts, 0);
        w.now_ms += 18000;
        assert_int_equal(firing(&w), rows[i].firing);
        end(&w);
    }
}

static void resolution_is_rebroadcast_while_another_source_fires(void **state)
{
    (void)state;
    struct fixture w;
    begin(&w);
    report(&w, SOURCED, HOUR_MS);
    report_via_peer(&w, SOURCED, HOUR_MS);

    /* No source, this node's source, or both sources have resolved. */
    for (int ended = 0; ended < 3; ended++) {
        end_turn(&w);
        w.broadcasts = 0;
        alert_engine_rebroadcast_source(w.k, now(&w), THEIRS, ALERT_REPEAT_ENDS);
        alert_engine_rebroadcast_source(w.k, now(&w), OURS, ALERT_REPEAT_ENDS);
        end_turn(&w);
        assert_int_equal(w.broadcasts, ended == 1 ? 2 : 0);
        if (ended == 1)
            expect_broadcast(&w, 0, 1);
        (ended ? report_via_peer : report)(&w, SOURCED, 0);
    }
    end(&w);
}

static void loss_of_last_source_resolves_and_broadcasts_alert(void **state)
{
    (void)state;
    for (int dies = 0; dies < 2; dies++) {
        struct fixture w;
        begin(&w);
        report(&w, SOURCED, HOUR_MS);
        report_via_peer(&w, SOURCED, HOUR_MS);
        report(&w, SOURCED, 0);
        assert_int_equal(firing(&w), SOURCED);
        w.broadcasts = 0;
        if (dies)
            alert_engine_remove_source(w.k, now(&w), THEIRS);
        else
            report_via_peer(&w, SOURCED, 0);
        end_turn(&w);
        assert_int_equal(firing(&w), 0);
        assert_int_equal(w.broadcasts, 2);
        expect_broadcast(&w, 1, 0);
        assert_true(str_ends(buf_view(&w.trace),
                             STR("alert 500 ended 20; broadcast tocsin.alert; write(whole*501)")));
        end(&w);
    }
}

static void resolution_wins_over_update_from_clock_ahead(void **state)
{
    (void)state;
    for (int64_t ahead_ms = -1; ahead_ms <= 1; ahead_ms++) {
        struct fixture w;
        begin(&w);
        report(&w, 1, HOUR_MS);
        report_via_peer(&w, 1, HOUR_MS);
        report(&w, 1, 0);
        struct alert_spec *copy = alert_of(&w, "0", HOUR_MS);
        copy->updated_at = wall_at(w.now_ms + ahead_ms);
        merge_alert(&w, copy);
        report_via_peer(&w, 1, 0);
        assert_int_equal(firing(&w), 0);
        assert_int_equal(wire_time_sub_ns(slot_of(&w, "0")->updated_at, now(&w).wall),
                         ahead_ms < 0 ? 0 : ahead_ms * 1000000 + 1);
        end(&w);
    }
}

/* ---- Steps ---- */

static void dispatcher_changes_are_journaled_once(void **state)
{
    (void)state;
    struct fixture w;
    prepare(&w);
    w.options.clustered = false;
    start(&w);
    configure(&w, 1);
    put_alert(&w, "A", 100000);
    run(&w, 10, true);
    EXPECT(&w, "@0 alert A fires; write(timers whole); ok");
    run(&w, 29989, true);
    forget(&w);
    run(&w, 10, true);
    EXPECT(&w, "@30000 attempt of 1; write(saved); @30002 write(nflog timers)");
    run(&w, 299990, true);
    forget(&w);
    run(&w, 10, true);
    EXPECT(&w, "@330000 attempt of 1; write(saved); @330002 write(nflog timers notified)");
    put_alert(&w, "B", 100000);
    EXPECT(
        &w,
        "@330009 attempt of 1; alert B fires; write(timers whole)"); /* it began more than a group_wait ago */
    end(&w);
}

static void gc_runs_each_interval_with_2000_alerts_per_step(void **state)
{
    (void)state;
    struct fixture w;
    prepare(&w);
    w.options.alerts_gc_ms = 5000;
    start(&w);
    for (int round = 0; round < 2; round++) {
        submit_alerts(&w, alerts_of(&w, 2001, 0), 2001);
        run(&w, 4999, true);
        assert_int_equal(alerts_count(&w), 2001);
        assert_int_equal(deadline(&w), ++w.now_ms);
        step(&w);
        assert_int_equal(alerts_count(&w), 1);
        assert_true(deadline(&w) < 0);
        step(&w);
        assert_int_equal(alerts_count(&w), 0);
        assert_int_equal(deadline(&w), w.now_ms + 5000);
    }
    end(&w);
}

static size_t left_after_making_room(struct fixture *w)
{
    feed(w, (struct dispatch_event){ .kind = DISPATCH_LOW_MEMORY });
    run(w, 1, true);
    return alerts_count(w);
}

static void memory_pressure_collects_old_notified_alerts(void **state)
{
    (void)state;
    struct fixture w;
    prepare(&w);
    w.options.alerts_gc_ms = HOUR_MS;
    start(&w);
    put_alert(&w, "over", 0);
    run(&w, 70000, true);
    assert_int_equal(left_after_making_room(&w), 1); /* no group has seen it */
    configure(&w, 1);
    run(&w, 1000, true);
    put_alert(&w, "fires", HOUR_MS);
    run(&w, 1000, true);
    put_alert(&w, "untold", 40000);
    run(&w, 1000, true);
    put_alert(&w, "recent", 300000);
    run(&w, 120000, true);
    assert_int_equal(left_after_making_room(&w), 3);
    assert_null(slot_of(&w, "over"));
    run(&w, 220000, true); /* the second flush of their groups is past */
    struct dispatch_view *view = dispatch_view(alert_engine_dispatch(w.k), now(&w).wall, true);
    assert_int_equal(left_after_making_room(&w), 2);
    assert_int_equal(atomic_load(&view->refs), 1);
    dispatch_view_release(view);
    run(&w, 20000, true);
    assert_int_equal(left_after_making_room(&w), 1);
    assert_non_null(slot_of(&w, "fires"));
    end(&w);
}

static void gauges_cover_all_stores(void **state)
{
    (void)state;
    struct fixture w;
    begin(&w);
    configure(&w, 1);
    make_silence(&w, 0);
    put_alert(&w, "A", HOUR_MS);
    alert_engine_update_gauges(w.k, now(&w));
    assert_true(gauge_get(&dispatch_stats(alert_engine_dispatch(w.k))->groups) == 1);
    assert_true(gauge_get(&silence_store_stats(alert_engine_silences(w.k))->active) == 1);
    assert_ptr_equal(alert_engine_replicated_state(w.k, STR("sil"))->state,
                     alert_engine_silences(w.k));
    assert_ptr_equal(alert_engine_replicated_state(w.k, STR("nfl"))->state,
                     alert_engine_nflog(w.k));
    assert_null(alert_engine_replicated_state(w.k, STR("other")));
    end(&w);
}

/* ---- Shutdown ---- */

static void stopping_engine_rejects_requests_and_writes_snapshot(void **state)
{
    (void)state;
    struct fixture w;
    begin(&w);
    assert_false(alert_engine_is_stopping(w.k));
    alert_engine_stop(w.k, now(&w));
    assert_true(alert_engine_is_stopping(w.k));
    assert_int_equal(submit_silence(&w, STR_EMPTY, 0)->err.code, ERR_UNAVAILABLE);
    put_alert(&w, "A", HOUR_MS);
    run(&w, 0, false);
    EXPECT(
        &w,
        "@0 refused: the server is shutting down; refused: the server is shutting down; snapshot");
    assert_false(alert_engine_is_done(w.k));
    run_job(&w);
    assert_true(alert_engine_is_done(w.k));
    end(&w);
}

static void shutdown_accepts_pending_alerts_and_rejects_silences(void **state)
{
    (void)state;
    struct fixture w;
    begin(&w);
    struct str id = make_silence(&w, 0);
    submit_silence(&w, id, 0);
    const struct test_request *blocked = submit_expire(&w, id);
    put_alert(&w, "A", HOUR_MS);
    forget(&w);
    alert_engine_reject_pending(w.k);
    perform(&w);
    EXPECT(&w, "@0 refused: the server is shutting down; ok; refused: the server is shutting down");
    assert_int_equal(blocked->err.code, ERR_UNAVAILABLE);
    end(&w);
}

static void alerts_without_records_complete_immediately(void **state)
{
    (void)state;
    struct fixture w;
    prepare(&w);
    w.options.alerts.per_alertname_limit = 1;
    start(&w);
    submit_alerts(&w, NULL, 0);
    EXPECT(&w, "@0 ok");
    put_alert(&w, "A", HOUR_MS);
    run(&w, 2000, true);
    forget(&w);
    put_alert(&w, "beyond the limit", HOUR_MS);
    EXPECT(&w, "@2000 ok");
    end(&w);
}

static void standalone_node_queues_no_broadcasts(void **state)
{
    (void)state;
    struct fixture w;
    prepare(&w);
    w.options.clustered = false;
    start(&w);
    report(&w, 1, HOUR_MS);
    EXPECT(&w, "@0 alert 0 fires; write(whole); ok");
    assert_int_equal(alert_store_source_updates(alert_engine_alerts(w.k))->n, 0);
    assert_int_equal(alert_engine_output(w.k)->arena.used_bytes, 0);
    end(&w);
}

static void pending_effects_are_journaled_once_and_freed_on_reset(void **state)
{
    (void)state;
    struct fixture w;
    begin(&w);
    configure(&w, 1);
    put_alert(&w, "A", HOUR_MS);
    run(&w, 29999, true);
    w.now_ms++;
    step(&w);
    const struct notify_result result = { .attempt = w.attempt, .outcome = SEND_DONE };
    w.attempt = 0;
    run(&w, 10, true);
    forget(&w);
    alert_engine_dispatch_event(
        w.k, now(&w), &(struct dispatch_event){ .kind = DISPATCH_RESULT, .result = &result });
    alert_engine_dispatch_event(w.k, now(&w), NULL);
    end_turn(&w);
    EXPECT(&w, "@30010 write(nflog timers)");
    assert_true(alert_engine_output(w.k)->arena.used_bytes == 0 &&
                alert_engine_output(w.k)->notify.n == 0);
    end(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(changes_are_broadcast_and_resends_journal_only_times),
        cmocka_unit_test(resend_with_huge_end_is_journaled_whole_not_broadcast),
        cmocka_unit_test(newer_peer_alert_is_journaled_but_not_relayed),
        cmocka_unit_test(an_alert_beyond_the_limit_is_not_written),
        cmocka_unit_test(large_alert_batch_is_processed_in_slices),
        cmocka_unit_test(broadcasts_are_split_after_256_kib),
        cmocka_unit_test(new_source_is_broadcast_once),
        cmocka_unit_test(peer_source_extends_alert_expiring_before_next_sync),
        cmocka_unit_test(resolution_is_rebroadcast_while_another_source_fires),
        cmocka_unit_test(loss_of_last_source_resolves_and_broadcasts_alert),
        cmocka_unit_test(resolution_wins_over_update_from_clock_ahead),
        cmocka_unit_test(dispatcher_changes_are_journaled_once),
        cmocka_unit_test(gc_runs_each_interval_with_2000_alerts_per_step),
        cmocka_unit_test(memory_pressure_collects_old_notified_alerts),
        cmocka_unit_test(gauges_cover_all_stores),
        cmocka_unit_test(stopping_engine_rejects_requests_and_writes_snapshot),
        cmocka_unit_test(shutdown_accepts_pending_alerts_and_rejects_silences),
        cmocka_unit_test(alerts_without_records_complete_immediately),
        cmocka_unit_test(standalone_node_queues_no_broadcasts),
        cmocka_unit_test(pending_effects_are_journaled_once_and_freed_on_reset),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
