/* Time zones, read from the TZif files (RFC 8536) of the system's tz database.
 *
 * A zone is immutable and reference counted, so all functions may be called on any thread. A
 * function that returns a zone gives the caller one reference, to be dropped with zone_release().
 * A NULL zone means UTC. Files are read only through the struct fs that the caller passes. */
#ifndef TOCSIN_MODEL_TIMEZONE_H
#define TOCSIN_MODEL_TIMEZONE_H

#include "base/clock.h"
#include "base/err.h"
#include "base/fs.h"
#include "base/str.h"

#include <stdbool.h>
#include <stdint.h>

#define ZONE_DIR       "/usr/share/zoneinfo"
#define ZONE_BYTES_MAX (256 * 1024) /* the largest file of tzdata 2024 has 3.6 KB */

struct zone;

struct zone_offset {
    int32_t offset_s; /* east of UTC */
    bool dst;
    struct str abbreviation; /* "CEST", "+03"; valid as long as the zone */
};

/* Creates a zone from the contents of a TZif file. Copies both arguments. Returns NULL with
 * ERR_CORRUPT if the file is malformed or larger than ZONE_BYTES_MAX. */
MUST_CHECK struct zone *zone_parse(struct str name, struct str tzif, struct err *err);

/* Loads a zone by name. "" and "UTC" select UTC, "Local" selects `local`, and any other name is a
 * file below ZONE_DIR or /etc/zoneinfo. Returns NULL with ERR_INVALID if the name is unknown or
 * leaves the directory, or with the error of zone_parse(). */
MUST_CHECK struct zone *zone_load(struct fs *fs, struct str name, struct zone *local,
                                  struct err *err);

/* Loads the zone of the process. If tz_set is true, tz_env is the TZ variable: a zone name or an
 * absolute path, with an optional leading colon. Otherwise the zone is /etc/localtime, which is
 * named "Local". Returns UTC if the zone cannot be loaded. */
struct zone *zone_load_local(struct fs *fs, bool tz_set, struct str tz_env);

/* Returns the static UTC zone. Retaining and releasing it have no effect. */
struct zone *zone_utc(void);

/* Add and drop a reference. Both accept NULL. */
struct zone *zone_retain(struct zone *zone);
void zone_release(struct zone *zone);

/* Returns the name, which is valid as long as the zone. */
struct str zone_name(const struct zone *zone);

/* Looks up the offset that applies at a Unix time in seconds. */
void zone_at(const struct zone *zone, int64_t unix_s, struct zone_offset *out);

/* Converts an instant to the date and time of day in the zone. */
void zone_civil(const struct zone *zone, struct wire_time t, struct civil *out);

/* Converts a date and time of day in the zone to an instant. Ignores civil->offset_s and carries
 * fields that are out of range. A time that a transition skips or repeats is interpreted with one
 * of the two adjacent offsets. */
struct wire_time zone_from_civil(const struct zone *zone, const struct civil *civil);

#endif
