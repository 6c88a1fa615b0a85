/* Serves /metrics and the probes itself, with the responses that Thanos gives,
 * and passes other requests to the router of the role. */
#include "thanos/role_http.h"

#include "api/web/web_access.h"
#include "base/log.h"
#include "base/version.h"
#include "io/http/compress.h"
#include "io/http/router.h"
#include "io/os/clock_io.h"
#include "io/os/fs_posix.h"
#include "model/expfmt/write.h"
#include "promql/promql.h"
#include "server/runtime/flag_list.h"

/* ---- listener ---- */

static void serve_metrics(const struct role_http *h, struct http_exchange *x)
{
    struct expfmt_choice choice = expfmt_negotiate(http_request_header(&x->request, STR("Accept")));
    x->response.status = 200;
    http_response_set_header(&x->response, STR("Content-Type"), choice.content_type);
    expfmt_write(&x->response.body, h->context->registry);
    http_response_compress(&x->request, &x->response);
}

static void serve_probe(struct http_exchange *x, bool ok)
{
    http_response_text(&x->response, ok ? 200 : 503, STR("text/plain; charset=utf-8"),
                       ok ? STR("OK") : STR("NOT OK"));
}

static void serve_healthy(const struct role_http *h, struct http_exchange *x)
{
    (void)h;
    serve_probe(x, true);
}

static void serve_ready(const struct role_http *h, struct http_exchange *x)
{
    serve_probe(x, role_is_ready(h->context));
}

static void serve_not_found(const struct role_http *h, struct http_exchange *x)
{
    (void)h;
    http_respond_not_found(&x->response);
}

/* As in Thanos, these paths accept every method and lie outside the route prefix. */
static const struct own_route {
    struct str path;
    void (*serve)(const struct role_http *h, struct http_exchange *x);
    unsigned roles; /* The client needs one of these access roles. */
    enum request_class class;
} own_routes[] = {
    { STR_INIT("/metrics"), serve_metrics, ACCESS_READ, CLASS_READ },
    { STR_INIT("/-/healthy"), serve_healthy, ACCESS_PROBE, CLASS_CRITICAL },
    { STR_INIT("/-/ready"), serve_ready, ACCESS_PROBE, CLASS_CRITICAL },
};
static const struct own_route no_route = { .serve = serve_not_found,
                                           .roles = ACCESS_ALL_ROLES,
                                           .class = CLASS_READ };

/* Returns the route of a request, or NULL if it belongs to the router. */
static const struct own_route *find_own_route(const struct role_http *h,
                                              const struct http_exchange *x)
{
    for (size_t i = 0; i < ARRAY_LEN(own_routes); i++)
        if (str_eq(x->request.path, own_routes[i].path))
            return &own_routes[i];
    return h->router ? NULL : &no_route;
}

static enum request_class admit(void *arg, struct http_exchange *x)
{
    const struct role_http *h = arg;
    const struct own_route *route = find_own_route(h, x);
    if (!route)
        return web_access_admit(h->router, x);
    if (access_permits(&x->access, route->roles))
        return route->class;
    access_respond_denied(&x->access, route->roles, &x->response);
    return CLASS_NONE;
}

static void handle(void *arg, struct http_exchange *x)
{
    const struct role_http *h = arg;
    const struct own_route *route = find_own_route(h, x);
    if (!route) {
        web_access_serve(h->router, x);
        return;
    }
    route->serve(h, x);
    http_exchange_finish(x);
}

static void audit_rejection(void *arg, struct http_exchange *x)
{
    const struct role_http *h = arg;
    if (h->router)
        web_access_rejected(h->router, x);
}

static bool start_listener(void *arg, struct err *err)
{
    struct role_http *h = arg;
    const struct role_options *o = h->context->options;
    h->context->access = web_access_open(fs_posix(), o->http_config, err);
    if (!h->context->access)
        return err_wrap(err, "--http.config");

    const struct http_listener listener = { .address = o->http_address, .fd = -1 };
    const struct http_server_config config = { .listeners = &listener,
                                               .listeners_count = 1,
                                               .hooks = web_access_hooks(h->context->access),
                                               .handle = handle,
                                               .rejected = audit_rejection,
                                               .arg = h,
                                               .admit = admit };
    h->server = http_server_new(&config, err);
    if (!h->server || !http_server_start(h->server, err))
        return false;

    log_info("Listening for HTTP requests", LOG_CSTR("service", "http/server"),
             LOG_STR("address", http_server_address(h->server, 0)));
    return true;
}

static void drain_listener(void *arg)
{
    struct role_http *h = arg;
    if (h->server)
        (void)http_server_stop(h->server, h->context->options->http_grace_ms);
}

static void free_listener(void *arg)
{
    struct role_http *h = arg;
    http_server_free(h->server);
    web_access_close(h->context->access);
}

struct component role_http_component(struct role_http *h)
{
    return (struct component){ h, start_listener, .drain = drain_listener, .free = free_listener };
}

/* ---- API and web UI ---- */

static const double duration_bounds[] = { 0.001, 0.01, 0.1, 0.3, 0.6, 1,   3,   6,  9,
                                          20,    30,   60,  90,  120, 240, 360, 720 };
static const struct metric_desc request_metrics[] = {
    METRIC_VEC(COUNTER, struct role_web, requests, "http_requests_total",
               "Requests to the query API that have received a response.", "handler,method,code"),
    METRIC_HIST_VEC(struct role_web, durations, "http_request_duration_seconds",
                    "Time until the response to a request of the query API was ready.",
                    "handler,method,code", duration_bounds),
};

/* Records a request to the API under the handler name that Thanos gives to its route. */
static void observe_request(void *arg, const struct str labels[3], double seconds)
{
    static const struct {
        struct str route, handler;
    } renamed[] = {
        { STR_INIT("labels"), STR_INIT("label_names") },
        { STR_INIT("label/:name/values"), STR_INIT("label_values") },
        { STR_INIT("query_exemplars"), STR_INIT("exemplars") },
        { STR_INIT("status/buildinfo"), STR_INIT("status_build") },
        { STR_INIT("status/flags"), STR_INIT("status_flags") },
        { STR_INIT("status/runtimeinfo"), STR_INIT("status_runtime") },
    };
    const struct role_web *w = arg;
    const struct str base = STR("/api/v1/");
    if (!str_starts(labels[0], base))
        return;

    struct str values[] = { str_from(labels[0], base.n), labels[1], labels[2] };
    for (size_t i = 0; i < ARRAY_LEN(renamed); i++)
        if (str_eq(values[0], renamed[i].route))
            values[0] = renamed[i].handler;
    counter_add_shared(metric_vec_counter(w->requests, values), 1);
    histogram_observe(metric_vec_histogram(w->durations, values), seconds);
}

void role_web_init(struct role_web *w, struct role_context *context, const struct command *flags,
                   struct str prefix, bool no_cors, const struct str_list *features)
{
    const struct str_list names = role_split_lists(context->arena, features);
    w->api = (struct api_v1){ .status.registry = context->registry,
                              .run = api_queries_run,
                              .run_arg = &w->queries,
                              .no_cors = no_cors,
                              .status.version = STR(VERSION_OF_PROMETHEUS),
                              .status.started = clock_wall() };
    for (size_t i = 0; i < names.n; i++) {
        if (!promql_feature(names.v[i]))
            log_warn("Ignoring feature that has no effect in this component",
                     LOG_STR("feature", names.v[i]));
        w->api.query.features |= promql_feature(names.v[i]);
    }

    w->api.status.flags =
        flag_values(context->arena, flags, context->options, &w->api.status.flags_count);
    w->queries.log = query_log_new(fs_posix(), STR_EMPTY, 0, context->registry);
    w->api.query.monitor = query_log_monitor(w->queries.log);

    w->router = (struct web){ .v1 = &w->api,
                              .control = &w->control,
                              .get_limit = INT32_MAX,
                              .observe = observe_request,
                              .observe_arg = w,
                              .registry = context->registry,
                              .version = STR(TOCSIN_VERSION),
                              .prefix = web_prefix(context->arena, prefix) };
    metric_stats_init(web_metrics, web_metrics_count, &w->router.stats);
    metric_stats_init(request_metrics, ARRAY_LEN(request_metrics), w);
    metric_registry_add(context->registry, request_metrics, ARRAY_LEN(request_metrics), w, NULL,
                        NULL);
    web_open(&w->router);
}

void role_web_deinit(struct role_web *w)
{
    query_log_free(w->queries.log);
    metric_stats_deinit(request_metrics, ARRAY_LEN(request_metrics), w);
    metric_stats_deinit(web_metrics, web_metrics_count, &w->router.stats);
}
