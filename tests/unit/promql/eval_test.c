/* Tests query evaluation with short scripts, the limits on samples and memory, and the agreement of
 * the fast paths with step-by-step evaluation. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/rng.h"
#include "lib/fake_memory.h"
#include "model/storage/memory.h"
#include "promql/eval_int.h"
#include "promql/promql.h"
#include "promql/scan_int.h"
#include "promql/testscript.h"

#include <math.h>
#include <pthread.h>
#include <sched.h>

/* Runs a PromQL test script. It must have at least one evaluation, and all must pass. */
static void script(const char *text)
{
    struct buf report = { 0 };
    struct testscript_counts counts = { 0 };
    struct err err = { 0 };
    bool ok = testscript_run(str_c(text), &report, &counts, &err);
    if (!ok || counts.failed)
        fail_msg("%s%s", err.text, report.p ? report.p : "");
    assert_true(counts.passed > 0);
    buf_deinit(&report);
}

/* The range (4m, 5m] has one sample. The lookback of 5m also excludes its start, so the last
 * sample, at 10m, is visible until just before 15m. */
static void range_selector_excludes_its_start(void **state)
{
    (void)state;
    script("load 1m\n  x_total 0+60x10\n\n"
           "eval instant at 5m count_over_time(x_total[1m])\n  {} 1\n\n"
           "eval instant at 15m x_total\n\n"
           "eval instant at 14m59s x_total\n  x_total 600\n");
}

/* The counter rises by 1 per second and has samples at 23s, 43s and 63s. A gap of less than 1.1
 * intervals (22s) is extrapolated fully, which gives 61. The 63s range starts further away, so only
 * half an interval is added: 40 + 10, plus 0.5 at the end for the second step. */
static void rate_extrapolates_to_edge_within_threshold(void **state)
{
    (void)state;
    script("load 1s\n  x_total _x23 1000 _x19 1020 _x19 1040\n\n"
           "eval range from 63s to 63s500ms step 500ms increase(x_total[61s])\n  {} 61 61\n\n"
           "eval range from 63s to 63s500ms step 500ms increase(x_total[63s])\n  {} 50 50.5\n");
}

/* The result starts as last - first, in which the 3 is lost to rounding. Adding the resets in
 * order, 1e17 and then 5, gives 5. Extrapolation from 4m to 5m makes that 6.25. */
static void increase_keeps_small_resets_after_a_very_large_one(void **state)
{
    (void)state;
    script("load 1m\n  x_total 1e17 1 5 2 3\n\n"
           "eval instant at 4m increase(x_total[5m])\n  {} 6.25\n");
}

/* The @st line gives start times relative to each sample, all of them -30s in absolute terms. That
 * is within the range, so the increase counts from 0 to 30. */
static void promql_start_timestamps_act_as_zero_samples(void **state)
{
    (void)state;
    script("load 1m\n  x_total@st -30s -90s -150s\n  x_total 10 20 30\n\n"
           "eval instant at 2m increase(x_total[3m])\n  {} 30\n\n"
           "eval instant at 1m start_timestamp(x_total)\n  {} -30\n");
}

/* x is 1, 2, 3 and 4 at 0s, 15s, 30s and 45s. The anchored increases are 4 - 1 and 3 - 1, without
 * extrapolation. The smoothed value at 40s is two thirds of the way from 3 to 4. */
static void promql_anchored_range_uses_samples_at_edges(void **state)
{
    (void)state;
    script("load 15s\n  x 1+1x4 _x9 9+1x4\n\n"
           "eval instant at 45s increase(x[1m] anchored)\n  {} 3\n\n"
           "eval instant at 30s increase(x[30s] anchored)\n  {} 2\n\n"
           "eval instant at 40s x smoothed\n  x 3.6666666666666665\n");
}
static void promql_fill_modifier_replaces_missing_series(void **state)
{
    (void)state;
    script("load 5m\n  a{l=\"1\"} 1\n  a{l=\"2\"} 2\n  b{l=\"2\"} 20\n  b{l=\"3\"} 30\n\n"
           "eval instant at 0 a + fill(0) b\n  {l=\"1\"} 1\n  {l=\"2\"} 22\n  {l=\"3\"} 30\n\n"
           "eval instant at 0 a + fill_left(5) b\n  {l=\"2\"} 22\n  {l=\"3\"} 35\n");
}
static void info_function_joins_on_identifying_labels(void **state)
{
    (void)state;
    script("load 5m\n  m{instance=\"a\",job=\"1\"} 0 1 2\n  "
           "target_info{instance=\"a\",job=\"1\",data=\"info\"} 1 1 1\n\n"
           "eval range from 0m to 10m step 5m info(m)\n  m{instance=\"a\",job=\"1\",data=\"info\"} "
           "0 1 2\n\n"
           "eval instant at 5m info(m, {nothing=\"x\"})\n");
}
static void promql_duration_expressions_evaluate_to_seconds(void **state)
{
    (void)state;
    script("load 5m\n  x 0+1x10\n\n"
           "eval instant at 50m count_over_time(x[5m*2])\n  {} 2\n\n"
           "eval instant at 50m x offset (5m + 5m)\n  x 8\n\n"
           "eval range from 0 to 10m step 5m count_over_time(x[step()*2])\n  {} 1 2 2\n");
}
static void duplicate_label_sets_fail_the_query(void **state)
{
    (void)state;
    script("load 5m\n  a{x=\"1\"} 1\n  a{x=\"2\"} 1\n\n"
           "eval instant at 0 label_replace(a, \"x\", \"\", \"x\", \".*\")\n"
           "  expect fail msg: vector cannot contain metrics with the same labelset\n");
}
static void absent_omits_labels_with_negative_matchers(void **state)
{
    (void)state;
    script("eval instant at 0 absent(x{j!~\"b.*\",j=\"a\",k=\"c\"})\n  {k=\"c\"} 1\n\n"
           "eval instant at 0 absent_over_time(x{j!=\"b\",j=\"a\"}[5m])\n  {} 1\n\n"
           "eval instant at 0 absent(x{j!=\"\",j=\"a\"})\n  {j=\"a\"} 1\n");
}
static void promql_test_matches_warning_with_or_without_position(void **state)
{
    (void)state;
    script("eval instant at 0 quantile(2, vector(1))\n"
           "  expect warn msg: PromQL warning: quantile value should be between 0 and 1, got 2\n"
           "  expect warn msg: PromQL warning: quantile value should be between 0 and 1, got 2 "
           "(1:10)\n  {} +Inf\n");
}

/* The first evaluation expects a wrong value, and the second a warning that does not occur. */
static void promql_test_script_reports_wrong_expectations(void **state)
{
    (void)state;
    struct buf report = { 0 };
    struct testscript_counts counts = { 0 };
    struct err err = { 0 };
    assert_true(testscript_run(STR("load 5m\n  a 1\n\neval instant at 0 a\n  a 2\n\neval instant "
                                   "at 0 a\n  expect warn\n  a 1\n"),
                               &report, &counts, &err));
    assert_int_equal(counts.failed, 2);
    buf_deinit(&report);
}

/* ---- Limits ---- */

/* Returns a storage with the series x{i="0"}, x{i="1"} and so on. Each has the value n at second
 * n. */
static struct storage *filled_storage(size_t series, size_t samples)
{
    struct storage *st = memory_storage_new();
    struct appender *ap;
    struct arena a;
    struct err err = { 0 };
    arena_init(&a, ARENA_NO_LIMIT);
    assert_true(storage_appender(st, NULL, &ap, &err));
    for (size_t s = 0; s < series; s++) {
        struct label v[2] = { { STR("__name__"), STR("x") },
                              { STR("i"), arena_printf(&a, "%zu", s) } };
        struct labels ls = { v, 2 };
        series_ref ref = 0;
        for (size_t i = 0; i < samples; i++)
            assert_int_equal(append_sample(ap, &ref, &ls, (int64_t)i * 1000, (double)i), APPEND_OK);
    }
    assert_true(append_commit(ap, &err));
    arena_deinit(&a);
    return st;
}

/* Runs a query of 100 steps and returns its error code, or ERR_NONE. A limit of 0 is the
 * default. */
static enum err_code range_query_error(struct storage *st, const char *text, size_t samples_max,
                                       size_t memory_max, int stop_value)
{
    struct err err = { 0 };
    _Atomic int stop = stop_value;
    struct promql_expr *e = promql_parse(str_c(text), 0, &err);
    assert_non_null(e);
    const struct promql_run run = { .storage = st,
                                    .end_ms = 99000,
                                    .step_ms = 1000,
                                    .is_range = true,
                                    .samples_max = samples_max,
                                    .memory_max_bytes = memory_max,
                                    .stop = &stop };
    struct promql_result *r;
    bool ok = promql_run(e, &run, &r, &err);
    if (ok)
        promql_result_free(r);
    promql_expr_free(e);
    return ok ? ERR_NONE : err.code;
}

/* The query x loads 10,000 samples: 100 series at 100 steps. */
static void query_over_resource_limit_fails(void **state)
{
    (void)state;
    struct storage *st = filled_storage(/*series=*/100, /*samples=*/100);
    assert_int_equal(
        range_query_error(st, "x", /*samples_max=*/0, /*memory_max=*/0, PROMQL_CONTINUE), ERR_NONE);
    assert_int_equal(
        range_query_error(st, "x", /*samples_max=*/5000, /*memory_max=*/0, PROMQL_CONTINUE),
        ERR_LIMIT);
    assert_int_equal(range_query_error(st, "sum(rate(x[1m]))", /*samples_max=*/11000,
                                       /*memory_max=*/0, PROMQL_CONTINUE),
                     ERR_NONE);
    assert_int_equal(range_query_error(st, "x * on(i) x", /*samples_max=*/0, /*memory_max=*/65536,
                                       PROMQL_CONTINUE),
                     ERR_LIMIT);
    assert_int_equal(
        range_query_error(st, "x", /*samples_max=*/0, /*memory_max=*/0, PROMQL_CANCELLED),
        ERR_CANCELLED);
    assert_int_equal(
        range_query_error(st, "x", /*samples_max=*/0, /*memory_max=*/0, PROMQL_TIMED_OUT),
        ERR_TIMEOUT);
    memory_storage_free(st);
}

#define TWICE(x) "label_join(" x ",\"i\",\"\",\"i\",\"i\",\"i\",\"i\")"
#define GROWING  TWICE(TWICE(TWICE(TWICE(TWICE(TWICE(TWICE(TWICE(TWICE(TWICE("x"))))))))))

static enum err_code instant_query_error(struct storage *st, const char *text,
                                         struct memory_policy *memory, const _Atomic int *stop)
{
    struct err err = { 0 };
    struct promql_expr *e = promql_parse(str_c(text), 0, &err);
    const struct promql_run run = {
        .storage = st, .end_ms = 99000, .start_ms = 99000, .memory = memory, .stop = stop
    };
    struct promql_result *r;
    bool ok = promql_run(e, &run, &r, &err);
    if (ok)
        promql_result_free(r);
    promql_expr_free(e);
    return ok ? ERR_NONE : err.code;
}

static void shared_memory_budget_limits_all_but_small_queries(void **state)
{
    (void)state;
    struct storage *st = filled_storage(/*series=*/500, /*samples=*/100);
    struct fake_memory f = { 0 };
    struct memory_policy *memory = fake_memory_policy(&f, 64 << 20);

    /* GROWING builds a label of at least 1 MiB for each series, far above the budget of 64 MiB. */
    assert_int_equal(instant_query_error(st, GROWING, memory, /*stop=*/NULL), ERR_LIMIT);
    assert_int_equal(memory_get_usage(memory).used_bytes, 0);

    /* A rule holds most of the memory. A large query succeeds only if that rule ends. */
    const char *large = "count_over_time(vector(time())[7d:1s])";
    struct memory_reservation rule = { .policy = memory, .class = MEMORY_RULES };
    assert_true(memory_reserve(&rule, 40 << 20));
    assert_int_equal(instant_query_error(st, "sum(rate(x[1m]))", memory, /*stop=*/NULL), ERR_NONE);
    assert_int_equal(instant_query_error(st, large, memory, /*stop=*/NULL), ERR_LIMIT);
    f.released_in_sleep = &rule;
    assert_int_equal(instant_query_error(st, large, memory, /*stop=*/NULL), ERR_NONE);
    assert_int_equal(memory_get_usage(memory).used_bytes, 0);
    memory_policy_free(memory);
    memory_storage_free(st);
}

struct canceller {
    struct memory_policy *memory;
    _Atomic int stop;
};

/* Cancels the query once its memory use has grown. */
static void *cancel_after_growth(void *arg)
{
    struct canceller *l = arg;
    while (memory_get_usage(l->memory).used_bytes < (size_t)8 << 20)
        sched_yield();
    atomic_store(&l->stop, PROMQL_CANCELLED);
    return NULL;
}

/* GROWING builds a label of at least 1 MiB for each series. A second thread cancels the query when
 * it has used 8 MiB. */
static void query_with_growing_labels_stops_when_cancelled(void **state)
{
    (void)state;
    struct storage *st = filled_storage(/*series=*/500, /*samples=*/100);
    struct fake_memory f = { 0 };
    struct canceller l = { .memory = fake_memory_policy(&f, 2 * PROMQL_MEMORY_MAX) };
    pthread_t thread;
    assert_int_equal(pthread_create(&thread, NULL, cancel_after_growth, &l), 0);
    assert_int_equal(instant_query_error(st, GROWING, l.memory, &l.stop), ERR_CANCELLED);
    pthread_join(thread, NULL);
    memory_policy_free(l.memory);
    memory_storage_free(st);
}

/* ---- Fast paths over all steps ---- */

/* Returns a storage with counter resets, NaNs and infinities. Series 0 to 2 have the same
 * timestamps. Series 3 has different ones, with gaps. */
static struct storage *irregular_storage(struct rng *rng)
{
    struct storage *st = memory_storage_new();
    struct appender *ap;
    struct err err = { 0 };
    assert_true(storage_appender(st, NULL, &ap, &err));
    static const char *const names[] = { "a", "b", "c", "d" };
    for (size_t s = 0; s < ARRAY_LEN(names); s++) {
        struct label v[2] = { { STR("__name__"), STR("x_total") }, { STR("i"), str_c(names[s]) } };
        struct labels ls = { v, 2 };
        series_ref ref = 0;
        double value = 0;
        for (size_t i = 0; i < 200; i++) {
            if (s == 3 && rng_below(rng, 4) == 0)
                continue;
            value = rng_below(rng, 20) == 0 ? 0 : value + (double)rng_below(rng, 10);
            double shown = s == 2 && rng_below(rng, 5) == 0
                               ? (rng_below(rng, 2) ? (double)NAN : -(double)INFINITY)
                               : value;
            int64_t t = (int64_t)i * 1000 + (s == 3 ? (int64_t)rng_below(rng, 300) : 7);
            assert_int_equal(append_sample(ap, &ref, &ls, t, shown), APPEND_OK);
        }
    }
    assert_true(append_commit(ap, &err));
    return st;
}
static struct promql_result *run_over(struct storage *st, const struct promql_expr *e,
                                      int64_t start, int64_t end, int64_t step)
{
    struct err err = { 0 };
    struct promql_result *r;
    const struct promql_run run = {
        .storage = st, .start_ms = start, .end_ms = end, .step_ms = step, .is_range = true
    };
    assert_true(promql_run(e, &run, &r, &err));
    return r;
}

/* Finds the value at t of the series with these labels. Returns false if there is none. */
static bool value_at(const struct promql_result *r, struct labels ls, int64_t t, double *v)
{
    for (size_t k = 0; k < r->n; k++)
        for (size_t i = 0; labels_eq(r->series[k].labels, ls) && i < r->series[k].n; i++)
            if (r->series[k].t[i] == t) {
                *v = r->series[k].v[i];
                return true;
            }
    return false;
}

/* Evaluates each query over a whole range and then one step at a time, on series with resets, gaps
 * and NaNs. Both must give the same samples, bit for bit except for NaNs. */
static void range_query_steps_equal_instant_queries(void **state)
{
    (void)state;
    static const char *const queries[] = {
        "rate(x_total[7s])",
        "increase(x_total[30s])",
        "delta(x_total[5s])",
        "max_over_time(x_total[9s])",
        "min_over_time(x_total[40s])",
        "count_over_time(x_total[3s])",
        "last_over_time(x_total[3s])",
        "sum_over_time(x_total[8s])",
        "rate(x_total[10s] @ 100)",
        "increase(x_total[20s] offset 30s)",
        "sum(x_total)",
        "quantile(0.3, x_total)",
        "quantile_over_time(0.7, x_total[20s])",
        "max(rate(x_total[9s]))",
        "avg by (i) (x_total)",
        "resets(x_total[50s])",
        "max_over_time(rate(x_total[5s])[20s:3s])",
        "irate(x_total[9s])",
        "idelta(x_total[9s])",
    };
    struct rng rng;
    rng_seed(&rng, 5);
    struct storage *st = irregular_storage(&rng);
    for (size_t q = 0; q < ARRAY_LEN(queries); q++) {
        struct err err = { 0 };
        struct promql_expr *e = promql_parse(str_c(queries[q]), 0, &err);
        struct promql_result *whole = run_over(st, e, 500, 240500, 1700);
        size_t cells = 0, alone = 0;
        for (size_t k = 0; k < whole->n; k++)
            cells += whole->series[k].n;
        for (int64_t t = 500; t <= 240500; t += 1700) {
            struct promql_result *one = run_over(st, e, t, t, 1700);
            for (size_t k = 0; k < one->n; k++, alone++) {
                double v;
                assert_true(value_at(whole, one->series[k].labels, t, &v));
                if (!isnan(v) || !isnan(one->series[k].v[0]))
                    assert_memory_equal(&v, &one->series[k].v[0], sizeof v);
            }
            promql_result_free(one);
        }
        assert_int_equal(cells, alone);
        assert_true(cells > 50);
        promql_result_free(whole);
        promql_expr_free(e);
    }
    memory_storage_free(st);
}

static double sorted_quantile(double q, double *v, size_t n)
{
    for (size_t i = 1; i < n; i++) /* NaN sorts first. */
        for (size_t k = i; k > 0 && (isnan(v[k]) ? !isnan(v[k - 1]) : v[k] < v[k - 1]); k--) {
            double t = v[k];
            v[k] = v[k - 1];
            v[k - 1] = t;
        }
    double rank = q * (double)(n - 1), low = floor(rank);
    size_t lo = (size_t)low, hi = lo + 1 < n ? lo + 1 : n - 1;
    return v[lo] * (1 - (rank - low)) + v[hi] * (rank - low);
}
static void promql_quantile_by_selection_matches_sorting(void **state)
{
    (void)state;
    struct rng rng;
    rng_seed(&rng, 6);
    for (size_t round = 0; round < 20000; round++) {
        double v[40], sorted[40];
        size_t n = 1 + rng_below(&rng, ARRAY_LEN(v)), kinds = 1 + rng_below(&rng, 50);
        for (size_t i = 0; i < n; i++)
            v[i] = sorted[i] =
                rng_below(&rng, 10) == 0 ? (double)NAN : (double)rng_below(&rng, kinds);
        double q = (double)rng_below(&rng, 101) / 100, want = sorted_quantile(q, sorted, n),
               got = math_quantile(q, v, n);
        assert_true(want == got || (isnan(want) && isnan(got)));
    }
}

/* Puts a decrease, and then a NaN, at each position of an array of zeros. scan_decrease() returns
 * the start of a block that contains the decrease, or n if there is none. A NaN is no decrease. */
static void sample_scans_find_decreases_and_nans_at_any_position(void **state)
{
    (void)state;
    double v[40] = { 0 };
    for (size_t n = 1; n <= ARRAY_LEN(v); n++) {
        assert_int_equal(scan_decrease(v, 1, n), n);
        assert_false(scan_has_nan(v, n));
        for (size_t at = 0; at < n; at++) {
            v[at] = -1;
            for (size_t from = 1; at && from <= at; from++) {
                size_t found = scan_decrease(v, from, n);
                assert_true(found <= at && at < found + SCAN_BLOCK && found >= from);
            }
            v[at] = (double)NAN;
            assert_true(scan_has_nan(v, n));
            assert_int_equal(scan_decrease(v, 1, n), n);
            v[at] = 0;
        }
    }
}

/* Both counters reset at 2m and 5m. `smoothed` interpolates at the edges of the range, and
 * `anchored` takes the last sample at or before each edge. In the first case, c is 15 at 30s and
 * 27.5 at 3m30s, and the reset loses 20, so the increase is 27.5 - 15 + 20. */
static void promql_anchored_and_smoothed_ranges_detect_resets(void **state)
{
    (void)state;
    script(
        "load 1m\n  c 10 20 5 15 40 4\n"
        "  h {{count:4 sum:8 buckets:[4]}} {{count:12 sum:16 buckets:[12]}} {{count:2 sum:4 "
        "buckets:[2]}}"
        " {{count:10 sum:12 buckets:[10]}} {{count:20 sum:40 buckets:[20]}} {{count:4 sum:4 "
        "buckets:[4]}}\n\n"
        "eval instant at 3m30s increase(c[3m] smoothed)\n  {} 32.5\n\n"
        "eval instant at 4m30s increase(c[3m] smoothed)\n  {} 39.5\n\n"
        "eval instant at 3m increase(c[2m] smoothed)\n  {} 15\n\n"
        "eval instant at 3m30s delta(c[3m] smoothed)\n  {} 12.5\n\n"
        "eval instant at 5m rate(c[200s] anchored)\n  {} 0.22\n\n"
        "eval instant at 3m30s resets(c[2m] anchored)\n  {} 1\n\n"
        "eval instant at 3m30s changes(c[2m] anchored)\n  {} 2\n\n"
        "eval instant at 7m changes(c[1m] anchored)\n\n"
        "eval instant at 3m30s c[2m] smoothed\n  expect range vector from 90s to 210s step 30s\n  "
        "c 12.5 5 _ 15 27.5\n\n"
        "eval instant at 3m30s c[2m] anchored\n  expect range vector from 90s to 210s step 30s\n  "
        "c 20 5 _ 15 15\n\n"
        "eval instant at 3m30s increase(h[3m] smoothed)\n  {} {{count:19 sum:30 buckets:[19]}}\n\n"
        "eval instant at 4m30s increase(h[3m] smoothed)\n  {} {{count:21 sum:40 buckets:[21]}}\n\n"
        "eval instant at 5m rate(h[256s] anchored)\n  {} {{count:0.125 sum:0.203125 "
        "buckets:[0.125]}}\n\n"
        "eval instant at 3m30s resets(h[2m] anchored)\n  {} 1\n\n"
        "eval instant at 30s h smoothed\n  h {{count:8 sum:12 buckets:[8]}}\n\n"
        "eval instant at 90s h smoothed\n  h {{count:1 sum:2 buckets:[1]}}\n\n"
        "eval instant at 6m h smoothed\n  h {{count:4 sum:4 buckets:[4]}}\n\n");
}

/* Runs the query over a series `x` whose label `l` has the given size, and returns the error text.
 */
static const char *error_with_label_size(const char *query, size_t bytes)
{
    static struct err err;
    struct storage *st = memory_storage_new();
    struct appender *ap;
    struct promql_result *r;
    struct buf value = { 0 };
    buf_fill(&value, 'v', bytes);
    const struct label v[] = { { STR("__name__"), STR("x") }, { STR("l"), buf_view(&value) } };
    assert_true(storage_appender(st, NULL, &ap, &err));
    assert_int_equal(append_sample(ap, &(series_ref){ 0 }, &(struct labels){ v, 2 }, 0, 1),
                     APPEND_OK);
    assert_true(append_commit(ap, &err));
    struct promql_expr *e = promql_parse(str_c(query), 0, &err);
    bool ok = promql_run(e, &(struct promql_run){ .storage = st }, &r, &err);
    promql_result_free(r);
    promql_expr_free(e);
    memory_storage_free(st);
    buf_deinit(&value);
    return ok ? "" : err.text;
}

/* The second argument is the size of label l. Four copies of 4 MiB with separators exceed 16
 * MiB. */
static void promql_rejects_oversized_label_values(void **state)
{
    (void)state;
    assert_string_equal(
        error_with_label_size("label_join(x, 'l', '--', 'l', 'l', 'l', 'l')", 4 << 20),
        "a label value needs more than 16777216 bytes");
    assert_string_equal(
        error_with_label_size("label_replace(x, 'l', '', 'l', '(a|bc){500}')", 1 << 20),
        "a label value of 1048576 bytes is too long for the regular expression of label_replace()");
}

static void query_result_holds_reserved_memory_and_reports_timings(void **state)
{
    struct storage *st = filled_storage(/*series=*/1, /*samples=*/1);
    struct fake_memory f = { 0 };
    struct memory_policy *memory = fake_memory_policy(&f, PROMQL_MEMORY_MAX);
    struct promql_result *r;
    struct err err = { 0 };
    struct promql_expr *e = promql_parse(STR("x"), 0, &err);
    (void)state;
    assert_true(promql_run(
        e, &(struct promql_run){ .storage = st, .is_range = true, .memory = memory }, &r, &err));
    assert_true(r->n == 1 && r->stats.steps_count == 1 && !r->stats.per_step);
    assert_true(r->memory.bytes > 0 && r->memory.bytes == memory_get_usage(memory).used_bytes);
    assert_true(r->stats.eval_s >= r->stats.inner_s && r->stats.eval_s >= r->stats.prepare_s);
    promql_result_free(r);
    assert_int_equal(memory_get_usage(memory).used_bytes, 0);
    memory_policy_free(memory);
    promql_expr_free(e);
    memory_storage_free(st);
}

static void promql_test_eval_is_limited_to_64_expectations(void **state)
{
    struct buf text = { 0 }, report = { 0 };
    struct testscript_counts counts = { 0 };
    struct err err = { 0 };
    (void)state;
    buf_c(&text, "eval instant at 0 (\n");
    for (int i = 0; i < 64; i++)
        buf_c(&text, "expect fail\n");
    script(text.p);
    buf_c(&text, "expect fail\n");
    assert_false(testscript_run(buf_view(&text), &report, &counts, &err));
    assert_string_equal(err.text, "line 66: more than 64 expectations");
    buf_deinit(&text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(rate_extrapolates_to_edge_within_threshold),
        cmocka_unit_test(range_selector_excludes_its_start),
        cmocka_unit_test(increase_keeps_small_resets_after_a_very_large_one),
        cmocka_unit_test(promql_start_timestamps_act_as_zero_samples),
        cmocka_unit_test(promql_anchored_range_uses_samples_at_edges),
        cmocka_unit_test(promql_fill_modifier_replaces_missing_series),
        cmocka_unit_test(info_function_joins_on_identifying_labels),
        cmocka_unit_test(promql_duration_expressions_evaluate_to_seconds),
        cmocka_unit_test(duplicate_label_sets_fail_the_query),
        cmocka_unit_test(promql_test_script_reports_wrong_expectations),
        cmocka_unit_test(promql_test_matches_warning_with_or_without_position),
        cmocka_unit_test(absent_omits_labels_with_negative_matchers),
        cmocka_unit_test(shared_memory_budget_limits_all_but_small_queries),
        cmocka_unit_test(query_with_growing_labels_stops_when_cancelled),
        cmocka_unit_test(query_over_resource_limit_fails),
        cmocka_unit_test(range_query_steps_equal_instant_queries),
        cmocka_unit_test(promql_quantile_by_selection_matches_sorting),
        cmocka_unit_test(sample_scans_find_decreases_and_nans_at_any_position),
        cmocka_unit_test(promql_anchored_and_smoothed_ranges_detect_resets),
        cmocka_unit_test(promql_rejects_oversized_label_values),
        cmocka_unit_test(query_result_holds_reserved_memory_and_reports_timings),
        cmocka_unit_test(promql_test_eval_is_limited_to_64_expectations),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
