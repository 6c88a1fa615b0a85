/* Implements the in-memory file system.
 *
 * Files and names each have two views: the current one, and the durable one that is certain to
 * survive a crash. Change logs hold the difference: one for each file (writes and truncations), and
 * one for all names. A sync applies a log to the durable view. A crash applies a prefix of it,
 * which is empty by default.
 *
 * A name is a complete path. Directories are nodes too. */
#include "lib/memfs.h"

#include "base/lock.h"
#include "base/mem.h"
#include "base/minmax.h"

#include <errno.h>
#include <stdlib.h>

struct change { /* An unsynced change to a file. */
    bool truncate;
    uint64_t offset; /* The write offset, or the new size. */
    struct buf bytes;
};

/* A file or a directory, like an inode. */
struct node {
    uint64_t refs; /* Counts names in both views, name changes and handles. */
    bool is_dir, locked;
    struct buf current, durable;
    struct change *changes;
    size_t changes_count, changes_capacity;
};

struct name {
    struct buf path;
    struct node *node;
};
struct names {
    struct name *list; /* sorted by path */
    size_t count, capacity;
};

struct name_change { /* An unsynced change to a name. A NULL node means removal. */
    struct buf path;
    struct node *node;
    struct buf from; /* If not empty, the old path of a renamed directory. */
};

struct fs_file {
    struct node *node;
    unsigned flags;
    uint64_t epoch;
    bool holds_lock;
};

struct memfs {
    struct fs fs;      /* Must be first, so that the pointer can be cast to struct memfs. */
    struct mutex lock; /* Protects all fields below. */
    struct names current, durable;
    struct name_change *changes;
    size_t changes_count, changes_capacity;
    struct memfs_faults faults;
    uint64_t ops, writes, syncs;

    /* The counter values at the time when the faults were set. */
    uint64_t ops_base, writes_base, syncs_base;
    uint64_t epoch; /* Incremented by each crash. */
    void (*on_sync)(void *arg);
    void *on_sync_arg;
};

static struct memfs *memfs_of(struct fs *fs)
{
    return (struct memfs *)(void *)fs;
}

/* ---- File contents ---- */

static void change_free(struct change *change)
{
    buf_deinit(&change->bytes);
}

static void node_forget_changes(struct node *node)
{
    for (size_t i = 0; i < node->changes_count; i++)
        change_free(&node->changes[i]);
    node->changes_count = 0;
}

static struct node *node_retain(struct node *node)
{
    node->refs++;
    return node;
}

static void node_release(struct node *node)
{
    if (!node || --node->refs > 0)
        return;
    node_forget_changes(node);
    mem_free(node->changes);
    buf_deinit(&node->current);
    buf_deinit(&node->durable);
    mem_free(node);
}

static void apply_write(struct buf *contents, uint64_t offset, struct str bytes)
{
    size_t start = size_from_i64((int64_t)offset);
    if (start + bytes.n > contents->n)
        buf_fill(contents, 0, start + bytes.n - contents->n);
    if (bytes.n)
        memcpy(contents->p + start, bytes.p, bytes.n);
}

static void apply_truncate(struct buf *contents, uint64_t size)
{
    if (size > contents->n)
        buf_fill(contents, 0, size_from_i64((int64_t)size) - contents->n);
    else if (contents->p)
        buf_truncate(contents, (size_t)size);
}

/* Appends an empty entry to the file's unsynced changes, and returns it. */
static struct change *node_log_change(struct node *node)
{
    MEM_RESERVE(node->changes, node->changes_capacity, node->changes_count + 1);
    struct change *change = &node->changes[node->changes_count++];
    *change = (struct change){ 0 };
    return change;
}

static void node_write(struct node *node, uint64_t offset, struct str bytes)
{
    apply_write(&node->current, offset, bytes);
    struct change *change = node_log_change(node);
    change->offset = offset;
    buf_str(&change->bytes, bytes);
}

static void node_truncate(struct node *node, uint64_t size)
{
    apply_truncate(&node->current, size);
    struct change *change = node_log_change(node);
    change->truncate = true;
    change->offset = size;
}

/* Applies a truncation, or the first `bytes` bytes of a write. */
static void apply_change(struct buf *contents, const struct change *change, size_t bytes)
{
    if (change->truncate)
        apply_truncate(contents, change->offset);
    else
        apply_write(contents, change->offset, str_of(change->bytes.p, bytes));
}

/* Makes the current contents durable. */
static void node_make_durable(struct node *node)
{
    for (size_t i = 0; i < node->changes_count; i++)
        apply_change(&node->durable, &node->changes[i], node->changes[i].bytes.n);
    node_forget_changes(node);
}

/* Resets a file to its durable contents plus, if rng is set, a random prefix of its changes. */
static void node_crash(struct node *node, struct rng *rng)
{
    size_t surviving = rng ? (size_t)rng_below(rng, node->changes_count + 1) : 0;
    for (size_t i = 0; i < surviving; i++) {
        struct change *change = &node->changes[i];
        size_t bytes = change->bytes.n;
        if (i + 1 == surviving && bytes) /* The last surviving write may be partial. */
            bytes = (size_t)rng_below(rng, bytes + 1);
        apply_change(&node->durable, change, bytes);
    }

    buf_reset(&node->current);
    buf_str(&node->current, buf_view(&node->durable));
    node->locked = false;
    node_forget_changes(node);
}

/* ---- Names ---- */

/* Normalizes a path: "./a//b/" becomes "a/b", and the root becomes "". A leading slash is dropped,
 * so absolute and relative paths share one root. */
static void clean_path(struct str path, struct buf *out)
{
    struct str rest = path, part;
    while (rest.n && str_split(&rest, '/', &part)) {
        if (part.n == 0 || str_eq(part, STR(".")))
            continue;
        if (out->n)
            buf_byte(out, '/');
        buf_str(out, part);
    }
}

/* Returns the index at which a path is, or would be inserted. */
static size_t names_search(const struct names *names, struct str path, bool *found)
{
    size_t low = 0, high = names->count;
    while (low < high) {
        size_t mid = low + (high - low) / 2;
        if (str_cmp(buf_view(&names->list[mid].path), path) < 0)
            low = mid + 1;
        else
            high = mid;
    }
    *found = low < names->count && str_eq(buf_view(&names->list[low].path), path);
    return low;
}

static struct node *names_get(const struct names *names, struct str path)
{
    bool found;
    size_t i = names_search(names, path, &found);
    return found ? names->list[i].node : NULL;
}

/* Binds a path to a node, or removes the path if node is NULL. */
static void names_set(struct names *names, struct str path, struct node *node)
{
    bool found;
    size_t i = names_search(names, path, &found);
    if (found) {
        struct node *before = names->list[i].node;
        if (node) {
            names->list[i].node = node_retain(node);
        } else {
            buf_deinit(&names->list[i].path);
            names->count--;
            memmove(names->list + i, names->list + i + 1, (names->count - i) * sizeof *names->list);
        }
        node_release(before);
        return;
    }
    if (!node)
        return;

    MEM_RESERVE(names->list, names->capacity, names->count + 1);
    memmove(names->list + i + 1, names->list + i, (names->count - i) * sizeof *names->list);
    names->list[i] = (struct name){ .node = node_retain(node) };
    buf_str(&names->list[i].path, path);
    names->count++;
}

static void names_deinit(struct names *names)
{
    while (names->count) {
        struct name *last = &names->list[--names->count];
        node_release(last->node);
        buf_deinit(&last->path);
    }
    mem_free(names->list);
}

static struct str parent_of(struct str path)
{
    size_t slash = str_rfind_byte(path, '/');
    return slash == STR_NPOS ? STR("") : str_of(path.p, slash);
}

static bool is_dir(const struct memfs *memfs, struct str path)
{
    const struct node *node = names_get(&memfs->current, path);
    return path.n == 0 || (node && node->is_dir);
}

/* Changes a name and logs the change until its directory is synced. */
static void change_name(struct memfs *memfs, struct str path, struct node *node)
{
    MEM_RESERVE(memfs->changes, memfs->changes_capacity, memfs->changes_count + 1);
    struct name_change *change = &memfs->changes[memfs->changes_count++];
    *change = (struct name_change){ .node = node ? node_retain(node) : NULL };
    buf_str(&change->path, path);
    names_set(&memfs->current, path, node);
}

static bool is_below(struct str path, struct str dir)
{
    return path.n > dir.n && path.p[dir.n] == '/' && str_starts(path, dir);
}

/* Replaces the prefix `from` with `to` if the path is that directory or lies below it. */
static void replace_prefix(struct buf *path, struct str from, struct str to)
{
    struct str old_path = buf_view(path);
    struct buf moved = { 0 };
    if (!str_eq(old_path, from) && !is_below(old_path, from))
        return;
    buf_str(&moved, to);
    buf_str(&moved, str_from(old_path, from.n));
    buf_deinit(path);
    *path = moved;
}

/* Renames a directory and everything in it. */
static void names_move(struct names *names, struct str from, struct str to)
{
    bool found;
    size_t i = names_search(names, from, &found);
    while (i < names->count && str_starts(buf_view(&names->list[i].path), from)) {
        struct str path = buf_view(&names->list[i].path);
        if (!str_eq(path, from) && !is_below(path, from)) { /* "from.tmp" sorts before "from/a". */
            i++;
            continue;
        }
        struct buf target = { 0 };
        struct node *node = node_retain(names->list[i].node);
        buf_str(&target, path);
        replace_prefix(&target, from, to);
        names_set(names, path, NULL);
        names_set(names, buf_view(&target), node);
        node_release(node);
        buf_deinit(&target);

        /* The new name may have been inserted before this position. */
        i = names_search(names, from, &found);
    }
}

/* Like change_name(), for a directory. Its contents move with it atomically when the change becomes
 * durable. */
static void rename_directory(struct memfs *memfs, struct str from, struct str to)
{
    struct node *node = node_retain(names_get(&memfs->current, from));
    names_move(&memfs->current, from, to);
    change_name(memfs, to, node);
    buf_str(&memfs->changes[memfs->changes_count - 1].from, from);
    node_release(node);
}

static void apply_name_change(struct names *names, const struct name_change *change)
{
    if (change->from.n)
        names_move(names, buf_view(&change->from), buf_view(&change->path));
    else
        names_set(names, buf_view(&change->path), change->node);
}

static void name_change_free(struct name_change *change)
{
    buf_deinit(&change->path);
    buf_deinit(&change->from);
    node_release(change->node);
}

/* Makes one creation, removal or rename survive a crash. The first `earlier` entries of the change
 * log are older changes in other directories, which stay unsynced. Because this change overtakes
 * them, paths must be adjusted if either side renames a directory. */
static void make_name_durable(struct memfs *memfs, struct name_change *change, size_t earlier)
{
    const bool renames_directory = change->from.n > 0;
    if (renames_directory) {
        /* The unsynced changes below the directory follow it to its new name. */
        for (size_t i = 0; i < earlier; i++)
            replace_prefix(&memfs->changes[i].path, buf_view(&change->from),
                           buf_view(&change->path));
    } else {
        /* An ancestor whose rename is unsynced still has its old name in the durable view. */
        for (size_t i = earlier; i > 0; i--) {
            const struct name_change *unsynced = &memfs->changes[i - 1];
            if (unsynced->from.n > 0)
                replace_prefix(&change->path, buf_view(&unsynced->path), buf_view(&unsynced->from));
        }
    }
    apply_name_change(&memfs->durable, change);
}

/* Makes the name changes in one directory durable, and keeps the others in the log. */
static void sync_names(struct memfs *memfs, struct str dir)
{
    size_t kept = 0;
    for (size_t i = 0; i < memfs->changes_count; i++) {
        struct name_change *change = &memfs->changes[i];
        if (str_eq(parent_of(buf_view(&change->path)), dir)) {
            make_name_durable(memfs, change, kept);
            name_change_free(change);
        } else {
            memfs->changes[kept++] = *change;
        }
    }
    memfs->changes_count = kept;
}

/* ---- Faults ---- */

enum operation_kind { READS, MODIFIES };

/* Returns true once the fault stop_after_ops has taken effect. From then on every operation fails,
 * as if the machine had lost power. 0 means never, and UINT64_MAX immediately. */
static bool has_stopped(const struct memfs *memfs)
{
    uint64_t stop = memfs->faults.stop_after_ops;
    return stop == UINT64_MAX || (stop && memfs->ops - memfs->ops_base >= stop);
}

/* Starts an operation, and counts it if it modifies. Returns false if the file system has
 * stopped. */
static bool begin_operation(struct memfs *memfs, enum operation_kind kind, struct str path,
                            struct err *err)
{
    if (has_stopped(memfs))
        return err_errno(err, EIO, "memfs %.*s", STR_ARG(path));
    if (kind == MODIFIES)
        memfs->ops++;
    return true;
}

static uint64_t bytes_in_use(const struct memfs *memfs)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < memfs->current.count; i++)
        sum += memfs->current.list[i].node->current.n;
    return sum;
}

/* Fails for a handle that was opened before the last crash. */
static bool check_handle(const struct memfs *memfs, const struct fs_file *file, struct err *err)
{
    return file->epoch == memfs->epoch || err_errno(err, EIO, "memfs: file from before the crash");
}

/* ---- The operations of struct fs ---- */

/* Finds, creates or truncates the file at a path, with the errors of open(2). */
static bool open_node(struct memfs *memfs, struct str path, unsigned flags, struct node **out,
                      struct err *err)
{
    struct node *node = names_get(&memfs->current, path);
    if (path.n == 0 || (node && node->is_dir))
        return err_errno(err, EISDIR, "open %.*s", STR_ARG(path));
    if (!node && !(flags & FS_CREATE))
        return err_errno(err, ENOENT, "open %.*s", STR_ARG(path));
    if (node && (flags & FS_CREATE) && (flags & FS_EXCLUSIVE))
        return err_errno(err, EEXIST, "open %.*s", STR_ARG(path));
    if (!is_dir(memfs, parent_of(path)))
        return err_errno(err, ENOENT, "open %.*s", STR_ARG(path));

    bool truncate = node && (flags & FS_TRUNCATE) && node->current.n > 0;
    const enum operation_kind kind = !node || truncate ? MODIFIES : READS;
    if (!begin_operation(memfs, kind, path, err))
        return false;

    if (!node) {
        node = MEM_NEW(struct node);
        change_name(memfs, path, node);
    } else if (truncate) {
        node_truncate(node, 0);
    }
    *out = node;
    return true;
}

static bool fs_open(struct fs *fs, struct str path, unsigned flags, struct fs_file **file,
                    struct err *err)
{
    struct memfs *memfs = memfs_of(fs);
    struct buf clean = { 0 };
    clean_path(path, &clean);

    mutex_lock(&memfs->lock);
    struct node *node = NULL;
    bool ok = open_node(memfs, buf_view(&clean), flags, &node, err);
    if (ok) {
        *file = MEM_NEW(struct fs_file);
        **file =
            (struct fs_file){ .node = node_retain(node), .flags = flags, .epoch = memfs->epoch };
    }
    mutex_unlock(&memfs->lock);

    buf_deinit(&clean);
    return ok;
}

static void fs_close(struct fs *fs, struct fs_file *file)
{
    struct memfs *memfs = memfs_of(fs);
    mutex_lock(&memfs->lock);
    if (file->holds_lock && file->epoch == memfs->epoch)
        file->node->locked = false;
    node_release(file->node);
    mutex_unlock(&memfs->lock);
    mem_free(file);
}

static bool fs_read(struct fs *fs, struct fs_file *file, uint64_t offset, void *bytes,
                    size_t length, size_t *got, struct err *err)
{
    struct memfs *memfs = memfs_of(fs);
    mutex_lock(&memfs->lock);
    bool ok = check_handle(memfs, file, err) && begin_operation(memfs, READS, STR("read"), err);
    if (ok) {
        struct str rest = str_from(buf_view(&file->node->current), (size_t)offset);
        *got = min_size(rest.n, length);
        if (*got)
            memcpy(bytes, rest.p, *got);
    }
    mutex_unlock(&memfs->lock);
    return ok;
}

/* Returns true if the current write is one of those that the faults select. */
static bool is_failing_write(const struct memfs *memfs)
{
    const uint64_t number = memfs->writes - memfs->writes_base;
    const uint64_t first = memfs->faults.fail_write_at;
    const uint64_t count = memfs->faults.fail_writes ? memfs->faults.fail_writes : 1;
    return first != 0 && number >= first && number - first < count;
}

/* Returns how many bytes of a write are stored, and sets *errnum to its error or to 0. */
static size_t writable_bytes(struct memfs *memfs, const struct node *node, uint64_t offset,
                             size_t length, int *errnum)
{
    if (is_failing_write(memfs)) {
        *errnum = EIO;
        return min_size(memfs->faults.fail_write_keep, length);
    }

    *errnum = 0;
    const uint64_t capacity = memfs->faults.capacity_bytes;
    if (capacity == 0 || offset + length <= node->current.n)
        return length;

    const uint64_t growth = offset + length - node->current.n;
    const uint64_t used = bytes_in_use(memfs);
    const uint64_t room = capacity > used ? capacity - used : 0;
    if (growth <= room)
        return length;

    *errnum = ENOSPC;
    const uint64_t missing = growth - room;
    return missing < length ? length - (size_t)missing : 0;
}

/* Writes to the current contents, which a crash can lose until they are synced. A write that fails
 * because of an injected fault or a full disk may still store its first bytes. */
static bool fs_write(struct fs *fs, struct fs_file *file, uint64_t offset, const void *bytes,
                     size_t length, struct err *err)
{
    struct memfs *memfs = memfs_of(fs);
    mutex_lock(&memfs->lock);
    bool ok = check_handle(memfs, file, err) && begin_operation(memfs, MODIFIES, STR("write"), err);
    if (ok && !(file->flags & FS_WRITE))
        ok = err_errno(err, EBADF, "write");
    if (ok) {
        memfs->writes++;
        if (file->flags & FS_APPEND)
            offset = file->node->current.n;
        int errnum;
        size_t stored = writable_bytes(memfs, file->node, offset, length, &errnum);
        if (stored)
            node_write(file->node, offset, str_of(bytes, stored));
        ok = errnum == 0 || err_errno(err, errnum, "write");
    }
    mutex_unlock(&memfs->lock);
    return ok;
}

void memfs_on_sync(struct memfs *memfs, void (*wait)(void *arg), void *arg)
{
    memfs->on_sync = wait;
    memfs->on_sync_arg = arg;
}

/* Makes a file's contents durable, unless the fault fail_sync_at selects this call. The test's
 * on_sync callback runs outside the lock, so it can wait without blocking other operations. */
static bool fs_sync(struct fs *fs, struct fs_file *file, struct err *err)
{
    struct memfs *memfs = memfs_of(fs);
    if (memfs->on_sync)
        memfs->on_sync(memfs->on_sync_arg);

    mutex_lock(&memfs->lock);
    bool ok = check_handle(memfs, file, err) && begin_operation(memfs, MODIFIES, STR("sync"), err);
    if (ok) {
        memfs->syncs++;
        if (memfs->faults.fail_sync_at &&
            memfs->syncs - memfs->syncs_base == memfs->faults.fail_sync_at)
            ok = err_errno(err, EIO, "sync");
        else
            node_make_durable(file->node);
    }
    mutex_unlock(&memfs->lock);
    return ok;
}

static bool fs_truncate(struct fs *fs, struct fs_file *file, uint64_t size, struct err *err)
{
    struct memfs *memfs = memfs_of(fs);
    mutex_lock(&memfs->lock);
    bool ok =
        check_handle(memfs, file, err) && begin_operation(memfs, MODIFIES, STR("truncate"), err);
    if (ok && !(file->flags & FS_WRITE))
        ok = err_errno(err, EINVAL, "truncate");
    if (ok)
        node_truncate(file->node, size);
    mutex_unlock(&memfs->lock);
    return ok;
}

static bool fs_size(struct fs *fs, struct fs_file *file, uint64_t *size, struct err *err)
{
    struct memfs *memfs = memfs_of(fs);
    mutex_lock(&memfs->lock);
    bool ok = check_handle(memfs, file, err) && begin_operation(memfs, READS, STR("size"), err);
    *size = file->node->current.n;
    mutex_unlock(&memfs->lock);
    return ok;
}

/* The mapping is a copy, so it does not show later writes. */
static bool fs_map(struct fs *fs, struct fs_file *file, struct fs_map *map, struct err *err)
{
    struct memfs *memfs = memfs_of(fs);
    mutex_lock(&memfs->lock);
    bool ok = check_handle(memfs, file, err) && begin_operation(memfs, READS, STR("map"), err);
    if (ok)
        *map = (struct fs_map){ mem_dup(file->node->current.p, file->node->current.n),
                                file->node->current.n };
    mutex_unlock(&memfs->lock);
    return ok;
}

static void fs_unmap(struct fs *fs, struct fs_map *map)
{
    (void)fs;
    mem_free(discard_const(map->p));
    *map = (struct fs_map){ 0 };
}

static bool fs_stat(struct fs *fs, struct str path, struct fs_stat *info, struct err *err)
{
    struct memfs *memfs = memfs_of(fs);
    struct buf clean = { 0 };
    clean_path(path, &clean);

    mutex_lock(&memfs->lock);
    bool ok = begin_operation(memfs, READS, path, err);
    if (ok) {
        const struct node *node = names_get(&memfs->current, buf_view(&clean));
        if (!node && clean.n)
            ok = err_errno(err, ENOENT, "stat %.*s", STR_ARG(path));
        else
            *info = (struct fs_stat){ .size_bytes = node ? node->current.n : 0,
                                      .is_dir = !node || node->is_dir };
    }
    mutex_unlock(&memfs->lock);

    buf_deinit(&clean);
    return ok;
}

/* Runs a modifying operation under the lock, with both paths normalized. */
static bool with_two_paths(struct fs *fs, struct str from, struct str to,
                           bool (*operation)(struct memfs *memfs, struct str from, struct str to,
                                             struct err *err),
                           struct err *err)
{
    struct memfs *memfs = memfs_of(fs);
    struct buf clean_from = { 0 }, clean_to = { 0 };
    clean_path(from, &clean_from);
    clean_path(to, &clean_to);

    mutex_lock(&memfs->lock);
    bool ok = begin_operation(memfs, MODIFIES, from, err) &&
              operation(memfs, buf_view(&clean_from), buf_view(&clean_to), err);
    mutex_unlock(&memfs->lock);

    buf_deinit(&clean_from);
    buf_deinit(&clean_to);
    return ok;
}

static bool has_children(const struct memfs *memfs, struct str dir)
{
    bool found;
    for (size_t i = names_search(&memfs->current, dir, &found); i < memfs->current.count; i++) {
        struct str name = buf_view(&memfs->current.list[i].path);
        if (!str_starts(name, dir))
            break;
        if (str_eq(parent_of(name), dir)) /* Entries orphaned by a crash do not count. */
            return true;
    }
    return false;
}

/* Renames a file or a directory like rename(2). The caller holds the lock. */
static bool rename_locked(struct memfs *memfs, struct str from, struct str to, struct err *err)
{
    const struct node *node = names_get(&memfs->current, from),
                      *target = names_get(&memfs->current, to);
    if (!node || !is_dir(memfs, parent_of(to)))
        return err_errno(err, ENOENT, "rename %.*s %.*s", STR_ARG(from), STR_ARG(to));
    if (is_below(to, from))
        return err_errno(err, EINVAL, "rename %.*s %.*s", STR_ARG(from), STR_ARG(to));
    if (target && target->is_dir && (!node->is_dir || has_children(memfs, to)))
        return err_errno(err, node->is_dir ? ENOTEMPTY : EEXIST, "rename %.*s %.*s", STR_ARG(from),
                         STR_ARG(to));
    if (str_eq(from, to))
        return true;

    if (node->is_dir) {
        rename_directory(memfs, from, to);
    } else {
        struct node *file = names_get(&memfs->current, from);
        change_name(memfs, to, file);
        change_name(memfs, from, NULL);
    }
    return true;
}

static bool fs_rename(struct fs *fs, struct str from, struct str to, struct err *err)
{
    return with_two_paths(fs, from, to, rename_locked, err);
}

static bool link_locked(struct memfs *memfs, struct str from, struct str to, struct err *err)
{
    struct node *node = names_get(&memfs->current, from);
    if (!node || node->is_dir || !is_dir(memfs, parent_of(to)))
        return err_errno(err, node && node->is_dir ? EPERM : ENOENT, "link %.*s %.*s",
                         STR_ARG(from), STR_ARG(to));
    if (names_get(&memfs->current, to))
        return err_errno(err, EEXIST, "link %.*s %.*s", STR_ARG(from), STR_ARG(to));
    change_name(memfs, to, node);
    return true;
}

static bool fs_link(struct fs *fs, struct str from, struct str to, struct err *err)
{
    return with_two_paths(fs, from, to, link_locked, err);
}

/* Runs an operation under the lock, with its path normalized. */
static bool with_path(struct fs *fs, struct str path, enum operation_kind kind,
                      bool (*operation)(struct memfs *memfs, struct str path, struct err *err),
                      struct err *err)
{
    struct memfs *memfs = memfs_of(fs);
    struct buf clean = { 0 };
    clean_path(path, &clean);
    mutex_lock(&memfs->lock);
    bool ok = begin_operation(memfs, kind, path, err) && operation(memfs, buf_view(&clean), err);
    mutex_unlock(&memfs->lock);
    buf_deinit(&clean);
    return ok;
}

static bool remove_locked(struct memfs *memfs, struct str path, struct err *err)
{
    const struct node *node = names_get(&memfs->current, path);
    if (!node)
        return err_errno(err, ENOENT, "remove %.*s", STR_ARG(path));
    if (node->is_dir && has_children(memfs, path))
        return err_errno(err, ENOTEMPTY, "remove %.*s", STR_ARG(path));
    change_name(memfs, path, NULL);
    return true;
}

static bool fs_remove(struct fs *fs, struct str path, struct err *err)
{
    return with_path(fs, path, MODIFIES, remove_locked, err);
}

static bool mkdir_locked(struct memfs *memfs, struct str path, struct err *err)
{
    if (is_dir(memfs, path))
        return true;
    if (names_get(&memfs->current, path))
        return err_errno(err, EEXIST, "mkdir %.*s", STR_ARG(path));
    if (!is_dir(memfs, parent_of(path)))
        return err_errno(err, ENOENT, "mkdir %.*s", STR_ARG(path));
    struct node *node = MEM_NEW(struct node);
    node->is_dir = true;
    change_name(memfs, path, node);
    return true;
}

static bool fs_mkdir(struct fs *fs, struct str path, struct err *err)
{
    return with_path(fs, path, MODIFIES, mkdir_locked, err);
}

static bool sync_dir_locked(struct memfs *memfs, struct str path, struct err *err)
{
    if (!is_dir(memfs, path))
        return err_errno(err, ENOENT, "sync %.*s", STR_ARG(path));
    sync_names(memfs, path);
    return true;
}

static bool fs_sync_dir(struct fs *fs, struct str path, struct err *err)
{
    return with_path(fs, path, MODIFIES, sync_dir_locked, err);
}

/* Appends the name of each entry of a directory, followed by a NUL. */
static bool fs_list(struct fs *fs, struct str path, struct buf *out, struct err *err)
{
    struct memfs *memfs = memfs_of(fs);
    struct buf clean = { 0 };
    clean_path(path, &clean);

    struct str dir = buf_view(&clean);
    mutex_lock(&memfs->lock);
    bool ok = begin_operation(memfs, READS, path, err);
    if (ok && !is_dir(memfs, dir))
        ok = err_errno(err, ENOENT, "open %.*s", STR_ARG(path));

    bool found;
    for (size_t i = names_search(&memfs->current, dir, &found); ok && i < memfs->current.count;
         i++) {
        struct str name = buf_view(&memfs->current.list[i].path);
        if (!str_starts(name, dir))
            break;
        if (name.n == 0 || !str_eq(parent_of(name), dir))
            continue;
        buf_str(out, str_from(name, dir.n ? dir.n + 1 : 0));
        buf_byte(out, 0);
    }

    mutex_unlock(&memfs->lock);
    buf_deinit(&clean);
    return ok;
}

/* Takes an exclusive lock without waiting. Closing the handle or a crash releases it. */
static bool fs_lock(struct fs *fs, struct fs_file *file, struct err *err)
{
    struct memfs *memfs = memfs_of(fs);
    mutex_lock(&memfs->lock);
    bool ok = check_handle(memfs, file, err) && begin_operation(memfs, READS, STR("lock"), err);
    if (ok && file->node->locked && !file->holds_lock)
        ok = err_set(err, ERR_CONFLICT, "resource temporarily unavailable");
    if (ok)
        file->node->locked = file->holds_lock = true;
    mutex_unlock(&memfs->lock);
    return ok;
}

/* ---- Functions for tests ---- */

struct memfs *memfs_new(void)
{
    struct memfs *memfs = MEM_NEW(struct memfs);
    mutex_init(&memfs->lock);
    memfs->fs = (struct fs){
        .open = fs_open,
        .close = fs_close,
        .read = fs_read,
        .write = fs_write,
        .sync = fs_sync,
        .truncate = fs_truncate,
        .size = fs_size,
        .map = fs_map,
        .unmap = fs_unmap,
        .stat = fs_stat,
        .rename = fs_rename,
        .remove = fs_remove,
        .mkdir = fs_mkdir,
        .sync_dir = fs_sync_dir,
        .link = fs_link,
        .list = fs_list,
        .lock = fs_lock,
    };
    return memfs;
}

static void forget_changes(struct memfs *memfs)
{
    for (size_t i = 0; i < memfs->changes_count; i++)
        name_change_free(&memfs->changes[i]);
    memfs->changes_count = 0;
}

void memfs_free(struct memfs *memfs)
{
    if (!memfs)
        return;
    forget_changes(memfs);
    mem_free(memfs->changes);
    names_deinit(&memfs->current);
    names_deinit(&memfs->durable);
    mutex_deinit(&memfs->lock);
    mem_free(memfs);
}

struct fs *memfs_fs(struct memfs *memfs)
{
    return &memfs->fs;
}

/* Replaces the faults, or clears them if `faults` is NULL. Their call numbers count from now. */
void memfs_set_faults(struct memfs *memfs, const struct memfs_faults *faults)
{
    mutex_lock(&memfs->lock);
    memfs->faults = faults ? *faults : (struct memfs_faults){ 0 };
    memfs->ops_base = memfs->ops;
    memfs->writes_base = memfs->writes;
    memfs->syncs_base = memfs->syncs;
    mutex_unlock(&memfs->lock);
}

static uint64_t read_locked(struct memfs *memfs, const uint64_t *counter)
{
    mutex_lock(&memfs->lock);
    uint64_t value = *counter;
    mutex_unlock(&memfs->lock);
    return value;
}

uint64_t memfs_ops(struct memfs *memfs)
{
    return read_locked(memfs, &memfs->ops);
}

uint64_t memfs_writes(struct memfs *memfs)
{
    return read_locked(memfs, &memfs->writes);
}

uint64_t memfs_syncs(struct memfs *memfs)
{
    return read_locked(memfs, &memfs->syncs);
}

uint64_t memfs_bytes(struct memfs *memfs)
{
    mutex_lock(&memfs->lock);
    uint64_t value = bytes_in_use(memfs);
    mutex_unlock(&memfs->lock);
    return value;
}

/* Makes the current names durable. */
static void make_names_durable(struct memfs *memfs)
{
    names_deinit(&memfs->durable);
    memfs->durable = (struct names){ 0 };
    for (size_t i = 0; i < memfs->current.count; i++)
        names_set(&memfs->durable, buf_view(&memfs->current.list[i].path),
                  memfs->current.list[i].node);
}

/* Rebuilds the file system from what was synced, plus a random prefix of the unsynced changes if
 * rng is set. The new epoch invalidates all open handles. */
void memfs_crash(struct memfs *memfs, struct rng *rng)
{
    mutex_lock(&memfs->lock);
    memfs->epoch++;
    memfs->faults = (struct memfs_faults){ 0 };
    size_t surviving = rng ? (size_t)rng_below(rng, memfs->changes_count + 1) : 0;
    for (size_t i = 0; i < surviving; i++)
        apply_name_change(&memfs->durable, &memfs->changes[i]);
    forget_changes(memfs);
    names_deinit(&memfs->current);
    memfs->current = (struct names){ 0 };
    for (size_t i = 0; i < memfs->durable.count; i++) {
        struct str path = buf_view(&memfs->durable.list[i].path);

        /* A directory sorts before its contents. The contents of a lost directory are lost too. */
        if (!is_dir(memfs, parent_of(path)))
            continue;
        node_crash(memfs->durable.list[i].node, rng);
        names_set(&memfs->current, path, memfs->durable.list[i].node);
    }
    make_names_durable(memfs);
    mutex_unlock(&memfs->lock);
}

/* Makes all unsynced contents and names durable, as sync(2) would. */
void memfs_write_back(struct memfs *memfs)
{
    mutex_lock(&memfs->lock);
    forget_changes(memfs);
    for (size_t i = 0; i < memfs->current.count; i++)
        node_make_durable(memfs->current.list[i].node);
    make_names_durable(memfs);
    mutex_unlock(&memfs->lock);
}

/* Creates the missing parent directories of a path in both views. */
static void create_parents(struct memfs *memfs, struct str path)
{
    struct str dir = parent_of(path);
    if (dir.n == 0 || names_get(&memfs->current, dir))
        return;
    create_parents(memfs, dir);
    struct node *node = MEM_NEW(struct node);
    node->is_dir = true;
    names_set(&memfs->current, dir, node);
    names_set(&memfs->durable, dir, node);
}

/* Creates or replaces a file and its missing parent directories for test setup. The result is
 * durable at once, and no fault applies. */
void memfs_put(struct memfs *memfs, struct str path, struct str bytes)
{
    struct buf clean = { 0 };
    clean_path(path, &clean);
    mutex_lock(&memfs->lock);
    create_parents(memfs, buf_view(&clean));

    struct node *node = names_get(&memfs->current, buf_view(&clean));
    if (!node) {
        node = MEM_NEW(struct node);
        names_set(&memfs->current, buf_view(&clean), node);
    }
    names_set(&memfs->durable, buf_view(&clean), node);
    node_truncate(node, 0);
    node_write(node, 0, bytes);
    node_make_durable(node);
    mutex_unlock(&memfs->lock);
    buf_deinit(&clean);
}

bool memfs_get(struct memfs *memfs, struct str path, struct buf *out)
{
    struct buf clean = { 0 };
    clean_path(path, &clean);
    mutex_lock(&memfs->lock);
    const struct node *node = names_get(&memfs->current, buf_view(&clean));
    bool found = node && !node->is_dir;
    if (found)
        buf_str(out, buf_view(&node->current));
    mutex_unlock(&memfs->lock);
    buf_deinit(&clean);
    return found;
}
