/* Writes an index and reads back its labels, values and postings. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "lib/memfs.h"
#include "tsdb/block/index/writer.h"

#include <stdio.h>

enum { SERIES = 500 }; /* This exceeds the reader's sampling steps of 4 symbols and 32 values. */

struct fixture {
    struct memfs *files;
    struct buf bytes;
    char texts[SERIES][8];
    struct index_reader r;
    struct arena arena;
};

/* Writes and opens an index in which series i has {all="001", own="NNN"}, with i as NNN, and a
 * chunk from i to i + 10. Odd series also have odd="001" and a second chunk. */
static void begin(struct fixture *w)
{
    struct index_writer x;
    struct err err = { 0 };
    struct str symbols[SERIES + 4];
    size_t n = 0;
    *w = (struct fixture){ .files = memfs_new() };
    arena_init(&w->arena, ARENA_NO_LIMIT);
    symbols[n++] = STR("");
    for (size_t i = 0; i < SERIES; i++) {
        snprintf(w->texts[i], sizeof w->texts[i], "%03zu", i);
        symbols[n++] = str_c(w->texts[i]);
    }
    symbols[n++] = STR("all");
    symbols[n++] = STR("odd");
    symbols[n++] = STR("own");
    assert_true(index_writer_open(&x, memfs_fs(w->files), STR("index"), &err));
    index_writer_symbols(&x, symbols, n);
    for (uint32_t i = 1; i < SERIES; i += 2) { /* "odd" sorts before "own" */
        const uint32_t odd[] = { SERIES + 1, 2, SERIES + 2, 2, SERIES + 3, i + 1 };
        const struct index_chunk chunks[] = { { i, i + 10, 8 + 100u * i },
                                              { i + 11, i + 99, 58 + 100u * i } };
        assert_true(index_writer_series(&x, odd, 3, chunks, 2, &err));
    }
    for (uint32_t i = 0; i < SERIES; i += 2) {
        const uint32_t even[] = { SERIES + 1, 2, SERIES + 3, i + 1 };
        const struct index_chunk chunk = { i, i + 10, 8 + 100u * (SERIES + i) };
        assert_true(index_writer_series(&x, even, 2, &chunk, 1, &err));
    }
    assert_true(index_writer_finish(&x, &err));
    assert_true(memfs_get(w->files, STR("index"), &w->bytes));
    if (!index_reader_open(&w->r, (const uint8_t *)w->bytes.p, w->bytes.n, &err))
        fail_msg("%s", err.text);
}

static void end(struct fixture *w)
{
    index_reader_close(&w->r);
    buf_deinit(&w->bytes);
    arena_deinit(&w->arena);
    memfs_free(w->files);
}

static bool count_value(void *arg, struct str value, uint64_t list_at)
{
    (void)value, (void)list_at;
    ++*(size_t *)arg;
    return true;
}

/* Series i has all="001", its number in `own`, and a chunk from i to i + 10. Odd series have a
 * third label and a second chunk. The chunk references are arbitrary numbers that begin() wrote. */
static void block_index_finds_each_series_by_its_labels(void **state)
{
    (void)state;
    struct fixture w;
    struct err err = { 0 };
    struct index_series s = { 0 };
    begin(&w);
    for (size_t i = 0; i < SERIES; i++) {
        struct postings *p =
            w.r.source.ops->equal(&w.r.source, &w.arena, STR("own"), str_c(w.texts[i]), &err);
        assert_true(p && postings_next(p));
        assert_true(index_series_read(&w.r, p->at, &s, &err));
        struct label *v = arena_alloc_array(&w.arena, s.labels_count, sizeof *v);
        const struct labels ls = { v, s.labels_count };
        assert_true(index_series_labels(&w.r, &s, v, &err));
        assert_int_equal(ls.n, i % 2 ? 3 : 2);
        assert_true(str_eq(labels_get(ls, STR("own")), str_c(w.texts[i])) &&
                    str_eq(labels_get(ls, STR("all")), STR("001")));
        assert_int_equal(s.chunks_count, i % 2 ? 2 : 1);
        assert_int_equal(s.chunks[0].mint, i);
        assert_int_equal(s.chunks[0].maxt, i + 10);
        assert_int_equal(s.chunks[s.chunks_count - 1].ref,
                         i % 2 ? 58 + 100 * i : 8 + 100 * (SERIES + i));
        assert_false(postings_next(p));
    }
    index_series_deinit(&s);
    end(&w);
}

/* The index has the labels all, odd and own. `own` runs from "000" to "499", so ten values start
 * with "12". Every second series has odd="001". */
static void block_index_label_values_and_postings_are_complete(void **state)
{
    (void)state;
    struct fixture w;
    struct err err = { 0 };
    size_t n = 0;
    begin(&w);
    assert_int_equal(w.r.names_count, 3);
    assert_true(index_values(&w.r, STR("own"), STR_EMPTY, count_value, &n, &err));
    assert_int_equal(n, SERIES);
    n = 0;
    assert_true(index_values(&w.r, STR("own"), STR("12"), count_value, &n, &err));
    assert_int_equal(n, 10);
    n = 0;
    assert_true(index_values(&w.r, STR("none"), STR_EMPTY, count_value, &n, &err));
    assert_int_equal(n, 0);
    struct postings *odd =
        w.r.source.ops->equal(&w.r.source, &w.arena, STR("odd"), STR("001"), &err);
    for (n = 0; postings_next(odd); n++)
        ;
    assert_int_equal(n, SERIES / 2);
    struct postings *all = w.r.source.ops->all(&w.r.source, &w.arena, &err);
    for (n = 0; postings_next(all); n++)
        ;
    assert_int_equal(n, SERIES);
    end(&w);
}

static void corrupt_block_index_offset_table_is_rejected(void **state)
{
    (void)state;
    struct fixture w;
    struct index_reader r;
    struct err err = { 0 };
    begin(&w);

    /* The magic number, the version, the symbols, the offset table, the TOC and its checksum. */
    size_t places[] = { 0, 4, w.r.symbols_at + 5, w.r.table_at + 9, w.bytes.n - 20, w.bytes.n - 1 };
    for (size_t i = 0; i < ARRAY_LEN(places); i++) {
        w.bytes.p[places[i]] ^= 0x10;
        assert_false(index_reader_open(&r, (const uint8_t *)w.bytes.p, w.bytes.n, &err));
        w.bytes.p[places[i]] ^= 0x10;
    }
    end(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(block_index_finds_each_series_by_its_labels),
        cmocka_unit_test(block_index_label_values_and_postings_are_complete),
        cmocka_unit_test(corrupt_block_index_offset_table_is_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
