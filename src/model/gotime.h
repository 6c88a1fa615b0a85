/* Formats and parses times with Go layouts, for templates and amtool's --date.format. The layout
 * syntax is that of Go's time package. All functions may be called on any thread. */
#ifndef TOCSIN_MODEL_GOTIME_H
#define TOCSIN_MODEL_GOTIME_H

#include "base/buf.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/str.h"
#include "model/timezone.h"

#include <stdbool.h>

/* An instant and its location, which is either a zone or a fixed offset with an optional name. */
struct go_time {
    struct wire_time t;
    const struct zone *zone; /* Borrowed. NULL means UTC, unless `fixed` is set. */
    bool fixed;              /* If set, offset_s and abbreviation replace zone. */
    int32_t offset_s;
    struct str abbreviation;
};

/* The layout of Go's Time.String(), without the monotonic clock reading. */
#define GO_TIME_DEFAULT    STR("2006-01-02 15:04:05.999999999 -0700 MST")
#define GO_TIME_RFC3339    STR("2006-01-02T15:04:05Z07:00")
#define GO_TIME_LAYOUT_MAX 1024 /* The longest layout or text that is parsed, in bytes. */

/* Returns the UTC offset and abbreviation that apply to t. */
struct zone_offset go_time_offset(const struct go_time *t);

/* Appends t, formatted according to the layout. */
void go_time_format(struct buf *out, struct str layout, const struct go_time *t);
/* Parses a time according to a layout. A text without a numeric offset is read as UTC. The
 * abbreviation in *out points into `text`, and out->zone is NULL.
 *
 * Fails with ERR_LIMIT if the layout or the text is longer than GO_TIME_LAYOUT_MAX, and otherwise
 * with ERR_INVALID and a message that starts with `parsing time "<text>"`. */
MUST_CHECK bool go_time_parse(struct str layout, struct str text, struct go_time *out,
                              struct err *err);

/* Returns the English name of month 1 to 12, or an empty string for any other number. */
struct str go_month_name(int month);

/* Returns the English name of weekday 0 (Sunday) to 6, or an empty string. */
struct str go_weekday_name(int weekday);

#endif
