/* Builds protobuf messages from a compact notation. Each field is its number followed directly by
 * its value:
 *
 *      1{1'id' 3{1=17} 4#4602678819172646912 5%7 !ff}
 *
 * N{...} is a nested message, N'text' a string, N=1 a varint, N#1 a fixed64 and N%1 a fixed32. !xx
 * is one raw byte in hexadecimal, and {...} is a length-prefixed message. */
#ifndef TOCSIN_TESTS_LIB_PB_LITERAL_H
#define TOCSIN_TESTS_LIB_PB_LITERAL_H

#include "base/arena.h"

/* Formats the notation as printf() does and returns the encoded message, allocated in a. */
struct str pb_literal(struct arena *a, const char *fmt, ...) PRINTF_LIKE(2, 3);

#endif
