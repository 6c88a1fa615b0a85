/* Proposes the silences that mute a selection of alerts and no other current alert. The Silence
 * buttons of the web UI, the links in messages and `tocsinctl silence add --alert` all get their
 * matchers from here. The functions run on the thread of the call, and allocate in its arena. */
#ifndef TOCSIN_API_ALERTMANAGER_SILENCE_PROPOSAL_INT_H
#define TOCSIN_API_ALERTMANAGER_SILENCE_PROPOSAL_INT_H

#include "api/alertmanager/listing_int.h"

/* Parses the parameters silence, matcher and size into listing->silence, after listing_begin(). On
 * failure, ends the listing, responds with 400 and returns false. */
MUST_CHECK bool silence_proposal_begin(struct api_call *call, struct listing *listing);

/* Writes the member `silence` to listing->json. rows are the indexes of the selected alerts in the
 * view. Those outside the client's scopes are left out. `grouping` has the labels by which the
 * client has grouped them, in addition to those of their routes.
 *
 * The member has the matchers of each silence, and counts the alerts that they mute. If the client
 * has edited the matchers and sent them back, it has only the counts for those. */
void silence_proposal_write(struct listing *listing, const uint32_t *rows, size_t rows_count,
                            struct str_list grouping);

#endif
