/* Makes std::from_chars available to C. It uses the Eisel-Lemire algorithm, which rounds correctly
 * and is several times faster than strtod(). */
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
