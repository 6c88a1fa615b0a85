/* Predicts when a set of firing alerts is next notified, if they keep firing and nobody acts.
 *
 * It asks notify/pipeline/decision.h about the future flushes of their groups on this replica. It
 * allows for what is known in advance: time intervals, silences, acknowledgements, steps, shifts
 * and overrides. An inhibition is taken to last. It must be used on the alert thread. */
#ifndef TOCSIN_DISPATCH_FORECAST_H
#define TOCSIN_DISPATCH_FORECAST_H

#include "dispatch/dispatch.h"

struct dispatch_forecast {
    const fingerprint *alerts;
    size_t alerts_count;

    /* The result, in whole seconds. It is in the past while a delivery is in progress. It is 0 if
     * no notification is expected, or if the groups are too large to find out quickly. */
    wall_ms next_at;
};

/* Completes the forecasts, which share one limit on their work. */
void dispatch_forecast(struct dispatch *dispatcher, struct wire_time now,
                       struct dispatch_forecast *forecasts, size_t count);

#endif
