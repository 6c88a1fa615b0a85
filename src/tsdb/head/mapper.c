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

static void file_free(struct mapper *m, struct mapper_file *f)
{
    if (f->map.p)
        m->fs->unmap(m->fs, &f->map);
    if (f->file)
        m->fs->close(m->fs, f->file);
    mem_free(f);
}

/* Appends an entry for an empty file to the list. */
static struct mapper_file *add_file(struct mapper *m, uint32_t number)
{
    ASSERT(m->files_count == 0 || m->files[m->files_count - 1]->finished); /* M1 */
    ASSERT(m->pending.n == 0); /* Pending bytes would belong to the previous file (M1). */
    struct mapper_file *f = MEM_NEW(struct mapper_file);
    f->number = number;
    f->size = HEAD_HEADER_BYTES;
    m->files = mem_realloc_array(m->files, m->files_count + 1, sizeof(struct mapper_file *));
    m->files[m->files_count++] = f;
    return f;
}

static bool map_file(struct mapper *m, struct mapper_file *f, struct err *err)
{
    ASSERT(f->finished); /* M1 */
    return f->map.p || m->fs->map(m->fs, f->file, &f->map, err);
}

/* ---- opening ---- */

static int by_number(const void *x, const void *y)
{
    const struct mapper_file *const *a = x, *const *b = y;
    return (*a)->number<(*b)->number ? -1 : (*a)->number>(*b)->number;
}

static bool is_temporary_name(struct str name)
{
    uint32_t number;
    return str_ends(name, STR(SUFFIX_TMP)) &&
           name_number(str_sub(name, 0, name.n - strlen(SUFFIX_TMP)), &number);
}

static bool list_files(struct mapper *m, struct err *err)
{
    struct buf names = { 0 };
    struct str rest, name;
    uint32_t number;
    bool ok = m->fs->list(m->fs, buf_view(&m->dir.text), &names, err);

    for (rest = buf_view(&names); ok && names_next(&rest, &name);) {
        struct str p = PATH("%.*s/%.*s", STR_ARG(buf_view(&m->dir.text)), STR_ARG(name));
        if (!m->read_only && is_temporary_name(name))
            ok = m->fs->remove(m->fs, p, err);
        if (!name_number(name, &number))
            continue;
        struct mapper_file *f = add_file(m, number);
        f->finished = true;
        ok = m->fs->open(m->fs, p, FS_READ, &f->file, err) &&
             m->fs->size(m->fs, f->file, &f->size, err);
    }

    mem_sort(m->files, m->files_count, sizeof(struct mapper_file *), by_number);
    buf_deinit(&names);
    return ok;
}

/* Removes the last file if it was created but its header was never written. */
static bool remove_headerless_file(struct mapper *m, struct err *err)
{
    uint8_t magic[4] = { 0 };
    size_t got = 0;
    if (m->files_count == 0)
        return true;

    struct mapper_file *last = m->files[m->files_count - 1];
    ASSERT(!m->read_only);
    bool ok = m->fs->read(m->fs, last->file, 0, magic, sizeof magic, &got, err);
    if (ok && (got < sizeof magic || get_be32(magic) == 0)) {
        m->files_count--;
        ok = m->fs->remove(m->fs, FILE_PATH(m, last->number), err);
        file_free(m, last);
    }
    return ok;
}

static bool check_order(const struct mapper *m, struct err *err)
{
    for (size_t i = 1; i < m->files_count; i++) {
        uint32_t a = m->files[i - 1]->number, b = m->files[i]->number;
        struct str dir = buf_view(&m->dir.text);
        if (b != a + 1)
            return err_set(err, ERR_CORRUPT,
                           "found unsequential head chunk files %.*s/%06u (index: %u) and "
                           "%.*s/%06u (index: %u)",
                           STR_ARG(dir), a, a, STR_ARG(dir), b, b);
    }
    return true;
}

static bool check_size(const struct mapper *m, const struct mapper_file *f, struct err *err)
{
    return f->size >= HEAD_HEADER_BYTES ||
           err_set(err, ERR_CORRUPT, "%s: invalid head chunk file header: invalid size",
                   FILE_PATH(m, f->number).p);
}

static bool check_header(struct mapper *m, const struct mapper_file *f, struct err *err)
{
    struct str p = FILE_PATH(m, f->number);
    uint8_t head[HEAD_HEADER_BYTES] = { 0 };
    size_t got = 0;

    if (!check_size(m, f, err) || !m->fs->read(m->fs, f->file, 0, head, sizeof head, &got, err))
        return false;
    if (get_be32(head) != HEAD_MAGIC)
        return err_set(err, ERR_CORRUPT, "%.*s: invalid magic number %x", STR_ARG(p),
                       get_be32(head));
    return head[4] == HEAD_VERSION ||
           err_set(err, ERR_CORRUPT, "%.*s: invalid chunk format version %d", STR_ARG(p), head[4]);
}

/* Validates the files at startup. A file that is too short for its header is an error, as in
 * Prometheus. A read-only mapper also checks the header; otherwise replay deletes corrupt files
 * later. */
static bool check_files(struct mapper *m, struct err *err)
{
    for (size_t i = 0; i < m->files_count; i++)
        if (!(m->read_only ? check_header(m, m->files[i], err) : check_size(m, m->files[i], err)))
            return false;
    return true;
}

bool mapper_open(struct mapper *m, struct fs *fs, struct str dir, bool read_only, struct err *err)
{
    *m = (struct mapper){
        .fs = fs, .cut_next = true, .file_bytes = MAPPER_FILE_BYTES_MAX, .read_only = read_only
    };
    mutex_init(&m->lock);
    path_set(&m->dir, "%.*s", STR_ARG(dir));

    if (read_only && !fs_exists(fs, dir))
        return true;
    if ((read_only || fs->mkdir(fs, dir, err)) && list_files(m, err) &&
        (read_only || remove_headerless_file(m, err)) && check_order(m, err) && check_files(m, err))
        return true;
    mapper_close(m);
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

static bool walk_file(const struct mapper_file *f, mapped_visit *visit, void *arg, struct err *err)
{
    const uint8_t *p = f->map.p;
    size_t n = f->map.n, at = HEAD_HEADER_BYTES;
    while (at < n) {
        if (n - at < CHUNK_META_MAX || all_zero(p + at, CHUNK_PREFIX_BYTES)) {
            if (all_zero(p + at, n - at))
                return true;
            return err_set(err, ERR_CORRUPT, "head chunk file has some unread data");
        }

        struct cursor c = cursor_of(p + at, n - at);
        struct mapped_chunk k = { .ref = (uint64_t)f->number << 32 | at };
        k.series_ref = take_be64(&c);
        k.mint = (int64_t)take_be64(&c);
        k.maxt = (int64_t)take_be64(&c);
        uint8_t encoding = get_u8(&c);
        uint64_t size = take_uvarint(&c);
        struct str bytes = take_bytes(&c, size);
        size_t length = (size_t)(c.p - (p + at));
        uint32_t want = take_be32(&c);

        if (c.bad || bytes.n < 2)
            return err_set(err, ERR_CORRUPT, "head chunk file ends inside a chunk");
        uint32_t got = crc32c(0, p + at, length);
        if (got != want)
            return err_set(err, ERR_CORRUPT, "checksum mismatch expected:%x, actual:%x", want, got);

        k.encoding = encoding & (uint8_t)~OUT_OF_ORDER_BIT;
        k.out_of_order = encoding & OUT_OF_ORDER_BIT;
        visit(arg, &k);
        at += length + 4;
    }
    return true;
}

bool mapper_walk(struct mapper *m, mapped_visit *visit, void *arg, uint32_t *bad, struct err *err)
{
    bool ok = true;
    for (size_t i = 0; ok && i < m->files_count; i++) {
        struct mapper_file *f = m->files[i];
        ok = check_header(m, f, err) && map_file(m, f, err) && walk_file(f, visit, arg, err);

        /* The walk has made the whole file resident, but queries read few of its chunks. */
        if (ok && m->fs->forget)
            m->fs->forget(m->fs, &f->map, 0, f->map.n);
        if (!ok) {
            *bad = f->number;
            err_wrap(err, "iterate on on-disk chunks: corruption in head chunk file %.*s",
                     STR_ARG(FILE_PATH(m, f->number)));
        }
    }
    return ok;
}

bool mapper_remove_from(struct mapper *m, uint32_t number, struct err *err)
{
    ASSERT(m->pending.n == 0); /* This runs at startup, before any chunk is written. */
    bool ok = true;
    while (ok && m->files_count && m->files[m->files_count - 1]->number >= number) {
        struct mapper_file *f = m->files[--m->files_count];
        ok = m->read_only || m->fs->remove(m->fs, FILE_PATH(m, f->number), err);
        file_free(m, f);
    }
    return ok;
}

/* ---- writing ---- */

static struct mapper_file *current_file(const struct mapper *m)
{
    struct mapper_file *f = m->files_count ? m->files[m->files_count - 1] : NULL;
    return f && !f->finished ? f : NULL;
}

static bool flush(struct mapper *m, struct err *err)
{
    struct mapper_file *f = current_file(m);
    if (!f || m->pending.n == 0)
        return true;
    ASSERT(f->file != NULL); /* Callers create the file before they flush. */
    m->stalled = !m->fs->write(m->fs, f->file, f->size, m->pending.p, m->pending.n, err);
    if (m->stalled) {
        m->skip = RETRY_SKIP;
        return false;
    }

    f->size += m->pending.n;
    buf_reset(&m->pending);
    atomic_store_explicit(&m->pending_bytes, 0, memory_order_relaxed);
    return true;
}

/* Returns the next file number. The number of a dropped file is not reused, so chunk references only
 * increase while the mapper is open. */
static uint32_t next_number(const struct mapper *m)
{
    return (m->files_count ? m->files[m->files_count - 1]->number : m->last_dropped) + 1;
}

/* Creates a file with its header and makes it durable under its final name (M2). On failure, the
 * file is removed again. */
static bool create_file(struct mapper *m, uint32_t number, struct fs_file **file, struct err *err)
{
    ASSERT(!m->read_only);
    uint8_t head[HEAD_HEADER_BYTES] = { 0 };
    struct err ignored;
    struct fs *fs = m->fs;
    struct str final = FILE_PATH(m, number);
    struct str tmp_path = PATH("%.*s" SUFFIX_TMP, STR_ARG(final));

    put_be32(head, HEAD_MAGIC);
    head[4] = HEAD_VERSION;
    *file = NULL;

    bool ok = fs_mkdir_all(fs, buf_view(&m->dir.text), err) &&
              fs->open(fs, tmp_path, FS_READ | FS_WRITE | FS_CREATE | FS_TRUNCATE, file, err) &&
              fs->write(fs, *file, 0, head, sizeof head, err) && fs->sync(fs, *file, err) &&
              fs->rename(fs, tmp_path, final, err) && fs->sync_dir(fs, buf_view(&m->dir.text), err);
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
static bool rotate_file(struct mapper *m, struct err *err)
{
    struct mapper_file *old = current_file(m);
    uint32_t number = next_number(m);
    struct fs_file *file;

    if (m->read_only || !flush(m, err) || (old && !m->fs->sync(m->fs, old->file, err)))
        return false;
    if (!create_file(m, number, &file, err))
        return false;

    if (old)
        old->finished = true;
    add_file(m, number)->file = file;
    m->cut_next = false;
    return true;
}

uint64_t mapper_write(struct mapper *m, const struct mapped_chunk *c, struct str bytes)
{
    ASSERT(!(c->encoding & OUT_OF_ORDER_BIT));
    struct err ignored = { 0 };

    mutex_lock(&m->lock);
    struct mapper_file *f = current_file(m);
    bool over = f && f->size + m->pending.n + bytes.n + CHUNK_META_MAX > m->file_bytes;
    if (!f || ((m->cut_next || over) && !m->stalled)) {
        if (!rotate_file(m, &ignored) && !f) {
            /* No file can be created. The chunk is buffered for a file that mapper_flush() creates
             * later. */
            add_file(m, next_number(m));
            m->stalled = true;
        }
        f = current_file(m);
    }

    ASSERT(f->size >= HEAD_HEADER_BYTES); /* M2 */
    struct buf *b = &m->pending;
    uint64_t ref = (uint64_t)f->number << 32 | (f->size + b->n);
    size_t from = b->n;
    buf_be64(b, c->series_ref);
    buf_be64(b, (uint64_t)c->mint);
    buf_be64(b, (uint64_t)c->maxt);
    buf_byte(b, (char)(c->encoding | (c->out_of_order ? OUT_OF_ORDER_BIT : 0)));
    buf_uvarint_str(b, bytes);
    buf_be32(b, crc32c(0, b->p + from, b->n - from));
    atomic_store_explicit(&m->pending_bytes, b->n, memory_order_relaxed);

    if (b->n >= MAPPER_BUFFER_BYTES && (!m->stalled || m->skip-- == 0) && f->file)
        flush(m, &ignored);
    mutex_unlock(&m->lock);
    return ref;
}

bool mapper_flush(struct mapper *m, struct err *err)
{
    if (m->read_only)
        return true;
    mutex_lock(&m->lock);
    struct mapper_file *f = current_file(m);
    bool ok = !f || ((f->file || create_file(m, f->number, &f->file, err)) && flush(m, err));
    mutex_unlock(&m->lock);
    return ok;
}

bool mapper_sync(struct mapper *m, struct err *err)
{
    ASSERT(!m->read_only);
    if (!mapper_flush(m, err))
        return false;
    mutex_lock(&m->lock);
    const struct mapper_file *f = current_file(m);
    bool ok = !f || m->fs->sync(m->fs, f->file, err);
    mutex_unlock(&m->lock);
    return ok;
}

bool mapper_watch(struct mapper *m)
{
    ASSERT(!m->read_only);

    /* The marker is a valid header followed by one invalid byte (M5). */
    uint8_t mark[HEAD_HEADER_BYTES + 1] = { [4] = HEAD_VERSION, [HEAD_HEADER_BYTES] = 0xff };
    bool removed = false, truncated = false;
    put_be32(mark, HEAD_MAGIC);

    for (size_t i = 0;; i++) {
        struct fs_stat st;
        struct err err = { 0 };
        mutex_lock(&m->lock);
        const struct mapper_file f = i < m->files_count ? *m->files[i] : (struct mapper_file){ 0 };
        mutex_unlock(&m->lock);
        if (!f.file)
            break;

        struct str p = FILE_PATH(m, f.number);
        if (m->fs->stat(m->fs, p, &st, &err)
                ? st.size_bytes >= f.size || st.size_bytes == sizeof mark
                : err.code != ERR_NOT_FOUND)
            continue;

        *(err.code == ERR_NOT_FOUND ? &removed : &truncated) = true;
        log_error("Head chunk file was removed or truncated, the next startup will restore its "
                  "samples from the WAL",
                  LOG_STR("file", p));
        if (!fs_mkdir_all(m->fs, buf_view(&m->dir.text), &err) ||
            !fs_replace_file(m->fs, p, str_of((const char *)mark, sizeof mark), &err))
            log_error("Failed to mark head chunk file as corrupt", LOG_ERR(&err));
    }
    return removed && !truncated;
}

void mapper_close(struct mapper *m)
{
    struct err ignored = { 0 };
    (void)!mapper_flush(m, &ignored); /* Chunks that are lost here are still in the WAL. */

    mapper_free_dropped(m);
    for (size_t i = 0; i < m->files_count; i++)
        file_free(m, m->files[i]);
    mem_free(m->files);
    mem_free(m->dropped);
    buf_deinit(&m->pending);
    path_deinit(&m->dir);
    mutex_deinit(&m->lock);
    m->files = m->dropped = NULL;
    m->files_count = 0;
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

static struct mapper_file *find_file(const struct mapper *m, uint32_t number)
{
    for (size_t i = 0; i < m->files_count; i++) {
        if (m->files[i]->number == number)
            return m->files[i];
    }
    for (size_t i = 0; i < m->dropped_count; i++) {
        if (m->dropped[i]->number == number)
            return m->dropped[i];
    }
    return NULL;
}

/* Reads a chunk with read(2), from the open file or one that could not be mapped. A large chunk
 * takes a second read. */
static bool read_file(struct mapper *m, struct mapper_file *f, uint64_t at, struct buf *scratch,
                      uint8_t *encoding, struct str *bytes, struct err *err)
{
    size_t want = READ_BYTES, need = 0, got = 0;
    for (int i = 0; i < 2; i++) {
        buf_reset(scratch);
        buf_reserve(scratch, want);
        if (!m->fs->read(m->fs, f->file, at, scratch->p, want, &got, err) ||
            !parse_chunk((const uint8_t *)scratch->p, got, encoding, bytes, &need, err))
            return false;
        if (need <= got)
            return true;
        want = need;
    }
    return err_set(err, ERR_CORRUPT, "head chunk reference past the end of file %u", f->number);
}

bool mapper_read(struct mapper *m, uint64_t ref, struct buf *scratch, uint8_t *encoding,
                 struct str *bytes, struct err *err)
{
    uint64_t at = ref & 0xffffffffu;
    size_t need = 0;
    mutex_lock(&m->lock);
    struct mapper_file *f = find_file(m, (uint32_t)(ref >> 32));
    if (!f || at < HEAD_HEADER_BYTES) {
        mutex_unlock(&m->lock);
        return err_set(err, ERR_CORRUPT, "head chunk file index %u does not exist on disk",
                       (unsigned)(ref >> 32));
    }

    bool ok = true, in_memory = !f->finished && at >= f->size;
    if (in_memory) {
        if (at - f->size >= m->pending.n)
            ok = err_set(err, ERR_CORRUPT, "head chunk reference past the end of file %u",
                         f->number);
        ok = ok && parse_chunk((const uint8_t *)m->pending.p + (at - f->size),
                               m->pending.n - (size_t)(at - f->size), encoding, bytes, &need, err);
        buf_reset(scratch);
        if (ok) {
            buf_str(scratch, *bytes);
            *bytes = buf_view(scratch);
        }
    } else if (f->finished && !f->map.p) {
        struct err ignored;
        if (!map_file(m, f, &ignored))
            f->map = (struct fs_map){ 0 };
    }

    /* Copy the mapping under the lock, because another reader may map the file at any time. */
    const struct fs_map map = f->map;
    mutex_unlock(&m->lock);
    if (in_memory)
        return ok;

    if (!map.p)
        return read_file(m, f, at, scratch, encoding, bytes, err);
    if (at >= map.n || !parse_chunk(map.p + at, map.n - (size_t)at, encoding, bytes, &need, err) ||
        need > map.n - at)
        return err_set(err, ERR_CORRUPT, "head chunk at %llu of file %u is corrupt",
                       (unsigned long long)at, f->number);
    return true;
}

/* ---- truncation ---- */

void mapper_truncate(struct mapper *m, uint32_t lowest)
{
    struct err ignored;
    if (m->read_only)
        return;

    mutex_lock(&m->lock);
    size_t n = 0;
    while (n < m->files_count && m->files[n]->number < lowest && m->files[n]->finished)
        n++;
    if (n) {
        m->dropped =
            mem_realloc_array(m->dropped, m->dropped_count + n, sizeof(struct mapper_file *));
        for (size_t i = 0; i < n; i++) {
            /* If this fails, the next startup finds the file unreferenced, and it is removed again.
             */
            (void)!m->fs->remove(m->fs, FILE_PATH(m, m->files[i]->number), &ignored);
            m->dropped[m->dropped_count++] = m->files[i];
            m->last_dropped = m->files[i]->number;
        }
        memmove(m->files, m->files + n, (m->files_count - n) * sizeof(struct mapper_file *));
        m->files_count -= n;
    }

    struct mapper_file *f = current_file(m);
    m->cut_next = f && f->size + m->pending.n > HEAD_HEADER_BYTES;
    mutex_unlock(&m->lock);
}

void mapper_free_dropped(struct mapper *m)
{
    mutex_lock(&m->lock);
    for (size_t i = 0; i < m->dropped_count; i++)
        file_free(m, m->dropped[i]);
    m->dropped_count = 0;
    mutex_unlock(&m->lock);
}
