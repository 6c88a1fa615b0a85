/* Polls libcurl's sockets on the event loop, and monitors the liveness of its connections.
 *
 * libcurl stops watching a socket after each response and watches it again for the next request.
 * Removing it from epoll and adding it back would cost six system calls per request, so a
 * connection's socket stays registered.
 *
 *   OPENED --IN, OUT--> WANTED --REMOVE--> IDLE --IN, OUT--> WANTED
 *                                           |  readable: closed, or unexpected data
 *                                           v
 *                                        OPENED  (libcurl notices before it reuses it)
 *   any --closed--> (removed)
 *
 * W1: A watch must be removed before its descriptor is closed, or libuv would poll whatever reuses
 * the number. libcurl closes some descriptors itself, such as one whose handshake fails.
 * A descriptor therefore becomes IDLE only if its SO_COOKIE shows that it is still
 * the socket that was opened. From then on it belongs to a connection, which libcurl closes through
 * http_watch_close(). */
#include "io/http_client/http_client_int.h"

#include "base/mem.h"
#include "io/net/liveness.h"

#include <openssl/err.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

struct watch {
    struct connection_pool *pool;
    curl_socket_t fd;

    /* The SO_COOKIE of a socket opened for a connection, or 0 for other descriptors. */
    uint64_t cookie;

    /* The cookie was verified, so libcurl closes this socket through the callback. */
    bool connected;
    struct loop_poll *poll; /* NULL in the OPENED state. */
    unsigned events;        /* The events being polled for. */
    bool idle;

    /* These are set once the connection is established. */
    struct liveness liveness;
    struct addr remote;
    int local_port;
    SSL *http2; /* libcurl's TLS connection, if it can be pinged. */
};

static uint64_t key_of(curl_socket_t fd)
{
    return (uint64_t)fd + 1;
}

static uint64_t cookie_of(curl_socket_t fd)
{
    uint64_t cookie = 0;
    socklen_t n = sizeof cookie;
    return getsockopt(fd, SOL_SOCKET, SO_COOKIE, &cookie, &n) == 0 ? cookie : 0;
}

static struct watch *watch_new(struct connection_pool *p, curl_socket_t fd)
{
    struct watch *w = MEM_NEW(struct watch);
    w->pool = p;
    w->fd = fd;
    p->sockets++;
    p->client->sockets++;
    (void)map64_put(&p->client->watches, key_of(fd), w);
    return w;
}

static void stop_polling(struct watch *w)
{
    loop_poll_free(w->poll);
    w->poll = NULL;
    w->events = 0;
}

static void remove_watch(struct http_client *c, curl_socket_t fd)
{
    struct watch *w = map64_remove(&c->watches, key_of(fd));
    if (!w)
        return;
    stop_polling(w);
    liveness_stop(&w->liveness);
    w->pool->sockets--;
    c->sockets--;
    mem_free(w);
}

void http_watch_open(struct connection_pool *p, curl_socket_t fd)
{
    remove_watch(p->client, fd); /* Remove the watch of an earlier descriptor with this number. */
    watch_new(p, fd)->cookie = cookie_of(fd);
}

/* Sends an HTTP/2 PING (RFC 9113, section 6.7), whose acknowledgement libcurl reads and ignores.
 *
 * curl_easy_upkeep() does not reach the connections of a multi handle in libcurl 7.88, so the frame
 * goes directly to the TLS connection. libcurl stops within a frame only if the socket is full. The
 * stream is therefore between two frames if nothing waits to be written. */
static bool send_ping(void *arg)
{
    static const uint8_t frame[9 + 8] = { 0, 0, 8, 6 }; /* Length 8, type 6, stream 0. */
    const struct watch *w = arg;
    int unacknowledged = 0;
    if ((w->events & LOOP_WRITE) || ioctl(w->fd, TIOCOUTQ, &unacknowledged) != 0 ||
        unacknowledged > 0)
        return false;

    /* libcurl's BIO works only during a call of libcurl, so the record is collected in memory. */
    BIO *original = SSL_get_wbio(w->http2), *memory = BIO_new(BIO_s_mem());
    ASSERT(memory != NULL);
    BIO_up_ref(original);
    SSL_set0_wbio(w->http2, memory);
    const bool is_encrypted = SSL_write(w->http2, frame, sizeof frame) > 0;

    char *record;
    const long size = BIO_get_mem_data(memory, &record);
    if (!is_encrypted || send(w->fd, record, (size_t)size, MSG_NOSIGNAL) != size)
        shutdown(w->fd, SHUT_RDWR);
    SSL_set0_wbio(w->http2, original);
    ERR_clear_error();
    return true;
}

/* Records the cause for the calls on the connection, which libcurl is about to fail or repeat. */
static void on_lost(void *arg)
{
    const struct watch *w = arg;
    dial_report_failure(&w->remote);
    for (struct http_call_state *s = LIST_FIRST(&w->pool->client->calls); s; s = LIST_NEXT(s, link))
        if (s->local_port == w->local_port && addr_eq(&s->remote, &w->remote))
            s->connection_lost = true;
}

SSL *call_http2_connection(const struct http_call_state *s)
{
    struct curl_tlssessioninfo *info = NULL;
    if (s->proxy_uses_tls || curl_easy_getinfo(s->easy, CURLINFO_TLS_SSL_PTR, &info) != CURLE_OK ||
        info->backend != CURLSSLBACKEND_OPENSSL || !info->internals)
        return NULL;

    const unsigned char *protocol;
    unsigned size;
    SSL_get0_alpn_selected(info->internals, &protocol, &size);
    return str_eq(str_of((const char *)protocol, size), STR("h2")) ? info->internals : NULL;
}

void http_watch_monitor(const struct http_call_state *s)
{
    struct watch *w = map64_get(&s->client->watches, key_of(s->socket));
    if (!w)
        w = watch_new(s->pool, s->socket);

    w->connected = true;
    w->remote = s->remote;
    w->local_port = s->local_port;
    w->http2 = call_http2_connection(s);
    w->liveness =
        (struct liveness){ .ping = w->http2 ? send_ping : NULL, .lost = on_lost, .arg = w };
    liveness_start(&w->liveness, s->client->loop, w->fd);
}

/* Makes close() reset the connection if data is unacknowledged. Otherwise the kernel would
 * retransmit for minutes, and an aborted request could arrive after newer ones. */
static void drop_unsent(int fd)
{
    int unacknowledged = 0;
    if (ioctl(fd, TIOCOUTQ, &unacknowledged) == 0 && unacknowledged > 0)
        (void)setsockopt(fd, SOL_SOCKET, SO_LINGER, &(struct linger){ .l_onoff = 1 },
                         sizeof(struct linger));
}

int http_watch_close(void *client, curl_socket_t fd)
{
    const struct http_client *c = client;
    if (c->removing_transfer)
        drop_unsent(fd);
    remove_watch(client, fd);
    return close(fd);
}

static void on_ready(void *arg, unsigned events)
{
    struct watch *w = arg;
    int e = 0;
    if (w->idle) {
        stop_polling(w);
        return;
    }

    if (events & LOOP_READ)
        e |= CURL_CSELECT_IN;
    if (events & LOOP_WRITE)
        e |= CURL_CSELECT_OUT;
    if (events & LOOP_HANGUP)
        e |= CURL_CSELECT_ERR;
    http_client_socket_action(w->pool, w->fd, e);
}

static void poll_for(struct watch *w, unsigned events)
{
    if (!w->poll)
        w->poll = loop_poll_new(w->pool->client->loop, w->fd, on_ready, w);
    if (w->events == events)
        return;
    w->events = events;
    loop_poll_set(w->poll, events);
}

int http_watch_change(CURL *easy, curl_socket_t fd, int what, void *pool, void *socket_arg)
{
    struct connection_pool *p = pool;
    struct http_client *c = p->client;
    (void)easy;
    (void)socket_arg;
    struct watch *w = map64_get(&c->watches, key_of(fd));
    if (what == CURL_POLL_REMOVE) {
        if (w && (w->connected || (w->cookie && w->cookie == cookie_of(fd)))) {
            w->connected = w->idle = true;
            poll_for(w, LOOP_READ);
        } else {
            remove_watch(c, fd);
        }
        return 0;
    }

    /* A watch of another pool belongs to an earlier descriptor that libcurl closed itself. */
    if (!w || w->pool != p) {
        remove_watch(c, fd);
        w = watch_new(p, fd);
    }

    unsigned events = 0;
    if (what == CURL_POLL_IN || what == CURL_POLL_INOUT)
        events |= LOOP_READ;
    if (what == CURL_POLL_OUT || what == CURL_POLL_INOUT)
        events |= LOOP_WRITE;

    w->idle = false;
    poll_for(w, events);
    return 0;
}

void http_watches_remove(struct connection_pool *p)
{
    /* These belong to sockets that libcurl closed itself. A removal invalidates the cursor. */
    size_t cursor = 0;
    for (struct watch *w; p->sockets > 0 && (w = map64_next(&p->client->watches, &cursor));) {
        if (w->pool == p) {
            remove_watch(p->client, w->fd);
            cursor = 0;
        }
    }
}
