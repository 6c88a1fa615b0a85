/* Lists, reads and repairs WAL segments.
 *
 * - L1: A record never spans segments. A segment that ends inside a page reads as if zeros followed
 *   up to the end of the page. The read buffer is padded with them, so the parser needs no special
 *   case.
 * - L2: A fragment of type 0 starts zero padding that extends to the page boundary. Any other byte
 *   in it is corruption.
 * - L3: record_end is the end of the last complete record in the current segment. A repair keeps
 *   the data before it. */
#include "tsdb/wal/wal_int.h"

#include "base/bytes.h"
#include "base/mem.h"
#include "base/wire/crc.h"
#include "base/wire/snappy.h"
#include "base/wire/zstd.h"

#define WAL_READ_BYTES (8u * WAL_PAGE_BYTES)

enum fragment { FRAGMENT_PAD, FRAGMENT_FULL, FRAGMENT_FIRST, FRAGMENT_MIDDLE, FRAGMENT_LAST };

/* ---- segments ---- */

static int compare_numbers(const void *x, const void *y)
{
    uint32_t a = *(const uint32_t *)x, b = *(const uint32_t *)y;
    return a < b ? -1 : a > b;
}

bool wal_segments_list_with_gaps(struct fs *fs, struct str dir, struct wal_segments *out,
                                 struct err *err)
{
    struct buf names = { 0 };
    struct str rest, name;
    struct err cause = { 0 };
    uint32_t number;
    *out = (struct wal_segments){ 0 };

    if (!fs->list(fs, dir, &names, &cause)) {
        buf_deinit(&names);
        return cause.code == ERR_NOT_FOUND || err_copy(err, &cause);
    }

    for (rest = buf_view(&names); names_next(&rest, &name);) {
        if (!name_number(name, &number))
            continue;
        out->v = mem_realloc_array(out->v, out->n + 1, sizeof *out->v);
        out->v[out->n++] = number;
    }
    buf_deinit(&names);

    mem_sort(out->v, out->n, sizeof *out->v, compare_numbers);
    return true;
}

bool wal_segments_list(struct fs *fs, struct str dir, struct wal_segments *out, struct err *err)
{
    if (!wal_segments_list_with_gaps(fs, dir, out, err))
        return false;
    for (size_t i = 1; i < out->n; i++) {
        if (out->v[i] != out->v[i - 1] + 1) {
            wal_segments_deinit(out);
            return err_set(err, ERR_CORRUPT, "get segment range: segments are not sequential");
        }
    }
    return true;
}

void wal_segments_deinit(struct wal_segments *s)
{
    mem_free(s->v);
    *s = (struct wal_segments){ 0 };
}

/* ---- reading ---- */

/* Closes the current segment and opens the next at `offset`. After the last one, r->file is NULL.
 */
static bool next_segment(struct wal_reader *r, uint64_t offset, struct err *err)
{
    ASSERT(!r->in_record); /* L1 */
    if (r->file)
        r->fs->close(r->fs, r->file);
    r->file = NULL;
    if (r->next_segment > r->last_segment)
        return true;

    uint32_t number = r->next_segment++;
    if (!r->fs->open(r->fs, WAL_SEGMENT_PATH(r->dir, number), FS_READ, &r->file, err))
        return err_wrap(err, "open WAL segment: %u", number);

    r->segment = number;
    r->offset = r->record_end = offset;
    wal_reader_refresh(r);
    return true;
}

bool wal_reader_open(struct wal_reader *r, struct fs *fs, struct str dir, uint32_t first,
                     uint32_t last, uint64_t offset, struct err *err)
{
    *r = (struct wal_reader){ .fs = fs, .dir = dir, .next_segment = first, .last_segment = last };
    if (!next_segment(r, offset, err))
        return false;
    r->page = mem_alloc(WAL_READ_BYTES + WAL_PAGE_BYTES);
    return true;
}

void wal_reader_close(struct wal_reader *r)
{
    if (r->file)
        r->fs->close(r->fs, r->file);
    mem_free(r->page);
    buf_deinit(&r->joined);
    buf_deinit(&r->plain);
    r->file = NULL;
    r->page = NULL;
}

void wal_reader_refresh(struct wal_reader *r)
{
    r->buffer_at = r->offset;
    r->buffer_n = 0;
    r->file_ended = false;
}

/* Makes n bytes at r->offset available at *p, and sets *have to the number of buffered bytes, which
 * is less than n only at the end of the segment. The n bytes must not cross a page boundary. */
static bool peek(struct wal_reader *r, size_t n, const uint8_t **p, size_t *have, struct err *err)
{
    ASSERT(r->offset >= r->buffer_at && n <= WAL_PAGE_BYTES - r->offset % WAL_PAGE_BYTES);
    uint64_t end = r->buffer_at + r->buffer_n;
    if (r->offset + n > end && !r->file_ended) {
        size_t got = 0;
        if (!r->fs->read(r->fs, r->file, r->offset, r->page, WAL_READ_BYTES, &got, err))
            return false;
        r->file_ended = got < WAL_READ_BYTES;
        size_t pad = got && r->file_ended ? (size_t)(-(r->offset + got) % WAL_PAGE_BYTES) : 0;
        memset(r->page + got, 0, pad);
        r->buffer_at = r->offset;
        r->buffer_n = got + pad;
        end = r->buffer_at + r->buffer_n;
    }

    *have = r->offset < end ? (size_t)(end - r->offset) : 0;
    *p = r->page + (r->offset < end ? r->offset - r->buffer_at : 0);
    return true;
}

static bool report_corruption(struct wal_reader *r, struct err *err, const char *fmt, ...)
    PRINTF_LIKE(3, 4);
static bool report_corruption(struct wal_reader *r, struct err *err, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    err_vset(err, ERR_CORRUPT, fmt, ap);
    va_end(ap);
    return err_wrap(err, "corruption in segment %s at %llu", WAL_SEGMENT_PATH(r->dir, r->segment).p,
                    (unsigned long long)r->offset);
}

/* Skips to the next page, and fails if the rest of this page is not zero. */
static bool skip_padding(struct wal_reader *r, size_t left, struct err *err)
{
    const uint8_t *p;
    size_t have;
    if (!peek(r, left, &p, &have, err))
        return false;
    size_t n = have < left ? have : left;

    for (size_t i = 0; i < n; i++) {
        if (p[i] != 0) {
            r->offset += left;
            return report_corruption(r, err, "unexpected non-zero byte in padded page");
        }
    }
    r->offset += n;
    return true;
}

/* Reads the fragment at r->offset; `left` is the number of bytes to the end of the page. If the
 * fragment completes a record, sets *whole and returns the record in *record. */
static bool read_fragment(struct wal_reader *r, size_t left, bool *whole, struct str *record,
                          struct err *err)
{
    ASSERT(left >= WAL_FRAGMENT_HEADER);
    const uint8_t *p;
    size_t have;
    if (!peek(r, left, &p, &have, err))
        return false;

    /* The buffer is padded to a full page (L1), so the file must have been truncated while it was
     * being read. */
    if (have < left)
        return report_corruption(r, err, "last record is torn");

    unsigned type = p[0] & 7u;
    size_t n = get_be16(p + 1);
    uint32_t want = get_be32(p + 3);
    if (type > FRAGMENT_LAST)
        return report_corruption(r, err, "unexpected record type %u", type);
    if (n > left - WAL_FRAGMENT_HEADER)
        return report_corruption(r, err, "invalid record size %zu", n);

    uint32_t got = crc32c(0, p + WAL_FRAGMENT_HEADER, n);
    if (got != want) {
        r->offset += WAL_FRAGMENT_HEADER + n;
        return report_corruption(r, err, "unexpected checksum %x, expected %x", got, want);
    }

    bool first = type == FRAGMENT_FULL || type == FRAGMENT_FIRST;
    if (first && r->in_record)
        return report_corruption(r, err, "unexpected %s record",
                                 type == FRAGMENT_FULL ? "full" : "first");
    if (!first && !r->in_record)
        return report_corruption(r, err, "unexpected %s record, dropping buffer",
                                 type == FRAGMENT_LAST ? "last" : "middle");

    struct str data = str_of((const char *)p + WAL_FRAGMENT_HEADER, n);
    r->offset += WAL_FRAGMENT_HEADER + n;
    *whole = type == FRAGMENT_FULL || type == FRAGMENT_LAST;
    if (first) {
        r->record_at = r->offset - WAL_FRAGMENT_HEADER - n;
        r->compression = p[0] & (WAL_SNAPPY | WAL_ZSTD);
        buf_reset(&r->joined);
    }
    r->in_record = !*whole;

    if (type == FRAGMENT_FULL) {
        *record = data;
        return true;
    }
    buf_str(&r->joined, data);
    *record = buf_view(&r->joined);
    return true;
}

uint8_t wal_reader_type(const struct wal_reader *r, struct str packed)
{
    uint8_t type = 0;
    if (r->compression == WAL_PLAIN && packed.n)
        return (uint8_t)packed.p[0];
    return r->compression == WAL_SNAPPY && snappy_first_byte(packed, &type) ? type : 0;
}

bool wal_reader_unpack(struct wal_reader *r, struct str *record, struct err *err)
{
    struct err cause = { 0 };
    bool ok = true;
    if (r->compression == 0 || record->n == 0)
        return true;

    buf_reset(&r->plain);
    if (r->compression & WAL_SNAPPY)
        ok = snappy_decode(*record, WAL_RECORD_BYTES_MAX, &r->plain, &cause);
    else
        ok = zstd_decode(*record, WAL_RECORD_BYTES_MAX, &r->plain, &cause);
    if (!ok)
        return report_corruption(r, err, "%s", cause.text);
    *record = buf_view(&r->plain);
    return true;
}

bool wal_reader_next_packed(struct wal_reader *r, struct str *packed, bool *got, struct err *err)
{
    const uint8_t *p;
    size_t have;
    bool whole = false;
    *got = false;
    while (r->file) {
        size_t left = WAL_PAGE_BYTES - (size_t)(r->offset % WAL_PAGE_BYTES);
        if (!peek(r, 1, &p, &have, err))
            return false;
        if (have == 0) { /* The end of the segment has been reached. */
            if (r->in_record)
                return report_corruption(r, err, "last record is torn");
            if (!next_segment(r, 0, err))
                return false;
            continue;
        }

        if ((p[0] & 7) == FRAGMENT_PAD || left < WAL_FRAGMENT_HEADER) {
            if (!skip_padding(r, left, err))
                return false;
            continue;
        }

        if (!read_fragment(r, left, &whole, packed, err))
            return false;
        if (!whole)
            continue;

        r->record_end = r->offset;
        ASSERT(r->record_at < r->record_end); /* L1, L3 */
        *got = true;
        return true;
    }
    return true;
}

bool wal_reader_next(struct wal_reader *r, struct str *record, bool *got, struct err *err)
{
    uint64_t before = r->record_end;
    uint32_t segment = r->segment;
    if (!wal_reader_next_packed(r, record, got, err))
        return false;
    if (!*got || wal_reader_unpack(r, record, err))
        return true;

    /* A record that cannot be decompressed is corrupt, so a repair must not keep it. */
    r->record_end = segment == r->segment ? before : 0;
    *got = false;
    return false;
}

/* ---- repair ---- */

static bool remove_later_segments(struct fs *fs, struct str dir, uint32_t segment, struct err *err)
{
    struct buf names = { 0 };
    struct str rest, name;
    uint32_t number;
    bool ok = fs->list(fs, dir, &names, err);
    for (rest = buf_view(&names); ok && names_next(&rest, &name);) {
        if (name_number(name, &number) && number > segment)
            ok = fs->remove(fs, PATH("%.*s/%.*s", STR_ARG(dir), STR_ARG(name)), err);
    }
    buf_deinit(&names);
    return ok;
}

bool wal_repair(struct fs *fs, struct str dir, uint32_t segment, uint64_t record_end,
                struct err *err)
{
    struct fs_file *f = NULL;
    bool ok = remove_later_segments(fs, dir, segment, err) &&
              fs->open(fs, WAL_SEGMENT_PATH(dir, segment), FS_READ | FS_WRITE, &f, err) &&
              fs->truncate(fs, f, record_end, err) && fs->sync(fs, f, err) &&
              fs->sync_dir(fs, dir, err);
    if (f)
        fs->close(fs, f);
    return ok;
}
