/* Alerts on their way to the journal and the peers, what the dispatcher leaves to be noted, and the end. */
#include "unit/cluster/engine_fixture.h"

#include "base/wire/pb.h"
#include "cluster/alert_sync.h"

/* The kinds of the records in what was last said to the peers. */
static void expect_news(struct world *w, size_t wholes, size_t voices)
{
    struct str rest = buf_view(&w->said), bytes;
    size_t counts[ALERT_RECORD_VOICES + 1] = { 0 }, all = 0;
    bool failed = false;
    for (; pb_delimited(&rest, &bytes, &failed); all++) {
        struct alert_record r;
        struct err err;
        assert_true(alert_record_parse(&w->arena, bytes, &r, &err));
        counts[r.kind]++;
    }
    assert_false(failed);
    assert_int_equal(counts[ALERT_RECORD_WHOLE], wholes);
    assert_int_equal(counts[ALERT_RECORD_VOICES], voices);
    assert_int_equal(all, wholes + voices);
}

static void news_are_written_whole_and_told_and_a_resend_is_only_times(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    ask_alerts(&w, alerts_of(&w, 2, HOUR_MS), 2);
    run(&w, 10, true);
    EXPECT(&w, "@0 alert 0 fires; alert 1 fires; broadcast tocsin.alert; write(whole*2); ok");
    expect_news(&w, 2, 0);
    for (int i = 0; i < 2; i++) {
        ask_alerts(&w, alerts_of(&w, 2, HOUR_MS), 2);
        assert_int_equal(w.jobs[0]->batch.bytes.n, 9 + 1 + 2 * ALERT_TIMES_BYTES);
        run(&w, 10, true);
    }
    EXPECT(&w, "@10 write(times); ok; @20 write(times); ok");
    put_alert(&w, "0", 0);
    run(&w, 10, true);
    EXPECT(&w, "@30 alert 0 ended 30; broadcast tocsin.alert; write(whole); ok");
    put_alert(&w, "1", -15); /* counts from when it was heard */
    run(&w, 10, true);
    EXPECT(&w, "@40 alert 1 ended 40; broadcast tocsin.alert; write(whole); ok");
    end(&w);
}

static void a_resend_whose_end_does_not_fit_in_times_is_written_whole_and_is_no_news(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    for (int i = 0; i < 2; i++) {
        forget(&w);
        put_alert(&w, "A", (int64_t)HOUR_MS * 24 * 365 * 300);
        run(&w, 10, true);
    }
    EXPECT(&w, "@10 write(whole); ok");
    end(&w);
}

static void what_a_peer_says_of_alerts_is_written_if_it_is_newer_and_not_passed_on(void **state)
{
    (void)state;
    struct world w;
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
    keeper_merge_alerts(w.k, now(&w), times, 2);
    end_turn(&w);
    EXPECT(&w,
           "@0 alert A fires; write(whole); @20 alert B ended 5; write(whole); @30 write(times)");
    assert_true(times[0].change == ALERT_UNKNOWN && times[1].change == ALERT_RESENT);
    end(&w);
}

static void an_alert_beyond_the_limit_is_not_written(void **state)
{
    (void)state;
    struct world w;
    prepare(&w);
    w.options.alerts.per_alertname_limit = 1;
    start(&w);
    ask_alerts(&w, alerts_of(&w, 2, HOUR_MS), 2);
    run(&w, 10, true);
    EXPECT(&w, "@0 alert 0 fires; broadcast tocsin.alert; write(whole); ok");
    end(&w);
}

static void any_number_of_alerts_is_taken_in_slices(void **state)
{
    (void)state;
    enum { N = 2 * DISPATCH_ALERTS_MAX + 1 };
    for (int from_peer = 0; from_peer < 2; from_peer++) {
        struct world w;
        begin(&w);
        const struct alert_spec *specs = alerts_of(&w, N, HOUR_MS);
        struct dispatch_alert *v = mem_alloc_array(N, sizeof *v);
        for (size_t i = 0; i < N; i++)
            v[i].spec = &specs[i];
        if (from_peer)
            keeper_merge_alerts(w.k, now(&w), v, N);
        else
            ask_alerts(&w, specs, N);
        end_turn(&w);
        assert_true(str_ends(buf_view(&w.trace), STR("write(whole*1001)")));
        assert_int_equal(alerts_count(&w), N);
        assert_int_equal(w.broadcasts, from_peer ? 0 : 3);
        mem_free(v);
        end(&w);
    }
}

static void news_for_the_peers_are_cut_after_256_kib(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    struct alert_spec *specs = alerts_of(&w, 5, HOUR_MS);
    const struct label text = { STR("text"), arena_printf(&w.arena, "%65536s", "") };
    for (size_t i = 0; i < 5; i++)
        specs[i].annotations = (struct labels){ &text, 1 };
    ask_alerts(&w, specs, 5);
    assert_int_equal(w.broadcasts, 2);
    expect_news(&w, 1, 0);
    end(&w);
}

/* ---- Voices ---- */

enum { OURS = 1, THEIRS = 2, VOICED = DISPATCH_ALERTS_MAX + 1 };

static void say(struct world *w, size_t n, int64_t ends_ms)
{
    struct alert_spec *specs = alerts_of(w, n, ends_ms);
    for (size_t i = 0; i < n; i++)
        specs[i].source = OURS;
    ask_alerts(w, specs, n);
    run(w, 10, true);
}

static void peer_says(struct world *w, size_t n, int64_t ends_ms)
{
    struct alert_voice *v = arena_alloc_array(&w->arena, n, sizeof *v);
    const struct alert_spec *specs = alerts_of(w, n, ends_ms);
    struct buf bytes = { 0 };
    struct alert_record record;
    struct err err;
    for (size_t i = 0; i < n; i++)
        v[i] = (struct alert_voice){ labels_fingerprint(specs[i].labels), THEIRS,
                                     wire_time_to_ms(specs[i].ends_at) };
    alert_record_write_voices(&bytes, v, n);
    assert_true(alert_record_parse(&w->arena, buf_view(&bytes), &record, &err));
    keeper_hear_voices(w->k, now(w), &record);
    end_turn(w);
    buf_deinit(&bytes);
}

static size_t firing(struct world *w)
{
    const struct alert_slot *s;
    size_t n = 0;
    for (uint32_t i = 0; (s = alert_store_next(keeper_alerts(w->k), &i)) != NULL;)
        n += alert_slot_state(s, now(w).wall) == ALERT_FIRING;
    return n;
}

static void peers_hear_once_that_a_voice_begins(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    say(&w, 2, HOUR_MS);
    expect_news(&w, 2, 1);
    say(&w, 2, HOUR_MS);
    assert_int_equal(w.broadcasts, 1);
    for (uint64_t source = THEIRS; source >= OURS; source--) { /* and again when somebody is new */
        keeper_repeat_voice(w.k, now(&w), source, ALERT_REPEAT_ALL);
        end_turn(&w);
        assert_int_equal(w.broadcasts, source == OURS ? 2 : 1);
    }
    expect_news(&w, 0, 1);
    end(&w);
}

static void a_peers_voice_prolongs_an_alert_that_would_run_out_before_the_next_exchange(
    void **state)
{
    (void)state;
    static const struct {
        int64_t ours_ms, theirs_ms;
        size_t firing;
    } rows[] = { { 12000, 20000, VOICED },
                 { 12000, 16000, 0 },
                 { ALERT_SYNC_INTERVAL_MS + 1000, 20000, 0 },
                 { -1, 20000, 0 } };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct world w;
        begin(&w);
        say(&w, VOICED, rows[i].ours_ms);
        w.broadcasts = 0;
        peer_says(&w, VOICED, rows[i].theirs_ms);
        assert_int_equal(w.broadcasts, 0);
        w.now_ms += 18000;
        assert_int_equal(firing(&w), rows[i].firing);
        end(&w);
    }
}

static void an_end_is_said_again_as_long_as_another_voice_keeps_the_alert_firing(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    say(&w, VOICED, HOUR_MS);
    peer_says(&w, VOICED, HOUR_MS);
    for (int ended = 0; ended < 3; ended++) { /* nobody, this node's source, both */
        end_turn(&w);
        w.broadcasts = 0;
        keeper_repeat_voice(w.k, now(&w), THEIRS, ALERT_REPEAT_ENDS);
        keeper_repeat_voice(w.k, now(&w), OURS, ALERT_REPEAT_ENDS);
        end_turn(&w);
        assert_int_equal(w.broadcasts, ended == 1 ? 2 : 0);
        if (ended == 1)
            expect_news(&w, 0, 1);
        (ended ? peer_says : say)(&w, VOICED, 0);
    }
    end(&w);
}

static void alerts_end_with_their_last_voice_or_its_node_and_peers_are_told(void **state)
{
    (void)state;
    for (int dies = 0; dies < 2; dies++) {
        struct world w;
        begin(&w);
        say(&w, VOICED, HOUR_MS);
        peer_says(&w, VOICED, HOUR_MS);
        say(&w, VOICED, 0);
        assert_int_equal(firing(&w), VOICED);
        w.broadcasts = 0;
        if (dies)
            keeper_silence_source(w.k, now(&w), THEIRS);
        else
            peer_says(&w, VOICED, 0);
        end_turn(&w);
        assert_int_equal(firing(&w), 0);
        assert_int_equal(w.broadcasts, 2);
        expect_news(&w, 1, 0);
        assert_true(str_ends(buf_view(&w.trace),
                             STR("alert 500 ended 20; broadcast tocsin.alert; write(whole*501)")));
        end(&w);
    }
}

static void an_end_is_newer_than_what_a_clock_that_is_ahead_wrote(void **state)
{
    (void)state;
    for (int64_t ahead_ms = -1; ahead_ms <= 1; ahead_ms++) {
        struct world w;
        begin(&w);
        say(&w, 1, HOUR_MS);
        peer_says(&w, 1, HOUR_MS);
        say(&w, 1, 0);
        struct alert_spec *copy = alert_of(&w, "0", HOUR_MS);
        copy->updated_at = wall_at(w.now_ms + ahead_ms);
        merge_alert(&w, copy);
        peer_says(&w, 1, 0);
        assert_int_equal(firing(&w), 0);
        assert_int_equal(wire_time_sub_ns(slot_of(&w, "0")->updated_at, now(&w).wall),
                         ahead_ms < 0 ? 0 : ahead_ms * 1000000 + 1);
        end(&w);
    }
}

/* ---- Steps ---- */

static void what_the_dispatcher_did_is_noted_once(void **state)
{
    (void)state;
    struct world w;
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
    EXPECT(&w, "@330000 attempt of 1; write(saved); @330002 write(nflog timers told)");
    put_alert(&w, "B", 100000);
    EXPECT(
        &w,
        "@330009 attempt of 1; alert B fires; write(timers whole)"); /* it began more than a group_wait ago */
    end(&w);
}

static void resolved_alerts_are_collected_each_interval_two_thousand_a_step(void **state)
{
    (void)state;
    struct world w;
    prepare(&w);
    w.options.alerts_gc_ms = 5000;
    start(&w);
    for (int round = 0; round < 2; round++) {
        ask_alerts(&w, alerts_of(&w, 2001, 0), 2001);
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

static size_t left_after_making_room(struct world *w)
{
    feed(w, (struct dispatch_event){ .kind = DISPATCH_SHORT });
    run(w, 1, true);
    return alerts_count(w);
}

static void short_of_memory_alerts_go_that_are_told_and_over_for_a_minute(void **state)
{
    (void)state;
    struct world w;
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
    struct dispatch_view *view = dispatch_view(keeper_dispatch(w.k), now(&w).wall, true);
    assert_int_equal(left_after_making_room(&w), 2);
    assert_int_equal(atomic_load(&view->refs), 1);
    dispatch_view_release(view);
    run(&w, 20000, true);
    assert_int_equal(left_after_making_room(&w), 1);
    assert_non_null(slot_of(&w, "fires"));
    end(&w);
}

static void gauges_are_collected_of_all_that_is_kept(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    configure(&w, 1);
    make_silence(&w, 0);
    put_alert(&w, "A", HOUR_MS);
    keeper_collect(w.k, now(&w));
    assert_true(gauge_get(&dispatch_stats(keeper_dispatch(w.k))->groups) == 1);
    assert_true(gauge_get(&silence_store_stats(keeper_silences(w.k))->active) == 1);
    assert_ptr_equal(keeper_replica(w.k, STR("sil"))->state, keeper_silences(w.k));
    assert_ptr_equal(keeper_replica(w.k, STR("nfl"))->state, keeper_nflog(w.k));
    assert_null(keeper_replica(w.k, STR("other")));
    end(&w);
}

/* ---- The end ---- */

static void a_keeper_that_stops_refuses_asks_and_is_done_after_a_snapshot(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    assert_false(keeper_is_stopping(w.k));
    keeper_stop(w.k, now(&w));
    assert_true(keeper_is_stopping(w.k));
    assert_int_equal(ask_silence(&w, STR_EMPTY, 0)->err.code, ERR_UNAVAILABLE);
    put_alert(&w, "A", HOUR_MS);
    run(&w, 0, false);
    EXPECT(
        &w,
        "@0 refused: the server is shutting down; refused: the server is shutting down; snapshot");
    assert_false(keeper_is_done(w.k));
    run_job(&w);
    assert_true(keeper_is_done(w.k));
    end(&w);
}

static void at_the_end_alerts_that_wait_are_taken_and_commands_refused(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    struct str id = make_silence(&w, 0);
    ask_silence(&w, id, 0);
    const struct question *blocked = ask_expire(&w, id);
    put_alert(&w, "A", HOUR_MS);
    forget(&w);
    keeper_end(w.k);
    perform(&w);
    EXPECT(&w, "@0 refused: the server is shutting down; ok; refused: the server is shutting down");
    assert_int_equal(blocked->err.code, ERR_UNAVAILABLE);
    end(&w);
}

static void alerts_of_which_nothing_is_written_are_answered_at_once(void **state)
{
    (void)state;
    struct world w;
    prepare(&w);
    w.options.alerts.per_alertname_limit = 1;
    start(&w);
    ask_alerts(&w, NULL, 0);
    EXPECT(&w, "@0 ok");
    put_alert(&w, "A", HOUR_MS);
    run(&w, 2000, true);
    forget(&w);
    put_alert(&w, "beyond the limit", HOUR_MS);
    EXPECT(&w, "@2000 ok");
    end(&w);
}

static void a_node_that_is_alone_has_no_news_and_keeps_none(void **state)
{
    (void)state;
    struct world w;
    prepare(&w);
    w.options.clustered = false;
    start(&w);
    say(&w, 1, HOUR_MS);
    EXPECT(&w, "@0 alert 0 fires; write(whole); ok");
    assert_int_equal(alert_store_voice_news(keeper_alerts(w.k))->n, 0);
    assert_int_equal(keeper_out(w.k)->arena.used_bytes, 0);
    end(&w);
}

static void effects_that_were_not_taken_yet_are_not_noted_again_and_go_with_a_reset(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    configure(&w, 1);
    put_alert(&w, "A", HOUR_MS);
    run(&w, 29999, true);
    w.now_ms++;
    step(&w);
    const struct notify_result result = { .attempt = w.attempt, .verdict = SEND_DONE };
    w.attempt = 0;
    run(&w, 10, true);
    forget(&w);
    keeper_feed(w.k, now(&w),
                &(struct dispatch_event){ .kind = DISPATCH_RESULT, .result = &result });
    keeper_feed(w.k, now(&w), NULL);
    end_turn(&w);
    EXPECT(&w, "@30010 write(nflog timers)");
    assert_true(keeper_out(w.k)->arena.used_bytes == 0 && keeper_out(w.k)->notify.n == 0);
    end(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(news_are_written_whole_and_told_and_a_resend_is_only_times),
        cmocka_unit_test(a_resend_whose_end_does_not_fit_in_times_is_written_whole_and_is_no_news),
        cmocka_unit_test(what_a_peer_says_of_alerts_is_written_if_it_is_newer_and_not_passed_on),
        cmocka_unit_test(an_alert_beyond_the_limit_is_not_written),
        cmocka_unit_test(any_number_of_alerts_is_taken_in_slices),
        cmocka_unit_test(news_for_the_peers_are_cut_after_256_kib),
        cmocka_unit_test(peers_hear_once_that_a_voice_begins),
        cmocka_unit_test(
            a_peers_voice_prolongs_an_alert_that_would_run_out_before_the_next_exchange),
        cmocka_unit_test(an_end_is_said_again_as_long_as_another_voice_keeps_the_alert_firing),
        cmocka_unit_test(alerts_end_with_their_last_voice_or_its_node_and_peers_are_told),
        cmocka_unit_test(an_end_is_newer_than_what_a_clock_that_is_ahead_wrote),
        cmocka_unit_test(what_the_dispatcher_did_is_noted_once),
        cmocka_unit_test(resolved_alerts_are_collected_each_interval_two_thousand_a_step),
        cmocka_unit_test(short_of_memory_alerts_go_that_are_told_and_over_for_a_minute),
        cmocka_unit_test(gauges_are_collected_of_all_that_is_kept),
        cmocka_unit_test(a_keeper_that_stops_refuses_asks_and_is_done_after_a_snapshot),
        cmocka_unit_test(at_the_end_alerts_that_wait_are_taken_and_commands_refused),
        cmocka_unit_test(alerts_of_which_nothing_is_written_are_answered_at_once),
        cmocka_unit_test(a_node_that_is_alone_has_no_news_and_keeps_none),
        cmocka_unit_test(effects_that_were_not_taken_yet_are_not_noted_again_and_go_with_a_reset),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
