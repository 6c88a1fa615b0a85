/* Keeps preallocated space in which the journal can write when the disk is full. Errors are not
 * reported, because the journal uses the reserve only after a write of its own has failed, and
 * reports that error. */
#include "cluster/journal/reserve_int.h"

enum { ZEROS_BYTES = 64 * 1024 };

static bool write_zeros(struct fs *fs, struct fs_file *f, uint64_t from, uint64_t to)
{
    struct buf zeros = { 0 };
    struct err ignored;
    bool ok = true;
    buf_fill(&zeros, 0, ZEROS_BYTES);
    for (uint64_t at = from; ok && at < to; at += ZEROS_BYTES)
        ok = fs->write(fs, f, at, zeros.p, to - at < ZEROS_BYTES ? to - at : ZEROS_BYTES, &ignored);
    buf_deinit(&zeros);
    return ok;
}

void reserve_allocate(struct reserve *r, size_t size_bytes)
{
    struct fs *fs = r->fs;
    struct fs_file *f;
    struct err ignored;
    uint64_t size;
    if (size_bytes == 0 || !fs->open(fs, buf_view(&r->path), FS_WRITE | FS_CREATE, &f, &ignored))
        return;

    /* A full disk stops the zeros early, and the part that was written is usable. */
    if (fs->size(fs, f, &size, &ignored) && size < size_bytes)
        write_zeros(fs, f, size, size_bytes);
    fs->close(fs, f);
}

/* Overwrites the bytes between the data and the zeros. */
static bool erase_tail(struct reserve *r, struct fs_file *f)
{
    struct err ignored;
    if (r->dirty_bytes > r->used_bytes &&
        !(write_zeros(r->fs, f, r->used_bytes, r->dirty_bytes) && r->fs->sync(r->fs, f, &ignored)))
        return false;
    r->dirty_bytes = r->used_bytes;
    return true;
}

bool reserve_append(struct reserve *r, struct str bytes)
{
    struct fs *fs = r->fs;
    struct fs_file *f;
    struct err ignored;
    uint64_t size;
    if (!fs->open(fs, buf_view(&r->path), FS_WRITE, &f, &ignored))
        return false;

    /* reserve_allocate() has synced neither the file nor its name, which keeps startup fast. */
    bool ok = fs->size(fs, f, &size, &ignored) && r->used_bytes + bytes.n <= size &&
              fs->sync_dir(fs, fs_dir_of(buf_view(&r->path)), &ignored) && erase_tail(r, f);
    if (ok) {
        r->dirty_bytes += bytes.n;
        ok = fs->write(fs, f, r->used_bytes, bytes.p, bytes.n, &ignored) &&
             fs->sync(fs, f, &ignored);
        if (ok)
            r->used_bytes += bytes.n;
        else
            erase_tail(r, f);
    }
    fs->close(fs, f);
    return ok;
}

void reserve_truncate(struct reserve *r, size_t used_bytes)
{
    struct fs_file *f;
    struct err ignored;
    ASSERT(used_bytes <= r->used_bytes);
    r->used_bytes = used_bytes;
    if (r->dirty_bytes == used_bytes ||
        !r->fs->open(r->fs, buf_view(&r->path), FS_WRITE, &f, &ignored))
        return;
    erase_tail(r, f);
    r->fs->close(r->fs, f);
}
