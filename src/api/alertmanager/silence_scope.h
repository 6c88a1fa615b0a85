/* Limits the silences and acknowledgements of a client to its scopes (io/http/access.h).
 *
 * A silence is within a scope if it has an `=` matcher for each label of the scope. Further
 * matchers can only narrow it, so no pattern needs to be analyzed. An acknowledgement is judged by
 * the labels of its alerts. The functions run on the thread of the call. */
#ifndef TOCSIN_API_ALERTMANAGER_SILENCE_SCOPE_H
#define TOCSIN_API_ALERTMANAGER_SILENCE_SCOPE_H

#include "api/alertmanager/v2.h"

/* Returns true if there are no scopes, or if the alert has all labels of one. */
bool silence_scope_permits_alert(const struct access_scopes *scopes, const struct alert *alert);

/* Returns true if the client may store the posted silence. Otherwise it responds with status
 * 403. */
MUST_CHECK bool silence_scope_check_posted(struct api_call *call, const struct silence_spec *spec);

/* Calls proceed if the client may change or expire the stored silence with the ID
 * call->op.silence.id, and otherwise responds with an error. It may submit operations, and uses
 * call->op.state. */
void silence_scope_check_stored(struct api_call *call, void (*proceed)(struct api_call *call));

/* Responds with status 403 and a message that states the problem and the client's scopes. */
void silence_scope_respond_denied(struct api_call *call, const char *problem);

#endif
