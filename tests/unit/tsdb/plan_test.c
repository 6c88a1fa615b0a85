/* Tests which blocks are chosen for compaction and deletion. A block is written as "mint-maxt"
 * followed by flags: f (compaction failed), s (stale series), d (deletable), t (all series have
 * tombstones). */
#include "tsdb/plan_int.h"

#include "base/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

enum { BLOCKS_MAX = 8 };
struct blocks {
    struct block_meta metas[BLOCKS_MAX];
    const struct block_meta *v[BLOCKS_MAX];
    size_t n;
};

static void read_blocks(struct blocks *b, const char *text)
{
    *b = (struct blocks){ 0 };
    for (char *at; *text; text = at + strspn(at, "fsdtxuv "), b->n++) {
        struct block_meta *m = &b->metas[b->n];
        m->mint = strtoll(text, &at, 10);
        m->maxt = strtoll(at + 1, &at, 10);
        m->failed = *at == 'f';
        m->from_stale_series = *at == 's';
        m->from_selected_series = *at == 'x';
        m->deletable = *at == 'd';

        /* With the flag u, a twentieth of the series have tombstones; with v, slightly more. */
        m->stats.series = *at == 'u' ? 19 : *at == 'v' ? 18 : 5;
        m->stats.tombstones = *at == 't' ? 5 : *at == 'u' || *at == 'v';
        b->v[b->n] = m;
    }
}

static void compaction_prefers_overlaps_then_ranges_then_tombstones(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "0-10 10-20 20-30", "" }, /* The newest block may still get neighbors. */
        { "0-10 10-20 20-30 30-40", "012" },
        { "0-10 20-30 30-40", "01" },
        { "0-10 10-20 30-40 40-50", "01" },
        { "0-10 10-20f 20-30 30-40", "" },
        { "0-10 10-20s 20-30 30-40", "02" },
        { "-30--20 -20--10 -10-0 0-10", "012" },
        { "0-30 30-60 60-90 90-100", "012" },
        { "0-10 10-20 20-30 30-50 35-40 45-60 60-70", "345" },
        { "0-10t 10-20", "0" },
        { "0-10 10-20t", "" },
        { "0-10t 30-40 60-70", "" },
        { "0-90t 90-180 180-190", "0" },
        { "", "" },
        { "-9223372036854775808-0 9223372036854775800-9223372036854775805 "
          "9223372036854775805-9223372036854775807",
          "" },
        { "0-10 5-15", "01" },
        { "0-30 5-10 20-25 30-40", "012" },
        { "0-10x 5-15s 7-20", "" },
        { "0-10x 5-15x 20-30s 25-35s", "23" },
        { "0-10x 5-15x 20-30", "01" },
        { "0-10 10-20f 30-40 40-50 50-60 60-70", "234" },
        { "0-10f 10-20 20-30 30-40", "" },
        { "0-10 10-20 20-30f 30-40", "" },
        { "0-10 10-20 20-40 40-50", "01" },
        { "20-40 40-50 50-60 60-70 70-80", "12" },
        { "20-40 40-50 50-60 70-80", "" },
        { "-31--30 -30--20 -20--10 0-10 10-20", "12" },
        { "-10--1 -1-0 0-10 10-20", "01" },
        { "1-10 10-20 30-31 31-32", "01" },
        { "0-30v 90-100", "0" },
        { "0-30u 90-100", "" },
        { "0-29v 90-100", "" },
        { "10-40v 90-120 180-190", "0" },
        { "0-30v 90-120v 180-190", "1" },
    };
    const struct plan_ranges ranges = plan_ranges_make(10, 269);
    assert_int_equal(ranges.n, 3);
    assert_int_equal(plan_ranges_make(10, 270).n, 4);
    assert_int_equal(plan_ranges_make(10, INT64_MAX).n, ARRAY_LEN(ranges.v));
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct blocks b;
        size_t chosen[BLOCKS_MAX];
        char text[BLOCKS_MAX + 1] = "";
        read_blocks(&b, cases[i][0]);
        for (size_t k = plan_compaction(b.v, b.n, &ranges, true, chosen); k-- > 0;)
            text[k] = (char)('0' + chosen[k]);
        if (strcmp(text, cases[i][1]) != 0)
            fail_msg("%s: \"%s\", not \"%s\"", cases[i][0], text, cases[i][1]);
    }
}

static void retention_deletes_oldest_blocks_and_counts_head_size(void **state)
{
    (void)state;
    static const uint64_t sizes[] = { 1, 100, 100, 100 };
    static const struct {
        const char *blocks;
        uint64_t head_bytes;
        int64_t ms;
        uint64_t bytes;
        const char *gone;
    } cases[] = {
        { "0-10 10-20 20-30 30-40", 50, 0, 0, "...." },
        { "0-10 10-20 20-30 30-40", 50, 31, 0, "...." },
        { "0-10 10-20 20-30 30-40", 50, 30, 0, "x..." },
        { "30-40 0-10 20-30 10-20", 50, 20, 0, ".x.x" },
        { "0-10 10-20 20-30 30-40", 50, 0, 351, "...." },
        { "0-10 10-20 20-30 30-40", 51, 0, 351, "x..." },
        { "0-10 10-20 20-30 30-40", 52, 0, 351, "xx.." },
        { "0-10 10-20 20-30d 30-40", 50, 0, 251, "..x." },
        { "0-10 10-11 11-12 12-13", 0, 1, 0, "xxx." },
        { "0-10 10-20 20-30 30-40", 0, 0, 1, "xxxx" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct blocks b;
        bool gone[BLOCKS_MAX];
        read_blocks(&b, cases[i].blocks);
        plan_retention(b.v, sizes, b.n, cases[i].head_bytes, cases[i].ms, cases[i].bytes, gone);
        for (size_t k = 0; k < b.n; k++)
            if (gone[k] != (cases[i].gone[k] == 'x'))
                fail_msg("case %zu, block %zu", i, k);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(compaction_prefers_overlaps_then_ranges_then_tombstones),
        cmocka_unit_test(retention_deletes_oldest_blocks_and_counts_head_size),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
