/* Who asks, as a login proxy in front of the server says in a header: --web.user-header. It is believed from the addresses of
 * --web.user-header-from only; who goes past the proxy cannot say that he is somebody else.
 *
 * Thread: any, once it is made. */
#ifndef TOCSIN_IO_HTTP_PROXY_AUTH_H
#define TOCSIN_IO_HTTP_PROXY_AUTH_H

#include "base/err.h"
#include "base/url/ip.h"
#include "io/http/message.h"

#define HTTP_LOGIN_NETWORKS_MAX 32

struct http_login { /* all zero: there is no such proxy */
    struct str header;
    struct ip_prefix from[HTTP_LOGIN_NETWORKS_MAX];
    size_t from_count;
};
/* `from`: addresses or networks, with commas. `header` is borrowed. ERR_INVALID: one cannot be read, or none is named. */
MUST_CHECK bool http_login_init(struct http_login *l, struct str header, struct str from,
                                struct err *err);
struct str http_login_user(const struct http_login *l,
                           const struct http_request *req); /* borrowed; empty: unknown, or
                                                                                            told twice */

#endif
