/* GC1  A line is a loop with its connections: an asker takes a free one. Between questions nobody runs the loop: what a server did
 *      meanwhile (pings, a close) is seen when the line is taken again.
 * GC2  A kept connection that ends before anything of an answer came says nothing of the server: the question is asked once more, on a
 *      new one. */
#include "io/grpc/grpc_client.h"

#include "base/bytes.h"
#include "base/lock.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/url/url.h"
#include "io/grpc/grpc_server.h"
#include "io/net/dns.h"
#include "io/net/tcp.h"
#include "io/os/clock_io.h"

#include <nghttp2/nghttp2.h>
#include <stdio.h>
#include <string.h>

#define FRAME_HEAD_BYTES 5
#define ANSWER_BYTES_MAX ((size_t)8 << 30)
#define WINDOW_BYTES     (16 << 20)
#define SOCKET_BYTES_MAX ((size_t)1 << 20)
#define CONNECT_MS       10000
#define KEPT_MS          60000
#define STOP_POLL_MS     50

struct line;
struct connection {
    struct line *line;
    struct connection *next;
    struct buf target;
    struct tls_client *tls;
    struct tcp *tcp; /* NULL while the name is looked up */
    nghttp2_session *session;
    struct dns_lookup *lookup;
    mono_ms used;
    bool open, over; /* over: takes no more questions; freed at the end of the run */
    struct err why;
};
struct line {
    struct line *next;
    struct loop *loop;
    struct dns *dns;
    struct connection *connections;
    struct grpc_asking *asking; /* of this run */
    size_t left;
    const _Atomic bool *stop;
};
struct grpc_client {
    struct lock lock; /* guards free. Rank: 1 */
    struct line *free;
};

struct grpc_asking {
    struct grpc_ask *q;
    struct line *line;
    struct connection *connection; /* NULL: none yet, or it has ended */
    struct grpc_asking *next;
    struct loop_timer timer, silence;
    struct buf body, text;
    size_t sent;
    int32_t id;
    int64_t http_status;
    bool ended, kept,
        heard; /* kept: on a connection that was there before; heard: something came */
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

/* ---- the end of a question ---- */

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

static void end(struct grpc_asking *a)
{
    if (a->ended)
        return;
    a->ended = true;
    a->connection = NULL;
    loop_timer_stop(a->line->loop, &a->timer);
    loop_timer_stop(a->line->loop, &a->silence);
    if (--a->line->left == 0)
        loop_stop(a->line->loop);
}

/* Its stream may still be there, and knows it: the connection does not outlive this run. */
static void fail(struct grpc_asking *a, const struct err *why)
{
    if (a->ended)
        return;
    if (a->connection)
        a->connection->over = true;
    a->q->err = *why;
    end(a);
}

static bool is_whole(struct str messages)
{
    struct str one;
    while (grpc_next(&messages, &one))
        continue;
    return messages.n == 0;
}

static void answered(struct grpc_asking *a)
{
    struct grpc_ask *q = a->q;
    struct buf plain = { 0 };
    struct err ignored;
    q->ok = q->status == GRPC_OK;
    (void)!http_path_unescape(&plain, buf_view(&a->text), &ignored);
    if (q->status < 0)
        err_set(&q->err, ERR_UNAVAILABLE, "an answer of HTTP status %d without a gRPC status",
                (int)a->http_status);
    else if (!q->ok)
        err_set(&q->err, code_of(q->status), "rpc error: code %d: %.*s", q->status,
                STR_ARG(buf_view(&plain)));
    else if (!is_whole(buf_view(&q->messages)))
        q->ok = err_set(&q->err, ERR_IO, "the answer has a message that is cut or compressed");
    buf_deinit(&plain);
    end(a);
}

/* ---- HTTP/2 ---- */

static ssize_t read_body(nghttp2_session *session, int32_t id, uint8_t *into, size_t n,
                         uint32_t *flags, nghttp2_data_source *source, void *arg)
{
    struct grpc_asking *a = source->ptr;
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
    struct grpc_asking *a = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
    struct str key = str_of((const char *)name, name_n),
               text = str_of((const char *)value, value_n);
    int64_t status;
    (void)flags;
    (void)arg;
    if (!a)
        return 0;
    a->heard = true;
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
    struct grpc_asking *a = nghttp2_session_get_stream_user_data(session, id);
    (void)flags;
    (void)arg;
    if (!a || a->ended)
        return 0;
    size_t max = a->q->bytes_max ? a->q->bytes_max : ANSWER_BYTES_MAX;
    if (a->q->messages.n + n > max) {
        nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, id, NGHTTP2_CANCEL);
        struct err why;
        err_set(&why, ERR_LIMIT, "the answer is longer than %zu bytes", max);
        fail(a, &why);
        return 0;
    }
    buf_append(&a->q->messages, bytes, n);
    if (a->q->silence_ms)
        loop_timer_in(a->line->loop, &a->silence, a->q->silence_ms);
    return 0;
}

static int on_stream_close(nghttp2_session *session, int32_t id, uint32_t code, void *arg)
{
    struct grpc_asking *a = nghttp2_session_get_stream_user_data(session, id);
    (void)arg;
    if (!a || a->ended)
        return 0;
    if (code == NGHTTP2_NO_ERROR || a->q->status >= 0) {
        answered(a);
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

static void begin(struct grpc_asking *a, bool may_keep);

/* Its questions fail, or are asked again on another connection. */
static void broken(struct connection *c, const struct err *why)
{
    c->over = true;
    c->why = *why;
    for (struct grpc_asking *a = c->line->asking; a; a = a->next) {
        if (a->connection != c || a->ended)
            continue;
        a->connection = NULL;
        if (a->kept && !a->heard)
            begin(a, false);
        else
            fail(a, why);
    }
}

static void pump(struct connection *c)
{
    while (c->open && tcp_write_queued(c->tcp) < SOCKET_BYTES_MAX) {
        const uint8_t *bytes;
        ssize_t n = nghttp2_session_mem_send(c->session, &bytes);
        if (n <= 0 || !tcp_write(c->tcp, str_of((const char *)bytes, (size_t)n)))
            return; /* the end of a connection is told */
    }
}

static nghttp2_nv header(const char *name, struct str value)
{
    return (nghttp2_nv){ (uint8_t *)(uintptr_t)name, (uint8_t *)(uintptr_t)value.p, strlen(name),
                         value.n, NGHTTP2_NV_FLAG_NONE };
}

static void submit(struct grpc_asking *a)
{
    struct connection *c = a->connection;
    char timeout[24];
    int n = snprintf(timeout, sizeof timeout, "%lldm",
                     (long long)(a->q->timeout_ms < 99999999 ? a->q->timeout_ms : 99999999));
    const nghttp2_nv v[] = {
        header(":method", STR("POST")),
        header(":scheme", a->q->tls ? STR("https") : STR("http")),
        header(":path", a->q->method),
        header(":authority", a->q->target),
        header("content-type", STR("application/grpc")),
        header("te", STR("trailers")),
        header("user-agent", STR("tocsin")),
        header("grpc-timeout", str_of(timeout, (size_t)n)),
    };
    const nghttp2_data_provider data = { .source = { .ptr = a }, .read_callback = read_body };
    a->sent = 0;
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
    for (struct grpc_asking *a = c->line->asking; a; a = a->next)
        if (a->connection == c && !a->ended)
            submit(a);
    pump(c);
}

static void on_bytes(void *arg, struct str bytes)
{
    struct connection *c = arg;
    ssize_t n = nghttp2_session_mem_recv(c->session, (const uint8_t *)bytes.p, bytes.n);
    if (n < 0) {
        struct err why;
        err_set(&why, ERR_UNAVAILABLE, "it does not speak HTTP/2: %s", nghttp2_strerror((int)n));
        c->open = false;
        broken(c, &why);
        return;
    }
    pump(c);
}

static void on_drained(void *arg)
{
    pump(arg);
}

static void on_closed(void *arg, const struct err *why)
{
    struct connection *c = arg;
    struct err text = *why;
    c->open = false;
    if (text.code == ERR_NONE)
        err_set(&text, ERR_UNAVAILABLE, "the connection was closed");
    text.code = ERR_UNAVAILABLE;
    broken(c, &text);
}

static void connect_to(struct connection *c, const struct addr *to)
{
    struct str host = buf_view(&c->target);
    size_t colon = str_rfind_byte(host, ':');
    host = str_trim_set(str_sub(host, 0, colon), STR("[]"));
    const struct tcp_options o = { .events = { on_opened, on_bytes, on_closed, on_drained },
                                   .arg = c,
                                   .tls = c->tls,
                                   .http2 = true,
                                   .deadline = mono_add(clock_mono(), CONNECT_MS),
                                   .server_name = host };
    c->tcp = tcp_connect(c->line->loop, to, &o);
}

static void found(void *arg, const struct addr *addrs, size_t n, const struct err *err)
{
    struct connection *c = arg;
    struct err why = { 0 };
    c->lookup = NULL;
    if (n) {
        connect_to(c, &addrs[0]);
        return;
    }
    why = *err;
    why.code = ERR_UNAVAILABLE;
    broken(c, &why);
}

static struct connection *new_connection(struct line *l, const struct grpc_ask *q)
{
    struct connection *c = MEM_NEW(struct connection);
    struct str host = q->target, port = STR_EMPTY;
    size_t colon = str_rfind_byte(q->target, ':');
    uint64_t number = 0;
    c->line = l;
    c->next = l->connections;
    l->connections = c;
    buf_str(&c->target, q->target);
    c->tls = q->tls ? tls_client_retain(q->tls) : NULL;
    if (colon != STR_NPOS) {
        host = str_trim_set(str_sub(q->target, 0, colon), STR("[]"));
        port = str_from(q->target, colon + 1);
    }
    if (!num_parse_u64(port, 10, &number) || number == 0 || number > 65535)
        c->over = !err_set(&c->why, ERR_INVALID, "\"%.*s\" is no address with a port",
                           STR_ARG(q->target));
    else
        c->lookup = dns_resolve(l->dns, host, (uint16_t)number, mono_add(clock_mono(), CONNECT_MS),
                                found, c);
    return c;
}

static void free_connection(struct connection *c)
{
    if (c->lookup)
        dns_cancel(c->lookup);
    tcp_free(c->tcp);
    if (c->session)
        nghttp2_session_del(c->session);
    if (c->tls)
        tls_client_release(c->tls);
    buf_deinit(&c->target);
    mem_free(c);
}

static void free_connections(struct line *l, bool all)
{
    for (struct connection **at = &l->connections, *c; (c = *at) != NULL;) {
        if (all || c->over || !c->open || c->used.ms + KEPT_MS < clock_mono().ms) {
            *at = c->next;
            free_connection(c);
        } else {
            at = &c->next;
        }
    }
}

static struct connection *kept_connection(struct line *l, const struct grpc_ask *q)
{
    struct connection *c = l->connections;
    while (c && (c->over || c->tls != q->tls || !str_eq(buf_view(&c->target), q->target)))
        c = c->next;
    return c;
}

static void begin(struct grpc_asking *a, bool may_keep)
{
    struct connection *c = may_keep ? kept_connection(a->line, a->q) : NULL;
    a->kept = c && c->open;
    a->connection = c ? c : new_connection(a->line, a->q);
    a->connection->used = clock_mono();
    if (a->connection->over) {
        fail(a, &a->connection->why);
    } else if (a->kept) {
        submit(a);
        pump(a->connection);
    }
}

/* ---- a run ---- */

static void timed_out(void *arg)
{
    struct grpc_asking *a = arg;
    struct connection *c = a->connection && a->connection->open ? a->connection : NULL;
    struct err why;
    if (c)
        nghttp2_submit_rst_stream(c->session, NGHTTP2_FLAG_NONE, a->id, NGHTTP2_CANCEL);
    err_set(&why, ERR_TIMEOUT, "context deadline exceeded");
    fail(a, &why); /* before the stream closes, which would be another reason */
    if (c)
        pump(c);
}

static void look(void *arg)
{
    struct line *l = arg;
    if (atomic_load(l->stop))
        loop_stop(l->loop);
}

static struct line *take_line(struct grpc_client *c)
{
    lock_take(&c->lock);
    struct line *l = c->free;
    if (l)
        c->free = l->next;
    lock_give(&c->lock);
    if (!l) {
        l = MEM_NEW(struct line);
        l->loop = loop_new("grpc-client");
        l->dns = dns_new(l->loop);
    }
    loop_turn(l->loop, 0);
    free_connections(l, false);
    return l;
}

static void start(struct line *l, struct grpc_asking *a, struct grpc_ask *q)
{
    *a = (struct grpc_asking){ .q = q,
                               .line = l,
                               .next = l->asking,
                               .timer = { .fire = timed_out, .arg = a },
                               .silence = { .fire = timed_out, .arg = a } };
    l->asking = a;
    buf_byte(&a->body, 0);
    buf_be32(&a->body, u32_from_size(q->message.n));
    buf_str(&a->body, q->message);
    q->status = -1;
    q->ok = false;
    if (q->timeout_ms)
        loop_timer_in(l->loop, &a->timer, q->timeout_ms);
    if (q->silence_ms)
        loop_timer_in(l->loop, &a->silence, q->silence_ms);
}

bool grpc_ask_all(struct grpc_client *c, struct grpc_ask *v, size_t n, const _Atomic bool *stop)
{
    struct line *l = take_line(c);
    struct grpc_asking *asking = mem_alloc_array(n, sizeof *asking);
    struct loop_timer poll = { .fire = look, .arg = l };
    struct err stopped = { 0 };
    l->left = n;
    l->stop = stop;
    for (size_t i = 0; i < n; i++)
        start(l, &asking[i], &v[i]);
    for (size_t i = 0; i < n; i++)
        begin(&asking[i], true);
    if (stop)
        loop_timer_every(l->loop, &poll, STOP_POLL_MS);
    if (l->left)
        loop_run(l->loop);
    loop_timer_stop(l->loop, &poll);
    bool ended = l->left == 0;
    err_set(&stopped, ERR_CANCELLED, "stopped");
    for (size_t i = 0; i < n; i++) {
        fail(&asking[i], &stopped);
        buf_deinit(&asking[i].body);
        buf_deinit(&asking[i].text);
    }
    l->asking = NULL;
    free_connections(l, false);
    mem_free(asking);
    lock_take(&c->lock);
    l->next = c->free;
    c->free = l;
    lock_give(&c->lock);
    return ended;
}

struct grpc_client *grpc_client_new(void)
{
    struct grpc_client *c = MEM_NEW(struct grpc_client);
    lock_init(&c->lock);
    return c;
}

void grpc_client_free(struct grpc_client *c)
{
    if (!c)
        return;
    while (c->free) {
        struct line *l = c->free;
        c->free = l->next;
        free_connections(l, true);
        dns_free(l->dns);
        loop_turn(l->loop, 0);
        loop_free(l->loop);
        mem_free(l);
    }
    lock_deinit(&c->lock);
    mem_free(c);
}
