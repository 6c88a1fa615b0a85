/* Tests which blocks are chosen for compaction and deletion. */
#include "tsdb/plan_int.h"

#include "base/buf.h"
#include "base/mem.h"
#include "lib/cut.h"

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

/* Parses blocks such as "[0,10) [10,20):failed". */
static void read_blocks(struct blocks *blocks, const char *text)
{
    *blocks = (struct blocks){ 0 };
    for (struct str rest = str_c(text); rest.n > 0; blocks->n++) {
        struct block_meta *meta = &blocks->metas[blocks->n];
        blocks->v[blocks->n] = meta;

        struct str word = cut_before(&rest, " ");
        assert_true(cut_prefix(&word, "["));
        meta->mint = strtoll(cut_before(&word, ",").p, NULL, 10);
        meta->maxt = strtoll(cut_before(&word, ")").p, NULL, 10);
        meta->failed = cut_prefix(&word, ":failed");
        meta->from_stale_series = cut_prefix(&word, ":stale-series");
        meta->from_selected_series = cut_prefix(&word, ":selected-series");
        meta->deletable = cut_prefix(&word, ":deletable");
        meta->stats.series = 5;
        if (cut_prefix(&word, ":series=")) {
            meta->stats.series = strtoull(cut_before(&word, ",tombstones=").p, NULL, 10);
            meta->stats.tombstones = strtoull(word.p, NULL, 10);
        }
    }
}

static void write_range(struct buf *out, const struct block_meta *meta)
{
    buf_printf(out, "%s[%lld,%lld)", out->n > 0 ? " " : "", (long long)meta->mint,
               (long long)meta->maxt);
}

static void compaction_prefers_overlaps_then_ranges_then_tombstones(void **state)
{
    (void)state;
    static const struct {
        const char *blocks, *chosen;
    } cases[] = {
        /* Blocks within one aligned range of 30 or 90 are merged. The newest block is left out,
         * because it may still get neighbors. */
        { "[0,10) [10,20) [20,30)", .chosen = "" },
        { "[0,10) [10,20) [20,30) [30,40)", .chosen = "[0,10) [10,20) [20,30)" },
        { "[0,10) [20,30) [30,40)", .chosen = "[0,10) [20,30)" },
        { "[0,10) [10,20) [30,40) [40,50)", .chosen = "[0,10) [10,20)" },
        { "[-30,-20) [-20,-10) [-10,0) [0,10)", .chosen = "[-30,-20) [-20,-10) [-10,0)" },
        { "[0,30) [30,60) [60,90) [90,100)", .chosen = "[0,30) [30,60) [60,90)" },
        { "", .chosen = "" },
        { "[-9223372036854775808,0) [9223372036854775800,9223372036854775805) "
          "[9223372036854775805,9223372036854775807)",
          .chosen = "" },
        { "[0,10) [10,20) [20,40) [40,50)", .chosen = "[0,10) [10,20)" },
        { "[20,40) [40,50) [50,60) [60,70) [70,80)", .chosen = "[40,50) [50,60)" },
        { "[20,40) [40,50) [50,60) [70,80)", .chosen = "" },
        { "[-31,-30) [-30,-20) [-20,-10) [0,10) [10,20)", .chosen = "[-30,-20) [-20,-10)" },
        { "[-10,-1) [-1,0) [0,10) [10,20)", .chosen = "[-10,-1) [-1,0)" },
        { "[1,10) [10,20) [30,31) [31,32)", .chosen = "[1,10) [10,20)" },

        /* Overlapping blocks are merged first. */
        { "[0,10) [10,20) [20,30) [30,50) [35,40) [45,60) [60,70)",
          .chosen = "[30,50) [35,40) [45,60)" },
        { "[0,10) [5,15)", .chosen = "[0,10) [5,15)" },
        { "[0,30) [5,10) [20,25) [30,40)", .chosen = "[0,30) [5,10) [20,25)" },

        /* A block whose compaction has failed excludes its range. */
        { "[0,10) [10,20):failed [20,30) [30,40)", .chosen = "" },
        { "[0,10) [10,20):failed [30,40) [40,50) [50,60) [60,70)",
          .chosen = "[30,40) [40,50) [50,60)" },
        { "[0,10):failed [10,20) [20,30) [30,40)", .chosen = "" },
        { "[0,10) [10,20) [20,30):failed [30,40)", .chosen = "" },

        /* Blocks of stale or selected series are merged only with their own kind. */
        { "[0,10) [10,20):stale-series [20,30) [30,40)", .chosen = "[0,10) [20,30)" },
        { "[0,10):selected-series [5,15):stale-series [7,20)", .chosen = "" },
        { "[0,10):selected-series [5,15):selected-series [20,30):stale-series [25,35):stale-series",
          .chosen = "[20,30) [25,35)" },
        { "[0,10):selected-series [5,15):selected-series [20,30)", .chosen = "[0,10) [5,15)" },

        /* A short block is rewritten if all its series have tombstones. For a length of 30 or more,
         * tombstones / (series + 1) must exceed 5%. */
        { "[0,10):series=5,tombstones=5 [10,20)", .chosen = "[0,10)" },
        { "[0,10) [10,20):series=5,tombstones=5", .chosen = "" },
        { "[0,10):series=5,tombstones=5 [30,40) [60,70)", .chosen = "" },
        { "[0,90):series=5,tombstones=5 [90,180) [180,190)", .chosen = "[0,90)" },
        { "[0,30):series=18,tombstones=1 [90,100)", .chosen = "[0,30)" },
        { "[0,30):series=19,tombstones=1 [90,100)", .chosen = "" },
        { "[0,29):series=18,tombstones=1 [90,100)", .chosen = "" },
        { "[10,40):series=18,tombstones=1 [90,120) [180,190)", .chosen = "[10,40)" },
        { "[0,30):series=18,tombstones=1 [90,120):series=18,tombstones=1 [180,190)",
          .chosen = "[90,120)" },
    };
    const struct plan_ranges ranges = plan_ranges_make(10, 269);
    assert_int_equal(ranges.n, 3);
    assert_int_equal(plan_ranges_make(10, 270).n, 4);
    assert_int_equal(plan_ranges_make(10, INT64_MAX).n, ARRAY_LEN(ranges.v));
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct blocks b;
        size_t chosen[BLOCKS_MAX];
        read_blocks(&b, cases[i].blocks);
        const size_t count = plan_compaction(b.v, b.n, &ranges, /*overlapping=*/true, chosen);

        struct buf text = { 0 };
        for (size_t k = 0; k < count; k++)
            write_range(&text, b.v[chosen[k]]);
        if (!str_eq(buf_view(&text), str_c(cases[i].chosen)))
            fail_msg("%s: chose \"%s\"", cases[i].blocks, buf_view(&text).p);
        buf_deinit(&text);
    }
}

/* A block expires if it ends at least retention_ms before the newest one ends. The four blocks have
 * 301 bytes together, so a head of 50 bytes just fits a limit of 351. */
static void retention_deletes_oldest_blocks_and_counts_head_size(void **state)
{
    (void)state;
    static const uint64_t block_bytes[] = { 1, 100, 100, 100 };
    static const struct {
        const char *blocks;
        uint64_t head_bytes;
        int64_t retention_ms;
        uint64_t retention_bytes;
        const char *deleted;
    } cases[] = {
        { "[0,10) [10,20) [20,30) [30,40)", .head_bytes = 50, .deleted = "" },
        { "[0,10) [10,20) [20,30) [30,40)", .head_bytes = 50, .retention_ms = 31, .deleted = "" },
        { "[0,10) [10,20) [20,30) [30,40)", .head_bytes = 50, .retention_ms = 30,
          .deleted = "[0,10)" },
        { "[30,40) [0,10) [20,30) [10,20)", .head_bytes = 50, .retention_ms = 20,
          .deleted = "[0,10) [10,20)" },
        { "[0,10) [10,20) [20,30) [30,40)", .head_bytes = 50, .retention_bytes = 351,
          .deleted = "" },
        { "[0,10) [10,20) [20,30) [30,40)", .head_bytes = 51, .retention_bytes = 351,
          .deleted = "[0,10)" },
        { "[0,10) [10,20) [20,30) [30,40)", .head_bytes = 52, .retention_bytes = 351,
          .deleted = "[0,10) [10,20)" },
        { "[0,10) [10,20) [20,30):deletable [30,40)", .head_bytes = 50, .retention_bytes = 251,
          .deleted = "[20,30)" },
        { "[0,10) [10,11) [11,12) [12,13)", .retention_ms = 1,
          .deleted = "[0,10) [10,11) [11,12)" },
        { "[0,10) [10,20) [20,30) [30,40)", .retention_bytes = 1,
          .deleted = "[0,10) [10,20) [20,30) [30,40)" },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct blocks b;
        bool gone[BLOCKS_MAX];
        read_blocks(&b, cases[i].blocks);
        plan_retention(b.v, block_bytes, b.n, cases[i].head_bytes, cases[i].retention_ms,
                       cases[i].retention_bytes, gone);

        struct buf text = { 0 };
        for (size_t k = 0; k < b.n; k++)
            if (gone[k])
                write_range(&text, b.v[k]);
        assert_string_equal(buf_view(&text).p, cases[i].deleted);
        buf_deinit(&text);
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
