/* Access control for the HTTP server: authentication, the rate limit and the extra response
 * headers of the web configuration. struct http_auth is an immutable, reference-counted snapshot of
 * those settings. The functions may be called on any thread.
 *
 * Passwords are checked against bcrypt hashes. Up to HTTP_AUTH_CACHE_MAX successful checks are
 * cached as salted hashes. An unknown user also costs one check. Checks run one at a time on a
 * dedicated thread, so that neither a brute-force attack nor a high cost factor delays other
 * connections. Client addresses are served round robin. At most HTTP_AUTH_QUEUE_MAX requests wait
 * for a check, and one address may use a quarter of the queue; further requests get status 503.
 *
 * If the policy enables roles, tokens, client certificates and proxy headers also authenticate a
 * client (io/http/access.h).
 *
 * Failed authentication gets status 401 with a WWW-Authenticate header. A request above the rate
 * limit gets 429. If the configuration file has become invalid, every request gets 500. */
#ifndef TOCSIN_IO_HTTP_SERVER_BASIC_AUTH_H
#define TOCSIN_IO_HTTP_SERVER_BASIC_AUTH_H

#include "base/str.h"
#include "io/http/access.h"
#include "io/http/message.h"

#include <stddef.h>
#include <stdint.h>

#define HTTP_AUTH_CACHE_MAX 100
#define HTTP_AUTH_QUEUE_MAX 64

struct http_auth;

struct http_auth_user {
    struct str name, hash; /* "$2y$10$..." */
};
struct http_auth_spec { /* The settings from which a snapshot is built. */
    const struct http_auth_user *users;
    size_t users_count;
    const struct http_header *headers; /* added to every response */
    size_t headers_count;
    int64_t rate_interval_ns; /* 0: no rate limit */
    uint64_t rate_burst;
    struct access_policy policy;
    struct str broken; /* If this error text is not empty, every request gets status 500. */
};

/* Creates a snapshot with one reference. It copies everything in spec. */
struct http_auth *http_auth_new(const struct http_auth_spec *spec);

/* Adds a reference and returns the snapshot. */
struct http_auth *http_auth_retain(struct http_auth *auth);

/* Drops a reference and frees the snapshot with the last one. Accepts NULL. */
void http_auth_release(struct http_auth *auth);

/* Returns the access policy, which lives as long as the snapshot. */
const struct access_policy *http_auth_policy(const struct http_auth *auth);

#endif
