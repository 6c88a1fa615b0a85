/* Tests that the memory of an aggregation does not grow with the number of series or blocks. Each
 * query runs on a TSDB with few series and on one with many. The values of all series are equal, so
 * the expected result is calculated from their number. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "lib/memfs.h"
#include "promql/promql.h"
#include "tsdb/tsdb.h"

#include <math.h>

enum { FEW = 100, MANY = 500, MINUTES = 40 };
#define MINUTE_MS INT64_C(60000)

struct store {
    struct memfs *fs;
    struct tsdb *db;
    int series;
};
static struct store few_series, many_series, many_blocks;

/* Appends the number of the minute to the counters x_total and h. The histograms have different
 * layouts, and the label Zone sorts before the metric name, so that neither takes a fast path. */
static void append_minute(struct store *s, int64_t minute)
{
    struct appender *appender;
    struct arena a;
    struct err err = { 0 };
    arena_init(&a, ARENA_NO_LIMIT);
    assert_true(storage_appender(tsdb_storage(s->db), NULL, &appender, &err));

    for (int i = 0; i < s->series; i++) {
        struct label v[] = { { STR("Zone"), STR("a") },
                             { STR("__name__"), STR("x_total") },
                             { STR("pod"), arena_printf(&a, "%04d", i) } };
        const struct labels labels = { v, ARRAY_LEN(v) };
        const int64_t t = minute * MINUTE_MS;
        double value = (double)minute;
        assert_int_equal(append_sample(appender, &(series_ref){ 0 }, &labels, t, value), APPEND_OK);

        const struct histogram_span span = { .offset = i % 7, .length = 1 };
        const struct float_histogram h = { .count = value, .positive = { &span, 1, &value, 1 } };
        v[1].value = STR("h");
        assert_int_equal(append_histogram(appender, &(series_ref){ 0 }, &labels, t, NULL, &h),
                         APPEND_OK);
    }
    assert_true(append_commit(appender, &err));
    arena_deinit(&a);
}

static struct store open_store(int series, int64_t block_ms)
{
    struct store s = { .fs = memfs_new(), .series = series };
    struct err err = { 0 };
    const struct tsdb_options o = {
        .fs = memfs_fs(s.fs), .dir = STR("data"), .block_ms = block_ms, .block_max_ms = block_ms
    };
    assert_true(tsdb_open(&o, 1, &s.db, &err));
    for (int64_t minute = 1; minute <= MINUTES; minute++)
        append_minute(&s, minute);
    tsdb_maintain(s.db, 1, NULL);
    return s;
}

static int open_stores(void **state)
{
    (void)state;
    few_series = open_store(FEW, 20 * MINUTE_MS);
    many_series = open_store(MANY, 20 * MINUTE_MS);
    many_blocks = open_store(MANY, 4 * MINUTE_MS);
    return 0;
}

static int close_stores(void **state)
{
    const struct store *const all[] = { &few_series, &many_series, &many_blocks };
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(all); i++) {
        tsdb_close(all[i]->db);
        memfs_free(all[i]->fs);
    }
    return 0;
}

struct query {
    const char *text;
    double per_series, constant; /* The terms of the result at the last step. */
    size_t memory_max_bytes;
};

/* Evaluates the last `steps` minutes, checks the result and returns the peak memory in bytes. */
static size_t peak_bytes(const struct store *s, const struct query *q, int64_t steps)
{
    const struct promql_run run = { .storage = tsdb_storage(s->db),
                                    .is_range = steps > 1,
                                    .start_ms = (MINUTES + 1 - steps) * MINUTE_MS,
                                    .end_ms = MINUTES * MINUTE_MS,
                                    .step_ms = steps > 1 ? MINUTE_MS : 0,
                                    .memory_max_bytes = q->memory_max_bytes };
    struct err err = { 0 };
    struct promql_result *r;
    struct promql_expr *e = promql_parse(str_c(q->text), 0, &err);
    assert_non_null(e);
    if (!promql_run(e, &run, &r, &err))
        fail_msg("%s: %s", q->text, err.text);

    assert_int_equal(r->n, 1);
    const double got = r->series[0].v[r->series[0].n - 1];
    if (!(fabs(got - (q->per_series * s->series + q->constant)) < 1e-6))
        fail_msg("%s is %g for %d series", q->text, got, s->series);

    const size_t bytes = r->stats.memory_peak_bytes;
    promql_result_free(r);
    promql_expr_free(e);
    return bytes;
}

/* Every x_total and h counts the minutes, and is 40 at the last step. The expected result is
 * per_series * number of series + constant. Each query runs with 1 and 30 steps on three stores:
 * 100 series, 500 series, and 500 series in shorter blocks. */
static void aggregation_memory_is_independent_of_series_and_blocks(void **state)
{
    static const struct query queries[] = {
        { "sum(increase(x_total[30m]))", .per_series = 30 },
        { "sum by (Zone) (abs(-(x_total > 0)) * 2)", .per_series = 80 },
        { "sum(count_values('value', x_total))", .per_series = 1 },
        { "histogram_count(sum(increase(h[30m])) </ +Inf)", .per_series = 30 },
        { "histogram_count(avg(h * 2) </ +Inf)", .constant = 80 },
        { "sum(histogram_count(sum_over_time(h[2m])))", .per_series = 79 },
        { "count(max_over_time(x_total[30m:1m]) > 1)", .per_series = 1 },
        { "sum(max_over_time(increase(x_total[5m])[30m:1m]))", .per_series = 5 },
        { "histogram_count(sum(increase(h[10m:1m])))", .per_series = 10 },
        { "sum(x_total) or vector(0)", .per_series = 40 },
        { "count(x_total or vector(0))", .per_series = 1, .constant = 1 },
        { "count(x_total unless on (pod) h{pod='0001'})", .per_series = 1, .constant = -1 },
        { "sum(increase(x_total[30m] @ end()))", .per_series = 30 },
        { "sum(x_total @ 60 * time())", .per_series = 2400 },
    };

    /* The head lists the selected series in four bytes each, and each block has an iterator. */
    enum { SERIES_BYTES = 8, BLOCKS_BYTES = 20000 };
    (void)state;
    for (size_t i = 0; i < 2 * ARRAY_LEN(queries); i++) {
        const struct query *q = &queries[i / 2];
        const int64_t steps = i % 2 ? 30 : 1;
        const size_t few = peak_bytes(&few_series, q, steps);
        const size_t many = peak_bytes(&many_series, q, steps);
        const size_t split = peak_bytes(&many_blocks, q, steps);
        if (many > few + (MANY - FEW) * SERIES_BYTES || split > many + BLOCKS_BYTES)
            fail_msg("%s needs %zu, %zu and %zu bytes", q->text, few, many, split);
    }
}

/* All series end at 40, which is therefore their mean. peak_bytes() checks that the query succeeds
 * with that result. */
static void repeated_subexpression_too_large_to_cache_streams(void **state)
{
    /* The values of the repeated expression alone would exceed the limit. */
    const struct query q = { "sum(abs(x_total)) / count(abs(x_total))", .constant = 40,
                             .memory_max_bytes = MANY * MINUTES * sizeof(double) - 1 };
    (void)state;
    (void)peak_bytes(&many_series, &q, MINUTES);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(aggregation_memory_is_independent_of_series_and_blocks),
        cmocka_unit_test(repeated_subexpression_too_large_to_cache_streams),
    };
    return cmocka_run_group_tests(tests, open_stores, close_stores);
}
