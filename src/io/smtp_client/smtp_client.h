/* Sends email over SMTP. Call these functions on the loop's thread, which also runs the
 * callbacks of a call and of its job. */
#ifndef TOCSIN_IO_SMTP_CLIENT_SMTP_CLIENT_H
#define TOCSIN_IO_SMTP_CLIENT_SMTP_CLIENT_H

#include "base/clock.h"
#include "base/err.h"
#include "io/net/dns.h"
#include "io/os/loop.h"
#include "io/smtp/smtp.h"

#include <stdbool.h>
#include <stdint.h>

struct smtp_client;
struct smtp_client *smtp_client_new(struct loop *loop, struct dns *dns);

/* Frees the client and drops pending deliveries without calling their callbacks. */
void smtp_client_free(struct smtp_client *client);

/* One delivery. The caller owns the struct and keeps it valid until done is called or the delivery
 * is cancelled. */
struct smtp_call {
    const struct smtp_job *job;
    int64_t timeout_ms; /* 0: none */
    void (*done)(void *arg, const struct smtp_result *r);
    void *arg;
    struct smtp_call_state *state;
};

/* Starts a delivery. It waits for a session only while descriptors are short, and that time counts
 * toward its timeout. done is never called synchronously. */
void smtp_client_send(struct smtp_client *client, struct smtp_call *call);

/* Ends a delivery without calling done. Does nothing if the delivery is not in progress. */
void smtp_client_cancel(struct smtp_client *client, struct smtp_call *call);

#endif
