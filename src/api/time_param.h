/* Parses the times and durations of both APIs and formats the times of /api/v2. The functions have
 * no state and may be called on any thread. */
#ifndef TOCSIN_API_TIME_PARAM_H
#define TOCSIN_API_TIME_PARAM_H

#include "base/clock.h"
#include "base/err.h"
#include "base/str.h"

#include <stdbool.h>

/* ---- /api/v1: seconds as a float, or RFC 3339 ---- */

/* Parsed times are clamped to this range of milliseconds. */
#define API_TIME_MIN (INT64_MIN / 2)
#define API_TIME_MAX (INT64_MAX / 2)

/* Parses Unix seconds or an RFC 3339 time. Returns false if text is neither. */
MUST_CHECK bool api_time_parse(struct str text, wall_ms *ms);

/* Parses seconds or a duration such as "5m". Fails with ERR_INVALID. */
MUST_CHECK bool api_duration_parse(struct str text, int64_t *ms, struct err *err);

/* ---- /api/v2: strfmt's date-times ---- */

/* Parses RFC 3339 and the other forms that strfmt accepts, such as "2024-01-02 03:04:05",
 * "2024-01-02T03:04" and "2024-01-02". A time without a zone is UTC, and an empty string is the
 * Unix epoch. *offset_s receives the offset from UTC. Error texts are those of Go's time package.
 */
MUST_CHECK bool api_datetime_parse(struct str text, struct wire_time *t, int32_t *offset_s,
                                   struct err *err);
struct json_reader;

/* Reads the next JSON value as a date-time. Returns false if it is null or invalid. The reader
 * records the error. */
bool api_datetime_read(struct json_reader *reader, struct wire_time *t, int32_t *offset_s);

/* Appends the time with the given offset from UTC, such as "2024-01-02T03:04:05.000+02:00". */
void api_datetime_write(struct buf *out, struct wire_time t, int32_t offset_s);

#endif
