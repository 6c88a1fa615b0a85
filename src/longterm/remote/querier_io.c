/* Implements the querier interface with one blocking remote read request per select. */
#include "longterm/remote/querier_io.h"

#include "base/minmax.h"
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
    struct remote_querier_options options;
    struct response_body *responses;
};

/* ---- one request ---- */

struct pending_request {
    struct arena *arena;
    struct str url, type;
    bool ok;
    struct err err;
};

static void on_response(void *arg, const struct http_result *result)
{
    struct pending_request *pending = arg;
    pending->type =
        arena_str(pending->arena,
                  http_header_get(result->headers, result->headers_count, STR("Content-Type")));
    pending->ok = result->arrived && result->status / 100 == 2;
    if (!result->arrived)
        pending->err = result->err;
    pending->err.code = pending->ok ? ERR_NONE : ERR_UNAVAILABLE;
    if (!result->arrived || pending->ok)
        return;

    struct http_url url;
    struct buf shown = { 0 };
    if (http_url_parse(pending->arena, pending->url, &url, &pending->err))
        http_url_write_redacted(&shown, &url);
    err_set(&pending->err, ERR_UNAVAILABLE, "remote server %.*s returned http status %.*s",
            STR_ARG(buf_view(&shown)), STR_ARG(result->status_text));
    buf_deinit(&shown);
}

static const struct http_header protocol_headers[] = {
    { STR_INIT("Content-Encoding"), STR_INIT("snappy") },
    { STR_INIT("Accept-Encoding"), STR_INIT("snappy") },
    { STR_INIT("Content-Type"), STR_INIT("application/x-protobuf") },
    { STR_INIT("X-Prometheus-Remote-Read-Version"), STR_INIT("0.1.0") },
};

static size_t add_headers(struct http_header *headers, const struct str_map *configured)
{
    size_t n = 0;
    for (; n < ARRAY_LEN(protocol_headers); n++)
        headers[n] = protocol_headers[n];
    for (size_t i = 0; i < configured->n; i++)
        headers[n++] = (struct http_header){ configured->v[i].key, configured->v[i].value };
    return n;
}

/* Sends a request and waits for the body and content type of the response. */
static bool send_request(struct remote_querier *querier, struct str request, struct buf *body,
                         struct str *type, struct err *err)
{
    const struct remote_read_config *config = querier->options.config;
    struct arena *arena = querier->base.arena;
    struct pending_request pending = { .arena = arena, .url = config->url };
    struct http_header *headers =
        arena_alloc_array(arena, ARRAY_LEN(protocol_headers) + config->headers.n, sizeof *headers);
    struct http_call call = { .method = STR("POST"),
                              .url = config->url,
                              .headers = headers,
                              .headers_count = add_headers(headers, &config->headers),
                              .body = request,
                              .config = &config->http,
                              .timeout_ms = config->timeout_ms,
                              .response_bytes_max = RESPONSE_BYTES_MAX,
                              .fail_if_truncated = true,
                              .body_into = body,
                              .done = on_response,
                              .arg = &pending };

    struct http_call *const calls[] = { &call };
    if (!http_blocking_run(querier->options.http, calls, 1, querier->options.stop))
        return err_set(err, ERR_CANCELLED, "the process is shutting down");

    *type = pending.type;
    if (pending.ok)
        return true;
    struct str text = str_trim(buf_view(body));
    *err = pending.err;
    if (text.n == 0)
        return false;
    return err_set(err, ERR_UNAVAILABLE, "%s: %.*s", pending.err.text,
                   (int)(min_size(text.n, ERROR_BYTES_MAX)), text.p);
}

/* Moves the contents of `bytes` to the querier and returns a view of them. */
static struct str retain_body(struct remote_querier *querier, struct buf *bytes)
{
    struct response_body *body = ARENA_NEW(querier->base.arena, struct response_body);
    *body = (struct response_body){ querier->responses, *bytes };
    *bytes = (struct buf){ 0 };
    querier->responses = body;
    return buf_view(&body->bytes);
}

static bool decode_response(struct remote_querier *querier, const struct read_selector *selector,
                            struct str type, struct buf *body, struct series_set **set,
                            struct err *err)
{
    struct arena *arena = querier->base.arena;
    struct buf plain = { 0 };

    if (str_starts(type,
                   STR("application/x-streamed-protobuf; proto=prometheus.ChunkedReadResponse")))
        return read_response_frames(arena, retain_body(querier, body), selector,
                                    querier->options.config->chunked_read_limit, set, err);

    if (!str_starts(type, STR("application/x-protobuf")))
        return err_set(err, ERR_INVALID, "unsupported content type: %.*s", STR_ARG(type));
    bool ok = snappy_decode(buf_view(body), RESPONSE_BYTES_MAX, &plain, err) &&
              read_response_samples(arena, retain_body(querier, &plain), selector, set, err);
    buf_deinit(&plain);
    return ok;
}

/* ---- the querier of one remote ---- */

static bool empty_set_next(struct series_set *set, struct series **series, struct err *err)
{
    (void)set;
    (void)err;
    *series = NULL;
    return true;
}
static const struct series_set_ops empty_set_ops = { .next = empty_set_next };

static bool remote_select(struct querier *base, const struct matchers *matchers,
                          const struct select_hints *hints, struct series_set **set,
                          struct err *err)
{
    struct remote_querier *querier = container_of(base, struct remote_querier, base);
    struct buf request = { 0 }, packed = { 0 }, body = { 0 };
    struct read_selector selector;
    struct str type = STR_EMPTY;
    int64_t mint = hints && hints->mint > base->mint ? hints->mint : base->mint;
    int64_t maxt = hints && hints->maxt && hints->maxt < base->maxt ? hints->maxt : base->maxt;

    /* The result is empty if the endpoint is not queried. */
    *set = ARENA_NEW(base->arena, struct series_set);
    (*set)->ops = &empty_set_ops;
    if (mint > maxt || !read_selector_prepare(base->arena, querier->options.config,
                                              querier->options.external, matchers, &selector))
        return true;

    read_selector_write(&request, &selector, mint, maxt, hints);
    snappy_encode(buf_view(&request), &packed);
    bool ok = send_request(querier, buf_view(&packed), &body, &type, err) &&
              decode_response(querier, &selector, type, &body, set, err);

    buf_deinit(&request);
    buf_deinit(&packed);
    buf_deinit(&body);
    return ok || err_wrap(err, "remote_read");
}

/* The protocol has no requests for label names or values. */
static bool no_values(struct querier *querier, struct str name, const struct matchers *matchers,
                      size_t limit, struct strs *out, struct err *err)
{
    (void)querier;
    (void)name;
    (void)matchers;
    (void)limit;
    (void)err;
    *out = (struct strs){ 0 };
    return true;
}

static bool no_names(struct querier *querier, const struct matchers *matchers, size_t limit,
                     struct strs *out, struct err *err)
{
    return no_values(querier, STR_EMPTY, matchers, limit, out, err);
}

static void remote_close(struct querier *base)
{
    struct remote_querier *querier = container_of(base, struct remote_querier, base);
    for (struct response_body *body = querier->responses; body; body = body->next)
        buf_deinit(&body->bytes);
    if (querier->options.closed)
        querier->options.closed(querier->options.owner);
}

static const struct querier_ops remote_ops = { .select = remote_select,
                                               .label_values = no_values,
                                               .label_names = no_names,
                                               .close = remote_close };

struct querier *remote_querier(struct arena *arena, const struct remote_querier_options *options,
                               int64_t mint, int64_t maxt)
{
    struct remote_querier *querier = ARENA_NEW(arena, struct remote_querier);
    *querier = (struct remote_querier){
        .base = { .ops = &remote_ops, .arena = arena, .mint = mint, .maxt = maxt },
        .options = *options
    };
    return &querier->base;
}
