/* Matching with a cost limit, for cases in which untrusted clients supply both the matchers
 * (silences and filters) and the labels. Upstream has no such limit. The same estimate of the cost
 * lets callers divide long work into slices, and index keys let them skip most matchers. The
 * functions may be called on any thread. */
#ifndef TOCSIN_MODEL_MATCHER_EFFORT_H
#define TOCSIN_MODEL_MATCHER_EFFORT_H

#include "base/regex/effort.h"
#include "model/matcher.h"

#include <stdint.h>

/* A step is the unit of regex_steps(). This many take about a microsecond. Callers that limit their
 * work by a number of alerts count this much matching as one alert. */
#define MATCHER_STEPS_PER_ALERT 1024

/* The matching of silences that the alert thread does without a break. */
#define MATCHER_SLICE_STEPS (1024 * MATCHER_STEPS_PER_ALERT)

/* Like matchers_match(), but returns false for any operator if the regexes together could need more
 * than REGEX_STEPS_MAX / shares steps. `shares` is the number of lists that share the budget, at
 * least 1. The result depends only on the arguments, so all replicas agree. */
bool matchers_match_bounded(const struct matchers *matchers, struct labels labels, size_t shares);

/* Like matchers_match_bounded(), and adds the estimated cost to *steps. If shares is 0, the
 * matchers are trusted and have no limit. */
bool matchers_match_counted(const struct matchers *matchers, struct labels labels, size_t shares,
                            uint64_t *steps);

/* Returns the sum of regex_cost() over the patterns of all sets, which need not be compiled. */
struct regex_cost matchers_cost(const struct matchers *sets, size_t sets_count);

/* Returns the sum of regex_bytes() over the matchers of all sets. */
size_t matchers_regex_bytes(const struct matchers *sets, size_t sets_count);

/* Index keys are truncated to this length if they are prefixes. */
#define MATCHER_PREFIX_BYTES_MAX 63

/* A condition that every value which satisfies a matcher meets, in a form that can be indexed. */
struct matcher_keys {
    const struct str *values; /* The value is one of these, if values_count is not 0. */
    size_t values_count;
    struct str prefix; /* Otherwise it starts with this. An empty prefix is no condition. */
};

/* Returns the index keys of matcher, which they borrow from. A matcher that accepts a missing label
 * has none. */
struct matcher_keys matcher_keys_of(const struct matcher *matcher);

struct pattern_budget;

/* Like matcher_parse(), for the text of a client. It also fails if the budget
 * has refused a pattern (resource/pattern_budget.h). */
MUST_CHECK bool matcher_parse_budgeted(struct arena *arena, enum matcher_mode mode, struct str text,
                                       struct pattern_budget *budget, struct matcher *out,
                                       struct err *err);

#endif
