/* A bucket stored in a local directory. Each object is written to a temporary file and renamed into
 * place. Removing the last object of a directory also removes the directory, as in an object store.
 */
#include "longterm/objstore/bucket.h"

#include "base/mem.h"
#include "base/minmax.h"

#define COPY_BUFFER_BYTES ((size_t)128 << 10)
#define SUFFIX_PART       ".part~" /* The suffix of temporary files, which listings omit. */

struct dir_bucket {
    struct bucket base;
    struct fs *fs;
    struct buf root;
};

static struct dir_bucket *dir_bucket_of(struct bucket *bucket)
{
    return container_of(bucket, struct dir_bucket, base);
}

static struct str path_of(const struct dir_bucket *local, struct buf *path, struct str name)
{
    buf_reset(path);
    buf_printf(path, "%.*s%s%.*s", STR_ARG(buf_view(&local->root)), name.n ? "/" : "",
               STR_ARG(name));
    return buf_view(path);
}

static bool copy_file(struct bucket *bucket, struct fs *from, struct fs_file *source, struct fs *to,
                      struct fs_file *target, struct err *err)
{
    char *buffer = mem_alloc(COPY_BUFFER_BYTES);
    size_t got = 1;
    bool ok = true;
    for (uint64_t offset = 0; ok && got; offset += got) {
        ok = !atomic_load(&bucket->stopped) || err_set(err, ERR_CANCELLED, "stopped");
        ok = ok && from->read(from, source, offset, buffer, COPY_BUFFER_BYTES, &got, err) &&
             (got == 0 || to->write(to, target, offset, buffer, got, err));
    }
    mem_free(buffer);
    return ok;
}

/* ---- reading ---- */

static bool read_range(struct dir_bucket *local, struct fs_file *file, uint64_t offset, uint64_t n,
                       struct buf *out, struct err *err)
{
    uint64_t size;
    if (!local->fs->size(local->fs, file, &size, err))
        return false;
    if (offset >= size)
        return true;

    n = min_u64(n, size - offset);
    buf_reserve(out, (size_t)n);
    while (n) {
        const size_t want = (size_t)min_u64(n, COPY_BUFFER_BYTES);
        size_t got;
        if (!local->fs->read(local->fs, file, offset, out->p + out->n, want, &got, err))
            return false;
        if (got == 0)
            return true; /* The file was truncated during the read. */
        out->n += got;
        out->p[out->n] = 0;
        offset += got;
        n -= got;
    }

    return true;
}

static bool dir_get(struct bucket *bucket, struct str name, uint64_t offset, uint64_t n,
                    struct buf *out, struct err *err)
{
    struct dir_bucket *local = dir_bucket_of(bucket);
    struct buf path = { 0 };
    struct fs_file *file;
    bool ok = local->fs->open(local->fs, path_of(local, &path, name), FS_READ, &file, err);
    if (ok) {
        ok = read_range(local, file, offset, n, out, err);
        local->fs->close(local->fs, file);
    }
    buf_deinit(&path);
    return ok;
}

static bool dir_get_file(struct bucket *bucket, struct str name, struct fs *fs,
                         struct fs_file *into, struct err *err)
{
    struct dir_bucket *local = dir_bucket_of(bucket);
    struct buf path = { 0 };
    struct fs_file *file;
    bool ok = local->fs->open(local->fs, path_of(local, &path, name), FS_READ, &file, err);
    if (ok) {
        ok = copy_file(bucket, local->fs, file, fs, into, err);
        local->fs->close(local->fs, file);
    }
    buf_deinit(&path);
    return ok;
}

static bool dir_stat(struct bucket *bucket, struct str name, struct bucket_object *object,
                     struct err *err)
{
    struct dir_bucket *local = dir_bucket_of(bucket);
    struct buf path = { 0 };
    struct fs_stat st;
    bool ok = local->fs->stat(local->fs, path_of(local, &path, name), &st, err);
    buf_deinit(&path);
    if (!ok)
        return false;
    if (st.is_dir)
        return err_set(err, ERR_NOT_FOUND, "%.*s is a directory", STR_ARG(name));
    object->size_bytes = st.size_bytes;
    object->modified_ms = st.mtime_ms;
    return true;
}

/* ---- writing ---- */

static struct str parent_of(struct str path)
{
    size_t slash = str_rfind_byte(path, '/');
    return str_sub(path, 0, slash == STR_NPOS ? 0 : slash);
}

/* Creates a directory and syncs its entry, so that acknowledged objects survive a power failure. */
static bool make_dir(struct fs *fs, struct str path, struct err *err)
{
    struct str parent = parent_of(path);
    if (path.n == 0 || fs_exists(fs, path))
        return true;
    struct str dir_to_sync = parent;
    if (parent.n == 0)
        dir_to_sync = path.p[0] == '/' ? STR("/") : STR(".");
    return make_dir(fs, parent, err) && fs->mkdir(fs, path, err) &&
           fs->sync_dir(fs, dir_to_sync, err);
}

/* Opens the temporary file for an object and stores its path in *temp_path. */
static bool begin_write(struct dir_bucket *local, struct str name, struct buf *temp_path,
                        struct fs_file **file, struct err *err)
{
    path_of(local, temp_path, name);
    if (!make_dir(local->fs, parent_of(buf_view(temp_path)), err))
        return false;
    buf_c(temp_path, SUFFIX_PART);
    return local->fs->open(local->fs, buf_view(temp_path), FS_WRITE | FS_CREATE | FS_TRUNCATE, file,
                           err);
}

/* Closes the temporary file. If `ok` is set, syncs it and renames it into place; otherwise
 * removes it. */
static bool finish_write(struct dir_bucket *local, struct str temp_path, struct fs_file *file,
                         bool ok, struct err *err)
{
    struct err ignored;
    ok = ok && local->fs->sync(local->fs, file, err);
    local->fs->close(local->fs, file);
    struct str path = str_sub(temp_path, 0, temp_path.n - strlen(SUFFIX_PART));
    if (ok && local->fs->rename(local->fs, temp_path, path, err))
        return local->fs->sync_dir(local->fs, parent_of(path), err);
    (void)!local->fs->remove(local->fs, temp_path, &ignored);
    return false;
}

static bool dir_put(struct bucket *bucket, struct str name, struct str bytes, struct err *err)
{
    struct dir_bucket *local = dir_bucket_of(bucket);
    struct buf temp_path = { 0 };
    struct fs_file *file;
    bool ok = begin_write(local, name, &temp_path, &file, err);
    if (ok) {
        const bool written = local->fs->write(local->fs, file, 0, bytes.p, bytes.n, err);
        ok = finish_write(local, buf_view(&temp_path), file, written, err);
    }
    buf_deinit(&temp_path);
    return ok;
}

static bool dir_put_file(struct bucket *bucket, struct str name, struct fs *fs, struct str path,
                         struct err *err)
{
    struct dir_bucket *local = dir_bucket_of(bucket);
    struct buf temp_path = { 0 };
    struct fs_file *source, *file;
    if (!fs->open(fs, path, FS_READ, &source, err))
        return false;
    bool ok = begin_write(local, name, &temp_path, &file, err);
    if (ok) {
        const bool written = copy_file(bucket, fs, source, local->fs, file, err);
        ok = finish_write(local, buf_view(&temp_path), file, written, err);
    }
    fs->close(fs, source);
    buf_deinit(&temp_path);
    return ok;
}

static bool dir_remove(struct bucket *bucket, struct str name, struct err *err)
{
    struct dir_bucket *local = dir_bucket_of(bucket);
    struct buf path = { 0 };
    struct err why = { 0 };
    struct str current = path_of(local, &path, name);

    /* Sync the removal, because block deletion depends on its order: meta.json must not reappear
     * after a power failure when the chunks are gone. */
    bool ok = local->fs->remove(local->fs, current, &why) &&
              local->fs->sync_dir(local->fs, parent_of(current), &why);

    do /* Remove parent directories up to the first that is not empty. */
        current = parent_of(current);
    while (ok && current.n > local->root.n && local->fs->remove(local->fs, current, &why));
    buf_deinit(&path);
    return ok || why.code == ERR_NOT_FOUND || err_copy(err, &why);
}

/* ---- lists ---- */

static bool visit_entry(struct dir_bucket *local, struct str name, struct buf *path, bool recursive,
                        bucket_visit *visit, void *arg, struct err *err)
{
    struct fs_stat st;
    struct err why;
    if (str_ends(name, STR(SUFFIX_PART)))
        return true;
    if (!local->fs->stat(local->fs, path_of(local, path, name), &st, &why))
        /* Skip an entry that was removed during the listing. */
        return why.code == ERR_NOT_FOUND || err_copy(err, &why);
    if (st.is_dir && recursive)
        return local->base.ops->list(&local->base, name, /*recursive=*/true, visit, arg, err);

    struct buf text = { 0 };
    buf_printf(&text, "%.*s%s", STR_ARG(name), st.is_dir ? "/" : "");
    bool ok = visit(
        arg, &(struct bucket_object){ buf_view(&text), st.is_dir ? 0 : st.size_bytes, st.mtime_ms },
        err);
    buf_deinit(&text);
    return ok;
}

static bool dir_list(struct bucket *bucket, struct str dir, bool recursive, bucket_visit *visit,
                     void *arg, struct err *err)
{
    struct dir_bucket *local = dir_bucket_of(bucket);
    struct buf path = { 0 }, names = { 0 }, name = { 0 };
    struct err why = { 0 };
    const bool exists = local->fs->list(local->fs, path_of(local, &path, dir), &names, &why);

    bool ok = exists || why.code == ERR_NOT_FOUND || err_copy(err, &why);
    for (struct str rest = buf_view(&names); exists && ok && rest.n;) {
        size_t n = str_find_byte(rest, '\0');
        buf_reset(&name);
        buf_printf(&name, "%.*s%s%.*s", STR_ARG(dir), dir.n ? "/" : "", (int)n, rest.p);
        rest = str_from(rest, n + 1);
        ok = !atomic_load(&local->base.stopped) || err_set(err, ERR_CANCELLED, "stopped");
        ok = ok && visit_entry(local, buf_view(&name), &path, recursive, visit, arg, err);
    }

    buf_deinit(&path);
    buf_deinit(&names);
    buf_deinit(&name);
    return ok;
}

static void dir_free(struct bucket *bucket)
{
    struct dir_bucket *local = dir_bucket_of(bucket);
    buf_deinit(&local->root);
    mem_free(local);
}

static const struct bucket_ops dir_ops = {
    .get = dir_get,
    .get_file = dir_get_file,
    .stat = dir_stat,
    .put = dir_put,
    .put_file = dir_put_file,
    .remove = dir_remove,
    .list = dir_list,
    .free = dir_free,
};

struct bucket *bucket_in_dir(struct fs *fs, struct str dir)
{
    struct dir_bucket *local = MEM_NEW(struct dir_bucket);
    local->base.ops = &dir_ops;
    local->fs = fs;
    while (dir.n > 1 && dir.p[dir.n - 1] == '/')
        dir.n--;
    buf_str(&local->root, dir);
    return &local->base;
}
