/* Reserves memory while the regular expressions of a request are compiled. Compiling can take
 * hundreds of times the size of the pattern, and cannot be interrupted. */
#ifndef TOCSIN_RESOURCE_PATTERN_BUDGET_H
#define TOCSIN_RESOURCE_PATTERN_BUDGET_H

#include "base/regex/regex.h"
#include "resource/memory_policy.h"

#define PATTERN_REFUSED_TEXT "not enough memory to compile the regular expressions"

/* The state of one request, which one thread at a time may use. The owner sets `memory` and zeroes
 * the rest. It holds no resources. */
struct pattern_budget {
    struct memory_policy *memory; /* If it is NULL, everything is granted. */
    size_t total_bytes;           /* The sum of the estimates so far. */
    bool was_refused;
};

/* regex_compile() or regex_compile_compact(). */
typedef struct regex *pattern_compiler(struct str text, unsigned flags, struct err *err);

/* Calls `compile` under a reservation, and returns its result, which the caller releases. If memory
 * is short, returns NULL with ERR_UNAVAILABLE and sets was_refused. budget may be NULL. */
MUST_CHECK struct regex *pattern_budget_compile(struct pattern_budget *budget,
                                                pattern_compiler *compile, struct str text,
                                                unsigned flags, struct err *err);

#endif
