/* Lets scenario steps accept and print arbitrary bytes, for tests of parsers and formatters. */
#ifndef TOCSIN_TESTS_LIB_SCENARIO_BYTES_H
#define TOCSIN_TESTS_LIB_SCENARIO_BYTES_H

#include "base/base64.h"
#include "lib/cut.h"
#include "lib/scenario.h"

/* Returns word i with its escapes decoded: «LF» is a line feed, «0d0a» is hexadecimal, and «» is
 * the empty string. The body of the step counts as the last word, which allows text with single
 * quotes. After the last word, the result's p is NULL. */
static inline struct str scenario_bytes(size_t i)
{
    struct str text = scenario_word(i);
    if (text.n == 0) {
        const struct str body = scenario_more();
        const bool follows_last_word = scenario_word(i - 1).n > 0;
        if (!follows_last_word || body.n == 0)
            return (struct str){ 0 };
        text = str_sub(body, 0, body.n - strlen("\n"));
    }

    struct buf bytes = { 0 };
    while (text.n > 0) {
        buf_str(&bytes, cut_before(&text, "«"));
        const struct str escape = cut_before(&text, "»");
        if (str_eq(escape, STR("LF")))
            buf_byte(&bytes, '\n');
        else
            assert_true(hex_decode(escape, &bytes));
    }
    return arena_str_take(scenario_arena(), &bytes);
}

/* Prints text with its NUL bytes escaped, and frees it. */
static inline void scenario_print_take(struct buf *text)
{
    struct buf shown = { 0 };
    for (size_t i = 0; i < text->n; i++)
        buf_printf(&shown, text->p[i] ? "%c" : "\\x%02x", text->p[i]);
    scenario_print("%.*s", STR_ARG(buf_view(&shown)));
    buf_deinit(&shown);
    buf_deinit(text);
}

#endif
