/* Measures free space with statvfs(). */
#include "io/os/disk_space.h"

#include "base/buf.h"

#include <sys/statvfs.h>

#define AMPLE_BYTES (UINT64_C(1) << 30)
#define INODES_MIN  32

bool disk_space_measure(struct str path, struct disk_space *out)
{
    struct buf terminated = { 0 };
    struct statvfs fs;
    buf_str(&terminated, path);
    const bool ok = path.n && statvfs(terminated.p, &fs) == 0;
    buf_deinit(&terminated);
    *out = (struct disk_space){ 0 };
    if (!ok)
        return false;

    out->total_bytes = (uint64_t)fs.f_blocks * fs.f_frsize;
    out->available_bytes = (uint64_t)fs.f_bavail * fs.f_frsize;

    /* A file system without a fixed size or number of inodes reports a total of 0. */
    const bool few_blocks = fs.f_bavail < fs.f_blocks / 10 && out->available_bytes < AMPLE_BYTES;
    const bool few_inodes = fs.f_files > 0 && fs.f_favail < INODES_MIN;
    out->is_nearly_full = few_blocks || few_inodes;
    return true;
}

uint64_t disk_space_available_bytes(struct str path)
{
    struct disk_space disk;
    return disk_space_measure(path, &disk) && disk.total_bytes ? disk.available_bytes : UINT64_MAX;
}
