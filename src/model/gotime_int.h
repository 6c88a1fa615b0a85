/* Shared by the texts of Go's time package. Inside the folder only. */
#ifndef TOCSIN_MODEL_GOTIME_INT_H
#define TOCSIN_MODEL_GOTIME_INT_H

#include "base/buf.h"
#include "base/str.h"
#include "base/utf8.h"

/* The time package's own quoting: every byte of what is not printable ASCII as \xHH. For errors, as go_quoted(). */
struct go_quoted go_time_quoted(struct str s);

/* An element of a layout. */
enum layout_element {
    LAYOUT_END, /* no element: the rest is literal */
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
    LAYOUT_OFFSET, /* -07 and its kin; see struct layout_chunk */
    LAYOUT_FRACTION_0,
    LAYOUT_FRACTION_9,
};
struct layout_chunk {
    struct str literal; /* before the element */
    struct str
        text; /* the element as written: its length is the width of a number, 3 that of a short name */
    enum layout_element element;
    bool z;     /* LAYOUT_OFFSET: 'Z' for UTC */
    bool colon; /* hh:mm */
    bool minutes, seconds;
    size_t digits; /* of a fraction */
    char point;    /* '.' or ',' */
};
/* The other half of the day than that of a LAYOUT_PM. */
static inline struct str layout_am(const struct layout_chunk *chunk)
{
    return chunk->text.p[0] == 'P' ? STR("AM") : STR("am");
}

/* Cuts the next literal and element off the front; LAYOUT_END with the whole rest as literal if there is none. */
void layout_next(struct str *layout, struct layout_chunk *chunk);

#endif
