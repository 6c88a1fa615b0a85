/* Escapes the characters that have a meaning in the syntax of RE2. */
#include "base/regex/quote.h"

#include "base/buf.h"

struct str regex_quote_alternatives(struct arena *arena, struct str_list literals)
{
    struct buf pattern = { 0 };
    for (size_t i = 0; i < literals.n; i++) {
        if (i > 0)
            buf_byte(&pattern, '|');
        for (size_t k = 0; k < literals.v[i].n; k++) {
            if (str_find_byte(STR("\\.+*?()|[]{}^$"), literals.v[i].p[k]) != STR_NPOS)
                buf_byte(&pattern, '\\');
            buf_byte(&pattern, literals.v[i].p[k]);
        }
    }
    return arena_str_take(arena, &pattern);
}
