/* Loads the head at startup without exceeding its memory budget. After a clean shutdown, the
 * snapshot is tried first (head/snapshot_int.h).
 *
 * The WAL can hold more series than the budget allows. It still has the records of series that left
 * the head hours ago, and it may have been written under a larger limit. Running out of memory in
 * replay would repeat at every start, and dropping series would lose confirmed samples. The load
 * therefore has up to three attempts, and each starts with an empty head:
 *
 * 1. Replay everything. This nearly always succeeds.
 * 2. Find the series that have samples outside of the blocks, and replay only those. The head held
 *    all of them before the restart, so they fit unless the limit was lowered or this attempt has
 *    failed before.
 * 3. Replay those series in parts that fit, and write each part to blocks. Then start without any
 *    series. An agent has no blocks and only skips the series, which remote write still finds in
 *    the WAL.
 *
 * The blocks of step 3 are marked as holding selected series, so they do not move the time at which
 * replay begins. Once they are published, the series are marked as removed in the WAL. Later starts
 * would otherwise write them again, including the samples that were deleted in the meantime. A
 * crash in between causes only duplicates, which queries ignore and compaction removes. */
#include "tsdb/db_int.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "tsdb/head/snapshot_int.h"

/* Replaces the head by an empty one with the given options. The counts of repairs are kept. */
static void reset_head(struct tsdb *db, const struct tsdb_options *options)
{
    const uint64_t mmap_corruptions = counter_get(&db->head.stats.mmap_corruptions);
    const uint64_t wal_corruptions = counter_get(&db->head.stats.wal_corruptions);
    const uint64_t snapshot_errors = counter_get(&db->head.stats.snapshot_errors);
    head_deinit(&db->head);
    head_init(&db->head, options, tsdb_dir(db));
    counter_add(&db->head.stats.mmap_corruptions, mmap_corruptions);
    counter_add(&db->head.stats.wal_corruptions, wal_corruptions);
    counter_add(&db->head.stats.snapshot_errors, snapshot_errors);
}

/* Returns the options for a replay that changes no file and reports no progress. */
static struct tsdb_options read_only_options(const struct tsdb *db)
{
    struct tsdb_options options = db->options;
    options.read_only = true;
    options.replay = NULL;
    options.exemplars_max = 0;
    return options;
}

/* Returns the numbers of the survey's groups in ascending order. The caller frees the array. */
static uint64_t *sorted_groups(const struct replay_survey *survey)
{
    uint64_t *groups = mem_alloc_array(survey->live.table.count, sizeof *groups);
    size_t n = 0;
    for (size_t i = 0; int_map64_next(&survey->live, &i) != 0;)
        groups[n++] = int_map64_key_at(&survey->live, i);
    mem_sort(groups, n, sizeof *groups, mem_compare_u64);
    return groups;
}

/* Writes all surveyed series to blocks. A part that does not fit is halved. */
static bool write_in_parts(struct tsdb *db, const struct replay_survey *survey, int64_t min_valid,
                           wall_ms now, struct err *err)
{
    const size_t n = survey->live.table.count;
    uint64_t *groups = sorted_groups(survey);
    struct block_batch batch = { 0 };
    bool ok = true;

    for (size_t done = 0, part = (n + 1) / 2; ok && done < n;) {
        part = min_size(part, n - done);

        /* A single group cannot be divided, so it is loaded whatever its size. */
        struct tsdb_options options = read_only_options(db);
        if (part == 1)
            options.series_max_bytes = 0;
        reset_head(db, &options);

        const struct replay_filter filter = { survey, groups[done], groups[done + part - 1] + 1 };
        if (head_replay(&db->head, min_valid, &filter, err)) {
            ok = tsdb_copy_head_to_blocks(db, now, tsdb_dir(db), &batch, err);
            done += part;
        } else {
            /* Retry with fewer groups if the budget was exceeded. Any other error ends the loop. */
            ok = db->head.replay_overflowed;
            part = (part + 1) / 2;
        }
    }

    mem_free(groups);
    return tsdb_publish(db, &batch, ok, err);
}

/* Writes a tombstone for all time, which replay treats as a removal, for each surveyed series. */
static bool log_removals(struct head *head, const struct replay_survey *survey, struct err *err)
{
    const struct interval all_time = { INT64_MIN, INT64_MAX };
    const struct wal_bounds no_samples = WAL_BOUNDS_NONE;
    struct buf record = { 0 };
    size_t groups_left = survey->live.table.count;
    bool ok = true;
    uint64_t bits;

    /* Prometheus needs time in proportion to its whole head for each such record, so the records
     * are large. This size still fits the smallest segment that the flags allow. */
    enum { RECORD_BYTES = 4 << 20 };

    for (size_t i = 0; ok && (bits = int_map64_next(&survey->live, &i)) != 0;) {
        const uint64_t first_ref = int_map64_key_at(&survey->live, i) * REFS_PER_GROUP;
        if (record.n == 0)
            record_begin(&record, RECORD_TOMBSTONES);
        for (unsigned bit = 0; bit < REFS_PER_GROUP; bit++)
            if (bits >> bit & 1)
                record_tombstone_item(&record, first_ref + bit, all_time);

        groups_left--;
        if (groups_left == 0 || record.n >= RECORD_BYTES) {
            const struct wal_item item = { buf_view(&record), WAL_PLAIN, &no_samples };
            ok = wal_log(&head->wal, &item, 1, err);
            buf_reset(&record);
        }
    }

    buf_deinit(&record);
    return ok;
}

/* Prevents later starts from loading the surveyed series, which are now in blocks. The head must be
 * empty. The WAL keeps their samples, because remote write may not have sent them yet. */
static bool remove_surveyed(struct head *head, const struct replay_survey *survey, struct err *err)
{
    mapper_truncate(&head->mapper, UINT32_MAX);
    if (head->has_wbl && !wal_truncate(&head->wbl, atomic_load(&head->wbl.current_segment), err))
        return false;

    /* A power failure must not restore the deleted files. Their out-of-order samples would keep a
     * removed series in the head, and each replay would drop and rewrite its new chunks. */
    if (!head->fs->sync_dir(head->fs, buf_view(&head->mapper.dir.text), err) ||
        (head->has_wbl && !head->fs->sync_dir(head->fs, buf_view(&head->wbl.dir.text), err)))
        return false;

    head->wal_has_removals = true;

    /* Only a finished segment is synced. */
    return log_removals(head, survey, err) && wal_cut(&head->wal, err) &&
           wal_maintain(&head->wal, err);
}

/* Replays only the surveyed series. If even those exceed the memory budget, writes them to blocks
 * and leaves the head empty (attempts 2 and 3 at the top of this file). */
static bool load_surveyed(struct tsdb *db, const struct replay_survey *survey, int64_t min_valid,
                          wall_ms now, struct err *err)
{
    reset_head(db, &db->options);
    if (head_replay(&db->head, min_valid, &(struct replay_filter){ survey, 0, UINT64_MAX }, err))
        return true;
    if (!db->head.replay_overflowed)
        return false;

    log_warn("The series in the WAL exceed the memory budget, starting with an empty head",
             LOG_INT("budget_bytes", db->options.series_max_bytes),
             LOG_BOOL("writing_blocks", !db->options.agent_mode));

    /* Without scraping and rules no alert would fire, so a full disk must not prevent the start.
     * The samples stay in the WAL, and the next start tries again. */
    struct err cause = { 0 };
    const bool in_blocks =
        !db->options.agent_mode && write_in_parts(db, survey, min_valid, now, &cause);
    if (!in_blocks && !db->options.agent_mode)
        log_error("Failed to write the WAL to blocks; its samples cannot be queried, and are lost "
                  "unless the server is restarted before the WAL is truncated",
                  LOG_ERR(&cause));

    reset_head(db, &db->options);

    /* The empty range of groups selects no series, but the replay still opens the WAL. */
    if (!head_replay(&db->head, min_valid, &(struct replay_filter){ survey, 0, 0 }, err))
        return false;
    db->head.differs_from_wal = !in_blocks || !remove_surveyed(&db->head, survey, &cause);
    if (in_blocks && db->head.differs_from_wal)
        log_error("Failed to mark the WAL as written to blocks; the next start replays it again",
                  LOG_ERR(&cause));
    return true;
}

/* Loads the head from its snapshot. Returns false, and leaves the head empty, if there is no usable
 * one. Snapshots are removed before anything is loaded, because this start makes them outdated, and
 * so that a crash during the load cannot repeat. */
static bool try_snapshot(struct tsdb *db, int64_t min_valid)
{
    struct head *head = &db->head;
    struct fs_file *file = NULL;
    struct err err = { 0 };
    const bool exists = db->options.snapshot_on_shutdown && fs_exists(db->fs, SNAPSHOT_PATH(head));
    bool ok = exists && db->fs->open(db->fs, SNAPSHOT_PATH(head), FS_READ, &file, &err);
    if (!db->options.read_only)
        head_snapshots_remove(head);
    if (!exists)
        return false;

    if (ok) {
        ok = head_replay_snapshot(head, min_valid, file, &err);
        db->fs->close(db->fs, file);
    }
    if (ok) {
        gauge_set(&head->stats.snapshot_loaded, 1);
        log_info("Loaded snapshot of the TSDB head", LOG_INT("series", head->series_count),
                 LOG_F64("duration_seconds", gauge_get(&head->stats.replay_seconds)));
        return true;
    }

    if (err.code == ERR_CONFLICT || head->replay_overflowed) {
        log_info("Ignoring snapshot of the TSDB head, replaying the WAL",
                 LOG_CSTR("reason", err.text));
    } else {
        counter_add(&head->stats.snapshot_errors, 1);
        log_warn("Failed to load snapshot of the TSDB head, replaying the WAL", LOG_ERR(&err));
    }
    reset_head(db, &db->options);
    return false;
}

bool tsdb_load_head(struct tsdb *db, int64_t min_valid, wall_ms now, struct err *err)
{
    if (try_snapshot(db, min_valid) || head_replay(&db->head, min_valid, /*filter=*/NULL, err))
        return true;
    if (!db->head.replay_overflowed || db->options.read_only)
        return false;

    log_info("WAL replay reached the memory budget, retrying without the series that have ended",
             LOG_INT("budget_bytes", db->options.series_max_bytes));
    const struct tsdb_options read_only = read_only_options(db);
    struct replay_survey survey;
    reset_head(db, &read_only);

    const bool ok = head_survey(&db->head, min_valid, &survey, err) &&
                    load_surveyed(db, &survey, min_valid, now, err);
    int_map64_deinit(&survey.live);
    if (ok)
        *err = (struct err){ 0 };
    return ok;
}
