/* Derives the input of the comparison from the shadow's configuration and from the views of its
 * alerts and silences. The functions do no I/O and keep no references. */
#ifndef TOCSIN_SHADOW_INPUTS_H
#define TOCSIN_SHADOW_INPUTS_H

#include "dispatch/dispatch.h"
#include "shadow/compare.h"

/* Returns what the configuration says about a log entry. An entry without a route gets the
 * intervals of the root route. */
struct shadow_route shadow_find_route(const struct shadow_compare *compare,
                                      const struct route_tree *routes,
                                      const struct notify_receivers *receivers,
                                      const struct nflog_entry *entry);

/* The state of the shadow at one time. */
struct shadow_views {
    wall_ms now;
    const struct dispatch_view *alerts;
    const struct silence_view *silences;
    int64_t silence_spread_ms; /* How long a silence may need to reach every member. */
    bool routes_changed;       /* The configuration was reloaded since the last samples. */
};

/* Passes a sample of every alert to the comparison. */
void shadow_sample_alerts(struct shadow_compare *compare, const struct shadow_views *views);

#endif
