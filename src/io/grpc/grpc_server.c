/* Implements the gRPC server. Maps nghttp2 streams to gRPC calls.
 *
 * - A call has one reference from its stream and one from its handler. Either may be released
 *   first.
 * - The handler's thread fills `out` and the loop drains it, holding the lock only to copy. Above
 *   GRPC_WAITING_BYTES_MAX, the handler waits until half of that remains. Handler threads are
 *   scarce, so it waits at most STALL_TIMEOUT_MS; the call is then stalled and buffers its
 *   responses until the client catches up.
 * - A connection that is idle for IDLE_MS is closed; clients send pings. At connections_max, the
 *   oldest connection without an active call is evicted, preferring those that never made a call.
 * - A connection is charged for its streams: their requests, and their responses unless a handler
 *   is waiting on them. It is unverified until a call has been permitted, and is closed if it is
 *   shed.
 *
 * nghttp2 copies submitted headers, and does not use a stream's data after its close callback.
 * Deleting a session runs no callback, so the streams are detached first. No callback sends frames
 * or deletes the session, because the library is not reentrant. */
#include "io/grpc/grpc_server.h"

#include "base/bytes.h"
#include "base/lock.h"
#include "base/mem.h"
#include "base/metric_global.h"
#include "base/minmax.h"
#include "base/num.h"
#include "base/refcount.h"
#include "base/wire/snappy.h"
#include "io/net/tcp.h"
#include "io/os/clock_io.h"
#include "io/os/cond.h"
#include "io/os/fd_limit.h"
#include "io/os/loop.h"
#include "io/os/thread.h"

#include <nghttp2/nghttp2.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/queue.h>

#define CONNECTIONS_MAX  1024
#define STREAMS_MAX      256
#define STALL_TIMEOUT_MS 2000
#define IDLE_MS          (5 * 60 * 1000)

/* No more frames are generated while this much is queued on a connection. */
#define SOCKET_BYTES_MAX     ((size_t)128 << 10)
#define SESSION_BYTES        (32 << 10) /* The fixed cost of a connection. */
#define STREAM_BYTES         1024       /* The fixed cost of a stream, including nghttp2's state. */
#define MESSAGE_PREFIX_BYTES 5          /* A compression flag and a big-endian 32-bit length. */
#define HEALTH_CHECK         "/grpc.health.v1.Health/Check"
#define REFLECTION           "/grpc.reflection." /* v1 and v1alpha have the same messages */

/* The limit on buffered reflection requests and responses. */
#define REFLECTION_BYTES_MAX ((size_t)64 << 10)

static struct counter shed;
METRIC_GLOBAL(COUNTER, shed, "tocsin_grpc_server_connections_shed_total",
              "gRPC connections that were closed because memory was short.");

struct connection {
    struct grpc_server *server;
    LIST_ENTRY(connection) link;
    struct tcp *tcp;
    nghttp2_session *session;
    LIST_HEAD(, stream) streams;
    size_t bytes; /* The memory accounted to its streams. */
    struct client_charge charge;
    size_t charged_bytes;
    struct loop_call shed_call; /* Its `run` is NULL once it has run. */
    size_t active_calls;
    bool called; /* The connection has made at least one call. */
    bool closing;
};

struct stream {
    struct grpc_call pub;
    struct refcount refs;
    /* The HTTP/2 stream has closed. For a handler that is still running, the call is cancelled. */
    _Atomic bool is_detached;
    struct grpc_server *server;

    /* Used only by the loop, and NULL after the stream has ended. */
    struct connection *connection;
    LIST_ENTRY(stream) link; /* Links the connection's streams. Used only by the loop. */
    int32_t id;
    size_t bytes; /* The memory accounted to this stream. Used only by the loop. */
    struct buf method, request;
    struct buf authorization; /* Empty once the headers have been checked. */
    bool is_dispatched;       /* The call was handled or rejected, so further input is ignored. */
    bool has_response;        /* The response headers have been submitted. */
    struct loop_call wake;

    struct mutex lock; /* Protects the remaining fields. Rank 9. */
    struct cond room;
    struct buf out;
    size_t sent_bytes; /* The number of bytes of out that were passed to nghttp2. */
    bool wake_posted;
    bool ended;   /* The status is set, and no further message will be added. */
    bool stalled; /* The handler has stopped waiting for a slow client. */
    int status;
    struct buf status_text;
};

struct grpc_server {
    struct grpc_server_options options;
    struct loop *loop;
    struct thread thread;
    struct tcp_listener *listener;
    struct addr address;
    LIST_HEAD(, connection) connections;
    size_t connections_max;
    atomic_bool has_shed; /* A connection was shed since close_shed_connections() last ran. */
    struct loop_call stop;
    struct mutex lock; /* Protects unfinished_calls and stopped. Rank 9. */
    struct cond changed;
    size_t unfinished_calls;
    bool stopped;        /* No further calls are dispatched. */
    bool stopping;       /* New calls are refused. Used only by the loop. */
    bool stop_requested; /* `stop` has been posted. Used only by the owner's thread. */
};

/* ---- calls, from any thread ---- */

static struct stream *stream_of(const struct grpc_call *call)
{
    return container_of(discard_const(call), struct stream, pub);
}

static void stream_release(struct stream *stream)
{
    if (!refcount_release(&stream->refs))
        return;
    buf_deinit(&stream->method);
    buf_deinit(&stream->authorization);
    buf_deinit(&stream->request);
    buf_deinit(&stream->out);
    buf_deinit(&stream->status_text);
    cond_deinit(&stream->room);
    mutex_deinit(&stream->lock);
    mem_free(stream);
}

/* Schedules the stream on the loop; the posted call holds a reference. The lock must be held. */
static void schedule_stream(struct stream *stream)
{
    if (stream->wake_posted)
        return;
    stream->wake_posted = true;
    refcount_retain(&stream->refs);
    loop_post(stream->server->loop, &stream->wake);
}

static void add_message(struct stream *stream, struct str message)
{
    buf_byte(&stream->out, 0);
    buf_be32(&stream->out, u32_from_size(message.n));
    buf_str(&stream->out, message);
}

bool grpc_call_is_cancelled(const struct grpc_call *call)
{
    return atomic_load(&stream_of(call)->is_detached);
}

/* Waits until the response buffer has drained or the call stalls. The lock must be held. */
static void wait_for_room(struct stream *stream)
{
    const mono_ms deadline = mono_add(clock_mono(), STALL_TIMEOUT_MS);
    while (!atomic_load(&stream->is_detached) && !stream->stalled &&
           stream->out.n - stream->sent_bytes > GRPC_WAITING_BYTES_MAX / 2)
        stream->stalled = !cond_wait_until(&stream->room, &stream->lock, deadline);
}

bool grpc_call_send(struct grpc_call *call, struct str message)
{
    struct stream *stream = stream_of(call);
    mutex_lock(&stream->lock);
    if (stream->out.n - stream->sent_bytes > GRPC_WAITING_BYTES_MAX)
        wait_for_room(stream);
    bool is_open = !atomic_load(&stream->is_detached);
    if (is_open) {
        add_message(stream, message);
        schedule_stream(stream);
    }
    mutex_unlock(&stream->lock);
    return is_open;
}

void grpc_call_finish(struct grpc_call *call, enum grpc_status status, struct str message)
{
    struct stream *stream = stream_of(call);
    struct grpc_server *server = stream->server;
    mutex_lock(&stream->lock);
    stream->ended = true;
    stream->status = status;
    buf_str(&stream->status_text, message);
    schedule_stream(stream);
    mutex_unlock(&stream->lock);
    stream_release(stream);
    mutex_lock(&server->lock);
    if (--server->unfinished_calls == 0)
        cond_signal(&server->changed);
    mutex_unlock(&server->lock);
}

/* ---- Sending responses on the loop ---- */

static void write_percent_encoded(struct buf *b, struct str s)
{
    for (size_t i = 0; i < s.n; i++)
        if (s.p[i] < ' ' || s.p[i] > '~' || s.p[i] == '%')
            buf_printf(b, "%%%02X", (unsigned)(unsigned char)s.p[i]);
        else
            buf_byte(b, s.p[i]);
}

static nghttp2_nv header(const char *name, const char *value, size_t n)
{
    return (nghttp2_nv){ discard_const(name), discard_const(value), strlen(name), n,
                         NGHTTP2_NV_FLAG_NONE };
}

static void submit_trailer(struct stream *stream, nghttp2_session *session)
{
    char status[12];
    struct buf text = { 0 };
    int n = snprintf(status, sizeof status, "%d", stream->status);
    write_percent_encoded(&text, buf_view(&stream->status_text));
    const nghttp2_nv headers[] = { header("grpc-status", status, (size_t)n),
                                   header("grpc-message", text.n ? text.p : "", text.n) };
    nghttp2_submit_trailer(session, stream->id, headers, text.n ? 2 : 1);
    buf_deinit(&text);
}

/* Supplies nghttp2 with the next response bytes, and with the trailer after the last ones. */
static ssize_t read_response(nghttp2_session *session, int32_t id, uint8_t *into, size_t n,
                             uint32_t *flags, nghttp2_data_source *source, void *arg)
{
    struct stream *stream = source->ptr;
    (void)id;
    (void)arg;
    mutex_lock(&stream->lock);
    size_t left = stream->out.n - stream->sent_bytes;
    n = min_size(n, left);
    if (n)
        memcpy(into, stream->out.p + stream->sent_bytes, n);
    stream->sent_bytes += n;
    left -= n;

    /* Sent bytes are erased only once they outnumber the rest, so that copying takes linear
     * time. */
    if (left == 0 || (stream->sent_bytes > GRPC_WAITING_BYTES_MAX && stream->sent_bytes > left)) {
        buf_erase_front(&stream->out, stream->sent_bytes);
        stream->sent_bytes = 0;
    }

    if (left <= GRPC_WAITING_BYTES_MAX / 2) {
        stream->stalled = false;
        cond_signal(&stream->room);
    }

    bool is_complete = left == 0 && stream->ended;
    if (is_complete) {
        *flags |= NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
        submit_trailer(stream, session);
    }

    mutex_unlock(&stream->lock);
    return n || is_complete ? (ssize_t)n : NGHTTP2_ERR_DEFERRED;
}

static void submit_response(struct stream *stream)
{
    static const char type[] = "application/grpc";
    const nghttp2_nv headers[] = { header(":status", "200", 3),
                                   header("content-type", type, strlen(type)) };
    const nghttp2_data_provider data = { .source = { .ptr = stream },
                                         .read_callback = read_response };
    if (stream->has_response)
        nghttp2_session_resume_data(stream->connection->session, stream->id);
    else
        nghttp2_submit_response(stream->connection->session, stream->id, headers,
                                ARRAY_LEN(headers), &data);
    stream->has_response = true;
}

static void close_connection(struct connection *connection);

static void update_charge(struct connection *connection)
{
    memory_charge(connection->server->options.memory, &connection->charge,
                  &connection->charged_bytes,
                  SESSION_BYTES + connection->bytes + tcp_write_queued(connection->tcp));
}

static struct client_rank rank_of(const struct connection *connection, struct str user,
                                  enum client_class class)
{
    const struct ip ip = tcp_remote(connection->tcp)->ip;
    return (struct client_rank){ .account = client_account_key(user, ip.b, ip.n), .class = class };
}

/* Updates the memory accounted to the stream, and the charge of its connection. */
static void account_memory(struct stream *stream)
{
    mutex_lock(&stream->lock);
    /* While grpc_call_send() makes the handler wait, that bounds the responses, so they are not
     * counted. */
    const bool is_flow_controlled = stream->is_dispatched && !stream->ended && !stream->stalled;
    const size_t response = is_flow_controlled ? 0 : stream->out.capacity;
    mutex_unlock(&stream->lock);
    const size_t bytes = STREAM_BYTES + stream->method.capacity + stream->authorization.capacity +
                         stream->request.capacity + response;
    stream->connection->bytes = stream->connection->bytes - stream->bytes + bytes;
    stream->bytes = bytes;
    update_charge(stream->connection);
}

/* Writes the session's pending frames while the connection has room. */
static void flush_session(struct connection *connection)
{
    while (!connection->closing && tcp_write_queued(connection->tcp) < SOCKET_BYTES_MAX) {
        const uint8_t *bytes;
        ssize_t n = nghttp2_session_mem_send(connection->session, &bytes);
        if (n <= 0) {
            if (n < 0 || (!nghttp2_session_want_read(connection->session) &&
                          !nghttp2_session_want_write(connection->session)))
                tcp_end(connection->tcp);
            break;
        }
        if (!tcp_write(connection->tcp, str_of((const char *)bytes, (size_t)n))) {
            close_connection(connection);
            return;
        }
    }
    update_charge(connection);
}

static void on_wake(void *arg)
{
    struct stream *stream = arg;
    mutex_lock(&stream->lock);
    stream->wake_posted = false;
    mutex_unlock(&stream->lock);
    if (stream->connection) {
        account_memory(stream);
        submit_response(stream);
        flush_session(stream->connection);
    }
    stream_release(stream);
}

/* ---- requests ---- */

/* Ends a call that has no handler. No other thread uses its stream, so the lock is not needed. */
static void end_call(struct stream *stream, enum grpc_status status, const char *why)
{
    stream->ended = true;
    stream->status = status;
    buf_c(&stream->status_text, why);
    submit_response(stream);
}

/* Converts a grpc-timeout value, such as "5S" or "200m", to milliseconds. Returns 0 if it is
 * malformed. */
static int64_t parse_timeout_ms(struct str s)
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
            /* Adding 1 keeps a very short timeout from becoming 0, which means none. */
            return (int64_t)((__int128)n * units[i].ns / 1000000) + 1;
    return 0;
}

/* Decompresses the Snappy framing format. A chunk has a 1-byte type and a 3-byte length. The
 * checksums of data chunks are not verified. */
static bool decompress_request(struct buf *request)
{
    enum {
        CHUNK_COMPRESSED = 0,
        CHUNK_UNCOMPRESSED = 1,
        CHUNK_SKIPPABLE_MIN = 0x80,
        CHUNK_BYTES_MAX = 65536,
        HEADER_BYTES = 4,
        CHECKSUM_BYTES = 4
    };
    struct str rest = str_from(buf_view(request), MESSAGE_PREFIX_BYTES);
    struct buf plain = { 0 };
    struct err ignored;

    bool ok = true;
    buf_append(&plain, request->p, MESSAGE_PREFIX_BYTES);
    while (ok && rest.n >= HEADER_BYTES && plain.n < GRPC_REQUEST_BYTES_MAX) {
        const size_t type = (uint8_t)rest.p[0], length = get_le32(rest.p) >> 8;
        if (length > rest.n - HEADER_BYTES)
            break;

        const struct str data = str_from(str_sub(rest, HEADER_BYTES, length), CHECKSUM_BYTES);
        if (type == CHUNK_COMPRESSED)
            ok = snappy_decode(data, CHUNK_BYTES_MAX, &plain, &ignored);
        else if (type == CHUNK_UNCOMPRESSED)
            buf_str(&plain, data);
        else
            ok = type >= CHUNK_SKIPPABLE_MIN;
        rest = str_from(rest, HEADER_BYTES + length);
    }

    buf_deinit(request);
    *request = plain;
    return ok && rest.n == 0;
}

static bool is_reflection(const struct stream *stream)
{
    return stream->server->options.reflect &&
           str_starts(buf_view(&stream->method), STR(REFLECTION));
}

/* Responds to all complete reflection requests. No other thread uses such a stream. Returns false
 * if too much data is buffered. */
static bool reflect(struct stream *stream)
{
    while (stream->request.n + stream->out.n <= REFLECTION_BYTES_MAX) {
        if (stream->request.n < MESSAGE_PREFIX_BYTES ||
            get_be32(stream->request.p + 1) > stream->request.n - MESSAGE_PREFIX_BYTES)
            return true;
        const size_t n = get_be32(stream->request.p + 1);
        struct buf response = { 0 };
        stream->server->options.reflect(str_of(stream->request.p + MESSAGE_PREFIX_BYTES, n),
                                        &response);
        add_message(stream, buf_view(&response));
        buf_deinit(&response);
        buf_erase_front(&stream->request, MESSAGE_PREFIX_BYTES + n);
        submit_response(stream);
    }

    return false;
}

/* Passes a complete request to the handler, unless the server responds to it itself. */
static void dispatch_call(struct stream *stream)
{
    struct str body = buf_view(&stream->request);
    if (stream->is_dispatched)
        return;

    stream->is_dispatched = true;
    stream->connection->called = true;
    stream->connection->active_calls++;
    if (stream->server->stopping) {
        end_call(stream, GRPC_UNAVAILABLE, "the server is shutting down");
    } else if (stream->connection->charge.is_shed) {
        end_call(stream, GRPC_RESOURCE_EXHAUSTED, "the server has reached its memory limit");
    } else if (is_reflection(stream)) {
        /* reflect() has already responded to each request. */
        end_call(stream, GRPC_OK, "");
    } else if (body.n < MESSAGE_PREFIX_BYTES ||
               get_be32(body.p + 1) != body.n - MESSAGE_PREFIX_BYTES) {
        end_call(stream, GRPC_INTERNAL, "the request must contain exactly one message");
    } else if (body.p[0] && !decompress_request(&stream->request)) {
        end_call(stream, GRPC_UNIMPLEMENTED,
                 "a compressed request must be a complete snappy stream");
    } else if (str_eq(buf_view(&stream->method), STR(HEALTH_CHECK))) {
        add_message(stream, STR("\x08\x01")); /* A HealthCheckResponse with the status SERVING. */
        end_call(stream, GRPC_OK, "");
    } else {
        stream->pub.method = buf_view(&stream->method);
        stream->pub.message = str_from(buf_view(&stream->request), MESSAGE_PREFIX_BYTES);
        refcount_retain(&stream->refs);
        mutex_lock(&stream->server->lock);
        stream->server->unfinished_calls++;
        mutex_unlock(&stream->server->lock);
        stream->server->options.handle(stream->server->options.arg, &stream->pub);
    }
}

/* Rejects the call if the owner does not permit it. The rest of the request is then discarded. */
static void authorize(struct stream *stream)
{
    const struct grpc_server_options *options = &stream->server->options;
    const struct grpc_caller caller = {
        .address = tcp_remote(stream->connection->tcp)->ip,
        .authorization = buf_view(&stream->authorization),
        .certificate_names = tcp_client_names(stream->connection->tcp),
        .is_health_check = str_eq(buf_view(&stream->method), STR(HEALTH_CHECK)),
    };
    const char *why = "";
    struct buf user = { 0 };
    const enum grpc_status status = options->authorize(options->arg, &caller, &user, &why);
    if (status == GRPC_OK && !caller.is_health_check)
        memory_rank_charge(options->memory, &stream->connection->charge,
                           rank_of(stream->connection, buf_view(&user), CLIENT_READ));
    buf_deinit(&user);
    buf_deinit(&stream->authorization);

    if (status != GRPC_OK) {
        stream->is_dispatched = true;
        stream->connection->active_calls++;
        end_call(stream, status, why);
    }
}

static bool is_request_head(const nghttp2_frame *frame)
{
    return frame->hd.type == NGHTTP2_HEADERS && frame->headers.cat == NGHTTP2_HCAT_REQUEST;
}

static int on_begin_headers(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
    struct connection *connection = arg;
    if (!is_request_head(frame))
        return 0;

    struct stream *stream = MEM_NEW(struct stream);
    refcount_init(&stream->refs);
    stream->server = connection->server;
    stream->connection = connection;
    stream->id = frame->hd.stream_id;
    stream->wake = (struct loop_call){ .run = on_wake, .arg = stream };
    mutex_init(&stream->lock);
    cond_init(&stream->room);
    LIST_INSERT_HEAD(&connection->streams, stream, link);
    return nghttp2_session_set_stream_user_data(session, stream->id, stream);
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name,
                     size_t name_bytes, const uint8_t *value, size_t value_bytes, uint8_t flags,
                     void *arg)
{
    struct stream *stream = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
    struct str key = str_of((const char *)name, name_bytes),
               text = str_of((const char *)value, value_bytes);
    (void)flags;
    (void)arg;
    if (stream && str_eq(key, STR(":path")) && stream->method.n == 0)
        buf_str(&stream->method, text);
    if (stream && stream->server->options.authorize && is_request_head(frame) &&
        str_eq(key, STR("authorization")) && stream->authorization.n == 0)
        buf_str(&stream->authorization, text);
    if (stream && str_eq(key, STR("grpc-timeout")))
        stream->pub.timeout_ms = parse_timeout_ms(text);
    if (stream)
        account_memory(stream);
    return 0;
}

static int on_data(nghttp2_session *session, uint8_t flags, int32_t id, const uint8_t *bytes,
                   size_t n, void *arg)
{
    struct stream *stream = nghttp2_session_get_stream_user_data(session, id);
    (void)flags;
    (void)arg;
    if (!stream || stream->is_dispatched)
        return 0;
    buf_append(&stream->request, bytes, n);
    const bool fits =
        is_reflection(stream) ? reflect(stream) : stream->request.n <= GRPC_REQUEST_BYTES_MAX;
    if (!fits) {
        stream->is_dispatched = true;
        stream->connection->active_calls++;
        end_call(stream, GRPC_RESOURCE_EXHAUSTED, "the request is too long");
    }
    return 0;
}

static int on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
    bool ends_request = (frame->hd.type == NGHTTP2_DATA || frame->hd.type == NGHTTP2_HEADERS) &&
                        (frame->hd.flags & NGHTTP2_FLAG_END_STREAM);
    struct stream *stream = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
    (void)arg;
    if (stream && stream->server->options.authorize && is_request_head(frame))
        authorize(stream);
    if (stream && ends_request)
        dispatch_call(stream);
    if (stream)
        account_memory(stream);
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
static void detach_stream(struct stream *stream)
{
    LIST_REMOVE(stream, link);
    if (stream->is_dispatched)
        stream->connection->active_calls--;
    stream->connection->bytes -= stream->bytes;
    stream->connection = NULL;
    mutex_lock(&stream->lock);
    atomic_store(&stream->is_detached, true);
    cond_broadcast(&stream->room);
    mutex_unlock(&stream->lock);
    stream_release(stream);
}

static int on_stream_close(nghttp2_session *session, int32_t id, uint32_t code, void *arg)
{
    struct stream *stream = nghttp2_session_get_stream_user_data(session, id);
    (void)code;
    (void)arg;
    if (stream)
        detach_stream(stream);
    return 0;
}

/* ---- connections ---- */

static void close_connection(struct connection *connection)
{
    if (connection->closing)
        return;
    connection->closing = true;
    while (!LIST_EMPTY(&connection->streams))
        detach_stream(LIST_FIRST(&connection->streams));
    LIST_REMOVE(connection, link);
    tcp_free(connection->tcp);
    nghttp2_session_del(connection->session);
    memory_charge(connection->server->options.memory, &connection->charge,
                  &connection->charged_bytes, 0);
    if (connection->charge.is_shed && connection->shed_call.run)
        loop_post_cancel(connection->server->loop, &connection->shed_call);
    mem_free(connection);
}

static void close_shed_connection(void *arg)
{
    struct connection *connection = arg;
    connection->shed_call.run = NULL;
    close_connection(connection);
}

static void on_charge_shed(void *arg)
{
    struct connection *connection = arg;
    counter_add_shared(&shed, 1);
    connection->server->has_shed = true;
    loop_post(connection->server->loop, &connection->shed_call);
}

/* One iteration of the loop can read megabytes from each connection, so the memory of those that
 * were shed must not wait for their posted calls. */
static void close_shed_connections(struct grpc_server *server)
{
    if (!atomic_exchange(&server->has_shed, false))
        return;
    for (struct connection *connection = LIST_FIRST(&server->connections), *next; connection;
         connection = next) {
        next = LIST_NEXT(connection, link);
        if (connection->charge.is_shed)
            close_connection(connection);
    }
}

static void on_bytes(void *arg, struct str bytes)
{
    struct connection *connection = arg;
    struct grpc_server *server = connection->server;
    tcp_set_deadline(connection->tcp, mono_add(clock_mono(), IDLE_MS));
    if (nghttp2_session_mem_recv(connection->session, (const uint8_t *)bytes.p, bytes.n) < 0)
        close_connection(connection);
    else
        flush_session(connection);
    close_shed_connections(server);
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

static void make_session(struct connection *connection)
{
    nghttp2_session_callbacks *callbacks;
    const nghttp2_settings_entry settings[] = {
        { NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, STREAMS_MAX },
        { NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, 64 * 1024 }
    };
    int failed = nghttp2_session_callbacks_new(&callbacks);
    ASSERT(!failed);
    nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, on_begin_headers);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
    nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, on_frame_sent);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_stream_close);
    failed = nghttp2_session_server_new(&connection->session, callbacks, connection);
    ASSERT(!failed);
    nghttp2_session_callbacks_del(callbacks);
    nghttp2_submit_settings(connection->session, NGHTTP2_FLAG_NONE, settings, ARRAY_LEN(settings));
}

/* Makes room at the connection limit. The list starts with the newest connection, so the last
 * candidate is the oldest. */
static void evict_idle_connection(struct grpc_server *server)
{
    struct connection *never_used = NULL, *idle = NULL;
    size_t count = 0;
    for (struct connection *connection = LIST_FIRST(&server->connections); connection;
         connection = LIST_NEXT(connection, link)) {
        count++;
        if (connection->active_calls > 0)
            continue;
        if (connection->called)
            idle = connection;
        else
            never_used = connection;
    }
    if (count >= server->connections_max && (never_used || idle))
        close_connection(never_used ? never_used : idle);
}

static void on_accepted(void *arg, struct tcp *tcp)
{
    struct grpc_server *server = arg;
    evict_idle_connection(server);
    struct connection *connection = MEM_NEW(struct connection);
    connection->server = server;
    connection->tcp = tcp;
    connection->charge =
        (struct client_charge){ .rank = rank_of(connection, STR_EMPTY, CLIENT_UNVERIFIED),
                                .shed = on_charge_shed,
                                .arg = connection };
    connection->shed_call = (struct loop_call){ .run = close_shed_connection, .arg = connection };
    make_session(connection);
    LIST_INSERT_HEAD(&server->connections, connection, link);
    tcp_set_events(
        tcp, &(struct tcp_events){ .data = on_bytes, .closed = on_closed, .drained = on_drained },
        connection);
}

static struct tls_server *current_tls(void *arg)
{
    const struct grpc_server *server = arg;
    return server->options.tls(server->options.arg);
}

/* ---- Lifecycle ---- */

static void server_thread_main(void *arg)
{
    struct grpc_server *server = arg;
    loop_run(server->loop);
}

static void on_stop(void *arg)
{
    struct grpc_server *server = arg;
    server->stopping = true;
    tcp_listener_free(server->listener);
    server->listener = NULL;
    while (!LIST_EMPTY(&server->connections))
        close_connection(LIST_FIRST(&server->connections));
    mutex_lock(&server->lock);
    server->stopped = true;
    cond_signal(&server->changed);
    mutex_unlock(&server->lock);
}

struct grpc_server *grpc_server_start(const struct grpc_server_options *options, struct err *err)
{
    struct grpc_server *server = MEM_NEW(struct grpc_server);
    server->options = *options;
    server->loop = loop_new_timed("grpc");
    server->stop = (struct loop_call){ .run = on_stop, .arg = server };
    mutex_init(&server->lock);
    cond_init(&server->changed);

    /* Leave descriptors for other ports, files and receivers. */
    server->connections_max = (size_t)min_u64(fd_limit_get() / 4, CONNECTIONS_MAX);
    const struct tcp_listener_options listener_options = { .address = options->address,
                                                           .accepted = on_accepted,
                                                           .arg = server,
                                                           .tls = options->tls ? current_tls : NULL,
                                                           .http2 = true,
                                                           .deadline_ms = IDLE_MS,
                                                           /* One more must be accepted, because its
                                                            * arrival triggers the eviction. */
                                                           .connections_max =
                                                               server->connections_max + 1 };
    server->listener = tcp_listen(server->loop, NULL, &listener_options, err);

    if (server->listener) {
        server->address = *tcp_listener_address(server->listener);
        if (thread_start(&server->thread, "grpc", server_thread_main, server, err))
            return server;
    }

    grpc_server_free(server);
    return NULL;
}

const struct addr *grpc_server_address(const struct grpc_server *server)
{
    return &server->address;
}

void grpc_server_stop(struct grpc_server *server)
{
    if (!server->thread.started || server->stop_requested)
        return;
    server->stop_requested = true;
    loop_post(server->loop, &server->stop);
    mutex_lock(&server->lock);
    while (!server->stopped)
        cond_wait(&server->changed, &server->lock);
    mutex_unlock(&server->lock);
}

void grpc_server_free(struct grpc_server *server)
{
    if (!server)
        return;
    if (server->thread.started) {
        grpc_server_stop(server);
        mutex_lock(&server->lock);
        while (server->unfinished_calls)
            cond_wait(&server->changed, &server->lock);
        mutex_unlock(&server->lock);
        loop_stop(server->loop);
        thread_join(&server->thread);
    }

    loop_run_once(server->loop, /*timeout_ms=*/0); /* Run the calls that are still posted. */
    tcp_listener_free(server->listener);
    loop_free(server->loop);
    cond_deinit(&server->changed);
    mutex_deinit(&server->lock);
    mem_free(server);
}
