/* Tests the exact bytes of a written index, and that a block is created atomically. */
#include "unit/tsdb/block/text_fixture.h"

#include "tsdb/block/chunkenc/aggr.h"

/* ---- the index ---- */

static const struct str symbols[] = { STR_INIT("a"), STR_INIT("b"), STR_INIT("x"), STR_INIT("y") };

static bool begin_index(struct index_writer *x)
{
    if (!index_writer_open(x, w.fs, STR("index"), &w.err))
        return false;
    index_writer_symbols(x, symbols, ARRAY_LEN(symbols));
    return true;
}

static bool write_small_index(void)
{
    static const uint32_t first[] = { 0, 2 }, second[] = { 0, 3, 1, 2 };
    static const struct index_chunk chunks[] = { { -1, 1, 8 }, { 3, 7, 6 }, { 10, 10, 32 } };
    struct index_writer x;
    return begin_index(&x) && index_writer_series(&x, first, 1, chunks, 2, &w.err) &&
           index_writer_series(&x, second, 2, chunks + 2, 1, &w.err) &&
           index_writer_finish(&x, &w.err);
}

/* Writes the series {a=x} and {a=y,b=x}, first with a fault at each file system call. The final
 * file must equal the handwritten SMALL_INDEX, and no temporary file may remain. */
static void block_index_bytes_match_format(void **state)
{
    (void)state;
    assert_true(check_each_fault_is_reported(write_small_index) > 6);
    assert_bytes(file(STR("index")), index_of((struct index_parts)SMALL_INDEX));
    assert_string_equal(listing("."), "index ");
}

/* Each case is written after the series `first` and must sort after it. `symbols` holds name and
 * value references, of which `labels` pairs are used. A chunk is { mint, maxt, reference }. */
static void block_writer_requires_ascending_series_and_chunks(void **state)
{
    (void)state;
    static const struct {
        uint32_t symbols[6];
        size_t labels;
        struct index_chunk chunks[2];
        const char *rejection;
    } cases[] = {
        { { 0, 2, 1, 3 }, 2, { { 1, 1, 8 }, { 2, 2, 9 } }, NULL },
        { { 0, 3 }, 1, { { 1, 1, 8 }, { 2, 2, 9 } }, NULL },
        { { 0, 2, 1, 2, 2, 0 }, 3, { { 1, 1, 8 }, { 2, 2, 9 } }, NULL },
        { { 0, 2, 1, 2, 3, 3 }, 2, { { 1, 1, 8 }, { 2, 2, 9 } }, "index: series are out of order" },
        { { 0, 2, 3, 3 }, 1, { { 1, 1, 8 }, { 2, 2, 9 } }, "index: series are out of order" },
        { { 0, 2, 1, 1 }, 2, { { 1, 1, 8 }, { 2, 2, 9 } }, "index: series are out of order" },
        { { 0, 1, 3, 3 }, 2, { { 1, 1, 8 }, { 2, 2, 9 } }, "index: series are out of order" },
        { { 0, 3 }, 1, { { 1, 0, 8 }, { 2, 2, 9 } }, "index: chunks of a series are out of order" },
        { { 0, 3 }, 1, { { 1, 2, 8 }, { 2, 2, 9 } }, "index: chunks of a series are out of order" },
    };
    static const uint32_t first[] = { 0, 2, 1, 2 };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct index_writer x;
        assert_true(begin_index(&x) && index_writer_series(&x, first, 2, NULL, 0, &w.err));
        const bool ok =
            index_writer_series(&x, cases[i].symbols, cases[i].labels, cases[i].chunks, 2, &w.err);
        assert_string_equal(ok ? "" : w.err.text, cases[i].rejection ? cases[i].rejection : "");
        assert_true(ok || w.err.code == ERR_CORRUPT);
        index_writer_abandon(&x);
    }
}

static void block_index_allows_unlabeled_first_series_and_64_gib(void **state)
{
    (void)state;
    static const uint32_t labels[] = { 0, 2, 1, 2 };
    struct index_writer x;
    assert_true(begin_index(&x) && index_writer_series(&x, labels, 0, NULL, 0, &w.err));

    /* A series reference is its offset / 16 in 32 bits. Move to the last offset that fits. */
    x.out.at = (uint64_t)UINT32_MAX * 16 - x.out.pending.n;
    assert_true(index_writer_series(&x, labels, 1, NULL, 0, &w.err));
    assert_rejected(index_writer_series(&x, labels, 2, NULL, 0, &w.err), ERR_LIMIT,
                    "index: past 64 GiB");
    index_writer_abandon(&x);
}

static void block_write_error_is_reported_by_next_series(void **state)
{
    (void)state;
    struct index_writer x;
    assert_true(begin_index(&x));
    x.out.buffer_bytes = 1;
    w.calls_to_fault = 1;
    assert_rejected(index_writer_series(&x, NULL, 0, NULL, 0, &w.err), ERR_IO, "fault");
    index_writer_abandon(&x);
}

/* ---- the block ---- */

static const char series[] = "a=1: 1=1 2=2|3=histogram(1) 4=histogram(2) "
                             "5=histogram(3)|6=float-histogram(1); a=2:; a=3: 7=1; b=1: 8=1";

static bool write_whole_block(void)
{
    struct block_meta meta = { .ulid = ulid_of('A'), .maxt = 9, .level = 1 };
    bool written = false;
    reset_directory("d");
    const bool ok = write_block(&meta, series, &written);
    if (!ok)
        assert_null(strstr(listing("d"), "tmp"));
    return ok && written;
}

/* write_whole_block() checks that a fault at any file system call leaves no temporary directory.
 * The last attempt succeeds, and its block must survive a crash. */
static void written_block_is_durable_or_leaves_no_files(void **state)
{
    (void)state;
    assert_true(check_each_fault_is_reported(write_whole_block) > 20);
    memfs_crash(w.disk, NULL);
    assert_string_equal(listing("d"), ULID("A") " ");
    assert_string_equal(listing("d/" ULID("A")), "chunks index meta.json tombstones ");
    struct block *b = opened('A');
    assert_string_equal(shown_block(b),
                        "a=1: 1=1 2=2|3=histogram(1) 4=histogram(2),not-reset "
                        "5=histogram(3),not-reset|6=float-histogram(1); a=3: 7=1; b=1: 8=1");
    block_release(b);
}

static void block_stats_count_written_data(void **state)
{
    (void)state;
    struct block_meta meta = { .ulid = ulid_of('A') };
    bool written;
    assert_true(write_block(&meta, series, &written));

    /* The block has 8 samples (4 floats and 4 histograms), 3 series, 5 chunks and no tombstones.
     * The last two numbers are the sizes of the largest series entry and chunk. The second series
     * takes 14 bytes of padding, a length, 7 bytes and a checksum. */
    const struct block_stats wanted = { 8, 4, 4,  3,
                                        5, 0, 26, 6 + chunk_of("6=float-histogram(1)").bytes.n };
    assert_memory_equal(&meta.stats, &wanted, sizeof wanted);
}

static void downsampled_chunks_count_as_neither_floats_nor_histograms(void **state)
{
    (void)state;
    struct block_meta meta = { .ulid = ulid_of('A') };
    const struct encoded_chunk c = { 1, 2, CHUNK_AGGR, bytes_of("02 01 0001 00 00 00 00") };
    struct block_writer x;
    bool written;
    assert_true(block_writer_open(&x, w.fs, STR("."), &meta.ulid, symbols, 4, &w.err));
    assert_true(block_writer_series(&x, (const uint32_t[]){ 0, 2 }, 1, &c, 1, &w.err));
    assert_true(block_writer_finish(&x, &meta, &written, &w.err) && written);
    assert_true(meta.stats.samples == 1 && meta.stats.float_samples == 0 &&
                meta.stats.histogram_samples == 0);
}

static void block_without_samples_is_not_created(void **state)
{
    (void)state;
    struct block_meta meta = { .ulid = ulid_of('A') };
    bool written = true;
    assert_true(write_block(&meta, "a=1:", &written) && !written);
    assert_string_equal(listing("d"), "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(block_index_bytes_match_format),
        FIXTURE_TEST(block_writer_requires_ascending_series_and_chunks),
        FIXTURE_TEST(block_index_allows_unlabeled_first_series_and_64_gib),
        FIXTURE_TEST(block_write_error_is_reported_by_next_series),
        FIXTURE_TEST(written_block_is_durable_or_leaves_no_files),
        FIXTURE_TEST(block_stats_count_written_data),
        FIXTURE_TEST(downsampled_chunks_count_as_neither_floats_nor_histograms),
        FIXTURE_TEST(block_without_samples_is_not_created),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
