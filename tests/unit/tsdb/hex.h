/* Parses hexadecimal test data. */
#ifndef TOCSIN_TESTS_UNIT_TSDB_HEX_H
#define TOCSIN_TESTS_UNIT_TSDB_HEX_H

#include "base/buf.h"

/* Appends the decoded bytes to b. Spaces are ignored. */
static inline struct str buf_unhex(struct buf *b, const char *hex)
{
    for (; *hex; hex += *hex == ' ' ? 1 : 2)
        if (*hex != ' ')
            buf_byte(b, (char)(ascii_xdigit_value(hex[0]) * 16 + ascii_xdigit_value(hex[1])));
    return buf_view(b);
}

#endif
