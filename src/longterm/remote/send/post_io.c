/* PO1  done() is called once for each post_start(), from the loop, unless it is cancelled.
 * PO2  A repetition goes over a new connection if the attempt before was not answered.
 * PO3  The HTTP client takes about a third of the CPU of sending. So where it was answered by plain HTTP, requests go on a line to
 *      that address for as long as the connection lasts. Names, redirects and new connections stay the client's, which closes its own
 *      before: a far end may serve one at a time.
 * PO4  A whole head is an answer, whatever becomes of its body. */
#include "longterm/remote/send/post_io.h"

#include "base/num.h"
#include "io/http/header.h"
#include "io/os/clock_io.h"
#include "io/os/systemd.h"
#include "model/gotime.h"

#define ANSWER_BYTES_MAX 1024 /* of an error's text */
#define LINE_BODY_MAX    (1u << 20)
#define HEADERS_OWN      6

/* ---- answers ---- */

int64_t post_retry_after(struct str value, wall_ms now)
{
    struct go_time t;
    struct err ignored;
    int64_t s;
    if (go_time_parse(STR("Mon, 02 Jan 2006 15:04:05 GMT"), value, &t, &ignored))
        s = (wire_time_to_ms(t.t) - now) / 1000;
    else if (!num_parse_i64(value, 10, &s))
        return 0;
    return s > 0 && s < INT64_MAX / 1000 ? s * 1000 : 0;
}

enum { TOLD_RETRY_AFTER = 3, TOLD };
static const struct str told[TOLD] = { STR_INIT("X-Prometheus-Remote-Write-Samples-Written"),
                                       STR_INIT("X-Prometheus-Remote-Write-Histograms-Written"),
                                       STR_INIT("X-Prometheus-Remote-Write-Exemplars-Written"),
                                       STR_INIT("Retry-After") };

static void send(struct post *p);

static void end(struct post *p, struct post_result *r)
{
    ASSERT(p->under_way); /* PO1 */
    p->under_way = p->failing = false;
    p->done(p->arg, r);
}

static void repeat(void *arg)
{
    struct post *p = arg;
    ASSERT(p->under_way && p->failing);
    p->attempt++;
    if (!p->renew(p->arg)) {
        end(p, &(struct post_result){ .end = POST_EMPTY });
        return;
    }
    send(p);
}

static void fail(struct post *p, const struct err *why, int64_t asked_ms)
{
    int64_t pause = asked_ms ? asked_ms : p->pause_ms, most = p->config->queue.max_backoff_ms;
    p->failing = true;
    p->pause_ms = pause * 2 < most ? pause * 2 : most;
    p->again(p->arg, why, pause);
    loop_timer_in(p->loop, &p->timer, pause);
}

static void answered(void *arg, const struct http_result *r)
{
    struct post *p = arg;
    struct post_result out = { .status = r->status };
    p->answered(p->arg, stopwatch_seconds(p->watch));
    p->connected = r->arrived;
    if (!r->arrived) {
        fail(p, &r->err, 0);
        return;
    }
    for (size_t i = 0; i < ARRAY_LEN(out.written); i++)
        out.counted |= num_parse_u64(http_header_get(r->headers, r->headers_count, told[i]), 10,
                                     &out.written[i]);
    if (r->status / 100 == 2) {
        bool nothing = p->v2 && out.written[0] + out.written[1] + out.written[2] == 0;
        out.end = !nothing ? POST_TAKEN : out.counted ? POST_REFUSED : POST_UNSUPPORTED;
        if (nothing)
            err_set(&out.err, ERR_INVALID, "status %d, but %s", r->status,
                    out.counted ? "nothing was written"
                                : "what was written is not said: it does not know this version");
        end(p, &out);
        return;
    }
    struct str text = str_trim(r->body);
    err_set(&out.err, ERR_INVALID, "server returned HTTP status %.*s: %.*s",
            STR_ARG(r->status_text), STR_ARG(text));
    if (r->status / 100 == 5 || (r->status == 429 && p->config->queue.retry_on_http_429)) {
        fail(p, &out.err,
             post_retry_after(http_header_get(r->headers, r->headers_count, told[TOLD_RETRY_AFTER]),
                              clock_wall_ms()));
        return;
    }
    out.end = p->v2 && r->status == 415 ? POST_UNSUPPORTED : POST_REFUSED;
    end(p, &out);
}

static void client_done(void *arg, const struct http_result *r)
{
    struct post *p = arg;
    struct http_result whole = *r;
    p->led_away = r->arrived && (!p->reached.port || r->status / 100 == 3);
    if (p->led_away || !p->call.last_on_connection)
        p->reached.port = 0;
    if (r->head_status / 100 == 2 || r->head_status >= 400) { /* PO4 */
        whole.arrived = true;
        whole.status = r->head_status;
    }
    answered(p, &whole);
}

/* ---- the line ---- */

static void drop_line(struct post *p)
{
    http_line_free(p->line);
    p->line = NULL;
}

static bool line_piece(void *arg, struct str bytes)
{
    struct post *p = arg;
    buf_str(&p->line_bytes, str_sub(bytes, 0, ANSWER_BYTES_MAX - p->line_bytes.n));
    return p->line_bytes.n < ANSWER_BYTES_MAX;
}

static void line_done(void *arg, enum http_line_end end, const struct http_answer *a,
                      const struct err *why)
{
    struct post *p = arg;
    struct http_header headers[TOLD];
    struct http_result r = { .arrived = a->status != 0,
                             .status = a->status,
                             .headers = headers,
                             .body = buf_view(&p->line_bytes),
                             .err = *why };
    const bool for_the_client = end == HTTP_LINE_STALE || end == HTTP_LINE_UNREACHABLE ||
                                a->status / 100 == 3 || a->status == 408;
    if (r.arrived) {
        r.status_text = arena_str(&p->arena, http_answer_status_text(buf_view(&a->head)));
        for (size_t i = 0; i < TOLD; i++)
            headers[r.headers_count++] =
                (struct http_header){ told[i],
                                      arena_str(&p->arena, http_answer_header(a, told[i])) };
    } else {
        err_wrap(&r.err, "Post \"%.*s\"", STR_ARG(buf_view(&p->line_url)));
    }
    if (!for_the_client) {
        answered(p, &r);
        return;
    }
    drop_line(p);
    p->connected = r.arrived;
    send(p);
}

/* Sends what p->call describes; `headers` are its own, with room for two more. False: it is for the client. */
static bool go_by_line(struct post *p, struct http_header *headers)
{
    static const struct http_line_events events = { .piece = line_piece, .done = line_done };
    struct http_call *c = &p->call;
    size_t n = c->headers_count;
    bool plain = !c->any_address && c->timeout_ms > 0 && c->body.n <= LINE_BODY_MAX &&
                 http_line_serves(c->url, c->config);
    for (size_t i = 0; i < n; i++)
        plain = plain && http_header_name_valid(headers[i].name) &&
                http_header_value_valid(headers[i].value);
    const bool fits = plain && str_eq(c->url, buf_view(&p->line_url));
    if (p->line && !(fits && http_line_is_open(p->line)))
        drop_line(p);
    if (fits && !p->line && p->reached.port && service_files_free(1, FILES_SHARE_KEPT))
        p->line = http_line_new(p->loop, &p->reached, &events, p);
    p->reached.port = 0;
    if (!p->line) {
        c->last_on_connection = plain && !p->led_away;
        buf_reset(&p->line_url);
        buf_str(&p->line_url, plain ? c->url : STR_EMPTY);
        return false;
    }
    headers[n++] = (struct http_header){ STR("User-Agent"), p->user_agent };
    headers[n++] =
        (struct http_header){ STR("Content-Length"), arena_printf(&p->arena, "%zu", c->body.n) };
    http_line_head(&p->line_bytes, c->method, c->url, headers, n);
    buf_str(&p->line_bytes, c->body);
    http_line_ask(p->line, buf_view(&p->line_bytes), c->timeout_ms);
    buf_reset(&p->line_bytes);
    return true;
}

/* ---- requests ---- */

static void perform(struct post *p)
{
    const struct remote_write_config *c = p->config;
    size_t n = 0;
    arena_reset(&p->arena);
    struct http_header *v =
        arena_alloc_array(&p->arena, HEADERS_OWN + c->headers.n + SIGN_IN_HEADERS_MAX, sizeof *v);
    v[n++] = (struct http_header){ STR("Content-Encoding"), STR("snappy") };
    v[n++] = (struct http_header){ STR("Content-Type"),
                                   p->v2 ? STR("application/x-protobuf;proto=" REMOTE_WRITE_V2)
                                         : STR("application/x-protobuf") };
    v[n++] = (struct http_header){ STR("X-Prometheus-Remote-Write-Version"),
                                   p->v2 ? STR("2.0.0") : STR("0.1.0") };
    for (size_t i = 0; i < c->headers.n; i++)
        if (!str_eq_nocase(c->headers.v[i].key, STR("Transfer-Encoding"))) /* Go leaves it out */
            v[n++] = (struct http_header){ c->headers.v[i].key, c->headers.v[i].value };
    if (p->sign_in)
        n += sign_in_headers(p->sign_in, &p->arena, c->url, buf_view(&p->body), v, n, v + n);
    if (p->attempt)
        v[n++] =
            (struct http_header){ STR("Retry-Attempt"), arena_printf(&p->arena, "%u", p->attempt) };
    ASSERT(n + 2 <= HEADERS_OWN + c->headers.n + SIGN_IN_HEADERS_MAX); /* for go_by_line() */
    p->call = (struct http_call){ .method = STR("POST"),
                                  .url = c->url,
                                  .headers = v,
                                  .headers_count = n,
                                  .files_share = FILES_SHARE_MAX,
                                  .body = buf_view(&p->body),
                                  .config = &c->http,
                                  .timeout_ms = c->timeout_ms,
                                  .response_bytes_max = ANSWER_BYTES_MAX,
                                  .any_address = c->round_robin_dns,
                                  .new_connection = !p->connected,
                                  .reached = &p->reached,
                                  .done = client_done,
                                  .arg = p };
    p->watch = stopwatch_start();
    if (!go_by_line(p, v))
        http_client_send(p->client, &p->call);
}

static void signed_in(void *arg, const struct err *err)
{
    struct post *p = arg;
    ASSERT(p->under_way && p->waiting); /* PO1 */
    p->waiting = false;
    if (err)
        fail(p, err, 0);
    else
        perform(p);
}

static void send(struct post *p)
{
    p->waiting = true;
    if (!p->sign_in || sign_in_ready(p->sign_in, &p->wait))
        signed_in(p, NULL);
}

void post_sign_in(struct post *p, struct sign_in *s)
{
    if (p->waiting)
        sign_in_forget(p->sign_in, &p->wait);
    p->sign_in = s;
    if (p->waiting)
        send(p);
}

/* ---- life ---- */

void post_init(struct post *p)
{
    arena_init(&p->arena, ARENA_NO_LIMIT);
    p->timer = (struct loop_timer){ .fire = repeat, .arg = p };
    p->wait = (struct sign_in_wait){ .ready = signed_in, .arg = p };
}

void post_start(struct post *p)
{
    ASSERT(!p->under_way);
    p->under_way = true;
    p->failing = false;
    p->attempt = 0;
    p->pause_ms = p->config->queue.min_backoff_ms;
    send(p);
}

void post_cancel(struct post *p)
{
    if (!p->under_way)
        return;
    loop_timer_stop(p->loop, &p->timer);
    if (p->sign_in)
        sign_in_forget(p->sign_in, &p->wait);
    http_client_cancel(p->client, &p->call);
    drop_line(p);
    p->under_way = p->failing = p->waiting = false;
}

void post_deinit(struct post *p)
{
    post_cancel(p);
    drop_line(p);
    buf_deinit(&p->line_url);
    buf_deinit(&p->line_bytes);
    buf_deinit(&p->body);
    arena_deinit(&p->arena);
}
