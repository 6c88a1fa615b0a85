/* Makes the shortest-decimal conversion of std::to_chars available to C. num_write.c uses it for
 * the values that its fast paths do not cover. */
extern "C" {
#include "base/num_int.h"
}

#include <charconv>

struct num_decimal num_shortest_decimal(double v)
{
    char text[32];
    const char *end = std::to_chars(text, text + sizeof text, v, std::chars_format::scientific).ptr;

    /* The text has the form d[.ddd]e+dd or d[.ddd]e-dd. */
    num_decimal result = { static_cast<uint64_t>(text[0] - '0'), 0 };
    const char *p = text + (text[1] == '.' ? 2 : 1);
    for (; *p != 'e'; p++) {
        result.significand = result.significand * 10 + static_cast<uint64_t>(*p - '0');
        result.exponent--;
    }

    int exponent = 0;
    std::from_chars(p + 2, end, exponent);
    result.exponent += p[1] == '-' ? -exponent : exponent;
    return result;
}
