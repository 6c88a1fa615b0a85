/* Tests label set keys and operations, and the memory limits of the evaluator. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "promql/eval_int.h"

static struct arena arena;
static struct eval_scratch scratch;
static struct err err;

static struct eval begin(size_t memory_max)
{
    static struct promql_run run;
    arena_init(&arena, ARENA_NO_LIMIT);
    arena_deinit(&scratch.series);
    arena_init(&scratch.series, ARENA_NO_LIMIT);
    return (struct eval){
        .scratch = &scratch, .run = &run, .arena = &arena, .err = &err, .memory_max = memory_max
    };
}

static void promql_grouping_key_terminates_each_label_name_and_value(void **state)
{
    const struct label v[] = { { STR("__name__"), STR("x") },
                               { STR("ab"), STR("cde") },
                               { STR("f"), STR("g") } };
    const struct labels ls = { v, ARRAY_LEN(v) };
    const struct str_list names = { &v[2].name, 1 };
    struct eval ev = begin(/*memory_max=*/SIZE_MAX);
    struct buf b = { 0 };
    (void)state;
    const struct str key = eval_labels_key(&ev, ls);
    assert_true(str_eq(key, STR("__name__\377x\377ab\377cde\377f\377g\377")));
    assert_string_equal(eval_projected_key(&b, ls, &names, /*keep=*/false).p, "ab\377cde\377");
    assert_string_equal(eval_projected_key(&b, ls, &names, /*keep=*/true).p, "f\377g\377");
    buf_deinit(&b);
    arena_deinit(&arena);
}

/* Returns the label set that contains all[i] for each bit i that is set. */
static struct labels subset(const struct label *all, size_t count, unsigned bits)
{
    struct label *v = arena_alloc_array(&arena, count, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < count; i++)
        if (bits >> i & 1)
            v[n++] = all[i];
    return (struct labels){ v, n };
}

/* Bit i of a mask selects all[i]. Removing the name also removes __type__ and __unit__, so
 * of_the_name has the bits 1, 3 and 4. */
static void promql_label_set_and_drop_work_on_every_subset(void **state)
{
    const struct label all[] = { { STR("A"), STR("1") },         { STR("__name__"), STR("2") },
                                 { STR("__other__"), STR("3") }, { STR("__type__"), STR("4") },
                                 { STR("__unit__"), STR("5") },  { STR("a"), STR("6") } };
    const unsigned of_the_name = 2 | 8 | 16;
    const size_t n = ARRAY_LEN(all);
    struct eval ev = begin(/*memory_max=*/SIZE_MAX);
    (void)state;
    for (unsigned bits = 0; bits < 1u << n; bits++) {
        const struct labels ls = subset(all, n, bits);
        assert_true(
            labels_eq(eval_labels_without_name(&ev, ls), subset(all, n, bits & ~of_the_name)));
        assert_true(str_eq(eval_metric_name(ls), bits & 2 ? STR("2") : STR_EMPTY));
        for (size_t i = 0; i < n; i++) {
            assert_true(labels_eq(eval_labels_set(&ev, ls, all[i].name, all[i].value),
                                  subset(all, n, bits | 1u << i)));
            assert_true(labels_eq(eval_labels_drop(&ev, ls, all[i].name),
                                  subset(all, n, bits & ~(1u << i))));
        }
    }
    arena_deinit(&arena);
}

/* After 4 * 16 bytes, 96 of the 160 remain. 13 * 8 bytes do not fit, and 12 * 8 fit exactly. */
static void promql_allocation_succeeds_up_to_exact_memory_limit(void **state)
{
    struct eval ev = begin(/*memory_max=*/160);
    (void)state;
    assert_non_null(eval_alloc(&ev, 4, 16));
    assert_null(eval_alloc(&ev, 13, 8));
    assert_string_equal(err.text, "query needs more than 160 bytes of memory");
    assert_null(eval_alloc(&ev, SIZE_MAX, 8));
    assert_non_null(eval_alloc(&ev, 12, 8));
    assert_true(eval_poll(&ev));
    assert_null(column_new(&ev, 1));

    /* An allocation that bypasses the check is detected by the next poll. */
    assert_non_null(arena_alloc(&arena, 1));
    assert_false(eval_poll(&ev));
    arena_deinit(&arena);
}

static void promql_vector_growth_preserves_series(void **state)
{
    struct column columns[100];
    struct vector vec = { 0 };
    struct eval ev = begin(/*memory_max=*/SIZE_MAX);
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(columns); i++) {
        assert_true(eval_vector_add(&ev, &vec, &columns[i]));
        assert_int_equal(vec.capacity, i < 16 ? 16 : i < 32 ? 32 : i < 64 ? 64 : 128);
    }
    for (size_t i = 0; i < ARRAY_LEN(columns); i++)
        assert_ptr_equal(vec.v[i], &columns[i]);
    arena_deinit(&arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(promql_grouping_key_terminates_each_label_name_and_value),
        cmocka_unit_test(promql_label_set_and_drop_work_on_every_subset),
        cmocka_unit_test(promql_allocation_succeeds_up_to_exact_memory_limit),
        cmocka_unit_test(promql_vector_growth_preserves_series),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
