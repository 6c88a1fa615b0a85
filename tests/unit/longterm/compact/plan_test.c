/* Which blocks are compacted next. Times are hours; a block is "from-to", with ! for no-compact and
 * x for a compaction that failed. */
#include "longterm/compact/plan.h"

#include "base/mem.h"
#include "base/num.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define HOUR INT64_C(3600000)
enum { BLOCKS_MAX = 16 };

struct set {
    struct bucket_block blocks[BLOCKS_MAX], *v[BLOCKS_MAX];
    struct thanos_file index;
    size_t n;
};

static int64_t hours(struct str s)
{
    int64_t n;
    assert_true(num_parse_i64(s, 10, &n));
    return n;
}

/* Parses blocks such as "0-2 2-4! 4-6x". Times are hours, ! is a no-compact mark, and x is a failed
 * compaction. Every block gets an index of 100 bytes. */
static void read_blocks(struct set *set, const char *text)
{
    struct str rest = str_c(text), one, from;
    *set = (struct set){ .index = { .name = STR("index"), .size_bytes = 100 } };
    while (str_split(&rest, ' ', &one)) {
        struct bucket_block *block = &set->blocks[set->n];
        block->marked[MARK_NO_COMPACT] = str_ends(one, STR("!"));
        block->meta.failed = str_ends(one, STR("x"));
        one = str_trim_set(one, STR("!x"));
        str_split(&one, '-', &from);
        block->meta.mint = hours(from) * HOUR;
        block->meta.maxt = hours(one) * HOUR;
        block->thanos.files = &set->index;
        block->thanos.files_count = 1;
        set->v[set->n++] = block;
    }
}

static void write_blocks(const struct plan *plan, struct buf *out)
{
    static const char *const kinds[] = { "nothing", "compact", "overlap", "too big" };
    buf_c(out, kinds[plan->kind]);
    for (size_t i = 0; i < plan->n; i++)
        buf_printf(out, " %d-%d", (int)(plan->v[i]->meta.mint / HOUR),
                   (int)(plan->v[i]->meta.maxt / HOUR));
}

static void expect_plan(const char *blocks, const char *want, const struct plan_options *options)
{
    struct set set;
    struct buf got = { 0 };
    read_blocks(&set, blocks);
    struct plan plan = plan_next(set.v, set.n, options);
    write_blocks(&plan, &got);
    if (!str_eq(buf_view(&got), str_c(want)))
        fail_msg("%s: %.*s, not %s", blocks, STR_ARG(buf_view(&got)), want);
    buf_deinit(&got);
    mem_free(plan.v);
}

/* Each row has the time ranges of the blocks in hours and the expected plan. An x marks a failed
 * compaction. Levels 1 to 4 have windows of 2, 8, 48 and 336 hours. The newest block is left
 * out. */
static void block_time_windows_are_compacted_once_full_or_past(void **state)
{
    (void)state;
    static const char *const rows[][2] = {
        { "0-2", "nothing" },
        { "0-2 2-4 4-6 6-8", "nothing" }, /* the newest stays, and the rest is no full window */
        { "0-2 2-4 4-6 6-8 8-10", "compact 0-2 2-4 4-6 6-8" },
        { "0-2 2-4 4-6 8-10", "nothing" }, /* 6-8 may still come */
        { "0-2 2-4 4-6 8-10 10-12", "compact 0-2 2-4 4-6" },
        { "0-2 8-10 10-12 12-14 16-18 18-20",
          "compact 8-10 10-12 12-14" }, /* one alone is not compacted */
        { "0-8 8-16 16-24 24-32 32-40 40-48 48-50", "compact 0-8 8-16 16-24 24-32 32-40 40-48" },
        { "0-2 2-4 4-6 6-8x 8-10", "nothing" },
        { "1-3 7-9 8-10 10-12", "overlap 7-9 8-10" },
        { "6-10 10-12 12-14 14-16 16-18 18-20",
          "compact 10-12 12-14 14-16" }, /* 6-10 is across the border */
        { "0-48 48-96 96-144 144-192 192-240 240-288 288-336 336-338",
          "compact 0-48 48-96 96-144 144-192 192-240 240-288 288-336" },
    };

    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        expect_plan(rows[i][0], rows[i][1], &(struct plan_options){ .level_max = 4 });

    /* The 48-hour window is above level 2. */
    expect_plan("0-8 8-16 16-24 24-32 32-40 40-48 48-50", "nothing",
                &(struct plan_options){ .level_max = 2 });
}

/* Blocks are ranges of hours, and ! is a no-compact mark. Only two or more consecutive unmarked
 * blocks of the window 0-8 are compacted. An overlap with a marked block is ignored. */
static void no_compact_blocks_split_their_compaction_window(void **state)
{
    (void)state;
    const struct plan_options options = { .level_max = 4 };
    expect_plan("0-2 2-4! 4-6 6-8 8-10", "compact 4-6 6-8", &options);
    expect_plan("0-2 2-4! 4-6 6-8! 8-10", "nothing", &options);
    expect_plan("0-2 1-3! 2-4 4-6 6-8 8-10", "compact 2-4 4-6 6-8", &options);
}

/* The four blocks of hours 0-8 have 100 bytes of index each. Their sum must stay below 85% of the
 * limit. */
static void oversized_index_selects_block_to_mark_no_compact(void **state)
{
    (void)state;
    expect_plan("0-2 2-4 4-6 6-8 8-10", "too big 0-2",
                &(struct plan_options){ .level_max = 4, .index_bytes_max = 400 });
    expect_plan("0-2 2-4 4-6 6-8 8-10", "compact 0-2 2-4 4-6 6-8",
                &(struct plan_options){ .level_max = 4, .index_bytes_max = 500 });
}

/* A raw block of at least 40 hours is downsampled to 5 minutes, unless the blocks of that
 * resolution already contain all its sources. */
static void blocks_with_long_time_range_are_downsampled_once(void **state)
{
    (void)state;
    struct ulid sources[] = { { "01HX0000000000000000000001" }, { "01HX0000000000000000000002" } };
    struct bucket_block raw = { .meta = {
                                    .maxt = 40 * HOUR, .sources = sources, .sources_count = 2 } };
    struct bucket_block fine = { .meta = { .maxt = 40 * HOUR,
                                           .sources = sources,
                                           .sources_count = 1 } },
                        *v[] = { &fine };
    struct block_group coarser = { .v = v, .n = 1 };
    int64_t to_ms;

    assert_true(plan_downsample(&raw, NULL, &to_ms));
    assert_true(to_ms == RESOLUTION_5M);

    /* The existing 5-minute block has first one of the two sources, and then both. */
    assert_true(plan_downsample(&raw, &coarser, &to_ms));

    fine.meta.sources_count = 2;
    assert_false(plan_downsample(&raw, &coarser, &to_ms));

    /* The block is 1 ms too short. */
    raw.meta.maxt--;
    assert_false(plan_downsample(&raw, NULL, &to_ms));

    /* A 5-minute block of 240 hours is downsampled to 1 hour, unless a mark forbids it. */
    raw.meta.maxt = 240 * HOUR;
    raw.thanos.resolution_ms = RESOLUTION_5M;
    assert_true(plan_downsample(&raw, NULL, &to_ms));
    assert_true(to_ms == RESOLUTION_1H);
    raw.marked[MARK_NO_DOWNSAMPLE] = true;
    assert_false(plan_downsample(&raw, NULL, &to_ms));
}

/* Each row has the time ranges of the blocks in hours and the expected plan. ! is a no-compact
 * mark, and x is a failed compaction. */
static void first_block_overlap_is_compacted_first(void **state)
{
    (void)state;
    static const char *const rows[][2] = {
        /* The oldest chain of overlapping blocks is selected. */
        { "0-2 1-3", "overlap 0-2 1-3" },
        { "0-9 1-2 3-4 9-10", "overlap 0-9 1-2 3-4" },
        { "0-2 2-4 3-6 5-7 7-9 8-10", "overlap 2-4 3-6 5-7" },
        /* Marked blocks do not count as overlapping. */
        { "0-2 1-3!", "nothing" },
        { "0-2! 1-3!", "nothing" },
        /* Without an overlap, blocks are selected by their time windows. */
        { "0-1 1-2 2-4", "compact 0-1 1-2" },
        { "0-4 4-8 8-10!", "compact 0-4 4-8" },
        { "0-2! 2-4 4-6 6-8! 8-10", "compact 2-4 4-6" },
        { "0-2x 2-4 4-8 8-12 12-16 16-18", "compact 8-12 12-16" },
        { "0-2 2-4 4-9 9-10", "compact 0-2 2-4" },
    };

    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        expect_plan(rows[i][0], rows[i][1], &(struct plan_options){ .level_max = 4 });

    /* The 2-hour window requires level 1. */
    expect_plan("0-1 1-2 2-4", "compact 0-1 1-2", &(struct plan_options){ .level_max = 1 });
    expect_plan("0-1 1-2 2-4", "nothing", &(struct plan_options){ .level_max = 0 });
    assert_int_equal(plan_next(NULL, 0, &(struct plan_options){ 0 }).kind, PLAN_NOTHING);
}

/* Blocks are ranges of hours, and those with a no-compact mark (!) are ignored. a and b are the
 * indexes of the expected pair. */
static void block_overlap_check_returns_oldest_pair(void **state)
{
    (void)state;
    static const struct {
        const char *blocks;
        int a, b; /* -1: none */
    } rows[] = {
        { .blocks = "0-2 2-4 4-6", .a = -1, .b = -1 },
        { .blocks = "0-2 2-4 3-6", .a = 1, .b = 2 },
        { .blocks = "0-2 1-3! 2-4", .a = -1, .b = -1 },
        { .blocks = "0-9! 1-3 2-4", .a = 1, .b = 2 },
        { .blocks = "0-4 4-4 3-5", .a = 0, .b = 2 },
    };

    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct set set;
        const struct bucket_block *a = NULL, *b = NULL;
        read_blocks(&set, rows[i].blocks);
        assert_int_equal(plan_overlap(set.v, set.n, &a, &b), rows[i].a >= 0);
        assert_true(rows[i].a < 0 || (a == set.v[rows[i].a] && b == set.v[rows[i].b]));
    }
}

/* Checks that the plan for the set has this kind and n blocks, starting with set->v[first]. */
static void expect_plan_for_set(struct set *set, const struct plan_options *options,
                                enum plan_kind kind, size_t first, size_t n)
{
    struct plan plan = plan_next(set->v, set->n, options);
    assert_int_equal(plan.kind, kind);
    assert_int_equal(plan.n, n);
    assert_true(n == 0 || plan.v[0] == set->v[first]);
    mem_free(plan.v);
}

/* After a shift by -8 hours, the first two blocks lie in the window from -8 h to 0. */
static void compaction_windows_are_epoch_aligned_also_before_1970(void **state)
{
    (void)state;
    struct set set;
    read_blocks(&set, "2-4 4-8 8-10 10-12");
    for (size_t i = 0; i < set.n; i++) {
        set.v[i]->meta.mint -= 8 * HOUR;
        set.v[i]->meta.maxt -= 8 * HOUR;
    }
    expect_plan_for_set(&set, &(struct plan_options){ .level_max = 2 }, PLAN_COMPACT, /*first=*/0,
                        /*n=*/2);
}

/* The block at index deleted_in has one tombstone. It is rewritten if tombstones / (series + 1)
 * exceeds 5%, it is neither the newest block nor marked no-compact (!), and it and the blocks
 * between it and the newest are long enough. The minimum is 8 hours for level_max 3 and 4, 2 hours
 * for 1 and 2, and 1 hour for 0. */
static void long_block_with_many_tombstones_is_compacted_alone(void **state)
{
    (void)state;
    static const struct {
        const char *blocks;
        size_t deleted_in;
        uint64_t series; /* of which one has a tombstone */
        int level_max;
        bool compacted;
    } rows[] = {
        { "0-8 400-408 900-902", 0, 18, 4, true }, { "0-8 400-408 900-902", 0, 19, 4, false },
        { "0-8 400-408 900-902", 1, 0, 4, true },  { "0-8 400-407 900-902", 0, 0, 4, false },
        { "0-8 400-408", 1, 0, 4, false },         { "0-8 400-408!", 0, 0, 4, true },
        { "0-8! 400-408", 0, 0, 4, false },        { "0-2 400-402", 0, 0, 2, true },
        { "0-2 400-402", 0, 0, 3, false },         { "0-1 400-402", 0, 0, 1, false },
        { "0-1 400-402", 0, 0, 0, true },
    };

    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct set set;
        read_blocks(&set, rows[i].blocks);
        set.v[rows[i].deleted_in]->meta.stats =
            (struct block_stats){ .series = rows[i].series, .tombstones = 1 };
        expect_plan_for_set(&set, &(struct plan_options){ .level_max = rows[i].level_max },
                            rows[i].compacted ? PLAN_COMPACT : PLAN_NOTHING, rows[i].deleted_in,
                            rows[i].compacted);
    }
}

/* The four blocks of hours 0-8 count as 100, 300, 300 and 1000 bytes of index. When the running sum
 * reaches 85% of the limit, the plan names the largest block so far. At 800, that happens with the
 * third block. The total of 1700 is exactly 85% of 2000. */
static void compaction_index_size_limit_excludes_largest_index(void **state)
{
    (void)state;
    struct thanos_file files[] = { { .name = STR("chunks/000001"), .size_bytes = 9999 },
                                   { .name = STR("index"), .size_bytes = 300 } };
    struct set set;
    read_blocks(&set, "0-2 2-4 4-6 6-8 8-10");
    set.v[1]->thanos = (struct thanos_meta){ .files = files, .files_count = 2 };
    set.v[2]->thanos = set.v[1]->thanos;

    /* Without a file list, the size of the whole block counts. */
    set.v[3]->thanos = (struct thanos_meta){ .files = files + 1 };
    set.v[3]->size_bytes = 1000;
    expect_plan_for_set(&set, &(struct plan_options){ .level_max = 4, .index_bytes_max = 800 },
                        PLAN_TOO_BIG, 1, 1);
    expect_plan_for_set(&set, &(struct plan_options){ .level_max = 4, .index_bytes_max = 2000 },
                        PLAN_TOO_BIG, 3, 1);
    expect_plan_for_set(&set, &(struct plan_options){ .level_max = 4, .index_bytes_max = 2001 },
                        PLAN_COMPACT, 0, 4);
}

/* A 5-minute block is downsampled if it spans 240 hours, but not 1 ms less. A 1-hour block never
 * is. */
static void downsampling_needs_minimum_duration_per_resolution(void **state)
{
    (void)state;
    struct bucket_block block = { .meta = { .mint = HOUR, .maxt = 241 * HOUR },
                                  .thanos.resolution_ms = RESOLUTION_5M };
    int64_t to_ms;
    assert_true(plan_downsample(&block, NULL, &to_ms)); /* nothing covers a block without sources */
    block.meta.mint++;
    assert_false(plan_downsample(&block, NULL, &to_ms));
    block.meta.mint = 0;
    block.thanos.resolution_ms = RESOLUTION_1H;
    assert_false(plan_downsample(&block, NULL, &to_ms));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(block_time_windows_are_compacted_once_full_or_past),
        cmocka_unit_test(no_compact_blocks_split_their_compaction_window),
        cmocka_unit_test(oversized_index_selects_block_to_mark_no_compact),
        cmocka_unit_test(blocks_with_long_time_range_are_downsampled_once),
        cmocka_unit_test(first_block_overlap_is_compacted_first),
        cmocka_unit_test(block_overlap_check_returns_oldest_pair),
        cmocka_unit_test(compaction_windows_are_epoch_aligned_also_before_1970),
        cmocka_unit_test(long_block_with_many_tombstones_is_compacted_alone),
        cmocka_unit_test(compaction_index_size_limit_excludes_largest_index),
        cmocka_unit_test(downsampling_needs_minimum_duration_per_resolution),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
