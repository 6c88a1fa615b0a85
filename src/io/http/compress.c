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
    struct zstd_packer *zstd;
};

static struct compressor compressor_new(enum coding c)
{
    if (c == ZSTD)
        return (struct compressor){ .zstd = zstd_packer_new(LEVEL) };
    return (struct compressor){ .deflater =
                                    deflater_new(c == GZIP ? DEFLATE_GZIP : DEFLATE_ZLIB, LEVEL) };
}

static void compressor_write(struct compressor p, struct str in, bool last, struct buf *out)
{
    if (p.zstd)
        zstd_packer_write(p.zstd, in, last, out);
    else
        deflater_write(p.deflater, in, last, out);
}

static void compressor_free(struct compressor p)
{
    if (p.zstd)
        zstd_packer_free(p.zstd);
    else
        deflater_free(p.deflater);
}

/* Wraps a streamed body. It is allocated in the request's arena. */
struct compressed_body {
    struct compressor packer;
    struct buf plain;
    http_body_pull *pull;
    void *pull_arg;
    void (*pull_end)(void *pull_arg);
};

/* Compresses one slice and returns the result, however small. Filling a whole output chunk could
 * take megabytes of input and would delay the worker's other connections. */
static bool pull_compressed(void *arg, struct buf *out, bool *done)
{
    struct compressed_body *b = arg;
    buf_reset(&b->plain);
    for (size_t before = SIZE_MAX; !*done && b->plain.n < SLICE_BYTES && b->plain.n != before;) {
        before = b->plain.n; /* A producer adds nothing once it considers the chunk full. */
        if (!b->pull(b->pull_arg, &b->plain, done))
            return false;
    }
    compressor_write(b->packer, buf_view(&b->plain), *done, out);
    return true;
}

static void end_compressed(void *arg)
{
    struct compressed_body *b = arg;
    compressor_free(b->packer);
    buf_deinit(&b->plain);
    if (b->pull_end)
        b->pull_end(b->pull_arg);
}

static enum coding choose_coding(struct str accepted)
{
    struct str rest = accepted, one;
    while (str_split(&rest, ',', &one)) {
        struct str name = str_trim(str_sub(one, 0, str_find_byte(one, ';')));
        for (enum coding c = 0; c < CODINGS; c++)
            if (str_eq_nocase(name, codings[c]) &&
                http_accept_encoding_quality(accepted, codings[c]) > 0)
                return c;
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
        struct http_header *h = &res->headers[i];
        if (!str_eq(h->name, STR("Vary")))
            continue;
        struct str own = h->value;
        h->value = value;
        value = own;
    }
    http_response_header(res, STR("Vary"), value);
}

size_t http_response_compress(const struct http_request *req, struct http_response *res)
{
    vary_by_encoding(res);
    enum coding c = choose_coding(http_request_header(req, STR("Accept-Encoding")));
    if (c == CODINGS || !is_compressible(res))
        return 0;

    http_response_header(res, STR("Content-Encoding"), codings[c]);
    struct compressor packer = compressor_new(c);
    if (res->pull) {
        struct compressed_body *b = ARENA_NEW(req->arena, struct compressed_body);
        *b = (struct compressed_body){ packer, { 0 }, res->pull, res->pull_arg, res->pull_end };
        res->pull = pull_compressed;
        res->pull_arg = b;
        res->pull_end = end_compressed;
        return c == ZSTD ? ZSTD_STATE_BYTES : DEFLATE_STATE_BYTES;
    }

    struct buf compressed = { 0 };
    compressor_write(packer, buf_view(&res->body), true, &compressed);
    compressor_free(packer);
    buf_deinit(&res->body);
    res->body = compressed;
    return 0;
}
