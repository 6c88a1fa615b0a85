/* Tests the scheduling of journal writes and the handling of a full, failing or stalled disk.
 * tests/sim/alert_engine_sim.c combines these faults at random. */
#include "lib/metrics_seen.h"
#include "unit/engine/engine_fixture.h"

#include "engine/engine_int.h"

static void expect_disk_error(const char *text)
{
    assert_string_equal(alert_engine_disk_error(fixture->engine).p, text);
}

static void expect_no_disk_error(void)
{
    expect_disk_error("");
}

static double stalled_seconds(void)
{
    alert_engine_update_gauges(fixture->engine, now());
    return gauge_get(&alert_engine_stats(fixture->engine)->stalled_seconds);
}

/* The post succeeds as soon as its record is written, and a sync follows each write after 1 s. The
 * engine wakes only five times: for three syncs and two timestamps. */
static void alert_is_acknowledged_on_write_and_synced_later(void **state)
{
    (void)state;
    start_standalone_engine();

    fire_alert("A");
    EXPECT_EFFECTS("at 0 ms: alert A fires\n"
                   "at 0 ms: journal write: alerts\n");

    /* While there are alerts, the engine also journals a timestamp every 15 s. */
    run_for_ms(31000);
    EXPECT_EFFECTS("at 0 ms: request succeeds\n"
                   "at 1000 ms: journal sync\n"
                   "at 15000 ms: journal write: timestamp\n"
                   "at 16000 ms: journal sync\n"
                   "at 30000 ms: journal write: timestamp\n"
                   "at 31000 ms: journal sync\n");
    assert_int_equal(fixture->steps, 5);

    lose_unsynced_data();
    crash_and_restart();
    assert_int_equal(alerts_count(), 1);
}

static void engine_without_alerts_wakes_only_to_sync_a_write(void **state)
{
    (void)state;
    start_engine();

    create_silence();
    fixture->steps = 0;
    run_for_ms(899999); /* The first periodic work is due at 900000 ms. */
    assert_int_equal(fixture->steps, 0);

    receive_from_peer(NFLOG_KEY, encode_nflog_entries(1));
    run_for_ms(60000);
    EXPECT_EFFECTS("at 899999 ms: relay nflog entries\n"
                   "at 899999 ms: journal write: nflog entry\n"
                   "at 900999 ms: journal sync\n");
}

/* An alert's record is normally synced after 1 s. The silence at 500 ms is synced at once, which
 * covers that record too. */
static void silence_request_syncs_earlier_writes(void **state)
{
    (void)state;
    start_standalone_engine();

    fire_alert("A");
    run_for_ms(500);
    create_silence();
    run_for_ms(5000);
    EXPECT_NO_EFFECTS(); /* The alert needs no sync of its own. */
}

/* No client waits for a peer's notification log entries, so they are collected into one write. */
static void unawaited_records_are_batched_for_2_ms(void **state)
{
    (void)state;
    start_standalone_engine();

    create_silence(); /* The 2 ms count from the end of this write. */
    run_for_ms(1);
    receive_from_peer(NFLOG_KEY, encode_nflog_entries(1));
    receive_from_peer(NFLOG_KEY, encode_nflog_entries(1));
    run_for_ms(2);
    EXPECT_EFFECTS("at 2 ms: journal write: 2 x nflog entry\n");

    fire_alert("A"); /* This request does wait for its record. */
    EXPECT_EFFECTS("at 3 ms: alert A fires\n"
                   "at 3 ms: journal write: alerts\n");

    receive_from_peer(NFLOG_KEY, encode_nflog_entries(1));
    assert_true(next_step_ms() >= 1000); /* No wakeup is needed while a batch is outstanding. */
}

/* Starts an engine whose last synced batch has completed this many silence requests. */
static void start_engine_after_batch_of(int requests)
{
    start_engine();
    request_new_silence(); /* It occupies the disk, so that the others form one batch. */
    for (int i = 0; i < requests; i++)
        request_new_silence();
    finish_pending_work();

    fire_alert("A"); /* A batch that is not synced must not count. */
    finish_pending_work();
    clear_effects();
}

/* Silence requests share a sync. After a batch of at least four requests, the next batch waits up
 * to 2 ms for as many. After a smaller one, the first request is written at once. The disk is
 * stalled, so only the first write appears. */
static void group_commit_waits_for_previous_batch_size(void **state)
{
    (void)state;
    static const struct {
        int previous_batch, requests;
        const char *expected;
    } cases[] = {
        { .previous_batch = 3,
          .requests = 2,
          .expected = "at 0 ms: journal write and sync: silence\n" },
        { .previous_batch = 4,
          .requests = 3,
          .expected = "at 2 ms: journal write and sync: 3 x silence\n" },
        { .previous_batch = 4,
          .requests = 4,
          .expected = "at 0 ms: journal write and sync: 4 x silence\n" },
        { .previous_batch = 6,
          .requests = 5,
          .expected = "at 2 ms: journal write and sync: 5 x silence\n" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        start_engine_after_batch_of(cases[i].previous_batch);

        for (int request = 0; request < cases[i].requests; request++)
            request_new_silence();
        stall_disk_for_ms(5);

        assert_true(effects_contain(cases[i].expected));
    }
}

/* There is no reserve. Each retry writes the buffered records. After a recovery, a snapshot
 * follows. */
static void full_disk_is_logged_once_and_retried_each_second(void **state)
{
    (void)state;
    fixture->options.failure_buffer_bytes_max = 1000;
    start_standalone_engine();

    limit_free_disk_bytes(50); /* A small write would fit, but the silence does not. */
    request_new_silence();
    run_for_ms(2500);
    EXPECT_EFFECTS("at 0 ms: silence created\n"
                   "at 0 ms: journal write and sync: silence\n"
                   "at 0 ms: log ERROR: Storage path is not writable; changes are kept in memory "
                   "err=journal: write: no space left on device\n"
                   "at 0 ms: request succeeds with a warning\n"
                   "at 1000 ms: journal write and sync: silence\n"
                   "at 2000 ms: journal write and sync: silence\n");
    expect_disk_error("keeps silences only in memory: journal: write: no space left on device");
    assert_int_equal(counter_get(&alert_engine_stats(fixture->engine)->failures), 3);

    fire_alert("A");
    EXPECT_EFFECTS("at 2500 ms: alert A fires\n"
                   "at 2500 ms: request succeeds\n");

    request_new_silence();
    finish_pending_work();
    EXPECT_EFFECTS("at 2500 ms: silence created\n"
                   "at 2500 ms: request succeeds with a warning\n");

    repair_disk();
    run_for_ms(5000);
    EXPECT_EFFECTS("at 3000 ms: journal write and sync: silence, alerts, silence\n"
                   "at 3000 ms: log INFO: Journal writes have recovered waiting_bytes=0\n"
                   "at 3000 ms: snapshot write\n");
    expect_no_disk_error();
    assert_int_equal(counter_get(&alert_engine_stats(fixture->engine)->failures), 3);
}

/* The engine tests a failed disk by writing padding of the size that failed, but at most 64 KiB. */
static void retry_after_large_failed_write_has_64_kib_of_padding(void **state)
{
    (void)state;
    fixture->options.reserve_bytes = 200000; /* The silence leaves the buffer. */
    start_engine();

    limit_free_disk_bytes(1000);
    struct api_call *call = silence_request(NEW_SILENCE);
    call->spec.comment = text_of_length(100000);
    submit_request(call);
    run_for_ms(ENGINE_SYNC_INTERVAL_MS - 1);
    stall_disk_for_ms(1); /* The retry stays in the queue. */
    assert_int_equal(fixture->jobs[0]->batch.bytes.n, FRAME_HEADER_BYTES + 64 * 1024);
}

/* The write of the first silence fails while a second silence and an alert wait behind it. */
static void failed_write_completes_all_waiting_requests(void **state)
{
    (void)state;
    start_engine();

    memfs_set_faults(fixture->disk, &(struct memfs_faults){ .fail_write_at = 1 });
    request_new_silence();
    request_new_silence();
    fire_alert("A");
    clear_effects();
    complete_disk_job();

    EXPECT_EFFECTS("at 0 ms: log ERROR: Storage path is not writable; changes are kept in memory "
                   "err=journal: write: input/output error\n"
                   "at 0 ms: request succeeds with a warning\n"
                   "at 0 ms: request succeeds with a warning\n"
                   "at 0 ms: request succeeds\n");
    assert_true(disk_alert_is_due());

    /* The history must stop writing too, because another server may take the directory now. */
    assert_int_equal(alert_engine_directory_epoch(fixture->engine), 0);
}

/* Alerts have filled the failure buffer, which must not keep silences out of the reserve. */
static void full_disk_warns_only_when_the_reserve_is_used_up(void **state)
{
    (void)state;
    fixture->options.reserve_bytes = 1000;
    start_engine();
    fill_disk();
    fire_alerts(8);
    run_for_ms(2000);

    size_t saved = 0;
    for (;; saved++) {
        assert_false(disk_alert_is_due());
        const struct api_call *call = request_new_silence();
        run_for_ms(1500);
        assert_true(call->request.ok);
        if (call->request.is_unsaved)
            break;
    }
    assert_true(saved > 1 && disk_alert_is_due());
    assert_int_equal(silences_count(), saved + 1);

    lose_unsynced_data();
    crash_and_restart();
    assert_int_equal(silences_count(), saved);
}

/* After a failed sync, it is unknown which records were lost. The engine reads the directory,
 * tests a new segment, and writes a snapshot. */
static void failed_sync_is_recovered_by_snapshot(void **state)
{
    (void)state;
    start_standalone_engine();

    fire_alert("A");
    finish_pending_work();
    clear_effects();
    memfs_set_faults(fixture->disk, &(struct memfs_faults){ .fail_sync_at = 1 });
    run_for_ms(10000);
    EXPECT_EFFECTS("at 1000 ms: journal sync\n"
                   "at 1000 ms: log ERROR: Storage path is not writable; changes are kept in "
                   "memory err=journal: sync: input/output error\n"
                   "at 2000 ms: lock and read\n"
                   "at 2000 ms: journal write and sync: test padding\n"
                   "at 2000 ms: log INFO: Journal writes have recovered waiting_bytes=0\n"
                   "at 2000 ms: snapshot write\n");

    lose_unsynced_data();
    memfs_put(fixture->disk, STR("copy/alerts"), file_contents("data/alerts"));
    crash_and_restart();
    assert_int_equal(alerts_count(), 1);

    /* The snapshot also restores the alert in a directory that has no journal. */
    crash_engine();
    start_engine_in("copy/");
    assert_non_null(find_alert("A"));
}

static void requests_time_out_after_4_seconds_on_stalled_disk(void **state)
{
    (void)state;
    start_standalone_engine();
    request_new_silence();
    stall_disk_for_ms(999);
    expect_no_disk_error();
    fire_alert("A");
    request_new_silence();
    clear_effects();

    stall_disk_for_ms(3501);

    EXPECT_EFFECTS(
        "at 1000 ms: log WARN: Disk is unresponsive, silence requests are delayed seconds=1\n"
        "at 4000 ms: request succeeds with a warning\n"
        "at 4000 ms: request succeeds\n"
        "at 4000 ms: request succeeds with a warning\n");
    assert_true(disk_alert_is_due());
    expect_disk_error("the disk is unresponsive");
    assert_true(stalled_seconds() == 4.5);
}

/* Stalls the disk until 4500 ms, by which time two silences and alert A have timed out. */
static void start_engine_and_time_out_requests(void)
{
    fixture->options.failure_buffer_bytes_max = 1000;
    start_standalone_engine();
    request_new_silence();
    fire_alert("A");
    request_new_silence();
    stall_disk_for_ms(4500);
    clear_effects();
}

/* The disk has hung for 4500 ms, and earlier requests have timed out. */
static void requests_after_a_timeout_do_not_wait_for_the_disk(void **state)
{
    (void)state;
    start_engine_and_time_out_requests();

    request_new_silence();
    EXPECT_EFFECTS("at 4500 ms: silence created\n"
                   "at 4500 ms: request succeeds with a warning\n");

    fire_alert("B");
    EXPECT_EFFECTS("at 4500 ms: alert B fires\n"
                   "at 4500 ms: request succeeds\n");
}

static void alert_about_a_stall_lasts_until_its_changes_are_synced(void **state)
{
    (void)state;
    start_engine_and_time_out_requests();
    fire_alert("B");

    complete_disk_job(); /* The first silence. */
    assert_true(disk_alert_is_due());
    run_for_ms(2);
    assert_false(disk_alert_is_due());
    expect_no_disk_error();
    assert_true(stalled_seconds() == 0);

    lose_unsynced_data();
    crash_and_restart();
    assert_int_equal(silences_count(), 2);
    assert_int_equal(alerts_count(), 2);
}

static void slow_disk_confirms_after_the_sync_without_a_warning(void **state)
{
    (void)state;
    start_engine();

    request_new_silence();
    stall_disk_for_ms(2500);
    assert_int_equal(next_step_ms(), 2750); /* A stall is checked every 250 ms. */
    assert_false(disk_alert_is_due());

    run_for_ms(5000);
    EXPECT_EFFECTS(
        "at 0 ms: silence created\n"
        "at 0 ms: broadcast silences\n"
        "at 0 ms: journal write and sync: silence\n"
        "at 1000 ms: log WARN: Disk is unresponsive, silence requests are delayed seconds=1\n"
        "at 2500 ms: log INFO: Disk is responsive again seconds=2.5\n"
        "at 2500 ms: request succeeds\n");
    expect_no_disk_error();
}

static void hanging_write_raises_the_alert_without_a_request(void **state)
{
    (void)state;
    start_engine();
    receive_from_peer(NFLOG_KEY, encode_nflog_entries(1));

    stall_disk_for_ms(5000);

    assert_true(disk_alert_is_due());
}

/* When the older of two hanging disk jobs completes, the disk stays unresponsive only if the other
 * has waited for at least 1000 ms. */
static void disk_is_stalled_while_any_job_is_a_second_old(void **state)
{
    (void)state;
    for (int64_t write_age_ms = 999; write_age_ms <= 1000; write_age_ms++) {
        reset_fixture();
        start_engine();
        fire_alert("A");
        finish_pending_work();

        /* The alert's sync hangs for 1500 ms before a write queues behind it. */
        stall_disk_for_ms(ENGINE_SYNC_INTERVAL_MS + 1500);
        request_new_silence();
        stall_disk_for_ms(write_age_ms);
        assert_true(stalled_seconds() == (double)(1500 + write_age_ms) / 1000);

        complete_disk_job(); /* The sync. */
        expect_disk_error(write_age_ms == 1000 ? "the disk is unresponsive" : "");

        complete_disk_job(); /* The write. */
        expect_no_disk_error();
    }
}

static void queued_request_timeout_counts_from_submission(void **state)
{
    (void)state;
    start_engine();
    const struct str id = create_silence();

    /* The first change occupies the disk, so the others reach the disk at 900 ms. */
    request_silence_update(id);
    request_silence_update(id);
    request_silence_expiry(id);
    stall_disk_for_ms(900);
    complete_disk_job();
    clear_effects();
    stall_disk_for_ms(4000);

    /* A stall is checked every 250 ms, and 4150 ms is the first check after the timeout of 4 s. */
    EXPECT_EFFECTS(
        "at 1900 ms: log WARN: Disk is unresponsive, silence requests are delayed seconds=1\n"
        "at 4150 ms: request succeeds with a warning\n"
        "at 4150 ms: request succeeds with a warning\n");
}

/* Receives one notification log entry, whose write stalls, and then five more. The failure buffer
 * is missing_bytes too small to accept the third entry. That buffer holds the records that wait
 * while the disk is failing or stalled. Each entry takes 49 bytes of it, including the stalled one.
 * The limit is checked before a record gets its header. The last three entries never fit. */
static void overflow_failure_buffer(size_t missing_bytes)
{
    const size_t entry_bytes = encode_nflog_entries(1).n;
    fixture->options.failure_buffer_bytes_max =
        2 * (FRAME_HEADER_BYTES + entry_bytes) + entry_bytes - missing_bytes;
    start_standalone_engine();

    receive_from_peer(NFLOG_KEY, encode_nflog_entries(1));
    stall_disk_for_ms(1000);
    receive_from_peer(NFLOG_KEY, encode_nflog_entries(5));
    clear_effects();
}

/* Six notification log entries of 49 bytes arrive, and the write of the first stalls for 1 s. The
 * buffer for such stalls has just enough room for two more (98 bytes). The snapshot after the
 * recovery saves the other three. */
static void failure_buffer_accepts_a_record_that_just_fits(void **state)
{
    (void)state;
    overflow_failure_buffer(/*missing_bytes=*/0); /* Two entries wait behind the stalled one. */

    run_for_ms(2);
    EXPECT_EFFECTS("at 1000 ms: log INFO: Disk is responsive again seconds=1\n"
                   "at 1000 ms: log INFO: Journal writes have recovered waiting_bytes=98\n"
                   "at 1000 ms: snapshot write\n"
                   "at 1002 ms: journal write: 2 x nflog entry\n");

    crash_and_restart();
    assert_int_equal(nflog_entries_count(), 6);
}

/* Six notification log entries of 49 bytes arrive, and the write of the first stalls for 1 s. The
 * buffer for such stalls is one byte too small for the third. The last four are dropped from the
 * journal, but the snapshot after the recovery saves them. */
static void records_beyond_the_failure_buffer_are_saved_by_a_snapshot(void **state)
{
    (void)state;
    const uint64_t dropped_before = dropped_seen("journal_record");
    overflow_failure_buffer(/*missing_bytes=*/1);

    run_for_ms(2);
    EXPECT_EFFECTS("at 1000 ms: log INFO: Disk is responsive again seconds=1\n"
                   "at 1000 ms: log INFO: Journal writes have recovered waiting_bytes=49\n"
                   "at 1000 ms: snapshot write\n"
                   "at 1002 ms: journal write: nflog entry\n");

    crash_and_restart();
    assert_int_equal(nflog_entries_count(), 6);
    assert_true(dropped_seen("journal_record") > dropped_before);
}

/* While the disk is stalled, records wait in a buffer of 300 bytes. A post whose record does not
 * fit has no write to wait for, and is answered at once. The silence and the first post are
 * answered when the disk resumes. */
static void post_waits_for_stalled_disk_only_if_its_record_is_buffered(void **state)
{
    (void)state;
    start_engine();
    request_new_silence();
    stall_disk_for_ms(1500);

    fire_alert("fits into the failure buffer");
    assert_int_equal(fixture->responses, 0);

    fire_alerts(8); /* These do not fit. */
    assert_int_equal(fixture->responses, 1);

    run_for_ms(100);
    assert_int_equal(fixture->responses, 3);
}

/* Requests a test write, which finds a disk fault while there is nothing else to write. */
static void probe_disk(void)
{
    alert_engine_probe_disk(fixture->engine, now());
    end_loop_iteration();
}

static void idle_disk_is_probed_with_one_byte_after_ten_seconds(void **state)
{
    (void)state;
    start_engine();

    for (int round = 0; round < 2; round++) {
        run_for_ms(9999);
        probe_disk(); /* It is too early. */
        run_for_ms(1);
        probe_disk();
        probe_disk(); /* A test write is already outstanding. */
        assert_int_equal(fixture->jobs[0]->batch.bytes.n, FRAME_HEADER_BYTES + 1);
        finish_pending_work();
    }

    EXPECT_EFFECTS("at 10000 ms: journal write and sync: test padding\n"
                   "at 20000 ms: journal write and sync: test padding\n");
}

/* A probe is a test write on a disk that has been idle for 10 s. After it has failed, a timer
 * retries every second, so a second probe does nothing. */
static void probe_finds_a_full_disk_and_leaves_retries_to_the_timer(void **state)
{
    (void)state;
    start_engine();
    fill_disk();
    run_for_ms(10000);

    probe_disk();
    run_for_ms(100);
    EXPECT_EFFECTS("at 10000 ms: journal write and sync: test padding\n"
                   "at 10000 ms: log ERROR: Storage path is not writable; changes are kept in "
                   "memory err=journal: write: no space left on device\n");

    probe_disk();
    run_for_ms(100);
    EXPECT_NO_EFFECTS();
}

/* Only 20 bytes of the silence's record fit on the disk. */
static void partly_written_silence_is_saved_after_recovery(void **state)
{
    (void)state;
    start_engine();
    limit_free_disk_bytes(20);

    const struct api_call *call = request_new_silence();
    complete_disk_job();
    assert_true(call->request.ok && call->request.is_unsaved);
    assert_int_equal(fixture->broadcasts, 1);
    assert_true(alert_engine_disk_error(fixture->engine).n > 0);

    run_for_ms(5000);
    repair_disk();
    run_for_ms(3000);
    expect_no_disk_error();
    assert_string_equal(fixture->log.p, "Storage path is not writable; changes are kept in memory\n"
                                        "Journal writes have recovered\n");

    crash_and_restart();
    assert_int_equal(silences_count(), 1);
}

/* A snapshot starts while silences are being written. They end up in different segments, and all
 * must be durable. */
static void every_segment_with_a_silence_is_synced(void **state)
{
    (void)state;
    start_engine();

    fixture->now_ms = MAINTENANCE_MS - 5;
    const struct api_call *first = request_new_silence(); /* It is being written. */
    const struct api_call *second = request_new_silence();
    stall_disk_for_ms(20); /* The snapshot starts a new segment. */
    const struct api_call *third = request_new_silence();
    while (fixture->jobs_count)
        complete_disk_job();
    assert_true(first->request.ok);
    assert_true(second->request.ok);
    assert_true(third->request.ok);

    lose_unsynced_data();
    crash_and_restart();
    assert_int_equal(silences_count(), 3);
}

/* Checks the recovery after another program has destroyed the record of the only silence. */
static void expect_one_failure_and_then_a_snapshot(void)
{
    /* A record that follows the damage could not be replayed. */
    const struct api_call *call = request_new_silence();
    complete_disk_job();
    assert_true(call->request.is_unsaved);

    run_for_ms(3000);
    expect_no_disk_error();

    crash_and_restart();
    assert_int_equal(silences_count(), 2);
}

/* Another program deletes the data directory. The next write fails, and a snapshot then
 * saves the first silence again from memory. */
static void removed_directory_is_written_again(void **state)
{
    (void)state;
    start_engine();
    create_silence();

    assert_true(fs_remove_tree(memfs_fs(fixture->disk), STR("data"), &(struct err){ 0 }));

    expect_one_failure_and_then_a_snapshot();
}

/* Another program overwrites the segment that has the silence. The next write fails, and
 * a snapshot then saves the first silence again from memory. */
static void truncated_segment_is_replaced_by_a_snapshot(void **state)
{
    (void)state;
    start_engine();
    create_silence();

    memfs_put(fixture->disk, STR("data/journal.0"), STR("x"));

    expect_one_failure_and_then_a_snapshot();
}

static bool ignore_record(void *arg, uint8_t type, struct str payload, struct err *err)
{
    (void)arg, (void)type, (void)payload, (void)err;
    return true;
}

/* Replaces the engine's journal, whose buffer of 256 MiB is too large to fill in a test. */
static void limit_journal_buffer_bytes(size_t bytes)
{
    const struct journal_options options = { .buffer_bytes_max = bytes };
    struct journal_stats stats;
    struct err err;
    journal_close(fixture->engine->journal);
    fixture->engine->journal = journal_new(memfs_fs(fixture->disk), STR("data"), &options);
    assert_true(journal_open(fixture->engine->journal, ignore_record, NULL, &stats, &err));
}

/* The first of three 49-byte entries fills the journal's buffer. The other two and the alert stay
 * in memory until a snapshot saves them. So does the silence. */
static void full_journal_warns_and_triggers_snapshot(void **state)
{
    (void)state;
    start_standalone_engine();
    limit_journal_buffer_bytes(60); /* One notification log entry fits. */

    receive_from_peer(NFLOG_KEY, encode_nflog_entries(3));
    EXPECT_EFFECTS(
        "at 0 ms: log ERROR: Journal buffer is full, changes that are not on disk will be lost if "
        "the process exits err=journal: buffer is full, 49 bytes are waiting to be written\n"
        "at 0 ms: journal write: nflog entry\n");

    fire_alert("A");
    EXPECT_EFFECTS("at 0 ms: alert A fires\n"
                   "at 0 ms: request succeeds\n");

    request_new_silence();
    EXPECT_EFFECTS("at 0 ms: silence created\n"
                   "at 0 ms: request succeeds with a warning\n");

    run_for_ms(10);
    EXPECT_EFFECTS("at 0 ms: log INFO: Journal writes have recovered waiting_bytes=0\n"
                   "at 0 ms: snapshot write\n");

    crash_and_restart();
    assert_int_equal(nflog_entries_count(), 3);
    assert_int_equal(alerts_count(), 1);
    assert_int_equal(silences_count(), 1);
}

/* A write fails on a full disk, and its retry hangs from 1000 ms to 4000 ms. The engine reports the
 * stall while it lasts, and then the full disk again. */
static void disk_error_lasts_until_failure_and_stall_end(void **state)
{
    (void)state;
    start_standalone_engine();

    fill_disk();
    request_new_silence();
    run_for_ms(999);
    clear_effects();
    stall_disk_for_ms(3001); /* Only one test write starts, however long it takes. */
    EXPECT_EFFECTS(
        "at 1000 ms: journal write and sync: silence\n"
        "at 2000 ms: log WARN: Disk is unresponsive, silence requests are delayed seconds=1\n");
    expect_disk_error("the disk is unresponsive");

    complete_disk_job();
    EXPECT_EFFECTS("at 4000 ms: log INFO: Disk is responsive again seconds=3\n");
    expect_disk_error("keeps silences only in memory: journal: write: no space left on device");
}

/* The periodic sync hangs from 1000 ms to 3500 ms. The post of B needs only a write and succeeds.
 * No second sync starts until the first has completed. */
static void stalled_sync_is_not_repeated_and_blocks_no_request(void **state)
{
    (void)state;
    start_standalone_engine();

    fire_alert("A");
    run_for_ms(999);
    stall_disk_for_ms(1);
    /* Take the sync out of the queue, so that it hangs while writes succeed. */
    struct engine_job *sync = fixture->jobs[--fixture->jobs_count];
    fire_alert("B");
    clear_effects();
    run_for_ms(2500);
    EXPECT_EFFECTS(
        "at 1000 ms: request succeeds\n"
        "at 2000 ms: log WARN: Disk is unresponsive, silence requests are delayed seconds=1\n");

    fixture->jobs[fixture->jobs_count++] = sync;
    run_for_ms(1000);
    EXPECT_EFFECTS("at 3500 ms: log INFO: Disk is responsive again seconds=2.5\n"
                   "at 4000 ms: journal sync\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        ENGINE_TEST(alert_is_acknowledged_on_write_and_synced_later),
        ENGINE_TEST(engine_without_alerts_wakes_only_to_sync_a_write),
        ENGINE_TEST(silence_request_syncs_earlier_writes),
        ENGINE_TEST(unawaited_records_are_batched_for_2_ms),
        ENGINE_TEST(group_commit_waits_for_previous_batch_size),
        ENGINE_TEST(full_disk_is_logged_once_and_retried_each_second),
        ENGINE_TEST(retry_after_large_failed_write_has_64_kib_of_padding),
        ENGINE_TEST(failed_write_completes_all_waiting_requests),
        ENGINE_TEST(full_disk_warns_only_when_the_reserve_is_used_up),
        ENGINE_TEST(failed_sync_is_recovered_by_snapshot),
        ENGINE_TEST(requests_time_out_after_4_seconds_on_stalled_disk),
        ENGINE_TEST(requests_after_a_timeout_do_not_wait_for_the_disk),
        ENGINE_TEST(alert_about_a_stall_lasts_until_its_changes_are_synced),
        ENGINE_TEST(slow_disk_confirms_after_the_sync_without_a_warning),
        ENGINE_TEST(hanging_write_raises_the_alert_without_a_request),
        ENGINE_TEST(disk_is_stalled_while_any_job_is_a_second_old),
        ENGINE_TEST(queued_request_timeout_counts_from_submission),
        ENGINE_TEST(failure_buffer_accepts_a_record_that_just_fits),
        ENGINE_TEST(records_beyond_the_failure_buffer_are_saved_by_a_snapshot),
        ENGINE_TEST(post_waits_for_stalled_disk_only_if_its_record_is_buffered),
        ENGINE_TEST(idle_disk_is_probed_with_one_byte_after_ten_seconds),
        ENGINE_TEST(probe_finds_a_full_disk_and_leaves_retries_to_the_timer),
        ENGINE_TEST(partly_written_silence_is_saved_after_recovery),
        ENGINE_TEST(every_segment_with_a_silence_is_synced),
        ENGINE_TEST(removed_directory_is_written_again),
        ENGINE_TEST(truncated_segment_is_replaced_by_a_snapshot),
        ENGINE_TEST(full_journal_warns_and_triggers_snapshot),
        ENGINE_TEST(disk_error_lasts_until_failure_and_stall_end),
        ENGINE_TEST(stalled_sync_is_not_repeated_and_blocks_no_request),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
