/* How long is the head of a connection's first request? libmicrohttpd reads a head into memory that it takes per connection and
 * clears after each request, so nearly all connections have little of it (http_server.c, S2). Those that begin with a long head, a
 * browser with the cookies of a login proxy or a query of a thousand names, go to a worker that has room for LONG_HEAD_BYTES and
 * serves one request a connection.
 *
 * A newcomer waits here until its first bytes have come, which it would have to do elsewhere, but WAIT_MS at most; who says nothing
 * is taken for one with short heads, and nobody waits when places are scarce: who gives way is decided among those who have one.
 * What comes over TLS cannot be looked at, and has short heads, too.
 *
 * Thread: accept. */
#include "base/mem.h"
#include "io/http_server/http_server_int.h"

#include <errno.h>
#include <sys/socket.h>
#include <unistd.h>

enum { WAIT_MS = 100 };

/* The bytes that have come, up to size, and whether a head ends in them. */
static size_t look(int fd, char *bytes, size_t size, bool *ends)
{
    ssize_t n = recv(fd, bytes, size, MSG_PEEK | MSG_DONTWAIT);
    struct str come = str_of(bytes, n > 0 ? (size_t)n : 0);
    *ends = n == 0 || (n < 0 && errno != EAGAIN) || str_contains(come, STR("\r\n\r\n")) ||
            str_contains(come, STR("\n\n"));
    return come.n;
}

/* True if it has been handed over. */
static bool try_to_place(struct http_server *s, struct newcomer *c, bool in_time)
{
    char bytes[SHORT_HEAD_BYTES];
    bool ends;
    size_t n = look(c->fd, bytes, sizeof bytes, &ends);
    bool is_long = !ends && n == sizeof bytes;
    if (!ends && !is_long && in_time) {
        int more = (int)n + 1; /* poll(2) is silent until there is more than this */
        setsockopt(c->fd, SOL_SOCKET, SO_RCVLOWAT, &more, sizeof more);
        return false;
    }
    int any = 1;
    setsockopt(c->fd, SOL_SOCKET, SO_RCVLOWAT, &any, sizeof any);
    give_place(s, c->fd, &c->arrival, is_long);
    return true;
}

void arrivals_take(struct http_server *s, int fd, const struct arrival *a, int64_t now)
{
    struct newcomer c = { .fd = fd, .arrival = *a, .since_ms = now };
    bool in_time = !a->hurried && !s->config.hooks.tls && s->newcomers_count < NEWCOMERS_MAX;
    if (try_to_place(s, &c, in_time))
        return;
    if (!s->newcomers)
        s->newcomers = mem_alloc_array(NEWCOMERS_MAX, sizeof *s->newcomers);
    s->newcomers[s->newcomers_count] = c;
    atomic_fetch_add(&s->newcomers_count, 1);
}

size_t arrivals_poll(const struct http_server *s, struct pollfd *fds)
{
    for (size_t i = 0; i < s->newcomers_count; i++)
        fds[i] = (struct pollfd){ .fd = s->newcomers[i].fd, .events = POLLIN };
    return s->newcomers_count;
}

void arrivals_look(struct http_server *s, const struct pollfd *fds, size_t n, int64_t now)
{
    size_t kept = 0;
    ASSERT(n <= s->newcomers_count);
    for (size_t i = 0; i < s->newcomers_count; i++) {
        struct newcomer *c = &s->newcomers[i];
        bool in_time = now - c->since_ms < WAIT_MS, changed = i < n && fds[i].revents;
        if ((in_time && !changed) || !try_to_place(s, c, in_time))
            s->newcomers[kept++] = *c;
    }
    atomic_store(&s->newcomers_count, kept);
}

void arrivals_hurry(struct http_server *s)
{
    for (size_t i = 0; i < s->newcomers_count; i++)
        try_to_place(s, &s->newcomers[i], false);
    atomic_store(&s->newcomers_count, 0);
}

void arrivals_free(struct http_server *s)
{
    for (size_t i = 0; i < s->newcomers_count; i++)
        close(s->newcomers[i].fd);
    atomic_store(&s->newcomers_count, 0);
    mem_free(s->newcomers);
    s->newcomers = NULL;
}
