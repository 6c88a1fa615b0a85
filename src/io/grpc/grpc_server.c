/* Implements the gRPC server. Maps nghttp2 streams to gRPC calls.
 *
 * - A call has one reference from its stream and one from its handler. Either may be released
 *   first.
 * - The handler's thread fills `out` and the loop drains it, holding the lock only to copy. Above
 *   GRPC_WAITING_BYTES_MAX, the handler waits until half of that remains. Handler threads are
 *   scarce, so it waits at most STALL_TIMEOUT_S; the call is then stalled and buffers its responses
 *   until the client catches up.
 * - A connection that is idle for IDLE_MS is closed; clients send pings. At connections_max, the
 *   oldest connection without an active call is evicted, preferring those that never made a call.
 * - The memory of each stream is accounted: its request, and its responses unless a handler is
 *   waiting on them. Above held_bytes_max, the connection that uses the most is closed. */
#include "io/grpc/grpc_server.h"

#include "base/bytes.h"
#include "base/lock.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/wire/snappy.h"
#include "io/net/tcp.h"
#include "io/os/clock_io.h"
#include "io/os/loop.h"
#include "io/os/systemd.h"
#include "io/os/thread.h"

#include <nghttp2/nghttp2.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/queue.h>
#include <time.h>

#define CONNECTIONS_MAX 1024
#define STREAMS_MAX     256
#define STALL_TIMEOUT_S 2
#define IDLE_MS         (5 * 60 * 1000)

/* No more frames are generated while this much is queued on a connection. */
#define SOCKET_BYTES_MAX ((size_t)128 << 10)
#define HELD_BYTES_MAX   ((size_t)512 << 20)
#define STREAM_BYTES     1024 /* The fixed cost of a stream, including nghttp2's state. */
#define FRAME_HEAD_BYTES 5
#define HEALTH_CHECK     "/grpc.health.v1.Health/Check"
#define REFLECTION       "/grpc.reflection." /* v1 and v1alpha have the same messages */

/* The limit on buffered reflection requests and responses. */
#define REFLECTION_BYTES_MAX ((size_t)64 << 10)

struct connection {
    struct grpc_server *server;
    LIST_ENTRY(connection) link;
    struct tcp *tcp;
    nghttp2_session *session;
    LIST_HEAD(, stream) streams;
    size_t bytes; /* The memory accounted to this connection. */
    size_t calls; /* The number of active calls. */
    bool called;  /* The connection has made at least one call. */
    bool closing;
};

struct stream {
    struct grpc_call pub;
    _Atomic int count; /* The reference count. */
    _Atomic bool gone;
    struct grpc_server *server;

    /* Used only by the loop, and NULL after the stream has ended. */
    struct connection *connection;
    LIST_ENTRY(stream) link; /* Links the connection's streams. Used only by the loop. */
    int32_t id;
    size_t bytes; /* The memory accounted to this stream. Used only by the loop. */
    struct buf method, request;
    struct buf authorization; /* Empty once the headers have been checked. */
    bool handled, began;
    struct loop_call wake;
    struct mutex lock; /* guards what follows. Rank: 60 */
    pthread_cond_t room;
    struct buf out;
    size_t sent_bytes; /* The number of bytes of out that were passed to nghttp2. */
    bool waking, ended, stalled;
    int status;
    struct buf status_text;
};

struct grpc_server {
    struct grpc_server_options o;
    struct loop *loop;
    struct thread thread;
    struct tcp_listener *listener;
    struct addr address;
    LIST_HEAD(, connection) connections;
    size_t connections_max;
    size_t bytes; /* The memory accounted to all connections. */
    struct loop_call stop;
    struct mutex lock; /* guards what follows. Rank: 61 */
    pthread_cond_t changed;
    size_t held;         /* The number of calls that handlers have not finished. */
    bool stopped;        /* No further calls are dispatched. */
    bool stopping;       /* Used only by the loop. */
    bool stop_requested; /* Used only by the owner's thread. */
};

/* ---- calls, from any thread ---- */

static struct stream *stream_of(const struct grpc_call *c)
{
    return container_of((struct grpc_call *)(uintptr_t)c, struct stream, pub);
}

static void release(struct stream *st)
{
    if (atomic_fetch_sub(&st->count, 1) != 1)
        return;
    buf_deinit(&st->method);
    buf_deinit(&st->authorization);
    buf_deinit(&st->request);
    buf_deinit(&st->out);
    buf_deinit(&st->status_text);
    pthread_cond_destroy(&st->room);
    mutex_deinit(&st->lock);
    mem_free(st);
}

/* Schedules the stream on the loop; the posted call holds a reference. The lock must be held. */
static void wake(struct stream *st)
{
    if (st->waking)
        return;
    st->waking = true;
    atomic_fetch_add(&st->count, 1);
    loop_post(st->server->loop, &st->wake);
}

static void add_message(struct stream *st, struct str message)
{
    buf_byte(&st->out, 0);
    buf_be32(&st->out, u32_from_size(message.n));
    buf_str(&st->out, message);
}

bool grpc_call_is_cancelled(const struct grpc_call *c)
{
    return atomic_load(&stream_of(c)->gone);
}

/* Waits until the response buffer has drained or the call stalls. The lock must be held. */
static void wait_for_room(struct stream *st)
{
    struct timespec until;
    clock_gettime(CLOCK_MONOTONIC, &until);
    until.tv_sec += STALL_TIMEOUT_S;
    while (!atomic_load(&st->gone) && !st->stalled &&
           st->out.n - st->sent_bytes > GRPC_WAITING_BYTES_MAX / 2)
        st->stalled = pthread_cond_clockwait(&st->room, &st->lock.m, CLOCK_MONOTONIC, &until) != 0;
}

bool grpc_call_send(struct grpc_call *c, struct str message)
{
    struct stream *st = stream_of(c);
    mutex_lock(&st->lock);
    if (st->out.n - st->sent_bytes > GRPC_WAITING_BYTES_MAX)
        wait_for_room(st);
    bool here = !atomic_load(&st->gone);
    if (here) {
        add_message(st, message);
        wake(st);
    }
    mutex_unlock(&st->lock);
    return here;
}

void grpc_call_finish(struct grpc_call *c, enum grpc_status status, struct str message)
{
    struct stream *st = stream_of(c);
    struct grpc_server *s = st->server;
    mutex_lock(&st->lock);
    st->ended = true;
    st->status = status;
    buf_str(&st->status_text, message);
    wake(st);
    mutex_unlock(&st->lock);
    release(st);
    mutex_lock(&s->lock);
    if (--s->held == 0)
        pthread_cond_signal(&s->changed);
    mutex_unlock(&s->lock);
}

/* ---- Sending responses on the loop ---- */

static void write_percent(struct buf *b, struct str s)
{
    for (size_t i = 0; i < s.n; i++)
        if (s.p[i] < ' ' || s.p[i] > '~' || s.p[i] == '%')
            buf_printf(b, "%%%02X", (unsigned)(unsigned char)s.p[i]);
        else
            buf_byte(b, s.p[i]);
}

static nghttp2_nv header(const char *name, const char *value, size_t n)
{
    return (nghttp2_nv){ (uint8_t *)(uintptr_t)name, (uint8_t *)(uintptr_t)value, strlen(name), n,
                         NGHTTP2_NV_FLAG_NONE };
}

static void submit_trailer(struct stream *st, nghttp2_session *session)
{
    char status[12];
    struct buf text = { 0 };
    int n = snprintf(status, sizeof status, "%d", st->status);
    write_percent(&text, buf_view(&st->status_text));
    const nghttp2_nv v[] = { header("grpc-status", status, (size_t)n),
                             header("grpc-message", text.n ? text.p : "", text.n) };
    nghttp2_submit_trailer(session, st->id, v, text.n ? 2 : 1);
    buf_deinit(&text);
}

static ssize_t read_response(nghttp2_session *session, int32_t id, uint8_t *into, size_t n,
                             uint32_t *flags, nghttp2_data_source *source, void *arg)
{
    struct stream *st = source->ptr;
    (void)id;
    (void)arg;
    mutex_lock(&st->lock);
    size_t left = st->out.n - st->sent_bytes;
    n = n < left ? n : left;
    if (n)
        memcpy(into, st->out.p + st->sent_bytes, n);
    st->sent_bytes += n;
    left -= n;

    if (left == 0 || (st->sent_bytes > GRPC_WAITING_BYTES_MAX && st->sent_bytes > left)) {
        buf_erase_front(&st->out, st->sent_bytes);
        st->sent_bytes = 0;
    }

    if (left <= GRPC_WAITING_BYTES_MAX / 2) {
        st->stalled = false;
        pthread_cond_signal(&st->room);
    }

    bool over = left == 0 && st->ended;
    if (over) {
        *flags |= NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
        submit_trailer(st, session);
    }

    mutex_unlock(&st->lock);
    return n || over ? (ssize_t)n : NGHTTP2_ERR_DEFERRED;
}

static void submit_response(struct stream *st)
{
    static const char type[] = "application/grpc";
    const nghttp2_nv v[] = { header(":status", "200", 3),
                             header("content-type", type, strlen(type)) };
    const nghttp2_data_provider data = { .source = { .ptr = st }, .read_callback = read_response };
    if (st->began)
        nghttp2_session_resume_data(st->connection->session, st->id);
    else
        nghttp2_submit_response(st->connection->session, st->id, v, ARRAY_LEN(v), &data);
    st->began = true;
}

static void close_connection(struct connection *c);

/* Updates the memory accounted to the stream, its connection and the server. */
static void count_bytes(struct stream *st)
{
    mutex_lock(&st->lock);
    const size_t response = st->handled && !st->ended && !st->stalled ? 0 : st->out.capacity;
    mutex_unlock(&st->lock);
    const size_t bytes = STREAM_BYTES + st->method.capacity + st->request.capacity + response;
    st->connection->bytes = st->connection->bytes - st->bytes + bytes;
    st->server->bytes = st->server->bytes - st->bytes + bytes;
    st->bytes = bytes;
}

/* Closes the largest connections while memory exceeds the limit. Must not be called from an nghttp2
 * callback. */
static void enforce_memory_limit(struct grpc_server *s)
{
    while (s->bytes > s->o.held_bytes_max) {
        struct connection *most = LIST_FIRST(&s->connections);
        for (struct connection *c = most; c; c = LIST_NEXT(c, link))
            most = c->bytes > most->bytes ? c : most;
        close_connection(most);
    }
}

/* Writes the session's pending frames while the connection has room. */
static void flush_session(struct connection *c)
{
    while (!c->closing && tcp_write_queued(c->tcp) < SOCKET_BYTES_MAX) {
        const uint8_t *bytes;
        ssize_t n = nghttp2_session_mem_send(c->session, &bytes);
        if (n <= 0) {
            if (n < 0 ||
                (!nghttp2_session_want_read(c->session) && !nghttp2_session_want_write(c->session)))
                tcp_end(c->tcp);
            return;
        }
        if (!tcp_write(c->tcp, str_of((const char *)bytes, (size_t)n))) {
            close_connection(c);
            return;
        }
    }
}

static void on_wake(void *arg)
{
    struct stream *st = arg;
    mutex_lock(&st->lock);
    st->waking = false;
    mutex_unlock(&st->lock);
    if (st->connection) {
        count_bytes(st);
        submit_response(st);
        flush_session(st->connection);
        enforce_memory_limit(st->server);
    }
    release(st);
}

/* ---- requests ---- */

static void reject_call(struct stream *st, enum grpc_status status, const char *why)
{
    st->ended = true;
    st->status = status;
    buf_c(&st->status_text, why);
    submit_response(st);
}

/* Parses a grpc-timeout value, such as "5S" or "200m". */
static int64_t read_timeout(struct str s)
{
    static const struct {
        char unit;
        int64_t ns;
    } units[] = { { 'H', 3600000000000 }, { 'M', 60000000000 }, { 'S', 1000000000 },
                  { 'm', 1000000 },       { 'u', 1000 },        { 'n', 1 } };
    uint64_t n;
    if (s.n < 2 || s.n > 9 || !num_parse_u64(str_sub(s, 0, s.n - 1), 10, &n))
        return 0;
    for (size_t i = 0; i < ARRAY_LEN(units); i++)
        if (units[i].unit == s.p[s.n - 1])
            return (int64_t)((__int128)n * units[i].ns / 1000000) + 1;
    return 0;
}

/* Decompresses the Snappy framing format. A chunk has a 1-byte type and a 3-byte length. The
 * checksums of data chunks are not verified. */
static bool decompress_request(struct buf *request)
{
    enum { PIECE_PACKED = 0, PIECE_PLAIN = 1, PIECE_SKIPPED = 0x80, PIECE_BYTES_MAX = 65536 };
    struct str rest = str_from(buf_view(request), FRAME_HEAD_BYTES);
    struct buf plain = { 0 }, piece = { 0 };
    struct err ignored;

    bool ok = true;
    buf_append(&plain, request->p, FRAME_HEAD_BYTES);
    while (ok && rest.n >= 4 && get_le32(rest.p) >> 8 <= rest.n - 4 &&
           plain.n < GRPC_REQUEST_BYTES_MAX) {
        const size_t kind = (uint8_t)rest.p[0], n = get_le32(rest.p) >> 8;
        const struct str data = str_from(str_sub(rest, 4, n), 4);
        buf_reset(&piece);
        ok = kind == PIECE_PACKED ? snappy_decode(data, PIECE_BYTES_MAX, &piece, &ignored)
                                  : kind == PIECE_PLAIN || kind >= PIECE_SKIPPED;
        buf_str(&plain, kind == PIECE_PLAIN ? data : buf_view(&piece));
        rest = str_from(rest, 4 + n);
    }

    buf_deinit(&piece);
    buf_deinit(request);
    *request = plain;
    return ok && rest.n == 0;
}

static bool is_reflection(const struct stream *st)
{
    return st->server->o.reflect && str_starts(buf_view(&st->method), STR(REFLECTION));
}

/* Responds to all complete reflection requests. No other thread uses such a stream. Returns false
 * if too much data is buffered. */
static bool reflect(struct stream *st)
{
    while (st->request.n + st->out.n <= REFLECTION_BYTES_MAX) {
        if (st->request.n < FRAME_HEAD_BYTES ||
            get_be32(st->request.p + 1) > st->request.n - FRAME_HEAD_BYTES)
            return true;
        const size_t n = get_be32(st->request.p + 1);
        struct buf response = { 0 };
        st->server->o.reflect(str_of(st->request.p + FRAME_HEAD_BYTES, n), &response);
        add_message(st, buf_view(&response));
        buf_deinit(&response);
        buf_erase_front(&st->request, FRAME_HEAD_BYTES + n);
        submit_response(st);
    }

    return false;
}

static void handle(struct stream *st)
{
    struct str body = buf_view(&st->request);
    if (st->handled)
        return;

    st->handled = true;
    st->connection->called = true;
    st->connection->calls++;
    if (st->server->stopping) {
        reject_call(st, GRPC_UNAVAILABLE, "the server is shutting down");
    } else if (st->server->bytes > st->server->o.held_bytes_max) {
        reject_call(st, GRPC_RESOURCE_EXHAUSTED, "the server has reached its memory limit");
    } else if (is_reflection(st)) {
        reject_call(st, GRPC_OK, "");
    } else if (body.n < FRAME_HEAD_BYTES || get_be32(body.p + 1) != body.n - FRAME_HEAD_BYTES) {
        reject_call(st, GRPC_INTERNAL, "the request must contain exactly one message");
    } else if (body.p[0] && !decompress_request(&st->request)) {
        reject_call(st, GRPC_UNIMPLEMENTED,
                    "a compressed request must be a complete snappy stream");
    } else if (str_eq(buf_view(&st->method), STR(HEALTH_CHECK))) {
        buf_append(&st->out, "\0\0\0\0\2\10\1", 7); /* SERVING */
        reject_call(st, GRPC_OK, "");
    } else {
        st->pub.method = buf_view(&st->method);
        st->pub.message = str_from(buf_view(&st->request), FRAME_HEAD_BYTES);
        atomic_fetch_add(&st->count, 1);
        mutex_lock(&st->server->lock);
        st->server->held++;
        mutex_unlock(&st->server->lock);
        st->server->o.handle(st->server->o.arg, &st->pub);
    }
}

/* Rejects the call if the owner does not permit it. The rest of the request is then discarded. */
static void authorize(struct stream *st)
{
    const struct grpc_server_options *o = &st->server->o;
    const struct grpc_caller caller = {
        .address = tcp_remote(st->connection->tcp)->ip,
        .authorization = buf_view(&st->authorization),
        .certificate_names = tcp_client_names(st->connection->tcp),
        .is_health_check = str_eq(buf_view(&st->method), STR(HEALTH_CHECK)),
    };
    const char *why = "";
    const enum grpc_status status = o->authorize(o->arg, &caller, &why);
    buf_deinit(&st->authorization);

    if (status != GRPC_OK) {
        st->handled = true;
        st->connection->calls++;
        reject_call(st, status, why);
    }
}

static bool is_request_head(const nghttp2_frame *frame)
{
    return frame->hd.type == NGHTTP2_HEADERS && frame->headers.cat == NGHTTP2_HCAT_REQUEST;
}

static int on_begin_headers(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
    struct connection *c = arg;
    if (!is_request_head(frame))
        return 0;

    struct stream *st = MEM_NEW(struct stream);
    atomic_store(&st->count, 1);
    st->server = c->server;
    st->connection = c;
    st->id = frame->hd.stream_id;
    st->wake = (struct loop_call){ .run = on_wake, .arg = st };
    mutex_init(&st->lock);
    pthread_cond_init(&st->room, NULL);
    LIST_INSERT_HEAD(&c->streams, st, link);
    return nghttp2_session_set_stream_user_data(session, st->id, st);
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name,
                     size_t name_n, const uint8_t *value, size_t value_n, uint8_t flags, void *arg)
{
    struct stream *st = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
    struct str key = str_of((const char *)name, name_n),
               text = str_of((const char *)value, value_n);
    (void)flags;
    (void)arg;
    if (st && str_eq(key, STR(":path")) && st->method.n == 0)
        buf_str(&st->method, text);
    if (st && st->server->o.authorize && is_request_head(frame) &&
        str_eq(key, STR("authorization")) && st->authorization.n == 0)
        buf_str(&st->authorization, text);
    if (st && str_eq(key, STR("grpc-timeout")))
        st->pub.timeout_ms = read_timeout(text);
    return 0;
}

static int on_data(nghttp2_session *session, uint8_t flags, int32_t id, const uint8_t *bytes,
                   size_t n, void *arg)
{
    struct stream *st = nghttp2_session_get_stream_user_data(session, id);
    (void)flags;
    (void)arg;
    if (!st || st->handled)
        return 0;
    buf_append(&st->request, bytes, n);
    if (is_reflection(st) ? !reflect(st) : st->request.n > GRPC_REQUEST_BYTES_MAX) {
        st->handled = true;
        st->connection->calls++;
        reject_call(st, GRPC_RESOURCE_EXHAUSTED, "the request is too long");
    }
    return 0;
}

static int on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
    bool whole = (frame->hd.type == NGHTTP2_DATA || frame->hd.type == NGHTTP2_HEADERS) &&
                 (frame->hd.flags & NGHTTP2_FLAG_END_STREAM);
    struct stream *st = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
    (void)arg;
    if (st && st->server->o.authorize && is_request_head(frame))
        authorize(st);
    if (st && whole)
        handle(st);
    if (st)
        count_bytes(st);
    return 0;
}

/* Closes a stream whose response has ended before its request, as RFC 9113, section 8.1 describes.
 * A rejected client then stops sending, and its connection can be evicted. */
static int on_frame_sent(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
    (void)arg;
    if (frame->hd.type == NGHTTP2_HEADERS && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) &&
        nghttp2_session_get_stream_remote_close(session, frame->hd.stream_id) == 0)
        nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, frame->hd.stream_id,
                                  NGHTTP2_NO_ERROR);
    return 0;
}

/* Detaches a completed or cancelled stream from its connection. */
static void detach(struct stream *st)
{
    struct grpc_server *s = st->server;
    LIST_REMOVE(st, link);
    st->connection->calls -= st->handled;
    st->connection->bytes -= st->bytes;
    s->bytes -= st->bytes;
    st->connection = NULL;
    mutex_lock(&st->lock);
    atomic_store(&st->gone, true);
    pthread_cond_broadcast(&st->room);
    mutex_unlock(&st->lock);
    release(st);
}

static int on_stream_close(nghttp2_session *session, int32_t id, uint32_t code, void *arg)
{
    struct stream *st = nghttp2_session_get_stream_user_data(session, id);
    (void)code;
    (void)arg;
    if (st)
        detach(st);
    return 0;
}

/* ---- connections ---- */

static void close_connection(struct connection *c)
{
    if (c->closing)
        return;
    c->closing = true;
    while (!LIST_EMPTY(&c->streams))
        detach(LIST_FIRST(&c->streams));
    LIST_REMOVE(c, link);
    tcp_free(c->tcp);
    nghttp2_session_del(c->session);
    mem_free(c);
}

static void on_bytes(void *arg, struct str bytes)
{
    struct connection *c = arg;
    struct grpc_server *s = c->server;
    tcp_set_deadline(c->tcp, mono_add(clock_mono(), IDLE_MS));
    if (nghttp2_session_mem_recv(c->session, (const uint8_t *)bytes.p, bytes.n) < 0)
        close_connection(c);
    else
        flush_session(c);
    enforce_memory_limit(s);
}

static void on_drained(void *arg)
{
    flush_session(arg);
}

static void on_closed(void *arg, const struct err *why)
{
    (void)why;
    close_connection(arg);
}

static void make_session(struct connection *c)
{
    nghttp2_session_callbacks *calls;
    const nghttp2_settings_entry settings[] = {
        { NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, STREAMS_MAX },
        { NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, 64 * 1024 }
    };
    int failed = nghttp2_session_callbacks_new(&calls);
    ASSERT(!failed);
    nghttp2_session_callbacks_set_on_begin_headers_callback(calls, on_begin_headers);
    nghttp2_session_callbacks_set_on_header_callback(calls, on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(calls, on_data);
    nghttp2_session_callbacks_set_on_frame_recv_callback(calls, on_frame);
    nghttp2_session_callbacks_set_on_frame_send_callback(calls, on_frame_sent);
    nghttp2_session_callbacks_set_on_stream_close_callback(calls, on_stream_close);
    failed = nghttp2_session_server_new(&c->session, calls, c);
    ASSERT(!failed);
    nghttp2_session_callbacks_del(calls);
    nghttp2_submit_settings(c->session, NGHTTP2_FLAG_NONE, settings, ARRAY_LEN(settings));
}

static void evict_idle_connection(struct grpc_server *s)
{
    struct connection *silent = NULL, *idle = NULL;
    size_t n = 0;
    for (struct connection *c = LIST_FIRST(&s->connections); c;
         c = LIST_NEXT(c, link), n++) { /* the newest first */
        if (c->calls == 0)
            *(c->called ? &idle : &silent) = c;
    }
    if (n >= s->connections_max && (silent || idle))
        close_connection(silent ? silent : idle);
}

static void accepted(void *arg, struct tcp *tcp)
{
    struct grpc_server *s = arg;
    evict_idle_connection(s);
    struct connection *c = MEM_NEW(struct connection);
    c->server = s;
    c->tcp = tcp;
    make_session(c);
    LIST_INSERT_HEAD(&s->connections, c, link);
    tcp_set_events(
        tcp, &(struct tcp_events){ .data = on_bytes, .closed = on_closed, .drained = on_drained },
        c);
}

static struct tls_server *owners_tls(void *arg)
{
    const struct grpc_server *s = arg;
    return s->o.tls(s->o.arg);
}

/* ---- Lifecycle ---- */

static void run(void *arg)
{
    struct grpc_server *s = arg;
    loop_run(s->loop);
}

static void on_stop(void *arg)
{
    struct grpc_server *s = arg;
    s->stopping = true;
    tcp_listener_free(s->listener);
    s->listener = NULL;
    while (!LIST_EMPTY(&s->connections))
        close_connection(LIST_FIRST(&s->connections));
    mutex_lock(&s->lock);
    s->stopped = true;
    pthread_cond_signal(&s->changed);
    mutex_unlock(&s->lock);
}

struct grpc_server *grpc_server_start(const struct grpc_server_options *o, struct err *err)
{
    struct grpc_server *s = MEM_NEW(struct grpc_server);
    s->o = *o;
    s->o.held_bytes_max = o->held_bytes_max ? o->held_bytes_max : HELD_BYTES_MAX;
    s->loop = loop_new_timed("grpc");
    s->stop = (struct loop_call){ .run = on_stop, .arg = s };
    mutex_init(&s->lock);
    pthread_cond_init(&s->changed, NULL);
    const uint64_t share =
        fd_limit_get() / 4; /* Leave descriptors for other ports, files and receivers. */
    s->connections_max = share < CONNECTIONS_MAX ? (size_t)share : CONNECTIONS_MAX;
    const struct tcp_listener_options l = { .address = o->address,
                                            .accepted = accepted,
                                            .arg = s,
                                            .tls = o->tls ? owners_tls : NULL,
                                            .http2 = true,
                                            .deadline_ms = IDLE_MS,
                                            .connections_max = s->connections_max + 1 };
    s->listener = tcp_listen(s->loop, NULL, &l, err);

    if (s->listener) {
        s->address = *tcp_listener_address(s->listener);
        if (thread_start(&s->thread, "grpc", run, s, err))
            return s;
    }

    grpc_server_free(s);
    return NULL;
}

const struct addr *grpc_server_address(const struct grpc_server *s)
{
    return &s->address;
}

void grpc_server_stop(struct grpc_server *s)
{
    if (!s->thread.started || s->stop_requested)
        return;
    s->stop_requested = true;
    loop_post(s->loop, &s->stop);
    mutex_lock(&s->lock);
    while (!s->stopped)
        pthread_cond_wait(&s->changed, &s->lock.m);
    mutex_unlock(&s->lock);
}

void grpc_server_free(struct grpc_server *s)
{
    if (!s)
        return;
    if (s->thread.started) {
        grpc_server_stop(s);
        mutex_lock(&s->lock);
        while (s->held)
            pthread_cond_wait(&s->changed, &s->lock.m);
        mutex_unlock(&s->lock);
        loop_stop(s->loop);
        thread_join(&s->thread);
    }

    loop_run_once(s->loop, 0); /* Run the calls that are still posted. */
    tcp_listener_free(s->listener);
    loop_free(s->loop);
    pthread_cond_destroy(&s->changed);
    mutex_deinit(&s->lock);
    mem_free(s);
}
