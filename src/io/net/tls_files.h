/* Reads the TLS files of a listener, and notices when they change. Clients use io/os/file_set.h.
 * The functions block, and tls_files_changed() may be called on several threads at once. */
#ifndef TOCSIN_IO_NET_TLS_FILES_H
#define TOCSIN_IO_NET_TLS_FILES_H

#include "base/crypto/hash.h"
#include "base/fs.h"

#include <stdatomic.h>

/* The state of a file when it was read. Changes are detected by size and modification time, and by
 * content once per second, because deployment tools can set the modification time. */
struct watched_file {
    struct str path; /* The owned path, or empty if no file is watched. */
    struct fs *fs;
    uint64_t size_bytes;
    int64_t mtime_ms;
    _Atomic int64_t read_at_ms; /* monotonic */
    uint8_t digest[SHA256_BYTES];
};
#define WATCHED_FILE_BYTES_MAX (1024 * 1024)

enum { TLS_FILE_CA, TLS_FILE_CERT, TLS_FILE_KEY, TLS_FILES };

/* Appends inline_text to out if it is set. Otherwise appends the content of path, if there is one,
 * and records its state in *file, which must be zeroed. Fails with the error of the read. */
MUST_CHECK bool tls_file_read(struct str inline_text, struct str path, struct fs *fs,
                              struct watched_file *file, struct buf *out, struct err *err);

/* Returns whether a file has other content than when it was read, or has become unreadable. */
bool tls_files_changed(struct watched_file files[TLS_FILES]);

/* Frees the paths. */
void tls_files_deinit(struct watched_file files[TLS_FILES]);

#endif
