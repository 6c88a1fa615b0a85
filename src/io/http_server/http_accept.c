/* Accepts connections, enforces the connection limit and detects unresponsive workers.
 *
 * - A1: Connections are counted here, starting at accept(2). libmicrohttpd gets a limit that it
 *   cannot reach, because at its own limit version 0.9.75 returns with a mutex held and the worker
 *   hangs.
 * - A2: When connections_max connections are open, the address that has the most loses connections
 *   that are waiting for the client, slowest kind first. A client is not rejected because of the
 *   connections of other addresses.
 * - A3: If nothing can be evicted, the new connection gets a reserved slot. It has
 *   RESERVED_TIMEOUT_MS to send its headers, and only health checks are served. When the reserve is
 *   full, its oldest connection that has not sent a request is evicted.
 * - A4: Each worker is a separate daemon with one thread. While connections are open, each worker
 *   receives an already closed connection as a probe every PROBE_INTERVAL_MS. A worker that picks
 *   up no connection, handles no request and uses no CPU for stuck_timeout_ms is hung. Its
 *   connections cannot be served and it cannot be stopped, so the process logs an error and aborts
 *   for its supervisor to restart it. Only time during which the accept thread ran is counted, so a
 *   suspended machine does not look like a hung worker. */
#include "base/log.h"
#include "base/log_output.h"
#include "base/metric_global.h"
#include "io/http_server/http_server_int.h"
#include "io/os/clock_io.h"
#include "io/os/progress.h"
#include "io/os/systemd.h"
#include "io/sandbox/broker.h"
#include "io/sandbox/fd_passing.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    ACCEPTS_PER_ITERATION = 64,
    /* Connections are evicted in batches, so that not every new connection scans the list. */
    EVICTIONS_MAX = 32,
    SLOW_CLIENT_MS =
        1000, /* Clients that have delayed the server for this long are evicted first. */
    PROBE_INTERVAL_MS = 2500,
    BUSY_TIMEOUT_FACTOR = 6, /* A worker that uses CPU gets this multiple of stuck_timeout_ms. */
    ELAPSED_MS_MAX = 1000,   /* At most this much of the time between two checks is counted. */
    ADDRESS_COUNTERS = 8,
};

static struct counter displaced;
METRIC_GLOBAL(
    COUNTER, displaced, "tocsin_http_server_connections_evicted_total",
    "Connections evicted at the connection limit because their client address held the most.");

/* Returns the address under which a client is counted. An IPv6 client can use a whole /64. */
static struct ip client_ip_of(const struct addr *a)
{
    struct ip ip = ip_unmap(&a->ip);
    if (ip.n == 16)
        memset(ip.b + 8, 0, 8);
    return ip;
}

static size_t reserved_slots(const struct http_server *s)
{
    unsigned eighth = s->config.limits.connections_max / 8;
    return eighth < 4 ? 4 : eighth > 64 ? 64 : eighth;
}

size_t open_connections(const struct http_server *s)
{
    uint64_t n = 0;
    for (size_t i = 0; i < s->workers_count; i++) {
        const struct worker *w = &s->workers[i];
        n += w->given - w->left - w->probes_open - (w->last_probe > w->taken);
    }
    return (size_t)n;
}

/* ---- Eviction ---- */

/* Estimates which address has the most connections, using the Misra-Gries algorithm. Any address
 * with more than a ninth of them is among the candidates. */
static struct ip heaviest(const struct http_server *s)
{
    struct address_count {
        struct ip ip;
        size_t n;
    } top[ADDRESS_COUNTERS] = { 0 }, most = { 0 };

    for (const struct conn *c = s->conns; c; c = c->next) {
        struct address_count *free = NULL, *own = NULL;
        for (size_t i = 0; i < ADDRESS_COUNTERS && !own; i++) {
            if (top[i].n && ip_eq(&top[i].ip, &c->client_ip))
                own = &top[i];
            else if (!top[i].n)
                free = &top[i];
        }
        if (!own && free)
            *(own = free) = (struct address_count){ .ip = c->client_ip };
        if (own)
            own->n++;
        for (size_t i = 0; i < ADDRESS_COUNTERS && !own; i++)
            top[i].n--;
    }

    for (size_t i = 0; i < ADDRESS_COUNTERS; i++)
        if (top[i].n > most.n)
            most = top[i];
    return most.ip;
}

/* Returns how long the server has been waiting for the client to send or read, or -1 if it is not
 * waiting. */
static int64_t client_delay_ms(const struct conn *c, int64_t now)
{
    int64_t since = atomic_load_explicit(&c->since_ms, memory_order_relaxed);
    switch ((enum conn_phase)atomic_load_explicit(&c->phase, memory_order_relaxed)) {
    case CONN_HANDLED:
        return -1;
    case CONN_BODY:
        return now - atomic_load_explicit(&c->moved_ms, memory_order_relaxed);
    case CONN_IDLE:
        /* An idle connection has been served and can be evicted at once. */
        return now - since + SLOW_CLIENT_MS;
    case CONN_WRITING:
        return now - since < SLOW_CLIENT_MS ? -1 : now - since;
    case CONN_HEADERS:
        break;
    }
    return now - since;
}

static size_t evict_slow_connections(struct http_server *s, const struct ip *holder,
                                     int64_t min_delay_ms, int64_t now)
{
    size_t n = 0;
    for (struct conn *c = s->conns_oldest; c && n < EVICTIONS_MAX; c = c->prev) {
        if (c->shut_down || c->reserved || (holder->n && !ip_eq(&c->client_ip, holder)) ||
            client_delay_ms(c, now) < min_delay_ms)
            continue;
        conn_shutdown(c);
        n++;
    }
    return n;
}

/* Evicts connections at the connection limit and returns whether any were evicted. The result of a
 * scan is reused within the same millisecond, so a flood from one address causes no further scans.
 * The caller holds the server lock. */
static bool make_room(struct http_server *s, const struct ip *new_client, int64_t now)
{
    if (now != s->heaviest_ms)
        s->heaviest = heaviest(s);
    else if (s->heaviest_stays && ip_eq(&s->heaviest, new_client))
        return false;

    bool own = ip_eq(&s->heaviest, new_client);
    size_t n = evict_slow_connections(s, &s->heaviest, SLOW_CLIENT_MS, now);
    if (n == 0 && !own)
        n = evict_slow_connections(s, &s->heaviest, 0, now);

    s->heaviest_ms = now;
    s->heaviest_stays = n == 0;
    counter_add_shared(&displaced, n);
    return n > 0;
}

/* If the reserve is full, evicts its oldest connection that is still sending headers. The caller
 * holds the server lock. */
static void make_room_in_reserve(struct http_server *s)
{
    if (s->reserved_count < reserved_slots(s))
        return;
    for (struct conn *c = s->conns_oldest; c; c = c->prev) {
        if (c->reserved && !c->shut_down &&
            atomic_load_explicit(&c->phase, memory_order_relaxed) == CONN_HEADERS) {
            conn_shutdown(c);
            return;
        }
    }
}

/* own is 1 if the connection in question is already counted, and 0 otherwise. */
static bool slot_is_free(const struct http_server *s, size_t own)
{
    return open_connections(s) - own < s->config.limits.connections_max + s->leaving;
}

bool conn_is_reserved(struct conn *c)
{
    struct http_server *s = c->server;
    if (!c->reserved)
        return false;

    int64_t now = clock_mono().ms;
    mutex_lock(&s->lock);

    /* Connections that were too new to evict at accept time may be evictable now. */
    c->reserved = !slot_is_free(s, 1) && !make_room(s, &c->client_ip, now);
    s->reserved_count -= !c->reserved;
    mutex_unlock(&s->lock);
    return c->reserved;
}

/* ---- Workers ---- */

static struct worker *least_loaded_worker(struct http_server *s)
{
    struct worker *best = NULL;
    for (size_t i = 0; i < s->workers_count; i++) {
        struct worker *w = &s->workers[(s->next_worker + i) % s->workers_count];
        if (!best || w->given - w->left < best->given - best->left)
            best = w;
    }
    s->next_worker++;
    return best;
}

/* Passes fd to a worker, which closes it on failure. libmicrohttpd copies the address argument
 * without interpreting it, so that argument carries the whole of *a. */
static void pass_to_worker(struct worker *w, int fd, struct accepted_conn *a)
{
    mutex_lock(&w->server->lock);
    a->number = ++w->given;
    if (a->is_probe)
        w->last_probe = a->number;
    mutex_unlock(&w->server->lock);
    MHD_add_connection(w->daemon, fd, (struct sockaddr *)&a->from, sizeof *a);
}

static void send_probe(struct worker *w)
{
    int ends[2];
    struct accepted_conn a = { .is_probe = true };
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, ends) != 0)
        return;
    close(ends[1]);
    pass_to_worker(w, ends[0], &a);
}

static void abort_for_hung_worker(struct worker *w)
{
    log_error("HTTP worker thread is unresponsive, exiting",
              LOG_INT("worker", w - w->server->workers), LOG_DUR("for", w->still_ms));
    log_flush();
    abort();
}

/* Returns whether the worker has used CPU since the last call. Such a worker is slow, perhaps on an
 * overloaded machine, but not hung. */
static bool is_using_cpu(struct worker *w, bool known, pthread_t thread)
{
    clockid_t clock;
    struct timespec t;
    if (!known || pthread_getcpuclockid(thread, &clock) != 0 || clock_gettime(clock, &t) != 0)
        return false;

    int64_t ns = (int64_t)t.tv_sec * 1000000000 + t.tv_nsec, before = w->cpu_ns;
    w->cpu_ns = ns;
    return ns > before;
}

void check_worker_liveness(struct http_server *s, int64_t now)
{
    int64_t passed =
        now - s->workers_checked_ms < ELAPSED_MS_MAX ? now - s->workers_checked_ms : ELAPSED_MS_MAX;
    bool all_responsive = true;
    s->workers_checked_ms = now;

    for (size_t i = 0; i < s->workers_count; i++) {
        struct worker *w = &s->workers[i];
        mutex_lock(&s->lock);
        uint64_t done = w->taken + atomic_load_explicit(&w->handled, memory_order_relaxed);
        bool waits = w->given > w->taken, moved = done != w->done_before;
        w->done_before = done;
        pthread_t thread = w->thread;
        bool known = w->taken > 0;
        mutex_unlock(&s->lock);

        w->still_ms = waits && !moved ? w->still_ms + passed : 0;
        w->waited_ms = w->still_ms && !is_using_cpu(w, known, thread) ? w->waited_ms + passed : 0;
        all_responsive = all_responsive && w->waited_ms < PROBE_INTERVAL_MS;
        if (w->waited_ms >= s->config.limits.stuck_timeout_ms ||
            w->still_ms >= BUSY_TIMEOUT_FACTOR * s->config.limits.stuck_timeout_ms)
            abort_for_hung_worker(w);

        if (!waits && now - w->probed_ms >= PROBE_INTERVAL_MS) {
            w->probed_ms = now;
            send_probe(w);
        }
    }

    if (s->watchdog_interval_ms && all_responsive && !progress_stalled() &&
        now - s->watchdog_sent_ms >= s->watchdog_interval_ms && !broker_has_exited()) {
        s->watchdog_sent_ms = now;
        (void)systemd_notify(STR("WATCHDOG=1"));
    }
}

/* ---- Accepting ---- */

static void admit(struct http_server *s, int fd, struct accepted_conn *a, int64_t now)
{
    struct addr from;
    int on = 1;
    if (!addr_from_sockaddr(&from, (struct sockaddr *)&a->from)) {
        close(fd);
        return;
    }

    a->client_ip = client_ip_of(&from);
    setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);

    mutex_lock(&s->lock);
    a->reserved = !slot_is_free(s, 0) && !make_room(s, &a->client_ip, now);
    if (a->reserved)
        make_room_in_reserve(s);
    struct worker *w = least_loaded_worker(s);
    mutex_unlock(&s->lock);
    pass_to_worker(w, fd, a);
}

/* Returns the next connection of a listener and the client's address, or -1 with errno set. */
static int next_connection(const struct listener *l, struct sockaddr_storage *from)
{
    socklen_t n = sizeof *from;
    if (!l->passed_connections)
        return accept4(l->fd, (struct sockaddr *)from, &n, SOCK_CLOEXEC | SOCK_NONBLOCK);

    /* Both a lost descriptor and a closed socket must pause the listener, as EMFILE does. */
    int fd;
    if (fd_passing_receive(l->fd, from, sizeof *from, &fd, 1) >= 0 && fd < 0)
        errno = EMFILE;
    return fd;
}

size_t accept_some(struct http_server *s, const struct listener *l)
{
    size_t taken = 0;
    int64_t now = clock_mono().ms;
    while (taken < ACCEPTS_PER_ITERATION && !is_full(s)) {
        struct accepted_conn a = { .local_port = l->addr.port };
        struct sockaddr_storage from = { 0 };
        int fd = next_connection(l, &from);
        memcpy(&a.from, &from, sizeof a.from);
        if (fd < 0 && (errno == EINTR || errno == ECONNABORTED))
            continue;
        if (fd < 0) {
            s->accept_paused =
                errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM;
            return taken;
        }

        setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &(int){ UNSENT_BYTES }, sizeof(int));
        admit(s, fd, &a, now);
        taken++;
    }
    return taken;
}

bool is_full(struct http_server *s)
{
    mutex_lock(&s->lock);
    bool full = open_connections(s) >= s->config.limits.connections_max + 2 * reserved_slots(s);
    s->waiting_for_room = full;
    mutex_unlock(&s->lock);
    return full;
}
