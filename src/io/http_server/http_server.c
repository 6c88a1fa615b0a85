/* Listening, accepting, watching over connections, stopping.
 *
 * One thread, "http-accept", accepts for all listeners and hands each connection to one of libmicrohttpd's workers
 * (http_accept.c), so that any number of listeners share them. The same thread is the watch: a few times a timeout it looks
 * at all connections and shuts down the sockets of those that take too long over what they are doing; libmicrohttpd then
 * sees an end of file and cleans up. Nobody watches while there is no connection.
 *
 * S1  A connection's descriptor is open as long as its struct conn is in the list, so shutdown(2) under the lock always
 *     hits the right socket.
 * S2  libmicrohttpd's memory per connection is CONNECTION_BYTES. It clears all of it after each request, so more would
 *     cost time and resident memory per idle connection; a request line and headers must fit in (414, 431). A connection that
 *     begins with a long head goes to the last worker, which has more and never keeps one (header_peek.c).
 * S3  libmicrohttpd aborts if it is stopped while a connection sleeps: stop() lets none fall asleep any more (`cutting`),
 *     abandons those that do, and waits until all are awake. */
#include "io/http_server/http_server.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/metric_global.h"
#include "io/http_server/http_server_int.h"
#include "io/net/listen_backend.h"
#include "io/os/clock_io.h"
#include "io/os/systemd.h"

#include <errno.h>
#include <fcntl.h>
#include <gnutls/abstract.h>
#include <limits.h>
#include <linux/tcp.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    CONNECTION_BYTES = 32 * 1024,
    TLS_CONNECTION_BYTES =
        64 *
        1024, /* where no head can be looked at first: for the 32 KiB of cookies that nginx lets through */
    LONG_HEAD_MEMORY_BYTES = 9 * LONG_HEAD_BYTES / 4, /* cookies are copied */
    CONNECTIONS_MAX = 8192,
    WATCH_MS_MAX = 1000,
    PRESSED_IDLE_MS = 5000, /* idle timeout when seven of eight connections are taken */
    ACCEPT_PAUSE_MS = 100,  /* after running out of descriptors */
    FLUSH_MS = 1000,        /* for the last answers to leave */
    END_MS = 10000,         /* for the workers to end */
    LOOK_MS = 1000,         /* in a phase before the watch asks the kernel about the connection */
    LISTENERS_MAX = 64,
};

static struct counter timed_out, cut_off;
METRIC_OF_PROCESS(COUNTER, timed_out, "tocsin_http_server_timeouts_total",
                  "HTTP requests that got a 503 response because they exceeded --web.timeout.");
METRIC_OF_PROCESS(
    COUNTER, cut_off, "tocsin_http_server_connections_cut_total",
    "Connections closed because the client was too slow or stayed idle for too long.");

struct http_server *server_retain(struct http_server *s)
{
    atomic_fetch_add_explicit(&s->refs, 1, memory_order_relaxed);
    return s;
}

void server_release(struct http_server *s)
{
    if (atomic_fetch_sub_explicit(&s->refs, 1, memory_order_acq_rel) != 1)
        return;
    lock_deinit(&s->lock);
    pthread_cond_destroy(&s->quiet);
    lane_deinit(&s->heavy);
    lane_deinit(&s->slow);
    lane_deinit(&s->answers);
    mem_free(s->listeners);
    mem_free(s);
}

static void fill_limits(struct http_server_limits *l)
{
    long cpus = sysconf(_SC_NPROCESSORS_ONLN);
    if (l->threads == 0)
        l->threads = cpus <= 2 ? 2 : cpus >= 4 ? 4 : (unsigned)cpus;
    if (l->connections_max == 0) {
        uint64_t third = service_files_limit() / 3;
        l->connections_max = third > CONNECTIONS_MAX ? CONNECTIONS_MAX
                             : third < 16            ? 16
                                                     : (unsigned)third;
    }
    if (l->body_bytes_max == 0)
        l->body_bytes_max = 32 * 1024 * 1024;
    if (l->bodies_bytes_max == 0)
        l->bodies_bytes_max = 256 * 1024 * 1024;
    if (l->header_timeout_ms == 0)
        l->header_timeout_ms = 10 * 1000;
    if (l->body_timeout_ms == 0)
        l->body_timeout_ms = 5 * 60 * 1000;
    if (l->idle_timeout_ms == 0)
        l->idle_timeout_ms = 5 * 60 * 1000;
    if (l->stall_timeout_ms == 0)
        l->stall_timeout_ms = 10 * 1000;
    if (l->write_timeout_ms == 0)
        l->write_timeout_ms = 15 * 1000;
    if (l->stuck_timeout_ms == 0)
        l->stuck_timeout_ms = 10 * 1000;
}

static bool open_listener(struct listener *out, const struct http_listener *in, struct err *err)
{
    out->fd = in->fd >= 0 ? in->fd : listen_tcp(in->address, err);
    if (out->fd < 0)
        return false;
    int flags = fcntl(out->fd, F_GETFL);
    fcntl(out->fd, F_SETFL, flags | O_NONBLOCK);
    struct sockaddr_storage sa;
    socklen_t n = sizeof sa;
    if (getsockname(out->fd, (struct sockaddr *)&sa, &n) != 0 ||
        !addr_from_sockaddr(&out->addr, (struct sockaddr *)&sa))
        return err_set(err, ERR_INVALID, "file descriptor %d is not a listening TCP socket",
                       out->fd);
    struct buf b = { 0 };
    addr_write(&b, &out->addr);
    ASSERT(b.n < sizeof out->text);
    memcpy(out->text, b.p, b.n + 1);
    buf_deinit(&b);
    return true;
}

struct http_server *http_server_new(const struct http_server_config *config, struct err *err)
{
    ASSERT(config->handle != NULL);
    ASSERT(config->listeners_count <= LISTENERS_MAX);
    struct http_server *s = MEM_NEW(struct http_server);
    atomic_init(&s->refs, 1);
    s->config = *config;
    s->config.listeners = NULL;
    fill_limits(&s->config.limits);
    s->timeout_text =
        config->timeout_text.n ? config->timeout_text : STR("Exceeded configured timeout.\n");
    s->timeout_text.p = mem_dup(s->timeout_text.p, s->timeout_text.n);
    lock_init(&s->lock);
    lane_init(&s->heavy, s, "http-heavy", handle_work, true);
    lane_init(&s->slow, s, "http-slow", handle_work, false);
    lane_init(&s->answers, s, "http-answer", answer_work, false);
    pthread_condattr_t attr;
    pthread_condattr_init(&attr);
    pthread_condattr_setclock(&attr, CLOCK_MONOTONIC);
    int rc = pthread_cond_init(&s->quiet, &attr);
    ASSERT(rc == 0);
    pthread_condattr_destroy(&attr);
    s->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    bool ok = s->wake_fd >= 0 || err_errno(err, errno, "eventfd");
    s->listeners = mem_alloc_array(config->listeners_count, sizeof *s->listeners);
    for (size_t i = 0; ok && i < config->listeners_count; i++) {
        ok = open_listener(&s->listeners[i], &config->listeners[i], err);
        if (ok || s->listeners[i].fd >= 0)
            s->listeners_count++;
    }
    if (ok)
        return s;
    http_server_free(s);
    return NULL;
}

struct str http_server_address(const struct http_server *s, size_t listener)
{
    ASSERT(listener < s->listeners_count);
    return str_c(s->listeners[listener].text);
}

uint16_t http_server_port(const struct http_server *s, size_t listener)
{
    ASSERT(listener < s->listeners_count);
    return s->listeners[listener].addr.port;
}

void server_wake(struct http_server *s)
{
    uint64_t one = 1;
    ssize_t n = write(s->wake_fd, &one, sizeof one);
    ASSERT(n == sizeof one);
}

/* ---- The watch ---- */

static int64_t phase_limit_ms(const struct http_server *s, const struct conn *c,
                              enum conn_phase phase)
{
    const struct http_server_limits *l = &s->config.limits;
    switch (phase) {
    case CONN_HEADERS:
        return c->hurried && HURRY_MS < l->header_timeout_ms ? HURRY_MS : l->header_timeout_ms;
    case CONN_BODY:
        return l->body_timeout_ms;
    case CONN_HANDLED:
        return l->timeout_ms;
    case CONN_WRITING:
        return l->write_timeout_ms;
    case CONN_IDLE:
        break;
    }
    bool pressed = s->conns_count > l->connections_max / 8 * 7;
    return pressed && l->idle_timeout_ms > PRESSED_IDLE_MS ? PRESSED_IDLE_MS : l->idle_timeout_ms;
}

void conn_cut(struct conn *c)
{
    if (c->cut)
        return;
    c->cut = true;
    c->server->leaving++;
    shutdown(c->fd, SHUT_RDWR);
}

/* libmicrohttpd takes a read that returns less than it asked for as the last of its edge, and so never learns of an end
 * of file that arrived together with the bytes before it. Later ones it sees itself: one look per phase will do. */
static bool has_hung_up(struct conn *c, int64_t since)
{
    if (c->looked_ms == since)
        return false;
    c->looked_ms = since;
    struct pollfd p = { .fd = c->fd, .events = POLLRDHUP };
    return poll(&p, 1, 0) == 1;
}

/* Whether the client has taken bytes of the answer since the last look; then its time begins anew. */
static bool has_read_on(struct conn *c, int64_t now)
{
    struct tcp_info info;
    socklen_t n = sizeof info;
    if (getsockopt(c->fd, IPPROTO_TCP, TCP_INFO, &info, &n) != 0 ||
        info.tcpi_bytes_acked == c->taken_bytes)
        return false;
    c->taken_bytes = info.tcpi_bytes_acked;
    atomic_store_explicit(&c->since_ms, now, memory_order_relaxed);
    return true;
}

static bool is_late(const struct http_server *s, struct conn *c, enum conn_phase phase,
                    int64_t since, int64_t now)
{
    int64_t limit = phase_limit_ms(s, c, phase), waited = now - since;
    bool late = limit > 0 && waited >= limit;
    switch (phase) {
    case CONN_HANDLED:
        return late;
    case CONN_WRITING:
        return waited >= (limit < LOOK_MS ? limit : LOOK_MS) && !has_read_on(c, now) && late;
    case CONN_BODY:
        waited = now - atomic_load_explicit(&c->moved_ms, memory_order_relaxed);
        late = late || waited >= s->config.limits.stall_timeout_ms;
        break;
    case CONN_HEADERS:
    case CONN_IDLE:
        break;
    }
    return late || (waited >= LOOK_MS && has_hung_up(c, since));
}

static void watch_connections(struct http_server *s)
{
    int64_t now = clock_mono().ms;
    bool stopping = atomic_load(&s->stopping);
    lock_take(&s->lock);
    for (struct conn *c = s->conns; c; c = c->next) {
        enum conn_phase phase =
            (enum conn_phase)atomic_load_explicit(&c->phase, memory_order_relaxed);
        int64_t since = atomic_load_explicit(&c->since_ms, memory_order_relaxed);
        bool late = is_late(s, c, phase, since, now);
        if (phase == CONN_HANDLED) {
            if (late && c->held && conn_abandon(c))
                counter_add_shared(&timed_out, 1);
            continue;
        }
        if ((late || (stopping && phase == CONN_IDLE)) && !c->cut) {
            counter_add_shared(&cut_off, 1);
            if (phase ==
                CONN_WRITING) /* by a reset: to HTTP/1.0 an orderly end says that the answer is whole */
                setsockopt(c->fd, SOL_SOCKET, SO_LINGER, &(struct linger){ .l_onoff = 1 },
                           sizeof(struct linger));
            conn_cut(c);
        }
    }
    lock_give(&s->lock);
}

static int watch_interval_ms(const struct http_server *s)
{
    const struct http_server_limits *l = &s->config.limits;
    int64_t least = WATCH_MS_MAX;
    const int64_t all[] = { l->header_timeout_ms, l->body_timeout_ms,  l->stall_timeout_ms,
                            l->idle_timeout_ms,   l->write_timeout_ms, l->timeout_ms,
                            l->stuck_timeout_ms };
    for (size_t i = 0; i < ARRAY_LEN(all); i++)
        if (all[i] > 0 && all[i] / 4 < least)
            least = all[i] / 4;
    return least < 5 ? 5 : (int)least;
}

static size_t connections(struct http_server *s)
{
    lock_take(&s->lock);
    size_t n = open_connections(s);
    lock_give(&s->lock);
    return n;
}

static void close_listeners(struct http_server *s)
{
    for (size_t i = 0; i < s->listeners_count; i++) {
        if (s->listeners[i].fd >= 0)
            close(s->listeners[i].fd);
        s->listeners[i].fd = -1;
    }
}

/* How long to sleep if nothing happens; -1: until something does. */
static int next_look_ms(struct http_server *s, int interval)
{
    if (s->accept_paused || s->newcomers_count)
        return ACCEPT_PAUSE_MS;
    return connections(s) ? interval : s->beat_ms ? (int)s->beat_ms : -1;
}

static void watch(void *arg)
{
    struct http_server *s = arg;
    struct pollfd fds[1 + LISTENERS_MAX + NEWCOMERS_MAX];
    int interval = watch_interval_ms(s);
    int64_t next = 0;
    while (!atomic_load(&s->stopping)) {
        uint64_t calls;
        bool listens = !is_full(s) && !s->accept_paused;
        nfds_t n = 0;
        fds[n++] = (struct pollfd){ .fd = s->wake_fd, .events = POLLIN };
        for (size_t i = 0; i < s->listeners_count && listens; i++)
            fds[n++] = (struct pollfd){ .fd = s->listeners[i].fd, .events = POLLIN };
        const nfds_t listeners_end = n;
        size_t newcomers = arrivals_poll(s, fds + n);
        n += newcomers;
        if (poll(fds, n, next_look_ms(s, interval)) < 0 && errno != EINTR)
            break;
        if (read(s->wake_fd, &calls, sizeof calls) < 0 && errno != EAGAIN && errno != EINTR)
            break;
        s->accept_paused = false;
        int64_t now = clock_mono().ms;
        arrivals_look(s, fds + listeners_end, newcomers, now);
        for (nfds_t i = 1; i < listeners_end; i++)
            if (fds[i].revents)
                accept_some(s, &s->listeners[i - 1]);
        if (now >= next) {
            watch_connections(s);
            watch_workers(s, now);
            next = now + interval;
        }
    }
    close_listeners(s);
    arrivals_free(s);
}

/* ---- Start and stop ---- */

static void log_library(void *arg, const char *fmt, va_list ap)
{
    (void)arg;
    char text[512];
    if (worker_here &&
        str_starts(str_c(fmt), STR("Error processing request (HTTP response code is %u"))) {
        va_list args;
        va_copy(args, ap);
        head_complaint(worker_here, va_arg(args, unsigned));
        va_end(args);
    }
    if (!log_enabled(LOG_DEBUG))
        return;
    int n = vsnprintf(text, sizeof text, fmt, ap);
    if (n > 0)
        log_debug("HTTP server", LOG_STR("detail", str_trim(str_c(text))));
}

/* The raw target is what we route by; the library's own decoding would be work for nothing. */
static size_t keep_escapes(void *arg, struct MHD_Connection *mhd, char *s)
{
    (void)arg;
    (void)mhd;
    return strlen(s);
}

/* Never asked: each connection is given its own credentials before its handshake. */
static int no_certificate(gnutls_session_t session, const gnutls_datum_t *req_ca_dn, int nreqs,
                          const gnutls_pk_algorithm_t *pk_algos, int pk_algos_length,
                          gnutls_pcert_st **pcert, unsigned int *pcert_length,
                          gnutls_privkey_t *privkey)
{
    (void)session, (void)req_ca_dn, (void)nreqs, (void)pk_algos, (void)pk_algos_length, (void)pcert,
        (void)pcert_length, (void)privkey;
    return -1;
}

bool http_server_start(struct http_server *s, struct err *err)
{
    const struct http_server_limits *l = &s->config.limits;
    unsigned flags = MHD_USE_EPOLL_INTERNAL_THREAD | MHD_ALLOW_SUSPEND_RESUME | MHD_USE_ITC |
                     MHD_USE_NO_LISTEN_SOCKET | MHD_USE_ERROR_LOG;
    struct MHD_OptionItem tls[] = {
        { MHD_OPTION_HTTPS_CERT_CALLBACK, 0, (void *)(intptr_t)no_certificate },
        { MHD_OPTION_END, 0, NULL },
    };
    if (s->config.hooks.tls)
        flags |= MHD_USE_TLS;
    else
        tls[0] = tls[1];
    s->comparer = guard_comparer_new();
    s->beat_ms = service_watchdog_ms() / 2;
    const size_t workers = l->threads + (s->config.hooks.tls ? 0 : 1);
    s->workers = mem_alloc_array(workers, sizeof *s->workers);
    for (size_t i = 0; i < workers; i++) {
        struct worker *w = &s->workers[i];
        *w = (struct worker){ .server = s, .long_heads = i == l->threads };
        w->daemon = MHD_start_daemon(
            flags, 0, NULL, NULL, exchange_access, s, MHD_OPTION_EXTERNAL_LOGGER, log_library, NULL,
            MHD_OPTION_URI_LOG_CALLBACK, exchange_begin, s, MHD_OPTION_NOTIFY_COMPLETED,
            exchange_end, s, MHD_OPTION_NOTIFY_CONNECTION, conn_notify, w,
            MHD_OPTION_UNESCAPE_CALLBACK, keep_escapes, NULL, MHD_OPTION_THREAD_STACK_SIZE,
            HTTP_STACK_BYTES, MHD_OPTION_CONNECTION_MEMORY_LIMIT,
            (size_t)(w->long_heads         ? LONG_HEAD_MEMORY_BYTES
                     : s->config.hooks.tls ? TLS_CONNECTION_BYTES
                                           : CONNECTION_BYTES),
            MHD_OPTION_CONNECTION_MEMORY_INCREMENT,
            (size_t)(w->long_heads ? LONG_HEAD_BYTES / 16 : 1024), MHD_OPTION_CONNECTION_LIMIT,
            (unsigned)INT_MAX, MHD_OPTION_STRICT_FOR_CLIENT, 1, MHD_OPTION_ARRAY, tls,
            MHD_OPTION_END);
        if (!w->daemon)
            return err_set(err, ERR_IO, "cannot start the HTTP server's threads");
        s->workers_count++;
    }
    return thread_start(&s->watch, "http-accept", watch, s, err);
}

/* Waits for `quiet` until *n is 0 or the deadline has passed; the lock is held. */
static bool wait_quiet(struct http_server *s, bool (*done)(struct http_server *s), mono_ms deadline)
{
    struct timespec t = { .tv_sec = deadline.ms / 1000, .tv_nsec = deadline.ms % 1000 * 1000000 };
    while (!done(s))
        if (pthread_cond_timedwait(&s->quiet, &s->lock.m, &t) == ETIMEDOUT)
            return done(s);
    return true;
}

static bool none_running(struct http_server *s)
{
    return atomic_load(&s->running) == 0;
}

static bool none_sleeping(struct http_server *s)
{
    return s->sleeping == 0;
}

/* A worker that does not come back must not keep the process from ending. */
static void watch_the_end(void *arg)
{
    struct http_server *s = arg;
    struct pollfd p = { .fd = s->wake_fd, .events = POLLIN };
    if (poll(&p, 1, END_MS) == 0) {
        log_error("HTTP worker does not end: the process ends without it");
        abort();
    }
}

static void end_workers(struct http_server *s)
{
    struct err err;
    struct thread guard = { 0 };
    uint64_t calls;
    ssize_t n = read(s->wake_fd, &calls, sizeof calls); /* what is left of earlier calls */
    ASSERT(n == sizeof calls || errno == EAGAIN);
    if (!thread_start(&guard, "http-end", watch_the_end, s, &err))
        log_warn("cannot watch over the end of the HTTP server", LOG_ERR(&err));
    for (size_t i = 0; i < s->workers_count; i++)
        MHD_stop_daemon(s->workers[i].daemon);
    s->workers_count = 0;
    server_wake(s);
    thread_join(&guard);
}

bool http_server_stop(struct http_server *s, int64_t grace_ms)
{
    if (s->workers_count == 0)
        return true;
    atomic_store(&s->stopping, true);
    server_wake(s);
    thread_join(&s->watch);
    watch_connections(s); /* the idle ones go at once */

    lock_take(&s->lock);
    bool in_order = wait_quiet(s, none_running, mono_add(clock_mono(), grace_ms));
    s->cutting = true;
    for (struct conn *c = s->conns; c; c = c->next)
        if (c->held)
            conn_abandon(c);
    lock_give(&s->lock);
    lane_stop(&s->heavy);
    lane_stop(&s->slow);
    lane_stop(&s->answers);
    lock_take(&s->lock);
    wait_quiet(s, none_sleeping, mono_add(clock_mono(), END_MS));
    wait_quiet(s, none_running, mono_add(clock_mono(), in_order ? 0 : FLUSH_MS));
    for (struct conn *c = s->conns; c; c = c->next)
        conn_cut(c);
    s->waiting_for_room = false;
    lock_give(&s->lock);

    end_workers(s);
    guard_comparer_free(s->comparer);
    s->comparer = NULL;
    ASSERT(s->conns == NULL);
    exchange_free_all(s);
    return in_order;
}

void http_server_free(struct http_server *s)
{
    if (!s)
        return;
    http_server_stop(s, 0);
    guard_comparer_free(s->comparer);
    close_listeners(s);
    mem_free(s->workers);
    if (s->wake_fd >= 0)
        close(s->wake_fd);
    struct str text = s->timeout_text;
    char *owned;
    memcpy(&owned, &text.p, sizeof owned);
    mem_free(owned);
    server_release(s);
}
