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

/* A store that gives no more than the hints ask for, as the head and remote read do. Its one series has t * t at each second t;
 * with a step it has aggregates, as a bucket does: the least is 1 less. */
struct frugal {
    struct series_set set;
    struct series series, *next;
    struct select_hints hints;
};

static bool frugal_read(struct series *s, int64_t mint, int64_t maxt, struct columns *out,
                        struct err *err)
{
    const struct select_hints *h = &container_of(s, struct frugal, series)->hints;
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
    struct frugal *f = container_of(set, struct frugal, set);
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
    struct frugal *f = ARENA_NEW(q->arena, struct frugal);
    (void)ms, (void)err;
    *f = (struct frugal){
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
    **q = (struct querier){ &ops, a, mint, maxt };
    return true;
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
    assert_int_equal(
        append_histogram(ap, &ref, &ls, 5, NULL, &(struct float_histogram){ .count = 3 }),
        APPEND_OK);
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

static void each_selector_of_a_query_gets_the_samples_of_its_own_time(void **state)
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
        struct shared_reads r;
        shared_reads_init(&r);
        for (int turn = 0; turn < 2; turn++) {
            shared_reads_begin(&r, &st, 9000);
            for (int rule = 0; rule < 2; rule++)
                if (ask(&r.storage, cases[i].query, 9000) != cases[i].value)
                    fail_msg("%s in turn %d", cases[i].query, turn);
            shared_reads_end(&r);
        }
        assert_int_equal(r.served, 2);
        shared_reads_deinit(&r);
    }
}

/* The one series that `name` selects in [1000, 3000]; NULL: there is none. */
static struct series *select_one(struct shared_reads *r, struct arena *a, const char *name,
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

static void what_is_kept_is_read_like_any_series_but_has_no_chunks(void **state)
{
    struct storage *st = memory_storage_new();
    struct shared_reads r;
    struct columns c = { 0 };
    struct series *s = NULL;
    struct arena a;
    struct err err;
    (void)state;
    arena_init(&a, ARENA_NO_LIMIT);
    shared_reads_init(&r);
    for (int64_t t = 0; t <= 4000; t += 1000)
        put(st, "x", t, (double)t / 1000);
    for (int turn = 0; turn < 2; turn++) {
        shared_reads_end(&r);
        shared_reads_begin(&r, st, 3000);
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
    shared_reads_deinit(&r);
    arena_deinit(&a);
    memory_storage_free(st);
}

static void only_the_last_turn_says_what_is_worth_keeping_and_only_what_fits_is(void **state)
{
    static const struct {
        int times;
        size_t room, served;
    } turns[] = { { 1, SHARED_BYTES_MAX, 0 },
                  { 2, SHARED_BYTES_MAX, 0 },
                  { 1, SHARED_BYTES_MAX, 0 },
                  { 2, SHARED_BYTES_MAX, 0 },
                  { 2, 20000, 1 },
                  { 2, 15000, 0 },
                  { 2, 0, 0 } };
    struct storage *st = memory_storage_new();
    struct shared_reads r;
    (void)state;
    shared_reads_init(&r);
    for (int64_t t = 1; t <= 1000; t++) /* 16,000 bytes */
        put(st, "x", t, 1);
    for (size_t i = 0; i < ARRAY_LEN(turns); i++) {
        shared_reads_begin(&r, st, 1000);
        assert_int_equal(r.arena.used_bytes, 0);
        r.arena.used_bytes = SHARED_BYTES_MAX - turns[i].room;
        r.served = 0;
        for (int k = 0; k < turns[i].times; k++)
            assert_true(ask(&r.storage, "sum_over_time(x[1s])", 1000) == 1000);
        assert_int_equal(r.served, turns[i].served);
        assert_true(r.arena.used_bytes <= SHARED_BYTES_MAX);
        shared_reads_end(&r);
    }
    shared_reads_deinit(&r);
    memory_storage_free(st);
}

static void aggregates_that_a_store_chose_for_one_function_are_not_anothers(void **state)
{
    struct storage st = { &(const struct storage_ops){ .querier = frugal_querier } };
    struct shared_reads r;
    (void)state;
    shared_reads_init(&r);
    for (int turn = 0; turn < 2; turn++) {
        shared_reads_begin(&r, &st, 9000);
        assert_true(ask(&r.storage, "max_over_time(x[2s:1s])", 9000) == 81);
        assert_true(ask(&r.storage, "min_over_time(x[2s:1s])", 9000) == 64 - 1);
        shared_reads_end(&r);
    }
    shared_reads_deinit(&r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_two_rules_select_is_read_once),
        cmocka_unit_test(a_rule_sees_what_the_one_before_it_wrote),
        cmocka_unit_test(what_is_kept_is_of_one_range_and_stays_while_others_are_written),
        cmocka_unit_test(histograms_are_not_kept_and_the_rest_is_the_stores),
        cmocka_unit_test(each_selector_of_a_query_gets_the_samples_of_its_own_time),
        cmocka_unit_test(aggregates_that_a_store_chose_for_one_function_are_not_anothers),
        cmocka_unit_test(what_is_kept_is_read_like_any_series_but_has_no_chunks),
        cmocka_unit_test(only_the_last_turn_says_what_is_worth_keeping_and_only_what_fits_is),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
