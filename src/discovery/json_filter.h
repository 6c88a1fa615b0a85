/* Removes unwanted object members from JSON text. Building a tree costs far more than scanning the
 * text, so filtering first is much cheaper when most of a document is not needed.
 *
 * The filter follows only strings and brackets. It does not validate the members that it removes,
 * and the caller's parser validates the others. It performs no I/O and may run on any thread. */
#ifndef TOCSIN_DISCOVERY_JSON_FILTER_H
#define TOCSIN_DISCOVERY_JSON_FILTER_H

#include "base/buf.h"
#include "base/str.h"

#include <stdbool.h>

/* A member to keep. A list of members ends with an entry that has an empty name. The lists must not
 * form a cycle, because their depth bounds the recursion of the filter. */
struct json_member {
    struct str name; /* It is compared without regard to ASCII case. */

    /* The members to keep of the value, or of its elements if the value is an array. NULL keeps the
     * whole value. */
    const struct json_member *members;
};

/* Appends the JSON value in `text` to `out`, with only the listed members. A member whose name
 * contains an escape sequence is always kept. The output is never longer than the input.
 *
 * Returns false if the text is not one well-formed value. `out` then holds a partial result. */
MUST_CHECK bool json_filter(struct str text, const struct json_member *members, struct buf *out);

#endif
