/* Carries one request and its response between libmicrohttpd and the handler.
 *
 * libmicrohttpd makes all calls on the connection's pool thread. It calls exchange_begin() with the
 * raw request target. It then calls exchange_access() with the headers, with each chunk of the
 * body, when the request is complete, and whenever the connection is resumed. Finally it calls
 * exchange_end(). Version 0.9.75 omits that call after a second error in one request, so the
 * connection owns the exchange, and ends it when it closes.
 *
 * - X1: The request is copied into the exchange's arena, so it stays valid for its owner even if
 *   the connection is lost.
 * - X2: Before the response, only suspend_connection() suspends a connection. The thread that moves
 *   the state out of SUSPENDED resumes it, exactly once. That is the finishing thread, the password
 *   worker, or the thread that abandons the exchange.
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
 *   suspension begins and ends under the server lock, and counts in suspended_count until the pool
 *   thread has seen the connection again. */
#include "base/mem.h"
#include "base/metric_global.h"
#include "base/num.h"
#include "io/http_server/http_server_int.h"
#include "io/os/clock_io.h"
#include "io/os/crash.h"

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
    CORKED_BYTES = 128 * 1024, /* A streamed response is corked once this much has been sent. */
    BATCH_BYTES = 384 * 1024,  /* The target size of its chunks from then on. */
    FREE_LIST_MAX = 64,
    KEPT_BODY_BYTES = 16 * 1024, /* The largest buffer that an exchange on the free list keeps. */
    EMPTY_PULLS_MAX = 1000,      /* A producer that returns nothing this many times has failed. */
    SLOW_RESPONSE_MS = 1000,     /* See http_exchange_pin(). */
    BODY_COPIES = 8,             /* Decoding can triple a text, which a handler then copies. */
};

static void set_phase(struct conn *conn, enum conn_phase phase)
{
    atomic_store_explicit(&conn->since_ms, clock_mono().ms, memory_order_relaxed);
    atomic_store_explicit(&conn->phase, (int)phase, memory_order_relaxed);
}

/* ---- The list of connections. The caller holds the server lock. ---- */

static void link_conn(struct http_server *server, struct conn *conn)
{
    conn->unused_since_ms = clock_mono().ms;
    TAILQ_INSERT_HEAD(&server->conns, conn, link);
}

/* Records that the connection has no request in the ledger any more, which allows its eviction. */
static void mark_unused(struct conn *conn)
{
    if (!conn->admitted)
        return;
    conn->admitted = false;
    TAILQ_REMOVE(&conn->server->conns, conn, link);
    link_conn(conn->server, conn);
}

/* ---- Allocation ---- */

static struct exchange *exchange_acquire(struct http_server *server)
{
    mutex_lock(&server->lock);
    struct exchange *exchange = server->free_list;
    if (exchange) {
        server->free_list = exchange->next_free;
        server->free_count--;
    }
    mutex_unlock(&server->lock);

    if (!exchange) {
        exchange = MEM_NEW(struct exchange);
        arena_init(&exchange->arena, ARENA_NO_LIMIT);
    }
    exchange->server = server;
    return exchange;
}

/* Ends the charge of an exchange that is not listed any more and has freed its buffers. */
static void end_charge(struct exchange *exchange)
{
    struct exchange_memory *memory = &exchange->memory;
    struct memory_policy *policy = exchange->server->config.memory;
    memory_charge(policy, &memory->charge, &memory->own_part_bytes, 0);
    memory_charge(policy, &memory->charge, &memory->pinned_part_bytes, 0);
    ASSERT(memory->charge.bytes == 0);
}

static void exchange_free(struct exchange *exchange)
{
    arena_deinit(&exchange->arena);
    buf_deinit(&exchange->body);
    buf_deinit(&exchange->stream.chunk);
    buf_deinit(&exchange->pub.response.body);
    end_charge(exchange);
    mem_free(exchange);
}

/* Tells the producer of a streamed body, at most once, that it will not be called again. */
static void end_pull(struct exchange *exchange)
{
    struct http_response *res = &exchange->pub.response;
    if (res->pull_end) {
        void (*end)(void *) = res->pull_end;
        res->pull_end = NULL;
        end(res->pull_arg);
    }
}

/* Resets a finished exchange for reuse, keeping only small buffers. */
static void exchange_reset(struct exchange *exchange)
{
    struct arena arena = exchange->arena;
    struct buf body = exchange->body, response_body = exchange->pub.response.body;
    arena_reset(&arena);
    if (body.capacity > KEPT_BODY_BYTES)
        buf_deinit(&body);
    if (response_body.capacity > KEPT_BODY_BYTES)
        buf_deinit(&response_body);
    buf_deinit(&exchange->stream.chunk);
    buf_reset(&body);
    buf_reset(&response_body);
    end_charge(exchange);
    *exchange = (struct exchange){
        .server = exchange->server, .arena = arena, .body = body, .pub.response.body = response_body
    };
}

static void exchange_release(struct exchange *exchange)
{
    struct http_server *server = exchange->server;
    end_pull(exchange);
    http_auth_release(exchange->auth);
    exchange_reset(exchange);

    mutex_lock(&server->lock);
    bool keep = server->free_count < FREE_LIST_MAX;
    if (keep) {
        exchange->next_free = server->free_list;
        server->free_list = exchange;
        server->free_count++;
    }
    mutex_unlock(&server->lock);
    if (!keep)
        exchange_free(exchange);
}

void exchange_free_all(struct http_server *server)
{
    while (server->free_list) {
        struct exchange *exchange = server->free_list;
        server->free_list = exchange->next_free;
        exchange_free(exchange);
    }
    server->free_count = 0;
}

/* ---- Connections ---- */

/* Records that the worker has picked up the connection on fd, and returns what is known about it.
 * Connections arrive in order, so skipped sequence numbers were lost. */
static struct accepted_conn record_pickup(struct worker *worker, int fd)
{
    mutex_lock(&worker->server->lock);
    const struct accepted_conn accepted = worker->server->accepted[fd];
    ASSERT(accepted.number > worker->picked_up);
    worker->closed += accepted.number - worker->picked_up - 1;
    worker->picked_up = accepted.number;
    if (accepted.is_probe)
        worker->probes_open++;
    worker->thread = pthread_self();
    cond_broadcast(&worker->server->activity_ended);
    mutex_unlock(&worker->server->lock);
    return accepted;
}

/* Creates the state of a connection that a worker has picked up, and stores it in *context. */
static void conn_open(struct worker *worker, struct MHD_Connection *mhd, void **context)
{
    struct http_server *server = worker->server;
    const int fd = MHD_get_connection_info(mhd, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
    struct accepted_conn arrival = record_pickup(worker, fd);
    crash_prepare_thread(); /* The library has no callback for the start of its thread. */
    if (arrival.is_probe)
        return; /* A probe is already closed at the other end and sends no request. */

    struct conn *conn = MEM_NEW(struct conn);
    conn->fd = fd;
    conn->server = server;
    conn->mhd = mhd;
    conn->client_ip = arrival.client_ip;
    conn->local_port = arrival.local_port;
    conn->is_on_loopback = arrival.is_on_loopback;
    conn->is_passed = arrival.is_passed;
    conn->worker = worker;

    struct addr addr;
    if (addr_from_sockaddr(&addr, (struct sockaddr *)&arrival.from)) {
        struct buf text = { 0 };
        addr_write(&text, &addr);
        ASSERT(text.n < sizeof conn->peer);
        memcpy(conn->peer, text.p, text.n);
        buf_deinit(&text);
    }

    set_phase(conn, CONN_HEADERS);
    if (server->config.hooks.tls) {
        conn->tls = server->config.hooks.tls(server->config.hooks.arg);
        const union MHD_ConnectionInfo *info =
            MHD_get_connection_info(mhd, MHD_CONNECTION_INFO_GNUTLS_SESSION);
        if (conn->tls && info)
            conn->handshake = tls_accept_new(conn->tls, info->tls_session, conn->fd);
        if (!conn->handshake)
            shutdown(conn->fd, SHUT_RDWR);
    }

    *context = conn;
    mutex_lock(&server->lock);
    link_conn(server, conn);
    server->conns_count++;
    gauge_set(&connections, (double)server->conns_count);
    mutex_unlock(&server->lock);
}

static void end_request(struct conn *conn);

/* Frees the state of a closed connection. A watchdog probe has none. */
static void conn_close(struct worker *worker, void **context)
{
    struct http_server *server = worker->server;
    struct conn *conn = *context;
    if (conn)
        end_request(conn);

    mutex_lock(&server->lock);
    worker->closed++;
    if (conn) {
        ASSERT(!conn->awaited);
        TAILQ_REMOVE(&server->conns, conn, link);
        server->conns_count--;
        http_conn_set_closing(conn, false);
        gauge_set(&connections, (double)server->conns_count);
    } else {
        worker->probes_open--;
    }
    cond_broadcast(&server->activity_ended);
    mutex_unlock(&server->lock);

    *context = NULL;
    if (!conn)
        return;
    tls_accept_free(conn->handshake);
    tls_server_release(conn->tls);
    mem_free(conn);
}

void http_conn_notify(void *arg, struct MHD_Connection *mhd, void **context,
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
 * is abandoned and conn->exchange is NULL. */
static bool suspend_connection(struct exchange *exchange)
{
    struct http_server *server = exchange->server;
    struct conn *conn = exchange->conn;
    mutex_lock(&server->lock);
    if (server->grace_expired) {
        int expected = EXCHANGE_HANDLING;
        /* An abandoned exchange holds a reference to the server, which must exist before the owner
         * can see the new state. */
        http_server_retain(server);
        bool abandoned =
            atomic_compare_exchange_strong(&exchange->state, &expected, EXCHANGE_ABANDONED);
        if (abandoned)
            conn->exchange = NULL;
        mutex_unlock(&server->lock);
        if (!abandoned)
            http_server_release(server);
        return false;
    }

    conn->was_suspended = true;
    conn->awaited = exchange;
    server->suspended_count++;

    /* The state changes under the lock, or http_server_stop() could miss this connection. */
    struct MHD_Connection *mhd = exchange->mhd;
    MHD_suspend_connection(mhd);
    int expected = EXCHANGE_HANDLING;
    if (!atomic_compare_exchange_strong(&exchange->state, &expected, EXCHANGE_SUSPENDED)) {
        /* The owner finished in the meantime, and did not resume the connection (X3). */
        ASSERT(expected == EXCHANGE_DONE);
        MHD_resume_connection(mhd);
    }
    mutex_unlock(&server->lock);
    return true;
}

/* Updates the counters on the pool thread after a resume. Returns true if the exchange was
 * abandoned meanwhile. */
static bool complete_resume(struct conn *conn)
{
    struct http_server *server = conn->server;
    if (!conn->was_suspended)
        return false;

    conn->was_suspended = false;
    mutex_lock(&server->lock);
    bool abandoned = conn->abandoned;
    ASSERT(server->suspended_count > 0);
    server->suspended_count--;
    conn->awaited = NULL;
    conn->abandoned = false;
    cond_broadcast(&server->activity_ended);
    mutex_unlock(&server->lock);
    return abandoned;
}

/* Ends the ownership of the handler or the password worker. Frees the exchange if it was abandoned.
 */
static void return_to_connection(struct exchange *exchange)
{
    struct MHD_Connection *mhd = exchange->mhd;
    worker_queue_end_large_request(exchange);

    /* ABANDONED is final, because it keeps other threads from using the freed connection. */
    int state = atomic_load(&exchange->state);
    while (state != EXCHANGE_ABANDONED &&
           !atomic_compare_exchange_weak(&exchange->state, &state, EXCHANGE_DONE))
        continue;

    switch ((enum exchange_state)state) {
    case EXCHANGE_HANDLING:
        return; /* The pool thread has not suspended the connection and continues by itself. */
    case EXCHANGE_SUSPENDED:
        MHD_resume_connection(mhd);
        return;
    case EXCHANGE_ABANDONED: {
        struct http_server *server = exchange->server;
        mutex_lock(&server->lock);
        admission_remove(&server->ledger, &exchange->entry);
        mutex_unlock(&server->lock);
        end_pull(exchange);
        http_auth_release(exchange->auth);
        exchange_free(exchange);
        http_server_release(server);
        return;
    }
    case EXCHANGE_READING:
    case EXCHANGE_DONE:
        break;
    }
    ASSERT(!"finished twice");
}

/* ---- Admission ---- */

static struct str cancel_text(const struct http_server *server, enum cancel_reason reason)
{
    if (reason == CANCEL_SHED)
        return STR("The server has no connection or memory left for this request.\n");
    if (reason == CANCEL_CLIENT_LEFT)
        return STR("The client has closed the connection.\n");
    return server->config.limits.timeout_ms ? server->timeout_text
                                            : STR("The request took too long.\n");
}

/* Cancels the exchange if it is a read. Returns true if its handler had not started, in which case
 * it is back with its connection. The exchange must not be abandoned. The caller holds the server
 * lock. */
static bool cancel_read(struct exchange *exchange, enum cancel_reason reason)
{
    if (exchange->entry.class != CLASS_READ)
        return false;
    exchange->cancelled = reason;
    if (!worker_queue_withdraw(exchange, TASK_START))
        return false;
    return_to_connection(exchange);
    return true;
}

bool http_conn_abandon(struct conn *conn, enum cancel_reason reason)
{
    int expected = EXCHANGE_SUSPENDED;
    if (!conn->awaited || atomic_load(&conn->awaited->state) != expected)
        return false;
    if (cancel_read(conn->awaited, reason))
        return true;
    if (!atomic_compare_exchange_strong(&conn->awaited->state, &expected, EXCHANGE_ABANDONED))
        return false;

    /* The owner needs the server lock before it can release this reference. */
    http_server_retain(conn->server);
    conn->awaited = NULL;
    conn->abandoned = true;
    conn->abandoned_text = cancel_text(conn->server, reason);
    mark_unused(conn);
    MHD_resume_connection(conn->mhd);
    return true;
}

/* Takes the exchange out of the ledger and makes its response a 503. The caller holds the server
 * lock. */
static void revoke_admission(struct exchange *exchange)
{
    admission_remove(&exchange->server->ledger, &exchange->entry);
    if (atomic_load(&exchange->state) == EXCHANGE_ABANDONED)
        return;
    exchange->cancelled = CANCEL_SHED;
    exchange->conn->close_after_response = true;
    mark_unused(exchange->conn);
    counter_add_shared(&shed, 1);
}

void exchange_shed(struct admission_entry *entry)
{
    struct exchange *exchange = container_of(entry, struct exchange, entry);
    revoke_admission(exchange);
    if (atomic_load(&exchange->state) == EXCHANGE_ABANDONED)
        return;
    /* A client that is sending or receiving is disconnected. One that waits gets a 503. */
    if (entry->stage != ADMISSION_WORKING)
        http_conn_shutdown(exchange->conn);
    else if (!cancel_read(exchange, CANCEL_SHED))
        (void)http_conn_abandon(exchange->conn, CANCEL_SHED);
}

/* Enters the exchange into the ledger, and displaces another request if it is full. Returns false
 * if there is no room. A critical request then keeps the spare connection on which it has
 * arrived. */
static bool enter_ledger(struct exchange *exchange, enum request_class class)
{
    struct http_server *server = exchange->server;
    const int64_t now_ms = clock_mono().ms;
    admission_set_stage(&exchange->entry, ADMISSION_RECEIVING, now_ms);

    mutex_lock(&server->lock);
    const bool is_full = server->ledger.requests >= server->capacity[class];
    struct admission_entry *victim =
        is_full ? admission_connection_victim(&server->ledger, class, now_ms) : NULL;
    if (victim)
        exchange_shed(victim);

    const bool admitted = !is_full || victim || class == CLASS_CRITICAL;
    if (admitted) {
        exchange->entry.class = class;
        exchange->conn->admitted = true;
        admission_add(&server->ledger, &exchange->entry);

        /* A connection that was evicted just now stays open until its response is sent. */
        http_conn_set_closing(exchange->conn, exchange->conn->shut_down);
    } else {
        revoke_admission(exchange);
    }
    mutex_unlock(&server->lock);
    return admitted;
}

/* ---- Memory and cancellation ---- */

static struct client_rank rank_of(const struct exchange *exchange, enum request_class class)
{
    static const enum client_class classes[REQUEST_CLASSES] = {
        [CLASS_READ] = CLIENT_READ, [CLASS_WRITE] = CLIENT_WRITE, [CLASS_CRITICAL] = CLIENT_CRITICAL
    };
    return (struct client_rank){ .account = exchange->pub.account, .class = classes[class] };
}

static void on_charge_shed(void *server)
{
    http_server_wake(server);
}

static void begin_charge(struct exchange *exchange, enum request_class class)
{
    struct http_exchange *pub = &exchange->pub;
    if (!exchange->conn->is_passed ||
        !num_parse_u64(http_request_header(&pub->request, STR(HTTP_ACCOUNT_HEADER)), 10,
                       &pub->account))
        pub->account = client_account_key(pub->access.identity.name, exchange->client_ip.b,
                                          exchange->client_ip.n);

    exchange->memory.charge = (struct client_charge){ .rank = rank_of(exchange, class),
                                                      .shed = on_charge_shed,
                                                      .arg = exchange->server };
}

static void cancel_for_memory(struct exchange *exchange)
{
    mutex_lock(&exchange->server->lock);
    if (exchange->entry.listed)
        revoke_admission(exchange);
    mutex_unlock(&exchange->server->lock);
}

/* Cancels the exchange if its charge was shed. The thread that works on the exchange calls it, so
 * that the exchange does not grow until the accept thread gets to it. */
static void cancel_if_shed(struct exchange *exchange)
{
    if (exchange->memory.charge.is_shed && !exchange->cancelled)
        cancel_for_memory(exchange);
}

/* Measures the exchange, which may cancel it or other requests. The thread that works on the
 * exchange calls it. The arena of a write is left out: shedding cannot free it, and only one large
 * write is decoded at a time. */
static void update_charge(struct exchange *exchange)
{
    struct exchange_memory *memory = &exchange->memory;
    size_t bytes =
        exchange->body.n + exchange->pub.response.body.n + exchange->stream.chunk.capacity;
    if (exchange->entry.class == CLASS_READ)
        bytes += exchange->arena.used_bytes + memory->held_bytes;
    memory_charge(exchange->server->config.memory, &memory->charge, &memory->own_part_bytes, bytes);

    /* A response in transit can be ended only by closing its connection. */
    if (exchange->entry.stage != ADMISSION_SENDING)
        cancel_if_shed(exchange);
}

/* Protects a write that has been received completely, unless it has just been shed. */
static void commit_charge(struct exchange *exchange)
{
    struct client_rank rank = rank_of(exchange, exchange->entry.class);
    rank.is_committed = true;
    memory_rank_charge(exchange->server->config.memory, &exchange->memory.charge, rank);
    cancel_if_shed(exchange);
}

void exchange_review_charges(struct http_server *server, int64_t now_ms)
{
    struct memory_policy *policy = server->config.memory;
    memory_shed_clients(policy);

    mutex_lock(&server->lock);
    for (struct admission_entry *entry = LIST_FIRST(&server->ledger.entries), *next; entry;
         entry = next) {
        struct exchange *exchange = container_of(entry, struct exchange, entry);
        struct exchange_memory *memory = &exchange->memory;
        next = LIST_NEXT(entry, link);

        if (entry->stage == ADMISSION_SENDING) {
            const bool is_slow = now_ms - entry->since_ms >= SLOW_RESPONSE_MS;

            /* A write has been applied by now, so its response is no more important than a read. */
            if (is_slow && entry->class != CLASS_READ)
                memory_rank_charge(policy, &memory->charge, rank_of(exchange, CLASS_READ));
            if (is_slow || entry->since_ms < server->pinned_at_ms)
                memory_charge(policy, &memory->charge, &memory->pinned_part_bytes,
                              memory->pinned_bytes);
        }
        if (memory->charge.is_shed)
            exchange_shed(entry);
    }
    mutex_unlock(&server->lock);
}

void http_exchange_hold(struct http_exchange *pub, size_t bytes)
{
    struct exchange *exchange = container_of(pub, struct exchange, pub);
    exchange->memory.held_bytes += bytes;
    update_charge(exchange);
}

void http_exchange_pin(struct http_exchange *pub, size_t bytes)
{
    container_of(pub, struct exchange, pub)->memory.pinned_bytes += bytes;
}

struct client_charge *http_exchange_charge(struct http_exchange *pub)
{
    return &container_of(pub, struct exchange, pub)->memory.charge;
}

bool http_exchange_cancelled(struct http_exchange *pub)
{
    struct exchange *exchange = container_of(pub, struct exchange, pub);
    if (exchange->entry.class != CLASS_READ)
        return false;

    update_charge(exchange);
    if (exchange->entry.stage == ADMISSION_WORKING &&
        clock_mono_coarse().ms - exchange->entry.since_ms >=
            exchange->server->config.limits.read_timeout_ms)
        exchange->cancelled = CANCEL_TIMEOUT;
    return exchange->cancelled != CANCEL_NONE ||
           atomic_load(&exchange->state) == EXCHANGE_ABANDONED;
}

/* ---- The owner's side ---- */

/* Replaces the chunk with the next one. It is empty only at the end, or if the producer has paused
 * or failed. */
static void pull_chunk(struct exchange *exchange)
{
    const struct http_response *res = &exchange->pub.response;
    buf_reset(&exchange->stream.chunk);
    exchange->stream.chunk_offset = 0;
    exchange->stream.wants_pause = false;

    /* Each chunk costs two thread switches, so a client that has shown that it reads gets large
     * ones. */
    const size_t enough = exchange->stream.corked ? BATCH_BYTES : 1;
    struct buf piece = { 0 };
    for (int pulls = 0; exchange->stream.chunk.n < enough && !exchange->stream.chunk_is_last &&
                        !exchange->stream.wants_pause && !exchange->stream.pull_failed;
         pulls++) {
        /* Some producers add nothing to a buffer that they consider full. Once the chunk has data,
         * they therefore write to an empty buffer, which is then appended to it. */
        struct buf *out = exchange->stream.chunk.n ? &piece : &exchange->stream.chunk;
        exchange->stream.pull_failed =
            exchange->cancelled || (exchange->stream.chunk.n == 0 && pulls == EMPTY_PULLS_MAX) ||
            !res->pull(res->pull_arg, out, &exchange->stream.chunk_is_last);
        if (out == &piece && piece.n == 0)
            break;
        buf_str(&exchange->stream.chunk, buf_view(&piece));
        buf_reset(&piece);
    }
    buf_deinit(&piece);
    update_charge(exchange);
}

static void pull_first_chunk(void *arg)
{
    struct exchange *exchange = arg;
    if (atomic_load(&exchange->state) != EXCHANGE_ABANDONED)
        pull_chunk(exchange);
    return_to_connection(exchange);
}

void http_exchange_finish(struct http_exchange *pub)
{
    struct exchange *exchange = container_of(pub, struct exchange, pub);
    ASSERT(pub->response.status >= 200 && pub->response.status <= 999);
    update_charge(exchange);
    if (!pub->response.pull)
        exchange->memory.pinned_bytes = 0;
    if (exchange->memory.pinned_bytes >= CLIENT_SMALL_BYTES) {
        exchange->server->pinned_at_ms = clock_mono().ms;
        http_server_wake(exchange->server);
    }

    if (pub->response.pull && !exchange->is_head && !exchange->cancelled)
        worker_queue_submit(exchange, TASK_CONTINUE, pull_first_chunk, exchange);
    else
        return_to_connection(exchange);
}

void http_exchange_defer(struct http_exchange *pub, void (*run)(void *arg), void *arg)
{
    worker_queue_submit(container_of(pub, struct exchange, pub), TASK_CONTINUE, run, arg);
}

bool http_exchange_client_gone(struct http_exchange *pub)
{
    struct exchange *exchange = container_of(pub, struct exchange, pub);
    if (exchange->entry.class != CLASS_READ)
        return false;
    if (exchange->cancelled || atomic_load(&exchange->state) == EXCHANGE_ABANDONED)
        return true;

    struct http_server *server = exchange->server;

    /* The lock prevents the exchange from being abandoned and its descriptor from being closed. */
    mutex_lock(&server->lock);
    bool gone = atomic_load(&exchange->state) == EXCHANGE_ABANDONED;
    if (!gone) {
        struct pollfd p = { .fd = exchange->conn->fd, .events = POLLRDHUP };
        gone = poll(&p, 1, 0) == 1 && (p.revents & (POLLRDHUP | POLLHUP | POLLERR));
    }
    mutex_unlock(&server->lock);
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
    container_of(pub, struct exchange, pub)->stream.wants_pause = true;
}

static void conn_unpause(struct conn *conn)
{
    conn->paused = false;
    MHD_resume_connection(conn->mhd);
}

/* Produces a chunk and resumes the connection, unless the producer has to wait for data. */
static void pull_next_chunk(void *arg)
{
    struct exchange *exchange = arg;
    struct http_server *server = exchange->server;
    pull_chunk(exchange);

    mutex_lock(&server->lock);
    exchange->conn->pulling = NULL;
    set_phase(exchange->conn, CONN_WRITING);
    if (exchange->stream.chunk.n || !exchange->stream.wants_pause || exchange->stream.resumed ||
        exchange->cancelled)
        conn_unpause(exchange->conn);
    mutex_unlock(&server->lock);
}

/* Suspends the connection until the next chunk is ready (X6). Returns false if it is closing. */
static bool request_next_chunk(struct exchange *exchange)
{
    struct http_server *server = exchange->server;
    mutex_lock(&server->lock);
    const bool allowed = !server->grace_expired && !exchange->conn->shut_down;
    if (allowed) {
        exchange->conn->paused = true;
        exchange->conn->was_suspended = true;
        exchange->conn->pulling = exchange;
        exchange->stream.resumed = false;
        set_phase(exchange->conn, CONN_WRITING);
        server->suspended_count++;
        MHD_suspend_connection(exchange->mhd);
    }
    mutex_unlock(&server->lock);

    if (allowed)
        worker_queue_submit(exchange, TASK_NEXT_CHUNK, pull_next_chunk, exchange);
    return allowed;
}

void http_conn_interrupt_stream(struct conn *conn)
{
    if (conn->pulling) {
        conn->pulling->cancelled = CANCEL_CLIENT_LEFT;
        if (!worker_queue_withdraw(conn->pulling, TASK_NEXT_CHUNK))
            return; /* pull_next_chunk() resumes the connection. */
        conn->pulling = NULL;
    }
    if (conn->paused)
        conn_unpause(conn);
}

void http_exchange_resume(struct http_exchange *pub)
{
    struct exchange *exchange = container_of(pub, struct exchange, pub);
    mutex_lock(&exchange->server->lock);
    if (atomic_load(&exchange->state) != EXCHANGE_ABANDONED && exchange->conn->paused &&
        !exchange->conn->pulling)
        conn_unpause(exchange->conn);
    else
        exchange->stream.resumed = true;
    mutex_unlock(&exchange->server->lock);
}

/* ---- Responding ---- */

/* Switches TCP_CORK, which is used once a client has shown that it reads. libmicrohttpd sends
 * chunks no larger than the connection's buffer. The kernel must hold several of them to build full
 * segments. */
static void set_corked(struct exchange *exchange, bool on)
{
    if (exchange->stream.corked == on)
        return;
    exchange->stream.corked = on;
    setsockopt(exchange->conn->fd, IPPROTO_TCP, TCP_CORK, &(int){ on }, sizeof(int));
    const int unsent_bytes = on ? CORKED_BYTES : UNSENT_BYTES;
    setsockopt(exchange->conn->fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &unsent_bytes, sizeof(int));
}

/* Copies the next bytes of a streamed body into libmicrohttpd's buffer. */
static ssize_t pull_bytes(void *arg, uint64_t sent_bytes, char *out, size_t out_bytes)
{
    struct exchange *exchange = arg;
    (void)complete_resume(exchange->conn);
    if (exchange->stream.pull_failed || exchange->cancelled)
        return MHD_CONTENT_READER_END_WITH_ERROR;

    const struct str next =
        str_sub(buf_view(&exchange->stream.chunk), exchange->stream.chunk_offset, out_bytes);
    if (next.n == 0 && exchange->stream.chunk_is_last) {
        set_corked(exchange, /*on=*/false);
        return MHD_CONTENT_READER_END_OF_STREAM;
    }
    if (next.n == 0)
        return request_next_chunk(exchange) ? 0 : MHD_CONTENT_READER_END_WITH_ERROR;

    set_corked(exchange, sent_bytes >= CORKED_BYTES);
    memcpy(out, next.p, next.n);
    exchange->stream.chunk_offset += next.n;
    set_phase(exchange->conn, CONN_WRITING);
    return (ssize_t)next.n;
}

/* Builds the library's response. A streamed body that ends with its first chunk is sent with a
 * Content-Length. Returns NULL on failure. */
static struct MHD_Response *make_response(struct exchange *exchange)
{
    struct http_response *res = &exchange->pub.response;
    struct str whole = buf_view(&res->body);
    if (res->pull) {
        if (exchange->stream.pull_failed)
            return NULL;
        if (!exchange->stream.chunk_is_last)
            return MHD_create_response_from_callback(MHD_SIZE_UNKNOWN, RESPONSE_CHUNK_BYTES,
                                                     pull_bytes, exchange, NULL);
        whole = buf_view(&exchange->stream.chunk);
    }

    /* The library does not write to a persistent buffer. */
    void *bytes = discard_const(whole.p);
    return MHD_create_response_from_buffer(whole.n, bytes, MHD_RESPMEM_PERSISTENT);
}

/* Hands a response to libmicrohttpd, and releases the caller's reference to it. */
static enum MHD_Result queue_response(struct MHD_Connection *mhd, struct conn *conn, int status,
                                      struct MHD_Response *response)
{
    if (conn->close_after_response || conn->server->crowded ||
        atomic_load_explicit(&conn->server->stopping, memory_order_relaxed))
        MHD_add_response_header(response, "Connection", "close");
    enum MHD_Result ok = MHD_queue_response(mhd, (unsigned)status, response);
    MHD_destroy_response(response);
    return ok;
}

/* A redirect repeats the URL, possibly escaped. The library closes the connection if the response
 * headers do not fit into its buffer beside the request, which leaves half of the limit for
 * them. */
static void replace_oversized_redirect(struct exchange *exchange)
{
    struct http_response *res = &exchange->pub.response;
    const struct str location = http_header_get(res->headers, res->headers_count, STR("Location"));
    if (location.n <= exchange->server->config.limits.header_bytes_max / 2)
        return;
    res->headers_count = 0;
    buf_reset(&res->body);
    http_response_text(res, 414, STR("text/plain; charset=utf-8"),
                       STR("The URL is too long for a redirect.\n"));
}

/* Frees the response of a cancelled request, which may be incomplete, and prepares a 503. */
static void replace_cancelled_response(struct exchange *exchange)
{
    struct http_response *res = &exchange->pub.response;
    end_pull(exchange);
    buf_deinit(&res->body);
    buf_deinit(&exchange->stream.chunk);
    buf_deinit(&exchange->body);
    *res = (struct http_response){ 0 };
    http_response_text(res, 503, STR("text/plain; charset=utf-8"),
                       cancel_text(exchange->server, exchange->cancelled));
}

/* Sets the final status, and reports a request that has not reached its handler. */
static void report_outcome(struct exchange *exchange)
{
    if (exchange->cancelled)
        replace_cancelled_response(exchange);
    if (exchange->is_rejected && exchange->server->config.rejected)
        exchange->server->config.rejected(exchange->server->config.arg, &exchange->pub);
}

/* Queues the response of the exchange. MHD_NO closes the connection. */
static enum MHD_Result send_response(struct exchange *exchange)
{
    struct http_response *res = &exchange->pub.response;
    set_phase(exchange->conn, CONN_WRITING);
    exchange->stage = STAGE_RESPONDED;

    /* The stage changes first, so that exchange_shed() closes the connection if it comes too late
     * for the test below. */
    admission_set_stage(&exchange->entry, ADMISSION_SENDING, clock_mono().ms);
    report_outcome(exchange);
    replace_oversized_redirect(exchange);
    if (exchange->add_headers)
        basic_auth_add_headers(exchange->auth, res);

    struct MHD_Response *response = make_response(exchange);
    if (!response)
        return MHD_NO;
    for (size_t i = 0; i < res->headers_count; i++)
        MHD_add_response_header(response, arena_cstr(&exchange->arena, res->headers[i].name),
                                arena_cstr(&exchange->arena, res->headers[i].value));
    return queue_response(exchange->mhd, exchange->conn, res->status, response);
}

static void reject_request(struct exchange *exchange, int status, struct str text)
{
    http_response_text(&exchange->pub.response, status, STR("text/plain; charset=utf-8"), text);
    http_response_header(&exchange->pub.response, STR("X-Content-Type-Options"), STR("nosniff"));
    exchange->is_rejected = true;
}

/* Responds with 503 on a connection whose exchange was abandoned. */
static enum MHD_Result send_timeout_response(struct conn *conn)
{
    struct str text = conn->abandoned_text.n ? conn->abandoned_text : conn->server->timeout_text;
    void *bytes = discard_const(text.p);
    set_phase(conn, CONN_WRITING);
    struct MHD_Response *response =
        MHD_create_response_from_buffer(text.n, bytes, MHD_RESPMEM_PERSISTENT);
    MHD_add_response_header(response, "Content-Type", "text/plain; charset=utf-8");
    return queue_response(conn->mhd, conn, 503, response);
}

/* ---- Reading ---- */

void *exchange_begin(void *arg, const char *uri, struct MHD_Connection *mhd)
{
    struct http_server *server = arg;
    struct exchange *exchange = exchange_acquire(server);
    struct http_request *req = &exchange->pub.request;
    exchange->mhd = mhd;
    exchange->conn = conn_of(mhd);
    end_request(exchange->conn);
    exchange->conn->exchange = exchange;
    exchange->conn->has_request = true;
    exchange->client_ip = exchange->conn->client_ip;
    exchange->local_port = exchange->conn->local_port;
    exchange->pub.is_plain_loopback = exchange->conn->is_on_loopback && !exchange->conn->handshake;
    atomic_store(&exchange->state, EXCHANGE_READING);
    atomic_fetch_add(&server->running, 1);
    counter_add_shared(&requests, 1);
    set_phase(exchange->conn, CONN_HEADERS);

    struct str target = arena_str(&exchange->arena, str_c(uri));
    size_t query_start = str_find_byte(target, '?');
    if (query_start != STR_NPOS && library_has_old_parser()) {
        /* The library indexes the parameters in the connection's buffer, and the old parser sends
         * no response when they fill it. That index is never used, so truncate the library's copy
         * of the query. */
        char *library_uri = discard_const(uri);
        library_uri[query_start + 1] = '\0';
    }

    req->target = target;
    req->path = query_start == STR_NPOS ? target : str_sub(target, 0, query_start);
    req->query = query_start == STR_NPOS ? STR_EMPTY : str_from(target, query_start + 1);
    req->arena = &exchange->arena;

    /* The request may outlive the connection. */
    req->peer = arena_str(&exchange->arena, str_c(exchange->conn->peer));
    req->body = STR_EMPTY;
    req->host = STR_EMPTY;
    return NULL;
}

struct header_list {
    struct exchange *exchange;
    struct http_header *headers;
    size_t count, capacity;
    const char *end; /* The end of the previous value in the library's buffer. */
    bool folded, broken;
};

/* The old parser misreads some malformed header lines without reporting an error. The next three
 * functions detect that from the positions of the names and values in its buffer. */

/* Detects obsolete line folding. libmicrohttpd splits lines in place, so a value normally follows
 * its name directly. For a continuation line it moves the name elsewhere. */
static bool is_folded(const char *key, size_t key_bytes, const char *value)
{
    uintptr_t end = (uintptr_t)key + key_bytes + 1, start = (uintptr_t)value;
    if (start < end)
        return true;
    for (const char *p = key + key_bytes + 1; p < value; p++)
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

static enum MHD_Result add_header(void *arg, enum MHD_ValueKind kind, const char *key,
                                  size_t key_bytes, const char *value, size_t value_bytes)
{
    struct header_list *list = arg;
    (void)kind;
    ASSERT(list->count < list->capacity);
    if (library_has_old_parser()) {
        list->folded = list->folded || !value || is_folded(key, key_bytes, value);
        list->broken = list->broken || !is_next_line(list->end, key);
        list->end = value ? value + value_bytes : NULL;
    }

    /* Surrounding whitespace is not part of the value. */
    struct str plain = str_trim_set(str_of(value ? value : "", value_bytes), STR(" \t"));
    list->headers[list->count++] =
        (struct http_header){ arena_str(&list->exchange->arena, str_of(key, key_bytes)),
                              arena_str(&list->exchange->arena, plain) };
    return MHD_YES;
}

/* Copies and validates the headers. Returns false after preparing a 400 or 431 response. */
static bool read_headers(struct exchange *exchange, const char *method, const char *version)
{
    struct http_request *req = &exchange->pub.request;
    int count = MHD_get_connection_values_n(exchange->mhd, MHD_HEADER_KIND, NULL, NULL);
    struct header_list list = { .exchange = exchange, .capacity = count > 0 ? (size_t)count : 0 };
    list.headers = arena_alloc_array(&exchange->arena, list.capacity, sizeof *list.headers);
    MHD_get_connection_values_n(exchange->mhd, MHD_HEADER_KIND, add_header, &list);

    req->headers = list.headers;
    req->headers_count = list.count;
    req->method = arena_str(&exchange->arena, str_c(method));
    req->host = http_request_header(req, STR("Host"));
    exchange->is_head = str_eq(req->method, STR("HEAD"));
    exchange->body.limit_bytes = exchange->server->config.limits.body_bytes_max;

    const size_t header_bytes =
        MHD_get_connection_info(exchange->mhd, MHD_CONNECTION_INFO_REQUEST_HEADER_SIZE)
            ->header_size;
    if (header_bytes > exchange->server->config.limits.header_bytes_max) {
        reject_request(exchange, 431,
                       arena_printf(&exchange->arena,
                                    "431 Request Header Fields Too Large: the limit is %zu bytes "
                                    "(TOCSIN_WEB_MAX_HEADER_SIZE)",
                                    exchange->server->config.limits.header_bytes_max));
        return false;
    }

    struct str fault;
    if (list.folded)
        fault = STR("folded header");
    else if (list.broken || !headers_end_cleanly(method, header_bytes, list.end))
        fault = STR("malformed header line");
    else
        fault = request_validation_error(req, str_c(version));
    if (fault.n)
        reject_request(exchange, 400,
                       arena_printf(&exchange->arena, "400 Bad Request: %.*s", STR_ARG(fault)));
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

static void on_password_checked(struct password_check *check)
{
    return_to_connection(container_of(check, struct exchange, password_check));
}

static void reject_unauthorized(struct exchange *exchange)
{
    http_response_header(&exchange->pub.response, STR("WWW-Authenticate"),
                         access_challenge(exchange->pub.access.policy));
    reject_request(exchange, 401, STR("Unauthorized\n"));
    counter_add_shared(&unauthorized, 1);
}

static void apply_auth_result(struct exchange *exchange, enum basic_auth_result result)
{
    switch (result) {
    case BASIC_AUTH_PASS:
        exchange->pub.access.identity = exchange->password_check.identity;
        return;
    case BASIC_AUTH_CONFIG_ERROR:
        reject_request(exchange, 500, STR("Internal Server Error\n"));
        return;
    case BASIC_AUTH_RATE_LIMITED:
        reject_request(exchange, 429, STR("Too Many Requests\n"));
        return;
    case BASIC_AUTH_UNAUTHORIZED:
        reject_unauthorized(exchange);
        return;
    case BASIC_AUTH_BUSY:
    case BASIC_AUTH_VERIFY_PASSWORD: /* The password worker did not accept the check. */
        reject_request(exchange, 503, STR("Service Unavailable\n"));
        return;
    }
}

static struct request_facts gather_facts(struct exchange *exchange)
{
    struct request_facts facts = { .may_be_exempt = announced_bytes(&exchange->pub.request) == 0 };
    if (exchange->conn->handshake)
        facts.certificate_names = tls_accept_client_names(exchange->conn->handshake);
    return facts;
}

/* Applies the rate limit and authentication. Returns true if the connection was suspended for a
 * password check. */
static bool authenticate(struct exchange *exchange)
{
    struct http_server *server = exchange->server;
    exchange->auth =
        server->config.hooks.auth ? server->config.hooks.auth(server->config.hooks.arg) : NULL;
    if (!exchange->auth)
        return false;

    exchange->pub.access.policy = http_auth_policy(exchange->auth);
    struct request_facts facts = gather_facts(exchange);
    struct access_identity url_identity = { 0 };
    if (server->config.identify_url &&
        server->config.identify_url(server->config.arg, &exchange->pub.request, &url_identity))
        facts.url_identity = &url_identity;
    enum basic_auth_result result = basic_auth_check(exchange->auth, &exchange->pub.request, &facts,
                                                     clock_mono_ns(), &exchange->password_check);
    exchange->add_headers = result != BASIC_AUTH_CONFIG_ERROR && result != BASIC_AUTH_RATE_LIMITED;
    exchange->password_check.client_ip = exchange->conn->client_ip;
    /* A known user can have passed only through the password cache, which may not apply. */
    if (result == BASIC_AUTH_PASS && exchange->password_check.known_user &&
        !password_worker_may_use_cache(server->password_worker, &exchange->password_check))
        result = BASIC_AUTH_VERIFY_PASSWORD;

    if (result == BASIC_AUTH_VERIFY_PASSWORD) {
        exchange->password_check.done = on_password_checked;
        exchange->stage = STAGE_VERIFY_PASSWORD;
        atomic_store(&exchange->state, EXCHANGE_HANDLING);
        set_phase(exchange->conn, CONN_HANDLED);
        if (password_worker_submit(server->password_worker, &exchange->password_check))
            return suspend_connection(exchange);

        /* The check was not queued, so there is no result to wait for. */
        exchange->stage = STAGE_HEADERS;
        atomic_store(&exchange->state, EXCHANGE_READING);
    }
    apply_auth_result(exchange, result);
    return false;
}

/* Returns whether the rules for client certificates have changed since the handshake, in which case
 * the connection must close. */
static bool client_trust_changed(struct conn *conn)
{
    const struct http_auth_hooks *hooks = &conn->server->config.hooks;
    if (!conn->tls)
        return false;
    struct tls_server *current = hooks->tls(hooks->arg);
    bool same = current && tls_server_same_clients(current, conn->tls);
    tls_server_release(current);
    return !same;
}

/* Authorizes the request and enters it into the ledger. Returns false if it is rejected. */
static bool admit(struct exchange *exchange)
{
    const struct http_server_config *config = &exchange->server->config;
    const enum request_class class =
        config->admit ? config->admit(config->arg, &exchange->pub) : CLASS_CRITICAL;
    if (exchange->pub.response.status == 401)
        counter_add_shared(&unauthorized, 1);
    /* The TLS handshake of a client that has any role does not count towards the handshake
     * limit. */
    if (exchange->conn->handshake &&
        access_permits(&exchange->pub.access, ACCESS_ALL_ROLES | ACCESS_LINK))
        tls_accept_refund(exchange->conn->handshake);
    if (class == CLASS_NONE)
        return false;
    begin_charge(exchange, class);
    return enter_ledger(exchange, class);
}

/* Decides after authentication whether to read the body or to respond immediately. */
static enum MHD_Result start_body(struct exchange *exchange)
{
    const struct http_request *req = &exchange->pub.request;
    uint64_t length = announced_bytes(req);

    /* This is the untrimmed value, as the library sees it. */
    const char *encoding =
        MHD_lookup_connection_value(exchange->mhd, MHD_HEADER_KIND, "Transfer-Encoding");
    if (encoding && !str_eq_nocase(str_c(encoding), STR("chunked"))) {
        /* The end of such a body is unknown. libmicrohttpd would wait for the connection to close.
         */
        reject_request(exchange, 501, STR("Unsupported transfer encoding"));
        return send_response(exchange);
    }

    /* A chunked request is the last on its connection. libmicrohttpd accepts chunk line endings
     * that proxies do not, so the two could disagree about where the next request starts. */
    if (length == UINT64_MAX)
        exchange->conn->close_after_response = true;

    if (!exchange->is_rejected && length != UINT64_MAX && length > exchange->body.limit_bytes)
        reject_request(exchange, 413, STR("Request Entity Too Large\n"));
    exchange->pub.announced_bytes = length;
    if (!exchange->is_rejected && !admit(exchange))
        exchange->is_rejected = true;
    if (exchange->is_rejected && length > DISCARD_BYTES_MAX)
        return send_response(exchange);

    exchange->stage = STAGE_BODY;
    atomic_store_explicit(&exchange->conn->body_received_ms, clock_mono().ms, memory_order_relaxed);
    set_phase(exchange->conn, CONN_BODY);
    return MHD_YES;
}

/* Stores a part of the body, or discards it if the request is rejected (X5). */
static enum MHD_Result receive_body(struct exchange *exchange, const char *upload,
                                    size_t *upload_bytes)
{
    atomic_store_explicit(&exchange->conn->body_received_ms, clock_mono().ms, memory_order_relaxed);
    if (!exchange->is_rejected) {
        buf_append(&exchange->body, upload, *upload_bytes);
        if (exchange->body.overflow)
            reject_request(exchange, 413, STR("Request Entity Too Large\n"));
        update_charge(exchange);
        exchange->is_rejected = exchange->is_rejected || exchange->cancelled;
    }

    if (exchange->is_rejected) {
        buf_deinit(&exchange->body);
        exchange->discarded_bytes += *upload_bytes;
        if (exchange->discarded_bytes > DISCARD_BYTES_MAX + (uint64_t)exchange->body.limit_bytes)
            return MHD_NO;
    }
    *upload_bytes = 0;
    return MHD_YES;
}

static void start_handler(void *arg)
{
    struct exchange *exchange = arg;
    if (http_exchange_cancelled(&exchange->pub))
        return_to_connection(exchange);
    else
        exchange->server->config.handle(exchange->server->config.arg, &exchange->pub);
}

/* Starts the handler of a complete request, and responds if it has already finished. */
static enum MHD_Result call_handler(struct exchange *exchange)
{
    if (exchange->entry.class != CLASS_READ)
        commit_charge(exchange);

    /* The handler of a large critical request admits its alerts one by one. */
    if (exchange->entry.class != CLASS_CRITICAL &&
        !memory_allows_briefly(exchange->server->config.memory, BODY_COPIES * exchange->body.n))
        cancel_for_memory(exchange);
    exchange->is_rejected = exchange->cancelled != CANCEL_NONE;
    if (exchange->is_rejected)
        return send_response(exchange);

    admission_set_stage(&exchange->entry, ADMISSION_WORKING, clock_mono().ms);
    exchange->pub.request.body = buf_view(&exchange->body);
    set_phase(exchange->conn, CONN_HANDLED);
    atomic_store(&exchange->state, EXCHANGE_HANDLING);
    atomic_fetch_add_explicit(&exchange->conn->worker->handled, 1, memory_order_relaxed);

    if (exchange->entry.class == CLASS_CRITICAL && exchange->body.n < LARGE_BODY_BYTES)
        start_handler(exchange);
    else
        worker_queue_submit(exchange, TASK_START, start_handler, exchange);

    if (atomic_load(&exchange->state) == EXCHANGE_DONE)
        return send_response(exchange);
    exchange->stage = STAGE_HANDLE;
    return MHD_YES;
}

/* Suspends the connection until the exchange is finished (X4), or responds if it cannot wait. */
static enum MHD_Result wait_for_owner(struct exchange *exchange)
{
    struct conn *conn = exchange->conn;
    if (atomic_load(&exchange->state) == EXCHANGE_DONE)
        return send_response(exchange);
    if (suspend_connection(exchange))
        return MHD_YES;
    /* The grace period of a shutdown is over, and may have abandoned the exchange. */
    return conn->exchange ? send_response(exchange) : send_timeout_response(conn);
}

enum MHD_Result exchange_access(void *arg, struct MHD_Connection *mhd, const char *url,
                                const char *method, const char *version, const char *upload,
                                size_t *upload_bytes, void **context)
{
    struct conn *conn = conn_of(mhd);
    struct exchange *exchange = conn->exchange;
    (void)arg;
    (void)url;
    (void)context;

    if (complete_resume(conn)) { /* The exchange was abandoned while suspended. */
        conn->exchange = NULL;
        return send_timeout_response(conn);
    }
    if (!exchange) { /* The exchange was abandoned, but its body is still arriving. */
        *upload_bytes = 0;
        return MHD_NO;
    }

    switch (exchange->stage) {
    case STAGE_HEADERS:
        if (client_trust_changed(conn))
            return MHD_NO;
        if (!read_headers(exchange, method, version))
            return send_response(exchange); /* Nothing after this request is read. */
        if (authenticate(exchange))
            return MHD_YES;  /* The connection is suspended until the password has been checked. */
        if (!conn->exchange) /* A shutdown abandoned the exchange during the password check. */
            return send_timeout_response(conn);
        if (exchange->stage != STAGE_VERIFY_PASSWORD)
            return start_body(exchange);

        /* The password worker finished before the connection was suspended. */
        /* fall through */
    case STAGE_VERIFY_PASSWORD:
        atomic_store(&exchange->state, EXCHANGE_READING);
        apply_auth_result(exchange, exchange->password_check.matched ? BASIC_AUTH_PASS
                                                                     : BASIC_AUTH_UNAUTHORIZED);
        return start_body(exchange);
    case STAGE_BODY:
        if (*upload_bytes)
            return receive_body(exchange, upload, upload_bytes);
        return exchange->is_rejected ? send_response(exchange) : call_handler(exchange);
    case STAGE_HANDLE:
        return wait_for_owner(exchange);
    case STAGE_RESPONDED:
        *upload_bytes = 0;
        return MHD_YES;
    }
    return MHD_NO;
}

/* Makes libmicrohttpd notice a half-closed connection. It misses an end of file that arrives
 * together with the last bytes (see has_hung_up() in http_server.c). After SHUT_RD it reads the
 * remaining data, including pipelined requests, and then sees end of file. */
static void propagate_half_close(struct conn *conn)
{
    struct pollfd p = { .fd = conn->fd, .events = POLLRDHUP };
    if (poll(&p, 1, 0) == 1 && (p.revents & POLLRDHUP))
        shutdown(conn->fd, SHUT_RD);
}

/* Separates an exchange from its connection. If the connection failed before it was suspended, the
 * exchange is abandoned, and the result is true because the owner must now free it. */
static bool detach_exchange(struct exchange *exchange)
{
    struct http_server *server = exchange->server;
    int expected = EXCHANGE_HANDLING;

    /* Another thread may be polling the connection on behalf of this exchange. */
    mutex_lock(&server->lock);
    mark_unused(exchange->conn);
    if (atomic_load(&exchange->state) == expected)
        (void)cancel_read(exchange, CANCEL_CLIENT_LEFT);
    bool abandoned =
        atomic_compare_exchange_strong(&exchange->state, &expected, EXCHANGE_ABANDONED);
    if (abandoned)
        http_server_retain(server);
    else
        admission_remove(&server->ledger, &exchange->entry);
    mutex_unlock(&server->lock);
    return abandoned;
}

/* Does nothing if the connection has no request. */
static void end_request(struct conn *conn)
{
    if (!conn->has_request)
        return;

    struct http_server *server = conn->server;
    struct exchange *exchange = conn->exchange;
    if (complete_resume(conn))
        /* The connection failed before it could send the 503 for the abandoned exchange. */
        exchange = NULL;

    /* A request that is shed while its body arrives loses its connection and gets no response. */
    if (exchange && exchange->stage == STAGE_BODY) {
        exchange->is_rejected = exchange->is_rejected || exchange->cancelled;
        report_outcome(exchange);
    }

    set_phase(conn, CONN_IDLE);
    propagate_half_close(conn);
    conn->exchange = NULL;
    conn->has_request = false;
    if (exchange && !detach_exchange(exchange))
        exchange_release(exchange);

    if (atomic_fetch_sub(&server->running, 1) == 1 && atomic_load(&server->stopping)) {
        mutex_lock(&server->lock);
        cond_broadcast(&server->activity_ended);
        mutex_unlock(&server->lock);
    }
}

void exchange_end(void *arg, struct MHD_Connection *mhd, void **context,
                  enum MHD_RequestTerminationCode code)
{
    (void)arg;
    (void)context;
    (void)code;
    end_request(conn_of(mhd));
}
