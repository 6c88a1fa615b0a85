/* A gRPC server ("gRPC over HTTP/2") built on nghttp2 and tcp.h. A call has one request message and
 * any number of response messages, which are opaque bytes.
 *
 * The handler receives the complete request on the server's event loop and passes the call to a
 * thread that may block. That thread sends the responses, waits if the client is slow, and must
 * finish the call exactly once.
 *
 * The numbers of connections and calls, the request size and the buffered responses are limited. A
 * call is cancelled when its client disconnects or resets the stream. The server handles
 * grpc.health.v1 itself.
 *
 * Start and stop the server on the same thread, which must not be the server's own. */
#ifndef TOCSIN_IO_GRPC_GRPC_SERVER_H
#define TOCSIN_IO_GRPC_GRPC_SERVER_H

#include "base/buf.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/str.h"
#include "io/net/addr.h"
#include "resource/memory_policy.h"

/* The gRPC status codes that tocsin uses. */
enum grpc_status {
    GRPC_OK = 0,
    GRPC_CANCELLED = 1,
    GRPC_UNKNOWN = 2,
    GRPC_INVALID_ARGUMENT = 3,
    GRPC_DEADLINE_EXCEEDED = 4,
    GRPC_PERMISSION_DENIED = 7,
    GRPC_RESOURCE_EXHAUSTED = 8,
    GRPC_ABORTED = 10,
    GRPC_UNIMPLEMENTED = 12,
    GRPC_INTERNAL = 13,
    GRPC_UNAVAILABLE = 14,
    GRPC_UNAUTHENTICATED = 16,
};

#define GRPC_REQUEST_BYTES_MAX ((size_t)16 << 20)

/* The limit on a call's buffered responses. A single message may exceed it. */
#define GRPC_WAITING_BYTES_MAX ((size_t)4 << 20)

struct tls_server;
struct grpc_call {
    struct str method;  /* "/thanos.Store/Series" */
    struct str message; /* The request. It and method are valid until the call is finished. */
    int64_t timeout_ms; /* The client's timeout, or 0 for none. */
};

/* Queues a response. Returns false if the call was cancelled; it must still be finished. Any thread
 * may send, but only one at a time. */
MUST_CHECK bool grpc_call_send(struct grpc_call *call, struct str message);

/* Returns true if the call was cancelled. May be called on any thread. */
bool grpc_call_is_cancelled(const struct grpc_call *call);

/* Ends the call with a status. call is invalid afterwards. */
void grpc_call_finish(struct grpc_call *call, enum grpc_status status, struct str message);

/* What is known about a call when its headers have arrived. */
struct grpc_caller {
    struct ip address;
    struct str authorization;          /* The value of the first such header, or empty. */
    struct str_list certificate_names; /* The names in a verified client certificate. */
    bool is_health_check;
};

struct grpc_server_options {
    struct str address;                                /* "host:port" */
    void (*handle)(void *arg, struct grpc_call *call); /* Runs on the loop. */
    void *arg;

    /* An optional check of every call, including reflection and health checks. It runs on the loop
     * before the request is read. It returns GRPC_OK, or the status of the rejection and a static
     * text in *why. It appends the client's name, if any, to user. *caller is valid only until it
     * returns. */
    enum grpc_status (*authorize)(void *arg, const struct grpc_caller *caller, struct buf *user,
                                  const char **why);

    /* An optional handler for server reflection, the only call with a request stream. It runs on
     * the loop and appends the response to one request. */
    void (*reflect)(struct str request, struct buf *response);
    struct tls_server *(*tls)(void *arg); /* As in tcp_listener_options. NULL disables TLS. */

    /* Connections are charged here, unless it is NULL. It must outlive the server. */
    struct memory_policy *memory;
};
struct grpc_server;

/* Listens and serves on a new thread. Returns NULL and sets err on failure. */
struct grpc_server *grpc_server_start(const struct grpc_server_options *options, struct err *err);
const struct addr *grpc_server_address(const struct grpc_server *server);

/* Stops accepting calls and cancels the running ones. */
void grpc_server_stop(struct grpc_server *server);

/* Waits until all calls are finished and frees server, which may be NULL. */
void grpc_server_free(struct grpc_server *server);

#endif
