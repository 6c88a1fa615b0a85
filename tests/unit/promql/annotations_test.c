/* Tests the deduplication, merging and limit of query annotations. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "promql/eval_int.h"

static struct arena arena;
static struct eval_scratch scratch;

static struct eval begin(void)
{
    arena_init(&arena, ARENA_NO_LIMIT);
    arena_deinit(&scratch.series);
    arena_init(&scratch.series, ARENA_NO_LIMIT);
    return (struct eval){ .scratch = &scratch, .arena = &arena, .text = STR("ab\ncd") };
}

static void end(struct eval *ev)
{
    int_map_deinit(&ev->annotations.by_key);
    arena_deinit(&arena);
}

/* A query keeps 10,000 annotations and drops new ones after that. Repeating warning "0" still moves
 * it. The query text is "ab\ncd", so offset 1 is position 1:2 and offset 4 is 2:2. */
static void query_warnings_at_limit_still_update_positions(void **state)
{
    struct eval ev = begin();
    struct str_list warnings, infos;
    (void)state;
    for (int i = 0; i <= 10000; i++)
        annotate_warning(&ev, 1, "%d", i);
    annotate_info(&ev, 0, "one too many");
    annotate_forced_monotonicity(&ev, 0, STR("x"), 1, 2, 3, 4);
    annotate_warning(&ev, 4, "0");
    annotations_format(&ev, /*warnings=*/true, &warnings);
    annotations_format(&ev, /*warnings=*/false, &infos);
    assert_true(warnings.n == 10000 && infos.n == 0);
    assert_string_equal(warnings.v[0].p, "PromQL warning: 0 (2:2)");
    assert_string_equal(warnings.v[9999].p, "PromQL warning: 9999 (1:2)");
    end(&ev);
}

/* Reports for the same metric merge into one with the widest bounds and times, the largest
 * difference and the last position. Positions are offsets in the query "ab\ncd". Times are in
 * milliseconds and are rounded down to seconds. */
static void histogram_monotonicity_warning_reports_merged_extremes(void **state)
{
    struct eval ev = begin();
    struct str_list infos;
    (void)state;
    annotate_forced_monotonicity(&ev, /*at=*/0, STR("x"), /*lo=*/2, /*hi=*/3, /*diff=*/1, /*t=*/0);
    annotate_forced_monotonicity(&ev, 0, STR("x"), 1.25, 4.125, 1.26, -1001);
    annotate_forced_monotonicity(&ev, 0, STR("x"), 2, 3, 1, 1999);
    annotate_forced_monotonicity(&ev, 1, STR("x"), 2, 3, 1, 0);
    annotate_forced_monotonicity(&ev, 3, STR("y"), 5, 6, 7, -1000000);
    annotate_forced_monotonicity(&ev, 3, STR("z"), -6, -5, 7, 1001000);
    annotations_format(&ev, /*warnings=*/false, &infos);
    assert_int_equal(infos.n, 3);
    assert_string_equal(
        strstr(infos.v[0].p, " for metric"),
        " for metric name \"x\", from buckets 1.25 to 4.125, with a max diff of 1.3, "
        "over 4 samples from 1969-12-31T23:59:58Z to 1970-01-01T00:00:01Z (1:2)");
    assert_string_equal(strstr(infos.v[1].p, " for metric"),
                        " for metric name \"y\", from buckets 5 to 6, with a max diff of 7, "
                        "over 1 samples from 1969-12-31T23:43:20Z to 1969-12-31T23:43:20Z (2:1)");
    assert_string_equal(strstr(infos.v[2].p, " for metric"),
                        " for metric name \"z\", from buckets -6 to -5, with a max diff of 7, "
                        "over 1 samples from 1970-01-01T00:16:41Z to 1970-01-01T00:16:41Z (2:1)");
    end(&ev);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(query_warnings_at_limit_still_update_positions),
        cmocka_unit_test(histogram_monotonicity_warning_reports_merged_extremes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
