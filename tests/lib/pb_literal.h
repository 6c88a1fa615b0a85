/* Protobuf messages as a test writes them down: fields by number, with nothing between number and value.
 *
 *     1{1'id' 3{1=17} 4#4602678819172646912 5%7 !ff}
 *
 * N{...} a message, N'text', N=varint, N#fixed64, N%fixed32; !xx is one raw byte in hex; {...} a message behind its length. */
#ifndef TOCSIN_TESTS_LIB_PB_LITERAL_H
#define TOCSIN_TESTS_LIB_PB_LITERAL_H

#include "base/arena.h"

struct str pb_literal(struct arena *a, const char *fmt, ...) PRINTF_LIKE(2, 3);

#endif
