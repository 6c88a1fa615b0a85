/* Routes HTTP requests in upstream's order: the prefix, the route, and then the limit on concurrent
 * GET requests to the API. A request holds its GET slot until the response is passed to the HTTP
 * server, not until the client has read it, so slow clients cannot block others.
 *
 * Some paths exist in both Alertmanager and Prometheus. /-/healthy and /-/ready return
 * Alertmanager's texts if that component runs. /api/v1 is the Prometheus API if that component
 * runs; otherwise it returns Alertmanager's removal notice.
 *
 * In combined mode, both processes have a router. The main process's router forwards the requests
 * for the Prometheus component unchanged, and the other router routes them again.
 *
 * Authorization precedes all of this, and takes place only in the process that has the listeners.
 * It looks the request up in the route tables of all components, whether or not they run. No header
 * carries an identity to the metrics process, so a client has none to forge. */
#include "api/web/web.h"

#include "api/alertmanager/v2.h"
#include "api/prometheus/v1.h"
#include "api/rule_state.h"
#include "api/web/ack_page.h"
#include "api/web/own_hosts.h"
#include "api/web/web_ui.h"
#include "base/log.h"
#include "base/metric_global.h"
#include "base/url/url.h"
#include "io/http/compress.h"
#include "io/http/router.h"
#include "io/os/clock_io.h"
#include "io/os/progress.h"
#include "io/sandbox/broker.h"
#include "model/expfmt/write.h"

/* The metrics process serves its own metrics here, outside the route prefix. */
#define OWN_METRICS_PATH "/tocsin-internal/metrics"

#define LOGGED_AGENT_BYTES_MAX 100

static struct counter denied, cross_site;
METRIC_GLOBAL(COUNTER, denied, "tocsin_http_server_denied_total",
              "HTTP requests rejected because the client lacks the role of the route.");
METRIC_GLOBAL(COUNTER, cross_site, "tocsin_http_server_cross_site_total",
              "Writes rejected because a browser sent them for a page of another origin.");

static const double duration_bounds[] = { .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10 };
static const double size_bounds[] = { 100, 1000, 10000, 100000, 1000000, 10000000, 100000000 };

const struct metric_desc web_metrics[] = {
    METRIC_HIST_VEC(struct web_stats, duration, "alertmanager_http_request_duration_seconds",
                    "Time that the Alertmanager component took to handle an HTTP request.",
                    "handler,method,code", duration_bounds),
    METRIC_HIST_VEC(struct web_stats, size, "alertmanager_http_response_size_bytes",
                    "Length of the response bodies of the Alertmanager component.",
                    "handler,method", size_bounds),
    METRIC(GAUGE, struct web_stats, in_flight, "alertmanager_http_requests_in_flight",
           "GET requests in progress that count toward --web.get-concurrency.", "method=get"),
    METRIC(COUNTER, struct web_stats, limit_exceeded,
           "alertmanager_http_concurrency_limit_exceeded_total",
           "GET requests rejected with 503 because of --web.get-concurrency.", "method=get"),
};
const size_t web_metrics_count = ARRAY_LEN(web_metrics);

static const double prometheus_duration_bounds[] = { .1, .2, .4, 1, 3, 8, 20, 60, 120 };
static const double prometheus_size_bounds[] = { 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9 };

const struct metric_desc web_prometheus_metrics[] = {
    METRIC_VEC(COUNTER, struct web_prometheus_stats, requests, "prometheus_http_requests_total",
               "HTTP requests that the Prometheus component handled, by handler and status.",
               "handler,code"),
    METRIC_HIST_VEC(struct web_prometheus_stats, duration,
                    "prometheus_http_request_duration_seconds",
                    "Time that the Prometheus component took to handle an HTTP request.", "handler",
                    prometheus_duration_bounds),
    METRIC_HIST_VEC(struct web_prometheus_stats, size, "prometheus_http_response_size_bytes",
                    "Length of the response bodies of the Prometheus component.", "handler",
                    prometheus_size_bounds),
    METRIC(GAUGE, struct web_prometheus_stats, ready, "prometheus_ready",
           "1 while the Prometheus component can serve queries, 0 during startup and shutdown."),
};
const size_t web_prometheus_metrics_count = ARRAY_LEN(web_prometheus_metrics);

/* ---- Finishing a request ---- */

static struct str method_label(struct str method)
{
    static const struct str known[] = { STR_INIT("get"),     STR_INIT("post"),
                                        STR_INIT("put"),     STR_INIT("head"),
                                        STR_INIT("delete"),  STR_INIT("options"),
                                        STR_INIT("connect"), STR_INIT("patch"),
                                        STR_INIT("trace"),   STR_INIT("notify") };
    for (size_t i = 0; i < ARRAY_LEN(known); i++)
        if (str_eq_nocase(method, known[i]))
            return known[i];
    return STR("unknown");
}

static struct web_call *web_call_of(struct api_call *c)
{
    return container_of(c, struct web_call, call);
}

/* Records the request metrics. body is NULL for a streamed response. */
static void record_metrics(struct web *web, const struct web_call *request, struct str handler,
                           const struct buf *body)
{
    const struct str code = arena_printf(request->call.req->arena, "%d", request->call.res->status);
    /* Each histogram uses as many of these values as it has labels. */
    const struct str values[3] = { handler, method_label(request->call.req->method), code };
    histogram_observe(metric_vec_histogram(web->stats.duration, values),
                      stopwatch_seconds(request->watch));
    if (body && !request->is_api)
        histogram_observe(metric_vec_histogram(web->stats.size, values), (double)body->n);
    if (web->observe)
        web->observe(web->observe_arg, values, stopwatch_seconds(request->watch));

    /* The remaining metrics exist only if the server has the Prometheus component. */
    if (!web->prometheus_stats.requests)
        return;
    counter_add_shared(
        metric_vec_counter(web->prometheus_stats.requests, (struct str[]){ handler, code }), 1);
    histogram_observe(metric_vec_histogram(web->prometheus_stats.duration, values),
                      stopwatch_seconds(request->watch));
    if (body)
        histogram_observe(metric_vec_histogram(web->prometheus_stats.size, values),
                          (double)body->n);
}

/* Writes the audit record, logs rejected alerts, records metrics, releases the GET slot and
 * compresses API responses before calling the caller's finish callback. */
static void finish_request(struct api_call *call)
{
    struct web_call *request = web_call_of(call);
    struct web *web = request->web;
    if (call->audited_route.n)
        audit_write(&web->audit, call, call->audited_route);
    rejection_log_write(&web->rejections, call, web->prefix);

    /* Only matched routes become label values, which bounds the cardinality. */
    if (request->is_v1 && call->route.route)
        request->handler = arena_printf(call->req->arena, "/api/v1%s", call->route.route->pattern);
    if (request->handler.n)
        record_metrics(web, request, request->handler, call->res->pull ? NULL : &call->res->body);

    if (request->holds_get_slot) {
        int in_flight = atomic_fetch_sub(&web->gets, 1) - 1;
        gauge_set(&web->stats.in_flight, in_flight);
    }

    if (request->is_api && str_starts(http_header_get(call->res->headers, call->res->headers_count,
                                                      STR("Content-Type")),
                                      STR("application/json")))
        api_hold(call, http_response_compress(call->req, call->res));
    request->finish(call);
}

static void respond(struct api_call *call, int status, struct str content_type, struct str body)
{
    http_response_text(call->res, status, content_type, body);
    api_finish(call);
}

static void respond_text(struct api_call *call, int status, struct str body)
{
    respond(call, status, STR("text/plain; charset=utf-8"), body);
}

static void redirect(struct api_call *call, int status, struct str path)
{
    http_respond_moved(call->res, call->req, path, status);
    api_finish(call);
}

/* ---- Forwarding to the metrics process ---- */

static void respond_unavailable(struct web_call *request)
{
    respond_text(&request->call, 503, STR("Service Unavailable"));
}

/* Handles a request to /api/v1 while the Prometheus component is not ready. */
static void handle_early_v1(struct web_call *request, struct str path)
{
    request->is_api = true;
    request->is_v1 = true;
    request->call.v1 = request->web->early_v1;
    api_v1_handle(&request->call, str_from(path, strlen("/api/v1")));
}

static void on_forwarded(void *arg, bool ok)
{
    struct web_call *request = web_call_of(arg);
    if (ok)
        api_finish(&request->call);
    else if (request->v1_path.n)
        handle_early_v1(request, request->v1_path);
    else
        respond_unavailable(request);
}

/* Forwards the request and returns true if there is a metrics process. That process also measures
 * the request and compresses the response.
 *
 * The metrics process checks no roles. A request without a route therefore stays in this process,
 * because the other one might parse its target differently and find a route. OPTIONS is exempt: it
 * matches no route, and its response needs the CORS settings of the Prometheus component. */
static bool forward(struct web_call *request)
{
    const struct web_metrics_process *child = request->web->metrics_process;
    if (!child || (!request->has_route && !str_eq(request->call.req->method, STR("OPTIONS"))))
        return false;

    /* A request without a handler label is left out of this process's metrics. */
    request->handler = STR_EMPTY;
    child->forward(child->arg, &request->call, on_forwarded);
    return true;
}

/* ---- handlers ---- */

/* Returns the process whose metrics a response includes, or NULL. A request that arrived during
 * startup has no backend, and the main thread may still be setting metrics_process. */
static const struct web_metrics_process *metrics_child(const struct web_call *request)
{
    return request->call.api ? request->web->metrics_process : NULL;
}

/* The exposition is streamed so that it is not encoded on the alert thread, and a slow encoding
 * does not delay other responses. */
static bool pull_metrics(void *arg, struct buf *out, bool *done)
{
    const struct web_call *request = arg;
    const struct web_metrics_process *child = metrics_child(request);
    struct buf own = { 0 };
    expfmt_write(&own, request->web->registry);
    if (request->web->add_sender_metrics)
        request->web->add_sender_metrics(request->web->arg, &own);
    if (child)
        child->merge_metrics(child->arg, buf_view(&own), request->call.fetched, out);
    else
        buf_str(out, buf_view(&own));
    buf_deinit(&own);

    record_metrics(request->web, request, STR("/metrics"), out);
    *done = true;
    return true;
}

static void metrics_done(struct api_op *op)
{
    struct api_call *call = op->user;
    struct expfmt_choice choice = expfmt_negotiate(http_request_header(call->req, STR("Accept")));

    call->res->status = 200;
    http_response_set_header(call->res, STR("Content-Type"), choice.content_type);
    call->res->pull = pull_metrics;
    call->res->pull_arg = web_call_of(call);

    /* pull_metrics() records the metrics after it has written the body. */
    web_call_of(call)->handler = STR_EMPTY;
    api_hold(call, http_response_compress(call->req, call->res));
    api_finish(call);
}

static void child_metrics_fetched(void *arg, struct str body)
{
    struct api_call *call = arg;
    call->fetched = body;
    api_submit(call, API_COLLECT, metrics_done);
}

static void handle_metrics(struct api_call *call)
{
    const struct web_metrics_process *child = metrics_child(web_call_of(call));

    /* Fetch the metrics of the other process and let the alert thread update its gauges, as far as
     * the server has them. */
    if (child)
        child->fetch(child->arg, call, STR(OWN_METRICS_PATH), child_metrics_fetched);
    else if (call->api)
        api_submit(call, API_COLLECT, metrics_done);
    else
        metrics_done(&(struct api_op){ .user = call });
}

static void reload_done(struct api_op *op)
{
    struct api_call *call = op->user;
    if (op->ok)
        api_respond_empty(call, 200);
    else
        api_respond_error(call, 500,
                          arena_printf(call->req->arena, "failed to reload config: %.*s",
                                       STR_ARG(err_text(&op->err))));
}

static void handle_reload(struct api_call *call)
{
    const struct web *web = web_call_of(call)->web;
    if (!web->lifecycle_open && !web->lifecycle_enabled) {
        respond_text(call, 403, STR("Lifecycle API is not enabled."));
        return;
    }
    call->api = web->control;
    api_submit(call, API_RELOAD, reload_done);
}

static void handle_quit(struct api_call *call)
{
    struct web *web = web_call_of(call)->web;
    if (!web->lifecycle_enabled) {
        respond_text(call, 403, STR("Lifecycle API is not enabled."));
        return;
    }
    respond_text(call, 200, STR("Requesting termination... Goodbye!"));
    web->quit(web->arg);
}

static void reject_get(struct api_call *call)
{
    respond_text(call, 405, STR("Only POST or PUT requests allowed"));
}

static bool is_head_request(const struct api_call *call)
{
    return str_eq(call->req->method, STR("HEAD"));
}

static void handle_healthy(struct api_call *call)
{
    const char *stalled = progress_stalled();
    const bool lacks_broker = broker_has_exited();
    if (is_head_request(call))
        api_respond_empty(call, stalled || lacks_broker ? 503 : 200);
    else if (lacks_broker)
        respond_text(call, 503, STR("The broker process has exited.\n"));
    else if (stalled)
        respond_text(
            call, 503,
            arena_printf(call->req->arena, "The %s thread is not making progress.\n", stalled));
    else
        respond_text(call, 200,
                     web_call_of(call)->web->api ? STR("OK")
                                                 : STR("Prometheus Server is Healthy.\n"));
}

static void handle_ready(struct api_call *call)
{
    const struct web *web = web_call_of(call)->web;
    struct buf why = { 0 };
    bool ready = web->ready(web->arg, &why);
    if (ready && web->metrics_process &&
        web->metrics_process->blocks_readiness(web->metrics_process->arg, call)) {
        ready = false;
        buf_c(&why, "the metrics process is not ready");
    }

    if (is_head_request(call))
        api_respond_empty(call, ready ? 200 : 503);
    else if (!ready)
        respond_text(call, 503,
                     why.n ? arena_str(call->req->arena, buf_view(&why))
                           : STR("Service Unavailable"));
    else
        respond_text(call, 200, call->api ? STR("OK") : STR("Prometheus Server is Ready.\n"));
    buf_deinit(&why);
}

/* The front page of a build without the web UI. It links to the APIs. */
static void respond_fallback_page(struct api_call *call)
{
    const struct web *web = web_call_of(call)->web;
    respond(
        call, 200, STR("text/html; charset=utf-8"),
        arena_printf(call->req->arena,
                     "<!doctype html>\n<html lang=\"en\"><head><meta "
                     "charset=\"utf-8\"><title>tocsin</title></head><body>\n"
                     "<h1>tocsin %.*s</h1>\n<p>This program was built without its web UI (which "
                     "needs esbuild).</p>\n<ul>\n"
                     "%s%s<li><a href=\"metrics\">metrics</a></li>\n</ul>\n</body></html>\n",
                     STR_ARG(web->version),
                     web->api ? "<li><a href=\"api/v2/alerts\">alerts</a>, <a "
                                "href=\"api/v2/silences\">silences</a>, "
                                "<a href=\"api/v2/status\">status</a></li>\n"
                              : "",
                     web->v1 ? "<li><a href=\"api/v1/status/tsdb\">TSDB status</a></li>\n" : ""));
}

static void handle_page(struct api_call *call)
{
    if (web_ui_serve_document(call->req, call->res))
        api_finish(call);
    else
        respond_fallback_page(call);
}

static void handle_asset(struct api_call *call)
{
    web_ui_serve_asset(call->req, call->res,
                       str_from(http_route_param(&call->route, STR("path")), 1));
    api_finish(call);
}

/* Redirects a legacy page and keeps its parameters. The Location is relative, so it works with any
 * prefix. */
static void handle_old_page(struct api_call *call)
{
    /* /classic/PAGE and /new/PAGE lead to /PAGE. /graph has no parameter and leads to /query. */
    struct str page = http_route_param(&call->route, STR("page"));
    const struct http_request *req = call->req;
    http_respond_redirect(call->res, req,
                          arena_printf(req->arena, "%s%.*s%s%.*s", page.n ? "../" : "",
                                       STR_ARG(page.n ? page : STR("query")),
                                       req->query.n ? "?" : "", STR_ARG(req->query)),
                          302);
    api_finish(call);
}

/* Alertmanager's newer UI has paths below /ui/. tocsin's UI uses the same names in the URL
 * fragment. */
static void handle_ui_page(struct api_call *call)
{
    struct str page = http_route_param(&call->route, STR("path"));
    struct buf location = { 0 };
    if (str_starts(page, STR("/")))
        page = str_from(page, 1);

    /* Go up one level for /ui/ and one for each further slash, so that any prefix works. */

    buf_c(&location, "../");
    for (size_t i = 0; i < page.n; i++)
        if (page.p[i] == '/')
            buf_c(&location, "../");
    buf_c(&location, "#/");
    for (size_t i = 0; i < page.n && page.p[i] > ' ' && page.p[i] <= '~'; i++)
        buf_byte(&location, page.p[i]);
    if (call->req->query.n)
        buf_printf(&location, "?%.*s", STR_ARG(call->req->query));

    http_respond_redirect(call->res, call->req, arena_str_take(call->req->arena, &location), 302);
    api_finish(call);
}

static void handle_version(struct api_call *call)
{
    struct buf body = { 0 };
    struct json_writer w;
    if (forward(web_call_of(call)))
        return;

    json_writer_init(&w, &body);
    api_v1_write_build(&w, call->v1);
    buf_byte(&body, '\n');

    /* Prometheus serves this JSON as text/plain. */
    respond(call, 200, STR("text/plain; charset=utf-8"), buf_view(&body));
    buf_deinit(&body);
}

static void handle_federate(struct api_call *call)
{
    call->api = web_call_of(call)->web->control;
    if (!forward(web_call_of(call)))
        api_v1_federate(call);
}

static void handle_flags(struct api_call *call)
{
    call->api = web_call_of(call)->web->control;
    api_get_flags(call);
}

static void handle_ack_link(struct api_call *call)
{
    ack_page_serve(call, web_call_of(call)->web->ack_link_keys);
}

static void handle_not_found(struct api_call *call)
{
    http_respond_not_found(call->res);
    api_finish(call);
}

static void handle_v1_gone(struct api_call *call)
{
    const struct http_request *req = call->req;
    const struct str agent = http_request_header(req, STR("User-Agent"));
    if (rejection_log_admit(&web_call_of(call)->web->rejections, call,
                            str_c(call->route.route->pattern)))
        log_warn("Rejected a request to the removed API v1; configure the client for API v2",
                 LOG_STR("method", req->method), LOG_CSTR("path", call->route.route->pattern),
                 LOG_STR("client", req->peer),
                 LOG_STR("user_agent", str_sub(agent, 0, LOGGED_AGENT_BYTES_MAX)));
    if (call->api && str_eq(req->method, STR("POST")))
        v1_clients_add(&call->api->v1_clients, req, call->now);

    respond(call, 410, STR("application/json"),
            STR("{\"status\":\"deprecated\",\"error\":\"The Alertmanager v1 API was deprecated in "
                "version 0.16.0 and "
                "is removed as of version 0.27.0 - please use the equivalent route in the v2 "
                "API\"}\n"));
}

/* ---- routes ---- */

enum {
    PROMETHEUS = 1,        /* Requires the Prometheus component. */
    ALERTMANAGER_ONLY = 2, /* Only without the Prometheus component. */
    LIFECYCLE = 4,         /* Requires the Prometheus component or --web.enable-lifecycle. */
    EARLY = 8,             /* Also served while the storage is opening. */
    ALERTMANAGER = 16,     /* Requires the Alertmanager component. */
};
static const struct api_route routes[] = {
    { { "GET,HEAD", "/" }, handle_page, ACCESS_READ, CLASS_READ, EARLY },
    { { "GET,HEAD", "/query" }, handle_page, ACCESS_READ, CLASS_READ, EARLY },
    { { "GET,HEAD", "/alerts" }, handle_page, ACCESS_READ, CLASS_READ, EARLY },
    { { "GET,HEAD", "/notification" }, handle_page, ACCESS_READ, CLASS_READ, EARLY },
    { { "GET,HEAD", "/rules" }, handle_page, ACCESS_READ, CLASS_READ, EARLY },
    { { "GET,HEAD", "/targets" }, handle_page, ACCESS_READ, CLASS_READ, EARLY },
    { { "GET,HEAD", "/service-discovery" }, handle_page, ACCESS_READ, CLASS_READ, EARLY },
    { { "GET,HEAD", "/alertmanager-discovery" }, handle_page, ACCESS_READ, CLASS_READ, EARLY },
    { { "GET,HEAD", "/status" }, handle_page, ACCESS_READ, CLASS_READ, EARLY },
    { { "GET,HEAD", "/tsdb-status" }, handle_page, ACCESS_READ, CLASS_READ, EARLY },
    { { "GET,HEAD", "/config" }, handle_page, ACCESS_READ, CLASS_READ, EARLY },
    { { "GET,HEAD", "/flags" }, handle_page, ACCESS_READ, CLASS_READ, EARLY },
    { { "GET,HEAD", "/assets/*path" }, handle_asset, ACCESS_READ, CLASS_READ, EARLY },
    { { "GET", "/ui/*path" }, handle_ui_page, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/graph" }, handle_old_page, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/classic/:page" }, handle_old_page, ACCESS_READ, CLASS_READ, PROMETHEUS },
    { { "GET", "/new/:page" }, handle_old_page, ACCESS_READ, CLASS_READ, PROMETHEUS },
    /* These two routes also work without the Alertmanager component. */
    { { "GET", "/api/v2/tocsin/session" }, api_get_session, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/api/v2/tocsin/flags" }, handle_flags, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/favicon.ico" }, handle_not_found, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/metrics" }, handle_metrics, ACCESS_READ, CLASS_READ, EARLY },
    { { "GET", "/version" }, handle_version, ACCESS_READ, CLASS_READ, PROMETHEUS },
    { { "GET", "/federate" }, handle_federate, ACCESS_READ, CLASS_READ, PROMETHEUS },
    { { "POST", "/-/reload" }, handle_reload, ACCESS_ADMIN | ACCESS_RELOAD, CLASS_WRITE, 0 },
    { { "PUT", "/-/reload" }, handle_reload, ACCESS_ADMIN | ACCESS_RELOAD, CLASS_WRITE, LIFECYCLE },
    { { "POST,PUT", "/-/quit" }, handle_quit, ACCESS_ADMIN, CLASS_WRITE, LIFECYCLE },
    { { "GET", "/-/reload" }, reject_get, ACCESS_READ, CLASS_READ, PROMETHEUS },
    { { "GET", "/-/quit" }, reject_get, ACCESS_READ, CLASS_READ, PROMETHEUS },
    { { "GET,HEAD", "/-/healthy" }, handle_healthy, ACCESS_PROBE, CLASS_CRITICAL, EARLY },
    { { "GET,HEAD", "/-/ready" }, handle_ready, ACCESS_PROBE, CLASS_CRITICAL, EARLY },
    { { "GET,HEAD,POST", ACK_LINK_PATH },
      handle_ack_link,
      ACCESS_LINK,
      CLASS_CRITICAL,
      ALERTMANAGER },
    { { "GET,POST", "/debug/*path" }, handle_not_found, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/api/v1/status" }, handle_v1_gone, ACCESS_READ, CLASS_READ, ALERTMANAGER_ONLY },
    { { "GET", "/api/v1/receivers" }, handle_v1_gone, ACCESS_READ, CLASS_READ, ALERTMANAGER_ONLY },
    { { "GET", "/api/v1/alerts" }, handle_v1_gone, ACCESS_READ, CLASS_READ, ALERTMANAGER_ONLY },
    { { "POST", "/api/v1/alerts" }, handle_v1_gone, ACCESS_SEND, CLASS_WRITE, ALERTMANAGER },
    { { "GET", "/api/v1/silences" }, handle_v1_gone, ACCESS_READ, CLASS_READ, ALERTMANAGER_ONLY },
    { { "POST", "/api/v1/silences" }, handle_v1_gone, ACCESS_SILENCE, CLASS_WRITE, ALERTMANAGER },
    { { "GET", "/api/v1/silence/:id" },
      handle_v1_gone,
      ACCESS_READ,
      CLASS_READ,
      ALERTMANAGER_ONLY },
    { { "DELETE", "/api/v1/silence/:id" },
      handle_v1_gone,
      ACCESS_SILENCE,
      CLASS_WRITE,
      ALERTMANAGER_ONLY },
};

static bool route_is_enabled(const struct web *web, bool early, unsigned flags)
{
    if (early)
        return (flags & EARLY) != 0;
    if ((flags & PROMETHEUS) && !web->v1)
        return false;
    if ((flags & ALERTMANAGER) && !web->api)
        return false;
    if ((flags & ALERTMANAGER_ONLY) && web->v1)
        return false;
    return !(flags & LIFECYCLE) || web->v1 || web->lifecycle_enabled;
}

/* Outside the APIs, an escaped slash separates path segments. */
static struct str unescape_path(struct arena *arena, struct str path)
{
    struct buf decoded = { 0 };
    struct err ignored = { 0 };
    if (http_path_unescape(&decoded, path, &ignored))
        path = arena_str(arena, buf_view(&decoded));
    buf_deinit(&decoded);
    return path;
}

/* Looks up the path in the route table and calls its handler. Returns false, without responding, if
 * no route matches. With early, only routes that work during startup are considered. */
static bool dispatch_route(struct web_call *request, struct str path, bool early,
                           enum http_route_result *found)
{
    struct api_route enabled[ARRAY_LEN(routes)];
    struct http_routes table = HTTP_ROUTES(enabled);
    struct api_call *call = &request->call;

    table.count = 0;
    for (size_t i = 0; i < ARRAY_LEN(routes); i++)
        if (route_is_enabled(request->web, early, routes[i].flags))
            enabled[table.count++] = routes[i];

    struct arena *arena = call->req->arena;
    *found = http_route(table, call->req->method, unescape_path(arena, path), arena, &call->route);
    if (*found != HTTP_ROUTE_FOUND)
        return false;
    request->handler = str_c(call->route.route->pattern);
    api_call_dispatch(call);
    return true;
}

/* ---- API entry points ---- */

/* Returns the `handler` label for the request metrics. It is empty for other paths than
 * Alertmanager's, which are then not measured. */
static struct str v2_handler_label(struct str path)
{
    static const char *const known[] = { "/api/v2/alerts", "/api/v2/alerts/groups",
                                         "/api/v2/receivers", "/api/v2/silences",
                                         "/api/v2/status" };
    for (size_t i = 0; i < ARRAY_LEN(known); i++)
        if (str_eq(path, str_c(known[i])))
            return str_c(known[i]);
    return str_starts(path, STR("/api/v2/silence/")) ? STR("/api/v2/silence/{silenceID}")
                                                     : STR_EMPTY;
}

/* Counts the request toward --web.get-concurrency. At the limit, it responds with 503 and returns
 * false. */
static bool acquire_get_slot(struct web_call *request)
{
    struct web *web = request->web;
    int in_flight = atomic_fetch_add(&web->gets, 1) + 1;
    if (in_flight > web->get_limit) {
        atomic_fetch_sub(&web->gets, 1);
        counter_add_shared(&web->stats.limit_exceeded, 1);
        struct str text = arena_printf(
            request->call.req->arena,
            "Limit of concurrent GET requests reached (%d), try again later.\n", web->get_limit);
        api_respond_error(&request->call, 503, text);
        return false;
    }

    gauge_set(&web->stats.in_flight, in_flight);
    request->holds_get_slot = true;
    return true;
}

/* Returns true if a request for a path below /api/v2 counts toward --web.get-concurrency. Critical
 * routes do not, so that readers cannot block a heartbeat. */
static bool is_limited_get(const struct http_request *req, struct str path)
{
    if (!str_eq(req->method, STR("GET")))
        return false;

    struct http_route_match match = { 0 };
    if (api_v2_find_route(req, path, &match) != HTTP_ROUTE_FOUND)
        return true;
    return ((const struct api_route *)(const void *)match.route)->class != CLASS_CRITICAL;
}

static void handle_v2(struct web_call *request, struct str path)
{
    request->is_api = true;
    request->handler = v2_handler_label(path);

    const struct str rest = str_from(path, strlen("/api/v2"));
    if (!is_limited_get(request->call.req, rest) || acquire_get_slot(request))
        api_v2_handle(&request->call, rest);
}

static void handle_v1(struct web_call *request, struct str path)
{
    /* In combined mode, an old sender must still get the removal notice of Alertmanager's API. */
    enum http_route_result ignored;
    if (str_eq(request->call.req->method, STR("POST")) &&
        dispatch_route(request, path, /*early=*/false, &ignored))
        return;

    request->v1_path = path;
    if (forward(request))
        return;
    request->is_api = true;
    request->is_v1 = true;

    /* The control backend exists even without the Alertmanager component. */
    request->call.api = request->web->control;
    api_v1_handle(&request->call, str_from(path, strlen("/api/v1")));
}

static void handle_ruler(struct web_call *request, struct str path)
{
    const struct str root = STR("/config/v1");
    if (forward(request))
        return;

    request->is_api = true;
    request->call.api = request->web->control;
    api_v1_handle_ruler(&request->call, str_from(path, str_find(path, root) + root.n));
}

static bool runs_v1(const struct web *web)
{
    return web->v1 != NULL;
}

static bool runs_v2(const struct web *web)
{
    return web->api != NULL;
}

static bool runs_ruler(const struct web *web)
{
    return web->metrics_process ? web->metrics_process->has_ruler_api
                                : web->v1 && api_v1_serves(web->v1, API_V1_GROUP_RULER_CONFIG);
}

/* The APIs, each of which has its own route table below its path. */
static const struct mounted_api {
    struct str path;
    void (*handle)(struct web_call *request, struct str path);
    bool (*runs)(const struct web *web);
    struct http_routes (*routes)(void);

    /* Replaces the plain lookup in the table if the API has matching rules of its own. */
    enum http_route_result (*find_route)(const struct http_request *req, struct str path,
                                         struct http_route_match *match);
} apis[] = {
    { STR_INIT("/api/v1"), handle_v1, runs_v1, api_v1_routes, NULL },
    { STR_INIT("/api/v2"), handle_v2, runs_v2, api_v2_routes, api_v2_find_route },
    { STR_INIT("/config/v1"), handle_ruler, runs_ruler, api_v1_ruler_routes, NULL },
    /* mimirtool uses Mimir's default prefix. */
    { STR_INIT("/prometheus/config/v1"), handle_ruler, runs_ruler, api_v1_ruler_routes, NULL },
};

void web_visit_routes(void (*visit)(void *arg, struct str base, const struct api_route *route),
                      void *arg)
{
    for (size_t i = 0; i < ARRAY_LEN(routes); i++)
        visit(arg, STR_EMPTY, &routes[i]);
    for (size_t i = 0; i < ARRAY_LEN(apis); i++) {
        const struct http_routes table = apis[i].routes();
        for (size_t k = 0; k < table.count; k++)
            visit(arg, apis[i].path, (const struct api_route *)table.entries + k);
    }
}

/* ---- Path normalization ---- */

/* Returns true if the path continues with a slash after the prefix. */
static bool is_below(struct str path, struct str prefix)
{
    return str_starts(path, prefix) && path.n > prefix.n && path.p[prefix.n] == '/';
}

/* Extracts the path from the request target, which may be an absolute URL. Returns false if it has
 * no path. */
static bool path_of_target(const struct http_request *req, struct str *path)
{
    struct http_url url;
    struct err ignored;
    struct buf escaped = { 0 };
    *path = req->path;
    if (str_starts(*path, STR("/")))
        return true;

    if (!http_url_parse_request(req->arena, *path, &url, &ignored) || url.scheme.n == 0 ||
        url.opaque.n)
        return false;
    http_url_escaped_path(&escaped, &url);
    *path = url.path.n ? arena_str_take(req->arena, &escaped) : STR("/");
    buf_deinit(&escaped);
    return true;
}

/* Removes empty, "." and ".." segments and keeps a trailing slash. Go's ServeMux redirects to this
 * form. */
static struct str clean_path(struct arena *arena, struct str path)
{
    struct str clean = http_path_clean(arena, path);
    return clean.n > 1 && path.p[path.n - 1] == '/' ? arena_printf(arena, "%.*s/", STR_ARG(clean))
                                                    : clean;
}

/* Redirects "/" to the prefix. As upstream, this route exists only for GET. */
static void redirect_to_prefix(struct web_call *request)
{
    static const struct api_route front[] = {
        { { "GET", "/" }, NULL, ACCESS_READ, CLASS_READ, 0 }
    };
    struct api_call *call = &request->call;
    enum http_route_result found =
        http_route(HTTP_ROUTES(front), call->req->method, STR("/"), call->req->arena, &call->route);
    if (found == HTTP_ROUTE_FOUND) {
        redirect(call, 302, request->web->prefix);
        return;
    }
    http_respond_unrouted(call->res, call->req, found, &call->route, STR_EMPTY);
    api_finish(call);
}

/* Removes the route prefix from *path. If the path is outside the prefix, responds and returns
 * false. */
static bool strip_prefix(struct web_call *request, struct str *path)
{
    struct str prefix = request->web->prefix;
    if (prefix.n == 0)
        return true;
    if (is_below(*path, prefix)) {
        *path = str_from(*path, prefix.n);
        return true;
    }

    struct arena *arena = request->call.req->arena;
    if (str_eq(*path, STR("/")))
        redirect_to_prefix(request);
    else if (str_eq(*path, prefix) && str_eq(request->call.req->method, STR("GET")))
        redirect(&request->call, 301, arena_printf(arena, "%.*s/", STR_ARG(prefix)));
    else
        handle_not_found(&request->call);
    return false;
}

/* Sets *path to the normalized path below the prefix. Returns false if it has responded with an
 * error or a redirect. */
static bool find_path(struct web_call *request, struct str *path)
{
    const struct http_request *req = request->call.req;
    struct err err = { 0 };
    struct str raw;
    if (!path_of_target(req, &raw) || !http_path_plain(req->arena, raw, path, &err)) {
        if (str_eq(req->method, STR("OPTIONS")) && str_eq(req->path, STR("*")))
            api_respond_empty(&request->call, 200);
        else
            respond_text(&request->call, 400, STR("400 Bad Request"));
        return false;
    }

    struct str clean = clean_path(req->arena, raw);
    if (!str_eq(clean, raw)) {
        redirect(&request->call, 307, clean);
        return false;
    }
    return strip_prefix(request, path);
}

/* Routes a request after startup has completed. */
static void handle_after_startup(struct web_call *request)
{
    struct web *web = request->web;
    struct str path;
    request->call.api = web->api;
    request->call.v1 = web->v1;
    request->call.patterns.memory = web->v1 ? web->v1->memory : NULL;
    if (!find_path(request, &path))
        return;

    for (size_t i = 0; i < ARRAY_LEN(apis); i++) {
        if (!apis[i].runs(web) || !str_starts(path, apis[i].path))
            continue;
        if (path.n == apis[i].path.n) {
            redirect(&request->call, 307,
                     arena_printf(request->call.req->arena, "%.*s%.*s/", STR_ARG(web->prefix),
                                  STR_ARG(path)));
            return;
        }
        if (path.p[apis[i].path.n] == '/') {
            request->call.base = arena_printf(request->call.req->arena, "%.*s%.*s",
                                              STR_ARG(web->prefix), STR_ARG(apis[i].path));
            apis[i].handle(request, path);
            return;
        }
    }

    enum http_route_result found;
    if (!dispatch_route(request, path, /*early=*/false, &found)) {
        http_respond_unrouted(request->call.res, request->call.req, found, &request->call.route,
                              web->prefix);
        api_finish(&request->call);
    }
}

/* ---- Authorization ---- */

/* Returns the route that the request addresses and sets *base to the path of its API, or returns
 * NULL. It reads no field of web that changes during startup. */
static const struct api_route *find_declared_route(const struct web *web, struct api_call *call,
                                                   struct str *base)
{
    const struct http_request *req = call->req;
    struct err ignored = { 0 };
    struct str raw, path;
    if (!path_of_target(req, &raw) || !http_path_plain(req->arena, raw, &path, &ignored) ||
        !is_below(path, web->prefix))
        return NULL;
    path = str_from(path, web->prefix.n);

    struct http_route_match match = { 0 };
    for (size_t i = 0; i < ARRAY_LEN(apis) && !match.route; i++) {
        if (!is_below(path, apis[i].path))
            continue;
        const struct str rest = str_from(path, apis[i].path.n);
        *base = apis[i].path;
        if (apis[i].find_route)
            (void)apis[i].find_route(req, rest, &match);
        else
            (void)http_route_exact(apis[i].routes(), req->method, rest, req->arena, &match);
    }
    if (!match.route) {
        *base = STR_EMPTY;
        (void)http_route_exact(HTTP_ROUTES(routes), req->method, unescape_path(req->arena, path),
                               req->arena, &match);
    }
    return (const struct api_route *)(const void *)match.route;
}

/* Determines the author of the call and whether it is audited. Returns its route, or NULL. */
static const struct api_route *identify_call(const struct web *web, struct api_call *call)
{
    struct str base = STR_EMPTY;
    const struct api_route *route = find_declared_route(web, call, &base);
    const bool only_shows_link =
        route && route->role == ACCESS_LINK && !str_eq(call->req->method, STR("POST"));
    if (route && !only_shows_link && audit_is_required(&call->access, route->role))
        call->audited_route =
            arena_printf(call->req->arena, "%.*s%s", STR_ARG(base), route->at.pattern);

    call->user = access_has_roles(&call->access) ? call->access.identity.name
                                                 : proxy_auth_user(&web->login, call->req);
    return route;
}

/* Returns true if --web.cors.origin admits the request. As in Alertmanager, that covers the writes
 * of /api/v2. */
static bool is_granted_by_cors(const struct web *web, struct api_call *call)
{
    struct str base = STR_EMPTY;
    return web->api && api_v2_allows_origin(web->api, call->req) &&
           find_declared_route(web, call, &base) && str_eq(base, STR("/api/v2"));
}

static bool has_ack_links(const struct web *web)
{
    return web->ack_link_keys && ack_link_keys_exist(web->ack_link_keys);
}

static bool has_valid_link(const struct web *web, const struct http_request *req)
{
    return ack_page_verify(req, web->ack_link_keys, clock_wall_ms(), &(struct ack_link_claim){ 0 });
}

bool web_identify_url(void *arg, const struct http_request *req, struct access_identity *identity)
{
    const struct web *web = arg;
    if (!str_starts(req->path, web->prefix) ||
        !str_eq(str_from(req->path, web->prefix.n), STR(ACK_LINK_PATH)) || !has_ack_links(web))
        return false;
    if (has_valid_link(web, req))
        *identity = (struct access_identity){ .method = ACCESS_BY_LINK, .roles = ACCESS_LINK };
    return true;
}

/* The token alone decides, also on a server without credentials. No other site can know it, so the
 * origin and the host of the request do not matter. */
static bool authorize_link(const struct web *web, struct api_call *call)
{
    if (!has_ack_links(web)) {
        http_respond_error(call->res, 404, STR("This server has no ack_link_url."));
        return false;
    }
    if (access_permits(&call->access, ACCESS_LINK) && has_valid_link(web, call->req))
        return true;
    ack_page_refuse(call->res);
    return false;
}

/* Returns true if the request may proceed, and otherwise fills in the response. A request without a
 * route runs no handler. It gets a redirect, an error or the response to OPTIONS, for which any
 * role suffices. */
static bool authorize(const struct web *web, struct web_call *request,
                      const struct api_route *route)
{
    struct api_call *call = &request->call;
    const unsigned roles = route ? route->role : ACCESS_ALL_ROLES;
    if (roles == ACCESS_LINK)
        return authorize_link(web, call);
    if (!access_permits(&call->access, roles)) {
        access_respond_denied(&call->access, roles, call->res);
        if (call->res->status == 403)
            counter_add_shared(&denied, 1);
        return false;
    }
    if (request->is_plain_loopback &&
        !own_hosts_admit(web->hosts, &call->access, roles, call->req, call->res))
        return false;

    const bool is_write = route && route->role != ACCESS_READ && route->role != ACCESS_PROBE;
    if (is_write && access_is_cross_site(&call->access, call->req, web->origin) &&
        !is_granted_by_cors(web, call)) {
        counter_add_shared(&cross_site, 1);
        http_respond_error(
            call->res, 403,
            STR("Cross-site requests are not allowed. To allow this origin, "
                "add it to allowed_origins in the file that TOCSIN_WEB_ACCESS_FILE names. A script "
                "on another site also needs TOCSIN_WEB_CORS_ORIGIN."));
        return false;
    }
    return true;
}

enum request_class web_admit(struct web *web, struct web_call *request, uint64_t body_bytes)
{
    const struct api_route *route = identify_call(web, &request->call);
    request->has_route = route != NULL;
    if (!web->is_metrics_process && !authorize(web, request, route))
        return CLASS_NONE;
    if (!route)
        return CLASS_READ;

    ASSERT(route->class != CLASS_NONE);

    /* A large request keeps the critical class only on a route for senders, so that no other role
     * competes with alerts for memory. */
    if (route->class == CLASS_CRITICAL && route->role != ACCESS_SEND &&
        body_bytes > CLIENT_SMALL_BYTES)
        return CLASS_WRITE;
    return route->class;
}

void web_record_rejection(struct web *web, struct api_call *call)
{
    const struct api_route *route = identify_call(web, call);
    if (route && route->role == ACCESS_SEND && str_eq(str_c(route->at.pattern), STR("/alerts")) &&
        web->api && access_permits(&call->access, ACCESS_SEND) &&
        (call->res->status == 413 || call->res->status == 503))
        counter_add_shared(&web->api->stats.posts_rejected, 1);
    rejection_log_write(&web->rejections, call, web->prefix);

    if (!call->access.policy || !call->access.policy->audit_log || call->audited_route.n == 0)
        return;
    http_params_parse(call->req->arena, call->req->query, &call->params);
    audit_write(&web->audit, call, call->audited_route);
}

/* ---- Startup ---- */

/* Sentinel values of web->waiting for a completed and an aborted startup. */
static struct web_call startup_completed, startup_aborted;

static void route_request(void *arg);

/* Adds the call to the lock-free waiting list, or handles it now if startup has just ended. */
static void wait_for_start(struct web_call *request)
{
    struct web_call *head = atomic_load(&request->web->waiting);
    do {
        if (head == &startup_completed || head == &startup_aborted) {
            route_request(request);
            return;
        }
        request->next = head;
    } while (!atomic_compare_exchange_weak(&request->web->waiting, &head, request));
}

static void handle_during_startup(struct web_call *request)
{
    enum http_route_result ignored;
    struct str path;
    if (!find_path(request, &path))
        return;
    if (str_starts(path, STR("/api/v1/")))
        handle_early_v1(request, path);
    else if (str_eq(path, STR("/federate")))
        respond_unavailable(request);
    else if (!dispatch_route(request, path, /*early=*/true, &ignored))
        wait_for_start(request);
}

/* Serves a request that the main process makes for itself, and returns false for any other. A
 * client cannot reach these paths, because the main process does not forward them. */
static bool handle_internal(struct web_call *request, bool has_started)
{
    struct api_call *call = &request->call;
    if (str_eq(call->req->path, STR(OWN_METRICS_PATH))) {
        expfmt_write(&call->res->body, request->web->registry);
        call->res->status = 200;
        api_finish(call);
    } else if (str_eq(call->req->path, STR(API_RULE_STATE_PATH))) {
        call->api = request->web->control;
        call->v1 = has_started ? request->web->v1 : NULL;
        api_get_rule_state(call);
    } else {
        return false;
    }
    return true;
}

static void route_request(void *arg)
{
    struct web_call *request = arg;
    const struct web_call *waiting = atomic_load(&request->web->waiting);
    if (request->web->is_metrics_process && handle_internal(request, waiting == &startup_completed))
        return;

    if (waiting == &startup_completed)
        handle_after_startup(request);
    else if (waiting == &startup_aborted)
        respond_unavailable(request);
    else
        handle_during_startup(request);
}

/* Replaces the waiting list by a sentinel, and routes its requests again. */
static void end_waiting(struct web *web, struct web_call *sentinel)
{
    struct web_call *request = atomic_exchange(&web->waiting, sentinel);
    while (request && request != &startup_completed && request != &startup_aborted) {
        struct web_call *next = request->next;
        api_defer(&request->call, route_request, request);
        request = next;
    }
}

struct str web_prefix(struct arena *arena, struct str flag)
{
    struct str bare = str_trim_set(flag, STR("/"));
    return bare.n ? arena_printf(arena, "/%.*s", STR_ARG(bare)) : STR_EMPTY;
}

void web_open(struct web *web)
{
    /* In combined mode, /metrics adds the metrics process's value to this one. */
    gauge_set(&web->prometheus_stats.ready, web->metrics_process ? 0 : 1);
    end_waiting(web, &startup_completed);
}

void web_close(struct web *web)
{
    end_waiting(web, &startup_aborted);
}

void web_handle(struct web *web, struct web_call *request)
{
    request->web = web;
    request->watch = stopwatch_start();
    request->finish = request->call.finish;
    request->call.finish = finish_request;

    http_request_params(request->call.req, &request->call.params);
    route_request(request);
}
