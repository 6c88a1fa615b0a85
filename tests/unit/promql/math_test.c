/* Tests edge cases of the evaluator's floating-point arithmetic. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "promql/eval_int.h"

#include <float.h>
#include <math.h>

/* The tolerance applies to |a - b| / (|a| + |b|), which is 0.5 for 3 and 1, and is exclusive. At or
 * very near zero, the difference must be below eps * DBL_MIN. */
static void float_comparison_tolerance_is_relative_except_at_zero(void **state)
{
    const struct {
        double a, b, eps;
        bool near;
    } rows[] = {
        { 3, 1, 0.5, false },
        { 3, 1, 0.51, true },
        { -300, -100, 0.51, true },
        { 1, -1, 0.9, false },
        { 0, 0, 0, true },
        { 0, 1e-300, 2, false },
        { 0, DBL_MIN / 2, 0.5, false },
        { 0, DBL_MIN / 2, 0.51, true },
        { DBL_MIN / 8, DBL_MIN / 4, 0.25, true },
        { DBL_MIN / 8, DBL_MIN / 4, 0.125, false },
        { DBL_MAX, DBL_MAX / 2, 0.4, false },
        { DBL_MAX, DBL_MAX / 2, 0.6, true },
        { F64_INF, F64_INF, 0.5, true },
        { F64_INF, 1, 0.5, false },
        { F64_NAN, F64_NAN, 0.5, true },
        { F64_NAN, 1, 0.5, false },
        { stale_nan(), stale_nan(), 0.5, true },
        { stale_nan(), F64_NAN, 0.5, false },
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        assert_int_equal(math_almost_equal(rows[i].a, rows[i].b, rows[i].eps), rows[i].near);
        assert_int_equal(math_almost_equal(rows[i].b, rows[i].a, rows[i].eps), rows[i].near);
    }
}

static void promql_min_max_prefer_infinity_to_nan_and_order_zeros(void **state)
{
    const double ascending[] = { -F64_INF, -1, -0.0, 0.0, 0.5, F64_INF };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(ascending); i++) {
        const double v = ascending[i];
        for (size_t k = 0; k < ARRAY_LEN(ascending); k++) {
            assert_int_equal(f64_bits(math_min(v, ascending[k])),
                             f64_bits(ascending[i < k ? i : k]));
            assert_int_equal(f64_bits(math_max(v, ascending[k])),
                             f64_bits(ascending[i < k ? k : i]));
        }
        assert_true(v == -F64_INF ? math_min(v, F64_NAN) == v && math_min(F64_NAN, v) == v
                                  : isnan(math_min(v, F64_NAN)) && isnan(math_min(F64_NAN, v)));
        assert_true(v == F64_INF ? math_max(v, F64_NAN) == v && math_max(F64_NAN, v) == v
                                 : isnan(math_max(v, F64_NAN)) && isnan(math_max(F64_NAN, v)));
    }
}

/* Fills v with a permutation of 0 to n - 1 for which the median-of-three pivot is always small. */
static void fill_against_pivots(double *v, size_t n)
{
    const size_t half = n / 2;
    for (size_t i = 1; i <= half; i++) {
        v[i - 1] = (double)(i % 2 ? i : half + i - 1) - 1;
        v[half + i - 1] = (double)(2 * i) - 1;
    }
}

/* Both inputs are permutations of 0 to N - 1, so the q-quantile is q * (N - 1). The first gives bad
 * pivots, and the second rises and then falls. */
static void promql_quantile_is_correct_for_adversarial_order(void **state)
{
    enum { N = 512 };
    double v[N];
    (void)state;
    assert_true(isnan(math_quantile(/*q=*/2, v, /*n=*/0)));
    for (double q = 0; q <= 1; q += 0.0625) {
        fill_against_pivots(v, N);
        assert_true(math_quantile(q, v, N) == q * (N - 1));
        for (size_t i = 0; i < N; i++)
            v[i] = (double)(i < N / 2 ? 2 * i : 2 * (N - i) - 1);
        assert_true(math_quantile(q, v, N) == q * (N - 1));
    }
}

/* The fourth value would overflow the sum, so the total becomes a running mean: 2^1024 / 4, with a
 * compensation of 24 / 4. */
static void average_keeps_kahan_compensation_after_overflow(void **state)
{
    struct average a = { .total = { 0x1p1023, 24 }, .n = 3 };
    (void)state;
    math_average_add(&a, 0x1p1023);
    assert_true(a.total.sum == 0x1p1022 && a.total.error == 6);

    /* The value of a running mean includes the compensation and is not divided again. */
    a = (struct average){ .total = { 8, 0.5 }, .n = 2, .running = true };
    assert_true(math_average_value(&a) == 8.5);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(float_comparison_tolerance_is_relative_except_at_zero),
        cmocka_unit_test(promql_min_max_prefer_infinity_to_nan_and_order_zeros),
        cmocka_unit_test(promql_quantile_is_correct_for_adversarial_order),
        cmocka_unit_test(average_keeps_kahan_compensation_after_overflow),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
