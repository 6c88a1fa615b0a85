/* Tests that penalty deduplication merges two replicas without alternating between them. */
#include "tsdb/block/penalty.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

static void push(struct raw_samples *s, int64_t from, int64_t to, int64_t step)
{
    for (int64_t t = from; t <= to; t += step)
        raw_samples_push(s, &(struct raw_sample){ .t = t * 1000 });
}

/* One replica has a gap from 80 to 120 s. The merge switches after two missed intervals and stays
 * with the other replica. */
static void penalty_deduplication_switches_replica_only_at_a_gap(void **state)
{
    (void)state;
    struct raw_samples a = { 0 }, b = { 0 }, out = { 0 };
    struct arena arena;
    static const int64_t want[] = { 10,  20,  30,  40,  50,  60,  70,  92,  102,
                                    112, 122, 132, 142, 152, 162, 172, 182, 192 };
    arena_init(&arena, ARENA_NO_LIMIT);
    push(&a, 10, 70, 10);
    push(&a, 130, 190, 10);
    push(&b, 12, 192, 10);
    penalty_merge(&a, &b, &arena, &out);
    assert_int_equal(out.n, ARRAY_LEN(want));
    for (size_t i = 0; i < out.n; i++)
        assert_int_equal(out.v[i].t, want[i] * 1000);
    raw_samples_deinit(&a);
    penalty_merge(&a, &b, &arena, &out); /* A single input loses no samples. */
    assert_int_equal(out.n, b.n);
    raw_samples_deinit(&b);
    raw_samples_deinit(&out);
    arena_deinit(&arena);
}

/* The arrays hold times in milliseconds and end with 0. The samples of a have the value 1. In
 * `want`, the times from b are negative. */
static void expect(const int64_t *a, const int64_t *b, const int64_t *want)
{
    struct raw_samples x = { 0 }, y = { 0 }, out = { 0 };
    size_t n = 0;
    for (; *a; a++)
        /* This includes times before the epoch. */
        raw_samples_push(&x, &(struct raw_sample){ .t = *a - 2, .v = 1 });
    for (; *b; b++)
        raw_samples_push(&y, &(struct raw_sample){ .t = *b - 2 });
    penalty_merge(&x, &y, NULL, &out);
    for (; want[n]; n++)
        assert_true(n < out.n && want[n] == (out.v[n].v ? 1 : -1) * (out.v[n].t + 2));
    assert_int_equal(out.n, n);
    raw_samples_deinit(&x);
    raw_samples_deinit(&y);
    raw_samples_deinit(&out);
}
#define TIMES(...) ((const int64_t[]){ __VA_ARGS__, 0 })

/* The arguments are the times of replica a, those of b, and the result, where b's are negative. The
 * other replica is ignored for 5000 ms after the first sample, and later for twice the last
 * interval. */
static void deduplication_penalty_end_is_exact_to_the_millisecond(void **state)
{
    (void)state;
    expect(TIMES(1), TIMES(1, 5001, 5002, 5003), TIMES(1, -5002, -5003));
    expect(TIMES(2, 5001, 5002, 5003), TIMES(1), TIMES(-1, 5002, 5003));
    expect(TIMES(100, 200), TIMES(9000), TIMES(100, 200, -9000));
    expect(TIMES(1, 10001), TIMES(2, 10002, 30001, 30002), TIMES(1, 10001, -30002));
}

/* The merge takes the samples at 0 and 1 from a, and those at 9000 and 9001 from b. Only the first
 * one after the switch loses its hint, in either order of the inputs. */
static void deduplication_clears_histogram_reset_hint_on_replica_switch(void **state)
{
    (void)state;
    const struct float_histogram h = { .hint = RESET_NO };
    struct raw_sample a[] = { { .t = 0, .fh = &h },
                              { .t = 1, .fh = &h },
                              { .t = 20000, .fh = &h } },
                      b[] = { { .t = 9000, .fh = &h }, { .t = 9001, .fh = &h } };
    static const enum counter_reset_hint want[] = { RESET_NO, RESET_NO, RESET_UNKNOWN, RESET_NO };
    struct raw_samples out = { 0 };
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    for (int swapped = 0; swapped < 2; swapped++) {
        const struct raw_samples runs[] = { { .v = a, .n = 3 }, { .v = b, .n = 2 } };
        penalty_merge(&runs[swapped], &runs[!swapped], &arena, &out);
        assert_int_equal(out.n, ARRAY_LEN(want));
        for (size_t i = 0; i < out.n; i++)
            assert_int_equal(out.v[i].fh->hint, want[i]);
    }
    raw_samples_deinit(&out);
    arena_deinit(&arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(penalty_deduplication_switches_replica_only_at_a_gap),
        cmocka_unit_test(deduplication_penalty_end_is_exact_to_the_millisecond),
        cmocka_unit_test(deduplication_clears_histogram_reset_hint_on_replica_switch),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
