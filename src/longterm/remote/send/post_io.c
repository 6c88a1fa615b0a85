/* Performs the attempts of a remote write request and classifies the responses.
 *
 * Invariants:
 * - PO1: The event loop calls done() once for each post_start(), unless the request is cancelled.
 * - PO2: A retry uses a new connection if the previous attempt got no response.
 * - PO3: The general HTTP client accounts for about a third of the CPU time of sending. After it
 *   has reached an endpoint over plain HTTP, later requests use a lightweight keep-alive connection
 *   to that address for as long as it stays open. Name resolution, redirects and reconnecting
 *   remain with the general client. It closes its own connection first, because an endpoint may
 *   serve only one at a time.
 * - PO4: Complete response headers count as a response, even if reading the body fails. */
#include "longterm/remote/send/post_io.h"

#include "base/num.h"
#include "io/http/header.h"
#include "io/http/retry_after.h"
#include "io/os/clock_io.h"
#include "io/os/systemd.h"

/* The limit for a response body, which is used only in error messages. */
#define RESPONSE_BYTES_MAX 1024
#define KEEPALIVE_BODY_MAX (1u << 20)
#define HEADERS_OWN        6

/* ---- responses ---- */

enum { HEADER_RETRY_AFTER = 3, RESPONSE_HEADERS };
static const struct str response_headers[RESPONSE_HEADERS] = {
    STR_INIT("X-Prometheus-Remote-Write-Samples-Written"),
    STR_INIT("X-Prometheus-Remote-Write-Histograms-Written"),
    STR_INIT("X-Prometheus-Remote-Write-Exemplars-Written"), STR_INIT("Retry-After")
};

static void send(struct post *p);

static void end(struct post *p, struct post_result *r)
{
    ASSERT(p->in_flight); /* PO1 */
    p->in_flight = p->failing = false;
    p->done(p->arg, r);
}

static void retry(void *arg)
{
    struct post *p = arg;
    ASSERT(p->in_flight && p->failing);
    p->attempt++;
    if (!p->before_retry(p->arg)) {
        end(p, &(struct post_result){ .end = POST_EMPTY });
        return;
    }
    send(p);
}

/* Schedules a retry after the delay that the endpoint requested or, if that is 0, after the current
 * backoff. */
static void schedule_retry(struct post *p, const struct err *why, int64_t retry_after_ms)
{
    int64_t pause = retry_after_ms ? retry_after_ms : p->pause_ms,
            most = p->config->queue.max_backoff_ms;
    p->failing = true;
    p->pause_ms = pause * 2 < most ? pause * 2 : most;
    p->on_failure(p->arg, why, pause);
    loop_timer_in(p->loop, &p->timer, pause);
}

/* Ends the request or schedules a retry, depending on the result of an attempt. */
static void handle_response(void *arg, const struct http_result *r)
{
    struct post *p = arg;
    struct post_result out = { .status = r->status };

    p->on_attempt(p->arg, stopwatch_seconds(p->watch));
    p->connected = r->arrived;
    if (!r->arrived) {
        schedule_retry(p, &r->err, 0);
        return;
    }

    for (size_t i = 0; i < ARRAY_LEN(out.written); i++)
        out.counted |=
            num_parse_u64(http_header_get(r->headers, r->headers_count, response_headers[i]), 10,
                          &out.written[i]);

    if (r->status / 100 == 2) {
        bool nothing = p->v2 && out.written[0] + out.written[1] + out.written[2] == 0;
        out.end = !nothing ? POST_ACCEPTED : out.counted ? POST_REJECTED : POST_UNSUPPORTED;
        if (nothing)
            err_set(&out.err, ERR_INVALID, "status %d, but %s", r->status,
                    out.counted ? "nothing was written"
                                : "the response has no written counts, so the endpoint does not "
                                  "support this protocol version");
        end(p, &out);
        return;
    }

    struct str text = str_trim(r->body);
    err_set(&out.err, ERR_INVALID, "server returned HTTP status %.*s: %.*s",
            STR_ARG(r->status_text), STR_ARG(text));
    if (r->status / 100 == 5 || (r->status == 429 && p->config->queue.retry_on_http_429)) {
        schedule_retry(p, &out.err,
                       http_retry_after_ms(http_header_get(r->headers, r->headers_count,
                                                           response_headers[HEADER_RETRY_AFTER]),
                                           clock_wall_ms()));
        return;
    }
    out.end = p->v2 && r->status == 415 ? POST_UNSUPPORTED : POST_REJECTED;
    end(p, &out);
}

static void client_done(void *arg, const struct http_result *r)
{
    struct post *p = arg;
    struct http_result whole = *r;
    p->redirected = r->arrived && (!p->reached.port || r->status / 100 == 3);
    if (p->redirected || !p->call.last_on_connection)
        p->reached.port = 0;
    if (r->head_status / 100 == 2 || r->head_status >= 400) { /* PO4 */
        whole.arrived = true;
        whole.status = r->head_status;
    }
    handle_response(p, &whole);
}

/* ---- the keep-alive connection ---- */

static void close_keepalive(struct post *p)
{
    keepalive_client_free(p->keepalive);
    p->keepalive = NULL;
}

static bool on_keepalive_body(void *arg, struct str bytes)
{
    struct post *p = arg;
    buf_str(&p->keepalive_buf, str_sub(bytes, 0, RESPONSE_BYTES_MAX - p->keepalive_buf.n));
    return p->keepalive_buf.n < RESPONSE_BYTES_MAX;
}

/* Handles the result of a keep-alive request. A broken connection, a redirect or a 408 repeats the
 * attempt with the general client. */
static void on_keepalive_done(void *arg, enum keepalive_result end,
                              const struct http_response_parser *a, const struct err *why)
{
    struct post *p = arg;
    struct http_header headers[RESPONSE_HEADERS];
    struct http_result r = { .arrived = a->status != 0,
                             .status = a->status,
                             .headers = headers,
                             .body = buf_view(&p->keepalive_buf),
                             .err = *why };
    const bool needs_general_client = end == KEEPALIVE_STALE || end == KEEPALIVE_UNREACHABLE ||
                                      a->status / 100 == 3 || a->status == 408;

    if (r.arrived) {
        r.status_text = arena_str(&p->arena, http_parser_status_text(buf_view(&a->headers)));
        for (size_t i = 0; i < RESPONSE_HEADERS; i++)
            headers[r.headers_count++] =
                (struct http_header){ response_headers[i],
                                      arena_str(&p->arena,
                                                http_parser_header(a, response_headers[i])) };
    } else {
        err_wrap(&r.err, "Post \"%.*s\"", STR_ARG(buf_view(&p->keepalive_url)));
    }

    if (!needs_general_client) {
        handle_response(p, &r);
        return;
    }
    close_keepalive(p);
    p->connected = r.arrived;
    send(p);
}

/* Sends p->call over the keep-alive connection. `headers` is the call's header array and has room
 * for two more entries. Returns false if the general client must send the request. */
static bool send_by_keepalive(struct post *p, struct http_header *headers)
{
    static const struct keepalive_client_events events = { .on_body_chunk = on_keepalive_body,
                                                           .done = on_keepalive_done };
    struct http_call *c = &p->call;
    size_t n = c->headers_count;
    bool plain = !c->any_address && c->timeout_ms > 0 && c->body.n <= KEEPALIVE_BODY_MAX &&
                 keepalive_client_supports(c->url, c->config);
    for (size_t i = 0; i < n; i++)
        plain = plain && http_header_name_valid(headers[i].name) &&
                http_header_value_valid(headers[i].value);
    const bool fits = plain && str_eq(c->url, buf_view(&p->keepalive_url));

    if (p->keepalive && !(fits && keepalive_client_is_open(p->keepalive)))
        close_keepalive(p);
    if (fits && !p->keepalive && p->reached.port && fd_limit_has_room(1, FILES_SHARE_KEPT))
        p->keepalive = keepalive_client_new(p->loop, &p->reached, &events, p);
    p->reached.port = 0;

    if (!p->keepalive) {
        c->last_on_connection = plain && !p->redirected;
        buf_reset(&p->keepalive_url);
        buf_str(&p->keepalive_url, plain ? c->url : STR_EMPTY);
        return false;
    }

    headers[n++] = (struct http_header){ STR("User-Agent"), p->user_agent };
    headers[n++] =
        (struct http_header){ STR("Content-Length"), arena_printf(&p->arena, "%zu", c->body.n) };
    keepalive_client_write_headers(&p->keepalive_buf, c->method, c->url, headers, n);
    buf_str(&p->keepalive_buf, c->body);
    keepalive_client_send(p->keepalive, buf_view(&p->keepalive_buf), c->timeout_ms);
    buf_reset(&p->keepalive_buf);
    return true;
}

/* ---- requests ---- */

static void perform(struct post *p)
{
    const struct remote_write_config *c = p->config;
    size_t n = 0;
    arena_reset(&p->arena);
    struct http_header *v = arena_alloc_array(
        &p->arena, HEADERS_OWN + c->headers.n + REMOTE_AUTH_HEADERS_MAX, sizeof *v);

    v[n++] = (struct http_header){ STR("Content-Encoding"), STR("snappy") };
    v[n++] = (struct http_header){ STR("Content-Type"),
                                   p->v2 ? STR("application/x-protobuf;proto=" REMOTE_WRITE_V2)
                                         : STR("application/x-protobuf") };
    v[n++] = (struct http_header){ STR("X-Prometheus-Remote-Write-Version"),
                                   p->v2 ? STR("2.0.0") : STR("0.1.0") };
    for (size_t i = 0; i < c->headers.n; i++)
        /* Go's HTTP client omits this header as well. */
        if (!str_eq_nocase(c->headers.v[i].key, STR("Transfer-Encoding")))
            v[n++] = (struct http_header){ c->headers.v[i].key, c->headers.v[i].value };

    if (p->auth)
        n += remote_auth_headers(p->auth, &p->arena, c->url, buf_view(&p->body), v, n, v + n);
    if (p->attempt)
        v[n++] =
            (struct http_header){ STR("Retry-Attempt"), arena_printf(&p->arena, "%u", p->attempt) };

    /* The keep-alive path adds two headers. */
    ASSERT(n + 2 <= HEADERS_OWN + c->headers.n + REMOTE_AUTH_HEADERS_MAX);

    p->call = (struct http_call){ .method = STR("POST"),
                                  .url = c->url,
                                  .headers = v,
                                  .headers_count = n,
                                  .files_share = FILES_SHARE_MAX,
                                  .body = buf_view(&p->body),
                                  .config = &c->http,
                                  .timeout_ms = c->timeout_ms,
                                  .response_bytes_max = RESPONSE_BYTES_MAX,
                                  .any_address = c->round_robin_dns,
                                  .new_connection = !p->connected,
                                  .reached = &p->reached,
                                  .done = client_done,
                                  .arg = p };

    p->watch = stopwatch_start();
    if (!send_by_keepalive(p, v))
        http_client_send(p->client, &p->call);
}

static void on_auth_ready(void *arg, const struct err *err)
{
    struct post *p = arg;
    ASSERT(p->in_flight && p->waiting); /* PO1 */
    p->waiting = false;
    if (err)
        schedule_retry(p, err, 0);
    else
        perform(p);
}

static void send(struct post *p)
{
    p->waiting = true;
    if (!p->auth || remote_auth_ready(p->auth, &p->wait))
        on_auth_ready(p, NULL);
}

void post_set_auth(struct post *p, struct remote_auth *s)
{
    if (p->waiting)
        credential_waiter_cancel(&p->wait);
    p->auth = s;
    if (p->waiting)
        send(p);
}

/* ---- lifecycle ---- */

void post_init(struct post *p)
{
    arena_init(&p->arena, ARENA_NO_LIMIT);
    p->timer = (struct loop_timer){ .fire = retry, .arg = p };
    p->wait = (struct credential_waiter){ .ready = on_auth_ready, .arg = p };
}

void post_start(struct post *p)
{
    ASSERT(!p->in_flight);
    p->in_flight = true;
    p->failing = false;
    p->attempt = 0;
    p->pause_ms = p->config->queue.min_backoff_ms;
    send(p);
}

void post_cancel(struct post *p)
{
    if (!p->in_flight)
        return;
    loop_timer_stop(p->loop, &p->timer);
    if (p->auth)
        credential_waiter_cancel(&p->wait);
    http_client_cancel(p->client, &p->call);
    close_keepalive(p);
    p->in_flight = p->failing = p->waiting = false;
}

void post_deinit(struct post *p)
{
    post_cancel(p);
    close_keepalive(p);
    buf_deinit(&p->keepalive_url);
    buf_deinit(&p->keepalive_buf);
    buf_deinit(&p->body);
    arena_deinit(&p->arena);
}
