/* The subcommands `silence query`, `expire`, `update` and `import`. Each silence keeps its original
 * JSON text next to the parsed fields, so that -o json prints exactly what the server returned. */
#include "cmd/tocsinctl/silences_int.h"

#include "base/mem.h"
#include "base/url/url.h"
#include "io/os/clock_io.h"
#include "model/duration.h"

#include <stdio.h>
#include <unistd.h>

#define IMPORT_WORKERS_MAX 1024
#define NOT_JSON           "couldn't unmarshal input data, is it JSON?: "

struct shown_silence {
    struct str raw, id, state, error, created_by, comment;
    struct go_time starts_at, ends_at, updated_at;
    size_t position; /* The index in the response. It breaks ties when sorting. */
    struct matchers matchers;
};

/* The matchers are only printed, so their regular expressions are not compiled. */
static struct matchers read_matchers(struct arena *arena, const json_t *list)
{
    const size_t count = json_array_size(list);
    struct matcher *matchers = arena_alloc_array(arena, count, sizeof *matchers);
    for (size_t i = 0; i < count; i++) {
        const json_t *object = json_array_get(list, i);
        const bool negated = json_is_false(js_at(object, "isEqual"));
        matchers[i].name = js_copy(arena, object, "name");
        matchers[i].value = js_copy(arena, object, "value");
        if (js_bool(object, "isRegex"))
            matchers[i].op = negated ? MATCH_NRE : MATCH_RE;
        else
            matchers[i].op = negated ? MATCH_NE : MATCH_EQ;
    }
    return (struct matchers){ matchers, count };
}

static bool read_silence(struct ctl *c, struct str raw, struct shown_silence *silence)
{
    json_t *object = ctl_json_parse(raw, &c->err);
    if (!object)
        return false;

    *silence = (struct shown_silence){
        .raw = raw,
        .id = js_copy(c->arena, object, "id"),
        .created_by = js_copy(c->arena, object, "createdBy"),
        .comment = js_copy(c->arena, object, "comment"),
        .state = js_copy(c->arena, js_at(object, "status"), "state"),
        .error = js_copy(c->arena, js_at(object, "status"), "error"),
        .matchers = read_matchers(c->arena, js_at(object, "matchers")),
    };
    const bool ok = ctl_json_time(object, "startsAt", &silence->starts_at, &c->err) &&
                    ctl_json_time(object, "endsAt", &silence->ends_at, &c->err) &&
                    ctl_json_time(object, "updatedAt", &silence->updated_at, &c->err);
    json_decref(object);
    return ok;
}

static bool read_silences(struct ctl *c, struct str body, struct shown_silence **out, size_t *count)
{
    struct str_list texts;
    if (!ctl_json_split(c, body, &texts))
        return false;

    struct shown_silence *silences = arena_alloc_array(c->arena, texts.n, sizeof *silences);
    for (size_t i = 0; i < texts.n; i++) {
        if (!read_silence(c, texts.v[i], &silences[i]))
            return false;
        silences[i].position = i;
    }
    *out = silences;
    *count = texts.n;
    return true;
}

/* ---- Printing ---- */

/* Adds a cell with the matchers. To save space on a terminal, a leading alertname="X" is shown as
 * X, which the command line also accepts. */
static void matchers_cell(struct ctl *c, struct ctl_table *t, const struct shown_silence *s,
                          bool braces)
{
    struct buf b = { 0 };
    if (braces)
        buf_byte(&b, '{');

    for (size_t i = 0; i < s->matchers.n; i++) {
        if (i)
            buf_byte(&b, braces ? ',' : ' ');
        const struct matcher *m = &s->matchers.v[i];
        if (i == 0 && m->op == MATCH_EQ && m->value.n && str_eq(m->name, STR("alertname")) &&
            ctl_terminal_columns(c))
            buf_str(&b, m->value);
        else
            matcher_write(&b, m);
    }

    if (braces)
        buf_byte(&b, '}');
    ctl_table_take(t, &b);
}

static int by_end(const void *left, const void *right)
{
    const struct shown_silence *a = left, *b = right;
    int order = wire_time_cmp(a->ends_at.t, b->ends_at.t);
    return order ? order : a->position < b->position ? -1 : a->position > b->position;
}

enum width { WIDTH_TIGHT, WIDTH_SIMPLE, WIDTH_EXTENDED };

/* Prints the table of silences. IDs are never truncated, because users copy them into other
 * commands. If the table does not fit the terminal, the author column is omitted. */
static void print_table(struct ctl *c, const struct shown_silence *v, size_t n, enum width width)
{
    static const struct {
        const char *text;
        enum width from;
    } headings[] = { { "ID", WIDTH_TIGHT },
                     { "Matchers", WIDTH_TIGHT },
                     { "Starts At", WIDTH_EXTENDED },
                     { "Ends At", WIDTH_TIGHT },
                     { "Updated At", WIDTH_EXTENDED },
                     { "Created By", WIDTH_SIMPLE },
                     { "Comment", WIDTH_TIGHT } };
    static const size_t columns[] = { [WIDTH_TIGHT] = 4, [WIDTH_SIMPLE] = 5, [WIDTH_EXTENDED] = 7 };

    bool wide = width == WIDTH_EXTENDED;
    struct ctl_table t;
    ctl_table_init(&t, c->arena, columns[width]);
    for (size_t i = 0; i < ARRAY_LEN(headings); i++)
        if (width >= headings[i].from)
            ctl_table_cell(&t, str_c(headings[i].text));

    for (size_t i = 0; i < n; i++) {
        ctl_table_cell(&t, v[i].id);
        matchers_cell(c, &t, &v[i], wide);
        if (wide)
            ctl_table_date(c, &t, &v[i].starts_at);
        ctl_table_date(c, &t, &v[i].ends_at);
        if (wide)
            ctl_table_date(c, &t, &v[i].updated_at);
        if (width != WIDTH_TIGHT)
            ctl_table_cell(&t, v[i].created_by);
        ctl_table_cell(&t, v[i].comment);
    }

    if (!ctl_terminal_columns(c) || ctl_table_fit(&t, 1, ctl_terminal_columns(c)) ||
        width == WIDTH_TIGHT)
        ctl_table_write(&t, &c->out);
    else
        print_table(c, v, n, WIDTH_TIGHT);
}

static void print_silences(struct ctl *c, struct shown_silence *v, size_t n)
{
    for (size_t i = 0; i < n; i++)
        if (v[i].error.n)
            ctl_warn(c,
                     arena_printf(c->arena, "%.*s: %.*s", STR_ARG(v[i].id), STR_ARG(v[i].error)));

    if (c->f.quiet) {
        for (size_t i = 0; i < n; i++)
            buf_printf(&c->out, "%.*s\n", STR_ARG(v[i].id));
        return;
    }

    if (str_eq(c->f.output, STR("json"))) {
        buf_byte(&c->out, '[');
        for (size_t i = 0; i < n; i++) {
            if (i)
                buf_byte(&c->out, ',');
            buf_str(&c->out, v[i].raw);
        }
        buf_c(&c->out, "]\n");
        return;
    }

    mem_sort(v, n, sizeof *v, by_end);
    print_table(c, v, n, str_eq(c->f.output, STR("extended")) ? WIDTH_EXTENDED : WIDTH_SIMPLE);
}

/* ---- query ---- */

/* Returns whether a silence passes the filter flags of `silence query`. */
static bool passes_filters(const struct ctl *c, const struct shown_silence *s, struct wire_time now)
{
    bool expired = wire_time_cmp(s->ends_at.t, now) < 0;
    if (expired != c->f.expired)
        return false;

    if (c->f.within_ns > 0) {
        if (!c->f.expired && wire_time_cmp(s->ends_at.t, wire_time_add_ns(now, c->f.within_ns)) > 0)
            return false;
        if (c->f.expired && wire_time_cmp(s->ends_at.t, wire_time_add_ns(now, -c->f.within_ns)) < 0)
            return false;
    }

    if (c->f.created_by.n && !str_eq(s->created_by, c->f.created_by))
        return false;
    return c->f.id.n == 0 || str_eq(s->id, c->f.id);
}

int ctl_silence_query(struct ctl *c)
{
    struct buf q = { 0 };
    struct str_list texts = ctl_matcher_texts(c);
    buf_c(&q, "/silences");
    for (size_t i = 0; i < texts.n; i++) {
        buf_c(&q, i ? "&filter=" : "?filter=");
        http_query_escape(&q, texts.v[i]);
    }

    struct str path = arena_str_take(c->arena, &q), body;
    struct shown_silence *v;
    size_t n, kept = 0;
    if (!ctl_replicas_get(c, path, "/silences", "getSilences", "id", &body) ||
        !read_silences(c, body, &v, &n))
        return ctl_fail(c);

    struct wire_time now = clock_wall();
    for (size_t i = 0; i < n; i++)
        if (passes_filters(c, &v[i], now))
            v[kept++] = v[i];
    print_silences(c, v, kept);
    return 0;
}

/* ---- Helpers shared with `silence add` ---- */

bool silence_read_span(struct ctl *c, struct go_time *start, struct go_time *end,
                       bool duration_given)
{
    int64_t ms;
    if (c->f.start.n && !ctl_parse_time(c->f.start, start, &c->err))
        return false;
    if (c->f.end.n)
        return ctl_parse_time(c->f.end, end, &c->err);
    if (!duration_given)
        return true;

    if (!duration_parse(c->f.duration, &ms, &c->err))
        return false;
    if (ms == 0)
        return err_set(&c->err, ERR_INVALID, "silence duration must be greater than 0");
    *end = (struct go_time){ .t = wire_time_add_ms(start->t, ms) };
    return true;
}

static bool read_new_id(struct ctl *c, struct str response, struct str *id, struct err *err)
{
    json_t *object = ctl_json_parse(response, err);
    if (!object)
        return false;
    *id = js_copy(c->arena, object, "silenceID");
    json_decref(object);
    return true;
}

bool silence_post(struct ctl *c, struct str body, struct str *id)
{
    struct str response;
    return ctl_api_ok(c, "POST", STR("/silences"), body, "/silences", "postSilences", &response) &&
           read_new_id(c, response, id, &c->err);
}

/* ---- expire, update ---- */

static struct str silence_path(struct ctl *c, struct str id)
{
    struct buf b = { 0 };
    buf_c(&b, "/silence/");
    http_path_escape(&b, id);
    return arena_str_take(c->arena, &b);
}

int ctl_silence_expire(struct ctl *c)
{
    struct str response;
    if (c->f.ids.n == 0)
        return ctl_failf(c, "no silence IDs specified");
    for (size_t i = 0; i < c->f.ids.n; i++)
        if (!ctl_api_ok(c, "DELETE", silence_path(c, c->f.ids.v[i]), STR_EMPTY,
                        "/silence/{silenceID}", "deleteSilence", &response))
            return ctl_fail(c);
    return 0;
}

enum silence_form { FORM_POSTED, FORM_SHOWN };

/* Encodes a silence for a POST request or for output. The output form includes the status and
 * update time. */
static struct str silence_json(struct ctl *c, const struct shown_silence *s, enum silence_form form)
{
    struct buf b = { 0 };
    struct json_writer w;

    json_writer_init(&w, &b);
    jw_object(&w);
    jw_kv(&w, STR("id"), s->id);
    if (form == FORM_SHOWN) {
        jw_key_object(&w, STR("status"));
        jw_kv(&w, STR("state"), s->state);
        jw_object_end(&w);
        ctl_write_time(&w, STR("updatedAt"), &s->updated_at);
    }

    const struct str annotations = ctl_json_member_text(c->arena, s->raw, "annotations", STR_EMPTY);
    if (annotations.n) {
        jw_key(&w, STR("annotations"));
        jw_raw(&w, annotations);
    }
    jw_kv(&w, STR("comment"), s->comment);
    jw_kv(&w, STR("createdBy"), s->created_by);
    ctl_write_time(&w, STR("endsAt"), &s->ends_at);
    jw_key(&w, STR("matchers"));
    jw_raw(&w, ctl_json_member_text(c->arena, s->raw, "matchers", STR("[]")));
    ctl_write_time(&w, STR("startsAt"), &s->starts_at);
    jw_object_end(&w);
    return arena_str_take(c->arena, &b);
}

static bool get_silence(struct ctl *c, struct str id, struct shown_silence *s)
{
    struct str body;
    return ctl_api_ok(c, "GET", silence_path(c, id), STR_EMPTY, "/silence/{silenceID}",
                      "getSilence", &body) &&
           read_silence(c, str_trim(body), s);
}

/* Fetches a silence, applies the flags to it and posts it. On success, *s is the updated silence.
 */
static bool update_one(struct ctl *c, struct str id, struct shown_silence *s)
{
    if (!get_silence(c, id, s) ||
        !silence_read_span(c, &s->starts_at, &s->ends_at, c->f.duration.n > 0))
        return false;

    if (wire_time_cmp(s->starts_at.t, s->ends_at.t) > 0)
        return err_set(&c->err, ERR_INVALID, "silence cannot start after it ends");
    if (c->f.comment.n)
        s->comment = c->f.comment;

    if (!silence_post(c, silence_json(c, s, FORM_POSTED), &s->id))
        return false;

    /* Read the silence back. Behind a load balancer, the request may reach a replica that has not
     * received the update yet. In that case, show the silence as it was posted. */
    struct shown_silence stored;
    if (get_silence(c, s->id, &stored) && wire_time_cmp(stored.updated_at.t, s->updated_at.t) > 0)
        *s = stored;
    else
        s->raw = silence_json(c, s, FORM_SHOWN);
    c->err = (struct err){ 0 };

    silence_report_muted(c, &s->matchers, &s->starts_at);
    return true;
}

int ctl_silence_update(struct ctl *c)
{
    if (c->f.ids.n == 0)
        return ctl_failf(c, "no silence IDs specified");
    struct shown_silence *v = arena_alloc_array(c->arena, c->f.ids.n, sizeof *v);
    for (size_t i = 0; i < c->f.ids.n; i++) {
        if (!update_one(c, c->f.ids.v[i], &v[i]))
            return ctl_fail(c);
        v[i].position = i;
    }
    print_silences(c, v, c->f.ids.n);
    return 0;
}

/* ---- import ---- */

/* Returns the JSON of a silence without its read-only members. Unless keep_id is true, the ID is
 * also removed, so that the server creates a new silence. */
static struct str import_body(struct ctl *c, struct str raw, bool keep_id)
{
    struct json_reader r;
    struct str key, value;
    struct buf b = { 0 };
    struct json_writer w;
    json_writer_init(&w, &b);
    json_reader_init(&r, raw, c->arena);

    jw_object(&w);
    if (jr_object(&r))
        while (jr_member(&r, &key) && jr_raw(&r, &value)) {
            bool read_only = str_eq(key, STR("status")) || str_eq(key, STR("updatedAt"));
            if (read_only || (str_eq(key, STR("id")) && !keep_id))
                continue;
            jw_key(&w, key);
            jw_raw(&w, value);
        }
    jw_object_end(&w);
    return arena_str_take(c->arena, &b);
}

/* A slot for one request in flight. --worker sets the number of slots. */
struct import_worker {
    struct ctl_request *request; /* NULL if the slot is free. */
    struct str raw;
    bool sent_without_id; /* The request was sent without the silence's ID. */
};

struct silence_import {
    struct ctl *c;
    struct import_worker *workers;
    size_t workers_count, busy, total, failed;
};

static void import_send(struct silence_import *im, struct import_worker *w, bool keep_id)
{
    w->sent_without_id = !keep_id;
    w->request =
        ctl_api_begin(im->c, "POST", STR("/silences"), import_body(im->c, w->raw, keep_id));
}

static void import_fail(struct silence_import *im, struct str raw, const struct err *reason)
{
    struct shown_silence s = { .id = STR_EMPTY };
    (void)read_silence(im->c, raw, &s);
    ctl_progress_erase(im->c);
    fprintf(stderr, "Error adding silence id='%.*s': %s\n", STR_ARG(s.id), reason->text);
    im->failed++;
}

/* Handles a finished request. If the server does not know the ID, retries without it. */
static void import_finish(struct silence_import *im, struct import_worker *w)
{
    struct ctl *c = im->c;
    const struct ctl_request *q = w->request;
    struct err err = q->err;
    struct str id = STR_EMPTY;
    bool ok = q->ok &&
              ctl_response_check(&q->response, "POST", STR("/silences"), "/silences",
                                 "postSilences", &err) &&
              read_new_id(c, q->response.body, &id, &err);

    if (!ok && err.code == ERR_NOT_FOUND && !w->sent_without_id) {
        import_send(im, w, false);
        return;
    }

    w->request = NULL;
    im->busy--;
    if (ok)
        buf_printf(&c->out, "%.*s\n", STR_ARG(id));
    else
        import_fail(im, w->raw, &err);
}

/* Waits until at least one more worker is free or, if `all` is true, until all are. */
static void import_wait(struct silence_import *im, bool all)
{
    size_t enough = all || im->busy == 0 ? 0 : im->busy - 1;
    while (im->busy > enough) {
        ctl_api_wait(im->c);
        for (size_t i = 0; i < im->workers_count; i++)
            if (im->workers[i].request && im->workers[i].request->done)
                import_finish(im, &im->workers[i]);
    }
}

/* Starts the import of one silence, after waiting for a free worker if necessary. */
static void import_one(struct silence_import *im, struct str raw)
{
    if (im->busy == im->workers_count)
        import_wait(im, false);
    struct import_worker *w = im->workers;
    while (w->request)
        w++;

    w->raw = raw;
    im->busy++;
    im->total++;
    import_send(im, w, !im->c->f.force);
}

int ctl_silence_import(struct ctl *c)
{
    struct silence_import im = { .c = c };
    struct json_reader r;
    struct err reason = { 0 };
    struct str text, raw;
    im.workers_count = c->f.workers < 1                    ? 1
                       : c->f.workers > IMPORT_WORKERS_MAX ? IMPORT_WORKERS_MAX
                                                           : (size_t)c->f.workers;
    im.workers = arena_alloc_array(c->arena, im.workers_count, sizeof *im.workers);

    if (!ctl_read_file(c, c->f.import_file.n ? c->f.import_file : STR("/dev/stdin"), &text,
                       &c->err))
        return ctl_fail(c);

    json_reader_init(&r, text, c->arena);
    enum jr_type first = jr_peek(&r);

    /* The message is the one that Go's JSON decoder gives for input that is not an array. */
    if (first != JR_ARRAY && !r.failed && first != JR_NONE)
        return ctl_failf(c, NOT_JSON "not at beginning of value");

    /* Connect even for an empty list, so that a missing URL or a version mismatch is reported. */
    if (jr_array(&r) && !ctl_connect(c))
        return ctl_fail(c);

    while (jr_element(&r) && jr_raw(&r, &raw)) {
        import_one(&im, raw);
        ctl_progress(c, "importing silences", (double)r.at / (double)text.n);
    }
    import_wait(&im, true);

    if (!jr_finish(&r, &reason))
        return ctl_failf(c, NOT_JSON "%s", reason.text);
    return im.failed ? ctl_failf(c, "couldn't import %zu out of %zu silences", im.failed, im.total)
                     : 0;
}
