/* Writes the WAL.
 *
 * - G1: A batch is atomic: wal_log() frames either all of its items into `pending` or none.
 * - G2: `at` is the number of bytes known to be in the file. After a failed write, the same bytes
 *   are written again at the same offset, so a partial write is harmless.
 * - G3: While writes fail, the WAL is stalled and does not start a new segment when it is full. It
 *   skips one batch per buffered MiB between retries, up to RETRY_SKIP_MAX. A write to a full disk
 *   is slow and there may be thousands of batches per second. At low rates, however, acknowledged
 *   data must not stay in memory for long after space becomes available.
 * - G4: wal_maintain() syncs finished segments, so appenders do not wait for that. It also syncs,
 *   once, the segments that existed at startup. The process that wrote them may have been killed,
 *   and a chunk snapshot may only be written after the WAL is durable. */
#include "tsdb/wal/wal_int.h"

#include "base/bytes.h"
#include "base/mem.h"
#include "base/wire/crc.h"
#include "base/wire/snappy.h"
#include "base/wire/zstd.h"
#include "tsdb/wal/checkpoint_int.h"

#define RETRY_SKIP_MAX 64
#define PENDING_BYTES  (256u << 20)
#define ZSTD_LEVEL     1
#define PACK_BYTES_MIN 32 /* Shorter records do not compress. */

/* A larger buffer is freed after its backlog has been written. */
#define KEEP_BYTES (4u << 20)

static bool segment_open(struct wal *w, uint32_t number, struct err *err)
{
    ASSERT(w->pending.n == 0); /* Pending bytes would belong to the previous segment (G2). */
    struct fs_file *f;
    if (!w->fs->open(w->fs, WAL_SEGMENT_PATH(buf_view(&w->dir.text), number),
                     FS_READ | FS_WRITE | FS_CREATE | FS_TRUNCATE, &f, err))
        return false;

    w->file = f;
    w->segment = number;
    w->at = w->crc = 0;
    atomic_store_explicit(&w->current_segment, number, memory_order_relaxed);
    return true;
}

static void add_finished(struct wal *w, struct wal_finished f)
{
    ASSERT(w->finished_count == 0 ||
           w->finished[w->finished_count - 1].sum.segment < f.sum.segment);
    MEM_RESERVE(w->finished, w->finished_capacity, w->finished_count + 1);
    w->finished[w->finished_count++] = f;
}

/* Chooses the number of the first segment to write, and registers the existing segments. The number
 * must be after the checkpoint, because segments that it covers are never read. If the checkpoint
 * covers all existing segments, they are removed so that the numbering has no gap. */
static bool first_segment(struct wal *w, struct str dir, uint32_t *number, struct err *err)
{
    struct wal_segments s = { 0 };
    bool found;
    uint32_t checkpoint = 0;
    bool ok = checkpoint_last(w->fs, dir, &found, &checkpoint, err) &&
              wal_segments_list(w->fs, dir, &s, err);
    *number = s.n ? s.v[s.n - 1] + 1 : 0;

    if (ok && found && *number <= checkpoint) {
        for (size_t i = 0; ok && i < s.n; i++)
            ok = w->fs->remove(w->fs, WAL_SEGMENT_PATH(dir, s.v[i]), err);
        *number = checkpoint + 1;
    } else if (s.n) {
        w->left_first = s.v[0];
        w->left_end = *number;
        for (size_t i = 0; ok && i < s.n; i++) {
            struct fs_stat st = { 0 };
            ok = w->fs->stat(w->fs, WAL_SEGMENT_PATH(dir, s.v[i]), &st, err);
            add_finished(w, (struct wal_finished){
                                { .segment = s.v[i], .bytes = st.size_bytes }, true, st.mtime_ms });
        }
    }

    wal_segments_deinit(&s);
    return ok;
}

bool wal_open(struct wal *w, struct fs *fs, struct str dir, const struct wal_options *o,
              struct err *err)
{
    uint32_t number;
    *w = (struct wal){ .fs = fs,
                       .segment_bytes = WAL_SEGMENT_BYTES,
                       .pending_max_bytes = PENDING_BYTES };
    mutex_init(&w->lock);
    path_set(&w->dir, "%.*s", STR_ARG(dir));

    if (o && o->segment_bytes)
        w->segment_bytes = o->segment_bytes;
    if (o && o->pending_max_bytes)
        w->pending_max_bytes = o->pending_max_bytes;
    if (o)
        w->write_bytes = o->write_bytes;
    if (o && o->times) {
        w->times = *o->times;
        *o->times = (struct wal_times){ 0 };
    }

    bool ok = fs->mkdir(fs, dir, err) && first_segment(w, dir, &number, err) &&
              segment_open(w, number, err) && fs->sync_dir(fs, dir, err);
    if (!ok)
        wal_close(w);
    return ok;
}

/* Records a failed write and schedules the next retry (G3). */
static void stall(struct wal *w, const struct err *cause)
{
    atomic_fetch_add_explicit(&w->stats.failed_writes, 1, memory_order_relaxed);
    w->last_error = *cause;
    w->skip = w->pending.n >> 20 < RETRY_SKIP_MAX ? (uint32_t)(w->pending.n >> 20) : RETRY_SKIP_MAX;
    atomic_store_explicit(&w->is_stalled, true, memory_order_relaxed);
}

/* Tries to write the pending bytes. The caller holds the lock. */
static bool flush(struct wal *w)
{
    ASSERT(w->file != NULL); /* The WAL must be open. */
    struct err err = { 0 };
    if (w->pending.n == 0)
        return true;

    if (!w->fs->write(w->fs, w->file, w->at, w->pending.p, w->pending.n, &err)) {
        stall(w, &err);
        return false;
    }

    atomic_fetch_add_explicit(&w->stats.bytes, w->pending.n, memory_order_relaxed);
    w->at += w->pending.n;
    w->crc = crc32c(w->crc, w->pending.p, w->pending.n);
    if (w->pending.capacity > KEEP_BYTES)
        buf_deinit(&w->pending);
    else
        buf_reset(&w->pending);
    atomic_store_explicit(&w->is_stalled, false, memory_order_relaxed);
    return true;
}

static uint64_t end_offset(const struct wal *w)
{
    return w->at + w->pending.n;
}

static void pad_page(struct wal *w)
{
    size_t over = (size_t)(end_offset(w) % WAL_PAGE_BYTES);
    if (over)
        buf_fill(&w->pending, 0, WAL_PAGE_BYTES - over);
}

static void sync_finished(struct wal *w, struct fs_file *f)
{
    struct err err;
    if (w->fs->sync(w->fs, f, &err))
        atomic_fetch_add_explicit(&w->stats.syncs, 1, memory_order_relaxed);
    w->fs->close(w->fs, f);
}

/* Finishes the current segment, queues it for syncing and opens the next. The caller holds the
 * lock. */
static bool rotate_segment(struct wal *w, struct err *err)
{
    pad_page(w);
    if (!flush(w))
        return err_copy(err, &w->last_error);
    ASSERT(w->at % WAL_PAGE_BYTES == 0);

    struct fs_file *old = w->file;
    const struct wal_sum sum = { w->segment, w->crc, w->at };
    if (!segment_open(w, w->segment + 1, err))
        return false;

    add_finished(w, (struct wal_finished){ .sum = sum, .mtime_ms = INT64_MIN });
    if (w->unsynced_count < ARRAY_LEN(w->unsynced))
        w->unsynced[w->unsynced_count++] = old;
    else
        sync_finished(w, old); /* The queue is full because wal_maintain() is not being called. */
    return true;
}

void wal_close(struct wal *w)
{
    if (w->file) {
        pad_page(w);
        flush(w);
        sync_finished(w, w->file);
    }

    for (size_t i = 0; i < w->unsynced_count; i++)
        sync_finished(w, w->unsynced[i]);
    w->unsynced_count = 0;
    w->file = NULL;

    mem_free(w->finished);
    w->finished = NULL;
    buf_deinit(&w->pending);
    wal_times_deinit(&w->times);
    path_deinit(&w->dir);
    mutex_deinit(&w->lock);
}

struct wal_item wal_pack(struct str record, enum wal_compression how, struct buf *out)
{
    size_t from = out->n;
    if (how == WAL_PLAIN || record.n < PACK_BYTES_MIN)
        return (struct wal_item){ record, WAL_PLAIN, NULL };

    if (how == WAL_SNAPPY)
        snappy_encode(record, out);
    else
        zstd_encode(record, ZSTD_LEVEL, out);

    if (out->n - from >= record.n) {
        buf_truncate(out, from);
        return (struct wal_item){ record, WAL_PLAIN, NULL };
    }
    return (struct wal_item){ str_of(out->p + from, out->n - from), (uint8_t)how, NULL };
}

/* Splits one record into fragments and appends them to `pending`. */
static void frame_record(struct wal *w, const struct wal_item *item)
{
    /* The other bits of the header byte hold the fragment type. */
    ASSERT((item->compression & ~(WAL_SNAPPY | WAL_ZSTD)) == 0);

    struct str rest = item->bytes;
    wal_times_add(&w->times, w->segment, end_offset(w),
                  item->bounds ? *item->bounds : WAL_BOUNDS_UNKNOWN);

    for (bool first = true; first || rest.n > 0; first = false) {
        size_t room = WAL_PAGE_BYTES - (size_t)(end_offset(w) % WAL_PAGE_BYTES);
        ASSERT(room >= WAL_FRAGMENT_HEADER);
        size_t n = room - WAL_FRAGMENT_HEADER;
        n = rest.n < n ? rest.n : n;
        bool last = n == rest.n;

        uint8_t head[WAL_FRAGMENT_HEADER];
        head[0] = (uint8_t)((first ? last ? 1 : 2 : last ? 4 : 3) | item->compression);
        put_be16(head + 1, (uint16_t)n);
        put_be32(head + 3, crc32c(0, rest.p, n));
        buf_append(&w->pending, head, sizeof head);
        buf_append(&w->pending, rest.p, n);
        rest = str_from(rest, n);

        size_t left = WAL_PAGE_BYTES - (size_t)(end_offset(w) % WAL_PAGE_BYTES);
        if (left < WAL_FRAGMENT_HEADER)
            buf_fill(&w->pending, 0, left);
    }
}

/* Returns the offset at which a record of n bytes ends if frame() starts it at offset `start`. The
 * record takes one fragment header for each page that it touches. */
static uint64_t record_end(uint64_t start, size_t n)
{
    const uint64_t page_payload = WAL_PAGE_BYTES - WAL_FRAGMENT_HEADER;

    /* Count the bytes that the first page already holds as if they were part of the record. */
    uint64_t payload = start % WAL_PAGE_BYTES + n;
    uint64_t pages = payload == 0 ? 1 : (payload - 1) / page_payload + 1;
    return start + n + pages * WAL_FRAGMENT_HEADER;
}

bool wal_log(struct wal *w, const struct wal_item *items, size_t n, struct err *err)
{
    uint64_t total = 0;
    for (size_t i = 0; i < n; i++)
        total += items[i].bytes.n + WAL_FRAGMENT_HEADER;

    mutex_lock(&w->lock);
    bool ok = !w->is_stalled || w->pending.n + total <= w->pending_max_bytes || flush(w);
    if (ok) {
        for (size_t i = 0; i < n; i++) {
            struct err cause = { 0 };
            uint64_t start = end_offset(w);
            bool full = start > 0 && record_end(start, items[i].bytes.n) > w->segment_bytes;
            if (full && !w->is_stalled && !rotate_segment(w, &cause))
                stall(w, &cause);
            frame_record(w, &items[i]);
        }

        atomic_fetch_add_explicit(&w->stats.records, n, memory_order_relaxed);
        if (w->is_stalled ? w->skip-- == 0 : w->pending.n >= w->write_bytes)
            flush(w);
    } else {
        err_set(err, ERR_LIMIT, "write to WAL: %s", w->last_error.text);
    }
    mutex_unlock(&w->lock);
    return ok;
}

bool wal_cut(struct wal *w, struct err *err)
{
    mutex_lock(&w->lock);
    bool ok = rotate_segment(w, err);
    mutex_unlock(&w->lock);
    return ok;
}

/* Syncs the segments that an earlier process left (G4). */
static bool sync_inherited(struct wal *w, struct err *err)
{
    ASSERT(w->left_end <= atomic_load(&w->current_segment)); /* G4 */
    struct str dir = buf_view(&w->dir.text);
    bool ok = true;
    while (ok && w->left_first < w->left_end) {
        struct fs_file *f;
        struct err open_err = { 0 };
        if (w->fs->open(w->fs, WAL_SEGMENT_PATH(dir, w->left_first), FS_READ, &f, &open_err)) {
            ok = w->fs->sync(w->fs, f, err);
            w->fs->close(w->fs, f);
        } else if (open_err.code != ERR_NOT_FOUND) {
            /* A checkpoint may have replaced the segment. */
            ok = err_copy(err, &open_err);
        }
        w->left_first += ok;
    }
    return ok;
}

bool wal_flush(struct wal *w, struct err *err)
{
    mutex_lock(&w->lock);
    bool ok = flush(w) || err_copy(err, &w->last_error);
    mutex_unlock(&w->lock);
    return ok;
}

bool wal_maintain(struct wal *w, struct err *err)
{
    struct fs_file *finished[ARRAY_LEN(w->unsynced)];
    bool ok = wal_flush(w, err);

    mutex_lock(&w->lock);
    size_t n = w->unsynced_count;
    memcpy(finished, w->unsynced, n * sizeof finished[0]);
    w->unsynced_count = 0;
    mutex_unlock(&w->lock);

    for (size_t i = 0; i < n; i++)
        sync_finished(w, finished[i]);
    return ok && sync_inherited(w, err);
}

void wal_position(struct wal *w, uint32_t *segment, uint64_t *offset)
{
    mutex_lock(&w->lock);
    *segment = w->segment;
    *offset = end_offset(w);
    mutex_unlock(&w->lock);
}

void wal_written(struct wal *w, uint32_t *segment, uint64_t *bytes)
{
    mutex_lock(&w->lock);
    *segment = w->segment;
    *bytes = w->at;
    mutex_unlock(&w->lock);
}

void wal_times_now(struct wal *w, struct wal_times *out)
{
    mutex_lock(&w->lock);
    wal_times_copy(&w->times, out);
    mutex_unlock(&w->lock);
}

bool wal_truncate(struct wal *w, uint32_t number, struct err *err)
{
    struct wal_segments s;
    struct str dir = buf_view(&w->dir.text);
    bool ok = wal_segments_list_with_gaps(w->fs, dir, &s, err);
    for (size_t i = 0; ok && i < s.n && s.v[i] < number; i++)
        ok = w->fs->remove(w->fs, WAL_SEGMENT_PATH(dir, s.v[i]), err);
    atomic_fetch_add_explicit(&w->stats.truncations, 1, memory_order_relaxed);
    if (!ok)
        atomic_fetch_add_explicit(&w->stats.failed_truncations, 1, memory_order_relaxed);

    mutex_lock(&w->lock);
    wal_times_forget(&w->times, number);
    size_t n = 0;
    for (size_t i = 0; i < w->finished_count; i++)
        if (w->finished[i].sum.segment >= number)
            w->finished[n++] = w->finished[i];
    w->finished_count = n;
    mutex_unlock(&w->lock);

    wal_segments_deinit(&s);
    return ok;
}

static uint64_t tree_bytes(struct fs *fs, struct str dir, unsigned levels)
{
    struct buf names = { 0 };
    struct str name;
    struct err ignored;
    uint64_t total = 0;
    bool listed = levels > 0 && fs->list(fs, dir, &names, &ignored);
    for (struct str rest = buf_view(&names); listed && names_next(&rest, &name);) {
        struct fs_stat st;
        struct str p = PATH("%.*s/%.*s", STR_ARG(dir), STR_ARG(name));
        if (fs->stat(fs, p, &st, &ignored))
            total += st.is_dir ? tree_bytes(fs, p, levels - 1) : st.size_bytes;
    }
    buf_deinit(&names);
    return total;
}

uint64_t wal_dir_bytes(struct fs *fs, struct str dir)
{
    /* Checkpoints are one level down. The depth is limited because symbolic links can form a cycle.
     */
    return tree_bytes(fs, dir, 2);
}
