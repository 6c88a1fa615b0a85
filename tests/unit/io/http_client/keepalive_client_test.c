#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/http_client/keepalive_client.h"
#include "io/net/tcp.h"
#include "io/os/clock_io.h"
#include "unit/io/net/net_fixture.h"

/* A server that answers each request with `answer`, and ends the connection if `ends`; a client that notes what it hears. */
struct fixture {
    struct loop *loop;
    struct tcp_listener *listener;
    struct tcp *served;
    const char *answer;
    bool ends, unwanted;
    unsigned accepted, done;
    struct http_line *line;
    struct buf body;
    enum http_line_end end;
    int status;
    struct err why;
};

static void on_request(void *arg, struct str bytes)
{
    struct fixture *f = arg;
    assert_true(str_starts(bytes, STR("GET /")));
    assert_true(tcp_write(f->served, str_c(f->answer)));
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

static void on_done(void *arg, enum http_line_end end, const struct http_answer *a,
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
    static const struct http_line_events events = { on_piece, on_done };
    memset(f, 0, sizeof *f);
    f->loop = loop_new("line");
    f->listener =
        tcp_listen(f->loop, &loopback,
                   &(struct tcp_listener_options){ .accepted = on_accepted, .arg = f }, &f->why);
    assert_non_null(f->listener);
    f->line = http_line_new(f->loop, tcp_listener_address(f->listener), &events, f);
}

static void stop(struct fixture *f)
{
    http_line_free(f->line);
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
            fail_msg("waited in vain");
        loop_turn(f->loop, 100);
    }
}

static void ask(struct fixture *f, const char *answer, int64_t timeout_ms)
{
    f->answer = answer;
    f->body.n = 0;
    http_line_ask(f->line, STR("GET / HTTP/1.1\r\nHost: x\r\n\r\n"), timeout_ms);
    turn_until(f, &f->done, f->done + 1);
}

static const char hello[] = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello";

static void one_connection_serves_many_requests(void **state)
{
    (void)state;
    struct fixture f;
    start(&f);
    for (int i = 0; i < 3; i++) {
        ask(&f, hello, FIXTURE_DEADLINE_MS);
        assert_int_equal(f.end, HTTP_LINE_ANSWERED);
        assert_int_equal(f.status, 200);
        assert_true(str_eq(buf_view(&f.body), STR("hello")));
    }
    assert_int_equal(f.accepted, 1);
    ask(&f, "HTTP/1.1 404 Not Found\r\nConnection: close\r\nContent-Length: 0\r\n\r\n",
        FIXTURE_DEADLINE_MS);
    assert_int_equal(f.status, 404);
    ask(&f, hello, FIXTURE_DEADLINE_MS);
    assert_int_equal(f.accepted, 2);
    stop(&f);
}

static void a_server_that_left_meanwhile_is_asked_again(void **state)
{
    (void)state;
    struct fixture f;
    start(&f);
    ask(&f, hello, FIXTURE_DEADLINE_MS);
    f.ends = true;
    ask(&f, "", FIXTURE_DEADLINE_MS); /* it reads the request and says nothing */
    assert_int_equal(f.end, HTTP_LINE_STALE);
    ask(&f, "", FIXTURE_DEADLINE_MS); /* on a new connection that is no accident */
    assert_int_equal(f.end, HTTP_LINE_BROKEN);
    assert_string_equal(f.why.text, "EOF");
    stop(&f);
}

static void an_end_says_why(void **state)
{
    (void)state;
    struct fixture f;
    start(&f);
    ask(&f, "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhello", 50);
    assert_int_equal(f.end, HTTP_LINE_BROKEN);
    assert_string_equal(f.why.text, "context deadline exceeded");
    f.unwanted = true;
    ask(&f, hello, FIXTURE_DEADLINE_MS);
    assert_int_equal(f.end, HTTP_LINE_BROKEN);
    assert_int_equal(f.why.code, ERR_CANCELLED);
    f.unwanted = false;
    tcp_listener_free(f.listener);
    f.listener = NULL;
    ask(&f, hello, FIXTURE_DEADLINE_MS);
    assert_int_equal(f.end, HTTP_LINE_UNREACHABLE);
    stop(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_connection_serves_many_requests),
        cmocka_unit_test(a_server_that_left_meanwhile_is_asked_again),
        cmocka_unit_test(an_end_says_why),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
