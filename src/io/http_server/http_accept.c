/* Accepts connections, enforces the connection limit and detects unresponsive workers.
 *
 * - A1: Connections are counted here, starting at accept(2). libmicrohttpd gets a limit that it
 *   cannot reach, because at its own limit version 0.9.75 returns with a mutex held and the worker
 *   hangs.
 * - A2: The ledger admits connections_max requests. The server accepts some spare connections beyond
 *   that, so that it can always read the headers of a new request and learn its class.
 * - A3: A connection without an admitted request is called unused. When all connections are open, the
 *   one that has been unused for longest is evicted. A client without credentials therefore cannot
 *   displace a request. If that client has not had time to send its headers, new connections wait in
 *   the listen queue instead.
 * - A4: Each worker is a separate daemon with one thread. While connections are open, each worker
 *   receives an already closed connection as a probe every PROBE_INTERVAL_MS. A worker that picks
 *   up no connection, handles no request and uses no CPU for stuck_timeout_ms is hung. Its
 *   connections cannot be served and it cannot be stopped, so the process logs an error and aborts
 *   for its supervisor to restart it. Only time during which the accept thread ran is counted, so a
 *   suspended machine does not look like a hung worker. */
#include "base/log.h"
#include "base/log_output.h"
#include "base/mem.h"
#include "base/metric_global.h"
#include "io/http_server/http_server_int.h"
#include "io/os/clock_io.h"
#include "io/os/progress.h"
#include "io/os/systemd.h"
#include "io/sandbox/broker.h"
#include "io/sandbox/fd_passing.h"

#include <errno.h>
#include <linux/tcp.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    ACCEPTS_PER_ITERATION = 64,
    SPARE_MIN = 16,
    SPARE_MAX = 128,
    SILENT_CLIENT_MS = 100, /* An unused connection can be evicted after this time without data, */
    UNUSED_MS = 1000,       /* and after this time in any case. */
    HEAVIEST_KEPT_MS = 10,  /* Not every new connection repeats the search for the address. */
    NO_ROOM_PAUSE_MS = 2,
    NO_DESCRIPTOR_PAUSE_MS = 100,
    PROBE_INTERVAL_MS = 2500,
    ELAPSED_MS_MAX = 1000, /* At most this much of the time between two checks is counted. */
    ADDRESS_COUNTERS = 8,
};

static struct counter displaced;
METRIC_GLOBAL(COUNTER, displaced, "tocsin_http_server_connections_evicted_total",
              "Connections without a request that were closed to make room for new ones.");

/* Returns the address under which a client is counted. An IPv6 client can use a whole /64. */
static struct ip client_ip_of(const struct addr *a)
{
    struct ip ip = ip_unmap(&a->ip);
    if (ip.n == 16)
        memset(ip.b + 8, 0, 8);
    return ip;
}

static size_t spare_connections(const struct http_server *s)
{
    const size_t eighth = s->config.limits.connections_max / 8;
    if (eighth < SPARE_MIN)
        return SPARE_MIN;
    return eighth < SPARE_MAX ? eighth : SPARE_MAX;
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

static bool is_unused(const struct conn *c)
{
    return !c->admitted && !c->shut_down;
}

/* Estimates which address has the most unused connections, using the Misra-Gries algorithm. Returns
 * an empty address unless it has more than an eighth of them. */
static struct ip heaviest(const struct http_server *s)
{
    struct address_count {
        struct ip ip;
        size_t n;
    } top[ADDRESS_COUNTERS] = { 0 }, most = { 0 };

    size_t total = 0;
    for (const struct conn *c = s->conns; c; c = c->next) {
        if (!is_unused(c))
            continue;
        total++;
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
    return most.n > total / ADDRESS_COUNTERS ? most.ip : (struct ip){ 0 };
}

/* Returns the next connection to evict, or NULL if none is unused. */
static struct conn *longest_unused(struct http_server *s, int64_t now)
{
    if (now - s->heaviest_ms >= HEAVIEST_KEPT_MS) {
        s->heaviest = heaviest(s);
        s->heaviest_ms = now;
    }
    for (struct conn *c = s->conns_oldest; c; c = c->prev)
        if (is_unused(c) && (s->heaviest.n == 0 || ip_eq(&c->client_ip, &s->heaviest)))
            return c;
    return NULL;
}

/* Returns whether the client has had time to send a request. The kernel's timer includes the wait in
 * the listen queue, so a queue full of silent connections is cleared quickly. */
static bool had_time_to_send(const struct conn *c, int64_t now)
{
    if (now - c->unused_since_ms >= UNUSED_MS)
        return true;

    struct tcp_info info;
    socklen_t n = sizeof info;
    const bool server_is_behind =
        now - c->unused_since_ms < NO_ROOM_PAUSE_MS || c->held ||
        poll(&(struct pollfd){ .fd = c->fd, .events = POLLIN }, 1, 0) == 1;
    return !server_is_behind && getsockopt(c->fd, IPPROTO_TCP, TCP_INFO, &info, &n) == 0 &&
           info.tcpi_last_data_sent >= SILENT_CLIENT_MS;
}

/* Evicts one connection, and returns false if none can be evicted yet (A3). The caller holds the
 * server lock. */
static bool evict_connection(struct http_server *s, int64_t now)
{
    /* Critical requests may have taken the spare connections. */
    if (s->ledger.requests > s->ledger.requests_max) {
        struct admission_entry *victim =
            admission_connection_victim(&s->ledger, CLASS_CRITICAL, now);
        if (victim)
            exchange_shed(victim);
    }

    struct conn *c = longest_unused(s, now);
    if (!c || !had_time_to_send(c, now))
        return false;
    conn_shutdown(c);
    (void)conn_abandon(c, CANCEL_SHED); /* It may be waiting for a password check. */
    counter_add_shared(&displaced, 1);
    return true;
}

/* Returns whether a connection may be accepted now, and evicts another one if necessary. */
static bool make_room(struct http_server *s, const struct listener *l, int64_t now)
{
    const size_t spare = spare_connections(s);
    mutex_lock(&s->lock);
    const size_t leaving = s->leaving < spare ? s->leaving : spare;
    bool has_room = open_connections(s) - leaving < s->config.limits.connections_max + spare;
    if (!has_room && poll(&(struct pollfd){ .fd = l->fd, .events = POLLIN }, 1, 0) == 1) {
        has_room = leaving < spare && evict_connection(s, now);
        if (!has_room)
            s->accept_pause_ms = NO_ROOM_PAUSE_MS;
    }
    mutex_unlock(&s->lock);
    return has_room;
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

/* Records the connection and passes fd to a worker, which closes it on failure. */
static void pass_to_worker(struct worker *w, int fd, struct accepted_conn *a)
{
    mutex_lock(&w->server->lock);
    a->number = ++w->given;
    if (a->is_probe)
        w->last_probe = a->number;
    MEM_RESERVE(w->server->accepted, w->server->accepted_capacity, (size_t)fd + 1);
    w->server->accepted[fd] = *a;
    mutex_unlock(&w->server->lock);
    MHD_add_connection(w->daemon, fd, (struct sockaddr *)&a->from, sizeof a->from);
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
              LOG_INT("worker", w - w->server->workers), LOG_DUR("for", w->waited_ms));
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

        const bool is_blocked = waits && !moved && !is_using_cpu(w, known, thread);
        w->waited_ms = is_blocked ? w->waited_ms + passed : 0;
        all_responsive = all_responsive && w->waited_ms < PROBE_INTERVAL_MS;
        if (w->waited_ms >= s->config.limits.stuck_timeout_ms)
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

static void assign_connection(struct http_server *s, int fd, struct accepted_conn *a)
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

void accept_some(struct http_server *s, const struct listener *l)
{
    size_t taken = 0;
    int64_t now = clock_mono().ms;
    while (taken < ACCEPTS_PER_ITERATION && make_room(s, l, now)) {
        struct accepted_conn a = { .local_port = l->addr.port };
        struct sockaddr_storage from = { 0 };
        int fd = next_connection(l, &from);
        memcpy(&a.from, &from, sizeof a.from);
        if (fd < 0 && (errno == EINTR || errno == ECONNABORTED))
            continue;
        if (fd < 0) {
            if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM)
                s->accept_pause_ms = NO_DESCRIPTOR_PAUSE_MS;
            return;
        }

        setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &(int){ UNSENT_BYTES }, sizeof(int));
        assign_connection(s, fd, &a);
        taken++;
    }
}
