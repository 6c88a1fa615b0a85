/* The admin operations of the TSDB: deleting series, cleaning tombstones, snapshots and
 * statistics. */
#include "tsdb/db_int.h"

#include "base/log.h"
#include "base/minmax.h"
#include "resource/query_context.h"

#include <stdlib.h>

/* ---- deletion ---- */

/* Writes a tombstones record to the WAL, unless it consists of only its type byte. */
static bool write_tombstones(struct head *head, const struct buf *record, struct err *err)
{
    /* The time range is empty because checkpoints filter tombstones individually. */
    static const struct wal_bounds none = { INT64_MAX, INT64_MIN };
    struct wal_item item = { buf_view(record), WAL_PLAIN, &none };
    return !head->has_wal || record->n <= 1 || wal_log(&head->wal, &item, 1, err);
}

/* Returns the time range in which the series has in-order samples, now or after a replay. No new
 * in-order sample can fall into it. The caller holds the stripe lock. */
static struct interval in_order_range(struct head *head, const struct head_series *series)
{
    /* floats.t is the newest in-order timestamp (invariant C1 in series.c). */
    const int64_t first = series_mint(series);
    const int64_t last = first == INT64_MAX ? INT64_MIN : series->floats.t;
    if (!head->has_wbl)
        return (struct interval){ first, last };

    /* Replay can load a sample that was too old for the head (O3 in head/out_of_order.c). */
    const int64_t lowest = head_lowest(head);
    return (struct interval){ INT64_MIN + 1, lowest > last ? lowest - 1 : last };
}

/* Deletes the in-order samples of the matching series in the head, and writes the tombstones to the
 * WAL. Sets *has_ooo if such a series may also have out-of-order samples in the range. */
static bool head_delete(struct head *head, const struct matchers *matchers, int64_t mint,
                        int64_t maxt, bool *has_ooo, struct err *err)
{
    struct arena arena;
    struct buf record = { 0 };
    struct isolation_user user;
    uint32_t *slots;
    size_t n;
    arena_init(&arena, ARENA_NO_LIMIT);
    isolation_reader_open(&head->isolation, &user, mint);

    rwlock_read_lock(&head->index_lock);
    bool ok = head_matching(head, matchers, /*first_id=*/0, &arena, &slots, &n, err);
    rwlock_read_unlock(&head->index_lock);

    record_begin(&record, RECORD_TOMBSTONES);
    for (size_t i = 0; ok && i < n; i++) {
        struct head_series *series = head_at(head, slots[i]);
        struct mutex *lock = &head_stripe(head, series)->lock;
        mutex_lock(lock);

        const struct wal_bounds ooo = series_unflushed_ooo(head, series);
        *has_ooo |= ooo.mint <= ooo.maxt && ooo.mint <= maxt && ooo.maxt >= mint;

        struct interval deleted = in_order_range(head, series);
        deleted.mint = max_i64(mint, deleted.mint);
        deleted.maxt = min_i64(maxt, deleted.maxt);
        if (deleted.mint <= deleted.maxt) {
            record_tombstone_item(&record, series->ref, deleted);
            intervals_add(&series_extra(series)->deleted, deleted);
        }
        mutex_unlock(lock);
    }

    ok = ok && write_tombstones(head, &record, err);
    isolation_reader_close(&head->isolation, &user);
    buf_deinit(&record);
    arena_deinit(&arena);
    return ok;
}

static bool delete_series(struct storage *storage, const struct matchers *sets, size_t sets_count,
                          int64_t mint, int64_t maxt, struct err *err)
{
    struct tsdb *db = container_of(storage, struct tsdb, base);
    bool ok = true, has_ooo = false, changed;
    if (db->options.read_only)
        return err_set(err, ERR_UNAVAILABLE, "the store is open for reading only");

    /* A deletion that has begun is completed, even after the timeout of its request. */
    query_context_set(NULL);

    mutex_lock(&db->work);
    for (size_t s = 0; ok && s < sets_count; s++)
        ok = head_delete(&db->head, &sets[s], mint, maxt, &has_ooo, err);

    /* Out-of-order samples can be deleted only in blocks (head/out_of_order.c). */
    if (ok && has_ooo)
        ok = tsdb_flush_out_of_order(db, /*now=*/db->last_ulid_ms, err);

    struct block_list blocks = tsdb_blocks(db, mint, maxt);
    for (size_t s = 0; ok && s < sets_count; s++) {
        for (size_t i = 0; ok && i < blocks.n; i++)
            ok = block_delete(blocks.v[i], &sets[s], mint, maxt, &changed, err);
    }

    change_log_record(&db->head.changes, mint);
    tsdb_blocks_release(&blocks);
    mutex_unlock(&db->work);

    /* The tombstones must reach the WAL file, or a restart would bring the deleted data back. */
    return ok && tsdb_flush_buffered(db, err);
}

/* ---- cleaning ---- */

static bool clean_tombstones(struct storage *storage, wall_ms now, struct err *err)
{
    struct tsdb *db = container_of(storage, struct tsdb, base);
    bool ok = true;
    if (db->options.read_only)
        return err_set(err, ERR_UNAVAILABLE, "the store is open for reading only");

    mutex_lock(&db->work);
    struct block_list blocks = tsdb_blocks(db, INT64_MIN, INT64_MAX);
    for (size_t i = 0; ok && i < blocks.n; i++) {
        struct shared_tombstones *tombstones = block_tombstones(blocks.v[i]);
        bool any = tombstones->set.by_ref.count > 0;
        block_tombstones_release(tombstones);
        if (any)
            ok = tsdb_clean_block(db, now, blocks.v[i], err);
    }

    tsdb_blocks_release(&blocks);
    mutex_unlock(&db->work);
    return ok;
}

/* ---- snapshots ---- */

/* Recursively hard-links the files of a block into a snapshot directory. */
static bool link_files(struct fs *fs, struct str from, struct str to, struct err *err)
{
    struct buf names = { 0 };
    struct str rest, name;
    bool ok = fs->mkdir(fs, to, err) && fs->list(fs, from, &names, err);
    for (rest = buf_view(&names); ok && file_names_next(&rest, &name);) {
        struct fs_stat st;
        struct str src = PATH("%.*s/%.*s", STR_ARG(from), STR_ARG(name));
        struct str dst = PATH("%.*s/%.*s", STR_ARG(to), STR_ARG(name));
        ok = fs->stat(fs, src, &st, err);
        if (!ok)
            break;
        if (st.is_dir) {
            ok = link_files(fs, src, dst, err);
        } else if (str_eq(name, STR(NAME_META)) || str_eq(name, STR(NAME_TOMBSTONES))) {
            /* These two files change when series are deleted, so the snapshot gets its own
             * copies. */
            struct buf bytes = { 0 };
            ok = fs_read_file(fs, src, TOMBSTONES_BYTES_MAX, &bytes, err) &&
                 fs_replace_file(fs, dst, buf_view(&bytes), err);
            buf_deinit(&bytes);
        } else {
            ok = fs->link(fs, src, dst, err);
        }
    }

    buf_deinit(&names);
    return ok && fs->sync_dir(fs, to, err);
}

/* Creates dir and links all blocks into it. The caller holds the work lock. */
static bool snapshot_blocks(struct tsdb *db, struct str dir, struct err *err)
{
    struct block_list blocks = tsdb_blocks(db, INT64_MIN, INT64_MAX);
    bool ok = fs_mkdir_all(db->fs, dir, err);
    for (size_t i = 0; ok && i < blocks.n; i++)
        ok = link_files(db->fs, buf_view(&blocks.v[i]->dir.text),
                        PATH("%.*s/%s", STR_ARG(dir), blocks.v[i]->meta.ulid.text), err) ||
             err_wrap(err, "error snapshotting block");
    tsdb_blocks_release(&blocks);
    return ok;
}

static bool snapshot_head(struct tsdb *db, wall_ms now, struct str dir, struct err *err)
{
    struct head *head = &db->head;
    bool written = false;
    if (head_is_empty(head))
        return true;
    struct block_meta meta = block_meta_first(tsdb_new_ulid(db, now), time_load(&head->mint),
                                              time_load(&head->maxt) + 1);
    bool ok = head_write_block(head, dir, &meta, &written, err);
    block_meta_deinit(&meta);
    return ok;
}

static bool snapshot(struct storage *storage, wall_ms now, bool skip_head, struct buf *name,
                     struct err *err)
{
    struct tsdb *db = container_of(storage, struct tsdb, base);
    struct civil c;
    size_t from = name->n;
    if (db->options.read_only)
        return err_set(err, ERR_UNAVAILABLE, "the store is open for reading only");

    mutex_lock(&db->work);
    civil_from_unix(now / 1000, /*ns=*/0, /*offset_s=*/0, &c);
    buf_printf(name, "%04lld%02d%02dT%02d%02d%02dZ-%016llx", (long long)c.year, c.month, c.day,
               c.hour, c.minute, c.second, (unsigned long long)rng_u64(&db->rng));
    struct str snapshot_dir = PATH("%.*s/" NAME_SNAPSHOTS "/%.*s", STR_ARG(tsdb_dir(db)),
                                   STR_ARG(str_from(buf_view(name), from)));

    bool ok = snapshot_blocks(db, snapshot_dir, err) &&
              (skip_head || snapshot_head(db, now, snapshot_dir, err));
    mutex_unlock(&db->work);
    if (!ok)
        buf_truncate(name, from);
    return ok;
}

/* Creates a snapshot of the blocks and the head for a backup. The directory is named like an
 * unfinished block, which both tocsin and Prometheus remove at startup. A crash during a backup
 * therefore cannot keep deleted blocks on the disk. */
static bool temporary_snapshot(struct storage *storage, wall_ms now, struct fs **fs,
                               struct buf *dir, struct err *err)
{
    struct tsdb *db = container_of(storage, struct tsdb, base);
    if (db->options.read_only)
        return err_set(err, ERR_UNAVAILABLE, "the store is open for reading only");

    mutex_lock(&db->work);
    const struct ulid id = tsdb_new_ulid(db, now);
    buf_printf(dir, "%.*s/%s" SUFFIX_CREATION, STR_ARG(tsdb_dir(db)), id.text);
    struct block_batch copies = { 0 };
    bool ok = snapshot_blocks(db, buf_view(dir), err) &&
              tsdb_copy_head_to_blocks(db, now, buf_view(dir), &copies, err);
    mem_free(copies.v);
    mutex_unlock(&db->work);

    struct err remove_err = { 0 };
    if (!ok && !fs_remove_tree(db->fs, buf_view(dir), &remove_err))
        log_warn("Failed to remove an incomplete snapshot", LOG_ERR(&remove_err));
    *fs = db->fs;
    return ok;
}

/* ---- statistics ---- */

/* Collects the `limit` largest counts. When the array holds more than twice as many, the smaller
 * half is dropped. */
struct top {
    struct storage_count *v;
    size_t n, limit;

    /* The smallest entry that survived the last trim; name.p is NULL before the first trim. */
    struct storage_count least;
};

int tsdb_count_cmp(const void *x, const void *y)
{
    const struct storage_count *a = x, *b = y;
    if (a->value != b->value)
        return a->value > b->value ? -1 : 1;
    return str_cmp(a->name, b->name);
}

static struct top top_new(struct arena *arena, size_t limit)
{
    return (struct top){ .v = arena_alloc_array(arena, 2 * limit + 1, sizeof(struct storage_count)),
                         .limit = limit };
}

static void top_trim(struct top *top)
{
    qsort(top->v, top->n, sizeof *top->v, tsdb_count_cmp);
    top->n = min_size(top->n, top->limit);
    top->least = top->v[top->n ? top->n - 1 : 0];
}

static void top_push(struct top *top, struct str name, uint64_t value)
{
    ASSERT(top->n <= 2 * top->limit); /* The array has room for one more entry. */
    const struct storage_count c = { name, value };
    if (!top->least.name.p || tsdb_count_cmp(&c, &top->least) < 0)
        top->v[top->n++] = c;
    if (top->n > 2 * top->limit)
        top_trim(top);
}

/* Returns the sorted result. The names are copied because the symbol table may free them. */
static void top_finish(struct top *top, struct arena *arena, struct storage_count **out, size_t *n)
{
    top_trim(top);
    for (size_t i = 0; i < top->n; i++)
        top->v[i].name = arena_str(arena, top->v[i].name);
    *out = top->v;
    *n = top->n;
}

static uint64_t count_chunks(struct head *head)
{
    uint64_t n = 0;
    for (uint32_t slot = 0, slots = head_slots(head); slot < slots; slot++) {
        struct head_series *series = head_at(head, slot);
        if (series_ref_load(series) == 0)
            continue;
        struct mutex *lock = &head_stripe(head, series)->lock;
        mutex_lock(lock);
        n += series_chunks_count(series);
        mutex_unlock(lock);
    }
    return n;
}

/* Returns the size of a label string in Prometheus, with a length prefix of one or four bytes. */
static uint64_t stored_size(struct str text)
{
    return text.n + (text.n < UINT8_MAX ? 1 : 4);
}

/* Computes the cardinality statistics from the sizes of the head's postings lists. */
static void status(struct storage *storage, size_t limit, struct arena *arena,
                   struct storage_status *out)
{
    struct tsdb *db = container_of(storage, struct tsdb, base);
    struct head *head = &db->head;
    struct top metrics = top_new(arena, limit);
    struct top values = top_new(arena, limit);
    struct top bytes = top_new(arena, limit);
    struct top pairs = top_new(arena, limit);
    struct name_entry *label;
    *out =
        (struct storage_status){ .mint = time_load(&head->mint), .maxt = time_load(&head->maxt) };

    rwlock_read_lock(&head->index_lock);
    out->series = head->series_count;
    for (size_t i = 0; (label = map64_next(&head->index.names, &i)) != NULL;) {
        struct str name = memindex_text(&head->index, label->name);
        bool is_metric = str_eq(name, STR("__name__"));
        uint64_t size = 0;

        for (size_t k = 0; k < label->count; k++) {
            const struct index_entry *entry = label->values[k];
            struct str value = memindex_text(&head->index, entry->value);

            size += (stored_size(name) + stored_size(value)) * entry->ids.n;
            if (is_metric)
                top_push(&metrics, value, entry->ids.n);
            /* Avoid formatting a pair that top_push() would discard. */
            if (entry->ids.n >= pairs.least.value)
                top_push(&pairs, arena_printf(arena, "%.*s=%.*s", STR_ARG(name), STR_ARG(value)),
                         entry->ids.n);
        }

        out->label_pairs += label->count;
        top_push(&values, name, label->count);
        top_push(&bytes, name, size);
    }

    top_finish(&metrics, arena, &out->series_by_metric, &out->series_by_metric_count);
    top_finish(&values, arena, &out->values_by_label, &out->values_by_label_count);
    top_finish(&bytes, arena, &out->bytes_by_label, &out->bytes_by_label_count);
    top_finish(&pairs, arena, &out->series_by_pair, &out->series_by_pair_count);
    rwlock_read_unlock(&head->index_lock);

    out->chunks = count_chunks(head);
}

static struct strs block_metas(struct storage *storage, struct arena *arena)
{
    struct tsdb *db = container_of(storage, struct tsdb, base);
    struct block_list blocks = tsdb_blocks(db, INT64_MIN, INT64_MAX);
    struct strs out = { .v = arena_alloc_array(arena, blocks.n, sizeof(struct str)) };
    for (size_t i = 0; i < blocks.n; i++) {
        struct buf json = { 0 };
        block_meta_encode(&blocks.v[i]->meta, &json);
        out.v[out.n++] = arena_str_take(arena, &json);
    }
    tsdb_blocks_release(&blocks);
    return out;
}

const struct storage_admin_ops tsdb_admin_ops = {
    .delete_series = delete_series,
    .clean = clean_tombstones,
    .snapshot = snapshot,
    .temporary_snapshot = temporary_snapshot,
    .status = status,
    .block_metas = block_metas,
};
