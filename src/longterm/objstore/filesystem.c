/* A bucket stored in a local directory. Each object is written to a temporary file and renamed into
 * place. Removing the last object of a directory also removes the directory, as in an object store.
 */
#include "longterm/objstore/bucket.h"

#include "base/mem.h"

#define COPY_BUFFER_BYTES ((size_t)128 << 10)
#define SUFFIX_PART       ".part~" /* The suffix of temporary files, which listings omit. */

struct dir_bucket {
    struct bucket base;
    struct fs *fs;
    struct buf root;
};

static struct dir_bucket *dir_bucket_of(struct bucket *b)
{
    return container_of(b, struct dir_bucket, base);
}

static struct str path_of(const struct dir_bucket *f, struct buf *path, struct str name)
{
    buf_reset(path);
    buf_printf(path, "%.*s%s%.*s", STR_ARG(buf_view(&f->root)), name.n ? "/" : "", STR_ARG(name));
    return buf_view(path);
}

static bool copy(struct bucket *b, struct fs *from, struct fs_file *source, struct fs *to,
                 struct fs_file *target, struct err *err)
{
    char *buffer = mem_alloc(COPY_BUFFER_BYTES);
    size_t got = 1;
    bool ok = true;
    for (uint64_t at = 0; ok && got; at += got) {
        ok = !atomic_load(&b->stopped) || err_set(err, ERR_CANCELLED, "stopped");
        ok = ok && from->read(from, source, at, buffer, COPY_BUFFER_BYTES, &got, err) &&
             (got == 0 || to->write(to, target, at, buffer, got, err));
    }
    mem_free(buffer);
    return ok;
}

/* ---- reading ---- */

static bool read_range(struct dir_bucket *f, struct fs_file *file, uint64_t at, uint64_t n,
                       struct buf *out, struct err *err)
{
    uint64_t size;
    if (!f->fs->size(f->fs, file, &size, err))
        return false;
    if (at >= size)
        return true;

    n = n < size - at ? n : size - at;
    buf_reserve(out, (size_t)n);
    while (n) {
        size_t got, want = n < COPY_BUFFER_BYTES ? (size_t)n : COPY_BUFFER_BYTES;
        if (!f->fs->read(f->fs, file, at, out->p + out->n, want, &got, err))
            return false;
        if (got == 0)
            return true; /* The file was truncated during the read. */
        out->n += got;
        out->p[out->n] = 0;
        at += got;
        n -= got;
    }

    return true;
}

static bool dir_get(struct bucket *b, struct str name, uint64_t at, uint64_t n, struct buf *out,
                    struct err *err)
{
    struct dir_bucket *f = dir_bucket_of(b);
    struct buf path = { 0 };
    struct fs_file *file;
    bool ok = f->fs->open(f->fs, path_of(f, &path, name), FS_READ, &file, err);
    if (ok) {
        ok = read_range(f, file, at, n, out, err);
        f->fs->close(f->fs, file);
    }
    buf_deinit(&path);
    return ok;
}

static bool dir_get_file(struct bucket *b, struct str name, struct fs *fs, struct fs_file *into,
                         struct err *err)
{
    struct dir_bucket *f = dir_bucket_of(b);
    struct buf path = { 0 };
    struct fs_file *file;
    bool ok = f->fs->open(f->fs, path_of(f, &path, name), FS_READ, &file, err);
    if (ok) {
        ok = copy(b, f->fs, file, fs, into, err);
        f->fs->close(f->fs, file);
    }
    buf_deinit(&path);
    return ok;
}

static bool dir_stat(struct bucket *b, struct str name, struct bucket_object *o, struct err *err)
{
    struct dir_bucket *f = dir_bucket_of(b);
    struct buf path = { 0 };
    struct fs_stat st;
    bool ok = f->fs->stat(f->fs, path_of(f, &path, name), &st, err);
    buf_deinit(&path);
    if (!ok)
        return false;
    if (st.is_dir)
        return err_set(err, ERR_NOT_FOUND, "%.*s is a directory", STR_ARG(name));
    o->size_bytes = st.size_bytes;
    o->modified_ms = st.mtime_ms;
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
    struct str above = parent.n ? parent : path.p[0] == '/' ? STR("/") : STR(".");
    return make_dir(fs, parent, err) && fs->mkdir(fs, path, err) && fs->sync_dir(fs, above, err);
}

/* Opens the temporary file for an object and stores its path in *part. */
static bool begin_write(struct dir_bucket *f, struct str name, struct buf *part,
                        struct fs_file **file, struct err *err)
{
    path_of(f, part, name);
    if (!make_dir(f->fs, parent_of(buf_view(part)), err))
        return false;
    buf_c(part, SUFFIX_PART);
    return f->fs->open(f->fs, buf_view(part), FS_WRITE | FS_CREATE | FS_TRUNCATE, file, err);
}

static bool finish_write(struct dir_bucket *f, struct str part, struct fs_file *file, bool ok,
                         struct err *err)
{
    struct err ignored;
    ok = ok && f->fs->sync(f->fs, file, err);
    f->fs->close(f->fs, file);
    struct str path = str_sub(part, 0, part.n - strlen(SUFFIX_PART));
    if (ok && f->fs->rename(f->fs, part, path, err))
        return f->fs->sync_dir(f->fs, parent_of(path), err);
    (void)!f->fs->remove(f->fs, part, &ignored);
    return false;
}

static bool dir_put(struct bucket *b, struct str name, struct str bytes, struct err *err)
{
    struct dir_bucket *f = dir_bucket_of(b);
    struct buf part = { 0 };
    struct fs_file *file;
    bool ok = begin_write(f, name, &part, &file, err) &&
              finish_write(f, buf_view(&part), file,
                           f->fs->write(f->fs, file, 0, bytes.p, bytes.n, err), err);
    buf_deinit(&part);
    return ok;
}

static bool dir_put_file(struct bucket *b, struct str name, struct fs *fs, struct str path,
                         struct err *err)
{
    struct dir_bucket *f = dir_bucket_of(b);
    struct buf part = { 0 };
    struct fs_file *source, *file;
    if (!fs->open(fs, path, FS_READ, &source, err))
        return false;
    bool ok = begin_write(f, name, &part, &file, err) &&
              finish_write(f, buf_view(&part), file, copy(b, fs, source, f->fs, file, err), err);
    fs->close(fs, source);
    buf_deinit(&part);
    return ok;
}

static bool dir_remove(struct bucket *b, struct str name, struct err *err)
{
    struct dir_bucket *f = dir_bucket_of(b);
    struct buf path = { 0 };
    struct err why = { 0 };
    struct str p = path_of(f, &path, name);

    /* Sync the removal, because block deletion depends on its order: meta.json must not reappear
     * after a power failure when the chunks are gone. */
    bool ok = f->fs->remove(f->fs, p, &why) && f->fs->sync_dir(f->fs, parent_of(p), &why);

    do /* Remove parent directories up to the first that is not empty. */
        p = parent_of(p);
    while (ok && p.n > f->root.n && f->fs->remove(f->fs, p, &why));
    buf_deinit(&path);
    return ok || why.code == ERR_NOT_FOUND || err_copy(err, &why);
}

/* ---- lists ---- */

static bool visit_entry(struct dir_bucket *f, struct str name, struct buf *path, bool recursive,
                        bucket_visit *visit, void *arg, struct err *err)
{
    struct fs_stat st;
    struct err why;
    if (str_ends(name, STR(SUFFIX_PART)))
        return true;
    if (!f->fs->stat(f->fs, path_of(f, path, name), &st, &why))
        /* Skip an entry that was removed during the listing. */
        return why.code == ERR_NOT_FOUND || err_copy(err, &why);
    if (st.is_dir && recursive)
        return f->base.ops->list(&f->base, name, true, visit, arg, err);

    struct buf text = { 0 };
    buf_printf(&text, "%.*s%s", STR_ARG(name), st.is_dir ? "/" : "");
    bool ok = visit(
        arg, &(struct bucket_object){ buf_view(&text), st.is_dir ? 0 : st.size_bytes, st.mtime_ms },
        err);
    buf_deinit(&text);
    return ok;
}

static bool dir_list(struct bucket *b, struct str dir, bool recursive, bucket_visit *visit,
                     void *arg, struct err *err)
{
    struct dir_bucket *f = dir_bucket_of(b);
    struct buf path = { 0 }, names = { 0 }, name = { 0 };
    struct err why = { 0 };
    const bool there = f->fs->list(f->fs, path_of(f, &path, dir), &names, &why);

    bool ok = there || why.code == ERR_NOT_FOUND || err_copy(err, &why);
    for (struct str rest = buf_view(&names); there && ok && rest.n;) {
        size_t n = str_find_byte(rest, '\0');
        buf_reset(&name);
        buf_printf(&name, "%.*s%s%.*s", STR_ARG(dir), dir.n ? "/" : "", (int)n, rest.p);
        rest = str_from(rest, n + 1);
        ok = !atomic_load(&f->base.stopped) || err_set(err, ERR_CANCELLED, "stopped");
        ok = ok && visit_entry(f, buf_view(&name), &path, recursive, visit, arg, err);
    }

    buf_deinit(&path);
    buf_deinit(&names);
    buf_deinit(&name);
    return ok;
}

static void dir_free(struct bucket *b)
{
    struct dir_bucket *f = dir_bucket_of(b);
    buf_deinit(&f->root);
    mem_free(f);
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
    struct dir_bucket *f = MEM_NEW(struct dir_bucket);
    f->base.ops = &dir_ops;
    f->fs = fs;
    while (dir.n > 1 && dir.p[dir.n - 1] == '/')
        dir.n--;
    buf_str(&f->root, dir);
    return &f->base;
}
