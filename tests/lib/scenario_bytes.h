/* Lets scenario steps accept and print arbitrary bytes, for tests of parsers and formatters. */
#ifndef TOCSIN_TESTS_LIB_SCENARIO_BYTES_H
#define TOCSIN_TESTS_LIB_SCENARIO_BYTES_H

#include "lib/scenario.h"

/* Returns word i, with hexadecimal escapes such as «0d0a» decoded; «» is the empty string. The body
 * of the step counts as the last word, which allows text with single quotes. After the last word,
 * the result's p is NULL. */
static inline struct str scenario_bytes(size_t i)
{
    struct str s = scenario_word(i);
    struct buf b = { 0 };
    if (s.n == 0 && scenario_word(i - 1).n > 0 && scenario_more().n > 0)
        s = str_sub(scenario_more(), 0, scenario_more().n - 1);
    else if (s.n == 0)
        return (struct str){ 0 };
    for (size_t at; (at = str_find(s, STR("«"))) != STR_NPOS;
         s = str_from(s, str_find(s, STR("»")) + strlen("»"))) {
        buf_str(&b, str_sub(s, 0, at));
        for (const char *p = s.p + at + strlen("«"); ascii_is_xdigit(*p); p += 2)
            buf_byte(&b, (char)(ascii_xdigit_value(p[0]) * 16 + ascii_xdigit_value(p[1])));
    }
    buf_str(&b, s);
    return arena_str_take(scenario_arena(), &b);
}

/* Prints the contents of b with NUL bytes escaped, and frees b. */
static inline void scenario_print_take(struct buf *b)
{
    struct buf shown = { 0 };
    for (size_t i = 0; i < b->n; i++)
        buf_printf(&shown, b->p[i] ? "%c" : "\\x%02x", b->p[i]);
    scenario_print("%.*s", STR_ARG(buf_view(&shown)));
    buf_deinit(&shown);
    buf_deinit(b);
}

#endif
