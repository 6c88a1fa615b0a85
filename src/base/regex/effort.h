/* What regular expressions cost beyond their length. Eight bytes, `\pL{100}`, take a tenth of a second to compile and a megabyte to
 * keep: whoever compiles those that a stranger names bounds their sum, as regex_compile() bounds each. The unit is about a microsecond;
 * lists of names, however long, cost nothing.
 *
 * Matching is linear in the subject, but at worst each byte meets each instruction of the program: whoever matches what a stranger
 * names against what a stranger wrote asks regex_steps() first. Pure; any thread. */
#ifndef TOCSIN_BASE_REGEX_EFFORT_H
#define TOCSIN_BASE_REGEX_EFFORT_H

#include "base/regex/regex.h"

#include <stdint.h>

#define REGEX_EFFORT_MAX 500000
#define REGEX_STEPS_MAX                                                                            \
    50000000 /* an everyday expression over megabytes, or the longest one over most of a kilobyte */

size_t regex_effort(const struct regex *re); /* of NULL: 0 */
/* Adds its effort to *spent. ERR_LIMIT once that is above REGEX_EFFORT_MAX. */
MUST_CHECK bool regex_spend(size_t *spent, const struct regex *re, struct err *err);
/* The same for who goes on after failures: NULL is one that did not compile, which may have been much work. */
MUST_CHECK bool regex_spend_attempt(size_t *spent, const struct regex *re, struct err *err);
/* Of one search through so many bytes, at most. Of NULL: 0. */
uint64_t regex_steps(const struct regex *re, size_t bytes);

#endif
