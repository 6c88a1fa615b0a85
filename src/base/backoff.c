/* Computes retry delays. The arithmetic uses floating point, so that no number of retries can
 * overflow it. */
#include "base/backoff.h"

#include "base/compiler.h"

#include <math.h>

int64_t backoff_delay_ms(const struct backoff *backoff, unsigned retries, struct rng *rng)
{
    ASSERT(backoff->factor >= 1);
    if (backoff->first_ms <= 0)
        return 0;

    double delay_ms = (double)backoff->first_ms * pow(backoff->factor, retries);
    delay_ms = fmin(delay_ms, (double)backoff->max_ms);
    if (backoff->jitter > 0)
        delay_ms *= 1 - backoff->jitter + 2 * backoff->jitter * rng_unit(rng);
    return (int64_t)delay_ms;
}
