/* Checks that the segment files of an open WAL still contain what was written. The writer keeps a
 * CRC of each segment. Unlike the record checksums, it also detects records that were overwritten
 * with zeros, which a reader would take for padding.
 *
 * - C1: A finished segment is read back once. After that, a check costs one stat call. A segment
 *   from an earlier process has no CRC, so any change of its size or modification time counts as
 *   corruption.
 * - C2: Each check reads the new part of the current segment, which detects truncation and
 *   replacement. The whole segment is read at intervals that average out to CHECK_BYTES per check.
 * - C3: Every check reports the same corruption again until wal_truncate() has removed the
 *   segment. */
#include "tsdb/wal/wal_int.h"

#include "base/mem.h"
#include "base/minmax.h"
#include "base/wire/crc.h"

/* Reading this much takes a few milliseconds. At one check per minute, a full segment is verified
 * about every 15 minutes. */
#define CHECK_BYTES (8u << 20)
#define READ_BYTES  (8u * WAL_PAGE_BYTES)

enum check_result { CHECK_INTACT, CHECK_CORRUPT, CHECK_UNKNOWN };

/* A missing file counts as corrupt. After any other error, the result is unknown. */
static enum check_result result_for_error(const struct err *why)
{
    return why->code == ERR_NOT_FOUND ? CHECK_CORRUPT : CHECK_UNKNOWN;
}

/* Reads the bytes between two checksummed offsets of a segment, and checks that they turn the first
 * CRC into the second. */
static enum check_result read_back(struct fs *fs, struct str path, struct wal_sum from,
                                   struct wal_sum to)
{
    ASSERT(from.bytes <= to.bytes); /* A segment only grows (invariant G2 in writer.c). */
    struct fs_file *f;
    struct err err = { 0 };
    if (!fs->open(fs, path, FS_READ, &f, &err))
        return result_for_error(&err);

    uint8_t *p = mem_alloc(READ_BYTES);
    for (size_t got; from.bytes < to.bytes; from.bytes += got) {
        size_t n = (size_t)min_u64(to.bytes - from.bytes, READ_BYTES);
        if (!fs->read(fs, f, from.bytes, p, n, &got, &err) || got < n)
            break;
        from.crc = crc32c(from.crc, p, got);
    }
    mem_free(p);
    fs->close(fs, f);

    return from.bytes == to.bytes && from.crc == to.crc ? CHECK_INTACT : CHECK_CORRUPT;
}

static enum check_result check_finished(struct fs *fs, struct str path,
                                        struct wal_finished *finished)
{
    struct fs_stat st;
    struct err err = { 0 };

    if (!fs->stat(fs, path, &st, &err))
        return result_for_error(&err);
    if (st.size_bytes != finished->sum.bytes)
        return CHECK_CORRUPT;
    if (st.mtime_ms == finished->mtime_ms)
        return CHECK_INTACT;

    enum check_result result = finished->inherited
                                   ? CHECK_CORRUPT
                                   : read_back(fs, path, (struct wal_sum){ 0 }, finished->sum);
    if (result == CHECK_INTACT)
        finished->mtime_ms = st.mtime_ms;
    return result;
}

static enum check_result check_current(struct wal *wal, struct str path, struct wal_sum written,
                                       enum wal_check how)
{
    bool from_start = how == WAL_CHECK_FINAL || wal->checked.segment != written.segment;
    if (!from_start) {
        wal->checks++;
        from_start = wal->checks % (written.bytes / CHECK_BYTES + 1) == 0; /* C2 */
    }
    if (from_start)
        wal->checked = (struct wal_sum){ 0 };

    enum check_result result = read_back(wal->fs, path, wal->checked, written);
    if (result == CHECK_INTACT)
        wal->checked = written;
    return result;
}

bool wal_find_corruption(struct wal *wal, enum wal_check how, uint32_t *segment)
{
    struct str dir = buf_view(&wal->dir.text);
    mutex_lock(&wal->lock);
    const struct wal_sum written = { wal->segment, wal->crc, wal->at };
    size_t n = wal->finished_count;
    mutex_unlock(&wal->lock);

    *segment = written.segment;
    bool found =
        check_current(wal, WAL_SEGMENT_PATH(dir, written.segment), written, how) == CHECK_CORRUPT;

    while (!found && n > 0) {
        n--;
        /* The lock is needed because finishing a segment may reallocate the array. */
        mutex_lock(&wal->lock);
        struct wal_finished finished = wal->finished[n];
        mutex_unlock(&wal->lock);
        ASSERT(finished.sum.segment < written.segment);

        *segment = finished.sum.segment;
        found =
            check_finished(wal->fs, WAL_SEGMENT_PATH(dir, *segment), &finished) == CHECK_CORRUPT;

        mutex_lock(&wal->lock);

        /* Only this thread removes entries. */
        ASSERT(wal->finished[n].sum.segment == finished.sum.segment);
        wal->finished[n] = finished;
        mutex_unlock(&wal->lock);
    }
    return found;
}
