/* One request and its answer, between libmicrohttpd and the handler.
 *
 * libmicrohttpd calls, all on the connection's pool thread: exchange_begin() with the raw request line, then
 * exchange_access() once with the headers, once per piece of body, once when all is there, and again each time the
 * connection is woken; then exchange_end().
 *
 * X1  The request is copied into the exchange's arena, so it stays whole for its holder even if the connection is lost.
 * X2  A connection sleeps (MHD_suspend_connection) only in sleep_until_woken(), and is woken exactly once per sleep: by
 *     finish, by the comparer, or by the watch that abandons it. Whoever moves `state` out of SUSPENDED does it.
 * X3  suspend comes before the state says SUSPENDED; if DONE got there first, we wake ourselves.
 * X4  A connection that falls asleep in the call that came with the last bytes of its request is taken, when it wakes, for one
 *     that still reads: if its client has closed its side meanwhile, libmicrohttpd sees the end of file first and drops the
 *     answer. So it does not sleep in that call but in the next one, a turn of the loop later, when libmicrohttpd has noted
 *     that there is nothing to read (STAGE_LINGER).
 * X5  After a refusal at the headers a body of at most DISCARD_BYTES_MAX is read and dropped, so that the client gets to
 *     the answer and the connection can go on; a longer one is answered at once, which closes the connection. */
#include "base/mem.h"
#include "base/metric_global.h"
#include "base/num.h"
#include "io/http_server/http_server_int.h"
#include "io/os/clock_io.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>

static struct gauge connections;
static struct counter requests, unauthorized;
METRIC_OF_PROCESS(GAUGE, connections, "tocsin_http_server_connections",
                  "Client connections that are open.");
METRIC_OF_PROCESS(COUNTER, requests, "tocsin_http_server_requests_total",
                  "HTTP requests received on all listeners.");
METRIC_OF_PROCESS(COUNTER, unauthorized, "tocsin_http_server_unauthorized_total",
                  "HTTP requests rejected because of missing or wrong credentials.");

enum {
    DISCARD_BYTES_MAX = 256 * 1024, /* as Go's server */
    PIECE_BYTES = 64 * 1024,
    CORKED_BYTES = 128 * 1024,
    FREE_LIST_MAX = 64,
    KEPT_BODY_BYTES = 16 * 1024, /* what a spare exchange may keep */
    EMPTY_PULLS_MAX = 1000,
    SHORT_BODY_BYTES = 64 * 1024,
};

static void set_phase(struct conn *c, enum conn_phase phase)
{
    atomic_store_explicit(&c->since_ms, clock_mono().ms, memory_order_relaxed);
    atomic_store_explicit(&c->phase, (int)phase, memory_order_relaxed);
}

/* ---- Life ---- */

static struct exchange *exchange_take(struct http_server *s)
{
    lock_take(&s->lock);
    struct exchange *x = s->free_list;
    if (x) {
        s->free_list = x->next_free;
        s->free_count--;
    }
    lock_give(&s->lock);
    if (!x) {
        x = MEM_NEW(struct exchange);
        arena_init(&x->arena, ARENA_NO_LIMIT);
    }
    x->server = s;
    return x;
}

static void uncount_body(struct exchange *x)
{
    atomic_fetch_sub_explicit(&x->server->bodies_bytes, x->body_counted, memory_order_relaxed);
    x->body_counted = 0;
}

static void destroy(struct exchange *x)
{
    arena_deinit(&x->arena);
    buf_deinit(&x->body);
    buf_deinit(&x->piece);
    buf_deinit(&x->pub.response.body);
    mem_free(x);
}

static void end_pull(struct exchange *x)
{
    struct http_response *res = &x->pub.response;
    if (res->pull_end) {
        void (*end)(void *) = res->pull_end;
        res->pull_end = NULL;
        end(res->pull_arg);
    }
}

/* Empties a finished exchange; what it keeps for the next one is small. */
static void recycle(struct exchange *x)
{
    struct arena arena = x->arena;
    struct buf body = x->body, piece = x->piece, answer = x->pub.response.body;
    arena_reset(&arena);
    if (body.capacity > KEPT_BODY_BYTES)
        buf_deinit(&body);
    if (answer.capacity > KEPT_BODY_BYTES)
        buf_deinit(&answer);
    buf_deinit(&piece);
    buf_reset(&body);
    buf_reset(&answer);
    *x = (struct exchange){ .arena = arena, .body = body, .pub.response.body = answer };
}

static void exchange_give(struct exchange *x)
{
    struct http_server *s = x->server;
    end_pull(x);
    uncount_body(x);
    http_guard_release(x->guard);
    recycle(x);
    lock_take(&s->lock);
    bool keep = s->free_count < FREE_LIST_MAX;
    if (keep) {
        x->next_free = s->free_list;
        s->free_list = x;
        s->free_count++;
    }
    lock_give(&s->lock);
    if (!keep)
        destroy(x);
}

void exchange_free_all(struct http_server *s)
{
    while (s->free_list) {
        struct exchange *x = s->free_list;
        s->free_list = x->next_free;
        destroy(x);
    }
    s->free_count = 0;
}

/* ---- Connections ---- */

_Thread_local struct worker *worker_here;

/* The worker takes up a connection that it was given: they come in order, so those between were lost. */
static void note_taken(struct worker *w, const struct arrival *a)
{
    lock_take(&w->server->lock);
    ASSERT(a->number > w->taken);
    w->left += a->number - w->taken - 1;
    w->taken = a->number;
    w->pulses_open += a->pulse;
    w->thread = pthread_self();
    worker_here = w;
    lock_give(&w->server->lock);
}

static void conn_open(struct worker *w, struct MHD_Connection *mhd, void **context)
{
    struct http_server *s = w->server;
    struct arrival arrival;
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(mhd, MHD_CONNECTION_INFO_CLIENT_ADDRESS);
    memcpy(&arrival, info->client_addr, sizeof arrival);
    note_taken(w, &arrival);
    if (arrival.pulse)
        return; /* its other end is closed: nothing will come */
    struct conn *c = MEM_NEW(struct conn);
    info = MHD_get_connection_info(mhd, MHD_CONNECTION_INFO_CONNECTION_FD);
    c->fd = info->connect_fd;
    c->server = s;
    c->mhd = mhd;
    c->holder = arrival.holder;
    c->hurried = arrival.hurried;
    c->worker = w;
    c->once = w->long_heads;
    struct addr addr;
    if (addr_from_sockaddr(&addr, (struct sockaddr *)&arrival.from)) {
        struct buf b = { 0 };
        addr_write(&b, &addr);
        ASSERT(b.n < sizeof c->peer);
        memcpy(c->peer, b.p, b.n);
        buf_deinit(&b);
    }
    set_phase(c, CONN_HEADERS);
    if (s->config.hooks.tls) {
        c->tls = s->config.hooks.tls(s->config.hooks.arg);
        info = MHD_get_connection_info(mhd, MHD_CONNECTION_INFO_GNUTLS_SESSION);
        if (!c->tls || !info || !tls_server_apply(c->tls, info->tls_session))
            shutdown(c->fd, SHUT_RDWR);
    }
    *context = c;
    lock_take(&s->lock);
    c->next = s->conns;
    if (c->next)
        c->next->prev = c;
    else
        s->conns_oldest = c;
    s->conns = c;
    s->conns_count++;
    s->hurried_count += c->hurried;
    gauge_set(&connections, (double)s->conns_count);
    lock_give(&s->lock);
}

/* Takes it out of the list. Lock held. */
static void forget(struct http_server *s, struct conn *c)
{
    ASSERT(!c->held);
    if (c->prev)
        c->prev->next = c->next;
    else
        s->conns = c->next;
    if (c->next)
        c->next->prev = c->prev;
    else
        s->conns_oldest = c->prev;
    s->conns_count--;
    s->hurried_count -= c->hurried;
    s->leaving -= c->cut;
    gauge_set(&connections, (double)s->conns_count);
}

static void conn_close(struct worker *w, void **context)
{
    struct http_server *s = w->server;
    struct conn *c = *context;
    lock_take(&s->lock);
    w->left++;
    if (c)
        forget(s, c);
    else
        w->pulses_open--;
    bool wake = s->waiting_for_room;
    s->waiting_for_room = false;
    if (wake)
        server_wake(s);
    pthread_cond_broadcast(&s->quiet);
    lock_give(&s->lock);
    *context = NULL;
    if (!c)
        return;
    tls_server_release(c->tls);
    mem_free(c);
}

void conn_notify(void *arg, struct MHD_Connection *mhd, void **context,
                 enum MHD_ConnectionNotificationCode code)
{
    if (code == MHD_CONNECTION_NOTIFY_STARTED)
        conn_open(arg, mhd, context);
    else
        conn_close(arg, context);
}

static struct conn *conn_of(struct MHD_Connection *mhd)
{
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(mhd, MHD_CONNECTION_INFO_SOCKET_CONTEXT);
    ASSERT(info && info->socket_context);
    return info->socket_context;
}

/* ---- Sleeping and waking ---- */

/* The exchange is in a holder's hands; its connection sleeps until it comes back. False: it is back already, or has
 * been given up because the server is being cut off (then context is NULL). */
static bool sleep_until_woken(struct exchange *x, void **context)
{
    struct http_server *s = x->server;
    lock_take(&s->lock);
    if (s->cutting) {
        int expected = EXCHANGE_HANDLING;
        server_retain(s);
        bool given_up = atomic_compare_exchange_strong(&x->state, &expected, EXCHANGE_ABANDONED);
        if (given_up)
            *context = NULL;
        lock_give(&s->lock);
        if (!given_up)
            server_release(s);
        return false;
    }
    x->conn->slept = true;
    x->conn->held = x;
    s->sleeping++;
    lock_give(&s->lock);
    struct MHD_Connection *mhd = x->mhd;
    MHD_suspend_connection(mhd);
    int expected = EXCHANGE_HANDLING;
    if (!atomic_compare_exchange_strong(&x->state, &expected, EXCHANGE_SUSPENDED)) {
        ASSERT(expected == EXCHANGE_DONE);
        MHD_resume_connection(mhd);
    }
    return true;
}

/* Back on the pool thread. True if the exchange was taken away meanwhile. */
static bool woken(struct conn *c)
{
    struct http_server *s = c->server;
    if (!c->slept)
        return false;
    c->slept = false;
    lock_take(&s->lock);
    bool abandoned = c->abandoned;
    ASSERT(s->sleeping > 0);
    s->sleeping--;
    c->held = NULL;
    c->abandoned = false;
    pthread_cond_broadcast(&s->quiet);
    lock_give(&s->lock);
    return abandoned;
}

bool conn_abandon(struct conn *c)
{
    int expected = EXCHANGE_SUSPENDED;
    server_retain(c->server);
    if (!atomic_compare_exchange_strong(&c->held->state, &expected, EXCHANGE_ABANDONED)) {
        server_release(c->server); /* never the last: the owner holds one */
        return false;
    }
    c->held = NULL;
    c->abandoned = true;
    MHD_resume_connection(c->mhd);
    return true;
}

/* The holder is done with it: finish, or the comparer. */
static void hand_back(struct exchange *x)
{
    struct MHD_Connection *mhd = x->mhd;
    if (x->heavy)
        lane_go_on(&x->server->heavy);
    switch ((enum exchange_state)atomic_exchange(&x->state, EXCHANGE_DONE)) {
    case EXCHANGE_HANDLING:
        return; /* whoever called the handler goes on */
    case EXCHANGE_SUSPENDED:
        MHD_resume_connection(mhd);
        return;
    case EXCHANGE_ABANDONED: {
        struct http_server *s = x->server;
        uncount_body(x);
        end_pull(x);
        http_guard_release(x->guard);
        destroy(x);
        server_release(s);
        return;
    }
    case EXCHANGE_READING:
    case EXCHANGE_DONE:
        break;
    }
    ASSERT(!"finished twice");
}

void answer_work(struct exchange *x)
{
    if (atomic_load(&x->state) != EXCHANGE_ABANDONED)
        (void)first_piece(x);
    hand_back(x);
}

static bool goes_by_lane(struct exchange *x)
{
    return x->pub.response.pull && !x->head && !x->pulled && lane_is_needed(&x->server->answers) &&
           lane_take(&x->server->answers, x);
}

void http_exchange_finish(struct http_exchange *pub)
{
    struct exchange *x = container_of(pub, struct exchange, pub);
    ASSERT(pub->response.status >= 200 && pub->response.status <= 999);
    if (!goes_by_lane(x))
        hand_back(x);
}

bool http_exchange_gone(struct http_exchange *pub)
{
    struct exchange *x = container_of(pub, struct exchange, pub);
    if (atomic_load(&x->state) == EXCHANGE_ABANDONED)
        return true;
    struct http_server *s = x->server;
    lock_take(&s->lock); /* it cannot be abandoned, nor its descriptor closed, while we look */
    bool gone = atomic_load(&x->state) == EXCHANGE_ABANDONED;
    if (!gone) {
        struct pollfd p = { .fd = x->conn->fd, .events = POLLRDHUP };
        gone = poll(&p, 1, 0) == 1 && (p.revents & (POLLRDHUP | POLLHUP | POLLERR));
    }
    lock_give(&s->lock);
    return gone;
}

/* ---- Answering ---- */

/* For a client that has shown that it reads. libmicrohttpd sends chunks no larger than a connection's memory: the kernel is to make
 * full segments of them, and must hold more than one for that. */
static void cork(struct exchange *x, bool on)
{
    if (x->corked == on)
        return;
    x->corked = on;
    setsockopt(x->conn->fd, IPPROTO_TCP, TCP_CORK, &(int){ on }, sizeof(int));
    setsockopt(x->conn->fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT,
               &(int){ on ? CORKED_BYTES : UNSENT_BYTES }, sizeof(int));
}

static size_t take_of_piece(struct exchange *x, char *out, size_t max)
{
    const struct str next = str_sub(buf_view(&x->piece), x->piece_at, max);
    memcpy(out, next.p, next.n);
    x->piece_at += next.n;
    return next.n;
}

/* The next bytes of a pulled body into libmicrohttpd's buffer. The rest of a piece goes with the start of the next, not in a
 * write of its own; but only one is made in a turn. */
static ssize_t pull_bytes(void *arg, uint64_t pos, char *out, size_t max)
{
    struct exchange *x = arg;
    cork(x, pos >= CORKED_BYTES);
    size_t n = take_of_piece(x, out, max);
    for (int pulls = 0; !x->piece_last && (n == 0 || (n < max && pos > 0 && pulls == 0)); pulls++) {
        buf_reset(&x->piece);
        x->piece_at = 0;
        if (pulls == EMPTY_PULLS_MAX ||
            !x->pub.response.pull(x->pub.response.pull_arg, &x->piece, &x->piece_last))
            return MHD_CONTENT_READER_END_WITH_ERROR;
        n += take_of_piece(x, out + n, max - n);
    }
    if (n == 0) {
        cork(x, false);
        return MHD_CONTENT_READER_END_OF_STREAM;
    }
    set_phase(x->conn, CONN_WRITING);
    return (ssize_t)n;
}

/* A pulled body that is over with its first piece is sent as a plain one, with its length. */
static struct MHD_Response *make_response(struct exchange *x)
{
    struct http_response *res = &x->pub.response;
    struct str whole = buf_view(&res->body);
    if (res->pull) {
        if (!x->head && !first_piece(x))
            return NULL;
        if (!x->piece_last)
            return MHD_create_response_from_callback(MHD_SIZE_UNKNOWN, PIECE_BYTES, pull_bytes, x,
                                                     NULL);
        whole = buf_view(&x->piece);
    }
    void *bytes;
    memcpy(&bytes, &whole.p, sizeof bytes); /* PERSISTENT: not written to, in spite of its type */
    return MHD_create_response_from_buffer(whole.n, bytes, MHD_RESPMEM_PERSISTENT);
}

static enum MHD_Result queue(struct MHD_Connection *mhd, struct conn *c, int status,
                             struct MHD_Response *r)
{
    if (c->once || c->hurried || atomic_load_explicit(&c->server->stopping, memory_order_relaxed))
        MHD_add_response_header(r, "Connection", "close");
    enum MHD_Result ok = MHD_queue_response(mhd, (unsigned)status, r);
    MHD_destroy_response(r);
    return ok;
}

static enum MHD_Result answer(struct exchange *x)
{
    struct http_response *res = &x->pub.response;
    set_phase(x->conn, CONN_WRITING);
    x->stage = STAGE_ANSWERED;
    if (x->add_headers)
        guard_add_headers(x->guard, res);
    struct MHD_Response *r = make_response(x);
    if (!r)
        return MHD_NO;
    for (size_t i = 0; i < res->headers_count; i++)
        MHD_add_response_header(r, arena_cstr(&x->arena, res->headers[i].name),
                                arena_cstr(&x->arena, res->headers[i].value));
    return queue(x->mhd, x->conn, res->status, r);
}

static void refuse(struct exchange *x, int status, struct str text)
{
    http_response_text(&x->pub.response, status, STR("text/plain; charset=utf-8"), text);
    http_response_header(&x->pub.response, STR("X-Content-Type-Options"), STR("nosniff"));
    x->reject = true;
}

/* The exchange is somebody else's now; its connection says so. */
static enum MHD_Result answer_abandoned(struct conn *c)
{
    struct str text = c->server->timeout_text;
    void *bytes;
    memcpy(&bytes, &text.p, sizeof bytes);
    set_phase(c, CONN_WRITING);
    struct MHD_Response *r = MHD_create_response_from_buffer(text.n, bytes, MHD_RESPMEM_PERSISTENT);
    MHD_add_response_header(r, "Content-Type", "text/plain; charset=utf-8");
    return queue(c->mhd, c, 503, r);
}

/* ---- Reading ---- */

void *exchange_begin(void *arg, const char *uri, struct MHD_Connection *mhd)
{
    struct http_server *s = arg;
    struct exchange *x = exchange_take(s);
    struct http_request *req = &x->pub.request;
    x->mhd = mhd;
    x->conn = conn_of(mhd);
    x->holder = x->conn->holder;
    atomic_store(&x->state, EXCHANGE_READING);
    atomic_fetch_add(&s->running, 1);
    counter_add_shared(&requests, 1);
    set_phase(x->conn, CONN_HEADERS);
    x->conn->head_due = true;
    struct str target = arena_str(&x->arena, str_c(uri));
    size_t question = str_find_byte(target, '?');
    if (question != STR_NPOS) {
        /* libmicrohttpd goes on to list the parameters in the connection's memory, and answers nothing when that is full after
         * some 500. Nobody reads its list: it is left an empty query. */
        char *theirs;
        memcpy(&theirs, &uri, sizeof theirs);
        theirs[question + 1] = '\0';
    }
    req->target = target;
    req->path = question == STR_NPOS ? target : str_sub(target, 0, question);
    req->query = question == STR_NPOS ? STR_EMPTY : str_from(target, question + 1);
    req->arena = &x->arena;
    req->peer = arena_str(&x->arena, str_c(x->conn->peer)); /* may outlive the connection */
    req->body = req->host = STR_EMPTY;
    req->tls = x->conn->tls != NULL;
    return x;
}

struct header_list {
    struct exchange *x;
    struct http_header *headers;
    size_t count, capacity;
    const char *end; /* of the last value, in the library's memory */
    bool folded, broken;
};

/* libmicrohttpd cuts lines in place, so a value lies right after its name; but it joins a continuation line to the name,
 * which it moves for that. What such a header means is not worth to be found out. */
static bool is_folded(const char *key, size_t key_n, const char *value)
{
    uintptr_t end = (uintptr_t)key + key_n + 1, start = (uintptr_t)value;
    if (start < end)
        return true;
    for (const char *p = key + key_n + 1; p < value; p++)
        if (*p != ' ' && *p != '\t')
            return true;
    return false;
}

/* The library ends a value at a zero byte, and a head at a line that begins with a colon; what follows is then another request to
 * it. It cuts lines in place, so each must begin where the one before ended... */
static bool is_next_line(const char *end, const char *key)
{
    return !end || key == end + 1 || key == end + 2;
}

/* ...and the head must end where the last one and an empty line do: two line ends, with CR or without. */
static bool is_whole(struct MHD_Connection *mhd, const char *method, const char *end)
{
    const union MHD_ConnectionInfo *head =
        MHD_get_connection_info(mhd, MHD_CONNECTION_INFO_REQUEST_HEADER_SIZE);
    uintptr_t rest = (uintptr_t)method + head->header_size - (uintptr_t)end;
    return !end || rest == strlen("\r\n\r\n") || rest == strlen("\n\n");
}

static enum MHD_Result add_header(void *arg, enum MHD_ValueKind kind, const char *key, size_t key_n,
                                  const char *value, size_t value_n)
{
    struct header_list *l = arg;
    (void)kind;
    ASSERT(l->count < l->capacity);
    l->folded = l->folded || !value || is_folded(key, key_n, value);
    l->broken = l->broken || !is_next_line(l->end, key);
    l->end = value ? value + value_n : NULL;
    struct str plain = str_trim_set(str_of(value ? value : "", value_n),
                                    STR(" \t")); /* blanks around it are no part of it */
    l->headers[l->count++] = (struct http_header){ arena_str(&l->x->arena, str_of(key, key_n)),
                                                   arena_str(&l->x->arena, plain) };
    return MHD_YES;
}

/* False: the head is refused. */
static bool read_headers(struct exchange *x, const char *method, const char *version)
{
    struct http_request *req = &x->pub.request;
    int count = MHD_get_connection_values_n(x->mhd, MHD_HEADER_KIND, NULL, NULL);
    struct header_list l = { .x = x, .capacity = count > 0 ? (size_t)count : 0 };
    l.headers = arena_alloc_array(&x->arena, l.capacity, sizeof *l.headers);
    MHD_get_connection_values_n(x->mhd, MHD_HEADER_KIND, add_header, &l);
    req->headers = l.headers;
    req->headers_count = l.count;
    req->method = arena_str(&x->arena, str_c(method));
    req->host = http_request_header(req, STR("Host"));
    x->head = str_eq(req->method, STR("HEAD"));
    x->body.limit_bytes = x->server->config.limits.body_bytes_max;
    struct str fault = l.folded ? STR("folded header")
                       : l.broken || !is_whole(x->mhd, method, l.end)
                           ? STR("malformed header line")
                           : head_fault(req, str_c(version));
    if (fault.n)
        refuse(x, 400, arena_printf(&x->arena, "400 Bad Request: %.*s", STR_ARG(fault)));
    return fault.n == 0;
}

static bool is_vital(const struct exchange *x)
{
    return x->server->config.vital && x->server->config.vital(&x->pub.request);
}

/* All places are taken, also by this client's address: no more is read than what it wants. */
static bool is_turned_away(struct exchange *x)
{
    if (!conn_is_hurried(x->conn) || is_vital(x))
        return false;
    refuse(x, 503, STR("Too many connections\n"));
    return true;
}

/* The announced length of the body: 0 none, UINT64_MAX unknown (chunked). */
static uint64_t announced_bytes(const struct http_request *req)
{
    uint64_t n;
    if (http_request_has_header(req, STR("Transfer-Encoding")))
        return UINT64_MAX;
    struct str length = http_request_header(req, STR("Content-Length"));
    return length.n && num_parse_u64(length, 10, &n) ? n : 0;
}

static void compared(struct guard_ticket *t)
{
    hand_back(container_of(t, struct exchange, ticket));
}

static void refuse_unauthorized(struct exchange *x)
{
    http_response_header(&x->pub.response, STR("WWW-Authenticate"), STR("Basic"));
    refuse(x, 401, STR("Unauthorized\n"));
    counter_add_shared(&unauthorized, 1);
}

static void apply_verdict(struct exchange *x, enum guard_verdict v)
{
    switch (v) {
    case GUARD_PASS:
        return;
    case GUARD_BROKEN:
        refuse(x, 500, STR("Internal Server Error\n"));
        return;
    case GUARD_LIMITED:
        refuse(x, 429, STR("Too Many Requests\n"));
        return;
    case GUARD_UNAUTHORIZED:
        refuse_unauthorized(x);
        return;
    case GUARD_BUSY:
    case GUARD_COMPARE:
        refuse(x, 503, STR("Service Unavailable\n"));
        return;
    }
}

/* The guard's say, once the headers are there. True if the connection has gone to sleep over it. */
static bool ask_guard(struct exchange *x, void **context)
{
    struct http_server *s = x->server;
    x->guard = s->config.hooks.guard ? s->config.hooks.guard(s->config.hooks.arg) : NULL;
    if (!x->guard)
        return false;
    enum guard_verdict v = guard_check(x->guard, &x->pub.request, clock_mono_ns(), &x->ticket);
    x->add_headers = v != GUARD_BROKEN && v != GUARD_LIMITED;
    x->ticket.holder = x->conn->holder;
    if (v == GUARD_PASS && x->ticket.known_user && !guard_may_skip(s->comparer, &x->ticket))
        v = GUARD_COMPARE;
    if (v == GUARD_COMPARE) {
        x->ticket.done = compared;
        x->stage = STAGE_COMPARE;
        atomic_store(&x->state, EXCHANGE_HANDLING);
        set_phase(x->conn, CONN_HANDLED);
        if (guard_compare(s->comparer, &x->ticket))
            return sleep_until_woken(x, context);
        x->stage = STAGE_HEADERS; /* there is no comparison whose result would count */
        atomic_store(&x->state, EXCHANGE_READING);
    }
    apply_verdict(x, v);
    return false;
}

/* A connection that was let in by a certificate ends when such certificates do. */
static bool is_outlived(struct conn *c)
{
    const struct http_guard_hooks *hooks = &c->server->config.hooks;
    if (!c->tls)
        return false;
    struct tls_server *now = hooks->tls(hooks->arg);
    bool same = now && tls_server_same_clients(now, c->tls);
    tls_server_release(now);
    return !same;
}

/* Headers seen and guard asked: is the body worth reading? */
static enum MHD_Result start_body(struct exchange *x)
{
    const struct http_request *req = &x->pub.request;
    uint64_t length = announced_bytes(req);
    const char *encoding = MHD_lookup_connection_value(x->mhd, MHD_HEADER_KIND,
                                                       "Transfer-Encoding"); /* with its blanks */
    if (encoding && !str_eq_nocase(str_c(encoding), STR("chunked"))) {
        /* Where such a body ends is not known; libmicrohttpd would wait for the end of the connection. */
        refuse(x, 501, STR("Unsupported transfer encoding"));
        return answer(x);
    }
    x->conn->heard_bytes +=
        MHD_get_connection_info(x->mhd, MHD_CONNECTION_INFO_REQUEST_HEADER_SIZE)->header_size +
        length;
    if (length == UINT64_MAX)
        x->conn->once =
            true; /* libmicrohttpd ends the lines between chunks where others do not: nobody's request may follow */
    if (!x->reject && length != UINT64_MAX && length > x->body.limit_bytes)
        refuse(x, 413, STR("Request Entity Too Large\n"));
    if (x->reject && length > DISCARD_BYTES_MAX)
        return answer(x);
    x->stage = STAGE_BODY;
    atomic_store_explicit(&x->conn->moved_ms, clock_mono().ms, memory_order_relaxed);
    set_phase(x->conn, CONN_BODY);
    return MHD_YES;
}

/* A long body may take a quarter of what is left for all: the more there are, the shorter they must be, and there is always
 * something left for the next one. */
static bool has_room_for(struct exchange *x, size_t n)
{
    struct http_server *s = x->server;
    size_t whole = x->body.n + n, most = s->config.limits.bodies_bytes_max;
    if (whole <= x->body_counted)
        return true;
    size_t more = whole - x->body_counted +
                  (whole > SHORT_BODY_BYTES ? SHORT_BODY_BYTES : 0); /* some in advance */
    size_t used = atomic_load_explicit(&s->bodies_bytes, memory_order_relaxed) - x->body_counted;
    if (whole > SHORT_BODY_BYTES && (used >= most || whole > (most - used) / 4))
        return false;
    atomic_fetch_add_explicit(&s->bodies_bytes, more, memory_order_relaxed);
    x->body_counted += more;
    return true;
}

static enum MHD_Result take_body(struct exchange *x, const char *upload, size_t *upload_bytes)
{
    atomic_store_explicit(&x->conn->moved_ms, clock_mono().ms, memory_order_relaxed);
    if (!x->reject && !has_room_for(x, *upload_bytes)) {
        size_t limit = x->body.limit_bytes;
        refuse(x, 503, STR("Too many long requests\n"));
        uncount_body(x);
        buf_deinit(&x->body);
        x->body.limit_bytes = limit;
    }
    if (!x->reject) {
        buf_append(&x->body, upload, *upload_bytes);
        if (x->body.overflow)
            refuse(x, 413, STR("Request Entity Too Large\n"));
    }
    if (x->reject) {
        x->discarded += *upload_bytes;
        if (x->discarded > DISCARD_BYTES_MAX + (uint64_t)x->body.limit_bytes)
            return MHD_NO;
    }
    *upload_bytes = 0;
    return MHD_YES;
}

static enum MHD_Result call_handler(struct exchange *x)
{
    struct http_server *s = x->server;
    x->pub.request.body = buf_view(&x->body);
    set_phase(x->conn, CONN_HANDLED);
    atomic_store(&x->state, EXCHANGE_HANDLING);
    atomic_fetch_add_explicit(&x->conn->worker->handled, 1, memory_order_relaxed);
    x->heavy = x->body.n >= HEAVY_BYTES;
    struct lane *lane = x->heavy                                   ? &s->heavy
                        : lane_is_needed(&s->slow) && !is_vital(x) ? &s->slow
                                                                   : NULL;
    if (!lane || !lane_take(lane, x))
        handle_timed(x);
    if (atomic_load(&x->state) == EXCHANGE_DONE)
        return answer(x);
    x->stage = STAGE_LINGER;
    return MHD_YES;
}

static enum MHD_Result wait_for_holder(struct exchange *x, void **context)
{
    struct conn *c = x->conn;
    x->stage = STAGE_HANDLE;
    if (atomic_load(&x->state) == EXCHANGE_DONE)
        return answer(x);
    if (sleep_until_woken(x, context))
        return MHD_YES;
    return *context ? answer(x) : answer_abandoned(c);
}

enum MHD_Result exchange_access(void *arg, struct MHD_Connection *mhd, const char *url,
                                const char *method, const char *version, const char *upload,
                                size_t *upload_bytes, void **context)
{
    struct exchange *x = *context;
    struct conn *c = conn_of(mhd);
    (void)arg;
    (void)url;
    c->head_due = false;
    if (woken(c)) {
        *context = NULL;
        return answer_abandoned(c);
    }
    if (!x) { /* given up earlier, and its body still comes in */
        *upload_bytes = 0;
        return MHD_NO;
    }
    switch (x->stage) {
    case STAGE_HEADERS:
        if (is_outlived(c))
            return MHD_NO;
        if (!read_headers(x, method, version) || is_turned_away(x))
            return answer(x); /* and nothing after it is read */
        if (ask_guard(x, context))
            return MHD_YES;
        if (!*context)
            return answer_abandoned(c);
        if (x->stage != STAGE_COMPARE)
            return start_body(x);
        /* The comparer was quicker than we. */
        /* fall through */
    case STAGE_COMPARE:
        atomic_store(&x->state, EXCHANGE_READING);
        if (!x->ticket.matched)
            refuse_unauthorized(x);
        return start_body(x);
    case STAGE_BODY:
        if (*upload_bytes)
            return take_body(x, upload, upload_bytes);
        return x->reject ? answer(x) : call_handler(x);
    case STAGE_LINGER:
        return wait_for_holder(x, context);
    case STAGE_HANDLE: /* of many that were woken together, the first may have shown that the lane is needed */
        x->heavy = false;
        atomic_store(&x->state, EXCHANGE_HANDLING);
        if (!goes_by_lane(x))
            atomic_store(&x->state, EXCHANGE_DONE);
        return wait_for_holder(x, context);
    case STAGE_ANSWERED:
        *upload_bytes = 0;
        return MHD_YES;
    }
    return MHD_NO;
}

/* A client that has closed its side waits for nothing but the end of the connection. libmicrohttpd learns of it late if
 * the end of file arrived together with the last bytes (see has_hung_up() in http_server.c): shutting down the reading
 * half makes its next read see it, after what is still there to be read, pipelined requests included. */
static void hear_last_word(struct conn *c)
{
    struct pollfd p = { .fd = c->fd, .events = POLLRDHUP };
    if (poll(&p, 1, 0) == 1 && (p.revents & POLLRDHUP))
        shutdown(c->fd, SHUT_RD);
}

/* A connection that broke before it fell asleep leaves its exchange to the holder. */
static bool left_to_holder(struct exchange *x)
{
    struct http_server *s = x->server;
    int expected = EXCHANGE_HANDLING;
    lock_take(&s->lock); /* http_exchange_gone() may be looking at the connection */
    server_retain(s);
    bool left = atomic_compare_exchange_strong(&x->state, &expected, EXCHANGE_ABANDONED);
    lock_give(&s->lock);
    if (!left)
        server_release(s);
    return left;
}

void exchange_end(void *arg, struct MHD_Connection *mhd, void **context,
                  enum MHD_RequestTerminationCode code)
{
    struct http_server *s = arg;
    struct conn *c = conn_of(mhd);
    struct exchange *x = *context;
    (void)code;
    if (woken(c))
        x = NULL; /* the connection broke before it could answer for the abandoned exchange */
    set_phase(c, CONN_IDLE);
    hear_last_word(c);
    *context = NULL;
    if (x && !left_to_holder(x))
        exchange_give(x);
    if (atomic_fetch_sub(&s->running, 1) == 1 && atomic_load(&s->stopping)) {
        lock_take(&s->lock);
        pthread_cond_broadcast(&s->quiet);
        lock_give(&s->lock);
    }
}
