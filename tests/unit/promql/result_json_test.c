/* Tests the JSON format of histograms in query responses. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "promql/promql.h"
#include "promql/testscript.h"

/* A bucket is [rule, lower, upper, count]. Rule 0 includes the upper bound, 1 the lower bound, and
 * 3 both. Empty buckets are omitted. */
static void histogram_json_reports_which_bucket_bounds_are_inclusive(void **state)
{
    static const char *const rows[][2] = {
        { "x {{count:1e21 sum:1e-7 buckets:[0]}}", "{\"count\":\"1e+21\",\"sum\":\"1e-07\"}" },
        { "x {{count:6 sum:-0.5 n_buckets:[1] z_bucket:2 z_bucket_w:0.25 buckets:[0 3]}}",
          "{\"count\":\"6\",\"sum\":\"-0.5\",\"buckets\":"
          "[[1,\"-1\",\"-0.5\",\"1\"],[3,\"-0.25\",\"0.25\",\"2\"],[0,\"1\",\"2\",\"3\"]]}" },
        { "x {{schema:-53 count:3 custom_values:[5] buckets:[1 2]}}",
          "{\"count\":\"3\",\"sum\":\"0\",\"buckets\":[[3,\"-Inf\",\"5\",\"1\"],[0,\"5\",\"+Inf\","
          "\"2\"]]}" },
    };
    struct arena a;
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct script_line l;
        struct err err = { 0 };
        struct buf b = { 0 };
        assert_true(script_line_parse(&a, str_c(rows[i][0]), &l, &err));
        promql_write_histogram(&b, l.v[0].h);
        assert_string_equal(arena_str_take(&a, &b).p, rows[i][1]);
    }
    arena_deinit(&a);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(histogram_json_reports_which_bucket_bounds_are_inclusive),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
