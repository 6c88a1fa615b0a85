/* The parts of the event search that other reports share. They may be called on any thread. */
#ifndef TOCSIN_API_ALERTMANAGER_EVENTS_INT_H
#define TOCSIN_API_ALERTMANAGER_EVENTS_INT_H

#include "api/alertmanager/v2.h"

/* Applies a filter to an event's labels. A group has only some labels of its alerts, so matchers
 * on other labels are skipped; at least one matcher must apply. */
bool api_event_labels_match(const struct matchers *matchers, const struct history_event *event,
                            struct labels labels);

/* Parses an RFC 3339 parameter into Unix milliseconds, and leaves *ms unchanged if it is absent. On
 * failure, responds with 400 and returns false. */
MUST_CHECK bool api_event_param_time(struct api_call *call, struct str name, int64_t *ms);

#endif
