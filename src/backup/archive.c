/* Writes and verifies backup archives. Headers have the ustar format of POSIX.1-2008 (see pax). A
 * number that does not fit into its octal field is stored in base 256, as GNU tar does. */
#include "backup/archive.h"

#include "base/mem.h"

#define MANIFEST_NAME "manifest.json"
#define SUMS_NAME     "SHA256SUMS"

enum {
    BLOCK_BYTES = 512,

    /* The offsets of the header fields. */
    MODE_AT = 100,
    UID_AT = 108,
    GID_AT = 116,
    SIZE_AT = 124,
    MTIME_AT = 136,
    CHECKSUM_AT = 148,
    TYPE_AT = 156,
    MAGIC_AT = 257,

    SHORT_FIELD_BYTES = 8,
    LONG_FIELD_BYTES = 12,
};

/* ---- Tar framing ---- */

static void put_number(unsigned char *field, size_t width, uint64_t value)
{
    if (value >> (3 * (width - 1)) == 0) {
        field[width - 1] = 0;
        for (size_t i = width - 1; i-- > 0; value >>= 3)
            field[i] = (unsigned char)('0' + (value & 7));
    } else {
        for (size_t i = width; i-- > 1; value >>= 8)
            field[i] = (unsigned char)value;
        field[0] = 0x80;
    }
}

static void write_header(struct buf *out, struct str name, uint64_t size_bytes, wall_ms modified)
{
    static const char magic[] = { 'u', 's', 't', 'a', 'r', 0, '0', '0' };
    unsigned char header[BLOCK_BYTES] = { 0 };
    ASSERT(name.n < MODE_AT); /* The manifest accepts only short names. */

    memcpy(header, name.p, name.n);
    put_number(header + MODE_AT, SHORT_FIELD_BYTES, 0600);
    put_number(header + UID_AT, SHORT_FIELD_BYTES, 0);
    put_number(header + GID_AT, SHORT_FIELD_BYTES, 0);
    put_number(header + SIZE_AT, LONG_FIELD_BYTES, size_bytes);
    put_number(header + MTIME_AT, LONG_FIELD_BYTES, modified > 0 ? (uint64_t)modified / 1000 : 0);
    header[TYPE_AT] = '0';
    memcpy(header + MAGIC_AT, magic, sizeof magic);

    /* The checksum counts its own field as spaces. */
    uint64_t sum = 0;
    memset(header + CHECKSUM_AT, ' ', SHORT_FIELD_BYTES);
    for (size_t i = 0; i < sizeof header; i++)
        sum += header[i];
    put_number(header + CHECKSUM_AT, SHORT_FIELD_BYTES - 1, sum);
    buf_append(out, header, sizeof header);
}

static size_t padding_bytes(uint64_t size_bytes)
{
    return (size_t)((BLOCK_BYTES - size_bytes % BLOCK_BYTES) % BLOCK_BYTES);
}

static void write_member(struct buf *out, struct str name, struct str contents, wall_ms modified)
{
    write_header(out, name, contents.n, modified);
    buf_str(out, contents);
    buf_fill(out, 0, padding_bytes(contents.n));
}

/* ---- Writer ---- */

/* Adds a line in the format of sha256sum. */
static void add_sum(struct backup_writer *w, const uint8_t digest[SHA256_BYTES], struct str name)
{
    for (size_t i = 0; i < SHA256_BYTES; i++)
        buf_printf(&w->sums, "%02x", digest[i]);
    buf_printf(&w->sums, "  %.*s\n", STR_ARG(name));
}

static void end_file(struct backup_writer *w, struct buf *out)
{
    const struct backup_file *file = &w->manifest->files[w->file++];
    uint8_t digest[SHA256_BYTES];
    hash_end(w->hash, digest);
    w->hash = NULL;
    add_sum(w, digest, file->name);
    buf_fill(out, 0, padding_bytes(file->size_bytes));
}

/* Starts the next file that has contents. If there is none, it completes the archive. */
static void begin_next_file(struct backup_writer *w, struct buf *out)
{
    const struct backup_manifest *m = w->manifest;
    while (w->file < m->files_count) {
        const struct backup_file *file = &m->files[w->file];
        write_header(out, file->name, file->size_bytes, m->created_at);
        w->hash = hash_sha256_start();
        w->left_bytes = file->size_bytes;
        if (w->left_bytes)
            return;
        end_file(w, out);
    }

    write_member(out, STR(SUMS_NAME), buf_view(&w->sums), m->created_at);
    buf_fill(out, 0, 2 * (size_t)BLOCK_BYTES);
}

/* Starts an archive with the given encoding of the manifest. */
static void begin_archive(struct backup_writer *w, const struct backup_manifest *m, struct str text,
                          struct buf *out)
{
    uint8_t digest[SHA256_BYTES];
    *w = (struct backup_writer){ .manifest = m };
    write_member(out, STR(MANIFEST_NAME), text, m->created_at);
    hash_sha256(text, digest);
    add_sum(w, digest, STR(MANIFEST_NAME));
    begin_next_file(w, out);
}

void backup_writer_init(struct backup_writer *w, const struct backup_manifest *m, struct buf *out)
{
    struct buf text = { 0 };
    backup_manifest_encode(m, &text);
    begin_archive(w, m, buf_view(&text), out);
    buf_deinit(&text);
}

/* Accounts for contents, and appends the framing that follows them. */
static void pass_contents(struct backup_writer *w, struct str bytes, struct buf *out)
{
    ASSERT(bytes.n > 0 && bytes.n <= w->left_bytes);
    hash_add(w->hash, bytes);
    w->left_bytes -= bytes.n;
    if (w->left_bytes == 0) {
        end_file(w, out);
        begin_next_file(w, out);
    }
}

void backup_writer_add(struct backup_writer *w, struct str bytes, struct buf *out)
{
    buf_str(out, bytes);
    pass_contents(w, bytes, out);
}

void backup_writer_deinit(struct backup_writer *w)
{
    uint8_t unused[SHA256_BYTES];
    if (w->hash)
        hash_end(w->hash, unused);
    buf_deinit(&w->sums);
    *w = (struct backup_writer){ 0 };
}

/* ---- Reader ---- */

struct backup_reader {
    struct backup_visitor visitor;
    struct arena arena;

    /* Collects the first header and the manifest, which together have head_bytes. */
    struct buf head;
    size_t head_bytes;

    struct backup_manifest manifest;
    struct backup_writer writer; /* Its manifest is NULL until the head has been read. */
    struct buf expected;         /* The framing that must precede the next contents. */
    size_t matched;              /* The length of the prefix of `expected` that has been read. */
    uint64_t offset;             /* The number of bytes that have been checked. */
};

struct backup_reader *backup_reader_new(const struct backup_visitor *visitor)
{
    struct backup_reader *r = MEM_NEW(struct backup_reader);
    r->visitor = *visitor;
    r->head_bytes = BLOCK_BYTES;
    arena_init(&r->arena, ARENA_NO_LIMIT); /* BACKUP_MANIFEST_BYTES_MAX bounds its size. */
    return r;
}

void backup_reader_free(struct backup_reader *r)
{
    if (!r)
        return;
    backup_writer_deinit(&r->writer);
    buf_deinit(&r->head);
    buf_deinit(&r->expected);
    arena_deinit(&r->arena);
    mem_free(r);
}

/* Describes a difference from the expected framing at r->matched, and returns false. */
static bool report_mismatch(const struct backup_reader *r, struct err *err)
{
    const struct backup_writer *w = &r->writer;

    /* Only the padding and the end marker follow the checksums. */
    const size_t sums_tail_bytes = w->sums.n + padding_bytes(w->sums.n) + 2 * (size_t)BLOCK_BYTES;
    const size_t unread_bytes = r->expected.n - r->matched;
    if (w->left_bytes == 0 && unread_bytes <= sums_tail_bytes) {
        struct str rest = str_from(buf_view(&w->sums), sums_tail_bytes - unread_bytes), line;
        if (rest.n && str_split(&rest, '\n', &line)) {
            line = str_of(w->sums.p, (size_t)(line.p - w->sums.p) + line.n);
            return err_set(err, ERR_CORRUPT, "file \"%.*s\" does not match its checksum",
                           STR_ARG(str_from(line, str_rfind_byte(line, ' ') + 1)));
        }
    }

    return err_set(err, ERR_CORRUPT,
                   "the archive is corrupt or was modified: its tar structure differs from the "
                   "manifest at byte %llu",
                   (unsigned long long)r->offset);
}

/* Removes the expected framing from the front of *bytes, as far as both reach. */
static bool match_framing(struct backup_reader *r, struct str *bytes, struct err *err)
{
    for (; bytes->n && r->matched < r->expected.n; *bytes = str_from(*bytes, 1)) {
        if (bytes->p[0] != r->expected.p[r->matched])
            return report_mismatch(r, err);
        r->matched++;
        r->offset++;
    }
    return true;
}

/* Takes the size of the manifest from the first header. The other fields are compared later. */
static bool read_first_header(struct backup_reader *r, struct err *err)
{
    if (memcmp(r->head.p, MANIFEST_NAME, sizeof MANIFEST_NAME) != 0)
        return err_set(err, ERR_CORRUPT,
                       "not a backup archive: expected an uncompressed tar file that starts "
                       "with " MANIFEST_NAME);

    uint64_t size = 0;
    for (const char *digit = r->head.p + SIZE_AT; digit < r->head.p + MTIME_AT - 1; digit++) {
        if (*digit < '0' || *digit > '7')
            return err_set(err, ERR_CORRUPT, MANIFEST_NAME " has an invalid size");
        size = size * 8 + (uint64_t)(*digit - '0');
    }
    if (size == 0 || size > BACKUP_MANIFEST_BYTES_MAX)
        return err_set(err, ERR_CORRUPT, MANIFEST_NAME " is empty or exceeds %zu bytes",
                       BACKUP_MANIFEST_BYTES_MAX);

    r->head_bytes += (size_t)size;
    return true;
}

static bool read_manifest(struct backup_reader *r, struct err *err)
{
    struct str head = buf_view(&r->head);
    const struct str text = str_from(head, BLOCK_BYTES);
    if (!backup_manifest_decode(&r->arena, text, &r->manifest, err))
        return err_wrap(err, MANIFEST_NAME);

    begin_archive(&r->writer, &r->manifest, text, &r->expected);
    return match_framing(r, &head, err) && r->visitor.manifest(r->visitor.arg, &r->manifest, err);
}

static bool read_head(struct backup_reader *r, struct str *bytes, struct err *err)
{
    const struct str chunk = str_sub(*bytes, 0, r->head_bytes - r->head.n);
    buf_str(&r->head, chunk);
    *bytes = str_from(*bytes, chunk.n);

    if (r->head.n < r->head_bytes)
        return true;
    return r->head.n == BLOCK_BYTES ? read_first_header(r, err) : read_manifest(r, err);
}

static bool read_contents(struct backup_reader *r, struct str *bytes, struct err *err)
{
    struct backup_writer *w = &r->writer;
    if (w->left_bytes == 0)
        return err_set(err, ERR_CORRUPT, "unexpected data follows the end of the archive");

    const struct backup_file *file = &r->manifest.files[w->file];
    const struct str chunk =
        str_of(bytes->p, bytes->n < w->left_bytes ? bytes->n : (size_t)w->left_bytes);
    if (!r->visitor.contents(r->visitor.arg, file, file->size_bytes - w->left_bytes, chunk, err))
        return false;

    buf_reset(&r->expected);
    r->matched = 0;
    pass_contents(w, chunk, &r->expected);
    r->offset += chunk.n;
    *bytes = str_from(*bytes, chunk.n);
    return true;
}

bool backup_reader_feed(struct backup_reader *r, struct str bytes, struct err *err)
{
    bool ok = true;
    while (ok && bytes.n) {
        if (!r->writer.manifest)
            ok = read_head(r, &bytes, err);
        else if (r->matched < r->expected.n)
            ok = match_framing(r, &bytes, err);
        else
            ok = read_contents(r, &bytes, err);
    }
    return ok;
}

bool backup_reader_finish(const struct backup_reader *r, struct err *err)
{
    if (r->writer.manifest && r->writer.left_bytes == 0 && r->matched == r->expected.n)
        return true;
    return err_set(err, ERR_CORRUPT, "the archive is truncated after %llu bytes",
                   (unsigned long long)(r->writer.manifest ? r->offset : r->head.n));
}
