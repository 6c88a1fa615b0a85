/* How far a far end has come, in a file: what was taken, for each shard, and what was on its way when the process ended. A new
 * process goes on there, and sends first what is in doubt, as the same request: a far end that has it already sees the newest
 * samples of each series once more, which is no fault.
 *
 *     header     32 bytes   "tocsinRW", version, shards, 12 bytes 0, CRC-32C of these
 *     a shard    56 bytes   done, doubt: segment, index, offset; newest time sent; CRC-32C; 0          little endian
 *
 * One write a change, not synced: it survives the death of the process. Thread: the sender's. */
#ifndef TOCSIN_LONGTERM_REMOTE_SEND_PROGRESS_INT_H
#define TOCSIN_LONGTERM_REMOTE_SEND_PROGRESS_INT_H

#include "base/fs.h"
#include "longterm/remote/send/batch_int.h"

#define PROGRESS_SHARDS_MAX 10000

struct shard_progress {
    struct item_place done, doubt; /* doubt: behind what was on its way; as done: nothing was */
    int64_t newest_t;              /* of what was taken; INT64_MIN: nothing was */
};
struct progress {
    size_t shards; /* 0: nothing is known */
    struct shard_progress *v;
};
void progress_deinit(struct progress *p);

struct progress_file {
    struct fs *fs;
    struct str path; /* owned */
    struct fs_file *file;
};
void progress_read(struct fs *fs, struct str path, struct progress *p); /* a damaged file as none */
void progress_open(struct progress_file *f, struct fs *fs, struct str path);
void progress_close(struct progress_file *f);
/* The whole, when the number of shards changes. */
MUST_CHECK bool progress_save(struct progress_file *f, const struct progress *p, struct err *err);
MUST_CHECK bool progress_note(struct progress_file *f, size_t shard, const struct shard_progress *s,
                              struct err *err);

#endif
