/* A minimal HTTP/1.1 client with one keep-alive connection and one request at a time. It suits
 * callers that repeatedly request the same server and need no proxy, TLS, credentials or redirects,
 * and it uses a third of the CPU time of http_client.h.
 *
 * After KEEPALIVE_STALE the caller should repeat the request. After KEEPALIVE_UNREACHABLE it should
 * use http_client.h, which may find another route and produces Go's error texts. All functions and
 * callbacks run on the thread of the event loop. */
#ifndef TOCSIN_IO_HTTP_CLIENT_KEEPALIVE_CLIENT_H
#define TOCSIN_IO_HTTP_CLIENT_KEEPALIVE_CLIENT_H

#include "base/err.h"
#include "io/http/client_config.h"
#include "io/http/message.h"
#include "io/http/response_parser.h"
#include "io/net/addr.h"
#include "io/os/loop.h"

enum keepalive_result {
    KEEPALIVE_OK,
    KEEPALIVE_STALE,       /* A reused connection closed without any response. */
    KEEPALIVE_UNREACHABLE, /* Connecting failed, so nothing was sent. */
    KEEPALIVE_FAILED,      /* The response was incomplete, malformed or too slow. */
};
struct keepalive_client;
struct keepalive_client_events {
    /* Receives each chunk of the body. Returning false gives KEEPALIVE_FAILED with ERR_CANCELLED.
     */
    bool (*on_body_chunk)(void *arg, struct str bytes);
    void (*done)(void *arg, enum keepalive_result end, const struct http_response_parser *response,
                 const struct err *why);
};

/* Creates a client without connecting. It copies *to and borrows events. */
struct keepalive_client *keepalive_client_new(struct loop *loop, const struct addr *to,
                                              const struct keepalive_client_events *events,
                                              void *arg);

/* Returns whether this client can send such a request. The URL must be http:// and need no
 * escaping, and the configuration must have no credentials, extra headers or proxy. */
bool keepalive_client_supports(struct str url, const struct http_client_config *config);

/* Returns the host of a supported URL, including any port. */
struct str keepalive_client_host(struct str url);

/* Replaces the contents of out with the request line, a Host header, the given headers and the
 * empty line. The headers must be valid. */
void keepalive_client_write_headers(struct buf *out, struct str method, struct str url,
                                    const struct http_header *headers, size_t count);

/* Returns whether there is a connection. If not, the next request opens one. */
bool keepalive_client_is_open(const struct keepalive_client *client);

/* Sends a complete request of at most 64 MiB, which is copied. No callback runs before this
 * function returns. */
void keepalive_client_send(struct keepalive_client *client, struct str request, int64_t timeout_ms);

/* Frees the client and cancels any request without a callback. May be called from done. Accepts
 * NULL. */
void keepalive_client_free(struct keepalive_client *client);

#endif
