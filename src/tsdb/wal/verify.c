/* Whether the files of a log are still what was written. The writer sums what it writes, so that zeros where records were, which a
 * reader takes for padding, show as well as a changed bit.
 *
 * C1  A finished segment is read back once; from then on a look costs one stat. One of an earlier process has no sum: any change counts.
 * C2  Of the segment that is being written a look reads what is new, which shows that it was cut or replaced; and all of it so often
 *     that this comes to LOOK_BYTES a look.
 * C3  Damage is found again by every look, until wal_truncate() has taken its segment. */
#include "tsdb/wal/wal_int.h"

#include "base/mem.h"
#include "base/wire/crc.h"

#define LOOK_BYTES (8u << 20) /* a few milliseconds; a full segment takes a quarter of an hour */
#define READ_BYTES (8u * WAL_PAGE_BYTES)

enum verdict { WHOLE, DAMAGED, NOT_NOW };

static enum verdict unreachable(const struct err *why)
{
    return why->code == ERR_NOT_FOUND ? DAMAGED : NOT_NOW;
}

/* Do the bytes between two sums of a segment lead from one to the other? */
static enum verdict read_back(struct fs *fs, struct str path, struct wal_sum from,
                              struct wal_sum to)
{
    ASSERT(from.bytes <= to.bytes); /* G2 of writer.c: a segment only grows */
    struct fs_file *f;
    struct err err = { 0 };
    if (!fs->open(fs, path, FS_READ, &f, &err))
        return unreachable(&err);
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
    return from.bytes == to.bytes && from.crc == to.crc ? WHOLE : DAMAGED;
}

static enum verdict check_finished(struct fs *fs, struct str path, struct wal_finished *f)
{
    struct fs_stat st;
    struct err err = { 0 };
    if (!fs->stat(fs, path, &st, &err))
        return unreachable(&err);
    if (st.size_bytes != f->sum.bytes)
        return DAMAGED;
    if (st.mtime_ms == f->mtime_ms)
        return WHOLE;
    enum verdict v = f->inherited ? DAMAGED : read_back(fs, path, (struct wal_sum){ 0 }, f->sum);
    if (v == WHOLE)
        f->mtime_ms = st.mtime_ms;
    return v;
}

static enum verdict check_current(struct wal *w, struct str path, struct wal_sum now,
                                  enum wal_look how)
{
    if (how == WAL_LOOK_LAST || w->checked.segment != now.segment ||
        ++w->looks % (now.bytes / LOOK_BYTES + 1) == 0)
        w->checked = (struct wal_sum){ 0 };
    enum verdict v = read_back(w->fs, path, w->checked, now);
    if (v == WHOLE)
        w->checked = now;
    return v;
}

bool wal_find_damage(struct wal *w, enum wal_look how, uint32_t *segment)
{
    struct str dir = buf_view(&w->dir.text);
    lock_take(&w->lock);
    const struct wal_sum now = { w->segment, w->crc, w->at };
    size_t n = w->finished_count;
    lock_give(&w->lock);
    *segment = now.segment;
    bool found = check_current(w, WAL_SEGMENT_PATH(dir, now.segment), now, how) == DAMAGED;
    while (!found && n-- > 0) {
        lock_take(&w->lock); /* a cut may move the array */
        struct wal_finished f = w->finished[n];
        lock_give(&w->lock);
        ASSERT(f.sum.segment < now.segment);
        *segment = f.sum.segment;
        found = check_finished(w->fs, WAL_SEGMENT_PATH(dir, *segment), &f) == DAMAGED;
        lock_take(&w->lock);
        ASSERT(w->finished[n].sum.segment == f.sum.segment); /* only this thread takes any away */
        w->finished[n] = f;
        lock_give(&w->lock);
    }
    return found;
}
