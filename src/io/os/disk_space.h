/* The free space of a file system. */
#ifndef TOCSIN_IO_OS_DISK_SPACE_H
#define TOCSIN_IO_OS_DISK_SPACE_H

#include "base/str.h"

struct disk_space {
    uint64_t total_bytes, available_bytes;

    /* Less than 10% and less than 1 GiB is available, or there are almost no free inodes. */
    bool is_nearly_full;
};

/* Measures the file system that holds path. If that fails, it returns false and zeroes *out. The
 * call blocks if the file system does. It may be made on any thread. */
bool disk_space_measure(struct str path, struct disk_space *out);

/* Returns the available bytes that disk_space_measure() finds, or UINT64_MAX if it fails or the
 * file system has no fixed size. */
uint64_t disk_space_available_bytes(struct str path);

#endif
