/* Protobuf messages as text, by field numbers, so that a scenario shows what is on the wire.
 *
 *     1:7 1:-7  varint     1:z-7  zigzag     1:#7  fixed64     1:7.0 1:NaN 1:stale  double
 *     1:"a\xff"  bytes     1{...}  message     1[7 z-7 7.0]  packed     x0a05  bytes as they are     3*1{}  so many times */
#ifndef TOCSIN_TESTS_LIB_PB_TEXT_H
#define TOCSIN_TESTS_LIB_PB_TEXT_H

#include "base/str.h"

/* Both in the scenario's arena. A text cannot know the types: it has numbers without zigzag, eight bytes as a double, and bytes as a
 * message where they are one and are no text. */
struct str pb_of_text(struct str text);
const char *pb_as_text(struct str message);

#endif
