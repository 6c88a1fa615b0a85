/* The journal's reserve is a file whose space is allocated in advance by filling it with zeros. It
 * is only overwritten in place, so it accepts data when the file system is full. Freeing space for
 * the journal instead would let another writer take it first. Copy-on-write file systems allocate
 * even for an overwrite, so the reserve may fail there.
 *
 * The file holds used_bytes of data followed by zeros. It is opened for each operation, so that a
 * removed file is noticed. The functions must be called on the journal's disk thread. */
#ifndef TOCSIN_ENGINE_JOURNAL_RESERVE_INT_H
#define TOCSIN_ENGINE_JOURNAL_RESERVE_INT_H

#include "base/buf.h"
#include "base/fs.h"

struct reserve {
    struct fs *fs;
    struct buf path;
    size_t used_bytes;
    size_t dirty_bytes; /* The file has only zeros from here on. It is at least used_bytes. */
};

/* Creates the file or extends it to size_bytes, as far as the disk has room. */
void reserve_allocate(struct reserve *reserve, size_t size_bytes);

/* Appends bytes to the data and syncs them. Returns false if they do not fit or the write fails. */
MUST_CHECK bool reserve_append(struct reserve *reserve, struct str bytes);

/* Shortens the data to used_bytes and erases the rest. If that fails, the next call of this
 * function or of reserve_append() tries again. */
void reserve_truncate(struct reserve *reserve, size_t used_bytes);

#endif
