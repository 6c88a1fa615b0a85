/* Helpers that the handlers of both APIs share: ending a call, writing JSON responses, submitting
 * backend operations and parsing parameters. */
#include "api/api.h"

#include "api/prometheus/v1.h"
#include "base/crypto/hash.h"
#include "base/json/writer.h"
#include "base/log.h"
#include "base/regex/effort.h"
#include "config/config.h"
#include "model/matcher_effort.h"

/* Allows a list of thousands of names, and takes about a millisecond at worst. */
#define CHEAP_MATCHERS_STEPS_MAX 50000

/* ---- Scheduling ---- */

bool api_cancelled(const struct api_call *c)
{
    return c->transport && c->transport->cancelled(c->carrier);
}

void api_hold(const struct api_call *c, size_t bytes)
{
    if (c->transport)
        c->transport->hold(c->carrier, bytes);
}

static bool op_cancelled(const struct api_op *q)
{
    return api_cancelled(q->user);
}

bool api_matches(const struct api_call *c, const struct matchers *matchers, struct labels labels)
{
    return !api_cancelled(c) && matchers_match_bounded(matchers, labels, 1);
}

bool api_check_cheap_matchers(const struct matchers *sets, size_t sets_count, struct err *err)
{
    const uint64_t steps = matchers_cost(sets, sets_count).match_steps;
    return steps <= CHEAP_MATCHERS_STEPS_MAX ||
           err_set(err, ERR_LIMIT, "the matchers are too costly: %llu steps (limit: %d)",
                   (unsigned long long)steps, CHEAP_MATCHERS_STEPS_MAX);
}

void api_defer(struct api_call *c, void (*run)(void *arg), void *arg)
{
    if (c->transport)
        c->transport->defer(c->carrier, run, arg);
    else
        run(arg);
}

/* ---- Access ---- */

void api_call_dispatch(struct api_call *c)
{
    const struct api_route *route = api_call_route(c);
    if (access_permits(&c->access, route->role)) {
        c->op.read_cancelled = route->class == CLASS_READ ? op_cancelled : NULL;
        route->handle(c);
        return;
    }
    access_respond_denied(&c->access, route->role, c->res);
    api_finish(c);
}

void api_audit_detail(struct api_call *c, const char *key, struct str value)
{
    ASSERT(c->audit_details_count < API_AUDIT_DETAILS_MAX);
    c->audit_details[c->audit_details_count++] = (struct api_audit_detail){ key, value };
}

/* ---- Responses ---- */

void api_finish(struct api_call *c)
{
    api_v1_end(c);
    config_release(c->config);
    c->config = NULL;
    c->finish(c);
}

void api_respond_json(struct api_call *c, int status, struct str body)
{
    http_response_text(c->res, status, STR("application/json"), body);
    api_finish(c);
}

static void respond_with_json_body(struct api_call *c, int status)
{
    http_response_set_header(c->res, STR("Content-Type"), STR("application/json"));
    api_respond_empty(c, status);
}

void api_body_begin(struct api_call *c, struct json_writer *w)
{
    json_writer_init(w, &c->res->body);
}

void api_body_end(struct api_call *c)
{
    buf_byte(&c->res->body, '\n');
    respond_with_json_body(c, 200);
}

/* The ETag is a hash of the body rather than a version number, because the body also depends on
 * silences and the time, and the next request may reach another replica. It is weak because the
 * body may still be compressed. */
void api_body_end_tagged(struct api_call *c)
{
    buf_byte(&c->res->body, '\n');
    struct str tag = arena_printf(c->req->arena, "W/\"%016llx\"",
                                  (unsigned long long)hash_xxh64(buf_view(&c->res->body)));
    http_response_header(c->res, STR("ETag"), tag);

    if (str_contains(http_request_header(c->req, STR("If-None-Match")),
                     str_from(tag, strlen("W/")))) {
        buf_reset(&c->res->body);
        api_respond_empty(c, 304);
    } else {
        respond_with_json_body(c, 200);
    }
}

void api_respond_string(struct api_call *c, int status, struct str text)
{
    struct json_writer w;
    api_body_begin(c, &w);
    jw_str(&w, text);
    buf_byte(w.out, '\n');
    respond_with_json_body(c, status);
}

bool api_respond_bad(struct api_call *c, struct str text)
{
    api_respond_string(c, 400, text);
    return false;
}

void api_respond_failure(struct api_call *c, int status, const char *what, struct str why)
{
    log_error(what, LOG_STR("component", STR("api")), LOG_STR("version", STR("v2")),
              LOG_STR("path", c->req->path), LOG_STR("method", c->req->method),
              LOG_STR("err", why));
    api_respond_string(c, status, why);
}

void api_respond_empty(struct api_call *c, int status)
{
    c->res->status = status;
    api_finish(c);
}

bool api_respond_error(struct api_call *c, int status, struct str text)
{
    http_respond_error(c->res, status, text);
    api_finish(c);
    return false;
}

void api_respond_rejection(struct api_call *c, const struct api_rejection *r)
{
    struct json_writer w;
    api_body_begin(c, &w);
    jw_object(&w);
    jw_kv_i64(&w, STR("code"), r->code);
    jw_kv(&w, STR("message"), r->message);
    jw_object_end(&w);
    respond_with_json_body(c, r->status);
}

void api_respond_stream(struct api_call *c, http_body_pull *pull, void *arg, void (*end)(void *arg))
{
    if (!http_header_get(c->res->headers, c->res->headers_count, STR("Content-Type")).n)
        http_response_header(c->res, STR("Content-Type"), STR("application/json"));
    c->res->pull = pull;
    c->res->pull_arg = arg;
    c->res->pull_end = end;
    api_respond_empty(c, 200);
}

void api_write_labels(struct json_writer *w, struct str key, struct labels ls)
{
    jw_key(w, key);
    labels_write_json(w, ls);
}

void api_write_time(struct json_writer *w, struct str key, struct wire_time t)
{
    jw_key(w, key);
    buf_byte(w->out, '"');
    rfc3339_write_ms(w->out, t);
    buf_byte(w->out, '"');
    w->need_comma = true;
}

static void run_op_done(void *call)
{
    struct api_call *c = call;
    c->op_done(&c->op);
}

static void defer_op_done(struct api_op *q)
{
    api_defer(q->user, run_op_done, q->user);
}

void api_submit(struct api_call *c, enum api_op_type what, void (*done)(struct api_op *q))
{
    c->op.type = what;
    c->op_done = done;
    c->op.done = what == API_PUT_ALERTS ? done : defer_op_done;
    c->op.user = c;
    c->op.arena = c->req->arena;
    c->op.now = c->now;
    c->api->backend.submit(c->api->backend.arg, &c->op);
}

bool api_op_ok(struct api_op *q, int status, void (*end)(void *state))
{
    if (q->ok)
        return true;
    if (end)
        end(q->state);
    api_respond_string(q->user, q->err.code == ERR_UNAVAILABLE ? 503 : status, err_text(&q->err));
    return false;
}

/* ---- parameters ---- */

bool api_param_bool(const struct api_call *c, struct str name, bool fallback)
{
    static const struct str true_values[] = {
        STR_INIT("1"),       STR_INIT("t"),        STR_INIT("true"), STR_INIT("y"),
        STR_INIT("yes"),     STR_INIT("ok"),       STR_INIT("on"),   STR_INIT("enabled"),
        STR_INIT("checked"), STR_INIT("selected"),
    };
    struct str value = http_param_last(&c->params, name);
    if (value.n == 0)
        return fallback;

    for (size_t i = 0; i < ARRAY_LEN(true_values); i++)
        if (str_eq_nocase(value, true_values[i]))
            return true;
    return false;
}

bool api_param_matchers(struct api_call *c, struct str name, struct matchers *out, struct err *err)
{
    struct arena *a = c->req->arena;
    const struct str_list texts = http_param_all(a, &c->params, name);
    size_t effort = 0;
    *out = (struct matchers){ .v = arena_alloc_array(a, texts.n, sizeof *out->v) };

    for (size_t i = 0; i < texts.n; i++) {
        if (!matcher_parse(a, c->api->mode, texts.v[i], &out->v[i], NULL, err) ||
            !regex_spend(&effort, out->v[out->n++].re, err)) {
            matchers_deinit(out);
            return false;
        }
    }
    api_hold(c, matchers_regex_bytes(out, 1));
    return true;
}

bool api_param_filter(struct api_call *c, struct matchers *out)
{
    struct err err = { 0 };
    return api_param_matchers(c, STR("filter"), out, &err) || api_respond_bad(c, err_text(&err));
}
