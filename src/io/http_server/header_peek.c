/* Measures the headers of a connection's first request, in order to choose a worker for it.
 *
 * libmicrohttpd reads headers into a per-connection buffer that it clears after each request, so
 * that buffer is kept small (S2 in http_server.c). Some requests have long headers, for example
 * from the cookies of an authenticating proxy or from a long query. A connection that begins with
 * such a request goes to a worker that has room for LONG_HEADERS_BYTES and serves one request per
 * connection.
 *
 * A new connection waits here for its first bytes, but for at most WAIT_MS. After that its headers
 * are assumed to be short. No connection waits at the connection limit, because eviction considers
 * only assigned connections. TLS connections cannot be inspected and are treated as short.
 *
 * All functions run on the accept thread. */
#include "base/mem.h"
#include "io/http_server/http_server_int.h"

#include <errno.h>
#include <sys/socket.h>
#include <unistd.h>

enum { WAIT_MS = 100 };

/* Peeks at up to size bytes and returns their number. Sets *ends if the headers or the connection
 * have ended. */
static size_t peek_headers(int fd, char *bytes, size_t size, bool *ends)
{
    ssize_t n = recv(fd, bytes, size, MSG_PEEK | MSG_DONTWAIT);
    struct str received = str_of(bytes, n > 0 ? (size_t)n : 0);
    *ends = n == 0 || (n < 0 && errno != EAGAIN) || str_contains(received, STR("\r\n\r\n")) ||
            str_contains(received, STR("\n\n"));
    return received.n;
}

/* Assigns the connection to a worker unless it should wait for more bytes. Returns true if it was
 * assigned. */
static bool try_to_assign(struct http_server *s, struct pending_conn *c, bool may_wait)
{
    char bytes[SHORT_HEADERS_BYTES];
    bool ends;
    size_t n = peek_headers(c->fd, bytes, sizeof bytes, &ends);
    bool is_long = !ends && n == sizeof bytes;

    if (!ends && !is_long && may_wait) {
        int more = (int)n + 1; /* Makes poll(2) wait until additional bytes arrive. */
        setsockopt(c->fd, SOL_SOCKET, SO_RCVLOWAT, &more, sizeof more);
        return false;
    }

    int any = 1;
    setsockopt(c->fd, SOL_SOCKET, SO_RCVLOWAT, &any, sizeof any);
    assign_to_worker(s, c->fd, &c->arrival, is_long);
    return true;
}

void header_peek_add(struct http_server *s, int fd, const struct accepted_conn *a, int64_t now)
{
    struct pending_conn c = { .fd = fd, .arrival = *a, .since_ms = now };
    bool may_wait = !a->reserved && !s->config.hooks.tls && s->pending_count < PENDING_CONNS_MAX;
    if (try_to_assign(s, &c, may_wait))
        return;

    if (!s->pending)
        s->pending = mem_alloc_array(PENDING_CONNS_MAX, sizeof *s->pending);
    s->pending[s->pending_count] = c;
    atomic_fetch_add(&s->pending_count, 1);
}

size_t header_peek_fill_pollfds(const struct http_server *s, struct pollfd *fds)
{
    for (size_t i = 0; i < s->pending_count; i++)
        fds[i] = (struct pollfd){ .fd = s->pending[i].fd, .events = POLLIN };
    return s->pending_count;
}

void header_peek_process(struct http_server *s, const struct pollfd *fds, size_t n, int64_t now)
{
    size_t kept = 0;
    ASSERT(n <= s->pending_count);
    for (size_t i = 0; i < s->pending_count; i++) {
        struct pending_conn *c = &s->pending[i];
        bool may_wait = now - c->since_ms < WAIT_MS, changed = i < n && fds[i].revents;
        if ((may_wait && !changed) || !try_to_assign(s, c, may_wait))
            s->pending[kept++] = *c;
    }
    atomic_store(&s->pending_count, kept);
}

void header_peek_flush(struct http_server *s)
{
    for (size_t i = 0; i < s->pending_count; i++)
        try_to_assign(s, &s->pending[i], false);
    atomic_store(&s->pending_count, 0);
}

void header_peek_free(struct http_server *s)
{
    for (size_t i = 0; i < s->pending_count; i++)
        close(s->pending[i].fd);
    atomic_store(&s->pending_count, 0);
    mem_free(s->pending);
    s->pending = NULL;
}
