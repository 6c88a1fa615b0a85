/* Tests the cache of selections that the rules of a group share. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "model/storage/memory.h"
#include "promql/promql.h"
#include "rules/select_cache.h"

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

static double query_value(struct storage *st, const char *query, int64_t t)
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

/* A storage that returns only the range in the hints, like the head and remote read. Its single
 * series has the value t * t at each second t. With a step it returns aggregates, like object
 * storage, and the minimum is 1 less. */
struct hinted_storage {
    struct series_set set;
    struct series series, *next;
    struct select_hints hints;
};

static bool frugal_read(struct series *s, int64_t mint, int64_t maxt, struct columns *out,
                        struct err *err)
{
    const struct select_hints *h = &container_of(s, struct hinted_storage, series)->hints;
    (void)err;
    for (int64_t t = 0; t <= maxt; t += 1000)
        if (t >= mint && (h->newest ? t + 1000 > maxt : t >= h->mint && t <= h->maxt))
            columns_push(
                out, t,
                (double)(t * t / 1000000 - (h->step_ms && str_starts(h->function, STR("min")))));
    return true;
}

static bool frugal_next(struct series_set *set, struct series **s, struct err *err)
{
    struct hinted_storage *f = container_of(set, struct hinted_storage, set);
    (void)err;
    *s = f->next;
    f->next = NULL;
    return true;
}

static bool frugal_select(struct querier *q, const struct matchers *ms,
                          const struct select_hints *hints, struct series_set **out,
                          struct err *err)
{
    static const struct series_set_ops set_ops = { .next = frugal_next };
    static const struct series_ops series_ops = { .read = frugal_read };
    struct hinted_storage *f = ARENA_NEW(q->arena, struct hinted_storage);
    (void)ms, (void)err;
    *f = (struct hinted_storage){
        .set.ops = &set_ops, .series.ops = &series_ops, .next = &f->series, .hints = *hints
    };
    *out = &f->set;
    return true;
}

static void frugal_close(struct querier *q)
{
    (void)q;
}

static bool frugal_querier(struct storage *st, struct arena *a, int64_t mint, int64_t maxt,
                           struct querier **q, struct err *err)
{
    static const struct querier_ops ops = { .select = frugal_select, .close = frugal_close };
    (void)st, (void)err;
    *q = ARENA_NEW(a, struct querier);
    **q = (struct querier){ .ops = &ops, .arena = a, .mint = mint, .maxt = maxt };
    return true;
}

static void selector_repeated_in_a_rule_group_is_read_once(void **state)
{
    struct storage *st = memory_storage_new();
    struct rule_select_cache r;
    (void)state;
    rule_select_cache_init(&r);
    for (int64_t t = 1000; t <= 3000; t += 1000) {
        put(st, "x", t, (double)t);
        rule_select_cache_begin(&r, st, t);
        assert_true(query_value(&r.storage, "x", t) == (double)t);
        assert_true(query_value(&r.storage, "sum(x) + 1", t) == (double)t + 1);
        assert_true(query_value(&r.storage, "count(x)", t) == 1);
        rule_select_cache_end(&r);
    }
    assert_int_equal(r.served, 4); /* The first evaluation only counts the requests. */
    rule_select_cache_deinit(&r);
    memory_storage_free(st);
}

static void rule_sees_output_of_previous_rule(void **state)
{
    struct storage *st = memory_storage_new();
    struct rule_select_cache r;
    (void)state;
    rule_select_cache_init(&r);
    for (int64_t t = 1000; t <= 3000; t += 1000) {
        rule_select_cache_begin(&r, st, t);
        (void)query_value(&r.storage, "x", t);
        put(st, "x", t, (double)t);
        rule_select_cache_invalidate(&r, STR("x"));
        assert_true(query_value(&r.storage, "x", t) == (double)t);
        rule_select_cache_end(&r);
    }
    rule_select_cache_deinit(&r);
    memory_storage_free(st);
}

static void rule_query_cache_is_per_range_and_survives_other_writes(void **state)
{
    struct storage *st = memory_storage_new();
    struct rule_select_cache r;
    (void)state;
    rule_select_cache_init(&r);
    for (int64_t t = 1000; t <= 4000; t += 1000)
        put(st, "x", t, (double)t);
    for (int turn = 0; turn < 2; turn++) {
        rule_select_cache_begin(&r, st, 4000);
        for (int i = 0; i < 2; i++) {
            assert_true(query_value(&r.storage, "sum_over_time(x[2s])", 4000) == 7000);
            assert_true(query_value(&r.storage, "sum_over_time(x[3s])", 4000) == 9000);
            assert_true(query_value(&r.storage, "sum_over_time(x[2s] offset 1s)", 4000) == 5000);
            assert_true(query_value(&r.storage, "sum_over_time(y[2s])", 4000) == -1);
            rule_select_cache_invalidate(&r, STR("y"));
        }

        /* A selection that is used once is not cached. */
        assert_true(query_value(&r.storage, "x", 4000) == 4000);
        rule_select_cache_end(&r);
    }
    assert_int_equal(r.served, 3);
    rule_select_cache_deinit(&r);
    memory_storage_free(st);
}

static void rule_query_cache_passes_histograms_and_other_calls_on(void **state)
{
    struct storage *st = memory_storage_new();
    const struct labels ls = { &(struct label){ STR("__name__"), STR("h") }, 1 };
    struct rule_select_cache r;
    struct appender *ap;
    struct querier *q;
    struct strs names, values;
    struct arena a;
    struct err err;
    series_ref ref = 0;
    int64_t start;
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    rule_select_cache_init(&r);
    rule_select_cache_begin(&r, st, 5);
    assert_true(storage_appender(&r.storage, NULL, &ap, &err));
    assert_int_equal(
        append_histogram(ap, &ref, &ls, 5, NULL, &(struct float_histogram){ .count = 3 }),
        APPEND_OK);
    assert_true(append_commit(ap, &err));
    for (int turn = 0; turn < 2; turn++) {
        assert_true(query_value(&r.storage, "histogram_count(h) + histogram_count(h)", 5) == 6);
        rule_select_cache_end(&r);
        rule_select_cache_begin(&r, st, 5);
    }
    assert_int_equal(r.served, 0);
    assert_true(storage_start_time(&r.storage, &start) && start == 5);
    assert_true(storage_querier(&r.storage, &a, 0, 9, &q, &err));
    assert_true(querier_label_names(q, NULL, 0, &names, &err) &&
                querier_label_values(q, names.v[0], NULL, 0, &values, &err));
    assert_int_equal(values.n, 1);
    querier_close(q);
    rule_select_cache_deinit(&r);
    arena_deinit(&a);
    memory_storage_free(st);
}

static void rule_query_cache_gives_each_selector_its_own_time_range(void **state)
{
    static const struct {
        const char *query;
        double value;
    } cases[] = {
        { "x - x offset 2s", 81 - 49 },
        { "x offset 2s - x", 49 - 81 },
        { "sum_over_time(x[2s]) - sum_over_time(x[3s])", -49 },
        { "sum_over_time(x[2s] offset 1s) - sum_over_time(x[3s])", -81 },
        { "x - count_over_time(x[5m])", 81 - 10 },
    };
    struct storage st = { &(const struct storage_ops){ .querier = frugal_querier } };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct rule_select_cache r;
        rule_select_cache_init(&r);
        for (int turn = 0; turn < 2; turn++) {
            rule_select_cache_begin(&r, &st, 9000);
            for (int rule = 0; rule < 2; rule++)
                if (query_value(&r.storage, cases[i].query, 9000) != cases[i].value)
                    fail_msg("%s in turn %d", cases[i].query, turn);
            rule_select_cache_end(&r);
        }
        assert_int_equal(r.served, 2);
        rule_select_cache_deinit(&r);
    }
}

/* Returns the single series that `name` selects in [1000, 3000], or NULL. */
static struct series *select_one(struct rule_select_cache *r, struct arena *a, const char *name,
                                 const struct select_hints *hints)
{
    const struct matchers ms = {
        .v = &(struct matcher){ .op = MATCH_EQ, .name = STR("__name__"), .value = str_c(name) },
        .n = 1
    };
    struct querier *q;
    struct series_set *set;
    struct series *s, *second = NULL;
    struct err err;
    assert_true(storage_querier(&r->storage, a, 1000, 3000, &q, &err) &&
                querier_select(q, &ms, hints, &set, &err));
    assert_true(series_set_next(set, &s, &err) && (!s || series_set_next(set, &second, &err)) &&
                !second);
    querier_close(q);
    return s;
}

static void rule_query_cache_has_samples_but_no_chunks(void **state)
{
    struct storage *st = memory_storage_new();
    struct rule_select_cache r;
    struct columns c = { 0 };
    struct series *s = NULL;
    struct arena a;
    struct err err;
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    rule_select_cache_init(&r);
    for (int64_t t = 0; t <= 4000; t += 1000)
        put(st, "x", t, (double)t / 1000);
    for (int turn = 0; turn < 2; turn++) {
        rule_select_cache_end(&r);
        rule_select_cache_begin(&r, st, 3000);
        (void)select_one(&r, &a, "x", NULL);
        s = select_one(&r, &a, "x", &(struct select_hints){ 0 });
    }
    assert_true(series_read(s, 2000, 2000, &c, &err) && series_read(s, 0, 9000, &c, &err) &&
                c.n == 4);
    assert_memory_equal(c.t, ((int64_t[]){ 2000, 1000, 2000, 3000 }), 4 * sizeof *c.t);
    assert_memory_equal(c.v, ((double[]){ 2, 1, 2, 3 }), 4 * sizeof *c.v);
    assert_false(series_chunks(s, 0, 9000, NULL, NULL, &err));
    assert_non_null(select_one(&r, &a, "x", &(struct select_hints){ .limit = 1 }));
    assert_non_null(select_one(&r, &a, "x", &(struct select_hints){ .newest = true }));
    assert_int_equal(r.served, 1);
    columns_deinit(&c);
    rule_select_cache_deinit(&r);
    arena_deinit(&a);
    memory_storage_free(st);
}

static void rule_query_cache_depends_on_last_evaluation_and_size(void **state)
{
    static const struct {
        int times;
        size_t room, served;
    } turns[] = { { 1, SELECT_CACHE_BYTES_MAX, 0 },
                  { 2, SELECT_CACHE_BYTES_MAX, 0 },
                  { 1, SELECT_CACHE_BYTES_MAX, 0 },
                  { 2, SELECT_CACHE_BYTES_MAX, 0 },
                  { 2, 20000, 1 },
                  { 2, 15000, 0 },
                  { 2, 0, 0 } };
    struct storage *st = memory_storage_new();
    struct rule_select_cache r;
    (void)state;
    rule_select_cache_init(&r);
    for (int64_t t = 1; t <= 1000; t++) /* 16,000 bytes */
        put(st, "x", t, 1);
    for (size_t i = 0; i < ARRAY_LEN(turns); i++) {
        rule_select_cache_begin(&r, st, 1000);
        assert_int_equal(r.arena.used_bytes, 0);
        r.arena.used_bytes = SELECT_CACHE_BYTES_MAX - turns[i].room;
        r.served = 0;
        for (int k = 0; k < turns[i].times; k++)
            assert_true(query_value(&r.storage, "sum_over_time(x[1s])", 1000) == 1000);
        assert_int_equal(r.served, turns[i].served);
        assert_true(r.arena.used_bytes <= SELECT_CACHE_BYTES_MAX);
        rule_select_cache_end(&r);
    }
    rule_select_cache_deinit(&r);
    memory_storage_free(st);
}

static void rule_query_cache_separates_downsampled_aggregates(void **state)
{
    struct storage st = { &(const struct storage_ops){ .querier = frugal_querier } };
    struct rule_select_cache r;
    (void)state;
    rule_select_cache_init(&r);
    for (int turn = 0; turn < 2; turn++) {
        rule_select_cache_begin(&r, &st, 9000);
        assert_true(query_value(&r.storage, "max_over_time(x[2s:1s])", 9000) == 81);
        assert_true(query_value(&r.storage, "min_over_time(x[2s:1s])", 9000) == 64 - 1);
        rule_select_cache_end(&r);
    }
    rule_select_cache_deinit(&r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(selector_repeated_in_a_rule_group_is_read_once),
        cmocka_unit_test(rule_sees_output_of_previous_rule),
        cmocka_unit_test(rule_query_cache_is_per_range_and_survives_other_writes),
        cmocka_unit_test(rule_query_cache_passes_histograms_and_other_calls_on),
        cmocka_unit_test(rule_query_cache_gives_each_selector_its_own_time_range),
        cmocka_unit_test(rule_query_cache_separates_downsampled_aggregates),
        cmocka_unit_test(rule_query_cache_has_samples_but_no_chunks),
        cmocka_unit_test(rule_query_cache_depends_on_last_evaluation_and_size),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
