/* Level 1 throughout: JSON that says the same words a thousand times shrinks to a tenth with the least of efforts. */
#include "io/http/compress.h"

#include "base/wire/gzip.h"
#include "base/wire/zstd.h"
#include "io/http/header.h"

enum {
    LEVEL = 1,
    SLICE_BYTES = 64 * 1024, /* of the plain body, packed at a time */
};

enum coding { GZIP, DEFLATE, ZSTD, CODINGS };

static const struct str codings[CODINGS] = { STR_INIT("gzip"), STR_INIT("deflate"),
                                             STR_INIT("zstd") };

struct packer { /* one of the two */
    struct deflater *deflater;
    struct zstd_packer *zstd;
};

static struct packer packer_new(enum coding c)
{
    if (c == ZSTD)
        return (struct packer){ .zstd = zstd_packer_new(LEVEL) };
    return (struct packer){ .deflater =
                                deflater_new(c == GZIP ? DEFLATE_GZIP : DEFLATE_ZLIB, LEVEL) };
}

static void packer_write(struct packer p, struct str in, bool last, struct buf *out)
{
    if (p.zstd)
        zstd_packer_write(p.zstd, in, last, out);
    else
        deflater_write(p.deflater, in, last, out);
}

static void packer_free(struct packer p)
{
    if (p.zstd)
        zstd_packer_free(p.zstd);
    else
        deflater_free(p.deflater);
}

/* A pulled body on its way; in the arena of the request. */
struct packed_body {
    struct packer packer;
    struct buf plain;
    http_body_pull *pull;
    void *pull_arg;
    void (*pull_end)(void *pull_arg);
};

/* Each slice comes out, however small it has become: the connections of a worker take turns, and one that had to fill its piece
 * with what shrinks to a hundredth would keep the others waiting for megabytes of work. */
static bool pull_packed(void *arg, struct buf *out, bool *done)
{
    struct packed_body *b = arg;
    buf_reset(&b->plain);
    for (size_t before = SIZE_MAX; !*done && b->plain.n < SLICE_BYTES && b->plain.n != before;) {
        before = b->plain.n; /* who thinks that a piece is full adds nothing to it */
        if (!b->pull(b->pull_arg, &b->plain, done))
            return false;
    }
    packer_write(b->packer, buf_view(&b->plain), *done, out);
    return true;
}

static void end_packed(void *arg)
{
    struct packed_body *b = arg;
    packer_free(b->packer);
    buf_deinit(&b->plain);
    if (b->pull_end)
        b->pull_end(b->pull_arg);
}

static enum coding choose(struct str accepted)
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

static bool may_shrink(const struct http_response *res)
{
    for (size_t i = 0; i < res->headers_count; i++)
        if (str_eq_nocase(res->headers[i].name, STR("Content-Encoding")) ||
            (str_eq_nocase(res->headers[i].name, STR("Content-Type")) &&
             str_starts(res->headers[i].value, STR("text/event-stream"))))
            return false;
    return res->pull || res->body.n;
}

/* Before the handler's own Vary: clients that look at one of them look at the last, as upstream writes them. */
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

void http_response_compress(const struct http_request *req, struct http_response *res)
{
    vary_by_encoding(res);
    enum coding c = choose(http_request_header(req, STR("Accept-Encoding")));
    if (c == CODINGS || !may_shrink(res))
        return;
    http_response_header(res, STR("Content-Encoding"), codings[c]);
    struct packer packer = packer_new(c);
    if (res->pull) {
        struct packed_body *b = ARENA_NEW(req->arena, struct packed_body);
        *b = (struct packed_body){ packer, { 0 }, res->pull, res->pull_arg, res->pull_end };
        res->pull = pull_packed;
        res->pull_arg = b;
        res->pull_end = end_packed;
        return;
    }
    struct buf packed = { 0 };
    packer_write(packer, buf_view(&res->body), true, &packed);
    packer_free(packer);
    buf_deinit(&res->body);
    res->body = packed;
}
