/* The route table of /api/v2, the checks that precede every handler, and the small endpoints. The
 * checks run in go-openapi's order: path, method, Accept (for requests without a body),
 * Content-Type, parameters, body. */
#include "api/api.h"

#include "api/alertmanager/alerts_decode.h"
#include "base/crypto/ids.h"
#include "base/json/writer.h"
#include "base/utf8.h"
#include "config/config.h"
#include "io/http/header.h"

const struct metric_desc api_metrics[] = {
    METRIC(COUNTER, struct api_stats, received_firing, "alertmanager_alerts_received_total",
           "Alerts posted to the API, by whether they were firing or resolved.",
           "status=firing,version=v2"),
    METRIC(COUNTER, struct api_stats, received_resolved, "alertmanager_alerts_received_total",
           "Alerts posted to the API, by whether they were firing or resolved.",
           "status=resolved,version=v2"),
    METRIC(COUNTER, struct api_stats, invalid, "alertmanager_alerts_invalid_total",
           "Alerts posted to the API that failed validation.", "version=v2"),
};
const size_t api_metrics_count = ARRAY_LEN(api_metrics);

/* ---- small endpoints ---- */

static void write_receiver(struct json_writer *w, const struct config_receiver *r)
{
    jw_object(w);
    api_write_labels(w, STR("labels"), r->labels);
    jw_kv(w, STR("name"), r->name);
    jw_object_end(w);
}

static void get_receivers(struct api_call *c)
{
    struct matchers labels;
    struct err err = { 0 };
    if (!api_param_matchers(c, STR("receiver_matchers"), &labels, &err)) {
        err_wrap(&err, "failed to parse receiver_matchers param");
        api_respond_string(c, 400, err_text(&err));
        return;
    }

    struct json_writer w;
    api_body_begin(c, &w);
    jw_array(&w);
    for (size_t i = 0; c->config && i < c->config->receivers_count; i++)
        if (api_matches(c, &labels, c->config->receivers[i].labels))
            write_receiver(&w, &c->config->receivers[i]);
    jw_array_end(&w);
    matchers_deinit(&labels);
    api_body_end(c);
}

static void write_cluster(struct json_writer *w, const struct api_cluster *cluster)
{
    jw_key_object(w, STR("cluster"));
    if (cluster->name.n)
        jw_kv(w, STR("name"), cluster->name);
    jw_key_array(w, STR("peers"));
    for (size_t i = 0; i < cluster->peers_count; i++) {
        jw_object(w);
        jw_kv(w, STR("address"), cluster->peers[i].address);
        jw_kv(w, STR("name"), cluster->peers[i].name);
        jw_object_end(w);
    }
    jw_array_end(w);
    jw_kv(w, STR("status"), cluster->status);
    jw_object_end(w);
}

static void on_status(struct api_op *q)
{
    struct api_call *c = q->user;
    struct buf text = { 0 };
    struct json_writer w;

    api_body_begin(c, &w);
    jw_object(&w);
    write_cluster(&w, &q->cluster);

    jw_key_object(&w, STR("config"));
    if (c->config)
        config_dump(c->config, &text);
    jw_kv(&w, STR("original"), buf_view(&text));
    jw_object_end(&w);

    api_write_time(&w, STR("uptime"), c->api->backend.started);
    jw_key_object(&w, STR("versionInfo"));
    jw_kv(&w, STR("branch"), STR("HEAD"));
    jw_kv(&w, STR("buildDate"), STR_EMPTY);
    jw_kv(&w, STR("buildUser"), STR_EMPTY);
    jw_kv(&w, STR("goVersion"), STR_EMPTY);
    jw_kv(&w, STR("revision"), c->api->revision);
    jw_kv(&w, STR("version"), c->api->version);
    jw_object_end(&w);
    jw_object_end(&w);

    buf_deinit(&text);
    api_body_end(c);
}

static void get_status(struct api_call *c)
{
    api_submit(c, API_STATUS, on_status);
}

static void on_alerts_stored(struct api_op *q)
{
    struct api_call *c = q->user;
    const struct decoded_alerts *in = c->op.state;
    if (!q->ok && q->err.code == ERR_LIMIT)
        api_respond_failure(c, 429, "Rejected alerts", err_text(&q->err));
    else if (!q->ok)
        api_respond_failure(c, q->err.code == ERR_UNAVAILABLE ? 503 : 500,
                            "Failed to create alerts", err_text(&q->err));
    else if (in->errors.n)
        api_respond_failure(c, 400, "Failed to validate alerts", in->errors);
    else
        api_respond_empty(c, 200);
}

static void post_alerts(struct api_call *c)
{
    struct decoded_alerts *in = ARENA_NEW(c->req->arena, struct decoded_alerts);
    struct api_rejection rejection = { 0 };
    const struct alerts_decode_options rules = {
        .now = c->now,
        .resolve_timeout_ms = c->config ? c->config->global.resolve_timeout_ms : 5 * 60 * 1000,
        .classic_names = c->api->mode == MATCHER_CLASSIC,
        .bytes_max = c->api->alerts_bytes_max / 3,
    };

    if (!alerts_decode(c->req->arena, c->req->body, &rules, in, &rejection)) {
        api_respond_rejection(c, &rejection);
        return;
    }

    counter_add_shared(&c->api->stats.received_firing, in->firing);
    counter_add_shared(&c->api->stats.received_resolved, in->resolved);
    counter_add_shared(&c->api->stats.invalid, in->invalid);

    c->op.specs = in->specs;
    c->op.specs_count = in->specs_count;
    c->op.state = in;
    if (in->specs_count == 0) {
        c->op.ok = true;
        c->op.user = c;
        on_alerts_stored(&c->op);
        return;
    }
    api_submit(c, API_PUT_ALERTS, on_alerts_stored);
}

/* ---- routing ---- */

static const struct api_route routes[] = {
    { { "GET", "/alerts" }, api_get_alerts, ACCESS_READ, CLASS_READ, 0 },
    { { "POST", "/alerts" }, post_alerts, ACCESS_SEND, CLASS_CRITICAL, 0 },
    { { "GET", "/alerts/groups" }, api_get_groups, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/receivers" }, get_receivers, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/silences" }, api_get_silences, ACCESS_READ, CLASS_READ, 0 },
    { { "POST", "/silences" }, api_post_silences, ACCESS_SILENCE, CLASS_WRITE, 0 },
    { { "GET", "/silence/:silenceID" }, api_get_silence, ACCESS_READ, CLASS_READ, 0 },
    { { "DELETE", "/silence/:silenceID" }, api_delete_silence, ACCESS_SILENCE, CLASS_CRITICAL, 0 },
    { { "GET", "/status" }, get_status, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/session" }, api_get_session, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/flags" }, api_get_flags, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/groups" }, api_get_summary, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/alerts" }, api_get_group_alerts, ACCESS_READ, CLASS_READ, 0 },
    { { "POST", "/tocsin/acks" }, api_post_acks, ACCESS_SILENCE, CLASS_CRITICAL, 0 },
    { { "GET", "/tocsin/heartbeats" }, api_get_heartbeats, ACCESS_READ, CLASS_READ, 0 },
    { { "POST", "/tocsin/heartbeats/:name" }, api_post_heartbeat, ACCESS_SEND, CLASS_CRITICAL, 0 },
    { { "GET", "/tocsin/match" }, api_get_match, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/events" }, api_get_events, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/routes" }, api_get_routes, ACCESS_READ, CLASS_READ, 0 },
    { { "POST", "/tocsin/receivers/test" }, api_post_receiver_test, ACCESS_ADMIN, CLASS_WRITE, 0 },
    { { "GET", "/tocsin/mutes" }, api_get_mutes, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/activity" }, api_get_activity, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/why" }, api_get_why, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/cluster" }, api_get_cluster, ACCESS_READ, CLASS_READ, 0 },
    { { "POST", "/tocsin/backup" }, api_post_backup, ACCESS_ADMIN, CLASS_WRITE, 0 },
};

static bool cors_method_allowed(struct str method)
{
    return str_eq_nocase(method, STR("GET")) || str_eq_nocase(method, STR("POST")) ||
           str_eq_nocase(method, STR("HEAD")) || str_eq_nocase(method, STR("OPTIONS"));
}

static void add_cors_headers(const struct http_request *req, struct http_response *res)
{
    http_response_set_header(res, STR("Cache-Control"), STR("no-store"));
    http_response_header(res, STR("Vary"), STR("Origin"));
    if (http_request_header(req, STR("Origin")).n && cors_method_allowed(req->method))
        http_response_header(res, STR("Access-Control-Allow-Origin"), STR("*"));
}

static bool header_list_allowed(struct str list)
{
    static const struct str simple[] = { STR_INIT("accept"), STR_INIT("content-type"),
                                         STR_INIT("x-requested-with") };
    struct str one;
    while (str_split(&list, ',', &one)) {
        bool known = false;
        one = str_trim(one);
        for (size_t i = 0; i < ARRAY_LEN(simple); i++)
            known = known || one.n == 0 || str_eq_nocase(one, simple[i]);
        if (!known)
            return false;
    }
    return true;
}

/* Responds to a CORS preflight request. Like the rs/cors package, it always returns 204 and omits
 * the Allow headers if the request is not permitted. */
static void preflight(struct api_call *c)
{
    const struct http_request *req = c->req;
    struct http_response *res = c->res;
    struct str method = http_request_header(req, STR("Access-Control-Request-Method"));
    struct str headers = http_request_header(req, STR("Access-Control-Request-Headers"));
    http_response_header(
        res, STR("Vary"),
        STR("Origin, Access-Control-Request-Method, Access-Control-Request-Headers"));

    bool allowed = cors_method_allowed(method);
    if (http_request_header(req, STR("Origin")).n && allowed && header_list_allowed(headers)) {
        http_response_header(res, STR("Access-Control-Allow-Origin"), STR("*"));
        http_response_header(res, STR("Access-Control-Allow-Methods"), method);
        if (headers.n)
            http_response_header(res, STR("Access-Control-Allow-Headers"), headers);
    }
    api_respond_empty(c, 204);
}

static void reject(struct api_call *c, int status, int code, struct str message)
{
    api_respond_rejection(c, &(struct api_rejection){ status, code, message });
}

/* Responds with 405. go-openapi lists the allowed methods without OPTIONS and without spaces, as in
 * "GET,POST". */
static void reject_method(struct api_call *c)
{
    struct arena *a = c->req->arena;
    struct str rest = c->route.allowed, one, allowed = STR_EMPTY;
    while (str_split(&rest, ',', &one))
        if (!str_eq(str_trim(one), STR("OPTIONS")))
            allowed = arena_printf(a, "%.*s%s%.*s", STR_ARG(allowed), allowed.n ? "," : "",
                                   STR_ARG(str_trim(one)));

    http_response_header(c->res, STR("Allow"), allowed);
    reject(c, 405, 405,
           arena_printf(a, "method %.*s is not allowed, but [%.*s] are", STR_ARG(c->req->method),
                        STR_ARG(allowed)));
}

static bool accepts_json(const struct http_request *req)
{
    for (size_t i = 0; i < req->headers_count; i++)
        if (str_eq_nocase(req->headers[i].name, STR("Accept")) &&
            http_accept_quality(req->headers[i].value, STR("application/json")))
            return true;
    return !http_request_has_header(req, STR("Accept"));
}

/* Returns true if the request body is declared as JSON. Otherwise it responds with an error. */
static bool check_content_type(struct api_call *c)
{
    struct str type = http_request_header(c->req, STR("Content-Type"));
    struct http_media_type media;
    struct err err = { 0 };
    if (type.n == 0)
        type = STR("application/octet-stream");

    if (!http_media_type_parse(c->req->arena, type, &media, &err) ||
        (str_find_byte(media.type, '/') == STR_NPOS &&
         !err_set(&err, ERR_INVALID, "mediatype: malformed: \"%.*s\" has no subtype",
                  STR_ARG(media.type)))) {
        reject(c, 400, 400,
               arena_printf(c->req->arena,
                            "parsing Content-Type header from \"%.*s\" failed, because %s",
                            STR_ARG(type), err.text));
        return false;
    }

    if (str_eq(media.type, STR("application/json")))
        return true;
    reject(c, 415, 415,
           arena_printf(c->req->arena,
                        "unsupported media type \"%.*s\", only [application/json] are allowed",
                        STR_ARG(media.type)));
    return false;
}

/* The ID format is checked only after the lookup has failed. A peer may have replicated a silence
 * with any ID, and clients must be able to read and expire it. */
void api_respond_no_silence(struct api_call *c)
{
    struct str id = http_route_param(&c->route, STR("silenceID"));
    struct arena *a = c->req->arena;
    if (uuid_valid(id))
        api_respond_empty(c, 404);
    else
        reject(c, 422, 601,
               arena_printf(a, "silenceID in path must be of type uuid: %s", api_quoted(a, id)));
}

static struct str upper(struct arena *a, struct str s)
{
    char *p = arena_alloc(a, s.n);
    for (size_t i = 0; i < s.n; i++)
        p[i] = ascii_upper(s.p[i]);
    return str_of(p, s.n);
}

struct http_routes api_v2_routes(void)
{
    return HTTP_ROUTES(routes);
}

enum http_route_result api_v2_find_route(const struct http_request *req, struct str path,
                                         struct http_route_match *match)
{
    /* go-openapi's router ignores a trailing slash and the case of the method. */
    if (path.n > 1 && path.p[path.n - 1] == '/')
        path.n--;
    return http_route_exact(HTTP_ROUTES(routes), upper(req->arena, req->method), path, req->arena,
                            match);
}

void api_v2_handle(struct api_call *c, struct str requested)
{
    struct arena *a = c->req->arena;
    c->config = c->api->backend.config(c->api->backend.arg);
    if (str_eq(c->req->method, STR("OPTIONS")) &&
        http_request_header(c->req, STR("Access-Control-Request-Method")).n) {
        preflight(c);
        return;
    }

    add_cors_headers(c->req, c->res);
    enum http_route_result found = api_v2_find_route(c->req, requested, &c->route);

    /* go-openapi ignores Accept if the request has a body, because it offers the body's type for
     * the response. */
    bool has_body = c->req->body.n > 0;
    if (found == HTTP_ROUTE_NOT_FOUND)
        reject(c, 404, 404, arena_printf(a, "path /api/v2%.*s was not found", STR_ARG(requested)));
    else if (found != HTTP_ROUTE_FOUND)
        reject_method(c);
    else if (!has_body && !accepts_json(c->req))
        reject(c, 406, 406,
               STR("unsupported media type requested, only [application/json] are available"));
    else if (!has_body || check_content_type(c))
        api_call_dispatch(c);
}
