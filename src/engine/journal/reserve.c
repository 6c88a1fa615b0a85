/* Keeps preallocated space in which the journal can write when the disk is full. Errors are not
 * reported, because the journal uses the reserve only after a write of its own has failed, and
 * reports that error. */
#include "engine/journal/reserve_int.h"

#include "base/minmax.h"

enum { ZEROS_BYTES = 64 * 1024 };

static bool write_zeros(struct fs *fs, struct fs_file *file, uint64_t from, uint64_t to)
{
    struct buf zeros = { 0 };
    struct err ignored;
    bool ok = true;
    buf_fill(&zeros, 0, ZEROS_BYTES);
    for (uint64_t at = from; ok && at < to; at += ZEROS_BYTES)
        ok = fs->write(fs, file, at, zeros.p, min_u64(to - at, ZEROS_BYTES), &ignored);
    buf_deinit(&zeros);
    return ok;
}

void reserve_allocate(struct reserve *reserve, size_t size_bytes)
{
    struct fs *fs = reserve->fs;
    struct fs_file *file;
    struct err ignored;
    uint64_t size;
    if (size_bytes == 0 ||
        !fs->open(fs, buf_view(&reserve->path), FS_WRITE | FS_CREATE, &file, &ignored))
        return;

    /* A full disk stops the zeros early, and the part that was written is usable. */
    if (fs->size(fs, file, &size, &ignored) && size < size_bytes)
        write_zeros(fs, file, size, size_bytes);
    fs->close(fs, file);
}

/* Overwrites the bytes between the data and the zeros. */
static bool erase_tail(struct reserve *reserve, struct fs_file *file)
{
    struct err ignored;
    if (reserve->dirty_bytes > reserve->used_bytes &&
        !(write_zeros(reserve->fs, file, reserve->used_bytes, reserve->dirty_bytes) &&
          reserve->fs->sync(reserve->fs, file, &ignored)))
        return false;
    reserve->dirty_bytes = reserve->used_bytes;
    return true;
}

bool reserve_append(struct reserve *reserve, struct str bytes)
{
    struct fs *fs = reserve->fs;
    struct fs_file *file;
    struct err ignored;
    uint64_t size;
    if (!fs->open(fs, buf_view(&reserve->path), FS_WRITE, &file, &ignored))
        return false;

    /* reserve_allocate() has synced neither the file nor its name, which keeps startup fast. */
    bool ok = fs->size(fs, file, &size, &ignored) && reserve->used_bytes + bytes.n <= size &&
              fs->sync_dir(fs, fs_dir_of(buf_view(&reserve->path)), &ignored) &&
              erase_tail(reserve, file);
    if (ok) {
        reserve->dirty_bytes += bytes.n;
        ok = fs->write(fs, file, reserve->used_bytes, bytes.p, bytes.n, &ignored) &&
             fs->sync(fs, file, &ignored);
        if (ok)
            reserve->used_bytes += bytes.n;
        else
            erase_tail(reserve, file);
    }
    fs->close(fs, file);
    return ok;
}

void reserve_truncate(struct reserve *reserve, size_t used_bytes)
{
    struct fs_file *file;
    struct err ignored;
    ASSERT(used_bytes <= reserve->used_bytes);
    reserve->used_bytes = used_bytes;
    if (reserve->dirty_bytes == used_bytes ||
        !reserve->fs->open(reserve->fs, buf_view(&reserve->path), FS_WRITE, &file, &ignored))
        return;
    erase_tail(reserve, file);
    reserve->fs->close(reserve->fs, file);
}
