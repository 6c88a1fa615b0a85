/* Implements the querier interface with one blocking remote read request per select. */
#include "longterm/remote/querier_io.h"

#include "base/url/url.h"
#include "base/wire/snappy.h"
#include "io/http_client/http_blocking.h"
#include "longterm/remote/read/client_int.h"

/* Applies before and after decompression. */
#define RESPONSE_BYTES_MAX ((size_t)1 << 30)
#define ERROR_BYTES_MAX    1024

/* A response body. Samples are decoded from it on demand, so it lives until the querier is closed.
 */
struct response_body {
    struct response_body *next;
    struct buf bytes;
};
struct remote_querier {
    struct querier base;
    struct remote_querier_options o;
    struct response_body *responses;
};

/* ---- one request ---- */

struct pending_request {
    struct arena *arena;
    struct str url, type;
    bool ok;
    struct err err;
};

static void on_response(void *arg, const struct http_result *r)
{
    struct pending_request *q = arg;
    q->type =
        arena_str(q->arena, http_header_get(r->headers, r->headers_count, STR("Content-Type")));
    q->ok = r->arrived && r->status / 100 == 2;
    if (!r->arrived)
        q->err = r->err;
    q->err.code = q->ok ? ERR_NONE : ERR_UNAVAILABLE;
    if (!r->arrived || q->ok)
        return;

    struct http_url url;
    struct buf shown = { 0 };
    if (http_url_parse(q->arena, q->url, &url, &q->err))
        http_url_write_redacted(&shown, &url);
    err_set(&q->err, ERR_UNAVAILABLE, "remote server %.*s returned http status %.*s",
            STR_ARG(buf_view(&shown)), STR_ARG(r->status_text));
    buf_deinit(&shown);
}

static size_t add_headers(struct http_header *v, const struct str_map *more)
{
    static const struct http_header own[] = {
        { STR_INIT("Content-Encoding"), STR_INIT("snappy") },
        { STR_INIT("Accept-Encoding"), STR_INIT("snappy") },
        { STR_INIT("Content-Type"), STR_INIT("application/x-protobuf") },
        { STR_INIT("X-Prometheus-Remote-Read-Version"), STR_INIT("0.1.0") },
    };
    size_t n = 0;
    for (; n < ARRAY_LEN(own); n++)
        v[n] = own[n];
    for (size_t i = 0; i < more->n; i++)
        v[n++] = (struct http_header){ more->v[i].key, more->v[i].value };
    return n;
}

/* Sends a request and waits for the body and content type of the response. */
static bool send_request(struct remote_querier *q, struct str request, struct buf *body,
                         struct str *type, struct err *err)
{
    const struct remote_read_config *c = q->o.config;
    struct arena *a = q->base.arena;
    struct pending_request pending = { .arena = a, .url = c->url };
    struct http_header *headers = arena_alloc_array(a, 4 + c->headers.n, sizeof *headers);
    struct http_call call = { .method = STR("POST"),
                              .url = c->url,
                              .headers = headers,
                              .headers_count = add_headers(headers, &c->headers),
                              .body = request,
                              .config = &c->http,
                              .timeout_ms = c->timeout_ms,
                              .response_bytes_max = RESPONSE_BYTES_MAX,
                              .fail_if_truncated = true,
                              .body_into = body,
                              .done = on_response,
                              .arg = &pending };

    struct http_call *const calls[] = { &call };
    if (!http_blocking_run(q->o.http, calls, 1, q->o.stop))
        return err_set(err, ERR_CANCELLED, "the process is shutting down");

    *type = pending.type;
    if (pending.ok)
        return true;
    struct str text = str_trim(buf_view(body));
    *err = pending.err;
    return text.n ? err_set(err, ERR_UNAVAILABLE, "%s: %.*s", pending.err.text,
                            (int)(text.n < ERROR_BYTES_MAX ? text.n : ERROR_BYTES_MAX), text.p)
                  : false;
}

/* Moves the contents of `bytes` to the querier and returns a view of them. */
static struct str retain_body(struct remote_querier *q, struct buf *bytes)
{
    struct response_body *a = ARENA_NEW(q->base.arena, struct response_body);
    *a = (struct response_body){ q->responses, *bytes };
    *bytes = (struct buf){ 0 };
    q->responses = a;
    return buf_view(&a->bytes);
}

static bool decode_response(struct remote_querier *q, const struct read_selector *selector,
                            struct str type, struct buf *body, struct series_set **set,
                            struct err *err)
{
    struct arena *a = q->base.arena;
    struct buf plain = { 0 };

    if (str_starts(type,
                   STR("application/x-streamed-protobuf; proto=prometheus.ChunkedReadResponse")))
        return read_response_frames(a, retain_body(q, body), selector,
                                    q->o.config->chunked_read_limit, set, err);

    if (!str_starts(type, STR("application/x-protobuf")))
        return err_set(err, ERR_INVALID, "unsupported content type: %.*s", STR_ARG(type));
    bool ok = snappy_decode(buf_view(body), RESPONSE_BYTES_MAX, &plain, err) &&
              read_response_samples(a, retain_body(q, &plain), selector, set, err);
    buf_deinit(&plain);
    return ok;
}

/* ---- the querier of one remote ---- */

static bool empty_set_next(struct series_set *set, struct series **s, struct err *err)
{
    (void)set;
    (void)err;
    *s = NULL;
    return true;
}
static const struct series_set_ops empty_set_ops = { .next = empty_set_next };

static bool remote_select(struct querier *base, const struct matchers *ms,
                          const struct select_hints *hints, struct series_set **set,
                          struct err *err)
{
    struct remote_querier *q = container_of(base, struct remote_querier, base);
    struct buf request = { 0 }, packed = { 0 }, body = { 0 };
    struct read_selector selector;
    struct str type = STR_EMPTY;
    int64_t mint = hints && hints->mint > base->mint ? hints->mint : base->mint;
    int64_t maxt = hints && hints->maxt && hints->maxt < base->maxt ? hints->maxt : base->maxt;

    *set = ARENA_NEW(base->arena, struct series_set);
    (*set)->ops = &empty_set_ops;
    if (mint > maxt ||
        !read_selector_prepare(base->arena, q->o.config, q->o.external, ms, &selector))
        return true;

    read_selector_write(&request, &selector, mint, maxt, hints);
    snappy_encode(buf_view(&request), &packed);
    bool ok = send_request(q, buf_view(&packed), &body, &type, err) &&
              decode_response(q, &selector, type, &body, set, err);

    buf_deinit(&request);
    buf_deinit(&packed);
    buf_deinit(&body);
    return ok || err_wrap(err, "remote_read");
}

/* The protocol has no requests for label names or values. */
static bool no_values(struct querier *q, struct str name, const struct matchers *ms, size_t limit,
                      struct strs *out, struct err *err)
{
    (void)q;
    (void)name;
    (void)ms;
    (void)limit;
    (void)err;
    *out = (struct strs){ 0 };
    return true;
}

static bool no_names(struct querier *q, const struct matchers *ms, size_t limit, struct strs *out,
                     struct err *err)
{
    return no_values(q, STR_EMPTY, ms, limit, out, err);
}

static void remote_close(struct querier *base)
{
    struct remote_querier *q = container_of(base, struct remote_querier, base);
    for (struct response_body *a = q->responses; a; a = a->next)
        buf_deinit(&a->bytes);
    if (q->o.closed)
        q->o.closed(q->o.owner);
}

static const struct querier_ops remote_ops = { .select = remote_select,
                                               .label_values = no_values,
                                               .label_names = no_names,
                                               .close = remote_close };

struct querier *remote_querier(struct arena *a, const struct remote_querier_options *o,
                               int64_t mint, int64_t maxt)
{
    struct remote_querier *q = ARENA_NEW(a, struct remote_querier);
    *q = (struct remote_querier){
        .base = { .ops = &remote_ops, .arena = a, .mint = mint, .maxt = maxt }, .o = *o
    };
    return &q->base;
}
