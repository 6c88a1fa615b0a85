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

#define PIECE_BYTES 32768
#define ROW_BYTES   4096 /* A chunk may exceed its size by one batch of points or one label set. */

static struct {
    struct arena arena;
    struct http_request req;
    struct http_response res;
    struct api_v1 v1;
    struct api_call call;
    struct promql_stats ran; /* The job's statistics when it ended. */
} w;

static void finish(struct api_call *c)
{
    assert_null(c->job);
}

static void ended(struct api_call *c)
{
    w.ran = c->job->query_stats;
}

static struct api_v1_job *begin(void)
{
    memset(&w, 0, sizeof w);
    arena_init(&w.arena, ARENA_NO_LIMIT);
    w.req.arena = &w.arena;
    w.call = (struct api_call){ .req = &w.req, .res = &w.res, .v1 = &w.v1, .finish = finish };
    v1_job(&w.call)->ended = ended;
    return w.call.job;
}

/* Pulls into a chunk that already holds `filled` bytes. Returns the number of bytes added. */
static size_t pull(struct buf *body, size_t filled, bool *done)
{
    struct buf piece = { 0 };
    buf_printf(&piece, "%*s", (int)filled, "");
    assert_true(w.res.pull(w.res.pull_arg, &piece, done));
    assert_in_range(piece.n, *done ? 1 : PIECE_BYTES, PIECE_BYTES + ROW_BYTES);
    assert_int_equal(piece.p[piece.n], 0);
    buf_str(body, str_from(buf_view(&piece), filled));
    size_t got = piece.n - filled;
    buf_deinit(&piece);
    return got;
}

/* Reads the whole body and ends the call. With narrow, each chunk has room for one byte and is
 * preceded by a full chunk. Returns the number of chunks. */
static size_t end(const char *wanted, bool narrow)
{
    struct buf body = { 0 };
    size_t pieces = 0;
    assert_int_equal(w.res.status, 200);
    for (bool done = false; !done; pieces++) {
        if (narrow && pieces)
            assert_int_equal(pull(&body, PIECE_BYTES, &done), 0);
        assert_true(pull(&body, narrow ? PIECE_BYTES - 1 : 0, &done) > 0);
    }
    w.res.pull_end(w.res.pull_arg);
    assert_string_equal(body.p, wanted);
    buf_deinit(&body);
    arena_deinit(&w.arena);
    return pieces;
}

static struct promql_result *result(enum promql_type type, size_t series)
{
    struct promql_result *r = MEM_NEW(struct promql_result);
    arena_init(&r->arena, ARENA_NO_LIMIT);
    r->type = type;
    r->series = arena_alloc_array(&r->arena, series, sizeof *r->series);
    r->n = series;
    return r;
}

struct shape {
    enum promql_type type;
    size_t series, points, histograms, label_bytes;
    uint32_t times; /* One bit per series selects which of two timestamp arrays it uses. */
};

static struct promql_result *result_of(const struct shape *s)
{
    struct promql_result *r = result(s->type, s->series);
    const size_t n = s->points + s->histograms + 1;
    int64_t *t = arena_alloc_array(&r->arena, n, sizeof *t);
    double *v = arena_alloc_array(&r->arena, n, sizeof *v);
    const struct float_histogram **h = arena_alloc_array(&r->arena, n, sizeof *h);
    struct float_histogram *all = arena_alloc_array(&r->arena, n, sizeof *all);
    for (size_t i = 0; i < n; i++) {
        t[i] = 1700000000000 + (int64_t)i * 500;
        v[i] = (double)i + 0.25;
        all[i].sum = (double)i;
        h[i] = &all[i];
    }
    for (size_t k = 0; k < s->series; k++) {
        struct label *l = ARENA_NEW(&r->arena, struct label);
        *l = (struct label){ STR("l"),
                             arena_printf(&r->arena, "%*zu", (int)(s->label_bytes + k % 50), k) };
        const int64_t *times = s->times >> k % 32 & 1 ? t : t + 1;
        r->series[k] = (struct promql_series){ { l, 1 },      times, v, s->points, t + s->points, h,
                                               s->histograms, false };
    }
    return r;
}

static void expect_series(struct buf *out, const struct promql_series *s, bool is_matrix)
{
    const char *floats = is_matrix ? ",\"values\":[" : ",\"value\":";
    const char *histograms = is_matrix ? ",\"histograms\":[" : ",\"histogram\":";
    buf_printf(out, "{\"metric\":{\"l\":\"%.*s\"}", STR_ARG(s->labels.v[0].value));
    for (size_t i = 0; i < s->n; i++)
        buf_printf(out, "%s[%lld%s,\"%zu.25\"]%s", i ? "," : floats, (long long)(s->t[i] / 1000),
                   s->t[i] % 1000 ? ".500" : "", i, is_matrix && i + 1 == s->n ? "]" : "");
    for (size_t i = 0; i < s->hn; i++)
        buf_printf(out, "%s[%lld%s,{\"count\":\"0\",\"sum\":\"%zu\"}]%s", i ? "," : histograms,
                   (long long)(s->ht[i] / 1000), s->ht[i] % 1000 ? ".500" : "", i,
                   is_matrix && i + 1 == s->hn ? "]" : "");
    buf_c(out, "}");
}

static size_t check_result(struct promql_result *r, const struct shape *s, bool narrow)
{
    struct buf wanted = { 0 };
    buf_printf(&wanted, "{\"status\":\"success\",\"data\":{\"resultType\":\"%s\",\"result\":[",
               s->type == PROMQL_MATRIX ? "matrix" : "vector");
    for (size_t k = 0; k < r->n; k++) {
        buf_c(&wanted, k ? "," : "");
        expect_series(&wanted, &r->series[k], s->type == PROMQL_MATRIX);
    }
    buf_c(&wanted, "]}}");
    begin();
    v1_respond_result(&w.call, r);
    size_t pieces = end(wanted.p, narrow);
    buf_deinit(&wanted);
    return pieces;
}

static size_t check(const struct shape *s, bool narrow)
{
    return check_result(result_of(s), s, narrow);
}

static void series_of_different_lengths_can_share_their_timestamps(void **state)
{
    const struct shape shape = { PROMQL_MATRIX, 4, 3000, 0, 10, ~0u };
    struct promql_result *r = result_of(&shape);
    (void)state;
    r->series[0].n = 2;
    r->series[1].n = 5;
    r->series[3].n = 1;
    check_result(r, &shape, false);
}

static void http_chunk_boundaries_do_not_change_the_api_response(void **state)
{
    (void)state;
    static const struct shape shapes[] = {
        { PROMQL_MATRIX, 0, 0, 0, 0, 0 },       { PROMQL_MATRIX, 1, 1, 0, 10, 1 },
        { PROMQL_MATRIX, 5, 3000, 0, 10, 22 },  { PROMQL_MATRIX, 5, 3000, 0, 10, 27 },
        { PROMQL_MATRIX, 700, 1, 0, 60, ~0u },  { PROMQL_MATRIX, 2500, 1, 0, 13, 0x55555555 },
        { PROMQL_MATRIX, 300, 3, 0, 997, ~0u }, { PROMQL_MATRIX, 3, 0, 1000, 10, 0 },
        { PROMQL_MATRIX, 200, 2, 2, 300, 7 },   { PROMQL_VECTOR, 1000, 1, 0, 10, 0 },
        { PROMQL_VECTOR, 1000, 0, 1, 10, 0 },
    };
    for (size_t i = 0; i < ARRAY_LEN(shapes); i++)
        check(&shapes[i], false);
}

/* The first chunk has the envelope. After that, labels are written with the first float, further
 * floats in batches of 128, and histograms one at a time. */
static void streamed_api_response_advances_unless_chunk_is_full(void **state)
{
    (void)state;
    static const struct {
        struct shape shape;
        size_t pieces;
    } cases[] = {
        { { PROMQL_VECTOR, 3, 1, 0, 1, 0 }, 1 + 3 },
        { { PROMQL_MATRIX, 3, 1, 0, 1, 7 }, 1 + 3 },
        { { PROMQL_MATRIX, 3, 129, 0, 1, 3 }, 1 + 3 * 2 },
        { { PROMQL_MATRIX, 3, 130, 0, 1, 3 }, 1 + 3 * 3 },
        { { PROMQL_MATRIX, 2, 0, 3, 1, 0 }, 1 + 2 * (1 + 3) },
        { { PROMQL_MATRIX, 2, 2, 2, 1, 0 }, 1 + 2 * (2 + 2) },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_int_equal(check(&cases[i].shape, true), cases[i].pieces);
}

static void api_response_list_can_be_split_between_any_elements(void **state)
{
    (void)state;
    static struct str texts[] = { STR_INIT("a"), STR_INIT("\""), STR_INIT("") };
    static const struct label pairs[] = { { STR_INIT("a"), STR_INIT("1") },
                                          { STR_INIT("b"), STR_INIT("2") } };
    struct labels series[] = { { pairs, 2 }, { pairs + 1, 1 } };
    begin();
    v1_respond_strs(&w.call, (struct strs){ texts, 3 }, false);
    assert_int_equal(end("{\"status\":\"success\",\"data\":[\"a\",\"\\\"\",\"\"]}", true), 1 + 3);
    begin();
    v1_respond_series(&w.call, series, 2, false, NULL);
    assert_int_equal(
        end("{\"status\":\"success\",\"data\":[{\"a\":\"1\",\"b\":\"2\"},{\"b\":\"2\"}]}", true),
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
    struct promql_result *r = result(PROMQL_VECTOR, 0);
    struct str notes[13];
    for (size_t i = 0; i < ARRAY_LEN(notes); i++)
        notes[i] = arena_printf(&r->arena, "%zu", i);
    r->warnings = (struct str_list){ notes, 13 };
    r->infos = (struct str_list){ notes, 11 };
    begin();
    v1_respond_result(&w.call, r);
    end(NO_SERIES "},\"warnings\":[" TEN ",\"3 more warning annotations omitted\"],"
                  "\"infos\":[" TEN ",\"1 more info annotations omitted\"]}",
        false);
}

#define TIMINGS                                                                                    \
    ",\"stats\":{\"timings\":{\"evalTotalTime\":8,\"resultSortTime\":1,\"queryPreparationTime\":"  \
    "2,"                                                                                           \
    "\"innerEvalTime\":4,\"execQueueTime\":0.5,\"execTotalTime\":8.5},\"samples\":{"
#define SAMPLES "\"totalQueryableSamples\":11,\"peakSamples\":12,\"samplesRead\":13}}}}"

static void query_statistics_are_encoded_as_requested(void **state)
{
    (void)state;
    static uint64_t per_step[] = { 5, 0, 6 };
    static const struct {
        const char *requested;
        uint64_t *per_step;
        const char *body;
    } cases[] = {
        { "", per_step, NO_SERIES "}}" },
        { "true", per_step, NO_SERIES TIMINGS SAMPLES },
        { "all", NULL, NO_SERIES TIMINGS SAMPLES },
        { "all", per_step,
          NO_SERIES TIMINGS "\"totalQueryableSamplesPerStep\":[[100,5],[130,0],[160,6]]," SAMPLES },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct promql_result *r = result(PROMQL_VECTOR, 0);
        struct api_v1_job *j = begin();
        r->stats =
            (struct promql_stats){ 8, 1, 2, 4, 11, 12, 13, 0, cases[i].per_step, 3, 100000, 30000 };
        j->stats = str_c(cases[i].requested);
        j->queued_s = 0.5;
        v1_respond_result(&w.call, r);
        assert_int_equal(w.ran.samples_total, 11);
        assert_null(w.ran.per_step);
        end(cases[i].body, false);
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
