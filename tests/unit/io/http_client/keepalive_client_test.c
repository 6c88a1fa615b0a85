/* Tests connection reuse and failure reporting in the keep-alive client. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/http_client/keepalive_client.h"
#include "io/net/tcp.h"
#include "io/os/clock_io.h"
#include "lib/assert_values.h"
#include "unit/io/net/net_fixture.h"

#define HELLO_RESPONSE "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello"

/* How the server and the client behave during one request. */
struct exchange {
    const char *server_sends;
    bool server_closes, client_rejects_body;
    int64_t timeout_ms; /* 0 means FIXTURE_DEADLINE_MS. */
};

static struct loop *loop;
static struct keepalive_client *client;
static struct exchange exchange;

static struct {
    struct tcp_listener *listener;
    struct tcp *connection;
    unsigned connections_accepted;
} server;

/* The values that the client's callbacks received for the last request. */
static struct {
    bool is_done;
    enum keepalive_result result;
    int status;
    struct buf body;
    struct err err;
} outcome;

static void server_on_request(void *arg, struct str request)
{
    (void)arg;
    assert_starts(request, "GET /");
    assert_true(tcp_write(server.connection, str_c(exchange.server_sends)));
    if (exchange.server_closes)
        tcp_end(server.connection);
}

static void server_on_closed(void *arg, const struct err *err)
{
    (void)arg;
    (void)err;
    tcp_free(server.connection);
    server.connection = NULL;
}

static void server_on_accepted(void *arg, struct tcp *connection)
{
    static const struct tcp_events events = { .data = server_on_request,
                                              .closed = server_on_closed };
    tcp_free(server.connection);
    server.connection = connection;
    server.connections_accepted++;
    tcp_set_events(connection, &events, arg);
}

static bool client_on_body_chunk(void *arg, struct str chunk)
{
    (void)arg;
    buf_str(&outcome.body, chunk);
    return !exchange.client_rejects_body;
}

static void client_on_done(void *arg, enum keepalive_result result,
                           const struct http_response_parser *response, const struct err *err)
{
    (void)arg;
    assert_false(outcome.is_done);
    outcome.is_done = true;
    outcome.result = result;
    outcome.status = response->status;
    outcome.err = *err;
}

static int set_up(void **state)
{
    (void)state;
    static const struct addr loopback = { .ip = { { 127, 0, 0, 1 }, 4 } };
    static const struct tcp_listener_options options = { .accepted = server_on_accepted };
    static const struct keepalive_client_events events = { client_on_body_chunk, client_on_done };
    struct err err;
    memset(&server, 0, sizeof server);
    memset(&outcome, 0, sizeof outcome);

    loop = loop_new("test");
    server.listener = tcp_listen(loop, &loopback, &options, &err);
    assert_non_null(server.listener);
    client = keepalive_client_new(loop, tcp_listener_address(server.listener), &events, NULL);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    keepalive_client_free(client);
    tcp_free(server.connection);
    tcp_listener_free(server.listener);
    buf_deinit(&outcome.body);
    loop_free(loop);
    return 0;
}

/* Sends a request and waits for its outcome. */
static void send_request(struct exchange behaviour)
{
    exchange = behaviour;
    outcome.is_done = false;
    buf_reset(&outcome.body);

    const int64_t timeout_ms = exchange.timeout_ms ? exchange.timeout_ms : FIXTURE_DEADLINE_MS;
    keepalive_client_send(client, STR("GET / HTTP/1.1\r\nHost: x\r\n\r\n"), timeout_ms);
    RUN_LOOP_UNTIL(loop, outcome.is_done);
}
#define SEND_REQUEST(...) send_request((struct exchange){ __VA_ARGS__ })

static void one_connection_serves_many_requests(void **state)
{
    (void)state;
    for (int i = 0; i < 3; i++) {
        SEND_REQUEST(.server_sends = HELLO_RESPONSE);

        assert_int_equal(outcome.result, KEEPALIVE_OK);
        assert_int_equal(outcome.status, 200);
        assert_str(buf_view(&outcome.body), "hello");
    }
    assert_int_equal(server.connections_accepted, 1);
}

static void connection_close_header_prevents_reuse(void **state)
{
    (void)state;
    SEND_REQUEST(.server_sends = HELLO_RESPONSE);
    SEND_REQUEST(.server_sends =
                     "HTTP/1.1 404 Not Found\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
    assert_int_equal(outcome.status, 404);

    SEND_REQUEST(.server_sends = HELLO_RESPONSE);

    assert_int_equal(server.connections_accepted, 2);
}

/* The first request leaves an open connection. If that closes without a response, the server may
 * just have dropped it as idle (KEEPALIVE_STALE). On a new connection, the same is a failure. */
static void close_without_response_is_stale_only_on_a_reused_connection(void **state)
{
    (void)state;
    SEND_REQUEST(.server_sends = HELLO_RESPONSE);

    SEND_REQUEST(.server_sends = "", .server_closes = true);
    assert_int_equal(outcome.result, KEEPALIVE_STALE);

    /* This request opens a new connection. */
    SEND_REQUEST(.server_sends = "", .server_closes = true);
    assert_int_equal(outcome.result, KEEPALIVE_FAILED);
    assert_string_equal(outcome.err.text, "EOF");
}

/* The body stalls after 5 of 9 bytes, then the client's callback rejects a body, and finally the
 * server no longer listens. */
static void each_of_several_failures_reports_its_own_reason(void **state)
{
    (void)state;
    const char *incomplete_response = "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhello";
    SEND_REQUEST(.server_sends = incomplete_response, .timeout_ms = 50);
    assert_int_equal(outcome.result, KEEPALIVE_FAILED);
    assert_string_equal(outcome.err.text, "context deadline exceeded");

    SEND_REQUEST(.server_sends = HELLO_RESPONSE, .client_rejects_body = true);
    assert_int_equal(outcome.result, KEEPALIVE_FAILED);
    assert_int_equal(outcome.err.code, ERR_CANCELLED);

    tcp_listener_free(server.listener);
    server.listener = NULL;
    SEND_REQUEST(.server_sends = HELLO_RESPONSE);
    assert_int_equal(outcome.result, KEEPALIVE_UNREACHABLE);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(one_connection_serves_many_requests),
        TEST(connection_close_header_prevents_reuse),
        TEST(close_without_response_is_stale_only_on_a_reused_connection),
        TEST(each_of_several_failures_reports_its_own_reason),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
