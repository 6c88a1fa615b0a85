/* Cuts a stream of JSON that comes in pieces into values of bounded size, so that a list of a hundred thousand objects never is
 * in memory as a whole. It finds where values end; whether they are right is their reader's business.
 *
 * SPLIT_VALUES: one value after the other, as watches send them. SPLIT_ITEMS: the elements of the member "items" of one
 * object; everything else of that object is in `rest` when the stream ends. Pure. */
#ifndef TOCSIN_DISCOVERY_JSON_SPLIT_H
#define TOCSIN_DISCOVERY_JSON_SPLIT_H

#include "base/buf.h"
#include "base/str.h"

#include <stdbool.h>

#define SPLIT_VALUE_BYTES_MAX (16u << 20)

enum split_mode { SPLIT_VALUES, SPLIT_ITEMS };
struct json_split {
    enum split_mode mode;
    struct buf value;      /* the one that is not complete yet */
    struct buf rest;       /* SPLIT_ITEMS */
    unsigned depth, level; /* of values: 0, or 2 inside of "items" */
    bool in_string, escaped;
};
void json_split_reset(struct json_split *s,
                      enum split_mode mode); /* also the first time, on zeroes; keeps the memory */
void json_split_deinit(struct json_split *s);
/* Calls take() for each value that is complete now; false if take() said so, or a value is too long. */
MUST_CHECK bool json_split_feed(struct json_split *s, struct str piece,
                                bool (*take)(void *arg, struct str value), void *arg);

#endif
