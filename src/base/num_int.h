/* The functions of the C++ library that base calls, implemented in from_chars.cc and to_chars.cc.
 * They keep no state and may be called on any thread. */
#ifndef TOCSIN_BASE_NUM_INT_H
#define TOCSIN_BASE_NUM_INT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Returns true if all n bytes form a decimal number. If a double can hold the number, sets *v to
 * the nearest one and sets *in_range. Otherwise *v is unchanged. */
bool num_from_chars(const char *p, size_t n, double *v, bool *in_range);

/* The number significand * 10^exponent. */
struct num_decimal {
    uint64_t significand;
    int exponent;
};

/* Returns the decimal with the fewest digits that parses back to v. Among several, it returns the
 * one closest to v. v must be finite and not negative. */
struct num_decimal num_shortest_decimal(double v);

#endif
