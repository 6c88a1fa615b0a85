/* Tests the journal's replay, rotation, limits and reserve, and its recovery from disk failures and
 * crashes. The expected behaviour is that of journal.h and docs/developers/formats/journal.md. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/log.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/rng.h"
#include "engine/journal/journal.h"
#include "lib/alloc_count.h"
#include "lib/memfs.h"

#include <pthread.h>
#include <stdio.h>

enum { FRAME_LENGTH_BYTES = 4, FRAME_HEADER_BYTES = 9 };
enum { APPENDED_TYPE = 1, RESERVED_TYPE = 2 };
enum sync_mode { WITHOUT_SYNC, WITH_SYNC };

static struct journal_fixture {
    struct memfs *disk;
    struct journal_options options; /* A test may change them before open_journal(). */
    struct journal *journal;
    struct err err;
    struct buf file; /* Holds the result of file_contents(). */

    /* The result of the most recent replay. */
    struct buf replayed;       /* Each payload in brackets. */
    struct buf replayed_types; /* One byte for each record. */
    struct journal_stats stats;
} fixture;

static int set_up(void **state)
{
    (void)state;
    fixture = (struct journal_fixture){ .disk = memfs_new() };
    memfs_put(fixture.disk, STR("data/silences"), STR("not part of the journal"));
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    journal_close(fixture.journal);
    memfs_free(fixture.disk);
    buf_deinit(&fixture.file);
    buf_deinit(&fixture.replayed);
    buf_deinit(&fixture.replayed_types);
    return 0;
}

#define JOURNAL_TEST(test) cmocka_unit_test_setup_teardown(test, set_up, tear_down)

static bool collect_record(void *arg, uint8_t type, struct str payload, struct err *err)
{
    (void)arg;
    (void)err;
    buf_printf(&fixture.replayed, "[%.*s]", STR_ARG(payload));
    buf_byte(&fixture.replayed_types, (char)type);
    return true;
}

static bool open_and_replay(struct journal **journal, journal_replay *replay)
{
    buf_reset(&fixture.replayed);
    buf_reset(&fixture.replayed_types);
    *journal = journal_new(memfs_fs(fixture.disk), STR("data"), &fixture.options);
    return journal_open(*journal, replay,
                        /*arg=*/NULL, &fixture.stats, &fixture.err);
}

static void close_journal(void)
{
    journal_close(fixture.journal);
    fixture.journal = NULL;
}

static bool try_reopen_journal(void)
{
    close_journal();
    return open_and_replay(&fixture.journal, collect_record);
}

/* Opens the journal, after closing it if it is open. */
static void open_journal(void)
{
    if (!try_reopen_journal())
        fail_msg("%s", fixture.err.text);
}

/* Returns the payloads that a process would replay if it started now, as in "[one][two]". */
static const char *replay_from_disk(void)
{
    struct journal *reader;
    assert_true(open_and_replay(&reader, collect_record));
    journal_close(reader);
    return buf_view(&fixture.replayed).p;
}

#define EXPECT_REPLAY(payloads) assert_string_equal(replay_from_disk(), payloads)
#define EXPECT_ERROR(message)   assert_string_equal(fixture.err.text, message)

static bool try_append(uint8_t type, struct str payload)
{
    return journal_append(fixture.journal, type, payload, /*ticket=*/NULL, &fixture.err);
}

/* Buffers a record that is retried until it is written, and returns its ticket. */
static uint64_t append(const char *payload)
{
    uint64_t ticket = 0;
    assert_true(
        journal_append(fixture.journal, APPENDED_TYPE, str_c(payload), &ticket, &fixture.err));
    return ticket;
}

/* Writes a batch and returns it to the journal. */
static bool write_batch(struct journal_batch *batch, enum sync_mode mode)
{
    const bool ok = journal_write(fixture.journal, batch, mode == WITH_SYNC, &fixture.err);
    journal_done(fixture.journal, batch);
    return ok;
}

/* Writes batches until the buffer is empty or a write fails. */
static bool try_flush(enum sync_mode mode)
{
    struct journal_batch batch;
    while (journal_next_batch(fixture.journal, &batch))
        if (!write_batch(&batch, mode))
            return false;
    return true;
}

static void flush(enum sync_mode mode)
{
    if (!try_flush(mode))
        fail_msg("%s", fixture.err.text);
}

static bool sync_journal(void)
{
    return journal_sync(fixture.journal, &fixture.err);
}

/* Does what follows a snapshot of all records so far. */
static bool drop_all_segments(void)
{
    return journal_drop(fixture.journal, journal_rotate(fixture.journal), &fixture.err);
}

static void inject_faults(struct memfs_faults faults)
{
    memfs_set_faults(fixture.disk, &faults);
}

static void lose_unsynced_data(void)
{
    memfs_crash(fixture.disk, NULL);
}

/* The result is valid until the next call. */
static struct str file_contents(const char *path)
{
    buf_reset(&fixture.file);
    assert_true(memfs_get(fixture.disk, str_c(path), &fixture.file));
    return buf_view(&fixture.file);
}

static size_t frame_bytes(const char *payload)
{
    return FRAME_HEADER_BYTES + strlen(payload);
}

/* ---- Replay ---- */

static void records_are_replayed_in_order_with_their_types(void **state)
{
    (void)state;
    open_journal();
    assert_int_equal(fixture.replayed.n, 0);

    assert_true(try_append(/*type=*/0x01, STR("one")));
    assert_true(try_append(/*type=*/0x00, STR("")));
    flush(WITH_SYNC);
    assert_true(try_append(/*type=*/0xfe, STR("three")));
    flush(WITHOUT_SYNC);

    assert_int_equal(journal_buffered_bytes(fixture.journal), 0);
    for (int starts = 0; starts < 2; starts++) {
        EXPECT_REPLAY("[one][][three]");
        assert_true(str_eq(buf_view(&fixture.replayed_types), STR("\x01\x00\xfe")));
    }
}

static void segments_replay_in_numeric_order(void **state)
{
    (void)state;
    for (char letter = 'a'; letter <= 'l'; letter++) {
        open_journal(); /* Each start begins a new segment, up to journal.11. */
        assert_true(try_append(APPENDED_TYPE, str_of(&letter, 1)));
        flush(WITH_SYNC);
    }

    EXPECT_REPLAY("[a][b][c][d][e][f][g][h][i][j][k][l]");
}

/* A segment is named journal.<n>. These names have a leading zero, no valid number, no dot, or the
 * number UINT64_MAX. The files must not be replayed, affect the numbering, or be deleted with old
 * segments. */
static void only_canonical_names_are_segments(void **state)
{
    (void)state;
    static const char *const other_files[] = {
        "data/journal.07", "data/journal.",  "data/journal.x",
        "data/journal.7x", "data/journalx7", "data/journal.18446744073709551615"
    };
    for (size_t i = 0; i < ARRAY_LEN(other_files); i++)
        memfs_put(fixture.disk, str_c(other_files[i]), STR("x"));

    open_journal();
    assert_int_equal(fixture.stats.segments, 0);
    assert_int_equal(journal_rotate(fixture.journal), 0);

    assert_true(journal_drop(fixture.journal, /*segment=*/100, &fixture.err));
    for (size_t i = 0; i < ARRAY_LEN(other_files); i++)
        assert_true(fs_exists(memfs_fs(fixture.disk), str_c(other_files[i])));
}

/* Cuts a segment of two records at every length, as a crash during a write could. The replay must
 * keep a complete first record, and remove the rest and count it as lost. */
static void torn_tail_is_truncated_and_counted(void **state)
{
    (void)state;
    open_journal();
    append("first");
    append("second");
    flush(WITH_SYNC);
    close_journal();
    struct buf segment = { 0 };
    buf_str(&segment, file_contents("data/journal.0"));

    for (size_t length = 0; length < segment.n; length++) {
        memfs_put(fixture.disk, STR("data/journal.0"), str_of(segment.p, length));

        const size_t whole_records = length >= frame_bytes("first") ? 1 : 0;
        const size_t valid_bytes = whole_records * frame_bytes("first");
        EXPECT_REPLAY(whole_records ? "[first]" : "");
        assert_int_equal(fixture.stats.records, whole_records);
        assert_int_equal(fixture.stats.lost_bytes, length - valid_bytes);
        assert_int_equal(file_contents("data/journal.0").n, valid_bytes);
    }
    buf_deinit(&segment);
}

/* Flips one bit in each byte of the second record's frame in turn. A damaged length loses the rest
 * of the segment, and any other damage only that record. */
static void corrupt_byte_loses_frame_or_rest_of_segment(void **state)
{
    (void)state;
    open_journal();
    append("first");
    append("second");
    append("third");
    journal_rotate(fixture.journal);
    append("next segment");
    flush(WITH_SYNC);
    close_journal();
    struct buf segment = { 0 };
    buf_str(&segment, file_contents("data/journal.0"));
    char *second_frame = segment.p + frame_bytes("first");

    for (size_t offset = 0; offset < frame_bytes("second"); offset++) {
        second_frame[offset] ^= 0x10;
        memfs_put(fixture.disk, STR("data/journal.0"), buf_view(&segment));
        second_frame[offset] ^= 0x10;

        if (offset < FRAME_LENGTH_BYTES) { /* The next frame cannot be found. */
            EXPECT_REPLAY("[first][next segment]");
            assert_int_equal(fixture.stats.lost_bytes,
                             frame_bytes("second") + frame_bytes("third"));
        } else {
            EXPECT_REPLAY("[first][third][next segment]");
            assert_int_equal(fixture.stats.lost_bytes, frame_bytes("second"));
        }
    }
    buf_deinit(&segment);
}

static bool reject_bad_record(void *arg, uint8_t type, struct str payload, struct err *err)
{
    (void)arg;
    (void)type;
    if (str_eq(payload, STR("bad")))
        return err_set(err, ERR_CORRUPT, "bad record");
    return true;
}

static void replay_error_fails_open_and_keeps_the_records(void **state)
{
    (void)state;
    open_journal();
    append("good");
    append("bad");
    flush(WITH_SYNC);
    journal_close(fixture.journal);

    assert_false(open_and_replay(&fixture.journal, reject_bad_record));

    assert_int_equal(fixture.stats.records, 1);
    assert_int_equal(fixture.stats.segments, 0);
    EXPECT_ERROR("journal segment data/journal.0: bad record");
    EXPECT_REPLAY("[good][bad]");
}

static void collect_version(void *arg, struct str path, unsigned version)
{
    (void)arg;
    (void)path;
    buf_printf(&fixture.replayed, "(version %u)", version);
}

/* The first segment is written without a format version, and the second with version 7. During the
 * replay, collect_version() prints each segment's version before its records. */
static void segment_reports_its_version_or_else_version_1(void **state)
{
    (void)state;
    fixture.options.begin_segment = collect_version;
    open_journal();
    append("old");
    flush(WITH_SYNC);

    fixture.options.version = 7;
    open_journal();
    append("new");
    flush(WITH_SYNC);

    EXPECT_REPLAY("(version 1)[old](version 7)[new]");
}

/* A process writes a record without syncing it. The next process replays the record and so depends
 * on it, and must make it durable. */
static void replayed_records_survive_power_failure(void **state)
{
    (void)state;
    open_journal();
    append("a");
    flush(WITHOUT_SYNC);

    open_journal();
    assert_true(sync_journal());
    const uint64_t operations = memfs_ops(fixture.disk);
    assert_true(sync_journal());
    assert_int_equal(memfs_ops(fixture.disk), operations); /* Nothing was left to sync. */

    lose_unsynced_data();
    EXPECT_REPLAY("[a]");
}

/* Returns what opening the journal logs. The text is valid until the next call. */
static const char *open_journal_and_read_log(void)
{
    FILE *log = tmpfile();

    log_set_fd(fileno(log));
    open_journal();
    log_set_fd(fileno(stderr));

    static char text[512];
    rewind(log);
    text[fread(text, 1, sizeof text - 1, log)] = '\0';
    assert_int_equal(fclose(log), 0);
    return text;
}

static void sync_failure_at_open_is_logged(void **state)
{
    (void)state;
    memfs_put(fixture.disk, STR("data/journal.0"), STR_EMPTY);
    memfs_put(fixture.disk, STR("data/journal.1"), STR_EMPTY);
    inject_faults((struct memfs_faults){ .fail_sync_at = 2 });

    const char *text = open_journal_and_read_log();

    assert_non_null(strstr(text, "msg=\"Failed to sync journal segment\" "
                                 "file=data/journal.1 err=\"sync: input/output error\"\n"));
    assert_null(strstr(text, "journal.0"));
}

/* ---- Batches ---- */

/* A ticket is a record's sequence number, by which the caller learns that it has been written. */
static void batch_reports_the_ticket_of_its_last_record(void **state)
{
    (void)state;
    open_journal();
    const uint64_t first_ticket = append("a");
    assert_int_equal(append("b"), first_ticket + 1);

    struct journal_batch batch;
    assert_true(journal_next_batch(fixture.journal, &batch));
    const uint64_t later_ticket = append("c");
    assert_int_equal(batch.last, first_ticket + 1);
    assert_int_equal(journal_last_ticket(fixture.journal), later_ticket);
    assert_true(write_batch(&batch, WITH_SYNC));
    assert_true(batch.written);

    assert_true(journal_next_batch(fixture.journal, &batch));
    assert_int_equal(batch.last, later_ticket);
    assert_true(write_batch(&batch, WITHOUT_SYNC));
    EXPECT_REPLAY("[a][b][c]");
}

/* No second batch is handed out while the first is outstanding. The first is then returned without
 * being written, so its record must be written by the next flush. */
static void one_batch_is_outstanding_and_is_reissued_if_unwritten(void **state)
{
    (void)state;
    struct journal_batch batch, second;
    open_journal();
    append("a");
    assert_true(journal_next_batch(fixture.journal, &batch));

    append("b");
    assert_false(journal_next_batch(fixture.journal, &second));

    journal_done(fixture.journal, &batch);
    flush(WITHOUT_SYNC);
    assert_false(journal_next_batch(fixture.journal, &second));
    EXPECT_REPLAY("[a][b]");
}

/* Either way, the disk sees two operations: one write and one sync. */
static void batch_is_synced_once_by_its_write_or_the_next_sync(void **state)
{
    (void)state;
    open_journal();
    append("a");
    flush(WITH_SYNC);

    for (enum sync_mode mode = WITHOUT_SYNC; mode <= WITH_SYNC; mode++) {
        const uint64_t operations_before = memfs_ops(fixture.disk);
        append("b");
        flush(mode);
        assert_int_equal(memfs_ops(fixture.disk) - operations_before, mode == WITH_SYNC ? 2 : 1);

        assert_true(sync_journal());
        assert_int_equal(memfs_ops(fixture.disk) - operations_before, 2);
    }
}

static void sync_covers_all_earlier_records_and_segments(void **state)
{
    (void)state;
    open_journal();
    append("a");
    flush(WITHOUT_SYNC);
    journal_rotate(fixture.journal);
    append("b");
    flush(WITH_SYNC);
    append("c");
    flush(WITHOUT_SYNC);
    assert_true(sync_journal());
    append("never synced");
    flush(WITHOUT_SYNC);

    lose_unsynced_data();

    EXPECT_REPLAY("[a][b][c]");
}

static void buffering_allocates_nothing_in_steady_state(void **state)
{
    (void)state;
    open_journal();

    uint64_t allocations_in_last_round = 0;
    for (int round = 0; round < 20; round++) {
        const uint64_t before = alloc_count();
        for (int i = 0; i < 25; i++) {
            append("some payload of a record");
            append("some payload of a record");
        }
        struct journal_batch batch;
        assert_true(journal_next_batch(fixture.journal, &batch));
        allocations_in_last_round = alloc_count() - before;
        assert_true(write_batch(&batch, WITHOUT_SYNC));
    }

    assert_int_equal(allocations_in_last_round, 0);
}

/* ---- Rotating and dropping segments ---- */

static void rotation_starts_a_segment_unless_the_current_one_is_empty(void **state)
{
    (void)state;
    open_journal();
    assert_int_equal(journal_rotate(fixture.journal), 0);

    append("a");
    assert_int_equal(journal_rotate(fixture.journal), 1);
    assert_int_equal(journal_rotate(fixture.journal), 1);
}

static void drop_removes_only_the_records_before_the_rotation(void **state)
{
    (void)state;
    open_journal();
    append("old");
    flush(WITH_SYNC);
    append("old and buffered");
    const uint64_t segment = journal_rotate(fixture.journal);
    append("new");
    flush(WITH_SYNC);
    EXPECT_REPLAY("[old][old and buffered][new]");

    assert_true(journal_drop(fixture.journal, segment, &fixture.err));
    append("newer");
    flush(WITH_SYNC);

    EXPECT_REPLAY("[new][newer]");
    assert_true(fs_exists(memfs_fs(fixture.disk), STR("data/silences")));
}

/* Segments are dropped once a snapshot has their records. A record that is still buffered for such
 * a segment therefore needs no write. */
static void appended_record_of_a_dropped_segment_is_not_written(void **state)
{
    (void)state;
    open_journal();
    append("in the snapshot");

    assert_true(drop_all_segments());
    append("after");
    flush(WITH_SYNC);

    EXPECT_REPLAY("[after]");
}

/* journal_drop() discards the segments below a number. A later call with a lower number must not
 * cause the buffered record of the dropped segment 0 to be written. */
static void lower_drop_does_not_revive_segments(void **state)
{
    (void)state;
    open_journal();
    append("in the snapshot");
    assert_true(drop_all_segments());

    assert_true(journal_drop(fixture.journal, /*segment=*/0, &fixture.err));
    flush(WITH_SYNC);

    EXPECT_REPLAY("");
}

/* ---- Limits ---- */

static void full_segment_starts_a_new_one(void **state)
{
    (void)state;
    fixture.options.segment_bytes_max = 2 * frame_bytes("0123456789") + 2;
    open_journal();

    for (int i = 0; i < 3; i++)
        append("0123456789");
    append("a record that is longer than a whole segment may be");
    for (int i = 0; i < 3; i++)
        append("0123456789");
    flush(WITH_SYNC);

    /* Three short records need two segments, and the long one has its own. */
    replay_from_disk();
    assert_int_equal(fixture.stats.records, 7);
    assert_int_equal(fixture.stats.segments, 2 + 1 + 2);
}

/* The records "a" and "b" fill segment 1 exactly, so "c" goes to segment 2. journal_rotate()
 * returns the number of the segment for the next record. */
static void segment_is_filled_to_its_exact_limit(void **state)
{
    (void)state;
    fixture.options.segment_bytes_max = 2 * frame_bytes("a");
    open_journal();

    append("twelve bytes"); /* It exceeds the limit by one byte, and is alone in segment 0. */
    append("a");
    append("b");
    assert_int_equal(journal_rotate(fixture.journal), 2);
    append("c");
    flush(WITH_SYNC);

    open_journal();
    assert_int_equal(fixture.stats.segments, 3);
    assert_int_equal(fixture.stats.records, 4);
    assert_int_equal(fixture.stats.bytes, frame_bytes("twelve bytes") + 3 * frame_bytes("a"));
    assert_int_equal(fixture.stats.lost_bytes, 0);
    assert_int_equal(journal_rotate(fixture.journal), 3);
}

/* A frame has a 9-byte header, so the buffer holds 20 bytes and "a" takes 10. The 11 bytes of "bb"
 * fit only after a flush. */
static void full_buffer_rejects_records_until_written(void **state)
{
    (void)state;
    fixture.options.buffer_bytes_max = 2 * frame_bytes("a");
    open_journal();
    append("a");

    assert_false(try_append(APPENDED_TYPE, STR("bb")));
    assert_int_equal(fixture.err.code, ERR_LIMIT);
    EXPECT_ERROR("journal: buffer is full, 10 bytes are waiting to be written");
    assert_true(try_append(APPENDED_TYPE, STR("b")));

    flush(WITHOUT_SYNC);
    assert_true(try_append(APPENDED_TYPE, STR("bb")));
}

static void record_over_64_mib_is_rejected(void **state)
{
    (void)state;
    fixture.options.buffer_bytes_max = 64;
    open_journal();
    char *large = mem_alloc(JOURNAL_RECORD_BYTES_MAX + 1u);

    assert_false(try_append(APPENDED_TYPE, str_of(large, JOURNAL_RECORD_BYTES_MAX + 1u)));
    assert_int_equal(fixture.err.code, ERR_LIMIT);
    EXPECT_ERROR("journal: record of 67108865 bytes is larger than 67108864");

    /* With one byte less, only the small buffer of this test rejects it. */
    assert_false(try_append(APPENDED_TYPE, str_of(large, JOURNAL_RECORD_BYTES_MAX)));
    EXPECT_ERROR("journal: buffer is full, 0 bytes are waiting to be written");
    mem_free(large);
}

static bool list_100001_segments(struct fs *fs, struct str path, struct buf *out, struct err *err)
{
    (void)fs;
    (void)path;
    (void)err;
    for (int i = 0; i < 100001; i++)
        buf_append(out, "journal.1", sizeof "journal.1");
    return true;
}

static void open_rejects_more_than_100000_segments(void **state)
{
    (void)state;
    struct fs fs = { .list = list_100001_segments };

    fixture.journal = journal_new(&fs, STR("data"), /*options=*/NULL);
    assert_false(journal_open(fixture.journal, collect_record,
                              /*arg=*/NULL, &fixture.stats, &fixture.err));

    assert_int_equal(fixture.err.code, ERR_LIMIT);
    EXPECT_ERROR("more than 100000 segments");
}

/* ---- Failed writes ---- */

static void full_disk_causes_no_corruption_and_recovers(void **state)
{
    (void)state;
    open_journal();
    append("fits");
    flush(WITH_SYNC);
    inject_faults((struct memfs_faults){ .capacity_bytes = memfs_bytes(fixture.disk) + 20 });

    append("does not fit");
    append("neither");
    for (int attempt = 0; attempt < 3; attempt++) {
        assert_false(try_flush(WITH_SYNC));
        assert_int_equal(fixture.err.code, ERR_LIMIT);
        EXPECT_ERROR("journal: write: no space left on device");
        EXPECT_REPLAY("[fits]");
    }

    append("later");
    memfs_set_faults(fixture.disk, NULL);
    flush(WITH_SYNC);
    EXPECT_REPLAY("[fits][does not fit][neither][later]");
}

static void batch_whose_sync_failed_is_written_again(void **state)
{
    (void)state;
    open_journal();
    inject_faults((struct memfs_faults){ .fail_sync_at = 1 });

    append("a");
    assert_false(try_flush(WITH_SYNC));
    EXPECT_REPLAY("");

    append("b");
    flush(WITH_SYNC);
    lose_unsynced_data();
    EXPECT_REPLAY("[a][b]");
}

/* The failed sync may have left a hole, which no later record must follow. */
static void failed_sync_starts_a_new_segment(void **state)
{
    (void)state;
    open_journal();
    append("before");
    flush(WITHOUT_SYNC);
    inject_faults((struct memfs_faults){ .fail_sync_at = 1 });
    assert_false(sync_journal());

    append("after");
    assert_false(try_flush(WITH_SYNC));
    flush(WITH_SYNC);

    assert_false(str_contains(file_contents("data/journal.0"), STR("after")));
    EXPECT_REPLAY("[before][after]");
}

/* The first three writes fail, with partial data on the disk. Records that are added between the
 * retries, to the same segment or the next, must be replayed once and in order. */
static void failures_across_a_rotation_keep_the_order(void **state)
{
    (void)state;
    open_journal();
    inject_faults(
        (struct memfs_faults){ .fail_write_at = 1, .fail_write_keep = 5, .fail_writes = 3 });

    append("a");
    assert_false(try_flush(WITH_SYNC));
    append("b");
    journal_rotate(fixture.journal);
    append("c");
    assert_false(try_flush(WITH_SYNC));
    assert_false(try_flush(WITH_SYNC));
    flush(WITH_SYNC);

    lose_unsynced_data();
    EXPECT_REPLAY("[a][b][c]");
}

/* Another program truncates the segment, and later removes the directory. Each time one write
 * fails, and its retry goes to a new segment. */
static void externally_modified_segment_is_abandoned(void **state)
{
    (void)state;
    open_journal();
    append("a");
    flush(WITH_SYNC);

    const struct str one_byte_short =
        str_sub(file_contents("data/journal.0"), 0, frame_bytes("a") - 1);
    memfs_put(fixture.disk, STR("data/journal.0"), one_byte_short);
    append("b");
    assert_false(try_flush(WITH_SYNC));
    EXPECT_ERROR("journal: data/journal.0 was cut short");
    flush(WITH_SYNC);

    assert_true(fs_remove_tree(memfs_fs(fixture.disk), STR("data"), &fixture.err));
    append("c");
    assert_false(try_flush(WITH_SYNC));
    EXPECT_ERROR("journal: data/journal.1 was removed");
    assert_true(fs_mkdir_all(memfs_fs(fixture.disk), STR("data"), &fixture.err));
    flush(WITH_SYNC);

    assert_int_equal(journal_rotate(fixture.journal), 3);
    EXPECT_REPLAY("[c]");
}

/* The first failure moves the journal from segment 0 to segment 1. That segment stays empty through
 * the further failures, so the final write must still use it. */
static void repeated_failures_start_only_one_new_segment(void **state)
{
    (void)state;
    open_journal();
    append("a");
    flush(WITH_SYNC);

    inject_faults((struct memfs_faults){ .fail_write_at = 1, .fail_writes = 3 });
    append("b");
    for (int i = 0; i < 3; i++)
        assert_false(try_flush(WITH_SYNC));
    const uint64_t last_ticket = append("c");
    struct journal_batch batch;

    /* One batch writes "b" and "c" to segment 1. They are replayed after "a" from segment 0. */
    assert_true(journal_next_batch(fixture.journal, &batch));
    assert_int_equal(batch.segment, 1);
    assert_int_equal(batch.last, last_ticket);
    assert_true(write_batch(&batch, WITHOUT_SYNC));
    EXPECT_REPLAY("[a][b][c]");
}

/* After a failed write, "a" and "b" are in the buffer. The segment is one byte too small for
 * three records, so "c" starts a second one. */
static void requeued_records_count_towards_the_segment_limit(void **state)
{
    (void)state;
    struct journal_batch batch;
    fixture.options.segment_bytes_max = 3 * frame_bytes("a") - 1;
    open_journal();
    append("a");
    assert_true(journal_next_batch(fixture.journal, &batch));
    append("b");
    journal_done(fixture.journal, &batch);

    append("c");
    flush(WITH_SYNC);

    EXPECT_REPLAY("[a][b][c]");
    assert_int_equal(fixture.stats.segments, 2);
}

/* ---- The files of another process ---- */

static void remove_second_segment(void *arg, struct str path, unsigned version)
{
    (void)arg, (void)path, (void)version;
    assert_true(fs_remove_tree(memfs_fs(fixture.disk), STR("data/journal.1"), &fixture.err));
}

/* Each of three segments has frames that end within a read of 512 KiB, cross its end, and exceed
 * it. The owner removes the second segment after the directory has been listed. */
static void read_returns_large_frames_and_skips_a_removed_segment(void **state)
{
    (void)state;
    struct buf payload = { 0 };
    buf_fill(&payload, 'x', 1200000);
    open_journal();
    for (uint8_t type = 'a'; type <= 'c'; type++) {
        assert_true(try_append(type, str_of(payload.p, 300000)));
        assert_true(try_append(type, str_of(payload.p, 300000)));
        assert_true(try_append(type, buf_view(&payload)));
        journal_rotate(fixture.journal);
    }
    buf_deinit(&payload);
    flush(WITH_SYNC);

    assert_true(
        journal_read(fixture.journal, remove_second_segment, collect_record, NULL, &fixture.err));

    assert_string_equal(fixture.replayed_types.p, "aaaccc");
}

static void resumed_journal_keeps_the_segments_of_its_predecessor(void **state)
{
    (void)state;
    open_journal();
    append("theirs");
    flush(WITH_SYNC);
    close_journal();
    fixture.journal = journal_new(memfs_fs(fixture.disk), STR("data"), &fixture.options);
    append("buffered");

    uint64_t first_unused;
    assert_true(journal_reopen(fixture.journal, &first_unused, &fixture.err));
    journal_resume(fixture.journal, first_unused);
    append("later");
    flush(WITH_SYNC);

    EXPECT_REPLAY("[theirs][buffered][later]");
}

/* ---- The reserve for a full disk ---- */

/* Opens a journal with a reserve, and then fills the disk. */
static void open_on_full_disk(size_t reserve_bytes)
{
    fixture.options.reserve_bytes = reserve_bytes;
    fixture.options.reserve_type = RESERVED_TYPE;
    open_journal();
    inject_faults((struct memfs_faults){ .capacity_bytes = memfs_bytes(fixture.disk) });
}

/* Writes a record on the full disk, and returns true if the reserve has accepted it. */
static bool write_to_reserve(const char *payload)
{
    struct journal_batch batch;
    assert_true(try_append(RESERVED_TYPE, str_c(payload)));
    assert_true(journal_next_batch(fixture.journal, &batch));
    assert_false(write_batch(&batch, WITH_SYNC));
    return batch.reserved;
}

/* The reserve is a preallocated file for writes on a full disk. If it is deleted, it is created
 * again when old segments are dropped after a snapshot. */
static void reserve_is_allocated_at_open_and_again_by_a_drop(void **state)
{
    (void)state;
    fixture.options.reserve_bytes = 100000;

    open_journal();
    assert_int_equal(file_contents("data/reserve").n, 100000);

    assert_true(fs_remove_tree(memfs_fs(fixture.disk), STR("data/reserve"), &fixture.err));
    assert_true(drop_all_segments());
    assert_int_equal(file_contents("data/reserve").n, 100000);
}

/* The reserve is a preallocated file for a full disk. Here it fits two one-byte records. */
static void reserve_accepts_records_of_its_type_until_it_is_full(void **state)
{
    (void)state;
    open_on_full_disk(/*reserve_bytes=*/2 * frame_bytes("a"));
    append("other type");

    assert_true(write_to_reserve("a"));
    assert_true(write_to_reserve("b"));
    assert_false(write_to_reserve("c"));

    assert_int_equal(journal_buffered_bytes(fixture.journal),
                     frame_bytes("other type") + frame_bytes("c"));
    lose_unsynced_data();
    EXPECT_REPLAY("[a][b]");
}

/* On a full disk, a record for segment 0 goes to the preallocated reserve file. journal_drop()
 * discards the segments below its argument, so only the second call erases the record. */
static void reserve_is_emptied_when_its_segment_is_dropped(void **state)
{
    (void)state;
    open_on_full_disk(/*reserve_bytes=*/100);
    assert_true(write_to_reserve("in segment 0"));

    assert_true(journal_drop(fixture.journal, /*segment=*/0, &fixture.err));
    EXPECT_REPLAY("[in segment 0]");

    assert_true(journal_drop(fixture.journal, /*segment=*/1, &fixture.err));
    lose_unsynced_data();
    EXPECT_REPLAY("");
    assert_int_equal(fixture.stats.lost_bytes, 0);
}

static void record_whose_sync_failed_is_erased_from_the_reserve(void **state)
{
    (void)state;
    open_on_full_disk(/*reserve_bytes=*/100);

    /* The first sync is that of the segment. */
    inject_faults(
        (struct memfs_faults){ .capacity_bytes = memfs_bytes(fixture.disk), .fail_sync_at = 2 });
    assert_false(write_to_reserve("rejected"));

    EXPECT_REPLAY("");
}

/* Simulates a partial write by putting four stray bytes after the only record of the reserve, the
 * preallocated file for a full disk. `reserve` points into fixture.file, so it includes the
 * change. */
static void torn_record_in_the_reserve_is_counted_and_erased(void **state)
{
    (void)state;
    open_on_full_disk(/*reserve_bytes=*/100);
    assert_true(write_to_reserve("a"));
    const struct str reserve = file_contents("data/reserve");
    memcpy(fixture.file.p + frame_bytes("a"), "torn", 4);
    memfs_put(fixture.disk, STR("data/reserve"), reserve);

    EXPECT_REPLAY("[a]");

    assert_int_equal(fixture.stats.lost_bytes, 4);
    assert_false(str_contains(file_contents("data/reserve"), STR("torn")));
}

static void sync_failure_of_the_reserve_at_open_is_logged(void **state)
{
    (void)state;
    open_on_full_disk(/*reserve_bytes=*/100);
    assert_true(write_to_reserve("a"));
    lose_unsynced_data();
    inject_faults((struct memfs_faults){ .fail_sync_at = 2 }); /* The segment is synced first. */

    const char *text = open_journal_and_read_log();

    assert_non_null(strstr(text, "msg=\"Failed to sync journal reserve\" file=data/reserve"));
}

/* ---- Two threads ---- */

enum handoff_state { HANDOFF_EMPTY, HANDOFF_TO_WRITE, HANDOFF_DONE, HANDOFF_CLOSED };

/* Passes one batch from the owner to the disk thread and back. */
static struct {
    pthread_mutex_t lock; /* Protects state. */
    pthread_cond_t changed;
    enum handoff_state state;
    struct journal_batch batch;
} handoff = { .lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER };

static void set_handoff_state(enum handoff_state state)
{
    pthread_mutex_lock(&handoff.lock);
    handoff.state = state;
    pthread_cond_broadcast(&handoff.changed);
    pthread_mutex_unlock(&handoff.lock);
}

static enum handoff_state get_handoff_state(void)
{
    pthread_mutex_lock(&handoff.lock);
    const enum handoff_state state = handoff.state;
    pthread_mutex_unlock(&handoff.lock);
    return state;
}

static enum handoff_state wait_for_either(enum handoff_state one, enum handoff_state other)
{
    pthread_mutex_lock(&handoff.lock);
    while (handoff.state != one && handoff.state != other)
        pthread_cond_wait(&handoff.changed, &handoff.lock);
    const enum handoff_state state = handoff.state;
    pthread_mutex_unlock(&handoff.lock);
    return state;
}

static void *run_disk_thread(void *journal)
{
    while (wait_for_either(HANDOFF_TO_WRITE, HANDOFF_CLOSED) == HANDOFF_TO_WRITE) {
        struct err err;
        const bool ok = journal_write(journal, &handoff.batch, /*sync=*/true, &err);
        ASSERT(ok == handoff.batch.written);
        set_handoff_state(HANDOFF_DONE);
    }
    return NULL;
}

/* Takes back a finished batch and hands over the next, unless the disk thread is busy. */
static void exchange_batches(void)
{
    const enum handoff_state state = get_handoff_state();
    if (state == HANDOFF_TO_WRITE)
        return;
    if (state == HANDOFF_DONE)
        journal_done(fixture.journal, &handoff.batch);
    const bool has_batch = journal_next_batch(fixture.journal, &handoff.batch);
    set_handoff_state(has_batch ? HANDOFF_TO_WRITE : HANDOFF_EMPTY);
}

static void append_number(uint64_t number)
{
    char text[24];
    snprintf(text, sizeof text, "%llu", (unsigned long long)number);
    append(text);
}

/* The owner goes on appending while the disk thread writes, also when some writes fail. */
static void owner_and_disk_thread_share_only_the_batch(void **state)
{
    (void)state;
    pthread_t disk_thread;
    open_journal();
    inject_faults(
        (struct memfs_faults){ .fail_write_at = 3, .fail_write_keep = 7, .fail_writes = 2 });
    assert_int_equal(pthread_create(&disk_thread, NULL, run_disk_thread, fixture.journal), 0);

    struct buf expected = { 0 };
    for (unsigned number = 1; number <= 600; number++) {
        append_number(number);
        buf_printf(&expected, "[%u]", number);
        if (number % 100 == 0)
            journal_rotate(fixture.journal);
        exchange_batches();
    }
    while (journal_buffered_bytes(fixture.journal) > 0) {
        wait_for_either(HANDOFF_EMPTY, HANDOFF_DONE);
        exchange_batches();
    }
    set_handoff_state(HANDOFF_CLOSED);
    pthread_join(disk_thread, NULL);

    lose_unsynced_data();
    EXPECT_REPLAY(expected.p);
    buf_deinit(&expected);
}

/* ---- A crash at every operation ---- */

/* How far a workload got. Its records are numbered from 1. */
struct progress {
    uint64_t last_appended, last_synced, last_in_snapshot;
};

/* Appends, syncs and drops at random for 12 rounds, or until the disk stops. */
static struct progress run_random_workload(uint64_t seed)
{
    struct progress progress = { 0 };
    struct rng rng;
    rng_seed(&rng, seed);
    open_journal();

    for (int round = 0; round < 12; round++) {
        for (uint64_t records = rng_below(&rng, 4); records > 0; records--)
            append_number(++progress.last_appended);
        if (!try_flush(WITH_SYNC))
            break;
        progress.last_synced = progress.last_appended;

        if (rng_below(&rng, 4) == 0) {
            progress.last_in_snapshot = progress.last_appended;
            if (!drop_all_segments())
                break;
        }
    }
    close_journal();
    return progress;
}

/* Returns true if every synced record after the snapshot is replayed, in order and without gaps. */
static bool replays_all_synced_records(struct progress progress)
{
    struct str rest = str_c(replay_from_disk()), record;
    uint64_t previous = 0;
    while (rest.n && str_split(&rest, ']', &record)) {
        uint64_t number;
        assert_true(num_parse_u64(str_trim_set(record, STR("[")), 10, &number));
        const uint64_t expected = (previous ? previous : progress.last_in_snapshot) + 1;
        if (number > progress.last_in_snapshot && number != expected)
            return false;
        previous = number;
    }
    return previous >= progress.last_synced || progress.last_synced <= progress.last_in_snapshot;
}

/* For each of eight random workloads, the disk stops after 1, 2, 3, ... operations and loses power.
 * Every record that was synced and is not in a snapshot must be replayed. */
static void synced_records_survive_a_crash_at_every_operation(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 8; seed++) {
        bool workload_finished = false;
        for (uint64_t operations = 1; !workload_finished; operations++) {
            tear_down(NULL);
            set_up(NULL);
            inject_faults((struct memfs_faults){ .stop_after_ops = operations });
            const struct progress progress = run_random_workload(seed);
            workload_finished = memfs_ops(fixture.disk) < operations;

            /* Two of three power failures keep a random part of the unsynced data. */
            struct rng rng;
            rng_seed(&rng, seed * 1000 + operations);
            memfs_crash(fixture.disk, operations % 3 ? &rng : NULL);

            if (!replays_all_synced_records(progress))
                fail_msg("seed %d, crash after %d operations: replayed %s", (int)seed,
                         (int)operations, buf_view(&fixture.replayed).p);
        }
    }
}

/* ---- Individual file system calls ---- */

/* Records the journal's calls to the file system, and makes some of them fail. */
static struct {
    struct fs real;
    struct buf calls;
    const char *failures[4]; /* The names of the calls that fail, in this order. */
    size_t failures_count, failures_done;
} spy;

/* Makes the next call of this name fail, once the earlier failures have occurred. */
static void fail_next_call(const char *name)
{
    spy.failures[spy.failures_count++] = name;
}

/* Returns false if the call must fail. */
static bool record_call(const char *name, struct err *err)
{
    buf_printf(&spy.calls, "%s%s", spy.calls.n ? ", " : "", name);
    if (spy.failures_done == spy.failures_count ||
        strcmp(spy.failures[spy.failures_done], name) != 0)
        return true;

    spy.failures_done++;
    buf_c(&spy.calls, " (fails)");
    return err_set(err, ERR_IO, "injected failure");
}

static bool spy_open(struct fs *fs, struct str path, unsigned flags, struct fs_file **file,
                     struct err *err)
{
    char name[64] = "open";
    if (flags & FS_CREATE)
        snprintf(name, sizeof name, "create %.*s", STR_ARG(str_from(path, strlen("data/"))));
    return record_call(name, err) && spy.real.open(fs, path, flags, file, err);
}

static bool spy_write(struct fs *fs, struct fs_file *file, uint64_t offset, const void *bytes,
                      size_t size, struct err *err)
{
    return record_call("write", err) && spy.real.write(fs, file, offset, bytes, size, err);
}

static bool spy_sync(struct fs *fs, struct fs_file *file, struct err *err)
{
    return record_call("sync", err) && spy.real.sync(fs, file, err);
}

static bool spy_truncate(struct fs *fs, struct fs_file *file, uint64_t size, struct err *err)
{
    return record_call("truncate", err) && spy.real.truncate(fs, file, size, err);
}

static bool spy_map(struct fs *fs, struct fs_file *file, struct fs_map *map, struct err *err)
{
    return record_call("map", err) && spy.real.map(fs, file, map, err);
}

static bool spy_sync_dir(struct fs *fs, struct str path, struct err *err)
{
    return record_call("sync_dir", err) && spy.real.sync_dir(fs, path, err);
}

static bool spy_remove(struct fs *fs, struct str path, struct err *err)
{
    return record_call("remove", err) && spy.real.remove(fs, path, err);
}

static bool spy_list(struct fs *fs, struct str path, struct buf *out, struct err *err)
{
    return record_call("list", err) && spy.real.list(fs, path, out, err);
}

/* Wraps the file system's functions, for EXPECT_FS_CALLS() and fail_next_call(). */
static void spy_on_file_system(void)
{
    struct fs *fs = memfs_fs(fixture.disk);
    spy.real = *fs;
    spy.failures_count = 0;
    spy.failures_done = 0;
    buf_reset(&spy.calls);

    fs->open = spy_open;
    fs->write = spy_write;
    fs->sync = spy_sync;
    fs->truncate = spy_truncate;
    fs->map = spy_map;
    fs->sync_dir = spy_sync_dir;
    fs->remove = spy_remove;
    fs->list = spy_list;
}

/* Compares the calls since the previous expectation. */
#define EXPECT_FS_CALLS(expected)                                                                  \
    (assert_string_equal(buf_view(&spy.calls).p, expected), buf_reset(&spy.calls))

#define EXPECT_REPLAY_STATS(...) expect_replay_stats((struct journal_stats){ __VA_ARGS__ })
static void expect_replay_stats(struct journal_stats expected)
{
    assert_int_equal(fixture.stats.segments, expected.segments);
    assert_int_equal(fixture.stats.records, expected.records);
    assert_int_equal(fixture.stats.lost_bytes, expected.lost_bytes);
}

static void spy_on_empty_journal(void)
{
    spy_on_file_system();
    open_journal();
    EXPECT_FS_CALLS("list");
    EXPECT_REPLAY_STATS(.segments = 0, .records = 0, .lost_bytes = 0);
}

/* Appends one record and writes it, together with those of earlier failed writes. */
static bool append_and_write(enum sync_mode mode)
{
    append("x");
    return try_flush(mode);
}

/* The first sync_dir makes the names of earlier segments durable, and the second that of the new
 * one. Opening the journal lists the directory, and opens, maps and syncs each segment. */
static void only_unsynced_data_is_synced(void **state)
{
    (void)state;
    spy_on_empty_journal();

    assert_true(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("sync_dir, create journal.0, write, sync, sync_dir");

    assert_true(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("write, sync");

    assert_true(append_and_write(WITHOUT_SYNC));
    EXPECT_FS_CALLS("write");

    assert_true(sync_journal());
    EXPECT_FS_CALLS("sync");

    assert_true(sync_journal());
    EXPECT_FS_CALLS("");

    assert_true(try_reopen_journal());
    EXPECT_FS_CALLS("list, open, map, sync");
    EXPECT_REPLAY_STATS(.segments = 1, .records = 3, .lost_bytes = 0);
}

/* After the rotation, "sync, sync_dir" makes journal.0 and its name durable before journal.1
 * exists. Reopening lists the directory, and opens, maps and syncs each of the two segments. */
static void old_segment_is_synced_before_the_next_is_created(void **state)
{
    (void)state;
    spy_on_empty_journal();

    assert_true(append_and_write(WITHOUT_SYNC));
    EXPECT_FS_CALLS("sync_dir, create journal.0, write");

    assert_int_equal(journal_rotate(fixture.journal), 1);
    assert_true(append_and_write(WITHOUT_SYNC));
    EXPECT_FS_CALLS("sync, sync_dir, create journal.1, write");

    assert_true(sync_journal());
    EXPECT_FS_CALLS("sync, sync_dir");

    assert_true(try_reopen_journal());
    EXPECT_FS_CALLS("list, open, map, sync, open, map, sync");
    EXPECT_REPLAY_STATS(.segments = 2, .records = 2, .lost_bytes = 0);
}

/* An earlier process may have left unsynced file names, so a new journal syncs the directory even
 * without records. The first write then needs no sync_dir before it creates its segment. */
static void first_sync_covers_the_directory(void **state)
{
    (void)state;
    spy_on_empty_journal();

    assert_true(sync_journal());
    EXPECT_FS_CALLS("sync_dir");

    assert_true(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("create journal.0, write, sync, sync_dir");
}

/* Each append_and_write() adds one record. The first stays buffered when its segment cannot be
 * created, so the second call writes both. */
static void failed_creation_of_a_segment_is_retried(void **state)
{
    (void)state;
    spy_on_empty_journal();
    fail_next_call("create journal.0");

    assert_false(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("sync_dir, create journal.0 (fails)");
    EXPECT_ERROR("journal: injected failure");

    assert_true(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("create journal.0, write, sync, sync_dir");

    assert_true(try_reopen_journal());
    EXPECT_FS_CALLS("list, open, map, sync");
    EXPECT_REPLAY_STATS(.segments = 1, .records = 2, .lost_bytes = 0);
}

/* A failed write may leave a partial record, which would hide all later ones from a replay. The
 * next write includes the failed record, so both are replayed. */
static void failed_write_is_truncated_and_retried(void **state)
{
    (void)state;
    spy_on_empty_journal();
    fail_next_call("write");

    assert_false(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("sync_dir, create journal.0, write (fails), truncate, sync, sync_dir");
    EXPECT_ERROR("journal: injected failure");

    assert_true(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("write, sync");

    assert_true(try_reopen_journal());
    EXPECT_FS_CALLS("list, open, map, sync");
    EXPECT_REPLAY_STATS(.segments = 1, .records = 2, .lost_bytes = 0);
}

/* A failed write may leave a partial record, which must be truncated before anything follows it.
 * The second write includes the failed record, so two records are replayed. */
static void failed_truncation_is_repeated_before_the_next_write(void **state)
{
    (void)state;
    spy_on_empty_journal();
    fail_next_call("write");
    fail_next_call("truncate");

    assert_false(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("sync_dir, create journal.0, write (fails), truncate (fails)");
    EXPECT_ERROR("journal: injected failure");

    assert_true(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("truncate, write, sync, sync_dir");

    assert_true(try_reopen_journal());
    EXPECT_FS_CALLS("list, open, map, sync");
    EXPECT_REPLAY_STATS(.segments = 1, .records = 2, .lost_bytes = 0);
}

/* A failed write may leave a partial record, which would hide later ones from a replay. Its
 * truncation fails twice. The third attempt succeeds and writes the records of all three calls. */
static void nothing_is_written_while_truncation_fails(void **state)
{
    (void)state;
    spy_on_empty_journal();
    fail_next_call("write");
    fail_next_call("truncate");
    fail_next_call("truncate");

    assert_false(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("sync_dir, create journal.0, write (fails), truncate (fails)");
    EXPECT_ERROR("journal: injected failure");

    assert_false(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("truncate (fails)");
    EXPECT_ERROR("journal: injected failure");

    assert_true(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("truncate, write, sync, sync_dir");

    assert_true(try_reopen_journal());
    EXPECT_FS_CALLS("list, open, map, sync");
    EXPECT_REPLAY_STATS(.segments = 1, .records = 3, .lost_bytes = 0);
}

/* The truncation leaves the segment empty, so the failed sync cannot have damaged anything in
 * it. */
static void failed_sync_of_the_first_batch_keeps_the_segment(void **state)
{
    (void)state;
    spy_on_empty_journal();
    fail_next_call("sync");

    assert_false(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("sync_dir, create journal.0, write, sync (fails), truncate, sync, sync_dir");
    EXPECT_ERROR("journal: injected failure");

    assert_true(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("write, sync");

    assert_true(try_reopen_journal());
    EXPECT_FS_CALLS("list, open, map, sync");
    EXPECT_REPLAY_STATS(.segments = 1, .records = 2, .lost_bytes = 0);
}

/* A record is not durable until the directory entry of its segment is. The failures are injected in
 * order, so the first sync_dir, which precedes the write, succeeds. */
static void failed_sync_of_a_new_segments_name_fails_the_batch(void **state)
{
    (void)state;
    spy_on_empty_journal();
    fail_next_call("write");
    fail_next_call("sync_dir");
    fail_next_call("sync_dir");

    assert_true(sync_journal());
    EXPECT_FS_CALLS("sync_dir");

    assert_false(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("create journal.0, write (fails), truncate, sync, sync_dir (fails)");
    EXPECT_ERROR("journal: injected failure");

    assert_false(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("write, sync, sync_dir (fails), truncate, sync, sync_dir");
    EXPECT_ERROR("journal: injected failure");

    assert_true(try_reopen_journal());
    EXPECT_FS_CALLS("list, open, map, sync");
    EXPECT_REPLAY_STATS(.segments = 1, .records = 0, .lost_bytes = 0);
}

/* A new journal syncs the directory before it creates a segment. If that fails, the record stays
 * buffered, and the next call starts over and writes both records. */
static void failed_first_directory_sync_is_retried(void **state)
{
    (void)state;
    spy_on_empty_journal();
    fail_next_call("sync_dir");

    assert_false(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("sync_dir (fails)");
    EXPECT_ERROR("journal: injected failure");

    assert_true(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("sync_dir, create journal.0, write, sync, sync_dir");

    assert_true(try_reopen_journal());
    EXPECT_FS_CALLS("list, open, map, sync");
    EXPECT_REPLAY_STATS(.segments = 1, .records = 2, .lost_bytes = 0);
}

/* The failed sync may have lost the earlier record and left a hole. Records after a hole could not
 * be replayed, so the retry uses a new segment. */
static void failed_sync_of_a_later_batch_abandons_the_segment(void **state)
{
    (void)state;
    spy_on_empty_journal();
    fail_next_call("sync");

    assert_true(append_and_write(WITHOUT_SYNC));
    EXPECT_FS_CALLS("sync_dir, create journal.0, write");

    assert_false(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("write, sync (fails), truncate, sync, sync_dir");
    EXPECT_ERROR("journal: injected failure");

    assert_true(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("create journal.1, write, sync, sync_dir");

    assert_true(try_reopen_journal());
    EXPECT_FS_CALLS("list, open, map, sync, open, map, sync");
    EXPECT_REPLAY_STATS(.segments = 2, .records = 3, .lost_bytes = 0);
}

/* A failed sync may leave a hole in the segment. The next batch is refused without any I/O, and its
 * retry uses a new segment. */
static void failed_periodic_sync_abandons_the_segment(void **state)
{
    (void)state;
    spy_on_empty_journal();
    fail_next_call("sync");

    assert_true(append_and_write(WITHOUT_SYNC));
    EXPECT_FS_CALLS("sync_dir, create journal.0, write");

    assert_false(sync_journal());
    EXPECT_FS_CALLS("sync (fails)");
    EXPECT_ERROR("journal: injected failure");

    assert_false(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("");
    EXPECT_ERROR("journal: an earlier sync of this segment failed");

    assert_true(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("sync, sync_dir, create journal.1, write, sync, sync_dir");

    assert_true(try_reopen_journal());
    EXPECT_FS_CALLS("list, open, map, sync, open, map, sync");
    EXPECT_REPLAY_STATS(.segments = 2, .records = 3, .lost_bytes = 0);
}

/* After the rotation, the sync of journal.0 fails. The write to journal.1 must still succeed. There
 * is no power failure, so both records are replayed. */
static void failed_sync_of_the_old_segment_does_not_block_the_new(void **state)
{
    (void)state;
    spy_on_empty_journal();
    fail_next_call("sync");

    assert_true(append_and_write(WITHOUT_SYNC));
    EXPECT_FS_CALLS("sync_dir, create journal.0, write");

    assert_int_equal(journal_rotate(fixture.journal), 1);
    assert_true(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("sync (fails), create journal.1, write, sync, sync_dir");

    assert_true(try_reopen_journal());
    EXPECT_FS_CALLS("list, open, map, sync, open, map, sync");
    EXPECT_REPLAY_STATS(.segments = 2, .records = 2, .lost_bytes = 0);
}

/* The failed record is assigned to segment 1, so the rotation returns 2 for the records after
 * it. */
static void rotation_after_a_failure_skips_the_segment_of_the_retry(void **state)
{
    (void)state;
    spy_on_empty_journal();
    fail_next_call("sync");

    assert_true(append_and_write(WITHOUT_SYNC));
    EXPECT_FS_CALLS("sync_dir, create journal.0, write");

    assert_false(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("write, sync (fails), truncate, sync, sync_dir");
    EXPECT_ERROR("journal: injected failure");

    assert_int_equal(journal_rotate(fixture.journal), 2);
    assert_true(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS(
        "create journal.1, write, sync, sync_dir, create journal.2, write, sync, sync_dir");

    assert_true(try_reopen_journal());
    EXPECT_FS_CALLS("list, open, map, sync, open, map, sync, open, map, sync");
    EXPECT_REPLAY_STATS(.segments = 3, .records = 3, .lost_bytes = 0);
}

/* A drop deletes the segments that a snapshot has made unnecessary. */
static void failed_removal_is_repeated_by_the_next_drop(void **state)
{
    (void)state;
    spy_on_empty_journal();
    fail_next_call("remove");

    assert_true(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("sync_dir, create journal.0, write, sync, sync_dir");

    assert_int_equal(journal_rotate(fixture.journal), 1);
    assert_true(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("create journal.1, write, sync, sync_dir");

    assert_false(drop_all_segments());
    EXPECT_FS_CALLS("list, remove (fails)");
    EXPECT_ERROR("journal: injected failure");

    assert_true(drop_all_segments());
    EXPECT_FS_CALLS("list, remove, remove");

    assert_true(try_reopen_journal());
    EXPECT_FS_CALLS("list");
    EXPECT_REPLAY_STATS(.segments = 0, .records = 0, .lost_bytes = 0);
}

/* The only segment is deleted before it was synced, as after a snapshot. No file is left to sync,
 * only the directory. */
static void sync_after_a_drop_covers_only_the_directory(void **state)
{
    (void)state;
    spy_on_empty_journal();

    assert_true(append_and_write(WITHOUT_SYNC));
    EXPECT_FS_CALLS("sync_dir, create journal.0, write");

    assert_true(drop_all_segments());
    EXPECT_FS_CALLS("list, remove");

    assert_true(sync_journal());
    EXPECT_FS_CALLS("sync_dir");

    assert_true(try_reopen_journal());
    EXPECT_FS_CALLS("list");
    EXPECT_REPLAY_STATS(.segments = 0, .records = 0, .lost_bytes = 0);
}

/* Another program replaces the 10-byte segment with 7 bytes. The next batch fails without writing
 * anything, and its retry uses a new segment. */
static void shortened_segment_is_detected_before_the_write(void **state)
{
    (void)state;
    spy_on_empty_journal();

    assert_true(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("sync_dir, create journal.0, write, sync, sync_dir");

    memfs_put(fixture.disk, STR("data/journal.0"), STR("garbage"));
    assert_false(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("");
    EXPECT_ERROR("journal: data/journal.0 was cut short");

    assert_true(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("create journal.1, write, sync, sync_dir");
}

static void unreadable_directory_fails_open(void **state)
{
    (void)state;
    spy_on_file_system();
    fail_next_call("list");

    assert_false(try_reopen_journal());
    EXPECT_FS_CALLS("list (fails)");
    EXPECT_ERROR("injected failure");
    EXPECT_REPLAY_STATS(.segments = 0, .records = 0, .lost_bytes = 0);
}

static void garbage_segment_is_truncated_at_open(void **state)
{
    (void)state;
    memfs_put(fixture.disk, STR("data/journal.0"), STR("garbage"));
    spy_on_file_system();

    assert_true(try_reopen_journal());
    EXPECT_FS_CALLS("list, open, map, truncate, sync");
    EXPECT_REPLAY_STATS(.segments = 1, .records = 0, .lost_bytes = strlen("garbage"));
}

/* The first open is for writing. After the read-only one, the garbage cannot be truncated. */
static void unwritable_segment_is_opened_read_only(void **state)
{
    (void)state;
    memfs_put(fixture.disk, STR("data/journal.0"), STR("garbage"));
    spy_on_file_system();
    fail_next_call("open");

    assert_true(try_reopen_journal());
    EXPECT_FS_CALLS("list, open (fails), open, map, sync");
    EXPECT_REPLAY_STATS(.segments = 1, .records = 0, .lost_bytes = strlen("garbage"));
}

/* Both the open for writing and the read-only fallback fail. */
static void unreadable_segment_fails_open(void **state)
{
    (void)state;
    memfs_put(fixture.disk, STR("data/journal.0"), STR("garbage"));
    spy_on_file_system();
    fail_next_call("open");
    fail_next_call("open");

    assert_false(try_reopen_journal());
    EXPECT_FS_CALLS("list, open (fails), open (fails)");
    EXPECT_ERROR("journal segment data/journal.0: injected failure");
    EXPECT_REPLAY_STATS(.segments = 0, .records = 0, .lost_bytes = 0);
}

static void failed_mapping_fails_open(void **state)
{
    (void)state;
    memfs_put(fixture.disk, STR("data/journal.0"), STR("garbage"));
    spy_on_file_system();
    fail_next_call("map");

    assert_false(try_reopen_journal());
    EXPECT_FS_CALLS("list, open, map (fails)");
    EXPECT_ERROR("journal segment data/journal.0: injected failure");
    EXPECT_REPLAY_STATS(.segments = 0, .records = 0, .lost_bytes = 0);
}

static void failed_sync_does_not_fail_open(void **state)
{
    (void)state;
    memfs_put(fixture.disk, STR("data/journal.0"), STR("garbage"));
    spy_on_file_system();
    fail_next_call("sync");

    assert_true(try_reopen_journal());
    EXPECT_FS_CALLS("list, open, map, truncate, sync (fails)");
    EXPECT_REPLAY_STATS(.segments = 1, .records = 0, .lost_bytes = strlen("garbage"));
}

/* journal_rotate() returns the number of the next segment. A drop, which follows a snapshot,
 * deletes all segments before a rotation. */
static void drop_removes_all_earlier_segments(void **state)
{
    (void)state;
    spy_on_empty_journal();

    assert_true(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("sync_dir, create journal.0, write, sync, sync_dir");

    assert_int_equal(journal_rotate(fixture.journal), 1);
    assert_true(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("create journal.1, write, sync, sync_dir");

    assert_true(drop_all_segments());
    EXPECT_FS_CALLS("list, remove, remove");

    assert_true(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("create journal.2, write, sync, sync_dir");
}

static void failed_creation_after_a_rotation_is_retried(void **state)
{
    (void)state;
    spy_on_empty_journal();
    fail_next_call("create journal.1");

    assert_true(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("sync_dir, create journal.0, write, sync, sync_dir");

    assert_int_equal(journal_rotate(fixture.journal), 1);
    assert_false(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("create journal.1 (fails)");
    EXPECT_ERROR("journal: injected failure");

    assert_true(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("create journal.1, write, sync, sync_dir");
}

static void drop_removes_the_open_segment(void **state)
{
    (void)state;
    spy_on_empty_journal();

    assert_true(append_and_write(WITH_SYNC));
    EXPECT_FS_CALLS("sync_dir, create journal.0, write, sync, sync_dir");

    assert_true(drop_all_segments());
    EXPECT_FS_CALLS("list, remove");
}

static void failed_truncation_fails_open(void **state)
{
    (void)state;
    memfs_put(fixture.disk, STR("data/journal.0"), STR("garbage"));
    spy_on_file_system();
    fail_next_call("truncate");

    assert_false(try_reopen_journal());
    EXPECT_FS_CALLS("list, open, map, truncate (fails)");
    EXPECT_ERROR("journal segment data/journal.0: injected failure");
    EXPECT_REPLAY_STATS(.segments = 0, .records = 0, .lost_bytes = strlen("garbage"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        JOURNAL_TEST(records_are_replayed_in_order_with_their_types),
        JOURNAL_TEST(segments_replay_in_numeric_order),
        JOURNAL_TEST(only_canonical_names_are_segments),
        JOURNAL_TEST(torn_tail_is_truncated_and_counted),
        JOURNAL_TEST(corrupt_byte_loses_frame_or_rest_of_segment),
        JOURNAL_TEST(replay_error_fails_open_and_keeps_the_records),
        JOURNAL_TEST(segment_reports_its_version_or_else_version_1),
        JOURNAL_TEST(replayed_records_survive_power_failure),
        JOURNAL_TEST(sync_failure_at_open_is_logged),
        JOURNAL_TEST(batch_reports_the_ticket_of_its_last_record),
        JOURNAL_TEST(one_batch_is_outstanding_and_is_reissued_if_unwritten),
        JOURNAL_TEST(batch_is_synced_once_by_its_write_or_the_next_sync),
        JOURNAL_TEST(sync_covers_all_earlier_records_and_segments),
        JOURNAL_TEST(buffering_allocates_nothing_in_steady_state),
        JOURNAL_TEST(rotation_starts_a_segment_unless_the_current_one_is_empty),
        JOURNAL_TEST(drop_removes_only_the_records_before_the_rotation),
        JOURNAL_TEST(appended_record_of_a_dropped_segment_is_not_written),
        JOURNAL_TEST(lower_drop_does_not_revive_segments),
        JOURNAL_TEST(full_segment_starts_a_new_one),
        JOURNAL_TEST(segment_is_filled_to_its_exact_limit),
        JOURNAL_TEST(full_buffer_rejects_records_until_written),
        JOURNAL_TEST(record_over_64_mib_is_rejected),
        JOURNAL_TEST(open_rejects_more_than_100000_segments),
        JOURNAL_TEST(full_disk_causes_no_corruption_and_recovers),
        JOURNAL_TEST(batch_whose_sync_failed_is_written_again),
        JOURNAL_TEST(failed_sync_starts_a_new_segment),
        JOURNAL_TEST(failures_across_a_rotation_keep_the_order),
        JOURNAL_TEST(externally_modified_segment_is_abandoned),
        JOURNAL_TEST(repeated_failures_start_only_one_new_segment),
        JOURNAL_TEST(requeued_records_count_towards_the_segment_limit),
        JOURNAL_TEST(read_returns_large_frames_and_skips_a_removed_segment),
        JOURNAL_TEST(resumed_journal_keeps_the_segments_of_its_predecessor),
        JOURNAL_TEST(reserve_is_allocated_at_open_and_again_by_a_drop),
        JOURNAL_TEST(reserve_accepts_records_of_its_type_until_it_is_full),
        JOURNAL_TEST(reserve_is_emptied_when_its_segment_is_dropped),
        JOURNAL_TEST(record_whose_sync_failed_is_erased_from_the_reserve),
        JOURNAL_TEST(torn_record_in_the_reserve_is_counted_and_erased),
        JOURNAL_TEST(sync_failure_of_the_reserve_at_open_is_logged),
        JOURNAL_TEST(owner_and_disk_thread_share_only_the_batch),
        JOURNAL_TEST(synced_records_survive_a_crash_at_every_operation),
        JOURNAL_TEST(only_unsynced_data_is_synced),
        JOURNAL_TEST(old_segment_is_synced_before_the_next_is_created),
        JOURNAL_TEST(first_sync_covers_the_directory),
        JOURNAL_TEST(failed_creation_of_a_segment_is_retried),
        JOURNAL_TEST(failed_write_is_truncated_and_retried),
        JOURNAL_TEST(failed_truncation_is_repeated_before_the_next_write),
        JOURNAL_TEST(nothing_is_written_while_truncation_fails),
        JOURNAL_TEST(failed_sync_of_the_first_batch_keeps_the_segment),
        JOURNAL_TEST(failed_sync_of_a_new_segments_name_fails_the_batch),
        JOURNAL_TEST(failed_first_directory_sync_is_retried),
        JOURNAL_TEST(failed_sync_of_a_later_batch_abandons_the_segment),
        JOURNAL_TEST(failed_periodic_sync_abandons_the_segment),
        JOURNAL_TEST(failed_sync_of_the_old_segment_does_not_block_the_new),
        JOURNAL_TEST(rotation_after_a_failure_skips_the_segment_of_the_retry),
        JOURNAL_TEST(failed_removal_is_repeated_by_the_next_drop),
        JOURNAL_TEST(sync_after_a_drop_covers_only_the_directory),
        JOURNAL_TEST(shortened_segment_is_detected_before_the_write),
        JOURNAL_TEST(unreadable_directory_fails_open),
        JOURNAL_TEST(garbage_segment_is_truncated_at_open),
        JOURNAL_TEST(unwritable_segment_is_opened_read_only),
        JOURNAL_TEST(unreadable_segment_fails_open),
        JOURNAL_TEST(failed_mapping_fails_open),
        JOURNAL_TEST(failed_sync_does_not_fail_open),
        JOURNAL_TEST(drop_removes_all_earlier_segments),
        JOURNAL_TEST(failed_creation_after_a_rotation_is_retried),
        JOURNAL_TEST(drop_removes_the_open_segment),
        JOURNAL_TEST(failed_truncation_fails_open),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
