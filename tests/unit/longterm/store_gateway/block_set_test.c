/* Tests that the coarsest acceptable blocks are selected, with finer ones in their gaps. */
#include "longterm/store_gateway/block_set.h"

#include "base/rng.h"
#include "base/str.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

/* Blocks are written as { mint, maxt, resolution_ms, index }. block_set_choose() takes a time range
 * and the coarsest acceptable resolution, which at first is 1 hour. */
static void higher_resolution_blocks_fill_gaps_of_downsampled_ones(void **state)
{
    /*          0    10   20   30   40
     * 1 h      |----|
     * 5 m      |---------|         |--
     * raw      |----|----|----|----|--  */
    struct known_block v[] = { { 0, 10, 0, 0 },       { 10, 20, 0, 1 },     { 20, 30, 0, 2 },
                               { 30, 40, 0, 3 },      { 40, 50, 0, 4 },     { 0, 20, 300000, 5 },
                               { 40, 50, 300000, 6 }, { 0, 10, 3600000, 7 } };
    struct chosen_block out[ARRAY_LEN(v)];
    (void)state;
    block_set_sort(v, ARRAY_LEN(v));
    size_t n = block_set_choose(v, ARRAY_LEN(v), 0, 45, 3600000, out);
    const size_t want[] = { 7, 5, 2, 3, 6 };
    assert_int_equal(n, ARRAY_LEN(want));
    for (size_t i = 0; i < n; i++)
        assert_int_equal(out[i].block->index, want[i]);

    /* Below a resolution of 5 minutes, only raw blocks are chosen. */
    assert_int_equal(block_set_choose(v, ARRAY_LEN(v), 0, 45, 0, out), 5);
    assert_int_equal(block_set_choose(v, ARRAY_LEN(v), 12, 15, 299999, out), 1);
    assert_int_equal(out[0].block->index, 1);

    /* A block's maxt is exclusive, so no block contains time 50. */
    assert_int_equal(block_set_choose(v, ARRAY_LEN(v), 50, 60, 0, out), 0);
}

/* Two raw blocks cover the times 0-40 and one covers 10-20. A query for 0-45 selects all three. */
static void store_gateway_selects_block_nested_in_another(void **state)
{
    struct known_block v[] = { { 0, 40, 0, 0 }, { 0, 40, 0, 1 }, { 10, 20, 0, 2 } };
    struct chosen_block out[ARRAY_LEN(v)];
    (void)state;
    assert_int_equal(block_set_choose(v, ARRAY_LEN(v), 0, 45, 0, out), 3);
}

enum { TIMES = 12, BLOCKS = 7 };

static bool has(const struct known_block *b, int64_t t)
{
    return b->mint <= t && t < b->maxt;
}

/* Returns whether resolution a is better than b: the coarsest up to max_ms, or else the finest. */
static bool is_better(int64_t a, int64_t b, int64_t max_ms)
{
    return a <= max_ms && b <= max_ms ? a > b : a < b;
}

/* The reference model: block b is selected for time t if no block with that time is better. */
static bool is_wanted(const struct known_block *v, const struct known_block *b, int64_t t,
                      int64_t max_ms)
{
    for (size_t i = 0; i < BLOCKS; i++)
        if (has(&v[i], t) && is_better(v[i].resolution_ms, b->resolution_ms, max_ms))
            return false;
    return has(b, t);
}

/* Compares block_set_choose() with the model is_wanted() for random blocks and queries. A block
 * must be chosen exactly once, from the first to the last queried time for which it is wanted. */
static void store_gateway_selects_block_without_downsampled_copy(void **state)
{
    struct rng rng;
    (void)state;
    rng_seed(&rng, 1);
    for (int round = 0; round < 2000; round++) {
        struct known_block v[BLOCKS];
        struct chosen_block out[BLOCKS];
        struct chosen_block chosen[BLOCKS] = { 0 };
        for (size_t i = 0; i < BLOCKS; i++) {
            const int64_t from = (int64_t)(rng_u64(&rng) % TIMES),
                          width = 1 + (int64_t)(rng_u64(&rng) % 4);
            v[i] = (struct known_block){ from, from + width, (int64_t)(rng_u64(&rng) % 3), i };
        }
        const int64_t mint = (int64_t)(rng_u64(&rng) % TIMES),
                      maxt = mint + (int64_t)(rng_u64(&rng) % TIMES), max_ms = round % 4 - 1;
        block_set_sort(v, BLOCKS);

        /* The order is by descending resolution, then by mint, then by maxt. */
        for (const struct known_block *b = v + 1; b < v + BLOCKS; b++)
            assert_true(-b[-1].resolution_ms * 10000 + b[-1].mint * 100 + b[-1].maxt <=
                        -b->resolution_ms * 10000 + b->mint * 100 + b->maxt);
        for (size_t n = block_set_choose(v, BLOCKS, mint, maxt, max_ms, out); n-- > 0;) {
            assert_null(chosen[out[n].block->index].block);
            chosen[out[n].block->index] = out[n];
        }
        for (size_t i = 0; i < BLOCKS; i++) {
            struct chosen_block wanted = { 0 };
            for (int64_t t = mint; t <= maxt; t++)
                if (is_wanted(v, &v[i], t, max_ms))
                    wanted = (struct chosen_block){ &v[i], wanted.block ? wanted.mint : t, t };
            assert_memory_equal(&chosen[v[i].index], &wanted, sizeof wanted);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(higher_resolution_blocks_fill_gaps_of_downsampled_ones),
        cmocka_unit_test(store_gateway_selects_block_nested_in_another),
        cmocka_unit_test(store_gateway_selects_block_without_downsampled_copy),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
