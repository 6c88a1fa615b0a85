/* The layout tokenizer and error quoting that the time and duration code shares. */
#ifndef TOCSIN_MODEL_GOTIME_INT_H
#define TOCSIN_MODEL_GOTIME_INT_H

#include "base/buf.h"
#include "base/str.h"
#include "base/utf8.h"

/* Quotes s for an error message as Go's time package does. Control and non-ASCII bytes become \xHH.
 */
struct go_quoted go_time_quoted(struct str s);

/* An element of a layout. */
enum layout_element {
    LAYOUT_END, /* No element remains; the rest is literal text. */
    LAYOUT_MONTH_NAME,
    LAYOUT_WEEKDAY_NAME,
    LAYOUT_MONTH,
    LAYOUT_DAY,
    LAYOUT_YEARDAY,
    LAYOUT_HOUR,
    LAYOUT_HOUR12,
    LAYOUT_MINUTE,
    LAYOUT_SECOND,
    LAYOUT_YEAR,
    LAYOUT_PM,
    LAYOUT_ZONE_NAME,
    LAYOUT_OFFSET, /* -07, -07:00, Z0700 and similar forms. */
    LAYOUT_FRACTION_0,
    LAYOUT_FRACTION_9,
};

struct layout_chunk {
    struct str literal; /* The text before the element. */

    /* The element as written. Its length is the width of a number, or 3 for an abbreviated name. */
    struct str text;
    enum layout_element element;
    bool utc_as_z;        /* For LAYOUT_OFFSET: UTC is written as 'Z'. */
    bool colon;           /* hh:mm */
    size_t offset_fields; /* 1 for hours, 2 with minutes, or 3 with seconds. */
    size_t digits;        /* The number of digits in a fraction. */
    char point;           /* '.' or ',' */
};

/* Returns "AM" or "am", in the case of the given LAYOUT_PM element. */
static inline struct str layout_am(const struct layout_chunk *chunk)
{
    return chunk->text.p[0] == 'P' ? STR("AM") : STR("am");
}

/* Removes the next literal text and element from the front of *layout. If no element remains, the
 * chunk is LAYOUT_END and its literal is the rest of the layout. */
void go_time_layout_next(struct str *layout, struct layout_chunk *chunk);

#endif
