/* Who gets a connection, and whether the workers still turn.
 *
 * A1  Connections are counted here, from accept(2) on, and libmicrohttpd is told of a limit that it cannot reach: past its
 *     own one 0.9.75 returns with its mutex held, and that worker never answers again.
 * A2  When `connections_max` are open, the address that holds most of them gives way: those of its connections that wait for
 *     their client are cut, the slowest kind first, and the newcomer has their place. Nobody is refused for what others hold.
 * A3  A newcomer for which nobody can give way gets a place of the reserve: HURRY_MS (http_server_int.h) to say what it wants, and nothing but
 *     config.vital requests (health) are answered. When the reserve is full, its oldest silent connection gives way.
 * A4  Each worker is a daemon of its own with one thread. While connections are open, it is handed a dead one every PULSE_MS,
 *     and a worker that takes up nothing, handles no request and computes nothing for stuck_timeout_ms has hung. It holds connections that nobody can serve, and cannot be
 *     stopped: the process says so and ends, for its supervisor to start anew. Only time in which this thread itself was
 *     running counts, so that a machine that was stopped does not look like a worker that was. */
#include "base/log.h"
#include "base/metric_global.h"
#include "io/http_server/http_server_int.h"
#include "io/os/clock_io.h"
#include "io/os/systemd.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    ACCEPTS_PER_TURN = 64,
    GIVE_WAY_MAX =
        32, /* connections cut at once, so that not each newcomer has to look through all */
    PATIENCE_MS = 1000, /* what a client may keep us waiting before it is the first to give way */
    PULSE_MS = 2500,
    COMPUTING_TIMES = 6, /* as long a worker may compute */
    TURN_MS_MAX = 1000,  /* of the time between two looks, what counts */
    HOLDERS = 8,
};

static struct counter displaced;
METRIC_OF_PROCESS(
    COUNTER, displaced, "tocsin_http_server_connections_displaced_total",
    "Connections evicted at the connection limit because their client address held the most.");

/* IPv6 clients have a /64 each, and may use all of it. */
static struct ip holder_of(const struct addr *a)
{
    struct ip ip = ip_unmap(&a->ip);
    if (ip.n == 16)
        memset(ip.b + 8, 0, 8);
    return ip;
}

static size_t reserve_places(const struct http_server *s)
{
    unsigned eighth = s->config.limits.connections_max / 8;
    return eighth < 4 ? 4 : eighth > 64 ? 64 : eighth;
}

size_t open_connections(const struct http_server *s)
{
    uint64_t n = 0;
    for (size_t i = 0; i < s->workers_count; i++) {
        const struct worker *w = &s->workers[i];
        n += w->given - w->left - w->pulses_open - (w->pulse > w->taken);
    }
    return (size_t)n + s->newcomers_count;
}

/* ---- Giving way ---- */

/* The address that holds most connections. By Misra and Gries: whoever holds more than a ninth of them is found. */
static struct ip heaviest(const struct http_server *s)
{
    struct holder {
        struct ip ip;
        size_t n;
    } top[HOLDERS] = { 0 }, most = { 0 };
    for (const struct conn *c = s->conns; c; c = c->next) {
        struct holder *free = NULL, *own = NULL;
        for (size_t i = 0; i < HOLDERS && !own; i++) {
            if (top[i].n && ip_eq(&top[i].ip, &c->holder))
                own = &top[i];
            else if (!top[i].n)
                free = &top[i];
        }
        if (!own && free)
            *(own = free) = (struct holder){ .ip = c->holder };
        if (own)
            own->n++;
        for (size_t i = 0; i < HOLDERS && !own; i++)
            top[i].n--;
    }
    for (size_t i = 0; i < HOLDERS; i++)
        if (top[i].n > most.n)
            most = top[i];
    return most.ip;
}

/* For how long the client has had its turn to speak or to read; -1: it is not its turn. */
static int64_t keeps_us_waiting_ms(const struct conn *c, int64_t now)
{
    int64_t since = atomic_load_explicit(&c->since_ms, memory_order_relaxed);
    switch ((enum conn_phase)atomic_load_explicit(&c->phase, memory_order_relaxed)) {
    case CONN_HANDLED:
        return -1;
    case CONN_BODY:
        return now - atomic_load_explicit(&c->moved_ms, memory_order_relaxed);
    case CONN_IDLE:
        return now - since + PATIENCE_MS; /* it has been served */
    case CONN_WRITING:
        return now - since < PATIENCE_MS ? -1 : now - since;
    case CONN_HEADERS:
        break;
    }
    return now - since;
}

static size_t cut_waiting(struct http_server *s, const struct ip *holder, int64_t patience_ms,
                          int64_t now)
{
    size_t n = 0;
    for (struct conn *c = s->conns_oldest; c && n < GIVE_WAY_MAX; c = c->prev) {
        if (c->cut || c->hurried || (holder->n && !ip_eq(&c->holder, holder)) ||
            keeps_us_waiting_ms(c, now) < patience_ms)
            continue;
        conn_cut(c);
        n++;
    }
    return n;
}

/* Room for a newcomer, when all places are taken. Lock held. What one look has found stands for its moment: who holds
 * everything and comes for more costs no further looks. */
static bool make_room(struct http_server *s, const struct ip *newcomer, int64_t now)
{
    if (now != s->heaviest_ms)
        s->heaviest = heaviest(s);
    else if (s->heaviest_stays && ip_eq(&s->heaviest, newcomer))
        return false;
    bool own = ip_eq(&s->heaviest, newcomer);
    size_t n = cut_waiting(s, &s->heaviest, PATIENCE_MS, now);
    if (n == 0 && !own)
        n = cut_waiting(s, &s->heaviest, 0, now);
    s->heaviest_ms = now;
    s->heaviest_stays = n == 0;
    counter_add_shared(&displaced, n);
    return n > 0;
}

/* The reserve never stays full of clients that say nothing. Lock held. */
static void make_room_in_reserve(struct http_server *s)
{
    if (s->hurried_count < reserve_places(s))
        return;
    for (struct conn *c = s->conns_oldest; c; c = c->prev) {
        if (c->hurried && !c->cut &&
            atomic_load_explicit(&c->phase, memory_order_relaxed) == CONN_HEADERS) {
            conn_cut(c);
            return;
        }
    }
}

/* For one that is not counted yet, or (own: 1) for one that is. */
static bool place_is_free(const struct http_server *s, size_t own)
{
    return open_connections(s) - own < s->config.limits.connections_max + s->leaving;
}

bool conn_is_hurried(struct conn *c)
{
    struct http_server *s = c->server;
    if (!c->hurried)
        return false;
    int64_t now = clock_mono().ms;
    lock_take(&s->lock);
    /* Those who should give way may only just have come themselves. */
    c->hurried = !place_is_free(s, 1) && !make_room(s, &c->holder, now);
    s->hurried_count -= !c->hurried;
    lock_give(&s->lock);
    return c->hurried;
}

/* ---- Workers ---- */

static struct worker *least_burdened(struct http_server *s, bool long_heads)
{
    struct worker *best = NULL;
    for (size_t i = 0; i < s->workers_count; i++) {
        struct worker *w = &s->workers[(s->turn + i) % s->workers_count];
        if (w->long_heads != long_heads)
            continue;
        if (!best || w->given - w->left < best->given - best->left)
            best = w;
    }
    s->turn++;
    return best;
}

/* libmicrohttpd keeps a copy of the "address" for us and never looks at it: this is how what we know of a connection comes
 * along. It takes the descriptor over, and closes it if it does not want it. */
static void hand_over(struct worker *w, int fd, struct arrival *a)
{
    lock_take(&w->server->lock);
    a->number = ++w->given;
    if (a->pulse)
        w->pulse = a->number;
    lock_give(&w->server->lock);
    MHD_add_connection(w->daemon, fd, (struct sockaddr *)&a->from, sizeof *a);
}

static void pulse(struct worker *w)
{
    int ends[2];
    struct arrival a = { .pulse = true };
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, ends) != 0)
        return;
    close(ends[1]);
    hand_over(w, ends[0], &a);
}

static void die_of(struct worker *w)
{
    log_error(
        "HTTP worker does not turn: ending the process, so that its supervisor starts it anew",
        LOG_INT("worker", w - w->server->workers), LOG_DUR("for", w->still_ms));
    abort();
}

/* A worker that computes is slow, which a machine with too little time can make of anything; one that does not has hung. */
static bool computes(struct worker *w, bool known, pthread_t thread)
{
    clockid_t clock;
    struct timespec t;
    if (!known || pthread_getcpuclockid(thread, &clock) != 0 || clock_gettime(clock, &t) != 0)
        return false;
    int64_t ns = (int64_t)t.tv_sec * 1000000000 + t.tv_nsec, before = w->cpu_ns;
    w->cpu_ns = ns;
    return ns > before;
}

void watch_workers(struct http_server *s, int64_t now)
{
    int64_t passed = now - s->looked_ms < TURN_MS_MAX ? now - s->looked_ms : TURN_MS_MAX;
    bool all_turn = true;
    s->looked_ms = now;
    for (size_t i = 0; i < s->workers_count; i++) {
        struct worker *w = &s->workers[i];
        lock_take(&s->lock);
        uint64_t done = w->taken + atomic_load_explicit(&w->handled, memory_order_relaxed);
        bool waits = w->given > w->taken, moved = done != w->done_before;
        w->done_before = done;
        pthread_t thread = w->thread;
        bool known = w->taken > 0;
        lock_give(&s->lock);
        w->still_ms = waits && !moved ? w->still_ms + passed : 0;
        w->waited_ms = w->still_ms && !computes(w, known, thread) ? w->waited_ms + passed : 0;
        all_turn = all_turn && w->waited_ms < PULSE_MS;
        if (w->waited_ms >= s->config.limits.stuck_timeout_ms ||
            w->still_ms >= COMPUTING_TIMES * s->config.limits.stuck_timeout_ms)
            die_of(w);
        if (!waits && now - w->pulsed_ms >= PULSE_MS) {
            w->pulsed_ms = now;
            pulse(w);
        }
    }
    if (s->beat_ms && all_turn && now - s->beaten_ms >= s->beat_ms) {
        s->beaten_ms = now;
        (void)service_notify(STR("WATCHDOG=1"));
    }
}

/* ---- Accepting ---- */

static void admit(struct http_server *s, int fd, struct arrival *a, int64_t now)
{
    struct addr from;
    int on = 1;
    if (!addr_from_sockaddr(&from, (struct sockaddr *)&a->from)) {
        close(fd);
        return;
    }
    a->holder = holder_of(&from);
    setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    lock_take(&s->lock);
    bool scarce = !place_is_free(s, 0);
    a->hurried = scarce && !make_room(s, &a->holder, now);
    if (a->hurried)
        make_room_in_reserve(s);
    lock_give(&s->lock);
    if (scarce)
        arrivals_hurry(s);
    arrivals_take(s, fd, a, now);
}

void give_place(struct http_server *s, int fd, struct arrival *a, bool long_head)
{
    lock_take(&s->lock);
    struct worker *w = least_burdened(s, long_head);
    lock_give(&s->lock);
    hand_over(w, fd, a);
}

size_t accept_some(struct http_server *s, const struct listener *l)
{
    size_t taken = 0;
    int64_t now = clock_mono().ms;
    while (taken < ACCEPTS_PER_TURN && !is_full(s)) {
        struct arrival a = { .pulse = false };
        socklen_t n = sizeof a.from;
        int fd = accept4(l->fd, (struct sockaddr *)&a.from, &n, SOCK_CLOEXEC | SOCK_NONBLOCK);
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
    lock_take(&s->lock);
    bool full = open_connections(s) >= s->config.limits.connections_max + 2 * reserve_places(s);
    s->waiting_for_room = full;
    lock_give(&s->lock);
    return full;
}
