/* The one function of the C++ library that base calls: from_chars.cc. */
#ifndef TOCSIN_BASE_NUM_INT_H
#define TOCSIN_BASE_NUM_INT_H

#include <stdbool.h>
#include <stddef.h>

/* Are all n bytes a decimal number? *v is the nearest double if there is *in_range one, else untouched. */
bool num_from_chars(const char *p, size_t n, double *v, bool *in_range);

#endif
