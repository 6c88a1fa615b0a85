/* Matching where strangers have written both sides: silences and filters against the labels of alerts.
 * Thread: any. Upstream has no such bound. */
#ifndef TOCSIN_MODEL_MATCHER_EFFORT_H
#define TOCSIN_MODEL_MATCHER_EFFORT_H

#include "model/matcher.h"

/* As matchers_match(), but false, whatever the operators, where the expressions together could take more than their share of
 * REGEX_STEPS_MAX. That depends on matchers and labels alone, so all replicas agree. shares: how many lists there are, at least 1. */
bool matchers_match_bounded(const struct matchers *ms, struct labels ls, size_t shares);

#endif
