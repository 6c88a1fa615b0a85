#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

#include "promql/promql.h"
#include "rules/shared_reads.h"
#include "storage/memory.h"

static void put(struct storage *st, const char *name, int64_t t, double v)
{
    const struct label l = { STR("__name__"), str_c(name) };
    const struct labels ls = { &l, 1 };
    struct appender *a;
    struct err err;
    series_ref ref = 0;
    assert_true(storage_appender(st, NULL, &a, &err));
    assert_int_equal(append_sample(a, &ref, &ls, t, v), APPEND_OK);
    assert_true(append_commit(a, &err));
}

static double ask(struct storage *st, const char *query, int64_t t)
{
    struct err err;
    struct promql_result *r;
    struct promql_expr *e = promql_parse(str_c(query), 0, &err);
    const struct promql_run run = { .storage = st, .start_ms = t, .end_ms = t };
    assert_true(promql_run(e, &run, &r, &err));
    double v = r->n ? r->series[0].v[0] : -1;
    promql_result_free(r);
    promql_expr_free(e);
    return v;
}

static void what_two_rules_select_is_read_once(void **state)
{
    struct storage *st = memory_storage_new();
    struct shared_reads r;
    (void)state;
    shared_reads_init(&r);
    for (int64_t t = 1000; t <= 3000; t += 1000) {
        put(st, "x", t, (double)t);
        shared_reads_begin(&r, st, t);
        assert_true(ask(&r.storage, "x", t) == (double)t);
        assert_true(ask(&r.storage, "sum(x) + 1", t) == (double)t + 1);
        assert_true(ask(&r.storage, "count(x)", t) == 1);
        shared_reads_end(&r);
    }
    assert_int_equal(r.served, 4); /* the first turn shows what is worth it */
    shared_reads_deinit(&r);
    memory_storage_free(st);
}

static void a_rule_sees_what_the_one_before_it_wrote(void **state)
{
    struct storage *st = memory_storage_new();
    struct shared_reads r;
    (void)state;
    shared_reads_init(&r);
    for (int64_t t = 1000; t <= 3000; t += 1000) {
        shared_reads_begin(&r, st, t);
        (void)ask(&r.storage, "x", t);
        put(st, "x", t, (double)t);
        shared_reads_wrote(&r, STR("x"));
        assert_true(ask(&r.storage, "x", t) == (double)t);
        shared_reads_end(&r);
    }
    shared_reads_deinit(&r);
    memory_storage_free(st);
}

static void what_is_kept_is_of_one_range_and_stays_while_others_are_written(void **state)
{
    struct storage *st = memory_storage_new();
    struct shared_reads r;
    (void)state;
    shared_reads_init(&r);
    for (int64_t t = 1000; t <= 4000; t += 1000)
        put(st, "x", t, (double)t);
    for (int turn = 0; turn < 2; turn++) {
        shared_reads_begin(&r, st, 4000);
        for (int i = 0; i < 2; i++) {
            assert_true(ask(&r.storage, "sum_over_time(x[2s])", 4000) == 7000);
            assert_true(ask(&r.storage, "sum_over_time(x[3s])", 4000) == 9000);
            assert_true(ask(&r.storage, "sum_over_time(x[2s] offset 1s)", 4000) == 5000);
            assert_true(ask(&r.storage, "sum_over_time(y[2s])", 4000) == -1);
            shared_reads_wrote(&r, STR("y"));
        }
        assert_true(ask(&r.storage, "x", 4000) == 4000); /* once a turn: not worth keeping */
        shared_reads_end(&r);
    }
    assert_int_equal(r.served, 3);
    shared_reads_deinit(&r);
    memory_storage_free(st);
}

static void histograms_are_not_kept_and_the_rest_is_the_stores(void **state)
{
    struct storage *st = memory_storage_new();
    const struct labels ls = { &(struct label){ STR("__name__"), STR("h") }, 1 };
    struct shared_reads r;
    struct appender *ap;
    struct querier *q;
    struct strs names, values;
    struct arena a;
    struct err err;
    series_ref ref = 0;
    int64_t start;
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    shared_reads_init(&r);
    shared_reads_begin(&r, st, 5);
    assert_true(storage_appender(&r.storage, NULL, &ap, &err));
    assert_int_equal(append_histogram(ap, &ref, &ls, 5, NULL, &(struct float_histogram){ .count = 3 }), APPEND_OK);
    assert_true(append_commit(ap, &err));
    for (int turn = 0; turn < 2; turn++) {
        assert_true(ask(&r.storage, "histogram_count(h) + histogram_count(h)", 5) == 6);
        shared_reads_end(&r);
        shared_reads_begin(&r, st, 5);
    }
    assert_int_equal(r.served, 0);
    assert_true(storage_start_time(&r.storage, &start) && start == 5);
    assert_true(storage_querier(&r.storage, &a, 0, 9, &q, &err));
    assert_true(querier_label_names(q, NULL, 0, &names, &err) &&
                querier_label_values(q, names.v[0], NULL, 0, &values, &err));
    assert_int_equal(values.n, 1);
    querier_close(q);
    shared_reads_deinit(&r);
    arena_deinit(&a);
    memory_storage_free(st);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_two_rules_select_is_read_once),
        cmocka_unit_test(a_rule_sees_what_the_one_before_it_wrote),
        cmocka_unit_test(what_is_kept_is_of_one_range_and_stays_while_others_are_written),
        cmocka_unit_test(histograms_are_not_kept_and_the_rest_is_the_stores),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
