/* Tests the streaming of query API responses. The document must be the same wherever the chunk
 * boundaries fall. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "api/prometheus/v1_int.h"

#include "base/json/writer.h"
#include "base/mem.h"

#define CHUNK_BYTES 32768
#define ROW_BYTES   4096 /* A chunk may exceed its size by one batch of points or one label set. */

static struct {
    struct arena arena;
    struct http_request req;
    struct http_response res;
    struct api_v1 v1;
    struct api_call call;
    struct promql_stats final_stats; /* The job's statistics when it ended. */
} fixture;

static void finish(struct api_call *call)
{
    assert_null(call->job);
}

static void ended(struct api_call *call)
{
    fixture.final_stats = call->job->query_stats;
}

/* Resets the fixture for a new request and returns the request's job. */
static struct api_v1_job *begin_call(void)
{
    memset(&fixture, 0, sizeof fixture);
    arena_init(&fixture.arena, ARENA_NO_LIMIT);
    fixture.req.arena = &fixture.arena;
    fixture.call = (struct api_call){
        .req = &fixture.req, .res = &fixture.res, .v1 = &fixture.v1, .finish = finish
    };
    v1_job(&fixture.call)->ended = ended;
    return fixture.call.job;
}

/* Pulls into a chunk that already holds `filled` bytes. Returns the number of bytes added. */
static size_t pull(struct buf *body, size_t filled, bool *done)
{
    struct buf chunk = { 0 };
    buf_printf(&chunk, "%*s", (int)filled, "");
    assert_true(fixture.res.pull(fixture.res.pull_arg, &chunk, done));
    assert_in_range(chunk.n, *done ? 1 : CHUNK_BYTES, CHUNK_BYTES + ROW_BYTES);
    assert_int_equal(chunk.p[chunk.n], 0);
    buf_str(body, str_from(buf_view(&chunk), filled));
    size_t got = chunk.n - filled;
    buf_deinit(&chunk);
    return got;
}

/* Reads the whole body and ends the call. With one_item_per_chunk, each chunk has room for one byte and is
 * preceded by a full chunk. Returns the number of chunks. */
static size_t expect_body(const char *wanted, bool one_item_per_chunk)
{
    struct buf body = { 0 };
    size_t chunks = 0;
    assert_int_equal(fixture.res.status, 200);

    for (bool done = false; !done; chunks++) {
        if (one_item_per_chunk && chunks)
            assert_int_equal(pull(&body, CHUNK_BYTES, &done), 0);
        assert_true(pull(&body, one_item_per_chunk ? CHUNK_BYTES - 1 : 0, &done) > 0);
    }

    fixture.res.pull_end(fixture.res.pull_arg);
    assert_string_equal(body.p, wanted);
    buf_deinit(&body);
    arena_deinit(&fixture.arena);
    return chunks;
}

static struct promql_result *empty_result(enum promql_type type, size_t series)
{
    struct promql_result *result = MEM_NEW(struct promql_result);
    arena_init(&result->arena, ARENA_NO_LIMIT);
    result->type = type;
    result->series = arena_alloc_array(&result->arena, series, sizeof *result->series);
    result->n = series;
    return result;
}

struct shape {
    enum promql_type type;
    size_t series, points, histograms, label_bytes;
    uint32_t times; /* One bit per series selects which of two timestamp arrays it uses. */
};

/* Builds a result whose points are 500 ms apart. Float i is i + 0.25, and histogram i has the sum i. */
static struct promql_result *make_result(const struct shape *shape)
{
    struct promql_result *result = empty_result(shape->type, shape->series);
    const size_t count = shape->points + shape->histograms + 1;
    int64_t *times_ms = arena_alloc_array(&result->arena, count, sizeof *times_ms);
    double *values = arena_alloc_array(&result->arena, count, sizeof *values);
    const struct float_histogram **histograms =
        arena_alloc_array(&result->arena, count, sizeof *histograms);
    struct float_histogram *storage = arena_alloc_array(&result->arena, count, sizeof *storage);

    for (size_t i = 0; i < count; i++) {
        times_ms[i] = 1700000000000 + (int64_t)i * 500;
        values[i] = (double)i + 0.25;
        storage[i].sum = (double)i;
        histograms[i] = &storage[i];
    }

    for (size_t k = 0; k < shape->series; k++) {
        struct label *label = ARENA_NEW(&result->arena, struct label);
        *label = (struct label){ STR("l"), arena_printf(&result->arena, "%*zu",
                                                        (int)(shape->label_bytes + k % 50), k) };
        const bool starts_early = (shape->times >> (k % 32)) & 1;
        const int64_t *times = starts_early ? times_ms : times_ms + 1;
        result->series[k] = (struct promql_series){ .labels = { label, 1 },
                                                    .t = times,
                                                    .v = values,
                                                    .n = shape->points,
                                                    .ht = times_ms + shape->points,
                                                    .h = histograms,
                                                    .hn = shape->histograms,
                                                    .drop_name = false };
    }
    return result;
}

/* Appends the JSON of a series from make_result(), independently of the code under test. */
static void write_expected_series(struct buf *out, const struct promql_series *series,
                                  bool is_matrix)
{
    const char *floats = is_matrix ? ",\"values\":[" : ",\"value\":";
    const char *histograms = is_matrix ? ",\"histograms\":[" : ",\"histogram\":";
    buf_printf(out, "{\"metric\":{\"l\":\"%.*s\"}", STR_ARG(series->labels.v[0].value));
    for (size_t i = 0; i < series->n; i++)
        buf_printf(out, "%s[%lld%s,\"%zu.25\"]%s", i ? "," : floats,
                   (long long)(series->t[i] / 1000), series->t[i] % 1000 ? ".500" : "", i,
                   is_matrix && i + 1 == series->n ? "]" : "");
    for (size_t i = 0; i < series->hn; i++)
        buf_printf(out, "%s[%lld%s,{\"count\":\"0\",\"sum\":\"%zu\"}]%s", i ? "," : histograms,
                   (long long)(series->ht[i] / 1000), series->ht[i] % 1000 ? ".500" : "", i,
                   is_matrix && i + 1 == series->hn ? "]" : "");
    buf_c(out, "}");
}

/* Streams the result, checks the body, and returns the number of chunks. */
static size_t check_result(struct promql_result *result, const struct shape *shape,
                           bool one_item_per_chunk)
{
    struct buf wanted = { 0 };
    buf_printf(&wanted, "{\"status\":\"success\",\"data\":{\"resultType\":\"%s\",\"result\":[",
               shape->type == PROMQL_MATRIX ? "matrix" : "vector");
    for (size_t k = 0; k < result->n; k++) {
        buf_c(&wanted, k ? "," : "");
        write_expected_series(&wanted, &result->series[k], shape->type == PROMQL_MATRIX);
    }

    buf_c(&wanted, "]}}");
    begin_call();
    v1_respond_result(&fixture.call, result);
    size_t chunks = expect_body(wanted.p, one_item_per_chunk);
    buf_deinit(&wanted);
    return chunks;
}

static size_t check_shape(const struct shape *shape, bool one_item_per_chunk)
{
    return check_result(make_result(shape), shape, one_item_per_chunk);
}

/* All four series point to one array of 3000 timestamps, but use 2, 5, 3000 and 1 of them. The JSON
 * must have exactly the points of each series. */
static void series_of_different_lengths_can_share_their_timestamps(void **state)
{
    const struct shape shape = { .type = PROMQL_MATRIX,
                                 .series = 4,
                                 .points = 3000,
                                 .histograms = 0,
                                 .label_bytes = 10,
                                 .times = ~0u };
    struct promql_result *result = make_result(&shape);
    (void)state;

    result->series[0].n = 2;
    result->series[1].n = 5;
    result->series[3].n = 1;
    check_result(result, &shape, /*one_item_per_chunk=*/false);
}

/* Streams results in 32 KiB chunks and compares them with independently written JSON. The sizes
 * vary so that chunks end among floats, histograms and label sets. */
static void http_chunk_boundaries_do_not_change_the_api_response(void **state)
{
    (void)state;
    static const struct shape shapes[] = {
        /* Type, series, floats and histograms per series, label bytes, timestamp selection bits. */
        { PROMQL_MATRIX, 0, 0, 0, 0, 0 },       { PROMQL_MATRIX, 1, 1, 0, 10, 1 },
        { PROMQL_MATRIX, 5, 3000, 0, 10, 22 },  { PROMQL_MATRIX, 5, 3000, 0, 10, 27 },
        { PROMQL_MATRIX, 700, 1, 0, 60, ~0u },  { PROMQL_MATRIX, 2500, 1, 0, 13, 0x55555555 },
        { PROMQL_MATRIX, 300, 3, 0, 997, ~0u }, { PROMQL_MATRIX, 3, 0, 1000, 10, 0 },
        { PROMQL_MATRIX, 200, 2, 2, 300, 7 },   { PROMQL_VECTOR, 1000, 1, 0, 10, 0 },
        { PROMQL_VECTOR, 1000, 0, 1, 10, 0 },
    };
    for (size_t i = 0; i < ARRAY_LEN(shapes); i++)
        check_shape(&shapes[i], /*one_item_per_chunk=*/false);
}

/* The first chunk has the envelope. After that, labels are written with the first float, further
 * floats in batches of 128, and histograms one at a time. */
static void streamed_api_response_advances_unless_chunk_is_full(void **state)
{
    (void)state;
    static const struct {
        struct shape shape;
        size_t chunks;
    } cases[] = {
        /* A shape is: type, series, floats, histograms, label bytes, timestamp selection bits. */
        { { PROMQL_VECTOR, 3, 1, 0, 1, 0 }, 1 + 3 },
        { { PROMQL_MATRIX, 3, 1, 0, 1, 7 }, 1 + 3 },
        { { PROMQL_MATRIX, 3, 129, 0, 1, 3 }, 1 + 3 * 2 },
        { { PROMQL_MATRIX, 3, 130, 0, 1, 3 }, 1 + 3 * 3 },
        { { PROMQL_MATRIX, 2, 0, 3, 1, 0 }, 1 + 2 * (1 + 3) },
        { { PROMQL_MATRIX, 2, 2, 2, 1, 0 }, 1 + 2 * (2 + 2) },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_int_equal(check_shape(&cases[i].shape, /*one_item_per_chunk=*/true),
                         cases[i].chunks);
}

/* Streams a list of three strings and a list of two label sets. expect_body() returns the number of
 * chunks: one for the envelope and one per element. */
static void api_response_list_can_be_split_between_any_elements(void **state)
{
    (void)state;
    static struct str texts[] = { STR_INIT("a"), STR_INIT("\""), STR_INIT("") };
    static const struct label pairs[] = { { STR_INIT("a"), STR_INIT("1") },
                                          { STR_INIT("b"), STR_INIT("2") } };
    struct labels series[] = { { pairs, 2 }, { pairs + 1, 1 } };

    begin_call();
    v1_respond_strs(&fixture.call, (struct strs){ texts, 3 }, false);
    assert_int_equal(expect_body("{\"status\":\"success\",\"data\":[\"a\",\"\\\"\",\"\"]}",
                                 /*one_item_per_chunk=*/true),
                     1 + 3);

    begin_call();
    v1_respond_series(&fixture.call, series, 2, false, NULL);
    assert_int_equal(
        expect_body("{\"status\":\"success\",\"data\":[{\"a\":\"1\",\"b\":\"2\"},{\"b\":\"2\"}]}",
                    /*one_item_per_chunk=*/true),
        1 + 2);
}

static void api_timestamps_have_three_decimals_or_none(void **state)
{
    (void)state;
    struct buf got = { 0 }, wanted = { 0 };
    for (int64_t ms = -2001; ms <= 2001; ms++, buf_reset(&got), buf_reset(&wanted)) {
        v1_write_time(&got, ms);
        buf_printf(&wanted, "%.*f", ms % 1000 ? 3 : 0, (double)ms / 1000);
        assert_string_equal(got.p, wanted.p);
    }

    /* The two extreme values are written one after the other, without a separator. */
    v1_write_time(&got, INT64_MIN);
    v1_write_time(&got, INT64_MAX);
    assert_string_equal(got.p, "-9223372036854775.8089223372036854775.807");
    buf_deinit(&got);
    buf_deinit(&wanted);
}

#define NO_SERIES "{\"status\":\"success\",\"data\":{\"resultType\":\"vector\",\"result\":[]"
#define TEN       "\"0\",\"1\",\"2\",\"3\",\"4\",\"5\",\"6\",\"7\",\"8\",\"9\""

static void query_warnings_beyond_ten_are_only_counted(void **state)
{
    (void)state;
    struct promql_result *result = empty_result(PROMQL_VECTOR, 0);
    struct str notes[13];
    for (size_t i = 0; i < ARRAY_LEN(notes); i++)
        notes[i] = arena_printf(&result->arena, "%zu", i);
    result->warnings = (struct str_list){ notes, 13 };
    result->infos = (struct str_list){ notes, 11 };
    begin_call();
    v1_respond_result(&fixture.call, result);
    expect_body(NO_SERIES "},\"warnings\":[" TEN ",\"3 more warning annotations omitted\"],"
                          "\"infos\":[" TEN ",\"1 more info annotations omitted\"]}",
                /*one_item_per_chunk=*/false);
}

#define TIMINGS                                                                                    \
    ",\"stats\":{\"timings\":{\"evalTotalTime\":8,\"resultSortTime\":1,\"queryPreparationTime\":"  \
    "2,"                                                                                           \
    "\"innerEvalTime\":4,\"execQueueTime\":0.5,\"execTotalTime\":8.5},\"samples\":{"
#define SAMPLES "\"totalQueryableSamples\":11,\"peakSamples\":12,\"samplesRead\":13}}}}"

/* `requested` is the stats parameter. Any value adds timings and totals. Samples per step appear
 * only with "all", and only if the engine collected them. */
static void query_statistics_are_encoded_as_requested(void **state)
{
    (void)state;
    static uint64_t per_step[] = { 5, 0, 6 };
    static const struct {
        const char *requested;
        uint64_t *per_step;
        const char *body;
    } cases[] = {
        { .requested = "", .per_step = per_step, .body = NO_SERIES "}}" },
        { .requested = "true", .per_step = per_step, .body = NO_SERIES TIMINGS SAMPLES },
        { .requested = "all", .body = NO_SERIES TIMINGS SAMPLES },
        { .requested = "all",
          .per_step = per_step,
          .body = NO_SERIES TIMINGS
          "\"totalQueryableSamplesPerStep\":[[100,5],[130,0],[160,6]]," SAMPLES },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct promql_result *result = empty_result(PROMQL_VECTOR, 0);
        struct api_v1_job *job = begin_call();
        result->stats = (struct promql_stats){ .eval_s = 8,
                                               .sort_s = 1,
                                               .prepare_s = 2,
                                               .inner_s = 4,
                                               .samples_total = 11,
                                               .samples_peak = 12,
                                               .samples_read = 13,
                                               .memory_peak_bytes = 0,
                                               .per_step = cases[i].per_step,
                                               .steps_count = 3,
                                               .start_ms = 100000,
                                               .step_ms = 30000 };
        job->stats = str_c(cases[i].requested);
        job->queued_s = 0.5;
        v1_respond_result(&fixture.call, result);

        /* The job keeps the totals, but no pointer to the result's per-step array. */
        assert_int_equal(fixture.final_stats.samples_total, 11);
        assert_null(fixture.final_stats.per_step);
        expect_body(cases[i].body, /*one_item_per_chunk=*/false);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(series_of_different_lengths_can_share_their_timestamps),
        cmocka_unit_test(http_chunk_boundaries_do_not_change_the_api_response),
        cmocka_unit_test(streamed_api_response_advances_unless_chunk_is_full),
        cmocka_unit_test(api_response_list_can_be_split_between_any_elements),
        cmocka_unit_test(api_timestamps_have_three_decimals_or_none),
        cmocka_unit_test(query_warnings_beyond_ten_are_only_counted),
        cmocka_unit_test(query_statistics_are_encoded_as_requested),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
