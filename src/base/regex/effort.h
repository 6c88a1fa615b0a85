/* Estimates the cost of compiling and matching regular expressions from untrusted clients.
 *
 * The length of a pattern does not bound its cost: `\pL{100}` takes about 0.1 s to compile and 1 MB
 * to store. regex_compile() limits the effort of each pattern, and code that compiles several
 * untrusted patterns must also limit the sum. One unit of effort is about a microsecond. Lists of
 * literal names cost nothing unless they are very long and need an automaton.
 *
 * Matching is linear in the input, but in the worst case each byte is tested against each
 * instruction. Code that matches an untrusted pattern against untrusted input must check
 * regex_steps() first.
 *
 * The functions may be called on any thread. */
#ifndef TOCSIN_BASE_REGEX_EFFORT_H
#define TOCSIN_BASE_REGEX_EFFORT_H

#include "base/regex/regex.h"

#include <stdint.h>

#define REGEX_EFFORT_MAX 500000

/* Allows a typical pattern on megabytes of input, or the largest pattern on almost a kilobyte. */
#define REGEX_STEPS_MAX 50000000

/* Returns the compile effort of re, or 0 if re is NULL. */
size_t regex_effort(const struct regex *re);

/* Adds the effort of re to *spent. Fails with ERR_LIMIT if the sum exceeds REGEX_EFFORT_MAX. */
MUST_CHECK bool regex_spend(size_t *spent, const struct regex *re, struct err *err);

/* Like regex_spend(), for callers that continue after compile errors. NULL stands for a failed
 * compilation and is charged a fixed amount, because it may have been expensive. */
MUST_CHECK bool regex_spend_attempt(size_t *spent, const struct regex *re, struct err *err);

/* Returns an upper bound on the steps of one search through `bytes` bytes, or 0 if re is NULL. */
uint64_t regex_steps(const struct regex *re, size_t bytes);

#define REGEX_COST_VALUE_BYTES 64

/* The cost of an anchored pattern. A step takes at most about 25 ns, and usually far less. */
struct regex_cost {
    uint64_t match_steps;   /* To match one label value of REGEX_COST_VALUE_BYTES. */
    uint64_t compile_steps; /* To compile the repetitions and classes. */
    uint64_t instructions;  /* The approximate size of the program. */
};

/* Computes the cost in linear time without compiling the pattern. The result depends only on the
 * text. Replicas rely on that, so a change to the formula changes which silences they agree on. */
struct regex_cost regex_cost(struct str pattern);

/* Like regex_compile(), but limits the DFA cache in proportion to the program. Use it for a
 * client's pattern that is kept for a long time. */
MUST_CHECK struct regex *regex_compile_compact(struct str text, unsigned flags, struct err *err);

/* Estimates the peak memory of compiling an anchored pattern, in bytes, without compiling it. */
size_t regex_compile_bytes(struct str text);

/* Returns an estimate of the memory of re including its DFA cache, or 0 if re is NULL. */
size_t regex_bytes(const struct regex *re);

#endif
