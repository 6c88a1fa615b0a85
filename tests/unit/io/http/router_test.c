/* Tests route matching and the responses for requests without a route. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/http/router.h"

static const struct row {
    struct http_route at;
    int id;
} routes[] = {
    { { "GET", "/" }, 1 },
    { { "GET,POST", "/alerts" }, 2 },
    { { "GET", "/silence/:id" }, 4 },
    { { "DELETE", "/silence/:id" }, 5 },
    { { "GET", "/silence/new" }, 6 },
    { { "GET", "/assets/*path" }, 7 },
    { { "GET", "/debug/" }, 8 },
    { { "GET", "/a/:x/c/:y" }, 9 },
    { { "OPTIONS", "/api/*rest" }, 10 },
    { { "GET", "/Case/:id" }, 11 },
};

#define ROUTE(method, path) http_route(HTTP_ROUTES(routes), STR(method), STR(path), &a, &m)

static void assert_str(struct str got, const char *want)
{
    if (!str_eq(got, str_c(want)))
        fail_msg("got \"%.*s\", want \"%s\"", STR_ARG(got), want);
}

/* `id` is the expected entry of `routes`. GET /silence/new matches both /silence/:id (4) and the
 * literal (6), which wins. DELETE has only the pattern (5). */
static void http_router_prefers_literal_pattern_and_returns_params(void **state)
{
    (void)state;
    struct arena a;
    struct http_route_match m;
    arena_init(&a, ARENA_NO_LIMIT);
    static const struct {
        const char *method, *path;
        int id;
    } cases[] = {
        { .method = "GET", .path = "/", .id = 1 },
        { .method = "GET", .path = "/alerts", .id = 2 },
        { .method = "POST", .path = "/alerts", .id = 2 },
        { .method = "GET", .path = "/silence/x", .id = 4 },
        { .method = "DELETE", .path = "/silence/new", .id = 5 },
        { .method = "GET", .path = "/silence/new", .id = 6 },
        { .method = "GET", .path = "/assets/a/b.css", .id = 7 },
        { .method = "GET", .path = "/assets/", .id = 7 },
        { .method = "GET", .path = "/debug/", .id = 8 },
        { .method = "GET", .path = "/a/1/c/2", .id = 9 },
        { .method = "OPTIONS", .path = "/api/x/y", .id = 10 },
        { .method = "GET", .path = "/a//c/2", .id = 9 },
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        enum http_route_result r =
            http_route(HTTP_ROUTES(routes), str_c(cases[i].method), str_c(cases[i].path), &a, &m);
        if (r != HTTP_ROUTE_FOUND || ((const struct row *)m.route)->id != cases[i].id)
            fail_msg("%s %s: %d", cases[i].method, cases[i].path, (int)r);
    }

    /* The pattern is /a/:x/c/:y. Parameters are percent-decoded. */
    assert_int_equal(ROUTE("GET", "/a/%2F/c/y y"), HTTP_ROUTE_FOUND);
    assert_str(http_route_param(&m, STR("x")), "/");
    assert_str(http_route_param(&m, STR("y")), "y y");
    assert_str(http_route_param(&m, STR("z")), "");
    assert_int_equal(ROUTE("GET", "/assets/css/x.css"), HTTP_ROUTE_FOUND);
    assert_str(http_route_param(&m, STR("path")), "/css/x.css");
    arena_deinit(&a);
}

static void http_router_classifies_unmatched_requests(void **state)
{
    (void)state;
    struct arena a;
    struct http_route_match m;
    arena_init(&a, ARENA_NO_LIMIT);
    assert_int_equal(ROUTE("GET", "/nope"), HTTP_ROUTE_NOT_FOUND);
    assert_int_equal(ROUTE("GET", "nope"), HTTP_ROUTE_NOT_FOUND);
    assert_int_equal(ROUTE("GET", "/silence/a/b"), HTTP_ROUTE_NOT_FOUND);

    /* The path has routes, but only for other methods. */
    assert_int_equal(ROUTE("PUT", "/alerts"), HTTP_ROUTE_NO_METHOD);
    assert_str(m.allowed, "GET, OPTIONS, POST");
    assert_int_equal(ROUTE("PUT", "/silence/new"), HTTP_ROUTE_NO_METHOD);
    assert_str(m.allowed, "DELETE, GET, OPTIONS");
    assert_int_equal(ROUTE("OPTIONS", "/alerts"), HTTP_ROUTE_OPTIONS);
    assert_str(m.allowed, "GET, OPTIONS, POST");

    /* The path matches after a trailing slash is added or removed. */
    assert_int_equal(ROUTE("GET", "/alerts/"), HTTP_ROUTE_SLASH);
    assert_str(m.fixed, "/alerts");
    assert_int_equal(ROUTE("GET", "/debug"), HTTP_ROUTE_SLASH);
    assert_str(m.fixed, "/debug/");
    assert_int_equal(ROUTE("GET", "/assets"), HTTP_ROUTE_SLASH);
    assert_str(m.fixed, "/assets/");

    /* The path matches after it is cleaned and its case is corrected. */
    assert_int_equal(ROUTE("GET", "/ALERTS"), HTTP_ROUTE_FIXED);
    assert_str(m.fixed, "/alerts");
    assert_int_equal(ROUTE("GET", "/x/..//Alerts/"), HTTP_ROUTE_FIXED);
    assert_str(m.fixed, "/alerts");
    assert_int_equal(ROUTE("GET", "/case/AbC"), HTTP_ROUTE_FIXED);
    assert_str(m.fixed, "/Case/AbC");
    assert_int_equal(ROUTE("PUT", "/alerts/"),
                     HTTP_ROUTE_NOT_FOUND); /* No route uses PUT, so there is no redirect. */
    arena_deinit(&a);
}

/* `routes` has /alerts for GET and POST. The cases are an unknown path, a wrong method, and a
 * trailing slash with GET and with POST, where 307 preserves the method. */
static void http_error_and_redirect_responses_match_go(void **state)
{
    (void)state;
    struct arena a;
    struct http_route_match m;
    arena_init(&a, ARENA_NO_LIMIT);
    struct http_request req = { .method = STR("GET"), .query = STR("x=1&y"), .arena = &a };
    struct http_response res = { 0 };

    http_respond_unrouted(&res, &req, ROUTE("GET", "/nope"), &m, STR_EMPTY);
    assert_int_equal(res.status, 404);
    assert_string_equal(res.body.p, "404 page not found\n");
    assert_str(res.headers[1].value, "nosniff");

    res.headers_count = 0;
    http_respond_unrouted(&res, &req, ROUTE("PUT", "/alerts"), &m, STR_EMPTY);
    assert_int_equal(res.status, 405);
    assert_string_equal(res.body.p, "Method Not Allowed\n");
    assert_str(res.headers[0].name, "Allow");

    res.headers_count = 0;
    http_respond_unrouted(&res, &req, ROUTE("GET", "/alerts/"), &m, STR_EMPTY);
    assert_int_equal(res.status, 301);
    assert_str(res.headers[0].value, "/alerts?x=1&y");
    assert_string_equal(res.body.p, "<a href=\"/alerts?x=1&amp;y\">Moved Permanently</a>.\n\n");

    res.headers_count = 0;
    req.method = STR("POST");
    http_respond_unrouted(&res, &req, ROUTE("POST", "/alerts/"), &m, STR_EMPTY);
    assert_int_equal(res.status, 307);
    assert_int_equal(res.body.n, 0);
    buf_deinit(&res.body);
    arena_deinit(&a);
}

/* A browser would read the location "//evil.example/" as a host name, so one slash is removed. */
static void http_router_redirect_never_leads_to_another_host(void **state)
{
    (void)state;
    static const struct http_route open[] = { { "GET", "/:a/:b/" } };
    struct arena a;
    struct http_route_match m;
    arena_init(&a, ARENA_NO_LIMIT);
    struct http_request req = { .method = STR("GET"), .arena = &a };
    struct http_response res = { 0 };
    enum http_route_result r =
        http_route(HTTP_ROUTES(open), STR("GET"), STR("//evil.example"), &a, &m);

    assert_int_equal(r, HTTP_ROUTE_SLASH);
    http_respond_unrouted(&res, &req, r, &m, STR_EMPTY);
    assert_str(res.headers[0].value, "/evil.example/");
    buf_deinit(&res.body);
    arena_deinit(&a);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(http_router_prefers_literal_pattern_and_returns_params),
        cmocka_unit_test(http_router_classifies_unmatched_requests),
        cmocka_unit_test(http_error_and_redirect_responses_match_go),
        cmocka_unit_test(http_router_redirect_never_leads_to_another_host),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
