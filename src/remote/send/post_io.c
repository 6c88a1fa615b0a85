/* Performs the attempts of a remote write request and classifies the responses.
 *
 * Invariants:
 * - PO1: The event loop calls done() once for each post_start(), unless the request is cancelled.
 * - PO2: A retry uses a new connection if the previous attempt got no response.
 * - PO3: Complete response headers count as a response, even if reading the body fails. */
#include "remote/send/post_io.h"

#include "base/minmax.h"
#include "base/num.h"
#include "io/http/header.h"
#include "io/http/retry_after.h"
#include "io/os/clock_io.h"

/* The limit for a response body, which is used only in error messages. */
#define RESPONSE_BYTES_MAX 1024
/* The headers that this file may add: three of the protocol, and Retry-Attempt. */
#define HEADERS_OWN        4
#define RETRY_AFTER_MS_MAX (24 * 60 * 60 * 1000)
#define STATUS_ACCEPTED    202
/* Stands for any redirect that has not delivered the request. */
#define STATUS_FOUND 302
/* Stands for a page with status 200, which a firewall may show for only some requests. */
#define STATUS_UNAUTHORIZED 401

/* ---- responses ---- */

/* In the order of post_result.written. */
static const struct str written_headers[] = {
    STR_INIT("X-Prometheus-Remote-Write-Samples-Written"),
    STR_INIT("X-Prometheus-Remote-Write-Histograms-Written"),
    STR_INIT("X-Prometheus-Remote-Write-Exemplars-Written"),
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

void post_resume(struct post *post, int64_t pause_ms)
{
    const struct remote_queue_config *queue = &post->config->queue;
    ASSERT(post->in_flight && post->failing);

    /* A delay from Retry-After is doubled too, so the next one does not follow from the
     * number of attempts. */
    post->pause_ms =
        min_i64(pause_ms ? pause_ms * 2 : queue->min_backoff_ms, queue->max_backoff_ms);
    loop_timer_in(post->loop, &post->timer, pause_ms);
}

/* Handles a failure that may be retried. Unless judge() decides otherwise, the retry follows after
 * the delay that the endpoint requested or, if that is 0, after the current backoff. */
static void fail_attempt(struct post *post, int status, const struct err *why,
                         int64_t retry_after_ms)
{
    const enum post_verdict verdict = post->judge ? post->judge(post->arg, status) : POST_RETRY;
    if (verdict == POST_GIVE_UP) {
        finish_request(post, &(struct post_result){ .end = POST_GIVEN_UP, .err = *why });
        return;
    }

    const int64_t pause_ms = retry_after_ms ? retry_after_ms : post->pause_ms;
    post->failing = true;
    post->on_failure(post->arg, why, pause_ms);
    if (verdict == POST_RETRY)
        post_resume(post, pause_ms);
}

/* Ends a request that has got a 2xx status. result has the written counts. */
static void handle_success(struct post *post, struct post_result *result)
{
    const bool has_written = result->written[0] + result->written[1] + result->written[2] > 0;
    result->end = POST_ACCEPTED;

    /* An endpoint that stores samples later, or leaves them to another replica, has no counts. */
    if (!has_written && result->status == STATUS_ACCEPTED) {
        result->counted = false;
    } else if (!has_written && post->v2) {
        result->end = result->counted ? POST_REJECTED : POST_UNSUPPORTED;
        err_set(&result->err, ERR_INVALID, "status %d, but %s", result->status,
                result->counted ? "nothing was written"
                                : "the response has no written counts, so the endpoint does not "
                                  "support this protocol version");
    }
    finish_request(post, result);
}

/* Ends the request or schedules a retry, depending on the result of an attempt. */
static void handle_response(void *arg, const struct http_result *result)
{
    struct post *post = arg;
    if (post->on_attempt)
        post->on_attempt(post->arg, stopwatch_seconds(post->watch));

    const bool has_final_head = result->head_status / 100 == 2 || result->head_status >= 400;
    const int status = has_final_head ? result->head_status : result->status; /* PO3 */
    post->connected = result->arrived || has_final_head;
    if (!post->connected) {
        fail_attempt(post, /*status=*/0, &result->err, /*retry_after_ms=*/0);
        return;
    }

    /* The protocol drops a request after these statuses, but they say nothing about its samples. */
    const bool retries_429 = post->config->queue.retry_on_http_429 != TRISTATE_FALSE;
    const struct delivery_rules rules = {
        .retries_redirects = true,
        .temporary = { 401, 403, 404, 408, retries_429 ? 429 : 0 },
    };
    struct post_result out = { .status = status };
    if (!delivery_check_redirects(&rules, &result->redirects, &out.err)) {
        fail_attempt(post, result->redirects.were_followed ? STATUS_FOUND : STATUS_UNAUTHORIZED,
                     &out.err, /*retry_after_ms=*/0);
        return;
    }

    for (size_t i = 0; i < ARRAY_LEN(out.written); i++)
        out.counted |= num_parse_u64(
            http_header_get(result->headers, result->headers_count, written_headers[i]), 10,
            &out.written[i]);

    const enum delivery_verdict verdict = delivery_judge_status(&rules, status);
    if (verdict == DELIVERY_DONE) {
        handle_success(post, &out);
        return;
    }

    struct str text = str_trim(result->body);
    err_set(&out.err, ERR_INVALID, "server returned HTTP status %.*s: %.*s",
            STR_ARG(result->status_text), STR_ARG(text));
    if (verdict == DELIVERY_REFUSED) {
        out.end = post->v2 && status == 415 ? POST_UNSUPPORTED : POST_REJECTED;
        finish_request(post, &out);
        return;
    }

    post->renews = remote_auth_claim_renewal(post->auth, status, loop_now(post->loop));
    const struct str retry_after =
        http_header_get(result->headers, result->headers_count, STR("Retry-After"));
    fail_attempt(post, status, &out.err,
                 min_i64(http_retry_after_ms(retry_after, clock_wall_ms()), RETRY_AFTER_MS_MAX));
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

    n += remote_auth_headers(post->auth, &post->arena, config->url, buf_view(&post->body), headers,
                             n, headers + n);
    if (post->attempt)
        headers[n++] = (struct http_header){ STR("Retry-Attempt"),
                                             arena_printf(&post->arena, "%u", post->attempt) };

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
                                     .follows_stale_token = post->renews,
                                     .done = handle_response,
                                     .arg = post };

    post->renews = false;
    post->watch = stopwatch_start();
    http_client_send(post->client, &post->call);
}

static void on_auth_ready(void *arg, const struct err *err)
{
    struct post *post = arg;
    ASSERT(post->in_flight && post->waiting); /* PO1 */
    post->waiting = false;
    if (!err) {
        send_attempt(post);
        return;
    }
    post->renews = false; /* The old credentials may work again before the identity service does. */
    fail_attempt(post, /*status=*/0, err, /*retry_after_ms=*/0);
}

/* Sends the request as soon as its credentials are available. */
static void begin_attempt(struct post *post)
{
    post->waiting = true;
    post->wait.needs_renewal = post->renews;
    if (remote_auth_ready(post->auth, &post->wait))
        on_auth_ready(post, /*err=*/NULL);
}

void post_reload(struct post *post, struct remote_auth *auth)
{
    if (post->waiting)
        credential_waiter_cancel(&post->wait);
    post->auth = auth;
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
    credential_waiter_cancel(&post->wait);
    http_client_cancel(post->client, &post->call);
    post->in_flight = false;
    post->failing = false;
    post->waiting = false;
}

void post_deinit(struct post *post)
{
    post_cancel(post);
    buf_deinit(&post->body);
    arena_deinit(&post->arena);
}
