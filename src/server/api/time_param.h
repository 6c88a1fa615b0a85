/* Times as both APIs read them, and as /api/v2 writes them. Pure; any thread. */
#ifndef TOCSIN_SERVER_API_TIME_PARAM_H
#define TOCSIN_SERVER_API_TIME_PARAM_H

#include "base/clock.h"
#include "base/err.h"
#include "base/str.h"

#include <stdbool.h>

/* ---- /api/v1: seconds as a float, or RFC 3339 ---- */

#define API_TIME_MIN (INT64_MIN / 2) /* what is further off is taken for these */
#define API_TIME_MAX (INT64_MAX / 2)

MUST_CHECK bool api_time_parse(struct str s, wall_ms *ms);
MUST_CHECK bool api_duration_parse(struct str s, int64_t *ms,
                                   struct err *err); /* seconds, or "5m" */

/* ---- /api/v2: strfmt's date-times ---- */

/* RFC 3339, and what strfmt takes besides: "2024-01-02 03:04:05", "2024-01-02T03:04", "2024-01-02"; without a zone it is UTC. An
 * empty text is the Unix epoch. Errors are Go's: `parsing time "x" as "2006-01-02": …`. */
MUST_CHECK bool api_datetime_parse(struct str s, struct wire_time *t, int32_t *offset_s,
                                   struct err *err);
/* The next value as one. False: it is null, or none; errors stay with the reader. */
struct json_reader;
bool api_datetime_read(struct json_reader *j, struct wire_time *t, int32_t *offset_s);
/* In the zone that it was given in: "2024-01-02T03:04:05.000+02:00". */
void api_datetime_write(struct buf *b, struct wire_time t, int32_t offset_s);

#endif
