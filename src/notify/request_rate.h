/* Keeps the requests to a service within a limit per minute, and spaces them.
 *
 * Some services block a client for a long time once it exceeds their limit, so waiting for their
 * first refusal is too late. The limit holds for every period of 60 seconds, wherever the service
 * starts its minute. Such services also limit bursts, so there are four requests a second, or as
 * many more as the limit needs. A struct request_rates belongs to one thread. */
#ifndef TOCSIN_NOTIFY_REQUEST_RATE_H
#define TOCSIN_NOTIFY_REQUEST_RATE_H

#include "base/clock.h"

#include <stddef.h>
#include <stdint.h>

struct request_limit {
    uint64_t service;    /* Requests with the same value are counted together. */
    uint64_t per_minute; /* 0 means no limit. */
};

/* The limited requests of the last minute. Zero it before the first use. */
struct request_rates {
    struct counted_request *requests;
    size_t count, capacity;
    uint64_t last_ticket;
};

struct request_turn {
    bool is_admitted;
    int64_t wait_ms; /* Until the request may be sent or, if it is not admitted, tried again. */
    uint64_t ticket; /* Identifies an admitted request that has a limit. Otherwise it is 0. */
};

/* Counts a request if it is within its limit, and would wait for at most wait_ms_max. */
struct request_turn request_rates_admit(struct request_rates *rates, struct request_limit limit,
                                        mono_ms now, int64_t wait_ms_max);

enum request_fate {
    REQUEST_OPEN,
    REQUEST_DELIVERED, /* It has arrived, or may have. */
    REQUEST_REFUSED,   /* It has got an error status or was never sent, and no longer counts. */

    /* The service has reported an error with status 2xx, and may count that towards a block. Such
     * requests have a limit of the same size to themselves. */
    REQUEST_REFUSED_IN_BODY,
};

/* Records how an admitted request has ended. A ticket of 0 is ignored. */
void request_rates_settle(struct request_rates *rates, uint64_t ticket, enum request_fate fate);

void request_rates_deinit(struct request_rates *rates);

#endif
