/* Writes the shifts of rotations as an iCalendar object (RFC 5545), with one event for each shift.
 *
 * Times are in UTC, so a reader needs no rules of time zones. The UID of an event depends only on
 * its rotation and its start, so all replicas agree on it, and a swap changes the existing event.
 * Past shifts are left out, because their overrides and configurations are not kept.
 *
 * The functions may be called on any thread. */
#ifndef TOCSIN_API_ALERTMANAGER_ONCALL_CALENDAR_H
#define TOCSIN_API_ALERTMANAGER_ONCALL_CALENDAR_H

#include "base/map.h"
#include "model/rotation.h"

struct oncall_calendar {
    struct buf *out;
    struct str member;          /* If not empty, the shifts of other members are left out. */
    const struct map *silences; /* Maps the ID of each override to its struct silence. */
    struct wire_time now;
};

/* Appends the header. `rotation` is a part of the calendar's name, and may be empty. */
void oncall_calendar_begin(const struct oncall_calendar *calendar, struct str rotation);

/* Appends the shift that contains `time`, and those that begin within a year. It stops after 1,000
 * shifts of any member. */
void oncall_calendar_add(const struct oncall_calendar *calendar, const struct roster *roster,
                         wall_ms time);

/* Appends the end of the object. */
void oncall_calendar_end(const struct oncall_calendar *calendar);

#endif
