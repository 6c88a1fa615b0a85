/* Writes version 2 of the index format, without the obsolete label index sections.
 *
 * - W1: Series are aligned to 16 bytes, and a series reference is the offset divided by 16.
 *   Postings lists are aligned to 4 bytes.
 * - W2: The list of all series comes first, under the empty name and value. The other lists follow
 *   in the order of their name and value symbols, which is byte order. Label names are symbols too.
 */
#include "tsdb/block/index/writer.h"

#include "base/bytes.h"
#include "base/mem.h"
#include "base/wire/crc.h"
#include "tsdb/block/bytes.h"
#include "tsdb/block/index/format_int.h"
#include "tsdb/block/index/sorter_int.h"

#define KEY_ALL 0 /* The key of a label pair is 1 + (name << 32 | value). */

bool index_writer_open(struct index_writer *w, struct fs *fs, struct str path, struct err *err)
{
    *w = (struct index_writer){ 0 };
    if (!file_out_open(&w->out, fs, path, err) ||
        !file_out_open(&w->spill, fs, path_set(&w->spill_path, "%.*s" SUFFIX_TMP, STR_ARG(path)),
                       err)) {
        index_writer_abandon(w);
        return false;
    }

    w->sorter = sorter_new(&w->spill);
    uint8_t header[INDEX_HEADER_BYTES];
    put_be32(header, INDEX_MAGIC);
    header[4] = INDEX_VERSION;
    file_out_append(&w->out, header, sizeof header);
    return true;
}

void index_writer_abandon(struct index_writer *w)
{
    file_out_abandon(&w->out);
    file_out_abandon(&w->spill);
    path_deinit(&w->spill_path);
    sorter_free(w->sorter);
    mem_free(w->last);
    buf_deinit(&w->scratch);
    *w = (struct index_writer){ 0 };
}

/* A section that is written incrementally. Its length is known in advance, and its checksum is
 * accumulated. */
struct section {
    struct index_writer *w;
    uint32_t crc;
};

/* Starts a section with `count` entries that take `bytes` in total. */
static struct section section_begin(struct index_writer *w, uint32_t count, uint64_t bytes)
{
    const uint64_t length = 4 + bytes;
    uint8_t header[8];
    if (length > UINT32_MAX && w->out.err.code == ERR_NONE)
        err_set(&w->out.err, ERR_LIMIT, "index: a section of %llu bytes is past 4 GiB",
                (unsigned long long)length);

    put_be32(header, (uint32_t)length);
    put_be32(header + 4, count);
    file_out_append(&w->out, header, sizeof header);
    return (struct section){ .w = w, .crc = crc32c(0, header + 4, 4) };
}

static void section_put(struct section *s, const void *p, size_t n)
{
    s->crc = crc32c(s->crc, p, n);
    file_out_append(&s->w->out, p, n);
}

static void section_end(struct section *s)
{
    uint8_t tail[4];
    put_be32(tail, s->crc);
    file_out_append(&s->w->out, tail, 4);
}

static void align(struct index_writer *w, unsigned to)
{
    static const uint8_t zeros[INDEX_SERIES_ALIGN];
    ASSERT(to <= sizeof zeros);
    size_t over = (size_t)(file_out_size(&w->out) % to);
    if (over)
        file_out_append(&w->out, zeros, to - over);
}

void index_writer_symbols(struct index_writer *w, const struct str *symbols, size_t n)
{
    ASSERT(w->symbols_at == 0); /* The symbols are written only once. */
    uint64_t length = 0;
    uint8_t number[UVARINT_MAX];
    w->symbols_count = u32_from_size(n);
    w->symbols = symbols;

    for (size_t i = 0; i < n; i++) {
        ASSERT_SLOW(i == 0 || str_cmp(symbols[i - 1], symbols[i]) < 0);
        length += uvarint_len(symbols[i].n) + symbols[i].n;
    }

    w->symbols_at = file_out_size(&w->out);
    struct section s = section_begin(w, w->symbols_count, length);
    for (size_t i = 0; i < n; i++) {
        section_put(&s, number, put_uvarint(number, symbols[i].n));
        section_put(&s, symbols[i].p, symbols[i].n);
    }
    section_end(&s);

    w->series_at = file_out_size(&w->out);
    w->series_end = w->series_at;
}

/* ---- Series ---- */

/* Returns false and sets `err` if the index or the spill file has had an error. */
static bool check_io_errors(const struct index_writer *w, struct err *err)
{
    const struct err *first = w->out.err.code != ERR_NONE ? &w->out.err : &w->spill.err;
    return first->code == ERR_NONE || err_copy(err, first);
}

/* Adds a series to the postings of its labels, and saves the labels for the next order check. */
static void add_postings(struct index_writer *w, const uint32_t *symbols, size_t labels_count,
                         uint32_t ref)
{
    w->last_count = 2 * labels_count;
    MEM_RESERVE(w->last, w->last_capacity, w->last_count);
    sorter_add(w->sorter, KEY_ALL, ref);
    for (size_t i = 0; i < w->last_count; i += 2) {
        w->last[i] = symbols[i];
        w->last[i + 1] = symbols[i + 1];
        sorter_add(w->sorter, 1 + ((uint64_t)symbols[i] << 32 | symbols[i + 1]), ref);
    }
}

/* Checks the order of series and chunks. The input can come from a corrupt block, so a violation is
 * an error and not an assertion. */
static bool check_series(const struct index_writer *w, const uint32_t *symbols, size_t labels_count,
                         const struct index_chunk *chunks, size_t chunks_count, struct err *err)
{
    for (size_t i = 0; i < chunks_count; i++) {
        if (chunks[i].maxt < chunks[i].mint || (i > 0 && chunks[i].mint <= chunks[i - 1].maxt))
            return err_set(err, ERR_CORRUPT, "index: chunks of a series are out of order");
    }

    size_t same = 0;
    while (same < 2 * labels_count && same < w->last_count && symbols[same] == w->last[same])
        same++;
    const bool ascends =
        same < 2 * labels_count && (same == w->last_count || w->last[same] < symbols[same]);
    return ascends || w->series_end == w->series_at ||
           err_set(err, ERR_CORRUPT, "index: series are out of order");
}

bool index_writer_series(struct index_writer *w, const uint32_t *symbols, size_t labels_count,
                         const struct index_chunk *chunks, size_t chunks_count, struct err *err)
{
    ASSERT(w->symbols_at != 0); /* The symbols must be written first. */
    struct buf *b = &w->scratch;
    uint8_t header[UVARINT_MAX];
    if (!check_series(w, symbols, labels_count, chunks, chunks_count, err))
        return false;

    buf_reset(b);
    buf_uvarint(b, labels_count);
    for (size_t i = 0; i < 2 * labels_count; i++) {
        ASSERT(symbols[i] < w->symbols_count);
        buf_uvarint(b, symbols[i]);
    }

    buf_uvarint(b, chunks_count);
    for (size_t i = 0; i < chunks_count; i++) {
        const struct index_chunk *c = &chunks[i];
        if (i == 0) {
            buf_varint(b, c->mint);
            buf_uvarint(b, (uint64_t)c->maxt - (uint64_t)c->mint);
            buf_uvarint(b, c->ref);
        } else {
            buf_uvarint(b, (uint64_t)c->mint - (uint64_t)chunks[i - 1].maxt);
            buf_uvarint(b, (uint64_t)c->maxt - (uint64_t)c->mint);
            buf_varint(b, (int64_t)(c->ref - chunks[i - 1].ref));
        }
    }

    align(w, INDEX_SERIES_ALIGN);
    uint64_t ref = file_out_size(&w->out) / INDEX_SERIES_ALIGN;
    if (ref > UINT32_MAX)
        return err_set(err, ERR_LIMIT, "index: past 64 GiB");

    file_out_append(&w->out, header, put_uvarint(header, b->n));
    size_t n = b->n;
    buf_be32(b, crc32c(0, b->p, n));
    file_out_append(&w->out, b->p, b->n);
    w->series_end = file_out_size(&w->out);

    add_postings(w, symbols, labels_count, (uint32_t)ref);
    return check_io_errors(w, err);
}

/* ---- Postings ---- */

/* Appends the offset table entry for the list that is written next to the spill file. */
static void spill_table_entry(struct index_writer *w, uint64_t key)
{
    struct buf *b = &w->scratch;
    buf_reset(b);
    buf_uvarint(b, 2);
    buf_uvarint_str(b, key == KEY_ALL ? STR_EMPTY : w->symbols[(key - 1) >> 32]);
    buf_uvarint_str(b, key == KEY_ALL ? STR_EMPTY : w->symbols[(key - 1) & UINT32_MAX]);
    buf_uvarint(b, file_out_size(&w->out));
    file_out_append(&w->spill, b->p, b->n);
    w->lists_count++;
}

static void write_postings(struct index_writer *w)
{
    uint64_t key;
    uint32_t count;
    align(w, 4);
    while (sorter_next(w->sorter, &key, &count)) {
        spill_table_entry(w, key);
        struct section s = section_begin(w, count, 4 * (uint64_t)count);
        for (struct str refs; (refs = sorter_refs(w->sorter)).n;)
            section_put(&s, refs.p, refs.n);
        section_end(&s);
    }
}

/* Writes the postings offset table by copying the spill file from offset `at` on. */
static void write_offset_table(struct index_writer *w, uint64_t at)
{
    char memory[8192];
    struct section s = section_begin(w, w->lists_count, file_out_size(&w->spill) - at);
    for (struct str fragment; (fragment = file_out_read(&w->spill, at, memory, sizeof memory)).n;
         at += fragment.n)
        section_put(&s, fragment.p, fragment.n);
    section_end(&s);
}

static void write_toc(struct index_writer *w, uint64_t table_at)
{
    uint8_t toc[INDEX_TOC_BYTES];
    put_be64(toc, w->symbols_at);
    put_be64(toc + 8, w->series_at);
    put_be64(toc + 16, w->series_end); /* The label indices are empty. */
    put_be64(toc + 24, table_at);      /* The label offset table is empty. */
    put_be64(toc + 32, w->series_end);
    put_be64(toc + 40, table_at);
    put_be32(toc + 48, crc32c(0, toc, 48));
    file_out_append(&w->out, toc, sizeof toc);
}

bool index_writer_finish(struct index_writer *w, struct err *err)
{
    sorter_sort(w->sorter);
    const uint64_t runs_end = file_out_size(&w->spill);
    write_postings(w);
    const uint64_t table_at = file_out_size(&w->out);
    write_offset_table(w, runs_end);
    write_toc(w, table_at);

    bool ok = check_io_errors(w, err);
    file_out_abandon(&w->spill);
    ok = ok && w->out.fs->remove(w->out.fs, buf_view(&w->spill_path.text), err) &&
         file_out_finish(&w->out, err);
    index_writer_abandon(w);
    return ok;
}
