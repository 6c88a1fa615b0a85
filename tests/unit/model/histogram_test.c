/* Tests the bounds, iteration, text form, arithmetic, reset detection and validation of native
 * histograms. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/rng.h"
#include "model/histogram.h"
#include "model/sample.h"

#include <float.h>
#include <math.h>

static struct arena arena;

static int setup(void **state)
{
    (void)state;
    arena_init(&arena, ARENA_NO_LIMIT);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    arena_deinit(&arena);
    return 0;
}

/* Builds a side from (index, count) pairs, with one span per pair. */
static struct float_side side(size_t n, const double pairs[][2])
{
    struct histogram_span *spans = arena_alloc_array(&arena, n + 1, sizeof *spans);
    struct float_side s = { .spans = spans, .spans_count = n, .buckets_count = n };
    s.buckets = arena_alloc_array(&arena, n + 1, sizeof *s.buckets);
    int32_t end = 0;
    for (size_t i = 0; i < n; i++) {
        int32_t index = (int32_t)pairs[i][0];
        spans[i] = (struct histogram_span){ index - end, 1 };
        s.buckets[i] = pairs[i][1];
        end = index + 1;
    }
    return s;
}
#define INDEX_COUNT_PAIRS(...)                                                                     \
    side(sizeof((const double[][2]){ __VA_ARGS__ }) / sizeof(double[2]),                           \
         (const double[][2]){ __VA_ARGS__ })

static void expect_text(const struct float_histogram *histogram, const char *want)
{
    struct buf b = { 0 };
    float_histogram_write(&b, histogram);
    assert_string_equal(b.p, want);
    buf_deinit(&b);
}

static double exponential_bound(int32_t schema, int32_t index)
{
    return histogram_bound(schema, index, NULL, 0);
}

/* The upper bound of an exponential bucket is 2^(index * 2^-schema). The bound 2^1024 is replaced
 * by DBL_MAX, and higher ones are infinite. */
static void histogram_bucket_bounds_match_prometheus(void **state)
{
    (void)state;
    assert_true(exponential_bound(/*schema=*/0, /*index=*/0) == 1);
    assert_true(exponential_bound(/*schema=*/0, /*index=*/3) == 8);
    assert_true(exponential_bound(/*schema=*/-4, /*index=*/1) == 65536);
    assert_true(exponential_bound(/*schema=*/-4, /*index=*/-2) == 0x1p-32);

    /* This is not the double that is nearest to sqrt(2). */
    assert_true(exponential_bound(/*schema=*/1, /*index=*/1) == 1.414213562373095);
    assert_true(exponential_bound(/*schema=*/8, /*index=*/-255) == 0x1.00b1afa5abcbfp-1);
    assert_true(exponential_bound(/*schema=*/0, /*index=*/1024) == DBL_MAX);
    assert_true(isinf(exponential_bound(/*schema=*/0, /*index=*/1025)));
    assert_true(exponential_bound(/*schema=*/8, /*index=*/1024 * 256) == DBL_MAX);
    assert_true(exponential_bound(/*schema=*/-4, /*index=*/64) == DBL_MAX);
    assert_true(exponential_bound(/*schema=*/-4, /*index=*/-1000) == 0);

    /* Custom bounds are looked up by index. They are infinite beyond either end of the list. */
    const double bounds[] = { -1, 5 };
    assert_true(histogram_bound(HISTOGRAM_SCHEMA_CUSTOM, 1, bounds, 2) == 5);
    assert_true(isinf(histogram_bound(HISTOGRAM_SCHEMA_CUSTOM, 2, bounds, 2)));
    assert_true(isinf(histogram_bound(HISTOGRAM_SCHEMA_CUSTOM, -1, bounds, 2)));
}

static struct float_histogram two_sided(void)
{
    return (struct float_histogram){
        .zero_threshold = 0.6,
        .zero_count = 2,
        .count = 12,
        .sum = 18.4,
        .positive = INDEX_COUNT_PAIRS({ 0, 4 }, { 1, 0 }, { 3, 1 }),
        .negative = INDEX_COUNT_PAIRS({ 0, 3 }, { 2, 2 }),
    };
}

/* The histogram has schema 0 and a zero threshold of 0.6. Its buckets of index 0, [-1,-0.5) and
 * (0.5,1], overlap the zero bucket, so their inner bounds become -0.6 and 0.6. */
static void histogram_iteration_clips_at_zero_bucket_both_ways(void **state)
{
    (void)state;
    struct float_histogram histogram = two_sided();
    static const struct {
        double lower, upper, count;
        int32_t index;
    } want[] = { { .lower = -4, .upper = -2, .count = 2, .index = 2 },
                 { .lower = -1, .upper = -0.6, .count = 3, .index = 0 },
                 { .lower = -0.6, .upper = 0.6, .count = 2, .index = 0 },
                 { .lower = 0.6, .upper = 1, .count = 4, .index = 0 },
                 { .lower = 1, .upper = 2, .count = 0, .index = 1 },
                 { .lower = 4, .upper = 8, .count = 1, .index = 3 } };

    for (int descending = 0; descending < 2; descending++) {
        struct histogram_walk walk;
        struct histogram_bucket bucket;
        histogram_walk_start(&walk, &histogram, descending);
        size_t n = 0;
        for (; histogram_walk_next(&walk, &bucket); n++) {
            size_t i = descending ? ARRAY_LEN(want) - 1 - n : n;
            assert_true(bucket.lower == want[i].lower);
            assert_true(bucket.upper == want[i].upper);
            assert_true(bucket.count == want[i].count);
            assert_int_equal(bucket.index, want[i].index);
        }
        assert_int_equal(n, ARRAY_LEN(want));
        assert_false(histogram_walk_next(&walk, &bucket));
    }
}

/* Both sides have one bucket at index -5000, and 2^-5000 is too small for a double. */
static void underflowing_histogram_bucket_bound_is_zero(void **state)
{
    (void)state;
    struct histogram_span span = { -5000, 1 };
    double one = 1;
    const struct float_side side = {
        .spans = &span, .spans_count = 1, .buckets = &one, .buckets_count = 1
    };
    const struct float_histogram histogram = {
        .zero_threshold = 1e-128, .count = 2, .positive = side, .negative = side
    };
    struct histogram_walk walk;
    struct histogram_bucket bucket;

    histogram_walk_start(&walk, &histogram, /*descending=*/false);
    for (int i = 0; i < 2; i++)
        assert_true(histogram_walk_next(&walk, &bucket) && bucket.lower == 0 && bucket.upper == 0);
}

/* two_sided() also has the empty bucket (1,2], which the text omits. */
static void histogram_text_shows_populated_buckets(void **state)
{
    (void)state;
    struct float_histogram histogram = two_sided();
    expect_text(&histogram,
                "{count:12, sum:18.4, [-4,-2):2, [-1,-0.5):3, [-0.6,0.6]:2, (0.5,1]:4, (4,8]:1}");

    const double bounds[] = { -1, 5 };
    struct float_histogram custom = { .schema = HISTOGRAM_SCHEMA_CUSTOM,
                                      .count = 6,
                                      .sum = 1e21,
                                      .positive = INDEX_COUNT_PAIRS({ 0, 1 }, { 1, 2 }, { 2, 3 }),
                                      .custom_values = bounds,
                                      .custom_values_count = 2 };
    expect_text(&custom, "{count:6, sum:1e+21, [-Inf,-1]:1, (-1,5]:2, (5,+Inf]:3}");
}

/* Adding a histogram to an equal one doubles every count and keeps the bucket array. */
static void histograms_with_equal_buckets_add_in_place(void **state)
{
    (void)state;
    struct float_histogram histogram = two_sided(), other = two_sided();
    struct histogram_notes notes;
    double *buckets = histogram.positive.buckets;
    assert_true(float_histogram_add(&arena, &histogram, &other, &notes));
    assert_ptr_equal(histogram.positive.buckets, buckets);
    expect_text(&histogram,
                "{count:24, sum:36.8, [-4,-2):4, [-1,-0.5):6, [-0.6,0.6]:4, (0.5,1]:8, (4,8]:2}");
    assert_true(float_histogram_sub(&arena, &histogram, &other, &notes));
    assert_true(float_histogram_eq(&histogram, &other));
}

/* Buckets 1 and 2 of schema 1 merge into bucket 1 of schema 0, so (1,2] counts 1 + 2 + 5. The
 * result has three spans: index -1, indexes 1 and 2, and index 7. */
static void histograms_with_different_buckets_add_at_lower_schema(void **state)
{
    (void)state;
    struct float_histogram histogram = { .schema = 1,
                                         .count = 6,
                                         .sum = 1,
                                         .positive =
                                             INDEX_COUNT_PAIRS({ 1, 1 }, { 2, 2 }, { 3, 3 }) };
    struct float_histogram other = { .schema = 0,
                                     .count = 15,
                                     .sum = 2,
                                     .positive = INDEX_COUNT_PAIRS({ -1, 4 }, { 1, 5 }, { 7, 6 }) };

    assert_true(float_histogram_add(&arena, &histogram, &other, NULL));
    assert_int_equal(histogram.schema, 0);
    expect_text(&histogram, "{count:21, sum:3, (0.25,0.5]:4, (1,2]:8, (2,4]:3, (64,128]:6}");
    assert_int_equal(histogram.positive.spans_count, 3);
    assert_int_equal(histogram.positive.spans[1].offset, 1);
    assert_int_equal(histogram.positive.spans[1].length, 2);
}

/* The larger threshold, 0.6, is inside the populated bucket (0.5,1], so it is raised to 1. The zero
 * bucket then counts 1 + 5 and the 2 of that bucket. */
static void histogram_zero_threshold_is_raised_past_populated_buckets(void **state)
{
    (void)state;
    struct float_histogram histogram = { .zero_threshold = 1e-3,
                                         .zero_count = 1,
                                         .count = 10,
                                         .positive = INDEX_COUNT_PAIRS({ 0, 2 }, { 1, 3 }),
                                         .negative = INDEX_COUNT_PAIRS({ 2, 4 }) };
    struct float_histogram other = {
        .zero_threshold = 0.6, .zero_count = 5, .count = 7, .positive = INDEX_COUNT_PAIRS({ 2, 2 })
    };

    assert_true(float_histogram_add(&arena, &histogram, &other, NULL));
    expect_text(&histogram, "{count:17, sum:0, [-4,-2):4, [-1,1]:8, (1,2]:3, (2,4]:2}");

    /* An empty bucket does not raise the threshold. */
    struct float_histogram empty = { .zero_threshold = 1e-3,
                                     .positive = INDEX_COUNT_PAIRS({ 0, 0 }, { 1, 3 }) };
    struct float_histogram wide = { .zero_threshold = 0.6 };
    assert_true(float_histogram_add(&arena, &empty, &wide, NULL));
    assert_true(empty.zero_threshold == 0.6);
}

/* Only the bounds 2 and 5 are common. The merged buckets count 1 + 2 + 10, 3 + 4 + 20 and 5 +
 * 70. */
static void histogram_custom_bounds_are_intersected(void **state)
{
    (void)state;
    const double bounds[] = { 1, 2, 3, 5 }, other_bounds[] = { 2, 4, 5 };
    struct float_histogram histogram = { .schema = HISTOGRAM_SCHEMA_CUSTOM,
                                         .count = 15,
                                         .custom_values = bounds,
                                         .custom_values_count = 4,
                                         .positive = INDEX_COUNT_PAIRS({ 0, 1 }, { 1, 2 }, { 2, 3 },
                                                                       { 3, 4 }, { 4, 5 }) };
    struct float_histogram other = { .schema = HISTOGRAM_SCHEMA_CUSTOM,
                                     .count = 100,
                                     .custom_values = other_bounds,
                                     .custom_values_count = 3,
                                     .positive =
                                         INDEX_COUNT_PAIRS({ 0, 10 }, { 1, 20 }, { 3, 70 }) };
    struct histogram_notes notes;
    struct float_histogram before;

    float_histogram_copy(&arena, &histogram, &before);
    assert_true(float_histogram_add(&arena, &histogram, &other, &notes));
    assert_true(notes.bounds_reconciled);
    expect_text(&histogram, "{count:115, sum:0, [-Inf,2]:13, (2,5]:27, (5,+Inf]:75}");

    /* Adding exponential to custom buckets fails and leaves the count unchanged. */
    struct float_histogram exponential = two_sided();
    assert_false(float_histogram_add(&arena, &before, &exponential, &notes));
    assert_true(before.count == 15);
}

static void histogram_addition_combines_counter_reset_hints(void **state)
{
    (void)state;
    static const struct {
        enum counter_reset_hint left, right, want;
        bool collision;
    } cases[] = {
        { .left = RESET_NO, .right = RESET_NO, .want = RESET_NO, .collision = false },
        { .left = RESET_GAUGE, .right = RESET_YES, .want = RESET_GAUGE, .collision = false },
        { .left = RESET_UNKNOWN, .right = RESET_YES, .want = RESET_UNKNOWN, .collision = false },
        { .left = RESET_NO, .right = RESET_YES, .want = RESET_UNKNOWN, .collision = true },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct float_histogram left = two_sided(), right = two_sided();
        struct histogram_notes notes;
        left.hint = cases[i].left;
        right.hint = cases[i].right;
        assert_true(float_histogram_add(&arena, &left, &right, &notes));
        assert_int_equal(left.hint, cases[i].want);
        assert_int_equal(notes.reset_collision, cases[i].collision);
    }
}

/* Adding 1 to 1e16 is lost to rounding. With compensation, ten such additions give 1e16 + 10. */
static void histogram_kahan_sum_preserves_rounding_error(void **state)
{
    (void)state;
    struct float_histogram total = { .zero_threshold = 0.001,
                                     .count = 1e16,
                                     .zero_count = 1e16,
                                     .sum = 1e16,
                                     .positive = INDEX_COUNT_PAIRS({ 1, 1e16 }) };
    struct float_histogram one = { .schema = 1,
                                   .zero_threshold = 0.001,
                                   .count = 1,
                                   .zero_count = 1,
                                   .sum = 1,
                                   .positive = INDEX_COUNT_PAIRS({ 1, 1 }, { 3, 1 }) };
    struct float_histogram compensation;

    float_histogram_kahan_init(&arena, &total, &compensation);
    for (int i = 0; i < 10; i++)
        assert_true(float_histogram_kahan_add(&arena, &total, &compensation, &one, NULL));
    float_histogram_kahan_finish(&total, &compensation);
    expect_text(&total, "{count:1.000000000000001e+16, sum:1.000000000000001e+16, "
                        "[-0.001,0.001]:1.000000000000001e+16, "
                        "(1,2]:1.000000000000001e+16, (2,4]:10}");
}

/* two_sided() has a count of 12, and 4 in its first positive bucket. */
static void histogram_scaled_by_a_negative_number_becomes_a_gauge(void **state)
{
    (void)state;
    struct float_histogram histogram = two_sided();
    float_histogram_mul(&histogram, -0.5);
    assert_int_equal(histogram.hint, RESET_GAUGE);
    assert_true(histogram.count == -6);
    assert_true(histogram.positive.buckets[0] == -2);

    /* Division by zero removes the buckets and leaves the hint unchanged. */
    histogram = two_sided();
    float_histogram_div(&histogram, 0);
    assert_int_equal(histogram.hint, RESET_UNKNOWN);
    assert_true(isinf(histogram.count));
    assert_int_equal(histogram.positive.buckets_count + histogram.negative.spans_count, 0);
}

/* The indexes -2, -1 and 5 remain. The first two form one span, and a gap of five follows. */
static void histogram_compacting_drops_empty_buckets_and_joins_spans(void **state)
{
    (void)state;
    struct float_histogram histogram = two_sided();
    struct float_side packed =
        INDEX_COUNT_PAIRS({ -3, 0 }, { -2, 1 }, { -1, 2 }, { 0, 0 }, { 5, 3 }, { 6, 0 });
    histogram.positive = packed;
    float_histogram_compact(&arena, &histogram);
    assert_int_equal(histogram.positive.spans_count, 2);
    assert_int_equal(histogram.positive.spans[0].offset, -2);
    assert_int_equal(histogram.positive.spans[0].length, 2);
    assert_int_equal(histogram.positive.spans[1].offset, 5);
    assert_int_equal(histogram.positive.buckets_count, 3);
}

static void int_and_float_histograms_reduce_resolution_alike(void **state)
{
    (void)state;
    struct rng rng;
    rng_seed(&rng, 7);
    for (int round = 0; round < 200; round++) {

        /* Build a histogram with random spans and counts. */
        struct histogram_span spans[4] = { { (int32_t)rng_below(&rng, 40) - 20,
                                             (uint32_t)rng_below(&rng, 5) } };
        for (size_t i = 1; i < ARRAY_LEN(spans); i++)
            spans[i] = (struct histogram_span){ (int32_t)rng_below(&rng, 4),
                                                (uint32_t)rng_below(&rng, 5) };
        int64_t deltas[16], count = 0, total = 0;
        size_t n = 0;
        for (size_t i = 0; i < ARRAY_LEN(spans); i++)
            for (uint32_t k = 0; k < spans[i].length; k++) {
                int64_t next = (int64_t)rng_below(&rng, 9);
                deltas[n++] = next - count;
                count = next;
                total += count;
            }
        struct int_histogram ints = { .schema = 3,
                                      .count = (uint64_t)total,
                                      .positive = { spans, 4, deltas, n } };
        struct err err = { 0 };
        assert_true(int_histogram_check(&ints, &err));

        /* Reducing and converting to floats must give the same result in either order. */
        int32_t target_schema = (int32_t)rng_below(&rng, 6) - 2;
        struct float_histogram floats, expected;
        float_histogram_from_int(&arena, &ints, &floats);
        float_histogram_reduce(&arena, &floats, target_schema);
        int_histogram_reduce(&arena, &ints, target_schema);
        assert_true(int_histogram_check(&ints, &err));
        float_histogram_from_int(&arena, &ints, &expected);
        assert_true(float_histogram_eq(&floats, &expected));
        struct int_histogram copy;
        int_histogram_copy(&arena, &ints, &copy);
        assert_true(int_histogram_eq(&ints, &copy));
    }
}

static bool is_reset(struct float_histogram current, struct float_histogram previous)
{
    return float_histogram_is_reset(&arena, &current, &previous);
}

static void histogram_counter_resets_are_detected(void **state)
{
    (void)state;
    struct float_histogram base = { .zero_threshold = 0.001,
                                    .zero_count = 1,
                                    .count = 10,
                                    .positive = INDEX_COUNT_PAIRS({ 1, 4 }, { 2, 5 }) };

    assert_false(is_reset(base, base));

    /* An explicit reset hint is sufficient. */
    struct float_histogram current = base;
    current.hint = RESET_YES;
    assert_true(is_reset(current, base));

    /* A lower count is a reset, unless the hint denies it. */
    current = base;
    current.count = 9;
    assert_true(is_reset(current, base));

    current.hint = RESET_NO;
    assert_false(is_reset(current, base));

    /* A populated bucket that disappears is a reset. */
    current = base;
    current.positive = INDEX_COUNT_PAIRS({ 1, 9 });
    assert_true(is_reset(current, base)); /* bucket 2 is gone */

    struct float_histogram with_empty = base;
    with_empty.positive = INDEX_COUNT_PAIRS({ 1, 4 }, { 2, 0 });
    with_empty.count = 5;
    current.positive = INDEX_COUNT_PAIRS({ 1, 4 });
    assert_false(is_reset(current, with_empty)); /* An empty bucket may disappear. */

    /* A higher resolution is a reset. With a lower one, the merged buckets are compared. */
    current = base;
    current.schema = 1;
    assert_true(is_reset(current, base));
    assert_true(is_reset(base, current)); /* reduced, both buckets land in index 1 */

    current.positive = INDEX_COUNT_PAIRS({ 1, 1 }, { 2, 2 });
    current.count = 4;
    assert_false(is_reset(base, current));

    current = base;
    current.zero_threshold = 1.5;
    current.zero_count = 5;
    assert_true(is_reset(current, base)); /* The threshold is inside (1,2]. */

    /* A zero bucket that absorbs (1,2] must count at least 1 + 4. */
    current.zero_threshold = 2;
    current.positive = INDEX_COUNT_PAIRS({ 2, 5 });
    assert_false(is_reset(current, base));
    current.zero_count = 4;
    assert_true(is_reset(current, base));
}

/* The only common bound is 2. Up to it, the current histogram counts 3 + 3, which is a reset after
 * 7 but not after 6. A change from exponential to custom buckets is also a reset. */
static void histogram_resets_of_custom_buckets_compare_common_bounds(void **state)
{
    (void)state;
    const double bounds[] = { 1, 2 }, other_bounds[] = { 2, 3 };
    struct float_histogram current = { .schema = HISTOGRAM_SCHEMA_CUSTOM,
                                       .count = 10,
                                       .custom_values = bounds,
                                       .custom_values_count = 2,
                                       .positive =
                                           INDEX_COUNT_PAIRS({ 0, 3 }, { 1, 3 }, { 2, 4 }) };
    struct float_histogram previous = { .schema = HISTOGRAM_SCHEMA_CUSTOM,
                                        .count = 9,
                                        .custom_values = other_bounds,
                                        .custom_values_count = 2,
                                        .positive =
                                            INDEX_COUNT_PAIRS({ 0, 6 }, { 1, 1 }, { 2, 2 }) };

    assert_false(is_reset(current, previous));
    previous.positive.buckets[0] = 7;
    assert_true(is_reset(current, previous));
    struct float_histogram exponential = { .count = 1 };
    assert_true(is_reset(current, exponential));
}

static void assert_rejected(struct float_histogram histogram, const char *want)
{
    struct err err = { 0 };
    assert_false(float_histogram_check(&histogram, &err));
    assert_string_equal(err.text, want);
}

static void invalid_histograms_are_rejected(void **state)
{
    (void)state;
    struct float_histogram histogram = two_sided();
    struct err err = { 0 };
    assert_true(float_histogram_check(&histogram, &err));

    histogram.positive.buckets_count = 2;
    assert_rejected(histogram,
                    "positive side: spans need 3 buckets, have 2 buckets: histogram spans specify "
                    "different number "
                    "of buckets than provided");

    histogram = two_sided();
    histogram.negative.buckets[1] = -1;
    assert_rejected(
        histogram,
        "negative side: bucket number 2 has observation count of -1: histogram has a bucket whose "
        "observation count is negative");

    histogram = two_sided();
    histogram.schema = 9;
    assert_rejected(histogram,
                    "histogram has an invalid schema, which must be between -4 and 8 for "
                    "exponential buckets, or -53 "
                    "for custom buckets, got schema 9");

    const double falling[] = { 2, 1 };
    histogram = (struct float_histogram){ .schema = HISTOGRAM_SCHEMA_CUSTOM,
                                          .custom_values = falling,
                                          .custom_values_count = 2 };
    assert_rejected(histogram,
                    "custom buckets: previous bound is 2.000000 and current is 1.000000: "
                    "histogram custom bounds must "
                    "be in strictly increasing order");

    const double none[] = { normal_nan() }, lowest[] = { -INFINITY, 1 };
    histogram.custom_values = lowest;
    assert_true(float_histogram_check(&histogram, &err));

    histogram = (struct float_histogram){ .schema = HISTOGRAM_SCHEMA_CUSTOM,
                                          .custom_values = none,
                                          .custom_values_count = 1 };
    assert_rejected(histogram, "custom buckets: histogram custom bounds must not be NaN");
    assert_rejected((struct float_histogram){ .count = -1 },
                    "observation count is  -1: histogram's observation count is negative");
    assert_rejected((struct float_histogram){ .zero_count = -1 },
                    "zero bucket has observation count of -1: histogram has a bucket whose "
                    "observation count is negative");

    /* The deltas give the bucket counts 2 and 1. The total may exceed them only if the sum is
     * NaN. */
    int64_t deltas[] = { 2, -1 };
    struct histogram_span span = { 0, 2 };
    struct int_histogram ints = { .count = 4, .positive = { &span, 1, deltas, 2 } };
    assert_false(int_histogram_check(&ints, &err));
    assert_string_equal(
        err.text,
        "3 observations found in buckets, but the Count field is 4: histogram's observation "
        "count should equal the number of observations found in the buckets (in absence of NaN)");
    ints.sum = normal_nan();
    assert_true(int_histogram_check(&ints, &err));
}

static void histogram_stale_marker_is_stored_in_sum(void **state)
{
    (void)state;
    struct float_histogram histogram = { .sum = stale_nan() };
    assert_true(float_histogram_is_stale(&histogram));
    histogram.sum = normal_nan();
    assert_false(float_histogram_is_stale(&histogram));
}

/* Prometheus counts 168 bytes plus 8 for each span and bucket. The histogram has three of each on
 * the positive side and two of each on the negative side. */
static void histogram_size_matches_prometheus(void **state)
{
    (void)state;
    struct float_histogram histogram = two_sided();
    assert_int_equal(float_histogram_size(&histogram), 168 + 8 * (3 + 3 + 2 + 2));
}

/* two_sided() has a zero threshold of 0.6 and a zero count of 2. If either threshold is NaN, the
 * zero counts are added and the left operand keeps its threshold. */
static void histogram_nan_threshold_is_left_unchanged(void **state)
{
    (void)state;
    struct float_histogram histogram = two_sided(),
                           corrupted = { .zero_threshold = NAN, .zero_count = 1 };
    assert_true(float_histogram_add(&arena, &histogram, &corrupted, NULL));
    assert_true(histogram.zero_threshold == 0.6);
    assert_true(histogram.zero_count == 3);
    assert_true(float_histogram_add(&arena, &corrupted, &histogram, NULL));
    assert_true(isnan(corrupted.zero_threshold));
    assert_true(corrupted.zero_count == 4);
}

/* Each side has a span of two buckets, but either one or three counts of 1. Only one or two buckets
 * per side may be read, which gives a total of 2 or 4. */
static void histogram_iteration_stops_at_shorter_of_spans_and_buckets(void **state)
{
    (void)state;
    for (size_t buckets = 1; buckets <= 3; buckets += 2)
        for (int descending = 0; descending < 2; descending++) {
            const struct float_side corrupted = { .spans = &(struct histogram_span){ 0, 2 },
                                                  .spans_count = 1,
                                                  .buckets = (double[]){ 1, 1, 1 },
                                                  .buckets_count = buckets };
            struct float_histogram histogram = { .positive = corrupted, .negative = corrupted };
            struct histogram_walk walk;
            struct histogram_bucket bucket;
            double total = 0;
            for (histogram_walk_start(&walk, &histogram, descending);
                 histogram_walk_next(&walk, &bucket);)
                total += bucket.count;
            assert_true(total == (buckets == 1 ? 2 : 4));
            float_histogram_reduce(&arena, &histogram, -1);
            assert_int_equal(histogram.positive.buckets_count, buckets == 1 ? 1 : 2);
        }
}

static void histogram_copy_shares_no_arrays(void **state)
{
    (void)state;
    struct float_histogram histogram = two_sided(), copy;
    histogram.custom_values = (const double[]){ 1 };
    histogram.custom_values_count = 1;
    float_histogram_copy(&arena, &histogram, &copy);
    assert_true(float_histogram_eq(&histogram, &copy));
    assert_true(copy.custom_values != histogram.custom_values);
    assert_true(copy.positive.spans != histogram.positive.spans);
    assert_true(copy.negative.spans != histogram.negative.spans);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(histogram_bucket_bounds_match_prometheus),
        cmocka_unit_test(histogram_iteration_clips_at_zero_bucket_both_ways),
        cmocka_unit_test(underflowing_histogram_bucket_bound_is_zero),
        cmocka_unit_test(histogram_text_shows_populated_buckets),
        cmocka_unit_test(histograms_with_equal_buckets_add_in_place),
        cmocka_unit_test(histograms_with_different_buckets_add_at_lower_schema),
        cmocka_unit_test(histogram_zero_threshold_is_raised_past_populated_buckets),
        cmocka_unit_test(histogram_custom_bounds_are_intersected),
        cmocka_unit_test(histogram_addition_combines_counter_reset_hints),
        cmocka_unit_test(histogram_kahan_sum_preserves_rounding_error),
        cmocka_unit_test(histogram_scaled_by_a_negative_number_becomes_a_gauge),
        cmocka_unit_test(histogram_compacting_drops_empty_buckets_and_joins_spans),
        cmocka_unit_test(int_and_float_histograms_reduce_resolution_alike),
        cmocka_unit_test(histogram_counter_resets_are_detected),
        cmocka_unit_test(histogram_resets_of_custom_buckets_compare_common_bounds),
        cmocka_unit_test(invalid_histograms_are_rejected),
        cmocka_unit_test(histogram_stale_marker_is_stored_in_sum),
        cmocka_unit_test(histogram_size_matches_prometheus),
        cmocka_unit_test(histogram_nan_threshold_is_left_unchanged),
        cmocka_unit_test(histogram_iteration_stops_at_shorter_of_spans_and_buckets),
        cmocka_unit_test(histogram_copy_shares_no_arrays),
    };
    return cmocka_run_group_tests(tests, setup, teardown);
}
