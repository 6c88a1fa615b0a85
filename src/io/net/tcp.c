/* Implements non-blocking TCP connections and listeners.
 *
 *   CONNECTING --> HANDSHAKE (TLS only) --> OPEN --> CLOSED
 *
 * - The write queue is a list of chunks. Over TLS, each chunk is written as one record. A plain
 *   connection writes as much as the socket accepts.
 * - `closed` is called once, as the last callback. If the owner frees the connection in a callback,
 *   the memory is kept until that callback returns (`callback_depth`, `freed`).
 * - Data that TLS has already decrypted is delivered without waiting for the socket.
 * - A failure detected in a call by the owner is reported in the next iteration (`deferred`). */
#include "io/net/tcp.h"

#include "base/mem.h"
#include "io/net/listen_backend.h"
#include "io/net/liveness.h"
#include "io/os/clock_io.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    READS_PER_ITERATION = 16,
    READ_BYTES = 64 * 1024,
    CONNECTIONS_MAX = 128,
    ACCEPTS_PER_ITERATION = 64,
    ACCEPT_PAUSE_MS = 100
};
static const size_t WRITE_BYTES_MAX = 64 * 1024 * 1024;

enum tcp_state { TCP_CONNECTING, TCP_HANDSHAKE, TCP_OPEN, TCP_CLOSED };

struct chunk {
    struct chunk *next;
    size_t size, written;
    char bytes[];
};

struct tcp {
    struct loop *loop;
    int fd;
    enum tcp_state state;
    struct loop_poll *poll;
    struct tcp_events events;
    void *arg;
    struct addr local, remote;
    struct dial *dial; /* Set while connecting. */
    bool is_dialed;    /* The connection is outgoing and has been established. */
    struct liveness liveness;
    unsigned unacknowledged_ms_max;
    struct loop_timer deadline;

    /* Fires in the next iteration to report a failure or to read buffered TLS data. */
    struct loop_timer deferred;
    struct chunk *head, **tail;
    size_t queued, queued_max;

    /* ending requests a shutdown once the queue is empty, and ended records that it has happened.
     */
    bool ending, ended;
    bool tls_wants_write, freed;
    bool failed;     /* The `deferred` timer must close the connection with `failure`. */
    bool peer_ended; /* The peer has finished sending. Queued data is still written. */
    int callback_depth;
    struct tls_client *tls_client;
    struct str server_name; /* owned */
    bool http2;
    struct tls_session *tls;
    struct err failure;
    struct tcp_listener *listener; /* The listener that counts this connection, or NULL. */
};

struct tcp_listener {
    struct loop *loop;
    int fd;
    struct loop_poll *poll;
    struct addr local;
    struct tcp_listener_options options;
    size_t connections;
    struct loop_timer pause; /* No connection is accepted while this timer is armed. */
    bool freed;              /* The struct is freed when its last connection closes. */
};

static void listener_release(struct tcp_listener *listener);

/* ---- Closing ---- */

static void free_memory(struct tcp *conn)
{
    while (conn->head) {
        struct chunk *next = conn->head->next;
        mem_free(conn->head);
        conn->head = next;
    }
    tls_client_release(conn->tls_client);
    mem_free(discard_const(conn->server_name.p));
    mem_free(conn);
}

static void close_socket(struct tcp *conn)
{
    dial_cancel(conn->dial);
    conn->dial = NULL;
    liveness_stop(&conn->liveness);
    loop_poll_free(conn->poll);
    conn->poll = NULL;
    tls_session_free(conn->tls);
    conn->tls = NULL;
    if (conn->fd >= 0)
        close(conn->fd);
    conn->fd = -1;
    loop_timer_stop(conn->loop, &conn->deadline);
    loop_timer_stop(conn->loop, &conn->deferred);
    conn->state = TCP_CLOSED;

    if (conn->listener) {
        struct tcp_listener *listener = conn->listener;
        conn->listener = NULL;
        listener_release(listener);
    }
}

/* Closes the connection and calls the owner, which may free it. */
static void close_with(struct tcp *conn, const struct err *why)
{
    if (conn->state == TCP_CLOSED)
        return;
    struct err reason = *why;
    if (conn->is_dialed && why->code != ERR_NONE)
        dial_report_failure(&conn->remote);
    close_socket(conn);
    if (conn->events.closed)
        conn->events.closed(conn->arg, &reason);
}

/* Keeps the struct allocated until end_callbacks(), even if a callback calls tcp_free(). */
static void begin_callbacks(struct tcp *conn)
{
    conn->callback_depth++;
}

static void end_callbacks(struct tcp *conn)
{
    conn->callback_depth--;
    if (conn->callback_depth == 0 && conn->freed)
        free_memory(conn);
}

static void schedule_deferred(struct tcp *conn)
{
    if (!timer_is_armed(&conn->deferred.entry))
        loop_timer_in(conn->loop, &conn->deferred, 0);
}

/* Schedules the report of a failure that was detected in a call by the owner. conn->failure must be
 * set. */
static void fail_later(struct tcp *conn)
{
    conn->failed = true;
    schedule_deferred(conn);
}

static void write_endpoints(struct tcp *conn, struct buf *out)
{
    addr_write(out, &conn->local);
    buf_c(out, "->");
    addr_write(out, &conn->remote);
}

static void stream_error(struct tcp *conn, const char *operation, int errnum, struct err *err)
{
    struct buf text = { 0 };
    write_endpoints(conn, &text);
    err_errno(err, errnum, "%s tcp %.*s: %s", operation, STR_ARG(buf_view(&text)), operation);
    buf_deinit(&text);
}

static void on_deadline(void *arg)
{
    struct tcp *conn = arg;
    struct err why;
    struct buf text = { 0 };
    if (conn->state == TCP_CONNECTING) {
        dial_explain_timeout(conn->dial, &why);
    } else {
        write_endpoints(conn, &text);
        err_set(&why, ERR_TIMEOUT, "read tcp %.*s: i/o timeout", STR_ARG(buf_view(&text)));
    }

    buf_deinit(&text);
    begin_callbacks(conn);
    close_with(conn, &why);
    end_callbacks(conn);
}

/* ---- Polling ---- */

static void update_poll(struct tcp *conn)
{
    unsigned events = 0;
    switch (conn->state) {
    case TCP_HANDSHAKE:
        events = conn->tls_wants_write ? LOOP_WRITE : LOOP_READ;
        break;
    case TCP_OPEN:
        if (!conn->peer_ended)
            events |= LOOP_READ;
        if (conn->head || conn->tls_wants_write)
            events |= LOOP_WRITE;
        break;
    case TCP_CONNECTING:
    case TCP_CLOSED:
        return;
    }

    loop_poll_set(conn->poll, events);
}

/* ---- Writing ---- */

/* Writes the rest of a chunk. Plain connections use the results of TLS too. */
static enum tls_result write_chunk(struct tcp *conn, struct chunk *chunk, struct err *err)
{
    if (conn->tls) {
        enum tls_result result = tls_session_write(conn->tls, chunk->bytes, chunk->size, err);
        if (result == TLS_DONE)
            chunk->written = chunk->size;
        return result;
    }

    while (chunk->written < chunk->size) {
        ssize_t sent = send(conn->fd, chunk->bytes + chunk->written, chunk->size - chunk->written,
                            MSG_NOSIGNAL);
        if (sent < 0 && errno == EINTR)
            continue;
        if (sent < 0 && (errno == EAGAIN || errno == EWOULDBLOCK))
            return TLS_WANT_WRITE;
        if (sent < 0) {
            stream_error(conn, "write", errno, err);
            return TLS_FAILED;
        }
        chunk->written += (size_t)sent;
    }

    return TLS_DONE;
}

/* Shuts down the sending side, after close_notify if TLS is used. */
static void shut_down_sending(struct tcp *conn)
{
    if (conn->ended)
        return;
    if (conn->tls && tls_session_end(conn->tls) == TLS_WANT_WRITE) {
        conn->tls_wants_write = true;
        return;
    }
    conn->tls_wants_write = false;
    conn->ended = true;
    shutdown(conn->fd, SHUT_WR);
}

/* Writes queued chunks until the socket is full. Returns false and sets err if the connection
 * failed. */
static bool flush_queue(struct tcp *conn, struct err *err)
{
    while (conn->head) {
        struct chunk *chunk = conn->head;
        switch (write_chunk(conn, chunk, err)) {
        case TLS_WANT_READ:
        case TLS_WANT_WRITE:
            return true;
        case TLS_CLOSED:
        case TLS_FAILED:
            return false;
        case TLS_DONE:
            break;
        }
        conn->queued -= chunk->size;
        conn->head = chunk->next;
        if (!conn->head)
            conn->tail = &conn->head;
        mem_free(chunk);
    }

    if (conn->ending)
        shut_down_sending(conn);
    return true;
}

static void queue_chunk(struct tcp *conn, struct str bytes)
{
    struct chunk *chunk = mem_alloc(sizeof *chunk + bytes.n);
    chunk->size = bytes.n;
    memcpy(chunk->bytes, bytes.p, bytes.n);
    *conn->tail = chunk;
    conn->tail = &chunk->next;
    conn->queued += bytes.n;
}

bool tcp_write(struct tcp *conn, struct str bytes)
{
    if (conn->state == TCP_CLOSED || conn->ending || bytes.n > conn->queued_max - conn->queued)
        return false;
    bool was_empty = conn->head == NULL;

    /* Try to send directly, to avoid copying into the queue. */
    if (was_empty && conn->state == TCP_OPEN && !conn->tls && bytes.n > 0) {
        ssize_t sent = send(conn->fd, bytes.p, bytes.n, MSG_NOSIGNAL);
        if (sent < 0 && errno != EAGAIN && errno != EINTR) {
            stream_error(conn, "write", errno, &conn->failure);
            fail_later(conn);
            return true;
        }
        bytes = str_from(bytes, sent > 0 ? (size_t)sent : 0);
    }

    /* Split the data at the record size, so that every chunk is also valid for TLS. */
    while (bytes.n > 0) {
        struct str chunk_bytes = str_sub(bytes, 0, TLS_RECORD_BYTES_MAX);
        queue_chunk(conn, chunk_bytes);
        bytes = str_from(bytes, chunk_bytes.n);
    }

    if (conn->state != TCP_OPEN || !was_empty)
        return true;
    if (!flush_queue(conn, &conn->failure))
        fail_later(conn);
    else
        update_poll(conn);
    return true;
}

size_t tcp_write_queued(const struct tcp *conn)
{
    return conn->queued;
}

void tcp_end(struct tcp *conn)
{
    if (conn->state == TCP_CLOSED || conn->ending)
        return;
    conn->ending = true;
    if (conn->state != TCP_OPEN || conn->head)
        return;
    shut_down_sending(conn);
    update_poll(conn);
}

/* ---- Reading ---- */

static enum tls_result read_some(struct tcp *conn, char *bytes, size_t size, size_t *got,
                                 struct err *err)
{
    if (conn->tls)
        return tls_session_read(conn->tls, bytes, size, got, err);
    ssize_t received;

    do
        received = recv(conn->fd, bytes, size, 0);
    while (received < 0 && errno == EINTR);
    if (received < 0 && (errno == EAGAIN || errno == EWOULDBLOCK))
        return TLS_WANT_READ;

    if (received < 0) {
        stream_error(conn, "read", errno, err);
        return TLS_FAILED;
    }

    *got = (size_t)received;
    return received == 0 ? TLS_CLOSED : TLS_DONE;
}

/* Delivers the available data. The number of reads is limited, so that one connection cannot occupy
 * the loop. */
static void read_all(struct tcp *conn)
{
    char buffer[READ_BYTES];
    for (int i = 0;
         i < READS_PER_ITERATION && conn->state == TCP_OPEN && !conn->peer_ended && !conn->freed;
         i++) {
        struct err why = { 0 };
        size_t got = 0;
        switch (read_some(conn, buffer, sizeof buffer, &got, &why)) {
        case TLS_DONE:
            conn->events.data(conn->arg, str_of(buffer, got));

            /* A short read has emptied the socket, so skip the read that would return EAGAIN. */
            if (got < sizeof buffer && !conn->tls)
                return;
            break;
        case TLS_WANT_READ:
            return;
        case TLS_WANT_WRITE:
            conn->tls_wants_write = true;
            return;
        case TLS_CLOSED:
            conn->peer_ended = true;
            if (!conn->head)
                close_with(conn, &why);
            return;
        case TLS_FAILED:
            close_with(conn, &why);
            return;
        }
    }

    if (conn->tls && conn->state == TCP_OPEN && !conn->freed && tls_session_pending(conn->tls))
        schedule_deferred(conn);
}

static void on_deferred(void *arg)
{
    struct tcp *conn = arg;
    begin_callbacks(conn);
    if (conn->failed)
        close_with(conn, &conn->failure);
    else
        read_all(conn);
    if (conn->state != TCP_CLOSED && !conn->freed)
        update_poll(conn);
    end_callbacks(conn);
}

/* ---- Opening ---- */

static void handle_open(struct tcp *conn)
{
    struct err why = { 0 };
    conn->state = TCP_OPEN;
    conn->tls_wants_write = false;
    if (conn->events.opened)
        conn->events.opened(conn->arg);
    if (conn->state == TCP_OPEN && !conn->freed && !flush_queue(conn, &why))
        close_with(conn, &why);
}

static void continue_handshake(struct tcp *conn)
{
    struct err why = { 0 };
    switch (tls_session_handshake(conn->tls, &why)) {
    case TLS_DONE:
        handle_open(conn);
        return;
    case TLS_WANT_READ:
        conn->tls_wants_write = false;
        return;
    case TLS_WANT_WRITE:
        conn->tls_wants_write = true;
        return;
    case TLS_CLOSED:
    case TLS_FAILED:
        close_with(conn, &why);
        return;
    }
}

static void read_local_address(struct tcp *conn)
{
    struct sockaddr_storage storage;
    socklen_t size = sizeof storage;
    if (getsockname(conn->fd, (struct sockaddr *)&storage, &size) == 0)
        addr_from_sockaddr(&conn->local, (struct sockaddr *)&storage);
}

/* The handshake begins when the loop reports that the socket is writable. */
static void begin_handshake(struct tcp *conn)
{
    conn->tls = tls_session_client(conn->tls_client, conn->fd, conn->server_name);
    if (conn->http2)
        tls_session_http2(conn->tls);
    conn->state = TCP_HANDSHAKE;
    conn->tls_wants_write = true;
}

void tcp_start_tls(struct tcp *conn, struct tls_client *tls)
{
    ASSERT(conn->state == TCP_OPEN && !conn->tls);
    conn->tls_client = tls_client_retain(tls);
    begin_handshake(conn);
    update_poll(conn);
}

/* Continues the handshake or the writing, and then reads. Each step can close the connection or let
 * the owner free it, so the state is checked again after it. */
static void on_ready(void *arg, unsigned events)
{
    struct tcp *conn = arg;
    struct err why = { 0 };
    begin_callbacks(conn);

    switch (conn->state) {
    case TCP_HANDSHAKE:
        continue_handshake(conn);
        break;
    case TCP_OPEN:
        if (events & LOOP_WRITE) {
            bool had_queued = conn->head != NULL;
            conn->tls_wants_write = false;
            /* If the peer has finished, an empty queue is a normal close, and `why` has no
             * error. */
            if (!flush_queue(conn, &why) || (conn->peer_ended && !conn->head))
                close_with(conn, &why);
            else if (had_queued && !conn->head && conn->events.drained)
                conn->events.drained(conn->arg);
        }

        /* The socket is no longer being read, so the error must be reported here. */
        if ((events & LOOP_HANGUP) && conn->state == TCP_OPEN && conn->peer_ended) {
            stream_error(conn, "read", ECONNRESET, &why);
            close_with(conn, &why);
        }
        break;
    case TCP_CONNECTING:
    case TCP_CLOSED:
        break;
    }

    if (conn->state == TCP_OPEN && !conn->freed)
        read_all(conn);
    if (conn->state != TCP_CLOSED && !conn->freed)
        update_poll(conn);
    end_callbacks(conn);
}

static struct tcp *tcp_new(struct loop *loop, int fd)
{
    struct tcp *conn = MEM_NEW(struct tcp);
    conn->loop = loop;
    conn->fd = fd;
    conn->tail = &conn->head;
    conn->queued_max = WRITE_BYTES_MAX;
    conn->deadline = (struct loop_timer){ .fire = on_deadline, .arg = conn };
    conn->deferred = (struct loop_timer){ .fire = on_deferred, .arg = conn };
    return conn;
}

static void set_socket_options(int fd)
{
    int on = 1;
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
}

static struct str copy_str(struct str text)
{
    return str_of(text.n ? mem_dup(text.p, text.n) : NULL, text.n);
}

static void on_lost(void *arg)
{
    struct tcp *conn = arg;
    struct err why;
    stream_error(conn, "read", ETIMEDOUT, &why);
    why.code = ERR_IO; /* ERR_TIMEOUT would mean that the owner's deadline has passed. */
    begin_callbacks(conn);
    close_with(conn, &why);
    end_callbacks(conn);
}

static void adopt_socket(struct tcp *conn, int fd, const struct addr *remote)
{
    conn->fd = fd;
    conn->remote = *remote;
    conn->is_dialed = true;
    read_local_address(conn);
    conn->poll = loop_poll_new(conn->loop, fd, on_ready, conn);

    conn->liveness = (struct liveness){ .lost = on_lost, .arg = conn };
    liveness_start(&conn->liveness, conn->loop, fd);
    if (conn->unacknowledged_ms_max)
        setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &conn->unacknowledged_ms_max,
                   sizeof conn->unacknowledged_ms_max);

    if (conn->tls_client)
        begin_handshake(conn);
    else
        handle_open(conn);
    update_poll(conn);
}

static void on_dialed(void *arg, int fd, const struct addr *remote, const struct err *err)
{
    struct tcp *conn = arg;
    conn->dial = NULL;
    begin_callbacks(conn);
    if (fd < 0)
        close_with(conn, err);
    else
        adopt_socket(conn, fd, remote);
    end_callbacks(conn);
}

struct tcp *tcp_dial(struct loop *loop, const struct dial_target *to,
                     const struct tcp_options *options)
{
    struct tcp *conn = tcp_new(loop, /*fd=*/-1);
    conn->events = options->events;
    conn->arg = options->arg;
    conn->remote = to->address;
    conn->server_name = copy_str(options->server_name);
    conn->http2 = options->http2;
    conn->unacknowledged_ms_max = options->unacknowledged_ms_max;
    if (options->write_bytes_max)
        conn->queued_max = options->write_bytes_max;
    if (options->tls)
        conn->tls_client = tls_client_retain(options->tls);

    conn->dial = dial_start(loop, to, on_dialed, conn);
    tcp_set_deadline(conn, options->deadline);
    return conn;
}

struct tcp *tcp_connect(struct loop *loop, const struct addr *to, const struct tcp_options *options)
{
    return tcp_dial(loop, &(const struct dial_target){ .address = *to }, options);
}

void tcp_set_deadline(struct tcp *conn, mono_ms deadline)
{
    if (deadline.ms == MONO_NEVER.ms || conn->state == TCP_CLOSED)
        loop_timer_stop(conn->loop, &conn->deadline);
    else
        loop_timer_at(conn->loop, &conn->deadline, deadline);
}

void tcp_set_events(struct tcp *conn, const struct tcp_events *events, void *arg)
{
    conn->events = *events;
    conn->arg = arg;
}

void tcp_free(struct tcp *conn)
{
    if (!conn || conn->freed)
        return;
    close_socket(conn);
    conn->freed = true;
    if (conn->callback_depth == 0)
        free_memory(conn);
}

struct str_list tcp_client_names(const struct tcp *conn)
{
    return conn->tls ? tls_session_client_names(conn->tls) : (struct str_list){ 0 };
}

const struct addr *tcp_remote(const struct tcp *conn)
{
    return &conn->remote;
}

/* ---- Listening ---- */

static void watch_listener(struct tcp_listener *listener)
{
    const bool may_accept = listener->connections < listener->options.connections_max &&
                            !timer_is_armed(&listener->pause.entry);
    if (!listener->freed)
        loop_poll_set(listener->poll, may_accept ? LOOP_READ : 0);
}

static void on_pause_ended(void *arg)
{
    watch_listener(arg);
}

static void listener_release(struct tcp_listener *listener)
{
    ASSERT(listener->connections > 0);
    listener->connections--;
    if (!listener->freed)
        watch_listener(listener);
    else if (listener->connections == 0)
        mem_free(listener);
}

/* Passes an accepted socket to the owner, or closes it if the owner has no TLS context for it. */
static void accept_connection(struct tcp_listener *listener, int fd, const struct sockaddr *sa)
{
    struct tls_server *tls = NULL;
    if (listener->options.tls) {
        tls = listener->options.tls(listener->options.arg);
        if (!tls) {
            close(fd);
            return;
        }
    }

    struct tcp *conn = tcp_new(listener->loop, fd);
    set_socket_options(fd);
    addr_from_sockaddr(&conn->remote, sa);
    read_local_address(conn);
    conn->listener = listener;
    listener->connections++;

    if (tls) {
        conn->tls = tls_session_server(tls, fd);
        if (listener->options.http2)
            tls_session_http2(conn->tls);
        tls_server_release(tls); /* The session holds its own reference. */
        conn->state = TCP_HANDSHAKE;
    } else {
        conn->state = TCP_OPEN;
    }

    if (listener->options.deadline_ms > 0)
        tcp_set_deadline(conn, mono_add(clock_mono(), listener->options.deadline_ms));
    conn->poll = loop_poll_new(listener->loop, fd, on_ready, conn);
    begin_callbacks(conn);
    listener->options.accepted(listener->options.arg, conn);
    ASSERT(conn->freed || conn->events.data != NULL);
    if (!conn->freed)
        update_poll(conn);
    end_callbacks(conn);
}

static void on_accept(void *arg, unsigned events)
{
    struct tcp_listener *listener = arg;
    (void)events;
    listener->connections++; /* Count one more, because a callback may free the listener. */
    for (int i = 0; i < ACCEPTS_PER_ITERATION && !listener->freed &&
                    listener->connections <= listener->options.connections_max;
         i++) {
        struct sockaddr_storage storage;
        socklen_t size = sizeof storage;
        int fd =
            accept4(listener->fd, (struct sockaddr *)&storage, &size, SOCK_CLOEXEC | SOCK_NONBLOCK);
        if (fd < 0 && (errno == EINTR || errno == ECONNABORTED))
            continue;

        /* After an error such as EMFILE the socket stays readable, so polling it would spin. */
        if (fd < 0 && errno != EAGAIN)
            loop_timer_in(listener->loop, &listener->pause, ACCEPT_PAUSE_MS);
        if (fd < 0)
            break;
        accept_connection(listener, fd, (struct sockaddr *)&storage);
    }

    listener_release(listener);
}

struct tcp_listener *tcp_listen(struct loop *loop, const struct addr *bind_to,
                                const struct tcp_listener_options *options, struct err *err)
{
    int fd = options->address.n || !bind_to ? listen_tcp(options->address, err)
                                            : listen_tcp_addr(bind_to, err);
    if (fd < 0)
        return NULL;

    struct tcp_listener *listener = MEM_NEW(struct tcp_listener);
    struct sockaddr_storage storage;
    socklen_t size = sizeof storage;
    listener->loop = loop;
    listener->fd = fd;
    listener->options = *options;
    listener->pause = (struct loop_timer){ .fire = on_pause_ended, .arg = listener };
    if (listener->options.connections_max == 0)
        listener->options.connections_max = CONNECTIONS_MAX;
    if (getsockname(fd, (struct sockaddr *)&storage, &size) == 0)
        addr_from_sockaddr(&listener->local, (struct sockaddr *)&storage);
    listener->poll = loop_poll_new(loop, fd, on_accept, listener);
    watch_listener(listener);
    return listener;
}

const struct addr *tcp_listener_address(const struct tcp_listener *listener)
{
    return &listener->local;
}

void tcp_listener_free(struct tcp_listener *listener)
{
    if (!listener)
        return;
    loop_timer_stop(listener->loop, &listener->pause);
    loop_poll_free(listener->poll);
    close(listener->fd);
    listener->freed = true;
    if (listener->connections == 0)
        mem_free(listener);
}
