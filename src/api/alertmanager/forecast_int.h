/* Predicts when a set of firing alerts is next notified, if they keep firing and nobody acts.
 *
 * The prediction is for display only. It applies the rules for repeats, acknowledgements,
 * escalation steps and time intervals to the timers of this replica, and a peer may flush a group
 * up to one group_interval earlier. It leaves out alerts that are silenced, inhibited or stale.
 *
 * A forecast belongs to one request, and is used on the threads for reads. */
#ifndef TOCSIN_API_ALERTMANAGER_FORECAST_INT_H
#define TOCSIN_API_ALERTMANAGER_FORECAST_INT_H

#include "api/alertmanager/listing_int.h"
#include "base/map.h"
#include "silence/ack.h"

struct forecast;

/* Begins a forecast for the alerts whose fingerprints are the keys of `alerts`, and appends its
 * lookups to those of `op`. The listing must have the groups, and its arena owns the result. */
struct forecast *forecast_begin(struct listing *listing, const struct ack_index *acks,
                                const struct map64 *alerts, struct api_deliveries_op *op);

/* Returns the time of the next notification once API_DELIVERIES has completed. It is in the past if
 * a delivery is in progress. Returns 0 if none is expected, or if there are too many alerts. */
wall_ms forecast_next(const struct forecast *forecast);

#endif
