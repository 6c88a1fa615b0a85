/* The server's internal interface to access control, and the password worker, which is the thread
 * that runs bcrypt. The functions may be called on any thread. */
#ifndef TOCSIN_IO_HTTP_SERVER_BASIC_AUTH_INT_H
#define TOCSIN_IO_HTTP_SERVER_BASIC_AUTH_INT_H

#include "base/crypto/hash.h"
#include "base/err.h"
#include "base/url/ip.h"
#include "io/http/message.h"
#include "io/http_server/basic_auth.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum basic_auth_result {
    BASIC_AUTH_PASS,
    BASIC_AUTH_CONFIG_ERROR,
    BASIC_AUTH_RATE_LIMITED,
    BASIC_AUTH_UNAUTHORIZED,
    BASIC_AUTH_BUSY,            /* Too many password checks are queued. */
    BASIC_AUTH_VERIFY_PASSWORD, /* The caller must submit the check to the password worker. */
};

struct password_check { /* One password check. It is embedded in the exchange that needs it. */
    struct password_check *next;
    struct http_auth *auth; /* Borrowed from the exchange, which holds a reference. */

    /* The snapshot owns hash, and the exchange's arena owns password. */
    struct str hash, password;
    struct ip client_ip; /* The address of the client. */
    bool known_user, matched;
    struct access_identity identity; /* It applies only once the request has passed. */
    uint8_t digest[SHA256_BYTES];
    void (*done)(struct password_check *check);
};

/* What the server knows about a request in addition to its headers. */
struct request_facts {
    struct str_list certificate_names; /* The names in a verified client certificate. */
    bool may_be_exempt;                /* It has no body, like a health check or a reload. */

    /* If not NULL, the result of http_server_config.identify_url, which decides alone. */
    const struct access_identity *url_identity;
};

/* Applies the rate limit and authentication to a request whose headers are complete. now_ns is
 * monotonic time. Sets check->identity, and the rest of *check if the request has a password to
 * check. */
enum basic_auth_result basic_auth_check(struct http_auth *auth, const struct http_request *req,
                                        const struct request_facts *facts, int64_t now_ns,
                                        struct password_check *check);

/* Adds the configured response headers, as far as res has room for them. */
void basic_auth_add_headers(const struct http_auth *auth, struct http_response *res);

/* Each server has one password worker. The first check starts its thread. */
struct password_worker;
struct password_worker *password_worker_new(void);

/* Stops the thread and frees the worker. Queued checks complete with matched = false. */
void password_worker_free(struct password_worker *worker);

/* Returns whether a password that was found in the cache may be accepted without running bcrypt.
 * See invariant G4 in basic_auth.c. */
bool password_worker_may_use_cache(struct password_worker *worker,
                                   const struct password_check *check);

/* Queues a check. check->done is later called on the worker's thread. Returns false if the queue or
 * the client's share of it is full, or if the thread is not available. */
MUST_CHECK bool password_worker_submit(struct password_worker *worker,
                                       struct password_check *check);

#endif
