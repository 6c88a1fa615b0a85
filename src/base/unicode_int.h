/* The ranges of printable Unicode code points. tools/gen_unicode.py generates the table. */
#ifndef TOCSIN_BASE_UNICODE_INT_H
#define TOCSIN_BASE_UNICODE_INT_H

#include <stddef.h>
#include <stdint.h>

struct rune_range {
    uint32_t first, last;
};

extern const struct rune_range unicode_printable[];
extern const size_t unicode_printable_count;

#endif
