/* Tests the gRPC client and server against each other over loopback. */
#include "io/grpc/grpc_client.h"
#include "io/grpc/grpc_server.h"

#include "base/bytes.h"
#include "base/mem.h"
#include "io/os/clock_io.h"
#include "io/os/thread.h"
#include "lib/fake_memory.h"

#include <errno.h>
#include <netinet/in.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "unit/io/net/net_fixture.h"

#define RESPONSES          300
#define LONG_MESSAGE_BYTES 100000

/* Each call is handled on its own thread, because handlers may block. */
struct worker {
    struct thread thread;
    struct grpc_call *call;
    struct worker *next;
};
static struct worker *workers;

/* Implements the test service. Echo returns the request, Long sends one long message, Many sends
 * RESPONSES of them, and Endless sends until the client is gone. */
static void run_method(void *arg)
{
    struct worker *worker = arg;
    struct grpc_call *call = worker->call;
    if (str_eq(call->method, STR("/t/Echo"))) {
        bool is_connected = grpc_call_send(call, call->message);
        grpc_call_finish(call, is_connected ? GRPC_OK : GRPC_CANCELLED, STR_EMPTY);
    } else if (str_eq(call->method, STR("/t/Many"))) {
        char *piece = mem_alloc(LONG_MESSAGE_BYTES);
        bool is_connected = true;
        for (int i = 0; is_connected && i < RESPONSES; i++)
            is_connected = grpc_call_send(call, str_of(piece, LONG_MESSAGE_BYTES));
        mem_free(piece);
        grpc_call_finish(call, is_connected ? GRPC_OK : GRPC_CANCELLED, STR_EMPTY);
    } else if (str_eq(call->method, STR("/t/Long"))) {
        static const char piece[LONG_MESSAGE_BYTES];
        grpc_call_finish(call,
                         grpc_call_send(call, str_of(piece, LONG_MESSAGE_BYTES)) ? GRPC_OK
                                                                                 : GRPC_CANCELLED,
                         STR_EMPTY);
    } else if (str_eq(call->method, STR("/t/Endless"))) {
        while (grpc_call_send(call, STR("x")))
            ;
        grpc_call_finish(call, GRPC_CANCELLED, STR_EMPTY);
    } else {
        grpc_call_finish(call, GRPC_UNIMPLEMENTED, STR("no method 100 %"));
    }
}

static void handle(void *arg, struct grpc_call *call)
{
    struct worker *worker = MEM_NEW(struct worker);
    struct err err;
    (void)arg;
    worker->call = call;
    worker->next = workers;
    workers = worker;
    assert_true(thread_start(&worker->thread, "worker", run_method, worker, &err));
}

struct fixture {
    struct grpc_server *server;
    struct grpc_client *client;
    struct buf target;
    struct fake_memory full;
    struct memory_policy *memory;
};

static int set_up(void **state)
{
    struct fixture *fixture = MEM_NEW(struct fixture);

    /* If *state is set, it points to the number of bytes that unverified clients may use. A
     * server at its memory limit reserves 1% for them, so simulate a full server of 100 times
     * that size. */
    if (*state) {
        fixture->full.live_bytes = 100 * *(size_t *)*state;
        fixture->memory = fake_memory_policy(&fixture->full, fixture->full.live_bytes);
    }
    struct grpc_server_options options = { .address = STR("127.0.0.1:0"),
                                           .handle = handle,
                                           .memory = fixture->memory };
    struct err err;
    fixture->server = grpc_server_start(&options, &err);
    assert_non_null(fixture->server);

    addr_write(&fixture->target, grpc_server_address(fixture->server));
    fixture->client = grpc_client_new();
    *state = fixture;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *fixture = *state;
    grpc_client_free(fixture->client);
    grpc_server_free(fixture->server);

    while (workers) {
        struct worker *next = workers->next;
        thread_join(&workers->thread);
        mem_free(workers);
        workers = next;
    }

    memory_policy_free(fixture->memory);
    buf_deinit(&fixture->target);
    mem_free(fixture);
    return 0;
}

static struct grpc_request send_request(struct fixture *fixture, const char *method,
                                        struct str message)
{
    struct grpc_request request = { .target = buf_view(&fixture->target),
                                    .method = str_c(method),
                                    .message = message,
                                    .timeout_ms = 20000 };
    assert_true(grpc_request_all(fixture->client, &request, 1, /*stop=*/NULL));
    return request;
}

static void grpc_call_returns_responses(void **state)
{
    struct grpc_request request = send_request(*state, "/t/Echo", STR("hello"));
    struct str rest = buf_view(&request.messages), message;
    assert_true(request.ok);
    assert_true(grpc_next(&rest, &message));
    assert_true(str_eq(message, STR("hello")));
    assert_false(grpc_next(&rest, &message));
    buf_deinit(&request.messages);

    /* The server answers health checks itself, without the test's handler. */
    request = send_request(*state, "/grpc.health.v1.Health/Check", STR_EMPTY);
    if (!request.ok)
        fail_msg("%d %s", request.status, request.err.text);
    buf_deinit(&request.messages);
}

/* /t/Many sends RESPONSES messages of LONG_MESSAGE_BYTES each. */
static void large_grpc_responses_arrive_complete(void **state)
{
    struct grpc_request request = send_request(*state, "/t/Many", STR_EMPTY);
    struct str rest = buf_view(&request.messages), message;
    size_t count = 0;
    if (!request.ok)
        fail_msg("%d %s %zu", request.status, request.err.text, request.messages.n);
    while (grpc_next(&rest, &message)) {
        assert_int_equal(message.n, LONG_MESSAGE_BYTES);
        count++;
    }
    assert_int_equal(count, RESPONSES);
    buf_deinit(&request.messages);
}

static void grpc_failures_have_a_status(void **state)
{
    struct fixture *fixture = *state;

    /* The handler rejects unknown methods with a message whose % must survive the encoding. */
    struct grpc_request request = send_request(fixture, "/t/Nothing", STR_EMPTY);
    assert_false(request.ok);
    assert_int_equal(request.status, GRPC_UNIMPLEMENTED);
    assert_string_equal(request.err.text, "rpc error: code 12: no method 100 %");
    buf_deinit(&request.messages);

    /* Nothing listens on port 1. */
    request = (struct grpc_request){ .target = STR("127.0.0.1:1"), .method = STR("/t/Echo") };
    assert_true(grpc_request_all(fixture->client, &request, 1, /*stop=*/NULL));
    assert_false(request.ok);
    assert_int_equal(request.err.code, ERR_UNAVAILABLE);
    buf_deinit(&request.messages);

    /* /t/Endless never finishes, so the call times out. */
    request = (struct grpc_request){ .target = buf_view(&fixture->target),
                                     .method = STR("/t/Endless"),
                                     .timeout_ms = 50 };
    assert_true(grpc_request_all(fixture->client, &request, 1, /*stop=*/NULL));
    assert_false(request.ok);
    assert_string_equal(request.err.text, "context deadline exceeded");
    buf_deinit(&request.messages);
}

static void grpc_idle_timeout_fails_only_calls_without_progress(void **state)
{
    struct fixture *fixture = *state;
    uint16_t silent_port;
    const int fd = listen_any(&silent_port);
    struct buf silent_target = { 0 };
    buf_printf(&silent_target, "127.0.0.1:%u", (unsigned)silent_port);

    /* The first call receives nothing. The second receives data until its total timeout. */
    struct grpc_request requests[] = {
        { .target = buf_view(&silent_target), .method = STR("/t/Echo"), .idle_timeout_ms = 50 },
        { .target = buf_view(&fixture->target),
          .method = STR("/t/Endless"),
          .idle_timeout_ms = 2000,
          .timeout_ms = 2500 }
    };
    const mono_ms began = clock_mono();

    assert_true(grpc_request_all(fixture->client, requests, 2, /*stop=*/NULL));
    assert_false(mono_before(clock_mono(), mono_add(began, 2400)));
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(requests[i].err.code, ERR_TIMEOUT);
        buf_deinit(&requests[i].messages);
    }
    buf_deinit(&silent_target);
    close(fd);
}

/* `stop` is already set, so the call of a method that never finishes must return at once. */
static void stop_request_cancels_grpc_call_and_handler(void **state)
{
    struct fixture *fixture = *state;
    struct grpc_request request = { .target = buf_view(&fixture->target),
                                    .method = STR("/t/Endless") };
    _Atomic bool stop = true;
    assert_false(grpc_request_all(fixture->client, &request, 1, &stop));
    buf_deinit(&request.messages);
}

/* Opens more idle connections than the server keeps. A new call must still succeed. */
static void idle_grpc_connection_is_evicted(void **state)
{
    enum { IDLE_CONNECTIONS = 1100 };
    static int fds[IDLE_CONNECTIONS];
    struct fixture *fixture = *state;
    struct rlimit files;
    struct sockaddr_storage address;

    assert_int_equal(getrlimit(RLIMIT_NOFILE, &files), 0);
    files.rlim_cur = files.rlim_max;
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &files), 0);

    socklen_t address_length = addr_to_sockaddr(grpc_server_address(fixture->server), &address);
    for (size_t i = 0; i < IDLE_CONNECTIONS; i++) {
        fds[i] = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
        assert_int_equal(connect(fds[i], (struct sockaddr *)&address, address_length), 0);
    }

    struct grpc_request request = send_request(fixture, "/t/Echo", STR("hello"));
    assert_true(request.ok);
    buf_deinit(&request.messages);
    for (size_t i = 0; i < IDLE_CONNECTIONS; i++)
        close(fds[i]);
}

/* Frame types and flags of HTTP/2 (RFC 9113). */
enum { DATA = 0, HEADERS = 1, SETTINGS = 4 };
enum { END_STREAM = 1, END_HEADERS = 4 };

static void add_frame(struct buf *wire, uint8_t type, uint8_t flags, uint32_t stream,
                      struct str payload)
{
    buf_be32(wire, u32_from_size(payload.n) << 8 | type);
    buf_byte(wire, (char)flags);
    buf_be32(wire, stream);
    buf_str(wire, payload);
}

/* Makes calls without granting a flow control window, until the server closes the connection. */
static void call_until_closed(struct fixture *fixture, const char *method, uint32_t calls,
                              struct str request, bool ends_stream)
{

    struct sockaddr_storage address;
    struct buf wire = { 0 };
    char ignored[4096], head[16];
    const socklen_t address_length =
        addr_to_sockaddr(grpc_server_address(fixture->server), &address);
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    const struct timeval timeout = { .tv_sec = 20 };

    assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout), 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&address, address_length), 0);
    buf_c(&wire, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
    const struct str initial_window_of_0 = STR("\0\4\0\0\0\0");
    add_frame(&wire, SETTINGS, /*flags=*/0, /*stream=*/0, initial_window_of_0);
    for (uint32_t stream = 1; stream < 2 * calls; stream += 2) {

        /* In HPACK: POST, http, the authority "x", and a path of 7 bytes. */
        add_frame(
            &wire, HEADERS, END_HEADERS, stream,
            str_of(head, (size_t)snprintf(head, sizeof head, "\x83\x86\1\1x\4\7/t/%s", method)));
        add_frame(&wire, DATA, ends_stream ? END_STREAM : 0, stream, request);
    }

    (void)send(fd, wire.p, wire.n, MSG_NOSIGNAL);

    /* libuv 1.45 and later use io_uring. When the kernel frees the ring of an earlier test, it
     * interrupts this thread, and recv() is not restarted on a socket that has a timeout. */
    ssize_t got;
    while ((got = TEMP_FAILURE_RETRY(recv(fd, ignored, sizeof ignored, 0))) > 0)
        continue;
    if (got < 0)
        assert_int_equal(errno, ECONNRESET);
    close(fd);
    buf_deinit(&wire);
}

/* Responds with status 13 and a message, which HPACK then repeats for one byte each time. */
static void repeat_status_message(void *listener)
{
    struct buf wire = { 0 };
    const int fd = accept(*(const int *)listener, NULL, NULL);
    add_frame(&wire, SETTINGS, /*flags=*/0, /*stream=*/0, STR_EMPTY);
    add_frame(&wire, HEADERS, END_STREAM | END_HEADERS, /*stream=*/1,
              STR("\210\0\13grpc-status\00213\100\14grpc-message\4once\276\276\276"));
    send(fd, wire.p, wire.n, MSG_NOSIGNAL);
    while (recv(fd, wire.p, wire.n, 0) > 0)
        continue;
    close(fd);
    buf_deinit(&wire);
}

static void repeated_grpc_status_message_does_not_accumulate(void **state)
{
    (void)state;
    uint16_t port;
    int listener = listen_any(&port);
    struct thread server;
    assert_true(
        thread_start(&server, "server", repeat_status_message, &listener, &(struct err){ 0 }));

    char target[32];
    snprintf(target, sizeof target, "127.0.0.1:%u", (unsigned)port);
    struct grpc_client *client = grpc_client_new();
    struct grpc_request request = { .target = str_c(target), .method = STR("/m") };
    grpc_request_all(client, &request, 1, /*stop=*/NULL);
    grpc_client_free(client);
    thread_join(&server);
    close(listener);
    assert_string_equal(request.err.text, "rpc error: code 13: once");
}

/* Clients may use 2 MiB. One connection exceeds that with 200 unfinished requests of 16 KiB, and
 * another with 30 unread responses of 100 kB. The server must close both and still answer calls. */
static void grpc_memory_limit_closes_largest_connection(void **state)
{
    static const char zeros[16384];
    call_until_closed(*state, "Long", /*calls=*/200, str_of(zeros, sizeof zeros),
                      /*ends_stream=*/false);
    call_until_closed(*state, "Long", /*calls=*/30, str_of(zeros, 5), /*ends_stream=*/true);
    grpc_call_returns_responses(state);
}

/* Clients may use 16 MiB. /t/Many sends 30 MB to a client that accepts no data. The server
 * reaches the limit and closes the connection only if the handler keeps sending. The request is
 * an empty gRPC message. */
static void unread_grpc_response_does_not_block_handler(void **state)
{
    call_until_closed(*state, "Many", /*calls=*/1, STR("\0\0\0\0\0"), /*ends_stream=*/true);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(repeated_grpc_status_message_does_not_accumulate),
        cmocka_unit_test_setup_teardown(grpc_call_returns_responses, set_up, tear_down),
        cmocka_unit_test_setup_teardown(large_grpc_responses_arrive_complete, set_up, tear_down),
        cmocka_unit_test_setup_teardown(grpc_failures_have_a_status, set_up, tear_down),
        cmocka_unit_test_setup_teardown(stop_request_cancels_grpc_call_and_handler, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(idle_grpc_connection_is_evicted, set_up, tear_down),
        cmocka_unit_test_setup_teardown(grpc_idle_timeout_fails_only_calls_without_progress, set_up,
                                        tear_down),
        cmocka_unit_test_prestate_setup_teardown(grpc_memory_limit_closes_largest_connection,
                                                 set_up, tear_down, &(size_t){ 2 << 20 }),
        cmocka_unit_test_prestate_setup_teardown(unread_grpc_response_does_not_block_handler,
                                                 set_up, tear_down, &(size_t){ 16 << 20 }),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
