/* Records the files that a configuration load reads, so that the metrics process can load the same
 * contents. The snapshot is a map from an operation and a path to the result. Its encoding is a
 * protobuf message with one field 1 per entry, which holds { 1 key, 2 result }.
 *
 * A failed stat or listing is remembered too, because a pattern must not match a file that was
 * created later. A failed read is not remembered, so that repairing the file has an effect. */
#include "server/supervisor/file_snapshot.h"

#include "base/arena.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/wire/pb.h"

#include <errno.h>
#include <string.h>

/* The first byte of a key. The path follows it. */
enum operation { OP_READ = 'r', OP_LIST = 'l', OP_STAT = 's' };

/* A listing or stat result starts with one of these bytes. The names follow in a listing. */
enum { IS_MISSING = '-', IS_DIRECTORY = 'd', IS_FILE = 'f' };

struct entry {
    struct str key, result;
};

struct file_snapshot {
    struct fs fs;
    struct fs *disk;
    struct arena arena; /* Holds the entries. */
    struct map entries;
};

struct open_file {
    const struct entry *entry; /* NULL if the file is being read from the disk. */
    struct fs_file *on_disk;
    struct buf path, contents;
};

static struct file_snapshot *snapshot_of(struct fs *fs)
{
    return container_of(fs, struct file_snapshot, fs);
}

static struct open_file *file_of(struct fs_file *f)
{
    return (void *)f;
}

static const struct entry *find(const struct file_snapshot *s, enum operation op, struct str path)
{
    struct buf key = { 0 };
    buf_byte(&key, (char)op);
    buf_str(&key, path);
    const struct entry *e = map_get(&s->entries, buf_view(&key));
    buf_deinit(&key);
    return e;
}

static const struct entry *add_entry(struct file_snapshot *s, struct str key, struct str result)
{
    struct entry *e = ARENA_NEW(&s->arena, struct entry);
    *e = (struct entry){ arena_str(&s->arena, key), arena_str(&s->arena, result) };
    map_put(&s->entries, e->key, e);
    return e;
}

static const struct entry *remember(struct file_snapshot *s, enum operation op, struct str path,
                                    struct str result)
{
    return add_entry(s, arena_printf(&s->arena, "%c%.*s", op, STR_ARG(path)), result);
}

/* ---- files ---- */

static bool open_file(struct fs *fs, struct str path, unsigned flags, struct fs_file **out,
                      struct err *err)
{
    struct file_snapshot *s = snapshot_of(fs);
    struct open_file f = { .entry = find(s, OP_READ, path) };
    ASSERT(flags == FS_READ);
    if (!f.entry && !s->disk->open(s->disk, path, flags, &f.on_disk, err))
        return false;

    buf_str(&f.path, path);
    *out = mem_dup(&f, sizeof f);
    return true;
}

static void close_file(struct fs *fs, struct fs_file *file)
{
    struct fs *disk = snapshot_of(fs)->disk;
    struct open_file *f = file_of(file);
    if (f->on_disk)
        disk->close(disk, f->on_disk);
    buf_deinit(&f->path);
    buf_deinit(&f->contents);
    mem_free(f);
}

static bool file_size(struct fs *fs, struct fs_file *file, uint64_t *size, struct err *err)
{
    struct fs *disk = snapshot_of(fs)->disk;
    const struct open_file *f = file_of(file);
    if (!f->entry)
        return disk->size(disk, f->on_disk, size, err);
    *size = f->entry->result.n;
    return true;
}

static bool read_file(struct fs *fs, struct fs_file *file, uint64_t at, void *p, size_t n,
                      size_t *got, struct err *err)
{
    struct file_snapshot *s = snapshot_of(fs);
    struct open_file *f = file_of(file);
    if (f->entry) {
        const struct str part = str_sub(f->entry->result, (size_t)at, n);
        *got = part.n;
        if (part.n)
            memcpy(p, part.p, part.n);
        return true;
    }

    if (!s->disk->read(s->disk, f->on_disk, at, p, n, got, err))
        return false;
    if (at != f->contents.n)
        return true;

    buf_append(&f->contents, p, *got);
    if (*got < n)
        f->entry = remember(s, OP_READ, buf_view(&f->path), buf_view(&f->contents));
    return true;
}

/* ---- directories ---- */

static bool check_exists(const struct entry *e, struct str path, struct err *err)
{
    return (e->result.n && e->result.p[0] != IS_MISSING) ||
           err_errno(err, ENOENT, "stat %.*s", STR_ARG(path));
}

/* Reports only whether the path exists and whether it is a directory. */
static bool stat_path(struct fs *fs, struct str path, struct fs_stat *st, struct err *err)
{
    struct file_snapshot *s = snapshot_of(fs);
    const struct entry *e = find(s, OP_STAT, path);
    if (!e) {
        struct err ignored;
        const char kind = !s->disk->stat(s->disk, path, st, &ignored) ? IS_MISSING
                          : st->is_dir                                ? IS_DIRECTORY
                                                                      : IS_FILE;
        e = remember(s, OP_STAT, path, str_of(&kind, 1));
    }

    if (!check_exists(e, path, err))
        return false;
    *st = (struct fs_stat){ .is_dir = e->result.p[0] == IS_DIRECTORY };
    return true;
}

static bool list_directory(struct fs *fs, struct str path, struct buf *out, struct err *err)
{
    struct file_snapshot *s = snapshot_of(fs);
    const struct entry *e = find(s, OP_LIST, path);
    if (!e) {
        struct buf result = { 0 };
        struct err ignored;
        buf_byte(&result, IS_DIRECTORY);
        if (!s->disk->list(s->disk, path, &result, &ignored))
            result.p[0] = IS_MISSING;
        e = remember(s, OP_LIST, path, buf_view(&result));
        buf_deinit(&result);
    }

    if (!check_exists(e, path, err))
        return false;
    buf_str(out, str_from(e->result, 1));
    return true;
}

/* ---- the snapshot ---- */

struct file_snapshot *file_snapshot_new(struct fs *disk)
{
    struct file_snapshot *s = MEM_NEW(struct file_snapshot);
    s->fs = (struct fs){ .open = open_file,
                         .close = close_file,
                         .read = read_file,
                         .size = file_size,
                         .stat = stat_path,
                         .list = list_directory };
    s->disk = disk;
    arena_init(&s->arena, ARENA_NO_LIMIT);
    return s;
}

void file_snapshot_free(struct file_snapshot *s)
{
    if (!s)
        return;
    map_deinit(&s->entries);
    arena_deinit(&s->arena);
    mem_free(s);
}

struct fs *file_snapshot_fs(struct file_snapshot *s)
{
    return &s->fs;
}

void file_snapshot_encode(const struct file_snapshot *s, struct buf *out)
{
    const struct entry *e;
    for (size_t cursor = 0; (e = map_next(&s->entries, &cursor)) != NULL;) {
        size_t mark = pb_begin(out, 1);
        pb_write_str(out, 1, e->key);
        pb_write_str(out, 2, e->result);
        pb_end(out, mark);
    }
}

void file_snapshot_decode(struct file_snapshot *s, struct str encoded)
{
    map_deinit(&s->entries);
    s->entries = (struct map){ 0 };
    arena_deinit(&s->arena);
    arena_init(&s->arena, ARENA_NO_LIMIT);

    struct pb_reader reader;
    struct pb_field fields[3];
    struct str entry;
    pb_reader_init(&reader, encoded);
    while (pb_next_bytes(&reader, 1, &entry))
        if (pb_last_fields(entry, fields, ARRAY_LEN(fields)))
            add_entry(s, fields[1].bytes, fields[2].bytes);
}
