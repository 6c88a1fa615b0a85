/* Implements the gRPC client with a pool of workers, each an event loop with its own connections.
 *
 * A caller borrows a free worker and runs its loop until the calls finish. The loop does not run in
 * between, so pings and closed connections are noticed only on the next use. If a reused connection
 * closes before any response data arrives, the request is therefore retried once on a new
 * connection.
 *
 * The keepalive probe is an empty SETTINGS frame, which a server must acknowledge (RFC 9113, section
 * 6.5.3). PING is not used because gRPC servers by default close a connection that sends it more
 * often than every five minutes, which would abort slow queries. */
#include "io/grpc/grpc_client.h"

#include "base/bytes.h"
#include "base/lock.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/stopwatch.h"
#include "base/url/ip.h"
#include "base/url/url.h"
#include "io/grpc/grpc_server.h"
#include "io/net/dns.h"
#include "io/net/tcp.h"
#include "io/os/clock_io.h"

#include <nghttp2/nghttp2.h>
#include <stdio.h>
#include <string.h>

#define FRAME_HEAD_BYTES   5
#define RESPONSE_BYTES_MAX ((size_t)8 << 30)
#define WINDOW_BYTES       (16 << 20)
#define SOCKET_BYTES_MAX   ((size_t)1 << 20)
#define CONNECT_MS         10000
#define KEPT_MS            60000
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
    mono_ms used;
    struct loop_timer keepalive; /* Runs only during a batch. */
    bool is_probed;              /* No data has arrived since the last keepalive probe. */

    /* A connection that is `over` accepts no more requests and is freed at the end of the batch. */
    bool open, over;
    struct err why;
};
struct worker {
    struct worker *next;
    const struct grpc_observer *observer;
    struct loop *loop;
    struct dns *dns;
    struct connection *connections;
    struct client_call *calls; /* The calls of the current batch. */
    size_t left;
    bool (*should_stop)(const void *arg);
    const void *stop_arg;
};
struct grpc_client {
    struct mutex lock; /* guards free. Rank: 1 */
    struct worker *free;
    struct grpc_observer observer;
};

struct client_call {
    struct grpc_request *q;
    struct worker *worker;
    struct connection *connection; /* NULL: none yet, or it has ended */
    struct client_call *next;
    struct loop_timer timer, idle_timer;
    struct buf body, text;
    size_t sent;
    int32_t id;
    int64_t http_status;
    struct stopwatch watch;

    /* reused means that the connection existed before the call, and received means that response
     * data has arrived. */
    bool ended, reused, received;
};

bool grpc_next(struct str *rest, struct str *message)
{
    if (rest->n < FRAME_HEAD_BYTES || rest->p[0] ||
        get_be32(rest->p + 1) > rest->n - FRAME_HEAD_BYTES)
        return false;
    *message = str_sub(*rest, FRAME_HEAD_BYTES, get_be32(rest->p + 1));
    *rest = str_from(*rest, FRAME_HEAD_BYTES + message->n);
    return true;
}

/* ---- Completing calls ---- */

static enum err_code code_of(int status)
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
static int status_of(const struct grpc_request *q)
{
    if (q->ok || q->status > GRPC_OK)
        return q->status;

    static const uint8_t statuses[ERR_CANCELLED + 1] = { [ERR_TIMEOUT] = GRPC_DEADLINE_EXCEEDED,
                                                         [ERR_CANCELLED] = GRPC_CANCELLED,
                                                         [ERR_LIMIT] = GRPC_RESOURCE_EXHAUSTED,
                                                         [ERR_UNAVAILABLE] = GRPC_UNAVAILABLE };
    return statuses[q->err.code] ? statuses[q->err.code] : GRPC_INTERNAL;
}

static void finish_call(struct client_call *a)
{
    const struct grpc_observer *observer = a->worker->observer;
    if (a->ended)
        return;
    if (observer->ended)
        observer->ended(observer->arg, a->q->method, status_of(a->q), stopwatch_seconds(a->watch));

    a->ended = true;
    a->connection = NULL;
    loop_timer_stop(a->worker->loop, &a->timer);
    loop_timer_stop(a->worker->loop, &a->idle_timer);
    if (--a->worker->left == 0)
        loop_stop(a->worker->loop);
}

/* Fails the call. Its stream may still reference it, so the connection must not outlive this batch.
 */
static void fail(struct client_call *a, const struct err *why)
{
    if (a->ended)
        return;
    if (a->connection)
        a->connection->over = true;
    a->q->err = *why;
    finish_call(a);
}

static bool is_whole(struct str messages)
{
    struct str one;
    while (grpc_next(&messages, &one))
        continue;
    return messages.n == 0;
}

static void on_response(struct client_call *a)
{
    struct grpc_request *q = a->q;
    struct buf plain = { 0 };
    struct err ignored;
    q->ok = q->status == GRPC_OK;
    (void)!http_path_unescape(&plain, buf_view(&a->text), &ignored);
    if (q->status < 0)
        err_set(&q->err, ERR_UNAVAILABLE, "the response has HTTP status %d and no gRPC status",
                (int)a->http_status);
    else if (!q->ok)
        err_set(&q->err, code_of(q->status), "rpc error: code %d: %.*s", q->status,
                STR_ARG(buf_view(&plain)));
    else if (!is_whole(buf_view(&q->messages)))
        q->ok = err_set(&q->err, ERR_IO, "the response contains a truncated or compressed message");
    buf_deinit(&plain);
    finish_call(a);
}

/* ---- HTTP/2 ---- */

static ssize_t read_body(nghttp2_session *session, int32_t id, uint8_t *into, size_t n,
                         uint32_t *flags, nghttp2_data_source *source, void *arg)
{
    struct client_call *a = source->ptr;
    (void)session;
    (void)id;
    (void)arg;
    size_t left = a->body.n - a->sent;
    n = n < left ? n : left;
    memcpy(into, a->body.p + a->sent, n);
    a->sent += n;
    if (n == left)
        *flags |= NGHTTP2_DATA_FLAG_EOF;
    return (ssize_t)n;
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name,
                     size_t name_n, const uint8_t *value, size_t value_n, uint8_t flags, void *arg)
{
    struct client_call *a = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
    struct str key = str_of((const char *)name, name_n),
               text = str_of((const char *)value, value_n);
    int64_t status;
    (void)flags;
    (void)arg;
    if (!a)
        return 0;

    a->received = true;
    if (str_eq(key, STR(":status")) && !num_parse_i64(text, 10, &a->http_status))
        a->http_status = 0;
    if (str_eq(key, STR("grpc-status")))
        a->q->status = num_parse_i64(text, 10, &status) && status >= 0 && status < 100
                           ? (int)status
                           : GRPC_UNKNOWN;
    if (str_eq(key, STR("grpc-message")))
        buf_str(&a->text, text);
    return 0;
}

static int on_data(nghttp2_session *session, uint8_t flags, int32_t id, const uint8_t *bytes,
                   size_t n, void *arg)
{
    struct client_call *a = nghttp2_session_get_stream_user_data(session, id);
    (void)flags;
    (void)arg;
    if (!a || a->ended)
        return 0;

    size_t max = a->q->bytes_max ? a->q->bytes_max : RESPONSE_BYTES_MAX;
    if (a->q->messages.n + n > max) {
        nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, id, NGHTTP2_CANCEL);
        struct err why;
        err_set(&why, ERR_LIMIT, "the response is longer than %zu bytes", max);
        fail(a, &why);
        return 0;
    }

    buf_append(&a->q->messages, bytes, n);
    if (a->q->silence_ms)
        loop_timer_in(a->worker->loop, &a->idle_timer, a->q->silence_ms);
    return 0;
}

static int on_stream_close(nghttp2_session *session, int32_t id, uint32_t code, void *arg)
{
    struct client_call *a = nghttp2_session_get_stream_user_data(session, id);
    (void)arg;
    if (!a || a->ended)
        return 0;
    if (code == NGHTTP2_NO_ERROR || a->q->status >= 0) {
        on_response(a);
    } else {
        struct err why;
        err_set(&why, ERR_UNAVAILABLE, "the stream was reset: %s", nghttp2_http2_strerror(code));
        fail(a, &why);
    }
    return 0;
}

static int on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
    struct connection *c = arg;
    (void)session;
    if (frame->hd.type == NGHTTP2_GOAWAY)
        c->over = true;
    return 0;
}

static void make_session(struct connection *c)
{
    nghttp2_session_callbacks *calls;
    const nghttp2_settings_entry settings[] = {
        { NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, WINDOW_BYTES }, { NGHTTP2_SETTINGS_ENABLE_PUSH, 0 }
    };
    int failed = nghttp2_session_callbacks_new(&calls);
    ASSERT(!failed);
    nghttp2_session_callbacks_set_on_header_callback(calls, on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(calls, on_data);
    nghttp2_session_callbacks_set_on_stream_close_callback(calls, on_stream_close);
    nghttp2_session_callbacks_set_on_frame_recv_callback(calls, on_frame);
    failed = nghttp2_session_client_new(&c->session, calls, c);
    ASSERT(!failed);
    nghttp2_session_callbacks_del(calls);
    nghttp2_submit_settings(c->session, NGHTTP2_FLAG_NONE, settings, ARRAY_LEN(settings));
    nghttp2_session_set_local_window_size(c->session, NGHTTP2_FLAG_NONE, 0, WINDOW_BYTES);
}

/* ---- connections ---- */

static void begin_call(struct client_call *a, bool may_reuse);

/* Handles a connection failure by failing or retrying each of its calls. */
static void fail_connection(struct connection *c, const struct err *why)
{
    c->over = true;
    c->why = *why;
    for (struct client_call *a = c->worker->calls; a; a = a->next) {
        if (a->connection != c || a->ended)
            continue;
        a->connection = NULL;
        if (a->reused && !a->received)
            begin_call(a, false);
        else
            fail(a, why);
    }
}

static void flush_session(struct connection *c)
{
    while (c->open && tcp_write_queued(c->tcp) < SOCKET_BYTES_MAX) {
        const uint8_t *bytes;
        ssize_t n = nghttp2_session_mem_send(c->session, &bytes);
        if (n <= 0 || !tcp_write(c->tcp, str_of((const char *)bytes, (size_t)n)))
            return; /* The closed callback reports the failure. */
    }
}

static bool has_calls(const struct connection *c)
{
    const struct client_call *a = c->worker->calls;
    while (a && a->connection != c)
        a = a->next;
    return a != NULL;
}

/* Starts a new period in which the server may be silent. */
static void reset_keepalive(struct connection *c)
{
    c->is_probed = false;
    loop_timer_in(c->worker->loop, &c->keepalive, KEEPALIVE_IDLE_MS);
}

/* Probes a silent connection, or fails its calls if the previous probe had no response. They are not
 * retried, because a new connection to a suspended server would be accepted and hang as well. */
static void on_keepalive(void *arg)
{
    struct connection *c = arg;
    if (!c->open || !has_calls(c))
        return;

    if (!c->is_probed) {
        c->is_probed = true;
        loop_timer_in(c->worker->loop, &c->keepalive, KEEPALIVE_TIMEOUT_MS);
        nghttp2_submit_settings(c->session, NGHTTP2_FLAG_NONE, NULL, 0);
        flush_session(c);
        return;
    }

    struct err why;
    err_set(&why, ERR_UNAVAILABLE, "the server did not respond to a keepalive probe");
    dial_report_failure(tcp_remote(c->tcp));
    for (struct client_call *a = c->worker->calls; a; a = a->next)
        if (a->connection == c)
            fail(a, &why);
}

static struct str authority_of(const struct grpc_request *q)
{
    return q->authority.n ? q->authority : q->target;
}

static nghttp2_nv header(const char *name, struct str value)
{
    return (nghttp2_nv){ (uint8_t *)(uintptr_t)name, (uint8_t *)(uintptr_t)value.p, strlen(name),
                         value.n, NGHTTP2_NV_FLAG_NONE };
}

static void submit(struct client_call *a)
{
    struct connection *c = a->connection;
    char timeout[24];
    int n = snprintf(timeout, sizeof timeout, "%lldm",
                     (long long)(a->q->timeout_ms < 99999999 ? a->q->timeout_ms : 99999999));
    const nghttp2_nv v[] = {
        header(":method", STR("POST")),
        header(":scheme", a->q->tls ? STR("https") : STR("http")),
        header(":path", a->q->method),
        header(":authority", authority_of(a->q)),
        header("content-type", STR("application/grpc")),
        header("te", STR("trailers")),
        header("user-agent", STR("tocsin")),
        header("grpc-timeout", str_of(timeout, (size_t)n)),
    };
    const nghttp2_data_provider data = { .source = { .ptr = a }, .read_callback = read_body };
    a->sent = 0;
    reset_keepalive(c);
    a->id = nghttp2_submit_request(c->session, NULL, v, ARRAY_LEN(v) - (a->q->timeout_ms ? 0 : 1),
                                   &data, a);

    if (a->id < 0) {
        struct err why;
        err_set(&why, ERR_UNAVAILABLE, "%s", nghttp2_strerror(a->id));
        c->over = true;
        fail(a, &why);
    }
}

static void on_opened(void *arg)
{
    struct connection *c = arg;
    c->open = true;
    tcp_set_deadline(c->tcp, MONO_NEVER);
    make_session(c);
    for (struct client_call *a = c->worker->calls; a; a = a->next)
        if (a->connection == c && !a->ended)
            submit(a);
    flush_session(c);
}

static void on_bytes(void *arg, struct str bytes)
{
    struct connection *c = arg;
    ssize_t n = nghttp2_session_mem_recv(c->session, (const uint8_t *)bytes.p, bytes.n);
    if (n < 0) {
        struct err why;
        err_set(&why, ERR_UNAVAILABLE, "the server does not support HTTP/2: %s",
                nghttp2_strerror((int)n));
        c->open = false;
        fail_connection(c, &why);
        return;
    }
    reset_keepalive(c);
    flush_session(c);
}

static void on_drained(void *arg)
{
    flush_session(arg);
}

static void on_closed(void *arg, const struct err *why)
{
    struct connection *c = arg;
    struct err text = *why;
    c->open = false;
    if (text.code == ERR_NONE)
        err_set(&text, ERR_UNAVAILABLE, "the connection was closed");
    text.code = ERR_UNAVAILABLE;
    fail_connection(c, &text);
}

static void connect_to(struct connection *c, const struct dial_target *to)
{
    struct str host, port;
    const char *why;
    if (!host_port_split(buf_view(&c->authority), &host, &port, &why))
        host = buf_view(&c->authority);
    const struct tcp_options o = { .events = { on_opened, on_bytes, on_closed, on_drained },
                                   .arg = c,
                                   .tls = c->tls,
                                   .http2 = true,
                                   .deadline = mono_add(clock_mono(), CONNECT_MS),
                                   .server_name = host };
    c->tcp = tcp_dial(c->worker->loop, to, &o);
}

static struct connection *new_connection(struct worker *l, const struct grpc_request *q)
{
    struct connection *c = MEM_NEW(struct connection);
    struct str host = q->target, port = STR_EMPTY;
    size_t colon = str_rfind_byte(q->target, ':');
    uint64_t number = 0;
    c->worker = l;
    c->next = l->connections;
    l->connections = c;
    buf_str(&c->target, q->target);
    buf_str(&c->authority, authority_of(q));
    c->keepalive = (struct loop_timer){ .fire = on_keepalive, .arg = c };
    c->tls = q->tls ? tls_client_retain(q->tls) : NULL;

    if (colon != STR_NPOS) {
        host = str_trim_set(str_sub(q->target, 0, colon), STR("[]"));
        port = str_from(q->target, colon + 1);
    }

    if (!num_parse_u64(port, 10, &number) || number == 0 || number > 65535)
        c->over = !err_set(&c->why, ERR_INVALID, "\"%.*s\" is no address with a port",
                           STR_ARG(q->target));
    else
        connect_to(c, &(struct dial_target){
                          .dns = l->dns, .host = host, .address.port = (uint16_t)number });
    return c;
}

static void free_connection(struct connection *c)
{
    tcp_free(c->tcp);
    if (c->session)
        nghttp2_session_del(c->session);
    if (c->tls)
        tls_client_release(c->tls);
    buf_deinit(&c->target);
    buf_deinit(&c->authority);
    mem_free(c);
}

/* Frees the connections that cannot be reused, or all of them. No call may be running. */
static void free_connections(struct worker *l, bool all)
{
    for (struct connection **at = &l->connections, *c; (c = *at) != NULL;) {
        loop_timer_stop(l->loop, &c->keepalive);
        if (all || c->over || !c->open || c->used.ms + KEPT_MS < clock_mono().ms) {
            *at = c->next;
            free_connection(c);
        } else {
            at = &c->next;
        }
    }
}

static struct connection *find_reusable_connection(struct worker *l, const struct grpc_request *q)
{
    struct connection *c = l->connections;
    while (c && (c->over || c->tls != q->tls || !str_eq(buf_view(&c->target), q->target) ||
                 !str_eq(buf_view(&c->authority), authority_of(q))))
        c = c->next;
    return c;
}

static void begin_call(struct client_call *a, bool may_reuse)
{
    struct connection *c = may_reuse ? find_reusable_connection(a->worker, a->q) : NULL;
    a->reused = c && c->open;
    a->connection = c ? c : new_connection(a->worker, a->q);
    a->connection->used = clock_mono();
    if (a->connection->over) {
        fail(a, &a->connection->why);
    } else if (a->reused) {
        submit(a);
        flush_session(a->connection);
    }
}

/* ---- Batches ---- */

static void timed_out(void *arg)
{
    struct client_call *a = arg;
    struct connection *c = a->connection && a->connection->open ? a->connection : NULL;
    struct err why;
    if (c)
        nghttp2_submit_rst_stream(c->session, NGHTTP2_FLAG_NONE, a->id, NGHTTP2_CANCEL);
    if (a->connection && !a->received)
        dial_report_failure(tcp_remote(a->connection->tcp));
    err_set(&why, ERR_TIMEOUT, "context deadline exceeded");

    /* Fail the call first, because closing the stream would report a different error. */
    fail(a, &why);
    if (c)
        flush_session(c);
}

static void poll_stop(void *arg)
{
    struct worker *l = arg;
    if (l->should_stop(l->stop_arg))
        loop_stop(l->loop);
}

static struct worker *acquire_worker(struct grpc_client *c)
{
    mutex_lock(&c->lock);
    struct worker *l = c->free;
    if (l)
        c->free = l->next;
    mutex_unlock(&c->lock);

    if (!l) {
        l = MEM_NEW(struct worker);
        l->loop = loop_new("grpc-client");
        l->dns = dns_new(l->loop, DNS_POOL_GENERAL);
        l->observer = &c->observer;
    }

    loop_run_once(l->loop, 0);
    free_connections(l, false);
    return l;
}

static void start_call(struct worker *l, struct client_call *a, struct grpc_request *q)
{
    *a = (struct client_call){ .q = q,
                               .worker = l,
                               .next = l->calls,
                               .timer = { .fire = timed_out, .arg = a },
                               .idle_timer = { .fire = timed_out, .arg = a } };
    l->calls = a;
    a->watch = stopwatch_start();
    if (l->observer->started)
        l->observer->started(l->observer->arg, q->method);

    buf_byte(&a->body, 0);
    buf_be32(&a->body, u32_from_size(q->message.n));
    buf_str(&a->body, q->message);
    q->status = -1;
    q->ok = false;
    if (q->timeout_ms)
        loop_timer_in(l->loop, &a->timer, q->timeout_ms);
    if (q->silence_ms)
        loop_timer_in(l->loop, &a->idle_timer, q->silence_ms);
}

bool grpc_request_until(struct grpc_client *c, struct grpc_request *v, size_t n,
                        bool (*should_stop)(const void *arg), const void *arg)
{
    struct worker *l = acquire_worker(c);
    struct client_call *calls = mem_alloc_array(n, sizeof *calls);
    struct loop_timer poll = { .fire = poll_stop, .arg = l };
    struct err stopped = { 0 };
    l->left = n;
    l->should_stop = should_stop;
    l->stop_arg = arg;

    for (size_t i = 0; i < n; i++)
        start_call(l, &calls[i], &v[i]);
    for (size_t i = 0; i < n; i++)
        begin_call(&calls[i], true);
    if (should_stop)
        loop_timer_every(l->loop, &poll, STOP_POLL_MS);
    if (l->left)
        loop_run(l->loop);
    loop_timer_stop(l->loop, &poll);
    bool ended = l->left == 0;
    err_set(&stopped, ERR_CANCELLED, "stopped");

    for (size_t i = 0; i < n; i++) {
        fail(&calls[i], &stopped);
        buf_deinit(&calls[i].body);
        buf_deinit(&calls[i].text);
    }

    l->calls = NULL;
    free_connections(l, false);
    mem_free(calls);
    mutex_lock(&c->lock);
    l->next = c->free;
    c->free = l;
    mutex_unlock(&c->lock);
    return ended;
}

static bool is_set(const void *flag)
{
    return atomic_load((const _Atomic bool *)flag);
}

bool grpc_request_all(struct grpc_client *c, struct grpc_request *v, size_t n,
                      const _Atomic bool *stop)
{
    return grpc_request_until(c, v, n, stop ? is_set : NULL, stop);
}

struct grpc_client *grpc_client_new(void)
{
    struct grpc_client *c = MEM_NEW(struct grpc_client);
    mutex_init(&c->lock);
    return c;
}

void grpc_client_observe(struct grpc_client *c, struct grpc_observer observer)
{
    c->observer = observer;
}

void grpc_client_free(struct grpc_client *c)
{
    if (!c)
        return;
    while (c->free) {
        struct worker *l = c->free;
        c->free = l->next;
        free_connections(l, true);
        dns_free(l->dns);
        loop_run_once(l->loop, 0);
        loop_free(l->loop);
        mem_free(l);
    }

    mutex_deinit(&c->lock);
    mem_free(c);
}
