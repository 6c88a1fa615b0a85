/* Compares the files of a TLS context with their state when it was loaded. */
#include "io/net/tls_files.h"

#include "base/mem.h"
#include "io/net/tls.h"
#include "io/os/clock_io.h"

#include <string.h>

static const int64_t READ_EVERY_MS = 1000;

bool tls_file_read(struct str inline_text, struct str path, struct fs *fs,
                   struct watched_file *file, struct buf *out, struct err *err)
{
    buf_str(out, inline_text);
    if (inline_text.n > 0 || path.n == 0)
        return true;

    struct fs_stat st;
    size_t start = out->n;
    int64_t now = clock_mono().ms;
    if (!fs_read_file(fs, path, WATCHED_FILE_BYTES_MAX, out, err) || !fs->stat(fs, path, &st, err))
        return false;
    file->fs = fs;
    file->path = str_of(mem_dup(path.p, path.n), path.n);
    file->size_bytes = st.size_bytes;
    file->mtime_ms = st.mtime_ms;
    file->read_at_ms = now;
    hash_sha256(str_from(buf_view(out), start), file->digest);
    return true;
}

/* Returns whether the content differs from that at the time of loading, or cannot be read. */
static bool watched_file_changed(struct watched_file *file)
{
    struct fs_stat st;
    struct err ignored;
    if (file->path.n == 0)
        return false;
    if (!file->fs->stat(file->fs, file->path, &st, &ignored))
        return true;

    int64_t now = clock_mono().ms;
    if (st.size_bytes == file->size_bytes && st.mtime_ms == file->mtime_ms &&
        now - atomic_load(&file->read_at_ms) < READ_EVERY_MS)
        return false;

    atomic_store(&file->read_at_ms, now);
    struct buf content = { 0 };
    uint8_t digest[SHA256_BYTES];
    bool same = fs_read_file(file->fs, file->path, WATCHED_FILE_BYTES_MAX, &content, &ignored);
    if (same) {
        hash_sha256(buf_view(&content), digest);
        same = memcmp(digest, file->digest, sizeof digest) == 0;
    }

    tls_wipe(&content);
    return !same;
}

bool tls_files_changed(struct watched_file files[TLS_FILES])
{
    for (size_t i = 0; i < TLS_FILES; i++)
        if (watched_file_changed(&files[i]))
            return true;
    return false;
}

void tls_files_deinit(struct watched_file files[TLS_FILES])
{
    for (size_t i = 0; i < TLS_FILES; i++)
        mem_free(discard_const(files[i].path.p));
}
