/* Lists the pages (silence/page.h) about the alerts of an incident, and their answers. */
#ifndef TOCSIN_API_ALERTMANAGER_INCIDENT_PAGES_INT_H
#define TOCSIN_API_ALERTMANAGER_INCIDENT_PAGES_INT_H

#include "api/alertmanager/listing_int.h"
#include "silence/override.h"

/* Returns true if the alert is a member of the incident, and sets *began_at, to 0 if unknown. */
typedef bool incident_member_lookup(const void *incident, fingerprint fp, wall_ms *began_at);

/* Writes the member `pages` to listing->json, with the latest first. It has the pages about a
 * member that are open, or were sent after that member began. Runs on the thread of the call. */
void incident_pages_write(struct listing *listing, const struct silence_view *silences,
                          const struct override_list *overrides, incident_member_lookup *lookup,
                          const void *incident);

#endif
