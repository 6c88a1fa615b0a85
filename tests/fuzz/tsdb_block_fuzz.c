/* Modifies the index and chunks of a valid block and recomputes the checksums at their original
 * positions. The block must be rejected or be queryable. Merging it with a valid block must fail or
 * produce a block that opens.
 *
 * The input is a list of four-byte edits: the file and the high byte of the offset, the low byte of
 * the offset, the operation, and the operand. */
#include "base/bytes.h"
#include "base/mem.h"
#include "base/wire/crc.h"
#include "lib/memfs.h"
#include "tsdb/block/bytes.h"
#include "tsdb/block/compact.h"
#include "tsdb/block/index/format_int.h"
#include "tsdb/tools.h"

#include <stdio.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define SERIES        12
#define CHECKSUMS_MAX 256
#define START_MS      INT64_C(1700006400000)

struct checksum { /* a checksum at `at` over [from, at) */
    uint32_t from, at;
};

struct file {
    struct buf bytes;
    struct checksum checksums[CHECKSUMS_MAX];
    size_t checksums_count;
};
static struct file index_file, chunk_file;
static struct buf meta_json;

/* Appends 130 samples, 15 s apart, to each series. The series are named m0 to m2 and numbered by
 * the label n, and every second one has z="same". The first two change from floats to
 * histograms. */
static void append_all(struct appender *app)
{
    static const struct histogram_span spans[] = { { 1, 2 }, { 2, 1 } };
    for (int k = 0; k < SERIES; k++) {
        char number[4], name[8];
        series_ref ref = 0;
        snprintf(number, sizeof number, "%d", k);
        snprintf(name, sizeof name, "m%d", k % 3);
        struct label pairs[] = { { STR("__name__"), str_c(name) },
                                 { STR("n"), str_c(number) },
                                 { STR("z"), STR("same") } };
        struct labels labels = { pairs, ARRAY_LEN(pairs) - (size_t)(k % 2) };
        for (int i = 0; i < 130; i++) {
            int64_t t = START_MS + i * 15000 + k, deltas[] = { i, 1, -1 };
            struct int_histogram histogram = { .schema = 1,
                                               .count = (uint64_t)(3 * i + 1),
                                               .sum = i };
            histogram.positive = (struct int_side){
                .spans = spans, .spans_count = 2, .deltas = deltas, .deltas_count = 3
            };
            enum append_status status =
                k < 2 && i > 1 ? append_histogram(app, &ref, &labels, t, &histogram, NULL)
                               : append_sample(app, &ref, &labels, t, i * k);
            ASSERT(status == APPEND_OK || status == APPEND_BAD_HISTOGRAM);
        }
    }
}

static void add_checksum(struct file *file, uint64_t from, uint64_t at)
{
    ASSERT(file->checksums_count < CHECKSUMS_MAX && at + 4 <= file->bytes.n);
    ASSERT(crc32c(0, file->bytes.p + from, at - from) == get_be32(file->bytes.p + at));
    file->checksums[file->checksums_count++] = (struct checksum){ (uint32_t)from, (uint32_t)at };
}

/* Records a section (big-endian 32-bit length, data, checksum) and returns its end offset. */
static uint64_t add_section(struct file *file, uint64_t at)
{
    uint64_t end = at + 4 + get_be32(file->bytes.p + at);
    add_checksum(file, at + 4, end);
    return end + 4;
}

/* Records the positions of the checksums in a valid index, so that they can be recomputed after
 * edits. */
static void find_index_checksums(struct file *file)
{
    const char *p = file->bytes.p;
    uint64_t toc = file->bytes.n - INDEX_TOC_BYTES;

    /* The table of contents has the offset of each section. */
    const uint64_t symbols_at = get_be64(p + toc);
    const uint64_t series_at = get_be64(p + toc + 8);
    const uint64_t label_indices_at = get_be64(p + toc + 16);
    const uint64_t label_table_at = get_be64(p + toc + 24);
    const uint64_t postings_at = get_be64(p + toc + 32);
    const uint64_t postings_table_at = get_be64(p + toc + 40);

    add_section(file, symbols_at);
    for (uint64_t at = series_at; at < label_indices_at;) {
        at = (at + INDEX_SERIES_ALIGN - 1) / INDEX_SERIES_ALIGN * INDEX_SERIES_ALIGN;
        struct cursor cursor = cursor_of(p + at, toc - at);
        uint64_t length = take_uvarint(&cursor);
        if (length == 0)
            break;
        uint64_t from = (uint64_t)((const char *)cursor.p - p);
        add_checksum(file, from, from + length);
        at = from + length + 4;
    }

    for (uint64_t at = postings_at; at + 8 <= label_table_at || at + 8 <= postings_table_at;) {
        at = (at + 3) / 4 * 4;
        if (at == label_table_at || at == postings_table_at)
            break;
        at = add_section(file, at);
    }
    add_section(file, postings_table_at);
    add_checksum(file, toc, toc + INDEX_TOC_BYTES - 4);
}

/* Records the position of each chunk's checksum. After the 8-byte file header, a chunk is a varint
 * length, an encoding byte, the data, and a CRC of the last two. */
static void find_chunk_checksums(struct file *file)
{
    for (uint64_t at = 8; at < file->bytes.n;) {
        struct cursor cursor = cursor_of(file->bytes.p + at, file->bytes.n - at);
        uint64_t length = take_uvarint(&cursor), from = file->bytes.n - cursor_left(&cursor);
        add_checksum(file, from, from + 1 + length);
        at = from + 1 + length + 4;
    }
}

/* Builds the block that every input modifies, and stores its files in index_file, chunk_file and
 * meta_json. */
static void build_valid_block(void)
{
    struct memfs *disk = memfs_new();
    struct rng rng;
    struct arena arena;
    struct err err = { 0 };
    struct appender *app = NULL;
    struct tsdb_block_info info;
    char path[64];

    rng_seed(&rng, 1);
    arena_init(&arena, ARENA_NO_LIMIT);
    struct tsdb_builder *builder =
        tsdb_builder_new(memfs_fs(disk), STR("d"), 7200000, START_MS, &rng, &err);
    ASSERT(builder != NULL && tsdb_builder_appender(builder, &app, &err));

    append_all(app);
    ASSERT(append_commit(app, &err) && tsdb_builder_finish(builder, &arena, &info, &err) &&
           info.samples > 0);

    snprintf(path, sizeof path, "d/%.*s/index", STR_ARG(info.ulid));
    ASSERT(memfs_get(disk, str_c(path), &index_file.bytes));
    snprintf(path, sizeof path, "d/%.*s/chunks/000001", STR_ARG(info.ulid));
    ASSERT(memfs_get(disk, str_c(path), &chunk_file.bytes));

    snprintf(path, sizeof path, "d/%.*s/meta.json", STR_ARG(info.ulid));
    ASSERT(memfs_get(disk, str_c(path), &meta_json));
    find_index_checksums(&index_file);
    find_chunk_checksums(&chunk_file);
    arena_deinit(&arena);
    memfs_free(disk);
}

static void edit(struct file *file, struct buf *bytes, size_t at, uint8_t operation,
                 uint8_t operand)
{
    uint8_t *p = (uint8_t *)bytes->p;
    at %= bytes->n;
    switch (operation % 4) {
    case 0:
        p[at] = operand;
        break;
    case 1:
        p[at] = (uint8_t)(p[at] + (int8_t)operand);
        break;
    case 2:
        p[at] ^= (uint8_t)(1u << operand % 8);
        break;
    default: /* Copy bytes from another offset. */
        for (size_t i = 0; i < (operand & 7u) && at + i < bytes->n; i++)
            p[at + i] = (uint8_t)file->bytes.p[(at + operand + i) % bytes->n];
    }
}

static void write_with_new_checksums(struct memfs *disk, const char *path, const struct file *file,
                                     struct buf *bytes)
{
    for (size_t i = 0; i < file->checksums_count; i++) {
        const struct checksum *checksum = &file->checksums[i];
        put_be32(bytes->p + checksum->at,
                 crc32c(0, bytes->p + checksum->from, checksum->at - checksum->from));
    }
    memfs_put(disk, str_c(path), buf_view(bytes));
}

static bool count_chunk_bytes(void *arg, const struct encoded_chunk *chunk, struct err *err)
{
    (void)err;
    *(uint64_t *)arg += chunk->bytes.n;
    return true;
}

/* Reads the samples, chunks and labels that one matcher selects. The block may be corrupt, so any
 * call may fail, but none may crash. */
static void query_block(struct block *block, enum match_op op, struct str name, struct str value)
{
    struct arena arena;
    struct err err = { 0 };
    struct columns columns = { 0 };
    struct series_set *set;
    struct series *series = NULL;
    struct strs list;
    struct matcher matcher = { .op = op, .name = name, .value = value };
    struct matchers matchers = { &matcher, 1 };
    uint64_t bytes = 0;
    arena_init(&arena, 64u << 20);

    if (op == MATCH_RE || op == MATCH_NRE)
        matcher.re = regex_compile(value, REGEX_ANCHORED | REGEX_DOTALL, &err);
    struct querier *querier = block_querier(block, &arena, START_MS, START_MS + 1200000);
    bool ok = querier_select(querier, &matchers, NULL, &set, &err);
    for (int i = 0; ok && i < 10000; i++) {
        ok = series_set_next(set, &series, &err);
        if (!ok || !series)
            break;
        columns_reset(&columns);
        ok = series_read(series, START_MS, START_MS + 1200000, &columns, &err) &&
             series_chunks(series, START_MS + 100000, START_MS + 300000, count_chunk_bytes, &bytes,
                           &err);
    }

    if (querier_label_values(querier, STR("n"), &matchers, 0, &list, &err) &&
        querier_label_names(querier, &matchers, 3, &list, &err) &&
        querier_label_values(querier, STR("__name__"), NULL, 0, &list, &err) &&
        querier_label_names(querier, NULL, 0, &list, &err)) {
        /* every one of them may fail instead */
    }
    querier_close(querier);
    if (matcher.re)
        regex_release(matcher.re);
    columns_deinit(&columns);
    arena_deinit(&arena);
}

/* Compacts the modified block with the valid one. If that writes a block, the block must open. */
static void merge(struct memfs *disk, struct block *bad, struct block *good)
{
    struct block *blocks[] = { bad, good };
    struct block_meta meta = { 0 };
    struct err err = { 0 };
    struct ulid name;
    bool written;

    ASSERT(ulid_parse(STR("01ARZ3NDEKTSV4RRFFQ69G5FAV"), &name));
    compact_meta(blocks, 2, &name, &meta);
    if (compact_blocks(memfs_fs(disk), STR("d"), blocks, 2, &meta, NULL, &written, &err) &&
        written) {
        struct block *block = block_open(memfs_fs(disk), STR("d/01ARZ3NDEKTSV4RRFFQ69G5FAV"), &err);
        ASSERT(block != NULL);
        block_release(block);
    }
    block_meta_deinit(&meta);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct memfs *disk = memfs_new();
    struct buf index = { 0 }, chunks = { 0 };
    struct err err = { 0 };
    if (meta_json.n == 0)
        build_valid_block();
    buf_str(&index, buf_view(&index_file.bytes));
    buf_str(&chunks, buf_view(&chunk_file.bytes));
    for (size_t i = 0; i + 4 <= size && i < 64; i += 4) {
        const bool edits_chunks = data[i] & 0x80;
        const size_t offset = get_be16(data + i) & 0x7fff;
        const uint8_t operation = data[i + 2], operand = data[i + 3];
        if (edits_chunks)
            edit(&chunk_file, &chunks, offset, operation, operand);
        else
            edit(&index_file, &index, offset, operation, operand);
    }

    write_with_new_checksums(disk, "d/bad/index", &index_file, &index);
    write_with_new_checksums(disk, "d/bad/chunks/000001", &chunk_file, &chunks);
    memfs_put(disk, STR("d/bad/meta.json"), buf_view(&meta_json));
    memfs_put(disk, STR("d/good/index"), buf_view(&index_file.bytes));
    memfs_put(disk, STR("d/good/chunks/000001"), buf_view(&chunk_file.bytes));
    memfs_put(disk, STR("d/good/meta.json"), buf_view(&meta_json));
    struct block *bad = block_open(memfs_fs(disk), STR("d/bad"), &err),
                 *good = block_open(memfs_fs(disk), STR("d/good"), &err);
    ASSERT(good != NULL);

    if (bad) {
        query_block(bad, MATCH_RE, STR("__name__"), STR(".+"));
        query_block(bad, MATCH_RE, STR("n"), STR("1.*"));
        query_block(bad, MATCH_NE, STR("z"), STR("same"));
        query_block(bad, MATCH_EQ, STR("n"), STR("7"));
        merge(disk, bad, good);
        block_release(bad);
    }
    block_release(good);
    memfs_free(disk);
    buf_deinit(&index);
    buf_deinit(&chunks);
    return 0;
}
