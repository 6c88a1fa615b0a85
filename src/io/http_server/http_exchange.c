/* Carries one request and its response between libmicrohttpd and the handler.
 *
 * libmicrohttpd makes all calls on the connection's pool thread. It calls exchange_begin() with the
 * raw request target. It then calls exchange_access() with the headers, with each chunk of the
 * body, when the request is complete, and whenever the connection is resumed. Finally it calls
 * exchange_end().
 *
 * - X1: The request is copied into the exchange's arena, so it stays valid for its owner even if
 *   the connection is lost.
 * - X2: Before the response, only suspend_connection() suspends a connection. The thread that moves the state out of
 *   SUSPENDED resumes it, exactly once. That is the finishing thread, the password worker, or the
 *   thread that abandons the exchange.
 * - X3: The connection is suspended before the state becomes SUSPENDED. If the state became DONE
 *   first, the pool thread resumes the connection itself.
 * - X4: If a connection is suspended in the callback that delivers the end of the request,
 *   libmicrohttpd considers it to be still reading when it resumes. If the client has half-closed
 *   by then, the library sees end of file first and drops the response. The connection is therefore
 *   suspended in the next callback, one loop iteration later (STAGE_HANDLE).
 * - X5: When a request is rejected because of its headers, a body of up to DISCARD_BYTES_MAX is
 *   read and discarded, so that the client receives the response and can reuse the connection. With
 *   a longer body the response is sent at once and the connection closes.
 * - X6: A connection is suspended while the next chunk of its response is produced. That
 *   suspension begins and ends under the server lock, and counts in `sleeping` until the pool thread
 *   has seen the connection again. */
#include "base/mem.h"
#include "base/metric_global.h"
#include "base/num.h"
#include "io/http_server/http_server_int.h"
#include "io/os/clock_io.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>

static struct gauge connections;
static struct counter requests, unauthorized, shed;
METRIC_GLOBAL(GAUGE, connections, "tocsin_http_server_connections",
              "Client connections that are open.");
METRIC_GLOBAL(COUNTER, requests, "tocsin_http_server_requests_total",
              "HTTP requests received on all listeners.");
METRIC_GLOBAL(COUNTER, unauthorized, "tocsin_http_server_unauthorized_total",
              "HTTP requests rejected because of missing or wrong credentials.");
METRIC_GLOBAL(COUNTER, shed, "tocsin_http_server_requests_shed_total",
              "HTTP requests rejected or ended because connections or buffer memory ran out.");

enum {
    DISCARD_BYTES_MAX = 256 * 1024, /* The same limit as in Go's server. */
    RESPONSE_CHUNK_BYTES = 64 * 1024,
    CORKED_BYTES = 128 * 1024,
    BATCH_BYTES = 384 * 1024,
    FREE_LIST_MAX = 64,
    KEPT_BODY_BYTES = 16 * 1024, /* The largest buffer that an exchange on the free list keeps. */
    EMPTY_PULLS_MAX = 1000,
    CHARGE_UNIT_BYTES = 16 * 1024, /* Smaller changes are not worth taking the server lock. */
};

static void set_phase(struct conn *c, enum conn_phase phase)
{
    atomic_store_explicit(&c->since_ms, clock_mono().ms, memory_order_relaxed);
    atomic_store_explicit(&c->phase, (int)phase, memory_order_relaxed);
}

/* ---- The list of connections. The caller holds the server lock. ---- */

static void link_conn(struct http_server *s, struct conn *c)
{
    c->unused_since_ms = clock_mono().ms;
    c->prev = NULL;
    c->next = s->conns;
    if (c->next)
        c->next->prev = c;
    else
        s->conns_oldest = c;
    s->conns = c;
}

static void unlink_conn(struct http_server *s, struct conn *c)
{
    if (c->prev)
        c->prev->next = c->next;
    else
        s->conns = c->next;
    if (c->next)
        c->next->prev = c->prev;
    else
        s->conns_oldest = c->prev;
}

static void mark_unused(struct conn *c)
{
    if (!c->admitted)
        return;
    c->admitted = false;
    unlink_conn(c->server, c);
    link_conn(c->server, c);
}

/* ---- Allocation ---- */

static struct exchange *exchange_acquire(struct http_server *s)
{
    mutex_lock(&s->lock);
    struct exchange *x = s->free_list;
    if (x) {
        s->free_list = x->next_free;
        s->free_count--;
    }
    mutex_unlock(&s->lock);

    if (!x) {
        x = MEM_NEW(struct exchange);
        arena_init(&x->arena, ARENA_NO_LIMIT);
    }
    x->server = s;
    return x;
}

static void destroy(struct exchange *x)
{
    arena_deinit(&x->arena);
    buf_deinit(&x->body);
    buf_deinit(&x->chunk);
    buf_deinit(&x->pub.response.body);
    mem_free(x);
}

static void end_pull(struct exchange *x)
{
    struct http_response *res = &x->pub.response;
    if (res->pull_end) {
        void (*end)(void *) = res->pull_end;
        res->pull_end = NULL;
        end(res->pull_arg);
    }
}

/* Resets a finished exchange for reuse, keeping only small buffers. */
static void recycle(struct exchange *x)
{
    struct arena arena = x->arena;
    struct buf body = x->body, piece = x->chunk, send_response = x->pub.response.body;
    arena_reset(&arena);
    if (body.capacity > KEPT_BODY_BYTES)
        buf_deinit(&body);
    if (send_response.capacity > KEPT_BODY_BYTES)
        buf_deinit(&send_response);
    buf_deinit(&piece);
    buf_reset(&body);
    buf_reset(&send_response);
    *x = (struct exchange){ .arena = arena, .body = body, .pub.response.body = send_response };
}

static void exchange_release(struct exchange *x)
{
    struct http_server *s = x->server;
    end_pull(x);
    http_auth_release(x->auth);
    recycle(x);

    mutex_lock(&s->lock);
    bool keep = s->free_count < FREE_LIST_MAX;
    if (keep) {
        x->next_free = s->free_list;
        s->free_list = x;
        s->free_count++;
    }
    mutex_unlock(&s->lock);
    if (!keep)
        destroy(x);
}

void exchange_free_all(struct http_server *s)
{
    while (s->free_list) {
        struct exchange *x = s->free_list;
        s->free_list = x->next_free;
        destroy(x);
    }
    s->free_count = 0;
}

/* ---- Connections ---- */

/* Records that the worker has picked up the connection on fd, and returns what is known about it. Connections arrive in order, so skipped sequence numbers were lost. */
static struct accepted_conn record_pickup(struct worker *w, int fd)
{
    mutex_lock(&w->server->lock);
    const struct accepted_conn accepted = w->server->accepted[fd];
    ASSERT(accepted.number > w->taken);
    w->left += accepted.number - w->taken - 1;
    w->taken = accepted.number;
    if (accepted.is_probe)
        w->probes_open++;
    w->thread = pthread_self();
    mutex_unlock(&w->server->lock);
    return accepted;
}

static void conn_open(struct worker *w, struct MHD_Connection *mhd, void **context)
{
    struct http_server *s = w->server;
    const int fd = MHD_get_connection_info(mhd, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
    struct accepted_conn arrival = record_pickup(w, fd);
    if (arrival.is_probe)
        return; /* A probe is already closed at the other end and sends no request. */

    struct conn *c = MEM_NEW(struct conn);
    c->fd = fd;
    c->server = s;
    c->mhd = mhd;
    c->client_ip = arrival.client_ip;
    c->local_port = arrival.local_port;
    c->worker = w;

    struct addr addr;
    if (addr_from_sockaddr(&addr, (struct sockaddr *)&arrival.from)) {
        struct buf b = { 0 };
        addr_write(&b, &addr);
        ASSERT(b.n < sizeof c->peer);
        memcpy(c->peer, b.p, b.n);
        buf_deinit(&b);
    }

    set_phase(c, CONN_HEADERS);
    if (s->config.hooks.tls) {
        c->tls = s->config.hooks.tls(s->config.hooks.arg);
        const union MHD_ConnectionInfo *info =
            MHD_get_connection_info(mhd, MHD_CONNECTION_INFO_GNUTLS_SESSION);
        if (c->tls && info)
            c->handshake = tls_accept_new(c->tls, info->tls_session, c->fd);
        if (!c->handshake)
            shutdown(c->fd, SHUT_RDWR);
    }

    *context = c;
    mutex_lock(&s->lock);
    link_conn(s, c);
    s->conns_count++;
    gauge_set(&connections, (double)s->conns_count);
    mutex_unlock(&s->lock);
}

static void conn_close(struct worker *w, void **context)
{
    struct http_server *s = w->server;
    struct conn *c = *context;
    mutex_lock(&s->lock);
    w->left++;
    if (c) {
        ASSERT(!c->held);
        unlink_conn(s, c);
        s->conns_count--;
        s->leaving -= c->shut_down;
        gauge_set(&connections, (double)s->conns_count);
    } else {
        w->probes_open--;
    }
    cond_broadcast(&s->quiet);
    mutex_unlock(&s->lock);

    *context = NULL;
    if (!c)
        return;
    tls_accept_free(c->handshake);
    tls_server_release(c->tls);
    mem_free(c);
}

void conn_notify(void *arg, struct MHD_Connection *mhd, void **context,
                 enum MHD_ConnectionNotificationCode code)
{
    if (code == MHD_CONNECTION_NOTIFY_STARTED)
        conn_open(arg, mhd, context);
    else
        conn_close(arg, context);
}

static struct conn *conn_of(struct MHD_Connection *mhd)
{
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(mhd, MHD_CONNECTION_INFO_SOCKET_CONTEXT);
    ASSERT(info && info->socket_context);
    return info->socket_context;
}

/* ---- Suspending and resuming ---- */

/* Suspends the connection until the owner returns the exchange, and returns true. After the
 * shutdown grace period it returns false instead: the exchange is then either done already, or it
 * is abandoned and *context is NULL. */
static bool suspend_connection(struct exchange *x, void **context)
{
    struct http_server *s = x->server;
    mutex_lock(&s->lock);
    if (s->cutting) {
        int expected = EXCHANGE_HANDLING;
        server_retain(s);
        bool abandoned = atomic_compare_exchange_strong(&x->state, &expected, EXCHANGE_ABANDONED);
        if (abandoned)
            *context = NULL;
        mutex_unlock(&s->lock);
        if (!abandoned)
            server_release(s);
        return false;
    }

    x->conn->was_suspended = true;
    x->conn->held = x;
    s->sleeping++;
    mutex_unlock(&s->lock);

    struct MHD_Connection *mhd = x->mhd;
    MHD_suspend_connection(mhd);
    int expected = EXCHANGE_HANDLING;
    if (!atomic_compare_exchange_strong(&x->state, &expected, EXCHANGE_SUSPENDED)) {
        ASSERT(expected == EXCHANGE_DONE);
        MHD_resume_connection(mhd);
    }
    return true;
}

/* Updates the counters on the pool thread after a resume. Returns true if the exchange was
 * abandoned meanwhile. */
static bool complete_resume(struct conn *c)
{
    struct http_server *s = c->server;
    if (!c->was_suspended)
        return false;

    c->was_suspended = false;
    mutex_lock(&s->lock);
    bool abandoned = c->abandoned;
    ASSERT(s->sleeping > 0);
    s->sleeping--;
    c->held = NULL;
    c->abandoned = false;
    cond_broadcast(&s->quiet);
    mutex_unlock(&s->lock);
    return abandoned;
}

/* Ends the ownership of the handler or the password worker. Frees the exchange if it was abandoned.
 */
static void return_to_connection(struct exchange *x)
{
    struct MHD_Connection *mhd = x->mhd;
    worker_queue_end_large_request(x);
    switch ((enum exchange_state)atomic_exchange(&x->state, EXCHANGE_DONE)) {
    case EXCHANGE_HANDLING:
        return; /* The pool thread has not suspended the connection and continues by itself. */
    case EXCHANGE_SUSPENDED:
        MHD_resume_connection(mhd);
        return;
    case EXCHANGE_ABANDONED: {
        struct http_server *s = x->server;
        mutex_lock(&s->lock);
        admission_remove(&s->ledger, &x->entry);
        mutex_unlock(&s->lock);
        end_pull(x);
        http_auth_release(x->auth);
        destroy(x);
        server_release(s);
        return;
    }
    case EXCHANGE_READING:
    case EXCHANGE_DONE:
        break;
    }
    ASSERT(!"finished twice");
}

/* ---- Admission and cancellation ---- */

static struct str cancel_text(const struct http_server *s, enum cancel_reason reason)
{
    if (reason == CANCEL_SHED)
        return STR("The server has no connection or memory left for this request.\n");
    if (reason == CANCEL_CLIENT_LEFT)
        return STR("The client has closed the connection.\n");
    return s->config.limits.timeout_ms ? s->timeout_text : STR("The request took too long.\n");
}

/* Cancels x if it is a read. Returns true if its handler had not started, in which case it is back
 * with its connection. x must not be abandoned. The caller holds the server lock. */
static bool cancel_read(struct exchange *x, enum cancel_reason reason)
{
    if (x->entry.class != CLASS_READ)
        return false;
    x->cancelled = reason;
    if (!worker_queue_withdraw(x, TASK_START))
        return false;
    return_to_connection(x);
    return true;
}

bool conn_abandon(struct conn *c, enum cancel_reason reason)
{
    int expected = EXCHANGE_SUSPENDED;
    if (!c->held || atomic_load(&c->held->state) != expected)
        return false;
    if (cancel_read(c->held, reason))
        return true;
    if (!atomic_compare_exchange_strong(&c->held->state, &expected, EXCHANGE_ABANDONED))
        return false;

    /* The owner needs the server lock before it can release this reference. */
    server_retain(c->server);
    c->held = NULL;
    c->abandoned = true;
    c->abandoned_text = cancel_text(c->server, reason);
    mark_unused(c);
    MHD_resume_connection(c->mhd);
    return true;
}

/* Takes x out of the ledger and makes its response a 503. The caller holds the server lock. */
static void revoke_admission(struct exchange *x)
{
    admission_remove(&x->server->ledger, &x->entry);
    if (atomic_load(&x->state) == EXCHANGE_ABANDONED)
        return;
    x->cancelled = CANCEL_SHED;
    x->conn->once = true;
    mark_unused(x->conn);
    counter_add_shared(&shed, 1);
}

void exchange_shed(struct admission_entry *entry)
{
    struct exchange *x = container_of(entry, struct exchange, entry);
    revoke_admission(x);
    if (atomic_load(&x->state) == EXCHANGE_ABANDONED)
        return;
    if (entry->stage != ADMISSION_WORKING)
        conn_shutdown(x->conn);
    else if (!cancel_read(x, CANCEL_SHED))
        (void)conn_abandon(x->conn, CANCEL_SHED);
}

/* Enters x into the ledger, and displaces another request if it is full. Returns false if there is
 * no room. A critical request then keeps the spare connection on which it has arrived. */
static bool enter_ledger(struct exchange *x, enum request_class class)
{
    struct http_server *s = x->server;
    const int64_t now = clock_mono().ms;
    admission_set_stage(&x->entry, ADMISSION_RECEIVING, now);

    mutex_lock(&s->lock);
    const bool is_full = s->ledger.requests >= s->ledger.requests_max;
    struct admission_entry *victim =
        is_full ? admission_connection_victim(&s->ledger, class, now) : NULL;
    if (victim)
        exchange_shed(victim);

    const bool admitted = !is_full || victim || class == CLASS_CRITICAL;
    if (admitted) {
        x->entry.class = class;
        x->conn->admitted = true;
        admission_add(&s->ledger, &x->entry);
    } else {
        revoke_admission(x);
    }
    mutex_unlock(&s->lock);
    return admitted;
}

/* Updates the bytes of x in the ledger, which may cancel x or other requests. The thread that works
 * on x calls it. The arena of a write is left out: shedding cannot free it, and only one large write
 * is decoded at a time. */
static void charge(struct exchange *x)
{
    struct http_server *s = x->server;
    size_t bytes = x->body.n + x->pub.response.body.n + x->chunk.capacity;
    if (x->entry.class == CLASS_READ)
        bytes += x->arena.used_bytes + x->other_bytes;
    bytes = bytes > ADMISSION_FREE_BYTES ? bytes - ADMISSION_FREE_BYTES : 0;
    bytes -= bytes % CHARGE_UNIT_BYTES;
    if (bytes == x->charged_bytes)
        return;
    x->charged_bytes = bytes;

    struct admission_entry *victim;
    mutex_lock(&s->lock);
    while ((victim = admission_charge(&s->ledger, &x->entry, bytes, clock_mono().ms)) != NULL) {
        if (victim == &x->entry)
            revoke_admission(x);
        else
            exchange_shed(victim);
    }
    mutex_unlock(&s->lock);
}

void http_exchange_hold(struct http_exchange *pub, size_t bytes)
{
    struct exchange *x = container_of(pub, struct exchange, pub);
    x->other_bytes += bytes;
    charge(x);
}

bool http_exchange_cancelled(struct http_exchange *pub)
{
    struct exchange *x = container_of(pub, struct exchange, pub);
    if (x->entry.class != CLASS_READ)
        return false;

    charge(x);
    if (x->entry.stage == ADMISSION_WORKING &&
        clock_mono().ms - x->entry.since_ms >= x->server->config.limits.read_timeout_ms)
        x->cancelled = CANCEL_TIMEOUT;
    return x->cancelled != CANCEL_NONE || atomic_load(&x->state) == EXCHANGE_ABANDONED;
}

/* ---- The owner's side ---- */

/* Replaces the chunk with the next one. It is empty only at the end, or if the producer has paused
 * or failed. */
static void pull_chunk(struct exchange *x)
{
    const struct http_response *res = &x->pub.response;
    buf_reset(&x->chunk);
    x->chunk_offset = 0;
    x->wants_pause = false;

    /* Each chunk costs two thread switches, so a client that has shown that it reads gets large ones. */
    const size_t enough = x->corked ? BATCH_BYTES : 1;
    struct buf piece = { 0 };
    for (int pulls = 0;
         x->chunk.n < enough && !x->chunk_is_last && !x->wants_pause && !x->pull_failed; pulls++) {
        /* Some producers add nothing to a buffer that they consider full. */
        struct buf *out = x->chunk.n ? &piece : &x->chunk;
        x->pull_failed = x->cancelled || (x->chunk.n == 0 && pulls == EMPTY_PULLS_MAX) ||
                         !res->pull(res->pull_arg, out, &x->chunk_is_last);
        if (out == &piece && piece.n == 0)
            break;
        buf_str(&x->chunk, buf_view(&piece));
        buf_reset(&piece);
    }
    buf_deinit(&piece);
    charge(x);
}

static void pull_first_chunk(void *exchange)
{
    struct exchange *x = exchange;
    if (atomic_load(&x->state) != EXCHANGE_ABANDONED)
        pull_chunk(x);
    return_to_connection(x);
}

void http_exchange_finish(struct http_exchange *pub)
{
    struct exchange *x = container_of(pub, struct exchange, pub);
    ASSERT(pub->response.status >= 200 && pub->response.status <= 999);
    charge(x);
    if (pub->response.pull && !x->head && !x->cancelled)
        worker_queue_submit(x, TASK_CONTINUE, pull_first_chunk, x);
    else
        return_to_connection(x);
}

void http_exchange_defer(struct http_exchange *pub, void (*run)(void *arg), void *arg)
{
    worker_queue_submit(container_of(pub, struct exchange, pub), TASK_CONTINUE, run, arg);
}

bool http_exchange_client_gone(struct http_exchange *pub)
{
    struct exchange *x = container_of(pub, struct exchange, pub);
    if (x->entry.class != CLASS_READ)
        return false;
    if (x->cancelled || atomic_load(&x->state) == EXCHANGE_ABANDONED)
        return true;

    struct http_server *s = x->server;

    /* The lock prevents the exchange from being abandoned and its descriptor from being closed. */
    mutex_lock(&s->lock);
    bool gone = atomic_load(&x->state) == EXCHANGE_ABANDONED;
    if (!gone) {
        struct pollfd p = { .fd = x->conn->fd, .events = POLLRDHUP };
        gone = poll(&p, 1, 0) == 1 && (p.revents & (POLLRDHUP | POLLHUP | POLLERR));
    }
    mutex_unlock(&s->lock);
    return gone;
}

uint16_t http_exchange_local_port(struct http_exchange *pub)
{
    return container_of(pub, struct exchange, pub)->local_port;
}

void http_exchange_delegate(struct http_exchange *pub)
{
    worker_queue_end_large_request(container_of(pub, struct exchange, pub));
}

/* ---- Pausing a streamed body ---- */

void http_exchange_pause(struct http_exchange *pub)
{
    container_of(pub, struct exchange, pub)->wants_pause = true;
}

static void conn_unpause(struct conn *c)
{
    c->paused = false;
    MHD_resume_connection(c->mhd);
}

/* Produces a chunk and resumes the connection, unless the producer has to wait for data. */
static void pull_next_chunk(void *exchange)
{
    struct exchange *x = exchange;
    struct http_server *s = x->server;
    pull_chunk(x);

    mutex_lock(&s->lock);
    x->conn->pulling = NULL;
    set_phase(x->conn, CONN_WRITING);
    if (x->chunk.n || !x->wants_pause || x->resumed || x->cancelled)
        conn_unpause(x->conn);
    mutex_unlock(&s->lock);
}

/* Suspends the connection until the next chunk is ready (X6). Returns false if it is closing. */
static bool request_next_chunk(struct exchange *x)
{
    struct http_server *s = x->server;
    mutex_lock(&s->lock);
    const bool allowed = !s->cutting && !x->conn->shut_down;
    if (allowed) {
        x->conn->paused = x->conn->was_suspended = true;
        x->conn->pulling = x;
        x->resumed = false;
        set_phase(x->conn, CONN_WRITING);
        s->sleeping++;
        MHD_suspend_connection(x->mhd);
    }
    mutex_unlock(&s->lock);

    if (allowed)
        worker_queue_submit(x, TASK_NEXT_CHUNK, pull_next_chunk, x);
    return allowed;
}

void conn_interrupt_stream(struct conn *c)
{
    if (c->pulling) {
        c->pulling->cancelled = CANCEL_CLIENT_LEFT;
        if (!worker_queue_withdraw(c->pulling, TASK_NEXT_CHUNK))
            return; /* pull_next_chunk() resumes the connection. */
        c->pulling = NULL;
    }
    if (c->paused)
        conn_unpause(c);
}

void http_exchange_resume(struct http_exchange *pub)
{
    struct exchange *x = container_of(pub, struct exchange, pub);
    mutex_lock(&x->server->lock);
    if (x->conn->paused && !x->conn->pulling)
        conn_unpause(x->conn);
    else
        x->resumed = true;
    mutex_unlock(&x->server->lock);
}

/* ---- Responding ---- */

/* Switches TCP_CORK, which is used once a client has shown that it reads. libmicrohttpd sends
 * chunks no larger than the connection's buffer. The kernel must hold several of them to build full
 * segments. */
static void cork(struct exchange *x, bool on)
{
    if (x->corked == on)
        return;
    x->corked = on;
    setsockopt(x->conn->fd, IPPROTO_TCP, TCP_CORK, &(int){ on }, sizeof(int));
    setsockopt(x->conn->fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT,
               &(int){ on ? CORKED_BYTES : UNSENT_BYTES }, sizeof(int));
}

/* Copies the next bytes of a streamed body into libmicrohttpd's buffer. */
static ssize_t pull_bytes(void *arg, uint64_t pos, char *out, size_t max)
{
    struct exchange *x = arg;
    (void)complete_resume(x->conn);
    if (x->pull_failed || x->cancelled)
        return MHD_CONTENT_READER_END_WITH_ERROR;

    const struct str next = str_sub(buf_view(&x->chunk), x->chunk_offset, max);
    if (next.n == 0 && x->chunk_is_last) {
        cork(x, false);
        return MHD_CONTENT_READER_END_OF_STREAM;
    }
    if (next.n == 0)
        return request_next_chunk(x) ? 0 : MHD_CONTENT_READER_END_WITH_ERROR;

    cork(x, pos >= CORKED_BYTES);
    memcpy(out, next.p, next.n);
    x->chunk_offset += next.n;
    set_phase(x->conn, CONN_WRITING);
    return (ssize_t)next.n;
}

/* Builds the library's response. A streamed body that ends with its first chunk is sent with a
 * Content-Length. Returns NULL on failure. */
static struct MHD_Response *make_response(struct exchange *x)
{
    struct http_response *res = &x->pub.response;
    struct str whole = buf_view(&res->body);
    if (res->pull) {
        if (x->pull_failed)
            return NULL;
        if (!x->chunk_is_last)
            return MHD_create_response_from_callback(MHD_SIZE_UNKNOWN, RESPONSE_CHUNK_BYTES,
                                                     pull_bytes, x, NULL);
        whole = buf_view(&x->chunk);
    }

    void *bytes;

    /* Casts away const. The library does not write to a persistent buffer. */
    memcpy(&bytes, &whole.p, sizeof bytes);
    return MHD_create_response_from_buffer(whole.n, bytes, MHD_RESPMEM_PERSISTENT);
}

static enum MHD_Result queue(struct MHD_Connection *mhd, struct conn *c, int status,
                             struct MHD_Response *r)
{
    if (c->once || c->server->crowded ||
        atomic_load_explicit(&c->server->stopping, memory_order_relaxed))
        MHD_add_response_header(r, "Connection", "close");
    enum MHD_Result ok = MHD_queue_response(mhd, (unsigned)status, r);
    MHD_destroy_response(r);
    return ok;
}

/* A redirect repeats the URL, possibly escaped. The library closes the connection if the response
 * headers do not fit into its buffer beside the request, which leaves half of the limit for them. */
static void replace_oversized_redirect(struct exchange *x)
{
    struct http_response *res = &x->pub.response;
    const struct str location = http_header_get(res->headers, res->headers_count, STR("Location"));
    if (location.n <= x->server->config.limits.header_bytes_max / 2)
        return;
    res->headers_count = 0;
    buf_reset(&res->body);
    http_response_text(res, 414, STR("text/plain; charset=utf-8"),
                       STR("The URL is too long for a redirect.\n"));
}

/* Frees the response of a cancelled request, which may be incomplete, and prepares a 503. */
static void replace_cancelled_response(struct exchange *x)
{
    struct http_response *res = &x->pub.response;
    end_pull(x);
    buf_deinit(&res->body);
    buf_deinit(&x->chunk);
    buf_deinit(&x->body);
    *res = (struct http_response){ 0 };
    http_response_text(res, 503, STR("text/plain; charset=utf-8"),
                       cancel_text(x->server, x->cancelled));
}

static enum MHD_Result send_response(struct exchange *x)
{
    struct http_response *res = &x->pub.response;
    set_phase(x->conn, CONN_WRITING);
    x->stage = STAGE_RESPONDED;

    /* The stage changes first, so that exchange_shed() closes the connection if it comes too late
     * for the test below. */
    admission_set_stage(&x->entry, ADMISSION_SENDING, clock_mono().ms);
    if (x->cancelled)
        replace_cancelled_response(x);
    if (x->reject && x->server->config.rejected)
        x->server->config.rejected(x->server->config.arg, &x->pub);
    replace_oversized_redirect(x);
    if (x->add_headers)
        basic_auth_add_headers(x->auth, res);

    struct MHD_Response *r = make_response(x);
    if (!r)
        return MHD_NO;
    for (size_t i = 0; i < res->headers_count; i++)
        MHD_add_response_header(r, arena_cstr(&x->arena, res->headers[i].name),
                                arena_cstr(&x->arena, res->headers[i].value));
    return queue(x->mhd, x->conn, res->status, r);
}

static void reject_request(struct exchange *x, int status, struct str text)
{
    http_response_text(&x->pub.response, status, STR("text/plain; charset=utf-8"), text);
    http_response_header(&x->pub.response, STR("X-Content-Type-Options"), STR("nosniff"));
    x->reject = true;
}

/* Responds with 503 on a connection whose exchange was abandoned. */
static enum MHD_Result send_timeout_response(struct conn *c)
{
    struct str text = c->abandoned_text.n ? c->abandoned_text : c->server->timeout_text;
    void *bytes;
    memcpy(&bytes, &text.p, sizeof bytes);
    set_phase(c, CONN_WRITING);
    struct MHD_Response *r = MHD_create_response_from_buffer(text.n, bytes, MHD_RESPMEM_PERSISTENT);
    MHD_add_response_header(r, "Content-Type", "text/plain; charset=utf-8");
    return queue(c->mhd, c, 503, r);
}

/* ---- Reading ---- */

void *exchange_begin(void *arg, const char *uri, struct MHD_Connection *mhd)
{
    struct http_server *s = arg;
    struct exchange *x = exchange_acquire(s);
    struct http_request *req = &x->pub.request;
    x->mhd = mhd;
    x->conn = conn_of(mhd);
    x->client_ip = x->conn->client_ip;
    x->local_port = x->conn->local_port;
    atomic_store(&x->state, EXCHANGE_READING);
    atomic_fetch_add(&s->running, 1);
    counter_add_shared(&requests, 1);
    set_phase(x->conn, CONN_HEADERS);

    struct str target = arena_str(&x->arena, str_c(uri));
    size_t query_start = str_find_byte(target, '?');
    if (query_start != STR_NPOS && library_has_old_parser()) {
        /* The library indexes the parameters in the connection's buffer, and the old parser sends
         * no response when they fill it. That index is never used, so truncate the library's copy
         * of the query. */
        char *library_uri;
        memcpy(&library_uri, &uri, sizeof library_uri);
        library_uri[query_start + 1] = '\0';
    }

    req->target = target;
    req->path = query_start == STR_NPOS ? target : str_sub(target, 0, query_start);
    req->query = query_start == STR_NPOS ? STR_EMPTY : str_from(target, query_start + 1);
    req->arena = &x->arena;

    /* The request may outlive the connection. */
    req->peer = arena_str(&x->arena, str_c(x->conn->peer));
    req->body = req->host = STR_EMPTY;
    req->tls = x->conn->tls != NULL;
    return x;
}

struct header_list {
    struct exchange *x;
    struct http_header *headers;
    size_t count, capacity;
    const char *end; /* The end of the previous value in the library's buffer. */
    bool folded, broken;
};

/* The old parser misreads some malformed header lines without reporting an error. The next three
 * functions detect that from the positions of the names and values in its buffer. */

/* Detects obsolete line folding. libmicrohttpd splits lines in place, so a value normally follows
 * its name directly. For a continuation line it moves the name elsewhere. */
static bool is_folded(const char *key, size_t key_n, const char *value)
{
    uintptr_t end = (uintptr_t)key + key_n + 1, start = (uintptr_t)value;
    if (start < end)
        return true;
    for (const char *p = key + key_n + 1; p < value; p++)
        if (*p != ' ' && *p != '\t')
            return true;
    return false;
}

/* Checks that a header begins where the previous one ended. The library ends a value at a zero byte
 * and ends the headers at a line that starts with a colon, and would parse the rest as another
 * request. */
static bool is_next_line(const char *end, const char *key)
{
    return !end || key == end + 1 || key == end + 2;
}

/* Checks that exactly two line endings, with or without CR, follow the last header. */
static bool headers_end_cleanly(const char *method, size_t header_bytes, const char *end)
{
    uintptr_t rest = (uintptr_t)method + header_bytes - (uintptr_t)end;
    return !end || rest == strlen("\r\n\r\n") || rest == strlen("\n\n");
}

static enum MHD_Result add_header(void *arg, enum MHD_ValueKind kind, const char *key, size_t key_n,
                                  const char *value, size_t value_n)
{
    struct header_list *l = arg;
    (void)kind;
    ASSERT(l->count < l->capacity);
    if (library_has_old_parser()) {
        l->folded = l->folded || !value || is_folded(key, key_n, value);
        l->broken = l->broken || !is_next_line(l->end, key);
        l->end = value ? value + value_n : NULL;
    }

    /* Surrounding whitespace is not part of the value. */
    struct str plain = str_trim_set(str_of(value ? value : "", value_n), STR(" \t"));
    l->headers[l->count++] = (struct http_header){ arena_str(&l->x->arena, str_of(key, key_n)),
                                                   arena_str(&l->x->arena, plain) };
    return MHD_YES;
}

/* Copies and validates the headers. Returns false after preparing a 400 or 431 response. */
static bool read_headers(struct exchange *x, const char *method, const char *version)
{
    struct http_request *req = &x->pub.request;
    int count = MHD_get_connection_values_n(x->mhd, MHD_HEADER_KIND, NULL, NULL);
    struct header_list l = { .x = x, .capacity = count > 0 ? (size_t)count : 0 };
    l.headers = arena_alloc_array(&x->arena, l.capacity, sizeof *l.headers);
    MHD_get_connection_values_n(x->mhd, MHD_HEADER_KIND, add_header, &l);

    req->headers = l.headers;
    req->headers_count = l.count;
    req->method = arena_str(&x->arena, str_c(method));
    req->host = http_request_header(req, STR("Host"));
    x->head = str_eq(req->method, STR("HEAD"));
    x->body.limit_bytes = x->server->config.limits.body_bytes_max;

    const size_t header_bytes =
        MHD_get_connection_info(x->mhd, MHD_CONNECTION_INFO_REQUEST_HEADER_SIZE)->header_size;
    if (header_bytes > x->server->config.limits.header_bytes_max) {
        reject_request(x, 431,
                       arena_printf(&x->arena,
                                    "431 Request Header Fields Too Large: the limit is %zu bytes "
                                    "(--web.max-header-size)",
                                    x->server->config.limits.header_bytes_max));
        return false;
    }

    struct str fault = l.folded ? STR("folded header")
                       : l.broken || !headers_end_cleanly(method, header_bytes, l.end)
                           ? STR("malformed header line")
                           : request_validation_error(req, str_c(version));
    if (fault.n)
        reject_request(x, 400, arena_printf(&x->arena, "400 Bad Request: %.*s", STR_ARG(fault)));
    return fault.n == 0;
}

/* Returns the declared body length: 0 without a body, and UINT64_MAX for a chunked one. */
static uint64_t announced_bytes(const struct http_request *req)
{
    uint64_t n;
    if (http_request_has_header(req, STR("Transfer-Encoding")))
        return UINT64_MAX;
    struct str length = http_request_header(req, STR("Content-Length"));
    return length.n && num_parse_u64(length, 10, &n) ? n : 0;
}

static void on_password_checked(struct password_check *t)
{
    return_to_connection(container_of(t, struct exchange, password_check));
}

static void reject_unauthorized(struct exchange *x)
{
    http_response_header(&x->pub.response, STR("WWW-Authenticate"),
                         access_challenge(x->pub.access.policy));
    reject_request(x, 401, STR("Unauthorized\n"));
    counter_add_shared(&unauthorized, 1);
}

static void apply_auth_result(struct exchange *x, enum basic_auth_result v)
{
    switch (v) {
    case BASIC_AUTH_PASS:
        x->pub.access.identity = x->password_check.identity;
        return;
    case BASIC_AUTH_CONFIG_ERROR:
        reject_request(x, 500, STR("Internal Server Error\n"));
        return;
    case BASIC_AUTH_RATE_LIMITED:
        reject_request(x, 429, STR("Too Many Requests\n"));
        return;
    case BASIC_AUTH_UNAUTHORIZED:
        reject_unauthorized(x);
        return;
    case BASIC_AUTH_BUSY:
    case BASIC_AUTH_VERIFY_PASSWORD:
        reject_request(x, 503, STR("Service Unavailable\n"));
        return;
    }
}

static struct request_facts gather_facts(struct exchange *x)
{
    struct request_facts facts = { .may_be_probe = announced_bytes(&x->pub.request) == 0 };
    if (x->conn->handshake)
        facts.certificate_names = tls_accept_client_names(x->conn->handshake);
    return facts;
}

/* Applies the rate limit and authentication. Returns true if the connection was suspended for a
 * password check. */
static bool authenticate(struct exchange *x, void **context)
{
    struct http_server *s = x->server;
    x->auth = s->config.hooks.auth ? s->config.hooks.auth(s->config.hooks.arg) : NULL;
    if (!x->auth)
        return false;

    x->pub.access.policy = http_auth_policy(x->auth);
    const struct request_facts facts = gather_facts(x);
    enum basic_auth_result v =
        basic_auth_check(x->auth, &x->pub.request, &facts, clock_mono_ns(), &x->password_check);
    x->add_headers = v != BASIC_AUTH_CONFIG_ERROR && v != BASIC_AUTH_RATE_LIMITED;
    x->password_check.client_ip = x->conn->client_ip;
    if (v == BASIC_AUTH_PASS && x->password_check.known_user &&
        !password_worker_may_use_cache(s->password_worker, &x->password_check))
        v = BASIC_AUTH_VERIFY_PASSWORD;

    if (v == BASIC_AUTH_VERIFY_PASSWORD) {
        x->password_check.done = on_password_checked;
        x->stage = STAGE_VERIFY_PASSWORD;
        atomic_store(&x->state, EXCHANGE_HANDLING);
        set_phase(x->conn, CONN_HANDLED);
        if (password_worker_submit(s->password_worker, &x->password_check))
            return suspend_connection(x, context);

        /* The check was not queued, so there is no result to wait for. */
        x->stage = STAGE_HEADERS;
        atomic_store(&x->state, EXCHANGE_READING);
    }
    apply_auth_result(x, v);
    return false;
}

/* Returns whether the rules for client certificates have changed since the handshake, in which case
 * the connection must close. */
static bool client_trust_changed(struct conn *c)
{
    const struct http_auth_hooks *hooks = &c->server->config.hooks;
    if (!c->tls)
        return false;
    struct tls_server *now = hooks->tls(hooks->arg);
    bool same = now && tls_server_same_clients(now, c->tls);
    tls_server_release(now);
    return !same;
}

/* Authorizes the request and enters it into the ledger. Returns false if it is rejected. */
static bool admit(struct exchange *x)
{
    const struct http_server_config *config = &x->server->config;
    const enum request_class class =
        config->admit ? config->admit(config->arg, &x->pub) : CLASS_CRITICAL;
    if (x->pub.response.status == 401)
        counter_add_shared(&unauthorized, 1);
    if (x->conn->handshake && access_permits(&x->pub.access, ACCESS_ALL_ROLES))
        tls_accept_refund(x->conn->handshake);
    return class != CLASS_NONE && enter_ledger(x, class);
}

/* Decides after authentication whether to read the body or to respond immediately. */
static enum MHD_Result start_body(struct exchange *x)
{
    const struct http_request *req = &x->pub.request;
    uint64_t length = announced_bytes(req);

    /* This is the untrimmed value, as the library sees it. */
    const char *encoding =
        MHD_lookup_connection_value(x->mhd, MHD_HEADER_KIND, "Transfer-Encoding");
    if (encoding && !str_eq_nocase(str_c(encoding), STR("chunked"))) {
        /* The end of such a body is unknown. libmicrohttpd would wait for the connection to close.
         */
        reject_request(x, 501, STR("Unsupported transfer encoding"));
        return send_response(x);
    }

    /* libmicrohttpd accepts chunk line endings that proxies do not, so no further request may
     * follow. */
    if (length == UINT64_MAX)
        x->conn->once = true;

    if (!x->reject && length != UINT64_MAX && length > x->body.limit_bytes)
        reject_request(x, 413, STR("Request Entity Too Large\n"));
    x->pub.announced_bytes = length;
    x->reject = x->reject || !admit(x);
    if (x->reject && length > DISCARD_BYTES_MAX)
        return send_response(x);

    x->stage = STAGE_BODY;
    atomic_store_explicit(&x->conn->moved_ms, clock_mono().ms, memory_order_relaxed);
    set_phase(x->conn, CONN_BODY);
    return MHD_YES;
}

static enum MHD_Result receive_body(struct exchange *x, const char *upload, size_t *upload_bytes)
{
    atomic_store_explicit(&x->conn->moved_ms, clock_mono().ms, memory_order_relaxed);
    if (!x->reject) {
        buf_append(&x->body, upload, *upload_bytes);
        if (x->body.overflow)
            reject_request(x, 413, STR("Request Entity Too Large\n"));
        charge(x);
        x->reject = x->reject || x->cancelled;
    }

    if (x->reject) {
        buf_deinit(&x->body);
        x->discarded += *upload_bytes;
        if (x->discarded > DISCARD_BYTES_MAX + (uint64_t)x->body.limit_bytes)
            return MHD_NO;
    }
    *upload_bytes = 0;
    return MHD_YES;
}

static void start_handler(void *exchange)
{
    struct exchange *x = exchange;
    if (http_exchange_cancelled(&x->pub))
        return_to_connection(x);
    else
        x->server->config.handle(x->server->config.arg, &x->pub);
}

static enum MHD_Result call_handler(struct exchange *x)
{
    admission_set_stage(&x->entry, ADMISSION_WORKING, clock_mono().ms);
    x->pub.request.body = buf_view(&x->body);
    set_phase(x->conn, CONN_HANDLED);
    atomic_store(&x->state, EXCHANGE_HANDLING);
    atomic_fetch_add_explicit(&x->conn->worker->handled, 1, memory_order_relaxed);

    if (x->entry.class == CLASS_CRITICAL && x->body.n < LARGE_BODY_BYTES)
        start_handler(x);
    else
        worker_queue_submit(x, TASK_START, start_handler, x);

    if (atomic_load(&x->state) == EXCHANGE_DONE)
        return send_response(x);
    x->stage = STAGE_HANDLE;
    return MHD_YES;
}

static enum MHD_Result wait_for_owner(struct exchange *x, void **context)
{
    struct conn *c = x->conn;
    if (atomic_load(&x->state) == EXCHANGE_DONE)
        return send_response(x);
    if (suspend_connection(x, context))
        return MHD_YES;
    return *context ? send_response(x) : send_timeout_response(c);
}

enum MHD_Result exchange_access(void *arg, struct MHD_Connection *mhd, const char *url,
                                const char *method, const char *version, const char *upload,
                                size_t *upload_bytes, void **context)
{
    struct exchange *x = *context;
    struct conn *c = conn_of(mhd);
    (void)arg;
    (void)url;

    if (complete_resume(c)) {
        *context = NULL;
        return send_timeout_response(c);
    }
    if (!x) { /* The exchange was abandoned, but its body is still arriving. */
        *upload_bytes = 0;
        return MHD_NO;
    }

    switch (x->stage) {
    case STAGE_HEADERS:
        if (client_trust_changed(c))
            return MHD_NO;
        if (!read_headers(x, method, version))
            return send_response(x); /* Nothing after this request is read. */
        if (authenticate(x, context))
            return MHD_YES;
        if (!*context)
            return send_timeout_response(c);
        if (x->stage != STAGE_VERIFY_PASSWORD)
            return start_body(x);

        /* The password worker finished before the connection was suspended. */
        /* fall through */
    case STAGE_VERIFY_PASSWORD:
        atomic_store(&x->state, EXCHANGE_READING);
        apply_auth_result(x, x->password_check.matched ? BASIC_AUTH_PASS : BASIC_AUTH_UNAUTHORIZED);
        return start_body(x);
    case STAGE_BODY:
        if (*upload_bytes)
            return receive_body(x, upload, upload_bytes);
        return x->reject ? send_response(x) : call_handler(x);
    case STAGE_HANDLE:
        return wait_for_owner(x, context);
    case STAGE_RESPONDED:
        *upload_bytes = 0;
        return MHD_YES;
    }
    return MHD_NO;
}

/* Makes libmicrohttpd notice a half-closed connection. It misses an end of file that arrives
 * together with the last bytes (see has_hung_up() in http_server.c). After SHUT_RD it reads the
 * remaining data, including pipelined requests, and then sees end of file. */
static void propagate_half_close(struct conn *c)
{
    struct pollfd p = { .fd = c->fd, .events = POLLRDHUP };
    if (poll(&p, 1, 0) == 1 && (p.revents & POLLRDHUP))
        shutdown(c->fd, SHUT_RD);
}

/* Separates an exchange from its connection. If the connection failed before it was suspended, the
 * exchange is abandoned, and the result is true because the owner must now free it. */
static bool detach_exchange(struct exchange *x)
{
    struct http_server *s = x->server;
    int expected = EXCHANGE_HANDLING;

    /* Another thread may be polling the connection on behalf of this exchange. */
    mutex_lock(&s->lock);
    mark_unused(x->conn);
    if (atomic_load(&x->state) == expected)
        (void)cancel_read(x, CANCEL_CLIENT_LEFT);
    bool left = atomic_compare_exchange_strong(&x->state, &expected, EXCHANGE_ABANDONED);
    if (left)
        server_retain(s);
    else
        admission_remove(&s->ledger, &x->entry);
    mutex_unlock(&s->lock);
    return left;
}

void exchange_end(void *arg, struct MHD_Connection *mhd, void **context,
                  enum MHD_RequestTerminationCode code)
{
    struct http_server *s = arg;
    struct conn *c = conn_of(mhd);
    struct exchange *x = *context;
    (void)code;
    if (complete_resume(c))
        /* The connection failed before it could send the 503 for the abandoned exchange. */
        x = NULL;

    set_phase(c, CONN_IDLE);
    propagate_half_close(c);
    *context = NULL;
    if (x && !detach_exchange(x))
        exchange_release(x);

    if (atomic_fetch_sub(&s->running, 1) == 1 && atomic_load(&s->stopping)) {
        mutex_lock(&s->lock);
        cond_broadcast(&s->quiet);
        mutex_unlock(&s->lock);
    }
}
