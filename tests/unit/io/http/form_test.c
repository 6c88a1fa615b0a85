/* Tests that parameters are collected from the query and the body in the order of Go's
 * Request.Form. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/http/message.h"

#define URLENCODED "application/x-www-form-urlencoded"
#define PARTS      "multipart/form-data; boundary=cut"
#define PART(name) "--cut\r\nContent-Disposition: form-data; name=\"" name "\"\r\n\r\n"

/* Parses a request that has the query string "a=query". `want` lists the parameters in order,
 * followed by any error in parentheses. */
static void assert_request_params(const char *method, const char *type, const char *body,
                                  const char *want)
{
    struct arena a;
    struct http_params ps;
    struct buf got = { 0 };
    arena_init(&a, ARENA_NO_LIMIT);
    const struct http_header h[] = { { STR("Content-Type"), str_c(type) } };
    const struct http_request req = { .method = str_c(method),
                                      .headers = h,
                                      .headers_count = 1,
                                      .query = STR("a=query"),
                                      .body = str_c(body),
                                      .arena = &a };
    http_request_params(&req, &ps);
    for (size_t i = 0; i < ps.n; i++)
        buf_printf(&got, "%s%.*s=%.*s", i ? " " : "", STR_ARG(ps.v[i].name),
                   STR_ARG(ps.v[i].value));
    if (ps.error.n)
        buf_printf(&got, " (%.*s)", STR_ARG(ps.error));
    assert_string_equal(got.p, want);
    buf_deinit(&got);
    arena_deinit(&a);
}

/* Every request has the query string "a=query". An expected error is in parentheses. */
static void http_params_are_ordered_form_then_query_then_multipart(void **state)
{
    (void)state;
    assert_request_params("POST", URLENCODED, "a=form&b=2", "a=form b=2 a=query");
    assert_request_params("PUT", "Application/X-WWW-Form-Urlencoded; charset=UTF-8", "a=form",
                          "a=form a=query");
    assert_request_params("POST", URLENCODED "; charset", "a=form",
                          "a=form a=query (mime: invalid media parameter)");
    assert_request_params("POST", "a/", "a=form", "a=query (mime: expected token after slash)");
    assert_request_params("GET", URLENCODED, "a=form", "a=query");
    assert_request_params("POST", "text/plain", "a=form", "a=query");
    assert_request_params("GET", PARTS, PART("a") "part\r\n--cut--\r\n",
                          "a=query a=part"); /* Go reads a multipart form for any method. */
    assert_request_params("POST", PARTS, PART("a") "part\r\n" PART("b") "2\r\n--cut--\r\n",
                          "a=query a=part b=2");
}

/* Every request has the query string "a=query", and PARTS declares the boundary "cut". */
static void multipart_form_values_are_parsed_in_order(void **state)
{
    (void)state;
    assert_request_params("POST", PARTS, "preamble\r\n" PART("x") "two\r\nlines\r\n--cut--",
                          "a=query x=two\r\nlines");
    assert_request_params("POST", PARTS, PART("x") "\r\n--cut--", "a=query x=");
    assert_request_params("POST", PARTS,
                          "--cut\nContent-Disposition: form-data; name=x\n\n1\n--cut--\n",
                          "a=query x=1");

    /* File uploads are skipped. */
    assert_request_params(
        "POST", PARTS,
        "--cut\r\ncontent-disposition: form-data; name=f; filename=f.txt\r\n\r\nfile\r\n--cut--",
        "a=query");

    /* "--cuts" is data, but a boundary may be followed by white space. */
    assert_request_params("POST", PARTS, PART("x") "1\r\n--cuts\r\n--cut \r\n\r\n\r\n--cut--",
                          "a=query x=1\r\n--cuts");

    /* A missing final boundary is an error. An empty body or an undeclared boundary is not. */
    assert_request_params("POST", PARTS, PART("x") "no end", "a=query (multipart: NextPart: EOF)");
    assert_request_params("POST", PARTS, "--cut", "a=query (multipart: NextPart: EOF)");
    assert_request_params("POST", PARTS, "", "a=query");
    assert_request_params("POST", "multipart/form-data", PART("x") "1\r\n--cut--", "a=query");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(http_params_are_ordered_form_then_query_then_multipart),
        cmocka_unit_test(multipart_form_values_are_parsed_in_order),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
