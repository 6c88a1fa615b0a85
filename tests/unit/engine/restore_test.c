/* Tests how the engine locks the storage directory and restores its state at startup. */
#include "unit/engine/engine_fixture.h"

#include "alert/record.h"
#include "base/wire/crc.h"
#include "engine/journal/journal.h"
#include "lib/replicated_state.h"

/* Returns the concatenation of the strings. */
#define CONCAT(...)                                                                                \
    arena_concat(&fixture->arena, (struct str[]){ __VA_ARGS__ },                                   \
                 ARRAY_LEN(((struct str[]){ __VA_ARGS__ })))

/* Encodes a journal frame as docs/developers/formats/journal.md describes it. */
static struct str journal_frame(uint8_t type, struct str payload)
{
    struct buf frame = { 0 };
    buf_le32(&frame, (uint32_t)payload.n);
    buf_le32(&frame, crc32c(crc32c(0, &type, 1), payload.p, payload.n));
    buf_byte(&frame, (char)type);
    buf_str(&frame, payload);
    return arena_str_take(&fixture->arena, &frame);
}

static struct str version_frame(char version)
{
    return journal_frame(JOURNAL_VERSION_TYPE, str_of(&version, 1));
}

/* Encodes the frame which records that the process was running at a time. */
static struct str timestamp_frame(int64_t at_ms)
{
    struct buf record = { 0 };
    alert_record_write_saved(&record, wall_time_at_ms(at_ms));
    return journal_frame(FRAME_ALERT_METADATA, arena_str_take(&fixture->arena, &record));
}

static void expect_file(const char *path, struct str expected)
{
    assert_true(str_eq(file_contents(path), expected));
}

static void expect_time(struct wire_time time, int64_t expected_ms)
{
    assert_int_equal(wire_time_cmp(time, wall_time_at_ms(expected_ms)), 0);
}

/* ---- Alerts ---- */

/* A re-send that only extends endsAt is not journaled at once, so a crash restores the first post.
 * The snapshot of a clean shutdown has the second. */
static void recent_renewal_is_restored_only_from_a_snapshot(void **state)
{
    (void)state;
    for (enum restore_source source = FROM_JOURNAL; source <= FROM_SNAPSHOT; source++) {
        reset_fixture();
        start_engine();
        post_alerts(2, /*lifetime_ms=*/HOUR_MS);
        run_for_ms(100);
        post_alerts(2, /*lifetime_ms=*/HOUR_MS);
        run_for_ms(100);

        restart_engine(source, /*downtime_ms=*/0);

        EXPECT_EFFECTS("at 202 ms: log INFO: Restored alerts alerts=2\n");
        const int64_t posted_ms = source == FROM_SNAPSHOT ? 100 : 0;
        expect_time(find_alert("0")->updated_at, posted_ms);
        expect_time(find_alert("0")->ends_at, posted_ms + HOUR_MS);
        expect_time(find_alert("1")->updated_at, posted_ms);
        expect_time(find_alert("1")->ends_at, posted_ms + HOUR_MS);
    }
}

/* The sender of an alert that expired during the downtime may have tried to renew it. Such an alert
 * is stale, so a flush leaves it out. */
static void stale_alerts_stay_stale_after_second_restart(void **state)
{
    (void)state;
    for (enum restore_source source = FROM_JOURNAL; source <= FROM_SNAPSHOT; source++) {
        reset_fixture();
        start_engine();
        post_alert("expires before downtime", /*lifetime_ms=*/14000);
        post_alert("expires in downtime", /*lifetime_ms=*/17000);
        run_for_ms(16000);

        for (int restarts = 0; restarts < 2; restarts++) {
            restart_engine(source, /*downtime_ms=*/5000);

            assert_true(effects_contain("INFO: Restored alerts alerts=2\n"));
            assert_int_equal(alert_state("expires before downtime"), ALERT_RESOLVED);
            assert_int_equal(alert_state("expires in downtime"), ALERT_STALE);
        }
    }
}

/* A re-send that only extends endsAt, here from 4 to 5 minutes, is journaled later by a timer. A
 * nonzero save_at means that this write is still pending. */
static void deferred_renewal_is_journaled_without_another_request(void **state)
{
    (void)state;
    start_engine();
    post_alert("A", /*lifetime_ms=*/4 * MINUTE_MS);
    run_for_ms(MINUTE_MS);
    post_alert("A", /*lifetime_ms=*/4 * MINUTE_MS);

    /* The renewal is saved when half of the lifetime on the disk has passed. */
    run_until_ms(2 * MINUTE_MS - 1000);
    assert_int_not_equal(find_alert("A")->save_at, 0);
    run_until_ms(2 * MINUTE_MS + 1000);
    restart_engine(FROM_JOURNAL, /*downtime_ms=*/0);

    expect_time(find_alert("A")->ends_at, 5 * MINUTE_MS);
    assert_int_equal(fixture->broadcasts, 1); /* Only the first post was broadcast. */
}

/* Re-sends that only extend endsAt are journaled when half of the saved lifetime has passed, here
 * at 2 minutes. One step saves 2000 alerts, so the last one, "2000", needs a second step. */
static void deferred_renewals_beyond_one_slice_are_journaled_on_time(void **state)
{
    (void)state;
    start_standalone_engine();
    post_alerts(2001, /*lifetime_ms=*/4 * MINUTE_MS);
    run_for_ms(MINUTE_MS);
    post_alerts(2001, /*lifetime_ms=*/4 * MINUTE_MS);

    run_until_ms(2 * MINUTE_MS);
    restart_engine(FROM_JOURNAL, /*downtime_ms=*/0);

    expect_time(find_alert("0")->ends_at, 5 * MINUTE_MS);
    expect_time(find_alert("2000")->ends_at, 5 * MINUTE_MS);
}

/* Alert A expires at 5000 ms, before the shutdown snapshot at 6000 ms, so it must be restored as
 * resolved. An alert that expired during the downtime would instead wait for a renewal. */
static void downtime_counts_from_the_latest_timestamp_in_any_file(void **state)
{
    (void)state;
    start_engine();
    post_alert("A", /*lifetime_ms=*/5000);
    run_for_ms(6000);
    alert_engine_stop(fixture->engine, now());
    finish_pending_work();

    /* This timestamp is read last. If it counted, A would have expired during the downtime. */
    memfs_put(fixture->disk, STR("data/journal.5"), timestamp_frame(/*at_ms=*/1000));
    crash_and_restart_after_ms(1000);

    EXPECT_EFFECTS("at 7000 ms: log INFO: Restored alerts alerts=1\n");
    assert_int_equal(alert_state("A"), ALERT_RESOLVED);
}

/* The last segment is journal.5, so the engine starts journal.6. That must durably have the current
 * format version, 3, and the time of the start. */
static void startup_syncs_version_and_timestamp_to_the_next_segment(void **state)
{
    (void)state;
    memfs_put(fixture->disk, STR("data/journal.5"), timestamp_frame(/*at_ms=*/1000));
    fixture->now_ms = 7000;

    start_engine();
    lose_unsynced_data();

    expect_file("data/journal.6", CONCAT(version_frame(3), timestamp_frame(/*at_ms=*/7000)));
}

/* The first alert's resolution was sent before the restart and must not be sent again. The group of
 * the second keeps its schedule, instead of starting over with group_wait. */
static void timers_are_restored_and_notified_alerts_make_no_group(void **state)
{
    (void)state;
    for (enum restore_source source = FROM_JOURNAL; source <= FROM_SNAPSHOT; source++) {
        reset_fixture();
        start_engine();
        configure_route();
        post_alert("resolved at second flush", /*lifetime_ms=*/100000);
        run_for_ms(1000);
        post_alert("resolved at third flush", /*lifetime_ms=*/400000);
        const int64_t second_flush_ms = fixture->now_ms + GROUP_WAIT_MS + GROUP_INTERVAL_MS;
        run_until_ms(second_flush_ms + 9000);
        post_alert("resolved at third flush", /*lifetime_ms=*/0);

        restart_engine(source, /*downtime_ms=*/1000);
        configure_route();
        assert_int_equal(alerts_count(), 2);
        assert_int_equal(dispatch_groups_count(alert_engine_dispatch(fixture->engine)), 1);

        run_until_ms(second_flush_ms + GROUP_INTERVAL_MS - 1);
        assert_false(effects_contain("notify"));
        run_for_ms(1);
        assert_true(effects_contain("notify 1 alert"));
    }
}

static void discarding_stored_alerts_keeps_silences_and_nflog(void **state)
{
    (void)state;
    for (enum restore_source source = FROM_JOURNAL; source <= FROM_SNAPSHOT; source++) {
        reset_fixture();
        start_engine();
        fire_alert("A");
        receive_from_peer(NFLOG_KEY, encode_nflog_entries(1));
        create_silence();

        fixture->options.discards_stored_alerts = true;
        restart_engine(source, /*downtime_ms=*/0);
        assert_int_equal(alerts_count(), 0);
        assert_int_equal(silences_count(), 1);
        assert_int_equal(nflog_entries_count(), 1);

        /* The alerts are gone from the disk too. */
        finish_pending_work();
        fixture->options.discards_stored_alerts = false;
        crash_and_restart();
        assert_int_equal(alerts_count(), 0);
    }
}

/* ---- Corrupt files ---- */

/* The first four frames have valid checksums but undecodable payloads, and cause one warning each.
 * The last warning counts the eight complete frames and the four bytes of "torn". */
static void invalid_and_unknown_journal_records_are_skipped(void **state)
{
    (void)state;
    const struct str invalid = STR("\x08");
    const struct str invalid_with_length = STR("\x01\x08");
    const struct str unknown_kind_with_length = STR("\x01\x7f");
    const struct str frames[] = {
        journal_frame(FRAME_SILENCE, invalid),
        journal_frame(FRAME_NFLOG, invalid),
        journal_frame(FRAME_ALERT_METADATA, invalid),
        journal_frame(FRAME_GROUP_TIMERS, invalid_with_length),
        /* These three are skipped without a warning. */
        journal_frame(FRAME_TEST_PADDING, invalid),
        journal_frame(FRAME_ALERTS, unknown_kind_with_length),
        journal_frame(FRAME_UNKNOWN, invalid),
        /* Only this one is loaded. */
        journal_frame(FRAME_NFLOG, encode_nflog_entries(1)),
        STR("torn"),
    };
    memfs_put(fixture->disk, STR("data/journal.0"),
              arena_concat(&fixture->arena, frames, ARRAY_LEN(frames)));

    start_engine();

    EXPECT_EFFECTS("at 0 ms: log WARN: Skipping invalid journal record of=silences err=silences: "
                   "truncated message\n"
                   "at 0 ms: log WARN: Skipping invalid journal record of=the notification log "
                   "err=notification log: truncated message\n"
                   "at 0 ms: log WARN: Skipping invalid journal record of=alerts err=record of an "
                   "alert: damaged, kind 8\n"
                   "at 0 ms: log WARN: Skipping invalid journal record of=alerts err=record of an "
                   "alert: damaged, kind 8\n"
                   "at 0 ms: log WARN: Journal is truncated or corrupt, some records were lost "
                   "lost_bytes=4 records=8\n");
    assert_int_equal(nflog_entries_count(), 1);
}

/* Each record of a snapshot starts with its length. */
#define CORRUPT_RECORD   STR("\x01\x7f")
#define TRUNCATED_RECORD STR("\x05torn")

static void corrupt_silences_file_loads_valid_records_and_is_kept(void **state)
{
    (void)state;
    const struct str file =
        CONCAT(encode_silences(1), CORRUPT_RECORD, encode_silences(1), TRUNCATED_RECORD);
    memfs_put(fixture->disk, STR("data/silences"), file);

    start_engine();

    EXPECT_EFFECTS("at 0 ms: log ERROR: Snapshot is corrupt; valid records were loaded and the "
                   "rest will be restored from peers snapshot=silences records=2 "
                   "kept=data//silences.damaged err=silence: damaged message\n");
    assert_int_equal(silences_count(), 2);
    expect_file("data/silences.damaged", file);
}

static void corrupt_nflog_file_loads_valid_records_and_is_kept(void **state)
{
    (void)state;
    const struct str file =
        CONCAT(encode_nflog_entries(1), CORRUPT_RECORD, encode_nflog_entries(1), TRUNCATED_RECORD);
    memfs_put(fixture->disk, STR("data/nflog"), file);

    start_engine();

    EXPECT_EFFECTS("at 0 ms: log ERROR: Snapshot is corrupt; valid records were loaded and the "
                   "rest will be restored from peers snapshot=notification log records=2 "
                   "kept=data//nflog.damaged err=notification log entry: corrupt message\n");
    assert_int_equal(nflog_entries_count(), 2);
    expect_file("data/nflog.damaged", file);
}

/* The snapshots in Alertmanager's format, whose checksums tocsin stores in another file. */
static const struct {
    const char *key, *path;
} snapshots[] = { { SILENCES_KEY, "data/silences" }, { NFLOG_KEY, "data/nflog" } };

/* Shuts a new engine down with one silence or log entry, and returns that record. It contains the
 * text "me". */
static struct str write_snapshot_with_one_record(const char *key)
{
    const struct nflog_value data = { .key = STR("me"), .kind = NFLOG_STR, .s = STR("v") };
    const struct nflog_entry entry = { .group_key = STR("g"), .data = &data, .data_count = 1 };
    reset_fixture();
    start_engine();

    const struct str record = strcmp(key, SILENCES_KEY) == 0
                                  ? encode_silences(1)
                                  : encode_nflog_entry(&entry, now().wall);
    receive_from_peer(key, record);
    alert_engine_stop(fixture->engine, now());
    run_for_ms(2);
    return record;
}

/* Returns a valid record with the same timestamp, in which two other letters replace "me". */
static struct str altered_copy(struct str record, const char *letters)
{
    const size_t offset = str_find(record, STR("me"));
    return CONCAT(str_sub(record, 0, offset), str_c(letters), str_from(record, offset + 2));
}

static void expect_stored_record(const char *key, struct str expected)
{
    struct buf stored = { 0 };
    replica_encode_all(alert_engine_replicated_state(fixture->engine, str_c(key)), &stored);
    assert_true(str_eq(buf_view(&stored), expected));
    buf_deinit(&stored);
}

/* For silences and the notification log in turn, a peer sends versions of a restored record that
 * have the same timestamp but other text ("we" or "he" for "me"). The snapshot's checksum has
 * matched, so the original stays. */
static void intact_snapshot_record_is_not_replaced_by_peer_copies(void **state)
{
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(snapshots); i++) {
        const char *key = snapshots[i].key;
        const struct str original = write_snapshot_with_one_record(key);
        crash_and_restart();
        EXPECT_NO_EFFECTS();

        receive_from_peer(key, altered_copy(original, "we"));
        expect_stored_record(key, original);
        receive_from_peer(key, original);
        receive_from_peer(key, altered_copy(original, "he"));
        expect_stored_record(key, original);

        restart_engine(FROM_JOURNAL, /*downtime_ms=*/0);
        expect_stored_record(key, original);
    }
}

/* After a checksum mismatch, the first differing copy from a peer repairs the record, although its
 * timestamp is the same. An identical copy verifies nothing, because a replica that lists itself as
 * a peer receives echoes of its own record. */
static void modified_snapshot_record_yields_to_first_differing_copy(void **state)
{
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(snapshots); i++) {
        for (int echoes = 0; echoes <= 1; echoes++) {
            const char *key = snapshots[i].key;
            const struct str original = write_snapshot_with_one_record(key);
            const struct str modified = altered_copy(original, "we");
            memfs_put(fixture->disk, str_c(snapshots[i].path), modified);
            crash_and_restart();
            assert_true(effects_contain("WARN: Snapshot checksum does not match"));
            expect_stored_record(key, modified);

            if (echoes > 0)
                receive_from_peer(key, modified);
            receive_from_peer(key, original);
            receive_from_peer(key, altered_copy(original, "he"));
            expect_stored_record(key, original);

            restart_engine(FROM_JOURNAL, /*downtime_ms=*/0);
            expect_stored_record(key, original);
        }
    }
}

/* The functions of the file system, saved by a test that replaces one of them. */
static struct fs real_fs;

/* Replaces fs.stat, and reports the silences file as modified later than all other files. */
static bool stat_with_newer_silences(struct fs *fs, struct str path, struct fs_stat *info,
                                     struct err *err)
{
    const bool ok = real_fs.stat(fs, path, info, err);
    info->mtime_ms = str_ends(path, STR("silences")) ? 2000 : 1000;
    return ok;
}

/* The silences file is replaced after tocsin's shutdown, so its checksum no longer matches. It is
 * newer than the other files, which indicates a rollback to Alertmanager and not corruption. */
static void snapshot_that_alertmanager_wrote_later_causes_no_warning(void **state)
{
    (void)state;
    write_snapshot_with_one_record(SILENCES_KEY);
    memfs_put(fixture->disk, STR("data/silences"), encode_silences(2));
    real_fs = *memfs_fs(fixture->disk);
    memfs_fs(fixture->disk)->stat = stat_with_newer_silences;

    crash_and_restart();

    EXPECT_EFFECTS("at 2 ms: log INFO: Loaded a snapshot that was written after tocsin last saved "
                   "its state, for example by Alertmanager snapshot=silences\n");
}

/* A corrupt snapshot is normally copied aside. On a full disk, the log says that it was kept
 * "nowhere". */
static void corrupt_snapshot_on_full_disk_does_not_fail_startup(void **state)
{
    (void)state;
    memfs_put(fixture->disk, STR("data/nflog"), STR("\x05\x07torn"));
    fill_disk();
    start_engine();
    assert_true(effects_contain("ERROR: Snapshot is corrupt"));
    assert_true(effects_contain(
        "snapshot=notification log records=0 kept=nowhere: write: no space left on device"));
}

static void corrupt_alert_snapshot_is_skipped(void **state)
{
    (void)state;
    memfs_put(fixture->disk, STR("data/alerts"), STR("x"));
    start_engine();
    EXPECT_EFFECTS("at 0 ms: log ERROR: Alert snapshot is corrupt and was skipped; senders will "
                   "re-send firing alerts err=no snapshot of alerts\n");
}

/* ---- Files of other versions ---- */

/* A file in a newer format is copied aside. A copy from an earlier downgrade is not overwritten. */
static void second_downgrade_keeps_the_first_copy(void **state)
{
    (void)state;
    /* The byte after the first line is the format version. */
    const struct str first = STR("tocsin-alerts\n\3first");
    const struct str second = STR("tocsin-alerts\n\4second");
    memfs_put(fixture->disk, STR("data/alerts.newer"), first);
    memfs_put(fixture->disk, STR("data/alerts"), second);

    for (int starts = 0; starts < 2; starts++) {
        start_engine();

        assert_true(effects_contain("kept=data//alerts.newer.2\n"));
        expect_file("data/alerts.newer", first);
        expect_file("data/alerts.newer.2", second);
        crash_engine();
    }
}

/* Writes a snapshot with one alert, and a journal segment with another alert and a silence. */
static void write_files_of_version(char version)
{
    struct buf snapshot = { 0 };
    buf_c(&snapshot, "tocsin-alerts\n");
    buf_byte(&snapshot, version);
    write_spec(&snapshot, alert_spec("in snapshot", /*lifetime_ms=*/HOUR_MS));
    alert_snapshot_end(&snapshot);
    memfs_put(fixture->disk, STR("data/alerts"), buf_view(&snapshot));
    buf_deinit(&snapshot);

    const struct str alert = encode_alerts(alert_spec("in journal", /*lifetime_ms=*/HOUR_MS), 1);
    const struct str segment = CONCAT(version_frame(version), journal_frame(FRAME_ALERTS, alert),
                                      journal_frame(FRAME_SILENCE, encode_silences(1)));
    memfs_put(fixture->disk, STR("data/journal.0"), segment);
}

/* The current format version is 3. The files are a snapshot with one alert, and a journal segment
 * with another alert and a silence. */
static void files_of_an_older_version_are_loaded(void **state)
{
    (void)state;
    write_files_of_version(2);

    start_engine();

    assert_int_equal(silences_count(), 1);
    assert_int_equal(alerts_count(), 2);
}

/* The files are a snapshot with one alert, and a journal segment with another alert and a silence.
 * Their format version is above the supported 3. Both are copied to *.newer, and the copies must
 * survive the next snapshot. */
static void files_of_a_newer_version_are_kept_and_yield_only_silences(void **state)
{
    (void)state;
    write_files_of_version(4);
    const struct str snapshot = file_contents("data/alerts");
    const struct str segment = file_contents("data/journal.0");

    start_engine();
    assert_int_equal(silences_count(), 1);
    assert_int_equal(alerts_count(), 0);
    EXPECT_EFFECTS(
        "at 0 ms: log WARN: File was written by a newer version of tocsin; its alerts were not "
        "loaded, and senders will re-send those that are firing file=data//alerts format_version=4 "
        "supported_version=3 kept=data//alerts.newer\n"
        "at 0 ms: log WARN: File was written by a newer version of tocsin; its alerts were not "
        "loaded, and senders will re-send those that are firing file=data//journal.0 "
        "format_version=4 supported_version=3 kept=data//journal.0.newer\n");

    restart_engine(FROM_SNAPSHOT, /*downtime_ms=*/1000);
    expect_file("data/alerts.newer", snapshot);
    expect_file("data/journal.0.newer", segment);
    assert_int_equal(silences_count(), 1);
}

static void uncompilable_silence_is_logged(void **state)
{
    (void)state;
    /* The protobuf message of the silence {id: "i", matcher: {type: 9, name: "n"}}. */
    const struct str record = STR("\x0c\x0a\x0a\x0a\x01i\x12\x05\x08\x09\x12\x01n");
    memfs_put(fixture->disk, STR("data/silences"), record);
    start_engine();
    EXPECT_EFFECTS("at 0 ms: log ERROR: Failed to compile silence matchers, it will be ignored "
                   "component=silences silence_id=i err=unknown matcher type 9\n");
}

/* ---- The storage directory ---- */

static void expect_lock_conflict(const char *text)
{
    struct storage_lock *lock =
        storage_lock_new(memfs_fs(fixture->disk), STR("data/"), STR("second"));
    struct err err = { 0 };
    assert_false(storage_lock_acquire(lock, &err));
    assert_string_equal(err.text, text);
    assert_int_equal(err.code, ERR_CONFLICT);
    storage_lock_free(lock);
}

static void unreadable_file_makes_the_disk_unusable_until_repaired(void **state)
{
    (void)state;
    /* Each path creates a directory where the engine expects a file. */
    static const struct {
        const char *path, *error;
    } cases[] = {
        { "data/nflog/x",
          "error loading notification log snapshot: open data/nflog: is a directory" },
        { "data/silences/x",
          "error loading silences snapshot: open data/silences: is a directory" },
        { "data/alerts/x", "open data/alerts: is a directory" },
        { "data/journal.0/x",
          "journal segment data//journal.0: open data/journal.0: is a directory" },
        { "data/tocsin.lock/x",
          "storage path \"data/\" cannot be written: open data/tocsin.lock: is a directory" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        memfs_put(fixture->disk, str_c(cases[i].path), STR_EMPTY);
        start_engine();
        assert_true(effects_contain(cases[i].error));
        assert_true(request_new_silence()->request.is_unsaved && disk_alert_is_due());

        const struct str obstacle = fs_dir_of(str_c(cases[i].path));
        assert_true(fs_remove_tree(memfs_fs(fixture->disk), obstacle, &(struct err){ 0 }));
        run_for_ms(2000);
        assert_false(disk_alert_is_due());
        crash_and_restart();
        assert_int_equal(silences_count(), 1);
    }
}

/* The fixture's engine writes "process 7 on here" to the lock file. Nothing of the longer name of
 * an earlier owner may remain in the error message. */
static void second_lock_fails_and_names_the_owner_of_the_directory(void **state)
{
    (void)state;
    memfs_put(fixture->disk, STR("data/tocsin.lock"),
              STR("a process before, with a longer name\n"));
    start_engine();
    expect_lock_conflict("storage path \"data/\" is in use by process 7 on here");
}

static void full_disk_does_not_fail_startup(void **state)
{
    (void)state;
    memfs_put(fixture->disk, STR("other"), STR("x"));
    fill_disk();
    start_engine();
    assert_true(str_contains(alert_engine_disk_error(fixture->engine), STR("no space left")));

    /* The lock holds although the owner's name could not be written. */
    expect_lock_conflict("storage path \"data/\" is in use by another process");

    repair_disk();
    clear_effects();
    run_for_ms(2500);
    EXPECT_EFFECTS("at 1000 ms: journal write and sync: timestamp\n"
                   "at 1000 ms: log INFO: Journal writes have recovered waiting_bytes=0\n"
                   "at 1000 ms: snapshot write\n");
}

static void start_engine_on_unwritable_disk(void)
{
    memfs_set_faults(fixture->disk,
                     &(struct memfs_faults){ .fail_write_at = 1, .fail_writes = 1000000 });
    start_engine();
}

static bool reports_memory_only(void)
{
    return gauge_get(&alert_engine_stats(fixture->engine)->memory_only) == 1;
}

static void unwritable_directory_accepts_and_broadcasts_silences(void **state)
{
    (void)state;
    start_engine_on_unwritable_disk();
    run_for_ms(5000);
    clear_effects();

    const struct api_call *call = request_new_silence();

    assert_true(call->request.ok);
    assert_int_equal(silences_count(), 1);
    assert_true(effects_contain("broadcast"));
    assert_true(reports_memory_only());
}

/* The engine starts in memory-only mode and accepts a silence. After the repair, it must report
 * that mode until a snapshot has saved the silence. */
static void repaired_directory_has_all_silences_when_warning_ends(void **state)
{
    (void)state;
    fixture->options.failure_buffer_bytes_max = 1; /* Only a snapshot can save the silence. */
    start_engine_on_unwritable_disk();
    create_silence();

    repair_disk();
    stall_disk_for_ms(ENGINE_SYNC_INTERVAL_MS);
    complete_disk_job(); /* The directory is read. */
    stall_disk_for_ms(0);
    complete_disk_job(); /* The test write succeeds. */
    assert_true(reports_memory_only());

    finish_pending_work();
    assert_false(reports_memory_only());
    crash_and_restart();
    assert_int_equal(silences_count(), 1);
}

static void directory_is_created_as_soon_as_that_is_possible(void **state)
{
    (void)state;
    memfs_put(fixture->disk, STR("a"), STR("a file"));
    start_engine_in("a/b");
    create_silence();
    assert_true(disk_alert_is_due());

    assert_true(fs_remove_tree(memfs_fs(fixture->disk), STR("a"), &(struct err){ 0 }));
    run_for_ms(2000);

    lose_unsynced_data();
    crash_engine();
    start_engine_in("a/b");
    assert_int_equal(silences_count(), 1);
}

static bool fail_to_lock(struct fs *fs, struct fs_file *file, struct err *err)
{
    (void)fs;
    (void)file;
    return err_set(err, ERR_IO, "no locks available");
}

static void file_system_without_locks_is_used(void **state)
{
    (void)state;
    memfs_fs(fixture->disk)->lock = fail_to_lock;
    start_engine();
    assert_int_equal(alert_engine_disk_error(fixture->engine).n, 0);
}

static void new_directory_survives_power_failure(void **state)
{
    (void)state;
    static const char *const directories[] = { "a", "a/b/c", "/a/b//" };
    for (size_t i = 0; i < ARRAY_LEN(directories); i++) {
        reset_fixture();
        start_engine_in(directories[i]);
        create_silence();

        lose_unsynced_data();
        crash_engine();
        start_engine_in(directories[i]);

        assert_int_equal(silences_count(), 1);
        create_silence();
    }
}

static struct buf synced_directories;

/* Replaces fs.sync_dir. Records each path in synced_directories, and fails for "x/denied". */
static bool record_directory_sync(struct fs *fs, struct str path, struct err *err)
{
    buf_printf(&synced_directories, "%.*s ", STR_ARG(path));
    if (str_eq(path, STR("x/denied")))
        return err_set(err, ERR_IO, "permission denied");
    return real_fs.sync_dir(fs, path, err);
}

/* The parents are synced from the innermost outwards, and then the directory itself. `synced` lists
 * the attempts in order. The sync of "x/denied" fails, so its parents are skipped. */
static void parent_directories_are_synced_as_far_as_permitted(void **state)
{
    (void)state;
    static const struct {
        const char *directory, *synced;
    } cases[] = {
        { .directory = "a/b", .synced = "a . a/b " },
        { .directory = "/a/b//", .synced = "/a / /a/b// " },
        { .directory = "x/denied/c/d", .synced = "x/denied/c x/denied x/denied/c/d " },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        reset_fixture();
        struct fs *fs = memfs_fs(fixture->disk);
        assert_true(fs_mkdir_all(fs, str_c(cases[i].directory), &(struct err){ 0 }));
        real_fs = *fs;
        fs->sync_dir = record_directory_sync;

        start_engine_in(cases[i].directory);

        assert_true(str_starts(buf_view(&synced_directories), str_c(cases[i].synced)));
        buf_deinit(&synced_directories);
    }
}

static bool deny_writing_the_lock_file(struct fs *fs, struct str path, unsigned flags,
                                       struct fs_file **file, struct err *err)
{
    if (str_ends(path, STR("tocsin.lock")) && (flags & FS_WRITE))
        return err_set(err, ERR_IO, "permission denied");
    return real_fs.open(fs, path, flags, file, err);
}

/* The lock file can be opened only for reading. The first engine still locks it, but cannot write
 * its own name, so the second engine's error names the earlier owner. */
static void lock_file_of_another_user_can_be_locked(void **state)
{
    (void)state;
    memfs_put(fixture->disk, STR("data/tocsin.lock"), STR("root\n"));
    real_fs = *memfs_fs(fixture->disk);
    memfs_fs(fixture->disk)->open = deny_writing_the_lock_file;
    start_engine();
    expect_lock_conflict("storage path \"data/\" is in use by root");
}

/* A marker records that a group has notified the resolution of an alert. All markers must survive a
 * restart: two through the journal, and through a snapshot one more than fit into a single
 * record. */
static void notified_markers_spanning_records_are_restored(void **state)
{
    (void)state;
    enum { MARKERS_PER_SNAPSHOT_RECORD = 1 << 17 };
    for (enum restore_source source = FROM_JOURNAL; source <= FROM_SNAPSHOT; source++) {
        const uint64_t groups = source == FROM_SNAPSHOT ? MARKERS_PER_SNAPSHOT_RECORD + 1 : 2;
        reset_fixture();
        start_engine();
        resolve_alert("A");
        const struct alert_slot *alert = find_alert("A");
        for (uint64_t group = 0; group < groups; group++)
            alert_store_mark_notified(alert_engine_alerts(fixture->engine), alert, group);
        alert_engine_dispatch_event(fixture->engine, now(),
                                    /*event=*/NULL); /* Journals the markers. */
        end_loop_iteration();

        restart_engine(source, /*downtime_ms=*/0);

        struct alert_store *store = alert_engine_alerts(fixture->engine);
        alert = find_alert("A");
        for (uint64_t group = 0; group < groups; group++)
            assert_true(alert_store_was_notified(store, alert, group));
        assert_false(alert_store_was_notified(store, alert, groups));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        ENGINE_TEST(recent_renewal_is_restored_only_from_a_snapshot),
        ENGINE_TEST(stale_alerts_stay_stale_after_second_restart),
        ENGINE_TEST(deferred_renewal_is_journaled_without_another_request),
        ENGINE_TEST(deferred_renewals_beyond_one_slice_are_journaled_on_time),
        ENGINE_TEST(downtime_counts_from_the_latest_timestamp_in_any_file),
        ENGINE_TEST(startup_syncs_version_and_timestamp_to_the_next_segment),
        ENGINE_TEST(timers_are_restored_and_notified_alerts_make_no_group),
        ENGINE_TEST(discarding_stored_alerts_keeps_silences_and_nflog),
        ENGINE_TEST(invalid_and_unknown_journal_records_are_skipped),
        ENGINE_TEST(corrupt_silences_file_loads_valid_records_and_is_kept),
        ENGINE_TEST(corrupt_nflog_file_loads_valid_records_and_is_kept),
        ENGINE_TEST(intact_snapshot_record_is_not_replaced_by_peer_copies),
        ENGINE_TEST(modified_snapshot_record_yields_to_first_differing_copy),
        ENGINE_TEST(snapshot_that_alertmanager_wrote_later_causes_no_warning),
        ENGINE_TEST(corrupt_snapshot_on_full_disk_does_not_fail_startup),
        ENGINE_TEST(corrupt_alert_snapshot_is_skipped),
        ENGINE_TEST(second_downgrade_keeps_the_first_copy),
        ENGINE_TEST(files_of_an_older_version_are_loaded),
        ENGINE_TEST(files_of_a_newer_version_are_kept_and_yield_only_silences),
        ENGINE_TEST(uncompilable_silence_is_logged),
        ENGINE_TEST(unreadable_file_makes_the_disk_unusable_until_repaired),
        ENGINE_TEST(second_lock_fails_and_names_the_owner_of_the_directory),
        ENGINE_TEST(full_disk_does_not_fail_startup),
        ENGINE_TEST(unwritable_directory_accepts_and_broadcasts_silences),
        ENGINE_TEST(repaired_directory_has_all_silences_when_warning_ends),
        ENGINE_TEST(directory_is_created_as_soon_as_that_is_possible),
        ENGINE_TEST(file_system_without_locks_is_used),
        ENGINE_TEST(new_directory_survives_power_failure),
        ENGINE_TEST(parent_directories_are_synced_as_far_as_permitted),
        ENGINE_TEST(lock_file_of_another_user_can_be_locked),
        ENGINE_TEST(notified_markers_spanning_records_are_restored),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
