/* Fuzzes the restore of a backup. The input is used twice: as an archive, and as the manifest of an
 * archive with valid framing. A restore must write only below its destination, and a failed one
 * must leave nothing. */
#include "backup/unpack.h"
#include "base/mem.h"
#include "lib/memfs.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool begin(void *unpacker, const struct backup_manifest *m, struct err *err)
{
    return backup_unpacker_begin(unpacker, m, err);
}

static bool store(void *unpacker, const struct backup_file *file, uint64_t offset, struct str bytes,
                  struct err *err)
{
    return backup_unpacker_write(unpacker, file, offset, bytes, err);
}

/* Restores an archive, in pieces of chunk_bytes, to a new file system. Returns whether that
 * succeeded, and checks that nothing was written outside the destination. */
static bool restore(struct str archive, size_t chunk_bytes)
{
    static const struct str dirs[BACKUP_PARTS] = { STR_INIT("top/a/data"),
                                                   STR_INIT("top/a/data/rules"),
                                                   STR_INIT("top/a/data") };
    struct memfs *m = memfs_new();
    struct fs *fs = memfs_fs(m);
    struct err err = { 0 };
    memfs_put(m, STR("top/other"), STR("x"));

    struct backup_unpacker *u = backup_unpacker_new(fs, dirs);
    struct backup_reader *r = backup_reader_new(&(struct backup_visitor){ begin, store, u });
    bool ok = true;
    for (; ok && archive.n; archive = str_from(archive, chunk_bytes))
        ok = backup_reader_feed(r, str_sub(archive, 0, chunk_bytes), &err);
    ok = ok && backup_reader_finish(r, &err) && backup_unpacker_commit(u, &err);
    bool closed = backup_unpacker_close(u, &err);
    ASSERT(closed);
    backup_reader_free(r);

    ASSERT(ok || !fs_exists(fs, STR("top/a")));

    /* Without the destination, only the one byte of top/other may remain. */
    bool removed = fs_remove_tree(fs, dirs[0], &err);
    ASSERT(removed && memfs_bytes(m) == 1);
    memfs_free(m);
    return ok;
}

/* Builds the archive for a manifest, and restores it both intact and with one changed byte. */
static void restore_manifest(const struct backup_manifest *m, uint64_t seed)
{
    struct backup_writer w;
    struct buf archive = { 0 };
    backup_writer_init(&w, m, &archive);
    while (w.left_bytes)
        backup_writer_add(&w, STR("x"), &archive);
    backup_writer_deinit(&w);

    bool intact = restore(buf_view(&archive), 1 + seed % 1000);
    archive.p[seed % archive.n] ^= 1;
    bool changed = restore(buf_view(&archive), archive.n);
    ASSERT(intact && !changed);
    buf_deinit(&archive);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct str input = str_of((const char *)data, size);
    struct arena arena;
    struct backup_manifest m;
    struct err err = { 0 };
    (void)restore(input, 1 + size % 700);

    arena_init(&arena, ARENA_NO_LIMIT);
    if (backup_manifest_decode(&arena, input, &m, &err) && m.total_bytes < 5000 &&
        m.created_at >= 0 && m.created_at < INT64_C(250000000000000))
        restore_manifest(&m, hash_xxh64(input));
    arena_deinit(&arena);
    return 0;
}
