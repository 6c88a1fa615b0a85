/* Compares query results with responses recorded from a real Prometheus. The data is loaded into an
 * in-memory store, and each query goes through the HTTP API handlers. Values must match within a
 * relative tolerance, and label sets and timestamps must match exactly. */
#include "api/prometheus/v1.h"
#include "base/num.h"
#include "base/url/url.h"
#include "base/wire/gzip.h"
#include "lib/cases.h"
#include "model/storage/memory.h"

#include <math.h>
#include <stdio.h>

#define DATA_BYTES_MAX ((size_t)256 << 20)
#define RELATIVE       1e-9
#define ABSOLUTE       1e-14

/* Loads one line: a series up to its closing brace, a value, and a time in seconds. */
static bool load_line(struct arena *arena, struct appender *appender, struct str line)
{
    size_t end = str_rfind_byte(line, '}');
    struct labels labels;
    struct err err = { 0 };
    double value, seconds;
    series_ref ref = 0;
    end = end == STR_NPOS ? str_find_byte(line, ' ') : end + 1;
    struct str rest = str_trim(str_from(line, end)), value_text;
    if (!str_split(&rest, ' ', &value_text) ||
        !promql_parse_metric(arena, str_sub(line, 0, end), &labels, &err))
        return false;

    bool is_out_of_range;
    if ((!num_parse_f64(value_text, &value, &is_out_of_range) && !is_out_of_range) ||
        !num_parse_f64(str_trim(rest), &seconds, NULL))
        return false;
    return append_sample(appender, &ref, &labels, (int64_t)llround(seconds * 1000),
                         isnan(value) ? normal_nan() : value) == APPEND_OK;
}

static bool load_samples(struct storage *storage)
{
    struct buf packed = { 0 }, text = { 0 };
    struct err err = { 0 };
    struct appender *appender;
    struct arena arena;
    if (!cases_read("promql/differential/data.om.gz", &packed))
        return false;

    bool ok = gzip_decode(buf_view(&packed), DATA_BYTES_MAX, &text, &err) &&
              storage_appender(storage, NULL, &appender, &err);
    struct str rest = buf_view(&text), line;
    arena_init(&arena, ARENA_NO_LIMIT);
    while (ok && str_split(&rest, '\n', &line)) {
        if (line.n == 0 || line.p[0] == '#')
            continue;
        if (!load_line(&arena, appender, line)) {
            cases_fail("data.om.gz", "cannot load %.*s", STR_ARG(line));
            ok = false;
        }
        arena_reset(&arena);
    }

    ok = ok && append_commit(appender, &err);
    arena_deinit(&arena);
    buf_deinit(&packed);
    buf_deinit(&text);
    return ok;
}

/* ---- comparing ---- */

struct tolerance {
    double relative, absolute;
};

/* The API writes a point as [seconds, "value"]. */
static int64_t point_time_ms(const json_t *point)
{
    return llround(json_number_value(json_array_get(point, 0)) * 1000);
}

static double point_value(const json_t *point)
{
    const char *text = json_string_value(json_array_get(point, 1));
    double value = NAN;
    bool is_out_of_range;
    if (text)
        (void)!num_parse_f64(str_c(text), &value, &is_out_of_range);
    return value;
}

static bool values_match(double want, double got, struct tolerance tolerance)
{
    if (isnan(want) || isnan(got))
        return isnan(want) && isnan(got);
    if (want == got)
        return true;
    if (isinf(want) || isinf(got))
        return false;

    const double difference = fabs(want - got);
    const double magnitude = fmax(fabs(want), fabs(got));
    return difference <= tolerance.absolute || difference <= tolerance.relative * magnitude;
}

static bool points_match(const json_t *want, const json_t *got, struct tolerance tolerance)
{
    return point_time_ms(want) == point_time_ms(got) &&
           values_match(point_value(want), point_value(got), tolerance);
}

/* A series has a "value" in a vector, and "values" in a matrix. */
static bool series_match(const json_t *want, const json_t *got, struct tolerance tolerance)
{
    const json_t *want_point = json_object_get(want, "value");
    const json_t *got_point = json_object_get(got, "value");
    if (want_point)
        return got_point && points_match(want_point, got_point, tolerance);

    const json_t *want_points = json_object_get(want, "values");
    const json_t *got_points = json_object_get(got, "values");
    if (json_array_size(want_points) != json_array_size(got_points))
        return false;
    for (size_t i = 0; i < json_array_size(want_points); i++)
        if (!points_match(json_array_get(want_points, i), json_array_get(got_points, i), tolerance))
            return false;
    return true;
}

static bool have_same_labels(const json_t *series, const json_t *other)
{
    return json_equal(json_object_get(series, "metric"), json_object_get(other, "metric"));
}

static const json_t *find_by_labels(const json_t *result, const json_t *series)
{
    for (size_t i = 0; i < json_array_size(result); i++)
        if (have_same_labels(series, json_array_get(result, i)))
            return json_array_get(result, i);
    return NULL;
}

/* Compares the "data" objects of two responses. Returns NULL if they match. */
static const char *describe_difference(const json_t *record, const json_t *want_data,
                                       const json_t *got_data)
{
    const struct tolerance tolerance = {
        .relative = fmax(json_number_value(json_object_get(record, "rel_tol")), RELATIVE),
        .absolute = fmax(json_number_value(json_object_get(record, "abs_tol")), ABSOLUTE),
    };
    const json_t *want = json_object_get(want_data, "result");
    const json_t *got = json_object_get(got_data, "result");

    const struct str type = cases_get_str(want_data, "resultType");
    if (!str_eq(type, cases_get_str(got_data, "resultType")))
        return "another type";
    if (str_eq(type, STR("scalar")))
        return points_match(want, got, tolerance) ? NULL : "another scalar";
    if (str_eq(type, STR("string")))
        return json_equal(json_array_get(want, 1), json_array_get(got, 1)) ? NULL
                                                                           : "another string";
    if (json_array_size(want) != json_array_size(got))
        return "another number of series";

    const bool ordered = cases_get_bool(record, "ordered", false);
    for (size_t i = 0; i < json_array_size(want); i++) {
        const json_t *want_series = json_array_get(want, i);
        const json_t *got_series =
            ordered ? json_array_get(got, i) : find_by_labels(got, want_series);
        if (!got_series || !have_same_labels(want_series, got_series))
            return ordered ? "a series is missing or in another place" : "a series is missing";
        if (!series_match(want_series, got_series, tolerance))
            return "a value differs";
    }
    return NULL;
}

/* ---- running ---- */

/* Appends a member of the record, if it is present, as a percent-encoded query parameter. */
static void add_param(struct buf *query, const json_t *record, const char *key)
{
    struct str value = cases_get_str(record, key);
    if (!value.p)
        return;
    buf_printf(query, "%s%s=", query->n ? "&" : "", key);
    for (size_t i = 0; i < value.n; i++)
        buf_printf(query, "%%%02X", (unsigned)(unsigned char)value.p[i]);
}

static void run_at_once(void *arg, struct api_call *call)
{
    (void)arg;
    api_v1_work(call);
}

static void finish(struct api_call *call)
{
    (void)call;
}

static void run_case(const json_t *record, size_t line, void *arg)
{
    struct api_v1 *api = arg;
    struct arena arena;
    struct buf query = { 0 }, body = { 0 };
    struct http_response response = { 0 };
    (void)line;
    arena_init(&arena, ARENA_NO_LIMIT);

    /* Send the recorded query. */
    static const char *const keys[] = { "query", "time", "start", "end", "step" };
    for (size_t i = 0; i < ARRAY_LEN(keys); i++)
        add_param(&query, record, keys[i]);
    const struct http_request request = { .method = STR("GET"),
                                          .query = buf_view(&query),
                                          .arena = &arena };
    bool range = str_eq(cases_get_str(record, "type"), STR("range"));
    struct api_call call = { .req = &request, .res = &response, .v1 = api, .finish = finish };
    http_request_params(&request, &call.params);
    api_v1_handle(&call, range ? STR("/query_range") : STR("/query"));

    /* Collect the body, which may be streamed. */
    bool done = response.pull == NULL;
    buf_str(&body, buf_view(&response.body));
    while (!done) {
        struct buf piece = { 0 };
        if (!response.pull(response.pull_arg, &piece, &done))
            break;
        buf_str(&body, buf_view(&piece));
        buf_deinit(&piece);
    }

    if (response.pull_end)
        response.pull_end(response.pull_arg);

    /* Compare it with the recorded result or error. */
    json_error_t json_error;
    json_t *got = json_loadb(body.p ? body.p : "", body.n, 0, &json_error);
    const json_t *want = json_object_get(record, "expect");
    struct str error_type = cases_get_str(want, "errorType"), id = cases_get_str(record, "id"),
               text = cases_get_str(record, "query");
    const char *difference = NULL;

    if (!got)
        difference = "no JSON";
    else if (error_type.p)
        difference = str_eq(error_type, cases_get_str(got, "errorType")) &&
                             response.status == cases_get_int(want, "httpStatus", 0)
                         ? NULL
                         : "not that error";
    else if (!json_object_get(got, "data"))
        difference = "an error";
    else
        difference = describe_difference(record, want, json_object_get(got, "data"));
    if (difference)
        cases_fail(id.p, "%.*s: %s: %.*s", STR_ARG(text), difference,
                   (int)(body.n > 300 ? 300 : body.n), body.p ? body.p : "");
    else
        cases_pass();
    json_decref(got);
    buf_deinit(&response.body);
    buf_deinit(&body);
    buf_deinit(&query);
    arena_deinit(&arena);
}

int main(void)
{
    cases_begin("promql_differential");
    struct api_v1 api = { .route_groups = API_V1_GROUP_QUERY,
                          .run = run_at_once,
                          .query.storage = memory_storage_new(),
                          .query.features = PROMQL_EXPERIMENTAL_FUNCTIONS };
    if (load_samples(api.query.storage))
        cases_jsonl("promql/differential/queries.jsonl", run_case, &api);
    memory_storage_free(api.query.storage);
    return cases_finish();
}
