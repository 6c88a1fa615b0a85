/* Consumes text from the front, for the parsers of the test fixtures. */
#ifndef TOCSIN_TESTS_LIB_CUT_H
#define TOCSIN_TESTS_LIB_CUT_H

#include "base/str.h"

#include <string.h>

/* Returns the text before the first separator, and leaves the text after it in *rest. Without a
 * separator, it returns all of the text and leaves *rest empty. */
static inline struct str cut_before(struct str *rest, const char *separator)
{
    const struct str before = str_sub(*rest, 0, str_find(*rest, str_c(separator)));
    *rest = str_from(*rest, before.n + strlen(separator));
    return before;
}

/* Consumes a line and the indented lines that continue it. The text must end with a newline. */
static inline struct str cut_continued_line(struct str *text)
{
    struct str line = cut_before(text, "\n");
    while (str_starts(*text, STR(" ")))
        line.n += strlen("\n") + cut_before(text, "\n").n;
    return line;
}

/* Removes a prefix from *text. Returns false if the text does not start with it. */
static inline bool cut_prefix(struct str *text, const char *prefix)
{
    if (!str_starts(*text, str_c(prefix)))
        return false;
    *text = str_from(*text, strlen(prefix));
    return true;
}

#endif
