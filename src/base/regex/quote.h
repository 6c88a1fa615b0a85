/* Builds patterns from literal strings. The function may be called on any thread. */
#ifndef TOCSIN_BASE_REGEX_QUOTE_H
#define TOCSIN_BASE_REGEX_QUOTE_H

#include "base/arena.h"

/* Returns a pattern such as "a\.b|c", allocated in the arena. If it is anchored, it matches exactly
 * the literals. */
struct str regex_quote_alternatives(struct arena *arena, struct str_list literals);

#endif
