/* std::from_chars for C: Eisel and Lemire's method, correctly rounded, several times as fast as libc's. */
extern "C" {
#include "base/num_int.h"
}

#include <charconv>

bool num_from_chars(const char *p, size_t n, double *v, bool *in_range)
{
    const auto [end, fault] = std::from_chars(p, p + n, *v);
    *in_range = fault == std::errc();
    return end == p + n;
}
