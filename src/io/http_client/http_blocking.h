/* HTTP calls for threads that have no loop: they send, and wait. Each such thread borrows a loop with its client, and with it the
 * connections that it kept.
 *
 * Thread: any, in parallel. */
#ifndef TOCSIN_IO_HTTP_CLIENT_HTTP_BLOCKING_H
#define TOCSIN_IO_HTTP_CLIENT_HTTP_BLOCKING_H

#include "io/http_client/http_client.h"

#include <stdatomic.h>

struct http_blocking;
struct http_blocking *http_blocking_new(const char *name,
                                        struct str user_agent); /* both are copied */
void http_blocking_free(struct http_blocking *b); /* nobody waits any more; NULL is fine */

/* Sends all and returns when each has ended: their `done` is called in between, on this thread. False: *stop became true (looked at
 * every 50 ms; NULL: never), and those that had not ended were cancelled, without `done`. An answer that broke off has not `arrived`. */
bool http_blocking_run(struct http_blocking *b, struct http_call *const *calls, size_t n,
                       const _Atomic bool *stop);

/* One call whose body is kept elsewhere (`body_into`) or not wanted; what it sets as `done` counts for nothing. False: as above. */
struct http_ending {
    bool arrived;
    int status;
    struct err err; /* if it did not arrive */
};
bool http_blocking_ask(struct http_blocking *b, struct http_call *call, const _Atomic bool *stop,
                       struct http_ending *out);

/* Waits so long. False: *stop became true. */
bool http_blocking_pause(struct http_blocking *b, int64_t ms, const _Atomic bool *stop);

#endif
