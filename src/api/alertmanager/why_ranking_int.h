/* Chooses the alerts that GET /api/v2/tocsin/why explains if several match. It is used on the
 * threads for reads. */
#ifndef TOCSIN_API_ALERTMANAGER_WHY_RANKING_INT_H
#define TOCSIN_API_ALERTMANAGER_WHY_RANKING_INT_H

#include "api/alertmanager/deliveries_int.h"

struct why_match {
    fingerprint fp;
    const struct dispatch_alert_row *firing; /* nullptr if the alert has ended. */
};

/* Moves the `wanted` matches that most need an explanation to the front, the worst first. Equally
 * bad ones keep their order. If any alert is firing, the first one is. The order of the rest is
 * not defined.
 *
 * An alert is judged by its last incident in `records` that had begun by `time`, which is INT64_MAX
 * for the present. */
void why_rank_matches(struct why_match *matches, size_t count, size_t wanted,
                      const struct incident_set *records, wall_ms time);

#endif
