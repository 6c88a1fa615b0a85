/* Opens, closes and queries the TSDB, and maintains its list of blocks.
 *
 * - D1: A block is in the list only while its directory has its final name. The list is replaced
 *   as a whole, and queriers hold references to the blocks that they use.
 * - D2: A querier registers with the head before it copies the list of blocks. The list is replaced
 *   before the head is truncated, so any data that has left the head is in one of the querier's
 *   blocks.
 * - D3: Blocks that a loaded block names as its parents are deleted. This makes the replacement of
 *   blocks after a compaction safe against a crash at any point.
 * - D4: Every block that the TSDB writes enters the list through tsdb_publish(). An operation that
 *   fails leaves no block behind, and no data is dropped before its new block has been opened.
 * - D5: While the TSDB runs, a block that does not open is skipped and tried again by each reload,
 *   because an operator may still be copying it. Files are quarantined only at startup.
 *
 * The number of blocks is limited only by the disk. */
#include "tsdb/db_int.h"

#include "base/bytes.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "model/storage/merge.h"
#include "tsdb/head/snapshot_int.h"

#define MAX_BLOCK_MS  (31 * 24 * 3600 * INT64_C(1000))
#define STALLED_BYTES (256u << 20)

#define SUFFIX_QUARANTINED ".quarantined"

/* Returns whether an error from opening a block or the WAL means that files are corrupt or missing.
 * Other errors, such as a shortage of file descriptors, say nothing about the data. */
static bool is_damage(const struct err *err)
{
    return err->code == ERR_CORRUPT || err->code == ERR_INVALID || err->code == ERR_NOT_FOUND;
}

/* ---- blocks ---- */

struct block_list tsdb_blocks(struct tsdb *db, int64_t mint, int64_t maxt)
{
    struct block_list blocks = { 0 };
    mutex_lock(&db->blocks_lock);
    blocks.v = mem_alloc_array(db->blocks_count, sizeof(struct block *));
    for (size_t i = 0; i < db->blocks_count; i++) {
        ASSERT(i == 0 || db->blocks[i - 1]->meta.mint <= db->blocks[i]->meta.mint);
        if (db->blocks[i]->meta.mint <= maxt && mint < db->blocks[i]->meta.maxt)
            blocks.v[blocks.n++] = block_retain(db->blocks[i]);
    }
    mutex_unlock(&db->blocks_lock);
    return blocks;
}

void tsdb_blocks_release(struct block_list *blocks)
{
    for (size_t i = 0; i < blocks->n; i++)
        block_release(blocks->v[i]);
    mem_free(blocks->v);
    *blocks = (struct block_list){ 0 };
}

struct ulid tsdb_new_ulid(struct tsdb *db, wall_ms now)
{
    /* The timestamp always increases, so that ULIDs sort in order of creation. */
    db->last_ulid_ms = now > db->last_ulid_ms ? now : db->last_ulid_ms + 1;
    return ulid_new(db->last_ulid_ms, &db->rng);
}

struct scan { /* The blocks that a scan of the data directory found. */
    bool is_startup;
    struct block **blocks;
    size_t blocks_count;
    struct unreadable_block {
        struct ulid ulid;
        struct err err;
        bool has_meta;
    } *unreadable;
    size_t unreadable_count, quarantined_count;
};

static struct block *already_open(struct tsdb *db, const struct ulid *ulid)
{
    for (size_t i = 0; i < db->blocks_count; i++) {
        if (ulid_eq(&db->blocks[i]->meta.ulid, ulid))
            return block_retain(db->blocks[i]);
    }
    return NULL;
}

/* Checks that the last chunk of a block is readable. A block whose chunk files are still being
 * copied can be opened, but would keep its incomplete mappings. */
static bool check_last_chunk(const struct block *block, struct err *err)
{
    const uint8_t *refs;
    size_t count;
    if (!index_list(&block->index, block->index.all_at, &refs, &count, err))
        return false;
    if (count == 0)
        return true;

    struct index_series last = { 0 };
    struct chunk_bytes chunk;
    bool ok = index_series_read(&block->index, get_be32(refs + 4 * (count - 1)), &last, err);
    if (ok && last.chunks_count > 0)
        ok = segments_chunk(&block->chunks, last.chunks[last.chunks_count - 1].ref, &chunk, err);
    index_series_deinit(&last);
    return ok;
}

/* Returns whether a block was imported by a tool that does not mark it, such as promtool. The head
 * ends its blocks at a multiple of their duration, which may have been another number of minutes.
 * An imported block ends just after its last sample. */
static bool is_unmarked_import(const struct tsdb *db, const struct block_meta *meta)
{
    return block_meta_is_in_order(meta) && meta->level == 1 && meta->parents_count == 0 &&
           meta->maxt % db->options.block_ms != 0 && meta->maxt % 60'000 != 0;
}

/* Adds a block to the scan, as either open or unreadable. */
static void scan_block(struct tsdb *db, struct str name, const struct ulid *ulid, struct scan *scan)
{
    struct unreadable_block failure = { .ulid = *ulid };
    struct block_meta meta;
    struct str dir = PATH("%.*s/%.*s", STR_ARG(tsdb_dir(db)), STR_ARG(name));
    struct block *block = already_open(db, ulid);

    /* meta.json is read separately, because handle_unreadable() needs to know whether it is
     * intact. */
    if (!block && block_meta_read(db->fs, dir, &meta, &failure.err)) {
        failure.has_meta = true;
        block_meta_deinit(&meta);
        block = block_open(db->fs, dir, &failure.err);

        /* An import lacks the server's own samples, so replay must not start at its end. */
        if (block && is_unmarked_import(db, &block->meta))
            block->meta.from_out_of_order = true;

        /* At startup, a block with a bad chunk is loaded for its other chunks, as in Prometheus. */
        if (block && !scan->is_startup && !check_last_chunk(block, &failure.err)) {
            block_release(block);
            block = NULL;
        }
    }

    if (block) {
        scan->blocks =
            mem_realloc_array(scan->blocks, scan->blocks_count + 1, sizeof(struct block *));
        scan->blocks[scan->blocks_count++] = block;
    } else {
        scan->unreadable = mem_realloc_array(scan->unreadable, scan->unreadable_count + 1,
                                             sizeof *scan->unreadable);
        scan->unreadable[scan->unreadable_count++] = failure;
    }
}

static bool scan_dir(struct tsdb *db, struct scan *scan, struct err *err)
{
    struct buf names = { 0 };
    struct str rest, name;
    struct ulid ulid;
    bool ok = db->fs->list(db->fs, tsdb_dir(db), &names, err);
    for (rest = buf_view(&names); ok && file_names_next(&rest, &name);) {
        if (ulid_parse(name, &ulid))
            scan_block(db, name, &ulid, scan);
        if (str_ends(name, STR(SUFFIX_QUARANTINED)))
            scan->quarantined_count++;
    }
    buf_deinit(&names);
    mem_sort(scan->blocks, scan->blocks_count, sizeof(struct block *), block_cmp);
    return ok;
}

static void scan_deinit(struct scan *scan)
{
    tsdb_blocks_release(&(struct block_list){ scan->blocks, scan->blocks_count });
    mem_free(scan->unreadable);
}

uint64_t tsdb_head_bytes(struct tsdb *db)
{
    static const char *const dirs[] = { NAME_WAL, NAME_WBL, NAME_CHUNKS_HEAD };
    uint64_t total = 0;
    for (size_t i = 0; i < ARRAY_LEN(dirs); i++)
        total += wal_dir_bytes(db->fs, PATH("%.*s/%s", STR_ARG(tsdb_dir(db)), dirs[i]));
    return total;
}

/* Returns whether an open block names this one as a parent. */
static bool is_replaced(const struct scan *scan, const struct ulid *ulid)
{
    for (size_t i = 0; i < scan->blocks_count; i++)
        for (size_t p = 0; p < scan->blocks[i]->meta.parents_count; p++)
            if (ulid_eq(ulid, &scan->blocks[i]->meta.parents[p].ulid))
                return true;
    return false;
}

/* Returns by how much the TSDB would exceed its room if `kept_bytes` of its blocks stayed and
 * `freed_bytes` were deleted. The room is limited by the retention size and by the disk. */
static uint64_t excess_bytes(struct tsdb *db, uint64_t kept_bytes, uint64_t freed_bytes)
{
    const uint64_t head_bytes = tsdb_head_bytes(db);
    const uint64_t bytes_max = atomic_load(&db->retention_bytes);
    uint64_t excess = 0;
    if (bytes_max > 0 && head_bytes + kept_bytes > bytes_max)
        excess = head_bytes + kept_bytes - bytes_max;

    /* The next block and the next checkpoint are each smaller than the files of the head. */
    const uint64_t needed = 2 * head_bytes;
    const uint64_t available =
        db->options.available_bytes ? db->options.available_bytes(tsdb_dir(db)) : UINT64_MAX;
    if (available < needed && available + freed_bytes < needed)
        excess = max_u64(excess, needed - available - freed_bytes);
    return excess;
}

/* Clears the flags of the expired blocks that the owner still needs. If there is no room for all of
 * them, the oldest stay flagged, so that an outage of the bucket cannot stop new samples. */
static void spare_held_blocks(struct tsdb *db, const struct scan *scan, bool *to_delete)
{
    size_t *held = mem_alloc_array(scan->blocks_count, sizeof *held);
    size_t held_count = 0;
    uint64_t kept_bytes = 0, freed_bytes = 0;
    for (size_t i = 0; i < scan->blocks_count; i++) {
        const struct block *block = scan->blocks[i];
        const bool is_obsolete = block->meta.deletable || is_replaced(scan, &block->meta.ulid);
        if (to_delete[i] && !is_obsolete && tsdb_is_held(db, &block->meta, TSDB_DROPPED)) {
            held[held_count++] = i;
            to_delete[i] = false;
        }
        if (to_delete[i] || is_obsolete)
            freed_bytes += block->size_bytes;
        else
            kept_bytes += block->size_bytes;
    }

    uint64_t excess = held_count > 0 ? excess_bytes(db, kept_bytes, freed_bytes) : 0;
    for (size_t i = 0; i < held_count && excess > 0; i++) {
        const struct block *block = scan->blocks[held[i]];
        log_warn("No room to keep an expired block that may not have been uploaded",
                 LOG_CSTR("block", block->meta.ulid.text));
        to_delete[held[i]] = true;
        excess -= min_u64(block->size_bytes, excess);
    }
    mem_free(held);
}

/* Flags the blocks to delete: those that exceed the retention, are marked deletable or were
 * replaced by a compaction (D3). */
static void mark_for_deletion(struct tsdb *db, const struct scan *scan, bool *to_delete)
{
    const struct block_meta **metas =
        mem_alloc_array(scan->blocks_count, sizeof(struct block_meta *));
    uint64_t *sizes = mem_alloc_array(scan->blocks_count, sizeof *sizes);
    for (size_t i = 0; i < scan->blocks_count; i++) {
        metas[i] = &scan->blocks[i]->meta;

        /* Counting a block beside its replacement could delete that too, or older blocks. */
        sizes[i] = is_replaced(scan, &metas[i]->ulid) ? 0 : scan->blocks[i]->size_bytes;
    }

    const uint64_t bytes_max = atomic_load(&db->retention_bytes);
    const int64_t age_max_ms = atomic_load(&db->retention_ms);
    bool by_time = false, by_size = false;
    plan_retention(metas, sizes, scan->blocks_count, bytes_max ? tsdb_head_bytes(db) : 0,
                   age_max_ms, bytes_max, to_delete);

    /* An evicted block stands for a part of the head, to which retention does not apply. */
    for (size_t i = 0; i < scan->blocks_count; i++)
        to_delete[i] &= !tsdb_awaits_absorption(db, metas[i]);
    spare_held_blocks(db, scan, to_delete);

    /* Find out which retention limit applied, for the metrics. */
    const int64_t newest = plan_retention_reference(metas, scan->blocks_count);
    for (size_t i = 0; i < scan->blocks_count; i++) {
        if (!to_delete[i] || metas[i]->deletable)
            continue;
        if (age_max_ms > 0 && newest - metas[i]->maxt >= age_max_ms)
            by_time = true;
        else
            by_size = true;
    }
    counter_add(&db->stats.retention_time_deletions, by_time);
    counter_add(&db->stats.retention_size_deletions, by_size);

    for (size_t i = 0; i < scan->blocks_count; i++)
        to_delete[i] |= is_replaced(scan, &metas[i]->ulid);

    mem_free(metas);
    mem_free(sizes);
}

/* Removes the directory of a block. Logs a failure and returns false. */
static bool delete_block(struct tsdb *db, struct str dir)
{
    ASSERT(!db->options.read_only);
    struct err err = { 0 };
    struct str to = PATH("%.*s" SUFFIX_DELETION, STR_ARG(dir));

    /* Rename first, so that a crash cannot leave an incomplete block under its final name. */
    const bool ok = db->fs->rename(db->fs, dir, to, &err) &&
                    db->fs->sync_dir(db->fs, tsdb_dir(db), &err) &&
                    fs_remove_tree(db->fs, to, &err);
    if (!ok)
        log_warn("Deleting a block failed", LOG_STR("dir", dir), LOG_ERR(&err));
    return ok;
}

/* Renames a corrupt block, so that neither tocsin nor Prometheus loads or deletes it. */
static void quarantine_block(struct tsdb *db, const struct unreadable_block *block)
{
    /* An operator may have restored a copy of a block that was quarantined before. */
    struct str from = PATH("%.*s/%s", STR_ARG(tsdb_dir(db)), block->ulid.text);
    struct path to = { 0 };
    unsigned n = 1;
    do
        path_set(&to, "%.*s.%u" SUFFIX_QUARANTINED, STR_ARG(from), n++);
    while (fs_exists(db->fs, buf_view(&to.text)));

    struct err err = { 0 };
    if (db->fs->rename(db->fs, from, buf_view(&to.text), &err))
        log_error("Moved a corrupt block out of use; its samples cannot be queried",
                  LOG_STR("dir", buf_view(&to.text)), LOG_ERR(&block->err));
    else
        log_error("Failed to move a corrupt block out of use", LOG_STR("dir", from), LOG_ERR(&err));
    path_deinit(&to);
}

/* Quarantines or skips the unreadable blocks of a scan (D5), and adds their number to *count. Fails
 * if one of them prevents the startup. */
static bool handle_unreadable(struct tsdb *db, const struct scan *scan, size_t *count,
                              struct err *err)
{
    for (size_t i = 0; i < scan->unreadable_count; i++) {
        const struct unreadable_block *block = &scan->unreadable[i];
        if (is_replaced(scan, &block->ulid))
            continue;

        /* Prometheus starts without a block only if its meta.json is unreadable. */
        if (scan->is_startup && !db->options.quarantine_blocks && block->has_meta) {
            *err = block->err;
            return err_wrap(err, "corrupted block %s", block->ulid.text);
        }

        ++*count;
        if (scan->is_startup && db->options.quarantine_blocks && is_damage(&block->err))
            quarantine_block(db, block);
        else
            log_error("Skipping a block that cannot be opened", LOG_CSTR("block", block->ulid.text),
                      LOG_ERR(&block->err));
    }
    return true;
}

/* Fails unless the scan has opened the block. */
static bool check_opened(const struct scan *scan, const struct ulid *ulid, struct err *err)
{
    for (size_t i = 0; i < scan->blocks_count; i++)
        if (ulid_eq(ulid, &scan->blocks[i]->meta.ulid))
            return true;

    const char *cause = "its directory is missing";
    for (size_t i = 0; i < scan->unreadable_count; i++)
        if (ulid_eq(ulid, &scan->unreadable[i].ulid))
            cause = scan->unreadable[i].err.text;
    return err_set(err, ERR_IO, "load new block %s: %s", ulid->text, cause);
}

/* Returns the end of the newest in-order block, which is where the head begins. */
static int64_t min_valid_time(const struct tsdb *db)
{
    int64_t t = INT64_MIN;
    for (size_t i = 0; i < db->blocks_count; i++) {
        if (block_meta_is_in_order(&db->blocks[i]->meta) && db->blocks[i]->meta.maxt > t)
            t = db->blocks[i]->meta.maxt;
    }
    return t;
}

enum reload_phase { AT_STARTUP, WHILE_RUNNING };

/* Like tsdb_reload(), but also fails if a required block does not open. `required` may be NULL. A
 * failure leaves the list unchanged and deletes nothing. */
static bool reload_blocks(struct tsdb *db, enum reload_phase phase,
                          const struct block_batch *required, struct err *err)
{
    struct scan scan = { .is_startup = phase == AT_STARTUP };
    size_t unreadable = 0;
    bool ok = scan_dir(db, &scan, err);
    for (size_t i = 0; ok && required && i < required->n; i++)
        ok = check_opened(&scan, &required->v[i], err);
    ok = ok && handle_unreadable(db, &scan, &unreadable, err);

    counter_add(&db->stats.reloads, 1);
    counter_add(&db->stats.reloads_failed, !ok || unreadable > 0);
    if (!ok) {
        scan_deinit(&scan);
        return false;
    }
    gauge_set(&db->stats.blocks_quarantined, (double)(scan.quarantined_count + unreadable));

    bool *to_delete = mem_alloc_array(scan.blocks_count, sizeof *to_delete);
    mark_for_deletion(db, &scan, to_delete);

    struct block **fresh = mem_alloc_array(scan.blocks_count, sizeof(struct block *));
    struct block_list old = { db->blocks, db->blocks_count };
    size_t kept = 0;
    uint64_t bytes = 0;
    for (size_t i = 0; i < scan.blocks_count; i++) {
        if (!to_delete[i] || db->options.read_only) {
            bytes += scan.blocks[i]->size_bytes;
            fresh[kept++] = block_retain(scan.blocks[i]);
        }
    }

    mutex_lock(&db->blocks_lock);
    db->blocks = fresh;
    db->blocks_count = kept;
    mutex_unlock(&db->blocks_lock);

    /* If the newest block is gone, replay restores those of its samples that the WAL still has. */
    const int64_t replay_start = min_valid_time(db);
    if (db->head.has_wal && replay_start < db->head.replay_start)
        db->head.differs_from_wal = true;
    db->head.replay_start = replay_start;

    /* A different list of blocks can change the result of a query for any time. */
    if (kept != old.n || (kept > 0 && memcmp(fresh, old.v, kept * sizeof(struct block *)) != 0))
        change_log_record(&db->head.changes, INT64_MIN);
    gauge_set(&db->stats.blocks, (double)kept);
    gauge_set(&db->stats.blocks_bytes, (double)bytes);

    for (size_t i = 0; i < scan.blocks_count && !db->options.read_only; i++) {
        if (to_delete[i] && delete_block(db, buf_view(&scan.blocks[i]->dir.text)))
            log_info("Deleting TSDB block that is past retention or was replaced by compaction",
                     LOG_CSTR("block", scan.blocks[i]->meta.ulid.text));
    }

    tsdb_blocks_release(&old);
    scan_deinit(&scan);
    mem_free(to_delete);
    return true;
}

bool tsdb_reload(struct tsdb *db, struct err *err)
{
    return reload_blocks(db, WHILE_RUNNING, /*required=*/NULL, err);
}

bool tsdb_publish(struct tsdb *db, struct block_batch *batch, bool is_complete, struct err *err)
{
    const bool ok = is_complete && reload_blocks(db, WHILE_RUNNING, batch, err);
    for (size_t i = 0; !ok && i < batch->n; i++) {
        const struct str dir = PATH("%.*s/%s", STR_ARG(tsdb_dir(db)), batch->v[i].text);
        if (fs_exists(db->fs, dir))
            delete_block(db, dir);
    }

    mem_free(batch->v);
    *batch = (struct block_batch){ 0 };
    return ok;
}

/* ---- opening ---- */

/* Returns whether the name is that of a temporary block or checkpoint. */
static bool is_temporary(struct str name)
{
    static const struct str suffixes[] = { STR_INIT(SUFFIX_CREATION), STR_INIT(SUFFIX_DELETION),
                                           STR_INIT(SUFFIX_TMP) };
    struct ulid ulid;
    for (size_t i = 0; i < ARRAY_LEN(suffixes); i++) {
        if (!str_ends(name, suffixes[i]))
            continue;
        struct str stem = str_of(name.p, name.n - suffixes[i].n);
        return ulid_parse(stem, &ulid) || str_starts(stem, STR(NAME_CHECKPOINT));
    }
    return false;
}

/* Removes the temporary entries of the data directory if `sub` is empty, and otherwise those of
 * that subdirectory, whose name starts with a slash. */
static bool remove_temporary(struct tsdb *db, const char *sub, struct err *err)
{
    /* Without the lock, the files could belong to another running process. */
    ASSERT(!db->options.read_only && (db->options.no_lock || db->lock_file));
    struct buf names = { 0 };
    struct str rest, name;
    struct err list_err = { 0 };
    struct str dir = PATH("%.*s%s", STR_ARG(tsdb_dir(db)), sub);
    bool ok = db->fs->list(db->fs, dir, &names, &list_err) || list_err.code == ERR_NOT_FOUND ||
              err_copy(err, &list_err);

    for (rest = buf_view(&names); ok && file_names_next(&rest, &name);) {
        if (!is_temporary(name))
            continue;
        struct str path = PATH("%.*s%s/%.*s", STR_ARG(tsdb_dir(db)), sub, STR_ARG(name));
        log_info("Deleted leftover temporary block directory", LOG_STR("dir", path));
        ok = fs_remove_tree(db->fs, path, err);
    }
    buf_deinit(&names);
    return ok;
}

static bool lock_data_dir(struct tsdb *db, struct err *err)
{
    ASSERT(!db->options.read_only && !db->lock_file);
    struct str path = PATH("%.*s/" NAME_LOCK, STR_ARG(tsdb_dir(db)));
    bool was_left_behind = fs_exists(db->fs, path);
    gauge_set(&db->stats.clean_start, was_left_behind ? 0 : 1);
    if (was_left_behind)
        log_warn("Replaced the TSDB lock file that a previous run left behind",
                 LOG_STR("file", path));

    bool opened = db->fs->open(db->fs, path, FS_READ | FS_WRITE | FS_CREATE, &db->lock_file, err);
    bool ok = opened && db->fs->lock(db->fs, db->lock_file, err);
    if (opened && !ok) /* Another process holds the lock, so its file must not be removed. */
        db->fs->close(db->fs, db->lock_file);
    if (!ok)
        db->lock_file = NULL;
    return ok || err_wrap(err, "lock DB directory");
}

static void unlock_data_dir(struct tsdb *db)
{
    struct err err = { 0 };
    if (!db->lock_file)
        return;
    if (!db->fs->remove(db->fs, PATH("%.*s/" NAME_LOCK, STR_ARG(tsdb_dir(db))), &err))
        log_warn("Failed to remove the TSDB lock file", LOG_ERR(&err));
    db->fs->close(db->fs, db->lock_file);
}

/* Removes the series state file of newer Prometheus versions. Errors are ignored, because those
 * versions validate the file against the WAL and ignore an outdated one. */
static void remove_series_state(struct tsdb *db)
{
    struct err ignored;
    struct str path = PATH("%.*s/" NAME_WAL "/" NAME_SERIES_STATE, STR_ARG(tsdb_dir(db)));
    (void)!fs_remove_tree(db->fs, path, &ignored);
}

int64_t tsdb_block_max_ms(int64_t retention_ms)
{
    return retention_ms > 0 && retention_ms / 10 < MAX_BLOCK_MS ? retention_ms / 10 : MAX_BLOCK_MS;
}

static void apply_defaults(struct tsdb_options *options)
{
    if (options->block_ms <= 0)
        options->block_ms = BLOCK_MS;
    if (options->block_max_ms <= 0)
        options->block_max_ms = tsdb_block_max_ms(options->retention_ms);
    if (options->block_max_ms < options->block_ms)
        options->block_max_ms = options->block_ms;
    if (options->stalled_max_bytes == 0)
        options->stalled_max_bytes = STALLED_BYTES;
}

static const double compaction_bounds[] = { 1,   2,   4,   8,    16,   32,   64,
                                            128, 256, 512, 1024, 2048, 4096, 8192 };
static const double tombstone_bounds[] = {
    0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10
};
struct tsdb_gap *tsdb_find_gaps(struct tsdb *db, int64_t least_ms, struct arena *arena, size_t *n)
{
    const int64_t head_mint = time_load(&db->head.mint);
    int64_t from = INT64_MIN;

    mutex_lock(&db->blocks_lock);
    struct tsdb_gap *gaps = arena_alloc_array(arena, db->blocks_count + 1, sizeof *gaps);
    *n = 0;

    /* `from` is the end of the preceding data, and `next` is where data resumes. The extra
     * iteration finds the gap between the last block and the head. */
    for (size_t i = 0; i <= db->blocks_count; i++) {
        const struct block_meta *meta = i < db->blocks_count ? &db->blocks[i]->meta : NULL;

        /* Imported and late samples do not show that the other samples of their time are here. */
        if (meta && meta->from_out_of_order && !block_meta_is_copied(meta))
            continue;
        const int64_t next = meta && meta->mint < head_mint ? meta->mint : head_mint;
        if (next > from && (uint64_t)next - (uint64_t)from >= (uint64_t)least_ms)
            gaps[(*n)++] = (struct tsdb_gap){ from, next - 1 };
        if (meta)
            from = max_i64(from, meta->maxt);
    }

    mutex_unlock(&db->blocks_lock);
    return gaps;
}

int64_t tsdb_end_time(struct tsdb *db)
{
    int64_t end = time_load(&db->head.maxt);
    mutex_lock(&db->blocks_lock);
    for (size_t i = 0; i < db->blocks_count; i++) {
        /* The range of an out-of-order block is aligned, and can end long after its samples. */
        const struct block_meta *meta = &db->blocks[i]->meta;
        if ((!meta->from_out_of_order || block_meta_is_copied(meta)) && meta->maxt > end)
            end = meta->maxt - 1;
    }
    mutex_unlock(&db->blocks_lock);
    return end;
}

int64_t tsdb_block_range_ms(const struct tsdb *db, size_t compactions)
{
    return db->ranges.v[min_size(compactions, db->ranges.n - 1)];
}

uint64_t tsdb_retention_room_bytes(struct tsdb *db, int64_t maxt)
{
    const uint64_t bytes_max = atomic_load(&db->retention_bytes);
    if (bytes_max == 0)
        return UINT64_MAX;

    uint64_t newer_bytes = tsdb_head_bytes(db);
    struct block_list newer = tsdb_blocks(db, maxt, INT64_MAX);
    for (size_t i = 0; i < newer.n; i++)
        newer_bytes += newer.v[i]->size_bytes;
    tsdb_blocks_release(&newer);
    return bytes_max - min_u64(newer_bytes, bytes_max);
}

bool tsdb_load_blocks(struct tsdb *db, struct err *err)
{
    mutex_lock(&db->work);
    const bool ok = tsdb_reload(db, err);
    mutex_unlock(&db->work);
    return ok;
}

static const struct storage_ops tsdb_storage_ops;

static void set_retention(struct tsdb *db, int64_t ms, uint64_t bytes)
{
    atomic_store(&db->retention_ms, ms);
    atomic_store(&db->retention_bytes, bytes);
    gauge_set(&db->stats.retention_s, (double)ms / 1000);
    gauge_set(&db->stats.retention_bytes, (double)bytes);
}

static struct tsdb *tsdb_new(const struct tsdb_options *options)
{
    struct tsdb *db = MEM_NEW(struct tsdb);
    db->base.ops = &tsdb_storage_ops;
    db->options = *options;
    apply_defaults(&db->options);
    db->fs = options->fs;
    path_set(&db->dir, "%.*s", STR_ARG(options->dir));
    db->options.dir = tsdb_dir(db);

    mutex_init(&db->work);
    mutex_init(&db->blocks_lock);
    rng_seed(&db->rng, options->seed);
    db->ranges = plan_ranges_make(db->options.block_ms, db->options.block_max_ms);

    histogram_init(&db->stats.compaction_seconds, compaction_bounds, ARRAY_LEN(compaction_bounds));
    histogram_init(&db->stats.tombstone_seconds, tombstone_bounds, ARRAY_LEN(tombstone_bounds));
    set_retention(db, db->options.retention_ms, db->options.retention_bytes);
    head_init(&db->head, &db->options, tsdb_dir(db));
    return db;
}

static void tsdb_free(struct tsdb *db)
{
    head_deinit(&db->head);
    tsdb_blocks_release(&(struct block_list){ db->blocks, db->blocks_count });
    unlock_data_dir(db);
    mutex_deinit(&db->work);
    mem_free(db->tail_positions.v);
    mutex_deinit(&db->blocks_lock);
    path_deinit(&db->dir);
    mem_free(db);
}

/* Syncs the data directory and its parent, because directories may just have been created in
 * them. */
static void sync_dirs(struct tsdb *db)
{
    struct str dir = tsdb_dir(db);
    struct str parent = fs_dir_of(dir);
    struct err err = { 0 };
    if (!db->fs->sync_dir(db->fs, dir, &err) || !db->fs->sync_dir(db->fs, parent, &err))
        log_warn("Failed to sync the TSDB directory", LOG_ERR(&err));
}

/* Moves the files of the head into a quarantine directory. The WAL moves last, so that after a
 * crash the next start finds the same corruption and completes the move. */
static bool quarantine_head(struct tsdb *db, const struct err *cause, struct err *err)
{
    static const char *const names[] = { NAME_CHUNKS_HEAD, NAME_WBL, NAME_WAL };
    struct path to = { 0 };
    unsigned n = 1;
    do
        path_set(&to, "%.*s/head.%u" SUFFIX_QUARANTINED, STR_ARG(tsdb_dir(db)), n++);
    while (fs_exists(db->fs, buf_view(&to.text)));

    const struct str dir = buf_view(&to.text);
    bool ok = fs_mkdir_all(db->fs, dir, err);
    for (size_t i = 0; ok && i < ARRAY_LEN(names); i++) {
        const struct str from = PATH("%.*s/%s", STR_ARG(tsdb_dir(db)), names[i]);
        ok = !fs_exists(db->fs, from) ||
             db->fs->rename(db->fs, from, PATH("%.*s/%s", STR_ARG(dir), names[i]), err);
    }
    if (ok)
        log_error("Moved a WAL that cannot be repaired out of use; its samples cannot be queried",
                  LOG_STR("dir", dir), LOG_ERR(cause));
    path_deinit(&to);
    return ok;
}

/* Loads the head. Replay repairs a corrupt segment, but not a missing one or a corrupt or missing
 * checkpoint. If quarantine is permitted, the server then starts with an empty head, because
 * scraping and rules matter more than the recent samples. */
static bool load_or_quarantine_head(struct tsdb *db, wall_ms now, struct err *err)
{
    struct err cause = { 0 };
    if (tsdb_load_head(db, min_valid_time(db), now, &cause))
        return true;
    if (!db->options.quarantine_blocks || !is_damage(&cause))
        return err_copy(err, &cause);

    head_deinit(&db->head);
    head_init(&db->head, &db->options, tsdb_dir(db));
    return quarantine_head(db, &cause, err) && tsdb_reload(db, err) &&
           tsdb_load_head(db, min_valid_time(db), now, err);
}

bool tsdb_open(const struct tsdb_options *options, wall_ms now, struct tsdb **out, struct err *err)
{
    ASSERT(!options->read_only || !options->quarantine_blocks);
    struct tsdb *db = tsdb_new(options);
    db->last_ulid_ms = now - 1;
    gauge_set(&db->stats.clean_start, -1); /* This value remains if locking is off. */

    bool ok = db->options.read_only || fs_mkdir_all(db->fs, tsdb_dir(db), err);
    if (ok && !db->options.read_only)
        ok = (db->options.no_lock || lock_data_dir(db, err)) && remove_temporary(db, "", err) &&
             remove_temporary(db, "/" NAME_WAL, err);

    ok = ok && reload_blocks(db, AT_STARTUP, /*required=*/NULL, err) &&
         load_or_quarantine_head(db, now, err);
    if (!ok) {
        tsdb_free(db);
        return false;
    }

    if (!db->options.read_only) {
        remove_series_state(db);
        sync_dirs(db);
    }

    ASSERT(db->head.has_wal == !db->options.read_only);
    *out = db;
    return true;
}

/* Checks the files of the head for the last time and writes its snapshot. Errors are logged. */
static void finish_head(struct tsdb *db)
{
    struct head *head = &db->head;
    const uint64_t corruptions = counter_get(&head->stats.wal_corruptions);
    tsdb_watch_files(db, WAL_CHECK_FINAL);

    /* The repair may have failed, and a snapshot would hide the damage from the next start. */
    if (counter_get(&head->stats.wal_corruptions) != corruptions)
        head->differs_from_wal = true;

    struct err err = { 0 };
    if (db->options.snapshot_on_shutdown && !head_snapshot_write(head, &err))
        log_warn("Skipping snapshot of the TSDB head, the next start replays the WAL",
                 LOG_ERR(&err));
}

void tsdb_close(struct tsdb *db)
{
    if (!db)
        return;
    mutex_lock(&db->work);
    if (!db->options.read_only)
        finish_head(db);
    mutex_unlock(&db->work);
    tsdb_free(db);
}

void tsdb_on_commit(struct tsdb *db, void (*committed)(void *arg, const struct tsdb_commit *c),
                    void *arg)
{
    db->head.committed = committed;
    db->head.committed_arg = arg;
}

struct storage *tsdb_storage(struct tsdb *db)
{
    return &db->base;
}

struct tsdb_health tsdb_get_health(struct tsdb *db)
{
    return (struct tsdb_health){
        .is_ahead_of_clock = atomic_load(&db->clock.has_failed),
        .series_bytes = head_series_bytes(&db->head),
        .blocks_quarantined = (uint64_t)gauge_get(&db->stats.blocks_quarantined),
    };
}

void tsdb_reconfigure(struct tsdb *db, int64_t out_of_order_ms, int64_t retention_ms,
                      uint64_t retention_bytes, size_t exemplars_max)
{
    struct err err = { 0 };
    struct head *head = &db->head;

    if (out_of_order_ms > 0 && !head->has_wbl && !db->options.read_only) {
        struct wal_options wbl_options = { .segment_bytes = db->options.wal_segment_bytes,
                                           .pending_max_bytes = db->options.stalled_max_bytes };
        head->has_wbl = wal_open(&head->wbl, db->fs, PATH("%.*s/" NAME_WBL, STR_ARG(tsdb_dir(db))),
                                 &wbl_options, &err);
        if (!head->has_wbl)
            log_error("Failed to open the WAL for out-of-order samples (WBL)", LOG_ERR(&err));
    }

    atomic_store(&head->ooo.window_ms, out_of_order_ms);
    set_retention(db, retention_ms, retention_bytes);
    exemplar_ring_resize(head->exemplars, exemplars_max);
}

/* ---- reading ---- */

struct tsdb_querier {
    struct querier base;
    struct querier *merged; /* Merges the blocks and, if it overlaps the range, the head. */
    struct querier *head;
    bool head_is_merged;
};

static struct tsdb_querier *querier_of(struct querier *q)
{
    return container_of(q, struct tsdb_querier, base);
}

static bool tsdb_select(struct querier *q, const struct matchers *matchers,
                        const struct select_hints *hints, struct series_set **set, struct err *err)
{
    return querier_select(querier_of(q)->merged, matchers, hints, set, err);
}

static bool tsdb_label_values(struct querier *q, struct str name, const struct matchers *matchers,
                              size_t limit, struct strs *out, struct err *err)
{
    return querier_label_values(querier_of(q)->merged, name, matchers, limit, out, err);
}

static bool tsdb_label_names(struct querier *q, const struct matchers *matchers, size_t limit,
                             struct strs *out, struct err *err)
{
    return querier_label_names(querier_of(q)->merged, matchers, limit, out, err);
}

static bool tsdb_exemplars(struct querier *q, const struct matchers *sets, size_t sets_count,
                           struct exemplar_series **out, size_t *n, struct err *err)
{
    return querier_exemplars(querier_of(q)->head, sets, sets_count, out, n, err);
}

static void tsdb_metadata(struct querier *q, metadata_visit *visit, void *arg)
{
    querier_metadata(querier_of(q)->head, visit, arg);
}

static void tsdb_querier_close(struct querier *q)
{
    struct tsdb_querier *querier = querier_of(q);
    querier_close(querier->merged);
    if (!querier->head_is_merged)
        querier_close(querier->head);
}

static const struct querier_ops tsdb_querier_ops = {
    .select = tsdb_select,
    .label_values = tsdb_label_values,
    .label_names = tsdb_label_names,
    .exemplars = tsdb_exemplars,
    .metadata = tsdb_metadata,
    .close = tsdb_querier_close,
};

static bool head_overlaps(struct head *head, int64_t mint, int64_t maxt)
{
    if (!head_is_empty(head) && maxt >= time_load(&head->mint))
        return true;
    return time_load(&head->ooo.maxt) != TIME_NONE_MAX && time_load(&head->ooo.mint) <= maxt &&
           time_load(&head->ooo.maxt) >= mint;
}

static bool tsdb_querier(struct storage *storage, struct arena *arena, int64_t mint, int64_t maxt,
                         struct querier **out, struct err *err)
{
    (void)err;
    struct tsdb *db = container_of(storage, struct tsdb, base);
    struct tsdb_querier *q = ARENA_NEW(arena, struct tsdb_querier);
    q->base = (struct querier){ .ops = &tsdb_querier_ops,
                                .arena = arena,
                                .mint = mint,
                                .maxt = maxt,
                                .changes = &db->head.changes,
                                .version = change_log_version(&db->head.changes) };

    /* This must come before tsdb_blocks() (D2). */
    q->head = head_querier(&db->head, arena, mint, maxt);
    q->head_is_merged = head_overlaps(&db->head, mint, maxt);
    struct block_list blocks = tsdb_blocks(db, mint, maxt);

    struct merge_source *sources = arena_alloc_array(arena, blocks.n + 1, sizeof *sources);
    size_t n = 0;
    for (; n < blocks.n; n++) {
        sources[n].querier = block_querier(blocks.v[n], arena, mint, maxt);
        block_querier_cache_counters(sources[n].querier, db->options.counters);
    }
    if (q->head_is_merged)
        sources[n++].querier = q->head;
    q->merged = merge_querier(arena, sources, n, mint, maxt);

    tsdb_blocks_release(&blocks);
    *out = &q->base;
    return true;
}

static bool tsdb_appender(struct storage *storage, const struct append_options *options,
                          struct appender **a, struct err *err)
{
    struct tsdb *db = container_of(storage, struct tsdb, base);
    if (db->options.read_only)
        return err_set(err, ERR_UNAVAILABLE, "the store is open for reading only");
    return head_appender(&db->head, options, a, err);
}

static bool tsdb_start_time(struct storage *storage, int64_t *t)
{
    struct tsdb *db = container_of(storage, struct tsdb, base);
    int64_t lowest = time_load(&db->head.mint);
    mutex_lock(&db->blocks_lock);
    if (db->blocks_count && db->blocks[0]->meta.mint < lowest)
        lowest = db->blocks[0]->meta.mint;
    mutex_unlock(&db->blocks_lock);
    *t = lowest;
    return lowest != TIME_NONE_MIN;
}

static const struct storage_ops tsdb_storage_ops = {
    .admin = &tsdb_admin_ops,
    .querier = tsdb_querier,
    .appender = tsdb_appender,
    .start_time = tsdb_start_time,
};
