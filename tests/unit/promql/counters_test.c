/* Tests rate() and increase() over the summaries of tsdb/block/counter_cache.h. The expected
 * results and statistics are those of plain evaluation, which decodes every sample. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "lib/memfs.h"
#include "promql/promql.h"
#include "tsdb/block/counter_cache.h"
#include "tsdb/db_int.h"

#define STEP_MS INT64_C(1000)
#define END_MS  (TICKS * STEP_MS)

enum { TICKS = 2400, BLOCK_TICKS = 240 };
enum kind { FLOATS, HISTOGRAMS, FLOATS_THEN_HISTOGRAMS, KINDS };
static const char *const names[KINDS] = { "floats_total", "histograms", "mixed" };

struct fixture {
    struct memfs *fs;
    struct counter_cache *cache;
    struct tsdb *db;
    struct rng rng;
};

static int64_t random_below(struct fixture *f, int64_t n)
{
    return (int64_t)rng_below(&f->rng, (uint64_t)n);
}

/* Appends h, or its sum if the series has floats at that time. */
static void append(struct fixture *f, enum kind kind, int64_t t, const struct int_histogram *h)
{
    const struct labels labels = { &(struct label){ STR("__name__"), str_c(names[kind]) }, 1 };
    const bool is_float = kind == FLOATS || (kind == FLOATS_THEN_HISTOGRAMS && t < END_MS / 3);
    struct appender *appender;
    struct err err = { 0 };
    series_ref ref = 0;
    assert_true(storage_appender(tsdb_storage(f->db), NULL, &appender, &err));
    assert_int_equal(is_float ? append_sample(appender, &ref, &labels, t, h->sum)
                              : append_histogram(appender, &ref, &labels, t, h, NULL),
                     APPEND_OK);
    assert_true(append_commit(appender, &err));
}

/* Writes counters with rare resets, gaps, staleness markers and schema changes. */
static struct fixture open_counter_fixture(uint64_t seed, size_t cache_bytes)
{
    struct fixture f = { .fs = memfs_new(), .cache = counter_cache_new(cache_bytes) };
    const struct tsdb_options options = { .fs = memfs_fs(f.fs),
                                          .dir = STR("d"),
                                          .block_ms = BLOCK_TICKS * STEP_MS,
                                          .block_max_ms = 3 * BLOCK_TICKS * STEP_MS,
                                          .out_of_order_ms = END_MS,
                                          .counters = f.cache };
    struct err err = { 0 };
    assert_true(tsdb_open(&options, END_MS, &f.db, &err));
    rng_seed(&f.rng, seed);

    enum { RESET, BUCKET_RESET, GAP, STALE, SCHEMA, EVENTS = 600 };
    int64_t low = 0, high = 0;
    int32_t schema = 2;
    for (int64_t t = 0; t < END_MS; t += STEP_MS) {
        const int64_t event = random_below(&f, EVENTS);
        if (event == GAP)
            t += random_below(&f, 100) * STEP_MS;
        if (event == SCHEMA)
            schema = 3 - schema;
        if (event == RESET || event == BUCKET_RESET) {
            high = event == RESET ? 0 : high + low;
            low = 0;
        }
        low += random_below(&f, 3);
        high += random_below(&f, 5000);

        int64_t deltas[] = { low, high - low };
        const struct histogram_span span = { 1, 2 };
        struct int_histogram h = { .schema = schema,
                                   .count = (uint64_t)(low + high),
                                   .sum = (double)low,
                                   .positive = { &span, 1, deltas, 2 } };
        if (event == STALE)
            h = (struct int_histogram){ .sum = f64_from_bits(STALE_NAN_BITS) };
        for (enum kind kind = 0; kind < KINDS; kind++)
            append(&f, kind, t, &h);
    }
    tsdb_maintain(f.db, END_MS, NULL);
    return f;
}

static void finish(struct fixture *f)
{
    tsdb_close(f->db);
    counter_cache_free(f->cache);
    memfs_free(f->fs);
}

/* Runs the query and writes its text, sample count, warning count and first value, for
 * comparison. */
static void write_result(struct buf *out, const struct promql_expr *expr, struct promql_run run)
{
    struct promql_result *result;
    struct err err = { 0 };
    assert_true(promql_run(expr, &run, &result, &err));
    buf_printf(out, "%.*s: %zu read, %zu warnings, ", STR_ARG(promql_text(expr)),
               (size_t)result->stats.samples_total, result->warnings.n);
    if (result->n && result->series[0].hn)
        promql_write_histogram(out, result->series[0].h[0]);
    else if (result->n)
        promql_write_value(out, result->series[0].v[0]);
    buf_byte(out, '\0');
    promql_result_free(result);
}

/* Runs 100 random rate() and increase() queries with and without optimizations, and checks that
 * they agree. This also fills the cache with summaries. */
static void compare_random_queries(struct fixture *f)
{
    static const char *const calls[] = { "(rate", "(increase", "histogram_count(rate" };
    for (int i = 0; i < 100; i++) {
        /* Half of the ranges start at the edge of a block, or next to it. */
        int64_t start = random_below(f, TICKS) * STEP_MS;
        if (i % 2)
            start =
                (random_below(f, TICKS / BLOCK_TICKS) * BLOCK_TICKS - random_below(f, 3)) * STEP_MS;
        const int64_t range_ms = 1 + random_below(f, END_MS);

        struct buf text = { 0 }, actual = { 0 }, expected = { 0 };
        struct err err = { 0 };
        buf_printf(&text, "%s(%s[%dms]))", calls[i % 3], names[random_below(f, KINDS)],
                   (int)range_ms);
        struct promql_expr *expr = promql_parse(buf_view(&text), 0, &err);
        assert_non_null(expr);

        struct promql_run run = { .storage = tsdb_storage(f->db),
                                  .start_ms = start + range_ms,
                                  .end_ms = start + range_ms };
        write_result(&actual, expr, run);
        run.unoptimized = true;
        write_result(&expected, expr, run);
        assert_string_equal(actual.p, expected.p);

        promql_expr_free(expr);
        buf_deinit(&text);
        buf_deinit(&actual);
        buf_deinit(&expected);
    }
}

/* Reads a whole series and returns the number of samples that the storage omits. */
static size_t count_omitted(struct fixture *f, enum kind kind)
{
    struct arena arena;
    struct matchers matchers;
    struct querier *querier;
    struct series_set *set;
    struct series *series;
    struct columns samples = { 0 };
    struct err err = { 0 };
    size_t omitted = 0;
    arena_init(&arena, ARENA_NO_LIMIT);
    assert_true(promql_parse_selector(&arena, str_c(names[kind]), &matchers, &err));
    assert_true(storage_querier(tsdb_storage(f->db), &arena, 0, END_MS, &querier, &err));
    assert_true(querier_select(querier, &matchers, NULL, &set, &err));
    assert_true(series_set_next(set, &series, &err));
    assert_true(series_read_counter(series, 0, END_MS, &samples, &omitted, &err));

    columns_deinit(&samples);
    querier_close(querier);
    matchers_deinit(&matchers);
    arena_deinit(&arena);
    return omitted;
}

static void summaries_give_the_results_of_all_samples(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 6; seed++) {
        struct fixture f = open_counter_fixture(seed, /*cache_bytes=*/SIZE_MAX);
        compare_random_queries(&f);
        finish(&f);
    }
}

/* The first queries cache summaries. An out-of-order zero then adds a reset to the middle of each
 * series, and the results must still equal those of plain evaluation. */
static void late_samples_count_after_a_summary_was_made(void **state)
{
    (void)state;
    struct fixture f = open_counter_fixture(/*seed=*/7, /*cache_bytes=*/SIZE_MAX);
    compare_random_queries(&f);
    for (enum kind kind = 0; kind < KINDS; kind++)
        append(&f, kind, END_MS / 2 + 1, &(struct int_histogram){ .schema = 2 });
    compare_random_queries(&f);
    finish(&f);
}

/* The first queries cache summaries. After a deletion from one block, the results must still equal
 * those of plain evaluation. */
static void deletions_count_after_a_summary_was_made(void **state)
{
    (void)state;
    struct fixture f = open_counter_fixture(/*seed=*/8, /*cache_bytes=*/SIZE_MAX);
    struct arena arena;
    struct matchers all;
    struct err err = { 0 };
    bool changed;
    compare_random_queries(&f);

    arena_init(&arena, ARENA_NO_LIMIT);
    assert_true(promql_parse_selector(&arena, STR("{__name__!=''}"), &all, &err));
    assert_true(block_delete(f.db->blocks[1], &all, END_MS / 2, END_MS, &changed, &err));
    assert_true(changed);
    compare_random_queries(&f);

    matchers_deinit(&all);
    arena_deinit(&arena);
    finish(&f);
}

/* The first read decodes everything and creates summaries, which let later reads omit most samples.
 * They survive three sweeps with reads in between, and are gone after two more without a read. */
static void summaries_last_while_they_are_used(void **state)
{
    (void)state;
    for (enum kind kind = FLOATS; kind <= HISTOGRAMS; kind++) {
        struct fixture f = open_counter_fixture(/*seed=*/9, /*cache_bytes=*/SIZE_MAX);
        assert_int_equal(count_omitted(&f, kind), 0);
        for (int64_t period = 1; period <= 5; period++) {
            tsdb_maintain(f.db, END_MS + period * COUNTER_CACHE_SWEEP_MS, NULL);
            if (period <= 3)
                assert_true(count_omitted(&f, kind) > TICKS / 2);
        }
        assert_int_equal(count_omitted(&f, kind), 0);
        finish(&f);
    }
}

/* A read omits samples only if an earlier read cached a summary. The float series fills the cache,
 * so the histogram series gets a summary only after the cache is cleared. */
static void full_cache_accepts_nothing_until_it_is_cleared(void **state)
{
    (void)state;
    struct fixture f = open_counter_fixture(/*seed=*/10, /*cache_bytes=*/1);
    assert_int_equal(count_omitted(&f, FLOATS), 0);
    assert_int_equal(count_omitted(&f, HISTOGRAMS), 0);
    assert_int_equal(count_omitted(&f, HISTOGRAMS), 0);
    compare_random_queries(&f);

    counter_cache_clear(f.cache);
    assert_int_equal(count_omitted(&f, HISTOGRAMS), 0);
    assert_true(count_omitted(&f, HISTOGRAMS) > 0);
    finish(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(summaries_give_the_results_of_all_samples),
        cmocka_unit_test(late_samples_count_after_a_summary_was_made),
        cmocka_unit_test(deletions_count_after_a_summary_was_made),
        cmocka_unit_test(summaries_last_while_they_are_used),
        cmocka_unit_test(full_cache_accepts_nothing_until_it_is_cleared),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
