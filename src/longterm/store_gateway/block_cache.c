/* Caches one block of a bucket in a local directory. Chunk files are created as sparse files of
 * their full length, and each page is downloaded before it is read. Two readers may download the
 * same page, which is harmless because they write the same bytes. No file stays open, because a
 * store can have more blocks than file descriptors. */
#include "longterm/store_gateway/block_cache_int.h"

#include "base/mem.h"

static bool open_chunk_file(struct cached_block *f, size_t index, unsigned flags,
                            struct fs_file **file, struct err *err)
{
    return f->fs->open(f->fs,
                       PATH("%.*s/" NAME_CHUNKS "/%06zu", STR_ARG(buf_view(&f->dir)), index + 1),
                       flags, file, err);
}

static bool write_range(struct cached_block *f, struct str name, size_t index, uint64_t at,
                        uint64_t n, struct err *err)
{
    struct buf bytes = { 0 };
    struct fs_file *file = NULL;
    bool ok = bucket_get(f->bucket, name, at, n, &bytes, err);
    if (ok && bytes.n < n)
        ok = err_set(err, ERR_CORRUPT, "%.*s is shorter than its listed size", STR_ARG(name));

    ok = ok && open_chunk_file(f, index, FS_WRITE, &file, err) &&
         f->fs->write(f->fs, file, at, bytes.p, bytes.n, err);
    if (file)
        f->fs->close(f->fs, file);
    buf_deinit(&bytes);
    atomic_fetch_add(&f->bytes, ok ? n : 0);
    return ok;
}

/* ---- chunks ---- */

/* Narrows [*from, *upto) to the first run of missing pages, and returns false if there is none.
 * Sequential reads extend the run by a read-ahead that doubles each time. */
static bool next_missing_range(struct cached_block *f, struct fetched_file *file, uint64_t *from,
                               uint64_t *upto)
{
    uint64_t last = (file->size_bytes + FETCH_PAGE_BYTES - 1) / FETCH_PAGE_BYTES;
    while (*from < *upto && file->present[*from])
        ++*from;
    bool any = *from < *upto;
    if (any) {
        mutex_lock(&f->lock);
        f->pages = *from == f->next_page && f->pages ? f->pages * 2 : 1;
        f->pages = f->pages < FETCH_PAGES_MAX ? f->pages : FETCH_PAGES_MAX;
        if (*upto < *from + f->pages)
            *upto = *from + f->pages < last ? *from + f->pages : last;

        uint64_t end = *from + 1;
        while (end < *upto && !file->present[end])
            end++;
        *upto = f->next_page = end;
        mutex_unlock(&f->lock);
    }
    return any;
}

static __attribute__((noinline)) bool download_range(struct cached_block *f, size_t index,
                                                     uint64_t at, uint64_t n, struct err *err)
{
    struct fetched_file *file = &f->files[index];
    uint64_t end = n < file->size_bytes && at < file->size_bytes - n ? at + n : file->size_bytes;
    const uint64_t last = (end + FETCH_PAGE_BYTES - 1) / FETCH_PAGE_BYTES;
    for (uint64_t from = at / FETCH_PAGE_BYTES, upto = last;
         next_missing_range(f, file, &from, &upto); from = upto, upto = last) {
        uint64_t start = from * FETCH_PAGE_BYTES, stop = upto * FETCH_PAGE_BYTES;
        stop = stop < file->size_bytes ? stop : file->size_bytes;
        if (!write_range(f, PATH("%s/" NAME_CHUNKS "/%06zu", f->ulid.text, index + 1), index, start,
                         stop - start, err))
            return err_wrap(err, "block %s", f->ulid.text);

        for (uint64_t page = from; page < upto; page++)
            file->present[page] = true;
        if (upto >= last)
            return true;
    }
    return true;
}

/* Ensures that a byte range is present. It is called twice per chunk, and the range is almost
 * always within one cached page. */
static bool ensure_range(void *arg, size_t index, uint64_t at, uint64_t n, struct err *err)
{
    struct cached_block *f = arg;
    return (n <= FETCH_PAGE_BYTES - at % FETCH_PAGE_BYTES &&
            f->files[index].present[at / FETCH_PAGE_BYTES]) ||
           download_range(f, index, at, n, err);
}

static bool on_chunk_file(void *arg, const struct bucket_object *o, struct err *err)
{
    struct cached_block *f = arg;
    uint32_t number;
    struct str name = str_from(o->name, str_rfind_byte(o->name, '/') + 1);
    if (!name_number(name, &number))
        return true;
    if (number != f->files_count + 1)
        return err_set(err, ERR_CORRUPT, "block %s: chunk file %zu is missing", f->ulid.text,
                       f->files_count + 1);

    MEM_RESERVE(f->files, f->files_capacity, f->files_count + 1);
    f->files[f->files_count++] =
        (struct fetched_file){ .size_bytes = o->size_bytes,
                               .present =
                                   mem_alloc_array((size_t)(o->size_bytes / FETCH_PAGE_BYTES) + 1,
                                                   sizeof(_Atomic bool)) };
    return true;
}

static bool make_chunk_files(struct cached_block *f, struct err *err)
{
    bool ok =
        fs_mkdir_all(f->fs, PATH("%.*s/" NAME_CHUNKS, STR_ARG(buf_view(&f->dir))), err) &&
        bucket_list(f->bucket, PATH("%s/" NAME_CHUNKS, f->ulid.text), false, on_chunk_file, f, err);
    for (size_t i = 0; ok && i < f->files_count; i++) {
        struct fs_file *file = NULL;
        ok = open_chunk_file(f, i, FS_WRITE | FS_CREATE | FS_TRUNCATE, &file, err) &&
             f->fs->truncate(f->fs, file, f->files[i].size_bytes, err) &&
             ensure_range(f, i, 0, 1, err);
        if (file)
            f->fs->close(f->fs, file);
    }
    return ok;
}

/* ---- index and meta.json ---- */

/* Downloads a file under a temporary name and renames it, so that it is never incomplete. */
static bool fetch_file(struct cached_block *f, const char *name, struct err *err)
{
    struct str to = PATH("%s/%s", f->dir.p, name), tmp = PATH("%s" SUFFIX_TMP, to.p);
    return bucket_get_file(f->bucket, PATH("%s/%s", f->ulid.text, name), f->fs, tmp, err) &&
           f->fs->rename(f->fs, tmp, to, err);
}

struct cached_block *cached_block_open(struct bucket *b, struct fs *fs, struct str dir,
                                       const struct ulid *u, struct err *err)
{
    struct cached_block *f = MEM_NEW(struct cached_block);
    f->bucket = b;
    f->fs = fs;
    f->ulid = *u;
    mutex_init(&f->lock);
    buf_printf(&f->dir, "%.*s/%s", STR_ARG(dir), u->text);

    /* An index from an earlier process is still valid, because blocks are immutable. */
    if (make_chunk_files(f, err) &&
        (fs_exists(fs, PATH("%s/" NAME_INDEX, f->dir.p)) || fetch_file(f, NAME_INDEX, err)) &&
        fetch_file(f, NAME_META, err))
        f->block = block_open(fs, buf_view(&f->dir), err);

    /* Chunk files can be missing while a bucket is being copied. */
    if (f->block && f->files_count == 0 && f->block->meta.stats.chunks) {
        err_set(err, ERR_CORRUPT, "block %s has no chunk files", u->text);
    } else if (f->block) {
        atomic_fetch_add(&f->bytes, f->block->index_file.map.n);
        file_map_detach(&f->block->index_file);
        for (size_t i = 0; i < f->block->chunks.files_count; i++)
            file_map_detach(&f->block->chunks.files[i]);
        f->block->chunks.fetch = ensure_range;
        f->block->chunks.fetch_arg = f;
        return f;
    }

    cached_block_close(f, true);
    return NULL;
}

void cached_block_close(struct cached_block *f, bool remove)
{
    struct err ignored;
    if (!f)
        return;
    block_release(f->block);
    for (size_t i = 0; i < f->files_count; i++)
        mem_free(f->files[i].present);
    mem_free(f->files);
    if (remove)
        (void)!fs_remove_tree(f->fs, buf_view(&f->dir), &ignored);
    buf_deinit(&f->dir);
    mutex_deinit(&f->lock);
    mem_free(f);
}
