/* Blocking HTTP calls for threads that have no event loop. A calling thread borrows an event loop
 * and an HTTP client, with its idle connections, from a pool. Several threads may call these
 * functions concurrently.
 *
 * The end of the calling thread's query (resource/query_context.h) has the same effect as *stop. */
#ifndef TOCSIN_IO_HTTP_CLIENT_HTTP_BLOCKING_H
#define TOCSIN_IO_HTTP_CLIENT_HTTP_BLOCKING_H

#include "io/http_client/http_client.h"

#include <stdatomic.h>

struct http_blocking;

/* Creates an empty pool. Both strings are copied. */
struct http_blocking *http_blocking_new(const char *name, struct str user_agent);

/* Frees the pool. No call may be in progress. Accepts NULL. */
void http_blocking_free(struct http_blocking *pool);

/* Makes calls that start later use new connections, like http_client_reset(). May be called on any
 * thread. */
void http_blocking_reset(struct http_blocking *pool);

/* Sends all calls and returns when each has ended. Their done callbacks run on this thread, and a
 * truncated response is reported as not arrived.
 *
 * stop may be NULL and is polled every 50 ms. If it becomes true, the remaining calls are cancelled
 * without a callback and the function returns false. */
bool http_blocking_run(struct http_blocking *pool, struct http_call *const *calls, size_t n,
                       const _Atomic bool *stop);

/* The outcome of http_blocking_request(). */
struct http_blocking_result {
    bool arrived;
    int status;
    struct err err; /* The reason if no complete response arrived. */
};

/* Runs one call whose body is either discarded or collected through body_into. It replaces the
 * call's done callback and arg. Returns false if *stop became true first. */
bool http_blocking_request(struct http_blocking *pool, struct http_call *call,
                           const _Atomic bool *stop, struct http_blocking_result *out);

/* Sleeps for ms milliseconds, or until *stop becomes true, in which case it returns false. */
bool http_blocking_pause(struct http_blocking *pool, int64_t ms, const _Atomic bool *stop);

#endif
