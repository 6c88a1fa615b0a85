/* Rules of a group often ask for the same series: fifty rules over one metric would decode it fifty times. This storage stands before
 * another one while a group is evaluated, and reads what several rules select once.
 *
 * What is worth keeping is learned: selections (matchers and their place in time relative to the turn) that were asked for more
 * than once in the last turn are kept when they are first asked for in this one. A rule that writes series drops those that
 * may select them, so that the next rule sees what it wrote. What others commit meanwhile is not seen: each selection is a cut of its
 * own, so this is for queries with one selector.
 *
 * Thread: one at a time, the one that evaluates. Bounds: SHARED_BYTES_MAX of samples; what does not fit is read as ever. */
#ifndef TOCSIN_RULES_SELECT_CACHE_H
#define TOCSIN_RULES_SELECT_CACHE_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/map.h"
#include "model/storage/storage.h"

#define SHARED_BYTES_MAX ((size_t)64 << 20)

struct shared_read;
struct shared_reads {
    struct storage storage; /* for the rules */
    struct storage *inner;
    int64_t at_ms;
    struct map64 before, now; /* how often a selection was asked for: key -> count */
    struct shared_read *first;
    struct arena arena; /* of this turn */
    struct buf scratch;
    size_t served; /* selections that were not read again; for tests */
};
void shared_reads_init(struct shared_reads *r); /* the caller's storage */
void shared_reads_deinit(struct shared_reads *r);
/* A turn begins: its queries go to r->storage. */
void shared_reads_begin(struct shared_reads *r, struct storage *inner, int64_t at_ms);
/* Series of this name have been written. */
void shared_reads_wrote(struct shared_reads *r, struct str name);
void shared_reads_end(struct shared_reads *r);

#endif
