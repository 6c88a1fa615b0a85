/* Tests the fingerprint index. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "alert/fp_index_int.h"
#include "base/compiler.h"
#include "base/rng.h"

static bool finds_slot(const struct fp_index *index, fingerprint fp, uint32_t slot)
{
    uint32_t found;
    for (size_t cursor = FP_INDEX_START; fp_index_next(index, fp, &cursor, &found);)
        if (found == slot)
            return true;
    return false;
}

static size_t count_candidates(const struct fp_index *index, fingerprint fp)
{
    uint32_t found;
    size_t n = 0;
    for (size_t cursor = FP_INDEX_START; fp_index_next(index, fp, &cursor, &found);)
        n++;
    return n;
}

/* The index stores only a 32-bit tag of each fingerprint. A lookup therefore returns the slots of
 * all fingerprints with that tag, and removing one must keep the others. */
static void fingerprints_with_equal_tags_are_all_found(void **state)
{
    (void)state;
    struct fp_index index = { 0 };
    enum { FIRST_SLOT = 0, SECOND_SLOT = 7 };

    /* The tag is the XOR of both halves, which is zero for both. They also share a shard. */
    const fingerprint first = 0x0123456701234567u;
    const fingerprint second = 0x0000000100000001u;

    assert_int_equal(count_candidates(&index, first), 0);

    fp_index_add(&index, first, FIRST_SLOT);
    fp_index_add(&index, second, SECOND_SLOT);

    assert_true(finds_slot(&index, first, FIRST_SLOT));
    assert_true(finds_slot(&index, first, SECOND_SLOT));
    assert_true(finds_slot(&index, second, SECOND_SLOT));

    fp_index_remove(&index, first, FIRST_SLOT);
    assert_false(finds_slot(&index, first, FIRST_SLOT));
    assert_true(finds_slot(&index, second, SECOND_SLOT));

    fp_index_remove(&index, second, SECOND_SLOT);
    assert_int_equal(count_candidates(&index, second), 0);
    fp_index_deinit(&index);
}

/* Compares the index with a plain array. The fingerprints share few home buckets, so removals shift
 * entries across the wraparound. */
static void every_slot_is_found_through_churn(void **state)
{
    (void)state;
    enum { SLOTS = 400 };
    struct fp_index index = { 0 };
    fingerprint fingerprints[SLOTS];
    bool is_indexed[SLOTS] = { false };
    struct rng rng;
    rng_seed(&rng, 11);

    /* The tag, which is the XOR of both halves, selects one of the last 16 buckets. */
    for (uint64_t i = 0; i < SLOTS; i++) {
        const uint64_t tag = 0xFFFFFFF0u + rng_below(&rng, 16);
        fingerprints[i] = i << 32 | (tag ^ i);
    }
    for (size_t step = 0; step < 20000; step++) {
        uint32_t i = (uint32_t)rng_below(&rng, SLOTS);
        if (is_indexed[i])
            fp_index_remove(&index, fingerprints[i], i);
        else
            fp_index_add(&index, fingerprints[i], i);
        is_indexed[i] = !is_indexed[i];
        uint32_t probed = (uint32_t)rng_below(&rng, SLOTS);
        assert_int_equal(finds_slot(&index, fingerprints[probed], probed), is_indexed[probed]);
    }
    for (uint32_t i = 0; i < SLOTS; i++)
        assert_int_equal(finds_slot(&index, fingerprints[i], i), is_indexed[i]);
    fp_index_deinit(&index);
}

static void fingerprints_use_all_shards_and_removal_empties_them(void **state)
{
    (void)state;
    enum { SLOTS = 2000 };
    struct fp_index index = { 0 };
    static fingerprint fingerprints[SLOTS];
    struct rng rng;
    rng_seed(&rng, 12);
    rng_bytes(&rng, fingerprints, sizeof fingerprints);

    for (uint32_t i = 0; i < SLOTS; i++)
        fp_index_add(&index, fingerprints[i], i);

    for (size_t i = 0; i < ARRAY_LEN(index.shards); i++)
        assert_in_range(index.shards[i].count, 1, SLOTS / 8);

    for (uint32_t i = 0; i < SLOTS; i++) {
        assert_int_equal(count_candidates(&index, fingerprints[i]), 1);
        assert_true(finds_slot(&index, fingerprints[i], i));

        /* A bit in either half makes a difference. */
        assert_int_equal(count_candidates(&index, fingerprints[i] ^ (UINT64_C(1) << 32)), 0);
        assert_int_equal(count_candidates(&index, fingerprints[i] ^ 1), 0);

        fp_index_remove(&index, fingerprints[i], i);
    }

    for (size_t i = 0; i < ARRAY_LEN(index.shards); i++)
        assert_int_equal(index.shards[i].count, 0);
    fp_index_deinit(&index);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(fingerprints_with_equal_tags_are_all_found),
        cmocka_unit_test(every_slot_is_found_through_churn),
        cmocka_unit_test(fingerprints_use_all_shards_and_removal_empties_them),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
