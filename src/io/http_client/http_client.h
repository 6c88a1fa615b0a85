/* The asynchronous HTTP client, built on libcurl's multi interface. It implements the credentials,
 * TLS, proxy, OAuth and redirect settings of struct http_client_config. All functions and callbacks
 * run on the thread of its event loop.
 *
 * At most connections_max calls hold a socket, and half as many connections stay open between calls
 * (http_client_pool.c). Each host has a concurrency window that grows as long as that improves
 * throughput. Queued calls hold no socket and are served round robin by host, so a dead host with a
 * thousand calls delays only its own. Calls of different owners count as calls to different hosts.
 * The timeout of a call includes its time in the queue. Bodies are truncated or rejected at
 * response_bytes_max.
 *
 * Errors have the same text as in Go, for example `Post "http://x": dial tcp 127.0.0.1:1: connect:
 * connection refused`. They never contain secrets; set secret_url if the URL itself is one.
 *
 * Credential and TLS files are read for each call by worker threads (see io/os/file_set.h). Equal
 * configurations share their OAuth tokens, which the client caches. */
#ifndef TOCSIN_IO_HTTP_CLIENT_HTTP_CLIENT_H
#define TOCSIN_IO_HTTP_CLIENT_HTTP_CLIENT_H

#include "base/buf.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/fs.h"
#include "base/metric.h"
#include "io/http/client_config.h"
#include "io/http/delivery.h"
#include "io/http/message.h"
#include "io/net/addr.h"
#include "io/net/dns.h"
#include "io/os/loop.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct http_client;

/* Shares of the file descriptor limit in 256ths, for files_share below. KEPT applies to connections
 * that stay open between requests, UNPROVEN to servers that are not known to respond, and MAX to
 * the others. The remainder is reserved for alerts and notifications. */
enum { FILES_SHARE_KEPT = 128, FILES_SHARE_UNPROVEN = 160, FILES_SHARE_MAX = 192 };

struct http_client_stats {
    struct gauge waiting;     /* Calls that are waiting for a slot. */
    struct gauge connections; /* Calls that hold a slot. */
};
extern const struct metric_desc http_client_metric_descs[];
extern const size_t http_client_metric_descs_count;

struct http_client_options {
    unsigned connections_max; /* 0 means half of the file descriptor limit. */

    /* Tunes the client for repeated calls to thousands of hosts by keeping a connection to each. */
    bool many_hosts;
    enum dns_pool dns_pool;
    struct str user_agent; /* Sent unless a call has its own User-Agent header. It is copied. */

    /* The environment for proxy_from_environment. NULL means that of the process. */
    const char *const *environ;
};

/* Creates a client on the loop, which must outlive it. */
struct http_client *http_client_new(struct loop *loop, const struct http_client_options *options);

/* Frees the client. Unfinished calls get their done callback with ERR_CANCELLED. Accepts NULL. */
void http_client_free(struct http_client *client);
struct http_client_stats *http_client_stats(struct http_client *client);

/* Makes later calls use new OAuth tokens, connections and TLS sessions, as those of a new client
 * would. Calls in progress continue. Must not be called from a callback of the client. */
void http_client_reset(struct http_client *client);

struct http_result {
    bool arrived; /* A response was received, and status is set. */
    int status;

    /* The server's status text, such as "404 Not Found". It is also set with head_status. */
    struct str status_text;
    const struct http_header *headers; /* The headers of the final response. */
    size_t headers_count;
    struct str body;
    bool body_truncated; /* The body was longer than response_bytes_max. */

    /* The secrets that the client sent in headers, if the call has set lists_credentials. */
    struct str *credentials;
    size_t credentials_count;

    struct str url; /* The last URL requested, after redirects. */
    bool was_sent;  /* See http_call_was_sent(). */
    struct http_redirects redirects;
    bool timed_out;
    bool token_was_stale; /* An OAuth token from the cache got status 401. */
    struct err err;       /* Set if no response arrived or its body was incomplete. */

    /* The status of a response that failed in its body or had an oversized header. 0 if the headers
     * were incomplete. */
    int head_status;
    struct str cause; /* The text of err without the method and URL. */
};

/* One request. The caller owns this struct, zeroes it and fills it in. The struct and everything it
 * points to must stay unchanged until done is called or the call is cancelled. */
struct http_call {
    struct str method, url;
    const struct http_header *headers;
    size_t headers_count;
    struct str body;

    /* If not empty, the path of a Unix socket to connect to instead of the URL's host. */
    struct str unix_socket;

    /* NULL selects the defaults: follow redirects, use the system CAs, and use no proxy. */
    const struct http_client_config *config;

    /* If not 0, identifies the sender, such as one integration of a receiver. Each owner has its
     * own queue for a host, and slots are reserved for owners that have none. */
    uint64_t owner;

    /* Covers the whole call, including time in the queue. 0 means no timeout. */
    int64_t timeout_ms;

    /* A request that is sent just before the timeout still gets this long for its response. */
    int64_t response_grace_ms;
    size_t response_bytes_max; /* 0 means 64 KiB. */

    /* If not 0, the call fails with ERR_LIMIT instead of opening a descriptor beyond this share. It
     * also keeps no connection beyond FILES_SHARE_KEPT. */
    unsigned files_share;

    /* Secrets in the body or headers. Like credentials, they are masked if an error response quotes
     * them. A call that has one fails at a redirect to another host. */
    struct str secrets[2];
    bool secret_body;   /* The call fails at a redirect that takes its body to another host. */
    bool follows_moves; /* A move within the host (301, some 302) keeps method and body. */
    bool follows_stale_token; /* The call repeats one that ended with token_was_stale. */
    bool lists_credentials;   /* Fill in http_result.credentials. */

    /* Errors show the URL as <redacted>, and its path and query are masked in the response body. */
    bool secret_url;

    bool accept_gzip; /* Permits a compressed body, which the client decompresses as it arrives. */
    bool any_address; /* New connections use a random one of the host's addresses. */

    /* Avoids reusing a connection, because libcurl resends a request that fails on a reused one. */
    bool new_connection;
    bool needs_status_200;  /* The body of any other response is discarded. */
    bool fail_if_truncated; /* Makes an oversized body fail with ERR_LIMIT. */

    /* If not NULL, the body is appended here instead of to the call's own buffer. */
    struct buf *body_into;

    /* If not NULL, receives each chunk of the body, which is then not stored. Returning false ends
     * the call with ERR_CANCELLED. */
    bool (*on_body_chunk)(void *arg, struct str bytes);

    /* If not NULL, periodically receives the number of request body bytes sent so far. */
    void (*sent)(void *arg, size_t n);

    /* If not NULL, called once when the call gets a slot. It may send other calls but must not
     * cancel or free this one. */
    void (*started)(void *arg);

    /* Called when the call ends. The result is valid only during the callback, which may reuse or
     * free this struct. */
    void (*done)(void *arg, const struct http_result *r);
    void *arg;
    struct http_call_state *state; /* Private to the client. */
};

/* Starts a call. done is never called before this function returns. */
void http_client_send(struct http_client *client, struct http_call *call);

/* Returns whether sending has begun, so that the request may reach the server even if it is
 * cancelled. */
bool http_call_was_sent(const struct http_call *call);

/* Cancels a call without calling done. Does nothing if the call is not in progress. */
void http_client_cancel(struct http_client *client, struct http_call *call);

struct file_set;

/* Starts reading the credential and TLS files that a call with this configuration needs. config may
 * be NULL. The result and the callback are those of file_set_read(). */
struct file_set *http_client_read_files(struct loop *loop, const struct http_client_config *config,
                                        void (*done)(void *arg), void *arg);

/* Fails with the first read error of a finished set from http_client_read_files(). */
MUST_CHECK bool http_client_check_files(const struct http_client_config *config,
                                        const struct file_set *files, struct err *err);

#endif
