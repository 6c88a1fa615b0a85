/* A gRPC server: HTTP/2 by nghttp2 over tcp.h, messages as bytes. Calls have one request message and any number of answers.
 *
 * The handler is called on the loop with the whole request, and hands the call to a thread that may wait. That thread sends answers,
 * and waits while the client is slow to take them; it finishes the call exactly once.
 *
 * Bounds: connections and calls of each, bytes of a request, bytes of answers that wait for a client. A call whose client has gone, or whose
 * time is over, is told so. Health checks (grpc.health.v1) are answered here. The protocol is "gRPC over HTTP/2" (grpc/grpc).
 *
 * Thread: start and stop on one, which is not the loop's; the rest as said. */
#ifndef TOCSIN_IO_GRPC_GRPC_SERVER_H
#define TOCSIN_IO_GRPC_GRPC_SERVER_H

#include "base/buf.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/str.h"
#include "io/net/addr.h"

enum grpc_status { /* those that are used here */
                   GRPC_OK = 0,
                   GRPC_CANCELLED = 1,
                   GRPC_UNKNOWN = 2,
                   GRPC_INVALID_ARGUMENT = 3,
                   GRPC_DEADLINE_EXCEEDED = 4,
                   GRPC_RESOURCE_EXHAUSTED = 8,
                   GRPC_ABORTED = 10,
                   GRPC_UNIMPLEMENTED = 12,
                   GRPC_INTERNAL = 13,
                   GRPC_UNAVAILABLE = 14,
};

#define GRPC_REQUEST_BYTES_MAX ((size_t)16 << 20)
#define GRPC_WAITING_BYTES_MAX                                                                     \
    ((size_t)4 << 20) /* of a call's answers; one message may be longer */

struct tls_server;
struct grpc_call {
    struct str method;  /* "/thanos.Store/Series" */
    struct str message; /* the request; both live until the call is finished */
    int64_t timeout_ms; /* that the client asks for; 0: none */
    void *user;         /* the handler's own */
};
/* Any thread, one at a time. False: the client has gone or does not want it any more; the call must still be finished. */
MUST_CHECK bool grpc_call_send(struct grpc_call *c, struct str message);
bool grpc_call_gone(const struct grpc_call *c); /* any thread */
void grpc_call_finish(struct grpc_call *c, enum grpc_status status,
                      struct str message); /* the call is gone afterwards */

struct grpc_server_options {
    struct str address;                             /* "host:port" */
    void (*handle)(void *arg, struct grpc_call *c); /* on the loop */
    void *arg;
    /* May be NULL. Server reflection, the one call with many requests: appends the answer to one of them, on the loop. */
    void (*reflect)(struct str request, struct buf *answer);
    struct tls_server *(*tls)(void *arg); /* as tcp_listener_options.tls; NULL: plain */
    size_t
        held_bytes_max; /* of all requests, and of answers that are finished and not taken; 0: 512 MiB */
};
struct grpc_server;
/* Listens, and serves from a thread of its own. */
struct grpc_server *grpc_server_start(const struct grpc_server_options *o, struct err *err);
const struct addr *grpc_server_address(const struct grpc_server *s);
/* Once it returns no new call comes, and those under way have been told that their clients have gone. grpc_server_free() waits for them to
 * be finished. */
void grpc_server_stop(struct grpc_server *s);
void grpc_server_free(struct grpc_server *s); /* NULL is fine */

#endif
