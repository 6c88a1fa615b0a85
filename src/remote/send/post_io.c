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
#include "remote/send/post_io.h"

#include "base/minmax.h"
#include "base/num.h"
#include "io/http/header.h"
#include "io/http/retry_after.h"
#include "io/os/clock_io.h"
#include "io/os/fd_limit.h"

/* The limit for a response body, which is used only in error messages. */
#define RESPONSE_BYTES_MAX 1024
#define KEEPALIVE_BODY_MAX (1u << 20)
/* The headers that this file may add: three of the protocol, Retry-Attempt, and User-Agent and
 * Content-Length on the keep-alive connection. */
#define HEADERS_OWN 6

/* ---- responses ---- */

/* The first three headers are in the order of post_result.written. */
enum { HEADER_RETRY_AFTER = 3, RESPONSE_HEADERS };
static const struct str response_headers[RESPONSE_HEADERS] = {
    STR_INIT("X-Prometheus-Remote-Write-Samples-Written"),
    STR_INIT("X-Prometheus-Remote-Write-Histograms-Written"),
    STR_INIT("X-Prometheus-Remote-Write-Exemplars-Written"), STR_INIT("Retry-After")
};

static void begin_attempt(struct post *post);

static void finish_request(struct post *post, struct post_result *result)
{
    ASSERT(post->in_flight); /* PO1 */
    post->in_flight = false;
    post->failing = false;
    post->done(post->arg, result);
}

static void retry(void *arg)
{
    struct post *post = arg;
    ASSERT(post->in_flight && post->failing);
    post->attempt++;
    if (!post->before_retry(post->arg)) {
        finish_request(post, &(struct post_result){ .end = POST_EMPTY });
        return;
    }
    begin_attempt(post);
}

/* Schedules a retry after the delay that the endpoint requested or, if that is 0, after the current
 * backoff. */
static void schedule_retry(struct post *post, const struct err *why, int64_t retry_after_ms)
{
    int64_t pause = retry_after_ms ? retry_after_ms : post->pause_ms;
    const int64_t pause_max_ms = post->config->queue.max_backoff_ms;
    post->failing = true;
    /* A delay from Retry-After is doubled too, so the next one does not follow from the
     * number of attempts. */
    post->pause_ms = min_i64(pause * 2, pause_max_ms);
    post->on_failure(post->arg, why, pause);
    loop_timer_in(post->loop, &post->timer, pause);
}

/* Ends the request or schedules a retry, depending on the result of an attempt. */
static void handle_response(void *arg, const struct http_result *result)
{
    struct post *post = arg;
    struct post_result out = { 0 };

    post->on_attempt(post->arg, stopwatch_seconds(post->watch));
    post->connected = result->arrived;
    if (!result->arrived) {
        schedule_retry(post, &result->err, /*retry_after_ms=*/0);
        return;
    }

    for (size_t i = 0; i < ARRAY_LEN(out.written); i++)
        out.counted |= num_parse_u64(
            http_header_get(result->headers, result->headers_count, response_headers[i]), 10,
            &out.written[i]);

    if (result->status / 100 == 2) {
        bool wrote_nothing = post->v2 && out.written[0] + out.written[1] + out.written[2] == 0;
        out.end = POST_ACCEPTED;
        if (wrote_nothing) {
            out.end = out.counted ? POST_REJECTED : POST_UNSUPPORTED;
            err_set(&out.err, ERR_INVALID, "status %d, but %s", result->status,
                    out.counted ? "nothing was written"
                                : "the response has no written counts, so the endpoint does not "
                                  "support this protocol version");
        }
        finish_request(post, &out);
        return;
    }

    struct str text = str_trim(result->body);
    err_set(&out.err, ERR_INVALID, "server returned HTTP status %.*s: %.*s",
            STR_ARG(result->status_text), STR_ARG(text));
    if (result->status == 500 && post->may_give_up && post->may_give_up(post->arg)) {
        out.end = POST_GIVEN_UP;
        finish_request(post, &out);
        return;
    }
    if (result->status / 100 == 5 ||
        (result->status == 429 && post->config->queue.retry_on_http_429)) {
        const struct str retry_after = http_header_get(result->headers, result->headers_count,
                                                       response_headers[HEADER_RETRY_AFTER]);
        schedule_retry(post, &out.err, http_retry_after_ms(retry_after, clock_wall_ms()));
        return;
    }
    out.end = post->v2 && result->status == 415 ? POST_UNSUPPORTED : POST_REJECTED;
    finish_request(post, &out);
}

/* Handles a result of the general client. The address is kept for a keep-alive connection only
 * if there was no redirect and the client has closed its own connection (PO3). */
static void client_done(void *arg, const struct http_result *result)
{
    struct post *post = arg;
    struct http_result adjusted = *result;
    /* The HTTP client reports no address (port 0) if it has followed a redirect. */
    post->redirected = result->arrived && (!post->reached.port || result->status / 100 == 3);
    if (post->redirected || !post->call.last_on_connection)
        post->reached.port = 0;
    if (result->head_status / 100 == 2 || result->head_status >= 400) { /* PO4 */
        adjusted.arrived = true;
        adjusted.status = result->head_status;
    }
    handle_response(post, &adjusted);
}

/* ---- the keep-alive connection ---- */

static void close_keepalive(struct post *post)
{
    keepalive_client_free(post->keepalive);
    post->keepalive = NULL;
}

static bool on_keepalive_body(void *arg, struct str bytes)
{
    struct post *post = arg;
    buf_str(&post->keepalive_buf, str_sub(bytes, 0, RESPONSE_BYTES_MAX - post->keepalive_buf.n));
    return post->keepalive_buf.n < RESPONSE_BYTES_MAX;
}

/* Handles the result of a keep-alive request. A broken connection, a redirect or a 408 repeats the
 * attempt with the general client. */
static void on_keepalive_done(void *arg, enum keepalive_result end,
                              const struct http_response_parser *parser, const struct err *why)
{
    struct post *post = arg;
    struct http_header headers[RESPONSE_HEADERS];
    struct http_result result = { .arrived = parser->status != 0,
                                  .status = parser->status,
                                  .headers = headers,
                                  .body = buf_view(&post->keepalive_buf),
                                  .err = *why };
    const bool needs_general_client = end == KEEPALIVE_STALE || end == KEEPALIVE_UNREACHABLE ||
                                      parser->status / 100 == 3 || parser->status == 408;

    if (result.arrived) {
        result.status_text =
            arena_str(&post->arena, http_parser_status_text(buf_view(&parser->headers)));
        for (size_t i = 0; i < RESPONSE_HEADERS; i++)
            headers[result.headers_count++] =
                (struct http_header){ response_headers[i],
                                      arena_str(&post->arena,
                                                http_parser_header(parser, response_headers[i])) };
    } else {
        err_wrap(&result.err, "Post \"%.*s\"", STR_ARG(buf_view(&post->keepalive_url)));
    }

    if (!needs_general_client) {
        handle_response(post, &result);
        return;
    }
    close_keepalive(post);
    post->connected = result.arrived;
    begin_attempt(post);
}

/* Sends post->call over the keep-alive connection. `headers` is the call's header array and has
 * room for two more entries. Returns false if the general client must send the request. */
static bool send_by_keepalive(struct post *post, struct http_header *headers)
{
    static const struct keepalive_client_events events = { .on_body_chunk = on_keepalive_body,
                                                           .done = on_keepalive_done };
    struct http_call *call = &post->call;
    size_t n = call->headers_count;
    bool is_eligible = !call->any_address && call->timeout_ms > 0 &&
                       call->body.n <= KEEPALIVE_BODY_MAX &&
                       keepalive_client_supports(call->url, call->config);
    for (size_t i = 0; i < n; i++)
        is_eligible = is_eligible && http_header_name_valid(headers[i].name) &&
                      http_header_value_valid(headers[i].value);
    const bool may_reuse =
        is_eligible && !post->reloaded && str_eq(call->url, buf_view(&post->keepalive_url));
    post->reloaded = false;

    if (post->keepalive && !(may_reuse && keepalive_client_is_open(post->keepalive)))
        close_keepalive(post);
    if (may_reuse && !post->keepalive && post->reached.port &&
        fd_limit_has_room(1, FILES_SHARE_KEPT))
        post->keepalive = keepalive_client_new(post->loop, &post->reached, &events, post);
    /* An address is used for one connection only. Without a connection, the general client sends
     * this request and, if it is eligible, reports an address for the next one (PO3). */
    post->reached.port = 0;

    if (!post->keepalive) {
        call->last_on_connection = is_eligible && !post->redirected;
        buf_reset(&post->keepalive_url);
        buf_str(&post->keepalive_url, is_eligible ? call->url : STR_EMPTY);
        return false;
    }

    headers[n++] = (struct http_header){ STR("User-Agent"), post->user_agent };
    headers[n++] = (struct http_header){ STR("Content-Length"),
                                         arena_printf(&post->arena, "%zu", call->body.n) };
    keepalive_client_write_headers(&post->keepalive_buf, call->method, call->url, headers, n);
    buf_str(&post->keepalive_buf, call->body);
    keepalive_client_send(post->keepalive, buf_view(&post->keepalive_buf), call->timeout_ms);
    buf_reset(&post->keepalive_buf);
    return true;
}

/* ---- requests ---- */

/* Builds the headers and sends the body. The credentials, if any, must be available. */
static void send_attempt(struct post *post)
{
    const struct remote_write_config *config = post->config;
    size_t n = 0;
    arena_reset(&post->arena);
    struct http_header *headers = arena_alloc_array(
        &post->arena, HEADERS_OWN + config->headers.n + REMOTE_AUTH_HEADERS_MAX, sizeof *headers);

    headers[n++] = (struct http_header){ STR("Content-Encoding"), STR("snappy") };
    headers[n++] =
        (struct http_header){ STR("Content-Type"),
                              post->v2 ? STR("application/x-protobuf;proto=" REMOTE_WRITE_V2)
                                       : STR("application/x-protobuf") };
    headers[n++] = (struct http_header){ STR("X-Prometheus-Remote-Write-Version"),
                                         post->v2 ? STR("2.0.0") : STR("0.1.0") };
    for (size_t i = 0; i < config->headers.n; i++)
        /* Go's HTTP client omits this header as well. */
        if (!str_eq_nocase(config->headers.v[i].key, STR("Transfer-Encoding")))
            headers[n++] =
                (struct http_header){ config->headers.v[i].key, config->headers.v[i].value };

    if (post->auth)
        n += remote_auth_headers(post->auth, &post->arena, config->url, buf_view(&post->body),
                                 headers, n, headers + n);
    if (post->attempt)
        headers[n++] = (struct http_header){ STR("Retry-Attempt"),
                                             arena_printf(&post->arena, "%u", post->attempt) };

    /* The keep-alive path adds two headers. */
    ASSERT(n + 2 <= HEADERS_OWN + config->headers.n + REMOTE_AUTH_HEADERS_MAX);

    post->call = (struct http_call){ .method = STR("POST"),
                                     .url = config->url,
                                     .headers = headers,
                                     .headers_count = n,
                                     .files_share = FILES_SHARE_MAX,
                                     .body = buf_view(&post->body),
                                     .config = &config->http,
                                     .timeout_ms = config->timeout_ms,
                                     .response_bytes_max = RESPONSE_BYTES_MAX,
                                     .any_address = config->round_robin_dns,
                                     .new_connection = !post->connected,
                                     .reached = &post->reached,
                                     .done = client_done,
                                     .arg = post };

    post->watch = stopwatch_start();
    if (!send_by_keepalive(post, headers))
        http_client_send(post->client, &post->call);
}

static void on_auth_ready(void *arg, const struct err *err)
{
    struct post *post = arg;
    ASSERT(post->in_flight && post->waiting); /* PO1 */
    post->waiting = false;
    if (err)
        schedule_retry(post, err, /*retry_after_ms=*/0);
    else
        send_attempt(post);
}

/* Sends the request as soon as its credentials are available. */
static void begin_attempt(struct post *post)
{
    post->waiting = true;
    if (!post->auth || remote_auth_ready(post->auth, &post->wait))
        on_auth_ready(post, /*err=*/NULL);
}

void post_reload(struct post *post, struct remote_auth *auth)
{
    if (post->waiting)
        credential_waiter_cancel(&post->wait);
    post->auth = auth;
    post->reloaded = true;
    if (post->waiting)
        begin_attempt(post);
}

/* ---- lifecycle ---- */

void post_init(struct post *post)
{
    arena_init(&post->arena, ARENA_NO_LIMIT);
    post->timer = (struct loop_timer){ .fire = retry, .arg = post };
    post->wait = (struct credential_waiter){ .ready = on_auth_ready, .arg = post };
}

void post_start(struct post *post)
{
    ASSERT(!post->in_flight);
    post->in_flight = true;
    post->failing = false;
    post->attempt = 0;
    post->pause_ms = post->config->queue.min_backoff_ms;
    begin_attempt(post);
}

void post_cancel(struct post *post)
{
    if (!post->in_flight)
        return;
    loop_timer_stop(post->loop, &post->timer);
    if (post->auth)
        credential_waiter_cancel(&post->wait);
    http_client_cancel(post->client, &post->call);
    close_keepalive(post);
    post->in_flight = false;
    post->failing = false;
    post->waiting = false;
}

void post_deinit(struct post *post)
{
    post_cancel(post);
    close_keepalive(post);
    buf_deinit(&post->keepalive_url);
    buf_deinit(&post->keepalive_buf);
    buf_deinit(&post->body);
    arena_deinit(&post->arena);
}
