/* Estimates the number of shards. The constants have the same values as in Prometheus. */
#include "remote/send/sharding_int.h"

#include <math.h>

#define NEWEST_RATE_WEIGHT 0.2
#define CATCH_UP           0.05 /* The fraction of the backlog to send per second. */
#define TOLERANCE          0.3

/* The shard count is not reduced while the lag exceeds this many seconds. */
#define FEWER_BEHIND_S 10

void moving_rate_update(struct moving_rate *r)
{
    double now = r->events * 1000 / SHARDING_INTERVAL_MS;
    if (r->begun)
        r->rate += NEWEST_RATE_WEIGHT * (now - r->rate);
    else if (r->events > 0)
        r->rate = now;
    r->begun = r->begun || r->events > 0;
    r->events = 0;
}

/* Returns the number of concurrent requests that the input needs, as a fraction. By Little's law,
 * view->busy requests are in flight on average at the present throughput. That number is scaled to
 * the input rate, and raised so that a part of the backlog is sent each second as well. */
static double required_concurrency(const struct sharding_view *view)
{
    double throughput = view->sent + view->dropped;
    return view->busy * (view->in / throughput) * (1 + CATCH_UP * view->behind_s);
}

size_t sharding_choose(const struct sharding_view *view, double *wanted)
{
    if (view->sent <= 0)
        return view->shards;
    *wanted = required_concurrency(view);

    /* Resharding interrupts sending, so the count stays as it is within a band around its present
     * value. The band reaches down to zero while there is a backlog. */
    double target = ceil(*wanted), present = (double)view->shards;
    double band_low = view->behind_s > FEWER_BEHIND_S ? 0 : present * (1 - TOLERANCE);
    if (target >= band_low && target <= present * (1 + TOLERANCE))
        return view->shards;
    return (size_t)fmin(fmax(target, (double)view->min), (double)view->max);
}
