/* Serves the embedded web UI. Asset names contain a content hash, so browsers may cache them for a
 * year. The HTML document is revalidated on every request. */
#include "api/web/web_ui.h"

#include "base/wire/gzip.h"
#include "io/http/header.h"
#include "io/http/router.h"

/* Alerts contain untrusted text, so the policy allows only tocsin's own scripts and styles, and
 * forbids requests to other hosts and framing. */
#define CONTENT_SECURITY_POLICY                                                                    \
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src "  \
    "'self'; base-uri 'none'; "                                                                    \
    "form-action 'none'; frame-ancestors 'none'"

static const struct page_asset *find_asset(struct str name)
{
    for (size_t i = 0; i < page_assets_count; i++)
        if (str_eq(str_c(page_assets[i].name), name))
            return &page_assets[i];
    return NULL;
}

static void write_body(const struct http_request *req, struct http_response *res,
                       const struct page_asset *asset)
{
    struct str compressed = str_of((const char *)asset->packed, asset->packed_bytes);
    struct err err = { 0 };

    http_response_header(res, STR("Vary"), STR("Accept-Encoding"));
    if (http_accept_encoding_quality(http_request_header(req, STR("Accept-Encoding")),
                                     STR("gzip")) > 0) {
        http_response_header(res, STR("Content-Encoding"), STR("gzip"));
        buf_str(&res->body, compressed);
    } else if (!gzip_decode(compressed, asset->bytes, &res->body, &err)) {
        http_respond_error(res, 500, err_text(&err));
    }
}

static void serve_asset(const struct http_request *req, struct http_response *res,
                        const struct page_asset *asset, struct str cache_control)
{
    res->status = 200;
    http_response_set_header(res, STR("Content-Type"), str_c(asset->content_type));
    http_response_set_header(res, STR("Cache-Control"), cache_control);
    http_response_header(res, STR("ETag"), str_c(asset->etag));
    http_response_header(res, STR("X-Content-Type-Options"), STR("nosniff"));
    http_response_header(res, STR("Referrer-Policy"), STR("no-referrer"));
    http_response_header(res, STR("Content-Security-Policy"), STR(CONTENT_SECURITY_POLICY));

    if (str_eq(http_request_header(req, STR("If-None-Match")), str_c(asset->etag)))
        res->status = 304;
    else
        write_body(req, res, asset);
}

bool web_ui_serve_document(const struct http_request *req, struct http_response *res)
{
    const struct page_asset *asset = find_asset(STR("index.html"));
    if (asset)
        serve_asset(req, res, asset, STR("no-cache"));
    return asset != NULL;
}

void web_ui_serve_asset(const struct http_request *req, struct http_response *res, struct str name)
{
    const struct page_asset *asset = find_asset(name);
    if (asset)
        serve_asset(req, res, asset, STR("public, max-age=31536000, immutable"));
    else
        http_respond_not_found(res);
}
