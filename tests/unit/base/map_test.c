/* Tests the hash tables with string and integer keys. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/map.h"
#include "base/mem.h"
#include "base/rng.h"

#include <stdio.h>

enum { KEYS = 500 };

static char key_texts[KEYS][16];

static struct str key_of(size_t i)
{
    snprintf(key_texts[i], sizeof key_texts[i], "key%zu", i);
    return str_c(key_texts[i]);
}

/* Applies the same random insertions and removals to a table and an array. */
static void random_hash_map_operations_match_a_reference_array(void **state)
{
    (void)state;
    struct map m = { 0 };
    struct map64 m64 = { 0 };
    void *want[KEYS] = { 0 };
    struct rng rng;
    rng_seed(&rng, 1);
    char values[64];
    for (int step = 0; step < 20000; step++) {
        size_t k = (size_t)rng_below(&rng, KEYS);
        uint64_t key64 = k << 40 | k;
        if (rng_below(&rng, 2)) {
            void *v = &values[rng_below(&rng, sizeof values)];
            assert_ptr_equal(map_put(&m, key_of(k), v), want[k]);
            assert_ptr_equal(map64_put(&m64, key64, v), want[k]);
            want[k] = v;
        } else {
            assert_ptr_equal(map_remove(&m, key_of(k)), want[k]);
            assert_ptr_equal(map64_remove(&m64, key64), want[k]);
            want[k] = NULL;
        }
        size_t probe = (size_t)rng_below(&rng, KEYS);
        assert_ptr_equal(map_get(&m, key_of(probe)), want[probe]);
        assert_ptr_equal(map64_get(&m64, probe << 40 | probe), want[probe]);
    }
    size_t count = 0;
    for (size_t i = 0; i < KEYS; i++)
        count += want[i] != NULL;
    assert_int_equal(m.count, count);
    assert_int_equal(m64.count, count);
    map_deinit(&m);
    map64_deinit(&m64);
}

static void hash_map_iteration_visits_each_entry_once(void **state)
{
    (void)state;
    struct map m = { 0 };
    struct map64 m64 = { 0 };
    int values[KEYS] = { 0 }, values64[KEYS] = { 0 };
    for (size_t i = 0; i < KEYS; i++) {
        map_put(&m, key_of(i), &values[i]);
        map64_put(&m64, i, &values64[i]);
    }
    int *v;
    for (size_t c = 0; (v = map_next(&m, &c)) != NULL;) {
        assert_true(str_eq(map_key_at(&m, c), key_of((size_t)(v - values))));
        ++*v;
    }
    for (size_t c = 0; (v = map64_next(&m64, &c)) != NULL;) {
        assert_int_equal(map64_key_at(&m64, c), v - values64);
        ++*v;
    }
    for (size_t i = 0; i < KEYS; i++) {
        assert_int_equal(values[i], 1);
        assert_int_equal(values64[i], 1);
    }
    map_reset(&m);
    map64_reset(&m64);
    assert_null(map_get(&m, key_of(1)));
    assert_null(map64_get(&m64, 1));
    size_t c = 0;
    assert_null(map_next(&m, &c));
    map_deinit(&m);
    map64_deinit(&m64);
}

static void empty_hash_map_supports_lookups(void **state)
{
    (void)state;
    struct map m = { 0 };
    struct map64 m64 = { 0 };
    assert_null(map_get(&m, STR("a")));
    assert_null(map_remove(&m, STR("a")));
    assert_null(map64_get(&m64, /*key=*/0));
    assert_null(map64_remove(&m64, /*key=*/0));
    map_deinit(&m);
    map64_deinit(&m64);
}

static void empty_string_and_zero_are_valid_hash_map_keys(void **state)
{
    (void)state;
    struct map m = { 0 };
    struct map64 m64 = { 0 };
    int v;
    map_put(&m, STR(""), &v);
    map64_put(&m64, /*key=*/0, &v);
    assert_ptr_equal(map_get(&m, str_of(NULL, 0)), &v);
    assert_ptr_equal(map64_get(&m64, /*key=*/0), &v);
    map_deinit(&m);
    map64_deinit(&m64);
}

static void hash_map_capacity_doubles_above_three_quarters_load(void **state)
{
    (void)state;
    struct map m = { 0 };
    struct map64 m64 = { 0 };

    /* The second round reuses the tables after deinit. */
    for (size_t round = 0; round < 2; round++) {
        for (size_t i = 0, capacity = 8; i < 100; i++) {
            capacity *= i == capacity / 4 * 3 ? 2 : 1;
            map_put(&m, key_of(i), &m);
            map64_put(&m64, i, &m);
            assert_true(m.capacity == capacity && m64.capacity == capacity && m.count == i + 1 &&
                        m64.count == i + 1);
        }
        map_reset(&m);
        map64_reset(&m64);
        assert_true(m.count == 0 && m64.count == 0 && !map64_next(&m64, &(size_t){ 0 }));
        map_put(&m, key_of(0), &m);
        map64_put(&m64, /*key=*/0, &m);
        assert_true(map_remove(&m, key_of(0)) && map64_remove(&m64, /*key=*/0));
        map_deinit(&m);
        map64_deinit(&m64);
    }
}

static void integer_map_keeps_all_64_bits_of_its_values(void **state)
{
    (void)state;
    struct int_map m = { 0 };
    struct int_map64 m64 = { 0 };

    for (size_t bit = 0; bit < 64; bit++) {
        int_map_put(&m, key_of(bit), UINT64_C(1) << bit);
        int_map64_put(&m64, bit, UINT64_C(1) << bit);
    }

    for (size_t bit = 0; bit < 64; bit++) {
        assert_int_equal(int_map_get(&m, key_of(bit)), UINT64_C(1) << bit);
        assert_int_equal(int_map64_get(&m64, bit), UINT64_C(1) << bit);
    }
    assert_int_equal(int_map_get(&m, key_of(64)), 0);
    assert_int_equal(int_map64_get(&m64, 64), 0);
    int_map_deinit(&m);
    int_map64_deinit(&m64);
}

static void integer_map_removes_an_entry_whose_sum_is_zero(void **state)
{
    (void)state;
    const uint64_t key = 7;
    struct int_map64 m = { 0 };

    assert_int_equal(int_map64_add(&m, key, 5), 5);
    assert_int_equal(int_map64_add(&m, key, -2), 3);
    assert_int_equal(m.table.count, 1);

    assert_int_equal(int_map64_add(&m, key, -3), 0);
    assert_int_equal(m.table.count, 0);
    int_map64_deinit(&m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(random_hash_map_operations_match_a_reference_array),
        cmocka_unit_test(hash_map_iteration_visits_each_entry_once),
        cmocka_unit_test(empty_hash_map_supports_lookups),
        cmocka_unit_test(empty_string_and_zero_are_valid_hash_map_keys),
        cmocka_unit_test(hash_map_capacity_doubles_above_three_quarters_load),
        cmocka_unit_test(integer_map_keeps_all_64_bits_of_its_values),
        cmocka_unit_test(integer_map_removes_an_entry_whose_sum_is_zero),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
