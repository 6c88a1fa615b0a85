/* Writes and verifies backup archives. Headers have the ustar format of POSIX.1-2008 (see pax). A
 * number that does not fit into its octal field is stored in base 256, as GNU tar does. */
#include "backup/archive.h"

#include "base/mem.h"
#include "base/minmax.h"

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

/* Fills a header field with octal digits and a NUL or, if they do not fit, with the marker 0x80 and
 * big-endian bytes. */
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
    header[TYPE_AT] = '0'; /* A regular file. */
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
static void add_sum(struct backup_writer *writer, const uint8_t digest[SHA256_BYTES],
                    struct str name)
{
    for (size_t i = 0; i < SHA256_BYTES; i++)
        buf_printf(&writer->sums, "%02x", digest[i]);
    buf_printf(&writer->sums, "  %.*s\n", STR_ARG(name));
}

static void end_file(struct backup_writer *writer, struct buf *out)
{
    const struct backup_file *file = &writer->manifest->files[writer->file++];
    uint8_t digest[SHA256_BYTES];
    hash_end(writer->hash, digest);
    writer->hash = NULL;
    add_sum(writer, digest, file->name);
    buf_fill(out, 0, padding_bytes(file->size_bytes));
}

/* Starts the next file that has contents. If there is none, it completes the archive. */
static void begin_next_file(struct backup_writer *writer, struct buf *out)
{
    const struct backup_manifest *manifest = writer->manifest;
    while (writer->file < manifest->files_count) {
        const struct backup_file *file = &manifest->files[writer->file];
        write_header(out, file->name, file->size_bytes, manifest->created_at);
        writer->hash = hash_sha256_start();
        writer->left_bytes = file->size_bytes;
        if (writer->left_bytes)
            return;
        end_file(writer, out);
    }

    write_member(out, STR(SUMS_NAME), buf_view(&writer->sums), manifest->created_at);
    buf_fill(out, 0, 2 * (size_t)BLOCK_BYTES);
}

/* Starts an archive with the given encoding of the manifest. */
static void begin_archive(struct backup_writer *writer, const struct backup_manifest *manifest,
                          struct str text, struct buf *out)
{
    uint8_t digest[SHA256_BYTES];
    *writer = (struct backup_writer){ .manifest = manifest };
    write_member(out, STR(MANIFEST_NAME), text, manifest->created_at);
    hash_sha256(text, digest);
    add_sum(writer, digest, STR(MANIFEST_NAME));
    begin_next_file(writer, out);
}

void backup_writer_init(struct backup_writer *writer, const struct backup_manifest *manifest,
                        struct buf *out)
{
    struct buf text = { 0 };
    backup_manifest_encode(manifest, &text);
    begin_archive(writer, manifest, buf_view(&text), out);
    buf_deinit(&text);
}

/* Accounts for contents, and appends the framing that follows them. */
static void pass_contents(struct backup_writer *writer, struct str bytes, struct buf *out)
{
    ASSERT(bytes.n > 0 && bytes.n <= writer->left_bytes);
    hash_add(writer->hash, bytes);
    writer->left_bytes -= bytes.n;
    if (writer->left_bytes == 0) {
        end_file(writer, out);
        begin_next_file(writer, out);
    }
}

void backup_writer_add(struct backup_writer *writer, struct str bytes, struct buf *out)
{
    buf_str(out, bytes);
    pass_contents(writer, bytes, out);
}

void backup_writer_deinit(struct backup_writer *writer)
{
    uint8_t unused[SHA256_BYTES];
    if (writer->hash)
        hash_end(writer->hash, unused);
    buf_deinit(&writer->sums);
    *writer = (struct backup_writer){ 0 };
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
    struct backup_reader *reader = MEM_NEW(struct backup_reader);
    reader->visitor = *visitor;
    reader->head_bytes = BLOCK_BYTES;
    arena_init(&reader->arena, ARENA_NO_LIMIT); /* BACKUP_MANIFEST_BYTES_MAX bounds its size. */
    return reader;
}

void backup_reader_free(struct backup_reader *reader)
{
    if (!reader)
        return;
    backup_writer_deinit(&reader->writer);
    buf_deinit(&reader->head);
    buf_deinit(&reader->expected);
    arena_deinit(&reader->arena);
    mem_free(reader);
}

/* Describes a difference from the expected framing at reader->matched, and returns false. */
static bool report_mismatch(const struct backup_reader *reader, struct err *err)
{
    const struct backup_writer *writer = &reader->writer;

    /* Only the padding and the end marker follow the checksums. */
    const size_t sums_tail_bytes =
        writer->sums.n + padding_bytes(writer->sums.n) + 2 * (size_t)BLOCK_BYTES;
    const size_t unread_bytes = reader->expected.n - reader->matched;

    /* If the difference is in SHA256SUMS, name the file on whose line it is. */
    if (writer->left_bytes == 0 && unread_bytes <= sums_tail_bytes) {
        struct str rest = str_from(buf_view(&writer->sums), sums_tail_bytes - unread_bytes), line;
        if (rest.n && str_split(&rest, '\n', &line)) {
            /* The difference may be inside the name, so search from the end of its line. */
            line = str_of(writer->sums.p, (size_t)(line.p - writer->sums.p) + line.n);
            return err_set(err, ERR_CORRUPT, "file \"%.*s\" does not match its checksum",
                           STR_ARG(str_from(line, str_rfind_byte(line, ' ') + 1)));
        }
    }

    return err_set(err, ERR_CORRUPT,
                   "the archive is corrupt or was modified: its tar structure differs from the "
                   "manifest at byte %llu",
                   (unsigned long long)reader->offset);
}

/* Removes the expected framing from the front of *bytes, as far as both reach. */
static bool match_framing(struct backup_reader *reader, struct str *bytes, struct err *err)
{
    for (; bytes->n && reader->matched < reader->expected.n; *bytes = str_from(*bytes, 1)) {
        if (bytes->p[0] != reader->expected.p[reader->matched])
            return report_mismatch(reader, err);
        reader->matched++;
        reader->offset++;
    }
    return true;
}

/* Takes the size of the manifest from the first header. The other fields are compared later. */
static bool read_first_header(struct backup_reader *reader, struct err *err)
{
    if (memcmp(reader->head.p, MANIFEST_NAME, sizeof MANIFEST_NAME) != 0)
        return err_set(err, ERR_CORRUPT,
                       "not a backup archive: expected an uncompressed tar file that starts "
                       "with " MANIFEST_NAME);

    uint64_t size = 0;
    for (const char *digit = reader->head.p + SIZE_AT; digit < reader->head.p + MTIME_AT - 1;
         digit++) {
        if (*digit < '0' || *digit > '7')
            return err_set(err, ERR_CORRUPT, MANIFEST_NAME " has an invalid size");
        size = size * 8 + (uint64_t)(*digit - '0');
    }
    if (size == 0 || size > BACKUP_MANIFEST_BYTES_MAX)
        return err_set(err, ERR_CORRUPT, MANIFEST_NAME " is empty or exceeds %zu bytes",
                       BACKUP_MANIFEST_BYTES_MAX);

    reader->head_bytes += (size_t)size;
    return true;
}

static bool read_manifest(struct backup_reader *reader, struct err *err)
{
    struct str head = buf_view(&reader->head);
    const struct str text = str_from(head, BLOCK_BYTES);
    if (!backup_manifest_decode(&reader->arena, text, &reader->manifest, err))
        return err_wrap(err, MANIFEST_NAME);

    begin_archive(&reader->writer, &reader->manifest, text, &reader->expected);
    return match_framing(reader, &head, err) &&
           reader->visitor.manifest(reader->visitor.arg, &reader->manifest, err);
}

/* Collects the start of the archive in two stages: the first tar header, and then the manifest,
 * whose size that header states. */
static bool read_head(struct backup_reader *reader, struct str *bytes, struct err *err)
{
    const struct str chunk = str_sub(*bytes, 0, reader->head_bytes - reader->head.n);
    buf_str(&reader->head, chunk);
    *bytes = str_from(*bytes, chunk.n);

    if (reader->head.n < reader->head_bytes)
        return true;
    return reader->head.n == BLOCK_BYTES ? read_first_header(reader, err)
                                         : read_manifest(reader, err);
}

static bool read_contents(struct backup_reader *reader, struct str *bytes, struct err *err)
{
    struct backup_writer *writer = &reader->writer;
    if (writer->left_bytes == 0)
        return err_set(err, ERR_CORRUPT, "unexpected data follows the end of the archive");

    const struct backup_file *file = &reader->manifest.files[writer->file];
    const struct str chunk = str_of(bytes->p, (size_t)min_u64(bytes->n, writer->left_bytes));
    if (!reader->visitor.contents(reader->visitor.arg, file, file->size_bytes - writer->left_bytes,
                                  chunk, err))
        return false;

    buf_reset(&reader->expected);
    reader->matched = 0;
    pass_contents(writer, chunk, &reader->expected);
    reader->offset += chunk.n;
    *bytes = str_from(*bytes, chunk.n);
    return true;
}

bool backup_reader_feed(struct backup_reader *reader, struct str bytes, struct err *err)
{
    bool ok = true;
    while (ok && bytes.n) {
        if (!reader->writer.manifest)
            ok = read_head(reader, &bytes, err);
        else if (reader->matched < reader->expected.n)
            ok = match_framing(reader, &bytes, err);
        else
            ok = read_contents(reader, &bytes, err);
    }
    return ok;
}

bool backup_reader_finish(const struct backup_reader *reader, struct err *err)
{
    if (reader->writer.manifest && reader->writer.left_bytes == 0 &&
        reader->matched == reader->expected.n)
        return true;
    return err_set(err, ERR_CORRUPT, "the archive is truncated after %llu bytes",
                   (unsigned long long)(reader->writer.manifest ? reader->offset : reader->head.n));
}
