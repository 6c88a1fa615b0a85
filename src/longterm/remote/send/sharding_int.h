/* How many requests at a time a far end needs: upstream's rule (storage/remote/queue_manager.go, calculateDesiredShards).
 *
 * Rates are moving averages over looks that are SHARDING_LOOK_MS apart. Pure. */
#ifndef TOCSIN_LONGTERM_REMOTE_SEND_SHARDING_INT_H
#define TOCSIN_LONGTERM_REMOTE_SEND_SHARDING_INT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define SHARDING_LOOK_MS 10000

struct moving_rate {     /* events a second */
    double rate, events; /* events: since the last look */
    bool begun;
};
void moving_rate_look(struct moving_rate *r);

struct sharding_view {
    size_t shards, min, max;
    double in;            /* items a second that come into the store */
    double dropped, sent; /* items a second */
    double busy;          /* seconds a second that requests take, all together */
    double behind_s;      /* newest time in the store less newest time sent */
};
/* *wanted is what the calculation gives before limits and tolerance, for the metric; unchanged if there is none. */
size_t sharding_choose(const struct sharding_view *v, double *wanted);

#endif
