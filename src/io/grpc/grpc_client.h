/* Asking gRPC servers: one message out, any number back. HTTP/2 by nghttp2 over tcp.h; connections are kept for the next question.
 *
 * Thread: any, in parallel; the asker waits. The protocol is "gRPC over HTTP/2" (grpc/grpc). */
#ifndef TOCSIN_IO_GRPC_GRPC_CLIENT_H
#define TOCSIN_IO_GRPC_GRPC_CLIENT_H

#include "base/buf.h"
#include "base/err.h"
#include "io/net/tls.h"

#include <stdatomic.h>

struct grpc_ask {
    /* The caller's; zeroed otherwise. */
    struct str target;      /* "host:port" */
    struct tls_client *tls; /* NULL: plain */
    struct str method;      /* "/thanos.Store/Series" */
    struct str message;
    int64_t timeout_ms; /* 0: none */
    int64_t silence_ms; /* how long nothing of the answer may come; 0: any time */
    size_t bytes_max;   /* of all answers; 0: 8 GiB */
    /* The answer. */
    bool ok;
    int status;     /* enum grpc_status; -1: none came */
    struct err err; /* unless ok: ERR_UNAVAILABLE if it was not reached, else as the status says */
    struct buf
        messages; /* those that came, as they came, also if it failed; the caller's to free */
};
struct grpc_client;
struct grpc_client *grpc_client_new(void);
void grpc_client_free(struct grpc_client *c); /* nobody waits any more; NULL is fine */
/* Asks all at once, and returns when each has answered or failed. False: *stop became true (looked at every 50 ms; NULL: never), and
 * those that had not answered have failed. */
bool grpc_ask_all(struct grpc_client *c, struct grpc_ask *v, size_t n, const _Atomic bool *stop);
/* The next message off *rest, which begins as a view of `messages`; false at the end, or where the rest is cut. */
bool grpc_next(struct str *rest, struct str *message);

#endif
