/* Response compression. All codings use level 1, which already shrinks repetitive JSON to a tenth
 * at the lowest CPU cost. */
#include "io/http/compress.h"

#include "base/wire/gzip.h"
#include "base/wire/zstd.h"
#include "io/http/header.h"

enum {
    LEVEL = 1,
    SLICE_BYTES = 64 * 1024, /* Uncompressed bytes processed per call. */
    DEFLATE_STATE_BYTES = 320 * 1024,
    ZSTD_STATE_BYTES = 1024 * 1024,
};

enum coding { GZIP, DEFLATE, ZSTD, CODINGS };

static const struct str codings[CODINGS] = { STR_INIT("gzip"), STR_INIT("deflate"),
                                             STR_INIT("zstd") };

struct compressor { /* Exactly one member is set. */
    struct deflater *deflater;
    struct zstd_compressor *zstd;
};

static struct compressor compressor_new(enum coding coding)
{
    if (coding == ZSTD)
        return (struct compressor){ .zstd = zstd_compressor_new(LEVEL) };
    return (struct compressor){ .deflater = deflater_new(
                                    coding == GZIP ? DEFLATE_GZIP : DEFLATE_ZLIB, LEVEL) };
}

static void compressor_write(struct compressor compressor, struct str in, bool last,
                             struct buf *out)
{
    if (compressor.zstd)
        zstd_compressor_write(compressor.zstd, in, last, out);
    else
        deflater_write(compressor.deflater, in, last, out);
}

static void compressor_free(struct compressor compressor)
{
    if (compressor.zstd)
        zstd_compressor_free(compressor.zstd);
    else
        deflater_free(compressor.deflater);
}

/* Wraps a streamed body. It is allocated in the request's arena. */
struct compressed_body {
    struct compressor compressor;
    struct buf plain;
    http_body_pull *pull;
    void *pull_arg;
    void (*pull_end)(void *pull_arg);
};

/* Compresses one slice and returns the result, however small. Filling a whole output chunk could
 * take megabytes of input and would delay the worker's other connections. */
static bool pull_compressed(void *arg, struct buf *out, bool *done)
{
    struct compressed_body *body = arg;
    buf_reset(&body->plain);
    while (!*done && body->plain.n < SLICE_BYTES) {
        const size_t before = body->plain.n;
        if (!body->pull(body->pull_arg, &body->plain, done))
            return false;
        if (body->plain.n == before)
            break; /* A producer adds nothing once it considers the chunk full. */
    }
    compressor_write(body->compressor, buf_view(&body->plain), *done, out);
    return true;
}

static void end_compressed(void *arg)
{
    struct compressed_body *body = arg;
    compressor_free(body->compressor);
    buf_deinit(&body->plain);
    if (body->pull_end)
        body->pull_end(body->pull_arg);
}

/* Returns the first supported coding of an Accept-Encoding header, or CODINGS if there is none. */
static enum coding choose_coding(struct str accepted)
{
    struct str rest = accepted, item;
    while (str_split(&rest, ',', &item)) {
        struct str name = str_trim(str_sub(item, 0, str_find_byte(item, ';')));
        for (enum coding coding = 0; coding < CODINGS; coding++)
            if (str_eq_nocase(name, codings[coding]) &&
                http_accept_encoding_quality(accepted, codings[coding]) > 0)
                return coding;
    }
    return CODINGS;
}

static bool is_compressible(const struct http_response *res)
{
    for (size_t i = 0; i < res->headers_count; i++)
        if (str_eq_nocase(res->headers[i].name, STR("Content-Encoding")) ||
            (str_eq_nocase(res->headers[i].name, STR("Content-Type")) &&
             str_starts(res->headers[i].value, STR("text/event-stream"))))
            return false;
    return res->pull || res->body.n;
}

/* Inserts Vary: Accept-Encoding before the handler's Vary headers. Some clients read only the last
 * one, so the order matches upstream. */
static void vary_by_encoding(struct http_response *res)
{
    struct str value = STR("Accept-Encoding");
    for (size_t i = 0; i < res->headers_count; i++) {
        struct http_header *header = &res->headers[i];
        if (!str_eq(header->name, STR("Vary")))
            continue;
        struct str displaced = header->value;
        header->value = value;
        value = displaced;
    }
    http_response_header(res, STR("Vary"), value);
}

size_t http_response_compress(const struct http_request *req, struct http_response *res)
{
    vary_by_encoding(res);
    enum coding coding = choose_coding(http_request_header(req, STR("Accept-Encoding")));
    if (coding == CODINGS || !is_compressible(res))
        return 0;

    http_response_header(res, STR("Content-Encoding"), codings[coding]);
    struct compressor compressor = compressor_new(coding);
    if (res->pull) {
        struct compressed_body *body = ARENA_NEW(req->arena, struct compressed_body);
        *body = (struct compressed_body){ .compressor = compressor,
                                          .pull = res->pull,
                                          .pull_arg = res->pull_arg,
                                          .pull_end = res->pull_end };
        res->pull = pull_compressed;
        res->pull_arg = body;
        res->pull_end = end_compressed;
        return coding == ZSTD ? ZSTD_STATE_BYTES : DEFLATE_STATE_BYTES;
    }

    struct buf compressed = { 0 };
    compressor_write(compressor, buf_view(&res->body), /*last=*/true, &compressed);
    compressor_free(compressor);
    buf_deinit(&res->body);
    res->body = compressed;
    return 0;
}
