/* Matching with a cost limit, for cases in which untrusted clients supply both the matchers
 * (silences and filters) and the labels. Upstream has no such limit. The function may be called on
 * any thread. */
#ifndef TOCSIN_MODEL_MATCHER_EFFORT_H
#define TOCSIN_MODEL_MATCHER_EFFORT_H

#include "model/matcher.h"

/* Like matchers_match(), but returns false for any operator if the regexes together could need more
 * than REGEX_STEPS_MAX / shares steps. `shares` is the number of lists that share the budget, at
 * least 1. The result depends only on the arguments, so all replicas agree. */
bool matchers_match_bounded(const struct matchers *ms, struct labels ls, size_t shares);

#endif
