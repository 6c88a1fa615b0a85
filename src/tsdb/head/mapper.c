/* Writes and reads the files in chunks_head.
 *
 * - M1: A finished file is memory-mapped when it is first read. The last file may be open for
 *   appending; its written part is read with read(2), and the rest is in `pending`.
 * - M2: Existing files are never appended to, so the first chunk after startup begins a new file. A
 *   file is synced before the next one is created. A new file gets its final name only when its
 *   header is on disk, because a torn header would prevent startup. Until then it is named
 *   <number>.tmp, which tocsin removes at startup and Prometheus ignores.
 * - M3: A chunk reference is file number << 32 | offset. It stays valid until truncation drops the
 *   file.
 * - M4: Dropped files are unlinked immediately, and closed when no reader can hold a reference to
 *   them.
 * - M5: Startup skips the WAL samples before the last chunk of a series, and fails on a gap between
 *   files. A file that was removed or truncated externally is therefore replaced by an obviously
 *   corrupt one. Both tocsin and Prometheus then restore the data of that file and all later ones
 *   from the WAL. */
#include "tsdb/head/mapper_int.h"

#include "base/bytes.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/wire/crc.h"
#include "tsdb/block/bytes.h"

#define HEAD_MAGIC        0x0130BC91u
#define HEAD_VERSION      1
#define HEAD_HEADER_BYTES 8

/* The maximum overhead of a chunk: 8 + 16 + 1 + 5 + 4 bytes. A shorter remainder at the end of a
 * file must be zeros. */
#define CHUNK_META_MAX 34

/* The series ref and the time range. Zeros in them mark the end of the file. */
#define CHUNK_PREFIX_BYTES 24
#define OUT_OF_ORDER_BIT   0x80
#define READ_BYTES         1024
#define RETRY_SKIP         256 /* The number of chunks between retries while stalled. */

#define FILE_PATH(m, number) PATH("%s/%06u", (m)->dir.text.p, number)

static void file_free(struct mapper *mapper, struct mapper_file *file)
{
    if (file->map.p)
        mapper->fs->unmap(mapper->fs, &file->map);
    if (file->file)
        mapper->fs->close(mapper->fs, file->file);
    mem_free(file);
}

/* Appends an entry for an empty file to the list. */
static struct mapper_file *add_file(struct mapper *mapper, uint32_t number)
{
    ASSERT(mapper->files_count == 0 || mapper->files[mapper->files_count - 1]->finished); /* M1 */
    ASSERT(mapper->pending.n == 0); /* Pending bytes would belong to the previous file (M1). */
    struct mapper_file *file = MEM_NEW(struct mapper_file);
    file->number = number;
    file->size = HEAD_HEADER_BYTES;
    mapper->files =
        mem_realloc_array(mapper->files, mapper->files_count + 1, sizeof(struct mapper_file *));
    mapper->files[mapper->files_count++] = file;
    return file;
}

static bool map_file(struct mapper *mapper, struct mapper_file *file, struct err *err)
{
    ASSERT(file->finished); /* M1 */
    return file->map.p || mapper->fs->map(mapper->fs, file->file, &file->map, err);
}

/* ---- opening ---- */

static int by_number(const void *x, const void *y)
{
    const struct mapper_file *const *a = x, *const *b = y;
    if ((*a)->number == (*b)->number)
        return 0;
    return (*a)->number < (*b)->number ? -1 : 1;
}

static bool is_temporary_name(struct str name)
{
    uint32_t number;
    return str_ends(name, STR(SUFFIX_TMP)) &&
           file_name_number(str_sub(name, 0, name.n - strlen(SUFFIX_TMP)), &number);
}

static bool list_files(struct mapper *mapper, struct err *err)
{
    struct buf names = { 0 };
    struct str rest, name;
    uint32_t number;
    bool ok = mapper->fs->list(mapper->fs, buf_view(&mapper->dir.text), &names, err);

    for (rest = buf_view(&names); ok && file_names_next(&rest, &name);) {
        struct str path = PATH("%.*s/%.*s", STR_ARG(buf_view(&mapper->dir.text)), STR_ARG(name));
        if (!mapper->read_only && is_temporary_name(name))
            ok = mapper->fs->remove(mapper->fs, path, err);
        if (!file_name_number(name, &number))
            continue;
        struct mapper_file *file = add_file(mapper, number);
        file->finished = true;
        ok = mapper->fs->open(mapper->fs, path, FS_READ, &file->file, err) &&
             mapper->fs->size(mapper->fs, file->file, &file->size, err);
    }

    mem_sort(mapper->files, mapper->files_count, sizeof(struct mapper_file *), by_number);
    buf_deinit(&names);
    return ok;
}

/* Removes the last file if it was created but its header was never written. */
static bool remove_headerless_file(struct mapper *mapper, struct err *err)
{
    uint8_t magic[4] = { 0 };
    size_t got = 0;
    if (mapper->files_count == 0)
        return true;

    struct mapper_file *last = mapper->files[mapper->files_count - 1];
    ASSERT(!mapper->read_only);
    bool ok = mapper->fs->read(mapper->fs, last->file, 0, magic, sizeof magic, &got, err);
    if (ok && (got < sizeof magic || get_be32(magic) == 0)) {
        mapper->files_count--;
        ok = mapper->fs->remove(mapper->fs, FILE_PATH(mapper, last->number), err);
        file_free(mapper, last);
    }
    return ok;
}

static bool check_order(const struct mapper *mapper, struct err *err)
{
    for (size_t i = 1; i < mapper->files_count; i++) {
        uint32_t previous = mapper->files[i - 1]->number, number = mapper->files[i]->number;
        struct str dir = buf_view(&mapper->dir.text);
        if (number != previous + 1)
            return err_set(err, ERR_CORRUPT,
                           "found unsequential head chunk files %.*s/%06u (index: %u) and "
                           "%.*s/%06u (index: %u)",
                           STR_ARG(dir), previous, previous, STR_ARG(dir), number, number);
    }
    return true;
}

static bool check_size(const struct mapper *mapper, const struct mapper_file *file, struct err *err)
{
    return file->size >= HEAD_HEADER_BYTES ||
           err_set(err, ERR_CORRUPT, "%s: invalid head chunk file header: invalid size",
                   FILE_PATH(mapper, file->number).p);
}

static bool check_header(struct mapper *mapper, const struct mapper_file *file, struct err *err)
{
    struct str path = FILE_PATH(mapper, file->number);
    uint8_t header[HEAD_HEADER_BYTES] = { 0 };
    size_t got = 0;

    if (!check_size(mapper, file, err) ||
        !mapper->fs->read(mapper->fs, file->file, 0, header, sizeof header, &got, err))
        return false;
    if (get_be32(header) != HEAD_MAGIC)
        return err_set(err, ERR_CORRUPT, "%.*s: invalid magic number %x", STR_ARG(path),
                       get_be32(header));
    return header[4] == HEAD_VERSION ||
           err_set(err, ERR_CORRUPT, "%.*s: invalid chunk format version %d", STR_ARG(path),
                   header[4]);
}

/* Validates the files at startup. A file that is too short for its header is an error, as in
 * Prometheus. A read-only mapper also checks the header; otherwise replay deletes corrupt files
 * later. */
static bool check_files(struct mapper *mapper, struct err *err)
{
    for (size_t i = 0; i < mapper->files_count; i++) {
        const bool ok = mapper->read_only ? check_header(mapper, mapper->files[i], err)
                                          : check_size(mapper, mapper->files[i], err);
        if (!ok)
            return false;
    }
    return true;
}

bool mapper_open(struct mapper *mapper, struct fs *fs, struct str dir, bool read_only,
                 struct err *err)
{
    *mapper = (struct mapper){
        .fs = fs, .cut_next = true, .file_bytes_max = MAPPER_FILE_BYTES_MAX, .read_only = read_only
    };
    mutex_init(&mapper->lock);
    path_set(&mapper->dir, "%.*s", STR_ARG(dir));

    if (read_only && !fs_exists(fs, dir))
        return true;
    if ((read_only || fs->mkdir(fs, dir, err)) && list_files(mapper, err) &&
        (read_only || remove_headerless_file(mapper, err)) && check_order(mapper, err) &&
        check_files(mapper, err))
        return true;
    mapper_close(mapper);
    return false;
}

/* ---- walking ---- */

static bool all_zero(const uint8_t *p, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (p[i])
            return false;
    }
    return true;
}

/* Verifies and visits each chunk of a mapped file. Only zeros may follow the last one. */
static bool walk_file(const struct mapper_file *file, mapped_visit *visit, void *arg,
                      struct err *err)
{
    const uint8_t *data = file->map.p;
    size_t file_bytes = file->map.n, at = HEAD_HEADER_BYTES;
    while (at < file_bytes) {
        if (file_bytes - at < CHUNK_META_MAX || all_zero(data + at, CHUNK_PREFIX_BYTES)) {
            if (all_zero(data + at, file_bytes - at))
                return true;
            return err_set(err, ERR_CORRUPT, "head chunk file has some unread data");
        }

        struct cursor c = cursor_of(data + at, file_bytes - at);
        struct mapped_chunk chunk = { .ref = (uint64_t)file->number << 32 | at };
        chunk.series_ref = take_be64(&c);
        chunk.mint = (int64_t)take_be64(&c);
        chunk.maxt = (int64_t)take_be64(&c);
        uint8_t encoding = get_u8(&c);
        uint64_t size = take_uvarint(&c);
        struct str bytes = take_bytes(&c, size);
        size_t length = (size_t)(c.p - (data + at));
        uint32_t want = take_be32(&c);

        if (c.bad || bytes.n < 2)
            return err_set(err, ERR_CORRUPT, "head chunk file ends inside a chunk");
        uint32_t got = crc32c(0, data + at, length);
        if (got != want)
            return err_set(err, ERR_CORRUPT, "checksum mismatch expected:%x, actual:%x", want, got);

        chunk.encoding = encoding & (uint8_t)~OUT_OF_ORDER_BIT;
        chunk.out_of_order = encoding & OUT_OF_ORDER_BIT;
        visit(arg, &chunk);
        at += length + 4;
    }
    return true;
}

bool mapper_walk(struct mapper *mapper, mapped_visit *visit, void *arg, uint32_t *bad,
                 struct err *err)
{
    bool ok = true;
    for (size_t i = 0; ok && i < mapper->files_count; i++) {
        struct mapper_file *file = mapper->files[i];
        ok = check_header(mapper, file, err) && map_file(mapper, file, err) &&
             walk_file(file, visit, arg, err);

        /* The walk has made the whole file resident, but queries read few of its chunks. */
        if (ok && mapper->fs->forget)
            mapper->fs->forget(mapper->fs, &file->map, 0, file->map.n);
        if (!ok) {
            *bad = file->number;
            err_wrap(err, "iterate on on-disk chunks: corruption in head chunk file %.*s",
                     STR_ARG(FILE_PATH(mapper, file->number)));
        }
    }
    return ok;
}

bool mapper_remove_from(struct mapper *mapper, uint32_t number, struct err *err)
{
    ASSERT(mapper->pending.n == 0); /* This runs at startup, before any chunk is written. */
    bool ok = true;
    while (ok && mapper->files_count && mapper->files[mapper->files_count - 1]->number >= number) {
        struct mapper_file *file = mapper->files[--mapper->files_count];
        ok = mapper->read_only ||
             mapper->fs->remove(mapper->fs, FILE_PATH(mapper, file->number), err);
        file_free(mapper, file);
    }
    return ok;
}

/* ---- writing ---- */

static struct mapper_file *current_file(const struct mapper *mapper)
{
    struct mapper_file *file = mapper->files_count ? mapper->files[mapper->files_count - 1] : NULL;
    return file && !file->finished ? file : NULL;
}

static bool flush(struct mapper *mapper, struct err *err)
{
    struct mapper_file *file = current_file(mapper);
    if (!file || mapper->pending.n == 0)
        return true;
    ASSERT(file->file != NULL); /* Callers create the file before they flush. */
    mapper->stalled = !mapper->fs->write(mapper->fs, file->file, file->size, mapper->pending.p,
                                         mapper->pending.n, err);
    if (mapper->stalled) {
        mapper->chunks_until_retry = RETRY_SKIP;
        return false;
    }

    file->size += mapper->pending.n;
    buf_reset(&mapper->pending);
    atomic_store_explicit(&mapper->pending_bytes, 0, memory_order_relaxed);
    return true;
}

/* Returns the next file number. The number of a dropped file is not reused, so chunk references
 * only increase while the mapper is open. */
static uint32_t next_number(const struct mapper *mapper)
{
    return (mapper->files_count ? mapper->files[mapper->files_count - 1]->number
                                : mapper->last_dropped) +
           1;
}

/* Creates a file with its header and makes it durable under its final name (M2). On failure, the
 * file is removed again. */
static bool create_file(struct mapper *mapper, uint32_t number, struct fs_file **file,
                        struct err *err)
{
    ASSERT(!mapper->read_only);
    uint8_t header[HEAD_HEADER_BYTES] = { 0 };
    struct err ignored;
    struct fs *fs = mapper->fs;
    struct str final = FILE_PATH(mapper, number);
    struct str tmp_path = PATH("%.*s" SUFFIX_TMP, STR_ARG(final));

    put_be32(header, HEAD_MAGIC);
    header[4] = HEAD_VERSION;
    *file = NULL;

    bool ok = fs_mkdir_all(fs, buf_view(&mapper->dir.text), err) &&
              fs->open(fs, tmp_path, FS_READ | FS_WRITE | FS_CREATE | FS_TRUNCATE, file, err) &&
              fs->write(fs, *file, 0, header, sizeof header, err) && fs->sync(fs, *file, err) &&
              fs->rename(fs, tmp_path, final, err) &&
              fs->sync_dir(fs, buf_view(&mapper->dir.text), err);
    if (!ok && *file) {
        fs->close(fs, *file);
        *file = NULL;

        /* Either removal may fail. A temporary file is removed at the next startup, and a renamed
         * file has a complete header. */
        if (!fs->remove(fs, tmp_path, &ignored))
            (void)!fs->remove(fs, final, &ignored);
    }
    return ok;
}

/* Finishes the open file and starts the next. On failure, the open file stays in use. */
static bool rotate_file(struct mapper *mapper, struct err *err)
{
    struct mapper_file *old = current_file(mapper);
    uint32_t number = next_number(mapper);
    struct fs_file *handle;

    if (mapper->read_only || !flush(mapper, err) ||
        (old && !mapper->fs->sync(mapper->fs, old->file, err)))
        return false;
    if (!create_file(mapper, number, &handle, err))
        return false;

    if (old)
        old->finished = true;
    add_file(mapper, number)->file = handle;
    mapper->cut_next = false;
    return true;
}

uint64_t mapper_write(struct mapper *mapper, const struct mapped_chunk *chunk, struct str bytes)
{
    ASSERT(!(chunk->encoding & OUT_OF_ORDER_BIT));
    struct err ignored = { 0 };

    mutex_lock(&mapper->lock);
    struct mapper_file *file = current_file(mapper);
    bool is_full =
        file && file->size + mapper->pending.n + bytes.n + CHUNK_META_MAX > mapper->file_bytes_max;
    if (!file || ((mapper->cut_next || is_full) && !mapper->stalled)) {
        if (!rotate_file(mapper, &ignored) && !file) {
            /* No file can be created. The chunk is buffered for a file that mapper_flush() creates
             * later. */
            add_file(mapper, next_number(mapper));
            mapper->stalled = true;
        }
        file = current_file(mapper);
    }

    ASSERT(file->size >= HEAD_HEADER_BYTES); /* M2 */
    struct buf *pending = &mapper->pending;
    uint64_t ref = (uint64_t)file->number << 32 | (file->size + pending->n);
    size_t from = pending->n;
    buf_be64(pending, chunk->series_ref);
    buf_be64(pending, (uint64_t)chunk->mint);
    buf_be64(pending, (uint64_t)chunk->maxt);
    buf_byte(pending, (char)(chunk->encoding | (chunk->out_of_order ? OUT_OF_ORDER_BIT : 0)));
    buf_uvarint_str(pending, bytes);
    buf_be32(pending, crc32c(0, pending->p + from, pending->n - from));
    atomic_store_explicit(&mapper->pending_bytes, pending->n, memory_order_relaxed);

    if (pending->n >= MAPPER_BUFFER_BYTES) {
        /* While writes fail, retry only once per RETRY_SKIP chunks. A file that could not be
         * created has no handle yet and is left to mapper_flush(). */
        if (mapper->stalled && mapper->chunks_until_retry > 0)
            mapper->chunks_until_retry--;
        else if (file->file)
            flush(mapper, &ignored);
    }
    mutex_unlock(&mapper->lock);
    return ref;
}

bool mapper_flush(struct mapper *mapper, struct err *err)
{
    if (mapper->read_only)
        return true;
    mutex_lock(&mapper->lock);
    struct mapper_file *file = current_file(mapper);
    bool ok = !file || ((file->file || create_file(mapper, file->number, &file->file, err)) &&
                        flush(mapper, err));
    mutex_unlock(&mapper->lock);
    return ok;
}

bool mapper_watch(struct mapper *mapper)
{
    ASSERT(!mapper->read_only);

    /* The marker is a valid header followed by one invalid byte (M5). */
    uint8_t mark[HEAD_HEADER_BYTES + 1] = { [4] = HEAD_VERSION, [HEAD_HEADER_BYTES] = 0xff };
    bool removed = false, truncated = false;
    put_be32(mark, HEAD_MAGIC);

    for (size_t i = 0;; i++) {
        struct fs_stat st;
        struct err err = { 0 };
        mutex_lock(&mapper->lock);
        const struct mapper_file file =
            i < mapper->files_count ? *mapper->files[i] : (struct mapper_file){ 0 };
        mutex_unlock(&mapper->lock);
        if (!file.file)
            break;

        struct str path = FILE_PATH(mapper, file.number);
        if (mapper->fs->stat(mapper->fs, path, &st, &err)) {
            /* The file is either intact or was replaced by the marker in an earlier call. */
            if (st.size_bytes >= file.size || st.size_bytes == sizeof mark)
                continue;
            truncated = true;
        } else if (err.code == ERR_NOT_FOUND) {
            removed = true;
        } else {
            continue;
        }

        log_error("Head chunk file was removed or truncated, the next startup will restore its "
                  "samples from the WAL",
                  LOG_STR("file", path));
        if (!fs_mkdir_all(mapper->fs, buf_view(&mapper->dir.text), &err) ||
            !fs_replace_file(mapper->fs, path, str_of((const char *)mark, sizeof mark), &err))
            log_error("Failed to mark head chunk file as corrupt", LOG_ERR(&err));
    }
    return removed && !truncated;
}

void mapper_close(struct mapper *mapper)
{
    struct err ignored = { 0 };
    (void)!mapper_flush(mapper, &ignored); /* Chunks that are lost here are still in the WAL. */

    mapper_free_dropped(mapper);
    for (size_t i = 0; i < mapper->files_count; i++)
        file_free(mapper, mapper->files[i]);
    mem_free(mapper->files);
    mem_free(mapper->dropped);
    buf_deinit(&mapper->pending);
    path_deinit(&mapper->dir);
    mutex_deinit(&mapper->lock);
    mapper->files = NULL;
    mapper->dropped = NULL;
    mapper->files_count = 0;
}

/* ---- reading ---- */

/* Parses the chunk at p and sets *need to its total size. If that exceeds n, *bytes is not set. */
static bool parse_chunk(const uint8_t *p, size_t n, uint8_t *encoding, struct str *bytes,
                        size_t *need, struct err *err)
{
    struct cursor c = cursor_of(p, n);
    take_bytes(&c, CHUNK_PREFIX_BYTES);
    *encoding = get_u8(&c) & (uint8_t)~OUT_OF_ORDER_BIT;
    uint64_t size = take_uvarint(&c);
    if (c.bad || size > MAPPER_FILE_BYTES_MAX)
        return err_set(err, ERR_CORRUPT, "head chunk ends inside its header");

    size_t length = (size_t)(c.p - p) + (size_t)size;
    *need = length + 4;
    if (*need > n)
        return true; /* The caller has to read more. */
    *bytes = take_bytes(&c, size);
    if (crc32c(0, p, length) != get_be32(p + length))
        return err_set(err, ERR_CORRUPT, "head chunk: checksum mismatch");
    return true;
}

static struct mapper_file *find_file(const struct mapper *mapper, uint32_t number)
{
    for (size_t i = 0; i < mapper->files_count; i++) {
        if (mapper->files[i]->number == number)
            return mapper->files[i];
    }
    for (size_t i = 0; i < mapper->dropped_count; i++) {
        if (mapper->dropped[i]->number == number)
            return mapper->dropped[i];
    }
    return NULL;
}

/* Reads a chunk with read(2), from the open file or one that could not be mapped. A large chunk
 * takes a second read. */
static bool read_file(struct mapper *mapper, struct mapper_file *file, uint64_t at,
                      struct buf *scratch, uint8_t *encoding, struct str *bytes, struct err *err)
{
    size_t want = READ_BYTES, need = 0, got = 0;
    for (int i = 0; i < 2; i++) {
        buf_reset(scratch);
        buf_reserve(scratch, want);
        if (!mapper->fs->read(mapper->fs, file->file, at, scratch->p, want, &got, err) ||
            !parse_chunk((const uint8_t *)scratch->p, got, encoding, bytes, &need, err))
            return false;
        if (need <= got)
            return true;
        want = need;
    }
    return err_set(err, ERR_CORRUPT, "head chunk reference past the end of file %u", file->number);
}

bool mapper_read(struct mapper *mapper, uint64_t ref, struct buf *scratch, uint8_t *encoding,
                 struct str *bytes, struct err *err)
{
    uint64_t at = ref & 0xffffffffu;
    size_t need = 0;
    mutex_lock(&mapper->lock);
    struct mapper_file *file = find_file(mapper, (uint32_t)(ref >> 32));
    if (!file || at < HEAD_HEADER_BYTES) {
        mutex_unlock(&mapper->lock);
        return err_set(err, ERR_CORRUPT, "head chunk file index %u does not exist on disk",
                       (unsigned)(ref >> 32));
    }

    bool ok = true;
    bool in_memory = !file->finished && at >= file->size;
    if (in_memory) {
        if (at - file->size >= mapper->pending.n)
            ok = err_set(err, ERR_CORRUPT, "head chunk reference past the end of file %u",
                         file->number);
        ok = ok && parse_chunk((const uint8_t *)mapper->pending.p + (at - file->size),
                               mapper->pending.n - (size_t)(at - file->size), encoding, bytes,
                               &need, err);
        buf_reset(scratch);
        /* Copy the chunk, because `pending` can change once the lock is released. */
        if (ok) {
            buf_str(scratch, *bytes);
            *bytes = buf_view(scratch);
        }
    } else if (file->finished && !file->map.p) {
        struct err ignored;
        /* If the file cannot be mapped, read_file() is used below. */
        if (!map_file(mapper, file, &ignored))
            file->map = (struct fs_map){ 0 };
    }

    /* Copy the mapping under the lock, because another reader may map the file at any time. */
    const struct fs_map map = file->map;
    mutex_unlock(&mapper->lock);
    if (in_memory)
        return ok;

    if (!map.p)
        return read_file(mapper, file, at, scratch, encoding, bytes, err);
    if (at >= map.n || !parse_chunk(map.p + at, map.n - (size_t)at, encoding, bytes, &need, err) ||
        need > map.n - at)
        return err_set(err, ERR_CORRUPT, "head chunk at %llu of file %u is corrupt",
                       (unsigned long long)at, file->number);
    return true;
}

/* ---- truncation ---- */

void mapper_truncate(struct mapper *mapper, uint32_t lowest)
{
    struct err ignored;
    if (mapper->read_only)
        return;

    mutex_lock(&mapper->lock);
    size_t n = 0;
    while (n < mapper->files_count && mapper->files[n]->number < lowest &&
           mapper->files[n]->finished)
        n++;
    if (n) {
        mapper->dropped = mem_realloc_array(mapper->dropped, mapper->dropped_count + n,
                                            sizeof(struct mapper_file *));
        for (size_t i = 0; i < n; i++) {
            /* If this fails, the next startup finds the file unreferenced, and it is removed
             * again. */
            (void)!mapper->fs->remove(mapper->fs, FILE_PATH(mapper, mapper->files[i]->number),
                                      &ignored);
            mapper->dropped[mapper->dropped_count++] = mapper->files[i];
            mapper->last_dropped = mapper->files[i]->number;
        }
        memmove(mapper->files, mapper->files + n,
                (mapper->files_count - n) * sizeof(struct mapper_file *));
        mapper->files_count -= n;
    }

    struct mapper_file *file = current_file(mapper);
    mapper->cut_next = file && file->size + mapper->pending.n > HEAD_HEADER_BYTES;
    mutex_unlock(&mapper->lock);
}

void mapper_free_dropped(struct mapper *mapper)
{
    mutex_lock(&mapper->lock);
    for (size_t i = 0; i < mapper->dropped_count; i++)
        file_free(mapper, mapper->dropped[i]);
    mapper->dropped_count = 0;
    mutex_unlock(&mapper->lock);
}
