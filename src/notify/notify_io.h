/* The I/O driver of the notification pipeline renders and sends attempts in a sender process.
 *
 * A slow integration does not delay the others, because requests are asynchronous. Functions that
 * take the driver must be called on its loop's thread. Every attempt, even a cancelled one,
 * produces exactly one result. */
#ifndef TOCSIN_NOTIFY_NOTIFY_IO_H
#define TOCSIN_NOTIFY_NOTIFY_IO_H

#include "base/metric.h"
#include "io/os/loop.h"
#include "notify/pipeline/pipeline.h"

#include <stddef.h>

/* One uninterrupted piece of an attempt's work. */
struct notify_step {
    uint32_t cpu_us;
    bool is_deferred; /* The rendering follows later, after a file or an SMTP session is ready. */
};

struct notify_io;
struct notify_io_options {
    struct str user_agent;

    /* No request is ever started. An attempt succeeds once its first request is rendered, and a
     * test notification fails unless it is a preview. */
    bool render_only;

    /* Returns the environment of the configuration that r belongs to. */
    const struct receiver_env *(*env)(struct notify_receivers *r);

    /* Reports that a request of an attempt has a connection slot. May be NULL. */
    void (*started)(void *arg, uint64_t attempt);

    /* Reports that an attempt has begun, rendered a request or read a response. May be NULL. */
    void (*stepped)(void *arg, uint64_t attempt, struct notify_step step);

    /* Reports every few hundred instructions that a template advances. May be NULL. */
    void (*rendering)(void *arg);

    /* Reports the end of an attempt. The strings in r are valid only during the call. */
    void (*result)(void *arg, struct notify_result *r);
    void *arg;
};
struct notify_io *notify_io_new(struct loop *l, const struct notify_io_options *options);

/* Cancels all attempts, reports their results and frees io. */
void notify_io_free(struct notify_io *io);
struct http_client;

/* Makes later attempts obtain new tokens, cloud credentials and connections, as they do after a
 * reload of Alertmanager. Must not be called from a callback of io. */
void notify_io_drop_caches(struct notify_io *io);

/* Returns the HTTP client, which io owns, so that its metrics can be exported. */
struct http_client *notify_io_client(struct notify_io *io);

/* Creates the driver's series at zero, so that increase() sees the first error. */
void notify_io_init_metrics(void);

/* Returns a number other than 0 that identifies an attempt's integration, also across reloads. */
uint64_t notify_io_integration_key(const struct notify_attempt *attempt);

/* Returns how many of the first alerts an attempt can use. With max_alerts, it needs only the
 * number of the others, unless something in its message describes the whole group. */
size_t notify_io_needed_alerts(const struct notify_attempt *attempt);

/* Estimates the peak memory for passing the first `count` alerts of a notification to a sender and
 * rendering them with a default template. May be called on any thread. */
size_t notify_io_estimate_bytes(const struct notification *notification, size_t count);

struct test_report;

/* Begins an attempt and takes over its references. It may end before this returns. For a test
 * notification, `report` is not NULL and is completed instead of a call of `result`. */
void notify_io_attempt(struct notify_io *io, const struct notify_attempt *attempt,
                       struct test_report *report);

/* Cancels an attempt. Does nothing if it has already finished. */
void notify_io_cancel(struct notify_io *io, uint64_t id);

/* Like notify_io_cancel(), but waits for the response if an HTTP request has already been sent. */
void notify_io_withdraw(struct notify_io *io, uint64_t id);

#endif
