/* An in-memory implementation of struct fs (base/fs.h) that can fail, fill up, stop, and lose
 * unsynced data.
 *
 * It gives only the durability that POSIX guarantees. A file's contents survive a crash after the
 * file was synced. A created, renamed, linked or removed name survives after its directory was
 * synced. memfs_crash() discards everything else, or keeps a random prefix of each file's unsynced
 * writes and of each directory's unsynced changes. The last write that is kept may be partial.
 *
 * Modifying operations are counted: an open that creates or truncates, write, sync, truncate,
 * rename, remove, mkdir, sync_dir and link. To crash at every operation, a test runs once to get
 * the count, and then once for each n with stop_after_ops = n. All operations after the n-th fail
 * until memfs_crash() is called.
 *
 * Any thread may call these functions; one mutex protects the state. A handle that was open during
 * a crash fails all operations but can be closed. */
#ifndef TOCSIN_TESTS_LIB_MEMFS_H
#define TOCSIN_TESTS_LIB_MEMFS_H

#include "base/fs.h"
#include "base/rng.h"

#include <stdbool.h>
#include <stdint.h>

struct memfs;

/* The faults to inject. A value of 0 disables a fault. Counting starts when the faults are set. */
struct memfs_faults {
    uint64_t fail_write_at; /* The write with this number fails. */
    size_t fail_write_keep; /* The failing write stores this many bytes. */
    uint64_t fail_writes;   /* The number of consecutive writes that fail; 0 means 1. */
    uint64_t fail_sync_at;  /* The file sync with this number fails. */

    /* The limit for all files together. A write that exceeds it is partial and fails with ENOSPC.
     */
    uint64_t capacity_bytes;

    /* All operations fail after this many modifying ones. UINT64_MAX makes them fail immediately.
     */
    uint64_t stop_after_ops;
};

/* Creates an empty file system. */
struct memfs *memfs_new(void);

/* Frees the file system. All handles must be closed first. */
void memfs_free(struct memfs *m);

/* Returns the file system interface, which is valid until memfs_free(). */
struct fs *memfs_fs(struct memfs *m);

/* Replaces the injected faults. NULL disables all of them. */
void memfs_set_faults(struct memfs *m, const struct memfs_faults *faults);

/* These functions return the number of modifying operations, writes and file syncs so far, and the
 * total size of all files. */
uint64_t memfs_ops(struct memfs *m);
uint64_t memfs_writes(struct memfs *m);
uint64_t memfs_syncs(struct memfs *m);
uint64_t memfs_bytes(struct memfs *m);

/* Sets a callback that runs before each file sync, on the syncing thread. Tests use it to simulate
 * activity during a slow sync. NULL removes the callback. */
void memfs_on_sync(struct memfs *m, void (*wait)(void *arg), void *arg);

/* Simulates a power failure and a reboot, and disables all faults. If rng is NULL, all unsynced
 * changes are lost. Otherwise a random prefix of them survives. */
void memfs_crash(struct memfs *m, struct rng *rng);

/* Makes all changes durable, as the kernel's background writeback eventually would. */
void memfs_write_back(struct memfs *m);

/* Writes a file durably and creates its directories. Faults and counters are bypassed. */
void memfs_put(struct memfs *m, struct str path, struct str bytes);

/* Reads a file into out, bypassing faults and counters. Returns false if it does not exist. */
bool memfs_get(struct memfs *m, struct str path, struct buf *out);

#endif
