/* Splits a JSON stream that arrives in chunks into values of bounded size, so that a list of
 * 100,000 objects is never held in memory at once. The splitter only finds where each value ends.
 * The caller parses and validates the values.
 *
 * - SPLIT_VALUES reads a sequence of top-level values, as sent by a Kubernetes watch.
 * - SPLIT_ITEMS reads the elements of the "items" member of one object. The remainder of that
 *   object is in `rest` when the stream ends.
 *
 * The module performs no I/O. A splitter belongs to one thread. */
#ifndef TOCSIN_DISCOVERY_JSON_SPLIT_H
#define TOCSIN_DISCOVERY_JSON_SPLIT_H

#include "base/buf.h"
#include "base/str.h"

#include <stdbool.h>

#define SPLIT_VALUE_BYTES_MAX (16u << 20)

enum split_mode { SPLIT_VALUES, SPLIT_ITEMS };
struct json_split {
    enum split_mode mode;
    struct buf value; /* The value received so far. */
    struct buf rest;  /* With SPLIT_ITEMS, the text outside the items. */

    /* The current nesting depth, and the depth at which values are split: 0, or 2 inside "items".
     */
    unsigned depth, split_depth;
    bool in_string, escaped;
};

/* Prepares for a new stream and keeps the allocated buffers. Also initializes a zeroed struct. */
void json_split_reset(struct json_split *split, enum split_mode mode);
void json_split_deinit(struct json_split *split);

/* Consumes a chunk and calls on_value() for each value that it completes. The value is valid only
 * during the call. Returns false if the callback returns false, a value is too long, or a closing
 * bracket has no opening one. */
MUST_CHECK bool json_split_feed(struct json_split *split, struct str chunk,
                                bool (*on_value)(void *arg, struct str value), void *arg);

#endif
