/* Encodes the responses of the query API: the JSON envelope, and large bodies that are produced one
 * chunk at a time as the connection accepts them. */
#include "api/prometheus/v1_int.h"

#include "base/json/writer.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/num.h"

#define CHUNK_BYTES       32768
#define BATCH_POINTS      128
#define ANNOTATIONS_SHOWN 10

/* ---- Errors and small responses ---- */

static bool respond_error(struct api_call *call, int status, const char *type, struct str text)
{
    struct buf body = { 0 };
    struct json_writer w;
    json_writer_init(&w, &body);
    jw_object(&w);
    jw_kv(&w, STR("status"), STR("error"));
    jw_kv(&w, STR("errorType"), str_c(type));
    jw_kv(&w, STR("error"), text);
    jw_object_end(&w);
    api_respond_json(call, status, buf_view(&body));
    buf_deinit(&body);
    return false;
}

bool v1_error(struct api_call *call, int status, const char *type, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    struct str text = arena_vprintf(call->req->arena, fmt, ap);
    va_end(ap);
    return respond_error(call, status, type, text);
}

bool v1_bad_request(struct api_call *call, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    struct str text = arena_vprintf(call->req->arena, fmt, ap);
    va_end(ap);
    if (call->patterns.was_refused)
        return respond_error(call, 503, "unavailable", text);
    return respond_error(call, 400, "bad_data", text);
}

bool v1_storage_error(struct api_call *call, const struct err *err)
{
    if (err->code == ERR_TIMEOUT)
        return v1_error(call, 503, "timeout", "%s", err->text);
    if (err->code == ERR_UNAVAILABLE)
        return v1_error(call, 500, "unavailable", "%s", err->text);

    /* Prometheus also reports a corrupt block as an execution error. */
    return v1_error(call, 422, "execution", "%s", err->text);
}

/* Writes the "warnings" or "infos" member: extra, at most ten annotations, and a count of the rest.
 */
static void write_annotations(struct buf *out, const char *key, const char *kind,
                              const struct str_list *annotations, struct str extra)
{
    struct json_writer w;
    size_t count = annotations ? annotations->n : 0;
    if (count == 0 && extra.n == 0)
        return;
    buf_printf(out, ",\"%s\":", key);

    json_writer_init(&w, out);
    jw_array(&w);
    if (extra.n)
        jw_str(&w, extra);
    for (size_t i = 0; i < count && i < ANNOTATIONS_SHOWN; i++)
        jw_str(&w, annotations->v[i]);
    if (count > ANNOTATIONS_SHOWN) {
        struct buf more = { 0 };
        buf_printf(&more, "%zu more %s annotations omitted", count - ANNOTATIONS_SHOWN, kind);
        jw_str(&w, buf_view(&more));
        buf_deinit(&more);
    }
    jw_array_end(&w);
}

void v1_begin(struct api_call *call, struct json_writer *w)
{
    json_writer_init(w, &call->res->body);
    jw_object(w);
    jw_kv(w, STR("status"), STR("success"));
    jw_key(w, STR("data"));
}

void v1_end(struct api_call *call, struct json_writer *w)
{
    jw_object_end(w);
    call->res->status = 200;
    http_response_set_header(call->res, STR("Content-Type"), STR("application/json"));
    api_finish(call);
}

void v1_respond(struct api_call *call, struct str data_json, const struct str_list *warnings)
{
    struct buf body = { 0 };
    buf_c(&body, "{\"status\":\"success\",\"data\":");
    buf_str(&body, data_json);
    write_annotations(&body, "warnings", "warning", warnings, STR_EMPTY);
    buf_byte(&body, '}');
    api_respond_json(call, 200, buf_view(&body));
    buf_deinit(&body);
}

#define TIME_TEXT_MAX 24 /* sign, 16 digits of seconds, point, 3 digits */

/* Writes a time as Unix seconds, with three decimals unless they are 0. Returns the end. */
static char *put_time(char *out, int64_t ms)
{
    uint64_t magnitude = ms < 0 ? 0 - (uint64_t)ms : (uint64_t)ms;
    if (ms < 0)
        *out++ = '-';
    out = num_put_u64(out, magnitude / 1000);
    if (magnitude % 1000) {
        *out++ = '.';
        *out++ = (char)('0' + magnitude % 1000 / 100);
        *out++ = (char)('0' + magnitude / 10 % 10);
        *out++ = (char)('0' + magnitude % 10);
    }
    return out;
}

void v1_write_time(struct buf *out, int64_t ms)
{
    char text[TIME_TEXT_MAX];
    buf_append(out, text, (size_t)(put_time(text, ms) - text));
}

/* ---- results ---- */

static const struct str truncated_text = STR_INIT("results truncated due to limit");

/* The state of a query result that is being streamed. */
struct result_body {
    struct arena *arena; /* The request's arena. */
    struct promql_result *result;
    bool is_matrix, truncated, begun;
    size_t n; /* The number of series to write. */
    size_t next_series, next_point;
    bool floats_done; /* True once the floats of the current series are written. */

    /* Most series of a range query have a point at every step, so their timestamps are formatted
     * once. */
    const int64_t *times;
    struct num_prefix *prefixes; /* The formatted text for the first prefixes_count of `times`. */
    size_t prefixes_count;
    struct str stats; /* The JSON of the stats member in the request's arena, or empty. */
};

static void write_labels(struct buf *out, struct labels labels)
{
    struct json_writer w;
    json_writer_init(&w, out);
    labels_write_json(&w, labels);
}

/* Writes a float point without its closing quote and bracket. */
static void open_float(struct buf *out, int64_t t, double v)
{
    buf_byte(out, '[');
    v1_write_time(out, t);
    buf_c(out, ",\"");
    promql_write_value(out, v);
}

static void write_histogram(struct buf *out, int64_t t, const struct float_histogram *h)
{
    buf_byte(out, '[');
    v1_write_time(out, t);
    buf_byte(out, ',');
    promql_write_histogram(out, h);
    buf_byte(out, ']');
}

static void write_vector_element(struct buf *out, const struct promql_series *series)
{
    buf_c(out, "{\"metric\":");
    write_labels(out, series->labels);
    if (series->n) {
        buf_c(out, ",\"value\":");
        open_float(out, series->t[0], series->v[0]);
        buf_c(out, "\"]");
    } else {
        buf_c(out, ",\"histogram\":");
        write_histogram(out, series->ht[0], series->h[0]);
    }
    buf_byte(out, '}');
}

/* Formats the text between two values, such as `"],[1700000000,"`, for each timestamp. */
static void format_prefixes(struct num_prefix *prefixes, const int64_t *t, size_t n)
{
    _Static_assert(sizeof "\"],[,\"" + TIME_TEXT_MAX <= sizeof prefixes->p,
                   "a prefix holds any time");
    for (size_t i = 0; i < n; i++) {
        char *p = put_time(mempcpy(prefixes[i].p, "\"],[", 4), t[i]);
        prefixes[i].n = (uint8_t)((char *)mempcpy(p, ",\"", 2) - prefixes[i].p);
    }
}

/* Returns the formatted timestamps that series without gaps share, or NULL if series has its own
 * timestamps. Series that share an array can have different lengths. */
static const struct num_prefix *shared_prefixes(struct result_body *body,
                                                const struct promql_series *series)
{
    /* Format the timestamps once if the first two series point to the same array of them. */
    if (!body->prefixes && body->n >= 2 && body->result->series[0].t == body->result->series[1].t) {
        body->times = body->result->series[0].t;
        for (size_t i = 0; i < body->n; i++)
            if (body->result->series[i].t == body->times &&
                body->result->series[i].n > body->prefixes_count)
                body->prefixes_count = body->result->series[i].n;
        body->prefixes =
            arena_alloc_array(body->arena, body->prefixes_count, sizeof *body->prefixes);
        format_prefixes(body->prefixes, body->times, body->prefixes_count);
    }
    return body->times == series->t ? body->prefixes : NULL;
}

/* Writes floats from body->next_point until the chunk is full. The last point is left open. */
static void write_floats(struct result_body *body, const struct promql_series *series,
                         struct buf *out)
{
    const struct num_prefix *shared = shared_prefixes(body, series);
    struct num_prefix unshared[BATCH_POINTS];
    while (body->next_point < series->n && out->n < CHUNK_BYTES) {
        const size_t n = min_size(series->n - body->next_point, BATCH_POINTS);
        if (!shared)
            format_prefixes(unshared, series->t + body->next_point, n);
        buf_reserve(out, n * NUM_PREFIXED_MAX);
        char *end = num_put_prefixed(out->p + out->n, shared ? shared + body->next_point : unshared,
                                     series->v + body->next_point, n);
        *end = 0;
        out->n = (size_t)(end - out->p);
        body->next_point += n;
    }
}

/* Writes as much of a series as fits into the chunk and returns true when it is complete.
 * body->next_point and body->floats_done also record that the series has been started, so a chunk
 * never ends before the first point. */
static bool write_series(struct result_body *body, const struct promql_series *series,
                         struct buf *out)
{
    if (body->next_point == 0 && !body->floats_done) {
        buf_c(out, "{\"metric\":");
        write_labels(out, series->labels);
        if (series->n) {
            buf_c(out, ",\"values\":[");
            open_float(out, series->t[0], series->v[0]);
            body->next_point = 1;
        }
    }

    if (!body->floats_done) {
        write_floats(body, series, out);
        if (body->next_point < series->n)
            return false;
        if (series->n)
            buf_c(out, "\"]]");
        body->floats_done = true;
        body->next_point = 0;
    }

    for (; body->next_point < series->hn; body->next_point++) {
        if (out->n >= CHUNK_BYTES)
            return false;
        buf_c(out, body->next_point ? "," : ",\"histograms\":[");
        write_histogram(out, series->ht[body->next_point], series->h[body->next_point]);
    }

    buf_c(out, series->hn ? "]}" : "}");
    body->floats_done = false;
    body->next_point = 0;
    return true;
}

static void write_end(struct result_body *body, struct buf *out)
{
    if (body->stats.n) {
        buf_c(out, ",\"stats\":");
        buf_str(out, body->stats);
    }
    buf_byte(out, '}');
    write_annotations(out, "warnings", "warning", &body->result->warnings,
                      body->truncated ? truncated_text : STR_EMPTY);
    write_annotations(out, "infos", "info", &body->result->infos, STR_EMPTY);
    buf_byte(out, '}');
}

/* Writes the next chunk of a query result. A scalar or a string has no series, and is written
 * with the opening of the envelope. */
static bool pull_result(void *arg, struct buf *out, bool *done)
{
    struct result_body *body = arg;
    const struct promql_result *result = body->result;
    if (!body->begun) {
        body->begun = true;
        buf_c(out, "{\"status\":\"success\",\"data\":{\"resultType\":\"");
        buf_str(out, promql_type_text(result->type));
        buf_c(out, "\",\"result\":[");
        if (result->type == PROMQL_SCALAR || result->type == PROMQL_STRING) {
            /* Prometheus writes 1.5 here, but 1.500 for a sample's timestamp. */
            num_write_f64(out, (double)result->t / 1000, 'f', -1);
            buf_byte(out, ',');
            struct json_writer w;
            struct buf value = { 0 };
            if (result->type == PROMQL_SCALAR)
                promql_write_value(&value, result->scalar);
            else
                buf_str(&value, result->string);
            json_writer_init(&w, out);
            jw_str(&w, buf_view(&value));
            buf_deinit(&value);
        }
    }

    while (body->next_series < body->n) {
        if (out->n >= CHUNK_BYTES)
            return true;
        const struct promql_series *series = &result->series[body->next_series];

        /* A comma precedes each series but the first, unless an earlier chunk has begun it. */
        if (body->next_series && body->next_point == 0 && !body->floats_done)
            buf_byte(out, ',');
        if (!body->is_matrix)
            write_vector_element(out, series);
        else if (!write_series(body, series, out))
            return true;
        body->next_series++;
    }

    buf_byte(out, ']');
    write_end(body, out);
    *done = true;
    return true;
}

static void end_result(void *arg)
{
    struct result_body *body = arg;
    promql_result_free(body->result);
    body->result = NULL;
}

/* Writes the per-step sample counts as [[seconds, samples], ...]. */
static void write_per_step(struct json_writer *w, const struct promql_stats *stats)
{
    jw_key(w, STR("totalQueryableSamplesPerStep"));
    jw_array(w);
    for (size_t i = 0; i < stats->steps_count; i++) {
        jw_array(w);
        jw_i64(w, (stats->start_ms + (int64_t)i * stats->step_ms) / 1000);
        jw_u64(w, stats->per_step[i]);
        jw_array_end(w);
    }
    jw_array_end(w);
}

void api_v1_write_stats(struct json_writer *w, const struct api_v1_job *job)
{
    const struct promql_stats *stats = &job->query_stats;
    const struct {
        struct str key;
        double v;
    } timings[] = {
        { STR("evalTotalTime"), stats->eval_s },
        { STR("resultSortTime"), stats->sort_s },
        { STR("queryPreparationTime"), stats->prepare_s },
        { STR("innerEvalTime"), stats->inner_s },
        { STR("execQueueTime"), job->queued_s },
        { STR("execTotalTime"), stats->eval_s + job->queued_s },
    };
    const struct {
        struct str key;
        uint64_t v;
    } samples[] = {
        { STR("totalQueryableSamples"), stats->samples_total },
        { STR("peakSamples"), stats->samples_peak },
        { STR("samplesRead"), stats->samples_read },
    };

    jw_object(w);
    jw_key(w, STR("timings"));
    jw_object(w);
    for (size_t i = 0; i < ARRAY_LEN(timings); i++) {
        jw_key(w, timings[i].key);
        jw_f64(w, timings[i].v);
    }
    jw_object_end(w);

    jw_key(w, STR("samples"));
    jw_object(w);
    if (stats->per_step && str_eq(job->stats, STR("all")))
        write_per_step(w, stats);
    for (size_t i = 0; i < ARRAY_LEN(samples); i++) {
        jw_key(w, samples[i].key);
        jw_u64(w, samples[i].v);
    }
    jw_object_end(w);
    jw_object_end(w);
}

static struct str stats_text(const struct api_call *call)
{
    struct buf json = { 0 };
    struct json_writer w;
    json_writer_init(&w, &json);
    api_v1_write_stats(&w, call->job);
    return arena_str_take(call->req->arena, &json);
}

static struct str_list with_stats_warning(const struct api_call *call, struct str_list others)
{
    struct str *warnings = arena_alloc_array(call->req->arena, others.n + 1, sizeof *warnings);
    warnings[0] =
        arena_printf(call->req->arena,
                     "value %s for parameter \"stats\" is deprecated and will be rejected in "
                     "the next major release, use \"true\" or \"all\"",
                     api_quoted(call->req->arena, call->job->stats));
    for (size_t i = 0; i < others.n; i++)
        warnings[i + 1] = others.v[i];
    return (struct str_list){ warnings, others.n + 1 };
}

void v1_respond_result(struct api_call *call, struct promql_result *result)
{
    struct result_body *body = ARENA_NEW(call->req->arena, struct result_body);
    call->job->query_stats = result->stats;
    *body = (struct result_body){ .arena = call->req->arena,
                                  .result = result,
                                  .is_matrix = result->type == PROMQL_MATRIX,
                                  .n = result->n };
    if (result->type == PROMQL_SCALAR || result->type == PROMQL_STRING)
        body->n = 0;
    if (call->job->limit && body->n > call->job->limit) {
        body->n = call->job->limit;
        body->truncated = true;
    }

    if (call->job->stats.n) {
        body->stats = stats_text(call);
        if (!str_eq(call->job->stats, STR("true")) && !str_eq(call->job->stats, STR("all")))
            result->warnings = with_stats_warning(call, result->warnings);
    }
    call->job->query_stats.per_step = NULL; /* per_step is freed with the result. */
    api_respond_stream(call, pull_result, body, end_result);
}

/* ---- lists ---- */

/* The state of a list that is being streamed. It holds `series`, or `texts` if that is NULL. */
struct list_body {
    struct strs texts;
    struct labels *series;
    size_t n, next_index;
    bool truncated, begun;
    struct str_list warnings;
    struct arena *arena; /* Holds the series and is freed with the body. */
};

static bool pull_list(void *arg, struct buf *out, bool *done)
{
    struct list_body *body = arg;
    struct json_writer w;
    if (!body->begun)
        buf_c(out, "{\"status\":\"success\",\"data\":[");
    body->begun = true;

    for (; body->next_index < body->n; body->next_index++) {
        if (out->n >= CHUNK_BYTES)
            return true;
        if (body->next_index)
            buf_byte(out, ',');
        if (body->series) {
            write_labels(out, body->series[body->next_index]);
        } else {
            json_writer_init(&w, out);
            jw_str(&w, body->texts.v[body->next_index]);
        }
    }

    buf_byte(out, ']');
    write_annotations(out, "warnings", "warning", &body->warnings,
                      body->truncated ? truncated_text : STR_EMPTY);
    buf_byte(out, '}');
    *done = true;
    return true;
}

static void end_list(void *arg)
{
    struct list_body *body = arg;
    if (body->arena) {
        arena_deinit(body->arena);
        mem_free(body->arena);
    }
    body->arena = NULL;
}

static struct str_list warnings_of(const struct api_call *call)
{
    return call->job ? call->job->warnings : (struct str_list){ 0 };
}

void v1_respond_strs(struct api_call *call, struct strs list, bool truncated)
{
    struct list_body *body = ARENA_NEW(call->req->arena, struct list_body);
    *body = (struct list_body){
        .texts = list, .n = list.n, .truncated = truncated, .warnings = warnings_of(call)
    };
    api_respond_stream(call, pull_list, body, end_list);
}

void v1_respond_series(struct api_call *call, struct labels *series, size_t n, bool truncated,
                       struct arena *owned)
{
    struct list_body *body = ARENA_NEW(call->req->arena, struct list_body);
    *body = (struct list_body){ .series = series,
                                .n = n,
                                .truncated = truncated,
                                .warnings = warnings_of(call),
                                .arena = owned };
    api_respond_stream(call, pull_list, body, end_list);
}
