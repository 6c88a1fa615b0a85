/* Listeners, connection timeouts, startup and shutdown of the HTTP server.
 *
 * One thread, "http-accept", accepts connections on all listeners and assigns each to a
 * libmicrohttpd worker (see http_accept.c). The same thread enforces timeouts. Several times per
 * timeout it scans all connections and shuts down the sockets of those that are late. libmicrohttpd
 * then sees end of file and cleans up. There are no scans while no connection is open.
 *
 * - S1: A connection's descriptor stays open while its struct conn is in the list, so shutdown(2)
 *   under the lock always affects the right socket.
 * - S2: libmicrohttpd has one buffer per connection, which must hold the request line, the headers,
 *   an index of them and a copy of the cookies. It clears the whole buffer after each request on a
 *   reused connection, so the header limit costs time and resident memory. The library responds
 *   with 414 or 431 to a request that does not fit. read_headers() enforces the exact limit.
 * - S3: libmicrohttpd aborts if it is stopped while a connection is suspended. http_server_stop()
 *   therefore forbids further suspensions, abandons the suspended exchanges, and waits until all
 *   connections have resumed. */
#include "io/http_server/http_server.h"

#include "base/log.h"
#include "base/log_output.h"
#include "base/mem.h"
#include "base/metric_global.h"
#include "io/http_server/http_server_int.h"
#include "io/net/listen_backend.h"
#include "io/os/clock_io.h"
#include "io/os/progress.h"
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
    HEADER_BYTES = 128 * 1024,
    RESPONSE_HEADER_BYTES = 16 * 1024,
    CONNECTIONS_MAX = 8192,
    /* Even the smallest memory limit must leave room for a few browsers and alert senders. */
    CONNECTIONS_MIN = 64,
    WATCH_MS_MAX = 1000,
    PRESSED_IDLE_MS = 5000, /* The idle timeout when more than 7/8 of the slots are in use. */
    FLUSH_MS = 1000,        /* The time allowed for sending the last responses at shutdown. */
    END_MS = 10000,         /* The time allowed for the workers to exit. */
    SOCKET_CHECK_MS = 1000, /* The time in one phase after which the socket's state is queried. */
    LISTENERS_MAX = 64,
    /* A client that has left looks like one that has only closed its sending side. Such a client
     * gets this long for a read. */
    HALF_CLOSED_READ_MS = 2000,
    /* A class gets a thread for each such part of the ledger, because running handlers use memory. */
    BYTES_PER_THREAD = 16 << 20,
};

static struct counter timed_out, cut_off;
METRIC_GLOBAL(COUNTER, timed_out, "tocsin_http_server_timeouts_total",
              "HTTP requests that got a 503 response because they exceeded --web.timeout.");
METRIC_GLOBAL(COUNTER, cut_off, "tocsin_http_server_connections_timed_out_total",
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
    mutex_deinit(&s->lock);
    cond_deinit(&s->quiet);
    for (enum request_class i = CLASS_READ; i < REQUEST_CLASSES; i++)
        worker_queue_deinit(&s->queues[i]);
    mem_free(s->listeners);
    mem_free(s);
}

/* Returns the size of the library's buffer for one connection (S2). */
static size_t connection_buffer_bytes(const struct http_server_limits *l)
{
    return l->header_bytes_max / 2 * 3 + RESPONSE_HEADER_BYTES;
}

static void fill_limits(struct http_server_limits *l)
{
    long cpus = sysconf(_SC_NPROCESSORS_ONLN);
    if (l->threads == 0)
        l->threads = cpus <= 2 ? 2 : cpus >= 4 ? 4 : (unsigned)cpus;

    if (l->connections_max == 0) {
        uint64_t third = fd_limit_get() / 3;
        l->connections_max = third > CONNECTIONS_MAX ? CONNECTIONS_MAX
                             : third < 16            ? 16
                                                     : (unsigned)third;
    }

    if (l->header_bytes_max == 0)
        l->header_bytes_max = HEADER_BYTES;

    const size_t buffers_bytes = l->buffers_bytes_max ? l->buffers_bytes_max : SIZE_MAX,
                 affordable = buffers_bytes / (connection_buffer_bytes(l) + ADMISSION_FREE_BYTES);
    if (l->connections_max > affordable && l->connections_max > CONNECTIONS_MIN)
        l->connections_max = affordable > CONNECTIONS_MIN ? (unsigned)affordable : CONNECTIONS_MIN;

    if (l->body_bytes_max == 0)
        l->body_bytes_max = 32 * 1024 * 1024;
    if (l->held_bytes_max == 0)
        l->held_bytes_max = 256 * 1024 * 1024;
    if (l->body_bytes_max > l->held_bytes_max / 2)
        l->body_bytes_max = l->held_bytes_max / 2;
    if (l->read_timeout_ms == 0)
        l->read_timeout_ms = 60 * 1000;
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
    out->passed_connections = in->passed_connections;
    if (in->passed_connections)
        return true;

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

    mutex_init(&s->lock);
    s->ledger.requests_max = s->config.limits.connections_max;
    s->ledger.bytes_max = s->config.limits.held_bytes_max;

    size_t threads = 3 + s->ledger.bytes_max / BYTES_PER_THREAD;
    if (threads > QUEUE_THREADS_MAX)
        threads = QUEUE_THREADS_MAX;
    worker_queue_init(&s->queues[CLASS_READ], "http-read", threads);
    worker_queue_init(&s->queues[CLASS_WRITE], "http-write", threads);
    worker_queue_init(&s->queues[CLASS_CRITICAL], "http-critical", threads);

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

/* Wakes the accept thread. */
static void server_wake(struct http_server *s)
{
    uint64_t one = 1;
    ssize_t n = write(s->wake_fd, &one, sizeof one);
    ASSERT(n == sizeof one);
}

/* ---- Timeouts and the accept loop ---- */

static int64_t phase_limit_ms(const struct http_server *s, enum conn_phase phase)
{
    const struct http_server_limits *l = &s->config.limits;
    switch (phase) {
    case CONN_HEADERS:
        return l->header_timeout_ms;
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

void conn_shutdown(struct conn *c)
{
    if (c->shut_down)
        return;
    c->shut_down = true;
    c->server->leaving++;

    /* Reset the connection, because in HTTP/1.0 an orderly close means that the response is
     * complete. */
    if (atomic_load(&c->phase) == CONN_WRITING)
        setsockopt(c->fd, SOL_SOCKET, SO_LINGER, &(struct linger){ .l_onoff = 1 },
                   sizeof(struct linger));
    shutdown(c->fd, SHUT_RDWR);
    conn_interrupt_stream(c);
}

/* Checks for a half-close that libmicrohttpd has missed. With edge-triggered epoll it stops after a
 * short read, so it misses an end of file that arrives together with data. It does see a later one,
 * so one check per phase is enough. */
static bool has_hung_up(struct conn *c, int64_t since)
{
    if (c->hangup_checked_ms == since)
        return false;
    c->hangup_checked_ms = since;
    struct pollfd p = { .fd = c->fd, .events = POLLRDHUP };
    return poll(&p, 1, 0) == 1;
}

/* Returns whether the client has acknowledged more bytes since the last check, and restarts its
 * timeout if so. */
static bool client_has_read(struct conn *c, int64_t now)
{
    struct tcp_info info;
    socklen_t n = sizeof info;
    if (getsockopt(c->fd, IPPROTO_TCP, TCP_INFO, &info, &n) != 0 ||
        info.tcpi_bytes_acked == c->acked_bytes)
        return false;
    c->acked_bytes = info.tcpi_bytes_acked;
    atomic_store_explicit(&c->since_ms, now, memory_order_relaxed);
    return true;
}

static bool reader_has_left(const struct conn *c, int64_t waited_ms)
{
    return waited_ms >= HALF_CLOSED_READ_MS &&
           poll(&(struct pollfd){ .fd = c->fd, .events = POLLRDHUP }, 1, 0) == 1;
}

static bool is_late(const struct http_server *s, struct conn *c, enum conn_phase phase,
                    int64_t since, int64_t now)
{
    int64_t limit = phase_limit_ms(s, phase), waited = now - since;
    bool late = limit > 0 && waited >= limit;
    switch (phase) {
    case CONN_HANDLED:
        return late;
    case CONN_WRITING:
        if (c->pulling)
            return waited >= s->config.limits.read_timeout_ms || reader_has_left(c, waited);
        return waited >= (limit < SOCKET_CHECK_MS ? limit : SOCKET_CHECK_MS) &&
               !client_has_read(c, now) && late;
    case CONN_BODY:
        waited = now - atomic_load_explicit(&c->moved_ms, memory_order_relaxed);
        late = late || waited >= s->config.limits.stall_timeout_ms;
        break;
    case CONN_HEADERS:
    case CONN_IDLE:
        break;
    }
    return late || (waited >= SOCKET_CHECK_MS && has_hung_up(c, since));
}

static void enforce_timeouts(struct http_server *s)
{
    int64_t now = clock_mono().ms;
    bool stopping = atomic_load(&s->stopping);
    mutex_lock(&s->lock);
    for (struct conn *c = s->conns; c; c = c->next) {
        enum conn_phase phase =
            (enum conn_phase)atomic_load_explicit(&c->phase, memory_order_relaxed);
        int64_t since = atomic_load_explicit(&c->since_ms, memory_order_relaxed);
        bool late = is_late(s, c, phase, since, now);
        if (phase == CONN_HANDLED) {
            if (late && conn_abandon(c, CANCEL_TIMEOUT))
                counter_add_shared(&timed_out, 1);
            else if (c->held && c->held->entry.class == CLASS_READ &&
                     reader_has_left(c, now - since))
                (void)conn_abandon(c, CANCEL_CLIENT_LEFT);
            continue;
        }

        if ((late || (stopping && phase == CONN_IDLE)) && !c->shut_down) {
            counter_add_shared(&cut_off, 1);
            conn_shutdown(c);
        }
    }
    mutex_unlock(&s->lock);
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
    mutex_lock(&s->lock);
    size_t n = open_connections(s);
    mutex_unlock(&s->lock);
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

/* Returns the timeout for poll(2). An idle server wakes up only for the progress check and the
 * systemd watchdog. */
static int poll_timeout_ms(struct http_server *s, int interval)
{
    if (s->accept_pause_ms)
        return s->accept_pause_ms;
    if (connections(s))
        return interval;
    return s->watchdog_interval_ms && s->watchdog_interval_ms < PROGRESS_INTERVAL_MS
               ? (int)s->watchdog_interval_ms
               : PROGRESS_INTERVAL_MS;
}

/* The main function of the accept thread. */
static void watch(void *arg)
{
    struct http_server *s = arg;
    struct pollfd fds[1 + LISTENERS_MAX];
    int interval = watch_interval_ms(s);
    int64_t next = 0;

    while (!atomic_load(&s->stopping)) {
        uint64_t calls;
        bool listens = s->accept_pause_ms == 0;
        atomic_store(&s->crowded, !listens);
        nfds_t n = 0;
        fds[n++] = (struct pollfd){ .fd = s->wake_fd, .events = POLLIN };
        for (size_t i = 0; i < s->listeners_count && listens; i++)
            fds[n++] = (struct pollfd){ .fd = s->listeners[i].fd, .events = POLLIN };

        if (poll(fds, n, poll_timeout_ms(s, interval)) < 0 && errno != EINTR)
            break;
        if (read(s->wake_fd, &calls, sizeof calls) < 0 && errno != EAGAIN && errno != EINTR)
            break;

        s->accept_pause_ms = 0;
        int64_t now = clock_mono().ms;
        for (nfds_t i = 1; i < n; i++)
            if (fds[i].revents)
                accept_some(s, &s->listeners[i - 1]);

        if (now >= next) {
            enforce_timeouts(s);
            progress_check(clock_mono());
            check_worker_liveness(s, now);
            next = now + interval;
        }
    }

    close_listeners(s);
}

/* ---- Start and stop ---- */

static void log_library(void *arg, const char *fmt, va_list ap)
{
    (void)arg;
    char text[512];
    if (!log_enabled(LOG_DEBUG))
        return;
    int n = vsnprintf(text, sizeof text, fmt, ap);
    if (n > 0)
        log_debug("Message from the HTTP server library (libmicrohttpd)",
                  LOG_STR("detail", str_trim(str_c(text))));
}

/* Disables the library's URL decoding, because routing uses the raw target. */
static size_t keep_escapes(void *arg, struct MHD_Connection *mhd, char *s)
{
    (void)arg;
    (void)mhd;
    return strlen(s);
}

/* The library requires this callback but never calls it. Each connection gets its credentials
 * before the handshake. */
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

    s->password_worker = password_worker_new();
    s->watchdog_interval_ms = systemd_watchdog_ms() / 2;
    s->workers = mem_alloc_array(l->threads, sizeof *s->workers);

    for (size_t i = 0; i < l->threads; i++) {
        struct worker *w = &s->workers[i];
        *w = (struct worker){ .server = s };
        w->daemon = MHD_start_daemon(
            flags, 0, NULL, NULL, exchange_access, s, MHD_OPTION_EXTERNAL_LOGGER, log_library, NULL,
            MHD_OPTION_URI_LOG_CALLBACK, exchange_begin, s, MHD_OPTION_NOTIFY_COMPLETED,
            exchange_end, s, MHD_OPTION_NOTIFY_CONNECTION, conn_notify, w,
            MHD_OPTION_UNESCAPE_CALLBACK, keep_escapes, NULL, MHD_OPTION_THREAD_STACK_SIZE,
            HTTP_STACK_BYTES, MHD_OPTION_CONNECTION_MEMORY_LIMIT, connection_buffer_bytes(l),
            MHD_OPTION_CONNECTION_LIMIT, (unsigned)INT_MAX, MHD_OPTION_ARRAY, tls, MHD_OPTION_END);
        if (!w->daemon)
            return err_set(err, ERR_IO, "cannot start the HTTP server's threads");
        s->workers_count++;
    }
    return thread_start(&s->watch, "http-accept", watch, s, err);
}

/* Waits until done() returns true or the deadline passes, and returns its last result. The caller
 * holds the server lock. */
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

static bool none_suspended(struct http_server *s)
{
    return s->sleeping == 0;
}

/* Aborts the process if the workers do not exit within END_MS. */
static void shutdown_watchdog_main(void *arg)
{
    struct http_server *s = arg;
    struct pollfd p = { .fd = s->wake_fd, .events = POLLIN };
    if (poll(&p, 1, END_MS) == 0) {
        log_error("HTTP worker thread did not stop in time, exiting");
        log_flush();
        abort();
    }
}

static void stop_workers(struct http_server *s)
{
    struct err err;
    struct thread watchdog = { 0 };
    uint64_t calls;
    ssize_t n = read(s->wake_fd, &calls, sizeof calls); /* Drain earlier wake-ups. */
    ASSERT(n == sizeof calls || errno == EAGAIN);

    if (!thread_start(&watchdog, "http-end", shutdown_watchdog_main, s, &err))
        log_warn("Failed to start the HTTP server shutdown watchdog", LOG_ERR(&err));
    for (size_t i = 0; i < s->workers_count; i++)
        MHD_stop_daemon(s->workers[i].daemon);
    s->workers_count = 0;
    server_wake(s);
    thread_join(&watchdog);
}

bool http_server_stop(struct http_server *s, int64_t grace_ms)
{
    if (s->workers_count == 0)
        return true;
    atomic_store(&s->stopping, true);
    server_wake(s);
    thread_join(&s->watch);
    enforce_timeouts(s); /* Close the idle connections immediately. */

    mutex_lock(&s->lock);
    bool graceful = wait_quiet(s, none_running, mono_add(clock_mono(), grace_ms));
    s->cutting = true;
    for (struct conn *c = s->conns; c; c = c->next) {
        (void)conn_abandon(c, CANCEL_TIMEOUT);
        conn_interrupt_stream(c);
    }
    mutex_unlock(&s->lock);

    for (enum request_class i = CLASS_READ; i < REQUEST_CLASSES; i++)
        worker_queue_stop(&s->queues[i]);

    mutex_lock(&s->lock);
    wait_quiet(s, none_suspended, mono_add(clock_mono(), END_MS));
    wait_quiet(s, none_running, mono_add(clock_mono(), graceful ? 0 : FLUSH_MS));
    for (struct conn *c = s->conns; c; c = c->next)
        conn_shutdown(c);
    mutex_unlock(&s->lock);

    stop_workers(s);
    password_worker_free(s->password_worker);
    s->password_worker = NULL;
    ASSERT(s->conns == NULL);
    exchange_free_all(s);
    return graceful;
}

void http_server_free(struct http_server *s)
{
    if (!s)
        return;
    http_server_stop(s, 0);
    password_worker_free(s->password_worker);
    close_listeners(s);
    mem_free(s->workers);
    mem_free(s->accepted);
    if (s->wake_fd >= 0)
        close(s->wake_fd);

    struct str text = s->timeout_text;
    char *owned;
    memcpy(&owned, &text.p, sizeof owned);
    mem_free(owned);
    server_release(s);
}
