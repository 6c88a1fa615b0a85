/* Tests the pseudorandom number generator against reference values. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/rng.h"

#include <string.h>

static void prng_output_matches_reference_xoshiro256(void **state)
{
    (void)state;
    /* xoshiro256** from the state 1, 2, 3, 4 */
    struct rng r = { { 1, 2, 3, 4 } };
    const uint64_t want[] = { 11520, 0, 1509978240, 1215971899390074240 };
    for (size_t i = 0; i < 4; i++)
        assert_true(rng_u64(&r) == want[i]);
}

static void equal_prng_seeds_repeat_the_sequence_and_others_differ(void **state)
{
    (void)state;
    struct rng a, b, c;
    rng_seed(&a, 7);
    rng_seed(&b, 7);
    rng_seed(&c, 8);
    size_t same = 0;
    for (int i = 0; i < 100; i++) {
        uint64_t v = rng_u64(&a);
        assert_true(v == rng_u64(&b));
        same += v == rng_u64(&c);
    }
    assert_int_equal(same, 0);
}

static void bounded_random_integers_are_uniform(void **state)
{
    (void)state;
    struct rng r;
    rng_seed(&r, 1);
    size_t counts[7] = { 0 };
    for (int i = 0; i < 70000; i++) {
        uint64_t v = rng_below(&r, 7);
        assert_true(v < 7);
        counts[v]++;
    }
    for (size_t i = 0; i < 7; i++)
        assert_in_range(counts[i], 9500, 10500);
    assert_int_equal(rng_below(&r, 1), 0);
    for (int i = 0; i < 100; i++)
        assert_true(rng_below(&r, UINT64_MAX) < UINT64_MAX);
}

static void random_fraction_is_below_one(void **state)
{
    (void)state;
    struct rng r;
    rng_seed(&r, 2);
    double sum = 0;
    for (int i = 0; i < 10000; i++) {
        double v = rng_unit(&r);
        assert_true(v >= 0 && v < 1);
        sum += v;
    }
    assert_true(sum > 4800 && sum < 5200);
}

static void random_bytes_fill_exactly_the_buffer(void **state)
{
    (void)state;
    struct rng r;
    rng_seed(&r, 3);
    unsigned char out[21] = { 0 };
    rng_bytes(&r, out, 20);
    assert_int_equal(out[20], 0);
    unsigned char zero[20] = { 0 };
    assert_memory_not_equal(out, zero, 20);
}

static void prng_seed_expands_by_splitmix64_and_whole_state_is_used(void **state)
{
    (void)state;
    const struct rng want = { { 0xE220A8397B1DCDAF, 0x6E789E6AA1B965F4, 0x06C45D188009454F,
                                0xF88BB8A8724C81EC } };
    struct rng r;
    rng_seed(&r, /*seed=*/0);
    assert_memory_equal(&r, &want, sizeof r);
    r = (struct rng){ { 1, 2, 3, 4 } };
    for (int i = 0; i < 9; i++)
        rng_u64(&r);
    assert_true(rng_u64(&r) == 2904607092377533576);
}

/* `model` has the same seed as `r`. The test calculates the expected bounded integer (Lemire's
 * method), fraction (the top 53 bits / 2^53) and bytes from the raw output of `model`. */
static void prng_derived_values_come_from_the_same_sequence(void **state)
{
    (void)state;

    /* With this bound, almost half of all numbers must be rejected to avoid bias. */
    const uint64_t n = (UINT64_C(1) << 63) + 1;
    struct rng r, model;
    rng_seed(&r, 4);
    rng_seed(&model, 4);
    for (int i = 0; i < 100; i++) {
        unsigned __int128 product;
        do
            product = (unsigned __int128)rng_u64(&model) * n;
        while ((uint64_t)product < n - 2);
        assert_true(rng_below(&r, n) == product >> 64);
        assert_true(rng_unit(&r) == (double)(rng_u64(&model) >> 11) / 9007199254740992.0);
        uint64_t want[3];
        char got[17];
        for (size_t k = 0; k < 3; k++)
            want[k] = rng_u64(&model);
        rng_bytes(&r, got, sizeof got);
        assert_memory_equal(got, want, sizeof got);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(prng_output_matches_reference_xoshiro256),
        cmocka_unit_test(equal_prng_seeds_repeat_the_sequence_and_others_differ),
        cmocka_unit_test(bounded_random_integers_are_uniform),
        cmocka_unit_test(random_fraction_is_below_one),
        cmocka_unit_test(random_bytes_fill_exactly_the_buffer),
        cmocka_unit_test(prng_seed_expands_by_splitmix64_and_whole_state_is_used),
        cmocka_unit_test(prng_derived_values_come_from_the_same_sequence),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
