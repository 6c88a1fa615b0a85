/* Reads the storage directory for an engine that is already running, or that lacks the lock. No
 * file is mapped, because a failing disk or another process would then cause SIGBUS.
 *
 * The functions block, and use nothing but their arguments. They run on the disk thread, or before
 * the threads start. */
#ifndef TOCSIN_ENGINE_DIRECTORY_INT_H
#define TOCSIN_ENGINE_DIRECTORY_INT_H

#include "base/map.h"
#include "engine/engine.h"

#define SNAPSHOT_BYTES_MAX ((size_t)4 << 30)

enum { REPLICATED_SILENCES, REPLICATED_NFLOG, REPLICATED_STATES };

/* The latest records of one alert. A renewal has no content, so there can be two. */
struct stored_alert {
    struct buf with_content, newer; /* `newer` may be empty. */
    struct wire_time updated_at;
};

struct directory_reader {
    /* Set by the engine. */
    struct storage_lock *lock;
    struct journal *journal;
    const struct replicated_state *replicated; /* Only check() is used. */
    struct str paths[ENGINE_FILES], temp_path;
    bool was_read;           /* The engine has loaded the directory under the lock before. */
    size_t alerts_bytes_max; /* If the alerts need more memory, none are returned. */

    /* The results. */
    struct buf records[REPLICATED_STATES]; /* They have passed check(). */
    struct map64 alerts;                   /* struct stored_alert by fingerprint. */
    size_t alerts_bytes;
    struct wire_time alive; /* The writer of the alerts is known to have run until then. */
    uint64_t first_unused_segment;
};

/* Reads the silences and the notification log as far as possible, and changes no file. */
void directory_read_unlocked(struct directory_reader *reader);

/* Locks the directory, reads it and reopens the journal. The alerts are read only the first time.
 * Fails with ERR_CONFLICT if another process holds the lock, or with a file system error. */
MUST_CHECK bool directory_lock_and_read(struct directory_reader *reader, struct err *err);

/* Frees the results, also those of a call that has failed. */
void directory_reader_reset(struct directory_reader *reader);

/* Syncs the parent directories of dir, because a power failure could otherwise lose its entry and
 * all of its content. It stops at the first parent that cannot be synced, which tocsin cannot have
 * created. */
void directory_sync_parents(struct fs *fs, struct str dir);

/* These functions preserve a file that the next snapshot would replace, as <path>.damaged or
 * <path>.newer. They need the lock. They return the name of the copy or a description of the
 * error, in the arena. */
struct str directory_keep_damaged(struct fs *fs, struct arena *arena, struct str path,
                                  struct str bytes);
struct str directory_keep_newer(struct fs *fs, struct arena *arena, struct str path);

/* The log messages for such files. */
#define DAMAGED_FILE_MESSAGE                                                                       \
    "Snapshot is corrupt; valid records were loaded and the rest will be restored from peers"
#define NEWER_FILE_MESSAGE                                                                         \
    "File was written by a newer version of tocsin; its alerts were not loaded, and senders will " \
    "re-send those that are firing"

#endif
