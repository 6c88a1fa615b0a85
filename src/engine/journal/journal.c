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
 * - J2: Records reach the segments in ticket order. `pending` is a queue, and an unwritten
 *   batch returns to its front.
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
#include "engine/journal/journal.h"

#include "base/bytes.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/wire/crc.h"
#include "engine/journal/reserve_int.h"

enum { FRAME_CRC_OFFSET = 4, FRAME_TYPE_OFFSET = 8, FRAME_HEADER_BYTES = 9 };
enum { SEGMENTS_MAX = 100000, RESERVE_BYTES_MAX = 64 << 20 };

/* The buffer of a larger batch is not reused, so that a burst does not keep its memory. */
enum { SPARE_BYTES_MAX = 1 << 20 };

/* journal_read() holds this much of a file in memory, unless a frame is larger or corrupt. */
enum { READ_BYTES = 512 << 10 };

static const struct str name_prefix = STR_INIT("journal.");

/* The buffered records of one segment. */
struct pending {
    struct buf frames;
    uint64_t segment, last;
};

struct journal {
    /* Constant after opening. */
    struct fs *fs;
    struct buf dir;
    struct journal_options options;

    /* Used by the owner thread. The pending entries are ordered oldest first. */
    struct pending *pending;
    size_t pending_count, pending_capacity;
    struct buf spare;       /* J5 */
    uint64_t ticket;        /* The ticket of the last record. */
    uint64_t segment;       /* The segment that new records go to. */
    uint64_t segment_bytes; /* The bytes assigned to that segment so far. */
    bool segment_used;      /* Part of that segment has been written. */
    size_t buffered_bytes;
    bool batch_outstanding;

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

static void segment_path(const struct journal *journal, uint64_t segment, struct buf *path)
{
    buf_printf(path, "%.*s/%.*s%llu", STR_ARG(buf_view(&journal->dir)), STR_ARG(name_prefix),
               (unsigned long long)segment);
}

static bool segment_of_name(struct str name, uint64_t *segment)
{
    struct str digits = str_from(name, name_prefix.n);
    if (!str_starts(name, name_prefix) || (digits.n > 1 && digits.p[0] == '0'))
        return false;
    return num_parse_u64(digits, 10, segment) && *segment < UINT64_MAX;
}

bool journal_is_segment_name(struct str name)
{
    return segment_of_name(name, &(uint64_t){ 0 });
}

struct segments {
    uint64_t *numbers; /* ascending */
    size_t count;
};

static bool list_segments(const struct journal *journal, struct segments *found, struct err *err)
{
    struct buf names = { 0 };
    bool ok = journal->fs->list(journal->fs, buf_view(&journal->dir), &names, err);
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
    mem_sort(found->numbers, found->count, sizeof *found->numbers, mem_compare_u64);
    buf_deinit(&names);
    return ok;
}

/* Replay */

/* Decodes the first frame of rest. Returns false if it is incomplete or corrupt. */
static bool read_frame(struct str rest, uint8_t *type, struct str *payload)
{
    if (rest.n < FRAME_HEADER_BYTES)
        return false;
    uint32_t length = get_le32(rest.p), crc = get_le32(rest.p + FRAME_CRC_OFFSET);
    if (length > JOURNAL_RECORD_BYTES_MAX || length > rest.n - FRAME_HEADER_BYTES)
        return false;
    if (crc32c(0, rest.p + FRAME_TYPE_OFFSET, 1 + (size_t)length) != crc)
        return false;
    *type = (uint8_t)rest.p[FRAME_TYPE_OFFSET];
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

/* Passes the valid frames to replay and sets *good_bytes to the offset at which the last one
 * ends. */
static bool replay_bytes(struct str bytes, journal_replay *replay, void *arg,
                         struct journal_stats *stats, uint64_t *good_bytes, struct err *err)
{
    struct str rest = bytes, payload;
    uint8_t type;
    bool ok = true;
    while (ok && (read_frame(rest, &type, &payload) || skip_frame(&rest, &type, &payload))) {
        if (type != JOURNAL_VERSION_TYPE) {
            ok = replay(arg, type, payload, err);
            if (ok)
                stats->records++;
        }
        stats->bytes += FRAME_HEADER_BYTES + payload.n;
        rest = str_from(rest, FRAME_HEADER_BYTES + payload.n);
    }
    *good_bytes = bytes.n - rest.n;
    return ok;
}

static unsigned segment_version(struct str bytes)
{
    struct str payload;
    uint8_t type;
    bool has_version = read_frame(bytes, &type, &payload) && type == JOURNAL_VERSION_TYPE;
    return has_version && payload.n ? (uint8_t)payload.p[0] : 1;
}

/* Replays one segment, truncates it after its last valid frame and syncs it. */
static bool replay_segment(struct journal *journal, uint64_t segment, journal_replay *replay,
                           void *arg, struct journal_stats *stats, struct err *err)
{
    struct fs *fs = journal->fs;
    struct buf path = { 0 };
    segment_path(journal, segment, &path);
    struct fs_file *file = NULL;
    struct fs_map map = { 0 };
    uint64_t good_bytes = 0, bytes_before = stats->bytes;

    /* A segment that belongs to another user is opened read-only. That suffices because old
     * segments are never appended to. */
    bool is_writable = fs->open(fs, buf_view(&path), FS_READ | FS_WRITE, &file, &(struct err){ 0 });
    bool ok = is_writable || fs->open(fs, buf_view(&path), FS_READ, &file, err);
    bool mapped = ok && fs->map(fs, file, &map, err);
    const struct str bytes = str_of((const char *)map.p, map.n);
    if (mapped && journal->options.begin_segment)
        journal->options.begin_segment(arg, buf_view(&path), segment_version(bytes));
    ok = mapped && replay_bytes(bytes, replay, arg, stats, &good_bytes, err);

    ASSERT(stats->bytes - bytes_before <= good_bytes && good_bytes <= map.n);
    stats->lost_bytes += map.n - (stats->bytes - bytes_before);
    if (ok && is_writable && good_bytes < map.n)
        ok = fs->truncate(fs, file, good_bytes, err);

    /* The previous process may not have synced the records that were just replayed. They now take
     * effect, so they must be durable. */
    struct err unsynced;
    if (ok && !fs->sync(fs, file, &unsynced))
        log_warn("Failed to sync journal segment", LOG_STR("file", buf_view(&path)),
                 LOG_ERR(&unsynced));

    if (mapped)
        fs->unmap(fs, &map);
    if (file)
        fs->close(fs, file);
    if (!ok)
        err_wrap(err, "journal segment %.*s", STR_ARG(buf_view(&path)));
    buf_deinit(&path);
    if (ok)
        stats->segments++;
    return ok;
}

/* Replays the reserve, and then allocates it if it is missing or too small. */
static bool open_reserve(struct journal *journal, journal_replay *replay, void *arg,
                         struct journal_stats *stats, struct err *err)
{
    struct reserve *reserve = &journal->reserve;
    struct buf bytes = { 0 };
    uint64_t good_bytes = 0;

    bool ok =
        !fs_exists(journal->fs, buf_view(&reserve->path)) ||
        (fs_read_file(journal->fs, buf_view(&reserve->path), RESERVE_BYTES_MAX, &bytes, err) &&
         replay_bytes(buf_view(&bytes), replay, arg, stats, &good_bytes, err));
    reserve->used_bytes = good_bytes;
    /* Anything but zeros after the last valid frame is the rest of an interrupted write. */
    reserve->dirty_bytes = bytes.n;
    while (reserve->dirty_bytes > good_bytes && bytes.p[reserve->dirty_bytes - 1] == 0)
        reserve->dirty_bytes--;
    stats->lost_bytes += reserve->dirty_bytes - good_bytes;
    buf_deinit(&bytes);
    if (!ok)
        return err_wrap(err, "journal reserve");

    /* As with a segment, the records that were just replayed may not be durable yet. An empty
     * append syncs the file. */
    if (good_bytes && !reserve_append(reserve, STR_EMPTY))
        log_warn("Failed to sync journal reserve", LOG_STR("file", buf_view(&reserve->path)));
    reserve_truncate(reserve, good_bytes);
    reserve_allocate(reserve, journal->options.reserve_bytes);
    return true;
}

struct journal *journal_new(struct fs *fs, struct str dir, const struct journal_options *options)
{
    struct journal *journal = MEM_NEW(struct journal);
    journal->fs = journal->reserve.fs = fs;
    buf_str(&journal->dir, dir);
    buf_printf(&journal->reserve.path, "%.*s/reserve", STR_ARG(dir));
    if (options)
        journal->options = *options;
    if (journal->options.buffer_bytes_max == 0)
        journal->options.buffer_bytes_max = 256u << 20;
    if (journal->options.segment_bytes_max == 0)
        journal->options.segment_bytes_max = 64u << 20;
    journal->dir_unsynced = true; /* The first synced batch also syncs the directory entries. */
    return journal;
}

bool journal_open(struct journal *journal, journal_replay *replay, void *arg,
                  struct journal_stats *stats, struct err *err)
{
    *stats = (struct journal_stats){ 0 };
    struct segments found;
    bool ok = list_segments(journal, &found, err);
    for (size_t i = 0; ok && i < found.count; i++)
        ok = replay_segment(journal, found.numbers[i], replay, arg, stats, err);
    ok = ok && open_reserve(journal, replay, arg, stats, err);

    journal->segment = found.count ? found.numbers[found.count - 1] + 1 : 0;
    mem_free(found.numbers);
    return ok;
}

/* Replays a file in pieces. A file that no longer exists counts as empty. */
static bool read_file(struct fs *fs, struct str path, journal_begin_segment *begin_segment,
                      journal_replay *replay, void *arg, struct err *err)
{
    struct fs_file *file;
    if (!fs->open(fs, path, FS_READ, &file, err))
        return err->code == ERR_NOT_FOUND;

    bool ok = true, has_more = true;
    size_t piece_bytes = READ_BYTES;
    for (uint64_t offset = 0; ok && has_more;) {
        struct buf piece = { 0 };
        uint64_t good_bytes = 0;
        buf_reserve(&piece, piece_bytes);
        ok = fs->read(fs, file, offset, piece.p, piece_bytes, &piece.n, err);
        if (ok && offset == 0 && piece_bytes == READ_BYTES)
            begin_segment(arg, path, segment_version(buf_view(&piece)));
        ok = ok && replay_bytes(buf_view(&piece), replay, arg, &(struct journal_stats){ 0 },
                                &good_bytes, err);

        /* The next piece starts with the frame that this one has cut off. */
        has_more =
            piece.n == piece_bytes && (good_bytes || piece_bytes <= JOURNAL_RECORD_BYTES_MAX);
        offset += good_bytes;
        piece_bytes = good_bytes ? READ_BYTES : 2 * piece_bytes;
        buf_deinit(&piece);
    }
    fs->close(fs, file);
    return ok;
}

bool journal_read(const struct journal *journal, journal_begin_segment *begin_segment,
                  journal_replay *replay, void *arg, struct err *err)
{
    struct segments found;
    bool ok = list_segments(journal, &found, err);
    for (size_t i = 0; ok && i < found.count; i++) {
        struct buf path = { 0 };
        segment_path(journal, found.numbers[i], &path);
        ok = read_file(journal->fs, buf_view(&path), begin_segment, replay, arg, err);
        buf_deinit(&path);
    }
    mem_free(found.numbers);
    return ok && read_file(journal->fs, buf_view(&journal->reserve.path), begin_segment, replay,
                           arg, err);
}

void journal_close(struct journal *journal)
{
    if (!journal)
        return;
    ASSERT(!journal->batch_outstanding);
    if (journal->file)
        journal->fs->close(journal->fs, journal->file);
    for (size_t i = 0; i < journal->pending_count; i++)
        buf_deinit(&journal->pending[i].frames);
    mem_free(journal->pending);
    buf_deinit(&journal->spare);
    buf_deinit(&journal->file_path);
    buf_deinit(&journal->reserve.path);
    buf_deinit(&journal->dir);
    mem_free(journal);
}

/* Owner */

/* Returns the pending entry of the current segment, and creates it if necessary. */
static struct pending *pending_tail(struct journal *journal)
{
    if (journal->pending_count &&
        journal->pending[journal->pending_count - 1].segment == journal->segment)
        return &journal->pending[journal->pending_count - 1];
    MEM_RESERVE(journal->pending, journal->pending_capacity, journal->pending_count + 1);
    struct pending *pending = &journal->pending[journal->pending_count++];
    *pending = (struct pending){ .frames = journal->spare, .segment = journal->segment };
    journal->spare = (struct buf){ 0 };
    return pending;
}

static void write_frame(struct buf *out, uint8_t type, struct str payload)
{
    buf_le32(out, u32_from_size(payload.n));
    buf_le32(out, crc32c(crc32c(0, &type, 1), payload.p, payload.n));
    buf_byte(out, (char)type);
    buf_str(out, payload);
}

bool journal_append(struct journal *journal, uint8_t type, struct str payload, uint64_t *ticket,
                    struct err *err)
{
    if (payload.n > JOURNAL_RECORD_BYTES_MAX)
        return err_set(err, ERR_LIMIT, "journal: record of %zu bytes is larger than %u", payload.n,
                       JOURNAL_RECORD_BYTES_MAX);
    size_t frame_bytes = FRAME_HEADER_BYTES + payload.n;
    if (journal->buffered_bytes + frame_bytes > journal->options.buffer_bytes_max)
        return err_set(err, ERR_LIMIT,
                       "journal: buffer is full, %zu bytes are waiting to be written",
                       journal->buffered_bytes);

    if (journal->segment_bytes + frame_bytes > journal->options.segment_bytes_max)
        journal_rotate(journal);

    struct pending *pending = pending_tail(journal);
    write_frame(&pending->frames, type, payload);

    pending->last = ++journal->ticket;
    journal->segment_bytes += frame_bytes;
    journal->buffered_bytes += frame_bytes;
    ASSERT(journal->buffered_bytes >= pending->frames.n);
    if (ticket)
        *ticket = journal->ticket;
    return true;
}

void journal_resume(struct journal *journal, uint64_t first_unused)
{
    ASSERT(!journal->batch_outstanding);
    const uint64_t first = journal->pending_count ? journal->pending[0].segment : journal->segment;
    const uint64_t shift = first_unused > first ? first_unused - first : 0;
    for (size_t i = 0; i < journal->pending_count; i++)
        journal->pending[i].segment += shift;
    journal->segment += shift;
    journal->segment_used = false;
}

uint64_t journal_rotate(struct journal *journal)
{
    if (journal->segment_bytes > 0) {
        journal->segment++;
        journal->segment_bytes = 0;
        journal->segment_used = false;
    }
    return journal->segment;
}

size_t journal_buffered_bytes(const struct journal *journal)
{
    return journal->buffered_bytes;
}

uint64_t journal_last_ticket(const struct journal *journal)
{
    return journal->ticket;
}

bool journal_next_batch(struct journal *journal, struct journal_batch *batch)
{
    if (journal->batch_outstanding || journal->pending_count == 0)
        return false;
    struct pending pending = journal->pending[0];
    ASSERT(journal->pending_count == 1 || pending.segment < journal->pending[1].segment); /* J2 */
    journal->pending_count--;
    memmove(journal->pending, journal->pending + 1,
            journal->pending_count * sizeof *journal->pending);

    *batch = (struct journal_batch){ .journal = journal,
                                     .segment = pending.segment,
                                     .last = pending.last,
                                     .bytes = pending.frames };

    if (batch->bytes.n == 0) { /* All of its records are in the reserve. */
        buf_deinit(&batch->bytes);
        return journal_next_batch(journal, batch);
    }
    ASSERT(batch->bytes.n <= journal->buffered_bytes);
    journal->batch_outstanding = true;
    return true;
}

/* Appends the frames that may use the reserve to `reserved`, and the others to `others`. Either may
 * be NULL. */
static void split_frames(const struct journal *journal, struct str frames, struct buf *reserved,
                         struct buf *others)
{
    while (frames.n) {
        size_t n = FRAME_HEADER_BYTES + (size_t)get_le32(frames.p);
        struct buf *out = (uint8_t)frames.p[FRAME_TYPE_OFFSET] == journal->options.reserve_type
                              ? reserved
                              : others;
        if (out)
            buf_str(out, str_sub(frames, 0, n));
        frames = str_from(frames, n);
    }
}

/* Merges the records of a failed batch and all newer records into one pending entry (J2,
 * J6). */
static void requeue_batch(struct journal *journal, struct journal_batch *batch)
{
    struct pending all = { .frames = batch->bytes, .last = batch->last };
    if (batch->reserved) {
        struct buf others = { 0 };
        split_frames(journal, buf_view(&all.frames), /*reserved=*/NULL, &others);
        journal->buffered_bytes -= all.frames.n - others.n;
        buf_deinit(&all.frames);
        all.frames = others;
    }

    for (size_t i = 0; i < journal->pending_count; i++) {
        buf_str(&all.frames, buf_view(&journal->pending[i].frames));
        all.last = journal->pending[i].last;
        buf_deinit(&journal->pending[i].frames);
    }

    journal->pending_count = 0;

    /* Leave a segment that has data, because the failure may have damaged it (J6). */
    if (journal->segment_used)
        journal->segment++;
    journal->segment_used = false;
    journal->segment_bytes = all.frames.n;
    struct pending *pending = pending_tail(journal);
    buf_deinit(&pending->frames);
    all.segment = journal->segment;
    *pending = all;
}

void journal_done(struct journal *journal, struct journal_batch *batch)
{
    ASSERT(journal->batch_outstanding);
    ASSERT(batch->journal == journal);
    journal->batch_outstanding = false;
    if (batch->written) {
        ASSERT(journal->buffered_bytes >= batch->bytes.n);
        journal->buffered_bytes -= batch->bytes.n;
        journal->segment_used = journal->segment_used || batch->segment == journal->segment;
        buf_deinit(&journal->spare);
        journal->spare = batch->bytes;
        buf_reset(&journal->spare);
        if (journal->spare.capacity > SPARE_BYTES_MAX)
            buf_deinit(&journal->spare);
    } else {
        requeue_batch(journal, batch);
    }
    batch->bytes = (struct buf){ 0 };
}

/* Disk */

/* Syncs the open file and the directory, if they need it. */
static bool sync_all(struct journal *journal, struct err *err)
{
    struct fs *fs = journal->fs;
    ASSERT(journal->file || !journal->unsynced); /* J4 */
    if (journal->unsynced) {
        if (!fs->sync(fs, journal->file, err)) {
            /* Only a segment that holds earlier batches can have lost any (J6). */
            journal->sync_failed = journal->good_bytes > 0;
            return false;
        }
        journal->unsynced = false;
    }
    if (journal->dir_unsynced) {
        if (!fs->sync_dir(fs, buf_view(&journal->dir), err))
            return false;
        journal->dir_unsynced = false;
    }
    return true;
}

static void close_file(struct journal *journal)
{
    if (journal->file)
        journal->fs->close(journal->fs, journal->file);
    journal->file = NULL;
    journal->unsynced = journal->torn = journal->sync_failed = false;
}

/* Checks that the open segment has not been removed or truncated by another program. Records in an
 * unlinked file, or after a gap, would be lost on restart. */
static bool check_segment_file(struct journal *journal, struct err *err)
{
    struct fs_stat info;
    struct err gone = { 0 };
    bool exists = journal->fs->stat(journal->fs, buf_view(&journal->file_path), &info, &gone);
    if (exists && info.size_bytes >= journal->good_bytes)
        return true;
    close_file(journal);
    return err_set(err, ERR_IO, "%.*s was %s", STR_ARG(buf_view(&journal->file_path)),
                   exists ? "cut short" : "removed");
}

static bool truncate_torn_tail(struct journal *journal, struct err *err)
{
    ASSERT(journal->file || !journal->torn); /* J3 */
    if (journal->torn &&
        journal->fs->truncate(journal->fs, journal->file, journal->good_bytes, err))
        journal->torn = false;
    return !journal->torn;
}

/* Opens the segment for writing. The previous segment is first truncated to its valid length (J3)
 * and synced (J4). */
static bool open_segment(struct journal *journal, uint64_t segment, struct err *err)
{
    if (journal->file && journal->file_segment == segment)
        return check_segment_file(journal, err);

    /* A segment with sync_failed is left even if it still cannot be synced, because it accepts no
     * more writes (J6). */
    if (!truncate_torn_tail(journal, err) || (!sync_all(journal, err) && !journal->sync_failed))
        return false;
    close_file(journal);

    buf_reset(&journal->file_path);
    segment_path(journal, segment, &journal->file_path);
    struct fs_file *file;
    const unsigned flags = FS_READ | FS_WRITE | FS_CREATE | FS_TRUNCATE;
    if (!journal->fs->open(journal->fs, buf_view(&journal->file_path), flags, &file, err))
        return false;
    journal->file = file;
    journal->file_segment = segment;
    journal->good_bytes = 0;
    journal->dir_unsynced = true;
    return true;
}

/* Appends a batch to its segment. After a failure, the bytes are removed again (J3). */
static bool write_bytes(struct journal *journal, struct journal_batch *batch, bool sync,
                        struct err *err)
{
    struct fs *fs = journal->fs;
    if (!open_segment(journal, batch->segment, err) || !truncate_torn_tail(journal, err))
        return false;
    if (journal->sync_failed)
        return err_set(err, ERR_IO, "an earlier sync of this segment failed");

    ASSERT(journal->file_segment == batch->segment && !journal->torn); /* J3 */
    journal->torn = journal->unsynced =
        true; /* The tail counts as torn until the write has succeeded. */

    /* The first batch of a segment is written together with the version. */
    struct buf first = { 0 };
    if (journal->good_bytes == 0 && journal->options.version) {
        write_frame(&first, JOURNAL_VERSION_TYPE,
                    str_of((const char *)&journal->options.version, 1));
        buf_str(&first, buf_view(&batch->bytes));
    }
    const struct str bytes = buf_view(first.n ? &first : &batch->bytes);
    bool ok = fs->write(fs, journal->file, journal->good_bytes, bytes.p, bytes.n, err) &&
              (!sync || sync_all(journal, err));
    buf_deinit(&first);
    if (!ok) {
        struct err ignored; /* Truncate now if possible, and otherwise before the next write. */
        journal->unsynced = true; /* The truncation must be durable too. */
        if (!truncate_torn_tail(journal, &ignored) || !sync_all(journal, &ignored))
            ASSERT(journal->torn || journal->unsynced || journal->dir_unsynced);
        return false;
    }

    ASSERT(!sync || (!journal->unsynced && !journal->dir_unsynced)); /* J4 */
    journal->torn = false;
    journal->good_bytes += bytes.n;
    return true;
}

/* Saves the records of a batch that may use the reserve, after the batch has met a full disk. */
static void write_reserve(struct journal *journal, struct journal_batch *batch)
{
    struct buf frames = { 0 };
    split_frames(journal, buf_view(&batch->bytes), &frames, /*others=*/NULL);

    batch->reserved = frames.n == 0 || reserve_append(&journal->reserve, buf_view(&frames));
    if (frames.n && batch->reserved)
        journal->reserve_until = batch->segment + 1;
    buf_deinit(&frames);
}

bool journal_write(struct journal *journal, struct journal_batch *batch, bool sync, struct err *err)
{
    ASSERT(batch->journal == journal);
    ASSERT(!batch->written);
    ASSERT(batch->bytes.n >= FRAME_HEADER_BYTES);

    if (batch->segment < journal->dropped) {
        batch->written = true; /* A durable snapshot already covers these records. */
        return true;
    }

    if (!write_bytes(journal, batch, sync, err)) {
        if (err->code == ERR_LIMIT && journal->options.reserve_bytes)
            write_reserve(journal, batch);
        return err_wrap(err, "journal");
    }
    batch->written = true;
    return true;
}

static bool ignore_record(void *arg, uint8_t type, struct str payload, struct err *err)
{
    (void)arg, (void)type, (void)payload, (void)err;
    return true;
}

static bool segment_is_empty(const struct journal *journal, uint64_t segment)
{
    struct buf path = { 0 };
    struct fs_stat status;
    segment_path(journal, segment, &path);
    const bool exists =
        journal->fs->stat(journal->fs, buf_view(&path), &status, &(struct err){ 0 });
    buf_deinit(&path);
    return exists && status.size_bytes == 0;
}

bool journal_reopen(struct journal *journal, uint64_t *first_unused, struct err *err)
{
    close_file(journal);
    struct segments found;
    const bool ok =
        list_segments(journal, &found, err) &&
        open_reserve(journal, ignore_record, /*arg=*/NULL, &(struct journal_stats){ 0 }, err);

    /* An empty segment of this process is reused, so that failing retries leave only one. */
    *first_unused = 0;
    if (found.count) {
        const uint64_t last = found.numbers[found.count - 1];
        const bool is_own = journal->file_path.n && journal->file_segment == last;
        *first_unused = is_own && segment_is_empty(journal, last) ? last : last + 1;
    }
    mem_free(found.numbers);
    return ok;
}

bool journal_sync(struct journal *journal, struct err *err)
{
    return sync_all(journal, err) || err_wrap(err, "journal");
}

bool journal_drop(struct journal *journal, uint64_t segment, struct err *err)
{
    if (segment > journal->dropped)
        journal->dropped = segment;
    if (journal->file && journal->file_segment < segment)
        close_file(journal);

    struct segments found;
    bool ok = list_segments(journal, &found, err);
    for (size_t i = 0; ok && i < found.count && found.numbers[i] < segment; i++) {
        struct buf path = { 0 };
        segment_path(journal, found.numbers[i], &path);
        ok = journal->fs->remove(journal->fs, buf_view(&path), err);
        buf_deinit(&path);
    }
    mem_free(found.numbers);

    if (segment >= journal->reserve_until)
        reserve_truncate(&journal->reserve, 0);
    reserve_allocate(&journal->reserve, journal->options.reserve_bytes);
    return ok || err_wrap(err, "journal");
}
