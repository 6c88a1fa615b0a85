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
    struct backup_unpacker *unpacker = MEM_NEW(struct backup_unpacker);
    unpacker->fs = fs;
    arena_init(&unpacker->arena, ARENA_NO_LIMIT);
    for (size_t part = 0; part < BACKUP_PARTS; part++) {
        struct str dir = dirs[part];
        while (dir.n > 1 && str_ends(dir, STR("/")))
            dir.n--;
        unpacker->dirs[part] = arena_str(&unpacker->arena, dir);
    }
    return unpacker;
}

static struct str join_path(struct backup_unpacker *unpacker, struct str dir, struct str name)
{
    return arena_printf(&unpacker->arena, "%.*s/%.*s", STR_ARG(dir), STR_ARG(name));
}

static void record_creation(struct backup_unpacker *unpacker, struct str path)
{
    ARENA_RESERVE(&unpacker->arena, unpacker->created, unpacker->created_capacity,
                  unpacker->created_count + 1);
    unpacker->created[unpacker->created_count++] = path;
}

/* Creates a directory and its missing parents durably. path must be in the arena. */
static bool create_directory(struct backup_unpacker *unpacker, struct str path, struct err *err)
{
    for (size_t end = 1; end <= path.n; end++) {
        const struct str dir = str_sub(path, 0, end);
        if ((end < path.n && path.p[end] != '/') || fs_exists(unpacker->fs, dir))
            continue;
        if (!unpacker->fs->mkdir(unpacker->fs, dir, err))
            return false;
        record_creation(unpacker, dir);
        if (!unpacker->fs->sync_dir(unpacker->fs, fs_dir_of(dir), err))
            return false;
    }
    return true;
}

static bool check_is_empty(struct backup_unpacker *unpacker, struct str dir, struct err *err)
{
    struct buf entries = { 0 };
    struct err why = { 0 };
    struct str entry;
    bool ok = unpacker->fs->list(unpacker->fs, dir, &entries, &why) || why.code == ERR_NOT_FOUND ||
              err_copy(err, &why);

    /* A new ext4 volume has the directory lost+found. */
    for (struct str rest = buf_view(&entries); ok && rest.n && str_split(&rest, '\0', &entry);)
        if (!str_eq(entry, STR("lost+found")))
            ok = err_set(err, ERR_CONFLICT, "directory \"%.*s\" is not empty: it contains \"%.*s\"",
                         STR_ARG(dir), STR_ARG(entry));
    buf_deinit(&entries);
    return ok;
}

bool backup_unpacker_begin(struct backup_unpacker *unpacker, const struct backup_manifest *manifest,
                           struct err *err)
{
    unpacker->manifest = manifest;
    for (enum backup_part part = 0; part < BACKUP_PARTS; part++) {
        uint64_t size_bytes;
        if (unpacker->dirs[part].n == 0 ||
            backup_manifest_measure(manifest, part, &size_bytes) == 0)
            continue;
        if (!check_is_empty(unpacker, unpacker->dirs[part], err))
            return false;
        unpacker->staging[part] =
            arena_printf(&unpacker->arena, "%.*s/" BACKUP_STAGING_PREFIX "%.*s",
                         STR_ARG(unpacker->dirs[part]), STR_ARG(backup_part_name(part)));
    }

    /* Destinations may be equal or nested, so nothing is created until all have been checked. A
     * skipped part has an empty path, which creates nothing. */
    for (size_t part = 0; part < BACKUP_PARTS; part++)
        if (!create_directory(unpacker, unpacker->staging[part], err))
            return false;
    return true;
}

/* Creates the staged copy of a file, and leaves it open in unpacker->file. */
static bool create_file(struct backup_unpacker *unpacker, const struct backup_file *file,
                        struct err *err)
{
    const struct str path = join_path(unpacker, unpacker->staging[file->part],
                                      str_from(file->name, backup_part_name(file->part).n + 1));
    struct fs_file *opened;
    if (!create_directory(unpacker, fs_dir_of(path), err) ||
        !unpacker->fs->open(unpacker->fs, path, FS_WRITE | FS_CREATE | FS_EXCLUSIVE, &opened, err))
        return false;

    unpacker->file = opened;
    record_creation(unpacker, path);
    return unpacker->fs->sync_dir(unpacker->fs, fs_dir_of(path), err);
}

static bool finish_file(struct backup_unpacker *unpacker, struct err *err)
{
    bool ok = unpacker->fs->sync(unpacker->fs, unpacker->file, err);
    unpacker->fs->close(unpacker->fs, unpacker->file);
    unpacker->file = NULL;
    return ok;
}

bool backup_unpacker_write(struct backup_unpacker *unpacker, const struct backup_file *file,
                           uint64_t offset, struct str bytes, struct err *err)
{
    if (unpacker->staging[file->part].n == 0)
        return true;
    if (offset == 0 && !create_file(unpacker, file, err))
        return false;
    if (!unpacker->fs->write(unpacker->fs, unpacker->file, offset, bytes.p, bytes.n, err))
        return false;
    const bool has_more = offset + bytes.n < file->size_bytes;
    return has_more || finish_file(unpacker, err);
}

/* Moves the entries of a part's staging directory into its destination. */
static bool move_into_place(struct backup_unpacker *unpacker, size_t part, struct err *err)
{
    struct buf entries = { 0 };
    struct str entry;
    bool ok = unpacker->fs->list(unpacker->fs, unpacker->staging[part], &entries, err);

    for (struct str rest = buf_view(&entries); ok && rest.n && str_split(&rest, '\0', &entry);) {
        const struct move move = { join_path(unpacker, unpacker->staging[part], entry),
                                   join_path(unpacker, unpacker->dirs[part], entry) };
        if (fs_exists(unpacker->fs, move.to))
            ok = err_set(err, ERR_CONFLICT, "\"%.*s\" was created during the restore",
                         STR_ARG(move.to));
        ok = ok && unpacker->fs->rename(unpacker->fs, move.from, move.to, err);
        if (ok) {
            ARENA_RESERVE(&unpacker->arena, unpacker->moves, unpacker->moves_capacity,
                          unpacker->moves_count + 1);
            unpacker->moves[unpacker->moves_count++] = move;
        }
    }

    buf_deinit(&entries);
    return ok && unpacker->fs->sync_dir(unpacker->fs, unpacker->dirs[part], err);
}

bool backup_unpacker_commit(struct backup_unpacker *unpacker, struct err *err)
{
    /* The reader reports no contents for an empty file. */
    for (size_t i = 0; i < unpacker->manifest->files_count; i++) {
        const struct backup_file *file = &unpacker->manifest->files[i];
        if (file->size_bytes == 0 && !backup_unpacker_write(unpacker, file, 0, STR_EMPTY, err))
            return false;
    }

    /* In combined mode, the server recognizes the TSDB directory by its WAL directory. */
    const struct str tsdb = unpacker->staging[BACKUP_PART_TSDB];
    if (tsdb.n && !create_directory(unpacker, join_path(unpacker, tsdb, STR("wal")), err))
        return false;

    for (size_t part = 0; part < BACKUP_PARTS; part++)
        if (unpacker->staging[part].n && !move_into_place(unpacker, part, err))
            return false;
    for (size_t part = 0; part < BACKUP_PARTS; part++)
        if (unpacker->staging[part].n &&
            !(unpacker->fs->remove(unpacker->fs, unpacker->staging[part], err) &&
              unpacker->fs->sync_dir(unpacker->fs, unpacker->dirs[part], err)))
            return false;

    unpacker->committed = true;
    return true;
}

/* Undoes the renames of a failed commit, and then removes everything that was created. */
static bool roll_back(struct backup_unpacker *unpacker, struct err *err)
{
    bool ok = true;
    while (ok && unpacker->moves_count) {
        const struct move *move = &unpacker->moves[--unpacker->moves_count];

        /* A commit that failed at its end may have removed the staging directory. */
        ok = unpacker->fs->mkdir(unpacker->fs, fs_dir_of(move->from), err) &&
             unpacker->fs->rename(unpacker->fs, move->to, move->from, err);
    }
    while (ok && unpacker->created_count)
        ok = unpacker->fs->remove(unpacker->fs, unpacker->created[--unpacker->created_count], err);
    return ok;
}

bool backup_unpacker_close(struct backup_unpacker *unpacker, struct err *err)
{
    if (unpacker->file)
        unpacker->fs->close(unpacker->fs, unpacker->file);
    bool ok = unpacker->committed || roll_back(unpacker, err);
    arena_deinit(&unpacker->arena);
    mem_free(unpacker);
    return ok;
}
