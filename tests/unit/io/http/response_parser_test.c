/* Tests the incremental HTTP/1.x response parser. */
#include "io/http/response_parser.h"

#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

/* Parses a response in chunks of `step` bytes. If `ends` is true, the connection closes after
 * them. `expected` is the error text, or "STATUS stays|goes BODY", where "stays" means
 * keep-alive. */
static void expect(const char *bytes, size_t step, bool ends, const char *expected)
{
    struct http_response_parser a = { 0 };
    struct str rest = str_c(bytes), piece;
    struct buf body = { 0 }, got = { 0 };
    struct err err = { 0 };
    enum http_parser_state state = HTTP_PARSER_MORE;
    http_parser_begin(&a);
    while (rest.n && state == HTTP_PARSER_MORE) {
        struct str part = str_sub(rest, 0, step);
        rest = str_from(rest, part.n);
        while ((state = http_parser_feed(&a, &part, &piece, &err)) == HTTP_PARSER_BODY)
            buf_str(&body, piece);
    }
    bool ok = state == HTTP_PARSER_DONE ||
              (state == HTTP_PARSER_MORE && ends && http_parser_eof(&a, &err));
    if (ok)
        buf_printf(&got, "%d %s %.*s", a.status, a.keep_alive ? "stays" : "goes",
                   STR_ARG(buf_view(&body)));
    else
        buf_printf(&got, "%s", err.text);
    assert_string_equal(got.p, expected);
    buf_deinit(&body);
    buf_deinit(&got);
    http_parser_deinit(&a);
}

/* The body ends by Content-Length, by the last chunk, at once for status 204, or with the
 * connection. "stays" means that the connection can be reused, and "goes" that it cannot. */
static void http_response_headers_determine_end_of_body(void **state)
{
    (void)state;
    for (size_t step = 1; step < 80; step += 13) {
        expect("HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello", step, /*ends=*/false,
               "200 stays hello");
        expect("HTTP/1.1 200 OK\r\nTransfer-Encoding: "
               "chunked\r\n\r\n3\r\nhel\r\n2;x\r\nlo\r\n0\r\nT: t\r\n\r\n",
               step, /*ends=*/false, "200 stays hello");
        expect("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n",
               step, /*ends=*/false, "204 goes ");
        expect("HTTP/1.0 200 OK\n\nhello", step, /*ends=*/true, "200 goes hello");
    }
}

/* The parser accepts folded headers, extra spaces, leading zeros in a chunk size and a missing
 * reason phrase. It ignores Transfer-Encoding in HTTP/1.0. "stays" means keep-alive. */
static void http_header_parsing_is_as_lenient_as_go(void **state)
{
    (void)state;
    for (size_t step = 1; step < 80; step += 13) {
        expect("HTTP/1.1 200 OK\r\nX: a\r\n b\r\nContent-Length:\r\n\t2\r\n\r\nhello", step,
               /*ends=*/false, "200 stays he");
        expect("HTTP/1.1  200  OK\r\n\r\nhello", step, /*ends=*/true, "200 goes hello");
        expect("HTTP/1.1 200 OK\r\nTransfer-Encoding: "
               "chunked\r\n\r\n0000000000000002\r\nhe\r\n0\r\n\r\n",
               step, /*ends=*/false, "200 stays he");
        expect("HTTP/2.0 200\r\n\r\nhello", step, /*ends=*/true, "200 goes hello");
        expect("HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nhello", step, /*ends=*/true,
               "200 goes hello");
    }
}

static void expect_header_limit_error(const char *first, const char *repeated)
{
    struct buf b = { 0 };
    buf_c(&b, first);
    while (b.n < 2 * HTTP_HEADERS_BYTES_MAX)
        buf_c(&b, repeated);
    buf_byte(&b, '\0');
    expect(b.p, /*step=*/4096, /*ends=*/false,
           "net/http: server response headers exceeded 1048576 bytes; aborted");
    buf_deinit(&b);
}

static void http_1xx_responses_and_trailers_are_bounded(void **state)
{
    (void)state;
    expect_header_limit_error("", "HTTP/1.1 100 Continue\r\n\r\n");
    expect_header_limit_error("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n",
                              "T: t\r\n");
}

static void truncated_http_response_errors_match_go(void **state)
{
    (void)state;
    expect("", /*step=*/1, /*ends=*/true, "EOF");
    expect("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhello", /*step=*/99, /*ends=*/true,
           "unexpected EOF");
    expect("HTTP/1.1 200 OK\r\nContent-", /*step=*/99, /*ends=*/true,
           "net/http: HTTP/1.x transport connection broken: malformed MIME header: missing colon: "
           "\"Content-\"");
    expect("SSH-2.0-OpenSSH\r\n\r\n", /*step=*/99, /*ends=*/true,
           "net/http: HTTP/1.x transport connection broken: malformed HTTP response "
           "\"SSH-2.0-OpenSSH\"");
    expect("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nxyz\r\n", /*step=*/99,
           /*ends=*/true, "invalid byte in chunk length");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(http_response_headers_determine_end_of_body),
        cmocka_unit_test(http_header_parsing_is_as_lenient_as_go),
        cmocka_unit_test(http_1xx_responses_and_trailers_are_bounded),
        cmocka_unit_test(truncated_http_response_errors_match_go),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
