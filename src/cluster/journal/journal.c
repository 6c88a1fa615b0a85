/* The journal. See journal.h for the file format and the threading model.
 *
 *      owner:  append -> pending[] -> next_batch -- batch --> disk: write, sync
 *                           ^                                        |
 *                           +---- unwritten ---- done <--------------+
 *
 * The code maintains these invariants:
 *
 * - J1: Each field belongs to the owner thread or the disk thread, or is constant after opening.
 *   Only the single batch passes between the threads.
 * - J2: Appended records reach the segments in ticket order. `pending` is a queue, and an unwritten
 *   batch returns to its front. Proposed records follow the appended ones and are attempted only
 *   once.
 * - J3: A segment file is valid up to good_bytes. While `torn` is set it may be longer, and it is
 *   truncated before the next write, so a frame never follows garbage.
 * - J4: A batch counts as synced only after its segment, all earlier segments and their directory
 *   entries have been synced.
 * - J5: In steady state, appending and batching do not allocate, because the buffers of a written
 *   batch are reused.
 * - J6: After a failure, it is unknown how much of the segment would survive a crash. If the
 *   segment already has data, all waiting records go to a new segment as one batch, so no record
 *   follows a hole.
 *
 * The limits are buffer_bytes_max unwritten bytes, JOURNAL_RECORD_BYTES_MAX per record, and
 * SEGMENTS_MAX files at startup. */
#include "cluster/journal/journal.h"

#include "base/bytes.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/wire/crc.h"
#include "cluster/journal/reserve_int.h"

enum { FRAME_HEADER_BYTES = 9, SEGMENTS_MAX = 100000, RESERVE_BYTES_MAX = 64 << 20 };

static const struct str name_prefix = STR_INIT("journal.");

enum batch_outcome { BATCH_PENDING, BATCH_WRITTEN, BATCH_RESERVED, BATCH_CANCELLED };

/* The buffered records of one segment. */
struct pending {
    struct buf appended, proposed;
    uint64_t segment, last;
};

struct journal {
    /* Constant after opening. */
    struct fs *fs;
    struct buf dir;
    struct journal_options options;

    /* owner */

    /* Used by the owner thread. The pending entries are ordered oldest first. */
    struct pending *pending;
    size_t pending_count, pending_capacity;
    struct buf spare, spare_proposed; /* J5 */
    uint64_t ticket;                  /* The ticket of the last record. */
    uint64_t segment;                 /* The segment that new records go to. */
    uint64_t segment_bytes;           /* The bytes assigned to that segment so far. */
    bool segment_used;                /* Part of that segment has been written. */
    size_t buffered_bytes;
    bool batch_outstanding;

    /* disk */

    /* Used by the disk thread. file is the open file of file_segment, or NULL. */
    struct fs_file *file;
    uint64_t file_segment;
    struct buf file_path;
    uint64_t good_bytes;
    bool torn;         /* J3 */
    bool unsynced;     /* The file has bytes that are not synced. */
    bool sync_failed;  /* A sync of the file failed, so earlier data may be lost (J6). */
    bool dir_unsynced; /* A segment was created since the directory was last synced. */
    uint64_t dropped;  /* Segments below this number have been dropped. */
    struct reserve reserve;
    uint64_t reserve_until; /* The records in the reserve belong to segments below this number. */
};

/* Segment names */

static void segment_path(const struct journal *j, uint64_t segment, struct buf *path)
{
    buf_printf(path, "%.*s/%.*s%llu", STR_ARG(buf_view(&j->dir)), STR_ARG(name_prefix),
               (unsigned long long)segment);
}

static bool segment_of_name(struct str name, uint64_t *segment)
{
    struct str digits = str_from(name, name_prefix.n);
    if (!str_starts(name, name_prefix) || (digits.n > 1 && digits.p[0] == '0'))
        return false;
    return num_parse_u64(digits, 10, segment) && *segment < UINT64_MAX;
}

static int compare_segments(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return x < y ? -1 : x > y;
}

struct segments {
    uint64_t *numbers; /* ascending */
    size_t count;
};

static bool list_segments(struct journal *j, struct segments *found, struct err *err)
{
    struct buf names = { 0 };
    bool ok = j->fs->list(j->fs, buf_view(&j->dir), &names, err);
    struct str rest = buf_view(&names), name;
    size_t capacity = 0;
    *found = (struct segments){ 0 };
    while (ok && str_split(&rest, '\0', &name)) {
        uint64_t segment;
        if (!segment_of_name(name, &segment))
            continue;
        if (found->count == SEGMENTS_MAX) {
            ok = err_set(err, ERR_LIMIT, "more than %d segments", SEGMENTS_MAX);
            break;
        }
        MEM_RESERVE(found->numbers, capacity, found->count + 1);
        found->numbers[found->count++] = segment;
    }
    mem_sort(found->numbers, found->count, sizeof *found->numbers, compare_segments);
    buf_deinit(&names);
    return ok;
}

/* Replay */

/* Decodes the first frame of rest. Returns false if it is incomplete or corrupt. */
static bool read_frame(struct str rest, uint8_t *type, struct str *payload)
{
    if (rest.n < FRAME_HEADER_BYTES)
        return false;
    uint32_t length = get_le32(rest.p), crc = get_le32(rest.p + 4);
    if (length > JOURNAL_RECORD_BYTES_MAX || length > rest.n - FRAME_HEADER_BYTES)
        return false;
    if (crc32c(0, rest.p + 8, 1 + (size_t)length) != crc)
        return false;
    *type = (uint8_t)rest.p[8];
    *payload = str_of(rest.p + FRAME_HEADER_BYTES, length);
    return true;
}

/* Skips a corrupt frame if its length leads to a valid one. The code never scans for a frame,
 * because payloads contain client data that could imitate one. */
static bool skip_frame(struct str *rest, uint8_t *type, struct str *payload)
{
    struct str next = rest->n < FRAME_HEADER_BYTES
                          ? STR_EMPTY
                          : str_from(*rest, FRAME_HEADER_BYTES + (size_t)get_le32(rest->p));
    if (!read_frame(next, type, payload))
        return false;
    *rest = next;
    return true;
}

/* Passes the valid frames to replay and sets *good to the offset at which the last one ends. */
static bool replay_bytes(struct str bytes, journal_replay *replay, void *arg,
                         struct journal_stats *stats, uint64_t *good, struct err *err)
{
    struct str rest = bytes, payload;
    uint8_t type;
    bool ok = true;
    while (ok && (read_frame(rest, &type, &payload) || skip_frame(&rest, &type, &payload))) {
        if (type != JOURNAL_VERSION_TYPE) {
            ok = replay(arg, type, payload, err);
            stats->records += ok;
        }
        stats->bytes += FRAME_HEADER_BYTES + payload.n;
        rest = str_from(rest, FRAME_HEADER_BYTES + payload.n);
    }
    *good = bytes.n - rest.n;
    return ok;
}

static unsigned segment_version(struct str bytes)
{
    struct str payload;
    uint8_t type;
    bool has_version = read_frame(bytes, &type, &payload) && type == JOURNAL_VERSION_TYPE;
    return has_version && payload.n ? (uint8_t)payload.p[0] : 1;
}

static bool replay_segment(struct journal *j, uint64_t segment, journal_replay *replay, void *arg,
                           struct journal_stats *stats, struct err *err)
{
    struct fs *fs = j->fs;
    struct buf path = { 0 };
    segment_path(j, segment, &path);
    struct fs_file *f = NULL;
    struct fs_map map = { 0 };
    uint64_t good = 0, bytes_before = stats->bytes;

    /* A segment that belongs to another user is opened read-only. That suffices because old
     * segments are never appended to. */
    bool own = fs->open(fs, buf_view(&path), FS_READ | FS_WRITE, &f, &(struct err){ 0 });
    bool ok = own || fs->open(fs, buf_view(&path), FS_READ, &f, err);
    bool mapped = ok && fs->map(fs, f, &map, err);
    const struct str bytes = str_of((const char *)map.p, map.n);
    if (mapped && j->options.begin_segment)
        j->options.begin_segment(arg, buf_view(&path), bytes, segment_version(bytes));
    ok = mapped && replay_bytes(bytes, replay, arg, stats, &good, err);

    ASSERT(stats->bytes - bytes_before <= good && good <= map.n);
    stats->lost_bytes += map.n - (stats->bytes - bytes_before);
    if (ok && own && good < map.n)
        ok = fs->truncate(fs, f, good, err);

    /* The previous process may not have synced the records that were just replayed. They now take
     * effect, so they must be durable. */
    struct err unsynced;
    if (ok && !fs->sync(fs, f, &unsynced))
        log_warn("Failed to sync journal segment", LOG_STR("file", buf_view(&path)),
                 LOG_ERR(&unsynced));

    if (mapped)
        fs->unmap(fs, &map);
    if (f)
        fs->close(fs, f);
    if (!ok)
        err_wrap(err, "journal segment %.*s", STR_ARG(buf_view(&path)));
    buf_deinit(&path);
    stats->segments += ok;
    return ok;
}

/* Replays the reserve, and then allocates it if it is missing or too small. */
static bool open_reserve(struct journal *j, journal_replay *replay, void *arg,
                         struct journal_stats *stats, struct err *err)
{
    struct reserve *r = &j->reserve;
    struct buf bytes = { 0 };
    uint64_t good = 0;
    r->fs = j->fs;
    buf_printf(&r->path, "%.*s/reserve", STR_ARG(buf_view(&j->dir)));

    bool ok = !fs_exists(j->fs, buf_view(&r->path)) ||
              (fs_read_file(j->fs, buf_view(&r->path), RESERVE_BYTES_MAX, &bytes, err) &&
               replay_bytes(buf_view(&bytes), replay, arg, stats, &good, err));
    r->used_bytes = good;
    for (r->dirty_bytes = bytes.n; r->dirty_bytes > good && bytes.p[r->dirty_bytes - 1] == 0;)
        r->dirty_bytes--;
    stats->lost_bytes += r->dirty_bytes - good;
    buf_deinit(&bytes);
    if (!ok)
        return err_wrap(err, "journal reserve");

    /* As with a segment, the records that were just replayed may not be durable yet. */
    if (good && !reserve_append(r, STR_EMPTY))
        log_warn("Failed to sync journal reserve", LOG_STR("file", buf_view(&r->path)));
    reserve_truncate(r, good);
    reserve_allocate(r, j->options.reserve_bytes);
    return true;
}

bool journal_open(struct journal **out, struct fs *fs, struct str dir,
                  const struct journal_options *options, journal_replay *replay, void *arg,
                  struct journal_stats *stats, struct err *err)
{
    struct journal *j = MEM_NEW(struct journal);
    j->fs = fs;
    buf_str(&j->dir, dir);
    if (options)
        j->options = *options;
    if (j->options.buffer_bytes_max == 0)
        j->options.buffer_bytes_max = 256u << 20;
    if (j->options.segment_bytes_max == 0)
        j->options.segment_bytes_max = 64u << 20;

    *stats = (struct journal_stats){ 0 };
    struct segments found;
    bool ok = list_segments(j, &found, err);
    for (size_t i = 0; ok && i < found.count; i++)
        ok = replay_segment(j, found.numbers[i], replay, arg, stats, err);
    ok = ok && open_reserve(j, replay, arg, stats, err);

    j->segment = found.count ? found.numbers[found.count - 1] + 1 : 0;
    mem_free(found.numbers);
    j->dir_unsynced = true; /* The first synced batch also syncs the directory entries. */
    if (!ok) {
        journal_close(j);
        j = NULL;
    }
    *out = j;
    return ok;
}

static void pending_deinit(struct pending *p)
{
    buf_deinit(&p->appended);
    buf_deinit(&p->proposed);
}

void journal_close(struct journal *j)
{
    if (!j)
        return;
    ASSERT(!j->batch_outstanding);
    if (j->file)
        j->fs->close(j->fs, j->file);
    for (size_t i = 0; i < j->pending_count; i++)
        pending_deinit(&j->pending[i]);
    mem_free(j->pending);
    buf_deinit(&j->spare);
    buf_deinit(&j->spare_proposed);
    buf_deinit(&j->file_path);
    buf_deinit(&j->reserve.path);
    buf_deinit(&j->dir);
    mem_free(j);
}

/* Owner */

/* Returns the pending entry of the current segment, and creates it if necessary. */
static struct pending *pending_tail(struct journal *j)
{
    if (j->pending_count && j->pending[j->pending_count - 1].segment == j->segment)
        return &j->pending[j->pending_count - 1];
    MEM_RESERVE(j->pending, j->pending_capacity, j->pending_count + 1);
    struct pending *p = &j->pending[j->pending_count++];
    *p = (struct pending){ .appended = j->spare,
                           .proposed = j->spare_proposed,
                           .segment = j->segment };
    j->spare = j->spare_proposed = (struct buf){ 0 };
    return p;
}

static void write_frame(struct buf *out, uint8_t type, struct str payload)
{
    buf_le32(out, u32_from_size(payload.n));
    buf_le32(out, crc32c(crc32c(0, &type, 1), payload.p, payload.n));
    buf_byte(out, (char)type);
    buf_str(out, payload);
}

static bool buffer_record(struct journal *j, bool proposed, uint8_t type, struct str payload,
                          uint64_t *ticket, struct err *err)
{
    if (payload.n > JOURNAL_RECORD_BYTES_MAX)
        return err_set(err, ERR_LIMIT, "journal: record of %zu bytes is larger than %u", payload.n,
                       JOURNAL_RECORD_BYTES_MAX);
    size_t frame_bytes = FRAME_HEADER_BYTES + payload.n;
    if (j->buffered_bytes + frame_bytes > j->options.buffer_bytes_max)
        return err_set(err, ERR_LIMIT,
                       "journal: buffer is full, %zu bytes are waiting to be written",
                       j->buffered_bytes);

    if (j->segment_bytes + frame_bytes > j->options.segment_bytes_max)
        journal_rotate(j);

    struct pending *p = pending_tail(j);
    write_frame(proposed ? &p->proposed : &p->appended, type, payload);

    p->last = ++j->ticket;
    j->segment_bytes += frame_bytes;
    j->buffered_bytes += frame_bytes;
    ASSERT(j->buffered_bytes >= p->appended.n + p->proposed.n);
    if (ticket)
        *ticket = j->ticket;
    return true;
}

bool journal_append(struct journal *j, uint8_t type, struct str payload, uint64_t *ticket,
                    struct err *err)
{
    return buffer_record(j, false, type, payload, ticket, err);
}

bool journal_propose(struct journal *j, uint8_t type, struct str payload, uint64_t *ticket,
                     struct err *err)
{
    return buffer_record(j, true, type, payload, ticket, err);
}

void journal_withdraw(struct journal *j)
{
    for (size_t i = 0; i < j->pending_count; i++) {
        ASSERT(j->buffered_bytes >= j->pending[i].proposed.n);
        j->buffered_bytes -= j->pending[i].proposed.n;
        buf_reset(&j->pending[i].proposed);
    }
}

uint64_t journal_rotate(struct journal *j)
{
    if (j->segment_bytes > 0) {
        j->segment++;
        j->segment_bytes = 0;
        j->segment_used = false;
    }
    return j->segment;
}

size_t journal_buffered_bytes(const struct journal *j)
{
    return j->buffered_bytes;
}

uint64_t journal_last_ticket(const struct journal *j)
{
    return j->ticket;
}

bool journal_next_batch(struct journal *j, struct journal_batch *batch)
{
    if (j->batch_outstanding || j->pending_count == 0)
        return false;
    struct pending p = j->pending[0];
    ASSERT(j->pending_count == 1 || p.segment < j->pending[1].segment); /* J2 */
    memmove(j->pending, j->pending + 1, --j->pending_count * sizeof *j->pending);

    *batch = (struct journal_batch){
        .j = j, .segment = p.segment, .last = p.last, .appended_bytes = p.appended.n
    };
    atomic_init(&batch->outcome, BATCH_PENDING);
    buf_str(&p.appended, buf_view(&p.proposed));
    batch->bytes = p.appended;
    buf_deinit(&j->spare_proposed);
    j->spare_proposed = p.proposed;
    buf_reset(&j->spare_proposed);

    if (batch->bytes.n == 0) { /* All of its records were withdrawn or rejected. */
        buf_deinit(&batch->bytes);
        return journal_next_batch(j, batch);
    }
    ASSERT(batch->bytes.n <= j->buffered_bytes);
    j->batch_outstanding = true;
    return true;
}

bool journal_cancel(struct journal_batch *batch)
{
    int open = BATCH_PENDING;
    return atomic_compare_exchange_strong(&batch->outcome, &open, BATCH_CANCELLED) ||
           open == BATCH_CANCELLED;
}

/* Appends the frames that may use the reserve to `reserved`, and the others to `others`. Either may
 * be NULL. */
static void split_frames(const struct journal *j, struct str frames, struct buf *reserved,
                         struct buf *others)
{
    while (frames.n) {
        size_t n = FRAME_HEADER_BYTES + (size_t)get_le32(frames.p);
        struct buf *out = (uint8_t)frames.p[8] == j->options.reserve_type ? reserved : others;
        if (out)
            buf_str(out, str_sub(frames, 0, n));
        frames = str_from(frames, n);
    }
}

/* Merges the appended records of a failed batch and all newer records into one pending entry (J2,
 * J6). */
static void requeue_batch(struct journal *j, struct journal_batch *batch)
{
    struct pending all = { .appended = batch->bytes, .last = batch->last };
    ASSERT(j->buffered_bytes >= batch->bytes.n - batch->appended_bytes);
    j->buffered_bytes -= batch->bytes.n - batch->appended_bytes;
    buf_truncate(&all.appended, batch->appended_bytes);

    if (batch->reserved) {
        struct buf others = { 0 };
        split_frames(j, buf_view(&all.appended), NULL, &others);
        j->buffered_bytes -= all.appended.n - others.n;
        buf_deinit(&all.appended);
        all.appended = others;
    }

    for (size_t i = 0; i < j->pending_count; i++) {
        buf_str(&all.appended, buf_view(&j->pending[i].appended));
        buf_str(&all.proposed, buf_view(&j->pending[i].proposed));
        all.last = j->pending[i].last;
        pending_deinit(&j->pending[i]);
    }

    j->pending_count = 0;
    if (j->segment_used)
        j->segment++;
    j->segment_used = false;
    j->segment_bytes = all.appended.n + all.proposed.n;
    struct pending *p = pending_tail(j);
    pending_deinit(p);
    all.segment = j->segment;
    *p = all;
}

void journal_done(struct journal *j, struct journal_batch *batch)
{
    ASSERT(j->batch_outstanding);
    ASSERT(batch->j == j);
    ASSERT(batch->written == (atomic_load(&batch->outcome) == BATCH_WRITTEN));
    j->batch_outstanding = false;
    if (batch->written) {
        ASSERT(j->buffered_bytes >= batch->bytes.n);
        j->buffered_bytes -= batch->bytes.n;
        j->segment_used = j->segment_used || batch->segment == j->segment;
        buf_deinit(&j->spare);
        j->spare = batch->bytes;
        buf_reset(&j->spare);
    } else {
        requeue_batch(j, batch);
    }
    batch->bytes = (struct buf){ 0 };
}

/* Disk */

/* Syncs the open file and the directory, if they need it. */
static bool sync_all(struct journal *j, struct err *err)
{
    struct fs *fs = j->fs;
    ASSERT(j->file || !j->unsynced); /* J4 */
    if (j->unsynced) {
        if (!fs->sync(fs, j->file, err)) {
            j->sync_failed = j->good_bytes > 0;
            return false;
        }
        j->unsynced = false;
    }
    if (j->dir_unsynced) {
        if (!fs->sync_dir(fs, buf_view(&j->dir), err))
            return false;
        j->dir_unsynced = false;
    }
    return true;
}

static void close_file(struct journal *j)
{
    if (j->file)
        j->fs->close(j->fs, j->file);
    j->file = NULL;
    j->unsynced = j->torn = j->sync_failed = false;
}

/* Checks that the open segment has not been removed or truncated by another program. Records in an
 * unlinked file, or after a gap, would be lost on restart. */
static bool check_segment_file(struct journal *j, struct err *err)
{
    struct fs_stat st;
    struct err gone = { 0 };
    bool there = j->fs->stat(j->fs, buf_view(&j->file_path), &st, &gone);
    if (there && st.size_bytes >= j->good_bytes)
        return true;
    close_file(j);
    return err_set(err, ERR_IO, "%.*s was %s", STR_ARG(buf_view(&j->file_path)),
                   there ? "cut short" : "removed");
}

static bool create_segment(struct journal *j, struct fs_file **f, struct err *err)
{
    const unsigned flags = FS_READ | FS_WRITE | FS_CREATE | FS_TRUNCATE;
    struct err first = { 0 };
    if (j->fs->open(j->fs, buf_view(&j->file_path), flags, f, &first))
        return true;
    if (first.code == ERR_NOT_FOUND) /* The directory has been removed, so create it again. */
        return fs_mkdir_all(j->fs, buf_view(&j->dir), err) &&
               j->fs->open(j->fs, buf_view(&j->file_path), flags, f, err);
    return err_copy(err, &first);
}

static bool truncate_torn_tail(struct journal *j, struct err *err)
{
    ASSERT(j->file || !j->torn); /* J3 */
    j->torn = j->torn && !j->fs->truncate(j->fs, j->file, j->good_bytes, err);
    return !j->torn;
}

/* Opens the segment for writing. The previous segment is first truncated to its valid length (J3)
 * and synced (J4). */
static bool open_segment(struct journal *j, uint64_t segment, struct err *err)
{
    if (j->file && j->file_segment == segment)
        return check_segment_file(j, err);
    if (!truncate_torn_tail(j, err) || (!sync_all(j, err) && !j->sync_failed))
        return false;
    close_file(j);

    buf_reset(&j->file_path);
    segment_path(j, segment, &j->file_path);
    struct fs_file *f;
    if (!create_segment(j, &f, err))
        return false;
    j->file = f;
    j->file_segment = segment;
    j->good_bytes = 0;
    j->dir_unsynced = true;
    return true;
}

/* Marks the batch as written. Fails with ERR_CANCELLED if the owner has cancelled it. */
static bool mark_written(struct journal_batch *batch, struct err *err)
{
    int open = BATCH_PENDING;
    return atomic_compare_exchange_strong(&batch->outcome, &open, BATCH_WRITTEN) ||
           err_set(err, ERR_CANCELLED, "the write timed out and was cancelled");
}

static bool write_bytes(struct journal *j, struct journal_batch *batch, bool sync, struct err *err)
{
    struct fs *fs = j->fs;
    if (!open_segment(j, batch->segment, err) || !truncate_torn_tail(j, err))
        return false;
    if (j->sync_failed)
        return err_set(err, ERR_IO, "an earlier sync of this segment failed");

    ASSERT(j->file_segment == batch->segment && !j->torn); /* J3 */
    j->torn = j->unsynced = true; /* The tail counts as torn until the write has succeeded. */

    /* The first batch of a segment is written together with the version. */
    struct buf first = { 0 };
    if (j->good_bytes == 0 && j->options.version) {
        write_frame(&first, JOURNAL_VERSION_TYPE, str_of((const char *)&j->options.version, 1));
        buf_str(&first, buf_view(&batch->bytes));
    }
    const struct str bytes = buf_view(first.n ? &first : &batch->bytes);
    bool ok = fs->write(fs, j->file, j->good_bytes, bytes.p, bytes.n, err) &&
              (!sync || sync_all(j, err)) && mark_written(batch, err);
    buf_deinit(&first);
    if (!ok) {
        struct err ignored; /* Truncate now if possible, and otherwise before the next write. */
        j->unsynced = true; /* The truncation must be durable too. */
        if (!truncate_torn_tail(j, &ignored) || !sync_all(j, &ignored))
            ASSERT(j->torn || j->unsynced || j->dir_unsynced);
        return false;
    }

    ASSERT(!sync || (!j->unsynced && !j->dir_unsynced)); /* J4 */
    j->torn = false;
    j->good_bytes += bytes.n;
    return true;
}

/* Saves the records of a batch that may use the reserve, after the batch has met a full disk. */
static void write_reserve(struct journal *j, struct journal_batch *batch)
{
    struct buf frames = { 0 };
    size_t used_before = j->reserve.used_bytes;
    split_frames(j, buf_view(&batch->bytes), &frames, NULL);

    if (frames.n && reserve_append(&j->reserve, buf_view(&frames))) {
        int open = BATCH_PENDING;
        batch->reserved = atomic_compare_exchange_strong(&batch->outcome, &open, BATCH_RESERVED);
        j->reserve_until = batch->segment + 1;
        if (!batch->reserved)
            reserve_truncate(&j->reserve, used_before);
    }
    buf_deinit(&frames);
}

bool journal_write(struct journal *j, struct journal_batch *batch, bool sync, struct err *err)
{
    ASSERT(batch->j == j);
    ASSERT(!batch->written);
    ASSERT(batch->bytes.n >= FRAME_HEADER_BYTES && batch->appended_bytes <= batch->bytes.n);

    if (batch->segment < j->dropped && batch->appended_bytes == batch->bytes.n &&
        mark_written(batch, err)) {
        batch->written = true; /* A durable snapshot already covers these records. */
        return true;
    }

    if (atomic_load(&batch->outcome) == BATCH_CANCELLED)
        return mark_written(batch, err);
    if (!write_bytes(j, batch, sync, err)) {
        if (err->code == ERR_LIMIT && j->options.reserve_bytes)
            write_reserve(j, batch);
        return err_wrap(err, "journal");
    }
    batch->written = true;
    return true;
}

bool journal_sync(struct journal *j, struct err *err)
{
    return sync_all(j, err) || err_wrap(err, "journal");
}

bool journal_drop(struct journal *j, uint64_t segment, struct err *err)
{
    if (segment > j->dropped)
        j->dropped = segment;
    if (j->file && j->file_segment < segment)
        close_file(j);

    struct segments found;
    bool ok = list_segments(j, &found, err);
    for (size_t i = 0; ok && i < found.count && found.numbers[i] < segment; i++) {
        struct buf path = { 0 };
        segment_path(j, found.numbers[i], &path);
        ok = j->fs->remove(j->fs, buf_view(&path), err);
        buf_deinit(&path);
    }
    mem_free(found.numbers);

    if (segment >= j->reserve_until)
        reserve_truncate(&j->reserve, 0);
    reserve_allocate(&j->reserve, j->options.reserve_bytes);
    return ok || err_wrap(err, "journal");
}
