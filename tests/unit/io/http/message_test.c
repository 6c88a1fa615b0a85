/* Tests header lookup, query string parsing and status texts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/http/message.h"

static void assert_str(struct str got, const char *want)
{
    if (!str_eq(got, str_c(want)))
        fail_msg("got \"%.*s\", want \"%s\"", STR_ARG(got), want);
}

static void http_header_lookup_ignores_case_and_returns_first(void **state)
{
    (void)state;
    const struct http_header h[] = { { STR("Accept"), STR("a") },
                                     { STR("ACCEPT"), STR("b") },
                                     { STR("X"), STR("") } };
    const struct http_request req = { .headers = h, .headers_count = 3 };
    assert_str(http_request_header(&req, STR("accept")), "a");
    assert_str(http_request_header(&req, STR("nope")), "");
    assert_true(http_request_has_header(&req, STR("x")));
    assert_false(http_request_has_header(&req, STR("y")));
}

static void setting_http_header_replaces_all_of_that_name(void **state)
{
    (void)state;
    struct http_response res = { 0 };
    http_response_header(&res, STR("Vary"), STR("a"));
    http_response_header(&res, STR("X"), STR("x"));
    http_response_header(&res, STR("vary"), STR("b"));
    assert_int_equal(res.headers_count, 3);

    http_response_set_header(&res, STR("VARY"), STR("c"));
    assert_int_equal(res.headers_count, 2);
    assert_str(res.headers[0].name, "X");
    assert_str(res.headers[1].value, "c");

    /* A second text response replaces the first, so only one Content-Type is added. */
    http_response_text(&res, 404, STR("text/plain"), STR("no"));
    http_response_text(&res, 405, STR("text/html"), STR("never"));
    assert_int_equal(res.status, 405);
    assert_int_equal(res.headers_count, 3);
    assert_string_equal(res.body.p, "never");
    buf_deinit(&res.body);
}

static void url_query_parsing_matches_go(void **state)
{
    (void)state;
    static const struct {
        const char *query;
        const char *pairs[8];
        bool bad;
    } cases[] = {
        { .query = "", .pairs = { NULL }, .bad = false },
        { .query = "a=1&b=2&a=3", .pairs = { "a", "1", "b", "2", "a", "3" }, .bad = false },
        { .query = "a", .pairs = { "a", "" }, .bad = false },
        { .query = "=x", .pairs = { "", "x" }, .bad = false },
        { .query = "&&a=1&", .pairs = { "a", "1" }, .bad = false },
        { .query = "a+b=c+d%20e", .pairs = { "a b", "c d e" }, .bad = false },
        { .query = "a%2Bb=%26&x==y", .pairs = { "a+b", "&", "x", "=y" }, .bad = false },
        { .query = "a=%zz&b=2", .pairs = { "b", "2" }, .bad = true },
        { .query = "%4=1&b=%", .pairs = { NULL }, .bad = true },
        { .query = "a=1;b=2&c=3", .pairs = { "c", "3" }, .bad = true },
    };
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct http_params ps;
        http_params_parse(&arena, str_c(cases[i].query), &ps);
        size_t n = 0;
        while (n < 4 && cases[i].pairs[2 * n])
            n++;
        assert_int_equal(ps.n, n);
        for (size_t j = 0; j < n; j++) {
            assert_str(ps.v[j].name, cases[i].pairs[2 * j]);
            assert_str(ps.v[j].value, cases[i].pairs[2 * j + 1]);
        }
        assert_int_equal(ps.error.n != 0, cases[i].bad);
    }

    struct http_params ps;
    http_params_parse(&arena, STR("a=1&b=&a=3"), &ps);
    assert_str(http_param_get(&ps, STR("a")), "1");
    assert_str(http_param_last(&ps, STR("a")), "3");
    assert_str(http_param_get(&ps, STR("z")), "");
    assert_true(http_param_has(&ps, STR("b")));
    assert_false(http_param_has(&ps, STR("z")));
    arena_deinit(&arena);
}

static void url_query_with_too_many_pairs_is_rejected(void **state)
{
    (void)state;
    struct arena arena;
    struct buf b = { 0 };
    struct http_params ps;
    arena_init(&arena, ARENA_NO_LIMIT);
    buf_fill(&b, '&', 10000);
    http_params_parse(&arena, buf_view(&b), &ps);
    assert_true(ps.error.n);
    assert_int_equal(ps.n, 0);
    buf_deinit(&b);
    arena_deinit(&arena);
}

static void http_status_texts_match_go(void **state)
{
    (void)state;
    assert_str(http_status_text(404), "Not Found");
    assert_str(http_status_text(413), "Request Entity Too Large");
    assert_str(http_status_text(599), "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(http_header_lookup_ignores_case_and_returns_first),
        cmocka_unit_test(setting_http_header_replaces_all_of_that_name),
        cmocka_unit_test(url_query_parsing_matches_go),
        cmocka_unit_test(url_query_with_too_many_pairs_is_rejected),
        cmocka_unit_test(http_status_texts_match_go),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
