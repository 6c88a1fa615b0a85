/* The route table of /api/v2, the checks that precede every handler, and the small endpoints. The
 * checks run in go-openapi's order: path, method, Accept (for requests without a body),
 * Content-Type, parameters, body. */
#include "api/alertmanager/v2.h"

#include "api/alertmanager/alerts_decode.h"
#include "api/alertmanager/incident.h"
#include "base/crypto/ids.h"
#include "base/json/writer.h"
#include "base/minmax.h"
#include "base/utf8.h"
#include "config/alertmanager/alertmanager_config.h"
#include "io/http/header.h"

#define RESOLVE_TIMEOUT_DEFAULT_MS (5 * 60 * 1000)

const struct metric_desc api_metrics[] = {
    METRIC(COUNTER, struct api_stats, received_firing, "alertmanager_alerts_received_total",
           "Alerts posted to the API, by whether they were firing or resolved.",
           "status=firing,version=v2"),
    METRIC(COUNTER, struct api_stats, received_resolved, "alertmanager_alerts_received_total",
           "Alerts posted to the API, by whether they were firing or resolved.",
           "status=resolved,version=v2"),
    METRIC(COUNTER, struct api_stats, invalid, "alertmanager_alerts_invalid_total",
           "Alerts posted to the API that failed validation.", "version=v2"),
    METRIC(COUNTER, struct api_stats, posts_rejected, "tocsin_alert_posts_rejected_total",
           "Posts of alerts that were rejected as a whole, because of their size or for "
           "lack of memory or connections."),
};
const size_t api_metrics_count = ARRAY_LEN(api_metrics);

/* ---- Small endpoints ---- */

static void write_receiver(struct json_writer *w, const struct config_receiver *receiver)
{
    jw_object(w);
    api_write_labels(w, STR("labels"), receiver->labels);
    jw_kv(w, STR("name"), receiver->name);
    jw_object_end(w);
}

static void get_receivers(struct api_call *call)
{
    struct matchers labels;
    struct err err = { 0 };
    if (!api_param_matchers(call, STR("receiver_matchers"), &labels, &err)) {
        err_wrap(&err, "failed to parse receiver_matchers param");
        api_respond_bad(call, err_text(&err));
        return;
    }

    struct json_writer w;
    api_body_begin(call, &w);
    jw_array(&w);
    for (size_t i = 0; call->config && i < call->config->alertmanager->receivers_count; i++)
        if (api_matches(call, &labels, call->config->alertmanager->receivers[i].labels))
            write_receiver(&w, &call->config->alertmanager->receivers[i]);
    jw_array_end(&w);
    matchers_deinit(&labels);
    api_body_end(call);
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

static void on_status(struct api_op *op)
{
    struct api_call *call = op->user;
    struct buf text = { 0 };
    struct json_writer w;

    if (!api_op_ok(op, 500, /*end=*/NULL))
        return;

    api_body_begin(call, &w);
    jw_object(&w);
    write_cluster(&w, &op->cluster);

    jw_key_object(&w, STR("config"));
    if (call->config)
        config_dump(call->config, &text);
    jw_kv(&w, STR("original"), buf_view(&text));
    if (call->config && call->config->extensions.alerting.n)
        jw_kv(&w, STR("extensions"), call->config->extensions.alerting);
    jw_object_end(&w);

    api_write_time(&w, STR("uptime"), call->api->backend.started);
    jw_key_object(&w, STR("versionInfo"));
    jw_kv(&w, STR("branch"), STR("HEAD"));
    jw_kv(&w, STR("buildDate"), STR_EMPTY);
    jw_kv(&w, STR("buildUser"), STR_EMPTY);
    jw_kv(&w, STR("goVersion"), STR_EMPTY);
    jw_kv(&w, STR("revision"), call->api->revision);
    jw_kv(&w, STR("version"), call->api->version);
    jw_object_end(&w);
    jw_object_end(&w);

    buf_deinit(&text);
    api_body_end(call);
}

static void get_status(struct api_call *call)
{
    api_submit(call, API_STATUS, on_status);
}

/* The router logs every response with an error status (api/web/rejection_log.h). */
static void on_alerts_stored(struct api_op *op)
{
    struct api_call *call = op->user;
    const struct decoded_alerts *decoded = call->op.state;
    if (!op->ok && op->err.code == ERR_LIMIT)
        api_respond_string(call, 429, err_text(&op->err));
    else if (!op->ok)
        api_respond_string(call, op->err.code == ERR_UNAVAILABLE ? 503 : 500, err_text(&op->err));
    else if (decoded->errors.n)
        api_respond_string(call, 400, decoded->errors);
    else
        api_respond_empty(call, 200);
}

/* Stores the valid alerts of the request. Invalid ones are reported afterwards, with status 400. */
static void post_alerts(struct api_call *call)
{
    /* Decoding may take half of the free memory. A full server must still decode renewals. */
    const struct memory_usage usage = memory_get_usage(call->api->memory);
    const uint64_t room_bytes = memory_room_bytes(MEMORY_ALERTS, usage);

    struct decoded_alerts *decoded = ARENA_NEW(call->req->arena, struct decoded_alerts);
    struct api_rejection rejection = { 0 };
    const struct alerts_decode_options options = {
        .now = call->now,
        .local_zone = call->config ? call->config->local_zone : NULL,
        .address = str_sub(call->req->peer, 0, str_rfind_byte(call->req->peer, ':')),
        .is_from_prometheus =
            str_starts(http_request_header(call->req, STR("User-Agent")), STR("Prometheus/")),
        .resolve_timeout_ms = call->config ? call->config->alertmanager->global.resolve_timeout_ms
                                           : RESOLVE_TIMEOUT_DEFAULT_MS,
        .classic_names = call->api->mode == MATCHER_CLASSIC,
        .bytes_max = max_u64(room_bytes / 2, usage.limit_bytes / 32),
    };

    if (!alerts_decode(call->req->arena, call->req->body, &options, decoded, &rejection)) {
        if (rejection.status == 413)
            counter_add_shared(&call->api->stats.posts_rejected, 1);
        api_respond_rejection(call, &rejection);
        return;
    }

    counter_add_shared(&call->api->stats.received_firing, decoded->firing);
    counter_add_shared(&call->api->stats.received_resolved, decoded->resolved);
    counter_add_shared(&call->api->stats.invalid, decoded->invalid);

    call->op.put_alerts.specs = decoded->specs;
    call->op.put_alerts.specs_count = decoded->specs_count;
    call->op.state = decoded;

    /* With nothing to store, respond as if the backend had succeeded. */
    if (decoded->specs_count == 0) {
        call->op.ok = true;
        call->op.user = call;
        on_alerts_stored(&call->op);
        return;
    }
    api_submit(call, API_PUT_ALERTS, on_alerts_stored);
}

/* ---- Routing ---- */

/* The flag of a route that neither reads nor returns a body, and so accepts all media types. */
enum { ANY_MEDIA_TYPE = 1 };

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
    { { "POST", "/tocsin/silences/check" },
      api_post_silence_check,
      ACCESS_SILENCE,
      CLASS_WRITE,
      0 },
    { { "GET", "/tocsin/intervals" }, api_get_intervals, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/session" }, api_get_session, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/flags" }, api_get_flags, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/groups" }, api_get_summary, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/labels" }, api_get_label_counts, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/integrations" }, api_get_integrations, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/silences" }, api_get_silence_page, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/alerts" }, api_get_group_alerts, ACCESS_READ, CLASS_READ, 0 },
    { { "POST", "/tocsin/acks" }, api_post_acks, ACCESS_SILENCE, CLASS_CRITICAL, 0 },
    { { "GET", "/tocsin/oncall" }, api_get_oncall, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/oncall/preview" }, api_get_override_preview, ACCESS_READ, CLASS_READ, 0 },
    { { "POST", "/tocsin/oncall/overrides" },
      api_post_override,
      ACCESS_SILENCE,
      CLASS_CRITICAL,
      0 },
    { { "DELETE", "/tocsin/oncall/overrides/:id" },
      api_delete_override,
      ACCESS_SILENCE,
      CLASS_CRITICAL,
      0 },
    { { "GET", "/tocsin/oncall/receivers" }, api_get_page_receivers, ACCESS_READ, CLASS_READ, 0 },
    { { "POST", "/tocsin/oncall/pages" }, api_post_page, ACCESS_SILENCE, CLASS_CRITICAL, 0 },
    { { "GET", "/tocsin/heartbeats" }, api_get_heartbeats, ACCESS_READ, CLASS_READ, 0 },
    { { "POST", "/tocsin/heartbeats/:name" },
      api_post_heartbeat,
      ACCESS_SEND,
      CLASS_CRITICAL,
      ANY_MEDIA_TYPE },
    { { "GET", "/tocsin/heartbeats/:name" },
      api_post_heartbeat,
      ACCESS_SEND,
      CLASS_CRITICAL,
      ANY_MEDIA_TYPE },
    { { "HEAD", "/tocsin/heartbeats/:name" },
      api_post_heartbeat,
      ACCESS_SEND,
      CLASS_CRITICAL,
      ANY_MEDIA_TYPE },
    { { "GET", "/tocsin/match" }, api_get_match, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/history" }, api_get_history, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/events" }, api_get_events, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/noise" }, api_get_noise, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/routes" }, api_get_routes, ACCESS_READ, CLASS_READ, 0 },
    { { "POST", "/tocsin/receivers/test" },
      api_post_receiver_test,
      ACCESS_SILENCE,
      CLASS_WRITE,
      0 },
    { { "GET", "/tocsin/mutes" }, api_get_mutes, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/activity" }, api_get_activity, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/incident" }, api_get_incident, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/why" }, api_get_why, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/cluster" }, api_get_cluster, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/tocsin/shadow" }, api_get_shadow, ACCESS_READ, CLASS_READ, 0 },
    { { "POST", "/tocsin/backup" }, api_post_backup, ACCESS_ADMIN, CLASS_WRITE, 0 },
};

bool api_v2_allows_origin(const struct api *api, const struct http_request *req)
{
    const struct str origin = http_request_header(req, STR("Origin"));
    return api->cors_origin && origin.n && regex_match(api->cors_origin, origin);
}

/* Adds Access-Control-Allow-Origin and returns true if the caller's origin may use the method. */
static bool grant_cors(struct api_call *call, struct str method)
{
    static const struct str methods[] = { STR_INIT("GET"), STR_INIT("POST"), STR_INIT("DELETE"),
                                          STR_INIT("OPTIONS") };
    if (!api_v2_allows_origin(call->api, call->req) ||
        !str_among(methods, ARRAY_LEN(methods), method))
        return false;
    http_response_header(call->res, STR("Access-Control-Allow-Origin"),
                         http_request_header(call->req, STR("Origin")));
    return true;
}

/* Responds to a CORS preflight request. Like the rs/cors package, it always returns 204 and omits
 * the Allow headers if the request is not permitted. */
static void respond_to_preflight(struct api_call *call)
{
    const struct http_request *req = call->req;
    struct http_response *res = call->res;
    struct str method = http_request_header(req, STR("Access-Control-Request-Method"));
    struct str headers = http_request_header(req, STR("Access-Control-Request-Headers"));
    http_response_header(
        res, STR("Vary"),
        STR("Origin, Access-Control-Request-Method, Access-Control-Request-Headers"));

    if (grant_cors(call, method)) {
        http_response_header(res, STR("Access-Control-Allow-Methods"), method);
        if (headers.n)
            http_response_header(res, STR("Access-Control-Allow-Headers"), headers);
        http_response_header(res, STR("Access-Control-Max-Age"), STR("600"));
    }
    api_respond_empty(call, 204);
}

static void reject(struct api_call *call, int status, int code, struct str message)
{
    api_respond_rejection(call, &(struct api_rejection){ status, code, message });
}

/* Responds with 405. go-openapi lists the allowed methods without OPTIONS and without spaces, as in
 * "GET,POST". */
static void reject_method(struct api_call *call)
{
    struct arena *arena = call->req->arena;
    struct str rest = call->route.allowed, method, allowed = STR_EMPTY;
    while (str_split(&rest, ',', &method))
        if (!str_eq(str_trim(method), STR("OPTIONS")))
            allowed = arena_printf(arena, "%.*s%s%.*s", STR_ARG(allowed), allowed.n ? "," : "",
                                   STR_ARG(str_trim(method)));

    http_response_header(call->res, STR("Allow"), allowed);
    reject(call, 405, 405,
           arena_printf(arena, "method %.*s is not allowed, but [%.*s] are",
                        STR_ARG(call->req->method), STR_ARG(allowed)));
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
static bool check_content_type(struct api_call *call)
{
    struct str type = http_request_header(call->req, STR("Content-Type"));
    struct http_media_type media;
    struct err err = { 0 };
    if (type.n == 0)
        type = STR("application/octet-stream");

    bool is_valid = http_media_type_parse(call->req->arena, type, &media, &err);
    if (is_valid && str_find_byte(media.type, '/') == STR_NPOS)
        is_valid = err_set(&err, ERR_INVALID, "mediatype: malformed: \"%.*s\" has no subtype",
                           STR_ARG(media.type));
    if (!is_valid) {
        reject(call, 400, 400,
               arena_printf(call->req->arena,
                            "parsing Content-Type header from \"%.*s\" failed, because %s",
                            STR_ARG(type), err.text));
        return false;
    }

    if (str_eq(media.type, STR("application/json")))
        return true;
    reject(call, 415, 415,
           arena_printf(call->req->arena,
                        "unsupported media type \"%.*s\", only [application/json] are allowed",
                        STR_ARG(media.type)));
    return false;
}

/* The ID format is checked only after the lookup has failed. A peer may have replicated a silence
 * with any ID, and clients must be able to read and expire it. */
void api_respond_no_silence(struct api_call *call)
{
    struct str id = http_route_param(&call->route, STR("silenceID"));
    struct arena *arena = call->req->arena;
    if (uuid_valid(id))
        api_respond_empty(call, 404);
    else
        reject(call, 422, API_CODE_INVALID_TYPE,
               arena_printf(arena, "silenceID in path must be of type uuid: %s",
                            api_quoted(arena, id)));
}

static struct str to_upper_case(struct arena *arena, struct str s)
{
    char *p = arena_alloc(arena, s.n);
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
    return http_route_exact(HTTP_ROUTES(routes), to_upper_case(req->arena, req->method), path,
                            req->arena, match);
}

void api_v2_handle(struct api_call *call, struct str requested)
{
    struct arena *arena = call->req->arena;
    call->config = call->api->backend.config(call->api->backend.arg);
    if (call->api->cors_origin && str_eq(call->req->method, STR("OPTIONS")) &&
        http_request_header(call->req, STR("Access-Control-Request-Method")).n) {
        respond_to_preflight(call);
        return;
    }

    http_response_set_header(call->res, STR("Cache-Control"), STR("no-store"));
    if (call->api->cors_origin) {
        http_response_header(call->res, STR("Vary"), STR("Origin"));
        grant_cors(call, call->req->method);
    }
    enum http_route_result found = api_v2_find_route(call->req, requested, &call->route);

    /* go-openapi ignores Accept if the request has a body, because it offers the body's type for
     * the response. */
    bool has_body = call->req->body.n > 0;
    if (found == HTTP_ROUTE_NOT_FOUND)
        reject(call, 404, 404,
               arena_printf(arena, "path /api/v2%.*s was not found", STR_ARG(requested)));
    else if (found != HTTP_ROUTE_FOUND)
        reject_method(call);
    else if (api_call_route(call)->flags & ANY_MEDIA_TYPE)
        api_call_dispatch(call);
    else if (!has_body && !accepts_json(call->req))
        reject(call, 406, 406,
               STR("unsupported media type requested, only [application/json] are available"));
    else if (call->api->write_shadow_report && api_call_route(call)->role == ACCESS_SILENCE &&
             api_call_route(call)->handle != api_post_receiver_test)
        api_respond_string(call, 403,
                           STR("this server is a shadow and only follows the silences of "
                               "production; make the change on a production server"));
    else if (!has_body || check_content_type(call))
        api_call_dispatch(call);
}
