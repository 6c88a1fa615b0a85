/* The block's files are there in their full length, but with holes; a hole is filled before it is read. Two readers may fill the same one: they write
 * the same bytes. No file stays open: a store has more blocks than descriptors. */
#include "longterm/store_gateway/block_cache_int.h"

#include "base/mem.h"

static bool open_chunk_file(struct fetched *f, size_t index, unsigned flags, struct fs_file **file,
                            struct err *err)
{
    return f->fs->open(f->fs,
                       PATH("%.*s/" NAME_CHUNKS "/%06zu", STR_ARG(buf_view(&f->folder)), index + 1),
                       flags, file, err);
}

static bool write_range(struct fetched *f, struct str name, size_t index, uint64_t at, uint64_t n,
                        struct err *err)
{
    struct buf bytes = { 0 };
    struct fs_file *file = NULL;
    bool ok = bucket_get(f->bucket, name, at, n, &bytes, err);
    if (ok && bytes.n < n)
        ok = err_set(err, ERR_CORRUPT, "%.*s is shorter than it was", STR_ARG(name));
    ok = ok && open_chunk_file(f, index, FS_WRITE, &file, err) &&
         f->fs->write(f->fs, file, at, bytes.p, bytes.n, err);
    if (file)
        f->fs->close(f->fs, file);
    buf_deinit(&bytes);
    atomic_fetch_add(&f->bytes, ok ? n : 0);
    return ok;
}

/* ---- chunks ---- */

/* The first stretch of missing pages in [from, upto); longer where reading goes on behind the last one. */
static bool missing(struct fetched *f, struct fetched_file *file, uint64_t *from, uint64_t *upto)
{
    uint64_t last = (file->size_bytes + FETCH_PAGE_BYTES - 1) / FETCH_PAGE_BYTES;
    while (*from < *upto && file->there[*from])
        ++*from;
    bool any = *from < *upto;
    if (any) {
        lock_take(&f->lock);
        f->pages = *from == f->next_page && f->pages ? f->pages * 2 : 1;
        f->pages = f->pages < FETCH_PAGES_MAX ? f->pages : FETCH_PAGES_MAX;
        if (*upto < *from + f->pages)
            *upto = *from + f->pages < last ? *from + f->pages : last;
        uint64_t end = *from + 1;
        while (end < *upto && !file->there[end])
            end++;
        *upto = f->next_page = end;
        lock_give(&f->lock);
    }
    return any;
}

static __attribute__((noinline)) bool fill(struct fetched *f, size_t index, uint64_t at, uint64_t n,
                                           struct err *err)
{
    struct fetched_file *file = &f->files[index];
    uint64_t end = n < file->size_bytes && at < file->size_bytes - n ? at + n : file->size_bytes;
    const uint64_t last = (end + FETCH_PAGE_BYTES - 1) / FETCH_PAGE_BYTES;
    for (uint64_t from = at / FETCH_PAGE_BYTES, upto = last; missing(f, file, &from, &upto);
         from = upto, upto = last) {
        uint64_t start = from * FETCH_PAGE_BYTES, stop = upto * FETCH_PAGE_BYTES;
        stop = stop < file->size_bytes ? stop : file->size_bytes;
        if (!write_range(f, PATH("%s/" NAME_CHUNKS "/%06zu", f->ulid.text, index + 1), index, start,
                         stop - start, err))
            return err_wrap(err, "block %s", f->ulid.text);
        for (uint64_t page = from; page < upto; page++)
            file->there[page] = true;
        if (upto >= last)
            return true;
    }
    return true;
}

/* Twice for each chunk, and nearly always of one page that is there. */
static bool need(void *arg, size_t index, uint64_t at, uint64_t n, struct err *err)
{
    struct fetched *f = arg;
    return (n <= FETCH_PAGE_BYTES - at % FETCH_PAGE_BYTES &&
            f->files[index].there[at / FETCH_PAGE_BYTES]) ||
           fill(f, index, at, n, err);
}

static bool note_size(void *arg, const struct bucket_object *o, struct err *err)
{
    struct fetched *f = arg;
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
                               .there =
                                   mem_alloc_array((size_t)(o->size_bytes / FETCH_PAGE_BYTES) + 1,
                                                   sizeof(_Atomic bool)) };
    return true;
}

static bool make_chunk_files(struct fetched *f, struct err *err)
{
    bool ok =
        fs_mkdir_all(f->fs, PATH("%.*s/" NAME_CHUNKS, STR_ARG(buf_view(&f->folder))), err) &&
        bucket_list(f->bucket, PATH("%s/" NAME_CHUNKS, f->ulid.text), false, note_size, f, err);
    for (size_t i = 0; ok && i < f->files_count; i++) {
        struct fs_file *file = NULL;
        ok = open_chunk_file(f, i, FS_WRITE | FS_CREATE | FS_TRUNCATE, &file, err) &&
             f->fs->truncate(f->fs, file, f->files[i].size_bytes, err) && need(f, i, 0, 1, err);
        if (file)
            f->fs->close(f->fs, file);
    }
    return ok;
}

/* ---- index and meta.json ---- */

/* Whole or not at all. */
static bool fetch_file(struct fetched *f, const char *name, struct err *err)
{
    struct str to = PATH("%s/%s", f->folder.p, name), tmp = PATH("%s" SUFFIX_TMP, to.p);
    return bucket_get_file(f->bucket, PATH("%s/%s", f->ulid.text, name), f->fs, tmp, err) &&
           f->fs->rename(f->fs, tmp, to, err);
}

struct fetched *fetched_open(struct bucket *b, struct fs *fs, struct str folder,
                             const struct ulid *u, struct err *err)
{
    struct fetched *f = MEM_NEW(struct fetched);
    f->bucket = b;
    f->fs = fs;
    f->ulid = *u;
    lock_init(&f->lock);
    buf_printf(&f->folder, "%.*s/%s", STR_ARG(folder), u->text);
    /* An index that an earlier process fetched is still good: blocks never change. */
    if (make_chunk_files(f, err) &&
        (fs_exists(fs, PATH("%s/" NAME_INDEX, f->folder.p)) || fetch_file(f, NAME_INDEX, err)) &&
        fetch_file(f, NAME_META, err))
        f->block = block_open(fs, buf_view(&f->folder), err);
    if (f->block && f->files_count == 0 &&
        f->block->meta.stats.chunks) { /* a bucket that is being copied */
        err_set(err, ERR_CORRUPT, "block %s has no chunk files", u->text);
    } else if (f->block) {
        atomic_fetch_add(&f->bytes, f->block->index_file.map.n);
        file_map_detach(&f->block->index_file);
        for (size_t i = 0; i < f->block->chunks.files_count; i++)
            file_map_detach(&f->block->chunks.files[i]);
        f->block->chunks.fetch = need;
        f->block->chunks.fetch_arg = f;
        return f;
    }
    fetched_close(f, true);
    return NULL;
}

void fetched_close(struct fetched *f, bool remove)
{
    struct err ignored;
    if (!f)
        return;
    block_release(f->block);
    for (size_t i = 0; i < f->files_count; i++)
        mem_free(f->files[i].there);
    mem_free(f->files);
    if (remove)
        (void)!fs_remove_tree(f->fs, buf_view(&f->folder), &ignored);
    buf_deinit(&f->folder);
    lock_deinit(&f->lock);
    mem_free(f);
}
