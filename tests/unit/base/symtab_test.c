/* Tests string interning and reference counting. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/rng.h"
#include "base/symtab.h"

#include <stdio.h>

static void equal_interned_strings_have_equal_symbols(void **state)
{
    (void)state;
    struct symtab *t = symtab_new();
    sym a = symtab_intern(t, STR("job"));
    assert_int_equal(symtab_intern(t, STR("job")), a);
    assert_true(symtab_intern(t, STR("jo")) != a);
    assert_true(str_eq(symtab_str(t, a), STR("job")));
    assert_int_equal(symtab_find(t, STR("job")), a);
    assert_int_equal(symtab_find(t, STR("none")), UINT32_MAX);
    assert_int_equal(symtab_count(t), 2);
    symtab_free(t);
}

static void interned_empty_string_is_symbol_zero_without_refcount(void **state)
{
    (void)state;
    struct symtab *t = symtab_new();
    assert_int_equal(symtab_intern(t, STR("")), 0);
    assert_int_equal(symtab_find(t, STR("")), 0);
    symtab_release(t, /*symbol=*/0);
    assert_int_equal(symtab_str(t, /*symbol=*/0).n, 0);
    assert_int_equal(symtab_count(t), 0);
    symtab_free(t);
}

static void last_release_frees_interned_string_for_reuse(void **state)
{
    (void)state;
    struct symtab *t = symtab_new();
    sym a = symtab_intern(t, STR("a"));
    symtab_intern(t, STR("a"));
    symtab_release(t, a);
    assert_int_equal(symtab_find(t, STR("a")), a);
    symtab_release(t, a);
    assert_int_equal(symtab_find(t, STR("a")), UINT32_MAX);
    assert_int_equal(symtab_intern(t, STR("b")), a);
    symtab_free(t);
}

static void random_symbol_table_operations_match_reference_counts(void **state)
{
    (void)state;
    enum { NAMES = 300 };
    struct symtab *t = symtab_new();
    unsigned refs[NAMES] = { 0 };
    sym ids[NAMES] = { 0 };
    struct rng rng;
    rng_seed(&rng, 5);
    for (int step = 0; step < 30000; step++) {
        size_t i = (size_t)rng_below(&rng, NAMES);
        char text[16];
        snprintf(text, sizeof text, "n%zu", i);
        if (refs[i] == 0 || rng_below(&rng, 2)) {
            sym s = symtab_intern(t, str_c(text));
            if (refs[i])
                assert_int_equal(s, ids[i]);
            ids[i] = s;
            refs[i]++;
        } else {
            symtab_release(t, ids[i]);
            refs[i]--;
        }
        assert_int_equal(symtab_find(t, str_c(text)), refs[i] ? ids[i] : UINT32_MAX);
        if (refs[i])
            assert_true(str_eq(symtab_str(t, ids[i]), str_c(text)));
    }
    symtab_free(t);
}

static void symbol_table_reuses_free_ids_first_and_reports_counts(void **state)
{
    (void)state;
    struct symtab *t = symtab_new();
    assert_int_equal(symtab_intern(t, STR("a")), 1);
    assert_int_equal(symtab_intern(t, STR("b")), 2);

    /* Symbol 0 is the empty string, whose references are not counted. */
    symtab_retain(t, /*symbol=*/0);
    symtab_retain(t, 1);
    assert_true(symtab_entries(t)[0].count == 0 && symtab_entries(t)[0].p &&
                symtab_entries(t)[1].count == 2);
    symtab_release(t, 1);
    symtab_release(t, 1);
    symtab_release(t, 2);
    assert_int_equal(symtab_count(t), 0);

    /* c and d reuse the freed IDs 1 and 2 in either order. Only e needs a new ID. */
    assert_int_equal(symtab_intern(t, STR("c")) + symtab_intern(t, STR("d")), 1 + 2);
    assert_int_equal(symtab_intern(t, STR("e")), 3);
    assert_int_equal(symtab_find(t, STR("c")) + symtab_find(t, STR("d")), 1 + 2);
    symtab_free(t);
    symtab_free(NULL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(equal_interned_strings_have_equal_symbols),
        cmocka_unit_test(interned_empty_string_is_symbol_zero_without_refcount),
        cmocka_unit_test(last_release_frees_interned_string_for_reuse),
        cmocka_unit_test(random_symbol_table_operations_match_reference_counts),
        cmocka_unit_test(symbol_table_reuses_free_ids_first_and_reports_counts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
