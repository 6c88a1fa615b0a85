/* Implements the gRPC client with a pool of workers, each an event loop with its own connections.
 *
 * A caller borrows a free worker and runs its loop until the calls finish. The loop does not run in
 * between, so pings and closed connections are noticed only on the next use. If a reused connection
 * closes before any response data arrives, the request is therefore retried once on a new
 * connection.
 *
 * The keepalive probe is an empty SETTINGS frame, which a server must acknowledge (RFC 9113,
 * section 6.5.3). PING is not used because gRPC servers by default close a connection that sends it
 * more often than every five minutes, which would abort slow queries.
 *
 * nghttp2 copies headers, and refers to a call until its stream closes. A call that ends earlier
 * retires the connection, whose session is deleted before the calls are freed. Deleting a session
 * runs no callback. The library limits the size of one header, but not the size of a list. */
#include "io/grpc/grpc_client.h"

#include "base/bytes.h"
#include "base/lock.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/num.h"
#include "base/stopwatch.h"
#include "base/url/ip.h"
#include "base/url/url.h"
#include "io/grpc/grpc_server.h"
#include "io/net/dns.h"
#include "io/net/tcp.h"
#include "io/os/clock_io.h"
#include "resource/query_account.h"
#include "resource/query_context.h"

#include <nghttp2/nghttp2.h>
#include <stdio.h>
#include <string.h>

/* A message is preceded by a compression flag of one byte and a big-endian length of four. */
#define MESSAGE_PREFIX_BYTES 5

#define TIMEOUT_VALUE_MAX  99999999 /* The grpc-timeout header has at most eight digits. */
#define RESPONSE_BYTES_MAX ((size_t)8 << 30)
#define WINDOW_BYTES       (16 << 20)
#define SOCKET_BYTES_MAX   ((size_t)1 << 20)
#define CONNECT_MS         10000
#define IDLE_CONNECTION_MS 60000
#define STOP_POLL_MS       50

/* A probe is sent after KEEPALIVE_IDLE_MS without data, and must be acknowledged within
 * KEEPALIVE_TIMEOUT_MS. */
#define KEEPALIVE_IDLE_MS    5000
#define KEEPALIVE_TIMEOUT_MS 7000

struct worker;
struct connection {
    struct worker *worker;
    struct connection *next;
    struct buf target, authority;
    struct tls_client *tls;
    struct tcp *tcp; /* NULL if the target is invalid. */
    nghttp2_session *session;
    mono_ms used_at;
    struct loop_timer keepalive; /* Runs only during a batch. */
    bool is_probed;              /* No data has arrived since the last keepalive probe. */

    bool open;
    bool retired; /* It accepts no more requests and is freed at the end of the batch. */
    struct err failure;
};
struct worker {
    struct worker *next;
    const struct grpc_observer *observer;
    struct loop *loop;
    struct dns *dns;
    struct connection *connections;
    struct client_call *calls; /* The calls of the current batch. */
    size_t unfinished_count;
    const _Atomic bool *stop;
};
struct grpc_client {
    struct mutex lock; /* Protects idle_workers. Rank 9. */
    struct worker *idle_workers;
    struct grpc_observer observer;
};

struct client_call {
    struct grpc_request *request;
    struct worker *worker;
    struct connection *connection; /* NULL before it is chosen and after the call has ended. */
    struct client_call *next;
    struct loop_timer timer, idle_timer;
    struct buf body;        /* The request message with its prefix. */
    struct buf status_text; /* The grpc-message trailer, which is percent-encoded. */
    size_t sent_bytes;
    int32_t stream_id;
    int64_t http_status;
    struct stopwatch watch;

    bool ended;
    bool reuses_connection; /* The connection was open before the call. */
    bool has_response;      /* At least one header has arrived. */
};

bool grpc_next(struct str *rest, struct str *message)
{
    if (rest->n < MESSAGE_PREFIX_BYTES || rest->p[0] ||
        get_be32(rest->p + 1) > rest->n - MESSAGE_PREFIX_BYTES)
        return false;
    *message = str_sub(*rest, MESSAGE_PREFIX_BYTES, get_be32(rest->p + 1));
    *rest = str_from(*rest, MESSAGE_PREFIX_BYTES + message->n);
    return true;
}

/* ---- Completing calls ---- */

static enum err_code error_code_of(int status)
{
    switch (status) {
    case GRPC_INVALID_ARGUMENT:
        return ERR_INVALID;
    case GRPC_RESOURCE_EXHAUSTED:
        return ERR_LIMIT;
    case GRPC_DEADLINE_EXCEEDED:
        return ERR_TIMEOUT;
    case GRPC_UNAVAILABLE:
        return ERR_UNAVAILABLE;
    default:
        return ERR_IO;
    }
}

/* Returns the status of a call that has ended, even if the server has not sent one. */
static int status_of(const struct grpc_request *request)
{
    if (request->ok || request->status > GRPC_OK)
        return request->status;

    static const uint8_t statuses[ERR_CANCELLED + 1] = { [ERR_TIMEOUT] = GRPC_DEADLINE_EXCEEDED,
                                                         [ERR_CANCELLED] = GRPC_CANCELLED,
                                                         [ERR_LIMIT] = GRPC_RESOURCE_EXHAUSTED,
                                                         [ERR_UNAVAILABLE] = GRPC_UNAVAILABLE };
    return statuses[request->err.code] ? statuses[request->err.code] : GRPC_INTERNAL;
}

static void finish_call(struct client_call *call)
{
    const struct grpc_observer *observer = call->worker->observer;
    if (call->ended)
        return;
    if (observer->ended)
        observer->ended(observer->arg, call->request->method, status_of(call->request),
                        stopwatch_seconds(call->watch));

    call->ended = true;
    call->connection = NULL;
    loop_timer_stop(call->worker->loop, &call->timer);
    loop_timer_stop(call->worker->loop, &call->idle_timer);
    if (--call->worker->unfinished_count == 0)
        loop_stop(call->worker->loop);
}

/* Fails the call. Its stream may still reference it, so the connection must not outlive this batch.
 */
static void fail_call(struct client_call *call, const struct err *why)
{
    if (call->ended)
        return;
    if (call->connection)
        call->connection->retired = true;
    call->request->err = *why;
    finish_call(call);
}

static bool are_messages_complete(struct str messages)
{
    struct str message;
    while (grpc_next(&messages, &message))
        continue;
    return messages.n == 0;
}

/* Ends a call whose stream has closed, according to the status that the server has sent. */
static void on_response(struct client_call *call)
{
    struct grpc_request *request = call->request;
    struct buf plain = { 0 };
    struct err ignored;
    request->ok = request->status == GRPC_OK;
    (void)!http_path_unescape(&plain, buf_view(&call->status_text), &ignored);
    if (request->status < 0)
        err_set(&request->err, ERR_UNAVAILABLE,
                "the response has HTTP status %d and no gRPC status", (int)call->http_status);
    else if (!request->ok)
        err_set(&request->err, error_code_of(request->status), "rpc error: code %d: %.*s",
                request->status, STR_ARG(buf_view(&plain)));
    else if (!are_messages_complete(buf_view(&request->messages)))
        request->ok = err_set(&request->err, ERR_IO,
                              "the response contains a truncated or compressed message");
    buf_deinit(&plain);
    finish_call(call);
}

/* ---- HTTP/2 ---- */

static ssize_t read_body(nghttp2_session *session, int32_t id, uint8_t *into, size_t n,
                         uint32_t *flags, nghttp2_data_source *source, void *arg)
{
    struct client_call *call = source->ptr;
    (void)session;
    (void)id;
    (void)arg;
    size_t left = call->body.n - call->sent_bytes;
    n = min_size(n, left);
    memcpy(into, call->body.p + call->sent_bytes, n);
    call->sent_bytes += n;
    if (n == left)
        *flags |= NGHTTP2_DATA_FLAG_EOF;
    return (ssize_t)n;
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name,
                     size_t name_bytes, const uint8_t *value, size_t value_bytes, uint8_t flags,
                     void *arg)
{
    struct client_call *call = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
    struct str key = str_of((const char *)name, name_bytes),
               text = str_of((const char *)value, value_bytes);
    int64_t status;
    (void)flags;
    (void)arg;
    if (!call)
        return 0;

    call->has_response = true;
    if (str_eq(key, STR(":status")) && !num_parse_i64(text, 10, &call->http_status))
        call->http_status = 0;
    if (str_eq(key, STR("grpc-status")))
        call->request->status = num_parse_i64(text, 10, &status) && status >= 0 && status < 100
                                    ? (int)status
                                    : GRPC_UNKNOWN;
    if (str_eq(key, STR("grpc-message")) && call->status_text.n == 0)
        buf_str(&call->status_text, text);
    return 0;
}

/* Adds response data to a request, and passes the complete messages to its callback, if any. */
static bool add_data(struct grpc_request *request, const uint8_t *bytes, size_t n, struct err *err)
{
    buf_append(&request->messages, bytes, n);
    struct str rest = buf_view(&request->messages), message;
    while (request->receive && grpc_next(&rest, &message))
        if (!request->receive(request->receive_arg, message, err))
            return false;
    if (rest.n < request->messages.n) {
        memmove(request->messages.p, rest.p, rest.n);
        buf_truncate(&request->messages, rest.n);
    }
    return true;
}

static int on_data(nghttp2_session *session, uint8_t flags, int32_t id, const uint8_t *bytes,
                   size_t n, void *arg)
{
    struct client_call *call = nghttp2_session_get_stream_user_data(session, id);
    (void)flags;
    (void)arg;
    if (!call || call->ended)
        return 0;

    size_t bytes_max = call->request->bytes_max ? call->request->bytes_max : RESPONSE_BYTES_MAX;
    struct err why;
    bool fits = call->request->messages.n + n <= bytes_max ||
                err_set(&why, ERR_LIMIT, "the response is longer than %zu bytes", bytes_max);
    if (fits && call->request->charge)
        fits = query_charge_add(call->request->charge, n, &why);
    if (!fits || !add_data(call->request, bytes, n, &why)) {
        nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, id, NGHTTP2_CANCEL);
        fail_call(call, &why);
        return 0;
    }

    if (call->request->idle_timeout_ms)
        loop_timer_in(call->worker->loop, &call->idle_timer, call->request->idle_timeout_ms);
    return 0;
}

static int on_stream_close(nghttp2_session *session, int32_t id, uint32_t code, void *arg)
{
    struct client_call *call = nghttp2_session_get_stream_user_data(session, id);
    (void)arg;
    if (!call || call->ended)
        return 0;
    if (code == NGHTTP2_NO_ERROR || call->request->status >= 0) {
        on_response(call);
    } else {
        struct err why;
        err_set(&why, ERR_UNAVAILABLE, "the stream was reset: %s", nghttp2_http2_strerror(code));
        fail_call(call, &why);
    }
    return 0;
}

static int on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
    struct connection *connection = arg;
    (void)session;
    if (frame->hd.type == NGHTTP2_GOAWAY)
        connection->retired = true;
    return 0;
}

static void make_session(struct connection *connection)
{
    nghttp2_session_callbacks *callbacks;
    const nghttp2_settings_entry settings[] = {
        { NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, WINDOW_BYTES }, { NGHTTP2_SETTINGS_ENABLE_PUSH, 0 }
    };
    int failed = nghttp2_session_callbacks_new(&callbacks);
    ASSERT(!failed);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_stream_close);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
    failed = nghttp2_session_client_new(&connection->session, callbacks, connection);
    ASSERT(!failed);
    nghttp2_session_callbacks_del(callbacks);
    nghttp2_submit_settings(connection->session, NGHTTP2_FLAG_NONE, settings, ARRAY_LEN(settings));
    nghttp2_session_set_local_window_size(connection->session, NGHTTP2_FLAG_NONE, 0, WINDOW_BYTES);
}

/* ---- connections ---- */

static void assign_connection(struct client_call *call, bool may_reuse);

/* Handles a connection failure by failing or retrying each of its calls. */
static void fail_connection(struct connection *connection, const struct err *why)
{
    connection->retired = true;
    connection->failure = *why;
    for (struct client_call *call = connection->worker->calls; call; call = call->next) {
        if (call->connection != connection || call->ended)
            continue;
        call->connection = NULL;
        if (call->reuses_connection && !call->has_response)
            assign_connection(call, /*may_reuse=*/false);
        else
            fail_call(call, why);
    }
}

static void flush_session(struct connection *connection)
{
    while (connection->open && tcp_write_queued(connection->tcp) < SOCKET_BYTES_MAX) {
        const uint8_t *bytes;
        ssize_t n = nghttp2_session_mem_send(connection->session, &bytes);
        if (n <= 0 || !tcp_write(connection->tcp, str_of((const char *)bytes, (size_t)n)))
            return; /* The closed callback reports the failure. */
    }
}

static bool has_calls(const struct connection *connection)
{
    const struct client_call *call = connection->worker->calls;
    while (call && call->connection != connection)
        call = call->next;
    return call != NULL;
}

/* Starts a new period in which the server may be silent. */
static void reset_keepalive(struct connection *connection)
{
    connection->is_probed = false;
    loop_timer_in(connection->worker->loop, &connection->keepalive, KEEPALIVE_IDLE_MS);
}

/* Probes a silent connection, or fails its calls if the previous probe had no response. They are
 * not retried, because a new connection to a suspended server would be accepted and hang as
 * well. */
static void on_keepalive(void *arg)
{
    struct connection *connection = arg;
    if (!connection->open || !has_calls(connection))
        return;

    if (!connection->is_probed) {
        connection->is_probed = true;
        loop_timer_in(connection->worker->loop, &connection->keepalive, KEEPALIVE_TIMEOUT_MS);
        nghttp2_submit_settings(connection->session, NGHTTP2_FLAG_NONE, NULL, 0);
        flush_session(connection);
        return;
    }

    struct err why;
    err_set(&why, ERR_UNAVAILABLE, "the server did not respond to a keepalive probe");
    dial_report_failure(tcp_remote(connection->tcp));
    for (struct client_call *call = connection->worker->calls; call; call = call->next)
        if (call->connection == connection)
            fail_call(call, &why);
}

static struct str authority_of(const struct grpc_request *request)
{
    return request->authority.n ? request->authority : request->target;
}

static nghttp2_nv header(const char *name, struct str value)
{
    return (nghttp2_nv){ discard_const(name), discard_const(value.p), strlen(name), value.n,
                         NGHTTP2_NV_FLAG_NONE };
}

/* Opens the call's stream on its connection, which must be open. */
static void submit_request(struct client_call *call)
{
    struct connection *connection = call->connection;
    char timeout[24];
    int timeout_bytes = snprintf(timeout, sizeof timeout, "%lldm",
                                 (long long)min_i64(call->request->timeout_ms, TIMEOUT_VALUE_MAX));
    const nghttp2_nv headers[] = {
        header(":method", STR("POST")),
        header(":scheme", call->request->tls ? STR("https") : STR("http")),
        header(":path", call->request->method),
        header(":authority", authority_of(call->request)),
        header("content-type", STR("application/grpc")),
        header("te", STR("trailers")),
        header("user-agent", STR("tocsin")),
        header("grpc-timeout", str_of(timeout, (size_t)timeout_bytes)),
    };
    /* Without a timeout, the last header is left out. */
    const size_t headers_count =
        call->request->timeout_ms ? ARRAY_LEN(headers) : ARRAY_LEN(headers) - 1;

    const nghttp2_data_provider data = { .source = { .ptr = call }, .read_callback = read_body };
    call->sent_bytes = 0;
    reset_keepalive(connection);
    call->stream_id =
        nghttp2_submit_request(connection->session, NULL, headers, headers_count, &data, call);

    if (call->stream_id < 0) {
        struct err why;
        err_set(&why, ERR_UNAVAILABLE, "%s", nghttp2_strerror(call->stream_id));
        connection->retired = true;
        fail_call(call, &why);
    }
}

static void on_opened(void *arg)
{
    struct connection *connection = arg;
    connection->open = true;
    tcp_set_deadline(connection->tcp, MONO_NEVER);
    make_session(connection);
    for (struct client_call *call = connection->worker->calls; call; call = call->next)
        if (call->connection == connection && !call->ended)
            submit_request(call);
    flush_session(connection);
}

static void on_bytes(void *arg, struct str bytes)
{
    struct connection *connection = arg;
    ssize_t n = nghttp2_session_mem_recv(connection->session, (const uint8_t *)bytes.p, bytes.n);
    if (n < 0) {
        struct err why;
        err_set(&why, ERR_UNAVAILABLE, "the server does not support HTTP/2: %s",
                nghttp2_strerror((int)n));
        connection->open = false;
        fail_connection(connection, &why);
        return;
    }
    reset_keepalive(connection);
    flush_session(connection);
}

static void on_drained(void *arg)
{
    flush_session(arg);
}

static void on_closed(void *arg, const struct err *why)
{
    struct connection *connection = arg;
    struct err failure = *why;
    connection->open = false;
    if (failure.code == ERR_NONE)
        err_set(&failure, ERR_UNAVAILABLE, "the connection was closed");
    failure.code = ERR_UNAVAILABLE;
    fail_connection(connection, &failure);
}

static void connect_to(struct connection *connection, const struct dial_target *to)
{
    struct str host, port;
    const char *why;
    if (!host_port_split(buf_view(&connection->authority), &host, &port, &why))
        host = buf_view(&connection->authority);
    const struct tcp_options options = { .events = { on_opened, on_bytes, on_closed, on_drained },
                                         .arg = connection,
                                         .tls = connection->tls,
                                         .http2 = true,
                                         .deadline = mono_add(clock_mono(), CONNECT_MS),
                                         .server_name = host };
    connection->tcp = tcp_dial(connection->worker->loop, to, &options);
}

/* Starts connecting to the target. If the target is invalid, the result is already retired. */
static struct connection *new_connection(struct worker *worker, const struct grpc_request *request)
{
    struct connection *connection = MEM_NEW(struct connection);
    struct str host = request->target, port = STR_EMPTY;
    size_t colon = str_rfind_byte(request->target, ':');
    uint64_t port_number = 0;
    connection->worker = worker;
    connection->next = worker->connections;
    worker->connections = connection;
    buf_str(&connection->target, request->target);
    buf_str(&connection->authority, authority_of(request));
    connection->keepalive = (struct loop_timer){ .fire = on_keepalive, .arg = connection };
    connection->tls = request->tls ? tls_client_retain(request->tls) : NULL;

    if (colon != STR_NPOS) {
        host = str_trim_set(str_sub(request->target, 0, colon), STR("[]"));
        port = str_from(request->target, colon + 1);
    }

    if (!num_parse_u64(port, 10, &port_number) || port_number == 0 || port_number > UINT16_MAX) {
        connection->retired = true;
        err_set(&connection->failure, ERR_INVALID, "\"%.*s\" is no address with a port",
                STR_ARG(request->target));
        return connection;
    }
    connect_to(connection, &(struct dial_target){ .dns = worker->dns,
                                                  .host = host,
                                                  .address.port = (uint16_t)port_number });
    return connection;
}

static void free_connection(struct connection *connection)
{
    tcp_free(connection->tcp);
    if (connection->session)
        nghttp2_session_del(connection->session);
    if (connection->tls)
        tls_client_release(connection->tls);
    buf_deinit(&connection->target);
    buf_deinit(&connection->authority);
    mem_free(connection);
}

/* Frees the connections that cannot be reused, or all of them. No call may be running. */
static void free_connections(struct worker *worker, bool all)
{
    for (struct connection **link = &worker->connections; *link;) {
        struct connection *connection = *link;
        loop_timer_stop(worker->loop, &connection->keepalive);
        if (all || connection->retired || !connection->open ||
            connection->used_at.ms + IDLE_CONNECTION_MS < clock_mono().ms) {
            *link = connection->next;
            free_connection(connection);
        } else {
            link = &connection->next;
        }
    }
}

static struct connection *find_reusable_connection(struct worker *worker,
                                                   const struct grpc_request *request)
{
    struct connection *connection = worker->connections;
    while (connection && (connection->retired || connection->tls != request->tls ||
                          !str_eq(buf_view(&connection->target), request->target) ||
                          !str_eq(buf_view(&connection->authority), authority_of(request))))
        connection = connection->next;
    return connection;
}

/* Chooses the connection of a call. A connection that is not open yet submits its calls when it
 * opens. */
static void assign_connection(struct client_call *call, bool may_reuse)
{
    struct connection *connection =
        may_reuse ? find_reusable_connection(call->worker, call->request) : NULL;
    call->reuses_connection = connection && connection->open;
    call->connection = connection ? connection : new_connection(call->worker, call->request);
    call->connection->used_at = clock_mono();
    if (call->connection->retired) {
        fail_call(call, &call->connection->failure);
    } else if (call->reuses_connection) {
        submit_request(call);
        flush_session(call->connection);
    }
}

/* ---- Batches ---- */

static void on_timeout(void *arg)
{
    struct client_call *call = arg;
    struct connection *connection =
        call->connection && call->connection->open ? call->connection : NULL;
    struct err why;
    if (connection)
        nghttp2_submit_rst_stream(connection->session, NGHTTP2_FLAG_NONE, call->stream_id,
                                  NGHTTP2_CANCEL);
    if (call->connection && !call->has_response)
        dial_report_failure(tcp_remote(call->connection->tcp));
    err_set(&why, ERR_TIMEOUT, "context deadline exceeded");

    /* Fail the call first, because closing the stream would report a different error. */
    fail_call(call, &why);
    if (connection)
        flush_session(connection);
}

static void poll_stop(void *arg)
{
    struct worker *worker = arg;
    if ((worker->stop && atomic_load(worker->stop)) || query_context_is_done())
        loop_stop(worker->loop);
}

/* Takes an idle worker or creates one, and drops the connections that were closed while it was
 * idle. */
static struct worker *acquire_worker(struct grpc_client *client)
{
    mutex_lock(&client->lock);
    struct worker *worker = client->idle_workers;
    if (worker)
        client->idle_workers = worker->next;
    mutex_unlock(&client->lock);

    if (!worker) {
        worker = MEM_NEW(struct worker);
        worker->loop = loop_new("grpc-client");
        worker->dns = dns_new(worker->loop, DNS_POOL_GENERAL);
        worker->observer = &client->observer;
    }

    loop_run_once(worker->loop, /*timeout_ms=*/0);
    free_connections(worker, /*all=*/false);
    return worker;
}

static void init_call(struct worker *worker, struct client_call *call, struct grpc_request *request)
{
    *call = (struct client_call){ .request = request,
                                  .worker = worker,
                                  .next = worker->calls,
                                  .timer = { .fire = on_timeout, .arg = call },
                                  .idle_timer = { .fire = on_timeout, .arg = call } };
    worker->calls = call;
    call->watch = stopwatch_start();
    if (worker->observer->started)
        worker->observer->started(worker->observer->arg, request->method);

    /* The message prefix: not compressed, and the length. */
    buf_byte(&call->body, 0);
    buf_be32(&call->body, u32_from_size(request->message.n));
    buf_str(&call->body, request->message);
    request->status = -1;
    request->ok = false;
    if (request->timeout_ms)
        loop_timer_in(worker->loop, &call->timer, request->timeout_ms);
    if (request->idle_timeout_ms)
        loop_timer_in(worker->loop, &call->idle_timer, request->idle_timeout_ms);
}

bool grpc_request_all(struct grpc_client *client, struct grpc_request *requests, size_t count,
                      const _Atomic bool *stop)
{
    struct worker *worker = acquire_worker(client);
    struct client_call *calls = mem_alloc_array(count, sizeof *calls);
    struct loop_timer poll = { .fire = poll_stop, .arg = worker };
    struct err stopped = { 0 };
    worker->unfinished_count = count;
    worker->stop = stop;

    for (size_t i = 0; i < count; i++)
        init_call(worker, &calls[i], &requests[i]);
    for (size_t i = 0; i < count; i++)
        assign_connection(&calls[i], /*may_reuse=*/true);
    loop_timer_every(worker->loop, &poll, STOP_POLL_MS);
    if (worker->unfinished_count) {
        query_context_begin_wait();
        loop_run(worker->loop);
        query_context_end_wait();
    }
    loop_timer_stop(worker->loop, &poll);
    bool ended = worker->unfinished_count == 0;
    /* Cancel the calls that are still running. fail_call() ignores those that have ended. */
    err_set(&stopped, ERR_CANCELLED, "stopped");

    for (size_t i = 0; i < count; i++) {
        fail_call(&calls[i], &stopped);
        buf_deinit(&calls[i].body);
        buf_deinit(&calls[i].status_text);
    }

    worker->calls = NULL;
    free_connections(worker, /*all=*/false);
    mem_free(calls);
    mutex_lock(&client->lock);
    worker->next = client->idle_workers;
    client->idle_workers = worker;
    mutex_unlock(&client->lock);
    return ended;
}

struct grpc_client *grpc_client_new(void)
{
    struct grpc_client *client = MEM_NEW(struct grpc_client);
    mutex_init(&client->lock);
    return client;
}

void grpc_client_observe(struct grpc_client *client, struct grpc_observer observer)
{
    client->observer = observer;
}

void grpc_client_free(struct grpc_client *client)
{
    if (!client)
        return;
    while (client->idle_workers) {
        struct worker *worker = client->idle_workers;
        client->idle_workers = worker->next;
        free_connections(worker, /*all=*/true);
        dns_free(worker->dns);
        loop_run_once(worker->loop, /*timeout_ms=*/0);
        loop_free(worker->loop);
        mem_free(worker);
    }

    mutex_deinit(&client->lock);
    mem_free(client);
}
