/* Tests the HTTP server over real sockets: request parsing, limits, timeouts, eviction and
 * shutdown. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "io/http_server/http_server.h"
#include "io/os/thread.h"
#include "lib/assert_values.h"
#include "lib/fake_memory.h"
#include "lib/metrics_seen.h"
#include "unit/io/net/net_fixture.h"

#include <microhttpd.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/wait.h>
#include <time.h>

#define TIMEOUTS_METRIC    "tocsin_http_server_timeouts_total"
#define SHED_METRIC        "tocsin_http_server_requests_shed_total"
#define DISCONNECTS_METRIC "tocsin_http_server_connections_timed_out_total"

static struct http_server *server;
static struct arena arena; /* Holds the requests and responses of one test. */
static int timeouts_before, disconnects_before;
static atomic_uint requests_handled, chunks_pulled, streams_ended;

/* The mutex protects deferred_exchange and last_request. */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t exchange_was_deferred = PTHREAD_COND_INITIALIZER;
static struct http_exchange *deferred_exchange;
static struct {
    char target[256], path[256], query[256], body[256], peer[64];
    size_t body_bytes;
} last_request;

#define FORMAT(...) arena_printf(&arena, __VA_ARGS__).p

/* ---- The server ---- */

static bool pull_endlessly(void *arg, struct buf *out, bool *done)
{
    (void)arg;
    atomic_fetch_add(&chunks_pulled, 1);
    buf_fill(out, 'x', 64 * 1024);
    *done = false;
    return true;
}

static bool pull_three_pieces(void *arg, struct buf *out, bool *done)
{
    (void)arg;
    const unsigned index = atomic_fetch_add(&chunks_pulled, 1);
    buf_printf(out, "piece%u\n", index);
    *done = index == 2;
    return true;
}

static bool pull_once_then_fail(void *arg, struct buf *out, bool *done)
{
    (void)arg;
    *done = false;
    buf_c(out, "some");
    return atomic_fetch_add(&chunks_pulled, 1) == 0;
}

static void count_ended_stream(void *arg)
{
    (void)arg;
    atomic_fetch_add(&streams_ended, 1);
}

static void record_request(const struct http_request *request)
{
    pthread_mutex_lock(&mutex);
    snprintf(last_request.target, sizeof last_request.target, "%.*s", STR_ARG(request->target));
    snprintf(last_request.path, sizeof last_request.path, "%.*s", STR_ARG(request->path));
    snprintf(last_request.query, sizeof last_request.query, "%.*s", STR_ARG(request->query));
    snprintf(last_request.body, sizeof last_request.body, "%.*s", STR_ARG(request->body));
    snprintf(last_request.peer, sizeof last_request.peer, "%.*s", STR_ARG(request->peer));
    last_request.body_bytes = request->body.n;
    pthread_mutex_unlock(&mutex);
}

/* The query selects the class. By default, GET is a read and other methods are writes. */
static enum request_class admit(void *arg, struct http_exchange *exchange)
{
    (void)arg;
    if (str_eq(exchange->request.query, STR("denied"))) {
        http_response_text(&exchange->response, 403, STR("text/plain"), STR("denied\n"));
        return CLASS_NONE;
    }
    if (str_eq(exchange->request.query, STR("critical")))
        return CLASS_CRITICAL;
    return str_eq(exchange->request.method, STR("GET")) ? CLASS_READ : CLASS_WRITE;
}

/* Selects the response by the path. /busy occupies its worker until it is cancelled, and the test itself responds to /defer. */
static void handle(void *arg, struct http_exchange *exchange)
{
    (void)arg;
    const struct str path = exchange->request.path;
    atomic_fetch_add(&requests_handled, 1);
    while (str_eq(path, STR("/busy")) && !http_exchange_cancelled(exchange))
        poll(NULL, 0, 1);

    if (str_eq(path, STR("/defer"))) {
        pthread_mutex_lock(&mutex);
        deferred_exchange = exchange;
        pthread_cond_broadcast(&exchange_was_deferred);
        pthread_mutex_unlock(&mutex);
        return;
    }

    struct http_response *response = &exchange->response;
    response->status = 200;
    if (str_eq(path, STR("/endless")))
        response->pull = pull_endlessly;
    else if (str_eq(path, STR("/pieces")))
        response->pull = pull_three_pieces;
    else if (str_eq(path, STR("/broken")))
        response->pull = pull_once_then_fail;
    else
        http_response_text(response, 200, STR("text/plain"), STR("hello\n"));
    if (response->pull)
        response->pull_end = count_ended_stream;

    record_request(&exchange->request);
    http_exchange_finish(exchange);
}

/* Waits for a request for /defer. The caller must finish the exchange. */
static struct http_exchange *await_deferred_exchange(void)
{
    struct timespec deadline;
    clock_gettime(CLOCK_REALTIME, &deadline);
    deadline.tv_sec += FIXTURE_DEADLINE_MS / 1000;

    pthread_mutex_lock(&mutex);
    int error = 0;
    while (!deferred_exchange && !error)
        error = pthread_cond_timedwait(&exchange_was_deferred, &mutex, &deadline);
    struct http_exchange *exchange = deferred_exchange;
    deferred_exchange = NULL;
    pthread_mutex_unlock(&mutex);

    assert_non_null(exchange);
    return exchange;
}

static void finish_with_text(struct http_exchange *exchange, int status, const char *body)
{
    http_response_text(&exchange->response, status, STR("text/plain"), str_c(body));
    http_exchange_finish(exchange);
}

static void start_server(struct http_server_config config)
{
    struct http_listener loopback = { .address = STR("127.0.0.1:0"), .fd = -1 };
    config.handle = handle;
    config.admit = admit;
    if (!config.listeners) {
        config.listeners = &loopback;
        config.listeners_count = 1;
    }

    struct err err;
    server = http_server_new(&config, &err);
    if (!server || !http_server_start(server, &err))
        fail_msg("%s", err.text);
}
#define START_SERVER(...) start_server((struct http_server_config){ __VA_ARGS__ })

static void start_default_server(void)
{
    start_server((struct http_server_config){ 0 });
}

static void free_server(void)
{
    if (server)
        http_server_free(server);
    server = NULL;
}

static int set_up(void **state)
{
    (void)state;
    arena_init(&arena, ARENA_NO_LIMIT);
    timeouts_before = (int)metric_seen(TIMEOUTS_METRIC, NULL);
    disconnects_before = (int)metric_seen(DISCONNECTS_METRIC, NULL);
    requests_handled = 0;
    chunks_pulled = 0;
    streams_ended = 0;
    deferred_exchange = NULL;
    memset(&last_request, 0, sizeof last_request);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    free_server();
    arena_deinit(&arena);
    return 0;
}

/* ---- The client ---- */

static int connect_to_server(void)
{
    return dial(http_server_port(server, 0));
}

/* Sends a request that the server may reject before it has read all of it. */
static void send_ignoring_errors(int fd, const char *request)
{
    (void)!send(fd, request, strlen(request), MSG_NOSIGNAL);
}

/* Reads until the text has arrived, and returns everything received. */
static struct str expect_to_receive(int fd, const char *text)
{
    struct buf received = { 0 };
    read_until(fd, &received, text);
    assert_contains(buf_view(&received), text);
    return arena_str_take(&arena, &received);
}

static struct str receive_until_closed(int fd)
{
    struct buf received = { 0 };
    read_all(fd, &received);
    return arena_str_take(&arena, &received);
}

static void expect_close_without_data(int fd)
{
    assert_str(receive_until_closed(fd), "");
}

/* Sends a request on a new connection, and returns all data until the server closes it. */
static struct str round_trip(const char *request)
{
    const int fd = connect_to_server();
    send_text(fd, request);
    const struct str response = receive_until_closed(fd);
    close(fd);
    return response;
}

/* Returns a string of the given length. */
static const char *filler(size_t bytes)
{
    struct buf text = { 0 };
    buf_fill(&text, 'a', bytes);
    return arena_str_take(&arena, &text).p;
}

#define WAIT_UNTIL(condition)                                                                      \
    do {                                                                                           \
        const int64_t deadline_ = test_now_ms() + FIXTURE_DEADLINE_MS;                             \
        while (!(condition)) {                                                                     \
            assert_true(test_now_ms() < deadline_);                                                \
            poll(NULL, 0, 1);                                                                      \
        }                                                                                          \
    } while (0)

/* ---- Tests ---- */

static void http_connection_serves_consecutive_requests(void **state)
{
    (void)state;
    start_default_server();
    int fd = connect_to_server();
    for (int i = 0; i < 3; i++) {
        send_text(fd, "GET /a HTTP/1.1\r\nHost: h\r\n\r\n");
        struct str response = expect_to_receive(fd, "hello\n");
        assert_contains(response, "HTTP/1.1 200 OK\r\n");
        assert_contains(response, "Content-Length: 6\r\n");
        assert_contains(response, "Content-Type: text/plain\r\n");
    }
    close(fd);
}

static void http_request_target_is_not_decoded(void **state)
{
    (void)state;
    start_default_server();
    struct str response =
        round_trip("GET /a%2Fb/c+d?x=%20&y HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n");
    assert_contains(response, "200 OK");
    assert_string_equal(last_request.target, "/a%2Fb/c+d?x=%20&y");
    assert_string_equal(last_request.path, "/a%2Fb/c+d");
    assert_string_equal(last_request.query, "x=%20&y");
    assert_memory_equal(last_request.peer, "127.0.0.1:", 10);
}

static void http_head_response_has_length_and_no_body(void **state)
{
    (void)state;
    start_default_server();

    /* The body of /a would be "hello\n". */
    struct str response = round_trip("HEAD /a HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n");
    assert_contains(response, "Content-Length: 6\r\n");
    assert_lacks(response, "hello");

    /* /endless has a streamed body. The stream is ended without being read. */
    response = round_trip("HEAD /endless HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n");
    assert_contains(response, "200 OK");
    assert_int_equal(chunks_pulled, 0);
    assert_int_equal(streams_ended, 1);
}

static void client_that_expects_100_continue_gets_it(void **state)
{
    (void)state;
    start_default_server();
    int fd = connect_to_server();
    send_text(fd,
              "POST /a HTTP/1.1\r\nHost: h\r\nExpect: 100-continue\r\nContent-Length: 4\r\n\r\n");
    expect_to_receive(fd, "100 Continue\r\n\r\n");
    send_text(fd, "body");
    expect_to_receive(fd, "hello\n");
    assert_string_equal(last_request.body, "body");
    close(fd);
}

/* The handler leaves requests for /defer unanswered, and the test's thread responds to them. */
static void http_response_can_be_sent_from_another_thread(void **state)
{
    (void)state;
    start_default_server();
    int fd = connect_to_server();
    for (int i = 0; i < 20; i++) {
        send_text(fd, "POST /defer HTTP/1.1\r\nHost: h\r\nContent-Length: 2\r\n\r\nhi");
        struct http_exchange *exchange = await_deferred_exchange();
        assert_str(exchange->request.body, "hi");
        assert_str(http_request_header(&exchange->request, STR("host")), "h");
        finish_with_text(exchange, 202, "later\n");
        struct str response = expect_to_receive(fd, "later\n");
        assert_contains(response, "202 Accepted");
    }
    close(fd);
}

static void timed_out_http_request_gets_503_and_handler_may_end_late(void **state)
{
    (void)state;
    START_SERVER(.limits.timeout_ms = 50, .timeout_text = STR("too long\n"));
    int fd = connect_to_server();
    send_text(fd, "GET /defer HTTP/1.1\r\nHost: h\r\n\r\n");
    struct http_exchange *exchange = await_deferred_exchange();
    struct str response = expect_to_receive(fd, "too long\n");
    assert_contains(response, "503 Service Unavailable");
    assert_true(http_exchange_client_gone(exchange));
    assert_str(exchange->request.path, "/defer");

    finish_with_text(exchange, 200, "late\n");
    send_text(fd, "GET /a HTTP/1.1\r\nHost: h\r\n\r\n"); /* The connection remains usable. */
    expect_to_receive(fd, "hello\n");
    assert_int_equal((int)metric_seen(TIMEOUTS_METRIC, NULL) - timeouts_before, 1);
    close(fd);
}

static void resume_exchange(void *exchange)
{
    http_exchange_resume(exchange);
}

/* The server stops and closes the connection while a request is unanswered. The producer of the
 * response then resumes the exchange from pull_end, which is allowed. A use of the freed connection
 * would crash the test or be reported by a sanitizer. */
static void abandoned_exchange_does_not_use_its_closed_connection(void **state)
{
    (void)state;
    start_default_server();
    int fd = connect_to_server();
    send_text(fd, "GET /defer HTTP/1.1\r\nHost: h\r\n\r\n");
    struct http_exchange *exchange = await_deferred_exchange();
    assert_false(http_server_stop(server, /*grace_ms=*/0));

    exchange->response.status = 200;
    exchange->response.pull_end = resume_exchange;
    exchange->response.pull_arg = exchange;
    http_exchange_finish(exchange);
    close(fd);
}

static void http_client_disconnect_is_detected(void **state)
{
    (void)state;
    start_default_server();
    int fd = connect_to_server();
    send_text(fd, "GET /defer HTTP/1.1\r\nHost: h\r\n\r\n");
    struct http_exchange *exchange = await_deferred_exchange();
    assert_false(http_exchange_client_gone(exchange));
    close(fd);
    WAIT_UNTIL(http_exchange_client_gone(exchange));
    finish_with_text(exchange, 200, "x");
}

static void finish_and_expect_prompt_close(struct http_exchange *exchange, int fd)
{
    const int64_t finished_ms = test_now_ms();
    finish_with_text(exchange, 200, "late\n");
    assert_true(str_ends(receive_until_closed(fd), STR("\r\n\r\nlate\n")));

    /* The close must not wait for the next timeout scan. */
    assert_true(test_now_ms() - finished_ms < 900);
    close(fd);
}

/* A client that half-closes after its request still gets the response, followed immediately by the
 * close. */
static void half_closed_http_client_receives_response(void **state)
{
    (void)state;
    static const char *const requests[] = {
        "GET /defer HTTP/1.1\r\nHost: h\r\n\r\n",
        "POST /defer HTTP/1.1\r\nHost: h\r\nContent-Length: 2\r\n\r\nhi",
        "POST /defer HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\n\r\n",
        "GET /first HTTP/1.1\r\nHost: h\r\n\r\nGET /defer HTTP/1.1\r\nHost: h\r\n\r\n",
    };

    start_default_server();
    for (size_t i = 0; i < ARRAY_LEN(requests); i++) {
        /* The client half-closes together with its request. */
        int fd = connect_to_server();
        send_text(fd, requests[i]);
        shutdown(fd, SHUT_WR);
        finish_and_expect_prompt_close(await_deferred_exchange(), fd);

        /* The client half-closes while its request is being handled. */
        fd = connect_to_server();
        send_text(fd, requests[i]);
        struct http_exchange *exchange = await_deferred_exchange();
        shutdown(fd, SHUT_WR);
        finish_and_expect_prompt_close(exchange, fd);
    }
}

/* Returns a POST request whose request line and headers have exactly `bytes` bytes. */
static const char *request_with_header_bytes(const char *header_name, size_t bytes)
{
    const char *start =
        FORMAT("POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 2\r\n%s: ", header_name);
    return FORMAT("%s%s\r\n\r\n[]", start, filler(bytes - strlen(start) - strlen("\r\n\r\n")));
}

/* Requests with growing headers share one connection. All are handled except the last, which
 * exceeds the default limit by one byte. */
static void reused_http_connection_responds_to_long_headers(void **state)
{
    (void)state;
    enum { LIMIT = 128 * 1024 };
    static const struct {
        const char *header_name;
        size_t bytes;
        const char *status, *body;
    } requests[] = {
        { .header_name = "X-Long", .bytes = 100, .status = "HTTP/1.1 200 ", .body = "hello\n" },
        { .header_name = "Cookie", .bytes = 17000, .status = "HTTP/1.1 200 ", .body = "hello\n" },
        { .header_name = "Cookie",
          .bytes = LIMIT / 4 * 3,
          .status = "HTTP/1.1 200 ",
          .body = "hello\n" },
        { .header_name = "X-Long", .bytes = LIMIT, .status = "HTTP/1.1 200 ", .body = "hello\n" },
        { .header_name = "X-Long",
          .bytes = LIMIT + 1,
          .status = "HTTP/1.1 431 ",
          .body = "the limit is 131072 bytes" },
    };

    start_default_server();
    int fd = connect_to_server();
    for (size_t i = 0; i < ARRAY_LEN(requests); i++) {
        const char *request = request_with_header_bytes(requests[i].header_name, requests[i].bytes);
        send_text(fd, request);
        struct str response = expect_to_receive(fd, requests[i].body);
        assert_contains(response, requests[i].status);
    }
    assert_int_equal(atomic_load(&requests_handled), ARRAY_LEN(requests) - 1);
    close(fd);
}

/* After a successful request, the client sends headers far above the 8 KiB limit. It must receive
 * status 431, not only a closed connection. */
static void reused_http_connection_responds_when_the_library_rejects_headers(void **state)
{
    (void)state;
    static const struct {
        const char *header_name;
        size_t bytes;
    } requests[] = { { "Cookie", 16 * 1024 }, { "Cookie", 30 * 1024 }, { "X-Long", 60 * 1024 } };

    START_SERVER(.limits.header_bytes_max = 8 * 1024);
    for (size_t i = 0; i < ARRAY_LEN(requests); i++) {
        int fd = connect_to_server();
        const char *request = request_with_header_bytes(requests[i].header_name, requests[i].bytes);
        send_text(fd, "GET / HTTP/1.1\r\nHost: h\r\n\r\n");
        expect_to_receive(fd, "hello\n");

        send_ignoring_errors(fd, request);
        struct str response = expect_to_receive(fd, "\r\n\r\n");
        assert_starts(response, "HTTP/1.1 431 ");
        close(fd);
    }
}

static void http_headers_may_arrive_in_fragments(void **state)
{
    (void)state;
    start_default_server();
    int fd = connect_to_server();
    send_text(fd, "GET / HTTP/1.1\r\nHo");
    poll(NULL, 0, 20);
    send_text(fd, "st: h\r\nConnection: close\r\n\r\n");
    struct str response = receive_until_closed(fd);
    assert_contains(response, "HTTP/1.1 200 OK");
    close(fd);
}

static void http_request_may_have_thousands_of_parameters(void **state)
{
    (void)state;
    start_default_server();
    struct buf request = { 0 };
    buf_c(&request, "GET /a?");
    for (int i = 0; i < 3000; i++)
        buf_c(&request, "a&");
    buf_c(&request, " HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n");

    assert_contains(round_trip(request.p), "HTTP/1.1 200 OK");
    buf_deinit(&request);
}

static void oversized_http_url_headers_and_body_are_rejected(void **state)
{
    (void)state;
    START_SERVER(.limits.body_bytes_max = 1000);

    /* The URL is too long. */
    int fd = connect_to_server();
    send_ignoring_errors(fd, FORMAT("GET /%s HTTP/1.1\r\nHost: h\r\n\r\n", filler(3000000)));
    expect_to_receive(fd, "HTTP/1.1 414 ");
    close(fd);

    /* A header is too long. */
    fd = connect_to_server();
    send_ignoring_errors(
        fd, FORMAT("GET / HTTP/1.1\r\nHost: h\r\nX-Long: %s\r\n\r\n", filler(3000000)));
    expect_to_receive(fd, "HTTP/1.1 431 ");
    close(fd);

    /* The body is too long, first by its declared length and then by the size of a chunk. */
    const char *post = "POST /a HTTP/1.1\r\nHost: h\r\nConnection: close\r\n";
    const char *long_length = FORMAT("%sContent-Length: 9999999\r\n\r\n", post);
    const char *long_chunk = FORMAT("%sTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n",
                                    post, 2000u, filler(2000));
    assert_contains(round_trip(long_length), "HTTP/1.1 413 ");
    assert_contains(round_trip(long_chunk), "HTTP/1.1 413 ");
    assert_int_equal(requests_handled, 0);

    const char *at_the_limit = FORMAT("%sContent-Length: 1000\r\n\r\n%s", post, filler(1000));
    assert_contains(round_trip(at_the_limit), "200 OK");
    assert_int_equal(last_request.body_bytes, 1000);
}

/* From version 1.0 on, libmicrohttpd rejects more malformed requests itself, and it joins folded
 * header lines as RFC 9112 specifies. */
#define HAS_NEW_PARSER (MHD_VERSION >= 0x01000000)

static void non_chunked_transfer_encoding_is_rejected(void **state)
{
    (void)state;
    static const char *const values[] = { "identity", "gzip, chunked", "chunked, chunked",
                                          "xchunked" };
    start_default_server();
    for (size_t i = 0; i < ARRAY_LEN(values); i++) {
        const char *request = FORMAT(
            "POST /a HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: %s\r\nContent-Length: 2\r\n\r\n[]",
            values[i]);
        int fd = connect_to_server();
        send_text(fd, request);
        struct str response =
            expect_to_receive(fd, HAS_NEW_PARSER ? "\r\n" : "Unsupported transfer encoding");
        assert_starts(response, HAS_NEW_PARSER ? "HTTP/1.1 400 " : "HTTP/1.1 501 ");
        receive_until_closed(fd); /* The following bytes cannot be distinguished from the body. */
        close(fd);
    }

    struct str response =
        round_trip("POST /a HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked \r\n\r\n0\r\n\r\n");
    /* The old parser does not recognize this as chunked. */
    assert_contains(response, HAS_NEW_PARSER ? "HTTP/1.1 200 " : "HTTP/1.1 501 ");
    assert_int_equal(atomic_load(&requests_handled), HAS_NEW_PARSER ? 1 : 0);
}

static void rejected_small_http_body_keeps_connection_open(void **state)
{
    (void)state;
    START_SERVER(.limits.body_bytes_max = 10);
    int fd = connect_to_server();
    send_text(fd, "POST /a HTTP/1.1\r\nHost: h\r\nContent-Length: 20\r\n\r\n01234567890123456789");
    expect_to_receive(fd, "Request Entity Too Large\n");
    send_text(fd, "GET /a HTTP/1.1\r\nHost: h\r\n\r\n");
    expect_to_receive(fd, "hello\n");
    close(fd);
}

/* Four clients stop sending: before the request, in the headers, after a complete request, and in
 * the body. The server closes and counts each connection. */
static void slow_and_idle_http_clients_are_disconnected(void **state)
{
    (void)state;
    START_SERVER(.limits = {
                     .header_timeout_ms = 60, .idle_timeout_ms = 60, .body_timeout_ms = 60 });
    int silent = connect_to_server(), incomplete = connect_to_server(), idle = connect_to_server(),
        body = connect_to_server();
    send_text(incomplete, "GET / HTTP/1.1\r\nHos");
    send_text(body, "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 10\r\n\r\n01");
    send_text(idle, "GET / HTTP/1.1\r\nHost: h\r\n\r\n");
    expect_to_receive(idle, "hello\n");
    expect_close_without_data(silent);
    expect_close_without_data(incomplete);
    expect_close_without_data(idle);
    expect_close_without_data(body);
    assert_int_equal((int)metric_seen(DISCONNECTS_METRIC, NULL) - disconnects_before, 4);
    close(silent);
    close(incomplete);
    close(idle);
    close(body);
}

static void slow_http_body_is_read_and_stalled_body_times_out(void **state)
{
    (void)state;
    START_SERVER(.limits.stall_timeout_ms = 400);
    int moving = connect_to_server(), stalled = connect_to_server();
    send_text(stalled, "POST /a HTTP/1.1\r\nHost: h\r\nContent-Length: 10\r\n\r\n01");
    send_text(moving, "POST /a HTTP/1.1\r\nHost: h\r\nContent-Length: 10\r\n\r\n");
    for (int i = 0; i < 10; i++) { /* The total time exceeds the stall timeout. */
        poll(NULL, 0, 60);
        send_text(moving, "x");
    }
    expect_to_receive(moving, "hello\n");
    expect_close_without_data(stalled);
    assert_int_equal((int)metric_seen(DISCONNECTS_METRIC, NULL) - disconnects_before, 1);
    close(moving);
    close(stalled);
}

static void half_closed_http_connection_is_closed(void **state)
{
    (void)state;
    start_default_server();
    int idle = connect_to_server(), incomplete = connect_to_server();
    send_text(idle, "GET /a HTTP/1.1\r\nHost: h\r\n\r\n");
    send_text(incomplete, "POST /a HTTP/1.1\r\nHost: h\r\nContent-Length: 10\r\n\r\n");
    shutdown(idle, SHUT_WR); /* The server usually reads this together with the preceding bytes. */
    shutdown(incomplete, SHUT_WR);
    expect_to_receive(idle, "hello\n");
    expect_close_without_data(idle);
    expect_close_without_data(incomplete);
    close(idle);
    close(incomplete);
}

/* The handler of /pieces streams "piece0\n" to "piece2\n", numbered by chunks_pulled. */
static void streamed_http_body_is_sent_in_chunks(void **state)
{
    (void)state;
    start_default_server();
    struct str response =
        round_trip("GET /pieces HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n");
    assert_contains(response, "Transfer-Encoding: chunked\r\n");
    assert_contains(response, "piece0\n");
    assert_contains(response, "piece2\n");
    assert_contains(response, "\r\n0\r\n\r\n");
    assert_int_equal(streams_ended, 1);

    /* The first chunk is now the last, so the body is sent with a Content-Length. */
    atomic_store(&chunks_pulled, 2);
    response = round_trip("GET /pieces HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n");
    assert_contains(response, "Content-Length: 7\r\n");
    assert_contains(response, "\r\n\r\npiece2\n");
}

/* The stream of /broken produces "some" and then fails. The missing zero-length chunk tells the
 * client that the body is incomplete. */
static void failed_http_stream_closes_without_final_chunk(void **state)
{
    (void)state;
    start_default_server();
    struct str response = round_trip("GET /broken HTTP/1.1\r\nHost: h\r\n\r\n");
    assert_contains(response, "some");
    assert_lacks(response, "\r\n0\r\n");
    assert_int_equal(streams_ended, 1);
}

static void non_reading_http_client_uses_little_memory_and_times_out(void **state)
{
    (void)state;
    START_SERVER(.limits.write_timeout_ms = 100);
    int fd = connect_to_server();
    send_text(fd, "GET /endless HTTP/1.1\r\nHost: h\r\n\r\n");
    WAIT_UNTIL(atomic_load(&streams_ended) > 0);
    assert_true(atomic_load(&chunks_pulled) < 500); /* Only the socket buffers were filled. */

    /* The connection is reset, so the response cannot appear complete. */
    struct pollfd errors_only = { .fd = fd };
    assert_int_equal(poll(&errors_only, 1, FIXTURE_DEADLINE_MS), 1);
    close(fd);
}

/* A request is still unanswered when the grace period ends, so its client gets status 503. The
 * handler can read and finish the exchange even after the server is freed. */
static void stopping_http_server_answers_unfinished_request_with_503(void **state)
{
    (void)state;
    start_default_server();
    int fd = connect_to_server();
    send_text(fd, "GET /defer HTTP/1.1\r\nHost: h\r\n\r\n");
    struct http_exchange *exchange = await_deferred_exchange();
    assert_false(http_server_stop(server, /*grace_ms=*/20));

    struct str response = receive_until_closed(fd);
    assert_contains(response, "503 Service Unavailable");
    assert_contains(response, "Connection: close");
    assert_true(http_exchange_client_gone(exchange));

    free_server();
    assert_str(exchange->request.path, "/defer");
    finish_with_text(exchange, 200, "late\n");
    close(fd);
}

static void finish_deferred_exchange(void *arg)
{
    (void)arg;
    struct http_exchange *exchange = await_deferred_exchange();
    finish_with_text(exchange, 200, "in time\n");
}

static void stopping_http_server_waits_for_running_requests(void **state)
{
    (void)state;
    struct thread finisher = { 0 };
    struct err err;
    start_default_server();
    int fd = connect_to_server(), idle = connect_to_server();
    send_text(fd, "GET /defer HTTP/1.1\r\nHost: h\r\n\r\n");
    WAIT_UNTIL(atomic_load(&requests_handled) > 0);
    assert_true(thread_start(&finisher, "finisher", finish_deferred_exchange, NULL, &err));
    assert_true(http_server_stop(server, FIXTURE_DEADLINE_MS));

    thread_join(&finisher);
    struct str response = receive_until_closed(fd);
    assert_contains(response, "in time\n");
    expect_close_without_data(idle);
    close(fd);
    close(idle);
}

static void multiple_http_listeners_report_their_bound_ports(void **state)
{
    (void)state;
    const struct http_listener listeners[] = {
        { .address = STR("127.0.0.1:0"), .fd = -1 },
        { .address = STR(":0"), .fd = -1 },
    };

    START_SERVER(.listeners = listeners, .listeners_count = 2);
    for (size_t i = 0; i < 2; i++) {
        assert_true(http_server_port(server, i) != 0);
        int fd = dial(http_server_port(server, i));
        send_text(fd, "GET /a HTTP/1.1\r\nHost: h\r\n\r\n");
        expect_to_receive(fd, "hello\n");
        close(fd);
    }
    assert_starts(http_server_address(server, 0), "127.0.0.1:");
}

static void http_port_in_use_error_matches_go(void **state)
{
    (void)state;
    uint16_t port;
    int fd = listen_any(&port);
    char address[32], want[128];
    struct err err;

    snprintf(address, sizeof address, "127.0.0.1:%u", (unsigned)port);
    snprintf(want, sizeof want, "listen tcp %s: bind: address already in use", address);
    struct http_listener listener = { .address = str_c(address), .fd = -1 };
    struct http_server_config config = { .listeners = &listener,
                                         .listeners_count = 1,
                                         .handle = handle };
    assert_null(http_server_new(&config, &err));
    assert_string_equal(err.text, want);

    listener.address = STR("nonsense");
    assert_null(http_server_new(&config, &err));
    assert_string_equal(err.text, "listen tcp: address nonsense: missing port in address");
    close(fd);
}

/* A client at another loopback address. */
static int connect_from(const char *address)
{
    struct sockaddr_in from = { .sin_family = AF_INET }, to = { .sin_family = AF_INET };
    inet_pton(AF_INET, address, &from.sin_addr);
    to.sin_port = htons(http_server_port(server, 0));
    to.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&from, sizeof from), 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&to, sizeof to), 0);
    return fd;
}

/* Four times as many clients as the limit allows connect in turn and stay connected. Each is
 * served. */
static void idle_http_connections_are_evicted_for_new_clients(void **state)
{
    (void)state;
    enum { CONNECTIONS_MAX = 16 };
    int fds[4 * CONNECTIONS_MAX];
    START_SERVER(.limits = { .connections_max = CONNECTIONS_MAX });
    for (size_t i = 0; i < ARRAY_LEN(fds); i++) {
        fds[i] = connect_to_server();
        send_text(fds[i], "GET /a HTTP/1.1\r\nHost: h\r\n\r\n");
        expect_to_receive(fds[i], "hello\n");
    }
    for (size_t i = 0; i < ARRAY_LEN(fds); i++)
        close(fds[i]);
}

/* 127.0.0.2 opens twice as many connections as the limit allows and never completes a request.
 * 127.0.0.1 is still served, both on a new connection and on the oldest one of the server. */
static void http_client_address_with_most_connections_is_evicted(void **state)
{
    (void)state;
    enum { CLIENTS = 64 };
    int fds[CLIENTS];
    START_SERVER(.limits = { .connections_max = CLIENTS / 2 });
    int oldest = connect_to_server();
    for (size_t i = 0; i < CLIENTS; i++) {
        fds[i] = connect_from("127.0.0.2");
        send_text(fds[i], "GET /a HTTP/1.1\r\nHos");
    }

    struct str response = round_trip("GET /a HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n");
    assert_contains(response, "hello\n");
    send_text(oldest, "GET /a HTTP/1.1\r\nHost: h\r\n\r\n");
    expect_to_receive(oldest, "hello\n");
    close(oldest);
    for (size_t i = 0; i < CLIENTS; i++)
        close(fds[i]);
}

/* Starts a server, occupies every connection with an unanswered read, and checks that only a
 * critical request is still served. */
static void send_critical_request_to_full_server(void)
{
    enum { CONNECTIONS_MAX = 16 };
    struct http_exchange *deferred[CONNECTIONS_MAX];
    int fds[CONNECTIONS_MAX];
    START_SERVER(.limits = { .connections_max = CONNECTIONS_MAX });
    for (size_t i = 0; i < CONNECTIONS_MAX; i++) {
        fds[i] = connect_to_server();
        send_text(fds[i], "GET /defer HTTP/1.1\r\nHost: h\r\n\r\n");
        deferred[i] = await_deferred_exchange();
    }

    /* An ordinary request is rejected, but a critical one displaces the oldest read. */
    struct str response = round_trip("GET /a HTTP/1.1\r\nHost: h\r\n\r\n");
    assert_contains(response, "HTTP/1.1 503 ");
    response = round_trip("GET /a?critical HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n");
    assert_contains(response, "hello\n");
    assert_true(http_exchange_cancelled(deferred[0]));
    assert_false(http_exchange_cancelled(deferred[1]));
    for (size_t i = 0; i < CONNECTIONS_MAX; i++) {
        finish_with_text(deferred[i], 200, "late\n");
        close(fds[i]);
    }
}

/* Watchdog probes can arrive at any time and must not use a connection slot. */
static void health_checks_are_served_at_connection_limit(void **state)
{
    (void)state;
    for (int i = 0; i < 40; i++) {
        send_critical_request_to_full_server();
        free_server();
    }
}

/* Decoding a large request can be slow, but the only worker must stay available. */
static void large_http_requests_do_not_block_others(void **state)
{
    (void)state;
    START_SERVER(.limits = { .threads = 1 });
    const char *request = FORMAT(
        "POST /defer HTTP/1.1\r\nHost: h\r\nContent-Length: 300000\r\n\r\n%s", filler(300000));
    int first = connect_to_server(), second = connect_to_server();
    send_text(first, request);
    struct http_exchange *exchange = await_deferred_exchange();
    assert_int_equal(exchange->request.body.n, 300000);

    send_text(second, request);
    shutdown(second, SHUT_WR); /* The client has sent everything and waits for the response. */
    struct str response = round_trip("GET /a HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n");
    assert_contains(response, "hello\n");
    assert_null(deferred_exchange); /* Large requests are handled one at a time. */

    finish_with_text(exchange, 200, "first\n");
    expect_to_receive(first, "first\n");
    exchange = await_deferred_exchange();
    finish_with_text(exchange, 200, "second\n");
    expect_to_receive(second, "second\n");
    close(first);
    close(second);
}

/* With 30 of 32 MiB of memory in use, eight clients each send an unfinished body of 400 kB. At most
 * three fit in the reserve for bodies, and the rest are shed. A critical request with a larger body
 * is still served. */
static void bodies_of_all_http_requests_together_are_bounded(void **state)
{
    (void)state;
    enum { CLIENTS = 8, FITTING = 3 };
    int fds[CLIENTS];
    struct fake_memory full = { .live_bytes = 30 << 20 };
    struct memory_policy *memory = fake_memory_policy(&full, 32 << 20);

    START_SERVER(.memory = memory);
    const int shed_before = (int)metric_seen(SHED_METRIC, NULL);
    const char *request =
        FORMAT("POST /a HTTP/1.1\r\nHost: h\r\nContent-Length: 400001\r\n\r\n%s", filler(400000));
    for (size_t i = 0; i < CLIENTS; i++) {
        fds[i] = connect_to_server();
        send_ignoring_errors(fds[i], request); /* The last byte of the body is missing. */
    }
    WAIT_UNTIL((int)metric_seen(SHED_METRIC, NULL) - shed_before >= CLIENTS - FITTING);

    const char *critical =
        FORMAT("POST /a?critical HTTP/1.1\r\nHost: h\r\nConnection: close\r\nContent-Length: "
               "500000\r\n\r\n%s",
               filler(500000));
    struct str response = round_trip(critical);
    assert_contains(response, "hello\n");
    for (size_t i = 0; i < CLIENTS; i++)
        close(fds[i]);
    free_server();
    memory_policy_free(memory);
}

static void hang(void *arg, struct http_exchange *exchange)
{
    (void)arg;
    (void)exchange;
    for (;;)
        pause();
}

/* A child process runs a server whose handler never returns. The server must abort the process
 * after stuck_timeout_ms. Otherwise SIGALRM ends it, and the test fails. */
static void hanging_http_worker_thread_ends_the_process(void **state)
{
    (void)state;
    pid_t child = fork();
    if (child == 0) {
        struct http_listener listener = { .address = STR("127.0.0.1:0"), .fd = -1 };
        struct http_server_config config = { .listeners = &listener,
                                             .listeners_count = 1,
                                             .handle = hang,
                                             .limits = { .threads = 1, .stuck_timeout_ms = 50 } };
        struct err err;
        server = http_server_new(&config, &err);
        signal(SIGABRT, SIG_DFL);
        if (!http_server_start(server, &err))
            _exit(1);
        send_text(dial(http_server_port(server, 0)), "GET /a HTTP/1.1\r\nHost: h\r\n\r\n");
        alarm(FIXTURE_DEADLINE_MS / 1000);
        for (;;)
            pause();
    }
    int status = 0;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFSIGNALED(status));
    assert_int_equal(WTERMSIG(status), SIGABRT);
}

/* Bytes after ambiguous headers are not read, because they could be another client's request. */
static void ambiguous_http_headers_are_rejected(void **state)
{
    (void)state;
    static const char *const headers[] = {
        "Host: h\r\nContent-Length: 2\r\nContent-Length: 3\r\n",
        "Host: h\r\nContent-Length: 2\r\nTransfer-Encoding : chunked\r\n",
        "Host: h\r\nContent-Length: 2\r\nTransfer-Encoding: chunked\r\n",
        "Host: h\r\nTransfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n",
#if !HAS_NEW_PARSER
        "Host: h\r\nContent-Length: 2\r\nTransfer-Enc: chunked\r\n oding\r\n",
#endif
        "Host: h\r\nContent-Length: 2\r\nX: a\rTransfer-Encoding: chunked\r\n",
        "Host: h\r\nContent-Length: 2\r\n Transfer-Encoding: chunked\r\n",
        "Host: h\r\nHost: i\r\nContent-Length: 2\r\n",
        "Host: h/i\r\nContent-Length: 2\r\n",
        "Host: h\r\n: a\r\nContent-Length: 2\r\n",
        ": a\r\nHost: h\r\nContent-Length: 2\r\n",
        "Host: h\r\nContent-Length: 2\r\n:\r\n",
        "Host: h\r\nX: a:\r\n:b\r\nContent-Length: 2\r\n",
        "Content-Length: 2\r\n",
    };
    start_default_server();
    for (size_t i = 0; i < ARRAY_LEN(headers); i++) {
        const char *request =
            FORMAT("POST /a HTTP/1.1\r\n%s\r\n[]GET /a HTTP/1.1\r\nHost: h\r\n\r\n", headers[i]);
        struct str response = round_trip(request);
        assert_contains(response, "HTTP/1.1 400 ");
        if (strstr(response.p + 1, "HTTP/1.1 2") || strstr(response.p + 1, "HTTP/1.1 4"))
            fail_msg("two answers to %s", request);
    }
    assert_int_equal(atomic_load(&requests_handled), 0);
}

static void unusual_but_unambiguous_http_headers_are_accepted(void **state)
{
    (void)state;
    start_default_server();

    struct str response = round_trip("POST /a HTTP/1.1\r\nHost: [::1]:9093\r\nContent-Length: "
                                     "2\r\nContent-Length: 2\r\nX:\r\nY: \t a\tb \r\n"
                                     "Connection: close\r\n\r\n[]");
    assert_contains(response, "hello\n"); /* Go's server accepts these too. */
    response = round_trip("GET /a HTTP/1.1\nHost: h \t\nConnection: close\n\n");
    assert_contains(response, "hello\n");
}

/* libmicrohttpd rejects these requests itself. Version 0.9 repeats the headers of its response, so
 * the test checks that the connection closes and that the following request is not handled. */
static void invalid_content_length_is_rejected(void **state)
{
    (void)state;
    static const char *const lengths[] = { "0x2", "+2", "2, 2", "99999999999999999999" };
    start_default_server();
    for (size_t i = 0; i < ARRAY_LEN(lengths); i++) {
        const char *request = FORMAT("POST /a HTTP/1.1\r\nHost: h\r\nContent-Length: %s\r\n\r\n[]"
                                     "GET /a HTTP/1.1\r\nHost: h\r\n\r\n",
                                     lengths[i]);
        struct str response = round_trip(request);
        assert_true(str_starts(response, STR("HTTP/1.1 400 ")) ||
                    str_starts(response, STR("HTTP/1.1 413 ")));
        assert_contains(response, "Connection: close\r\n");
    }
    assert_int_equal(atomic_load(&requests_handled), 0);
}

/* Version 0.9.75 rejects both the cookie and the length, and then does not report the end. */
static void http_request_with_two_errors_ends_with_its_connection(void **state)
{
    (void)state;
    start_default_server();
    (void)round_trip("POST /a HTTP/1.1\r\nHost: h\r\nContent-Length: x\r\nCookie: a=\"\r\n\r\n");
    assert_true(http_server_stop(server, FIXTURE_DEADLINE_MS));
}

/* libmicrohttpd accepts chunk line endings that a proxy would not, so the two could disagree about
 * where the next request starts. */
static void http_connection_closes_after_chunked_request(void **state)
{
    (void)state;
    start_default_server();
    struct str response = round_trip(
        "POST /a HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n2;\n[]\r\n0\r\n\r\n"
        "GET /a HTTP/1.1\r\nHost: h\r\n\r\n");
    assert_contains(response, HAS_NEW_PARSER ? "HTTP/1.1 400 " : "HTTP/1.1 200 OK\r\n");
    assert_contains(response, "Connection: close\r\n");
    assert_lacks(str_from(response, 1), "HTTP/1.1 "); /* There is no second response. */
    assert_int_equal(atomic_load(&requests_handled), HAS_NEW_PARSER ? 0 : 1);
}

/* ---- Stress test ---- */

struct storm {
    struct http_server *server;
    pthread_mutex_t mutex;
    struct http_exchange *deferred[4096];
    size_t deferred_count;
    sem_t work_available; /* Posted for each deferred exchange, and once more after the last. */
    sem_t ended;          /* Posted for each connection that a client has finished with. */
    atomic_bool is_over;
};

static void storm_handle(void *arg, struct http_exchange *exchange)
{
    struct storm *storm = arg;
    if (str_eq(exchange->request.path, STR("/defer"))) {
        pthread_mutex_lock(&storm->mutex);
        bool room = storm->deferred_count < ARRAY_LEN(storm->deferred);
        if (room)
            storm->deferred[storm->deferred_count++] = exchange;
        pthread_mutex_unlock(&storm->mutex);
        if (room) {
            sem_post(&storm->work_available);
            return;
        }
    }
    http_response_text(&exchange->response, 200, STR("text/plain"),
                       exchange->request.body.n ? exchange->request.body : STR("hello\n"));
    http_exchange_finish(exchange);
}

/* Finishes the deferred exchanges, newest first, until none remain. */
static void storm_finish(void *arg)
{
    struct storm *storm = arg;
    for (;;) {
        while (sem_wait(&storm->work_available) != 0)
            continue;
        pthread_mutex_lock(&storm->mutex);
        struct http_exchange *exchange =
            storm->deferred_count ? storm->deferred[--storm->deferred_count] : NULL;
        pthread_mutex_unlock(&storm->mutex);
        if (!exchange)
            return;
        (void)http_exchange_client_gone(exchange);
        finish_with_text(exchange, 200, "kept\n");
    }
}

struct storm_client {
    struct storm *storm;
    struct thread thread;
    uint32_t seed;
    uint16_t port;
};

/* Sends random valid, incomplete and malformed requests until the server stops. */
static void storm_client(void *arg)
{
    static const char *const requests[] = {
        "GET /a HTTP/1.1\r\nHost: h\r\n\r\n",
        "GET /defer HTTP/1.1\r\nHost: h\r\n\r\n",
        "POST /defer HTTP/1.1\r\nHost: h\r\nContent-Length: 3\r\n\r\nabc",
        "POST /a HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n",
        "GET /half HTTP/1.1\r\nHo",
        "GARBAGE\r\n\r\n",
    };
    struct storm_client *client = arg;

    while (!atomic_load(&client->storm->is_over)) {
        struct sockaddr_in address = { .sin_family = AF_INET,
                                       .sin_port = htons(client->port),
                                       .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
        int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
        if (connect(fd, (struct sockaddr *)&address, sizeof address) != 0) {
            close(fd);
            return; /* the server has stopped */
        }
        for (int i = 0; i < 4; i++) {
            char got[512];
            client->seed = client->seed * 1664525u + 1013904223u;
            const char *request = requests[(client->seed >> 16) % ARRAY_LEN(requests)];
            if (send(fd, request, strlen(request), MSG_NOSIGNAL) < 0)
                break;
            if ((client->seed >> 8) % 4 == 0)
                break; /* hang up without waiting */
            if (!readable_in(fd, 5) || recv(fd, got, sizeof got, 0) <= 0)
                break;
        }
        close(fd);
        sem_post(&client->storm->ended);
    }
}

/* Client threads send valid, incomplete and malformed requests while another thread finishes the
 * deferred ones. The server is stopped under this load. Nothing may crash or hang, and every
 * deferred exchange must be finished. */
static void http_server_stops_cleanly_despite_misbehaving_clients(void **state)
{
    (void)state;
    enum { CLIENTS = 6, ROUNDS = 3, CONNECTIONS = 300 };
    for (uint32_t round = 0; round < ROUNDS; round++) {
        static struct storm storm;
        memset(&storm, 0, sizeof storm);
        pthread_mutex_init(&storm.mutex, NULL);
        sem_init(&storm.work_available, 0, 0);
        sem_init(&storm.ended, 0, 0);
        struct http_listener listener = { .address = STR("127.0.0.1:0"), .fd = -1 };
        struct http_server_config config = { .listeners = &listener,
                                             .listeners_count = 1,
                                             .handle = storm_handle,
                                             .admit = admit,
                                             .arg = &storm,
                                             .limits = { .timeout_ms = 20,
                                                         .header_timeout_ms = 30 } };
        struct err err;
        struct thread finisher = { 0 };
        struct storm_client clients[CLIENTS];
        memset(clients, 0, sizeof clients);
        storm.server = http_server_new(&config, &err);
        assert_true(http_server_start(storm.server, &err));
        assert_true(thread_start(&finisher, "finisher", storm_finish, &storm, &err));
        for (uint32_t i = 0; i < CLIENTS; i++) {
            clients[i] = (struct storm_client){ .storm = &storm,
                                                .seed = round * 100 + i,
                                                .port = http_server_port(storm.server, 0) };
            assert_true(
                thread_start(&clients[i].thread, "client", storm_client, &clients[i], &err));
        }

        /* Wait for enough connections, then stop. The first round has no grace period. */
        for (uint32_t i = 0; i < CONNECTIONS;)
            i += sem_wait(&storm.ended) == 0;
        http_server_stop(storm.server, round == 0 ? 0 : 5);
        atomic_store(&storm.is_over, true);
        sem_post(&storm.work_available);
        for (size_t i = 0; i < CLIENTS; i++)
            thread_join(&clients[i].thread);
        if (round == 1) { /* The last exchanges are finished after the server is freed. */
            http_server_free(storm.server);
            thread_join(&finisher);
        } else {
            thread_join(&finisher);
            http_server_free(storm.server);
        }
        assert_int_equal(storm.deferred_count, 0);
        sem_destroy(&storm.ended);
        sem_destroy(&storm.work_available);
        pthread_mutex_destroy(&storm.mutex);
    }
}

/* The admission hook rejects the query "denied". The client never sends the declared body. */
static void denied_request_is_answered_before_its_body(void **state)
{
    (void)state;
    start_default_server();
    struct str response =
        round_trip("POST /a?denied HTTP/1.1\r\nHost: h\r\nContent-Length: 999999\r\n\r\n");
    assert_contains(response, "HTTP/1.1 403 ");
}

/* Each GET /busy occupies a worker until it is cancelled. Twenty of them must not block a POST, and
 * reads must work again once their clients have disconnected. */
static void busy_reads_spare_writes_and_end_with_their_clients(void **state)
{
    (void)state;
    int fds[20];
    start_default_server();
    for (size_t i = 0; i < ARRAY_LEN(fds); i++) {
        fds[i] = connect_to_server();
        send_text(fds[i], "GET /busy HTTP/1.1\r\nHost: h\r\n\r\n");
    }
    struct str response = round_trip("POST /a HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n");
    assert_contains(response, "hello\n");

    for (size_t i = 0; i < ARRAY_LEN(fds); i++)
        close(fds[i]);
    response = round_trip("GET /a HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n");
    assert_contains(response, "hello\n");
}

/* The handler of /busy runs until it is cancelled, and only then responds with "hello". */
static void read_past_its_deadline_gets_503(void **state)
{
    (void)state;
    START_SERVER(.limits.read_timeout_ms = 50);
    struct str response = round_trip("GET /busy HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n");
    assert_contains(response, "HTTP/1.1 503 ");
    assert_lacks(response, "hello");
}

/* Large requests are handled one at a time, so the second write waits for the unanswered first.
 * Both clients time out and disconnect, but both writes must still reach the handler. */
static void queued_write_is_handled_after_its_client_has_left(void **state)
{
    (void)state;
    START_SERVER(.limits.timeout_ms = 50);
    const char *request = FORMAT(
        "POST /defer HTTP/1.1\r\nHost: h\r\nConnection: close\r\nContent-Length: 300000\r\n\r\n%s",
        filler(300000));
    for (int i = 0; i < 2; i++) {
        struct str response = round_trip(request);
        assert_contains(response, "HTTP/1.1 503 ");
    }

    for (int i = 0; i < 2; i++) {
        struct http_exchange *exchange = await_deferred_exchange();
        assert_false(http_exchange_client_gone(exchange));
        exchange->response.status = 200;
        http_exchange_finish(exchange);
    }
}

static void burst_from_one_address_beyond_the_limit_is_served(void **state)
{
    (void)state;
    int fds[120];
    START_SERVER(.limits.connections_max = 8);
    for (size_t i = 0; i < ARRAY_LEN(fds); i++) {
        fds[i] = connect_to_server();
        send_text(fds[i], "POST /a?critical HTTP/1.1\r\nHost: h\r\n\r\n");
    }
    for (size_t i = 0; i < ARRAY_LEN(fds); i++) {
        expect_to_receive(fds[i], "hello\n");
        close(fds[i]);
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(http_connection_serves_consecutive_requests),
        TEST(http_request_target_is_not_decoded),
        TEST(http_head_response_has_length_and_no_body),
        TEST(client_that_expects_100_continue_gets_it),
        TEST(http_response_can_be_sent_from_another_thread),
        TEST(timed_out_http_request_gets_503_and_handler_may_end_late),
        TEST(abandoned_exchange_does_not_use_its_closed_connection),
        TEST(http_client_disconnect_is_detected),
        TEST(half_closed_http_client_receives_response),
        TEST(reused_http_connection_responds_to_long_headers),
        TEST(reused_http_connection_responds_when_the_library_rejects_headers),
        TEST(http_headers_may_arrive_in_fragments),
        TEST(http_request_may_have_thousands_of_parameters),
        TEST(oversized_http_url_headers_and_body_are_rejected),
        TEST(non_chunked_transfer_encoding_is_rejected),
        TEST(rejected_small_http_body_keeps_connection_open),
        TEST(slow_and_idle_http_clients_are_disconnected),
        TEST(slow_http_body_is_read_and_stalled_body_times_out),
        TEST(half_closed_http_connection_is_closed),
        TEST(streamed_http_body_is_sent_in_chunks),
        TEST(failed_http_stream_closes_without_final_chunk),
        TEST(non_reading_http_client_uses_little_memory_and_times_out),
        TEST(stopping_http_server_answers_unfinished_request_with_503),
        TEST(stopping_http_server_waits_for_running_requests),
        TEST(multiple_http_listeners_report_their_bound_ports),
        TEST(http_port_in_use_error_matches_go),
        TEST(idle_http_connections_are_evicted_for_new_clients),
        TEST(http_client_address_with_most_connections_is_evicted),
        TEST(health_checks_are_served_at_connection_limit),
        TEST(large_http_requests_do_not_block_others),
        TEST(bodies_of_all_http_requests_together_are_bounded),
        TEST(hanging_http_worker_thread_ends_the_process),
        TEST(ambiguous_http_headers_are_rejected),
        TEST(unusual_but_unambiguous_http_headers_are_accepted),
        TEST(invalid_content_length_is_rejected),
        TEST(http_request_with_two_errors_ends_with_its_connection),
        TEST(http_connection_closes_after_chunked_request),
        TEST(http_server_stops_cleanly_despite_misbehaving_clients),
        TEST(denied_request_is_answered_before_its_body),
        TEST(busy_reads_spare_writes_and_end_with_their_clients),
        TEST(read_past_its_deadline_gets_503),
        TEST(queued_write_is_handled_after_its_client_has_left),
        TEST(burst_from_one_address_beyond_the_limit_is_served),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
