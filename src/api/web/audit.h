/* The audit log. It has one record for each request to a route with the silence or admin role, and
 * for each POST of an acknowledgement link, whatever the outcome. A record is a line of the
 * server's log with component=audit, and is written at every --log.level. docs/reference/roles.md
 * lists its fields.
 *
 * The log drops lines when its output is too slow. A client without credentials must not be able to
 * displace the records of other clients in that way, so the records of requests that failed to
 * authenticate are limited to AUDIT_UNAUTHENTICATED_PER_SECOND.
 *
 * The functions may be called on any thread. */
#ifndef TOCSIN_API_WEB_AUDIT_H
#define TOCSIN_API_WEB_AUDIT_H

#include "api/api.h"

#include <stdatomic.h>

#define AUDIT_UNAUTHENTICATED_PER_SECOND 50

/* The state of the rate limit. A zeroed struct is ready for use. */
struct audit_log {
    _Atomic int64_t second; /* The Unix time to which the count belongs. */
    atomic_uint unauthenticated_count;
};

/* Returns true if a request to a route with this role needs a record. */
bool audit_is_required(const struct access *access, enum access_role role);

/* Writes the record of a call whose response is complete. route is the full pattern of its route,
 * such as "/api/v2/silence/:silenceID". */
void audit_write(struct audit_log *log, const struct api_call *call, struct str route);

#endif
