/* ULIDs, which are the names of blocks. A ULID is a 48-bit millisecond timestamp and 80 random
 * bits, written as 26 characters of Crockford's base 32. Sorting the text therefore sorts by
 * creation time. */
#ifndef TOCSIN_TSDB_BLOCK_ULID_H
#define TOCSIN_TSDB_BLOCK_ULID_H

#include "base/clock.h"
#include "base/rng.h"
#include "base/str.h"

#include <stdbool.h>

#define ULID_TEXT 26
struct ulid {
    char text[ULID_TEXT + 1]; /* NUL-terminated */
};

struct ulid ulid_new(wall_ms now, struct rng *rng);

/* Parses exactly 26 upper-case characters, the first of which is at most '7'. Returns false for any
 * other input. */
bool ulid_parse(struct str s, struct ulid *ulid);

/* Returns the creation time that the ULID encodes. */
wall_ms ulid_time(const struct ulid *ulid);

static inline struct str ulid_str(const struct ulid *ulid)
{
    return str_of(ulid->text, ULID_TEXT);
}

/* A comparator for qsort() and bsearch(). It also works for structs that start with a ULID. */
static inline int ulid_cmp(const void *a, const void *b)
{
    return memcmp(a, b, ULID_TEXT);
}

static inline bool ulid_eq(const struct ulid *a, const struct ulid *b)
{
    return memcmp(a->text, b->text, ULID_TEXT) == 0;
}

#endif
