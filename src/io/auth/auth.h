/* HTTP basic authentication and AWS Signature Version 4. These functions do no I/O and may be
 * called on any thread. */
#ifndef TOCSIN_IO_AUTH_AUTH_H
#define TOCSIN_IO_AUTH_AUTH_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/clock.h"
#include "base/str.h"
#include "base/url/url.h"
#include "io/http/message.h"

#include <stdbool.h>
#include <stddef.h>

/* Appends "Basic " and the base64 encoding of user:password. */
void http_basic_write(struct buf *out, struct str user, struct str password);

/* Parses an Authorization value like Go's Request.BasicAuth, into strings in the arena. Returns
 * false if it is not valid basic authentication. */
MUST_CHECK bool http_basic_parse(struct arena *arena, struct str value, struct str *user,
                                 struct str *password);

struct sigv4_credentials {
    struct str access_key, secret_key;
    struct str session_token; /* empty: none */
};
struct sigv4_request {
    struct str method;
    const struct http_url *url;
    const struct http_header *headers; /* those to be signed besides Host and the x-amz ones */
    size_t headers_count;
    struct str body;
    struct str body_sha256; /* in hex; empty: it is computed */
    struct str region, service;
    struct wire_time now;
};
#define SIGV4_HEADERS_MAX 4

/* Writes the signature headers to out, which must have room for SIGV4_HEADERS_MAX, and returns
 * their number. They are X-Amz-Date, X-Amz-Content-Sha256 (for S3), X-Amz-Security-Token (with a
 * session token) and Authorization. Strings are allocated in the arena. */
size_t sigv4_sign(struct arena *arena, const struct sigv4_request *req,
                  const struct sigv4_credentials *cred, struct http_header *out);

#endif
