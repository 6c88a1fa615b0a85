/* The subcommands `query instant`, `range`, `series` and `labels`, and `test promql`, which runs
 * PromQL test scripts.
 *
 * A query is sent to a server or, with --storage.tsdb.path, evaluated on a data directory that is
 * opened read-only. Both paths produce the JSON of the HTTP API, so they share the code that prints
 * results. */
#include "cmd/tocsinctl/promtool_int.h"

#include "base/json/writer.h"
#include "base/num.h"
#include "base/yaml/bind.h"
#include "io/os/clock_io.h"
#include "io/os/fs_posix.h"
#include "model/duration.h"
#include "promql/promql.h"
#include "promql/testscript.h"
#include "tsdb/tsdb.h"

#include <math.h>

#define FEATURES (PROMQL_EXPERIMENTAL_FUNCTIONS | PROMQL_EXTENDED_RANGES | PROMQL_FILL_MODIFIERS)

/* The default request timeout, as in promtool. */
#define TIMEOUT_NS INT64_C(120000000000)

/* ---- test promql ---- */

int ctl_test_promql(struct ctl *c)
{
    bool all = true;
    for (size_t i = 0; i < c->f.test_files.n; i++) {
        struct str path = c->f.test_files.v[i];
        struct str text;
        struct buf report = { 0 };
        struct testscript_counts counts = { 0 };
        struct err err = { 0 };

        if (!ctl_read_file(c, path, &text, &c->err))
            return ctl_fail(c);
        bool ran = testscript_run(text, &report, &counts, &err);

        struct str rest = buf_view(&report), line;
        while (rest.n && str_split(&rest, '\n', &line))
            if (line.n)
                buf_printf(&c->out, "%.*s: %.*s\n", STR_ARG(path), STR_ARG(line));

        if (!ran)
            buf_printf(&c->out, "%.*s: %s\n", STR_ARG(path), err.text);
        buf_printf(&c->out, "%.*s: %zu passed, %zu failed%s\n", STR_ARG(path), counts.passed,
                   counts.failed, ran ? "" : ", stopped by an error");
        all &= ran && counts.failed == 0;
        buf_deinit(&report);
    }
    return all ? 0 : 1;
}

/* ---- Arguments ---- */

bool promtool_parse_time(struct str s, wall_ms *ms, struct err *err)
{
    double v;
    struct wire_time t;
    int32_t offset;
    if (num_parse_f64(s, &v, NULL) && fabs(v) < 1e15) {
        *ms = (wall_ms)llround(v * 1000);
        return true;
    }
    if (rfc3339_parse(s, &t, &offset)) {
        *ms = wire_time_to_ms(t);
        return true;
    }
    return err_set(err, ERR_INVALID, "cannot parse %s to a valid timestamp", bind_quote(s).text);
}

bool promtool_flag_time(struct ctl *c, struct str s, const char *what, wall_ms *t)
{
    return s.n == 0 || promtool_parse_time(s, t, &c->err) ||
           err_wrap(&c->err, "error parsing %s time", what);
}

static bool ends_with_port(struct str s)
{
    size_t n = s.n;
    while (n && ascii_is_digit(s.p[n - 1]))
        n--;
    return n && n < s.n && s.p[n - 1] == ':';
}

/* Reads the arguments [<server>] <operand>. `operand` is the name of the last argument in error
 * messages, or NULL if the command has none. The server may be omitted if --url names it, and must
 * be if a data directory is given. */
static bool read_arguments(struct ctl *c, const char *operand, struct promtool_range *q)
{
    struct str_list args = c->f.queries;
    const size_t operands = operand != NULL;

    /* With --url, the first of several words is more likely part of an unquoted expression, unless
     * it has the form of a server. Without --url, promtool takes even a single word as the server. */
    if (!c->f.tsdb_path.n) {
        struct str first = args.n ? args.v[0] : STR_EMPTY;
        bool is_url = str_starts(first, STR("http://")) || str_starts(first, STR("https://"));
        bool is_server = args.n > operands ? !c->f.urls.n || is_url || ends_with_port(first)
                                           : is_url || (c->persona == CTL_PROMTOOL && !c->f.urls.n);
        if (args.n && is_server) {
            q->server = args.v[0];
            args = (struct str_list){ args.v + 1, args.n - 1 };
        }
        if (!ctl_default_server(c, &q->server, NULL, "required argument 'server' not provided"))
            return false;
    }

    c->usage_error = args.n != operands;
    if (args.n < operands)
        return err_set(&c->err, ERR_INVALID, "required argument '%s' not provided", operand);
    if (args.n > operands) {
        c->hint = operand ? STR("Put an argument that contains spaces in quotes.") : STR_EMPTY;
        return err_set(&c->err, ERR_INVALID, "unexpected %.*s", STR_ARG(args.v[operands]));
    }
    q->expr = operand ? args.v[0] : STR_EMPTY;
    return true;
}

/* ---- Printing ---- */

static bool wants_json(const struct ctl *c)
{
    return str_eq(c->f.format, STR("json")) || str_eq(c->f.output, STR("json"));
}

static void write_seconds(struct buf *out, int64_t ms)
{
    num_write_f64(out, (double)ms / 1000, 'f', -1);
}

static void json_point(struct buf *out, const struct promql_series *s, size_t i, bool histogram)
{
    buf_byte(out, '[');
    write_seconds(out, histogram ? s->ht[i] : s->t[i]);
    buf_byte(out, ',');
    if (histogram) {
        promql_write_histogram(out, s->h[i]);
    } else {
        buf_byte(out, '"');
        promql_write_value(out, s->v[i]);
        buf_byte(out, '"');
    }
    buf_byte(out, ']');
}

static void json_points(struct buf *out, const struct promql_series *s, bool histogram, bool vector)
{
    size_t n = histogram ? s->hn : s->n;
    if (n == 0)
        return;
    buf_c(out, histogram ? (vector ? ",\"histogram\":" : ",\"histograms\":[")
               : vector  ? ",\"value\":"
                         : ",\"values\":[");
    for (size_t k = 0; k < n; k++) {
        if (k)
            buf_byte(out, ',');
        json_point(out, s, k, histogram);
    }
    if (!vector)
        buf_byte(out, ']');
}

static void json_labels(struct buf *out, struct labels ls)
{
    struct json_writer w;
    json_writer_init(&w, out);
    labels_write_json(&w, ls);
}

/* Encodes a local query result like the API's data.result. */
static void json_result(struct buf *out, const struct promql_result *r)
{
    bool vector = r->type == PROMQL_VECTOR;
    buf_byte(out, '[');
    if (r->type == PROMQL_STRING || r->type == PROMQL_SCALAR) {
        struct json_writer w;
        struct buf value = { 0 };
        write_seconds(out, r->t);
        buf_byte(out, ',');
        if (r->type == PROMQL_SCALAR)
            promql_write_value(&value, r->scalar);
        json_writer_init(&w, out);
        jw_str(&w, r->type == PROMQL_SCALAR ? buf_view(&value) : r->string);
        buf_deinit(&value);
    }

    for (size_t i = 0; i < r->n; i++) {
        const struct promql_series *s = &r->series[i];
        buf_c(out, i ? ",{\"metric\":" : "{\"metric\":");
        json_labels(out, s->labels);
        json_points(out, s, false, vector);
        json_points(out, s, true, vector);
        buf_byte(out, '}');
    }
    buf_byte(out, ']');
}

static bool print_result(struct ctl *c, struct str type, struct str result)
{
    return wants_json(c) ? promtool_print_json(c, type, result)
                         : promtool_print_text(c, type, result);
}

/* ---- Querying a data directory ---- */

static bool open_directory(struct ctl *c, struct tsdb **db)
{
    const struct tsdb_options o = {
        .fs = fs_posix(), .dir = c->f.tsdb_path, .read_only = true, .no_lock = true
    };
    return tsdb_open(&o, clock_wall_ms(), db, &c->err);
}

/* Evaluates a query locally and prints the result. A step of 0 selects an instant query. */
static bool query_directory(struct ctl *c, const struct promtool_range *q)
{
    struct tsdb *db;
    struct promql_result *r = NULL;
    struct promql_expr *e = promql_parse(q->expr, FEATURES, &c->err);
    if (!e)
        return false;

    bool ok = open_directory(c, &db);
    if (ok) {
        const struct promql_run run = { .storage = tsdb_storage(db),
                                        .start_ms = q->start,
                                        .end_ms = q->end,
                                        .step_ms = q->step_ms,
                                        .is_range = q->step_ms > 0,
                                        .features = FEATURES };
        struct buf json = { 0 };
        ok = promql_run(e, &run, &r, &c->err);
        if (ok)
            json_result(&json, r);
        ok = ok && print_result(c, promql_type_text(r->type), buf_view(&json));
        buf_deinit(&json);
        promql_result_free(r);
        tsdb_close(db);
    }
    promql_expr_free(e);
    return ok;
}

/* ---- Querying a server ---- */

/* Percent-encodes all bytes except letters, digits and those in `plain`. */
static void write_escaped(struct buf *b, struct str s, struct str plain)
{
    for (size_t i = 0; i < s.n; i++) {
        if (ascii_is_alnum(s.p[i]) || str_find_byte(plain, s.p[i]) != STR_NPOS)
            buf_byte(b, s.p[i]);
        else
            buf_printf(b, "%%%02X", (unsigned)(unsigned char)s.p[i]);
    }
}

static void form_add(struct buf *form, const char *name, struct str value)
{
    buf_printf(form, "%s%s=", form->n ? "&" : "", name);
    write_escaped(form, value, STR("_."));
}

static void form_add_time(struct buf *form, const char *name, wall_ms t)
{
    form_add(form, name, STR_EMPTY);
    num_write_f64(form, (double)t / 1000, 'f', 3);
}

/* Parses the envelope of an API response. Fails with the server's error unless the status is
 * "success". */
static bool parse_response(struct ctl *c, struct str body, struct promtool_result *a)
{
    struct str status = STR_EMPTY, error_type = STR_EMPTY, error = STR_EMPTY, data = STR_EMPTY;
    struct str key;
    struct json_reader reader;
    json_reader_init(&reader, body, c->arena);
    jr_object(&reader);
    while (jr_member(&reader, &key)) {
        if (str_eq(key, STR("status")))
            jr_str(&reader, &status);
        else if (str_eq(key, STR("errorType")))
            jr_str(&reader, &error_type);
        else if (str_eq(key, STR("error")))
            jr_str(&reader, &error);
        else if (str_eq(key, STR("data")))
            jr_raw(&reader, &data);
        else
            jr_skip(&reader);
    }
    if (!jr_finish(&reader, &c->err))
        return err_wrap(&c->err, "bad_response");

    if (str_starts(data, STR("["))) {
        a->result = data;
    } else {
        const struct str type = ctl_json_member_text(c->arena, data, "resultType", STR_EMPTY);
        a->result_type = str_trim_set(type, STR("\""));
        a->result = ctl_json_member_text(c->arena, data, "result", STR_EMPTY);
    }
    return str_eq(status, STR("success")) ||
           err_set(&c->err, ERR_UNAVAILABLE, "%.*s: %.*s", STR_ARG(error_type), STR_ARG(error));
}

/* Sends an API request with the given parameters, and frees them. If a POST is rejected with status
 * 403, 405 or 501, as some proxies do, the request is repeated as a GET. */
static bool api_request(struct ctl *c, struct str server, const char *method, struct str path,
                        struct buf *params, struct promtool_result *a)
{
    const struct str form = arena_str_take(c->arena, params),
                     with_form[] = { path, form.n ? STR("?") : STR_EMPTY, form };
    struct ctl_response response;
    bool post = method[0] == 'P';
    *a = (struct promtool_result){ STR_EMPTY, STR_EMPTY };

    if (!command_line_given(c->line, STR("timeout")))
        c->f.timeout_ns = TIMEOUT_NS;

    if (post && !ctl_http(c, method, server, path, form, STR("application/x-www-form-urlencoded"),
                          &response))
        return false;
    if ((!post || response.status == 403 || response.status == 405 || response.status == 501) &&
        !ctl_http(c, "GET", server, arena_concat(c->arena, with_form, ARRAY_LEN(with_form)),
                  STR_EMPTY, STR_EMPTY, &response))
        return false;

    if (response.status / 100 == 2 || response.status == 400 || response.status == 422)
        return parse_response(c, response.body, a);
    return err_set(&c->err, ERR_UNAVAILABLE, "%s %d%s%.*s%s",
                   response.status / 100 == 4   ? "client_error: client error:"
                   : response.status / 100 == 5 ? "server_error: server error:"
                                                : "bad_response: bad response code",
                   response.status, response.body.n ? " (detail: " : "",
                   STR_ARG(str_trim(response.body)), response.body.n ? ")" : "");
}

bool promtool_fetch_instant(struct ctl *c, const struct promtool_range *q,
                            struct promtool_result *a)
{
    struct buf form = { 0 };
    form_add(&form, "query", q->expr);
    form_add_time(&form, "time", q->end);
    return api_request(c, q->server, "POST", STR("/api/v1/query"), &form, a);
}

bool promtool_fetch_range(struct ctl *c, const struct promtool_range *q, struct promtool_result *a)
{
    struct buf form = { 0 };
    form_add(&form, "query", q->expr);
    form_add_time(&form, "start", q->start);
    form_add_time(&form, "end", q->end);
    form_add_time(&form, "step", q->step_ms);
    return api_request(c, q->server, "POST", STR("/api/v1/query_range"), &form, a);
}

/* ---- Subcommands ---- */

static int query_exit_code(struct ctl *c, bool ok)
{
    return ok ? 0 : ctl_fail_in(c, "query error");
}

int ctl_query_instant(struct ctl *c)
{
    struct promtool_range q = { .end = clock_wall_ms() };
    struct promtool_result a;
    if (!read_arguments(c, "expr", &q) ||
        !promtool_flag_time(c, c->f.query_time, "evaluation", &q.end))
        return ctl_fail(c);
    q.start = q.end;
    return query_exit_code(c, c->f.tsdb_path.n ? query_directory(c, &q)
                                               : promtool_fetch_instant(c, &q, &a) &&
                                                     print_result(c, a.result_type, a.result));
}

int ctl_query_range(struct ctl *c)
{
    struct promtool_range q = { .end = clock_wall_ms() };
    struct promtool_result a;
    int64_t step_ns = 0;

    if (!read_arguments(c, "expr", &q) ||
        (c->f.query_step.n && !flag_duration_parse(c->f.query_step, &step_ns, &c->err)) ||
        !promtool_flag_time(c, c->f.query_end, "end", &q.end))
        return ctl_fail(c);

    q.start = q.end - 300000;
    if (!promtool_flag_time(c, c->f.query_start, "start", &q.start))
        return ctl_fail(c);
    if (q.start >= q.end)
        return ctl_failf(c, "start time is not before end time");

    double seconds = floor((double)(q.end - q.start) / 1000 / 250);
    q.step_ms = step_ns ? step_ns / 1000000 : (int64_t)(seconds < 1 ? 1000 : seconds * 1000);
    if (c->f.tsdb_path.n == 0)
        return query_exit_code(c, promtool_fetch_range(c, &q, &a) &&
                                      print_result(c, STR("matrix"), a.result));

    if (q.step_ms <= 0 || (q.end - q.start) / q.step_ms > PROMQL_STEPS_MAX)
        return ctl_failf(c, "exceeded maximum resolution of 11,000 points per timeseries");
    return query_exit_code(c, query_directory(c, &q));
}

/* Prints a JSON array of label sets or strings, one per line, or as JSON if that was requested. */
static bool print_list(struct ctl *c, struct str list_result)
{
    struct json_reader r;
    struct str text;
    if (wants_json(c))
        return promtool_print_json(c, STR_EMPTY, list_result);

    json_reader_init(&r, list_result, c->arena);
    jr_array(&r);
    while (jr_element(&r)) {
        if (jr_peek(&r) == JR_STRING) {
            jr_str(&r, &text);
            buf_str(&c->out, text);
        } else {
            struct labels ls;
            labels_read_json(&r, c->arena, &ls);
            labels_write(&c->out, ls);
        }
        buf_byte(&c->out, '\n');
    }
    return jr_finish(&r, &c->err);
}

/* Writes the elements of a series or label value list from a local querier. */
typedef bool list_elements(struct ctl *c, const struct promtool_range *q, struct querier *querier,
                           struct json_writer *w);

static bool list_series(struct ctl *c, const struct promtool_range *q, struct querier *querier,
                        struct json_writer *w)
{
    bool ok = true;
    (void)q;
    for (size_t i = 0; ok && i < c->f.matchers.n; i++) {
        struct matchers ms;
        struct series_set *set;
        struct series *s;
        if (!promql_parse_selector(c->arena, c->f.matchers.v[i], &ms, &c->err))
            return false;
        ok = querier_select(querier, &ms, NULL, &set, &c->err);
        while (ok && (ok = series_set_next(set, &s, &c->err)) && s)
            labels_write_json(w, s->labels);
        matchers_deinit(&ms);
    }
    return ok;
}

static bool list_values(struct ctl *c, const struct promtool_range *q, struct querier *querier,
                        struct json_writer *w)
{
    struct strs values = { 0 };
    bool ok = querier_label_values(querier, q->expr, NULL, 0, &values, &c->err);
    for (size_t i = 0; ok && i < values.n; i++)
        jw_str(w, values.v[i]);
    return ok;
}

static bool list_directory(struct ctl *c, const struct promtool_range *q, list_elements *elements)
{
    struct tsdb *db;
    struct querier *querier;
    struct buf json = { 0 };
    struct json_writer w;
    if (!open_directory(c, &db))
        return false;

    json_writer_init(&w, &json);
    bool ok = storage_querier(tsdb_storage(db), c->arena, q->start, q->end, &querier, &c->err);
    if (ok) {
        jw_array(&w);
        ok = elements(c, q, querier, &w);
        jw_array_end(&w);
        querier_close(querier);
    }

    tsdb_close(db);
    ok = ok && print_list(c, buf_view(&json));
    buf_deinit(&json);
    return ok;
}

/* Runs `query series` or `query labels`. It requests `path` from the server, or calls list_local
 * for a data directory. */
static int list_result(struct ctl *c, struct promtool_range q, const char *method, struct str path,
                       list_elements *list_local)
{
    struct promtool_result a;
    struct buf form = { 0 };

    q.start = INT64_MIN / 2;
    q.end = INT64_MAX / 2;
    if (!promtool_flag_time(c, c->f.query_start, "start", &q.start) ||
        !promtool_flag_time(c, c->f.query_end, "end", &q.end))
        return ctl_fail(c);
    if (c->f.tsdb_path.n)
        return query_exit_code(c, list_directory(c, &q, list_local));

    if (c->f.query_start.n)
        form_add_time(&form, "start", q.start);
    if (c->f.query_end.n)
        form_add_time(&form, "end", q.end);
    for (size_t i = 0; i < c->f.matchers.n; i++)
        form_add(&form, "match[]", c->f.matchers.v[i]);
    return query_exit_code(c, api_request(c, q.server, method, path, &form, &a) &&
                                  print_list(c, a.result));
}

int ctl_query_series(struct ctl *c)
{
    struct promtool_range q = { 0 };
    if (!read_arguments(c, NULL, &q))
        return ctl_fail(c);
    return list_result(c, q, "POST", STR("/api/v1/series"), list_series);
}

int ctl_query_labels(struct ctl *c)
{
    struct promtool_range q = { 0 };
    struct buf path = { 0 };
    if (!read_arguments(c, "name", &q))
        return ctl_fail(c);
    buf_c(&path, "/api/v1/label/");
    write_escaped(&path, q.expr, STR("_"));
    buf_c(&path, "/values");
    return list_result(c, q, "GET", arena_str_take(c->arena, &path), list_values);
}
