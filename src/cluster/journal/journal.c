/* The journal.
 *
 *     owner:  append -> pending[] -> take ---- batch ----> disk: write, sync
 *                          ^                                        |
 *                          +---- unwritten ---- done <--------------+
 *
 * J1  Fields are the owner's, the disk thread's, or constant after open; none is shared. A batch is the only thing that
 *     goes back and forth, and there is one.
 * J2  What was noted reaches the segments in ticket order: pending is a queue, an unwritten batch returns to its front. What
 *     was proposed follows what was noted, and only ever leaves once.
 * J3  A segment file is good up to good_bytes. While `torn` it may hold more, which is cut off before anything is written,
 *     so that a frame never follows garbage.
 * J4  A batch counts as synced only after its segment, every earlier one, and the directory entry of each were synced.
 * J5  Once warm, appending and taking allocate nothing: the buffers of a written batch become the next pending ones.
 * J6  After a failure nobody knows how much of the segment a crash would leave: all that waits goes to a new one, as one batch,
 *     if anything was written to this one before. So nothing ever stands behind a hole.
 *
 * Bounds: buffer_bytes_max unwritten bytes, JOURNAL_RECORD_BYTES_MAX a record, SEGMENTS_MAX files at start. */
#include "cluster/journal/journal.h"

#include "base/bytes.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/wire/crc.h"

enum { HEAD_BYTES = 9, SEGMENTS_MAX = 100000 };

static const struct str name_prefix = STR_INIT("journal.");

enum fate { FATE_OPEN, FATE_WRITTEN, FATE_RECALLED };

/* Records of one segment that wait to be taken. */
struct pending {
    struct buf noted, proposed;
    uint64_t segment, last;
};

struct journal {
    /* constant */
    struct fs *fs;
    struct buf dir;
    struct journal_options options;

    /* owner */
    struct pending *pending; /* oldest first */
    size_t pending_count, pending_capacity;
    struct buf spare, spare_proposed; /* J5 */
    uint64_t ticket;                  /* of the last record */
    uint64_t segment;                 /* that new records go to */
    uint64_t segment_bytes;           /* given to it so far */
    bool segment_used;                /* some of it was written */
    size_t buffered_bytes;
    bool under_way;

    /* disk */
    struct fs_file *file; /* of file_segment; NULL: none is open */
    uint64_t file_segment;
    struct buf file_path;
    uint64_t good_bytes;
    bool torn;         /* J3 */
    bool unsynced;     /* file has bytes that were not synced */
    bool doubtful;     /* a sync of file failed: what was written before may be gone (J6) */
    bool dir_unsynced; /* a segment was created since the directory was synced */
    uint64_t dropped;  /* segments below this are gone */
};

/* Names */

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

/* The first frame of `rest`; false if there is no whole and sound one. */
static bool read_frame(struct str rest, uint8_t *type, struct str *payload)
{
    if (rest.n < HEAD_BYTES)
        return false;
    uint32_t length = get_le32(rest.p), crc = get_le32(rest.p + 4);
    if (length > JOURNAL_RECORD_BYTES_MAX || length > rest.n - HEAD_BYTES)
        return false;
    if (crc32c(0, rest.p + 8, 1 + (size_t)length) != crc)
        return false;
    *type = (uint8_t)rest.p[8];
    *payload = str_of(rest.p + HEAD_BYTES, length);
    return true;
}

/* Steps over a damaged frame whose length still leads to a sound one. No frame is searched for: payloads hold what clients sent. */
static bool skip_frame(struct str *rest, uint8_t *type, struct str *payload)
{
    struct str behind =
        rest->n < HEAD_BYTES ? STR_EMPTY : str_from(*rest, HEAD_BYTES + (size_t)get_le32(rest->p));
    if (!read_frame(behind, type, payload))
        return false;
    *rest = behind;
    return true;
}

/* Hands the sound frames before a tear to `replay`; *good is where they end. */
static bool replay_bytes(struct str bytes, journal_replay *replay, void *arg,
                         struct journal_stats *stats, uint64_t *good, struct err *err)
{
    struct str rest = bytes, payload;
    uint8_t type;
    bool ok = true;
    while (ok && (read_frame(rest, &type, &payload) || skip_frame(&rest, &type, &payload))) {
        ok = replay(arg, type, payload, err);
        stats->records += ok;
        stats->bytes += HEAD_BYTES + payload.n;
        rest = str_from(rest, HEAD_BYTES + payload.n);
    }
    *good = bytes.n - rest.n;
    return ok;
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
    /* Another user's is read, and left as it is until it is dropped: nothing is ever added to an old segment. */
    bool own = fs->open(fs, buf_view(&path), FS_READ | FS_WRITE, &f, &(struct err){ 0 });
    bool ok = own || fs->open(fs, buf_view(&path), FS_READ, &f, err);
    bool mapped = ok && fs->map(fs, f, &map, err);
    ok = mapped && replay_bytes(str_of((const char *)map.p, map.n), replay, arg, stats, &good, err);
    ASSERT(stats->bytes - bytes_before <= good && good <= map.n);
    stats->lost_bytes += map.n - (stats->bytes - bytes_before);
    if (ok && own && good < map.n)
        ok = fs->truncate(fs, f, good, err);
    /* What the process before had written and not synced was read all the same: from now on it counts, and must last. */
    struct err unsynced;
    if (ok && !fs->sync(fs, f, &unsynced))
        log_warn("A segment of the journal cannot be synced", LOG_STR("file", buf_view(&path)),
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
    j->segment = found.count ? found.numbers[found.count - 1] + 1 : 0;
    mem_free(found.numbers);
    j->dir_unsynced = true; /* the names, too: with the first batch */
    if (!ok) {
        journal_close(j);
        j = NULL;
    }
    *out = j;
    return ok;
}

static void pending_deinit(struct pending *p)
{
    buf_deinit(&p->noted);
    buf_deinit(&p->proposed);
}

void journal_close(struct journal *j)
{
    if (!j)
        return;
    ASSERT(!j->under_way);
    if (j->file)
        j->fs->close(j->fs, j->file);
    for (size_t i = 0; i < j->pending_count; i++)
        pending_deinit(&j->pending[i]);
    mem_free(j->pending);
    buf_deinit(&j->spare);
    buf_deinit(&j->spare_proposed);
    buf_deinit(&j->file_path);
    buf_deinit(&j->dir);
    mem_free(j);
}

/* Owner */

/* Where a new record goes: the last pending entry, if it is of the current segment. */
static struct pending *pending_tail(struct journal *j)
{
    if (j->pending_count && j->pending[j->pending_count - 1].segment == j->segment)
        return &j->pending[j->pending_count - 1];
    MEM_RESERVE(j->pending, j->pending_capacity, j->pending_count + 1);
    struct pending *p = &j->pending[j->pending_count++];
    *p =
        (struct pending){ .noted = j->spare, .proposed = j->spare_proposed, .segment = j->segment };
    j->spare = j->spare_proposed = (struct buf){ 0 };
    return p;
}

static bool add(struct journal *j, bool proposed, uint8_t type, struct str payload,
                uint64_t *ticket, struct err *err)
{
    if (payload.n > JOURNAL_RECORD_BYTES_MAX)
        return err_set(err, ERR_LIMIT, "journal: record of %zu bytes is larger than %u", payload.n,
                       JOURNAL_RECORD_BYTES_MAX);
    size_t frame_bytes = HEAD_BYTES + payload.n;
    if (j->buffered_bytes + frame_bytes > j->options.buffer_bytes_max)
        return err_set(err, ERR_LIMIT, "journal: %zu bytes wait for the disk, no more are taken",
                       j->buffered_bytes);
    if (j->segment_bytes + frame_bytes > j->options.segment_bytes_max)
        journal_rotate(j);
    struct pending *p = pending_tail(j);
    struct buf *out = proposed ? &p->proposed : &p->noted;
    uint32_t crc = crc32c(crc32c(0, &type, 1), payload.p, payload.n);
    buf_le32(out, u32_from_size(payload.n));
    buf_le32(out, crc);
    buf_byte(out, (char)type);
    buf_str(out, payload);
    p->last = ++j->ticket;
    j->segment_bytes += frame_bytes;
    j->buffered_bytes += frame_bytes;
    ASSERT(j->buffered_bytes >= p->noted.n + p->proposed.n);
    if (ticket)
        *ticket = j->ticket;
    return true;
}

bool journal_append(struct journal *j, uint8_t type, struct str payload, uint64_t *ticket,
                    struct err *err)
{
    return add(j, false, type, payload, ticket, err);
}

bool journal_propose(struct journal *j, uint8_t type, struct str payload, uint64_t *ticket,
                     struct err *err)
{
    return add(j, true, type, payload, ticket, err);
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

bool journal_take(struct journal *j, struct journal_batch *batch)
{
    if (j->under_way || j->pending_count == 0)
        return false;
    struct pending p = j->pending[0];
    ASSERT(j->pending_count == 1 || p.segment < j->pending[1].segment); /* J2 */
    memmove(j->pending, j->pending + 1, --j->pending_count * sizeof *j->pending);
    *batch = (struct journal_batch){
        .j = j, .segment = p.segment, .last = p.last, .noted_bytes = p.noted.n
    };
    atomic_init(&batch->fate, FATE_OPEN);
    buf_str(&p.noted, buf_view(&p.proposed));
    batch->bytes = p.noted;
    buf_deinit(&j->spare_proposed);
    j->spare_proposed = p.proposed;
    buf_reset(&j->spare_proposed);
    if (batch->bytes.n == 0) { /* it was withdrawn, or refused */
        buf_deinit(&batch->bytes);
        return journal_take(j, batch);
    }
    ASSERT(batch->bytes.n <= j->buffered_bytes);
    j->under_way = true;
    return true;
}

bool journal_recall(struct journal_batch *batch)
{
    int open = FATE_OPEN;
    return atomic_compare_exchange_strong(&batch->fate, &open, FATE_RECALLED) ||
           open == FATE_RECALLED;
}

/* J2, J6: the batch first, then what came in meanwhile, all in one. */
static void take_back(struct journal *j, struct journal_batch *batch)
{
    struct pending all = { .noted = batch->bytes, .last = batch->last };
    ASSERT(j->buffered_bytes >= batch->bytes.n - batch->noted_bytes);
    j->buffered_bytes -= batch->bytes.n - batch->noted_bytes;
    buf_truncate(&all.noted, batch->noted_bytes);
    for (size_t i = 0; i < j->pending_count; i++) {
        buf_str(&all.noted, buf_view(&j->pending[i].noted));
        buf_str(&all.proposed, buf_view(&j->pending[i].proposed));
        all.last = j->pending[i].last;
        pending_deinit(&j->pending[i]);
    }
    j->pending_count = 0;
    if (j->segment_used)
        j->segment++;
    j->segment_used = false;
    j->segment_bytes = all.noted.n + all.proposed.n;
    struct pending *p = pending_tail(j);
    pending_deinit(p);
    all.segment = j->segment;
    *p = all;
}

void journal_done(struct journal *j, struct journal_batch *batch)
{
    ASSERT(j->under_way);
    ASSERT(batch->j == j);
    ASSERT(batch->written == (atomic_load(&batch->fate) == FATE_WRITTEN));
    j->under_way = false;
    if (batch->written) {
        ASSERT(j->buffered_bytes >= batch->bytes.n);
        j->buffered_bytes -= batch->bytes.n;
        j->segment_used = j->segment_used || batch->segment == j->segment;
        buf_deinit(&j->spare);
        j->spare = batch->bytes;
        buf_reset(&j->spare);
    } else {
        take_back(j, batch);
    }
    batch->bytes = (struct buf){ 0 };
}

/* Disk */

static bool sync_all(struct journal *j, struct err *err)
{
    struct fs *fs = j->fs;
    ASSERT(j->file || !j->unsynced); /* J4 */
    if (j->unsynced) {
        if (!fs->sync(fs, j->file, err)) {
            j->doubtful = j->good_bytes > 0;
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
    j->unsynced = j->torn = j->doubtful = false;
}

/* What is written to a file without a name is gone with the process, and so is what comes behind a gap. */
static bool still_there(struct journal *j, struct err *err)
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
    if (first.code == ERR_NOT_FOUND) /* somebody removed the folder */
        return fs_mkdir_all(j->fs, buf_view(&j->dir), err) &&
               j->fs->open(j->fs, buf_view(&j->file_path), flags, f, err);
    return err_copy(err, &first);
}

static bool cut_torn_end(struct journal *j, struct err *err)
{
    ASSERT(j->file || !j->torn); /* J3 */
    j->torn = j->torn && !j->fs->truncate(j->fs, j->file, j->good_bytes, err);
    return !j->torn;
}

/* Makes the segment the open one. The one before is synced first (J4) and left without a torn end (J3). */
static bool open_segment(struct journal *j, uint64_t segment, struct err *err)
{
    if (j->file && j->file_segment == segment)
        return still_there(j, err);
    if (!cut_torn_end(j, err) || (!sync_all(j, err) && !j->doubtful))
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

/* False if the owner recalled the batch meanwhile. */
static bool decide_written(struct journal_batch *batch, struct err *err)
{
    int open = FATE_OPEN;
    return atomic_compare_exchange_strong(&batch->fate, &open, FATE_WRITTEN) ||
           err_set(err, ERR_CANCELLED, "the disk took too long, the records were recalled");
}

static bool write_bytes(struct journal *j, struct journal_batch *batch, bool sync, struct err *err)
{
    struct fs *fs = j->fs;
    if (!open_segment(j, batch->segment, err) || !cut_torn_end(j, err))
        return false;
    if (j->doubtful)
        return err_set(err, ERR_IO, "an earlier sync of this segment failed");
    ASSERT(j->file_segment == batch->segment && !j->torn); /* J3 */
    j->torn = j->unsynced = true;                          /* until all of it is there */
    bool ok = fs->write(fs, j->file, j->good_bytes, batch->bytes.p, batch->bytes.n, err) &&
              (!sync || sync_all(j, err)) && decide_written(batch, err);
    if (!ok) {
        struct err ignored; /* cut now if it can be, else before the next write */
        j->unsynced = true; /* the cut, too, must last */
        if (!cut_torn_end(j, &ignored) || !sync_all(j, &ignored))
            ASSERT(j->torn || j->unsynced || j->dir_unsynced);
        return false;
    }
    ASSERT(!sync || (!j->unsynced && !j->dir_unsynced)); /* J4 */
    j->torn = false;
    j->good_bytes += batch->bytes.n;
    return true;
}

bool journal_write(struct journal *j, struct journal_batch *batch, bool sync, struct err *err)
{
    ASSERT(batch->j == j);
    ASSERT(!batch->written);
    ASSERT(batch->bytes.n >= HEAD_BYTES && batch->noted_bytes <= batch->bytes.n);
    if (batch->segment < j->dropped && batch->noted_bytes == batch->bytes.n &&
        decide_written(batch, err)) {
        batch->written = true; /* a durable snapshot has it */
        return true;
    }
    if (atomic_load(&batch->fate) == FATE_RECALLED)
        return decide_written(batch, err);
    if (!write_bytes(j, batch, sync, err))
        return err_wrap(err, "journal");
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
    return ok || err_wrap(err, "journal");
}
