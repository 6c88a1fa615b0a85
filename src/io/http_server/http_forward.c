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
#include "io/os/fd_limit.h"
#include "io/sandbox/fd_passing.h"

#include <errno.h>
#include <sys/queue.h>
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
    TAILQ_HEAD(, transfer) pending; /* The transfers in stage 1, oldest first. */
    size_t count;                   /* The transfers in both stages. */
    struct loop_timer timer;
};

struct transfer {
    TAILQ_ENTRY(transfer) link;
    struct http_forwarder *forwarder;
    struct http_exchange *exchange;
    void (*forward_done)(void *arg, bool ok);
    void (*fetch_done)(void *arg, struct str body); /* NULL unless this is a fetch. */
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
    struct mutex lock; /* Protects the two flags. Rank 6. */
    bool waiting;      /* The connection is paused until the socket is readable. */
    bool ended;        /* The server has ended the response, so the exchange is no longer valid. */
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
    static const char *const dropped[] = {
        "Authorization", "Connection", "Content-Length",    "Cookie", "Expect", "Transfer-Encoding",
        "Host",          "Upgrade",    HTTP_ACCOUNT_HEADER, NULL
    };
    buf_printf(out, "%.*s %.*s HTTP/1.1\r\n", STR_ARG(req->method), STR_ARG(req->target));
    for (size_t i = 0; i < req->headers_count; i++)
        if (!name_is_in(req->headers[i].name, dropped))
            buf_printf(out, "%.*s: %.*s\r\n", STR_ARG(req->headers[i].name),
                       STR_ARG(req->headers[i].value));
    buf_printf(out, "Content-Length: %zu\r\n", req->body.n);
}

/* Writes as much of the request as the socket accepts. Returns true if nothing is left. */
static bool send_request(struct transfer *transfer)
{
    for (size_t i = 0; i < ARRAY_LEN(transfer->unsent); i++) {
        while (transfer->unsent[i].n) {
            ssize_t n =
                send(transfer->fd, transfer->unsent[i].p, transfer->unsent[i].n, MSG_NOSIGNAL);
            if (n < 0 && errno == EAGAIN)
                return false;

            /* After an error, the other server may still have sent a rejection. */
            transfer->unsent[i] = n < 0 ? STR_EMPTY : str_from(transfer->unsent[i], (size_t)n);
        }
    }
    return true;
}

/* Writes more of the request, and waits for the response and for room to write the rest. */
static void continue_request(struct transfer *transfer)
{
    const bool is_sent = send_request(transfer);
    loop_poll_set(transfer->poll, is_sent ? LOOP_READ : LOOP_READ | LOOP_WRITE);
}

/* Sends the other end of the pair to the listener. If its queue is full, the timer tries again.
 * Returns false after any other error. */
static bool pass_connection(struct transfer *transfer)
{
    struct sockaddr_storage from = { .ss_family = AF_INET };
    struct addr client;
    if (addr_parse(&client, transfer->exchange->request.peer))
        addr_to_sockaddr(&client, &from);

    if (!fd_passing_send(transfer->forwarder->sock, &from, sizeof from, &transfer->peer_fd, 1))
        return errno == EAGAIN;
    close(transfer->peer_fd);
    transfer->peer_fd = -1;
    return true;
}

/* ---- the response ---- */

/* Returns false if the bytes are not a valid continuation of the response. */
static bool parse_response(struct transfer *transfer, struct str bytes, struct buf *out)
{
    struct str chunk;
    enum http_parser_state state;
    while ((state = http_parser_feed(&transfer->parser, &bytes, &chunk)) == HTTP_PARSER_BODY)
        buf_str(out, chunk);
    transfer->complete =
        state == HTTP_PARSER_DONE || (transfer->is_head && transfer->parser.status);
    return state != HTTP_PARSER_FAILED;
}

/* Appends body bytes to out until it holds `enough`, the response is complete or the socket is
 * empty. Returns false if the response is malformed or truncated. */
static bool receive_response(struct transfer *transfer, struct buf *out, size_t enough)
{
    char bytes[BUFFER_BYTES / 2];
    while (!transfer->complete && out->n < enough) {
        ssize_t n = recv(transfer->fd, bytes, sizeof bytes, 0);
        if (n < 0 && errno == EAGAIN)
            return true;
        if (n <= 0 || !parse_response(transfer, str_of(bytes, (size_t)n), out))
            return false;
    }
    return true;
}

static void copy_response_headers(struct transfer *transfer)
{
    static const char *const dropped[] = { "Connection", "Content-Length", "Date",
                                           "Transfer-Encoding", NULL };
    struct http_response *res = &transfer->exchange->response;
    struct str rest = arena_str(transfer->exchange->request.arena,
                                buf_view(&transfer->parser.headers)),
               line, name;

    res->status = transfer->parser.status;
    str_split(&rest, '\n', &line); /* Skip the status line. */
    while (str_split(&rest, '\n', &line) && res->headers_count < RESPONSE_HEADERS_MAX)
        if (str_find_byte(line, ':') != STR_NPOS && str_split(&line, ':', &name) &&
            !name_is_in(name, dropped))
            http_response_header(res, name, str_trim(line));
}

static void transfer_free(void *arg)
{
    struct transfer *transfer = arg;
    loop_poll_free(transfer->poll);
    if (transfer->fd >= 0)
        close(transfer->fd);
    if (transfer->peer_fd >= 0)
        close(transfer->peer_fd);

    transfer->forwarder->count--;
    http_parser_deinit(&transfer->parser);
    buf_deinit(&transfer->head);
    buf_deinit(&transfer->body);
    mutex_deinit(&transfer->lock);
    mem_free(transfer);
}

/* ---- stage 2: streaming ---- */

/* Produces the next chunk of the response on a thread of the server, or pauses if there is none
 * yet. */
static bool pull_body(void *arg, struct buf *out, bool *done)
{
    struct transfer *transfer = arg;
    const size_t before = out->n;
    buf_str(out, buf_view(&transfer->body));
    buf_deinit(&transfer->body);
    if (!receive_response(transfer, out, before + BUFFER_BYTES))
        return false;

    *done = transfer->complete;
    if (*done || out->n > before)
        return true;

    http_exchange_pause(transfer->exchange);
    mutex_lock(&transfer->lock);
    if (!transfer->waiting)
        loop_post(transfer->forwarder->loop, &transfer->wait_call);
    transfer->waiting = true;
    mutex_unlock(&transfer->lock);
    return true;
}

static void wait_for_body(void *arg)
{
    loop_poll_set(((struct transfer *)arg)->poll, LOOP_READ);
}

static void resume_body(struct transfer *transfer)
{
    loop_poll_set(transfer->poll, 0);
    mutex_lock(&transfer->lock);
    transfer->waiting = false;
    if (!transfer->ended)
        http_exchange_resume(transfer->exchange);
    mutex_unlock(&transfer->lock);
}

static void end_body(void *arg)
{
    struct transfer *transfer = arg;
    mutex_lock(&transfer->lock);
    transfer->ended = true;
    mutex_unlock(&transfer->lock);
    loop_post(transfer->forwarder->loop, &transfer->end_call);
}

/* ---- stage 1: waiting for the response ---- */

/* Removes the transfer from the list and reports its result. */
static void report_result(struct transfer *transfer, bool ok)
{
    struct http_forwarder *forwarder = transfer->forwarder;
    struct http_response *res = &transfer->exchange->response;
    TAILQ_REMOVE(&forwarder->pending, transfer, link);

    if (transfer->fetch_done) {
        ok = ok && transfer->complete && transfer->parser.status == 200;
        transfer->fetch_done(transfer->arg, ok ? arena_str(transfer->exchange->request.arena,
                                                           buf_view(&transfer->body))
                                               : STR_EMPTY);
        transfer_free(transfer);
        return;
    }

    if (ok)
        copy_response_headers(transfer);
    if (!ok || transfer->complete) {
        buf_str(&res->body, ok ? buf_view(&transfer->body) : STR_EMPTY);
        transfer->forward_done(transfer->arg, ok);
        transfer_free(transfer);
        return;
    }

    /* The response is longer than the buffer, so the server pulls the rest (stage 2). */
    loop_poll_set(transfer->poll, 0);
    res->pull = pull_body;
    res->pull_end = end_body;
    res->pull_arg = transfer;
    transfer->streaming = true;
    transfer->forward_done(transfer->arg, /*ok=*/true);
}

static void on_ready(void *arg, unsigned events)
{
    struct transfer *transfer = arg;
    (void)events;
    if (transfer->streaming) {
        resume_body(transfer);
        return;
    }

    const size_t enough = transfer->fetch_done ? FETCH_BYTES_MAX : BUFFER_BYTES;
    continue_request(transfer);
    if (!receive_response(transfer, &transfer->body, enough))
        report_result(transfer, /*ok=*/false);
    else if (transfer->complete || transfer->body.n >= enough)
        report_result(transfer, /*ok=*/true);
}

/* Retries connections that could not be passed, enforces deadlines and passes on disconnects. */
static void check_transfers(void *arg)
{
    struct http_forwarder *forwarder = arg;
    for (struct transfer *transfer = TAILQ_FIRST(&forwarder->pending), *next; transfer;
         transfer = next) {
        next = TAILQ_NEXT(transfer, link);
        if ((transfer->peer_fd >= 0 && !pass_connection(transfer)) ||
            !mono_before(loop_now(forwarder->loop), transfer->deadline)) {
            report_result(transfer, /*ok=*/false);
            continue;
        }

        /* Pass a client's disconnect on as a half-close. The other server can then cancel its work,
         * and a client that has only closed its sending side still gets the response. */
        if (!transfer->half_closed && !transfer->unsent[0].n && !transfer->unsent[1].n &&
            http_exchange_client_gone(transfer->exchange)) {
            transfer->half_closed = true;
            shutdown(transfer->fd, SHUT_WR);
        }
    }

    if (TAILQ_EMPTY(&forwarder->pending))
        loop_timer_stop(forwarder->loop, &forwarder->timer);
}

/* Connects a submitted transfer to the other server. It runs on the loop's thread. */
static void start_transfer(void *arg)
{
    struct transfer *transfer = arg;
    struct http_forwarder *forwarder = transfer->forwarder;
    int ends[2];

    TAILQ_INSERT_TAIL(&forwarder->pending, transfer, link);
    forwarder->count++;
    if (forwarder->count > HTTP_FORWARD_REQUESTS_MAX || forwarder->sock < 0 ||
        !fd_limit_has_room(2, FD_SHARE) ||
        socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, ends) != 0) {
        report_result(transfer, /*ok=*/false);
        return;
    }

    transfer->fd = ends[0];
    transfer->peer_fd = ends[1];
    transfer->deadline = transfer->timeout_ms
                             ? mono_add(loop_now(forwarder->loop), transfer->timeout_ms)
                             : MONO_NEVER;
    transfer->poll = loop_poll_new(forwarder->loop, transfer->fd, on_ready, transfer);
    if (!timer_is_armed(&forwarder->timer.entry))
        loop_timer_every(forwarder->loop, &forwarder->timer, CHECK_INTERVAL_MS);

    continue_request(transfer);
    if (!pass_connection(transfer))
        report_result(transfer, /*ok=*/false);
}

static struct transfer *transfer_new(struct http_forwarder *forwarder,
                                     struct http_exchange *exchange, void *arg)
{
    struct transfer *transfer = MEM_NEW(struct transfer);
    *transfer = (struct transfer){ .forwarder = forwarder,
                                   .exchange = exchange,
                                   .arg = arg,
                                   .fd = -1,
                                   .peer_fd = -1,
                                   .start_call = { .run = start_transfer, .arg = transfer },
                                   .wait_call = { .run = wait_for_body, .arg = transfer },
                                   .end_call = { .run = transfer_free, .arg = transfer } };
    mutex_init(&transfer->lock);
    http_parser_begin(&transfer->parser);
    return transfer;
}

/* Completes the request's headers and passes the transfer to the loop's thread. */
static void submit_transfer(struct transfer *transfer)
{
    const struct str host = transfer->exchange->request.host;
    buf_printf(&transfer->head, HTTP_ACCOUNT_HEADER ": %llu\r\n",
               (unsigned long long)transfer->exchange->account);
    buf_printf(&transfer->head, "Host: %.*s\r\nConnection: close\r\n\r\n",
               STR_ARG(host.n ? host : STR("localhost")));
    transfer->unsent[0] = buf_view(&transfer->head);
    loop_post(transfer->forwarder->loop, &transfer->start_call);
}

void http_forward(struct http_forwarder *forwarder, struct http_exchange *exchange,
                  void (*done)(void *arg, bool ok), void *arg)
{
    struct transfer *transfer = transfer_new(forwarder, exchange, arg);
    transfer->forward_done = done;
    transfer->is_head = str_eq(exchange->request.method, STR("HEAD"));
    transfer->unsent[1] = exchange->request.body;
    write_forwarded_head(&transfer->head, &exchange->request);
    http_exchange_delegate(exchange);
    submit_transfer(transfer);
}

void http_fetch(struct http_forwarder *forwarder, struct http_exchange *exchange, struct str target,
                int64_t timeout_ms, void (*done)(void *arg, struct str body), void *arg)
{
    struct transfer *transfer = transfer_new(forwarder, exchange, arg);
    transfer->fetch_done = done;
    transfer->timeout_ms = timeout_ms;
    buf_printf(&transfer->head, "GET %.*s HTTP/1.1\r\n", STR_ARG(target));
    submit_transfer(transfer);
}

/* ---- the forwarder ---- */

struct http_forwarder *http_forwarder_new(struct loop *loop)
{
    struct http_forwarder *forwarder = MEM_NEW(struct http_forwarder);
    forwarder->loop = loop;
    forwarder->sock = -1;
    TAILQ_INIT(&forwarder->pending);
    forwarder->timer = (struct loop_timer){ .fire = check_transfers, .arg = forwarder };
    return forwarder;
}

void http_forwarder_set_socket(struct http_forwarder *forwarder, int sock)
{
    forwarder->sock = sock;
    while (sock < 0 && !TAILQ_EMPTY(&forwarder->pending))
        report_result(TAILQ_FIRST(&forwarder->pending), /*ok=*/false);
}

void http_forwarder_free(struct http_forwarder *forwarder)
{
    ASSERT(forwarder->count == 0);
    loop_timer_stop(forwarder->loop, &forwarder->timer);
    mem_free(forwarder);
}
