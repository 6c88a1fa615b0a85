/* Tests connection reuse and failure reporting in the keep-alive client. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/http_client/keepalive_client.h"
#include "io/net/tcp.h"
#include "io/os/clock_io.h"
#include "unit/io/net/net_fixture.h"

/* A server that sends a fixed response to each request and optionally closes the connection, and a
 * client that records its callbacks. */
struct fixture {
    struct loop *loop;
    struct tcp_listener *listener;
    struct tcp *served;
    const char *response;
    bool ends, unwanted;
    unsigned accepted, done;
    struct keepalive_client *line;
    struct buf body;
    enum keepalive_result end;
    int status;
    struct err why;
};

static void on_request(void *arg, struct str bytes)
{
    struct fixture *f = arg;
    assert_true(str_starts(bytes, STR("GET /")));
    assert_true(tcp_write(f->served, str_c(f->response)));
    if (f->ends)
        tcp_end(f->served);
}

static void on_gone(void *arg, const struct err *why)
{
    (void)why;
    struct fixture *f = arg;
    tcp_free(f->served);
    f->served = NULL;
}

static void on_accepted(void *arg, struct tcp *c)
{
    static const struct tcp_events events = { .data = on_request, .closed = on_gone };
    struct fixture *f = arg;
    tcp_free(f->served);
    f->served = c;
    f->accepted++;
    tcp_set_events(c, &events, f);
}

static bool on_piece(void *arg, struct str bytes)
{
    struct fixture *f = arg;
    buf_str(&f->body, bytes);
    return !f->unwanted;
}

static void on_done(void *arg, enum keepalive_result end, const struct http_response_parser *a,
                    const struct err *why)
{
    struct fixture *f = arg;
    f->done++;
    f->end = end;
    f->status = a->status;
    f->why = *why;
}

static void start(struct fixture *f)
{
    static const struct addr loopback = { .ip = { { 127, 0, 0, 1 }, 4 } };
    static const struct keepalive_client_events events = { on_piece, on_done };
    memset(f, 0, sizeof *f);
    f->loop = loop_new("line");
    f->listener =
        tcp_listen(f->loop, &loopback,
                   &(struct tcp_listener_options){ .accepted = on_accepted, .arg = f }, &f->why);
    assert_non_null(f->listener);
    f->line = keepalive_client_new(f->loop, tcp_listener_address(f->listener), &events, f);
}

static void stop(struct fixture *f)
{
    keepalive_client_free(f->line);
    tcp_free(f->served);
    tcp_listener_free(f->listener);
    buf_deinit(&f->body);
    loop_free(f->loop);
}

static void turn_until(struct fixture *f, const unsigned *seen, unsigned wanted)
{
    int64_t end = test_now_ms() + FIXTURE_DEADLINE_MS;
    while (*seen != wanted) {
        if (test_now_ms() > end)
            fail_msg("timed out");
        loop_run_once(f->loop, 100);
    }
}

static void send_and_wait(struct fixture *f, const char *response, int64_t timeout_ms)
{
    f->response = response;
    f->body.n = 0;
    keepalive_client_send(f->line, STR("GET / HTTP/1.1\r\nHost: x\r\n\r\n"), timeout_ms);
    turn_until(f, &f->done, f->done + 1);
}

static const char hello[] = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello";

static void one_keepalive_connection_serves_many_requests(void **state)
{
    (void)state;
    struct fixture f;
    start(&f);
    for (int i = 0; i < 3; i++) {
        send_and_wait(&f, hello, FIXTURE_DEADLINE_MS);
        assert_int_equal(f.end, KEEPALIVE_OK);
        assert_int_equal(f.status, 200);
        assert_true(str_eq(buf_view(&f.body), STR("hello")));
    }
    assert_int_equal(f.accepted, 1);
    send_and_wait(&f, "HTTP/1.1 404 Not Found\r\nConnection: close\r\nContent-Length: 0\r\n\r\n",
                  FIXTURE_DEADLINE_MS);
    assert_int_equal(f.status, 404);
    send_and_wait(&f, hello, FIXTURE_DEADLINE_MS);
    assert_int_equal(f.accepted, 2);
    stop(&f);
}

static void closed_idle_keepalive_connection_is_reported_as_stale(void **state)
{
    (void)state;
    struct fixture f;
    start(&f);
    send_and_wait(&f, hello, FIXTURE_DEADLINE_MS);
    f.ends = true;

    /* The server reads the request and sends no response. */
    send_and_wait(&f, "", FIXTURE_DEADLINE_MS);
    assert_int_equal(f.end, KEEPALIVE_STALE);

    /* On a new connection the same behaviour is a failure. */
    send_and_wait(&f, "", FIXTURE_DEADLINE_MS);
    assert_int_equal(f.end, KEEPALIVE_FAILED);
    assert_string_equal(f.why.text, "EOF");
    stop(&f);
}

static void failed_keepalive_http_request_reports_its_reason(void **state)
{
    (void)state;
    struct fixture f;
    start(&f);
    send_and_wait(&f, "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhello", 50);
    assert_int_equal(f.end, KEEPALIVE_FAILED);
    assert_string_equal(f.why.text, "context deadline exceeded");
    f.unwanted = true;
    send_and_wait(&f, hello, FIXTURE_DEADLINE_MS);
    assert_int_equal(f.end, KEEPALIVE_FAILED);
    assert_int_equal(f.why.code, ERR_CANCELLED);
    f.unwanted = false;
    tcp_listener_free(f.listener);
    f.listener = NULL;
    send_and_wait(&f, hello, FIXTURE_DEADLINE_MS);
    assert_int_equal(f.end, KEEPALIVE_UNREACHABLE);
    stop(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_keepalive_connection_serves_many_requests),
        cmocka_unit_test(closed_idle_keepalive_connection_is_reported_as_stale),
        cmocka_unit_test(failed_keepalive_http_request_reports_its_reason),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
