/* Forwards HTTP requests to a server in another process. An HTTP/1.1 client for one request per
 * connection. A transfer has two stages:
 *
 * 1. The loop's thread writes the request and reads until the response is complete or has filled
 *    the buffer. It then hands the response to the caller. The transfer is in the forwarder's list
 *    during this stage.
 * 2. If the response was incomplete, the server's threads pull the rest directly from the socket.
 *    When the socket is empty, they pause the connection, and the loop's thread resumes it once the
 *    socket is readable.
 *
 * Only the loop's thread frees a transfer. */
#include "io/http_server/http_forward.h"

#include "base/lock.h"
#include "base/mem.h"
#include "io/http/response_parser.h"
#include "io/net/addr.h"
#include "io/os/systemd.h"
#include "io/sandbox/fd_passing.h"

#include <errno.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    BUFFER_BYTES = 64 * 1024,
    FETCH_BYTES_MAX = 16 << 20,
    CHECK_INTERVAL_MS = 50,

    /* The server adds headers of its own to a response. */
    RESPONSE_HEADERS_MAX = HTTP_RESPONSE_HEADERS_MAX * 2 / 3,

    /* Forwarding uses descriptors only below this share of the limit, in 256ths. */
    FD_SHARE = 192,
};

struct http_forwarder {
    struct loop *loop;
    int sock;
    struct transfer *first, *last; /* The transfers in stage 1, oldest first. */
    size_t count;                  /* The transfers in both stages. */
    struct loop_timer timer;
};

struct transfer {
    struct transfer *prev, *next;
    struct http_forwarder *forwarder;
    struct http_exchange *x;
    void (*forwarded)(void *arg, bool ok);
    void (*fetched)(void *arg, struct str body); /* NULL unless this is a fetch. */
    void *arg;
    int64_t timeout_ms;
    mono_ms deadline;

    int fd;
    int peer_fd; /* The other end of the pair, or -1 once it has been passed on. */
    struct loop_poll *poll;
    struct buf head;
    struct str unsent[2]; /* The rest of the request's headers and of its body. */
    bool is_head, half_closed;

    struct http_response_parser parser;
    struct buf body; /* The part of the response body that was read in stage 1. */
    bool complete;
    bool streaming; /* The transfer is in stage 2. */

    struct loop_call start_call, wait_call, end_call;
    struct mutex lock; /* Protects the two flags. It is acquired before the server's lock. */
    bool waiting;      /* The connection is paused until the socket is readable. */
    bool ended;        /* The server has ended the response, so x is no longer valid. */
};

/* ---- the request ---- */

static bool name_is_in(struct str name, const char *const *names)
{
    for (; *names; names++)
        if (str_eq_nocase(name, str_c(*names)))
            return true;
    return false;
}

static void write_forwarded_head(struct buf *out, const struct http_request *req)
{
    /* These concern only the client's connection, hold credentials for this server,
     * or are written separately. */
    static const char *const dropped[] = { "Authorization", "Connection", "Content-Length",
                                           "Cookie",        "Expect",     "Transfer-Encoding",
                                           "Host",          "Upgrade",    NULL };
    buf_printf(out, "%.*s %.*s HTTP/1.1\r\n", STR_ARG(req->method), STR_ARG(req->target));
    for (size_t i = 0; i < req->headers_count; i++)
        if (!name_is_in(req->headers[i].name, dropped))
            buf_printf(out, "%.*s: %.*s\r\n", STR_ARG(req->headers[i].name),
                       STR_ARG(req->headers[i].value));
    buf_printf(out, "Content-Length: %zu\r\n", req->body.n);
}

/* Writes as much of the request as the socket accepts. Returns true if nothing is left. */
static bool send_request(struct transfer *t)
{
    for (size_t i = 0; i < ARRAY_LEN(t->unsent); i++) {
        while (t->unsent[i].n) {
            ssize_t n = send(t->fd, t->unsent[i].p, t->unsent[i].n, MSG_NOSIGNAL);
            if (n < 0 && errno == EAGAIN)
                return false;

            /* After an error, the other server may still have sent a rejection. */
            t->unsent[i] = n < 0 ? STR_EMPTY : str_from(t->unsent[i], (size_t)n);
        }
    }
    return true;
}

/* Sends the other end of the pair to the listener. If its queue is full, the timer tries again.
 * Returns false after any other error. */
static bool pass_connection(struct transfer *t)
{
    struct sockaddr_storage from = { .ss_family = AF_INET };
    struct addr client;
    if (addr_parse(&client, t->x->request.peer))
        addr_to_sockaddr(&client, &from);

    if (!fd_passing_send(t->forwarder->sock, &from, sizeof from, &t->peer_fd, 1))
        return errno == EAGAIN;
    close(t->peer_fd);
    t->peer_fd = -1;
    return true;
}

/* ---- the response ---- */

/* Returns false if the bytes are not a valid continuation of the response. */
static bool parse_response(struct transfer *t, struct str bytes, struct buf *out)
{
    struct err ignored;
    struct str chunk;
    enum http_parser_state state;
    while ((state = http_parser_feed(&t->parser, &bytes, &chunk, &ignored)) == HTTP_PARSER_BODY)
        buf_str(out, chunk);
    t->complete = state == HTTP_PARSER_DONE || (t->is_head && t->parser.status);
    return state != HTTP_PARSER_FAILED;
}

/* Appends body bytes to out until it holds `enough`, the response is complete or the socket is
 * empty. Returns false if the response is malformed or truncated. */
static bool receive_response(struct transfer *t, struct buf *out, size_t enough)
{
    char bytes[BUFFER_BYTES / 2];
    while (!t->complete && out->n < enough) {
        ssize_t n = recv(t->fd, bytes, sizeof bytes, 0);
        if (n < 0 && errno == EAGAIN)
            return true;
        if (n <= 0 || !parse_response(t, str_of(bytes, (size_t)n), out))
            return false;
    }
    return true;
}

static void copy_response_headers(struct transfer *t)
{
    static const char *const dropped[] = { "Connection", "Content-Length", "Date",
                                           "Transfer-Encoding", NULL };
    struct http_response *res = &t->x->response;
    struct str rest = arena_str(t->x->request.arena, buf_view(&t->parser.headers)), line, name;

    res->status = t->parser.status;
    str_split(&rest, '\n', &line); /* Skip the status line. */
    while (str_split(&rest, '\n', &line) && res->headers_count < RESPONSE_HEADERS_MAX)
        if (str_find_byte(line, ':') != STR_NPOS && str_split(&line, ':', &name) &&
            !name_is_in(name, dropped))
            http_response_header(res, name, str_trim(line));
}

static void transfer_free(void *arg)
{
    struct transfer *t = arg;
    loop_poll_free(t->poll);
    if (t->fd >= 0)
        close(t->fd);
    if (t->peer_fd >= 0)
        close(t->peer_fd);

    t->forwarder->count--;
    http_parser_deinit(&t->parser);
    buf_deinit(&t->head);
    buf_deinit(&t->body);
    mutex_deinit(&t->lock);
    mem_free(t);
}

/* ---- stage 2: streaming ---- */

static bool pull_body(void *arg, struct buf *out, bool *done)
{
    struct transfer *t = arg;
    const size_t before = out->n;
    buf_str(out, buf_view(&t->body));
    buf_deinit(&t->body);
    if (!receive_response(t, out, before + BUFFER_BYTES))
        return false;

    *done = t->complete;
    if (*done || out->n > before)
        return true;

    http_exchange_pause(t->x);
    mutex_lock(&t->lock);
    if (!t->waiting)
        loop_post(t->forwarder->loop, &t->wait_call);
    t->waiting = true;
    mutex_unlock(&t->lock);
    return true;
}

static void wait_for_body(void *arg)
{
    loop_poll_set(((struct transfer *)arg)->poll, LOOP_READ);
}

static void resume_body(struct transfer *t)
{
    loop_poll_set(t->poll, 0);
    mutex_lock(&t->lock);
    t->waiting = false;
    if (!t->ended)
        http_exchange_resume(t->x);
    mutex_unlock(&t->lock);
}

static void end_body(void *arg)
{
    struct transfer *t = arg;
    mutex_lock(&t->lock);
    t->ended = true;
    mutex_unlock(&t->lock);
    loop_post(t->forwarder->loop, &t->end_call);
}

/* ---- stage 1: waiting for the response ---- */

/* Removes the transfer from the list and reports its result. */
static void hand_over(struct transfer *t, bool ok)
{
    struct http_forwarder *f = t->forwarder;
    struct http_response *res = &t->x->response;
    *(t->prev ? &t->prev->next : &f->first) = t->next;
    *(t->next ? &t->next->prev : &f->last) = t->prev;

    if (t->fetched) {
        ok = ok && t->complete && t->parser.status == 200;
        t->fetched(t->arg, ok ? arena_str(t->x->request.arena, buf_view(&t->body)) : STR_EMPTY);
        transfer_free(t);
        return;
    }

    if (ok)
        copy_response_headers(t);
    if (!ok || t->complete) {
        buf_str(&res->body, ok ? buf_view(&t->body) : STR_EMPTY);
        t->forwarded(t->arg, ok);
        transfer_free(t);
        return;
    }

    loop_poll_set(t->poll, 0);
    res->pull = pull_body;
    res->pull_end = end_body;
    res->pull_arg = t;
    t->streaming = true;
    t->forwarded(t->arg, true);
}

static void on_ready(void *arg, unsigned events)
{
    struct transfer *t = arg;
    (void)events;
    if (t->streaming) {
        resume_body(t);
        return;
    }

    const size_t enough = t->fetched ? FETCH_BYTES_MAX : BUFFER_BYTES;
    loop_poll_set(t->poll, send_request(t) ? LOOP_READ : LOOP_READ | LOOP_WRITE);
    if (!receive_response(t, &t->body, enough))
        hand_over(t, false);
    else if (t->complete || t->body.n >= enough)
        hand_over(t, true);
}

/* Retries connections that could not be passed, enforces deadlines and passes on disconnects. */
static void check_transfers(void *arg)
{
    struct http_forwarder *f = arg;
    for (struct transfer *t = f->first, *next; t; t = next) {
        next = t->next;
        if ((t->peer_fd >= 0 && !pass_connection(t)) ||
            !mono_before(loop_now(f->loop), t->deadline)) {
            hand_over(t, false);
            continue;
        }

        /* A client that has only closed its sending side still gets the response. */
        if (!t->half_closed && !t->unsent[0].n && !t->unsent[1].n &&
            http_exchange_client_gone(t->x)) {
            t->half_closed = true;
            shutdown(t->fd, SHUT_WR);
        }
    }

    if (!f->first)
        loop_timer_stop(f->loop, &f->timer);
}

static void start_transfer(void *arg)
{
    struct transfer *t = arg;
    struct http_forwarder *f = t->forwarder;
    int ends[2];

    t->prev = f->last;
    *(f->last ? &f->last->next : &f->first) = t;
    f->last = t;
    if (++f->count > HTTP_FORWARD_REQUESTS_MAX || f->sock < 0 || !fd_limit_has_room(2, FD_SHARE) ||
        socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, ends) != 0) {
        hand_over(t, false);
        return;
    }

    t->fd = ends[0];
    t->peer_fd = ends[1];
    t->deadline = t->timeout_ms ? mono_add(loop_now(f->loop), t->timeout_ms) : MONO_NEVER;
    t->poll = loop_poll_new(f->loop, t->fd, on_ready, t);
    if (!timer_is_armed(&f->timer.entry))
        loop_timer_every(f->loop, &f->timer, CHECK_INTERVAL_MS);

    /* The other server chooses a worker by the size of the headers, so they are written first. */
    loop_poll_set(t->poll, send_request(t) ? LOOP_READ : LOOP_READ | LOOP_WRITE);
    if (!pass_connection(t))
        hand_over(t, false);
}

static struct transfer *transfer_new(struct http_forwarder *f, struct http_exchange *x, void *arg)
{
    struct transfer *t = MEM_NEW(struct transfer);
    *t = (struct transfer){ .forwarder = f,
                            .x = x,
                            .arg = arg,
                            .fd = -1,
                            .peer_fd = -1,
                            .start_call = { .run = start_transfer, .arg = t },
                            .wait_call = { .run = wait_for_body, .arg = t },
                            .end_call = { .run = transfer_free, .arg = t } };
    mutex_init(&t->lock);
    http_parser_begin(&t->parser);
    return t;
}

static void submit(struct transfer *t)
{
    const struct str host = t->x->request.host;
    buf_printf(&t->head, "Host: %.*s\r\nConnection: close\r\n\r\n",
               STR_ARG(host.n ? host : STR("localhost")));
    t->unsent[0] = buf_view(&t->head);
    loop_post(t->forwarder->loop, &t->start_call);
}

void http_forward(struct http_forwarder *f, struct http_exchange *x,
                  void (*done)(void *arg, bool ok), void *arg)
{
    struct transfer *t = transfer_new(f, x, arg);
    t->forwarded = done;
    t->is_head = str_eq(x->request.method, STR("HEAD"));
    t->unsent[1] = x->request.body;
    write_forwarded_head(&t->head, &x->request);
    http_exchange_delegate(x);
    submit(t);
}

void http_fetch(struct http_forwarder *f, struct http_exchange *x, struct str target,
                int64_t timeout_ms, void (*done)(void *arg, struct str body), void *arg)
{
    struct transfer *t = transfer_new(f, x, arg);
    t->fetched = done;
    t->timeout_ms = timeout_ms;
    buf_printf(&t->head, "GET %.*s HTTP/1.1\r\n", STR_ARG(target));
    submit(t);
}

/* ---- the forwarder ---- */

struct http_forwarder *http_forwarder_new(struct loop *loop)
{
    struct http_forwarder *f = MEM_NEW(struct http_forwarder);
    f->loop = loop;
    f->sock = -1;
    f->timer = (struct loop_timer){ .fire = check_transfers, .arg = f };
    return f;
}

void http_forwarder_set_socket(struct http_forwarder *f, int sock)
{
    f->sock = sock;
    while (sock < 0 && f->first)
        hand_over(f->first, false);
}

void http_forwarder_free(struct http_forwarder *f)
{
    ASSERT(f->count == 0);
    loop_timer_stop(f->loop, &f->timer);
    mem_free(f);
}
