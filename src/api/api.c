/* Helpers that the handlers of both APIs share: ending a call, writing JSON responses, submitting
 * backend operations and parsing parameters. */
#include "api/api.h"

#include "base/crypto/hash.h"
#include "base/json/writer.h"
#include "base/log.h"
#include "base/regex/effort.h"
#include "config/config.h"
#include "model/matcher_effort.h"

/* Allows a list of thousands of names, and takes about a millisecond at worst. */
#define CHEAP_MATCHERS_STEPS_MAX 50000

/* ---- Scheduling ---- */

bool api_cancelled(const struct api_call *call)
{
    return call->transport && call->transport->cancelled(call->carrier);
}

void api_hold(const struct api_call *call, size_t bytes)
{
    if (call->transport)
        call->transport->hold(call->carrier, bytes);
}

static bool op_cancelled(const struct api_op *op)
{
    return api_cancelled(op->user);
}

bool api_matches(const struct api_call *call, const struct matchers *matchers, struct labels labels)
{
    return !api_cancelled(call) && matchers_match_bounded(matchers, labels, /*shares=*/1);
}

bool api_check_cheap_matchers(const struct matchers *sets, size_t sets_count, struct err *err)
{
    const uint64_t steps = matchers_cost(sets, sets_count).match_steps;
    return steps <= CHEAP_MATCHERS_STEPS_MAX ||
           err_set(err, ERR_LIMIT, "the matchers are too costly: %llu steps (limit: %d)",
                   (unsigned long long)steps, CHEAP_MATCHERS_STEPS_MAX);
}

void api_defer(struct api_call *call, void (*run)(void *arg), void *arg)
{
    if (call->transport)
        call->transport->defer(call->carrier, run, arg);
    else
        run(arg);
}

/* ---- Access ---- */

void api_call_dispatch(struct api_call *call)
{
    const struct api_route *route = api_call_route(call);
    if (access_permits(&call->access, route->role)) {
        /* Only reads can be cancelled. The backend also recognizes a read by this callback. */
        call->op.read_cancelled = route->class == CLASS_READ ? op_cancelled : NULL;
        if (call->api)
            call->patterns.memory = call->api->memory;
        route->handle(call);
        return;
    }
    access_respond_denied(&call->access, route->role, call->res);
    api_finish(call);
}

void api_audit_detail(struct api_call *call, const char *key, struct str value)
{
    ASSERT(call->audit_details_count < API_AUDIT_DETAILS_MAX);
    call->audit_details[call->audit_details_count++] = (struct api_audit_detail){ key, value };
}

/* ---- Responses ---- */

void api_finish(struct api_call *call)
{
    if (call->job)
        call->end_job(call);
    config_release(call->config);
    call->config = NULL;
    call->finish(call);
}

void api_respond_json(struct api_call *call, int status, struct str body)
{
    http_response_text(call->res, status, STR("application/json"), body);
    api_finish(call);
}

static void respond_with_json_body(struct api_call *call, int status)
{
    http_response_set_header(call->res, STR("Content-Type"), STR("application/json"));
    api_respond_empty(call, status);
}

void api_body_begin(struct api_call *call, struct json_writer *w)
{
    json_writer_init(w, &call->res->body);
}

void api_body_end(struct api_call *call)
{
    buf_byte(&call->res->body, '\n');
    respond_with_json_body(call, 200);
}

/* The ETag is a hash of the body rather than a version number, because the body also depends on
 * silences and the time, and the next request may reach another replica. It is weak because the
 * body may still be compressed. */
void api_body_end_tagged(struct api_call *call)
{
    buf_byte(&call->res->body, '\n');
    struct str tag = arena_printf(call->req->arena, "W/\"%016llx\"",
                                  (unsigned long long)hash_xxh64(buf_view(&call->res->body)));
    http_response_header(call->res, STR("ETag"), tag);

    if (str_contains(http_request_header(call->req, STR("If-None-Match")),
                     str_from(tag, strlen("W/")))) {
        buf_reset(&call->res->body);
        api_respond_empty(call, 304);
    } else {
        respond_with_json_body(call, 200);
    }
}

void api_respond_string(struct api_call *call, int status, struct str text)
{
    struct json_writer w;
    api_body_begin(call, &w);
    jw_str(&w, text);
    buf_byte(w.out, '\n');
    respond_with_json_body(call, status);
}

bool api_respond_bad(struct api_call *call, struct str text)
{
    api_respond_string(call, call->patterns.was_refused ? 503 : 400, text);
    return false;
}

void api_respond_failure(struct api_call *call, int status, const char *what, struct str why)
{
    log_error(what, LOG_STR("component", STR("api")), LOG_STR("version", STR("v2")),
              LOG_STR("path", call->req->path), LOG_STR("method", call->req->method),
              LOG_STR("err", why));
    api_respond_string(call, status, why);
}

void api_respond_empty(struct api_call *call, int status)
{
    call->res->status = status;
    api_finish(call);
}

bool api_respond_error(struct api_call *call, int status, struct str text)
{
    http_respond_error(call->res, status, text);
    api_finish(call);
    return false;
}

void api_respond_rejection(struct api_call *call, const struct api_rejection *rejection)
{
    struct json_writer w;
    api_body_begin(call, &w);
    jw_object(&w);
    jw_kv_i64(&w, STR("code"), rejection->code);
    jw_kv(&w, STR("message"), rejection->message);
    jw_object_end(&w);
    respond_with_json_body(call, rejection->status);
}

void api_respond_stream(struct api_call *call, http_body_pull *pull, void *arg,
                        void (*end)(void *arg))
{
    if (!http_header_get(call->res->headers, call->res->headers_count, STR("Content-Type")).n)
        http_response_header(call->res, STR("Content-Type"), STR("application/json"));
    call->res->pull = pull;
    call->res->pull_arg = arg;
    call->res->pull_end = end;
    api_respond_empty(call, 200);
}

void api_write_labels(struct json_writer *w, struct str key, struct labels labels)
{
    jw_key(w, key);
    labels_write_json(w, labels);
}

void api_write_time(struct json_writer *w, struct str key, struct wire_time t)
{
    jw_key(w, key);
    buf_byte(w->out, '"');
    rfc3339_write_ms(w->out, t);
    buf_byte(w->out, '"');

    /* The value bypassed the writer, which must still put a comma before the next member. */
    w->need_comma = true;
}

/* ---- Backend operations ---- */

/* Charges the client for the view that its operation has returned. A slow response can be the last
 * holder of the view, and of the versions that it lists. */
static void charge_view(const struct api_call *call)
{
    const struct api_op *op = &call->op;
    if ((op->type == API_ALERTS || op->type == API_GROUPS) && op->view) {
        api_hold(call, op->view->alerts_count * sizeof *op->view->alerts);
        call->transport->pin(call->carrier, op->view->pinned_bytes);
    } else if (op->type == API_SILENCES && op->silences) {
        call->transport->pin(call->carrier, op->silences->pinned_bytes);
    }
}

static void run_op_done(void *arg)
{
    struct api_call *call = arg;
    if (call->transport && call->op.ok)
        charge_view(call);

    /* A header leaves Alertmanager's response body unchanged. See RFC 7234, section 5.5. */
    if (call->op.silence.is_unsaved)
        http_response_header(
            call->res, STR("Warning"),
            STR("299 tocsin \"The change is in effect, but the server cannot write it to disk now. "
                "It is lost if all replicas stop before it is saved.\""));
    call->op_done(&call->op);
}

static void defer_op_done(struct api_op *op)
{
    api_defer(op->user, run_op_done, op->user);
}

void api_submit(struct api_call *call, enum api_op_type type, void (*done)(struct api_op *op))
{
    call->op.type = type;
    call->op_done = done;
    call->op.done = type == API_PUT_ALERTS ? done : defer_op_done;
    call->op.user = call;
    call->op.arena = call->req->arena;
    call->op.now = call->now;
    call->api->backend.submit(call->api->backend.arg, &call->op);
}

bool api_op_ok(struct api_op *op, int status, void (*end)(void *state))
{
    if (op->ok)
        return true;
    if (end)
        end(op->state);
    api_respond_string(op->user, op->err.code == ERR_UNAVAILABLE ? 503 : status,
                       err_text(&op->err));
    return false;
}

/* ---- Parameters ---- */

bool api_param_bool(const struct api_call *call, struct str name, bool fallback)
{
    static const struct str true_values[] = {
        STR_INIT("1"),       STR_INIT("t"),        STR_INIT("true"), STR_INIT("y"),
        STR_INIT("yes"),     STR_INIT("ok"),       STR_INIT("on"),   STR_INIT("enabled"),
        STR_INIT("checked"), STR_INIT("selected"),
    };
    struct str value = http_param_last(&call->params, name);
    if (value.n == 0)
        return fallback;

    for (size_t i = 0; i < ARRAY_LEN(true_values); i++)
        if (str_eq_nocase(value, true_values[i]))
            return true;
    return false;
}

bool api_param_matchers(struct api_call *call, struct str name, struct matchers *out,
                        struct err *err)
{
    struct arena *arena = call->req->arena;
    const struct str_list texts = http_param_all(arena, &call->params, name);

    /* The total cost of the regular expressions, which regex_spend() limits. */
    size_t effort = 0;
    *out = (struct matchers){ .v = arena_alloc_array(arena, texts.n, sizeof *out->v) };

    for (size_t i = 0; i < texts.n; i++) {
        bool ok = matcher_parse_budgeted(arena, call->api->mode, texts.v[i], &call->patterns,
                                         &out->v[i], err);
        if (ok) {
            out->n++;
            ok = regex_spend(&effort, out->v[i].re, err);
        }
        if (!ok) {
            matchers_deinit(out);
            return false;
        }
    }
    api_hold(call, matchers_regex_bytes(out, 1));
    return true;
}

bool api_param_filter(struct api_call *call, struct matchers *out)
{
    struct err err = { 0 };
    return api_param_matchers(call, STR("filter"), out, &err) ||
           api_respond_bad(call, err_text(&err));
}

struct labels api_filter_labels(struct arena *arena, const struct matchers *filter)
{
    struct label *pairs = arena_alloc_array(arena, filter->n, sizeof *pairs);
    size_t count = 0;
    for (size_t i = 0; i < filter->n; i++)
        if (filter->v[i].op == MATCH_EQ)
            pairs[count++] = (struct label){ filter->v[i].name, filter->v[i].value };
    return labels_normalize(pairs, count);
}
