/* Tests the HTTP router during startup, and its handling of prefixes and silence IDs. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "api/prometheus/v1.h"
#include "api/web/web.h"

struct visit {
    struct arena arena;
    struct http_request req;
    struct http_response res;
    struct web_call call;
    int finished;
};

static void finish(struct api_call *call)
{
    ((struct visit *)call->carrier)->finished++;
}

/* Passes a request to the router. visit->finished counts its responses, and is 0 while it waits. */
static void start_request(struct visit *visit, struct web *w, const char *method, const char *path)
{
    *visit = (struct visit){ 0 };
    arena_init(&visit->arena, ARENA_NO_LIMIT);
    visit->req = (struct http_request){
        .arena = &visit->arena, .method = str_c(method), .target = str_c(path), .path = str_c(path)
    };
    visit->call.call = (struct api_call){
        .req = &visit->req, .res = &visit->res, .carrier = visit, .finish = finish
    };
    assert_int_not_equal(web_admit(w, &visit->call, 0), CLASS_NONE);
    web_handle(w, &visit->call);
}

static void free_request(struct visit *visit)
{
    buf_deinit(&visit->res.body);
    arena_deinit(&visit->arena);
}

static void expect_get(struct web *w, const char *path, int status, const char *body)
{
    struct visit visit;
    start_request(&visit, w, "GET", path);
    assert_int_equal(visit.finished, 1);
    assert_int_equal(visit.res.status, status);
    assert_true(str_eq(buf_view(&visit.res.body), str_c(body)));
    free_request(&visit);
}

static bool not_ready(void *arg, struct buf *why)
{
    (void)arg;
    (void)why;
    return false;
}

struct fixture {
    struct web web;
    struct storage_opening replay;
    struct api_v1 early, whole;
};

/* Sets up a server that is replaying segment 2 of the WAL segments 1 to 5. `early` is the API
 * during startup, and `whole` is the one that a test can install afterwards. */
static void init_starting_server(struct fixture *f)
{
    *f = (struct fixture){ .replay = { 1, 5, 2 } };
    f->early = (struct api_v1){ .route_groups = API_V1_GROUP_QUERY | API_V1_GROUP_STATUS |
                                                API_V1_GROUP_SERVER_STATUS,
                                .is_starting = true,
                                .status.replay = &f->replay };
    f->whole = (struct api_v1){ .route_groups = API_V1_GROUP_QUERY | API_V1_GROUP_STATUS |
                                                API_V1_GROUP_SERVER_STATUS,
                                .status.replay = &f->replay };
    f->web = (struct web){ .early_v1 = &f->early, .ready = not_ready, .get_limit = 1 };
    metric_stats_init(web_metrics, web_metrics_count, &f->web.stats);
}

static void deinit(struct fixture *f)
{
    metric_stats_deinit(web_metrics, web_metrics_count, &f->web.stats);
}

static void starting_server_is_healthy_but_not_ready(void **state)
{
    (void)state;
    struct fixture f;
    init_starting_server(&f);
    expect_get(&f.web, "/-/healthy", 200, "Prometheus Server is Healthy.\n");
    expect_get(&f.web, "/-/ready", 503, "Service Unavailable");

    /* The fixture is replaying segment 2 of the segments 1 to 5. */
    expect_get(&f.web, "/api/v1/status/walreplay", 200,
               "{\"status\":\"success\",\"data\":{\"min\":1,\"max\":5,\"current\":2}}");
    expect_get(&f.web, "/api/v1/query", 503, "Service Unavailable");
    expect_get(&f.web, "/federate", 503, "Service Unavailable");
    deinit(&f);
}

static void fetch_nothing(void *arg, struct api_call *call, struct str target,
                          void (*done)(void *call, struct str body))
{
    (void)arg;
    (void)target;
    done(call, STR_EMPTY);
}

static void starting_combined_server_serves_metrics(void **state)
{
    (void)state;
    const struct web_metrics_process child = { .fetch = fetch_nothing };
    struct fixture f;
    init_starting_server(&f);
    f.web.metrics_process = &child;
    expect_get(&f.web, "/metrics", 200, ""); /* The body is streamed. */
    deinit(&f);
}

static void early_http_requests_wait_for_startup(void **state)
{
    (void)state;
    struct fixture f;
    struct visit waits, too;
    init_starting_server(&f);
    start_request(&waits, &f.web, "GET", "/version");
    start_request(&too, &f.web, "GET", "/nothing");
    assert_int_equal(waits.finished + too.finished, 0);

    /* The end of startup answers both waiting requests. */
    f.web.v1 = &f.whole;
    web_open(&f.web);
    assert_int_equal(waits.finished, 1);
    assert_int_equal(waits.res.status, 200);
    assert_int_equal(too.finished, 1);
    assert_int_equal(too.res.status, 404);
    free_request(&waits);
    free_request(&too);
    deinit(&f);
}

static void failed_startup_rejects_waiting_http_requests(void **state)
{
    (void)state;
    struct fixture f;
    struct visit waits;
    init_starting_server(&f);
    start_request(&waits, &f.web, "GET", "/version");
    web_close(&f.web);
    assert_int_equal(waits.finished, 1);
    assert_int_equal(waits.res.status, 503);
    expect_get(&f.web, "/-/healthy", 503, "Service Unavailable");
    free_request(&waits);
    deinit(&f);
}

static void root_url_redirects_to_route_prefix_only_for_get(void **state)
{
    (void)state;
    const struct {
        const char *method, *path;
        int status;
    } rows[] = { { .method = "GET", .path = "/", .status = 302 },
                 { .method = "POST", .path = "/", .status = 405 },
                 { .method = "HEAD", .path = "/", .status = 405 },
                 { .method = "OPTIONS", .path = "/", .status = 200 },
                 { .method = "GET", .path = "/ops", .status = 301 },
                 { .method = "POST", .path = "/ops", .status = 404 },
                 { .method = "GET", .path = "/opsy", .status = 404 },
                 { .method = "GET", .path = "/ops/-/healthy", .status = 200 } };
    struct fixture f;
    struct visit visit;

    init_starting_server(&f);
    f.web.prefix = STR("/ops");
    f.web.v1 = &f.whole;
    web_open(&f.web);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        start_request(&visit, &f.web, rows[i].method, rows[i].path);
        assert_int_equal(visit.finished, 1);
        assert_int_equal(visit.res.status, rows[i].status);
        free_request(&visit);
    }
    deinit(&f);
}

/* ---- The Alertmanager API ---- */

static void respond_silence_not_found(void *arg, struct api_op *operation)
{
    (void)arg;
    operation->ok = err_set(&operation->err, ERR_NOT_FOUND, "silence not found");
    operation->done(operation);
}

static const struct config *no_config(void *arg)
{
    (void)arg;
    return NULL;
}

/* The backend has no silences, so a well-formed ID gets 404. A malformed one gets 422. */
static void silence_id_accepts_every_uuid_form(void **state)
{
    (void)state;
#define ID "11111111-2222-3333-4444-55555555555f"
    const struct {
        const char *path;
        int status;
    } rows[] = { { "/api/v2/silence/" ID, 404 },
                 { "/api/v2/silence/1111111122223333444455555555555F", 404 },
                 { "/api/v2/silence/{" ID "}", 404 },
                 { "/api/v2/silence/URN:uuid:" ID, 404 },
                 { "/api/v2/silence/urn:guid:" ID, 422 },
                 { "/api/v2/silence/" ID "0", 422 },
                 { "/api/v2/silence/11111111-222203333-4444-55555555555f", 422 } };
    struct fixture f;
    struct visit visit;
    struct api api = { .backend = { .submit = respond_silence_not_found, .config = no_config } };
    init_starting_server(&f);
    f.web.api = &api;
    web_open(&f.web);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        start_request(&visit, &f.web, "DELETE", rows[i].path);
        assert_int_equal(visit.res.status, rows[i].status);
        free_request(&visit);
    }
    deinit(&f);
}

static void route_prefix_is_empty_or_has_one_leading_slash(void **state)
{
    struct arena arena;
    (void)state;
    arena_init(&arena, ARENA_NO_LIMIT);
    assert_true(str_eq(web_prefix(&arena, STR("a/b//")), STR("/a/b")));
    assert_int_equal(web_prefix(&arena, STR("/")).n, 0);
    arena_deinit(&arena);
}

static void check_role_and_class(void *arg, struct str base, const struct api_route *route)
{
    (void)arg, (void)base;
    assert_int_not_equal(route->role, 0);
    assert_in_range(route->class, CLASS_READ, CLASS_CRITICAL);

    /* A reader must not get a higher priority, and a write must not be cancelled. */
    assert_int_equal(route->class == CLASS_READ, route->role == ACCESS_READ);
}

static void every_route_has_a_role_and_a_class(void **state)
{
    (void)state;
    web_visit_routes(check_role_and_class, NULL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(starting_server_is_healthy_but_not_ready),
        cmocka_unit_test(starting_combined_server_serves_metrics),
        cmocka_unit_test(early_http_requests_wait_for_startup),
        cmocka_unit_test(failed_startup_rejects_waiting_http_requests),
        cmocka_unit_test(root_url_redirects_to_route_prefix_only_for_get),
        cmocka_unit_test(silence_id_accepts_every_uuid_form),
        cmocka_unit_test(route_prefix_is_empty_or_has_one_leading_slash),
        cmocka_unit_test(every_route_has_a_role_and_a_class),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
