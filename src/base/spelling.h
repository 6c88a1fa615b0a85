/* Finds the known name that a misspelled word most likely means, for "did you mean" suggestions
 * about configuration keys, flags and commands. The functions may be called on any thread. */
#ifndef TOCSIN_BASE_SPELLING_H
#define TOCSIN_BASE_SPELLING_H

#include "base/str.h"

/* A search. Set the first two members and zero the others. */
struct spelling {
    struct str word;
    size_t edits_max; /* The largest number of edits that still counts as a misspelling. */
    struct str best;  /* The closest name so far, or empty. It is not copied. */
    size_t edits;     /* The distance from word to best. */
};

/* Makes `name` the best match if it is closer to the word than all earlier names, and returns
 * whether it did. An edit inserts, deletes or replaces a byte, or swaps two adjacent bytes. A name
 * never matches if it takes as many edits as the word has bytes, or if either text is longer than
 * 48 bytes. */
bool spelling_consider(struct spelling *search, struct str name);

#endif
