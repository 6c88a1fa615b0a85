/* What is written when, and a disk that is full, fails or hangs. tests/sim/alert_engine_sim.c mixes these. */
#include "unit/cluster/engine_fixture.h"

#include "cluster/engine_int.h"

#define FAILED                                                                                     \
    "ERROR Writing the journal failed; alerts are kept in memory, silences are refused err="
#define FULL "journal: write: no space left on device"
#define STALLS                                                                                     \
    "WARN The disk does not answer; silences wait for it, and are refused if it takes long "       \
    "seconds="
#define WELL    "INFO The journal is written again waiting_bytes="
#define CREATED "created; broadcast sil; ok"

static void begin_alone(struct world *w)
{
    prepare(w);
    w->options.clustered = false;
    start(w);
}

static void expect_trouble(const struct world *w, const char *text)
{
    assert_string_equal(keeper_trouble(w->k).p, text);
}

static double stalled_seconds(struct world *w)
{
    keeper_collect(w->k, now(w));
    return gauge_get(&keeper_stats(w->k)->stalled_seconds);
}

static void an_alert_is_answered_when_written_and_synced_a_second_later(void **state)
{
    (void)state;
    struct world w;
    begin_alone(&w);
    put_alert(&w, "A", HOUR_MS);
    EXPECT(&w, "@0 alert A fires; write(whole)");
    run(&w, 31000, true);
    EXPECT(&w,
           "@0 ok; @1000 sync; @15000 write(saved); @16000 sync; @30000 write(saved); @31000 sync");
    assert_int_equal(w.steps, 5);
    memfs_crash(w.disk, NULL);
    restart(&w, 0);
    assert_int_equal(alerts_count(&w), 1);
    end(&w);
}

static void a_node_without_alerts_is_not_woken(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    make_silence(&w, 0);
    w.steps = 0;
    run(&w, INHIBIT_GC_INTERVAL_MS - 1, true);
    assert_int_equal(w.steps, 0);
    hear(&w, "nfl", peer_entries(&w, 0, 1, 0));
    run(&w, 60000, true);
    EXPECT(&w, "@899999 relay nfl; write(nflog); @900999 sync");
    end(&w);
}

static void a_command_syncs_what_was_written_before_it(void **state)
{
    (void)state;
    struct world w;
    begin_alone(&w);
    put_alert(&w, "A", HOUR_MS);
    run(&w, 500, true);
    make_silence(&w, 0);
    run(&w, 5000, true);
    EXPECT(&w, "");
    end(&w);
}

static void what_nobody_waits_for_is_gathered_for_two_milliseconds(void **state)
{
    (void)state;
    struct world w;
    begin_alone(&w);
    make_silence(&w, 0);
    run(&w, 1, true);
    hear(&w, "nfl", peer_entries(&w, 0, 1, 0));
    hear(&w, "nfl", peer_entries(&w, 1, 1, 0));
    run(&w, 2, true);
    EXPECT(&w, "@2 write(nflog*2)");
    put_alert(&w, "A", HOUR_MS); /* somebody does */
    EXPECT(&w, "@3 alert A fires; write(whole)");
    hear(&w, "nfl", peer_entries(&w, 2, 1, 0));
    assert_int_equal(deadline(&w), 1002); /* behind a batch there is nothing to wake up for */
    end(&w);
}

static void a_batch_waits_for_as_many_commands_as_the_last_answered_if_those_were_four(void **state)
{
    (void)state;
    static const struct {
        int answered, asked;
        const char *trace;
    } cases[] = {
        { 3, 2, "@0 commit(silence)" },
        { 4, 3, "@2 commit(silence*3)" },
        { 4, 4, "@0 commit(silence*4)" },
        { 6, 5, "@2 commit(silence*5)" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct world w;
        begin(&w);
        for (int k = 0; k <= cases[i].answered; k++) /* the first leaves alone */
            ask_silence(&w, STR_EMPTY, 0);
        run(&w, 0, true);
        put_alert(&w, "A", HOUR_MS); /* a batch that is not synced does not count */
        run(&w, 0, true);
        forget(&w);
        for (int k = 0; k < cases[i].asked; k++)
            ask_silence(&w, STR_EMPTY, 0);
        run(&w, 5, false);
        EXPECT(&w, cases[i].trace);
        end(&w);
    }
}

static void a_full_disk_is_told_once_and_tried_each_second_with_as_much_as_it_refused(void **state)
{
    (void)state;
    struct world w;
    begin_alone(&w);
    leave_room(&w, 50); /* less would fit */
    ask_silence(&w, STR_EMPTY, 0);
    run(&w, 2500, true);
    EXPECT(&w, "@0 commit(silence); " FAILED FULL "; refused: " FULL
               "; @1000 commit(trial); @2000 commit(trial)");
    expect_trouble(&w, "the disk does not take what is written: " FULL);
    assert_int_equal(counter_get(&keeper_stats(w.k)->failures), 3);
    put_alert(&w, "A", HOUR_MS);
    EXPECT(&w, "@2500 alert A fires; ok");
    ask_silence(&w, STR_EMPTY, 0); /* is worth a try of its own */
    run(&w, 0, true);
    EXPECT(&w, "@2500 commit(whole silence); refused: " FULL);
    memfs_set_faults(w.disk, NULL);
    run(&w, 5000, true);
    EXPECT(&w, "@3000 commit(whole trial); " WELL "0; snapshot");
    expect_trouble(&w, "");
    assert_int_equal(counter_get(&keeper_stats(w.k)->failures), 4);
    end(&w);
}

static void a_trial_has_64_kib_at_most(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    leave_room(&w, 1000);
    struct question *q = silence_of(&w, STR_EMPTY, 0);
    q->spec.comment = arena_printf(&w.arena, "%100000s", "");
    ask(&w, q);
    run(&w, 999, true);
    run(&w, 1, false);
    assert_int_equal(w.jobs[0]->batch.bytes.n, 9 + 65536);
    end(&w);
}

static void a_command_behind_a_batch_that_fails_has_its_own_try(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    memfs_set_faults(w.disk, &(struct memfs_faults){ .fail_write_at = 1 });
    const struct question *first = ask_silence(&w, STR_EMPTY, 0),
                          *second = ask_silence(&w, STR_EMPTY, 0);
    const struct question *alert = ask_alerts(&w, alert_of(&w, "A", HOUR_MS), 1);
    run_job(&w);
    assert_int_equal(w.answers, 2);
    assert_true(!first->ask.ok && alert->ask.ok);
    forget(&w);
    run(&w, 0, true);
    EXPECT(&w, "@0 " WELL "0; " CREATED "; snapshot");
    assert_true(second->ask.ok);
    end(&w);
}

static void a_sync_that_fails_is_trouble_until_a_snapshot_has_everything(void **state)
{
    (void)state;
    struct world w;
    begin_alone(&w);
    put_alert(&w, "A", HOUR_MS);
    run(&w, 0, true);
    forget(&w);
    memfs_set_faults(w.disk, &(struct memfs_faults){ .fail_sync_at = 1 });
    run(&w, 10000, true);
    EXPECT(&w, "@1000 sync; " FAILED
               "journal: sync: input/output error; @2000 commit(trial); @3000 commit(trial); " WELL
               "0; snapshot");
    memfs_crash(w.disk, NULL);
    restart(&w, 0);
    assert_int_equal(alerts_count(&w), 1);
    end(&w);
}

static void nobody_waits_longer_than_four_seconds_for_a_disk_that_hangs(void **state)
{
    (void)state;
    struct world w;
    begin_alone(&w);
    const struct question *q = ask_silence(&w, STR_EMPTY, 0);
    run(&w, 999, false);
    expect_trouble(&w, "");
    put_alert(&w, "A", HOUR_MS);
    ask_silence(&w, STR_EMPTY, 0);
    forget(&w);
    run(&w, 3501, false);
    EXPECT(&w, "@1000 " STALLS "1; @4000 refused: the disk has not answered for 4 s; ok; refused: "
               "the disk has not answered for 4 s");
    assert_int_equal(q->err.code, ERR_IO);
    expect_trouble(&w, "the disk does not answer");
    assert_true(stalled_seconds(&w) == 4.5);
    ask_silence(&w, STR_EMPTY, 0);
    put_alert(&w, "B", HOUR_MS);
    EXPECT(&w, "@4500 refused: the disk does not answer; alert B fires; ok");
    run(&w, 3000, true); /* what was recalled is no failure to be told */
    EXPECT(&w, "@4500 commit(whole*2 trial); " WELL "0; snapshot");
    expect_trouble(&w, "");
    assert_true(stalled_seconds(&w) == 0);
    make_silence(&w, 0);
    restart(&w, 0);
    assert_int_equal(count(&w), 1);
    assert_int_equal(alerts_count(&w), 2);
    end(&w);
}

static void a_slow_disk_is_told_of_and_refuses_nobody(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    ask_silence(&w, STR_EMPTY, 0);
    run(&w, 2500, false);
    assert_int_equal(deadline(&w), 2750);
    run(&w, 5000, true);
    EXPECT(&w, "@0 commit(silence); @1000 " STALLS
               "1; @2500 INFO The disk answers again seconds=2.5; " CREATED);
    expect_trouble(&w, "");
    end(&w);
}

static void what_is_written_is_not_refused_however_late_that_is_heard(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    const struct question *q = ask_silence(&w, STR_EMPTY, 0);
    struct keeper_job *job = do_job(&w);
    run(&w, 6000, false);
    assert_int_equal(w.answers, 0);
    keeper_job_done(w.k, now(&w), job);
    end_turn(&w);
    assert_true(q->ask.ok);
    end(&w);
}

static void the_disk_hangs_as_long_as_any_job_is_a_second_old(void **state)
{
    (void)state;
    for (int64_t age_ms = 999; age_ms <= 1000; age_ms++) {
        struct world w;
        begin(&w);
        put_alert(&w, "A", HOUR_MS);
        run(&w, 0, true);
        run(&w, 2500, false); /* the sync, since 1000 */
        ask_silence(&w, STR_EMPTY, 0);
        run(&w, age_ms, false);
        assert_true(stalled_seconds(&w) == (double)(1500 + age_ms) / 1000);
        run_job(&w);
        expect_trouble(&w, age_ms == 1000 ? "the disk does not answer" : "");
        run_job(&w);
        expect_trouble(&w, "");
        end(&w);
    }
}

static void who_waits_behind_another_command_counts_from_when_it_asked(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    struct str id = make_silence(&w, 0);
    ask_silence(&w, id, 0);
    ask_silence(&w, id, 0);
    ask_expire(&w, id);
    run(&w, 900, false);
    run_job(&w);
    forget(&w);
    run(&w, 4000, false);
    EXPECT(
        &w,
        "@1900 " STALLS
        "1; @4150 refused: the disk has not answered for 3 s; refused: the disk does not answer");
    end(&w);
}

static void what_a_disk_in_trouble_is_kept_is_bounded_and_a_snapshot_has_the_rest(void **state)
{
    (void)state;
    for (size_t less = 0; less < 2; less++) {
        struct world w;
        prepare(&w);
        w.options.clustered = false;
        const size_t record = peer_entries(&w, 0, 1, 0).n;
        w.options.trouble_bytes_max = 2 * (9 + record) + record - less;
        start(&w);
        hear(&w, "nfl", peer_entries(&w, 0, 1, 0));
        run(&w, 1000, false);
        hear(&w, "nfl", peer_entries(&w, 1, 5, 0));
        forget(&w);
        run(&w, 2, true);
        EXPECT(&w, less ? "@1000 INFO The disk answers again seconds=1; " WELL
                          "49; snapshot; @1002 write(nflog)"
                        : "@1000 INFO The disk answers again seconds=1; " WELL
                          "98; snapshot; @1002 write(nflog*2)");
        restart(&w, 0);
        assert_int_equal(nflog_count(keeper_nflog(w.k)), 6);
        end(&w);
    }
}

static void an_alert_that_is_not_in_the_journal_is_not_promised_later(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    ask_silence(&w, STR_EMPTY, 0);
    run(&w, 1500, false);
    put_alert(&w, "kept", HOUR_MS);
    assert_int_equal(w.answers, 0);
    ask_alerts(&w, alerts_of(&w, 8, HOUR_MS), 8);
    assert_int_equal(w.answers, 1);
    run(&w, 100, true);
    assert_int_equal(w.answers, 3);
    end(&w);
}

static void an_idle_disk_is_probed_after_ten_seconds(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    for (int i = 0; i < 2; i++) {
        run(&w, 9999, true);
        keeper_probe(w.k, now(&w));
        end_turn(&w);
        run(&w, 1, true);
        keeper_probe(w.k, now(&w));
        keeper_probe(w.k, now(&w)); /* one is under way */
        perform(&w);
        assert_int_equal(w.jobs[0]->batch.bytes.n, 9 + 1);
        run(&w, 0, true);
    }
    EXPECT(&w, "@10000 commit(trial); @20000 commit(trial)");
    leave_room(&w, 0);
    run(&w, 10000, true);
    for (int i = 0; i < 2; i++) { /* one in trouble has its own timer */
        keeper_probe(w.k, now(&w));
        end_turn(&w);
        run(&w, 100, true);
    }
    EXPECT(&w, "@30000 commit(trial); " FAILED FULL);
    end(&w);
}

static void a_refused_silence_leaves_no_trace(void **state)
{
    (void)state;
    struct world w;
    struct err err = { 0 };
    begin(&w);
    memfs_set_faults(w.disk, &(struct memfs_faults){ .capacity_bytes = memfs_bytes(w.disk) + 20 });
    const struct question *q = ask_silence(&w, STR_EMPTY, 0);
    run_job(&w);
    assert_false(q->ask.ok);
    assert_int_equal(q->err.code, ERR_IO);
    assert_int_equal(count(&w) + w.broadcasts, 0);
    assert_true(keeper_trouble(w.k).n > 0);
    run(&w, 5000, true);
    assert_string_equal(
        w.lines.p, "Writing the journal failed; alerts are kept in memory, silences are refused\n");
    memfs_set_faults(w.disk, NULL);
    run(&w, 3000, true);
    assert_int_equal(keeper_trouble(w.k).n, 0);
    assert_true(
        str_ends(buf_view(&w.lines), STR("silences are refused\nThe journal is written again\n")));
    struct keeper *next;
    keeper_free(w.k);
    assert_true(open_keeper(&w, &next, &err));
    w.k = next;
    assert_int_equal(count(&w), 0);
    end(&w);
}

/* A snapshot begins while some are on their way: they lie in different segments, and all are promised. */
static void every_segment_that_holds_a_command_is_synced(void **state)
{
    (void)state;
    struct world w;
    struct err err = { 0 };
    begin(&w);
    w.now_ms = MAINTENANCE_MS - 5;
    const struct question *first = ask_silence(&w, STR_EMPTY, 0); /* its job is out */
    const struct question *second = ask_silence(&w, STR_EMPTY, 0);
    run(&w, 20, false); /* the segment is rotated, and the snapshot waits for the two */
    const struct question *third = ask_silence(&w, STR_EMPTY, 0);
    for (int i = 0; i < 3; i++)
        run_job(&w);
    assert_true(first->ask.ok && second->ask.ok && third->ask.ok);
    memfs_crash(w.disk, NULL);
    keeper_free(w.k);
    assert_true(open_keeper(&w, &w.k, &err));
    assert_int_equal(count(&w), 3);
    end(&w);
}

/* Removed, or only a journal cut short: what is written behind a gap would not be found again either. */
static void a_folder_that_somebody_touched_is_filled_again(void **state)
{
    (void)state;
    for (int cut = 0; cut < 2; cut++) {
        struct world w;
        struct err err = { 0 };
        begin(&w);
        ask_silence(&w, STR_EMPTY, 0);
        run_job(&w);
        if (cut)
            memfs_put(w.disk, STR("data/journal.0"), STR("x"));
        else
            assert_true(fs_remove_tree(memfs_fs(w.disk), STR("data"), &err));
        const struct question *refused = ask_silence(&w, STR_EMPTY, 0);
        run_job(&w);
        assert_false(refused->ask.ok); /* nobody would find it again */
        run(&w, 3000, true);
        assert_int_equal(keeper_trouble(w.k).n, 0);
        keeper_free(w.k);
        assert_true(open_keeper(&w, &w.k, &err));
        assert_int_equal(count(&w), 1);
        end(&w);
    }
}

static bool pass_over(void *arg, uint8_t type, struct str payload, struct err *err)
{
    (void)arg, (void)type, (void)payload, (void)err;
    return true;
}

/* The journal's own bound is 256 MiB; this keeper gets one with less. */
static void a_journal_that_is_full_is_told_once_refuses_commands_and_is_made_up_for_by_a_snapshot(
    void **state)
{
    (void)state;
    struct world w;
    struct err err;
    begin_alone(&w);
    journal_close(w.k->journal);
    assert_true(journal_open(&w.k->journal, memfs_fs(w.disk), STR("data"),
                             &(struct journal_options){ .buffer_bytes_max = 60 }, pass_over, NULL,
                             &(struct journal_stats){ 0 }, &err));
    hear(&w, "nfl", peer_entries(&w, 0, 3, 0));
    put_alert(&w, "A", HOUR_MS);
    assert_int_equal(ask_silence(&w, STR_EMPTY, 0)->err.code, ERR_IO);
    run(&w, 10, true);
#define NO_MORE "journal: 49 bytes wait for the disk, no more are taken"
    EXPECT(&w, "@0 ERROR The journal takes no more records; what is not on disk would be lost with "
               "the process err=" NO_MORE "; write(nflog); alert A fires; ok; refused: " NO_MORE
               "; " WELL "0; snapshot");
    restart(&w, 0);
    assert_true(nflog_count(keeper_nflog(w.k)) == 3 && alerts_count(&w) == 1 && count(&w) == 0);
    end(&w);
}

static void a_disk_that_fails_and_then_hangs_is_in_trouble_until_both_are_over(void **state)
{
    (void)state;
    struct world w;
    begin_alone(&w);
    leave_room(&w, 0);
    ask_silence(&w, STR_EMPTY, 0);
    run(&w, 999, true);
    forget(&w);
    run(&w, 3001, false); /* one trial, however long it takes */
    EXPECT(&w, "@1000 commit(trial); @2000 " STALLS "1");
    expect_trouble(&w, "the disk does not answer");
    run_job(&w);
    EXPECT(&w, "@4000 INFO The disk answers again seconds=3");
    expect_trouble(&w, "the disk does not take what is written: " FULL);
    end(&w);
}

static void a_sync_that_hangs_is_not_asked_for_twice_and_keeps_nobody_waiting(void **state)
{
    (void)state;
    struct world w;
    begin_alone(&w);
    put_alert(&w, "A", HOUR_MS);
    run(&w, 999, true);
    run(&w, 1, false);
    struct keeper_job *sync = w.jobs[--w.jobs_count]; /* writes overtake it */
    put_alert(&w, "B", HOUR_MS);
    forget(&w);
    run(&w, 2500, true);
    EXPECT(&w, "@1000 ok; @2000 " STALLS "1");
    w.jobs[w.jobs_count++] = sync;
    run(&w, 1000, true);
    EXPECT(&w, "@3500 INFO The disk answers again seconds=2.5; @4000 sync");
    end(&w);
}

static void what_was_given_up_on_is_not_written_when_the_disk_is_back(void **state)
{
    (void)state;
    struct world w;
    begin_alone(&w);
    put_alert(&w, "A", HOUR_MS);
    ask_silence(&w, STR_EMPTY, 0);
    run(&w, 4000, false);
    assert_int_equal(w.answers, 2);
    assert_int_equal(ask_expire(&w, STR("any"))->err.code, ERR_IO);
    forget(&w);
    run(&w, 0, true);
    EXPECT(&w, "@4000 commit(whole trial); " WELL "0; snapshot");
    end(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_alert_is_answered_when_written_and_synced_a_second_later),
        cmocka_unit_test(a_node_without_alerts_is_not_woken),
        cmocka_unit_test(a_command_syncs_what_was_written_before_it),
        cmocka_unit_test(what_nobody_waits_for_is_gathered_for_two_milliseconds),
        cmocka_unit_test(
            a_batch_waits_for_as_many_commands_as_the_last_answered_if_those_were_four),
        cmocka_unit_test(a_full_disk_is_told_once_and_tried_each_second_with_as_much_as_it_refused),
        cmocka_unit_test(a_trial_has_64_kib_at_most),
        cmocka_unit_test(a_command_behind_a_batch_that_fails_has_its_own_try),
        cmocka_unit_test(a_sync_that_fails_is_trouble_until_a_snapshot_has_everything),
        cmocka_unit_test(nobody_waits_longer_than_four_seconds_for_a_disk_that_hangs),
        cmocka_unit_test(a_slow_disk_is_told_of_and_refuses_nobody),
        cmocka_unit_test(what_is_written_is_not_refused_however_late_that_is_heard),
        cmocka_unit_test(the_disk_hangs_as_long_as_any_job_is_a_second_old),
        cmocka_unit_test(who_waits_behind_another_command_counts_from_when_it_asked),
        cmocka_unit_test(what_a_disk_in_trouble_is_kept_is_bounded_and_a_snapshot_has_the_rest),
        cmocka_unit_test(an_alert_that_is_not_in_the_journal_is_not_promised_later),
        cmocka_unit_test(an_idle_disk_is_probed_after_ten_seconds),
        cmocka_unit_test(a_refused_silence_leaves_no_trace),
        cmocka_unit_test(every_segment_that_holds_a_command_is_synced),
        cmocka_unit_test(a_folder_that_somebody_touched_is_filled_again),
        cmocka_unit_test(
            a_journal_that_is_full_is_told_once_refuses_commands_and_is_made_up_for_by_a_snapshot),
        cmocka_unit_test(a_disk_that_fails_and_then_hangs_is_in_trouble_until_both_are_over),
        cmocka_unit_test(a_sync_that_hangs_is_not_asked_for_twice_and_keeps_nobody_waiting),
        cmocka_unit_test(what_was_given_up_on_is_not_written_when_the_disk_is_back),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
