/* A reservation lasts only for one compilation. The next measurement finds what the result
 * keeps. */
#include "resource/pattern_budget.h"

#include "base/regex/effort.h"

/* A request needs no reservation up to this total, so ordinary filters work on a full server. */
enum { ORDINARY_BYTES_MAX = 512 * 1024 };

struct regex *pattern_budget_compile(struct pattern_budget *budget, pattern_compiler *compile,
                                     struct str text, unsigned flags, struct err *err)
{
    if (!budget)
        return compile(text, flags, err);

    const size_t bytes = regex_compile_bytes(text);
    struct memory_reservation reservation = { .policy = budget->memory, .class = MEMORY_QUERIES };
    budget->total_bytes += bytes;
    if (budget->total_bytes > ORDINARY_BYTES_MAX && !memory_reserve(&reservation, bytes)) {
        budget->was_refused = true;
        err_set(err, ERR_UNAVAILABLE, PATTERN_REFUSED_TEXT);
        return NULL;
    }

    struct regex *regex = compile(text, flags, err);
    memory_release(&reservation, 0);
    return regex;
}
