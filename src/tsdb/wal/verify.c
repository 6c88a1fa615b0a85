/* Checks that the segment files of an open WAL still contain what was written. The writer keeps a
 * CRC of each segment. Unlike the record checksums, it also detects records that were overwritten
 * with zeros, which a reader would take for padding.
 *
 * - C1: A finished segment is read back once. After that, a check costs one stat call. A segment
 *   from an earlier process has no CRC, so any change of its size or modification time counts as
 *   corruption.
 * - C2: Each check reads the new part of the current segment, which detects truncation and
 *   replacement. The whole segment is read at intervals that average out to CHECK_BYTES per check.
 * - C3: Every check reports the same corruption again until wal_truncate() has removed the segment.
 */
#include "tsdb/wal/wal_int.h"

#include "base/mem.h"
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
        size_t n =
            to.bytes - from.bytes < READ_BYTES ? (size_t)(to.bytes - from.bytes) : READ_BYTES;
        if (!fs->read(fs, f, from.bytes, p, n, &got, &err) || got < n)
            break;
        from.crc = crc32c(from.crc, p, got);
    }
    mem_free(p);
    fs->close(fs, f);

    return from.bytes == to.bytes && from.crc == to.crc ? CHECK_INTACT : CHECK_CORRUPT;
}

static enum check_result check_finished(struct fs *fs, struct str path, struct wal_finished *f)
{
    struct fs_stat st;
    struct err err = { 0 };

    if (!fs->stat(fs, path, &st, &err))
        return result_for_error(&err);
    if (st.size_bytes != f->sum.bytes)
        return CHECK_CORRUPT;
    if (st.mtime_ms == f->mtime_ms)
        return CHECK_INTACT;

    enum check_result v =
        f->inherited ? CHECK_CORRUPT : read_back(fs, path, (struct wal_sum){ 0 }, f->sum);
    if (v == CHECK_INTACT)
        f->mtime_ms = st.mtime_ms;
    return v;
}

static enum check_result check_current(struct wal *w, struct str path, struct wal_sum now,
                                       enum wal_check how)
{
    if (how == WAL_CHECK_FINAL || w->checked.segment != now.segment ||
        ++w->checks % (now.bytes / CHECK_BYTES + 1) == 0)
        w->checked = (struct wal_sum){ 0 };

    enum check_result v = read_back(w->fs, path, w->checked, now);
    if (v == CHECK_INTACT)
        w->checked = now;
    return v;
}

bool wal_find_corruption(struct wal *w, enum wal_check how, uint32_t *segment)
{
    struct str dir = buf_view(&w->dir.text);
    mutex_lock(&w->lock);
    const struct wal_sum now = { w->segment, w->crc, w->at };
    size_t n = w->finished_count;
    mutex_unlock(&w->lock);

    *segment = now.segment;
    bool found = check_current(w, WAL_SEGMENT_PATH(dir, now.segment), now, how) == CHECK_CORRUPT;

    while (!found && n-- > 0) {
        /* The lock is needed because finishing a segment may reallocate the array. */
        mutex_lock(&w->lock);
        struct wal_finished f = w->finished[n];
        mutex_unlock(&w->lock);
        ASSERT(f.sum.segment < now.segment);

        *segment = f.sum.segment;
        found = check_finished(w->fs, WAL_SEGMENT_PATH(dir, *segment), &f) == CHECK_CORRUPT;

        mutex_lock(&w->lock);

        /* Only this thread removes entries. */
        ASSERT(w->finished[n].sum.segment == f.sum.segment);
        w->finished[n] = f;
        mutex_unlock(&w->lock);
    }
    return found;
}
