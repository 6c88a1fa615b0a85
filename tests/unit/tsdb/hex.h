/* Parses hexadecimal test data. */
#ifndef TOCSIN_TESTS_UNIT_TSDB_HEX_H
#define TOCSIN_TESTS_UNIT_TSDB_HEX_H

#include "base/base64.h"
#include "base/buf.h"
#include "lib/cut.h"

/* Appends the decoded bytes to b. Words are separated by spaces, and may have a name for the
 * reader, as in "type=01". */
static inline struct str buf_unhex(struct buf *b, const char *hex)
{
    for (struct str rest = str_c(hex); rest.n > 0;) {
        struct str word = cut_before(&rest, " ");
        if (str_contains(word, STR("=")))
            cut_before(&word, "=");
        assert_true(hex_decode(word, b));
    }
    return buf_view(b);
}

#endif
