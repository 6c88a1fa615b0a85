/* Unpacks a backup into empty data directories, completely or not at all.
 *
 * A destination may be a mount point, which cannot be renamed. The files of each part are therefore
 * written to the directory BACKUP_STAGING_PREFIX<part> inside the destination. Once the archive has
 * been verified, the commit moves them up. Without a commit, everything that was created is
 * removed. If the process dies instead, a staging directory remains and shows that the restore is
 * incomplete.
 *
 * The functions block on the disk. An unpacker must be used by one thread at a time. */
#ifndef TOCSIN_BACKUP_UNPACK_H
#define TOCSIN_BACKUP_UNPACK_H

#include "backup/archive.h"
#include "base/fs.h"

#define BACKUP_STAGING_PREFIX "incomplete-restore."

struct backup_unpacker;

/* Creates an unpacker, and copies the destination of each part. A part whose destination is empty
 * is skipped. Destinations may be equal or nested. */
struct backup_unpacker *backup_unpacker_new(struct fs *fs, const struct str dirs[BACKUP_PARTS]);

/* Frees the unpacker. Unless the commit succeeded, it removes all files and directories that the
 * unpacker created. Returns false if that fails. */
MUST_CHECK bool backup_unpacker_close(struct backup_unpacker *unpacker, struct err *err);

/* Checks the destinations of the parts that the manifest has, and then creates the staging
 * directories. Fails with ERR_CONFLICT if a destination contains anything other than "lost+found".
 * The manifest is borrowed until the commit. */
MUST_CHECK bool backup_unpacker_begin(struct backup_unpacker *unpacker,
                                      const struct backup_manifest *manifest, struct err *err);

/* Stores a chunk that the visitor of a backup_reader received. */
MUST_CHECK bool backup_unpacker_write(struct backup_unpacker *unpacker,
                                      const struct backup_file *file, uint64_t offset,
                                      struct str bytes, struct err *err);

/* Moves the files into place and makes them durable. Call it only after backup_reader_finish() has
 * succeeded. */
MUST_CHECK bool backup_unpacker_commit(struct backup_unpacker *unpacker, struct err *err);

#endif
