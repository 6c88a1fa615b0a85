/* Implements the querier interface with one remote read request per select. */
#include "remote/querier_io.h"

#include "base/minmax.h"
#include "base/url/url.h"
#include "base/wire/snappy.h"
#include "base/wire/varint.h"
#include "io/http_client/http_blocking.h"
#include "remote/read/client_int.h"
#include "resource/query_account.h"
#include "resource/query_context.h"

/* Applies before and after decompression. */
#define RESPONSE_BYTES_MAX ((size_t)1 << 30)
#define ERROR_BYTES_MAX    1024

/* The densest element of a Snappy block copies 64 bytes and takes 3. */
#define SNAPPY_EXPANSION_MAX 22

/* The request of one select, and its result. */
struct remote_request {
    struct series_set base;
    struct remote_querier *querier;
    struct remote_request *next; /* The previous request of the querier. */
    struct read_selector selector;
    struct http_call call;

    /* Samples are decoded from the body on demand, so it lives until the querier is closed. */
    struct buf body;
    struct str type;
    bool ok, was_awaited;
    struct err err;
    struct series_set *series; /* The decoded response, if ok and was_awaited are set. */
};
struct remote_querier {
    struct querier base;
    struct remote_querier_options options;
    struct remote_batch *batch;
    struct remote_request *requests;
    struct query_charge charge; /* For the bodies of the requests. */
};

/* ---- one request ---- */

static bool on_body_chunk(void *arg, struct str bytes)
{
    struct remote_request *request = arg;
    if (request->body.n + bytes.n > RESPONSE_BYTES_MAX)
        return err_set(&request->err, ERR_LIMIT, "body size limit exceeded");
    if (!query_charge_add(&request->querier->charge, bytes.n, &request->err))
        return false;
    buf_str(&request->body, bytes);
    return true;
}

static void on_response(void *arg, const struct http_result *result)
{
    struct remote_request *request = arg;
    struct arena *arena = request->querier->base.arena;
    request->type = arena_str(
        arena, http_header_get(result->headers, result->headers_count, STR("Content-Type")));
    request->ok = result->arrived && result->status / 100 == 2;
    if (!result->arrived && request->err.code == ERR_NONE)
        request->err = result->err;
    request->err.code = request->ok ? ERR_NONE : ERR_UNAVAILABLE;
    if (!result->arrived || request->ok)
        return;

    struct http_url url;
    struct buf shown = { 0 };
    if (http_url_parse(arena, request->querier->options.config->url, &url, &request->err))
        http_url_write_redacted(&shown, &url);
    err_set(&request->err, ERR_UNAVAILABLE, "remote server %.*s returned http status %.*s",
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

/* Adds the request to the batch of its querier. The body must be in the querier's arena. */
static void queue_request(struct remote_request *request, struct str body)
{
    const struct remote_read_config *config = request->querier->options.config;
    struct remote_batch *batch = request->querier->batch;
    struct arena *arena = request->querier->base.arena;
    struct http_header *headers =
        arena_alloc_array(arena, ARRAY_LEN(protocol_headers) + config->headers.n, sizeof *headers);
    request->call = (struct http_call){ .method = STR("POST"),
                                        .url = config->url,
                                        .headers = headers,
                                        .headers_count = add_headers(headers, &config->headers),
                                        .body = body,
                                        .config = &config->http,
                                        .timeout_ms = config->timeout_ms,
                                        /* The client masks credentials in this buffer. */
                                        .body_into = &request->body,
                                        .on_body_chunk = on_body_chunk,
                                        .done = on_response,
                                        .arg = request };
    ARENA_RESERVE(arena, batch->calls, batch->capacity, batch->n + 1);
    batch->calls[batch->n++] = &request->call;
}

/* Replaces the body with its decompressed form. */
static bool decompress_body(struct remote_request *request, struct err *err)
{
    struct query_charge *charge = &request->querier->charge;
    struct buf compressed = request->body;

    /* A corrupt header is a failure of the endpoint, and must not fail the query as too large. */
    uint64_t plain_bytes;
    if (uvarint_read(buf_view(&compressed), &plain_bytes) == 0 ||
        plain_bytes > (uint64_t)compressed.n * SNAPPY_EXPANSION_MAX)
        return err_set(err, ERR_INVALID, "snappy: corrupt input");
    if (!query_charge_add(charge, (size_t)plain_bytes, err))
        return false;

    request->body = (struct buf){ 0 };
    const bool ok = snappy_decode(buf_view(&compressed), RESPONSE_BYTES_MAX, &request->body, err);
    query_charge_remove(charge, compressed.n);
    buf_deinit(&compressed);
    return ok;
}

/* Sets request->series from a call that has ended or was interrupted. */
static bool decode_response(struct remote_request *request, struct err *err)
{
    struct arena *arena = request->querier->base.arena;
    if (!request->ok && (request->err.code == ERR_NONE || query_context_is_done()))
        return query_context_interrupted(err);
    if (!request->ok) {
        const struct str text = str_trim(buf_view(&request->body));
        if (text.n == 0)
            return err_copy(err, &request->err);
        return err_set(err, ERR_UNAVAILABLE, "%s: %.*s", request->err.text,
                       (int)min_size(text.n, ERROR_BYTES_MAX), text.p);
    }

    if (str_starts(request->type,
                   STR("application/x-streamed-protobuf; proto=prometheus.ChunkedReadResponse")))
        return read_response_frames(arena, buf_view(&request->body), &request->selector,
                                    request->querier->options.config->chunked_read_limit,
                                    &request->series, err);
    if (!str_starts(request->type, STR("application/x-protobuf")))
        return err_set(err, ERR_INVALID, "unsupported content type: %.*s", STR_ARG(request->type));

    return decompress_body(request, err) &&
           read_response_samples(arena, buf_view(&request->body), &request->selector,
                                 &request->series, err);
}

/* Sends the batch of the request and decodes its response, unless that has been done. */
static bool await_response(struct remote_request *request, struct err *err)
{
    const struct remote_querier *querier = request->querier;
    if (!request->was_awaited) {
        struct err failure = { 0 };
        if (querier->batch->n > 0)
            http_blocking_run(querier->options.http, querier->batch->calls, querier->batch->n,
                              querier->options.stop);
        querier->batch->n = 0;
        request->was_awaited = true;
        request->ok = decode_response(request, &failure) || err_wrap(&failure, "remote_read");
        request->err = failure;
    }
    return request->ok || err_copy(err, &request->err);
}

static bool request_next(struct series_set *set, struct series **series, struct err *err)
{
    struct remote_request *request = container_of(set, struct remote_request, base);
    *series = NULL;
    if (!await_response(request, err))
        return false;
    request->series->may_reuse = set->may_reuse;
    return series_set_next(request->series, series, err);
}
static const struct series_set_ops request_set_ops = { .next = request_next };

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
    struct buf message = { 0 }, packed = { 0 };
    struct read_selector selector;
    int64_t mint = hints && hints->mint > base->mint ? hints->mint : base->mint;
    int64_t maxt = hints && hints->maxt && hints->maxt < base->maxt ? hints->maxt : base->maxt;

    /* The result is empty if the endpoint is not queried. */
    *set = ARENA_NEW(base->arena, struct series_set);
    (*set)->ops = &empty_set_ops;
    if (mint > maxt || !read_selector_prepare(base->arena, querier->options.config,
                                              querier->options.external, matchers, &selector))
        return true;

    struct remote_request *request = ARENA_NEW(base->arena, struct remote_request);
    *request = (struct remote_request){ .base.ops = &request_set_ops,
                                        .querier = querier,
                                        .next = querier->requests,
                                        .selector = selector };
    querier->requests = request;
    *set = &request->base;

    read_selector_write(&message, &selector, mint, maxt, hints);
    snappy_encode(buf_view(&message), &packed);
    buf_deinit(&message);
    queue_request(request, arena_str_take(base->arena, &packed));
    return querier->options.batch || await_response(request, err);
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
    for (struct remote_request *request = querier->requests; request; request = request->next)
        buf_deinit(&request->body);
    query_charge_remove(&querier->charge, querier->charge.bytes);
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
        .options = *options,
        .charge.arena = arena,
        .batch = options->batch ? options->batch : ARENA_NEW(arena, struct remote_batch)
    };
    return &querier->base;
}
