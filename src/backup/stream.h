/* Produces a backup archive in chunks, from buffers and from a directory of TSDB blocks. The server
 * uses it as the body of a response.
 *
 * Add the files in the order of their names, and then call backup_stream_next() until it is done. A
 * stream must be used by one thread at a time, which must be allowed to block on the disk. */
#ifndef TOCSIN_BACKUP_STREAM_H
#define TOCSIN_BACKUP_STREAM_H

#include "backup/archive.h"
#include "base/fs.h"

struct backup_stream;

/* Creates an empty stream. created_at and a copy of tocsin_version go into the manifest. */
struct backup_stream *backup_stream_new(wall_ms created_at, struct str tocsin_version);

/* Frees a stream at any point, and removes its directory of blocks. A failure to remove it is
 * logged. */
void backup_stream_free(struct backup_stream *stream);

/* Adds a file. The stream takes the contents of *bytes and leaves it empty, even on failure. The
 * errors are those of backup_manifest_add(). */
MUST_CHECK bool backup_stream_add_bytes(struct backup_stream *stream, struct str name,
                                        struct buf *bytes, struct err *err);

/* Adds the TSDB blocks in dir, which must contain nothing else and must not change. The stream
 * takes ownership of the directory, even on failure. It may be called once. */
MUST_CHECK bool backup_stream_add_blocks(struct backup_stream *stream, struct fs *fs,
                                         struct str dir, struct err *err);

/* Appends the manifest or about 64 KiB of the archive to out, and sets *done with the last chunk.
 * Fails if a file cannot be read. */
MUST_CHECK bool backup_stream_next(struct backup_stream *stream, struct buf *out, bool *done,
                                   struct err *err);

#endif
