/* Encodes the responses of the query API: the JSON envelope, and large bodies that are produced one
 * chunk at a time as the connection accepts them. */
#include "api/prometheus/v1_int.h"

#include "base/json/writer.h"
#include "base/mem.h"
#include "base/num.h"

#define CHUNK_BYTES       32768
#define ROW_POINTS        128
#define ANNOTATIONS_SHOWN 10

/* ---- Errors and small responses ---- */

static bool respond_error(struct api_call *c, int status, const char *type, struct str text)
{
    struct buf body = { 0 };
    struct json_writer w;
    json_writer_init(&w, &body);
    jw_object(&w);
    jw_kv(&w, STR("status"), STR("error"));
    jw_kv(&w, STR("errorType"), str_c(type));
    jw_kv(&w, STR("error"), text);
    jw_object_end(&w);
    api_respond_json(c, status, buf_view(&body));
    buf_deinit(&body);
    return false;
}

bool v1_error(struct api_call *c, int status, const char *type, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    struct str text = arena_vprintf(c->req->arena, fmt, ap);
    va_end(ap);
    return respond_error(c, status, type, text);
}

bool v1_bad(struct api_call *c, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    struct str text = arena_vprintf(c->req->arena, fmt, ap);
    va_end(ap);
    return respond_error(c, 400, "bad_data", text);
}

bool v1_storage_error(struct api_call *c, const struct err *err)
{
    if (err->code == ERR_TIMEOUT)
        return v1_error(c, 503, "timeout", "%s", err->text);
    if (err->code == ERR_UNAVAILABLE)
        return v1_error(c, 500, "unavailable", "%s", err->text);

    /* Prometheus also reports a corrupt block as an execution error. */
    return v1_error(c, 422, "execution", "%s", err->text);
}

/* Writes the "warnings" or "infos" member: extra, at most ten annotations, and a count of the rest.
 */
static void write_annotations(struct buf *out, const char *key, const char *word,
                              const struct str_list *l, struct str extra)
{
    struct json_writer w;
    size_t n = l ? l->n : 0;
    if (n == 0 && extra.n == 0)
        return;
    buf_printf(out, ",\"%s\":", key);

    json_writer_init(&w, out);
    jw_array(&w);
    if (extra.n)
        jw_str(&w, extra);
    for (size_t i = 0; i < n && i < ANNOTATIONS_SHOWN; i++)
        jw_str(&w, l->v[i]);
    if (n > ANNOTATIONS_SHOWN) {
        struct buf more = { 0 };
        buf_printf(&more, "%zu more %s annotations omitted", n - ANNOTATIONS_SHOWN, word);
        jw_str(&w, buf_view(&more));
        buf_deinit(&more);
    }
    jw_array_end(&w);
}

void v1_begin(struct api_call *c, struct json_writer *w)
{
    json_writer_init(w, &c->res->body);
    jw_object(w);
    jw_kv(w, STR("status"), STR("success"));
    jw_key(w, STR("data"));
}

void v1_end(struct api_call *c, struct json_writer *w)
{
    jw_object_end(w);
    c->res->status = 200;
    http_response_set_header(c->res, STR("Content-Type"), STR("application/json"));
    api_finish(c);
}

void v1_respond(struct api_call *c, struct str data_json, const struct str_list *warnings)
{
    struct buf body = { 0 };
    buf_c(&body, "{\"status\":\"success\",\"data\":");
    buf_str(&body, data_json);
    write_annotations(&body, "warnings", "warning", warnings, STR_EMPTY);
    buf_byte(&body, '}');
    api_respond_json(c, 200, buf_view(&body));
    buf_deinit(&body);
}

#define TIME_TEXT_MAX 24 /* sign, 16 digits of seconds, point, 3 digits */

static char *put_time(char *p, int64_t ms)
{
    uint64_t a = ms < 0 ? 0 - (uint64_t)ms : (uint64_t)ms;
    if (ms < 0)
        *p++ = '-';
    p = num_put_u64(p, a / 1000);
    if (a % 1000) {
        *p++ = '.';
        *p++ = (char)('0' + a % 1000 / 100);
        *p++ = (char)('0' + a / 10 % 10);
        *p++ = (char)('0' + a % 10);
    }
    return p;
}

void v1_write_time(struct buf *out, int64_t ms)
{
    char text[TIME_TEXT_MAX];
    buf_append(out, text, (size_t)(put_time(text, ms) - text));
}

/* ---- results ---- */

static const struct str truncated_text = STR_INIT("results truncated due to limit");

struct result_body {
    struct arena *arena; /* of the request */
    struct promql_result *r;
    bool is_matrix, truncated, begun;
    size_t n, series, point; /* The number of series, and the next series and point to write. */
    bool histograms;         /* True once the floats of the current series are written. */

    /* Most series of a range query have a point at every step, so their timestamps are formatted
     * once. */
    const int64_t *times;
    struct num_prefix *leads; /* The formatted text for the first leads_count of `times`. */
    size_t leads_count;
    struct str stats; /* The JSON of the stats member in the request's arena, or empty. */
};

static void write_labels(struct buf *out, struct labels ls)
{
    struct json_writer w;
    json_writer_init(&w, out);
    labels_write_json(&w, ls);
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

static void write_element(struct buf *out, const struct promql_series *s)
{
    buf_c(out, "{\"metric\":");
    write_labels(out, s->labels);
    if (s->n) {
        buf_c(out, ",\"value\":");
        open_float(out, s->t[0], s->v[0]);
        buf_c(out, "\"]");
    } else {
        buf_c(out, ",\"histogram\":");
        write_histogram(out, s->ht[0], s->h[0]);
    }
    buf_byte(out, '}');
}

/* Formats the text between two values, such as `"],[1700000000,"`, for each timestamp. */
static void make_leads(struct num_prefix *leads, const int64_t *t, size_t n)
{
    _Static_assert(sizeof "\"],[,\"" + TIME_TEXT_MAX <= sizeof leads->p, "a lead holds any time");
    for (size_t i = 0; i < n; i++) {
        char *p = put_time(mempcpy(leads[i].p, "\"],[", 4), t[i]);
        leads[i].n = (uint8_t)((char *)mempcpy(p, ",\"", 2) - leads[i].p);
    }
}

/* Returns the formatted timestamps that series without gaps share, or NULL if s has its own
 * timestamps. Series that share an array can have different lengths. */
static const struct num_prefix *shared_leads(struct result_body *b, const struct promql_series *s)
{
    if (!b->leads && b->n >= 2 && b->r->series[0].t == b->r->series[1].t) {
        b->times = b->r->series[0].t;
        for (size_t i = 0; i < b->n; i++)
            if (b->r->series[i].t == b->times && b->r->series[i].n > b->leads_count)
                b->leads_count = b->r->series[i].n;
        b->leads = arena_alloc_array(b->arena, b->leads_count, sizeof *b->leads);
        make_leads(b->leads, b->times, b->leads_count);
    }
    return b->times == s->t ? b->leads : NULL;
}

/* Writes floats from b->point until the chunk is full. The last point is left open. */
static void write_floats(struct result_body *b, const struct promql_series *s, struct buf *out)
{
    const struct num_prefix *shared = shared_leads(b, s);
    struct num_prefix own[ROW_POINTS];
    while (b->point < s->n && out->n < CHUNK_BYTES) {
        const size_t n = s->n - b->point < ROW_POINTS ? s->n - b->point : ROW_POINTS;
        if (!shared)
            make_leads(own, s->t + b->point, n);
        buf_reserve(out, n * NUM_PREFIXED_MAX);
        char *end =
            num_put_prefixed(out->p + out->n, shared ? shared + b->point : own, s->v + b->point, n);
        *end = 0;
        out->n = (size_t)(end - out->p);
        b->point += n;
    }
}

/* Writes as much of a series as fits into the chunk and returns true when it is complete. b->point
 * and b->histograms also record that the series has been started, so a chunk never ends before the
 * first point. */
static bool write_series(struct result_body *b, const struct promql_series *s, struct buf *out)
{
    if (b->point == 0 && !b->histograms) {
        buf_c(out, "{\"metric\":");
        write_labels(out, s->labels);
        if (s->n) {
            buf_c(out, ",\"values\":[");
            open_float(out, s->t[0], s->v[0]);
            b->point = 1;
        }
    }

    if (!b->histograms) {
        write_floats(b, s, out);
        if (b->point < s->n)
            return false;
        if (s->n)
            buf_c(out, "\"]]");
        b->histograms = true;
        b->point = 0;
    }

    for (; b->point < s->hn; b->point++) {
        if (out->n >= CHUNK_BYTES)
            return false;
        buf_c(out, b->point ? "," : ",\"histograms\":[");
        write_histogram(out, s->ht[b->point], s->h[b->point]);
    }

    buf_c(out, s->hn ? "]}" : "}");
    b->histograms = false;
    b->point = 0;
    return true;
}

static void write_end(struct result_body *b, struct buf *out)
{
    if (b->stats.n) {
        buf_c(out, ",\"stats\":");
        buf_str(out, b->stats);
    }
    buf_byte(out, '}');
    write_annotations(out, "warnings", "warning", &b->r->warnings,
                      b->truncated ? truncated_text : STR_EMPTY);
    write_annotations(out, "infos", "info", &b->r->infos, STR_EMPTY);
    buf_byte(out, '}');
}

static bool pull_result(void *arg, struct buf *out, bool *done)
{
    struct result_body *b = arg;
    const struct promql_result *r = b->r;
    if (!b->begun) {
        b->begun = true;
        buf_c(out, "{\"status\":\"success\",\"data\":{\"resultType\":\"");
        buf_str(out, promql_type_text(r->type));
        buf_c(out, "\",\"result\":[");
        if (r->type == PROMQL_SCALAR || r->type == PROMQL_STRING) {
            /* Prometheus writes 1.5 here, but 1.500 for a sample's timestamp. */
            num_write_f64(out, (double)r->t / 1000, 'f', -1);
            buf_byte(out, ',');
            struct json_writer w;
            struct buf value = { 0 };
            if (r->type == PROMQL_SCALAR)
                promql_write_value(&value, r->scalar);
            else
                buf_str(&value, r->string);
            json_writer_init(&w, out);
            jw_str(&w, buf_view(&value));
            buf_deinit(&value);
        }
    }

    while (b->series < b->n) {
        if (out->n >= CHUNK_BYTES)
            return true;
        const struct promql_series *s = &r->series[b->series];
        if (b->series && b->point == 0 && !b->histograms)
            buf_byte(out, ',');
        if (!b->is_matrix)
            write_element(out, s);
        else if (!write_series(b, s, out))
            return true;
        b->series++;
    }

    buf_byte(out, ']');
    write_end(b, out);
    *done = true;
    return true;
}

static void end_result(void *arg)
{
    struct result_body *b = arg;
    promql_result_free(b->r);
    b->r = NULL;
}

/* Writes the per-step sample counts as [[seconds, samples], ...]. */
static void write_per_step(struct json_writer *w, const struct promql_stats *st)
{
    jw_key(w, STR("totalQueryableSamplesPerStep"));
    jw_array(w);
    for (size_t i = 0; i < st->steps_count; i++) {
        jw_array(w);
        jw_i64(w, (st->start_ms + (int64_t)i * st->step_ms) / 1000);
        jw_u64(w, st->per_step[i]);
        jw_array_end(w);
    }
    jw_array_end(w);
}

void api_v1_write_stats(struct json_writer *w, const struct api_v1_job *j)
{
    const struct promql_stats *st = &j->ran;
    const struct {
        struct str key;
        double v;
    } timings[] = {
        { STR("evalTotalTime"), st->eval_s },
        { STR("resultSortTime"), st->sort_s },
        { STR("queryPreparationTime"), st->prepare_s },
        { STR("innerEvalTime"), st->inner_s },
        { STR("execQueueTime"), j->queued_s },
        { STR("execTotalTime"), st->eval_s + j->queued_s },
    };
    const struct {
        struct str key;
        uint64_t v;
    } samples[] = {
        { STR("totalQueryableSamples"), st->samples_total },
        { STR("peakSamples"), st->samples_peak },
        { STR("samplesRead"), st->samples_read },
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
    if (st->per_step && str_eq(j->stats, STR("all")))
        write_per_step(w, st);
    for (size_t i = 0; i < ARRAY_LEN(samples); i++) {
        jw_key(w, samples[i].key);
        jw_u64(w, samples[i].v);
    }
    jw_object_end(w);
    jw_object_end(w);
}

static struct str stats_text(const struct api_call *c)
{
    struct buf b = { 0 };
    struct json_writer w;
    json_writer_init(&w, &b);
    api_v1_write_stats(&w, c->job);
    return arena_str_take(c->req->arena, &b);
}

static struct str_list with_stats_warning(const struct api_call *c, struct str_list others)
{
    struct str *v = arena_alloc_array(c->req->arena, others.n + 1, sizeof *v);
    v[0] = arena_printf(c->req->arena,
                        "value %s for parameter \"stats\" is deprecated and will be rejected in "
                        "the next major release, use \"true\" or \"all\"",
                        api_quoted(c->req->arena, c->job->stats));
    for (size_t i = 0; i < others.n; i++)
        v[i + 1] = others.v[i];
    return (struct str_list){ v, others.n + 1 };
}

void v1_respond_result(struct api_call *c, struct promql_result *r)
{
    struct result_body *b = ARENA_NEW(c->req->arena, struct result_body);
    c->job->ran = r->stats;
    *b = (struct result_body){
        .arena = c->req->arena, .r = r, .is_matrix = r->type == PROMQL_MATRIX, .n = r->n
    };
    if (r->type == PROMQL_SCALAR || r->type == PROMQL_STRING)
        b->n = 0;
    if (c->job->limit && b->n > c->job->limit) {
        b->n = c->job->limit;
        b->truncated = true;
    }

    if (c->job->stats.n) {
        b->stats = stats_text(c);
        if (!str_eq(c->job->stats, STR("true")) && !str_eq(c->job->stats, STR("all")))
            r->warnings = with_stats_warning(c, r->warnings);
    }
    c->job->ran.per_step = NULL; /* per_step is freed with the result. */
    api_respond_stream(c, pull_result, b, end_result);
}

/* ---- lists ---- */

struct list_body {
    struct strs texts;
    struct labels *series;
    size_t n, at;
    bool truncated, begun;
    struct str_list warnings;
    struct arena *arena; /* Holds the series and is freed with the body. */
};

static bool pull_list(void *arg, struct buf *out, bool *done)
{
    struct list_body *b = arg;
    struct json_writer w;
    if (!b->begun)
        buf_c(out, "{\"status\":\"success\",\"data\":[");
    b->begun = true;

    for (; b->at < b->n; b->at++) {
        if (out->n >= CHUNK_BYTES)
            return true;
        if (b->at)
            buf_byte(out, ',');
        if (b->series) {
            write_labels(out, b->series[b->at]);
        } else {
            json_writer_init(&w, out);
            jw_str(&w, b->texts.v[b->at]);
        }
    }

    buf_byte(out, ']');
    write_annotations(out, "warnings", "warning", &b->warnings,
                      b->truncated ? truncated_text : STR_EMPTY);
    buf_byte(out, '}');
    *done = true;
    return true;
}

static void end_list(void *arg)
{
    struct list_body *b = arg;
    if (b->arena) {
        arena_deinit(b->arena);
        mem_free(b->arena);
    }
    b->arena = NULL;
}

static struct str_list warnings_of(const struct api_call *c)
{
    return c->job ? c->job->warnings : (struct str_list){ 0 };
}

void v1_respond_strs(struct api_call *c, struct strs list, bool truncated)
{
    struct list_body *b = ARENA_NEW(c->req->arena, struct list_body);
    *b = (struct list_body){
        .texts = list, .n = list.n, .truncated = truncated, .warnings = warnings_of(c)
    };
    api_respond_stream(c, pull_list, b, end_list);
}

void v1_respond_series(struct api_call *c, struct labels *v, size_t n, bool truncated,
                       struct arena *owned)
{
    struct list_body *b = ARENA_NEW(c->req->arena, struct list_body);
    *b = (struct list_body){
        .series = v, .n = n, .truncated = truncated, .warnings = warnings_of(c), .arena = owned
    };
    api_respond_stream(c, pull_list, b, end_list);
}
