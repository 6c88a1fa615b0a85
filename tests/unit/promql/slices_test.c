/* Tests that time slices, narrowed operands and the result cache save the work that they are meant
 * to save. tests/sim/rules_sim.c compares their results with plain evaluation. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "model/storage/change_log.h"
#include "model/storage/memory.h"
#include "promql/promql.h"
#include "promql/result_cache.h"

enum { PODS = 1000, LIFETIME = 8, STEPS = 2000 };
#define STEP_MS INT64_C(60000)
#define JOIN    "sum by (node) (cpu * on (pod) group_left (node) topk by (pod) (1, info))"

/* A memory store whose queriers have a change log. */
static struct {
    struct storage base, *memory;
    struct change_log changes;
} store;

static bool open_querier(struct storage *st, struct arena *a, int64_t mint, int64_t maxt,
                         struct querier **q, struct err *err)
{
    (void)st;
    if (!storage_querier(store.memory, a, mint, maxt, q, err))
        return false;
    (*q)->changes = &store.changes;
    (*q)->version = change_log_version(&store.changes);
    return true;
}

/* Four pods exist at a time. Each has the series `cpu` and `info` for LIFETIME steps. */
static int fill_store(void **state)
{
    static const struct storage_ops ops = { .querier = open_querier };
    struct appender *appender;
    struct arena a;
    struct err err = { 0 };
    (void)state;
    store.base.ops = &ops;
    store.memory = memory_storage_new();
    change_log_init(&store.changes);
    arena_init(&a, ARENA_NO_LIMIT);

    assert_true(storage_appender(store.memory, NULL, &appender, &err));
    for (int series = 0; series < 2 * PODS; series++) {
        const int pod = series / 2;
        const struct label v[] = { { STR("__name__"), series % 2 ? STR("info") : STR("cpu") },
                                   { STR("node"), arena_printf(&a, "%d", pod % 3) },
                                   { STR("pod"), arena_printf(&a, "%d", pod) } };
        series_ref ref = 0;
        for (int i = 0; i < LIFETIME; i++)
            assert_int_equal(append_sample(appender, &ref, &(struct labels){ v, ARRAY_LEN(v) },
                                           (2 * pod + i) * STEP_MS, series % 2 ? 1 : i),
                             APPEND_OK);
    }
    assert_true(append_commit(appender, &err));
    arena_deinit(&a);
    return 0;
}

static int free_store(void **state)
{
    (void)state;
    memory_storage_free(store.memory);
    change_log_deinit(&store.changes);
    return 0;
}

static struct promql_run range_from(int64_t first_step)
{
    return (struct promql_run){ .storage = &store.base,
                                .is_range = true,
                                .start_ms = first_step * STEP_MS,
                                .end_ms = (first_step + STEPS - 1) * STEP_MS,
                                .step_ms = STEP_MS,
                                .lookback_ms = STEP_MS / 2 };
}

/* Runs a query that must succeed. Returns its statistics and a checksum of its samples. */
static struct promql_stats run_query(const char *text, struct promql_run run, double *checksum)
{
    struct err err = { 0 };
    struct promql_result *r;
    struct promql_expr *e = promql_parse(str_c(text), 0, &err);
    assert_non_null(e);
    if (!promql_run(e, &run, &r, &err))
        fail_msg("%s", err.text);

    *checksum = 0;
    for (size_t i = 0; i < r->n; i++)
        for (size_t k = 0; k < r->series[i].n; k++)
            *checksum += (double)(i + 1) * (r->series[i].v[k] + 1) * (double)r->series[i].t[k];
    const struct promql_stats stats = r->stats;
    promql_result_free(r);
    promql_expr_free(e);
    return stats;
}

/* Runs the query with and without optimizations, and checks that the results agree. */
static void compare(const char *text, struct promql_run run, struct promql_stats *optimized,
                    struct promql_stats *plain)
{
    double got, expected;
    *optimized = run_query(text, run, &got);
    run.unoptimized = true;
    *plain = run_query(text, run, &expected);
    assert_true(got == expected);
}

/* The store has `cpu` and `info` for 1,000 pods, each for only 8 of the 2,000 steps. Evaluation in
 * time slices must read the same number of samples as plain evaluation, in an eighth of the
 * memory. */
static void memory_of_short_lived_series_follows_their_samples(void **state)
{
    static const char *const queries[] = { JOIN,
                                           "topk(2, sum by (pod) (cpu))",
                                           "count(max_over_time(sum by (pod) (cpu)[2000m:1m]))",
                                           JOIN " or vector(0)",
                                           JOIN " / on () group_left () sum(cpu @ 60000)",
                                           "topk(scalar(count(cpu @ end())), sum by (pod) (cpu))" };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(queries); i++) {
        struct promql_run run = range_from(0);
        struct promql_stats sliced, plain;

        /* The subquery covers the whole range in a single step. */
        if (i == 2)
            run.start_ms = run.end_ms;
        compare(queries[i], run, &sliced, &plain);
        assert_int_equal(sliced.samples_total, plain.samples_total);

        /* A limit that is far too low for plain evaluation is sufficient. */
        double checksum;
        run.memory_max_bytes = plain.memory_peak_bytes / 8;
        (void)run_query(queries[i], run, &checksum);
    }
}

/* Narrowing copies pod='7' to the `info` operand, so fewer samples are read. It is not allowed if
 * it could change the result or hide a duplicate-series error for another pod. */
static void operand_is_narrowed_only_if_it_cannot_fail(void **state)
{
    static const struct {
        const char *query;
        bool is_narrowed;
    } cases[] = {
        { "cpu{pod='7'} * on (pod) group_left (node) topk by (pod) (1, info)", true },
        { "max by (pod) (info) * on (pod) group_right sum by (pod) (cpu{pod='7'})", true },
        { "cpu{pod='7'} unless on (pod) info", true },
        { "cpu{pod='7'} * on (pod) info", false },
        { "cpu{pod='7'} * on (pod) topk by (pod) (2, info)", false },
        { "cpu{pod='7'} * on (pod) max by (pod, node) (info)", false },
        { "cpu{pod='7'} or on (pod) info", false },
        { "cpu{pod='7'} and on (pod) topk(1, info)", false },
        { "label_replace(cpu{pod='7'}, 'pod', '8', '', '') and on (pod) info", false },
    };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct promql_run run = range_from(0);
        struct promql_stats narrowed, plain;
        run.end_ms = 30 * STEP_MS;
        compare(cases[i].query, run, &narrowed, &plain);
        assert_int_equal(narrowed.samples_total < plain.samples_total, cases[i].is_narrowed);
    }
}

/* Evaluates 100 steps from first_step, checks the result against plain evaluation, and returns how
 * many steps came from the cache. */
static uint64_t reused_steps(struct result_cache *cache, const char *text, int64_t first_step)
{
    struct promql_run run = range_from(first_step);
    struct promql_stats cached, plain;
    const uint64_t before = result_cache_stats(cache).steps_reused;
    run.end_ms = run.start_ms + 99 * STEP_MS;
    run.cache = cache;
    compare(text, run, &cached, &plain);
    return result_cache_stats(cache).steps_reused - before;
}

/* Each query has 100 steps of one minute. The last argument of reused_steps() is the first step. */
static void cache_supplies_the_steps_that_read_no_changed_sample(void **state)
{
    struct result_cache *cache = result_cache_new(1 << 20);
    (void)state;
    assert_int_equal(reused_steps(cache, JOIN, 0), 0);
    assert_int_equal(reused_steps(cache, JOIN, 0), 100);
    assert_int_equal(reused_steps(cache, JOIN, 1), 99);

    /* After a change at minute 50, only steps 1 to 49 are valid. */
    change_log_record(&store.changes, 50 * STEP_MS);
    assert_int_equal(reused_steps(cache, JOIN, 1), 49);

    /* This query reads ten minutes ahead, so the same change leaves steps 1 to 39. */
    assert_int_equal(reused_steps(cache, "sum(cpu offset -10m)", 1), 0);
    change_log_record(&store.changes, 50 * STEP_MS);
    assert_int_equal(reused_steps(cache, "sum(cpu offset -10m)", 1), 39);

    /* Every step reads minute 60, so the change invalidates all of them. */
    static const char invariant[] = "sum(cpu) + sum(cpu @ 3600) or vector(0)";
    assert_int_equal(reused_steps(cache, invariant, 0), 0);
    assert_int_equal(reused_steps(cache, invariant, 1), 99);
    change_log_record(&store.changes, 50 * STEP_MS);
    assert_int_equal(reused_steps(cache, invariant, 1), 0);
    result_cache_free(cache);
}

/* Each query runs twice and must never be cached. The first and last depend on the query's range,
 * topk() chooses among equal values, and rate() adds an annotation about the metric name. */
static void cache_ignores_results_that_could_differ_for_another_range(void **state)
{
    static const char *const queries[] = { "sum(cpu @ end())", "topk(1, info)",
                                           "sum(rate(cpu[5m]))",
                                           "sum(sum_over_time(cpu[range()]))" };
    struct result_cache *cache = result_cache_new(1 << 20);
    (void)state;
    for (size_t i = 0; i < 2 * ARRAY_LEN(queries); i++)
        assert_int_equal(reused_steps(cache, queries[i / 2], /*first_step=*/0), 0);
    assert_int_equal(result_cache_stats(cache).bytes, 0);
    result_cache_free(cache);
}

/* sum(cpu) is used in every round, so its 100 steps stay cached. The 20 other results do not all
 * fit, and the first of them is evicted. */
static void cache_evicts_the_least_recently_used_result(void **state)
{
    enum { MAX_BYTES = 40000 };
    struct result_cache *cache = result_cache_new(MAX_BYTES);
    struct buf text = { 0 };
    (void)state;
    for (int i = 0; i < 20; i++) {
        assert_int_equal(reused_steps(cache, "sum(cpu)", /*first_step=*/0), i > 0 ? 100 : 0);
        buf_reset(&text);
        buf_printf(&text, "sum(cpu) + %d", i);
        assert_int_equal(reused_steps(cache, text.p, /*first_step=*/0), 0);
        assert_true(result_cache_stats(cache).bytes <= MAX_BYTES);
    }
    assert_int_equal(reused_steps(cache, "sum(cpu) + 0", /*first_step=*/0), 0);
    buf_deinit(&text);
    result_cache_free(cache);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(memory_of_short_lived_series_follows_their_samples),
        cmocka_unit_test(operand_is_narrowed_only_if_it_cannot_fail),
        cmocka_unit_test(cache_supplies_the_steps_that_read_no_changed_sample),
        cmocka_unit_test(cache_ignores_results_that_could_differ_for_another_range),
        cmocka_unit_test(cache_evicts_the_least_recently_used_result),
    };
    return cmocka_run_group_tests(tests, fill_store, free_store);
}
