/* Tests 5-minute and 1-hour windows against values calculated by hand. */
#include "longterm/downsample/downsample.h"

#include "base/bytes.h"
#include "base/mem.h"
#include "model/sample.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <float.h>
#include <math.h>
#include <cmocka.h>

#define MINUTE INT64_C(60000)

struct fixture {
    struct arena arena;
    struct chunk_list in, out;
    struct downsampler d;
    struct columns c;
};

/* Prepares downsampling from resolution from_ms, which is 0 for raw samples, to resolution
 * to_ms. */
static void begin(struct fixture *f, int64_t from_ms, int64_t to_ms)
{
    *f = (struct fixture){ .d = { .from_ms = from_ms, .to_ms = to_ms } };
    arena_init(&f->arena, ARENA_NO_LIMIT);
    f->in.arena = f->out.arena = &f->arena;
}

static void end(struct fixture *f)
{
    downsampler_deinit(&f->d);
    columns_deinit(&f->c);
    chunk_list_deinit(&f->in);
    chunk_list_deinit(&f->out);
    arena_deinit(&f->arena);
}

static void add_input_chunks(struct fixture *f, const struct raw_sample *v, size_t n)
{
    struct raw_samples samples = { 0 };
    struct err err;
    for (size_t i = 0; i < n; i++)
        raw_samples_push(&samples, &v[i]);
    assert_true(raw_encode(&samples, RAW_MERGE_LIMITS, chunk_list_add, &f->in, &err));
    raw_samples_deinit(&samples);
}

static void run(struct fixture *f)
{
    struct err err = { 0 };
    if (!downsample_series(&f->d, &f->in, &f->out, &err))
        fail_msg("%s", err.text);
}

/* Checks that aggregate `a` of an output chunk has exactly the n timestamps t and values v. */
static void expect_aggregate(struct fixture *f, size_t chunk, enum aggregate a, const int64_t *t,
                             const double *v, size_t n)
{
    struct aggr_chunk c;
    struct err err;
    columns_reset(&f->c);
    assert_true(chunk < f->out.n);
    assert_true(f->out.v[chunk].encoding == CHUNK_AGGR);
    assert_true(aggr_chunk_decode(f->out.v[chunk].bytes, &c, &err));
    assert_true(aggr_part_read(&c.parts[a], &f->c, &err));
    assert_int_equal(f->c.n, n);

    for (size_t i = 0; i < n; i++)
        if (f->c.t[i] != t[i] || f->c.v[i] != v[i])
            fail_msg("aggregate %d, point %zu: %lld %g, not %lld %g", (int)a, i,
                     (long long)f->c.t[i], f->c.v[i], (long long)t[i], v[i]);
}

static struct raw_sample at(int64_t t, double v)
{
    return (struct raw_sample){ .t = t, .v = f64_bits(v) };
}

/* NaN and stale samples are dropped, so the first window has 4, 7 and 2, and the second has 3. A
 * window's timestamp is its last millisecond, except that the last window ends at its last
 * sample. */
static void raw_samples_downsample_to_5m_aggregates(void **state)
{
    (void)state;
    struct fixture f;
    const struct raw_sample raw[] = {
        at(MINUTE, 4),     at(2 * MINUTE, 7),  at(3 * MINUTE, f64_from_bits(STALE_NAN_BITS)),
        at(4 * MINUTE, 2), /* A counter reset. */
        at(6 * MINUTE, 3), at(7 * MINUTE, NAN)
    };
    const int64_t windows[] = { 5 * MINUTE - 1, 6 * MINUTE },
                  counter[] = { MINUTE, 5 * MINUTE - 1, 6 * MINUTE, 6 * MINUTE };

    begin(&f, 0, 5 * MINUTE);
    add_input_chunks(&f, raw, ARRAY_LEN(raw));
    run(&f);
    assert_int_equal(f.out.n, 1);
    assert_true(f.out.v[0].mint == windows[0]);
    assert_true(f.out.v[0].maxt == windows[1]);

    expect_aggregate(&f, /*chunk=*/0, AGGR_COUNT, windows, (const double[]){ 3, 1 }, 2);
    expect_aggregate(&f, /*chunk=*/0, AGGR_SUM, windows, (const double[]){ 13, 3 }, 2);
    expect_aggregate(&f, /*chunk=*/0, AGGR_MIN, windows, (const double[]){ 2, 3 }, 2);
    expect_aggregate(&f, /*chunk=*/0, AGGR_MAX, windows, (const double[]){ 7, 3 }, 2);

    /* The counter has the first raw value, the total of each window corrected for the reset (7 + 2
     * and 7 + 3), and the last raw value. */
    expect_aggregate(&f, /*chunk=*/0, AGGR_COUNTER, counter, (const double[]){ 4, 9, 10, 3 }, 4);
    end(&f);
}

/* A counter has one sample per minute for three hours: 0 to 99, and after a reset 0 to 79. It is
 * downsampled to 5 minutes, and the result to 1 hour. */
static void aggregates_of_5m_downsample_to_1h(void **state)
{
    (void)state;
    struct fixture raw, f;
    struct raw_sample v[180];
    for (int i = 0; i < 180; i++)
        v[i] = at(i * MINUTE, i % 100);
    begin(&raw, 0, 5 * MINUTE);
    add_input_chunks(&raw, v, ARRAY_LEN(v));
    run(&raw);
    begin(&f, 5 * MINUTE, 60 * MINUTE);
    struct err err;
    for (size_t i = 0; i < raw.out.n; i++)
        assert_true(chunk_list_add(&f.in, &raw.out.v[i], &err));
    run(&f);
    const int64_t windows[] = { 60 * MINUTE - 1, 120 * MINUTE - 1, 179 * MINUTE };
    const int64_t counter[] = { 0, windows[0], windows[1], windows[2], windows[2] };
    assert_int_equal(f.out.n, 1);

    expect_aggregate(&f, /*chunk=*/0, AGGR_COUNT, windows, (const double[]){ 60, 60, 60 }, 3);
    expect_aggregate(&f, /*chunk=*/0, AGGR_MIN, windows, (const double[]){ 0, 0, 20 }, 3);
    expect_aggregate(&f, /*chunk=*/0, AGGR_MAX, windows, (const double[]){ 59, 99, 79 }, 3);

    /* The first and last points are raw values. After the reset, the totals are 99 + 19 and 99 +
     * 79. */
    expect_aggregate(&f, /*chunk=*/0, AGGR_COUNTER, counter,
                     (const double[]){ 0, 59, 118, 178, 79 }, 5);
    end(&raw);
    end(&f);
}

/* Thanos also reports DBL_MAX as the minimum of a window that contains only +Inf. */
static void downsampled_minimum_of_positive_infinity_is_max_double(void **state)
{
    (void)state;
    struct fixture f;
    const struct raw_sample raw[] = { at(MINUTE, INFINITY) };
    begin(&f, 0, 5 * MINUTE);
    add_input_chunks(&f, raw, 1);
    run(&f);
    expect_aggregate(&f, /*chunk=*/0, AGGR_MIN, (const int64_t[]){ MINUTE },
                     (const double[]){ DBL_MAX }, 1);
    end(&f);
}

/* The 800 windows need several chunks. No window may appear in two of them. */
static void long_downsampled_series_is_cut_between_windows(void **state)
{
    (void)state;
    enum { N = 4000 };
    struct fixture f;
    struct raw_sample *v = mem_alloc_array(N, sizeof *v);
    for (int i = 0; i < N; i++)
        v[i] = at(i * MINUTE, 1);
    begin(&f, 0, 5 * MINUTE);
    add_input_chunks(&f, v, N);
    run(&f);
    assert_true(f.out.n > 3);

    for (size_t i = 1; i < f.out.n; i++)
        assert_true(f.out.v[i].mint / (5 * MINUTE) > f.out.v[i - 1].maxt / (5 * MINUTE));
    mem_free(v);
    end(&f);
}

static struct raw_sample histogram(struct arena *arena, int64_t t, uint64_t n, double threshold)
{
    static const struct histogram_span spans[] = { { 0, 2 } };
    struct int_histogram *h = ARENA_NEW(arena, struct int_histogram);
    int64_t *deltas = arena_alloc_array(arena, 2, sizeof *deltas);
    deltas[0] = (int64_t)n; /* n in the first bucket, 2n in the second */
    deltas[1] = (int64_t)n;
    *h = (struct int_histogram){ .schema = 1,
                                 .zero_threshold = threshold,
                                 .count = 3 * n,
                                 .sum = (double)n,
                                 .positive = { spans, 1, deltas, 2 } };
    return (struct raw_sample){ .t = t, .h = h };
}

static double last_count(struct fixture *f, size_t chunk, enum aggregate a)
{
    struct aggr_chunk c;
    struct err err;
    columns_reset(&f->c);
    assert_true(aggr_chunk_decode(f->out.v[chunk].bytes, &c, &err));
    assert_true(aggr_part_read(&c.parts[a], &f->c, &err));
    assert_true(f->c.hn > 0);
    return f->c.h[f->c.hn - 1]->count;
}

/* Twelve histograms, one per minute, have the counts 3, 6, ..., 36. The zero threshold changes at
 * minute 6, which starts a second chunk. The last window of chunk 0 has only the count 18, and that
 * of chunk 1 has 33 and 36. */
static void downsampled_histograms_have_sum_and_running_total(void **state)
{
    (void)state;
    struct fixture f, hour;
    struct err err;
    begin(&f, 0, 5 * MINUTE);
    struct raw_sample raw[12];
    for (int i = 0; i < 12; i++) /* grows by 3 a minute; the zero bucket changes in the middle */
        raw[i] = histogram(&f.arena, i * MINUTE, (uint64_t)i + 1, i < 6 ? 0.001 : 0.002);
    add_input_chunks(&f, raw, ARRAY_LEN(raw));
    run(&f);
    assert_int_equal(f.out.n, 2);

    expect_aggregate(&f, /*chunk=*/0, AGGR_COUNT, (const int64_t[]){ 5 * MINUTE - 1, 5 * MINUTE },
                     (const double[]){ 5, 1 }, 2);
    assert_true(last_count(&f, /*chunk=*/0, AGGR_COUNTER) == 18);
    assert_true(last_count(&f, /*chunk=*/0, AGGR_SUM) == 18);
    assert_true(last_count(&f, /*chunk=*/1, AGGR_COUNTER) == 36);
    assert_true(last_count(&f, /*chunk=*/1, AGGR_SUM) == 33 + 36);

    /* At 1-hour resolution, the six histograms of the first chunk form one window. */
    begin(&hour, 5 * MINUTE, 60 * MINUTE);
    for (size_t i = 0; i < f.out.n; i++)
        assert_true(chunk_list_add(&hour.in, &f.out.v[i], &err));
    run(&hour);
    assert_int_equal(hour.out.n, 2);

    expect_aggregate(&hour, 0, AGGR_COUNT, (const int64_t[]){ 5 * MINUTE }, (const double[]){ 6 },
                     1);
    assert_true(last_count(&hour, 0, AGGR_SUM) == 3 * (1 + 2 + 3 + 4 + 5 + 6));
    end(&f);
    end(&hour);
}

static void expect_error_and_clean_up(struct fixture *f, const char *why)
{
    struct err err = { 0 };
    assert_false(downsample_series(&f->d, &f->in, &f->out, &err));
    assert_non_null(strstr(err.text, why));
    end(f);
}

static void invalid_downsampling_input_is_rejected(void **state)
{
    (void)state;
    struct fixture f;
    struct buf bytes = { 0 };
    struct err err;

    /* The second raw chunk is older than the first. */
    begin(&f, 0, 5 * MINUTE);
    add_input_chunks(&f, &(struct raw_sample){ .t = 9 * MINUTE }, 1);
    add_input_chunks(&f, &(struct raw_sample){ .t = 1 * MINUTE }, 1);
    expect_error_and_clean_up(&f, "overlap");

    /* The only input is an aggregate chunk with a float sum and a histogram counter. */
    begin(&f, 5 * MINUTE, 60 * MINUTE);
    add_input_chunks(&f, &(struct raw_sample){ .t = MINUTE }, 1);
    add_input_chunks(&f, &(struct raw_sample){ .t = MINUTE, .fh = &(struct float_histogram){ 0 } },
                     1);
    aggr_chunk_encode(
        &(struct aggr_chunk){
            .parts = { [AGGR_SUM] = { f.in.v[0].encoding, f.in.v[0].bytes },
                       [AGGR_COUNTER] = { f.in.v[1].encoding, f.in.v[1].bytes } } },
        &bytes);
    f.in.n = 0;
    assert_true(chunk_list_add(
        &f.in, &(struct encoded_chunk){ .encoding = CHUNK_AGGR, .bytes = buf_view(&bytes) }, &err));
    expect_error_and_clean_up(&f, "mixes floats and histograms");
    buf_deinit(&bytes);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(raw_samples_downsample_to_5m_aggregates),
        cmocka_unit_test(aggregates_of_5m_downsample_to_1h),
        cmocka_unit_test(downsampled_minimum_of_positive_infinity_is_max_double),
        cmocka_unit_test(long_downsampled_series_is_cut_between_windows),
        cmocka_unit_test(downsampled_histograms_have_sum_and_running_total),
        cmocka_unit_test(invalid_downsampling_input_is_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
