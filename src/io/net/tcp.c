/* Implements non-blocking TCP connections and listeners.
 *
 *   CONNECTING --> HANDSHAKE (TLS only) --> OPEN --> CLOSED
 *
 * - The write queue is a list of chunks. Over TLS, each chunk is written as one record. A plain
 *   connection writes as much as the socket accepts.
 * - `closed` is called once, as the last callback. If the owner frees the connection in a callback,
 *   the memory is kept until that callback returns (`depth`, `freed`).
 * - Data that TLS has already decrypted is delivered without waiting for the socket.
 * - A failure detected in a call by the owner is reported in the next loop iteration (`later`). */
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
    ACCEPTS_PER_ITERATION = 64
};
static const size_t WRITE_BYTES_MAX = 64 * 1024 * 1024;

enum tcp_state { TCP_CONNECTING, TCP_HANDSHAKE, TCP_OPEN, TCP_CLOSED };

struct chunk {
    struct chunk *next;
    size_t n, done;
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
    struct loop_timer timer; /* the deadline */

    /* Fires in the next iteration to report a failure or to read buffered TLS data. */
    struct loop_timer later;
    struct chunk *head, **tail;
    size_t queued, queued_max;

    /* ending requests a shutdown once the queue is empty, and ended records that it has happened.
     */
    bool ending, ended;
    bool tls_wants_write, freed;
    bool failed;     /* The `later` timer must close the connection with `why`. */
    bool peer_ended; /* The peer has finished sending. Queued data is still written. */
    int depth;
    struct tls_client *tls_client;
    struct str server_name; /* owned */
    bool http2;
    struct tls_session *tls;
    struct err why;
    struct tcp_listener *listener; /* The listener that counts this connection, or NULL. */
};

struct tcp_listener {
    struct loop *loop;
    int fd;
    struct loop_poll *poll;
    struct addr local;
    struct tcp_listener_options options;
    size_t open; /* its connections */
    bool freed;  /* The struct is freed when its last connection closes. */
};

static void listener_release(struct tcp_listener *t);

/* ---- Closing ---- */

static void release(struct tcp *c)
{
    while (c->head) {
        struct chunk *next = c->head->next;
        mem_free(c->head);
        c->head = next;
    }
    tls_client_release(c->tls_client);
    mem_free((void *)(uintptr_t)c->server_name.p);
    mem_free(c);
}

static void close_socket(struct tcp *c)
{
    dial_cancel(c->dial);
    c->dial = NULL;
    liveness_stop(&c->liveness);
    loop_poll_free(c->poll);
    c->poll = NULL;
    tls_session_free(c->tls);
    c->tls = NULL;
    if (c->fd >= 0)
        close(c->fd);
    c->fd = -1;
    loop_timer_stop(c->loop, &c->timer);
    loop_timer_stop(c->loop, &c->later);
    c->state = TCP_CLOSED;

    if (c->listener) {
        struct tcp_listener *t = c->listener;
        c->listener = NULL;
        listener_release(t);
    }
}

/* Closes the connection and calls the owner, which may free it. */
static void close_with(struct tcp *c, const struct err *why)
{
    if (c->state == TCP_CLOSED)
        return;
    struct err reason = *why;
    if (c->is_dialed && why->code != ERR_NONE)
        dial_report_failure(&c->remote);
    close_socket(c);
    if (c->events.closed)
        c->events.closed(c->arg, &reason);
}

static void enter(struct tcp *c)
{
    c->depth++;
}

static void leave(struct tcp *c)
{
    if (--c->depth == 0 && c->freed)
        release(c);
}

static void schedule_later(struct tcp *c)
{
    if (!timer_is_armed(&c->later.entry))
        loop_timer_in(c->loop, &c->later, 0);
}

/* Schedules the report of a failure that was detected in a call by the owner. c->why must be set.
 */
static void fail_later(struct tcp *c)
{
    c->failed = true;
    schedule_later(c);
}

static void write_endpoints(struct tcp *c, struct buf *b)
{
    addr_write(b, &c->local);
    buf_c(b, "->");
    addr_write(b, &c->remote);
}

static void stream_error(struct tcp *c, const char *operation, int errnum, struct err *err)
{
    struct buf b = { 0 };
    write_endpoints(c, &b);
    err_errno(err, errnum, "%s tcp %.*s: %s", operation, STR_ARG(buf_view(&b)), operation);
    buf_deinit(&b);
}

static void on_deadline(void *arg)
{
    struct tcp *c = arg;
    struct err why;
    struct buf b = { 0 };
    if (c->state == TCP_CONNECTING) {
        dial_explain_timeout(c->dial, &why);
    } else {
        write_endpoints(c, &b);
        err_set(&why, ERR_TIMEOUT, "read tcp %.*s: i/o timeout", STR_ARG(buf_view(&b)));
    }

    buf_deinit(&b);
    enter(c);
    close_with(c, &why);
    leave(c);
}

/* ---- Polling ---- */

static void update_poll(struct tcp *c)
{
    unsigned events = 0;
    switch (c->state) {
    case TCP_HANDSHAKE:
        events = c->tls_wants_write ? LOOP_WRITE : LOOP_READ;
        break;
    case TCP_OPEN:
        if (!c->peer_ended)
            events |= LOOP_READ;
        if (c->head || c->tls_wants_write)
            events |= LOOP_WRITE;
        break;
    case TCP_CONNECTING:
    case TCP_CLOSED:
        return;
    }

    loop_poll_set(c->poll, events);
}

/* ---- Writing ---- */

static enum tls_result write_chunk(struct tcp *c, struct chunk *k, struct err *err)
{
    if (c->tls) {
        enum tls_result r = tls_session_write(c->tls, k->bytes, k->n, err);
        if (r == TLS_DONE)
            k->done = k->n;
        return r;
    }

    while (k->done < k->n) {
        ssize_t n = send(c->fd, k->bytes + k->done, k->n - k->done, MSG_NOSIGNAL);
        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0 && (errno == EAGAIN || errno == EWOULDBLOCK))
            return TLS_WANT_WRITE;
        if (n < 0) {
            stream_error(c, "write", errno, err);
            return TLS_FAILED;
        }
        k->done += (size_t)n;
    }

    return TLS_DONE;
}

/* Shuts down the sending side, after close_notify if TLS is used. */
static void end_now(struct tcp *c)
{
    if (c->ended)
        return;
    if (c->tls && tls_session_end(c->tls) == TLS_WANT_WRITE) {
        c->tls_wants_write = true;
        return;
    }
    c->tls_wants_write = false;
    c->ended = true;
    shutdown(c->fd, SHUT_WR);
}

/* Writes queued chunks until the socket is full. Returns false and sets err if the connection
 * failed. */
static bool flush(struct tcp *c, struct err *err)
{
    while (c->head) {
        struct chunk *k = c->head;
        switch (write_chunk(c, k, err)) {
        case TLS_WANT_READ:
        case TLS_WANT_WRITE:
            return true;
        case TLS_CLOSED:
        case TLS_FAILED:
            return false;
        case TLS_DONE:
            break;
        }
        c->queued -= k->n;
        c->head = k->next;
        if (!c->head)
            c->tail = &c->head;
        mem_free(k);
    }

    if (c->ending)
        end_now(c);
    return true;
}

static void append(struct tcp *c, struct str bytes)
{
    struct chunk *k = mem_alloc(sizeof *k + bytes.n);
    k->n = bytes.n;
    memcpy(k->bytes, bytes.p, bytes.n);
    *c->tail = k;
    c->tail = &k->next;
    c->queued += bytes.n;
}

bool tcp_write(struct tcp *c, struct str bytes)
{
    if (c->state == TCP_CLOSED || c->ending || bytes.n > c->queued_max - c->queued)
        return false;
    bool was_empty = c->head == NULL;

    /* Try to send directly, to avoid copying into the queue. */
    if (was_empty && c->state == TCP_OPEN && !c->tls && bytes.n > 0) {
        ssize_t n = send(c->fd, bytes.p, bytes.n, MSG_NOSIGNAL);
        if (n < 0 && errno != EAGAIN && errno != EINTR) {
            stream_error(c, "write", errno, &c->why);
            fail_later(c);
            return true;
        }
        bytes = str_from(bytes, n > 0 ? (size_t)n : 0);
    }

    /* Split the data at the record size, so that every chunk is also valid for TLS. */
    while (bytes.n > 0) {
        struct str chunk_bytes = str_sub(bytes, 0, TLS_RECORD_BYTES_MAX);
        append(c, chunk_bytes);
        bytes = str_from(bytes, chunk_bytes.n);
    }

    if (c->state != TCP_OPEN || !was_empty)
        return true;
    if (!flush(c, &c->why))
        fail_later(c);
    else
        update_poll(c);
    return true;
}

size_t tcp_write_queued(const struct tcp *c)
{
    return c->queued;
}

void tcp_end(struct tcp *c)
{
    if (c->state == TCP_CLOSED || c->ending)
        return;
    c->ending = true;
    if (c->state != TCP_OPEN || c->head)
        return;
    end_now(c);
    update_poll(c);
}

/* ---- Reading ---- */

static enum tls_result read_some(struct tcp *c, char *p, size_t n, size_t *got, struct err *err)
{
    if (c->tls)
        return tls_session_read(c->tls, p, n, got, err);
    ssize_t r;

    do
        r = recv(c->fd, p, n, 0);
    while (r < 0 && errno == EINTR);
    if (r < 0 && (errno == EAGAIN || errno == EWOULDBLOCK))
        return TLS_WANT_READ;

    if (r < 0) {
        stream_error(c, "read", errno, err);
        return TLS_FAILED;
    }

    *got = (size_t)r;
    return r == 0 ? TLS_CLOSED : TLS_DONE;
}

static void read_all(struct tcp *c)
{
    static _Thread_local char buffer[READ_BYTES];
    for (int i = 0; i < READS_PER_ITERATION && c->state == TCP_OPEN && !c->peer_ended && !c->freed;
         i++) {
        struct err why = { 0 };
        size_t got = 0;
        switch (read_some(c, buffer, sizeof buffer, &got, &why)) {
        case TLS_DONE:
            c->events.data(c->arg, str_of(buffer, got));

            /* A short read has emptied the socket, so skip the read that would return EAGAIN. */
            if (got < sizeof buffer && !c->tls)
                return;
            break;
        case TLS_WANT_READ:
            return;
        case TLS_WANT_WRITE:
            c->tls_wants_write = true;
            return;
        case TLS_CLOSED:
            c->peer_ended = true;
            if (!c->head)
                close_with(c, &why);
            return;
        case TLS_FAILED:
            close_with(c, &why);
            return;
        }
    }

    if (c->tls && c->state == TCP_OPEN && !c->freed && tls_session_pending(c->tls))
        schedule_later(c);
}

static void on_later(void *arg)
{
    struct tcp *c = arg;
    enter(c);
    if (c->failed)
        close_with(c, &c->why);
    else
        read_all(c);
    if (c->state != TCP_CLOSED && !c->freed)
        update_poll(c);
    leave(c);
}

/* ---- Opening ---- */

static void opened(struct tcp *c)
{
    struct err why = { 0 };
    c->state = TCP_OPEN;
    c->tls_wants_write = false;
    if (c->events.opened)
        c->events.opened(c->arg);
    if (c->state == TCP_OPEN && !c->freed && !flush(c, &why))
        close_with(c, &why);
}

static void continue_handshake(struct tcp *c)
{
    struct err why = { 0 };
    switch (tls_session_handshake(c->tls, &why)) {
    case TLS_DONE:
        opened(c);
        return;
    case TLS_WANT_READ:
        c->tls_wants_write = false;
        return;
    case TLS_WANT_WRITE:
        c->tls_wants_write = true;
        return;
    case TLS_CLOSED:
    case TLS_FAILED:
        close_with(c, &why);
        return;
    }
}

static void read_local_address(struct tcp *c)
{
    struct sockaddr_storage sa;
    socklen_t n = sizeof sa;
    if (getsockname(c->fd, (struct sockaddr *)&sa, &n) == 0)
        addr_from_sockaddr(&c->local, (struct sockaddr *)&sa);
}

/* The handshake begins when the loop reports that the socket is writable. */
static void begin_handshake(struct tcp *c)
{
    c->tls = tls_session_client(c->tls_client, c->fd, c->server_name);
    if (c->http2)
        tls_session_http2(c->tls);
    c->state = TCP_HANDSHAKE;
    c->tls_wants_write = true;
}

void tcp_start_tls(struct tcp *c, struct tls_client *tls)
{
    ASSERT(c->state == TCP_OPEN && !c->tls);
    c->tls_client = tls_client_retain(tls);
    begin_handshake(c);
    update_poll(c);
}

static void on_ready(void *arg, unsigned events)
{
    struct tcp *c = arg;
    struct err why = { 0 };
    enter(c);

    switch (c->state) {
    case TCP_HANDSHAKE:
        continue_handshake(c);
        break;
    case TCP_OPEN:
        if (events & LOOP_WRITE) {
            bool had = c->head != NULL;
            c->tls_wants_write = false;
            if (!flush(c, &why) || (c->peer_ended && !c->head))
                close_with(c, &why);
            else if (had && !c->head && c->events.drained)
                c->events.drained(c->arg);
        }

        /* The socket is no longer being read, so the error must be reported here. */
        if ((events & LOOP_HANGUP) && c->state == TCP_OPEN && c->peer_ended) {
            stream_error(c, "read", ECONNRESET, &why);
            close_with(c, &why);
        }
        break;
    case TCP_CONNECTING:
    case TCP_CLOSED:
        break;
    }

    if (c->state == TCP_OPEN && !c->freed)
        read_all(c);
    if (c->state != TCP_CLOSED && !c->freed)
        update_poll(c);
    leave(c);
}

static struct tcp *tcp_new(struct loop *l, int fd)
{
    struct tcp *c = MEM_NEW(struct tcp);
    c->loop = l;
    c->fd = fd;
    c->tail = &c->head;
    c->queued_max = WRITE_BYTES_MAX;
    c->timer = (struct loop_timer){ .fire = on_deadline, .arg = c };
    c->later = (struct loop_timer){ .fire = on_later, .arg = c };
    return c;
}

static void set_socket_options(int fd)
{
    int on = 1;
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
}

static struct str copy_str(struct str s)
{
    return str_of(s.n ? mem_dup(s.p, s.n) : NULL, s.n);
}

static void on_lost(void *arg)
{
    struct tcp *c = arg;
    struct err why;
    stream_error(c, "read", ETIMEDOUT, &why);
    why.code = ERR_IO; /* ERR_TIMEOUT would mean that the owner's deadline has passed. */
    enter(c);
    close_with(c, &why);
    leave(c);
}

static void adopt_socket(struct tcp *c, int fd, const struct addr *remote)
{
    c->fd = fd;
    c->remote = *remote;
    c->is_dialed = true;
    read_local_address(c);
    c->poll = loop_poll_new(c->loop, fd, on_ready, c);

    c->liveness = (struct liveness){ .lost = on_lost, .arg = c };
    liveness_start(&c->liveness, c->loop, fd);
    if (c->unacknowledged_ms_max)
        setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &c->unacknowledged_ms_max,
                   sizeof c->unacknowledged_ms_max);

    if (c->tls_client)
        begin_handshake(c);
    else
        opened(c);
    update_poll(c);
}

static void on_dialed(void *arg, int fd, const struct addr *remote, const struct err *err)
{
    struct tcp *c = arg;
    c->dial = NULL;
    enter(c);
    if (fd < 0)
        close_with(c, err);
    else
        adopt_socket(c, fd, remote);
    leave(c);
}

struct tcp *tcp_dial(struct loop *l, const struct dial_target *to, const struct tcp_options *o)
{
    struct tcp *c = tcp_new(l, -1);
    c->events = o->events;
    c->arg = o->arg;
    c->remote = to->address;
    c->server_name = copy_str(o->server_name);
    c->http2 = o->http2;
    c->unacknowledged_ms_max = o->unacknowledged_ms_max;
    if (o->write_bytes_max)
        c->queued_max = o->write_bytes_max;
    if (o->tls)
        c->tls_client = tls_client_retain(o->tls);

    c->dial = dial_start(l, to, on_dialed, c);
    tcp_set_deadline(c, o->deadline);
    return c;
}

struct tcp *tcp_connect(struct loop *l, const struct addr *to, const struct tcp_options *o)
{
    return tcp_dial(l, &(const struct dial_target){ .address = *to }, o);
}

void tcp_set_deadline(struct tcp *c, mono_ms deadline)
{
    if (deadline.ms == INT64_MAX || c->state == TCP_CLOSED)
        loop_timer_stop(c->loop, &c->timer);
    else
        loop_timer_at(c->loop, &c->timer, deadline);
}

void tcp_set_events(struct tcp *c, const struct tcp_events *events, void *arg)
{
    c->events = *events;
    c->arg = arg;
}

void tcp_free(struct tcp *c)
{
    if (!c || c->freed)
        return;
    close_socket(c);
    c->freed = true;
    if (c->depth == 0)
        release(c);
}

struct str_list tcp_client_names(const struct tcp *c)
{
    return c->tls ? tls_session_client_names(c->tls) : (struct str_list){ 0 };
}

const struct addr *tcp_remote(const struct tcp *c)
{
    return &c->remote;
}

/* ---- Listening ---- */

static void watch_listener(struct tcp_listener *t)
{
    if (!t->freed)
        loop_poll_set(t->poll, t->open < t->options.connections_max ? LOOP_READ : 0);
}

static void listener_release(struct tcp_listener *t)
{
    ASSERT(t->open > 0);
    t->open--;
    if (!t->freed)
        watch_listener(t);
    else if (t->open == 0)
        mem_free(t);
}

static void accept_connection(struct tcp_listener *t, int fd, const struct sockaddr *sa)
{
    struct tls_server *tls = NULL;
    if (t->options.tls) {
        tls = t->options.tls(t->options.arg);
        if (!tls) {
            close(fd);
            return;
        }
    }

    struct tcp *c = tcp_new(t->loop, fd);
    set_socket_options(fd);
    addr_from_sockaddr(&c->remote, sa);
    read_local_address(c);
    c->listener = t;
    t->open++;

    if (tls) {
        c->tls = tls_session_server(tls, fd);
        if (t->options.http2)
            tls_session_http2(c->tls);
        tls_server_release(tls); /* The session holds its own reference. */
        c->state = TCP_HANDSHAKE;
    } else {
        c->state = TCP_OPEN;
    }

    if (t->options.deadline_ms > 0)
        tcp_set_deadline(c, mono_add(clock_mono(), t->options.deadline_ms));
    c->poll = loop_poll_new(t->loop, fd, on_ready, c);
    enter(c);
    t->options.accepted(t->options.arg, c);
    ASSERT(c->freed || c->events.data != NULL);
    if (!c->freed)
        update_poll(c);
    leave(c);
}

static void on_accept(void *arg, unsigned events)
{
    struct tcp_listener *t = arg;
    (void)events;
    t->open++; /* Hold a reference, because a callback may free the listener. */
    for (int i = 0; i < ACCEPTS_PER_ITERATION && !t->freed && t->open <= t->options.connections_max;
         i++) {
        struct sockaddr_storage sa;
        socklen_t n = sizeof sa;
        int fd = accept4(t->fd, (struct sockaddr *)&sa, &n, SOCK_CLOEXEC | SOCK_NONBLOCK);
        if (fd < 0 && (errno == EINTR || errno == ECONNABORTED))
            continue;
        if (fd < 0)
            break;
        accept_connection(t, fd, (struct sockaddr *)&sa);
    }

    listener_release(t);
}

struct tcp_listener *tcp_listen(struct loop *l, const struct addr *bind_to,
                                const struct tcp_listener_options *options, struct err *err)
{
    int fd = options->address.n || !bind_to ? listen_tcp(options->address, err)
                                            : listen_tcp_addr(bind_to, err);
    if (fd < 0)
        return NULL;

    struct tcp_listener *t = MEM_NEW(struct tcp_listener);
    struct sockaddr_storage sa;
    socklen_t n = sizeof sa;
    t->loop = l;
    t->fd = fd;
    t->options = *options;
    if (t->options.connections_max == 0)
        t->options.connections_max = CONNECTIONS_MAX;
    if (getsockname(fd, (struct sockaddr *)&sa, &n) == 0)
        addr_from_sockaddr(&t->local, (struct sockaddr *)&sa);
    t->poll = loop_poll_new(l, fd, on_accept, t);
    watch_listener(t);
    return t;
}

const struct addr *tcp_listener_address(const struct tcp_listener *t)
{
    return &t->local;
}

void tcp_listener_free(struct tcp_listener *t)
{
    if (!t)
        return;
    loop_poll_free(t->poll);
    close(t->fd);
    t->freed = true;
    if (t->open == 0)
        mem_free(t);
}
