/* Implements the staging and the rollback of a restore. Every path is recorded when it is
 * created, and the rollback removes exactly those paths, newest first. It never removes a directory
 * recursively, so it cannot delete a file that another process has put there. */
#include "backup/unpack.h"

#include "base/mem.h"

struct backup_unpacker {
    struct fs *fs;
    struct arena arena;
    struct str dirs[BACKUP_PARTS];
    struct str staging[BACKUP_PARTS]; /* Empty if the part is absent or skipped. */
    const struct backup_manifest *manifest;
    struct fs_file *file; /* The file that is being written, or NULL. */

    /* The files and directories that the unpacker has created, parents first. */
    struct str *created;
    size_t created_count, created_capacity;

    /* The renames that the commit has made. */
    struct move {
        struct str from, to;
    } *moves;
    size_t moves_count, moves_capacity;
    bool committed;
};

struct backup_unpacker *backup_unpacker_new(struct fs *fs, const struct str dirs[BACKUP_PARTS])
{
    struct backup_unpacker *u = MEM_NEW(struct backup_unpacker);
    u->fs = fs;
    arena_init(&u->arena, ARENA_NO_LIMIT);
    for (size_t part = 0; part < BACKUP_PARTS; part++) {
        struct str dir = dirs[part];
        while (dir.n > 1 && str_ends(dir, STR("/")))
            dir.n--;
        u->dirs[part] = arena_str(&u->arena, dir);
    }
    return u;
}

static struct str join(struct backup_unpacker *u, struct str dir, struct str name)
{
    return arena_printf(&u->arena, "%.*s/%.*s", STR_ARG(dir), STR_ARG(name));
}

static void record_creation(struct backup_unpacker *u, struct str path)
{
    ARENA_RESERVE(&u->arena, u->created, u->created_capacity, u->created_count + 1);
    u->created[u->created_count++] = path;
}

/* Creates a directory and its missing parents durably. path must be in the arena. */
static bool create_directory(struct backup_unpacker *u, struct str path, struct err *err)
{
    for (size_t end = 1; end <= path.n; end++) {
        const struct str dir = str_sub(path, 0, end);
        if ((end < path.n && path.p[end] != '/') || fs_exists(u->fs, dir))
            continue;
        if (!u->fs->mkdir(u->fs, dir, err))
            return false;
        record_creation(u, dir);
        if (!u->fs->sync_dir(u->fs, fs_dir_of(dir), err))
            return false;
    }
    return true;
}

static bool check_is_empty(struct backup_unpacker *u, struct str dir, struct err *err)
{
    struct buf entries = { 0 };
    struct err why = { 0 };
    struct str entry;
    bool ok =
        u->fs->list(u->fs, dir, &entries, &why) || why.code == ERR_NOT_FOUND || err_copy(err, &why);

    /* A new ext4 volume has the directory lost+found. */
    for (struct str rest = buf_view(&entries); ok && rest.n && str_split(&rest, '\0', &entry);)
        if (!str_eq(entry, STR("lost+found")))
            ok = err_set(err, ERR_CONFLICT, "directory \"%.*s\" is not empty: it contains \"%.*s\"",
                         STR_ARG(dir), STR_ARG(entry));
    buf_deinit(&entries);
    return ok;
}

bool backup_unpacker_begin(struct backup_unpacker *u, const struct backup_manifest *m,
                           struct err *err)
{
    u->manifest = m;
    for (enum backup_part part = 0; part < BACKUP_PARTS; part++) {
        uint64_t size_bytes;
        if (u->dirs[part].n == 0 || backup_manifest_measure(m, part, &size_bytes) == 0)
            continue;
        if (!check_is_empty(u, u->dirs[part], err))
            return false;
        u->staging[part] = arena_printf(&u->arena, "%.*s/" BACKUP_STAGING_PREFIX "%.*s",
                                        STR_ARG(u->dirs[part]), STR_ARG(backup_part_name(part)));
    }

    for (size_t part = 0; part < BACKUP_PARTS; part++)
        if (!create_directory(u, u->staging[part], err))
            return false;
    return true;
}

/* Creates the staged copy of a file, and leaves it open in u->file. */
static bool create_file(struct backup_unpacker *u, const struct backup_file *file, struct err *err)
{
    const struct str path =
        join(u, u->staging[file->part], str_from(file->name, backup_part_name(file->part).n + 1));
    struct fs_file *opened;
    if (!create_directory(u, fs_dir_of(path), err) ||
        !u->fs->open(u->fs, path, FS_WRITE | FS_CREATE | FS_EXCLUSIVE, &opened, err))
        return false;

    u->file = opened;
    record_creation(u, path);
    return u->fs->sync_dir(u->fs, fs_dir_of(path), err);
}

static bool finish_file(struct backup_unpacker *u, struct err *err)
{
    bool ok = u->fs->sync(u->fs, u->file, err);
    u->fs->close(u->fs, u->file);
    u->file = NULL;
    return ok;
}

bool backup_unpacker_write(struct backup_unpacker *u, const struct backup_file *file,
                           uint64_t offset, struct str bytes, struct err *err)
{
    if (u->staging[file->part].n == 0)
        return true;
    return (offset > 0 || create_file(u, file, err)) &&
           u->fs->write(u->fs, u->file, offset, bytes.p, bytes.n, err) &&
           (offset + bytes.n < file->size_bytes || finish_file(u, err));
}

/* Moves the entries of a part's staging directory into its destination. */
static bool move_into_place(struct backup_unpacker *u, size_t part, struct err *err)
{
    struct buf entries = { 0 };
    struct str entry;
    bool ok = u->fs->list(u->fs, u->staging[part], &entries, err);

    for (struct str rest = buf_view(&entries); ok && rest.n && str_split(&rest, '\0', &entry);) {
        const struct move move = { join(u, u->staging[part], entry),
                                   join(u, u->dirs[part], entry) };
        if (fs_exists(u->fs, move.to))
            ok = err_set(err, ERR_CONFLICT, "\"%.*s\" was created during the restore",
                         STR_ARG(move.to));
        ok = ok && u->fs->rename(u->fs, move.from, move.to, err);
        if (ok) {
            ARENA_RESERVE(&u->arena, u->moves, u->moves_capacity, u->moves_count + 1);
            u->moves[u->moves_count++] = move;
        }
    }

    buf_deinit(&entries);
    return ok && u->fs->sync_dir(u->fs, u->dirs[part], err);
}

bool backup_unpacker_commit(struct backup_unpacker *u, struct err *err)
{
    /* The reader reports no contents for an empty file. */
    for (size_t i = 0; i < u->manifest->files_count; i++) {
        const struct backup_file *file = &u->manifest->files[i];
        if (file->size_bytes == 0 && !backup_unpacker_write(u, file, 0, STR_EMPTY, err))
            return false;
    }

    /* In combined mode, the server recognizes the TSDB directory by its WAL directory. */
    const struct str tsdb = u->staging[BACKUP_PART_TSDB];
    if (tsdb.n && !create_directory(u, join(u, tsdb, STR("wal")), err))
        return false;

    for (size_t part = 0; part < BACKUP_PARTS; part++)
        if (u->staging[part].n && !move_into_place(u, part, err))
            return false;
    for (size_t part = 0; part < BACKUP_PARTS; part++)
        if (u->staging[part].n && !(u->fs->remove(u->fs, u->staging[part], err) &&
                                    u->fs->sync_dir(u->fs, u->dirs[part], err)))
            return false;

    u->committed = true;
    return true;
}

static bool roll_back(struct backup_unpacker *u, struct err *err)
{
    bool ok = true;
    while (ok && u->moves_count) {
        const struct move *move = &u->moves[--u->moves_count];

        /* A commit that failed at its end may have removed the staging directory. */
        ok = u->fs->mkdir(u->fs, fs_dir_of(move->from), err) &&
             u->fs->rename(u->fs, move->to, move->from, err);
    }
    while (ok && u->created_count)
        ok = u->fs->remove(u->fs, u->created[--u->created_count], err);
    return ok;
}

bool backup_unpacker_close(struct backup_unpacker *u, struct err *err)
{
    if (u->file)
        u->fs->close(u->fs, u->file);
    bool ok = u->committed || roll_back(u, err);
    arena_deinit(&u->arena);
    mem_free(u);
    return ok;
}
