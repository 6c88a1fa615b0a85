/* Tests the memory of queries over long series. The expected results are those of plain evaluation,
 * which decodes each series at once. AddressSanitizer's allocator measures the memory. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/minmax.h"
#include "base/rng.h"
#include "lib/memfs.h"
#include "promql/promql.h"
#include "tsdb/tsdb.h"

#include <stdio.h>

#define MIB    ((size_t)1 << 20)
#define END_MS (TICKS * INT64_C(1000))
enum { TICKS = 6000, BUCKETS = 400, PODS = 10000 }; /* The histogram series decodes to 20 MB. */

static struct memfs *files;
static struct tsdb *db;

/* ---- Measuring ---- */

/* These are documented in sanitizer/allocator_interface.h, which GCC does not install. They are
 * NULL in a build without a sanitizer. */
__attribute__((weak)) size_t __sanitizer_get_current_allocated_bytes(void);
__attribute__((weak)) int __sanitizer_install_malloc_and_free_hooks(
    void (*on_malloc)(const volatile void *, size_t), void (*on_free)(const volatile void *));

static size_t peak_bytes;

static size_t allocated_bytes(void)
{
    return __sanitizer_get_current_allocated_bytes ? __sanitizer_get_current_allocated_bytes() : 0;
}

static void on_malloc(const volatile void *p, size_t n)
{
    (void)p;
    (void)n;
    peak_bytes = max_size(peak_bytes, allocated_bytes());
}

static void on_free(const volatile void *p)
{
    (void)p;
}

/* Runs a query and sets *bytes to the most memory that it had at once. Returns NULL if it exceeds a
 * limit. */
static struct promql_result *measure(const char *text, struct promql_run run, size_t *bytes)
{
    struct err err = { 0 };
    struct promql_result *result;
    struct promql_expr *expr = promql_parse(str_c(text), 0, &err);
    assert_non_null(expr);
    run.storage = tsdb_storage(db);

    /* Empty the pool of arena blocks, which the query could use without allocating. */
    struct arena drain;
    arena_init_recycled(&drain, ARENA_NO_LIMIT);
    for (int i = 0; i < 10; i++)
        arena_alloc(&drain, MIB);

    const size_t before = allocated_bytes();
    peak_bytes = before;
    if (!promql_run(expr, &run, &result, &err))
        assert_int_equal(err.code, ERR_LIMIT);
    *bytes = peak_bytes - before;

    arena_deinit(&drain);
    promql_expr_free(expr);
    return result;
}

/* ---- Data ---- */

static void append(struct appender *appender, const char *name, int pod, int64_t t,
                   const struct int_histogram *h, double v)
{
    char number[16];
    snprintf(number, sizeof number, "%d", pod);
    struct label pairs[] = { { STR("__name__"), str_c(name) }, { STR("pod"), str_c(number) } };
    const struct labels labels = { pairs, 2 };
    series_ref ref = 0;
    assert_int_equal(h ? append_histogram(appender, &ref, &labels, t, h, NULL)
                       : append_sample(appender, &ref, &labels, t, v),
                     APPEND_OK);
}

/* Writes blocks and a head with counters that have resets, a gap and staleness markers. */
static int setup(void **state)
{
    (void)state;
    struct err err = { 0 };
    files = memfs_new();
    const struct tsdb_options options = {
        .fs = memfs_fs(files), .dir = STR("d"), .block_ms = END_MS / 4, .block_max_ms = END_MS / 4
    };
    assert_true(tsdb_open(&options, END_MS, &db, &err));

    for (int64_t tick = 0; tick < TICKS; tick += tick == 2000 ? 400 : 1) {
        int64_t deltas[BUCKETS] = { tick % 701 + 1 };
        const struct histogram_span span = { 0, BUCKETS };
        struct int_histogram h = { .schema = 5,
                                   .count = (uint64_t)deltas[0] * BUCKETS,
                                   .sum = (double)(deltas[0] * deltas[0]),
                                   .positive = { &span, 1, deltas, BUCKETS } };
        if (tick % 997 == 0)
            h = (struct int_histogram){ .sum = f64_from_bits(STALE_NAN_BITS) };

        struct appender *appender;
        assert_true(storage_appender(tsdb_storage(db), NULL, &appender, &err));
        append(appender, "histograms", 0, tick * 1000, &h, 0);
        for (int pod = 0; pod < 2; pod++)
            append(appender, "floats", pod, tick * 1000, NULL, h.sum);
        for (int pod = 0; pod < PODS && (tick == TICKS - 200 || tick == TICKS - 190); pod++)
            append(appender, "pods", pod, tick * 1000, NULL, pod);
        assert_true(append_commit(appender, &err));
    }
    tsdb_maintain(db, END_MS, NULL);

    if (__sanitizer_install_malloc_and_free_hooks)
        __sanitizer_install_malloc_and_free_hooks(on_malloc, on_free);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    tsdb_close(db);
    memfs_free(files);
    return 0;
}

/* ---- Queries ---- */

#define PICK(rng, array) (array)[rng_below(rng, ARRAY_LEN(array))]

static struct promql_run range_query_with_step(int64_t step_ms)
{
    return (struct promql_run){
        .start_ms = END_MS % step_ms, .end_ms = END_MS, .step_ms = step_ms, .is_range = true
    };
}

/* Writes a random expression over the metric to `text`, and returns a random range for it. */
static struct promql_run generate(struct rng *rng, const char *metric, struct buf *text)
{
    static const char *const outer[] = {
        "(",        "sum(", "avg by (pod) (", "histogram_count(", "histogram_quantile(0.9, ",
        "topk(3, ", "-(",   "floats or (",    "pods * on (pod) ("
    };
    static const char *const inner[][2] = { { "", "" },
                                            { "", " offset 7m" },
                                            { "", " smoothed" },
                                            { "timestamp(", ")" },
                                            { "rate(", "[1m])" },
                                            { "increase(", "[5m] anchored)" },
                                            { "irate(", "[2h])" },
                                            { "last_over_time(", "[20s])" },
                                            { "max_over_time(", "[10m])" },
                                            { "sum_over_time(", "[30s] offset -1m)" },
                                            { "absent_over_time(", "[10s])" },
                                            { "resets(", "[90s])" },
                                            { "rate(", "[10m:45s])" },
                                            { "rate(", "[1h] @ 5000)" } };
    static const int64_t steps_ms[] = { 31000, 120000, 777700, END_MS };

    const char *const *call = PICK(rng, inner);
    buf_reset(text);
    buf_printf(text, "%s%s%s%s)", PICK(rng, outer), call[0], metric, call[1]);
    return range_query_with_step(PICK(rng, steps_ms));
}

static void assert_same_series(const struct promql_series *a, const struct promql_series *b)
{
    assert_int_equal(a->n, b->n);
    assert_int_equal(a->hn, b->hn);
    assert_memory_equal(a->t, b->t, a->n * sizeof *a->t);
    assert_memory_equal(a->v, b->v, a->n * sizeof *a->v);
    assert_memory_equal(a->ht, b->ht, a->hn * sizeof *a->ht);
    for (size_t i = 0; i < a->hn; i++) {
        const struct float_side *x = &a->h[i]->positive, *y = &b->h[i]->positive;
        assert_memory_equal(&a->h[i]->sum, &b->h[i]->sum, sizeof(double));
        assert_int_equal(x->buckets_count, y->buckets_count);
        assert_memory_equal(x->buckets, y->buckets, x->buckets_count * sizeof *x->buckets);
    }
}

/* Compares random range queries with unoptimized evaluation, which decodes each series at once. Two
 * in three read floats in small slices, and the others read the 20 MB histogram series. */
static void parts_and_skipped_chunks_do_not_change_results(void **state)
{
    (void)state;
    struct rng rng;
    struct buf text = { 0 };
    size_t bytes;
    rng_seed(&rng, 1);
    for (int i = 0; i < 90; i++) {
        struct promql_run run = generate(&rng, i % 3 ? "floats" : "histograms", &text);
        run.slice_bytes = i % 3 ? MIB / 4 : 0;
        if (strstr(text.p, "pods"))
            continue;
        struct promql_result *actual = measure(text.p, run, &bytes);
        run.unoptimized = true;
        struct promql_result *expected = measure(text.p, run, &bytes);

        assert_int_equal(actual->n, expected->n);
        assert_int_equal(actual->warnings.n, expected->warnings.n);
        for (size_t k = 0; k < actual->n; k++)
            assert_same_series(&actual->series[k], &expected->series[k]);
        promql_result_free(actual);
        promql_result_free(expected);
    }
    buf_deinit(&text);
}

/* The memory that a random query really allocates must not be far above the peak that it
 * reports. */
static void generated_queries_are_charged_for_their_memory(void **state)
{
    (void)state;
    static const char *const metrics[] = { "histograms", "pods", "histograms", "floats" };
    struct rng rng;
    struct buf text = { 0 };
    rng_seed(&rng, 2);
    for (size_t i = 0; i < 60; i++) {
        size_t bytes;
        const struct promql_run run = generate(&rng, metrics[i % ARRAY_LEN(metrics)], &text);
        struct promql_result *result = measure(text.p, run, &bytes);

        /* Each of up to six arenas ends in a partly used block of 1 MiB. */
        const size_t charged = result->stats.memory_peak_bytes;
        if (bytes > charged + charged / 8 + 6 * MIB)
            fail_msg("%s allocated %zu bytes and was charged %zu", text.p, bytes, charged);
        promql_result_free(result);
    }
    buf_deinit(&text);
}

/* The series decodes to 20 MB, but each step needs only two of its 100 minutes. */
static void graph_of_a_series_larger_than_the_limit_succeeds(void **state)
{
    (void)state;
    size_t bytes;
    struct promql_run run = range_query_with_step(60000);
    run.memory_max_bytes = 4 * MIB;
    struct promql_result *result = measure("sum(rate(histograms[2m]))", run, &bytes);
    assert_non_null(result);
    assert_in_range(bytes, 0, 8 * MIB);
    promql_result_free(result);
}

/* The window covers the whole series, which decodes to 20 MB. The query must fail before it has
 * allocated more than twice its limit. */
static void window_larger_than_the_limit_fails_early(void **state)
{
    (void)state;
    size_t bytes;
    const struct promql_run run = { .start_ms = END_MS,
                                    .end_ms = END_MS,
                                    .memory_max_bytes = 4 * MIB };
    assert_null(measure("avg_over_time(histograms[2h])", run, &bytes));
    assert_in_range(bytes, 0, 8 * MIB);
}

/* The series decodes to 20 MB. The query has four steps and needs only ten seconds at each. */
static void chunks_between_steps_are_not_decoded(void **state)
{
    (void)state;
    size_t bytes;
    struct promql_result *result =
        measure("rate(histograms[10s])", range_query_with_step(END_MS / 3), &bytes);
    assert_in_range(result->stats.memory_peak_bytes, 1, 3 * MIB);
    promql_result_free(result);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(parts_and_skipped_chunks_do_not_change_results),
        cmocka_unit_test(generated_queries_are_charged_for_their_memory),
        cmocka_unit_test(graph_of_a_series_larger_than_the_limit_succeeds),
        cmocka_unit_test(window_larger_than_the_limit_fails_early),
        cmocka_unit_test(chunks_between_steps_are_not_decoded),
    };
    return cmocka_run_group_tests(tests, setup, teardown);
}
