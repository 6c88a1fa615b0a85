/* The admin operations of the TSDB: deleting series, cleaning tombstones, snapshots and statistics.
 */
#include "tsdb/db_int.h"

#include "base/log.h"
#include "model/storage/interrupt.h"

#include <stdlib.h>

/* ---- deletion ---- */

static bool write_tombstones(struct head *h, const struct buf *record, struct err *err)
{
    /* The time range is empty because checkpoints filter tombstones individually. */
    static const struct wal_bounds none = { INT64_MAX, INT64_MIN };
    struct wal_item item = { buf_view(record), WAL_PLAIN, &none };
    return !h->has_wal || record->n <= 1 || wal_log(&h->wal, &item, 1, err);
}

/* Returns the time range in which the series has in-order samples, now or after a replay. No new
 * in-order sample can fall into it. The caller holds the stripe lock. */
static struct interval in_order_range(struct head *h, const struct head_series *s)
{
    /* floats.t is the newest in-order timestamp (invariant C1 in series.c). */
    const int64_t first = series_mint(s), last = first == INT64_MAX ? INT64_MIN : s->floats.t;
    if (!h->has_wbl)
        return (struct interval){ first, last };

    /* Replay can load a sample that was too old for the head (O3 in head/out_of_order.c). */
    const int64_t lowest = head_lowest(h);
    return (struct interval){ INT64_MIN + 1, lowest > last ? lowest - 1 : last };
}

/* Deletes the in-order samples of the matching series in the head, and writes the tombstones to the
 * WAL. Sets *has_ooo if such a series may also have out-of-order samples in the range. */
static bool head_delete(struct head *h, const struct matchers *ms, int64_t mint, int64_t maxt,
                        bool *has_ooo, struct err *err)
{
    struct arena a;
    struct buf record = { 0 };
    struct isolation_user user;
    uint32_t *slots;
    size_t n;
    arena_init(&a, ARENA_NO_LIMIT);
    isolation_reader_open(&h->isolation, &user, mint);

    rwlock_read_lock(&h->index_lock);
    bool ok = head_matching(h, ms, 0, &a, &slots, &n, err);
    rwlock_read_unlock(&h->index_lock);

    record_begin(&record, RECORD_TOMBSTONES);
    for (size_t i = 0; ok && i < n; i++) {
        struct head_series *s = head_at(h, slots[i]);
        struct mutex *lock = &head_stripe(h, s)->lock;
        mutex_lock(lock);

        const struct wal_bounds ooo = series_unflushed_ooo(h, s);
        *has_ooo |= ooo.mint <= ooo.maxt && ooo.mint <= maxt && ooo.maxt >= mint;

        struct interval gone = in_order_range(h, s);
        gone.mint = mint > gone.mint ? mint : gone.mint;
        gone.maxt = maxt < gone.maxt ? maxt : gone.maxt;
        if (gone.mint <= gone.maxt) {
            record_tombstone_item(&record, s->ref, gone);
            intervals_add(&series_extra(s)->deleted, gone);
        }
        mutex_unlock(lock);
    }

    ok = ok && write_tombstones(h, &record, err);
    isolation_reader_close(&h->isolation, &user);
    buf_deinit(&record);
    arena_deinit(&a);
    return ok;
}

static bool delete_series(struct storage *st, const struct matchers *sets, size_t sets_count,
                          int64_t mint, int64_t maxt, struct err *err)
{
    struct tsdb *db = container_of(st, struct tsdb, base);
    bool ok = true, has_ooo = false, changed;
    if (db->o.read_only)
        return err_set(err, ERR_UNAVAILABLE, "the store is open for reading only");

    /* A deletion that has begun is completed, even after the timeout of its request. */
    storage_set_interrupt_handler(NULL, NULL);

    mutex_lock(&db->work);
    for (size_t s = 0; ok && s < sets_count; s++)
        ok = head_delete(&db->head, &sets[s], mint, maxt, &has_ooo, err);

    /* Out-of-order samples can be deleted only in blocks (head/out_of_order.c). */
    if (ok && has_ooo)
        ok = tsdb_flush_out_of_order(db, db->last_ms, err);

    struct block_list l = tsdb_blocks(db, mint, maxt);
    for (size_t s = 0; ok && s < sets_count; s++) {
        for (size_t i = 0; ok && i < l.n; i++)
            ok = block_delete(l.v[i], &sets[s], mint, maxt, &changed, err);
    }

    change_log_record(&db->head.changes, mint);
    block_list_release(&l);
    mutex_unlock(&db->work);

    /* The tombstones must reach the WAL file, or a restart would bring the deleted data back. */
    return ok && tsdb_flush_buffered(db, err);
}

/* ---- cleaning ---- */

static bool clean_tombstones(struct storage *st, wall_ms now, struct err *err)
{
    struct tsdb *db = container_of(st, struct tsdb, base);
    bool ok = true;
    if (db->o.read_only)
        return err_set(err, ERR_UNAVAILABLE, "the store is open for reading only");

    mutex_lock(&db->work);
    struct block_list l = tsdb_blocks(db, INT64_MIN, INT64_MAX);
    for (size_t i = 0; ok && i < l.n; i++) {
        struct shared_tombstones *t = block_tombstones(l.v[i]);
        bool any = t->t.by_ref.count > 0;
        tombstones_release(t);
        if (any)
            ok = tsdb_clean_block(db, now, l.v[i], err);
    }

    block_list_release(&l);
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
    for (rest = buf_view(&names); ok && names_next(&rest, &name);) {
        struct fs_stat st;
        struct str src = PATH("%.*s/%.*s", STR_ARG(from), STR_ARG(name));
        struct str dst = PATH("%.*s/%.*s", STR_ARG(to), STR_ARG(name));
        ok = fs->stat(fs, src, &st, err);
        if (!ok)
            break;
        if (st.is_dir) {
            ok = link_files(fs, src, dst, err);
        } else if (str_eq(name, STR(NAME_META)) || str_eq(name, STR(NAME_TOMBSTONES))) {
            /* These two files change when series are deleted, so the snapshot gets its own copies.
             */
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
    struct block_list l = tsdb_blocks(db, INT64_MIN, INT64_MAX);
    bool ok = fs_mkdir_all(db->fs, dir, err);
    for (size_t i = 0; ok && i < l.n; i++)
        ok = link_files(db->fs, buf_view(&l.v[i]->dir.text),
                        PATH("%.*s/%s", STR_ARG(dir), l.v[i]->meta.ulid.text), err) ||
             err_wrap(err, "error snapshotting block");
    block_list_release(&l);
    return ok;
}

static bool snapshot_head(struct tsdb *db, wall_ms now, struct str dir, struct err *err)
{
    struct head *h = &db->head;
    bool written = false;
    if (head_is_empty(h))
        return true;
    struct block_meta meta =
        block_meta_first(tsdb_new_ulid(db, now), time_load(&h->mint), time_load(&h->maxt) + 1);
    bool ok = head_write_block(h, dir, &meta, &written, err);
    block_meta_deinit(&meta);
    return ok;
}

static bool snapshot(struct storage *st, wall_ms now, bool skip_head, struct buf *name,
                     struct err *err)
{
    struct tsdb *db = container_of(st, struct tsdb, base);
    struct civil c;
    size_t from = name->n;
    if (db->o.read_only)
        return err_set(err, ERR_UNAVAILABLE, "the store is open for reading only");

    mutex_lock(&db->work);
    civil_from_unix(now / 1000, 0, 0, &c);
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

/* The directory is named like an unfinished block, which both tocsin and Prometheus remove at
 * startup. A crash during a backup therefore cannot keep deleted blocks on the disk. */
static bool temporary_snapshot(struct storage *st, wall_ms now, struct fs **fs, struct buf *dir,
                               struct err *err)
{
    struct tsdb *db = container_of(st, struct tsdb, base);
    if (db->o.read_only)
        return err_set(err, ERR_UNAVAILABLE, "the store is open for reading only");

    mutex_lock(&db->work);
    const struct ulid id = tsdb_new_ulid(db, now);
    buf_printf(dir, "%.*s/%s" SUFFIX_CREATION, STR_ARG(tsdb_dir(db)), id.text);
    struct block_batch copies = { 0 };
    bool ok = snapshot_blocks(db, buf_view(dir), err) &&
              tsdb_copy_head_to_blocks(db, now, buf_view(dir), &copies, err);
    mem_free(copies.v);
    mutex_unlock(&db->work);

    struct err left = { 0 };
    if (!ok && !fs_remove_tree(db->fs, buf_view(dir), &left))
        log_warn("Failed to remove an incomplete snapshot", LOG_ERR(&left));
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

int storage_count_cmp(const void *x, const void *y)
{
    const struct storage_count *a = x, *b = y;
    return a->value != b->value ? (a->value > b->value ? -1 : 1) : str_cmp(a->name, b->name);
}

static struct top top_new(struct arena *a, size_t limit)
{
    return (struct top){ .v = arena_alloc_array(a, 2 * limit + 1, sizeof(struct storage_count)),
                         .limit = limit };
}

static void top_trim(struct top *t)
{
    qsort(t->v, t->n, sizeof *t->v, storage_count_cmp);
    t->n = t->n < t->limit ? t->n : t->limit;
    t->least = t->v[t->n ? t->n - 1 : 0];
}

static void top_push(struct top *t, struct str name, uint64_t value)
{
    ASSERT(t->n <= 2 * t->limit); /* The array has room for one more entry. */
    const struct storage_count c = { name, value };
    if (!t->least.name.p || storage_count_cmp(&c, &t->least) < 0)
        t->v[t->n++] = c;
    if (t->n > 2 * t->limit)
        top_trim(t);
}

/* Returns the sorted result. The names are copied because the symbol table may free them. */
static void top_finish(struct top *t, struct arena *a, struct storage_count **out, size_t *n)
{
    top_trim(t);
    for (size_t i = 0; i < t->n; i++)
        t->v[i].name = arena_str(a, t->v[i].name);
    *out = t->v;
    *n = t->n;
}

static uint64_t count_chunks(struct head *h)
{
    uint64_t n = 0;
    for (uint32_t slot = 0, slots = head_slots(h); slot < slots; slot++) {
        struct head_series *s = head_at(h, slot);
        if (series_ref_load(s) == 0)
            continue;
        struct mutex *lock = &head_stripe(h, s)->lock;
        mutex_lock(lock);
        n += (uint64_t)s->full_count + (s->open != OPEN_NONE);
        mutex_unlock(lock);
    }
    return n;
}

static void status(struct storage *st, size_t limit, struct arena *a, struct storage_status *out)
{
    struct tsdb *db = container_of(st, struct tsdb, base);
    struct head *h = &db->head;
    struct top metrics = top_new(a, limit), values = top_new(a, limit), bytes = top_new(a, limit),
               pairs = top_new(a, limit);
    struct name_entry *n;
    *out = (struct storage_status){ .mint = time_load(&h->mint), .maxt = time_load(&h->maxt) };

    rwlock_read_lock(&h->index_lock);
    out->series = h->series_count;
    for (size_t i = 0; (n = map64_next(&h->index.names, &i)) != NULL;) {
        struct str name = memindex_text(&h->index, n->name);
        bool is_metric = str_eq(name, STR("__name__"));
        uint64_t size = 0;

        for (size_t k = 0; k < n->count; k++) {
            const struct index_entry *e = n->values[k];
            struct str value = memindex_text(&h->index, e->value);

            /* This is the size of a label pair in Prometheus: each string with a length prefix of
             * one or four bytes. */
            size += (name.n + (name.n < 255 ? 1 : 4) + value.n + (value.n < 255 ? 1 : 4)) *
                    (uint64_t)e->ids.n;
            if (is_metric)
                top_push(&metrics, value, e->ids.n);
            if (e->ids.n >= pairs.least.value)
                top_push(&pairs, arena_printf(a, "%.*s=%.*s", STR_ARG(name), STR_ARG(value)),
                         e->ids.n);
        }

        out->label_pairs += n->count;
        top_push(&values, name, n->count);
        top_push(&bytes, name, size);
    }

    top_finish(&metrics, a, &out->series_by_metric, &out->series_by_metric_count);
    top_finish(&values, a, &out->values_by_label, &out->values_by_label_count);
    top_finish(&bytes, a, &out->bytes_by_label, &out->bytes_by_label_count);
    top_finish(&pairs, a, &out->series_by_pair, &out->series_by_pair_count);
    rwlock_read_unlock(&h->index_lock);

    out->chunks = count_chunks(h);
}

static struct strs block_metas(struct storage *st, struct arena *a)
{
    struct tsdb *db = container_of(st, struct tsdb, base);
    struct block_list l = tsdb_blocks(db, INT64_MIN, INT64_MAX);
    struct strs out = { .v = arena_alloc_array(a, l.n, sizeof(struct str)) };
    for (size_t i = 0; i < l.n; i++) {
        struct buf json = { 0 };
        block_meta_encode(&l.v[i]->meta, &json);
        out.v[out.n++] = arena_str_take(a, &json);
    }
    block_list_release(&l);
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
