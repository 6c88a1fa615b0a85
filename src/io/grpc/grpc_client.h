/* A blocking gRPC client ("gRPC over HTTP/2") built on nghttp2 and tcp.h. A call sends one message
 * and receives any number. Connections are reused. Several threads may use a client at once.
 *
 * While a call waits, the client checks that the server still responds on the connection. If it
 * does not, the calls on that connection fail with ERR_UNAVAILABLE about 12 seconds after the last
 * data, whatever their timeouts are. A server that is merely slow to produce a response passes the
 * check. */
#ifndef TOCSIN_IO_GRPC_GRPC_CLIENT_H
#define TOCSIN_IO_GRPC_GRPC_CLIENT_H

#include "base/buf.h"
#include "base/err.h"
#include "io/net/tls.h"

#include <stdatomic.h>

struct query_charge;
struct grpc_request {
    /* The caller sets the following input fields and zeroes the rest. */
    struct str target; /* The host:port to connect to. */

    /* The :authority header, as a host with an optional port. The server's certificate must be
     * valid for this host. If empty, `target` is used. */
    struct str authority;
    struct tls_client *tls; /* NULL disables TLS. */
    struct str method;      /* "/thanos.Store/Series" */
    struct str message;
    int64_t timeout_ms;      /* 0: none */
    int64_t idle_timeout_ms; /* The maximum time without response data, or 0 for no limit. */
    size_t bytes_max;        /* The limit on the total response size, or 0 for 8 GiB. */

    /* If not NULL, receives the size of `messages`. A refusal fails the call. */
    struct query_charge *charge;

    /* If not NULL, gets each message as it arrives, on the calling thread. `messages` then stays
     * empty, and bytes_max limits one message. Returning false fails the call. */
    bool (*receive)(void *arg, struct str message, struct err *err);
    void *receive_arg;

    /* The remaining fields hold the result. */
    bool ok;
    int status; /* An enum grpc_status, or -1 if none was received. */

    /* Set on failure: ERR_UNAVAILABLE if the server was unreachable, and otherwise derived from
     * status. */
    struct err err;

    /* The framed messages received, even if the call failed. The caller frees the buffer. */
    struct buf messages;
};
struct grpc_client;
struct grpc_client *grpc_client_new(void);

/* Callbacks for metrics, which run on the thread that makes the call. If the server sent no status,
 * the one that `ended` receives is GRPC_UNAVAILABLE, GRPC_DEADLINE_EXCEEDED or another that fits
 * the error. */
struct grpc_observer {
    void (*started)(void *arg, struct str method);
    void (*ended)(void *arg, struct str method, int status, double seconds);
    void *arg;
};

/* Reports all calls of the client to the observer. Call it before the first request. */
void grpc_client_observe(struct grpc_client *client, struct grpc_observer observer);

/* Frees the client, which may be NULL. No call may be running. */
void grpc_client_free(struct grpc_client *client);

/* Runs the calls in parallel and waits for all of them. stop may be NULL and is polled every 50 ms.
 * Returns false if it became true, or if the calling thread's query has ended
 * (resource/query_context.h). Unfinished calls have then failed. */
bool grpc_request_all(struct grpc_client *client, struct grpc_request *requests, size_t count,
                      const _Atomic bool *stop);

/* Removes the next message from *rest, which starts as a view of `messages`. Returns false at the
 * end or at a truncated message. */
bool grpc_next(struct str *rest, struct str *message);

#endif
