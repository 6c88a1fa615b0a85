/* The HTTP server. Any number of listeners share one pool of libmicrohttpd epoll threads. A request
 * together with its response is called an exchange.
 *
 * The `admit` callback authorizes and classifies a request when its headers arrive. Once the body
 * has arrived too, the handler runs on a thread of that class, and so does the producer of a
 * streamed response. Only a critical request with a body below 256 KiB is handled on the pool
 * thread.
 *
 * The handler fills in exchange->response and
 * calls http_exchange_finish() exactly once, either immediately or later from any thread. The
 * connection is suspended until then. If an exchange is not finished within timeout_ms, the server
 * responds with 503. The owner may still use that exchange and must still finish it; its response
 * is discarded.
 *
 * The server limits the number of connections, the size of the URL and headers (414, 431), the size
 * of the body (413), the time to send a request, and the time without progress. The admission
 * ledger (io/http/admission.h) decides which requests are shed when connections run out, and the
 * memory policy when memory does.
 *
 * A request that two HTTP implementations could parse differently is rejected with 400, and nothing
 * after it is read. A client that does not read a streamed response occupies one chunk buffer, not
 * a whole body. A half-closed connection is closed within two seconds if its request is incomplete
 * or its last request has been served.
 *
 * On shutdown, listeners and idle connections are closed first. Running exchanges have until the
 * deadline, and the remaining ones get 503 and are disconnected. An exchange stays valid until its
 * owner finishes it.
 *
 * A single thread creates, starts and stops the server. */
#ifndef TOCSIN_IO_HTTP_SERVER_HTTP_SERVER_H
#define TOCSIN_IO_HTTP_SERVER_HTTP_SERVER_H

#include "base/clock.h"
#include "base/err.h"
#include "base/str.h"
#include "io/http/access.h"
#include "io/http/admission.h"
#include "io/http/message.h"
#include "resource/memory_policy.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct http_server;
struct http_auth;
struct tls_server;

struct http_exchange {
    /* The handler reads it. It is valid until the exchange is finished. */
    struct http_request request;
    struct http_response response; /* written by the handler */
    struct access access;          /* The authenticated client. */
    bool is_plain_loopback;        /* The listener is bound to loopback, and has no TLS. */
    uint64_t account; /* The result of client_account_key(), once the request is admitted. */
    void *user;       /* The callbacks may store anything here. */

    /* The length of the body according to the headers, or UINT64_MAX if it is chunked. */
    uint64_t announced_bytes;
};

/* Submits the response. The caller must not use the exchange afterwards. May be called on any
 * thread. */
void http_exchange_finish(struct http_exchange *exchange);

/* Returns true if the client of a read has closed its side or the server has ended the read, so
 * that work on it can stop. It serves work that has a deadline of its own. A write is always
 * completed. May be called on any thread before the exchange is finished. */
bool http_exchange_client_gone(struct http_exchange *exchange);

/* The cancellation token of a read. Returns true if the request was shed, its client has left or
 * its deadline has passed. The owner must then stop and finish the exchange, and the server
 * discards the response. The result is always false for the other classes.
 *
 * The call also charges the request's arena and response to its client. It is cheap enough for
 * every iteration of a loop. Only the thread that currently works on the exchange may call it. */
bool http_exchange_cancelled(struct http_exchange *exchange);

/* Charges further memory that the owner of a read holds until the exchange ends. The same thread
 * rule applies. */
void http_exchange_hold(struct http_exchange *exchange, size_t bytes);

/* Declares state of the server that a streamed response keeps alive. It costs memory only as the
 * server replaces it, so it is charged once the response has been in transit for a second, or
 * another such response has followed it. The same thread rule applies. */
void http_exchange_pin(struct http_exchange *exchange, size_t bytes);

/* Returns the charge of the exchange, for memory reservations. These must be released before the
 * exchange is finished, or by the pull_end callback of its response. */
struct client_charge *http_exchange_charge(struct http_exchange *exchange);

/* Continues an unfinished exchange with run(arg) on a thread of its class. If the server has
 * stopped, run is called immediately. May be called on any thread. */
void http_exchange_defer(struct http_exchange *exchange, void (*run)(void *arg), void *arg);

/* Returns the local port of the client's connection. Only the handler may call it. */
uint16_t http_exchange_local_port(struct http_exchange *exchange);

/* Declares that another process will decode the request, so the next request with a large body need
 * not wait for this one. Only the handler may call it. */
void http_exchange_delegate(struct http_exchange *exchange);

/* A pull function that has no data yet calls http_exchange_pause() and returns without appending.
 * The server then does not pull again until http_exchange_resume() is called, which may happen on
 * any thread until pull_end has run. The first pull of a response must not pause. */
void http_exchange_pause(struct http_exchange *exchange);
void http_exchange_resume(struct http_exchange *exchange);

/* On a passed connection, this header names the client's account as a decimal number. */
#define HTTP_ACCOUNT_HEADER "Tocsin-Account"

struct http_listener {
    /* For example ":9093" (IPv4 and IPv6), "127.0.0.1:0", "[::1]:9093" or "host:port". */
    struct str address;

    /* If >= 0, an inherited listening socket that replaces address. The server takes ownership. */
    int fd;

    /* fd is a SOCK_SEQPACKET socket on which another process passes connections (http_forward.h).
     * Such a listener has no address. */
    bool passed_connections;
};

#define HTTP_BODY_BYTES_MAX (32 * 1024 * 1024)

struct http_server_limits {   /* A field that is 0 selects the default given in parentheses. */
    unsigned threads;         /* Pool threads (2 to 4, depending on the CPU count). */
    unsigned connections_max; /* a third of the fd limit, at most 8192; less if memory is short */
    size_t body_bytes_max;    /* HTTP_BODY_BYTES_MAX */

    /* The request line and the headers together (128 KiB). A longer request gets status 431. */
    size_t header_bytes_max;

    /* Time from accept, or from the request line, to the end of the headers (10 s). */
    int64_t header_timeout_ms;
    int64_t body_timeout_ms;  /* for the whole body of a request (5 min) */
    int64_t stall_timeout_ms; /* Time without receiving any bytes of the body (10 s). */

    /* Idle time of a keep-alive connection (6 min; less near the connection limit). */
    int64_t idle_timeout_ms;

    /* Time during which the client reads no bytes of the response (15 s). */
    int64_t write_timeout_ms;
    int64_t timeout_ms; /* Time for the handler to finish an exchange (unlimited). */

    /* Time until http_exchange_cancelled() ends a read whose response has not begun (1 min). */
    int64_t read_timeout_ms;

    /* The process aborts if a pool thread is blocked for this long (10 s). */
    int64_t stuck_timeout_ms;
};

/* Supplies the current web configuration. The callbacks run on pool threads for each request and
 * each TLS handshake. Each returns a reference, which the server releases. */
struct http_auth_hooks {
    void *arg;

    /* If the callback or its result is NULL, all requests are allowed and no headers are added. */
    struct http_auth *(*auth)(void *arg);

    /* If the callback is NULL, the server uses plain HTTP. A NULL result fails the handshake. */
    struct tls_server *(*tls)(void *arg);
};

struct http_server_config {
    const struct http_listener *listeners;
    size_t listeners_count;
    struct http_server_limits limits;

    /* Requests are charged here, unless it is NULL. It must outlive all exchanges. */
    struct memory_policy *memory;
    struct http_auth_hooks hooks;
    void (*handle)(void *arg, struct http_exchange *exchange);
    void *arg;

    /* Reports a request that the server rejected without calling `handle`, for example because of a
     * wrong password. The exchange has the response but no request body, and is valid only during
     * the call, which runs on a pool thread. May be NULL. */
    void (*rejected)(void *arg, struct http_exchange *exchange);

    /* Returns true if the URL of a request has to carry its own credentials, so that all others are
     * ignored. It sets *identity if they are valid. It runs on a pool thread, and may be NULL. */
    bool (*identify_url)(void *arg, const struct http_request *req,
                         struct access_identity *identity);

    /* Authorizes an authenticated request before its body is read, and returns its class. To reject
     * it, the callback fills in the response and returns CLASS_NONE. It runs on a pool thread. If
     * it is NULL, all requests are critical. */
    enum request_class (*admit)(void *arg, struct http_exchange *exchange);

    /* The response body after a timeout. The default is "Exceeded configured timeout.\n". */
    struct str timeout_text;
};

/* Creates a server and binds all listeners. No connection is accepted before http_server_start().
 * On failure, returns NULL with a Go-style error such as "listen tcp 127.0.0.1:80: bind: permission
 * denied". */
struct http_server *http_server_new(const struct http_server_config *config, struct err *err);

/* Returns the bound address of a listener, such as "127.0.0.1:36211". The server owns the string.
 */
struct str http_server_address(const struct http_server *server, size_t listener);
uint16_t http_server_port(const struct http_server *server, size_t listener);

/* Starts the pool threads and the accept thread. After a failure the caller still frees the server.
 */
MUST_CHECK bool http_server_start(struct http_server *server, struct err *err);

/* Stops the server and waits up to grace_ms for running exchanges. Returns false if some did not
 * complete in time. */
bool http_server_stop(struct http_server *server, int64_t grace_ms);

/* Stops the server without a grace period if it is running, and frees it. Unfinished exchanges keep
 * part of it allocated until they are finished. Accepts NULL. */
void http_server_free(struct http_server *server);

#endif
