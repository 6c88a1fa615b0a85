/* Fuzzes the parsers for request lines and headers: media types, Accept, credentials, query
 * strings, addresses and routes. */
#include "base/url/ip.h"
#include "io/auth/auth.h"
#include "io/auth/oauth.h"
#include "io/http/header.h"
#include "io/http/message.h"
#include "io/http/proxy.h"
#include "io/http/router.h"

#include <stdint.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const struct http_route routes[] = {
    { "GET", "/" },          { "GET", "/a/:x" },       { "POST", "/a/:x/" },
    { "GET", "/a/b/*rest" }, { "DELETE", "/A/:x/:y" }, { "OPTIONS", "/a/b" },
};

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct str text = str_of((const char *)data, size);
    struct arena a;
    struct err err;
    struct http_media_type media;
    struct http_params params;
    struct str user, password, host, port;
    struct ip ip;
    struct ip_prefix prefix;
    struct oauth_token token;
    struct http_route_match m;
    const char *why;
    arena_init(&a, ARENA_NO_LIMIT);
    (void)!http_media_type_parse(&a, text, &media, &err);
    (void)http_accept_quality(text, STR("application/json"));
    (void)http_accept_encoding_quality(text, STR("gzip"));
    if (http_basic_parse(&a, text, &user, &password)) {
        struct buf b = { 0 };
        http_basic_write(&b, user, password);
        ASSERT(http_basic_parse(&a, buf_view(&b), &user, &password));
        buf_deinit(&b);
    }
    http_params_parse(&a, text, &params);
    if (ip_parse(text, &ip)) {
        struct buf b = { 0 };
        struct ip back;
        ip_write(&b, &ip);
        ASSERT(ip_parse(buf_view(&b), &back));
        ASSERT(ip_eq(&ip, &back));
        buf_deinit(&b);
    }
    (void)!ip_prefix_parse(text, &prefix);
    (void)!host_port_split(text, &host, &port, &why);
    (void)http_proxy_wanted(text, STR("a.b.example:80"));
    (void)http_proxy_wanted(STR("10.0.0.0/8,.x,y:1"), text);
    (void)!oauth_parse(&a, 200, STR("application/json"), text, &token, &err);
    (void)!oauth_parse(&a, 400, STR("text/plain"), text, &token, &err);
    struct http_request req = { .method = STR("GET"), .query = STR("q"), .arena = &a };
    struct http_response res = { 0 };
    enum http_route_result r =
        http_route(HTTP_ROUTES(routes), size % 2 ? STR("GET") : STR("POST"), text, &a, &m);
    if (r != HTTP_ROUTE_FOUND)
        http_respond_unrouted(&res, &req, r, &m, STR("/x"));
    buf_deinit(&res.body);
    arena_deinit(&a);
    return 0;
}
