/* Exponential backoff: the delay between the attempts of an operation that keeps failing. */
#ifndef TOCSIN_BASE_BACKOFF_H
#define TOCSIN_BASE_BACKOFF_H

#include "base/rng.h"

#include <stdint.h>

struct backoff {
    int64_t first_ms; /* The delay before the first retry. */
    int64_t max_ms;   /* The longest delay, before jitter. */
    double factor;    /* The ratio of a delay to the previous one. At least 1. */
    double jitter;    /* The fraction by which a delay varies in either direction, from 0 to 1. */
};

/* Returns the delay in milliseconds after a failure. retries is the number of retries made so far,
 * so it is 0 after the first failure. rng may be NULL if there is no jitter. The function keeps no
 * state and may be called on any thread. */
int64_t backoff_delay_ms(const struct backoff *backoff, unsigned retries, struct rng *rng);

#endif
