/* Tests the merging of two expositions. The expected sums are calculated by hand. */
#include "server/child/metrics_merge.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#define COUNTER(name) "# HELP " name " Help.\n# TYPE " name " counter\n"
#define GAUGE(name)   "# HELP " name " Help.\n# TYPE " name " gauge\n"

static void check(struct metrics_merge *m, const char *own, const char *child, const char *expected)
{
    struct buf out = { 0 };
    metrics_merge_write(m, str_c(own), str_c(child), &out);
    assert_string_equal(out.p, expected);
    buf_deinit(&out);
}

/* The arguments are the main process's metrics, the child's metrics and the merged result. Equal
 * series are added, a NaN is ignored, and process_max_fds is not added. */
static void metrics_of_two_processes_merge_sorted_and_add_up(void **state)
{
    (void)state;
    struct metrics_merge m = { 0 };
    check(&m,
          GAUGE("b") "b{l=\"x y\"} 1\nb{l=\"z\"} NaN\n" GAUGE(
              "process_max_fds") "process_max_fds 9\n",
          GAUGE("a") "a 5\n" GAUGE("b") "b{l=\"w\"} 4\nb{l=\"x y\"} 2.5\nb{l=\"z\"} 3\n" GAUGE(
              "process_max_fds") "process_max_fds 9\n" GAUGE("z") "z 1\n",
          GAUGE("a") "a 5\n" GAUGE("b") "b{l=\"x y\"} 3.5\nb{l=\"z\"} 3\nb{l=\"w\"} 4\n" GAUGE(
              "process_max_fds") "process_max_fds 9\n" GAUGE("z") "z 1\n");
    metrics_merge_deinit(&m);
}

static void counters_summed_over_two_processes_never_decrease(void **state)
{
    (void)state;
    struct metrics_merge m = { 0 };
    const char *own = COUNTER("c") "c 1\n" GAUGE("g") "g 1\n";
    const char *child = COUNTER("c") "c 10\n" COUNTER("d") "d 7\n" GAUGE("g") "g 10\n";

    /* When the child reports nothing, its last value still counts in counter c but not in gauge
     * g. */
    check(&m, own, child, COUNTER("c") "c 11\n" COUNTER("d") "d 7\n" GAUGE("g") "g 11\n");
    check(&m, own, "", COUNTER("c") "c 11\n" GAUGE("g") "g 1\n");

    /* The child exits at c = 10, and its successor counts from zero: 1 + 10 + 2 = 13. */
    metrics_merge_retire(&m);
    check(&m, own, "", COUNTER("c") "c 11\n" GAUGE("g") "g 1\n");
    check(&m, own, COUNTER("c") "c 2\n", COUNTER("c") "c 13\n" GAUGE("g") "g 1\n");

    metrics_merge_retire(&m);
    check(&m, own, "", COUNTER("c") "c 13\n" GAUGE("g") "g 1\n");
    metrics_merge_deinit(&m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(metrics_of_two_processes_merge_sorted_and_add_up),
        cmocka_unit_test(counters_summed_over_two_processes_never_decrease),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
