/* Constants are upstream's. */
#include "remote/send/sharding_int.h"

#include "base/compiler.h"

#include <math.h>

#define WEIGHT         0.2
#define CATCH_UP       0.05 /* of what is behind, a second */
#define TOLERANCE      0.3
#define FEWER_BEHIND_S 10   /* who is further behind keeps what he has */

void moving_rate_look(struct moving_rate *r)
{
    double now = r->events * 1000 / SHARDING_LOOK_MS;
    if (r->begun)
        r->rate += WEIGHT * (now - r->rate);
    else if (r->events > 0)
        r->rate = now;
    r->begun = r->begun || r->events > 0;
    r->events = 0;
}

size_t sharding_choose(const struct sharding_view *v, double *wanted)
{
    ASSERT(v->min > 0 && v->min <= v->max);
    if (v->sent <= 0)
        return v->shards;
    double kept = v->sent / (v->dropped + v->sent);
    double pending = v->behind_s * v->in * kept;
    double desired = v->busy / v->sent * (v->in * kept + CATCH_UP * pending);
    double now = (double)v->shards;
    *wanted = desired;
    desired = ceil(desired);
    if (desired >= now * (1 - TOLERANCE) && desired <= now * (1 + TOLERANCE))
        return v->shards;
    if (desired < now && v->behind_s > FEWER_BEHIND_S)
        return v->shards;
    if (desired > (double)v->max)
        return v->max;
    return desired < (double)v->min ? v->min : (size_t)desired;
}
