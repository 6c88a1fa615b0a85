/* Runs a credential provider (io/auth/credentials.h) with the asynchronous HTTP client.
 *
 * At most one exchange is in flight. Requests that need credentials wait for it; if it fails, they
 * all fail, and the next request starts another. Credentials that are due for renewal are renewed
 * in the background, so no request waits for that.
 *
 * Unless noted otherwise, the functions and callbacks run on the thread of the client's loop. */
#ifndef TOCSIN_IO_HTTP_CLIENT_CREDENTIAL_FETCHER_H
#define TOCSIN_IO_HTTP_CLIENT_CREDENTIAL_FETCHER_H

#include "io/auth/credentials.h"
#include "io/http_client/http_client.h"

#include <sys/queue.h>

struct credential_fetcher;

/* A request that waits for credentials. The caller owns it, zeroes it and sets the first fields. */
struct credential_waiter {
    /* err is NULL if credentials are available. The callback must not free the fetcher. */
    void (*ready)(void *arg, const struct err *err);
    void *arg;
    uint64_t owner; /* The http_call.owner for an exchange that this request starts. */

    /* The request waits for a renewal even if the credentials are valid. Others keep using them. */
    bool needs_renewal;

    /* The remaining fields are private. */
    struct credential_fetcher *fetcher; /* NULL unless the request is waiting. */
    uint64_t exchange;
    TAILQ_ENTRY(credential_waiter) link;
};

/* Creates a fetcher. The client and fs must outlive it; fs may be NULL for OAuth 2.0. */
struct credential_fetcher *credential_fetcher_new(struct http_client *client, struct fs *fs);

/* Cancels an exchange and frees the fetcher. Waiters are removed without a callback. Accepts
 * NULL. */
void credential_fetcher_free(struct credential_fetcher *fetcher);

/* Returns true if valid credentials are available. Otherwise calls waiter->ready when the exchange
 * ends, which may be before this function returns. credential_provider_start() gives the lifetime
 * of source. */
bool credential_fetcher_ready(struct credential_fetcher *fetcher,
                              const struct credential_source *source,
                              struct credential_waiter *waiter);

/* Stops waiting. Does nothing if waiter is not waiting. */
void credential_waiter_cancel(struct credential_waiter *waiter);

/* Returns the fetcher's provider, which holds the credentials. */
const struct credential_provider *credential_fetcher_provider(
    const struct credential_fetcher *fetcher);

/* Returns whether an exchange is in flight or waiters are being called. */
bool credential_fetcher_is_busy(const struct credential_fetcher *fetcher);

/* Returns the current time, the environment of the process and new random bytes, together with fs.
 * May be called on any thread. */
struct credential_system credential_system_now(struct fs *fs);

/* Returns a call without a callback that sends request, which it borrows. timeout_ms applies unless
 * request has a timeout of its own. May be called on any thread. */
struct http_call credential_http_call(const struct auth_request *request, int64_t timeout_ms);

#endif
