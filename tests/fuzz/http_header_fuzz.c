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
    struct arena arena;
    struct err err;
    struct http_media_type media;
    struct http_params params;
    struct str user, password, host, port;
    struct ip ip;
    struct ip_prefix prefix;
    struct oauth_token token;
    struct http_route_match match;
    const char *why;
    arena_init(&arena, ARENA_NO_LIMIT);

    (void)!http_media_type_parse(&arena, text, &media, &err);
    (void)http_accept_quality(text, STR("application/json"));
    (void)http_accept_encoding_quality(text, STR("gzip"));

    /* Credentials and addresses that parse must parse again after they are written. */
    if (http_basic_parse(&arena, text, &user, &password)) {
        struct buf written = { 0 };
        http_basic_write(&written, user, password);
        ASSERT(http_basic_parse(&arena, buf_view(&written), &user, &password));
        buf_deinit(&written);
    }
    http_params_parse(&arena, text, &params);
    if (ip_parse(text, &ip)) {
        struct buf written = { 0 };
        struct ip back;
        ip_write(&written, &ip);
        ASSERT(ip_parse(buf_view(&written), &back));
        ASSERT(ip_eq(&ip, &back));
        buf_deinit(&written);
    }

    /* The remaining functions only have to survive the input. */
    (void)!ip_prefix_parse(text, &prefix);
    (void)!host_port_split(text, &host, &port, &why);
    (void)http_proxy_wanted(text, STR("a.b.example:80"));
    (void)http_proxy_wanted(STR("10.0.0.0/8,.x,y:1"), text);
    (void)!oauth_parse(&arena, 200, STR("application/json"), text, &token, &err);
    (void)!oauth_parse(&arena, 400, STR("text/plain"), text, &token, &err);
    struct http_request request = { .method = STR("GET"), .query = STR("q"), .arena = &arena };
    struct http_response response = { 0 };
    enum http_route_result result =
        http_route(HTTP_ROUTES(routes), size % 2 ? STR("GET") : STR("POST"), text, &arena, &match);
    if (result != HTTP_ROUTE_FOUND)
        http_respond_unrouted(&response, &request, result, &match, STR("/x"));
    buf_deinit(&response.body);
    arena_deinit(&arena);
    return 0;
}
