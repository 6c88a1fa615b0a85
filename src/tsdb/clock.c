/* Keeps the TSDB usable when the wall clock is set back. Its newest samples are then in the future,
 * and would make it reject the current ones until the clock has caught up.
 *
 * - W1: A rewind moves every sample after the present into blocks in the directory future.<time>,
 *   which nothing reads. <time> is what the clock showed before. The earlier samples of the head go
 *   into evicted blocks (evict.c), and all series leave the head. Appenders fail meanwhile.
 * - W2: A clock that is now behind looks like one that was ahead, so nothing is deleted. Whenever
 *   the clock jumps forward before <time>, the samples of the period that it skips return. A period
 *   that it passes by running has new samples, and the old ones stay aside.
 * - W3: A block that returns does not count as in-order, so it never moves the start of replay past
 *   samples that only the head has.
 * - W4: The last reading of the clock is stored in a file, to compare it across a restart. Samples
 *   far in the future start a rewind too, which repeats one that a crash has interrupted. Replay
 *   may also find those of a complete one in the WAL. Repeating that changes no result.
 * - W5: An agent has no blocks. Its series only leave the head, and remote write still finds their
 *   samples in the WAL. */
#include "tsdb/db_int.h"

#include "base/log.h"
#include "base/minmax.h"
#include "base/num.h"
#include "tsdb/block/compact.h"

#define NAME_CLOCK  "clock"
#define NAME_FUTURE "future."

/* A smaller step of the clock is ignored, and costs the samples of that time. */
constexpr int64_t STEP_MS_MIN = 30'000;

/* Targets and senders may supply timestamps up to ten minutes ahead. Later ones show that the clock
 * was ahead, even if the file does not. */
constexpr int64_t SAMPLE_AHEAD_MS_MAX = 600'000;

/* How long older queries may delay a rewind. They then miss the samples of the head. */
constexpr int64_t READERS_WAIT_MS = 10'000;
constexpr int64_t RETRY_MS = 60'000;

/* ---- the stored reading (W4) ---- */

/* Returns 0 if the file is missing or unreadable. */
static wall_ms load_reading(struct tsdb *db)
{
    struct buf text = { 0 };
    struct err ignored = { 0 };
    int64_t reading = 0;
    const bool ok = fs_read_file(db->fs, PATH("%.*s/" NAME_CLOCK, STR_ARG(tsdb_dir(db))),
                                 /*limit_bytes=*/32, &text, &ignored) &&
                    num_parse_i64(buf_view(&text), 10, &reading);
    buf_deinit(&text);
    return ok ? max_i64(reading, 0) : 0;
}

/* Overwrites the file in place, which needs no free space. Errors are ignored, because the samples
 * reveal every step of more than ten minutes. */
static void store_reading(struct tsdb *db, wall_ms now)
{
    struct fs_file *file;
    struct err ignored = { 0 };
    db->clock.reading = now;
    if (!db->fs->open(db->fs, PATH("%.*s/" NAME_CLOCK, STR_ARG(tsdb_dir(db))), FS_WRITE | FS_CREATE,
                      &file, &ignored))
        return;

    struct buf text = { 0 };
    buf_printf(&text, "%016lld", (long long)now);
    (void)!db->fs->write(db->fs, file, 0, text.p, text.n, &ignored);
    db->fs->close(db->fs, file);
    buf_deinit(&text);
}

/* ---- blocks ---- */

/* Returns the metadata for the part of a block within [mint, maxt). It replaces the block if both
 * are in the data directory. */
static struct block_meta part_of(struct tsdb *db, wall_ms now, struct block *block, int64_t mint,
                                 int64_t maxt)
{
    struct block_meta part;
    const struct ulid ulid = tsdb_new_ulid(db, now);
    compact_meta(&block, 1, &ulid, &part);
    part.mint = max_i64(part.mint, mint);
    part.maxt = min_i64(part.maxt, maxt);
    if (block_meta_is_evicted(&block->meta))
        block_meta_set_evicted(&part);
    return part;
}

static bool move_block(struct tsdb *db, const struct block *block, struct str dir, struct err *err)
{
    const struct str from = buf_view(&block->dir.text);
    return db->fs->rename(db->fs, from, PATH("%.*s/%s", STR_ARG(dir), block->meta.ulid.text),
                          err) &&
           db->fs->sync_dir(db->fs, dir, err) && db->fs->sync_dir(db->fs, fs_dir_of(from), err);
}

/* Removes a block whose samples the data directory still has, so that retries do not add up. */
static void discard_copy(struct tsdb *db, struct str dir, const struct block_meta *meta)
{
    struct err ignored = { 0 };
    (void)!fs_remove_tree(db->fs, PATH("%.*s/%s", STR_ARG(dir), meta->ulid.text), &ignored);
}

/* ---- rewinding (W1) ---- */

/* Replaces a block by its part before `cut`, and writes the rest into `aside`. */
static bool split_block(struct tsdb *db, struct block *block, int64_t cut, struct str aside,
                        struct err *err)
{
    struct block_meta later = part_of(db, cut, block, cut, INT64_MAX);
    struct block_meta earlier = part_of(db, cut, block, INT64_MIN, cut);

    /* The head continues this range, and its block for the range must be the only one. */
    if (block_meta_is_in_order(&earlier))
        block_meta_set_evicted(&earlier);

    struct block_batch batch = { 0 };
    bool written = false;
    bool ok =
        compact_blocks(db->fs, aside, &block, 1, &later, /*stop=*/NULL, &written, err) &&
        compact_blocks(db->fs, tsdb_dir(db), &block, 1, &earlier, /*stop=*/NULL, &written, err);
    if (written || !ok) {
        block_batch_add(&batch, earlier.ulid);
        ok = tsdb_publish(db, &batch, ok, err);
    } else {
        /* No new block names the old one as its parent. */
        block->meta.deletable = true;
        ok = block_meta_write(db->fs, buf_view(&block->dir.text), &block->meta, err);
    }

    if (!ok && !block->meta.deletable)
        discard_copy(db, aside, &later);
    block_meta_deinit(&later);
    block_meta_deinit(&earlier);
    return ok;
}

static bool set_blocks_aside(struct tsdb *db, int64_t cut, struct str aside, struct err *err)
{
    struct block_list blocks = tsdb_blocks(db, cut, INT64_MAX);
    bool ok = true;

    /* The newest go first, because retention counts from them whenever a part is published. */
    for (size_t i = blocks.n; ok && i > 0; i--) {
        struct block *block = blocks.v[i - 1];
        ok = block->meta.mint >= cut ? move_block(db, block, aside, err)
                                     : split_block(db, block, cut, aside, err);
    }
    tsdb_blocks_release(&blocks);
    return ok && tsdb_reload(db, err);
}

/* Writes the in-order samples of the head to blocks: those from `cut` on into `aside`. */
static bool save_head(struct tsdb *db, int64_t cut, struct str aside, struct err *err)
{
    struct head *head = &db->head;
    const int64_t mint = max_i64(time_load(&head->mint), time_load(&head->min_valid));
    const int64_t maxt = min_i64(time_load(&head->maxt), INT64_MAX - 1);
    struct block_meta later =
        block_meta_first(tsdb_new_ulid(db, cut), max_i64(mint, cut), maxt + 1);
    block_meta_set_evicted(&later);

    bool written = false;
    const bool ok = head_write_block(head, aside, &later, &written, err) &&
                    tsdb_write_evicted_blocks(db, cut, (struct wal_bounds){ mint, cut - 1 },
                                              /*ended=*/NULL, err);
    if (!ok)
        discard_copy(db, aside, &later);
    block_meta_deinit(&later);
    return ok;
}

/* Makes the blocks hold all samples before `cut`, and no others. No appender may be open. */
static bool save_samples(struct tsdb *db, int64_t cut, struct err *err)
{
    db->last_ulid_ms = min_i64(db->last_ulid_ms, cut);
    if (!tsdb_flush_out_of_order(db, cut, err))
        return false;
    if (db->options.agent_mode)
        return true;

    const struct str aside =
        PATH("%.*s/" NAME_FUTURE "%lld", STR_ARG(tsdb_dir(db)), (long long)db->clock.left_at);
    const bool ok = db->fs->mkdir(db->fs, aside, err) &&
                    db->fs->sync_dir(db->fs, tsdb_dir(db), err) &&
                    set_blocks_aside(db, cut, aside, err) && save_head(db, cut, aside, err);

    /* Only an empty directory can be removed. */
    struct err ignored = { 0 };
    if (!db->fs->remove(db->fs, aside, &ignored) && ok)
        log_warn("The clock was set back, moved the samples after the present out of use",
                 LOG_STR("dir", aside));
    return ok;
}

static void enter_phase(struct tsdb *db, enum clock_phase phase)
{
    db->clock.phase = phase;
    db->clock.phase_ms = 0;
    atomic_store(&db->head.is_rewinding,
                 phase == CLOCK_AWAITS_APPENDERS || phase == CLOCK_AWAITS_READERS);
    if (phase == CLOCK_FOLLOWED || phase == CLOCK_AWAITS_RETRY)
        atomic_store(&db->clock.has_failed, phase == CLOCK_AWAITS_RETRY);
}

/* Carries out the steps of a rewind that need not wait. */
static void continue_rewind(struct tsdb *db, wall_ms now)
{
    struct tsdb_clock *clock = &db->clock;
    struct isolation *isolation = &db->head.isolation;

    if (clock->phase == CLOCK_AWAITS_APPENDERS && isolation_appenders_count(isolation) == 0) {
        struct err err = { 0 };
        clock->cut = min_i64(now, clock->reading) + 1;
        const bool ok = save_samples(db, clock->cut, &err);
        if (!ok)
            log_error("The clock was set back, but the samples after the present cannot be moved "
                      "out of use; current samples are rejected",
                      LOG_ERR(&err));
        clock->readers_epoch = isolation_next_epoch(isolation);
        enter_phase(db, ok ? CLOCK_AWAITS_READERS : CLOCK_AWAITS_RETRY);
    }

    if (clock->phase == CLOCK_AWAITS_READERS &&
        (isolation_readers_gone(isolation, clock->readers_epoch) ||
         clock->phase_ms >= READERS_WAIT_MS)) {
        head_rewind(&db->head, clock->cut - 1);
        enter_phase(db, CLOCK_FOLLOWED);
    }
}

/* ---- returning (W2, W3) ---- */

/* Brings the samples in [from, to) of a block that was set aside into the data directory, and sets
 * *is_changed if the block overlaps that period. */
static bool return_block(struct tsdb *db, wall_ms now, struct block *block, int64_t from,
                         int64_t to, bool *is_changed, struct err *err)
{
    if (block->meta.maxt <= from || block->meta.mint >= to)
        return true;
    *is_changed = true;
    block->meta.from_out_of_order |= block_meta_is_in_order(&block->meta);
    if (block->meta.mint >= from && block->meta.maxt <= to)
        return block_meta_write(db->fs, buf_view(&block->dir.text), &block->meta, err) &&
               move_block(db, block, tsdb_dir(db), err);

    /* The whole block may return later, and would be deleted if a part named it as its parent. */
    struct block_meta part = part_of(db, now, block, from, to);
    part.parents_count = 0;
    bool written = false;
    const bool ok =
        compact_blocks(db->fs, tsdb_dir(db), &block, 1, &part, /*stop=*/NULL, &written, err);
    block_meta_deinit(&part);
    return ok;
}

/* Calls return_block() for the blocks in a directory. Errors are logged. */
static void return_blocks(struct tsdb *db, wall_ms now, struct str aside, int64_t from, int64_t to)
{
    struct buf names = { 0 };
    struct err err = { 0 };
    struct str name;
    struct ulid ulid;
    bool is_changed = false;
    bool ok = db->fs->list(db->fs, aside, &names, &err);

    for (struct str rest = buf_view(&names); file_names_next(&rest, &name);) {
        if (!ulid_parse(name, &ulid))
            continue;
        struct block *block =
            block_open(db->fs, PATH("%.*s/%.*s", STR_ARG(aside), STR_ARG(name)), &err);
        ok = block && return_block(db, now, block, from, to, &is_changed, &err) && ok;
        block_release(block);
    }
    buf_deinit(&names);

    if ((is_changed && !tsdb_reload(db, &err)) || !ok)
        log_error("Failed to bring back the samples that were moved out of use",
                  LOG_STR("dir", aside), LOG_ERR(&err));
    else if (is_changed)
        log_info("The clock has jumped forward, brought back the samples of the skipped period",
                 LOG_STR("dir", aside));
    (void)!db->fs->remove(db->fs, aside, &err);
}

/* Handles a jump of the clock from `from` to `now`. */
static void return_skipped(struct tsdb *db, wall_ms from, wall_ms now)
{
    struct buf names = { 0 };
    struct err ignored = { 0 };
    struct str name;
    (void)!db->fs->list(db->fs, tsdb_dir(db), &names, &ignored);

    for (struct str rest = buf_view(&names); file_names_next(&rest, &name);) {
        int64_t left_at;
        if (!str_starts(name, STR(NAME_FUTURE)) ||
            !num_parse_i64(str_from(name, sizeof NAME_FUTURE - 1), 10, &left_at) || left_at <= from)
            continue;

        /* No further jump is to be expected if the rest of the error is too small to notice. */
        const int64_t to = left_at <= now + STEP_MS_MIN ? INT64_MAX : now + 1;
        return_blocks(db, now, PATH("%.*s/%.*s", STR_ARG(tsdb_dir(db)), STR_ARG(name)), from, to);
    }
    buf_deinit(&names);
}

/* ---- observing ---- */

/* Compares the clock with its previous reading, and begins a rewind if one is due. */
static void observe(struct tsdb *db, wall_ms now, int64_t elapsed_ms)
{
    struct tsdb_clock *clock = &db->clock;
    const wall_ms expected = clock->reading + elapsed_ms;
    if (expected < now - STEP_MS_MIN)
        return_skipped(db, clock->reading, now);
    store_reading(db, now);

    const int64_t newest = time_load(&db->head.maxt);
    if (newest <= now + STEP_MS_MIN) {
        enter_phase(db, CLOCK_FOLLOWED);
    } else if (clock->phase == CLOCK_FOLLOWED) {
        clock->left_at = max_i64(expected, newest - SAMPLE_AHEAD_MS_MAX);
        if (clock->left_at > now + STEP_MS_MIN)
            enter_phase(db, CLOCK_AWAITS_APPENDERS);
    } else if (clock->phase_ms >= RETRY_MS) {
        enter_phase(db, CLOCK_AWAITS_APPENDERS);
    }
}

bool tsdb_follow_clock(struct tsdb *db, wall_ms now, int64_t elapsed_ms)
{
    struct tsdb_clock *clock = &db->clock;
    ASSERT(!db->options.read_only);
    mutex_lock(&db->work);
    if (clock->reading == 0)
        clock->reading = load_reading(db);

    clock->phase_ms += elapsed_ms;
    if (!atomic_load(&db->head.is_rewinding))
        observe(db, now, elapsed_ms);
    continue_rewind(db, now);

    mutex_unlock(&db->work);
    return atomic_load(&db->head.is_rewinding);
}
