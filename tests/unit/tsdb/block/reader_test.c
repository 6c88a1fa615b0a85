/* Tests the index reader with handwritten valid and corrupt indexes. */
#include "unit/tsdb/block/text_fixture.h"

static struct index_reader r;

static bool open_index(struct str bytes)
{
    return index_reader_open(&r, (const uint8_t *)bytes.p, bytes.n, &w.err);
}

static const char *rejection(void)
{
    assert_int_equal(w.err.code, ERR_CORRUPT);
    return text_of("%s", w.err.text).p;
}

/* Returns a series as "labels mint..maxt@chunk-reference ...", or the error. */
static const char *shown_series(struct index_series *s, uint32_t ref)
{
    struct label v[4];
    struct buf b = { 0 };
    if (!index_series_read(&r, ref, s, &w.err)) {
        assert_int_equal(s->chunks_count, 0);
        return rejection();
    }
    if (!index_series_labels(&r, s, v, &w.err))
        return rejection();
    show_labels(&b, (struct labels){ v, s->labels_count });
    for (const struct index_chunk *c = s->chunks; c < s->chunks + s->chunks_count; c++)
        buf_printf(&b, " %lld..%lld@%llu", (long long)c->mint, (long long)c->maxt,
                   (unsigned long long)c->ref);
    return taken(&b);
}

static const char *shown_postings(struct postings *p)
{
    struct buf b = { 0 };
    while (p && postings_next(p))
        buf_printf(&b, "%u ", p->at);
    return p ? taken(&b) : rejection();
}

/* Returns the references of the series with name=value as text, or the error. */
static const char *equal(const char *name, const char *value)
{
    return shown_postings(
        r.source.ops->equal(&r.source, &w.arena, str_c(name), str_c(value), &w.err));
}

static bool differs(const void *text, struct str value)
{
    return !str_eq(value, str_c(text));
}

/* Returns the references of the series that have the label with any value other than `value`, or
 * the error. NULL excludes no value. */
static const char *postings_except_value(const char *name, const char *value)
{
    struct value_list l = { .arena = &w.arena };
    const bool ok = r.source.ops->values(&r.source, str_c(name), STR_EMPTY, value ? differs : NULL,
                                         value, &l, &w.err);
    return ok ? shown_postings(postings_union(&w.arena, l.v, l.n, &w.err)) : rejection();
}

/* SMALL_INDEX has the symbols a, b, x and y, and the series {a=x} and {a=y,b=x} with the references
 * 2 and 3. Chunks are printed as "mint..maxt@reference". */
static void small_block_index_is_read_completely(void **state)
{
    (void)state;
    struct index_series s = { 0 };
    struct str symbol = STR_EMPTY;
    assert_true(open_index(index_of((struct index_parts)SMALL_INDEX)));
    assert_true(r.series_end == 62 && r.names[0].values_count == 2);
    assert_string_equal(shown_series(&s, 2), "a=x -1..1@8 3..7@6");
    assert_string_equal(shown_series(&s, 3), "a=y,b=x 10..10@32");
    assert_string_equal(shown_series(&s, 4), "index: series reference past the series");
    assert_int_equal(s.labels_count, 0);
    assert_string_equal(shown_postings(r.source.ops->all(&r.source, &w.arena, &w.err)), "2 3 ");
    static const char *const pairs[][3] = {
        { "a", "x", "2 " }, { "a", "y", "3 " }, { "b", "x", "3 " },
        { "a", "w", "" },   { "a", "xx", "" },  { "a", "z", "" },
        { "0", "x", "" },   { "aa", "x", "" },  { "c", "x", "" },
    };
    for (size_t i = 0; i < ARRAY_LEN(pairs); i++)
        assert_string_equal(equal(pairs[i][0], pairs[i][1]), pairs[i][2]);
    assert_string_equal(postings_except_value("a", NULL), "2 3 ");
    assert_string_equal(postings_except_value("a", "x"), "3 ");
    assert_string_equal(postings_except_value("c", NULL), "");
    for (uint32_t i = 0; i < 4; i++)
        assert_true(str_eq(symbol = index_symbol_after(&r, i, symbol), str_of(&"abxy"[i], 1)));
    assert_null(index_symbol_after(&r, 4, symbol).p);
    index_series_deinit(&s);
    index_reader_close(&r);
    assert_true(!s.symbols && !r.data);
}

/* The symbol section starts at offset 5, with "a" at 0x0d and "y" at 0x13. The two series are at 25
 * and 34. The second refers to 0x15, past the symbols, and must fail on every read. */
static void block_index_version_1_references_are_offsets(void **state)
{
    (void)state;
    struct index_series s = { 0 };
    struct str text;
    assert_true(open_index(index_of(
        (struct index_parts){ 1, 1, SMALL_SYMBOLS, "01 0d 13 00 | 01 0f 15 00", "", "00000000" })));
    assert_string_equal(shown_series(&s, 25), "a=y");
    assert_string_equal(shown_series(&s, 34), "index: unknown symbol offset");
    assert_string_equal(shown_series(&s, 34), "index: unknown symbol offset");
    assert_string_equal(shown_series(&s, 43), "index: series reference past the series");
    assert_rejected(index_symbol(&r, 4, &text, &w.err), ERR_CORRUPT,
                    "index: unknown symbol offset");
    assert_true(index_symbol(&r, 5, &text, &w.err));
    assert_rejected(index_symbol(&r, 20, &text, &w.err), ERR_CORRUPT,
                    "index: symbols end inside one");
    assert_string_equal(shown_postings(r.source.ops->all(&r.source, &w.arena, &w.err)), "");
    index_series_deinit(&s);
    index_reader_close(&r);
}

/* Two indexes differ only in their symbols. Reading series 2 from both with the same index_series
 * must give c=e for the second, not the cached a=x. */
static void symbol_cache_is_not_shared_between_block_indexes(void **state)
{
    (void)state;
    struct index_parts other = SMALL_INDEX;
    struct index_series s = { 0 };
    struct label v[2];
    other.symbols = "00000004 01 'c' 01 'd' 01 'e' 01 'f'";
    assert_true(open_index(index_of((struct index_parts)SMALL_INDEX)));
    struct index_reader first = r;
    assert_true(index_series_read(&first, 2, &s, &w.err) &&
                index_series_labels(&first, &s, v, &w.err));
    assert_true(s.texts.reader == &first && open_index(index_of(other)));
    assert_string_equal(shown_series(&s, 2), "c=e -1..1@8 3..7@6");
    index_series_deinit(&s);
    index_reader_close(&first);
    index_reader_close(&r);
}

static const char *try_open_index(struct str bytes)
{
    if (!open_index(bytes))
        return text_of("%s", w.err.text).p;
    index_reader_close(&r);
    return "opens";
}

/* Returns a copy of an index with one entry of its table of contents set to v, and a valid
 * checksum. */
static struct str with_toc(struct str bytes, size_t entry, uint64_t v)
{
    char *p = arena_alloc(&w.arena, bytes.n), *toc = p + bytes.n - 52;
    memcpy(p, bytes.p, bytes.n);
    put_be64(toc + 8 * entry, v);
    put_be32(toc + 48, crc32c(0, toc, 48));
    return str_of(p, bytes.n);
}

/* The header and the table of contents (TOC) take 57 bytes. Byte 3 is in the magic number, 14 in
 * the symbols and 141 in the offset table. TOC entry 0 is the start of the symbols, and entry 2 the
 * end of the series. */
static void block_index_header_and_toc_are_checked_on_open(void **state)
{
    (void)state;
    struct index_parts x = SMALL_INDEX;
    const struct str good = index_of(x);
    assert_string_equal(try_open_index(str_sub(good, 0, 56)), "index: invalid size");
    assert_string_equal(try_open_index(str_sub(good, 0, 57)), "index: read TOC: invalid checksum");
    assert_string_equal(try_open_index(corrupted(good, 3)), "invalid magic number baaad701");
    assert_string_equal(try_open_index(corrupted(good, 14)),
                        "read symbols: index: invalid checksum");
    assert_string_equal(try_open_index(corrupted(good, 141)),
                        "read postings table: index: invalid checksum");
    assert_string_equal(try_open_index(with_toc(good, 2, good.n)), "opens");
    assert_string_equal(try_open_index(with_toc(good, 2, good.n + 1)),
                        "index: series end past the end");
    assert_string_equal(try_open_index(with_toc(good, 0, good.n + 1)),
                        "read symbols: index: a section starts past the end");
    assert_string_equal(try_open_index(with_toc(good, 0, good.n - 7)),
                        "read symbols: index: a section starts past the end");
    assert_string_equal(try_open_index(with_toc(good, 0, good.n - 8)),
                        "read symbols: index: a section ends past the end");

    /* The lower half of the fourth TOC entry, 24 bytes before the end, is read as a section length.
     */
    assert_string_equal(try_open_index(with_toc(with_toc(good, 3, 16), 0, good.n - 24)),
                        "read symbols: index: invalid checksum");
    assert_string_equal(try_open_index(with_toc(with_toc(good, 3, 17), 0, good.n - 24)),
                        "read symbols: index: a section ends past the end");
    assert_true(open_index(with_toc(good, 4, 133)));
    index_reader_close(&r);
    static const char *const versions[] = { "unknown index file version 0", "opens", "opens",
                                            "opens", "unknown index file version 4" };
    for (x.version = 0; x.version < ARRAY_LEN(versions); x.version++)
        assert_string_equal(try_open_index(index_of(x)), versions[x.version]);
}

/* Each case is { symbol section, postings offset table, result }. Both sections start with a 32-bit
 * count. A table entry is 02, a name, a value and an offset, and strings have a length prefix. */
static void block_index_symbols_and_offset_table_are_checked_on_open(void **state)
{
    (void)state;
    static const char *const cases[][3] = {
        { "00000000", "00000000", "opens" },
        { "00000001 00", "00000001 02 00 01 'x' 00 ff", "opens" },
        { "000000", "00000000", "index: more symbols than bytes" },
        { "00000002 00", "00000000", "index: more symbols than bytes" },
        { "00000001 01", "00000000", "index: symbols end inside one" },
        { "00000000", "000000", "index: postings table ends inside an entry" },
        { "00000000", "00000001 02 01 'a' 01 'x'", "index: postings table ends inside an entry" },
        { "00000000", "00000001 01 01 'a' 01 'x' 00",
          "index: postings table ends inside an entry" },
        { "00000000", "00000002 02 01 'b' 01 'x' 00 02 01 'a' 01 'x' 00",
          "index: postings table is not sorted" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_string_equal(try_open_index(index_of(
                                (struct index_parts){ 2, 16, cases[i][0], "", "", cases[i][1] })),
                            cases[i][2]);
}

/* Each case is a series entry in hexadecimal, and its chunks or the error. An entry has a label
 * count, two symbols per label, a chunk count and three numbers per chunk. The index has four
 * symbols. */
static void block_index_series_is_checked_when_it_is_read(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "00 00", "" },
        { "02", "index: series has more labels than bytes" },
        { "01", "index: series ends inside" },
        { "01 00 04 00", "index: unknown symbol" },
        { "01 00 8080808010 00", "index: unknown symbol" },
        { "00 7f 00 00 00", "index: series ends inside" },
        { "00 ffffffffffffff7f", "index: series ends inside" },
        { "00 02 00 00 00 00 00", "index: series ends inside" },
        { "00 03 02 01 08 01 01 02 01 01 02", " 1..2@8 3..4@9 5..6@10" },
    };
    struct index_series s = { 0 };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        assert_true(open_index(
            index_of((struct index_parts){ 2, 16, SMALL_SYMBOLS, cases[i][0], "", "00000000" })));
        assert_string_equal(shown_series(&s, 2), cases[i][1]);
        index_reader_close(&r);
    }

    /* Byte 34 is in series 2. Series 3 takes bytes 48 to 61 and fails if any of them is cut off. */
    const struct str good = index_of((struct index_parts)SMALL_INDEX);
    assert_true(open_index(corrupted(good, 34)));
    assert_string_equal(shown_series(&s, 2), "index: read series: invalid checksum");
    for (r.size = 48; r.size < 62; r.size++)
        assert_string_equal(shown_series(&s, 3), "index: series ends past the end");
    assert_string_equal(shown_series(&s, 3), "a=y,b=x 10..10@32");
    index_reader_close(&r);
    index_series_deinit(&s);
}

static void block_index_postings_list_is_validated_when_read(void **state)
{
    (void)state;
    struct index_parts x = SMALL_INDEX;

    /* Byte 95 is in the list of a=x. The list of a=y, with series 3, is still readable. */
    assert_true(open_index(corrupted(index_of(x), 95)));
    assert_string_equal(equal("a", "x"), "read postings: index: invalid checksum");
    assert_string_equal(postings_except_value("a", NULL), "read postings: index: invalid checksum");
    assert_string_equal(postings_except_value("a", "x"), "3 ");
    index_reader_close(&r);

    /* The list of all series has fewer entries than its count, that of a=x has a truncated count,
     * and a=y has the offset 0. */
    x.lists = "00000003 00000002 00000003 | 0000";
    x.table = "00000003  02 00 00 40  02 01 'a' 01 'x' 54  02 01 'a' 01 'y' 00";
    assert_true(open_index(index_of(x)));
    assert_string_equal(shown_postings(r.source.ops->all(&r.source, &w.arena, &w.err)),
                        "index: postings end inside");
    assert_string_equal(equal("a", "x"), "index: postings end inside");
    assert_string_equal(equal("a", "y"), "");
    r.names[0].end--;
    assert_string_equal(equal("a", "y"), "index: postings table ends inside an entry");
    assert_string_equal(postings_except_value("a", "x"),
                        "index: postings table ends inside an entry");
    index_reader_close(&r);
}

/* Records values and stops after the third. */
static bool note_value(void *text, struct str value, uint64_t list_at)
{
    struct buf *b = text;
    buf_printf(b, "%.*s@%u ", STR_ARG(value), (unsigned)list_at);
    return b->n < 3 * strlen("00@0 ");
}

/* Label a has the values "00" to "65", and b has 33 values. The reader keeps every 32nd value and
 * the last in memory. Each case is a prefix and its first three matches as "value@offset". */
static void block_index_value_lookup_uses_sampled_offsets(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "", "00@0 01@1 02@2 " },
        { "3", "30@0 31@1 32@2 " },
        { "32", "32@2 " },
        { "6", "60@0 61@1 62@2 " },
        { "65", "65@5 " },
        { "311", "" },
        { "7", "" },
    };
    struct buf table = { 0 };
    buf_printf(&table, "%08x", 66 + 33);
    for (unsigned i = 0; i < 66 + 33; i++)
        buf_printf(&table, " 02 01 '%c' 02 '%02u' %02x", i < 66 ? 'a' : 'b', i % 66, i % 10);
    assert_true(
        open_index(index_of((struct index_parts){ 2, 16, "00000000", "", "", taken(&table) })));
    assert_true(r.names[0].samples_count == 4 && r.names[1].samples_count == 2);
    assert_text(r.names[0].samples[1].value, "32");
    assert_text(r.names[0].samples[3].value, "65");
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct buf b = { 0 };
        assert_true(index_values(&r, STR("a"), str_c(cases[i][0]), note_value, &b, &w.err));
        assert_string_equal(taken(&b), cases[i][1]);
    }
    index_reader_close(&r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(small_block_index_is_read_completely),
        FIXTURE_TEST(block_index_version_1_references_are_offsets),
        FIXTURE_TEST(symbol_cache_is_not_shared_between_block_indexes),
        FIXTURE_TEST(block_index_header_and_toc_are_checked_on_open),
        FIXTURE_TEST(block_index_symbols_and_offset_table_are_checked_on_open),
        FIXTURE_TEST(block_index_series_is_checked_when_it_is_read),
        FIXTURE_TEST(block_index_postings_list_is_validated_when_read),
        FIXTURE_TEST(block_index_value_lookup_uses_sampled_offsets),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
