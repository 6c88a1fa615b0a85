/* Builds samples, chunks, indexes and blocks from text, and prints them in the same notation.
 *
 * - Samples are TIME=VALUE: "10=1.5 20=stale 30=histogram(2) 40=gauge-float-histogram(3)". The
 *   number of a histogram is its count. The hint ",not-reset" appears only in output.
 * - Chunks are separated by bars: "10=1 20=2|30=3".
 * - Series are listed in label order: "a=1,b=2: 10=1|20=2; a=2: 10=5". */
#ifndef TOCSIN_TESTS_UNIT_TSDB_BLOCK_TEXT_FIXTURE_H
#define TOCSIN_TESTS_UNIT_TSDB_BLOCK_TEXT_FIXTURE_H

#include "unit/tsdb/block/fixture.h"

#include "base/wire/crc.h"
#include "tsdb/block/block.h"
#include "tsdb/block/bytes.h"
#include "tsdb/block/rechunk.h"

/* Parses samples such as "10=1.5 20=histogram(2)". The caller deinitializes the result. */
static inline struct raw_samples samples_of(struct str text)
{
    struct raw_samples s = { 0 };
    for (struct str word, t; next_fragment(&text, ' ', &word) && str_split(&word, '=', &t);) {
        struct raw_sample x = { .t = integer(t) };
        const char *hint = cut_prefix(&word, "gauge-") ? "gauge" : "";
        const bool is_integer_histogram = cut_prefix(&word, "histogram(");
        const bool is_float_histogram = cut_prefix(&word, "float-histogram(");
        const struct str value = cut_before(&word, ")");
        const struct str histogram = text_of("%s count=%.*s positive(offset=0)=[%.*s]", hint,
                                             STR_ARG(value), STR_ARG(value));
        if (is_integer_histogram)
            x.h = int_histogram_of(histogram);
        else if (is_float_histogram)
            x.fh = histogram_of(histogram);
        else
            x.v = f64_bits(number(value));
        raw_samples_push(&s, &x);
    }
    return s;
}

static inline const char *shown_samples(const struct raw_samples *s)
{
    struct buf b = { 0 };
    for (const struct raw_sample *x = s->v; x < s->v + s->n; x++) {
        buf_printf(&b, "%s%lld=", b.n ? " " : "", (long long)x->t);
        if (!x->h && !x->fh) {
            show_number(&b, f64_from_bits(x->v));
            continue;
        }

        const enum counter_reset_hint hint = x->h ? x->h->hint : x->fh->hint;
        buf_c(&b, hint == RESET_GAUGE ? "gauge-" : "");
        buf_c(&b, x->h ? "histogram(" : "float-histogram(");
        show_number(&b, x->h ? (double)x->h->count : x->fh->count);
        buf_c(&b, hint == RESET_NO ? "),not-reset" : ")");
    }
    return taken(&b);
}

/* Prints the floats and then the histograms. */
static inline const char *shown_columns(const struct columns *c)
{
    struct raw_samples s = { 0 };
    for (size_t i = 0; i < c->n; i++)
        raw_samples_push(&s, &(struct raw_sample){ .t = c->t[i], .v = f64_bits(c->v[i]) });
    for (size_t i = 0; i < c->hn; i++)
        raw_samples_push(&s, &(struct raw_sample){ .t = c->ht[i], .fh = c->h[i] });
    const char *text = shown_samples(&s);
    raw_samples_deinit(&s);
    return text;
}

static inline struct chunk_list chunks_of(struct str text)
{
    struct chunk_list l = { .arena = &w.arena };
    for (struct str one; next_fragment(&text, '|', &one);) {
        struct raw_samples s = samples_of(one);
        assert_true(raw_encode(&s, (struct raw_limits){ 0 }, chunk_list_add, &l, &w.err));
        raw_samples_deinit(&s);
    }
    return l;
}

static inline struct encoded_chunk chunk_of(const char *text)
{
    struct chunk_list l = chunks_of(str_c(text));
    assert_int_equal(l.n, 1);
    const struct encoded_chunk c = l.v[0];
    chunk_list_deinit(&l);
    return c;
}

/* A chunk_visit that appends to a struct buf. A chunk's times are those of its samples. */
static inline bool show_chunk(void *text, const struct encoded_chunk *c, struct err *err)
{
    struct buf *b = text;
    struct raw_samples s = { 0 };
    assert_true(raw_decode(c, INT64_MIN, INT64_MAX, NULL, &w.arena, &s, err));
    assert_true(s.n > 0 && c->mint == s.v[0].t && c->maxt == s.v[s.n - 1].t);
    buf_printf(b, "%s%s", b->n && b->p[b->n - 1] != ' ' ? "|" : "", shown_samples(&s));
    raw_samples_deinit(&s);
    return true;
}

/* A chunk_visit that fails after the number of chunks in *left. */
static inline bool take_few(void *left, const struct encoded_chunk *c, struct err *err)
{
    (void)c;
    return (*(size_t *)left)-- > 0 || err_set(err, ERR_LIMIT, "enough");
}

/* ---- Handwritten indexes ---- */

/* The bytes of each section, without lengths and checksums. "|" separates series and lists. */
struct index_parts {
    uint8_t version;
    size_t series_align;
    const char *symbols, *series, *lists, *table;
};

#define SMALL_SYMBOLS "00000004 01 'a' 01 'b' 01 'x' 01 'y'"
#define SMALL_SERIES  "01 00 02  02 01 02 08 02 04 03 | 02 00 03 01 02  01 14 00 20"
#define SMALL_LISTS                                                                                \
    "00000002 00000002 00000003 | 00000001 00000002 | 00000001 00000003 | 00000001 00000003"
#define SMALL_TABLE                                                                                \
    "00000004  02 00 00 40  02 01 'a' 01 'x' 54  02 01 'a' 01 'y' 64  02 01 'b' 01 'x' 74"

/* Offset 32 has {a="x"} with the chunks -1..1 (reference 8) and 3..7 (reference 6). Offset 48 has
 * {a="y", b="x"} with 10..10 (reference 32). The postings start at 64 and the offset table at 132.
 */
#define SMALL_INDEX { 2, 16, SMALL_SYMBOLS, SMALL_SERIES, SMALL_LISTS, SMALL_TABLE }

/* Pads b to a multiple of `align`, and appends the length, the bytes and the CRC-32C of `text`,
 * which is in the notation of bytes_of(). */
static inline void put_summed(struct buf *b, struct str text, size_t align,
                              void (*put_length)(struct buf *b, uint64_t n))
{
    const struct str bytes = bytes_of(arena_cstr(&w.arena, text));
    buf_fill(b, 0, (align - b->n % align) % align);
    put_length(b, bytes.n);
    buf_str(b, bytes);
    buf_be32(b, crc32c(0, bytes.p, bytes.n));
}

static inline void put_section_length(struct buf *b, uint64_t n)
{
    buf_be32(b, (uint32_t)n);
}

/* Assembles an index file from its parts, adding the header, lengths, checksums and the table of
 * contents. */
static inline struct str index_of(struct index_parts x)
{
    struct buf b = { 0 };
    buf_be32(&b, 0xBAAAD700);
    buf_byte(&b, (char)x.version);
    put_summed(&b, str_c(x.symbols), 1, put_section_length);
    const size_t series_at = b.n;
    for (struct str rest = str_c(x.series), one; next_fragment(&rest, '|', &one);)
        put_summed(&b, one, x.series_align, uvarint_write);
    const size_t series_end = b.n;
    for (struct str rest = str_c(x.lists), one; next_fragment(&rest, '|', &one);)
        put_summed(&b, one, 4, put_section_length);
    const size_t toc[] = { 5, series_at, series_end, b.n, series_end, b.n };
    put_summed(&b, str_c(x.table), 1, put_section_length);
    for (size_t i = 0; i < ARRAY_LEN(toc); i++)
        buf_be64(&b, toc[i]);
    buf_be32(&b, crc32c(0, b.p + b.n - 48, 48));
    return arena_str_take(&w.arena, &b);
}

/* ---- blocks ---- */

static inline struct ulid ulid_of(char last)
{
    struct ulid u = { "0000000000000000000000000?" };
    u.text[ULID_TEXT - 1] = last;
    return u;
}
#define ULID(last) "0000000000000000000000000" last

/* Writes the block "d/ULID" from series such as "a=1: 10=1|20=2; a=2: 10=5". The first pass
 * collects the symbols, and the second writes the series. On failure, returns false and sets
 * w.err. */
static inline bool write_block(struct block_meta *meta, const char *text, bool *written)
{
    struct block_writer x;
    struct str *symbols = arena_alloc_array(&w.arena, strlen(text), sizeof *symbols);
    size_t n = 0;
    for (struct str all = str_c(text), series, labels;
         next_fragment(&all, ';', &series) && str_split(&series, ':', &labels);)
        for (struct str pair; next_fragment(&labels, ',', &pair);)
            while (next_fragment(&pair, '=', &symbols[n]))
                n++;
    n = str_sort_unique(symbols, n, /*limit=*/0);
    assert_true(w.sound.mkdir(w.fs, STR("d"), &w.err) && w.sound.sync_dir(w.fs, STR("."), &w.err));
    if (!block_writer_open(&x, w.fs, STR("d"), &meta->ulid, symbols, n, &w.err))
        return false;
    bool ok = true;
    for (struct str all = str_c(text), series, labels;
         ok && next_fragment(&all, ';', &series) && str_split(&series, ':', &labels);) {
        uint32_t numbers[16];
        size_t k = 0;
        for (struct str pair, one; next_fragment(&labels, ',', &pair);)
            while (next_fragment(&pair, '=', &one))
                numbers[k++] = (uint32_t)str_index(symbols, n, one);
        struct chunk_list l = chunks_of(series);
        for (size_t i = 0; i < l.n; i++) {
            const struct str parts[] = {
                l.v[i].bytes, { arena_alloc(&w.arena, w.padding_bytes), w.padding_bytes }
            };
            l.v[i].bytes = arena_concat(&w.arena, parts, 2);
        }
        ok = block_writer_series(&x, numbers, k / 2, l.v, l.n, &w.err);
        chunk_list_deinit(&l);
    }
    if (ok)
        return block_writer_finish(&x, meta, written, &w.err);
    block_writer_abandon(&x);
    return false;
}

static inline struct block *opened(char name)
{
    struct block *b = block_open(w.fs, text_of("d/%s", ulid_of(name).text), &w.err);
    if (!b)
        fail_msg("%s", w.err.text);
    return b;
}

/* Writes and opens a block for the range [0, 1000) whose ULID ends in `name`. The caller releases
 * it. */
static inline struct block *given_block(char name, const char *text)
{
    struct block_meta meta = block_meta_first(ulid_of(name), 0, 1000);
    bool written = false;
    assert_true(write_block(&meta, text, &written) && written);
    block_meta_deinit(&meta);
    return opened(name);
}

/* Returns the same block with one bit flipped in one of its files. */
static inline struct block *with_damage(struct block *b, const char *name, size_t at)
{
    const char last = b->meta.ulid.text[ULID_TEXT - 1];
    const struct str path = text_of("%s/%s", b->dir.text.p, name);
    memfs_put(w.disk, path, corrupted(file(path), at));
    block_release(b);
    return opened(last);
}

/* Releases b, replaces its index file, and returns the reopened block. */
static inline struct block *with_index(struct block *b, struct index_parts x)
{
    const char last = b->meta.ulid.text[ULID_TEXT - 1];
    memfs_put(w.disk, text_of("%s/index", b->dir.text.p), index_of(x));
    block_release(b);
    return opened(last);
}

/* Parses matchers such as "a=1 b!=2". Regular expressions are not supported. */
static inline const struct matchers *matchers_of(const char *text)
{
    struct matchers *ms = ARENA_NEW(&w.arena, struct matchers);
    ms->v = arena_alloc_array(&w.arena, strlen(text), sizeof *ms->v);
    for (struct str rest = str_c(text), word, name;
         next_fragment(&rest, ' ', &word) && str_split(&word, '=', &name);)
        ms->v[ms->n++] = (struct matcher){ str_ends(name, STR("!")) ? MATCH_NE : MATCH_EQ,
                                           str_trim_set(name, STR("!")), word, NULL };
    return ms;
}

static inline void delete(struct block *b, const char *matchers, int64_t mint, int64_t maxt)
{
    bool changed = false;
    assert_true(block_delete(b, matchers_of(matchers), mint, maxt, &changed, &w.err) && changed);
}

static inline void show_labels(struct buf *b, struct labels ls)
{
    for (size_t i = 0; i < ls.n; i++)
        buf_printf(b, "%s%.*s=%.*s",
                   i      ? ","
                   : b->n ? "; "
                          : "",
                   STR_ARG(ls.v[i].name), STR_ARG(ls.v[i].value));
}

static inline const char *shown_block(struct block *block)
{
    struct querier *q = block_querier(block, &w.arena, INT64_MIN, INT64_MAX);
    struct series_set *set;
    struct series *s;
    struct buf b = { 0 };
    assert_true(querier_select(q, matchers_of(""), NULL, &set, &w.err));
    for (;;) {
        assert_true(series_set_next(set, &s, &w.err));
        if (!s)
            break;
        show_labels(&b, s->labels);
        buf_c(&b, ": ");
        assert_true(series_chunks(s, INT64_MIN, INT64_MAX, show_chunk, &b, &w.err));
    }
    querier_close(q);
    return taken(&b);
}

#endif
