/* Decodes and validates the body of POST /api/v2/alerts, with the same error texts as Alertmanager.
 *
 * There are two kinds of errors. A schema error rejects the whole body with
 * {"code":N,"message":...}, and nothing is stored. A validation error rejects one alert and is
 * reported as a JSON string, while the valid alerts are still stored.
 *
 * All results are allocated in the arena. The decoder may be called on any thread. The
 * corresponding upstream code is postAlertsHandler in api/v2/api.go and go-openapi's validation. */
#ifndef TOCSIN_API_ALERTMANAGER_ALERTS_DECODE_H
#define TOCSIN_API_ALERTMANAGER_ALERTS_DECODE_H

#include "alert/alert.h"
#include "api/error.h"
#include "base/arena.h"
#include "base/clock.h"
#include "base/str.h"
#include "model/timezone.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct decoded_alerts {
    /* The valid alerts in request order. They borrow from the body and the arena. */
    const struct alert_spec *specs;
    size_t specs_count;
    size_t firing, resolved; /* These counts include invalid alerts. */
    size_t invalid;
    struct str errors; /* Validation errors, separated by newlines. Empty if there are none. */
};

struct alerts_decode_options {
    struct wire_time now;
    const struct zone *local_zone; /* The zone of the default times. NULL means UTC. */
    struct str address;            /* The sender's IP address, without the port. */
    bool is_from_prometheus;       /* See struct alert_spec. */
    int64_t resolve_timeout_ms;
    bool classic_names; /* Set by the classic-mode feature flag. */

    /* A body gets status 413 if it or its decoded form exceeds this size, unless that is 0. */
    size_t bytes_max;
};

/* Decodes body into *out. On a schema error, returns false and sets *rejection, whose message is in
 * the arena. */
MUST_CHECK bool alerts_decode(struct arena *arena, struct str body,
                              const struct alerts_decode_options *options,
                              struct decoded_alerts *out, struct api_rejection *rejection);

#endif
