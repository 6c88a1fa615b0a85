/* Chooses the number of shards for a remote write endpoint, with the same results as
 * calculateDesiredShards in upstream's storage/remote/queue_manager.go.
 *
 * Rates are exponential moving averages, updated every SHARDING_INTERVAL_MS. The functions do no
 * I/O. */
#ifndef TOCSIN_REMOTE_SEND_SHARDING_INT_H
#define TOCSIN_REMOTE_SEND_SHARDING_INT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define SHARDING_INTERVAL_MS 10000

struct moving_rate {
    double rate, events; /* Events per second, and the events since the last update. */
    bool begun;
};

/* Folds the events of the last interval into the rate and resets their count. */
void moving_rate_update(struct moving_rate *r);

struct sharding_view {
    size_t shards, min, max;
    double in;            /* Items per second that enter local storage. */
    double dropped, sent; /* Items per second. */
    double busy;          /* The total duration of requests per second, in seconds. */
    double behind_s;      /* The newest stored timestamp minus the newest sent one, in seconds. */
};

/* Returns the number of shards to use. Sets *wanted to the estimate before limits and tolerance are
 * applied, or leaves it unchanged if the send rate is zero. */
size_t sharding_choose(const struct sharding_view *view, double *wanted);

#endif
