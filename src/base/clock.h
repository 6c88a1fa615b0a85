/* Time types, calendar arithmetic and RFC 3339 timestamps.
 *
 * Only I/O code reads a clock; all other code receives the current time as an argument. The
 * functions here keep no state and may be called on any thread. */
#ifndef TOCSIN_BASE_CLOCK_H
#define TOCSIN_BASE_CLOCK_H

#include "base/buf.h"
#include "base/str.h"

#include <stdbool.h>
#include <stdint.h>

/* Milliseconds since the Unix epoch. Used for samples, rule evaluation and logs. */
typedef int64_t wall_ms;

/* Milliseconds on the monotonic clock. Used for timers and timeouts. It is a struct so that the
 * compiler rejects mixing it with wall_ms. */
typedef struct {
    int64_t ms;
} mono_ms;

/* Seconds and nanoseconds since the Unix epoch, like a protobuf Timestamp. The API returns these
 * times, and peers compare them to decide which update is newer. */
struct wire_time {
    int64_t s;
    int32_t ns; /* 0 .. 999999999 */
};

/* A deadline that never expires. */
#define MONO_NEVER ((mono_ms){ INT64_MAX })
/* Go's zero time, 0001-01-01T00:00:00Z, which means "not set". */
#define WIRE_TIME_ZERO ((struct wire_time){ -62135596800, 0 })

static inline bool mono_before(mono_ms a, mono_ms b)
{
    return a.ms < b.ms;
}

/* Adds ms to a. MONO_NEVER is returned unchanged. */
static inline mono_ms mono_add(mono_ms a, int64_t ms)
{
    return a.ms == INT64_MAX ? a : (mono_ms){ a.ms + ms };
}

static inline mono_ms mono_min(mono_ms a, mono_ms b)
{
    return a.ms < b.ms ? a : b;
}

static inline mono_ms mono_max(mono_ms a, mono_ms b)
{
    return a.ms > b.ms ? a : b;
}

/* Returns -1, 0 or 1 if a is earlier than, equal to or later than b. */
static inline int wire_time_cmp(struct wire_time a, struct wire_time b)
{
    if (a.s != b.s)
        return a.s < b.s ? -1 : 1;
    return a.ns < b.ns ? -1 : a.ns > b.ns;
}

static inline bool wire_time_is_zero(struct wire_time t)
{
    return t.s == -62135596800 && t.ns == 0;
}

struct wire_time wire_time_from_ms(wall_ms t);

/* Rounds down to milliseconds and saturates on overflow. */
wall_ms wire_time_to_ms(struct wire_time t);

struct wire_time wire_time_add_ns(struct wire_time t, int64_t ns);
struct wire_time wire_time_add_ms(struct wire_time t, int64_t ms);

/* Returns a - b in nanoseconds, saturating on overflow. */
int64_t wire_time_sub_ns(struct wire_time a, struct wire_time b);

/* A calendar date and time of day at a fixed offset from UTC. */
struct civil {
    int64_t year;
    int month, day; /* Both start at 1. */
    int hour, minute, second;
    int32_t ns;
    int weekday;      /* 0 is Sunday. */
    int yearday;      /* 1 is 1 January. */
    int32_t offset_s; /* Seconds east of UTC. */
};

/* Converts a Unix time to the date and time at offset_s seconds east of UTC. */
void civil_from_unix(int64_t unix_s, int32_t ns, int32_t offset_s, struct civil *out);

/* Returns the Unix time in seconds, applying civil->offset_s. A day or month that is out of range
 * carries over, so month 13 is January of the next year. */
int64_t civil_to_unix(const struct civil *civil);
bool year_is_leap(int64_t year);

/* Returns the length of a month, which must be 1 to 12. */
int days_in_month(int64_t year, int month);

/* Parses an RFC 3339 timestamp as Go does: the fraction may have any length, the zone is Z or
 * ±hh:mm, and lower-case t and z are rejected. offset_s may be NULL. Returns false if s is
 * malformed. */
MUST_CHECK bool rfc3339_parse(struct str s, struct wire_time *t, int32_t *offset_s);

/* Appends t in UTC with exactly three decimals, as in 2026-01-02T03:04:05.678Z. */
void rfc3339_write_ms(struct buf *b, struct wire_time t);

/* Appends t at the given offset with up to nine decimals and no trailing zeros (RFC3339Nano). */
void rfc3339_write_nano(struct buf *b, struct wire_time t, int32_t offset_s);

#endif
