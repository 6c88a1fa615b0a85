/* Reads the user name that an authenticating reverse proxy sends in the header named by
 * --web.user-header. The header is accepted only from the trusted proxy networks, so a client that
 * bypasses the proxy cannot impersonate a user. Once initialized, the struct may be read on any
 * thread. */
#ifndef TOCSIN_IO_HTTP_PROXY_AUTH_H
#define TOCSIN_IO_HTTP_PROXY_AUTH_H

#include "base/err.h"
#include "base/url/ip.h"
#include "io/http/message.h"

#define PROXY_AUTH_NETWORKS_MAX 32

struct proxy_auth { /* A zeroed struct disables proxy authentication. */
    struct str header;
    struct ip_prefix from[PROXY_AUTH_NETWORKS_MAX];
    size_t from_count;
};

/* Initializes *auth. from is a comma-separated list of addresses or networks, and header is
 * borrowed. Fails if an entry is invalid, if there are too many, or if only one of header and from
 * is given. */
MUST_CHECK bool proxy_auth_init(struct proxy_auth *auth, struct str header, struct str from,
                                struct err *err);

/* Returns the user name, which lives as long as the request. It is empty if the peer is not trusted
 * or the header is missing, repeated or too long. */
struct str proxy_auth_user(const struct proxy_auth *auth, const struct http_request *req);

#endif
