/* Tests the storage interface of the test script store. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "promql/testscript_int.h"

static void promql_test_storage_returns_only_samples_in_closed_range(void **state)
{
    const struct labels ls = { &(struct label){ STR("a"), STR("b") }, 1 };
    struct script_store *store = script_store_new();
    struct storage *st = script_store_storage(store);
    struct strs names = { .n = 1 };
    struct columns c = { 0 };
    struct err err = { 0 };
    struct series_set *set;
    struct series *s;
    struct querier *q;
    struct arena a;
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    for (int64_t t = 0; t < 8; t++)
        assert_true(script_series_add(store, script_store_series(store, ls), t, 0,
                                      t % 2 ? &(struct float_histogram){ 0 } : NULL, t == 3 ? 1 : 0,
                                      &err));
    assert_true(storage_querier(st, &a, 0, 9, &q, &err) &&
                querier_select(q, &(struct matchers){ 0 }, NULL, &set, &err));
    assert_true(series_set_next(set, &s, &err));
    for (int64_t from = 2; from <= 3; from++, columns_reset(&c)) {
        assert_true(series_read(s, from, from + 2, &c, &err));
        assert_true(c.n + c.hn == 3 && c.t[0] == 2 * (from - 1) && c.ht[0] == 3 && c.st[0] == 0 &&
                    c.hst[0] == 1);
    }
    assert_false(series_chunks(s, 0, 9, NULL, NULL, &err));
    assert_true(querier_label_names(q, NULL, 0, &names, &err) && names.n == 0);
    assert_false(storage_start_time(st, &(int64_t){ 0 }));
    assert_false(storage_appender(st, NULL, &(struct appender *){ NULL }, &err));
    columns_deinit(&c);
    arena_deinit(&a);
    script_store_free(store);
    script_store_free(NULL);
}

int main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(
        promql_test_storage_returns_only_samples_in_closed_range) };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
