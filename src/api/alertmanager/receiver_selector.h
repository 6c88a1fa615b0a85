/* Selects the deliveries and the notifications of one receiver, for the reports on the history.
 *
 * A rotation includes its current members, but only where they were notified through it. The
 * functions may be called on any thread. */
#ifndef TOCSIN_API_ALERTMANAGER_RECEIVER_SELECTOR_H
#define TOCSIN_API_ALERTMANAGER_RECEIVER_SELECTOR_H

#include "dispatch/dispatch.h"
#include "report/outcomes.h"

/* One with only a name selects no members. */
struct receiver_selector {
    struct str name;             /* An empty name selects all receivers. */
    const struct route **owners; /* The routes that notify it, if it has a rotation. */
    size_t owners_count;
};

/* Finds the routes of the named receiver. The selector is then valid as long as the arena and the
 * view, which may be NULL. */
void receiver_selector_bind(struct receiver_selector *selector, struct arena *arena,
                            const struct dispatch_view *view);

/* Returns true if a delivery of the record is selected. */
bool receiver_selector_has_delivery(const struct receiver_selector *selector,
                                    const struct incident_record *record,
                                    const struct incident_delivery *delivery);

/* Returns true if an event about a notification is selected. */
bool receiver_selector_has_event(const struct receiver_selector *selector,
                                 const struct history_event *event);

/* Like incident_deciding(), for the selected deliveries. */
const struct incident_delivery *receiver_selector_deciding(const struct receiver_selector *selector,
                                                           const struct incident_record *record);

#endif
