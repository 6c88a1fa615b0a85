/* Routes requests below /api/v1 and manages the end of their jobs. The endpoints are implemented in
 * v1/ and listed in routes_int.h. */
#include "api/prometheus/v1.h"

#include "api/prometheus/v1_int.h"

#define ROW(group, methods, path, handler, role, class, flags, ...)                                \
    { { (methods), (path) }, (handler), (role), (class), (flags) },
static const struct api_route routes[] = { V1_ROUTES(ROW) };

/* The group of each entry of `routes`. */
#define GROUP(group, ...) API_V1_GROUP_##group,
static const enum api_v1_route_group route_groups[] = { V1_ROUTES(GROUP) };

static const struct api_route ruler_routes[] = {
    { { "GET", "/rules" }, v1_ruler, ACCESS_READ, CLASS_READ, 0 },
    { { "GET", "/rules/:namespace" }, v1_ruler, ACCESS_READ, CLASS_READ, 0 },
    { { "POST,DELETE", "/rules/:namespace" }, v1_ruler, ACCESS_ADMIN, CLASS_WRITE, 0 },
    { { "GET", "/rules/:namespace/:group" }, v1_ruler, ACCESS_READ, CLASS_READ, 0 },
    { { "DELETE", "/rules/:namespace/:group" }, v1_ruler, ACCESS_ADMIN, CLASS_WRITE, 0 },
};

struct http_routes api_v1_routes(void)
{
    return HTTP_ROUTES(routes);
}

struct http_routes api_v1_ruler_routes(void)
{
    return HTTP_ROUTES(ruler_routes);
}

static void others_handle(struct api_call *c);

/* On a querier, these routes take precedence and return the merged responses of its stores. */
static const struct api_route others[] = {
    [API_V1_RULES] = { { "GET", "/rules" }, others_handle, ACCESS_READ, CLASS_READ, 0 },
    [API_V1_ALERTS] = { { "GET", "/alerts" }, others_handle, ACCESS_READ, CLASS_READ, 0 },
    [API_V1_TARGETS] = { { "GET", "/targets" }, others_handle, ACCESS_READ, CLASS_READ, 0 },
    [API_V1_METADATA] = { { "GET", "/metadata" }, others_handle, ACCESS_READ, CLASS_READ, 0 },
};

static void others_work(struct api_call *c)
{
    struct str_list warnings = { 0 };
    struct buf data = { 0 };
    struct json_writer w;
    struct err err;
    json_writer_init(&w, &data);

    if (c->v1->stores.write_merged(c->v1->stores.arg, c,
                                   (enum api_v1_others)(api_call_route(c) - others), &w, &warnings,
                                   &err))
        v1_respond(c, buf_view(&data), &warnings);
    else if (err.code == ERR_INVALID)
        v1_bad(c, "%s", err.text);
    else
        v1_storage_error(c, &err);
    buf_deinit(&data);
}

static void others_handle(struct api_call *c)
{
    v1_run(c, others_work);
}

static void add_cors_headers(const struct api_v1 *v, const struct http_request *req,
                             struct http_response *res)
{
    struct str origin = http_request_header(req, STR("Origin"));
    if (v->no_cors)
        return;

    http_response_header(res, STR("Vary"), STR("Origin"));
    if (origin.n == 0)
        return;

    http_response_header(res, STR("Access-Control-Allow-Headers"),
                         STR("Accept, Authorization, Content-Type, Origin"));
    http_response_header(res, STR("Access-Control-Allow-Methods"), STR("GET, POST, OPTIONS"));
    http_response_header(res, STR("Access-Control-Expose-Headers"), STR("Date"));
    if (!v->cors_origin || regex_match(v->cors_origin, origin))
        http_response_header(res, STR("Access-Control-Allow-Origin"), origin);
}

static void respond_unrouted(struct api_call *c, enum http_route_result found)
{
    http_respond_unrouted(c->res, c->req, found, &c->route, c->base);
    api_finish(c);
}

/* Calls the route's handler if the endpoint is available in the current role and state. */
static void handle(struct api_call *c, enum api_v1_route_group group)
{
    const struct api_route *r = api_call_route(c);
    if (!(r->flags & V1_NO_CORS))
        add_cors_headers(c->v1, c->req, c->res);
    if (c->v1->is_starting && !(r->flags & V1_EARLY)) {
        http_response_header(c->res, STR("X-Prometheus-Stopping"), STR("false"));
        http_response_text(c->res, 503, STR("text/plain; charset=utf-8"),
                           STR("Service Unavailable"));
        api_finish(c);
    } else if (c->v1->is_agent && (r->flags & V1_SERVER)) {
        v1_error(c, 422, "execution", "unavailable with Prometheus Agent");
    } else if (!api_v1_serves(c->v1, group)) {
        respond_unrouted(c, HTTP_ROUTE_NOT_FOUND);
    } else {
        api_call_dispatch(c);
    }
}

void api_v1_handle(struct api_call *c, struct str path)
{
    if (str_eq(c->req->method, STR("OPTIONS"))) {
        add_cors_headers(c->v1, c->req, c->res);
        api_respond_empty(c, 204);
        return;
    }

    if (api_v1_serves(c->v1, API_V1_GROUP_STORES) &&
        http_route(HTTP_ROUTES(others), c->req->method, path, c->req->arena, &c->route) ==
            HTTP_ROUTE_FOUND) {
        handle(c, API_V1_GROUP_STORES);
        return;
    }

    const enum http_route_result found =
        http_route(HTTP_ROUTES(routes), c->req->method, path, c->req->arena, &c->route);
    if (found == HTTP_ROUTE_FOUND)
        handle(c, route_groups[api_call_route(c) - routes]);
    else
        respond_unrouted(c, found);
}

void api_v1_handle_ruler(struct api_call *c, struct str path)
{
    enum http_route_result found =
        http_route(HTTP_ROUTES(ruler_routes), c->req->method, path, c->req->arena, &c->route);
    if (found == HTTP_ROUTE_FOUND)
        api_call_dispatch(c);
    else
        respond_unrouted(c, found);
}

void api_v1_work(struct api_call *c)
{
    c->job->work(c);
}

void api_v1_reject(struct api_call *c, const char *why)
{
    v1_error(c, 503, "unavailable", "%s", why);
}

bool v1_account_memory(struct api_call *c, size_t bytes, struct err *err)
{
    struct api_v1_job *j = c->job;
    if (atomic_load_explicit(&j->stop, memory_order_relaxed))
        return err_set(err, ERR_TIMEOUT, "query timed out in query execution");
    j->held_bytes = bytes;
    j->memory.policy = c->v1->memory;
    j->memory.class = MEMORY_QUERIES;
    return memory_reserve(&j->memory, bytes) || memory_reject(&j->memory, "the request", err);
}

/* Wraps a streamed body, which outlives its job, and releases the memory reservation when the body
 * ends. */
struct held_body {
    http_body_pull *pull;
    void (*end)(void *arg);
    void *arg;
    struct memory_reservation memory;
};

static bool pull_held(void *arg, struct buf *out, bool *done)
{
    const struct held_body *b = arg;
    return b->pull(b->arg, out, done);
}

static void end_held(void *arg)
{
    struct held_body *b = arg;
    if (b->end)
        b->end(b->arg);
    memory_release(&b->memory, 0);
}

/* Moves the job's memory reservation to the streamed body, or releases it if there is none. */
static void transfer_reservation(struct api_call *c)
{
    struct http_response *res = c->res;
    memory_release(&c->job->memory, res->pull ? c->job->held_bytes : 0);
    if (c->job->memory.bytes == 0)
        return;

    struct held_body *b = ARENA_NEW(c->req->arena, struct held_body);
    *b = (struct held_body){ res->pull, res->pull_end, res->pull_arg, c->job->memory };
    res->pull = pull_held;
    res->pull_end = end_held;
    res->pull_arg = b;
}

void api_v1_end(struct api_call *c)
{
    struct api_v1_job *j = c->job;
    if (!j)
        return;
    if (j->ended)
        j->ended(c);
    transfer_reservation(c);

    promql_expr_free(j->expr);
    for (size_t i = 0; i < j->sets_count; i++)
        matchers_deinit(&j->sets[i]);
    for (size_t i = 0; i < j->view_sets_count; i++) {
        struct matchers own = j->view_sets[i];
        matchers_deinit(&own);
    }
    c->job = NULL;
}
