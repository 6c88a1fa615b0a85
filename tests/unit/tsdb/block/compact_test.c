/* Tests the compaction of several blocks into one. */
#include "unit/tsdb/block/text_fixture.h"

#include "base/wire/crc.h"
#include "tsdb/block/compact.h"

#define NAMED "block " ULID("A")

static struct block *blocks[3];
static size_t blocks_count;

/* Writes the next input block, named A, B or C, from the notation of text_fixture.h. */
static void add_input_block(const char *series)
{
    blocks[blocks_count] = given_block((char)('A' + blocks_count), series);
    blocks_count++;
}

/* Compacts the prepared blocks into [mint, maxt) and releases them. Returns the result as text, or
 * "error: " and the error. */
static const char *compact_to_text(int64_t mint, int64_t maxt, struct compact_options o)
{
    struct block_meta meta = { .ulid = ulid_of('Z'), .mint = mint, .maxt = maxt };
    bool written = true;
    const bool ok =
        compact_blocks_with(w.fs, STR("d"), blocks, blocks_count, &meta, &o, &written, &w.err);
    struct block *b = written ? opened('Z') : NULL;
    const char *text = !ok ? text_of("error: %s", w.err.text).p : b ? shown_block(b) : "nothing";
    assert_int_equal(strchr(listing("d"), 'Z') != NULL, written);
    block_release(b);
    while (blocks_count)
        block_release(blocks[--blocks_count]);
    memset(blocks, 0, sizeof blocks);
    reset_directory("d");
    return text;
}

static const struct compact_options plain;

/* Each case has up to three input blocks and the result for the range [1, 10). A series is written
 * as "labels: time=value ...", with "|" between chunks. */
static void compacted_series_are_sorted_and_unique(void **state)
{
    (void)state;
    static const char *const cases[][4] = {
        { "a=1: 1=1|2=2", NULL, NULL, "a=1: 1=1|2=2" },
        { "a=2: 1=1; c=1: 1=1", "a=1: 2=2; b=1: 2=2; d=1: 2=2", NULL,
          "a=1: 2=2; a=2: 1=1; b=1: 2=2; c=1: 1=1; d=1: 2=2" },
        { "a=1,b=1: 1=1", "a=1: 2=2; a=1,b=2: 2=2", "a=1: 3=3; a=1,b=1: 3=3",
          "a=1: 2=2|3=3; a=1,b=1: 1=1|3=3; a=1,b=2: 2=2" },
        { "a=1: 1=1", "a=1,b=1: 2=2", NULL, "a=1: 1=1; a=1,b=1: 2=2" },
        { "a=1: 3=1 5=1; b=1: 1=1", "a=1: 1=2 3=2", "a=1: 5=3|7=histogram(1)",
          "a=1: 1=2 3=2 5=1|7=histogram(1); b=1: 1=1" },
        { "a=1: 1=1 2=1", "a=1: 1=2 2=2", "a=1: 1=1 2=1", "a=1: 1=1 2=1" },
        { "a=1: 0=1 1=1|9=1 10=1; b=1: 10=1", NULL, NULL, "a=1: 1=1|9=1" },
        { "a=1: 0=1", "b=1: 10=1", NULL, "nothing" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        for (size_t k = 0; k < 3 && cases[i][k]; k++)
            add_input_block(cases[i][k]);
        assert_string_equal(compact_to_text(1, 10, plain), cases[i][3]);
    }
}

static void compaction_applies_tombstone_to_own_block_and_skips_reads(void **state)
{
    (void)state;
    add_input_block("a=1: 1=1 2=1|3=1 4=1|5=1 6=1|8=1; a=2: 2=1");
    add_input_block("a=1: 4=2");

    /* Corrupt the second chunk, after the 8-byte header and a 19-byte chunk. The deletion covers it
     * completely, so it must not be read. The other block's sample at 4 is not deleted. */
    blocks[0] = with_damage(blocks[0], "chunks/000001", 8 + 19 + 3);
    delete (blocks[0], "", 2, 5);
    assert_string_equal(compact_to_text(0, 10, plain), "a=1: 1=1|4=2|6=1|8=1");
}

static void compaction_requires_partly_deleted_chunk_to_decode(void **state)
{
    (void)state;
    add_input_block("a=1: 1=1 2=1");
    const struct str path = STR("d/" ULID("A") "/chunks/000001"), old = file(path);
    char *p = memcpy(arena_alloc(&w.arena, old.n), old.p, old.n);
    p[9] = 9; /* Set an invalid encoding with a valid checksum. */
    put_be32(p + old.n - 4, crc32c(0, p + 9, old.n - 13));
    block_release(blocks[0]);
    memfs_put(w.disk, path, str_of(p, old.n));
    delete (blocks[0] = opened('A'), "", 2, 2);
    assert_string_equal(compact_to_text(0, 10, plain),
                        "error: invalid chunk encoding \"<unknown>\" (9)");
}

/* Each case is an input series ("labels: time=value ...") and the result for the range [1, 10). A
 * sample exactly at the end is dropped, but one further outside is an error. */
static void lossless_compaction_rejects_chunk_outside_range(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "a=1: 1=1 9=1 10=1", "a=1: 1=1 9=1" },
        { "a=1: 0=1 9=1", "error: " NAMED " has a chunk outside its time range" },
        { "a=1: 1=1 11=1", "error: " NAMED " has a chunk outside its time range" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        add_input_block(cases[i][0]);
        assert_string_equal(compact_to_text(1, 10, (struct compact_options){ .keeps_all = true }),
                            cases[i][1]);
    }
}

static void second_wins(const struct raw_samples *x, const struct raw_samples *y, struct arena *a,
                        struct raw_samples *out)
{
    raw_merge(y, x, a, out);
}

/* A rewrite callback that keeps only the last chunk. It fails with "enough" after *left calls. */
static bool keep_last(void *left, const struct chunk_list *in, struct chunk_list *out,
                      struct err *err)
{
    return take_few(left, NULL, err) && chunk_list_add(out, &in->v[in->n - 1], err);
}

/* The merge callback prefers the second block's value at time 3, and the rewrite callback keeps the
 * last chunk of each series. The latter accepts n series, so it fails for n = 1. */
static void compaction_applies_custom_merge_and_rewrite_callbacks(void **state)
{
    (void)state;
    for (size_t n = 1; n <= 2; n++) {
        add_input_block("a=1: 1=1|2=1 3=1; a=2: 1=1|4=1");
        add_input_block("a=1: 3=2");
        assert_string_equal(compact_to_text(0, 10,
                                            (struct compact_options){ .merge = second_wins,
                                                                      .rewrite = keep_last,
                                                                      .arg = &(size_t){ n } }),
                            n == 1 ? "error: enough" : "a=1: 2=1 3=2; a=2: 4=1");
    }
}

static _Atomic bool stop;

static bool compact(void)
{
    struct block_meta meta = { .ulid = ulid_of('Z'), .maxt = 10 };
    bool written;
    reset_directory("e");
    return compact_blocks(w.fs, STR("e"), blocks, blocks_count, &meta, &stop, &written, &w.err) &&
           written;
}

static void compaction_stops_on_io_error_or_cancellation(void **state)
{
    (void)state;
    add_input_block("a=1: 1=1");
    assert_true(check_each_fault_is_reported(compact) > 20);
    stop = true;
    assert_rejected(compact(), ERR_CANCELLED, "compaction was cancelled");
    assert_string_equal(listing("e"), "");
    assert_string_equal(compact_to_text(0, 10, plain), "a=1: 1=1");
}

#define CHUNK " 01 02 00 08"

/* Replaces the index of the first block with a handwritten one and compacts it with a valid block.
 * An index is { version, alignment, symbols, series, postings, offset table } in hexadecimal. A
 * series starts with its label count and its references to the symbols a, b, x and y. */
static void compaction_validates_and_merges_both_index_versions(void **state)
{
    (void)state;
    static const struct {
        struct index_parts index;
        const char *wanted;
    } cases[] = {
        /* In version 1, a symbol reference is a file offset: 0f is "b" and 11 is "x". */
        { { 1, 1, SMALL_SYMBOLS, "01 0f 11" CHUNK, "00000001 00000019", "00000001 02 00 00 28" },
          "b=c: 2=2; b=x: 1=1" },
        { { 1, 1, SMALL_SYMBOLS, "01 0f 15" CHUNK, "00000001 00000019", "00000001 02 00 00 28" },
          "error: " NAMED ": unknown symbol" },
        { { 1, 1, SMALL_SYMBOLS, "01 0f 09" CHUNK, "00000001 00000019", "00000001 02 00 00 28" },
          "error: " NAMED ": unknown symbol" },
        /* In version 2, it is an index: 01 is "b" and 03 is "y". */
        { { 2, 16, SMALL_SYMBOLS, "01 01 03" CHUNK, "00000001 00000002", "00000001 02 00 00 2c" },
          "b=c: 2=2; b=y: 1=1" },
        { { 2, 16, SMALL_SYMBOLS, "01 01 04" CHUNK, "00000001 00000002", "00000001 02 00 00 2c" },
          "error: " NAMED ": unknown symbol" },
        /* A truncated series, and a chunk reference into the segment header. */
        { { 2, 16, SMALL_SYMBOLS, "01 01 03 01", "00000001 00000002", "00000001 02 00 00 2c" },
          "error: " NAMED ": index: series ends inside" },
        { { 2, 16, SMALL_SYMBOLS, "01 01 03 01 02 00 07", "00000001 00000002",
            "00000001 02 00 00 2c" },
          "error: " NAMED
          ": segment doesn't include enough bytes to read the chunk size data field" },
        /* Postings that are truncated, repeat a series, or refer to a missing one. */
        { { 2, 16, SMALL_SYMBOLS, "01 01 03" CHUNK, "00000002 00000002", "00000001 02 00 00 2c" },
          "error: index: postings end inside" },
        { { 2, 16, SMALL_SYMBOLS, "01 01 03" CHUNK, "00000002 00000002 00000002",
            "00000001 02 00 00 2c" },
          "error: index: series are out of order" },
        { { 2, 16, SMALL_SYMBOLS, "01 01 03" CHUNK, "00000002 00000002 00000003",
            "00000001 02 00 00 2c" },
          "error: " NAMED ": index: series reference past the series" },
        { { 2, 16, "00000002 01 'b' 01 'a'", "", "", "00000000" },
          "error: " NAMED ": symbols are not sorted" },
        { { 2, 16, "00000002 01 'a' 01 'a'", "", "", "00000000" },
          "error: " NAMED ": symbols are not sorted" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        add_input_block("a=1: 1=1");
        add_input_block("b=c: 2=2");
        blocks[0] = with_index(blocks[0], cases[i].index);
        assert_string_equal(compact_to_text(0, 10, plain), cases[i].wanted);
    }
}

/* The index has a series without chunks every 64 KiB, and the postings refer to seven of them.
 * w.forgotten lists the evicted ranges as "offset+length". They follow the read position. */
static void compaction_evicts_mapped_index_pages(void **state)
{
    (void)state;
    struct buf series = { 0 };
    for (int i = 0; i < 65; i++)
        buf_c(&series, "00 00|");
    add_input_block("a=1: 1=1");
    blocks[0] = with_index(
        blocks[0], (struct index_parts){
                       2, 65536, "00000000", taken(&series),
                       "00000007 00001000 00002000 00003000 00007000 00009000 00040000 00041000",
                       "00000001 02 00 00 88808402" });
    const size_t size = blocks[0]->index.size;
    assert_string_equal(compact_to_text(0, 10, plain), "nothing");
    assert_string_equal(taken(&w.forgotten),
                        text_of("0+%zu 0+196608 0+458752 196608+393216 0+%zu ", size, size).p);
}

/* Each chunk is padded to 70000 bytes. w.forgotten lists the evicted ranges as "offset+length": the
 * index, and then the chunk file up to the fourth and the fifth chunk, with its 8-byte header. */
static void compaction_evicts_chunk_pages_after_writing_a_series(void **state)
{
    (void)state;
    w.padding_bytes = 70000 - 19;
    add_input_block("a=1: 1=1|2=1|3=1; a=2: 1=1; a=3: 1=1");
    const size_t size = blocks[0]->index.size;
    assert_string_equal(compact_to_text(0, 10, plain), "a=1: 1=1|2=1|3=1; a=2: 1=1; a=3: 1=1");
    assert_string_equal(taken(&w.forgotten), text_of("0+%zu 0+210008 0+280008 ", size).p);
}

/* The result spans both parents, has all three sources, and is one level above the higher parent.
 * It is out of order only if both parents are. The other two hints need only one parent. */
static void compacted_block_meta_covers_parents_and_their_sources(void **state)
{
    (void)state;
    struct block x = { .meta = block_meta_first(ulid_of('B'), 5, 20) },
                 y = { .meta = block_meta_first(ulid_of('A'), 3, 9) };
    const struct ulid name = ulid_of('Z'), more = ulid_of('C');
    block_meta_add_source(&x.meta, &more);
    x.meta.level = 3;
    for (unsigned i = 0; i < 4; i++) {
        struct block_meta m;
        x.meta.from_out_of_order = x.meta.from_stale_series = x.meta.from_selected_series = i & 1;
        y.meta.from_out_of_order = y.meta.from_stale_series = y.meta.from_selected_series = i & 2;
        compact_meta((struct block *[]){ &x, &y }, 2, &name, &m);
        assert_true(ulid_eq(&m.ulid, &name) && m.mint == 3 && m.maxt == 20 && m.level == 4);
        assert_true(m.sources_count == 3 && ulid_eq(&m.sources[0], &y.meta.ulid) &&
                    ulid_eq(&m.sources[2], &more));
        assert_true(m.parents_count == 2 && m.parents[0].mint == 5 && m.parents[1].maxt == 9);
        assert_true(m.from_out_of_order == (i == 3) && m.from_stale_series == (i > 0) &&
                    m.from_selected_series == (i > 0));
        block_meta_deinit(&m);
    }
    block_meta_deinit(&x.meta);
    block_meta_deinit(&y.meta);
}

static bool note_memory(void *text, const struct chunk_list *in, struct chunk_list *out,
                        struct err *err)
{
    buf_c(text, out->arena->used_bytes ? "used " : "free ");
    return chunk_list_add(out, in->v, err);
}

/* The rewrite callback records whether the output arena is empty ("free") when each of the two
 * series begins. */
static void compaction_memory_use_is_bounded_by_one_series(void **state)
{
    (void)state;
    struct buf text = { 0 };
    add_input_block("a=1: 1=1; a=2: 1=1");
    compact_to_text(0, 10, (struct compact_options){ .rewrite = note_memory, .arg = &text });
    assert_string_equal(taken(&text), "free free ");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(compacted_series_are_sorted_and_unique),
        FIXTURE_TEST(compaction_applies_tombstone_to_own_block_and_skips_reads),
        FIXTURE_TEST(compaction_requires_partly_deleted_chunk_to_decode),
        FIXTURE_TEST(lossless_compaction_rejects_chunk_outside_range),
        FIXTURE_TEST(compaction_applies_custom_merge_and_rewrite_callbacks),
        FIXTURE_TEST(compaction_stops_on_io_error_or_cancellation),
        FIXTURE_TEST(compaction_validates_and_merges_both_index_versions),
        FIXTURE_TEST(compaction_evicts_mapped_index_pages),
        FIXTURE_TEST(compaction_evicts_chunk_pages_after_writing_a_series),
        FIXTURE_TEST(compacted_block_meta_covers_parents_and_their_sources),
        FIXTURE_TEST(compaction_memory_use_is_bounded_by_one_series),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
